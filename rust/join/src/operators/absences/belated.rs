//! Detects *belated* replies, which arrive after their absence was reported and yet are not late.
//!
//! An advance fires deadlines without moving the watermark, so a reply within the window can still follow. A
//! notification is never retracted, so the subscription gets a warning. Detection is best effort, with fixed limits on
//! memory and work.

use crate::ids::ValueId;
use crate::plan::parts::OperandId;
use crate::plan::patterns::bounds::Measures;
use crate::plan::population::Population;
use crate::plan::query::Query;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::results::reported_absence::{AbsenceCodec, ReportedAbsence};
use crate::state::tuples::tuple::Tuple;
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Only the latest absences are remembered. This many take about 10 MB.
const MAX_ABSENCES: usize = 1 << 16;
/// The search for one value of a reply ends after this many absences that the reply does not answer.
const MAX_MISSES: usize = 64;

/// The rarest hash in the key of an absence, its due time, and a sequence number.
type AbsenceKey = (u64, i64, u64);

/// The absences that advances have reported, until the watermark passes them. The engine adds them as they fire, and
/// checks each new tuple against them.
#[derive(Debug, Default)]
pub(crate) struct ReportedAbsences {
    by_key: BTreeMap<AbsenceKey, ReportedAbsence>,
    /// The keys of `by_key`, oldest first. An answered absence stays here until it expires.
    order: VecDeque<(AbsenceKey, StreamSetId)>,
    next_sequence: u64,
    /// The subscriptions that have yet to be warned.
    pub(crate) belated: Vec<Arc<str>>,
}

/// A hash that stays valid after the value's id has been freed.
pub(super) fn value_hash(state: &State, value: ValueId) -> u64 {
    xxh3_64(state.values.key(value))
}

fn operand_value_hash(operand: OperandId, value: u64) -> u64 {
    xxh3_64_with_seed(&value.to_le_bytes(), operand.into())
}

/// Returns the hashes of operand and value that a reply to the absence must have.
fn key_hashes(population: &Population, query: &Query, absence: &ReportedAbsence) -> impl Iterator<Item = u64> {
    let operands = query.key.edges.iter().map(|edge| population.parts().edges[*edge].right);
    operands.zip(&absence.key).map(|(operand, value)| operand_value_hash(operand, *value))
}

impl ReportedAbsences {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Lists an absence under its rarest value. One value is enough, since a reply must have all of them.
    pub(crate) fn insert(&mut self, population: &Population, state: &State, absence: ReportedAbsence) {
        let query = &population.queries()[absence.query];
        let listed = |hash: &u64| self.listed_under(*hash, i64::MIN).take(MAX_MISSES).count();
        let Some(rarest) = key_hashes(population, query, &absence).min_by_key(listed) else { return };
        let key = (rarest, absence.due, self.next_sequence);
        self.by_key.insert(key, absence);
        self.order.push_back((key, query.stream_set));
        self.next_sequence += 1;
        self.expire(state);
    }

    pub(crate) fn save(&self, population: &Population) -> Writer {
        let mut writer = Writer::default();
        if !self.is_empty() {
            let codec = AbsenceCodec::new(population);
            let absences = self.order.iter().filter_map(|(key, _)| self.by_key.get(key));
            absences.for_each(|absence| codec.write(&mut writer, absence));
        }
        writer
    }

    pub(crate) fn restore(&mut self, population: &Population, state: &State, reader: &mut Reader<'_>) -> Read<()> {
        let codec = AbsenceCodec::new(population);
        while !reader.is_empty() {
            codec.read(reader)?.into_iter().for_each(|absence| self.insert(population, state, absence));
        }
        Ok(())
    }

    /// Returns the absences under `hash` that are due at `from` or later.
    fn listed_under(&self, hash: u64, from: i64) -> impl Iterator<Item = (&AbsenceKey, &ReportedAbsence)> {
        self.by_key.range((hash, from, 0)..=(hash, i64::MAX, u64::MAX))
    }

    fn expire(&mut self, state: &State) {
        while let Some((key @ (_, due, _), set)) = self.order.front().copied()
            && (self.order.len() > MAX_ABSENCES
                || state.watermarks.set(set).is_none()
                || due < state.watermarks.settled(set))
        {
            self.order.pop_front();
            self.by_key.remove(&key);
        }
    }

    /// Queues a warning for each absence that `reply` would have prevented. `WHERE` is not checked, since the requests
    /// are gone.
    pub(crate) fn check_reply(&mut self, population: &Population, state: &State, reply: &Tuple) {
        self.expire(state);
        let hashes = reply.cells.iter().map(|cell| operand_value_hash(cell.operand, value_hash(state, cell.value)));
        let mut hashes: SmallVec<u64, 4> = hashes.collect();
        hashes.sort_unstable();
        hashes.dedup();
        let is_answered = |absence: &ReportedAbsence| {
            population.queries().get(absence.query).is_some_and(|query| {
                absence.request_time.saturating_add(query.key.min_gap) <= reply.time
                    && !(query.key.is_reflexive && absence.request_time == reply.time)
                    && key_hashes(population, query, absence).all(|hash| hashes.binary_search(&hash).is_ok())
                    && Measures::of(reply, None, population.parts(), &state.values).reach(query.key.bounds_of(false))
            })
        };
        let mut answered = Vec::new();
        for hash in &hashes {
            let misses = self.listed_under(*hash, reply.time).filter(|(key, absence)| {
                let is_hit = is_answered(absence);
                answered.extend(is_hit.then_some(**key));
                !is_hit
            });
            misses.take(MAX_MISSES).for_each(drop);
        }
        for ReportedAbsence { query, versions, .. } in answered.iter().filter_map(|key| self.by_key.remove(key)) {
            let numbers = population.queries().get(query).into_iter().flat_map(|query| &query.subscriptions);
            let subscriptions = numbers.map(|number| &population.subscriptions()[*number]);
            self.belated.extend(
                subscriptions
                    .filter(|subscription| versions.contains(&subscription.since))
                    .map(|subscription| subscription.id.clone()),
            );
        }
    }
}
