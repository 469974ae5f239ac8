//! Evaluates FLWOR expressions as streams of tuples (XQuery 3.1, section 3.12).
//!
//! `for`, `let` and `where` run as nested loops, and the current tuple is the state of the evaluator's variables. Only
//! `order by` and `group by` materialise tuples. Errors are deferred: a failed `let` matters only if its variable is
//! read, and a failed condition only if no other condition rejects the tuple.

use super::cardinality_error;
use super::grouping::group_tuples;
use super::interpreter::Interpreter;
use super::program::{BlockingStage, Clause, Flwor, Operation, StageKeys};
use sardonyx_query::eval::{Focus, Items, Places, Subject, VariableValues};
use sardonyx_query::ir::cells::ExprId;
use sardonyx_query::library::tuples::{Direction, KeyedTuple, sort_tuples};
use sardonyx_query::library::{Atomic, Failure, Item, KEEPING, Outcome, Sequence, single};
use sardonyx_query::syntax::xquery::ast::{OrderKey, Slot};

/// A callback that runs while the variables of a tuple are bound.
type TupleConsumer<'e, 'a> = dyn FnMut(&mut Interpreter<'_, 'a>) -> Outcome<()> + 'e;

/// The name of a sort key in error messages.
pub(super) const ORDER_KEY: &str = "a key of order by";

