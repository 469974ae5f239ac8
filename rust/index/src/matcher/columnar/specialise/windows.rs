//! Divides a large document into *windows* of nodes, when one formula for all nodes would be too large.
//!
//! `//item[@price < ?]` holds if any `item` satisfies it, so it holds for the document if it holds for any window of
//! items. This reasoning is valid for a single step that is enclosed only by `and`, `or` and existence tests of paths.
//! The first such step with more nodes than a window holds is the step that is divided.

use super::sequences::ConditionalItems;

/// The initial window size. At a dozen formula nodes for each document node, the formula stays well below its limit.
const FIRST_SIZE: usize = 1 << 15;
/// If the formula is still too large, windows shrink by this factor, down to `MIN_SIZE`.
const SHRINK_FACTOR: usize = 4;
const MIN_SIZE: usize = 1 << 9;

/// The nodes `start..start + size` of the divided step. During specialisation, the window also records the sizes of
/// steps, which determine the next window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    start: usize,
    size: usize,
    has_divided_step: bool,
    /// The greatest node count of any divisible step. `divided_step` is the same for the steps that were divided.
    largest_step: usize,
    divided_step: usize,
}

impl Window {
    pub(crate) const FIRST: Window = Window::at(0, FIRST_SIZE);

    const fn at(start: usize, size: usize) -> Window {
        Window { start, size, has_divided_step: false, largest_step: 0, divided_step: 0 }
    }

    /// Restricts the nodes of a step to the window, if this is the first step that exceeds the window's size.
    #[inline]
    pub(super) fn narrow(&mut self, nodes: &mut ConditionalItems<'_>) {
        let count = nodes.len();
        self.largest_step = self.largest_step.max(count);
        if count > self.size && !self.has_divided_step {
            (self.has_divided_step, self.divided_step) = (true, self.divided_step.max(count));
            nodes.truncate(self.start + self.size);
            nodes.drain(..self.start.min(count));
        }
    }

    /// The following window, or `None` if this one reached the end of the divided step.
    pub(crate) fn next(self) -> Option<Window> {
        (self.start + self.size < self.divided_step).then(|| Window::at(self.start + self.size, self.size))
    }

    /// Restarts with smaller windows after a formula was too large. Returns `None` if that cannot help.
    pub(crate) fn smaller(self) -> Option<Window> {
        let size = self.size.min(self.largest_step) / SHRINK_FACTOR;
        (size >= MIN_SIZE).then(|| Window::at(0, size))
    }
}
