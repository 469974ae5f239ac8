//! Specialises any subexpression that columns cannot evaluate, by handing it to the evaluator.
//!
//! The evaluator runs once for each distinct set of the subexpression's constants among the
//! [selected rows](super::selection), and not again at a node with the same input values. The rows that get the same
//! answer become one condition of the formula. A subexpression with more sets than the current pass allows is skipped.

use super::answers::{Answer, Answers, Question, spell_atomic};
use super::common::Occurrence;
use super::sequences::{RowItem, RowSequence};
use super::{NoFormula, RowFocus, Specialised, Specialiser};
use crate::matcher::columnar::formula::{Condition, Conditions, NEVER};
use crate::matcher::columnar::{Skipped, scan};
use crate::segment::table::{ConstantSets, SetsPart, SlotSets, Subexpr};
use sardonyx_query::eval::Focus;
use sardonyx_query::ir::cells::{ExprId, Type};
use sardonyx_query::library::Item;
use std::ops::Range;
use std::rc::Rc;

/// With this many selected rows for each set, evaluating all sets is cheaper than finding the sets that occur.
const DENSE_ROWS: usize = 64;
/// A value enters the formula only if its sets have this many rows on average, and all sets together give at most
/// `MAX_ITEMS` items. Otherwise it is cheaper to evaluate the whole enclosing condition.
const MIN_VALUE_ROWS: usize = 4;
const MAX_ITEMS: usize = 2048;
/// Fewer evaluations do not repay looking up the input values.
const MIN_REMEMBERED_SETS: usize = 3;

/// The use of one subexpression's sets in one formula.
struct SetUsage<'d> {
    sets: &'d SlotSets,
    /// The sets that occur among the candidates, ascending.
    occurring: Rc<[u32]>,
    /// Whether each of `occurring` has been evaluated.
    is_evaluated: Vec<bool>,
}

/// The state of the opaque subexpressions of one formula.
#[derive(Default)]
pub(super) struct OpaqueState<'d> {
    pub(super) max_sets: usize,
    pub(super) skipped: Option<Skipped<'d>>,
    /// The number of conditions that became unknown, and that evaluating an enclosing condition would decide.
    pub(super) unresolved: usize,
    usages: Vec<SetUsage<'d>>,
    answers: Answers<'d>,
}

impl OpaqueState<'_> {
    /// How many of a table's `rows` were in effect tried one by one: one for each evaluated set, unless sets are few.
    pub(super) fn rows_tried_singly(&self, rows: usize) -> usize {
        let unshared = self.usages.iter().filter(|usage| !usage.sets.are_few(rows));
        unshared.map(|usage| usage.is_evaluated.iter().filter(|is_set| **is_set).count()).max().unwrap_or(0)
    }
}

