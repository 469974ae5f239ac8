//! Parses and processes a batch of documents on several threads.
//!
//! The processing is a callback, so filters, transformations and joins all use this module. Threads claim chunks of
//! documents from an atomic counter, and their results are put back into input order at the end.

use sardonyx_document::{Content, Document, DocumentError, Limits, Parsed, Parser};
use std::sync::atomic::{AtomicUsize, Ordering};

/// One document of a batch.
#[derive(Clone, Copy, Debug)]
pub struct DocumentInput<'a> {
    pub content: Content<'a>,
    /// The result of an earlier parse, which is reused if possible.
    pub parsed: Option<&'a Parsed>,
    pub stream: Option<&'a str>,
    /// See [`Document::now`].
    pub now: i64,
}

/// A thread claims this many documents at a time, to keep contention low.
const CHUNK_DOCUMENTS: usize = 16;

/// Calls `process` on the tree of each document, on up to `threads` threads. Returns each result or parse error, in
/// input order.
///
/// A document is parsed unless it carries its tree. Each thread gets its state from `worker`, and passes it to
/// `give_back` at the end.
pub fn process_documents<W, T: Send>(
    documents: &[DocumentInput<'_>],
    limits: &Limits,
    threads: usize,
    worker: impl Fn() -> W + Sync,
    process: impl Fn(&mut W, &Document, Option<&str>) -> T + Sync,
    give_back: impl Fn(W) + Sync,
) -> Vec<Result<T, DocumentError>> {
    process_first_documents(documents, limits, threads, None, worker, process, give_back)
}

/// Calls `process` on the tree of one document, on the calling thread.
///
/// # Errors
/// If the document cannot be parsed.
pub fn process_document<T>(
    input: &DocumentInput<'_>,
    limits: &Limits,
    process: impl FnOnce(&Document) -> T,
) -> Result<T, DocumentError> {
    Parser::with_cached(limits, |parser| with_tree(parser, input, limits, process))
}

#[inline]
fn with_tree<T>(
    parser: &mut Parser,
    input: &DocumentInput<'_>,
    limits: &Limits,
    process: impl FnOnce(&Document) -> T,
) -> Result<T, DocumentError> {
    let answer = |document: &mut Document| {
        document.set_now(input.now);
        process(document)
    };
    match input.parsed.and_then(|parsed| parsed.lend(limits)) {
        Some(lent) => lent.map(|mut document| answer(&mut document)),
        None => parser.parse_content(input.content).map(|mut document| {
            let outcome = answer(&mut document);
            parser.recycle(document);
            outcome
        }),
    }
}

/// A thread-safe counter that ends a batch early once its results are large enough. The caller defines the unit.
#[derive(Debug)]
pub struct SizeLimit {
    limit: usize,
    size: AtomicUsize,
}

impl SizeLimit {
    /// The first document is processed even if `limit` is zero.
    pub fn new(limit: usize) -> SizeLimit {
        SizeLimit { limit: limit.max(1), size: AtomicUsize::new(0) }
    }

    /// Counts the size of one document's result.
    pub fn add(&self, size: usize) {
        self.size.fetch_add(size, Ordering::Relaxed);
    }

    pub fn size(&self) -> usize {
        self.size.load(Ordering::Relaxed)
    }
}

/// Like [`process_documents`], but starts no further document once `process` has filled `size_limit`. The results
/// belong to a prefix of the batch, and exceed the limit by at most one result for each thread.
pub fn process_first_documents<W, T: Send>(
    documents: &[DocumentInput<'_>],
    limits: &Limits,
    threads: usize,
    size_limit: Option<&SizeLimit>,
    worker: impl Fn() -> W + Sync,
    process: impl Fn(&mut W, &Document, Option<&str>) -> T + Sync,
    give_back: impl Fn(W) + Sync,
) -> Vec<Result<T, DocumentError>> {
    let next = AtomicUsize::new(0);
    // Every claimed document must be processed, so that the results have no gap. With a limit, claim one at a time.
    let chunk_size = if size_limit.is_some() { 1 } else { CHUNK_DOCUMENTS };
    let threads = threads.clamp(1, documents.len().div_ceil(CHUNK_DOCUMENTS).max(1));
    let expected = if size_limit.is_some() { 0 } else { documents.len() / threads };
    let process_chunks = |parser: &mut Parser| {
        let mut thread_worker = worker();
        // This thread's results, and the batch position of each chunk that it claimed.
        let (mut results, mut starts) = (Vec::with_capacity(expected), Vec::new());
        while size_limit.is_none_or(|bound| bound.size() < bound.limit) {
            let start = next.fetch_add(chunk_size, Ordering::Relaxed);
            if start >= documents.len() {
                break;
            }
            starts.push(start);
            for input in documents[start..].iter().take(chunk_size) {
                results.push(with_tree(parser, input, limits, |document| {
                    process(&mut thread_worker, document, input.stream)
                }));
            }
        }
        give_back(thread_worker);
        (results, starts)
    };
    let work = || Parser::with_cached(limits, process_chunks);
    if threads == 1 {
        return work().0;
    }
    let (mut outcomes, mut chunks) = (Vec::new(), Vec::new());
    std::thread::scope(|scope| {
        let handles: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        for (thread, handle) in handles.into_iter().enumerate() {
            let (results, starts) = handle.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            chunks.extend(starts.into_iter().map(|start| (start, thread)));
            outcomes.push(results.into_iter());
        }
    });
    chunks.sort_unstable();
    let mut results = Vec::with_capacity(outcomes.iter().map(ExactSizeIterator::len).sum());
    chunks.into_iter().for_each(|(_, thread)| results.extend(outcomes[thread].by_ref().take(chunk_size)));
    results
}
