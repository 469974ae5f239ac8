//! Finds the projection paths of a query by abstract interpretation.
//!
//! The abstract value of an expression is a set of paths that covers all nodes that the expression may return. Nodes
//! that the query selects must be kept. If the query reads their text or copies them, their subtrees must be kept too.
//! The paths may cover too many nodes but never too few: they have no predicates, and know parents and siblings only by
//! name.

use super::paths::{ProjectionAxis, ProjectionPath, ProjectionTest, condition_line};
use crate::analysis::selecting::{binding_predicates, is_non_positional};
use crate::filters::item_filter;
use sardonyx_query::ir::cells::Axis;
use sardonyx_query::ir::display::texts;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use sardonyx_query::syntax::xquery::ast::{
    Clause, Expr, Flwor, Function, Module, NodeTest, Path, SetOp, Slot, Step, TypeOp,
};
use sardonyx_query::syntax::xquery::calls::{passes_on, reads_focus};
use std::collections::{BTreeMap, BTreeSet};

/// A query that exceeds this limit, [`MAX_STEPS`] or [`MAX_PATHS_PER_VALUE`] receives whole documents.
const MAX_LINES: usize = 200;
const MAX_STEPS: usize = 40;
const MAX_PATHS_PER_VALUE: usize = 40;
/// A longer item condition is omitted, so that all its items are kept.
const MAX_CONDITION_BYTES: usize = 1000;

/// Returns the projection lines of a query, or `None` if the query needs the whole document.
pub fn needs(module: &Module) -> Option<Vec<String>> {
    let collector = PathCollector::of(module, &[]).ok()?;
    let lines = collector
        .required
        .iter()
        .map(|(projection_path, keeps_subtree)| projection_path.to_line() + if *keeps_subtree { "#" } else { "" });
    Some(lines.chain(collector.conditions).collect())
}

/// Returns the paths that a query requires, each with whether its subtrees are needed. Its first variables are bound
/// outside it, to nodes of the paths `bound`.
pub(super) fn required_paths(module: &Module, bound: &[ProjectionPath]) -> Option<BTreeMap<ProjectionPath, bool>> {
    PathCollector::of(module, bound).ok().map(|collector| collector.required)
}

/// Paths that cover the nodes of a value. The set is empty for atomic values and constructed nodes.
type PathSet = BTreeSet<ProjectionPath>;

struct NeedsWholeDocument;

type Analysis<T> = Result<T, NeedsWholeDocument>;

/// Accumulates the paths and item conditions of one query. `variables` has the abstract value of each slot.
struct PathCollector {
    variables: Vec<PathSet>,
    /// The paths to keep, each with whether its subtrees are needed.
    required: BTreeMap<ProjectionPath, bool>,
    conditions: BTreeSet<String>,
    /// Whether a predicate or step has changed the context item, which otherwise is the document.
    is_focused: bool,
}

impl PathCollector {
    fn of(module: &Module, bound: &[ProjectionPath]) -> Analysis<PathCollector> {
        let mut variables = Vec::from_iter(bound.iter().map(|path| PathSet::from([path.clone()])));
        variables.resize(module.slots as usize, PathSet::new());
        let mut collector =
            PathCollector { variables, required: BTreeMap::new(), conditions: BTreeSet::new(), is_focused: false };
        let result = collector.analyze(&module.body, &PathSet::from([ProjectionPath::default()]))?;
        collector.require_subtrees(&result)?;
        Ok(collector)
    }

    fn require(&mut self, nodes: &PathSet, keeps_subtree: bool) -> Analysis<()> {
        for projection_path in nodes.iter().filter(|projection_path| !projection_path.steps.is_empty()) {
            *self.required.entry(projection_path.clone()).or_default() |=
                keeps_subtree && projection_path.may_have_children();
        }
        if self.required.len() > MAX_LINES { Err(NeedsWholeDocument) } else { Ok(()) }
    }

    fn require_nodes(&mut self, nodes: &PathSet) -> Analysis<()> {
        self.require(nodes, false)
    }

