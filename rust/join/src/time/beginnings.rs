//! Remembers when each join *began*: the earliest timestamp that its streams have had since it was registered.
//!
//! Suppose that `invoice NOT PRECEDED BY{a = b, 30 d} order` is edited, and its next document is dated 15 March. Until
//! 14 April, an invoice may have an order that the join never received, so its absence is marked as uncertain.
//!
//! The beginning depends only on the join's stream set and on the population version of its registration.

use crate::plan::population::Population;
use crate::plan::streams::stream_sets::{StreamSetId, StreamSets};
use crate::plan::subscription::Subscription;
use sardonyx_index::bytes::{Read, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeMap;

/// Pruning visits all subscriptions, so it waits for at least this many new entries.
const MIN_GROWTH: usize = 256;

/// A stream set and a population version.
pub(crate) type Cohort = (StreamSetId, u64);

/// Returns the cohort of an absence whose window starts before its request. No other join needs its beginning.
pub(crate) fn cohort_of(population: &Population, subscription: &Subscription) -> Option<Cohort> {
    let query = &population.queries()[subscription.last_step()];
    (query.key.kind == OperatorKind::Absence && query.key.min_gap < 0).then_some((query.stream_set, subscription.since))
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Beginnings {
    /// The earliest timestamp of a stream set from a version on. An entry also holds for the versions back to the
    /// previous entry, so the timestamps of one stream set ascend.
    earliest: BTreeMap<Cohort, i64>,
    pruned_len: usize,
}

impl Beginnings {
    /// Returns `i64::MAX` before the cohort's first document.
    #[inline]
    pub(crate) fn of(&self, cohort: Cohort) -> i64 {
        let next = self.earliest.range(cohort..).next();
        next.filter(|((set, _), _)| *set == cohort.0).map_or(i64::MAX, |(_, time)| *time)
    }

    /// Records a document that the joins of a stream set have received, if they were registered up to `version`.
    #[inline]
    pub(super) fn record(&mut self, (set, version): Cohort, time: i64) {
        if time < self.of((set, version)) {
            self.earliest.insert((set, version), time);
            let older = self.earliest.range_mut((set, 0)..(set, version)).rev().map(|(_, earliest)| earliest);
            older.take_while(|earliest| time < **earliest).for_each(|earliest| *earliest = time);
        }
    }

    /// Drops the entries that no subscription needs, once enough have accumulated.
    #[inline]
    pub(crate) fn prune(&mut self, population: &Population, stream_set_count: usize) {
        if self.earliest.len() > 2 * (self.pruned_len + stream_set_count) + MIN_GROWTH {
            let subscriptions = population.subscriptions().iter();
            self.retain(subscriptions.filter_map(|(_, subscription)| cohort_of(population, subscription)));
        }
    }

    pub(crate) fn retain(&mut self, cohorts: impl Iterator<Item = Cohort>) {
        self.earliest = cohorts.map(|cohort| (cohort, self.of(cohort))).collect();
        self.pruned_len = self.earliest.len();
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.length(self.earliest.len());
        for ((set, version), time) in &self.earliest {
            writer.write_u64(*set);
            writer.write_u64(*version);
            writer.write_i64(*time);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>, stream_sets: &StreamSets) -> Read<Beginnings> {
        let entries = reader.list(|reader| Ok(((reader.read_u64()?, reader.read_u64()?), reader.read_i64()?)))?;
        let of_members = entries.into_iter().flat_map(|((id, version), time)| {
            stream_sets.named_by(id).into_iter().map(move |set| ((set, version), time))
        });
        Ok(Beginnings { earliest: of_members.collect(), pruned_len: 0 })
    }
}
