//! Errors of the index.

use super::bytes::Malformed;
use std::path::{Path, PathBuf};

/// An index file that cannot be used.
#[derive(Clone, Debug, thiserror::Error)]
#[error("index file '{}' {reason}", path.display())]
pub struct IndexFormatError {
    path: PathBuf,
    reason: String,
}

impl IndexFormatError {
    pub(crate) fn damaged(path: &Path, reason: Malformed) -> Self {
        Self::new(path, format!("is damaged: {reason}; restore it from a backup or build it again"))
    }

    pub(crate) fn new(path: &Path, reason: String) -> Self {
        IndexFormatError { path: path.to_owned(), reason }
    }
}
