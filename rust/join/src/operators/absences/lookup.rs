//! Finds the stored tuples that may be the other side of a `NEXT` or an absence for a new tuple.
//!
//! Candidates share a value with the new tuple, and lie within a window. A short posting list is scanned. For a hot
//! key, a `KeyIndex` is searched instead, and is *narrowed* on the way: tuples that can no longer matter are marked, so
//! that later searches skip them.

use super::AbsenceOperator;
use super::arrival::shapes_of;
use super::rows::Allowance;
use super::watches::Partner;
use crate::ids::{TupleId, ValueId};
use crate::plan::absences::member_tree::{MIN_GAP_AXIS, reaches};
use crate::plan::absences::shapes::{Awaited, Shape, WatchPlan};
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::plan::query::STRICTLY_LATER;
use crate::state::State;
use crate::state::hot_keys::key_index::{IndexPurpose, SummaryPair, TupleSummary};
use crate::state::tuples::tuple::Tuple;
use smallvec::SmallVec;
use std::sync::Arc;

/// The `NEXT` and absence queries between two sources.
struct QueriesBetween<'p> {
    absence: Awaited,
    next: Awaited,
    absences: &'p [Arc<Shape>],
    has_next: bool,
}

impl<'p> QueriesBetween<'p> {
    fn new(population: &'p Population, left: SourceId, right: SourceId) -> QueriesBetween<'p> {
        let [absence, next] = [false, true].map(|is_next| Awaited { source: right, is_next });
        let (absences, has_next) =
            (shapes_of(population, left, absence), !shapes_of(population, left, next).is_empty());
        QueriesBetween { absence, next, absences, has_next }
    }

    /// Returns false only if no pair from the two summaries, with a gap in the given range, matters to these queries.
    fn may_match(
        &self,
        state: &State,
        left: &TupleSummary,
        right: &TupleSummary,
        (shortest, longest): (i64, i64),
    ) -> bool {
        let pairs = SummaryPair { left, right, values: &state.values };
        state.add_work(1);
        let (min_gap, max_gap) = pairs.left.gaps_to(pairs.right);
        let may_satisfy = |shape: &Arc<Shape>| {
            if shape.is_look_back && shape.is_reflexive && min_gap >= 0 {
                return false;
            }
            let bounds = &shape.members.corners().0[shape.first_condition_axis()..];
            shape.form.as_ref().is_none_or(|form| {
                let (may_hold, cost) = pairs.may_satisfy(form, shape.terms.as_ref(), bounds, true);
                state.add_work(cost);
                may_hold
            })
        };
        // Any right tuple settles a `NEXT`, whatever its condition says.
        shortest <= max_gap && min_gap <= longest && (self.has_next || self.absences.iter().any(may_satisfy))
    }
}

impl AbsenceOperator<'_> {
    /// Matches a new tuple with the stored tuples that share a value of `operands`. If `is_left`, they are offered to
    /// its watches. Otherwise it is offered to theirs.
    pub(super) fn match_stored_tuples(
        &mut self,
        population: &Population,
        watch_plan: &WatchPlan,
        id: TupleId,
        operands: &[OperandId],
        is_left: bool,
    ) {
        let (tuple, mut found) = (&self.state.tuples[id], SmallVec::<[(i64, TupleId); 4]>::new());
        let longest = if self.waiting.has_plain_gaps() { watch_plan.max_window } else { i64::MAX };
        // A request that has waited in an input may be later than its reply by any time.
        let shortest = if is_left || self.watches.waited.is_empty() { self.shortest_gap(watch_plan) } else { i64::MIN };
        let mut hot = Vec::new();
        for operand in operands.iter().copied() {
            let edges = &population.parts().operands[operand];
            let partners = if is_left { &edges.as_left } else { &edges.as_right };
            let mut before = None;
            for value in
                tuple.cells_of(operand).map(|cell| cell.value).filter(|value| before.replace(*value) != Some(*value))
            {
                if let Some(others) = self.state.hot_keys.get(&value).and_then(|hot_key| hot_key.operands(partners)) {
                    hot.extend(others.into_iter().map(|other| (value, other)));
                    continue;
                }
                for posting in self.state.postings_under(value, partners.keys()).iter() {
                    let time = self.state.heads[posting.tuple as usize].time;
                    let gap = if is_left { time - tuple.time } else { tuple.time - time };
                    if (shortest..=longest).contains(&gap) && partners.contains_key(&posting.operand) {
                        found.push((time, posting.tuple));
                    }
                }
            }
        }
        found.sort_unstable();
        found.dedup();
        for (_, other) in found {
            if self.state.is_committed(other) {
                let (left, right) = if is_left { (id, other) } else { (other, id) };
                // The list is short, so the limit on probing ties is reset for each tuple.
                self.state.ties.begin(population);
                self.offer_to_watches(population, left, right);
            }
        }
        for key in hot {
            let parts = population.parts();
            let other = parts.pattern_nodes[parts.operands[key.1].pattern_node].key.source;
            let source = self.state.tuples[id].source;
            self.state.ties.begin_sources(if is_left { (source, other) } else { (other, source) });
            if is_left {
                self.offer_hot_partners(population, id, other, key, (shortest, longest));
            } else {
                self.offer_to_hot_watches(population, id, other, key, (shortest, longest));
            }
        }
    }

