//! Values that can be asked for again.
//!
//! Within one evaluation: what does not depend on the context, and truth values and numbers per (subexpression, node)
//! where the same pair can come again (Gottlob, Koch and Pichler, "Efficient algorithms for processing XPath queries",
//! section 4: polynomial time by tabulating contexts).
//!
//! Across the evaluations of one document: context-free subexpressions, the contexts of rules (`paths`), and strings that
//! cost much. Their keys spell out an expression with its constants, so that slots do not matter; a part without
//! constants is its address, which is unique while the evaluator lives, and common to all signatures of a segment. An
//! expression that is too long to spell, such as a list of codes, is its address with the identity of the query's constants.

use super::derived::Derived;
use super::repeated::Repetitions;
use super::sequence_index::Keys;
use super::value::{Closed, Items, NodeRef, Nodes, SharedItems};
use super::value_index::ValueIndexes;
use super::{Constants, Context, Evaluation, Map};
use crate::ir::cells::{ConstantRef, Expr, ExprId};
use crate::library::{Atomic, DynamicError, Failure, Item, Outcome, Text};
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
/// Transient values are forgotten when they take more bytes than this.
const TRANSIENT_BYTES: usize = 16 << 20;
/// Expressions with longer keys are not shared with other queries.
const KEY_WORDS: usize = 192;
/// In the first word of a key: the value is probably of use to one query only, and must not displace shared values.
const TRANSIENT: u64 = 1 << 63;

/// An expression with its constants, and what is asked of it.
pub(super) type Key = SmallVec<u64, 32>;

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
            Known::Items(shared) => {
                let text_bytes = |item: &Item<'_>| match item {
                    Item::Atomic(Atomic::String(Text::Borrowed(_)) | Atomic::Untyped(Text::Borrowed(_))) => 0,
                    Item::Atomic(value) => value.read_bytes(),
                    _ => 0,
                };
                size_of_val(&shared.items[..]) + shared.items.iter().map(text_bytes).sum::<usize>()
            }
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

    /// Whether keeping many such values is unwise: they would be copied, or their size is unknown.
    fn is_unfit(&self) -> bool {
        false
    }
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

    fn is_unfit(&self) -> bool {
        (self.long().is_some() && self.whole().is_none())
            || self.iter().any(|item| matches!(item, Item::Constructed(_)))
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

    fn is_unfit(&self) -> bool {
        self.long().is_some() && self.whole().is_none()
    }
}

/// The outcome of a computation, with the first error that it ignored. Whoever reuses the outcome reports that error too.
#[derive(Clone, Debug)]
pub(super) struct Recorded<T> {
    pub(super) value: Outcome<T>,
    ignored: Option<Rc<DynamicError>>,
}

impl<T> Recorded<T> {
    #[inline]
    fn replay(&self, first_ignored: &mut Option<Rc<DynamicError>>) -> Outcome<&T> {
        if let Some(error) = &self.ignored {
            first_ignored.get_or_insert_with(|| error.clone());
        }
        self.value.as_ref().map_err(Failure::clone)
    }
}

impl<'d, T: Memoised<'d>> Recorded<T> {
    pub(super) fn kept(self) -> Recorded<Known<'d>> {
        Recorded { value: self.value.map(T::keep), ignored: self.ignored }
    }
}

/// What one evaluation remembers.
#[derive(Default)]
pub(super) struct LocalMemo<'d> {
    closed: Map<(ExprId, u8), Recorded<Known<'d>>>,
    at_nodes: Map<(ExprId, u8, NodeRef), Recorded<f64>>,
    /// Whether [`SharedMemo::constants`] are known to be the constants of this evaluation.
    has_compared_constants: bool,
}

#[derive(Debug, Default)]
struct Store<'d> {
    values: Map<Box<[u64]>, Recorded<Known<'d>>>,
    bytes: usize,
}

