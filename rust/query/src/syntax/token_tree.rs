//! The tokens of a query in any language, nested by their brackets.
//!
//! This reading knows no grammar and refuses nothing. It serves where a parser cannot: for drafts and refused queries,
//! for filters with `sx:lookup`, and for edits that keep the rest of a text as its author wrote it. The lexers of the
//! parsers cannot serve here: each knows one language, and stops at its first error.

use super::xquery::joined::primes;
use super::xquery::parser::comment_end;
use sardonyx_document::chars::{is_name_char, is_name_start, is_space};
use std::ops::Deref;

/// The lexical rules of a language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// XPath 1.0 and 3.1.
    XPath,
    /// Also has direct constructors.
    XQuery,
    /// Also has primes, `->`, and a constructor after `SELECT`.
    Xscl,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A name test or an axis; also a keyword where an operand may stand.
    Name,
    /// A string literal, with its quotes.
    String,
    Number,
    Variable,
    /// `.` or `..`
    Dots,
    /// `/`, `//`, `::` or `@`
    Link,
    /// Any other sign, and a word after an operand.
    Operator,
    /// A function or a node type, with its arguments.
    Call,
    Parentheses,
    Predicate,
    Braces,
    /// The name of a constructed element or attribute.
    Markup,
}

/// A token, or a pair of brackets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'t> {
    pub(crate) kind: Kind,
    /// Of a call, its name; of other brackets, the opening one.
    pub(crate) text: &'t str,
    pub(crate) start: usize,
    /// Of brackets, where the closing one ends.
    pub(crate) end: usize,
    /// How many brackets are around it.
    pub(crate) depth: usize,
    /// How many of the following tokens are inside it.
    inside: usize,
}

impl Token<'_> {
    pub(crate) fn is_operator(&self, text: &str) -> bool {
        self.kind == Kind::Operator && self.text == text
    }

    pub(crate) fn is_operand(&self) -> bool {
        !matches!(self.kind, Kind::Link | Kind::Operator)
    }

    pub(crate) fn is_slash(&self) -> bool {
        matches!(self.text, "/" | "//") && self.kind == Kind::Link
    }

    pub(crate) fn has_brackets(&self) -> bool {
        matches!(self.kind, Kind::Call | Kind::Parentheses | Kind::Predicate | Kind::Braces)
    }

    pub(crate) fn is_node_type(&self) -> bool {
        self.kind == Kind::Call && matches!(self.text, "node" | "text" | "comment" | "processing-instruction")
    }
}

/// A token with what is inside its brackets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tree<'a> {
    token: &'a Token<'a>,
    /// All tokens inside, at any depth.
    pub(crate) descendants: &'a [Token<'a>],
}

impl<'a> Deref for Tree<'a> {
    type Target = Token<'a>;

    fn deref(&self) -> &Token<'a> {
        self.token
    }
}

impl<'a> Tree<'a> {
    pub(crate) fn children(&self) -> Vec<Tree<'a>> {
        outermost(self.descendants)
    }
}

fn outermost<'a>(mut tokens: &'a [Token<'a>]) -> Vec<Tree<'a>> {
    let mut trees = Vec::new();
    while let Some((token, rest)) = tokens.split_first() {
        let (descendants, after) = rest.split_at(token.inside);
        trees.push(Tree { token, descendants });
        tokens = after;
    }
    trees
}

/// The tokens of a text. They are kept in one list, so that no nesting needs recursion to be read or dropped.
#[derive(Debug)]
pub(crate) struct Tokens<'t> {
    /// In the order of the text, without comments and closing brackets.
    pub(crate) all: Vec<Token<'t>>,
    /// The first bracket or comment that has no counterpart: a message and its place.
    pub(crate) fault: Option<(String, usize)>,
}

impl<'t> Tokens<'t> {
    pub(crate) fn of(text: &'t str, dialect: Dialect) -> Tokens<'t> {
        let tokens = Tokens { all: Vec::new(), fault: None };
        let mut lexer = Lexer { text, dialect, at: 0, tokens, open: Vec::new(), elements: 0, previous: None };
        while lexer.at < text.len() {
            match lexer.open.last().copied() {
                None | Some(Open::Bracket(..)) => lexer.expression(),
                Some(Open::StartTag) => lexer.start_tag(),
                Some(Open::Value(quote)) => lexer.characters(quote),
                Some(Open::Content) => lexer.characters('<'),
            }
        }
        while let Some(open) = lexer.open.pop() {
            if let Open::Bracket(token, at) = open {
                lexer.fail(format!("'{}' is never closed", &text[at..=at]), at);
                lexer.finish(token);
            }
        }
        lexer.tokens
    }

    /// The tokens outside all brackets.
    pub(crate) fn top(&self) -> Vec<Tree<'_>> {
        outermost(&self.all)
    }

