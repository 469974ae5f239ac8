//! Finds the stored tuples that may be the other side of a `NEXT` or an absence for a new tuple.
//!
//! Candidates share a value with the new tuple, and lie within a window. A short posting list is scanned. For a hot
//! key, a `KeyIndex` is searched instead, and is *narrowed* on the way: tuples that can no longer matter are marked, so
//! that later searches skip them. Watches that replies answer only in part are grouped by their open queries
//! (`open_queries.rs`).

use super::AbsenceOperator;
use super::arrival::shapes_of;
use super::regions::Region;
use super::rows::Allowance;
use super::watches::Partner;
use crate::ids::{TupleId, ValueId};
use crate::plan::absences::member_tree::FIRST_BOUND_AXIS;
use crate::plan::absences::open_queries::OpenQueries;
use crate::plan::absences::shapes::{Awaited, Shape, WatchPlan};
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::patterns::measures::Reach;
use crate::plan::population::Population;
use crate::plan::query::{STRICTLY_LATER, TwinRule};
use crate::state::State;
use crate::state::hot_keys::key_index::{IndexNode, IndexPurpose, KeyIndex, Regrouping};
use crate::state::hot_keys::summary_pairs::{NewTuple, SummaryPair};
use crate::state::tuples::tuple::{DocumentId, Tuple};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Either the `NEXT` queries or the absences between two sources.
struct QueriesBetween<'p> {
    awaited: Awaited,
    shapes: &'p [Arc<Shape>],
    /// The same shapes, or none for `NEXT`.
    absences: &'p [Arc<Shape>],
}