/// What all evaluations of a document remember.
#[derive(Debug, Default)]
pub(super) struct SharedMemo<'d> {
    lasting: Store<'d>,
    transient: Store<'d>,
    /// The borrowed constants that were last given an identity, and that identity.
    constants: (Vec<[u64; 2]>, u64),
    pub(super) repetitions: Repetitions,
    /// Addresses of the calls that were costly once; only these are looked up.
    costly: HashSet<u64, foldhash::fast::FixedState>,
    pub(super) indexes: ValueIndexes,
    pub(super) derived: Derived<'d>,
}

fn given<'d, T: Memoised<'d>>(known: &Known<'d>) -> T {
    T::give(known).expect("keys say the type")
}

/// Words that are equal only for equal constants. A segment has each string once.
#[inline]
fn words_of(constant: &ConstantRef<'_>) -> [u64; 2] {
    match constant {
        ConstantRef::String(text) => [text.as_ptr().addr() as u64, text.len() as u64],
        ConstantRef::Number(number) => [0, number.to_bits()],
    }
}

impl<'d> Evaluation<'_, 'd> {
    pub(super) fn address(&self, id: u32) -> u64 {
        std::ptr::from_ref(&self.query.cells[id as usize]).addr() as u64
    }

    /// Begins a key with what is asked.
    pub(super) fn key(&self, entry: u8, node: NodeRef) -> Key {
        let mut key = Key::new();
        key.push(u64::from(node.id()) << 16 | u64::from(entry) << 1 | u64::from(self.is_strict));
        key
    }

    /// Begins the key of a value that may be forgotten.
    pub(super) fn transient_key(&self, entry: u8) -> Key {
        let mut key = self.key(entry, NodeRef::ROOT);
        key[0] |= TRANSIENT;
        key
    }

    /// Appends an expression with its constants to a key. The next charge pays for a long expression.
    pub(super) fn spell(&mut self, expr: ExprId, key: &mut Key) {
        let start = key.len();
        if !self.spell_cells(expr, key) {
            self.evaluator.meter.cost = self.evaluator.meter.cost.saturating_add((key.len() - start) as u64 / 8);
            key.truncate(start);
            // No cell is spelled as 0.
            key.extend([0, self.address(expr), self.identity_of_constants()]);
            key[0] |= TRANSIENT;
        }
    }

    /// A number that is equal for two evaluations of a cell only if they have the same constants.
    fn identity_of_constants(&mut self) -> u64 {
        let evaluator = &mut *self.evaluator;
        let constants = match self.constants {
            Constants::Owned(constants) => return 1 << 63 | constants.as_ptr().addr() as u64,
            Constants::Borrowed(constants) => constants.iter().map(words_of),
        };
        if !evaluator.has_one_query && !std::mem::replace(&mut self.memo.has_compared_constants, true) {
            evaluator.meter.cost = evaluator.meter.cost.saturating_add(constants.len() as u64 / 16);
            if !constants.clone().eq(evaluator.memo.constants.0.iter().copied()) {
                evaluator.memo.constants = (constants.collect(), evaluator.new_identity());
            }
        }
        evaluator.memo.constants.1
    }

    /// Appends a cell and those below it to a key; false if that becomes too long, which also bounds the recursion.
    pub(super) fn spell_cells(&self, id: u32, key: &mut Key) -> bool {
        let cell = self.query.cells[id as usize];
        if !cell.may_have_constants() {
            key.push(self.address(id));
            return true;
        }
        key.push(cell.operator());
        if let Some(slot) = cell.slot() {
            key.extend(words_of(&self.constant(slot)));
        }
        let mut fits = key.len() <= KEY_WORDS;
        cell.map_references(|child| {
            fits = fits && self.spell_cells(child, key);
            child
        });
        // A host has expressions of its own behind equal numbers.
        fits && !cell.is_host()
    }

    /// Runs a computation whose outcome may be reused.
    #[inline]
    pub(super) fn record<T>(&mut self, compute: impl FnOnce(&mut Self) -> Outcome<T>) -> Recorded<T> {
        let earlier = self.evaluator.ignored.take();
        let recorded = Recorded { value: compute(self), ignored: self.evaluator.ignored.clone() };
        if earlier.is_some() {
            self.evaluator.ignored = earlier;
        }
        recorded
    }

    /// Reuses an outcome.
    #[inline]
    pub(super) fn replay<T: Memoised<'d>>(&mut self, recorded: &Recorded<Known<'d>>) -> Outcome<T> {
        recorded.replay(&mut self.evaluator.ignored).map(given)
    }

    pub(super) fn recall(&mut self, key: &Key) -> Outcome<Option<Recorded<Known<'d>>>> {
        self.charge(RECALLING + key.len() as u64 / 8)?;
        let memo = &self.evaluator.memo;
        Ok(if key[0] & TRANSIENT == 0 { &memo.lasting } else { &memo.transient }.values.get(&key[..]).cloned())
    }

    /// The outcome of a key for all evaluations of the document, to be [replayed](Self::replay).
    pub(super) fn shared<T: Memoised<'d>>(
        &mut self,
        key: &Key,
        compute: impl FnOnce(&mut Self) -> Outcome<T>,
    ) -> Outcome<Recorded<Known<'d>>> {
        Ok(self.recall(key)?.unwrap_or_else(|| {
            let recorded = self.record(compute).kept();
            self.share(key, &recorded);
            recorded
        }))
    }

    pub(super) fn share(&mut self, key: &Key, recorded: &Recorded<Known<'d>>) {
        let memo = &mut self.evaluator.memo;
        let store = if key[0] & TRANSIENT == 0 { &mut memo.lasting } else { &mut memo.transient };
        if key[0] & TRANSIENT != 0 && store.bytes > TRANSIENT_BYTES {
            *store = Store::default();
        }
        if store.bytes < SHARED_BYTES && !matches!(recorded.value, Err(Failure::CostLimit)) {
            store.bytes += 64 + size_of_val(&key[..]) + recorded.value.as_ref().map_or(0, Known::bytes);
            store.values.insert(key[..].into(), recorded.clone());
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
            let value = known.replay(&mut self.evaluator.ignored).map(given);
            return self.charge(1).and(value);
        }
        let compute = |run: &mut Self| {
            let outer = (run.nesting, run.is_inner, run.repeats);
            (run.nesting, run.is_inner, run.repeats) = (0, true, 0);
            let value = compute(run, expr, Context::of(NodeRef::ROOT));
            (run.nesting, run.is_inner, run.repeats) = outer;
            value
        };
        let mut key = self.key(T::ENTRY, NodeRef::ROOT);
        self.spell(expr, &mut key);
        let known = self.shared(&key, compute)?;
        let value = self.replay(&known);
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
        if let Some(recorded) = self.memo.at_nodes.get(&key) {
            let value = recorded.replay(&mut self.evaluator.ignored).copied();
            return self.charge(RECALLING).and(value);
        }
        let recorded = self.record(compute);
        self.charge(REMEMBERING)?;
        self.memo.at_nodes.insert(key, recorded.clone());
        recorded.value
    }

    /// The string of a call, which other subscriptions need not compute again if it is costly.
    #[inline]
    pub(super) fn costly_string(&mut self, expr: ExprId, context: Context) -> Outcome<Text<'d>> {
        let facts = self.query.facts(expr);
        if facts.has_variables() || facts.uses_position() || !context.node.is_in_tree() {
            return self.fresh_string(expr, context);
        }
        let key = |run: &mut Self| {
            let mut key = run.key(Text::ENTRY, context.node);
            run.spell(expr, &mut key);
            key
        };
        let (address, costly) = (self.address(expr), &self.evaluator.memo.costly);
        if !costly.is_empty() && costly.contains(&address) {
            let key = key(self);
            let recorded = self.shared(&key, |run| run.fresh_string(expr, context))?;
            return self.replay(&recorded);
        }
        let before = self.evaluator.meter.cost;
        let recorded = self.record(|run| run.fresh_string(expr, context));
        if recorded.value.is_ok() && self.evaluator.meter.cost - before >= COSTLY {
            let key = key(self);
            self.evaluator.memo.costly.insert(address);
            self.share(&key, &recorded.clone().kept());
        }
        recorded.value
    }
}
