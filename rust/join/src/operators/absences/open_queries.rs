//! Finds the queries that a watch has open, and tests whether replies may settle any of them.
//!
//! A watch stays as long as one query is open, so on a hot key it meets many replies to queries that are settled.
//! Such a visit is *idle*. Listing the open queries takes time too, so `lookup.rs` does it only after enough idle visits.
//!
//! Without that, three alarms for a price that fails to rise by different amounts cost about 60 times as much after
//! 1,000 quotes.

use super::AbsenceOperator;
use super::cases::RowMatch;
use super::watches::WatchId;
use crate::ids::TupleId;
use crate::plan::absences::member_tree::{FIRST_BOUND_AXIS, MIN_GAP_AXIS, WINDOW_AXIS};
use crate::plan::absences::open_queries::{MemberSet, OpenQueries};
use crate::plan::absences::shapes::Shape;
use crate::plan::patterns::measures::Reach;
use crate::plan::query::STRICTLY_LATER;
use crate::state::hot_keys::summary_pairs::SummaryPair;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use std::sync::Arc;

/// Listing so many queries takes about as long as one visit.
const QUERIES_PER_VISIT: usize = 64;

impl AbsenceOperator<'_> {
    /// Counts the offer of `right` to a watch if it was idle. Returns the open queries if that count has doubled, and
    /// has paid for listing them. Queries only ever close, so the list stays valid.
    pub(super) fn count_idle_visit(
        &self,
        shapes: &[Arc<Shape>],
        (id, right): (WatchId, TupleId),
        idle_visits: &mut u32,
    ) -> Option<OpenQueries> {
        let watch = &self.watches.by_id[id];
        if watch.partners.iter().any(|partner| partner.tuple == right) {
            return None;
        }
        *idle_visits = idle_visits.saturating_add(1);
        let query_count: usize = shapes.iter().map(|shape| shape.members.root().count()).sum();
        if !idle_visits.is_power_of_two() || (*idle_visits as usize) * QUERIES_PER_VISIT < query_count {
            return None;
        }
        let (left, is_next) = (&self.state.tuples[watch.left], watch.awaited.is_next);
        let from = if is_next { 0 } else { watch.due.saturating_sub(left.time + self.watches.delay(id)) };
        let (mut open, mut admits_unknown) = (HashSet::<_, FixedState>::default(), false);
        self.visit_cases(shapes, is_next, (left, self.watches.waited_since(id)), &watch.partners, |case| {
            admits_unknown = admits_unknown || case.has_open(from, None, |row_match| row_match.rank() > 0)?;
            let settles = |row_match: &RowMatch<'_>| !row_match.is_near_miss;
            case.visit_open(from, None, settles, |member, _, since| {
                open.insert((member, since));
                i64::MAX
            })
        });
        self.state.add_work(query_count as u64);
        let members = |shape| MemberSet::new(shape, |member, since| open.contains(&(member, since)));
        Some(OpenQueries { by_shape: shapes.iter().map(members).collect(), admits_unknown })
    }

    /// Returns a shape that passes `is_reached`, and has an open query that a pair may settle or make uncertain. For
    /// `NEXT`, the right tuples must be later than all partners.
    pub(super) fn shape_to_settle<'o>(
        &self,
        (open, is_next): (&'o OpenQueries, bool),
        pairs: SummaryPair<'_>,
        is_reached: impl Fn(&Shape) -> bool,
    ) -> Option<&'o Shape> {
        let (min_gap, max_gap) = pairs.left.gaps_to(pairs.right);
        open.by_shape.iter().filter(|members| is_reached(&members.shape)).find_map(|members| {
            let shape = &*members.shape;
            let mut reach = Reach::everything(shape.first_condition_axis());
            let measures = shape.right.measure_operands().map(|operand| pairs.right.max_measure(operand));
            reach.restrict(FIRST_BOUND_AXIS + shape.left.measure_count(), measures);
            if self.waiting.has_plain_gaps() && self.watches.waited.is_empty() {
                let may_tie = (-self.state.settings.grace_us..=0).contains(&max_gap);
                (reach.limits[WINDOW_AXIS], reach.limits[MIN_GAP_AXIS]) =
                    (!min_gap, if may_tie { STRICTLY_LATER } else { max_gap });
            }
            let (axis, mut cost) = (shape.first_condition_axis(), 1);
            let may_settle = members.any(|(min, max)| {
                reach.may_reach((min, max))
                    && shape.form.as_deref().filter(|_| !is_next).is_none_or(|form| {
                        let (condition, corners) = ((form, shape.terms.as_ref()), (&min[axis..], &max[axis..]));
                        pairs.may_satisfy_box(condition, corners, open.admits_unknown, &mut cost)
                    })
            });
            self.state.add_work(cost);
            may_settle.then_some(shape)
        })
    }
}
