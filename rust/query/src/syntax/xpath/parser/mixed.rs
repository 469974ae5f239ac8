//! The conditions of joins: XPath 1.0, in which an operand of `and`, `or` or `not` that XPath 1.0 refuses is read as `xpath3`.
//!
//! Only that operand has the meaning of `xpath3`. So `p < s` compares numbers, whatever stands beside it.

use super::{EQUALITY, Finished, Parser, Parsing};
use crate::ir::cells::{ExprId, Type};
use crate::syntax::xpath::error::{XPathError, XPathErrorKind};
use crate::syntax::xpath::lexer::{Lexer, Token};
use crate::syntax::xquery::operand::parse_operand;

impl Parser {
    /// A parser for the blocks and the `WHERE` of joins, which may have operands in `xpath3`.
    pub fn for_joins() -> Parser {
        Parser { admits_xpath3: true, ..Parser::default() }
    }

    /// Which operands of the last expression are in `xpath3`; empty if none is. Cells of both languages are printed alike,
    /// so this must follow a canonical text wherever that text identifies an expression.
    pub fn languages(&self) -> String {
        let numbers = (0..).zip(&self.are_xpath3).filter(|(_, is_xpath3)| **is_xpath3);
        numbers.map(|(number, _)| format!(" (operand {number} in xpath3)")).collect()
    }
}

impl Parsing<'_> {
    /// Conditions joined by `or` and `and`.
    pub(super) fn mixed(&mut self) -> Result<Finished, XPathError> {
        let first = self.conjunction(false)?;
        if self.token == Token::Or { self.chain(first, Token::Or, |run| run.conjunction(true)) } else { Ok(first) }
    }

    fn conjunction(&mut self, is_condition: bool) -> Result<Finished, XPathError> {
        let first = self.operand(is_condition)?;
        if self.token == Token::And { self.chain(first, Token::And, |run| run.operand(true)) } else { Ok(first) }
    }

    /// An operand in either language; it `is_condition` if it follows `and` or `or`.
    fn operand(&mut self, is_condition: bool) -> Result<Finished, XPathError> {
        let Parser { builder, steps, predicates, operands, are_xpath3, .. } = &*self.parser;
        let (cells, constants, number) = (builder.cells.len(), builder.constants.len(), are_xpath3.len());
        let stacks = (steps.len(), predicates.len(), operands.len());
        let (start, depth, divisors) = (self.at, self.depth, self.divisors);
        self.parser.are_xpath3.push(false);
        let refusal = match self.binary(EQUALITY) {
            Ok(part) if self.ends_condition() || self.ends_argument() => return Ok(part),
            Ok(_) => self.unexpected("an operator or the end of the condition"),
            Err(error) if error.kind == XPathErrorKind::Limit => return Err(error),
            Err(error) => error,
        };
        self.parser.builder.cells.truncate(cells);
        self.parser.builder.constants.truncate(constants);
        self.parser.are_xpath3.truncate(number);
        self.parser.steps.truncate(stacks.0);
        self.parser.predicates.truncate(stacks.1);
        self.parser.operands.truncate(stacks.2);
        (self.depth, self.divisors) = (depth, divisors);
        // The language that has read more of the text is the one that was meant.
        let likelier = |own: XPathError| {
            let is_known = refusal.kind == XPathErrorKind::UnknownFunction && own.kind != refusal.kind;
            if own.offset + usize::from(is_known) > refusal.offset { own } else { refusal.clone() }
        };
        let operand = parse_operand(self.text, (start, depth), self.context, self.symbols, &mut self.parser.builder);
        let operand = operand.map_err(likelier)?;
        self.lexer = Lexer::behind_operand(self.text, operand.end);
        self.advance().map_err(likelier)?;
        let (id, builder) = (operand.root, &self.parser.builder);
        let query = builder.query(id);
        let mut calls = (cells as ExprId..=id).filter_map(|id| query.as_expr(id).and(query.call(id)));
        if let Some(function) = calls.find(|function| function.uses_now()) {
            let message = format!(
                "{}() is not available in a join, which runs on the time of its documents: compare with a time in a \
                 document, or use a window",
                function.name()
            );
            return Err(self.error_at(XPathErrorKind::Unsupported, message, start));
        }
        let facts = query.facts(id);
        if !self.ends_condition() && !self.ends_argument() {
            return Err(likelier(self.unexpected("an operator or the end of the condition")));
        }
        if !is_condition && !self.ends_condition() && facts.kind() != Type::Boolean {
            // XPath 1.0 would go on with this value, so the operand around it is in `xpath3` too.
            return Err(refusal);
        }
        self.parser.are_xpath3.push(true);
        let height = self.check_height(operand.height)?;
        Ok(Finished { id, height, kind: facts.kind(), positional: facts.uses_position() })
    }

    fn ends_condition(&self) -> bool {
        matches!(self.token, Token::And | Token::Or | Token::CloseBracket | Token::End)
    }

    fn ends_argument(&self) -> bool {
        matches!(self.token, Token::Close | Token::Comma)
    }
}
