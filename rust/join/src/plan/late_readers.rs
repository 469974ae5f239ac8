//! The subscriptions that [mind late documents](super::query::QueryKey::minds_late_documents), by the patterns that they
//! read and by where a document has their keys.

use super::flows::patterns;
use super::parts::{OperandId, Reading, SourceId, SourceKind};
use super::population::Population;
use super::query::{QueryKey, QuietOperand, Subscription};
use super::shared::{Durations, SharedMap};
use super::stream_sets::StreamSetId;
use smallvec::SmallVec;

/// How some subscriptions read the tuples of one pattern.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LateReader {
    /// The operands that have the values of their keys. Without any, a tuple concerns all keys.
    pub(crate) keys: SmallVec<[OperandId; 2]>,
    /// Their stream set; None for chains, whose steps may have several.
    pub(crate) set: Option<StreamSetId>,
    /// Whether they never forget a document.
    pub(crate) is_endless: bool,
}

/// The readers of each pattern, with the [`Population::memory_of`] each of their subscriptions.
pub(crate) type LateReaders = SharedMap<SourceId, SharedMap<LateReader, Durations>>;

impl Population {
    /// How a subscription reads each of its patterns, if it minds late documents.
    pub(crate) fn late_readers_of(&self, subscription: &Subscription) -> SmallVec<[(SourceId, LateReader); 2]> {
        let (last, mut readers) = (&self.queries[subscription.last_step()], SmallVec::new());
        for (is_left, side) in last.key.sides().filter(|_| last.key.minds_late_documents()) {
            let is_pattern = matches!(self.parts.sources[side].kind, SourceKind::Pattern { .. });
            let reader = LateReader {
                keys: self.key_operands(&last.key, is_left).filter(|_| is_pattern).unwrap_or_default(),
                set: (subscription.steps.len() == 1).then_some(last.stream_set),
                is_endless: self.memory_of(subscription) == i64::MAX,
            };
            readers.extend(patterns(self, [side]).map(|(source, _)| (source, reader.clone())));
        }
        readers
    }

    /// The operands on one side of a query that have the keys of its quiet period, or else those of its total.
    fn key_operands(&self, query: &QueryKey, is_left: bool) -> Option<SmallVec<[OperandId; 2]>> {
        let Some(keys) = &query.quiet else { return Some(SmallVec::from_slice(&query.total.as_ref()?.keys)) };
        let operand = |key: &QuietOperand| {
            if query.left.is_none() || query.outputs[key.place].is_left == is_left {
                return Some(key.operand);
            }
            query.edges.iter().map(|edge| &self.parts.edges[*edge]).find_map(|edge| {
                let (own, other) = if is_left { (edge.left, edge.right) } else { (edge.right, edge.left) };
                let other = &self.parts.operands[other];
                let is_key = other.definition == query.outputs[key.place].definition;
                (is_key && other.reading == Reading::Text(key.normal)).then_some(own)
            })
        };
        keys.iter().map(operand).collect()
    }

    /// Counts a subscription more or less. Its queries must be there.
    pub(super) fn count_late_readers(&mut self, subscription: &Subscription, is_added: bool) {
        for (source, reader) in self.late_readers_of(subscription) {
            let mut readers = self.late_readers.get(&source).cloned().unwrap_or_default();
            let mut memories = readers.get(&reader).cloned().unwrap_or_default();
            memories.count(self.memory_of(subscription), is_added);
            if memories.is_empty() {
                readers.remove_mut(&reader);
            } else {
                readers.insert_mut(reader, memories);
            }
            if readers.is_empty() {
                self.late_readers.remove_mut(&source);
            } else {
                self.late_readers.insert_mut(source, readers);
            }
        }
    }
}
