//! Finds the evaluations of an opaque subexpression that have equal results: for rows with the same constants, and at
//! context nodes with the same input values.

use super::SignatureConstants;
use super::dictionary::CodedRows;
use super::shape::{cells_of, takes_single_items};
use super::sieve::{FEW_SUBJECTS, MIN_NEEDLES, Sieve};
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use sardonyx_query::ir::cells::{Expr, ExprId, Function, Query};
use std::hash::{BuildHasher, Hash, Hasher};

/// Evaluating one set at every record of a document costs about as much as parsing it twice.
/// Sets are few if there are at most this many, and each has `MIN_SHARING_ROWS` rows on average.
const MAX_FEW_SETS: usize = 12;
pub(super) const MIN_SHARING_ROWS: usize = 8;
/// The inputs of a subexpression with more operands are not analysed.
const MAX_OPERANDS: usize = 64;

/// The distinct sets of the constants in some slots, numbered in the order of their first rows.
#[derive(Debug)]
pub(crate) struct SlotSets {
    pub(crate) slots: Vec<u32>,
    /// The code of a row is the number of its set.
    pub(crate) coded: CodedRows,
}

impl SlotSets {
    pub(super) fn new(constants: &SignatureConstants<'_>, slots: Vec<u32>) -> SlotSets {
        let values = |row: usize| slots.iter().map(move |slot| constants.value(row, *slot));
        let hash = |row: &usize| {
            let mut hasher = FixedState::default().build_hasher();
            values(*row).for_each(|value| value.hash(&mut hasher));
            hasher.finish()
        };
        let (mut first_rows, mut codes) = (HashTable::<usize>::new(), Vec::with_capacity(constants.rows));
        for row in 0..constants.rows {
            let next_code = first_rows.len() as u32;
            let entry = first_rows.entry(hash(&row), |first| values(*first).eq(values(row)), hash);
            codes.push(codes.get(*entry.or_insert(row).get()).copied().unwrap_or(next_code));
        }
        let coded = CodedRows::new(constants, &codes, first_rows.len());
        SlotSets { slots, coded }
    }

    pub(crate) fn count(&self) -> usize {
        self.coded.code_count()
    }

    pub(crate) fn are_few(&self, rows: usize) -> bool {
        are_few(self.count(), rows)
    }
}

/// Selects the sets of all slots of a subexpression, or of one side of its [`Sieve`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum SetsPart {
    All,
    Needles,
    Subjects,
}

impl SetsPart {
    pub(super) const BY_NUMBER: [SetsPart; 3] = [SetsPart::All, SetsPart::Needles, SetsPart::Subjects];
}

/// The distinct sets of the constants that one subexpression reads.
#[derive(Debug)]
pub(crate) struct ConstantSets {
    /// The sets of all slots in which rows differ.
    pub(crate) all: SlotSets,
    /// Uniform operands whose atomised values, together with the constants, determine the atomised result. `None` if
    /// the subexpression reads its context in any other way.
    pub(crate) inputs: Option<Vec<ExprId>>,
    pub(crate) sieve: Option<Sieve>,
}

impl ConstantSets {
    pub(super) fn new(constants: &SignatureConstants<'_>, differs: &[bool], expr: ExprId) -> ConstantSets {
        let all = SlotSets::new(constants, differing_slots(constants.query, differs, expr));
        let sieve = Sieve::find(constants, differs, expr)
            .filter(|sieve| sieve.subject_count() <= FEW_SUBJECTS.max(all.count() / MIN_NEEDLES));
        ConstantSets { all, inputs: inputs_of(constants.query, differs, expr), sieve }
    }

    pub(crate) fn count(&self) -> usize {
        self.all.count()
    }

    /// Without a sieve whose subject differs between rows, every part is the whole.
    pub(crate) fn part(&self, part: SetsPart) -> &SlotSets {
        match (part, self.sieve.as_ref().and_then(|sieve| sieve.sides.as_ref())) {
            (SetsPart::Needles, Some(sides)) => &sides.needles,
            (SetsPart::Subjects, Some(sides)) => &sides.subjects,
            _ => &self.all,
        }
    }

