//! The tuple streams of FLWOR expressions (XQuery 3.1 §3.12).

use super::grouping::group;
use super::operations::Run;
use super::several;
use crate::program::{Clause, Flwor, Keys, Operation, Stage};
use sardonyx_query::eval::{Focus, Items, Places, Subject};
use sardonyx_query::ir::cells::ExprId;
use sardonyx_query::library::{Atomic, Failure, Item, KEEPING, Meter, Outcome, Sequence, compare, single};
use sardonyx_query::syntax::xquery::ast::{OrderKey, Slot};
use std::cmp::Ordering;

/// What is done for each tuple of variables.
type Each<'e, 'a> = dyn FnMut(&mut Run<'_, 'a>) -> Outcome<()> + 'e;

/// The values of one tuple's keys, and what they sort.
#[derive(Clone, Debug)]
pub struct Tuple<'a, T> {
    /// A value per key, none for an empty sequence.
    pub keys: Vec<Option<Atomic<'a>>>,
    /// What is sorted.
    pub payload: T,
}

/// Values of the variables of a tuple.
pub(super) type Values<'a> = Vec<(Slot, Outcome<Sequence<'a>>)>;

/// What errors call a key of `order by`.
pub(super) const ORDER_KEY: &str = "a key of order by";

impl<'a> Run<'_, 'a> {
    /// Runs `each` for every tuple of a FLWOR expression.
    pub(super) fn flwor(&mut self, flwor: &'a Flwor, focus: &Focus<'a>, each: &mut Each<'_, 'a>) -> Outcome<()> {
        if flwor.stages.is_empty() {
            return self.tuples(&flwor.clauses, 0, focus, None, each);
        }
        let mut tuples = vec![Values::new()];
        for stage in &flwor.stages {
            tuples = self.stage(stage, tuples, focus)?;
        }
        self.resume(tuples, &flwor.clauses, focus, each)
    }

    /// Goes on from each of some tuples with further clauses.
    fn resume(
        &mut self,
        tuples: Vec<Values<'a>>,
        clauses: &'a [Clause],
        focus: &Focus<'a>,
        each: &mut Each<'_, 'a>,
    ) -> Outcome<()> {
        for values in tuples {
            for (slot, value) in values {
                self.evaluator.bind(slot, value);
            }
            self.tuples(clauses, 0, focus, None, each)?;
        }
        Ok(())
    }

    /// Runs `each` for every tuple that the clauses from `from` on let through.
    ///
    /// `doubt`: why an earlier condition could not be decided. It matters if the others let the tuple pass.
    fn tuples(
        &mut self,
        clauses: &'a [Clause],
        from: usize,
        focus: &Focus<'a>,
        doubt: Option<&Failure>,
        each: &mut Each<'_, 'a>,
    ) -> Outcome<()> {
        let Some(clause) = clauses.get(from) else { return doubt.map_or_else(|| each(self), |why| Err(why.clone())) };
        match clause {
            Clause::Let(slot, value) => {
                let value = self.evaluator.items(self.cells(*value), focus);
                if let Err(error @ Failure::CostLimit) = value {
                    return Err(error);
                }
                self.evaluator.bind_items(*slot, value);
                self.tuples(clauses, from + 1, focus, doubt, each)
            }
            Clause::Where(condition) => match self.truth(*condition, focus) {
                Ok(false) => Ok(()),
                Ok(true) => self.tuples(clauses, from + 1, focus, doubt, each),
                Err(error @ Failure::CostLimit) => Err(error),
                Err(error) => self.tuples(clauses, from + 1, focus, doubt.or(Some(&error)), each),
            },
            Clause::For { slot, position, sequence, conditions, .. } => {
                let items = match sequence {
                    Operation::Cells(root, _) => self.evaluator.items(self.cells(*root), focus)?,
                    _ => Items::Own(self.value(sequence, focus)?),
                };
                for at in self.candidates(&items, (*slot, conditions), &clauses[from + 1..], focus)? {
                    let item = items[at].clone();
                    self.charge(1)?;
                    let own = match self.passes(conditions, &item) {
                        Ok(false) => continue,
                        Ok(true) => None,
                        Err(error @ Failure::CostLimit) => return Err(error),
                        Err(error) => Some(error),
                    };
                    self.evaluator.bind(*slot, Ok(Sequence::from_buf([item])));
                    if let Some(position) = position {
                        self.evaluator.bind(*position, Ok(single(Atomic::Integer(at as i64 + 1))));
                    }
                    self.tuples(clauses, from + 1, focus, doubt.or(own.as_ref()), each)?;
                }
                Ok(())
            }
        }
    }

    /// The places of the items of a `for` clause that its conditions and those of the `later` clauses may let through.
    fn candidates(
        &mut self,
        items: &Items<'a>,
        (slot, own): (Slot, &[ExprId]),
        later: &[Clause],
        focus: &Focus<'a>,
    ) -> Outcome<Places> {
        let (mut conditions, mut lets, mut has_loops) = (Vec::new(), Vec::new(), false);
        if items.is_indexable() {
            self.charge(later.len() as u64)?;
            conditions.extend(own.iter().map(|condition| (*condition, Subject::Context)));
            for clause in later.iter().take_while(|clause| !matches!(clause, Clause::For { may_fail: true, .. })) {
                match clause {
                    Clause::For { .. } => has_loops = true,
                    Clause::Let(own, value) => lets.push((*own, *value)),
                    Clause::Where(condition) => conditions.push((*condition, Subject::Variable(slot))),
                }
            }
        }
        self.evaluator.candidates(self.cells(0), items, &conditions, &lets, has_loops, focus)
    }

    /// Whether all conditions hold at an item; one that does not decides, whether others fail or not.
    fn passes(&mut self, conditions: &[ExprId], item: &Item<'a>) -> Outcome<bool> {
        let focus = Focus { item: item.clone(), position: 1, size: 1 };
        let mut passes = Ok(true);
        for condition in conditions {
            match self.truth(*condition, &focus) {
                Ok(true) => {}
                decided @ (Ok(false) | Err(Failure::CostLimit)) => return decided,
                failed => passes = passes.and(failed),
            }
        }
        passes
    }

    /// The tuples that a stage makes of those before it, sorted or grouped.
    fn stage(&mut self, stage: &'a Stage, before: Vec<Values<'a>>, focus: &Focus<'a>) -> Outcome<Vec<Values<'a>>> {
        let mut tuples: Vec<Tuple<'a, Values<'a>>> = Vec::new();
        self.resume(before, &stage.clauses, focus, &mut |run| {
            run.charge(KEEPING)?;
            let mut values = Vec::with_capacity(stage.kept.len());
            for (before, behind) in &stage.kept {
                let value = run.evaluator.variable(*before);
                run.charge(KEEPING * value.as_ref().map_or(1, |value| value.len().max(1) as u64))?;
                values.push((*behind, value));
            }
            let keys: Outcome<_> = match &stage.keys {
                Keys::Order(keys) => keys.iter().map(|key| run.key_of(key.key, focus, ORDER_KEY)).collect(),
                Keys::Group(keys) => {
                    run.charge(KEEPING * keys.len() as u64)?;
                    keys.iter().map(|(_, key)| run.key_of(*key, focus, "a key of group by")).collect()
                }
            };
            tuples.push(Tuple { keys: keys?, payload: values });
            Ok(())
        })?;
        match &stage.keys {
            Keys::Order(keys) => sort(keys, &mut tuples, self.evaluator.meter())?,
            Keys::Group(keys) => {
                tuples = group(tuples, self.evaluator.meter())?;
                for Tuple { keys: values, payload } in &mut tuples {
                    let values = values.drain(..).map(|value| Ok(value.map_or_else(Sequence::new, single)));
                    payload.extend(keys.iter().map(|(slot, _)| *slot).zip(values));
                }
            }
        }
        Ok(tuples.into_iter().map(|tuple| tuple.payload).collect())
    }

    /// The atomic value of one item, or none; `what` names it in the error.
    pub(super) fn key(&mut self, items: &[Item<'a>], what: &str) -> Outcome<Option<Atomic<'a>>> {
        match items {
            [] => Ok(None),
            [item] => self.atom(item).map(Some),
            more => Err(several(what, more.len())),
        }
    }

    /// The same of an expression.
    pub(super) fn key_of(&mut self, root: ExprId, focus: &Focus<'a>, what: &str) -> Outcome<Option<Atomic<'a>>> {
        let value = self.sequence(root, focus)?;
        self.key(&value, what)
    }
}

/// Sorts tuples by their keys; ties stay as they are.
pub(super) fn sort<K, T>(keys: &[OrderKey<K>], tuples: &mut [Tuple<'_, T>], meter: &mut Meter) -> Outcome<()> {
    let values = tuples.iter().flat_map(|tuple| &tuple.keys).flatten();
    let text: usize = values.filter_map(Atomic::as_text).map(|text| text.len() / 16).sum();
    let rounds = 1 + u64::from(tuples.len().max(1).ilog2());
    meter.charge((tuples.len() + text) as u64 * rounds)?;
    // Values that compare with one compare with each other, so sorting can not fail half-way.
    for at in 0..keys.len() {
        let mut values = tuples.iter().filter_map(|tuple| tuple.keys[at].as_ref());
        if let Some(first) = values.next() {
            for value in values {
                compare::order(first, value)?;
            }
        }
    }
    tuples.sort_by(|a, b| key_order(keys, &a.keys, &b.keys));
    Ok(())
}

/// The order of two tuples: empty before NaN before everything else, or, with `empty greatest`, the other way round.
fn key_order<K>(keys: &[OrderKey<K>], a: &[Option<Atomic<'_>>], b: &[Option<Atomic<'_>>]) -> Ordering {
    for ((key, a), b) in keys.iter().zip(a).zip(b) {
        let rank = |value: &Option<Atomic<'_>>| match value {
            None => 0,
            Some(value) if value.is_nan() => 1,
            Some(_) => 2,
        };
        let (rank_a, rank_b) = (rank(a), rank(b));
        let order = if rank_a < 2 || rank_b < 2 {
            if key.empty_greatest { rank_b.cmp(&rank_a) } else { rank_a.cmp(&rank_b) }
        } else {
            match (a, b) {
                (Some(a), Some(b)) => compare::order(a, b).ok().flatten().unwrap_or(Ordering::Equal),
                _ => Ordering::Equal,
            }
        };
        let order = if key.descending { order.reverse() } else { order };
        if order != Ordering::Equal {
            return order;
        }
    }
    Ordering::Equal
}
