//! The evaluator of all languages: expressions on one document, in polynomial time and within a cost limit.
//!
//! It is the oracle of every matcher, so it follows the recommendations step by step on node-sets in document order.
//! Each of the four types of XPath 1.0 has an entry of its own (`typed`), and there is one for the sequences of 3.1
//! (`sequences`). What keeps it fast: axes run from whole sets and visit nothing twice; only steps with positional
//! predicates run node by node; values that can be asked for again are memoised (`memo`, `repeated`, `derived`);
//! equalities that are asked again and again are looked up (`sequence_index`, `value_index`).
//!
//! Filters are evaluated *leniently*: a dynamic error makes a condition unknown, which `and`, `or`, `not` and quantifiers
//! treat by Kleene's logic, and for which a predicate drops the item. So the answer does not depend on the order in which
//! conditions are looked at. Transformations are evaluated *strictly* (`program`).

mod axes;
mod compare;
mod derived;
mod functions;
mod hits;
mod lists;
mod memo;
mod operators;
mod paths;
mod positions;
mod program;
mod repeated;
mod sequence_index;
mod sequences;
pub mod tree_axes;
mod typed;
mod value;
mod value_index;

pub use compare::compare_numbers;
pub use program::{Focus, Host, HostMemo, Program, Tuples, VariableValues};
pub use sequence_index::{Let, Places, Subject};
pub use value::{Computed, Items, NodeRef, Value};

use crate::eval::lists::ElementLists;
use crate::ir::cells::{Constant, ConstantRef, ExprId, Query, Step, Type};
use crate::ir::symbols::DocumentSymbols;
use crate::library::search::SearchedNodes;
use crate::library::{self, Atomic, DynamicError, Environment, Failure, Item, Meter, Outcome, Sequence};
use hashbrown::HashMap;
use memo::{LocalMemo, SharedMemo};
use sardonyx_document::{Document, Limits, NodeId, Parser};
use std::cell::OnceCell;
use std::fmt;
use std::rc::Rc;
use std::sync::LazyLock;

/// Why an evaluation gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvaluateError {
    /// It would cost more than this many units (a node visited, a value compared, 16 bytes of text).
    CostLimit {
        /// The limit.
        limit: u64,
    },
    /// It met a valid value that is too large for this implementation.
    Overflow(library::Overflow),
}

impl EvaluateError {
    /// The error as users see it: a cost limit is that of the whole budget, not of the part that was left.
    pub fn of_budget(self, limit: u64) -> EvaluateError {
        if let EvaluateError::CostLimit { .. } = self { EvaluateError::CostLimit { limit } } else { self }
    }
}

impl fmt::Display for EvaluateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EvaluateError::CostLimit { limit } => {
                write!(f, "evaluating costs more than {limit} units, the limit of one document (cost_limit)")
            }
            EvaluateError::Overflow(overflow) => {
                write!(f, "{overflow}, which is more than Sardonyx supports")
            }
        }
    }
}

impl std::error::Error for EvaluateError {}

type Map<K, V> = HashMap<K, V, foldhash::fast::FixedState>;
type NamespaceList<'d> = Rc<[(&'d str, &'d str)]>;

/// Cost of a namespace in scope of an element, which is found among all declarations around it.
const NAMESPACE: u64 = 16;
/// What an evaluation of a filter costs before it begins.
const BEGINNING: u64 = 8;