impl<'a> Interpreter<'_, 'a> {
    pub(super) fn for_each_tuple(
        &mut self,
        flwor: &'a Flwor,
        focus: &Focus<'a>,
        consume: &mut TupleConsumer<'_, 'a>,
    ) -> Outcome<()> {
        if flwor.stages.is_empty() {
            return self.run_clauses(&flwor.clauses, 0, focus, None, consume);
        }
        let shared_count = flwor.stages.iter().take_while(|stage| stage.identity.is_some()).count();
        let mut tuples = self.run_shared_stages(&flwor.stages[..shared_count], focus)?;
        for stage in &flwor.stages[shared_count..] {
            tuples = self.run_stage(stage, 0, tuples, focus)?;
        }
        self.resume(tuples, &flwor.clauses, focus, consume)
    }

    /// Returns the tuples after the first stages of a FLWOR expression, reusing the stages that other plans have run.
    fn run_shared_stages(
        &mut self,
        stages: &'a [BlockingStage],
        focus: &Focus<'a>,
    ) -> Outcome<Vec<VariableValues<'a>>> {
        let Some((last @ BlockingStage { identity: Some(identity), .. }, earlier)) = stages.split_last() else {
            return Ok(vec![VariableValues::new()]);
        };
        let mut has_run = false;
        let tuples = match self.run_by_selection(last, focus, &mut has_run)? {
            Some(tuples) => tuples,
            None => self.shared(identity, |interpreter| {
                has_run = true;
                let before = interpreter.run_shared_stages(earlier, focus)?;
                let tuples = interpreter.run_stage(last, 0, before, focus)?;
                if let Some(selection) = last.selection.as_ref().filter(|_| !tuples.is_empty()) {
                    interpreter.mark_computed(&selection.rest);
                }
                Ok(tuples)
            })?,
        };
        if !has_run && !tuples.is_empty() {
            // Sorted tuples do not store the variables from before the first `for`.
            let clauses = &stages[0].clauses;
            let leading = clauses.iter().take_while(|clause| !matches!(clause, Clause::For { .. })).count();
            self.run_clauses(&clauses[..leading], 0, focus, None, &mut |_| Ok(()))?;
        }
        Ok(tuples)
    }

    /// Restores the variables of each materialised tuple, and runs `clauses` on it.
    fn resume(
        &mut self,
        tuples: Vec<VariableValues<'a>>,
        clauses: &'a [Clause],
        focus: &Focus<'a>,
        consume: &mut TupleConsumer<'_, 'a>,
    ) -> Outcome<()> {
        for values in tuples {
            for (slot, value) in values {
                self.evaluator.bind(slot, value);
            }
            self.run_clauses(clauses, 0, focus, None, consume)?;
        }
        Ok(())
    }

    /// Runs the clauses from `clause_index` on, and calls `consume` for each tuple that they produce.
    ///
    /// `deferred_error` comes from an earlier condition, and is raised only if the tuple passes all other conditions.
    pub(super) fn run_clauses(
        &mut self,
        clauses: &'a [Clause],
        clause_index: usize,
        focus: &Focus<'a>,
        deferred_error: Option<&Failure>,
        consume: &mut TupleConsumer<'_, 'a>,
    ) -> Outcome<()> {
        let Some(clause) = clauses.get(clause_index) else {
            return deferred_error.map_or_else(|| consume(self), |deferred| Err(deferred.clone()));
        };
        match clause {
            Clause::Let(slot, value) => {
                let value = self.evaluator.items(self.xpath_program(*value), focus);
                if let Err(error @ Failure::CostLimit) = value {
                    return Err(error);
                }
                self.evaluator.bind_items(*slot, value);
                self.run_clauses(clauses, clause_index + 1, focus, deferred_error, consume)
            }
            Clause::Where(condition) => match self.truth(*condition, focus) {
                Ok(false) => Ok(()),
                Ok(true) => self.run_clauses(clauses, clause_index + 1, focus, deferred_error, consume),
                Err(error @ Failure::CostLimit) => Err(error),
                Err(error) => {
                    self.run_clauses(clauses, clause_index + 1, focus, deferred_error.or(Some(&error)), consume)
                }
            },
            Clause::Guard(_) => self.run_clauses(clauses, clause_index + 1, focus, deferred_error, consume),
            Clause::For { slot, position, sequence, conditions, .. } => {
                let items = match sequence {
                    Operation::Cells(root, _) => self.evaluator.items(self.xpath_program(*root), focus)?,
                    _ => Items::Own(self.value(sequence, focus)?),
                };
                for index in
                    self.candidates(&items, (*slot, *position, conditions), &clauses[clause_index + 1..], focus)?
                {
                    let item = items[index].clone();
                    self.charge(1)?;
                    let predicate_error = match self.satisfies_all(conditions, &item) {
                        Ok(false) => continue,
                        Ok(true) => None,
                        Err(error @ Failure::CostLimit) => return Err(error),
                        Err(error) => Some(error),
                    };
                    self.evaluator.bind(*slot, Ok(Sequence::from([item])));
                    if let Some(position) = position {
                        self.evaluator.bind(*position, Ok(single(Atomic::Integer(index as i64 + 1))));
                    }
                    self.run_clauses(
                        clauses,
                        clause_index + 1,
                        focus,
                        deferred_error.or(predicate_error.as_ref()),
                        consume,
                    )?;
                }
                Ok(())
            }
        }
    }

    /// Returns the positions of the items of a `for` clause that may satisfy its predicates and the later `where`
    /// clauses, so that the evaluator can use an index instead of a scan. Clauses after a fallible `for` are ignored,
    /// since skipping an item would hide the error.
    fn candidates(
        &mut self,
        items: &Items<'a>,
        (slot, position, predicates): (Slot, Option<Slot>, &[ExprId]),
        later: &[Clause],
        focus: &Focus<'a>,
    ) -> Outcome<Places> {
        let (mut conditions, mut lets, mut has_loops) = (Vec::new(), Vec::new(), false);
        if items.is_indexable() {
            self.charge(later.len() as u64)?;
            conditions.extend(predicates.iter().map(|condition| (*condition, Subject::Context)));
            for clause in later.iter().take_while(|clause| !matches!(clause, Clause::For { may_fail: true, .. })) {
                match clause {
                    Clause::For { .. } => has_loops = true,
                    Clause::Let(let_slot, value) => lets.push((*let_slot, *value)),
                    Clause::Where(condition) | Clause::Guard(condition) => {
                        conditions.push((*condition, Subject::Variable(slot)));
                        conditions.extend(position.map(|position| (*condition, Subject::Position(slot, position))));
                    }
                }
            }
        }
        self.evaluator.candidates(self.xpath_program(0), items, &conditions, &lets, has_loops, focus)
    }

    /// Tests the conditions on an item. A false condition takes precedence over the dynamic errors of the others.
    fn satisfies_all(&mut self, conditions: &[ExprId], item: &Item<'a>) -> Outcome<bool> {
        let mut verdict = Ok(true);
        for condition in conditions {
            match self.truth(*condition, &Focus { item: item.clone(), position: 1, size: 1 }) {
                Ok(true) => {}
                decided @ (Ok(false) | Err(Failure::CostLimit)) => return decided,
                failed => verdict = verdict.and(failed),
            }
        }
        verdict
    }

    /// Runs a stage on the tuples from before `first_clause`, and returns the new tuples, sorted or grouped.
    pub(super) fn run_stage(
        &mut self,
        stage: &'a BlockingStage,
        first_clause: usize,
        before: Vec<VariableValues<'a>>,
        focus: &Focus<'a>,
    ) -> Outcome<Vec<VariableValues<'a>>> {
        let mut tuples: Vec<KeyedTuple<'a, VariableValues<'a>>> = Vec::new();
        self.resume(before, &stage.clauses[first_clause..], focus, &mut |interpreter| {
            interpreter.charge(KEEPING)?;
            let mut values = Vec::with_capacity(stage.live_variables.len());
            for (before, after) in &stage.live_variables {
                let value = interpreter.evaluator.variable(*before);
                interpreter.charge(KEEPING * value.as_ref().map_or(1, |value| value.len().max(1) as u64))?;
                values.push((*after, value));
            }
            let keys: Outcome<_> = match &stage.keys {
                StageKeys::Order(keys) => {
                    keys.iter().map(|key| interpreter.evaluate_key(key.key, focus, ORDER_KEY)).collect()
                }
                StageKeys::Group(keys) => {
                    interpreter.charge(KEEPING * keys.len() as u64)?;
                    keys.iter().map(|(_, key)| interpreter.evaluate_key(*key, focus, "a key of group by")).collect()
                }
            };
            tuples.push(KeyedTuple { keys: keys?, payload: values });
            Ok(())
        })?;
        match &stage.keys {
            StageKeys::Order(keys) => sort_tuples(&directions(keys), &mut tuples, self.evaluator.meter())?,
            StageKeys::Group(keys) => {
                tuples = group_tuples(tuples, self.evaluator.meter())?;
                for KeyedTuple { keys: values, payload } in &mut tuples {
                    let values = values.drain(..).map(|value| Ok(value.map_or_else(Sequence::new, single)));
                    payload.extend(keys.iter().map(|(slot, _)| *slot).zip(values));
                }
            }
        }
        Ok(tuples.into_iter().map(|tuple| tuple.payload).collect())
    }

    /// Atomises a sequence of at most one item. `role` names the sequence in the error message.
    pub(super) fn optional_atom(&mut self, items: &[Item<'a>], role: &str) -> Outcome<Option<Atomic<'a>>> {
        match items {
            [] => Ok(None),
            [item] => self.atomize(item).map(Some),
            several_items => Err(cardinality_error(role, several_items.len())),
        }
    }

    /// Evaluates an expression to at most one atomic value, as keys, `switch` and computed names require.
    pub(super) fn evaluate_key(&mut self, root: ExprId, focus: &Focus<'a>, role: &str) -> Outcome<Option<Atomic<'a>>> {
        let value = self.sequence(root, focus)?;
        self.optional_atom(&value, role)
    }
}

pub(super) fn directions<K>(keys: &[OrderKey<K>]) -> Vec<Direction> {
    keys.iter().map(OrderKey::direction).collect()
}
