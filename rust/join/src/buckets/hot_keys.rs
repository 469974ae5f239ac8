//! Finds the most frequent keys of a bucket in bounded memory, so that the user can be told about skew. It affects no
//! answer.
//!
//! The algorithm is from Misra and Gries, "Finding repeated elements" (1982): when there are too many counters, all are
//! decremented, and those that reach zero are dropped.

use super::Map;
use super::keys::KeySide;
use crate::plan::parts::PatternNodeId;
use crate::plan::patterns::paths::join_paths;
use crate::plan::patterns::verbatim::verbatim_texts;
use crate::plan::population::Population;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::{Values, key_text};
use xxhash_rust::xxh3::xxh3_64;

const MAX_COUNTERS: usize = 256;
const MIN_REPORTED_COUNT: u64 = 1000;

#[derive(Debug, Default)]
pub(super) struct HotKeyCounter {
    /// By key hash: the count, and a description once the count has reached `MIN_REPORTED_COUNT`.
    counts: Map<u64, (u64, Option<String>)>,
}

impl HotKeyCounter {
    pub(super) fn count(&mut self, key: u64, describe: impl FnOnce() -> String) {
        let (count, description) = self.counts.entry(key).or_default();
        *count += 1;
        if *count == MIN_REPORTED_COUNT {
            description.get_or_insert_with(describe);
        }
        if self.counts.len() > MAX_COUNTERS {
            self.counts.retain(|_, (count, _)| {
                *count -= 1;
                *count > 0
            });
        }
    }

    /// Returns the description of each hot key, with a lower bound of its count.
    pub(super) fn finish(self) -> Vec<(String, u64)> {
        self.counts.into_values().filter_map(|(count, description)| Some((description?, count))).collect()
    }
}

/// The path of a pattern node from the root of its document, without the conditions that are tests.
fn absolute_text(population: &Population, id: PatternNodeId) -> String {
    let node = &population.parts().pattern_nodes[id];
    let text = node.absolute_path.map(|path| population.paths().full_text(path)).unwrap_or_default();
    match node.key.parent.filter(|_| node.absolute_path == Some(node.key.path)) {
        Some(parent) => join_paths(&absolute_text(population, parent), &text),
        None => text,
    }
}

/// Formats a key as `path = "value"`. `…` replaces a value that is stored as a hash, or is one of several in a
/// composite key.
pub(super) fn describe_key(
    population: &Population,
    side: &KeySide,
    (tuple, values): (&Tuple, &Values),
    key: u64,
) -> String {
    let parts = population.parts();
    let equalities = side.operands.iter().map(|operand| {
        let path = absolute_text(population, parts.operands[*operand].pattern_node);
        let stored: Vec<&[u8]> = tuple.cells_of(*operand).map(|cell| values.key(cell.value)).collect();
        match stored.iter().find(|value| stored.len() == 1 || xxh3_64(value) == key).and_then(|value| key_text(value)) {
            Some(text) => format!("{path} = {:?}", verbatim_texts(text).next().unwrap_or(text)),
            None => format!("{path} = …"),
        }
    });
    equalities.collect::<Vec<_>>().join(" and ")
}
