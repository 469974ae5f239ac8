//! Adds a condition to the draft of a filter, and keeps the rest of its text as it is.

use crate::syntax::token_tree::{Dialect, Kind, Tokens, Tree, has_plain_operators, may_be_positional, source};

/// A filter that also asks for an `element` that satisfies `condition`: the same element, if it asks only for that one.
///
/// Another value for what the filter compares already becomes an alternative, since nothing has both values.
pub fn with_condition(query: &str, element: &str, condition: &str) -> String {
    let query = query.trim();
    let (tokens, wanted) = (Tokens::of(query, Dialect::XPath), Tokens::of(condition, Dialect::XPath));
    let is_step =
        |link: &Tree<'_>, name: &Tree<'_>| link.text == "//" && name.kind == Kind::Name && name.text == element;
    let top = tokens.top();
    let alternative = conjoined_levels(top.clone()).iter().flat_map(|level| level.windows(3)).find_map(|step| {
        let is_own = is_step(&step[0], &step[1]) && step[2].kind == Kind::Predicate;
        is_own.then(|| with_alternative(query, &step[2], condition, &wanted.top()))?
    });
    match (&top[..], alternative.filter(|_| tokens.fault.is_none())) {
        (_, Some(edited)) => edited,
        ([], _) => format!("{query}//{element}[{condition}]"),
        ([link, name], _) if is_step(link, name) => format!("{query}[{condition}]"),
        ([link, name, last], _) if is_step(link, name) && last.kind == Kind::Predicate && tokens.fault.is_none() => {
            let (inner, start, end) = (last.children(), last.start + 1, last.end - 1);
            if may_be_positional(&inner) {
                return format!("{query}[{condition}]");
            }
            format!("{}{} and {condition}{}", &query[..start], as_operand(&query[start..end], &inner), &query[end..])
        }
        _ => format!("{} and //{element}[{condition}]", as_operand(query, &top)),
    }
}

/// Some tokens, and those in their parentheses at any depth: conditions on one node, none of them under `not()`.
fn conjoined_levels(trees: Vec<Tree<'_>>) -> Vec<Vec<Tree<'_>>> {
    let (mut levels, mut pending) = (Vec::new(), vec![trees]);
    while let Some(level) = pending.pop() {
        pending.extend(level.iter().filter(|tree| tree.kind == Kind::Parentheses).map(Tree::children));
        levels.push(level);
    }
    levels
}

/// The query with `condition` beside the last one in a predicate that differs from it only in its value.
fn with_alternative(query: &str, predicate: &Tree<'_>, condition: &str, wanted: &[Tree<'_>]) -> Option<String> {
    let is_value = |tree: &Tree<'_>| matches!(tree.kind, Kind::String | Kind::Number);
    let (value, compared) = wanted.split_last().filter(|(value, _)| is_value(value))?;
    let is_same = |own: &Tree<'_>, other: &Tree<'_>| match own.kind {
        Kind::String => {
            other.kind == Kind::String && own.text[1..own.text.len() - 1] == other.text[1..other.text.len() - 1]
        }
        _ => source(query, &[*own]) == source(condition, &[*other]),
    };
    let mut last = None;
    for level in conjoined_levels(predicate.children()) {
        for (at, run) in level.windows(wanted.len()).enumerate() {
            let around = [level[..at].last(), level.get(at + run.len())];
            let is_between =
                |words: &[&str]| around.iter().flatten().all(|tree| words.iter().any(|word| tree.is_operator(word)));
            let own = &run[compared.len()];
            if is_between(&["or", "and"]) && is_value(own) && run.iter().zip(compared).all(|(a, b)| is_same(a, b)) {
                if is_same(own, value) {
                    return Some(query.to_owned());
                }
                last = last.max(Some((run[0].start, own.end, is_between(&["or"]))));
            }
        }
    }
    let (start, end, is_alternative) = last?;
    let (open, close) = if is_alternative { ("", "") } else { ("(", ")") };
    Some(format!("{}{open}{} or {condition}{close}{}", &query[..start], &query[start..end], &query[end..]))
}

/// An expression as the left operand of `and`.
fn as_operand(text: &str, trees: &[Tree<'_>]) -> String {
    // In `/ and b`, `and` would be a name.
    let is_tight = has_plain_operators(trees) && !trees.last().is_some_and(|last| last.is_slash());
    if is_tight && !trees.iter().any(|tree| tree.is_operator("or")) { text.to_owned() } else { format!("({text})") }
}
