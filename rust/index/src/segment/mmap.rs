//! Read-only memory mapping of index files, in a separate module because it needs unsafe code.
#![allow(unsafe_code)]

use memmap2::{Mmap, MmapOptions};
use std::fs::File;
use std::io::{Read, Seek};

/// How the bytes of a file get into memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// They are read, so that nothing depends on the file afterwards.
    Copied,
    /// Processes share them, and the system may evict them. Nobody may write into the file meanwhile.
    Mapped,
}

#[derive(Debug)]
pub(crate) struct MappedFile(Mmap);

impl MappedFile {
    /// Maps the whole file, or reads it into anonymous memory. Windows always reads it, because it may refuse to replace
    /// or delete a mapped file.
    ///
    /// # Errors
    /// If the system cannot map or read the file.
    pub(crate) fn new(mut file: File, access: Access) -> std::io::Result<MappedFile> {
        if access == Access::Mapped && cfg!(not(windows)) {
            // SAFETY: the bytes are only read, and whoever asks for `Mapped` replaces the file only by renaming.
            // Truncating a file that is in use causes SIGBUS, as with any mapped file.
            return unsafe { Mmap::map(&file) }.map(MappedFile);
        }
        let length = usize::try_from(file.metadata()?.len()).map_err(std::io::Error::other)?;
        let mut memory = MmapOptions::new().len(length).populate().map_anon()?;
        file.rewind()?;
        file.read_exact(&mut memory)?;
        memory.make_read_only().map(MappedFile)
    }

    /// The content of the file, which starts on a page boundary.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}
