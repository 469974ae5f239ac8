//! What patterns and queries are made of, each different part once: sources, definitions, operands, edges.
//!
//! A *source* is the root of a pattern on a stream; a document has one *tuple* for each node that it selects. A
//! *definition* is a pattern node below it, a path from its parent's node. An *operand* is a definition's value under a
//! function or its measure for a threshold, and an *edge* is an equality of two operands, one left and one right of an
//! operator. Queries share all of these, so a document is taken apart once for all of them.

use super::chains::{Continuations, Feeds};
use super::groupings::Groupings;
use super::paths::PathId;
use super::query::Way;
use super::readers::BoundedReaders;
use super::shapes::TimedReaders;
use super::shared::{Durations, Numbers, SharedMap, SharedSlab};
use super::stream_sets::StreamSetId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::syntax::xscl::ast::Normal;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// Number of a source.
pub type SourceId = u32;
/// Number of a definition.
pub type DefinitionId = u32;
/// Number of an operand.
pub type OperandId = u32;
/// Number of an edge.
pub type EdgeId = u32;
/// Number of a query.
pub type QueryId = u32;

/// Where tuples come from.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SourceKind {
    /// Nodes that a path selects in the documents of a stream (none: all but derived ones).
    Pattern {
        /// The stream.
        stream: Option<Arc<str>>,
        /// The path.
        path: PathId,
    },
    /// What a query finds, left of another operator.
    Found(QueryId),
}

/// A source.
#[derive(Clone, Debug)]
pub struct Source {
    /// What it is.
    pub kind: SourceKind,
    /// Its definitions, the root first.
    pub definitions: Numbers,
    slots: u32,
    free_slots: Vec<u32>,
    /// Queries of one block that read it, sorted.
    pub singles: Numbers,
    /// Totals over it, sorted.
    pub totals: Numbers,
    /// The same by what they add up, once a document has asked for them.
    pub(crate) groupings: OnceLock<Arc<Groupings>>,
    /// Windows of the queries that have it left of an operator, and how often.
    pub left: Durations,
    /// How far the queries that have it right look back, and how often.
    pub right: Durations,
    /// The longest of the windows in `left` and `right`.
    longest: Option<i64>,
    /// How many other operators have it right.
    pub followers: u32,
    /// Queries other than totals that have bounds on its measures, sorted. They are in none of the fields above.
    pub bounded: Numbers,
    /// The same by their bounds, once a document has asked for them.
    pub(crate) by_bounds: OnceLock<Arc<BoundedReaders>>,
    /// The `NEXT` and absence queries that have it on either side, sorted. They may be in `bounded`, but in no other field.
    pub timed: Numbers,
    /// The same by their shapes, once a document has asked for them.
    pub(crate) by_shapes: OnceLock<Arc<TimedReaders>>,
    /// For a pattern: the stream sets of the queries that its tuples may reach, also along chains, and how many queries.
    pub(crate) stream_sets: BTreeMap<StreamSetId, u32>,
    /// The chains whose partial matches its tuples are part of.
    pub(crate) feeds: Feeds,
    users: u32,
}

/// How long a tuple right of a `FOLLOWED BY` is needed: as long as a document that is earlier, or ties with it, is not
/// late.
pub(crate) const AS_FOLLOWER: i64 = 0;

impl Source {
    /// Whether a `JOIN` or a `FOLLOWED BY` may read it.
    pub(crate) fn may_pair(&self) -> bool {
        !self.left.is_empty() || !self.right.is_empty() || self.followers > 0 || !self.bounded.is_empty()
    }

    /// Whether a result may hold its roots, which that of a total does not.
    pub(crate) fn shows_roots(&self) -> bool {
        self.totals.is_empty() || self.may_pair() || !self.singles.is_empty() || !self.timed.is_empty()
    }

    /// Whether a query that needs time to pass reads it.
    pub(crate) fn needs_time(&self) -> bool {
        !self.timed.is_empty() || !self.totals.is_empty()
    }

    /// Must follow each change of `left` and `right`.
    pub(crate) fn note_windows(&mut self) {
        self.longest = self.left.longest().max(self.right.longest());
    }

