//! Reads a saved state (`state.rs`) in steps, between which the caller may convert what has been read.
//!
//! The steps follow the order of the bytes: the [`SavedHead`], the [`SavedTables`], and then the tuples and sections
//! of a [`Restoration`]. After an error, the population and the engine must be dropped.

use super::state::{
    DATES, DEFERRED, DIGESTS, FRONTIERS, LATE_DOCUMENTS, LINEAGE, LOST_MEASURES, MISSED, PAUSES, POSSIBLE_LOSSES,
    QUIET_LOG, QUIET_PERIODS, REPORTED_ABSENCES, REPORTED_SILENCES, SEPARATE_STREAMS, SINCE, TOTALS, UNCERTAIN,
    WATCHES, WHOLE_SET_TAG,
};
use super::texts::TextReader;
use crate::collections::number_sets::NumberSet;
use crate::collections::persistent::IdList;
use crate::engine::Engine;
use crate::extract::witnesses::Binding;
use crate::ids::TupleId;
use crate::operators::absences::saved::IdKind;
use crate::operators::absences::silences::ReportedSilences;
use crate::plan::identity::meaning::matches_saved_identity;
use crate::plan::identity::placements::{Placement, SplitLayoutReader};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::population::Population;
use crate::state::State;
use crate::state::admission::{DocumentIdentity, Sighting};
use crate::state::tuples::documents::name_hash;
use crate::state::tuples::tuple::{BlockRoot, NOT_POSTED, Tuple, TupleCell};
use crate::state::uncertainty::possible_losses::PossibleLoss;
use crate::time::frontiers::Frontiers;
use crate::time::pauses::Pauses;
use crate::time::watermarks::Watermarks;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Malformed, Read, Reader};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::Arc;

/// The ids of the saved subscriptions whose state is not restored, in the order in which they were saved.
#[derive(Clone, Debug, Default)]
pub struct DroppedSubscriptions {
    /// Registered now with another meaning.
    pub changed: Vec<String>,
    /// No longer registered as joins.
    pub missing: Vec<String>,
}

/// The saved version and placement of each subscription that keeps its state, by its id.
pub(crate) type ContinuedSubscriptions<'b> = HashMap<&'b str, (u64, Placement), FixedState>;

pub(crate) struct SavedSubscription<'b> {
    id: &'b str,
    placement: Placement,
    identity: &'b [u8],
    since: u64,
}

impl<'b> SavedSubscription<'b> {
    pub(crate) fn read(reader: &mut Reader<'b>, read_split: SplitLayoutReader) -> Read<SavedSubscription<'b>> {
        let (id, (placement, identity)) = (reader.text()?, Placement::decode(reader.block()?, read_split)?);
        Ok(SavedSubscription { id, placement, identity, since: reader.read_u64()? })
    }
}

/// The part of a saved state that names no part of the plan.
pub(crate) struct SavedHead<'b> {
    pub(crate) version: u64,
    pub(crate) clock: Option<i64>,
    pub(crate) watermarks: Cow<'b, [u8]>,
    pub(crate) subscriptions: Vec<SavedSubscription<'b>>,
    pub(crate) seen: Vec<(DocumentIdentity, Sighting)>,
}

