//! What a transformation needs of documents.
//!
//! Each expression has routes to the nodes that its value may hold. Nodes that a query finds are noted; where it reads or
//! gives out their text, all that is in them is noted, too. Routes may lead to more nodes than the query's paths, never
//! to fewer: conditions are left out, and of parents and siblings only names are known.

use super::routes::{Route, Test, Way, condition_line};
use crate::evaluate::{conditions_of, is_condition};
use crate::item_filter;
use sardonyx_query::ir::cells::Axis;
use sardonyx_query::ir::display::texts;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Flwor, Function, Module, NodeTest, Path, Slot, Step, TypeOp};
use sardonyx_query::syntax::xquery::calls::{passes_on, reads_focus};
use std::collections::{BTreeMap, BTreeSet};

/// Who needs more than so many lines, or has longer routes or more of them in one value, gets whole documents.
const MOST_LINES: usize = 200;
const MOST_STEPS: usize = 40;
const MOST_ROUTES: usize = 40;
/// Longer conditions of items are left out.
const MOST_CONDITION_BYTES: usize = 1000;

/// What a transformation needs, as lines; `None` if that is everything.
pub fn needs(module: &Module) -> Option<Vec<String>> {
    let mut finder = Finder {
        slots: vec![Nodes::new(); module.slots as usize],
        noted: BTreeMap::new(),
        conditions: BTreeSet::new(),
        is_focused: false,
    };
    let result = finder.value(&module.body, &Nodes::from([Route::default()])).ok()?;
    finder.note_whole(&result).ok()?;
    let lines = finder.noted.iter().map(|(route, is_whole)| route.written() + if *is_whole { "#" } else { "" });
    Some(lines.chain(finder.conditions).collect())
}

/// Routes to the nodes that a value may hold. Values that are no nodes have none.
type Nodes = BTreeSet<Route>;

/// The query needs whole documents.
struct Everything;

type Found<T> = Result<T, Everything>;

struct Finder {
    slots: Vec<Nodes>,
    /// Nodes that are needed, and whether all is that is in them.
    noted: BTreeMap<Route, bool>,
    conditions: BTreeSet<String>,
    /// Whether the context item is one that the query chose, and so perhaps not the document.
    is_focused: bool,
}

impl Finder {
    fn note_as(&mut self, nodes: &Nodes, is_whole: bool) -> Found<()> {
        for route in nodes.iter().filter(|route| !route.steps.is_empty()) {
            *self.noted.entry(route.clone()).or_default() |= is_whole && route.may_hold();
        }
        if self.noted.len() > MOST_LINES { Err(Everything) } else { Ok(()) }
    }

    /// Notes that nodes have to be there.
    fn note(&mut self, nodes: &Nodes) -> Found<()> {
        self.note_as(nodes, false)
    }

    /// Notes nodes whose text is read, or that are given out.
    fn note_whole(&mut self, nodes: &Nodes) -> Found<()> {
        let is_document = |route: &Route| match &route.steps[..] {
            [] => true,
            [only] => only.way == Way::Child && route.may_hold(),
            _ => false,
        };
        if nodes.iter().any(is_document) { Err(Everything) } else { self.note_as(nodes, true) }
    }

