//! Evaluates constant expressions at registration, to learn their types and that they do not fail.

use sardonyx_document::{Document, Limits, parse_str};
use sardonyx_query::eval::{Evaluator, Focus, Program};
use sardonyx_query::ir::cells::{Constant, Expr as Filter, ExprId, Function, Query, QueryBuilder};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::library::{ArithmeticOp, AtomicType, Item};
use sardonyx_query::syntax::xquery::ast::Expr;
use sardonyx_query::syntax::xquery::lower::Lowering;
use std::sync::LazyLock;

/// Bounds the cost of evaluating a constant expression at registration, to learn its type.
pub(super) const CONSTANT_COST_LIMIT: u64 = 100_000;

/// Documents whose current times are the start of the year 1 and the end of the year 9999.
static EXTREME_TIMES: LazyLock<[Document; 2]> = LazyLock::new(|| {
    [-62_135_596_800, 253_402_300_799].map(|seconds: i64| {
        let mut document = parse_str("<a/>", &Limits::default()).expect("well-formed");
        document.set_now(seconds * 1_000_000);
        document
    })
});

/// The type of a non-empty sequence that does not depend on the document's content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ConstantType {
    /// `xs:integer` stands for all numeric types.
    pub(super) kind: AtomicType,
    pub(super) is_single: bool,
}

pub(super) const ONE_STRING: ConstantType = ConstantType { kind: AtomicType::String, is_single: true };

/// The text of a fixed value of a type that is not numeric.
pub(super) fn sample_text(kind: AtomicType) -> Option<&'static str> {
    Some(match kind {
        AtomicType::String => "",
        AtomicType::Boolean => "false",
        AtomicType::Date => "1970-01-01",
        AtomicType::Time => "00:00:00",
        AtomicType::DateTime => "1970-01-01T00:00:00",
        AtomicType::Duration | AtomicType::DayTimeDuration => "P0D",
        AtomicType::YearMonthDuration => "P0M",
        _ => return None,
    })
}

/// Whether a constant is the text of a sample.
pub(super) fn is_sample(constant: &Constant) -> bool {
    let mut samples = AtomicType::ALL.iter().map(|kind| sample_text(*kind).unwrap_or("NaN"));
    matches!(constant, Constant::String(text) if samples.any(|sample| *sample == **text))
}

/// Returns the type of an expression that reads no nodes, never fails, and returns values of a single type.
pub(super) fn constant_type(builder: &QueryBuilder, id: ExprId) -> Option<ConstantType> {
    evaluate(builder, id, &mut CONSTANT_COST_LIMIT.clone())?
}

/// Like [`evaluate`], for an XPath expression.
pub(super) fn evaluate_constant(expr: &Expr, cost_left: &mut u64) -> Option<Option<ConstantType>> {
    let mut builder = QueryBuilder::default();
    let root = Lowering::of_filter(&mut builder, &mut Symbols::default(), false).expr(expr);
    evaluate(&builder, root, cost_left)
}

/// Returns `Some` if an expression reads no nodes and never fails, with a type if all its items have the same type.
fn evaluate(builder: &QueryBuilder, id: ExprId, cost_left: &mut u64) -> Option<Option<ConstantType>> {
    let query = builder.query(id);
    if !query.facts(id).is_closed() {
        return None;
    }
    let is_now = |query: Query<'_>, id| query.call(id).is_some_and(Function::uses_now);
    let mut cells = Vec::new();
    let root = query.extract(&mut cells);
    let subquery = Query { cells: &cells, root };
    if (0..=root).any(|id| matches!(subquery.as_expr(id), Some(Filter::Path(..)))) {
        return None;
    }
    // If the current time plus or minus a constant succeeds at both extremes, it succeeds at all times between.
    let documents = match ((0..=root).filter(|id| is_now(subquery, *id)).count(), subquery.expr(root)) {
        (0, _) => &EXTREME_TIMES[..1],
        (1, _) if is_now(subquery, root) => &EXTREME_TIMES[..1],
        (1, Filter::Calculate(ArithmeticOp::Add | ArithmeticOp::Subtract, a, _)) if is_now(subquery, a) => {
            &EXTREME_TIMES[..]
        }
        _ => return None,
    };
    let program = Program { query: subquery, constants: &builder.constants, host: None, is_repeated: false };
    documents.iter().try_fold(None, |_, document| {
        let symbols = DocumentSymbols::default();
        let mut evaluator = Evaluator::new(document, &symbols, *cost_left);
        let values = evaluator.sequence(program, &Focus::node(0));
        *cost_left = cost_left.saturating_sub(evaluator.cost());
        values.ok().map(|values| common_type(&values))
    })
}

fn common_type(values: &[Item<'_>]) -> Option<ConstantType> {
    let mut kinds = values.iter().map(|item| match item {
        Item::Atomic(value) if value.is_numeric() => Some(AtomicType::Integer),
        Item::Atomic(value) => Some(value.atomic_type()),
        _ => None,
    });
    let kind = kinds.next()??;
    kinds.all(|other| other == Some(kind)).then_some(ConstantType { kind, is_single: values.len() == 1 })
}
