//! Separates a query into its form and its constants, and describes the constants in which the queries of a form differ.
//!
//! In a form, a *parameter* stands for each constant. It is a free variable with a reserved slot.

use super::syntax::{size, take};
use super::types::{Class, Count, ValueType};
use crate::analysis::tree::{contains, for_each_operand, reads_variable};
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_query::library::{self, Atomic, ItemType, compare};
use sardonyx_query::syntax::xquery::ast::{Comparison, Expr, Literal, Slot, TypeOp};
use std::cmp::Ordering;

const FIRST_SLOT: Slot = 1 << 30;
/// Lists of up to this length are padded to one length, so that their filters share a signature.
const MAX_PADDED_LENGTH: usize = 8;

pub(super) fn parameter_slot(number: usize) -> Slot {
    FIRST_SLOT + number as Slot
}

pub(super) fn parameter_number(expr: &Expr) -> Option<usize> {
    if let Expr::Variable(slot) = expr { slot.checked_sub(FIRST_SLOT).map(|number| number as usize) } else { None }
}

pub(super) fn is_literal_or_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(_)) || parameter_number(expr).is_some()
}

pub(super) fn has_constants(expr: &Expr) -> bool {
    contains(expr, &is_literal_or_parameter)
}

/// The value of a literal, possibly negated or cast. Floats, and numbers that exceed machine words, give `None`.
fn value_of(expr: &Expr) -> Option<Atomic<'_>> {
    let value = match expr {
        Expr::Literal(literal) => literal.value(),
        Expr::Negate(operand) => library::negate(&value_of(operand)?).ok(),
        Expr::Typed(TypeOp::Cast, operand, to) => match to.item {
            ItemType::Atomic(kind) => library::cast(&value_of(operand)?, kind).ok(),
            _ => None,
        },
        _ => None,
    };
    value.filter(|value| !matches!(value, Atomic::BigInteger(_) | Atomic::BigDecimal(_) | Atomic::Float(_)))
}

/// The type of a constant, or of a list of constants of one class.
fn constant_type(expr: &Expr) -> Option<ValueType> {
    let class_of = |expr| Some(Class::of(value_of(expr)?.atomic_type())).filter(|class| *class != Class::Unknown);
    let Expr::Sequence(members) = expr else { return Some(ValueType { class: class_of(expr)?, count: Count::One }) };
    let class = class_of(members.first()?)?;
    members.iter().all(|member| class_of(member) == Some(class)).then_some(ValueType { class, count: Count::Many })
}

/// Replaces the constants of an expression with parameters, and appends them and their types to the lists.
pub(super) fn extract_constants(expr: &mut Expr, constants: &mut Vec<Expr>, types: &mut Vec<ValueType>) {
    if let Some(value_type) = constant_type(expr) {
        constants.push(take(expr));
        *expr = Expr::Variable(parameter_slot(types.len()));
        types.push(value_type);
    } else {
        expr.operands().into_iter().for_each(|(operand, _)| extract_constants(operand, constants, types));
    }
}

/// The constants that one parameter has in the queries of a form.
#[derive(Debug, Default)]
pub(super) struct Parameter {
    /// One for each query.
    pub(super) values: Vec<Expr>,
    longest_list: usize,
    /// The greatest [`size`] of a value.
    largest_size: usize,
}

impl Parameter {
    pub(super) fn push(&mut self, value: Expr) {
        if let Expr::Sequence(members) = &value {
            self.longest_list = self.longest_list.max(members.len());
        }
        self.largest_size = self.largest_size.max(size(&value));
        self.values.push(value);
    }

    pub(super) fn common_value(&self) -> Option<&Expr> {
        self.values.first().filter(|first| self.values.iter().all(|value| value == *first))
    }

    pub(super) fn distinct_count(&self) -> usize {
        self.values.iter().collect::<HashSet<_, FixedState>>().len()
    }

    pub(super) fn are_integers(&self) -> bool {
        self.values.iter().all(|value| matches!(value, Expr::Literal(Literal::Integer(_))))
    }

    pub(super) fn are_positive(&self) -> bool {
        self.values
            .iter()
            .all(|value| value_of(value).is_some_and(|value| value.is_numeric() && value.to_number() > 0.0))
    }

    /// The least and the greatest value, if all values are ordered.
    pub(super) fn extremes(&self) -> Option<[Expr; 2]> {
        let first = (value_of(self.values.first()?)?, &self.values[0]);
        let mut extremes = [first.clone(), first];
        for constant in &self.values {
            let value = value_of(constant)?;
            for (extreme, beyond) in extremes.iter_mut().zip([Ordering::Less, Ordering::Greater]) {
                if compare::order(&value, &extreme.0).ok()?? == beyond {
                    *extreme = (value.clone(), constant);
                }
            }
        }
        Some(extremes.map(|(_, constant)| constant.clone()))
    }
}

/// Yields the first row with each combination of the constants that an expression reads.
pub(super) fn distinct_rows<'p>(expr: &Expr, parameters: &'p [Parameter]) -> impl Iterator<Item = usize> + use<'p> {
    let numbers = (0..parameters.len()).filter(|number| reads_variable(expr, parameter_slot(*number)));
    let columns: Vec<&[Expr]> = numbers.map(|number| &parameters[number].values[..]).collect();
    let (rows, mut seen) =
        (columns.first().map_or(1, |column| column.len()), HashSet::<Vec<&Expr>, FixedState>::default());
    (0..rows).filter(move |row| seen.insert(columns.iter().map(|column| &column[*row]).collect()))
}

/// Copies an expression, with the constants of one row in place of its parameters.
pub(super) fn instance(expr: &Expr, parameters: &[Parameter], row: usize) -> Expr {
    let mut instance = expr.clone();
    fill_in(&mut instance, parameters, row);
    instance
}

/// Bounds the size of the constants that an [`instance`] of an expression copies.
pub(super) fn copied_size(expr: &Expr, parameters: &[Parameter]) -> usize {
    let mut total =
        parameter_number(expr).and_then(|number| parameters.get(number)).map_or(0, |parameter| parameter.largest_size);
    for_each_operand(expr, |operand, _| total += copied_size(operand, parameters));
    total
}

fn fill_in(expr: &mut Expr, parameters: &[Parameter], row: usize) {
    // The unknown of an outline has no values, and stays.
    if let Some(parameter) = parameter_number(expr).and_then(|number| parameters.get(number)) {
        *expr = parameter.values[row].clone();
        return;
    }
    let ignores_repeats = matches!(expr, Expr::Compare(Comparison::General(_), ..));
    for (operand, _) in expr.operands() {
        let padded = parameter_number(operand).filter(|_| ignores_repeats);
        fill_in(operand, parameters, row);
        if let (Some(number), Expr::Sequence(members)) = (padded, operand) {
            let length = members.len().next_power_of_two().max(MAX_PADDED_LENGTH).min(parameters[number].longest_list);
            members.resize(length, members[0].clone());
        }
    }
}
