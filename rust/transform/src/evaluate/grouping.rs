//! Evaluates `group by` (XQuery 3.1, section 3.12.7).

use sardonyx_query::eval::VariableValues;
use sardonyx_query::library::tuples::{KeyedTuple, group_leaders};
use sardonyx_query::library::{Meter, Outcome};

/// Merges tuples with equal keys, in the order in which the keys first occur. Each variable of a group becomes the
/// concatenation of its values in the merged tuples, or the first error among those values.
pub(super) fn group_tuples<'a>(
    tuples: Vec<KeyedTuple<'a, VariableValues<'a>>>,
    meter: &mut Meter,
) -> Outcome<Vec<KeyedTuple<'a, VariableValues<'a>>>> {
    let leaders = group_leaders(&tuples, meter)?;
    let mut groups: Vec<KeyedTuple<'a, VariableValues<'a>>> = Vec::new();
    let mut group_of_leader = vec![0; tuples.len()];
    for (index, (tuple, leader)) in tuples.into_iter().zip(leaders).enumerate() {
        if leader == index {
            group_of_leader[leader] = groups.len();
            groups.push(tuple);
            continue;
        }
        let group_index = group_of_leader[leader];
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
