//! The *image* of a segment: one buffer of flat arrays, identical in memory and in a file.
//!
//! An image consists of the [file header](super::file), a table with the offset and length of each section, and the
//! sections. Numbers are little-endian, and every part is aligned to 8 bytes. A mapped image is used in place, without
//! copying.
//!
//! Readers rely on the section lengths being consistent: one more offset than there are strings, a column for each
//! slot, and so on. A checksum of the *head* (header and table) confirms the lengths at every opening, at almost no
//! cost. The contents of the sections, such as offsets, row numbers and sort orders, are protected only by the checksum
//! of the whole file.

use super::file::{self, HEADER_BYTES, IndexFile, u64_at};
use super::mmap::Access;
use crate::bytes::{Malformed, Read};
use bytemuck::Pod;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

/// The version of the compiled filters. Raise it with every change to sections, cells, normalisation or the choice of
/// access predicates. Files with a lower version are recompiled when they are loaded.
pub const LAYOUT: u64 = 9;
const HEAD_BYTES: usize = HEADER_BYTES + Section::ALL.len() * 16;
const _: () = assert!(HEAD_BYTES.is_multiple_of(8));

macro_rules! sections {
    ($($(#[$meta:meta])* $name:ident),* $(,)?) => {
        /// The arrays of an image. Their order is stored, and users see their names in the `part_*` statistics. An
        /// array of start offsets has one more entry, for the end of the last element.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(usize)]
        pub(crate) enum Section { $($(#[$meta])* $name),* }
        impl Section {
            const ALL: &'static [Section] = &[$(Section::$name),*];
            pub(crate) fn name(self) -> &'static str {
                match self { $(Section::$name => stringify!($name)),* }
            }
        }
    };
}

sections! {
    /// The length of the longest string constant, the Unicode version by which constants were folded, and the number of
    /// written signatures (u64 each).
    Facts,
    /// Name tests: kind, URI and local part as length-prefixed text.
    Symbols,
    /// The distinct string constants, concatenated.
    StringBytes,
    /// The start of each string constant (u32).
    StringOffsets,
    /// The hash table of the string constants.
    StringSlots,
    /// The distinct constants of numeric equalities, ascending (f64).
    Numbers,
    /// The interned syntax tree nodes of all signatures.
    Cells,
    /// The start of each computed value in the next two sections.
    Computed,
    ComputedCells,
    ComputedConstants,
    /// A `SignatureRecord` for each signature, and one that marks the end.
    Signatures,
    /// The constants of each signature, in column-major order (`constants.rs`).
    Columns,
    /// The minimum and maximum of each block of each column (f32, `zones.rs`).
    Zones,
    /// The first subscription or entry of each row (u32). The leading rows that have exactly one are left out, so the
    /// first value is also the number of its row.
    RowSubscriptions,
    /// The subscription of each entry (u32, `alternatives.rs`).
    EntryOrigins,
    /// The subscription ids. This section and the next two are laid out like the string constants.
    IdBytes,
    IdOffsets,
    IdSlots,
    /// The stream number of each subscription (u32, 0 for every stream). Empty if all are 0.
    SubscriptionStreams,
    /// Stream names as length-prefixed text.
    Streams,
    /// The number of each subscription's namespace bindings (u32, 0 for none). Empty if all are 0.
    SubscriptionPrefixes,
    /// The distinct sets of namespace bindings, as length-prefixed text.
    Prefixes,
    /// The first edge of each trie node.
    TrieStarts,
    TrieEdges,
    /// The existence posting of each trie node (u32). `PredicateIndex` describes the sections from here to
    /// `AlwaysRuns`.
    NodePostings,
    NodeFlags,
    Probes,
    PostingRuns,
    Runs,
    Guards,
    /// The encoded guard lists (u32). "Anchor" is an older word for a branch, which the statistics keep.
    Anchors,
    Ranges,
    RangeValues,
    RangeRuns,
    AlwaysRuns,
    /// A `CircuitRecord` for each signature that has a circuit.
    Circuits,
    Gates,
    /// The postings that the gates test, row by row (u32).
    Operands,
    /// The context paths that have groups. `groups.rs` describes the sections from here to `TestConstants`.
    GroupContexts,
    GroupKeys,
    GroupKeyCodes,
    Groups,
    GroupMembers,
    GroupColumns,
    GroupTerms,
    GroupData,
    Subjects,
    SubjectCells,
    SubjectConstants,
    SubjectTests,
    TestConstants,
    /// A file's catalog of subscriptions. It is the last section, and is empty in an image on the heap.
    Attachment,
}

#[derive(Debug)]
enum ImageStorage {
    /// Built by this process. The element type provides the alignment.
    Owned(Vec<u64>),
    File(IndexFile),
}

/// The immutable bytes of a segment, with typed access to each section.
#[derive(Debug)]
pub struct Image {
    storage: ImageStorage,
    /// The offset and length of each section. Every section lies within the storage and is aligned to 8 bytes; the
    /// unsafe code in [`Self::section`] depends on this.
    table: [(usize, usize); Section::ALL.len()],
    byte_count: usize,
}

/// A vector of any plain type, so that the writer can hold all sections without copying them.
trait SectionData: Send + std::fmt::Debug {
    fn bytes(&self) -> &[u8];
}

impl<T: Pod + Send + std::fmt::Debug> SectionData for Vec<T> {
    fn bytes(&self) -> &[u8] {
        bytemuck::cast_slice(self)
    }
}

/// Collects sections in any order, and then lays them out in one buffer. A section that is not added is empty.
#[derive(Debug, Default)]
pub(crate) struct ImageWriter {
    sections: Vec<(Section, Box<dyn SectionData>)>,
}

impl ImageWriter {
    pub(crate) fn add<T: Pod + Send + std::fmt::Debug>(&mut self, section: Section, values: Vec<T>) {
        self.sections.push((section, Box::new(values)));
    }

    pub(crate) fn append(&mut self, other: ImageWriter) {
        self.sections.extend(other.sections);
    }

    pub(crate) fn finish(self) -> Image {
        let mut table = [(HEAD_BYTES, 0); Section::ALL.len()];
        let mut at = HEAD_BYTES;
        for (section, data) in &self.sections {
            let length = data.bytes().len();
            table[*section as usize] = (at, length);
            at += length.next_multiple_of(8);
        }
        let mut words = vec![0u64; at / 8];
        let buffer: &mut [u8] = bytemuck::cast_slice_mut(&mut words);
        for (section, data) in self.sections {
            let (start, length) = table[section as usize];
            buffer[start..start + length].copy_from_slice(data.bytes());
        }
        for (number, (start, length)) in table.iter().enumerate() {
            let offset = HEADER_BYTES + number * 16;
            buffer[offset..offset + 8].copy_from_slice(&(*start as u64).to_le_bytes());
            buffer[offset + 8..offset + 16].copy_from_slice(&(*length as u64).to_le_bytes());
        }
        // The header stays zero until `save`, since an image in memory does not need one.
        Image { storage: ImageStorage::Owned(words), table, byte_count: at }
    }
}

impl Image {
    #[inline(always)]
    fn bytes(&self) -> &[u8] {
        match &self.storage {
            ImageStorage::Owned(words) => bytemuck::cast_slice(words),
            ImageStorage::File(file) => file.bytes(),
        }
    }

    pub fn byte_count(&self) -> usize {
        self.byte_count
    }

    pub(crate) fn is_mapped(&self) -> bool {
        matches!(&self.storage, ImageStorage::File(file) if file.access() == Access::Mapped)
    }

    /// The name and the size in bytes of each section.
    pub fn sizes(&self) -> Vec<(&'static str, usize)> {
        Section::ALL.iter().map(|section| (section.name(), self.table[*section as usize].1)).collect()
    }

    #[inline]
    pub(crate) fn is_empty(&self, section: Section) -> bool {
        self.table[section as usize].1 == 0
    }

    /// Borrows a section as a slice of the type with which it was written.
    #[inline(always)]
    #[allow(unsafe_code)] // each match borrows some thirty sections, and checking them again slows small documents
    pub(crate) fn section<T: Pod>(&self, section: Section) -> &[T] {
        const { assert!(size_of::<T>() > 0 && align_of::<T>() <= 8) };
        let (start, length) = self.table[section as usize];
        // SAFETY: `ImageWriter::finish` and `Image::open` ensure that the section lies within the bytes, at an address
        // that is a multiple of 8. Any bytes are a valid `Pod`.
        unsafe { std::slice::from_raw_parts(self.bytes().as_ptr().add(start).cast(), length / size_of::<T>()) }
    }

    /// Writes the image and a catalog to a file, atomically. Returns the file's content hash.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, path: &Path, catalog: &[u8]) -> std::io::Result<u128> {
        let has_catalog = matches!(self.storage, ImageStorage::File(_));
        let end = if has_catalog { self.table[Section::Attachment as usize].0 } else { self.byte_count };
        let (head, sections) = self.bytes()[..end].split_at(HEAD_BYTES);
        let mut head = head.to_vec();
        let offset = HEADER_BYTES + Section::Attachment as usize * 16;
        head[offset..offset + 8].copy_from_slice(&(end as u64).to_le_bytes());
        head[offset + 8..offset + 16].copy_from_slice(&(catalog.len() as u64).to_le_bytes());
        let (checksum, tail) = file::seal(&mut head, sections, catalog);
        let head_checksum = head_checksum(&head);
        head[12..16].copy_from_slice(&head_checksum);
        file::write(path, &[&head, sections, catalog, &tail])?;
        Ok(checksum)
    }

    /// Validates the head of a file that has the current [`LAYOUT`], and uses the file as an image.
    pub(crate) fn open(file: IndexFile) -> Read<Image> {
        let bytes = file.bytes();
        if bytes.len() < HEAD_BYTES || head_checksum(&bytes[..HEAD_BYTES]) != bytes[12..16] {
            return Err(Malformed("the checksum of its head does not match"));
        }
        let entry = |offset: usize| (u64_at(bytes, offset) as usize, u64_at(bytes, offset + 8) as usize);
        let table = std::array::from_fn(|number| entry(HEADER_BYTES + 16 * number));
        let is_sound = |(start, length): &(usize, usize)| {
            let section = bytes.get(*start..).and_then(|rest| rest.get(..*length));
            section.is_some_and(|section| section.as_ptr().addr().is_multiple_of(8))
        };
        if !table.iter().all(is_sound) {
            return Err(Malformed("a section lies outside the file"));
        }
        let byte_count = bytes.len();
        Ok(Image { storage: ImageStorage::File(file), table, byte_count })
    }
}

/// Reads the Unicode version by which a file's constants were folded and split into words. The file must have the
/// current [`LAYOUT`]. Returns `None` if damage puts the field outside the file.
pub fn unicode_version(file: &IndexFile) -> Option<u64> {
    let at = |offset: usize| Some(u64::from_le_bytes(*file.bytes().get(offset..)?.first_chunk()?));
    at(usize::try_from(at(HEADER_BYTES + Section::Facts as usize * 16)?).ok()?.checked_add(8)?)
}

/// Hashes the head, except for the four bytes that store the result.
fn head_checksum(head: &[u8]) -> [u8; 4] {
    (xxh3_64(&[&head[..12], &head[16..]].concat()) as u32).to_le_bytes()
}
