//! Many documents, several threads.

use sardonyx_document::{Content, Document, DocumentError, Limits, Parsed, Parser};
use std::sync::atomic::{AtomicUsize, Ordering};

/// One document to match.
#[derive(Clone, Copy, Debug)]
pub struct DocumentInput<'a> {
    /// Its XML.
    pub content: Content<'a>,
    /// What parsing it gave before.
    pub parsed: Option<&'a Parsed>,
    /// Its stream.
    pub stream: Option<&'a str>,
    /// See [`Document::now`].
    pub now: i64,
}

/// Documents taken at once by a thread, so that threads seldom meet.
const CHUNK: usize = 16;

/// Does something with the tree of each document, on up to `threads` threads; the outcomes are in the documents' order.
///
/// A document is parsed unless it brings its tree. Each thread has its own `worker` and gives it back when all
/// documents are taken.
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

/// Does something with the tree of one document, on this thread.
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

/// A bound on the size of the outcomes of one batch, in any unit.
#[derive(Debug)]
pub struct SizeLimit {
    limit: usize,
    size: AtomicUsize,
}

impl SizeLimit {
    /// Nothing is used yet. The first document is processed even if the limit is zero.
    pub fn new(limit: usize) -> SizeLimit {
        SizeLimit { limit: limit.max(1), size: AtomicUsize::new(0) }
    }

    /// Counts the outcome of a document.
    pub fn add(&self, size: usize) {
        self.size.fetch_add(size, Ordering::Relaxed);
    }

    /// The sum of what was counted.
    pub fn size(&self) -> usize {
        self.size.load(Ordering::Relaxed)
    }
}

/// As [`process_documents`], but no further document is begun once `process` has added enough to `size_limit`. The
/// outcomes are those of the first documents, and exceed the limit by at most one outcome for each thread.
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
    // Every document that is taken is processed, so that the outcomes have no gap.
    let taken = if size_limit.is_some() { 1 } else { CHUNK };
    let threads = threads.clamp(1, documents.len().div_ceil(CHUNK).max(1));
    let expected = if size_limit.is_some() { 0 } else { documents.len() / threads };
    let read = |parser: &mut Parser| {
        let mut own = worker();
        // The outcomes, and where among the documents each run of them starts.
        let (mut done, mut starts) = (Vec::with_capacity(expected), Vec::new());
        while size_limit.is_none_or(|own| own.size() < own.limit) {
            let start = next.fetch_add(taken, Ordering::Relaxed);
            if start >= documents.len() {
                break;
            }
            starts.push(start);
            for input in documents[start..].iter().take(taken) {
                done.push(with_tree(parser, input, limits, |document| process(&mut own, document, input.stream)));
            }
        }
        give_back(own);
        (done, starts)
    };
    let work = || Parser::with_cached(limits, read);
    if threads == 1 {
        return work().0;
    }
    let (mut outcomes, mut runs) = (Vec::new(), Vec::new());
    std::thread::scope(|scope| {
        let handles: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        for (thread, handle) in handles.into_iter().enumerate() {
            let (done, starts) = handle.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            runs.extend(starts.into_iter().map(|start| (start, thread)));
            outcomes.push(done.into_iter());
        }
    });
    runs.sort_unstable();
    let mut done = Vec::with_capacity(outcomes.iter().map(ExactSizeIterator::len).sum());
    runs.into_iter().for_each(|(_, thread)| done.extend(outcomes[thread].by_ref().take(taken)));
    done
}
