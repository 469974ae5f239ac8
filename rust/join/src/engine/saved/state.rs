//! Saves and restores the whole join state. The formats of all releases remain readable.
//!
//! A saved state refers to the plan by stable names, so it can be restored after a restart or with other subscriptions.
//! It consists of:
//!
//! 1. A magic string with the format's version, and an XXH3-128 checksum of the rest.
//! 2. The population version, the watermarks, the subscriptions and the seen documents.
//! 3. Tables of sources, pattern nodes, operands, documents and values.
//! 4. The tuples, which refer to positions in those tables.
//! 5. Tagged sections for everything else. Empty sections are left out.

use super::texts::{TextReader, TextWriter};
use super::upgrade::{TupleMerger, Upgrade};
use crate::collections::number_sets::NumberSet;
use crate::engine::Engine;
use crate::extract::witnesses::Binding;
use crate::ids::TupleId;
use crate::operators::absences::saved::IdKind;
use crate::operators::absences::silences::ReportedSilences;
use crate::operators::totals::upgrade::LegacySeries;
use crate::plan::identity::meaning::matches_saved_identity;
use crate::plan::identity::placements::Placement;
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{Reading, SourceKind};
use crate::plan::patterns::paths::SharedThresholds;
use crate::plan::population::Population;
use crate::state::admission::{Sighting, UNKNOWN_CONTENT};
use crate::state::tuples::documents::name_hash;
use crate::state::tuples::lifecycle::WITHOUT_POSTINGS;
use crate::state::tuples::tuple::{BlockRoot, NOT_POSTED, Tuple, TupleCell};
use crate::state::uncertainty::possible_losses::PossibleLoss;
use crate::time::frontiers::Frontiers;
use crate::time::pauses::Pauses;
use crate::time::watermarks::Watermarks;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128_with_seed;

const MAGIC: &[u8; 8] = b"SDXJOIN8";
/// Format 7 is format 8 without optional tests, and with three measures or none for each value of a total.
const MAGIC_WITHOUT_OPTIONAL_TESTS: &[u8; 8] = b"SDXJOIN7";
/// Format 6 is format 7 without the beginnings of joins, and without the versions of seen documents and possible losses.
/// It also has no variants and no sets of numbers.
const MAGIC_WITHOUT_BEGINNINGS: &[u8; 8] = b"SDXJOIN6";
/// Format 5 is format 6 without shared texts, places in pattern tables and step groups, and the section [`QUIET_LOG`].
const MAGIC_UNSHARED: &[u8; 8] = b"SDXJOIN5";
/// Format 4 has one watermark for all streams, no digests of documents, and at least one section.
const MAGIC_SINGLE_WATERMARK: &[u8; 8] = b"SDXJOIN4";
/// Format 3 is format 4 without sections.
const MAGIC_WITHOUT_SECTIONS: &[u8; 8] = b"SDXJOIN3";
/// Format 2 has the layout of format 3, but its stable names include thresholds; see [`Upgrade`].
const MAGIC_AS_WRITTEN: &[u8; 8] = b"SDXJOIN2";
/// Format 1 is format 2 without the checksum.
const MAGIC_UNCHECKED: &[u8; 8] = b"SDXJOIN1";
/// Seeds the checksum, so that a damaged magic string does not pass for that of an earlier format.
const SEED: u64 = 8;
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
/// The streams whose inputs carry no other stream.
const SEPARATE_STREAMS: u32 = 14;
const QUIET_LOG: u32 = 15;
const LOST_MEASURES: u32 = 16;

/// Begins an entry of the table of values that holds a whole set. No key of a value begins with this byte.
const WHOLE_SET_TAG: u8 = 4;

/// Assigns consecutive numbers to ids, in the order of their first use.
struct IdTable<K> {
    numbers: HashMap<K, u32, FixedState>,
    order: Vec<K>,
}

impl<K: Copy + Eq + std::hash::Hash> IdTable<K> {
    fn new() -> IdTable<K> {
        IdTable { numbers: HashMap::default(), order: Vec::new() }
    }

    fn number(&mut self, key: K) -> u32 {
        *self.numbers.entry(key).or_insert_with(|| {
            self.order.push(key);
            self.order.len() as u32 - 1
        })
    }
}