    /// The nodes of an expression's value, which are noted.
    fn value(&mut self, expr: &Expr, focus: &Nodes) -> Found<Nodes> {
        match expr {
            Expr::Literal(_) | Expr::Comment(_) | Expr::ProcessingInstruction(..) => {}
            Expr::Root => return Ok(Nodes::from([Route::default()])),
            Expr::Context => return Ok(focus.clone()),
            Expr::Variable(slot) => return Ok(self.slots[*slot as usize].clone()),
            Expr::Sequence(members) => {
                let mut all = Nodes::new();
                for member in members {
                    all.extend(self.value(member, focus)?);
                }
                return Ok(all);
            }
            Expr::Combine(_, a, b) => {
                let mut both = self.value(a, focus)?;
                both.extend(self.value(b, focus)?);
                return Ok(both);
            }
            Expr::If(condition, yes, no) => {
                self.value(condition, focus)?;
                let mut both = self.value(yes, focus)?;
                both.extend(self.value(no, focus)?);
                return Ok(both);
            }
            Expr::Switch(switch) => {
                self.text(&switch.operand, focus)?;
                let mut all = self.value(&switch.default, focus)?;
                for (values, result) in &switch.cases {
                    values.iter().try_for_each(|value| self.text(value, focus))?;
                    all.extend(self.value(result, focus)?);
                }
                return Ok(all);
            }
            Expr::Flwor(flwor) => return self.flwor(flwor, focus),
            Expr::Path(path) => {
                let nodes = self.path(path, 0, focus)?;
                self.note(&nodes)?;
                return Ok(nodes);
            }
            Expr::Filter(primary, predicates) => {
                let nodes = self.value(primary, focus)?;
                for predicate in predicates {
                    self.focused(predicate, &nodes)?;
                }
                return Ok(nodes);
            }
            Expr::Map(items, each) => {
                let nodes = self.value(items, focus)?;
                return self.focused(each, &nodes);
            }
            Expr::Typed(TypeOp::Treat, operand, _) => return self.value(operand, focus),
            Expr::Typed(TypeOp::InstanceOf, operand, _) => {
                self.value(operand, focus)?;
            }
            Expr::Typed(TypeOp::Cast | TypeOp::Castable, operand, _) => self.text(operand, focus)?,
            Expr::Quantified { bindings, satisfies, .. } => {
                for (slot, sequence) in bindings {
                    self.slots[*slot as usize] = self.value(sequence, focus)?;
                }
                self.value(satisfies, focus)?;
            }
            Expr::Or(a, b) | Expr::And(a, b) => {
                self.value(a, focus)?;
                self.value(b, focus)?;
            }
            Expr::Compare(comparison, a, b) => {
                use sardonyx_query::syntax::xquery::ast::Comparison::{After, Before, Same};
                for operand in [a, b] {
                    let nodes = self.value(operand, focus)?;
                    if !matches!(comparison, Same | Before | After) {
                        self.note_whole(&nodes)?;
                    }
                }
            }
            Expr::Arithmetic(_, a, b) | Expr::Range(a, b) => {
                self.text(a, focus)?;
                self.text(b, focus)?;
            }
            Expr::Negate(_) | Expr::Element(_) | Expr::ComputedAttribute(..) | Expr::ComputedText(_) => {
                expr.operands_ref().into_iter().try_for_each(|(operand, _)| self.text(operand, focus))?;
            }
            Expr::Call(function, arguments) => return self.call(*function, arguments, focus),
        }
        Ok(Nodes::new())
    }

    /// The same with a context item of its own.
    fn focused(&mut self, expr: &Expr, focus: &Nodes) -> Found<Nodes> {
        let around = std::mem::replace(&mut self.is_focused, true);
        let nodes = self.value(expr, focus);
        self.is_focused = around;
        nodes
    }

    /// Notes an expression whose nodes are read or copied.
    fn text(&mut self, expr: &Expr, focus: &Nodes) -> Found<()> {
        let nodes = self.value(expr, focus)?;
        self.note_whole(&nodes)
    }

    fn call(&mut self, function: Function, arguments: &[Expr], focus: &Nodes) -> Found<Nodes> {
        match function {
            _ if function.arity() == (0, 0) => {}
            // They read attributes that no path leads to.
            Function::Id | Function::Lang => return Err(Everything),
            Function::Boolean
            | Function::Not
            | Function::Count
            | Function::Empty
            | Function::Exists
            | Function::Name
            | Function::LocalName
            | Function::NamespaceUri => {
                for argument in arguments {
                    self.value(argument, focus)?;
                }
            }
            Function::Root => {
                // Without a node there is none above it.
                for argument in arguments {
                    self.value(argument, focus)?;
                }
                return Ok(Nodes::from([Route::default()]));
            }
            _ if reads_focus(function, arguments.len()) => self.note_whole(focus)?,
            // All others read the texts of what they do not return.
            _ => {
                let mut returned = Nodes::new();
                for (at, argument) in arguments.iter().enumerate() {
                    if passes_on(function, at) {
                        returned.extend(self.value(argument, focus)?);
                    } else {
                        self.text(argument, focus)?;
                    }
                }
                return Ok(returned);
            }
        }
        Ok(Nodes::new())
    }

    /// The nodes of a path, of whose last step the last `left` predicates are not looked at. They are not noted yet.
    fn path(&mut self, path: &Path, left: usize, focus: &Nodes) -> Found<Nodes> {
        let mut nodes = self.value(&path.start, focus)?;
        let mut steps = path.steps.iter().peekable();
        let mut is_below = false;
        while let Some(step) = steps.next() {
            match step {
                Step::Axis { axis: Axis::DescendantOrSelf, test: NodeTest::Node, predicates }
                    if predicates.is_empty() && matches!(steps.peek(), Some(Step::Axis { axis: Axis::Child, .. })) =>
                {
                    is_below = true;
                }
                Step::Axis { axis, test, predicates } => {
                    let axis = if std::mem::take(&mut is_below) { Axis::Descendant } else { *axis };
                    nodes = self.step(&nodes, axis, test)?;
                    let count = predicates.len() - if steps.peek().is_none() { left } else { 0 };
                    self.predicates(&mut nodes, &predicates[..count])?;
                }
                Step::Expr(expr) => {
                    self.note(&nodes)?;
                    nodes = self.focused(expr, &nodes)?;
                }
            }
        }
        Ok(nodes)
    }

