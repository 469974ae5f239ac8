//! Paths, steps and primary expressions (XQuery 1.0 §3.1, §3.2).

use super::ast::{Axis, Expr, Name, NodeTest, Step};
use super::error::XQueryErrorKind;
use super::joined::leaves_subtree;
use super::parser::{Dialect, Parsed, Parser};
use crate::ir::alternatives::ANY;
use crate::syntax::xpath::error::PREDICATE_AFTER_SLASH;
use crate::syntax::xpath::lexer::MESSAGE;
use crate::syntax::xpath::parser::steps::axis_named;

/// What one step of a path is.
enum StepKind {
    Axis(Axis, NodeTest, Vec<Expr>),
    Expr(Expr),
}

pub(super) fn any_descendant() -> Step {
    Step::Axis { axis: Axis::DescendantOrSelf, test: NodeTest::Node, predicates: Vec::new() }
}

impl<'t> Parser<'t> {
    pub(super) fn path(&mut self) -> Parsed<Expr> {
        self.skip();
        let start_offset = self.at;
        let mut steps = Vec::new();
        let mut start = Expr::Root;
        if self.byte(0) == b'/' {
            self.refuse_in_join("a path from the document", start_offset)?;
            self.reads_context |= !self.has_focus;
            self.refuse_constructed(&Expr::Context, start_offset)?;
        }
        if self.rest().starts_with("//") {
            self.at += 2;
            steps.push(any_descendant());
        } else if self.byte(0) == b'/' {
            self.at += 1;
            self.skip();
            if !self.begins_step() {
                return Ok(Expr::Root);
            }
        } else {
            match self.step()? {
                StepKind::Axis(axis, test, predicates) => {
                    start = Expr::Context;
                    self.check_focus("a path that starts from no variable", start_offset)?;
                    self.refuse_constructed(&start, start_offset)?;
                    steps.push(Step::Axis { axis, test, predicates });
                }
                StepKind::Expr(expr) => start = expr,
            }
            self.skip();
            if self.byte(0) != b'/' {
                return Ok(Self::path_of(start, steps));
            }
            self.refuse_constructed(&start, start_offset)?;
            if steps.is_empty() {
                self.deepen(1)?;
            }
            self.at += 1;
            if self.byte(0) == b'/' {
                self.at += 1;
                steps.push(any_descendant());
            }
        }
        // Steps see nodes of the document, whatever is around.
        self.focused(false, |parser| parser.more_steps(&mut steps))?;
        Ok(Self::path_of(start, steps))
    }

    /// Reads what has a context item of its own, which may be a constructed node or not.
    pub(super) fn focused<T>(&mut self, in_constructed: bool, read: impl FnOnce(&mut Self) -> T) -> T {
        let around = std::mem::replace(&mut self.in_constructed, in_constructed);
        let had_focus = std::mem::replace(&mut self.has_focus, true);
        let outcome = read(self);
        self.in_constructed = around;
        self.has_focus = had_focus;
        outcome
    }

    fn more_steps(&mut self, steps: &mut Vec<Step>) -> Parsed<()> {
        loop {
            self.node()?;
            self.skip();
            let offset = self.at;
            // Steps stand side by side: each is measured by itself.
            let reach = std::mem::replace(&mut self.reach, self.depth);
            let step = self.step()?;
            if matches!(step, StepKind::Expr(_)) {
                self.deepen(1)?;
            }
            self.reach = self.reach.max(reach);
            if matches!(&step, StepKind::Expr(expr) if *expr != Expr::Context) {
                self.deepen_cells(2)?;
            }
            match step {
                StepKind::Axis(axis, test, predicates) => steps.push(Step::Axis { axis, test, predicates }),
                StepKind::Expr(Expr::Context) => {
                    steps.push(Step::Axis { axis: Axis::SelfAxis, test: NodeTest::Node, predicates: Vec::new() });
                }
                StepKind::Expr(expr) => steps.push(Step::Expr(expr)),
            }
            self.skip();
            if self.byte(0) != b'/' {
                return Ok(());
            }
            if let Some(Step::Expr(expr)) = steps.last() {
                self.refuse_constructed(expr, offset)?;
            }
            self.at += 1;
            if self.byte(0) == b'/' {
                self.at += 1;
                steps.push(any_descendant());
            }
        }
    }

    /// Whether a step comes next, after a slash that may also stand alone.
    fn begins_step(&self) -> bool {
        match self.byte(0) {
            b'@' | b'.' | b'*' | b'$' | b'(' | b'"' | b'\'' | b'0'..=b'9' => true,
            b'<' if self.dialect == Dialect::XPath3 => false,
            b'<' => self.byte(1).is_ascii_alphabetic() || matches!(self.byte(1), b'_' | b'!' | b'?'),
            _ => !self.peek_name().is_empty(),
        }
    }

