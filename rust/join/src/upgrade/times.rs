//! Completes the saved watermarks of release 0.5.0 and earlier.

use crate::plan::population::Population;
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::borrow::Cow;

/// Returns watermarks in the current format.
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
        _ if has_beginnings(&mut Reader::new(&saved))? => return Ok(saved),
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

/// Whether anything follows the clocks of streams, the stream sets and the progress of inputs.
fn has_beginnings(reader: &mut Reader<'_>) -> Read<bool> {
    reader.list(|reader| reader.block().and_then(|_| reader.read_i64()))?;
    reader.list(|reader| reader.take(3 * size_of::<u64>()))?;
    reader.list(|reader| reader.option(Reader::block).and_then(|_| reader.take(size_of::<i64>() + 1)))?;
    Ok(!reader.is_empty())
}
