//! Runs structural joins, which test that the hits of a run's postings lie below the same branch nodes (Tian et al.,
//! section 3.5). `build/structural_joins.rs` explains how the joins are derived.
//!
//! A join intersects sets of ancestors by marking. The smallest input marks the ancestors of its nodes, and each later
//! input advances only the marks of the input before it.
//!
//! Most joins connect the access posting with one guard, and both usually have few nodes. [`PairJoin`] is a fast path
//! for this case, which compares a few node numbers directly. Caching a guard's ancestors for the whole document was no
//! faster, because two joins in three have a guard that no other join uses.

use super::checks::{BoundCheck, ExtremesCache, cost_of};
use super::hit_nodes::DocumentHits;
use crate::segment::predicates::joins::{JoinInput, JoinOperand, JoinRole, decode_joins, remaining_joins};
use crate::segment::predicates::{FIRST_GUARDS, Guard, GuardList, NO_POSTING, Posting};
use sardonyx_document::{Document, NodeId};
use std::num::NonZeroU16;

/// The work limit of one decision. Beyond it, verification is likely to be faster, because it can stop at the first
/// matching nodes.
const MAX_VISITED_NODES: usize = 4096;

/// The postings and the encoded joins of one run.
pub(crate) struct RunOperands<'a> {
    pub(crate) access: Posting,
    pub(crate) guard: &'a Guard,
    pub(crate) list: GuardList<'a>,
    /// How many of the first branches have only one node in the document.
    pub(crate) unique: usize,
}

impl<'a> RunOperands<'a> {
    /// The joins that this document needs; see [`remaining_joins`].
    fn joins(&self) -> impl Iterator<Item = (bool, &'a [JoinInput])> {
        remaining_joins(self.list.joins, self.list.branch_points.len(), self.unique)
    }

    /// The postings whose hit nodes the joins and checks will read.
    pub(crate) fn needed_postings(&self) -> impl Iterator<Item = Posting> {
        let inputs = self.joins().flat_map(|(_, inputs)| inputs);
        let joined = inputs.filter_map(|input| match input.operand() {
            JoinOperand::Posting(number) => Some(number),
            JoinOperand::Join(_) => None,
        });
        joined.chain(self.list.checks.iter().map(|check| check.operand())).map(|number| self.posting(number))
    }

    /// Resolves an operand number. The order is the access posting, the inline guards, the further guards, and the
    /// extra operands.
    pub(crate) fn posting(&self, number: usize) -> Posting {
        let Some(number) = number.checked_sub(1) else { return self.access };
        let Some(further) = number.checked_sub(FIRST_GUARDS) else { return self.guard.first[number] };
        let Some(extra) = further.checked_sub(self.list.guards.len()) else { return self.list.guards[further] };
        self.list.extra_operands[extra]
    }
}

/// One worker's buffers for running joins. Call [`Self::clear`] for each new document.
#[derive(Debug, Default)]
pub(crate) struct JoinRunner {
    /// The latest mark of each document node. Empty until the document's first join.
    marks: Vec<u32>,
    /// The highest mark in use. Marks only grow, so `marks` needs no clearing between joins.
    last_mark: u32,
    /// The concatenated results of the run's earlier joins; `ends` has the end of each.
    nodes: Vec<NodeId>,
    ends: Vec<usize>,
    current_result: Vec<NodeId>,
    extremes: ExtremesCache,
    /// The cost of the last decision, which the caller charges to the budget.
    pub(crate) visited_nodes: usize,
}

impl JoinRunner {
    pub(crate) fn clear(&mut self) {
        self.marks.clear();
        self.last_mark = 0;
        self.extremes.clear();
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.marks.capacity() * size_of::<u32>()
    }

