//! A left witness with its partners, and what they mean for the queries of a shape.

use super::Watching;
use super::rows::{Allowance, Row};
use super::watches::Partner;
use crate::plan::query::LATER;
use crate::plan::shapes::{Member, Shape};
use crate::plan::tree::{BOUNDS, LOWER, Point, VERSION, WINDOW, reaches};
use crate::state::tuple::Tuple;
use crate::state::twins::is_twin;
use crate::state::values::ValueId;
use smallvec::{SmallVec, smallvec};
use std::sync::Arc;

/// What a right witness with the key of a left one costs.
const MATCH: u64 = 10;
/// What a shape may cost even if those before it have used up the allowance.
const LEAST_ALLOWANCE: u64 = 10_000;

/// A right witness with the key of the left one.
#[derive(Clone)]
pub(super) struct Match<'c> {
    /// The place of its tuple among the partners.
    pub(super) partner: usize,
    /// How much later it is.
    pub(super) gap: i64,
    /// None if the rows cost too much.
    pub(super) row: Option<&'c Row>,
    /// Reaches the queries for which it is a right witness within the window.
    pub(super) blocks: Point,
    /// Reaches those of them whose condition it satisfies too; None if it satisfies no condition.
    pub(super) satisfied: Option<Point>,
    /// Each reaches the queries for which its document is a left witness with the same key, and so no partner.
    twins: Vec<Point>,
    /// Whether it is a *near miss*, which comes at most `grace` too early or has an `error`. That settles no query, but
    /// makes an absence uncertain.
    pub(super) is_near_miss: bool,
    /// The error that has made its condition unknown. It is then `satisfied` wherever the condition is not false.
    pub(super) error: Option<Arc<str>>,
}

impl Match<'_> {
    /// A match makes those of the same or a lower rank needless: a partner outranks an error, and that outranks a tie.
    pub(super) fn rank(&self) -> u8 {
        if self.is_near_miss { u8::from(self.error.is_some()) } else { 2 }
    }
}

/// A left witness and the right witnesses with its key.
pub(super) struct Case<'c> {
    pub(super) shape: &'c Shape,
    /// None if the rows cost too much. The case then stands for all queries, and is undecided.
    pub(super) row: Option<&'c Row>,
    pub(super) matches: &'c [Match<'c>],
    is_next: bool,
    /// Reaches the queries for which it is a left witness.
    own: Point,
    pub(super) allowance: &'c mut Allowance,
}

