//! Remembers the keys of documents that were refused for their time, so that they mark the absences and the pairs of
//! `NEXT` that they might have prevented.
//!
//! Such a document is stored as a possible loss (`possible_losses.rs`) over all times that it may have meant.

use super::possible_losses::UnjoinedPartner;
use crate::extract::witnesses::Witness;
use crate::plan::population::Population;
use crate::state::State;
use crate::time::forms::TimeForm;
use crate::time::timestamp_paths::DAY_US;

impl State {
    /// Records a document whose time is refused. It was sent before `now`, whatever its time means.
    #[cold]
    pub(crate) fn record_untimed(
        &mut self,
        population: &Population,
        witnesses: &[Witness<'_>],
        (form, time): (TimeForm, i64),
        now: i64,
    ) {
        let times = match form {
            TimeForm::Instant | TimeForm::Local | TimeForm::RecentLocal => [time - DAY_US, time + DAY_US],
            TimeForm::Unplaced => [time, time + 2 * DAY_US],
            TimeForm::Ahead => [i64::MIN, time],
            _ => [i64::MIN, self.watermarks.clock().map_or(now, |clock| clock.max(now))],
        };
        self.record_untimed_within(population, witnesses, times);
    }

    pub(super) fn record_untimed_within(
        &mut self,
        population: &Population,
        witnesses: &[Witness<'_>],
        times: [i64; 2],
    ) {
        let awaited = witnesses.iter().filter(|witness| population.watch_plan(witness.source).is_some());
        self.record_partner_keys(population, awaited, UnjoinedPartner::Untimed, times);
    }
}
