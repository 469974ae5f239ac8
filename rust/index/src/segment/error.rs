//! The error for an index file that cannot be opened.

use crate::bytes::Malformed;
use std::path::{Path, PathBuf};

/// An index file is unreadable, damaged or of an unknown format. The message names the file and the reason.
#[derive(Clone, Debug, thiserror::Error)]
#[error("index file '{}' {reason}", path.display())]
pub struct IndexFormatError {
    path: PathBuf,
    reason: String,
}

impl IndexFormatError {
    /// Reports content that violates the file's format, and advises how to recover.
    pub fn damaged(path: &Path, reason: Malformed) -> Self {
        Self::new(path, format!("is damaged: {reason}; restore it from a backup or build it again"))
    }

    /// `reason` continues the sentence "index file '…'".
    pub fn new(path: &Path, reason: String) -> Self {
        IndexFormatError { path: path.to_owned(), reason }
    }
}
