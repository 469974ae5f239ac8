//! Remembers when each join *began*: the earliest timestamp that its streams have had since it was registered.
//!
//! Suppose that `invoice NOT PRECEDED BY{a = b, 30 d} order` is edited, and its next document is dated 15 March. Until
//! 14 April, an invoice may have an order that the join never received, so its absence is marked as uncertain.
//!
//! The beginning depends only on the join's stream set and on the population version of its registration. A join
//! without a stream may find its paths in a stream only later, and then takes over the beginning of that stream.

use crate::plan::population::Population;
use crate::plan::streams::stream_sets::{StreamSetId, StreamSets, stream_id};
use crate::plan::subscription::Subscription;
use sardonyx_index::bytes::{Read, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::{BTreeMap, BTreeSet};

/// Pruning visits all subscriptions, so it waits for at least this many new entries.
const MIN_GROWTH: usize = 256;

/// A stream set and a population version.
pub(crate) type Cohort = (StreamSetId, u64);

/// Returns the cohort of an absence whose window starts before its request. No other join needs its beginning.
pub(crate) fn cohort_of(population: &Population, subscription: &Subscription) -> Option<Cohort> {
    let query = &population.queries()[subscription.last_step()];
    (query.key.kind == OperatorKind::Absence && query.key.min_gap < 0).then_some((query.stream_set, subscription.since))
}

/// The earliest timestamp of a stream set or stream from a version on. An entry also holds for the versions back to the
/// previous entry, so the timestamps of one id ascend.
#[derive(Clone, Debug, Default)]
pub(super) struct EarliestTimes(BTreeMap<Cohort, i64>);

impl EarliestTimes {
    #[inline]
    fn of(&self, cohort: Cohort) -> i64 {
        let next = self.0.range(cohort..).next();
        next.filter(|((id, _), _)| *id == cohort.0).map_or(i64::MAX, |(_, time)| *time)
    }

    /// Records a document that the joins registered up to `version` have received.
    pub(super) fn record(&mut self, (id, version): Cohort, time: i64) {
        if time < self.of((id, version)) {
            self.0.insert((id, version), time);
            let older = self.0.range_mut((id, 0)..(id, version)).rev().map(|(_, earliest)| earliest);
            older.take_while(|earliest| time < **earliest).for_each(|earliest| *earliest = time);
        }
    }

    /// Keeps the entries that hold for any of these versions.
    fn retain_versions(&mut self, versions: &BTreeSet<u64>) {
        let mut previous: Option<Cohort> = None;
        self.0.retain(|(id, version), _| {
            let earlier = previous.replace((*id, *version)).filter(|(earlier_id, _)| earlier_id == id);
            let first = earlier.map_or(0, |(_, earlier_version)| earlier_version + 1);
            versions.range(first..=*version).next().is_some()
        });
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.length(self.0.len());
        for ((id, version), time) in &self.0 {
            writer.write_u64(*id);
            writer.write_u64(*version);
            writer.write_i64(*time);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Read<EarliestTimes> {
        let entries = reader.list(|reader| Ok(((reader.read_u64()?, reader.read_u64()?), reader.read_i64()?)))?;
        Ok(EarliestTimes(entries.into_iter().collect()))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Beginnings {
    pub(super) of_sets: EarliestTimes,
    /// By [`stream_id`]. Recorded only while a join names no stream.
    pub(super) of_streams: EarliestTimes,
    pruned_len: usize,
}

impl Beginnings {
    /// Returns `i64::MAX` before the cohort's first document.
    #[inline]
    pub(crate) fn of(&self, cohort: Cohort) -> i64 {
        self.of_sets.of(cohort)
    }

    /// Counts the earlier documents of a stream for a stream set that has found a root path in it.
    pub(super) fn adopt_stream(&mut self, set: StreamSetId, stream: Option<&str>) {
        let id = stream_id(stream);
        for ((_, version), time) in self.of_streams.0.range((id, 0)..=(id, u64::MAX)) {
            self.of_sets.record((set, *version), *time);
        }
    }

    #[inline]
    fn entry_count(&self) -> usize {
        self.of_sets.0.len() + self.of_streams.0.len()
    }

    /// Drops the entries that no subscription needs, once enough have accumulated.
    #[inline]
    pub(crate) fn prune(&mut self, population: &Population, stream_set_count: usize) {
        if self.entry_count() > 2 * (self.pruned_len + stream_set_count) + MIN_GROWTH {
            let subscriptions = population.subscriptions().iter();
            self.retain(subscriptions.filter_map(|(_, subscription)| cohort_of(population, subscription)));
        }
    }

    pub(crate) fn retain(&mut self, cohorts: impl Iterator<Item = Cohort>) {
        self.of_sets = EarliestTimes(cohorts.map(|cohort| (cohort, self.of(cohort))).collect());
        self.of_streams.retain_versions(&self.of_sets.0.keys().map(|(_, version)| *version).collect());
        self.pruned_len = self.entry_count();
    }

    /// Decodes the beginnings of the stream sets. Those of the streams are saved with the root paths.
    pub(super) fn read(reader: &mut Reader<'_>, stream_sets: &StreamSets) -> Read<Beginnings> {
        let of_members = EarliestTimes::read(reader)?.0.into_iter().flat_map(|((id, version), time)| {
            stream_sets.named_by(id).into_iter().map(move |set| ((set, version), time))
        });
        Ok(Beginnings { of_sets: EarliestTimes(of_members.collect()), ..Beginnings::default() })
    }
}
