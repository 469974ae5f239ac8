//! Applies the [`Sieve`] of an opaque subexpression, which divides its constant sets into few groups with equal answers.

use super::answers::{Answer, Question};
use super::common::Occurrence;
use super::{NoFormula, Specialised, Specialiser};
use crate::matcher::columnar::formula::Condition;
use crate::matcher::columnar::{BATCH_SETS, scan};
use crate::segment::table::{
    ConstantSets, EvaluationMode, FEW_SUBJECTS, MIN_NEEDLES, SetsPart, Sieve, SlotSets, Subexpr,
};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::eval::Focus;
use sardonyx_query::ir::cells::{Expr, Function};
use sardonyx_query::library::Item;
use smallvec::SmallVec;
use std::ops::Range;
use std::rc::Rc;

/// A sieve serves all rows, so the candidates must be this many, or one in `MAX_ROWS_PER_CANDIDATE` rows.
const MIN_SIEVED_CANDIDATES: usize = 16;
const MAX_ROWS_PER_CANDIDATE: usize = 64;
/// If more sets need separate evaluations, the rows that the premises select are counted first.
const MAX_UNCHECKED_SETS: usize = 16;
/// The remembered groups are dropped when they have more states and groups than this.
const MAX_REMEMBERED: usize = 1 << 16;

/// Rows that have the same answer at a node.
#[derive(Clone, Copy)]
pub(super) struct SetGroup {
    pub(super) has_row: Condition,
    /// The set of the subject, and the set of one of the group's needles.
    subject: u32,
    needle: u32,
    /// Whether the needles occur, if that is certain and is the value of the whole subexpression.
    occurs: Option<bool>,
}

/// The groups for one subject. Every row is in exactly one group.
type SetGroups = Rc<[SetGroup]>;

#[derive(Default)]
pub(super) struct SievedGroups {
    /// By the column of the sets, and the states that a text has reached.
    by_states: HashMap<(u32, Vec<u32>), Option<SetGroups>, FixedState>,
    size: usize,
}

