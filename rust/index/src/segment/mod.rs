//! The stored form of the index: an immutable [`Segment`], and typed views of its arrays.
//!
//! A segment's data lies in one buffer ([`image`]), which is on the heap or in a mapped [`file`](mod@file). This file
//! reads signatures, rows and subscriptions from the buffer, and [`predicates`] reads the postings that lead to the
//! rows. `table` derives the data for columnar evaluation, and `unselective` the data for warnings about slow filters.

pub(crate) mod alternatives;
pub(crate) mod computed;
pub(crate) mod constants;
pub(crate) mod error;
pub mod file;
pub(crate) mod groups;
pub mod image;
pub(crate) mod labels;
pub mod mmap;
pub mod predicates;
pub(crate) mod table;
pub(crate) mod unselective;
pub(crate) mod zones;

use crate::bytes::{Malformed, Read};
use crate::paths::{Edge, Trie};
use crate::pattern::access::access_predicates;
use crate::pattern::conditions::Conjuncts;
use crate::pattern::{Atom, AtomTest, Pattern};
use bytemuck::{Pod, Zeroable};
use computed::ComputedValues;
use constants::{ConstantSlice, EncodedConstant, StoredConstant};
use foldhash::fast::RandomState;
use groups::{Groups, SearcherCache};
use hashbrown::HashMap;
use image::{Image, Section};
use labels::bindings;
use predicates::circuits::Circuits;
use predicates::{PredicateIndex, Strings};
use sardonyx_query::ir::cells::{Cell, ConstantRef, ExprId, Function, Query};
use sardonyx_query::ir::symbols::{NameTest, SymbolTable, Symbols};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use table::{SignatureConstants, TableCache};
use unselective::FormIndex;

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// The stream number of a subscription that reads every stream.
pub const ANY_STREAM: u32 = 0;

/// The stored form of a [`Signature`]. `row`, `column` and `zone` are start offsets, and the next record gives the end
/// of the rows.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct SignatureRecord {
    pub(crate) row: u32,
    pub(crate) column: u32,
    /// The root of the normal form; `source` is the root of the filter as written.
    pub(crate) root: ExprId,
    pub(crate) source: ExprId,
    pub(crate) slots: u32,
    /// [`NO_ZONES`] if the signature has no zones.
    pub(crate) zone: u32,
    /// A position in [`access_predicates`], or [`NO_ACCESS`]. With [`GROUPED`], it is a slot instead.
    pub(crate) access_number: u16,
    /// A combination of [`PLAIN`], [`NARROW`], [`LOOKED_UP`], [`GROUPED`], [`INEXACT_MEMBERS`] and [`SPLIT`].
    pub(crate) flags: u16,
}

/// See [`Signature::plain`].
pub(crate) const PLAIN: u16 = 1;

/// The constants take four bytes each.
pub(crate) const NARROW: u16 = 2;

/// See [`Signature::is_looked_up`].
pub(crate) const LOOKED_UP: u16 = 4;

/// See [`Signature::is_grouped`].
pub(crate) const GROUPED: u16 = 8;

/// See [`Signature::has_inexact_members`].
pub(crate) const INEXACT_MEMBERS: u16 = 16;

/// See [`Signature::is_split`].
pub(crate) const SPLIT: u16 = 32;

/// The signature has no access predicate, so its rows are candidates for every document.
pub(crate) const NO_ACCESS: u16 = 0xFFFF;

pub(crate) const NO_ZONES: u32 = u32::MAX;