    /// Keeps nodes with all their content. For the document or its root element, that leaves nothing to remove.
    fn require_subtrees(&mut self, nodes: &PathSet) -> Analysis<()> {
        let is_document = |projection_path: &ProjectionPath| match &projection_path.steps[..] {
            [] => true,
            [only] => only.axis == ProjectionAxis::Child && projection_path.may_have_children(),
            _ => false,
        };
        if nodes.iter().any(is_document) { Err(NeedsWholeDocument) } else { self.require(nodes, true) }
    }

    /// Records the nodes that an expression needs, and returns the paths of its value. `focus` covers the context item.
    fn analyze(&mut self, expr: &Expr, focus: &PathSet) -> Analysis<PathSet> {
        match expr {
            Expr::Literal(_) | Expr::Comment(_) | Expr::ProcessingInstruction(..) => {}
            Expr::Root => return Ok(PathSet::from([ProjectionPath::default()])),
            Expr::Context => return Ok(focus.clone()),
            Expr::Variable(slot) => return Ok(self.variables[*slot as usize].clone()),
            Expr::Sequence(members) => {
                let mut paths = PathSet::new();
                for member in members {
                    paths.extend(self.analyze(member, focus)?);
                }
                return Ok(paths);
            }
            Expr::Combine(_, a, b) => {
                let mut union = self.analyze(a, focus)?;
                union.extend(self.analyze(b, focus)?);
                return Ok(union);
            }
            Expr::If(condition, then_branch, else_branch) => {
                self.analyze(condition, focus)?;
                let mut union = self.analyze(then_branch, focus)?;
                union.extend(self.analyze(else_branch, focus)?);
                return Ok(union);
            }
            Expr::Switch(switch) => {
                self.analyze_content(&switch.operand, focus)?;
                let mut paths = self.analyze(&switch.default, focus)?;
                for (values, result) in &switch.cases {
                    values.iter().try_for_each(|value| self.analyze_content(value, focus))?;
                    paths.extend(self.analyze(result, focus)?);
                }
                return Ok(paths);
            }
            Expr::Flwor(flwor) => return self.analyze_flwor(flwor, focus),
            Expr::Path(path) => {
                let nodes = self.analyze_path(path, 0, focus)?;
                self.require_nodes(&nodes)?;
                return Ok(nodes);
            }
            Expr::Filter(primary, predicates) => {
                let nodes = self.analyze(primary, focus)?;
                for predicate in predicates {
                    self.analyze_in_focus(predicate, &nodes)?;
                }
                return Ok(nodes);
            }
            Expr::Map(items, mapping) => {
                let nodes = self.analyze(items, focus)?;
                return self.analyze_in_focus(mapping, &nodes);
            }
            Expr::Typed(TypeOp::Treat, operand, _) => return self.analyze(operand, focus),
            Expr::Typed(TypeOp::InstanceOf, operand, _) => {
                self.analyze(operand, focus)?;
            }
            Expr::Typed(TypeOp::Cast | TypeOp::Castable, operand, _) => self.analyze_content(operand, focus)?,
            Expr::Quantified { bindings, satisfies, .. } => {
                for (slot, sequence) in bindings {
                    self.variables[*slot as usize] = self.analyze(sequence, focus)?;
                }
                self.analyze(satisfies, focus)?;
            }
            Expr::Or(a, b) | Expr::And(a, b) => {
                self.analyze(a, focus)?;
                self.analyze(b, focus)?;
            }
            Expr::Compare(comparison, a, b) => {
                use sardonyx_query::syntax::xquery::ast::Comparison::{After, Before, Same};
                for operand in [a, b] {
                    let nodes = self.analyze(operand, focus)?;
                    if !matches!(comparison, Same | Before | After) {
                        self.require_subtrees(&nodes)?;
                    }
                }
            }
            Expr::Arithmetic(_, a, b) | Expr::Range(a, b) => {
                self.analyze_content(a, focus)?;
                self.analyze_content(b, focus)?;
            }
            Expr::Negate(_) | Expr::Element(_) | Expr::ComputedAttribute(..) | Expr::ComputedText(_) => {
                expr.operands_ref().into_iter().try_for_each(|(operand, _)| self.analyze_content(operand, focus))?;
            }
            Expr::Call(function, arguments) => return self.analyze_call(*function, arguments, focus),
        }
        Ok(PathSet::new())
    }

