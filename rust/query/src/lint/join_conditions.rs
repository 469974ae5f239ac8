//! The conversions of text in the `WHERE` of a join.

use super::conversions::{Conversion, Origin, find_conversions};
use super::converter::Converter;
use crate::ir::cells::{Constant, NodeTest};
use crate::ir::display::Printer;
use crate::ir::symbols::{SymbolTable, Symbols, parts};
use crate::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use crate::syntax::xscl::ast::{Condition, Reference};
use std::collections::HashSet;

/// The references whose own values a condition reads as numbers of XPath 1.0.
pub fn numeric_references(condition: &Condition) -> Vec<&Reference> {
    let numeric = converted_operands(condition).into_iter().filter(|(_, converter)| *converter == Converter::XPath1);
    numeric.filter_map(|(operand, _)| reference(&operand, condition)).collect()
}

/// The parts of [`Condition::expression`] that are converted from text, each with its converter.
pub fn converted_operands(condition: &Condition) -> Vec<(String, Converter)> {
    let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
    let context = StaticContext { limits: QueryLimits::STORED, ..StaticContext::default() };
    let parsed = parser.parse(&condition.expression, &context, &mut symbols).expect("a condition that was checked");
    let constants: Vec<_> = parsed.constants().iter().map(Constant::as_ref).collect();
    let printer = Printer { query: parsed.query(), constants: &constants, symbols: &symbols, prefixes: None };
    let text = |conversion: &Conversion| match (conversion.operand, conversion.origin) {
        (Some(operand), _) => Some(printer.text(operand)),
        (None, Origin::Nodes(NodeTest::Name(symbol))) => Some(parts(symbols.resolve(symbol)).1.to_owned()),
        (None, _) => None,
    };
    let conversions = find_conversions(parsed.query(), None);
    let mut seen = HashSet::new();
    conversions
        .iter()
        .filter_map(|own| Some((text(own)?, own.converter)))
        .filter(|own| seen.insert(own.clone()))
        .collect()
}

/// The reference that a name in [`Condition::expression`] stands for.
pub fn reference<'c>(name: &str, condition: &'c Condition) -> Option<&'c Reference> {
    condition.references.get(name.strip_prefix(Reference::PREFIX)?.parse::<usize>().ok()?)
}
