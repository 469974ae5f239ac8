//! A batch of documents: each is joined in the order of timestamps, and time moves on.

use super::Engine;
use super::attempts::{Occasion, hear_all};
use super::catch_up::catch_up_if_half_full;
use super::outcome::{Outcome, Refusal, Warning};
use super::passing::{Passing, Reach, pass};
use crate::extract::witnesses::Witnesses;
use crate::plan::population::Population;
use crate::state::admission::sources_of;
use crate::state::{Arrived, Settings, stamped};
use crate::time::MOMENTS;

/// A document of a batch.
#[derive(Debug)]
pub struct Message<'a> {
    /// Its number in the batch.
    pub number: u32,
    /// Its stream.
    pub stream: Option<&'a str>,
    /// Its id.
    pub id: &'a str,
    /// Its timestamp, in microseconds of UTC.
    pub time: i64,
    /// The version of the population by which it was taken apart.
    pub version: u64,
    /// When it arrived; `i64::MAX` where nobody asks whether it is ahead of that.
    pub arrival: i64,
    /// What `current-dateTime()` is in the results that it completes.
    pub now: i64,
    /// A hash of its content, or [`UNKNOWN_CONTENT`](crate::state::admission::UNKNOWN_CONTENT).
    pub digest: u64,
    /// What it has to join with.
    pub witnesses: Witnesses<'a>,
}

/// What is wanted of documents.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    /// Whether no notifications are made: what would be one for each different query is counted, except where results go
    /// on.
    pub counts_only: bool,
    /// The most bytes of notifications and results of one document.
    pub output_bytes: u64,
}

/// Publishes the documents of one batch, and takes their witnesses: none makes another late.
pub fn publish(
    population: &Population,
    engine: &mut Engine,
    batch: &mut [Message<'_>],
    wanted: Wanted,
    outcome: &mut Outcome,
) {
    engine.follow(population);
    if let Some(arrival) = batch.iter().map(|message| message.arrival).max() {
        engine.state.watermarks.correct(arrival, engine.state.settings.ahead_us);
    }
    // Whatever order they come in, the answer is the same.
    batch.sort_by(|a, b| (a.time, a.stream, a.id).cmp(&(b.time, b.stream, b.id)));
    // The largest clock, with the number of its document and the time at which that is joined.
    let mut latest: Option<(i64, u32, i64)> = None;
    // Timestamps do not depend on how far the clock has moved within the batch.
    let (before, mut batch) = (engine.state.watermarks.clock(), batch.iter_mut().peekable());
    while let Some(message) = batch.next() {
        if let Some(refusal) = unbelievable(&engine.state.settings, message) {
            outcome.refused.push((message.number, refusal));
            continue;
        }
        let Message { number, stream, id, time, arrival, now, version, digest, .. } = *message;
        let ((time, clock), slot) = (stamped(before, time, arrival), engine.state.watermarks.enter(stream));
        latest = latest.max(Some((clock, number, now)));
        catch_up_if_half_full(population, engine, Occasion { number, time, now, wanted, allowance: 0 }, outcome);
        if engine.make_room(population) {
            outcome.warnings.push(Warning::NearlyFull(id.into()));
        }
        let hold = engine.state.watermarks.least_hold();
        if hold < i64::MAX && !engine.has_room(population, id, &message.witnesses.tuples) {
            engine.state.watermarks.end_holds();
            let moved = engine.state.watermarks.aim();
            outcome.add(move_time(population, engine, moved, (i64::MIN, number, now), wanted));
        }
        // With frontiers, a late reply still ends its absence.
        if !engine.deadlines.frontiers.is_used && engine.state.watermarks.has_ended_hold() {
            engine.state.note_ended_hold(population, clock);
        }
        let lateness = engine.state.lateness(population, slot, time, sources_of(population, &message.witnesses));
        if lateness.is_none() && engine.state.lags(population, time, sources_of(population, &message.witnesses)) {
            outcome.warnings.push(Warning::Lagging(id.into()));
        }
        let Witnesses { tuples, unsearched, doubts } = std::mem::take(&mut message.witnesses);
        let (stream, id) = (stream.map(|name| engine.state.watermarks.shared_name(slot, name)), id.into());
        let arrived = Arrived { stream, id, time, version, digest, slot, lateness, tuples, doubts };
        let next = batch.peek().map(|next| next.time);
        // Timers publish documents that are older than the clock.
        if !population.has_deadlines() {
            engine.state.horizon = engine.state.watermarks.behind(next.map_or(clock, |next| next.min(clock)).min(hold));
        }
        outcome.add(hear_all(population, engine, number, &arrived, now, unsearched, wanted));
        engine.state.horizon = i64::MIN;
        engine.state.watermarks.observe(slot, clock);
        // Time passes as far as that makes no other document of the batch late, so that watches end early.
        if population.has_deadlines() && next.is_some_and(|next| clock < next) {
            let moved = engine.state.watermarks.aim_within_batch(slot, clock);
            outcome.add(move_time(population, engine, moved, (clock, number, now), wanted));
        }
    }
    if let Some(latest) = latest {
        let moved = engine.state.watermarks.aim();
        outcome.add(move_time(population, engine, moved, latest, wanted));
    }
}

/// Fires what is due before the targets of the watermarks, and then moves the watermarks. `moved` is the largest
/// target. The cause is a document, given by its clock, its number and the time at which it is joined.
fn move_time(
    population: &Population,
    engine: &mut Engine,
    moved: Option<i64>,
    (clock, number, now): (i64, u32, i64),
    wanted: Wanted,
) -> Outcome {
    let others = (!engine.state.settings.has_clock).then(|| engine.state.watermarks.passed_everywhere(clock, moved));
    let passing = Passing { reach: Reach::Targets { others }, number, now, limit: usize::MAX, wanted };
    let outcome = pass(population, engine, passing);
    engine.move_watermarks(population);
    outcome
}

/// Why a document's timestamp is not to be believed. Documents that joins make are not asked: theirs is that of one which
/// was heard.
pub(crate) fn unbelievable(settings: &Settings, message: &Message<'_>) -> Option<Refusal> {
    let Message { time, arrival, .. } = *message;
    if !MOMENTS.contains(&time) {
        return Some(Refusal::NoMoment(time));
    }
    let own = message.stream.and_then(|stream| settings.ahead_us_by_stream.get(stream));
    let limit_us = own.copied().unwrap_or(settings.ahead_us);
    (time.saturating_sub(arrival) > limit_us).then_some(Refusal::Ahead { time, arrival, limit_us })
}
