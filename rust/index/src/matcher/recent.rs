//! Keeps a sample of recently matched documents, with which the inverted matcher warms the caches of a new segment.

use sardonyx_document::Document;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

const MAX_DOCUMENTS: usize = 64;
const SAMPLE_INTERVAL: u64 = 16;
/// Larger trees are not sampled. The limit corresponds to about 50 KB of XML.
const MAX_BYTES: usize = 128 << 10;

/// A bounded queue of document copies, oldest first, which all threads of a matcher share.
#[derive(Debug, Default)]
pub(super) struct RecentDocuments {
    sample: Mutex<VecDeque<Arc<Document>>>,
}

impl RecentDocuments {
    /// Copies one document in [`SAMPLE_INTERVAL`], if it is small enough. `number` is the caller's running count of
    /// documents.
    #[inline]
    pub(super) fn offer(&self, number: u64, document: &Document) {
        if number.is_multiple_of(SAMPLE_INTERVAL) && document.copy_bytes() <= MAX_BYTES {
            self.keep(Arc::new(document.clone()));
        }
    }

    fn keep(&self, document: Arc<Document>) {
        let mut sample = self.sample.lock().unwrap_or_else(PoisonError::into_inner);
        let oldest = if sample.len() == MAX_DOCUMENTS { sample.pop_front() } else { None };
        sample.push_back(document);
        drop(sample);
        drop(oldest);
    }

    pub(super) fn documents(&self) -> Vec<Arc<Document>> {
        self.sample.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.documents().iter().map(|document| document.copy_bytes()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sardonyx_document::{Limits, Parser};

    #[test]
    fn some_of_the_last_small_documents_are_kept() {
        let mut parser = Parser::new(Limits::default());
        let recent = RecentDocuments::default();
        let last = SAMPLE_INTERVAL * MAX_DOCUMENTS as u64 * 2;
        for number in 0..=last {
            recent.offer(number, &parser.parse(format!("<a>{number}</a>").as_bytes()).expect("well-formed"));
        }
        let large = format!("<a>{}</a>", "x".repeat(MAX_BYTES));
        recent.offer(0, &parser.parse(large.as_bytes()).expect("well-formed"));
        let mut sample: Vec<u64> =
            recent.documents().iter().map(|document| document.string_value(0).parse().expect("number")).collect();
        sample.sort_unstable();
        let expected: Vec<u64> = (0..=last).filter(|number| number.is_multiple_of(SAMPLE_INTERVAL)).collect();
        assert_eq!(sample, expected[expected.len() - MAX_DOCUMENTS..]);
    }
}
