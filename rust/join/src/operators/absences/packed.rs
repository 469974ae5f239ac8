//! Packs waiting left tuples into bytes inside their watches, to save memory.
//!
//! With its document, its values and their table entries, a tuple takes several times the size of its content. So in a
//! large state, a tuple is packed if only one watch without partners needs it. It becomes an ordinary tuple again when
//! a right tuple has one of its values, or when its timer fires. Saved states contain the packed bytes.
//!
//! Without packing, 100,000 orders that wait for their shipments take 1.7 times the memory.

use super::AbsenceOperator;
use super::watches::WatchId;
use crate::collections::number_sets::{NumberSet, SetPool};
use crate::extract::witnesses::Binding;
use crate::ids::{TupleId, ValueId};
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::scratch::RootText;
use crate::state::tuples::documents::name_hash;
use crate::state::tuples::tuple::{BlockRoot, NOT_POSTED, Tuple, TupleCell};
use crate::state::tuples::values::{SET_TAG, Values};
use sardonyx_index::bytes::{Malformed, Read, Reader};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

/// Packing starts when the unpacked tuples exceed this size, or an eighth of the state's limit.
const MAX_UNPACKED_BYTES: usize = 16 << 20;
/// The size of an entry of [`PackedWatches::by_value`].
const ENTRY_BYTES: usize = 16;

/// A `BlockRoot` with the identity of its document.
struct FlatRoot<'f> {
    stream: Option<&'f str>,
    id: &'f str,
    time: i64,
    root: u32,
    /// The XML, and whether it is wrapped. The encoded tag is 0 without a text, 1 for a plain text, and 2 for a wrapped
    /// text.
    text: Option<(&'f str, bool)>,
}

/// A `TupleCell` with the stored form of its value.
pub(super) struct FlatCell<'f> {
    pub(super) operand: u32,
    binding: u32,
    is_posted: bool,
    key: &'f [u8],
}

impl<'f> FlatCell<'f> {
    /// The same value under another operand.
    pub(super) fn under(&self, operand: u32) -> FlatCell<'f> {
        FlatCell { operand, ..*self }
    }
}

/// A self-contained tuple, which refers to no document or value in the state.
pub(super) struct FlatTuple<'f> {
    pub(super) source: SourceId,
    version: u64,
    since: u64,
    roots: SmallVec<FlatRoot<'f>, 2>,
    pub(super) bindings: Vec<Binding>,
    pub(super) cells: SmallVec<FlatCell<'f>, 4>,
}

/// Writes a number in groups of seven bits, the lowest first.
fn write_varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Writes a byte string after its length, whose two lowest bits hold `tag`.
fn write_tagged(bytes: &mut Vec<u8>, tag: u64, content: &[u8]) {
    write_varint(bytes, (content.len() as u64) << 2 | tag);
    bytes.extend(content);
}

fn read_varint(reader: &mut Reader<'_>) -> Read<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = reader.take(1)?[0];
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(Malformed("a number is too long"))
}

fn read_varint_u32(reader: &mut Reader<'_>) -> Read<u32> {
    read_varint(reader)?.try_into().map_err(|_| Malformed("a number is too large"))
}

fn read_tagged<'f>(reader: &mut Reader<'f>) -> Read<(u64, &'f [u8])> {
    let head = read_varint(reader)?;
    Ok((head & 3, reader.take((head >> 2) as usize)?))
}

fn read_tagged_text<'f>(reader: &mut Reader<'f>) -> Read<(u64, &'f str)> {
    let (tag, bytes) = read_tagged(reader)?;
    Ok((tag, std::str::from_utf8(bytes).map_err(|_| Malformed("a text is not UTF-8"))?))
}

impl<'f> FlatTuple<'f> {
    pub(super) fn write(&self) -> Box<[u8]> {
        let mut bytes = Vec::with_capacity(256);
        let head = [self.source.into(), self.version, self.since, self.roots.len() as u64, self.bindings.len() as u64];
        head.into_iter().for_each(|number| write_varint(&mut bytes, number));
        for FlatRoot { stream, id, time, root, text } in &self.roots {
            write_tagged(&mut bytes, stream.is_some().into(), stream.unwrap_or_default().as_bytes());
            write_tagged(&mut bytes, 0, id.as_bytes());
            bytes.extend(time.to_le_bytes());
            write_varint(&mut bytes, (*root).into());
            let (tag, xml) = text.map_or((0, ""), |(xml, is_wrapped)| (1 + u64::from(is_wrapped), xml));
            write_tagged(&mut bytes, tag, xml.as_bytes());
        }
        for Binding { pattern_node, parent, node } in &self.bindings {
            [pattern_node, parent, node].into_iter().for_each(|number| write_varint(&mut bytes, (*number).into()));
        }
        for FlatCell { operand, binding, is_posted, key } in &self.cells {
            [operand, binding].into_iter().for_each(|number| write_varint(&mut bytes, (*number).into()));
            write_tagged(&mut bytes, (*is_posted).into(), key);
        }
        bytes.as_slice().into()
    }

