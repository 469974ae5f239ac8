//! The values of a few expressions on one document. The expressions are the filters of a small index.

use sardonyx_document::{Document, NodeId};
use sardonyx_index::Snapshot;
use sardonyx_index::budget::Budget;
use sardonyx_query::eval::{EvaluateError, Evaluator, Focus, NodeRef, Value};
use sardonyx_query::ir::cells::{ConstantRef, Query, Type};
use sardonyx_query::ir::symbols::{DocumentSymbols, SymbolCache};
use sardonyx_query::library::{Atomic, Item};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// One item of an expression's value.
#[derive(Clone, Debug)]
pub(super) enum Selected {
    /// A node of the document.
    Node(NodeRef),
    /// A computed string.
    Text(String),
    /// A computed number, date or other value, as XPath writes it.
    Typed(String),
    /// The computed number NaN.
    NotANumber,
}

impl Selected {
    /// The string-value.
    #[inline]
    pub(super) fn text<'a>(&'a self, document: &'a Document) -> &'a str {
        match self {
            Selected::Node(node) => match node.namespace_number() {
                Some(number) => namespace_uri(document, node.id(), number),
                None => document.string_value(node.id()),
            },
            Selected::Text(text) | Selected::Typed(text) => text,
            Selected::NotANumber => "NaN",
        }
    }

    /// The node of the tree that it is.
    #[inline]
    pub(super) fn node(&self) -> Option<NodeId> {
        match self {
            Selected::Node(node) if !node.is_namespace() => Some(node.id()),
            _ => None,
        }
    }
}

#[cold]
fn namespace_uri(document: &Document, element: NodeId, number: usize) -> &str {
    document.namespaces(element)[number].1
}

/// Keeps the workers that no thread is using.
#[derive(Debug, Default)]
pub(super) struct Workers(Mutex<Vec<Worker>>);

impl Workers {
    /// An idle worker for this snapshot, or a new one.
    pub(super) fn take(&self, snapshot: &Arc<Snapshot>) -> Worker {
        let idle = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
        idle.filter(|worker| worker.snapshot.as_ptr() == Arc::as_ptr(snapshot)).unwrap_or_else(|| Worker {
            snapshot: Arc::downgrade(snapshot),
            names: snapshot.segments.iter().map(|_| Default::default()).collect(),
        })
    }

    pub(super) fn give_back(&self, worker: Worker) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(worker);
    }
}

/// What one thread needs to evaluate the expressions of one snapshot.
#[derive(Debug)]
pub(super) struct Worker {
    snapshot: Weak<Snapshot>,
    /// By segment: the name tests that the names of earlier documents passed, and those of the current document.
    pub(super) names: Vec<(SymbolCache, DocumentSymbols)>,
}

impl Worker {
    /// Looks up the names of the next document.
    pub(super) fn begin(&mut self, snapshot: &Snapshot, document: &Document) {
        for (part, (cache, symbols)) in snapshot.segments.iter().zip(&mut self.names) {
            symbols.fill_cached(document, part.segment.symbols(), cache);
        }
    }
}

/// Runs `attempt` with each number below `count` and an allowance; it gives its cost. Returns the numbers that failed.
/// If `cost_limit` does not suffice for all, the most expensive fail.
pub(super) fn within_budget(
    count: usize,
    cost_limit: u64,
    mut attempt: impl FnMut(usize, u64) -> (u64, Result<(), EvaluateError>),
) -> Vec<(usize, EvaluateError)> {
    let (mut budget, mut failures) = (Budget::new(cost_limit, count), Vec::new());
    let mut must_wait = |number: usize, budget: &mut Budget| {
        let (cost, outcome) = attempt(number, budget.allowance());
        budget.charge(cost);
        match outcome {
            Ok(()) => {}
            Err(EvaluateError::CostLimit { .. }) => return true,
            Err(error) => failures.push((number, error)),
        }
        false
    };
    let mut waiting: Vec<usize> = (0..count).filter(|number| must_wait(*number, &mut budget)).collect();
    while !waiting.is_empty() && budget.next_round_for(waiting.len()) {
        waiting.retain(|number| must_wait(*number, &mut budget));
    }
    failures.extend(waiting.into_iter().map(|number| (number, EvaluateError::CostLimit { limit: cost_limit })));
    failures
}

/// The node at which an expression is evaluated, and its place among the elements of an array.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context {
    pub(super) node: NodeId,
    pub(super) position: usize,
    pub(super) size: usize,
}

impl Context {
    pub(super) const ROOT: Context = Context { node: 0, position: 1, size: 1 };
}

/// The expression of a filter as it was written, and its constants.
pub(super) fn source(snapshot: &Snapshot, (segment, subscription): (usize, u32)) -> (Query<'_>, Vec<ConstantRef<'_>>) {
    let (view, mut constants) = (snapshot.segments[segment].segment.view(), Vec::new());
    let row = view.row_of(subscription);
    let signature = view.signature_of(row);
    view.constants(&signature, row, &mut constants);
    (view.source(&signature), constants)
}

/// One expression on one document. Its evaluator remembers the values that several contexts share.
pub(super) struct Evaluation<'d> {
    pub(super) evaluator: Evaluator<'d>,
    query: Query<'d>,
    constants: Vec<ConstantRef<'d>>,
}

impl<'d> Evaluation<'d> {
    pub(super) fn new(
        snapshot: &'d Snapshot,
        place: (usize, u32),
        document: &'d Document,
        symbols: &'d DocumentSymbols,
    ) -> Evaluation<'d> {
        let (query, constants) = source(snapshot, place);
        Evaluation { evaluator: Evaluator::new(document, symbols, 0), query, constants }
    }

    /// Appends the items of the value. The evaluator then knows the cost, and any dynamic error.
    pub(super) fn select(&mut self, at: Context, allowance: u64, out: &mut Vec<Selected>) -> Result<(), EvaluateError> {
        let Evaluation { evaluator, query, constants } = self;
        let (query, Context { node, position, size }) = (*query, at);
        let (document, kind) = (evaluator.document(), query.facts(query.root).kind());
        let number = |number: f64| match Value::Number(number).to_text() {
            Some(text) if !number.is_nan() => Selected::Typed(text),
            _ => Selected::NotANumber,
        };
        evaluator.allow(allowance);
        if kind.is_sequence() || (node != 0 && kind != Type::NodeSet) {
            let focus = Focus { item: Item::Node(node), position, size };
            let items = evaluator.items_in(query, query.root, constants, &focus)?;
            out.extend(items.iter().flatten().map(|item| match item {
                Item::Node(node) => Selected::Node(NodeRef::tree(*node)),
                Item::Atomic(value) if value.is_nan() => Selected::NotANumber,
                Item::Atomic(Atomic::Double(value)) if kind == Type::Number => number(*value),
                Item::Atomic(Atomic::String(text) | Atomic::Untyped(text)) => Selected::Text(text.as_str().to_owned()),
                Item::Atomic(value) => Selected::Typed(value.to_text().as_str().to_owned()),
                Item::Constructed(fragment) => Selected::Text(fragment.text(document)),
            }));
            return Ok(());
        }
        match evaluator.evaluate_expr(query, query.root, constants, NodeRef::tree(node), position, size)? {
            Value::Nodes(nodes) => out.extend(nodes.into_iter().map(Selected::Node)),
            Value::String(text) => out.push(Selected::Text(text)),
            Value::Number(value) => out.push(number(value)),
            Value::Boolean(truth) => out.push(Selected::Typed(truth.to_string())),
        }
        Ok(())
    }
}
