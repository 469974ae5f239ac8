//! Deferred tuples, whose pairs have not been passed on to chains yet.
//!
//! Consider `A FOLLOWED BY B FOLLOWED BY C`. On a busy key, there are far more pairs of `A` and `B` than tuples, and
//! often no `C` arrives. So a new tuple is *deferred*: the state keeps it, and the earlier tuples that share a value
//! with it, instead of their pairs. When a `C` that may continue a pair arrives, `engine/catch_up.rs` pairs the deferred
//! tuple with the tuples that arrived before it. Each pair is still formed only once, by the later of its two tuples.
//!
//! A streaming bucket stores no pairs of deferred tuples, and forms them again in each batch that needs them. It does
//! not know which stored tuple arrived first, so some pairs repeat stored pairs. Their results are deduplicated.

use super::tuple::{Tuple, TupleCell};
use crate::ids::{TupleId, ValueId};
use crate::plan::pairs::chains::Continuations;
use crate::plan::parts::Reading;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::partition::FIRST_NEW_SERIAL;
use foldhash::fast::FixedState;
use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

/// Upper estimates of the memory for a deferred tuple, and for each of its values.
const TUPLE_BYTES: usize = 48;
const VALUE_BYTES: usize = 104;
/// A tuple that deferral keeps alive is checked again after this multiple of its age, so the checks become rarer.
const RECHECK_AGE_FACTOR: i64 = 3;
const MIN_AGE_US: i64 = 1_000_000;

/// The deferred tuples that have one value.
#[derive(Debug)]
struct ValueHolders {
    /// Ascending.
    serials: VecDeque<u64>,
    /// The last watermark at which a chain may use one of their pairs.
    until: i64,
    /// No tuple with a larger serial belongs to their pairs or documents.
    last_partner: u64,
}

/// The deferred tuples of a state, by serial and by compared value. The pair operator adds a tuple, which leaves when
/// it is paired or expires.
#[derive(Debug, Default)]
pub(crate) struct DeferredTuples {
    /// By serial: the tuple's id, once it is stored, and the last watermark at which a chain may use one of its pairs.
    tuples: BTreeMap<u64, (Option<TupleId>, i64)>,
    by_value: HashMap<ValueId, ValueHolders, FixedState>,
    /// Set only in a streaming bucket.
    pub(crate) unstored: Option<UnstoredPairs>,
}

/// The partial matches that a streaming bucket leaves out of its segments.
#[derive(Debug, Default)]
pub(crate) struct UnstoredPairs {
    /// The serials of the tuples that have been deferred, in this batch or an earlier batch.
    tuples: HashSet<u64, FixedState>,
    /// The serials of the partial matches that were formed for these tuples; ascending.
    formed: Vec<RangeInclusive<u64>>,
    /// The tuples whose pairs have exceeded a limit for the current document, each with its expiry.
    incomplete: Vec<(TupleId, i64)>,
    /// The serials of the deferred tuples of earlier batches whose partners may not be loaded.
    pub(crate) without_partners: Vec<u64>,
}

impl UnstoredPairs {
    pub(crate) fn was_deferred(&self, serial: u64) -> bool {
        self.tuples.contains(&serial)
    }

    /// Whether the partial match with this serial was formed for a deferred tuple.
    pub(crate) fn contains(&self, serial: u64) -> bool {
        let position = self.formed.partition_point(|range| *range.end() < serial);
        self.formed.get(position).is_some_and(|range| range.contains(&serial))
    }

    /// `serials` must be larger than all serials so far.
    pub(crate) fn extend(&mut self, serials: RangeInclusive<u64>) {
        self.formed.extend((!serials.is_empty()).then_some(serials));
    }
}

impl DeferredTuples {
    /// Whether the state may hold two copies of a partial match.
    #[inline]
    pub(crate) fn may_repeat(&self) -> bool {
        self.unstored.as_ref().is_some_and(|unstored| !unstored.formed.is_empty())
    }

    /// Whether catching up on `tuple` is responsible for its pair with `kept`. `tuple` is deferred, or is a partial
    /// match of a deferred tuple.
    pub(crate) fn forms_pair(&self, tuple: &Tuple, kept: &Tuple) -> bool {
        // A loaded tuple that was never deferred has already met all partial matches, on its arrival or on theirs.
        self.pairing_order(kept).map_or(tuple.roots.len() == 1, |serial| serial <= tuple.serial)
    }

