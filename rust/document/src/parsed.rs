//! The outcome of one parse, kept for all later questions about the document.
//!
//! A tree depends on no index, and limits decide only whether there is a tree. So whoever is given a [`Parsed`] gets
//! exactly what parsing the document again would give, or nothing, and must then parse it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::error::DocumentError;
use super::limits::Limits;
use super::parser::{Content, Parser};
use super::scopes::Scope;
use super::tree::{Document, NameParts};

/// The tree of a longer document is not kept.
const INPUT_BYTES: usize = 4 << 20;
/// What all kept trees of a process may take together.
const ALL_BYTES: usize = 64 << 20;
/// A tree usually takes at most so many times the bytes of its document.
const USUAL_GROWTH: usize = 4;

static KEPT_BYTES: AtomicUsize = AtomicUsize::new(0);

/// A document's tree, or the reason why it has none. All of them together are bounded in bytes.
#[derive(Debug)]
pub struct Parsed {
    /// The tree is lent to one user at a time, because each sets its own [`Document::now`].
    outcome: Result<Mutex<Document>, DocumentError>,
    /// The limits that the document was parsed with.
    limits: Limits,
    /// Its share of [`KEPT_BYTES`].
    bytes: usize,
}

impl Parsed {
    /// Parses a document; `None` if there is no room for its tree.
    pub fn new(content: Content<'_>, limits: &Limits) -> Option<Parsed> {
        if content.byte_count() > INPUT_BYTES || Self::kept_bytes() + USUAL_GROWTH * content.byte_count() > ALL_BYTES {
            return None;
        }
        match Parser::with_cached(limits, |parser| parser.parse_content(content)) {
            Ok(document) => Self::of(&document, limits),
            Err(error) => Self::within_bound(0, limits, || Err(error)),
        }
    }

    /// Keeps a copy of a tree that was parsed with `limits`; `None` if there is no room for it.
    pub fn of(document: &Document, limits: &Limits) -> Option<Parsed> {
        let names = document
            .names
            .iter()
            .map(|name| size_of::<NameParts>() + name.prefix.len() + name.local.len() + name.uri.len());
        let scopes = document.scopes.iter().map(|scope| size_of::<Scope>() + scope.prefix.len() + scope.uri.len());
        // The tree of XML also serves those who refuse JSON.
        let limits = Limits { json_documents: document.is_json, ..limits.clone() };
        Self::within_bound(document.copy_bytes() + names.chain(scopes).sum::<usize>(), &limits, || Ok(document.clone()))
    }

    fn within_bound(
        tree_bytes: usize,
        limits: &Limits,
        outcome: impl FnOnce() -> Result<Document, DocumentError>,
    ) -> Option<Parsed> {
        let bytes = tree_bytes + size_of::<Parsed>();
        let more = |kept: usize| Some(kept + bytes).filter(|total| *total <= ALL_BYTES);
        KEPT_BYTES.try_update(Ordering::Relaxed, Ordering::Relaxed, more).ok()?;
        Some(Parsed { outcome: outcome().map(Mutex::new), limits: limits.clone(), bytes })
    }

    /// What all kept trees of this process take.
    pub fn kept_bytes() -> usize {
        KEPT_BYTES.load(Ordering::Relaxed)
    }

    /// What parsing the document with `limits` would give; `None` if only parsing can tell.
    ///
    /// Other users of this tree wait until it is given back.
    pub fn lend(&self, limits: &Limits) -> Option<Result<MutexGuard<'_, Document>, DocumentError>> {
        let holds =
            if self.outcome.is_ok() { self.limits.strictest(limits) == self.limits } else { self.limits == *limits };
        holds.then(|| match &self.outcome {
            Ok(tree) => Ok(tree.lock().unwrap_or_else(PoisonError::into_inner)),
            Err(error) => Err(error.clone()),
        })
    }

    /// As [`Self::lend`], with a copy of the tree.
    pub fn outcome(&self, limits: &Limits) -> Option<Result<Document, DocumentError>> {
        Some(self.lend(limits)?.map(|tree| tree.clone()))
    }

    /// The tree for the same characters in another encoding, which take `bytes` there; `None` if only parsing can tell.
    pub fn recoded(&self, bytes: usize, limits: &Limits) -> Option<Document> {
        self.outcome(limits)?.ok().filter(|_| bytes <= limits.document_bytes)
    }
}

impl Drop for Parsed {
    fn drop(&mut self) {
        KEPT_BYTES.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
