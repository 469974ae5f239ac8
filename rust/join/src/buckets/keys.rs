//! Computes the partition keys of a tuple, which decide its buckets and its index keys in segments.
//!
//! A key is the sum of the hashes of the compared values, so it depends neither on the order of the equalities nor on
//! the query. A tuple whose variables bind several nodes has one key for each choice of nodes. These hashes are part of
//! the stored format.

use crate::extract::doubts::Doubt;
use crate::extract::witnesses::{Binding, Witness};
use crate::ids::ValueId;
use crate::plan::parts::{OperandId, Parts, PatternNodeId};
use crate::plan::patterns::bounds::Bound;
use crate::plan::patterns::verbatim::{encode_verbatim, verbatim_texts};
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::{Values, value_key};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

/// A tuple may have this many keys, and [`COMBINATIONS_PER_VALUE`] more for each of its values.
const MAX_COMBINATIONS: usize = 4096;
const COMBINATIONS_PER_VALUE: usize = 16;

/// Sorted, distinct keys. `None` for a *wide* tuple, which has too many and is treated as having all.
pub(super) type TupleKeys = Option<SmallVec<u64, 2>>;

/// Pairs of a binding's position and a hash.
pub(super) type BindingHashes = SmallVec<(u32, u64), 2>;

pub(super) fn key_hash(key: impl Iterator<Item = ValueId>, values: &Values) -> u64 {
    key.map(|value| xxh3_64(values.key(value))).fold(0, u64::wrapping_add)
}

/// Returns `None` for a doubt that may have any key.
pub(super) fn doubt_key(doubt: &Doubt) -> Option<u64> {
    doubt.key.iter().map(|(_, value)| xxh3_64(&value_key(value))).reduce(u64::wrapping_add)
}

/// Hashes the verbatim key of a series, with the same result as for the key operands of its tuples.
pub(super) fn total_key(key: &str) -> u64 {
    verbatim_texts(key).map(|text| xxh3_64(&value_key(&encode_verbatim([text])))).fold(0, u64::wrapping_add)
}

/// A witness during routing, or a tuple in a bucket. Both must give the same keys.
pub(super) trait Keyed {
    fn bindings(&self) -> &[Binding];
    /// The operands that have values, each once.
    fn operands(&self) -> impl Iterator<Item = OperandId>;
    fn hashes(&self, operand: OperandId) -> BindingHashes;
}

impl Keyed for Witness<'_> {
    fn bindings(&self) -> &[Binding] {
        &self.bindings
    }

    fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.values.chunk_by(|a, b| a.operand == b.operand).map(|run| run[0].operand)
    }

    fn hashes(&self, operand: OperandId) -> BindingHashes {
        let from = self.values.partition_point(|value| value.operand < operand);
        let values = self.values[from..].iter().take_while(|value| value.operand == operand);
        values.map(|value| (value.binding, xxh3_64(&value_key(&value.value)))).collect()
    }
}

impl Keyed for (&Tuple, &Values) {
    fn bindings(&self) -> &[Binding] {
        &self.0.bindings
    }

    fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.0.cells.chunk_by(|a, b| a.operand == b.operand).map(|run| run[0].operand)
    }

    fn hashes(&self, operand: OperandId) -> BindingHashes {
        self.0.cells_of(operand).map(|cell| (cell.binding, xxh3_64(self.1.key(cell.value)))).collect()
    }
}

/// A tuple without the bindings that fail a query's thresholds, and without their descendants.
pub(super) struct FilteredTuple<'t> {
    keyed: (&'t Tuple, &'t Values),
    /// One flag for each binding.
    passes: Vec<bool>,
}

impl<'t> FilteredTuple<'t> {
    pub(super) fn new(tuple: &'t Tuple, values: &'t Values, bounds: &[Bound]) -> FilteredTuple<'t> {
        let mut passes = vec![true; tuple.bindings.len()];
        for bound in bounds {
            for cell in tuple.cells_of(bound.dimension.operand) {
                passes[cell.binding as usize] &= values.measure(cell.value).admits(bound.min);
            }
        }
        for (position, binding) in tuple.bindings.iter().enumerate() {
            passes[position] &= passes[binding.parent as usize];
        }
        FilteredTuple { keyed: (tuple, values), passes }
    }
}

impl Keyed for FilteredTuple<'_> {
    fn bindings(&self) -> &[Binding] {
        self.keyed.bindings()
    }

    fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.keyed.operands()
    }

    fn hashes(&self, operand: OperandId) -> BindingHashes {
        self.keyed.hashes(operand).into_iter().filter(|(binding, _)| self.passes[*binding as usize]).collect()
    }
}

