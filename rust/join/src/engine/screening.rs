//! Takes the documents whose time is refused out of a batch, before any of its deadlines fires.

use super::outcome::{Outcome, Refusal, RefusedDocument};
use super::publish::ExtractedDocument;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::admission::sources_of;
use crate::state::screening::sets_reading;
use crate::state::settings::Settings;
use crate::time::MOMENTS;
use crate::time::forms::{Ambiguity, TimeForm};
use crate::time::timestamp_paths::DAY_US;

/// Returns the documents that may be joined, in their order. The others only mark absences.
pub(super) fn screen<'b, 'd>(
    population: &Population,
    state: &mut State,
    batch: &'b mut [ExtractedDocument<'d>],
    outcome: &mut Outcome,
) -> &'b mut [ExtractedDocument<'d>] {
    state.watermarks.forms.adopt_zones(state.settings.zones_digest);
    for document in batch.iter_mut() {
        if let Some(refusal) = check_timestamp(&state.settings, document) {
            outcome.refused.push(RefusedDocument::new(document.number, refusal));
        }
        let sets = sets_reading(population, sources_of(population, &document.witnesses));
        state.watermarks.forms.observe(population, &sets, document.witnesses.form, document.time);
    }
    let mut count = 0;
    for position in 0..batch.len() {
        let ExtractedDocument { number, stream, time, now, ref witnesses, .. } = batch[position];
        let mut is_refused = witnesses.form.is_refused();
        if state.watermarks.forms.may_refuse(witnesses.form) {
            let sets = sets_reading(population, sources_of(population, witnesses));
            if let Some(ambiguity) = state.admit_time(&sets, stream, witnesses.form, time) {
                is_refused = true;
                let letter = RefusedDocument::new(number, Refusal::Ambiguous { time, ambiguity });
                outcome.refused.extend((!sets.is_empty()).then_some(letter));
            }
        }
        if is_refused {
            state.record_untimed(population, &witnesses.tuples, (witnesses.form, time), now);
        } else {
            if count < position {
                batch.swap(count, position);
            }
            count += 1;
        }
    }
    &mut batch[..count]
}

/// Compares a timestamp with the document's arrival, and updates its form. Refuses it if it is out of range or too far
/// in the future. Derived documents need no check, since their timestamps come from accepted documents.
pub(crate) fn check_timestamp(settings: &Settings, document: &mut ExtractedDocument<'_>) -> Option<Refusal> {
    let ExtractedDocument { time, arrival, .. } = *document;
    let form = &mut document.witnesses.form;
    if form.is_refused() {
        return None;
    }
    if !MOMENTS.contains(&time) {
        *form = TimeForm::Unreadable;
        document.time = *MOMENTS.start();
        return Some(Refusal::OutOfRange(time));
    }
    if *form == TimeForm::Local && time.abs_diff(arrival) < DAY_US.unsigned_abs() {
        *form = TimeForm::RecentLocal;
    }
    let stream_limit = document.stream.and_then(|stream| settings.ahead_us_by_stream.get(stream));
    let limit_us = stream_limit.copied().unwrap_or(settings.ahead_us);
    if time.saturating_sub(arrival) <= limit_us {
        return None;
    }
    document.time = arrival.saturating_add(limit_us);
    Some(if std::mem::replace(form, TimeForm::Ahead) == TimeForm::RecentLocal {
        Refusal::Ambiguous { time, ambiguity: Ambiguity::BesideRealClock }
    } else {
        Refusal::Ahead { time, arrival, limit_us }
    })
}
