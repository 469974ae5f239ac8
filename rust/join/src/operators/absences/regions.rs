//! A *region*: the queries of a shape that one right row satisfies, described without listing them.

use super::rows::Allowance;
use crate::collections::kd_tree::Corners;
use crate::collections::point_sets::PointSet;
use crate::plan::conditions::{Form, PairTest, VariantEvaluator};
use crate::plan::patterns::measures::Reach;
use std::rc::Rc;
use std::sync::Arc;

/// The queries that a point reaches and, in a shape with a family of conditions, whose terms hold.
#[derive(Clone)]
pub(super) struct Region<'r> {
    pub(super) point: Reach,
    /// The test of the terms, and whether a term with an error counts as true.
    pub(super) terms: Option<(Rc<PairTest<'r>>, bool)>,
}

impl From<Reach> for Region<'_> {
    fn from(point: Reach) -> Self {
        Region { point, terms: None }
    }
}

/// An evaluation that exceeds the allowance uses it up, so that the charge for its search fails.
fn evaluator(allowance: &mut Allowance) -> impl VariantEvaluator {
    |_, form: &Form, values: &[&str]| form.evaluate(values, &mut allowance.0)
}

impl Region<'_> {
    /// Returns whether the terms hold for all queries in a box or for none; see [`PairTest::decide`].
    #[inline]
    pub(super) fn decide_terms(&self, corners: Corners<'_>, allowance: &mut Allowance) -> Option<bool> {
        let Some((test, admits_unknown)) = &self.terms else { return Some(true) };
        allowance.charge(1)?;
        test.decide(corners, *admits_unknown, &mut evaluator(allowance))
    }

    /// See [`PairTest::satisfied`].
    pub(super) fn satisfied_terms(&self, corners: Corners<'_>, allowance: &mut Allowance) -> PointSet {
        let Some((test, _)) = &self.terms else { return PointSet::constant(true) };
        test.satisfied(corners, &mut evaluator(allowance))
    }

    /// Returns the first error among the terms of the query at a point.
    pub(super) fn term_error(&self, point: &[i64], allowance: &mut Allowance) -> Option<Arc<str>> {
        let (test, _) = self.terms.as_ref()?;
        test.error_at(point, &mut evaluator(allowance))
    }
}
