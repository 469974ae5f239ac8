//! Indexes the blocks of a source as wholes, for the questions that its tests cannot answer one by one.
//!
//! Each test knows only whether *some* subscriber accepts a node. With the blocks `[x = 'a'][y = 'a']` and
//! `[x = 'b'][y = 'b']`, a node with x = a and y = b passes both tests, but no block. Its document must not count as one
//! that joins need, or it would get a dead letter when it is late.
//!
//! Likewise, the first condition of `[count(line) < 50][…]` may be there to *guard* a costly second one. So a costly test
//! is evaluated only at the nodes that pass the other tests of some block which uses it.

use crate::plan::parts::{OperandId, Parts, PatternNodeId, QueryId, Reading, SourceId};
use crate::plan::patterns::bounds::{Bound, BoundIndex};
use crate::plan::patterns::conjuncts::Cost;
use crate::plan::patterns::measures::OMITTED;
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// For each costly test, cheapest first, the blocks that use it. A block has bounds only for the optional tests on
/// the same pattern node and on its ancestors.
pub(crate) type GuardedTests = BTreeMap<(Cost, OperandId), BoundIndex<QueryId>>;

/// The blocks that read one source, with one entry for each side of a query. Each index is built when a document first
/// needs it, and has all bounds on the right side.
#[derive(Clone, Debug, Default)]
pub(crate) struct SourceBlocks {
    without_bounds: u32,
    /// The blocks that may reject a root although it has passed their tests.
    compound: u32,
    with_costly_test: u32,
    by_bounds: OnceLock<Arc<BoundIndex<QueryId>>>,
    by_costly_test: OnceLock<Arc<GuardedTests>>,
}

impl Parts {
    /// Whether a block has an optional test together with another bound, or below its root.
    fn is_compound(&self, bounds: &[Bound]) -> bool {
        let chosen = || bounds.iter().filter(|bound| bound.min != OMITTED);
        let mut operands = chosen().map(|bound| &self.operands[bound.dimension.operand]);
        operands.any(|operand| {
            matches!(operand.reading, Reading::Test(_))
                && (chosen().count() > 1 || self.pattern_nodes[operand.pattern_node].key.parent.is_some())
        })
    }

    /// Returns the entries of a block in [`GuardedTests`].
    fn costly_tests(&self, bounds: &[Bound]) -> Vec<((Cost, OperandId), Vec<Bound>)> {
        let entry = |id: OperandId| {
            let cost = self.variants.tests.get(&id)?.key.as_ref()?.cost;
            let parent_of = |node: &PatternNodeId| self.pattern_nodes[*node].key.parent;
            let nodes = std::iter::successors(Some(self.operands[id].pattern_node), parent_of);
            let tests = nodes.flat_map(|node| self.pattern_nodes[node].test_operands());
            let guards = bounds.iter().filter(|bound| tests.clone().any(|test| *test == bound.dimension.operand));
            (cost > Cost::Local).then(|| ((cost, id), guards.map(Bound::on_right_side).collect()))
        };
        bounds.iter().filter(|bound| bound.min != OMITTED).filter_map(|bound| entry(bound.dimension.operand)).collect()
    }
}

fn count_entry(index: &mut BoundIndex<QueryId>, id: QueryId, bounds: &[Bound], is_added: bool) {
    let bounds = bounds.iter().map(Bound::on_right_side);
    if is_added {
        index.insert(id, 0, bounds);
    } else {
        index.remove(|query| *query == id, 0, bounds);
    }
}

impl Population {
    /// Returns the index in which the measures of a witness must find a block, or `None` if no witness of this source
    /// needs that check.
    #[inline]
    pub(crate) fn accepting_blocks(&self, id: SourceId) -> Option<&BoundIndex<QueryId>> {
        let blocks = &self.parts.sources[id].blocks;
        if blocks.without_bounds > 0 || blocks.compound == 0 {
            return None;
        }
        Some(blocks.by_bounds.get_or_init(|| {
            let entries = self.blocks_of(id).map(|(query, bounds)| (query, 0, bounds.iter().map(Bound::on_right_side)));
            Arc::new(BoundIndex::new(entries))
        }))
    }

    /// Returns `None` if no block of the source has a costly test.
    #[inline]
    pub(crate) fn guarded_tests(&self, id: SourceId) -> Option<&GuardedTests> {
        let blocks = &self.parts.sources[id].blocks;
        if blocks.with_costly_test == 0 {
            return None;
        }
        Some(blocks.by_costly_test.get_or_init(|| Arc::new(self.index_costly_tests(id))))
    }

    fn index_costly_tests(&self, id: SourceId) -> GuardedTests {
        let mut by_test = BTreeMap::<_, Vec<_>>::new();
        for (query, bounds) in self.blocks_of(id) {
            for (test, guards) in self.parts.costly_tests(bounds) {
                by_test.entry(test).or_default().push((query, 0, guards.into_iter()));
            }
        }
        by_test.into_iter().map(|(test, entries)| (test, BoundIndex::new(entries))).collect()
    }

    /// The blocks that have bounds on a source.
    fn blocks_of(&self, id: SourceId) -> impl Iterator<Item = (QueryId, &[Bound])> {
        let source = &self.parts.sources[id];
        let blocks = source.bounded_queries.iter().chain(&source.totals).flat_map(move |query| {
            let key = &self.queries[*query].key;
            let sides = key.sides().filter(move |(_, side_source)| *side_source == id);
            sides.map(|(is_left, _)| (*query, key.bounds_of(is_left)))
        });
        blocks.filter(|(_, bounds)| !bounds.is_empty())
    }

    /// Adds the blocks of a query to their sources, or removes them.
    pub(in crate::plan) fn count_blocks(&mut self, id: QueryId, key: &QueryKey, is_added: bool) {
        let count = |counter: &mut u32, applies: bool| {
            *counter = if is_added { *counter + u32::from(applies) } else { *counter - u32::from(applies) };
        };
        for (is_left, source) in key.sides() {
            let bounds = key.bounds_of(is_left);
            let is_compound = self.parts.is_compound(bounds);
            let costly_tests = self.parts.costly_tests(bounds);
            let blocks = &mut self.parts.sources[source].blocks;
            count(&mut blocks.without_bounds, bounds.is_empty());
            count(&mut blocks.compound, is_compound);
            count(&mut blocks.with_costly_test, !costly_tests.is_empty());
            if !bounds.is_empty() {
                self.update_index(
                    source,
                    |source| &mut source.blocks.by_bounds,
                    |index, _| count_entry(index, id, bounds, is_added),
                );
            }
            for (test, guards) in costly_tests {
                self.update_index(
                    source,
                    |source| &mut source.blocks.by_costly_test,
                    |indexes, _| {
                        count_entry(indexes.entry(test).or_default(), id, &guards, is_added);
                        indexes.retain(|_, index| !index.is_empty());
                    },
                );
            }
        }
    }
}
