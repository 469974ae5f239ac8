//! Programs on one document: constructors and FLWOR expressions around the evaluator of cells.
//!
//! Evaluating a whole query so is the oracle of the shared plans, which also leave to it whatever they have no operator
//! for. Everything is counted, so that a query costs bounded time and memory.
//!
//! Where the recommendation leaves open whether there is an error (XQuery 1.0 §2.3.4), there is none if the answer is
//! the same without what fails. Plans look at the parts of a query in any order, or not at all, and so agree with it.

mod flwor;
mod grouping;
mod operations;
mod selection;

pub use flwor::Tuple;
pub use selection::{asks, conditions_of, is_condition, is_selecting};

use super::construct::{Builder, write};
use super::error::TransformError;
use super::program::{Operation, Program, Standalone};
use operations::Run;
use sardonyx_document::{Document, NodeId, Serializer};
use sardonyx_query::eval::{self as cells, Focus};
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::{self, Atomic, Event, Failure, Item, Meter, Sequence, effective_boolean};
use sardonyx_query::syntax::xquery::ast::{Module, OrderKey};

/// Result of an evaluation.
pub type Outcome<T> = Result<T, TransformError>;

/// The XML text of a query's result.
///
/// # Errors
/// A dynamic error, or more cost than the limit.
pub fn text_of(module: &Module, document: &Document, cost_limit: u64) -> Outcome<String> {
    let Standalone { program, symbols } = Standalone::new(module);
    let symbols = DocumentSymbols::new(document, &symbols);
    Evaluator::new(document, &symbols, cost_limit).result(&program, false).map(|(text, _)| text)
}

/// Evaluates programs on one document; unless it is said otherwise, at the document node.
#[derive(Debug)]
pub struct Evaluator<'a> {
    cells: cells::Evaluator<'a>,
    output_limit: u64,
}

