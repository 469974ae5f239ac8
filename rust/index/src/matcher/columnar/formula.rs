//! Formulas: the remainder of a filter once the values of a document are filled in.
//!
//! For a document with the price 20, `price * ? > ?` becomes `20 * column0 > column1`. A formula reads only columns. It
//! consists of [`Condition`]s, which give a truth value for each row, and [`Term`]s, which give a double. A term is
//! *exact* if it has one value for each row; an inexact term only has bounds.

use super::lanes::{self, Intervals, LaneTruth};
use crate::segment::zones::ZONE_ROWS;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::eval::compare_numbers;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp};
use smallvec::SmallVec;
use std::ops::Range;

/// Deeper or larger formulas are not evaluated, which bounds the stack and the memory.
const MAX_DEPTH: u8 = 160;
const MAX_NODES: usize = 1 << 20;
const MAX_ROW_WORDS: usize = 1 << 25;
/// Limits on the number of shared conditions, and on the operands of one.
const MAX_SHARED: usize = 1 << 12;
const MAX_SHARED_OPERANDS: usize = 64;

/// A truth value for each row, as an index into [`Formula::tests`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Condition(pub(super) u32);

pub(super) const NEVER: Condition = Condition(0);
pub(super) const ALWAYS: Condition = Condition(1);
/// Unknown for every row. Rows whose answer depends on this condition must be verified.
pub(super) const OPAQUE: Condition = Condition(2);

impl From<bool> for Condition {
    fn from(holds: bool) -> Condition {
        if holds { ALWAYS } else { NEVER }
    }
}

pub(super) type Conditions = SmallVec<Condition, 8>;

/// A double for each row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Term {
    /// The same for all rows.
    Known(f64),
    Column(ColumnRef),
    /// An index into [`Formula::operations`].
    Computed(u32),
}

/// A column of the signature's table, read as numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ColumnRef {
    pub(super) column: u32,
    /// For a string column: whether to read dictionary codes instead of the segment's string numbers.
    pub(super) is_coded: bool,
}

/// The definition of a [`Condition`].
#[derive(Clone, Debug)]
pub(super) enum ConditionNode {
    /// One of [`NEVER`], [`ALWAYS`] and [`OPAQUE`].
    Constant,
    Not(Condition),
    /// The `or` (true) or the `and` (false) of a range of [`Formula::members`].
    Junction(bool, Range<u32>),
    Compare(CompareOp, Term, Term),
    /// Holds for the rows in a sorted range of [`Formula::rows`].
    Rows(Range<u32>),
    /// Holds for the rows whose bits are set in a range of [`Formula::rows`], which has one mask for each block.
    Masks(Range<u32>),
}

/// The operator of a *shared* condition, which is built and scanned only once however many nodes give rise to it.
/// Strings repeat in documents, so the tests of strings and their combinations are shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum SharedOperator {
    /// The column has one of the operands as its value.
    OneOf(ColumnRef),
    Not,
    Junction(bool),
}

type SharedKey = (SharedOperator, SmallVec<u32, 6>);

/// A function of one double. The `Near` functions widen a value to an interval, which makes the term inexact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unary {
    Negate,
    Abs,
    Square,
    Floor,
    Ceiling,
    Round,
    /// Rounding towards zero.
    Truncate,
    /// Rounding to the nearest `xs:float`.
    ToFloat,
    /// Keeps a value in the range where doubles hold all integers, and otherwise acts like [`Unary::NearDecimal`].
    NearInteger,
    /// Widens by the rounding error, so that the interval encloses the result of exact decimal arithmetic.
    NearDecimal,
    /// Widens by 1, for the order key of a time between two milliseconds. A key too large to be added exactly becomes
    /// unknown.
    NearKey,
}

/// An aggregate over a list of terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fold {
    /// Adds in list order, starting from -0.
    Sum,
    /// A sum with [`Unary::NearInteger`] or [`Unary::NearDecimal`] applied after each addition.
    EnclosedSum(Unary),
    Min,
    Max,
}

