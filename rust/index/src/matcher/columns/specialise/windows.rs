//! Windows: a formula for some of a document's records at a time, since one for all of them would be too large.
//!
//! A row is satisfied if any record satisfies it, so it is satisfied in the document if it is in any window. That is true
//! of one step in an expression, if only `and`, `or` and paths that have to exist lie around it. The first such step with
//! more nodes than a window has is the one that is divided.

use super::values::Items;

/// Records of the first windows. At a dozen nodes of the formula for each, it stays well below its limit.
const FIRST_SIZE: usize = 1 << 15;
/// Where the formula is too large all the same, windows become so many times smaller, down to the least size.
const SHRINKING: usize = 4;
const LEAST_SIZE: usize = 1 << 9;

/// The records for which a formula is made.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    start: usize,
    size: usize,
    /// Whether a step of the current variant was divided.
    is_taken: bool,
    /// The most nodes of a step that could be divided, and of one that was.
    largest: usize,
    divided: usize,
}

impl Window {
    pub(crate) const FIRST: Window = Window::at(0, FIRST_SIZE);

    const fn at(start: usize, size: usize) -> Window {
        Window { start, size, is_taken: false, largest: 0, divided: 0 }
    }

    /// The variants of a table are alternatives, so each may have a step divided.
    pub(super) fn begin_variant(&mut self) {
        self.is_taken = false;
    }

    /// Leaves those nodes of a step that lie in the window, if it is the step that is divided.
    #[inline]
    pub(super) fn narrow(&mut self, nodes: &mut Items<'_>) {
        let count = nodes.len();
        self.largest = self.largest.max(count);
        if count > self.size && !self.is_taken {
            (self.is_taken, self.divided) = (true, self.divided.max(count));
            nodes.truncate(self.start + self.size);
            nodes.drain(..self.start.min(count));
        }
    }

    /// The window after this one, once a formula was made for it.
    pub(crate) fn next(self) -> Option<Window> {
        (self.start + self.size < self.divided).then(|| Window::at(self.start + self.size, self.size))
    }

    /// The first of smaller windows, if these can help a formula that was too large.
    pub(crate) fn smaller(self) -> Option<Window> {
        let size = self.size.min(self.largest) / SHRINKING;
        (size >= LEAST_SIZE).then(|| Window::at(0, size))
    }
}
