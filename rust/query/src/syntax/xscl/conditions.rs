//! The `WHERE` of an operator: an XPath 1.0 expression in which names are variables. It may have operands in `xpath3`.
//!
//! A variable with the steps and predicates behind it is a *reference*. It reads one document, so it is evaluated when
//! that document arrives. The rest of the expression only combines the values of references.

use super::ast::{Condition, Reference};
use super::error::{Outcome, XsclError, XsclErrorKind};
use super::lexer::{Kind, name_end};
use super::parser::Parser;
use crate::syntax::xquery::joined::primes;
use std::collections::{HashMap, HashSet};

/// A condition whose variables are not resolved yet.
pub(super) struct OpenCondition<'t> {
    text: String,
    expression: String,
    references: Vec<OpenReference<'t>>,
}

pub(super) struct OpenReference<'t> {
    pub(super) variable: &'t str,
    pub(super) path: String,
    text: String,
    pub(super) offset: usize,
}

impl<'t> Parser<'t> {
    /// The condition that follows the keyword `WHERE`, up to the comma before the window.
    pub(super) fn where_clause(&mut self) -> Outcome<OpenCondition<'t>> {
        let (from, to) = (self.at, self.item_end(self.at));
        if from == to {
            return Err(self.unexpected("a condition such as p < s"));
        }
        let own_names = self.own_names(from, to);
        let has_xpath3 = self.check_condition(from, to, &own_names)?;
        let mut condition = OpenCondition { text: String::new(), expression: String::new(), references: Vec::new() };
        self.render(from, to, &mut condition.text);
        let mut numbers = HashMap::new();
        while self.at < to {
            let mut variables = Vec::new();
            let opens_arguments = self.kind() == Kind::Open && self.token(self.at - 1).kind == Kind::Name;
            let is_own = own_names.contains(&self.at);
            let end = if opens_arguments || is_own { None } else { self.node_set_end(self.at, &mut variables) };
            if let Some(end) = end.filter(|_| variables.iter().all(|name| !own_names.contains(name))) {
                let reference = self.reference(end, &variables)?;
                let is_plain = !has_xpath3 || self.is_plain_path(&reference.path);
                let number = *numbers.entry((reference.variable, reference.path.clone())).or_insert_with(|| {
                    condition.references.push(reference);
                    condition.references.len() - 1
                });
                let name = format!("{}{number}", Reference::PREFIX);
                condition.expression.push_str(&if is_plain {
                    format!(" {name} ")
                } else {
                    format!(" unordered({name}) ")
                });
                self.at = end;
                continue;
            }
            if matches!(self.kind(), Kind::Slash | Kind::SlashSlash)
                && self.token(self.at - 2).kind == Kind::Dollar
                && own_names.contains(&(self.at - 1))
            {
                let message = format!(
                    "WHERE has only the value of ${}, so no path starts from it: calculate in the last step, as in \
                     sum(i/line/(xs:decimal(price) * xs:decimal(qty))), or test in a predicate, as in i/line[qty > 5]",
                    self.text_of(self.at - 1)
                );
                return Err(self.error(XsclErrorKind::Unsupported, message, self.offset()));
            }
            if !is_own && self.reads_context() {
                return Err(self.context_error());
            }
            if self.token(self.at - 1).end < self.offset() {
                condition.expression.push(' ');
            }
            condition.expression.push_str(self.connective(self.at).unwrap_or(self.text()));
            self.at += 1;
        }
        if has_xpath3 {
            self.check_typed(&condition.expression, self.token(from).start)?;
        }
        Ok(condition)
    }

    /// The tokens of a condition that look like variables of blocks, but are keywords, types or variables of `xpath3`.
    fn own_names(&self, from: usize, to: usize) -> HashSet<usize> {
        let (mut own, mut bound) = (HashSet::new(), HashSet::new());
        for at in from..to {
            let (kind, next) = (self.token(at).kind, self.token(at + 1).kind);
            match (kind, self.text_of(at)) {
                (Kind::Name, "some" | "every" | "for" | "let") if next == Kind::Dollar => own.extend([at]),
                (Kind::Word, "cast" | "castable" | "instance" | "treat") => own.extend(at + 1..(at + 5).min(to)),
                (Kind::Dollar, _) if next == Kind::Name => {
                    if matches!(self.text_of(at + 2), "in" | ":") {
                        bound.insert(self.text_of(at + 1));
                    }
                    own.extend([at, at + 1].into_iter().filter(|_| bound.contains(self.text_of(at + 1))));
                }
                _ => {}
            }
        }
        own
    }

    /// Finds the nodes of a condition's variables; `last` is the block right of its operator.
    pub(super) fn resolve_condition(&mut self, condition: OpenCondition<'t>, last: usize) -> Outcome<Condition> {
        let references = condition.references.into_iter().map(|OpenReference { variable, path, text, offset }| {
            let variable = self.variable_up_to(variable, last, offset)?;
            let mut at = variable;
            if path != Reference::VARIABLE {
                at.node =
                    self.add_node(at.block, Some(at.node), format!("{}{path}]", Reference::HOLDER), None, offset)?;
            }
            Ok(Reference { variable, at, path: path.into(), text: text.into() })
        });
        Ok(Condition {
            text: condition.text.into(),
            expression: condition.expression.into(),
            references: references.collect::<Outcome<_>>()?,
        })
    }

    /// XPath's spelling of a token that is `AND` or `OR` in capitals.
    fn connective(&self, number: usize) -> Option<&'static str> {
        match (self.token(number).kind, self.text_of(number)) {
            (Kind::Word, "AND") => Some("and"),
            (Kind::Word, "OR") => Some("or"),
            _ => None,
        }
    }

    /// Checks the syntax and types of a condition, by reading its variables as the names of elements. Gives whether it has
    /// operands in `xpath3`.
    pub(super) fn check_condition(&mut self, from: usize, to: usize, own_names: &HashSet<usize>) -> Outcome<bool> {
        let start = self.token(from).start;
        let mut text = self.clean_text(from, to).to_owned();
        let mut brackets = 0;
        for number in from..to {
            let token = self.token(number);
            let replacement = match token.kind {
                Kind::OpenBracket | Kind::CloseBracket => {
                    brackets += if token.kind == Kind::OpenBracket { 1 } else { -1 };
                    None
                }
                Kind::Arrow | Kind::As => {
                    let message = "WHERE binds no variables: bind them in the blocks";
                    return Err(self.error(XsclErrorKind::Unsupported, message, token.start));
                }
                Kind::Dollar if brackets > 0 => {
                    let message = "a predicate in WHERE cannot use variables: bind its node in the block, as in \
                                   [line/price->v], and compare that variable";
                    return Err(self.error(XsclErrorKind::Variable, message, token.start));
                }
                _ if own_names.contains(&number) => None,
                Kind::Dollar => Some(" "),
                Kind::Name if brackets == 0 => {
                    // XPath's names have no primes.
                    let end = name_end(self.text_of(number), 0);
                    let primes = primes(&self.text_of(number)[end..]).len();
                    text.replace_range(token.end - start - primes..token.end - start, &"_".repeat(primes));
                    None
                }
                _ => self.connective(number).filter(|_| brackets == 0),
            };
            if let Some(replacement) = replacement {
                text.replace_range(token.start - start..token.end - start, replacement);
            }
        }
        self.check_xpath(&text, start)
    }

    /// The token behind the node-set that begins at `at`, if all its paths start from variables. Adds their tokens.
    pub(super) fn node_set_end(&self, mut at: usize, variables: &mut Vec<usize>) -> Option<usize> {
        loop {
            let token = self.token(at);
            if token.kind == Kind::Open {
                at = self.node_set_end(at + 1, variables).filter(|end| *end == token.partner)? + 1;
            } else {
                at += usize::from(token.kind == Kind::Dollar);
                let is_call_or_axis = matches!(self.token(at + 1).kind, Kind::Open | Kind::ColonColon);
                if self.token(at).kind != Kind::Name || is_call_or_axis {
                    return None;
                }
                variables.push(at);
                at += 1;
            }
            loop {
                at = match self.token(at).kind {
                    Kind::OpenBracket => self.token(at).partner + 1,
                    Kind::Slash | Kind::SlashSlash => self.step_end(at + 1),
                    _ => break,
                };
            }
            if self.text_of(at) != "|" || self.text_of(at + 1) == "|" {
                return Some(at);
            }
            at += 1;
        }
    }

    /// The token behind the axis and node test that begin at `at`.
    fn step_end(&self, at: usize) -> usize {
        let test = match (self.token(at).kind, self.token(at + 1).kind) {
            (Kind::Dollar, _) => return at,
            (Kind::Open, _) => return self.token(at).partner + 1,
            (Kind::At, _) => at + 1,
            (_, Kind::ColonColon) => at + 2,
            _ => at,
        };
        let test = if self.token(test).kind == Kind::Star && self.text_of(test + 1) == ":" { test + 2 } else { test };
        let next = self.token(test + 1);
        if next.kind == Kind::Open { next.partner + 1 } else { test + 1 }
    }

    /// The reference from the current token up to `end`, whose paths start from the tokens `variables`.
    pub(super) fn reference(&self, end: usize, variables: &[usize]) -> Outcome<OpenReference<'t>> {
        let variable = self.text_of(variables[0]);
        if let Some(other) = variables.iter().find(|other| self.text_of(**other) != variable) {
            let message = format!(
                "| unites nodes of one variable, not of {variable} and {}: test each of them, joined by `or`",
                self.text_of(*other)
            );
            return Err(self.error(XsclErrorKind::Unsupported, message, self.token(*other).start));
        }
        if self.token(end).kind == Kind::Dollar {
            let message = "a variable cannot follow a /: a path starts from its variable, as in x/price";
            return Err(self.error(XsclErrorKind::Syntax, message, self.token(end).start));
        }
        let (mut path, mut text, mut from) = (String::new(), String::new(), self.at);
        for name in variables {
            self.render(from, name - usize::from(self.token(name - 1).kind == Kind::Dollar), &mut path);
            path.push_str(Reference::VARIABLE);
            from = name + 1;
        }
        self.render(from, end, &mut path);
        self.render(self.at, end, &mut text);
        Ok(OpenReference { variable, path, text, offset: self.token(variables[0]).start })
    }

    /// Whether the current token, which is in no reference, needs a context node.
    fn reads_context(&self) -> bool {
        match self.kind() {
            Kind::Name if self.kind_after() == Kind::Open => match self.text() {
                "true" | "false" | "implicit-timezone" => false,
                // Behind `=>`, it has an argument.
                _ if self.text_of(self.at - 1) == ">" && self.token(self.at - 2).kind == Kind::Equal => false,
                "id" | "lang" | "processing-instruction" => true,
                _ => self.token(self.at + 2).kind == Kind::Close,
            },
            Kind::Name | Kind::Dollar | Kind::Slash | Kind::SlashSlash => true,
            Kind::Dot | Kind::DotDot | Kind::At | Kind::Star => true,
            _ => false,
        }
    }

    fn context_error(&self) -> XsclError {
        let message = format!(
            "found {:?}, but WHERE has no context node: start each path from a variable, as in x/price, and call \
             functions with variables, as in string-length(x)",
            self.text()
        );
        self.error(XsclErrorKind::Unsupported, message, self.offset())
    }
}