    /// Returns the last timestamp of a partner that matters to a left tuple, or `None` if it has no watch for
    /// `queries`.
    fn waits_until(&self, left: TupleId, queries: &QueriesBetween<'_>) -> Option<i64> {
        let next = self.watches.find(left, queries.next).map(|watch| self.watches.by_id[watch].end);
        // Pauses may extend an absence.
        self.watches.find(left, queries.absence).map(|_| i64::MAX).or(next)
    }

    /// Offers a right tuple to the watches of the left tuples of `source` that have a hot key. `gaps` are the minimum
    /// and maximum gap.
    fn offer_to_hot_watches(
        &mut self,
        population: &Population,
        right: TupleId,
        source: SourceId,
        key: (ValueId, OperandId),
        gaps: (i64, i64),
    ) {
        let tuple = &self.state.tuples[right];
        let (queries, time, serial) = (QueriesBetween::new(population, source, tuple.source), tuple.time, tuple.serial);
        if queries.absences.is_empty() && !queries.has_next {
            return;
        }
        let (summary, mut from) = (self.state.summary(population, tuple), 0);
        // Only these tuples are sure to have opened their watches already.
        let is_watched = |left: &Tuple| left.time < time && left.serial < serial;
        let has_watch =
            |id| [queries.absence, queries.next].iter().any(|awaited| self.watches.find(id, *awaited).is_some());
        let is_needed = |id, left: &Tuple| !is_watched(left) || has_watch(id);
        let mut index = self.state.take_index(population, key, IndexPurpose::Awaiting(queries.next.source), is_needed);
        while let Some((position, left)) = index.next_match(self.state, from, |left| {
            (left.relevant_times.0..=left.relevant_times.1).contains(&time)
                && queries.may_match(self.state, left, &summary, gaps)
        }) {
            if self.state.is_committed(left) {
                self.offer_to_watches(population, left, right);
                if is_watched(&self.state.tuples[left]) {
                    let (start, first_gap) = (self.state.tuples[left].time, self.first_open_gap(left, &queries));
                    let first = first_gap.map_or(i64::MIN, |gap| start.saturating_add(gap));
                    index.narrow(position, self.waits_until(left, &queries).map(|until| (first, until)));
                } else if let Some(gap) =
                    self.min_relevant_gap(left, &queries).filter(|_| self.watches.waited.is_empty())
                {
                    index.narrow(position, Some((self.state.tuples[left].time.saturating_add(gap), i64::MAX)));
                }
            }
            from = position + 1;
        }
        self.state.return_index(key.0, index);
    }

