//! Derives the filters of all queries of one form at once.
//!
//! A total filter tests each query for errors, although most documents can make no query fail. A form gets two simpler
//! conditions as well. Its *result filter* ignores errors. Its *error screen* is true wherever any of the queries may
//! fail, and has few of their constants or none.

use super::arrange::remove_repeated_tests;
use super::parameters::{
    Parameter, copied_size, distinct_rows, extract_constants, instance, parameter_number, parameter_slot,
};
use super::syntax::{and, truth, truth_of};
use super::to_xpath::Usage;
use super::types::{BOOLEAN, Count, STRING, ValueType};
use super::{ErrorTests, MAX_COPIED_NODES, Rewriter, without_results};
use crate::analysis::tree::{any_operand, contains, for_each_operand};

use sardonyx_query::syntax::xquery::ast::{Clause, CompareOp, Comparison, Expr, Function, Literal, Slot};
use std::collections::BTreeSet;

/// An equality with this many distinct strings is assumed to select few queries.
const MIN_KEY_VALUES: usize = 100;
/// Bounds the sets of constants for which the index groups or sorts the tuples of a form.
const MAX_BLOCKING_SETS: usize = 64;
/// The cost units that each query adds to the limit for evaluating constants.
const CONSTANT_COST_PER_QUERY: u64 = 200;

/// The parts of a query that decide whether it has a result, with parameters in place of its constants.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Form {
    expr: Expr,
    slots: Slot,
    types: Vec<ValueType>,
}

/// The constants of the queries of one form. Queries are numbered in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct ConstantTable {
    parameters: Vec<Parameter>,
}

impl ConstantTable {
    pub(crate) fn push(&mut self, constants: Vec<Expr>) {
        self.parameters.resize_with(constants.len(), Parameter::default);
        self.parameters.iter_mut().zip(constants).for_each(|(parameter, constant)| parameter.push(constant));
    }

    /// Returns a condition of the form with the constants of one query.
    pub(crate) fn instance(&self, condition: &Expr, row: usize) -> Expr {
        instance(condition, &self.parameters, row)
    }

    /// Returns the first row with each combination of the constants that a condition reads.
    pub(crate) fn distinct_rows(&self, condition: &Expr) -> impl Iterator<Item = usize> {
        distinct_rows(condition, &self.parameters)
    }
}

pub(crate) struct FormConditions {
    /// True wherever a query has a result, unless the screen is true.
    pub(crate) result_filter: Expr,
    /// Whether the result filter is only a precondition, so that plans without a result run too.
    pub(crate) is_approximate: bool,
    /// `None` if the queries cannot fail before they have a result.
    pub(crate) errors: Option<ErrorConditions>,
}

pub(crate) struct ErrorConditions {
    pub(crate) screen: Expr,
    /// Decides which queries run on a document that matches the screen.
    pub(crate) total_filter: Expr,
}

impl Form {
    /// Returns the form and the constants of a query. Returns `None` if the query is too large, or so plain that its
    /// error filters cost no more than a screen.
    pub(crate) fn of(query: &Expr) -> Option<(Form, Vec<Expr>)> {
        let (mut expr, rewriter) = contains(query, &computes).then(|| without_results(query, &truth(true)))??;
        contains(&expr, &computes).then(|| {
            let (mut constants, mut types) = (Vec::new(), Vec::new());
            extract_constants(&mut expr, &mut constants, &mut types);
            (Form { expr, slots: rewriter.next_slot, types }, constants)
        })
    }

    /// Returns `None` if the form is too large, or if a condition would always be true.
    pub(crate) fn conditions(&self, table: &ConstantTable) -> Option<FormConditions> {
        let mut expr = self.expr.clone();
        expr.visit(&mut |inner| {
            if let Some(common) = parameter_number(inner).and_then(|number| table.parameters[number].common_value()) {
                *inner = common.clone();
            }
        });
        Derivation { types: &self.types, parameters: &table.parameters }.conditions((expr, self.slots))
    }