    /// The expected runs of the evaluator at one node.
    pub(super) fn evaluations(&self) -> usize {
        self.sieve.as_ref().map_or(self.count(), |sieve| 2 * sieve.subject_count())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.all.coded.memory_bytes() + self.sieve.as_ref().map_or(0, Sieve::memory_bytes)
    }
}

/// Whether evaluating this number of `sets` is cheap, and much cheaper than evaluating each of a table's `rows`.
pub(super) fn are_few(sets: usize, rows: usize) -> bool {
    sets <= MAX_FEW_SETS.min(rows / MIN_SHARING_ROWS)
}

/// Whether an expression builds a range or formats a value, which costs several times as much as a usual operation.
pub(super) fn is_costly(query: Query<'_>, expr: ExprId) -> bool {
    use Function as F;
    cells_of(query, expr).into_iter().flatten().any(|id| {
        matches!(query.as_expr(id), Some(Expr::Range(..)))
            || matches!(query.call(id), Some(F::FormatNumber | F::FormatDate | F::FormatTime | F::FormatDateTime))
    })
}

pub(super) fn differing_slots(query: Query<'_>, differs: &[bool], expr: ExprId) -> Vec<u32> {
    let cells = cells_of(query, expr).expect("the whole expression was small enough to analyse");
    cells.iter().filter_map(|id| query.cells[*id as usize].slot()).filter(|slot| differs[*slot as usize]).collect()
}

/// Computes [`ConstantSets::inputs`].
pub(super) fn inputs_of(query: Query<'_>, differs: &[bool], root: ExprId) -> Option<Vec<ExprId>> {
    let (mut pending, mut inputs) = (vec![root], Vec::new());
    for _ in 0..MAX_OPERANDS {
        let Some(expr) = pending.pop() else { return Some(inputs) };
        match query.expr(expr) {
            _ if query.facts(expr).is_closed() => {}
            _ if differing_slots(query, differs, expr).is_empty() => inputs.push(expr),
            Expr::And(a, b) | Expr::Or(a, b) | Expr::Range(a, b) => pending.extend([a, b]),
            Expr::Compare(_, a, b) | Expr::General(_, a, b) | Expr::Value(_, a, b) => pending.extend([a, b]),
            Expr::Arithmetic(_, a, b) | Expr::Calculate(_, a, b) => pending.extend([a, b]),
            Expr::Negate(a) | Expr::Minus(a) | Expr::Hinted(_, a) => pending.push(a),
            Expr::Key(_, _, a) | Expr::Cast(_, _, a) | Expr::Castable(_, _, a) => pending.push(a),
            Expr::If(condition, yes, no) => pending.extend([condition, yes, no]),
            Expr::Sequence(members) => pending.extend(query.list(members)),
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) if reads_only_values(function) => {
                pending.extend(query.list(arguments))
            }
            _ => return None,
        }
    }
    None
}

/// Whether a function is known not to tell apart two nodes that have the same value.
fn reads_only_values(function: Function) -> bool {
    use Function as F;
    takes_single_items(function) && !matches!(function, F::Name | F::LocalName | F::NamespaceUri)
        || matches!(function, F::Not | F::Boolean | F::Exists | F::Empty | F::Count | F::Data | F::DistinctValues)
        || matches!(function, F::Sum | F::Avg | F::Min | F::Max | F::IndexOf | F::StringJoin | F::CodepointEqual)
        || matches!(function, F::Head | F::Tail | F::Reverse | F::Subsequence | F::Remove | F::InsertBefore)
        || matches!(function, F::ContainsToken | F::ContainsWords | F::StringToCodepoints | F::CodepointsToString)
        || matches!(function, F::FormatNumber | F::FormatDate | F::FormatTime | F::FormatDateTime)
}
