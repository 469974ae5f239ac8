//! Joins a batch of extracted documents in the order of their timestamps, and then moves time.
//!
//! A document's *clock* is the time to which it moves its stream: its timestamp, but no later than its arrival. If the
//! state is too full for a document, all holds end first, so that watermarks can move and free memory.

use super::Engine;
use super::attempts::{Trigger, process_document};
use super::catch_up::catch_up_if_half_full;
use super::firing::{FiringScope, TimerRun, fire_timers_into};
use super::outcome::{Outcome, Warning};
use super::prefetch::{PREFETCH_DOCUMENTS, prefetch_documents};
use super::screening::screen;
use crate::extract::witnesses::Witnesses;
use crate::plan::population::Population;
use crate::state::admission::{ArrivedDocument, sources_of};
use crate::time::clocks::TimeOrigin;
use crate::time::timestamps::effective_times;

/// Undated documents are kept for a first dated one while the state has at most this fraction of its limit.
const SMALL_STATE_DIVISOR: usize = 16;

/// A document after extraction, which is all that the engine sees of it.
#[derive(Debug)]
pub struct ExtractedDocument<'a> {
    /// The position in the batch.
    pub number: u32,
    pub stream: Option<&'a str>,
    pub id: &'a str,
    pub time: i64,
    /// Whether the timestamp is only the time of arrival.
    pub is_undated: bool,
    /// The population version with which the document was extracted.
    pub version: u64,
    /// The wall-clock time of arrival. `i64::MAX` disables the check for future timestamps.
    pub(crate) arrival: i64,
    /// The value of `current-dateTime()` in the document's results.
    pub(crate) now: i64,
    /// A hash of the content, XORed with `place`; or `UNKNOWN_CONTENT`.
    pub(crate) digest: u64,
    /// A hash of the path of the file after which the document is named, or 0.
    pub(crate) place: u64,
    pub witnesses: Witnesses<'a>,
}

#[derive(Clone, Copy, Debug)]
pub struct OutputOptions {
    /// Whether to count results, once for each query, instead of building notifications. Chains and derived streams
    /// still get their results.
    pub counts_only: bool,
    /// The limit on the notifications and results of one document.
    pub output_bytes: u64,
}