    fn analyze_in_focus(&mut self, expr: &Expr, focus: &PathSet) -> Analysis<PathSet> {
        let was_focused = std::mem::replace(&mut self.is_focused, true);
        let nodes = self.analyze(expr, focus);
        self.is_focused = was_focused;
        nodes
    }

    /// Analyses an expression whose nodes are atomised or copied.
    fn analyze_content(&mut self, expr: &Expr, focus: &PathSet) -> Analysis<()> {
        let nodes = self.analyze(expr, focus)?;
        self.require_subtrees(&nodes)
    }

    fn analyze_call(&mut self, function: Function, arguments: &[Expr], focus: &PathSet) -> Analysis<PathSet> {
        match function {
            _ if function.arity() == (0, 0) => {}
            Function::Boolean
            | Function::Not
            | Function::Count
            | Function::Empty
            | Function::Exists
            | Function::Name
            | Function::LocalName
            | Function::NamespaceUri => {
                for argument in arguments {
                    self.analyze(argument, focus)?;
                }
            }
            Function::Root => {
                // The argument must be kept, since the root of an empty sequence is empty.
                for argument in arguments {
                    self.analyze(argument, focus)?;
                }
                return Ok(PathSet::from([ProjectionPath::default()]));
            }
            Function::Without => {
                let originals = self.analyze(&arguments[0], focus)?;
                if originals.contains(&ProjectionPath::default()) {
                    return Err(NeedsWholeDocument);
                }
                // Even the root element gets a line, since only a query with lines can have steps, and a step that runs
                // this call removes nodes that no projection can.
                self.require(&originals, true)?;
                arguments[1..].iter().try_for_each(|parts| self.analyze_removed(parts, focus))?;
            }
            // Such a function, like `id` or `lang`, reads nodes that no path of the query names.
            _ if function.reads_surroundings() => return Err(NeedsWholeDocument),
            _ if reads_focus(function, arguments.len()) => self.require_subtrees(focus)?,
            // Other functions read the text of every argument that they do not pass through.
            _ => {
                let mut returned = PathSet::new();
                for (index, argument) in arguments.iter().enumerate() {
                    if passes_on(function, index) {
                        returned.extend(self.analyze(argument, focus)?);
                    } else {
                        self.analyze_content(argument, focus)?;
                    }
                }
                return Ok(returned);
            }
        }
        Ok(PathSet::new())
    }

    /// Analyses the parts of `sx:without`, or its guard. Its nodes matter only inside the copied subtrees, which are kept
    /// anyway, so a path needs only the nodes that its predicates and its steps to other places read.
    fn analyze_removed(&mut self, removed: &Expr, focus: &PathSet) -> Analysis<()> {
        match removed {
            Expr::Path(path) => self.analyze_path(path, 0, focus).map(drop),
            Expr::Combine(SetOp::Union, a, b) => {
                self.analyze_removed(a, focus)?;
                self.analyze_removed(b, focus)
            }
            Expr::Sequence(members) => members.iter().try_for_each(|member| self.analyze_removed(member, focus)),
            Expr::If(condition, yes, no) => {
                self.analyze(condition, focus)?;
                [yes, no].into_iter().try_for_each(|branch| self.analyze_removed(branch, focus))
            }
            _ => self.analyze(removed, focus).map(drop),
        }
    }

    /// Analyses a path without the last `omitted_predicates` predicates of its last step. The caller must require the
    /// returned paths if it needs their nodes.
    fn analyze_path(&mut self, path: &Path, omitted_predicates: usize, focus: &PathSet) -> Analysis<PathSet> {
        let mut nodes = self.analyze(&path.start, focus)?;
        let mut steps = path.steps.iter().peekable();
        let mut after_double_slash = false;
        while let Some(step) = steps.next() {
            match step {
                Step::Axis { axis: Axis::DescendantOrSelf, test: NodeTest::Node, predicates }
                    if predicates.is_empty() && matches!(steps.peek(), Some(Step::Axis { axis: Axis::Child, .. })) =>
                {
                    after_double_slash = true;
                }
                Step::Axis { axis, test, predicates } => {
                    let axis = if std::mem::take(&mut after_double_slash) { Axis::Descendant } else { *axis };
                    nodes = self.analyze_step(&nodes, axis, test)?;
                    let count = predicates.len() - if steps.peek().is_none() { omitted_predicates } else { 0 };
                    self.analyze_predicates(&mut nodes, &predicates[..count])?;
                }
                Step::Expr(expr) => {
                    self.require_nodes(&nodes)?;
                    nodes = self.analyze_in_focus(expr, &nodes)?;
                }
            }
        }
        Ok(nodes)
    }

