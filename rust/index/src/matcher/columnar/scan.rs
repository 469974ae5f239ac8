//! Evaluates a formula for candidate rows by descending the hierarchy of zones.
//!
//! A block has [`ZONE_ROWS`] lanes. At level 0, a lane is one row. At a higher level, a lane is a whole block of the
//! level below, and only its minimum and maximum are read. Interval arithmetic accepts or rejects most lanes, and the
//! scan descends into the others. A subcondition that is decided for a lane is not evaluated again below that lane.

use super::formula::{ALWAYS, ColumnRef, Condition, ConditionNode, Formula, NEVER, OPAQUE, Operation, Term, Unary};
use super::lanes::{self, Intervals, LaneTruth, Lanes, Mask};
use crate::matcher::bit_set::set_bits;
use crate::segment::constants::{ConstantSlice, EncodedConstant};
use crate::segment::table::{Series, SignatureConstants, Table};
use crate::segment::zones::ZONE_ROWS;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp};
use sardonyx_query::library::regex::SetScratch;
use std::hint::black_box;
use std::ops::Range;

/// The scan counts its work in steps. One unit of the budget pays for this many.
const STEPS_PER_UNIT: u64 = 8;
/// The steps of one operation on all lanes of a block.
const BLOCK_STEPS: u64 = 8;
/// With candidates in fewer lanes, the scan descends at once: zones have two bounds, and cost as much as two blocks of
/// rows.
const MIN_ZONED_LANES: u32 = 3;
/// The columns of smaller tables stay in the CPU cache.
const MIN_PREFETCHED_ROWS: usize = 16_384;
const MAX_PREFETCHED_TESTS: usize = 12;

/// The result of a condition in the block of one visit.
#[derive(Clone, Copy, Debug, Default)]
struct CachedTruth {
    visit: u64,
    truth: LaneTruth,
}

/// A column's values in the block of one visit. At level 0, only the lower bounds are filled.
#[derive(Clone, Debug)]
struct LoadedColumn {
    visit: u64,
    lanes: Intervals,
}

/// Caches that are reused between scans. Each entry carries the number of its visit, and numbers are never reused, so
/// nothing has to be cleared.
#[derive(Debug, Default)]
pub(super) struct ScanBuffers {
    visits: u64,
    /// Indexed by level and condition.
    truths: Vec<CachedTruth>,
    /// Two entries for each column, one for each value of [`ColumnRef::is_coded`].
    loaded: Vec<LoadedColumn>,
    pub(super) patterns: SetScratch,
}

impl ScanBuffers {
    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.truths[..]) + size_of_val(&self.loaded[..]) + self.patterns.memory_bytes()
    }
}

/// The nearest enclosing lane whose zones were evaluated. A block inherits the conditions decided there.
#[derive(Clone, Copy)]
struct ParentLane {
    /// The offset of that lane's level in [`ScanBuffers::truths`].
    truths: usize,
    visit: u64,
    lane: u32,
}

/// The block that is being evaluated.
#[derive(Clone, Copy)]
struct BlockVisit {
    number: u64,
    level: usize,
    /// The position of the block's first lane among all lanes of its level.
    first_lane: usize,
    candidate_lanes: Mask,
    parent: Option<ParentLane>,
}

/// The evaluation of one formula over one table.
pub(super) struct ZoneScan<'s, 'a> {
    pub(super) formula: &'s Formula,
    pub(super) table: &'a Table,
    pub(super) constants: &'s SignatureConstants<'a>,
    pub(super) scratch: &'s mut ScanBuffers,
    /// Receives, in ascending order, the rows that are satisfied (true) or need verification (false).
    pub(super) report: &'s mut dyn FnMut(Range<u32>, bool),
    /// When no steps are left, all remaining candidates are reported for verification.
    pub(super) steps_left: u64,
}

/// Converts units of the budget to steps.
pub(super) fn steps(units: u64) -> u64 {
    units.saturating_mul(STEPS_PER_UNIT)
}

/// The steps that are worth spending on a scan that may save this many runs of the evaluator.
pub(super) fn steps_to_avoid(evaluations: u64) -> u64 {
    evaluations.saturating_add(2).saturating_mul(6 * BLOCK_STEPS)
}

/// The mask of the lanes `first..=last`.
fn lane_span(first: usize, last: usize) -> Mask {
    (Mask::MAX << first) & (Mask::MAX >> (ZONE_ROWS - 1 - last))
}

/// The base-2 logarithm of the number of rows in a lane of this level.
fn shift(level: usize) -> usize {
    level * ZONE_ROWS.ilog2() as usize
}

