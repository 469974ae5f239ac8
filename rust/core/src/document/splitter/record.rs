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
    /// Whether it is known to have no end tag, so that the next start tag of its name begins another record.
    pub(super) is_truncated: bool,
    /// How many elements of its name are open inside it.
    depth: usize,
    /// The offsets of those elements, unless it is dropped.
    open_namesakes: Vec<u64>,
    /// Where the first element of its name inside it begins in the payload.
    first_namesake: Option<usize>,
}

impl Open {
    pub(super) fn new(number: u64, (offset, line): (u64, u64), name: Box<str>, payload: Vec<u8>) -> Open {
        let (dropped, is_truncated, open_namesakes) = (false, false, Vec::new());
        Open {
            number,
            offset,
            line,
            name,
            payload,
            dropped,
            is_truncated,
            depth: 0,
            open_namesakes,
            first_namesake: None,
        }
    }

    /// Appends bytes. A record that may hold further records is kept somewhat beyond the limit, for [`Self::swallowed`].
    pub(super) fn append(&mut self, bytes: &[u8], limit: usize) {
        const SLACK_BYTES: usize = 1 << 20;
        if !self.dropped {
            self.payload.extend_from_slice(bytes);
            if self.payload.len() > limit.saturating_add(self.first_namesake.map_or(0, |_| SLACK_BYTES)) {
                (self.dropped, self.payload, self.first_namesake) = (true, Vec::new(), None);
            }
        }
    }

    /// Notes a start tag of its name at an offset, before the tag is appended.
    pub(super) fn enter_namesake(&mut self, offset: u64, is_empty: bool) {
        self.depth += usize::from(!is_empty);
        if !self.dropped {
            self.first_namesake.get_or_insert(self.payload.len());
            self.open_namesakes.extend((!is_empty).then_some(offset));
        }
    }

    /// Notes an end tag of its name; whether that is its own.
    pub(super) fn is_closed_by_end_tag(&mut self) -> bool {
        self.open_namesakes.pop();
        self.depth.checked_sub(1).map(|depth| self.depth = depth).is_none()
    }

    /// If it was truncated: the bytes from the next record on, and the offsets of the records in them without an end tag.
    pub(super) fn swallowed(&self) -> Option<(&[u8], &[u64])> {
        Some((&self.payload[self.first_namesake?..], &self.open_namesakes))
    }

    /// An error of this record alone.
    pub(super) fn error(&self, kind: SplitterErrorKind, message: String) -> SplitterError {
        SplitterError { kind, message, number: Some(self.number), offset: self.offset, line: self.line }
    }
}
