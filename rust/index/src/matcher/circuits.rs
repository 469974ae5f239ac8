//! Decides a row by its [circuit](crate::pattern::Circuit), at the nodes where the walk has hit its postings.
//!
//! Most rows fail on which postings were hit at all. For the others, the gates that are left are bound to the nodes of
//! their postings. A branch is then tried only at the nodes to which its rarest parts lead: the records that have one of
//! the words of a search's rarest group, for example.

use super::bits::BitSet;
use super::hit_nodes::DocumentHits;
use super::verify::Verifier;
use crate::budget::Budget;
use crate::predicates::Posting;
use crate::predicates::circuits::{Gate, GateKind, Reach};
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::ir::cells::{ConstantRef, Query};
use std::ops::Range;

/// So many steps cost what a unit of the budget does. A step is a gate that is asked, or a node that is looked at.
pub(super) const STEPS_OF_A_UNIT: u64 = 2;
/// The steps that a row may take for each gate and node. Branches inside each other can take more, where elements nest in
/// others of their name; the evaluator then needs less.
const STEPS_OF_A_NODE: u64 = 4;
/// No posting leads to the contexts at which a gate holds.
const EVERYWHERE: u32 = u32::MAX;

/// The numbers of the parts of a gate; `end` gives [`Gate::end`] by number.
#[inline]
fn parts(at: usize, end: impl Fn(usize) -> u32) -> impl Iterator<Item = usize> {
    let (mut next, last) = (at + 1, end(at) as usize);
    std::iter::from_fn(move || {
        let part = (next < last).then_some(next)?;
        next = end(part) as usize;
        Some(part)
    })
}

/// Whether the postings that a document hits allow a gate to hold at some node.
pub(super) fn may_hold(gates: &[Gate], at: usize, operands: &[Posting], hit: &BitSet) -> bool {
    let is_hit = |gate: Gate| hit.contains(operands[gate.argument as usize]);
    // Most parts are leaves, which need no call.
    let part_may_hold = |part: usize| match gates[part].kind() {
        GateKind::Leaf => is_hit(gates[part]),
        _ => may_hold(gates, part, operands, hit),
    };
    match gates[at].kind() {
        GateKind::All => parts(at, |at| gates[at].end).all(part_may_hold),
        GateKind::Any => parts(at, |at| gates[at].end).any(part_may_hold),
        GateKind::Leaf => is_hit(gates[at]),
        GateKind::Branch => is_hit(gates[at]) && part_may_hold(at + 1),
        GateKind::Not | GateKind::Evaluated => true,
    }
}

/// A gate of one row in one document.
#[derive(Clone, Debug)]
struct Bound {
    gate: Gate,
    /// Where the nodes of its operand are in [`Locator::nodes`].
    nodes: Range<u32>,
    /// How many nodes of postings lead to all contexts at which it holds, or [`EVERYWHERE`].
    leads: u32,
}

/// The row is not decided within what it may cost.
#[derive(Debug)]
pub(super) struct TooCostly;

/// One row.
pub(super) struct Row<'r, 'd> {
    pub(super) gates: &'r [Gate],
    pub(super) operands: &'r [Posting],
    /// The expression of its signature, and whether that is [plain](crate::Signature::plain).
    pub(super) query: Query<'d>,
    pub(super) is_plain: bool,
    /// Needed only if a gate evaluates.
    pub(super) constants: &'r [ConstantRef<'d>],
}

/// Decides rows by their circuits. What it works with is kept between documents.
#[derive(Debug, Default)]
pub(super) struct Locator {
    /// Where the nodes of postings are in `nodes`. The state is random: documents must not choose what collides.
    lists: HashMap<Posting, Range<u32>, RandomState>,
    /// Those of each posting in document order.
    nodes: Vec<NodeId>,
    bound: Vec<Bound>,
    /// For each node, the number of the last search for a branch in which it was tried.
    tried: Vec<u64>,
    searches: u64,
}

impl Locator {
    /// Forgets the document before.
    pub(super) fn clear(&mut self) {
        self.lists.clear();
        self.nodes.clear();
    }

    /// Bytes in use.
    pub(super) fn memory_bytes(&self) -> usize {
        self.lists.allocation_size()
            + self.nodes.capacity() * size_of::<NodeId>()
            + self.bound.capacity() * size_of::<Bound>()
            + self.tried.capacity() * size_of::<u64>()
    }

