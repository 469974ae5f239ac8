//! Canonical text of expressions and of their parts.
//!
//! The text of a whole expression parses to the same cells again, as long as every name can be written: with a prefix
//! map, names take its prefixes; a name whose namespace has none shows as `Q{uri}local`, which only `xpath3` reads.

mod modern;

use super::alternatives::{ANY, is_ignoring, shown};
use super::cells::{
    ArithmeticOp, Axis, CompareOp, Constant, ConstantRef, Expr, ExprId, Function, ListId, NONE, NodeTest, PathStart,
    Query, Step, StepId,
};
use super::semantics;
use super::symbols::{NameTest, Symbol, SymbolTable, parts};
use crate::library::xpath1_number;
use sardonyx_document::XML_URI;

/// Prints parts of one expression.
#[derive(Clone, Copy)]
pub struct Printer<'a> {
    /// The expression.
    pub query: Query<'a>,
    /// Its constants, by slot.
    pub constants: &'a [ConstantRef<'a>],
    /// Names of its symbols.
    pub symbols: &'a dyn SymbolTable,
    /// Prefix to URI, if names are to be written with prefixes.
    pub prefixes: Option<&'a [(&'a str, &'a str)]>,
}

impl std::fmt::Debug for Printer<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Printer")
            .field("query", &self.query)
            .field("constants", &self.constants)
            .finish_non_exhaustive()
    }
}

/// The canonical text of an expression.
pub fn query_text(
    query: Query<'_>,
    constants: &[ConstantRef<'_>],
    symbols: &dyn SymbolTable,
    prefixes: Option<&[(&str, &str)]>,
) -> String {
    Printer { query, constants, symbols, prefixes }.text(query.root)
}

/// Texts of expressions in which each namespace has a prefix of its own, `n1`, `n2` and so on, and their URIs.
///
/// `None` if a text of theirs cannot be written: it has both kinds of quotation marks.
pub fn texts(
    expressions: &[(Query<'_>, &[Constant])],
    symbols: &dyn SymbolTable,
) -> Option<(Vec<String>, Vec<String>)> {
    let has_both =
        |constant: &Constant| matches!(constant, Constant::String(text) if text.contains('"') && text.contains('\''));
    if expressions.iter().flat_map(|(_, constants)| *constants).any(has_both) {
        return None;
    }
    let names = expressions.iter().flat_map(|(query, _)| query.names().collect::<Vec<_>>());
    let uri_of = |symbol| match symbols.resolve(symbol) {
        NameTest::Local(_) => ANY,
        test => parts(test).0,
    };
    let mut uris: Vec<&str> = names.map(uri_of).filter(|uri| !uri.is_empty() && *uri != XML_URI).collect();
    uris.sort_unstable();
    uris.dedup();
    let prefixes: Vec<String> = (1..=uris.len()).map(|number| format!("n{number}")).collect();
    let bound: Vec<(&str, &str)> = prefixes.iter().map(String::as_str).zip(uris.iter().copied()).collect();
    let texts = expressions.iter().map(|(query, constants)| {
        let constants: Vec<ConstantRef<'_>> = constants.iter().map(Constant::as_ref).collect();
        query_text(*query, &constants, symbols, Some(&bound))
    });
    Some((texts.collect(), uris.into_iter().map(str::to_owned).collect()))
}

pub(crate) const UNARY: u8 = 7;
const UNION: u8 = 8;
const PRIMARY: u8 = 9;

pub(crate) fn precedence(expr: Expr) -> u8 {
    match expr {
        Expr::Or(..) => 1,
        Expr::And(..) => 2,
        Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, ..) => 3,
        Expr::Compare(..) => 4,
        Expr::Arithmetic(ArithmeticOp::Add | ArithmeticOp::Subtract, ..) => 5,
        Expr::Arithmetic(..) => 6,
        Expr::Negate(_) => UNARY,
        Expr::Union(..) => UNION,
        other => modern::precedence(other),
    }
}

/// The name of an axis, as queries write it.
pub fn axis_name(axis: Axis) -> &'static str {
    match axis {
        Axis::Ancestor => "ancestor",
        Axis::AncestorOrSelf => "ancestor-or-self",
        Axis::Attribute => "attribute",
        Axis::Child => "child",
        Axis::Descendant => "descendant",
        Axis::DescendantOrSelf => "descendant-or-self",
        Axis::Following => "following",
        Axis::FollowingSibling => "following-sibling",
        Axis::Namespace => "namespace",
        Axis::Parent => "parent",
        Axis::Preceding => "preceding",
        Axis::PrecedingSibling => "preceding-sibling",
        Axis::SelfAxis => "self",
    }
}

/// The sign of a comparison, with the spaces around it.
pub fn compare_sign(op: CompareOp) -> &'static str {
    match op {
        CompareOp::Equal => " = ",
        CompareOp::NotEqual => " != ",
        CompareOp::Less => " < ",
        CompareOp::LessEqual => " <= ",
        CompareOp::Greater => " > ",
        CompareOp::GreaterEqual => " >= ",
    }
}

