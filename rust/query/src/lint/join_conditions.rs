//! The conversions from text to numbers in the `WHERE` of a join.

use super::conversions::{Origin, find_conversions};
use super::converter::Converter;
use crate::ir::cells::{Constant, NodeTest};
use crate::ir::display::Printer;
use crate::ir::symbols::{SymbolTable, Symbols, parts};
use crate::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use crate::syntax::xscl::ast::{Condition, Reference};
use std::collections::BTreeSet;

/// The references whose own values a condition reads as numbers.
pub fn numeric_references(condition: &Condition) -> Vec<&Reference> {
    numeric_operands(condition).iter().filter_map(|operand| reference(operand, condition)).collect()
}

/// The parts of [`Condition::expression`] that are converted from text to a number.
pub fn numeric_operands(condition: &Condition) -> BTreeSet<String> {
    let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
    let context = StaticContext { limits: QueryLimits::STORED, ..StaticContext::default() };
    let parsed = parser.parse(&condition.expression, &context, &mut symbols).expect("a condition that was checked");
    let constants: Vec<_> = parsed.constants().iter().map(Constant::as_ref).collect();
    let printer = Printer { query: parsed.query(), constants: &constants, symbols: &symbols, prefixes: None };
    let numbers = find_conversions(parsed.query(), None)
        .into_iter()
        .filter(|conversion| conversion.converter == Converter::XPath1);
    let texts = numbers.filter_map(|conversion| match (conversion.operand, conversion.origin) {
        (Some(operand), _) => Some(printer.text(operand)),
        (None, Origin::Nodes(NodeTest::Name(symbol))) => Some(parts(symbols.resolve(symbol)).1.to_owned()),
        (None, _) => None,
    });
    texts.collect()
}

/// The reference that a name in [`Condition::expression`] stands for.
pub fn reference<'c>(name: &str, condition: &'c Condition) -> Option<&'c Reference> {
    condition.references.get(name.strip_prefix(Reference::PREFIX)?.parse::<usize>().ok()?)
}
