//! The explanation of a translated filter, in the terms of the filter that was written.
//!
//! Its texts are prose that quotes canonical XPath and the values of a document, so they have no tokens. What the
//! translation added is found by its mark.

use super::FUNCTION;
use crate::syntax::token_tree::{Dialect, Kind, Tokens};
use sardonyx_document::chars::is_name_char;
use std::collections::BTreeMap;

/// A text with calls in place of the steps that read looked-up values, and without the predicates that hide them.
///
/// `names` has the name of the look-up for each label.
pub fn restore(text: &str, mark: &str, names: &BTreeMap<String, String>) -> String {
    let hiding = |argument| format!("[not(contains(name({argument}), \"{mark}\"))]");
    let text = text.replace(&hiding(""), "").replace(&hiding("."), "");
    let (mut restored, mut rest) = (String::new(), text.as_str());
    while let Some(at) = rest.find(mark) {
        let (before, from_mark) = rest.split_at(at);
        restored.push_str(before);
        let label = from_mark.split_inclusive('.').next().unwrap_or(from_mark);
        let found = names.get(label).zip(from_mark[label.len()..].strip_prefix("\")]")).zip(key(&restored));
        if let Some(((name, after), (start, key))) = found {
            restored.truncate(start);
            restored.push_str(&format!("{FUNCTION}(\"{name}\", {key})"));
            rest = after;
        } else {
            restored.push_str(mark);
            rest = &from_mark[mark.len()..];
        }
    }
    restored + rest
}

/// Of a text that ends just before a label in `path/@*[starts-with(name(), "label")]`: where that begins, and its key.
fn key(text: &str) -> Option<(usize, String)> {
    let rest = text.trim_end_matches(is_name_char);
    let attribute = text[rest.len()..].strip_suffix('.');
    let rest = rest.strip_suffix("), \"")?.trim_end_matches('.').strip_suffix("name(")?.trim_end_matches("local-");
    let (before, prefix) = rest.strip_suffix("*[starts-with(")?.rsplit_once('@')?;
    // Only plain steps move into the call: `a[1]/b/` stays before it.
    let outside = before.trim_end_matches(|found| is_name_char(found) || matches!(found, '/' | ':'));
    let is_whole = outside.is_empty() || outside.ends_with([' ', '(', '[', '`']);
    let start = if is_whole { outside.len() } else { before.len() };
    let key = match (attribute, &before[start..]) {
        (Some(attribute), path) => format!("{path}@{prefix}{attribute}"),
        (None, "") => ".".to_owned(),
        (None, path) => path.strip_suffix('/').unwrap_or(path).to_owned(),
    };
    Some((start, key))
}

/// Whether a clause is a predicate that the translation added, or a part of one.
pub fn is_added(clause: &str, mark: &str) -> bool {
    let tokens = Tokens::of(clause, Dialect::XPath);
    let mut others = tokens.all.iter().filter(|token| match token.kind {
        Kind::Call => !matches!(token.text, "not" | "contains" | "starts-with" | "name" | "local-name"),
        _ => !matches!(token.text, "[" | "," | "."),
    });
    others.next().is_some_and(|only| only.kind == Kind::String && only.text.contains(mark)) && others.next().is_none()
}