    /// Whether the document satisfies a row, and whether a part was evaluated for that. The lists of its operands are among
    /// the `hits`. What it costs is taken from the budget, and may be `share` at most.
    pub(super) fn decide<'d>(
        &mut self,
        row: &Row<'_, 'd>,
        (hits, hit): (DocumentHits<'_>, &BitSet),
        verifier: &mut Verifier<'d>,
        (budget, share): (&mut Budget, u64),
    ) -> Result<(bool, bool), TooCostly> {
        let (document, listed) = (hits.document, self.nodes.len());
        self.bound.clear();
        let is_possible = self.bind(row, 0, hits, hit);
        budget.charge((row.gates.len() + self.nodes.len() - listed) as u64 / STEPS_OF_A_UNIT);
        if !is_possible {
            return Ok((false, false));
        }
        if self.tried.len() < document.len() {
            self.tried.resize(document.len(), 0);
        }
        let most = STEPS_OF_A_NODE * self.bound.len() as u64 * document.len() as u64;
        let steps = most.min(share.saturating_mul(STEPS_OF_A_UNIT));
        let Locator { nodes, bound, tried, searches, .. } = self;
        let evaluations = Budget::whole(share);
        let mut search =
            Search { row, document, bound, nodes, tried, searches, verifier, steps, evaluations, has_evaluated: false };
        let held = search.holds(0, 0);
        budget.charge((steps - search.steps) / STEPS_OF_A_UNIT + share - search.evaluations.left());
        Ok((held?, search.has_evaluated))
    }

    /// Appends a gate and its parts, without those that hold nowhere; false if it is one of these itself.
    fn bind(&mut self, row: &Row<'_, '_>, at: usize, hits: DocumentHits<'_>, hit: &BitSet) -> bool {
        let (mut gate, number) = (row.gates[at], self.bound.len());
        let mut nodes = 0..0;
        if let GateKind::Leaf | GateKind::Branch = gate.kind() {
            let posting = row.operands[gate.argument as usize];
            if !hit.contains(posting) {
                return false;
            }
            if gate.is_located() {
                nodes = self.list(posting, hits);
            }
        }
        let own = nodes.len() as u32;
        self.bound.push(Bound { gate, nodes, leads: EVERYWHERE });
        let (mut fewest, mut sum, mut lacks_one) = (EVERYWHERE, 0_u32, false);
        for part in parts(at, |at| row.gates[at].end) {
            let place = self.bound.len();
            if self.bind(row, part, hits, hit) {
                let leads = self.bound[place].leads;
                (fewest, sum) = (fewest.min(leads), sum.saturating_add(leads));
            } else {
                lacks_one = true;
            }
        }
        let (is_possible, leads) = match gate.kind() {
            GateKind::All => (!lacks_one, fewest),
            GateKind::Any => (self.bound.len() > number + 1, sum),
            GateKind::Leaf | GateKind::Branch if gate.reach != Reach::DOCUMENT => (!lacks_one, own.min(fewest)),
            GateKind::Leaf | GateKind::Branch => (!lacks_one, EVERYWHERE),
            GateKind::Not | GateKind::Evaluated => (true, EVERYWHERE),
        };
        gate.end = self.bound.len() as u32;
        (self.bound[number].gate, self.bound[number].leads) = (gate, leads);
        if !is_possible {
            self.bound.truncate(number);
        }
        is_possible
    }

    /// The nodes of a posting, which are put in order when a row first asks for them.
    fn list(&mut self, posting: Posting, hits: DocumentHits<'_>) -> Range<u32> {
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

/// The search for nodes at which the gates of one row hold.
struct Search<'s, 'd> {
    row: &'s Row<'s, 'd>,
    document: &'s Document,
    bound: &'s [Bound],
    nodes: &'s [NodeId],
    tried: &'s mut [u64],
    searches: &'s mut u64,
    verifier: &'s mut Verifier<'d>,
    /// The steps that may still be taken, and what evaluations may still cost.
    steps: u64,
    evaluations: Budget,
    has_evaluated: bool,
}

/// One search for a node of a branch.
#[derive(Clone, Copy)]
struct Sought {
    /// The gate of the branch, and the context of that gate.
    branch: usize,
    context: NodeId,
    number: u64,
}

type Held = Result<bool, TooCostly>;

impl<'s> Search<'s, '_> {
    #[inline]
    fn step(&mut self) -> Result<(), TooCostly> {
        self.steps = self.steps.checked_sub(1).ok_or(TooCostly)?;
        Ok(())
    }

    #[inline]
    fn parts(&self, at: usize) -> impl Iterator<Item = usize> + use<'s> {
        let bound = self.bound;
        parts(at, move |at| bound[at].gate.end)
    }

