//! The `WHERE` conditions of operators, compiled so that similar conditions are evaluated once.
//!
//! `new - old > 5` and `new - old > 9` have the same *form*, and differ in an *indexed constant*. Evaluating the form
//! on a pair gives integer measures, and each query's constants give integer bounds. A condition holds exactly if every
//! measure is at least its bound, so an index finds the satisfied queries. `comparisons.rs` explains the encoding.
//! A condition with any other constants is split into terms, which share their forms in the same way (`terms.rs`).
//!
//! The values that a condition reads from the two documents are its *inputs*, which tuples store verbatim
//! (`expression/`). The paper has only equalities between blocks.

mod comparisons;
mod estimates;
mod expression;
mod forms;
mod intervals;
mod pair_filters;
mod projections;
mod pruning;
mod term_table;
mod terms;
mod text_ranges;
mod typed_comparisons;

pub(crate) use expression::{Conversion, ExpectedTexts, Expression, InputSpec};
pub(crate) use forms::Forms;
pub(crate) use projections::{Fingerprint, Fingerprints, ProjectedValues, Projection, ProjectionSummary};
pub(crate) use pruning::{InputSummaries, ValueSummary};
pub(crate) use term_table::{PairTest, TermTable, VariantEvaluator};

use crate::plan::parts::OperandId;
use comparisons::IndexedComparison;
use expression::Evaluation;
use sardonyx_index::cache_lines::prefetch;
use sardonyx_query::ir::cells::{Cell, Constant, ExprId};
use sardonyx_query::syntax::xscl::ast;
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};
use terms::{SplitCondition, Term};
use typed_comparisons::TypedComparison;

pub(crate) type FormId = u32;

/// The bounds of a condition, or the corresponding measures of a pair.
pub(crate) type Coordinates = SmallVec<i64, 4>;

fn reach(measures: &[i64], bounds: &[i64]) -> bool {
    measures.iter().zip(bounds).all(|(measure, bound)| measure >= bound)
}

/// Where an input is stored: in the left or right tuple, under an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ConditionInput {
    pub(crate) is_left: bool,
    pub(crate) operand: OperandId,
}

/// A condition without its indexed constants. Forms are immutable, and are equal if their texts and inputs are.
#[derive(Debug)]
pub(crate) struct Form {
    /// The canonical text, which is part of stable names.
    pub(super) text: Box<str>,
    pub(crate) inputs: Box<[ConditionInput]>,
    expression: Expression,
    /// The XPath 1.0 conjuncts with an indexed constant. The expression lists those of XPath 3.1.
    comparisons: Box<[IndexedComparison]>,
    other_conjuncts: Box<[ExprId]>,
    /// The inputs that each conjunct reads. Only hot keys need them.
    conjunct_inputs: OnceLock<Box<[Vec<usize>]>>,
    projections: OnceLock<Box<[Projection]>>,
}

/// An operand of the outermost `and` of a form.
enum Conjunct<'f> {
    Other(ExprId),
    Indexed(&'f IndexedComparison),
    Typed(&'f TypedComparison),
}

impl Conjunct<'_> {
    /// Appends the conjunct's measures, and returns whether it holds for any constant. Returns `None` if the budget
    /// runs out.
    #[inline]
    fn add_measures(&self, evaluation: &mut Evaluation<'_>, measures: &mut Coordinates) -> Option<bool> {
        match self {
            Conjunct::Other(id) => evaluation.truth(*id),
            Conjunct::Indexed(comparison) => comparison.add_measures(evaluation, measures),
            Conjunct::Typed(comparison) => comparison.add_measures(evaluation, measures),
        }
    }

    fn root(&self) -> ExprId {
        match self {
            Conjunct::Other(id) => *id,
            Conjunct::Indexed(comparison) => comparison.conjunct,
            Conjunct::Typed(comparison) => comparison.conjunct,
        }
    }

    fn measure_count(&self) -> usize {
        match self {
            Conjunct::Other(_) => 0,
            Conjunct::Indexed(comparison) if !comparison.is_number() => 4,
            Conjunct::Indexed(_) | Conjunct::Typed(_) => 2,
        }
    }
}

