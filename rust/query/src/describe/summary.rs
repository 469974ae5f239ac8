//! What the text of a query mentions. The query need not be valid.

use crate::library::Function;
use crate::rewrite::libxml2::is_of_xpath1;
use crate::syntax::token_tree::{COMPARISONS, Dialect, Kind, Token, Tokens, Tree, axis, local_name, operands, source};

/// What a query mentions outside its comments and the text of its constructors. Lists are in no particular order,
/// except for `strings` and `alternatives`, and may have repetitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary<'t> {
    /// The string literals: each as it is written, and its value.
    pub strings: Vec<(&'t str, String)>,
    /// Those of them, as they are written, that are cut into words: by `sx:search` or `sx:contains-words`.
    pub searched: Vec<&'t str>,
    /// The functions that it calls, as they are written.
    pub functions: Vec<&'t str>,
    /// Those of them that XPath 1.0 lacks.
    pub later_functions: Vec<&'t str>,
    /// The local names in its tests for elements.
    pub elements: Vec<&'t str>,
    /// The prefixes in its name tests.
    pub prefixes: Vec<&'t str>,
    /// The URIs in `Q{uri}name` and in the namespace declarations of its constructors.
    pub uris: Vec<&'t str>,
    /// The operands of its outermost `|`; without one, the whole query.
    pub alternatives: Vec<&'t str>,
    /// How many steps it has, if it is a path of child steps from the root without predicates; else 0.
    pub child_steps: usize,
    /// Whether it is a single literal or `true()`.
    pub is_literal: bool,
    /// Whether it only compares and combines literals and truth values.
    pub is_constant: bool,
    /// Whether it may reach elements whose namespace it does not name.
    pub reaches_any_namespace: bool,
    /// Whether it has an operator of a join.
    pub has_join_operator: bool,
}

/// The summary of a query, in linear time.
pub fn summary(query: &str, dialect: Dialect) -> Summary<'_> {
    let (tokens, mut found) = (Tokens::of(query, dialect), Summary::default());
    for token in &tokens.all {
        match token.kind {
            Kind::String => {
                let (quote, inner) = (&token.text[..1], &token.text[1..token.text.len() - 1]);
                found.strings.push((token.text, inner.replace(&quote.repeat(2), quote)));
            }
            Kind::Call if !token.is_node_type() => found.functions.push(token.text),
            Kind::Namespace => found.uris.push(token.text),
            _ => {}
        }
    }
    let is_later = |name: &&str| !Function::named(name).is_some_and(is_of_xpath1);
    found.later_functions = found.functions.iter().copied().filter(is_later).collect();
    // A query without any prefix, axis or other colon does not care for namespaces.
    found.reaches_any_namespace = !tokens
        .all
        .iter()
        .any(|token| !matches!(token.kind, Kind::String | Kind::Namespace) && token.text.contains(':'));
    for level in tokens.levels() {
        for (at, tree) in level.iter().enumerate() {
            found.reaches_any_namespace |= reaches_any_namespace(&level[..at], &level[at..]);
            if tree.kind == Kind::Call && matches!(tree.text, "sx:search" | "sx:contains-words") {
                let arguments = tree.children();
                let sought = operands(&arguments, ",").get(1).copied().unwrap_or_default();
                let literals = match sought {
                    [phrases] if phrases.kind == Kind::Parentheses => phrases.children(),
                    other => other.to_vec(),
                };
                let literals = literals.iter().filter(|literal| literal.kind == Kind::String);
                found.searched.extend(literals.map(|literal| &query[literal.start..literal.end]));
            }
            found.has_join_operator |= is_join_operator(&level[at..]);
            if tree.kind == Kind::Name && level.get(at + 1).is_none_or(|next| next.text != "::") {
                // In a join, a bare word is as likely a keyword, a stream or a variable.
                let may_be_bare = dialect != Dialect::Xscl || (at > 0 && level[at - 1].kind == Kind::Link);
                let is_of_elements = !matches!(axis(&level, at), "attribute" | "namespace");
                found.name_test(&query[tree.start..tree.end], may_be_bare, is_of_elements);
            }
        }
    }
    let top = tokens.top();
    found.alternatives = operands(&top, "|").into_iter().map(|operand| source(query, operand)).collect();
    let is_child_step = |step: &[Tree<'_>]| matches!(step, [link, name] if link.text == "/" && name.kind == Kind::Name);
    found.child_steps = if top.chunks(2).all(is_child_step) { top.len() / 2 } else { 0 };
    found.is_literal = matches!(&tokens.all[..], [only]
        if matches!(only.kind, Kind::String | Kind::Number) || (only.kind, only.text) == (Kind::Call, "true"));
    found.is_constant = !top.is_empty() && tokens.all.iter().all(is_constant);
    found
}

impl<'t> Summary<'t> {
    fn name_test(&mut self, name: &'t str, may_be_bare: bool, is_of_elements: bool) {
        let local = local_name(name);
        let qualifier = &name[..name.len() - local.len()];
        self.prefixes.extend(qualifier.strip_suffix(':').filter(|prefix| *prefix != "*"));
        self.uris.extend(qualifier.strip_prefix("Q{").and_then(|uri| uri.strip_suffix('}')));
        if is_of_elements && local != "*" && (may_be_bare || !qualifier.is_empty()) {
            self.elements.push(local);
        }
    }
}

fn is_constant(token: &Token<'_>) -> bool {
    match token.kind {
        Kind::String | Kind::Number | Kind::Parentheses => true,
        Kind::Call => matches!(token.text, "true" | "false" | "not" | "boolean"),
        Kind::Operator => matches!(token.text, "or" | "and" | "+" | "-") || COMPARISONS.contains(&token.text),
        _ => false,
    }
}

fn is_join_operator(trees: &[Tree<'_>]) -> bool {
    match trees {
        [word, braces, ..] if braces.kind == Kind::Braces => matches!(word.text, "JOIN" | "NEXT" | "GROUP" | "QUIET"),
        [first, second, braces, ..] => (first.text, second.text, braces.kind) == ("FOLLOWED", "BY", Kind::Braces),
        _ => false,
    }
}

/// Whether the tokens from a place on select elements without regard to their namespace.
fn reaches_any_namespace(before: &[Tree<'_>], trees: &[Tree<'_>]) -> bool {
    let is_star = |tree: &Tree<'_>| tree.kind == Kind::Name && tree.text.starts_with('*');
    match trees {
        [call, ..] if call.kind == Kind::Call && call.text.ends_with("name") => true,
        [name, ..] if name.kind == Kind::Name && name.text.starts_with("*:") => true,
        // A child of any root.
        [root, star, next, ..] if root.text == "/" && is_star(star) => {
            let begins = before.last().map_or(root.depth == 0, |word| word.text == "in");
            let tests_child = match next.descendants {
                [dot, slash, test, ..] if (dot.text, slash.text) == (".", "/") => test.text == "*",
                inner => inner.first().is_some_and(|test| test.text == "*"),
            };
            begins && (next.is_slash() || (next.kind == Kind::Predicate && tests_child))
        }
        // Any descendant.
        [link, test, ..] if link.text == "//" => {
            before.last().is_none_or(|last| !last.is_operand() || last.kind == Kind::Dots)
                && (is_star(test) || test.text == "@" || (test.is_node_type() && matches!(test.text, "text" | "node")))
        }
        // Any element above or beside.
        [from, link, test, ..] if is_star(test) => match link.text {
            "::" => ["ancestor", "parent", "preceding", "following"].iter().any(|axis| from.text.starts_with(axis)),
            _ => from.text == ".." && link.is_slash(),
        },
        _ => false,
    }
}