    fn analyze_predicates(&mut self, nodes: &mut PathSet, predicates: &[Expr]) -> Analysis<()> {
        let Some(first) = predicates.first() else { return Ok(()) };
        if predicates.iter().all(is_non_positional) {
            // Only the first predicate is used, since it may fail before a later predicate rejects the node.
            self.mark_items(nodes, std::slice::from_ref(first), None);
        }
        self.require_nodes(nodes)?;
        for predicate in predicates {
            self.analyze_in_focus(predicate, nodes)?;
        }
        Ok(())
    }

    fn analyze_step(&mut self, nodes: &PathSet, axis: Axis, test: &NodeTest) -> Analysis<PathSet> {
        let is_down =
            matches!(axis, Axis::Attribute | Axis::Child | Axis::Descendant | Axis::DescendantOrSelf | Axis::SelfAxis);
        if !is_down {
            // A downward step keeps its origin as an ancestor of its target. Other steps must keep the origin
            // explicitly.
            self.require_nodes(nodes)?;
        }
        let step_test = projection_test(axis, test);
        let mut reached = PathSet::new();
        for projection_path in nodes {
            let mut add = |projection_path: &ProjectionPath, step_axis| {
                if let Some(test) = step_test.clone().filter(|_| projection_path.may_have_children()) {
                    reached.insert(projection_path.with_step(step_axis, test));
                }
            };
            match axis {
                Axis::Attribute => add(projection_path, ProjectionAxis::Attribute),
                Axis::Child => add(projection_path, ProjectionAxis::Child),
                Axis::Descendant => add(projection_path, ProjectionAxis::Descendant),
                Axis::DescendantOrSelf => {
                    add(projection_path, ProjectionAxis::Descendant);
                    reached.insert(projection_path.clone());
                }
                Axis::SelfAxis => {
                    reached.insert(projection_path.clone());
                }
                Axis::Parent => reached.extend(projection_path.parents()),
                Axis::Ancestor | Axis::AncestorOrSelf => {
                    if axis == Axis::AncestorOrSelf {
                        reached.insert(projection_path.clone());
                    }
                    let mut pending = projection_path.parents();
                    while let Some(parent) = pending.pop() {
                        if reached.insert(parent.clone()) {
                            pending.extend(parent.parents());
                        }
                    }
                }
                Axis::FollowingSibling | Axis::PrecedingSibling => {
                    projection_path.parents().iter().for_each(|parent| add(parent, ProjectionAxis::Child));
                }
                Axis::Following | Axis::Preceding => add(&ProjectionPath::default(), ProjectionAxis::Descendant),
                Axis::Namespace => return Err(NeedsWholeDocument),
            }
        }
        let is_long = |projection_path: &ProjectionPath| projection_path.steps.len() > MAX_STEPS;
        if reached.len() > MAX_PATHS_PER_VALUE || reached.iter().any(is_long) {
            Err(NeedsWholeDocument)
        } else {
            Ok(reached)
        }
    }

