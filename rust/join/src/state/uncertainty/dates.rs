//! Finds the partners that a date and a time of the same day leave undecided.
//!
//! A date counts as its midnight, so a shipment with only a date seems to precede the order of 14:00 on that day. If
//! two such documents have one key, and another time on that date would make them partners, the join gets a failure,
//! and its absence is marked. On different days, the midnight decides.
//!
//! A window that starts at a date may end before its day does, and so before such a partner arrives. Beside times of
//! day, its absence is marked in any case.
//!
//! The tuple of a date may have expired when the time comes, so the keys of dates are kept until their day ends. They
//! are apart from the other possible losses, which must stay empty for data that has only dates.

use super::possible_losses::{PossibleLoss, UnjoinedPartner, value_subject};
use crate::extract::witnesses::{Witness, WitnessValue};
use crate::ids::ValueId;
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{EdgeId, OperandId};
use crate::plan::patterns::bounds::Bound;
use crate::plan::patterns::measures::OMITTED;
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryKey};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::admission::ArrivedDocument;
use crate::state::results::failure::{Failure, FailureReason};
use crate::state::screening::sets_reading;
use crate::state::tuples::values::value_key;
use crate::time::timestamp_paths::DAY_US;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::{BTreeMap, BTreeSet};

/// The keys of dates get one record for this many bytes of `state_bytes`, which is about an eighth of it.
const STATE_BYTES_PER_RECORD: usize = 1024;
/// A date is compared with this many tuples of a hot key.
const MAX_POSTINGS: usize = 1024;
/// The length of the day on which daylight saving time begins.
const SHORT_DAY_US: i64 = DAY_US / 24 * 23;

/// Another document of the same day: whether it is on the left side, and its timestamp.
type Neighbour = (bool, i64);

/// For each neighbour, the edges that hold between it and a witness, each with the witness's value.
type Neighbours<'w> = BTreeMap<Neighbour, Vec<(EdgeId, &'w str)>>;

/// Replaces the value in the subject of dates that were too many to be told apart.
fn any_value_subject(operand: &StableName) -> u64 {
    value_subject(operand, &[])
}

/// The edges of an operand, each with its other end and whether that end is the left one.
fn edges_of(population: &Population, id: OperandId) -> impl Iterator<Item = (EdgeId, OperandId, bool)> {
    population.parts().operands.get(id).into_iter().flat_map(|operand| {
        let to_right = operand.as_left.iter().map(|(other, edge)| (*edge, *other, false));
        to_right.chain(operand.as_right.iter().map(|(other, edge)| (*edge, *other, true)))
    })
}

fn earliest_gap(query: &QueryKey) -> i64 {
    if query.kind == OperatorKind::Join { -query.window } else { query.min_gap }
}

/// Whether a `gap` is outside the window, but a later time on the date of one side would be inside.
fn is_undecided(query: &QueryKey, gap: i64, is_date_left: bool) -> bool {
    if is_date_left {
        gap > query.window && gap - DAY_US < query.window
    } else {
        gap < earliest_gap(query) && gap + DAY_US > earliest_gap(query)
    }
}

fn passes(witness: &Witness<'_>, bound: &Bound) -> bool {
    let admits =
        |value: &WitnessValue<'_>| value.operand == bound.dimension.operand && value.value.measure().admits(bound.min);
    bound.min == OMITTED || witness.values.iter().any(admits)
}

impl State {
    /// Compares a document that has just been joined with the others of its day. Returns one failure for each
    /// subscription that cannot decide on a partner.
    #[inline]
    pub(crate) fn check_dates(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        number: u32,
    ) -> Vec<Failure> {
        if arrived.form.may_be_date() {
            self.record_date(population, arrived);
        } else if self.dates.is_empty() || !arrived.form.has_time_of_day() {
            return Vec::new();
        }
        if self.watermarks.forms.is_mixed() { self.undecided_partners(population, arrived, number) } else { Vec::new() }
    }

    /// Whether a request with this timestamp and key states only a date, and a reply of that day may have a time of day
    /// after the end of the window.
    #[inline]
    pub(crate) fn may_be_answered_on_its_date(
        &self,
        set: StreamSetId,
        (time, window): (i64, i64),
        mut key: impl Iterator<Item = (StableName, ValueId)>,
    ) -> bool {
        if window >= DAY_US - 1 {
            return false;
        }
        let is_date = |(name, value): (StableName, ValueId)| {
            let subjects = [value_subject(&name, self.values.key(value)), any_value_subject(&name)];
            subjects
                .into_iter()
                .any(|subject| self.dates.find(subject, time..=time).is_some_and(|date| date.from == time))
        };
        // A document that the join does not read shows its time of day only in the clock.
        let clock = self.watermarks.set(set).and_then(|set| self.watermarks.clock_of(set)).unwrap_or(time);
        let is_within_day = time < clock && clock < time + DAY_US && clock != time + SHORT_DAY_US;
        let forms = &self.watermarks.forms;
        forms.has_dates(&[set]) && (is_within_day || forms.has_recorded_times_of_day(set)) && key.all(is_date)
    }

