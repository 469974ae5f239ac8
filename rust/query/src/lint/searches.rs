//! Searches that follow the habits of other search boxes, or have symbols that no search sees.

use super::suggestions::of_some;
use crate::ir::cells::{Expr, ExprId, NONE, PathStart};
use crate::ir::display::Printer;
use crate::library::search::{self, QUOTES, Search, Term, is_only_a_word, patterns};
use crate::library::text::{lost_symbols, words};
use std::mem::{replace, take};
use std::ops::Range;

const SEPARATORS: [char; 5] = [',', ';', '，', '；', '、'];
const MINUS_SIGNS: [char; 4] = ['!', '–', '—', '−'];
const FIELDS: [&str; 15] = [
    "allintitle",
    "author",
    "category",
    "description",
    "feed",
    "from",
    "intext",
    "intitle",
    "inurl",
    "site",
    "subject",
    "tag",
    "text",
    "title",
    "url",
];
/// The tags of medical search boxes that also count as such when they stand alone, as after a phrase.
const FIELD_TAGS: [&str; 9] = ["ab", "au", "mesh", "mh", "ti", "tiab", "title", "title/abstract", "tw"];

const LIST: &str = "needs all the words of a list, unless OR stands between them";
const EXCLUSION: &str = "leaves a word out only if a plain - stands directly before it";
const FIELD: &str = "has no names of fields such as title:, site: or [tiab], and needs them as words";
const SINGLE_QUOTES: &str = "needs double quotation marks around a phrase";

/// The nodes and the search of a call, unless it is certain that no lint has anything to say about it.
fn arguments<'p>(printer: Printer<'p>, call: ExprId) -> Option<(ExprId, &'p str)> {
    let (Expr::Call(_, list) | Expr::Apply(_, list)) = printer.query.expr(call) else { return None };
    let mut arguments = printer.query.list(list);
    Some((arguments.next()?, printer.string(arguments.next()?)?)).filter(|(_, text)| !is_plain(text))
}

/// Why the search of a call is ambiguous, and what to write.
pub(super) fn refusal(printer: Printer<'_>, call: ExprId) -> Option<String> {
    let (_, text) = arguments(printer, call)?;
    search::parse(text, &[]).ok()?.doubt.map(|doubt| format!("sx:search(): {doubt}"))
}

/// What a call of `sx:search` misleads its author about, and what to write.
pub(super) fn warning(printer: Printer<'_>, call: ExprId) -> Option<String> {
    let (nodes, text) = arguments(printer, call)?;
    let search = Search::parse(text).ok()?;
    if let Some((cause, meant)) = habit(text, &search) {
        let remedy = if cause == FIELD { ", with the path of the field as the first argument" } else { "" };
        return Some(format!(
            "sx:search() {cause}: write `sx:search({}, {})`{remedy}",
            printer.text(nodes),
            literal(&meant)
        ));
    }
    search.terms().into_iter().find_map(|(term, _)| {
        // `+word` is needed, as every word is.
        let word = term.written.strip_prefix('+').filter(|word| word.starts_with(char::is_alphabetic));
        let word = word.unwrap_or(term.written);
        let lost = lost_by_search(word)?;
        let remedy = match &*lost {
            "*" => "a `*` can only end a word; use matches() for patterns".to_owned(),
            _ => for_symbols(printer, nodes, word),
        };
        Some(format!(
            "sx:search() ignores {lost:?} and searches {:?} as {:?}: {remedy}",
            term.written,
            term.pattern.trim()
        ))
    })
}

