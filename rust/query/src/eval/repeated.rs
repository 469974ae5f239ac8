//! Costly subexpressions that a loop evaluates again with the same inputs.
//!
//! The *inputs* of an expression are the context node and the variables that it reads. Where a path begins by going up,
//! the input is the ancestor that it reaches. So `count(../l[x > 5])` and `$l/ancestor::o/party[@id = 'p1']` have the same
//! inputs for all lines of an order. The value, or the error, is remembered under the expression and its inputs.
//! Where only the value of a variable or of its field is read, as in `cat = $l/cat`, that value is the input.
//!
//! Most expressions are cheap or never repeat, and must not pay for this. The inputs of costly evaluations are therefore
//! only sampled, and an expression is looked up from the time that a sample repeats until lookups stop succeeding.

use super::memo::{Key, Memoised};
use super::{Context, Evaluation, Map, NodeRef, tree_axes};
use crate::ir::cells::{Axis, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, StepId};
use crate::library::{Item, Outcome};
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_document::NodeId;
use std::hash::BuildHasher;
use std::rc::Rc;

/// A value that costs less is computed again.
const COSTLY: u64 = 96;
/// The inputs of an expression are sampled each time that it has cost this many units.
const SAMPLING_COST: u64 = 2048;
/// The credits for a repeated sample and for a successful lookup. A failed lookup takes one credit.
const SAMPLE_CREDIT: u8 = 64;
const HIT_CREDIT: u8 = 4;
/// Bounds the search for inputs, and its recursion.
const MOST_CELLS: usize = 128;
/// With more expressions or samples than this, all of them are forgotten.
const MOST_ENTRIES: usize = 1 << 13;
/// An input is identified by its value only if that costs no more than this, and has no more bytes.
const VALUE_COST: u64 = 128;
const VALUE_BYTES: usize = 128;
/// Cost of a search for inputs that is not remembered.
const SEARCHING: u64 = 16;
/// Added to [`Memoised::ENTRY`] in keys that have inputs.
const WITH_INPUTS: u8 = 16;

/// One use of the context item or of a free variable.
#[derive(Clone, Copy, Debug)]
struct Input {
    /// The slot of the variable; `None` for the context item.
    variable: Option<u32>,
    /// The steps that start from it.
    steps: StepId,
    /// The variable or path, if only its atomised value is read.
    atomised: Option<ExprId>,
}

/// The sampling state of a costly expression.
#[derive(Debug, Default)]
struct History {
    cost_since_sample: u64,
    /// The expression is looked up while this is positive.
    credit: u8,
    /// Set by the first sample, unless the inputs are unknown.
    inputs: Option<Rc<[Input]>>,
}

/// The costly expressions of one document.
#[derive(Debug, Default)]
pub(super) struct Repetitions {
    /// Has the bit `expr % 64` of each expression that has had credit.
    credited: u64,
    /// By the address of the cell and the type that is asked for.
    histories: Map<(u64, u8), History>,
    /// The hashes of the sampled keys.
    samples: HashSet<u64, FixedState>,
}

