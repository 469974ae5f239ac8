//! Deferred tuples, whose pairs have not been passed on to chains yet.
//!
//! On a busy key, the first steps of a chain have many more pairs than tuples, and often no last step comes for them.
//! So such a tuple is *deferred*: it is kept in place of its pairs, and so are the earlier tuples that share a value with it.
//! When a tuple of a later step comes with one of its values, the deferred tuple is paired with the tuples that came before
//! it. Each pair is still formed only once, by the later of its two tuples.
//!
//! A bucket of a stream stores no pair of a deferred tuple, and forms these pairs anew in each batch that needs them. It does
//! not know which stored tuple came first, so some of these pairs repeat stored pairs. Their results are given only once.

use super::State;
use super::partition::FIRST_NEW;
use super::tuple::{Cell, Tuple};
use super::values::{TupleId, ValueId};
use crate::plan::parts::Reading;
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

/// What a deferred tuple takes, and each of its values at most.
const TUPLE_BYTES: usize = 48;
const VALUE_BYTES: usize = 104;
/// A tuple is held for so many times its age, and then looked at again.
const AGES: i64 = 3;
const LEAST_AGE_US: i64 = 1_000_000;

/// The deferred tuples that have a value.
#[derive(Debug)]
struct Holders {
    /// Ascending.
    serials: VecDeque<u64>,
    /// The last watermark at which a chain may use one of their pairs.
    until: i64,
    /// No tuple with a larger serial is part of their pairs, or is of their documents.
    last_partner: u64,
}

/// The deferred tuples of a state.
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    /// By serial: the tuple, once it is kept, and the last watermark at which a chain may use one of its pairs.
    tuples: BTreeMap<u64, (Option<TupleId>, i64)>,
    by_value: HashMap<ValueId, Holders, FixedState>,
    /// Set in a bucket of a stream.
    pub(crate) unstored: Option<UnstoredPairs>,
}

/// The pairs that a bucket of a stream leaves out of its segments.
#[derive(Debug, Default)]
pub(crate) struct UnstoredPairs {
    /// The serials of the tuples that have been deferred, in this batch or an earlier batch.
    tuples: HashSet<u64, FixedState>,
    /// The serials of the partial matches that were formed for these tuples; ascending.
    formed: Vec<RangeInclusive<u64>>,
    /// The tuples whose pairs have exceeded a limit for the current document, as in [`Deferred::iter`].
    incomplete: Vec<(TupleId, i64)>,
}

impl UnstoredPairs {
    /// Whether the pairs of the tuple with a serial are left out.
    pub(crate) fn are_of(&self, serial: u64) -> bool {
        self.tuples.contains(&serial)
    }

    /// Whether the partial match with a serial is left out.
    pub(crate) fn contains(&self, serial: u64) -> bool {
        let place = self.formed.partition_point(|range| *range.end() < serial);
        self.formed.get(place).is_some_and(|range| range.contains(&serial))
    }

    /// Notes partial matches that are newer than all others.
    pub(crate) fn extend(&mut self, serials: RangeInclusive<u64>) {
        self.formed.extend((!serials.is_empty()).then_some(serials));
    }
}

impl Deferred {
    /// Whether the state may hold two copies of a partial match.
    #[inline]
    pub(crate) fn may_repeat(&self) -> bool {
        self.unstored.as_ref().is_some_and(|own| !own.formed.is_empty())
    }

