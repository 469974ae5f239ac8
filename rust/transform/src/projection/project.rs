//! Decides which nodes of a document a projection keeps.
//!
//! One walk follows all paths at once, with a DFA that is built lazily for the document. A DFA state is a set of
//! positions in the paths, and each transition is computed once for each node name. A subtree in which no path can
//! continue is skipped.
//!
//! An item whose conditions are all false is marked like any other subtree. Its marks are erased at its end, unless
//! another path has needed a node inside it.

use super::paths::{ProjectionAxis, ProjectionLine, ProjectionPath, ProjectionStep, ProjectionTest};
use super::write::KeptNodes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::eval::{Evaluator, NodeRef};
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, ExprId, Query};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use std::collections::BTreeMap;

/// The marks of nodes, ordered so that the maximum of two marks satisfies both.
pub(super) const DROP: u8 = 0;
/// Keep the node and its ancestors.
pub(super) const KEEP_NODE: u8 = 1;
pub(super) const KEEP_SUBTREE: u8 = 2;

/// The number of NFA states to examine before the document is left whole. That takes some hundredths of a second.
const MAX_TRANSITION_WORK: usize = 5_000_000;
/// The budget for the item conditions of one document. Once it is spent, all further items are kept.
const CONDITION_COST_LIMIT: u64 = 2_000_000;

#[derive(Debug)]
struct ItemCondition {
    cells: Vec<Cell>,
    root: ExprId,
    constants: Vec<Constant>,
}

/// The combined projection paths and item conditions of many queries.
///
/// A projection is immutable, and threads may share it. Paths with the same steps up to their item mark share an item
/// id.
#[derive(Debug, Default)]
pub struct Projection {
    /// Each path, with whether its subtrees are kept.
    paths: Vec<(ProjectionPath, bool)>,
    /// The item id of each path that has an item mark.
    items: Vec<Option<u32>>,
    /// The alternative conditions of each item id. An item without conditions is always kept.
    conditions: Vec<Vec<ItemCondition>>,
    symbols: Symbols,
}

impl Projection {
    /// Combines lines that [`needs`](super::needs()) has produced. Returns `None` if a line is malformed, or if the
    /// paths are too many or too long.
    pub fn new<'l>(lines: impl IntoIterator<Item = &'l str>) -> Option<Projection> {
        let mut projection = Projection::default();
        let mut item_ids: BTreeMap<Vec<ProjectionStep>, u32> = BTreeMap::new();
        for text in lines {
            let line = ProjectionLine::parse(text)?;
            let item = (line.path.item_depth > 0).then(|| {
                let next = item_ids.len() as u32;
                *item_ids.entry(line.path.steps[..line.path.item_depth].to_vec()).or_insert(next)
            });
            projection.conditions.resize_with(item_ids.len(), Vec::new);
            match (line.condition, item) {
                (Some((condition, uris)), Some(item)) => {
                    let parsed = projection.parse_condition(&condition, &uris)?;
                    projection.conditions[item as usize].push(parsed);
                }
                _ => {
                    projection.paths.push((line.path, line.keeps_subtree));
                    projection.items.push(item);
                }
            }
        }
        let fits = |(path, _): &(ProjectionPath, bool)| path.steps.len() < 1 << STEP_BITS;
        (projection.paths.len() < 1 << PATH_BITS && projection.paths.iter().all(fits)).then_some(projection)
    }

    fn parse_condition(&mut self, condition: &str, uris: &[String]) -> Option<ItemCondition> {
        let prefixes: Vec<String> = (1..=uris.len()).map(|number| format!("n{number}")).collect();
        let namespaces: Vec<(&str, &str)> =
            prefixes.iter().map(String::as_str).zip(uris.iter().map(String::as_str)).collect();
        let context = StaticContext { namespaces: &namespaces, ..StaticContext::default() };
        let mut parser = Parser::default();
        let parsed = parser.parse(condition, &context, &mut self.symbols).ok()?;
        Some(ItemCondition {
            cells: parsed.cells().to_vec(),
            root: parsed.root,
            constants: parsed.constants().to_vec(),
        })
    }

    /// Returns the projected document as XML, or `None` if the document is JSON or takes too much work.
    pub fn project(&self, document: &Document) -> Option<String> {
        Some(self.select(document)?.to_xml(&[]))
    }

    /// Marks the nodes to keep, or returns `None` if that takes too much work.
    ///
    /// JSON is never projected: the result would be XML, which a site that refuses JSON would accept.
    pub(crate) fn select<'d>(&self, document: &'d Document) -> Option<KeptNodes<'d>> {
        if document.is_json() {
            return None;
        }
        Some(KeptNodes::new(document, ProjectionWalk::new(self, document).mark_nodes()?))
    }

    /// Removes the item conditions, so that every item is kept.
    pub(crate) fn without_conditions(mut self) -> Projection {
        self.conditions.iter_mut().for_each(Vec::clear);
        self
    }
}