    /// Offers the right tuples of `source` that have a hot key to the watches of a left tuple, until those watches end.
    fn offer_hot_partners(
        &mut self,
        population: &Population,
        left: TupleId,
        source: SourceId,
        key: (ValueId, OperandId),
        (mut shortest, longest): (i64, i64),
    ) {
        let tuple = &self.state.tuples[left];
        let (queries, time, left_source) =
            (QueriesBetween::new(population, tuple.source, source), tuple.time, tuple.source);
        if self.waits_until(left, &queries).is_none() {
            return;
        }
        let (summary, mut from) = (self.state.summary(population, tuple), 0);
        let mut index = self.state.take_index(population, key, IndexPurpose::AwaitedBy(left_source), |_, _| true);
        while let Some(until) = self.waits_until(left, &queries) {
            let test = |right: &TupleSummary| {
                right.earliest <= until
                    && time <= right.relevant_times.1
                    && queries.may_match(self.state, &summary, right, (shortest, longest))
            };
            let Some((position, right)) = index.next_match(self.state, from, test) else { break };
            if self.state.is_committed(right) {
                self.offer_to_watches(population, left, right);
                let other = self.state.tuples[right].time;
                shortest = self.first_open_gap(left, &queries).map_or(shortest, |gap| gap.max(shortest));
                if let Some(gap) = (other <= time).then(|| self.min_relevant_gap(left, &queries)).flatten() {
                    shortest = shortest.max(gap);
                }
                if other <= time && self.has_twins_for_all(population, left, right, &queries) {
                    index.narrow(position, Some((i64::MIN, other - i64::from(!queries.has_next))));
                }
            }
            from = position + 1;
        }
        self.state.return_index(key.0, index);
    }

    /// If all open queries of a left tuple have a positive lower bound, returns the smallest. No earlier reply matters,
    /// because pauses only shorten gaps. A request that may have waited in an input can have longer gaps, and is left out.
    fn first_open_gap(&self, left: TupleId, queries: &QueriesBetween<'_>) -> Option<i64> {
        queries.absences.iter().find(|shape| shape.members.corners().1[MIN_GAP_AXIS] > STRICTLY_LATER)?;
        let id = self.watches.find(left, queries.absence)?;
        if self.watches.waited_since(id).is_some() || self.watches.find(left, queries.next).is_some() {
            return None;
        }
        let (watch, tuple, mut lowest) = (&self.watches.by_id[id], &self.state.tuples[left], i64::MAX);
        let from = watch.due.saturating_sub(tuple.time + self.watches.delay(id));
        self.visit_cases(queries.absences, false, (tuple, None), &watch.partners, |case| {
            case.lower_to_first_open_gap(from, &mut lowest)
        });
        (lowest > STRICTLY_LATER).then_some(lowest)
    }

    /// Returns the smallest gap that still matters to a watched left tuple. Returns `None` while a reply just before
    /// the request could still mark one of its absences as uncertain.
    fn min_relevant_gap(&self, left: TupleId, queries: &QueriesBetween<'_>) -> Option<i64> {
        self.waits_until(left, queries)?;
        let (tuple, mut is_certain) = (&self.state.tuples[left], false);
        if let Some(watch) = self.watches.find(left, queries.absence) {
            let (waited, partners) = (self.watches.waited_since(watch), &self.watches.by_id[watch].partners);
            self.visit_cases(queries.absences, false, (tuple, waited), partners, |case| {
                is_certain = is_certain || (!case.shape.is_reflexive && case.has_open(0, None, |_| true)?);
                Some(())
            });
        }
        let lowest = queries.absences.iter().map(|shape| shape.min_gap()).fold(STRICTLY_LATER, i64::min);
        (!is_certain).then(|| lowest.min(i64::from(!(queries.has_next && self.state.ties.has_probes()))))
    }

    /// Whether the right document also matches the left block of every query, with the same key
    /// (`state/tuples/twins.rs`). It then answers only earlier requests.
    fn has_twins_for_all(
        &self,
        population: &Population,
        left: TupleId,
        right: TupleId,
        queries: &QueriesBetween<'_>,
    ) -> bool {
        if queries.absences.iter().any(|shape| shape.is_look_back) {
            return false;
        }
        let (request, reply) = (&self.state.tuples[left], &self.state.tuples[right]);
        let twins = self.twins_of(population, request.source, right).into_iter().chain([right]);
        let twins: Vec<Partner> = twins.map(|tuple| Partner { tuple, is_waiting: false, credit: 0 }).collect();
        let allowance = &mut Allowance(self.state.settings.cost_limit);
        queries.absences.iter().filter(|shape| !shape.is_reflexive).all(|shape| {
            let Some(rows) = shape.right.rows(reply, allowance) else { return false };
            rows.iter().all(|row| {
                let points = self.twin_points(shape, request, reply, &twins, shape.right.key(row), allowance);
                points.iter().flatten().any(|twin| reaches(twin, shape.members.corners().1))
            })
        })
    }
}
