//! Remembers the keys of late documents, to mark the notifications that those documents might have prevented.
//!
//! A late document could have started a quiet period, or changed an average. Subscriptions that read keys in the same
//! way share a `LateReader` (`plan/registration/late_readers.rs`). Each reader has *records* of a time span and a
//! *subject*, which is a hash of key values. A notification whose key and time match a record is uncertain. When memory
//! is short, records become coarser, so more notifications are marked but none is overlooked.

use super::possible_losses::{MAX_PRECISE_LOSSES, PossibleLoss, PossibleLosses};
use crate::extract::witnesses::Witness;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::{Reading, SourceId};
use crate::plan::patterns::verbatim::verbatim_texts;
use crate::plan::population::Population;
use crate::plan::registration::late_readers::{LateReader, LateReading};
use crate::plan::streams::stream_sets::{StreamSetId, StreamSets};
use crate::plan::subscription::Subscription;
use crate::state::State;
use crate::state::admission::ArrivedDocument;
use crate::time::{Announcements, SetExpiries};
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The size of a record in a B-tree whose nodes are half full.
const RECORD_BYTES: usize = 2 * (size_of::<PossibleLoss>() + 16);
/// The overhead of a reader, mostly the unused part of its first B-tree node.
const READER_BYTES: usize = 6 * RECORD_BYTES;
/// All records together take at most about `state_bytes` divided by this.
const STATE_DIVISOR: usize = 8;
/// One reader gets that share divided by this, however many readers there are.
const READER_DIVISOR: usize = 16;
/// A tuple with more combinations of key values concerns all keys.
const MAX_COMBINATIONS: usize = 256;
/// The subject of an empty list of values, which stands for all keys.
const ALL_KEYS: u64 = 0;

/// A hash of the value of each of a subscription's keys. Saved states hold them.
pub(crate) type KeyDigests = SmallVec<u64, 2>;

/// The stream set of a [`LateReader`], and a hash that identifies the reader in every population.
type ReaderName = (StreamSetId, u64);

/// Hashes each text of a verbatim value.
pub(crate) fn key_digests(values: &str) -> KeyDigests {
    verbatim_texts(values).map(|text| xxh3_64(text.as_bytes())).collect()
}

fn extend_subject(subject: u64, digest: u64) -> u64 {
    xxh3_64_with_seed(&digest.to_le_bytes(), subject)
}

/// Returns a subject for each combination of a witness's key values, or `None` if there are too many.
fn subjects(population: &Population, tuple: &Witness<'_>, reader: &LateReader) -> Option<Vec<u64>> {
    reader.keys.iter().try_fold(vec![ALL_KEYS], |subjects, operand| {
        let digest = |value: &str| match population.parts().operands[*operand].reading {
            Reading::Verbatim(_) => xxh3_64(verbatim_texts(value).next().unwrap_or_default().as_bytes()),
            _ => xxh3_64(value.as_bytes()),
        };
        let values = tuple.values.iter().filter(|value| value.operand == *operand);
        let digests: BTreeSet<u64> = values.map(|value| digest(&value.value)).collect();
        (subjects.len() * digests.len() <= MAX_COMBINATIONS).then(|| {
            digests.iter().flat_map(|digest| subjects.iter().map(|subject| extend_subject(*subject, *digest))).collect()
        })
    })
}

fn reader_name(
    names: &mut StableNames<'_>,
    source: SourceId,
    reader: &LateReader,
    has_compared_keys: bool,
) -> ReaderName {
    let kind = u64::from(has_compared_keys) + 2 * u64::from(reader.is_chain);
    let name = xxh3_64_with_seed(&names.source(source), extend_subject(kind, reader.history.cast_unsigned()));
    (reader.set, reader.keys.iter().fold(name, |name, operand| xxh3_64_with_seed(&names.operand(*operand), name)))
}