    /// How long after its timestamp the queries without bounds need a tuple; None if none does.
    pub(crate) fn longest_window(&self) -> Option<i64> {
        self.longest.max((self.followers > 0 || !self.timed.is_empty()).then_some(AS_FOLLOWER))
    }
}

/// A pattern node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DefinitionKey {
    /// The definition that its path starts from; None for the root of a source.
    pub parent: Option<DefinitionId>,
    /// The source.
    pub source: SourceId,
    /// Its path; of what a query found, the place among its nodes.
    pub path: PathId,
    /// Which of several variables with this path in one pattern.
    pub copy: u16,
}

/// A definition.
#[derive(Clone, Debug)]
pub struct Definition {
    /// What it is.
    pub key: DefinitionKey,
    /// Its number among the definitions of its source. It is given to another when this one is gone, which harms
    /// nothing: queries look only at tuples that came after them.
    pub slot: u32,
    /// Its operands.
    pub operands: Numbers,
    /// Its path from the root of a document; None for what a query found.
    pub from_root: Option<PathId>,
    /// Whether it is one of the filters by which a document finds the definitions that it has nodes for.
    pub is_listed: bool,
    /// Whether it is listed with a second filter, for [doubts](super::doubts).
    pub(crate) finds_doubts: bool,
    /// How often queries want documents to be searched for it. Without any it is not listed, even if it is the parent
    /// of a listed definition: a document that has only the parent has no witness.
    pub(crate) wanted_by: u32,
    /// The smallest bound that any of its queries has, for each threshold from the root's path down to its own.
    pub(crate) loosest: Way,
    /// Its place among the definitions of its source.
    place: u32,
    users: u32,
}

/// What an operand reads of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reading {
    /// Its string-value under a function.
    Text(Normal),
    /// Its measure for the threshold with this number in the definition's path.
    Measure(u32),
    /// The value of an expression at it, which conditions and totals read again, so that it is never kept as a hash:
    /// the string-value of each node, or one string or number.
    Whole(PathId),
}

/// An operand.
#[derive(Clone, Debug)]
pub struct Operand {
    /// Whose value.
    pub definition: DefinitionId,
    /// Which value.
    pub reading: Reading,
    /// Edges that it is left in, by the operand right in them.
    pub as_left: HashMap<OperandId, EdgeId, FixedState>,
    /// Edges that it is right in, by the operand left in them.
    pub as_right: HashMap<OperandId, EdgeId, FixedState>,
    /// The steps of chains that find partial matches by its values.
    pub(crate) continuations: Continuations,
    users: u32,
}

impl Operand {
    /// Whether values of it are looked up: else they only travel along.
    pub fn is_joined(&self) -> bool {
        !self.as_left.is_empty() || !self.as_right.is_empty()
    }
}

/// An edge.
#[derive(Clone, Debug)]
pub struct Edge {
    /// The operand left of the operator.
    pub left: OperandId,
    /// The operand right of it.
    pub right: OperandId,
    users: u32,
}

/// All parts of a population, counted by those that use them.
#[derive(Clone, Debug, Default)]
pub struct Parts {
    /// The sources.
    pub sources: SharedSlab<Source>,
    /// The definitions.
    pub definitions: SharedSlab<Definition>,
    /// The operands.
    pub operands: SharedSlab<Operand>,
    /// The edges.
    pub edges: SharedSlab<Edge>,
    source_ids: SharedMap<SourceKind, SourceId>,
    definition_ids: SharedMap<DefinitionKey, DefinitionId>,
    operand_ids: SharedMap<(DefinitionId, Reading), OperandId>,
}

impl Parts {
    /// The source of this kind, one more user counted; and whether it is new.
    pub fn source(&mut self, kind: SourceKind) -> (SourceId, bool) {
        if let Some(id) = self.source_ids.get(&kind) {
            self.sources[*id].users += 1;
            return (*id, false);
        }
        let id = self.sources.insert(Source {
            kind: kind.clone(),
            definitions: Numbers::new(),
            slots: 0,
            free_slots: Vec::new(),
            singles: Numbers::new(),
            totals: Numbers::new(),
            groupings: OnceLock::new(),
            left: Durations::default(),
            right: Durations::default(),
            longest: None,
            followers: 0,
            bounded: Numbers::new(),
            by_bounds: OnceLock::new(),
            timed: Numbers::new(),
            by_shapes: OnceLock::new(),
            stream_sets: BTreeMap::new(),
            feeds: Feeds::default(),
            users: 1,
        });
        self.source_ids.insert_mut(kind, id);
        (id, true)
    }

