//! Evaluates a form once for each list of input values, whichever sources the pair comes from.
//!
//! Blocks that differ in an unindexed constant may be separate sources, with separate forms. For one pair of
//! documents, those forms compute the same result from the same values.

use super::{Form, FormResult};
use blake2::digest::consts::U16;
use blake2::{Blake2b, Digest};
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::sync::{Mutex, PoisonError};

/// Most documents need no more evaluations, and never touch the table.
const UNCACHED_EVALUATIONS: usize = 8;
/// Together, these keep each table below 16 MB.
const MAX_ENTRIES: usize = 28_000;
const MAX_KEY_BYTES: usize = 256;
/// A clan is tested once this many pairs of tuples have had the same values.
const FREQUENT: u32 = 16;
const HIT_COST: u64 = 2;
/// Ends a value in a key. UTF-8 does not have this byte.
const SEPARATOR: u8 = 0xff;

/// Identifies the calculation of a form, regardless of the operands that hold its inputs.
#[derive(Debug)]
pub(super) struct Computation {
    digest: [u8; 16],
    /// The positions of the inputs that it reads.
    inputs: SmallVec<[usize; 4]>,
}

/// Collects the bytes of a hashed value.
struct HashedBytes(Vec<u8>);

impl Hasher for HashedBytes {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        self.0.len() as u64
    }
}

impl Computation {
    fn of(form: &Form) -> Computation {
        let (mut bytes, inputs) = (HashedBytes(Vec::new()), form.expression.read_inputs().collect::<Vec<_>>());
        (&form.text, form.signature(), &inputs).hash(&mut bytes);
        let digest = Blake2b::<U16>::digest(&bytes.0).into();
        Computation { digest, inputs: inputs.into_iter().map(|(position, _)| position).collect() }
    }
}

#[derive(Debug, Default)]
struct Entries {
    evaluations: usize,
    /// A key is the digest of a computation, followed by the values that it reads.
    results: HashMap<Box<[u8]>, FormResult, RandomState>,
    /// By clan and values: how many pairs have had them, and the result of the test.
    clans: HashMap<Box<[u8]>, (u32, bool), RandomState>,
    key: Vec<u8>,
}

/// Returns false if the key would be too long.
fn write_key<'v>(key: &mut Vec<u8>, prefix: &[u8], values: impl Iterator<Item = &'v str>) -> bool {
    key.clear();
    key.extend_from_slice(prefix);
    for value in values {
        if key.len() + value.len() >= MAX_KEY_BYTES {
            return false;
        }
        key.extend_from_slice(value.as_bytes());
        key.push(SEPARATOR);
    }
    true
}

/// The results of forms during one attempt.
#[derive(Debug, Default)]
pub(crate) struct ResultCache(Mutex<Entries>);

impl ResultCache {
    /// Returns false until a clan has often been asked about these values, and from then on the result of one `test`.
    /// If the search that the test may save `is_costly`, twice counts as often.
    pub(super) fn test_if_frequent(
        &self,
        clan: u32,
        values: &[&str],
        is_costly: bool,
        test: impl FnOnce() -> bool,
    ) -> bool {
        let Entries { evaluations, clans, key, .. } = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *evaluations += 1;
        if *evaluations <= UNCACHED_EVALUATIONS || !write_key(key, &clan.to_le_bytes(), values.iter().copied()) {
            return false;
        }
        let Some((count, result)) = clans.get_mut(&key[..]) else {
            if clans.len() == MAX_ENTRIES {
                clans.clear();
            }
            clans.insert(key[..].into(), (1, false));
            return false;
        };
        if *count < FREQUENT {
            *count = if is_costly { FREQUENT } else { *count + 1 };
            *result = *count == FREQUENT && test();
        }
        *result
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        let entries = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if std::mem::take(&mut entries.evaluations) > UNCACHED_EVALUATIONS {
            *entries = Entries::default();
        }
    }
}

impl Form {
    /// Like [`Form::evaluate`], but reuses the results in `cache`.
    pub(crate) fn evaluate_with(
        &self,
        cache: Option<&ResultCache>,
        values: &[&str],
        remaining: &mut u64,
    ) -> Option<FormResult> {
        let Some(cache) = cache else { return self.evaluate(values, remaining) };
        let Entries { evaluations, results, key, .. } = &mut *cache.0.lock().unwrap_or_else(PoisonError::into_inner);
        *evaluations += 1;
        if *evaluations <= UNCACHED_EVALUATIONS {
            return self.evaluate(values, remaining);
        }
        let Computation { digest, inputs } = self.computation.get_or_init(|| Computation::of(self));
        if *remaining < HIT_COST || !write_key(key, digest, inputs.iter().map(|input| values[*input])) {
            return self.evaluate(values, remaining);
        }
        if let Some(known) = results.get(&key[..]) {
            *remaining -= HIT_COST;
            return Some(known.clone());
        }
        let result = self.evaluate(values, remaining)?;
        if results.len() == MAX_ENTRIES {
            results.clear();
        }
        results.insert(key[..].into(), result.clone());
        Some(result)
    }
}