    /// The top, and the children of each pair of brackets.
    pub(crate) fn levels(&self) -> impl Iterator<Item = Vec<Tree<'_>>> {
        let brackets = self.all.iter().enumerate().filter(|(_, token)| token.inside > 0);
        std::iter::once(self.top()).chain(brackets.map(|(at, token)| outermost(&self.all[at + 1..][..token.inside])))
    }
}

/// The operators of XPath that compare, each of which gives a truth value.
pub(crate) const COMPARISONS: &[&str] =
    &["=", "!=", "<", "<=", ">", ">=", "eq", "ne", "lt", "le", "gt", "ge", "<<", ">>"];
const TIGHTER: &[&str] = &["+", "-", "*", "div", "idiv", "mod", "|", "||", "!", "=>"];
const PAIRS: &[&str] = &["!=", "<=", ">=", "<<", ">>", "||", "=>", ":="];
/// Keywords that another keyword follows, as in `order by` and `descending return`.
const MODIFIERS: &[&str] =
    &["order", "group", "stable", "ascending", "descending", "empty", "greatest", "least", "default"];
const BOOLEAN_FUNCTIONS: &[&str] = &[
    "not",
    "true",
    "boolean",
    "exists",
    "contains",
    "starts-with",
    "ends-with",
    "matches",
    "sx:contains-words",
    "sx:search",
];

/// The text from the first of some tokens to the last.
pub(crate) fn source<'t>(text: &'t str, trees: &[Tree<'_>]) -> &'t str {
    trees.first().zip(trees.last()).map_or("", |(first, last)| &text[first.start..last.end])
}

/// The operands of an operator; all tokens if it is not among them.
pub(crate) fn operands<'s, 'a>(trees: &'s [Tree<'a>], operator: &str) -> Vec<&'s [Tree<'a>]> {
    trees.split(|tree| tree.is_operator(operator)).collect()
}

/// Whether tokens are a location path: steps along axes, with predicates.
pub(crate) fn is_path(trees: &[Tree<'_>]) -> bool {
    let is_of_path = |tree: &Tree<'_>| matches!(tree.kind, Kind::Name | Kind::Dots | Kind::Link | Kind::Predicate);
    trees.iter().all(|tree| is_of_path(tree) || tree.is_node_type())
}

fn is_boolean(operator: &str) -> bool {
    matches!(operator, "or" | "and") || COMPARISONS.contains(&operator)
}

/// Whether `or` and then `and` bind least tightly here, which they do not in `some $x in a satisfies b or c`.
pub(crate) fn has_plain_operators(trees: &[Tree<'_>]) -> bool {
    trees.iter().all(|tree| tree.kind != Kind::Operator || is_boolean(tree.text) || TIGHTER.contains(&tree.text))
}

/// Whether the content of a predicate may depend on the position of its node.
pub(crate) fn may_be_positional(trees: &[Tree<'_>]) -> bool {
    let is_condition = match trees {
        [only] if only.kind == Kind::Call && BOOLEAN_FUNCTIONS.contains(&only.text) => true,
        _ if is_path(trees) => true,
        _ => {
            has_plain_operators(trees) && trees.iter().any(|tree| tree.kind == Kind::Operator && is_boolean(tree.text))
        }
    };
    let mut pending = trees.to_vec();
    while let Some(tree) = pending.pop() {
        if tree.kind == Kind::Call && matches!(local_name(tree.text), "position" | "last") {
            return true;
        }
        if tree.kind != Kind::Predicate {
            pending.extend(tree.children());
        }
    }
    !is_condition
}

/// The axis of the node test at a place.
pub(crate) fn axis<'a>(trees: &[Tree<'a>], at: usize) -> &'a str {
    match &trees[..at] {
        [.., link] if link.text == "@" => "attribute",
        [.., axis, link] if link.text == "::" => axis.text,
        _ => "child",
    }
}

/// A name without its prefix or `Q{uri}`.
pub(crate) fn local_name(name: &str) -> &str {
    name.rsplit(['}', ':']).next().unwrap_or(name)
}

/// What the lexer is inside of.
#[derive(Clone, Copy)]
enum Open {
    /// The number of the token, and the place of its opening bracket.
    Bracket(usize, usize),
    StartTag,
    /// The value of an attribute, with its quote.
    Value(char),
    Content,
}

struct Lexer<'t> {
    text: &'t str,
    dialect: Dialect,
    at: usize,
    tokens: Tokens<'t>,
    open: Vec<Open>,
    /// How many constructed elements are open.
    elements: usize,
    /// The number of the token before, within the same brackets.
    previous: Option<usize>,
}

