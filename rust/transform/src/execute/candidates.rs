//! Completes the list of plans that must run on a document.
//!
//! The derived filters find the plans whose selecting expressions may return an item or fail. A query can also fail in
//! its skeleton, so each distinct fallible skeleton is evaluated here, once for all plans that share it.

use super::Execution;
use crate::plan::conditions::{ConditionId, ConditionKind};
use crate::segment::PlanId;
use sardonyx_index::budget::Budget;
use sardonyx_query::library::Meter;

/// The cost that checking a skeleton may take for each plan that it can save.
const SKELETON_COST_LIMIT: u64 = 1_000;

impl Execution<'_> {
    /// Returns the plans that may have a result or fail, sorted and without duplicates.
    pub(crate) fn candidates(&mut self) -> Vec<PlanId> {
        let mut budget = Budget::new(self.cost_limit, 1);
        let mut candidates = self.segment.candidates(self.document, &mut budget);
        self.settled_cost += budget.limit() - budget.left();
        self.add_failing_plans(&mut candidates);
        candidates
    }

    /// Adds the plans whose skeletons may fail on the document, and keeps `candidates` sorted.
    pub(crate) fn add_failing_plans(&mut self, candidates: &mut Vec<PlanId>) {
        let segment = self.segment;
        let before = candidates.len();
        for (condition, plans) in &segment.skeleton_checks {
            if self.skeleton_fails(*condition, plans.len() as u64) {
                candidates.extend_from_slice(plans);
            }
        }
        if candidates.len() > before {
            candidates.sort_unstable();
            candidates.dedup();
        }
    }

    fn skeleton_fails(&mut self, condition: ConditionId, plan_count: u64) -> bool {
        let ConditionKind::Fails(residual) = &self.operators.condition(condition).kind else { return false };
        self.settled_cost += self.evaluator.take_cost();
        // A skeleton that exceeds this small limit counts as failing, so its plans run and find out.
        let limit = (SKELETON_COST_LIMIT * plan_count).min(self.cost_limit / 16).max(SKELETON_COST_LIMIT);
        let plan_meter = self.evaluator.replace_meter(Meter::new(limit));
        let fails = self.evaluator.result(residual, false).is_err();
        self.settled_cost += self.evaluator.replace_meter(plan_meter).cost;
        fails
    }
}