    /// Whether the form requires a path to equal a string that few queries share, and `test` accepts that string of the
    /// first query.
    pub(crate) fn has_key(&self, table: &ConstantTable, test: &mut dyn FnMut(&str) -> bool) -> bool {
        any_equality(&self.expr, &mut |number| {
            let parameter = &table.parameters[number];
            self.types[number] == ValueType { class: STRING, count: Count::One }
                && parameter.distinct_count() >= MIN_KEY_VALUES
                && matches!(&parameter.values[0], Expr::Literal(Literal::String(text)) if test(text))
        })
    }
}

/// An expression, and a slot above all the variables that it binds.
type Translation = (Expr, Slot);

/// The test that follows the precondition in a result filter.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExactTest {
    Results,
    /// The total filter, for an exact translation that has errors which the screen does not cover.
    ResultsAndErrors,
    /// None, since a plan groups and sorts about ten times faster than a filter.
    LeftToPlans,
}

/// Derives the conditions of one form, each with a new [`Rewriter`].
struct Derivation<'p> {
    types: &'p [ValueType],
    parameters: &'p [Parameter],
}

impl<'p> Derivation<'p> {
    fn rewriter(&self, (expr, slots): &Translation, error_tests: ErrorTests) -> Rewriter<'p> {
        let mut rewriter = Rewriter { error_tests, parameters: self.parameters, ..Rewriter::with_slots(*slots) };
        let unknown = ValueType { class: BOOLEAN, count: Count::One };
        rewriter.variable_types.extend((0..).map(parameter_slot).zip(self.types.iter().copied().chain([unknown])));
        rewriter.cost_left +=
            CONSTANT_COST_PER_QUERY * self.parameters.first().map_or(0, |first| first.values.len() as u64);
        rewriter.note_differing_variables(expr);
        rewriter
    }

    fn conditions(&self, mut form: Translation) -> Option<FormConditions> {
        let mut simplifier = self.rewriter(&form, ErrorTests::Screen);
        simplifier.simplify_clauses(&mut form.0);
        form.1 = simplifier.next_slot;
        let translate = |makes_outline| {
            let (mut expr, copied_nodes) = (form.0.clone(), simplifier.copied_nodes);
            let mut translator = Rewriter { makes_outline, copied_nodes, ..self.rewriter(&form, ErrorTests::Screen) };
            translator.express_in_xpath(&mut expr, Usage::Counted);
            Some((translator.renumber(&expr)?, translator.outline_misses_errors))
        };
        let (exact, _) = translate(false)?;
        let outline = translate(true).filter(|(outline, _)| *outline != exact);
        let Some((screen, (outline, misses_errors))) =
            outline.and_then(|outline| Some((self.screen(&outline.0)?, outline)))
        else {
            return self.assemble(&exact, self.screen(&exact)?, self.outline_of_selections(&exact), ExactTest::Results);
        };
        // After a first blocking clause, the outline and the exact translation postpone different conditions.
        let test = match misses_errors || contains(&form.0, &blocks_twice) {
            _ if self.blocks_too_often(&exact.0) => ExactTest::LeftToPlans,
            true => ExactTest::ResultsAndErrors,
            false => ExactTest::Results,
        };
        self.assemble(&exact, screen, Some(outline), test)
    }

    fn assemble(
        &self,
        exact: &Translation,
        screen: Expr,
        outline: Option<Translation>,
        test: ExactTest,
    ) -> Option<FormConditions> {
        let precondition =
            outline.and_then(|outline| self.rewriter(&outline, ErrorTests::Omitted).precondition(&outline.0));
        let (mut filter, mut rewriter) =
            (precondition.unwrap_or(truth(true)), self.rewriter(exact, ErrorTests::Omitted));
        let is_approximate = test == ExactTest::LeftToPlans;
        let total_filter = if is_approximate { truth(true) } else { self.total_filter(exact) };
        if test == ExactTest::Results {
            filter = and(filter, rewriter.yields_or_fails(&exact.0));
        }
        rewriter.move_conditions_to_predicates(&mut filter);
        if test == ExactTest::ResultsAndErrors {
            filter = and(filter, total_filter.clone());
        }
        let result_filter =
            rewriter.finish(&filter).filter(|filter| self.is_usable(filter)).or(is_approximate.then(|| truth(true)))?;
        let errors = truth_of(&screen).is_none().then_some(ErrorConditions { screen, total_filter });
        Some(FormConditions { result_filter, is_approximate, errors })
    }

    /// Whether the index would have to group or sort for more than [`MAX_BLOCKING_SETS`] sets of constants.
    fn blocks_too_often(&self, exact: &Expr) -> bool {
        let mut slots = BTreeSet::new();
        add_inputs_of_blocking_clauses(exact, &mut slots);
        let inputs = Expr::Sequence(slots.into_iter().map(Expr::Variable).collect());
        distinct_rows(&inputs, self.parameters).nth(MAX_BLOCKING_SETS).is_some()
    }

    fn is_usable(&self, condition: &Expr) -> bool {
        truth_of(condition) != Some(true) && copied_size(condition, self.parameters) <= MAX_COPIED_NODES
    }

    fn screen(&self, form: &Translation) -> Option<Expr> {
        let mut rewriter = self.rewriter(form, ErrorTests::Screen);
        let mut screen = rewriter.fails(&form.0);
        remove_repeated_tests(&mut screen);
        rewriter.finish(&screen).filter(|screen| self.is_usable(screen))
    }

    fn outline_of_selections(&self, exact: &Translation) -> Option<Translation> {
        let mut rewriter = Rewriter { makes_outline: true, ..self.rewriter(exact, ErrorTests::Screen) };
        let mut outline = exact.0.clone();
        rewriter.outline_selections(&mut outline);
        (outline != exact.0).then(|| rewriter.renumber(&outline))?
    }

    fn total_filter(&self, exact: &Translation) -> Expr {
        let mut rewriter = self.rewriter(exact, ErrorTests::Precise);
        let filter = rewriter.yields_or_fails(&exact.0);
        rewriter.finish(&filter).filter(|filter| self.is_usable(filter)).unwrap_or(truth(true))
    }
}

