//! The limits on the work and the output of one document, and the budgets that divide them among plans.
//!
//! The budgets are created before the candidates are known, so allowances depend on the number of all plans.

use crate::error::TransformError;
use sardonyx_index::budget::Budget;

/// The limits for all transformations of one document together.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// In the units that [`TransformError::CostLimit`] describes.
    pub cost: u64,
    pub output_bytes: u64,
}

impl Limits {
    /// Divides the limits evenly among several documents.
    pub fn shared_by(self, documents: u64) -> Limits {
        Limits { cost: self.cost / documents.max(1), output_bytes: self.output_bytes / documents.max(1) }
    }
}

/// The remaining [`Limits`] of a document, from which each plan gets an allowance.
pub(super) struct Budgets {
    pub(super) cost: Budget,
    pub(super) output: Budget,
    limits: Limits,
    plans: usize,
}

impl Budgets {
    pub(super) fn new(limits: Limits, plans: usize) -> Budgets {
        Budgets {
            cost: Budget::new(limits.cost, plans),
            output: Budget::new(limits.output_bytes, plans),
            limits,
            plans,
        }
    }

    /// Starts the first round of a segment with the cost that its filters have left. Allowances of the whole limit
    /// would let expensive plans spend that remainder before the cheap plans have had their turn.
    pub(super) fn divide_remaining_cost(&mut self) {
        self.cost = Budget::new(self.cost.left(), self.plans);
    }

    /// Replaces the allowance in an error with the limit of the whole document, which the user has configured.
    pub(super) fn with_document_limit(&self, error: TransformError) -> TransformError {
        match error {
            TransformError::CostLimit { .. } => TransformError::CostLimit { limit: self.limits.cost },
            TransformError::OutputLimit { .. } => TransformError::OutputLimit { limit: self.limits.output_bytes },
            dynamic @ TransformError::Dynamic { .. } => dynamic,
        }
    }
}
