//! The stored format of the records in segments. A record is either a tuple or a *note* of some [`NoteKind`].
//!
//! Every record starts with 64-bit words. Word 0 is its expiry: the last watermark at which it is needed. In a note,
//! word 1 is the kind, and the content starts at byte 16. In a tuple, word 1 names the source and word 2 is the plan's
//! version. From byte 24 on follow the roots with their documents, the bindings and the cells.
//!
//! Parts of the plan are written as shortened stable names, so any later population can read a record.

use super::plan::PartitionPlan;
use super::{Map, Set};
use crate::collections::persistent::IdList;
use crate::engine::saved::witnesses::{read_text, write_text};
use crate::extract::witnesses::Binding;
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{OperandId, Parts, Reading, SourceId};
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::admission::{Sighting, UNKNOWN_CONTENT};
use crate::state::tuples::documents::name_hash;
use crate::state::tuples::tuple::{BlockRoot, NOT_POSTED, Tuple, TupleCell};
use crate::time::MOMENTS;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64_with_seed, xxh3_128};

/// The kinds of note. Their numbers stand where a tuple has the name of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoteKind {
    /// A document was seen, for detecting duplicates.
    Seen = 0,
    /// A key has a deadline.
    Alarm = 1,
    /// A timer has emitted a result that a later batch could derive again.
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
    QuietResult = 7,
    /// A quiet group has had a result.
    QuietEntry = 8,
    /// Tuples of the segment use a set of variants or steps.
    Set = 9,
    /// A derived document has these sources.
    Lineage = 10,
}

const KINDS: [NoteKind; 11] = [
    NoteKind::Seen,
    NoteKind::Alarm,
    NoteKind::Emitted,
    NoteKind::PossibleLoss,
    NoteKind::Loaded,
    NoteKind::Floor,
    NoteKind::Absence,
    NoteKind::QuietResult,
    NoteKind::QuietEntry,
    NoteKind::Set,
    NoteKind::Lineage,
];
/// A reserved operand name, whose cell holds [`Tuple::since`].
const SINCE: u64 = 0;
/// A reserved operand name, whose cell holds the stream sets for which one root's document was late.
const LATE: u64 = 1;
/// A reserved operand name, whose empty cell marks the tuple as uncertain.
const UNCERTAIN: u64 = 2;
/// A reserved operand name, whose empty cells have the short digests of the roots' documents in place of a binding.
const DIGEST: u64 = 3;
/// A binding has the name of its pattern node, its parent and its document node.
const BINDING_BYTES: usize = 16;

/// Returns the first 64 bits of a stable name, raised above the numbers of all note kinds.
pub(super) fn short_name(name: StableName) -> u64 {
    word(&name, 0).max(KINDS.len() as u64)
}

/// The little-endian 64-bit word with this index.
pub(super) fn word(bytes: &[u8], index: usize) -> u64 {
    u64::from_le_bytes(bytes.as_chunks().0[index])
}

#[derive(Debug)]
struct NameTable {
    names: Map<u32, u64>,
    ids: Map<u64, u32>,
}

impl NameTable {
    fn new(named: impl Iterator<Item = (u32, StableName)>) -> NameTable {
        let names: Map<u32, u64> = named.map(|(id, name)| (id, short_name(name))).collect();
        NameTable { ids: names.iter().map(|(id, name)| (*name, *id)).collect(), names }
    }
}

/// Maps the ids of a population's parts to short names, and back.
#[derive(Debug)]
pub(crate) struct PartNames {
    sources: NameTable,
    pattern_nodes: NameTable,
    operand_names: Map<OperandId, u64>,
    /// See [`StableNames::stored_operands`].
    operand_ids: Map<u64, IdList>,
    /// The names of the operands under which partial matches list their steps.
    step_lists: Set<u64>,
    /// Further names of sources, each with the last version of the records for which it holds.
    source_aliases: Map<u64, (SourceId, u64)>,
}

impl PartNames {
    pub(crate) fn new(parts: &Parts, names: &mut StableNames<'_>) -> PartNames {
        let step_lists = parts.operands.iter().filter(|(_, operand)| {
            operand.reading == Reading::Members(0) && parts.pattern_nodes[operand.pattern_node].absolute_path.is_none()
        });
        let mut operand_ids: Map<u64, IdList> = Map::default();
        names
            .stored_operands()
            .into_iter()
            .for_each(|(name, id)| operand_ids.entry(short_name(name)).or_default().push(id));
        PartNames {
            step_lists: step_lists.map(|(id, _)| short_name(names.operand(id))).collect(),
            sources: NameTable::new(parts.sources.iter().map(|(id, _)| (id, names.source(id)))),
            pattern_nodes: NameTable::new(parts.pattern_nodes.iter().map(|(id, _)| (id, names.pattern_node(id)))),
            operand_names: parts.operands.iter().map(|(id, _)| (id, short_name(names.stored_operand(id)))).collect(),
            operand_ids,
            source_aliases: Map::default(),
        }
    }

