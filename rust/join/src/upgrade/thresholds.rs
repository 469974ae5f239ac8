//! Converts tuples and witnesses that were stored before thresholds were shared.
//!
//! Such *legacy* data has a separate source or pattern node for each threshold, and no measures. To read it, the
//! subscriptions are compiled once more in the old way. A node that was selected with a threshold has at least that
//! threshold's bound as its measure. So the tuples of one root merge into one tuple, with the largest of those bounds
//! as its measures. That tuple passes exactly the queries that had a tuple before.
//!
//! Totals began to share their thresholds one release after the other joins.

use crate::extract::value_text::ValueText;
use crate::extract::witnesses::{Binding, Witness, WitnessValue, Witnesses};
use crate::ids::TupleId;
use crate::plan::pairs::step_groups::StepPlacing;
use crate::plan::parts::{EdgeId, OperandId, PatternNodeId, QueryId, Reading, SourceId, SourceKind};
use crate::plan::patterns::bounds::measure_text;
use crate::plan::patterns::thresholds::thresholds_of;
use crate::plan::population::Population;
use crate::plan::query::PartReferences;
use crate::plan::subscription::{BlockLayout, Registration};
use crate::state::State;
use crate::state::tuples::tuple::{DocumentId, NOT_POSTED, Tuple, TupleCell};
use crate::state::tuples::values::value_key;
use foldhash::fast::FixedState;
use sardonyx_document::NodeId;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use smallvec::SmallVec;
use std::collections::BTreeMap;

type UpgradeMap<K, V> = hashbrown::HashMap<K, V, FixedState>;

/// Which thresholds a release took out of their paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SharedThresholds {
    /// Release 0.2.0 and earlier.
    None,
    /// Release 0.3.0.
    ExceptTotals,
}

/// Compiles an accepted subscription without a placement, and returns the parts of each step in the order of the text.
/// Its queries are acquired and never released, so the population must be a private copy.
fn parts_of(population: &mut Population, registration: &Registration) -> Vec<PartReferences> {
    let Registration { parsed, stream, namespaces, .. } = registration;
    let mut parts = Vec::new();
    let mut add = |references: &PartReferences| parts.push(references.clone());
    let (layout, steps) = (Some(&BlockLayout::Whole), StepPlacing::Fixed(&[]));
    population
        .compile_steps(parsed, stream.as_ref(), namespaces, layout, steps, &mut add)
        .expect("a query that was compiled before");
    parts
}

/// The legacy population, and the mapping between its parts and the current parts.
#[derive(Debug)]
pub(super) struct Upgrade {
    /// If the current population was loaded from a saved index, this one has the ids that the earlier release used.
    pub(super) legacy: Population,
    /// The current pattern nodes for each legacy node. There are several if blocks have paths that differ only in
    /// thresholds, in different orders.
    pattern_nodes: UpgradeMap<PatternNodeId, SmallVec<PatternNodeId, 1>>,
    /// The legacy edge for each current query and edge.
    edges: UpgradeMap<(QueryId, EdgeId), EdgeId>,
}

