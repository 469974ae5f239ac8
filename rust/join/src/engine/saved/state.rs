//! Saves the whole join state. `restore.rs` reads it.
//!
//! A saved state refers to the plan by stable names, so it can be restored after a restart or with other subscriptions.
//! It consists of:
//!
//! 1. A magic string with the format's version, and an XXH3-128 checksum of the rest.
//! 2. The population version, the watermarks, the subscriptions and the seen documents.
//! 3. Tables of sources, pattern nodes, operands, documents and values.
//! 4. The tuples, which refer to positions in those tables.
//! 5. Tagged sections for everything else. Empty sections are left out.

use super::texts::TextWriter;
use crate::collections::number_sets::NumberSet;
use crate::engine::Engine;
use crate::ids::TupleId;
use crate::operators::absences::saved::IdKind;
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::population::Population;
use crate::state::tuples::lifecycle::WITHOUT_POSTINGS;
use crate::state::tuples::tuple::{NOT_POSTED, Tuple, TupleCell};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::Writer;
use xxhash_rust::xxh3::xxh3_128_with_seed;

pub(crate) const MAGIC: &[u8; 8] = b"SDXJOIN9";
/// Seeds the checksum, so that a damaged magic string does not pass for that of another format.
pub(crate) const SEED: u64 = 9;
pub(crate) const CHECKSUM_BYTES: usize = 16;
/// The tags of sections.
pub(super) const WATCHES: u32 = 1;
pub(super) const POSSIBLE_LOSSES: u32 = 2;
pub(crate) const TOTALS: u32 = 3;
/// The tuples whose [`Tuple::since`] is not zero.
pub(super) const SINCE: u32 = 4;
pub(super) const PAUSES: u32 = 5;
pub(super) const FRONTIERS: u32 = 6;
/// The documents that were late for some stream sets.
pub(super) const LATE_DOCUMENTS: u32 = 7;
/// The tuples whose pairs have not been passed on to chains.
pub(super) const DEFERRED: u32 = 8;
/// The partial matches that an unread input may have prevented.
pub(super) const UNCERTAIN: u32 = 9;
pub(super) const REPORTED_SILENCES: u32 = 10;
pub(super) const REPORTED_ABSENCES: u32 = 11;
pub(super) const QUIET_PERIODS: u32 = 12;
/// The late documents that quiet periods and conditions on windows have missed.
pub(super) const MISSED: u32 = 13;
/// The streams whose inputs carry no other stream.
pub(super) const SEPARATE_STREAMS: u32 = 14;
pub(super) const QUIET_LOG: u32 = 15;
pub(super) const LOST_MEASURES: u32 = 16;
/// The sources of derived documents.
pub(super) const LINEAGE: u32 = 17;
/// The keys of the documents that state only a date.
pub(super) const DATES: u32 = 20;
/// The short digest of each entry in the table of documents.
pub(super) const DIGESTS: u32 = 21;

/// Begins an entry of the table of values that holds a whole set. No key of a value begins with this byte.
pub(super) const WHOLE_SET_TAG: u8 = 4;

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
    let mut dates = Writer::default();
    engine.state.dates.iter().for_each(|date| date.write(&mut dates));
    let mut digests = Writer::default();
    documents.order.iter().for_each(|id| digests.write_u32(engine.state.documents[*id].short_digest));
    let further = [
        (SINCE, since),
        (LOST_MEASURES, engine.state.lost_measures.save(|id| parts.operands.get(id).map(|_| operands.number(id)))),
        (PAUSES, engine.absences.waiting.pauses.save()),
        (FRONTIERS, engine.absences.waiting.frontiers.save()),
        (SEPARATE_STREAMS, engine.absences.waiting.frontiers.save_separate()),
        (LATE_DOCUMENTS, late),
        (DEFERRED, deferred),
        (UNCERTAIN, uncertain),
        (LINEAGE, engine.state.save_lineage()),
        (MISSED, engine.state.missed.save()),
        (REPORTED_SILENCES, engine.absences.watches.silences.save()),
        (REPORTED_ABSENCES, engine.absences.reported.save(population)),
        (QUIET_PERIODS, engine.quiet.save(population)),
        (QUIET_LOG, engine.quiet.save_log(population)),
        (DATES, dates),
        (DIGESTS, digests),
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
    let stable_names = operands.order.iter().map(|id| names.stored_operand(*id)).collect();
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
