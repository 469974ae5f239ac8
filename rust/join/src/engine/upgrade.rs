//! Tuples and witnesses that were stored before thresholds became parameters of paths.
//!
//! Such a state has a source or a pattern node for each threshold, and no measures. Its names are those of a population
//! that is compiled *as written*. A node that was selected with a threshold has at least the measure of that threshold's
//! bound. So the tuples of one root merge into one, with the largest of those bounds as its measures, and that tuple
//! passes the bounds of exactly the queries that had a tuple before.
//!
//! The thresholds of totals became parameters one release after the others.

use crate::extract::witnesses::{Binding, UnitWitness, Witness, Witnesses};
use crate::plan::bounds::measure_text;
use crate::plan::parts::{DefinitionId, EdgeId, OperandId, QueryId, Reading, SourceId, SourceKind};
use crate::plan::paths::Parameters;
use crate::plan::population::Population;
use crate::plan::thresholds::thresholds_of;
use crate::state::State;
use crate::state::tuple::{Cell, DocumentId, NOT_POSTED, Tuple};
use crate::state::values::{TupleId, key_of};
use foldhash::fast::FixedState;
use sardonyx_document::NodeId;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeMap;

type Map<K, V> = hashbrown::HashMap<K, V, FixedState>;

/// A population as written, and what its parts are in the current population.
#[derive(Debug)]
pub struct Upgrade {
    pub(crate) written: Population,
    /// Several, where blocks have equal paths but for their thresholds, and in another order.
    definitions: Map<DefinitionId, SmallVec<[DefinitionId; 1]>>,
    /// The edges of current queries as written.
    edges: Map<(QueryId, EdgeId), EdgeId>,
}

impl Upgrade {
    /// For what was stored with these `parameters`; `None` if the population has no thresholds, and so is as written.
    pub fn new(population: &Population, parameters: Parameters) -> Option<Upgrade> {
        if !population.has_thresholds() {
            return None;
        }
        // Compiling a subscription again finds the parts that it has.
        let mut current = population.clone().with_limits(QueryLimits::STORED);
        let written = Population::with_parameters(parameters, population.cost_limit());
        let mut upgrade = Upgrade { written, definitions: Map::default(), edges: Map::default() };
        for (_, subscription) in population.subscriptions().iter() {
            let registration = subscription.registration();
            let [before, after] = [&mut upgrade.written, &mut current].map(|one| one.parts_of(&registration));
            for ((before, after), step) in before.iter().zip(&after).zip(&subscription.steps) {
                for (before, after) in before.definitions.iter().zip(&after.definitions) {
                    let targets = upgrade.definitions.entry(*before).or_default();
                    if !targets.contains(after) {
                        targets.push(*after);
                    }
                }
                let edges = after.edges.iter().zip(&before.edges);
                upgrade.edges.extend(edges.map(|(after, before)| ((*step, *after), *before)));
            }
        }
        Some(upgrade)
    }

    /// The population as written. If the current one was loaded, this one numbers its parts as earlier releases did.
    pub fn written(&self) -> &Population {
        &self.written
    }

