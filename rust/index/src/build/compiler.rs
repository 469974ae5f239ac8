//! Parses the text of a filter and derives its normal form.
//!
//! The parsers and the rewrite rules are in `sardonyx_query`; this module chooses the parser for a dialect. Both forms
//! of a filter are kept. The index works on the normal form, in which equivalent spellings coincide, while explanations
//! and the naive matcher use the filter as written.

#[cfg(test)]
mod tests;

use sardonyx_query::ir::cells::{Constant, ExprId, Query, QueryBuilder};
use sardonyx_query::ir::symbols::SymbolTable;
use sardonyx_query::rewrite::normalise::{Normal, normalise};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use sardonyx_query::syntax::xquery;

/// The language in which a filter is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// XPath 1.0 with some later functions.
    #[default]
    XPath,
    /// The supported subset of XPath 3.1.
    XPath3,
    /// The language of the blocks of a join; see [`Parser::for_joins`].
    Block,
}

/// A filter as written and in normal form. It borrows the compiler's buffers until the next compilation.
#[derive(Clone, Copy, Debug)]
pub struct Compiled<'c> {
    /// The cells and constants of the written filter, followed by those that normalisation added.
    pub builder: &'c QueryBuilder,
    /// The root of the filter as written.
    pub source: ExprId,
    pub normal: Normal,
}

impl<'c> Compiled<'c> {
    /// Normalises the parsed filter whose root is `source`.
    pub fn new(builder: &'c mut QueryBuilder, source: ExprId, symbols: &mut dyn SymbolTable) -> Compiled<'c> {
        let normal = normalise(builder, source, symbols);
        Compiled { builder, source, normal }
    }

    /// The normal form.
    pub fn query(&self) -> Query<'c> {
        self.builder.query(self.normal.root)
    }

    /// The constants of both forms, by slot.
    pub fn constants(&self) -> &'c [Constant] {
        &self.builder.constants
    }
}

/// Compiles one filter at a time. Its buffers are reused, and grow to fit the largest filter.
#[derive(Debug, Default)]
pub struct Compiler {
    parser: Parser,
}

impl Compiler {
    /// Parses and normalises one filter.
    ///
    /// # Errors
    /// If the text is not valid in `dialect`, or `context` does not allow it.
    pub fn compile(
        &mut self,
        text: &str,
        dialect: Dialect,
        context: &StaticContext<'_>,
        symbols: &mut dyn SymbolTable,
    ) -> Result<Compiled<'_>, XPathError> {
        let source = match dialect {
            Dialect::XPath => self.parser.parse(text, context, symbols)?.root,
            Dialect::Block => {
                let mut parser = Parser::for_joins();
                let root = parser.parse(text, context, symbols)?.root;
                std::mem::swap(self.parser.builder(), parser.builder());
                root
            }
            Dialect::XPath3 => {
                self.parser.builder().clear();
                xquery::filter::parse(text, context, symbols, self.parser.builder())?
            }
        };
        Ok(Compiled::new(self.parser.builder(), source, symbols))
    }
}
