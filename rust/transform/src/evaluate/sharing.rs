//! Shares the costly parts of residuals among the plans that run on one document: the clauses up to a `group by` or
//! `order by`, and aggregates.
//!
//! Such a part is identified by its canonical syntax tree, with its constants, and by the values of its free variables.
//! The first plan that needs it pays for it.

use super::interpreter::Interpreter;
use crate::analysis::tree::{for_each_operand, has_constructor};
use sardonyx_query::eval::{Focus, Tuples, VariableValues};
use sardonyx_query::ir::cells::ExprId;
use sardonyx_query::library::{Atomic, Failure, Item, Outcome, Sequence};
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Flwor, Function, Slot};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;

/// Bounds the values that one execution keeps.
const MAX_BYTES: usize = 16 << 20;
/// The approximate overhead of a kept value.
const ENTRY_BYTES: usize = 128;
/// A value that costs fewer units is computed again rather than kept.
const MIN_COST: u64 = 32;
/// Bounds the words with which the values of variables are looked up.
const MAX_KEY_WORDS: usize = 256;
/// Bounds the calls of a program that are shared, and the clauses of a FLWOR expression.
const MAX_PARTS: usize = 32;

/// A hash of a syntax tree, which stands for the tree. It has 128 bits and a random key, so trees do not collide.
pub(super) type Identity = [u64; 2];

/// The words under which a value is kept.
pub(super) type Key = SmallVec<u64, 32>;

pub(super) fn identity_of(tree: impl Hash) -> Identity {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    [0_u8, 1].map(|half| HASHER.hash_one((half, &tree)))
}

/// Identifies the tuples after the first clauses of a FLWOR expression, if they depend only on the document.
pub(super) fn stage_identity(clauses: &[Clause], live_variables: &[(Slot, Slot)]) -> Option<Identity> {
    let clauses = (clauses.len() <= MAX_PARTS).then(|| clauses.to_vec())?;
    let prefix = Expr::Flwor(Box::new(Flwor { clauses, result: Expr::Root }));
    (prefix.is_closed() && !has_constructor(&prefix)).then(|| identity_of((&prefix, live_variables)))
}

/// A call of an aggregate function.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SharedCall {
    pub(super) function: Function,
    cells: ExprId,
    identity: Identity,
    free_variables: Box<[Slot]>,
}

impl SharedCall {
    pub(super) fn new(function: Function, call: &Expr, cells: ExprId) -> SharedCall {
        fn remove_bound(expr: &Expr, variables: &mut BTreeSet<Slot>) {
            match expr {
                Expr::Flwor(flwor) => {
                    flwor.clauses.iter().flat_map(Clause::slots).for_each(|slot| _ = variables.remove(&slot))
                }
                Expr::Quantified { bindings, .. } => bindings.iter().for_each(|(slot, _)| _ = variables.remove(slot)),
                _ => {}
            }
            for_each_operand(expr, |operand, _| remove_bound(operand, variables));
        }
        let mut variables = BTreeSet::new();
        call.add_variables(&mut variables);
        remove_bound(call, &mut variables);
        SharedCall { function, cells, identity: identity_of(call), free_variables: variables.into_iter().collect() }
    }
}

/// Finds the aggregates to share. It leaves out predicates, quantifiers and the clauses of inner loops, where the XPath
/// evaluator must see the cells to look values up.
pub(super) fn collect_shared_calls<'e>(expr: &'e Expr, mut in_loop: bool, calls: &mut Vec<&'e Expr>) {
    use Function::{Avg, Count, Max, Min, StringJoin, Sum};
    match expr {
        _ if calls.len() == MAX_PARTS => {}
        Expr::Quantified { .. } => {}
        Expr::Call(Count, arguments) if matches!(arguments[..], [Expr::Variable(_)]) => {}
        Expr::Call(Avg | Count | Max | Min | StringJoin | Sum, _) if !expr.uses_focus() => calls.push(expr),
        Expr::Flwor(flwor) => {
            let mut is_inner_loop = false;
            for clause in &flwor.clauses {
                match clause {
                    Clause::For { .. } => is_inner_loop = std::mem::replace(&mut in_loop, true),
                    Clause::GroupBy(_) | Clause::OrderBy(_) => is_inner_loop = false,
                    Clause::Let { .. } | Clause::Where(_) => {}
                }
                if !is_inner_loop {
                    clause.operands().into_iter().for_each(|operand| collect_shared_calls(operand, in_loop, calls));
                }
            }
            collect_shared_calls(&flwor.result, in_loop, calls);
        }
        _ => for_each_operand(expr, |operand, is_focused| {
            if !is_focused {
                collect_shared_calls(operand, in_loop, calls);
            }
        }),
    }
}