/// Evaluates expressions on one document; later evaluations profit from what earlier ones have memoised.
///
/// Make one for each document, and give it any number of queries. It counts its work, and gives up with an
/// [`EvaluateError`] at the cost limit, so that no query can hold up a document for long.
#[derive(Debug)]
pub struct Evaluator<'d> {
    document: &'d Document,
    symbols: &'d DocumentSymbols,
    meter: Meter,
    /// ID to element, made on the first call of `id()`.
    ids: Option<Map<&'d str, NodeId>>,
    /// Namespaces in scope, by scope.
    namespaces: Map<u32, NamespaceList<'d>>,
    /// Made once steps have visited as many nodes as making them does.
    lists: OnceCell<ElementLists>,
    visited: u64,
    /// By slot.
    variables: Vec<Binding<'d>>,
    /// How many shared sequences, bindings and lists of constants have been given an identity.
    identities: u64,
    /// What the evaluations of filters before the last one have cost.
    spent: u64,
    memo: SharedMemo<'d>,
    host_memo: HostMemo<'d>,
    searched: SearchedNodes,
    /// The first dynamic error that made a condition unknown.
    ignored: Option<Rc<DynamicError>>,
    quotes_values: bool,
    orders_times: bool,
    /// See [`Self::repeat_one_query`].
    has_one_query: bool,
}

/// The current value of a variable.
#[derive(Clone, Debug)]
struct Binding<'d> {
    /// That a `let` failed matters only where its variable is used.
    value: Outcome<Items<'d>>,
    /// Changes whenever the variable is bound.
    identity: u64,
}

impl<'d> Evaluator<'d> {
    /// An evaluator whose every evaluation of a filter may cost up to `cost_limit` units.
    pub fn new(document: &'d Document, symbols: &'d DocumentSymbols, cost_limit: u64) -> Self {
        Evaluator {
            document,
            symbols,
            meter: Meter::new(cost_limit),
            ids: None,
            namespaces: Map::default(),
            lists: OnceCell::new(),
            visited: 0,
            variables: Vec::new(),
            identities: 0,
            spent: 0,
            memo: SharedMemo::default(),
            host_memo: HostMemo::default(),
            searched: SearchedNodes::default(),
            ignored: None,
            quotes_values: false,
            orders_times: false,
            has_one_query: false,
        }
    }

    /// An evaluator for expressions that read nothing but constants.
    pub fn without_document(cost_limit: u64) -> Self {
        static EMPTY: LazyLock<(Document, DocumentSymbols)> = LazyLock::new(|| {
            (Parser::new(Limits::default()).parse_str("<a/>").expect("well-formed"), DocumentSymbols::default())
        });
        Evaluator::new(&EMPTY.0, &EMPTY.1, cost_limit)
    }