pub(crate) fn arithmetic_sign(op: ArithmeticOp) -> &'static str {
    match op {
        ArithmeticOp::Add => " + ",
        ArithmeticOp::Subtract => " - ",
        ArithmeticOp::Multiply => " * ",
        ArithmeticOp::Divide => " div ",
        ArithmeticOp::Modulo => " mod ",
    }
}

/// A constant as a literal.
pub fn constant_text(constant: ConstantRef<'_>) -> String {
    match constant {
        ConstantRef::String(text) if text.contains('"') => format!("'{text}'"),
        ConstantRef::String(text) => format!("\"{text}\""),
        // A literal this large is infinite; it can only be written as one.
        ConstantRef::Number(value) if value.is_infinite() => {
            format!("{}1{}", if value < 0.0 { "-" } else { "" }, "0".repeat(309))
        }
        ConstantRef::Number(value) if value == 0.0 && value.is_sign_negative() => "-0".into(),
        ConstantRef::Number(value) => xpath1_number::to_string(value),
    }
}

/// A string as an expression of XPath 1.0. That is a call of `concat` if it has both kinds of quotation marks, which
/// only the search of `sx:search` can have in a parsed expression.
pub fn xpath1_string(text: &str) -> String {
    if text.contains('"') && text.contains('\'') {
        format!("concat('{}')", text.replace('\'', "', \"'\", '"))
    } else {
        constant_text(ConstantRef::String(text))
    }
}

/// `//` before a step, in place of `descendant-or-self::node()/`.
fn is_everything(step: &Step) -> bool {
    step.axis == Axis::DescendantOrSelf && step.test == NodeTest::Node && step.predicates == NONE
}

