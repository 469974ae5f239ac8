//! From the text of a filter to its cells and its normal form.

#[cfg(test)]
mod tests;

use sardonyx_query::ir::cells::{Constant, ExprId, Query, QueryBuilder};
use sardonyx_query::ir::symbols::SymbolTable;
use sardonyx_query::rewrite::normalise::{Normal, normalise};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use sardonyx_query::syntax::xquery;

/// The languages of filters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// XPath 1.0 with some later functions.
    #[default]
    XPath,
    /// The subset of XPath 3.1.
    XPath3,
    /// That of the blocks of joins, see [`Parser::for_joins`].
    Block,
}

/// A filter in the memory of its compiler.
#[derive(Clone, Copy, Debug)]
pub struct Compiled<'c> {
    /// Cells and constants: those of the filter as it is written, then those that only its normal form has.
    pub builder: &'c QueryBuilder,
    /// The root of the filter as it is written.
    pub source: ExprId,
    /// Its normal form.
    pub normal: Normal,
}

impl<'c> Compiled<'c> {
    /// Normalises the filter that a builder holds.
    pub fn new(builder: &'c mut QueryBuilder, source: ExprId, symbols: &dyn SymbolTable) -> Compiled<'c> {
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

/// Compiles filters; its scratch memory grows to the largest one seen.
#[derive(Debug, Default)]
pub struct Compiler {
    parser: Parser,
}

impl Compiler {
    /// Parses and normalises one filter.
    ///
    /// # Errors
    /// If the text is no filter of that language that this context admits.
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