impl<'t> Lexer<'t> {
    fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    fn fail(&mut self, message: String, at: usize) {
        self.tokens.fault.get_or_insert((message, at));
    }

    /// Takes the text up to `end` as a token.
    fn push(&mut self, kind: Kind, end: usize) {
        let start = std::mem::replace(&mut self.at, end);
        self.previous = Some(self.tokens.all.len());
        self.tokens.all.push(Token {
            kind,
            text: &self.text[start..end],
            start,
            end,
            depth: self.open.len(),
            inside: 0,
        });
    }

    fn open_bracket(&mut self, kind: Kind) {
        let at = self.at;
        match self.previous.map(|previous| &mut self.tokens.all[previous]) {
            Some(name) if kind == Kind::Parentheses && name.kind == Kind::Name => {
                (name.kind, self.at) = (Kind::Call, at + 1)
            }
            _ => self.push(kind, at + 1),
        }
        self.open.push(Open::Bracket(self.tokens.all.len() - 1, at));
        self.previous = None;
    }

    fn close_bracket(&mut self, found: char) {
        self.at += 1;
        match self.open.last().copied() {
            Some(Open::Bracket(token, at))
                if matches!((self.text.as_bytes()[at], found), (b'(', ')') | (b'[', ']') | (b'{', '}')) =>
            {
                self.open.pop();
                self.finish(token);
            }
            _ => self.fail(format!("found {found:?}, which closes nothing"), self.at - 1),
        }
    }

    /// Ends a token with brackets here.
    fn finish(&mut self, number: usize) {
        let inside = self.tokens.all.len() - number - 1;
        let token = &mut self.tokens.all[number];
        (token.end, token.inside) = (self.at, inside);
        self.previous = Some(number);
    }

    /// Goes on after the next `end`, or at the end of the text.
    fn skip_past(&mut self, end: &str) {
        self.at = self.rest().find(end).map_or(self.text.len(), |at| self.at + at + end.len());
    }

    fn end_of(&self, start: usize, is_part: impl Fn(u8) -> bool) -> usize {
        start + self.text[start..].bytes().take_while(|byte| is_part(*byte)).count()
    }

    /// Reads one token of an expression, or white space, or a comment.
    fn expression(&mut self) {
        let (at, rest) = (self.at, self.rest());
        let mut characters = rest.chars();
        let (first, second) = (characters.next().unwrap_or(' '), characters.next().unwrap_or(' '));
        let previous = self.previous.map(|previous| self.tokens.all[previous]);
        let is_after_operand = previous.is_some_and(|previous| previous.is_operand());
        let may_construct = match self.dialect {
            Dialect::XPath => false,
            Dialect::Xscl if self.elements == 0 => {
                previous.is_some_and(|word| word.text.eq_ignore_ascii_case("select"))
            }
            _ => !is_after_operand,
        };
        match (first, second) {
            (' ' | '\t' | '\r' | '\n', _) => self.at += 1,
            ('(', ':') => {
                self.at = comment_end(self.text, at).unwrap_or_else(|| {
                    self.fail("the comment is never closed".to_owned(), at);
                    self.text.len()
                });
            }
            ('(', _) => self.open_bracket(Kind::Parentheses),
            ('[', _) => self.open_bracket(Kind::Predicate),
            ('{', _) => self.open_bracket(Kind::Braces),
            (')' | ']' | '}', _) => self.close_bracket(first),
            ('\'' | '"', _) => self.string(first),
            ('0'..='9', _) | ('.', '0'..='9') => self.number(),
            ('.', _) => self.push(Kind::Dots, at + 1 + usize::from(second == '.')),
            ('/', '/') | (':', ':') => self.push(Kind::Link, at + 2),
            ('/' | '@', _) => self.push(Kind::Link, at + 1),
            ('$', _) => {
                let end = self.name_end(self.end_of(at + 1, is_space));
                self.push(Kind::Variable, self.primes_end(end));
            }
            ('<', _) if may_construct && (is_name_start(second) || matches!(second, '!' | '?')) => self.markup(),
            ('*', _) if is_after_operand => self.push(Kind::Operator, at + 1),
            _ if first == '*' || is_name_start(first) => self.word(previous),
            ('-', '>') if self.dialect == Dialect::Xscl => self.push(Kind::Operator, at + 2),
            _ if PAIRS.iter().any(|pair| rest.starts_with(pair)) => self.push(Kind::Operator, at + 2),
            _ => self.push(Kind::Operator, at + first.len_utf8()),
        }
    }

