//! Applies the [`Sieve`] of an opaque subexpression, which divides its constant sets into few groups with equal answers.

use super::{NoFormula, Specialised, Specialiser};
use crate::matcher::columnar::formula::Condition;
use crate::matcher::columnar::{BATCH_SETS, scan};
use crate::segment::table::{ConstantSets, EvaluationMode, Sieve, Subexpr};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::eval::Focus;
use sardonyx_query::ir::cells::{Expr, Function};
use std::ops::Range;
use std::rc::Rc;

/// Fewer sets are evaluated separately.
const MIN_SIEVED_SETS: usize = 4;
/// A sieve serves all rows, so the candidates must be this many, or one in this many rows.
const MIN_SIEVED_CANDIDATES: usize = 64;
/// If more sets need an evaluation of their own, the rows that the premises select are counted first.
const MAX_UNCHECKED_SETS: usize = 16;
/// The remembered groups are dropped when they have more states and groups than this.
const MAX_REMEMBERED: usize = 1 << 16;

/// For each group, one of its sets and the condition that a row is in it. Every row is in exactly one group.
type SetGroups = Rc<[(u32, Condition)]>;

#[derive(Default)]
pub(super) struct SievedGroups {
    /// By the column of the sets, and the states that a text has reached.
    by_states: HashMap<(u32, Vec<u32>), Option<SetGroups>, FixedState>,
    size: usize,
}

impl<'d> Specialiser<'_, 'd> {
    fn worthwhile_sieve<'a>(&self, sets: &'a ConstantSets) -> Option<&'a Sieve> {
        let candidates = self.candidates.1;
        let is_worthwhile = sets.count().min(candidates) >= MIN_SIEVED_SETS
            && candidates >= MIN_SIEVED_CANDIDATES.min(self.constants.rows / MIN_SIEVED_CANDIDATES);
        sets.sieve.as_ref().filter(|_| is_worthwhile)
    }

    /// Whether testing a hint costs more than its condition. The hint of `[0-3]{2}` searches for 16 strings in turn.
    pub(super) fn is_hint_dearer(&self, hint: &Subexpr, condition: &Subexpr) -> bool {
        let is_certain = |sets: &ConstantSets, sieve: &Sieve| {
            sieve.patterns(self.constants, &sets.coded).patterns_of(&[]).all(|(omitted, _)| omitted.is_empty())
        };
        let is_or = |expr| matches!(self.query.expr(expr), Expr::Or(..));
        // A sieve costs about as much as two searches.
        matches!(self.query.expr(hint.expr), Expr::Or(a, b) if is_or(a) || is_or(b))
            && condition.mode == EvaluationMode::Opaque
            && self.table.sets_of(self.constants, condition).is_some_and(|sets| {
                sets.count() <= BATCH_SETS && self.worthwhile_sieve(sets).is_some_and(|sieve| is_certain(sets, sieve))
            })
    }

    /// The groups of sets at a node. Returns `None` if there is no sieve, or if it saves too little.
    pub(super) fn sieved_groups(
        &mut self,
        subexpr: &Subexpr,
        sets: &ConstantSets,
        focus: &Focus<'d>,
    ) -> Specialised<Option<SetGroups>> {
        let Some(sieve) = self.worthwhile_sieve(sets) else { return Ok(None) };
        // An error in the subject is the same for all sets, so any groups are right for it.
        let items = self.run_evaluator(|evaluator, query, row| evaluator.items_in(query, sieve.subject, row, focus))?;
        let (items, patterns) = (items.unwrap_or_default(), sieve.patterns(self.constants, &sets.coded));
        // The other functions read the first item or the empty string, unless they raise an error.
        let (count, mut states) = (if sieve.function == Function::ContainsToken { items.len() } else { 1 }, Vec::new());
        for at in 0..count {
            let value = items.get(at).map(|item| self.atomise(item)).transpose()?;
            let Some(text) = value.as_ref().map_or(Some(""), |value| value.as_text()) else { return Ok(None) };
            let outcome = patterns.search(text, &mut self.scratch.patterns, &mut self.meter, &mut states);
            outcome.map_err(|_| NoFormula::Abandoned)?;
        }
        states.sort_unstable();
        states.dedup();
        let unshared = patterns.patterns_of(&states).filter(|(_, is_certain)| !sieve.shares_answer(*is_certain));
        let evaluations = unshared.map(|(list, _)| list.len()).sum::<usize>().min(sets.count());
        if evaluations > MAX_UNCHECKED_SETS
            && let Some(rows) = self.selected_rows(scan::steps_to_avoid(evaluations as u64))?
            && 2 * rows.iter().map(Range::len).sum::<usize>() < evaluations
        {
            return Ok(None);
        }
        let key = (self.table.column_of_sets(subexpr), states);
        if let Some(groups) = self.sieved.by_states.get(&key) {
            return Ok(groups.clone());
        }
        let groups = self.group_sets(key.0, (sets, sieve), &key.1)?;
        if self.sieved.size > MAX_REMEMBERED {
            self.sieved = SievedGroups::default();
        }
        self.sieved.size += 1 + key.1.len() + groups.as_ref().map_or(0, |groups| groups.len());
        self.sieved.by_states.insert(key, groups.clone());
        Ok(groups)
    }

    /// Makes one group of the sets that do not occur, and for `matches` one of those that do. All others stay single.
    fn group_sets(
        &mut self,
        column: u32,
        (sets, sieve): (&ConstantSets, &Sieve),
        states: &[u32],
    ) -> Specialised<Option<SetGroups>> {
        let (mut matching, mut single) = (Vec::new(), Vec::new());
        for (list, is_certain) in sieve.patterns(self.constants, &sets.coded).patterns_of(states) {
            self.charge(1 + list.len() as u64 / 4)?;
            if sieve.shares_answer(is_certain) { &mut matching } else { &mut single }.extend(list);
        }
        let matching = sets.coded.sorted_codes(matching.iter().copied(), matching.len());
        let mut single = sets.coded.sorted_codes(single.iter().copied(), single.len());
        single.retain(|set| matching.binary_search(set).is_err());
        if 2 * single.len() > sets.count().min(self.candidates.1) {
            return Ok(None);
        }
        let mut groups = Vec::with_capacity(single.len() + 2);
        for group in single.chunks(1).chain([&matching[..]]).filter(|group| !group.is_empty()) {
            groups.push((group[0], self.one_of_codes(column, &sets.coded, group)?));
        }
        let mut listed = [matching, single].concat();
        listed.sort();
        if listed.len() < sets.count() {
            let absent = (0..).zip(&listed).take_while(|(set, listed)| set == *listed).count() as u32;
            let is_listed = self.formula.junction(true, groups.iter().map(|(_, has_set)| *has_set));
            groups.push((absent, self.formula.not(is_listed)));
        }
        Ok(Some(groups.into()))
    }
}