    fn analyze_flwor(&mut self, flwor: &Flwor, focus: &PathSet) -> Analysis<PathSet> {
        for (number, clause) in flwor.clauses.iter().enumerate() {
            match clause {
                Clause::For { slot, position: None, sequence: sequence @ Expr::Path(path) } => {
                    let conditions = binding_predicates(sequence);
                    let mut nodes = self.analyze_path(path, conditions.len(), focus)?;
                    let loop_tail = (!self.is_focused).then_some((*slot, &flwor.clauses[number + 1..]));
                    self.mark_items(&mut nodes, conditions, loop_tail);
                    self.require_nodes(&nodes)?;
                    for condition in conditions {
                        self.analyze_in_focus(condition, &nodes)?;
                    }
                    self.variables[*slot as usize] = nodes;
                }
                Clause::For { slot, sequence: value, .. } | Clause::Let { slot, value } => {
                    self.variables[*slot as usize] = self.analyze(value, focus)?;
                }
                Clause::Where(condition) => {
                    self.analyze(condition, focus)?;
                }
                Clause::OrderBy(keys) => {
                    for key in keys {
                        self.analyze_content(&key.key, focus)?;
                    }
                }
                Clause::GroupBy(grouping) => {
                    grouping.keys.iter().try_for_each(|(_, key)| self.analyze_content(key, focus))?;
                    for (slot, before) in &grouping.others {
                        self.variables[*slot as usize] = self.analyze(before, focus)?;
                    }
                }
            }
        }
        self.analyze(&flwor.result, focus)
    }

    /// Marks the nodes as items and records their condition, if it can be written in XPath 1.0. A path has at most one
    /// item mark, the outermost. The arguments are those of [`item_filter`].
    fn mark_items(&mut self, nodes: &mut PathSet, conditions: &[Expr], loop_tail: Option<(Slot, &[Clause])>) {
        if nodes.iter().all(|projection_path| projection_path.item_depth > 0) {
            return;
        }
        let mut symbols = Symbols::default();
        let Some(filter) = item_filter(conditions, loop_tail, &mut symbols) else { return };
        let Some((texts, uris)) = texts(&[(filter.query(), &filter.constants)], &symbols) else { return };
        let prefixes: Vec<String> = (1..=uris.len()).map(|number| format!("n{number}")).collect();
        let namespaces: Vec<(&str, &str)> =
            prefixes.iter().map(String::as_str).zip(uris.iter().map(String::as_str)).collect();
        let context = StaticContext { namespaces: &namespaces, ..StaticContext::default() };
        let is_parsable = Parser::default().parse(&texts[0], &context, &mut Symbols::default()).is_ok();
        if !is_parsable || texts[0].len() > MAX_CONDITION_BYTES {
            return;
        }
        *nodes = std::mem::take(nodes)
            .into_iter()
            .map(|mut projection_path| {
                if projection_path.item_depth == 0 && !projection_path.steps.is_empty() {
                    projection_path.item_depth = projection_path.steps.len();
                    self.conditions.insert(condition_line(&projection_path, &texts[0], &uris));
                }
                projection_path
            })
            .collect();
    }
}

/// Converts a node test. Returns `None` if no child, descendant or attribute on the axis can pass it.
fn projection_test(axis: Axis, test: &NodeTest) -> Option<ProjectionTest> {
    let name = |uri: Option<&str>, local: Option<&str>| ProjectionTest::Name {
        uri: uri.map(Into::into),
        local: local.map(Into::into),
    };
    let is_attribute = axis == Axis::Attribute;
    Some(match test {
        NodeTest::Node if is_attribute => ProjectionTest::ANY,
        NodeTest::Any => ProjectionTest::ANY,
        NodeTest::Name(tested_name) => name(Some(&tested_name.uri), Some(&tested_name.local)),
        NodeTest::Namespace(uri) => name(Some(uri), None),
        NodeTest::Local(local) => name(None, Some(local)),
        NodeTest::Attribute(tested_name) if is_attribute => tested_name
            .as_ref()
            .map_or(ProjectionTest::ANY, |tested_name| name(Some(&tested_name.uri), Some(&tested_name.local))),
        _ if is_attribute => return None,
        NodeTest::Element(tested_name) => tested_name
            .as_ref()
            .map_or(ProjectionTest::ANY, |tested_name| name(Some(&tested_name.uri), Some(&tested_name.local))),
        NodeTest::Node => ProjectionTest::Node,
        NodeTest::Text => ProjectionTest::Text,
        NodeTest::Comment => ProjectionTest::Comment,
        NodeTest::ProcessingInstruction(_) => ProjectionTest::Instruction,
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
