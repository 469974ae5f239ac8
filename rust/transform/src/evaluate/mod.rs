//! The evaluator, which runs one program on one document. Only the residuals of plans share work (`sharing.rs`).
//!
//! It adds constructors and FLWOR expressions to the XPath evaluator of the crate `query`. Plans use it for residuals,
//! and it is their oracle. All work is charged to a meter, which bounds the time and memory of a query. Memory costs
//! more than reading: a stored item or event costs `KEEPING` units, and one unit pays for reading 16 bytes
//! (`charge_text`) but for allocating only 2 (`charge_made`).
//!
//! XQuery 1.0 (section 2.3.4) lets an implementation skip a failing operand that does not affect the answer. This
//! evaluator always suppresses such errors. Plans can therefore compute operands in any order, or skip them, and still
//! agree with it.

mod flwor;
mod grouping;
mod interpreter;
mod memory;
mod program;
mod selection;
mod sharing;

pub use program::{Program, StandaloneProgram};

use crate::construct::{ContentBuilder, write};
use crate::error::TransformError;
use flwor::{ORDER_KEY, directions};
use interpreter::{Interpreter, atomize};
use program::Operation;
use sardonyx_document::{Document, NodeId, Serializer};
use sardonyx_query::eval::{self as cells, Focus};
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::tuples::{KeyedTuple, sort_tuples};
use sardonyx_query::library::{self, Atomic, Event, Failure, Item, Meter, Sequence, effective_boolean};
use sardonyx_query::syntax::xquery::ast::{Module, OrderKey};

pub type Outcome<T> = Result<T, TransformError>;

/// Compiles and evaluates a single query, and returns its result as XML.
///
/// # Errors
/// A dynamic error, or a cost above `cost_limit`.
pub fn text_of(module: &Module, document: &Document, cost_limit: u64) -> Outcome<String> {
    let StandaloneProgram { program, symbols } = StandaloneProgram::new(module);
    let symbols = DocumentSymbols::new(document, &symbols);
    Evaluator::new(document, &symbols, cost_limit).result(&program, false).map(|(text, _)| text)
}

/// Evaluates programs on one document, and holds their variables and their cost meter.
///
/// The context item is the document node, unless a method takes a node. Every method that returns an [`Outcome`] fails
/// once the cost limit is exceeded, and those that run a program also return its dynamic errors.
#[derive(Debug)]
pub struct Evaluator<'a> {
    cells: cells::Evaluator<'a>,
    output_limit: u64,
}

