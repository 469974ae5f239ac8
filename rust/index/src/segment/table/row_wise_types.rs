//! Predicts which operations columns cannot evaluate because of their operand types, such as a sum of durations, so that
//! a [`Shape`](super::Shape) can make them opaque.
//!
//! Documents have only untyped values, so the query alone determines the types. They are inferred by applying each
//! operation to a sample value of each possible operand type. The result never changes an answer. Keep this file in
//! step with `matcher/columnar/specialise/`.

use super::shape::{EvaluationMode, ItemClass, Subexpr};
use sardonyx_query::ir::cells::{Expr, ExprId, Function, PathStart, Query};
use sardonyx_query::library::{Atomic, AtomicType, Returns, arithmetic};
use sardonyx_query::lint::mistyped::sample;

/// The most subexpressions visited to infer the types of one operand.
const MAX_VISITS: usize = 256;

/// The context item is treated as a variable with this slot.
const CONTEXT_SLOT: u32 = u32::MAX;

/// One value of each type that the atomised items of an expression are known to have in some document.
type Samples = Vec<Atomic<'static>>;

/// The operations below `root` whose operand types columns cannot handle.
pub(super) fn row_wise_operations(query: Query<'_>, root: &Subexpr) -> Vec<ExprId> {
    let mut inference = TypeInference { query, variables: Vec::new(), visits_left: 0, row_wise: Vec::new() };
    inference.visit(root);
    inference.row_wise
}

fn node_samples() -> Samples {
    vec![Atomic::Untyped("1".into())]
}

/// Whether values of a type can be added up in columns.
fn is_summable(kind: AtomicType) -> bool {
    matches!(kind, AtomicType::Untyped | AtomicType::Integer | AtomicType::Decimal | AtomicType::Double)
}

/// Whether a type is a duration that no column can hold.
fn has_months(kind: AtomicType) -> bool {
    matches!(kind, AtomicType::Duration | AtomicType::YearMonthDuration)
}

fn fits_column(kind: AtomicType) -> bool {
    !has_months(kind) && !matches!(kind, AtomicType::String | AtomicType::Boolean)
}

struct TypeInference<'a> {
    query: Query<'a>,
    /// The slots and samples of the variables in scope, innermost last.
    variables: Vec<(u32, Samples)>,
    visits_left: usize,
    row_wise: Vec<ExprId>,
}