    pub(super) fn read(bytes: &'f [u8]) -> Read<FlatTuple<'f>> {
        let reader = &mut Reader::new(bytes);
        let (source, version, since) = (read_varint_u32(reader)?, read_varint(reader)?, read_varint(reader)?);
        let (roots, bindings) = (read_varint(reader)?, read_varint(reader)?);
        let mut flat =
            FlatTuple { source, version, since, roots: SmallVec::new(), bindings: Vec::new(), cells: SmallVec::new() };
        for _ in 0..roots {
            let ((has_stream, stream), (_, id)) = (read_tagged_text(reader)?, read_tagged_text(reader)?);
            let (time, root, (tag, xml)) = (reader.read_i64()?, read_varint_u32(reader)?, read_tagged_text(reader)?);
            let (stream, text) = ((has_stream > 0).then_some(stream), (tag > 0).then_some((xml, tag == 2)));
            flat.roots.push(FlatRoot { stream, id, time, root, text });
        }
        for _ in 0..bindings {
            let (pattern_node, parent, node) =
                (read_varint_u32(reader)?, read_varint_u32(reader)?, read_varint_u32(reader)?);
            flat.bindings.push(Binding { pattern_node, parent, node });
        }
        while !reader.is_empty() {
            let (operand, binding, (is_posted, key)) =
                (read_varint_u32(reader)?, read_varint_u32(reader)?, read_tagged(reader)?);
            flat.cells.push(FlatCell { operand, binding, is_posted: is_posted > 0, key });
        }
        let mut positions =
            flat.bindings.iter().map(|binding| binding.parent).chain(flat.cells.iter().map(|cell| cell.binding));
        if roots == 0 || bindings == 0 || positions.any(|position| u64::from(position) >= bindings) {
            return Err(Malformed("a tuple refers to nothing"));
        }
        Ok(flat)
    }

    /// Decodes bytes that this process has packed, and which therefore are valid.
    pub(super) fn from_packed(bytes: &'f [u8]) -> FlatTuple<'f> {
        FlatTuple::read(bytes).expect("a tuple that was packed")
    }

    /// Decodes only the source.
    pub(super) fn source_of(bytes: &[u8]) -> SourceId {
        read_varint_u32(&mut Reader::new(bytes)).expect("a tuple that was packed")
    }

    pub(super) fn time(&self) -> i64 {
        self.roots.iter().map(|root| root.time).fold(i64::MIN, i64::max)
    }

    fn hashes(&self) -> impl Iterator<Item = u32> {
        self.cells.iter().filter(|cell| cell.is_posted).map(|cell| xxh3_64(cell.key) as u32)
    }
}

/// The index through which right tuples find the watches with packed tuples. The watches own the bytes.
#[derive(Debug, Default)]
pub(super) struct PackedWatches {
    /// By a 32-bit hash of each compared value. A collision only unpacks a tuple needlessly.
    by_value: BTreeSet<(u32, WatchId)>,
    /// A packed tuple has only the digests of its sets. These clones keep the sets in the pool.
    sets: BTreeMap<WatchId, SmallVec<NumberSet, 2>>,
    pub(super) count: usize,
    bytes: usize,
}

impl PackedWatches {
    pub(super) fn add(&mut self, id: WatchId, flat: &FlatTuple<'_>, pool: &SetPool) -> Box<[u8]> {
        for set in flat.cells.iter().filter_map(|cell| pool.get(cell.key.strip_prefix(&[SET_TAG])?)) {
            self.sets.entry(id).or_default().push(set);
        }
        let bytes = flat.write();
        self.by_value.extend(flat.hashes().map(|hash| (hash, id)));
        (self.count, self.bytes) = (self.count + 1, self.bytes + bytes.len());
        bytes
    }

    pub(super) fn remove<'f>(&mut self, id: WatchId, bytes: &'f [u8]) -> FlatTuple<'f> {
        let flat = FlatTuple::from_packed(bytes);
        self.sets.remove(&id);
        flat.hashes().for_each(|hash| _ = self.by_value.remove(&(hash, id)));
        (self.count, self.bytes) = (self.count - 1, self.bytes - bytes.len());
        flat
    }

    pub(super) fn with_value(&self, key: &[u8]) -> impl Iterator<Item = WatchId> {
        let hash = (self.count > 0).then(|| xxh3_64(key) as u32);
        hash.into_iter().flat_map(|hash| self.by_value.range((hash, 0)..=(hash, WatchId::MAX))).map(|(_, id)| *id)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + (self.by_value.len() + 3 * self.sets.len()) * ENTRY_BYTES
    }
}

