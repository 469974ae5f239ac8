//! Decimal formats of the prolog (XQuery 3.1 §4.10).
//!
//! The tree has no declarations: each call of `format-number` gets the canonical name of its [`DecimalFormat`].

use super::ast::{Expr, Function, Literal, Name, Switch};
use super::error::XQueryErrorKind;
use super::parser::{Parsed, Parser};
use super::patterns::text_of;
use crate::library::format::DecimalFormat;

/// A decimal format of the prolog.
pub(super) struct DeclaredFormat {
    /// `None` for the default format.
    name: Option<Name>,
    canonical_name: String,
}

impl Parser<'_> {
    /// Reads the properties of a declaration that begins at `start`.
    pub(super) fn declare_decimal_format(&mut self, name: Option<Name>, start: usize) -> Parsed<()> {
        self.check_scope(self.decimal_formats.len())?;
        if self.declared_format(name.as_ref().map(|name| (&*name.uri, &*name.local))).is_some() {
            let message = "this decimal format is declared twice (XQST0111)";
            return Err(self.error_at(XQueryErrorKind::Syntax, message, start));
        }
        let (mut format, mut properties) = (DecimalFormat::default(), Vec::new());
        self.skip();
        while self.byte(0) != b';' {
            let offset = self.at;
            let property = self.ncname("a property of a decimal format or \";\"")?;
            self.expect("=")?;
            let value = self.string_literal()?;
            let outcome = match properties.contains(&property) {
                true => Err(format!("{property} is set twice (XQST0114)")),
                false => format.set(property, &value),
            };
            outcome.map_err(|message| self.error_at(XQueryErrorKind::Syntax, message, offset))?;
            properties.push(property);
            self.skip();
        }
        format.check().map_err(|message| self.error_at(XQueryErrorKind::Syntax, message, start))?;
        self.decimal_formats.push(DeclaredFormat { name, canonical_name: format.canonical_name() });
        Ok(())
    }

    /// The canonical name of the format with a namespace and a local name, or of the default format.
    fn declared_format(&self, name: Option<(&str, &str)>) -> Option<String> {
        let mut formats = self.decimal_formats.iter();
        let found = formats.find(|format| format.name.as_ref().map(|name| (&*name.uri, &*name.local)) == name);
        found.map(|format| format.canonical_name.clone())
    }

    /// The third argument that `format-number` has in the tree, given the one that was written.
    pub(super) fn format_argument(&mut self, written: Option<Expr>, offset: usize) -> Parsed<Option<Expr>> {
        let Some(written) = written.filter(|written| *written != Expr::Sequence(Vec::new())) else {
            return self.declared_format(None).map(|name| self.name_literal(name, offset)).transpose();
        };
        match text_of(&written).map(str::trim_ascii) {
            Some(name) => {
                let expanded = match (name.strip_prefix("Q{"), name.split_once(':')) {
                    (Some(braced), _) => braced.split_once('}'),
                    (None, Some(("", _))) => None,
                    (None, Some((prefix, local))) => self.bound(prefix, offset).ok().map(|uri| (uri, local)),
                    (None, None) => Some(("", name)),
                };
                let declared = expanded.and_then(|name| self.declared_format(Some(name)));
                let known = declared.or_else(|| DecimalFormat::named(name).is_ok().then(|| name.to_owned()));
                let known = known.ok_or_else(|| {
                    let mut error = self.unsupported("undeclared decimal formats", offset);
                    error.message.push_str(" (FODF1280)");
                    error
                })?;
                self.name_literal(known, offset).map(Some)
            }
            None if self.decimal_formats.is_empty() => Ok(Some(written)),
            None => self.choice_of_format(written, offset).map(Some),
        }
    }

    /// A `switch` from every spelling of a declared name to the canonical name.
    fn choice_of_format(&mut self, computed_name: Expr, offset: usize) -> Parsed<Expr> {
        let empty = || Expr::Sequence(Vec::new());
        let mut cases = vec![(vec![empty()], self.format_argument(None, offset)?.unwrap_or_else(empty))];
        for index in 0..self.decimal_formats.len() {
            let DeclaredFormat { name: Some(name), canonical_name } = &self.decimal_formats[index] else { continue };
            let (Name { uri, local, .. }, canonical_name) = (name, canonical_name.clone());
            let mut spellings = vec![format!("Q{{{uri}}}{local}")];
            spellings.extend(uri.is_empty().then(|| local.to_string()));
            for (prefix, _) in self.namespaces.iter().filter(|(_, bound)| !uri.is_empty() && **bound == **uri) {
                if !prefix.is_empty() && self.bound(prefix, offset).is_ok_and(|innermost| *innermost == **uri) {
                    spellings.push(format!("{prefix}:{local}"));
                }
            }
            let values = spellings.into_iter().map(|name| self.name_literal(name, offset)).collect::<Parsed<_>>()?;
            cases.push((values, self.name_literal(canonical_name, offset)?));
        }
        self.deepen(2)?;
        self.has_switch_or_grouping = true;
        let trimmed = Expr::Call(Function::NormalizeSpace, vec![Expr::Context]);
        let operand = Expr::Map(Box::new(computed_name), Box::new(trimmed));
        let default = self.name_literal("undeclared".to_owned(), offset)?;
        Ok(Expr::Switch(Box::new(Switch { operand, cases, default })))
    }

    /// A string that is added to the tree, and counts towards the limits of the query.
    fn name_literal(&mut self, name: String, offset: usize) -> Parsed<Expr> {
        self.node()?;
        self.substituted_bytes += name.len();
        if self.substituted_bytes > self.limits.length_bytes {
            let limit = self.limits.length_bytes;
            let message =
                format!("with its decimal formats written out, the query has more than query_bytes = {limit}");
            return Err(self.error_at(XQueryErrorKind::Limit, message, offset));
        }
        Ok(Expr::Literal(Literal::String(name.into())))
    }
}
