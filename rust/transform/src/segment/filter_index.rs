//! The index of derived filters, which finds the candidate plans for a document.
//!
//! The filters are stored in an ordinary segment of the crate `index`. The id of each filter is the id of its plan,
//! followed by a space and the filter's number within the plan.

use super::PlanId;
use super::unselective::Fingerprint;
use crate::filters::DerivedFilter;
use sardonyx_document::Document;
use sardonyx_index::budget::Budget;
use sardonyx_index::matcher::Inverted;
use sardonyx_index::population::PopulationSegment as _;
use sardonyx_index::statistics::memory::Memory;
use sardonyx_index::{SegmentBuilder, Snapshot};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use std::sync::Arc;

/// The index may spend this much of a document's budget for each filter. A filter that remains undecided counts as
/// matching.
const COST_PER_FILTER: u64 = 8_000;
/// A few filters may spend more, on the work that they share. Beyond this cost for each filter, it is better to run the
/// plans than to risk evaluating a large document twice.
const MAX_COST_PER_FILTER: u64 = 100_000;

/// The numbers of the error filter of a plan's skeleton, and of the error screen of its form. Other filters count from 0.
pub(super) const SKELETON: u8 = 254;
pub(super) const SCREEN: u8 = 255;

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
        filters.iter().zip(0..).all(|(filter, number)| self.add_numbered(plan, number, filter))
    }

    pub(super) fn add_numbered(&mut self, plan: PlanId, number: u8, filter: &DerivedFilter) -> bool {
        let id = format!("{plan} {number}");
        self.filters.insert(&id, None, &filter.cells, filter.query().root, &filter.constants).is_ok()
    }

    pub(super) fn finish(self) -> FilterIndex {
        let segment = self.filters.freeze();
        let parse = |id: &str| id.split_once(' ').and_then(|(plan, number)| plan.parse().ok().zip(number.parse().ok()));
        let (plans, numbers) = (0..segment.subscription_count())
            .map(|number| -> (PlanId, u8) { parse(segment.id(number)).expect("ids have two numbers") })
            .unzip();
        let matcher = Inverted::default();
        FilterIndex { plans, numbers, filters: sardonyx_index::Population::of(segment).snapshot(), matcher }
    }
}

/// The immutable index of the derived filters of one segment's plans.
#[derive(Debug, Default)]
pub(super) struct FilterIndex {
    filters: Arc<Snapshot>,
    matcher: Inverted,
    /// The plan of each filter, by the filter's number in the index.
    plans: Vec<PlanId>,
    /// The number of each filter within its plan.
    numbers: Vec<u8>,
}

impl FilterIndex {
    pub(super) fn memory_bytes(&self) -> usize {
        Memory::of(&self.filters).total() + size_of_val(&*self.plans) + self.numbers.len()
    }

    /// Reports the plan and the number of each filter that matches the document or is undecided, and charges the budget.
    /// At least `reserve` units of the budget remain.
    pub(super) fn find(
        &self,
        document: &Document,
        budget: &mut Budget,
        reserve: u64,
        mut report: impl FnMut(PlanId, u8),
    ) {
        if self.plans.is_empty() {
            return;
        }
        let available = budget.left().saturating_sub(reserve);
        let count = self.plans.len() as u64;
        let cost_limit =
            (budget.left() / 64).clamp(COST_PER_FILTER * count, MAX_COST_PER_FILTER * count).min(available);
        let mut worker = self.matcher.worker(&self.filters);
        let mut cost_left = cost_limit;
        let matches = self.matcher.match_within(&mut worker, &self.filters, document, None, &mut cost_left);
        self.matcher.give_back(worker);
        let undecided = matches.failures.iter().map(|failure| failure.subscription);
        let numbers = matches.iter().map(|(_, number)| number).chain(undecided);
        numbers.for_each(|number| report(self.plans[number as usize], self.numbers[number as usize]));
        budget.charge(cost_limit - cost_left);
    }

    /// Returns the plan and fingerprint of each filter that the index must evaluate row by row, sorted.
    ///
    /// The result filter of a plan with a form depends on the size of its segment, so it gets the fingerprint `of_form`.
    pub(super) fn row_wise(&self, of_form: impl Fn(PlanId) -> Option<Fingerprint>) -> Vec<(PlanId, Fingerprint)> {
        let Some(entry) = self.filters.segments.first() else { return Vec::new() };
        let (segment, view, mut constants, mut fingerprints) =
            (&entry.segment, entry.segment.view(), Vec::new(), Vec::new());
        for signature in view.indexed_signatures() {
            let Some(key) = segment.row_wise_key(&signature) else { continue };
            let look_ups = key.without_form();
            for row in signature.rows.clone() {
                for number in view.subscriptions_of(row) {
                    let (number, written, written_row) = segment.written_row(&signature, row, number);
                    let number = number as usize;
                    view.constants(&written, written_row, &mut constants);
                    let plan = self.plans[number];
                    let form = of_form(plan).filter(|_| self.numbers[number] == 0);
                    for group in
                        segment.unselective_groups_of(if form.is_some() { &look_ups } else { &key }, &signature, row)
                    {
                        fingerprints.push((
                            plan,
                            form.map_or_else(|| Fingerprint::of_row(group, &constants), |form| form.narrowed(group)),
                        ));
                    }
                }
            }
        }
        fingerprints.sort_unstable();
        fingerprints.dedup();
        fingerprints
    }

    /// Returns the filters of a plan as XPath, for explanations, with the screen that is stored under `screen_plan`.
    pub(super) fn texts(&self, plan: PlanId, screen_plan: PlanId) -> Vec<String> {
        let Some(entry) = self.filters.segments.first() else { return Vec::new() };
        let is_wanted =
            |number: usize| self.plans[number] == if self.numbers[number] == SCREEN { screen_plan } else { plan };
        let mut numbers: Vec<u32> = (0..self.plans.len() as u32).filter(|number| is_wanted(*number as usize)).collect();
        numbers.sort_by_key(|number| self.numbers[*number as usize]);
        let text = |number: u32| {
            let filter = entry.segment.view().filter(number);
            query_text(filter.query(), &filter.constants, entry.segment.symbols(), None)
        };
        numbers.into_iter().map(text).collect()
    }
}
