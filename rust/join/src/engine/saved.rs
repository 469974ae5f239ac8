//! A state as bytes, and witnesses as bytes.
//!
//! A saved state names the parts of its population by what they are, so it can go on with another population: after a
//! restart, or with a later generation.

use super::Engine;
use super::publish::Message;
use super::upgrade::{Merger, Upgrade};
use crate::extract::doubts::Doubt;
use crate::extract::witnesses::{Binding, UnitWitness, Witness, Witnesses};
use crate::operators::deadlines::{Frontiers, Numbered, Pauses, ReportedSilences};
use crate::operators::totals::EarlierSeries;
use crate::plan::meaning::continues;
use crate::plan::names::{Name, Names};
use crate::plan::paths::Parameters;
use crate::plan::population::Population;
use crate::plan::scratch::RootText;
use crate::state::admission::UNKNOWN_CONTENT;
use crate::state::possible_losses::PossibleLoss;
use crate::state::tuple::{Cell, NOT_POSTED, Part, Tuple};
use crate::state::values::TupleId;
use crate::state::{UNSEEN, name_hash};
use crate::time::watermarks::Watermarks;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128_with_seed;

const MAGIC: &[u8; 8] = b"SDXJOIN5";
/// The same with one watermark for all streams, and without the digests of documents. It has at least one section.
const SINGLE_WATERMARK: &[u8; 8] = b"SDXJOIN4";
/// The same without sections at its end.
const WITHOUT_SECTIONS: &[u8; 8] = b"SDXJOIN3";
/// The same layout, but the thresholds of blocks are part of the paths that it names, see [`Upgrade`].
const AS_WRITTEN: &[u8; 8] = b"SDXJOIN2";
/// The same content as that, without a checksum before it.
const UNCHECKED: &[u8; 8] = b"SDXJOIN1";
/// The seed of the checksum, so that a damaged mark does not pass for that of an earlier format.
const SEED: u64 = 5;
const CHECKSUM_BYTES: usize = 16;
/// The tags of sections.
const WATCHES: u32 = 1;
const POSSIBLE_LOSSES: u32 = 2;
const TOTALS: u32 = 3;
/// The tuples whose [`Tuple::since`] is not zero.
const SINCE: u32 = 4;
const PAUSES: u32 = 5;
const FRONTIERS: u32 = 6;
/// The documents that were late for some stream sets.
const LATE_DOCUMENTS: u32 = 7;
/// The tuples whose pairs have not been passed on to chains.
const DEFERRED: u32 = 8;
/// The partial matches that an unread input may have prevented.
const UNCERTAIN: u32 = 9;
const REPORTED_SILENCES: u32 = 10;
const REPORTED_ABSENCES: u32 = 11;
const QUIET_PERIODS: u32 = 12;
/// The late documents that quiet periods and conditions on windows have missed.
const MISSED: u32 = 13;
/// What follows the witnesses of a document, except in those of release 0.3.0 and earlier.
const DIGEST_BYTES: usize = 8;
/// In place of the last unsearched definition: doubts follow the tuples.
const HAS_DOUBTS: u32 = u32::MAX;

/// The witnesses of a document, and its digest; definitions are named by their numbers in the population.
pub fn encode_witnesses(Message { witnesses, digest, .. }: &Message<'_>) -> Vec<u8> {
    let mut writer = Writer::default();
    write_witnesses(&mut writer, witnesses.tuples.iter(), &witnesses.unsearched, &witnesses.doubts);
    writer.write_u64(*digest);
    writer.bytes
}

