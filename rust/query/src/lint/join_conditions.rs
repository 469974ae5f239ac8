//! Checks of the `WHERE` of a join: its conversions of text, and comparisons that contradict the key. Also checks where
//! the windows of a chain start.

use super::conversions::{Conversion, Origin, find_conversions};
use super::converter::Converter;
use crate::ir::cells::{CompareOp, Constant, Expr, ExprId, NodeTest, Query, Type};
use crate::ir::display::Printer;
use crate::ir::symbols::{SymbolTable, Symbols, parts};
use crate::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use crate::syntax::xscl::ast::{Condition, Normal, Operand, Operator, Reference};
use std::collections::HashSet;

/// The references whose own values a condition reads with a converter.
pub fn converted_references(condition: &Condition, wanted: Converter) -> Vec<&Reference> {
    let converted = converted_operands(condition).into_iter().filter(|(_, converter)| *converter == wanted);
    converted.filter_map(|(operand, _)| reference(&operand, condition)).collect()
}

/// The operands of `<`, `<=`, `>` or `>=` between texts, which a `WHERE` may compare as ISO dates or times.
pub fn ordered_texts(query: Query<'_>, expr: Expr) -> Option<[ExprId; 2]> {
    let Expr::Compare(op, a, b) = expr else { return None };
    let is_text = |operand: ExprId| matches!(query.facts(operand).kind(), Type::String | Type::NodeSet);
    (!matches!(op, CompareOp::Equal | CompareOp::NotEqual) && is_text(a) && is_text(b)).then_some([a, b])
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
    let query = parsed.query();
    let comparisons = (0..query.cells.len() as ExprId).filter_map(|id| ordered_texts(query, query.as_expr(id)?));
    let ordered: HashSet<String> = comparisons.flatten().map(|operand| printer.text(operand)).collect();
    let with_converter = |conversion: &Conversion| {
        let operand = text(conversion)?;
        let is_ordered = conversion.converter == Converter::XPath1 && ordered.contains(&operand);
        Some((operand, if is_ordered { Converter::Ordered } else { conversion.converter }))
    };
    let conversions = find_conversions(query, None);
    let mut seen = HashSet::new();
    conversions.iter().filter_map(with_converter).filter(|own| seen.insert(own.clone())).collect()
}

/// The reference that a name in [`Condition::expression`] stands for.
pub fn reference<'c>(name: &str, condition: &'c Condition) -> Option<&'c Reference> {
    condition.references.get(name.strip_prefix(Reference::PREFIX)?.parse::<usize>().ok()?)
}

/// The warning for an operator of a chain whose equalities name only documents that look-backs have found. Its window
/// is measured from the latest document on its left, which is never one of those.
pub(super) fn misplaced_window(operators: &[Operator]) -> Option<String> {
    let is_predecessor = |operand: Operand| {
        let finder = usize::from(operand.at.block).checked_sub(1).map(|position| &operators[position]);
        operand.normal != Normal::Constant
            && finder
                .is_some_and(|finder| finder.window_us == Some(0) && finder.lower_us.is_some_and(|lower| lower < 0))
    };
    let position = operators
        .iter()
        .position(|operator| operator.equalities.iter().all(|equality| is_predecessor(equality.left)))?;
    Some(format!(
        "the window of operator {} is measured from the latest document on its left, and not from the earlier document \
         in block {} that its equality names. To measure from that document, write the blocks in the order of time \
         with FOLLOWED BY, or PUBLISH the earlier part as a join of its own (docs/reference/xscl.md#windows)",
        position + 1,
        operators[position].equalities[0].left.at.block + 1
    ))
}

/// The warning for an operator whose `WHERE` requires two variables to differ that its key requires to be equal.
pub(super) fn contradicted_key(operator: &Operator) -> Option<String> {
    let condition = operator.condition.as_ref()?;
    let is_operand = |reference: &Reference, operand: Operand| {
        reference.is_variable() && reference.at == operand.at && operand.normal == Normal::Exact
    };
    let are_equal = |left: &Reference, right: &Reference| {
        operator.equalities.iter().any(|equality| is_operand(left, equality.left) && is_operand(right, equality.right))
    };
    // Most conditions do not read the key, and need not be parsed.
    let keys: HashSet<_> = operator.equalities.iter().map(|equality| equality.right.at).collect();
    condition.references.iter().find(|reference| keys.contains(&reference.at))?;
    let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
    let context = StaticContext { limits: QueryLimits::STORED, ..StaticContext::default() };
    let parsed = parser.parse(&condition.expression, &context, &mut symbols).ok()?;
    let constants: Vec<_> = parsed.constants().iter().map(Constant::as_ref).collect();
    let printer = Printer { query: parsed.query(), constants: &constants, symbols: &symbols, prefixes: None };
    let mut conjuncts = vec![parsed.root];
    while let Some(conjunct) = conjuncts.pop() {
        match parsed.query().expr(conjunct) {
            Expr::And(a, b) => conjuncts.extend([a, b]),
            Expr::Compare(CompareOp::NotEqual | CompareOp::Less | CompareOp::Greater, a, b) => {
                if let [Some(a), Some(b)] = [a, b].map(|side| reference(&printer.text(side), condition))
                    && (are_equal(a, b) || are_equal(b, a))
                {
                    return Some(format!(
                        "the join can never have a partner: its key requires {} and {} to be equal, and its WHERE \
                         requires them to differ. Compare other variables in WHERE",
                        a.text, b.text
                    ));
                }
            }
            _ => {}
        }
    }
    None
}