/// Reads one value from each cache line of the first block of `values`. The result only keeps the reads from being
/// optimised away.
#[inline]
fn read_cache_lines<T: Copy>(values: &[T], bits: impl Fn(T) -> u32) -> u32 {
    let last = values.len().min(ZONE_ROWS) - 1;
    (0..=ZONE_ROWS * size_of::<T>() / 64).fold(0, |sum, line| sum ^ bits(values[last.min(line * 64 / size_of::<T>())]))
}

impl<'a> ZoneScan<'_, 'a> {
    /// Evaluates `root` for the candidates, given as ascending disjoint ranges. Returns the cost in units of the
    /// budget.
    pub(super) fn run(mut self, root: Condition, candidates: &[Range<u32>]) -> u64 {
        if matches!(root, NEVER | ALWAYS | OPAQUE) {
            candidates.iter().filter(|_| root != NEVER).for_each(|rows| (self.report)(rows.clone(), root == ALWAYS));
            return 0;
        }
        let (before, levels) = (self.steps_left, self.constants.levels());
        let ScanBuffers { truths, loaded, .. } = &mut *self.scratch;
        truths.resize(truths.len().max((levels + 1) * self.formula.tests.len()), CachedTruth::default());
        let unloaded = || LoadedColumn { visit: 0, lanes: Intervals::points([0.0; ZONE_ROWS]) };
        loaded.resize_with(loaded.len().max(2 * self.table.columns.len()), unloaded);
        self.descend(root, (self.constants.rows - 1).max(1).ilog(ZONE_ROWS) as usize, 0, candidates, None);
        (before - self.steps_left) / STEPS_PER_UNIT
    }

    /// Evaluates one block, and recurses into its undecided lanes. Every range of `candidates` must overlap the block.
    fn descend(
        &mut self,
        root: Condition,
        level: usize,
        block: usize,
        candidates: &[Range<u32>],
        parent: Option<ParentLane>,
    ) {
        let (first_lane, shift) = (block * ZONE_ROWS, shift(level));
        let lanes_of = |rows: &Range<u32>| {
            let first = (rows.start as usize >> shift).saturating_sub(first_lane);
            lane_span(first, (((rows.end as usize - 1) >> shift) - first_lane).min(ZONE_ROWS - 1))
        };
        let candidate_lanes = candidates.iter().fold(0, |candidate_lanes, rows| candidate_lanes | lanes_of(rows));
        self.scratch.visits += 1;
        let visit = BlockVisit { number: self.scratch.visits, level, first_lane, candidate_lanes, parent };
        let is_evaluated =
            level == 0 || level <= self.constants.levels() && candidate_lanes.count_ones() >= MIN_ZONED_LANES;
        let unknown = LaneTruth { sure: 0, possible: Mask::MAX };
        let prefetches = level == 1 && is_evaluated && self.constants.rows >= MIN_PREFETCHED_ROWS;
        if prefetches {
            self.prefetch_zones(first_lane);
        }
        let truth = if is_evaluated && self.steps_left > 0 { self.truth(root, &visit) } else { unknown };
        let is_spent = self.steps_left == 0;
        let truth = if is_spent { unknown } else { truth };
        if prefetches && !is_spent {
            self.prefetch_rows(&visit, candidate_lanes & truth.undecided());
        }
        let (mut pending_lanes, mut candidates) = (candidate_lanes & truth.possible, candidates);
        while pending_lanes != 0 {
            let lane = pending_lanes.trailing_zeros();
            let is_sure = truth.sure >> lane & 1 == 1;
            // Adjacent lanes with the same outcome are reported as one range.
            let is_final = is_sure || is_spent || level == 0;
            let alike = pending_lanes & if is_sure { truth.sure } else { !truth.sure };
            let count = if is_final { (alike >> lane).trailing_ones() } else { 1 };
            pending_lanes &= !lane_span(lane as usize, (lane + count) as usize - 1);
            let first = first_lane + lane as usize;
            let (start, end) = (first << shift, (first + count as usize) << shift);
            candidates = &candidates[candidates.partition_point(|rows| rows.end as usize <= start)..];
            let within = &candidates[..candidates.partition_point(|rows| (rows.start as usize) < end)];
            if is_final {
                self.spend(4);
                for rows in within {
                    (self.report)(rows.start.max(start as u32)..(rows.end as usize).min(end) as u32, is_sure);
                }
            } else {
                let this_lane = ParentLane { truths: level * self.formula.tests.len(), visit: visit.number, lane };
                self.descend(root, level - 1, first, within, if is_evaluated { Some(this_lane) } else { parent });
            }
        }
    }

    /// The series that the formula's first conditions compare directly, each with the index of its condition.
    fn compared_series(&self) -> impl Iterator<Item = (usize, &'a Series)> {
        let series = |(number, test): (usize, &ConditionNode)| match test {
            ConditionNode::Compare(_, Term::Column(source), _) => Some((number, self.series(*source))),
            _ => None,
        };
        self.formula.tests.iter().take(MAX_PREFETCHED_TESTS).enumerate().filter_map(series)
    }

    /// Loads the zones of a level-1 block ahead of use, so that the cache misses overlap.
    fn prefetch_zones(&self, first_lane: usize) {
        let mut sum = 0;
        for zones in self.compared_series().map(|(_, series)| series.zones(self.constants, 1)) {
            sum ^= read_cache_lines(&zones.lows[first_lane..], f32::to_bits)
                ^ read_cache_lines(&zones.highs[first_lane..], f32::to_bits);
        }
        black_box(sum);
    }

    /// Loads the rows below `lanes` of a level-1 block ahead of use, for the comparisons that are still undecided
    /// there.
    fn prefetch_rows(&self, visit: &BlockVisit, lanes: Mask) {
        let (truths, mut sum) = (&self.scratch.truths[self.formula.tests.len()..], 0);
        for (test, series) in self.compared_series().filter(|(test, _)| truths[*test].visit == visit.number) {
            let (values, undecided) = (series.values(self.constants), lanes & truths[test].truth.undecided());
            for first in set_bits(undecided.into()).map(|lane| (visit.first_lane + lane as usize) * ZONE_ROWS) {
                sum ^= match values {
                    ConstantSlice::Wide(values) => {
                        read_cache_lines(&values[first..], |value| bytemuck::cast::<_, u64>(value) as u32)
                    }
                    ConstantSlice::Narrow(values) => read_cache_lines(&values[first..], bytemuck::cast),
                };
            }
        }
        black_box(sum);
    }

    #[inline]
    fn spend(&mut self, steps: u64) {
        self.steps_left = self.steps_left.saturating_sub(steps);
    }

    /// The result of a condition in the candidate lanes: inherited from the parent lane, cached from this visit, or
    /// computed.
    #[inline(always)]
    fn truth(&mut self, condition: Condition, visit: &BlockVisit) -> LaneTruth {
        let number = condition.0 as usize;
        let cache_index = visit.level * self.formula.tests.len() + number;
        self.spend(1);
        let decided = visit.parent.and_then(|parent| {
            let CachedTruth { visit, truth } = self.scratch.truths[parent.truths + number];
            let is_decided = visit == parent.visit && truth.undecided() >> parent.lane & 1 == 0;
            is_decided.then(|| LaneTruth::exactly((truth.sure >> parent.lane & 1).wrapping_neg()))
        });
        let truth = match decided {
            Some(truth) => truth,
            None if self.scratch.truths[cache_index].visit == visit.number => {
                return self.scratch.truths[cache_index].truth;
            }
            None => self.test(condition, visit),
        };
        self.scratch.truths[cache_index] = CachedTruth { visit: visit.number, truth };
        truth
    }

    /// Computes a condition. Most members of a junction are inherited instead, and then need no call.
    #[inline(never)]
    fn test(&mut self, condition: Condition, visit: &BlockVisit) -> LaneTruth {
        let formula = self.formula;
        match &formula.tests[condition.0 as usize] {
            ConditionNode::Constant if condition == OPAQUE => LaneTruth { sure: 0, possible: Mask::MAX },
            ConditionNode::Constant => LaneTruth::exactly(if condition == ALWAYS { Mask::MAX } else { 0 }),
            ConditionNode::Not(negated) => self.truth(*negated, visit).negated(),
            ConditionNode::Junction(is_any, members) => {
                // `any` is `all` with operands and result negated.
                let as_all = |truth: LaneTruth| if *is_any { truth.negated() } else { truth };
                let mut all = LaneTruth::exactly(Mask::MAX);
                for member in &formula.members[members.start as usize..members.end as usize] {
                    let truth = as_all(self.truth(*member, visit));
                    all = LaneTruth { sure: all.sure & truth.sure, possible: all.possible & truth.possible };
                    if all.possible & visit.candidate_lanes == 0 {
                        all.sure = 0;
                        break;
                    }
                }
                as_all(all)
            }
            ConditionNode::Compare(op, Term::Column(source), Term::Known(b)) => {
                self.compare_column(*op, *source, *b, visit)
            }
            ConditionNode::Compare(op, a, b) => self.compare(*op, *a, *b, visit),
            ConditionNode::Masks(masks) => {
                self.test_masks(&formula.rows[masks.start as usize..masks.end as usize], visit)
            }
            ConditionNode::Rows(rows) => {
                self.test_row_list(&formula.rows[rows.start as usize..rows.end as usize], visit)
            }
        }
    }

    /// Compares a column with a known value, the commonest case. The column is read in place, since loading the lanes
    /// would cost more than comparing them.
    #[inline(never)]
    fn compare_column(&mut self, op: CompareOp, source: ColumnRef, b: f64, visit: &BlockVisit) -> LaneTruth {
        self.spend(BLOCK_STEPS);
        let series = self.series(source);
        match visit.level {
            0 => LaneTruth::exactly(lanes::compare_rows(op, series.values(self.constants), visit.first_lane, b)),
            level => lanes::compare_zones(op, series.zones(self.constants, level), visit.first_lane, b),
        }
    }

    #[inline(never)]
    fn compare(&mut self, op: CompareOp, a: Term, b: Term, visit: &BlockVisit) -> LaneTruth {
        self.spend(BLOCK_STEPS);
        if visit.level == 0 && self.formula.is_exact(a) && self.formula.is_exact(b) {
            let (a, b) = (self.values(a, visit), self.values(b, visit));
            LaneTruth::exactly(lanes::compare(op, &a, |lane| b[lane]))
        } else {
            let (a, b) = (self.intervals(a, visit), self.intervals(b, visit));
            a.compare(op, |lane| (b.lows[lane], b.highs[lane]))
        }
    }

    /// Tests membership in a bit set of rows, which has one mask for each block of level 0.
    fn test_masks(&mut self, masks: &[Mask], visit: &BlockVisit) -> LaneTruth {
        if visit.level == 0 {
            return LaneTruth::exactly(masks[visit.first_lane / ZONE_ROWS]);
        }
        self.spend(2 * BLOCK_STEPS);
        let (shift, mut truth) = (shift(visit.level - 1), LaneTruth::exactly(0));
        for (lane, masks) in masks[visit.first_lane << shift..].chunks(1 << shift).take(ZONE_ROWS).enumerate() {
            truth.possible |= Mask::from(masks.iter().any(|mask| *mask != 0)) << lane;
            truth.sure |= Mask::from(masks.iter().all(|mask| *mask == Mask::MAX)) << lane;
        }
        truth
    }

    /// Tests membership in a sorted list of rows. A lane is possible if the list has some of its rows, and sure if the
    /// list has all.
    fn test_row_list(&mut self, rows: &[u32], visit: &BlockVisit) -> LaneTruth {
        let shift = shift(visit.level);
        let lane_of = |row: &u32| *row as usize >> shift;
        let mut rows = &rows[rows.partition_point(|row| lane_of(row) < visit.first_lane)..];
        let mut truth = LaneTruth::exactly(0);
        while let Some(lane) = rows.first().map(lane_of).filter(|lane| *lane < visit.first_lane + ZONE_ROWS) {
            let count = rows[..rows.len().min(1 << shift)].partition_point(|row| lane_of(row) == lane);
            truth.possible |= 1 << (lane - visit.first_lane);
            truth.sure |= Mask::from(count == 1 << shift) << (lane - visit.first_lane);
            rows = &rows[count..];
            self.spend(2);
        }
        truth
    }

    #[inline]
    fn series(&self, source: ColumnRef) -> &'a Series {
        self.table.series(self.constants, source.column, source.is_coded)
    }

    #[inline]
    fn load(&mut self, source: ColumnRef, visit: &BlockVisit) -> &Intervals {
        let at = 2 * source.column as usize + usize::from(source.is_coded);
        if self.scratch.loaded[at].visit != visit.number {
            self.fill(source, at, visit);
        }
        &self.scratch.loaded[at].lanes
    }

    fn fill(&mut self, source: ColumnRef, at: usize, visit: &BlockVisit) {
        fn copy<T: Copy>(into: &mut Lanes, from: &[T], convert: impl Fn(T) -> f64) {
            into.iter_mut().zip(from).for_each(|(lane, value)| *lane = convert(*value));
        }
        fn copy_constants<T: EncodedConstant>(into: &mut Lanes, from: &[T]) {
            match from[0].as_string() {
                Some(_) => copy(into, from, T::as_coordinate),
                None => copy(into, from, T::as_number),
            }
        }
        self.spend(BLOCK_STEPS);
        let series = self.series(source);
        let LoadedColumn { visit: number, lanes } = &mut self.scratch.loaded[at];
        *number = visit.number;
        if visit.level > 0 {
            let zones = series.zones(self.constants, visit.level);
            copy(&mut lanes.lows, &zones.lows[visit.first_lane..], f64::from);
            copy(&mut lanes.highs, &zones.highs[visit.first_lane..], f64::from);
            return;
        }
        match series.values(self.constants) {
            ConstantSlice::Wide(values) => copy_constants(&mut lanes.lows, &values[visit.first_lane..]),
            ConstantSlice::Narrow(values) => copy_constants(&mut lanes.lows, &values[visit.first_lane..]),
        }
    }

    /// Fetches an operation and pays for it. Returns `None` if the steps run out, in which case `descend` discards the
    /// visit's result.
    #[inline]
    fn operation(&mut self, number: u32, steps: u64) -> Option<Operation> {
        let operation = self.formula.operations[number as usize].clone();
        // These operations are not vectorised, and need a function call for each lane.
        let calls = match operation {
            Operation::Binary(ArithmeticOp::Modulo, ..) => 48 * BLOCK_STEPS,
            Operation::Unary(Unary::Floor | Unary::Ceiling | Unary::Round | Unary::Truncate, _) => 4 * BLOCK_STEPS,
            _ => 0,
        };
        self.spend(steps + calls);
        (self.steps_left > 0).then_some(operation)
    }

    /// The values of an exact term at level 0.
    #[inline]
    fn values(&mut self, term: Term, visit: &BlockVisit) -> Lanes {
        match term {
            Term::Known(value) => [value; ZONE_ROWS],
            Term::Column(source) => self.load(source, visit).lows,
            Term::Computed(number) => self.computed_values(number, visit),
        }
    }

    fn computed_values(&mut self, number: u32, visit: &BlockVisit) -> Lanes {
        match self.operation(number, BLOCK_STEPS) {
            None => [f64::NAN; ZONE_ROWS],
            Some(Operation::Bounded(a, ..)) => self.values(a, visit),
            Some(Operation::Unary(function, a)) => lanes::unary(function, &self.values(a, visit)),
            Some(Operation::Binary(op, a, b)) => lanes::binary(op, &self.values(a, visit), &self.values(b, visit)),
            Some(Operation::Fold(fold, terms)) => {
                let (formula, mut total) = (self.formula, lanes::identity(fold));
                for (condition, term) in &formula.guarded[terms.start as usize..terms.end as usize] {
                    let within = self.truth(*condition, visit).sure & visit.candidate_lanes;
                    if within != 0 {
                        self.spend(BLOCK_STEPS);
                        lanes::fold_in(fold, &mut total, within, &self.values(*term, visit));
                    }
                }
                total
            }
        }
    }

    /// The bounds of any term at any level.
    #[inline]
    fn intervals(&mut self, term: Term, visit: &BlockVisit) -> Intervals {
        match term {
            Term::Known(value) => Intervals::points([value; ZONE_ROWS]),
            _ if visit.level == 0 && self.formula.is_exact(term) => Intervals::points(self.values(term, visit)),
            Term::Column(source) => *self.load(source, visit),
            Term::Computed(number) => self.computed_intervals(number, visit),
        }
    }

    fn computed_intervals(&mut self, number: u32, visit: &BlockVisit) -> Intervals {
        match self.operation(number, 3 * BLOCK_STEPS) {
            None => Intervals::points([f64::NAN; ZONE_ROWS]),
            Some(Operation::Bounded(a, low, high)) => self.intervals(a, visit).clamped(low, high),
            Some(Operation::Unary(function, a)) => self.intervals(a, visit).unary(function),
            Some(Operation::Binary(op, a, b)) => self.intervals(a, visit).binary(op, &self.intervals(b, visit)),
            Some(Operation::Fold(fold, terms)) => {
                let (formula, mut total) = (self.formula, Intervals::points(lanes::identity(fold)));
                for (condition, term) in &formula.guarded[terms.start as usize..terms.end as usize] {
                    let within = self.truth(*condition, visit);
                    if within.possible & visit.candidate_lanes != 0 {
                        self.spend(6 * BLOCK_STEPS);
                        total.fold_in(fold, within, &self.intervals(*term, visit));
                    }
                }
                total
            }
        }
    }
}
