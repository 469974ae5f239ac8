//! Reports each *silence* once. A silence is an absence whose two blocks select the same nodes and key, as in
//! `heartbeat NOT FOLLOWED BY heartbeat`.
//!
//! Several heartbeats with one key and timestamp begin the same silence, but each has a watch. Their timers are fired
//! together, and each subscription gets only the notification with the smallest id, so the order of arrival does not
//! matter. After an advance, another such heartbeat can still arrive, so the reported silences are remembered.

use super::AbsenceOperator;
use super::watches::WatchId;
use crate::ids::ValueId;
use crate::operators::timer_output::{Silence, TimerOutput};
use crate::plan::absences::shapes::Awaited;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::{StreamSetId, StreamSets};
use crate::state::results::query_result::notification_id;
use crate::time::timers::{TIMER_BYTES, Timer};
use crate::time::{Announcements, SetExpiries};
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The silences that advances have reported: the end of each window, and a hash of the subscription and the key.
#[derive(Debug, Default)]
pub(crate) struct ReportedSilences(SetExpiries<u64>);

impl ReportedSilences {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.count() == 0
    }

    pub(crate) fn announced_expiries(&mut self) -> &mut Announcements {
        self.0.announced()
    }

    /// Forgets the silences whose windows end before `watermark`. All their timers must have fired.
    pub(crate) fn expire(&mut self, set: StreamSetId, watermark: i64) {
        while let Some(first) = self.0.first_before(set, watermark) {
            self.0.remove(set, first);
        }
    }

    pub(super) fn forget(&mut self, is_gone: impl Fn(&StreamSetId) -> bool) {
        let gone: Vec<StreamSetId> = self.0.iter().map(|(set, _)| set).filter(is_gone).collect();
        gone.into_iter().for_each(|set| self.expire(set, i64::MAX));
        self.0.shrink();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.count() * TIMER_BYTES
    }

    pub(crate) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        for (set, (end, hash)) in self.0.iter().flat_map(|(set, all)| all.iter().map(move |entry| (set, *entry))) {
            writer.write_u64(set);
            writer.write_i64(end);
            writer.write_u64(hash);
        }
        writer
    }

    pub(crate) fn restore(reader: &mut Reader<'_>, stream_sets: &StreamSets) -> Read<ReportedSilences> {
        let mut reported = ReportedSilences::default();
        while !reader.is_empty() {
            let sets = stream_sets.named_by(reader.read_u64()?);
            let silence = (reader.read_i64()?, reader.read_u64()?);
            sets.into_iter().for_each(|set| reported.0.insert(set, silence));
        }
        Ok(reported)
    }
}

/// Collects the results of the timers of one due time that may report the same silences. The engine alternates between
/// `add` and `next_timer`, and then calls `finish`.
#[derive(Debug, Default)]
pub(crate) struct SilenceBatch {
    fired: SmallVec<TimerOutput, 1>,
    /// The values and timestamps whose watches have been found already.
    searched: BTreeSet<(ValueId, i64, Awaited)>,
    related_timers: BTreeSet<Timer>,
}

impl SilenceBatch {
    /// Adds the results of a timer, and looks for other due watches with the same key and timestamp.
    pub(crate) fn add(
        &mut self,
        population: &Population,
        operator: &AbsenceOperator<'_>,
        set: StreamSetId,
        due: i64,
        fired: TimerOutput,
    ) {
        let has_others = operator.state.timers.first_of(set).is_some_and(|timer| timer.due == due);
        for Silence { left, awaited, key, .. } in fired.silences.iter().filter(|_| has_others) {
            let (left, length) = (&operator.state.tuples[*left], |value: &&ValueId| operator.value_frequency(**value));
            let Some(value) = key.iter().min_by_key(length).copied() else { continue };
            if population.watch_plan(left.source).is_none() || self.searched.contains(&(value, left.time, *awaited)) {
                continue;
            }
            let watches = operator.watches_with(value, left.time, *awaited).map(|id| (id, &operator.watches.by_id[id]));
            let tied =
                watches.filter(|(_, watch)| (watch.due, watch.stream_set, watch.awaited) == (due, set, *awaited));
            self.related_timers.extend(tied.filter_map(|(id, watch)| watch.timer(id)));
            if !self.related_timers.is_empty() {
                self.searched.insert((value, left.time, *awaited));
            }
        }
        self.fired.push(fired);
    }

