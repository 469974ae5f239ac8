//! A *region*: the queries of a shape that one right row satisfies, described without listing them.

use super::rows::Allowance;
use crate::collections::kd_tree::Corners;
use crate::collections::point_sets::PointSet;
use crate::plan::absences::shapes::Shape;
use crate::plan::conditions::{Coordinates, Form, PairTest, VariantEvaluator};
use crate::plan::patterns::measures::{Measure, Reach};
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

/// The queries whose `WHERE` holds, and those for which it may be unknown, with the error.
pub(super) type Outcomes<'r> = (Option<Region<'r>>, Option<(Region<'r>, Arc<str>)>);

impl<'r> Region<'r> {
    /// Evaluates the condition of a shape for the inputs `texts`, among the queries that `block_point` reaches. Returns
    /// `None` if the allowance runs out.
    #[inline]
    pub(super) fn of_condition(
        shape: &'r Shape,
        block_point: &Reach,
        texts: &[&'r str],
        is_next: bool,
        allowance: &mut Allowance,
    ) -> Option<Outcomes<'r>> {
        let Some(form) = &shape.form else { return Some((Some(block_point.clone().into()), None)) };
        if let Some(terms) = &shape.terms {
            let mut test = terms.test(texts);
            // An absence also needs the conditions that are unknown, which filters do not report.
            if is_next {
                allowance.0 -= test.preselect(allowance.0);
            }
            let test = Rc::new(test);
            let region =
                |admits_unknown| Region { point: block_point.clone(), terms: Some((test.clone(), admits_unknown)) };
            return Some((Some(region(false)), (!is_next).then(|| (region(true), Arc::default()))));
        }
        let region = |measures: Coordinates| {
            let mut point = block_point.clone();
            point.restrict(shape.first_condition_axis(), measures.into_iter().map(Measure::UpTo));
            Region::from(point)
        };
        let evaluated = form.evaluate(texts, &mut allowance.0)?;
        let unknown = evaluated.unknown.filter(|_| !is_next).map(|(measures, error)| (region(measures), error));
        Some((evaluated.measures.map(region), unknown))
    }

    /// Returns true only if one of the regions has all queries of the shape.
    pub(super) fn any_covers(regions: &[Region<'_>], shape: &Shape) -> bool {
        regions.iter().any(|region| region.terms.is_none() && region.point.reaches_all(shape.members.corners()))
    }

    /// Returns false only if the region has no query in a box. The answer for a single point is exact.
    pub(super) fn may_meet(&self, corners: Corners<'_>, allowance: &mut Allowance) -> bool {
        self.point.may_reach(corners) && self.decide_terms(corners, allowance) != Some(false)
    }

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
