//! *Optional tests*, which let subscribers with different choices of conditions share one pattern node.
//!
//! ```text
//!                                             test 0: team    test 1: value > ?
//! /ticket[team = ('a', 'b')]                  variant 0
//! /ticket[value > 50]                         omitted         50
//! /ticket[value > 90][team = 'c']             variant 1       90
//! /ticket
//! ```
//!
//! All four read the pattern node `/ticket`, and a ticket is stored once with a measure for each test. The tests are not
//! part of the node's name, so a new subscriber can add a test while earlier subscribers keep their stored nodes.
//!
//! A query with conditions has a bound for every test that the node had when the query was registered. The bound for a
//! condition that it leaves out is [`OMITTED`], which every measure admits. So nearly all queries have the same axes, and
//! share their trees, shapes and quiet classes.

use super::{Test, VariantId};
use crate::collections::persistent::IdList;
use crate::plan::parts::{OperandId, Parts, PatternNode, PatternNodeId, Reading};
use crate::plan::patterns::conjuncts::{Cost, Field};
use crate::plan::patterns::measures::OMITTED;
use crate::plan::patterns::paths::{PathId, Paths};
use crate::plan::query::Query;
use crate::plan::streams::stream_sets::update_count;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Says which conditions belong to one optional test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TestKey {
    pub(crate) field: Field,
    pub(crate) cost: Cost,
    /// For a threshold, the condition with that threshold as its parameter. It is the only variant of its test, and the
    /// measure is a number instead of a set.
    pub(crate) comparison: Option<PathId>,
    /// Whether the variants are searches in texts (`searches.rs`).
    pub(crate) is_search: bool,
}

/// What one subscriber asks of an optional test.
#[derive(Clone, Debug)]
pub(crate) struct TestedCondition {
    pub(crate) key: TestKey,
    pub(crate) condition: PathId,
    /// Set for a threshold. Otherwise the bound is the number of the variant.
    pub(crate) bound: Option<i64>,
}

/// The optional tests of one pattern node.
///
/// An operand outlives its test while queries still omit it. Its measure then admits nothing else, and its number is free
/// for a new test, whose subscribers are too new to see the stored nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct OptionalTests {
    /// In the order of their consecutive numbers.
    pub(crate) operands: IdList,
    /// The combinations of tests that queries use, as bits for their positions, each with its number of uses.
    combinations: BTreeMap<u64, u32>,
}

/// The bit of a test in a combination. A test beyond the last bit never causes a node to be dropped.
pub(crate) fn test_bit(position: usize) -> u64 {
    1_u64.checked_shl(position as u32).unwrap_or(0)
}

impl PatternNode {
    pub(crate) fn test_operands(&self) -> &[OperandId] {
        self.optional_tests.as_ref().map_or(&[], |tests| &tests.operands)
    }

    /// Whether a query may accept a node, given the bits of the optional tests in which some subscriber accepts it.
    pub(crate) fn may_accept(&self, passed: u64) -> bool {
        self.optional_tests.as_ref().is_none_or(|tests| {
            self.unconditional_count > 0 || tests.combinations.keys().any(|needed| needed & !passed == 0)
        })
    }
}

/// The parts that the conditions of one subscriber have acquired at a pattern node.
#[derive(Debug, Default)]
pub(crate) struct AcquiredTests {
    /// The operand and the bound for each test of the node.
    pub(crate) bounds: Vec<(OperandId, i64)>,
    /// The variant of each condition.
    pub(crate) variants: Vec<VariantId>,
    /// The position of the test and the number of the variant for each condition, followed by the number of bounds.
    pub(crate) numbers: Vec<u32>,
}

impl Parts {
    /// The optional tests of a pattern node, by their positions.
    pub(crate) fn optional_tests(&self, id: PatternNodeId) -> impl Iterator<Item = Option<&Test>> {
        self.pattern_nodes[id].test_operands().iter().map(|operand| self.variants.tests.get(operand))
    }

