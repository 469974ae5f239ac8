//! The image of a segment: one buffer of flat arrays, the same in memory and in a file.
//!
//! Layout (little-endian, every part on an 8-byte border): the header of a [`file`], with the checksum of the head (see
//! below) in it, then the table with offset and length of each section, then the sections. An index opened from a file is
//! used in place; nothing is copied.
//!
//! Who reads an image relies on how the lengths of its sections hang together: as many starts as strings and one more, a
//! column for each slot, a posting for each node, and so on. They are written so, and the checksum of the head, which is
//! header and table, tells at every opening and in no time that they are as written. What is *in* the sections (offsets
//! into other sections, numbers of rows, nodes, cells and postings, their order) only the checksum of all bytes covers.

use super::bytes::{Malformed, Read};
use super::file::{self, HEADER_BYTES, IndexFile, word};
use bytemuck::Pod;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

/// Version of the compiled filters. Raise it with every change to sections, cells, normalisation or the choice of access
/// predicates: files with a lower one are compiled again when they are loaded.
pub const LAYOUT: u64 = 6;
const HEAD_BYTES: usize = HEADER_BYTES + Section::ALL.len() * 16;
const _: () = assert!(HEAD_BYTES.is_multiple_of(8));

macro_rules! sections {
    ($($(#[$meta:meta])* $name:ident),* $(,)?) => {
        /// The parts of an image.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(usize)]
        pub enum Section { $($(#[$meta])* $name),* }
        impl Section {
            const ALL: &'static [Section] = &[$(Section::$name),*];
            /// Name for listings.
            pub fn name(self) -> &'static str {
                match self { $(Section::$name => stringify!($name)),* }
            }
        }
    };
}

sections! {
    /// Numbers about the whole segment: the length of the longest string constant, and the version of Unicode by which
    /// constants were folded (u64).
    Facts,
    /// Name tests: kind, URI and local part as length-prefixed text.
    Symbols,
    /// Bytes of the distinct string constants.
    StringBytes,
    /// Where each string constant starts (u32), one more at the end.
    StringOffsets,
    /// Hash slots of the string constants.
    StringSlots,
    /// The distinct number constants of equality probes, ascending (f64).
    Numbers,
    /// The distinct cells of all signatures.
    Cells,
    /// Values that are computed for all subscriptions: where cells and constants of each start, one more at the end.
    Computed,
    /// Their cells.
    ComputedCells,
    /// Their constants.
    ComputedConstants,
    /// Signature records, one more at the end.
    Signatures,
    /// Constants, column by column within a signature (see `columns`).
    Columns,
    /// Least and greatest constants of the blocks of rows, column by column (f32, see `zones`).
    Zones,
    /// First subscription of each row (u32), one more at the end.
    RowSubscriptions,
    /// Bytes of the subscription ids.
    IdBytes,
    /// Where each id starts (u32), one more at the end.
    IdOffsets,
    /// Hash slots of the ids.
    IdSlots,
    /// Stream of each subscription (u32, 0 for every stream); empty if none names one.
    SubscriptionStreams,
    /// Stream names as length-prefixed text.
    Streams,
    /// Prefixes that each subscription was written with (u32, 0 for none); empty if none has any.
    SubscriptionPrefixes,
    /// Such prefixes with their namespaces as length-prefixed text.
    Prefixes,
    /// Edges of the path trie: starts.
    TrieStarts,
    /// Edges of the path trie: labels.
    TrieEdges,
    /// Posting of each trie node's existence (u32).
    NodePostings,
    /// What is probed at each trie node (u8 flags).
    NodeFlags,
    /// Probe keys, ascending (u64): kind, constant, trie node.
    Probes,
    /// Runs of each posting (u32), one more at the end.
    PostingRuns,
    /// Runs of rows.
    Runs,
    /// What guards runs: first postings, and where further ones are.
    Guards,
    /// Further guards, anchors and joins of runs, behind the numbers of them (u32).
    Anchors,
    /// Ranges: trie node, operator, entries.
    Ranges,
    /// Constants of the range entries, ascending within a range (f64).
    RangeValues,
    /// Rows of the range entries.
    RangeRuns,
    /// Runs that every document has to be checked against.
    AlwaysRuns,
    /// The signatures that have circuits, and where their gates and operands are.
    Circuits,
    /// The gates of the circuits.
    Gates,
    /// The postings that the gates ask for, row by row (u32).
    Operands,
    /// A file's catalog of subscriptions; the last section, empty in memory.
    Attachment,
}

/// Where the bytes are.
#[derive(Debug)]
enum Storage {
    /// Built here; u64 for alignment.
    Owned(Vec<u64>),
    /// A memory-mapped file.
    Mapped(IndexFile),
}

/// An image, readable section by section.
#[derive(Debug)]
pub struct Image {
    storage: Storage,
    /// Offset and length of each section, which lies within the storage and begins on an 8-byte border.
    table: [(usize, usize); Section::ALL.len()],
    byte_count: usize,
}

/// Values of one section, whatever they are.
trait Part: Send + std::fmt::Debug {
    fn bytes(&self) -> &[u8];
}

impl<T: Pod + Send + std::fmt::Debug> Part for Vec<T> {
    fn bytes(&self) -> &[u8] {
        bytemuck::cast_slice(self)
    }
}

/// Collects sections and lays them out.
#[derive(Debug, Default)]
pub struct ImageWriter {
    parts: Vec<(Section, Box<dyn Part>)>,
}

impl ImageWriter {
    /// Adds a section.
    pub fn add<T: Pod + Send + std::fmt::Debug>(&mut self, section: Section, values: Vec<T>) {
        self.parts.push((section, Box::new(values)));
    }

    /// Adds the sections of another writer.
    pub fn append(&mut self, other: ImageWriter) {
        self.parts.extend(other.parts);
    }

    /// Lays everything out.
    pub fn finish(self) -> Image {
        let mut table = [(HEAD_BYTES, 0); Section::ALL.len()];
        let mut at = HEAD_BYTES;
        for (section, part) in &self.parts {
            let length = part.bytes().len();
            table[*section as usize] = (at, length);
            at += length.next_multiple_of(8);
        }
        let mut words = vec![0u64; at / 8];
        let buffer: &mut [u8] = bytemuck::cast_slice_mut(&mut words);
        for (section, part) in self.parts {
            let (start, length) = table[section as usize];
            buffer[start..start + length].copy_from_slice(part.bytes());
        }
        for (number, (start, length)) in table.iter().enumerate() {
            let place = HEADER_BYTES + number * 16;
            buffer[place..place + 8].copy_from_slice(&(*start as u64).to_le_bytes());
            buffer[place + 8..place + 16].copy_from_slice(&(*length as u64).to_le_bytes());
        }
        // The header is written with the file: an image that stays in memory needs none.
        Image { storage: Storage::Owned(words), table, byte_count: at }
    }
}

impl Image {
    #[inline(always)]
    fn bytes(&self) -> &[u8] {
        match &self.storage {
            Storage::Owned(words) => bytemuck::cast_slice(words),
            Storage::Mapped(file) => file.bytes(),
        }
    }

    /// Size in bytes.
    pub fn byte_count(&self) -> usize {
        self.byte_count
    }

    /// Whether the bytes are a memory-mapped file.
    pub fn is_mapped(&self) -> bool {
        matches!(self.storage, Storage::Mapped(_))
    }

    /// Name and size in bytes of each section.
    pub fn sizes(&self) -> Vec<(&'static str, usize)> {
        Section::ALL.iter().map(|section| (section.name(), self.table[*section as usize].1)).collect()
    }

    /// A section as values.
    #[inline(always)]
    #[allow(unsafe_code)] // each match takes some thirty sections, and checking them again slows small documents
    pub fn section<T: Pod>(&self, section: Section) -> &[T] {
        const { assert!(size_of::<T>() > 0 && align_of::<T>() <= 8) };
        let (start, length) = self.table[section as usize];
        // SAFETY: `ImageWriter::finish` and `Image::open` see to it that the section lies within the bytes, at an
        // address that is a multiple of 8. Any bytes are a valid `Pod`.
        unsafe { std::slice::from_raw_parts(self.bytes().as_ptr().add(start).cast(), length / size_of::<T>()) }
    }

    /// Writes the image and a catalog to a file, atomically. Returns the checksum of the file's content.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn save(&self, path: &Path, catalog: &[u8]) -> std::io::Result<u128> {
        let end = if self.is_mapped() { self.table[Section::Attachment as usize].0 } else { self.byte_count };
        let (head, sections) = self.bytes()[..end].split_at(HEAD_BYTES);
        let mut head = head.to_vec();
        let place = HEADER_BYTES + Section::Attachment as usize * 16;
        head[place..place + 8].copy_from_slice(&(end as u64).to_le_bytes());
        head[place + 8..place + 16].copy_from_slice(&(catalog.len() as u64).to_le_bytes());
        let (checksum, tail) = file::seal(&mut head, sections, catalog);
        let head_checksum = head_checksum(&head);
        head[12..16].copy_from_slice(&head_checksum);
        file::write(path, &[&head, sections, catalog, &tail])?;
        Ok(checksum)
    }

    /// The image of a file that has the current [`LAYOUT`].
    pub(super) fn open(file: IndexFile) -> Read<Image> {
        let bytes = file.bytes();
        if bytes.len() < HEAD_BYTES || head_checksum(&bytes[..HEAD_BYTES]) != bytes[12..16] {
            return Err(Malformed("the checksum of its head does not match"));
        }
        let entry = |place: usize| (word(bytes, place) as usize, word(bytes, place + 8) as usize);
        let table = std::array::from_fn(|number| entry(HEADER_BYTES + 16 * number));
        let is_sound = |(start, length): &(usize, usize)| {
            let section = bytes.get(*start..).and_then(|rest| rest.get(..*length));
            section.is_some_and(|section| section.as_ptr().addr().is_multiple_of(8))
        };
        if !table.iter().all(is_sound) {
            return Err(Malformed("a section lies outside the file"));
        }
        let byte_count = bytes.len();
        Ok(Image { storage: Storage::Mapped(file), table, byte_count })
    }
}

/// The version of Unicode by which the constants of a file with the current [`LAYOUT`] were folded and split into words;
/// none if the file is damaged there.
pub fn unicode_version(file: &IndexFile) -> Option<u64> {
    let at = |place: usize| Some(u64::from_le_bytes(*file.bytes().get(place..)?.first_chunk()?));
    at(usize::try_from(at(HEADER_BYTES + Section::Facts as usize * 16)?).ok()?.checked_add(8)?)
}

/// The checksum of a head, which has its place in it.
fn head_checksum(head: &[u8]) -> [u8; 4] {
    (xxh3_64(&[&head[..12], &head[16..]].concat()) as u32).to_le_bytes()
}
