//! The terms, operators and field names of a search.
//!
//! As in a search box, an unclosed quotation ends with the search, and punctuation that stands alone is ignored.

use super::Term;
use super::patterns::pattern;
use super::tokens::first_address;
use std::ops::Range;

pub(crate) const QUOTES: [char; 6] = ['"', '“', '”', '„', '«', '»'];
pub(super) const NOTHING_EXCLUDED: &str = "`-` or NOT in the search needs a word, a phrase or a group after it";
/// Ends the causes for which the author of a query has another function.
pub(super) const NOT_SEARCHED: &str = "are not searched";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Kind<'s> {
    Term(Term<'s>),
    Or,
    /// `or`, or `|` without spaces. Other systems disagree on how tightly these bind.
    SmallOr,
    And,
    Not,
    Near(u32),
    Open,
    Close,
    /// `title:`
    FieldBefore(usize),
    /// `[title]`
    FieldAfter(usize),
    /// Punctuation that stands alone.
    Ignored,
}

#[derive(Debug)]
pub(super) struct Token<'s> {
    pub(super) kind: Kind<'s>,
    /// Its bytes in the search.
    pub(super) span: Range<usize>,
}

/// Which words are operators.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operators {
    All,
    /// Only `OR`, `AND`, `NOT` and a `|` that is a word of its own.
    Capitals,
}

/// The tokens of a search, and the first word among them that may be meant as an operator that searches lack.
pub(super) fn tokens<'s>(
    text: &'s str,
    fields: &[&str],
    operators: Operators,
) -> Result<(Vec<Token<'s>>, Option<String>), String> {
    let mut tokens: Vec<Token<'s>> = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let start = text.len() - rest.len();
        let (kind, after) = token(&text[..start], rest, fields, operators)?;
        if kind == Kind::Ignored && tokens.last().is_some_and(|last| last.kind == Kind::Not) {
            return Err(NOTHING_EXCLUDED.into());
        }
        tokens.push(Token { kind, span: start..text.len() - after.len() });
        rest = after.trim_start();
    }
    let doubt = if operators == Operators::All { read_small_operators(text, &mut tokens) } else { None };
    tokens.retain(|token| token.kind != Kind::Ignored);
    Ok((tokens, doubt))
}

/// The token that `rest` begins with, and what follows it.
fn token<'s>(
    before: &str,
    rest: &'s str,
    fields: &[&str],
    operators: Operators,
) -> Result<(Kind<'s>, &'s str), String> {
    if let Some((field, after)) = field_after(rest, fields) {
        return Ok((Kind::FieldAfter(field), after));
    }
    if let Some((field, after)) = field_before(rest, fields) {
        return Ok((Kind::FieldBefore(field), after));
    }
    if let Some(inner) = rest.strip_prefix(QUOTES) {
        let (phrase, after) = inner.split_once(QUOTES).unwrap_or((inner, ""));
        return Ok((term(phrase, true)?, after));
    }
    let begins_operand = |next: char| next.is_alphanumeric() || next == '(' || QUOTES.contains(&next);
    Ok(match rest.as_bytes()[0] {
        b'(' if !(operators == Operators::All && is_part_of_word(rest)) => (Kind::Open, &rest[1..]),
        b')' => (Kind::Close, &rest[1..]),
        b'-' if rest[1..].starts_with(begins_operand) => (Kind::Not, &rest[1..]),
        // `-#tag` and `-.NET` are excluded, too.
        b'-' if !rest.starts_with("--") && pattern(&rest[..word_length(rest, fields, operators)]).is_some() => {
            (Kind::Not, &rest[1..])
        }
        b'|' if operators == Operators::All => {
            let after = rest.trim_start_matches('|');
            let is_spaced = before.ends_with(char::is_whitespace) && after.starts_with(char::is_whitespace);
            (if is_spaced { Kind::Or } else { Kind::SmallOr }, after)
        }
        _ => {
            let (word, after) = rest.split_at(word_length(rest, fields, operators));
            let kind = match (word, distance(word)) {
                ("OR" | "|" | "||", _) => Kind::Or,
                ("AND", _) => Kind::And,
                ("NOT", _) => Kind::Not,
                (_, Some(distance)) if operators == Operators::All => Kind::Near(distance),
                _ => term(word, false)?,
            };
            (kind, after)
        }
    })
}

/// The bytes of the word that a text begins with. It keeps its own parentheses, as `401(k)` does.
fn word_length(text: &str, fields: &[&str], operators: Operators) -> usize {
    let is_operator = |word: &str| match operators {
        Operators::All => word.len() < 16 && (is_named(word, &["or", "and", "not"]) || distance(word).is_some()),
        Operators::Capitals => matches!(word, "OR" | "AND" | "NOT"),
    };
    let mut open = 0_usize;
    let mut opened_at = 0;
    let mut end = text.len();
    for (at, found) in text.char_indices() {
        match found {
            '(' if is_operator(&text[..at]) => return at,
            '(' => {
                opened_at = if open == 0 { at } else { opened_at };
                open += 1;
            }
            ')' if open > 0 => open -= 1,
            '|' if operators == Operators::All && open == 0 => return at,
            '[' if field_after(&text[at..], fields).is_some() => return at,
            _ if found == ')' || found.is_whitespace() || QUOTES.contains(&found) => {
                end = at;
                break;
            }
            _ => {}
        }
    }
    // A parenthesis that the word leaves open begins a group, as in `poly(lactic acid)`.
    if open > 0 && opened_at > 0 && operators == Operators::All { opened_at } else { end }
}

