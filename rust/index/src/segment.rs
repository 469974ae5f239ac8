//! A segment: one immutable part of a population, read from its image in place.

use super::access::accesses;
use super::bytes::{Malformed, Read};
use super::columns::{Comparand, Comparands, Value};
use super::computed::Computed;
use super::image::{Image, Section};
use super::labels::bindings;
use super::table::{Constants, Tables};
use crate::paths::{Edge, Trie};
use crate::pattern::{Atom, Pattern};
use crate::predicates::circuits::Circuits;
use crate::predicates::{PredicateIndex, Strings};
use crate::unselective::Forms;
use bytemuck::{Pod, Zeroable};
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Cell, ConstantRef, ExprId, Query};
use sardonyx_query::ir::symbols::{NameTest, SymbolTable, Symbols};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// The stream number of a subscription that takes documents of every stream.
pub const ANY_STREAM: u32 = 0;

/// A signature as stored; the next record ends what this one starts.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub struct SignatureRecord {
    pub(super) row: u32,
    pub(super) column: u32,
    /// The roots of the normal form and of the filter as it is written.
    pub(super) root: ExprId,
    pub(super) source: ExprId,
    pub(super) slots: u32,
    /// Where its zones start, or [`NO_ZONES`].
    pub(super) zone: u32,
    /// Which of the offered accesses is used, or [`NO_ACCESS`].
    pub(super) choice: u16,
    /// [`PLAIN`], [`HALVES`] and [`LOOKED_UP`].
    pub(super) marks: u16,
}

/// See [`is_plain`](sardonyx_query::ir::semantics::is_plain).
pub(super) const PLAIN: u16 = 1;

/// All constants fit in half the bytes.
pub(super) const HALVES: u16 = 2;

/// See [`Signature::is_looked_up`].
pub(super) const LOOKED_UP: u16 = 4;

/// No access is used: every document is checked.
pub(super) const NO_ACCESS: u16 = 0xFFFF;

/// There are no zones.
pub(super) const NO_ZONES: u32 = u32::MAX;

/// What the filters that differ only in constants have in common.
///
/// Each distinct set of constants is a *row* of the signature. Subscriptions with the same filter share a row.
#[derive(Clone, Debug)]
pub struct Signature {
    /// Its number.
    pub number: u32,
    /// Its rows.
    pub rows: Range<u32>,
    /// Number of constants per row.
    pub slots: u32,
    /// Which of the offered accesses leads to its rows; `None`: none, every document is checked.
    pub access: Option<u32>,
    /// Whether the normal form can be verified node by node.
    pub plain: bool,
    /// Whether its rows are found by their constants; else a document that leads to one leads to all.
    pub is_looked_up: bool,
    root: ExprId,
    source: ExprId,
    column: u32,
    are_halves: bool,
    zone: u32,
}

/// How a candidate is judged at the nodes where its conditions were found, instead of in the whole document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locating {
    /// Where they were found decides.
    Decides,
    /// Its other conditions are evaluated there.
    Evaluates,
}

/// An immutable index of some filters: their signatures, constants, paths, postings and ids.
///
/// A [`SegmentBuilder`](crate::SegmentBuilder) makes it, or it is mapped from a file. A [population](crate::population)
/// consists of a few segments, and notes beside them which of their subscriptions were removed.
#[derive(Debug)]
pub struct Segment {
    pub(super) number: u64,
    image: Image,
    symbols: Symbols,
    streams: Vec<Box<str>>,
    /// The numbers of the streams by name, made when first needed.
    stream_numbers: OnceLock<HashMap<Box<str>, u32, RandomState>>,
    prefixes: Vec<Box<str>>,
    pub(super) tables: Tables,
    /// For warnings, made when first needed.
    pub(super) forms: OnceLock<Forms>,
    has_long_number: OnceLock<bool>,
}

impl Segment {
    /// Reads the small parts of an image.
    pub(super) fn new(image: Image) -> Segment {
        Segment::read(image).expect("what was just written can be read")
    }

