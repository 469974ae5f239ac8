//! Signatures that the index cannot look up.

use super::Signature;

impl Signature {
    /// Whether its rows differ in constants, but a document that leads to one of them leads to all.
    pub fn is_unindexed(&self) -> bool {
        self.slots > 0 && !self.is_looked_up
    }
}
