//! Decides which queries of a shape are still open for a left tuple, given its partners.
//!
//! The left tuple is expanded into rows, one for each choice of nodes. A *case* is one left row with the right rows
//! that have the same key. Each row becomes a point that *reaches* the queries whose window, version and bounds it
//! satisfies (`plan/absences/member_tree.rs`). A query is *open* if the left row reaches it and no right row *settles*
//! it. Any right row in the window settles a `NEXT`, whereas an absence also needs its `WHERE` to hold.

use super::AbsenceOperator;
use super::regions::Region;
use super::rows::{Allowance, TupleRow};
use super::watches::Partner;
use crate::collections::kd_tree::Corners;
use crate::ids::ValueId;
use crate::plan::absences::member_tree::{FIRST_BOUND_AXIS, MIN_GAP_AXIS, Point, VERSION_AXIS, WINDOW_AXIS, covers};
use crate::plan::absences::shapes::{Shape, ShapeMember};
use crate::plan::patterns::measures::Reach;
use crate::plan::query::{STRICTLY_LATER, TwinRule, TwinTest};
use crate::state::tuples::tuple::Tuple;
use smallvec::SmallVec;
use std::sync::Arc;

const MATCH_COST: u64 = 10;
/// The allowance that a shape gets even if earlier shapes have used up the limit.
const MIN_ALLOWANCE: u64 = 10_000;

/// A right row with the same key as the left row of its case.
#[derive(Clone)]
pub(super) struct RowMatch<'c> {
    /// The position of the row's tuple among the partners.
    pub(super) partner: usize,
    /// The time from the left tuple to the right tuple, minus the partner's credit.
    pub(super) gap: i64,
    /// `None` if expanding the rows exceeded the allowance.
    pub(super) row: Option<&'c TupleRow>,
    /// Reaches the queries whose window and right block this row satisfies.
    pub(super) block_point: Reach,
    /// The queries whose `WHERE` it satisfies as well. `None` if there are none.
    pub(super) satisfied: Option<Region<'c>>,
    /// The queries for which a twin keeps the row from being a partner (`state/tuples/twins.rs`).
    pub(super) twins: Vec<Region<'c>>,
    /// Whether this is a *near miss*, which came at most `grace` too early, has an `error`, or is a late request. It
    /// settles no query, but makes an absence uncertain.
    pub(super) is_near_miss: bool,
    /// An error in `WHERE`. `satisfied` then has the queries whose condition is not definitely false. In a family,
    /// the text is empty, because each query may have a different error.
    pub(super) error: Option<Arc<str>>,
}

impl RowMatch<'_> {
    /// Whether `WHERE` has raised an error for this row. In a family, only the terms evaluated so far count.
    pub(super) fn has_raised_error(&self) -> bool {
        let terms = self.satisfied.as_ref().and_then(|region| region.terms.as_ref());
        self.error.is_some() && terms.is_none_or(|(test, _)| test.has_error())
    }

    /// Whether this is the near miss of a late reply that is also a request (`late_documents.rs`).
    pub(super) fn is_late_request(&self) -> bool {
        self.is_near_miss && self.error.is_none() && self.gap > 0
    }

    /// Whether this match makes `other` redundant for the queries that both reach.
    pub(super) fn outranks(&self, other: &RowMatch<'_>) -> bool {
        if other.is_late_request() { !self.is_near_miss || self.is_late_request() } else { self.rank() >= other.rank() }
    }

    /// A partner has the rank 2, an error has 1, and any other near miss has 0.
    pub(super) fn rank(&self) -> u8 {
        if self.is_near_miss { u8::from(self.error.is_some()) } else { 2 }
    }
}

/// One left row and its matches. The searches return `None` if they exhaust the allowance.
pub(super) struct Case<'c> {
    pub(super) shape: &'c Shape,
    /// `None` if expanding the rows exceeded the allowance. The case then stands for all queries, which are undecided.
    pub(super) row: Option<&'c TupleRow>,
    /// `row`, and with `sx:mentions` a row for each further key. The matches of all these rows count.
    rows: &'c [TupleRow],
    pub(super) matches: &'c [RowMatch<'c>],
    is_next: bool,
    /// Reaches the queries whose left block the row satisfies.
    pub(super) left_point: Reach,
    pub(super) allowance: &'c mut Allowance,
}

