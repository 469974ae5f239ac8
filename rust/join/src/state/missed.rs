//! The late documents that may have prevented a notification of a quiet period, or of a condition on a window.

use super::doubts::{Doubt, Doubts, PRECISE};
use super::{Arrived, State};
use crate::extract::witnesses::UnitWitness;
use crate::plan::late_readers::LateReader;
use crate::plan::names::Names;
use crate::plan::parts::{OperandId, Reading, SourceId};
use crate::plan::population::Population;
use crate::plan::query::Subscription;
use crate::plan::whole::whole_texts;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// What a doubt takes, in a B-tree whose nodes are half full.
const DOUBT_BYTES: usize = 2 * (size_of::<Doubt>() + 16);
/// These doubts take about one part in so many of a state at most.
const STATE_SHARE: usize = 8;
/// A tuple with more combinations of key values concerns all keys.
const COMBINATIONS: usize = 256;

/// A hash of the values of a subscription's keys. Saved states hold it.
pub(crate) type KeyDigest = u64;

/// The digest of no values, which stands for all keys.
pub(crate) const ALL_KEYS: KeyDigest = 0;

fn extended(digest: KeyDigest, text: &str) -> KeyDigest {
    xxh3_64_with_seed(text.as_bytes(), digest)
}

/// The digest of some keys, given as one whole value.
pub(crate) fn key_digest(values: &str) -> KeyDigest {
    whole_texts(values).fold(ALL_KEYS, extended)
}

/// The digests of the keys that a tuple may have; None if they are too many.
fn digests(population: &Population, tuple: &UnitWitness<'_>, keys: &[OperandId]) -> Option<Vec<KeyDigest>> {
    keys.iter().try_fold(vec![ALL_KEYS], |digests, operand| {
        let is_whole = matches!(population.parts().operands[*operand].reading, Reading::Whole(_));
        let values = tuple.values.iter().filter(|own| own.operand == *operand).map(|own| &*own.value);
        let texts: BTreeSet<&str> =
            values.map(|value| if is_whole { whole_texts(value).next().unwrap_or_default() } else { value }).collect();
        (digests.len() * texts.len() <= COMBINATIONS)
            .then(|| texts.iter().flat_map(|text| digests.iter().map(move |own| extended(*own, text))).collect())
    })
}

/// What a reader of a pattern is called in every population.
fn name_of(names: &mut Names<'_>, source: SourceId, reader: &LateReader) -> u64 {
    let seed = reader.set.unwrap_or_default() ^ u64::from(reader.is_endless);
    let name = xxh3_64_with_seed(&names.source(source), seed);
    reader.keys.iter().fold(name, |name, operand| xxh3_64_with_seed(&names.operand(*operand), name))
}

fn subject(reader: u64, key: KeyDigest) -> u64 {
    xxh3_64_with_seed(&key.to_le_bytes(), reader)
}

impl State {
    #[inline]
    pub(super) fn missed_bytes(&self) -> usize {
        self.missed.len() * DOUBT_BYTES
    }

    /// Notes the keys of a late document for the subscriptions that mind it.
    pub(crate) fn note_missed(&mut self, population: &Population, arrived: &Arrived<'_>) {
        let Some(late) = &arrived.lateness else { return };
        let (mut names, from) = (Names::new(population), arrived.time);
        let limit = PRECISE.min(self.settings.state_bytes / STATE_SHARE / DOUBT_BYTES);
        for run in arrived.tuples.chunk_by(|a, b| a.source == b.source) {
            let readers = population.late_readers.get(&run[0].source).into_iter().flatten();
            for (reader, memories) in readers.filter(|(own, _)| own.set.is_none_or(|set| late.sets.contains(&set))) {
                let name = name_of(&mut names, run[0].source, reader);
                let until = from.saturating_add(memories.longest().unwrap_or(0));
                // Endless doubts of one key overlap, and so become one.
                let to = if reader.is_endless { i64::MAX } else { from };
                for tuple in run {
                    let keys = digests(population, tuple, &reader.keys).filter(|_| self.missed.len() < limit / 2);
                    for key in keys.unwrap_or_else(|| vec![ALL_KEYS]) {
                        let doubt = Doubt { subject: subject(name, key), from, to, until, is_state: false };
                        self.missed.insert_within(doubt, limit);
                    }
                }
            }
        }
    }

    /// Whether a late document may have prevented a notification with a key at a time.
    pub(crate) fn has_missed(&self, population: &Population, own: &Subscription, key: KeyDigest, time: i64) -> bool {
        let (mut names, times) = (Names::new(population), time.saturating_sub(population.memory_of(own))..=time);
        population.late_readers_of(own).iter().any(|(source, reader)| {
            let name = name_of(&mut names, *source, reader);
            [key, ALL_KEYS].into_iter().any(|key| self.missed.find(subject(name, key), times.clone()).is_some())
        })
    }

    /// Forgets the late documents that matter to nothing from a time on.
    pub(crate) fn expire_missed(&mut self, population: &Population, time: i64) {
        if population.late_readers.is_empty() {
            self.missed = Doubts::default();
        }
        self.missed.expire(time);
    }
}
