//! The distance that the steps of a linear path cover, with which circuits relate a hit to its context node by depth
//! alone.

use bytemuck::{Pod, Zeroable};

/// Where a node may lie relative to a context node: an exact number of levels below it, at least that many levels below
/// it (after a `//`), or anywhere in the document. Segments store this encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Pod, Zeroable)]
#[repr(transparent)]
pub(crate) struct Reach(u16);

impl Reach {
    const GAP: u16 = 1 << 15;
    /// Any node of the document, whatever the context.
    pub(crate) const DOCUMENT: Reach = Reach(u16::MAX);
    /// The context node itself.
    pub(crate) const CONTEXT: Reach = Reach(0);

    /// Creates a relative reach. `levels` fits into 15 bits, because the length of a linear path is bounded.
    pub(crate) fn new(levels: usize, has_gap: bool) -> Reach {
        Reach(levels as u16 | if has_gap { Reach::GAP } else { 0 })
    }

    /// The least difference in depth between the context and the node.
    #[inline]
    pub(crate) fn levels(self) -> u16 {
        self.0 & !Reach::GAP
    }

    /// Whether the node may also lie deeper.
    #[inline]
    pub(crate) fn has_gap(self) -> bool {
        self.0 & Reach::GAP != 0
    }

    /// Concatenates two reaches, neither of which may be [`Self::DOCUMENT`].
    #[inline]
    pub(crate) fn then(self, next: Reach) -> Reach {
        Reach::new(usize::from(self.levels() + next.levels()), self.has_gap() || next.has_gap())
    }
}
