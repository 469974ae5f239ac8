//! The crowds of the filters that transformations and joins keep in indexes of their own.

use super::{CrowdKey, RARE_FORMS, Segment, Signature};

impl Segment {
    /// The key to the crowds of a signature's own form, if its candidates are evaluated row by row.
    pub fn row_wise_key(&self, signature: &Signature) -> Option<CrowdKey> {
        let form = self.forms_of(signature).next().filter(|form| *form != RARE_FORMS)?;
        self.view().is_row_wise(signature).then(|| self.crowd_key(signature, form))?
    }
}
