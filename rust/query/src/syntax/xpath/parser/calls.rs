//! Primary expressions (§3.1, §3.2): literals, parentheses, function calls.

use super::{Finished, Parsing};
use crate::ir::cells::{Constant, Expr, ExprId, Function, NONE, PathStart};
use crate::ir::semantics::{self, Type};
use crate::library::search::Search;
use crate::library::{Failure, regex};
use crate::syntax::xpath::error::{XPathError, XPathErrorKind};
use crate::syntax::xpath::lexer::Token;
use smallvec::SmallVec;

impl Parsing<'_> {
    pub(super) fn primary(&mut self) -> Result<Finished, XPathError> {
        let leaf = |id, kind| Finished { id, height: 1, kind, positional: false };
        match self.token {
            Token::Literal(value) => {
                self.advance()?;
                Ok(leaf(self.parser.builder.string(value), Type::String))
            }
            Token::Number(digits) => {
                self.advance()?;
                let value = digits.parse().unwrap_or(f64::NAN);
                Ok(leaf(self.parser.builder.number(value), Type::Number))
            }
            Token::Message => {
                self.advance()?;
                Ok(leaf(self.parser.builder.expr(Expr::Path(PathStart::Root, NONE)), Type::NodeSet))
            }
            Token::Open => {
                self.advance()?;
                if self.token == Token::Close {
                    return Err(self.error(XPathErrorKind::NotXPath1, "the empty sequence `()` is XPath 2.0"));
                }
                let part = self.expression()?;
                if self.token == Token::Comma {
                    let message = "a sequence `(a, b)` is XPath 2.0; use `a | b` for nodes, and `or` for values";
                    return Err(self.error(XPathErrorKind::NotXPath1, message));
                }
                self.expect(Token::Close, "an operator or `)`")?;
                Ok(part)
            }
            Token::CallName(prefix, local) => self.call(prefix, local),
            _ => Err(self.unexpected("an expression")),
        }
    }

    pub(super) fn call(&mut self, prefix: &str, local: &str) -> Result<Finished, XPathError> {
        let at = self.at;
        if prefix.is_empty() && matches!(local, "if" | "typeswitch" | "switch" | "function" | "map" | "array") {
            let message = format!("`{local} (…)` is not XPath 1.0");
            return Err(self.error(XPathErrorKind::NotXPath1, message));
        }
        let Some(signature) = semantics::function_named(prefix, local) else {
            return Err(self.unknown_function(prefix, local));
        };
        self.advance()?;
        self.expect(Token::Open, "`(`")?;
        let base = self.parser.operands.len();
        let positional = matches!(signature.function, Function::Position | Function::Last);
        let mut part = Finished { height: 0, positional, ..Finished::root() };
        let mut places = SmallVec::<usize, 4>::new();
        while self.token != Token::Close {
            let argument_at = self.at;
            let builder = &self.parser.builder;
            let lengths = (builder.cells.len(), builder.constants.len());
            let mut argument = self.expression()?;
            if signature.function == Function::Search && places.len() == 1 {
                argument.id = self.fold_concat(argument.id, lengths);
            }
            if signature.node_sets && argument.kind != Type::NodeSet {
                let message =
                    format!("{}() takes a node-set; this is a {}", signature.function.name(), argument.kind.name());
                return Err(self.error_at(XPathErrorKind::Type, message, argument_at));
            }
            self.parser.operands.push(argument.id);
            places.push(argument_at);
            part.height = part.height.max(argument.height);
            part.positional |= argument.positional;
            match self.token {
                Token::Comma => {
                    self.advance()?;
                    if self.token == Token::Close {
                        return Err(self.unexpected("an argument"));
                    }
                }
                Token::Close => {}
                _ => return Err(self.unexpected("an operator, `,` or `)`")),
            }
        }
        let count = self.parser.operands.len() - base;
        if count < signature.least || count > signature.most {
            return Err(self.error_at(XPathErrorKind::WrongArguments, wrong_arguments(signature, count), at));
        }
        if matches!(signature.function, Function::Matches | Function::Replace | Function::Search) {
            self.check_pattern(signature.function, &self.parser.operands[base..], &places)?;
        }
        self.advance()?;
        let list = self.parser.builder.list(&self.parser.operands[base..]);
        self.parser.operands.truncate(base);
        part.id = self.parser.builder.expr(Expr::Call(signature.function, list));
        part.kind = self.parser.builder.query(part.id).facts(part.id).kind();
        part.height = self.check_height(part.height + 1)?;
        Ok(part)
    }

    /// Replaces a `concat` of string literals by one literal. XPath 1.0 has no other way to write a string with both
    /// kinds of quotation marks. `lengths` are the numbers of cells and constants before the argument was parsed.
    fn fold_concat(&mut self, argument: ExprId, lengths: (usize, usize)) -> ExprId {
        let builder = &mut self.parser.builder;
        let query = builder.query(argument);
        let Expr::Call(Function::Concat, pieces) = query.expr(argument) else { return argument };
        let piece_text = |piece: ExprId| match &builder.constants[query.cells[piece as usize].slot()? as usize] {
            Constant::String(text) => Some(&**text),
            Constant::Number(_) => None,
        };
        let Some(text) = query.list(pieces).map(piece_text).collect::<Option<String>>() else { return argument };
        builder.cells.truncate(lengths.0);
        builder.constants.truncate(lengths.1);
        builder.string(&text)
    }

    /// XPath 1.0 has no dynamic errors, so pattern, replacement, flags and searches are literals, and checked here.
    fn check_pattern(&self, function: Function, arguments: &[ExprId], places: &[usize]) -> Result<(), XPathError> {
        let builder = &self.parser.builder;
        let mut literals = SmallVec::<&str, 3>::new();
        for (argument, at) in arguments.iter().zip(places).skip(1) {
            match builder.cells[*argument as usize].slot().map(|slot| &builder.constants[slot as usize]) {
                Some(Constant::String(text)) => literals.push(text),
                _ => {
                    let name = function.name();
                    let advice = if function == Function::Search { "" } else { "; xpath3 can compute it" };
                    let message = format!("this argument of {name}() must be a string literal{advice}");
                    return Err(self.error_at(XPathErrorKind::Type, message, *at));
                }
            }
        }
        if function == Function::Search {
            let refusal = |cause| self.error_at(XPathErrorKind::Syntax, format!("sx:search(): {cause}"), places[1]);
            return Search::check(literals[0], literals.get(1).unwrap_or(&"")).map_err(refusal);
        }
        let flags = |number: usize| literals.get(number).copied().unwrap_or("");
        let checked = match function {
            Function::Matches => regex::check(literals[0], flags(1)),
            _ => regex::check_replacement(literals[0], flags(2), literals[1]),
        };
        match checked {
            Err(Failure::Dynamic(error)) => Err(self.error_at(XPathErrorKind::Syntax, &error.message, places[1])),
            _ => Ok(()),
        }
    }

    pub(super) fn unknown_function(&self, prefix: &str, local: &str) -> XPathError {
        let shown = if prefix.is_empty() { local.to_string() } else { format!("{prefix}:{local}") };
        let nearest =
            semantics::function_names().find(|name| name.trim_start_matches("sx:").eq_ignore_ascii_case(local));
        let advice = match nearest {
            _ if Function::named(&shown).is_some_and(Function::constructs) => {
                "; it builds a result, so it needs a transformation in the language xquery".to_owned()
            }
            Some(name) => format!("; did you mean {name}()?"),
            None => {
                format!("; the functions of xpath are {}", semantics::function_names().collect::<Vec<_>>().join(", "))
            }
        };
        self.error(XPathErrorKind::UnknownFunction, format!("{shown}() is not an XPath 1.0 function{advice}"))
    }
}

fn wrong_arguments(signature: &semantics::Signature, count: usize) -> String {
    let expected = match (signature.least, signature.most) {
        (least, usize::MAX) => format!("at least {least}"),
        (least, most) if least == most => least.to_string(),
        (least, most) => format!("{least} to {most}"),
    };
    format!("{}() takes {expected} arguments; found {count}", signature.function.name())
}