impl<'d> Specialiser<'_, 'd> {
    /// The condition under which the answer to a yes-or-no question is `wanted`.
    pub(super) fn opaque_condition(
        &mut self,
        subexpr: &Subexpr,
        question: Question,
        context: &RowFocus<'d>,
        wanted: bool,
    ) -> Specialised<Condition> {
        let sets = self.table.sets_of(self.constants, subexpr).ok_or(NoFormula::Opaque)?;
        if let Some(groups) = self.sieved_groups((subexpr, sets), question, &context.focus())? {
            let mut holding = Conditions::new();
            for group in &groups {
                let answer = self.answer_of_group((subexpr, sets), group, question, &context.focus(), &mut 0)?;
                holding.extend((answer == Answer::Boolean(wanted)).then_some(group.has_row));
            }
            return Ok(if holding.len() == groups.len() { true.into() } else { self.formula.junction(true, holding) });
        }
        let answers = self.answer_selected((subexpr, sets), (subexpr.expr, &sets.all), question, &context.focus())?;
        // Rows that are not selected may get either value, so it is enough to list the smaller side.
        let holds = |answer: &Answer| *answer == Answer::Boolean(wanted);
        let listed_side = 2 * answers.iter().filter(|(_, answer)| holds(answer)).count() <= answers.len();
        let listed = answers.iter().filter(|(_, answer)| holds(answer) == listed_side);
        let is_listed = self.one_of_sets(subexpr, sets, listed)?;
        Ok(self.formula.has_value(listed_side, is_listed))
    }

    /// The items of an opaque subexpression, each with the condition that a row's constants give it.
    pub(super) fn opaque_values(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        let sets = self.table.sets_of(self.constants, subexpr).ok_or(NoFormula::Opaque)?;
        let (mut values, mut fails) = (RowSequence::alternatives(NEVER), Conditions::new());
        for (answer, has_answer) in self.grouped_items(subexpr, sets, &context.focus())? {
            let Some(items) = self.opaque.answers.items(answer) else {
                fails.push(has_answer);
                continue;
            };
            self.charge(items.len() as u64)?;
            values.are_alternatives &= items.len() <= 1;
            items.into_iter().for_each(|item| values.push(has_answer, RowItem::Known(item)));
        }
        values.fails = self.formula.junction(true, fails);
        Ok(values)
    }

    /// The values of an opaque subexpression, each with the condition that a row has it.
    fn grouped_items(
        &mut self,
        subexpr: &Subexpr,
        sets: &'d ConstantSets,
        focus: &Focus<'d>,
    ) -> Specialised<Vec<(Answer, Condition)>> {
        let (mut grouped, mut item_count) = (Vec::new(), 0);
        if let Some(groups) = self.sieved_groups((subexpr, sets), Question::Items, focus)? {
            self.opaque.answers.take(None);
            for group in &groups {
                let answer = self.answer_of_group((subexpr, sets), group, Question::Items, focus, &mut item_count)?;
                grouped.push((answer, group.has_row));
            }
            return Ok(grouped);
        }
        if self.kind(subexpr) != Type::Boolean && sets.count() * MIN_VALUE_ROWS > self.constants.rows {
            return Err(NoFormula::Opaque);
        }
        let mut answers = self.answer_selected((subexpr, sets), (subexpr.expr, &sets.all), Question::Items, focus)?;
        answers.sort_by_key(|(_, answer)| *answer);
        for equal in answers.chunk_by(|a, b| a.1 == b.1) {
            let is_only = equal.len() == answers.len();
            grouped
                .push((equal[0].1, if is_only { true.into() } else { self.one_of_sets(subexpr, sets, equal.iter())? }));
        }
        Ok(grouped)
    }

    /// Gives the evaluator the constants of a set. Uniform subexpressions do not read them, so they are never restored.
    pub(super) fn load_set(&mut self, sets: &SlotSets, set: u32) {
        let row = sets.coded.rows(set)[0] as usize;
        sets.slots.iter().for_each(|slot| self.row[*slot as usize] = self.constants.constant(row, *slot));
    }

    fn one_of_sets<'a>(
        &mut self,
        subexpr: &Subexpr,
        sets: &ConstantSets,
        answers: impl Iterator<Item = &'a (u32, Answer)>,
    ) -> Specialised<Condition> {
        let codes: Vec<u32> = answers.map(|(set, _)| *set).collect();
        self.one_of_codes(self.table.column_of_sets(subexpr, SetsPart::All), &sets.all.coded, &codes)
    }

    /// Answers a question for the sets of all selected rows. Returns pairs of a set and its answer, ascending.
    /// `expr` is the subexpression or the subject of its sieve, and has the constants of `sets`.
    pub(super) fn answer_selected(
        &mut self,
        (subexpr, ConstantSets { inputs, .. }): (&Subexpr, &ConstantSets),
        (expr, sets): (ExprId, &'d SlotSets),
        question: Question,
        focus: &Focus<'d>,
    ) -> Specialised<Vec<(u32, Answer)>> {
        let usage = self.usage_of(sets)?;
        let occurring = self.opaque.usages[usage].occurring.clone();
        let selected = self.selected_sets(sets, &occurring)?;
        let key = match inputs {
            Some(inputs) if selected.len() >= MIN_REMEMBERED_SETS => self.input_key(expr, inputs, question, focus)?,
            _ => None,
        };
        self.charge(selected.len() as u64 / 2)?;
        let mut remembered = self.opaque.answers.take(key.as_deref());
        let (known_count, mut item_count) = (remembered.len(), 0);
        let mut answers = Vec::with_capacity(selected.len());
        for &set in selected.iter() {
            if let Ok(at) = remembered[..known_count].binary_search_by_key(&set, |(set, _)| *set) {
                answers.push(remembered[at]);
                continue;
            }
            self.load_set(sets, set);
            let occurrence = Occurrence { expr, ..Occurrence::of(subexpr, set) };
            let (answer, is_atomic) = self.ask(occurrence, question, focus, &mut item_count)?;
            self.opaque.usages[usage].is_evaluated[occurring.partition_point(|other| *other < set)] = true;
            answers.push((set, answer));
            remembered.extend((is_atomic && key.is_some()).then_some((set, answer)));
        }
        if let Some(key) = key {
            self.opaque.answers.remember(key, remembered);
        }
        Ok(answers)
    }

    /// Runs the evaluator with the current constants. Returns the answer, and whether it is free of nodes.
    pub(super) fn ask(
        &mut self,
        occurrence: Occurrence,
        question: Question,
        focus: &Focus<'d>,
        item_count: &mut usize,
    ) -> Specialised<(Answer, bool)> {
        let answer = match question {
            Question::Truth => self.truth_of(occurrence, focus)?.map_or(Answer::Error, Answer::Boolean),
            Question::Fails => Answer::Boolean(
                self.run_evaluator(|evaluator, query, row| evaluator.fails_at(query, occurrence.expr, row, focus))?,
            ),
            Question::Items => {
                let Some(items) = self.items_of(occurrence, focus)? else { return Ok((Answer::Error, true)) };
                *item_count += items.len();
                let is_atomic = items.iter().all(|item| matches!(item, Item::Atomic(_)));
                let answer = (*item_count <= MAX_ITEMS).then(|| self.opaque.answers.add(items)).flatten();
                return Ok((answer.ok_or(NoFormula::Opaque)?, is_atomic));
            }
        };
        Ok((answer, true))
    }

    /// The number of sets that occur among the candidates.
    pub(super) fn count_occurring(&mut self, sets: &'d SlotSets) -> Specialised<usize> {
        self.usage_of(sets).map(|usage| self.opaque.usages[usage].occurring.len())
    }

    /// Finds or creates the [`SetUsage`] of a subexpression, unless this pass has to skip it.
    fn usage_of(&mut self, sets: &'d SlotSets) -> Specialised<usize> {
        let (candidates, count) = self.candidates;
        if sets.count().min(count) > self.opaque.max_sets {
            Skipped { sets, evaluations: sets.count().min(count) as u64 }.add_to(&mut self.opaque.skipped);
            return Err(NoFormula::Skipped);
        }
        self.charge(self.opaque.usages.len() as u64 / 16)?;
        if let Some(at) = self.opaque.usages.iter().position(|usage| std::ptr::eq(usage.sets, sets)) {
            return Ok(at);
        }
        let occurring = match count == self.constants.rows {
            true => (0..sets.count() as u32).collect(),
            false => self.sets_among(sets, candidates, count)?,
        };
        self.opaque.usages.push(SetUsage { sets, is_evaluated: vec![false; occurring.len()], occurring });
        Ok(self.opaque.usages.len() - 1)
    }

    /// Drops the `occurring` sets that no selected row has, as far as that is cheaper than evaluating them.
    fn selected_sets(&mut self, sets: &SlotSets, occurring: &Rc<[u32]>) -> Specialised<Rc<[u32]>> {
        let are_scattered = self.candidates.0.len() > occurring.len() * DENSE_ROWS / 4;
        let rows = if are_scattered { None } else { self.selected_rows(scan::steps_to_avoid(occurring.len() as u64))? };
        let Some(rows) = rows else { return Ok(occurring.clone()) };
        let count: usize = rows.iter().map(Range::len).sum();
        if count == self.candidates.1 || count >= occurring.len() * DENSE_ROWS {
            return Ok(occurring.clone());
        }
        self.sets_among(sets, &rows, count)
    }

    fn sets_among(&mut self, sets: &SlotSets, rows: &[Range<u32>], count: usize) -> Specialised<Rc<[u32]>> {
        self.charge(count as u64 / 8)?;
        Ok(sets.coded.codes_among(self.constants, rows, count).into())
    }

    /// Spells out a question with the values of its inputs. Returns `None` if an input raises an error.
    fn input_key(
        &mut self,
        expr: ExprId,
        inputs: &[ExprId],
        question: Question,
        focus: &Focus<'d>,
    ) -> Specialised<Option<Vec<u8>>> {
        let mut key = Vec::with_capacity(64);
        key.extend(expr.to_le_bytes().into_iter().chain([question as u8]));
        for &input in inputs {
            let fails = question == Question::Fails
                && self.run_evaluator(|evaluator, query, row| evaluator.fails_at(query, input, row, focus))?;
            let items = self.run_evaluator(|evaluator, query, row| evaluator.items_in(query, input, row, focus))?;
            let Some(items) = items.filter(|_| !fails) else { return Ok(None) };
            // Subexpressions with different inputs may have the same subject.
            key.extend(input.to_le_bytes());
            key.extend(items.len().to_le_bytes());
            for item in &items {
                key.push(matches!(item, Item::Atomic(_)).into());
                if !spell_atomic(&self.atomise(item)?, &mut key) {
                    return Ok(None);
                }
            }
        }
        Ok(Some(key))
    }
}
