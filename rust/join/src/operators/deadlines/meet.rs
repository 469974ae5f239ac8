//! What a new tuple does to watches: it opens its own, and becomes a partner of others.

use super::Watching;
use super::cases::Match;
use super::watches::{IDLE, Partner, WATCH_BYTES, Watch, WatchId};
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::plan::shapes::{Awaited, Member, Shape, TimedReaders};
use crate::state::tuple::NOT_POSTED;
use crate::state::twins::is_twin;
use crate::state::values::{TupleId, ValueId};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Packed tuples are counted up to so many, to find the rarest value of a key.
const MANY: usize = 64;

/// What a right tuple means for a watch.
#[derive(Default)]
struct Meeting {
    /// Whether it settles a query that the other partners leave open.
    is_useful: bool,
    /// Whether it is in a `NEXT` pair that satisfies a query.
    is_waiting: bool,
    /// Whether a later right tuple could still settle a query.
    is_open_later: bool,
    /// The shortest window of an absence that is still open.
    shortest: Option<i64>,
}

/// The shapes that a left source has for what it awaits.
pub(super) fn shapes_of(population: &Population, left: SourceId, awaited: Awaited) -> &[Arc<Shape>] {
    population.timed_readers(left).and_then(|readers| readers.shapes.get(&awaited)).map_or(&[], |shapes| shapes)
}

impl Population {
    /// What the watches of a tuple of a source take at most.
    pub(crate) fn watch_bytes(&self, source: SourceId) -> usize {
        self.timed_readers(source).map_or(0, |readers| readers.shapes.len() * WATCH_BYTES)
    }
}