/// Adds the variables that grouping and sorting read, directly or through `let` variables.
fn add_inputs_of_blocking_clauses(expr: &Expr, slots: &mut BTreeSet<Slot>) {
    if matches!(expr, Expr::Call(Function::GroupLeaders | Function::SortedPositions, _)) {
        return expr.add_variables(slots);
    }
    for_each_operand(expr, |operand, _| add_inputs_of_blocking_clauses(operand, slots));
    if let Expr::Flwor(flwor) = expr
        && let [Clause::Let { slot, value }] = &flwor.clauses[..]
        && slots.contains(slot)
    {
        value.add_variables(slots);
    }
}

fn blocks_twice(expr: &Expr) -> bool {
    let blocks = |clause: &&Clause| matches!(clause, Clause::GroupBy(_) | Clause::OrderBy(_));
    matches!(expr, Expr::Flwor(flwor) if flwor.clauses.iter().filter(blocks).count() > 1)
}

/// Whether `test` holds for a parameter that a path must equal.
fn any_equality(expr: &Expr, test: &mut dyn FnMut(usize) -> bool) -> bool {
    match expr {
        Expr::Compare(Comparison::General(CompareOp::Equal), a, b) => {
            matches!(**a, Expr::Path(_)) && parameter_number(b).is_some_and(test)
        }
        Expr::And(..) | Expr::Flwor(_) | Expr::Path(_) | Expr::Filter(..) | Expr::If(..) | Expr::Sequence(_) => {
            any_operand(expr, &mut |operand, _| any_equality(operand, test))
        }
        _ => false,
    }
}

/// Whether an operation does more than select nodes, and test their text against a literal.
fn computes(expr: &Expr) -> bool {
    use Function::{Contains, Data, Empty, Exists, LowerCase, Not, StartsWith, True};
    match expr {
        Expr::Call(function, _) => {
            !matches!(function, Contains | Data | Empty | Exists | LowerCase | Not | StartsWith | True)
        }
        Expr::Compare(Comparison::General(_), a, b) => ![a, b].iter().any(|side| matches!(***side, Expr::Literal(_))),
        Expr::Flwor(flwor) => flwor.clauses.iter().any(|clause| matches!(clause, Clause::GroupBy(_))),
        Expr::Compare(..) | Expr::Arithmetic(..) | Expr::Negate(_) | Expr::Typed(..) | Expr::Combine(..) => true,
        Expr::Switch(_) | Expr::Quantified { .. } | Expr::Filter(..) | Expr::Map(..) => true,
        _ => false,
    }
}