/// The symbols of a term that a search ignores. Those within a word, as in `CYP2D6*4`, are in the texts too.
fn lost_by_search(term: &str) -> Option<String> {
    let mut rest = term.to_owned();
    for (span, _) in patterns::specials(term).collect::<Vec<_>>().into_iter().rev() {
        // The charge of an ion decides whether the digit before it is lost.
        if !rest[span.clone()].starts_with('⁺') {
            rest.replace_range(span, " ");
        }
    }
    let is_allele =
        |at: usize| rest[..at].ends_with(char::is_alphanumeric) && rest[at + 1..].starts_with(char::is_numeric);
    let rest: String =
        rest.char_indices().map(|(at, found)| if found == '*' && is_allele(at) { ' ' } else { found }).collect();
    lost_symbols(&rest).map(|lost| lost.replace('⁺', "")).filter(|lost| !lost.is_empty())
}

/// The same for a phrase of `sx:contains-words`.
pub(super) fn phrase_warning(printer: Printer<'_>, nodes: ExprId, text: &str) -> Option<String> {
    let searched = words(text);
    if searched.is_empty() {
        let remedy = for_symbols(printer, nodes, text);
        return Some(format!("{text:?} has no word, so sx:contains-words() never finds it: {remedy}"));
    }
    let lost = lost_symbols(text)?;
    let remedy = match lost_by_search(text) {
        None => format!("write `sx:search({}, {})`", printer.text(nodes), literal(&format!("\"{text}\""))),
        Some(_) => for_symbols(printer, nodes, text),
    };
    Some(format!("sx:contains-words() ignores {lost:?} and searches {text:?} as {:?}: {remedy}", searched.trim()))
}

fn for_symbols(printer: Printer<'_>, nodes: ExprId, sought: &str) -> String {
    let contains = |text: &str| format!("contains({text}, {})", literal(sought));
    let written = match printer.query.expr(nodes) {
        Expr::Path(PathStart::Root, NONE) => contains("/"),
        Expr::Sequence(_) => format!("exists({}[{}])", printer.text(nodes), contains(".")),
        _ => of_some(printer, nodes, contains),
    };
    format!("use contains() or matches() for symbols, as in `{written}`")
}

/// A text as a string literal; one with both kinds of quotation marks as XPath 3.1 writes it.
fn literal(text: &str) -> String {
    if text.contains('\'') && !text.contains('"') {
        format!("\"{text}\"")
    } else {
        format!("'{}'", text.replace('\'', "''"))
    }
}

/// Whether a search has only words and operators that are certain, as nearly all have. It allocates nothing.
pub(super) fn is_plain(text: &str) -> bool {
    let words = || text.split([' ', '"', '(', ')']);
    let has_exclusion = || words().any(|word| word == "NOT" || word.starts_with('-'));
    words().all(|word| {
        let letters = word.strip_prefix('-').unwrap_or(word);
        let letters = letters.strip_suffix('*').unwrap_or(letters);
        letters.chars().all(|found| found.is_alphabetic() || found.is_ascii_digit() || found == '-')
            && !matches!(word, "-" | "AROUND")
            && (matches!(word, "OR" | "AND" | "NOT") || is_only_a_word(letters))
    }) && !(text.contains("OR") && has_exclusion())
}

/// Removes a field tag from the end of a word, as in `asthma[tiab]`.
fn without_field_tag(word: &str) -> Option<&str> {
    let (before, tag) = word.split_once('[')?;
    let name = tag.strip_suffix(']')?;
    let is_name =
        name.len() >= 2 && name.chars().all(|letter| letter.is_ascii_alphabetic() || matches!(letter, '/' | ':'));
    (is_name && (!before.is_empty() || FIELD_TAGS.iter().any(|known| known.eq_ignore_ascii_case(name))))
        .then_some(before)
}

/// The first habit of other search boxes in a search, as the predicate of a sentence about searches here, and the search
/// without any of them. `search` was parsed from `text`.
pub fn habit(text: &str, search: &Search<'_>) -> Option<(&'static str, String)> {
    let terms = search.terms();
    let mut respelling = Respelling {
        text,
        terms: &terms,
        meant: String::new(),
        commas: Vec::new(),
        cause: None,
        end: 0,
        is_in_phrase: false,
    };
    (0..terms.len()).for_each(|number| respelling.term(number));
    let Respelling { meant, commas, cause, end, .. } = respelling;
    let meant = grouped(&format!("{meant}{}", &text[end..]), &commas).split_whitespace().collect::<Vec<_>>().join(" ");
    cause.filter(|_| Search::parse(&meant).is_ok()).map(|cause| (cause, meant))
}

