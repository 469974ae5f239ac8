//! Filters that call `sx:lookup(NAME, KEY)`, translated into filters that the parsers take.
//!
//! The caller adds looked-up values to a private copy of the document, as attributes beside their key, and the call
//! becomes a path to those attributes. Each look-up has a *label* for their names. All labels begin with one *mark*, by
//! which wildcards are kept from seeing them.

mod restoring;

pub use restoring::{is_added, restore};

use crate::syntax::token_tree::{
    Dialect, Kind, Token, Tokens, Tree, axis, has_plain_operators, is_path, local_name, may_be_positional, operands,
    source,
};
use crate::syntax::xpath::error::{XPathError, XPathErrorKind};

const FUNCTION: &str = "sx:lookup";
const USAGE: &str =
    "write sx:lookup('name', path), with a path that ends in the name of the key's element or attribute";
/// The most brackets around a token. It bounds the recursion here.
const DEPTH: usize = 100;

/// A look-up, and the nodes whose values may be its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Use {
    /// The name of the look-up.
    pub lookup: String,
    /// The local name of the nodes.
    pub local_name: String,
    /// Whether they are attributes, or else elements.
    pub is_attribute: bool,
}

/// A filter with look-ups, as three without.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    /// One for each call.
    pub uses: Vec<Use>,
    /// Has the filter's answer on a document that is enriched for `uses`.
    pub enriched: String,
    /// True for every document that satisfies the filter, whatever the look-ups give.
    pub necessary: String,
    /// Has the keys in place of the calls, and so the filter's other mistakes at their lines and columns.
    pub stand_in: String,
}

/// The translation of a filter; `None` if it has no look-up.
///
/// # Errors
/// For unbalanced or deep brackets, a call of another form, and functions that would see the added attributes. The
/// grammar is left to the parser that gets the result. Also what `label` fails with.
pub fn translate<E: From<XPathError>>(
    query: &str,
    ignore_namespaces: bool,
    mark: &str,
    label: &dyn Fn(&str) -> Result<String, E>,
) -> Result<Option<Translation>, E> {
    let tokens = Tokens::of(query, Dialect::XPath);
    if !tokens.all.iter().any(is_lookup) {
        return Ok(None);
    }
    let refusal = |kind, message: String, at| Err(XPathError::new(kind, message, query, at).into());
    if let Some(deep) = tokens.all.iter().find(|token| token.depth >= DEPTH && token.has_brackets()) {
        return refusal(
            XPathErrorKind::Limit,
            format!("a filter with a look-up may nest {DEPTH} brackets"),
            deep.start,
        );
    }
    if let Some((message, at)) = &tokens.fault {
        return refusal(XPathErrorKind::Syntax, message.clone(), *at);
    }
    let top = tokens.top();
    let mut edits =
        Edits { query, ignore_namespaces, mark, label, uses: Vec::new(), enriched: Vec::new(), stand_in: Vec::new() };
    edits.level(&top, None)?;
    let reveals =
        |token: &&Token<'_>| token.kind == Kind::Call && matches!(local_name(token.text), "attribute" | "deep-equal");
    if let Some(call) = tokens.all.iter().find(reveals) {
        return refusal(
            XPathErrorKind::Unsupported,
            format!("a filter with a look-up cannot use {}()", call.text),
            call.start,
        );
    }
    Ok(Some(Translation {
        uses: edits.uses,
        enriched: edited(query, edits.enriched),
        necessary: weakened(query, &top),
        stand_in: edited(query, edits.stand_in),
    }))
}

fn is_lookup(token: &Token<'_>) -> bool {
    token.kind == Kind::Call && token.text == FUNCTION
}

/// The name test of a step.
#[derive(Clone, Copy)]
struct Test<'a> {
    name: &'a str,
    is_attribute: bool,
}

/// A token as a test, if it names an element or an attribute.
fn test<'a>(path: &[Tree<'a>], at: usize) -> Option<Test<'a>> {
    let (name, axis) = (path[at].text, axis(path, at));
    (path[at].kind == Kind::Name && !name.ends_with('*') && axis != "namespace")
        .then_some(Test { name, is_attribute: axis == "attribute" })
}

/// Where a part of the query begins and ends, and what replaces it.
type Edit = (usize, usize, String);

/// Collects the edits that make the enriched filter and the stand-in.
struct Edits<'a, E> {
    query: &'a str,
    ignore_namespaces: bool,
    mark: &'a str,
    label: &'a dyn Fn(&str) -> Result<String, E>,
    uses: Vec<Use>,
    enriched: Vec<Edit>,
    stand_in: Vec<Edit>,
}