    /// The witnesses of a document as written, as those of the current population.
    pub fn witnesses<'d>(&self, population: &Population, written: &Witnesses<'d>) -> Witnesses<'d> {
        let mut roots = BTreeMap::new();
        for tuple in &written.tuples {
            for source in self.sources(population, tuple.source) {
                let entry = roots.entry((source, tuple.bindings[0].node));
                let (nodes, _) = entry.or_insert_with(|| (Nodes::default(), &tuple.text));
                let values = tuple.values.iter().map(|own| (own.operand, own.binding, own.value.clone()));
                nodes.add(self, population, source, &tuple.bindings, values);
            }
        }
        let tuples = roots.into_iter().map(|((source, _), (nodes, text))| {
            let (bindings, values) = nodes.flattened(population, |measure| Cow::Owned(measure_text(measure)));
            let values = values.into_iter().map(|(operand, binding, value)| Witness { operand, binding, value });
            UnitWitness { source, bindings: bindings.into(), values: values.collect(), text: text.clone() }
        });
        let tuples: Vec<UnitWitness<'d>> = tuples.collect();
        // Leaving a definition out would also drop the nodes that were found for its other thresholds.
        let is_bound = |id: &DefinitionId| tuples.iter().flat_map(|own| &own.bindings).any(|own| own.definition == *id);
        let unsearched = written.unsearched.iter().filter_map(|id| self.definitions.get(id)).flatten().copied();
        let unsearched = unsearched.filter(|id| !is_bound(id)).collect();
        Witnesses { tuples, unsearched, doubts: Vec::new() }
    }

    /// An edge of a current query as written.
    pub(crate) fn edge(&self, query: QueryId, edge: EdgeId) -> EdgeId {
        self.edges[&(query, edge)]
    }

    /// The current sources that take the tuples of a source as written.
    pub(crate) fn sources(&self, population: &Population, written: SourceId) -> impl Iterator<Item = SourceId> {
        let root = self.written.parts().sources[written].definitions[0];
        self.definitions[&root].iter().map(|root| population.parts().definitions[*root].key.source)
    }

    /// Those of them that totals share, or the others. A stored tuple was written either for totals or for joins.
    pub(crate) fn stored_sources(
        &self,
        population: &Population,
        written: SourceId,
        is_of_total: bool,
    ) -> impl Iterator<Item = SourceId> {
        self.sources(population, written).filter(move |source| {
            let path = match population.parts().sources[*source].kind {
                SourceKind::Pattern { path, .. } => Some(population.paths().get(path)),
                SourceKind::Found(_) => None,
            };
            path.is_some_and(|path| path.is_shared_by_totals()) == is_of_total
        })
    }

    /// The bounds of a definition as written.
    fn bounds(&self, written: DefinitionId) -> Vec<i64> {
        let key = &self.written.parts().definitions[written].key;
        if matches!(self.written.parts().sources[key.source].kind, SourceKind::Found(_)) {
            return Vec::new();
        }
        let path = self.written.paths().get(key.path);
        let (_, root, constants) = path.parts();
        thresholds_of(path.query(), root, constants).iter().map(|threshold| threshold.bound(constants)).collect()
    }
}

/// What is known of a bound node.
#[derive(Debug)]
struct Known<V> {
    values: BTreeMap<OperandId, V>,
    measures: BTreeMap<OperandId, i64>,
}

/// The bound nodes of one root, by depth, definition, and the nodes from the root down: the order of a tuple's bindings.
#[derive(Debug, Default)]
struct Nodes<V>(BTreeMap<(usize, DefinitionId, Vec<NodeId>), Known<V>>);

/// A value with its operand and the place of its binding.
type Placed<V> = (OperandId, u32, V);

/// The tuples of one root so far.
#[derive(Debug, Default)]
struct Merged {
    /// With the keys of their values.
    nodes: Nodes<Box<[u8]>>,
    /// The tuple that the state keeps of them, and until when.
    kept: Option<(TupleId, i64)>,
}

/// A source, the roots of a tuple in their documents, and the nodes of what a query found.
type Root = (SourceId, Vec<(DocumentId, NodeId)>, Vec<NodeId>);

/// Merges tuples as written while a state is read.
#[derive(Debug, Default)]
pub(crate) struct Merger {
    roots: Map<Root, Merged>,
    /// The serials of the tuples as written, which the merged ones take over.
    serials: hashbrown::HashSet<u64, FixedState>,
}

impl Merger {
    /// Whether a tuple of the state was made here.
    pub(crate) fn has_made(&self, tuple: &Tuple) -> bool {
        !self.serials.is_empty() && self.serials.contains(&tuple.serial)
    }

    /// Keeps a tuple as written until a time, merged with those of its root that came before.
    pub(crate) fn keep(
        &mut self,
        upgrade: &Upgrade,
        population: &Population,
        state: &mut State,
        written: Tuple,
        until: i64,
    ) {
        self.serials.insert(written.serial);
        for source in upgrade.stored_sources(population, written.source, false) {
            let roots = written.parts.iter().map(|part| (part.document, part.root)).collect();
            let found = written.bindings.iter().filter(|_| written.parts.len() > 1).map(|binding| binding.node);
            let merged = self.roots.entry((source, roots, found.collect())).or_default();
            merged.add(upgrade, population, state, &written, source);
            let tuple = Tuple { serial: written.serial, ..merged.tuple(population, state, &written, source) };
            let until = merged.kept.map_or(until, |(_, before)| until.max(before));
            // The new tuple comes first, so that its documents stay in the state.
            if let Some((before, _)) = merged.kept.replace((state.keep_until(population, tuple, until), until)) {
                state.expire(before);
            }
        }
        state.discard(written);
    }

    /// Keeps the tuple of a total as written, for a current source. It is not merged with the other tuples of its
    /// root, which a total may have counted already.
    pub(crate) fn keep_alone(
        &mut self,
        upgrade: &Upgrade,
        population: &Population,
        state: &mut State,
        written: Tuple,
        source: SourceId,
    ) -> TupleId {
        self.serials.insert(written.serial);
        let tuple = Tuple { serial: written.serial, ..upgraded(upgrade, population, state, &written, source) };
        let id = state.keep_until(population, tuple, i64::MAX);
        state.discard(written);
        id
    }
}