/// The expression shared by filters that differ only in their constants.
///
/// Each distinct list of constants is a row, and subscriptions with equal filters share a row. This struct is a decoded
/// handle, valid only for the segment that it came from; [`SegmentView`] reads its expression and constants.
#[derive(Clone, Debug)]
pub struct Signature {
    pub number: u32,
    pub rows: Range<u32>,
    /// The number of constants in each row.
    pub slots: u32,
    /// The position of the access predicate among those that the pattern offers. With `None`, the rows are candidates
    /// for every document. If the signature is grouped, this is the slot of the first constant of its key.
    pub access: Option<u32>,
    /// Whether the index has the [alternatives](Segment::indexed_rows) of the rows in their place.
    pub is_split: bool,
    /// Whether the rows are members of groups, and therefore in no posting.
    pub is_grouped: bool,
    /// Whether the rows are grouped, but have a condition that no column decides.
    pub has_inexact_members: bool,
    /// Whether the normal form only compares paths with constants and uses no positions, so that verification can try a
    /// depth-first search before the evaluator.
    pub plain: bool,
    /// Whether look-ups of constants tell the rows apart. Otherwise, a document that makes one row a candidate makes
    /// all of them candidates.
    pub is_looked_up: bool,
    root: ExprId,
    source: ExprId,
    column: u32,
    is_narrow: bool,
    zone: u32,
}

/// How a circuit decides a candidate at the nodes of its hits, as reported by `explain`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CircuitMode {
    /// The positions of the hits suffice.
    Decides,
    /// Some conditions must also be evaluated at those nodes.
    Evaluates,
}

/// An immutable, self-contained index of some filters: their signatures, constants, paths, postings and ids.
///
/// A segment comes from a [`SegmentBuilder`](crate::SegmentBuilder) or from a mapped file, and threads share it. Only
/// its lazily derived caches ever change; the [population](crate::population) records removals beside it, as
/// tombstones.
///
/// Signatures, rows and subscriptions are numbered from 0, in the same order. A signature therefore has a range of
/// rows, and a range of rows has a range of subscriptions.
#[derive(Debug)]
pub struct Segment {
    /// Unique within this process. Matchers key their caches by it, and merges use it to find their inputs again.
    pub(crate) number: u64,
    image: Image,
    symbols: Symbols,
    streams: Vec<Box<str>>,
    stream_numbers: OnceLock<HashMap<Box<str>, u32, RandomState>>,
    /// The distinct sets of namespace bindings, each encoded as one string (`labels.rs`).
    prefixes: Vec<Box<str>>,
    pub(crate) tables: TableCache,
    pub(crate) searchers: SearcherCache,
    /// Finds signatures by a hash of their expression. Used only for warnings about slow filters.
    forms: OnceLock<FormIndex>,
    has_long_number: OnceLock<bool>,
    /// The entries, sorted by their origins. Used only for warnings and explanations.
    entries_by_origin: OnceLock<Vec<u32>>,
}

impl Segment {
    /// Wraps an image that this process has just built.
    pub(crate) fn new(image: Image) -> Segment {
        Segment::read(image).expect("what was just written can be read")
    }

    /// Decodes the name tests, stream names and namespace bindings of an image. All other sections are used in place.
    pub(crate) fn read(image: Image) -> Read<Segment> {
        let symbols = read_symbols(image.section(Section::Symbols))?;
        let texts = |section| Ok(read_texts(image.section(section))?.into_iter().map(Box::from).collect());
        let (streams, prefixes) = (texts(Section::Streams)?, texts(Section::Prefixes)?);
        Ok(Segment {
            number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
            image,
            symbols,
            streams,
            stream_numbers: OnceLock::new(),
            prefixes,
            tables: TableCache::default(),
            searchers: SearcherCache::default(),
            forms: OnceLock::new(),
            has_long_number: OnceLock::new(),
            entries_by_origin: OnceLock::new(),
        })
    }