/// The definition of a [`Term::Computed`].
#[derive(Clone, Debug)]
pub(super) enum Operation {
    Unary(Unary, Term),
    Binary(ArithmeticOp, Term, Term),
    /// Aggregates the terms in a range of [`Formula::guarded`] whose conditions hold for the row.
    Fold(Fold, Range<u32>),
    /// The term itself, which lies between these bounds for every row for which it matters.
    Bounded(Term, f64, f64),
}

/// The depth and exactness of a condition or term, computed when it is added.
#[derive(Clone, Copy, Debug)]
struct NodeTraits {
    depth: u8,
    is_exact: bool,
    is_shared: bool,
}

impl NodeTraits {
    const LEAF: NodeTraits = NodeTraits { depth: 0, is_exact: true, is_shared: false };

    fn and(self, other: NodeTraits) -> NodeTraits {
        NodeTraits { depth: self.depth.max(other.depth), is_exact: self.is_exact && other.is_exact, is_shared: false }
    }
}

/// An arena of conditions and terms, which the specialiser fills and the scan reads.
///
/// Nodes refer only to earlier nodes. The constructors fold constants, so a condition that the document alone decides
/// becomes [`ALWAYS`] or [`NEVER`]. Call [`Self::clear`] before each use, including the first.
#[derive(Debug, Default)]
pub(super) struct Formula {
    pub(super) tests: Vec<ConditionNode>,
    pub(super) operations: Vec<Operation>,
    pub(super) members: Vec<Condition>,
    pub(super) guarded: Vec<(Condition, Term)>,
    pub(super) rows: Vec<u32>,
    test_traits: Vec<NodeTraits>,
    operation_traits: Vec<NodeTraits>,
    /// The bounds of each operation over all rows.
    operation_bounds: Vec<Intervals<1>>,
    shared: HashMap<SharedKey, Condition, FixedState>,
    bounds: Vec<Option<(f64, f64)>>,
    depth: u8,
}

/// `a op b`, as XPath computes it for doubles.
#[inline]
pub(super) fn calculate(op: ArithmeticOp, a: f64, b: f64) -> f64 {
    match op {
        ArithmeticOp::Add => a + b,
        ArithmeticOp::Subtract => a - b,
        ArithmeticOp::Multiply => a * b,
        ArithmeticOp::Divide => a / b,
        // The integer remainder is much faster than the floating-point one.
        ArithmeticOp::Modulo if f64::from(a as u32) == a && f64::from(b as u32) == b && a > 0.0 && b > 0.0 => {
            f64::from(a as u32 % b as u32)
        }
        ArithmeticOp::Modulo => a % b,
    }
}

impl Formula {
    /// Resets the arena to the three constant conditions. `bounds` has the least and the greatest value of each
    /// numeric column.
    pub(super) fn clear(&mut self, bounds: &[Option<(f64, f64)>]) {
        bounds.clone_into(&mut self.bounds);
        self.shared.clear();
        self.tests.clear();
        self.tests.resize(3, ConditionNode::Constant);
        self.test_traits.clear();
        self.test_traits.extend([
            NodeTraits::LEAF,
            NodeTraits::LEAF,
            NodeTraits { is_exact: false, ..NodeTraits::LEAF },
        ]);
        self.operations.clear();
        self.operation_traits.clear();
        self.operation_bounds.clear();
        self.members.clear();
        self.guarded.clear();
        self.rows.clear();
        self.depth = 0;
    }

    #[inline]
    pub(super) fn is_too_large(&self) -> bool {
        self.depth > MAX_DEPTH
            || self.tests.len() + self.operations.len() + self.guarded.len() > MAX_NODES
            || self.rows.len() > MAX_ROW_WORDS
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.tests.capacity() * size_of::<ConditionNode>()
            + self.operations.capacity() * size_of::<(Operation, Intervals<1>)>()
            + self.guarded.capacity() * size_of::<(Condition, Term)>()
            + self.shared.capacity() * size_of::<(SharedKey, Condition)>()
            + (self.members.capacity() + self.rows.capacity()) * size_of::<u32>()
    }