/// Joins one batch, and consumes its witnesses. No document of a batch makes another late.
pub(crate) fn publish(
    population: &Population,
    engine: &mut Engine,
    batch: &mut [ExtractedDocument<'_>],
    output: OutputOptions,
    outcome: &mut Outcome,
) {
    let logged = engine.log_batch(population, batch, output, outcome);
    engine.sync_with(population);
    let stream_set_count = engine.state.watermarks.sets().len();
    engine.state.watermarks.beginnings.prune(population, stream_set_count);
    if let Some(arrival) = batch.iter().map(|document| document.arrival).max() {
        engine.state.watermarks.clamp_to_present(arrival, engine.state.settings.ahead_us);
    }
    engine.state.watermarks.find_paths(
        batch.iter().flat_map(|document| document.witnesses.root_paths.iter().map(|path| (document.stream, *path))),
    );
    let batch = screen(population, &mut engine.state, batch, outcome);
    // Sorting makes the answer independent of the order within the batch. It is stable, so that the same document is
    // the original of its revisions whatever the batches are.
    batch.sort_by(|a, b| (a.time, a.stream, a.id).cmp(&(b.time, b.stream, b.id)));
    // The largest clock, with the `number` and `now` of its document.
    let mut latest: Option<(i64, u32, i64)> = None;
    // Undated documents are stamped with the clock from before the batch, so that they do not depend on each other.
    let before = engine.state.watermarks.clock();
    for position in 0..batch.len() {
        if batch.len() > 1 && position.is_multiple_of(PREFETCH_DOCUMENTS) {
            prefetch_documents(population, engine, &batch[position..batch.len().min(position + PREFETCH_DOCUMENTS)]);
        }
        let next = batch.get(position + 1).map(|next| next.time);
        let document = &mut batch[position];
        let ExtractedDocument { number, stream, id, time, is_undated, arrival, now, version, digest, place, .. } =
            *document;
        let ((time, clock), slot) =
            (effective_times(before, time, arrival), engine.state.watermarks.register_stream(stream));
        latest = latest.max(Some((clock, number, now)));
        engine.state.watermarks.gather();
        if is_undated {
            engine.state.watermarks.saves_room =
                engine.memory_bytes() > engine.state.settings.state_bytes / SMALL_STATE_DIVISOR;
        } else {
            engine.state.watermarks.expect_dated(slot, clock);
        }
        catch_up_if_half_full(population, engine, Trigger { number, time, now, output, allowance: 0 }, outcome);
        if engine.make_room(population) {
            outcome.warnings.push(Warning::NearlyFull(id.into()));
        }
        let hold = engine.state.watermarks.min_hold();
        let is_lagging = is_undated && engine.state.watermarks.lagging().next().is_some();
        if (hold < i64::MAX || is_lagging) && !engine.has_room(population, id, &document.witnesses.tuples) {
            if is_lagging {
                engine.state.watermarks.end_lags(population, None);
            }
            engine.state.watermarks.end_holds();
            engine.state.watermarks.choose_targets();
            move_time(population, engine, (number, now), output, outcome);
        }
        // With frontiers, absences wait for their replies even after a hold has ended.
        if !engine.absences.waiting.frontiers.is_used && engine.state.watermarks.has_ended_hold() {
            engine.state.record_ended_hold(population, clock);
        }
        let lateness = engine.state.lateness(population, slot, time, sources_of(population, &document.witnesses));
        let Witnesses { tuples, unsearched, doubts, cost, form, .. } = std::mem::take(&mut document.witnesses);
        engine.state.add_work(cost);
        let (stream, id) = (stream.map(|name| engine.state.watermarks.shared_name(slot, name)), id.into());
        let arrived = ArrivedDocument {
            stream,
            id,
            time,
            version,
            digest,
            place,
            slot,
            lateness,
            witnesses: tuples,
            doubts,
            form,
        };
        if population.has_deadlines() {
            engine.state.watermarks.record_beginning(slot, clock, version);
        } else if !is_undated {
            // With deadlines, no tuple can be dropped early, because timers publish documents that are older than the
            // clock. An undated document may move no watermark.
            engine.state.horizon =
                engine.state.watermarks.minus_lateness(next.map_or(clock, |next| next.min(clock)).min(hold));
        }
        outcome.add(process_document(population, engine, number, &arrived, now, unsearched, output));
        engine.state.horizon = i64::MIN;
        if arrived.lateness.is_some() {
            engine.expire_late_tuples(population, slot);
        }
        if is_undated {
            engine.state.watermarks.observe(slot, clock, TimeOrigin::Arrival);
            engine.state.watermarks.end_lags(population, Some(engine.state.settings.hold_timeout_us));
        } else {
            // Unlike `arrival`, `now` is the same in a replay. It lacks only the time that advances have let pass.
            let arrival = now.max(engine.advanced_until).min(arrival);
            engine.state.watermarks.observe(slot, clock, TimeOrigin::Stated { arrival });
        }
        // Time passes as far as that makes no other document of the batch late, so that the state is freed early.
        if next.is_some_and(|next| clock < next) {
            engine.state.watermarks.choose_targets_within_batch(slot, clock);
            move_time(population, engine, (number, now), output, outcome);
        }
    }
    if let Some((_, number, now)) = latest {
        engine.state.watermarks.choose_targets();
        move_time(population, engine, (number, now), output, outcome);
    }
    engine.close_entry(logged, outcome);
}

/// Fires the timers before the targets of the watermarks, and then moves the watermarks. The pair describes the
/// document that causes the move.
fn move_time(
    population: &Population,
    engine: &mut Engine,
    (number, now): (u32, i64),
    output: OutputOptions,
    outcome: &mut Outcome,
) {
    let run = TimerRun { scope: FiringScope::Targets, number, now, limit: usize::MAX, output };
    fire_timers_into(population, engine, &run, outcome);
    engine.move_watermarks(population);
}
