//! Strict evaluation, for transformations: dynamic errors are raised, and the caller does the counting.

use super::{Binding, Constants, Context, Evaluation, Evaluator, Items, Let, Places, SharedMemo, Subject};
use crate::ir::cells::{Constant, ExprId, Query};
use crate::ir::symbols::DocumentSymbols;
use crate::library::{Item, Meter, Outcome, Sequence};
use std::cell::OnceCell;

/// Context item, position and size (XQuery 1.0 §2.1.2).
#[derive(Clone, Debug)]
pub struct Focus<'d> {
    /// The context item.
    pub item: Item<'d>,
    /// Its position, from 1.
    pub position: usize,
    /// How many items there are.
    pub size: usize,
}

impl Focus<'_> {
    /// A node alone.
    pub fn node(node: sardonyx_document::NodeId) -> Focus<'static> {
        Focus { item: Item::Node(node), position: 1, size: 1 }
    }
}

/// Evaluates what has no cells, see [`Expr::Host`](crate::ir::cells::Expr::Host).
pub trait Host: std::fmt::Debug {
    /// The value of its expression of this number.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    fn evaluate<'d>(&'d self, number: u32, evaluator: &mut Evaluator<'d>, focus: &Focus<'d>) -> Outcome<Sequence<'d>>;
}

/// The slots and values of the variables of a tuple. A value may be a deferred error.
pub type VariableValues<'d> = Vec<(u32, Outcome<Sequence<'d>>)>;
/// A stream of tuples.
pub type Tuples<'d> = Vec<VariableValues<'d>>;

/// The tuples that the hosts of all programs cache for one document. The hosts choose the keys, and bound the size.
#[derive(Debug, Default)]
pub struct HostMemo<'d> {
    /// The outcome of each computation, and the cost units that were available to it.
    pub entries: super::Map<Box<[u64]>, (Outcome<Tuples<'d>>, u64)>,
    /// The size of the entries.
    pub bytes: usize,
}

/// An expression with all that evaluating it takes.
#[derive(Clone, Copy, Debug)]
pub struct Program<'d> {
    /// Cells and root.
    pub query: Query<'d>,
    /// Constants, by slot.
    pub constants: &'d [Constant],
    /// Needed if there are cells for it.
    pub host: Option<&'d dyn Host>,
    /// Whether it may be evaluated again on the same document, so that its context-free parts are worth memoising.
    pub is_repeated: bool,
}

impl<'d> Evaluator<'d> {
    /// Cost and limit; strict evaluations add to the cost.
    #[inline]
    pub fn meter(&mut self) -> &mut Meter {
        &mut self.meter
    }

    /// The values that hosts share.
    #[inline]
    pub fn host_memo(&mut self) -> &mut HostMemo<'d> {
        &mut self.host_memo
    }

    /// Goes on with programs whose name tests are numbered in another table.
    pub fn use_symbols(&mut self, symbols: &'d DocumentSymbols) {
        if !std::ptr::eq(symbols, self.symbols) {
            (self.symbols, self.lists, self.visited, self.memo) = (symbols, OnceCell::new(), 0, SharedMemo::default());
        }
    }

    /// Binds a variable to a value, or to the error that using it raises.
    #[inline]
    pub fn bind(&mut self, slot: u32, value: Outcome<Sequence<'d>>) {
        self.bind_items(slot, value.map(Items::Own));
    }

    /// The same for a value that may be shared.
    #[inline]
    pub fn bind_items(&mut self, slot: u32, value: Outcome<Items<'d>>) {
        if self.variables.len() <= slot as usize {
            self.variables.resize(slot as usize + 1, Binding { value: Ok(Items::Own(Sequence::new())), identity: 0 });
        }
        self.variables[slot as usize] = Binding { value: value.map(Items::bound), identity: self.new_identity() };
    }

    /// What a variable was bound to last; the empty sequence if it never was.
    ///
    /// # Errors
    /// The one that it is bound to.
    #[inline]
    pub fn variable(&self, slot: u32) -> Outcome<Sequence<'d>> {
        self.bound(slot).map(Items::into_own)
    }

    /// The same without a copy of a long value.
    #[inline]
    pub fn bound(&self, slot: u32) -> Outcome<Items<'d>> {
        self.variables
            .get(slot as usize)
            .map_or_else(|| Ok(Items::Own(Sequence::new())), |binding| binding.value.clone())
    }

    /// The value of a program.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn sequence(&mut self, program: Program<'d>, focus: &Focus<'d>) -> Outcome<Sequence<'d>> {
        self.strict(program, focus, |run, context| run.sequence(program.query.root, context))
    }

    /// The same, for reading.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn items(&mut self, program: Program<'d>, focus: &Focus<'d>) -> Outcome<Items<'d>> {
        self.strict(program, focus, |run, context| run.items(program.query.root, context))
    }

    /// The places of some items, without those for which one of some conditions is known to be false. The conditions are
    /// cells of the program, and the variables that they have before their subject are bound; `lets` are those
    /// behind it, in their order. `has_loops`: each item starts other loops, so that even one scan costs more than an
    /// index.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn candidates(
        &mut self,
        program: Program<'d>,
        items: &Items<'d>,
        conditions: &[(ExprId, Subject)],
        lets: &[Let],
        has_loops: bool,
        focus: &Focus<'d>,
    ) -> Outcome<Places> {
        match items.long() {
            Some(long) => {
                self.strict(program, focus, |run, context| run.candidates(long, conditions, lets, has_loops, context))
            }
            None => Ok(Places::all(0..items.len())),
        }
    }

    /// The effective boolean value of a program.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn truth(&mut self, program: Program<'d>, focus: &Focus<'d>) -> Outcome<bool> {
        self.strict(program, focus, |run, context| run.boolean(program.query.root, context))
    }

    #[inline]
    fn strict<T>(
        &mut self,
        program: Program<'d>,
        focus: &Focus<'d>,
        evaluate: impl FnOnce(&mut Evaluation<'_, 'd>, Context) -> Outcome<T>,
    ) -> Outcome<T> {
        let mut run = Evaluation::new(self, program.query, Constants::Owned(program.constants), program.host, true);
        run.nesting = usize::from(program.is_repeated);
        run.focused(&focus.item, (focus.position, focus.size), evaluate)
    }
}
