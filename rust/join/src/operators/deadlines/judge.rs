//! What a watch reports when its timer fires.

use super::Watching;
use super::belated::value_hash;
use super::cases::{Case, Match};
use super::meet::shapes_of;
use super::watches::{Partner, Watch, WatchId};
use crate::operators::fired::{Fired, Silence};
use crate::operators::pairs::Link;
use crate::plan::budget::Excess;
use crate::plan::flows::reads;
use crate::plan::population::Population;
use crate::plan::shapes::{Awaited, Member, Shape};
use crate::state::found::{Failure, Found, Given, Reason, Uncertainty};
use crate::state::possible_losses::{of_definition, of_late, of_stream, of_value};
use crate::state::values::{TupleId, ValueId, text_of};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// What a result costs.
const RESULT: u64 = 70;

/// A witness or a pair that satisfies a query.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hit {
    member: Member,
    /// The right tuple of a pair.
    pub(super) right: Option<TupleId>,
    pub(super) nodes: Given,
    /// The earliest version of the subscriptions for which it holds.
    since: u64,
    /// The values that the edges of an absence compare.
    pub(super) key: SmallVec<[ValueId; 2]>,
    /// Whether a near miss would have prevented the absence, or another document ties with the partner of `NEXT`.
    is_tied: bool,
    /// Whether a late document may have been a nearer partner of `NEXT`, or a partner of the absence.
    has_late_rival: bool,
    /// A possible partner of the absence for which `WHERE` is unknown.
    unknown: Option<UnknownPartner>,
    /// Whether the absence has a [doubt](crate::plan::doubts).
    has_doubt: bool,
}

/// The id of a document, and the error that has kept it from being a partner.
type UnknownPartner = (Arc<str>, Arc<str>);

/// Members of a shape, each with the version since which it is there.
type Members = SmallVec<[(Member, u64); 4]>;

/// What is due for a watch at one time.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) hits: Vec<Hit>,
    /// The queries that are undecided, each with the earliest version for which it is.
    undecided: BTreeMap<(Member, u64), Excess>,
    /// The shortest of the longer windows that are open.
    shortest: Option<i64>,
}