/// The records of each [`LateReader`]. A record spans from the timestamp of a late document to the end of the reader's
/// history, so the documents of a backlog merge into one record for each key.
///
/// Each reader has its own limit, beyond which further keys count as all keys, and expires with its own watermark.
/// Readers affect each other only if many of them fill the common share. The largest then lose their keys.
#[derive(Debug, Default)]
pub(crate) struct MissedDocuments {
    readers: BTreeMap<ReaderName, PossibleLosses>,
    /// The time of each reader's next cleanup, with the reader's hash.
    sweeps: SetExpiries<u64>,
    record_count: usize,
}

impl MissedDocuments {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.readers.is_empty()
    }

    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.record_count * RECORD_BYTES + self.readers.len() * READER_BYTES
    }

    /// Applies `change` to the records of a reader, and keeps the count and the cleanup queue consistent.
    fn edit(&mut self, (set, name): ReaderName, change: impl FnOnce(&mut PossibleLosses)) {
        let mut losses = self.readers.remove(&(set, name)).unwrap_or_default();
        self.sweeps.remove(set, (losses.next_sweep(), name));
        self.record_count -= losses.len();
        change(&mut losses);
        self.record_count += losses.len();
        if !losses.is_empty() {
            self.sweeps.insert(set, (losses.next_sweep(), name));
            self.readers.insert((set, name), losses);
        }
    }

    /// Collapses the largest readers to a single record for all keys, until at most `max_records` remain.
    fn coarsen(&mut self, max_records: usize) {
        let large = self.readers.iter().filter(|(_, losses)| losses.len() > 1);
        let mut sizes: Vec<_> = large.map(|(name, losses)| (Reverse(losses.len()), *name)).collect();
        sizes.sort_unstable();
        for (_, name) in sizes {
            if self.record_count <= max_records {
                return;
            }
            self.edit(name, |losses| {
                if let Some(span) = std::mem::take(losses).iter().reduce(PossibleLoss::spanning) {
                    losses.insert(PossibleLoss { subject: ALL_KEYS, ..span });
                }
            });
        }
    }

    pub(crate) fn announced_expiries(&mut self) -> &mut Announcements {
        self.sweeps.announced()
    }

    /// Drops the records of a stream set that cannot affect a notification from `time` on.
    pub(crate) fn expire(&mut self, set: StreamSetId, time: i64) {
        while let Some((_, name)) = self.sweeps.first_before(set, time) {
            self.edit((set, name), |losses| losses.expire(time));
        }
    }

    pub(crate) fn retain(&mut self, kept: impl Fn(StreamSetId) -> bool) {
        let gone: Vec<ReaderName> = self.readers.keys().copied().filter(|(set, _)| !kept(*set)).collect();
        gone.into_iter().for_each(|name| self.edit(name, |losses| *losses = PossibleLosses::default()));
        self.sweeps.shrink();
    }

    /// All records, as a section of a saved state.
    pub(crate) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        self.save_each().for_each(|(_, record)| writer.bytes.extend(record.bytes));
        writer
    }

    /// Each record as a section of its own, with the last watermark at which it matters.
    pub(crate) fn save_each(&self) -> impl Iterator<Item = (i64, Writer)> {
        let records = self.readers.iter().flat_map(|(name, losses)| losses.iter().map(move |record| (*name, record)));
        records.map(|((set, name), record)| {
            let mut writer = Writer::default();
            [set, name].into_iter().for_each(|part| writer.write_u64(part));
            writer.length(1);
            record.write(&mut writer);
            (record.until, writer)
        })
    }

    pub(crate) fn restore(&mut self, reader: &mut Reader<'_>, stream_sets: &StreamSets) -> Read<()> {
        while !reader.is_empty() {
            let sets = stream_sets.named_by(reader.read_u64()?);
            let name = reader.read_u64()?;
            let records = reader.list(PossibleLoss::read)?;
            for set in sets {
                self.edit((set, name), |losses| records.iter().for_each(|record| losses.insert(*record)));
            }
        }
        Ok(())
    }
}

