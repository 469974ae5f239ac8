//! What helps where nothing was found: what the document has instead, and what the query could say.

use super::spelling::typing_errors;
use super::{Explanation, said, shorten, true_for};
use crate::eval::NodeRef;
use crate::ir::alternatives::{admits, in_words};
use crate::ir::cells::{Axis, CompareOp, ConstantRef, Expr, ExprId, NONE, NodeTest, PathStart, Step};
use crate::ir::semantics::{Type, static_type};
use crate::ir::symbols::NameTest;
use crate::library::xpath1_number::to_number;
use crate::lint::never::{self, Judge};
use crate::lint::suggestions::{is_date, no_number, not_one, of_some};
use sardonyx_document::{JSON_ROOT, Name, NodeKind};
use std::borrow::Cow;

/// So many values are compared with what the query asks for, and none longer than this: a hint is worth no more.
pub(super) const VALUES_COMPARED: usize = 1000;
const VALUE_BYTES: usize = 1000;

/// Where a path loses its last node.
enum DeadEnd {
    /// At a step from some nodes, whatever its predicates.
    Step(Step, Vec<NodeRef>),
    /// At a predicate, which had so many candidates.
    Predicate(ExprId, usize),
}

impl<'d> Explanation<'_, 'd, '_> {
    /// Notes a hint among the causes of the clause that is being explained.
    pub(super) fn noted(&mut self, hint: Option<String>) -> Option<String> {
        self.clauses.last_mut()?.causes.extend(hint.clone());
        hint
    }

    /// What helps with a path that finds nothing.
    pub(super) fn path_hint(&mut self, expr: ExprId, contexts: &[NodeRef]) -> Option<String> {
        match self.dead_end(expr, contexts)? {
            DeadEnd::Step(step, nodes) => self.step_hint(step, &nodes),
            DeadEnd::Predicate(predicate, candidates) => {
                Some(format!("predicate [{}] is {}", self.printer.text(predicate), true_for(0, candidates)))
            }
        }
    }

    /// What helps with a path that finds nothing for a function, a cast or a calculation.
    pub(super) fn operand_hint(&mut self, expr: ExprId, contexts: &[NodeRef]) -> Option<String> {
        let operands = match self.query.expr(expr) {
            Expr::Call(_, list) | Expr::Apply(_, list) => self.query.list(list).collect(),
            Expr::Arithmetic(_, a, b) | Expr::Calculate(_, a, b) => vec![a, b],
            Expr::Negate(a) | Expr::Minus(a) | Expr::Cast(_, _, a) | Expr::Each(a, _) | Expr::Map(a, _) => vec![a],
            _ => return None,
        };
        operands.into_iter().find_map(|operand| match self.dead_end(operand, contexts) {
            Some(DeadEnd::Step(step, nodes)) => self.step_hint(step, &nodes),
            _ => self.operand_hint(operand, contexts),
        })
    }

    fn dead_end(&mut self, expr: ExprId, contexts: &[NodeRef]) -> Option<DeadEnd> {
        let Expr::Path(start, mut at) = self.query.expr(expr) else { return None };
        let mut nodes = match start {
            PathStart::Root => vec![NodeRef::ROOT],
            PathStart::Context => contexts.to_vec(),
            PathStart::Expr(_) => return None,
        };
        while at != NONE {
            let step = self.query.step(at);
            let mut found = self.step_nodes(&nodes, step, 0).ok()?;
            if found.is_empty() {
                return Some(DeadEnd::Step(step, nodes));
            }
            for (index, predicate) in self.query.list(step.predicates).enumerate() {
                let kept = self.step_nodes(&nodes, step, index + 1).ok()?;
                if kept.is_empty() {
                    return Some(DeadEnd::Predicate(predicate, found.len()));
                }
                found = kept;
            }
            nodes = found;
            at = step.next;
        }
        None
    }

