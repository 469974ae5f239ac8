//! Runs checks: the `!=` and order comparisons of a candidate, on the nodes that the walk recorded for their paths.
//!
//! In `/order[@id = ? and @total > ?]`, the id selects a few rows. Comparing each row's threshold with the recorded
//! `@total` is much cheaper than evaluating the filter. This file tests whether any node passes, and `joins.rs` whether
//! such a node lies below the right branch.

use super::hit_nodes::DocumentHits;
use crate::segment::predicates::Posting;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::eval::compare_numbers;
use sardonyx_query::ir::cells::{CompareOp, ConstantRef};
use sardonyx_query::library::xpath1_number::to_number;

/// Reading this much text costs as much as visiting one node.
const BYTES_PER_NODE: usize = 16;

/// A stored `Check` with the constant of one row filled in: `value op constant`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BoundCheck<'a> {
    /// The join operand whose nodes are compared.
    pub(crate) operand: usize,
    pub(crate) op: CompareOp,
    pub(crate) constant: ConstantRef<'a>,
}

impl BoundCheck<'_> {
    #[inline]
    pub(crate) fn holds(&self, value: &str) -> bool {
        match self.constant {
            // Only `!=` is checked with a string.
            ConstantRef::String(constant) => value != constant,
            ConstantRef::Number(constant) => compare_numbers(self.op, to_number(value), constant),
        }
    }
}

/// The cost of comparing a value, in visited nodes.
#[inline]
pub(crate) fn cost_of(value: &str) -> usize {
    1 + value.len() / BYTES_PER_NODE
}

/// The least and the greatest number at the nodes of each posting, cached for one document. If any number passes an
/// order comparison, one of these two does, so further rows take constant time.
#[derive(Debug, Default)]
pub(crate) struct ExtremesCache(HashMap<Posting, (f64, f64), FixedState>);

impl ExtremesCache {
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Whether any node of a posting passes the check. Returns `None` if `budget`, a count of nodes, runs out.
    pub(crate) fn any_passes(
        &mut self,
        hits: DocumentHits<'_>,
        posting: Posting,
        check: &BoundCheck<'_>,
        budget: &mut usize,
    ) -> Option<bool> {
        let mut is_within_budget = true;
        let mut any_value = |visit: &mut dyn FnMut(&str) -> bool| {
            hits.any(posting, |node| {
                let value = hits.document.string_value(node);
                is_within_budget = *budget >= cost_of(value);
                *budget = budget.saturating_sub(cost_of(value));
                !is_within_budget || visit(value)
            })
        };
        let (ConstantRef::Number(constant), false) = (check.constant, check.op == CompareOp::NotEqual) else {
            let passes = any_value(&mut |value| check.holds(value));
            return is_within_budget.then_some(passes);
        };
        let (least, greatest) = match self.0.get(&posting) {
            Some(known) => *known,
            None => {
                // `min` and `max` ignore NaN, which passes no order comparison.
                let recorded = hits.extremes(posting);
                let (mut least, mut greatest) = recorded.unwrap_or((f64::NAN, f64::NAN));
                if recorded.is_none() {
                    any_value(&mut |value| {
                        let number = to_number(value);
                        (least, greatest) = (least.min(number), greatest.max(number));
                        false
                    });
                }
                if !is_within_budget {
                    return None;
                }
                *self.0.entry(posting).or_insert((least, greatest))
            }
        };
        Some(compare_numbers(check.op, least, constant) || compare_numbers(check.op, greatest, constant))
    }
}
