//! The internal functions with which the derived filters of transformations express `group by` and `order by`.
//!
//! An argument lists one key of all tuples: for each tuple the key's atomic value, if any, and then a node. Callers may
//! drop some tuples afterwards, so the functions fail wherever dropping them beforehand could give another answer.

use super::arguments::{Call, type_error};
use crate::library::tuples::{Direction, KeyedTuple, group_leaders, sort_tuples};
use crate::library::{Atomic, Item, KEEPING, Outcome, Sequence};

fn position<'a>(index: usize) -> Item<'a> {
    Item::Atomic(Atomic::Integer(index as i64 + 1))
}

impl<'a> Call<'a, '_, '_> {
    /// Reads the keys from argument number `first` on. The payload of a tuple is its index.
    fn tuples(&mut self, first: usize) -> Outcome<Vec<KeyedTuple<'a, usize>>> {
        let (mut tuples, key_count) = (Vec::<KeyedTuple<'a, usize>>::new(), self.arguments.len() - first);
        for number in 0..key_count {
            let (items, mut index) = (self.take(first + number), 0);
            self.meter().charge(KEEPING * items.len() as u64)?;
            for item in items {
                if index == tuples.len() {
                    tuples.push(KeyedTuple { keys: smallvec::from_elem(None, key_count), payload: index });
                }
                match (item, &mut tuples[index].keys[number]) {
                    (Item::Atomic(value), key @ None) => *key = Some(value),
                    (Item::Atomic(_), _) => return Err(type_error("a key has several items")),
                    _ => index += 1,
                }
            }
        }
        Ok(tuples)
    }

    /// For each tuple, the position of the first tuple of its group.
    pub(super) fn group_leaders(&mut self) -> Outcome<Sequence<'a>> {
        let tuples = self.tuples(0)?;
        let leaders = group_leaders(&tuples, self.meter())?;
        for (tuple, leader) in tuples.iter().zip(&leaders) {
            let mut pairs = tuple.keys.iter().flatten().zip(tuples[*leader].keys.iter().flatten());
            if pairs.any(|(a, b)| a.atomic_type() != b.atomic_type() || *a.to_text() != *b.to_text()) {
                return Err(type_error("equal keys differ in their type or spelling"));
            }
        }
        Ok(leaders.into_iter().map(position).collect())
    }

    /// The positions of the tuples in sorted order. The first argument has a [letter](Direction::letter) for each key.
    pub(super) fn sorted_positions(&mut self) -> Outcome<Sequence<'a>> {
        let letters = self.needed_text(0)?;
        let directions: Vec<Direction> =
            letters.chars().take(self.arguments.len() - 1).map(Direction::of_letter).collect();
        let mut tuples = self.tuples(1)?;
        for number in 0..directions.len() {
            // Promotion rounds all numbers but small integers, which makes their order intransitive.
            let mut precisions = tuples.iter().filter_map(|tuple| match tuple.keys[number].as_ref()? {
                Atomic::Integer(value) if value.unsigned_abs() < 1 << f32::MANTISSA_DIGITS => None,
                key => Some((matches!(key, Atomic::Float(_)), matches!(key, Atomic::Double(_)))),
            });
            if precisions.next().is_some_and(|first| precisions.any(|other| other != first)) {
                return Err(type_error("keys have different precisions"));
            }
        }
        sort_tuples(&directions, &mut tuples, self.meter())?;
        Ok(tuples.iter().map(|tuple| position(tuple.payload)).collect())
    }
}
