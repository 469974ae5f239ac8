//! The stored form of an absence that an advance has reported ahead of the watermark.
//!
//! Its reply can still arrive without being late. Saved states and segments keep such absences, so that
//! `operators/absences/belated.rs` can warn of that reply even after a restart.

use super::query_result::QueryResult;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Read, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// The data needed to recognise a reply after the request's tuple is gone.
#[derive(Clone, Debug)]
pub(crate) struct ReportedAbsence {
    pub(crate) query: QueryId,
    /// The versions of the subscriptions that were notified.
    pub(crate) versions: RangeInclusive<u64>,
    pub(crate) request_time: i64,
    pub(crate) due: i64,
    /// A hash of each key value, in the order of the query's edges.
    pub(crate) key: SmallVec<u64, 2>,
}

impl ReportedAbsence {
    pub(crate) fn new(found: &QueryResult, key: &[u64]) -> Option<ReportedAbsence> {
        let request_time = found.documents.iter().map(|document| document.time).max()?;
        let versions = found.since..=found.version;
        Some(ReportedAbsence { query: found.query, versions, request_time, due: found.due?, key: key.into() })
    }
}

/// Encodes and decodes reported absences. The ids of queries and the order of their edges differ between populations,
/// so the encoding uses stable names and their order.
#[derive(Debug)]
pub(crate) struct AbsenceCodec {
    /// For each absence query, the first 64 bits of its stable name, and the positions of its edges in the order of
    /// their names.
    names: HashMap<QueryId, (u64, SmallVec<usize, 2>), FixedState>,
    queries: HashMap<u64, QueryId, FixedState>,
}

impl AbsenceCodec {
    pub(crate) fn new(population: &Population) -> AbsenceCodec {
        let mut names = StableNames::new(population);
        let mut codec = AbsenceCodec { names: HashMap::default(), queries: HashMap::default() };
        for (id, query) in population.queries().iter().filter(|(_, query)| query.key.kind == OperatorKind::Absence) {
            let name = u64::from_le_bytes(names.query(id).as_chunks().0[0]);
            let mut positions: SmallVec<usize, 2> = (0..query.key.edges.len()).collect();
            positions.sort_by_cached_key(|position| names.edge(query.key.edges[*position]));
            codec.names.insert(id, (name, positions));
            codec.queries.insert(name, id);
        }
        codec
    }

    /// Writes nothing if the query is gone.
    pub(crate) fn write(&self, writer: &mut Writer, absence: &ReportedAbsence) {
        let Some((name, positions)) = self.names.get(&absence.query).filter(|entry| entry.1.len() == absence.key.len())
        else {
            return;
        };
        [*name, *absence.versions.start(), *absence.versions.end()].into_iter().for_each(|word| writer.write_u64(word));
        writer.write_i64(absence.request_time);
        writer.write_i64(absence.due);
        writer.length(positions.len());
        positions.iter().for_each(|position| writer.write_u64(absence.key[*position]));
    }

    /// Returns `None` if the query is no longer registered.
    pub(crate) fn read(&self, reader: &mut Reader<'_>) -> Read<Option<ReportedAbsence>> {
        let (name, versions) = (reader.read_u64()?, reader.read_u64()?..=reader.read_u64()?);
        let (request_time, due, hashes) = (reader.read_i64()?, reader.read_i64()?, reader.list(Reader::read_u64)?);
        Ok(self.queries.get(&name).map(|query| {
            let positions = &self.names[query].1;
            let mut key = smallvec::from_elem(0, positions.len());
            positions.iter().zip(hashes).for_each(|(position, hash)| key[*position] = hash);
            ReportedAbsence { query: *query, versions, request_time, due, key }
        }))
    }
}
