//! Values that can be asked for again.
//!
//! Within one evaluation: what does not depend on the context, and truth values and numbers per (subexpression, node)
//! where the same pair can come again (Gottlob, Koch and Pichler, "Efficient algorithms for processing XPath queries",
//! section 4: polynomial time by tabulating contexts).
//!
//! Across the evaluations of one document: context-free subexpressions, the contexts of rules (`paths`), and strings that
//! cost much. Their keys spell out an expression with its constants, so that slots do not matter; a part without
//! constants is its address, which is unique while the evaluator lives, and common to all signatures of a segment.

use super::derived::Derived;
use super::sequence_index::Keys;
use super::value::{Closed, Items, NodeRef, Nodes, SharedItems};
use super::value_index::ValueIndexes;
use super::{Context, Evaluation, Map};
use crate::ir::cells::{ConstantRef, Expr, ExprId};
use crate::library::{Failure, Item, Outcome, Text};
use hashbrown::HashSet;
use smallvec::SmallVec;
use std::rc::Rc;

/// Cost of remembering one value: the limit bounds memory too.
const REMEMBERING: u64 = 4;
/// Cost of looking a remembered one up: of many, most are not in the processor's caches.
const RECALLING: u64 = 3;
/// A string that costs so much is kept for other evaluations.
const COSTLY: u64 = 32;
/// What is kept for other evaluations takes no more bytes than this.
const SHARED_BYTES: usize = 32 << 20;
/// Expressions with longer keys are not shared.
const KEY_WORDS: usize = 192;

/// An expression with its constants, and what is asked of it.
pub(super) type Key = SmallVec<[u64; 32]>;

/// A memoised value.
#[derive(Clone, Debug)]
pub(super) enum Known<'d> {
    Nodes(Rc<Closed<'d>>),
    String(Text<'d>),
    Number(f64),
    Boolean(bool),
    Items(Rc<SharedItems<'d>>),
    Sums(Rc<[f64]>),
    Keys(Rc<Keys<'d>>),
}

impl Known<'_> {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Known::Nodes(closed) => size_of_val(&closed.nodes[..]),
            Known::String(text) => text.len(),
            Known::Items(shared) => shared.items.len() * size_of::<Item<'_>>(),
            Known::Sums(sums) => size_of_val(&sums[..]),
            Known::Keys(keys) => keys.bytes(),
            Known::Number(_) | Known::Boolean(_) => 0,
        }
    }
}

/// A type of values that are memoised.
pub(super) trait Memoised<'d>: Sized {
    /// Tells the values of one expression apart.
    const ENTRY: u8;
    fn keep(self) -> Known<'d>;
    fn give(known: &Known<'d>) -> Option<Self>;
}

macro_rules! memoised {
    ($entry:literal, $kind:ty, $variant:ident) => {
        impl<'d> Memoised<'d> for $kind {
            const ENTRY: u8 = $entry;

            fn keep(self) -> Known<'d> {
                Known::$variant(self)
            }

            fn give(known: &Known<'d>) -> Option<Self> {
                if let Known::$variant(value) = known { Some(Clone::clone(value)) } else { None }
            }
        }
    };
}

memoised!(0, bool, Boolean);
memoised!(1, f64, Number);
memoised!(2, Text<'d>, String);
memoised!(5, Rc<[f64]>, Sums);
memoised!(6, Rc<Keys<'d>>, Keys);

impl<'d> Memoised<'d> for Items<'d> {
    const ENTRY: u8 = 3;

    fn keep(self) -> Known<'d> {
        Known::Items(self.into_shared())
    }

    fn give(known: &Known<'d>) -> Option<Self> {
        if let Known::Items(items) = known { Some(Items::Shared(items.clone())) } else { None }
    }
}

impl<'d> Memoised<'d> for Nodes<'d> {
    const ENTRY: u8 = 4;

    fn keep(self) -> Known<'d> {
        Known::Nodes(self.into_shared())
    }

    fn give(known: &Known<'d>) -> Option<Self> {
        if let Known::Nodes(closed) = known { Some(Nodes::Shared(closed.clone())) } else { None }
    }
}

/// What one evaluation remembers.
#[derive(Default)]
pub(super) struct LocalMemo<'d> {
    closed: Map<(ExprId, u8), Outcome<Known<'d>>>,
    at_nodes: Map<(ExprId, u8, NodeRef), Outcome<f64>>,
}

/// What all evaluations of a document remember.
#[derive(Debug, Default)]
pub(super) struct SharedMemo<'d> {
    values: Map<Box<[u64]>, Outcome<Known<'d>>>,
    bytes: usize,
    /// Addresses of the calls that were costly once; only these are looked up.
    costly: HashSet<u64, foldhash::fast::FixedState>,
    pub(super) indexes: ValueIndexes,
    pub(super) derived: Derived<'d>,
}

fn given<'d, T: Memoised<'d>>(known: &Outcome<Known<'d>>) -> Outcome<T> {
    known.as_ref().map(|known| T::give(known).expect("keys say the type")).map_err(Failure::clone)
}

