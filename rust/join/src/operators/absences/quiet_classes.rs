//! Finds the due results of a quiet class once for each of its groups, without listing the queries that are open.
//!
//! The points of a case (`cases.rs`) are translated into a formula over the axes of the class.
//!
//! For 3,000 alarms on unpaid orders, each with its own amount and quiet period, listing costs over 100 times as much.

use super::AbsenceOperator;
use super::cases::{Case, RowMatch};
use super::equal_pairs::outputs_its_key;
use super::fire::{DueResult, RESULT_COST, WatchVerdict};
use super::regions::Region;
use super::rows::Allowance;
use super::watches::Watch;
use crate::collections::kd_tree::Corners;
use crate::collections::point_sets::PointSet;
use crate::ids::{TupleId, ValueId};
use crate::plan::absences::member_tree::{FIRST_BOUND_AXIS, MIN_GAP_AXIS, VERSION_AXIS, WINDOW_AXIS};
use crate::plan::absences::shapes::Shape;
use crate::plan::parts::QueryId;
use crate::plan::patterns::measures::Reach;
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use crate::plan::quiet::classes::{QuietClass, QuietId, axes};
use crate::plan::quiet::members::{Audience, MemberSubset};
use crate::state::uncertainty::possible_losses::UnjoinedPartner;
use smallvec::SmallVec;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The cost of adding one right row to the formula of a group.
const MATCH_COST: u64 = 20;
/// With more right rows than this for each query, counted once for each group, listing the open queries is cheaper.
const MATCHES_PER_QUERY: usize = 4;
/// The formula of an audience has at most this many rows that settle members, and as many rivals.
const MAX_PARTS: usize = 32;

/// The members of a quiet group that get the same result of a case.
struct DueAudience {
    group: QuietId,
    /// Any query of the group.
    query: QueryId,
    audience: Audience,
    is_tied: bool,
}

/// The translation from the axes of a shape to the axes of its quiet class.
struct ClassAxes<'p> {
    population: &'p Population,
    class: &'p QuietClass,
    /// The axis in the class for each bound of the shape.
    bounds: SmallVec<usize, 4>,
}

