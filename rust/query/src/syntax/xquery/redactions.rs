//! Makes the queries that remove data fail instead of leaving that data in the result.
//!
//! Each call of `sx:without` gets a *guard* as a hidden third argument: its parts once more, with names that match in
//! every namespace, and with the other starts that a path may have been meant to have. The call fails if the guard
//! selects a node that stays in the copy. The parser adds the guards, so that no way to run a query can lack them.
//!
//! A result such as `* except .//card` is guarded too: a hidden `if` fails where a child that stays has such a node.

use super::ast::{Axis, Clause, Expr, Function, Literal, Name, NodeTest, Part, Path, SetOp, Slot, Step};
use super::declared::at_document;
use super::error::XQueryErrorKind;
use super::except::find_ineffective;
use super::parser::{Dialect, Parsed, Parser};
use super::paths::any_descendant;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The guards of a query may have so many expressions for each of its own, and [`SPARE_EXPRESSIONS`] more.
const GROWTH: usize = 16;
const SPARE_EXPRESSIONS: usize = 4096;
/// The most `let` variables that may depend on one another within a guard.
const MAX_INLINED_DEPTH: usize = 16;
const TOO_LARGE: &str =
    "the parts of sx:without depend on too many `let` variables to be checked; write them in the call";
const INEFFECTIVE_EXCEPT: &str =
    "the query is refused, because its `except` leaves the named nodes in the result; use sx:without to remove them";

const NESTED_IN_EXCEPT: &str = "`except` would leave a node that it names in the result, since that node is inside \
    a kept child or in another namespace; use sx:without to remove it";

impl Parser<'_> {
    /// Adds the guards to a whole query. A stored query that would leak in another way fails instead of giving results.
    pub(super) fn guard_redactions(&mut self, body: &mut Expr) -> Parsed<()> {
        if self.dialect != Dialect::XQuery {
            return Ok(());
        }
        let has_except = self.text.contains("except");
        let is_ineffective = has_except && find_ineffective(body).is_some();
        if is_ineffective && self.limits.is_stored {
            fail_instead(body, INEFFECTIVE_EXCEPT);
        } else if !is_ineffective && (has_except || self.text.contains("without")) {
            let mut guards = Guards {
                definitions: BTreeMap::new(),
                focus_count: 0,
                slots: self.constructed.len() as Slot,
                expressions_left: GROWTH * size(body) + SPARE_EXPRESSIONS,
            };
            let added = guards.add_all(body, DOCUMENT, true);
            self.constructed.resize(guards.slots as usize, false);
            match added {
                Some(()) => {}
                None if self.limits.is_stored => fail_instead(body, TOO_LARGE),
                None => return Err(self.error_at(XQueryErrorKind::Limit, TOO_LARGE, 0)),
            }
        }
        Ok(())
    }
}

impl Expr {
    /// The `except` that this expression guards, if it is such a guard.
    pub(super) fn guarded_except(&self) -> Option<&Expr> {
        match self {
            Expr::If(_, error, except)
                if matches!(**except, Expr::Combine(SetOp::Except, ..)) && **error == failure(NESTED_IN_EXCEPT) =>
            {
                Some(except)
            }
            _ => None,
        }
    }

    /// The expression without its guards.
    pub fn unguarded(&self) -> Cow<'_, Expr> {
        if !self.has_guard() {
            return Cow::Borrowed(self);
        }
        let mut written = self.clone();
        written.visit(&mut remove_guard);
        Cow::Owned(written)
    }

    fn has_guard(&self) -> bool {
        matches!(self, Expr::Call(Function::Without, arguments) if arguments.len() > 2)
            || self.guarded_except().is_some()
            || self.operands_ref().into_iter().any(|(operand, _)| operand.has_guard())
    }
}

fn remove_guard(expr: &mut Expr) {
    if let Expr::Call(Function::Without, arguments) = expr {
        arguments.truncate(2);
    } else if let Some(except) = expr.guarded_except() {
        *expr = except.clone();
    }
}

