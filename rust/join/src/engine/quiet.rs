//! Turns the results of an attempt into entries for the timelines of their quiet groups (`operators/quiet/`).

use super::Engine;
use super::attempts::Attempt;
use super::notify::{NOTIFICATION_BYTES, NOTIFICATION_COST};
use crate::collections::point_sets::PointSet;
use crate::operators::quiet::timeline::{HeldResult, TimelineEntry};
use crate::plan::budget::Payer;
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::quiet::classes::QuietId;
use crate::plan::quiet::groups::QuietGroup;
use crate::plan::quiet::members::{Audience, GroupResult};
use crate::plan::quiet::merging::{QueryMembers, merge_audiences};
use crate::state::results::notification::{Notification, NotificationContent};
use crate::state::results::query_result::{QueryResult, write_id_suffix};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The costs of logging a result, and of computing the id that decides a tie for one subscription.
const ENTRY_COST: u64 = 30;
const TIE_COST: u64 = 20;
/// The cost of merging the result of one query with the equal results in its group.
const MERGE_COST: u64 = 10;

/// Equal results of queries in one quiet group.
struct EqualResults<'r> {
    group: QuietId,
    first: &'r QueryResult,
    queries: SmallVec<QueryMembers<'r>, 1>,
}

/// Collects the results of single queries, by quiet group and content.
#[derive(Default)]
struct ResultMerger<'r> {
    merged: Vec<EqualResults<'r>>,
    /// The positions in `merged`, by group and [`QueryResult::content_hash`].
    positions: HashMap<(QuietId, u64), usize, FixedState>,
    last_position: usize,
}

impl<'r> ResultMerger<'r> {
    fn add(&mut self, group: QuietId, result: &'r QueryResult, members: QueryMembers<'r>) {
        let fits = |position: usize| {
            self.merged.get(position).is_some_and(|known| known.group == group && known.first.has_same_content(result))
        };
        if !fits(self.last_position) {
            let position = self.positions.entry((group, result.content_hash())).or_insert(usize::MAX);
            if !fits(*position) {
                *position = self.merged.len();
                self.merged.push(EqualResults { group, first: result, queries: SmallVec::new() });
            }
            self.last_position = *position;
        }
        self.merged[self.last_position].queries.push(members);
    }
}

/// The progress of logging the results of one document or timer.
#[derive(Default)]
struct Logging {
    /// The results that must be handled for each subscription.
    individual: Vec<QueryResult>,
    /// The members that have got such a result, by its id suffix. The audiences of one result may overlap.
    served: BTreeMap<Box<[u8]>, BTreeSet<SubscriptionId>>,
    /// The keys and times of the held results, by quiet group.
    held: BTreeMap<QuietId, BTreeSet<(Arc<str>, i64)>>,
    /// The numbers of queued entries, by quiet group and key.
    queued: HashMap<(QuietId, Arc<str>), usize, FixedState>,
}

fn id_suffix_of(result: &QueryResult) -> Box<[u8]> {
    let mut suffix = Vec::new();
    write_id_suffix(result, |bytes| suffix.extend_from_slice(bytes));
    suffix.into()
}