    fn predicates(&mut self, in_constructed: bool) -> Parsed<Vec<Expr>> {
        let mut predicates = Vec::new();
        while self.take("[") {
            predicates.push(self.focused(in_constructed, Self::expression)?);
            self.expect("]")?;
            self.node()?;
        }
        Ok(predicates)
    }

    fn step(&mut self) -> Parsed<StepKind> {
        self.skip();
        let start = self.at;
        match self.byte(0) {
            b'@' => {
                self.at += 1;
                self.skip();
                let test = self.node_test(Axis::Attribute)?;
                return Ok(StepKind::Axis(Axis::Attribute, test, self.predicates(false)?));
            }
            b'.' if self.byte(1) == b'.' => {
                self.refuse_in_join("the axis parent", start)?;
                self.at += 2;
                return Ok(StepKind::Axis(Axis::Parent, NodeTest::Node, self.predicates(false)?));
            }
            b'*' => {
                let test = self.node_test(Axis::Child)?;
                return Ok(StepKind::Axis(Axis::Child, test, self.predicates(false)?));
            }
            _ => {}
        }
        let word = self.peek_name();
        if !word.is_empty() {
            let after = start + word.len();
            self.at = after;
            self.skip();
            if self.rest().starts_with("::") {
                let axis = self.axis(word, start)?;
                self.at += 2;
                self.skip();
                let test = self.node_test(axis)?;
                return Ok(StepKind::Axis(axis, test, self.predicates(false)?));
            }
            let is_kind = matches!(
                word,
                "node"
                    | "text"
                    | "comment"
                    | "processing-instruction"
                    | "element"
                    | "attribute"
                    | "document-node"
                    | "schema-element"
                    | "schema-attribute"
                    | "namespace-node"
            );
            let is_call = self.byte(0) == b'(' && self.byte(1) != b':';
            self.at = start;
            if !(is_kind && is_call) {
                if let Some(made) = self.computed_constructor()? {
                    return self.with_predicates(made);
                }
                if let Some(call) = self.call()? {
                    return self.with_predicates(call);
                }
            }
            let axis = if is_kind && is_call && word == "attribute" { Axis::Attribute } else { Axis::Child };
            let test = self.node_test(axis)?;
            return Ok(StepKind::Axis(axis, test, self.predicates(false)?));
        }
        let primary = self.primary()?;
        self.with_predicates(primary)
    }

    fn with_predicates(&mut self, primary: Expr) -> Parsed<StepKind> {
        let is_constructed = self.may_construct(&primary);
        let predicates = self.predicates(is_constructed)?;
        self.skip();
        match self.byte(0) {
            b'(' if self.byte(1) != b':' => return Err(self.unsupported("calls of function items", self.at)),
            b'?' => return Err(self.unsupported("lookups", self.at)),
            _ => {}
        }
        if predicates.is_empty() {
            return Ok(StepKind::Expr(primary));
        }
        self.deepen(1)?;
        Ok(StepKind::Expr(Expr::Filter(Box::new(primary), predicates)))
    }

    fn axis(&self, word: &str, start: usize) -> Parsed<Axis> {
        match axis_named(word) {
            Some(Axis::Namespace) => Err(self.unsupported("the namespace axis", start)),
            Some(axis) => {
                if leaves_subtree(axis) {
                    self.refuse_in_join(&format!("the axis {word}"), start)?;
                }
                Ok(axis)
            }
            None => Err(self.error_at(XQueryErrorKind::Syntax, format!("there is no axis {word:?}"), start)),
        }
    }

    /// The name in a node test.
    fn tested_name(&mut self, is_element: bool) -> Parsed<Name> {
        if self.ignore_namespaces && !self.rest().starts_with("Q{") {
            let (prefix, local) = self.qname("a name")?;
            return Ok(Name { prefix: prefix.into(), uri: ANY.into(), local: local.into() });
        }
        let name = self.expanded_name("a name", is_element)?;
        Ok(if self.ignore_namespaces { Name { uri: ANY.into(), ..name } } else { name })
    }