/// Terms and their `OR`s, up to an exclusion, an `AND` or the parenthesis around them.
#[derive(Default)]
struct Run {
    /// Its bytes, once it has a term.
    span: Option<Range<usize>>,
    has_comma: bool,
    /// Whether an exclusion or `AND` stands beside it.
    is_restricted: bool,
    /// Whether the next term is excluded, and so no part of it.
    skips_term: bool,
}

impl Run {
    fn add(&mut self, term: Range<usize>) {
        if !take(&mut self.skips_term) {
            self.span.get_or_insert(term.clone()).end = term.end;
        }
    }

    /// The places of the parentheses that it needs.
    fn parentheses(self) -> impl Iterator<Item = (usize, char)> {
        let span = self.span.filter(|_| self.has_comma && self.is_restricted);
        span.into_iter().flat_map(|span| [(span.start, '('), (span.end, ')')])
    }
}

/// A search with parentheses around each list that an exclusion or `AND` restricts, since `OR` binds less tightly than
/// these. `commas` are the places of the `OR`s of lists.
fn grouped(search: &str, commas: &[usize]) -> String {
    let (mut run, mut around, mut marks, mut at) = (Run::default(), Vec::new(), Vec::new(), 0);
    while let Some(first) = search[at..].chars().next() {
        let (start, rest) = (at, &search[at + first.len_utf8()..]);
        let after = match first {
            _ if matches!(first, '(' | ')' | '-') || first.is_whitespace() => rest,
            _ if QUOTES.contains(&first) => rest.split_once(QUOTES).map_or("", |(_, after)| after),
            _ => rest.trim_start_matches(|next: char| {
                !(next.is_whitespace() || matches!(next, '(' | ')') || QUOTES.contains(&next))
            }),
        };
        at = search.len() - after.len();
        match &search[start..at] {
            "(" => around.push((take(&mut run), start)),
            ")" => {
                let Some((outer, opened)) = around.pop() else { continue };
                marks.extend(replace(&mut run, outer).parentheses());
                run.add(opened..at);
            }
            "OR" if run.span.is_none() => run = Run::default(),
            "OR" => run.has_comma |= commas.binary_search(&start).is_ok(),
            bound @ ("AND" | "NOT" | "-") => {
                let next = Run { is_restricted: true, skips_term: bound != "AND", ..Run::default() };
                marks.extend(Run { is_restricted: true, ..replace(&mut run, next) }.parentheses());
            }
            _ if first.is_whitespace() => {}
            _ => run.add(start..at),
        }
    }
    marks.extend(run.parentheses());
    marks.sort_unstable();
    let (mut grouped, mut copied) = (String::new(), 0);
    for (at, mark) in marks {
        grouped.push_str(&search[replace(&mut copied, at)..at]);
        grouped.push(mark);
    }
    grouped + &search[copied..]
}

/// A search that is written anew, term by term.
struct Respelling<'r> {
    text: &'r str,
    terms: &'r [(&'r Term<'r>, bool)],
    meant: String,
    /// Where it has an `OR` for a comma, in bytes; ascending.
    commas: Vec<usize>,
    /// The first habit that was found.
    cause: Option<&'static str>,
    /// How much of the text is done.
    end: usize,
    /// Whether a single quotation mark has opened a phrase.
    is_in_phrase: bool,
}

impl<'r> Respelling<'r> {
    fn push(&mut self, cause: &'static str, text: &str) {
        self.cause.get_or_insert(cause);
        self.meant.push_str(text);
    }