impl Case<'_> {
    /// The keys under which a partner would be found.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[ValueId]> {
        self.rows.iter().map(|row| self.shape.left.key(row))
    }

    /// Visits the open queries that have a window of at least `from`, and are within `limits`. Only the matches that
    /// pass `is_counted` settle queries. `visit` gets a member, its window and its version, and returns the maximum
    /// window for the rest of the search.
    pub(super) fn visit_open(
        &mut self,
        from: i64,
        limits: Option<&Region<'_>>,
        is_counted: impl Fn(&RowMatch<'_>) -> bool,
        mut visit: impl FnMut(ShapeMember, i64, u64) -> i64,
    ) -> Option<()> {
        let mut wanted = Point::from(&self.left_point.limits[..]);
        wanted[WINDOW_AXIS] = !from;
        wanted
            .iter_mut()
            .zip(limits.into_iter().flat_map(|region| &region.point.limits))
            .for_each(|(coordinate, limit)| *coordinate = *limit.min(coordinate));
        let (mut settled, mut partly_settled) = (SmallVec::<&[i64], 4>::new(), Vec::new());
        for row_match in self.matches.iter().filter(|row_match| row_match.row.is_some() && is_counted(row_match)) {
            let region = row_match.satisfied.as_ref().filter(|_| !self.is_next);
            let with_terms = region.filter(|region| region.terms.is_some());
            match if self.is_next { Some(&row_match.block_point) } else { region.map(|region| &region.point) } {
                Some(point) if row_match.twins.is_empty() && with_terms.is_none() && point.sets.is_empty() => {
                    settled.push(&point.limits)
                }
                Some(point) => partly_settled.push((point, &row_match.twins, with_terms)),
                None => {}
            }
        }
        let may_be_open = |corners: Corners<'_>| {
            self.left_point.sets_may_meet(corners)
                && limits.is_none_or(|region| {
                    region.point.sets_may_meet(corners) && region.decide_terms(corners, self.allowance) != Some(false)
                })
                && !partly_settled.iter().any(|(point, twins, with_terms)| {
                    covers(&point.limits, corners.1, &wanted)
                        && point.sets_cover(corners)
                        && !twins.iter().any(|twin| twin.may_meet(corners, self.allowance))
                        && with_terms.is_none_or(|region| region.decide_terms(corners, self.allowance) == Some(true))
                })
        };
        let visit = |member, point: &[i64]| visit(member, !point[WINDOW_AXIS], point[VERSION_AXIS].cast_unsigned());
        let cost = self.shape.members.search_where(&wanted, &settled, may_be_open, visit);
        self.allowance.charge(cost)
    }

    /// Visits the queries with exactly this `window` whose `WHERE` is unknown for a match, each with its version and error.
    pub(super) fn visit_unknown(
        &mut self,
        row_match: &RowMatch<'_>,
        window: i64,
        mut visit: impl FnMut(ShapeMember, u64, Arc<str>),
    ) -> Option<()> {
        let Some((region, error)) = row_match.satisfied.as_ref().zip(row_match.error.as_ref()) else { return Some(()) };
        let (mut wanted, mut found) = (region.point.limits.clone(), Vec::new());
        wanted[WINDOW_AXIS] = wanted[WINDOW_AXIS].min(!window);
        let may_hold = |corners: Corners<'_>| {
            corners.1[WINDOW_AXIS] >= !window
                && region.point.sets_may_meet(corners)
                && region.decide_terms(corners, self.allowance) != Some(false)
        };
        let cost = self.shape.members.search_where(&wanted, &[], may_hold, |member, point: &[i64]| {
            if point[WINDOW_AXIS] == !window {
                found.push((member, Point::from(point)));
            }
            window
        });
        found.retain(|(_, point)| !row_match.twins.iter().any(|twin| twin.may_meet((point, point), self.allowance)));
        for (member, point) in found {
            let error =
                if region.terms.is_some() { region.term_error(&point, self.allowance) } else { Some(error.clone()) };
            error.into_iter().for_each(|error| visit(member, point[VERSION_AXIS].cast_unsigned(), error));
        }
        self.allowance.charge(cost)
    }

    /// Whether [`Self::visit_open`] would visit any query. The window -1 ends that search at the first hit.
    pub(super) fn has_open(
        &mut self,
        from: i64,
        limits: Option<&Region<'_>>,
        is_counted: impl Fn(&RowMatch<'_>) -> bool,
    ) -> Option<bool> {
        let mut is_found = false;
        self.visit_open(from, limits, is_counted, |_, _, _| {
            is_found = true;
            -1
        })?;
        Some(is_found)
    }

    /// Lowers `shortest` to the shortest open window that is at least `from`.
    pub(super) fn lower_to_shortest_open(&mut self, from: i64, shortest: &mut Option<i64>) -> Option<()> {
        self.visit_open(
            from,
            None,
            |row_match| !row_match.is_near_miss,
            |_, window, _| *shortest.insert(shortest.map_or(window, |known| known.min(window))) - 1,
        )
    }
}

