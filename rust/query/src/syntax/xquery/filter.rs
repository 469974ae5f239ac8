//! `xpath3` filters: XPath 3.1 read by the XQuery parser, and lowered to cells.

use super::ast::Module;
use super::error::{XQueryError, XQueryErrorKind};
use super::lower::Lowering;
use super::parser::{self, Dialect, Parser};
use crate::ir::cells::{ExprId, QueryBuilder};
use crate::ir::symbols::SymbolTable;
use crate::syntax::xpath::error::{XPathError, XPathErrorKind};
use crate::syntax::xpath::parser::StaticContext;

/// Parses an `xpath3` filter and appends its cells and constants to `builder`; gives its root.
///
/// # Errors
/// If the text is no expression of the subset, or exceeds the limits. Then nothing is added to `builder` or `symbols`.
pub fn parse(
    text: &str,
    context: &StaticContext<'_>,
    symbols: &mut dyn SymbolTable,
    builder: &mut QueryBuilder,
) -> Result<ExprId, XPathError> {
    let module = module(text, context).map_err(refusal)?;
    let root = Lowering::of_filter(builder, symbols, context.ignore_namespaces).expr(&module.body);
    Ok(builder.mark_xpath3(root))
}

/// The syntax tree of an `xpath3` filter.
pub fn module(text: &str, context: &StaticContext<'_>) -> Result<Module, XQueryError> {
    let mut parser =
        Parser::new(text, &parser::StaticContext { namespaces: context.namespaces, limits: context.limits });
    parser.dialect = Dialect::XPath3;
    parser.ignore_namespaces = context.ignore_namespaces;
    parser.module()
}

pub(super) fn refusal(XQueryError { kind, message, offset, line, column }: XQueryError) -> XPathError {
    let kind = match kind {
        XQueryErrorKind::Syntax => XPathErrorKind::Syntax,
        XQueryErrorKind::UnboundPrefix => XPathErrorKind::UnboundPrefix,
        XQueryErrorKind::UnknownFunction => XPathErrorKind::UnknownFunction,
        XQueryErrorKind::WrongArguments => XPathErrorKind::WrongArguments,
        XQueryErrorKind::Type => XPathErrorKind::Type,
        XQueryErrorKind::Variable => XPathErrorKind::Variable,
        XQueryErrorKind::Unsupported => XPathErrorKind::Unsupported,
        XQueryErrorKind::Limit => XPathErrorKind::Limit,
    };
    XPathError { kind, message, offset, line, column }
}