/// A position in a path. From the high bits down, it packs the path's index, the number of matched steps, and
/// [`VIA_ITEM`].
type NfaState = u32;

const STEP_BITS: u32 = 7;
const PATH_BITS: u32 = 24;
/// Set in the states whose paths entered the currently droppable item at their item mark. They cannot rescue the item.
const VIA_ITEM: NfaState = 1;

fn nfa_state(path: usize, taken: usize) -> NfaState {
    (path as u32) << (STEP_BITS + 1) | (taken as u32) << 1
}

fn path_of(state: NfaState) -> usize {
    (state >> (STEP_BITS + 1)) as usize
}

fn steps_taken(state: NfaState) -> usize {
    (state >> 1) as usize & ((1 << STEP_BITS) - 1)
}

type StateSetId = u32;

/// The effect of one node on the paths.
#[derive(Clone, Debug, Default)]
struct Transition {
    /// The state set for the node's children and attributes.
    set: StateSetId,
    /// The mark of the node.
    mark: u8,
    /// Whether a path ends at the node that does not depend on the conditions of the droppable item.
    is_needed_regardless: bool,
    /// The ids of the items that the node starts.
    items: Vec<u32>,
}

/// The state set of the parent, and the kind and name of the node.
type TransitionKey = (StateSetId, NodeKind, u32);

/// The lazy DFA and the spent budgets for one document.
struct ProjectionWalk<'p> {
    projection: &'p Projection,
    document: &'p Document,
    sets: Vec<Box<[NfaState]>>,
    set_ids: HashMap<Box<[NfaState]>, StateSetId, FixedState>,
    transitions: HashMap<TransitionKey, Transition, FixedState>,
    symbols: Option<DocumentSymbols>,
    work: usize,
    cost: u64,
}

