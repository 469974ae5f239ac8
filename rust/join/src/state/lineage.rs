//! Remembers the *sources* of each derived document: the documents with its timestamp from which it was made, directly
//! or through other derived documents.
//!
//! A window includes its start, so a result would otherwise answer its own source. Only equal timestamps matter. An entry
//! therefore stays until the readers of its stream have passed that time, or as long as the document has tuples.

use super::State;
use super::tuples::tuple::{DocumentEntry, Tuple};
use crate::plan::streams::flows::Origin;
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The size of an entry with its id, without its sources.
const ENTRY_BYTES: usize = 144;
/// The table is swept when it has doubled, and grown by this many entries.
const MIN_GROWTH: usize = 64;

/// Sorted results of [`source_hash`].
pub(crate) type Sources = SmallVec<u64, 2>;

/// Identifies a source. Without a stream, it stands for that id in every stream. The hash is part of stored formats.
fn source_hash(stream: Option<&str>, id: &str) -> u64 {
    xxh3_64_with_seed(id.as_bytes(), stream.map_or(0, |stream| xxh3_64(stream.as_bytes())))
}

/// The stream and the sources of derived documents, by their timestamp and id.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    entries: BTreeMap<(i64, Arc<str>), (Arc<str>, Sources)>,
    bytes: usize,
    swept_len: usize,
}

impl Lineage {
    pub(crate) fn insert(&mut self, time: i64, id: Arc<str>, stream: Arc<str>, sources: Sources) {
        self.bytes += entry_bytes(&sources);
        self.bytes -= self.entries.insert((time, id), (stream, sources)).map_or(0, |(_, former)| entry_bytes(&former));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, &str, &Sources)> {
        self.entries.iter().map(|((time, id), (_, sources))| (*time, &**id, sources))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn restore(&mut self, reader: &mut Reader<'_>) -> Read<()> {
        while !reader.is_empty() {
            let (time, id, stream) = (reader.read_i64()?, reader.text()?, reader.text()?);
            self.insert(time, id.into(), stream.into(), reader.list(Reader::read_u64)?.into());
        }
        Ok(())
    }
}

fn entry_bytes(sources: &Sources) -> usize {
    ENTRY_BYTES + size_of_val(&sources[..])
}

impl State {
    /// Returns the sources of a result with this timestamp, given the streams and ids of its documents.
    pub(crate) fn sources_of<'d>(
        &self,
        time: i64,
        documents: impl Iterator<Item = (Option<&'d str>, &'d Arc<str>)>,
    ) -> Sources {
        let mut sources = Sources::new();
        for (stream, id) in documents {
            sources.push(source_hash(stream, id));
            sources.extend(self.recorded_sources(time, id));
        }
        sources.sort_unstable();
        sources.dedup();
        sources
    }

    fn recorded_sources(&self, time: i64, id: &Arc<str>) -> Sources {
        match self.lineage.entries.get(&(time, id.clone())) {
            Some((_, sources)) => sources.clone(),
            None => self.partition.as_ref().map(|bucket| bucket.stored_sources(time, id)).unwrap_or_default(),
        }
    }

    /// Whether two tuples have the same timestamp, and a document of one is a source of a document of the other.
    #[inline]
    pub(crate) fn are_source_and_result(&self, tuple: &Tuple, other: &Tuple) -> bool {
        tuple.time == other.time
            && (!self.lineage.entries.is_empty() || self.partition.is_some())
            && (self.is_made_from(tuple, other) || self.is_made_from(other, tuple))
    }

    fn is_made_from(&self, result: &Tuple, source: &Tuple) -> bool {
        self.latest_documents(result).any(|derived| {
            let sources = self.recorded_sources(derived.time, &derived.id);
            !sources.is_empty()
                && self.latest_documents(source).any(|document| {
                    let hashes = [document.stream.as_deref(), None].map(|stream| source_hash(stream, &document.id));
                    hashes.iter().any(|hash| sources.binary_search(hash).is_ok())
                })
        })
    }

    fn latest_documents<'s>(&'s self, tuple: &'s Tuple) -> impl Iterator<Item = &'s DocumentEntry> {
        tuple.roots.iter().map(|root| &self.documents[root.document]).filter(|document| document.time == tuple.time)
    }

    fn needs_lineage(&self, time: i64, id: &str, stream: &str) -> bool {
        let settled = self.watermarks.slowest_reader(self.watermarks.slot(Some(Origin::Stream(stream))));
        settled.is_some_and(|settled| time >= settled) || self.has_document(Some(stream), id)
    }

    /// Drops the oldest entries that are no longer needed, and all such entries if the table has grown enough.
    #[inline]
    pub(crate) fn sweep_lineage(&mut self) {
        while let Some(((time, id), (stream, sources))) = self.lineage.entries.first_key_value()
            && !self.needs_lineage(*time, id, stream)
        {
            self.lineage.bytes -= entry_bytes(sources);
            self.lineage.entries.pop_first();
        }
        if self.lineage.entries.len() > 2 * self.lineage.swept_len + MIN_GROWTH {
            let mut entries = std::mem::take(&mut self.lineage.entries);
            entries.retain(|(time, id), (stream, _)| self.needs_lineage(*time, id, stream));
            let bytes = entries.values().map(|(_, sources)| entry_bytes(sources)).sum();
            self.lineage = Lineage { swept_len: entries.len(), entries, bytes };
        }
    }

    pub(crate) fn save_lineage(&self) -> Writer {
        let mut writer = Writer::default();
        for ((time, id), (stream, sources)) in &self.lineage.entries {
            if self.needs_lineage(*time, id, stream) {
                writer.write_i64(*time);
                writer.block(id.as_bytes());
                writer.block(stream.as_bytes());
                writer.length(sources.len());
                sources.iter().for_each(|source| writer.write_u64(*source));
            }
        }
        writer
    }
}
