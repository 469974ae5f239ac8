//! Handles a new tuple: offers it as a partner to existing watches, and opens watches for it as a left side.
//!
//! Documents can arrive out of order, so a new watch is also offered the right tuples that are stored already. A watch
//! keeps a partner only if that partner *settles* (answers) a query that the others leave open. A watch whose absences
//! are all settled is removed.

use super::AbsenceOperator;
use super::cases::RowMatch;
use super::watches::{IDLE, Partner, WATCH_BYTES, Watch, WatchId};
use crate::ids::{TupleId, ValueId};
use crate::plan::absences::shapes::{Awaited, Shape, ShapeMember, WatchPlan};
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::patterns::measures::Measure;
use crate::plan::population::Population;
use crate::plan::query::TwinRule;
use crate::state::tuples::tuple::NOT_POSTED;
use crate::state::tuples::twins::is_twin;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Counting packed tuples stops here, which is enough to find the rarest value of a key.
const MAX_COUNTED_PACKED: usize = 64;

/// The effect of a new right tuple on a watch.
#[derive(Default)]
struct PartnerEffect {
    /// Whether the tuple settles a query that the other partners leave open.
    is_useful: bool,
    /// Whether the tuple forms a `NEXT` pair, which must wait for its timer.
    is_waiting: bool,
    /// Whether a later right tuple could still settle a query.
    is_open_later: bool,
    /// The shortest window of an absence that is still open.
    shortest: Option<i64>,
}

pub(super) fn shapes_of(population: &Population, left: SourceId, awaited: Awaited) -> &[Arc<Shape>] {
    population.watch_plan(left).and_then(|watch_plan| watch_plan.shapes.get(&awaited)).map_or(&[], |shapes| shapes)
}

impl Population {
    /// An upper bound of the memory for the watches of one tuple, whose measures `measure_of` reads.
    pub(crate) fn watch_bytes(&self, source: SourceId, measure_of: impl Fn(OperandId) -> Option<Measure>) -> usize {
        let count = |plan: &WatchPlan| plan.awaited_with(measure_of).map_or(plan.shapes.len(), |awaited| awaited.len());
        self.watch_plan(source).map_or(0, count) * WATCH_BYTES
    }
}

