//! Columnar refinement: many rows of one flat signature at once.
//!
//! Where the leaves of a pattern meet in one branch, as in `/stock[symbol = ? and price > ? and price < ?]`, a row is
//! satisfied if its constants compare with the values near one of the branch's nodes (the anchors). The values are looked up
//! once per document; then a row costs a few comparisons over columns, written so that the compiler can use wide
//! instructions.

use super::bits::numbers;
use crate::budget::Budget;
use crate::document::{Document, NodeId, NodeKind};
use crate::index::{Comparand, Comparands, Signature, View, ZONE_ROWS, Zones};
use crate::paths::{Edge, EdgeKind};
use crate::pattern::{Atom, AtomTest, Pattern, Value};
use crate::xpath::ast::{CompareOp, ExprId};
use crate::xpath::evaluate::number::to_number;
use crate::xpath::evaluate::{Computed, Evaluator, compare_numbers};
use crate::xpath::symbols::DocumentSymbols;
use smallvec::SmallVec;
use std::hint::black_box;
use std::ops::Range;

/// A path between two nodes.
type Way = SmallVec<[Edge; 4]>;

/// One comparison: nodes relative to the anchor, against the column of a slot.
#[derive(Clone, Debug)]
struct ColumnTest {
    way: Way,
    /// What is computed at these nodes; none: their own values are compared.
    value: Option<ExprId>,
    op: CompareOp,
    slot: u32,
}

/// How a flat signature is refined.
#[derive(Clone, Debug)]
pub(super) struct FlatPlan {
    /// The path to the anchors.
    anchor: Way,
    /// What has to be there at an anchor.
    needed: Vec<Way>,
    tests: Vec<ColumnTest>,
    /// The test that the access predicate of the rows is: where there is one anchor, it holds there.
    access: Option<usize>,
    /// Whether the expression says more than the tests: rows that pass still have to be verified.
    pub(super) residual: bool,
    /// Whether it does unless there is one anchor: the access predicate is a substring, which has no column.
    relies_on_access: bool,
}

impl FlatPlan {
    /// The plan of a pattern, if it compares anything; `access` is its access predicate.
    pub(super) fn new(pattern: &Pattern, access: &[&Atom]) -> Option<FlatPlan> {
        let compared = |branch: &usize| {
            let leaves = pattern.shared().filter(|leaf| leaf.branch == *branch && !leaf.follows);
            leaves.filter(|leaf| leaf.atom.test != AtomTest::Exists).count()
        };
        let branches = &pattern.first().branches;
        let number = (0..branches.len()).max_by_key(compared)?;
        let anchor = &branches[number].path.edges;
        let residual = pattern.conjunctions.len() > 1 || !pattern.first().is_exact;
        let (needed, tests) = Default::default();
        let mut plan =
            FlatPlan { anchor: anchor[..].into(), needed, tests, access: None, residual, relies_on_access: false };
        for leaf in pattern.shared().filter(|leaf| !leaf.follows) {
            let value = if let Some(Value::Of(expr)) = leaf.atom.value { Some(expr) } else { None };
            let is_compared = leaf.atom.value.is_none() || (value.is_some() && leaf.atom.test != AtomTest::Exists);
            let (op, slot) = match leaf.atom.test {
                _ if leaf.branch != number || !is_compared => {
                    plan.residual = true;
                    continue;
                }
                AtomTest::Exists => {
                    plan.needed.push(leaf.atom.path.edges[anchor.len()..].into());
                    continue;
                }
                AtomTest::Contains(_) | AtomTest::StartsWith(_) | AtomTest::OneOf(..) if access == [&leaf.atom] => {
                    plan.relies_on_access = true;
                    continue;
                }
                AtomTest::Contains(_) | AtomTest::StartsWith(_) | AtomTest::OneOf(..) => {
                    plan.residual = true;
                    continue;
                }
                AtomTest::StringEqual(slot) | AtomTest::NumberEqual(slot) => (CompareOp::Equal, slot),
                AtomTest::Unequal(slot) => (CompareOp::NotEqual, slot),
                AtomTest::Range(op, slot) => (op, slot),
            };
            if op == CompareOp::Equal && access == [&leaf.atom] {
                plan.access = Some(plan.tests.len());
            }
            plan.tests.push(ColumnTest { way: leaf.atom.path.edges[anchor.len()..].into(), value, op, slot });
        }
        (!plan.tests.is_empty()).then_some(plan)
    }

