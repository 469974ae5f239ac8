//! Distributes extracted documents to buckets, before Spark's shuffle.
//!
//! A *parcel* is a sequence of entries for one bucket, so parcels can be concatenated. Each witness goes to the buckets
//! of its keys, and to the serial bucket if a join there reads it. Every document also goes to its *home* bucket, which
//! its id chooses. The constants below are the flags of an entry.

use super::bucket_of;
use super::keys::doubt_key;
use super::plan::PartitionPlan;
use super::record::{IdentityRef, read_identity, write_identity};
use crate::engine::outcome::Refusal;
use crate::engine::publish::ExtractedDocument;
use crate::engine::saved::witnesses::write_witnesses;
use crate::engine::screening::check_timestamp;
use crate::extract::value_text::ValueText;
use crate::extract::witnesses::{Witness, Witnesses};
use crate::plan::parts::SourceId;
use crate::state::StateFull;
use crate::state::admission::sources_of;
use crate::state::screening::{StreamSetIds, sets_reading};
use crate::state::settings::Settings;
use crate::time::forms::TimeForm;
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The document's timestamp is only the time of its arrival.
pub(super) const UNDATED: u8 = 1;
/// This is the home bucket, which gets all duplicates of the document. It counts the document, reports it if it is
/// late, and runs the queries of one block.
pub(super) const HOME: u8 = 2;
/// Several buckets join the document.
pub(super) const COPIED: u8 = 4;
/// Several buckets may find the same result from different tuples.
pub(super) const REPEATS: u8 = 8;
/// Not a document, only a timestamp for the watermarks: every bucket gets the smallest and the largest of each stream,
/// for each form of time and each choice of stream sets that read its documents.
pub(super) const CLOCK: u8 = 16;
/// The document was refused for its size, and has only the roots of its tuples. Any bucket may lack it as a partner.
pub(super) const REFUSED: u8 = 32;
/// Not a document: every bucket learns that a root path, which is the entry's `content`, has occurred in a stream.
pub(super) const ROOT_PATH: u8 = 64;

const MAX_ROUTED_BYTES: usize = 16 << 20;

/// One bucket's share of a document. Entries are joined in their derived order, whatever order the shuffle delivers
/// them in.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ParcelEntry<'p> {
    pub(super) document: IdentityRef<'p>,
    /// A hash of the document itself.
    pub(super) digest: u64,
    /// A hash of the witnesses that all buckets get.
    pub(super) content: u64,
    /// A hash of the numbers of those buckets.
    pub(super) route: u64,
    pub(super) witnesses: &'p [u8],
    /// The sources of all the document's witnesses as little-endian numbers, so that all buckets agree on its lateness.
    /// A clock has stream sets instead.
    sources: &'p [u8],
    pub(super) flags: u8,
    pub(super) form: TimeForm,
}

