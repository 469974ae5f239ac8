//! Read-only memory mapping of index files, in a separate module because it needs unsafe code.
#![allow(unsafe_code)]

use memmap2::Mmap;
use std::path::Path;

#[derive(Debug)]
pub(crate) struct MappedFile(Mmap);

impl MappedFile {
    /// Maps the whole file.
    ///
    /// # Errors
    /// If the system cannot open or map the file.
    #[cfg(not(windows))]
    pub(crate) fn open(path: &Path) -> std::io::Result<MappedFile> {
        let file = std::fs::File::open(path)?;
        // SAFETY: the bytes are only read, and index files are never changed in place: `Image::save` writes a new file
        // and renames it. Truncating a file that is in use causes SIGBUS, as with any mapped file.
        unsafe { Mmap::map(&file) }.map(MappedFile)
    }

    /// Reads the whole file into mapped memory, because Windows may refuse to replace or delete a mapped file.
    ///
    /// # Errors
    /// If the system cannot open or read the file.
    #[cfg(windows)]
    pub(crate) fn open(path: &Path) -> std::io::Result<MappedFile> {
        let mut file = std::fs::File::open(path)?;
        let length = usize::try_from(file.metadata()?.len()).map_err(std::io::Error::other)?;
        let mut memory = memmap2::MmapMut::map_anon(length)?;
        std::io::Read::read_exact(&mut file, &mut memory)?;
        memory.make_read_only().map(MappedFile)
    }

    /// The content of the file, which starts on a page boundary.
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}
