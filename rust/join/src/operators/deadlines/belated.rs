//! *Belated* replies: those that come after an advance has reported their absence, and yet are not behind the watermark.
//!
//! A notification is never retracted, so its subscription is warned.

use crate::plan::bounds::Measures;
use crate::plan::parts::OperandId;
use crate::plan::population::Population;
use crate::plan::query::Query;
use crate::plan::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::reported::{AbsenceCodec, ReportedAbsence};
use crate::state::tuple::Tuple;
use crate::state::values::ValueId;
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Only so many absences are remembered, the latest. They take about 10 MB.
const MOST_ABSENCES: usize = 1 << 16;
/// For one value of a reply, so many absences that it does not answer are looked at.
const MOST_MISSES: usize = 64;

/// The rarest hash in the key of an absence, its due time, and a running number.
type Name = (u64, i64, u64);

/// The absences that advances have reported, until the watermark passes them.
#[derive(Debug, Default)]
pub(crate) struct ReportedAbsences {
    by_key: BTreeMap<Name, ReportedAbsence>,
    /// The same, oldest first, each with its stream set.
    order: VecDeque<(Name, StreamSetId)>,
    count: u64,
    /// The subscriptions that have yet to be warned.
    pub(crate) belated: Vec<Arc<str>>,
}

/// A hash of a value that outlasts the value.
pub(super) fn value_hash(state: &State, value: ValueId) -> u64 {
    xxh3_64(state.values.key(value))
}

fn hash_of(operand: OperandId, value: u64) -> u64 {
    xxh3_64_with_seed(&value.to_le_bytes(), operand.into())
}

/// The hashes that a reply to an absence has.
fn key_hashes(population: &Population, query: &Query, absence: &ReportedAbsence) -> impl Iterator<Item = u64> {
    let operands = query.key.edges.iter().map(|edge| population.parts().edges[*edge].right);
    operands.zip(&absence.key).map(|(operand, value)| hash_of(operand, *value))
}

impl ReportedAbsences {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Remembers an absence.
    pub(crate) fn insert(&mut self, population: &Population, state: &State, absence: ReportedAbsence) {
        let query = &population.queries()[absence.query];
        let listed = |hash: &u64| self.listed(*hash, i64::MIN).take(MOST_MISSES).count();
        let Some(rarest) = key_hashes(population, query, &absence).min_by_key(listed) else { return };
        let name = (rarest, absence.due, self.count);
        self.by_key.insert(name, absence);
        self.order.push_back((name, query.stream_set));
        self.count += 1;
        self.expire(state);
    }

    pub(crate) fn save(&self, population: &Population) -> Writer {
        let mut writer = Writer::default();
        if !self.is_empty() {
            let codec = AbsenceCodec::new(population);
            let absences = self.order.iter().filter_map(|(name, _)| self.by_key.get(name));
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

    /// The absences that are listed under a hash, and are due from a time on.
    fn listed(&self, hash: u64, from: i64) -> impl Iterator<Item = (&Name, &ReportedAbsence)> {
        self.by_key.range((hash, from, 0)..=(hash, i64::MAX, u64::MAX))
    }

    fn expire(&mut self, state: &State) {
        while let Some((name @ (_, due, _), set)) = self.order.front().copied()
            && (self.order.len() > MOST_ABSENCES
                || state.watermarks.set(set).is_none()
                || due < state.watermarks.of(set))
        {
            self.order.pop_front();
            self.by_key.remove(&name);
        }
    }

    /// Notes the subscriptions of the absences that a new tuple would have prevented. `WHERE` is not checked, since
    /// the requests are gone.
    pub(crate) fn check(&mut self, population: &Population, state: &State, reply: &Tuple) {
        self.expire(state);
        let hashes = reply.cells.iter().map(|cell| hash_of(cell.operand, value_hash(state, cell.value)));
        let mut hashes: SmallVec<[u64; 4]> = hashes.collect();
        hashes.sort_unstable();
        hashes.dedup();
        let is_answered = |absence: &ReportedAbsence| {
            population.queries().get(absence.query).is_some_and(|query| {
                absence.start.saturating_add(query.key.lower) <= reply.time
                    && !(query.key.is_reflexive && absence.start == reply.time)
                    && key_hashes(population, query, absence).all(|own| hashes.binary_search(&own).is_ok())
                    && Measures::of(reply, None, population.parts(), &state.values).reach(query.key.bounds_of(false))
            })
        };
        let mut answered = Vec::new();
        for hash in &hashes {
            let misses = self.listed(*hash, reply.time).filter(|(name, absence)| {
                let is_hit = is_answered(absence);
                answered.extend(is_hit.then_some(**name));
                !is_hit
            });
            misses.take(MOST_MISSES).for_each(drop);
        }
        for ReportedAbsence { query, versions, .. } in answered.iter().filter_map(|name| self.by_key.remove(name)) {
            let numbers = population.queries().get(query).into_iter().flat_map(|query| &query.subscriptions);
            let all = numbers.map(|number| &population.subscriptions()[*number]);
            self.belated.extend(all.filter(|own| versions.contains(&own.since)).map(|own| own.id.clone()));
        }
    }
}
