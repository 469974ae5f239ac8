//! Converts the saved watermarks of release 0.7.0 and earlier.

use crate::engine::saved::restore::{SavedHead, SavedTables};
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::time::clocks::{Clocks, NEVER};
use crate::time::position::Position;
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The default `lateness`, which was 0 up to release 0.7.0.
const DEFAULT_LATENESS: i64 = 60_000_000;

/// Returns watermarks in the format of release 0.7.0, or in the later format that they have.
///
/// Release 0.3.0 and earlier saved only the overall `clock`, at which all stream sets then start. Release 0.5.0 and
/// earlier saved no beginnings, so their joins, which have at most `version`, count as having always run.
pub(super) fn complete_watermarks<'b>(
    population: &Population,
    clock: Option<i64>,
    saved: Cow<'b, [u8]>,
    version: u64,
) -> Read<Cow<'b, [u8]>> {
    let (sets, mut writer) = (population.stream_sets().sorted(), Writer::default());
    match clock {
        None if saved.is_empty() => return Ok(saved),
        Some(clock) if saved.is_empty() => {
            // No clocks of streams, the stream sets, and no progress of inputs.
            writer.length(0);
            writer.length(sets.len());
            for (id, _) in &sets {
                writer.write_u64(*id);
                [clock; 2].into_iter().for_each(|time| writer.write_i64(time));
            }
            writer.length(0);
        }
        _ if !SavedTimes::read(&saved)?.rest.is_empty() => return Ok(saved),
        _ => writer.bytes.extend(&*saved),
    }
    let begun = if clock.is_some() { &sets[..] } else { &[] };
    writer.length(begun.len());
    for (id, _) in begun {
        writer.write_u64(*id);
        writer.write_u64(version);
        writer.write_i64(i64::MIN);
    }
    Ok(writer.bytes.into())
}

/// The part that the watermarks of all releases begin with.
struct SavedTimes<'b> {
    /// The name and the clock of each stream.
    streams: Vec<(&'b str, i64)>,
    /// The id, the clock and the time of each stream set, and the offset of that time.
    sets: Vec<(StreamSetId, i64, i64, usize)>,
    /// The bytes after the progress of inputs.
    rest: &'b [u8],
}

impl<'b> SavedTimes<'b> {
    fn read(saved: &'b [u8]) -> Read<SavedTimes<'b>> {
        let mut reader = Reader::new(saved);
        let streams = reader.list(|reader| Ok((reader.text()?, reader.read_i64()?)))?;
        let sets = reader.list(|reader| {
            let (id, clock, offset) = (reader.read_u64()?, reader.read_i64()?, saved.len() - reader.remaining());
            Ok((id, clock, reader.read_i64()?, offset))
        })?;
        reader.list(|reader| reader.option(Reader::block).and_then(|_| reader.take(size_of::<i64>() + 1)))?;
        Ok(SavedTimes { streams, sets, rest: reader.take(reader.remaining())? })
    }

    /// Reads complete watermarks, or returns `None` if they need no conversion.
    fn read_former(saved: &'b [u8]) -> Read<Option<SavedTimes<'b>>> {
        if saved.is_empty() {
            return Ok(None);
        }
        let times = SavedTimes::read(saved)?;
        let mut reader = Reader::new(times.rest);
        reader.list(|reader| reader.take(3 * size_of::<u64>()))?;
        Ok(reader.is_empty().then_some(times))
    }

    /// Replaces the time of each stream set by `watermark(id, time)`, and adds that the origins of times are unknown.
    fn convert(&self, saved: &[u8], clock: Option<i64>, watermark: impl Fn(StreamSetId, i64) -> i64) -> Vec<u8> {
        let (mut writer, mut origins) = (Writer { bytes: saved.to_vec() }, Writer::default());
        for latest in [clock.unwrap_or(NEVER)].into_iter().chain(self.streams.iter().map(|(_, latest)| *latest)) {
            Clocks::of_unknown_origins(latest).write(&mut origins);
        }
        for (id, latest, time, offset) in self.sets.iter().copied() {
            let watermark = watermark(id, time);
            writer.bytes[offset..offset + size_of::<i64>()].copy_from_slice(&watermark.to_le_bytes());
            Position::at(Clocks::of_unknown_origins(latest), watermark).write(&mut origins);
        }
        writer.block(&origins.bytes);
        // No root path is known to have occurred.
        writer.block(&[]);
        writer.bytes
    }
}

/// Whether complete watermarks are those of release 0.7.0 or earlier.
pub(super) fn is_former(saved: &[u8]) -> Read<bool> {
    Ok(SavedTimes::read_former(saved)?.is_some())
}

/// Converts the complete watermarks of a saved state, given the present `lateness`.
///
/// Release 0.7.0 and earlier saved a time, and subtracted the `lateness` of the day, which they did not save. But they
/// remembered exactly the documents from the watermark on, and that bounds it. A setting other than the default is
/// taken to be unchanged, unless the bounds refute that. Otherwise the smallest possible lateness counts, since it
/// repeats no notification.
pub(super) fn convert_state_watermarks(head: &mut SavedHead<'_>, tables: &SavedTables<'_>, lateness: i64) -> Read<()> {
    let Some(times) = SavedTimes::read_former(&head.watermarks)? else { return Ok(()) };
    let clock = head.clock.unwrap_or(NEVER);
    let used = times.sets.iter().filter(|(_, latest, ..)| *latest != NEVER);
    let slowest = used.map(|(_, _, time, _)| *time).fold(clock, i64::min);
    let stream_clocks: BTreeMap<&str, i64> = times.streams.iter().copied().collect();
    let behind = head.seen.iter().map(|((time, stream, _), _)| {
        let own = stream.as_deref().and_then(|name| stream_clocks.get(name));
        own.map_or(slowest, |own| slowest.min(*own)).saturating_sub(*time)
    });
    let least = behind.fold(0, i64::max);
    let seen: BTreeSet<_> = head.seen.iter().map(|((time, stream, id), _)| (*time, stream, id)).collect();
    let is_refuted = tables
        .documents
        .iter()
        .any(|(stream, id, time)| *time >= clock.saturating_sub(lateness) && !seen.contains(&(*time, stream, id)));
    let is_unchanged = (lateness != DEFAULT_LATENESS || least > 0) && !is_refuted;
    let former = if is_unchanged { lateness } else { least.min(lateness) };
    head.watermarks = times.convert(&head.watermarks, head.clock, |_, time| time.saturating_sub(former)).into();
    Ok(())
}

/// Converts the complete watermarks of a bucket. If it has deadlines, `done` gives the former watermark of a stream set.
pub(super) fn convert_bucket_watermarks(
    saved: Cow<'_, [u8]>,
    clock: Option<i64>,
    lateness: i64,
    done: impl Fn(StreamSetId) -> Option<i64>,
) -> Read<Cow<'_, [u8]>> {
    let former = if lateness == DEFAULT_LATENESS { 0 } else { lateness };
    let watermark = |id, time: i64| done(id).map_or(time.saturating_sub(former), |done| done.min(time));
    let converted = SavedTimes::read_former(&saved)?.map(|times| times.convert(&saved, clock, watermark));
    Ok(converted.map_or(saved, Cow::Owned))
}