/// The result of a form on one pair, in three-valued logic. A conjunct that raises an error is *unknown*.
#[derive(Clone, Debug, Default)]
pub(crate) struct FormResult {
    /// `None` if the form holds for no constants.
    pub(crate) measures: Option<Coordinates>,
    /// If a conjunct is unknown and none is false: the measures with the unknown conjuncts taken as true, and the
    /// error.
    pub(crate) unknown: Option<(Coordinates, Arc<str>)>,
}

impl PartialEq for Form {
    fn eq(&self, other: &Form) -> bool {
        (&self.text, &self.inputs) == (&other.text, &other.inputs)
    }
}

impl Eq for Form {}

impl Hash for Form {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.text, &self.inputs).hash(state);
    }
}

impl Form {
    /// Starts loading the lists that an evaluation reads.
    pub(crate) fn prefetch(&self) {
        prefetch(&*self.inputs);
        prefetch(&*self.comparisons);
        self.expression.prefetch();
    }

    /// Evaluates the form on the verbatim input `values` of one pair. Returns the measures to compare with each query's
    /// bounds, or `Some(None)` if no constants can satisfy the form. Subtracts the cost from `remaining`, and returns
    /// `None` if that runs out.
    pub(crate) fn measures(&self, values: &[&str], remaining: &mut u64) -> Option<Option<Coordinates>> {
        let mut evaluation = self.expression.start_evaluation(values, remaining)?;
        let mut measures = Coordinates::new();
        for conjunct in self.conjuncts() {
            evaluation.error = None;
            if !conjunct.add_measures(&mut evaluation, &mut measures)? {
                return Some(None);
            }
        }
        Some(Some(measures))
    }

    /// Like [`Form::measures`], but distinguishes an error from false. Absences need that to mark a result as
    /// uncertain.
    pub(crate) fn evaluate(&self, values: &[&str], remaining: &mut u64) -> Option<FormResult> {
        let mut evaluation = self.expression.start_evaluation(values, remaining)?;
        let (mut measures, mut possible, mut holds, mut error) = (Coordinates::new(), Coordinates::new(), true, None);
        for conjunct in self.conjuncts() {
            let first = measures.len();
            let passes = conjunct.add_measures(&mut evaluation, &mut measures)?;
            match evaluation.error.take() {
                Some(message) => {
                    error.get_or_insert(message);
                    possible.resize(possible.len() + conjunct.measure_count(), i64::MAX);
                }
                None if passes => possible.extend_from_slice_copy(&measures[first..]),
                None => return Some(FormResult::default()),
            }
            holds &= passes;
        }
        Some(FormResult { measures: holds.then_some(measures), unknown: error.map(|error| (possible, error)) })
    }

    fn conjuncts(&self) -> impl Iterator<Item = Conjunct<'_>> {
        let others = self.other_conjuncts.iter().copied().map(Conjunct::Other);
        others
            .chain(self.comparisons.iter().map(Conjunct::Indexed))
            .chain(self.expression.typed_comparisons.iter().map(Conjunct::Typed))
    }

    /// Returns the operands whose values may be unreadable, each with its conversion.
    pub(crate) fn conversions(&self) -> impl Iterator<Item = (OperandId, Conversion)> {
        let compared = self.expression.compared_inputs().map(|inputs| inputs.map(|input| self.inputs[input].operand));
        let compared = compared.flat_map(|operands| operands.map(|operand| (operand, Conversion::Compared(operands))));
        let converted = self.expression.conversions().into_iter();
        converted.map(|(input, conversion)| (self.inputs[input].operand, conversion)).chain(compared)
    }

    fn has_unindexed_constants(&self) -> bool {
        self.expression.literal_count() > self.comparisons.len()
    }

    /// The structure of the expression, which is equal for forms that differ only in constants.
    pub(super) fn signature(&self) -> &[Cell] {
        self.expression.cells()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum IndexedConstant {
    /// The bits of an `f64`, so that the constant can be hashed.
    Number(u64),
    String(Box<str>),
    /// The constant of a [`TypedComparison`].
    Millionths(i64),
}

/// The `WHERE` of one query: a shared form, and this query's constants.
#[derive(Clone, Debug)]
pub struct Condition {
    pub(crate) form: Arc<Form>,
    /// One constant for each XPath 1.0 comparison of the form, followed by one for each typed comparison.
    pub(super) constants: Box<[IndexedConstant]>,
    /// Set if the form has unindexed constants. Searches then use the terms, whereas proofs and stable names use the form.
    split: Option<Arc<SplitCondition>>,
    /// See `expression/symmetry.rs`.
    pub(crate) is_symmetric: bool,
}

impl PartialEq for Condition {
    fn eq(&self, other: &Condition) -> bool {
        (&self.form, &self.constants) == (&other.form, &other.constants)
    }
}

impl Eq for Condition {}

impl Hash for Condition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.form, &self.constants).hash(state);
    }
}