impl<'p> QueriesBetween<'p> {
    fn new(population: &'p Population, left: SourceId, awaited: Awaited) -> Option<QueriesBetween<'p>> {
        let shapes = shapes_of(population, left, awaited);
        let absences = if awaited.is_next { &[] } else { shapes };
        (!shapes.is_empty()).then_some(QueriesBetween { awaited, shapes, absences })
    }

    /// Returns false only if no pair with a gap in the given range matters to these queries. `open_shape` is
    /// the shape for which the watches need the pairs, if that is known.
    fn may_match(
        &self,
        state: &State,
        pairs: SummaryPair<'_>,
        (shortest, longest): (i64, i64),
        open_shape: Option<&Shape>,
    ) -> bool {
        state.add_work(1);
        let (min_gap, max_gap) = pairs.left.gaps_to(pairs.right);
        if max_gap < shortest || longest < min_gap {
            return false;
        }
        let may_satisfy = |shape: &Arc<Shape>| {
            if shape.is_look_back && shape.is_reflexive && shape.twin_rule == TwinRule::Heartbeats && min_gap >= 0 {
                return false;
            }
            if (min_gap, max_gap) == (0, 0) && is_ruled_out_by_ids(shape, pairs) {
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
        let shape = self
            .shapes
            .iter()
            .find(|shape| may_accept(state, shape, pairs) && (self.awaited.is_next || may_satisfy(shape)));
        if let Some(shape) = shape {
            pairs.enter_for(|| open_shape.unwrap_or(shape).members.any_item().query);
        }
        shape.is_some()
    }
}

/// Returns true only if the order of ids keeps all these pairs, which have one timestamp, from answering an absence.
fn is_ruled_out_by_ids(shape: &Shape, pairs: SummaryPair<'_>) -> bool {
    let (Some([first_left, last_left]), Some([first_right, last_right])) = (&pairs.left.ids, &pairs.right.ids) else {
        return false;
    };
    shape.is_always_mutual()
        && if shape.is_look_back { last_left < first_right } else { last_right < first_left }
        && shape.form.as_ref().is_some_and(|form| pairs.reads_only_numbers(form))
}

/// Returns false only if no query of a shape accepts both a left and a right tuple of the pairs.
fn may_accept(state: &State, shape: &Shape, pairs: SummaryPair<'_>) -> bool {
    if [pairs.left, pairs.right].iter().any(|side| side.measures.iter().all(|(_, measure)| measure.as_set().is_none()))
    {
        return true;
    }
    let (mut reach, mut is_found) = (Reach::everything(shape.members.corners().0.len()), false);
    let left = shape.left.measure_operands().map(|operand| pairs.left.max_measure(operand));
    reach.restrict(
        FIRST_BOUND_AXIS,
        left.chain(shape.right.measure_operands().map(|operand| pairs.right.max_measure(operand))),
    );
    state.add_work(shape.members.search_where(
        &reach.limits,
        &[],
        |corners| reach.sets_may_meet(corners),
        |_, _| {
            is_found = true;
            -1
        },
    ));
    is_found
}

/// The place of a right tuple in the order in which tuples are shown to the watches.
#[derive(Clone, Copy)]
struct Arrival {
    time: i64,
    serial: u64,
    document: DocumentId,
}

impl Arrival {
    fn of(right: &Tuple) -> Arrival {
        Arrival { time: right.time, serial: right.serial, document: right.roots[0].document }
    }

    /// Whether a left tuple is sure to have opened its watches before. At one timestamp, the serials do not tell that
    /// for partial matches, nor within one document.
    fn follows(self, left: &Tuple) -> bool {
        let is_other_document = matches!(&left.roots[..], [root] if root.document != self.document);
        left.serial < self.serial && (left.time < self.time || (left.time == self.time && is_other_document))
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
        let longest = if self.waiting.has_plain_gaps() { watch_plan.max_window } else { i64::MAX };
        // A request that has waited in an input may be later than its reply by any time.
        let shortest = if is_left || self.watches.waited.is_empty() { self.shortest_gap(watch_plan) } else { i64::MIN };
        self.match_within(population, id, operands, is_left, (shortest, longest));
    }

    /// Offers each open absence the stored replies that are not later than its request. Offering a reply twice changes
    /// nothing.
    pub(crate) fn offer_earlier_replies(&mut self, population: &Population) {
        let watches = self.watches.by_id.iter().map(|(_, watch)| watch);
        let requests =
            watches.filter(|watch| watch.packed.is_empty() && !watch.awaited.is_next).map(|watch| watch.left);
        for request in BTreeSet::from_iter(requests) {
            if let Some(watch_plan) = population.watch_plan(self.state.tuples[request].source) {
                let operands = self.rarest_operands(watch_plan, request, true);
                self.state.ties.begin(population);
                self.match_within(population, request, &operands, true, (self.shortest_gap(watch_plan), 0));
            }
        }
        self.release_unpinned();
    }

    /// Like [`Self::match_stored_tuples`], for the pairs between a minimum and a maximum gap.
    fn match_within(
        &mut self,
        population: &Population,
        id: TupleId,
        operands: &[OperandId],
        is_left: bool,
        (shortest, longest): (i64, i64),
    ) {
        let (tuple, mut found) = (&self.state.tuples[id], SmallVec::<(i64, TupleId), 4>::new());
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
            let (left, right) = if is_left { (source, other) } else { (other, source) };
            self.state.ties.begin_sources((left, right));
            for awaited in [false, true].map(|is_next| Awaited { source: right, is_next }) {
                let Some(queries) = QueriesBetween::new(population, left, awaited) else { continue };
                if is_left {
                    self.offer_hot_partners(population, id, &queries, key, (shortest, longest));
                } else {
                    self.offer_to_hot_watches(population, id, &queries, key, (shortest, longest));
                }
            }
        }
    }

    /// Returns the last timestamp of a partner that matters to a left tuple, or `None` if it has no watch for
    /// `queries`.
    fn waits_until(&self, left: TupleId, queries: &QueriesBetween<'_>) -> Option<i64> {
        let watch = self.watches.find(left, queries.awaited)?;
        // Pauses may extend an absence.
        Some(if queries.awaited.is_next { self.watches.by_id[watch].end } else { i64::MAX })
    }

    /// Offers a right tuple to the watches of the left tuples that have a hot key. `gaps` are the minimum and maximum gap.
    fn offer_to_hot_watches(
        &mut self,
        population: &Population,
        right: TupleId,
        queries: &QueriesBetween<'_>,
        key: (ValueId, OperandId),
        gaps: (i64, i64),
    ) {
        let tuple = &self.state.tuples[right];
        let arrival = Arrival::of(tuple);
        let reply = NewTuple::new(population, self.state, tuple, false);
        let time = tuple.time;
        let is_needed = |id, left: &Tuple| !arrival.follows(left) || self.watches.find(id, queries.awaited).is_some();
        let mut index = self.state.take_index(population, key, IndexPurpose::Awaiting(queries.awaited), is_needed);
        let mut allowance = Allowance(self.state.settings.cost_limit);
        let mut unreached = SmallVec::<*const Shape, 4>::new();
        for shape in queries.shapes.iter().take_while(|_| !index.groups.is_empty()) {
            let rows = shape.right.rows(&self.state.tuples[right], &mut allowance);
            unreached.extend(rows.is_some_and(|rows| rows.is_empty()).then_some(Arc::as_ptr(shape)));
        }
        let test = |operator: &Self, open: Option<&OpenQueries>, node: IndexNode<'_>| {
            let (pairs, (first, last)) = (reply.with(operator.state, node), node.summary.relevant_times);
            let is_reached = |shape: &Shape| !unreached.contains(&std::ptr::from_ref(shape));
            let may_match = |open_shape| queries.may_match(operator.state, pairs, gaps, open_shape);
            (first..=last).contains(&time)
                && match open.filter(|_| time > node.summary.contested_until) {
                    Some(open) => operator
                        .shape_to_settle((open, queries.awaited.is_next), pairs, is_reached)
                        .is_some_and(|shape| may_match(Some(shape))),
                    None => may_match(None),
                }
        };
        let mut matches = 0;
        // The groups come first, so that a watch which moves into a group is not visited again.
        for origin in (0..index.groups.len()).map(Some).chain([None]) {
            let (open, searched) = match origin.map(|number| &mut index.groups[number]) {
                Some((open, group)) => (Some(&*open), group),
                None => (None, &mut index),
            };
            reply.begin_index();
            let (mut from, mut moved) = (0, Vec::new());
            while let Some(found) = searched.next_match(self.state, from, |node| test(self, open, node)) {
                moved.extend(self.visit_hot_watch(population, queries, searched, found, right));
                let watch = self.watches.find(found.1, queries.awaited).map(|id| &self.watches.by_id[id]);
                matches +=
                    usize::from(watch.is_none_or(|watch| watch.partners.iter().any(|partner| partner.tuple == right)));
                from = found.0 + 1;
            }
            moved.into_iter().for_each(|regrouping| index.regroup(origin, regrouping));
        }
        self.state.slow_searches.check_tests(population, reply, matches);
        index.compact_groups();
        self.state.return_index(key.0, index);
    }

    /// Offers a right tuple to the left tuple at a position of an index, and narrows that position.
    fn visit_hot_watch(
        &mut self,
        population: &Population,
        queries: &QueriesBetween<'_>,
        index: &mut KeyIndex,
        (position, left): (usize, TupleId),
        right: TupleId,
    ) -> Option<Regrouping> {
        if !self.state.is_committed(left) {
            return None;
        }
        self.offer_to_watch(population, (left, queries.awaited), right);
        let (request, reply) = (&self.state.tuples[left], &self.state.tuples[right]);
        let is_watched = Arrival::of(reply).follows(request);
        if is_watched && (request.time < reply.time || self.waits_until(left, queries).is_none()) {
            let until = self.waits_until(left, queries);
            index.narrow(position, until.map(|until| (i64::MIN, until)));
            until.filter(|until| reply.time <= *until)?;
        } else if let Some(gap) = self.min_relevant_gap(left, queries).filter(|_| self.watches.waited.is_empty()) {
            index.narrow(position, Some((request.time.saturating_add(gap), i64::MAX)));
        }
        let id = self.watches.find(left, queries.awaited)?;
        let open = self.count_idle_visit(queries.shapes, (id, right), index.idle_visits(position))?;
        let times = self.watches.by_id[id].partners.iter().map(|partner| self.state.tuples[partner.tuple].time);
        let contested_until = if queries.awaited.is_next { times.fold(request.time, i64::max) } else { i64::MIN };
        Some(Regrouping { position, open, contested_until })
    }

    /// Offers the right tuples that have a hot key to the watch of a left tuple, until that watch ends.
    fn offer_hot_partners(
        &mut self,
        population: &Population,
        left: TupleId,
        queries: &QueriesBetween<'_>,
        key: (ValueId, OperandId),
        (mut shortest, longest): (i64, i64),
    ) {
        if self.waits_until(left, queries).is_none() {
            return;
        }
        let (tuple, awaited) = (&self.state.tuples[left], queries.awaited);
        let time = tuple.time;
        // A request that has waited in an input may precede the documents of its own timestamp.
        let request = if tuple.source == awaited.source && self.watches.waited.is_empty() {
            NewTuple::of_summary(self.state.summary_with_ids(population, tuple), true)
        } else {
            NewTuple::new(population, self.state, tuple, true)
        };
        let mut index =
            self.state.take_index(population, key, IndexPurpose::AwaitedBy(tuple.source, awaited), |_, _| true);
        let (mut from, mut open, mut idle_visits) = (0, None, 0);
        while let Some(until) = self.waits_until(left, queries) {
            let test = |node: IndexNode<'_>| {
                let pairs = request.with(self.state, node);
                let may_match = |open_shape| queries.may_match(self.state, pairs, (shortest, longest), open_shape);
                node.summary.earliest <= until
                    && time <= node.summary.relevant_times.1
                    && match &open {
                        Some(open) => self
                            .shape_to_settle((open, false), pairs, |_| true)
                            .is_some_and(|shape| may_match(Some(shape))),
                        None => may_match(None),
                    }
            };
            let Some((position, right)) = index.next_match(self.state, from, test) else { break };
            if self.state.is_committed(right) {
                self.offer_to_watch(population, (left, awaited), right);
                let other = self.state.tuples[right].time;
                if let Some(gap) = (other <= time).then(|| self.min_relevant_gap(left, queries)).flatten() {
                    shortest = shortest.max(gap);
                }
                if other <= time && self.has_twins_for_all(population, left, right, queries) {
                    let may_tie =
                        awaited.is_next || queries.absences.iter().any(|shape| shape.twin_rule == TwinRule::ByIds);
                    index.narrow(position, Some((i64::MIN, other - i64::from(!may_tie))));
                } else if let Some(id) = self.watches.find(left, awaited).filter(|_| !awaited.is_next) {
                    open = self.count_idle_visit(queries.shapes, (id, right), &mut idle_visits).or(open);
                }
            }
            from = position + 1;
        }
        self.state.slow_searches.check_tests(population, request, 0);
        self.state.return_index(key.0, index);
    }

