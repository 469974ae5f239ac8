//! Sorts and groups tuples by their keys (XQuery 3.1, sections 3.12.7 and 3.12.8).

use super::{Atomic, Meter, Outcome, compare};
use hashbrown::HashTable;
use smallvec::SmallVec;
use std::cmp::Ordering;

/// A tuple with the keys by which it is sorted or grouped.
#[derive(Clone, Debug)]
pub struct KeyedTuple<'a, T> {
    /// `None` stands for the empty sequence.
    pub keys: SmallVec<Option<Atomic<'a>>, 1>,
    /// The variables of the tuple, or a reference to them.
    pub payload: T,
}

/// The modifiers of one key of `order by`.
#[derive(Clone, Copy, Debug)]
pub struct Direction {
    /// `descending`
    pub descending: bool,
    /// `empty greatest`
    pub empty_greatest: bool,
}

impl Direction {
    /// The spelling for `sx:sorted-positions`: `a` or `d`, in upper case for `empty greatest`.
    pub fn letter(self) -> char {
        let letter = if self.descending { 'd' } else { 'a' };
        if self.empty_greatest { letter.to_ascii_uppercase() } else { letter }
    }

    pub(super) fn of_letter(letter: char) -> Direction {
        Direction { descending: letter.eq_ignore_ascii_case(&'d'), empty_greatest: letter.is_ascii_uppercase() }
    }
}

/// Returns, for each tuple, the index of its *leader*: the first tuple of its group.
///
/// # Errors
/// More cost than the limit.
pub fn group_leaders<T>(tuples: &[KeyedTuple<'_, T>], meter: &mut Meter) -> Outcome<Vec<usize>> {
    // An integer or decimal is rounded to single precision when compared with an `xs:float`, so equal keys may differ
    // as doubles. If any key is a float, all numbers are therefore hashed as floats rather than as doubles.
    let has_floats = tuples.iter().flat_map(|tuple| &tuple.keys).any(|key| matches!(key, Some(Atomic::Float(_))));
    let mut leaders = Vec::with_capacity(tuples.len());
    // The hash of each group's keys, and the group's leader.
    let mut groups: HashTable<(u64, usize)> = HashTable::new();
    for (index, tuple) in tuples.iter().enumerate() {
        let hash = compare::hash_of_all(&tuple.keys, has_floats);
        let mut comparisons = 0;
        let found = groups.iter_hash(hash).find(|(group_hash, leader)| {
            comparisons += 1;
            *group_hash == hash
                && tuples[*leader].keys.iter().zip(&tuple.keys).all(|(a, b)| keys_equal(a.as_ref(), b.as_ref()))
        });
        let leader = found.map_or(index, |(_, leader)| *leader);
        let key_costs = tuple.keys.iter().map(|key| 1 + key.as_ref().map_or(0, Atomic::read_bytes) as u64 / 16);
        meter.charge((1 + comparisons) * key_costs.sum::<u64>())?;
        if leader == index {
            groups.insert_unique(hash, (hash, index), |(hash, _)| *hash);
        }
        leaders.push(leader);
    }
    Ok(leaders)
}

/// The equality of grouping keys, which `switch` also uses. `None` stands for the empty sequence.
pub fn keys_equal(a: Option<&Atomic<'_>>, b: Option<&Atomic<'_>>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => compare::is_same(a, b),
        _ => a.is_none() && b.is_none(),
    }
}

/// Sorts tuples stably by their keys.
///
/// # Errors
/// `XPTY0004` for keys that are not comparable, or more cost than the limit.
pub fn sort_tuples<T>(keys: &[Direction], tuples: &mut [KeyedTuple<'_, T>], meter: &mut Meter) -> Outcome<()> {
    let values = tuples.iter().flat_map(|tuple| &tuple.keys).flatten();
    let text_units: usize = values.filter_map(Atomic::as_text).map(|text| text.len() / 16).sum();
    let rounds = 1 + u64::from(tuples.len().max(1).ilog2());
    meter.charge((tuples.len() + text_units) as u64 * rounds)?;
    // Values that are comparable with the first are comparable with each other, so the sort itself cannot fail.
    for index in 0..keys.len() {
        let mut values = tuples.iter().filter_map(|tuple| tuple.keys[index].as_ref());
        if let Some(first) = values.next() {
            for value in values {
                compare::order(first, value)?;
            }
        }
    }
    tuples.sort_by(|a, b| key_order(keys, &a.keys, &b.keys));
    Ok(())
}

/// Compares the keys of two tuples. The empty sequence sorts before NaN, and NaN before all other values.
/// `empty greatest` reverses these three ranks.
fn key_order(keys: &[Direction], a: &[Option<Atomic<'_>>], b: &[Option<Atomic<'_>>]) -> Ordering {
    for ((key, a), b) in keys.iter().zip(a).zip(b) {
        let rank = |value: &Option<Atomic<'_>>| match value {
            None => 0,
            Some(value) if value.is_nan() => 1,
            Some(_) => 2,
        };
        let (rank_a, rank_b) = (rank(a), rank(b));
        let order = if rank_a < 2 || rank_b < 2 {
            if key.empty_greatest { rank_b.cmp(&rank_a) } else { rank_a.cmp(&rank_b) }
        } else {
            match (a, b) {
                (Some(a), Some(b)) => compare::order(a, b).ok().flatten().unwrap_or(Ordering::Equal),
                _ => Ordering::Equal,
            }
        };
        let order = if key.descending { order.reverse() } else { order };
        if order != Ordering::Equal {
            return order;
        }
    }
    Ordering::Equal
}
