//! Interns the *class* of each tuple: its source, and the pattern nodes that bind several nodes in it.
//!
//! Whether a query needs a proof depends only on the classes of the two tuples, so `operators/pairs/decisions.rs`
//! caches that by class. A class is *regular* if no pattern node binds more than one node.

use crate::plan::parts::SourceId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::sync::Arc;

/// An id is not reused when its class is dropped, so cached decisions stay valid.
pub(crate) type ClassId = u32;

/// Identifies a set of edges in the decision cache.
pub(crate) type EdgeSetId = u32;

/// At least this many classes without tuples keep their ids, and thereby their cached decisions.
const MAX_IDLE_CLASSES: usize = 1024;

/// The source, and the sorted slots of the pattern nodes that bind several nodes.
pub(super) type ClassKey = (SourceId, Box<[u32]>);

/// The reference-counted classes of all tuples. The state acquires a class for each new tuple, and releases it with the
/// tuple.
#[derive(Debug, Default)]
pub(crate) struct Classes {
    /// The reference count of each source's regular class. Most tuples are regular, and need no hash lookup.
    regular: Vec<u32>,
    regular_in_use: usize,
    /// The id and reference count of each irregular class.
    ids: HashMap<Arc<ClassKey>, (ClassId, u32), FixedState>,
    keys: HashMap<ClassId, Arc<ClassKey>, FixedState>,
    next_id: ClassId,
    idle_count: usize,
}

/// The id of a regular class is the id of its source with this bit set.
pub(crate) const REGULAR_BIT: ClassId = 1 << 31;

impl Classes {
    pub(super) fn acquire(&mut self, key: ClassKey) -> ClassId {
        if key.1.is_empty() {
            let source = key.0 as usize;
            if self.regular.len() <= source {
                self.regular.resize(source + 1, 0);
            }
            self.regular_in_use += usize::from(self.regular[source] == 0);
            self.regular[source] += 1;
            return key.0 | REGULAR_BIT;
        }
        if let Some((id, ref_count)) = self.ids.get_mut(&key) {
            self.idle_count -= usize::from(*ref_count == 0);
            *ref_count += 1;
            return *id;
        }
        let (id, key) = (self.next_id, Arc::new(key));
        self.next_id = (self.next_id + 1) % REGULAR_BIT;
        self.ids.insert(key.clone(), (id, 1));
        self.keys.insert(id, key);
        id
    }

    pub(super) fn release(&mut self, id: ClassId) {
        if id >= REGULAR_BIT {
            let ref_count = &mut self.regular[(id - REGULAR_BIT) as usize];
            *ref_count -= 1;
            self.regular_in_use -= usize::from(*ref_count == 0);
            return;
        }
        if let Some((_, ref_count)) = self.ids.get_mut(&self.keys[&id]) {
            *ref_count -= 1;
            self.idle_count += usize::from(*ref_count == 0);
        }
        if self.idle_count > MAX_IDLE_CLASSES.max(self.ids.len() - self.idle_count) {
            self.ids.retain(|_, (_, ref_count)| *ref_count > 0);
            self.keys.retain(|_, key| self.ids.contains_key(key));
            self.idle_count = 0;
        }
    }

    pub(crate) fn irregular_slots(&self, id: ClassId) -> &[u32] {
        if id >= REGULAR_BIT { &[] } else { &self.keys[&id].1 }
    }

    /// The number of classes that have a tuple.
    pub(crate) fn count(&self) -> usize {
        self.regular_in_use + self.ids.len() - self.idle_count
    }
}