    /// Returns the smallest gap that still matters to a watched left tuple. Returns `None` while a reply just before
    /// the request could still mark one of its absences as uncertain.
    fn min_relevant_gap(&self, left: TupleId, queries: &QueriesBetween<'_>) -> Option<i64> {
        self.waits_until(left, queries)?;
        let (tuple, mut is_certain) = (&self.state.tuples[left], false);
        if let Some(watch) = self.watches.find(left, queries.awaited) {
            let (waited, partners) = (self.watches.waited_since(watch), &self.watches.by_id[watch].partners);
            self.visit_cases(queries.absences, false, (tuple, waited), partners, |case| {
                is_certain = is_certain || (!case.shape.is_reflexive && case.has_open(0, None, |_| true)?);
                Some(())
            });
        }
        let lowest = queries.absences.iter().map(|shape| shape.min_gap()).fold(STRICTLY_LATER, i64::min);
        (!is_certain).then(|| lowest.min(i64::from(!(queries.awaited.is_next && self.state.ties.has_probes()))))
    }

    /// Whether the right document also matches the left block of every query, with the same key
    /// (`state/tuples/twins.rs`). It then answers no later request.
    fn has_twins_for_all(
        &mut self,
        population: &Population,
        left: TupleId,
        right: TupleId,
        queries: &QueriesBetween<'_>,
    ) -> bool {
        if queries.absences.iter().any(|shape| shape.is_look_back || shape.twin_rule == TwinRule::Ignored) {
            return false;
        }
        let twins = self.twins_against(population, left, right).into_iter().chain([right]);
        let (request, reply) = (&self.state.tuples[left], &self.state.tuples[right]);
        let twins: Vec<Partner> = twins.map(|tuple| Partner { tuple, is_waiting: false, credit: 0 }).collect();
        let allowance = &mut Allowance(self.state.settings.cost_limit);
        queries.absences.iter().filter(|shape| !shape.is_reflexive).all(|shape| {
            let Some(rows) = shape.right.rows(reply, allowance) else { return false };
            rows.iter().all(|row| {
                let regions = self.twin_regions(shape, request, reply, &twins, shape.right.key(row), allowance);
                regions.is_some_and(|regions| Region::any_covers(&regions, shape))
            })
        })
    }
}
