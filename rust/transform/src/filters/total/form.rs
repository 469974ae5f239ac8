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
use crate::analysis::tree::{any_operand, contains};

use sardonyx_query::syntax::xquery::ast::{Clause, CompareOp, Comparison, Expr, Function, Literal, Slot};

/// An equality with this many distinct strings is assumed to select few queries.
const MIN_KEY_VALUES: usize = 100;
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
            translator.renumber(&expr)
        };
        let exact = translate(false)?;
        // A second blocking clause would postpone other conditions in the outline, so its screen might miss errors.
        let outline = translate(true).filter(|outline| *outline != exact && !contains(&form.0, &blocks_twice));
        let (screen, outline) = match outline.as_ref().and_then(|outline| self.screen(outline)) {
            Some(screen) => (screen, outline),
            None => (self.screen(&exact)?, self.outline_of_selections(&exact)),
        };
        let result_filter = self.result_filter(&exact, outline)?;
        let errors =
            truth_of(&screen).is_none().then(|| ErrorConditions { screen, total_filter: self.total_filter(&exact) });
        Some(FormConditions { result_filter, errors })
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

    fn result_filter(&self, exact: &Translation, outline: Option<Translation>) -> Option<Expr> {
        let precondition =
            outline.and_then(|outline| self.rewriter(&outline, ErrorTests::Omitted).precondition(&outline.0));
        let mut rewriter = self.rewriter(exact, ErrorTests::Omitted);
        let mut filter = and(precondition.unwrap_or(truth(true)), rewriter.yields_or_fails(&exact.0));
        rewriter.move_conditions_to_predicates(&mut filter);
        rewriter.finish(&filter).filter(|filter| self.is_usable(filter))
    }

    fn total_filter(&self, exact: &Translation) -> Expr {
        let mut rewriter = self.rewriter(exact, ErrorTests::Precise);
        let filter = rewriter.yields_or_fails(&exact.0);
        rewriter.finish(&filter).filter(|filter| self.is_usable(filter)).unwrap_or(truth(true))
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
