//! Finds the kept tuples that a new tuple may concern: those with one of its values, and within its windows.

use super::Watching;
use super::meet::shapes_of;
use super::rows::Allowance;
use super::watches::Partner;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::plan::query::LATER;
use crate::plan::shapes::{Awaited, Shape, TimedReaders};
use crate::plan::tree::reaches;
use crate::state::key_index::{Purpose, Summary};
use crate::state::tuple::Tuple;
use crate::state::values::{TupleId, ValueId};
use smallvec::SmallVec;
use std::sync::Arc;

/// The `NEXT` and absence queries between two sources.
struct Queries<'p> {
    absence: Awaited,
    next: Awaited,
    absences: &'p [Arc<Shape>],
    has_next: bool,
}

impl<'p> Queries<'p> {
    fn between(population: &'p Population, left: SourceId, right: SourceId) -> Queries<'p> {
        let [absence, next] = [false, true].map(|is_next| Awaited { source: right, is_next });
        let (absences, has_next) =
            (shapes_of(population, left, absence), !shapes_of(population, left, next).is_empty());
        Queries { absence, next, absences, has_next }
    }

    /// False only if no tuples of two summaries with one of some gaps mean anything to these queries.
    fn may_meet(&self, left: &Summary, right: &Summary, (shortest, longest): (i64, i64)) -> bool {
        let (least, most) = left.gaps_to(right);
        let may_satisfy = |shape: &Arc<Shape>| {
            if shape.is_look_back && shape.is_reflexive && least >= 0 {
                return false;
            }
            let bounds = &shape.members.corners().0[shape.first_constant()..];
            shape.form.as_ref().is_none_or(|form| left.may_satisfy(right, form, bounds, true))
        };
        // Any right witness settles a `NEXT`, whatever its condition says.
        shortest <= most && least <= longest && (self.has_next || self.absences.iter().any(may_satisfy))
    }
}

impl Watching<'_> {
    /// Meets the tuples that share a value of some operands with a new tuple: its partners if it `is_left`, and else the
    /// tuples whose partner it may be.
    pub(super) fn meet_neighbours(
        &mut self,
        population: &Population,
        readers: &TimedReaders,
        id: TupleId,
        operands: &[OperandId],
        is_left: bool,
    ) {
        let (tuple, mut found) = (&self.state.tuples[id], SmallVec::<[(i64, TupleId); 4]>::new());
        let longest = if self.has_plain_gaps() { readers.longest } else { i64::MAX };
        // A left tuple that has waited in a source may be later than its partner by any time.
        let shortest = if is_left || self.watches.waited.is_empty() { self.shortest_gap(readers) } else { i64::MIN };
        let mut hot = Vec::new();
        for operand in operands.iter().copied() {
            let edges = &population.parts().operands[operand];
            let partners = if is_left { &edges.as_left } else { &edges.as_right };
            let mut before = None;
            for value in tuple.cells_of(operand).map(|cell| cell.value).filter(|own| before.replace(*own) != Some(*own))
            {
                if let Some(others) = self.state.frequent.get(&value).and_then(|own| own.operands(partners)) {
                    hot.extend(others.into_iter().map(|other| (value, other)));
                    continue;
                }
                for posting in self.state.values.postings(value) {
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
            if self.state.is_settled(other) {
                let (left, right) = if is_left { (id, other) } else { (other, id) };
                // A list that is not hot is short.
                self.state.ties.begin(population);
                self.meet_watches(population, left, right);
            }
        }
        for key in hot {
            let parts = population.parts();
            let other = parts.definitions[parts.operands[key.1].definition].key.source;
            let own = self.state.tuples[id].source;
            self.state.ties.begin_sources(if is_left { (own, other) } else { (other, own) });
            if is_left {
                self.meet_hot_partners(population, id, other, key, (shortest, longest));
            } else {
                self.meet_hot_watches(population, id, other, key, (shortest, longest));
            }
        }
    }

    /// Until when a left tuple waits for partners; None if it has no watch for some queries.
    fn waits_until(&self, left: TupleId, queries: &Queries<'_>) -> Option<i64> {
        let next = self.watches.find(left, queries.next).map(|watch| self.watches.all[watch].end);
        // Pauses may extend an absence.
        self.watches.find(left, queries.absence).map(|_| i64::MAX).or(next)
    }

    /// Shows a right tuple to the watches of the left tuples of a source that have a hot key.
    fn meet_hot_watches(
        &mut self,
        population: &Population,
        right: TupleId,
        source: SourceId,
        key: (ValueId, OperandId),
        gaps: (i64, i64),
    ) {
        let tuple = &self.state.tuples[right];
        let (queries, time, serial) = (Queries::between(population, source, tuple.source), tuple.time, tuple.serial);
        if queries.absences.is_empty() && !queries.has_next {
            return;
        }
        let (own, mut from) = (self.state.summary(population, tuple), 0);
        // Any other tuple may have yet to open its watches.
        let is_watched = |left: &Tuple| left.time < time && left.serial < serial;
        let has_watch = |id| [queries.absence, queries.next].iter().any(|own| self.watches.find(id, *own).is_some());
        let is_needed = |id, left: &Tuple| !is_watched(left) || has_watch(id);
        let mut index = self.state.take_index(population, key, Purpose::Awaiting(queries.next.source), is_needed);
        let test =
            |left: &Summary| (left.concerns.0..=left.concerns.1).contains(&time) && queries.may_meet(left, &own, gaps);
        while let Some((place, left)) = index.next(self.state, from, test) {
            if self.state.is_settled(left) {
                self.meet_watches(population, left, right);
                if is_watched(&self.state.tuples[left]) {
                    index.narrow(place, self.waits_until(left, &queries).map(|until| (i64::MIN, until)));
                } else if let Some(gap) = self.shortest_left(left, &queries).filter(|_| self.watches.waited.is_empty())
                {
                    index.narrow(place, Some((self.state.tuples[left].time.saturating_add(gap), i64::MAX)));
                }
            }
            from = place + 1;
        }
        self.state.return_index(key.0, index);
    }

    /// Shows the right tuples of a source that have a hot key to the watches of a left tuple, as long as these wait.
    fn meet_hot_partners(
        &mut self,
        population: &Population,
        left: TupleId,
        source: SourceId,
        key: (ValueId, OperandId),
        (mut shortest, longest): (i64, i64),
    ) {
        let tuple = &self.state.tuples[left];
        let (queries, time, own_source) =
            (Queries::between(population, tuple.source, source), tuple.time, tuple.source);
        if self.waits_until(left, &queries).is_none() {
            return;
        }
        let (own, mut from) = (self.state.summary(population, tuple), 0);
        let mut index = self.state.take_index(population, key, Purpose::AwaitedBy(own_source), |_, _| true);
        while let Some(until) = self.waits_until(left, &queries) {
            let test = |right: &Summary| {
                right.earliest <= until
                    && time <= right.concerns.1
                    && queries.may_meet(&own, right, (shortest, longest))
            };
            let Some((place, right)) = index.next(self.state, from, test) else { break };
            if self.state.is_settled(right) {
                self.meet_watches(population, left, right);
                let other = self.state.tuples[right].time;
                if let Some(gap) = (other <= time).then(|| self.shortest_left(left, &queries)).flatten() {
                    shortest = shortest.max(gap);
                }
                if other <= time && self.has_twins_for_all(population, left, right, &queries) {
                    index.narrow(place, Some((i64::MIN, other - i64::from(!queries.has_next))));
                }
            }
            from = place + 1;
        }
        self.state.return_index(key.0, index);
    }

    /// The smallest gap that still matters to a left tuple, if it has a watch, and further near misses and ties would
    /// change nothing: each of its absences is settled or has a near miss.
    fn shortest_left(&self, left: TupleId, queries: &Queries<'_>) -> Option<i64> {
        self.waits_until(left, queries)?;
        let (tuple, mut is_certain) = (&self.state.tuples[left], false);
        if let Some(watch) = self.watches.find(left, queries.absence) {
            let (waited, partners) = (self.watches.waited_since(watch), &self.watches.all[watch].partners);
            self.cases(queries.absences, false, (tuple, waited), partners, |case| {
                is_certain = is_certain || (!case.shape.is_reflexive && case.has_open(0, None, |_| true)?);
                Some(())
            });
        }
        let lowest = queries.absences.iter().map(|shape| shape.lowest()).fold(LATER, i64::min);
        (!is_certain).then(|| lowest.min(i64::from(!(queries.has_next && self.state.ties.has_probes()))))
    }

    /// Whether twins keep a right tuple from answering any request of a left tuple's source that is not earlier.
    fn has_twins_for_all(&self, population: &Population, left: TupleId, right: TupleId, queries: &Queries<'_>) -> bool {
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
                let points = self.twins(shape, request, reply, &twins, shape.right.key(row), allowance);
                points.iter().flatten().any(|twin| reaches(twin, shape.members.corners().1))
            })
        })
    }
}
