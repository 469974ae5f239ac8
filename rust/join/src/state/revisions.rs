//! Names the *revisions* of a document: further documents with its timestamp, stream and id, but other content.
//!
//! In the state, a revision has its digest appended to its id. So operators, saved states and notification ids treat
//! it as a separate document, while the first content keeps the ids that it has without any revision. Users see only
//! the id that they gave.

use std::sync::Arc;

const SEPARATOR: u8 = 0x1f;
/// The separator and 16 hexadecimal digits.
const SUFFIX_BYTES: usize = 17;

/// Returns the id that a revision has in the state.
#[cold]
pub(crate) fn revised_id(id: &str, digest: u64) -> Arc<str> {
    format!("{id}{}{digest:016x}", char::from(SEPARATOR)).into()
}

/// Returns the id with which a document was published, given its id in the state.
#[inline]
pub fn given_id(id: &str) -> &str {
    let start = id.len().checked_sub(SUFFIX_BYTES).filter(|start| id.as_bytes()[*start] == SEPARATOR);
    let is_digest = |start: &usize| id.as_bytes()[start + 1..].iter().all(u8::is_ascii_hexdigit);
    start.filter(is_digest).map_or(id, |start| &id[..start])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_suffix_of_a_revision_is_removed() {
        for id in ["", "7", "käse", "order#0123456789abcdef", "a\u{1f}sixteen letters!"] {
            assert_eq!(given_id(id), id);
            assert_eq!(given_id(&revised_id(id, 1)), id);
            assert_ne!(revised_id(id, 1), revised_id(id, 2));
        }
    }
}