impl<'p> ClassAxes<'p> {
    fn new(population: &'p Population, class: &'p QuietClass, shape: &Shape) -> ClassAxes<'p> {
        let key = &population.queries()[shape.members.any_item().query].key;
        let bounds = [true, false].into_iter().flat_map(|is_left| key.bounds_of(is_left));
        let positions = bounds.filter_map(|bound| class.dimensions.iter().position(|other| *other == bound.dimension));
        ClassAxes { population, class, bounds: positions.map(|position| axes::FIRST_BOUND + position).collect() }
    }

    /// The members that a point of the shape reaches.
    fn reached_by(&self, Reach { limits: point, sets }: &Reach) -> PointSet {
        let sets = sets
            .iter()
            .map(|(axis, set)| PointSet::Among { axis: self.bounds[axis - FIRST_BOUND_AXIS] as u32, set: set.clone() });
        let (measures, of_condition) = point[FIRST_BOUND_AXIS..].split_at(self.bounds.len());
        let limits = [(axes::VERSION, point[VERSION_AXIS]), (axes::MIN_GAP, point[MIN_GAP_AXIS])];
        let limits = limits.into_iter().chain(self.bounds.iter().copied().zip(measures.iter().copied()));
        PointSet::intersection(limits.map(|(axis, limit)| PointSet::range(axis, i64::MIN..=limit)).chain(sets).chain([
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
        let mut members_of = |region: &Region<'_>| {
            PointSet::intersection([self.reached_by(&region.point), region.satisfied_terms(group, allowance)])
        };
        let reached = match &row_match.satisfied {
            _ if is_next => self.reached_by(&row_match.block_point),
            Some(region) => members_of(region),
            None => return PointSet::constant(false),
        };
        PointSet::intersection(row_match.twins.iter().map(|twin| !members_of(twin)).chain([reached]))
    }

    /// The union of [`Self::settled_by`] for some rows. Returns `None` if that has too many parts.
    fn settled_by_any<'m>(
        &self,
        matches: impl Iterator<Item = &'m RowMatch<'m>>,
        is_next: bool,
        group: Corners<'_>,
        allowance: &mut Allowance,
    ) -> Option<PointSet> {
        let mut parts: Vec<PointSet> = Vec::new();
        for row_match in matches {
            allowance.charge(MATCH_COST + parts.len() as u64)?;
            let settled = self.settled_by(row_match, is_next, group, allowance).simplified(group);
            if !parts.iter().any(|part| part.includes(&settled)) {
                parts.retain(|part| !settled.includes(part));
                (parts.len() < MAX_PARTS).then(|| parts.push(settled))?;
            }
        }
        Some(PointSet::union(parts))
    }

    /// Returns the members of these `versions` whose absence is due after `elapsed`, or else whose `NEXT` pairs with the
    /// row that has satisfied `partner`. Errors in `WHERE` count as false. Returns `None` if listing the open queries is
    /// cheaper, or if the allowance runs out.
    fn due_audiences(
        &self,
        case: &mut Case<'_>,
        (elapsed, partner): (i64, Option<&Region<'_>>),
        versions: RangeInclusive<u64>,
        is_rival: impl Fn(&RowMatch<'_>) -> bool,
    ) -> Option<Vec<DueAudience>> {
        let (population, is_next, mut cost) = (self.population, partner.is_some(), 0);
        let of_time =
            partner.map_or(PointSet::range(axes::WINDOW, elapsed..=elapsed), |region| self.reached_by(&region.point));
        let (members, matches) = (self.class.all_members(population), case.matches);
        let is_affordable = |groups: usize| groups * matches.len() <= MATCHES_PER_QUERY * self.class.query_count;
        let whole_class = members.corners().filter(|_| is_affordable(1))?;
        let settles = |other: &&RowMatch<'_>| if is_next { other.gap < elapsed } else { !other.is_near_miss };
        // The terms of a family are known only for one group, since groups differ in their variants.
        let has_terms = !is_next && self.class.terms.is_some();
        let mut wanted = vec![self.reached_by(&case.left_point), of_time];
        if !has_terms {
            wanted.push(!self.settled_by_any(matches.iter().filter(settles), is_next, whole_class, case.allowance)?);
        }
        let wanted = PointSet::intersection(wanted).simplified(whole_class);
        let groups = population.find_quiet_groups(&members, |corners| {
            cost += 1;
            wanted.decide(corners) != Some(false)
                && partner.is_none_or(|region| region.decide_terms(corners, case.allowance) != Some(false))
        });
        is_affordable(groups.len()).then_some(())?;
        let mut found = Vec::new();
        for (group, query) in groups {
            let tree = population.quiet_groups.get(group)?.tree(population);
            let mut open = vec![wanted.clone()];
            open.extend(partner.map(|region| region.satisfied_terms(tree.corners(), case.allowance)));
            if has_terms {
                open.push(!self.settled_by_any(
                    matches.iter().filter(settles),
                    is_next,
                    tree.corners(),
                    case.allowance,
                )?);
            }
            let rivals = matches.iter().filter(|other| other.error.is_none() && is_rival(other));
            let tied = self.settled_by_any(rivals, is_next, tree.corners(), case.allowance)?;
            let open = PointSet::intersection(open).simplified(tree.corners());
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

impl AbsenceOperator<'_> {
    /// Adds the results for all open members of a quiet class at once. `row_match` is the partner of `NEXT`. Returns false,
    /// and adds nothing, if the members must be listed: because that is cheaper, because they report silences, or because
    /// their failures or uncertainties may differ. Returns `None` if the allowance runs out.
    pub(super) fn add_shared_results(
        &self,
        population: &Population,
        case: &mut Case<'_>,
        watch: &Watch,
        row_match: Option<&RowMatch<'_>>,
        elapsed: i64,
        verdict: &mut WatchVerdict,
    ) -> Option<bool> {
        let Some(row) = case.row.filter(|_| case.shape.members.root().count() > 1) else { return Some(false) };
        let member = case.shape.members.any_item();
        let (query, left) = (&population.queries()[member.query], &self.state.tuples[watch.left]);
        let Some(class) = query.quiet_class().map(|id| population.quiet_groups.class(id)) else { return Some(false) };
        let (right, key) =
            (row_match.map(|row_match| watch.partners[row_match.partner].tuple), case.shape.left.key(row));
        if !self.state.shares_quiet_class(class)
            || query.key.reports_silences()
            || case.shape.left.mention_position.is_some()
            || (self.watches.pair_marks.is_some() && !outputs_its_key(population, &query.key))
            || self.may_lack_partner(population, case, watch, &query.key, (key, right))
            || (right.is_none() && self.is_open_date(population, case, watch, elapsed))
        {
            return Some(false);
        }
        if let Some(bucket) = &self.state.partition
            && !bucket.decides((member.query, false), Some(key), &self.state.values, watch.due)
        {
            return Some(true);
        }
        let audiences = ClassAxes::new(population, class, case.shape).due_audiences(
            case,
            (elapsed, row_match.and_then(|row_match| row_match.satisfied.as_ref())),
            right.map_or(0, |id| self.state.tuples[id].since).max(left.since)..=left.version,
            |candidate| self.is_rival(watch, row_match, candidate),
        );
        let Some(audiences) = audiences else { return Some(false) };
        let mut groups = audiences.iter().filter_map(|due| population.quiet_groups.get(due.group));
        let may_fail_twice = query.may_repeat && groups.any(|group| group.may_fail(self.state.settings.results));
        if may_fail_twice || case.matches.iter().any(RowMatch::has_raised_error) {
            return Some(false);
        }
        case.allowance.charge(RESULT_COST * audiences.len() as u64)?;
        let nodes = self.output_nodes(&query.key, case, watch, row, row_match);
        verdict.shared.extend(audiences.into_iter().map(|DueAudience { group, query, audience, is_tied }| {
            let due_result = DueResult::shared(query, right, nodes.clone(), key, is_tied);
            (due_result, Arc::new((group, audience)))
        }));
        Some(true)
    }

    /// Returns false only if no lost, late or unreadable document affects a query in the shape of `query`.
    fn may_lack_partner(
        &self,
        population: &Population,
        case: &Case<'_>,
        watch: &Watch,
        query: &QueryKey,
        (key, right): (&[ValueId], Option<TupleId>),
    ) -> bool {
        if case.matches.iter().any(RowMatch::is_late_request) {
            return true;
        }
        if self.state.possible_losses.is_empty() {
            return false;
        }
        let times = self.state.tuples[watch.left].time.saturating_add(case.shape.min_gap().min(1))..=watch.due;
        let finds_doubts = |id| population.parts().pattern_nodes[id].has_doubt_filter;
        let may_lack_reply = || {
            (case.shape.right.measure_count() > 0 && case.shape.right.pattern_nodes().any(finds_doubts))
                || self.state.has_doubt(population, case.shape, query, key, times.clone(), 0)
        };
        case.shape.right.pattern_nodes().any(|id| population.is_split(id))
            || self.has_unjoined_partner(population, case, UnjoinedPartner::Late, &[], &times)
            || self.has_unjoined_partner(population, case, UnjoinedPartner::Untimed, &[], &times)
            || self.state.may_lack_derived(population, query.right, &times)
            || self.possible_loss_of(population, case, watch, None, watch.due).is_some()
            || (right.is_none() && may_lack_reply())
    }
}
