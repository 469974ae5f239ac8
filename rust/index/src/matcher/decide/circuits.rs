//! Decides one candidate by its [circuit](crate::pattern::Circuit), from the nodes at which its postings were hit.
//!
//! Most rows are decided before, by their hit bits (`hit_verdicts.rs`). For the other rows, the gates that
//! can still hold are bound to the nodes of their postings. The circuit is then evaluated top-down. A branch is not
//! tried at all its nodes, but only at the ancestors of its *seeds*, the hits of its rarest required child. A keyword
//! search thus visits only the elements that contain a word of its rarest group.

use crate::budget::Budget;
use crate::matcher::bit_set::BitSet;
use crate::matcher::structural::hit_nodes::DocumentHits;
use crate::matcher::verify::{DOCUMENT_NODE, Verifier};
use crate::paths::Reach;
use crate::segment::predicates::Posting;
use crate::segment::predicates::circuits::{Gate, GateKind};
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::ir::cells::{ConstantRef, Query};
use std::ops::Range;

/// The steps that one unit of the budget pays for. A step tests one gate or visits one node.
pub(super) const STEPS_PER_UNIT: u64 = 2;
/// The step limit of a row, for each gate and document node. Nested branches can exceed it if elements nest within
/// others of the same name, and the evaluator is then cheaper.
const STEPS_PER_NODE: u64 = 4;
/// The gate of the whole filter. Gates are in pre-order, so it comes first.
pub(super) const ROOT_GATE: usize = 0;
/// The seed count of a gate that can hold at a context without any hit.
const EVERYWHERE: u32 = u32::MAX;

/// The children of the gate `at`. `end` returns the [`Gate::end`] of a gate.
#[inline]
pub(super) fn children(at: usize, end: impl Fn(usize) -> u32) -> impl Iterator<Item = usize> {
    let (mut next, last) = (at + 1, end(at) as usize);
    std::iter::from_fn(move || {
        let child = (next < last).then_some(next)?;
        next = end(child) as usize;
        Some(child)
    })
}

/// A gate, bound to one row and one document.
#[derive(Clone, Debug)]
struct BoundGate {
    gate: Gate,
    /// The range of [`CircuitRunner::nodes`] at which the operand was hit.
    nodes: Range<u32>,
    /// The number of hits from which every context that satisfies the gate can be reached, or [`EVERYWHERE`].
    seed_count: u32,
}

/// The row exceeded its step limit or its allowance, or the evaluator reached another of its limits.
#[derive(Debug)]
pub(super) struct TooCostly;

/// The circuit and the operands of one candidate.
pub(super) struct CircuitRow<'r, 'd> {
    pub(super) gates: &'r [Gate],
    pub(super) operands: &'r [Posting],
    /// The normal form, to whose cells `Evaluated` gates refer.
    pub(super) query: Query<'d>,
    pub(super) is_plain: bool,
    /// Filled only if the circuit has an `Evaluated` gate.
    pub(super) constants: &'r [ConstantRef<'d>],
}

/// One worker's buffers for running circuits. The rows of a document share the sorted node lists, so [`Self::clear`]
/// must be called for each new document.
#[derive(Debug, Default)]
pub(super) struct CircuitRunner {
    /// The range of `nodes` for each posting. The hash seed is random, so that a document cannot force collisions.
    lists: HashMap<Posting, Range<u32>, RandomState>,
    /// In document order within each posting.
    nodes: Vec<NodeId>,
    bound: Vec<BoundGate>,
    /// For each document node, the number of the last [`BranchSearch`] that tried it.
    tried: Vec<u64>,
    searches: u64,
}

impl CircuitRunner {
    pub(super) fn clear(&mut self) {
        self.lists.clear();
        self.nodes.clear();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.lists.allocation_size()
            + self.nodes.capacity() * size_of::<NodeId>()
            + self.bound.capacity() * size_of::<BoundGate>()
            + self.tried.capacity() * size_of::<u64>()
    }

    /// Returns whether the document satisfies the row, and whether the evaluator was needed. The row's operands must
    /// have been resolved in `hits`. The search is limited by `allowance`, and charged to `budget`.
    pub(super) fn decide<'d>(
        &mut self,
        row: &CircuitRow<'_, 'd>,
        (hits, hit): (DocumentHits<'_>, &BitSet),
        verifier: &mut Verifier<'d>,
        (budget, allowance): (&mut Budget, u64),
    ) -> Result<(bool, bool), TooCostly> {
        let (document, listed) = (hits.document, self.nodes.len());
        self.bound.clear();
        let is_possible = self.bind(row, ROOT_GATE, hits, hit);
        budget.charge((row.gates.len() + self.nodes.len() - listed) as u64 / STEPS_PER_UNIT);
        if !is_possible {
            return Ok((false, false));
        }
        if self.tried.len() < document.len() {
            self.tried.resize(document.len(), 0);
        }
        let max_steps = STEPS_PER_NODE * self.bound.len() as u64 * document.len() as u64;
        let steps = max_steps.min(allowance.saturating_mul(STEPS_PER_UNIT));
        let CircuitRunner { nodes, bound, tried, searches, .. } = self;
        let evaluations = Budget::whole(allowance);
        let mut search = CircuitSearch {
            row,
            document,
            bound,
            nodes,
            tried,
            searches,
            verifier,
            steps,
            evaluations,
            has_evaluated: false,
        };
        let outcome = search.holds(ROOT_GATE, DOCUMENT_NODE);
        budget.charge((steps - search.steps) / STEPS_PER_UNIT + allowance - search.evaluations.left());
        Ok((outcome?, search.has_evaluated))
    }

