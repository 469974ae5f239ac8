//! Detects *reflexive* operators, where every partner also matches the left block with the same key.
//!
//! The usual case is `heartbeat NOT FOLLOWED BY heartbeat`. Two such documents must not answer each other, and each
//! silence must be reported once. Knowing this at registration saves looking for twins (`state/tuples/twins.rs`).

use crate::plan::patterns::graph_minor::path_of;
use sardonyx_query::ir::cells::Constant;
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use sardonyx_query::syntax::xscl::ast::{Block, Equality, JoinQuery, NodeAt, Normal, Operand, Operator};
use std::collections::BTreeSet;

/// Whether both blocks of an operator select the same nodes and key, assuming that they read the same stream and that
/// the equalities of the `earlier` operators hold.
pub(super) fn is_reflexive(
    query: &JoinQuery,
    operator: usize,
    earlier: &[Operator],
    context: &StaticContext<'_>,
) -> bool {
    let (left_block, right_block) = (&query.blocks[operator], &query.blocks[operator + 1]);
    // Most blocks differ in the name of their root, and need not be parsed.
    fn name(block: &Block) -> Option<&str> {
        block.nodes[0].path.split('[').next()?.rsplit(['/', ':']).next().map(str::trim)
    }
    if name(left_block) != name(right_block) {
        return false;
    }
    query.operators[operator].equalities.iter().all(|Equality { left, right }| {
        equal_operands(*left, earlier).into_iter().any(|operand| {
            usize::from(operand.at.block) == operator
                && operand.normal == right.normal
                && is_same_node(query, [operand.at, right.at], context)
        })
    })
}

/// For a node that the `WHERE` of a reflexive operator reads in one of its two blocks, returns the same node in the
/// other block, provided that `WHERE` reads that too. A node of an earlier block is its own mirror image.
pub(super) fn mirror_image(
    query: &JoinQuery,
    operator: usize,
    at: NodeAt,
    context: &StaticContext<'_>,
) -> Option<NodeAt> {
    let is_earlier = |node: NodeAt| usize::from(node.block) < operator;
    if is_earlier(at) {
        return Some(at);
    }
    let references = &query.operators[operator].condition.as_ref()?.references;
    let variable = references.iter().find(|reference| reference.at == at)?.variable;
    let mut others = references.iter().filter(|other| other.at.block != at.block && !is_earlier(other.at));
    others.find(|other| is_same_node(query, [variable, other.variable], context)).map(|other| other.at)
}

/// Whether two nodes have the same path, with the rest of their blocks as conditions.
fn is_same_node(query: &JoinQuery, nodes: [NodeAt; 2], context: &StaticContext<'_>) -> bool {
    let [first, second] = nodes.map(|at| path_of(&query.blocks[usize::from(at.block)], at.node));
    if first == second {
        return true;
    }
    let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
    let mut canonical = |path: &str| {
        let parsed = parser.parse(path, context, &mut symbols).ok()?;
        let constants: Vec<_> = parsed.constants().iter().map(Constant::as_ref).collect();
        let text = query_text(parsed.query(), &constants, &symbols, None);
        Some(text + &parser.languages())
    };
    canonical(&first).is_some_and(|first| Some(first) == canonical(&second))
}

/// Returns `start` and all operands that the equalities of `operators` force to have the same value.
fn equal_operands(start: Operand, operators: &[Operator]) -> BTreeSet<Operand> {
    let equalities = operators.iter().flat_map(|operator| &operator.equalities);
    let mut sides: Vec<_> = equalities.flat_map(|&Equality { left, right }| [(left, right), (right, left)]).collect();
    sides.sort_unstable();
    let (mut equal, mut open) = (BTreeSet::from([start]), vec![start]);
    while let Some(operand) = open.pop() {
        let first = sides.partition_point(|(from, _)| from.at < operand.at);
        for (from, to) in sides[first..].iter().take_while(|(from, _)| from.at == operand.at) {
            // An equality still holds if the same function is applied to both of its sides.
            for outer in [Normal::Exact, Normal::Spaces, Normal::Lower, Normal::SpacesLower, Normal::Reference] {
                let other = Operand { at: to.at, normal: composed(outer, to.normal) };
                if composed(outer, from.normal) == operand.normal && equal.insert(other) {
                    open.push(other);
                }
            }
        }
    }
    equal
}

/// Returns the normalisation that equals `inner` followed by `outer`.
fn composed(outer: Normal, inner: Normal) -> Normal {
    match (outer, inner) {
        (Normal::Constant, _) | (_, Normal::Constant) => Normal::Constant,
        (Normal::Reference, _) | (_, Normal::Reference) => Normal::Reference,
        (Normal::Exact, other) | (other, Normal::Exact) => other,
        _ if outer == inner => outer,
        _ => Normal::SpacesLower,
    }
}
