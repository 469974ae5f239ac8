//! The parser: its state, and how it reads the smallest parts.
//!
//! XQuery has no tokens that could be told apart without knowing what is being read (names are keywords in some places,
//! constructors have rules of their own), so the parser reads characters.

use super::alternatives::alternative;
use super::ast::{Expr, Module, Name, Slot, Step, TypeOp};
use super::calls::passes_on;
use super::decimal_formats::DeclaredFormat;
use super::declared::Declared;
use super::error::{XQueryError, XQueryErrorKind};
use super::joined::primes;
use crate::ir::alternatives::{in_words, is_ignoring, is_several};
use crate::syntax::xpath::error::respelling;
use crate::syntax::xpath::parser::QueryLimits;
use sardonyx_document::chars::{find_forbidden, name_run};
use sardonyx_document::{XML_URI, XMLNS_URI};
use std::borrow::Cow;

/// What a query's names and sizes are judged by.
#[derive(Clone, Copy, Debug, Default)]
pub struct StaticContext<'a> {
    /// Prefix to namespace URI; the prefix `""` is the namespace of unprefixed element names.
    pub namespaces: &'a [(&'a str, &'a str)],
    /// Bounds.
    pub limits: QueryLimits,
}

/// Result of reading something.
pub(super) type Parsed<T> = Result<T, XQueryError>;

pub(super) const XS_URI: &str = "http://www.w3.org/2001/XMLSchema";
pub(super) const FN_URI: &str = "http://www.w3.org/2005/xpath-functions";
pub(super) const PREDECLARED: [(&str, &str); 5] = [
    ("xml", XML_URI),
    ("xs", XS_URI),
    ("xsi", "http://www.w3.org/2001/XMLSchema-instance"),
    ("fn", FN_URI),
    ("local", "http://www.w3.org/2005/xquery-local-functions"),
];

/// Most names in scope of one sort (variables, namespaces): looking one up compares it with all of them.
const MOST_IN_SCOPE: usize = 1000;

/// Parses a query.
///
/// # Errors
/// If the text is no query of the subset, or exceeds the limits.
pub fn parse<'t>(text: &'t str, context: &StaticContext<'t>) -> Result<Module, XQueryError> {
    Parser::new(text, context).module()
}

/// The end of the comment that begins at `start`, if it has one; comments nest.
pub(crate) fn comment_end(text: &str, start: usize) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut open = 1;
    let mut at = start + 2;
    while open > 0 {
        match bytes.get(at..at + 2)? {
            b"(:" => {
                open += 1;
                at += 2;
            }
            b":)" => {
                open -= 1;
                at += 2;
            }
            _ => at += 1,
        }
    }
    Some(at)
}

/// The language that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    XQuery,
    XPath3,
}

/// A text being parsed.
pub(super) struct Parser<'t> {
    pub(super) text: &'t str,
    pub(super) at: usize,
    pub(super) dialect: Dialect,
    /// Whether the prefixes of name tests need no binding.
    pub(super) ignore_namespaces: bool,
    pub(super) limits: QueryLimits,
    pub(super) depth: usize,
    /// The deepest level of the tree that the expression being read has so far, counted like `depth`.
    pub(super) reach: usize,
    /// The levels of the longest chain of `and`, `or` or `|` beyond its first. They do not count towards the limit.
    pub(super) free_levels: usize,
    nodes: usize,
    /// Namespaces in scope, inner ones last.
    pub(super) namespaces: Vec<(Cow<'t, str>, Cow<'t, str>)>,
    /// Variables in scope, inner ones last.
    pub(super) variables: Vec<(Name, Slot)>,
    /// The variables of the prolog.
    pub(super) declared: Vec<Declared>,
    pub(super) decimal_formats: Vec<DeclaredFormat>,
    /// How many bytes have been put in the places of declared variables and decimal formats.
    pub(super) substituted_bytes: usize,
    /// For each slot, whether the variable may hold constructed nodes.
    pub(super) constructed: Vec<bool>,
    /// Whether the context item may be a constructed node.
    pub(super) in_constructed: bool,
    /// The URI that the query calls its document.
    pub(super) document_uri: Option<String>,
    /// Whether the query reads the document in another way than by that URI.
    pub(super) reads_context: bool,
    pub(super) preserve_space: bool,
    pub(super) empty_greatest: bool,
    pub(super) has_switch_or_grouping: bool,
    /// Whether the text has namespace declarations in constructors, or what looks like them.
    pub(super) has_declarations: bool,
    /// Whether this parser only looks ahead: names may have prefixes that are not known yet.
    pub(super) is_scout: bool,
    /// Whether this is the constructor of a join, which sees its variables' nodes and nothing else.
    pub(super) in_join: bool,
    /// Whether there is a context item that the query chose itself: in steps and predicates.
    pub(super) has_focus: bool,
    /// In a join: the variables that the constructor does not bind, with the places of their first uses.
    pub(super) free: Vec<(Name, usize)>,
    /// For each call whose pattern, flags or replacement is computed, inner calls first: the places of its arguments.
    pub(super) pattern_calls: Vec<Vec<usize>>,
}

