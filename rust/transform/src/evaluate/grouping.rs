//! `group by` (XQuery 3.1 §3.12.7), by a hash table of the keys.

use super::flwor::{Tuple, Values};
use hashbrown::HashTable;
use sardonyx_query::library::{Atomic, Meter, Outcome, compare};

/// Merges the tuples that have the same keys, in the order in which the keys first occur. Each variable of a group has
/// the values of all its tuples, or the first of their errors.
pub(super) fn group<'a>(tuples: Vec<Tuple<'a, Values<'a>>>, meter: &mut Meter) -> Outcome<Vec<Tuple<'a, Values<'a>>>> {
    let has_floats = tuples.iter().flat_map(|tuple| &tuple.keys).any(|key| matches!(key, Some(Atomic::Float(_))));
    let mut groups: Vec<Tuple<'a, Values<'a>>> = Vec::new();
    // Hashes, and places in `groups`.
    let mut known: HashTable<(u64, usize)> = HashTable::new();
    for tuple in tuples {
        let hash = compare::hash_of_all(&tuple.keys, has_floats);
        let mut compared = 0;
        let found = known.iter_hash(hash).find(|(other, place)| {
            compared += 1;
            *other == hash && groups[*place].keys.iter().zip(&tuple.keys).all(|(a, b)| is_same(a.as_ref(), b.as_ref()))
        });
        let place = found.map(|(_, place)| *place);
        let read = tuple.keys.iter().map(|key| 1 + key.as_ref().map_or(0, Atomic::read_bytes) as u64 / 16);
        meter.charge((1 + compared) * read.sum::<u64>())?;
        let Some(place) = place else {
            known.insert_unique(hash, (hash, groups.len()), |(hash, _)| *hash);
            groups.push(tuple);
            continue;
        };
        for ((_, all), (_, more)) in groups[place].payload.iter_mut().zip(tuple.payload) {
            match (&mut *all, more) {
                (Ok(all), Ok(more)) => all.extend(more),
                (Ok(_), failed) => *all = failed,
                (Err(_), _) => {}
            }
        }
    }
    Ok(groups)
}

/// Whether two keys, or the operand of a `switch` and a case, are the same; `None` is the empty sequence.
pub(super) fn is_same(a: Option<&Atomic<'_>>, b: Option<&Atomic<'_>>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => compare::is_same(a, b),
        _ => a.is_none() && b.is_none(),
    }
}
