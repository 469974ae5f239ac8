//! The records of segments: tuples, and notes of some [`Kind`]. They name parts, so any generation reads them.
//!
//! A record starts with the last watermark at which it is needed. A tuple goes on with the name of its source and its
//! plan's version, and a note with its kind.

use super::Map;
use super::plan::{Plan, Written};
use crate::engine::saved::{read_text, write_text};
use crate::extract::witnesses::Binding;
use crate::plan::names::{Name, Names};
use crate::plan::parts::{Parts, SourceId};
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::plan::whole::WHOLE;
use crate::state::admission::UNKNOWN_CONTENT;
use crate::state::tuple::{Cell, NOT_POSTED, Part, Tuple};
use crate::state::values::text_of;
use crate::state::{State, name_hash};
use crate::time::MOMENTS;
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;
use xxhash_rust::xxh3::Xxh3Default;

/// The kinds of notes. Their numbers stand in place of a source's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A document was seen.
    Seen = 0,
    /// A key has a deadline.
    Timer = 1,
    /// Time has fired something that can be derived again.
    Emitted = 2,
    /// A document may be missing.
    PossibleLoss = 3,
    /// The keys with deadlines that a batch has loaded.
    Loaded = 4,
    /// The earlier tuples of a key are settled.
    Floor = 5,
    /// An absence has fired ahead of the watermark.
    Absence = 6,
    /// A subscription with a quiet period has had a result.
    Result = 7,
}

const KINDS: [Kind; 8] = [
    Kind::Seen,
    Kind::Timer,
    Kind::Emitted,
    Kind::PossibleLoss,
    Kind::Loaded,
    Kind::Floor,
    Kind::Absence,
    Kind::Result,
];
/// In place of an operand's name: the value is [`Tuple::since`].
const SINCE: u64 = 0;
/// In place of an operand's name: the value has the stream sets for which the document of one part was late.
const LATE: u64 = 1;
/// In place of an operand's name, without a value: the tuple [is uncertain](State::is_uncertain).
const UNCERTAIN: u64 = 2;
/// A binding is the name of its definition, its parent and its node.
const BINDING_BYTES: usize = 16;

/// The first 64 bits of a name; never the number of a [`Kind`].
pub(super) fn short(name: Name) -> u64 {
    word(&name, 0).max(KINDS.len() as u64)
}

/// The little-endian 64-bit word with this index.
pub(super) fn word(bytes: &[u8], index: usize) -> u64 {
    u64::from_le_bytes(bytes.as_chunks().0[index])
}

#[derive(Debug)]
struct Table {
    names: Map<u32, u64>,
    ids: Map<u64, u32>,
}

impl Table {
    fn new(named: impl Iterator<Item = (u32, Name)>) -> Table {
        let names: Map<u32, u64> = named.map(|(id, name)| (id, short(name))).collect();
        Table { ids: names.iter().map(|(id, name)| (*name, *id)).collect(), names }
    }
}

/// The names of a population's parts, and the reverse.
#[derive(Debug)]
pub(super) struct PartNames {
    sources: Table,
    definitions: Table,
    operands: Table,
}

impl PartNames {
    pub(super) fn new(parts: &Parts, names: &mut Names<'_>) -> PartNames {
        PartNames {
            sources: Table::new(parts.sources.iter().map(|(id, _)| (id, names.source(id)))),
            definitions: Table::new(parts.definitions.iter().map(|(id, _)| (id, names.definition(id)))),
            operands: Table::new(parts.operands.iter().map(|(id, _)| (id, names.operand(id)))),
        }
    }

    pub(super) fn source(&self, id: SourceId) -> u64 {
        self.sources.names[&id]
    }
}

pub(super) fn until(record: &[u8]) -> i64 {
    word(record, 0).cast_signed()
}

/// The kind of a note; `None` for a tuple.
pub(super) fn kind(record: &[u8]) -> Option<Kind> {
    KINDS.into_iter().find(|kind| *kind as u64 == word(record, 1))
}

pub(super) fn is_tuple(record: &[u8]) -> bool {
    kind(record).is_none()
}

pub(super) fn note(kind: Kind, until: i64, content: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer { bytes: Vec::with_capacity(96) };
    writer.write_i64(until);
    writer.write_u64(kind as u64);
    content(&mut writer);
    writer.bytes
}

/// What a note says.
pub(super) fn content(note: &[u8]) -> &[u8] {
    &note[16..]
}

/// Under what a segment lists an alarm. These index keys have the order of the times, in steps of about a millisecond,
/// and fill so small a part of all keys that a range of them has hardly any hashes.
pub(super) fn alarm_key(time: i64) -> u64 {
    (time.clamp(*MOMENTS.start(), *MOMENTS.end()).abs_diff(*MOMENTS.start())) >> 10
}