    /// What helps with a step that finds nothing from these nodes, whatever its predicates.
    pub(super) fn step_hint(&mut self, step: Step, nodes: &[NodeRef]) -> Option<String> {
        let hint = self.misfit_of_step(step, nodes);
        self.noted(hint)
    }

    fn misfit_of_step(&mut self, step: Step, nodes: &[NodeRef]) -> Option<String> {
        if nodes.is_empty() {
            return None;
        }
        let document = self.evaluator.document();
        let kinds = nodes.iter().fold(0, |kinds, node| {
            kinds | if node.is_namespace() { never::NAMESPACE } else { never::kind(document.node(node.id()).kind) }
        });
        let bare = Step { predicates: NONE, ..step };
        if let Err(reason) = Judge::new(self.printer).step(bare, kinds) {
            return Some(reason);
        }
        let NodeTest::Name(symbol) = step.test else { return None };
        let (wanted, local) = match self.printer.symbols.resolve(symbol) {
            NameTest::Expanded(uri, local) => (Some(uri), local),
            NameTest::Namespace(uri) => (Some(uri), "*"),
            NameTest::Local(local) => (None, local),
        };
        let names = self.names(Step { test: NodeTest::Any, ..bare }, nodes);
        if let Some((uri, name)) = wanted.zip(names.iter().find(|name| local == "*" || *name.local == *local)) {
            return Some(self.namespace_hint(step.axis, uri, name));
        }
        if let Some(name) = names.iter().find(|name| name.local.to_lowercase() == local.to_lowercase()) {
            let case =
                format!("the document has `{}`, the query asks for `{local}`: matching is case-sensitive", name.local);
            let other = wanted.filter(|uri| !admits(uri, &name.uri));
            return Some(
                other.map_or(case.clone(), |uri| format!("{case}; {}", self.namespace_hint(step.axis, uri, name))),
            );
        }
        if document.is_json()
            && let Some(hint) = self.json_hint(bare, local, nodes)
        {
            return Some(hint);
        }
        let is_further_down =
            |hints: &mut Self| !hints.names(Step { axis: Axis::Descendant, ..bare }, nodes).is_empty();
        if let Some((outer, _)) = local.split_once('.')
            && names.iter().any(|name| *name.local == *outer)
            && !is_further_down(self)
        {
            let path = local.replace('.', "/");
            return Some(format!(
                "`{local}` is one name, and the steps of a path have `/` between them: write `{path}`"
            ));
        }
        if step.axis == Axis::Child && nodes == [NodeRef::ROOT] && is_further_down(self) {
            return Some(format!(
                "a path starts above the root element, also without `/`, and `{local}` is further down: begin the path \
                 with `//`"
            ));
        }
        let (axis, message) = match step.axis {
            Axis::Attribute => (Axis::Child, "is an element here, not an attribute: leave out `@`"),
            Axis::Child => (Axis::Attribute, "is an attribute here, not an element: write `@` before it"),
            _ => return self.spelling_hint(step.axis, (wanted, local), &[(step.axis, names)]),
        };
        if !self.names(Step { axis, ..bare }, nodes).is_empty() {
            return Some(format!("`{local}` {message}"));
        }
        let others = self.names(Step { axis, test: NodeTest::Any, ..bare }, nodes);
        self.spelling_hint(step.axis, (wanted, local), &[(step.axis, names), (axis, others)])
    }

    /// The name that a step on an axis probably means, among the names that the document has on some axes.
    fn spelling_hint(
        &self,
        axis: Axis,
        (wanted, local): (Option<&str>, &str),
        found: &[(Axis, Vec<Name>)],
    ) -> Option<String> {
        let names = found.iter().flat_map(|(axis, names)| names.iter().take(VALUES_COMPARED).map(|name| (*axis, name)));
        let near = names.filter_map(|(axis, name)| Some((typing_errors(local, &name.local)?, axis, name)));
        let (_, its_axis, name) = near.min_by_key(|(errors, ..)| *errors)?;
        let mark = |axis: Axis| if axis == Axis::Attribute { "@" } else { "" };
        let (written, meant) = (format!("{}{local}", mark(axis)), format!("{}{}", mark(its_axis), name.local));
        let other = wanted.filter(|uri| its_axis == axis && !admits(uri, &name.uri));
        let namespace = said(other.map(|uri| self.namespace_hint(axis, uri, name)));
        Some(format!("the document has no `{written}` here, but a similar name: `{meant}`{namespace}"))
    }

