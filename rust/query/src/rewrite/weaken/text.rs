//! What follows from conditions on case, words and patterns, in terms of `contains` and `translate`.

use super::values::Bound;
use super::{Target, Truth, Weakener};
use crate::ir::cells::{CompareOp, Expr, ExprId, Function};
use crate::library::search::PUNCTUATION;
use crate::library::{regex, text, text::words};
use std::sync::LazyLock;

const CAPITALS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// Apart from white space and `"`: characters that word search only lowers the case of, or takes for separators.
const PLAIN: &str = concat!(
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789",
    "!#$%&'()*+,-./:;<=>?@[\\]^_`{|}~\u{a0}–—‘’“”…"
);

/// How a text is compared with a constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Test {
    Contains,
    StartsWith,
    EndsWith,
    Equal,
}

/// The characters that a mapping of case changes, each with the characters that it may become.
struct Case(Vec<(char, String)>);

static LOWER: LazyLock<Case> = LazyLock::new(|| {
    // A capital sigma has another small one at the end of a word.
    Case::of(|letter| if letter == "Σ" { "σς".to_owned() } else { text::lower_case(letter) })
});
static UPPER: LazyLock<Case> = LazyLock::new(|| Case::of(text::upper_case));
static FOLDED: LazyLock<Case> = LazyLock::new(|| Case::of(text::fold));

impl Case {
    fn of(map: impl Fn(&str) -> String) -> Case {
        // No later plane has letters with case.
        let all = ('\0'..='\u{1ffff}').map(|letter| (letter, map(letter.encode_utf8(&mut [0; 4]))));
        Case(all.filter(|(letter, mapped)| !mapped.chars().eq([*letter])).collect())
    }

    /// The arguments of `translate` for a search, and the characters that it cannot map although they matter.
    ///
    /// All of ASCII is mapped, so that many searches share one computed value.
    fn alphabets(&self, wanted: &str) -> (String, String, String) {
        let (mut from, mut to, mut irregular) = (String::new(), String::new(), String::new());
        for (letter, mapped) in &self.0 {
            let matters = mapped.chars().any(|part| wanted.contains(part));
            if mapped.chars().count() > 1 {
                irregular.extend(matters.then_some(letter));
            } else if matters || mapped.is_ascii() {
                from.push(*letter);
                to.push_str(mapped);
            }
        }
        (from, to, irregular)
    }

    fn changes(&self, text: &str) -> bool {
        text.chars().any(|letter| self.0.binary_search_by_key(&letter, |(own, _)| *own).is_ok())
    }
}

impl<'a> Weakener<'a> {
    /// A condition that is true wherever a call has a value; `None` unless it searches a text for a constant.
    pub(super) fn text_condition(&mut self, function: Function, arguments: &[ExprId], value: bool) -> Option<Truth> {
        let (subject, wanted) = (*arguments.first()?, self.text_constant(*arguments.get(1)?)?);
        if let Some((text, phrase)) = self.word_search(function, arguments) {
            return value.then(|| self.words(text, phrase));
        }
        if let Some((text, pattern)) = self.searched_term(function, arguments) {
            let pattern = &pattern.replace(PUNCTUATION, "");
            let search = |this: &mut Self, text: ExprId| this.has_words(text, pattern, true);
            return value.then(|| match self.of_any_node(text, search) {
                Truth::Always => self.of_text(text, search),
                found => found,
            });
        }
        let test = match function {
            Function::Contains => Test::Contains,
            Function::StartsWith => Test::StartsWith,
            Function::EndsWith => Test::EndsWith,
            Function::Matches if value => {
                let flags = arguments.get(2).map_or(Some(""), |id| self.text_constant(*id))?;
                return Some(self.pattern(subject, wanted, flags));
            }
            Function::ContainsWords if value => return Some(self.words(subject, wanted)),
            _ => return None,
        };
        Some(self.search(test, subject, wanted, value))
    }