fn size(expr: &Expr) -> usize {
    let steps = if let Expr::Path(path) = expr { path.steps.len() } else { 0 };
    1 + steps + expr.operands_ref().into_iter().map(|(operand, _)| size(operand)).sum::<usize>()
}

/// Lets a query raise an error whenever it would give a result.
fn fail_instead(body: &mut Expr, message: &str) {
    let has_result = Expr::Call(Function::Exists, vec![std::mem::replace(body, nothing())]);
    *body = Expr::If(Box::new(has_result), Box::new(failure(message)), Box::new(nothing()));
}

fn failure(message: &str) -> Expr {
    Expr::Call(Function::Error, vec![nothing(), Expr::Literal(Literal::String(message.into()))])
}

/// The operands whose nodes go into the value of an expression whole.
fn passed_on(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Sequence(members) => members.iter().collect(),
        Expr::If(_, a, b) | Expr::Combine(SetOp::Union, a, b) => vec![a, b],
        Expr::Map(_, each) => vec![each],
        Expr::Flwor(flwor) => vec![&flwor.result],
        Expr::Path(path) => match path.steps.last() {
            Some(Step::Expr(each)) => vec![each],
            _ => Vec::new(),
        },
        Expr::Element(element) => element
            .content
            .iter()
            .filter_map(|part| if let Part::Expr(inner) = part { Some(inner) } else { None })
            .collect(),
        _ => Vec::new(),
    }
}

/// Whether an expression selects the children of some nodes whatever their names, as `*` and `$o/(@* | node())` do.
fn has_all_children(expr: &Expr) -> bool {
    match expr {
        Expr::Path(path) => match path.steps.last() {
            Some(Step::Axis { axis: Axis::Child, test: NodeTest::Any | NodeTest::Node, .. }) => true,
            Some(Step::Expr(each)) => has_all_children(each),
            _ => false,
        },
        Expr::Combine(SetOp::Union, a, b) => has_all_children(a) || has_all_children(b),
        Expr::Sequence(members) => members.iter().any(has_all_children),
        _ => false,
    }
}

fn is_list_of_paths(expr: &Expr) -> bool {
    match expr {
        Expr::Combine(SetOp::Union, a, b) => is_list_of_paths(a) && is_list_of_paths(b),
        Expr::Sequence(members) => members.iter().all(is_list_of_paths),
        _ => matches!(expr, Expr::Path(_)),
    }
}

fn nothing() -> Expr {
    Expr::Sequence(Vec::new())
}

fn path(start: Expr, steps: impl IntoIterator<Item = Step>) -> Expr {
    Expr::Path(Box::new(Path { start, steps: steps.into_iter().collect() }))
}

fn step(axis: Axis, test: NodeTest) -> Step {
    Step::Axis { axis, test, predicates: Vec::new() }
}

fn union(a: Expr, b: Expr) -> Expr {
    Expr::Combine(SetOp::Union, Box::new(a), Box::new(b))
}

/// The number of a context item. Each predicate and step has another.
type Focus = usize;
const DOCUMENT: Focus = 0;

struct Definition {
    value: Expr,
    focus: Focus,
    is_let: bool,
}

/// Builds the guards of one query. Its methods return `None` if the guards become too large.
struct Guards {
    definitions: BTreeMap<Slot, Definition>,
    focus_count: Focus,
    /// The number of variables, with those that guards bind.
    slots: Slot,
    expressions_left: usize,
}

/// The facts about one call that its guard depends on.
struct Redaction<'e> {
    originals: &'e Expr,
    focus: Focus,
    /// Namespaces that the document uses if there is anything to copy.
    used_namespaces: Vec<Box<str>>,
}

