//! The engine takes documents and time through the operators, and makes notifications of what these find.

pub(crate) mod attempts;
mod catch_up;
mod expiry;
mod joining;
pub mod outcome;
pub mod passing;
mod prefetch;
pub mod publish;
pub(crate) mod quiet;
pub mod results;
pub mod saved;
pub mod session;
pub mod upgrade;

use crate::extract::witnesses::{Binding, UnitWitness};
use crate::operators::deadlines::{Deadlines, Watching};
use crate::operators::pairs::{Pairing, Pairs};
use crate::operators::totals::{Counting, Ledger};
use crate::plan::population::Population;
use crate::state::tuple::{DocumentEntry, Head, Tuple};
use crate::state::values::kept_length;
use crate::state::{Settings, State, VALUE_BYTES};
use quiet::QuietPeriods;

/// The state that the operators share, and the state that each of them owns.
///
/// One thread changes an engine, one document or timer at a time.
#[derive(Debug)]
pub struct Engine {
    pub(crate) state: State,
    pub(crate) pairs: Pairs,
    pub(crate) deadlines: Deadlines,
    pub(crate) totals: Ledger,
    pub(crate) quiet: QuietPeriods,
}

impl Engine {
    /// An engine that has had no document.
    pub fn new(settings: Settings) -> Engine {
        let (pairs, deadlines, totals, quiet) = Default::default();
        Engine { state: State::new(settings), pairs, deadlines, totals, quiet }
    }

    /// `JOIN` and `FOLLOWED BY` at work.
    #[inline]
    pub(crate) fn pairing(&mut self) -> Pairing<'_> {
        self.pairs.with(&mut self.state)
    }

    /// `NEXT` and `NOT FOLLOWED BY` at work.
    #[inline]
    pub(crate) fn watching(&mut self) -> Watching<'_> {
        self.deadlines.with(&mut self.state, self.totals.memory_bytes() + self.quiet.memory_bytes())
    }

    /// `GROUP` at work.
    #[inline]
    pub(crate) fn counting(&mut self) -> Counting<'_> {
        self.totals.with(&mut self.state)
    }

    /// What the states of the operators take, in bytes.
    pub(crate) fn operator_bytes(&self) -> usize {
        self.deadlines.watches.memory_bytes() + self.totals.memory_bytes() + self.quiet.memory_bytes()
    }

    /// What the engine takes, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.state.memory_bytes() + self.operator_bytes()
    }

    /// What the results of chains may still take: half of the state belongs to documents, whatever there is to be found.
    pub fn room(&self) -> usize {
        let half = (self.state.settings.state_bytes / 2).saturating_sub(self.state.found_bytes);
        half.min(self.state.settings.state_bytes.saturating_sub(self.memory_bytes()))
    }

    /// Whether the engine takes more than half of what it may.
    pub(crate) fn is_half_full(&self) -> bool {
        self.memory_bytes() > self.state.settings.state_bytes / 2
    }

    /// What a document will take, as far as it can be known before it is looked at.
    pub(crate) fn estimate(&self, population: &Population, id: &str, tuples: &[UnitWitness<'_>]) -> usize {
        let tuple = |tuple: &UnitWitness<'_>| {
            let values: usize = tuple.values.iter().map(|witness| kept_length(&witness.value) + VALUE_BYTES).sum();
            let text = tuple.text.as_ref().map_or(0, |text| text.xml.len());
            let watches = population.watch_bytes(tuple.source);
            size_of::<Tuple>()
                + size_of::<Head>()
                + watches
                + values
                + text
                + tuple.bindings.len() * size_of::<Binding>()
        };
        let tuples: usize = tuples.iter().map(tuple).sum();
        tuples + size_of::<DocumentEntry>() + id.len() + 16
    }

    /// Whether a document fits, as far as that can be known before it is looked at.
    pub(crate) fn has_room(&self, population: &Population, id: &str, tuples: &[UnitWitness<'_>]) -> bool {
        tuples.is_empty()
            || self.memory_bytes() + self.estimate(population, id, tuples) <= self.state.settings.state_bytes
    }
}