impl<'d> Evaluation<'_, 'd> {
    /// The value of an expression, which `compute` gives unless it is remembered.
    #[inline(always)]
    pub(super) fn unless_repeated<T: Memoised<'d>>(
        &mut self,
        expr: ExprId,
        context: Context,
        compute: fn(&mut Self, ExprId, Context) -> Outcome<T>,
    ) -> Outcome<T> {
        if self.nesting == 0 {
            return compute(self, expr, context);
        }
        if self.evaluator.memo.repetitions.credited >> (expr % 64) & 1 != 0 && self.has_credit(expr, T::ENTRY) {
            return self.by_inputs(expr, context, compute);
        }
        let before = self.evaluator.meter.cost;
        let value = compute(self, expr, context);
        let cost = self.evaluator.meter.cost.saturating_sub(before);
        if cost >= COSTLY {
            self.observe(expr, T::ENTRY, context, cost);
        }
        value
    }

    #[inline(never)]
    fn has_credit(&self, expr: ExprId, entry: u8) -> bool {
        let history = self.evaluator.memo.repetitions.histories.get(&(self.address(expr), entry));
        history.is_some_and(|history| history.credit > 0)
    }

    fn history(&mut self, expr: ExprId, entry: u8) -> &mut History {
        let address = self.address(expr);
        self.evaluator.memo.repetitions.histories.entry((address, entry)).or_default()
    }

    /// Records a costly evaluation, and samples its inputs if that is due.
    #[inline(never)]
    fn observe(&mut self, expr: ExprId, entry: u8, context: Context, cost: u64) {
        let (query, repetitions) = (self.query, &mut self.evaluator.memo.repetitions);
        if repetitions.histories.len().max(repetitions.samples.len()) > MOST_ENTRIES {
            *repetitions = Repetitions::default();
        }
        let history = self.history(expr, entry);
        history.cost_since_sample = history.cost_since_sample.saturating_add(cost);
        if history.cost_since_sample < SAMPLING_COST {
            return;
        }
        history.cost_since_sample = 0;
        history.inputs = history.inputs.take().or_else(|| InputSearch::run(query, expr, true));
        let Some(key) = self.key_with_inputs(expr, entry, context) else { return };
        let repetitions = &mut self.evaluator.memo.repetitions;
        if !repetitions.samples.insert(FixedState::default().hash_one(&key[..])) {
            repetitions.credited |= 1 << (expr % 64);
            self.history(expr, entry).credit = SAMPLE_CREDIT;
        }
    }

    #[inline(never)]
    fn by_inputs<T: Memoised<'d>>(
        &mut self,
        expr: ExprId,
        context: Context,
        compute: fn(&mut Self, ExprId, Context) -> Outcome<T>,
    ) -> Outcome<T> {
        let Some(key) = self.key_with_inputs(expr, T::ENTRY, context) else { return compute(self, expr, context) };
        let recalled = self.recall(&key)?;
        let credit = &mut self.history(expr, T::ENTRY).credit;
        if let Some(recalled) = recalled {
            *credit = credit.saturating_add(HIT_CREDIT);
            return self.replay(&recalled);
        }
        *credit = credit.saturating_sub(1);
        let before = self.evaluator.meter.cost;
        let computed = self.record(|run| compute(run, expr, context));
        if self.evaluator.meter.cost.saturating_sub(before) < COSTLY || computed.value.as_ref().is_ok_and(T::is_unfit) {
            return computed.value;
        }
        let computed = computed.kept();
        self.share(&key, &computed);
        self.replay(&computed)
    }

    /// The key of an expression with the current values of its inputs; `None` if these are unknown.
    fn key_with_inputs(&mut self, expr: ExprId, entry: u8, context: Context) -> Option<Key> {
        let inputs = self.history(expr, entry).inputs.clone()?;
        let mut key = self.transient_key(WITH_INPUTS + entry);
        self.spell(expr, &mut key);
        self.spell_inputs(&inputs, context, &mut key).map(|()| key)
    }

    /// Appends the current inputs of a predicate, other than its focus, to a key; `None` if these are unknown.
    pub(super) fn spell_variables(&mut self, predicate: ExprId, key: &mut Key) -> Option<()> {
        self.evaluator.meter.cost = self.evaluator.meter.cost.saturating_add(SEARCHING);
        self.spell_inputs(&InputSearch::run(self.query, predicate, false)?, Context::of(NodeRef::ROOT), key)
    }

    /// Appends the atomised value of an input to a key, if it is empty or one short item.
    fn spell_value(&mut self, expr: ExprId, context: Context, key: &mut Key) -> Option<()> {
        // Outside of loops, this evaluation is not itself looked up. The next charge reports an exhausted budget.
        let (nesting, overflow) = (std::mem::take(&mut self.nesting), self.evaluator.meter.overflow.take());
        let value = self.attempt(VALUE_COST, |run| run.one_atom(expr, context, "an input"));
        (self.nesting, self.evaluator.meter.overflow) = (nesting, overflow);
        let Some(value) = value.ok()?? else {
            key.push(1 << 61);
            return Some(());
        };
        let text = (value.read_bytes() <= VALUE_BYTES).then(|| value.to_text())?;
        key.push(1 << 62 | (value.atomic_type() as u64) << 32 | text.len() as u64);
        key.extend(
            text.as_bytes().chunks(8).map(|bytes| bytes.iter().fold(0, |word: u64, byte| word << 8 | u64::from(*byte))),
        );
        Some(())
    }

    fn spell_inputs(&mut self, inputs: &[Input], context: Context, key: &mut Key) -> Option<()> {
        for input in inputs {
            if input.atomised.and_then(|expr| self.spell_value(expr, context, key)).is_some() {
                continue;
            }
            let node = match input.variable {
                None => context.node.is_in_tree().then(|| context.node.id())?,
                Some(slot) => {
                    let binding = self.evaluator.variables.get(slot as usize)?;
                    let Ok([Item::Node(node)]) = binding.value.as_deref() else {
                        key.push(1 << 63 | binding.identity);
                        continue;
                    };
                    *node
                }
            };
            key.push(self.deciding_ancestor(node, input.steps).map_or(u64::MAX, u64::from));
        }
        Some(())
    }

    /// The ancestor-or-self of `node` that determines the result of the steps from `first` on. Returns `None` if the steps
    /// ascend past the root.
    fn deciding_ancestor(&mut self, mut node: NodeId, first: StepId) -> Option<NodeId> {
        let (document, symbols, meter) = (self.document, self.evaluator.symbols, &mut self.evaluator.meter);
        let mut parent = |node: NodeId| {
            meter.cost = meter.cost.saturating_add(1);
            (node != 0).then(|| document.node(node).parent)
        };
        for step in self.query.steps(first) {
            match step.axis {
                Axis::Parent | Axis::Ancestor => node = parent(node)?,
                Axis::AncestorOrSelf => {}
                _ => break,
            }
            while step.axis != Axis::Parent && !tree_axes::passes(symbols, document.node(node), step.axis, step.test) {
                node = parent(node)?;
            }
            if (step.axis, step.test, step.predicates) != (Axis::Parent, NodeTest::Node, NONE) {
                break;
            }
        }
        Some(node)
    }
}