impl Guards {
    /// `is_result` says whether the nodes of the expression go into the query's result whole.
    fn add_all(&mut self, expr: &mut Expr, focus: Focus, is_result: bool) -> Option<()> {
        if let Expr::Flwor(flwor) = expr {
            for clause in &flwor.clauses {
                if let Clause::For { slot, sequence: value, .. } | Clause::Let { slot, value } = clause
                    && !matches!(value, Expr::Element(_))
                {
                    let is_let = matches!(clause, Clause::Let { .. });
                    let value = self.copy(value)?;
                    self.definitions.insert(*slot, Definition { value, focus, is_let });
                } else if let Clause::GroupBy(grouping) = clause {
                    for (slot, before) in &grouping.others {
                        self.keep_definition(*slot, before)?;
                    }
                }
            }
        }
        let results: BTreeSet<*const Expr> =
            if is_result { passed_on(expr).into_iter().map(std::ptr::from_ref).collect() } else { BTreeSet::new() };
        for (operand, has_own_focus) in expr.operands() {
            self.focus_count += usize::from(has_own_focus);
            let is_result = results.contains(&std::ptr::from_ref(operand));
            self.add_all(operand, if has_own_focus { self.focus_count } else { focus }, is_result)?;
        }
        if is_result {
            self.guard_except(expr, focus)?;
        }
        if let Expr::Call(Function::Without, arguments) = expr
            && let [originals, parts] = &arguments[..]
        {
            let redaction = Redaction { originals, focus, used_namespaces: self.namespaces_of(originals) };
            let mut guard = self.copy(parts)?;
            self.loosen(&mut guard, &redaction, Some(focus), 0)?;
            self.add_starts(&mut guard, &redaction)?;
            if guard != *parts {
                self.renumber(&mut guard, &mut BTreeMap::new());
                arguments.push(guard);
            }
        }
        Some(())
    }

    fn guard_except(&mut self, expr: &mut Expr, focus: Focus) -> Option<()> {
        let Expr::Combine(SetOp::Except, children, removed) = &*expr else { return Some(()) };
        if !has_all_children(children) || !is_list_of_paths(removed) {
            return Some(());
        }
        let redaction = Redaction { originals: children, focus, used_namespaces: self.namespaces_of(children) };
        let mut named = self.copy(removed)?;
        self.loosen(&mut named, &redaction, Some(focus), 0)?;
        let kept = path(self.copy(expr)?, [step(Axis::DescendantOrSelf, NodeTest::Node)]);
        let mut stays =
            Expr::Call(Function::Exists, vec![Expr::Combine(SetOp::Intersect, Box::new(kept), Box::new(named))]);
        self.renumber(&mut stays, &mut BTreeMap::new());
        let except = std::mem::replace(expr, nothing());
        *expr = Expr::If(Box::new(stays), Box::new(failure(NESTED_IN_EXCEPT)), Box::new(except));
        Some(())
    }

    /// `group by` binds each variable again. One that is equal in all tuples still has the nodes of its definition.
    fn keep_definition(&mut self, slot: Slot, before: &Expr) -> Option<()> {
        if let Expr::Variable(before) = before
            && let Some(Definition { value, focus, is_let: true }) = self.definitions.get(before)
        {
            let mut variables = BTreeSet::new();
            value.add_variables(&mut variables);
            if variables.is_empty() {
                self.expressions_left = self.expressions_left.checked_sub(size(value))?;
                self.definitions.insert(slot, Definition { value: value.clone(), focus: *focus, is_let: true });
            }
        }
        Some(())
    }

    fn copy(&mut self, expr: &Expr) -> Option<Expr> {
        self.expressions_left = self.expressions_left.checked_sub(size(expr))?;
        Some(expr.unguarded().into_owned())
    }