    /// The nodes of a gate's operand.
    #[inline]
    fn nodes_of(&self, at: usize) -> &'s [NodeId] {
        let Range { start, end } = self.bound[at].nodes;
        &self.nodes[start as usize..end as usize]
    }

    /// Those of them that are a node, or lie in it.
    #[inline]
    fn inside(&self, at: usize, context: NodeId) -> impl Iterator<Item = NodeId> + use<'s> {
        let (nodes, last) = (self.nodes_of(at), self.document.node(context).last);
        nodes[nodes.partition_point(|node| *node < context)..].iter().copied().take_while(move |node| *node <= last)
    }

    /// Whether a node is within the reach of a context, given that one of them lies in the other.
    #[inline]
    fn reaches(&self, context: NodeId, reach: Reach, node: NodeId) -> bool {
        let levels = self.document.node(node).depth.checked_sub(self.document.node(context).depth);
        reach == Reach::DOCUMENT
            || levels.is_some_and(|levels| levels == reach.levels() || reach.has_gap() && levels > reach.levels())
    }

    /// Whether a gate holds at a context.
    fn holds(&mut self, at: usize, context: NodeId) -> Held {
        self.step()?;
        let gate = self.bound[at].gate;
        match gate.kind() {
            // The part of a `not` is left out if it holds nowhere.
            kind @ (GateKind::All | GateKind::Any | GateKind::Not) => {
                let decisive = kind != GateKind::All;
                for part in self.parts(at) {
                    if self.holds(part, context)? == decisive {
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
                let context = if gate.reach == Reach::DOCUMENT { 0 } else { context };
                self.follow_branch(Sought { branch: at, context, number: *self.searches }, at, Reach::CONTEXT)
            }
            GateKind::Evaluated => {
                let Row { query, is_plain, constants, .. } = *self.row;
                let query = Query { cells: query.cells, root: gate.argument };
                self.has_evaluated = true;
                self.verifier.verify(query, is_plain, constants, context, &mut self.evaluations).map_err(|_| TooCostly)
            }
        }
    }

    /// Tries the nodes to which a gate leads; the contexts of that gate are `below` those that are sought.
    fn follow(&mut self, sought: Sought, at: usize, below: Reach) -> Held {
        self.step()?;
        let gate = self.bound[at].gate;
        match gate.kind() {
            GateKind::Leaf => self.climb(sought, at, below.then(gate.reach)),
            GateKind::Branch => self.follow_branch(sought, at, below.then(gate.reach)),
            GateKind::All => match self.parts(at).min_by_key(|part| self.bound[*part].leads) {
                Some(rarest) => self.follow(sought, rarest, below),
                None => Ok(false),
            },
            // The other gates lead nowhere, and are not followed.
            _ => {
                for part in self.parts(at) {
                    if self.follow(sought, part, below)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }

    /// The same for a branch, whose own nodes are `below` those that are sought.
    fn follow_branch(&mut self, sought: Sought, at: usize, below: Reach) -> Held {
        if (self.bound[at + 1].leads as usize) < self.nodes_of(at).len() {
            self.follow(sought, at + 1, below)
        } else {
            self.climb(sought, at, below)
        }
    }

    /// Tries the nodes above those of a gate's operand, which are `below` them.
    fn climb(&mut self, sought: Sought, at: usize, below: Reach) -> Held {
        let (document, Sought { branch, context, number }) = (self.document, sought);
        let (above, reach) = (|node: NodeId| document.node(node).parent, self.bound[branch].gate.reach);
        for found in self.inside(at, context) {
            let mut node = (0..below.levels()).fold(found, |node, _| above(node));
            loop {
                self.step()?;
                // Without a gap, the path of the operand says that the node is one of the branch.
                let is_tried = std::mem::replace(&mut self.tried[node as usize], number) == number;
                if !is_tried
                    && self.reaches(context, reach, node)
                    && (!below.has_gap() || self.nodes_of(branch).binary_search(&node).is_ok())
                    && self.holds(branch + 1, node)?
                {
                    return Ok(true);
                }
                if !below.has_gap() || node <= context {
                    break;
                }
                node = above(node);
            }
        }
        Ok(false)
    }
}
