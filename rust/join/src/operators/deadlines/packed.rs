//! Left tuples that only wait, packed into their watches.
//!
//! A tuple takes several times more than its content, with its document, its values and their entries in tables. So in a
//! large state, a tuple that nothing needs but one watch without partners is packed into bytes. It becomes an ordinary
//! tuple again when a right tuple has one of its values, or when its timer fires. Saved states hold these bytes.

use super::Watching;
use super::watches::WatchId;
use crate::extract::witnesses::Binding;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::scratch::RootText;
use crate::state::name_hash;
use crate::state::tuple::{Cell, NOT_POSTED, Part, Tuple};
use crate::state::values::{TupleId, ValueId};
use sardonyx_index::bytes::{Malformed, Read, Reader};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

/// Tuples are packed while the others take more than so many bytes, or more than an eighth of the state's limit.
const UNPACKED_BYTES: usize = 16 << 20;
/// What an entry of [`Packed::by_value`] takes.
const ENTRY_BYTES: usize = 16;

/// A [`Part`] with its document.
pub(super) struct FlatPart<'f> {
    stream: Option<&'f str>,
    id: &'f str,
    time: i64,
    root: u32,
    /// The text, and whether it is wrapped.
    text: Option<(&'f str, bool)>,
}

/// A [`Cell`] with its value.
pub(super) struct FlatCell<'f> {
    pub(super) operand: u32,
    binding: u32,
    is_posted: bool,
    key: &'f [u8],
}