    /// The namespaces of the names on the way to the nodes of an expression.
    fn namespaces_of<'e>(&'e self, mut expr: &'e Expr) -> Vec<Box<str>> {
        let mut found = Vec::new();
        loop {
            expr = match expr {
                Expr::Path(path) => {
                    found.extend(path.steps.iter().filter_map(|step| match step {
                        Step::Axis { test: NodeTest::Name(name), .. } => Some(name.uri.clone()),
                        _ => None,
                    }));
                    &path.start
                }
                Expr::Filter(items, _) => items,
                Expr::Variable(slot) if self.definitions.contains_key(slot) => &self.definitions[slot].value,
                _ => return found,
            };
        }
    }

    /// Lets the names in an expression and in its `let` variables match in every namespace. `focus` is `None` within the
    /// expression's own predicates and steps.
    fn loosen(&mut self, expr: &mut Expr, redaction: &Redaction<'_>, focus: Option<Focus>, depth: usize) -> Option<()> {
        if let Expr::Variable(slot) = *expr {
            let Some(definition) = self.definitions.get(&slot).filter(|definition| definition.is_let) else {
                return Some(());
            };
            let is_elsewhere = Some(definition.focus) != focus && definition.value.uses_focus();
            if is_elsewhere && definition.focus != DOCUMENT {
                return Some(());
            }
            self.expressions_left = self.expressions_left.checked_sub(size(&definition.value))?;
            *expr = definition.value.clone();
            if is_elsewhere {
                at_document(expr);
            }
            return (depth < MAX_INLINED_DEPTH).then(|| self.loosen(expr, redaction, focus, depth + 1))?;
        }
        for (operand, has_own_focus) in expr.operands() {
            self.loosen(operand, redaction, focus.filter(|_| !has_own_focus), depth)?;
        }
        if let Expr::Path(path) = expr {
            path.steps.iter_mut().for_each(|step| loosen_test(step, &redaction.used_namespaces));
        }
        Some(())
    }

    /// Adds the nodes that the paths among the parts would select from the start that they probably mean.
    fn add_starts(&mut self, parts: &mut Expr, redaction: &Redaction<'_>) -> Option<()> {
        let own = match parts {
            Expr::Combine(SetOp::Union, a, b) | Expr::If(_, a, b) => {
                self.add_starts(a, redaction)?;
                return self.add_starts(b, redaction);
            }
            Expr::Sequence(members) => return members.iter_mut().try_for_each(|each| self.add_starts(each, redaction)),
            Expr::Filter(items, _) | Expr::Combine(_, items, _) => return self.add_starts(items, redaction),
            Expr::Flwor(flwor) => {
                return flwor.clauses.iter_mut().try_for_each(|clause| match clause {
                    Clause::For { sequence, .. } => self.add_starts(sequence, redaction),
                    _ => Some(()),
                });
            }
            Expr::Path(own) => own,
            _ => return Some(()),
        };
        let others = self.other_starts(own, redaction)?;
        self.add_starts(&mut own.start, redaction)?;
        *parts = others.into_iter().fold(std::mem::replace(parts, nothing()), union);
        Some(())
    }

    fn other_starts(&mut self, own: &Path, redaction: &Redaction<'_>) -> Option<Vec<Expr>> {
        let is_at_document = own.start == Expr::Root || (own.start == Expr::Context && redaction.focus == DOCUMENT);
        let first = match &own.steps[0] {
            Step::Axis { axis: axis @ (Axis::Child | Axis::Attribute), test, .. } => Some((*axis, test)),
            Step::Axis { .. } if is_at_document => return Some(Vec::new()),
            _ => None,
        };
        let unless = |found: Expr, other: Expr| Expr::If(Box::new(found), Box::new(nothing()), Box::new(other));
        let named = first.filter(|(_, test)| matches!(test, NodeTest::Local(_) | NodeTest::Name(_)));
        let mut others = Vec::new();
        if let Some((axis, test)) = named {
            let first_nodes = || path(own.start.clone(), [step(axis, test.clone())]);
            if is_at_document {
                // A path that cannot begin at the document is tried at every depth.
                let steps = std::iter::once(any_descendant()).chain(own.steps.iter().cloned());
                return Some(vec![unless(first_nodes(), path(Expr::Root, steps))]);
            }
            // The first step may name the node at which the path starts.
            if axis == Axis::Child && own.steps.len() > 1 && matches!(own.start, Expr::Context | Expr::Variable(_)) {
                let mut steps = own.steps.clone();
                if let Step::Axis { axis, .. } = &mut steps[0] {
                    *axis = Axis::SelfAxis;
                }
                others.push(unless(first_nodes(), path(own.start.clone(), steps)));
            }
        }
        // A relative path may be meant to start at the copied nodes.
        if own.start == Expr::Context && !matches!(redaction.originals, Expr::Context | Expr::Root) {
            let from_originals = path(self.copy(redaction.originals)?, own.steps.iter().cloned());
            let may_be_meant = is_at_document && first == Some((Axis::Child, &NodeTest::Any));
            others.push(if may_be_meant {
                unless(Expr::Path(Box::new(own.clone())), from_originals)
            } else {
                from_originals
            });
        }
        Some(others)
    }

    /// Gives new slots to the variables that a guard binds.
    fn renumber(&mut self, expr: &mut Expr, renamed: &mut BTreeMap<Slot, Slot>) {
        let bound: Vec<&mut Slot> = match expr {
            Expr::Variable(slot) => return *slot = renamed.get(slot).copied().unwrap_or(*slot),
            Expr::Quantified { bindings, .. } => bindings.iter_mut().map(|(slot, _)| slot).collect(),
            Expr::Flwor(flwor) => flwor.clauses.iter_mut().flat_map(bound_slots).collect(),
            _ => Vec::new(),
        };
        for slot in bound {
            renamed.insert(std::mem::replace(slot, self.slots), self.slots);
            self.slots += 1;
        }
        expr.operands().into_iter().for_each(|(operand, _)| self.renumber(operand, renamed));
    }
}