    /// A deferred tuple forms its pairs with the tuples that precede it in this order. A tuple that a bucket has
    /// loaded, and that was never deferred, precedes all others.
    pub(crate) fn pairing_order(&self, tuple: &Tuple) -> Option<u64> {
        match &self.unstored {
            Some(unstored) if tuple.serial < FIRST_NEW_SERIAL && !unstored.was_deferred(tuple.serial) => None,
            _ => Some(tuple.serial),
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

    pub(crate) fn has_value(&self, value: ValueId) -> bool {
        self.by_value.contains_key(&value)
    }

    /// The serials of the deferred tuples that have a value.
    pub(crate) fn with_value(&self, value: ValueId) -> impl Iterator<Item = u64> {
        self.by_value.get(&value).into_iter().flat_map(|holders| holders.serials.iter().copied())
    }

    /// Whether a streaming bucket may not have loaded all partners of the deferred tuples.
    pub(crate) fn lacks_partners(&self) -> bool {
        self.unstored.as_ref().is_some_and(|unstored| !unstored.without_partners.is_empty())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.tuples.len() * TUPLE_BYTES + self.by_value.len() * VALUE_BYTES
    }

    /// Defers a tuple. `id` is set if the tuple is stored already, and `serial` is that of the state's newest tuple.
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
        for value in compared_values(population, tuple) {
            let holders = self.by_value.entry(value).or_insert_with(|| ValueHolders {
                serials: VecDeque::new(),
                until,
                last_partner: 0,
            });
            (holders.until, holders.last_partner) = (holders.until.max(until), serial);
            if holders.serials.back().is_none_or(|last| *last < tuple.serial) {
                holders.serials.push_back(tuple.serial);
            } else if let Err(position) = holders.serials.binary_search(&tuple.serial) {
                holders.serials.insert(position, tuple.serial);
            }
        }
    }

    pub(super) fn set_tuple_id(&mut self, serial: u64, id: TupleId) {
        self.tuples.entry(serial).and_modify(|(tuple_id, _)| *tuple_id = Some(id));
    }

    /// Records that a limit has cut short the pairs of a deferred tuple.
    pub(crate) fn note_incomplete(&mut self, serial: u64) {
        if let (Some(unstored), Some((Some(id), until))) = (&mut self.unstored, self.tuples.get(&serial)) {
            unstored.incomplete.push((*id, *until));
        }
    }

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

    pub(crate) fn get(&self, serial: u64) -> Option<TupleId> {
        self.tuples.get(&serial)?.0
    }

    /// Returns the values through which `tuple` may continue the pairs of deferred tuples, in the steps that
    /// `has_steps` asks for.
    ///
    /// A streaming bucket has loaded only the deferred tuples of some keys, and cannot follow values from step to step.
    /// There, all values of the tuple count, including the key by which it is paired.
    pub(crate) fn continued_by(
        &self,
        population: &Population,
        tuple: &Tuple,
        has_steps: fn(&Continuations) -> bool,
    ) -> impl Iterator<Item = ValueId> {
        let continues = move |cell| continuations_of(population, cell).is_some_and(has_steps);
        let counts_all = self.unstored.is_some() && tuple.cells.iter().any(continues);
        let cells =
            tuple.cells.iter().filter(move |cell| self.has_value(cell.value) && (counts_all || continues(cell)));
        cells.map(|cell| cell.value)
    }

    /// If `tuple` is deferred or is a possible partner of a deferred tuple, returns the watermark at which to check it
    /// again.
    #[inline]
    pub(crate) fn held_until(&self, population: &Population, tuple: &Tuple, watermark: i64) -> Option<i64> {
        if self.is_empty() {
            return None;
        }
        let span = population.parts().sources.get(tuple.source)?.chain_uses.spans.longest()?;
        let (end, now) = (tuple.time.saturating_add(span).min(i64::MAX - 1), watermark.max(tuple.time));
        let mut holders = tuple.cells.iter().filter_map(|cell| self.by_value.get(&cell.value));
        let is_held =
            end >= watermark && holders.any(|holder| holder.until >= watermark && holder.last_partner >= tuple.serial);
        let age = now.saturating_sub(tuple.time).max(MIN_AGE_US);
        is_held.then(|| now.saturating_add(age.saturating_mul(RECHECK_AGE_FACTOR)).min(end))
    }
}

fn continuations_of<'p>(population: &'p Population, cell: &TupleCell) -> Option<&'p Continuations> {
    population.parts().operands.get(cell.operand).map(|operand| &operand.continuations)
}