    /// Appends a gate and its descendants to `bound`, leaving out the gates that hold nowhere. Returns false if the
    /// gate itself holds nowhere.
    fn bind(&mut self, row: &CircuitRow<'_, '_>, at: usize, hits: DocumentHits<'_>, hit: &BitSet) -> bool {
        let (mut gate, number) = (row.gates[at], self.bound.len());
        let mut nodes = 0..0;
        if let GateKind::Leaf | GateKind::Branch = gate.kind() {
            let posting = row.operands[gate.argument as usize];
            if !hit.contains(posting) {
                return false;
            }
            if gate.needs_hit_nodes() {
                nodes = self.sorted_nodes(posting, hits);
            }
        }
        let node_count = nodes.len() as u32;
        self.bound.push(BoundGate { gate, nodes, seed_count: EVERYWHERE });
        let (mut fewest, mut sum, mut has_impossible_child) = (EVERYWHERE, 0_u32, false);
        for child in children(at, |at| row.gates[at].end) {
            let child_index = self.bound.len();
            if self.bind(row, child, hits, hit) {
                let seed_count = self.bound[child_index].seed_count;
                (fewest, sum) = (fewest.min(seed_count), sum.saturating_add(seed_count));
            } else {
                has_impossible_child = true;
            }
        }
        let (is_possible, seed_count) = match gate.kind() {
            GateKind::All => (!has_impossible_child, fewest),
            GateKind::Any => (self.bound.len() > number + 1, sum),
            GateKind::Leaf | GateKind::Branch if gate.reach != Reach::DOCUMENT => {
                (!has_impossible_child, node_count.min(fewest))
            }
            GateKind::Leaf | GateKind::Branch => (!has_impossible_child, EVERYWHERE),
            GateKind::Not | GateKind::Evaluated => (true, EVERYWHERE),
        };
        gate.end = self.bound.len() as u32;
        (self.bound[number].gate, self.bound[number].seed_count) = (gate, seed_count);
        if !is_possible {
            self.bound.truncate(number);
        }
        is_possible
    }

    /// The range of `nodes` for a posting, which is collected and sorted on first use.
    fn sorted_nodes(&mut self, posting: Posting, hits: DocumentHits<'_>) -> Range<u32> {
        let nodes = &mut self.nodes;
        let list = self.lists.entry(posting).or_insert_with(|| {
            let start = nodes.len();
            hits.any(posting, |node| {
                nodes.push(node);
                false
            });
            nodes[start..].sort_unstable();
            start as u32..nodes.len() as u32
        });
        list.clone()
    }
}

/// The evaluation of one row's bound gates.
struct CircuitSearch<'s, 'd> {
    row: &'s CircuitRow<'s, 'd>,
    document: &'s Document,
    bound: &'s [BoundGate],
    nodes: &'s [NodeId],
    tried: &'s mut [u64],
    searches: &'s mut u64,
    verifier: &'s mut Verifier<'d>,
    /// The remaining steps. `Evaluated` gates draw on `evaluations` instead.
    steps: u64,
    evaluations: Budget,
    has_evaluated: bool,
}

/// One search below `context` for a node that satisfies the gate `branch`. Its unique `number` marks the nodes already
/// tried.
#[derive(Clone, Copy)]
struct BranchSearch {
    branch: usize,
    context: NodeId,
    number: u64,
}

type GateResult = Result<bool, TooCostly>;

