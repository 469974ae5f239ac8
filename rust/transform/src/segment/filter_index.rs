//! The index of derived filters, which finds the candidate plans for a document.
//!
//! The filters are stored in an ordinary segment of the crate `index`. The id of each filter is the id of its plan,
//! followed by a space and the filter's position within the plan.

use super::PlanId;
use super::unselective::Fingerprint;
use crate::filters::DerivedFilter;
use sardonyx_document::Document;
use sardonyx_index::matcher::{Inverted, Settings};
use sardonyx_index::population::PopulationSegment as _;
use sardonyx_index::{SegmentBuilder, Snapshot};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use std::sync::Arc;

/// The budget for finding the candidates of one document grows with the number of filters, within these bounds. A plan
/// whose filter remains undecided is a candidate.
const COST_PER_FILTER: u64 = 2_000;
const MIN_COST_LIMIT: u64 = 1_000_000;
const MAX_COST_LIMIT: u64 = 20_000_000;

#[derive(Debug, Default)]
pub(super) struct FilterIndexBuilder {
    filters: SegmentBuilder,
}

impl FilterIndexBuilder {
    pub(super) fn symbols(&mut self) -> &mut Symbols {
        self.filters.symbols()
    }

    /// Adds the derived filters of a plan. Returns `false` if the index is full; the plan must then run on every
    /// document.
    pub(super) fn add(&mut self, plan: PlanId, filters: &[DerivedFilter]) -> bool {
        filters.iter().enumerate().all(|(number, filter)| {
            let id = format!("{plan} {number}");
            self.filters.insert(&id, None, &filter.cells, filter.query().root, &filter.constants).is_ok()
        })
    }

    pub(super) fn finish(self) -> FilterIndex {
        let segment = self.filters.freeze();
        let plan_of =
            |id: &str| id.split(' ').next().and_then(|plan| plan.parse().ok()).expect("ids begin with a plan");
        let plans = (0..segment.subscription_count()).map(|number| plan_of(segment.id(number))).collect();
        let cost_limit =
            (COST_PER_FILTER * u64::from(segment.subscription_count())).clamp(MIN_COST_LIMIT, MAX_COST_LIMIT);
        let matcher = Inverted::new(Settings { cost_limit, ..Settings::default() });
        FilterIndex { plans, filters: sardonyx_index::Population::of(segment).snapshot(), matcher }
    }
}

/// The immutable index of the derived filters of one segment's plans.
#[derive(Debug, Default)]
pub(super) struct FilterIndex {
    filters: Arc<Snapshot>,
    matcher: Inverted,
    /// The plan of each filter, by the filter's number in the index.
    plans: Vec<PlanId>,
}

impl FilterIndex {
    /// Appends the plans whose filters match the document or are undecided. A plan may be appended several times.
    /// Returns the cost.
    pub(super) fn find(&self, document: &Document, candidates: &mut Vec<PlanId>) -> u64 {
        if self.plans.is_empty() {
            return 0;
        }
        let mut worker = self.matcher.worker(&self.filters);
        let mut cost_left = self.matcher.settings().cost_limit;
        let matches = self.matcher.match_within(&mut worker, &self.filters, document, None, &mut cost_left);
        self.matcher.give_back(worker);
        let undecided = matches.failures.iter().map(|failure| failure.subscription);
        let numbers = matches.iter().map(|(_, number)| number).chain(undecided);
        candidates.extend(numbers.map(|number| self.plans[number as usize]));
        self.matcher.settings().cost_limit - cost_left
    }

    /// Returns the plan and fingerprint of each filter that the index must evaluate row by row, sorted.
    pub(super) fn row_wise(&self) -> Vec<(PlanId, Fingerprint)> {
        let Some(entry) = self.filters.segments.first() else { return Vec::new() };
        let (segment, view, mut constants, mut fingerprints) =
            (&entry.segment, entry.segment.view(), Vec::new(), Vec::new());
        for signature in (0..view.signature_count()).map(|number| view.signature(number)) {
            let Some(key) = segment.row_wise_key(&signature) else { continue };
            for row in signature.rows.clone() {
                view.constants(&signature, row, &mut constants);
                for group in segment.unselective_groups_of(&key, &signature, row) {
                    let fingerprint = Fingerprint::of_row(group, &constants);
                    fingerprints
                        .extend(view.subscriptions_of(row).map(|number| (self.plans[number as usize], fingerprint)));
                }
            }
        }
        fingerprints.sort_unstable();
        fingerprints
    }

    /// Returns the filters of a plan as XPath, for explanations.
    pub(super) fn texts(&self, plan: PlanId) -> Vec<String> {
        let Some(entry) = self.filters.segments.first() else { return Vec::new() };
        let numbers = (0..self.plans.len() as u32).filter(|number| self.plans[*number as usize] == plan);
        let mut numbers: Vec<u32> = numbers.collect();
        // Sorting by length first gives the numeric order of the ids, in which the filters were added.
        numbers.sort_by_key(|number| (entry.segment.id(*number).len(), entry.segment.id(*number)));
        let text = |number: u32| {
            let filter = entry.segment.view().filter(number);
            query_text(filter.query(), &filter.constants, entry.segment.symbols(), None)
        };
        numbers.into_iter().map(text).collect()
    }
}
