//! The compiled patterns of a thread.

use super::program::Program;
use super::search::Scratch;
use super::syntax::{Flags, Pattern};
use crate::library::{Meter, Outcome};
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The bytes of all caches together. A thread that passes its share drops all its patterns: compiling again is cheap.
const MOST_BYTES: usize = 16 << 20;

/// How many threads have a cache.
static CACHES: AtomicUsize = AtomicUsize::new(0);

struct Entry {
    pattern: Box<str>,
    flags: Flags,
    program: Program,
}

struct Cache {
    entries: HashTable<Box<Entry>>,
    bytes: usize,
    state: RandomState,
    scratch: Scratch,
}

impl Cache {
    fn new() -> Cache {
        CACHES.fetch_add(1, Ordering::Relaxed);
        Cache { entries: HashTable::new(), bytes: 0, state: RandomState::default(), scratch: Scratch::default() }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        CACHES.fetch_sub(1, Ordering::Relaxed);
    }
}

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::new(Cache::new());
}

/// Runs `work` with a compiled pattern. Compiling is charged at every call, so that no answer depends on the cache.
pub(super) fn with<T>(
    pattern: &str,
    flags: &str,
    meter: &mut Meter,
    work: impl FnOnce(&Program, &mut Scratch, &mut Meter) -> Outcome<T>,
) -> Outcome<T> {
    meter.charge((4 * pattern.len() + flags.len()) as u64)?;
    let key = (pattern, Flags::parse(flags)?);
    CACHE.with_borrow_mut(|Cache { entries, bytes, state, scratch }| {
        if bytes.saturating_mul(CACHES.load(Ordering::Relaxed)) > MOST_BYTES {
            entries.clear();
            *bytes = 0;
        }
        let hash = state.hash_one(key);
        let entry = match entries.find_entry(hash, |entry| (&*entry.pattern, entry.flags) == key) {
            Ok(found) => found.into_mut(),
            Err(absent) => {
                let program = Program::compile(Pattern::parse(pattern, flags)?);
                *bytes += size_of::<Entry>() + pattern.len() + program.heap_bytes();
                let entry = Box::new(Entry { pattern: pattern.into(), flags: key.1, program });
                let rehash = |entry: &Entry| state.hash_one((&*entry.pattern, entry.flags));
                absent.into_table().insert_unique(hash, entry, |entry| rehash(entry)).into_mut()
            }
        };
        meter.charge(entry.program.instructions.len() as u64)?;
        let outcome = work(&entry.program, scratch, meter);
        scratch.shrink();
        outcome
    })
}

#[cfg(test)]
mod tests {
    use super::super::matches;
    use super::*;

    #[test]
    fn usual_patterns_are_small_and_the_cache_is_bounded() {
        let cost = |number: usize| {
            let mut meter = Meter::new(u64::MAX);
            assert_eq!(
                matches("Harbour7 lights", &format!(r"harbou?r{number}\s+\w+"), "i", &mut meter),
                Ok(number == 7)
            );
            meter.cost
        };
        let uncached = cost(7);
        assert_eq!(cost(7), uncached);
        assert!(CACHE.with_borrow(|cache| cache.bytes) < 1024);
        for number in 0..40_000 {
            cost(number);
            assert!(CACHE.with_borrow(|cache| cache.bytes) < MOST_BYTES + 2048);
        }
        assert!(CACHE.with_borrow(|cache| cache.entries.len()) < 40_000);
        assert_eq!(cost(7), uncached);
    }
}