/// Whether a later step of a chain compares a value of this tuple with partial matches.
pub(crate) fn continues_chain(population: &Population, tuple: &Tuple) -> bool {
    let mut continuations = tuple.cells.iter().filter_map(|cell| continuations_of(population, cell));
    continuations.any(|steps| steps.has_middle_steps() || steps.has_last_steps())
}

/// The values of a tuple that equalities compare, at its own step or at a later one.
pub(crate) fn compared_values(population: &Population, tuple: &Tuple) -> impl Iterator<Item = ValueId> {
    let is_text = |operand| {
        population.parts().operands.get(operand).is_some_and(|operand| matches!(operand.reading, Reading::Text(_)))
    };
    tuple.cells.iter().filter(move |cell| is_text(cell.operand)).map(|cell| cell.value)
}

impl State {
    pub(crate) fn defer(&mut self, population: &Population, tuple: &Tuple) {
        let feeds = &population.parts().sources[tuple.source].chain_uses;
        let after = |time: i64, duration: Option<i64>| time.saturating_add(duration.unwrap_or(0));
        let until = after(tuple.time.max(self.max_tuple_time), feeds.lifetimes.longest());
        self.deferred.insert(
            population,
            tuple,
            None,
            until.min(after(tuple.time, feeds.spans.longest())),
            self.last_serial,
        );
    }

    /// In a streaming bucket, defers the tuples with incomplete pairs again. Each document that needs those pairs then
    /// meets the limit itself, wherever the batch boundaries are.
    pub(crate) fn defer_incomplete(&mut self, population: &Population) {
        let incomplete = self.deferred.unstored.as_mut().map(|unstored| std::mem::take(&mut unstored.incomplete));
        for (id, until) in incomplete.into_iter().flatten() {
            self.deferred.insert(population, &self.tuples[id], Some(id), until, self.last_serial);
            // The limit may have kept its partners from being loaded.
            self.deferred.unstored.iter_mut().for_each(|pairs| pairs.without_partners.push(self.tuples[id].serial));
        }
    }

    /// Extends the serials of deferred tuples by their siblings and, transitively, by the deferred tuples in earlier
    /// steps of their chains.
    pub(crate) fn with_earlier_steps(&self, population: &Population, mut open: Vec<u64>) -> BTreeSet<u64> {
        let (mut seen, mut serials) = (HashSet::<ValueId, FixedState>::default(), BTreeSet::new());
        while let Some(serial) = open.pop() {
            if serials.contains(&serial) {
                continue;
            }
            for id in self.deferred_siblings(serial) {
                serials.insert(self.tuples[id].serial);
                let values = self.deferred.continued_by(population, &self.tuples[id], Continuations::has_middle_steps);
                open.extend(
                    values.filter(|value| seen.insert(*value)).flat_map(|value| self.deferred.with_value(value)),
                );
            }
        }
        serials
    }

    /// Returns all deferred tuples of the same document as `serial`, in order. They are paired together, since two of
    /// them may lead to the same result.
    pub(crate) fn deferred_siblings(&self, serial: u64) -> Vec<TupleId> {
        let mut siblings: Vec<TupleId> = self.deferred_siblings_before(serial).collect();
        siblings.reverse();
        siblings.extend(self.of_same_document(serial, self.deferred.tuples.range(serial..)));
        siblings
    }

    /// Returns the siblings with smaller serials, nearest first.
    pub(crate) fn deferred_siblings_before(&self, serial: u64) -> impl Iterator<Item = TupleId> {
        self.of_same_document(serial, self.deferred.tuples.range(..serial).rev())
    }

    /// Takes tuples from `others` while they belong to the same document as `serial`.
    fn of_same_document<'d>(
        &self,
        serial: u64,
        others: impl Iterator<Item = (&'d u64, &'d (Option<TupleId>, i64))>,
    ) -> impl Iterator<Item = TupleId> {
        let document = |id: TupleId| self.tuples[id].roots[0].document;
        let document_id = self.deferred.tuples.get(&serial).and_then(|(id, _)| id.map(document));
        others.map_while(move |(_, (id, _))| id.filter(|id| Some(document(*id)) == document_id))
    }

    /// Whether a chain may still use a pair of a deferred tuple.
    pub(crate) fn is_worth_pairing(&self, population: &Population, id: TupleId) -> bool {
        let tuple = &self.tuples[id];
        self.deferred.tuples[&tuple.serial].1 >= self.retained_from(population, tuple.source)
    }
}