/// The latest timestamp in a tuple's record.
pub(super) fn time(record: &[u8]) -> Read<i64> {
    let (mut reader, mut latest) = (Reader::new(&record[24..]), i64::MIN);
    let parts = reader.read_u32()?;
    if parts == 1 {
        return reader.read_i64();
    }
    for _ in 0..parts {
        latest = latest.max(read_identity(&mut reader)?.0);
        skip_root(&mut reader)?;
    }
    Ok(latest)
}

fn skip_root(reader: &mut Reader<'_>) -> Read<()> {
    reader.read_u32()?;
    reader.option(|reader| reader.take(1).and_then(|_| reader.block())).map(|_| ())
}

/// The source of a tuple's record, unless the population no longer has it.
pub(super) fn source(plan: &Plan, record: &[u8]) -> Option<SourceId> {
    let name = word(record, 1);
    plan.names.sources.ids.get(&name).copied().or_else(|| {
        let Written { upgrade, names, .. } = plan.written()?;
        upgrade.stored_sources(plan.population(), *names.sources.ids.get(&name)?, is_of_total(record).ok()?).next()
    })
}

/// Reads a tuple's record up to its bindings.
fn at_bindings(record: &[u8]) -> Read<Reader<'_>> {
    let mut reader = Reader::new(record);
    reader.take(24)?;
    for _ in 0..reader.read_u32()? {
        read_identity(&mut reader)?;
        skip_root(&mut reader)?;
    }
    Ok(reader)
}

/// Whether a record with thresholds in its names is that of a total. The keys of totals are whole values, which the
/// releases that wrote such records for joins did not have.
pub(super) fn is_of_total(record: &[u8]) -> Read<bool> {
    let mut reader = at_bindings(record)?;
    let bindings = reader.length()?;
    reader.take(bindings * BINDING_BYTES)?;
    while !reader.is_empty() {
        let (name, _, key) = (reader.read_u64()?, reader.read_u32()?, reader.block()?);
        if ![SINCE, LATE].contains(&name) && text_of(key).is_some_and(|text| text.starts_with(WHOLE)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The population as written, if a tuple's record is from an earlier release and has thresholds in its names.
pub(super) fn written<'p>(plan: &'p Plan, record: &[u8]) -> Read<Option<&'p Written>> {
    if !plan.population().has_thresholds() {
        return Ok(None);
    }
    let mut reader = at_bindings(record)?;
    for _ in 0..reader.length()? {
        let name = word(reader.take(BINDING_BYTES)?, 0);
        if !plan.names.definitions.ids.contains_key(&name)
            && let Some(written) = plan.written().filter(|written| written.names.definitions.ids.contains_key(&name))
        {
            return Ok(Some(written));
        }
    }
    Ok(None)
}

/// Whether a record can still affect an answer.
pub(super) fn is_live(plan: &Plan, is_serial: bool, watermark: i64, record: &[u8]) -> bool {
    let since = || plan.group(is_serial).sources.get(&source(plan, record)?);
    until(record) >= watermark && (!is_tuple(record) || since().is_some_and(|since| *since <= word(record, 2)))
}

/// What identifies a document, which orders documents too: timestamp, stream and id.
pub(super) type Identity<'a> = (i64, Option<&'a str>, &'a str);

pub(super) fn write_identity(writer: &mut Writer, (time, stream, id): Identity<'_>) {
    writer.write_i64(time);
    writer.option(stream.map(str::as_bytes), Writer::block);
    writer.block(id.as_bytes());
}

pub(super) fn read_identity<'a>(reader: &mut Reader<'a>) -> Read<Identity<'a>> {
    Ok((reader.read_i64()?, reader.option(Reader::text)?, reader.text()?))
}

/// How the note that a document was seen begins. Its digest follows, except in release 0.3.0 and earlier.
pub(super) fn seen(document: Identity<'_>) -> Vec<u8> {
    note(Kind::Seen, document.0, |writer| write_identity(writer, document))
}

/// The stream in such a note.
pub(super) fn seen_stream(note: &[u8]) -> Read<Option<&str>> {
    read_identity(&mut Reader::new(content(note))).map(|(_, stream, _)| stream)
}

/// The digest in a note that begins with [`seen`] of a document; None for any other record.
pub(super) fn seen_digest(record: &[u8], seen: &[u8]) -> Option<u64> {
    record.strip_prefix(seen).map(|rest| if rest.is_empty() { UNKNOWN_CONTENT } else { word(rest, 0) })
}

