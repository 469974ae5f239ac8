//! Expressions that hold of no document, whatever is in it, and why.
//!
//! What is found follows from XPath alone, so that it is sure. What is not found may be hopeless all the same.

use super::suggestions::no_number;
use crate::ir::cells::{Axis, CompareOp, ConstantRef, Expr, ExprId, Function, ListId, NONE, NodeTest, PathStart, Step};
use crate::ir::display::Printer;
use crate::ir::semantics::{Type, static_type};
use crate::library::iso_time::IsoTime;
use crate::library::xpath1_number::to_number;
use sardonyx_document::NodeKind;
use std::cell::Cell;

/// Kinds of nodes, as bits.
pub type Kinds = u8;

/// The document node.
pub const ROOT: Kinds = 1;
const ELEMENT: Kinds = 2;
const ATTRIBUTE: Kinds = 4;
const TEXT: Kinds = 8;
const COMMENT: Kinds = 16;
const INSTRUCTION: Kinds = 32;
/// A namespace node.
pub const NAMESPACE: Kinds = 64;
const CONTENT: Kinds = ELEMENT | TEXT | COMMENT | INSTRUCTION;

/// The bit of a kind of nodes.
pub fn kind(of: NodeKind) -> Kinds {
    match of {
        NodeKind::Root => ROOT,
        NodeKind::Element => ELEMENT,
        NodeKind::Attribute => ATTRIBUTE,
        NodeKind::Text => TEXT,
        NodeKind::Comment => COMMENT,
        NodeKind::ProcessingInstruction => INSTRUCTION,
    }
}

/// Judges parts of one expression.
#[derive(Debug)]
pub struct Judge<'q> {
    /// The expression.
    pub printer: Printer<'q>,
    /// Whether the verdicts so far depend on constants.
    pub looked: Cell<bool>,
    /// Whether the expression may be the `WHERE` of a join, which orders ISO dates outside of its predicates.
    pub(super) orders_dates: bool,
    /// Whether `false()` is taken as meant: it switches a condition off on purpose.
    pub(super) accepts_false: bool,
}

impl<'q> Judge<'q> {
    /// A judge of an expression.
    pub fn new(printer: Printer<'q>) -> Judge<'q> {
        Judge { printer, looked: Cell::new(false), orders_dates: false, accepts_false: false }
    }

    /// Why the whole expression is false of every document, if that is known.
    pub fn verdict(&self) -> Option<String> {
        self.never(self.printer.query.root, ROOT)
    }

    /// Why an expression is false whatever its context node is, if that is known.
    pub fn verdict_anywhere(&self, expr: ExprId) -> Option<String> {
        self.never(expr, Kinds::MAX)
    }

    /// Why an expression is false at all nodes of these kinds.
    fn never(&self, expr: ExprId, contexts: Kinds) -> Option<String> {
        let query = self.printer.query;
        match query.expr(expr) {
            Expr::Or(a, b) => self.never(a, contexts).filter(|_| self.never(b, contexts).is_some()),
            Expr::And(a, b) => self.never(a, contexts).or_else(|| self.never(b, contexts)),
            Expr::Compare(op, a, b) => {
                let is_date = |text| self.orders_dates && contexts == Kinds::MAX && IsoTime::parse(text).is_some();
                let of_text =
                    self.order_of_text(op, a, b).filter(|(.., text)| !is_date(text)).map(|(op, other, text)| {
                        no_number(self.printer, (op, other, ConstantRef::String(text)), text, &[])
                    });
                of_text.or_else(|| self.not_a_number(op, a, b)).or_else(|| self.nothing(a, b, contexts))
            }
            Expr::General(_, a, b) | Expr::Value(_, a, b) => self.nothing(a, b, contexts),
            Expr::Call(Function::Boolean, arguments) => self.never(query.list(arguments).next()?, contexts),
            Expr::Call(Function::False, _) if !self.accepts_false => Some("`false()` never holds".to_owned()),
            Expr::Filter(..) | Expr::Each(..) | Expr::Map(..) => self.nodes(expr, contexts).err(),
            _ if static_type(query, expr) == Type::NodeSet => self.nodes(expr, contexts).err(),
            _ => None,
        }
    }

    fn constant(&self, expr: ExprId) -> Option<ConstantRef<'q>> {
        let (Expr::StringConstant(slot) | Expr::NumberConstant(slot)) = self.printer.query.expr(expr) else {
            return None;
        };
        self.looked.set(true);
        self.printer.constants.get(slot as usize).copied()
    }

