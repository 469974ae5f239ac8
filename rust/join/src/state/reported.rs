//! An absence that was reported ahead of the watermark, as saved states and segments hold it.

use super::found::Found;
use crate::plan::names::Names;
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Read, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// An absence whose reply can still come without being late.
#[derive(Clone, Debug)]
pub(crate) struct ReportedAbsence {
    pub(crate) query: QueryId,
    /// The versions of the subscriptions that were notified.
    pub(crate) versions: RangeInclusive<u64>,
    /// The timestamp of the request.
    pub(crate) start: i64,
    pub(crate) due: i64,
    /// A hash of each value of its key, in the order of the query's equalities.
    pub(crate) key: SmallVec<[u64; 2]>,
}

impl ReportedAbsence {
    pub(crate) fn new(found: &Found, key: &[u64]) -> Option<ReportedAbsence> {
        let start = found.documents.iter().map(|document| document.time).max()?;
        let versions = found.since..=found.version;
        Some(ReportedAbsence { query: found.query, versions, start, due: found.due?, key: key.into() })
    }
}

/// Writes and reads reported absences. Their queries and equalities have other numbers in each population, so these are
/// written as names.
#[derive(Debug)]
pub(crate) struct AbsenceCodec {
    /// For each query of an absence: its name, and the places of its equalities in the order of their names.
    names: HashMap<QueryId, (u64, SmallVec<[usize; 2]>), FixedState>,
    queries: HashMap<u64, QueryId, FixedState>,
}

impl AbsenceCodec {
    pub(crate) fn new(population: &Population) -> AbsenceCodec {
        let mut names = Names::new(population);
        let mut codec = AbsenceCodec { names: HashMap::default(), queries: HashMap::default() };
        for (id, query) in population.queries().iter().filter(|(_, own)| own.key.kind == OperatorKind::Absence) {
            let name = u64::from_le_bytes(names.query(id).as_chunks().0[0]);
            let mut places: SmallVec<[usize; 2]> = (0..query.key.edges.len()).collect();
            places.sort_by_cached_key(|place| names.edge(query.key.edges[*place]));
            codec.names.insert(id, (name, places));
            codec.queries.insert(name, id);
        }
        codec
    }

    /// Writes nothing if the query is gone.
    pub(crate) fn write(&self, writer: &mut Writer, absence: &ReportedAbsence) {
        let Some((name, places)) = self.names.get(&absence.query).filter(|own| own.1.len() == absence.key.len()) else {
            return;
        };
        [*name, *absence.versions.start(), *absence.versions.end()].into_iter().for_each(|word| writer.write_u64(word));
        writer.write_i64(absence.start);
        writer.write_i64(absence.due);
        writer.length(places.len());
        places.iter().for_each(|place| writer.write_u64(absence.key[*place]));
    }

    /// None if the query is gone.
    pub(crate) fn read(&self, reader: &mut Reader<'_>) -> Read<Option<ReportedAbsence>> {
        let (name, versions) = (reader.read_u64()?, reader.read_u64()?..=reader.read_u64()?);
        let (start, due, hashes) = (reader.read_i64()?, reader.read_i64()?, reader.list(Reader::read_u64)?);
        Ok(self.queries.get(&name).map(|query| {
            let places = &self.names[query].1;
            let mut key = SmallVec::from_elem(0, places.len());
            places.iter().zip(hashes).for_each(|(place, hash)| key[*place] = hash);
            ReportedAbsence { query: *query, versions, start, due, key }
        }))
    }
}