impl Watching<'_> {
    /// Reports what is due for a watch, and sets its timer again or removes it. Time passes up to `now`.
    pub(crate) fn wake(&mut self, population: &Population, id: WatchId, now: i64) -> Fired {
        if self.hold(population, id) {
            return Fired::default();
        }
        let left = self.unpack(population, id);
        let watch = &self.watches.all[id];
        let Watch { awaited, due, end, stream_set, .. } = *watch;
        let (source, time) = (self.state.tuples[left].source, self.state.tuples[left].time);
        let start = time + self.watches.delay(id);
        let elapsed = due.saturating_sub(start);
        if !awaited.is_next && !self.pauses.is_empty() {
            let later = self.end_of_window(population, id, elapsed, now);
            if later > due {
                self.watches.delays.insert(id, later - elapsed - time);
                self.set_times(id, later, end);
                return Fired::default();
            }
        }
        let Verdict { hits, undecided, shortest } =
            self.judge(population, shapes_of(population, source, awaited), watch, due, elapsed);
        let last = self.state.tuples[left].parts.last().map(|part| self.state.documents[part.document].id.clone());
        let mut fired = Fired { document_id: last, ..Fired::default() };
        self.report_undecided(population, left, &undecided, &mut fired);
        self.report_unknown_partners(population, left, &hits, &mut fired);
        let is_dated = start > time && self.pauses.has_only_dated(&self.state.watermarks, stream_set);
        let stated = if is_dated { time.saturating_add(elapsed) } else { due };
        hits.into_iter().for_each(|hit| self.report(population, left, awaited, stated, hit, &mut fired));
        if awaited.is_next {
            let mut partners: SmallVec<[Partner; 4]> = SmallVec::from_slice(&self.watches.all[id].partners);
            partners.iter_mut().for_each(|partner| partner.is_waiting &= self.state.tuples[partner.tuple].time > due);
            self.watches.all[id].partners.copy_from_slice(&partners);
            self.set_times(id, self.first_waiting(&partners), end);
        } else if let Some(shortest) = shortest {
            self.set_times(id, start.saturating_add(shortest), end);
        } else {
            self.remove_watch(id);
        }
        fired
    }

    /// What some shapes of a watch have due at a time, at which so much of their windows has `elapsed`. The hits are distinct.
    pub(super) fn judge(
        &self,
        population: &Population,
        shapes: &[Arc<Shape>],
        watch: &Watch,
        due: i64,
        elapsed: i64,
    ) -> Verdict {
        let (left, mut verdict) = (&self.state.tuples[watch.left], Verdict::default());
        let id = || self.watches.find(watch.left, watch.awaited);
        let waited = (!self.watches.waited.is_empty()).then(id).flatten().and_then(|id| self.watches.waited_since(id));
        self.cases(shapes, watch.awaited.is_next, (left, waited), &watch.partners, |case| {
            let mut members = Members::new();
            if !watch.awaited.is_next {
                let shortest = &mut verdict.shortest;
                case.open(
                    elapsed,
                    None,
                    |own| !own.is_near_miss,
                    |member, window, since| {
                        if window == elapsed {
                            members.push((member, since));
                        } else {
                            *shortest = Some(shortest.map_or(window, |own| own.min(window)));
                        }
                        shortest.map_or(i64::MAX, |shortest| shortest - 1)
                    },
                )?;
                if self.possible_loss_of(population, case, watch, case.shape.lowest(), due).is_some() {
                    for member in std::mem::take(&mut members) {
                        let (lower, mut own) =
                            (population.queries()[member.0.query].key.lower, Members::from_elem(member, 1));
                        match self.possible_loss_of(population, case, watch, lower, due) {
                            None => members.push(member),
                            loss => {
                                self.add_hits(population, case, watch, None, elapsed, &mut own, loss, &mut verdict)?
                            }
                        }
                    }
                }
                return self.add_hits(population, case, watch, None, elapsed, &mut members, None, &mut verdict);
            }
            for found in case.matches.iter().filter(|found| found.gap == elapsed && found.satisfied.is_some()) {
                if watch.partners[found.partner].is_waiting {
                    members.clear();
                    case.open(
                        0,
                        found.satisfied.as_ref(),
                        |other| other.gap < elapsed,
                        |member, _, since| {
                            members.push((member, since));
                            i64::MAX
                        },
                    )?;
                    self.add_hits(population, case, watch, Some(found), elapsed, &mut members, None, &mut verdict)?;
                }
            }
            Some(())
        });
        verdict.hits.sort_unstable();
        verdict.hits.dedup_by(|a, b| (a.member, a.right, &a.nodes) == (b.member, b.right, &b.nodes));
        verdict
    }

    /// Adds the members that a case satisfies, with a match if they are pairs.
    #[allow(clippy::too_many_arguments)] // what a hit is made of
    fn add_hits(
        &self,
        population: &Population,
        case: &mut Case<'_>,
        watch: &Watch,
        found: Option<&Match<'_>>,
        elapsed: i64,
        members: &mut Members,
        loss: Option<Excess>,
        verdict: &mut Verdict,
    ) -> Option<()> {
        if let Some(partition) = &self.state.partition {
            let key = case.row.map(|row| case.shape.left.key(row));
            members.retain(|(own, _)| partition.decides((own.query, own.is_link), key, &self.state.values, watch.due));
        }
        let Some((first, _)) = members.first() else { return Some(()) };
        let Some(row) = case.row.filter(|_| loss.is_none()) else {
            let excess = loss.unwrap_or(Excess::Cost(self.state.settings.cost_limit));
            verdict.undecided.extend(members.iter().map(|member| (*member, excess)));
            return Some(());
        };
        case.allowance.charge(RESULT * members.len() as u64)?;
        let right = found.map(|found| watch.partners[found.partner].tuple);
        let nodes = population.queries()[first.query].key.outputs.iter().map(|output| {
            let (layout, tuple, row) = match right.zip(found.and_then(|found| found.row)) {
                Some((right, row)) if !output.is_left => (&case.shape.right, right, row),
                _ => (&case.shape.left, watch.left, row),
            };
            self.state.tuples[tuple].bindings[layout.place(row, output.definition)].node
        });
        let nodes: Given = nodes.collect();
        let key = if right.is_none() { case.shape.left.key(row) } else { &[] };
        let (key, certain) = (SmallVec::from_slice(key), self.certain_members(case, watch, found, elapsed)?);
        let has_late_rival = right.is_some_and(|right| {
            let between = self.state.tuples[watch.left].time + 1..=self.state.tuples[right].time - 1;
            self.has_late_partner(population, case, between)
        });
        let (mut unknown_partners, time) =
            (self.unknown_partners(case, watch, elapsed)?, self.state.tuples[watch.left].time);
        verdict.hits.extend(members.iter().map(|&(member, since)| {
            let is_tied = certain.as_ref().is_some_and(|certain| certain.binary_search(&(member, since)).is_err());
            let (query, unknown) = (&population.queries()[member.query].key, unknown_partners.remove(&(member, since)));
            let times = time.saturating_add(query.lower)..=watch.due;
            let has_late_rival = has_late_rival
                || (right.is_none()
                    && self.state.is_behind_ended_hold(*times.start())
                    && self.has_late_partner(population, case, times.clone()));
            let has_doubt = right.is_none() && self.state.has_doubt(population, case.shape, query, &key, times);
            Hit {
                member,
                right,
                nodes: nodes.clone(),
                since,
                key: key.clone(),
                is_tied,
                has_late_rival,
                unknown,
                has_doubt,
            }
        }));
        Some(())
    }

    /// For the members whose windows have `elapsed`, the first possible partner whose `WHERE` is unknown.
    fn unknown_partners(
        &self,
        case: &mut Case<'_>,
        watch: &Watch,
        elapsed: i64,
    ) -> Option<BTreeMap<(Member, u64), UnknownPartner>> {
        let mut partners = BTreeMap::new();
        for found in case.matches {
            let Some(error) = &found.error else { continue };
            let document = self.state.tuples[watch.partners[found.partner].tuple].parts[0].document;
            let id = &self.state.documents[document].id;
            case.reached_by(found, elapsed, |member, since| {
                partners.entry((member, since)).or_insert_with(|| (id.clone(), error.clone()));
            })?;
        }
        Some(partners)
    }

    /// Adds one failure for each subscription and unknown partner among the hits of a left tuple.
    fn report_unknown_partners(&self, population: &Population, left: TupleId, hits: &[Hit], fired: &mut Fired) {
        let (left, mut errors) = (&self.state.tuples[left], BTreeSet::new());
        for hit in hits {
            let Some((partner, error)) = &hit.unknown else { continue };
            for number in &population.queries()[hit.member.query].subscriptions {
                let subscription = &population.subscriptions()[*number];
                if (left.since.max(hit.since)..=left.version).contains(&subscription.since) {
                    errors.insert((&subscription.id, partner, error));
                }
            }
        }
        for (id, partner, error) in errors {
            let left = fired.document_id.clone().unwrap_or_default();
            let reason = Reason::UnreadableInWhere { left, error: error.clone() };
            fired.failures.push(Failure { document_id: Some(partner.clone()), ..Failure::new(0, id.clone(), reason) });
        }
    }

    /// Whether a late document with the key of a case has one of some timestamps.
    fn has_late_partner(&self, population: &Population, case: &Case<'_>, times: RangeInclusive<i64>) -> bool {
        let Some(row) = case.row.filter(|_| !self.state.possible_losses.is_empty()) else { return false };
        let [_, operands] = case.shape.names(population);
        operands.iter().zip(case.shape.left.key(row)).all(|(name, value)| {
            let subjects = [Some(self.state.values.key(*value)), None].map(|key| of_late(name, key));
            subjects.into_iter().any(|subject| self.state.possible_losses.find(subject, times.clone()).is_some())
        })
    }

    /// The members that are due, and that no tie has decided, sorted; the inner None if the case has no tie.
    fn certain_members(
        &self,
        case: &mut Case<'_>,
        watch: &Watch,
        found: Option<&Match<'_>>,
        elapsed: i64,
    ) -> Option<Option<Members>> {
        let tuple = |own: &Match<'_>| &self.state.tuples[watch.partners[own.partner].tuple];
        let is_rival = |own: &Match<'_>| match found {
            Some(found) => own.gap == found.gap && !tuple(own).shares_document(tuple(found)),
            None => own.is_near_miss,
        };
        if !case.matches.iter().any(is_rival) {
            return Some(None);
        }
        let (from, longest) = if found.is_some() { (0, i64::MAX) } else { (elapsed, elapsed) };
        let (counts, mut certain) =
            (|own: &Match<'_>| found.is_none() || own.gap < elapsed || is_rival(own), Members::new());
        case.open(from, found.and_then(|found| found.satisfied.as_ref()), counts, |member, _, since| {
            certain.push((member, since));
            longest
        })?;
        certain.sort_unstable();
        Some(Some(certain))
    }

    /// The limit that a possible partner of a case has met, from a lower bound up to a due time.
    fn possible_loss_of(
        &self,
        population: &Population,
        case: &Case<'_>,
        watch: &Watch,
        lower: i64,
        due: i64,
    ) -> Option<Excess> {
        let row = case.row.filter(|_| !self.state.possible_losses.is_empty())?;
        let earliest = self.state.tuples[watch.left].time.saturating_add(lower);
        let find = |subject: u64| self.state.possible_losses.find(subject, earliest..=due);
        let [definitions, operands] = case.shape.names(population);
        let streams = reads(population, [watch.awaited.source]).into_iter().flatten();
        let mut subjects = definitions.iter().map(of_definition).chain(streams.map(|stream| of_stream(&stream)));
        let values = operands.iter().zip(case.shape.left.key(row));
        let of_values =
            || values.map(|(name, value)| find(of_value(name, self.state.values.key(*value)))).reduce(Option::and);
        subjects.find_map(find).or_else(|| of_values().flatten()).map(|loss| loss.excess(&self.state.settings))
    }

    fn report(
        &mut self,
        population: &Population,
        left: TupleId,
        awaited: Awaited,
        due: i64,
        hit: Hit,
        fired: &mut Fired,
    ) {
        let Hit { member, right, nodes, since, key, is_tied, has_late_rival, unknown, has_doubt } = hit;
        let since = since.max(self.state.tuples[left].since);
        let query = &population.queries()[member.query];
        let sides = [Some(&self.state.tuples[left]), right.map(|right| &self.state.tuples[right])];
        let mut newest = u64::MAX;
        if query.repeats {
            let documents = sides.iter().flatten().flat_map(|tuple| &tuple.parts).map(|part| part.document).collect();
            let reported = self.watches.reported.entry((member, documents, nodes.clone())).or_insert(u64::MAX);
            if *reported <= since {
                return;
            }
            newest = std::mem::replace(reported, since) - 1;
        }
        match (query.found, sides) {
            (Some(source), [Some(left), Some(right)]) if member.is_link => {
                let mut link = Link::new((population, self.state), query, source, left, right, &nodes);
                (link.version, link.since) = (link.version.min(newest), since);
                link.is_uncertain |= has_late_rival;
                let pair = self.state.partition.is_some().then(|| self.state.found(member.query, sides, nodes));
                if self
                    .state
                    .partition
                    .as_mut()
                    .zip(pair)
                    .is_none_or(|(partition, pair)| partition.is_new_link(source, &pair, query.stream_set, due))
                {
                    fired.links.push(link);
                    if is_tied {
                        self.state.ties.begin(population);
                        self.state.ties.note(member.query);
                    }
                }
            }
            _ => {
                let quiet = self.state.quiet_keys(&query.key, sides, &nodes);
                let found = self.state.found(member.query, sides, nodes);
                let due = right.is_none().then_some(due);
                let texts = key.iter().map(|value| text_of(self.state.values.key(*value)).map(Arc::from));
                let texts = texts.chain(quiet).collect();
                fired.absent_keys.extend(due.map(|_| key.iter().map(|value| value_hash(self.state, *value)).collect()));
                if query.key.reports_pauses() && self.state.tuples[left].parts.len() == 1 {
                    fired.silences.push(Silence { place: fired.found.len(), left, awaited, key });
                }
                let (version, uncertainty) = (
                    found.version.min(newest),
                    found
                        .uncertainty
                        .or(has_late_rival.then_some(Uncertainty::UnreadInput))
                        .or((has_doubt || unknown.is_some()).then_some(Uncertainty::UnreadableValue))
                        .or(is_tied.then_some(Uncertainty::Tie)),
                );
                fired.found.push(Found { version, since, due, key: texts, uncertainty, ..found });
            }
        }
    }

    fn report_undecided(
        &self,
        population: &Population,
        left: TupleId,
        undecided: &BTreeMap<(Member, u64), Excess>,
        fired: &mut Fired,
    ) {
        let mut failed: BTreeMap<Arc<str>, Excess> = BTreeMap::new();
        let mut before = None;
        for ((member, since), excess) in
            undecided.iter().filter(|((member, _), _)| before.replace(*member) != Some(*member))
        {
            let own = population.queries()[member.query].subscriptions.iter().filter(|_| !member.is_link);
            let all = member.is_link.then(|| population.subscriptions().iter()).into_iter().flatten();
            let chains = all.map(|(_, chain)| chain).filter(|chain| chain.steps.contains(&member.query));
            for subscription in own.map(|number| &population.subscriptions()[*number]).chain(chains) {
                if (self.state.tuples[left].since.max(*since)..=self.state.tuples[left].version)
                    .contains(&subscription.since)
                {
                    failed.insert(subscription.id.clone(), *excess);
                }
            }
        }
        fired.failures.extend(failed.into_iter().map(|(id, excess)| Failure::new(0, id, Reason::Undecided(excess))));
    }
}