    /// Lets the records up to `last_version` name a part by an alias. `aliases` maps each to the current name.
    pub(crate) fn add_aliases(&mut self, aliases: &BTreeMap<StableName, StableName>, last_version: u64) {
        for (alias, name) in aliases.iter().map(|(alias, name)| (short_name(*alias), short_name(*name))) {
            self.source_aliases.extend(self.sources.ids.get(&name).map(|id| (alias, (*id, last_version))));
            self.pattern_nodes.ids.extend(self.pattern_nodes.ids.get(&name).map(|id| (alias, *id)));
            self.operand_ids.extend(self.operand_ids.get(&name).map(|ids| (alias, ids.clone())));
        }
    }

    pub(super) fn source(&self, id: SourceId) -> u64 {
        self.sources.names[&id]
    }

    /// The source that the record of a tuple names.
    pub(crate) fn source_of(&self, record: &[u8]) -> Option<SourceId> {
        self.sources.ids.get(&word(record, 1)).copied().or_else(|| {
            let (source, last_version) = self.source_aliases.get(&word(record, 1))?;
            (word(record, 2) <= *last_version).then_some(*source)
        })
    }

    pub(crate) fn has_pattern_node(&self, name: u64) -> bool {
        self.pattern_nodes.ids.contains_key(&name)
    }

    pub(super) fn operand(&self, id: OperandId) -> u64 {
        self.operand_names[&id]
    }

    pub(super) fn operand_named(&self, name: u64) -> Option<OperandId> {
        self.operand_ids.get(&name)?.first().copied()
    }

    /// Like [`tuple_hash`], but tells apart the partial matches that list different steps.
    pub(super) fn record_hash(&self, record: &[u8]) -> u128 {
        let steps = cells(record).find(|(name, _)| self.step_lists.contains(name));
        tuple_hash(record).expect("a record of a verified segment") ^ steps.map_or(0, |(_, key)| xxh3_128(key))
    }
}

pub(super) fn expiry(record: &[u8]) -> i64 {
    word(record, 0).cast_signed()
}

/// The kind of a note; `None` for a tuple.
pub(super) fn kind(record: &[u8]) -> Option<NoteKind> {
    KINDS.into_iter().find(|kind| *kind as u64 == word(record, 1))
}

pub(super) fn is_tuple(record: &[u8]) -> bool {
    kind(record).is_none()
}

pub(super) fn note(kind: NoteKind, until: i64, content: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer { bytes: Vec::with_capacity(96) };
    writer.write_i64(until);
    writer.write_u64(kind as u64);
    content(&mut writer);
    writer.bytes
}

pub(super) fn content(note: &[u8]) -> &[u8] {
    &note[16..]
}

/// Returns the index key of an alarm. These keys are ordered by time, in steps of 1,024 microseconds. They occupy so
/// little of the key space that a range scan meets hardly any hashed keys.
pub(super) fn alarm_key(time: i64) -> u64 {
    (time.clamp(*MOMENTS.start(), *MOMENTS.end()).abs_diff(*MOMENTS.start())) >> 10
}

/// The latest timestamp in a tuple's record.
pub(super) fn time(record: &[u8]) -> Read<i64> {
    let (mut reader, mut latest) = (Reader::new(&record[24..]), i64::MIN);
    let root_count = reader.read_u32()?;
    if root_count == 1 {
        return reader.read_i64();
    }
    for _ in 0..root_count {
        latest = latest.max(read_identity(&mut reader)?.0);
        skip_root(&mut reader)?;
    }
    Ok(latest)
}

/// Tells apart the documents with one timestamp, also a document and its revisions.
pub(super) fn document_key((time, stream, id): IdentityRef<'_>) -> (i64, u64) {
    (time, xxh3_64_with_seed(id.as_bytes(), name_hash(stream, id)))
}

/// The [`document_key`] of a tuple's document; `None` for a note or a partial match.
pub(super) fn single_document(record: &[u8]) -> Option<(i64, u64)> {
    let mut reader = is_tuple(record).then(|| Reader::new(&record[24..]))?;
    let (root_count, document) = (reader.read_u32().ok()?, read_identity(&mut reader).ok()?);
    (root_count == 1).then(|| document_key(document))
}