impl<'d> Evaluation<'_, 'd> {
    fn address(&self, id: u32) -> u64 {
        std::ptr::from_ref(&self.query.cells[id as usize]).addr() as u64
    }

    /// Begins a key with what is asked.
    pub(super) fn key(&self, entry: u8, node: NodeRef) -> Key {
        let mut key = Key::new();
        key.push(u64::from(node.id()) << 16 | u64::from(entry) << 1 | u64::from(self.is_strict));
        key
    }

    /// Appends a cell and those below it to a key; false if that becomes too long, which also bounds the recursion.
    pub(super) fn spell(&self, id: u32, key: &mut Key) -> bool {
        let cell = self.query.cells[id as usize];
        if !cell.may_have_constants() {
            key.push(self.address(id));
            return true;
        }
        key.push(cell.operator());
        match cell.slot().map(|slot| self.constant(slot)) {
            // A segment has each string once.
            Some(ConstantRef::String(text)) => key.extend([text.as_ptr().addr() as u64, text.len() as u64]),
            Some(ConstantRef::Number(number)) => key.push(number.to_bits()),
            None => {}
        }
        let mut fits = key.len() <= KEY_WORDS;
        cell.map_references(|child| {
            fits = fits && self.spell(child, key);
            child
        });
        // A host has expressions of its own behind equal numbers.
        fits && !cell.is_host()
    }

    /// The value of a key for all evaluations of the document.
    pub(super) fn shared(
        &mut self,
        key: &Key,
        compute: impl FnOnce(&mut Self) -> Outcome<Known<'d>>,
    ) -> Outcome<Known<'d>> {
        self.charge(RECALLING + key.len() as u64 / 8)?;
        if let Some(known) = self.evaluator.memo.values.get(&key[..]) {
            return known.clone();
        }
        let known = compute(self);
        self.share(key, &known);
        known
    }

    fn share(&mut self, key: &Key, known: &Outcome<Known<'d>>) {
        let memo = &mut self.evaluator.memo;
        if memo.bytes < SHARED_BYTES && !matches!(known, Err(Failure::CostLimit)) {
            memo.bytes += 64 + size_of_val(&key[..]) + known.as_ref().map_or(0, Known::bytes);
            memo.values.insert(key[..].into(), known.clone());
        }
    }

    /// Whether an expression is memoised by [`Self::closed`]: it would be computed again, and that is worth avoiding.
    #[inline]
    pub(super) fn is_invariant(&self, expr: ExprId) -> bool {
        // Evaluated once, a path may still be one that other subscriptions have.
        let is_path = || self.is_inner && matches!(self.query.expr(expr), Expr::Path(..));
        self.query.facts(expr).is_closed()
            && (self.nesting > 0 || is_path())
            && !self.query.cells[expr as usize].is_leaf()
    }

    /// The value of an expression that does not depend on the context.
    pub(super) fn closed<T: Memoised<'d>>(
        &mut self,
        expr: ExprId,
        compute: fn(&mut Self, ExprId, Context) -> Outcome<T>,
    ) -> Outcome<T> {
        if let Some(known) = self.memo.closed.get(&(expr, T::ENTRY)) {
            let value = given(known);
            return self.charge(1).and(value);
        }
        let compute = |run: &mut Self| {
            let outer = (run.nesting, run.is_inner, run.repeats);
            (run.nesting, run.is_inner, run.repeats) = (0, true, 0);
            let value = compute(run, expr, Context::of(NodeRef::ROOT));
            (run.nesting, run.is_inner, run.repeats) = outer;
            value.map(T::keep)
        };
        let mut key = self.key(T::ENTRY, NodeRef::ROOT);
        let known = if self.spell(expr, &mut key) { self.shared(&key, compute) } else { compute(self) };
        let value = given(&known);
        if self.nesting > 0 {
            self.memo.closed.insert((expr, T::ENTRY), known);
        }
        value
    }

    /// Whether a number or truth value is worth remembering for this node: it will come again and is no constant.
    #[inline]
    pub(super) fn comes_again(&self, expr: ExprId, context: Context) -> bool {
        let facts = self.query.facts(expr);
        self.repeats > 0
            && facts.uses_context()
            && !facts.uses_position()
            && !facts.has_variables()
            && context.node.item_number().is_none()
    }

    /// A number, or a truth value as one, for which [`Self::comes_again`] holds.
    pub(super) fn at_node(
        &mut self,
        (expr, entry): (ExprId, u8),
        context: Context,
        compute: impl FnOnce(&mut Self) -> Outcome<f64>,
    ) -> Outcome<f64> {
        let key = (expr, entry, context.node);
        if let Some(value) = self.memo.at_nodes.get(&key).cloned() {
            return self.charge(RECALLING).and(value);
        }
        let value = compute(self);
        self.charge(REMEMBERING)?;
        self.memo.at_nodes.insert(key, value.clone());
        value
    }

    /// The string of a call, which other subscriptions need not compute again if it is costly.
    #[inline]
    pub(super) fn costly_string(&mut self, expr: ExprId, context: Context) -> Outcome<Text<'d>> {
        let facts = self.query.facts(expr);
        if facts.has_variables() || facts.uses_position() || !context.node.is_in_tree() {
            return self.fresh_string(expr, context);
        }
        let key = |run: &Self| {
            let mut key = run.key(Text::ENTRY, context.node);
            run.spell(expr, &mut key).then_some(key)
        };
        let (address, costly) = (self.address(expr), &self.evaluator.memo.costly);
        if !costly.is_empty()
            && costly.contains(&address)
            && let Some(key) = key(self)
        {
            return given(&self.shared(&key, |run| run.fresh_string(expr, context).map(Known::String)));
        }
        let before = self.evaluator.meter.cost;
        let text = self.fresh_string(expr, context)?;
        if self.evaluator.meter.cost - before >= COSTLY
            && let Some(key) = key(self)
        {
            self.evaluator.memo.costly.insert(address);
            self.share(&key, &Ok(Known::String(text.clone())));
        }
        Ok(text)
    }
}
