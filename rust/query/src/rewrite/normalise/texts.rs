//! Tests of text, as searches for substrings in values that all subscriptions share.

use super::conditions::Junction;
use super::{Normaliser, Truth};
use crate::ir::cells::{Expr, ExprId, Function, Type};
use crate::library::{AtomicType, regex, text};

impl Normaliser<'_> {
    /// A call whose arguments are normal, if it tests text against a constant.
    pub(super) fn text_test(
        &mut self,
        id: ExprId,
        function: Function,
        arguments: &[ExprId],
        wanted: bool,
    ) -> Option<Truth> {
        let [subject, constant, rest @ ..] = arguments else { return None };
        let (subject, constant) = (*subject, *constant);
        if function == Function::Search {
            return self.search(id, subject, constant, wanted);
        }
        if let (Function::ContainsWords, Expr::Sequence(phrases)) = (function, self.expr(constant)) {
            let mut junction = Junction::new(wanted);
            for phrase in Some(self.members(phrases)).filter(|phrases| !phrases.is_empty())? {
                junction.push(self.words(subject, phrase, wanted)?);
            }
            return Some(self.joined(junction));
        }
        if !matches!(self.expr(constant), Expr::StringConstant(_)) {
            return None;
        }
        // These functions take the empty sequence for the empty string.
        let subject = match self.expr(subject) {
            Expr::Cast(AtomicType::String, true, nodes) if self.kind(nodes) == Type::NodeSet => self.one_string(nodes),
            _ => subject,
        };
        match function {
            Function::ContainsWords => self
                .words(subject, constant, wanted)
                .or_else(|| wanted.then(|| self.hinted_words(id, subject, constant))?),
            _ if !self.kind(subject).is_text() => None,
            Function::Contains | Function::StartsWith | Function::EndsWith => {
                Some(self.substring(id, function, subject, constant, wanted))
            }
            Function::ContainsToken if wanted => {
                let token = self.text(constant)?;
                let token = self.builder.string(token.trim_matches([' ', '\t', '\n', '\r']));
                if self.kind(subject) == Type::NodeSet {
                    let node = self.builder.context_node();
                    let test = self.builder.call(Function::Contains, &[node, token]);
                    return self.hinted_at(subject, test, id);
                }
                let hint = self.builder.call(Function::Contains, &[subject, token]);
                Some(self.hinted(Truth::Where(hint), id))
            }
            Function::Matches if wanted => {
                let flags = rest.first().map_or(Some("".into()), |flags| self.text(*flags))?;
                let pattern = self.text(constant)?;
                let literals = regex::required_literals(&pattern, &flags)?;
                let further = regex::further_literal(&pattern, &flags, &literals);
                let (folded, mut all) = (self.builder.call(Function::Fold, &[subject]), Junction::new(false));
                for alternatives in [&literals[..], further.as_slice()].into_iter().filter(|some| !some.is_empty()) {
                    let mut any = Junction::new(true);
                    for literal in alternatives {
                        let literal = self.builder.string(literal);
                        any.push(Truth::Where(self.builder.call(Function::Contains, &[folded, literal])));
                    }
                    all.push(self.joined(any));
                }
                let hint = self.joined(all);
                Some(self.hinted(hint, id))
            }
            _ => None,
        }
    }

    /// `substring(x, 1, 3) = 'abc'` as `starts-with(x, 'abc')`, if the substring is as long as the constant.
    pub(super) fn prefix_test(&mut self, value: ExprId, constant: ExprId) -> Option<ExprId> {
        let (Expr::Call(Function::Substring, list) | Expr::Apply(Function::Substring, list)) = self.expr(value) else {
            return None;
        };
        let [subject, start, length] = self.members(list)[..] else { return None };
        let characters = self.text(constant)?.chars().count() as f64;
        let mut number = |id| self.atom(id, |value| value.to_double().ok().filter(|_| value.is_numeric()));
        let start = number(start)?;
        let length = number(length)?;
        if !(start == 0.0 || start == 1.0) || start + length - 1.0 != characters || characters == 0.0 {
            return None;
        }
        let call = if matches!(self.expr(value), Expr::Call(..)) { Expr::Call } else { Expr::Apply };
        let arguments = self.builder.list(&[subject, constant]);
        Some(self.builder.expr(call(Function::StartsWith, arguments)))
    }

    /// The string of a node-set by the rules of XPath 3.1: several nodes are an error.
    pub(super) fn one_string(&mut self, nodes: ExprId) -> ExprId {
        let arguments = self.builder.list(&[nodes]);
        self.builder.expr(Expr::Apply(Function::String, arguments))
    }

    fn substring(&mut self, id: ExprId, function: Function, given: ExprId, part: ExprId, wanted: bool) -> Truth {
        let is_modern = matches!(self.expr(id), Expr::Apply(..));
        let subject = match self.kind(given) {
            Type::NodeSet if self.is_one_node(given) => given,
            Type::NodeSet if is_modern => self.one_string(given),
            // Only a value that is computed says exactly that the first node does not pass.
            Type::NodeSet if !wanted => self.builder.call(Function::String, &[given]),
            _ => given,
        };
        let id = if is_modern || subject != given { self.builder.call(function, &[subject, part]) } else { id };
        if !wanted {
            return self.as_it_is(id, false);
        }
        let search = if function == Function::EndsWith { Function::Contains } else { function };
        let mut hints = Junction::new(false);
        hints.push(self.caseless(subject, part, &mut |this, folded, part| this.builder.call(search, &[folded, part])));
        if function == Function::EndsWith {
            hints.push(Truth::Where(self.builder.call(search, &[subject, part])));
        }
        let hint = self.joined(hints);
        self.hinted(hint, id)
    }

    /// What follows from a test of a `translate` that only changes case: the same test of folded text. Each word may
    /// come with letters of its own, as in `translate(., 'PYTHON', 'python')`, and all share the folded text.
    pub(super) fn caseless(
        &mut self,
        subject: ExprId,
        constant: ExprId,
        test: &mut dyn FnMut(&mut Self, ExprId, ExprId) -> ExprId,
    ) -> Truth {
        let mut hint = || {
            let (Expr::Call(Function::Translate, list) | Expr::Apply(Function::Translate, list)) = self.expr(subject)
            else {
                return None;
            };
            let arguments = self.members(list);
            let (from, to, constant) = (self.text(arguments[1])?, self.text(arguments[2])?, self.text(constant)?);
            let folds = |letters: &str| letters.chars().map(|one| text::fold(&one.to_string())).collect::<Vec<_>>();
            if !self.kind(arguments[0]).is_text() || !folds(&to).starts_with(&folds(&from)) {
                return None;
            }
            let folded = self.builder.call(Function::Fold, &arguments[..1]);
            let constant = self.builder.string(&text::fold(&constant));
            Some(test(self, folded, constant))
        };
        hint().map_or(Truth::Always, Truth::Where)
    }

    /// `sx:contains-words` on items of unknown types, with the hint that the string of some item contains the phrase.
    fn hinted_words(&mut self, id: ExprId, items: ExprId, phrase: ExprId) -> Option<Truth> {
        (matches!(self.expr(id), Expr::Apply(..)) && self.kind(items).is_sequence()).then_some(())?;
        let item = self.builder.expr(Expr::ContextItem);
        let string = self.one_string(item);
        let Truth::Where(test) = self.words(string, phrase, true)? else { return None };
        let predicates = self.builder.list(&[test]);
        let passing = self.builder.expr(Expr::Filter(items, predicates));
        let arguments = self.builder.list(&[passing]);
        let hint = self.builder.expr(Expr::Apply(Function::Exists, arguments));
        Some(self.hinted(Truth::Where(hint), id))
    }

    /// `sx:contains-words`: the words of some item contain those of the phrase.
    fn words(&mut self, subject: ExprId, phrase: ExprId, wanted: bool) -> Option<Truth> {
        let words = text::words(&self.text(phrase)?);
        if words.is_empty() {
            return None;
        }
        let subjects = match self.expr(subject) {
            Expr::Sequence(members) => self.members(members),
            _ => [subject].into_iter().collect(),
        };
        let is_text = |id: &ExprId| self.kind(*id).is_text() && (subjects.len() == 1 || !self.may_be_unknown(*id));
        if !subjects.iter().all(is_text) {
            return None;
        }
        let phrase = self.builder.string(&words);
        let mut junction = Junction::new(wanted);
        for subject in subjects {
            let are_nodes = self.kind(subject) == Type::NodeSet;
            let text = if are_nodes { self.builder.context_node() } else { subject };
            let words = self.builder.call(Function::Words, &[text]);
            let test = self.builder.call(Function::Contains, &[words, phrase]);
            junction.push(match are_nodes {
                true => self.some_node(subject, Truth::Where(test), wanted),
                false => self.as_it_is(test, wanted),
            });
        }
        Some(self.joined(junction))
    }
}