    /// Whether all checks pass and every remaining join has a result. Returns `None` beyond [`MAX_VISITED_NODES`]. The
    /// document must have hit all the run's postings.
    pub(crate) fn decide(
        &mut self,
        hits: DocumentHits<'_>,
        operands: &RunOperands<'_>,
        comparisons: &[BoundCheck<'_>],
    ) -> Option<bool> {
        let mut budget = MAX_VISITED_NODES;
        let decided = self.decide_within(hits, operands, comparisons, &mut budget);
        self.visited_nodes = MAX_VISITED_NODES - budget;
        decided
    }

    /// Like [`Self::decide`], for one check on the nodes of `posting` and no join.
    pub(crate) fn check(&mut self, hits: DocumentHits<'_>, posting: Posting, check: &BoundCheck<'_>) -> Option<bool> {
        let mut budget = MAX_VISITED_NODES;
        let passes = self.extremes.any_passes(hits, posting, check, &mut budget);
        self.visited_nodes = MAX_VISITED_NODES - budget;
        passes
    }

    fn decide_within(
        &mut self,
        hits: DocumentHits<'_>,
        operands: &RunOperands<'_>,
        comparisons: &[BoundCheck<'_>],
        budget: &mut usize,
    ) -> Option<bool> {
        for comparison in comparisons {
            if !self.extremes.any_passes(hits, operands.posting(comparison.operand), comparison, budget)? {
                return Some(false);
            }
        }
        self.nodes.clear();
        self.ends.clear();
        for (stop_at_first, inputs) in operands.joins() {
            self.current_result.clear();
            if !self.join(hits, operands, comparisons, inputs, stop_at_first, budget)? {
                return Some(false);
            }
            self.nodes.append(&mut self.current_result);
            self.ends.push(self.nodes.len());
        }
        Some(true)
    }

    /// Runs one join into `current_result`. Returns whether the result has any node, or `None` if the work limit is
    /// reached.
    fn join(
        &mut self,
        hits: DocumentHits<'_>,
        operands: &RunOperands<'_>,
        comparisons: &[BoundCheck<'_>],
        inputs: &[JoinInput],
        stop_at_first: bool,
        budget: &mut usize,
    ) -> Option<bool> {
        if self.marks.is_empty() || self.last_mark > u32::MAX - inputs.len() as u32 {
            self.marks.clear();
            self.marks.resize(hits.document.len(), 0);
            self.last_mark = 0;
        }
        let JoinRunner { marks, last_mark, nodes, ends, current_result, .. } = self;
        let earlier = |join: usize| &nodes[join.checked_sub(1).map_or(0, |previous| ends[previous])..ends[join]];
        // Start with the smallest input that has no gap. With a gap, a node may have several ancestors at the branch,
        // or none.
        let size = |input: &JoinInput| match input.operand() {
            JoinOperand::Posting(number) => hits.count(operands.posting(number)),
            JoinOperand::Join(number) => earlier(number).len(),
        };
        let mut smallest = None;
        for (at, input) in inputs.iter().enumerate().filter(|(_, input)| !input.has_gap()) {
            let size = size(input);
            if smallest.is_none_or(|(_, fewest)| size < fewest) {
                smallest = Some((at, size));
            }
            if size <= 1 {
                break;
            }
        }
        let (smallest, fewest) = smallest?;
        if fewest > *budget {
            return None;
        }
        let others = (0..inputs.len()).filter(|at| *at != smallest);
        for (done, at) in std::iter::once(smallest).chain(others).enumerate() {
            let input = inputs[at];
            let last = done + 1 == inputs.len();
            let mut pass = InputPass {
                document: hits.document,
                marks,
                comparison: comparisons.iter().find(|check| input.operand() == JoinOperand::Posting(check.operand)),
                first: done == 0,
                previous_mark: *last_mark,
                found: last.then_some(&mut *current_result),
                stop_at_first: last && stop_at_first,
                has_marked: false,
                budget,
                exhausted: false,
            };
            match input.operand() {
                JoinOperand::Posting(number) => hits.any(operands.posting(number), |node| pass.climb(input, node)),
                JoinOperand::Join(number) => earlier(number).iter().any(|node| pass.climb(input, *node)),
            };
            if pass.exhausted {
                return None;
            }
            if !pass.has_marked {
                return Some(false);
            }
            *last_mark += 1;
        }
        Some(true)
    }
}

/// The ancestors of `node` that may be the branch: the one `levels` up, and with a gap also all above it.
#[inline]
fn branches(document: &Document, node: NodeId, levels: u32, has_gap: bool) -> impl Iterator<Item = NodeId> {
    let parent = |node: NodeId| document.node(node).parent;
    let nearest = (0..levels).fold(node, |at, _| parent(at));
    std::iter::successors(Some(nearest), move |at| (has_gap && *at != 0).then(|| parent(*at)))
}

/// The pass over one input of a join. It marks the ancestors of the input's nodes that all earlier inputs have marked.
struct InputPass<'a> {
    document: &'a Document,
    marks: &'a mut [u32],
    /// A check that the input's nodes must pass.
    comparison: Option<&'a BoundCheck<'a>>,
    /// Whether this is the first input, which may mark any ancestor.
    first: bool,
    /// The mark of the previous input. This pass writes the next higher one.
    previous_mark: u32,
    /// Receives the join's result, if this is the last input.
    found: Option<&'a mut Vec<NodeId>>,
    stop_at_first: bool,
    has_marked: bool,
    budget: &'a mut usize,
    exhausted: bool,
}

impl InputPass<'_> {
    /// Tries to mark the ancestors of one node. Returns true to end the pass.
    #[inline]
    fn climb(&mut self, input: JoinInput, node: NodeId) -> bool {
        for branch in branches(self.document, node, input.levels(), input.has_gap()) {
            if !self.pay(1) || self.mark_branch(branch, node) {
                return true;
            }
        }
        false
    }

    /// Charges the work limit, and returns whether it covered the cost.
    #[inline]
    fn pay(&mut self, cost: usize) -> bool {
        self.exhausted = *self.budget < cost;
        *self.budget = self.budget.saturating_sub(cost);
        !self.exhausted
    }

    /// Marks `branch` if the previous input marked it and `node` passes the check. Returns true to end the pass.
    #[inline]
    fn mark_branch(&mut self, branch: NodeId, node: NodeId) -> bool {
        let (mark, current_mark) = (self.marks[branch as usize], self.previous_mark + 1);
        if mark == current_mark || !(self.first || mark == self.previous_mark) {
            return false;
        }
        if let Some(comparison) = self.comparison {
            let value = self.document.string_value(node);
            if !self.pay(cost_of(value)) || !comparison.holds(value) {
                return self.exhausted;
            }
        }
        self.marks[branch as usize] = current_mark;
        self.has_marked = true;
        if let Some(found) = &mut self.found {
            found.push(branch);
        }
        self.stop_at_first
    }
}

/// A pair join falls back to the general join beyond this many ancestors of the guard's nodes.
const MAX_PAIR_NODES: usize = 256;
/// A pair join also falls back beyond this many ancestors of the access posting's nodes.
const MAX_PAIR_BRANCHES: usize = 8;

/// The levels and the gap flag of a [`JoinInput`] in two bytes. An input that does not fit uses the general join.
#[derive(Clone, Copy, Debug)]
struct PackedDistance(NonZeroU16);

impl PackedDistance {
    const NON_ZERO: u16 = 1 << 15;
    const GAP: u16 = 1 << 14;