/// [`encode_witnesses`] for some of a document's tuples, without the digest.
pub(crate) fn write_witnesses<'w>(
    writer: &mut Writer,
    tuples: impl Iterator<Item = &'w UnitWitness<'w>> + Clone,
    unsearched: &[u32],
    doubts: &[Doubt],
) {
    let unsearched: Vec<u32> = unsearched.iter().copied().chain((!doubts.is_empty()).then_some(HAS_DOUBTS)).collect();
    let count = tuples.clone().count();
    if count == 0 && unsearched.is_empty() {
        return;
    }
    writer.length(unsearched.len());
    unsearched.iter().for_each(|definition| writer.write_u32(*definition));
    writer.length(count);
    for tuple in tuples {
        writer.write_u32(tuple.source);
        writer.length(tuple.bindings.len());
        for binding in &tuple.bindings {
            [binding.definition, binding.parent, binding.node].into_iter().for_each(|number| writer.write_u32(number));
        }
        writer.length(tuple.values.len());
        for value in &tuple.values {
            writer.write_u32(value.operand);
            writer.write_u32(value.binding);
            writer.block(value.value.as_bytes());
        }
        writer.option(tuple.text.as_ref(), write_text);
    }
    if !doubts.is_empty() {
        writer.length(doubts.len());
        doubts.iter().for_each(|doubt| doubt.write(writer));
    }
}

pub(crate) fn write_text(writer: &mut Writer, text: &RootText) {
    writer.bytes.push(u8::from(text.is_wrapped));
    writer.block(text.xml.as_bytes());
}

pub(crate) fn read_text(reader: &mut Reader<'_>) -> Read<RootText> {
    let is_wrapped = reader.take(1)?[0] != 0;
    Ok(RootText { xml: reader.text()?.into(), is_wrapped })
}

/// The witnesses and the digest that [`encode_witnesses`] wrote.
///
/// # Errors
/// For bytes that it did not write, or that name parts which the population does not have.
pub fn decode_witnesses<'b>(population: &Population, bytes: &'b [u8]) -> Read<(Witnesses<'b>, u64)> {
    let mut reader = Reader::new(bytes);
    let witnesses =
        if bytes.len() > DIGEST_BYTES { read_witnesses(population, &mut reader)? } else { Witnesses::default() };
    Ok((witnesses, if reader.is_empty() { UNKNOWN_CONTENT } else { reader.read_u64()? }))
}

fn read_witnesses<'b>(population: &Population, reader: &mut Reader<'b>) -> Read<Witnesses<'b>> {
    let parts = population.parts();
    let mut unsearched = reader.list(Reader::read_u32)?;
    let tuples = reader.list(|reader| {
        let source = reader.read_u32()?;
        let bindings = reader.list(|reader| {
            Ok(Binding { definition: reader.read_u32()?, parent: reader.read_u32()?, node: reader.read_u32()? })
        })?;
        let values = reader.list(|reader| {
            let (operand, binding) = (reader.read_u32()?, reader.read_u32()?);
            Ok(Witness { operand, binding, value: Cow::Borrowed(reader.text()?) })
        })?;
        let text = reader.option(read_text)?;
        let is_known = parts.sources.get(source).is_some()
            && !bindings.is_empty()
            && bindings.iter().all(|binding| {
                parts.definitions.get(binding.definition).is_some() && (binding.parent as usize) < bindings.len()
            })
            && values
                .iter()
                .all(|value| parts.operands.get(value.operand).is_some() && (value.binding as usize) < bindings.len());
        if !is_known {
            return Err(Malformed("witnesses are of another generation of the index"));
        }
        Ok(UnitWitness { source, bindings: bindings.into(), values, text })
    })?;
    let has_doubts = unsearched.pop_if(|last| *last == HAS_DOUBTS).is_some();
    let doubts = if has_doubts { reader.list(Doubt::read)? } else { Vec::new() };
    Ok(Witnesses { tuples, unsearched, doubts })
}

/// A message with witnesses as bytes.
///
/// # Errors
/// As [`decode_witnesses`].
pub fn message<'b>(
    population: &Population,
    number: u32,
    stream: Option<&'b str>,
    id: &'b str,
    time: i64,
    arrival: i64,
    witnesses: &'b [u8],
) -> Read<Message<'b>> {
    let (witnesses, digest) = decode_witnesses(population, witnesses)?;
    Ok(Message {
        number,
        stream,
        id,
        time,
        arrival,
        now: if arrival == i64::MAX { time } else { arrival },
        version: population.version(),
        digest,
        witnesses,
    })
}