impl<'b> SavedHead<'b> {
    pub(crate) fn read(reader: &mut Reader<'b>, read_split: SplitLayoutReader) -> Read<SavedHead<'b>> {
        Ok(SavedHead {
            version: reader.read_u64()?,
            clock: reader.option(Reader::read_i64)?,
            watermarks: reader.block()?.into(),
            subscriptions: reader.list(|reader| SavedSubscription::read(reader, read_split))?,
            seen: reader.list(|reader| {
                let identity = read_document_identity(reader)?;
                Ok((identity, Sighting { digest: reader.read_u64()?, version: reader.read_u64()? }))
            })?,
        })
    }

    /// Finds the saved subscriptions that the population has with an unchanged meaning.
    pub(crate) fn continued_in(&self, population: &Population) -> (ContinuedSubscriptions<'b>, DroppedSubscriptions) {
        let (mut continued, mut dropped) = (ContinuedSubscriptions::default(), DroppedSubscriptions::default());
        for saved in &self.subscriptions {
            match population.find(saved.id) {
                Some(found) if matches_saved_identity(population, found, saved.identity) => {
                    continued.insert(saved.id, (saved.since, saved.placement.clone()));
                }
                Some(_) => dropped.changed.push(saved.id.to_owned()),
                None => dropped.missing.push(saved.id.to_owned()),
            }
        }
        (continued, dropped)
    }
}

pub(crate) fn read_document_identity(reader: &mut Reader<'_>) -> Read<DocumentIdentity> {
    Ok((reader.read_i64()?, reader.option(Reader::text)?.map(Arc::from), Arc::from(reader.text()?)))
}

/// The tables to whose positions the tuples and sections refer.
pub(crate) struct SavedTables<'b> {
    pub(crate) sources: Vec<StableName>,
    pub(crate) pattern_nodes: Vec<StableName>,
    pub(crate) operands: Vec<StableName>,
    /// The stream, the id and the timestamp.
    pub(crate) documents: Vec<(Option<Arc<str>>, Arc<str>, i64)>,
    pub(crate) values: Vec<Cow<'b, [u8]>>,
}

impl<'b> SavedTables<'b> {
    pub(crate) fn read(reader: &mut Reader<'b>) -> Read<SavedTables<'b>> {
        let name = |reader: &mut Reader<'_>| -> Read<StableName> {
            reader.take(size_of::<StableName>())?.try_into().map_err(|_| Malformed("a name"))
        };
        Ok(SavedTables {
            sources: reader.list(name)?,
            pattern_nodes: reader.list(name)?,
            operands: reader.list(name)?,
            documents: reader.list(|reader| {
                Ok((reader.option(Reader::text)?.map(Arc::from), Arc::from(reader.text()?), reader.read_i64()?))
            })?,
            values: reader.list(|reader| reader.block().map(Cow::Borrowed))?,
        })
    }
}

/// Returns the id for each saved name, or `None` if that part is gone.
fn ids_of(saved: &[StableName], current: impl Iterator<Item = (StableName, u32)>) -> Vec<Option<u32>> {
    let by_name: HashMap<StableName, u32, FixedState> = current.collect();
    saved.iter().map(|name| by_name.get(name).copied()).collect()
}

fn operands_of(saved: &[StableName], names: &mut StableNames<'_>) -> Vec<IdList> {
    let mut by_name: HashMap<StableName, IdList, FixedState> = HashMap::default();
    names.stored_operands().into_iter().for_each(|(name, id)| by_name.entry(name).or_default().push(id));
    saved.iter().map(|name| by_name.get(name).cloned().unwrap_or_default()).collect()
}

fn translate(table: &[Option<u32>], number: u32) -> Read<Option<u32>> {
    table.get(number as usize).copied().ok_or(Malformed("a number leads nowhere"))
}

/// A saved state that is being read into an empty engine. Its lists of ids are in the order of the saved tables.
pub(crate) struct Restoration<'b> {
    version: u64,
    continued: ContinuedSubscriptions<'b>,
    tables: SavedTables<'b>,
    sources: Vec<Option<u32>>,
    pattern_nodes: Vec<Option<u32>>,
    /// One saved operand can stand for several (`StableNames::stored_operands`).
    operands: Vec<IdList>,
    document_ids: Vec<Option<u32>>,
    tuples: Vec<Option<TupleId>>,
    /// These clones keep the sets in the pool until their users have been read.
    _sets: Vec<NumberSet>,
    quiet_log: &'b [u8],
}

