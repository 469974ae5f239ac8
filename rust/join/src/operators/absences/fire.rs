//! Fires the timer of a watch.
//!
//! For an absence, the timer stands at the end of the shortest open window. The open queries with that window are
//! reported, and the timer moves to the next longer window. For `NEXT`, the timer stands at a partner's timestamp, and
//! the pair is reported for the queries that have no nearer partner. `cases.rs` finds the open queries.
//!
//! Each result is checked for reasons to distrust it. A tie, a late document or an unreadable value marks it as
//! uncertain. If a limit may have hidden the reply, the subscription is undecided, and gets a failure instead.

use super::AbsenceOperator;
use super::arrival::shapes_of;
use super::belated::value_hash;
use super::cases::{Case, RowMatch};
use super::rows::TupleRow;
use super::watches::{Partner, ResultKey, Watch, WatchId};
use crate::ids::{TupleId, ValueId};
use crate::operators::partial_match::{MatchKey, PartialMatch};
use crate::operators::timer_output::{Silence, TimerOutput};
use crate::plan::absences::shapes::{Awaited, Shape, ShapeMember};
use crate::plan::budget::ExceededLimit;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::QueryId;
use crate::plan::patterns::bounds::Bound;
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryKey};
use crate::plan::quiet::classes::QuietId;
use crate::plan::quiet::members::Audience;
use crate::plan::streams::flows::streams_of;
use crate::state::results::failure::{Failure, FailureReason};
use crate::state::results::query_result::{OutputNodes, QueryResult, Uncertainty, notification_id};
use crate::state::tuples::values::key_text;
use crate::state::uncertainty::possible_losses::{
    UnjoinedPartner, pattern_node_subject, stream_subject, value_subject, variant_subject,
};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

pub(super) const RESULT_COST: u64 = 70;
/// A grouped step looks for its partial match among this many. The pair operator merges any others.
const MAX_RECENT_MATCHES: usize = 16;

/// An absence or a `NEXT` pair for one member of a shape.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DueResult {
    member: ShapeMember,
    /// The right tuple of a pair.
    pub(super) right: Option<TupleId>,
    pub(super) nodes: OutputNodes,
    /// The earliest and the newest version of the subscriptions to which the result applies.
    pub(super) since: u64,
    newest: u64,
    /// The values that the edges of an absence compare.
    pub(super) key: SmallVec<ValueId, 2>,
    /// Whether a reply came just before the request, or another witness ties with the partner of `NEXT`.
    pub(super) is_tied: bool,
    /// Whether a late or refused document may have been a nearer partner of `NEXT`, or a partner of the absence.
    pub(super) has_late_rival: bool,
    /// A possible reply for which `WHERE` raised an error.
    unknown: Option<UnknownPartner>,
    /// Whether a cast failed in the block of a possible reply.
    has_doubt: bool,
}

impl DueResult {
    /// A result for an audience in the quiet group of `query`.
    pub(super) fn shared(
        query: QueryId,
        right: Option<TupleId>,
        nodes: OutputNodes,
        key: &[ValueId],
        is_tied: bool,
    ) -> DueResult {
        DueResult {
            member: ShapeMember { query, is_intermediate: false },
            right,
            nodes,
            since: 0,
            newest: u64::MAX,
            key: if right.is_none() { key.into() } else { SmallVec::new() },
            is_tied,
            has_late_rival: false,
            unknown: None,
            has_doubt: false,
        }
    }
}

/// Leaves one result for each subscription. A newer subscription sees fewer documents, so it gets all results of an older
/// one with the same query, but may lack a reason to distrust them.
fn merge_versions(results: &mut Vec<DueResult>) {
    let is_same = |a: &DueResult, b: &DueResult| (a.member, a.right, &a.nodes) == (b.member, b.right, &b.nodes);
    results.sort_unstable();
    results.dedup_by(|next, kept| is_same(next, kept) && (next.since == kept.since || kept.member.is_intermediate));
    results.dedup_by(|next, kept| {
        let has_other_reasons = (next.is_tied, next.has_late_rival, next.has_doubt, &next.unknown)
            != (kept.is_tied, kept.has_late_rival, kept.has_doubt, &kept.unknown);
        if is_same(next, kept) && has_other_reasons {
            kept.newest = next.since - 1;
        }
        is_same(next, kept) && !has_other_reasons
    });
    // The record of reported results expects the newer versions first.
    results.chunk_by_mut(is_same).for_each(<[_]>::reverse);
}