    /// Acquires the tests for some conditions. A restored subscription has its `saved` [`AcquiredTests::numbers`].
    pub(crate) fn acquire_tests(
        &mut self,
        paths: &Paths,
        id: PatternNodeId,
        conditions: &[TestedCondition],
        saved: &mut impl Iterator<Item = u32>,
    ) -> AcquiredTests {
        let mut acquired = AcquiredTests::default();
        if conditions.is_empty() {
            return acquired;
        }
        for TestedCondition { key, condition, bound } in conditions {
            let position = saved.next().map_or_else(|| self.position_for(id, key), |number| number as usize);
            self.omit_tests(paths, id, position + 1, &mut acquired.bounds);
            let operand = acquired.bounds[position].0;
            let variant = self.variants.acquire(paths, (operand, *condition), saved.next(), None);
            if let Some(test) = self.variants.tests.get_mut(&operand) {
                test.key.get_or_insert_with(|| key.clone());
            }
            acquired.bounds[position].1 = bound.unwrap_or(self.variants[variant].bound());
            acquired.numbers.extend([position as u32, self.variants[variant].number]);
            acquired.variants.push(variant);
        }
        let used = self.optional_tests(id).enumerate().filter(|(_, test)| test.is_some());
        let used_count = used.last().map_or(0, |(position, _)| position + 1);
        let count = saved.next().map_or(used_count, |count| count as usize);
        self.omit_tests(paths, id, count, &mut acquired.bounds);
        acquired.numbers.push(acquired.bounds.len() as u32);
        acquired
    }

    /// Returns the position of the test with this key, or else the first free position.
    fn position_for(&self, id: PatternNodeId, key: &TestKey) -> usize {
        let known = self.optional_tests(id).position(|test| test.is_some_and(|test| test.key.as_ref() == Some(key)));
        known.unwrap_or_else(|| self.optional_tests(id).take_while(Option::is_some).count())
    }

    /// Extends `bounds` to `count` tests, and acquires their operands.
    fn omit_tests(&mut self, paths: &Paths, id: PatternNodeId, count: usize, bounds: &mut Vec<(OperandId, i64)>) {
        let first_number = paths.get(self.pattern_nodes[id].key.path).thresholds.len();
        for position in bounds.len()..count {
            let operand = self.acquire_operand(id, Reading::Test((first_number + position) as u32));
            if self.pattern_nodes[id].test_operands().len() == position {
                Arc::make_mut(self.pattern_nodes[id].optional_tests.get_or_insert_default()).operands.push(operand);
            }
            bounds.push((operand, OMITTED));
        }
    }

    /// Forgets the operand of an optional test, which has lost its last query.
    pub(crate) fn unlist_test(&mut self, id: PatternNodeId, operand: OperandId) {
        let listed = &mut self.pattern_nodes[id].optional_tests;
        if let Some(tests) = listed {
            Arc::make_mut(tests).operands.retain(|other| *other != operand);
        }
        listed.take_if(|tests| tests.operands.is_empty());
    }

    /// Records which tests a new query uses at each of its pattern nodes, and with which thresholds, or undoes that.
    pub(crate) fn count_conditions(&mut self, query: &Query, is_added: bool) {
        for (is_left, side) in [(true, &query.left), (false, &query.right)] {
            for id in &side.nodes {
                let mut combination = 0;
                for bound in query.key.bounds_of(is_left).iter().filter(|bound| bound.min != OMITTED) {
                    let operand = bound.dimension.operand;
                    let operands = self.pattern_nodes[*id].test_operands();
                    if let Some(position) = operands.iter().position(|other| *other == operand) {
                        combination |= test_bit(position);
                        self.variants.count_threshold(operand, bound.min, is_added);
                    }
                }
                let node = &mut self.pattern_nodes[*id];
                match node.optional_tests.as_mut().filter(|_| combination != 0) {
                    Some(tests) => _ = update_count(&mut Arc::make_mut(tests).combinations, &combination, is_added),
                    None if is_added => node.unconditional_count += 1,
                    None => node.unconditional_count -= 1,
                }
            }
        }
    }
}