    fn predicates(&mut self, nodes: &mut Nodes, predicates: &[Expr]) -> Found<()> {
        let Some(first) = predicates.first() else { return Ok(()) };
        if predicates.iter().all(is_condition) {
            // Another one may fail before a later one is false.
            self.mark(nodes, std::slice::from_ref(first), None);
        }
        self.note(nodes)?;
        for predicate in predicates {
            self.focused(predicate, nodes)?;
        }
        Ok(())
    }

    fn step(&mut self, nodes: &Nodes, axis: Axis, test: &NodeTest) -> Found<Nodes> {
        let is_down =
            matches!(axis, Axis::Attribute | Axis::Child | Axis::Descendant | Axis::DescendantOrSelf | Axis::SelfAxis);
        if !is_down {
            // Nodes that only lead down are there if those are that they lead to; these have to be there themselves.
            self.note(nodes)?;
        }
        let wanted = test_of(axis, test);
        let mut found = Nodes::new();
        for route in nodes {
            let mut add = |route: &Route, way| {
                if let Some(test) = wanted.clone().filter(|_| route.may_hold()) {
                    found.insert(route.with(way, test));
                }
            };
            match axis {
                Axis::Attribute => add(route, Way::Attribute),
                Axis::Child => add(route, Way::Child),
                Axis::Descendant => add(route, Way::Descendant),
                Axis::DescendantOrSelf => {
                    add(route, Way::Descendant);
                    found.insert(route.clone());
                }
                Axis::SelfAxis => {
                    found.insert(route.clone());
                }
                Axis::Parent => found.extend(route.parents()),
                Axis::Ancestor | Axis::AncestorOrSelf => {
                    if axis == Axis::AncestorOrSelf {
                        found.insert(route.clone());
                    }
                    let mut open = route.parents();
                    while let Some(above) = open.pop() {
                        if found.insert(above.clone()) {
                            open.extend(above.parents());
                        }
                    }
                }
                Axis::FollowingSibling | Axis::PrecedingSibling => {
                    route.parents().iter().for_each(|above| add(above, Way::Child));
                }
                Axis::Following | Axis::Preceding => add(&Route::default(), Way::Descendant),
                Axis::Namespace => return Err(Everything),
            }
        }
        let is_long = |route: &Route| route.steps.len() > MOST_STEPS;
        if found.len() > MOST_ROUTES || found.iter().any(is_long) { Err(Everything) } else { Ok(found) }
    }

    fn flwor(&mut self, flwor: &Flwor, focus: &Nodes) -> Found<Nodes> {
        for (number, clause) in flwor.clauses.iter().enumerate() {
            match clause {
                Clause::For { slot, position: None, sequence: sequence @ Expr::Path(path) } => {
                    let conditions = conditions_of(sequence);
                    let mut nodes = self.path(path, conditions.len(), focus)?;
                    let rest = (!self.is_focused).then_some((*slot, &flwor.clauses[number + 1..]));
                    self.mark(&mut nodes, conditions, rest);
                    self.note(&nodes)?;
                    for condition in conditions {
                        self.focused(condition, &nodes)?;
                    }
                    self.slots[*slot as usize] = nodes;
                }
                Clause::For { slot, sequence: value, .. } | Clause::Let { slot, value } => {
                    self.slots[*slot as usize] = self.value(value, focus)?;
                }
                Clause::Where(condition) => {
                    self.value(condition, focus)?;
                }
                Clause::OrderBy(keys) => {
                    for key in keys {
                        self.text(&key.key, focus)?;
                    }
                }
                Clause::GroupBy(grouping) => {
                    grouping.keys.iter().try_for_each(|(_, key)| self.text(key, focus))?;
                    for (slot, before) in &grouping.others {
                        self.slots[*slot as usize] = self.value(before, focus)?;
                    }
                }
            }
        }
        self.value(&flwor.result, focus)
    }

