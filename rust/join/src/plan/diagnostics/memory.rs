//! Estimates the memory of the compiled joins. The state, which holds the tuples of documents, is counted elsewhere.

use crate::collections::persistent::map_bytes;
use crate::plan::population::Population;
use crate::plan::query::Query;
use crate::plan::subscription::{ResultTemplate, Subscription};
use sardonyx_index::statistics::memory::{ARC_HEADER_BYTES, Memory};

impl Population {
    /// An estimate of the memory of the subscriptions, and of their queries, paths and filters. It is extrapolated from
    /// a sample, so its time hardly grows with the population.
    pub fn memory_bytes(&self) -> usize {
        self.subscriptions.memory_bytes(subscription_bytes)
            + map_bytes(&self.ids)
            + self.queries.memory_bytes(query_bytes)
            + map_bytes(&self.query_ids)
            + self.parts.memory_bytes()
            + self.paths.memory_bytes()
            + self.forms.memory_bytes()
            + Memory::of(&self.filters.snapshot()).total()
    }
}

fn subscription_bytes(subscription: &Subscription) -> usize {
    let constructor_bytes = match &subscription.template {
        ResultTemplate::Roots => 0,
        ResultTemplate::Constructed { constructor, reads, .. } => {
            let read_bytes = size_of_val(&**reads) + reads.iter().map(|(_, read)| read.heap_bytes()).sum::<usize>();
            size_of_val(&**constructor)
                + constructor.program.heap_bytes()
                + constructor.symbols.heap_bytes()
                + read_bytes
        }
    };
    let text_bytes = 2 * ARC_HEADER_BYTES + subscription.id.len() + subscription.query.len();
    text_bytes
        + constructor_bytes
        + size_of_val(&*subscription.paths)
        + subscription.layout.numbers().map_or(0, size_of_val)
}

fn query_bytes(query: &Query) -> usize {
    let references = &query.references;
    let id_count = references.edges.capacity()
        + references.operands.capacity()
        + references.pattern_nodes.capacity()
        + references.sources.capacity()
        + references.variants.capacity()
        + query.left.nodes.len()
        + query.right.nodes.len()
        + query.subscriptions.len();
    // The map of query ids has a second copy of the key.
    let key_bytes = 2 * (size_of_val(&*query.key.edges) + size_of_val(&*query.key.bounds));
    id_count * size_of::<u32>() + key_bytes + size_of_val(&*references.written_paths)
}
