//! The table of the documents that have tuples in the state.
//!
//! An entry counts its stored tuples, and is removed with the last of them. A document's *name* is its stream and given id.
//! Entries are indexed by the hash of that name, so that unpacked or loaded tuples of one document share an entry.

use super::tuple::{BlockRoot, DocumentEntry, DocumentId, Tuple};
use crate::ids::TupleId;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::admission::ArrivedDocument;
use crate::state::revisions::given_id;
use foldhash::fast::FixedState;
use std::hash::BuildHasher;
use std::sync::Arc;

impl State {
    pub(super) fn release_document(&mut self, document: DocumentId) {
        let entry = &mut self.documents[document];
        entry.tuple_count -= 1;
        if entry.tuple_count == 0 {
            self.remove_document(document);
        }
    }

    fn remove_document(&mut self, document: DocumentId) {
        let Some(entry) = self.documents.remove(document) else { return };
        self.stored_bytes -= entry.memory_bytes();
        if !self.siblings.is_empty() {
            self.siblings.remove(&document);
        }
        if !self.late_documents.is_empty() {
            self.late_documents.remove(&document);
        }
        if let Ok(slot) = self.documents_by_name.find_entry(entry.name_hash, |other| *other == document) {
            slot.remove();
        }
    }

    /// Loads the place of a document in the index of names.
    #[inline]
    pub(crate) fn prefetch_name(&self, name_hash: u64) {
        std::hint::black_box(self.documents_by_name.find(name_hash, |_| true).copied());
    }

    /// Whether the state has a tuple of any document with the same stream and id as a document of `tuple`.
    pub(crate) fn has_stored_namesake(&self, tuple: &Tuple) -> bool {
        tuple.roots.iter().any(|root| {
            let document = &self.documents[root.document];
            let is_named = |other: &DocumentEntry| other.tuple_count > 0 && other.name() == document.name();
            self.documents_by_name.find(root.name_hash, |other| is_named(&self.documents[*other])).is_some()
        })
    }

    pub(crate) fn has_document(&self, stream: Option<&str>, id: &str) -> bool {
        let is_named = |other: &DocumentId| {
            let entry = &self.documents[*other];
            (entry.stream.as_deref(), &*entry.id) == (stream, id)
        };
        self.documents_by_name.find(name_hash(stream, id), is_named).is_some()
    }

    /// Whether two tuples have the same document, or duplicates of it.
    pub(crate) fn shares_document(&self, tuple: &Tuple, other: &Tuple) -> bool {
        let identity = |root: &BlockRoot| {
            let entry = &self.documents[root.document];
            (entry.time, &entry.stream, &entry.id)
        };
        let is_same = |a: &BlockRoot, b: &BlockRoot| a.name_hash == b.name_hash && identity(a) == identity(b);
        tuple.roots.iter().any(|root| other.roots.iter().any(|other_root| is_same(root, other_root)))
    }

    /// Whether two witnesses have different roots in the same document, like two events of one log.
    pub(crate) fn are_siblings(&self, tuple: &Tuple, other: &Tuple) -> bool {
        matches!((&tuple.roots[..], &other.roots[..]), ([root], [other_root]) if root.root != other_root.root)
            && self.shares_document(tuple, other)
    }

    /// Whether `tuple` and a stored tuple have copies of one document, which never pair. `name_hash` is from the head of
    /// the stored tuple.
    #[inline]
    pub(crate) fn has_equal_document(&self, tuple: &Tuple, stored: TupleId, name_hash: u64) -> bool {
        if name_hash != 0 && tuple.roots.iter().all(|root| root.name_hash != name_hash) {
            return false;
        }
        let others = || self.tuples[stored].roots.iter().map(|root| &self.documents[root.document]);
        tuple.roots.iter().any(|root| others().any(|other| self.documents[root.document].is_copy_of(other)))
    }

    /// Adds a document before its tuples are created. `drop_document_if_unused` must follow.
    pub(crate) fn add_document(&mut self, arrived: &ArrivedDocument<'_>) -> DocumentId {
        let document = self.add_named_document(arrived.stream.clone(), arrived.id.clone(), arrived.time);
        self.documents[document].short_digest = arrived.digest as u32;
        if arrived.witnesses.len() > 1 && !self.hot_keys.is_empty() {
            self.siblings.insert(document, Vec::new());
        }
        if let Some(lateness) = &arrived.lateness {
            self.late_documents.insert(document, lateness.sets.clone());
        }
        document
    }

    /// `late_sets` are the stream sets for which the document was late. They tell a late duplicate from its original.
    pub(crate) fn find_or_add_document(
        &mut self,
        stream: Option<&str>,
        id: &str,
        time: i64,
        late_sets: &[StreamSetId],
    ) -> DocumentId {
        let is_same = |other: &DocumentId| {
            let entry = &self.documents[*other];
            (entry.time, entry.stream.as_deref(), &*entry.id) == (time, stream, id)
                && self.late_documents.get(other).map_or(&[][..], |sets| sets) == late_sets
        };
        self.documents_by_name.find(name_hash(stream, id), is_same).copied().unwrap_or_else(|| {
            let document = self.add_named_document(stream.map(Arc::from), id.into(), time);
            if !late_sets.is_empty() {
                self.late_documents.insert(document, late_sets.into());
            }
            document
        })
    }

    pub(crate) fn add_named_document(&mut self, stream: Option<Arc<str>>, id: Arc<str>, time: i64) -> DocumentId {
        let hash = name_hash(stream.as_deref(), &id);
        let entry = DocumentEntry { stream, id, time, name_hash: hash, tuple_count: 0, short_digest: 0 };
        self.stored_bytes += entry.memory_bytes();
        let document = self.documents.insert(entry);
        let documents = &self.documents;
        self.documents_by_name.insert_unique(hash, document, |other| documents[*other].name_hash);
        document
    }

    pub(crate) fn drop_document_if_unused(&mut self, document: DocumentId) {
        if self.documents[document].tuple_count == 0 {
            self.remove_document(document);
        }
    }
}

/// A hash of a document's name; never zero.
pub(crate) fn name_hash(stream: Option<&str>, id: &str) -> u64 {
    FixedState::with_seed(0).hash_one((stream, given_id(id))).max(1)
}
