//! The envelope of an index file, which can be read without knowing the layout of the compiled filters. A release with
//! a newer layout can therefore recompile an old file from its catalog.
//!
//! All numbers are little-endian.
//!
//! | part | content |
//! |---|---|
//! | header | `SDXINDEX`, format (u32), checksum of the image's head (u32), file length (u64), checksum of the file with a zeroed header (u128) |
//! | image | the compiled filters, see [`image`](super::image) |
//! | catalog | all subscriptions as text, padded to 8 bytes |
//! | trailer | offset and length of the catalog, and the image's layout version (u64 each) |
//!
//! Formats 7 and 11 have no catalog or trailer. Their header is the same, but its checksum is the XXH3-128 of the rest
//! of the file.

use super::error::IndexFormatError;
use super::image::LAYOUT;
use super::mmap::{Access, MappedFile};
use crate::bytes::{Malformed, Read, Reader};
use sardonyx_checksum::checksum;
use std::fs::File;
use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::xxh3_128;

/// The version of the envelope and the catalog. A change to the compiled filters raises [`LAYOUT`] instead.
pub(crate) const FORMAT: u32 = 12;
pub(super) const HEADER_BYTES: usize = 8 + 4 + 4 + 8 + 16;
const MAGIC: &[u8; 8] = b"SDXINDEX";
const TRAILER_BYTES: usize = 3 * 8;

/// An index file in memory whose magic bytes, length and versions have been checked.
#[derive(Debug)]
pub struct IndexFile {
    path: PathBuf,
    map: MappedFile,
    access: Access,
}

impl IndexFile {
    /// Maps or reads a file. With `verify`, also checks the checksum, which reads every byte.
    ///
    /// # Errors
    /// If the file is unreadable, not an index, from a newer release, truncated or damaged.
    pub fn open(path: &Path, access: Access, verify: bool) -> Result<IndexFile, IndexFormatError> {
        let fail = |reason: String| IndexFormatError::new(path, reason);
        let newer = |what: &str, found: u64, known: u64| {
            fail(format!(
                "was written by a newer release of Sardonyx ({what} {found}; version {} reads up to {known}): \
                 upgrade Sardonyx to open it",
                env!("CARGO_PKG_VERSION")
            ))
        };
        let unreadable = |error: io::Error| fail(format!("cannot be opened: {error}"));
        let opened = File::open(path).map_err(unreadable)?;
        if !has_magic(&opened).map_err(unreadable)? {
            return Err(fail("is not a Sardonyx index (its first bytes are not \"SDXINDEX\")".into()));
        }
        let map = MappedFile::new(opened, access).map_err(unreadable)?;
        let file = IndexFile { path: path.to_owned(), map, access };
        let bytes = file.bytes();
        if bytes.len() < HEADER_BYTES {
            return Err(fail(format!("is truncated: {} bytes, less than a header", bytes.len())));
        }
        match file.format() {
            7 | 11..=FORMAT => {}
            format if format > FORMAT => return Err(newer("format", format.into(), FORMAT.into())),
            format => {
                return Err(fail(format!(
                    "has format {format}, which no release of Sardonyx wrote: build it again from its subscriptions, \
                     with `sardonyx index build` or `Broker.save`"
                )));
            }
        }
        let total = u64_at(bytes, 16);
        if total != bytes.len() as u64 {
            return Err(fail(format!("is truncated or extended: {} bytes instead of {total}", bytes.len())));
        }
        if verify {
            file.verify()?;
        }
        if file.layout() > LAYOUT {
            file.verify()?;
            return Err(newer("layout", file.layout(), LAYOUT));
        }
        Ok(file)
    }

    /// Recomputes the checksum of the whole file.
    ///
    /// # Errors
    /// If the result differs from the checksum in the header.
    pub fn verify(&self) -> Result<(), IndexFormatError> {
        let content = &self.bytes()[HEADER_BYTES..];
        let found = if self.format() <= 11 { xxh3_128(content) } else { checksum(&[&[0; HEADER_BYTES], content]) };
        if found == self.content_hash() {
            return Ok(());
        }
        Err(self.damaged(Malformed("its checksum does not match its content")))
    }

    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.map.bytes()
    }

    pub fn format(&self) -> u32 {
        u64_at(self.bytes(), 8) as u32
    }

    /// The layout version of the image. Formats without a trailer imply their layout.
    pub fn layout(&self) -> u64 {
        match self.format() {
            7 => 0,
            11 => 1,
            _ => u64_at(self.bytes(), self.bytes().len() - 8),
        }
    }

    /// The checksum in the header, by which published generations and pins identify the file.
    pub fn content_hash(&self) -> u128 {
        u128::from_le_bytes(self.bytes()[24..HEADER_BYTES].try_into().expect("16 bytes"))
    }

    /// The encoded catalog. Only format 12 and later have one.
    pub fn catalog(&self) -> Read<&[u8]> {
        let (content, trailer) = self.bytes().split_at(self.bytes().len() - TRAILER_BYTES);
        let mut reader = Reader::new(content);
        reader.take(u64_at(trailer, 0) as usize)?;
        reader.take(u64_at(trailer, 8) as usize)
    }

    pub(crate) fn damaged(&self, reason: Malformed) -> IndexFormatError {
        IndexFormatError::damaged(&self.path, reason)
    }

    pub(crate) fn access(&self) -> Access {
        self.access
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// Reads only the first bytes, since a foreign file may be larger than the memory.
fn has_magic(file: &File) -> io::Result<bool> {
    let mut start = Vec::new();
    file.take(MAGIC.len() as u64).read_to_end(&mut start)?;
    Ok(start == MAGIC)
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}

/// Fills in the header at the start of `head`. Returns the content hash, and the padding and trailer that follow the
/// catalog.
pub(super) fn seal(head: &mut [u8], sections: &[u8], catalog: &[u8]) -> (u128, Vec<u8>) {
    let offset = head.len() + sections.len();
    let mut tail = vec![0; catalog.len().next_multiple_of(8) - catalog.len()];
    tail.extend([offset as u64, catalog.len() as u64, LAYOUT].into_iter().flat_map(u64::to_le_bytes));
    let hash = checksum(&[&[0; HEADER_BYTES], &head[HEADER_BYTES..], sections, catalog, &tail]);
    head[..8].copy_from_slice(MAGIC);
    head[8..12].copy_from_slice(&FORMAT.to_le_bytes());
    head[16..24].copy_from_slice(&((offset + catalog.len() + tail.len()) as u64).to_le_bytes());
    head[24..HEADER_BYTES].copy_from_slice(&hash.to_le_bytes());
    (hash, tail)
}

/// Writes a file in place. To replace a file that may be in use, the caller renames the result.
pub(super) fn write(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let mut file = File::create(path)?;
    parts.iter().try_for_each(|part| file.write_all(part))
}