    /// The text and the phrase of a call that is the normal form of `sx:contains-words`.
    pub(super) fn word_search(&self, function: Function, arguments: &[ExprId]) -> Option<(ExprId, &'a str)> {
        let (Function::Contains, [subject, phrase]) = (function, arguments) else { return None };
        let Expr::Call(Function::Words, list) = self.resolved(*subject) else { return None };
        let phrase = self.text_constant(*phrase).filter(|phrase| words(phrase) == *phrase)?;
        Some((self.query.list(list).next()?, phrase.trim()))
    }

    /// The text and the pattern of a call that is the normal form of a term of `sx:search`.
    pub(super) fn searched_term(&self, function: Function, arguments: &[ExprId]) -> Option<(ExprId, &'a str)> {
        let (Function::Contains, [subject, pattern]) = (function, arguments) else { return None };
        let Expr::Call(Function::SearchedWords, list) = self.resolved(*subject) else { return None };
        Some((self.query.list(list).next()?, self.text_constant(*pattern)?))
    }

    /// As [`Self::text_condition`], for a comparison; `None` unless it is one of a text in lower or upper case with the constant `b`.
    pub(super) fn text_comparison(&mut self, op: CompareOp, a: ExprId, b: ExprId, value: bool) -> Option<Truth> {
        let wanted = self.case_of(a).and(self.text_constant(b))?;
        let is_equality = matches!(op, CompareOp::Equal | CompareOp::NotEqual);
        is_equality.then(|| self.search(Test::Equal, a, wanted, (op == CompareOp::Equal) == value))
    }

    /// A condition that is true wherever an expression, as a string, is not empty.
    pub(super) fn has_text(&mut self, id: ExprId) -> Truth {
        use Function::*;
        match self.visit(id) {
            Some(Expr::Call(function, list) | Expr::Apply(function, list))
                if matches!(
                    function,
                    String
                        | LowerCase
                        | UpperCase
                        | Fold
                        | Words
                        | NormalizeSpace
                        | NormalizeUnicode
                        | Translate
                        | Replace
                        | Substring
                        | SubstringBefore
                        | SubstringAfter
                        | StringJoin
                ) =>
            {
                let Some(first) = self.query.list(list).next() else { return Truth::Always };
                if function == StringJoin { self.not_empty(first) } else { self.has_text(first) }
            }
            _ => self.not_empty(id),
        }
    }

    /// The function that maps the case of a text, and that text.
    fn case_of(&self, id: ExprId) -> Option<(Function, ExprId)> {
        let (Expr::Call(function, list) | Expr::Apply(function, list)) = self.resolved(id) else { return None };
        let maps_case = matches!(function, Function::LowerCase | Function::UpperCase | Function::Fold);
        self.query.list(list).next().filter(|_| maps_case).map(|inner| (function, inner))
    }

    fn search(&mut self, test: Test, subject: ExprId, wanted: &str, value: bool) -> Truth {
        let (case, inner) = self.case_of(subject).map_or((None, subject), |(case, inner)| (Some(case), inner));
        if value && !wanted.is_empty() {
            return self.of_text(inner, |this, text| this.tested(test, text, case, wanted, true));
        }
        match self.same(inner).filter(|same| self.kind(same.id).is_text()) {
            Some(same) => self.tested(test, same.id, case, wanted, value),
            None => Truth::Always,
        }
    }

    /// That a condition holds for a string of the source, which is not empty then.
    fn of_text(&mut self, id: ExprId, condition: impl Fn(&mut Self, ExprId) -> Truth) -> Truth {
        let found = match self.same(id).filter(|same| self.kind(same.id).is_text()) {
            Some(same) => condition(self, same.id),
            None => self.of_any_node(id, condition),
        };
        if found == Truth::Always { self.has_text(id) } else { found }
    }

    fn of_any_node(&mut self, id: ExprId, condition: impl Fn(&mut Self, ExprId) -> Truth) -> Truth {
        let id = match self.resolved(id) {
            Expr::Call(Function::String, list) | Expr::Apply(Function::String, list) => {
                self.query.list(list).next().unwrap_or(id)
            }
            _ => id,
        };
        let Some(nodes) = self.nodes(id, Bound::Superset) else { return Truth::Always };
        self.having(nodes, false, |this| {
            let node = this.out.context_node();
            condition(this, node)
        })
    }

