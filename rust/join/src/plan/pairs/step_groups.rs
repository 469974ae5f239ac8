//! *Step groups*, which let chains that differ in the constants of an earlier step share their partial matches.
//! They serve three-way matches of orders, shipments and invoices in which each subscriber has a price and a window of
//! their own. With 3,000 subscribers, separate partial matches cost about 40 times as much.
//!
//! The steps of a group remain separate queries, each with a number, but feed one source. A pair becomes one partial
//! match, which lists the steps that it satisfies (`state/tuples/step_sets.rs`). The next steps all read that source,
//! and so share their edges, forms and watches as joins of two blocks do. Each accepts only the partial matches that
//! list its previous step.
//!
//! The list is a measure, and the number of a step is a bound (`patterns/measures.rs`). A number may
//! be reused, since its new subscriptions are too new to see the stored partial matches.

use crate::plan::parts::{QueryId, SourceKind};
use crate::plan::patterns::graph_minor::ReducedBlock;
use crate::plan::population::Population;
use crate::plan::query::{PartReferences, QueryKey};
use crate::plan::streams::flows::streams_of;
use crate::plan::subscription::Subscription;
use sardonyx_index::bytes::{Read, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::NodeAt;
use std::sync::Arc;

/// The first steps of a structure keep separate partial matches, so that a few chains never pay for a group.
const SEPARATE_STEPS: u8 = 4;
/// Keeps the list in a partial match within 2 kB.
const CAPACITY: StepNumber = 1 << 14;

/// A hash of the structure that the steps of a group have in common, plus the number of groups before it that are
/// full or have other root paths.
pub(crate) type StepGroupId = u128;
pub(crate) type StepNumber = u16;

/// The previous step of a query whose left source is that of a step group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct GroupedStep {
    pub(crate) query: QueryId,
    pub(crate) number: StepNumber,
}

/// Which step of a subscription is in a group, and where. This depends on earlier registrations, so saved states
/// record it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StepPlace {
    pub(crate) step: usize,
    pub(crate) group: StepGroupId,
    pub(crate) number: StepNumber,
}

impl StepPlace {
    pub(crate) const ENCODED_BYTES: usize = 24;

    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.write_u32(self.step as u32);
        writer.write_u64(self.group as u64);
        writer.write_u64((self.group >> 64) as u64);
        writer.write_u32(self.number.into());
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<StepPlace> {
        let (step, low, high) = (reader.read_u32()? as usize, reader.read_u64()?, reader.read_u64()?);
        let group = (StepGroupId::from(high) << 64) | StepGroupId::from(low);
        Ok(StepPlace { step, group, number: reader.read_u32()? as StepNumber })
    }
}

/// How the earlier steps of a chain get their places in step groups.
#[derive(Clone, Copy)]
pub(crate) enum StepPlacing<'p> {
    /// At these places. Any other step keeps separate partial matches.
    Fixed(&'p [StepPlace]),
    /// Beside the steps that have the same structure, when their chains are read in this way.
    Grouped(&'p dyn ChainOutline),
}

/// What counts of a chain when its steps are compared with those of other chains.
pub(crate) trait ChainOutline {
    /// The paths of a block. Their letters outside string literals count.
    fn texts<'t>(&self, population: &'t Population, block: &'t ReducedBlock, parts: &PartReferences) -> Vec<&'t str>;

    /// The position by which a node counts. `needed` has the nodes that later steps read.
    fn position(&self, at: NodeAt, needed: &[NodeAt]) -> NodeAt;
}

impl Population {
    /// The step whose pairs a query continues.
    pub(crate) fn previous_step(&self, key: &QueryKey) -> Option<QueryId> {
        match self.parts.sources[key.left?].kind {
            SourceKind::PartialMatches(query) => Some(query),
            _ => key.after.map(|step| step.query),
        }
    }

    pub(crate) fn step_places(&self, subscription: &Subscription) -> Vec<StepPlace> {
        let place = |(step, id): (usize, &QueryId)| {
            let query = &self.queries[*id];
            let SourceKind::StepGroup { id, .. } = self.parts.sources[query.key.step_group?].kind else { return None };
            Some(StepPlace { step, group: id, number: query.step_number })
        };
        subscription.steps.iter().enumerate().filter_map(place).collect()
    }

    pub(crate) fn group_source(&self, key: &QueryKey, id: StepGroupId) -> SourceKind {
        let streams = streams_of(self, key.sides().map(|(_, source)| source));
        SourceKind::StepGroup { id, streams: Arc::from(&streams[..]) }
    }

    /// Chooses the place for an earlier step of a new chain, or `None` if it should have an ordinary source. Every
    /// choice gives the same answers.
    pub(crate) fn place_step(&mut self, step: usize, key: &QueryKey, structure: StepGroupId) -> Option<StepPlace> {
        if self.query_ids.get(key).is_some_and(|known| self.queries[*known].partial_match_source.is_some()) {
            return None;
        }
        let mut place = StepPlace { step, group: structure, number: 0 };
        // The steps of a group share their watches and the expiry of their partial matches, and so need one time.
        let root_paths = |key: &QueryKey| -> Vec<_> {
            self.block_sources(key).iter().map(|source| self.parts.sources[*source].root_path).collect()
        };
        while let Some(source) = self.parts.find_source(&self.group_source(key, place.group)) {
            let known = self.query_ids.get(&QueryKey { step_group: Some(source), ..key.clone() });
            let next = self.parts.sources[source].grouped_steps.last().map_or(0, |(last, _)| last.saturating_add(1));
            let number = known.map_or(next, |known| self.queries[*known].step_number);
            let first = self.parts.sources[source].grouped_steps.first().map(|(_, first)| &self.queries[*first].key);
            if number < CAPACITY && first.is_none_or(|first| root_paths(first) == root_paths(key)) {
                return Some(StepPlace { number, ..place });
            }
            place.group = place.group.wrapping_add(1);
        }
        let separate = self.separate_steps.get(&structure).copied().unwrap_or(0);
        if separate == SEPARATE_STEPS {
            return Some(place);
        }
        self.separate_steps.insert_mut(structure, separate + 1);
        None
    }
}
