//! Keeps workers between batches of documents, so that their DFA states and buffers are reused.

use super::Worker;
use std::sync::{Mutex, PoisonError};

/// The idle workers of one segment. A thread holds the lock only while it takes or returns a worker.
#[derive(Debug, Default)]
pub(crate) struct WorkerPool {
    idle: Mutex<Vec<Worker>>,
}

impl WorkerPool {
    pub(crate) fn take(&self) -> Worker {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop().unwrap_or_default()
    }

    pub(crate) fn give_back(&self, worker: Worker) {
        if worker.should_discard() {
            return;
        }
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(worker);
    }
}
