//! An operand in `xpath3` inside of a condition in XPath 1.0, see [`Parser::for_joins`](crate::syntax::xpath::parser::Parser).

use super::filter::refusal;
use super::lower::Lowering;
use super::parser::{self, Dialect, Parser};
use crate::ir::cells::{ExprId, QueryBuilder};
use crate::ir::symbols::SymbolTable;
use crate::syntax::xpath::error::XPathError;
use crate::syntax::xpath::parser::StaticContext;

/// The precedence of comparisons, which bind more tightly than `and`.
const COMPARISON: u8 = 3;

/// An operand whose cells were added to a builder.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operand {
    pub(crate) root: ExprId,
    /// The byte behind it.
    pub(crate) end: usize,
    /// How deeply it nests.
    pub(crate) height: usize,
}

/// Reads the operand of `and` that begins at byte `start`, at some depth of the text. An operand that begins with `if`,
/// `some`, `every`, `for` or `let` reaches as far as it does in `xpath3`.
pub(crate) fn parse_operand(
    text: &str,
    (start, depth): (usize, usize),
    context: &StaticContext<'_>,
    symbols: &mut dyn SymbolTable,
    builder: &mut QueryBuilder,
) -> Result<Operand, XPathError> {
    let mut parser = Parser::without_constructors(
        text,
        &parser::StaticContext { namespaces: context.namespaces, limits: context.limits },
    );
    (parser.dialect, parser.ignore_namespaces) = (Dialect::XPath3, context.ignore_namespaces);
    (parser.at, parser.depth, parser.reach) = (start, depth, depth);
    let word = parser.peek_name();
    let next = text[start + word.len()..].trim_start().bytes().next();
    let has_keyword = matches!((word, next), ("for" | "let" | "some" | "every", Some(b'$')) | ("if", Some(b'(')));
    let expr = if has_keyword { parser.single() } else { parser.binary(COMPARISON) }.map_err(refusal)?;
    parser.check_computed_patterns(&expr).map_err(refusal)?;
    let root = Lowering::of_filter(builder, symbols, context.ignore_namespaces).expr(&expr);
    Ok(Operand { root, end: parser.at, height: 1 + parser.reach - depth })
}