impl<'p> ParcelEntry<'p> {
    fn without_content(document: IdentityRef<'p>, flags: u8) -> ParcelEntry<'p> {
        ParcelEntry {
            document,
            content: 0,
            route: 0,
            witnesses: &[],
            digest: 0,
            sources: &[],
            flags,
            form: TimeForm::Instant,
        }
    }

    pub(super) fn sources(&self) -> impl Iterator<Item = SourceId> {
        self.sources.as_chunks().0.iter().copied().map(u32::from_le_bytes)
    }

    /// The stream sets that read the documents of a clock.
    pub(super) fn stream_sets(&self) -> StreamSetIds {
        self.sources.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect()
    }

    fn write(&self, writer: &mut Writer) {
        write_identity(writer, self.document);
        writer.write_u64(self.content);
        writer.write_u64(self.route);
        writer.block(self.witnesses);
        writer.write_u64(self.digest);
        writer.block(self.sources);
        writer.bytes.extend([self.flags, self.form as u8]);
    }

    pub(super) fn read(reader: &mut Reader<'p>) -> Read<ParcelEntry<'p>> {
        let (document, content, route) = (read_identity(reader)?, reader.read_u64()?, reader.read_u64()?);
        let (witnesses, digest, sources) = (reader.block()?, reader.read_u64()?, reader.block()?);
        let flags = reader.take(1)?[0];
        let form = TimeForm::numbered(reader.take(1)?[0])?;
        Ok(ParcelEntry { document, content, route, witnesses, digest, sources, flags, form })
    }
}

/// The smallest or the largest timestamp of one stream among the routed documents, or one of its root paths.
#[derive(Debug)]
pub struct StreamClock {
    /// Of the clocks with the same key, buckets need only the one with the largest rank.
    pub key: Vec<u8>,
    pub rank: i64,
    /// The entry to append to the parcels of all buckets.
    pub entry: Vec<u8>,
}

#[derive(Debug)]
pub struct Routed {
    /// A parcel for each hash bucket, and one for the serial bucket.
    pub parcels: Vec<Vec<u8>>,
    /// The clocks that all buckets must get.
    pub clocks: Vec<StreamClock>,
    /// The documents that are refused, by number.
    pub refused: Vec<(u32, Refusal)>,
}

/// Routes documents until one parcel has `parcel_bytes`, or all together have `MAX_ROUTED_BYTES`.
///
/// # Errors
/// The first error among `documents`.
pub fn route<'m>(
    plan: &PartitionPlan,
    settings: &Settings,
    buckets: u32,
    parcel_bytes: usize,
    documents: impl IntoIterator<Item = Read<ExtractedDocument<'m>>>,
) -> Read<Routed> {
    let mut parcels: Vec<Writer> = (0..=buckets).map(|_| Writer::default()).collect();
    let (mut refused, mut targets, mut scratch) = (Vec::new(), Vec::new(), Writer::default());
    let mut spans = Vec::new();
    // A timestamp that equals the arrival gets a separate clock, because `effective_times` may still move it.
    let (mut extremes, mut sources) =
        (BTreeMap::<(Option<&str>, bool, u8, TimeForm, StreamSetIds), (i64, i64)>::new(), Writer::default());
    let (mut total, mut largest) = (0, 0);
    let mut root_paths = BTreeSet::new();
    for extracted in documents {
        let mut extracted = extracted?;
        refused.extend(check_timestamp(settings, &mut extracted).map(|refusal| (extracted.number, refusal)));
        let ExtractedDocument { number, stream, id, time, is_undated, arrival, digest, witnesses, .. } = extracted;
        let undated = UNDATED * u8::from(is_undated);
        root_paths.extend(witnesses.root_paths.iter().map(|path| (stream, *path)));
        let form = witnesses.form;
        if !form.is_refused() {
            let sets = sets_reading(plan.population(), sources_of(plan.population(), &witnesses));
            let (earliest, latest) =
                extremes.entry((stream, time == arrival, undated, form, sets)).or_insert((time, time));
            (*earliest, *latest) = (time.min(*earliest), time.max(*latest));
        } else if witnesses.tuples.is_empty() || !plan.population().has_deadlines() {
            continue;
        }
        sources.bytes.clear();
        sources_of(plan.population(), &witnesses).for_each(|source| sources.bytes.extend(source.to_le_bytes()));
        let (document, sources) = ((time, stream, id), &sources.bytes[..]);
        let home = bucket_of(xxh3_64(id.as_bytes()), buckets);
        find_targets(plan, buckets, home, &witnesses, &mut targets);
        let first = targets[0].0;
        let is_copied = targets.iter().any(|(bucket, _)| *bucket != first);
        if is_copied {
            let tuples = targets.iter().filter_map(|(_, tuple)| witnesses.tuples.get(*tuple));
            let (needed, limit) = (tuples.map(copy_bytes).sum(), settings.state_bytes);
            if needed > limit {
                refused.push((number, Refusal::Full(StateFull { needed, limit })));
                if plan.population().has_deadlines() {
                    let witnesses = &encode_roots(&witnesses);
                    let entry =
                        ParcelEntry { witnesses, sources, ..ParcelEntry::without_content(document, REFUSED | undated) };
                    parcels.iter_mut().for_each(|parcel| entry.write(parcel));
                }
                continue;
            }
        }
        let repeats = targets.iter().any(|(bucket, _)| ![first, buckets].contains(bucket))
            && witnesses.tuples.iter().any(|tuple| plan.key_plan(false).repeating_sources.contains(&tuple.source));
        if let Err(position) = targets.binary_search_by_key(&home, |(bucket, _)| *bucket) {
            targets.insert(position, (home, usize::MAX));
        }
        scratch.bytes.clear();
        let mut route = 0;
        for run in targets.chunk_by(|a, b| a.0 == b.0) {
            let (bucket, start) = (run[0].0, scratch.bytes.len());
            let tuples = run.iter().filter_map(|(_, tuple)| witnesses.tuples.get(*tuple));
            write_witnesses(&mut scratch, tuples, &witnesses.unsearched, &witnesses.doubts);
            spans.push((bucket, start..scratch.bytes.len()));
            route = xxh3_64_with_seed(&bucket.to_le_bytes(), route);
        }
        let content = xxh3_64_with_seed(&scratch.bytes, route);
        for (bucket, span) in spans.drain(..) {
            let flags = [(HOME, bucket == home), (COPIED, is_copied), (REPEATS, repeats)];
            let flags = undated + flags.into_iter().map(|(flag, is_set)| flag * u8::from(is_set)).sum::<u8>();
            let entry =
                ParcelEntry { document, content, route, witnesses: &scratch.bytes[span], digest, sources, flags, form };
            entry.write(&mut parcels[bucket as usize]);
            total += entry.witnesses.len() + id.len();
            largest = largest.max(parcels[bucket as usize].bytes.len());
        }
        if largest >= parcel_bytes || total >= MAX_ROUTED_BYTES {
            break;
        }
    }
    let clocks = extremes.into_iter().flat_map(|((stream, is_arrival, undated, form, sets), (earliest, latest))| {
        let sources = &Vec::from_iter(sets.into_iter().flat_map(u64::to_le_bytes));
        [("earliest", earliest, -earliest), ("latest", latest, latest)].map(|(end, time, rank)| {
            let (mut entry, mut key) = (Writer::default(), Writer::default());
            ParcelEntry { sources, form, ..ParcelEntry::without_content((time, stream, ""), CLOCK | undated) }
                .write(&mut entry);
            ParcelEntry { sources, form, ..ParcelEntry::without_content((is_arrival.into(), stream, end), undated) }
                .write(&mut key);
            StreamClock { key: key.bytes, rank, entry: entry.bytes }
        })
    });
    let found = root_paths.into_iter().map(|(stream, content)| {
        let mut entry = Writer::default();
        ParcelEntry { content, ..ParcelEntry::without_content((0, stream, ""), ROOT_PATH) }.write(&mut entry);
        StreamClock { key: entry.bytes.clone(), rank: 0, entry: entry.bytes }
    });
    let clocks = clocks.chain(found).collect();
    Ok(Routed { parcels: parcels.into_iter().map(|parcel| parcel.bytes).collect(), clocks, refused })
}

/// Encodes one bare root for each source of a refused document, from which buckets record a possible loss.
fn encode_roots(witnesses: &Witnesses<'_>) -> Vec<u8> {
    let mut tuples: Vec<Witness<'_>> = Vec::new();
    for Witness { source, bindings, .. } in &witnesses.tuples {
        if tuples.iter().all(|known| known.source != *source) {
            tuples.push(Witness { source: *source, bindings: bindings[..1].into(), values: Vec::new(), text: None });
        }
    }
    let mut writer = Writer::default();
    write_witnesses(&mut writer, tuples.iter(), &[], &[]);
    writer.bytes
}

/// Estimates the size of one copy of a witness.
fn copy_bytes(tuple: &Witness<'_>) -> usize {
    let bytes = |value: &ValueText<'_>| if let ValueText::Set(set) = value { set.memory_bytes() } else { value.len() };
    let values: usize = tuple.values.iter().map(|value| bytes(&value.value) + 16).sum();
    values + size_of_val(&tuple.bindings[..]) + tuple.text.as_ref().map_or(0, |text| text.xml.len())
}

/// Fills `targets` with at least one pair of bucket and witness index, sorted. The index `usize::MAX` sends the
/// document without a witness.
fn find_targets(
    plan: &PartitionPlan,
    buckets: u32,
    home: u32,
    witnesses: &Witnesses<'_>,
    targets: &mut Vec<(u32, usize)>,
) {
    let (hashed, serial) = (plan.key_plan(false), plan.key_plan(true));
    targets.clear();
    for (index, tuple) in witnesses.tuples.iter().enumerate() {
        for side in hashed.sides_of(tuple).filter(|side| side.is_routed) {
            match side.keys(tuple) {
                Some(keys) => targets.extend(keys.into_iter().map(|key| (bucket_of(key, buckets), index))),
                None => targets.extend((0..buckets).map(|bucket| (bucket, index))),
            }
        }
        targets.extend(hashed.single_block_sources.contains(&tuple.source).then_some((home, index)));
        targets.extend(serial.sources.contains_key(&tuple.source).then_some((buckets, index)));
    }
    for doubt in &witnesses.doubts {
        match doubt_key(doubt).filter(|_| !hashed.has_partial_keys) {
            // The home bucket reports the doubt too, so it must count as a copy.
            Some(key) => targets.extend([(bucket_of(key, buckets), usize::MAX), (home, usize::MAX)]),
            None => targets.extend((0..buckets).map(|bucket| (bucket, usize::MAX))),
        }
        targets.extend(serial.sources.contains_key(&doubt.source).then_some((buckets, usize::MAX)));
    }
    if !witnesses.unsearched.is_empty() {
        // Both kinds of bucket report their undecided subscriptions.
        targets.extend([(home, usize::MAX), (buckets, usize::MAX)]);
        if !hashed.deadline_windows.is_empty() {
            // The document may be a partner for any key.
            targets.extend((0..buckets).map(|bucket| (bucket, usize::MAX)));
        }
    } else if targets.is_empty() {
        targets.push((home, usize::MAX));
    }
    targets.sort_unstable();
    targets.dedup();
}
