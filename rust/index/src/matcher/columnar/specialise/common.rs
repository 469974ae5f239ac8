//! Shares the evaluator's results among equal subexpressions, also across signatures.
//!
//! Subscriptions of one form often split into several signatures, for example by the length of a list, and a normal form
//! may repeat an operand. Such a *common subexpression* is evaluated only once or twice at each node.

use super::{Specialised, Specialiser};
use crate::segment::table::Subexpr;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::NodeId;
use sardonyx_query::eval::Focus;
use sardonyx_query::ir::cells::ExprId;
use sardonyx_query::library::{Atomic, Item, Sequence, single};
use smallvec::SmallVec;

/// Sharing begins after this many evaluations for a formula. Fewer do not repay identifying the subexpressions.
const UNSHARED_EVALUATIONS: usize = 8;
/// A result of this cost is stored for later signatures. Other results wait until their subexpression has occurred twice.
const COSTLY: u64 = 48;
/// The most subexpressions of one formula that are shared.
const MAX_OCCURRENCES: usize = 32;
/// Only this many constant sets of a subexpression are shared. Among thousands of sets, the same one rarely recurs.
const MAX_SHARED_SETS: u32 = 512;
/// Nothing more is stored beyond this size.
const MAX_BYTES: usize = 4 << 20;
/// The approximate overhead of an entry or an item.
const ENTRY_BYTES: usize = 128;
const SPELLING_COST: u64 = 8;
const RECALL_COST: u64 = 2;

/// One use of a subexpression in a table. The evaluator's constants must be loaded for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Occurrence {
    pub(super) expr: ExprId,
    /// The number of the [`Subexpr`] that is or contains `expr`.
    pub(super) place: u32,
    /// Distinguishes the constants with which `expr` is evaluated there. The lower 32 bits are the number of a set.
    pub(super) variant: u64,
}

impl Occurrence {
    /// A subexpression with one of its constant sets. A uniform subexpression has only the set 0.
    pub(super) fn of(subexpr: &Subexpr, set: u32) -> Occurrence {
        Occurrence { expr: subexpr.expr, place: subexpr.number, variant: set.into() }
    }
}

/// The results of subexpressions for one document and one segment.
#[derive(Default)]
pub(in crate::matcher) struct CommonResults<'d> {
    /// The number of each subexpression, by its spelling.
    numbers: HashMap<Vec<u64>, u32, FixedState>,
    /// By number, whether the subexpression has occurred twice.
    is_repeated: Vec<bool>,
    /// By number, context node, and whether only the truth value was computed. `None` is a dynamic error.
    results: HashMap<(u32, NodeId, bool), Option<Sequence<'d>>, FixedState>,
    bytes: usize,
    /// Whether further signatures will be evaluated after the current one.
    pub(in crate::matcher) has_later_signatures: bool,
}

/// The numbers that the occurrences of one formula have in [`CommonResults`].
#[derive(Default)]
pub(super) struct OccurrenceNumbers {
    evaluations: usize,
    numbers: SmallVec<(Occurrence, Option<u32>), 4>,
}

impl<'d> CommonResults<'d> {
    fn number_of(&mut self, spelling: Vec<u64>) -> Option<u32> {
        if let Some(&number) = self.numbers.get(&spelling) {
            self.is_repeated[number as usize] = true;
            return Some(number);
        }
        self.bytes += ENTRY_BYTES + size_of_val(&spelling[..]);
        let number = (self.bytes <= MAX_BYTES).then_some(self.is_repeated.len() as u32)?;
        self.is_repeated.push(false);
        self.numbers.insert(spelling, number);
        Some(number)
    }

    fn store(&mut self, key: (u32, NodeId, bool), result: Option<&Sequence<'d>>) {
        let bytes = |item: &Item<'_>| ENTRY_BYTES + if let Item::Atomic(value) = item { value.read_bytes() } else { 0 };
        self.bytes += ENTRY_BYTES + result.into_iter().flatten().map(bytes).sum::<usize>();
        if self.bytes <= MAX_BYTES {
            self.results.insert(key, result.cloned());
        }
    }
}

impl<'d> Specialiser<'_, 'd> {
    /// The items of a subexpression, or `None` for a dynamic error.
    #[inline]
    pub(super) fn items_of(&mut self, occurrence: Occurrence, focus: &Focus<'d>) -> Specialised<Option<Sequence<'d>>> {
        let evaluate = |this: &mut Self| {
            this.run_evaluator(|evaluator, query, row| evaluator.items_in(query, occurrence.expr, row, focus))
        };
        match self.common_key(occurrence, focus) {
            Some((number, node)) => self.common_result((number, node, false), evaluate),
            None => evaluate(self),
        }
    }

    /// The effective boolean value of a subexpression, or `None` for a dynamic error.
    #[inline]
    pub(super) fn truth_of(&mut self, occurrence: Occurrence, focus: &Focus<'d>) -> Specialised<Option<bool>> {
        let evaluate = |this: &mut Self| {
            this.run_evaluator(|evaluator, query, row| evaluator.truth_at(query, occurrence.expr, row, focus))
        };
        let Some((number, node)) = self.common_key(occurrence, focus) else { return evaluate(self) };
        let as_items = |this: &mut Self| Ok(evaluate(this)?.map(|holds| single(Atomic::Boolean(holds))));
        let result = self.common_result((number, node, true), as_items)?;
        Ok(result.map(|items| matches!(items[..], [Item::Atomic(Atomic::Boolean(true))])))
    }

    /// The number of a subexpression and its context node, if its result is shared.
    #[inline]
    fn common_key(&mut self, occurrence: Occurrence, focus: &Focus<'d>) -> Option<(u32, NodeId)> {
        self.occurrences.evaluations += 1;
        match focus.item {
            _ if occurrence.variant as u32 >= MAX_SHARED_SETS => None,
            Item::Node(node) if self.occurrences.evaluations > UNSHARED_EVALUATIONS => {
                Some((self.common_number(occurrence)?, node))
            }
            _ => None,
        }
    }

    /// If the cost limit is reached here, the next charge reports that.
    #[inline(never)]
    fn common_number(&mut self, occurrence: Occurrence) -> Option<u32> {
        let (facts, known) = (self.query.facts(occurrence.expr), &self.occurrences.numbers);
        if facts.has_variables() || facts.uses_position() {
            return None;
        }
        if let Some((_, number)) = known.iter().find(|(other, _)| *other == occurrence) {
            return *number;
        }
        (known.len() < MAX_OCCURRENCES).then_some(())?;
        self.charge(SPELLING_COST).ok()?;
        let spelling = self.evaluator.spelling(self.query, occurrence.expr, &self.row);
        let number = spelling.and_then(|spelling| self.common.number_of(spelling));
        self.occurrences.numbers.push((occurrence, number));
        number
    }

    #[inline(never)]
    fn common_result(
        &mut self,
        key: (u32, NodeId, bool),
        evaluate: impl FnOnce(&mut Self) -> Specialised<Option<Sequence<'d>>>,
    ) -> Specialised<Option<Sequence<'d>>> {
        let is_repeated = self.common.is_repeated[key.0 as usize];
        if is_repeated && let Some(result) = self.common.results.get(&key).cloned() {
            self.charge(RECALL_COST + result.as_ref().map_or(0, |items| items.len() as u64))?;
            return Ok(result);
        }
        let result = evaluate(self)?;
        if is_repeated || (self.common.has_later_signatures && self.evaluator.cost() >= COSTLY) {
            self.common.store(key, result.as_ref());
        }
        Ok(result)
    }
}
