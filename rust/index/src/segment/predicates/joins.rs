//! The stored form of structural joins and checks.
//!
//! A join is a head word followed by one word for each input. An input maps a set of document nodes to their ancestors
//! at a branch, and the join's result is the ancestors that all inputs reach. Joins are stored from the last branch to
//! the first, so a join follows the joins whose results it reads. `build/structural_joins.rs` writes this encoding, and
//! `matcher/structural/` runs it.

use bytemuck::{Pod, Zeroable};
use sardonyx_query::ir::cells::CompareOp;

/// The source of an input's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinOperand {
    /// The nodes at which a posting was hit. 0 is the access posting, followed by the guards and then the extra
    /// operands. The guards take at least [`FIRST_GUARDS`](super::FIRST_GUARDS) numbers, even if there are fewer.
    Posting(usize),
    /// The result of an earlier join.
    Join(usize),
}

/// An operand, and the distance from its nodes up to the branch, packed into one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Pod, Zeroable)]
#[repr(transparent)]
pub(crate) struct JoinInput(u32);

const JOIN_BIT: u32 = 1 << 14;
const GAP_BIT: u32 = 1 << 15;
const LEVELS_SHIFT: u32 = 16;

impl JoinInput {
    /// The branch is exactly `levels` above the operand's nodes, or with `gap` at least that far. Returns `None` if a
    /// number does not fit.
    pub(crate) fn new(operand: JoinOperand, levels: usize, gap: bool) -> Option<JoinInput> {
        let (number, kind) = match operand {
            JoinOperand::Posting(number) => (number, 0),
            JoinOperand::Join(number) => (number, JOIN_BIT),
        };
        let number = u32::try_from(number).ok().filter(|number| *number < JOIN_BIT)?;
        let levels = u16::try_from(levels).ok()?;
        Some(JoinInput(number | kind | if gap { GAP_BIT } else { 0 } | u32::from(levels) << LEVELS_SHIFT))
    }

    #[inline]
    pub(crate) fn operand(self) -> JoinOperand {
        let number = (self.0 & (JOIN_BIT - 1)) as usize;
        if self.0 & JOIN_BIT == 0 { JoinOperand::Posting(number) } else { JoinOperand::Join(number) }
    }

    #[inline]
    pub(crate) fn levels(self) -> u32 {
        self.0 >> LEVELS_SHIFT
    }

    #[inline]
    pub(crate) fn has_gap(self) -> bool {
        self.0 & GAP_BIT != 0
    }

    pub(crate) fn word(self) -> u32 {
        self.0
    }
}

/// A `!=` or order comparison between the nodes of a guard and a constant of the row, packed into one word. The guard
/// itself only requires the path to exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Pod, Zeroable)]
#[repr(transparent)]
pub(crate) struct Check(u32);

impl Check {
    const OPERATORS: [CompareOp; 5] =
        [CompareOp::NotEqual, CompareOp::Less, CompareOp::LessEqual, CompareOp::Greater, CompareOp::GreaterEqual];
    const OPERATOR_BITS: u32 = 3;

    /// Encodes `value op constant`. Returns `None` for `=`, or if a number does not fit.
    pub(crate) fn new(operand: usize, op: CompareOp, slot: u32) -> Option<Check> {
        let op = Check::OPERATORS.iter().position(|known| *known == op)?;
        let low = u16::try_from(operand << Check::OPERATOR_BITS | op).ok()?;
        Some(Check(u32::from(low) | u32::from(u16::try_from(slot).ok()?) << u16::BITS))
    }

    /// The posting whose nodes are compared, numbered as in [`JoinOperand::Posting`].
    #[inline]
    pub(crate) fn operand(self) -> usize {
        usize::from(self.0 as u16 >> Check::OPERATOR_BITS)
    }

    #[inline]
    pub(crate) fn op(self) -> CompareOp {
        Check::OPERATORS[self.0 as usize & ((1 << Check::OPERATOR_BITS) - 1)]
    }

    #[inline]
    pub(crate) fn slot(self) -> u32 {
        self.0 >> u16::BITS
    }
}

/// How the result of a join is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinRole {
    /// The join decides a branch. Holds the index of the enclosing branch, where 0 is the document node.
    Branch(u32),
    /// The join resolves a `//` inside an input of the next branch join.
    Intermediate,
}

const INPUT_COUNT_MASK: u32 = (1 << 16) - 1;
const PARENT_SHIFT: u32 = 16;
const INTERMEDIATE: u32 = u32::MAX >> PARENT_SHIFT;

/// Encodes the head word of a join. Returns `None` if a number does not fit.
pub(crate) fn join_head(inputs: usize, role: JoinRole) -> Option<u32> {
    let inputs = u32::try_from(inputs).ok().filter(|inputs| *inputs <= INPUT_COUNT_MASK)?;
    let parent = match role {
        JoinRole::Branch(parent) => Some(parent).filter(|parent| *parent < INTERMEDIATE)?,
        JoinRole::Intermediate => INTERMEDIATE,
    };
    Some(inputs | parent << PARENT_SHIFT)
}

/// Yields the role and the inputs of each join. Inputs without gaps come first.
pub(crate) fn decode_joins(mut words: &[u32]) -> impl Iterator<Item = (JoinRole, &[JoinInput])> {
    std::iter::from_fn(move || {
        let (head, rest) = words.split_first()?;
        let (inputs, rest) = rest.split_at_checked((head & INPUT_COUNT_MASK) as usize)?;
        words = rest;
        let parent = head >> PARENT_SHIFT;
        Some((
            if parent == INTERMEDIATE { JoinRole::Intermediate } else { JoinRole::Branch(parent) },
            bytemuck::cast_slice(inputs),
        ))
    })
}

/// Yields the joins that must run if the first `unique` of the `branches` have only one node each in the document.
/// Those branches need no join, since all hits lie below that node. Each item has the inputs, preceded by whether a
/// single result node is enough.
pub(crate) fn remaining_joins(
    words: &[u32],
    branches: usize,
    unique: usize,
) -> impl Iterator<Item = (bool, &[JoinInput])> {
    let mut branches_left = branches - unique;
    decode_joins(words)
        .take_while(move |(role, _)| {
            let is_left = branches_left > 0;
            branches_left -= usize::from(is_left && *role != JoinRole::Intermediate);
            is_left
        })
        .map(move |(role, inputs)| (matches!(role, JoinRole::Branch(parent) if parent as usize <= unique), inputs))
}