    /// What the mapping of JSON did to the key that a step may mean.
    fn json_hint(&mut self, step: Step, local: &str, nodes: &[NodeRef]) -> Option<String> {
        if step.axis == Axis::Child && nodes == [NodeRef::ROOT] {
            return Some(format!("the root element of JSON is `{JSON_ROOT}`: begin the path with `/{JSON_ROOT}`"));
        }
        let document = self.evaluator.document();
        let axis = if step.axis == Axis::Attribute { Axis::Child } else { step.axis };
        let found = self.step_nodes(nodes, Step { axis, test: NodeTest::Node, ..step }, 0).ok()?;
        let letters = |name: &str| name.chars().filter(|c| c.is_alphanumeric()).collect::<String>().to_lowercase();
        let wanted = letters(local);
        found.iter().take(VALUES_COMPARED).find_map(|node| match document.node(node.id()).kind {
            NodeKind::ProcessingInstruction if document.string_value(node.id()) == local => {
                Some(format!("`{local}` is null in the document, and a key whose value is null has no element"))
            }
            NodeKind::Element => {
                let name = &document.name(node.id()).local;
                let is_escape = |part: &&str| part.len() == 5 && part.starts_with("x00");
                let unescaped: String = name.split('_').filter(|part| !is_escape(part)).collect();
                let is_meant = name.contains("_x00") && **name != *local && letters(&unescaped) == wanted;
                is_meant.then(|| format!("a key that is no XML name is escaped: the document has `{name}`"))
            }
            _ => None,
        })
    }

    /// The names of the nodes that a step selects, each once.
    fn names(&mut self, step: Step, nodes: &[NodeRef]) -> Vec<Name> {
        let document = self.evaluator.document();
        let found = self.step_nodes(nodes, step, 0).unwrap_or_default();
        let mut numbers: Vec<u32> = found.iter().map(|node| document.node(node.id()).name).collect();
        numbers.sort_unstable();
        numbers.dedup();
        numbers.into_iter().map(|number| document.names()[number as usize].clone()).collect()
    }

    /// That a name of the document is in another namespace than the query asks for.
    fn namespace_hint(&self, axis: Axis, wanted: &str, name: &Name) -> String {
        let (local, uri) = (&name.local, &name.uri);
        if uri.is_empty() {
            return format!("in the document `{local}` is in no namespace, the query asks for {}", in_words(wanted));
        }
        if !wanted.is_empty() {
            return format!("the document uses the namespace {uri}, the query asks for {}", in_words(wanted));
        }
        let mut prefixes = self.printer.prefixes.unwrap_or_default().iter();
        let advice = match prefixes.find(|(prefix, bound)| !prefix.is_empty() && admits(bound, uri)) {
            Some((prefix, _)) => format!("write `{prefix}:{local}`"),
            None if axis == Axis::Attribute => "bind a prefix to it".to_owned(),
            None => "bind a prefix to it, or the prefix \"\" for all elements".to_owned(),
        };
        format!("in the document `{local}` is in the namespace {uri}, and in the query in none: {advice}")
    }

    /// What helps with a comparison that fails at all of these nodes.
    pub(super) fn comparison_hint(
        &mut self,
        op: CompareOp,
        a: ExprId,
        b: ExprId,
        contexts: &[NodeRef],
    ) -> Option<String> {
        let hint = self.misfit_of_comparison(op, a, b, contexts);
        self.noted(hint)
    }