impl<'t> Parser<'t> {
    pub(super) fn new(text: &'t str, context: &StaticContext<'t>) -> Parser<'t> {
        Parser { has_declarations: text.contains("xmlns"), ..Parser::without_constructors(text, context) }
    }

    /// A parser for a text that has no constructors. It takes no scan of the text, so each operand can have its own.
    pub(super) fn without_constructors(text: &'t str, context: &StaticContext<'t>) -> Parser<'t> {
        let given = PREDECLARED.iter().chain(context.namespaces);
        Parser {
            text,
            at: 0,
            dialect: Dialect::XQuery,
            ignore_namespaces: is_ignoring(context.namespaces),
            limits: context.limits,
            depth: 0,
            reach: 0,
            free_levels: 0,
            nodes: 0,
            namespaces: given.map(|(prefix, uri)| (Cow::Borrowed(*prefix), Cow::Borrowed(*uri))).collect(),
            variables: Vec::new(),
            declared: Vec::new(),
            decimal_formats: Vec::new(),
            substituted_bytes: 0,
            constructed: Vec::new(),
            in_constructed: false,
            document_uri: None,
            reads_context: false,
            preserve_space: false,
            empty_greatest: false,
            has_switch_or_grouping: false,
            has_declarations: false,
            is_scout: false,
            in_join: false,
            has_focus: false,
            free: Vec::new(),
            pattern_calls: Vec::new(),
        }
    }

    /// Reads the whole text.
    pub(super) fn module(mut self) -> Parsed<Module> {
        let text = self.text;
        if text.len() > self.limits.length_bytes {
            let message =
                format!("the query has {} bytes, more than query_bytes = {}", text.len(), self.limits.length_bytes);
            return Err(self.error_at(XQueryErrorKind::Limit, message, 0));
        }
        // What is written into results has to be XML.
        if let Some((offset, found)) = find_forbidden(text) {
            let message = format!("the character {found:?} is not allowed in XML");
            return Err(self.error_at(XQueryErrorKind::Syntax, message, offset));
        }
        self.prolog()?;
        let mut body = self.expression()?;
        self.skip();
        if self.at < text.len() {
            return Err(self.unexpected("the end of the query or an operator"));
        }
        self.check_unused_declarations()?;
        let has_unchecked_pattern = self.check_computed_patterns(&body)?;
        self.guard_redactions(&mut body)?;
        let second_document = self.document_uri.filter(|_| self.reads_context).map(Into::into);
        Ok(Module {
            body,
            slots: self.constructed.len() as Slot,
            second_document,
            has_unchecked_pattern,
            has_switch_or_grouping: self.has_switch_or_grouping,
        })
    }

    /// A parser that looks ahead from here for namespace declarations or the end of an expression; it knows no names and takes all.
    pub(super) fn scout(&self) -> Parser<'t> {
        Parser {
            is_scout: true,
            namespaces: Vec::new(),
            variables: Vec::new(),
            declared: Vec::new(),
            decimal_formats: Vec::new(),
            constructed: Vec::new(),
            document_uri: None,
            free: Vec::new(),
            pattern_calls: Vec::new(),
            ..*self
        }
    }

    pub(super) fn error_at(&self, kind: XQueryErrorKind, message: impl Into<String>, offset: usize) -> XQueryError {
        XQueryError::new(kind, message, self.text, offset)
    }

    pub(super) fn syntax(&self, message: impl Into<String>) -> XQueryError {
        self.error_at(XQueryErrorKind::Syntax, message, self.at)
    }

    pub(super) fn unsupported(&self, feature: &str, offset: usize) -> XQueryError {
        let subset = match self.dialect {
            Dialect::XQuery => "the subset of XQuery that is available (docs/reference/xquery.md)",
            Dialect::XPath3 => "xpath3, the subset of XPath 3.1 that is available (docs/reference/xpath3.md)",
        };
        let instead = alternative(feature, self.dialect).map(|instead| format!("; {instead}")).unwrap_or_default();
        self.error_at(XQueryErrorKind::Unsupported, format!("{feature}: not in {subset}{instead}"), offset)
    }

    /// Refuses in `xpath3` what only XQuery has.
    pub(super) fn only_in_xquery(&self, feature: &str, offset: usize) -> Parsed<()> {
        if self.dialect == Dialect::XQuery {
            return Ok(());
        }
        let message = format!("{feature}: XQuery, not xpath3 (docs/reference/xpath3.md)");
        Err(self.error_at(XQueryErrorKind::Unsupported, message, offset))
    }

    /// The error for what is at the current place.
    pub(super) fn unexpected(&self, expected: &str) -> XQueryError {
        let rest = &self.text[self.at..];
        if rest.is_empty() {
            return self.syntax(format!("the query ends where {expected} is expected"));
        }
        let length = name_run(rest).max(rest.chars().next().map_or(1, char::len_utf8));
        let found: String = rest[..length].chars().take(20).collect();
        self.syntax(format!("found {found:?} where {expected} is expected{}", respelling(&found)))
    }

    /// Counts a node of the tree.
    pub(super) fn node(&mut self) -> Parsed<()> {
        self.nodes += 1;
        if self.nodes > self.limits.cells {
            let message = format!("the query has more than query_parts = {} parts", self.limits.cells);
            return Err(self.error_at(XQueryErrorKind::Limit, message, self.at));
        }
        Ok(())
    }

    /// Reads something nested: depth is bounded, so that recursion is.
    pub(super) fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.depth += 1;
        self.check_depth(self.depth)?;
        self.reach = self.reach.max(self.depth);
        let result = read(self);
        self.depth -= 1;
        result
    }

    /// What was read goes `levels` down, below what is put around it: operators and the like nest without brackets.
    pub(super) fn deepen(&mut self, levels: usize) -> Parsed<()> {
        self.reach += levels;
        self.check_depth(self.reach.saturating_sub(self.free_levels))
    }

    /// In `xpath3`, what was read nests `levels` deeper as cells than as text.
    pub(super) fn deepen_cells(&mut self, levels: usize) -> Parsed<()> {
        if self.dialect == Dialect::XPath3 { self.deepen(levels) } else { Ok(()) }
    }

    fn check_depth(&self, depth: usize) -> Parsed<()> {
        if depth > self.limits.depth {
            let message = format!("the query nests deeper than query_depth = {}", self.limits.depth);
            return Err(self.error_at(XQueryErrorKind::Limit, message, self.at));
        }
        Ok(())
    }

    #[inline]
    pub(super) fn byte(&self, ahead: usize) -> u8 {
        self.text.as_bytes().get(self.at + ahead).copied().unwrap_or(0)
    }

    pub(super) fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    /// Skips white space and comments. A comment that does not end is left for the next expectation to fail on.
    pub(super) fn skip(&mut self) {
        loop {
            while matches!(self.byte(0), b' ' | b'\t' | b'\n' | b'\r') {
                self.at += 1;
            }
            if !(self.byte(0) == b'(' && self.byte(1) == b':') {
                return;
            }
            let Some(at) = comment_end(self.text, self.at) else { return };
            self.at = at;
        }
    }

    /// Takes a piece of punctuation after white space, if it comes next.
    pub(super) fn take(&mut self, wanted: &str) -> bool {
        self.skip();
        let found = self.rest().starts_with(wanted);
        if found {
            self.at += wanted.len();
        }
        found
    }

    pub(super) fn expect(&mut self, wanted: &str) -> Parsed<()> {
        if self.take(wanted) { Ok(()) } else { Err(self.unexpected(&format!("{wanted:?}"))) }
    }

    /// Takes a keyword after white space, if it comes next as a whole name.
    pub(super) fn keyword(&mut self, wanted: &str) -> bool {
        self.skip();
        let found = self.peek_name() == wanted;
        if found {
            self.at += wanted.len();
        }
        found
    }

    pub(super) fn expect_keyword(&mut self, wanted: &str) -> Parsed<()> {
        if self.keyword(wanted) { Ok(()) } else { Err(self.unexpected(&format!("{wanted:?}"))) }
    }

    /// The name without colon that comes next, or nothing.
    pub(super) fn peek_name(&self) -> &'t str {
        let rest = self.rest();
        let first = rest.as_bytes().first().copied().unwrap_or(0);
        if first < 128 && !(first.is_ascii_alphabetic() || first == b'_') {
            return "";
        }
        // Most names are short and ASCII.
        let ascii = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.'));
        let length = ascii.count();
        if rest.as_bytes().get(length).is_none_or(u8::is_ascii) {
            return &rest[..length];
        }
        let run = &rest[..name_run(rest)];
        let run = &run[..run.find(':').unwrap_or(run.len())];
        if sardonyx_document::chars::is_ncname(run) { run } else { "" }
    }

    pub(super) fn ncname(&mut self, what: &str) -> Parsed<&'t str> {
        let name = self.peek_name();
        if name.is_empty() {
            return Err(self.unexpected(what));
        }
        self.at += name.len();
        Ok(name)
    }

    /// A name, perhaps with a prefix, as written.
    pub(super) fn qname(&mut self, what: &str) -> Parsed<(&'t str, &'t str)> {
        let first = self.ncname(what)?;
        if self.byte(0) == b':' && self.byte(1) != b':' {
            let before = self.at;
            self.at += 1;
            let second = self.peek_name();
            if !second.is_empty() {
                self.at += second.len();
                return Ok((first, second));
            }
            self.at = before;
        }
        Ok(("", first))
    }

    /// The URI that a prefix is bound to; unbound, the empty prefix is the empty URI.
    pub(super) fn bound(&self, prefix: &str, offset: usize) -> Parsed<&str> {
        match self.namespaces.iter().rev().find(|(known, _)| known == prefix) {
            Some((_, uri)) if !uri.is_empty() || prefix.is_empty() => Ok(uri),
            _ if prefix.is_empty() || self.is_scout => Ok(""),
            _ => {
                let message = format!("the prefix {prefix:?} is bound to no namespace");
                Err(self.error_at(XQueryErrorKind::UnboundPrefix, message, offset))
            }
        }
    }

    /// A name with its prefix resolved; unprefixed ones are in the default element namespace if `is_element`.
    pub(super) fn resolve(&self, (prefix, local): (&str, &str), is_element: bool, offset: usize) -> Parsed<Name> {
        let uri = if prefix.is_empty() && !is_element { "" } else { self.bound(prefix, offset)? };
        Ok(Name { prefix: prefix.into(), uri: uri.into(), local: local.into() })
    }

    /// The URI of `Q{uri}`, if that comes next.
    pub(super) fn braced_uri(&mut self) -> Parsed<Option<String>> {
        if !self.rest().starts_with("Q{") {
            return Ok(None);
        }
        let start = self.at;
        self.at += 2;
        let mut uri = String::new();
        loop {
            match self.rest().chars().next() {
                Some('}') => break,
                None | Some('{') => return Err(self.error_at(XQueryErrorKind::Syntax, "this Q{ does not end", start)),
                Some('&') if self.dialect == Dialect::XQuery => uri.push(self.reference()?),
                Some(other) => {
                    uri.push(other);
                    self.at += other.len_utf8();
                }
            }
        }
        self.at += 1;
        let uri = uri.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
        if uri == XMLNS_URI {
            return Err(self.error_at(XQueryErrorKind::Syntax, format!("no name is in the namespace {uri}"), start));
        }
        Ok(Some(uri))
    }

    /// `Q{uri}local`, or a name whose prefix is resolved as by [`Self::resolve`].
    pub(super) fn expanded_name(&mut self, what: &str, is_element: bool) -> Parsed<Name> {
        let offset = self.at;
        if let Some(uri) = self.braced_uri()? {
            return Ok(Name { prefix: "".into(), uri: uri.into(), local: self.ncname("a local name")?.into() });
        }
        let name = self.qname(what)?;
        self.resolve(name, is_element, offset)
    }

    /// The name of something constructed, which has one namespace.
    pub(super) fn made_name(&self, name: (&str, &str), is_element: bool, offset: usize) -> Parsed<Name> {
        let resolved = self.resolve(name, is_element, offset)?;
        if is_several(&resolved.uri) {
            let what =
                if name.0.is_empty() { "the default namespace".into() } else { format!("the prefix {:?}", name.0) };
            let message = format!(
                "{what} stands for {}, and what is constructed has one namespace: declare it there with xmlns",
                in_words(&resolved.uri)
            );
            return Err(self.error_at(XQueryErrorKind::UnboundPrefix, message, offset));
        }
        Ok(resolved)
    }

    /// `$name`, where a variable is bound.
    pub(super) fn variable_name(&mut self) -> Parsed<Name> {
        self.expect("$")?;
        self.skip();
        let mut name = self.expanded_name("the name of a variable", false)?;
        let primes = if self.in_join { primes(self.rest()) } else { "" };
        if !primes.is_empty() {
            name.local = [&name.local, primes].concat().into();
            self.at += primes.len();
        }
        Ok(name)
    }

    /// Brings a variable into scope.
    pub(super) fn bind(&mut self, name: Name, is_constructed: bool) -> Parsed<Slot> {
        self.check_scope(self.variables.len())?;
        let slot = self.constructed.len() as Slot;
        self.constructed.push(is_constructed);
        self.variables.push((name, slot));
        Ok(slot)
    }

    /// Refuses to bring more into scope than can be looked through quickly.
    pub(super) fn check_scope(&self, count: usize) -> Parsed<()> {
        if count >= MOST_IN_SCOPE {
            let message = format!("more than {MOST_IN_SCOPE} variables, namespaces or attributes in one place");
            return Err(self.error_at(XQueryErrorKind::Limit, message, self.at));
        }
        Ok(())
    }

    /// Whether an expression may give constructed nodes.
    pub(super) fn may_construct(&self, expr: &Expr) -> bool {
        self.constructs(expr, self.in_constructed)
    }

    /// The same where the context item may be a constructed node, or may not.
    fn constructs(&self, expr: &Expr, in_constructed: bool) -> bool {
        let may = |expr: &Expr| self.constructs(expr, in_constructed);
        match expr {
            Expr::Element(_)
            | Expr::ComputedAttribute(..)
            | Expr::ComputedText(_)
            | Expr::Comment(_)
            | Expr::ProcessingInstruction(..) => true,
            Expr::Context => in_constructed,
            Expr::Variable(slot) => self.constructed.get(*slot as usize).is_some_and(|is_constructed| *is_constructed),
            Expr::Sequence(members) => members.iter().any(may),
            Expr::Flwor(flwor) => may(&flwor.result),
            Expr::If(_, yes, no) => may(yes) || may(no),
            Expr::Switch(switch) => switch.cases.iter().any(|(_, result)| may(result)) || may(&switch.default),
            Expr::Filter(primary, _) | Expr::Typed(TypeOp::Treat, primary, _) => may(primary),
            Expr::Map(items, each) => self.constructs(each, may(items)),
            Expr::Path(path) => matches!(path.steps.last(), Some(Step::Expr(expr)) if may(expr)),
            Expr::Call(function, _) if function.constructs() => true,
            Expr::Call(function, arguments) => {
                arguments.iter().enumerate().any(|(at, argument)| passes_on(*function, at) && may(argument))
            }
            _ => false,
        }
    }

    /// Refuses to go on from constructed nodes.
    pub(super) fn refuse_constructed(&self, expr: &Expr, offset: usize) -> Parsed<()> {
        if self.may_construct(expr) {
            return Err(self.unsupported("paths into constructed nodes", offset));
        }
        Ok(())
    }
}
