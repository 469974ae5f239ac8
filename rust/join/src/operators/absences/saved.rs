//! Encodes the watches as a section of a saved state (`engine/saved/state.rs`).
//!
//! A watch consists of its left tuple (an id or packed bytes), the awaited source, a *kind* byte, the optional times
//! that the kind announces, its tie-breaker, due time and end, and its partners. Timers and pins are rebuilt on
//! reading. Watches whose source or stream set is gone are dropped.

use super::AbsenceOperator;
use super::packed::{FlatCell, FlatTuple};
use super::watches::{Partner, Watch, Watches};
use crate::collections::persistent::IdList;
use crate::plan::absences::shapes::Awaited;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::collections::BTreeMap;

/// The kind of an absence whose timer pauses have postponed. Other absences have 0, and `NEXT` has 1.
const DELAYED: u8 = 2;
/// Added to the kind of an absence whose request has waited in an input.
const WAITED: u8 = 4;
/// The kind of a partner with a credit. A partner in an unreported `NEXT` pair has 1, and others have 0.
const CREDITED: u8 = 2;

/// The kinds of id that differ between a state and its saved form.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IdKind {
    Tuple,
    Source,
    PatternNode,
    Operand,
}

/// Translates the ids in a packed tuple. Returns `None` if its source is gone. Cells of unknown operands are dropped,
/// but bindings stay with the id `u32::MAX`, because others refer to their positions.
fn renumbered(mut flat: FlatTuple<'_>, mut translate: impl FnMut(IdKind, u32) -> Option<u32>) -> Option<FlatTuple<'_>> {
    flat.source = translate(IdKind::Source, flat.source)?;
    for binding in &mut flat.bindings {
        binding.pattern_node = translate(IdKind::PatternNode, binding.pattern_node).unwrap_or(u32::MAX);
    }
    flat.cells
        .retain_mut(|cell| translate(IdKind::Operand, cell.operand).map(|operand| cell.operand = operand).is_some());
    Some(flat)
}

impl AbsenceOperator<'_> {
    /// Decodes [`Watches::write`]. `translate` maps a saved id to the current id, or to `None` if the item is gone.
    /// `operands` has all current ids for each saved operand, of which `translate` gives the first.
    pub(crate) fn read_watches(
        &mut self,
        population: &Population,
        reader: &mut Reader<'_>,
        translate: impl Fn(IdKind, u32) -> Option<u32>,
        operands: &[IdList],
    ) -> Read<()> {
        let mut sets = BTreeMap::new();
        while !reader.is_empty() {
            let left = reader.option(Reader::read_u32)?.and_then(|left| translate(IdKind::Tuple, left));
            let packed = reader.option(|reader| FlatTuple::read(reader.block()?))?.and_then(|flat| {
                let further = |cell: &FlatCell<'_>| operands.get(cell.operand as usize).into_iter().flatten().skip(1);
                let copies = flat.cells.iter().flat_map(|cell| further(cell).map(|id| cell.under(*id)));
                let (copies, mut flat) = (Vec::from_iter(copies), renumbered(flat, &translate)?);
                flat.cells.extend(copies);
                Some(flat)
            });
            let (source, kind) = (translate(IdKind::Source, reader.read_u32()?), reader.take(1)?[0]);
            let (waited, kind) = (if kind & WAITED == 0 { None } else { Some(reader.read_i64()?) }, kind & !WAITED);
            let (is_next, delay) = if kind == DELAYED { (false, Some(reader.read_i64()?)) } else { (kind != 0, None) };
            let (tie_breaker, due, end) = (reader.read_u32()?, reader.read_i64()?, reader.read_i64()?);
            let partners = reader.list(|reader| {
                let (tuple, kind) = (translate(IdKind::Tuple, reader.read_u32()?), reader.take(1)?[0]);
                let credit = if kind == CREDITED { reader.read_i64()? } else { 0 };
                Ok(tuple.map(|tuple| Partner { tuple, is_waiting: kind == 1, credit }))
            })?;
            let Some(source) = source else { continue };
            let Some(left_source) =
                left.map(|left| self.state.tuples[left].source).or(packed.as_ref().map(|flat| flat.source))
            else {
                continue;
            };
            let set =
                sets.entry([left_source, source]).or_insert_with(|| stream_set_of(population, left_source, source));
            let Some(set) = *set else { continue };
            let watch = Watch::new(Awaited { source, is_next }, set, tie_breaker, due, end);
            match (left, packed) {
                (Some(left), None) => {
                    let id = self.add_watch(watch);
                    self.watches.delays.extend(delay.map(|delay| (id, delay)));
                    self.watches.waited.extend(waited.map(|since| (id, since)));
                    self.watches.attach(id, left);
                    self.index_late_watch(id);
                    self.set_partners(id, &partners.into_iter().flatten().collect::<Vec<_>>());
                }
                (None, Some(flat)) => {
                    let id = self.add_watch(watch);
                    self.watches.delays.extend(delay.map(|delay| (id, delay)));
                    self.watches.waited.extend(waited.map(|since| (id, since)));
                    self.watches.by_id[id].packed = self.watches.packed.add(id, &flat, &self.state.values.sets);
                }
                (None, None) => {}
                (Some(_), Some(_)) => return Err(Malformed("a watch has two left tuples")),
            }
        }
        Ok(())
    }
}

