//! Hands results to the quiet periods (`operators/quiet/`). In a streaming bucket, the earlier results of the same key
//! are first loaded from the segments, and the new result is queued for storing.

use super::Engine;
use super::attempts::Attempt;
use super::notify::{NOTIFICATION_BYTES, NOTIFICATION_COST};
use crate::operators::quiet::burst::{Burst, NewQuietResult, RELEASED};
use crate::operators::quiet::timeline::{HeldResult, TimelineEntry};
use crate::plan::budget::Payer;
use crate::plan::population::Population;
use crate::plan::quiet::groups::{QuietGroup, QuietGroupId};
use crate::state::results::notification::Notification;
use crate::state::results::query_result::{QueryResult, write_id_suffix};
use sardonyx_index::bytes::Reader;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The costs of logging a result, and of computing the id that decides a tie for one subscription.
const ENTRY_COST: u64 = 30;
const TIE_COST: u64 = 20;

/// The keys and times of the held results of one document or timer, by quiet group.
type HeldKeys = BTreeMap<QuietGroupId, BTreeSet<(Arc<str>, i64)>>;

impl Attempt<'_> {
    /// Queues the results of quiet groups for the log. Returns the results that must be handled for each subscription.
    pub(super) fn log_quiet_results<'r>(&mut self, results: Cow<'r, [QueryResult]>) -> Cow<'r, [QueryResult]> {
        let population = self.population;
        let keys_of = |result: &QueryResult| population.queries()[result.query].key.quiet.as_deref();
        if !population.has_deadlines() || results.iter().all(|result| keys_of(result).is_none()) {
            return results;
        }
        let (mut individual, mut holding, mut expanded) = (Vec::new(), HeldKeys::new(), BTreeSet::new());
        let mut separate_members = BTreeMap::new();
        for result in results.iter() {
            let query = &population.queries()[result.query];
            if result.for_group.is_none() && query.key.is_matched_by_group(population.parts()) {
                // The query has been matched separately for the groups that the budget excludes.
                let is_separate = |number: &_| {
                    let group = population.subscriptions()[*number].quiet_group;
                    group.is_some_and(|id| self.budget.is_excluded(&Payer::QuietGroup(id)))
                };
                let members = separate_members.entry(result.query).or_insert_with(|| {
                    let members: BTreeSet<_> = query.subscriptions.iter().copied().filter(is_separate).collect();
                    members.into_iter().collect::<Arc<[_]>>()
                });
                individual.push(QueryResult { only_for: Some(members.clone()), ..result.clone() });
                continue;
            }
            let is_shared = result.for_group.is_some()
                || (result.only_for.is_none() && self.engine.state.streaming_partition().is_none());
            let Some(keys) = keys_of(result).filter(|_| is_shared && !self.budget.cost.is_exhausted()) else {
                individual.push(result.clone());
                continue;
            };
            let (ids, measures) = match result.for_group.as_deref() {
                Some((id, measures)) => (std::slice::from_ref(id), Some(measures)),
                None => (population.quiet_groups.of_query(result.query), None),
            };
            let (values, mut by_query) =
                (Arc::<str>::from(result.quiet_values(keys)), BTreeMap::<_, BTreeSet<_>>::new());
            if self.engine.state.partition.as_ref().is_some_and(|bucket| !bucket.owns_quiet_key(result.query, &values))
            {
                continue;
            }
            for (id, group) in ids.iter().filter_map(|id| Some((*id, population.quiet_groups.get(*id)?))) {
                let Some(point) = group.result_point(population, result.since..=result.version, measures) else {
                    continue;
                };
                if self.log_result((id, group), &values, result, &point, &mut holding) {
                    continue;
                }
                group.tree(population).search(&point, &[], |member, _| {
                    // Two roots of a document can give the same outputs.
                    if self.budget.cost.charge(self.payer(member), ENTRY_COST)
                        && (measures.is_none() || expanded.insert((member, &result.nodes)))
                    {
                        by_query.entry(population.subscriptions()[member].last_step()).or_default().insert(member);
                    }
                    i64::MAX
                });
            }
            individual.extend(by_query.into_iter().map(|(query, members)| QueryResult {
                query,
                only_for: Some(members.into_iter().collect()),
                for_group: None,
                ..result.clone()
            }));
        }
        individual.into()
    }

    /// Queues a result for the timeline of its group and key. Returns false if the members must handle it one by one: in a
    /// streaming bucket, if the budget excludes the group or a member, or if the constructor fails.
    fn log_result(
        &mut self,
        (id, group): (QuietGroupId, &QuietGroup),
        values: &Arc<str>,
        result: &QueryResult,
        point: &[i64],
        holding: &mut HeldKeys,
    ) -> bool {
        let (population, payer, time) = (self.population, Payer::QuietGroup(id), result.time());
        let is_undecided = |member| self.budget.is_excluded(&Payer::Subscription(member));
        if self.engine.state.streaming_partition().is_some()
            || self.budget.is_excluded(&payer)
            || (self.budget.has_exclusions() && group.members().any(is_undecided))
        {
            return false;
        }
        let (notified, mut cost) = self.engine.quiet.log.count_notified(population, (id, group), values, (time, point));
        if notified > 0 {
            let keys = holding.entry(id).or_default();
            if !keys.insert((values.clone(), time)) {
                cost += NOTIFICATION_COST + TIE_COST * notified;
            } else if keys.len() > 1 {
                // As without `QUIET`, only the first notification of a subscription is free.
                cost += NOTIFICATION_COST * notified;
                self.budget.output.charge(payer.clone(), NOTIFICATION_BYTES as u64 * notified);
            }
        }
        if !self.budget.cost.charge(payer.clone(), ENTRY_COST + cost) {
            return true;
        }
        let (member, has_results) =
            (&population.subscriptions()[group.tree(population).any_item()], self.engine.state.settings.results);
        let (mut xml, mut held) = (None, Vec::new());
        if group.may_fail(has_results) || (notified > 0 && (has_results || member.publish.is_some())) {
            match self.renderer.render(member, result, self.budget, &payer) {
                Ok(Some(text)) => xml = Some(text.into()),
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
        if notified > 0 {
            let mut id_suffix = Vec::new();
            write_id_suffix(result, |bytes| id_suffix.extend_from_slice(bytes));
            held = vec![HeldResult {
                notification: Notification::of(population, member, result, [0; 16], xml),
                id_suffix: id_suffix.into(),
            }];
        }
        self.logged_results.push((
            id,
            values.clone(),
            TimelineEntry { time, point: point.into(), is_released: false, held },
        ));
        true
    }
}

impl Engine {
    /// Adds the result of a successful attempt to its quiet period.
    pub(super) fn add_quiet_result(&mut self, population: &Population, (result, documents): NewQuietResult) {
        self.quiet.sync_with(population, &mut self.state.timers);
        self.load_quiet_results(population, result.key as u64);
        // With an endless period, a bucket need not store further results once the first is behind the watermark.
        let is_needless =
            result.owner.period == i64::MAX
                && self.quiet.latest(result.key, result.start).zip(self.state.partition.as_ref()).is_some_and(
                    |(first, partition)| partition.shortest_open_window(result.owner.set, first.start) > 0,
                );
        if let Some(unstored) = self.quiet.unstored.as_mut().filter(|_| !is_needless) {
            unstored.push((result.clone(), documents));
        }
        self.quiet.merge(result, &mut self.state.timers);
    }

    /// In a bucket, loads the results that earlier batches have stored under `key`, the low 64 bits of a `QuietKey`.
    /// Results that have fired already only suppress others.
    pub(crate) fn load_quiet_results(&mut self, population: &Population, key: u64) {
        let Some(partition) = &mut self.state.partition else { return };
        for bytes in partition.stored_results(key) {
            let mut burst = Burst::read(&mut Reader::new(&bytes)).expect("a record of a verified segment");
            if partition.has_fired(&burst.id, burst.owner.set, burst.start) {
                (burst.id, burst.held) = (RELEASED, None);
            }
            if burst.owner.is_registered_in(population) {
                self.quiet.merge(burst, &mut self.state.timers);
            }
        }
    }
}