    #[inline]
    fn traits(&self, term: Term) -> NodeTraits {
        if let Term::Computed(number) = term { self.operation_traits[number as usize] } else { NodeTraits::LEAF }
    }

    /// Whether a term has one value for each row, and not only bounds.
    #[inline]
    pub(super) fn is_exact(&self, term: Term) -> bool {
        self.traits(term).is_exact
    }

    fn parent_traits(&mut self, operands: NodeTraits) -> NodeTraits {
        let depth = operands.depth.saturating_add(1);
        self.depth = self.depth.max(depth);
        NodeTraits { depth, is_shared: false, ..operands }
    }

    fn push_condition(&mut self, test: ConditionNode, operands: NodeTraits) -> Condition {
        let traits = self.parent_traits(operands);
        self.tests.push(test);
        self.test_traits.push(traits);
        Condition(self.tests.len() as u32 - 1)
    }

    /// Finds the shared condition with this operator and these operands, or builds it.
    pub(super) fn shared(
        &mut self,
        operator: SharedOperator,
        operands: &[u32],
        build: impl FnOnce(&mut Formula) -> Condition,
    ) -> Condition {
        if operands.len() > MAX_SHARED_OPERANDS {
            return build(self);
        }
        let key = (operator, SmallVec::from(operands));
        if let Some(known) = self.shared.get(&key) {
            return *known;
        }
        let condition = build(self);
        if self.shared.len() < MAX_SHARED {
            self.shared.insert(key, condition);
            self.test_traits[condition.0 as usize].is_shared = true;
        }
        condition
    }

    fn push_operation(&mut self, operation: Operation, operands: NodeTraits) -> Term {
        let traits = self.parent_traits(operands);
        self.operation_bounds.push(self.bounds_of_operation(&operation));
        self.operations.push(operation);
        self.operation_traits.push(traits);
        Term::Computed(self.operations.len() as u32 - 1)
    }

    #[inline]
    pub(super) fn not(&mut self, condition: Condition) -> Condition {
        match (condition, &self.tests[condition.0 as usize]) {
            (NEVER, _) => ALWAYS,
            (ALWAYS, _) => NEVER,
            (OPAQUE, _) => OPAQUE,
            (_, ConditionNode::Not(negated)) => *negated,
            _ => {
                let traits = self.test_traits[condition.0 as usize];
                let build = |formula: &mut Formula| formula.push_condition(ConditionNode::Not(condition), traits);
                if traits.is_shared { self.shared(SharedOperator::Not, &[condition.0], build) } else { build(self) }
            }
        }
    }

    /// Returns `condition` if `wanted` is true, and otherwise its negation.
    #[inline]
    pub(super) fn has_value(&mut self, wanted: bool, condition: Condition) -> Condition {
        if wanted { condition } else { self.not(condition) }
    }

    /// The `or` (`is_any`) or the `and` of the members.
    pub(super) fn junction(&mut self, is_any: bool, members: impl IntoIterator<Item = Condition>) -> Condition {
        let (start, decisive, neutral) = (self.members.len(), Condition::from(is_any), Condition::from(!is_any));
        let mut traits = NodeTraits::LEAF;
        for member in members {
            if member == decisive {
                self.members.truncate(start);
                return decisive;
            }
            if member != neutral && self.members[start..].last() != Some(&member) {
                self.members.push(member);
                traits = traits.and(self.test_traits[member.0 as usize]);
            }
        }
        match self.members.len() - start {
            0 => neutral,
            1 => self.members.pop().unwrap_or(neutral),
            _ if self.members[start..].iter().all(|member| self.test_traits[member.0 as usize].is_shared) => {
                let mut distinct: SmallVec<u32, 16> = self.members.drain(start..).map(|member| member.0).collect();
                distinct.sort_unstable();
                distinct.dedup();
                self.shared(SharedOperator::Junction(is_any), &distinct, |formula| {
                    formula.members.extend(distinct.iter().copied().map(Condition));
                    formula.push_condition(
                        ConditionNode::Junction(is_any, start as u32..formula.members.len() as u32),
                        traits,
                    )
                })
            }
            _ => self.push_condition(ConditionNode::Junction(is_any, start as u32..self.members.len() as u32), traits),
        }
    }