/// The stream set of the queries that watch these two sources; `None` if no query does any longer.
fn stream_set_of(population: &Population, left: SourceId, right: SourceId) -> Option<StreamSetId> {
    let watching = [left, right].into_iter().filter_map(|id| population.parts().sources.get(id));
    let fewest = watching.map(|source| &source.watching_queries).min_by_key(|queries| queries.len())?;
    let mut queries = fewest.iter().map(|id| &population.queries()[*id]);
    queries.find(|query| (query.key.left, query.key.right) == (Some(left), right)).map(|query| query.stream_set)
}

impl Watches {
    /// `translate` maps a current id to the saved id, or to `None` if the item is gone.
    pub(crate) fn write(&self, writer: &mut Writer, mut translate: impl FnMut(IdKind, u32) -> Option<u32>) {
        for (id, watch) in self.by_id.iter() {
            let (left, packed) = if watch.packed.is_empty() {
                (translate(IdKind::Tuple, watch.left), None)
            } else {
                (None, renumbered(FlatTuple::from_packed(&watch.packed), &mut translate))
            };
            if left.is_none() && packed.is_none() {
                continue;
            }
            let Some(right) = translate(IdKind::Source, watch.awaited.source) else { continue };
            writer.option(left, Writer::write_u32);
            writer.option(packed, |writer, flat| writer.block(&flat.write()));
            writer.write_u32(right);
            let (delay, waited) = (self.delay(id), self.waited.get(&id));
            let kind = if delay > 0 { DELAYED } else { u8::from(watch.awaited.is_next) };
            writer.bytes.push(kind | waited.map_or(0, |_| WAITED));
            if let Some(since) = waited {
                writer.write_i64(*since);
            }
            if delay > 0 {
                writer.write_i64(delay);
            }
            writer.write_u32(watch.tie_breaker);
            writer.write_i64(watch.due);
            writer.write_i64(watch.end);
            let partners =
                watch.partners.iter().filter_map(|partner| Some((translate(IdKind::Tuple, partner.tuple)?, partner)));
            let partners: Vec<(u32, &Partner)> = partners.collect();
            writer.length(partners.len());
            for (tuple, partner) in partners {
                writer.write_u32(tuple);
                writer.bytes.push(if partner.credit == 0 { u8::from(partner.is_waiting) } else { CREDITED });
                if partner.credit != 0 {
                    writer.write_i64(partner.credit);
                }
            }
        }
    }
}