    /// An order comparison with a text that is no number, which never holds: operator, other side and text.
    pub fn order_of_text(&self, op: CompareOp, a: ExprId, b: ExprId) -> Option<(CompareOp, ExprId, &'q str)> {
        if matches!(op, CompareOp::Equal | CompareOp::NotEqual) {
            return None;
        }
        [(b, a, op), (a, b, op.mirrored())].into_iter().find_map(|(constant, other, op)| {
            // A number is not looked at, so that the verdict holds for all numbers.
            let Expr::StringConstant(_) = self.printer.query.expr(constant) else { return None };
            let ConstantRef::String(text) = self.constant(constant)? else { return None };
            to_number(text).is_nan().then_some((op, other, text))
        })
    }

    /// Why a comparison with what is no number never holds.
    fn not_a_number(&self, op: CompareOp, a: ExprId, b: ExprId) -> Option<String> {
        let query = self.printer.query;
        let fails = |number: ExprId, other: ExprId| {
            let as_number = match (op, static_type(query, number), static_type(query, other)) {
                (CompareOp::NotEqual, ..) | (CompareOp::Equal, _, Type::Boolean) => false,
                (CompareOp::Equal, Type::String, Type::Number) | (_, Type::Number, _) => true,
                _ => false,
            };
            as_number && self.is_nan(number)
        };
        let number = [(a, b), (b, a)].into_iter().find(|(number, other)| fails(*number, *other))?.0;
        Some(format!("`{}` is not a number: no comparison with it holds", self.printer.text(number)))
    }

    /// Whether something has no value as a number, wherever it is evaluated.
    fn is_nan(&self, expr: ExprId) -> bool {
        let query = self.printer.query;
        match query.expr(expr) {
            Expr::StringConstant(_) => {
                matches!(self.constant(expr), Some(ConstantRef::String(text)) if to_number(text).is_nan())
            }
            Expr::Arithmetic(_, a, b) => self.is_nan(a) || self.is_nan(b),
            Expr::Negate(a) => self.is_nan(a),
            Expr::Call(Function::Number | Function::Floor | Function::Ceiling | Function::Round, arguments) => {
                query.list(arguments).next().is_some_and(|argument| self.is_nan(argument))
            }
            _ => false,
        }
    }

    /// Why one side of a comparison has no nodes: then it never holds, unless the other side is a truth value.
    fn nothing(&self, a: ExprId, b: ExprId, contexts: Kinds) -> Option<String> {
        let query = self.printer.query;
        let side = |nodes: ExprId, other: ExprId| {
            let is_asked = static_type(query, nodes) == Type::NodeSet && static_type(query, other) != Type::Boolean;
            if is_asked { self.nodes(nodes, contexts).err() } else { None }
        };
        side(a, b).or_else(|| side(b, a))
    }

    /// The kinds of nodes that an expression may select, or why it selects none.
    fn nodes(&self, expr: ExprId, contexts: Kinds) -> Result<Kinds, String> {
        let query = self.printer.query;
        match query.expr(expr) {
            Expr::Union(a, b) => match (self.nodes(a, contexts), self.nodes(b, contexts)) {
                (Ok(a), Ok(b)) => Ok(a | b),
                (Ok(kinds), Err(_)) | (Err(_), Ok(kinds)) => Ok(kinds),
                (Err(reason), Err(_)) => Err(reason),
            },
            Expr::Filter(primary, predicates) => {
                let kinds = self.nodes(primary, contexts)?;
                self.predicates(predicates, kinds, None)?;
                Ok(kinds)
            }
            Expr::Path(start, first) => {
                let mut kinds = match start {
                    PathStart::Root => ROOT,
                    PathStart::Context => contexts,
                    PathStart::Expr(primary) => self.nodes(primary, contexts)?,
                };
                let mut at = first;
                while at != NONE {
                    let step = query.step(at);
                    kinds = self.step(step, kinds)?;
                    at = step.next;
                }
                Ok(kinds)
            }
            Expr::Each(items, _) | Expr::Map(items, _) => {
                self.nodes(items, contexts).map(|_| ROOT | ATTRIBUTE | CONTENT)
            }
            Expr::Call(..) => Ok(ELEMENT),
            _ => Ok(ROOT | ATTRIBUTE | CONTENT),
        }
    }