impl<'a> Evaluator<'a> {
    /// An evaluator of programs whose name tests are those of `symbols`.
    pub fn new(document: &'a Document, symbols: &'a DocumentSymbols, cost_limit: u64) -> Evaluator<'a> {
        Evaluator { cells: cells::Evaluator::new(document, symbols, cost_limit), output_limit: u64::MAX }
    }

    /// Says what the next evaluations may cost and how many bytes their results may have.
    pub fn allow(&mut self, cost_limit: u64, output_limit: u64) {
        self.cells.allow(cost_limit);
        self.output_limit = output_limit;
    }

    /// Replaces what has been counted, and the limit of it; gives the former ones.
    pub fn count_anew(&mut self, meter: Meter) -> Meter {
        std::mem::replace(self.cells.meter(), meter)
    }

    /// How many bytes a result may have.
    pub fn output_limit(&self) -> u64 {
        self.output_limit
    }

    /// What has been counted since [`Self::restart`].
    pub fn cost(&self) -> u64 {
        self.cells.cost()
    }

    /// The tests that the document's names pass.
    pub fn symbols(&self) -> &'a DocumentSymbols {
        self.cells.symbols()
    }

    /// Starts counting anew; gives what had been counted.
    pub fn restart(&mut self) -> u64 {
        std::mem::take(&mut self.cells.meter().cost)
    }

    /// Binds a variable to a node.
    pub fn bind(&mut self, slot: u32, node: NodeId) {
        self.bind_item(slot, Item::Node(node));
    }

    /// Binds a variable to one item.
    pub fn bind_item(&mut self, slot: u32, item: Item<'a>) {
        self.cells.bind(slot, Ok(Sequence::from_buf([item])));
    }

    /// An outcome of the library as one of a transformation.
    #[inline]
    pub fn checked<T>(&self, outcome: library::Outcome<T>) -> Outcome<T> {
        outcome.map_err(|failure| TransformError::of(failure, self.cells.cost_limit()))
    }

    #[inline]
    fn run<T>(
        &mut self,
        program: &'a Program,
        evaluate: impl FnOnce(&mut Run<'_, 'a>) -> library::Outcome<T>,
    ) -> Outcome<T> {
        let outcome = evaluate(&mut Run { program, evaluator: &mut self.cells });
        self.checked(outcome)
    }

    /// The XML text of a query's result, and whether the document has something for the query, which [`is_selecting`] or
    /// not.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn result(&mut self, program: &'a Program, is_selecting: bool) -> Outcome<(String, bool)> {
        let mut builder = Builder::new(self.cells.document());
        let selected = self.emit(program, &mut builder)?;
        let is_something = if is_selecting { selected } else { builder.item_count() > 0 };
        let events = builder.into_events();
        let mut serializer = Serializer::default();
        self.write(&events, &mut serializer)?;
        Ok((serializer.into_text(), is_something))
    }

    /// Writes content, within what may be written and what that may cost.
    ///
    /// # Errors
    /// Those of [`write`], or more cost than the limit.
    pub fn write<'e>(&mut self, events: &'e [Event<'e>], serializer: &mut Serializer<'e>) -> Outcome<()>
    where
        'a: 'e,
    {
        let before = serializer.byte_count();
        let written = write(self.cells.document(), events, self.output_limit, serializer);
        // What is too long has been written too.
        let paid = self.charge_text(serializer.byte_count() - before);
        written.and(paid)
    }

    /// The value of a program at a node.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn value(&mut self, program: &'a Program, node: NodeId) -> Outcome<Sequence<'a>> {
        self.run(program, |run| run.value(&program.body, &Focus::node(node)))
    }

    /// The effective boolean value of a program.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn truth(&mut self, program: &'a Program) -> Outcome<bool> {
        self.run(program, |run| match &program.body {
            Operation::Cells(root, _) => run.truth(*root, &Focus::node(0)),
            body => effective_boolean(&run.value(body, &Focus::node(0))?),
        })
    }

    /// Adds the items of a program's value to content. Gives whether any came from what it [asks] the document for.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn emit(&mut self, program: &'a Program, builder: &mut Builder<'a>) -> Outcome<bool> {
        self.run(program, |run| run.emit(&program.body, &Focus::node(0), builder))
    }

    /// Appends the atomised value of a program, its items joined by single spaces.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn join_into(&mut self, program: &'a Program, text: &mut String) -> Outcome<()> {
        let value = self.value(program, 0)?;
        self.run(program, |run| run.join_into(&value, text))
    }

    /// The value of a key of `order by`.
    ///
    /// # Errors
    /// A dynamic error, or more cost than the limit.
    pub fn key(&mut self, program: &'a Program) -> Outcome<Option<Atomic<'a>>> {
        let value = self.value(program, 0)?;
        self.run(program, |run| run.key(&value, flwor::ORDER_KEY))
    }

    /// Sorts tuples by their keys; ties stay as they are.
    ///
    /// # Errors
    /// `XPTY0004` for keys of types that do not compare, or more cost than the limit.
    pub fn sort<K, T>(&mut self, keys: &[OrderKey<K>], tuples: &mut [Tuple<'a, T>]) -> Outcome<()> {
        let sorted = flwor::sort(keys, tuples, self.cells.meter());
        self.checked(sorted)
    }

    /// The typed value of a node.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn atom(&mut self, node: NodeId) -> Outcome<Atomic<'a>> {
        let value = operations::atom(&mut self.cells, &Item::Node(node));
        self.checked(value)
    }

    /// Appends to a text that is made, for which memory is needed.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn push_text(&mut self, text: &mut String, more: &str) -> Outcome<()> {
        let paid = self.cells.meter().charge_made(more.len());
        self.checked(paid).map(|()| text.push_str(more))
    }

    /// Counts units of cost.
    ///
    /// # Errors
    /// If there are more than the limit.
    #[inline]
    pub fn charge(&mut self, units: u64) -> Outcome<()> {
        let paid = self.cells.meter().charge(units);
        self.checked(paid)
    }

    /// Counts reading or copying so many bytes of text.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn charge_text(&mut self, bytes: usize) -> Outcome<()> {
        let paid = self.cells.meter().charge_text(bytes);
        self.checked(paid)
    }
}

/// The error of more than one item where there may be one.
pub fn several(what: &str, count: usize) -> Failure {
    Failure::dynamic("XPTY0004", format!("{what} is one item, not {count}"))
}
