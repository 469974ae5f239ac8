//! The set of queries that a watch still has open. The watches of a hot key are grouped by it, so that a reply visits
//! only the watches for which it may settle a query (`operators/absences/lookup.rs`).

use super::member_tree::{MemberNode, VERSION_AXIS};
use super::shapes::{Shape, ShapeMember};
use crate::collections::kd_tree::Corners;
use std::ops::Range;
use std::sync::Arc;

/// Some members of a shape.
#[derive(Debug)]
pub(crate) struct MemberSet {
    pub(crate) shape: Arc<Shape>,
    /// A bit for each member, in the order of the leaves of the shape's tree.
    bits: Vec<u64>,
}

impl PartialEq for MemberSet {
    fn eq(&self, other: &MemberSet) -> bool {
        Arc::ptr_eq(&self.shape, &other.shape) && self.bits == other.bits
    }
}

impl MemberSet {
    /// `contains` gets each member with its version.
    pub(crate) fn new(shape: &Arc<Shape>, contains: impl Fn(ShapeMember, u64) -> bool) -> MemberSet {
        let (mut nodes, mut position) = (vec![shape.members.root()], 0);
        let mut bits = vec![0; nodes[0].count().div_ceil(64)];
        while let Some(node) = nodes.pop() {
            if let Some([low, high]) = node.children() {
                nodes.extend([high, low]);
                continue;
            }
            for (member, point) in node.entries() {
                let bit = u64::from(contains(member, point[VERSION_AXIS].cast_unsigned()));
                bits[position / 64] |= bit << (position % 64);
                position += 1;
            }
        }
        MemberSet { shape: shape.clone(), bits }
    }

    fn count_in(&self, Range { start, end }: Range<usize>) -> usize {
        let count = |word: usize| {
            let (below, above) = (start.saturating_sub(64 * word), (64 * word + 64).saturating_sub(end));
            (self.bits[word] & (u64::MAX << below) & (u64::MAX >> above)).count_ones() as usize
        };
        (start / 64..end.div_ceil(64)).map(count).sum()
    }

    /// Whether a member passes `test`, together with the boxes around it.
    pub(crate) fn any(&self, mut test: impl FnMut(Corners<'_>) -> bool) -> bool {
        self.any_below(&self.shape.members.root(), 0, &mut test)
    }

    fn any_below(
        &self,
        node: &MemberNode<'_, ShapeMember>,
        first: usize,
        test: &mut impl FnMut(Corners<'_>) -> bool,
    ) -> bool {
        let count = self.count_in(first..first + node.count());
        if count == 0 || (count > 1 && !test(node.corners())) {
            return false;
        }
        match node.children() {
            Some([low, high]) => self.any_below(&low, first, test) || self.any_below(&high, first + low.count(), test),
            None => (node.entries().zip(first..))
                .any(|((_, point), position)| self.count_in(position..position + 1) == 1 && test((point, point))),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct OpenQueries {
    pub(crate) by_shape: Vec<MemberSet>,
    /// Whether a reply whose `WHERE` raises an error would still make one of the absences uncertain.
    pub(crate) admits_unknown: bool,
}
