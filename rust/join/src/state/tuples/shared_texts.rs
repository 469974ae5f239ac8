//! Counts the memory of a root's XML once, however many sources have a tuple with that root.

use super::tuple::{BlockRoot, Tuple};
use crate::state::State;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// The counters of an `Arc`, and an entry of the table.
const TEXT_OVERHEAD_BYTES: usize = 48;
/// From this many tuples of a document on, its partial matches are taken to have the same few roots.
const MANY_TUPLES: u32 = 256;

/// The stored texts that extraction has marked as shared.
#[derive(Debug, Default)]
pub(crate) struct SharedTexts {
    /// The number of tuples that have each text, by its address.
    holders: HashMap<usize, u32, FixedState>,
    bytes: usize,
}

impl SharedTexts {
    /// Must be called for each tuple that is stored or removed.
    #[inline]
    pub(super) fn count(&mut self, tuple: &Tuple, is_added: bool) {
        for text in tuple.roots.iter().filter_map(|root| root.text.as_ref()).filter(|text| text.is_shared) {
            let (address, bytes) = (text.xml.as_ptr().addr(), text.xml.len() + TEXT_OVERHEAD_BYTES);
            let holders = self.holders.entry(address).or_default();
            *holders = if is_added { *holders + 1 } else { *holders - 1 };
            if *holders == 0 {
                self.holders.remove(&address);
                self.bytes -= bytes;
            } else if is_added && *holders == 1 {
                self.bytes += bytes;
            }
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }
}

impl State {
    /// Whether many tuples may have the text of this root of `tuple`, so that packing and saving should not copy it.
    pub(crate) fn shares_text(&self, tuple: &Tuple, root: &BlockRoot) -> bool {
        root.text.as_ref().is_some_and(|text| {
            text.is_shared || (tuple.roots.len() > 1 && self.documents[root.document].tuple_count >= MANY_TUPLES)
        })
    }
}
