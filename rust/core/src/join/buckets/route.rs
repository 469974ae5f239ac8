//! From documents to *parcels*: what each bucket gets of them. Parcels for one bucket can be concatenated.

use super::bucket_of;
use super::plan::Plan;
use super::record::{Identity, read_identity, write_identity};
use crate::index::bytes::{Read, Reader, Writer};
use crate::join::Settings;
use crate::join::publish::{Message, Refusal, unbelievable};
use crate::join::saved::write_witnesses;
use crate::join::state::StateFull;
use crate::join::witnesses::{UnitWitness, Witnesses};
use xxhash_rust::xxh3::xxh3_64;

/// This bucket counts the document, and reports it if it is late.
pub(super) const REPORTS: u8 = 1;
/// This bucket runs the document's queries of one block.
pub(super) const HOME: u8 = 2;
/// Other buckets get the document too.
pub(super) const COPIED: u8 = 4;
/// They may find equal results from other tuples.
pub(super) const REPEATS: u8 = 8;
/// Not a document, only a timestamp for the watermark: every bucket gets the largest.
pub(super) const CLOCK: u8 = 16;

const ROUTED_BYTES: usize = 16 << 20;

/// An entry of a parcel. Entries are joined in this order, whatever order the shuffle delivers them in.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry<'p> {
    pub(super) document: Identity<'p>,
    pub(super) witnesses: &'p [u8],
    pub(super) flags: u8,
}

impl<'p> Entry<'p> {
    fn write(&self, writer: &mut Writer) {
        write_identity(writer, self.document);
        writer.block(self.witnesses);
        writer.bytes.push(self.flags);
    }

    pub(super) fn read(reader: &mut Reader<'p>) -> Read<Entry<'p>> {
        Ok(Entry { document: read_identity(reader)?, witnesses: reader.block()?, flags: reader.take(1)?[0] })
    }
}

/// A parcel for each of `buckets` and for the serial bucket, and the documents that are refused.
/// Takes messages until one parcel has `parcel_bytes`, or all have [`ROUTED_BYTES`].
///
/// # Errors
/// The first among the messages.
pub fn route<'m>(
    plan: &Plan,
    settings: &Settings,
    buckets: u32,
    parcel_bytes: usize,
    messages: impl IntoIterator<Item = Read<Message<'m>>>,
) -> Read<(Vec<Vec<u8>>, Refused)> {
    let mut parcels: Vec<Writer> = (0..=buckets).map(|_| Writer::default()).collect();
    let (mut refused, mut targets, mut scratch) = (Vec::new(), Vec::new(), Writer::default());
    // A timestamp that equals the arrival may still be moved, see `State::stamped`.
    let mut latest = [None; 2];
    let (mut total, mut largest) = (0, 0);
    for message in messages {
        let message = message?;
        if let Some(refusal) = unbelievable(settings, &message) {
            refused.push((message.number, refusal));
            continue;
        }
        let Message { number, stream, id, time, arrival, witnesses, .. } = message;
        let clock = &mut latest[usize::from(time == arrival)];
        *clock = Some(time).max(*clock);
        let home = bucket_of(xxh3_64(id.as_bytes()), buckets);
        find_targets(plan, buckets, home, &witnesses, &mut targets);
        let first = targets[0].0;
        let is_copied = targets.iter().any(|(bucket, _)| *bucket != first);
        if is_copied {
            let tuples = targets.iter().filter_map(|(_, tuple)| witnesses.tuples.get(*tuple));
            let (needed, limit) = (tuples.map(copy_bytes).sum(), settings.state_bytes);
            if needed > limit {
                refused.push((number, Refusal::Full(StateFull { needed, limit })));
                continue;
            }
        }
        let repeats = targets.iter().any(|(bucket, _)| ![first, buckets].contains(bucket))
            && witnesses.tuples.iter().any(|tuple| plan.group(false).repeating.contains(&tuple.source));
        for run in targets.chunk_by(|a, b| a.0 == b.0) {
            let bucket = run[0].0;
            let tuples = run.iter().filter_map(|(_, tuple)| witnesses.tuples.get(*tuple));
            scratch.bytes.clear();
            write_witnesses(&mut scratch, tuples, &witnesses.unsearched);
            let flags = [(REPORTS, bucket == first), (HOME, bucket == home), (COPIED, is_copied), (REPEATS, repeats)];
            let flags = flags.into_iter().map(|(flag, is_set)| flag * u8::from(is_set)).sum();
            let entry = Entry { document: (time, stream, id), witnesses: &scratch.bytes, flags };
            entry.write(&mut parcels[bucket as usize]);
            total += scratch.bytes.len() + id.len();
            largest = largest.max(parcels[bucket as usize].bytes.len());
        }
        if largest >= parcel_bytes || total >= ROUTED_BYTES {
            break;
        }
    }
    for time in latest.into_iter().flatten() {
        let entry = Entry { document: (time, None, ""), witnesses: &[], flags: CLOCK };
        parcels.iter_mut().for_each(|parcel| entry.write(parcel));
    }
    Ok((parcels.into_iter().map(|parcel| parcel.bytes).collect(), refused))
}

type Refused = Vec<(u32, Refusal)>;

/// About what one copy of a tuple takes.
fn copy_bytes(tuple: &UnitWitness<'_>) -> usize {
    let values: usize = tuple.values.iter().map(|value| value.value.len() + 16).sum();
    values + size_of_val(&tuple.bindings[..]) + tuple.text.as_ref().map_or(0, |text| text.xml.len())
}

/// Sorted pairs of bucket and tuple index, at least one; `usize::MAX` sends the document without a tuple.
fn find_targets(plan: &Plan, buckets: u32, home: u32, witnesses: &Witnesses<'_>, targets: &mut Vec<(u32, usize)>) {
    let (spread, serial) = (plan.group(false), plan.group(true));
    targets.clear();
    for (index, tuple) in witnesses.tuples.iter().enumerate() {
        for side in spread.sides_of(tuple) {
            match side.keys(tuple) {
                Some(keys) => targets.extend(keys.into_iter().map(|key| (bucket_of(key, buckets), index))),
                None => targets.extend((0..buckets).map(|bucket| (bucket, index))),
            }
        }
        targets.extend(spread.singles.contains(&tuple.source).then_some((home, index)));
        targets.extend(serial.sources.contains_key(&tuple.source).then_some((buckets, index)));
    }
    if !witnesses.unsearched.is_empty() {
        // Both kinds of bucket report their undecided subscriptions.
        targets.extend([(home, usize::MAX), (buckets, usize::MAX)]);
    } else if targets.is_empty() {
        targets.push((home, usize::MAX));
    }
    targets.sort_unstable();
    targets.dedup();
}