/// Whether the parentheses that a text begins with belong to the word behind them, as in `(S)-ketamine`.
fn is_part_of_word(text: &str) -> bool {
    let after = text[1..].trim_start_matches(|inner: char| inner.is_alphanumeric() || "+-±,/".contains(inner));
    after.strip_prefix(")-").is_some_and(|word| word.starts_with(char::is_alphanumeric))
}

fn term(written: &str, is_quoted: bool) -> Result<Kind<'_>, String> {
    if let Some(address) = first_address(written) {
        let address: String = written[address].chars().take(60).collect();
        return Err(format!("the search has the address {address:?}, but addresses {NOT_SEARCHED}"));
    }
    Ok(pattern(written).map_or(Kind::Ignored, |pattern| Kind::Term(Term { written, is_quoted, pattern, field: None })))
}

/// The field whose name, in any case, and `end` a text begins with, and what follows them.
fn field<'s>(text: &'s str, end: char, fields: &[&str]) -> Option<(usize, &'s str)> {
    fields.iter().enumerate().find_map(|(field, name)| {
        let (own, after) = text.split_at_checked(name.len())?;
        let after = after.strip_prefix(end)?;
        (own.to_lowercase() == name.to_lowercase()).then_some((field, after))
    })
}

fn field_before<'s>(text: &'s str, fields: &[&str]) -> Option<(usize, &'s str)> {
    field(text, ':', fields)
}

fn field_after<'s>(text: &'s str, fields: &[&str]) -> Option<(usize, &'s str)> {
    let goes_on = |after: &str| after.strip_prefix('-').unwrap_or(after).starts_with(char::is_alphanumeric);
    field(text.strip_prefix('[')?, ']', fields).filter(|(_, after)| !goes_on(after))
}

fn is_named(word: &str, names: &[&str]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(word))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The number of `NEAR/5`.
fn distance(word: &str) -> Option<u32> {
    let (name, number) = word.split_at_checked("near/".len())?;
    (name.eq_ignore_ascii_case("near/") && is_number(number)).then(|| number.parse().unwrap_or(u32::MAX))
}

/// What to write for an operator of another system, such as `/s`, `w/5`, `%` or `ADJ3`.
fn foreign_operator(word: &str) -> Option<String> {
    let name = word.trim_end_matches(|last: char| last.is_ascii_digit() || last == ')');
    let number = word[name.len()..].trim_end_matches(')');
    match word {
        "%" | "ANDNOT" => Some("NOT".into()),
        _ if is_named(word, &["adj"]) => Some("NEAR/0".into()),
        _ if is_named(word, &["and/or"]) => Some("OR".into()),
        "NEAR" | "NEAR/" => Some("NEAR/10".into()),
        _ if is_named(word, &["/s", "+s", "w/s", "w/sent"]) => Some("NEAR/15".into()),
        _ if is_named(word, &["/p", "+p", "w/p", "w/para"]) => Some("NEAR/50".into()),
        _ => {
            let names = ["/", "w/", "pre/", "next/", "onear/", "adj/", "adj", "near", "around("];
            (is_number(number) && is_named(name, &names)).then(|| format!("NEAR/{number}"))
        }
    }
}

/// Whether a term without quotation marks is that term wherever it stands.
pub(crate) fn is_only_a_word(word: &str) -> bool {
    !word.starts_with(['-', '('])
        && !word.contains(['(', ')', '|'])
        && !is_named(word, &["or", "and", "not"])
        && distance(word).is_none()
        && foreign_operator(word).is_none()
}

/// Turns `or` and `and` between two operands into operators. Gives the doubt about the first word that looks like one.
fn read_small_operators(text: &str, tokens: &mut [Token<'_>]) -> Option<String> {
    let mut doubt = None;
    // The last token that is not ignored, if it ends an operand.
    let mut operand: Option<Range<usize>> = None;
    for at in 0..tokens.len() {
        let word = &text[tokens[at].span.clone()];
        let is_ignored = tokens[at].kind == Kind::Ignored;
        let is_small = |names: &[&str]| matches!(tokens[at].kind, Kind::Term(_)) && is_named(word, names);
        let is_before_operand = || {
            let mut later = tokens[at + 1..].iter().take(8).filter(|token| token.kind != Kind::Ignored);
            later.next().is_some_and(|next| match next.kind {
                Kind::Term(_) => !is_named(&text[next.span.clone()], &["or", "and"]),
                _ => matches!(next.kind, Kind::Open | Kind::Not | Kind::FieldBefore(_)),
            })
        };
        let is_percentage = word == "%" && operand.clone().is_some_and(|span| text[span].ends_with(char::is_numeric));
        if is_small(&["not"]) && is_before_operand() {
            doubt.get_or_insert_with(|| {
                format!("`{word}` in the search is ambiguous: write NOT to exclude what follows, or \"{word}\" in quotation marks to find the word")
            });
        } else if operand.is_some() && is_small(&["or", "and"]) && is_before_operand() {
            tokens[at].kind = if is_named(word, &["or"]) { Kind::SmallOr } else { Kind::And };
        } else if operand.is_some()
            && !is_percentage
            && let Some(meant) = foreign_operator(word).filter(|_| is_before_operand())
        {
            let literally = if is_ignored { "leave it out" } else { "put it in quotation marks to find it" };
            doubt.get_or_insert_with(|| {
                format!("`{word}` is no operator of this search: write {meant}, or {literally}")
            });
        }
        if !is_ignored {
            let ends_operand = matches!(tokens[at].kind, Kind::Term(_) | Kind::Close | Kind::FieldAfter(_));
            operand = ends_operand.then(|| tokens[at].span.clone());
        }
    }
    doubt
}