impl Watching<'_> {
    /// Shows a kept tuple to the `NEXT` and absence queries, as a partner and as a left side. Tuples may come in any order.
    /// This cannot be undone. The tuples that it makes needless stay until [`Watching::release_unpinned`].
    pub(crate) fn watch(&mut self, population: &Population, id: TupleId) {
        let (source, time) = (self.state.tuples[id].source, self.state.tuples[id].time);
        let Some(readers) = population.timed_readers(source) else { return };
        self.state.ties.begin(population);
        let operands = self.rarest_operands(readers, id, false);
        if self.watches.packed.count > 0 {
            let cells = operands.iter().flat_map(|operand| self.state.tuples[id].cells_of(*operand));
            let values: SmallVec<[ValueId; 2]> = cells.map(|cell| cell.value).collect();
            values.into_iter().for_each(|value| self.unpack_holders(population, value));
        }
        self.meet_neighbours(population, readers, id, &operands, false);
        if self.watches.late.len() > 0 {
            for left in self.late_requests(id, &operands) {
                self.meet_watches(population, left, id);
            }
        }
        if self.frontiers.keeps_replies() {
            self.keep_reply(population, readers, id);
        }
        if self.frontiers.is_used && self.state.is_late(&self.state.tuples[id]) {
            self.watch_late(population, readers, id);
            if self.state.tuples[id].cells.iter().all(|cell| cell.place == NOT_POSTED) {
                // It is late for all joins, so that only watches need it.
                return self.watches.hold_outlived(id);
            }
        }
        for (awaited, shapes) in &readers.shapes {
            if !self.state.is_late_for(&self.state.tuples[id], shapes[0].stream_set) {
                self.open_watch(id, *awaited, shapes);
            }
        }
        if !self.frontiers.is_empty() && !readers.shapes.is_empty() {
            for right in self.note_waiting(population, readers, id, &self.rarest_operands(readers, id, true)) {
                self.meet_watches(population, id, right);
            }
        }
        if !readers.shapes.is_empty() && time.saturating_add(self.shortest_gap(readers)) <= self.state.newest {
            self.meet_neighbours(population, readers, id, &self.rarest_operands(readers, id, true), true);
        }
    }

    /// For each key that a tuple has, left of an operator or right of it, the operand whose values the fewest tuples have.
    /// All equalities must hold, so that operand leads to all partners.
    pub(super) fn rarest_operands(
        &self,
        readers: &TimedReaders,
        id: TupleId,
        is_left: bool,
    ) -> SmallVec<[OperandId; 2]> {
        let length = |operand: &&OperandId| -> usize {
            self.state.tuples[id].cells_of(**operand).map(|cell| self.holders(cell.value)).sum()
        };
        let keys = readers.keys[usize::from(is_left)].keys();
        let rarest = keys.filter_map(|key| if key.len() == 1 { key.first() } else { key.iter().min_by_key(length) });
        let mut operands: SmallVec<[OperandId; 2]> = rarest.copied().collect();
        operands.sort_unstable();
        operands.dedup();
        operands
    }

    /// About how many tuples have a value.
    pub(super) fn holders(&self, value: ValueId) -> usize {
        self.state.values.postings(value).len()
            + self.watches.packed.with_value(self.state.values.key(value)).take(MANY).count()
    }

    /// The smallest gap at which a right tuple means anything to some readers.
    pub(super) fn shortest_gap(&self, readers: &TimedReaders) -> i64 {
        readers.look_back(self.state.settings.grace_us).map_or(i64::from(!readers.has_next()), |look_back| -look_back)
    }

    pub(super) fn open_watch(&mut self, id: TupleId, awaited: Awaited, shapes: &[Arc<Shape>]) {
        let (left, mut shortest) = (&self.state.tuples[id], None);
        let (set, partition) = (shapes[0].stream_set, self.state.partition.as_ref().filter(|_| !awaited.is_next));
        let from = partition.map_or(0, |partition| partition.shortest_open(set, left.time));
        self.cases(shapes, awaited.is_next, (left, None), &[], |case| case.shortest(from, &mut shortest));
        if let Some(shortest) = shortest.filter(|_| self.watches.find(id, awaited).is_none()) {
            let longest = shapes.iter().map(|shape| shape.longest()).fold(0, i64::max);
            let due = if awaited.is_next { IDLE } else { left.time.saturating_add(shortest) };
            let last = left.parts.last().map(|part| &self.state.documents[part.document]);
            let tie = last.map_or(0, |document| xxh3_64(document.id.as_bytes()) as u32);
            let watch = self.add_watch(Watch::new(awaited, set, tie, due, left.time.saturating_add(longest)));
            self.watches.attach(watch, id);
        }
    }

    pub(super) fn meet_watches(&mut self, population: &Population, left: TupleId, right: TupleId) {
        let (source, time) = (self.state.tuples[right].source, self.state.tuples[right].time);
        for is_next in [false, true] {
            let Some(id) = self.watches.find(left, Awaited { source, is_next }) else { continue };
            let watch = &self.watches.all[id];
            let is_late = self.state.is_late_for(&self.state.tuples[right], watch.stream_set);
            let may_matter = if is_late && (is_next || !self.frontiers.is_used) {
                false
            } else if is_next && time == self.state.tuples[left].time {
                self.probe_tied_next(population, id, right);
                continue;
            } else if is_next {
                time <= watch.end && self.state.tuples[left].time < time
            } else if time <= self.state.tuples[left].time {
                self.has_overtaken(id, right) || self.is_within_look_back(population, id, right)
            } else {
                time <= watch.end || !self.has_plain_gaps()
            };
            if may_matter && watch.partners.iter().all(|partner| partner.tuple != right) {
                self.meet(population, id, right);
            }
        }
    }

    /// Whether a right tuple that is not later than the left tuple of a watch may matter to its absences all the same.
    fn is_within_look_back(&self, population: &Population, id: WatchId, right: TupleId) -> bool {
        let (left, right) = (&self.state.tuples[self.watches.all[id].left], &self.state.tuples[right]);
        let earliest = self.earliest(left, self.watches.waited_since(id), right);
        let look_back =
            population.timed_readers(left.source).and_then(|own| own.look_back(self.state.settings.grace_us));
        look_back.is_some_and(|look_back| earliest.saturating_sub(right.time) <= look_back)
            && !left.shares_document(right)
    }

    /// Notes the `NEXT` queries of a watch that a right tuple with the left tuple's timestamp would satisfy if it were later.
    #[cold]
    fn probe_tied_next(&mut self, population: &Population, id: WatchId, right: TupleId) {
        let watch = &self.watches.all[id];
        let (left, mut queries) = (&self.state.tuples[watch.left], Vec::new());
        if left.shares_document(&self.state.tuples[right]) || !self.state.ties.may_probe() {
            return;
        }
        let (shapes, later) = (
            shapes_of(population, left.source, watch.awaited),
            [Partner { tuple: right, is_waiting: false, credit: -1 }],
        );
        let mut note = |member: Member| {
            queries.push(member.query);
            i64::MAX
        };
        if self.state.ties.has_probes() {
            self.cases(shapes, true, (left, None), &later, |case| {
                for satisfied in case.matches.iter().filter_map(|found| found.row.and(found.satisfied.as_ref())) {
                    case.open(0, Some(satisfied), |_| false, |member, _, _| note(member))?;
                }
                Some(())
            });
        } else if self.state.ties.overflowed.insert((left.source, watch.awaited.source)) {
            // The tuples that are not looked at may satisfy any query.
            for members in shapes.iter().map(|shape| &shape.members) {
                members.search(members.corners().1, &[], |member, _| note(member));
            }
        }
        queries.into_iter().for_each(|query| self.state.ties.note(query));
    }

    /// The twins of a right tuple in a source, without that tuple itself.
    pub(super) fn twins_of(&self, population: &Population, source: SourceId, right: TupleId) -> BTreeSet<TupleId> {
        let tuple = &self.state.tuples[right];
        let Some(readers) = population.timed_readers(tuple.source) else { return BTreeSet::new() };
        let operands = self.rarest_operands(readers, right, false);
        let mut twins = self.state.posted_twins(source, tuple, &operands);
        if self.frontiers.keeps_replies() {
            let kept = self.kept_replies(right, &operands, tuple.time..=tuple.time).into_iter();
            twins.extend(kept.filter(|id| is_twin(&self.state.tuples[*id], source, tuple)));
        }
        twins.remove(&right);
        twins
    }

    /// Makes a right tuple a partner of a watch, if it changes anything.
    fn meet(&mut self, population: &Population, id: WatchId, right: TupleId) {
        self.state.counters.pairs += 1;
        let watch = &self.watches.all[id];
        let (left, time, is_next) =
            (&self.state.tuples[watch.left], self.state.tuples[right].time, watch.awaited.is_next);
        let is_earlier = time <= left.time && !self.has_overtaken(id, right);
        let gap =
            if is_earlier { time - left.time } else { self.gap(population, is_next, left, &self.state.tuples[right]) };
        let start = left.time + self.watches.delay(id);
        let from = if is_next { 0 } else { watch.due.saturating_sub(start) };
        let mut partners: SmallVec<[Partner; 4]> = SmallVec::from_slice(&watch.partners);
        if is_earlier {
            let twins = self.twins_of(population, left.source, right).into_iter();
            let twins = twins.filter(|twin| watch.partners.iter().all(|own| own.tuple != *twin));
            partners.extend(twins.map(|tuple| Partner { tuple, is_waiting: false, credit: 0 }));
        }
        // A twin may be a partner itself, so it is judged together with the new tuple.
        let (known, new) = (watch.partners.len(), partners.len());
        partners.push(Partner { tuple: right, is_waiting: false, credit: time - left.time - gap });
        let mut meeting = Meeting::default();
        self.cases(
            shapes_of(population, left.source, watch.awaited),
            is_next,
            (left, self.watches.waited_since(id)),
            &partners,
            |case| {
                for found in case.matches.iter().filter(|found| found.partner >= known) {
                    let satisfied = found.satisfied.as_ref();
                    if is_next {
                        meeting.is_useful =
                            meeting.is_useful || case.has_open(0, Some(&found.blocks), |own| own.gap < gap)?;
                        meeting.is_waiting = meeting.is_waiting
                            || (satisfied.is_some() && case.has_open(0, satisfied, |own| own.gap < gap)?);
                    } else if satisfied.is_some() && !meeting.is_useful {
                        let counts = |own: &Match<'_>| own.partner < known && own.rank() >= found.rank();
                        meeting.is_useful = case.has_open(from, satisfied, counts)?;
                    }
                }
                meeting.is_open_later = meeting.is_open_later
                    || case.has_open(from.max(gap + 1), None, |own| own.gap <= gap && !own.is_near_miss)?;
                if is_next { Some(()) } else { case.shortest(from, &mut meeting.shortest) }
            },
        );
        if !meeting.is_useful {
            return;
        }
        partners[new].is_waiting = meeting.is_waiting;
        let end = if meeting.is_open_later { watch.end.max(time) } else { time.max(left.time + gap) };
        partners.retain(|partner| self.state.tuples[partner.tuple].time - partner.credit <= end);
        let due = match meeting.shortest {
            _ if is_next => self.first_waiting(&partners),
            Some(shortest) => start.saturating_add(shortest),
            None => return self.remove_watch(id),
        };
        self.set_partners(id, &partners);
        self.set_times(id, due, end);
    }

    /// When the first of some partners' `NEXT` pairs is due.
    pub(super) fn first_waiting(&self, partners: &[Partner]) -> i64 {
        let waiting = partners.iter().filter(|partner| partner.is_waiting);
        waiting.map(|partner| self.state.tuples[partner.tuple].time).fold(IDLE, i64::min)
    }
}
