//! Derives the filters of all queries of one form at once.
//!
//! A total filter tests each query for errors, although most documents can make no query fail. A form gets two simpler
//! conditions instead. Its *result filter* ignores errors. Its *error screen* is true wherever any of the queries may
//! fail, and has few of their constants or none.

use super::parameters::{Parameter, extract_constants, fill_in, parameter_number, parameter_slot};
use super::syntax::{and, truth, truth_of};
use super::to_xpath::Usage;
use super::types::{BOOLEAN, Count, STRING, ValueType};
use super::{ErrorTests, MAX_COPIED_NODES, Rewriter, without_results};
use crate::analysis::tree::{any_operand, contains, for_each_operand, reads_variable};
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_query::syntax::xquery::ast::{Clause, CompareOp, Comparison, Expr, Function, Literal, Slot};

/// An equality with this many distinct strings is assumed to select few queries.
const MIN_KEY_VALUES: usize = 100;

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
    rows: usize,
}

impl ConstantTable {
    pub(crate) fn push(&mut self, constants: Vec<Expr>) {
        self.parameters.resize_with(constants.len(), Parameter::default);
        self.parameters.iter_mut().zip(constants).for_each(|(parameter, constant)| parameter.push(constant));
        self.rows += 1;
    }

    /// Returns a condition of the form with the constants of one query.
    pub(crate) fn instance(&self, condition: &Expr, row: usize) -> Expr {
        let mut instance = condition.clone();
        fill_in(&mut instance, &self.parameters, row);
        instance
    }

    /// Bounds the size of the constants that an [instance](Self::instance) of a condition copies.
    fn copied_size(&self, condition: &Expr) -> usize {
        let mut total = parameter_number(condition).map_or(0, |number| self.parameters[number].largest_size);
        for_each_operand(condition, |operand, _| total += self.copied_size(operand));
        total
    }

    /// Returns the first row with each combination of the constants that a condition reads.
    pub(crate) fn distinct_rows(&self, condition: &Expr) -> Vec<usize> {
        let read: Vec<usize> =
            (0..self.parameters.len()).filter(|number| reads_variable(condition, parameter_slot(*number))).collect();
        let constants = |row: usize| read.iter().map(|number| &self.parameters[*number].values[row]).collect();
        let mut seen = HashSet::<Vec<&Expr>, FixedState>::default();
        (0..self.rows).filter(|row| seen.insert(constants(*row))).collect()
    }
}

/// Wherever a query has a result or fails, one of these conditions is true with the query's constants.
pub(crate) struct FormConditions {
    pub(crate) result_filter: Expr,
    /// `None` if the queries cannot fail before they have a result.
    pub(crate) error_screen: Option<Expr>,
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
        let rewriter_for = |expr: &Expr, slots, error_tests| {
            let mut rewriter = Rewriter { error_tests, parameters: &table.parameters, ..Rewriter::with_slots(slots) };
            rewriter.variable_types.extend(
                (0..)
                    .map(parameter_slot)
                    .zip(self.types.iter().copied().chain([ValueType { class: BOOLEAN, count: Count::One }])),
            );
            rewriter.note_differing_variables(expr);
            rewriter
        };
        let mut rewriter = rewriter_for(&expr, self.slots, ErrorTests::Screen);
        rewriter.simplify_clauses(&mut expr);
        let translate = |makes_outline| {
            let (mut expr, slots) = (expr.clone(), rewriter.next_slot);
            let mut translator = Rewriter {
                makes_outline,
                copied_nodes: rewriter.copied_nodes,
                ..rewriter_for(&expr, slots, ErrorTests::Screen)
            };
            translator.express_in_xpath(&mut expr, Usage::Counted);
            translator.renumber(&expr)
        };
        let screen_of = |(expr, slots): &(Expr, Slot)| {
            let mut builder = rewriter_for(expr, *slots, ErrorTests::Screen);
            let screen = builder.fails(expr);
            builder.finish(&screen).filter(|screen| truth_of(screen) != Some(true))
        };
        let exact = translate(false)?;
        // A second blocking clause would postpone other conditions in the outline, so its screen might miss errors.
        let outline = translate(true).filter(|outline| *outline != exact && !contains(&expr, &blocks_twice));
        let (screen, precondition) = match outline.and_then(|outline| Some((screen_of(&outline)?, outline))) {
            Some((screen, (outline, slots))) => {
                (screen, rewriter_for(&outline, slots, ErrorTests::Omitted).precondition(&outline))
            }
            None => (screen_of(&exact)?, None),
        };
        let mut builder = rewriter_for(&exact.0, exact.1, ErrorTests::Omitted);
        let yields = and(precondition.unwrap_or(truth(true)), builder.yields_or_fails(&exact.0));
        let result_filter = builder.finish(&yields).filter(|filter| truth_of(filter) != Some(true))?;
        if table.copied_size(&result_filter) + table.copied_size(&screen) > MAX_COPIED_NODES {
            return None;
        }
        Some(FormConditions { result_filter, error_screen: truth_of(&screen).is_none().then_some(screen) })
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
