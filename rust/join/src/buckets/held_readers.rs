//! Holds the watermark of a stream set at the first open deadline upstream of it, as a single engine does.
//!
//! A *reader* is a stream set that gets the results of other stream sets, along a chain or through a published stream.
//! The reader's streams may be ahead of those sets. A bucket knows only local deadlines, yet all must agree on the
//! watermarks. So a batch moves a reader no further than the watermarks upstream, and each bucket then reports how far
//! its local deadlines allow the reader to go. The next batch starts by raising the watermark to the minimum of these
//! reports, and fires the reader's deadlines up to there.

use super::alarms::FiringProgress;
use super::partition::shard_of;
use super::plan::PartitionPlan;
use super::{Map, Set};
use crate::engine::Engine;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::time::watermarks::Watermarks;
use std::ops::Range;

/// Each round of [`ring_upstream`] rings so many times as long a span as the round before.
const SPAN_FACTOR: i64 = 16;

/// How far one bucket allows the watermark of a reader to rise.
#[derive(Clone, Copy, Debug)]
pub struct AllowedWatermark {
    pub set: StreamSetId,
    pub watermark: i64,
    /// Whether no document of the batch can have answered a deadline upstream, so that void marks change nothing.
    pub is_certain: bool,
}

/// The readers that one batch holds back, each with the watermark that its streams and inputs allow.
#[derive(Debug, Default)]
pub(super) struct HeldReaders(Vec<AllowedWatermark>);

impl HeldReaders {
    /// The readers whose watermarks are behind their goals. `fed` are the stream sets that get documents in this batch.
    pub(super) fn of(watermarks: &Watermarks, plan: &PartitionPlan, fed: &Set<StreamSetId>) -> HeldReaders {
        let held = watermarks.sets().iter().filter_map(|reader| {
            let goal = watermarks.goal(reader);
            let holders = || reader.upstream.iter().filter(|id| plan.deadline_sets.contains(*id));
            let is_held = watermarks.watermark(reader.id) < goal && holders().next().is_some();
            let is_certain = !holders().any(|id| fed.contains(id));
            is_held.then_some(AllowedWatermark { set: reader.id, watermark: goal, is_certain })
        });
        HeldReaders(held.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn goals(&self) -> Vec<(StreamSetId, i64)> {
        self.0.iter().map(|goal| (goal.set, goal.watermark)).collect()
    }

    /// The readers that may rise further than in this batch. [`ring_upstream`] must have run for their goals.
    pub(super) fn allowed(&self, engine: &mut Engine) -> Vec<AllowedWatermark> {
        let open = engine.first_open_deadlines(|_| i64::MIN);
        let watermarks = &engine.state.watermarks;
        let allowed = self.0.iter().filter_map(|goal| {
            let set = watermarks.set(goal.set)?;
            let watermark = set.upstream.iter().filter_map(|id| open.get(id)).copied().fold(goal.watermark, i64::min);
            (watermarks.target(set)? < watermark).then_some(AllowedWatermark { watermark, ..*goal })
        });
        allowed.collect()
    }
}

/// Loads the key with the first open deadline of each stream set upstream of `readers`, if that is before the reader's
/// time. The deadlines of alarms that have already rung do not end the search, since they may be about to fire.
///
/// An alarm may be left from a deadline that has been answered since, so its key must be loaded to tell. The rounds
/// ring ever longer spans of alarms, so that a stream set that is far behind does not load all its keys.
pub(super) fn ring_upstream(engine: &mut Engine, population: &Population, readers: &[(StreamSetId, i64)]) {
    let State { partition, watermarks, .. } = &mut engine.state;
    let shard = shard_of(partition);
    let mut searched: Map<StreamSetId, Range<i64>> = Map::default();
    for (reader, time) in readers.iter().filter_map(|(id, time)| Some((watermarks.set(*id)?, *time))) {
        for set in reader.upstream.iter().filter(|id| shard.plan.deadline_sets.contains(*id)) {
            let times = searched.entry(*set).or_insert(shard.alarms.rung_of(*set)..time);
            times.end = times.end.max(time);
        }
    }
    searched.retain(|_, times| !times.is_empty());
    let mut span: i64 = 1;
    while !searched.is_empty() {
        let open = engine.first_open_deadlines(|set| searched.get(&set).map_or(i64::MAX, |times| times.start));
        let shard = shard_of(&mut engine.state.partition);
        let mut ends = Vec::new();
        searched.retain(|set, times| {
            let end = open.get(set).map_or(times.end, |due| times.end.min(*due));
            let alarm = shard.first_unrung_alarm(*set).filter(|alarm| *alarm < end);
            ends.extend(alarm.map(|alarm| (*set, alarm.saturating_add(span).min(end))));
            alarm.is_some()
        });
        let keys = shard.ring_alarms(&ends);
        engine.load_keys(population, keys);
        span = span.saturating_mul(SPAN_FACTOR);
    }
}

/// Returns the stream sets upstream of readers whose deadlines before some time have all fired in earlier batches,
/// although their watermarks are behind. Each stream set precedes its readers.
///
/// A loaded key derives these deadlines again. They would keep the readers waiting, so they are fired again, which
/// emits nothing. No deadline is open before the alarms that have rung, unless the batch has `fed` the stream set.
pub(super) fn fired_ahead(
    watermarks: &Watermarks,
    plan: &PartitionPlan,
    fired: &FiringProgress,
    fed: &Set<StreamSetId>,
) -> Vec<(StreamSetId, i64)> {
    let upstream: Set<StreamSetId> = watermarks.sets().iter().flat_map(|set| set.upstream.iter().copied()).collect();
    let has_deadlines = |id: &StreamSetId| plan.deadline_sets.contains(id);
    let mut sets: Vec<_> = watermarks.sets().iter().filter(|set| upstream.contains(&set.id)).collect();
    sets.sort_by_key(|set| set.upstream.len());
    let quiet = sets.into_iter().filter(|set| has_deadlines(&set.id) && !fed.contains(&set.id));
    let rung = |id: &StreamSetId| fired.of(*id).map_or(i64::MIN, |until| until.rung);
    let times = quiet.map(|set| {
        let sources = set.upstream.iter().filter(|id| has_deadlines(id)).chain([&set.id]);
        (set.id, sources.map(rung).fold(fired.rung, i64::min))
    });
    times.filter(|(set, time)| watermarks.watermark(*set).saturating_add(1) < *time).collect()
}
