//! How long a bucket keeps a tuple, so that later batches can derive its deadlines again.

use super::Set;
use crate::plan::parts::{Parts, QueryId};
use crate::plan::patterns::bounds::{Bound, BoundIndex, Measures};
use crate::plan::query::QueryKey;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Values;

/// How far back from a due time the queries of one source read its tuples. A query with a list or a threshold counts
/// only for the tuples that it accepts, so its long window does not keep the tuples of other subscribers.
#[derive(Debug, Default)]
pub(super) struct DeadlineWindows {
    unbounded: i64,
    bounded: BoundIndex<QueryId>,
    /// The entries of `bounded`, since many subscriptions may share a query.
    bounded_sides: Set<(QueryId, bool)>,
}

impl DeadlineWindows {
    pub(super) fn add(&mut self, id: QueryId, query: &QueryKey, is_left: bool) {
        let bounds = query.bounds_of(is_left);
        if bounds.is_empty() {
            self.unbounded = self.unbounded.max(query.history());
        } else if self.bounded_sides.insert((id, is_left)) {
            self.bounded.insert(id, query.history(), bounds.iter().map(Bound::on_right_side));
        }
    }

    pub(super) fn longest_for(&self, tuple: &Tuple, parts: &Parts, values: &Values) -> i64 {
        if self.bounded.max_window <= self.unbounded {
            return self.unbounded;
        }
        self.bounded.longest_window(&Measures::of(tuple, None, parts, values)).unwrap_or(0).max(self.unbounded)
    }
}