/// A tuple that refers to nothing in a state.
pub(super) struct Flat<'f> {
    pub(super) source: SourceId,
    version: u64,
    since: u64,
    parts: SmallVec<[FlatPart<'f>; 2]>,
    pub(super) bindings: Vec<Binding>,
    pub(super) cells: SmallVec<[FlatCell<'f>; 4]>,
}

/// Writes a number in groups of seven bits, the lowest first.
fn put(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Writes some bytes behind their length and a small `tag`.
fn put_tagged(bytes: &mut Vec<u8>, tag: u64, content: &[u8]) {
    put(bytes, (content.len() as u64) << 2 | tag);
    bytes.extend(content);
}

fn get(reader: &mut Reader<'_>) -> Read<u64> {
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

fn get_small(reader: &mut Reader<'_>) -> Read<u32> {
    get(reader)?.try_into().map_err(|_| Malformed("a number is too large"))
}

fn get_tagged<'f>(reader: &mut Reader<'f>) -> Read<(u64, &'f [u8])> {
    let head = get(reader)?;
    Ok((head & 3, reader.take((head >> 2) as usize)?))
}

fn get_text<'f>(reader: &mut Reader<'f>) -> Read<(u64, &'f str)> {
    let (tag, bytes) = get_tagged(reader)?;
    Ok((tag, std::str::from_utf8(bytes).map_err(|_| Malformed("a text is not UTF-8"))?))
}

impl<'f> Flat<'f> {
    pub(super) fn write(&self) -> Box<[u8]> {
        let mut bytes = Vec::with_capacity(256);
        let head = [self.source.into(), self.version, self.since, self.parts.len() as u64, self.bindings.len() as u64];
        head.into_iter().for_each(|number| put(&mut bytes, number));
        for FlatPart { stream, id, time, root, text } in &self.parts {
            put_tagged(&mut bytes, stream.is_some().into(), stream.unwrap_or_default().as_bytes());
            put_tagged(&mut bytes, 0, id.as_bytes());
            bytes.extend(time.to_le_bytes());
            put(&mut bytes, (*root).into());
            let (tag, xml) = text.map_or((0, ""), |(xml, is_wrapped)| (1 + u64::from(is_wrapped), xml));
            put_tagged(&mut bytes, tag, xml.as_bytes());
        }
        for Binding { definition, parent, node } in &self.bindings {
            [definition, parent, node].into_iter().for_each(|number| put(&mut bytes, (*number).into()));
        }
        for FlatCell { operand, binding, is_posted, key } in &self.cells {
            [operand, binding].into_iter().for_each(|number| put(&mut bytes, (*number).into()));
            put_tagged(&mut bytes, (*is_posted).into(), key);
        }
        bytes.as_slice().into()
    }

    pub(super) fn read(bytes: &'f [u8]) -> Read<Flat<'f>> {
        let reader = &mut Reader::new(bytes);
        let (source, version, since) = (get_small(reader)?, get(reader)?, get(reader)?);
        let (parts, bindings) = (get(reader)?, get(reader)?);
        let mut flat =
            Flat { source, version, since, parts: SmallVec::new(), bindings: Vec::new(), cells: SmallVec::new() };
        for _ in 0..parts {
            let ((has_stream, stream), (_, id)) = (get_text(reader)?, get_text(reader)?);
            let (time, root, (tag, xml)) = (reader.read_i64()?, get_small(reader)?, get_text(reader)?);
            let (stream, text) = ((has_stream > 0).then_some(stream), (tag > 0).then_some((xml, tag == 2)));
            flat.parts.push(FlatPart { stream, id, time, root, text });
        }
        for _ in 0..bindings {
            let (definition, parent, node) = (get_small(reader)?, get_small(reader)?, get_small(reader)?);
            flat.bindings.push(Binding { definition, parent, node });
        }
        while !reader.is_empty() {
            let (operand, binding, (is_posted, key)) = (get_small(reader)?, get_small(reader)?, get_tagged(reader)?);
            flat.cells.push(FlatCell { operand, binding, is_posted: is_posted > 0, key });
        }
        let mut places = flat.bindings.iter().map(|own| own.parent).chain(flat.cells.iter().map(|cell| cell.binding));
        if parts == 0 || bindings == 0 || places.any(|place| u64::from(place) >= bindings) {
            return Err(Malformed("a tuple refers to nothing"));
        }
        Ok(flat)
    }

    /// The tuple in bytes that [`Flat::write`] has made in this process.
    pub(super) fn of(bytes: &'f [u8]) -> Flat<'f> {
        Flat::read(bytes).expect("a tuple that was packed")
    }

    /// The source of such a tuple.
    pub(super) fn source_of(bytes: &[u8]) -> SourceId {
        get_small(&mut Reader::new(bytes)).expect("a tuple that was packed")
    }

    /// The timestamp.
    pub(super) fn time(&self) -> i64 {
        self.parts.iter().map(|part| part.time).fold(i64::MIN, i64::max)
    }

    fn hashes(&self) -> impl Iterator<Item = u32> {
        self.cells.iter().filter(|cell| cell.is_posted).map(|cell| xxh3_64(cell.key) as u32)
    }
}

/// The watches whose left tuples are packed.
#[derive(Debug, Default)]
pub(super) struct Packed {
    /// By the hashes of the values that equalities compare.
    by_value: BTreeSet<(u32, WatchId)>,
    pub(super) count: usize,
    bytes: usize,
}

impl Packed {
    pub(super) fn add(&mut self, id: WatchId, flat: &Flat<'_>) -> Box<[u8]> {
        let bytes = flat.write();
        self.by_value.extend(flat.hashes().map(|hash| (hash, id)));
        (self.count, self.bytes) = (self.count + 1, self.bytes + bytes.len());
        bytes
    }

    pub(super) fn remove<'f>(&mut self, id: WatchId, bytes: &'f [u8]) -> Flat<'f> {
        let flat = Flat::of(bytes);
        flat.hashes().for_each(|hash| _ = self.by_value.remove(&(hash, id)));
        (self.count, self.bytes) = (self.count - 1, self.bytes - bytes.len());
        flat
    }

    /// The watches that may have a value, given by its key.
    pub(super) fn with_value(&self, key: &[u8]) -> impl Iterator<Item = WatchId> {
        let hash = (self.count > 0).then(|| xxh3_64(key) as u32);
        hash.into_iter().flat_map(|hash| self.by_value.range((hash, 0)..=(hash, WatchId::MAX))).map(|(_, id)| *id)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.by_value.len() * ENTRY_BYTES
    }
}

impl Watching<'_> {
    /// Packs the left tuple of a watch that alone needs it, if that is worth while. A bucket stores its tuples itself,
    /// and a late request would be in postings once it is unpacked.
    pub(super) fn pack(&mut self, id: WatchId) {
        let watch = &self.watches.all[id];
        let is_large = self.state.tuple_bytes() > UNPACKED_BYTES.min(self.state.settings.state_bytes / 8);
        if !is_large || !watch.partners.is_empty() || self.state.partition.is_some() || self.is_listed_late(id) {
            return;
        }
        let (left, tuple) = (watch.left, &self.state.tuples[watch.left]);
        if self.state.is_uncertain(tuple) {
            return; // that is noted under its serial
        }
        let parts = tuple.parts.iter().map(|part| {
            let (entry, text) = (&self.state.documents[part.document], part.text.as_ref());
            let text = text.map(|text| (&*text.xml, text.is_wrapped));
            FlatPart { stream: entry.stream.as_deref(), id: &entry.id, time: entry.time, root: part.root, text }
        });
        let cells = tuple.cells.iter().map(|&Cell { operand, binding, value, place }| FlatCell {
            operand,
            binding,
            is_posted: place != NOT_POSTED,
            key: self.state.values.key(value),
        });
        let (source, version, bindings) = (tuple.source, tuple.version, tuple.bindings.to_vec());
        let flat =
            Flat { source, version, since: tuple.since, parts: parts.collect(), bindings, cells: cells.collect() };
        self.watches.all[id].packed = self.watches.packed.add(id, &flat);
        drop(flat);
        self.watches.detach(id);
        self.state.expire(left);
    }

    /// Unpacks the left tuples that may have a value. Those of a frequent value stay unpacked, since each further right
    /// tuple would unpack them all again.
    pub(super) fn unpack_holders(&mut self, population: &Population, value: ValueId) {
        let packed: Vec<WatchId> = self.watches.packed.with_value(self.state.values.key(value)).collect();
        let unpacked: Vec<TupleId> = packed.into_iter().map(|watch| self.unpack(population, watch)).collect();
        if self.state.frequent.contains_key(&value) {
            unpacked.into_iter().for_each(|left| self.watches.keep_unpacked(left));
        }
    }

    /// Makes sure that the left tuple of a watch is not packed, until [`Watching::release_unpinned`].
    pub(super) fn unpack(&mut self, population: &Population, id: WatchId) -> TupleId {
        let bytes = std::mem::take(&mut self.watches.all[id].packed);
        if bytes.is_empty() {
            return self.watches.all[id].left;
        }
        let flat = self.watches.packed.remove(id, &bytes);
        let (time, Flat { source, version, since, parts, bindings, cells }) = (flat.time(), flat);
        let parts = parts.into_iter().map(|FlatPart { stream, id, time, root, text }| Part {
            document: self.state.find_or_enter(stream, id, time),
            root,
            text: text.map(|(xml, is_wrapped)| RootText { xml: xml.into(), is_wrapped }),
            name: name_hash(stream, id),
        });
        let parts = parts.collect();
        let cells = cells.into_iter().map(|FlatCell { operand, binding, key, .. }| Cell {
            operand,
            binding,
            value: self.state.values.acquire_key(key),
            place: NOT_POSTED,
        });
        let cells = cells.collect();
        let tuple = Tuple { since, ..self.state.restored(population, source, version, time, parts, bindings, cells) };
        let left = self.state.keep_until(population, tuple, i64::MAX);
        self.watches.attach(id, left);
        self.watches.hold_outlived(left);
        left
    }
}