/// The id of a document, and the error that has kept it from being a partner.
type UnknownPartner = (Arc<str>, Arc<str>);

type VersionedMembers = SmallVec<(ShapeMember, u64), 4>;

/// Everything that is due for a watch at one time.
#[derive(Debug, Default)]
pub(super) struct WatchVerdict {
    pub(super) results: Vec<DueResult>,
    /// The results for audiences in quiet groups. The member of each stands for its group.
    pub(super) shared: Vec<(DueResult, Arc<(QuietId, Audience)>)>,
    /// The undecided members, each with its version and the limit that is to blame.
    undecided: BTreeMap<(ShapeMember, u64), ExceededLimit>,
    /// The shortest window that stays open.
    next_window: Option<i64>,
}

impl AbsenceOperator<'_> {
    /// Reports the due results of a watch, and resets its timer or removes the watch. A frontier or a pause may
    /// postpone the timer instead. `now` is the time up to which timers are being fired.
    pub(crate) fn fire_watch(&mut self, population: &Population, id: WatchId, now: i64) -> TimerOutput {
        let watch = &self.watches.by_id[id];
        if let Some(timer) = watch.timer(id)
            && self.waiting.hold_for_frontier(population, watch.awaited.source, watch.stream_set, timer)
        {
            return TimerOutput::default();
        }
        let left = self.unpack(population, id);
        let watch = &self.watches.by_id[id];
        let Watch { awaited, due, end, stream_set, .. } = *watch;
        let (source, time) = (self.state.tuples[left].source, self.state.tuples[left].time);
        let start = time + self.watches.delay(id);
        let elapsed = due.saturating_sub(start);
        if !awaited.is_next && !self.waiting.pauses.is_empty() {
            let later = self.end_of_window(population, id, elapsed, now);
            if later > due {
                self.watches.delays.insert(id, later - elapsed - time);
                self.set_times(id, later, end);
                return TimerOutput::default();
            }
        }
        let WatchVerdict { results, shared, undecided, next_window: shortest } =
            self.evaluate_watch(population, shapes_of(population, source, awaited), watch, due, elapsed);
        let last = self.state.tuples[left].roots.last().map(|root| self.state.documents[root.document].id.clone());
        let mut fired = TimerOutput { document_id: last, ..TimerOutput::default() };
        self.report_undecided(population, left, &undecided, &mut fired);
        self.report_unknown_partners(population, left, &results, &mut fired);
        if !fired.failures.is_empty() {
            let request = self.state.query_result(0, [Some(&self.state.tuples[left]), None], OutputNodes::new());
            fired.failures = fired.failures.into_iter().map(|failure| failure.of_deadline(&request, due)).collect();
        }
        let is_dated = start > time && self.waiting.pauses.has_only_dated(&self.state.watermarks, stream_set);
        let reported_due = if is_dated { time.saturating_add(elapsed) } else { due };
        let shared = shared.into_iter().map(|(due_result, for_group)| (due_result, Some(for_group)));
        for result in results.into_iter().map(|due_result| (due_result, None)).chain(shared) {
            self.report(population, left, awaited, reported_due, result, &mut fired);
        }
        if awaited.is_next {
            let mut partners: SmallVec<Partner, 4> = SmallVec::from(&self.watches.by_id[id].partners[..]);
            partners.iter_mut().for_each(|partner| partner.is_waiting &= self.state.tuples[partner.tuple].time > due);
            self.watches.by_id[id].partners.copy_from_slice(&partners);
            self.set_times(id, self.first_waiting(&partners), end);
        } else if let Some(shortest) = shortest {
            self.set_times(id, start.saturating_add(shortest), end);
        } else {
            self.remove_watch(id);
        }
        fired
    }

    /// Computes the distinct results of a watch at `due`, without changing the state. `elapsed` is the time since the
    /// left tuple, without pauses.
    pub(super) fn evaluate_watch(
        &self,
        population: &Population,
        shapes: &[Arc<Shape>],
        watch: &Watch,
        due: i64,
        elapsed: i64,
    ) -> WatchVerdict {
        let mut verdict = self.evaluate_rows(population, shapes, watch, due, elapsed);
        self.apply_pair_marks(watch.left, &mut verdict.results);
        verdict.shared.sort_by(|(a, _), (b, _)| (&a.key, a.is_tied).cmp(&(&b.key, b.is_tied)));
        merge_versions(&mut verdict.results);
        verdict
    }

    /// Like [`Self::evaluate_watch`], but with a result for each row and each subscription version.
    pub(super) fn evaluate_rows(
        &self,
        population: &Population,
        shapes: &[Arc<Shape>],
        watch: &Watch,
        due: i64,
        elapsed: i64,
    ) -> WatchVerdict {
        let (left, mut verdict) = (&self.state.tuples[watch.left], WatchVerdict::default());
        let id = || self.watches.find(watch.left, watch.awaited);
        let waited = (!self.watches.waited.is_empty()).then(id).flatten().and_then(|id| self.watches.waited_since(id));
        self.visit_cases(shapes, watch.awaited.is_next, (left, waited), &watch.partners, |case| {
            let mut members = VersionedMembers::new();
            if !watch.awaited.is_next {
                if self.add_shared_results(population, case, watch, None, elapsed, &mut verdict)? {
                    return elapsed
                        .checked_add(1)
                        .map_or(Some(()), |from| case.lower_to_shortest_open(from, &mut verdict.next_window));
                }
                let shortest = &mut verdict.next_window;
                case.visit_open(
                    elapsed,
                    None,
                    |row_match| !row_match.is_near_miss,
                    |member, window, since| {
                        if window == elapsed {
                            members.push((member, since));
                        } else {
                            *shortest = Some(shortest.map_or(window, |known| known.min(window)));
                        }
                        shortest.map_or(i64::MAX, |shortest| shortest - 1)
                    },
                )?;
                if !self.state.possible_losses.is_empty()
                    && (case.shape.right.pattern_nodes().any(|id| population.is_split(id))
                        || self.possible_loss_of(population, case, watch, None, due).is_some())
                {
                    for member in std::mem::take(&mut members) {
                        let (query, mut single) =
                            (&population.queries()[member.0.query], smallvec::from_elem(member, 1));
                        match self.possible_loss_of(population, case, watch, Some(query), due) {
                            None => members.push(member),
                            loss => self.add_results(
                                population,
                                case,
                                watch,
                                None,
                                elapsed,
                                &mut single,
                                loss,
                                &mut verdict,
                            )?,
                        }
                    }
                }
                return self.add_results(population, case, watch, None, elapsed, &mut members, None, &mut verdict);
            }
            for row_match in
                case.matches.iter().filter(|row_match| row_match.gap == elapsed && row_match.satisfied.is_some())
            {
                if watch.partners[row_match.partner].is_waiting
                    && !self.add_shared_results(population, case, watch, Some(row_match), elapsed, &mut verdict)?
                {
                    members.clear();
                    case.visit_open(
                        0,
                        row_match.satisfied.as_ref(),
                        |other| other.gap < elapsed,
                        |member, _, since| {
                            members.push((member, since));
                            i64::MAX
                        },
                    )?;
                    self.add_results(
                        population,
                        case,
                        watch,
                        Some(row_match),
                        elapsed,
                        &mut members,
                        None,
                        &mut verdict,
                    )?;
                }
            }
            Some(())
        });
        verdict
    }

    /// Adds a result for each of `members`, or marks them as undecided if there is a `loss`. `row_match` is the partner
    /// of `NEXT`. Returns `None` if the allowance runs out.
    #[allow(clippy::too_many_arguments)] // A result depends on all of these.
    fn add_results(
        &self,
        population: &Population,
        case: &mut Case<'_>,
        watch: &Watch,
        row_match: Option<&RowMatch<'_>>,
        elapsed: i64,
        members: &mut VersionedMembers,
        loss: Option<ExceededLimit>,
        verdict: &mut WatchVerdict,
    ) -> Option<()> {
        if let Some(partition) = &self.state.partition {
            let key = case.row.map(|row| case.shape.left.key(row));
            members.retain(|(member, _)| {
                partition.decides((member.query, member.is_intermediate), key, &self.state.values, watch.due)
            });
        }
        let Some((first, _)) = members.first() else { return Some(()) };
        let Some(row) = case.row.filter(|_| loss.is_none()) else {
            let excess = loss.unwrap_or(ExceededLimit::Cost(self.state.settings.cost_limit));
            let key = &population.queries()[first.query].key;
            if let Some(nodes) = case.row.map(|row| self.output_nodes(key, case, watch, row, None)) {
                members.retain(|(member, _)| !self.was_notified(population, *member, watch.left, &nodes));
            }
            verdict.undecided.extend(members.iter().map(|member| (*member, excess)));
            return Some(());
        };
        case.allowance.charge(RESULT_COST * members.len() as u64)?;
        let right = row_match.map(|row_match| watch.partners[row_match.partner].tuple);
        let nodes = self.output_nodes(&population.queries()[first.query].key, case, watch, row, row_match);
        let key = if right.is_none() { case.shape.left.key(row) } else { &[] };
        let key = SmallVec::from(key);
        let untied = Self::certain_members(case, row_match, elapsed, |other| self.is_rival(watch, row_match, other))?;
        let without_late_request = Self::certain_members(case, row_match, elapsed, |other| other.is_late_request())?;
        let (mut unknown_partners, time) =
            (self.unknown_partners(case, watch, elapsed)?, self.state.tuples[watch.left].time);
        let is_open_date = right.is_none() && self.is_open_date(population, case, watch, elapsed);
        verdict.results.extend(members.iter().map(|&(member, since)| {
            let [is_tied, has_late_request] = [&untied, &without_late_request].map(|certain| {
                certain.as_ref().is_some_and(|certain| certain.binary_search(&(member, since)).is_err())
            });
            let compiled = &population.queries()[member.query];
            let (query, unknown) = (&compiled.key, unknown_partners.remove(&(member, since)));
            let times = time.saturating_add(query.min_gap)..=watch.due;
            let bounds = query.bounds_of(false);
            let has_late_rival = match right {
                Some(right) => {
                    let between = time + 1..=self.state.tuples[right].time - 1;
                    self.state.may_lack_derived(population, query.right, &between)
                        || self.has_unjoined_partner(population, case, UnjoinedPartner::Late, bounds, &between)
                        || self.has_unjoined_partner(population, case, UnjoinedPartner::Untimed, bounds, &between)
                        || self.possible_loss_of(population, case, watch, Some(compiled), *between.end()).is_some()
                }
                None => {
                    has_late_request
                        || is_open_date
                        || self.state.may_lack_derived(population, query.right, &times)
                        || (self.state.is_behind_ended_hold(*times.start())
                            && self.has_unjoined_partner(population, case, UnjoinedPartner::Late, bounds, &times))
                        || self.has_unjoined_partner(population, case, UnjoinedPartner::Untimed, bounds, &times)
                }
            };
            let has_doubt = right.is_none() && self.state.has_doubt(population, case.shape, query, &key, times, since);
            DueResult {
                member,
                right,
                nodes: nodes.clone(),
                since,
                newest: u64::MAX,
                key: key.clone(),
                is_tied,
                has_late_rival,
                unknown,
                has_doubt,
            }
        }));
        Some(())
    }

    pub(super) fn output_nodes(
        &self,
        query: &QueryKey,
        case: &Case<'_>,
        watch: &Watch,
        row: &TupleRow,
        row_match: Option<&RowMatch<'_>>,
    ) -> OutputNodes {
        let right = row_match.map(|row_match| watch.partners[row_match.partner].tuple);
        let nodes = query.outputs.iter().map(|output| {
            let (layout, tuple, row) = match right.zip(row_match.and_then(|row_match| row_match.row)) {
                Some((right, row)) if !output.is_left => (&case.shape.right, right, row),
                _ => (&case.shape.left, watch.left, row),
            };
            self.state.tuples[tuple].bindings[layout.binding_position(row, output.pattern_node)].node
        });
        nodes.collect()
    }

    /// Whether `candidate` ties with the partner of `NEXT` or, without such a `row_match`, nearly answers an absence.
    pub(super) fn is_rival(&self, watch: &Watch, row_match: Option<&RowMatch<'_>>, candidate: &RowMatch<'_>) -> bool {
        let tuple = |candidate: &RowMatch<'_>| &self.state.tuples[watch.partners[candidate.partner].tuple];
        match row_match {
            Some(row_match) => {
                let (rival, partner) = (tuple(candidate), tuple(row_match));
                candidate.gap == row_match.gap
                    && (!self.state.shares_document(rival, partner) || self.state.are_siblings(rival, partner))
            }
            None => candidate.is_near_miss,
        }
    }

    /// For each member whose window is `elapsed`, finds the first possible reply for which `WHERE` raised an error.
    fn unknown_partners(
        &self,
        case: &mut Case<'_>,
        watch: &Watch,
        elapsed: i64,
    ) -> Option<BTreeMap<(ShapeMember, u64), UnknownPartner>> {
        let mut partners = BTreeMap::new();
        for row_match in case.matches.iter().filter(|row_match| row_match.error.is_some()) {
            let document = self.state.tuples[watch.partners[row_match.partner].tuple].roots[0].document;
            let id = &self.state.documents[document].id;
            case.visit_unknown(row_match, elapsed, |member, since, error| {
                partners.entry((member, since)).or_insert_with(|| (id.clone(), error));
            })?;
        }
        Some(partners)
    }

    /// Whether an earlier batch of a bucket has notified an absence. A belated document then causes no failure for it.
    fn was_notified(&self, population: &Population, member: ShapeMember, left: TupleId, nodes: &OutputNodes) -> bool {
        self.state.streaming_partition().is_some_and(|bucket| {
            let result = self.state.query_result(member.query, [Some(&self.state.tuples[left]), None], nodes.clone());
            let mut numbers = population.queries()[member.query].subscriptions.iter();
            numbers.any(|number| bucket.was_emitted(&notification_id(&population.subscriptions()[*number].id, &result)))
        })
    }

    /// Adds one failure for each subscription and unknown partner in `results`.
    fn report_unknown_partners(
        &self,
        population: &Population,
        left: TupleId,
        results: &[DueResult],
        fired: &mut TimerOutput,
    ) {
        let mut errors = BTreeSet::new();
        for due_result in results {
            let Some((partner, error)) = &due_result.unknown else { continue };
            if self.was_notified(population, due_result.member, left, &due_result.nodes) {
                continue;
            }
            let left = &self.state.tuples[left];
            for number in &population.queries()[due_result.member.query].subscriptions {
                let subscription = &population.subscriptions()[*number];
                if (left.since.max(due_result.since)..=left.version.min(due_result.newest))
                    .contains(&subscription.since)
                {
                    errors.insert((&subscription.id, partner, error));
                }
            }
        }
        for (id, partner, error) in errors {
            let left = fired.document_id.clone().unwrap_or_default();
            let reason = FailureReason::UnreadableInWhere { left, error: error.clone() };
            fired.failures.push(Failure { document_id: Some(partner.clone()), ..Failure::new(0, id.clone(), reason) });
        }
    }

    /// Whether the request of a case states only a date, whose day outlasts the window (`state/uncertainty/dates.rs`).
    pub(super) fn is_open_date(&self, population: &Population, case: &Case<'_>, watch: &Watch, window: i64) -> bool {
        let Some(row) = case.row.filter(|_| !self.state.dates.is_empty()) else { return false };
        let mut names = StableNames::new(population);
        let operands = case.shape.left.key_operands().map(|operand| names.operand(operand));
        let key = operands.zip(case.shape.left.key(row).iter().copied());
        self.state.may_be_answered_on_its_date(watch.stream_set, (self.state.tuples[watch.left].time, window), key)
    }

    /// Whether an unjoined document within `times` may have matched a right block with these bounds, and the key of the
    /// case.
    pub(super) fn has_unjoined_partner(
        &self,
        population: &Population,
        case: &Case<'_>,
        cause: UnjoinedPartner,
        bounds: &[Bound],
        times: &RangeInclusive<i64>,
    ) -> bool {
        if self.state.possible_losses.is_empty() {
            return false;
        }
        let [_, operands] = case.shape.stable_names(population);
        case.keys().any(|key| {
            operands.iter().zip(key).all(|(name, value)| {
                let (losses, subject) =
                    (&self.state.possible_losses, cause.subject(name, Some(self.state.values.key(*value))));
                losses.find(cause.subject(name, None), times.clone()).is_some()
                    || self.state.find_loss(population, subject, bounds, times).is_some()
            })
        })
    }

    /// Returns the sorted members that would be due even if the matches that pass `is_rival` counted. Returns
    /// `Some(None)` if the case has no such match.
    fn certain_members(
        case: &mut Case<'_>,
        row_match: Option<&RowMatch<'_>>,
        elapsed: i64,
        is_rival: impl Fn(&RowMatch<'_>) -> bool,
    ) -> Option<Option<VersionedMembers>> {
        if !case.matches.iter().any(&is_rival) {
            return Some(None);
        }
        let (from, longest) = if row_match.is_some() { (0, i64::MAX) } else { (elapsed, elapsed) };
        let settles =
            |other: &RowMatch<'_>| if row_match.is_some() { other.gap < elapsed } else { !other.is_near_miss };
        let mut certain = VersionedMembers::new();
        case.visit_open(
            from,
            row_match.and_then(|row_match| row_match.satisfied.as_ref()),
            |other| settles(other) || is_rival(other),
            |member, _, since| {
                certain.push((member, since));
                longest
            },
        )?;
        certain.sort_unstable();
        Some(Some(certain))
    }

    /// Returns the limit that may have hidden a reply with the key of the case before `due`. Without a `query`,
    /// all windows of the shape count, but no loss of particular variants does.
    pub(super) fn possible_loss_of(
        &self,
        population: &Population,
        case: &Case<'_>,
        watch: &Watch,
        query: Option<&Query>,
        due: i64,
    ) -> Option<ExceededLimit> {
        case.row.filter(|_| !self.state.possible_losses.is_empty())?;
        let min_gap = query.map_or(case.shape.min_gap(), |query| query.key.min_gap);
        let earliest = self.state.tuples[watch.left].time.saturating_add(min_gap);
        let find = |subject: u64| self.state.possible_losses.find(subject, earliest..=due);
        let [pattern_nodes, operands] = case.shape.stable_names(population);
        let streams = streams_of(population, [watch.awaited.source]).into_iter().flatten();
        // Without a query, the thresholds of all queries count. Other variants are too many, and are asked for each query.
        let nodes = case.shape.right.pattern_nodes().filter(|_| query.is_none());
        let thresholds = nodes.flat_map(|id| population.parts().optional_tests(id)).filter_map(|test| test?.threshold);
        let variants = query.into_iter().flat_map(|query| population.right_variants(query));
        let variants = variants.chain(thresholds.map(|(variant, _)| variant));
        let mut subjects = pattern_nodes
            .iter()
            .map(pattern_node_subject)
            .chain(streams.map(|stream| stream_subject(&stream)))
            .chain(variants.map(|id| variant_subject(population, id)));
        let bounds = query.map_or(&[][..], |query| query.key.bounds_of(false));
        let find_value = |subject| self.state.find_loss(population, subject, bounds, &(earliest..=due));
        let of_key = |key| {
            let values = operands.iter().zip(key);
            let losses = values
                .map(|(name, value): (_, &ValueId)| find_value(value_subject(name, self.state.values.key(*value))));
            losses.reduce(Option::and)?
        };
        subjects
            .find_map(find)
            .or_else(|| case.keys().find_map(of_key))
            .map(|loss| loss.exceeded_limit(&self.state.settings))
    }

    pub(super) fn result_key(&self, left: TupleId, result: &DueResult) -> ResultKey {
        let tuples = || [left].into_iter().chain(result.right).map(|id| &self.state.tuples[id]);
        let documents = tuples().flat_map(|tuple| &tuple.roots).map(|root| root.document).collect();
        (result.member, documents, result.nodes.clone(), tuples().map(|tuple| tuple.since).fold(0, u64::max))
    }

    /// Adds a due result to `fired`, as a partial match or as a result for subscriptions. Versions that another tuple
    /// has already given the same result are left out.
    fn report(
        &mut self,
        population: &Population,
        left: TupleId,
        awaited: Awaited,
        due: i64,
        (due_result, for_group): (DueResult, Option<Arc<(QuietId, Audience)>>),
        fired: &mut TimerOutput,
    ) {
        let query = &population.queries()[due_result.member.query];
        // A timeline notifies only one of several equal results.
        let repeatable = (query.may_repeat && for_group.is_none()).then(|| self.result_key(left, &due_result));
        let DueResult { member, right, nodes, since, mut newest, key, is_tied, has_late_rival, unknown, has_doubt } =
            due_result;
        let sides = [Some(&self.state.tuples[left]), right.map(|right| &self.state.tuples[right])];
        let since = sides.iter().flatten().map(|tuple| tuple.since).fold(since, u64::max);
        if sides.iter().flatten().map(|tuple| tuple.version).fold(newest, u64::min) < since {
            return;
        }
        if let Some(result_key) = repeatable {
            let reported = self.watches.reported.entry(result_key).or_insert(u64::MAX);
            if *reported <= since {
                return;
            }
            newest = newest.min(std::mem::replace(reported, since) - 1);
        }
        match (query.partial_match_source, sides) {
            (Some(source), [Some(left), Some(right)]) if member.is_intermediate => {
                let mut key = MatchKey::new(self.state, source, left, right, &nodes);
                // If there is no older subscription to hide the pair from, steps of all versions can share it.
                let is_for_all = query.key.step_group.is_some() && query.live_versions().next() >= Some((since, false));
                (key.version, key.since) = (key.version.min(newest), if is_for_all { key.since } else { since });
                key.is_uncertain |= has_late_rival;
                let pair = self.state.partition.is_some().then(|| self.state.query_result(member.query, sides, nodes));
                if self
                    .state
                    .partition
                    .as_mut()
                    .zip(pair)
                    .is_none_or(|(partition, pair)| partition.is_new_partial_match(source, &pair, due))
                {
                    let mut recent = fired.partial_matches.iter_mut().rev().take(MAX_RECENT_MATCHES);
                    match query.key.step_group.and_then(|_| recent.find(|known| known.key == key)) {
                        Some(known) => known.steps.insert(query.step_number),
                        None => fired.partial_matches.push(PartialMatch::new(population, query, key, left, right)),
                    }
                    if is_tied {
                        self.state.ties.begin(population);
                        self.state.ties.record(member.query);
                    }
                }
            }
            _ => {
                let quiet = self.state.quiet_keys(&query.key, sides, &nodes);
                let found = self.state.query_result(member.query, sides, nodes);
                let due = right.is_none().then_some(due);
                let texts = key.iter().map(|value| key_text(self.state.values.key(*value)).map(Arc::from));
                let texts = texts.chain(quiet).collect();
                fired.absent_keys.extend(due.map(|_| key.iter().map(|value| value_hash(self.state, *value)).collect()));
                if query.key.reports_silences() && self.state.tuples[left].roots.len() == 1 {
                    fired.silences.push(Silence { position: fired.results.len(), left, awaited, key });
                }
                let (version, uncertainty) = (
                    found.version.min(newest),
                    found
                        .uncertainty
                        .or(has_late_rival.then_some(Uncertainty::UnreadInput))
                        .or((has_doubt || unknown.is_some()).then_some(Uncertainty::UnreadableValue))
                        .or(is_tied.then_some(Uncertainty::Tie)),
                );
                fired.results.push(QueryResult { version, since, due, key: texts, uncertainty, for_group, ..found });
            }
        }
    }

    fn report_undecided(
        &self,
        population: &Population,
        left: TupleId,
        undecided: &BTreeMap<(ShapeMember, u64), ExceededLimit>,
        fired: &mut TimerOutput,
    ) {
        let mut failed: BTreeMap<Arc<str>, ExceededLimit> = BTreeMap::new();
        let mut before = None;
        for ((member, since), excess) in
            undecided.iter().filter(|((member, _), _)| before.replace(*member) != Some(*member))
        {
            let direct = population.queries()[member.query].subscriptions.iter().filter(|_| !member.is_intermediate);
            let all = member.is_intermediate.then(|| population.subscriptions().iter()).into_iter().flatten();
            let chains = all.map(|(_, chain)| chain).filter(|chain| chain.steps.contains(&member.query));
            for subscription in direct.map(|number| &population.subscriptions()[*number]).chain(chains) {
                if (self.state.tuples[left].since.max(*since)..=self.state.tuples[left].version)
                    .contains(&subscription.since)
                {
                    failed.insert(subscription.id.clone(), *excess);
                }
            }
        }
        fired
            .failures
            .extend(failed.into_iter().map(|(id, excess)| Failure::new(0, id, FailureReason::Undecided(excess))));
    }
}
