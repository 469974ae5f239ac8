//! Transformations that differ in their conditions, but that the index cannot tell apart.

use super::necessary::NecessaryFilter;
use super::segment::PlanId;
use crate::xpath::ast::Constant;
use crate::xquery::ast::Expr;
use foldhash::fast::FixedState;
use std::hash::{BuildHasher, Hash, Hasher};

/// For each plan: the hash of its filters, that of the part of its query that selects, and its number.
#[derive(Debug, Default)]
pub(super) struct Crowds(Vec<(u64, u64, PlanId)>);

impl Crowds {
    pub(super) fn add(&mut self, plan: PlanId, query: &Expr, filters: &[NecessaryFilter]) {
        let state = FixedState::default();
        let mut hasher = state.build_hasher();
        for filter in filters {
            filter.cells.hash(&mut hasher);
            for constant in &filter.constants {
                match constant {
                    Constant::String(text) => text.hash(&mut hasher),
                    Constant::Number(number) => number.to_bits().hash(&mut hasher),
                }
            }
        }
        let selecting = match query {
            Expr::Flwor(flwor) => state.hash_one(&flwor.clauses),
            _ => state.hash_one(query),
        };
        self.0.push((hasher.finish(), selecting, plan));
    }

    /// For each set of filters that at least so many different selections have: their number, and one of their plans.
    pub(super) fn of_at_least(mut self, least: usize) -> Vec<(usize, PlanId)> {
        self.0.sort_unstable();
        self.0.dedup_by_key(|(filters, selecting, _)| (*filters, *selecting));
        let crowds = self.0.chunk_by(|a, b| a.0 == b.0).filter(|crowd| crowd.len() >= least);
        crowds.filter_map(|crowd| Some((crowd.len(), crowd.iter().map(|(.., plan)| *plan).min()?))).collect()
    }
}