    /// The tests that are left if the one of this number is known to hold.
    fn tests(&self, known: Option<usize>) -> impl Iterator<Item = &ColumnTest> + Clone {
        self.tests.iter().enumerate().filter(move |(number, _)| Some(*number) != known).map(|(_, test)| test)
    }
}

/// The value of a node, in all the forms that columns compare with.
#[derive(Clone, Copy, Debug)]
struct Seen {
    string: Option<u32>,
    number: f64,
}

/// What a plan sees in one document.
#[derive(Debug)]
pub(super) struct FlatView {
    /// Whether rows that pass still have to be verified.
    pub(super) residual: bool,
    /// The test that is known to hold.
    known: Option<usize>,
    /// Number of anchors at which every other test has values.
    anchors: usize,
    /// What comparing a row costs, in marks.
    row_marks: usize,
    /// The values for the tests at the first anchor, at the second, and so on, and where those of each test end.
    seen: Vec<Seen>,
    ends: SmallVec<[u32; 8]>,
}

impl FlatView {
    /// Looks everything up; none if that costs too much.
    pub(super) fn new<'a>(
        plan: &FlatPlan,
        view: &View<'a>,
        signature: &Signature,
        evaluator: &mut Evaluator<'a>,
        scratch: &mut Scratch,
        budget: &mut Budget,
    ) -> Option<FlatView> {
        let Scratch { anchors, nodes, next, .. } = scratch;
        let (document, symbols) = (evaluator.document(), evaluator.symbols());
        let seen_of = |text: &str| Seen { string: view.find_string(text), number: to_number(text) };
        // Those of computed values are the same in all rows.
        let mut constants = Vec::new();
        if plan.tests.iter().any(|test| test.value.is_some()) {
            view.constants(signature, signature.rows.start, &mut constants);
        }
        let least = budget.left() / 2;
        anchors.clear();
        anchors.push(0);
        select(&plan.anchor, document, symbols, anchors, next, budget)?;
        let known = plan.access.filter(|_| anchors.len() == 1);
        let residual = plan.residual || (plan.relies_on_access && anchors.len() > 1);
        let mut found = FlatView { residual, known, anchors: 0, row_marks: 0, seen: Vec::new(), ends: SmallVec::new() };
        for anchor in anchors {
            let (seen, ends) = (found.seen.len(), found.ends.len());
            let (mut every, mut marks) = (true, 1);
            for way in &plan.needed {
                nodes.clear();
                nodes.push(*anchor);
                select(way, document, symbols, nodes, next, budget)?;
                every &= !nodes.is_empty();
            }
            if !every {
                continue;
            }
            for test in plan.tests(known) {
                nodes.clear();
                nodes.push(*anchor);
                select(&test.way, document, symbols, nodes, next, budget)?;
                let before = found.seen.len();
                if let Some(expr) = test.value {
                    for node in nodes.iter() {
                        evaluator.allow(budget.left().saturating_sub(least));
                        let value = evaluator.computed(view.query(signature), expr, &constants, *node);
                        budget.charge(evaluator.cost());
                        match value.ok()? {
                            Some(Computed::Number(number)) => found.seen.push(Seen { string: None, number }),
                            Some(Computed::Texts(texts)) => found.seen.extend(texts.iter().map(|text| seen_of(text))),
                            None => {}
                        }
                    }
                } else {
                    let text: usize = nodes.iter().map(|node| document.string_value(*node).len()).sum();
                    if text as u64 / BYTES_OF_A_UNIT > budget.left() / 2 {
                        return None;
                    }
                    budget.charge(text as u64 / BYTES_OF_A_UNIT);
                    found.seen.extend(nodes.iter().map(|node| seen_of(document.string_value(*node))));
                }
                let count = found.seen.len() - before;
                found.ends.push(found.seen.len() as u32);
                marks += if count > 1 { count * MARKS_OF_A_VALUE } else { 0 };
                // A comparison over no nodes is false for every constant.
                every = count > 0;
                if !every {
                    break;
                }
            }
            if every {
                found.anchors += 1;
                found.row_marks += marks;
            } else {
                found.seen.truncate(seen);
                found.ends.truncate(ends);
            }
        }
        Some(found)
    }

    /// What comparing so many rows costs.
    pub(super) fn cost(&self, rows: usize) -> u64 {
        (rows * self.row_marks) as u64 / MARKS_OF_A_UNIT
    }

    /// The values at an anchor, test by test.
    fn at(&self, anchor: usize) -> impl Iterator<Item = &[Seen]> + Clone {
        let tests = self.ends.len() / self.anchors;
        let ends = &self.ends[anchor * tests..(anchor + 1) * tests];
        let start = (anchor * tests).checked_sub(1).map_or(0, |before| self.ends[before]);
        let starts = std::iter::once(start).chain(ends.iter().copied());
        starts.zip(ends).map(|(start, end)| &self.seen[start as usize..*end as usize])
    }

    /// Appends the rows that pass all tests at some anchor to `held`.
    pub(super) fn refine(
        &self,
        plan: &FlatPlan,
        view: &View<'_>,
        signature: &Signature,
        rows: Range<u32>,
        scratch: &mut Scratch,
        held: &mut Vec<u32>,
    ) {
        let first = signature.rows.start;
        let columns: SmallVec<[Column<'_>; 8]> =
            plan.tests(self.known).map(|test| Column::new(view, signature, test)).collect();
        let local = (rows.start - first) as usize..(rows.end - first) as usize;
        if columns.iter().any(|column| column.zones.is_some()) {
            // Blocks of one word's bits at a time: which of them do the zones leave, for each anchor?
            const BLOCKS: usize = u64::BITS as usize;
            let blocks = local.start / ZONE_ROWS..local.end.div_ceil(ZONE_ROWS);
            for from in blocks.clone().step_by(BLOCKS) {
                let some = from..blocks.end.min(from + BLOCKS);
                let masks: SmallVec<[u64; 4]> =
                    (0..self.anchors).map(|anchor| self.left(&columns, anchor, some.clone())).collect();
                let any = masks.iter().fold(0, |all, mask| all | mask);
                let left = numbers(any).map(|bit| {
                    let start = (from + bit as usize) * ZONE_ROWS;
                    (bit, local.start.max(start)..local.end.min(start + ZONE_ROWS))
                });
                touch(&columns, left.clone().map(|(_, piece)| piece));
                for (bit, piece) in left {
                    let anchors = (0..self.anchors).filter(|anchor| masks[*anchor] >> bit & 1 == 1);
                    self.narrow_all(&columns, anchors, piece, first, scratch, held);
                }
            }
        } else {
            self.narrow_all(&columns, 0..self.anchors, local, first, scratch, held);
        }
    }

    /// The blocks in which some row may pass all tests at an anchor, as bits.
    fn left(&self, columns: &[Column<'_>], anchor: usize, blocks: Range<usize>) -> u64 {
        let all = u64::MAX >> (u64::BITS as usize - blocks.len());
        columns.iter().zip(self.at(anchor)).fold(all, |left, (column, seen)| {
            let Some(zones) = column.zones.filter(|_| left != 0) else { return left };
            let (lows, highs) = (&zones.lows[blocks.clone()], &zones.highs[blocks.clone()]);
            left & seen.iter().fold(0, |any, seen| any | blocks_left(column.op, seen.number, lows, highs))
        })
    }

    /// Appends the rows of a piece that pass all tests at one of these anchors; `first` is the row that columns start at.
    fn narrow_all(
        &self,
        columns: &[Column<'_>],
        anchors: impl Iterator<Item = usize>,
        piece: Range<usize>,
        first: u32,
        scratch: &mut Scratch,
        held: &mut Vec<u32>,
    ) {
        let Scratch { any, all, .. } = scratch;
        any.clear();
        for anchor in anchors {
            let tests = || columns.iter().zip(self.at(anchor));
            if tests().any(|(column, seen)| column.excludes(piece.clone(), seen)) {
                continue;
            }
            // There is one anchor as a rule: its marks are the result.
            let is_first = any.is_empty();
            let marks = if is_first { &mut *any } else { &mut *all };
            marks.clear();
            marks.resize(piece.len(), HELD);
            for (column, seen) in tests() {
                column.narrow(piece.clone(), seen, marks);
                if marks.iter().fold(0, |any, mark| any | mark) == 0 {
                    break;
                }
            }
            if !is_first {
                any.iter_mut().zip(&*all).for_each(|(any, all)| *any |= all);
            }
        }
        let rows = first + piece.start as u32..;
        held.extend(rows.zip(&*any).filter(|(_, held)| **held != 0).map(|(row, _)| row));
    }
}

/// Reads a little of each line of memory that is read next: rows lie far from each other, and columns, too, so the
/// processor had better wait for all at once.
fn touch(columns: &[Column<'_>], pieces: impl Iterator<Item = Range<usize>>) {
    fn lines<T: Comparand>(constants: &[T]) -> u64 {
        let lines = constants.iter().step_by(64 / size_of::<T>());
        lines.fold(0, |sum, constant| sum ^ constant.as_number().to_bits())
    }
    let mut sum = 0;
    for piece in pieces {
        for column in columns {
            sum ^= match column.constants.slice(piece.clone()) {
                Comparands::Whole(constants) => lines(constants),
                Comparands::Halves(constants) => lines(constants),
            };
        }
    }
    black_box(sum);
}

/// The blocks in which some constant may satisfy `value op constant`, as bits. Free of branches on the data.
fn blocks_left(op: CompareOp, value: f64, lows: &[f32], highs: &[f32]) -> u64 {
    fn blocks(borders: &[f32], holds: impl Fn(f64) -> bool) -> u64 {
        let word = |(bit, border): (usize, &f32)| u64::from(holds(f64::from(*border))) << bit;
        borders.iter().enumerate().map(word).fold(0, |all, bit| all | bit)
    }
    match op {
        CompareOp::Equal => blocks(lows, |low| low <= value) & blocks(highs, |high| value <= high),
        CompareOp::NotEqual => u64::MAX,
        CompareOp::Less => blocks(highs, |high| value < high),
        CompareOp::LessEqual => blocks(highs, |high| value <= high),
        CompareOp::Greater => blocks(lows, |low| value > low),
        CompareOp::GreaterEqual => blocks(lows, |low| value >= low),
    }
}

/// Buffers, kept between documents.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    anchors: Vec<NodeId>,
    nodes: Vec<NodeId>,
    next: Vec<NodeId>,
    /// One mark per row: 0 or [`HELD`].
    any: Vec<u64>,
    all: Vec<u64>,
}

/// The mark of a row that holds. Marks are as wide as numbers, so that comparing makes them as they are.
const HELD: u64 = u64::MAX;

#[inline]
fn mark(held: bool) -> u64 {
    u64::from(held).wrapping_neg()
}

/// One test with its column.
struct Column<'a> {
    op: CompareOp,
    constants: Comparands<'a>,
    /// For columns of numbers.
    zones: Option<Zones<'a>>,
}

impl<'a> Column<'a> {
    fn new(view: &View<'a>, signature: &Signature, test: &ColumnTest) -> Column<'a> {
        let constants = view.column(signature, test.slot);
        let is_string = !signature.rows.is_empty() && constants.get(0).as_string().is_some();
        let zones = if is_string { None } else { view.zones(signature, test.slot) };
        Column { op: test.op, constants, zones }
    }

    /// Whether no row can pass because all have the same constant: rows of a run usually share that of their access
    /// predicate, and most anchors fail on it.
    fn excludes(&self, rows: Range<usize>, seen: &[Seen]) -> bool {
        fn all_fail<T: Comparand>(op: CompareOp, seen: &[Seen], constants: &[T]) -> bool {
            let first = constants[0];
            first == constants[constants.len() - 1]
                && !seen.iter().any(|seen| passes(op, seen, first))
                && constants.iter().all(|constant| *constant == first)
        }
        self.zones.is_none()
            && self.op == CompareOp::Equal
            && match self.constants.slice(rows) {
                Comparands::Whole(constants) => all_fail(self.op, seen, constants),
                Comparands::Halves(constants) => all_fail(self.op, seen, constants),
            }
    }

    fn narrow(&self, rows: Range<usize>, seen: &[Seen], held: &mut [u64]) {
        match self.constants.slice(rows) {
            Comparands::Whole(constants) => narrow(self.op, seen, constants, held),
            Comparands::Halves(constants) => narrow(self.op, seen, constants, held),
        }
    }
}

/// The values of a test against a whole column.
fn narrow<T: Comparand>(op: CompareOp, seen: &[Seen], column: &[T], held: &mut [u64]) {
    let rows = held.iter_mut().zip(column);
    let [Seen { string, number }] = *seen else {
        return rows.for_each(|(held, constant)| *held &= mark(seen.iter().any(|seen| passes(op, seen, *constant))));
    };
    if column.first().is_some_and(|value| value.as_string().is_some()) {
        // Columns of strings are only compared with `=` and `!=`, and no constant has a number that is not known.
        let equal = op == CompareOp::Equal;
        match string.and_then(T::string) {
            Some(string) => rows.for_each(|(held, constant)| *held &= mark((*constant == string) == equal)),
            None => rows.for_each(|(held, _)| *held &= mark(!equal)),
        }
        return;
    }
    match op {
        CompareOp::Equal => rows.for_each(|(held, constant)| *held &= mark(number == constant.as_number())),
        CompareOp::NotEqual => rows.for_each(|(held, constant)| *held &= mark(number != constant.as_number())),
        CompareOp::Less => rows.for_each(|(held, constant)| *held &= mark(number < constant.as_number())),
        CompareOp::LessEqual => rows.for_each(|(held, constant)| *held &= mark(number <= constant.as_number())),
        CompareOp::Greater => rows.for_each(|(held, constant)| *held &= mark(number > constant.as_number())),
        CompareOp::GreaterEqual => rows.for_each(|(held, constant)| *held &= mark(number >= constant.as_number())),
    }
}

fn passes(op: CompareOp, seen: &Seen, constant: impl Comparand) -> bool {
    match constant.as_string() {
        // Columns of strings are only compared with `=` and `!=`.
        Some(string) => (seen.string == Some(string)) == (op == CompareOp::Equal),
        None => compare_numbers(op, seen.number, constant.as_number()),
    }
}

/// So many rows are compared at an anchor for what a unit of the evaluator costs.
const MARKS_OF_A_UNIT: u64 = 64;
/// Where a row is compared with several values one by one, each costs as much as so many marks.
const MARKS_OF_A_VALUE: usize = 8;
/// So many bytes of values are looked up for what a unit costs.
const BYTES_OF_A_UNIT: u64 = 16;
/// So many nodes are looked at for what a unit costs.
const NODES_OF_A_UNIT: u64 = 8;

/// Replaces nodes by those to which a path leads from them, each once, in order. None if that costs too much.
fn select(
    way: &[Edge],
    document: &Document,
    symbols: &DocumentSymbols,
    nodes: &mut Vec<NodeId>,
    next: &mut Vec<NodeId>,
    budget: &mut Budget,
) -> Option<()> {
    let most = budget.left() / 2 * NODES_OF_A_UNIT;
    let mut seen = 0;
    let mut is_deep = false;
    let all = document.nodes();
    for edge in way {
        let kind = match edge.kind() {
            EdgeKind::Gap | EdgeKind::Computed => {
                is_deep = true;
                continue;
            }
            EdgeKind::Element => NodeKind::Element,
            EdgeKind::Attribute => NodeKind::Attribute,
            EdgeKind::Text => NodeKind::Text,
        };
        let passes = |id: &NodeId| {
            let node = &all[*id as usize];
            node.kind == kind && edge.symbol().is_none_or(|symbol| symbols.passes(node.name, symbol))
        };
        next.clear();
        for node in nodes.drain(..) {
            if seen > most {
                budget.charge(most / NODES_OF_A_UNIT);
                return None;
            }
            seen += 1;
            if is_deep {
                let last = all[node as usize].last;
                seen += u64::from(last - node);
                next.extend((node + 1..=last).filter(passes));
            } else if kind == NodeKind::Attribute {
                next.extend(document.attributes(node).filter(passes));
            } else {
                next.extend(document.children(node).inspect(|_| seen += 1).filter(passes));
            }
        }
        next.sort_unstable();
        next.dedup();
        std::mem::swap(nodes, next);
        is_deep = false;
    }
    budget.charge(seen / NODES_OF_A_UNIT);
    Some(())
}
