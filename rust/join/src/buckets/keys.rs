//! The partition keys of a tuple: hashes of the values that one side of some equalities compares.
//!
//! A key is the sum of the hashes of its values, so it depends neither on the order of the equalities nor on the query.

use crate::extract::doubts::Doubt;
use crate::extract::witnesses::{Binding, UnitWitness};
use crate::plan::bounds::Bound;
use crate::plan::parts::{DefinitionId, OperandId, Parts};
use crate::plan::whole::{whole_texts, whole_value};
use crate::state::measures::measure_of;
use crate::state::tuple::Tuple;
use crate::state::values::{ValueId, Values, key_of};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

/// A tuple may have this many combinations of values, and [`PER_VALUE`] more for each value.
const COMBINATIONS: usize = 4096;
const PER_VALUE: usize = 16;

/// Sorted, distinct keys. `None` for a *wide* tuple, which has too many and is treated as having all.
pub(super) type Keys = Option<SmallVec<[u64; 2]>>;

/// Hashes by the place of their binding.
type Rows = SmallVec<[(u32, u64); 2]>;

/// The key that has these values.
pub(super) fn key_hash(key: impl Iterator<Item = ValueId>, values: &Values) -> u64 {
    key.map(|value| xxh3_64(values.key(value))).fold(0, u64::wrapping_add)
}

/// The key that a doubt has; `None` if it may have any.
pub(super) fn doubt_key(doubt: &Doubt) -> Option<u64> {
    doubt.key.iter().map(|(_, value)| xxh3_64(&key_of(value))).reduce(u64::wrapping_add)
}

/// The key of a total, whose values are given as one whole value.
pub(super) fn total_key(key: &str) -> u64 {
    whole_texts(key).map(|text| xxh3_64(&key_of(&whole_value([text])))).fold(0, u64::wrapping_add)
}

/// A tuple, before or after it enters a state.
pub(super) trait Keyed {
    fn bindings(&self) -> &[Binding];
    /// The operands that have values, each once.
    fn operands(&self) -> impl Iterator<Item = OperandId>;
    fn hashes(&self, operand: OperandId) -> Rows;
}

impl Keyed for UnitWitness<'_> {
    fn bindings(&self) -> &[Binding] {
        &self.bindings
    }

    fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.values.chunk_by(|a, b| a.operand == b.operand).map(|run| run[0].operand)
    }

    fn hashes(&self, operand: OperandId) -> Rows {
        let from = self.values.partition_point(|value| value.operand < operand);
        let own = self.values[from..].iter().take_while(|value| value.operand == operand);
        own.map(|value| (value.binding, xxh3_64(&key_of(&value.value)))).collect()
    }
}

impl Keyed for (&Tuple, &Values) {
    fn bindings(&self) -> &[Binding] {
        &self.0.bindings
    }

    fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.0.cells.chunk_by(|a, b| a.operand == b.operand).map(|run| run[0].operand)
    }

    fn hashes(&self, operand: OperandId) -> Rows {
        self.0.cells_of(operand).map(|cell| (cell.binding, xxh3_64(self.1.key(cell.value)))).collect()
    }
}

/// A tuple as a query with bounds sees it: without the nodes that miss them, and what hangs from those.
pub(super) struct Passing<'t> {
    keyed: (&'t Tuple, &'t Values),
    /// By the place of the binding.
    passes: Vec<bool>,
}

impl<'t> Passing<'t> {
    pub(super) fn new(tuple: &'t Tuple, values: &'t Values, bounds: &[Bound]) -> Passing<'t> {
        let mut passes = vec![true; tuple.bindings.len()];
        for bound in bounds {
            for cell in tuple.cells_of(bound.dimension.operand) {
                passes[cell.binding as usize] &= measure_of(cell, values) >= bound.least;
            }
        }
        for (place, binding) in tuple.bindings.iter().enumerate() {
            passes[place] &= passes[binding.parent as usize];
        }
        Passing { keyed: (tuple, values), passes }
    }
}