    /// Whether any constant is a number of more than 15 digits, or a string that spells one. If none is, the warning
    /// about numbers too long for a double need not read any row. The answer is cached.
    pub fn has_long_number(&self) -> bool {
        // The first byte is not tested, since it may be a sign.
        let is_long = |text: &[u8]| text.len() > 15 && text[1..].iter().all(u8::is_ascii_digit);
        *self.has_long_number.get_or_init(|| {
            let view = self.view();
            let has_long_constant = |signature: Signature| {
                let (values, count) = (view.all_constants(&signature), signature.slots as usize * signature.rows.len());
                (0..count).any(|at| values.get(at).as_number().abs() >= 1e15)
            };
            (0..view.strings.len() as u32).any(|number| is_long(view.strings.bytes_of(number)))
                || (0..view.signature_count()).any(|number| has_long_constant(view.signature(number)))
        })
    }

    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The name tests that the segment's expressions and paths refer to.
    pub fn symbols(&self) -> &Symbols {
        &self.symbols
    }

    /// The stream names. Stream number `n` is at index `n - 1`.
    pub fn streams(&self) -> &[Box<str>] {
        &self.streams
    }

    /// The number of a stream; `None` if no subscription names it.
    pub fn stream_number(&self, name: &str) -> Option<u32> {
        self.stream_numbers.get_or_init(|| self.streams.iter().cloned().zip(1..).collect()).get(name).copied()
    }

    /// Calls `visit` for each subscription in the range that reads `stream` or every stream.
    #[inline]
    pub(crate) fn visit_readers(&self, subscriptions: Range<u32>, stream: u32, mut visit: impl FnMut(u32)) {
        /// Vector instructions rule out this many subscriptions at once.
        const LANES: usize = 32;
        let (all_streams, reads) = (self.image.section(Section::SubscriptionStreams), |subscribed_stream: u32| {
            (subscribed_stream == ANY_STREAM) | (subscribed_stream == stream)
        });
        let Some(streams): Option<&[u32]> = all_streams.get(subscriptions.start as usize..subscriptions.end as usize)
        else {
            return subscriptions.filter(|number| reads(self.stream_of(*number))).for_each(visit);
        };
        for (chunk, first) in streams.chunks(LANES).zip(subscriptions.step_by(LANES)) {
            if chunk.iter().fold(false, |any, subscribed_stream| any | reads(*subscribed_stream)) {
                chunk
                    .iter()
                    .zip(first..)
                    .filter(|(subscribed_stream, _)| reads(**subscribed_stream))
                    .for_each(|(_, subscription)| visit(subscription));
            }
        }
    }

    /// The stream number of a subscription, or [`ANY_STREAM`].
    #[inline]
    pub fn stream_of(&self, subscription: u32) -> u32 {
        self.image
            .section::<u32>(Section::SubscriptionStreams)
            .get(subscription as usize)
            .copied()
            .unwrap_or(ANY_STREAM)
    }

    /// The encoded sets of namespace bindings. Set number `n` is at index `n - 1`.
    pub(crate) fn prefixes(&self) -> &[Box<str>] {
        &self.prefixes
    }

    /// The number of a subscription's set of namespace bindings, or 0 if it has none.
    pub fn prefix_number(&self, subscription: u32) -> u32 {
        let numbers = self.image.section::<u32>(Section::SubscriptionPrefixes);
        numbers.get(subscription as usize).copied().unwrap_or(0)
    }

    /// The namespace bindings of a subscription, as pairs of prefix and URI.
    pub fn prefixes_of(&self, subscription: u32) -> Vec<(&str, &str)> {
        let number = self.prefix_number(subscription).checked_sub(1);
        number.map_or(Vec::new(), |number| bindings(&self.prefixes[number as usize]))
    }

