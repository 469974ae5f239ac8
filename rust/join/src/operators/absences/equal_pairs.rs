//! Gives a pair of `NEXT` the same mark, whichever of its keys reports it first.
//!
//! An order with the products 1 and 2 is followed by one shipment of both. If the result names no product, both keys
//! give the same pair, which is reported once. A second shipment of product 2 at the same time is a tie for that key
//! alone. The pair is marked if any key marks it, so the marks are collected before the first watch fires. Spark applies
//! the same rule to the pairs of different buckets.

use super::AbsenceOperator;
use super::arrival::shapes_of;
use super::fire::DueResult;
use super::watches::{ResultKey, Watch};
use crate::ids::TupleId;
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::time::timers::{Timer, TimerTask};
use std::collections::BTreeMap;

/// For each pair and subscription version: whether any key has a tie, and whether any key has a late rival.
pub(super) type PairMarks = BTreeMap<(ResultKey, u64), (bool, bool)>;

/// Whether different keys always give different results.
pub(super) fn outputs_its_key(population: &Population, query: &QueryKey) -> bool {
    let parts = population.parts();
    query.edges.iter().map(|id| &parts.edges[*id]).all(|edge| {
        let compared = |is_left| parts.operands[if is_left { edge.left } else { edge.right }].pattern_node;
        query.outputs.iter().any(|output| output.pattern_node == compared(output.is_left))
    })
}

impl AbsenceOperator<'_> {
    /// Collects the marks of the pairs that fire together with `timer`, if several keys may disagree on them.
    pub(crate) fn collect_pair_marks(&mut self, population: &Population, set: StreamSetId, timer: Timer) {
        let (state, by_id) = (&*self.state, &self.watches.by_id);
        let watches = || {
            let tasks = state.timers.ties(set, timer).map(|tied| tied.task());
            tasks.filter_map(|task| if let TimerTask::Next(id) = task { Some((id, &by_id[id])) } else { None })
        };
        let has_several_rows = |watch: &Watch| {
            state.tuples[watch.left].bindings.windows(2).any(|pair| pair[0].pattern_node == pair[1].pattern_node)
        };
        if !watches().enumerate().any(|(position, (_, watch))| position > 0 || has_several_rows(watch)) {
            return;
        }
        let may_be_marked = |watch: &Watch| {
            let due = watch.partners.iter().filter(|partner| state.tuples[partner.tuple].time == timer.due);
            due.count() > 1 || !state.possible_losses.is_empty() || state.is_uncertain(&state.tuples[watch.left])
        };
        for (id, watch) in watches().filter(|(_, watch)| may_be_marked(watch)) {
            // From now on, quiet classes list their members too.
            self.watches.pair_marks.get_or_insert_default();
            let left = &state.tuples[watch.left];
            let shapes = shapes_of(population, left.source, watch.awaited);
            let elapsed = timer.due.saturating_sub(left.time + self.watches.delay(id));
            for pair in self.evaluate_rows(population, shapes, watch, timer.due, elapsed).results {
                let key = (self.result_key(watch.left, &pair), pair.since);
                let (is_tied, has_late_rival) = self.watches.pair_marks.get_or_insert_default().entry(key).or_default();
                *is_tied |= pair.is_tied;
                *has_late_rival |= pair.has_late_rival || state.is_uncertain(left);
            }
        }
    }

    pub(super) fn apply_pair_marks(&self, left: TupleId, pairs: &mut [DueResult]) {
        let Some(marks) = &self.watches.pair_marks else { return };
        for pair in pairs {
            if let Some((is_tied, has_late_rival)) = marks.get(&(self.result_key(left, pair), pair.since)) {
                pair.is_tied |= is_tied;
                pair.has_late_rival |= has_late_rival;
            }
        }
    }
}
