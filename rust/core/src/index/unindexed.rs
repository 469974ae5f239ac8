//! What is said of queries that the index cannot look up.

use super::Signature;

/// So many queries of one form that are not looked up by their constants are worth a warning.
pub const MANY_UNINDEXED: usize = 100;

impl Signature {
    /// Whether its rows are tried one by one.
    pub fn is_unindexed(&self) -> bool {
        self.slots > 0 && !self.is_looked_up
    }
}

/// The warning about so many of them.
pub fn unindexed_warning(count: usize) -> String {
    format!(
        "{count} queries have this form, and differ only in conditions that the index can neither look up nor evaluate \
         together: they are tried one by one on every document that satisfies what they share. Add an indexed condition \
         in which they differ, such as =, contains() or sx:contains-words() (docs/reference/xpath.md)"
    )
}