impl AbsenceOperator<'_> {
    /// Replaces each value of a packed tuple for whose key `replacement` acquires another value.
    pub(crate) fn replace_packed_values(&mut self, replacement: impl Fn(&mut Values, &[u8]) -> Option<ValueId>) {
        let packed = self.watches.by_id.iter().filter(|(_, watch)| !watch.packed.is_empty());
        for id in packed.map(|(id, _)| id).collect::<Vec<WatchId>>() {
            let (values, bytes) = (&mut self.state.values, &self.watches.by_id[id].packed);
            let replaced: Vec<Option<ValueId>> =
                FlatTuple::from_packed(bytes).cells.iter().map(|cell| replacement(values, cell.key)).collect();
            if replaced.iter().any(Option::is_some) {
                let mut flat = self.watches.packed.remove(id, bytes);
                for (cell, value) in flat.cells.iter_mut().zip(&replaced) {
                    cell.key = value.map_or(cell.key, |value| values.key(value));
                }
                let bytes = self.watches.packed.add(id, &flat, &values.sets);
                drop(flat);
                self.watches.by_id[id].packed = bytes;
            }
            replaced.into_iter().flatten().for_each(|value| values.release(value));
        }
    }

    /// Packs the left tuple of a watch that is its only user, if the state is large. Buckets do not pack, since they
    /// store tuples themselves. Late requests are not packed, since unpacking would give them postings.
    pub(super) fn pack(&mut self, id: WatchId) {
        let watch = &self.watches.by_id[id];
        let is_large = self.state.tuple_bytes() > MAX_UNPACKED_BYTES.min(self.state.settings.state_bytes / 8);
        if !is_large || !watch.partners.is_empty() || self.state.partition.is_some() || self.has_late_request(id) {
            return;
        }
        let (left, tuple) = (watch.left, &self.state.tuples[watch.left]);
        if self.state.is_uncertain(tuple) {
            return; // Uncertainty is recorded by serial, and unpacking assigns a new serial.
        }
        if tuple.roots.iter().any(|root| self.state.shares_text(tuple, root)) {
            return;
        }
        let roots = tuple.roots.iter().map(|root| {
            let (entry, text) = (&self.state.documents[root.document], root.text.as_ref());
            let text = text.map(|text| (&*text.xml, text.is_wrapped));
            FlatRoot { stream: entry.stream.as_deref(), id: &entry.id, time: entry.time, root: root.root, text }
        });
        let cells = tuple.cells.iter().map(|&TupleCell { operand, binding, value, posting: position }| FlatCell {
            operand,
            binding,
            is_posted: position != NOT_POSTED,
            key: self.state.values.key(value),
        });
        let (source, version, bindings) = (tuple.source, tuple.version, tuple.bindings.to_vec());
        let flat =
            FlatTuple { source, version, since: tuple.since, roots: roots.collect(), bindings, cells: cells.collect() };
        self.watches.by_id[id].packed = self.watches.packed.add(id, &flat, &self.state.values.sets);
        drop(flat);
        self.watches.detach(id);
        self.state.remove_tuple(left);
    }

    /// Unpacks the left tuples that may have a value. Those of a hot key stay unpacked, since each further right tuple
    /// would unpack them all again.
    pub(super) fn unpack_with_value(&mut self, population: &Population, value: ValueId) {
        let packed: Vec<WatchId> = self.watches.packed.with_value(self.state.values.key(value)).collect();
        let unpacked: Vec<TupleId> = packed.into_iter().map(|watch| self.unpack(population, watch)).collect();
        if self.state.hot_keys.contains_key(&value) {
            unpacked.into_iter().for_each(|left| self.watches.keep_unpacked(left));
        }
    }

    /// Returns the left tuple of a watch, and unpacks it if necessary. [`Self::release_unpinned`] may pack it again.
    pub(super) fn unpack(&mut self, population: &Population, id: WatchId) -> TupleId {
        let bytes = std::mem::take(&mut self.watches.by_id[id].packed);
        if bytes.is_empty() {
            return self.watches.by_id[id].left;
        }
        // The sets must stay in the pool until the cells refer to them.
        let _sets = self.watches.packed.sets.remove(&id);
        let flat = self.watches.packed.remove(id, &bytes);
        let (time, FlatTuple { source, version, since, roots, bindings, cells }) = (flat.time(), flat);
        let roots = roots.into_iter().map(|FlatRoot { stream, id, time, root, text }| BlockRoot {
            document: self.state.find_or_add_document(stream, id, time, &[]),
            root,
            text: text.map(|(xml, is_wrapped)| RootText { xml: xml.into(), is_wrapped, is_shared: false }),
            name_hash: name_hash(stream, id),
        });
        let roots = roots.collect();
        let cells = cells.into_iter().map(|FlatCell { operand, binding, key, .. }| TupleCell {
            operand,
            binding,
            value: self.state.values.acquire_key(key),
            posting: NOT_POSTED,
        });
        let cells = cells.collect();
        let tuple =
            Tuple { since, ..self.state.restored_tuple(population, source, version, time, roots, bindings, cells) };
        let left = self.state.store_until(population, tuple, i64::MAX);
        self.watches.attach(id, left);
        self.watches.mark_only_pinned(left);
        left
    }
}
