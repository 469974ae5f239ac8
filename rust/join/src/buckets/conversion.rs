//! Lets a bucket read the records that name other parts than its plan has.
//!
//! Segments are immutable, and merging copies their records unchanged. So such a record is converted each time it is
//! loaded, by the converter that the plan was given.

use super::plan::PartitionPlan;
use crate::ids::TupleId;
use crate::operators::totals::losses::AliasRule;
use crate::plan::parts::{EdgeId, QueryId, SourceId};
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use sardonyx_index::bytes::Read;
use std::fmt::Debug;
use std::sync::Arc;

/// Serves one plan, whose population has its final placements at each call.
pub(crate) trait RecordConverter: Debug + Send + Sync {
    /// The source for a tuple whose own source the plan does not name.
    fn source(&self, plan: &PartitionPlan, record: &[u8]) -> Option<SourceId>;

    /// Whether a live tuple must be converted.
    fn converts(&self, plan: &PartitionPlan, record: &[u8]) -> Read<bool>;

    /// Converts one such tuple alone. The caller must store or discard the result.
    fn read(&self, plan: &PartitionPlan, state: &mut State, record: &[u8]) -> Read<Tuple>;

    /// A loader for one batch of one bucket.
    fn loader(self: Arc<Self>) -> Box<dyn RecordLoader>;

    /// For a chain without a placement, the name by which an edge is chosen as its key, if that is not its stable name.
    fn key_name(&self, population: &Population, query: QueryId, edge: EdgeId) -> Option<u64>;

    fn loss_aliases(&self) -> AliasRule;
}

pub(crate) trait RecordLoader: Debug + Send + Sync {
    /// Converts a tuple, and stores it with this serial. Returns `None` if it is merged with the others of its root.
    fn load(
        &mut self,
        plan: &PartitionPlan,
        population: &Population,
        state: &mut State,
        record: &[u8],
        serial: u64,
    ) -> Read<Option<TupleId>>;
}