impl<'s> CircuitSearch<'s, '_> {
    #[inline]
    fn step(&mut self) -> Result<(), TooCostly> {
        self.steps = self.steps.checked_sub(1).ok_or(TooCostly)?;
        Ok(())
    }

    #[inline]
    fn children(&self, at: usize) -> impl Iterator<Item = usize> + use<'s> {
        let bound = self.bound;
        children(at, move |at| bound[at].gate.end)
    }

    /// The nodes at which a gate's operand was hit.
    #[inline]
    fn nodes_of(&self, at: usize) -> &'s [NodeId] {
        let Range { start, end } = self.bound[at].nodes;
        &self.nodes[start as usize..end as usize]
    }

    /// The hits of a gate's operand in the subtree of `context`, including `context` itself.
    #[inline]
    fn inside(&self, at: usize, context: NodeId) -> impl Iterator<Item = NodeId> + use<'s> {
        let (nodes, last) = (self.nodes_of(at), self.document.node(context).last);
        nodes[nodes.partition_point(|node| *node < context)..].iter().copied().take_while(move |node| *node <= last)
    }

    /// Whether `node` is within reach of `context`. Only depths are compared, so one of the two must contain the other.
    #[inline]
    fn reaches(&self, context: NodeId, reach: Reach, node: NodeId) -> bool {
        let levels = self.document.node(node).depth.checked_sub(self.document.node(context).depth);
        reach == Reach::DOCUMENT
            || levels.is_some_and(|levels| levels == reach.levels() || reach.has_gap() && levels > reach.levels())
    }

    fn holds(&mut self, at: usize, context: NodeId) -> GateResult {
        self.step()?;
        let gate = self.bound[at].gate;
        match gate.kind() {
            // A `Not` has no child if `bind` found that the child holds nowhere.
            kind @ (GateKind::All | GateKind::Any | GateKind::Not) => {
                let decisive = kind != GateKind::All;
                for child in self.children(at) {
                    if self.holds(child, context)? == decisive {
                        return Ok(kind == GateKind::Any);
                    }
                }
                Ok(kind != GateKind::Any)
            }
            GateKind::Leaf if gate.reach == Reach::DOCUMENT => Ok(true),
            GateKind::Leaf => {
                for node in self.inside(at, context) {
                    if self.reaches(context, gate.reach, node) {
                        return Ok(true);
                    }
                    self.step()?;
                }
                Ok(false)
            }
            GateKind::Branch => {
                *self.searches += 1;
                let context = if gate.reach == Reach::DOCUMENT { DOCUMENT_NODE } else { context };
                self.follow_branch(BranchSearch { branch: at, context, number: *self.searches }, at, Reach::CONTEXT)
            }
            GateKind::Evaluated => {
                let CircuitRow { query, is_plain, constants, .. } = *self.row;
                let query = Query { cells: query.cells, root: gate.argument };
                self.has_evaluated = true;
                self.verifier.verify(query, is_plain, constants, context, &mut self.evaluations).map_err(|_| TooCostly)
            }
        }
    }

    /// Descends from the gate `at` to its seeds, and tries the searched branch above each. `distance` leads from the
    /// searched branch down to the gate's context.
    fn follow(&mut self, search: BranchSearch, at: usize, distance: Reach) -> GateResult {
        self.step()?;
        let gate = self.bound[at].gate;
        match gate.kind() {
            GateKind::Leaf => self.climb(search, at, distance.then(gate.reach)),
            GateKind::Branch => self.follow_branch(search, at, distance.then(gate.reach)),
            GateKind::All => match self.children(at).min_by_key(|child| self.bound[*child].seed_count) {
                Some(rarest) => self.follow(search, rarest, distance),
                None => Ok(false),
            },
            // This is an `Any`. `Not` and `Evaluated` gates have no seeds, and are never followed.
            _ => {
                for child in self.children(at) {
                    if self.follow(search, child, distance)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }

    /// Like [`Self::follow`] for a branch gate, whose nodes lie at `distance`. Uses the child's seeds or the branch's
    /// nodes, whichever are fewer.
    fn follow_branch(&mut self, search: BranchSearch, at: usize, distance: Reach) -> GateResult {
        if (self.bound[at + 1].seed_count as usize) < self.nodes_of(at).len() {
            self.follow(search, at + 1, distance)
        } else {
            self.climb(search, at, distance)
        }
    }

    /// Climbs `distance` from each hit of the gate `at`, and tests the searched branch at each ancestor reached.
    fn climb(&mut self, search: BranchSearch, at: usize, distance: Reach) -> GateResult {
        let (document, BranchSearch { branch, context, number }) = (self.document, search);
        let (parent, reach) = (|node: NodeId| document.node(node).parent, self.bound[branch].gate.reach);
        for seed in self.inside(at, context) {
            let mut node = (0..distance.levels()).fold(seed, |node, _| parent(node));
            loop {
                self.step()?;
                // Without a gap, the operand's path already proves that this ancestor matches the branch.
                let is_tried = std::mem::replace(&mut self.tried[node as usize], number) == number;
                if !is_tried
                    && self.reaches(context, reach, node)
                    && (!distance.has_gap() || self.nodes_of(branch).binary_search(&node).is_ok())
                    && self.holds(branch + 1, node)?
                {
                    return Ok(true);
                }
                if !distance.has_gap() || node <= context {
                    break;
                }
                node = parent(node);
            }
        }
        Ok(false)
    }
}
