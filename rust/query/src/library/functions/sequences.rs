//! Functions on sequences (§14.1 to §14.3).

use super::arguments::{Call, type_error};
use crate::library::compare::{hash, is_equal, is_same};
use crate::library::text::positions;
use crate::library::{Atomic, Failure, Function, Item, KEEPING, Outcome, Sequence, atomize};
use hashbrown::HashTable;

impl<'a> Call<'a, '_, '_> {
    /// Takes an argument, charged for moving its items.
    fn moved(&mut self, argument: usize) -> Outcome<Sequence<'a>> {
        let items = self.take(argument);
        self.meter().charge(items.len() as u64)?;
        Ok(items)
    }

    pub(super) fn data(&mut self) -> Outcome<Sequence<'a>> {
        let mut items = self.moved(0)?;
        for item in &mut items {
            *item = Item::Atomic(atomize(item, self.environment)?);
        }
        Ok(items)
    }

    pub(super) fn reverse(&mut self) -> Outcome<Sequence<'a>> {
        let mut items = self.moved(0)?;
        items.reverse();
        Ok(items)
    }

    /// The first argument without the item at a position, from 1.
    pub(super) fn without(&mut self, position: i64) -> Outcome<Sequence<'a>> {
        let mut items = self.moved(0)?;
        if (1..=items.len() as i64).contains(&position) {
            items.remove(position as usize - 1);
        }
        Ok(items)
    }

    pub(super) fn insert_before(&mut self) -> Outcome<Sequence<'a>> {
        let position = self.needed_integer(1)?;
        let (mut items, inserted) = (self.moved(0)?, self.moved(2)?);
        let at = position.clamp(1, items.len() as i64 + 1) as usize - 1;
        items.splice(at..at, inserted);
        Ok(items)
    }

    pub(super) fn subsequence(&mut self) -> Outcome<Sequence<'a>> {
        let (first, end) = self.span()?;
        let mut items = self.moved(0)?;
        let wanted = positions(items.len(), first, end);
        Ok(items.drain(wanted).collect())
    }

    /// `zero-or-one`, `one-or-more` and `exactly-one`.
    pub(super) fn counted(&mut self) -> Outcome<Sequence<'a>> {
        let items = self.take(0);
        let (fits, code, wanted) = match self.function {
            Function::ZeroOrOne => (items.len() <= 1, "FORG0003", "at most one item"),
            Function::OneOrMore => (!items.is_empty(), "FORG0004", "at least one item"),
            Function::ExactlyOne => (items.len() == 1, "FORG0005", "exactly one item"),
            other => other.misrouted(),
        };
        if fits { Ok(items) } else { Err(Failure::dynamic(code, format!("{wanted} is needed, not {}", items.len()))) }
    }

    pub(super) fn distinct_values(&mut self) -> Outcome<Sequence<'a>> {
        let has_floats = self.items(0).iter().any(|item| matches!(item, Item::Atomic(Atomic::Float(_))));
        let mut distinct = Sequence::new();
        // Hashes, and places in `distinct`.
        let mut known: HashTable<(u64, usize)> = HashTable::new();
        for at in 0..self.items(0).len() {
            let value = self.value_at(0, at)?;
            let hash = hash(&value, has_floats);
            let mut compared = 0;
            let is_known = known.iter_hash(hash).any(|(other_hash, place)| {
                compared += 1;
                *other_hash == hash && matches!(&distinct[*place], Item::Atomic(other) if is_same(other, &value))
            });
            // Big numbers that are equal as doubles have the same hash.
            let each = if value.is_numeric() { 1 + value.read_bytes() as u64 / 16 } else { 1 };
            self.meter().charge(compared * each + if is_known { 0 } else { KEEPING })?;
            if !is_known {
                known.insert_unique(hash, (hash, distinct.len()), |(hash, _)| *hash);
                distinct.push(Item::Atomic(value));
            }
        }
        Ok(distinct)
    }

    pub(super) fn index_of(&mut self) -> Outcome<Sequence<'a>> {
        let Some(wanted) = self.unread_value(1, "what index-of() looks for")? else {
            return Err(type_error("index-of() looks for one value, not for nothing"));
        };
        let mut found = Sequence::new();
        for at in 0..self.items(0).len() {
            if wanted.is_numeric() {
                self.meter().charge(wanted.read_bytes() as u64 / 16)?;
            }
            if is_equal(&self.value_at(0, at)?, &wanted) {
                self.meter().charge(KEEPING)?;
                found.push(Item::Atomic(Atomic::Integer(at as i64 + 1)));
            }
        }
        Ok(found)
    }
}