    /// The definition of this key, one more user counted.
    pub fn definition(&mut self, key: DefinitionKey, from_root: Option<PathId>) -> DefinitionId {
        if let Some(id) = self.definition_ids.get(&key) {
            self.definitions[*id].users += 1;
            return *id;
        }
        let source = &mut self.sources[key.source];
        let slot = source.free_slots.pop().unwrap_or_else(|| {
            source.slots += 1;
            source.slots - 1
        });
        let place = source.definitions.len() as u32;
        let id = self.definitions.insert(Definition {
            key: key.clone(),
            slot,
            operands: Numbers::new(),
            from_root,
            is_listed: false,
            finds_doubts: false,
            wanted_by: 0,
            loosest: Way::new(),
            place,
            users: 1,
        });
        self.sources[key.source].definitions.push(id);
        self.definition_ids.insert_mut(key, id);
        id
    }

    /// The operand, one more user counted.
    pub fn operand(&mut self, definition: DefinitionId, reading: Reading) -> OperandId {
        if let Some(id) = self.operand_ids.get(&(definition, reading)) {
            self.operands[*id].users += 1;
            return *id;
        }
        let id = self.operands.insert(Operand {
            definition,
            reading,
            as_left: HashMap::default(),
            as_right: HashMap::default(),
            continuations: Continuations::default(),
            users: 1,
        });
        self.definitions[definition].operands.push(id);
        self.operand_ids.insert_mut((definition, reading), id);
        id
    }

    /// The edge between two operands, one more user counted.
    pub fn edge(&mut self, left: OperandId, right: OperandId) -> EdgeId {
        if let Some(id) = self.operands[left].as_left.get(&right) {
            self.edges[*id].users += 1;
            return *id;
        }
        let id = self.edges.insert(Edge { left, right, users: 1 });
        self.operands[left].as_left.insert(right, id);
        self.operands[right].as_right.insert(left, id);
        id
    }

    /// One user less of an edge.
    pub fn drop_edge(&mut self, id: EdgeId) {
        let edge = &mut self.edges[id];
        edge.users -= 1;
        if edge.users == 0 {
            let (left, right) = (edge.left, edge.right);
            self.edges.remove(id);
            self.operands[left].as_left.remove(&right);
            self.operands[right].as_right.remove(&left);
        }
    }

    /// One user less of an operand.
    pub fn drop_operand(&mut self, id: OperandId) {
        let operand = &mut self.operands[id];
        operand.users -= 1;
        if operand.users == 0 {
            let (definition, reading) = (operand.definition, operand.reading);
            self.operands.remove(id);
            self.operand_ids.remove_mut(&(definition, reading));
            self.definitions[definition].operands.retain(|other| *other != id);
        }
    }

    /// One user less of a definition.
    pub fn drop_definition(&mut self, id: DefinitionId) {
        let definition = &mut self.definitions[id];
        definition.users -= 1;
        if definition.users > 0 {
            return;
        }
        let key = definition.key.clone();
        let source = &mut self.sources[key.source];
        source.free_slots.push(definition.slot);
        let place = definition.place;
        source.definitions.swap_remove(place as usize);
        if let Some(moved) = source.definitions.get(place as usize).copied() {
            self.definitions[moved].place = place;
        }
        self.definitions.remove(id);
        self.definition_ids.remove_mut(&key);
    }

    /// One user less of a source.
    pub fn drop_source(&mut self, id: SourceId) {
        let source = &mut self.sources[id];
        source.users -= 1;
        if source.users == 0 {
            let kind = source.kind.clone();
            self.sources.remove(id);
            self.source_ids.remove_mut(&kind);
        }
    }
}