    fn new(input: JoinInput) -> Option<PackedDistance> {
        let levels = u16::try_from(input.levels()).ok().filter(|levels| *levels < PackedDistance::GAP)?;
        NonZeroU16::new(levels | if input.has_gap() { PackedDistance::GAP } else { 0 } | PackedDistance::NON_ZERO)
            .map(PackedDistance)
    }

    #[inline]
    fn branches(self, document: &Document, node: NodeId) -> impl Iterator<Item = NodeId> {
        let word = self.0.get();
        branches(document, node, u32::from(word & (PackedDistance::GAP - 1)), word & PackedDistance::GAP != 0)
    }
}

/// A join of only the access posting and one guard, given by the distance from each up to their branch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PairJoin {
    access: PackedDistance,
    guard: PackedDistance,
}

impl PairJoin {
    /// Returns `None` unless such a join is the run's only join.
    pub(crate) fn new(guard: &Guard, list: &GuardList<'_>) -> Option<PairJoin> {
        let mut joins = decode_joins(list.joins);
        let (Some((JoinRole::Branch(0), [left, right])), None) = (joins.next(), joins.next()) else { return None };
        if guard.first[0] == NO_POSTING || guard.first[1] != NO_POSTING {
            return None;
        }
        let (access, guard) = match (left.operand(), right.operand()) {
            (JoinOperand::Posting(0), JoinOperand::Posting(1)) => (left, right),
            (JoinOperand::Posting(1), JoinOperand::Posting(0)) => (right, left),
            _ => return None,
        };
        Some(PairJoin { access: PackedDistance::new(*access)?, guard: PackedDistance::new(*guard)? })
    }
}

/// Whether a node of `access` and a node of `guard` lie below the same branch node. Returns `None` if there are too
/// many nodes for the fast path.
#[inline]
pub(crate) fn run_pair_join(hits: DocumentHits<'_>, access: Posting, guard: Posting, pair: PairJoin) -> Option<bool> {
    let (mut found, mut count) = ([0; MAX_PAIR_BRANCHES], 0);
    let too_many = hits.any(access, |node| {
        pair.access.branches(hits.document, node).any(|branch| {
            let entry = found.get_mut(count);
            count += 1;
            entry.map(|entry| *entry = branch).is_none()
        })
    });
    if too_many {
        return None;
    }
    let found = &found[..count];
    let mut visited_nodes = 0;
    let has_common_branch = hits.any(guard, |node| {
        pair.guard.branches(hits.document, node).any(|branch| {
            visited_nodes += 1;
            visited_nodes > MAX_PAIR_NODES || found.contains(&branch)
        })
    });
    (visited_nodes <= MAX_PAIR_NODES).then_some(has_common_branch)
}