impl<'p> ProjectionWalk<'p> {
    fn new(projection: &'p Projection, document: &'p Document) -> ProjectionWalk<'p> {
        ProjectionWalk {
            projection,
            document,
            sets: Vec::new(),
            set_ids: HashMap::default(),
            transitions: HashMap::default(),
            symbols: None,
            work: 0,
            cost: 0,
        }
    }

    fn intern_set(&mut self, mut states: Vec<NfaState>) -> StateSetId {
        states.sort_unstable();
        states.dedup();
        if let Some(known) = self.set_ids.get(&states[..]) {
            return *known;
        }
        let states: Box<[NfaState]> = states.into();
        self.sets.push(states.clone());
        let number = self.sets.len() as StateSetId - 1;
        self.set_ids.insert(states, number);
        number
    }

    /// Returns the mark of each node, or `None` if the work limit is exceeded. Ancestors of kept nodes are marked too.
    fn mark_nodes(mut self) -> Option<Vec<u8>> {
        let nodes = self.document.nodes();
        let root = self.document.root_element();
        let mut marks = vec![DROP; nodes.len()];
        let start = self.intern_set((0..self.projection.paths.len()).map(|path| nfa_state(path, 0)).collect());
        // The last descendant and the state set of each open element.
        let mut open_elements: Vec<(NodeId, StateSetId)> = vec![(nodes[0].last, start)];
        // The first and last node of an item that will be dropped, unless another path needs a node inside it.
        let mut droppable_item: Option<(NodeId, NodeId)> = None;
        let mut id = 1;
        while (id as usize) < nodes.len() {
            let node = &nodes[id as usize];
            while open_elements.last().is_some_and(|(last, _)| *last < id) {
                open_elements.pop();
            }
            if let Some((first, last)) = droppable_item.filter(|(_, last)| *last < id) {
                marks[first as usize..=last as usize].fill(DROP);
                droppable_item = None;
            }
            let parent = open_elements.last().map_or(start, |(_, set)| *set);
            let mut transition = self.transition((parent, node.kind, node.name))?;
            marks[id as usize] = transition.mark;
            if droppable_item.is_some() {
                // Nested items are rare, so both are simply kept.
                if transition.is_needed_regardless || !transition.items.is_empty() {
                    droppable_item = None;
                    // The item stays, so the nodes that it needs must now survive even inside nested items.
                    transition.set = self.flag_item_states(transition.set, &[]);
                    for (_, set) in &mut open_elements {
                        *set = self.flag_item_states(*set, &[]);
                    }
                }
            } else if !transition.items.is_empty()
                && !transition.is_needed_regardless
                && id != root
                && !self.reads_texts(parent)
                && !self.is_inside_item(parent, &transition.items)
                && !self.satisfies_condition(id, &transition.items)
            {
                droppable_item = Some((id, node.last));
                transition.set = self.flag_item_states(transition.set, &transition.items);
            }
            let is_done = self.sets[transition.set as usize].is_empty()
                || transition.mark == KEEP_SUBTREE && droppable_item.is_none();
            if is_done {
                id = node.last + 1;
            } else {
                open_elements.push((node.last, transition.set));
                id += 1;
            }
        }
        if let Some((first, last)) = droppable_item {
            marks[first as usize..=last as usize].fill(DROP);
        }
        for id in (1..nodes.len()).rev() {
            if marks[id] != DROP {
                let parent = &mut marks[nodes[id].parent as usize];
                *parent = (*parent).max(KEEP_NODE);
            }
        }
        Some(marks)
    }

    /// Returns the cached transition, or computes it. Returns `None` if the work limit is exceeded.
    fn transition(&mut self, key: TransitionKey) -> Option<Transition> {
        if let Some(known) = self.transitions.get(&key) {
            return Some(known.clone());
        }
        let (parent, kind, name) = key;
        let name = &self.document.names()[name as usize];
        let states = self.sets[parent as usize].clone();
        self.work += 1 + states.len();
        if self.work > MAX_TRANSITION_WORK {
            return None;
        }
        let mut transition = Transition::default();
        let mut next_states = Vec::new();
        for state in states {
            let (path_index, taken) = (path_of(state), steps_taken(state));
            let (path, keeps_subtree) = &self.projection.paths[path_index];
            let step = &path.steps[taken];
            if step.axis == ProjectionAxis::Descendant && kind == NodeKind::Element {
                next_states.push(state);
            }
            if (step.axis == ProjectionAxis::Attribute) != (kind == NodeKind::Attribute)
                || !step.test.passes(kind, name)
            {
                continue;
            }
            let starts_item = taken + 1 == path.item_depth && kind == NodeKind::Element;
            transition.items.extend(self.projection.items[path_index].filter(|_| starts_item));
            if taken + 1 < path.steps.len() {
                next_states.push(nfa_state(path_index, taken + 1) | state & VIA_ITEM);
            } else {
                transition.mark = transition.mark.max(if *keeps_subtree { KEEP_SUBTREE } else { KEEP_NODE });
                transition.is_needed_regardless |= !starts_item && state & VIA_ITEM == 0;
            }
        }
        transition.items.sort_unstable();
        transition.items.dedup();
        transition.set = self.intern_set(next_states);
        self.transitions.insert(key, transition.clone());
        Some(transition)
    }

    /// Whether a path selects the text children of an element. An item between two such text nodes must stay, to
    /// separate them.
    fn reads_texts(&self, set: StateSetId) -> bool {
        self.sets[set as usize].iter().any(|state| {
            let step = &self.projection.paths[path_of(*state)].0.steps[steps_taken(*state)];
            step.axis != ProjectionAxis::Attribute && matches!(step.test, ProjectionTest::Text | ProjectionTest::Node)
        })
    }

    /// Whether a state of the set has already passed the mark of one of these items.
    fn is_inside_item(&self, set: StateSetId, items: &[u32]) -> bool {
        self.sets[set as usize].iter().any(|state| {
            let path_index = path_of(*state);
            steps_taken(*state) >= self.projection.paths[path_index].0.item_depth
                && self.projection.items[path_index].is_some_and(|item| items.contains(&item))
        })
    }

    /// Returns the set with [`VIA_ITEM`] on exactly the states that have just entered one of `items`.
    fn flag_item_states(&mut self, set: StateSetId, items: &[u32]) -> StateSetId {
        let set_flag = |state: &NfaState| {
            let path_index = path_of(*state);
            let starts_item = steps_taken(*state) == self.projection.paths[path_index].0.item_depth
                && self.projection.items[path_index].is_some_and(|item| items.contains(&item));
            *state & !VIA_ITEM | if starts_item { VIA_ITEM } else { 0 }
        };
        let marked = self.sets[set as usize].iter().map(set_flag).collect();
        self.intern_set(marked)
    }

    /// Whether an element must be kept for one of `items`: a condition is true or cannot be evaluated, or an item has
    /// no conditions.
    fn satisfies_condition(&mut self, id: NodeId, items: &[u32]) -> bool {
        let conditions = items.iter().map(|item| &self.projection.conditions[*item as usize]);
        if conditions.clone().any(Vec::is_empty) {
            return true;
        }
        let document = self.document;
        let symbols = self.symbols.get_or_insert_with(|| DocumentSymbols::new(document, &self.projection.symbols));
        let mut evaluator = Evaluator::new(document, symbols, 0);
        for condition in conditions.flatten() {
            let constants: Vec<ConstantRef<'_>> = condition.constants.iter().map(Constant::as_ref).collect();
            let query = Query { cells: &condition.cells, root: condition.root };
            evaluator.allow(CONDITION_COST_LIMIT.saturating_sub(self.cost));
            let value = evaluator.value(query, &constants, NodeRef::tree(id));
            self.cost += 1 + evaluator.cost();
            if value.map_or(true, |value| value.to_boolean()) {
                return true;
            }
        }
        false
    }
}
