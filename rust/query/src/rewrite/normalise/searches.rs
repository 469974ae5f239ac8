//! `sx:search`, as `and`, `or` and `not` of searches for substrings in words that all subscriptions share.
//!
//! A pattern that is no substring is checked only where the index has found its literals. So the check comes first.

use super::conditions::Junction;
use super::{Ids, Normaliser, Truth};
use crate::ir::cells::{Expr, ExprId, Function, Type};
use crate::library::search::{Search, Term, patterns};

/// Where a term is looked for.
#[derive(Clone, Copy)]
struct Subject {
    /// The call that gives its words.
    words: ExprId,
    /// The nodes at each of which it is made; none if it reads all nodes at once.
    at: Option<ExprId>,
}

impl Normaliser<'_> {
    /// A call of `sx:search` whose arguments are normal.
    pub(super) fn search(&mut self, id: ExprId, subject: ExprId, search: ExprId, wanted: bool) -> Option<Truth> {
        let text = self.text(search)?;
        let search = Search::parse(&text).ok()?;
        let subject = self.node_set(subject).unwrap_or(subject);
        let members = match self.expr(subject) {
            Expr::Sequence(members) => self.members(members),
            _ => Ids::from([subject]),
        };
        let is_text = |id: &ExprId| self.kind(*id).is_text() && (members.len() == 1 || !self.may_be_unknown(*id));
        let subjects: Vec<Subject> = if members.iter().all(is_text) {
            members.iter().map(|member| self.subject(*member)).collect()
        } else if matches!(self.expr(id), Expr::Apply(..)) && self.kind(subject).is_sequence() {
            vec![self.subject(subject)]
        } else {
            return None;
        };
        Some(self.searched(&search, &subjects, wanted))
    }

    /// The fields of a node are one value, so that several fields do not multiply the alternatives. Paths with constants
    /// of their own share no value, and paths from the root are better followed by the automaton.
    fn subject(&mut self, id: ExprId) -> Subject {
        let facts = self.query().facts(id);
        let at = (facts.kind() == Type::NodeSet && (facts.has_constants() || facts.is_closed())).then_some(id);
        let read = if at.is_some() { self.builder.context_node() } else { id };
        let arguments = self.builder.list(&[read]);
        // Items of unknown types are read by the rules of XPath 3.1.
        let call = if self.kind(read).is_text() { Expr::Call } else { Expr::Apply };
        Subject { words: self.builder.expr(call(Function::SearchedWords, arguments)), at }
    }

    fn searched(&mut self, search: &Search<'_>, subjects: &[Subject], wanted: bool) -> Truth {
        let junction = match search {
            Search::Not(part) => return self.searched(part, subjects, !wanted),
            Search::Term(term) if !patterns::is_checked(&term.pattern) => {
                return self.in_some_subject(Function::Contains, &term.pattern, subjects, wanted);
            }
            Search::Term(term) => {
                let mut junction = Junction::new(!wanted);
                junction.push(self.in_some_subject(Function::HasPattern, &term.pattern, subjects, wanted));
                junction.push(self.has_literals(term, subjects, wanted));
                junction
            }
            Search::Near(near) => {
                let mut junction = Junction::new(!wanted);
                junction.push(self.in_some_subject(Function::HasPattern, &near.pattern(), subjects, wanted));
                for side in &near.sides {
                    let mut alternatives = Junction::new(wanted);
                    side.iter().for_each(|term| alternatives.push(self.has_literals(term, subjects, wanted)));
                    junction.push(self.joined(alternatives));
                }
                junction
            }
            Search::All(parts) | Search::Any(parts) => {
                let mut junction = Junction::new(matches!(search, Search::Any(_)) == wanted);
                for part in parts {
                    junction.push(self.searched(part, subjects, wanted));
                }
                junction
            }
        };
        self.joined(junction)
    }

    fn has_literals(&mut self, term: &Term<'_>, subjects: &[Subject], wanted: bool) -> Truth {
        let mut junction = Junction::new(!wanted);
        for literal in patterns::literals(&term.pattern) {
            junction.push(self.in_some_subject(Function::Contains, &literal, subjects, wanted));
        }
        self.joined(junction)
    }

    /// Whether a test of words and a text holds for some subject.
    fn in_some_subject(&mut self, function: Function, text: &str, subjects: &[Subject], wanted: bool) -> Truth {
        let text = self.builder.string(text);
        let mut junction = Junction::new(wanted);
        for subject in subjects {
            let test = self.builder.call(function, &[subject.words, text]);
            junction.push(match subject.at {
                Some(nodes) => self.some_node(nodes, Truth::Where(test), wanted),
                None => self.as_it_is(test, wanted),
            });
        }
        self.joined(junction)
    }
}