    pub(super) fn node_test(&mut self, axis: Axis) -> Parsed<NodeTest> {
        let is_element = axis != Axis::Attribute;
        let start = self.at;
        if self.byte(0) == b'*' {
            self.at += 1;
            if self.byte(0) == b':' && self.byte(1) != b':' {
                self.at += 1;
                return Ok(NodeTest::Local(self.ncname("a local name")?.into()));
            }
            return Ok(NodeTest::Any);
        }
        if let Some(uri) = self.braced_uri()? {
            if self.byte(0) == b'*' {
                self.at += 1;
                return Ok(if self.ignore_namespaces { NodeTest::Any } else { NodeTest::Namespace(uri.into()) });
            }
            self.at = start;
            return Ok(NodeTest::Name(self.tested_name(is_element)?));
        }
        let word = self.ncname("a step")?;
        if self.rest().starts_with(":*") {
            self.at += 2;
            if self.ignore_namespaces {
                return Ok(NodeTest::Any);
            }
            return Ok(NodeTest::Namespace(self.bound(word, start)?.into()));
        }
        let after = self.at;
        self.skip();
        if self.byte(0) == b'(' && self.byte(1) != b':' {
            self.at += 1;
            let test = match word {
                "node" => NodeTest::Node,
                "text" => NodeTest::Text,
                "comment" => NodeTest::Comment,
                "processing-instruction" => {
                    self.skip();
                    let target = match self.byte(0) {
                        b'"' | b'\'' => Some(self.string_literal()?.trim().into()),
                        b')' => None,
                        _ => Some(self.ncname("a target")?.into()),
                    };
                    NodeTest::ProcessingInstruction(target)
                }
                "element" | "attribute" => {
                    self.skip();
                    let offset = self.at;
                    let name = match self.byte(0) {
                        b')' => None,
                        b'*' => {
                            self.at += 1;
                            None
                        }
                        _ => Some(self.tested_name(word == "element")?),
                    };
                    self.skip();
                    if self.byte(0) == b',' {
                        return Err(self.unsupported("tests of types", offset));
                    }
                    if word == "element" { NodeTest::Element(name) } else { NodeTest::Attribute(name) }
                }
                "document-node" => {
                    self.skip();
                    if self.byte(0) != b')' {
                        return Err(self.unsupported("document-node() with a test", start));
                    }
                    NodeTest::Document
                }
                "namespace-node" => return Err(self.unsupported("namespace nodes", start)),
                "schema-element" | "schema-attribute" => return Err(self.unsupported("schema types", start)),
                _ => {
                    self.at = start;
                    return Err(self.unexpected("a node test"));
                }
            };
            self.expect(")")?;
            return Ok(test);
        }
        self.at = after;
        if self.byte(0) == b':' && self.byte(1) != b':' && self.byte(1) != b'=' {
            self.at += 1;
            self.ncname("a local name")?;
        }
        self.at = start;
        Ok(NodeTest::Name(self.tested_name(is_element)?))
    }

    /// Whether a variable that the query does not bind stands for the document.
    pub(super) fn is_document(&self, name: &Name) -> bool {
        name.uri.is_empty() && (&*name.local == MESSAGE || (&*name.local == "doc" && self.dialect == Dialect::XQuery))
    }

    fn primary(&mut self) -> Parsed<Expr> {
        self.node()?;
        match self.byte(0) {
            b'"' | b'\'' => {
                let text = self.string_literal()?;
                Ok(Expr::Literal(super::ast::Literal::String(text.into())))
            }
            b'0'..=b'9' => self.number(),
            b'.' if self.byte(1).is_ascii_digit() => self.number(),
            b'.' => {
                self.check_focus("the context item", self.at)?;
                self.at += 1;
                Ok(Expr::Context)
            }
            b'$' => {
                let start = self.at;
                let name = self.variable_name()?;
                let found = self.variables.iter().rev().find(|(known, _)| *known == name);
                if let Some((_, slot)) = found {
                    return Ok(Expr::Variable(*slot));
                }
                match self.declared_value(&name, start)? {
                    Some(value) => Ok(value),
                    None if self.in_join && name.uri.is_empty() => self.free_variable(name, start),
                    None if self.is_document(&name) => {
                        self.reads_context = true;
                        Ok(Expr::Root)
                    }
                    None if self.is_scout => Ok(Expr::Root),
                    None => {
                        let message = format!("nothing binds the variable ${}", name.local);
                        Err(self.error_at(XQueryErrorKind::Variable, message, start))
                    }
                }
            }
            b'(' if self.byte(1) == b'#' => Err(self.unsupported("extension expressions", self.at)),
            b'(' if self.byte(1) == b':' => Err(self.syntax("this comment does not end")),
            b'(' => {
                self.at += 1;
                if self.take(")") {
                    return Ok(Expr::Sequence(Vec::new()));
                }
                let inner = self.expression()?;
                self.expect(")")?;
                Ok(inner)
            }
            b'<' => self.nested(Self::direct_constructor),
            b'%' => Err(self.unsupported("annotations", self.at)),
            b'?' => Err(self.unsupported("lookups and partial function application", self.at)),
            b'[' => {
                let mut error = self.unsupported("arrays", self.at);
                if self.text[..self.at].trim_end().ends_with('/') {
                    error.message.push_str(PREDICATE_AFTER_SLASH);
                }
                Err(error)
            }
            b'`' => Err(self.unsupported("string constructors", self.at)),
            _ => Err(self.unexpected("an expression")),
        }
    }
}