impl AbsenceOperator<'_> {
    /// Calls `visit` for every case of a left tuple in `shapes`. If a shape exceeds the allowance, `visit` is called
    /// once more, with a case that has no row. `waited` is the time since which the left document may have waited in an
    /// input.
    pub(super) fn visit_cases(
        &self,
        shapes: &[Arc<Shape>],
        is_next: bool,
        (left, waited): (&Tuple, Option<i64>),
        partners: &[Partner],
        mut visit: impl FnMut(&mut Case<'_>) -> Option<()>,
    ) {
        let mut allowance = Allowance(self.state.settings.cost_limit);
        for shape in shapes.iter().filter(|shape| shape.existed_at(left.version)) {
            allowance.0 = allowance.0.max(MIN_ALLOWANCE);
            let before = allowance.0;
            let is_finished =
                self.visit_shape_cases(shape, is_next, (left, waited), partners, &mut allowance, &mut visit).is_some();
            self.state.add_work(before - allowance.0);
            if !is_finished {
                let left_point = unrestricted_point(shape, 0, left.version);
                let unknown = |(partner, right): (usize, &Partner)| {
                    let (right, credit) = (&self.state.tuples[right.tuple], right.credit);
                    let gap = right.time - left.time - credit;
                    let block_point = unrestricted_point(shape, gap, right.version);
                    let satisfied = Some(block_point.clone().into());
                    RowMatch {
                        partner,
                        gap,
                        row: None,
                        satisfied,
                        block_point,
                        twins: Vec::new(),
                        is_near_miss: false,
                        error: None,
                    }
                };
                let matches: Vec<RowMatch<'_>> = partners.iter().enumerate().map(unknown).collect();
                visit(&mut Case {
                    shape,
                    row: None,
                    rows: &[],
                    matches: &matches,
                    is_next,
                    left_point,

                    allowance: &mut Allowance(u64::MAX),
                });
            }
        }
    }

    fn visit_shape_cases(
        &self,
        shape: &Shape,
        is_next: bool,
        (left, waited): (&Tuple, Option<i64>),
        partners: &[Partner],
        allowance: &mut Allowance,
        visit: &mut impl FnMut(&mut Case<'_>) -> Option<()>,
    ) -> Option<()> {
        let mut left_rows = shape.left.rows(left, allowance)?;
        let mut right_rows: SmallVec<(usize, TupleRow), 2> = SmallVec::new();
        for (position, partner) in partners.iter().enumerate().filter(|_| !left_rows.is_empty()) {
            for row in &mut shape.right.rows(&self.state.tuples[partner.tuple], allowance)? {
                right_rows.push((position, std::mem::take(row)));
            }
        }
        right_rows.sort_unstable_by(|(_, a), (_, b)| shape.right.key(a).cmp(shape.right.key(b)));
        let first_right = FIRST_BOUND_AXIS + shape.left.measure_count();
        for rows in shape.left.requests(&mut left_rows) {
            let row = &rows[0];
            if self
                .state
                .partition
                .as_ref()
                .is_some_and(|partition| !partition.may_decide(shape.left.key(row), &self.state.values, left))
            {
                continue;
            }
            let mut left_point = unrestricted_point(shape, 0, left.version);
            left_point.restrict(FIRST_BOUND_AXIS, shape.left.measures(row, &self.state.values));
            let with_same_key = rows.iter().map(|row| shape.left.key(row)).flat_map(|key| {
                let from = right_rows.partition_point(|(_, right)| shape.right.key(right) < key);
                right_rows[from..].iter().take_while(move |(_, right)| shape.right.key(right) == key)
            });
            let mut matches: SmallVec<RowMatch<'_>, 2> = SmallVec::new();
            for (partner, right) in with_same_key {
                allowance.charge(MATCH_COST)?;
                let tuple = &self.state.tuples[partners[*partner].tuple];
                let mut gap = tuple.time - left.time - partners[*partner].credit;
                if left.time < tuple.time && !shape.is_look_back {
                    // Only a look-back treats a partner that was read later as simultaneous.
                    gap = gap.max(STRICTLY_LATER);
                }
                // A reply in the document of its request answers nothing, but makes the absence uncertain.
                let is_sibling = gap == 0 && !is_next && self.state.shares_document(left, tuple);
                if is_sibling && (shape.is_reflexive || !self.state.are_siblings(left, tuple)) {
                    continue;
                }
                let key = shape.right.key(right);
                let rule = if is_sibling { TwinRule::Heartbeats } else { shape.twin_rule };
                let test = rule.test(shape.is_look_back, gap, || self.state.id_order(left, tuple));
                let twins = match test {
                    None => Vec::new(),
                    Some(TwinTest::Any) if gap == 0 && shape.is_look_back && shape.is_reflexive => continue,
                    Some(TwinTest::Any) if is_sibling => {
                        // The request is a twin of every such reply, so only the node of the reply counts as evidence.
                        let has_same_root =
                            |other: &&Partner| self.state.tuples[other.tuple].roots[0].root == tuple.roots[0].root;
                        let same_node: SmallVec<Partner, 2> = partners.iter().filter(has_same_root).copied().collect();
                        self.twin_regions(shape, left, tuple, &same_node, key, allowance)?
                    }
                    Some(TwinTest::Any) => self.twin_regions(shape, left, tuple, partners, key, allowance)?,
                    Some(TwinTest::Mutual) => {
                        self.mutual_regions(shape, [(left, row), (tuple, right)], partners, allowance)?
                    }
                };
                if Region::any_covers(&twins, shape) {
                    continue;
                }
                let mut block_point = unrestricted_point(shape, gap.min(tuple.time - left.time), tuple.version);
                block_point.limits[MIN_GAP_AXIS] =
                    gap.max(tuple.time.saturating_sub(self.earliest_request_time(left, waited, tuple)));
                block_point.restrict(first_right, shape.right.measures(right, &self.state.values));
                if !block_point.sets.is_empty() && !left_point.sets.is_empty() {
                    shape.drop_implied_sets(&left_point, &mut block_point);
                }
                let texts = self.input_texts(shape, row, right);
                let (satisfied, unknown) = Region::of_condition(shape, &block_point, &texts, is_next, allowance)?;
                let mut row_match = RowMatch {
                    partner: *partner,
                    gap,
                    row: Some(right),
                    block_point,
                    satisfied,
                    twins,
                    is_near_miss: false,
                    error: None,
                };
                if let Some((point, error)) = unknown.filter(|_| !is_sibling) {
                    matches.push(RowMatch {
                        satisfied: Some(point),
                        is_near_miss: true,
                        error: Some(error),
                        ..row_match.clone()
                    });
                }
                if (-self.state.settings.grace_us..=0).contains(&gap) && !shape.is_reflexive {
                    let mut near = RowMatch { is_near_miss: true, ..row_match.clone() };
                    near.satisfied.iter_mut().for_each(|region| region.point.limits[MIN_GAP_AXIS] = STRICTLY_LATER);
                    // In a one-sided window, a document of the same kind as the request has not come too early.
                    if test != Some(TwinTest::Any) && rule == TwinRule::ByIds {
                        near.twins = self.twin_regions(shape, left, tuple, partners, key, allowance)?;
                    }
                    if !Region::any_covers(&near.twins, shape) {
                        matches.push(near);
                    }
                }
                if is_sibling {
                    continue;
                }
                let follows = gap > 0 || (gap == 0 && rule == TwinRule::ByIds && !shape.is_look_back);
                if follows && !is_next && self.cannot_renew(left, tuple, shape.stream_set) {
                    let late_request =
                        RowMatch { is_near_miss: true, gap: gap.max(STRICTLY_LATER), ..row_match.clone() };
                    if shape.is_reflexive {
                        row_match = late_request;
                    } else {
                        row_match.twins = self.twin_regions(shape, left, tuple, partners, key, allowance)?;
                        matches.extend((!row_match.twins.is_empty()).then_some(late_request));
                    }
                }
                matches.push(row_match);
            }

            visit(&mut Case { shape, row: Some(row), rows, matches: &matches, is_next, left_point, allowance })?;
        }
        Some(())
    }

    /// Returns the inputs of a shape's condition in a left and a right row.
    pub(super) fn input_texts(&self, shape: &Shape, left: &TupleRow, right: &TupleRow) -> SmallVec<&str, 4> {
        let texts = shape.form.iter().flat_map(|form| &form.inputs).map(|input| {
            let (layout, row) = if input.is_left { (&shape.left, left) } else { (&shape.right, right) };
            layout.value(row, input.operand).map_or("", |value| self.state.values.verbatim(value))
        });
        texts.collect()
    }
}

/// Returns a point that reaches all bounds, the windows of at least `gap`, and the queries that existed at `version`.
pub(super) fn unrestricted_point(shape: &Shape, gap: i64, version: u64) -> Reach {
    let mut point = Reach::everything(shape.members.corners().0.len());
    (point.limits[WINDOW_AXIS], point.limits[VERSION_AXIS]) = (!gap, version.cast_signed());
    point
}
