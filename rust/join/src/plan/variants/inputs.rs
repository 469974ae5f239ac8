//! Finds the values that decide a test, so that nodes with equal values are tested once.
//!
//! All variants of `cat = (…)` read only the texts of `cat`. With 20 categories, the variants are evaluated 20 times,
//! however many lines arrive.
//!
//! Without this cache, 3,000 lists of categories on the lines of orders cost about four times as much.

use crate::plan::patterns::walks::{NameSteps, Walk};
use sardonyx_query::ir::cells::{Expr, Function, NONE, Query};

/// The paths whose texts the variants of a test read, each with its number of uses.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestInputs {
    paths: Vec<(NameSteps, usize)>,
    /// The number of variants that may depend on anything else, such as names, nesting or the current time.
    opaque_count: usize,
}

impl TestInputs {
    pub(super) fn count(&mut self, condition: Query<'_>, is_added: bool) {
        let change = if is_added { 1 } else { -1 };
        let Some(paths) = inputs_of(condition) else {
            return self.opaque_count = self.opaque_count.wrapping_add_signed(change);
        };
        for path in paths {
            match self.paths.iter_mut().find(|(known, _)| *known == path) {
                Some((_, count)) => *count = count.wrapping_add_signed(change),
                None => self.paths.push((path, 1)),
            }
        }
        self.paths.retain(|(_, count)| *count > 0);
    }

    /// Returns `None` if the texts of these paths do not decide all variants.
    pub(crate) fn paths(&self) -> Option<impl Iterator<Item = &NameSteps>> {
        (self.opaque_count == 0).then(|| self.paths.iter().map(|(path, _)| path))
    }
}

/// Returns the paths of a condition, or `None` if it may read more than their texts.
pub(crate) fn inputs_of(condition: Query<'_>) -> Option<Vec<NameSteps>> {
    use Function::{
        Boolean, Contains, EndsWith, LowerCase, Matches, NormalizeSpace, Not, Number, StartsWith, Substring, UpperCase,
    };
    let mut paths = Vec::new();
    for (id, expr) in (0..=condition.root).filter_map(|id| Some((id, condition.as_expr(id)?))) {
        match expr {
            Expr::Path(..) => match Walk::of(Query { root: id, ..condition }) {
                Walk::Steps(steps) => paths.push(steps),
                _ => return None,
            },
            Expr::ContextItem => paths.push(NameSteps::default()),
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) if arguments != NONE => {
                let is_test = matches!(function, Not | Boolean | Contains | StartsWith | EndsWith | Matches);
                let converts = matches!(function, Function::String | Number | LowerCase | UpperCase | NormalizeSpace);
                (is_test || converts || function == Substring).then_some(())?;
            }
            Expr::StringConstant(_) | Expr::NumberConstant(_) | Expr::Literal(..) | Expr::Sequence(_) => {}
            Expr::And(..) | Expr::Or(..) | Expr::Compare(..) | Expr::General(..) | Expr::Value(..) => {}
            Expr::Arithmetic(..) | Expr::Calculate(..) | Expr::Negate(_) | Expr::Minus(_) | Expr::Cast(..) => {}
            _ => return None,
        }
    }
    Some(paths)
}
