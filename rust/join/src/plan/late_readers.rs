//! The subscriptions that [mind late documents](super::query::QueryKey::minds_late_documents), by the patterns that they
//! read and by where a document has their keys.

use super::parts::{OperandId, Reading, SourceId};
use super::population::Population;
use super::query::{QueryKey, QuietOperand, Subscription};
use super::shared::SharedMap;
use super::stream_sets::StreamSetId;
use sardonyx_query::syntax::xscl::ast::{Normal, OperatorKind};
use smallvec::SmallVec;

/// How some subscriptions read the tuples of one pattern. Each field follows from one subscription alone, so what is
/// remembered for a reader is the same whoever shares it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LateReader {
    /// The operands that have the values of those keys that a tuple determines. Without any, a tuple concerns all keys.
    pub(crate) keys: SmallVec<[OperandId; 2]>,
    /// Whether these are the values that an absence compares, and not the keys of a quiet period or total.
    pub(crate) is_reply: bool,
    /// The stream set of their last step.
    pub(crate) set: StreamSetId,
    /// Whether they are chains, whose steps may have several stream sets.
    pub(crate) is_chain: bool,
    /// Their [`Population::memory_of`], rounded down to a power of two; `i64::MAX` if they never forget a document.
    pub(crate) memory: i64,
}

/// The readers of each pattern, with the number of their subscriptions.
pub(crate) type LateReaders = SharedMap<SourceId, SharedMap<LateReader, u32>>;

/// How one subscription reads one pattern.
#[derive(Debug)]
pub(crate) struct LateReading {
    pub(crate) source: SourceId,
    pub(crate) reader: LateReader,
    /// For each key of the reader, its place among the keys of a result.
    pub(crate) places: SmallVec<[usize; 2]>,
}

/// An operand of the pattern of one block.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Term {
    /// 0 is left of the first step, and n + 1 is right of step n.
    block: usize,
    operand: OperandId,
    /// What the operand does to the string-value of its node.
    normal: Normal,
}

impl Population {
    /// How a subscription reads each of its patterns, if it minds late documents.
    pub(crate) fn late_readings_of(&self, subscription: &Subscription) -> Vec<LateReading> {
        let last = &self.queries[subscription.last_step()];
        if !last.key.minds_late_documents() {
            return Vec::new();
        }
        let memory = match self.memory_of(subscription) {
            i64::MAX => i64::MAX,
            memory => memory.checked_ilog2().map_or(0, |bits| 1 << bits),
        };
        let steps: Vec<&QueryKey> = subscription.steps.iter().map(|step| &self.queries[*step].key).collect();
        let classes = self.key_classes(&steps);
        let reading = |(block, source): (usize, SourceId)| {
            let own = |class: &Vec<Term>| class.iter().find(|term| term.block == block).map(|term| term.operand);
            let mut keys: Vec<_> =
                classes.iter().enumerate().filter_map(|(place, class)| Some((place, own(class)?))).collect();
            // A late reply makes only its own absence false, whatever the keys of the quiet period are.
            let is_reply = block == steps.len() && keys.len() < subscription.key_places.len();
            if is_reply {
                let edges = subscription.key_places.iter().map(|place| last.key.edges[*place as usize]);
                keys = edges.map(|edge| self.parts.edges[edge].right).enumerate().collect();
            }
            let (places, keys) = keys.into_iter().unzip();
            let reader = LateReader { keys, is_reply, set: last.stream_set, is_chain: steps.len() > 1, memory };
            LateReading { source, reader, places }
        };
        let right = (1..).zip(steps.iter().map(|step| step.right));
        steps[0].left.map(|left| (0, left)).into_iter().chain(right).map(reading).collect()
    }

    /// For each key of the quiet period of some steps, or else of their total: the terms that have its value in every
    /// result, by the equalities of all steps.
    fn key_classes(&self, steps: &[&QueryKey]) -> Vec<Vec<Term>> {
        let last = steps[steps.len() - 1];
        let Some(keys) = &last.quiet else {
            let keys = last.total.iter().flat_map(|total| total.keys.iter().copied());
            return keys.map(|operand| vec![Term { block: 1, operand, normal: Normal::Exact }]).collect();
        };
        let edges = (1..=steps.len()).flat_map(|count| steps[count - 1].edges.iter().map(move |edge| (count, *edge)));
        let sides = edges.filter_map(|(count, edge)| {
            let side = |is_left, operand: OperandId| match self.parts.operands[operand].reading {
                Reading::Text(normal) => self.term(&steps[..count], is_left, operand, normal),
                _ => None,
            };
            let (left, right) = (side(true, self.parts.edges[edge].left)?, side(false, self.parts.edges[edge].right)?);
            // The result of an absence has no right document, so it says nothing of two terms that are compared with one.
            Some([Some((left, right)), (steps[count - 1].kind != OperatorKind::Absence).then_some((right, left))])
        });
        let equalities: Vec<(Term, Term)> = sides.flatten().flatten().collect();
        let value = |term: &Term| (term.block, self.parts.operands[term.operand].definition, term.normal);
        let class = |key: &QuietOperand| {
            let is_left = last.left.is_some() && last.outputs[key.place].is_left;
            let (mut class, mut next) = (Vec::from_iter(self.term(steps, is_left, key.operand, key.normal)), 0);
            while let Some(known) = class.get(next).map(value) {
                for (_, other) in equalities.iter().filter(|(own, _)| value(own) == known) {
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

    /// The term from which an operand on one side of the last of some steps has its value.
    fn term(&self, steps: &[&QueryKey], is_left: bool, operand: OperandId, normal: Normal) -> Option<Term> {
        if !is_left || steps.len() == 1 {
            return Some(Term { block: if is_left { 0 } else { steps.len() }, operand, normal });
        }
        let (parts, own) = (&self.parts, &self.parts.operands[operand]);
        let output = steps[steps.len() - 2].outputs.get(parts.definitions[own.definition].key.path as usize)?;
        let mut operands = parts.definitions[output.definition].operands.iter().copied();
        let origin = operands.find(|operand| parts.operands[*operand].reading == own.reading)?;
        self.term(&steps[..steps.len() - 1], output.is_left, origin, normal)
    }

    /// Counts a subscription more or less. Its queries must be there.
    pub(super) fn count_late_readers(&mut self, subscription: &Subscription, is_added: bool) {
        for LateReading { source, reader, .. } in self.late_readings_of(subscription) {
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
