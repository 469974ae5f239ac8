//! Interning of template nodes. Many queries have the same templates, start tags and loop bodies, which are stored only once.

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::hash::{BuildHasher, Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

/// An interned template node. Within a segment, equal nodes share one allocation, so equality and hashing use the
/// pointer.
#[derive(Debug)]
pub(crate) struct Interned<T>(Arc<T>);

impl<T> Clone for Interned<T> {
    fn clone(&self) -> Interned<T> {
        Interned(self.0.clone())
    }
}

impl<T> Deref for Interned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> PartialEq for Interned<T> {
    fn eq(&self, other: &Interned<T>) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T> Eq for Interned<T> {}

impl<T> Hash for Interned<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

/// Returns the shared copy of `value`, adding it to the table if necessary.
pub(super) fn intern<T: Eq + Hash>(table: &mut HashTable<Interned<T>>, hasher: &FixedState, value: T) -> Interned<T> {
    let hash = hasher.hash_one(&value);
    match table.entry(hash, |stored| **stored == value, |stored| hasher.hash_one(&**stored)) {
        Entry::Occupied(stored) => stored.get().clone(),
        Entry::Vacant(vacant) => vacant.insert(Interned(Arc::new(value))).get().clone(),
    }
}