    #[inline]
    pub(super) fn and(&mut self, a: Condition, b: Condition) -> Condition {
        match (a, b) {
            (ALWAYS, other) | (other, ALWAYS) => other,
            _ => self.junction(false, [a, b]),
        }
    }

    #[inline]
    pub(super) fn or(&mut self, a: Condition, b: Condition) -> Condition {
        match (a, b) {
            (NEVER, other) | (other, NEVER) => other,
            _ => self.junction(true, [a, b]),
        }
    }

    /// `a and not b`.
    #[inline]
    pub(super) fn and_not(&mut self, a: Condition, b: Condition) -> Condition {
        let b = self.not(b);
        self.and(a, b)
    }

    pub(super) fn compare(&mut self, op: CompareOp, a: Term, b: Term) -> Condition {
        match (a, b) {
            (Term::Known(a), Term::Known(b)) => compare_numbers(op, a, b).into(),
            (Term::Known(known), _) | (_, Term::Known(known)) if known.is_nan() => (op == CompareOp::NotEqual).into(),
            (Term::Known(_), _) => self.compare(op.mirrored(), b, a),
            _ => self.compare_bounds(op, a, b).map_or_else(
                || self.push_condition(ConditionNode::Compare(op, a, b), self.traits(a).and(self.traits(b))),
                Condition::from,
            ),
        }
    }

    /// The result of a comparison, if the bounds of its terms show it to be the same for all rows.
    #[inline]
    fn compare_bounds(&self, op: CompareOp, a: Term, b: Term) -> Option<bool> {
        let Intervals { lows: [low], highs: [high] } = self.bounds_of(b);
        let truth = self.bounds_of(a).compare(op, |_| (low, high));
        (truth.undecided() & 1 == 0).then_some(truth.sure & 1 == 1)
    }

    /// The bounds of a term over all rows.
    #[inline]
    pub(super) fn bounds_of(&self, term: Term) -> Intervals<1> {
        match term {
            Term::Known(known) => Intervals::points([known]),
            Term::Column(source) => match self.bounds.get(source.column as usize) {
                Some(&Some((low, high))) => Intervals { lows: [low], highs: [high] },
                _ => Intervals::points([f64::NAN]),
            },
            Term::Computed(number) => self.operation_bounds[number as usize],
        }
    }

    fn bounds_of_operation(&self, operation: &Operation) -> Intervals<1> {
        match *operation {
            Operation::Unary(function, a) => self.bounds_of(a).unary(function),
            Operation::Binary(op, a, b) => self.bounds_of(a).binary(op, &self.bounds_of(b)),
            Operation::Bounded(a, low, high) => self.bounds_of(a).clamped(low, high),
            Operation::Fold(fold, Range { start, end }) => {
                let mut total = Intervals::points(lanes::identity(fold));
                for &(condition, term) in &self.guarded[start as usize..end as usize] {
                    let within = LaneTruth { sure: (condition == ALWAYS).into(), possible: 1 };
                    total.fold_in(fold, within, &self.bounds_of(term));
                }
                total
            }
        }
    }

    /// Like [`Self::one_of_rows`], as a bit set over a table of `table_rows` rows.
    pub(super) fn one_of_many_rows(&mut self, rows: impl Iterator<Item = u32>, table_rows: usize) -> Condition {
        let start = self.rows.len();
        self.rows.resize(start + table_rows.div_ceil(ZONE_ROWS), 0);
        let masks = &mut self.rows[start..];
        rows.for_each(|row| masks[row as usize / ZONE_ROWS] |= 1 << (row as usize % ZONE_ROWS));
        self.push_condition(ConditionNode::Masks(start as u32..self.rows.len() as u32), NodeTraits::LEAF)
    }

    /// A condition that holds for exactly these rows, which must be distinct.
    pub(super) fn one_of_rows(&mut self, rows: impl IntoIterator<Item = u32>) -> Condition {
        let start = self.rows.len();
        self.rows.extend(rows);
        self.rows[start..].sort_unstable();
        let range = start as u32..self.rows.len() as u32;
        if range.is_empty() { NEVER } else { self.push_condition(ConditionNode::Rows(range), NodeTraits::LEAF) }
    }