    /// The distinct string constants of all rows.
    #[inline(always)]
    pub fn strings(&self) -> Strings<'_> {
        Strings {
            bytes: self.image.section(Section::StringBytes),
            offsets: self.image.section(Section::StringOffsets),
            slots: self.image.section(Section::StringSlots),
        }
    }

    /// Subscription ids, by subscription number.
    #[inline(always)]
    pub fn ids(&self) -> Strings<'_> {
        Strings {
            bytes: self.image.section(Section::IdBytes),
            offsets: self.image.section(Section::IdOffsets),
            slots: self.image.section(Section::IdSlots),
        }
    }

    #[inline]
    pub fn trie(&self) -> Trie<'_> {
        Trie { starts: self.image.section(Section::TrieStarts), edges: self.image.section::<Edge>(Section::TrieEdges) }
    }

    #[inline(always)]
    pub fn predicates(&self) -> PredicateIndex<'_> {
        PredicateIndex {
            node_postings: self.image.section(Section::NodePostings),
            node_flags: self.image.section(Section::NodeFlags),
            numbers: self.image.section(Section::Numbers),
            probes: self.image.section(Section::Probes),
            posting_runs: self.image.section(Section::PostingRuns),
            runs: self.image.section(Section::Runs),
            guards: self.image.section(Section::Guards),
            guard_lists: self.image.section(Section::Anchors),
            ranges: self.image.section(Section::Ranges),
            range_values: self.image.section(Section::RangeValues),
            range_runs: self.image.section(Section::RangeRuns),
            always_runs: self.image.section(Section::AlwaysRuns),
        }
    }

    #[inline]
    pub(crate) fn circuits(&self) -> Circuits<'_> {
        Circuits {
            records: self.image.section(Section::Circuits),
            gates: self.image.section(Section::Gates),
            operands: self.image.section(Section::Operands),
        }
    }

    #[inline]
    pub(crate) fn has_groups(&self) -> bool {
        !self.image.is_empty(Section::Groups)
    }

    #[inline]
    pub(crate) fn groups(&self) -> Groups<'_> {
        Groups::read(&self.image, &self.searchers)
    }

    /// How the signature's circuit decides candidates, or `None` if there is no circuit.
    pub fn circuit_mode(&self, signature: &Signature) -> Option<CircuitMode> {
        let circuit = self.circuits().of(signature.number)?;
        Some(if circuit.evaluates() { CircuitMode::Evaluates } else { CircuitMode::Decides })
    }

    pub(crate) fn computed(&self) -> ComputedValues<'_> {
        ComputedValues::read(&self.image)
    }

    /// The number of written rows that are candidates for every document, as a whole or by an alternative.
    pub fn always_row_count(&self) -> u32 {
        let view = self.view();
        let posted = self.predicates().always_runs.iter().flat_map(|run| run.rows());
        let mut written_count = 0;
        let mut split_rows: Vec<u32> = Vec::new();
        let groups = self.groups();
        for row in posted.chain(groups.always_rows()) {
            if row < view.row_count() {
                written_count += 1;
            } else {
                split_rows.extend(view.subscriptions_of(row).map(|entry| view.row_of(self.origins().of(entry))));
            }
        }
        split_rows.sort_unstable();
        split_rows.dedup();
        written_count + split_rows.len() as u32
    }

    #[inline(always)]
    pub fn view(&self) -> SegmentView<'_> {
        let facts: &[u64] = self.image.section(Section::Facts);
        let row_subscriptions: &[u32] = self.image.section(Section::RowSubscriptions);
        SegmentView {
            strings: self.strings(),
            records: self.image.section(Section::Signatures),
            cells: self.image.section(Section::Cells),
            columns: self.image.section(Section::Columns),
            zones: self.image.section(Section::Zones),
            tables: &self.tables,
            row_subscriptions,
            first_shared_row: row_subscriptions.first().copied().unwrap_or(u32::MAX),
            longest_string: facts[0] as usize,
            written_signatures: facts[2] as u32,
        }
    }
}

/// The filter of one subscription, copied out of its segment.
#[derive(Clone, Debug)]
pub struct Filter<'a> {
    pub row: u32,
    pub signature: Signature,
    cells: Vec<Cell>,
    root: ExprId,
    /// The row's constants, by slot.
    pub constants: Vec<ConstantRef<'a>>,
}

impl Filter<'_> {
    /// The expression as written, like [`SegmentView::source`]. It is not the normal form.
    pub fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.root }
    }
}