impl Condition {
    /// `expression` is the lowered `parsed`, and `inputs` corresponds to its input specifications.
    pub(super) fn new(parsed: &ast::Condition, expression: Expression, inputs: Box<[ConditionInput]>) -> Condition {
        let mut condition = Condition::of_form(expression, inputs);
        if condition.form.has_unindexed_constants() {
            condition.split = SplitCondition::new(parsed, &condition.form.inputs).map(Arc::new);
        }
        condition
    }

    /// Separates the form of an expression from its indexed constants.
    fn of_form(mut expression: Expression, inputs: Box<[ConditionInput]>) -> Condition {
        let is_symmetric = expression.is_symmetric(&inputs);
        let (mut comparisons, mut others, mut constants) = (Vec::new(), Vec::new(), Vec::new());
        for conjunct in expression.conjuncts() {
            let Some(comparison) = IndexedComparison::from_conjunct(&expression, conjunct) else {
                others.extend(
                    expression.typed_comparisons.iter().all(|typed| typed.conjunct != conjunct).then_some(conjunct),
                );
                continue;
            };
            constants.push(match expression.take_literal(comparison.slot) {
                Constant::Number(number) => IndexedConstant::Number(number.to_bits()),
                Constant::String(text) => IndexedConstant::String(text),
            });
            comparisons.push(comparison);
        }
        constants.extend(expression.millionths.drain(..).map(IndexedConstant::Millionths));
        let form = Form {
            text: expression.text().into(),
            inputs,
            expression,
            comparisons: comparisons.into(),
            other_conjuncts: others.into(),
            conjunct_inputs: OnceLock::new(),
            projections: OnceLock::new(),
        };
        Condition { form: Arc::new(form), constants: constants.into(), split: None, is_symmetric }
    }

    fn terms(&self) -> &[Term] {
        self.split.as_ref().map_or(&[], |split| &split.terms)
    }

    /// The ids of the forms of its terms.
    pub(super) fn variants(&self) -> impl Iterator<Item = FormId> {
        self.terms().iter().map(|term| term.variant)
    }

    /// Whether the condition has constants for which a pair may need a separate evaluation.
    pub(super) fn has_unindexed_constants(&self) -> bool {
        self.split.as_ref().map_or_else(|| self.form.has_unindexed_constants(), |split| split.has_variants())
    }

    /// Hashes everything but the indexed constants.
    pub(super) fn hash_unindexed(&self, state: &mut impl Hasher) {
        match self.terms() {
            [] => self.form.hash(state),
            terms => terms.iter().for_each(|term| term.condition.form.hash(state)),
        }
    }

    /// The position of the condition in the k-d tree of its family or form.
    pub(crate) fn coordinates(&self) -> Coordinates {
        self.split.as_ref().map_or_else(|| self.bounds(), |split| split.coordinates())
    }

    /// The bounds of the indexed equalities without which the condition cannot hold.
    pub(super) fn required_equalities(&self) -> Coordinates {
        if let Some(split) = &self.split {
            return split.required_equalities(&split.family.formula);
        }
        let typed = self.form.expression.typed_comparisons.iter().map(|comparison| comparison.probes.len() == 2);
        let are_equalities = self.form.comparisons.iter().map(IndexedComparison::is_equality).chain(typed);
        let mut bounds = Coordinates::new();
        for (constant, _) in self.constants.iter().zip(are_equalities).filter(|(_, is_equality)| *is_equality) {
            constant.add_bounds(&mut bounds);
        }
        bounds
    }

    fn bounds(&self) -> Coordinates {
        let mut bounds = Coordinates::new();
        self.constants.iter().for_each(|constant| constant.add_bounds(&mut bounds));
        bounds
    }

    /// Evaluates this condition alone. The arguments and the cost are those of [`Form::measures`].
    pub(crate) fn holds(&self, values: &[&str], remaining: &mut u64) -> Option<bool> {
        Some(self.form.measures(values, remaining)?.is_some_and(|measures| reach(&measures, &self.bounds())))
    }
}
