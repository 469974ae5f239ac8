//! The record that is being read.

use super::{SplitterError, SplitterErrorKind};

/// A record whose end tag has not come yet. Only tags of its own name are counted, so that a broken element inside it
/// does not hide its end.
pub(super) struct Open {
    pub(super) number: u64,
    pub(super) offset: u64,
    pub(super) line: u64,
    pub(super) name: Box<str>,
    pub(super) payload: Vec<u8>,
    /// Whether it is too large already; its bytes are then dropped.
    pub(super) dropped: bool,
    /// How many elements of its name are open inside it.
    pub(super) depth: usize,
    /// The most that were open at once.
    pub(super) deepest: usize,
    /// Whether a section in it may hold the start of another.
    pub(super) may_nest_sections: bool,
}

impl Open {
    pub(super) fn new(number: u64, (offset, line): (u64, u64), name: Box<str>, payload: Vec<u8>) -> Open {
        Open { number, offset, line, name, payload, dropped: false, depth: 0, deepest: 0, may_nest_sections: false }
    }

    /// Notes an end tag of its name; whether that is its own.
    pub(super) fn is_closed_by_end_tag(&mut self) -> bool {
        self.depth.checked_sub(1).map(|depth| self.depth = depth).is_none()
    }

    /// An error of this record alone.
    pub(super) fn error(&self, kind: SplitterErrorKind, message: String) -> SplitterError {
        SplitterError { kind, message, number: Some(self.number), offset: self.offset, line: self.line }
    }
}