/// Numbers things in the order in which they are met.
struct Table<K> {
    numbers: HashMap<K, u32, FixedState>,
    order: Vec<K>,
}

impl<K: Copy + Eq + std::hash::Hash> Table<K> {
    fn new() -> Table<K> {
        Table { numbers: HashMap::default(), order: Vec::new() }
    }

    fn number(&mut self, key: K) -> u32 {
        *self.numbers.entry(key).or_insert_with(|| {
            self.order.push(key);
            self.order.len() as u32 - 1
        })
    }
}

/// A state and what it means, as bytes: a mark of the format, a checksum (XXH3-128) of all that follows, and that.
pub fn save(engine: &Engine, population: &Population) -> Vec<u8> {
    let parts = population.parts();
    let mut sources = Table::new();
    let mut definitions = Table::new();
    let mut operands = Table::new();
    let mut documents = Table::new();
    let mut values = Table::new();
    let mut body = Writer::default();
    // A part that is gone has no name, and nothing that is left looks at it.
    let kept: Vec<(i64, TupleId, &Tuple)> =
        engine.kept().filter(|(.., tuple)| parts.sources.get(tuple.source).is_some()).collect();
    body.length(kept.len());
    let (mut tuples, mut since) = (vec![None; engine.state.tuples.bound()], Writer::default());
    let mut uncertain = Writer::default();
    for (number, (until, id, tuple)) in (0..).zip(kept) {
        tuples[id as usize] = Some(number);
        if engine.state.is_uncertain(tuple) {
            uncertain.write_u32(number);
        }
        if tuple.since > 0 {
            since.write_u32(number);
            since.write_u64(tuple.since);
        }
        body.write_u32(sources.number(tuple.source));
        body.write_u64(tuple.version);
        body.write_i64(tuple.time);
        body.write_i64(until);
        body.length(tuple.parts.len());
        for part in &tuple.parts {
            body.write_u32(documents.number(part.document));
            body.write_u32(part.root);
            body.write_u64(part.name);
            body.option(part.text.as_ref(), write_text);
        }
        body.length(tuple.bindings.len());
        for binding in &tuple.bindings {
            let known = parts.definitions.get(binding.definition).is_some();
            body.option(known.then(|| definitions.number(binding.definition)), Writer::write_u32);
            body.write_u32(binding.parent);
            body.write_u32(binding.node);
        }
        let known: Vec<&Cell> = tuple.cells.iter().filter(|cell| parts.operands.get(cell.operand).is_some()).collect();
        body.length(known.len());
        for cell in known {
            body.write_u32(operands.number(cell.operand));
            body.write_u32(cell.binding);
            body.write_u32(values.number(cell.value));
        }
    }
    let mut sections =
        [(WATCHES, Writer::default()), (POSSIBLE_LOSSES, Writer::default()), (TOTALS, engine.totals.save(population))];
    engine.deadlines.watches.write(&mut sections[0].1, |kind, id| match kind {
        Numbered::Tuple => tuples[id as usize],
        Numbered::Source => parts.sources.get(id).map(|_| sources.number(id)),
        Numbered::Definition => parts.definitions.get(id).map(|_| definitions.number(id)),
        Numbered::Operand => parts.operands.get(id).map(|_| operands.number(id)),
    });
    engine.state.possible_losses.iter().for_each(|loss| loss.write(&mut sections[1].1));
    let mut late = Writer::default();
    for (number, id) in (0..).zip(&documents.order) {
        if let Some(sets) = engine.state.late_documents.get(id) {
            late.write_u32(number);
            late.length(sets.len());
            sets.iter().for_each(|set| late.write_u64(*set));
        }
    }
    let mut deferred = Writer::default();
    for (number, until) in engine.state.deferred.iter().filter_map(|(id, until)| Some((tuples[id as usize]?, until))) {
        deferred.write_u32(number);
        deferred.write_i64(until);
    }
    let further = [
        (SINCE, since),
        (PAUSES, engine.deadlines.pauses.save()),
        (FRONTIERS, engine.deadlines.frontiers.save()),
        (LATE_DOCUMENTS, late),
        (DEFERRED, deferred),
        (UNCERTAIN, uncertain),
        (MISSED, engine.state.missed.save()),
        (REPORTED_SILENCES, engine.deadlines.watches.silences.save()),
        (REPORTED_ABSENCES, engine.deadlines.reported.save(population)),
        (QUIET_PERIODS, engine.quiet.save(population)),
    ];
    for (tag, section) in sections.into_iter().chain(further).filter(|(_, section)| !section.bytes.is_empty()) {
        body.write_u32(tag);
        body.block(&section.bytes);
    }
    let mut out = Writer::default();
    out.bytes.extend(MAGIC);
    out.bytes.extend([0; CHECKSUM_BYTES]);
    out.write_u64(population.version());
    out.option(engine.state.watermarks.clock(), Writer::write_i64);
    out.block(&engine.state.watermarks.save().bytes);
    out.length(population.len());
    for (_, subscription) in population.subscriptions().iter() {
        out.block(subscription.id.as_bytes());
        out.block(&subscription.identity());
        out.write_u64(subscription.since);
    }
    let seen = engine.state.seen();
    out.length(seen.len());
    for ((time, stream, id), digest) in seen {
        out.write_i64(*time);
        out.option(stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
        out.block(id.as_bytes());
        out.write_u64(digest);
    }
    let mut names = Names::new(population);
    let list = |out: &mut Writer, all: Vec<Name>| {
        out.length(all.len());
        all.iter().for_each(|name| out.bytes.extend(name));
    };
    let all = sources.order.iter().map(|id| names.source(*id)).collect();
    list(&mut out, all);
    let all = definitions.order.iter().map(|id| names.definition(*id)).collect();
    list(&mut out, all);
    let all = operands.order.iter().map(|id| names.operand(*id)).collect();
    list(&mut out, all);
    out.length(documents.order.len());
    for id in &documents.order {
        let entry = &engine.state.documents[*id];
        out.option(entry.stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
        out.block(entry.id.as_bytes());
        out.write_i64(entry.time);
    }
    out.length(values.order.len());
    values.order.iter().for_each(|id| out.block(engine.state.values.key(*id)));
    out.bytes.extend(body.bytes);
    let (head, content) = out.bytes.split_at_mut(MAGIC.len() + CHECKSUM_BYTES);
    head[MAGIC.len()..].copy_from_slice(&xxh3_128_with_seed(content, SEED).to_le_bytes());
    out.bytes
}

/// What [`save`] wrote behind the checksum.
fn checked(bytes: &[u8]) -> Read<&[u8]> {
    if let Some(content) = bytes.strip_prefix(UNCHECKED) {
        return Ok(content);
    }
    let formats = [(MAGIC, SEED), (SINGLE_WATERMARK, 3), (WITHOUT_SECTIONS, 3), (AS_WRITTEN, 0)];
    let Some((rest, seed)) = formats.into_iter().find_map(|(magic, seed)| Some((bytes.strip_prefix(magic)?, seed)))
    else {
        return Err(Malformed(if bytes.starts_with(&MAGIC[..7]) && bytes > MAGIC.as_slice() {
            "this state of joins was saved by a newer release of Sardonyx: upgrade Sardonyx to restore it"
        } else {
            "this is no saved state of joins (its first bytes are not \"SDXJOIN\" and a version)"
        }));
    };
    match rest.split_at_checked(CHECKSUM_BYTES) {
        Some((checksum, content)) if xxh3_128_with_seed(content, seed).to_le_bytes() == checksum => Ok(content),
        _ => Err(Malformed("the saved state of joins is damaged or cut off: its checksum does not match its content")),
    }
}

/// Why a saved state cannot be restored.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RestoreError {
    /// It is foreign, from a newer release, or fails its checksum.
    #[error("{0}")]
    Header(Malformed),
    /// Its content is inconsistent.
    #[error("the saved state of joins is damaged: {0}")]
    Damaged(#[from] Malformed),
}

/// The ids of the saved subscriptions whose state is not restored, in the order in which they were saved.
#[derive(Clone, Debug, Default)]
pub struct Dropped {
    /// Those that are registered with another meaning.
    pub changed: Vec<String>,
    /// Those that are not registered as joins.
    pub missing: Vec<String>,
}

/// Puts what [`save`] wrote into an empty state. Subscriptions that were there when it was saved go on; others join
/// documents that come from now on.
///
/// # Errors
/// For bytes that it did not write.
pub fn restore(engine: &mut Engine, population: &mut Population, bytes: &[u8]) -> Result<Dropped, RestoreError> {
    let mut reader = Reader::new(checked(bytes).map_err(RestoreError::Header)?);
    let version = reader.read_u64()?;
    let (clock, is_current) = (reader.option(Reader::read_i64)?, bytes.starts_with(MAGIC));
    let watermarks = if is_current { Some(reader.block()?) } else { None };
    let known = reader.list(|reader| {
        let id = reader.text()?;
        Ok((id, reader.block()?, reader.read_u64()?))
    })?;
    let seen = reader.list(|reader| {
        let time = reader.read_i64()?;
        let stream = reader.option(Reader::text)?;
        let identity = (time, stream.map(Arc::<str>::from), Arc::from(reader.text()?));
        Ok((identity, if is_current { reader.read_u64()? } else { UNKNOWN_CONTENT }))
    })?;
    let mut dropped = Dropped::default();
    let mut since: HashMap<&str, u64, FixedState> = HashMap::default();
    for (id, identity, version) in known {
        match population.find(id) {
            Some(found) if continues(population, found, identity) => _ = since.insert(id, version),
            Some(_) => dropped.changed.push(id.to_owned()),
            None => dropped.missing.push(id.to_owned()),
        }
    }
    let has_all_subscriptions = dropped.changed.is_empty() && dropped.missing.is_empty();
    let is_as_written = bytes.starts_with(AS_WRITTEN) || bytes.starts_with(UNCHECKED);
    let upgrade = if is_as_written { Upgrade::new(population, Parameters::None) } else { None };
    let named = upgrade.as_ref().map_or(&*population, |upgrade| &upgrade.written);
    let mut merger = Merger::default();
    let mut names = Names::new(named);
    let parts = named.parts();
    let name = |reader: &mut Reader<'_>| -> Read<Name> { reader.take(32)?.try_into().map_err(|_| Malformed("a name")) };
    let by_name: HashMap<Name, u32, FixedState> = parts.sources.iter().map(|(id, _)| (names.source(id), id)).collect();
    let sources = reader.list(|reader| Ok(by_name.get(&name(reader)?).copied()))?;
    // Tuples of an unknown source are dropped, which is right only if a subscription is gone.
    // Release 0.3.0 also saved the tuples of a removed join under the name of a total that has got its number.
    let may_be_renamed = !is_current && parts.sources.iter().any(|(_, source)| !source.totals.is_empty());
    if has_all_subscriptions && !may_be_renamed && sources.contains(&None) {
        return Err(Malformed("it holds documents for a pattern that none of its subscriptions has").into());
    }
    let by_name: HashMap<Name, u32, FixedState> =
        parts.definitions.iter().map(|(id, _)| (names.definition(id), id)).collect();
    let definitions = reader.list(|reader| Ok(by_name.get(&name(reader)?).copied()))?;
    let by_name: HashMap<Name, u32, FixedState> =
        parts.operands.iter().map(|(id, _)| (names.operand(id), id)).collect();
    let operands = reader.list(|reader| Ok(by_name.get(&name(reader)?).copied()))?;
    let documents = reader.list(|reader| {
        let stream: Option<Arc<str>> = reader.option(|reader| reader.text().map(Arc::from))?;
        Ok((stream, Arc::<str>::from(reader.text()?), reader.read_i64()?))
    })?;
    let values = reader.list(Reader::block)?;
    let at = |table: &[Option<u32>], number: u32| -> Read<Option<u32>> {
        table.get(number as usize).copied().ok_or(Malformed("a number leads nowhere"))
    };
    engine.state.watermarks =
        Watermarks::restore(engine.state.settings.lateness_us, clock, watermarks, population.stream_sets())?;
    for (identity, digest) in seen {
        engine.state.seen.insert(engine.state.watermarks.enter(identity.1.as_deref()), identity, digest);
    }
    let mut entered: Vec<Option<u32>> = vec![None; documents.len()];
    let mut tuples: Vec<Option<TupleId>> = Vec::new();
    for _ in 0..reader.length()? {
        let source = reader.read_u32()?;
        let source = at(&sources, source)?;
        let (version, time, until) = (reader.read_u64()?, reader.read_i64()?, reader.read_i64()?);
        let mut unit_parts: SmallVec<[Part; 1]> = SmallVec::new();
        for _ in 0..reader.length()? {
            let (document, root, _name) = (reader.read_u32()?, reader.read_u32()?, reader.read_u64()?);
            let text = reader.option(read_text)?;
            let entry = entered.get_mut(document as usize).ok_or(Malformed("a number leads nowhere"))?;
            let (stream, id, time) = &documents[document as usize];
            // The saved hash may be that of another platform or library version.
            let name = name_hash(stream.as_deref(), id);
            let document = *entry.get_or_insert_with(|| engine.state.enter_named(stream.clone(), id.clone(), *time));
            unit_parts.push(Part { document, root, text, name });
        }
        let bindings = reader.list(|reader| {
            let definition = match reader.option(Reader::read_u32)? {
                Some(number) => at(&definitions, number)?,
                None => None,
            };
            Ok(Binding {
                definition: definition.unwrap_or(u32::MAX),
                parent: reader.read_u32()?,
                node: reader.read_u32()?,
            })
        })?;
        let mut cells = Vec::new();
        for _ in 0..reader.length()? {
            let (operand, binding, value) = (reader.read_u32()?, reader.read_u32()?, reader.read_u32()?);
            let key = *values.get(value as usize).ok_or(Malformed("a number leads nowhere"))?;
            if let Some(operand) = at(&operands, operand)?
                && source.is_some()
            {
                cells.push(Cell { operand, binding, value: engine.state.values.acquire_key(key), place: NOT_POSTED });
            }
        }
        let is_sound = !bindings.is_empty()
            && !unit_parts.is_empty()
            && bindings.iter().all(|binding| (binding.parent as usize) < bindings.len())
            && cells.iter().all(|cell| (cell.binding as usize) < bindings.len());
        if !is_sound {
            return Err(Malformed("a tuple refers to nothing").into());
        }
        let mut kept = None;
        if let Some(source) = source {
            let made = engine.state.restored(named, source, version, time, unit_parts, bindings, cells);
            match &upgrade {
                None => kept = Some(engine.state.keep_until(population, made, until)),
                Some(upgrade) if made.bindings[0].definition == parts.sources[source].definitions[0] => {
                    merger.keep(upgrade, population, &mut engine.state, made, until);
                }
                Some(_) => return Err(Malformed("a tuple does not begin with its root").into()),
            }
        }
        tuples.push(kept);
    }
    let number = |kind, number: u32| {
        let table = match kind {
            Numbered::Tuple => &tuples,
            Numbered::Source => &sources,
            Numbered::Definition => &definitions,
            Numbered::Operand => &operands,
        };
        *table.get(number as usize)?
    };
    // The checksum does not cover the mark of the format, so that must agree with the content.
    if !is_current && reader.is_empty() == bytes.starts_with(SINGLE_WATERMARK) {
        return Err(Malformed("its end is not where its format has it").into());
    }
    while !reader.is_empty() {
        let (tag, section) = (reader.read_u32()?, &mut Reader::new(reader.block()?));
        match tag {
            WATCHES => engine.watching().read_watches(population, section, number)?,
            SINCE => {
                while !section.is_empty() {
                    if let (Some(tuple), since) = (number(Numbered::Tuple, section.read_u32()?), section.read_u64()?) {
                        engine.state.tuples[tuple].since = since;
                    }
                }
            }
            POSSIBLE_LOSSES => {
                while !section.is_empty() {
                    engine.state.possible_losses.insert(PossibleLoss::read(section)?);
                }
            }
            MISSED => engine.state.missed.restore(section)?,
            LATE_DOCUMENTS => {
                while !section.is_empty() {
                    let (number, sets) = (section.read_u32()?, section.list(Reader::read_u64)?);
                    let document = entered.get(number as usize).copied().flatten();
                    engine.state.late_documents.extend(document.map(|document| (document, sets.into())));
                }
            }
            DEFERRED => {
                while !section.is_empty() {
                    if let (Some(id), until) = (number(Numbered::Tuple, section.read_u32()?), section.read_i64()?) {
                        engine.state.deferred.insert(
                            population,
                            &engine.state.tuples[id],
                            Some(id),
                            until,
                            engine.state.serial,
                        );
                    }
                }
            }
            UNCERTAIN => {
                while !section.is_empty() {
                    let serial = number(Numbered::Tuple, section.read_u32()?).map(|id| engine.state.tuples[id].serial);
                    engine.state.uncertain.extend(serial);
                }
            }
            REPORTED_SILENCES => {
                engine.deadlines.watches.silences = ReportedSilences::restore(section, &engine.state.watermarks)?;
            }
            REPORTED_ABSENCES => engine.deadlines.reported.restore(population, &engine.state, section)?,
            QUIET_PERIODS => engine.quiet.restore(section, |id| since.contains_key(id), &mut engine.state.timers)?,
            PAUSES => engine.deadlines.pauses = Pauses::restore(section)?,
            FRONTIERS => engine.deadlines.frontiers = Frontiers::restore(section)?,
            TOTALS => {
                let earlier = if is_current { EarlierSeries::default() } else { EarlierSeries::of(population) };
                engine.totals.restore(population, section, earlier, &mut engine.state.timers)?;
            }
            _ => return Err(Malformed("it has a section of an unknown kind").into()),
        }
    }
    for document in entered.into_iter().flatten() {
        engine.state.leave(document);
    }
    // Last, so that nothing has changed where something is wrong.
    population.adopt(version, |subscription| since.get(&*subscription.id).copied());
    engine.watching().keep_replies(population);
    Ok(dropped)
}

impl Engine {
    /// The tuples, oldest first, with the last watermark at which more than watches need them (`i64::MAX`: always).
    pub(crate) fn kept(&self) -> impl Iterator<Item = (i64, TupleId, &Tuple)> {
        let ends: HashMap<u64, i64, FixedState> = self.state.expiry.iter().collect();
        let mut tuples: Vec<(TupleId, &Tuple)> = self.state.tuples.iter().collect();
        tuples.sort_unstable_by_key(|(_, tuple)| tuple.serial);
        tuples.into_iter().map(move |(id, tuple)| {
            let outlived = if tuple.cells.iter().all(|cell| cell.place == NOT_POSTED) { UNSEEN } else { i64::MIN };
            let without_end = if self.deadlines.watches.is_outlived(id) { outlived } else { i64::MAX };
            (ends.get(&tuple.serial).copied().unwrap_or(without_end), id, tuple)
        })
    }
}
