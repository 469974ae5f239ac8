//! Lets subscriptions change while other threads publish documents.

use crate::plan::population::Population;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

/// A copy-on-write registry of joins. Readers take an immutable snapshot of the population, and a mutex serialises
/// writers.
#[derive(Debug)]
pub struct Joins {
    current: RwLock<Arc<Population>>,
    writer: Mutex<()>,
}

impl Joins {
    pub fn new(population: Population) -> Joins {
        Joins { current: RwLock::new(Arc::new(population)), writer: Mutex::new(()) }
    }

    pub fn snapshot(&self) -> Arc<Population> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Starts a transaction. Other writers wait until it is dropped.
    pub fn change(&self) -> Transaction<'_> {
        let writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        Transaction { joins: self, next: self.snapshot(), has_changed: false, _writer: writer }
    }
}

/// A set of edits that readers do not see before [`Self::publish`]. Dropping the transaction discards unpublished
/// edits.
#[derive(Debug)]
pub struct Transaction<'j> {
    joins: &'j Joins,
    next: Arc<Population>,
    has_changed: bool,
    _writer: MutexGuard<'j, ()>,
}

impl Transaction<'_> {
    /// The population with the edits so far.
    pub fn next(&self) -> &Population {
        &self.next
    }

    pub(crate) fn next_mut(&mut self) -> &mut Population {
        self.has_changed = true;
        // The current population is shared, so the first call copies it.
        Arc::make_mut(&mut self.next)
    }

    pub fn replace(&mut self, next: Population) {
        self.has_changed = true;
        self.next = Arc::new(next);
    }

    /// Removes subscriptions, and returns the ids that were not registered.
    pub fn remove<'a>(&mut self, ids: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        let (found, missing): (Vec<&str>, Vec<&str>) = ids.into_iter().partition(|id| self.next.find(id).is_some());
        if !found.is_empty() {
            self.next_mut().unregister(found);
        }
        missing
    }

    /// Must follow subscriptions that were added one by one; see [`Population::finish_edits`].
    pub fn finish_edits(&mut self) {
        if self.has_changed {
            self.next_mut().finish_edits();
        }
    }

    /// Makes the edits visible to readers. This only swaps pointers.
    pub fn publish(&mut self) {
        if std::mem::take(&mut self.has_changed) {
            let mut current = self.joins.current.write().unwrap_or_else(PoisonError::into_inner);
            std::mem::swap(&mut *current, &mut self.next);
        }
    }
}