/// The stream set in a [`Kind::Emitted`], a [`Kind::Floor`] or a [`Kind::Absence`]. Release 0.3.0 and earlier wrote none.
pub(super) fn stream_set(note: &[u8]) -> Option<StreamSetId> {
    let place = match kind(note) {
        Some(Kind::Emitted) => 2,
        Some(Kind::Absence) => 0,
        _ => 1,
    };
    (content(note).len() > 8 * place).then(|| word(content(note), place))
}

pub(super) fn write_tuple(writer: &mut Writer, names: &PartNames, state: &State, tuple: &Tuple, until: i64) {
    writer.write_i64(until);
    writer.write_u64(names.source(tuple.source));
    writer.write_u64(tuple.version);
    writer.write_u32(tuple.parts.len() as u32);
    for part in &tuple.parts {
        let document = &state.documents[part.document];
        write_identity(writer, (document.time, document.stream.as_deref(), &document.id));
        writer.write_u32(part.root);
        writer.option(part.text.as_ref(), write_text);
    }
    writer.length(tuple.bindings.len());
    for binding in &tuple.bindings {
        writer.write_u64(names.definitions.names[&binding.definition]);
        writer.write_u32(binding.parent);
        writer.write_u32(binding.node);
    }
    for cell in &tuple.cells {
        writer.write_u64(names.operands.names[&cell.operand]);
        writer.write_u32(cell.binding);
        writer.block(state.values.key(cell.value));
    }
    if tuple.since > 0 {
        writer.write_u64(SINCE);
        writer.write_u32(0);
        writer.block(&tuple.since.to_le_bytes());
    }
    if state.is_uncertain(tuple) {
        writer.write_u64(UNCERTAIN);
        writer.write_u32(0);
        writer.block(&[]);
    }
    for (place, part) in (0..).zip(&tuple.parts) {
        if let Some(sets) = state.late_documents.get(&part.document) {
            writer.write_u64(LATE);
            writer.write_u32(place);
            writer.block(&sets.iter().flat_map(|set| set.to_le_bytes()).collect::<Vec<u8>>());
        }
    }
}

/// A hash that all copies of a tuple share, whichever bucket wrote them. It leaves out how long the record is needed,
/// the values, whose order differs, and the roots of a chain's partial match, for which buckets can choose different ones.
pub(super) fn tuple_hash(record: &[u8]) -> Read<u128> {
    let (mut reader, mut hash) = (Reader::new(record), Xxh3Default::new());
    hash.update(&reader.take(24)?[8..]);
    for _ in 0..reader.read_u32()? {
        let start = record.len() - reader.remaining();
        read_identity(&mut reader)?;
        hash.update(&record[start..record.len() - reader.remaining()]);
        reader.read_u32()?;
        reader.option(read_text)?;
    }
    let bindings = reader.length()?;
    hash.update(reader.take(bindings * BINDING_BYTES)?);
    Ok(hash.digest128())
}

/// Makes a tuple of a live record.
pub(super) fn read_tuple(record: &[u8], names: &PartNames, population: &Population, state: &mut State) -> Read<Tuple> {
    let mut reader = Reader::new(record);
    let (_until, source, version) = (reader.read_i64()?, names.sources.ids[&reader.read_u64()?], reader.read_u64()?);
    let (mut parts, mut latest) = (SmallVec::<[Part; 1]>::new(), i64::MIN);
    for _ in 0..reader.read_u32()? {
        let (time, stream, id) = read_identity(&mut reader)?;
        let (root, text) = (reader.read_u32()?, reader.option(read_text)?);
        parts.push(Part { document: state.find_or_enter(stream, id, time), root, text, name: name_hash(stream, id) });
        latest = latest.max(time);
    }
    let bindings = reader.list(|reader| {
        let definition = names.definitions.ids.get(&reader.read_u64()?).copied().unwrap_or(u32::MAX);
        Ok(Binding { definition, parent: reader.read_u32()?, node: reader.read_u32()? })
    })?;
    let (mut cells, mut since, mut is_uncertain) = (Vec::with_capacity(1), 0, false);
    while !reader.is_empty() {
        let (name, binding, key) = (reader.read_u64()?, reader.read_u32()?, reader.block()?);
        if name == SINCE {
            since = Reader::new(key).read_u64()?;
        } else if name == UNCERTAIN {
            is_uncertain = true;
        } else if name == LATE {
            let sets = key.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
            state.late_documents.extend(parts.get(binding as usize).map(|part: &Part| (part.document, sets)));
        } else if let Some(&operand) = names.operands.ids.get(&name) {
            cells.push(Cell { operand, binding, value: state.values.acquire_key(key), place: NOT_POSTED });
        }
    }
    let tuple = Tuple { since, ..state.restored(population, source, version, latest, parts, bindings, cells) };
    state.uncertain.extend(is_uncertain.then_some(tuple.serial));
    Ok(tuple)
}