impl TypeInference<'_> {
    fn visit(&mut self, subexpr: &Subexpr) {
        match (self.query.expr(subexpr.expr), &subexpr.operands[..]) {
            _ if subexpr.mode != EvaluationMode::Varying => {}
            (Expr::Bind(_, slot, ..), [value, body]) => {
                let samples = self.samples_of(value);
                self.visit(value);
                self.with_variable(slot, samples, |this| this.visit(body));
            }
            (Expr::Each(..) | Expr::Map(..) | Expr::Filter(..), [items, bodies @ ..]) => {
                let samples = self.samples_of(items);
                self.visit(items);
                self.visit_in_context(samples, bodies);
            }
            (Expr::Path(PathStart::Expr(_), _), [start, predicates @ ..]) => {
                self.visit(start);
                self.visit_in_context(node_samples(), predicates);
            }
            (Expr::Path(..), predicates) => self.visit_in_context(node_samples(), predicates),
            _ if self.is_row_wise(subexpr) => self.row_wise.push(subexpr.expr),
            (_, operands) => operands.iter().for_each(|operand| self.visit(operand)),
        }
    }

    /// Visits subexpressions whose context item has the types of `context`.
    fn visit_in_context(&mut self, context: Samples, subexprs: &[Subexpr]) {
        self.with_variable(CONTEXT_SLOT, context, |this| subexprs.iter().for_each(|subexpr| this.visit(subexpr)));
    }

    /// Whether the operation itself is unsupported for its operand types. Nested operations are not examined.
    fn is_row_wise(&mut self, subexpr: &Subexpr) -> bool {
        use AtomicType::{Decimal, Float, String, Time, Untyped};
        use Function as F;
        let has_numbers = subexpr.operands.iter().any(|operand| operand.class == ItemClass::Number);
        match (self.query.expr(subexpr.expr), &subexpr.operands[..]) {
            (Expr::Apply(F::Sum | F::Avg, _), [items]) => !self.types(items).all(is_summable),
            (Expr::Apply(F::Min | F::Max, _), [items]) => match self.types(items).collect::<Vec<_>>()[..] {
                [only] => !fits_column(only),
                ref several => !several.iter().copied().all(is_summable),
            },
            (Expr::Apply(F::DistinctValues, _), [items]) => {
                !self.types(items).all(|kind| matches!(kind, Untyped | String))
            }
            // Without varying numbers, the evaluator applies any other operation once to each item of the document.
            _ if !has_numbers => false,
            (Expr::Calculate(..), [a, b]) => {
                !self.types(a).chain(self.types(b)).all(fits_column) || self.types(subexpr).any(|kind| kind == Time)
            }
            (Expr::General(..) | Expr::Value(..), [a, b]) => self.types(a).chain(self.types(b)).any(has_months),
            (Expr::Apply(F::Round, _), [number, _])
            | (Expr::Apply(F::RoundHalfToEven, _), [number, ..])
            | (Expr::Cast(Decimal, ..), [number]) => self.types(number).any(|kind| kind == Float),
            _ => false,
        }
    }

    fn types(&mut self, subexpr: &Subexpr) -> impl Iterator<Item = AtomicType> + use<> {
        self.samples_of(subexpr).into_iter().map(|value| value.atomic_type())
    }

    fn samples_of(&mut self, subexpr: &Subexpr) -> Samples {
        self.visits_left = MAX_VISITS;
        self.samples(subexpr.expr)
    }

    fn samples(&mut self, expr: ExprId) -> Samples {
        use Function as F;
        let Some(visits_left) = self.visits_left.checked_sub(1) else { return Samples::new() };
        self.visits_left = visits_left;
        let query = self.query;
        let mut samples: Samples = match query.expr(expr) {
            Expr::Each(context, items) | Expr::Map(context, items) => {
                let context = self.samples(context);
                self.with_variable(CONTEXT_SLOT, context, |this| this.samples(items))
            }
            Expr::Filter(items, _) | Expr::Minus(items) => self.samples(items),
            Expr::Sequence(members) => query.list(members).flat_map(|member| self.samples(member)).collect(),
            Expr::If(_, yes, no) => [self.samples(yes), self.samples(no)].concat(),
            Expr::Variable(slot) => self.variable(slot).unwrap_or_default(),
            Expr::ContextItem => self.variable(CONTEXT_SLOT).unwrap_or_else(node_samples),
            Expr::Bind(_, slot, value, body) => {
                let samples = self.samples(value);
                self.with_variable(slot, samples, |this| this.samples(body))
            }
            Expr::Calculate(op, a, b) => {
                let (left, right) = (self.samples(a), self.samples(b));
                left.iter().flat_map(|a| right.iter().filter_map(move |b| arithmetic(op, a, b).ok())).collect()
            }
            Expr::Apply(F::Head | F::DistinctValues | F::Sum | F::Avg | F::Min | F::Max, arguments)
            | Expr::Apply(F::Abs | F::Floor | F::Ceiling | F::Round | F::RoundHalfToEven, arguments) => {
                query.list(arguments).take(1).flat_map(|first| self.samples(first)).collect()
            }
            Expr::Apply(F::Tokenize, _) => vec![Atomic::String("".into())],
            Expr::Apply(function, _) if matches!(function.returns(), Returns::Numeric) => vec![Atomic::Integer(1)],
            _ => sample(query, expr).into_iter().collect(),
        };
        samples.sort_by_key(|value| value.atomic_type() as u8);
        samples.dedup_by_key(|value| value.atomic_type());
        samples
    }

    fn variable(&self, slot: u32) -> Option<Samples> {
        self.variables.iter().rfind(|(bound_slot, _)| *bound_slot == slot).map(|(_, samples)| samples.clone())
    }

    fn with_variable<T>(&mut self, slot: u32, samples: Samples, body: impl FnOnce(&mut Self) -> T) -> T {
        self.variables.push((slot, samples));
        let result = body(self);
        self.variables.pop();
        result
    }
}