impl<'a> Printer<'a> {
    /// The value of an expression that is a string literal.
    pub fn string(&self, expr: ExprId) -> Option<&'a str> {
        let Expr::StringConstant(slot) = self.query.expr(expr) else { return None };
        match self.constants.get(slot as usize)? {
            ConstantRef::String(text) => Some(text),
            ConstantRef::Number(_) => None,
        }
    }

    /// The text of an expression.
    pub fn text(&self, expr: ExprId) -> String {
        let mut out = String::new();
        self.expr(expr, 0, &mut out);
        out
    }

    /// The text of a path's start and its steps from `first` up to and including `last`, that one with its first
    /// `predicates` predicates.
    pub fn path_text(&self, start: PathStart, first: StepId, last: StepId, predicates: usize) -> String {
        let mut out = String::new();
        self.path(start, first, last, predicates, &mut out);
        out
    }

    /// The text of one step, without the slash before it.
    pub fn step_text(&self, step: Step) -> String {
        let mut out = String::new();
        self.step(&step, usize::MAX, &mut out);
        out
    }

    fn expr(&self, id: ExprId, least: u8, out: &mut String) {
        let expr = self.query.expr(id);
        let own = precedence(expr);
        // `/ or a` would read `or` as a step.
        let bare_root = least > 0 && matches!(expr, Expr::Path(PathStart::Root, NONE));
        if own < least || bare_root {
            out.push('(');
            self.expr(id, 0, out);
            out.push(')');
            return;
        }
        match expr {
            // The parser balances these chains again, whatever their shape.
            Expr::Or(a, b) => self.pair(a, " or ", b, own, own, out),
            Expr::And(a, b) => self.pair(a, " and ", b, own, own, out),
            Expr::Union(a, b) => self.pair(a, " | ", b, own, own, out),
            Expr::Compare(op, a, b) => self.pair(a, compare_sign(op), b, own, own + 1, out),
            Expr::Arithmetic(op, a, b) => self.pair(a, arithmetic_sign(op), b, own, own + 1, out),
            Expr::Negate(a) => {
                out.push('-');
                self.expr(a, UNARY, out);
            }
            Expr::StringConstant(slot) | Expr::NumberConstant(slot) => match self.constants.get(slot as usize) {
                // Only XPath 3.1 can write both kinds of quotation marks.
                Some(ConstantRef::String(text))
                    if self.query.is_xpath3() && text.contains('"') && text.contains('\'') =>
                {
                    out.push_str(&format!("\"{}\"", text.replace('"', "\"\"")));
                }
                Some(constant) => out.push_str(&constant_text(*constant)),
                None => out.push('?'), // a signature without its row
            },
            Expr::Call(Function::Search, arguments) if !self.query.is_xpath3() => self.search(arguments, out),
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) => {
                out.push_str(function.name());
                self.members(arguments, out);
            }
            Expr::Path(start, first) => self.path(start, first, NONE, usize::MAX, out),
            Expr::Filter(primary, predicates) => {
                self.primary(primary, out);
                self.predicates(predicates, usize::MAX, out);
            }
            other => self.modern(other, out),
        }
    }

    /// Arguments, or the members of a sequence, in parentheses.
    fn members(&self, list: ListId, out: &mut String) {
        out.push('(');
        for (number, member) in self.query.list(list).enumerate() {
            if number > 0 {
                out.push_str(", ");
            }
            self.expr(member, 0, out);
        }
        out.push(')');
    }

    /// Writes a call of `sx:search` in XPath 1.0.
    fn search(&self, arguments: ListId, out: &mut String) {
        let argument_text = |argument| self.string(argument).map_or_else(|| self.text(argument), xpath1_string);
        let texts: Vec<String> = self.query.list(arguments).map(argument_text).collect();
        out.push_str(&format!("{}({})", Function::Search.name(), texts.join(", ")));
    }

    fn pair(&self, a: ExprId, sign: &str, b: ExprId, left: u8, right: u8, out: &mut String) {
        self.expr(a, left, out);
        out.push_str(sign);
        self.expr(b, right, out);
    }

    /// What a filter's predicates or a path's steps are applied to.
    fn primary(&self, id: ExprId, out: &mut String) {
        let bare = matches!(
            self.query.expr(id),
            Expr::Call(..)
                | Expr::Filter(..)
                | Expr::Apply(..)
                | Expr::Variable(_)
                | Expr::Sequence(_)
                | Expr::ContextItem
                | Expr::Cast(_, true, _)
        );
        self.expr(id, if bare { 0 } else { PRIMARY + 1 }, out);
    }

    fn path(&self, start: PathStart, first: StepId, last: StepId, predicates: usize, out: &mut String) {
        let mut needs_slash = match start {
            PathStart::Root => true,
            PathStart::Context => false,
            PathStart::Expr(primary) => {
                self.primary(primary, out);
                true
            }
        };
        if first == NONE && start == PathStart::Root {
            out.push('/');
        }
        let mut at = first;
        let mut doubled = false;
        while at != NONE {
            let step = self.query.step(at);
            let shown = if at == last { predicates } else { usize::MAX };
            let positional = semantics::is_positional_list(self.query, step.predicates);
            let short = step.axis == Axis::Descendant && !positional && !doubled;
            if (short || (is_everything(&step) && !doubled)) && !needs_slash {
                out.push('.');
            }
            if is_everything(&step) && !doubled {
                out.push_str("//");
                if step.next == NONE || at == last {
                    out.push('.');
                }
                doubled = true;
            } else {
                if short {
                    out.push_str("//");
                } else if needs_slash && !doubled {
                    out.push('/');
                }
                let step = if short { Step { axis: Axis::Child, ..step } } else { step };
                self.step(&step, shown, out);
                doubled = false;
            }
            needs_slash = true;
            if at == last {
                break;
            }
            at = step.next;
        }
    }

    fn step(&self, step: &Step, predicates: usize, out: &mut String) {
        match (step.axis, step.test, step.predicates) {
            (Axis::SelfAxis, NodeTest::Node, NONE) => return out.push('.'),
            (Axis::Parent, NodeTest::Node, NONE) => return out.push_str(".."),
            (Axis::Child, ..) => {}
            (Axis::Attribute, ..) => out.push('@'),
            (axis, ..) => {
                out.push_str(axis_name(axis));
                out.push_str("::");
            }
        }
        match step.test {
            NodeTest::Node => out.push_str("node()"),
            NodeTest::Any => out.push('*'),
            NodeTest::Name(symbol) => self.name(symbol, step.axis == Axis::Attribute, out),
            NodeTest::Text => out.push_str("text()"),
            NodeTest::Comment => out.push_str("comment()"),
            NodeTest::ProcessingInstruction => out.push_str("processing-instruction()"),
            NodeTest::ProcessingInstructionNamed(symbol) => {
                let (_, target) = super::symbols::parts(self.symbols.resolve(symbol));
                out.push_str("processing-instruction(");
                out.push_str(&constant_text(ConstantRef::String(target)));
                out.push(')');
            }
        }
        self.predicates(step.predicates, predicates, out);
    }

    fn predicates(&self, list: ListId, count: usize, out: &mut String) {
        for predicate in self.query.list(list).take(count) {
            out.push('[');
            self.expr(predicate, 0, out);
            out.push(']');
        }
    }

    fn name(&self, symbol: Symbol, attribute: bool, out: &mut String) {
        let prefixes = self.prefixes.unwrap_or_default();
        let (uri, local) = match self.symbols.resolve(symbol) {
            NameTest::Local(local) if self.query.is_xpath3() => return out.push_str(&format!("*:{local}")),
            // Without such a prefix, the expression ignores namespaces.
            NameTest::Local(local) if !prefixes.iter().any(|(_, bound)| *bound == ANY) => return out.push_str(local),
            NameTest::Local(local) => (ANY, local),
            NameTest::Expanded(uri, local) => (uri, local),
            NameTest::Namespace(uri) => (uri, "*"),
        };
        // The binding that stands for `ignore_namespaces` has no prefix that a query could write.
        if uri == ANY && is_ignoring(prefixes) {
            return out.push_str(local);
        }
        // Unprefixed means the default namespace for elements, but never for attributes or `*`.
        let default = prefixes.iter().find(|(prefix, _)| prefix.is_empty()).map_or("", |(_, uri)| uri);
        if local != "*" && uri == if attribute { "" } else { default } {
            return out.push_str(local);
        }
        match prefixes.iter().find(|(prefix, bound)| !prefix.is_empty() && !uri.is_empty() && *bound == uri) {
            Some((prefix, _)) => out.push_str(prefix),
            None if uri == sardonyx_document::XML_URI => out.push_str("xml"),
            None => {
                out.push_str("Q{");
                out.push_str(&shown(uri));
                out.push('}');
                return out.push_str(local);
            }
        }
        out.push(':');
        out.push_str(local);
    }
}