impl Attempt<'_> {
    /// Queues the results of quiet groups for the log. Returns the results that must be handled for each subscription.
    pub(super) fn log_quiet_results<'r>(&mut self, results: Cow<'r, [QueryResult]>) -> Cow<'r, [QueryResult]> {
        let population = self.population;
        let is_quiet = |result: &QueryResult| population.queries()[result.query].key.quiet.is_some();
        if !population.has_deadlines() || !results.iter().any(is_quiet) {
            return results;
        }
        let (mut logging, mut merger, mut separate) = (Logging::default(), ResultMerger::default(), BTreeMap::new());
        for result in results.iter() {
            let (query, state) = (&population.queries()[result.query], &self.engine.state);
            // A single block with thresholds is matched as a separate query only for the groups that the budget excludes.
            let is_matched_by_group = query.key.is_matched_by_group(population.parts());
            if !is_quiet(result) || result.only_for.is_some() {
                logging.individual.push(result.clone());
                continue;
            }
            if state
                .partition
                .as_ref()
                .is_some_and(|bucket| !bucket.owns_quiet_key(result.query, &result.quiet_values(population)))
            {
                continue;
            }
            if let Some((id, audience)) = result.for_group.as_deref() {
                self.log_or_expand(*id, result, audience, &mut logging);
                continue;
            }
            let mut has_excluded_group = false;
            for id in population.quiet_groups.of_query(result.query) {
                if self.budget.is_excluded(&Payer::QuietGroup(id)) {
                    has_excluded_group = true;
                } else if !is_matched_by_group && self.budget.cost.charge(Payer::QuietGroup(id), MERGE_COST) {
                    merger.add(id, result, QueryMembers::new(population, query, result.since..=result.version));
                }
            }
            if has_excluded_group {
                let members =
                    separate.entry(result.query).or_insert_with(|| self.members_of_excluded_groups(result.query));
                logging.individual.push(QueryResult { only_for: Some(members.clone()), ..result.clone() });
            }
            if self.budget.cost.is_exhausted() {
                return Cow::default();
            }
        }
        for EqualResults { group: id, first, mut queries } in merger.merged {
            let Some(group) = population.quiet_groups.get(id) else { continue };
            for audience in merge_audiences(group.tree(population), &mut queries) {
                self.log_or_expand(id, first, &audience, &mut logging);
            }
        }
        logging.individual.into()
    }

    /// Returns the sorted subscriptions of a query whose quiet groups the budget excludes.
    fn members_of_excluded_groups(&self, query: QueryId) -> Arc<[SubscriptionId]> {
        let is_excluded = |number: &SubscriptionId| {
            let group = self.population.subscriptions()[*number].quiet_group;
            group.is_some_and(|id| self.budget.is_excluded(&Payer::QuietGroup(id)))
        };
        self.population.queries()[query].subscriptions.iter().copied().filter(is_excluded).collect()
    }

    /// Logs a result for its audience or, if that is not possible, makes a result for each query in the audience.
    fn log_or_expand(&mut self, id: QuietId, result: &QueryResult, audience: &Audience, logging: &mut Logging) {
        let population = self.population;
        let Some(group) = population.quiet_groups.get(id) else { return };
        if self.budget.cost.is_exhausted() || self.log_result((id, group), result, audience, logging) {
            return;
        }
        let (served, mut by_query) =
            (logging.served.entry(id_suffix_of(result)).or_default(), BTreeMap::<_, BTreeSet<_>>::new());
        audience.members(group.tree(population), &mut 0).for_each(|member| {
            if !self.budget.is_excluded(&Payer::Subscription(member))
                && self.budget.cost.charge(self.payer(member), ENTRY_COST)
                && served.insert(member)
            {
                by_query.entry(population.subscriptions()[member].last_step()).or_default().insert(member);
            }
        });
        logging.individual.extend(by_query.into_iter().map(|(query, members)| QueryResult {
            query,
            since: 0,
            version: audience.last_version.cast_unsigned(),
            only_for: Some(members.into_iter().collect()),
            for_group: None,
            ..result.clone()
        }));
    }

    /// Queues a result for the timeline of its group and key. Returns false if the members must handle it one by one:
    /// if the budget excludes the group, if bursts are cheaper, or if the constructor fails.
    fn log_result(
        &mut self,
        (id, group): (QuietId, &QuietGroup),
        result: &QueryResult,
        audience: &Audience,
        logging: &mut Logging,
    ) -> bool {
        let (population, payer, time) = (self.population, Payer::QuietGroup(id), result.time());
        if self.budget.is_excluded(&payer) {
            return false;
        }
        let values = Arc::<str>::from(result.quiet_values(population));
        self.engine.load_timeline(population, id, &values);
        let for_group = GroupResult { group: id, members: group.tree(population), values: &values, time, audience };
        if audience.points != PointSet::constant(true) {
            let queued = logging.queued.entry((id, values.clone())).or_default();
            if self.engine.quiet.prefers_bursts(for_group, *queued) {
                return false;
            }
            *queued += 1;
        }
        let mut cost = 0;
        // The first result that a group holds is free, so its members need not be counted.
        let notified = if logging.held.contains_key(&id) {
            self.engine.quiet.notified(for_group, &mut cost).count() as u64
        } else {
            u64::from(self.engine.quiet.notifies_any(for_group, &mut cost))
        };
        if notified > 0 {
            let keys = logging.held.entry(id).or_default();
            if !keys.insert((values.clone(), time)) {
                cost += NOTIFICATION_COST + TIE_COST * notified;
            } else if keys.len() > 1 {
                // As without `QUIET`, only the first notification of a subscription is free.
                cost += NOTIFICATION_COST * notified;
                self.budget.output.charge(payer.clone(), NOTIFICATION_BYTES as u64 * notified);
            }
        }
        let bucket = self.engine.state.streaming_partition();
        let may_notify = notified > 0 || bucket.is_some_and(|bucket| !bucket.is_suppressed(for_group, &mut cost));
        let documents = bucket.iter().flat_map(|_| &result.documents).map(|document| document.id.clone()).collect();
        if !self.budget.cost.charge(payer.clone(), ENTRY_COST + cost) {
            return true;
        }
        let (member, has_results) =
            (&population.subscriptions()[group.tree(population).any_item()], self.engine.state.settings.results);
        let (mut xml, mut held) = (None, Vec::new());
        if group.may_fail(has_results) || (may_notify && (has_results || member.publish.is_some())) {
            match self.renderer.render(member, result, self.budget, &payer) {
                Ok(Some(text)) => xml = Some(text.into()),
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
        if may_notify {
            let notification = Notification {
                subscription_id: member.id.clone(),
                notification_id: [0; 16],
                uncertainty: result.uncertainty,
                content: Arc::new(NotificationContent::of(population, member, result, xml)),
            };
            held = vec![HeldResult { notification, id_suffix: id_suffix_of(result) }];
        }
        let entry = TimelineEntry { time, audience: audience.clone(), is_released: false, held };
        self.logged_results.push(((id, values, entry), documents));
        true
    }
}

impl Engine {
    /// Returns the queries of the subscriptions that get a shared result, unless the log suppresses it for them.
    pub(super) fn notified_queries(&mut self, population: &Population, result: &QueryResult) -> BTreeSet<QueryId> {
        let mut queries = BTreeSet::new();
        if let Some((id, audience)) = result.for_group.as_deref()
            && let Some(group) = population.quiet_groups.get(*id)
        {
            let values = &result.quiet_values(population);
            self.load_timeline(population, *id, values);
            let result =
                GroupResult { group: *id, members: group.tree(population), values, time: result.time(), audience };
            self.quiet
                .notified(result, &mut 0)
                .for_each(|member| _ = queries.insert(population.subscriptions()[member].last_step()));
        }
        queries
    }
}
