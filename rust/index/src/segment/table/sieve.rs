//! Recognises the opaque subexpressions whose rows differ mainly in the pattern or substring that they search for.
//!
//! `replace(title, ?, '')` has the same value for all patterns that do not occur in the title. A *sieve* finds the
//! constant sets whose pattern or substring occurs, in one pass over the text, and all other sets share one evaluation.
//! The pattern or substring is the *needle*, and the text is the *subject*. If the subject has constant sets too, as
//! in `matches(tag[?], ?)`, there is one pass for each of its values.

use super::constant_sets::{SlotSets, differing_slots};
use super::shape::{cells_of, operands_in_focus, reads_document};
use super::{MAX_DERIVATION_COST, SignatureConstants};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::{Expr, ExprId, Function};
use sardonyx_query::library::Item;
use sardonyx_query::library::regex::PatternSet;
use std::sync::OnceLock;

/// A call that lies deeper in an opaque subexpression is not found.
const MAX_DEPTH: usize = 8;
/// Up to this many constant sets of a subject are searched separately. More are first grouped by their values.
pub(crate) const FEW_SUBJECTS: usize = 16;
/// Fewer needles are evaluated separately.
pub(crate) const MIN_NEEDLES: usize = 4;
/// The number of needles that are compiled to estimate how many the automaton omits.
const SAMPLED_NEEDLES: usize = 32;

/// The separate constant sets of a sieve whose subject differs between rows. The two sides have no slot in common.
#[derive(Debug)]
pub(crate) struct SieveSides {
    /// The sets of the needle and the flags.
    pub(super) needles: SlotSets,
    /// The sets of the subject and of any replacement.
    pub(super) subjects: SlotSets,
}

impl SieveSides {
    /// Returns `None` if the sides share a slot, or a sieve would save too little.
    fn new(constants: &SignatureConstants<'_>, needle_slots: Vec<u32>, subject_slots: Vec<u32>) -> Option<SieveSides> {
        (!subject_slots.iter().any(|slot| needle_slots.contains(slot))).then_some(())?;
        let subjects = SlotSets::new(constants, subject_slots);
        let needles = SlotSets::new(constants, needle_slots);
        (needles.count() >= MIN_NEEDLES).then_some(SieveSides { needles, subjects })
    }
}

#[derive(Debug)]
pub(crate) struct Sieve {
    pub(crate) function: Function,
    pub(crate) call: ExprId,
    /// The expression whose text is searched.
    pub(crate) subject: ExprId,
    needle: ExprId,
    flags: Option<ExprId>,
    pub(crate) sides: Option<SieveSides>,
    patterns: OnceLock<PatternSet>,
}

impl Sieve {
    /// Finds the single call in `expr` that has all its differing slots, if that call searches for constants.
    pub(super) fn find(constants: &SignatureConstants<'_>, differs: &[bool], mut expr: ExprId) -> Option<Sieve> {
        use Function as F;
        let query = constants.query;
        let slots_of = |first: &ExprId, others: &[ExprId]| -> Vec<u32> {
            others.iter().chain([first]).flat_map(|expr| differing_slots(query, differs, *expr)).collect()
        };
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
                && flags.iter().chain([needle]).any(is_differing)
                && flags.iter().chain([needle]).all(is_constant)
                // The flag `q` decides whether a replacement is valid.
                && !(function == F::Replace && flags.iter().any(is_differing))
            {
                let sides = match slots_of(subject, replacement) {
                    slots if slots.is_empty() => None,
                    slots => Some(SieveSides::new(constants, slots_of(needle, flags), slots)?),
                };
                let (subject, needle, flags) = (*subject, *needle, flags.first().copied());
                let sieve = Sieve { function, call: expr, subject, needle, flags, sides, patterns: OnceLock::new() };
                // Grouping by the subject's value would mix up the replacements.
                return (sieve.subject_count() <= FEW_SUBJECTS || !replacement.iter().any(is_differing))
                    .then_some(sieve);
            }
            operands.retain(is_differing);
            let [only] = operands[..] else { return None };
            expr = (!matches!(query.expr(expr), Expr::Fails(_))).then_some(only)?;
        }
        None
    }

    /// Whether the sets that a search has found have one answer. `is_certain` means that they do occur in the text.
    pub(crate) fn shares_answer(&self, is_certain: bool) -> bool {
        is_certain && self.function == Function::Matches
    }

    /// The number of texts that are searched at each node.
    pub(crate) fn subject_count(&self) -> usize {
        self.sides.as_ref().map_or(1, |sides| sides.subjects.count())
    }

    /// Estimates how many needles one short text can leave to separate evaluations. The text has few substrings, but any
    /// number of patterns may occur in it.
    pub(super) fn most_unshared(&self, constants: &SignatureConstants<'_>, needles: &SlotSets) -> usize {
        if matches!(self.function, Function::Replace | Function::Tokenize) {
            return needles.count();
        }
        let sample = (0..needles.count() as u32).step_by(needles.count().div_ceil(SAMPLED_NEEDLES));
        PatternSet::estimate_omitted(sample.map(|set| self.pattern_of(constants, needles, set)), needles.count())
    }

    /// The automaton, with one pattern for each set of `needles`. Like the table, it is built on first use and charged
    /// to no document, since the answers would otherwise depend on which document came first. Its size is bounded.
    pub(crate) fn patterns(&self, constants: &SignatureConstants<'_>, needles: &SlotSets) -> &PatternSet {
        let all = (0..needles.count() as u32).map(|set| self.pattern_of(constants, needles, set));
        self.patterns.get_or_init(|| PatternSet::new(all, self.function == Function::Matches))
    }

    /// The needle of one set, as a regular expression and its flags.
    fn pattern_of(&self, constants: &SignatureConstants<'_>, needles: &SlotSets, set: u32) -> Option<(String, String)> {
        let row = constants.of_row(needles.coded.rows(set)[0] as usize);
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
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let sides = self.sides.iter().flat_map(|sides| [&sides.needles, &sides.subjects]);
        sides.map(|sets| sets.coded.memory_bytes()).sum::<usize>()
            + self.patterns.get().map_or(0, PatternSet::memory_bytes)
    }
}