impl Case<'_> {
    /// Visits the queries that are still open: those that have this left witness, that `limits` reach, whose window is at
    /// least `from`, and that no match which `counts` has settled. A match settles an absence if it satisfies the query,
    /// and a `NEXT` if it is a right witness. `visit` gets a query, its window and its version, and gives the longest
    /// window that is wanted from then on. None: the search has used up the allowance.
    pub(super) fn open(
        &mut self,
        from: i64,
        limits: Option<&Point>,
        counts: impl Fn(&Match<'_>) -> bool,
        mut visit: impl FnMut(Member, i64, u64) -> i64,
    ) -> Option<()> {
        let mut wanted = self.own.clone();
        wanted[WINDOW] = !from;
        wanted.iter_mut().zip(limits.into_iter().flatten()).for_each(|(own, limit)| *own = *limit.min(own));
        let (mut settled, mut twinned) = (SmallVec::<[&[i64]; 4]>::new(), Vec::new());
        for found in self.matches.iter().filter(|found| found.row.is_some() && counts(found)) {
            match if self.is_next { Some(&found.blocks) } else { found.satisfied.as_ref() } {
                Some(point) if found.twins.is_empty() => settled.push(point),
                Some(point) => twinned.push((point, &found.twins)),
                None => {}
            }
        }
        let mut longest = i64::MAX;
        let visit = |member, point: &[i64]| {
            let is_twin = |twins: &[Point]| twins.iter().any(|twin| reaches(twin, point));
            if !twinned.iter().any(|(own, twins)| reaches(own, point) && !is_twin(twins)) {
                longest = visit(member, !point[WINDOW], point[VERSION].cast_unsigned());
            }
            longest
        };
        self.allowance.charge(self.shape.members.search(&wanted, &settled, visit))
    }

    /// Visits the queries with a `window` that a match satisfies, each with its version.
    pub(super) fn reached_by(
        &mut self,
        found: &Match<'_>,
        window: i64,
        mut visit: impl FnMut(Member, u64),
    ) -> Option<()> {
        let Some(mut wanted) = found.satisfied.clone() else { return Some(()) };
        wanted[WINDOW] = wanted[WINDOW].min(!window);
        self.allowance.charge(self.shape.members.search(&wanted, &[], |member, point: &[i64]| {
            if point[WINDOW] == !window && !found.twins.iter().any(|twin| reaches(twin, point)) {
                visit(member, point[VERSION].cast_unsigned());
            }
            window
        }))
    }

    /// Whether [`Case::open`] would visit any query.
    pub(super) fn has_open(
        &mut self,
        from: i64,
        limits: Option<&Point>,
        counts: impl Fn(&Match<'_>) -> bool,
    ) -> Option<bool> {
        let mut is_found = false;
        self.open(from, limits, counts, |_, _, _| {
            is_found = true;
            -1
        })?;
        Some(is_found)
    }

    /// Lowers `shortest` to the shortest window, from `from` on, of an absence that no match has settled.
    pub(super) fn shortest(&mut self, from: i64, shortest: &mut Option<i64>) -> Option<()> {
        self.open(
            from,
            None,
            |own| !own.is_near_miss,
            |_, window, _| *shortest.insert(shortest.map_or(window, |own| own.min(window))) - 1,
        )
    }
}

impl Watching<'_> {
    /// Calls `each` for every case of a left tuple in some shapes. If a shape costs more than `cost_limit` has left, `each`
    /// is called once more, for a case without a row. With the tuple comes since when it may have waited in a source.
    pub(super) fn cases(
        &self,
        shapes: &[Arc<Shape>],
        is_next: bool,
        (left, waited): (&Tuple, Option<i64>),
        partners: &[Partner],
        mut each: impl FnMut(&mut Case<'_>) -> Option<()>,
    ) {
        let mut allowance = Allowance(self.state.settings.cost_limit);
        for shape in shapes.iter().filter(|shape| shape.was_there(left.version)) {
            allowance.0 = allowance.0.max(LEAST_ALLOWANCE);
            if self.cases_of(shape, is_next, (left, waited), partners, &mut allowance, &mut each).is_none() {
                let own = everything(shape, 0, left.version);
                let unknown = |(partner, right): (usize, &Partner)| {
                    let (right, credit) = (&self.state.tuples[right.tuple], right.credit);
                    let gap = right.time - left.time - credit;
                    let blocks = everything(shape, gap, right.version);
                    let satisfied = Some(blocks.clone());
                    Match {
                        partner,
                        gap,
                        row: None,
                        satisfied,
                        blocks,
                        twins: Vec::new(),
                        is_near_miss: false,
                        error: None,
                    }
                };
                let matches: Vec<Match<'_>> = partners.iter().enumerate().map(unknown).collect();
                each(&mut Case {
                    shape,
                    row: None,
                    matches: &matches,
                    is_next,
                    own,
                    allowance: &mut Allowance(u64::MAX),
                });
            }
        }
    }

    fn cases_of(
        &self,
        shape: &Shape,
        is_next: bool,
        (left, waited): (&Tuple, Option<i64>),
        partners: &[Partner],
        allowance: &mut Allowance,
        each: &mut impl FnMut(&mut Case<'_>) -> Option<()>,
    ) -> Option<()> {
        let lefts = shape.left.rows(left, allowance)?;
        let mut rights: SmallVec<[(usize, Row); 2]> = SmallVec::new();
        for (place, partner) in partners.iter().enumerate().filter(|_| !lefts.is_empty()) {
            rights.extend(
                shape.right.rows(&self.state.tuples[partner.tuple], allowance)?.into_iter().map(|row| (place, row)),
            );
        }
        rights.sort_unstable_by(|(_, a), (_, b)| shape.right.key(a).cmp(shape.right.key(b)));
        let first_right = BOUNDS + shape.left.measure_count();
        let first_constant = shape.first_constant();
        for row in &lefts {
            let key = shape.left.key(row);
            if self
                .state
                .partition
                .as_ref()
                .is_some_and(|partition| !partition.may_decide(key, &self.state.values, left))
            {
                continue;
            }
            let from = rights.partition_point(|(_, right)| shape.right.key(right) < key);
            let mut matches: SmallVec<[Match<'_>; 2]> = SmallVec::new();
            for (partner, right) in rights[from..].iter().take_while(|(_, right)| shape.right.key(right) == key) {
                allowance.charge(MATCH)?;
                let tuple = &self.state.tuples[partners[*partner].tuple];
                let gap = tuple.time - left.time - partners[*partner].credit;
                if gap == 0 && shape.is_look_back && shape.is_reflexive {
                    continue;
                }
                let twins = if gap > 0 || (gap < 0 && shape.is_look_back) {
                    Vec::new()
                } else {
                    self.twins(shape, left, tuple, partners, key, allowance)?
                };
                if twins.iter().any(|twin| reaches(twin, shape.members.corners().1)) {
                    continue;
                }
                let mut blocks = everything(shape, gap.min(tuple.time - left.time), tuple.version);
                blocks[LOWER] = gap.max(tuple.time.saturating_sub(self.earliest(left, waited, tuple)));
                put(&mut blocks[first_right..], shape.right.measures(right, &self.state.values));
                let (mut satisfied, mut unknown) = (Some(blocks.clone()), None);
                if let Some(form) = &shape.form {
                    let texts = form.inputs.iter().map(|input| {
                        let (layout, row) = if input.is_left { (&shape.left, row) } else { (&shape.right, right) };
                        layout.value(row, input.operand).map_or("", |value| self.state.values.whole(value))
                    });
                    let texts: SmallVec<[&str; 4]> = texts.collect();
                    let point = |measures| {
                        let mut point = blocks.clone();
                        put(&mut point[first_constant..], measures);
                        point
                    };
                    let evaluated = form.evaluate(&texts, &mut allowance.0)?;
                    satisfied = evaluated.measures.map(point);
                    unknown = evaluated.unknown.filter(|_| !is_next).map(|(measures, error)| (point(measures), error));
                }
                let found = Match {
                    partner: *partner,
                    gap,
                    row: Some(right),
                    blocks,
                    satisfied,
                    twins,
                    is_near_miss: false,
                    error: None,
                };
                if let Some((point, error)) = unknown {
                    matches.push(Match {
                        satisfied: Some(point),
                        is_near_miss: true,
                        error: Some(error),
                        ..found.clone()
                    });
                }
                if (-self.state.settings.grace_us..=0).contains(&gap) && !shape.is_reflexive {
                    let mut near = Match { is_near_miss: true, ..found.clone() };
                    near.satisfied.iter_mut().for_each(|point| point[LOWER] = LATER);
                    matches.push(near);
                }
                matches.push(found);
            }
            let mut own = everything(shape, 0, left.version);
            put(&mut own[BOUNDS..], shape.left.measures(row, &self.state.values));
            each(&mut Case { shape, row: Some(row), matches: &matches, is_next, own, allowance })?;
        }
        Some(())
    }

    /// The [`Match::twins`] of a right tuple and a key. The twins are among the partners, or are that tuple itself.
    pub(super) fn twins(
        &self,
        shape: &Shape,
        left: &Tuple,
        right: &Tuple,
        partners: &[Partner],
        key: &[ValueId],
        allowance: &mut Allowance,
    ) -> Option<Vec<Point>> {
        let mut points = Vec::new();
        for twin in
            partners.iter().map(|own| &self.state.tuples[own.tuple]).filter(|own| is_twin(own, left.source, right))
        {
            for row in shape.left.rows(twin, allowance)?.iter().filter(|row| shape.left.key(row) == key) {
                let mut point = everything(shape, 0, i64::MAX.cast_unsigned());
                put(&mut point[BOUNDS..], shape.left.measures(row, &self.state.values));
                points.push(point);
            }
        }
        Some(points)
    }
}

/// The point that reaches all bounds, the windows from `gap` on, and the queries that were there at a version.
fn everything(shape: &Shape, gap: i64, version: u64) -> Point {
    let mut point: Point = smallvec![i64::MAX; shape.members.corners().0.len()];
    (point[WINDOW], point[VERSION]) = (!gap, version.cast_signed());
    point
}

fn put(coordinates: &mut [i64], measures: impl IntoIterator<Item = i64>) {
    coordinates.iter_mut().zip(measures).for_each(|(coordinate, measure)| *coordinate = measure);
}