    pub(super) fn read(image: Image) -> Read<Segment> {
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
            tables: Tables::default(),
            forms: OnceLock::new(),
            has_long_number: OnceLock::new(),
        })
    }

    /// Whether any constant is a number of more than 15 digits, or the text of one. It is found when first needed.
    pub fn has_long_number(&self) -> bool {
        let is_long = |text: &[u8]| text.len() > 15 && text[1..].iter().all(u8::is_ascii_digit);
        *self.has_long_number.get_or_init(|| {
            let view = self.view();
            let has_one = |signature: Signature| {
                let (values, count) = (view.all_constants(&signature), signature.slots as usize * signature.rows.len());
                (0..count).any(|at| values.get(at).as_number().abs() >= 1e15)
            };
            (0..view.strings.len() as u32).any(|number| is_long(view.strings.bytes_of(number)))
                || (0..view.signature_count()).any(|number| has_one(view.signature(number)))
        })
    }

    /// The image.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The name tests of the population.
    pub fn symbols(&self) -> &Symbols {
        &self.symbols
    }

    /// Names of the streams that subscriptions name; number 1 is the first.
    pub fn streams(&self) -> &[Box<str>] {
        &self.streams
    }

    /// The number of a stream; `None` if no subscription names it.
    pub fn stream_number(&self, name: &str) -> Option<u32> {
        self.stream_numbers.get_or_init(|| self.streams.iter().cloned().zip(1..).collect()).get(name).copied()
    }

    /// Visits those of some subscriptions that read a stream, or every stream.
    #[inline]
    pub(crate) fn visit_readers(&self, subscriptions: Range<u32>, stream: u32, mut visit: impl FnMut(u32)) {
        /// So many are ruled out at once, by vector instructions.
        const LANES: usize = 32;
        let (all, reads) =
            (self.image.section(Section::SubscriptionStreams), |own: u32| (own == ANY_STREAM) | (own == stream));
        let Some(streams): Option<&[u32]> = all.get(subscriptions.start as usize..subscriptions.end as usize) else {
            return subscriptions.filter(|own| reads(self.stream_of(*own))).for_each(visit);
        };
        for (chunk, first) in streams.chunks(LANES).zip(subscriptions.step_by(LANES)) {
            if chunk.iter().fold(false, |any, own| any | reads(*own)) {
                chunk
                    .iter()
                    .zip(first..)
                    .filter(|(own, _)| reads(**own))
                    .for_each(|(_, subscription)| visit(subscription));
            }
        }
    }

    /// Stream number of a subscription.
    #[inline]
    pub fn stream_of(&self, subscription: u32) -> u32 {
        self.image
            .section::<u32>(Section::SubscriptionStreams)
            .get(subscription as usize)
            .copied()
            .unwrap_or(ANY_STREAM)
    }

    /// The prefixes that subscriptions were written with, as the builder has them; number 1 is the first.
    pub(super) fn prefixes(&self) -> &[Box<str>] {
        &self.prefixes
    }

    /// The number of the prefixes that a subscription was written with; 0 for none.
    pub fn prefix_number(&self, subscription: u32) -> u32 {
        let numbers = self.image.section::<u32>(Section::SubscriptionPrefixes);
        numbers.get(subscription as usize).copied().unwrap_or(0)
    }

    /// The prefixes that a subscription was written with, and their namespaces.
    pub fn prefixes_of(&self, subscription: u32) -> Vec<(&str, &str)> {
        let number = self.prefix_number(subscription).checked_sub(1);
        number.map_or(Vec::new(), |number| bindings(&self.prefixes[number as usize]))
    }

    /// String constants.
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

    /// The path automaton.
    #[inline]
    pub fn trie(&self) -> Trie<'_> {
        Trie { starts: self.image.section(Section::TrieStarts), edges: self.image.section::<Edge>(Section::TrieEdges) }
    }

    /// The predicate index.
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
            anchors: self.image.section(Section::Anchors),
            ranges: self.image.section(Section::Ranges),
            range_values: self.image.section(Section::RangeValues),
            range_runs: self.image.section(Section::RangeRuns),
            always_runs: self.image.section(Section::AlwaysRuns),
        }
    }

    /// The circuits of its signatures.
    #[inline]
    pub(crate) fn circuits(&self) -> Circuits<'_> {
        Circuits {
            records: self.image.section(Section::Circuits),
            gates: self.image.section(Section::Gates),
            operands: self.image.section(Section::Operands),
        }
    }

    /// What the circuit of a signature does with its candidates, if it has one.
    pub fn locating(&self, signature: &Signature) -> Option<Locating> {
        let circuit = self.circuits().of(signature.number)?;
        Some(if circuit.evaluates() { Locating::Evaluates } else { Locating::Decides })
    }

    /// The values that are computed for all subscriptions.
    pub fn computed(&self) -> Computed<'_> {
        Computed::read(&self.image)
    }

    /// Number of rows without access predicate: every document is checked against them.
    pub fn always_row_count(&self) -> u32 {
        self.predicates().always_runs.iter().map(|run| run.rows().len() as u32).sum()
    }

    /// The parts that matching reads, looked up once.
    #[inline(always)]
    pub fn view(&self) -> View<'_> {
        let row_subscriptions: &[u32] = self.image.section(Section::RowSubscriptions);
        View {
            strings: self.strings(),
            records: self.image.section(Section::Signatures),
            cells: self.image.section(Section::Cells),
            columns: self.image.section(Section::Columns),
            zones: self.image.section(Section::Zones),
            tables: &self.tables,
            row_subscriptions,
            // No row is without subscriptions.
            one_each: row_subscriptions.len() == self.ids().len() + 1,
            longest_string: self.image.section::<u64>(Section::Facts)[0] as usize,
        }
    }
}

