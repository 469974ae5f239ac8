//! The engine takes documents and time through the operators, and turns their results into notifications.
//!
//! Runners call a `Session` (`session.rs`). `publish.rs` orders a batch, `attempts.rs` runs each document as a
//! transaction, and `joining.rs` calls the operators. Then `firing.rs` fires the due timers, and `expiry.rs` moves the
//! watermarks.

pub(crate) mod attempts;
mod catch_up;
mod deliveries;
mod expiry;
pub mod firing;
mod joining;
mod notify;
pub mod outcome;
mod prefetch;
pub mod publish;
mod quiet;
mod remarks;
mod render;
pub mod saved;
pub(crate) mod screening;
pub mod session;
mod stored_quiet;
mod undated_timers;

use crate::extract::value_text::ValueText;
use crate::extract::witnesses::{Binding, Witness};
use crate::operators::absences::{AbsenceOperator, AbsenceState};
use crate::operators::pairs::{PairOperator, PairState};
use crate::operators::quiet::QuietPeriods;
use crate::operators::totals::TotalOperator;
use crate::operators::totals::state::TotalState;
use crate::plan::budget::ChargeBuffers;
use crate::plan::population::Population;
use crate::state::settings::Settings;
use crate::state::tuples::tuple::{DocumentEntry, Tuple, TupleHead};
use crate::state::tuples::values::stored_length;
use crate::state::{State, VALUE_BYTES};

/// The whole join state: the part that operators share, and the part that each operator owns.
///
/// One thread changes an engine, one document or timer at a time. The engine does not own the population, which is
/// passed to each call and may have changed in between.
#[derive(Debug)]
pub(crate) struct Engine {
    pub(crate) state: State,
    pairs: PairState,
    pub(crate) absences: AbsenceState,
    pub(crate) totals: TotalState,
    pub(crate) quiet: QuietPeriods,
    charge_buffers: ChargeBuffers,
    /// The latest time that a caller has stated in an advance.
    advanced_until: i64,
    /// The changes since the state was saved, if a runner has asked for them.
    log: Option<Box<saved::log::ChangeLog>>,
}

impl Engine {
    pub(crate) fn new(settings: Settings) -> Engine {
        let (pairs, absences, totals, quiet, charge_buffers) = Default::default();
        Engine {
            state: State::new(settings),
            pairs,
            absences,
            totals,
            quiet,
            charge_buffers,
            advanced_until: i64::MIN,
            log: None,
        }
    }

    #[inline]
    fn pair_operator(&mut self) -> PairOperator<'_> {
        self.pairs.operator(&mut self.state, &self.quiet)
    }

    #[inline]
    pub(crate) fn absence_operator(&mut self) -> AbsenceOperator<'_> {
        self.absences.operator(&mut self.state, self.totals.memory_bytes() + self.quiet.memory_bytes())
    }

    #[inline]
    pub(crate) fn total_operator(&mut self) -> TotalOperator<'_> {
        self.totals.operator(&mut self.state)
    }

    fn operator_bytes(&self) -> usize {
        self.absences.watches.memory_bytes()
            + self.absences.waiting.held_timers.memory_bytes()
            + self.totals.memory_bytes()
            + self.quiet.memory_bytes()
    }

    /// The size that counts towards `state_bytes`. The decision cache has a separate limit.
    fn memory_bytes(&self) -> usize {
        self.state.memory_bytes() + self.operator_bytes()
    }

    /// Partial matches may take at most half of the state, so that they cannot crowd out documents.
    fn room_for_partial_matches(&self) -> usize {
        let half = (self.state.settings.state_bytes / 2).saturating_sub(self.state.partial_match_bytes);
        half.min(self.state.settings.state_bytes.saturating_sub(self.memory_bytes()))
    }

    fn is_half_full(&self) -> bool {
        self.memory_bytes() > self.state.settings.state_bytes / 2
    }

    /// Estimates the memory for a document's tuples and watches, without its partial matches and totals.
    fn estimate_bytes(&self, population: &Population, id: &str, tuples: &[Witness<'_>]) -> usize {
        let tuple = |tuple: &Witness<'_>| {
            let values: usize = tuple.values.iter().map(|witness| stored_length(&witness.value) + VALUE_BYTES).sum();
            let text = tuple.text.as_ref().filter(|text| !text.is_shared).map_or(0, |text| text.xml.len());
            let measure_of =
                |operand| Some(tuple.values.iter().find(|value| value.operand == operand)?.value.measure());
            let watches = population.watch_bytes(tuple.source, measure_of);
            size_of::<Tuple>()
                + size_of::<TupleHead>()
                + watches
                + values
                + text
                + tuple.bindings.len() * size_of::<Binding>()
        };
        let mut new_sets = std::collections::BTreeSet::new();
        for witness in
            tuples.iter().take_while(|_| population.parts().variants.count() > 0).flat_map(|tuple| &tuple.values)
        {
            if let ValueText::Set(set) = &witness.value
                && self.state.values.sets.get(set.digest()).is_none()
            {
                new_sets.insert((set.digest(), set.memory_bytes()));
            }
        }
        let tuples: usize = tuples.iter().map(tuple).chain(new_sets.iter().map(|(_, bytes)| *bytes)).sum();
        tuples + size_of::<DocumentEntry>() + id.len() + 16
    }

    fn has_room(&self, population: &Population, id: &str, tuples: &[Witness<'_>]) -> bool {
        tuples.is_empty()
            || self.memory_bytes() + self.estimate_bytes(population, id, tuples) <= self.state.settings.state_bytes
    }
}
