//! The conversions in the `WHERE` of a join, as filters that make the same conversions of the same nodes.

use super::derive::{Origin, readings};
use super::reader::Reader;
use crate::join::path_of;
use crate::xpath::ast::{Constant, NodeTest};
use crate::xpath::display::Printer;
use crate::xpath::parser::{Parser, QueryLimits, StaticContext};
use crate::xpath::symbols::{SymbolTable, Symbols, parts};
use crate::xscl::ast::{Block, Condition, Reference};
use std::collections::BTreeSet;

/// A filter for each text of one document that a condition reads as a number, with the number of that document's block.
pub(super) fn filters(condition: &Condition, blocks: &[Block]) -> Vec<(usize, String)> {
    let filter = |operand: &String| {
        let (text, references) = with_paths(operand, condition);
        let variable = references.first()?.variable;
        let block = usize::from(variable.block);
        let has_one_variable = references.iter().all(|reference| reference.variable == variable);
        has_one_variable.then(|| (block, format!("{}[{text} < 0]", path_of(&blocks[block], variable.node))))
    };
    operands(condition).iter().filter_map(filter).collect()
}

/// The references whose own values a condition reads as numbers.
pub(crate) fn numeric_references(condition: &Condition) -> Vec<&Reference> {
    operands(condition).iter().filter_map(|operand| reference(operand, condition)).collect()
}

/// The parts of [`Condition::expression`] that are converted from text to a number.
fn operands(condition: &Condition) -> BTreeSet<String> {
    let (mut parser, mut symbols) = (Parser::default(), Symbols::default());
    let context = StaticContext { limits: QueryLimits::STORED, ..StaticContext::default() };
    let parsed = parser.parse(&condition.expression, &context, &mut symbols).expect("a condition that was checked");
    let constants: Vec<_> = parsed.constants().iter().map(Constant::as_ref).collect();
    let printer = Printer { query: parsed.query(), constants: &constants, symbols: &symbols, prefixes: None };
    let numbers = readings(parsed.query(), None).into_iter().filter(|reading| reading.reader == Reader::XPath1);
    let texts = numbers.filter_map(|reading| match (reading.operand, reading.origin) {
        (Some(operand), _) => Some(printer.text(operand)),
        (None, Origin::Nodes(NodeTest::Name(symbol))) => Some(parts(symbols.resolve(symbol)).1.to_owned()),
        (None, _) => None,
    });
    texts.collect()
}

/// The reference that a name in [`Condition::expression`] stands for.
fn reference<'c>(name: &str, condition: &'c Condition) -> Option<&'c Reference> {
    condition.references.get(name.strip_prefix(Reference::PREFIX)?.parse::<usize>().ok()?)
}

/// An operand with the paths of its references in place of their names, and these references.
fn with_paths<'c>(operand: &str, condition: &'c Condition) -> (String, Vec<&'c Reference>) {
    let (mut text, mut references, mut quote) = (String::new(), Vec::new(), None);
    let is_separator = |c: char| !c.is_alphanumeric();
    for piece in operand.split_inclusive(is_separator) {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        match reference(word, condition).filter(|_| quote.is_none()) {
            Some(found) => {
                text.push_str(&format!("({}){separator}", found.path));
                references.push(found);
            }
            None => text.push_str(piece),
        }
        quote = match quote {
            None => matches!(separator, "'" | "\"").then_some(separator),
            Some(open) => (open != separator).then_some(open),
        };
    }
    (text, references)
}
