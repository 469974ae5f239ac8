//! Which transformations the index cannot tell apart, so that all of them are tried where one is.

use super::evaluate::is_selecting;
use super::necessary::NecessaryFilter;
use super::plan::rest;
use foldhash::fast::FixedState;
use sardonyx_query::ir::cells::ConstantRef;
use sardonyx_query::ir::symbols::{SymbolTable, Symbols};
use sardonyx_query::syntax::xquery::ast::{Expr, Literal, Part};
use std::hash::{BuildHasher, Hash, Hasher};

fn hashed(write: impl FnOnce(&mut dyn Hasher)) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    write(&mut hasher);
    hasher.finish()
}

fn write_constant(constant: ConstantRef<'_>, mut hasher: &mut dyn Hasher) {
    match constant {
        ConstantRef::String(text) => text.hash(&mut hasher),
        ConstantRef::Number(number) => number.to_bits().hash(&mut hasher),
    }
}

/// Two hashes that are the same in every segment. Plans with one `shared` and different `own` cost a document as many
/// evaluations as there are of them, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Form {
    pub(super) shared: u64,
    pub(super) own: u64,
}

impl Form {
    /// That of a query which is tried on every document.
    pub(super) fn always(query: &Expr) -> Form {
        Form { shared: of_shape(query), own: FixedState::default().hash_one(query) }
    }

    /// That of a filter with these constants in an unselective group of the index.
    pub(super) fn of_row(group: u64, constants: &[ConstantRef<'_>]) -> Form {
        let own = hashed(|hasher| constants.iter().for_each(|constant| write_constant(*constant, hasher)));
        Form { shared: group, own }
    }

    /// That of a query with these filters.
    pub(super) fn filtered(query: &Expr, filters: &[NecessaryFilter], symbols: &Symbols) -> Form {
        match is_selecting(query).then(|| rest(query)).flatten().filter(has_numbers) {
            Some(rest) => Form { shared: of_shape(query), own: FixedState::default().hash_one(&rest) },
            None => Form { shared: of_filters(filters, symbols), own: of_selection(query) },
        }
    }
}

fn has_numbers(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(literal) => !matches!(literal, Literal::String(_)),
        _ => expr.operands_ref().into_iter().any(|(operand, _)| has_numbers(operand)),
    }
}

/// A hash of filters with their constants.
fn of_filters(filters: &[NecessaryFilter], symbols: &Symbols) -> u64 {
    hashed(|mut hasher| {
        for filter in filters {
            for cell in &filter.cells {
                let unnamed = cell.map_symbol(|symbol| {
                    symbols.resolve(symbol).hash(&mut hasher);
                    0
                });
                unnamed.hash(&mut hasher);
            }
            filter.constants.iter().for_each(|constant| write_constant(constant.as_ref(), hasher));
        }
    })
}

/// A hash of a query without its literals and the text of its constructors.
fn of_shape(query: &Expr) -> u64 {
    let mut query = query.clone();
    query.visit(&mut |expr| match expr {
        Expr::Literal(literal) => *literal = Literal::Integer(0),
        Expr::Element(element) => {
            let parts = element.attributes.iter_mut().map(|(_, parts)| parts).chain([&mut element.content]);
            parts.for_each(|parts| parts.retain(|part| matches!(part, Part::Expr(_))));
        }
        _ => {}
    });
    FixedState::default().hash_one(&query)
}

/// A hash of the parts of a query that decide whether it has a result.
fn of_selection(query: &Expr) -> u64 {
    fn write(expr: &Expr, is_outermost: bool, mut hasher: &mut dyn Hasher) {
        match expr {
            Expr::Element(element) if is_outermost => {
                for part in &element.content {
                    if let Part::Expr(expr) = part {
                        write(expr, true, hasher);
                    }
                }
            }
            Expr::Flwor(flwor) => {
                flwor.clauses.hash(&mut hasher);
                write(&flwor.result, false, hasher);
            }
            Expr::If(condition, yes, no) => {
                condition.hash(&mut hasher);
                [yes, no].into_iter().for_each(|branch| write(branch, false, hasher));
            }
            Expr::Switch(switch) => {
                switch.operand.hash(&mut hasher);
                for (values, result) in &switch.cases {
                    values.hash(&mut hasher);
                    write(result, false, hasher);
                }
                write(&switch.default, false, hasher);
            }
            Expr::Sequence(members) | Expr::Call(_, members) => {
                members.iter().for_each(|member| write(member, is_outermost, hasher));
            }
            Expr::Path(_) | Expr::Filter(..) | Expr::Combine(..) | Expr::Map(..) => expr.hash(&mut hasher),
            _ => {}
        }
    }
    hashed(|hasher| write(query, true, hasher))
}