impl<'a> Interpreter<'_, 'a> {
    /// Computes tuples, unless a plan has done so under the same key.
    pub(super) fn shared(
        &mut self,
        key: &[u64],
        compute: impl FnOnce(&mut Self) -> Outcome<Tuples<'a>>,
    ) -> Outcome<Tuples<'a>> {
        self.charge(2 + key.len() as u64 / 8)?;
        let cost_before = self.evaluator.cost();
        let available = self.evaluator.cost_limit() - cost_before;
        match self.evaluator.host_memo().entries.get(key) {
            // An earlier plan exceeded its allowance here, so a plan without a larger allowance also waits a round.
            Some((Err(Failure::CostLimit), too_few)) if available > *too_few => {}
            Some((outcome, _)) => {
                let tuples = outcome.clone()?;
                let values = tuples.iter().flatten().flat_map(|(_, value)| value);
                self.charge((tuples.len() + values.map(|value| 1 + value.len()).sum::<usize>()) as u64)?;
                return Ok(tuples);
            }
            None => {}
        }
        let outcome = compute(self);
        if self.evaluator.cost() - cost_before >= MIN_COST {
            let bytes = ENTRY_BYTES
                + size_of_val(key)
                + outcome.as_ref().map_or_else(failure_bytes, |tuples| tuple_bytes(tuples));
            let memo = self.evaluator.host_memo();
            if memo.bytes + bytes <= MAX_BYTES {
                memo.bytes += bytes;
                memo.entries.insert(key.into(), (outcome.clone(), available));
            }
        }
        outcome
    }

    pub(super) fn shared_call(&mut self, call: &'a SharedCall, focus: &Focus<'a>) -> Outcome<Sequence<'a>> {
        let Some(key) = self.key_of(call) else { return self.sequence(call.cells, focus) };
        self.shared_value(&key, |interpreter| interpreter.sequence(call.cells, focus))
    }

    /// Like [`Self::shared`], for a single value.
    pub(super) fn shared_value(
        &mut self,
        key: &[u64],
        compute: impl FnOnce(&mut Self) -> Outcome<Sequence<'a>>,
    ) -> Outcome<Sequence<'a>> {
        let as_tuple = |interpreter: &mut Self| Ok(vec![vec![(0, Ok(compute(interpreter)?))]]);
        self.shared(key, as_tuple)?.swap_remove(0).swap_remove(0).1
    }

    /// Spells out a call with the values of its variables, unless one of them is an error or does not fit into a key.
    fn key_of(&mut self, call: &SharedCall) -> Option<Key> {
        let mut key = Key::from(&call.identity[..]);
        for slot in &call.free_variables {
            append_to_key(&mut key, &self.evaluator.bound(*slot).ok()?)?;
        }
        Some(key)
    }

    /// Whether a plan has computed tuples, or met a dynamic error, under a key.
    pub(super) fn is_computed(&mut self, key: &[u64]) -> bool {
        !matches!(self.evaluator.host_memo().entries.get(key), None | Some((Err(Failure::CostLimit), _)))
    }

    /// Records that a part was computed, without its value.
    pub(super) fn mark_computed(&mut self, key: &[u64]) {
        let memo = self.evaluator.host_memo();
        if memo.bytes < MAX_BYTES && memo.entries.insert(key.into(), (Ok(Tuples::new()), 0)).is_none() {
            memo.bytes += ENTRY_BYTES;
        }
    }
}

/// Appends the words that spell out a value. Returns `None` for long values and rare types.
pub(super) fn append_to_key(key: &mut Key, items: &[Item<'_>]) -> Option<()> {
    if key.len() + items.len() > MAX_KEY_WORDS {
        return None;
    }
    // Node ids have 32 bits, so larger words can mark the other items.
    let mark = |kind: u64, length: usize| kind << 32 | length as u64;
    key.push(items.len() as u64);
    for item in items {
        match item {
            Item::Node(node) => key.push(u64::from(*node)),
            Item::Atomic(Atomic::Integer(value)) => key.extend([mark(1, 0), *value as u64]),
            Item::Atomic(Atomic::Double(value)) => key.extend([mark(2, 0), value.to_bits()]),
            Item::Atomic(value @ (Atomic::String(text) | Atomic::Untyped(text)))
                if key.len() + text.len() / 8 <= MAX_KEY_WORDS =>
            {
                key.push(mark(3 + u64::from(matches!(value, Atomic::String(_))), text.len()));
                let pack = |bytes: &[u8]| bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
                key.extend(text.as_bytes().chunks(8).map(pack));
            }
            _ => return None,
        }
    }
    Some(())
}

fn failure_bytes(failure: &Failure) -> usize {
    if let Failure::Dynamic(error) = failure { size_of_val(&**error) + error.message.len() } else { 0 }
}

fn tuple_bytes(tuples: &[VariableValues<'_>]) -> usize {
    let item_bytes =
        |item: &Item<'_>| size_of_val(item) + if let Item::Atomic(value) = item { value.read_bytes() } else { 0 };
    let variable_bytes = tuples.iter().flatten().map(|variable| {
        size_of_val(variable)
            + variable.1.as_ref().map_or_else(failure_bytes, |items| items.iter().map(item_bytes).sum())
    });
    size_of_val(tuples) + variable_bytes.sum::<usize>()
}
