//! Finds the due results of a quiet class once for each of its groups, without listing the queries that are open.
//!
//! The points of a case (`cases.rs`) are translated into a formula over the axes of the class.

use super::cases::{Case, RowMatch};
use super::regions::Region;
use super::rows::Allowance;
use crate::collections::kd_tree::Corners;
use crate::collections::point_sets::PointSet;
use crate::plan::absences::member_tree::{FIRST_BOUND_AXIS, MIN_GAP_AXIS, VERSION_AXIS, WINDOW_AXIS};
use crate::plan::absences::shapes::Shape;
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use crate::plan::quiet::classes::{QuietClass, QuietId, axes};
use crate::plan::quiet::members::{Audience, MemberSubset};
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// The cost of adding one right row to the formula of a group.
const MATCH_COST: u64 = 20;

/// The members of a quiet group that get the same result of a case.
pub(super) struct DueAudience {
    pub(super) group: QuietId,
    /// Any query of the group.
    pub(super) query: QueryId,
    pub(super) audience: Audience,
    pub(super) is_tied: bool,
}

/// The translation from the axes of a shape to those of its quiet class.
pub(super) struct ClassAxes<'p> {
    population: &'p Population,
    class: &'p QuietClass,
    /// The axis in the class for each bound of the shape.
    bounds: SmallVec<[usize; 4]>,
}

impl<'p> ClassAxes<'p> {
    pub(super) fn new(population: &'p Population, class: &'p QuietClass, shape: &Shape) -> ClassAxes<'p> {
        let key = &population.queries()[shape.members.any_item().query].key;
        let bounds = [true, false].into_iter().flat_map(|is_left| key.bounds_of(is_left));
        let positions = bounds.filter_map(|bound| class.dimensions.iter().position(|other| *other == bound.dimension));
        ClassAxes { population, class, bounds: positions.map(|position| axes::FIRST_BOUND + position).collect() }
    }

    /// The members that a point of the shape reaches.
    fn reached_by(&self, point: &[i64]) -> PointSet {
        let (measures, of_condition) = point[FIRST_BOUND_AXIS..].split_at(self.bounds.len());
        let limits = [(axes::VERSION, point[VERSION_AXIS]), (axes::MIN_GAP, point[MIN_GAP_AXIS])];
        let limits = limits.into_iter().chain(self.bounds.iter().copied().zip(measures.iter().copied()));
        PointSet::intersection(limits.map(|(axis, limit)| PointSet::range(axis, i64::MIN..=limit)).chain([
            PointSet::range(axes::WINDOW, !point[WINDOW_AXIS]..=i64::MAX),
            PointSet::below(self.class.first_condition_axis(), of_condition),
        ]))
    }

    /// The members that a right row settles, in the group with this bounding box.
    fn settled_by(
        &self,
        row_match: &RowMatch<'_>,
        is_next: bool,
        group: Corners<'_>,
        allowance: &mut Allowance,
    ) -> PointSet {
        let reached = match &row_match.satisfied {
            _ if is_next => self.reached_by(&row_match.block_point),
            Some(region) => {
                PointSet::intersection([self.reached_by(&region.point), region.satisfied_terms(group, allowance)])
            }
            None => return PointSet::constant(false),
        };
        PointSet::intersection(row_match.twins.iter().map(|twin| !self.reached_by(twin)).chain([reached]))
    }

    /// Returns the members of these `versions` whose absence is due after `elapsed`, or else whose `NEXT` pairs with the
    /// row that has satisfied `partner`. Errors in `WHERE` count as false. Returns `None` if the allowance runs out.
    pub(super) fn due_audiences(
        &self,
        case: &mut Case<'_>,
        (elapsed, partner): (i64, Option<&Region<'_>>),
        versions: RangeInclusive<u64>,
        is_rival: impl Fn(&RowMatch<'_>) -> bool,
    ) -> Option<Vec<DueAudience>> {
        let (population, is_next, mut cost) = (self.population, partner.is_some(), 0);
        let of_time =
            partner.map_or(PointSet::range(axes::WINDOW, elapsed..=elapsed), |region| self.reached_by(&region.point));
        let steps = case.steps.map(|steps| steps.on_axis(axes::STEP));
        let wanted = PointSet::intersection([self.reached_by(&case.left_point), of_time].into_iter().chain(steps));
        let groups = population.find_quiet_groups(&self.class.all_members(population), |corners| {
            cost += 1;
            wanted.decide(corners) != Some(false)
                && partner.is_none_or(|region| region.decide_terms(corners, case.allowance) != Some(false))
        });
        let mut found = Vec::new();
        for (group, query) in groups {
            case.allowance.charge(MATCH_COST * case.matches.len() as u64)?;
            let tree = population.quiet_groups.get(group)?.tree(population);
            let (mut open, mut rivals) = (vec![wanted.clone()], Vec::new());
            open.extend(partner.map(|region| region.satisfied_terms(tree.corners(), case.allowance)));
            for other in case.matches.iter().filter(|other| other.error.is_none()) {
                let settles = if is_next { other.gap < elapsed } else { !other.is_near_miss };
                if settles {
                    open.push(!self.settled_by(other, is_next, tree.corners(), case.allowance));
                } else if is_rival(other) {
                    rivals.push(self.settled_by(other, is_next, tree.corners(), case.allowance));
                }
            }
            let (open, tied) = (PointSet::intersection(open).simplified(tree.corners()), PointSet::union(rivals));
            for (is_tied, part) in [(false, !tied.clone()), (true, tied)] {
                let Some(audience) =
                    Audience::new(tree, versions.clone(), &PointSet::intersection([open.clone(), part]))
                else {
                    continue;
                };
                let has_member = MemberSubset::all(tree).any(|corners| {
                    cost += 1;
                    audience.decide(corners) != Some(false)
                });
                found.extend(has_member.then_some(DueAudience { group, query, audience, is_tied }));
            }
        }
        case.allowance.charge(cost).map(|()| found)
    }
}