    /// Whether catching up forms the pair of a tuple with a kept tuple. The tuple is deferred, or was formed for such a tuple.
    pub(crate) fn forms(&self, tuple: &Tuple, kept: &Tuple) -> bool {
        match &self.unstored {
            // A stored tuple that was not deferred has met all partial matches already, when it came or when they did.
            Some(unstored) if kept.serial < FIRST_NEW && !unstored.are_of(kept.serial) => tuple.parts.len() == 1,
            _ => kept.serial <= tuple.serial,
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.tuples.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.tuples.len()
    }

    pub(crate) fn contains(&self, serial: u64) -> bool {
        self.tuples.contains_key(&serial)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.tuples.len() * TUPLE_BYTES + self.by_value.len() * VALUE_BYTES
    }

    /// Defers a tuple. It has a number if it is kept already. `serial` is that of the state's newest tuple.
    pub(crate) fn insert(
        &mut self,
        population: &Population,
        tuple: &Tuple,
        id: Option<TupleId>,
        until: i64,
        serial: u64,
    ) {
        self.tuples.insert(tuple.serial, (id, until));
        if let Some(unstored) = &mut self.unstored {
            unstored.tuples.insert(tuple.serial);
        }
        for value in keys_of(population, tuple) {
            let holders = self.by_value.entry(value).or_insert_with(|| Holders {
                serials: VecDeque::new(),
                until,
                last_partner: 0,
            });
            (holders.until, holders.last_partner) = (holders.until.max(until), serial);
            if holders.serials.back().is_none_or(|last| *last < tuple.serial) {
                holders.serials.push_back(tuple.serial);
            } else if let Err(place) = holders.serials.binary_search(&tuple.serial) {
                holders.serials.insert(place, tuple.serial);
            }
        }
    }

    /// Notes the number of a tuple that is now kept.
    pub(super) fn keep(&mut self, serial: u64, id: TupleId) {
        self.tuples.entry(serial).and_modify(|(own, _)| *own = Some(id));
    }

    /// Notes that a limit has cut short the pairs of the deferred tuple with a serial.
    pub(crate) fn note_incomplete(&mut self, serial: u64) {
        if let (Some(unstored), Some((Some(id), until))) = (&mut self.unstored, self.tuples.get(&serial)) {
            unstored.incomplete.push((*id, *until));
        }
    }

    /// Forgets a tuple, if it is deferred.
    pub(crate) fn remove(&mut self, tuple: &Tuple) {
        if self.tuples.remove(&tuple.serial).is_none() {
            return;
        }
        for cell in &tuple.cells {
            if let Entry::Occupied(mut entry) = self.by_value.entry(cell.value) {
                let serials = &mut entry.get_mut().serials;
                if serials
                    .binary_search(&tuple.serial)
                    .is_ok_and(|at| serials.remove(at).is_some() && serials.is_empty())
                {
                    entry.remove();
                }
            }
        }
    }

    /// The kept tuples, oldest first, each with the last watermark at which a chain may use one of its pairs.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TupleId, i64)> {
        self.tuples.values().filter_map(|(id, until)| Some(((*id)?, *until)))
    }

    /// The kept tuple with a serial, if it is deferred.
    pub(crate) fn get(&self, serial: u64) -> Option<TupleId> {
        self.tuples.get(&serial)?.0
    }

    /// The values by which a tuple may continue the pairs of deferred tuples, each with whether that ends a chain.
    ///
    /// A bucket of a stream has loaded only the deferred tuples of some keys, and so cannot follow values from step to step.
    /// There all values count, among them the key by which the tuple is paired.
    pub(crate) fn continued_by(&self, population: &Population, tuple: &Tuple) -> impl Iterator<Item = (ValueId, bool)> {
        let for_all = self.unstored.as_ref().and_then(|_| continues(population, tuple));
        let cells = tuple.cells.iter().filter(|cell| self.by_value.contains_key(&cell.value));
        cells.filter_map(move |cell| Some((cell.value, for_all.or_else(|| continues_by(population, cell))?)))
    }

    /// If deferred tuples need a tuple at a watermark, itself included: the watermark after which to ask again.
    #[inline]
    pub(crate) fn held_until(&self, population: &Population, tuple: &Tuple, watermark: i64) -> Option<i64> {
        if self.is_empty() {
            return None;
        }
        let span = population.parts().sources.get(tuple.source)?.feeds.spans.longest()?;
        let (end, now) = (tuple.time.saturating_add(span).min(i64::MAX - 1), watermark.max(tuple.time));
        let mut holders = tuple.cells.iter().filter_map(|cell| self.by_value.get(&cell.value));
        let is_held = end >= watermark && holders.any(|own| own.until >= watermark && own.last_partner >= tuple.serial);
        let age = now.saturating_sub(tuple.time).max(LEAST_AGE_US);
        is_held.then(|| now.saturating_add(age.saturating_mul(AGES)).min(end))
    }
}

/// If a later step of a chain compares a cell with partial matches: whether such a step ends its chain.
fn continues_by(population: &Population, cell: &Cell) -> Option<bool> {
    let continuations = &population.parts().operands.get(cell.operand)?.continuations;
    (!continuations.look_backs.is_empty()).then_some(continuations.ends > 0)
}

