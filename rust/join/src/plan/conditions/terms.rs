//! Splits a `WHERE` into *terms*, so that conditions with any constants share one search.
//!
//! A term is an operand of `and`, `or` or `not`, compiled as a separate condition. So it has an indexed constant
//! wherever it stands. Its other constants, such as the text in `contains(q, 'x')`, stay in its form, which is then one
//! *variant* of the term. Conditions that differ only in constants form a *family*, and `term_table.rs` searches them.
//!
//! A condition whose constants are all indexed is not split, because its form serves all its queries already.

use super::expression::{Expression, TermSource};
use super::pair_filters::ReferenceInput;
use super::{Condition, ConditionInput, Coordinates, FormId};
use crate::plan::patterns::selectivity::{selective_slots, slots_below};
use sardonyx_query::ir::cells::{Cell, Expr, ExprId, Function};
use sardonyx_query::syntax::xscl::ast;
use std::ops::Range;
use std::sync::Arc;

/// A condition with more terms is not split, since each term has a copy of the literals.
const MAX_TERMS: usize = 32;

/// Combines the terms. Negations have been moved into the terms, by De Morgan's laws.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) enum Formula {
    Term(usize),
    /// `or` if the flag is set, and otherwise `and`. An operand with the flag's value decides the result.
    Junction(bool, Vec<Formula>),
}

impl Formula {
    /// Evaluates in three-valued logic, and asks for no further term once the result is known.
    pub(super) fn evaluate(&self, term: &mut impl FnMut(usize) -> Option<bool>) -> Option<bool> {
        let (decisive, operands) = match self {
            Formula::Term(position) => return term(*position),
            Formula::Junction(decisive, operands) => (*decisive, operands),
        };
        let mut result = Some(!decisive);
        for operand in operands {
            match operand.evaluate(term) {
                Some(truth) if truth == decisive => return Some(truth),
                Some(_) => {}
                None => result = None,
            }
        }
        result
    }

    fn has_variants(&self, layouts: &[TermLayout]) -> bool {
        match self {
            Formula::Term(position) => layouts[*position].has_variants,
            Formula::Junction(_, operands) => operands.iter().any(|operand| operand.has_variants(layouts)),
        }
    }
}

/// The properties of a term that are equal in all conditions of a family.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct TermLayout {
    signature: Box<[Cell]>,
    has_variants: bool,
    /// Whether the term is an equality or a test for a substring, without other constants.
    is_lookup: bool,
    /// Whether the term holds for the constants that do *not* satisfy its form.
    pub(super) is_complement: bool,
    /// The term's coordinates in a condition: the id of its variant, followed by its bounds.
    pub(super) axes: Range<usize>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Family {
    pub(super) formula: Formula,
    pub(super) layouts: Vec<TermLayout>,
    inputs: Box<[ConditionInput]>,
    /// Set if the conditions can be filters (`pair_filters.rs`).
    pub(super) references: Option<Box<[ReferenceInput]>>,
}

#[derive(Clone, Debug)]
pub(super) struct Term {
    /// The id of the term's form. `Forms::acquire` sets it.
    pub(super) variant: FormId,
    pub(super) condition: Condition,
}

#[derive(Clone, Debug)]
pub(super) struct SplitCondition {
    pub(super) family: Arc<Family>,
    pub(super) terms: Vec<Term>,
    /// The text of the condition as a filter, if the family has `references`.
    pub(super) filter: Option<Arc<str>>,
}

impl SplitCondition {
    /// Returns `None` if the condition has too many terms.
    pub(super) fn new(condition: &ast::Condition, inputs: &[ConditionInput]) -> Option<SplitCondition> {
        Expression::with_term_source(condition, |source| {
            let mut splitter = Splitter { source, inputs, layouts: Vec::new(), terms: Vec::new() };
            let formula = splitter.split(source.query().root, false)?;
            let references = condition.references.iter().map(|reference| ReferenceInput::of(reference, source.specs()));
            let references: Option<Box<[_]>> = references.collect();
            let filter = references.is_some().then(|| Arc::from(&*condition.expression));
            let family = Arc::new(Family { formula, layouts: splitter.layouts, inputs: inputs.into(), references });
            Some(SplitCondition { family, terms: splitter.terms, filter })
        })
    }

