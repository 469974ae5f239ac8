//! Works out which notifications a late document could have prevented.
//!
//! A late document is not joined. For a quiet period or a total, that can make a later notification with the
//! same key false. To mark such notifications (`state/uncertainty/missed.rs`), the engine must read their keys from a
//! single late tuple. This file follows the equalities of a subscription to find, for each block, the operands that
//! determine those keys.

use crate::collections::persistent::SharedMap;
use crate::plan::parts::{OperandId, Reading, SourceId};
use crate::plan::patterns::bounds::Bound;
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, QuietOperand};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::Subscription;
use sardonyx_query::syntax::xscl::ast::{Normal, OperatorKind};
use smallvec::SmallVec;

/// Says how to record the late tuples of one source. Each field follows from one subscription alone, so sharing a
/// reader with other subscriptions does not change what is recorded.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LateReader {
    /// The operands for the keys that a tuple determines. If there are none, a late tuple affects all keys.
    pub(crate) keys: SmallVec<OperandId, 2>,
    /// The stream set of the last step.
    pub(crate) set: StreamSetId,
    /// The steps of a chain may have different stream sets.
    pub(crate) is_chain: bool,
    /// [`Population::history_of`], rounded down to a power of two. `i64::MAX` means that a document matters for ever.
    pub(crate) history: i64,
}

/// The readers of each source, with their numbers of subscriptions.
pub(crate) type LateReaders = SharedMap<SourceId, SharedMap<LateReader, u32>>;

/// The reader for one block of a subscription.
#[derive(Debug)]
pub(crate) struct LateReading {
    pub(crate) source: SourceId,
    pub(crate) bounds: Box<[Bound]>,
    pub(crate) reader: LateReader,
    /// For each key of the reader, its position among the keys of a result.
    pub(crate) positions: SmallVec<usize, 2>,
    /// Whether the block is the reply of an absence. Late replies count, so no new record is made of them.
    pub(crate) is_reply: bool,
    /// Whether the keys are the values that the absence compares, rather than the keys of its quiet period.
    pub(crate) has_compared_keys: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct BlockOperand {
    /// 0 is left of the first step, and n + 1 is right of step n.
    block: usize,
    operand: OperandId,
    /// The normalisation that the operand applies to the node's text.
    normal: Normal,
}

impl Population {
    /// Returns a reading for each block, or nothing if the subscription has neither a quiet period nor a total.
    pub(crate) fn late_readings_of(&self, subscription: &Subscription) -> Vec<LateReading> {
        let last = &self.queries[subscription.last_step()];
        if !last.key.is_affected_by_late_documents() {
            return Vec::new();
        }
        let history = match self.history_of(subscription) {
            i64::MAX => i64::MAX,
            history => history.checked_ilog2().map_or(0, |bits| 1 << bits),
        };
        let steps: Vec<&QueryKey> = subscription.steps.iter().map(|step| &self.queries[*step].key).collect();
        let classes = self.key_classes(&steps);
        let reading = |(block, source): (usize, SourceId)| {
            let operand_in_block =
                |class: &Vec<BlockOperand>| class.iter().find(|term| term.block == block).map(|term| term.operand);
            let keys =
                classes.iter().enumerate().filter_map(|(position, class)| Some((position, operand_in_block(class)?)));
            let mut keys: Vec<_> = keys.collect();
            let is_reply = block == steps.len() && last.key.kind == OperatorKind::Absence;
            let has_compared_keys = is_reply && keys.len() < subscription.key_positions.len();
            if has_compared_keys {
                let edges = subscription.key_positions.iter().map(|position| last.key.edges[*position as usize]);
                keys = edges.map(|edge| self.parts.edges[edge].right).enumerate().collect();
            }
            let (positions, keys) = keys.into_iter().unzip();
            let reader = LateReader { keys, set: last.stream_set, is_chain: steps.len() > 1, history };
            let bounds = steps[block.saturating_sub(1)].bounds_of(block == 0).into();
            LateReading { source, bounds, reader, positions, is_reply, has_compared_keys }
        };
        let right = (1..).zip(steps.iter().map(|step| step.right));
        steps[0].left.map(|left| (0, left)).into_iter().chain(right).map(reading).collect()
    }

