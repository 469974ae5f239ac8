//! Unselective groups for the filters that transformations and joins derive from their queries and index separately.

use super::{RARE_FORMS, UnselectiveKey};
use crate::segment::{Segment, Signature};

impl UnselectiveKey {
    /// The same key without the form, for a caller that derives filters of several forms from one form of queries.
    #[must_use]
    pub fn without_form(&self) -> UnselectiveKey {
        UnselectiveKey::new(0, self.alternatives.iter().map(|(_, slots)| slots.clone()).collect())
    }
}

impl Segment {
    /// The key that groups a signature's rows within their form, ignoring [`RARE_FORMS`]. Returns `None` unless the
    /// signature's candidates are verified row by row.
    pub fn row_wise_key(&self, signature: &Signature) -> Option<UnselectiveKey> {
        let form = self.forms_of(signature).next().filter(|form| *form != RARE_FORMS)?;
        self.view().is_row_wise(signature).then(|| self.unselective_key(signature, form))?
    }
}