    fn misfit_of_comparison(&mut self, op: CompareOp, a: ExprId, b: ExprId, contexts: &[NodeRef]) -> Option<String> {
        let printer = self.printer;
        if let Some((op, other, text)) = Judge::new(printer).order_of_text(op, a, b) {
            let compared = (op, other, ConstantRef::String(text));
            let values = self.values(other, contexts);
            return Some(
                values.map_or_else(|| not_one(op, text), |values| no_number(printer, compared, text, &texts(&values))),
            );
        }
        if let Some(hint) = self.unquoted_text(a, b, contexts).or_else(|| self.unquoted_text(b, a, contexts)) {
            return Some(hint);
        }
        // Constants stand on the right.
        let (Expr::StringConstant(slot) | Expr::NumberConstant(slot)) = self.query.expr(b) else { return None };
        let values = self.values(a, contexts)?;
        let values = texts(&values);
        match (op, self.constants[slot as usize]) {
            (CompareOp::NotEqual, _) => None,
            (CompareOp::Equal, ConstantRef::String(text)) => {
                let plain = |text: &str| text.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
                if plain(text) == text && values.iter().any(|value| plain(value) == text) {
                    if text.is_empty() {
                        return Some("white space differs".to_owned());
                    }
                    let constant = printer.text(b);
                    let written = of_some(printer, a, |value| format!("normalize-space({value}) = {constant}"));
                    return Some(format!("white space differs: write `{written}`"));
                }
                let other = values.iter().find(|value| value.to_lowercase() == text.to_lowercase())?;
                let (other, text) = (shorten(other), shorten(text));
                Some(format!("the document has {other}, the query asks for {text}: matching is case-sensitive"))
            }
            (_, constant) => {
                if values.iter().any(|value| !to_number(value).is_nan()) {
                    return None;
                }
                let date = values.iter().find(|value| is_date(value));
                let value = date.or_else(|| values.iter().find(|value| !value.trim().is_empty()))?;
                Some(no_number(printer, (op, a, constant), value, &values))
            }
        }
    }

    /// The hint for `item = Tea`, where `name` finds no element, but is spelled like a value of the `other` operand.
    fn unquoted_text(&mut self, other: ExprId, name: ExprId, contexts: &[NodeRef]) -> Option<String> {
        let Expr::Path(PathStart::Context, _) = self.query.expr(name) else { return None };
        let text = self.printer.text(name);
        let is_value = self.values(name, contexts)?.is_empty()
            && self.values(other, contexts)?.iter().any(|value| value.trim() == text);
        is_value.then(|| format!("`{text}` without quotes is the name of an element: write `'{text}'`"))
    }

    /// The first values of an expression at these nodes; None for numbers and truth values, and if they cost too much.
    fn values(&mut self, expr: ExprId, contexts: &[NodeRef]) -> Option<Vec<Cow<'d, str>>> {
        let mut values = Vec::new();
        match static_type(self.query, expr) {
            Type::NodeSet => {
                let nodes =
                    self.run(|evaluator, query, constants| evaluator.selected(query, constants, expr, contexts));
                let nodes = nodes.ok()?;
                values.extend(nodes.iter().take(VALUES_COMPARED).map(|node| self.evaluator.string_value(*node).into()));
            }
            Type::String => {
                for &context in contexts.iter().take(VALUES_COMPARED) {
                    let value = self.run(|evaluator, query, constants| {
                        evaluator.evaluate_expr(query, expr, constants, context, 1, 1)
                    });
                    values.push(self.evaluator.to_text(&value.ok()?).into());
                }
            }
            _ => return None,
        }
        values.retain(|value: &Cow<'_, str>| value.len() <= VALUE_BYTES);
        Some(values)
    }
}

fn texts<'v>(values: &'v [Cow<'_, str>]) -> Vec<&'v str> {
    values.iter().map(|value| &**value).collect()
}