    /// For each key of the quiet period, or else of the total, returns the operands that equal that key in every
    /// result. This is the transitive closure of the equalities of all steps.
    fn key_classes(&self, steps: &[&QueryKey]) -> Vec<Vec<BlockOperand>> {
        let last = steps[steps.len() - 1];
        let Some(keys) = &last.quiet else {
            let keys = last.total.iter().flat_map(|total| total.keys.iter().copied());
            return keys.map(|operand| vec![BlockOperand { block: 1, operand, normal: Normal::Exact }]).collect();
        };
        let edges = (1..=steps.len()).flat_map(|count| steps[count - 1].edges.iter().map(move |edge| (count, *edge)));
        let sides = edges.filter_map(|(count, edge)| {
            let side = |is_left, operand: OperandId| match self.parts.operands[operand].reading {
                Reading::Text(normal) => self.trace_to_block(&steps[..count], is_left, operand, normal),
                _ => None,
            };
            let (left, right) = (side(true, self.parts.edges[edge].left)?, side(false, self.parts.edges[edge].right)?);
            // An absence has no right document, so two operands that are compared with the same right operand need not
            // be equal.
            Some([Some((left, right)), (steps[count - 1].kind != OperatorKind::Absence).then_some((right, left))])
        });
        let equalities: Vec<(BlockOperand, BlockOperand)> = sides.flatten().flatten().collect();
        let value = |term: &BlockOperand| (term.block, self.parts.operands[term.operand].pattern_node, term.normal);
        let class = |key: &QuietOperand| {
            let is_left = last.left.is_some() && last.outputs[key.position].is_left;
            let (mut class, mut next) =
                (Vec::from_iter(self.trace_to_block(steps, is_left, key.operand, key.normal)), 0);
            while let Some(known) = class.get(next).map(value) {
                for (_, other) in equalities.iter().filter(|(term, _)| value(term) == known) {
                    if !class.contains(other) {
                        class.push(*other);
                    }
                }
                next += 1;
            }
            class
        };
        keys.iter().map(class).collect()
    }

    /// Follows an operand of the last of `steps` back through partial matches to the block that supplies its value.
    fn trace_to_block(
        &self,
        steps: &[&QueryKey],
        is_left: bool,
        operand: OperandId,
        normal: Normal,
    ) -> Option<BlockOperand> {
        if !is_left || steps.len() == 1 {
            return Some(BlockOperand { block: if is_left { 0 } else { steps.len() }, operand, normal });
        }
        let (parts, current) = (&self.parts, &self.parts.operands[operand]);
        let output = steps[steps.len() - 2].outputs.get(parts.pattern_nodes[current.pattern_node].key.path as usize)?;
        let mut operands = parts.pattern_nodes[output.pattern_node].operands.iter().copied();
        let origin = operands.find(|operand| parts.operands[*operand].reading == current.reading)?;
        self.trace_to_block(&steps[..steps.len() - 1], output.is_left, origin, normal)
    }

    /// Updates `late_readers` for a subscription that is added or removed. Its queries must be in the population.
    pub(super) fn count_late_readers(&mut self, subscription: &Subscription, is_added: bool) {
        let readings = self.late_readings_of(subscription).into_iter();
        for LateReading { source, reader, .. } in readings.filter(|reading| !reading.is_reply) {
            let mut readers = self.late_readers.get(&source).cloned().unwrap_or_default();
            let count = readers.get(&reader).copied().unwrap_or_default();
            if is_added || count > 1 {
                readers.insert_mut(reader, if is_added { count + 1 } else { count - 1 });
            } else {
                readers.remove_mut(&reader);
            }
            if readers.is_empty() {
                self.late_readers.remove_mut(&source);
            } else {
                self.late_readers.insert_mut(source, readers);
            }
        }
    }
}