    /// The kinds of nodes that a step may select from nodes of these kinds, or why it selects none.
    pub fn step(&self, step: Step, from: Kinds) -> Result<Kinds, String> {
        let kinds = passing(step, reached(step.axis, from));
        if kinds == 0 {
            return Err(self.barren(step, from));
        }
        let only = match step.axis {
            Axis::Child if from == ROOT && kinds == ELEMENT => Some("a document has one outermost element"),
            Axis::Parent | Axis::SelfAxis => Some("there is one such node at most"),
            _ => None,
        };
        self.predicates(step.predicates, kinds, only)?;
        Ok(kinds)
    }

    fn barren(&self, step: Step, from: Kinds) -> String {
        let text = self.printer.step_text(Step { predicates: NONE, ..step });
        match (from, step.axis, step.test) {
            (ATTRIBUTE, _, NodeTest::Text) => "an attribute has no `text()`: it is the value itself".to_owned(),
            (ROOT, Axis::Attribute, _) => {
                format!("the document node has no attributes; the outermost element may have `/*/{text}`")
            }
            (ROOT, _, NodeTest::Text) => "there is no text outside of the outermost element".to_owned(),
            _ => {
                let place = match from {
                    ROOT => "the document node",
                    ELEMENT => "an element",
                    ATTRIBUTE => "an attribute",
                    TEXT => "a text node",
                    COMMENT => "a comment",
                    INSTRUCTION => "a processing instruction",
                    NAMESPACE => "a namespace node",
                    _ => "such nodes",
                };
                format!("`{text}` never leads from {place} to anything")
            }
        }
    }

    /// Why no node of these kinds passes all predicates; `only` says so if there is one node at most.
    fn predicates(&self, predicates: ListId, kinds: Kinds, mut only: Option<&'static str>) -> Result<(), String> {
        let query = self.printer.query;
        for predicate in query.list(predicates) {
            let position = match query.expr(predicate) {
                Expr::Compare(CompareOp::Equal, a, b) if query.call(a) == Some(Function::Position) => self.constant(b),
                Expr::NumberConstant(_) => self.constant(predicate),
                Expr::Literal(_, slot) => {
                    self.looked.set(true);
                    let ConstantRef::String(text) = self.printer.constants[slot as usize] else { continue };
                    text.parse().ok().map(ConstantRef::Number)
                }
                _ => None,
            };
            if let Some(ConstantRef::Number(position)) = position {
                let text = self.printer.text(predicate);
                if !(position >= 1.0 && position.fract() == 0.0) {
                    return Err(format!("positions are 1, 2 and so on, and never `[{text}]`"));
                }
                if let Some(reason) = only.filter(|_| position > 1.0) {
                    return Err(format!("{reason}, and `[{text}]` asks for another one"));
                }
                only = only.or(Some("a position leaves one node"));
            } else if static_type(query, predicate) != Type::Number
                && let Some(reason) = self.never(predicate, kinds)
            {
                return Err(reason);
            }
        }
        Ok(())
    }
}

/// The kinds of nodes on an axis from nodes of these kinds.
fn reached(axis: Axis, from: Kinds) -> Kinds {
    let of = |kinds: Kinds, reached: Kinds| if from & kinds == 0 { 0 } else { reached };
    match axis {
        Axis::SelfAxis => from,
        Axis::Child => of(ROOT, CONTENT & !TEXT) | of(ELEMENT, CONTENT),
        Axis::Descendant => of(ROOT | ELEMENT, CONTENT),
        Axis::DescendantOrSelf => from | of(ROOT | ELEMENT, CONTENT),
        Axis::Attribute => of(ELEMENT, ATTRIBUTE),
        Axis::Namespace => of(ELEMENT, NAMESPACE),
        Axis::Parent => of(ELEMENT | COMMENT | INSTRUCTION, ROOT | ELEMENT) | of(ATTRIBUTE | TEXT | NAMESPACE, ELEMENT),
        Axis::Ancestor => of(!ROOT, ROOT | ELEMENT),
        Axis::AncestorOrSelf => from | of(!ROOT, ROOT | ELEMENT),
        Axis::FollowingSibling | Axis::PrecedingSibling => of(CONTENT, CONTENT),
        Axis::Following | Axis::Preceding => of(!ROOT, CONTENT),
    }
}