    /// Adds a term with what stands before it.
    fn term(&mut self, number: usize) {
        let Term { written, is_quoted, .. } = *self.terms[number].0;
        // Commas at its ends belong to the gaps.
        let rest = if is_quoted { written } else { written.trim_start_matches(SEPARATORS) };
        let word = if is_quoted { written } else { rest.trim_end_matches(SEPARATORS) };
        let start = self.terms[number].0.start_in(self.text) + written.len() - rest.len();
        self.gap(&self.text[self.end..start], number);
        self.end = start + word.len();
        if is_quoted { self.meant.push_str(word) } else { self.word(word, number) }
    }

    /// Adds what stands between a term and the one before it.
    fn gap(&mut self, gap: &str, number: usize) {
        let has_operator = gap.contains(|found: char| found.is_alphabetic() || found == '|');
        let is_alike = number > 0 && self.terms[number - 1].1 == self.terms[number].1;
        let bare = gap.trim_end_matches(QUOTES);
        if let Some(before) = bare.strip_suffix(MINUS_SIGNS).filter(|before| number == 0 || before.ends_with(' ')) {
            self.push(EXCLUSION, &format!("{before}-{}", &gap[bare.len()..]));
        } else if let Some((before, after)) = gap.split_once(" - ") {
            self.push(EXCLUSION, &format!("{before} -{}", after.trim_start()));
        } else if let Some((before, after)) = gap.split_once(SEPARATORS)
            && is_alike
            && !(has_operator || self.is_in_phrase || gap.contains('-'))
        {
            self.commas.push(self.meant.len() + before.len() + 1);
            self.push(LIST, &format!("{before} OR {}", after.replace(SEPARATORS, "")));
        } else {
            self.meant.push_str(gap);
        }
    }

    /// Adds a term without quotation marks.
    fn word(&mut self, mut word: &'r str, number: usize) {
        let closes = |word: &str| word.trim_end_matches(SEPARATORS).ends_with(['\'', '’']);
        if self.is_in_phrase {
            self.is_in_phrase = !closes(word);
            return self.meant.extend([word.trim_end_matches(['\'', '’']), if self.is_in_phrase { "" } else { "\"" }]);
        }
        if let Some(first) = word.strip_prefix(['\'', '‘']).filter(|_| !closes(word))
            && self.terms[number + 1..].iter().take(16).any(|(term, _)| closes(term.written))
        {
            self.is_in_phrase = true;
            return self.push(SINGLE_QUOTES, &format!("\"{first}"));
        }
        if let Some(rest) = word.strip_prefix(MINUS_SIGNS).filter(|rest| rest.starts_with(char::is_alphanumeric)) {
            self.push(EXCLUSION, "-");
            word = rest;
        }
        if let Some((field, rest)) = word.split_once(':')
            && FIELDS.iter().any(|known| known.eq_ignore_ascii_case(field))
            && (!rest.is_empty() || self.text[self.end..].starts_with(QUOTES))
        {
            self.push(FIELD, "");
            word = rest;
        }
        if let Some(untagged) = without_field_tag(word) {
            self.push(FIELD, "");
            word = untagged;
        }
        self.list(word);
    }

    /// Adds a word that may be a list without spaces, as `fox,owl` is and `1,000` is not.
    fn list(&mut self, word: &str) {
        let is_digit = |found: char| found.is_ascii_digit();
        let separates = |(at, separator): (usize, &str)| {
            !(word[..at].ends_with(is_digit) && word[at + separator.len()..].starts_with(is_digit))
        };
        let members: Vec<&str> = word.split(SEPARATORS).filter(|member| !member.is_empty()).collect();
        if members.len() < 2 || !word.match_indices(SEPARATORS).any(separates) {
            return self.meant.push_str(word);
        }
        let any = members.join(" OR ");
        self.push(LIST, &if word == self.text.trim() { any } else { format!("({any})") });
    }
}