/// The operands on one side of a key, and the purposes for which queries use them.
#[derive(Debug)]
pub(super) struct KeySide {
    pub(super) operands: Vec<OperandId>,
    /// Whether tuples are sent to the buckets of these keys.
    pub(super) is_routed: bool,
    /// The roles in which tuples are stored: 0 as the left side of a pair, 1 as the right side, and 2 for a query with
    /// deadlines, which loads both sides together.
    pub(super) roles: [bool; 3],
    /// For each role, whether a tuple also loads the other tuples in that role, which may come from the documents of its
    /// partners (`state/tuples/twins.rs`).
    pub(super) needs_twins: [bool; 3],
    /// Whether the next step of a chain in the serial bucket finds the pairs of a tuple by these values.
    pub(super) is_next_key: bool,
    /// Whether its tuples count as wide, because a deadline depends on the partners under all of a tuple's keys.
    pub(super) is_wide: bool,
    root: KeyNode,
}

/// A node of the part of the tree pattern that leads to the key's operands.
#[derive(Debug, Default)]
struct KeyNode {
    /// Positions in [`KeySide::operands`].
    operands: Vec<usize>,
    children: Vec<(PatternNodeId, KeyNode)>,
}

impl KeySide {
    pub(super) fn new(parts: &Parts, operands: Vec<OperandId>) -> KeySide {
        let mut root = KeyNode::default();
        for (index, operand) in operands.iter().enumerate() {
            let leaf = parts.operands[*operand].pattern_node;
            let path: Vec<_> = std::iter::successors(Some(leaf), |at| parts.pattern_nodes[*at].key.parent).collect();
            let mut node = &mut root;
            for pattern_node in path.into_iter().rev().skip(1) {
                let known = node.children.iter().position(|(child, _)| *child == pattern_node);
                let at = known.unwrap_or_else(|| {
                    node.children.push((pattern_node, KeyNode::default()));
                    node.children.len() - 1
                });
                node = &mut node.children[at].1;
            }
            node.operands.push(index);
        }
        KeySide {
            operands,
            is_routed: false,
            roles: [false; 3],
            needs_twins: [false; 3],
            is_next_key: false,
            is_wide: false,
            root,
        }
    }

    /// One key for each choice of nodes that the pattern allows: `line[sku][count]` has one for each line.
    pub(super) fn keys(&self, tuple: &impl Keyed) -> TupleKeys {
        if self.is_wide {
            return None;
        }
        let rows = if let [operand] = self.operands[..] {
            tuple.hashes(operand)
        } else {
            let mut columns: SmallVec<BindingHashes, 4> =
                self.operands.iter().map(|operand| tuple.hashes(*operand)).collect();
            let limit =
                MAX_COMBINATIONS + COMBINATIONS_PER_VALUE * columns.iter().map(BindingHashes::len).sum::<usize>();
            self.root.partial_keys(&mut columns, tuple.bindings(), limit)?
        };
        let mut keys: SmallVec<u64, 2> = rows.into_iter().map(|(_, hash)| hash).collect();
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }
}

impl KeyNode {
    /// For each binding of this node, returns the sums of all combinations of hashes at or below it. `choice` numbers
    /// the combinations in a mixed radix. Returns `None` above `limit`, whatever the order of the operands.
    fn partial_keys(&self, columns: &mut [BindingHashes], bindings: &[Binding], limit: usize) -> Option<BindingHashes> {
        let mut factors: SmallVec<BindingHashes, 4> =
            self.operands.iter().map(|at| std::mem::take(&mut columns[*at])).collect();
        for (_, child) in &self.children {
            let below = child.partial_keys(columns, bindings, limit)?.into_iter();
            factors.push(below.map(|(binding, hash)| (bindings[binding as usize].parent, hash)).collect());
        }
        for factor in &mut factors {
            factor.sort_unstable();
            factor.dedup();
        }
        let mut rows = BindingHashes::new();
        for run in factors[0].chunk_by(|a, b| a.0 == b.0) {
            let binding = run[0].0;
            let runs: SmallVec<&[(u32, u64)], 4> = factors.iter().map(|factor| run_of(factor, binding)).collect();
            let count = runs.iter().fold(1_usize, |count, run| count.saturating_mul(run.len()));
            if count > limit - rows.len() {
                return None;
            }
            rows.extend((0..count).map(|choice| {
                let add = |(rest, sum): (usize, u64), run: &&[(u32, u64)]| {
                    (rest / run.len(), sum.wrapping_add(run[rest % run.len()].1))
                };
                (binding, runs.iter().fold((choice, 0), add).1)
            }));
        }
        Some(rows)
    }
}

fn run_of(rows: &[(u32, u64)], binding: u32) -> &[(u32, u64)] {
    &rows[rows.partition_point(|row| row.0 < binding)..rows.partition_point(|row| row.0 <= binding)]
}

/// The smallest key that two tuples share. Its bucket has both, and so owns their results.
pub(super) fn smallest_common(left: &TupleKeys, right: &TupleKeys) -> Option<u64> {
    match (left, right) {
        (None, None) => Some(0),
        (Some(keys), None) | (None, Some(keys)) => keys.first().copied(),
        (Some(left), Some(right)) => {
            let (few, many) = if left.len() <= right.len() { (left, right) } else { (right, left) };
            few.iter().copied().find(|key| many.binary_search(key).is_ok())
        }
    }
}