    fn record_date(&mut self, population: &Population, arrived: &ArrivedDocument<'_>) {
        let limit = self.settings.state_bytes / STATE_BYTES_PER_RECORD;
        if let Some(watermark) = self.watermarks.highest().filter(|_| self.dates.len() >= limit) {
            self.dates.expire(watermark);
        }
        let mut names = StableNames::new(population);
        let to = arrived.time + DAY_US - 1;
        let values = arrived.witnesses.iter().flat_map(|witness| &witness.values);
        for value in values.filter(|value| edges_of(population, value.operand).next().is_some()) {
            let name = names.operand(value.operand);
            let has_room = self.dates.len() < limit;
            let subject =
                if has_room { value_subject(&name, &value_key(&value.value)) } else { any_value_subject(&name) };
            let date = PossibleLoss { subject, from: arrived.time, to, until: to, is_state_limit: false, version: 0 };
            self.dates.insert_within(date, usize::MAX);
        }
    }

    #[cold]
    fn undecided_partners(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        number: u32,
    ) -> Vec<Failure> {
        let sets = sets_reading(population, arrived.witnesses.iter().map(|witness| witness.source));
        if !self.watermarks.forms.meets_other_precision(&sets, arrived.form) {
            return Vec::new();
        }
        let is_date = arrived.form.may_be_date();
        if arrived.lateness.is_some() {
            // The document is a dead letter already, and a bucket has not loaded its partners.
            if is_date {
                self.record_untimed_within(population, &arrived.witnesses, [arrived.time, arrived.time + DAY_US - 1]);
            }
            return Vec::new();
        }
        let mut undecided = BTreeSet::new();
        for witness in &arrived.witnesses {
            let neighbours = if is_date {
                self.times_on_date(population, witness, arrived.time)
            } else {
                self.dates_of_time(population, witness, arrived.time)
            };
            for ((is_other_left, other_time), edges) in neighbours {
                let [left, right] = if is_other_left { [other_time, arrived.time] } else { [arrived.time, other_time] };
                let is_affected = |query: &Query| {
                    let key = &query.key;
                    key.left.is_some()
                        && key.sides().any(|side| side == (!is_other_left, witness.source))
                        && is_undecided(key, right - left, is_date != is_other_left)
                        && key.edges.iter().all(|needed| edges.iter().any(|(edge, _)| edge == needed))
                        && key.bounds_of(!is_other_left).iter().all(|bound| passes(witness, bound))
                };
                for (id, query) in population.queries().iter().filter(|(_, query)| is_affected(query)) {
                    undecided.insert(id);
                    if query.key.has_deadlines() {
                        self.mark_deadline(population, &query.key, &edges, left);
                    }
                }
            }
        }
        if undecided.is_empty() {
            return Vec::new();
        }
        let subscriptions = population.subscriptions().iter().map(|(_, subscription)| subscription);
        let affected = subscriptions.filter(|each| each.steps.iter().any(|step| undecided.contains(step)));
        let failures = affected.map(|subscription| Failure {
            document_id: Some(arrived.id.clone()),
            ..Failure::new(number, subscription.id.clone(), FailureReason::DateBesideTime).of_document(&arrived.id)
        });
        failures.collect()
    }

    /// The stored tuples with a value of the witness whose time lies within the day from `midnight`.
    fn times_on_date<'w>(&self, population: &Population, witness: &'w Witness<'_>, midnight: i64) -> Neighbours<'w> {
        let mut neighbours = Neighbours::new();
        for value in &witness.values {
            for (edge, other, is_other_left) in edges_of(population, value.operand) {
                let postings = self.values.find(&value.value).map_or(&[][..], |id| self.values.postings(id));
                for posting in postings.iter().rev().take(MAX_POSTINGS).filter(|posting| posting.operand == other) {
                    let time = self.heads[posting.tuple as usize].time;
                    if midnight < time && time < midnight + DAY_US {
                        neighbours.entry((is_other_left, time)).or_default().push((edge, &value.value));
                    }
                }
            }
        }
        neighbours
    }

    /// The dates with a value of the witness whose day includes `time`.
    fn dates_of_time<'w>(&self, population: &Population, witness: &'w Witness<'_>, time: i64) -> Neighbours<'w> {
        let mut neighbours = Neighbours::new();
        let mut names = StableNames::new(population);
        for value in &witness.values {
            for (edge, other, is_other_left) in edges_of(population, value.operand) {
                let name = names.operand(other);
                let subjects = [value_subject(&name, &value_key(&value.value)), any_value_subject(&name)];
                if let Some(date) = subjects.into_iter().find_map(|subject| self.dates.find(subject, time..=time)) {
                    neighbours.entry((is_other_left, date.from)).or_default().push((edge, &value.value));
                }
            }
        }
        neighbours
    }

    /// Records a possible partner at the start of the window of a request at the time `left`.
    fn mark_deadline(&mut self, population: &Population, query: &QueryKey, edges: &[(EdgeId, &str)], left: i64) {
        let mut names = StableNames::new(population);
        let start = left.saturating_add(query.min_gap);
        for (edge, value) in edges.iter().filter(|(edge, _)| query.edges.contains(edge)) {
            let name = names.operand(population.parts().edges[*edge].right);
            let subject = UnjoinedPartner::Untimed.subject(&name, Some(&value_key(value)));
            // `NEXT` looks only behind the request.
            let end = if query.kind == OperatorKind::Next { start + 1 } else { start };
            self.record_possible_loss(population, subject, [start, end], false);
        }
    }
}