impl<'b> Restoration<'b> {
    /// Restores the watermarks and the seen documents. The `continued` subscriptions must have their saved placements.
    /// The tables name the parts of `named`, which is normally the population itself.
    pub(crate) fn begin(
        state: &mut State,
        population: &Population,
        named: &Population,
        head: SavedHead<'b>,
        tables: SavedTables<'b>,
        continued: ContinuedSubscriptions<'b>,
    ) -> Read<Restoration<'b>> {
        state.watermarks =
            Watermarks::restore(state.settings.lateness_us, head.clock, &head.watermarks, population.stream_sets())?;
        for (identity, sighting) in head.seen {
            state.seen.insert(state.watermarks.register_stream(identity.1.as_deref()), identity, sighting);
        }
        let mut sets = Vec::new();
        for entry in tables.values.iter().filter_map(|entry| entry.strip_prefix(&[WHOLE_SET_TAG])) {
            sets.push(state.values.sets.intern(&NumberSet::read(&mut Reader::new(entry))?));
        }
        let (parts, mut names) = (named.parts(), StableNames::new(named));
        Ok(Restoration {
            version: head.version,
            continued,
            sources: ids_of(&tables.sources, parts.sources.iter().map(|(id, _)| (names.source(id), id))),
            pattern_nodes: ids_of(
                &tables.pattern_nodes,
                parts.pattern_nodes.iter().map(|(id, _)| (names.pattern_node(id), id)),
            ),
            operands: operands_of(&tables.operands, &mut names),
            document_ids: vec![None; tables.documents.len()],
            tables,
            tuples: Vec::new(),
            _sets: sets,
            quiet_log: &[],
        })
    }

    /// Whether some tuples will be dropped, because no subscription has their source.
    pub(crate) fn has_unknown_source(&self) -> bool {
        self.sources.contains(&None)
    }

    /// Passes each tuple of a known source to `store`, with its expiry. `store` returns the id by which sections find it.
    pub(crate) fn read_tuples(
        &mut self,
        state: &mut State,
        named: &Population,
        reader: &mut Reader<'_>,
        mut store: impl FnMut(&mut State, Tuple, i64) -> Read<Option<TupleId>>,
    ) -> Read<()> {
        let mut texts = TextReader::default();
        for _ in 0..reader.length()? {
            let source = reader.read_u32()?;
            let source = translate(&self.sources, source)?;
            let (version, time, until) = (reader.read_u64()?, reader.read_i64()?, reader.read_i64()?);
            let mut roots: SmallVec<BlockRoot, 1> = SmallVec::new();
            for _ in 0..reader.length()? {
                let (document, root, _name) = (reader.read_u32()?, reader.read_u32()?, reader.read_u64()?);
                let text = reader.option(|reader| texts.read(reader))?;
                let entry = self.document_ids.get_mut(document as usize).ok_or(Malformed("a number leads nowhere"))?;
                let (stream, id, time) = &self.tables.documents[document as usize];
                // The saved hash may be that of another platform or library version.
                let name = name_hash(stream.as_deref(), id);
                let document =
                    *entry.get_or_insert_with(|| state.add_named_document(stream.clone(), id.clone(), *time));
                roots.push(BlockRoot { document, root, text, name_hash: name });
            }
            let bindings = reader.list(|reader| {
                let pattern_node = match reader.option(Reader::read_u32)? {
                    Some(number) => translate(&self.pattern_nodes, number)?,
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
                let key = self.tables.values.get(value as usize).ok_or(Malformed("a number leads nowhere"))?;
                let operands = self.operands.get(operand as usize).ok_or(Malformed("a number leads nowhere"))?;
                for operand in operands.iter().copied().filter(|_| source.is_some()) {
                    cells.push(TupleCell {
                        operand,
                        binding,
                        value: state.values.acquire_key(key),
                        posting: NOT_POSTED,
                    });
                }
            }
            let is_sound = !bindings.is_empty()
                && !roots.is_empty()
                && bindings.iter().all(|binding| (binding.parent as usize) < bindings.len())
                && cells.iter().all(|cell| (cell.binding as usize) < bindings.len());
            if !is_sound {
                return Err(Malformed("a tuple refers to nothing"));
            }
            let mut kept = None;
            if let Some(source) = source {
                let restored = state.restored_tuple(named, source, version, time, roots, bindings, cells);
                kept = store(state, restored, until)?;
            }
            self.tuples.push(kept);
        }
        Ok(())
    }

    pub(crate) fn read_section(
        &mut self,
        engine: &mut Engine,
        population: &Population,
        tag: u32,
        bytes: &'b [u8],
    ) -> Read<()> {
        let section = &mut Reader::new(bytes);
        let number = |kind, number: u32| {
            let table = match kind {
                IdKind::Tuple => &self.tuples,
                IdKind::Source => &self.sources,
                IdKind::PatternNode => &self.pattern_nodes,
                IdKind::Operand => return self.operands.get(number as usize)?.first().copied(),
            };
            *table.get(number as usize)?
        };
        match tag {
            WATCHES => engine.absence_operator().read_watches(population, section, number, &self.operands)?,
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
            DATES => {
                while !section.is_empty() {
                    engine.state.dates.insert_within(PossibleLoss::read(section)?, usize::MAX);
                }
            }
            DIGESTS => {
                for document in &self.document_ids {
                    let short_digest = section.read_u32()?;
                    if let Some(document) = *document {
                        engine.state.documents[document].short_digest = short_digest;
                    }
                }
            }
            LOST_MEASURES => engine
                .state
                .lost_measures
                .restore(section, &engine.state.values.sets, |id| number(IdKind::Operand, id))?,
            LINEAGE => engine.state.lineage.restore(section)?,
            MISSED => engine.state.missed.restore(section, population.stream_sets())?,
            LATE_DOCUMENTS => {
                while !section.is_empty() {
                    let number = section.read_u32()?;
                    let stored = section.list(Reader::read_u64)?.into_iter();
                    let mut sets: Vec<_> = stored.flat_map(|id| population.stream_sets().named_by(id)).collect();
                    sets.sort_unstable();
                    let document = self.document_ids.get(number as usize).copied().flatten();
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
                engine.absences.watches.silences = ReportedSilences::restore(section, population.stream_sets())?;
            }
            REPORTED_ABSENCES => engine.absences.reported.restore(population, &engine.state, section)?,
            QUIET_PERIODS => engine.quiet.restore(
                population,
                section,
                |id| self.continued.contains_key(id),
                &mut engine.state.timers,
            )?,
            QUIET_LOG => self.quiet_log = bytes,
            PAUSES => engine.absences.waiting.pauses = Pauses::restore(section)?,
            FRONTIERS => engine.absences.waiting.frontiers = Frontiers::restore(section)?,
            SEPARATE_STREAMS => engine.absences.waiting.frontiers.restore_separate(section)?,
            TOTALS => {
                engine.totals.restore(population, section, &engine.state.values.sets, &mut engine.state.timers)?
            }
            _ => return Err(Malformed("it has a section of an unknown kind")),
        }
        Ok(())
    }

    /// Gives the continued subscriptions their saved versions, so that they see the restored tuples. Other
    /// subscriptions see only future documents.
    pub(crate) fn finish(self, engine: &mut Engine, population: &mut Population) -> Read<()> {
        for document in self.document_ids.into_iter().flatten() {
            engine.state.drop_document_if_unused(document);
        }
        population.adopt_versions(self.version, |subscription| {
            self.continued.get(&*subscription.id).map(|(since, _)| *since)
        });
        // Audiences refer to the saved versions.
        let continues = |id: &str| self.continued.contains_key(id);
        engine.quiet.restore_log(population, &mut Reader::new(self.quiet_log), continues, &mut engine.state.timers)?;
        engine.absence_operator().keep_existing_replies(population);
        Ok(())
    }
}