/// A tuple as written, alone, as a tuple of one of its current sources.
pub(crate) fn upgraded(
    upgrade: &Upgrade,
    population: &Population,
    state: &mut State,
    written: &Tuple,
    source: SourceId,
) -> Tuple {
    let mut merged = Merged::default();
    merged.add(upgrade, population, state, written, source);
    merged.tuple(population, state, written, source)
}

impl Merged {
    fn add(&mut self, upgrade: &Upgrade, population: &Population, state: &State, written: &Tuple, source: SourceId) {
        let values = written.cells.iter().map(|cell| (cell.operand, cell.binding, state.values.key(cell.value).into()));
        self.nodes.add(upgrade, population, source, &written.bindings, values);
    }

    fn tuple(&self, population: &Population, state: &mut State, written: &Tuple, source: SourceId) -> Tuple {
        let (bindings, values) = self.nodes.flattened(population, |measure| key_of(&measure_text(measure))[..].into());
        let cell = |(operand, binding, key): Placed<Box<[u8]>>| Cell {
            operand,
            binding,
            value: state.values.acquire_key(&key),
            place: NOT_POSTED,
        };
        let cells = values.into_iter().map(cell).collect();
        state.restored(population, source, written.version, written.time, written.parts.clone(), bindings, cells)
    }
}

impl<V: Clone> Nodes<V> {
    /// Adds the bindings and values of a tuple as written, as far as they belong to a current source.
    fn add(
        &mut self,
        upgrade: &Upgrade,
        population: &Population,
        source: SourceId,
        bindings: &[Binding],
        values: impl Iterator<Item = Placed<V>>,
    ) {
        let (parts, written_parts) = (population.parts(), upgrade.written.parts());
        let mut by_binding: Vec<Vec<(Reading, V)>> = vec![Vec::new(); bindings.len()];
        for (operand, binding, value) in values {
            by_binding[binding as usize].push((written_parts.operands[operand].reading, value));
        }
        // For each binding, the nodes from the root down to it.
        let mut ways: Vec<Vec<NodeId>> = Vec::with_capacity(bindings.len());
        for (binding, values) in bindings.iter().zip(by_binding) {
            let mut way = ways.get(binding.parent as usize).cloned().unwrap_or_default();
            way.push(binding.node);
            for id in upgrade.definitions.get(&binding.definition).into_iter().flatten() {
                let definition = &parts.definitions[*id];
                let above = definition.key.parent.map(|parent| (way.len() - 1, parent, way[..way.len() - 1].to_vec()));
                if definition.key.source != source || above.is_some_and(|above| !self.0.contains_key(&above)) {
                    continue;
                }
                let known = self.0.entry((way.len(), *id, way.clone()));
                let known = known.or_insert_with(|| Known { values: BTreeMap::new(), measures: BTreeMap::new() });
                let bounds = upgrade.bounds(binding.definition);
                for operand in &definition.operands {
                    let reading = parts.operands[*operand].reading;
                    if let Some((_, value)) = values.iter().find(|(own, _)| *own == reading) {
                        known.values.insert(*operand, value.clone());
                    } else if let Reading::Measure(number) = reading {
                        let measure = known.measures.entry(*operand).or_insert(i64::MIN);
                        *measure = bounds[number as usize].max(*measure);
                    }
                }
            }
            ways.push(way);
        }
    }

    /// The bindings of the merged tuple, and its values by operand.
    fn flattened(&self, population: &Population, of_measure: impl Fn(i64) -> V) -> (Vec<Binding>, Vec<Placed<V>>) {
        let mut places: Map<(DefinitionId, &[NodeId]), u32> = Map::default();
        let (mut bindings, mut values) = (Vec::new(), Vec::new());
        for (((depth, definition, way), known), place) in self.0.iter().zip(0..) {
            places.insert((*definition, way), place);
            let above = population.parts().definitions[*definition].key.parent;
            let parent = above.map_or(0, |above| places[&(above, &way[..depth - 1])]);
            bindings.push(Binding { definition: *definition, parent, node: way[depth - 1] });
            values.extend(known.values.iter().map(|(operand, value)| (*operand, place, value.clone())));
            values.extend(known.measures.iter().map(|(operand, measure)| (*operand, place, of_measure(*measure))));
        }
        values.sort_by_key(|(operand, ..)| *operand);
        (bindings, values)
    }
}