fn skip_root(reader: &mut Reader<'_>) -> Read<()> {
    reader.read_u32()?;
    reader.option(|reader| reader.take(1).and_then(|_| reader.block())).map(|_| ())
}

/// The source of a tuple's record, unless the population no longer has it.
pub(crate) fn source(plan: &PartitionPlan, record: &[u8]) -> Option<SourceId> {
    plan.names.source_of(record).or_else(|| plan.converter.source(plan, record))
}

/// Returns a reader that is positioned at the bindings of a tuple.
fn at_bindings(record: &[u8]) -> Read<Reader<'_>> {
    let mut reader = Reader::new(record);
    reader.take(24)?;
    for _ in 0..reader.read_u32()? {
        read_identity(&mut reader)?;
        skip_root(&mut reader)?;
    }
    Ok(reader)
}

/// Returns the operand's name and the value's key for each cell of a tuple. A note has no cells.
pub(crate) fn cells(record: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    let at_cells = |record| {
        let mut reader = at_bindings(record).ok()?;
        let bindings = reader.length().ok()?;
        reader.take(bindings * BINDING_BYTES).ok().and(Some(reader))
    };
    let mut reader = is_tuple(record).then_some(record).and_then(at_cells);
    let all = std::iter::from_fn(move || {
        let reader = reader.as_mut()?;
        let (name, _binding) = (reader.read_u64().ok()?, reader.read_u32().ok()?);
        Some((name, reader.block().ok()?))
    });
    all.filter(|(name, _)| ![SINCE, LATE, UNCERTAIN, DIGEST].contains(name))
}

/// Returns the name of the pattern node of each binding of a tuple.
pub(crate) fn bound_nodes(record: &[u8]) -> Read<impl Iterator<Item = u64>> {
    let mut reader = at_bindings(record)?;
    let count = reader.length()?;
    Ok(reader.take(count * BINDING_BYTES)?.chunks(BINDING_BYTES).map(|binding| word(binding, 0)))
}

/// Whether a record can still affect an answer.
pub(super) fn is_live(plan: &PartitionPlan, is_serial: bool, watermark: i64, record: &[u8]) -> bool {
    let since = || plan.key_plan(is_serial).sources.get(&source(plan, record)?);
    expiry(record) >= watermark && (!is_tuple(record) || since().is_some_and(|since| *since <= word(record, 2)))
}

/// The timestamp, stream and id, which identify and order documents.
pub(super) type IdentityRef<'a> = (i64, Option<&'a str>, &'a str);

pub(super) fn write_identity(writer: &mut Writer, (time, stream, id): IdentityRef<'_>) {
    writer.write_i64(time);
    writer.option(stream.map(str::as_bytes), Writer::block);
    writer.block(id.as_bytes());
}

pub(super) fn read_identity<'a>(reader: &mut Reader<'a>) -> Read<IdentityRef<'a>> {
    Ok((reader.read_i64()?, reader.option(Reader::text)?, reader.text()?))
}

/// Returns the start of a document's `Seen` note. [`write_sighting`] completes it.
pub(super) fn seen(document: IdentityRef<'_>) -> Vec<u8> {
    note(NoteKind::Seen, document.0, |writer| write_identity(writer, document))
}

pub(super) fn seen_stream(note: &[u8]) -> Read<Option<&str>> {
    read_identity(&mut Reader::new(content(note))).map(|(_, stream, _)| stream)
}

pub(super) fn write_sighting(seen: &mut Vec<u8>, sighting: Sighting) {
    seen.extend([sighting.digest, sighting.version].into_iter().flat_map(u64::to_le_bytes));
}

/// Reads a note that begins with [`seen`] of a document; `None` for any other record. A note may end before its
/// digest or its version.
pub(super) fn sighting(record: &[u8], seen: &[u8]) -> Option<Sighting> {
    let mut reader = Reader::new(record.strip_prefix(seen)?);
    let digest = reader.read_u64().unwrap_or(UNKNOWN_CONTENT);
    Some(Sighting { digest, version: reader.read_u64().unwrap_or(u64::MAX) })
}

/// Returns the stream set in an `Emitted`, `Floor` or `Absence` note, which follows a 16-byte id, a timestamp or
/// nothing. A note may end before it.
pub(super) fn stream_set(note: &[u8]) -> Option<StreamSetId> {
    let position = match kind(note) {
        Some(NoteKind::Emitted) => 2,
        Some(NoteKind::Absence) => 0,
        _ => 1,
    };
    (content(note).len() > 8 * position).then(|| word(content(note), position))
}

