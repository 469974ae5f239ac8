//! Evaluates `group by` with a hash table (XQuery 3.1, section 3.12.7).

use super::flwor::{KeyedTuple, VariableValues};
use hashbrown::HashTable;
use sardonyx_query::library::{Atomic, Meter, Outcome, compare};

/// Merges tuples with equal keys, in the order in which the keys first occur. Each variable of a group becomes the
/// concatenation of its values in the merged tuples, or the first error among those values.
pub(super) fn group_tuples<'a>(
    tuples: Vec<KeyedTuple<'a, VariableValues<'a>>>,
    meter: &mut Meter,
) -> Outcome<Vec<KeyedTuple<'a, VariableValues<'a>>>> {
    // An integer or decimal is rounded to single precision when compared with an `xs:float`, so equal keys may differ
    // as doubles. If any key is a float, all numbers are therefore hashed as floats rather than as doubles.
    let has_floats = tuples.iter().flat_map(|tuple| &tuple.keys).any(|key| matches!(key, Some(Atomic::Float(_))));
    let mut groups: Vec<KeyedTuple<'a, VariableValues<'a>>> = Vec::new();
    // The hash of each group's keys, and the group's index in `groups`.
    let mut group_table: HashTable<(u64, usize)> = HashTable::new();
    for tuple in tuples {
        let hash = compare::hash_of_all(&tuple.keys, has_floats);
        let mut comparisons = 0;
        let found = group_table.iter_hash(hash).find(|(group_hash, group_index)| {
            comparisons += 1;
            *group_hash == hash
                && groups[*group_index].keys.iter().zip(&tuple.keys).all(|(a, b)| keys_equal(a.as_ref(), b.as_ref()))
        });
        let group_index = found.map(|(_, group_index)| *group_index);
        let key_costs = tuple.keys.iter().map(|key| 1 + key.as_ref().map_or(0, Atomic::read_bytes) as u64 / 16);
        meter.charge((1 + comparisons) * key_costs.sum::<u64>())?;
        let Some(group_index) = group_index else {
            group_table.insert_unique(hash, (hash, groups.len()), |(hash, _)| *hash);
            groups.push(tuple);
            continue;
        };
        for ((_, group_value), (_, tuple_value)) in groups[group_index].payload.iter_mut().zip(tuple.payload) {
            match (&mut *group_value, tuple_value) {
                (Ok(group_value), Ok(tuple_value)) => group_value.extend(tuple_value),
                (Ok(_), failed) => *group_value = failed,
                (Err(_), _) => {}
            }
        }
    }
    Ok(groups)
}

/// The equality of grouping keys, which `switch` also uses. `None` stands for the empty sequence.
pub(super) fn keys_equal(a: Option<&Atomic<'_>>, b: Option<&Atomic<'_>>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => compare::is_same(a, b),
        _ => a.is_none() && b.is_none(),
    }
}