impl Upgrade {
    /// Prepares to read the data of a release with these `shared_thresholds`. Returns `None` if the population has no
    /// thresholds, and so needs no upgrade.
    pub(super) fn new(population: &Population, shared_thresholds: SharedThresholds) -> Option<Upgrade> {
        if !population.has_thresholds() {
            return None;
        }
        // Compiling a subscription in both populations lists the corresponding parts in the same order.
        let mut current = population.clone().with_limits(QueryLimits::STORED);
        let legacy = Population::as_written(population.cost_limit());
        let mut upgrade = Upgrade { legacy, pattern_nodes: UpgradeMap::default(), edges: UpgradeMap::default() };
        // A subscription with a placement is newer than all legacy data.
        for (_, subscription) in population.subscriptions().iter().filter(|(_, each)| !population.is_placed(each)) {
            let registration = subscription.registration();
            upgrade.legacy.paths_mut().keeps_thresholds =
                shared_thresholds == SharedThresholds::None || subscription.total.is_some();
            let [before, after] = [&mut upgrade.legacy, &mut current].map(|target| parts_of(target, &registration));
            for ((before, after), step) in before.iter().zip(&after).zip(&subscription.steps) {
                for (before, after) in before.pattern_nodes.iter().zip(&after.pattern_nodes) {
                    let targets = upgrade.pattern_nodes.entry(*before).or_default();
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

    /// Converts the legacy witnesses of one document.
    pub(super) fn witnesses<'d>(&self, population: &Population, legacy: &Witnesses<'d>) -> Witnesses<'d> {
        let mut roots = BTreeMap::new();
        for tuple in &legacy.tuples {
            for source in self.sources(population, tuple.source) {
                let entry = roots.entry((source, tuple.bindings[0].node));
                let (nodes, _) = entry.or_insert_with(|| (MergedNodes(BTreeMap::new()), &tuple.text));
                let values = tuple.values.iter().map(|value| (value.operand, value.binding, value.value.clone()));
                nodes.add(self, population, source, &tuple.bindings, values);
            }
        }
        let tuples = roots.into_iter().map(|((source, _), (nodes, text))| {
            let (bindings, values) = nodes.flattened(population, |measure| ValueText::Owned(measure_text(measure)));
            let values = values.into_iter().map(|(operand, binding, value)| WitnessValue { operand, binding, value });
            Witness { source, bindings: bindings.into(), values: values.collect(), text: text.clone() }
        });
        let tuples: Vec<Witness<'d>> = tuples.collect();
        // Excluding a pattern node would also drop the nodes that were found for its other thresholds.
        let is_bound = |id: &PatternNodeId| {
            tuples.iter().flat_map(|tuple| &tuple.bindings).any(|binding| binding.pattern_node == *id)
        };
        let unsearched = legacy.unsearched.iter().filter_map(|id| self.pattern_nodes.get(id)).flatten().copied();
        let unsearched = unsearched.filter(|id| !is_bound(id)).collect();
        Witnesses { tuples, unsearched, ..Witnesses::default() }
    }

    pub(super) fn edge(&self, query: QueryId, edge: EdgeId) -> EdgeId {
        self.edges[&(query, edge)]
    }

    /// Returns the current sources that take the tuples of a legacy source.
    fn sources(&self, population: &Population, legacy: SourceId) -> impl Iterator<Item = SourceId> {
        let root = self.legacy.parts().sources[legacy].pattern_nodes[0];
        self.pattern_nodes[&root].iter().map(|root| population.parts().pattern_nodes[*root].key.source)
    }

    /// Returns either the current sources that totals share, or the others. A stored tuple was written for only one of
    /// the two kinds.
    pub(super) fn stored_sources(
        &self,
        population: &Population,
        legacy: SourceId,
        is_of_total: bool,
    ) -> impl Iterator<Item = SourceId> {
        self.sources(population, legacy).filter(move |source| {
            let path = match population.parts().sources[*source].kind {
                SourceKind::Pattern { path, .. } => Some(population.paths().get(path)),
                SourceKind::PartialMatches(_) | SourceKind::StepGroup { .. } => None,
            };
            path.is_some_and(|path| path.is_shared_by_totals()) == is_of_total
        })
    }

    /// Returns the bounds of the thresholds in the path of a legacy pattern node.
    fn bounds(&self, legacy: PatternNodeId) -> Vec<i64> {
        let key = &self.legacy.parts().pattern_nodes[legacy].key;
        if matches!(self.legacy.parts().sources[key.source].kind, SourceKind::PartialMatches(_)) {
            return Vec::new();
        }
        let path = self.legacy.paths().get(key.path);
        let (_, root, constants) = path.parts();
        thresholds_of(path.query(), root, constants).iter().map(|threshold| threshold.bound(constants)).collect()
    }
}

#[derive(Debug)]
struct MergedNode<V> {
    values: BTreeMap<OperandId, V>,
    measures: BTreeMap<OperandId, i64>,
}

/// The bindings below one root. The key is the depth, the pattern node, and the document nodes from the root down,
/// which gives the order of a tuple's bindings.
#[derive(Debug, Default)]
struct MergedNodes<V>(BTreeMap<(usize, PatternNodeId, Vec<NodeId>), MergedNode<V>>);

/// An operand, the position of a binding, and the value.
type BoundValue<V> = (OperandId, u32, V);

/// The union of the legacy tuples of one root that have been read so far.
#[derive(Debug, Default)]
struct MergedTuple {
    nodes: MergedNodes<Box<[u8]>>,
    /// The id and expiry of the tuple that represents this union in the state.
    stored: Option<(TupleId, i64)>,
}

/// Identifies the tuples to merge: the current source, the root of each block, and the outputs of a partial match.
type RootKey = (SourceId, Vec<(DocumentId, NodeId)>, Vec<NodeId>);

/// Merges legacy tuples while a saved state or a segment is read.
#[derive(Debug, Default)]
pub(super) struct TupleMerger {
    roots: UpgradeMap<RootKey, MergedTuple>,
}

impl TupleMerger {
    /// Merges a legacy tuple with the earlier tuples of its root, and replaces their stored union.
    pub(super) fn store_merged(
        &mut self,
        upgrade: &Upgrade,
        population: &Population,
        state: &mut State,
        legacy: Tuple,
        until: i64,
    ) {
        for source in upgrade.stored_sources(population, legacy.source, false) {
            let roots = legacy.roots.iter().map(|root| (root.document, root.root)).collect();
            let found = legacy.bindings.iter().filter(|_| legacy.roots.len() > 1).map(|binding| binding.node);
            let merged = self.roots.entry((source, roots, found.collect())).or_default();
            merged.add(upgrade, population, state, &legacy, source);
            let tuple = Tuple { serial: legacy.serial, ..merged.tuple(population, state, &legacy, source) };
            let until = merged.stored.map_or(until, |(_, before)| until.max(before));
            // The new tuple is stored first, so that its documents stay in the state.
            if let Some((before, _)) = merged.stored.replace((state.store_until(population, tuple, until), until)) {
                state.remove_tuple(before);
            }
        }
        state.discard(legacy);
    }
}

/// Converts a single legacy tuple for one of its current sources.
pub(super) fn upgrade_tuple(
    upgrade: &Upgrade,
    population: &Population,
    state: &mut State,
    legacy: &Tuple,
    source: SourceId,
) -> Tuple {
    let mut merged = MergedTuple::default();
    merged.add(upgrade, population, state, legacy, source);
    merged.tuple(population, state, legacy, source)
}

impl MergedTuple {
    fn add(&mut self, upgrade: &Upgrade, population: &Population, state: &State, legacy: &Tuple, source: SourceId) {
        let values = legacy.cells.iter().map(|cell| (cell.operand, cell.binding, state.values.key(cell.value).into()));
        self.nodes.add(upgrade, population, source, &legacy.bindings, values);
    }

    fn tuple(&self, population: &Population, state: &mut State, legacy: &Tuple, source: SourceId) -> Tuple {
        let (bindings, values) =
            self.nodes.flattened(population, |measure| value_key(&measure_text(measure))[..].into());
        let cell = |(operand, binding, key): BoundValue<Box<[u8]>>| TupleCell {
            operand,
            binding,
            value: state.values.acquire_key(&key),
            posting: NOT_POSTED,
        };
        let cells = values.into_iter().map(cell).collect();
        state.restored_tuple(population, source, legacy.version, legacy.time, legacy.roots.clone(), bindings, cells)
    }
}

impl<V: Clone> MergedNodes<V> {
    /// Adds those bindings and values of a legacy tuple that belong to `source`.
    fn add(
        &mut self,
        upgrade: &Upgrade,
        population: &Population,
        source: SourceId,
        bindings: &[Binding],
        values: impl Iterator<Item = BoundValue<V>>,
    ) {
        let (parts, legacy_parts) = (population.parts(), upgrade.legacy.parts());
        let mut by_binding: Vec<Vec<(Reading, V)>> = vec![Vec::new(); bindings.len()];
        for (operand, binding, value) in values {
            by_binding[binding as usize].push((legacy_parts.operands[operand].reading, value));
        }
        // For each binding, the nodes from the root down to it.
        let mut node_paths: Vec<Vec<NodeId>> = Vec::with_capacity(bindings.len());
        for (binding, values) in bindings.iter().zip(by_binding) {
            let mut node_path = node_paths.get(binding.parent as usize).cloned().unwrap_or_default();
            node_path.push(binding.node);
            for id in upgrade.pattern_nodes.get(&binding.pattern_node).into_iter().flatten() {
                let pattern_node = &parts.pattern_nodes[*id];
                let above = pattern_node
                    .key
                    .parent
                    .map(|parent| (node_path.len() - 1, parent, node_path[..node_path.len() - 1].to_vec()));
                if pattern_node.key.source != source || above.is_some_and(|above| !self.0.contains_key(&above)) {
                    continue;
                }
                let merged = self.0.entry((node_path.len(), *id, node_path.clone()));
                let merged =
                    merged.or_insert_with(|| MergedNode { values: BTreeMap::new(), measures: BTreeMap::new() });
                let bounds = upgrade.bounds(binding.pattern_node);
                for operand in &pattern_node.operands {
                    let reading = parts.operands[*operand].reading;
                    if let Some((_, value)) = values.iter().find(|(stored, _)| *stored == reading) {
                        merged.values.insert(*operand, value.clone());
                    } else if let Reading::Measure(number) = reading {
                        let measure = merged.measures.entry(*operand).or_insert(i64::MIN);
                        *measure = bounds[number as usize].max(*measure);
                    }
                }
            }
            node_paths.push(node_path);
        }
    }

    /// Returns the bindings of the merged tuple, and its values sorted by operand. `of_measure` encodes a measure as a
    /// value.
    fn flattened(&self, population: &Population, of_measure: impl Fn(i64) -> V) -> (Vec<Binding>, Vec<BoundValue<V>>) {
        let mut positions: UpgradeMap<(PatternNodeId, &[NodeId]), u32> = UpgradeMap::default();
        let (mut bindings, mut values) = (Vec::new(), Vec::new());
        for (((depth, pattern_node, node_path), merged), position) in self.0.iter().zip(0..) {
            positions.insert((*pattern_node, node_path), position);
            let above = population.parts().pattern_nodes[*pattern_node].key.parent;
            let parent = above.map_or(0, |above| positions[&(above, &node_path[..depth - 1])]);
            bindings.push(Binding { pattern_node: *pattern_node, parent, node: node_path[depth - 1] });
            values.extend(merged.values.iter().map(|(operand, value)| (*operand, position, value.clone())));
            values.extend(merged.measures.iter().map(|(operand, measure)| (*operand, position, of_measure(*measure))));
        }
        values.sort_by_key(|(operand, ..)| *operand);
        (bindings, values)
    }
}
