//! `sx:search`, as `and`, `or` and `not` of searches for substrings in words that all subscriptions share.

use super::conditions::Junction;
use super::{Ids, Normaliser, Truth};
use crate::ir::cells::{Expr, ExprId, Function, Type};
use crate::library::search::{Reading, Search};

/// Where a term is looked for.
#[derive(Clone, Copy)]
struct Subject {
    /// What is read.
    read: ExprId,
    /// The call that gives its words in the loose reading.
    words: ExprId,
    /// The nodes at each of which it is made; none if it reads all nodes at once.
    at: Option<ExprId>,
}

impl Normaliser<'_> {
    /// A call of `sx:search` whose arguments are normal.
    pub(super) fn search(
        &mut self,
        id: ExprId,
        (subject, search): (ExprId, ExprId),
        option: Option<ExprId>,
        wanted: bool,
    ) -> Option<Truth> {
        let text = self.text(search)?;
        let option = option.map_or(Some("".into()), |option| self.text(option))?;
        let search = Search::parse_with(&text, &option).ok()?;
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
        Subject { read, words: self.words_call(Function::SearchedWords, read), at }
    }

    /// A call that gives the words of a subject. Items of unknown types are read by the rules of XPath 3.1.
    fn words_call(&mut self, function: Function, subject: ExprId) -> ExprId {
        let arguments = self.builder.list(&[subject]);
        let call = if self.kind(subject).is_text() { Expr::Call } else { Expr::Apply };
        self.builder.expr(call(function, arguments))
    }

    fn searched(&mut self, search: &Search<'_>, subjects: &[Subject], wanted: bool) -> Truth {
        let junction = match search {
            Search::Term(term) => {
                let (pattern, wanted) = (self.builder.string(&term.pattern), wanted == term.is_wanted);
                let mut junction = Junction::new(wanted);
                for subject in subjects {
                    let words = match term.reading {
                        Reading::Loose => subject.words,
                        Reading::Strict => self.words_call(term.reading.function(), subject.read),
                    };
                    let test = self.builder.call(Function::Contains, &[words, pattern]);
                    junction.push(match subject.at {
                        Some(nodes) => self.some_node(nodes, Truth::Where(test), wanted),
                        None => self.as_it_is(test, wanted),
                    });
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
}