    /// Makes items of nodes that are of use only where conditions hold, if that can be said in a filter.
    fn mark(&mut self, nodes: &mut Nodes, conditions: &[Expr], rest: Option<(Slot, &[Clause])>) {
        if nodes.iter().all(|route| route.item > 0) {
            return;
        }
        let mut symbols = Symbols::default();
        let Some(filter) = item_filter(conditions, rest, &mut symbols) else { return };
        let Some((texts, uris)) = texts(&[(filter.query(), &filter.constants)], &symbols) else { return };
        let prefixes: Vec<String> = (1..=uris.len()).map(|number| format!("n{number}")).collect();
        let namespaces: Vec<(&str, &str)> =
            prefixes.iter().map(String::as_str).zip(uris.iter().map(String::as_str)).collect();
        let context = StaticContext { namespaces: &namespaces, ..StaticContext::default() };
        let can_be_read = Parser::default().parse(&texts[0], &context, &mut Symbols::default()).is_ok();
        if !can_be_read || texts[0].len() > MOST_CONDITION_BYTES {
            return;
        }
        *nodes = std::mem::take(nodes)
            .into_iter()
            .map(|mut route| {
                if route.item == 0 && !route.steps.is_empty() {
                    route.item = route.steps.len();
                    self.conditions.insert(condition_line(&route, &texts[0], &uris));
                }
                route
            })
            .collect();
    }
}

/// What a step down asks of nodes; `None` if there are none.
fn test_of(axis: Axis, test: &NodeTest) -> Option<Test> {
    let name =
        |uri: Option<&str>, local: Option<&str>| Test::Name { uri: uri.map(Into::into), local: local.map(Into::into) };
    let is_attribute = axis == Axis::Attribute;
    Some(match test {
        NodeTest::Node if is_attribute => Test::ANY,
        NodeTest::Any => Test::ANY,
        NodeTest::Name(wanted) => name(Some(&wanted.uri), Some(&wanted.local)),
        NodeTest::Namespace(uri) => name(Some(uri), None),
        NodeTest::Local(local) => name(None, Some(local)),
        NodeTest::Attribute(wanted) if is_attribute => {
            wanted.as_ref().map_or(Test::ANY, |wanted| name(Some(&wanted.uri), Some(&wanted.local)))
        }
        _ if is_attribute => return None,
        NodeTest::Element(wanted) => {
            wanted.as_ref().map_or(Test::ANY, |wanted| name(Some(&wanted.uri), Some(&wanted.local)))
        }
        NodeTest::Node => Test::Node,
        NodeTest::Text => Test::Text,
        NodeTest::Comment => Test::Comment,
        NodeTest::ProcessingInstruction(_) => Test::Instruction,
        NodeTest::Attribute(_) | NodeTest::Document => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};

    fn lines(query: &str) -> Option<Vec<String>> {
        let context = StaticContext { namespaces: &[("p", "urn:p")], ..StaticContext::default() };
        needs(&parse(query, &context).unwrap())
    }

    #[test]
    fn what_queries_need() {
        let cases: &[(&str, &[&str])] = &[
            ("<n>{count(/a/b)}</n>", &["/a/b"]),
            ("<n>{/a/p:b/@k, /a//c/text()}</n>", &["/a//c/text()", "/a/{urn:p}b/@k"]),
            ("for $x in /a/b return <r>{$x/c}</r>", &["/a/b", "/a/b/c#"]),
            ("for $x in /a/b return $x/../d", &["/a/b", "/a/d#"]),
            ("for $x in /a/b[2] return $x/@k", &["/a/b", "/a/b/@k"]),
            ("/a/b[3]/c", &["/a/b", "/a/b/c#"]),
            (
                "for $x in /a/b where $x/@k = 'x' return <r>{$x/c}</r>",
                &["/a/b?", "/a/b?/@k", "/a/b?/c#", "/a/b?\t@k = \"x\""],
            ),
            ("/a/b[p:c = 'x']/d", &["/a/b?", "/a/b?/d#", "/a/b?/{urn:p}c#", "/a/b?\tn1:c = \"x\"\turn:p"]),
            ("for $x at $i in /a/b where $x/@k = 'x' return $i", &["/a/b", "/a/b/@k"]),
        ];
        for (query, expected) in cases {
            let mut expected: Vec<String> = expected.iter().map(|line| (*line).to_owned()).collect();
            let mut found = lines(query).unwrap_or_else(|| vec!["everything".to_owned()]);
            expected.sort();
            found.sort();
            assert_eq!(found, expected, "{query}");
        }
        for query in ["/", "/a", "string(/a)", "/*[b]", "<r>{/a/b/..}</r>", "string()"] {
            assert_eq!(lines(query), None, "{query}");
        }
    }
}