    /// Returns another timer that may report one of the collected silences.
    pub(crate) fn next_timer(&mut self, operator: &AbsenceOperator<'_>, set: StreamSetId) -> Option<Timer> {
        std::iter::from_fn(|| self.related_timers.pop_first())
            .find_map(|timer| operator.state.timers.ties(set, timer).next())
    }

    /// Returns the results, with `only_for` set so that each subscription gets each silence once. `is_final` says that
    /// the watermark passes the due time.
    pub(crate) fn finish(
        mut self,
        population: &Population,
        operator: &mut AbsenceOperator<'_>,
        is_final: bool,
    ) -> SmallVec<TimerOutput, 1> {
        // A bucket derives all its watches again in each batch, and keeps its own record of reported results.
        let may_recur = operator.state.partition.is_none() && (!is_final || !operator.watches.silences.is_empty());
        if self.fired.iter().map(|fired| fired.silences.len()).sum::<usize>() + usize::from(may_recur) < 2 {
            return self.fired;
        }
        let mut witnesses: BTreeMap<_, SmallVec<(usize, usize), 1>> = BTreeMap::new();
        for (number, fired) in self.fired.iter_mut().enumerate() {
            for Silence { position, left, key, .. } in std::mem::take(&mut fired.silences) {
                let silence = (fired.results[position].query, operator.state.tuples[left].time, key);
                witnesses.entry(silence).or_default().push((number, position));
            }
        }
        for ((query, time, key), witnesses) in witnesses.into_iter().filter(|(_, group)| may_recur || group.len() > 1) {
            let query = &population.queries()[query];
            let (set, end) = (query.stream_set, time.saturating_add(query.key.window));
            // With frontiers, a late document still opens its deadlines.
            let may_tie =
                !is_final && (time >= operator.state.watermarks.settled(set) || operator.waiting.frontiers.is_used);
            let mut chosen = vec![Vec::new(); witnesses.len()];
            for number in query.subscriptions.iter().copied() {
                let subscription = &population.subscriptions()[number];
                let all = witnesses.iter().map(|(fired, position)| &self.fired[*fired].results[*position]).enumerate();
                let visible = all.filter(|(_, result)| (result.since..=result.version).contains(&subscription.since));
                let mut ids: Vec<_> =
                    visible.map(|(at, result)| (notification_id(&subscription.id, result), at, result.due)).collect();
                let count = ids.len();
                ids.retain(|(id, ..)| {
                    !operator.state.partition.as_ref().is_some_and(|partition| partition.was_emitted(id))
                });
                let mut is_reported = ids.len() < count;
                if may_recur && count > 0 {
                    let values =
                        subscription.key_positions.iter().map(|at| operator.state.values.key(key[*at as usize]));
                    let texts = values.chain([subscription.id.as_bytes()]);
                    let entry = (end, texts.fold(subscription.since, |seed, text| xxh3_64_with_seed(text, seed)));
                    let reported = &mut operator.watches.silences.0;
                    is_reported = reported.queue(set).is_some_and(|all| all.contains(&entry));
                    if may_tie {
                        reported.insert(set, entry);
                    }
                }
                ids.sort_unstable();
                ids.first().filter(|_| !is_reported).into_iter().for_each(|(_, at, _)| chosen[*at].push(number));
                if let Some(partition) = &mut operator.state.partition {
                    // A later batch may derive the suppressed results again, so they count as emitted.
                    ids.iter().skip(usize::from(!is_reported)).for_each(|(id, _, due)| {
                        partition.record_emitted(*id, query.stream_set, due.unwrap_or_default())
                    });
                }
            }
            for ((fired, position), numbers) in witnesses.into_iter().zip(chosen) {
                let result = &mut self.fired[fired].results[position];
                let versions = query.subscriptions.iter().map(|number| population.subscriptions()[*number].since);
                // A result for all its subscriptions can share their quiet periods.
                if numbers.len() < versions.filter(|since| (result.since..=result.version).contains(since)).count() {
                    result.only_for = Some(numbers.into());
                }
            }
        }
        self.fired
    }
}

impl AbsenceOperator<'_> {
    /// Returns a superset of the watches for `awaited` whose left tuple has this value and timestamp.
    fn watches_with(&self, value: ValueId, time: i64, awaited: Awaited) -> impl Iterator<Item = WatchId> {
        let posted = self
            .state
            .values
            .postings(value)
            .iter()
            .filter(move |posting| self.state.heads[posting.tuple as usize].time == time);
        let posted = posted.filter_map(move |posting| self.watches.find(posting.tuple, awaited));
        posted
            .chain(self.watches.packed.with_value(self.state.values.key(value)))
            .chain(self.watches.late.with_value(value))
    }
}