fn bound_slots(clause: &mut Clause) -> Vec<&mut Slot> {
    match clause {
        Clause::For { slot, position, .. } => std::iter::once(slot).chain(position).collect(),
        Clause::Let { slot, .. } => vec![slot],
        Clause::GroupBy(grouping) => {
            grouping.keys.iter_mut().chain(&mut grouping.others).map(|(slot, _)| slot).collect()
        }
        Clause::Where(_) | Clause::OrderBy(_) => Vec::new(),
    }
}

/// Lets a name match in every namespace. A name with a namespace stays exact in a document that uses that namespace.
fn loosen_test(own: &mut Step, used_namespaces: &[Box<str>]) {
    let Step::Axis { axis, test, predicates } = own else { return };
    let is_attribute = *axis == Axis::Attribute;
    let name = match test {
        NodeTest::Name(name) => name.clone(),
        NodeTest::Element(Some(name)) if !is_attribute => name.clone(),
        NodeTest::Attribute(Some(name)) if is_attribute => name.clone(),
        _ => return,
    };
    if !name.uri.is_empty() {
        if used_namespaces.contains(&name.uri) {
            return;
        }
        predicates.insert(0, is_named_or_unused(&name, is_attribute));
    }
    *test = NodeTest::Local(name.local);
}

/// `self::p:name or not(//p:* | //@p:*)`
fn is_named_or_unused(name: &Name, is_attribute: bool) -> Expr {
    let test = if is_attribute { NodeTest::Attribute(Some(name.clone())) } else { NodeTest::Name(name.clone()) };
    let is_named = path(Expr::Context, [step(Axis::SelfAxis, test)]);
    let users = |axis| path(Expr::Root, [any_descendant(), step(axis, NodeTest::Namespace(name.uri.clone()))]);
    let is_unused = Expr::Call(Function::Not, vec![union(users(Axis::Child), users(Axis::Attribute))]);
    Expr::Or(Box::new(is_named), Box::new(is_unused))
}