pub(super) fn write_tuple(writer: &mut Writer, names: &PartNames, state: &State, tuple: &Tuple, until: i64) {
    writer.write_i64(until);
    writer.write_u64(names.source(tuple.source));
    writer.write_u64(tuple.version);
    writer.write_u32(tuple.roots.len() as u32);
    for root in &tuple.roots {
        let document = &state.documents[root.document];
        write_identity(writer, (document.time, document.stream.as_deref(), &document.id));
        writer.write_u32(root.root);
        writer.option(root.text.as_ref(), write_text);
    }
    writer.length(tuple.bindings.len());
    for binding in &tuple.bindings {
        writer.write_u64(names.pattern_nodes.names[&binding.pattern_node]);
        writer.write_u32(binding.parent);
        writer.write_u32(binding.node);
    }
    for cell in &tuple.cells {
        writer.write_u64(names.operand(cell.operand));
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
    for (position, root) in (0..).zip(&tuple.roots) {
        writer.write_u64(DIGEST);
        writer.write_u32(state.documents[root.document].short_digest);
        writer.block(&[]);
        if let Some(sets) = state.late_documents.get(&root.document) {
            writer.write_u64(LATE);
            writer.write_u32(position);
            writer.block(&sets.iter().flat_map(|set| set.to_le_bytes()).collect::<Vec<u8>>());
        }
    }
}

/// A hash that all copies of a tuple share, whichever bucket wrote them. It leaves out how long the record is needed,
/// the values, whose order differs, and the roots of a chain's partial match, for which buckets can choose different
/// ones.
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
    // A late duplicate must not take the place of its original.
    while !reader.is_empty() {
        if let (LATE, _, sets) = (reader.read_u64()?, reader.read_u32()?, reader.block()?) {
            hash.update(sets);
        }
    }
    Ok(hash.digest128())
}

/// Decodes a live record into a tuple, which the caller must store or discard.
pub(crate) fn read_tuple(record: &[u8], names: &PartNames, population: &Population, state: &mut State) -> Read<Tuple> {
    let mut reader = Reader::new(record);
    let version = word(reader.take(24)?, 2);
    let source = names.source_of(record).ok_or(Malformed("a tuple has an unknown source"))?;
    let (mut stored_roots, mut latest) = (SmallVec::<_, 1>::new(), i64::MIN);
    for _ in 0..reader.read_u32()? {
        let identity = read_identity(&mut reader)?;
        stored_roots.push((identity, reader.read_u32()?, reader.option(read_text)?, SmallVec::<StreamSetId, 2>::new()));
        latest = latest.max(identity.0);
    }
    let bindings = reader.list(|reader| {
        let pattern_node = names.pattern_nodes.ids.get(&reader.read_u64()?).copied().unwrap_or(u32::MAX);
        Ok(Binding { pattern_node, parent: reader.read_u32()?, node: reader.read_u32()? })
    })?;
    let (mut cells, mut since, mut is_uncertain) = (Vec::with_capacity(1), 0, false);
    let mut short_digests = SmallVec::<u32, 2>::new();
    while !reader.is_empty() {
        let (name, binding, key) = (reader.read_u64()?, reader.read_u32()?, reader.block()?);
        if name == SINCE {
            since = Reader::new(key).read_u64()?;
        } else if name == UNCERTAIN {
            is_uncertain = true;
        } else if name == DIGEST {
            short_digests.push(binding);
        } else if name == LATE {
            if let Some((.., late_sets)) = stored_roots.get_mut(binding as usize) {
                late_sets.extend(key.as_chunks().0.iter().copied().map(u64::from_le_bytes));
            }
        } else {
            for operand in names.operand_ids.get(&name).into_iter().flatten().copied() {
                cells.push(TupleCell { operand, binding, value: state.values.acquire_key(key), posting: NOT_POSTED });
            }
        }
    }
    let roots = stored_roots.into_iter().map(|((time, stream, id), root, text, late_sets)| {
        let document = state.find_or_add_document(stream, id, time, &late_sets);
        BlockRoot { document, root, text, name_hash: name_hash(stream, id) }
    });
    let roots: SmallVec<BlockRoot, 1> = roots.collect();
    for (root, short_digest) in roots.iter().zip(short_digests) {
        state.documents[root.document].short_digest = short_digest;
    }
    let tuple = Tuple { since, ..state.restored_tuple(population, source, version, latest, roots, bindings, cells) };
    state.uncertain.extend(is_uncertain.then_some(tuple.serial));
    Ok(tuple)
}

/// Gives a tuple from [`read_tuple`] the serial that it has among the loaded tuples.
pub(crate) fn set_serial(state: &mut State, tuple: &mut Tuple, serial: u64) {
    if state.uncertain.remove(&std::mem::replace(&mut tuple.serial, serial)) {
        state.uncertain.insert(serial);
    }
}