impl Keyed for Passing<'_> {
    fn bindings(&self) -> &[Binding] {
        self.keyed.bindings()
    }

    fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.keyed.operands()
    }

    fn hashes(&self, operand: OperandId) -> Rows {
        self.keyed.hashes(operand).into_iter().filter(|(binding, _)| self.passes[*binding as usize]).collect()
    }
}

/// The operands on one side of a key.
#[derive(Debug)]
pub(super) struct Side {
    pub(super) operands: Vec<OperandId>,
    /// Whether tuples are sent to the buckets of its keys.
    pub(super) is_routed: bool,
    /// Whether some query has it left of its operator, whether some has it right, and whether it is the whole key of a
    /// query with deadlines, which needs the tuples of both sides.
    pub(super) roles: [bool; 3],
    /// Whether a query that has it left needs the [twins](crate::state::twins) of its partners.
    pub(super) needs_twins: bool,
    /// Whether the next step of a chain in the serial bucket finds the pairs of a tuple by these values.
    pub(super) is_next_key: bool,
    root: Node,
}

/// A pattern node on the way to operands.
#[derive(Debug, Default)]
struct Node {
    /// Indexes into [`Side::operands`].
    operands: Vec<usize>,
    children: Vec<(DefinitionId, Node)>,
}

impl Side {
    pub(super) fn new(parts: &Parts, operands: Vec<OperandId>) -> Side {
        let mut root = Node::default();
        for (index, operand) in operands.iter().enumerate() {
            let own = parts.operands[*operand].definition;
            let path: Vec<_> = std::iter::successors(Some(own), |at| parts.definitions[*at].key.parent).collect();
            let mut node = &mut root;
            for definition in path.into_iter().rev().skip(1) {
                let known = node.children.iter().position(|(child, _)| *child == definition);
                let at = known.unwrap_or_else(|| {
                    node.children.push((definition, Node::default()));
                    node.children.len() - 1
                });
                node = &mut node.children[at].1;
            }
            node.operands.push(index);
        }
        Side { operands, is_routed: false, roles: [false; 3], needs_twins: false, is_next_key: false, root }
    }

    /// One key for each choice of nodes that the pattern allows: `line[sku][count]` has one for each line.
    pub(super) fn keys(&self, tuple: &impl Keyed) -> Keys {
        let rows = if let [operand] = self.operands[..] {
            tuple.hashes(operand)
        } else {
            let mut columns: SmallVec<[Rows; 4]> = self.operands.iter().map(|operand| tuple.hashes(*operand)).collect();
            let limit = COMBINATIONS + PER_VALUE * columns.iter().map(Rows::len).sum::<usize>();
            self.root.rows(&mut columns, tuple.bindings(), limit)?
        };
        let mut keys: SmallVec<[u64; 2]> = rows.into_iter().map(|(_, hash)| hash).collect();
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }
}

impl Node {
    /// The sums for each binding of this node; `None` above the limit, whatever the order of operands.
    fn rows(&self, columns: &mut [Rows], bindings: &[Binding], limit: usize) -> Option<Rows> {
        let mut factors: SmallVec<[Rows; 4]> =
            self.operands.iter().map(|at| std::mem::take(&mut columns[*at])).collect();
        for (_, child) in &self.children {
            let below = child.rows(columns, bindings, limit)?.into_iter();
            factors.push(below.map(|(binding, hash)| (bindings[binding as usize].parent, hash)).collect());
        }
        for factor in &mut factors {
            factor.sort_unstable();
            factor.dedup();
        }
        let mut rows = Rows::new();
        for run in factors[0].chunk_by(|a, b| a.0 == b.0) {
            let binding = run[0].0;
            let runs: SmallVec<[&[(u32, u64)]; 4]> = factors.iter().map(|factor| run_of(factor, binding)).collect();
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
pub(super) fn smallest_common(left: &Keys, right: &Keys) -> Option<u64> {
    match (left, right) {
        (None, None) => Some(0),
        (Some(keys), None) | (None, Some(keys)) => keys.first().copied(),
        (Some(left), Some(right)) => {
            let (few, many) = if left.len() <= right.len() { (left, right) } else { (right, left) };
            few.iter().copied().find(|key| many.binary_search(key).is_ok())
        }
    }
}
