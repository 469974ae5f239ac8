//! Recognises the opaque subexpressions whose rows differ only in what they search a text for.
//!
//! `replace(title, ?, '')` has the same value for all patterns that do not occur in the title. A *sieve* finds the
//! constant sets whose pattern or substring occurs, in one pass over the text, and all other sets share one evaluation.

use super::constant_sets::differing_slots;
use super::dictionary::CodedRows;
use super::shape::{cells_of, operands_in_focus, reads_document};
use super::{MAX_DERIVATION_COST, SignatureConstants};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::{Expr, ExprId, Function, Query};
use sardonyx_query::library::Item;
use sardonyx_query::library::regex::PatternSet;
use std::sync::OnceLock;

/// A call that lies deeper in an opaque subexpression is not found.
const MAX_DEPTH: usize = 8;

#[derive(Debug)]
pub(crate) struct Sieve {
    pub(crate) function: Function,
    /// The uniform expression whose text is searched.
    pub(crate) subject: ExprId,
    needle: ExprId,
    flags: Option<ExprId>,
    patterns: OnceLock<PatternSet>,
}

impl Sieve {
    /// Finds the single call in `expr` that has all its differing slots, if that call searches for constants.
    pub(super) fn find(query: Query<'_>, differs: &[bool], mut expr: ExprId) -> Option<Sieve> {
        use Function as F;
        let is_differing = |expr: &ExprId| !differing_slots(query, differs, *expr).is_empty();
        let is_constant = |expr: &ExprId| {
            query.facts(*expr).is_closed()
                && cells_of(query, *expr).is_some_and(|cells| !cells.iter().any(|id| reads_document(query, *id)))
        };
        for _ in 0..MAX_DEPTH {
            let mut operands = operands_in_focus(query, expr)?;
            if let (Some(function), [subject, needle, rest @ ..]) = (query.call(expr), &operands[..])
                && matches!(
                    function,
                    F::Matches | F::Replace | F::Tokenize | F::SubstringBefore | F::SubstringAfter | F::ContainsToken
                )
                && let Some((replacement, flags)) = rest.split_at_checked((function == F::Replace).into())
                && !replacement.iter().chain([subject]).any(is_differing)
                && flags.iter().chain([needle]).all(is_constant)
                // The flag `q` decides whether a replacement is valid.
                && !(function == F::Replace && flags.iter().any(is_differing))
            {
                let (subject, needle, flags) = (*subject, *needle, flags.first().copied());
                return Some(Sieve { function, subject, needle, flags, patterns: OnceLock::new() });
            }
            operands.retain(is_differing);
            let [only] = operands[..] else { return None };
            expr = Some(only).filter(|_| !matches!(query.expr(expr), Expr::Fails(_)))?;
        }
        None
    }

    /// Whether the sets that a search has found have one answer. `is_certain` means that they do occur in the text.
    pub(crate) fn shares_answer(&self, is_certain: bool) -> bool {
        is_certain && self.function == Function::Matches
    }

    /// Whether one short text can require an evaluation for each set. It has few substrings, but any number of
    /// patterns may occur in it.
    pub(super) fn may_pass_all(&self) -> bool {
        matches!(self.function, Function::Replace | Function::Tokenize)
    }

    /// The automaton, which is built on first use. It has one pattern for each constant set of `coded`.
    pub(crate) fn patterns(&self, constants: &SignatureConstants<'_>, coded: &CodedRows) -> &PatternSet {
        let pattern_of = |set: u32| {
            let row = constants.of_row(coded.rows(set)[0] as usize);
            let text = |expr| {
                let mut evaluator = Evaluator::without_document(MAX_DERIVATION_COST);
                match &evaluator.items_at(constants.query, expr, &row, &Item::Node(0)).ok()??[..] {
                    [Item::Atomic(value)] => value.as_text().map(str::to_owned),
                    _ => None,
                }
            };
            let needle = text(self.needle)?;
            Some(match self.function {
                Function::SubstringBefore | Function::SubstringAfter => (needle, "q".into()),
                Function::ContainsToken => (needle.trim().into(), "q".into()),
                _ => (needle, self.flags.map_or(Some(String::new()), text)?),
            })
        };
        let all = (0..coded.code_count() as u32).map(pattern_of);
        self.patterns.get_or_init(|| PatternSet::new(all, self.function == Function::Matches))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.patterns.get().map_or(0, PatternSet::memory_bytes)
    }
}
