//! The late documents that may have prevented a notification of a quiet period, or of a condition on a window.

use super::possible_losses::{PRECISE, PossibleLoss, PossibleLosses};
use super::values::kept_length;
use super::{Arrived, State};
use crate::extract::witnesses::UnitWitness;
use crate::plan::late_readers::{LateReader, LateReading};
use crate::plan::names::Names;
use crate::plan::parts::{Reading, SourceId};
use crate::plan::population::Population;
use crate::plan::query::Subscription;
use crate::plan::stream_sets::StreamSetId;
use crate::plan::whole::whole_texts;
use crate::time::Queues;
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// What a record takes, in a B-tree whose nodes are half full.
const RECORD_BYTES: usize = 2 * (size_of::<PossibleLoss>() + 16);
/// What a reader with records takes besides these: mostly the rest of the first node of its B-tree.
const READER_BYTES: usize = 6 * RECORD_BYTES;
/// The records of all readers take about one part in so many of a state at most.
const STATE_SHARE: usize = 8;
/// A reader has about one part in so many of that share, however many readers there are.
const READER_SHARE: usize = 16;
/// A tuple with more combinations of key values concerns all keys.
const COMBINATIONS: usize = 256;
/// The subject of no values, which stands for all keys.
const ALL_KEYS: u64 = 0;

/// A hash of the value of each of a subscription's keys. Saved states hold them.
pub(crate) type KeyDigests = SmallVec<[u64; 2]>;

/// The stream set of a [`LateReader`], and what the reader is called in every population.
type ReaderName = (StreamSetId, u64);

/// The digests of some keys, given as one whole value.
pub(crate) fn key_digests(values: &str) -> KeyDigests {
    whole_texts(values).map(|text| xxh3_64(text.as_bytes())).collect()
}

/// The digest of a value that an absence compares. Long values have the same, since a notification lacks their text.
fn compared_digest(text: Option<&str>) -> u64 {
    text.filter(|text| kept_length(text) == text.len()).map_or(0, |text| xxh3_64(text.as_bytes()))
}

fn extended(subject: u64, digest: u64) -> u64 {
    xxh3_64_with_seed(&digest.to_le_bytes(), subject)
}

/// The subjects of the keys that a tuple may have; None if they are too many.
fn subjects(population: &Population, tuple: &UnitWitness<'_>, reader: &LateReader) -> Option<Vec<u64>> {
    reader.keys.iter().try_fold(vec![ALL_KEYS], |subjects, operand| {
        let digest = |value: &str| match population.parts().operands[*operand].reading {
            Reading::Whole(_) => xxh3_64(whole_texts(value).next().unwrap_or_default().as_bytes()),
            _ if reader.is_reply => compared_digest(Some(value)),
            _ => xxh3_64(value.as_bytes()),
        };
        let values = tuple.values.iter().filter(|own| own.operand == *operand);
        let digests: BTreeSet<u64> = values.map(|own| digest(&own.value)).collect();
        (subjects.len() * digests.len() <= COMBINATIONS)
            .then(|| digests.iter().flat_map(|digest| subjects.iter().map(|own| extended(*own, *digest))).collect())
    })
}

fn name_of(names: &mut Names<'_>, source: SourceId, reader: &LateReader) -> ReaderName {
    let kind = u64::from(reader.is_reply) + 2 * u64::from(reader.is_chain);
    let name = xxh3_64_with_seed(&names.source(source), extended(kind, reader.memory.cast_unsigned()));
    (reader.set, reader.keys.iter().fold(name, |name, operand| xxh3_64_with_seed(&names.operand(*operand), name)))
}

/// For each [`LateReader`], the keys of its late documents. A record reaches from the timestamp of such a document to the
/// end of the reader's memory, so that the documents of a backlog become one record for each key.
///
/// A reader has a limit of its own, beyond which further keys count as all keys, and its records expire with its own
/// watermark. Readers affect each other only if many of them fill the share of the state: the largest then lose their keys.
#[derive(Debug, Default)]
pub(crate) struct Missed {
    readers: BTreeMap<ReaderName, PossibleLosses>,
    /// The [`PossibleLosses::sweep`] of each reader.
    sweeps: Queues<(i64, u64)>,
    records: usize,
}