impl AbsenceOperator<'_> {
    /// Shows a stored tuple to the `NEXT` and absence queries, on both sides. Tuples may come in any order. This cannot
    /// be undone. Tuples that become unnecessary stay until [`Self::release_unpinned`].
    pub(crate) fn process_tuple(&mut self, population: &Population, id: TupleId) {
        let (source, time) = (self.state.tuples[id].source, self.state.tuples[id].time);
        let Some(watch_plan) = population.watch_plan(source) else { return };
        self.state.ties.begin(population);
        let operands = self.rarest_operands(watch_plan, id, false);
        if self.watches.packed.count > 0 {
            let cells = operands.iter().flat_map(|operand| self.state.tuples[id].cells_of(*operand));
            let values: SmallVec<ValueId, 2> = cells.map(|cell| cell.value).collect();
            values.into_iter().for_each(|value| self.unpack_with_value(population, value));
        }
        if !operands.is_empty() {
            self.match_stored_tuples(population, watch_plan, id, &operands, false);
        }
        if self.watches.late.len() > 0 {
            for left in self.late_requests(id, &operands) {
                self.offer_to_watches(population, left, id);
            }
        }
        if self.waiting.frontiers.keeps_replies() {
            self.keep_reply(population, watch_plan, id);
        }
        if self.state.partition.is_none() && self.state.is_late(&self.state.tuples[id]) {
            self.watch_late(population, watch_plan, id);
            if self.state.tuples[id].cells.iter().all(|cell| cell.posting == NOT_POSTED) {
                // The tuple is late for all joins, so only watches need it.
                return self.watches.mark_only_pinned(id);
            }
        }
        let listed = watch_plan.awaited_with(|operand| self.state.tuples[id].root_measure(operand, &self.state.values));
        let mut open = |awaited: Awaited, shapes: &[Arc<Shape>]| {
            if shapes.first().is_some_and(|shape| !self.state.is_late_for(&self.state.tuples[id], shape.stream_set)) {
                self.open_watch(id, awaited, shapes);
            }
        };
        match listed {
            Some(listed) => {
                listed.into_iter().for_each(|awaited| open(awaited, shapes_of(population, source, awaited)))
            }
            None => watch_plan.shapes.iter().for_each(|(awaited, shapes)| open(*awaited, shapes)),
        }
        if !self.waiting.frontiers.is_empty() && !watch_plan.shapes.is_empty() {
            for right in self.record_waiting(population, watch_plan, id, &self.rarest_operands(watch_plan, id, true)) {
                self.offer_to_watches(population, id, right);
            }
        }
        if !watch_plan.shapes.is_empty()
            && time.saturating_add(self.shortest_gap(watch_plan)) <= self.state.max_tuple_time
            && (!operands.is_empty() || self.shares_any_value(id))
        {
            self.match_stored_tuples(population, watch_plan, id, &self.rarest_operands(watch_plan, id, true), true);
        }
    }

    /// Whether the posting list of any of the tuple's values has another tuple, or belongs to a hot key.
    fn shares_any_value(&self, id: TupleId) -> bool {
        self.state.tuples[id].cells.iter().any(|cell| {
            self.state.hot_keys.contains_key(&cell.value)
                || self.state.values.postings(cell.value).iter().any(|posting| posting.tuple != id)
        })
    }

    /// For each key of a tuple on one side, returns the operand with the shortest posting lists. All equalities must
    /// hold, so that operand alone leads to all partners.
    pub(super) fn rarest_operands(&self, watch_plan: &WatchPlan, id: TupleId, is_left: bool) -> SmallVec<OperandId, 2> {
        let length = |operand: &&OperandId| -> usize {
            self.state.tuples[id].cells_of(**operand).map(|cell| self.value_frequency(cell.value)).sum()
        };
        let keys = watch_plan.keys[usize::from(is_left)].keys();
        let rarest = keys.filter_map(|key| if key.len() == 1 { key.first() } else { key.iter().min_by_key(length) });
        let mut operands = SmallVec::new();
        rarest.for_each(|operand| operands.push(*operand));
        operands.sort_unstable();
        operands.dedup();
        operands
    }

    /// Estimates how many tuples have a value, including packed tuples.
    pub(super) fn value_frequency(&self, value: ValueId) -> usize {
        self.state.values.postings(value).len()
            + self.watches.packed.with_value(self.state.values.key(value)).take(MAX_COUNTED_PACKED).count()
    }

    /// The smallest gap at which a right tuple matters: negative with a look-back, 0 for the ties of `NEXT`, and
    /// otherwise 1.
    pub(super) fn shortest_gap(&self, watch_plan: &WatchPlan) -> i64 {
        watch_plan
            .look_back(self.state.settings.grace_us)
            .map_or(i64::from(!watch_plan.has_next()), |look_back| -look_back)
    }

    /// Opens a watch if the tuple passes the left block of any query. An absence is due at the end of its shortest
    /// window, and `NEXT` has no timer until a partner arrives.
    pub(super) fn open_watch(&mut self, id: TupleId, awaited: Awaited, shapes: &[Arc<Shape>]) {
        let (left, mut shortest) = (&self.state.tuples[id], None);
        let (set, partition) = (shapes[0].stream_set, self.state.partition.as_ref().filter(|_| !awaited.is_next));
        let from = partition.map_or(0, |partition| partition.shortest_open_window(set, left.time));
        self.visit_cases(shapes, awaited.is_next, (left, None), &[], |case| {
            case.lower_to_shortest_open(from, &mut shortest)
        });
        if let Some(shortest) = shortest.filter(|_| self.watches.find(id, awaited).is_none()) {
            let longest = shapes.iter().map(|shape| shape.max_window()).fold(0, i64::max);
            let due = if awaited.is_next { IDLE } else { left.time.saturating_add(shortest) };
            let last = left.roots.last().map(|root| &self.state.documents[root.document]);
            let tie_breaker = last.map_or(0, |document| xxh3_64(document.id.as_bytes()) as u32);
            let watch = self.add_watch(Watch::new(awaited, set, tie_breaker, due, left.time.saturating_add(longest)));
            self.watches.attach(watch, id);
        }
    }

    /// Offers `right` to the absence watch and the `NEXT` watch of `left`, unless the timestamps rule it out.
    pub(super) fn offer_to_watches(&mut self, population: &Population, left: TupleId, right: TupleId) {
        let source = self.state.tuples[right].source;
        for is_next in [false, true] {
            self.offer_to_watch(population, (left, Awaited { source, is_next }), right);
        }
    }

    #[inline]
    pub(super) fn offer_to_watch(
        &mut self,
        population: &Population,
        (left, awaited): (TupleId, Awaited),
        right: TupleId,
    ) {
        if let Some(id) = self.watches.find(left, awaited) {
            let (time, is_next) = (self.state.tuples[right].time, awaited.is_next);
            let watch = &self.watches.by_id[id];
            let may_matter = if is_next && self.state.is_late_for(&self.state.tuples[right], watch.stream_set) {
                false
            } else if is_next && time == self.state.heads[left as usize].time {
                self.probe_tied_next(population, id, right);
                return;
            } else if is_next {
                time <= watch.end && self.state.tuples[left].time < time
            } else if self.state.are_source_and_result(&self.state.tuples[left], &self.state.tuples[right]) {
                false
            } else if time <= self.state.tuples[left].time {
                self.has_overtaken(id, right) || self.is_within_look_back(population, id, right)
            } else {
                time <= watch.end || !self.waiting.has_plain_gaps()
            };
            if may_matter && watch.partners.iter().all(|partner| partner.tuple != right) {
                self.add_partner(population, id, right);
            }
        }
    }

    /// Whether a right tuple that is not later than the left tuple of a watch may matter to its absences all the same.
    fn is_within_look_back(&self, population: &Population, id: WatchId, right: TupleId) -> bool {
        let (left, right) = (&self.state.tuples[self.watches.by_id[id].left], &self.state.tuples[right]);
        let earliest = self.earliest_request_time(left, self.watches.waited_since(id), right);
        let look_back = population
            .watch_plan(left.source)
            .and_then(|watch_plan| watch_plan.look_back(self.state.settings.grace_us));
        look_back.is_some_and(|look_back| earliest.saturating_sub(right.time) <= look_back)
            && (!self.state.shares_document(left, right) || self.state.are_siblings(left, right))
    }

    /// Records a warning for the `NEXT` queries that a right tuple with the same timestamp would satisfy if it were
    /// later. The credit of -1 makes it one microsecond later.
    #[cold]
    fn probe_tied_next(&mut self, population: &Population, id: WatchId, right: TupleId) {
        let watch = &self.watches.by_id[id];
        let (left, mut queries) = (&self.state.tuples[watch.left], Vec::new());
        if self.state.shares_document(left, &self.state.tuples[right]) || !self.state.ties.take_probe() {
            return;
        }
        let (shapes, later) = (
            shapes_of(population, left.source, watch.awaited),
            [Partner { tuple: right, is_waiting: false, credit: -1 }],
        );
        let mut note = |member: ShapeMember| {
            queries.push(member.query);
            i64::MAX
        };
        if self.state.ties.has_probes() {
            self.visit_cases(shapes, true, (left, None), &later, |case| {
                for satisfied in
                    case.matches.iter().filter_map(|row_match| row_match.row.and(row_match.satisfied.as_ref()))
                {
                    case.visit_open(0, Some(satisfied), |_| false, |member, _, _| note(member))?;
                }
                Some(())
            });
        } else if self.state.ties.overflowed.insert((left.source, watch.awaited.source)) {
            // The probes are used up, and the remaining tuples may satisfy any query.
            for members in shapes.iter().map(|shape| &shape.members) {
                members.search(members.corners().1, &[], |member, _| note(member));
            }
        }
        queries.into_iter().for_each(|query| self.state.ties.record(query));
    }

    /// Returns the twins that may keep a right tuple from answering a left tuple (`state/tuples/twins.rs`).
    ///
    /// If both are in one document, the request itself is a twin. Then only a twin with the reply's root node counts.
    pub(super) fn twins_against(
        &mut self,
        population: &Population,
        left: TupleId,
        right: TupleId,
    ) -> BTreeSet<TupleId> {
        let (request, reply) = (&self.state.tuples[left], &self.state.tuples[right]);
        if !self.state.are_siblings(request, reply) {
            return self.twins_of(population, request.source, right);
        }
        if request.source == reply.source {
            return BTreeSet::new();
        }
        let key = (right, request.source);
        let twin = self.watches.same_node_twins.get(&key).copied().unwrap_or_else(|| {
            let has_same_root = |twin: &TupleId| self.state.tuples[*twin].roots[0].root == reply.roots[0].root;
            self.twins_of(population, request.source, right).into_iter().find(has_same_root)
        });
        self.watches.same_node_twins.insert(key, twin);
        twin.into_iter().collect()
    }

    /// Returns the other tuples of the right tuple's document that match the left `source`.
    fn twins_of(&self, population: &Population, source: SourceId, right: TupleId) -> BTreeSet<TupleId> {
        let tuple = &self.state.tuples[right];
        let Some(watch_plan) = population.watch_plan(tuple.source) else { return BTreeSet::new() };
        let operands = self.rarest_operands(watch_plan, right, false);
        let mut twins = self.state.posted_twins(population, source, tuple, &operands);
        if self.waiting.frontiers.keeps_replies() {
            let kept = self.kept_replies(right, &operands, tuple.time..=tuple.time).into_iter();
            twins.extend(kept.filter(|id| is_twin(&self.state.tuples[*id], source, tuple)));
        }
        twins.remove(&right);
        twins
    }

    /// Returns the other tuples of a request's document that have the source of `right`, and so may answer the twins of
    /// `right`. Their own twins are included.
    fn own_replies(&mut self, population: &Population, left: TupleId, right: TupleId) -> BTreeSet<TupleId> {
        let (request, source) = (&self.state.tuples[left], self.state.tuples[right].source);
        let Some(watch_plan) = population.watch_plan(request.source) else { return BTreeSet::new() };
        let mut replies =
            self.state.posted_twins(population, source, request, &self.rarest_operands(watch_plan, left, true));
        replies.remove(&left);
        for reply in replies.clone() {
            if self.state.are_siblings(&self.state.tuples[left], &self.state.tuples[reply]) {
                replies.extend(self.twins_against(population, left, reply));
            }
        }
        replies
    }

    /// Adds a right tuple to a watch if it settles another query, drops the partners that no longer matter, and moves
    /// the timer.
    fn add_partner(&mut self, population: &Population, id: WatchId, right: TupleId) {
        self.state.counters.pairs += 1;
        let watch = &self.watches.by_id[id];
        let (left, time, is_next) =
            (&self.state.tuples[watch.left], self.state.tuples[right].time, watch.awaited.is_next);
        let is_earlier = time <= left.time && !self.has_overtaken(id, right);
        let gap =
            if is_earlier { time - left.time } else { self.gap(population, is_next, left, &self.state.tuples[right]) };
        let start = left.time + self.watches.delay(id);
        let from = if is_next { 0 } else { watch.due.saturating_sub(start) };
        let credit = time - left.time - gap;
        let shapes = shapes_of(population, left.source, watch.awaited);
        let is_late = self.cannot_renew(left, &self.state.tuples[right], watch.stream_set);
        let needs_twins = is_earlier || is_late || (gap == 0 && shapes.iter().any(|shape| shape.is_look_back));
        let may_be_mutual = gap == 0
            && left.roots.len() == 1
            && shapes.iter().any(|shape| shape.twin_rule == TwinRule::ByIds)
            && !self.state.shares_document(left, &self.state.tuples[right]);
        let request = watch.left;
        let twins = if needs_twins { self.twins_against(population, request, right) } else { BTreeSet::new() };
        let own_replies = if may_be_mutual { self.own_replies(population, request, right) } else { BTreeSet::new() };
        let watch = &self.watches.by_id[id];
        let left = &self.state.tuples[watch.left];
        let mut partners: SmallVec<Partner, 4> = SmallVec::from(&watch.partners[..]);
        let evidence =
            twins.into_iter().map(|tuple| (tuple, credit)).chain(own_replies.into_iter().map(|tuple| (tuple, 0)));
        let evidence = evidence.filter(|(tuple, _)| watch.partners.iter().all(|partner| partner.tuple != *tuple));
        partners.extend(evidence.map(|(tuple, credit)| Partner { tuple, is_waiting: false, credit }));
        // A twin may be a partner itself, so it is evaluated together with the new tuple.
        let (known, new) = (watch.partners.len(), partners.len());
        partners.push(Partner { tuple: right, is_waiting: false, credit });
        let mut effect = PartnerEffect::default();
        self.visit_cases(shapes, is_next, (left, self.watches.waited_since(id)), &partners, |case| {
            for row_match in case.matches.iter().filter(|row_match| row_match.partner >= known) {
                let satisfied = row_match.satisfied.as_ref();
                if is_next {
                    effect.is_useful = effect.is_useful
                        || case.has_open(0, Some(&row_match.block_point.clone().into()), |other| other.gap < gap)?;
                    effect.is_waiting = effect.is_waiting
                        || (satisfied.is_some() && case.has_open(0, satisfied, |other| other.gap < gap)?);
                } else if satisfied.is_some() && !effect.is_useful {
                    let counts = |other: &RowMatch<'_>| other.partner < known && other.outranks(row_match);
                    effect.is_useful = case.has_open(from, satisfied, counts)?;
                }
            }
            effect.is_open_later = effect.is_open_later
                || case.has_open(from.max(gap + 1), None, |other| other.gap <= gap && !other.is_near_miss)?;
            if is_next { Some(()) } else { case.lower_to_shortest_open(from, &mut effect.shortest) }
        });
        if !effect.is_useful {
            return;
        }
        partners[new].is_waiting = effect.is_waiting;
        let end = if effect.is_open_later { watch.end.max(time) } else { time.max(left.time + gap) };
        partners.retain(|partner| self.state.tuples[partner.tuple].time - partner.credit <= end);
        let due = match effect.shortest {
            _ if is_next => self.first_waiting(&partners),
            Some(shortest) => start.saturating_add(shortest),
            None => return self.remove_watch(id),
        };
        self.set_partners(id, &partners);
        self.set_times(id, due, end);
    }

    /// Returns the due time of the first unreported `NEXT` pair, or `IDLE`.
    pub(super) fn first_waiting(&self, partners: &[Partner]) -> i64 {
        let waiting = partners.iter().filter(|partner| partner.is_waiting);
        waiting.map(|partner| self.state.tuples[partner.tuple].time).fold(IDLE, i64::min)
    }
}