/// The same for any cell of a tuple.
pub(crate) fn continues(population: &Population, tuple: &Tuple) -> Option<bool> {
    tuple.cells.iter().filter_map(|cell| continues_by(population, cell)).max()
}

/// The values of a tuple that equalities compare, at its own step or at a later one.
pub(crate) fn keys_of(population: &Population, tuple: &Tuple) -> impl Iterator<Item = ValueId> {
    let is_text =
        |operand| population.parts().operands.get(operand).is_some_and(|own| matches!(own.reading, Reading::Text(_)));
    tuple.cells.iter().filter(move |cell| is_text(cell.operand)).map(|cell| cell.value)
}

impl State {
    /// Defers a new tuple.
    pub(crate) fn defer(&mut self, population: &Population, tuple: &Tuple) {
        let feeds = &population.parts().sources[tuple.source].feeds;
        let after = |time: i64, duration: Option<i64>| time.saturating_add(duration.unwrap_or(0));
        let until = after(tuple.time.max(self.newest), feeds.lifetimes.longest());
        self.deferred.insert(population, tuple, None, until.min(after(tuple.time, feeds.spans.longest())), self.serial);
    }

    /// In a bucket of a stream, defers the tuples again whose pairs are incomplete. So each document that needs these pairs
    /// meets the limit itself, wherever its batch begins.
    pub(crate) fn defer_incomplete(&mut self, population: &Population) {
        let incomplete = self.deferred.unstored.as_mut().map(|own| std::mem::take(&mut own.incomplete));
        for (id, until) in incomplete.into_iter().flatten() {
            self.deferred.insert(population, &self.tuples[id], Some(id), until, self.serial);
        }
    }

    /// The serials of the deferred tuples that have some values, and of those whose pairs these tuples continue in turn.
    pub(crate) fn deferred_with(&self, population: &Population, mut values: Vec<ValueId>) -> BTreeSet<u64> {
        let (mut seen, mut serials) = (HashSet::<ValueId, FixedState>::default(), BTreeSet::new());
        while let Some(value) = values.pop() {
            for serial in self
                .deferred
                .by_value
                .get(&value)
                .filter(|_| seen.insert(value))
                .into_iter()
                .flat_map(|own| &own.serials)
            {
                if serials.contains(serial) {
                    continue;
                }
                for id in self.deferred_siblings(*serial) {
                    serials.insert(self.tuples[id].serial);
                    values.extend(self.deferred.continued_by(population, &self.tuples[id]).map(|(value, _)| value));
                }
            }
        }
        serials
    }

    /// The deferred tuples of the document that has the deferred tuple with a serial; ascending. They are paired
    /// together, since two of them may lead to the same result.
    pub(crate) fn deferred_siblings(&self, serial: u64) -> Vec<TupleId> {
        let mut siblings: Vec<TupleId> = self.deferred_siblings_before(serial).collect();
        siblings.reverse();
        siblings.extend(self.of_same_document(serial, self.deferred.tuples.range(serial..)));
        siblings
    }

    /// Those of them that come before that tuple, nearest first.
    pub(crate) fn deferred_siblings_before(&self, serial: u64) -> impl Iterator<Item = TupleId> {
        self.of_same_document(serial, self.deferred.tuples.range(..serial).rev())
    }

    /// The first of some deferred tuples, as long as they are of the document that has the deferred tuple with a serial.
    fn of_same_document<'d>(
        &self,
        serial: u64,
        others: impl Iterator<Item = (&'d u64, &'d (Option<TupleId>, i64))>,
    ) -> impl Iterator<Item = TupleId> {
        let document = |id: TupleId| self.tuples[id].parts[0].document;
        let own = self.deferred.tuples.get(&serial).and_then(|(id, _)| id.map(document));
        others.map_while(move |(_, (id, _))| id.filter(|id| Some(document(*id)) == own))
    }

    /// Whether a chain may still use a pair of a deferred tuple.
    pub(crate) fn is_worth_pairing(&self, population: &Population, id: TupleId) -> bool {
        let tuple = &self.tuples[id];
        self.deferred.tuples[&tuple.serial].1 >= self.retained_from(population, tuple.source)
    }
}