impl Missed {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.readers.is_empty()
    }

    #[inline]
    pub(super) fn memory_bytes(&self) -> usize {
        self.records * RECORD_BYTES + self.readers.len() * READER_BYTES
    }

    /// Changes the records of a reader.
    fn edit(&mut self, (set, name): ReaderName, change: impl FnOnce(&mut PossibleLosses)) {
        let mut own = self.readers.remove(&(set, name)).unwrap_or_default();
        self.sweeps.remove(set, (own.sweep(), name));
        self.records -= own.len();
        change(&mut own);
        self.records += own.len();
        if !own.is_empty() {
            self.sweeps.insert(set, (own.sweep(), name));
            self.readers.insert((set, name), own);
        }
    }

    /// Gives the largest readers one record for all keys each, until there are at most so many records.
    fn coarsen(&mut self, most: usize) {
        let large = self.readers.iter().filter(|(_, own)| own.len() > 1);
        let mut sizes: Vec<_> = large.map(|(name, own)| (Reverse(own.len()), *name)).collect();
        sizes.sort_unstable();
        for (_, name) in sizes {
            if self.records <= most {
                return;
            }
            self.edit(name, |own| {
                if let Some(whole) = std::mem::take(own).iter().reduce(PossibleLoss::spanning) {
                    own.insert(PossibleLoss { subject: ALL_KEYS, ..whole });
                }
            });
        }
    }

    /// Forgets the late documents that matter to nothing of a stream set from a time on.
    pub(crate) fn expire(&mut self, set: StreamSetId, time: i64) {
        while let Some((_, name)) = self.sweeps.first(set).filter(|(sweep, _)| *sweep < time) {
            self.edit((set, name), |own| own.expire(time));
        }
    }

    /// Forgets the late documents of the stream sets that are not `kept`.
    pub(crate) fn retain(&mut self, kept: impl Fn(StreamSetId) -> bool) {
        let gone: Vec<ReaderName> = self.readers.keys().copied().filter(|(set, _)| !kept(*set)).collect();
        gone.into_iter().for_each(|name| self.edit(name, |own| *own = PossibleLosses::default()));
        self.sweeps.shrink();
    }

    /// All records, as a section of a saved state.
    pub(crate) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        for ((set, name), own) in &self.readers {
            [*set, *name].into_iter().for_each(|part| writer.write_u64(part));
            writer.length(own.len());
            own.iter().for_each(|record| record.write(&mut writer));
        }
        writer
    }

    /// Reads what [`Missed::save`] wrote.
    pub(crate) fn restore(&mut self, reader: &mut Reader<'_>) -> Read<()> {
        while !reader.is_empty() {
            let (name, records) = ((reader.read_u64()?, reader.read_u64()?), reader.list(PossibleLoss::read)?);
            self.edit(name, |own| records.into_iter().for_each(|record| own.insert(record)));
        }
        Ok(())
    }
}

impl State {
    /// Notes the keys of a late document for the subscriptions that mind it.
    pub(crate) fn note_missed(&mut self, population: &Population, arrived: &Arrived<'_>) {
        let Some(late) = &arrived.lateness else { return };
        let (mut names, from) = (Names::new(population), arrived.time);
        let share = self.settings.state_bytes / STATE_SHARE / RECORD_BYTES;
        let limit = PRECISE.min(share / READER_SHARE).max(1);
        for run in arrived.tuples.chunk_by(|a, b| a.source == b.source) {
            let readers = population.late_readers.get(&run[0].source).into_iter().flat_map(|all| all.keys());
            for reader in readers.filter(|own| own.is_chain || late.sets.contains(&own.set)) {
                let to = from.saturating_add(reader.memory);
                let (to, until) = if reader.memory == i64::MAX {
                    (i64::MAX, i64::MAX)
                } else {
                    (to, to.saturating_add(reader.memory))
                };
                let all = run.iter().flat_map(|tuple| subjects(population, tuple, reader).unwrap_or(vec![ALL_KEYS]));
                self.missed.edit(name_of(&mut names, run[0].source, reader), |own| {
                    for subject in all {
                        let has_room = own.len() < limit || own.find(subject, i64::MIN..=i64::MAX).is_some();
                        let subject = if has_room { subject } else { ALL_KEYS };
                        own.insert_within(PossibleLoss { subject, from, to, until, is_state: false }, limit);
                    }
                });
            }
        }
        if self.missed.records > share {
            self.missed.coarsen(share / 4 * 3);
        }
    }

    /// Whether a late document may have prevented a notification at a time, given the digests of its keys and the values
    /// that it has `compared`, if it is an absence.
    pub(crate) fn has_missed(
        &self,
        population: &Population,
        own: &Subscription,
        (keys, compared): (&[u64], &[Option<Arc<str>>]),
        time: i64,
    ) -> bool {
        let mut names = Names::new(population);
        population.late_readings_of(own).iter().any(|LateReading { source, reader, places }| {
            let Some(records) = self.missed.readers.get(&name_of(&mut names, *source, reader)) else { return false };
            let digest = |place: &usize| {
                if reader.is_reply {
                    Some(compared_digest(compared.get(*place)?.as_deref()))
                } else {
                    keys.get(*place).copied()
                }
            };
            let subject = places.iter().try_fold(ALL_KEYS, |subject, place| Some(extended(subject, digest(place)?)));
            let times = time.saturating_sub(population.memory_of(own) - reader.memory)..=time;
            subject.into_iter().chain([ALL_KEYS]).any(|subject| records.find(subject, times.clone()).is_some())
        })
    }
}