    pub(super) fn unary(&mut self, function: Unary, term: Term) -> Term {
        let is_exact = !matches!(function, Unary::NearInteger | Unary::NearDecimal | Unary::NearKey);
        if let (Term::Known(known), true) = (term, is_exact) {
            return Term::Known(lanes::unary(function, &[known])[0]);
        }
        self.push_operation(
            Operation::Unary(function, term),
            self.traits(term).and(NodeTraits { is_exact, ..NodeTraits::LEAF }),
        )
    }

    pub(super) fn binary(&mut self, op: ArithmeticOp, a: Term, b: Term) -> Term {
        match (a, b) {
            (Term::Known(a), Term::Known(b)) => Term::Known(calculate(op, a, b)),
            (Term::Known(known), _) | (_, Term::Known(known)) if known.is_nan() => Term::Known(known),
            // Interval arithmetic would treat the two factors as independent, and allow a negative product.
            _ if op == ArithmeticOp::Multiply && self.are_same(a, b, 4) => self.unary(Unary::Square, a),
            _ => self.push_operation(Operation::Binary(op, a, b), self.traits(a).and(self.traits(b))),
        }
    }

    /// Whether two exact terms are structurally equal, looking at most `levels` deep.
    fn are_same(&self, a: Term, b: Term, levels: u8) -> bool {
        match (a, b) {
            (Term::Known(a), Term::Known(b)) => a.to_bits() == b.to_bits(),
            _ if !self.is_exact(a) => false,
            (Term::Computed(x), Term::Computed(y)) if x != y && levels > 0 => {
                let same = |a: &Term, b: &Term| self.are_same(*a, *b, levels - 1);
                match (&self.operations[x as usize], &self.operations[y as usize]) {
                    (Operation::Unary(f, a), Operation::Unary(g, b)) => f == g && same(a, b),
                    (Operation::Binary(f, a, c), Operation::Binary(g, b, d)) => f == g && same(a, b) && same(c, d),
                    _ => false,
                }
            }
            _ => a == b,
        }
    }

    /// Aggregates, for each row, the terms whose conditions hold.
    pub(super) fn fold(&mut self, fold: Fold, terms: impl IntoIterator<Item = (Condition, Term)>) -> Term {
        let start = self.guarded.len();
        self.guarded.extend(terms);
        let mut traits = NodeTraits { is_exact: !matches!(fold, Fold::EnclosedSum(_)), ..NodeTraits::LEAF };
        for (condition, term) in &self.guarded[start..] {
            traits = traits.and(self.test_traits[condition.0 as usize]).and(self.traits(*term));
        }
        self.push_operation(Operation::Fold(fold, start as u32..self.guarded.len() as u32), traits)
    }

    /// Declares bounds of a term that interval arithmetic would not find.
    pub(super) fn bounded(&mut self, term: Term, (low, high): (f64, f64)) -> Term {
        self.push_operation(Operation::Bounded(term, low, high), self.traits(term))
    }

    /// Counts, for each row, the conditions that hold.
    pub(super) fn count(&mut self, conditions: impl Iterator<Item = Condition> + Clone) -> Term {
        let others: Conditions = conditions.clone().filter(|condition| *condition != ALWAYS).collect();
        self.count_from((conditions.count() - others.len()) as f64, &others)
    }

    /// Like [`Self::count`], but starts counting at `start`.
    pub(super) fn count_from(&mut self, start: f64, conditions: &[Condition]) -> Term {
        if conditions.is_empty() {
            return Term::Known(start);
        }
        let mut sorted = Conditions::from(conditions);
        sorted.sort_unstable_by_key(|condition| condition.0);
        let counts = sorted.chunk_by(|a, b| a == b).map(|equal| (equal[0], Term::Known(equal.len() as f64)));
        self.fold(Fold::Sum, [(ALWAYS, Term::Known(start))].into_iter().chain(counts))
    }
}