/// Finds the inputs of an expression, in an order that depends only on its form.
struct InputSearch<'q> {
    query: Query<'q>,
    inputs: Vec<Input>,
    /// The variables in scope that the expression binds itself.
    bound: Vec<u32>,
    cells_left: usize,
}

impl InputSearch<'_> {
    /// `None` if the expression reads the context position or size, or is too large.
    fn run(query: Query<'_>, expr: ExprId, has_outer_focus: bool) -> Option<Rc<[Input]>> {
        let mut search = InputSearch { query, inputs: Vec::new(), bound: Vec::new(), cells_left: MOST_CELLS };
        search.visit(expr, has_outer_focus).map(|()| search.inputs.into())
    }

    fn add(&mut self, variable: Option<u32>, steps: StepId, has_outer_focus: bool) {
        if variable.map_or(has_outer_focus, |slot| !self.bound.contains(&slot)) {
            self.inputs.push(Input { variable, steps, atomised: None });
        }
    }

    /// `has_outer_focus`: the cell has the focus of the whole expression, and not that of a step or a predicate.
    fn visit(&mut self, id: u32, has_outer_focus: bool) -> Option<()> {
        if id == NONE {
            return Some(());
        }
        self.cells_left = self.cells_left.checked_sub(1)?;
        let Some(expr) = self.query.as_expr(id) else { return self.visit_children(id, has_outer_focus) };
        let facts = self.query.facts(id);
        match expr {
            _ if facts.is_closed() || !(has_outer_focus || facts.has_variables()) => {}
            Expr::ContextItem => self.add(None, NONE, has_outer_focus),
            Expr::Variable(slot) => self.add(Some(slot), NONE, has_outer_focus),
            Expr::Path(start, first) => {
                match start {
                    PathStart::Root => {}
                    PathStart::Context => self.add(None, first, has_outer_focus),
                    PathStart::Expr(primary) => match self.query.expr(primary) {
                        Expr::ContextItem => self.add(None, first, has_outer_focus),
                        Expr::Variable(slot) => self.add(Some(slot), first, has_outer_focus),
                        _ => self.visit(primary, has_outer_focus)?,
                    },
                }
                self.visit(first, false)?;
            }
            Expr::Filter(items, inner) | Expr::Each(items, inner) | Expr::Map(items, inner) => {
                self.visit(items, has_outer_focus)?;
                self.visit(inner, false)?;
            }
            Expr::Bind(_, slot, value, body) => {
                self.visit(value, has_outer_focus)?;
                self.bound.push(slot);
                self.visit(body, has_outer_focus)?;
                self.bound.pop();
            }
            Expr::General(_, a, b) | Expr::Value(_, a, b) | Expr::Calculate(_, a, b) => {
                self.visit_atomised(a, has_outer_focus)?;
                self.visit_atomised(b, has_outer_focus)?;
            }
            Expr::Cast(_, _, operand) => self.visit_atomised(operand, has_outer_focus)?,
            Expr::Apply(function, arguments) if arguments != NONE && function.reads_only_values() => {
                let query = self.query;
                query.list(arguments).try_for_each(|argument| self.visit_atomised(argument, has_outer_focus))?;
            }
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) => {
                if matches!(function, Function::Position | Function::Last) {
                    return None;
                }
                if arguments == NONE || function == Function::Lang {
                    self.add(None, NONE, has_outer_focus);
                }
                self.visit(arguments, has_outer_focus)?;
            }
            Expr::Host(call) if call.inputs == NONE => return None,
            _ => self.visit_children(id, has_outer_focus)?,
        }
        Some(())
    }

    /// Visits an operand of which only the atomised value is read.
    fn visit_atomised(&mut self, id: ExprId, has_outer_focus: bool) -> Option<()> {
        let (query, count) = (self.query, self.inputs.len());
        self.visit(id, has_outer_focus)?;
        let (start, first) = match query.expr(id) {
            Expr::Path(PathStart::Expr(start), first) => (query.expr(start), first),
            Expr::Path(PathStart::Context, first) => (Expr::ContextItem, first),
            other => (other, NONE),
        };
        if let ([input], Expr::Variable(_) | Expr::ContextItem) = (&mut self.inputs[count..], start)
            && query
                .steps(first)
                .all(|step| matches!(step.axis, Axis::Child | Axis::Attribute) && step.predicates == NONE)
        {
            input.atomised = Some(id);
        }
        Some(())
    }

    fn visit_children(&mut self, id: u32, has_outer_focus: bool) -> Option<()> {
        let mut outcome = Some(());
        self.query.cells[id as usize].map_references(|child| {
            outcome = outcome.and_then(|()| self.visit(child, has_outer_focus));
            child
        });
        outcome
    }
}
