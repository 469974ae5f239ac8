//! *Reflexive* operators: those whose every partner also matches the block on their left, with the same key.

use super::reduce::path_of;
use sardonyx_query::ir::cells::Constant;
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use sardonyx_query::syntax::xscl::ast::{Block, Equality, JoinQuery, Normal, Operand, Operator};
use std::collections::BTreeSet;

/// Whether the blocks on both sides of an operator select the same nodes and key, if they read the same stream.
/// The equalities of the `earlier` operators are taken to hold.
pub(super) fn is_reflexive(
    query: &JoinQuery,
    operator: usize,
    earlier: &[Operator],
    context: &StaticContext<'_>,
) -> bool {
    let (left_block, right_block) = (&query.blocks[operator], &query.blocks[operator + 1]);
    // Most blocks differ in this already, and need not be parsed.
    fn name(block: &Block) -> Option<&str> {
        block.nodes[0].path.split('[').next()?.rsplit(['/', ':']).next().map(str::trim)
    }
    if name(left_block) != name(right_block) {
        return false;
    }
    let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
    let mut canonical = |path: &str| {
        let parsed = parser.parse(path, context, &mut symbols).ok()?;
        let constants: Vec<_> = parsed.constants().iter().map(Constant::as_ref).collect();
        let text = query_text(parsed.query(), &constants, &symbols, None);
        Some(text + &parser.languages())
    };
    let mut is_same = |a: String, b: String| a == b || canonical(&a).is_some_and(|a| Some(a) == canonical(&b));
    query.operators[operator].equalities.iter().all(|Equality { left, right }| {
        equal_operands(*left, earlier).into_iter().any(|operand| {
            usize::from(operand.at.block) == operator
                && operand.normal == right.normal
                && is_same(path_of(left_block, operand.at.node), path_of(right_block, right.at.node))
        })
    })
}

/// The operands that have the value of `start` wherever the equalities of some operators hold, including `start`.
fn equal_operands(start: Operand, operators: &[Operator]) -> BTreeSet<Operand> {
    let equalities = operators.iter().flat_map(|operator| &operator.equalities);
    let mut sides: Vec<_> = equalities.flat_map(|&Equality { left, right }| [(left, right), (right, left)]).collect();
    sides.sort_unstable();
    let (mut equal, mut open) = (BTreeSet::from([start]), vec![start]);
    while let Some(operand) = open.pop() {
        let first = sides.partition_point(|(from, _)| from.at < operand.at);
        for (from, to) in sides[first..].iter().take_while(|(from, _)| from.at == operand.at) {
            // An equality still holds if the same function is applied to both of its sides.
            for outer in [Normal::Exact, Normal::Spaces, Normal::Lower, Normal::SpacesLower] {
                let other = Operand { at: to.at, normal: composed(outer, to.normal) };
                if composed(outer, from.normal) == operand.normal && equal.insert(other) {
                    open.push(other);
                }
            }
        }
    }
    equal
}

fn composed(outer: Normal, inner: Normal) -> Normal {
    match (outer, inner) {
        (Normal::Constant, _) | (_, Normal::Constant) => Normal::Constant,
        (Normal::Exact, other) | (other, Normal::Exact) => other,
        _ if outer == inner => outer,
        _ => Normal::SpacesLower,
    }
}
