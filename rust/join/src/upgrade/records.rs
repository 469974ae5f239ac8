//! Converts the records of buckets whose stable names include thresholds (`thresholds.rs`).
//!
//! Merging has copied such records into the segments of later releases, so they are recognised by their names.

use super::thresholds::{SharedThresholds, TupleMerger, Upgrade, upgrade_tuple};
use super::totals::loss_subjects;
use crate::buckets::conversion::{RecordConverter, RecordLoader};
use crate::buckets::plan::edge_names;
use crate::buckets::record::{self, PartNames};
use crate::buckets::{Map, PartitionPlan};
use crate::ids::TupleId;
use crate::operators::totals::losses::AliasRule;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::{EdgeId, QueryId, SourceId};
use crate::plan::patterns::verbatim::VERBATIM_MARK;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::key_text;
use sardonyx_index::bytes::Read;
use std::sync::{Arc, OnceLock};

/// The stable names that releases without shared thresholds have stored.
#[derive(Debug)]
pub(super) struct LegacyNames {
    upgrade: Upgrade,
    names: PartNames,
    edge_names: Map<EdgeId, u64>,
}

impl LegacyNames {
    /// Returns `None` if the population has no thresholds.
    pub(super) fn new(population: &Population) -> Option<LegacyNames> {
        let upgrade = Upgrade::new(population, SharedThresholds::None)?;
        let mut names = StableNames::new(&upgrade.legacy);
        let edge_names = edge_names(&upgrade.legacy, &mut names);
        Some(LegacyNames { names: PartNames::new(upgrade.legacy.parts(), &mut names), edge_names, upgrade })
    }

    /// The legacy name of a current edge.
    pub(super) fn edge(&self, query: QueryId, edge: EdgeId) -> u64 {
        self.edge_names[&self.upgrade.edge(query, edge)]
    }

    fn read_tuple(&self, state: &mut State, record: &[u8]) -> Read<Tuple> {
        record::read_tuple(record, &self.names, &self.upgrade.legacy, state)
    }
}

/// Whether a legacy tuple belongs to a total. The keys of totals are verbatim values, which the releases that wrote
/// such records for other joins did not have.
fn is_of_total(record: &[u8]) -> bool {
    record::cells(record).any(|(_, key)| key_text(key).is_some_and(|text| text.starts_with(VERBATIM_MARK)))
}

/// The legacy names take a compilation of all subscriptions, so they are computed only when they are needed.
#[derive(Debug, Default)]
pub(super) struct LegacyRecords(OnceLock<Option<LegacyNames>>);

impl LegacyRecords {
    fn names(&self, population: &Population) -> Option<&LegacyNames> {
        self.0.get_or_init(|| LegacyNames::new(population)).as_ref()
    }

    fn names_of_converted(&self, plan: &PartitionPlan) -> &LegacyNames {
        self.names(plan.population()).expect("a record has a legacy name")
    }
}

impl RecordConverter for LegacyRecords {
    fn source(&self, plan: &PartitionPlan, record: &[u8]) -> Option<SourceId> {
        let LegacyNames { upgrade, names, .. } = self.names(plan.population())?;
        upgrade.stored_sources(plan.population(), names.source_of(record)?, is_of_total(record)).next()
    }

    fn converts(&self, plan: &PartitionPlan, record: &[u8]) -> Read<bool> {
        let is_legacy = |name| {
            !plan.names.has_pattern_node(name)
                && self.names(plan.population()).is_some_and(|legacy| legacy.names.has_pattern_node(name))
        };
        Ok(plan.population().has_thresholds() && record::bound_nodes(record)?.any(is_legacy))
    }

    fn read(&self, plan: &PartitionPlan, state: &mut State, record: &[u8]) -> Read<Tuple> {
        let legacy = self.names_of_converted(plan);
        let read = legacy.read_tuple(state, record)?;
        let source = record::source(plan, record).expect("a live record");
        let tuple = upgrade_tuple(&legacy.upgrade, plan.population(), state, &read, source);
        state.discard(read);
        Ok(tuple)
    }

    fn loader(self: Arc<Self>) -> Box<dyn RecordLoader> {
        Box::new(MergingLoader { records: self, merger: TupleMerger::default() })
    }

    /// The keys of stored chains were chosen by the legacy names, and a plan does not record them.
    fn key_name(&self, population: &Population, query: QueryId, edge: EdgeId) -> Option<u64> {
        Some(self.names(population)?.edge(query, edge))
    }

    fn loss_aliases(&self) -> AliasRule {
        loss_subjects
    }
}

#[derive(Debug)]
struct MergingLoader {
    records: Arc<LegacyRecords>,
    merger: TupleMerger,
}

impl RecordLoader for MergingLoader {
    fn load(
        &mut self,
        plan: &PartitionPlan,
        population: &Population,
        state: &mut State,
        record: &[u8],
        serial: u64,
    ) -> Read<Option<TupleId>> {
        let legacy = self.records.names_of_converted(plan);
        let mut read = legacy.read_tuple(state, record)?;
        record::set_serial(state, &mut read, serial);
        if !is_of_total(record) {
            self.merger.store_merged(&legacy.upgrade, population, state, read, i64::MAX);
            return Ok(None);
        }
        // The tuple of a total is not merged, because a total may have counted the other tuples of its root already.
        let source = record::source(plan, record).expect("a live record");
        let tuple = Tuple { serial, ..upgrade_tuple(&legacy.upgrade, population, state, &read, source) };
        // The new tuple is stored first, so that its documents stay in the state.
        let id = state.store_until(population, tuple, i64::MAX);
        state.discard(read);
        Ok(Some(id))
    }
}
