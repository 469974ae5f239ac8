//! Variables of the prolog (XQuery 3.1 §4.16).
//!
//! The tree has no trace of them: a variable's value is read anew wherever the variable is used. So a query is planned,
//! indexed and routed as if its author had written the values out. The evaluator remembers values that do not depend
//! on their context, and so does not compute them for each use.

use super::ast::{Expr, Name};
use super::calls::reads_focus;
use super::error::XQueryErrorKind;
use super::parser::{Parsed, Parser};
use std::ops::Range;

/// A variable of the prolog.
pub(super) struct Declared {
    name: Name,
    /// Where its value is in the text.
    value: Range<usize>,
    /// How many of the parser's namespaces are in scope there.
    namespaces: usize,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unused,
    BeingRead,
    Used,
}

impl Parser<'_> {
    /// What follows `declare variable`.
    pub(super) fn declare_variable(&mut self, start: usize) -> Parsed<()> {
        let name = self.variable_name()?;
        self.untyped()?;
        if self.declared.iter().any(|known| known.name == name) {
            return Err(self.error_at(XQueryErrorKind::Syntax, format!("${} is declared twice", name.local), start));
        }
        self.check_scope(self.declared.len())?;
        let is_external = self.keyword("external");
        if !self.take(":=") {
            return match is_external {
                true if self.is_document(&name) => Ok(()),
                true => Err(self.unsupported("external variables", start)),
                false => Err(self.unexpected("\":=\"")),
            };
        }
        // The value may use variables that are declared later, so only its end is looked for now.
        let mut scout = self.scout();
        scout.single()?;
        let value = self.at..scout.at;
        self.at = value.end;
        self.declared.push(Declared { name, value, namespaces: self.namespaces.len(), state: State::Unused });
        Ok(())
    }

    /// The value of a variable that is used at `offset`, if the prolog declares it.
    pub(super) fn declared_value(&mut self, name: &Name, offset: usize) -> Parsed<Option<Expr>> {
        let Some(number) = self.declared.iter().position(|known| known.name == *name) else { return Ok(None) };
        let mut value = self.read_declared(number, offset)?;
        if self.has_focus {
            at_document(&mut value);
        }
        Ok(Some(value))
    }

    /// Refuses what is wrong with the values of variables that nothing uses.
    pub(super) fn check_unused_declarations(&mut self) -> Parsed<()> {
        let (slots, pattern_calls) = (self.constructed.len(), std::mem::take(&mut self.pattern_calls));
        let mut values = Vec::new();
        for number in 0..self.declared.len() {
            if self.declared[number].state == State::Unused {
                values.push(self.read_declared(number, self.declared[number].value.start)?);
            }
        }
        self.check_computed_patterns(&Expr::Sequence(values))?;
        self.constructed.truncate(slots);
        self.pattern_calls = pattern_calls;
        Ok(())
    }

    /// Reads a value with the names that are in scope in the prolog.
    fn read_declared(&mut self, number: usize, offset: usize) -> Parsed<Expr> {
        let Declared { name, value, namespaces, state } = &self.declared[number];
        if *state == State::BeingRead {
            let message = format!("the value of ${} depends on itself", name.local);
            return Err(self.error_at(XQueryErrorKind::Variable, message, offset));
        }
        self.substituted_bytes += value.len();
        if self.substituted_bytes > self.limits.length_bytes {
            let message = format!(
                "with the values of its declared variables written out, the query has more than query_bytes = {}; \
                 bind a long value by let",
                self.limits.length_bytes
            );
            return Err(self.error_at(XQueryErrorKind::Limit, message, offset));
        }
        let inner_namespaces = self.namespaces.split_off(*namespaces);
        let variables = std::mem::take(&mut self.variables);
        let around = (self.at, self.has_focus, self.in_constructed);
        (self.at, self.has_focus, self.in_constructed) = (value.start, false, false);
        self.declared[number].state = State::BeingRead;
        let value = self.nested(Self::single)?;
        self.declared[number].state = State::Used;
        (self.at, self.has_focus, self.in_constructed) = around;
        self.variables = variables;
        self.namespaces.extend(inner_namespaces);
        Ok(value)
    }
}

/// Makes an expression read the document wherever it read the context item.
pub(super) fn at_document(expr: &mut Expr) {
    for (operand, has_own_focus) in expr.operands() {
        if !has_own_focus {
            at_document(operand);
        }
    }
    match expr {
        Expr::Context => *expr = Expr::Root,
        Expr::Call(function, arguments) if reads_focus(*function, arguments.len()) => {
            *expr = Expr::Map(Box::new(Expr::Root), Box::new(std::mem::replace(expr, Expr::Root)));
        }
        _ => {}
    }
}
