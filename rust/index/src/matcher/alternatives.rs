//! Translates what the stages have found for [alternatives](crate::segment::alternatives) to whole subscriptions.

use super::bit_set::BitSet;
use super::results::append;
use crate::segment::Segment;
use std::ops::Range;

/// The subscriptions of which an alternative is satisfied. It is empty between the calls of its methods.
#[derive(Debug, Default)]
pub(super) struct SatisfiedOwners {
    owners: BitSet,
    entries: Vec<Range<u32>>,
}

impl SatisfiedOwners {
    pub(super) fn memory_bytes(&self) -> usize {
        self.owners.memory_bytes() + self.entries.capacity() * size_of::<Range<u32>>()
    }

    /// Replaces the entries among `satisfied` with their owners, each once.
    ///
    /// The alternatives among the `postponed` rows are replaced with the written rows of their owners, unless another
    /// alternative has satisfied those. So a filter is retried and reported as undecided only as a whole.
    #[inline]
    pub(super) fn resolve(&mut self, segment: &Segment, satisfied: &mut Vec<Range<u32>>, postponed: &mut Vec<u32>) {
        let owners = segment.owners();
        if owners.of_entries.is_empty() {
            return;
        }
        self.owners.reserve(owners.first_entry as usize);
        satisfied.retain_mut(|numbers| {
            if numbers.end > owners.first_entry {
                self.entries.push(numbers.start.max(owners.first_entry)..numbers.end);
                numbers.end = owners.first_entry;
            }
            numbers.start < numbers.end
        });
        for owner in self.entries.drain(..).flatten().map(|entry| owners.of(entry)) {
            if self.owners.insert(owner) {
                append(satisfied, owner..owner + 1);
            }
        }
        if !postponed.is_empty() {
            let view = segment.view();
            let waiting = postponed.iter().flat_map(|row| view.subscriptions_of(*row)).map(|number| owners.of(number));
            *postponed =
                waiting.filter(|owner| !self.owners.contains(*owner)).map(|owner| view.row_of(owner)).collect();
            postponed.sort_unstable();
            postponed.dedup();
        }
        self.owners.clear();
    }
}