/// The tuples and sections are encoded first, into `body`, because that fills the tables which precede them.
pub(crate) fn save(engine: &Engine, population: &Population) -> Vec<u8> {
    let parts = population.parts();
    let mut sources = IdTable::new();
    let mut pattern_nodes = IdTable::new();
    let mut operands = IdTable::new();
    let mut documents = IdTable::new();
    let mut values = IdTable::new();
    let mut body = Writer::default();
    // A removed source has no stable name, and no remaining query reads its tuples.
    let kept: Vec<(i64, TupleId, &Tuple)> =
        engine.tuples_with_expiry().filter(|(.., tuple)| parts.sources.get(tuple.source).is_some()).collect();
    body.length(kept.len());
    let (mut tuples, mut since) = (vec![None; engine.state.tuples.id_limit()], Writer::default());
    let (mut uncertain, mut texts) = (Writer::default(), TextWriter::default());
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
        body.length(tuple.roots.len());
        for root in &tuple.roots {
            body.write_u32(documents.number(root.document));
            body.write_u32(root.root);
            body.write_u64(root.name_hash);
            body.option(root.text.as_ref(), |body, text| {
                texts.write(body, text, engine.state.shares_text(tuple, root))
            });
        }
        body.length(tuple.bindings.len());
        for binding in &tuple.bindings {
            let known = parts.pattern_nodes.get(binding.pattern_node).is_some();
            body.option(known.then(|| pattern_nodes.number(binding.pattern_node)), Writer::write_u32);
            body.write_u32(binding.parent);
            body.write_u32(binding.node);
        }
        let known: Vec<&TupleCell> =
            tuple.cells.iter().filter(|cell| parts.operands.get(cell.operand).is_some()).collect();
        body.length(known.len());
        for cell in known {
            body.write_u32(operands.number(cell.operand));
            body.write_u32(cell.binding);
            body.write_u32(values.number(cell.value));
        }
    }
    let mut sections =
        [(WATCHES, Writer::default()), (POSSIBLE_LOSSES, Writer::default()), (TOTALS, engine.totals.save(population))];
    engine.absences.watches.write(&mut sections[0].1, |kind, id| match kind {
        IdKind::Tuple => tuples[id as usize],
        IdKind::Source => parts.sources.get(id).map(|_| sources.number(id)),
        IdKind::PatternNode => parts.pattern_nodes.get(id).map(|_| pattern_nodes.number(id)),
        IdKind::Operand => parts.operands.get(id).map(|_| operands.number(id)),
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
        (LOST_MEASURES, engine.state.lost_measures.save(|id| parts.operands.get(id).map(|_| operands.number(id)))),
        (PAUSES, engine.absences.waiting.pauses.save()),
        (FRONTIERS, engine.absences.waiting.frontiers.save()),
        (SEPARATE_STREAMS, engine.absences.waiting.frontiers.save_separate()),
        (LATE_DOCUMENTS, late),
        (DEFERRED, deferred),
        (UNCERTAIN, uncertain),
        (MISSED, engine.state.missed.save()),
        (REPORTED_SILENCES, engine.absences.watches.silences.save()),
        (REPORTED_ABSENCES, engine.absences.reported.save(population)),
        (QUIET_PERIODS, engine.quiet.save(population)),
        (QUIET_LOG, engine.quiet.save_log(population)),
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
        out.block(&population.placement(subscription).encode(&subscription.identity()));
        out.write_u64(subscription.since);
    }
    let seen = engine.state.seen();
    out.length(seen.len());
    for ((time, stream, id), sighting) in seen {
        out.write_i64(*time);
        out.option(stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
        out.block(id.as_bytes());
        out.write_u64(sighting.digest);
        out.write_u64(sighting.version);
    }
    let mut names = StableNames::new(population);
    let list = |out: &mut Writer, stable_names: Vec<StableName>| {
        out.length(stable_names.len());
        stable_names.iter().for_each(|name| out.bytes.extend(name));
    };
    let stable_names = sources.order.iter().map(|id| names.source(*id)).collect();
    list(&mut out, stable_names);
    let stable_names = pattern_nodes.order.iter().map(|id| names.pattern_node(*id)).collect();
    list(&mut out, stable_names);
    let stable_names = operands.order.iter().map(|id| names.operand(*id)).collect();
    list(&mut out, stable_names);
    out.length(documents.order.len());
    for id in &documents.order {
        let entry = &engine.state.documents[*id];
        out.option(entry.stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
        out.block(entry.id.as_bytes());
        out.write_i64(entry.time);
    }
    let mut sets: Vec<NumberSet> = engine.state.values.sets.iter().collect();
    sets.sort_unstable();
    sets.dedup();
    out.length(values.order.len() + sets.len());
    values.order.iter().for_each(|id| out.block(engine.state.values.key(*id)));
    for set in sets {
        let mut entry = Writer { bytes: vec![WHOLE_SET_TAG] };
        set.write(&mut entry);
        out.block(&entry.bytes);
    }
    out.bytes.extend(body.bytes);
    let (head, content) = out.bytes.split_at_mut(MAGIC.len() + CHECKSUM_BYTES);
    head[MAGIC.len()..].copy_from_slice(&xxh3_128_with_seed(content, SEED).to_le_bytes());
    out.bytes
}

/// Checks the magic string and the checksum, and returns the bytes after them.
fn verify_header(bytes: &[u8]) -> Read<&[u8]> {
    if let Some(content) = bytes.strip_prefix(MAGIC_UNCHECKED) {
        return Ok(content);
    }
    let formats = [
        (MAGIC, SEED),
        (MAGIC_WITHOUT_OPTIONAL_TESTS, 7),
        (MAGIC_WITHOUT_BEGINNINGS, 6),
        (MAGIC_UNSHARED, 5),
        (MAGIC_SINGLE_WATERMARK, 3),
        (MAGIC_WITHOUT_SECTIONS, 3),
        (MAGIC_AS_WRITTEN, 0),
    ];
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

#[derive(Clone, Debug, thiserror::Error)]
pub enum RestoreError {
    /// The bytes are not a saved state, come from a newer release, or fail their checksum.
    #[error("{0}")]
    Header(Malformed),
    #[error("the saved state of joins is damaged: {0}")]
    Damaged(#[from] Malformed),
}

/// The ids of the saved subscriptions whose state is not restored, in the order in which they were saved.
#[derive(Clone, Debug, Default)]
pub struct DroppedSubscriptions {
    /// Registered now with another meaning.
    pub changed: Vec<String>,
    /// No longer registered as joins.
    pub missing: Vec<String>,
}

/// Decodes [`save`] into an empty engine. Subscriptions with an unchanged meaning get their saved versions and
/// placements back, and so see the restored tuples. Other subscriptions see only future documents.
///
/// # Errors
/// If the bytes are malformed. The population and the engine must then be dropped.
pub(crate) fn restore(
    engine: &mut Engine,
    population: &mut Population,
    bytes: &[u8],
) -> Result<DroppedSubscriptions, RestoreError> {
    let mut reader = Reader::new(verify_header(bytes).map_err(RestoreError::Header)?);
    let version = reader.read_u64()?;
    let clock = reader.option(Reader::read_i64)?;
    let has_beginnings = bytes.starts_with(MAGIC) || bytes.starts_with(MAGIC_WITHOUT_OPTIONAL_TESTS);
    let is_current = has_beginnings || bytes.starts_with(MAGIC_WITHOUT_BEGINNINGS) || bytes.starts_with(MAGIC_UNSHARED);
    let watermarks = if is_current { Some(reader.block()?) } else { None };
    let saved_subscriptions =
        reader.list(|reader| Ok((reader.text()?, Placement::decode(reader.block()?)?, reader.read_u64()?)))?;
    let seen = reader.list(|reader| {
        let time = reader.read_i64()?;
        let stream = reader.option(Reader::text)?;
        let identity = (time, stream.map(Arc::<str>::from), Arc::from(reader.text()?));
        let digest = if is_current { reader.read_u64()? } else { UNKNOWN_CONTENT };
        let version = if has_beginnings { reader.read_u64()? } else { version };
        Ok((identity, Sighting { digest, version }))
    })?;
    let mut dropped = DroppedSubscriptions::default();
    let mut restored: HashMap<&str, (u64, Placement), FixedState> = HashMap::default();
    for (id, (placement, identity), version) in saved_subscriptions {
        match population.find(id) {
            Some(found) if matches_saved_identity(population, found, identity) => {
                _ = restored.insert(id, (version, placement))
            }
            Some(_) => dropped.changed.push(id.to_owned()),
            None => dropped.missing.push(id.to_owned()),
        }
    }
    let placement = |number| match restored.get(&*population.subscriptions()[number].id) {
        Some((_, placement)) => Some(placement.clone()),
        // The upgrades of older formats know no split paths.
        None => (!is_current).then(Placement::default),
    };
    if let Some(placed) = population.with_placements(placement) {
        *population = placed;
    }
    let has_all_subscriptions = dropped.changed.is_empty() && dropped.missing.is_empty();
    let is_as_written = bytes.starts_with(MAGIC_AS_WRITTEN) || bytes.starts_with(MAGIC_UNCHECKED);
    let upgrade = if is_as_written { Upgrade::new(population, SharedThresholds::None) } else { None };
    let saved_population = upgrade.as_ref().map_or(&*population, |upgrade| &upgrade.legacy);
    let mut merger = TupleMerger::default();
    let mut names = StableNames::new(saved_population);
    let parts = saved_population.parts();
    let name =
        |reader: &mut Reader<'_>| -> Read<StableName> { reader.take(32)?.try_into().map_err(|_| Malformed("a name")) };
    let by_name: HashMap<StableName, u32, FixedState> =
        parts.sources.iter().map(|(id, _)| (names.source(id), id)).collect();
    let sources = reader.list(|reader| Ok(by_name.get(&name(reader)?).copied()))?;
    // Tuples of an unknown source are dropped, which is right only if a subscription is gone. But release 0.3.0 could
    // also save the tuples of a removed join under the name of a total that had reused its id.
    let may_be_renamed = !is_current && parts.sources.iter().any(|(_, source)| !source.totals.is_empty());
    if has_all_subscriptions && !may_be_renamed && sources.contains(&None) {
        return Err(Malformed("it holds documents for a pattern that none of its subscriptions has").into());
    }
    let by_name: HashMap<StableName, u32, FixedState> =
        parts.pattern_nodes.iter().map(|(id, _)| (names.pattern_node(id), id)).collect();
    let pattern_nodes = reader.list(|reader| Ok(by_name.get(&name(reader)?).copied()))?;
    let mut by_name: HashMap<StableName, u32, FixedState> =
        parts.operands.iter().map(|(id, _)| (names.operand(id), id)).collect();
    let operands = reader.list(name)?;
    // Release 0.5.0 stored the steps of a partial match under a separate operand, and only the last step as a measure.
    for (_, group) in parts.sources.iter().filter(|(_, source)| matches!(source.kind, SourceKind::StepGroup { .. })) {
        let (former, root) =
            (names.former_steps_operand(group.pattern_nodes[0]), &parts.pattern_nodes[group.pattern_nodes[0]]);
        let steps = root.operands.iter().find(|id| parts.operands[**id].reading == Reading::Members(0));
        if let Some(steps) = steps.filter(|_| operands.contains(&former)) {
            by_name.remove(&names.operand(*steps));
            by_name.insert(former, *steps);
        }
    }
    let operands: Vec<Option<u32>> = operands.iter().map(|name| by_name.get(name).copied()).collect();
    let documents = reader.list(|reader| {
        let stream: Option<Arc<str>> = reader.option(|reader| reader.text().map(Arc::from))?;
        Ok((stream, Arc::<str>::from(reader.text()?), reader.read_i64()?))
    })?;
    let values = reader.list(Reader::block)?;
    // These clones keep the sets in the pool until their users have been read.
    let mut sets = Vec::new();
    for entry in values.iter().filter_map(|entry| entry.strip_prefix(&[WHOLE_SET_TAG])) {
        sets.push(engine.state.values.sets.intern(&NumberSet::read(&mut Reader::new(entry))?));
    }
    let translate = |table: &[Option<u32>], number: u32| -> Read<Option<u32>> {
        table.get(number as usize).copied().ok_or(Malformed("a number leads nowhere"))
    };
    engine.state.watermarks =
        Watermarks::restore(engine.state.settings.lateness_us, clock, watermarks, population.stream_sets(), version)?;
    for (identity, sighting) in seen {
        engine.state.seen.insert(engine.state.watermarks.register_stream(identity.1.as_deref()), identity, sighting);
    }
    let mut document_ids: Vec<Option<u32>> = vec![None; documents.len()];
    let mut tuples: Vec<Option<TupleId>> = Vec::new();
    let mut texts = TextReader::default();
    for _ in 0..reader.length()? {
        let source = reader.read_u32()?;
        let source = translate(&sources, source)?;
        let (version, time, until) = (reader.read_u64()?, reader.read_i64()?, reader.read_i64()?);
        let mut roots: SmallVec<[BlockRoot; 1]> = SmallVec::new();
        for _ in 0..reader.length()? {
            let (document, root, _name) = (reader.read_u32()?, reader.read_u32()?, reader.read_u64()?);
            let text = reader.option(|reader| texts.read(reader))?;
            let entry = document_ids.get_mut(document as usize).ok_or(Malformed("a number leads nowhere"))?;
            let (stream, id, time) = &documents[document as usize];
            // The saved hash may be that of another platform or library version.
            let name = name_hash(stream.as_deref(), id);
            let document =
                *entry.get_or_insert_with(|| engine.state.add_named_document(stream.clone(), id.clone(), *time));
            roots.push(BlockRoot { document, root, text, name_hash: name });
        }
        let bindings = reader.list(|reader| {
            let pattern_node = match reader.option(Reader::read_u32)? {
                Some(number) => translate(&pattern_nodes, number)?,
                None => None,
            };
            Ok(Binding {
                pattern_node: pattern_node.unwrap_or(u32::MAX),
                parent: reader.read_u32()?,
                node: reader.read_u32()?,
            })
        })?;
        let mut cells = Vec::new();
        for _ in 0..reader.length()? {
            let (operand, binding, value) = (reader.read_u32()?, reader.read_u32()?, reader.read_u32()?);
            let key = *values.get(value as usize).ok_or(Malformed("a number leads nowhere"))?;
            if let Some(operand) = translate(&operands, operand)?
                && source.is_some()
            {
                cells.push(TupleCell {
                    operand,
                    binding,
                    value: engine.state.values.acquire_key(key),
                    posting: NOT_POSTED,
                });
            }
        }
        let is_sound = !bindings.is_empty()
            && !roots.is_empty()
            && bindings.iter().all(|binding| (binding.parent as usize) < bindings.len())
            && cells.iter().all(|cell| (cell.binding as usize) < bindings.len());
        if !is_sound {
            return Err(Malformed("a tuple refers to nothing").into());
        }
        let mut kept = None;
        if let Some(source) = source {
            let restored = engine.state.restored_tuple(saved_population, source, version, time, roots, bindings, cells);
            match &upgrade {
                None => kept = Some(engine.state.store_until(population, restored, until)),
                Some(upgrade) if restored.bindings[0].pattern_node == parts.sources[source].pattern_nodes[0] => {
                    merger.store_merged(upgrade, population, &mut engine.state, restored, until);
                }
                Some(_) => return Err(Malformed("a tuple does not begin with its root").into()),
            }
        }
        tuples.push(kept);
    }
    let number = |kind, number: u32| {
        let table = match kind {
            IdKind::Tuple => &tuples,
            IdKind::Source => &sources,
            IdKind::PatternNode => &pattern_nodes,
            IdKind::Operand => &operands,
        };
        *table.get(number as usize)?
    };
    // The checksum does not cover the magic string, and formats 3 and 4 share a seed, so the content must confirm the
    // format.
    if !is_current && reader.is_empty() == bytes.starts_with(MAGIC_SINGLE_WATERMARK) {
        return Err(Malformed("its end is not where its format has it").into());
    }
    let mut quiet_log: &[u8] = &[];
    while !reader.is_empty() {
        let (tag, section) = (reader.read_u32()?, &mut Reader::new(reader.block()?));
        match tag {
            WATCHES => engine.absence_operator().read_watches(population, section, number)?,
            SINCE => {
                while !section.is_empty() {
                    if let (Some(tuple), since) = (number(IdKind::Tuple, section.read_u32()?), section.read_u64()?) {
                        engine.state.tuples[tuple].since = since;
                        engine.state.has_hidden_tuples = true;
                    }
                }
            }
            POSSIBLE_LOSSES => {
                while !section.is_empty() {
                    engine.state.possible_losses.insert(PossibleLoss::read(section)?);
                }
            }
            LOST_MEASURES => engine
                .state
                .lost_measures
                .restore(section, &engine.state.values.sets, |id| number(IdKind::Operand, id))?,
            MISSED => engine.state.missed.restore(section)?,
            LATE_DOCUMENTS => {
                while !section.is_empty() {
                    let (number, sets) = (section.read_u32()?, section.list(Reader::read_u64)?);
                    let document = document_ids.get(number as usize).copied().flatten();
                    engine.state.late_documents.extend(document.map(|document| (document, sets.into())));
                }
            }
            DEFERRED => {
                while !section.is_empty() {
                    if let (Some(id), until) = (number(IdKind::Tuple, section.read_u32()?), section.read_i64()?) {
                        engine.state.deferred.insert(
                            population,
                            &engine.state.tuples[id],
                            Some(id),
                            until,
                            engine.state.last_serial,
                        );
                    }
                }
            }
            UNCERTAIN => {
                while !section.is_empty() {
                    let serial = number(IdKind::Tuple, section.read_u32()?).map(|id| engine.state.tuples[id].serial);
                    engine.state.uncertain.extend(serial);
                }
            }
            REPORTED_SILENCES => {
                engine.absences.watches.silences = ReportedSilences::restore(section, &engine.state.watermarks)?;
            }
            REPORTED_ABSENCES => engine.absences.reported.restore(population, &engine.state, section)?,
            QUIET_PERIODS => engine.quiet.restore(section, |id| restored.contains_key(id), &mut engine.state.timers)?,
            QUIET_LOG => quiet_log = section.take(section.remaining())?,
            PAUSES => engine.absences.waiting.pauses = Pauses::restore(section)?,
            FRONTIERS => engine.absences.waiting.frontiers = Frontiers::restore(section)?,
            SEPARATE_STREAMS => engine.absences.waiting.frontiers.restore_separate(section)?,
            TOTALS => {
                let legacy = if is_current { LegacySeries::default() } else { LegacySeries::of(population) };
                engine.totals.restore(
                    population,
                    section,
                    legacy,
                    !bytes.starts_with(MAGIC),
                    &engine.state.values.sets,
                    &mut engine.state.timers,
                )?;
            }
            _ => return Err(Malformed("it has a section of an unknown kind").into()),
        }
    }
    for document in document_ids.into_iter().flatten() {
        engine.state.drop_document_if_unused(document);
    }
    population.adopt_versions(version, |subscription| restored.get(&*subscription.id).map(|(since, _)| *since));
    // Audiences refer to the saved versions.
    let continues = |id: &str| restored.contains_key(id);
    engine.quiet.restore_log(population, &mut Reader::new(quiet_log), continues, &mut engine.state.timers)?;
    engine.absence_operator().keep_existing_replies(population);
    Ok(dropped)
}

impl Engine {
    /// Returns the tuples, oldest first, each with its expiry. That is `i64::MAX` for never, and lies in the past for a
    /// tuple that only pins keep.
    fn tuples_with_expiry(&self) -> impl Iterator<Item = (i64, TupleId, &Tuple)> {
        let ends: HashMap<u64, i64, FixedState> = self.state.expiry.iter().collect();
        let mut tuples: Vec<(TupleId, &Tuple)> = self.state.tuples.iter().collect();
        tuples.sort_unstable_by_key(|(_, tuple)| tuple.serial);
        tuples.into_iter().map(move |(id, tuple)| {
            let outlived =
                if tuple.cells.iter().all(|cell| cell.posting == NOT_POSTED) { WITHOUT_POSTINGS } else { i64::MIN };
            let without_end = if self.absences.watches.is_only_pinned(id) { outlived } else { i64::MAX };
            (ends.get(&tuple.serial).copied().unwrap_or(without_end), id, tuple)
        })
    }
}