impl State {
    /// Records the keys of a document, if it is late.
    pub(crate) fn record_missed(&mut self, population: &Population, arrived: &ArrivedDocument<'_>) {
        let Some(late) = &arrived.lateness else { return };
        let (mut names, from, version) = (StableNames::new(population), arrived.time, arrived.version);
        let share = self.settings.state_bytes / STATE_DIVISOR / RECORD_BYTES;
        let limit = MAX_PRECISE_LOSSES.min(share / READER_DIVISOR).max(1);
        for run in arrived.witnesses.chunk_by(|a, b| a.source == b.source) {
            let readers = population.late_readers.get(&run[0].source).into_iter().flat_map(|all| all.keys());
            for reader in readers.filter(|reader| reader.is_chain || late.sets.contains(&reader.set)) {
                let to = from.saturating_add(reader.history);
                let (to, until) = if reader.history == i64::MAX {
                    (i64::MAX, i64::MAX)
                } else {
                    (to, to.saturating_add(reader.history))
                };
                let (name, mut all) = (reader_name(&mut names, run[0].source, reader, false), Vec::new());
                let with_thresholds = self.missed.readers.get(&name).map_or(0, PossibleLosses::len) < limit / 16;
                for tuple in run {
                    for subject in subjects(population, tuple, reader).unwrap_or(vec![ALL_KEYS]) {
                        all.push(self.derive_subject(population, (tuple, 0), subject, until, with_thresholds));
                    }
                }
                self.missed.edit(name, |losses| {
                    for subject in all {
                        let has_room = losses.len() < limit || losses.find(subject, i64::MIN..=i64::MAX).is_some();
                        let subject = if has_room { subject } else { ALL_KEYS };
                        let loss = PossibleLoss { subject, from, to, until, is_state_limit: false, version };
                        losses.insert_within(loss, limit);
                    }
                });
            }
        }
        self.limit_missed();
    }

    /// Keeps the records of all readers within their share of the state.
    pub(crate) fn limit_missed(&mut self) {
        let share = self.settings.state_bytes / STATE_DIVISOR / RECORD_BYTES;
        if self.missed.record_count > share {
            self.missed.coarsen(share / 4 * 3);
        }
    }

    /// Whether a late document may have prevented a notification at `time`. `keys` are the digests of the
    /// notification's keys, and `compared` are the values of an absence's equalities.
    pub(crate) fn has_missed(
        &self,
        population: &Population,
        subscription: &Subscription,
        (keys, compared): (&[u64], &[Option<Arc<str>>]),
        time: i64,
    ) -> bool {
        let mut names = StableNames::new(population);
        population.late_readings_of(subscription).iter().any(|reading| {
            let LateReading { source, bounds, reader, positions, is_reply, has_compared_keys } = reading;
            let Some(records) = self.missed.readers.get(&reader_name(&mut names, *source, reader, *has_compared_keys))
            else {
                return false;
            };
            let digest = |position: usize| {
                if *has_compared_keys {
                    // A notification lacks the text of a long value, which was recorded as 0.
                    Some(compared.get(position)?.as_deref().map_or(0, |text| xxh3_64(text.as_bytes())))
                } else {
                    keys.get(position).copied()
                }
            };
            let subject = positions
                .iter()
                .try_fold(ALL_KEYS, |subject, position| Some(extend_subject(subject, digest(*position)?)));
            let times = time.saturating_sub(population.history_of(subscription) - reader.history)..=time;
            subject
                .into_iter()
                .chain([ALL_KEYS])
                .flat_map(|subject| self.lost_measures.subjects(population, subject, bounds))
                .flat_map(|subject| records.overlapping(subject, times.clone()))
                // For a reply, a record with a version belongs to another join with the same reader.
                .any(|record| record.version >= if *is_reply { u64::MAX } else { subscription.since })
        })
    }
}
