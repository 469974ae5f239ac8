//! Sets tombstones for the subscriptions whose ids are registered again in a new segment.
//!
//! If the new segment is small, its ids are looked up in each older segment. If it is large, it is cheaper to read the
//! older ids in order, and test them against a Bloom filter of the new ids.

use super::{PopulationSegment, SnapshotSegment};
use foldhash::fast::FixedState;
use std::hash::BuildHasher;

const MIN_IDS_FOR_SCAN: u32 = 1 << 12;
/// A look-up misses the CPU cache, and costs at least as much as reading this many ids in order.
const READS_PER_LOOKUP: u32 = 8;
/// With this many bits for each id, about one absent id in 16 passes the Bloom filter.
const BITS_PER_ID: usize = 16;

/// A Bloom filter with one hash function over the ids of a segment.
struct IdBloomFilter(Vec<u64>);

impl IdBloomFilter {
    fn of<S: PopulationSegment>(segment: &S) -> IdBloomFilter {
        let count = segment.subscription_count();
        let mut filter = IdBloomFilter(vec![0; (count as usize * BITS_PER_ID / 64).next_power_of_two()]);
        for subscription in 0..count {
            let (word, bit) = filter.word_and_bit(segment.id(subscription));
            filter.0[word] |= bit;
        }
        filter
    }

    fn word_and_bit(&self, id: &str) -> (usize, u64) {
        let hash = FixedState::default().hash_one(id);
        ((hash >> 6) as usize & (self.0.len() - 1), 1 << (hash % 64))
    }

    fn may_contain(&self, id: &str) -> bool {
        let (word, bit) = self.word_and_bit(id);
        self.0[word] & bit != 0
    }
}

/// Sets a tombstone in `older` for each id that `new` contains.
pub(super) fn remove_replaced<S: PopulationSegment>(older: &mut [SnapshotSegment<S>], new: &S) {
    let (count, mut filter) = (new.subscription_count(), None);
    for entry in older {
        let old_count = entry.segment.subscription_count();
        if count < MIN_IDS_FOR_SCAN || old_count / READS_PER_LOOKUP > count {
            for subscription in 0..count {
                entry.remove(new.id(subscription));
            }
            continue;
        }
        let filter = filter.get_or_insert_with(|| IdBloomFilter::of(new));
        for subscription in 0..old_count {
            let id = entry.segment.id(subscription);
            if filter.may_contain(id) && new.find(id).is_some() {
                entry.removed.insert(subscription);
            }
        }
    }
}