    pub(super) fn coordinates(&self) -> Coordinates {
        self.terms.iter().flat_map(|term| [term.variant.into()].into_iter().chain(term.condition.bounds())).collect()
    }

    /// [`Condition::required_equalities`] for a part of the formula. An `or` counts if each operand requires an equality.
    pub(super) fn required_equalities(&self, formula: &Formula) -> Coordinates {
        match formula {
            Formula::Term(position) if self.family.layouts[*position].is_complement => Coordinates::new(),
            Formula::Term(position) => self.terms[*position].condition.required_equalities(),
            Formula::Junction(is_or, operands) => {
                let parts: Vec<_> = operands.iter().map(|operand| self.required_equalities(operand)).collect();
                let is_optional = *is_or && parts.iter().any(Coordinates::is_empty);
                parts.into_iter().flatten().filter(|_| !is_optional).collect()
            }
        }
    }

    pub(super) fn has_variants(&self) -> bool {
        self.family.formula.has_variants(&self.family.layouts)
    }
}

impl Condition {
    /// Whether the filters of the family (`pair_filters.rs`) look up all constants that make variants.
    pub(crate) fn is_looked_up(&self) -> bool {
        self.split.as_ref().is_some_and(|split| {
            split.filter.is_some() && split.family.layouts.iter().all(|layout| layout.is_lookup || !layout.has_variants)
        })
    }
}

struct Splitter<'s> {
    source: &'s TermSource<'s>,
    inputs: &'s [ConditionInput],
    layouts: Vec<TermLayout>,
    terms: Vec<Term>,
}

impl Splitter<'_> {
    fn split(&mut self, id: ExprId, is_negated: bool) -> Option<Formula> {
        let query = self.source.query();
        let (is_or, sides) = match query.expr(id) {
            Expr::And(a, b) => (is_negated, [a, b]),
            Expr::Or(a, b) => (!is_negated, [a, b]),
            Expr::Call(Function::Not, list) => return self.split(query.list(list).next()?, !is_negated),
            Expr::Call(Function::Boolean, list) => return self.split(query.list(list).next()?, is_negated),
            _ => return (self.terms.len() < MAX_TERMS).then(|| self.add_term(id, is_negated)),
        };
        let mut operands = Vec::new();
        for side in sides {
            match self.split(side, is_negated)? {
                Formula::Junction(inner, nested) if inner == is_or => operands.extend(nested),
                operand => operands.push(operand),
            }
        }
        // A term without variants is evaluated once for all conditions, so it goes first.
        operands.sort_by_key(|operand| operand.has_variants(&self.layouts));
        Some(Formula::Junction(is_or, operands))
    }

    fn add_term(&mut self, id: ExprId, is_negated: bool) -> Formula {
        let (expression, is_inverted) = self.source.lower_comparison(id);
        let mut condition = Condition::of_form(expression, self.inputs.into());
        let is_indexed = condition.form.other_conjuncts.is_empty();
        if !is_indexed {
            condition = Condition::of_form(self.source.lower_plain(id, is_negated), self.inputs.into());
        }
        let (form, start) = (&condition.form, self.layouts.last().map_or(0, |layout| layout.axes.end));
        let query = self.source.query();
        let is_test = match query.expr(id) {
            Expr::Call(function, _) | Expr::Apply(function, _) => {
                matches!(function, Function::Contains | Function::StartsWith | Function::EndsWith)
            }
            _ => true,
        };
        self.layouts.push(TermLayout {
            is_lookup: is_test && !is_negated && selective_slots(query, id, None).len() == slots_below(query, id).len(),
            signature: form.signature().into(),
            has_variants: form.has_unindexed_constants(),
            is_complement: is_indexed && is_negated != is_inverted,
            axes: start..start + 1 + condition.bounds().len(),
        });
        self.terms.push(Term { variant: 0, condition });
        Formula::Term(self.terms.len() - 1)
    }
}