    /// That a test of a text of the result has a value, after a function has mapped its case.
    fn tested(&mut self, test: Test, text: ExprId, case: Option<Function>, wanted: &str, value: bool) -> Truth {
        let Some(constant) = self.string(wanted) else { return Truth::Always };
        let is_extended = self.target == Target::Extended;
        let (mapped, irregular) = match case {
            None => (text, String::new()),
            Some(function) if is_extended && function != Function::Fold => {
                (self.out.call(function, &[text]), String::new())
            }
            Some(function) => {
                let case: &Case = match function {
                    Function::LowerCase => &LOWER,
                    Function::UpperCase => &UPPER,
                    Function::Fold => &FOLDED,
                    other => other.misrouted(),
                };
                if !value && case.changes(wanted) {
                    return Truth::Always;
                }
                let (from, to, irregular) = case.alphabets(wanted);
                (self.translated(text, &from, &to), irregular)
            }
        };
        let holds = Truth::When(match test {
            Test::Equal => self.out.expr(Expr::Compare(CompareOp::Equal, mapped, constant)),
            Test::StartsWith => self.out.call(Function::StartsWith, &[mapped, constant]),
            Test::EndsWith if is_extended => self.out.call(Function::EndsWith, &[mapped, constant]),
            Test::EndsWith if !value => return Truth::Always,
            Test::Contains | Test::EndsWith => self.out.call(Function::Contains, &[mapped, constant]),
        });
        if !value {
            return self.not(holds);
        }
        let is_irregular = self.has_any_of(text, &irregular);
        self.or(holds, is_irregular)
    }

    fn translated(&mut self, text: ExprId, from: &str, to: &str) -> ExprId {
        let (from, to) = (self.out.string(from), self.out.string(to));
        self.out.call(Function::Translate, &[text, from, to])
    }

    fn has_any_of(&mut self, text: ExprId, letters: &str) -> Truth {
        let Some(first) = letters.chars().next() else { return Truth::Never };
        let one = first.to_string();
        let text =
            if one == letters { text } else { self.translated(text, letters, &one.repeat(letters.chars().count())) };
        let one = self.out.string(&one);
        Truth::When(self.out.call(Function::Contains, &[text, one]))
    }

    fn pattern(&mut self, subject: ExprId, pattern: &str, flags: &str) -> Truth {
        let Some(literals) = regex::required_literals(pattern, flags) else {
            let mut meter = crate::library::Meter::new(u64::MAX);
            let needs_text = regex::matches("", pattern, flags, &mut meter) == Ok(false);
            return if needs_text { self.has_text(subject) } else { Truth::Always };
        };
        self.of_text(subject, |this, text| {
            this.any(&literals, |this, literal| this.tested(Test::Contains, text, Some(Function::Fold), literal, true))
        })
    }

    fn words(&mut self, subject: ExprId, phrase: &str) -> Truth {
        let words = words(phrase);
        let search = |this: &mut Self, text: ExprId| {
            if this.target == Target::Extended
                && let Some(phrase) = this.string(phrase)
            {
                return Truth::When(this.out.call(Function::ContainsWords, &[text, phrase]));
            }
            this.has_words(text, &words, false)
        };
        match self.of_any_node(subject, search) {
            Truth::Always => self.of_text(subject, search),
            found => found,
        }
    }

    /// A condition of XPath 1.0 that is true wherever a text of the result has these words.
    fn has_words(&mut self, text: ExprId, words: &str, reads_html: bool) -> Truth {
        let mut found = if words.is_ascii() { Truth::Always } else { Truth::Never };
        for word in words.split_ascii_whitespace() {
            let (lower, word) = (self.translated(text, CAPITALS, &CAPITALS.to_lowercase()), self.out.string(word));
            let is_there = Truth::When(self.out.call(Function::Contains, &[lower, word]));
            found = self.and(found, is_there);
        }
        // Any other character may be normalised to letters, or be ignored between them.
        let plain = if reads_html { PLAIN.replace(['<', '&'], "") } else { PLAIN.to_owned() };
        let rest = self.translated(text, &plain, "");
        let rest = self.translated(rest, "\"", "");
        let is_unusual = Truth::When(self.out.call(Function::NormalizeSpace, &[rest]));
        self.or(found, is_unusual)
    }
}