/// Those of these kinds that pass a step's node test.
fn passing(step: Step, kinds: Kinds) -> Kinds {
    kinds
        & match step.test {
            NodeTest::Node => Kinds::MAX,
            NodeTest::Any | NodeTest::Name(_) => match step.axis {
                Axis::Attribute => ATTRIBUTE,
                Axis::Namespace => NAMESPACE,
                _ => ELEMENT,
            },
            NodeTest::Text => TEXT,
            NodeTest::Comment => COMMENT,
            NodeTest::ProcessingInstruction | NodeTest::ProcessingInstructionNamed(_) => INSTRUCTION,
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ir::symbols::Symbols;
    use crate::syntax::xpath::parser::{Parser, StaticContext};

    fn verdict(text: &str) -> Option<String> {
        let mut symbols = Symbols::default();
        let mut parser = Parser::default();
        let parsed = parser.parse(text, &StaticContext::default(), &mut symbols).unwrap();
        let constants: Vec<_> = parsed.constants().iter().map(|constant| constant.as_ref()).collect();
        Judge::new(Printer { query: parsed.query(), constants: &constants, symbols: &symbols, prefixes: None })
            .verdict()
    }

    #[test]
    fn hopeless_expressions_have_reasons() {
        for (text, reason) in [
            ("//a[@date > '2017-01-01']", "write `translate(@date, '-', '') > 20170101`"),
            ("'2017-01-01T10:00Z' <= //a/t", "`>=` compares numbers, and '2017-01-01T10:00Z' is not one"),
            (
                "'2017-01-01T10:00:00Z' <= //a/t",
                "write `//a/t[translate(substring(., 1, 19), '-T:', '') >= 20170101100000]`",
            ),
            ("//e/@d > '2017-01-01'", "write `//e[translate(@d, '-', '') > 20170101]`"),
            ("//e > '2017-01-01'", "write `//e[translate(., '-', '') > 20170101]`"),
            ("//@d > '2017-01-01'", "write `//@d[translate(., '-', '') > 20170101]`"),
            ("//e/@* > '2017-01-01'", "write `//e/@*[translate(., '-', '') > 20170101]`"),
            ("//e/.. > '2017-01-01'", "write `(//e/..)[translate(., '-', '') > 20170101]`"),
            ("(//e | //f) > '2017-01-01'", "write `(//e | //f)[translate(., '-', '') > 20170101]`"),
            ("//e[../@d > '2017-01-01']", "write `translate(../@d, '-', '') > 20170101`"),
            ("//e[string(f) > '2017-01-01']", "write `translate(string(f), '-', '') > 20170101`"),
            ("//a[@level < 'high']", "`<` compares numbers, and 'high' is not one"),
            ("//a = number('x')", "`number(\"x\")` is not a number"),
            ("count(//a) = 'many'", "`\"many\"` is not a number"),
            ("/a[1][2]", "asks for another one"),
            ("/a[2]", "a document has one outermost element, and `[2]` asks for another one"),
            ("//a[0]", "positions are 1, 2 and so on, and never `[0]`"),
            ("//a[position() = 1.5]", "positions are 1, 2"),
            ("//@a/b", "`b` never leads from an attribute to anything"),
            ("//a/@k/text() = 'x'", "an attribute has no `text()`"),
            ("/@version", "`/*/@version`"),
            ("/text()", "outside of the outermost element"),
            ("//a and //b[text()/c]", "from a text node"),
            ("//a[0] or /text()", "positions"),
            ("//a/@k/self::k", "`self::k` never leads"),
            ("false()", "never holds"),
        ] {
            let said = verdict(text).unwrap_or_default();
            assert!(said.contains(reason), "{text}: {said}");
        }
    }

    #[test]
    fn what_can_match_has_none() {
        for text in [
            "//a[@date = '2017-01-01']",
            "//a[@n > '7']",
            "//a[1][1]",
            "//a[2]",
            "//a[2][1]",
            "//a[0] or //b",
            "//@a/..",
            "//a/text()/following-sibling::text()",
            "(//a)[3]",
            "//a != number('x')",
            "false() = number('x')",
            "//@a/b = false()",
            "not(//@a/b)",
            "count(/text()) = 0",
            "/node()[2]",
            "//@k/following::a",
            "/a/ancestor-or-self::node()[2]",
        ] {
            assert_eq!(verdict(text), None, "{text}");
        }
    }
}