/// The expression of one subscription.
#[derive(Clone, Debug)]
pub struct Filter<'a> {
    /// Its row.
    pub row: u32,
    /// The row's signature.
    pub signature: Signature,
    /// Its expression, see [`Self::query`].
    cells: Vec<Cell>,
    root: ExprId,
    /// The row's constants, by slot.
    pub constants: Vec<ConstantRef<'a>>,
}

impl Filter<'_> {
    /// The expression as it is written.
    pub fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.root }
    }
}

/// The tables of a segment, borrowed.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    strings: Strings<'a>,
    records: &'a [SignatureRecord],
    cells: &'a [Cell],
    columns: &'a [u64],
    zones: &'a [f32],
    pub(super) tables: &'a Tables,
    row_subscriptions: &'a [u32],
    /// Whether each row has one subscription, which then has its number.
    one_each: bool,
    longest_string: usize,
}

impl<'a> View<'a> {
    /// A string constant.
    #[inline]
    pub fn string(&self, number: u32) -> &'a str {
        self.strings.get(number)
    }

    /// The number of a string constant; values longer than all constants are not even hashed.
    #[inline]
    pub fn find_string(&self, value: &str) -> Option<u32> {
        if self.may_be_string(value) { self.strings.find(value) } else { None }
    }

    /// Bytes of the longest string constant.
    #[inline]
    pub fn longest_string(&self) -> usize {
        self.longest_string
    }

    /// Whether a value may be a string constant.
    #[inline]
    pub fn may_be_string(&self, value: &str) -> bool {
        value.len() <= self.longest_string
    }

    /// Number of rows.
    pub fn row_count(&self) -> u32 {
        (self.row_subscriptions.len() - 1) as u32
    }

    /// The subscriptions of a row; their numbers follow those of the row before.
    #[inline]
    pub fn subscriptions_of(&self, row: u32) -> Range<u32> {
        self.subscriptions_of_rows(row..row + 1)
    }

    /// The subscriptions of neighbouring rows.
    #[inline]
    pub fn subscriptions_of_rows(&self, rows: Range<u32>) -> Range<u32> {
        if self.one_each {
            return rows;
        }
        self.row_subscriptions[rows.start as usize]..self.row_subscriptions[rows.end as usize]
    }

    /// The row of a subscription.
    #[inline]
    pub fn row_of(&self, subscription: u32) -> u32 {
        (self.row_subscriptions.partition_point(|start| *start <= subscription) - 1) as u32
    }

    /// Number of signatures.
    pub fn signature_count(&self) -> u32 {
        (self.records.len() - 1) as u32
    }

    /// A signature.
    #[inline]
    pub fn signature(&self, number: u32) -> Signature {
        let (record, next) = (&self.records[number as usize], &self.records[number as usize + 1]);
        Signature {
            number,
            rows: record.row..next.row,
            slots: record.slots,
            access: (record.choice != NO_ACCESS).then_some(u32::from(record.choice)),
            plain: record.marks & PLAIN != 0,
            is_looked_up: record.marks & LOOKED_UP != 0,
            root: record.root,
            source: record.source,
            column: record.column,
            are_halves: record.marks & HALVES != 0,
            zone: record.zone,
        }
    }

    /// The signature of a row.
    pub fn signature_of(&self, row: u32) -> Signature {
        self.signature((self.records.partition_point(|record| record.row <= row) - 1) as u32)
    }

    /// The expression of a signature as it is written, among the cells of all of them.
    #[inline]
    pub fn source(&self, signature: &Signature) -> Query<'a> {
        Query { cells: self.cells, root: signature.source }
    }

    /// Its normal form.
    #[inline]
    pub fn query(&self, signature: &Signature) -> Query<'a> {
        Query { cells: self.cells, root: signature.root }
    }

    /// What a signature asks of a document; `constants` are those of any of its rows.
    pub fn pattern(&self, signature: &Signature, constants: &[ConstantRef<'_>]) -> Pattern {
        Pattern::new(&self.query(signature), constants)
    }

    /// The access predicate of a signature with this pattern, one of which holds where it does; none if every document is
    /// checked.
    pub fn access<'p>(&self, signature: &Signature, pattern: &'p Pattern) -> impl Iterator<Item = &'p Atom> + use<'p> {
        let access = signature.access.and_then(|number| accesses(pattern).into_iter().nth(number as usize));
        access.into_iter().flat_map(|access| access.atoms)
    }

    /// All constants of a signature, column by column.
    #[inline]
    fn all_constants(&self, signature: &Signature) -> Comparands<'a> {
        let count = signature.slots as usize * signature.rows.len();
        Comparands::read(&self.columns[signature.column as usize..], signature.are_halves, count)
    }

    /// What the [table](Self::table) of a signature reads.
    #[inline]
    pub fn table_constants(&self, signature: &Signature) -> Constants<'a> {
        Constants {
            query: self.query(signature),
            strings: self.strings,
            rows: signature.rows.len(),
            slots: signature.slots,
            values: self.all_constants(signature),
            zones: self.zones.get(signature.zone as usize..),
        }
    }

    /// The constant of one row and slot, as stored.
    #[inline]
    pub fn value(&self, signature: &Signature, row: u32, slot: u32) -> Value {
        let at = slot as usize * signature.rows.len() + (row - signature.rows.start) as usize;
        self.all_constants(signature).get(at)
    }

    /// The constant of one row and slot.
    #[inline]
    pub fn constant(&self, signature: &Signature, row: u32, slot: u32) -> ConstantRef<'a> {
        let value = self.value(signature, row, slot);
        match value.as_string() {
            Some(string) => ConstantRef::String(self.strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        }
    }

    /// All constants of a row, in slot order, into `into`.
    pub fn constants(&self, signature: &Signature, row: u32, into: &mut Vec<ConstantRef<'a>>) {
        into.clear();
        into.extend((0..signature.slots).map(|slot| self.constant(signature, row, slot)));
    }

    /// What a subscription asks for.
    pub fn filter(&self, subscription: u32) -> Filter<'a> {
        let row = self.row_of(subscription);
        let signature = self.signature_of(row);
        let mut constants = Vec::new();
        self.constants(&signature, row, &mut constants);
        let mut cells = Vec::new();
        let root = self.source(&signature).extract(&mut cells);
        Filter { row, signature, cells, root, constants }
    }
}

/// Length-prefixed texts, one after the other.
pub(super) fn write_texts<'a>(texts: impl IntoIterator<Item = &'a str>) -> Vec<u8> {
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

/// The symbol table as bytes.
pub(super) fn write_symbols(symbols: &Symbols) -> Vec<u8> {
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
    for part in read_texts(bytes)?.chunks_exact(3) {
        symbols.intern(match part[0] {
            "0" => NameTest::Expanded(part[1], part[2]),
            "1" => NameTest::Local(part[2]),
            _ => NameTest::Namespace(part[1]),
        });
    }
    Ok(symbols)
}