/// From so many terms on, a search is evaluated as it is written.
const MANY_TERMS: u32 = 16;

/// Reads the signatures, rows and constants of a segment. The view resolves the image's sections once, so keep it for
/// the duration of a loop.
#[derive(Clone, Copy, Debug)]
pub struct SegmentView<'a> {
    strings: Strings<'a>,
    records: &'a [SignatureRecord],
    cells: &'a [Cell],
    columns: &'a [u64],
    zones: &'a [f32],
    pub(crate) tables: &'a TableCache,
    /// The first subscription of each row, from `first_shared_row` on.
    row_subscriptions: &'a [u32],
    /// Up to this row, row numbers and subscription numbers coincide.
    first_shared_row: u32,
    longest_string: usize,
    written_signatures: u32,
}

impl<'a> SegmentView<'a> {
    #[inline]
    pub fn string(&self, number: u32) -> &'a str {
        self.strings.get(number)
    }

    #[inline]
    pub(crate) fn strings(&self) -> Strings<'a> {
        self.strings
    }

    /// The number of the string constant that equals `value`. A value longer than every constant is not even hashed.
    #[inline]
    pub fn find_string(&self, value: &str) -> Option<u32> {
        if self.may_be_string(value) { self.strings.find(value) } else { None }
    }

    /// The length in bytes of the longest string constant.
    #[inline]
    pub(crate) fn longest_string(&self) -> usize {
        self.longest_string
    }

    /// Whether `value` is short enough to equal a string constant.
    #[inline]
    pub(crate) fn may_be_string(&self, value: &str) -> bool {
        value.len() <= self.longest_string
    }

    /// The number of rows that hold written filters.
    pub fn row_count(&self) -> u32 {
        self.records[self.written_signatures as usize].row
    }

    /// The number of rows, including the alternatives.
    pub(crate) fn all_row_count(&self) -> u32 {
        self.records[self.records.len() - 1].row
    }

    #[inline]
    pub fn subscriptions_of(&self, row: u32) -> Range<u32> {
        self.subscriptions_of_rows(row..row + 1)
    }

    #[inline]
    pub(crate) fn subscriptions_of_rows(&self, rows: Range<u32>) -> Range<u32> {
        if rows.end <= self.first_shared_row {
            return rows;
        }
        let first_of = |row: u32| {
            row.checked_sub(self.first_shared_row).map_or(row, |position| self.row_subscriptions[position as usize])
        };
        first_of(rows.start)..first_of(rows.end)
    }

    #[inline]
    pub fn row_of(&self, subscription: u32) -> u32 {
        if subscription <= self.first_shared_row {
            return subscription;
        }
        self.first_shared_row + (self.row_subscriptions.partition_point(|start| *start <= subscription) - 1) as u32
    }

    /// The number of signatures that hold written filters. The signatures of alternatives have higher numbers.
    pub fn signature_count(&self) -> u32 {
        self.written_signatures
    }

    /// The number of signatures, including the signatures of alternatives.
    pub(crate) fn all_signature_count(&self) -> u32 {
        self.records.len() as u32 - 1
    }

    /// The signatures that the index searches: the written signatures that are not split, and the signatures of
    /// alternatives.
    pub fn indexed_signatures(&self) -> impl Iterator<Item = Signature> + use<'a> {
        let view = *self;
        (0..self.all_signature_count())
            .map(move |number| view.signature(number))
            .filter(|signature| !signature.is_split)
    }

    #[inline]
    pub fn signature(&self, number: u32) -> Signature {
        let (record, next) = (&self.records[number as usize], &self.records[number as usize + 1]);
        Signature {
            number,
            rows: record.row..next.row,
            slots: record.slots,
            access: (record.access_number != NO_ACCESS).then_some(u32::from(record.access_number)),
            is_split: record.flags & SPLIT != 0,
            is_grouped: record.flags & GROUPED != 0,
            has_inexact_members: record.flags & INEXACT_MEMBERS != 0,
            plain: record.flags & PLAIN != 0,
            is_looked_up: record.flags & LOOKED_UP != 0,
            root: record.root,
            source: record.source,
            column: record.column,
            is_narrow: record.flags & NARROW != 0,
            zone: record.zone,
        }
    }

    pub fn signature_of(&self, row: u32) -> Signature {
        self.signature((self.records.partition_point(|record| record.row <= row) - 1) as u32)
    }

    /// The cells of all signatures.
    pub(crate) fn cells(&self) -> &'a [Cell] {
        self.cells
    }

    /// The expression as written. Its `cells` are those of the whole segment.
    #[inline]
    pub fn source(&self, signature: &Signature) -> Query<'a> {
        Query { cells: self.cells, root: signature.source }
    }

    /// The expression in normal form. Its `cells` are those of the whole segment.
    #[inline]
    pub fn query(&self, signature: &Signature) -> Query<'a> {
        Query { cells: self.cells, root: signature.root }
    }

    /// Derives the signature's pattern again, since patterns are not stored. `constants` may come from any of its rows.
    pub fn pattern(&self, signature: &Signature, constants: &[ConstantRef<'_>]) -> Pattern {
        Pattern::new(&self.query(signature), constants)
    }

    /// The atoms of the signature's access predicate, given its pattern. Empty if it has no access predicate.
    pub fn access<'p>(&self, signature: &Signature, pattern: &'p Pattern) -> impl Iterator<Item = &'p Atom> + use<'p> {
        let mut offered = access_predicates(pattern).into_iter();
        let access = signature.access.and_then(|number| match signature.is_grouped {
            true => offered.find(|access| access.atoms.iter().any(|atom| atom.test.slots().contains(&number))),
            false => offered.nth(number as usize),
        });
        access.into_iter().flat_map(|access| access.atoms)
    }

    /// Prints the atoms under which the row with these constants is found. A grouped row without a key is found by its
    /// context path.
    fn access_texts(&self, signature: &Signature, constants: &[ConstantRef<'_>], symbols: &Symbols) -> Vec<String> {
        let query = self.query(signature);
        let mut atoms: Vec<Atom> = self.access(signature, &self.pattern(signature, constants)).cloned().collect();
        if atoms.is_empty() && signature.is_grouped {
            let path = Some(Conjuncts::of(&query).context).filter(|path| !path.edges.is_empty());
            atoms.extend(path.map(|path| Atom { path, value: None, test: AtomTest::Exists }));
        }
        atoms.iter().map(|atom| atom.text(query, symbols, constants)).collect()
    }

    /// All constants of a signature, column by column.
    #[inline]
    fn all_constants(&self, signature: &Signature) -> ConstantSlice<'a> {
        let count = signature.slots as usize * signature.rows.len();
        ConstantSlice::read(&self.columns[signature.column as usize..], signature.is_narrow, count)
    }

    /// The stored data that the signature's [table](Self::table) refers to.
    #[inline]
    pub(crate) fn table_constants(&self, signature: &Signature) -> SignatureConstants<'a> {
        SignatureConstants {
            query: self.query(signature),
            strings: self.strings,
            rows: signature.rows.len(),
            slots: signature.slots,
            values: self.all_constants(signature),
            zones: self.zones.get(signature.zone as usize..),
        }
    }

    /// A constant in its stored encoding, in which a string is a number.
    #[inline]
    pub fn value(&self, signature: &Signature, row: u32, slot: u32) -> StoredConstant {
        let at = slot as usize * signature.rows.len() + (row - signature.rows.start) as usize;
        self.all_constants(signature).get(at)
    }

    /// A decoded constant.
    #[inline]
    pub fn constant(&self, signature: &Signature, row: u32, slot: u32) -> ConstantRef<'a> {
        self.decode(self.value(signature, row, slot))
    }

    #[inline]
    pub(crate) fn decode(&self, value: StoredConstant) -> ConstantRef<'a> {
        match value.as_string() {
            Some(string) => ConstantRef::String(self.strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        }
    }

    /// Replaces the content of `into` with the constants of a row, in slot order.
    pub fn constants(&self, signature: &Signature, row: u32, into: &mut Vec<ConstantRef<'a>>) {
        into.clear();
        into.extend((0..signature.slots).map(|slot| self.constant(signature, row, slot)));
    }

    /// The filter of a subscription, with all constants of its row.
    pub fn filter(&self, subscription: u32) -> Filter<'a> {
        let mut filter = self.written(self.row_of(subscription));
        self.constants(&filter.signature, filter.row, &mut filter.constants);
        filter
    }

    /// The filter of a row, without the further constants of its normal form.
    pub fn written(&self, row: u32) -> Filter<'a> {
        let signature = self.signature_of(row);
        let mut cells = Vec::new();
        let root = self.source(&signature).extract(&mut cells);
        let slots = cells.iter().filter_map(|cell| cell.slot()).max().map_or(0, |last| last + 1);
        let constants = (0..slots).map(|slot| self.constant(&signature, row, slot)).collect();
        Filter { row, signature, cells, root, constants }
    }

    /// The expression that is cheaper to evaluate, and how many constants it has. The normal form repeats the subject
    /// of a search for each of its terms, while the search itself reads the text once.
    pub(crate) fn cheaper_form(&self, signature: &Signature) -> (Query<'a>, u32) {
        if signature.slots >= MANY_TERMS && signature.root != signature.source && !signature.plain {
            let source = self.source(signature);
            let mut open = smallvec::SmallVec::<u32, 32>::from_iter([source.root]);
            let mut slots = 0;
            let mut searches = false;
            while let Some(id) = open.pop().filter(|_| signature.slots - slots >= MANY_TERMS) {
                let cell = source.cells[id as usize];
                slots = slots.max(cell.slot().map_or(0, |slot| slot + 1));
                searches |= source.call(id) == Some(Function::Search);
                cell.map_references(|reference| {
                    open.push(reference);
                    reference
                });
            }
            if searches && signature.slots - slots >= MANY_TERMS {
                return (source, slots);
            }
        }
        (self.query(signature), signature.slots)
    }
}

