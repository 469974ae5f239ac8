//! Summarises the partial matches that the tuples of a hot key could form, without forming them.
//!
//! The summaries use the operands of the partial matches, so the last step of a chain can test them like stored tuples.

use super::summaries::TupleSummary;
use crate::plan::conditions::ValueSummary;
use crate::plan::pairs::last_steps::{LastStep, Origin};
use crate::plan::patterns::measures::Measure;

impl TupleSummary {
    /// Starts the summary of all possible partial matches before a last step. Each origin must then be added.
    pub(crate) fn before(step: &LastStep) -> TupleSummary {
        let measures = step.step_measures.iter().map(|operand| (*operand, Measure::ALL)).collect();
        // The count is unknown. With a count of 1, tests would leave the thresholds to the join.
        TupleSummary { earliest: i64::MIN, count: 2, measures, ..TupleSummary::empty() }
    }

    pub(crate) fn add_origin(&mut self, origin: &Origin, tuples: &TupleSummary) {
        self.latest = self.latest.max(tuples.latest);
        self.has_unsummarised |= tuples.has_unsummarised;
        for (input, original) in origin.inputs.iter().copied() {
            if let Some(values) = tuples.values_of(original) {
                self.add_values(input, values);
            }
        }
    }

    /// Adds an origin of whose tuples only the `latest` possible timestamp is known.
    pub(crate) fn add_unknown_origin(&mut self, origin: &Origin, latest: i64) {
        self.latest = self.latest.max(latest);
        origin.inputs.iter().for_each(|(input, _)| self.add_values(*input, &ValueSummary::unknown()));
    }
}

/// Presents the tuples of one origin as the partial matches that could contain them.
#[derive(Clone, Copy)]
pub(crate) struct OriginView<'v> {
    pub(crate) origin: &'v Origin,
    /// The summary of all possible partial matches, which supplies the values of the other origins.
    pub(crate) all: &'v TupleSummary,
    /// Whether only the partial matches with the timestamp of the origin's tuple count.
    pub(crate) is_latest: bool,
}

impl<'v> OriginView<'v> {
    pub(crate) fn new(origin: &'v Origin, all: &'v TupleSummary) -> OriginView<'v> {
        OriginView { origin, all, is_latest: origin.is_latest }
    }

    pub(crate) fn partial_matches(&self, tuples: &TupleSummary) -> TupleSummary {
        let mut summary = self.all.clone();
        summary.values.retain(|(operand, _)| self.origin.inputs.iter().all(|(input, _)| input != operand));
        summary.add_origin(self.origin, tuples);
        summary.earliest = summary.earliest.max(tuples.earliest);
        if self.is_latest {
            summary.latest = tuples.latest;
        }
        summary
    }
}