impl<'a, E: From<XPathError>> Edits<'a, E> {
    /// `context` is the step that selected the context node, where that is known.
    fn level(&mut self, trees: &[Tree<'a>], context: Option<Test<'a>>) -> Result<(), E> {
        let mut step = None;
        for (at, tree) in trees.iter().enumerate() {
            if tree.kind == Kind::Predicate {
                self.level(&tree.children(), step)?;
                continue;
            }
            step = test(trees, at);
            if tree.has_brackets() {
                let own = context
                    .filter(|_| !trees[..at].last().is_some_and(|last| last.is_slash() || last.is_operator("!")));
                if is_lookup(tree) {
                    self.call(tree, own)?;
                }
                self.level(&tree.children(), own)?;
            }
            let is_wildcard = if tree.kind == Kind::Call { tree.text == "node" } else { tree.text.ends_with('*') };
            if is_wildcard && axis(trees, at) == "attribute" {
                self.enriched.push((tree.end, tree.end, format!("[not(contains(name(), '{}'))]", self.mark)));
            }
        }
        Ok(())
    }

    fn call(&mut self, call: &Tree<'a>, context: Option<Test<'a>>) -> Result<(), E> {
        let (query, arguments) = (self.query, call.children());
        let usage = |at| Err(XPathError::new(XPathErrorKind::Type, USAGE, query, at).into());
        let (name, key, last) = match operands(&arguments, ",")[..] {
            [[name], key @ [.., last]]
                if name.kind == Kind::String && key.iter().all(|tree| tree.kind != Kind::Operator) =>
            {
                (name, key, last)
            }
            _ => return usage(call.start),
        };
        let is_context = key.len() == 1 && last.text == ".";
        let last_step = key.iter().rposition(|tree| tree.kind != Kind::Predicate).unwrap_or(0);
        let tested = if is_context { context } else { test(key, last_step) };
        let Some(Test { name: tested, is_attribute }) =
            tested.filter(|test| !(test.is_attribute && last.kind == Kind::Predicate))
        else {
            return usage(key[0].start);
        };
        let (lookup, local) = (&name.text[1..name.text.len() - 1], local_name(tested));
        let label = (self.label)(lookup)?;
        self.enriched.push(if is_attribute {
            let prefix = if self.ignore_namespaces { "" } else { &tested[..tested.len() - local.len()] };
            let function = if prefix.is_empty() && !self.ignore_namespaces { "name" } else { "local-name" };
            let (parent, prefix) = (if is_context { "../@" } else { "" }, prefix.trim_start_matches("*:"));
            (last.start, last.end, format!("{parent}{prefix}*[starts-with({function}(), '{local}.{label}')]"))
        } else {
            (call.end - 1, call.end - 1, format!("/@*[starts-with(name(), '{label}')]"))
        });
        self.enriched.push((call.start, key[0].start, "(".to_owned()));
        let blank = query[call.start + 1..key[0].start].chars().map(|found| if found == '\n' { found } else { ' ' });
        self.stand_in.push((call.start, key[0].start, std::iter::once('(').chain(blank).collect()));
        self.uses.push(Use { lookup: lookup.to_owned(), local_name: local.to_owned(), is_attribute });
        Ok(())
    }
}

fn edited(query: &str, mut edits: Vec<Edit>) -> String {
    edits.sort_unstable();
    let (mut text, mut copied) = (String::new(), 0);
    for (start, end, replacement) in edits {
        text.push_str(&query[copied..start]);
        text.push_str(&replacement);
        copied = end;
    }
    text + &query[copied..]
}

fn has_lookup(trees: &[Tree<'_>]) -> bool {
    trees.iter().any(|tree| is_lookup(tree) || tree.descendants.iter().any(is_lookup))
}

/// A condition without look-ups that is true wherever this one is.
fn weakened(query: &str, trees: &[Tree<'_>]) -> String {
    if !has_lookup(trees) {
        return source(query, trees).to_owned();
    }
    if !has_plain_operators(trees) {
        return "true()".to_owned();
    }
    for operator in ["or", "and"] {
        let operands = operands(trees, operator);
        if operands.len() > 1 {
            let weakened: Vec<String> = operands.into_iter().map(|operand| weakened(query, operand)).collect();
            return weakened.join(&format!(" {operator} "));
        }
    }
    match trees {
        [only] if only.kind == Kind::Parentheses => format!("({})", weakened(query, &only.children())),
        _ if is_path(trees) => weakened_path(query, trees),
        _ => "true()".to_owned(),
    }
}

fn weakened_path(query: &str, trees: &[Tree<'_>]) -> String {
    let (mut text, mut is_wider) = (String::new(), false);
    for tree in trees {
        let inner = tree.children();
        if tree.kind != Kind::Predicate {
            is_wider = false;
            text.push_str(&query[tree.start..tree.end]);
        } else if !(is_wider && may_be_positional(&inner)) {
            // After a weakened predicate, the nodes have other positions.
            is_wider |= has_lookup(&inner);
            text.push_str(&format!("[{}]", weakened(query, &inner)));
        }
    }
    text
}