/// Concatenates strings, each preceded by its length as a `u32`.
pub(crate) fn write_texts<'a>(texts: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for text in texts {
        bytes.extend_from_slice(&(text.len() as u32).to_le_bytes());
        bytes.extend_from_slice(text.as_bytes());
    }
    bytes
}

fn read_texts(mut bytes: &[u8]) -> Read<Vec<&str>> {
    let mut texts = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk::<4>() {
        let (text, rest) =
            rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or(Malformed("a name is cut off"))?;
        texts.push(std::str::from_utf8(text).map_err(|_| Malformed("a name is not UTF-8"))?);
        bytes = rest;
    }
    Ok(texts)
}

/// Encodes each name test as three strings: kind, URI and local name.
pub(crate) fn write_symbols(symbols: &Symbols) -> Vec<u8> {
    let texts: Vec<String> = (0..symbols.len() as u32)
        .flat_map(|symbol| {
            let test = symbols.resolve(symbol);
            let (uri, local) = sardonyx_query::ir::symbols::parts(test);
            [test.kind().to_string(), uri.to_owned(), local.to_owned()]
        })
        .collect();
    write_texts(texts.iter().map(String::as_str))
}

fn read_symbols(bytes: &[u8]) -> Read<Symbols> {
    let mut symbols = Symbols::default();
    for fields in read_texts(bytes)?.as_chunks::<3>().0 {
        symbols.intern(match fields[0] {
            "0" => NameTest::Expanded(fields[1], fields[2]),
            "1" => NameTest::Local(fields[2]),
            _ => NameTest::Namespace(fields[1]),
        });
    }
    Ok(symbols)
}
