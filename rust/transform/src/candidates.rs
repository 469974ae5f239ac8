//! The plans that a document may have something for: their filters, in an index like that of any others.

use super::forms::Form;
use super::necessary::NecessaryFilter;
use super::segment::PlanId;
use sardonyx_document::Document;
use sardonyx_index::matcher::{Inverted, Settings};
use sardonyx_index::population::PopulationSegment as _;
use sardonyx_index::{SegmentBuilder, Snapshot};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use std::sync::Arc;

/// Most that finding candidates may cost on a document: a plan whose filters cost more is one.
const COST_LIMIT: u64 = 1_000_000;

/// Filters of plans under construction.
#[derive(Debug, Default)]
pub(super) struct CandidatesBuilder {
    filters: SegmentBuilder,
}

impl CandidatesBuilder {
    pub(super) fn symbols(&mut self) -> &mut Symbols {
        self.filters.symbols()
    }

    /// Adds the filters of a plan, one of which a document satisfies if the plan gives anything; false if there are too
    /// many for an index.
    pub(super) fn add(&mut self, plan: PlanId, filters: &[NecessaryFilter]) -> bool {
        filters.iter().enumerate().all(|(number, filter)| {
            let id = format!("{plan} {number}");
            self.filters.insert(&id, None, &filter.cells, filter.query().root, &filter.constants).is_ok()
        })
    }

    pub(super) fn finish(self) -> Candidates {
        let segment = self.filters.freeze();
        let plan_of =
            |id: &str| id.split(' ').next().and_then(|plan| plan.parse().ok()).expect("ids begin with a plan");
        let plans = (0..segment.subscription_count()).map(|number| plan_of(segment.id(number))).collect();
        let matcher = Inverted::new(Settings { cost_limit: COST_LIMIT, ..Settings::default() });
        Candidates { plans, filters: sardonyx_index::Population::of(segment).snapshot(), matcher }
    }
}

/// The filters of all plans.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    filters: Arc<Snapshot>,
    matcher: Inverted,
    /// By the number of the filter.
    plans: Vec<PlanId>,
}

impl Candidates {
    /// Adds the plans that a document may have something for.
    pub(super) fn find(&self, document: &Document, candidates: &mut Vec<PlanId>) {
        if self.plans.is_empty() {
            return;
        }
        let mut worker = self.matcher.worker(&self.filters);
        let matches = self.matcher.match_document(&mut worker, &self.filters, document, None);
        self.matcher.give_back(worker);
        let undecided = matches.failures.iter().map(|failure| failure.subscription);
        let numbers = matches.iter().map(|(_, number)| number).chain(undecided);
        candidates.extend(numbers.map(|number| self.plans[number as usize]));
    }

    /// The forms of the filters that the index evaluates row by row, with their plans; sorted.
    pub(super) fn row_wise(&self) -> Vec<(PlanId, Form)> {
        let Some(part) = self.filters.segments.first() else { return Vec::new() };
        let (segment, view, mut constants, mut found) = (&part.segment, part.segment.view(), Vec::new(), Vec::new());
        for signature in (0..view.signature_count()).map(|number| view.signature(number)) {
            let Some(key) = segment.row_wise_key(&signature) else { continue };
            for row in signature.rows.clone() {
                view.constants(&signature, row, &mut constants);
                for group in segment.unselective_groups_of(&key, &signature, row) {
                    let form = Form::of_row(group, &constants);
                    found.extend(view.subscriptions_of(row).map(|number| (self.plans[number as usize], form)));
                }
            }
        }
        found.sort_unstable();
        found
    }

    /// The filters of a plan as text.
    pub(super) fn texts(&self, plan: PlanId) -> Vec<String> {
        let Some(part) = self.filters.segments.first() else { return Vec::new() };
        let own = (0..self.plans.len() as u32).filter(|number| self.plans[*number as usize] == plan);
        let mut own: Vec<u32> = own.collect();
        // In the order in which they were added.
        own.sort_by_key(|number| (part.segment.id(*number).len(), part.segment.id(*number)));
        let text = |number: u32| {
            let filter = part.segment.view().filter(number);
            query_text(filter.query(), &filter.constants, part.segment.symbols(), None)
        };
        own.into_iter().map(text).collect()
    }
}