impl<'a> Evaluator<'a> {
    /// `symbols` must come from the symbol table with which the programs were compiled.
    pub fn new(document: &'a Document, symbols: &'a DocumentSymbols, cost_limit: u64) -> Evaluator<'a> {
        Evaluator { cells: cells::Evaluator::new(document, symbols, cost_limit), output_limit: u64::MAX }
    }

    /// Sets the limits on cost and on output bytes for the following evaluations.
    pub fn allow(&mut self, cost_limit: u64, output_limit: u64) {
        self.cells.allow(cost_limit);
        self.output_limit = output_limit;
    }

    /// Installs another meter and returns the previous one, so that some work can be charged separately.
    pub(crate) fn replace_meter(&mut self, meter: Meter) -> Meter {
        std::mem::replace(self.cells.meter(), meter)
    }

    pub(crate) fn output_limit(&self) -> u64 {
        self.output_limit
    }

    /// The cost since the last [`Self::take_cost`].
    pub fn cost(&self) -> u64 {
        self.cells.cost()
    }

    pub(crate) fn symbols(&self) -> &'a DocumentSymbols {
        self.cells.symbols()
    }

    /// Returns the accumulated cost, and resets it to zero.
    pub(crate) fn take_cost(&mut self) -> u64 {
        std::mem::take(&mut self.cells.meter().cost)
    }

    /// Binds a variable to a node.
    pub fn bind(&mut self, slot: u32, node: NodeId) {
        self.bind_item(slot, Item::Node(node));
    }

    pub fn bind_item(&mut self, slot: u32, item: Item<'a>) {
        self.cells.bind(slot, Ok(Sequence::from([item])));
    }

    #[inline]
    pub(crate) fn convert_error<T>(&self, outcome: library::Outcome<T>) -> Outcome<T> {
        outcome.map_err(|failure| TransformError::of(failure, self.cells.cost_limit()))
    }

    #[inline]
    fn interpret<T>(
        &mut self,
        program: &'a Program,
        evaluate: impl FnOnce(&mut Interpreter<'_, 'a>) -> library::Outcome<T>,
    ) -> Outcome<T> {
        let outcome = evaluate(&mut Interpreter { program, evaluator: &mut self.cells });
        self.convert_error(outcome)
    }

    /// Evaluates a whole query. Returns its XML text, and whether that counts as a result. A selecting query needs an
    /// item from a selecting expression; for other queries any item counts.
    pub(crate) fn result(&mut self, program: &'a Program, is_selecting: bool) -> Outcome<(String, bool)> {
        let mut builder = ContentBuilder::new(self.cells.document());
        let selected = self.emit(program, &mut builder)?;
        let has_result = if is_selecting { selected } else { builder.item_count() > 0 };
        let events = builder.into_events();
        let mut serializer = Serializer::default();
        self.write(&events, &mut serializer)?;
        Ok((serializer.into_text(), has_result))
    }

    /// Serialises content with [`write()`], within the output limit, and charges for the bytes.
    pub(crate) fn write<'e>(&mut self, events: &'e [Event<'e>], serializer: &mut Serializer<'e>) -> Outcome<()>
    where
        'a: 'e,
    {
        let before = serializer.byte_count();
        let written = write(self.cells.document(), events, self.output_limit, serializer);
        // Output that exceeded the limit has taken time too.
        let charged = self.charge_text(serializer.byte_count() - before);
        written.and(charged)
    }

    /// Evaluates a program with `node` as the context item.
    pub(crate) fn value(&mut self, program: &'a Program, node: NodeId) -> Outcome<Sequence<'a>> {
        self.interpret(program, |interpreter| interpreter.value(&program.body, &Focus::node(node)))
    }

    /// Returns the effective boolean value of a program.
    pub(crate) fn truth(&mut self, program: &'a Program) -> Outcome<bool> {
        self.interpret(program, |interpreter| match &program.body {
            Operation::Cells(root, _) => interpreter.truth(*root, &Focus::node(0)),
            body => effective_boolean(&interpreter.value(body, &Focus::node(0))?),
        })
    }

    /// Adds the value of a program to `builder`. Returns whether a selecting expression contributed an item.
    pub fn emit(&mut self, program: &'a Program, builder: &mut ContentBuilder<'a>) -> Outcome<bool> {
        self.interpret(program, |interpreter| interpreter.emit(&program.body, &Focus::node(0), builder))
    }

    /// Appends the atomised value of a program, with single spaces between the items.
    pub(crate) fn append_atomized(&mut self, program: &'a Program, text: &mut String) -> Outcome<()> {
        let value = self.value(program, 0)?;
        self.interpret(program, |interpreter| interpreter.append_atomized(&value, text))
    }

    /// Evaluates a key of `order by`. `None` stands for the empty sequence.
    pub(crate) fn key(&mut self, program: &'a Program) -> Outcome<Option<Atomic<'a>>> {
        let value = self.value(program, 0)?;
        self.interpret(program, |interpreter| interpreter.optional_atom(&value, ORDER_KEY))
    }

    /// Sorts tuples stably. Fails with `XPTY0004` if their keys are not comparable.
    pub(crate) fn sort<K, T>(&mut self, keys: &[OrderKey<K>], tuples: &mut [KeyedTuple<'a, T>]) -> Outcome<()> {
        let sorted = sort_tuples(&directions(keys), tuples, self.cells.meter());
        self.convert_error(sorted)
    }

    pub(crate) fn atomize(&mut self, node: NodeId) -> Outcome<Atomic<'a>> {
        let value = atomize(&mut self.cells, &Item::Node(node));
        self.convert_error(value)
    }

    /// Appends to a constructed string, and charges for the memory.
    pub(crate) fn push_text(&mut self, text: &mut String, suffix: &str) -> Outcome<()> {
        let charged = self.cells.meter().charge_made(suffix.len());
        self.convert_error(charged).map(|()| text.push_str(suffix))
    }

    #[inline]
    pub(crate) fn charge(&mut self, units: u64) -> Outcome<()> {
        let charged = self.cells.meter().charge(units);
        self.convert_error(charged)
    }

    /// Charges for reading or copying text.
    pub(crate) fn charge_text(&mut self, bytes: usize) -> Outcome<()> {
        let charged = self.cells.meter().charge_text(bytes);
        self.convert_error(charged)
    }
}

/// The error for a sequence of `count` items where at most one is allowed. `what` names the sequence.
pub(crate) fn cardinality_error(what: &str, count: usize) -> Failure {
    Failure::dynamic("XPTY0004", format!("{what} is one item, not {count}"))
}