    /// The document.
    #[inline]
    pub fn document(&self) -> &'d Document {
        self.document
    }

    /// The tests that the document's names pass.
    #[inline]
    pub fn symbols(&self) -> &'d DocumentSymbols {
        self.symbols
    }

    /// The document's elements by name.
    #[inline]
    pub fn lists(&self) -> &ElementLists {
        self.lists.get_or_init(|| ElementLists::new(self.document, self.symbols))
    }

    /// The words of the nodes that were searched, which another evaluator of the document may take over.
    #[inline]
    pub fn searched(&mut self) -> &mut SearchedNodes {
        &mut self.searched
    }

    /// What every evaluation may cost, in units.
    #[inline]
    pub fn cost_limit(&self) -> u64 {
        self.meter.limit
    }

    /// Changes what every evaluation from now on may cost.
    #[inline]
    pub fn allow(&mut self, cost_limit: u64) {
        self.meter.limit = cost_limit;
    }

    /// What the last evaluation of a filter cost, in units.
    #[inline]
    pub fn cost(&self) -> u64 {
        self.meter.cost
    }

    /// The work on the document so far, as long as the caller does not reset the meter.
    #[inline]
    fn work(&self) -> u64 {
        self.spent.wrapping_add(self.meter.cost)
    }

    /// The first dynamic error that made a condition unknown in the last evaluation of a filter.
    pub fn ignored_error(&self) -> Option<&DynamicError> {
        self.ignored.as_deref()
    }

    /// From now on, an error about several items quotes the first of them. For callers that show ignored errors.
    #[inline]
    pub fn quote_values(&mut self) {
        self.quotes_values = true;
    }

    /// From now on, `<`, `<=`, `>` and `>=` compare two strings as dates or times if both are in ISO 8601.
    #[inline]
    pub fn order_times(&mut self) {
        self.orders_times = true;
    }

    /// Promises that all evaluations are of one query with the same constants, at one node after another.
    #[inline]
    pub fn repeat_one_query(&mut self) {
        self.has_one_query = true;
    }

    #[inline]
    fn new_identity(&mut self) -> u64 {
        self.identities += 1;
        self.identities
    }

    /// Runs a lenient evaluation; gives none if it ends in a dynamic error.
    #[inline]
    fn lenient<T>(
        &mut self,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        evaluate: impl FnOnce(&mut Evaluation<'_, 'd>) -> Outcome<T>,
    ) -> Result<Option<T>, EvaluateError> {
        (self.spent, self.meter.cost, self.ignored) = (self.work(), BEGINNING, None);
        match evaluate(&mut Evaluation::new(self, query, Constants::Borrowed(constants), None, false)) {
            Ok(value) => Ok(Some(value)),
            Err(Failure::CostLimit) => Err(match self.meter.overflow.take() {
                Some(overflow) => EvaluateError::Overflow(overflow),
                None => EvaluateError::CostLimit { limit: self.meter.limit },
            }),
            Err(Failure::Dynamic(error)) => {
                self.ignored.get_or_insert(error);
                Ok(None)
            }
        }
    }

    /// Whether an expression is true at the document node.
    ///
    /// # Errors
    /// If it costs more than the limit.
    pub fn boolean(&mut self, query: Query<'d>, constants: &[ConstantRef<'d>]) -> Result<bool, EvaluateError> {
        self.boolean_at(query, constants, 0)
    }

    /// Like [`Self::boolean`], with any context node.
    ///
    /// # Errors
    /// If it costs more than the limit.
    pub fn boolean_at(
        &mut self,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        node: NodeId,
    ) -> Result<bool, EvaluateError> {
        let held = self.lenient(query, constants, |run| run.boolean(query.root, Context::of(NodeRef::tree(node))))?;
        Ok(held == Some(true))
    }

    /// The value of an expression at a node; no nodes if it ends in a dynamic error.
    ///
    /// # Errors
    /// If it costs more than the limit.
    pub fn value(
        &mut self,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        node: NodeRef,
    ) -> Result<Value, EvaluateError> {
        self.evaluate_expr(query, query.root, constants, node, 1, 1)
    }

    /// The same for a subexpression, with a context position and size.
    ///
    /// # Errors
    /// If it costs more than the limit.
    pub fn evaluate_expr(
        &mut self,
        query: Query<'d>,
        expr: ExprId,
        constants: &[ConstantRef<'d>],
        node: NodeRef,
        position: usize,
        size: usize,
    ) -> Result<Value, EvaluateError> {
        let context = Context { node, position, size };
        let value = self.lenient(query, constants, |run| {
            // A caller that asks at one record of a large document will ask at the others too.
            if run.is_large() && run.document.node(node.id()).depth > 1 {
                run.nesting = 1;
            }
            // Copies of remembered values are charged here.
            Ok(match run.type_of(expr) {
                Type::NodeSet => {
                    let nodes = run.nodes(expr, context)?;
                    run.charge(nodes.long().map_or(0, |long| long.range.len() as u64))?;
                    Value::Nodes(nodes.to_vec())
                }
                Type::String => {
                    let text = run.string(expr, context)?;
                    run.charge(text.len() as u64 / 256)?;
                    Value::String(text.as_str().to_owned())
                }
                Type::Number => Value::Number(run.number(expr, context)?),
                Type::Boolean => Value::Boolean(run.boolean(expr, context)?),
                Type::NotNumeric | Type::Any => Value::of_items(&run.sequence(expr, context)?, run.document),
            })
        })?;
        Ok(value.unwrap_or(Value::Nodes(Vec::new())))
    }

    /// The value of an expression at a node as the index looks it up; none if it ends in a dynamic error.
    ///
    /// # Errors
    /// If it costs more than the limit.
    pub fn computed(
        &mut self,
        query: Query<'d>,
        expr: ExprId,
        constants: &[ConstantRef<'d>],
        node: NodeId,
    ) -> Result<Option<Computed<'d>>, EvaluateError> {
        let context = Context::of(NodeRef::tree(node));
        self.lenient(query, constants, |run| {
            // It is computed at node after node.
            run.nesting = 1;
            let mut texts = smallvec::SmallVec::new();
            match run.type_of(expr) {
                Type::Number => return Ok(Computed::Number(run.number(expr, context)?)),
                Type::String => texts.push(run.string(expr, context)?),
                Type::NodeSet => {
                    for &node in run.nodes(expr, context)?.iter() {
                        texts.push(library::Text::Borrowed(run.string_of(node)?));
                    }
                }
                _ => {
                    for item in &run.sequence(expr, context)? {
                        if let Atomic::String(text) | Atomic::Untyped(text) = run.atom(item)? {
                            texts.push(text);
                        }
                    }
                }
            }
            Ok(Computed::Texts(texts))
        })
    }

    /// The value of a subexpression with any item as the context item; none if it ends in a dynamic error.
    pub fn items_at(
        &mut self,
        query: Query<'d>,
        expr: ExprId,
        constants: &[ConstantRef<'d>],
        item: &Item<'d>,
    ) -> Result<Option<Sequence<'d>>, EvaluateError> {
        self.items_in(query, expr, constants, &Focus { item: item.clone(), position: 1, size: 1 })
    }

    /// The same with any focus.
    pub fn items_in(
        &mut self,
        query: Query<'d>,
        expr: ExprId,
        constants: &[ConstantRef<'d>],
        focus: &Focus<'d>,
    ) -> Result<Option<Sequence<'d>>, EvaluateError> {
        self.lenient(query, constants, |run| {
            // It is asked for at item after item.
            run.nesting = 1;
            run.focused(&focus.item, (focus.position, focus.size), |run, context| run.sequence(expr, context))
        })
    }

    /// The effective boolean value of a subexpression with any focus; none if it is unknown.
    pub fn truth_at(
        &mut self,
        query: Query<'d>,
        expr: ExprId,
        constants: &[ConstantRef<'d>],
        focus: &Focus<'d>,
    ) -> Result<Option<bool>, EvaluateError> {
        self.lenient(query, constants, |run| {
            run.nesting = 1;
            run.focused(&focus.item, (focus.position, focus.size), |run, context| run.boolean(expr, context))
        })
    }

    /// Spells out a subexpression with its constants, or returns `None` if it is too large. While this evaluator lives,
    /// subexpressions with equal spellings have equal values for the same focus and variables.
    pub fn spelling(&mut self, query: Query<'d>, expr: ExprId, constants: &[ConstantRef<'d>]) -> Option<Vec<u64>> {
        let (run, mut key) =
            (Evaluation::new(self, query, Constants::Borrowed(constants), None, false), memo::Key::new());
        run.spell_cells(expr, &mut key).then(|| key.into_vec())
    }

    /// Whether a subexpression raises a dynamic error if it is evaluated strictly.
    pub fn fails_at(
        &mut self,
        query: Query<'d>,
        expr: ExprId,
        constants: &[ConstantRef<'d>],
        focus: &Focus<'d>,
    ) -> Result<bool, EvaluateError> {
        let fails = self.lenient(query, constants, |run| {
            run.nesting = 1;
            run.focused(&focus.item, (focus.position, focus.size), |run, context| run.fails(expr, context))
        })?;
        Ok(fails != Some(false))
    }

    /// The dynamic error that a subexpression raises at a node if it is evaluated strictly.
    pub fn error_at(
        &mut self,
        query: Query<'d>,
        expr: ExprId,
        constants: &[ConstantRef<'d>],
        node: NodeRef,
    ) -> Result<Option<Rc<DynamicError>>, EvaluateError> {
        let value = self.lenient(query, constants, |run| {
            (run.nesting, run.is_strict) = (1, true);
            if query.facts(expr).can_fail() { run.items(expr, Context::of(node)).map(drop) } else { Ok(()) }
        })?;
        Ok(self.ignored.clone().filter(|_| value.is_none()))
    }

    /// The nodes that one step selects from nodes in document order, its first `predicates` predicates applied.
    pub fn step_nodes(
        &mut self,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        nodes: &[NodeRef],
        step: Step,
        predicates: usize,
    ) -> Result<Vec<NodeRef>, EvaluateError> {
        let found = self.lenient(query, constants, |run| run.step(nodes, step, predicates, usize::MAX))?;
        Ok(found.unwrap_or_default().into_vec())
    }

    /// The nodes at which an expression that does not look at positions is true.
    pub(crate) fn holding(
        &mut self,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        expr: ExprId,
        nodes: &[NodeRef],
    ) -> Result<Vec<NodeRef>, EvaluateError> {
        let found = self.lenient(query, constants, |run| {
            run.nesting = 1;
            let mut holding = Vec::new();
            for &node in nodes {
                let held = run.boolean(expr, Context::of(node));
                if run.or_false(held)? {
                    holding.push(node);
                }
            }
            Ok(holding)
        })?;
        Ok(found.unwrap_or_default())
    }

    /// The nodes that an expression selects from any of several context nodes.
    pub(crate) fn selected(
        &mut self,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        expr: ExprId,
        nodes: &[NodeRef],
    ) -> Result<Vec<NodeRef>, EvaluateError> {
        let found = self.lenient(query, constants, |run| {
            run.nesting = 1;
            let mut selected = value::NodeList::new();
            for &node in nodes {
                selected.extend_from_slice_copy(&run.nodes(expr, Context::of(node))?);
            }
            axes::in_order(&mut selected);
            Ok(selected)
        })?;
        Ok(found.unwrap_or_default().into_vec())
    }

    /// The string-value of a node (§5).
    #[inline]
    pub fn string_value(&self, node: NodeRef) -> &'d str {
        match node.namespace_number() {
            Some(number) => self.document.namespaces(node.id()).get(number).map_or("", |(_, uri)| uri),
            None => self.document.string_value(node.id()),
        }
    }

    /// `string()` of a value (§4.2).
    pub fn to_text(&self, value: &Value) -> String {
        match value {
            Value::Nodes(nodes) => nodes.first().map_or("", |node| self.string_value(*node)).into(),
            other => other.to_text().unwrap_or_default(),
        }
    }
}

/// Context item, position and size (§1).
#[derive(Clone, Copy, Debug)]
struct Context {
    /// A node, or the place of another item in [`Evaluation::items`].
    node: NodeRef,
    position: usize,
    size: usize,
}

impl Context {
    /// For expressions that do not look at position and size.
    fn of(node: NodeRef) -> Self {
        Context { node, position: 1, size: 1 }
    }
}

/// The constants of an expression, by slot.
#[derive(Clone, Copy)]
enum Constants<'r, 'd> {
    Borrowed(&'r [ConstantRef<'d>]),
    Owned(&'d [Constant]),
}

/// One evaluation.
struct Evaluation<'r, 'd> {
    evaluator: &'r mut Evaluator<'d>,
    document: &'d Document,
    query: Query<'d>,
    constants: Constants<'r, 'd>,
    host: Option<&'d dyn Host>,
    is_strict: bool,
    /// Predicates and other loops around the current expression that have several items.
    nesting: usize,
    /// Whether it is inside of any of them, whatever their items.
    is_inner: bool,
    /// Enclosing predicates that may meet the same node again.
    repeats: usize,
    /// Context items that are no nodes of the document, innermost last.
    items: Vec<Item<'d>>,
    memo: LocalMemo<'d>,
}

impl<'r, 'd> Evaluation<'r, 'd> {
    #[inline]
    fn new(
        evaluator: &'r mut Evaluator<'d>,
        query: Query<'d>,
        constants: Constants<'r, 'd>,
        host: Option<&'d dyn Host>,
        is_strict: bool,
    ) -> Self {
        let (document, items, memo) = (evaluator.document, Vec::new(), LocalMemo::default());
        let (nesting, is_inner, repeats) = (usize::from(evaluator.has_one_query), false, 0);
        Evaluation { evaluator, document, query, constants, host, is_strict, nesting, is_inner, repeats, items, memo }
    }

    #[inline]
    fn charge(&mut self, units: u64) -> Outcome<()> {
        self.evaluator.meter.charge(units)
    }

    #[inline]
    fn charge_text(&mut self, bytes: usize) -> Outcome<()> {
        self.evaluator.meter.charge_text(bytes)
    }

    #[inline]
    fn type_of(&self, expr: ExprId) -> Type {
        self.query.facts(expr).kind()
    }

    #[inline]
    fn constant(&self, slot: u32) -> ConstantRef<'d> {
        match self.constants {
            Constants::Borrowed(constants) => constants[slot as usize],
            Constants::Owned(constants) => constants[slot as usize].as_ref(),
        }
    }

    #[inline]
    fn environment(&mut self) -> Environment<'d, '_> {
        Environment { document: self.document, meter: &mut self.evaluator.meter, now: self.document.now() }
    }

    #[inline]
    fn atom(&mut self, item: &Item<'d>) -> Outcome<Atomic<'d>> {
        library::atomize(item, &mut self.environment())
    }

    /// Whether a condition is true; in a filter, one that is unknown is not.
    #[inline]
    fn or_false(&mut self, held: Outcome<bool>) -> Outcome<bool> {
        match held {
            Err(Failure::Dynamic(error)) if !self.is_strict => {
                self.evaluator.ignored.get_or_insert(error);
                self.charge(sequences::FAILING).map(|()| false)
            }
            held => held,
        }
    }

    /// Runs a loop over so many items, whose nodes may come `again` or not.
    #[inline]
    fn nested<T>(&mut self, items: usize, again: bool, run: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        let outer = (self.nesting, self.is_inner, self.repeats);
        (self.nesting, self.is_inner, self.repeats) =
            (outer.0 + usize::from(items > 1), true, outer.2 + usize::from(again));
        let value = run(self);
        (self.nesting, self.is_inner, self.repeats) = outer;
        value
    }

    /// Evaluates something with an item as the context item.
    #[inline]
    fn focused<T>(
        &mut self,
        item: &Item<'d>,
        (position, size): (usize, usize),
        evaluate: impl FnOnce(&mut Self, Context) -> Outcome<T>,
    ) -> Outcome<T> {
        if let Item::Node(node) = item {
            return evaluate(self, Context { node: NodeRef::tree(*node), position, size });
        }
        let node = NodeRef::item(self.items.len());
        self.items.push(item.clone());
        let value = evaluate(self, Context { node, position, size });
        self.items.pop();
        value
    }

    fn context_item(&self, context: Context) -> Item<'d> {
        match context.node.item_number() {
            Some(number) => self.items[number].clone(),
            None => Item::Node(context.node.id()),
        }
    }

    fn context_node(&self, context: Context) -> Outcome<NodeRef> {
        match context.node.item_number() {
            Some(_) => Err(Failure::dynamic("XPTY0020", "the context item is no node of the document")),
            None => Ok(context.node),
        }
    }

    fn namespaces(&mut self, element: NodeId) -> Outcome<NamespaceList<'d>> {
        let scope = self.document.node(element).scope;
        if let Some(found) = self.evaluator.namespaces.get(&scope) {
            return Ok(found.clone());
        }
        self.charge(NAMESPACE * self.document.scope_count(element) as u64)?;
        let found: NamespaceList<'_> = self.document.namespaces(element).into();
        self.evaluator.namespaces.insert(scope, found.clone());
        Ok(found)
    }

    #[inline]
    fn string_of(&mut self, node: NodeRef) -> Outcome<&'d str> {
        match node.namespace_number() {
            Some(number) => Ok(self.namespaces(node.id())?.get(number).map_or("", |(_, uri)| *uri)),
            None => Ok(self.document.string_value(node.id())),
        }
    }
}