impl<'d> Specialiser<'_, 'd> {
    fn worthwhile_sieve<'a>(&self, sets: &'a ConstantSets) -> Option<&'a Sieve> {
        let (sieve, candidates) = (sets.sieve.as_ref()?, self.candidates.1);
        let is_worthwhile = sets.count().min(candidates) >= MIN_NEEDLES * sieve.subject_count().min(FEW_SUBJECTS)
            && candidates >= MIN_SIEVED_CANDIDATES.min(self.constants.rows / MAX_ROWS_PER_CANDIDATE);
        is_worthwhile.then_some(sieve)
    }

    /// Whether testing a hint costs more than its condition. The hint of `[0-3]{2}` searches for 16 strings in turn.
    pub(super) fn is_hint_dearer(&self, hint: &Subexpr, condition: &Subexpr) -> bool {
        let is_certain = |sets: &ConstantSets, sieve: &Sieve| {
            sieve.subject_count() <= FEW_SUBJECTS
                && sieve
                    .patterns(self.constants, sets.part(SetsPart::Needles))
                    .patterns_of(&[])
                    .all(|(omitted, _)| omitted.is_empty())
        };
        let is_or = |expr| matches!(self.query.expr(expr), Expr::Or(..));
        // A sieve costs about as much as two searches.
        matches!(self.query.expr(hint.expr), Expr::Or(a, b) if is_or(a) || is_or(b))
            && condition.mode == EvaluationMode::Opaque
            && self.table.sets_of(self.constants, condition).is_some_and(|sets| {
                sets.count() <= BATCH_SETS && self.worthwhile_sieve(sets).is_some_and(|sieve| is_certain(sets, sieve))
            })
    }

    /// Divides the rows into groups at a node. Returns `None` if there is no sieve, or if it saves too little.
    pub(super) fn sieved_groups(
        &mut self,
        (subexpr, sets): (&Subexpr, &'d ConstantSets),
        question: Question,
        focus: &Focus<'d>,
    ) -> Specialised<Option<SmallVec<SetGroup, 4>>> {
        let Some(sieve) = self.worthwhile_sieve(sets) else { return Ok(None) };
        let (subjects, needles) = (sets.part(SetsPart::Subjects), sets.part(SetsPart::Needles));
        let mut all_groups = SmallVec::new();
        let distinct = match self.distinct_subjects((subexpr, sets), sieve, question, focus) {
            Err(NoFormula::Opaque) => return Ok(None),
            distinct => distinct?,
        };
        for (subject, has_subject) in distinct {
            if sieve.sides.is_some() {
                self.load_set(subjects, subject);
            }
            let items = self.items_of(Occurrence { expr: sieve.subject, ..Occurrence::of(subexpr, subject) }, focus)?;
            let is_plain_match = (sieve.function, sieve.call) == (Function::Matches, subexpr.expr)
                && items.as_ref().is_some_and(|items| items.len() == 1);
            // An error in the subject is the same for all needles, so any groups are right for it.
            let groups = self.needle_groups(subexpr, (needles, sieve), &items.unwrap_or_default())?;
            let Some(groups) = groups else { return Ok(None) };
            all_groups.extend(groups.iter().map(|group| SetGroup {
                has_row: self.formula.and(has_subject, group.has_row),
                subject,
                needle: group.needle,
                occurs: group.occurs.filter(|_| is_plain_match),
            }));
        }
        Ok(Some(all_groups))
    }

    /// The sets of the subject that have to be searched, each with the condition that a row has that subject. If there
    /// are many sets, one stands for all that give the same value.
    fn distinct_subjects(
        &mut self,
        (subexpr, sets): (&Subexpr, &'d ConstantSets),
        sieve: &Sieve,
        question: Question,
        focus: &Focus<'d>,
    ) -> Specialised<SmallVec<(u32, Condition), 4>> {
        if sieve.sides.is_none() {
            return Ok(SmallVec::from([(0, true.into())]));
        }
        let (subjects, column) =
            (sets.part(SetsPart::Subjects), self.table.column_of_sets(subexpr, SetsPart::Subjects));
        let with_rows =
            |this: &mut Self, codes: &[u32]| Ok((codes[0], this.one_of_codes(column, &subjects.coded, codes)?));
        if subjects.count() <= FEW_SUBJECTS {
            return (0..subjects.count() as u32).map(|set| with_rows(self, &[set])).collect();
        }
        if MIN_NEEDLES * self.count_occurring(subjects)? > self.candidates.1 {
            return Err(NoFormula::Opaque);
        }
        let mut answer = |question| self.answer_selected((subexpr, sets), (sieve.subject, subjects), question, focus);
        // Subjects with equal values may differ in the errors that their predicates have ignored.
        let failures = if question == Question::Fails { answer(question)? } else { Vec::new() };
        let fails = |set| failures.binary_search(&(set, Answer::Boolean(true))).is_ok();
        let mut values: Vec<_> =
            answer(Question::Items)?.into_iter().map(|(set, value)| ((value, fails(set)), set)).collect();
        values.sort_unstable();
        let equal_sets = values.chunk_by(|a, b| a.0 == b.0).map(|equal| equal.iter().map(|(_, set)| *set).collect());
        equal_sets.map(|codes: Vec<u32>| with_rows(self, &codes)).collect()
    }

    /// The answer for all rows of a group. `item_count` counts the items of all answers at this node.
    pub(super) fn answer_of_group(
        &mut self,
        (subexpr, sets): (&Subexpr, &ConstantSets),
        group: &SetGroup,
        question: Question,
        focus: &Focus<'d>,
        item_count: &mut usize,
    ) -> Specialised<Answer> {
        if let Some(occurs) = group.occurs.filter(|_| question != Question::Fails) {
            return Ok(Answer::Boolean(occurs));
        }
        self.load_set(sets.part(SetsPart::Subjects), group.subject);
        self.load_set(sets.part(SetsPart::Needles), group.needle);
        // The variants below 2^32 belong to the sets of all slots.
        let variant = u64::from(group.subject + 1) << u32::BITS | u64::from(group.needle);
        Ok(self.ask(Occurrence { variant, ..Occurrence::of(subexpr, 0) }, question, focus, item_count)?.0)
    }

    /// Groups the needles by whether they occur in the items of a subject.
    fn needle_groups(
        &mut self,
        subexpr: &Subexpr,
        (sets, sieve): (&SlotSets, &Sieve),
        items: &[Item<'d>],
    ) -> Specialised<Option<SetGroups>> {
        let patterns = sieve.patterns(self.constants, sets);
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
        let key = (self.table.column_of_sets(subexpr, SetsPart::Needles), states);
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

    /// Groups the absent needles, and for `matches` also the present needles. Every other needle is a group by itself.
    fn group_sets(
        &mut self,
        column: u32,
        (sets, sieve): (&SlotSets, &Sieve),
        states: &[u32],
    ) -> Specialised<Option<SetGroups>> {
        let (mut matching, mut single) = (Vec::new(), Vec::new());
        for (list, is_certain) in sieve.patterns(self.constants, sets).patterns_of(states) {
            self.charge(1 + list.len() as u64 / 4)?;
            if sieve.shares_answer(is_certain) { &mut matching } else { &mut single }.extend(list);
        }
        let matching = sets.coded.sorted_codes(matching.iter().copied(), matching.len());
        let mut single = sets.coded.sorted_codes(single.iter().copied(), single.len());
        single.retain(|set| matching.binary_search(set).is_err());
        if 2 * single.len() > sets.count().min(self.candidates.1 / sieve.subject_count()) {
            return Ok(None);
        }
        let mut groups = Vec::with_capacity(single.len() + 2);
        let lists = single.chunks(1).map(|list| (list, None)).chain([(&matching[..], Some(true))]);
        for (list, occurs) in lists.filter(|(list, _)| !list.is_empty()) {
            let has_row = self.one_of_codes(column, &sets.coded, list)?;
            groups.push(SetGroup { has_row, subject: 0, needle: list[0], occurs });
        }
        let mut listed = [matching, single].concat();
        listed.sort();
        if listed.len() < sets.count() {
            let absent = (0..).zip(&listed).take_while(|(set, listed)| set == *listed).count() as u32;
            let is_listed = self.formula.junction(true, groups.iter().map(|group| group.has_row));
            groups.push(SetGroup {
                has_row: self.formula.not(is_listed),
                subject: 0,
                needle: absent,
                occurs: Some(false),
            });
        }
        Ok(Some(groups.into()))
    }
}