    fn word(&mut self, previous: Option<Token<'t>>) {
        let end = self.name_end(self.at);
        let word = &self.text[self.at..end];
        let is_modifier = |token: Token<'_>| token.kind == Kind::Operator && MODIFIERS.contains(&token.text);
        let is_keyword_of_join = self.dialect == Dialect::Xscl
            && word.bytes().all(|byte| byte.is_ascii_uppercase())
            && previous.is_none_or(|token| token.kind != Kind::Link);
        let is_operator = local_name(word) == word
            && (is_keyword_of_join || previous.is_some_and(|token| token.is_operand() || is_modifier(token)));
        let takes_string = is_boolean(word) || matches!(word, "div" | "mod" | "in" | "then" | "else" | "return");
        let end = if is_operator && takes_string { end } else { self.primes_end(end) };
        self.push(if is_operator { Kind::Operator } else { Kind::Name }, end);
    }

    fn primes_end(&self, end: usize) -> usize {
        if self.dialect == Dialect::Xscl { end + primes(&self.text[end..]).len() } else { end }
    }

    /// The end of a name or wildcard, with its prefix or `Q{uri}`.
    fn name_end(&self, start: usize) -> usize {
        let rest = &self.text[start..];
        if let Some(uri) = rest.strip_prefix("Q{")
            && let Some(length) = uri.find(['{', '}']).filter(|at| uri[*at..].starts_with('}'))
        {
            return self.part_end(start + length + 3);
        }
        let end = self.part_end(start);
        if end > start && self.text[end..].starts_with(':') {
            let local_end = self.part_end(end + 1);
            return if local_end > end + 1 { local_end } else { end };
        }
        end
    }

    /// The end of `*` or of a name without colon; `start` if there is none.
    fn part_end(&self, start: usize) -> usize {
        let rest = &self.text[start..];
        if !rest.starts_with(is_name_start) {
            return start + usize::from(rest.starts_with('*'));
        }
        let is_arrow = |at: usize| self.dialect == Dialect::Xscl && rest[at..].starts_with("->");
        let stop = rest.char_indices().find(|(at, found)| !is_name_char(*found) || is_arrow(*at));
        start + stop.map_or(rest.len(), |(at, _)| at)
    }

    /// A doubled quote stands for itself. A quote without a counterpart is an operator.
    fn string(&mut self, quote: char) {
        let mut end = self.at;
        while let Some(length) = self.text[end..].strip_prefix(quote).and_then(|rest| rest.find(quote)) {
            end += length + 2;
        }
        if end == self.at { self.push(Kind::Operator, end + 1) } else { self.push(Kind::String, end) }
    }

    fn number(&mut self) {
        let digits = |start| self.end_of(start, |byte| byte.is_ascii_digit());
        let mut end = digits(self.at);
        if self.text[end..].starts_with('.') {
            end = digits(end + 1);
        }
        end = match self.text.as_bytes()[end..] {
            [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => digits(end + 2),
            _ => end,
        };
        self.push(Kind::Number, end);
    }

    /// Reads what begins with `<`: all of it, or the name in a start tag.
    fn markup(&mut self) {
        let rest = self.rest();
        let ends = [("<!--", "-->"), ("<![CDATA[", "]]>"), ("<?", "?>")];
        if let Some((_, end)) = ends.iter().find(|(start, _)| rest.starts_with(start)) {
            self.push(Kind::Markup, self.at);
            self.skip_past(end);
        } else if rest.starts_with("</") {
            self.skip_past(">");
            self.close_element();
        } else {
            self.at += 1;
            self.push(Kind::Markup, self.name_end(self.at));
            self.open.push(Open::StartTag);
            self.elements += 1;
        }
    }

    fn close_element(&mut self) {
        self.open.pop();
        self.elements -= 1;
    }

    fn start_tag(&mut self) {
        let rest = self.rest();
        match rest.chars().next().unwrap_or(' ') {
            '/' => {
                self.skip_past(">");
                self.close_element();
            }
            '>' => {
                self.at += 1;
                self.open.pop();
                self.open.push(Open::Content);
            }
            quote @ ('\'' | '"') => {
                self.at += 1;
                self.open.push(Open::Value(quote));
            }
            first if is_name_start(first) => self.push(Kind::Markup, self.name_end(self.at)),
            other => self.at += other.len_utf8(),
        }
    }

    /// Skips the text of a value or an element, up to an enclosed expression or to `end`.
    fn characters(&mut self, end: char) {
        self.at = self.rest().find([end, '{']).map_or(self.text.len(), |at| self.at + at);
        match self.rest().as_bytes() {
            [] => {}
            [b'<', ..] => self.markup(),
            [first, second, ..] if first == second => self.at += 2,
            [b'{', ..] => self.open_bracket(Kind::Braces),
            _ => {
                self.at += 1;
                self.open.pop();
            }
        }
    }
}
