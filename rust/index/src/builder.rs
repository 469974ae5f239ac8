//! Builds a segment: parsed subscriptions in, an image out.
//!
//! Equal cells are stored once, so a whole expression is the number of its root: subscriptions with one root share a
//! signature, with equal constants too a row. What matching reads of many signatures is therefore a small set of cells
//! that stays in the processor's caches. Everything is kept in flat arrays while building, too, so that a million
//! subscriptions need no million allocations.

use super::columns::{Comparand, Value};
use super::compiler::Compiled;
use super::labels::{Labels, NONE as NO_PREFIXES};
use super::segment::Segment;
use crate::pattern::{all_own_slots, constant_class, depends_on_constants};
use crate::population::CapacityError;
use crate::predicates::{RowRun, StringPool};
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, ExprId, Query, QueryBuilder};
use sardonyx_query::ir::semantics::is_plain;
use sardonyx_query::ir::symbols::{Symbol, SymbolTable, Symbols};
use std::hash::BuildHasher;

/// A signature under construction.
#[derive(Debug)]
pub(super) struct BuildSignature {
    /// The roots of the normal form and of the expression as it is written.
    pub(super) root: ExprId,
    pub(super) source: ExprId,
    pub(super) slots: u32,
    /// See [`SegmentBuilder::class`].
    class: u64,
    /// The constants that belong to computed values, and their slots as bits.
    pub(super) own: Box<[Value]>,
    pub(super) own_slots: u64,
    /// Those of these slots in which its rows differ, once its family is united (`families.rs`).
    pub(super) differing_own_slots: u64,
    /// See [`Signature::plain`](super::segment::Signature::plain).
    pub(super) plain: bool,
}

impl BuildSignature {
    /// Everything that tells signatures apart, except for the constants of computed values.
    pub(super) fn family(&self) -> (ExprId, ExprId, u32, u64) {
        (self.root, self.source, self.slots, self.class)
    }
}

/// An expression without its constants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form {
    root: ExprId,
    source: ExprId,
    plain: bool,
    /// Whether constants of different [`constant_class`] must not share a signature.
    sensitive: bool,
    /// The slots of the constants that belong to computed values, as bits, see [`all_own_slots`].
    own_slots: u64,
}

impl Form {
    /// The constants that belong to computed values.
    fn own<'v>(&self, values: &'v [Value]) -> impl Iterator<Item = Value> + use<'v> {
        let slots = self.own_slots;
        let first = if slots == 0 { &[] } else { &values[..values.len().min(u64::BITS as usize)] };
        first.iter().enumerate().filter(move |(slot, _)| slots >> slot & 1 == 1).map(|(_, value)| *value)
    }
}

/// What one constant adds to a class. The first slots have a bit each, and the others a hash, so that two do not cancel
/// each other.
fn class_bit(constant: ConstantRef<'_>, slot: usize) -> u64 {
    constant_class(constant) * if slot < 64 { 1 << slot } else { FixedState::default().hash_one(slot) }
}

/// A row under construction: its signature and where its constants start.
#[derive(Clone, Copy, Debug)]
pub(super) struct BuildRow {
    pub(super) signature: u32,
    pub(super) values: u32,
}

/// Collects subscriptions for one segment.
#[derive(Debug, Default)]
pub struct SegmentBuilder {
    pub(super) symbols: Symbols,
    pub(super) strings: StringPool,
    pub(super) cells: Vec<Cell>,
    pub(super) signatures: Vec<BuildSignature>,
    pub(super) rows: Vec<BuildRow>,
    pub(super) values: Vec<Value>,
    pub(super) ids: StringPool,
    /// Row of each subscription.
    pub(super) subscription_rows: Vec<u32>,
    pub(super) streams: Labels,
    /// The prefixes that filters were written with, for texts about them.
    pub(super) prefixes: Labels,
    by_cell: HashTable<u32>,
    by_root: HashTable<u32>,
    by_constants: HashTable<u32>,
    scratch: Vec<Value>,
    /// Numbers of an expression's cells.
    numbers: Vec<u32>,
    hasher: FixedState,
}

/// The hash of a row's signature and constants.
fn hash_of(row: u32, values: &[Value], rows: &[BuildRow], signatures: &[BuildSignature], hasher: &FixedState) -> u64 {
    let found = rows[row as usize];
    let slots = signatures[found.signature as usize].slots;
    hasher.hash_one((found.signature, &values[found.values as usize..(found.values + slots) as usize]))
}

impl SegmentBuilder {
    /// The table in which the expressions' name tests are numbered.
    pub fn symbols(&mut self) -> &mut Symbols {
        &mut self.symbols
    }

    /// Number of subscriptions, replaced ones included.
    pub fn len(&self) -> usize {
        self.subscription_rows.len()
    }

    /// Whether nothing was added.
    pub fn is_empty(&self) -> bool {
        self.subscription_rows.is_empty()
    }

    /// Makes room for that many more subscriptions.
    pub(super) fn reserve(&mut self, count: usize) {
        self.subscription_rows.reserve(count);
        self.ids.reserve(count);
        self.rows.reserve(count);
        let (all, rows, signatures, hasher) = (&self.values, &self.rows, &self.signatures, &self.hasher);
        self.by_constants.reserve(count, |row| hash_of(*row, all, rows, signatures, hasher));
    }

    /// Adds a subscription; one with the same id is replaced.
    ///
    /// # Errors
    /// If a segment cannot number that many.
    pub fn insert(
        &mut self,
        id: &str,
        stream: Option<&str>,
        cells: &[Cell],
        root: ExprId,
        constants: &[Constant],
    ) -> Result<(), CapacityError> {
        let mut builder = QueryBuilder { cells: cells.to_vec(), constants: constants.to_vec() };
        let compiled = Compiled::new(&mut builder, root, &self.symbols);
        let form = self.form(&compiled.builder.cells, root, compiled.normal.root);
        self.insert_form(id, stream, NO_PREFIXES, form, compiled.constants().iter().map(Constant::as_ref))
    }

    /// Adds a subscription of a known form, written with the prefixes of this number.
    pub(super) fn insert_form<'c>(
        &mut self,
        id: &str,
        stream: Option<&str>,
        prefixes: u32,
        form: Form,
        constants: impl Iterator<Item = ConstantRef<'c>>,
    ) -> Result<(), CapacityError> {
        let mut values = std::mem::take(&mut self.scratch);
        values.clear();
        values.extend(constants.map(|constant| match constant {
            ConstantRef::String(text) => Value::string(self.strings.intern(text)),
            ConstantRef::Number(number) => Value::number(number),
        }));
        let signature = self.signature(form, &values);
        let row = self.row(signature, &values);
        self.scratch = values;
        let stream = self.streams.number(stream);
        self.subscription(id, stream, prefixes, row);
        self.check_capacity()
    }

    /// Adds the subscriptions of a segment for which `keep` holds, without parsing anything.
    ///
    /// # Errors
    /// If a segment cannot number that many.
    pub fn insert_segment(&mut self, from: &Segment, keep: impl Fn(u32) -> bool) -> Result<(), CapacityError> {
        let symbol_map: Vec<Symbol> = (0..from.symbols().len() as u32)
            .map(|symbol| self.symbols.intern(from.symbols().resolve(symbol)))
            .collect();
        let own = |labels: &mut Labels, texts: &[Box<str>]| -> Vec<u32> {
            std::iter::once(None)
                .chain(texts.iter().map(|text| Some(&**text)))
                .map(|text| labels.number(text))
                .collect()
        };
        let (streams, prefixes) = (own(&mut self.streams, from.streams()), own(&mut self.prefixes, from.prefixes()));
        let mut string_map = vec![u32::MAX; from.strings().len()];
        let mut cells = Vec::new();
        let mut values: Vec<Value> = Vec::new();
        let view = from.view();
        for number in 0..view.signature_count() {
            let signature = view.signature(number);
            let (mut form, mut own) = (None, None);
            for row in signature.rows.clone() {
                let mut subscriptions =
                    view.subscriptions_of(row).filter(|subscription| keep(*subscription)).peekable();
                if subscriptions.peek().is_none() {
                    continue;
                }
                values.clear();
                for slot in 0..signature.slots {
                    let value = view.value(&signature, row, slot);
                    values.push(match value.as_string() {
                        Some(string) => {
                            let known = &mut string_map[string as usize];
                            if *known == u32::MAX {
                                *known = self.strings.intern(from.strings().get(string));
                            }
                            Value::string(*known)
                        }
                        None => value,
                    });
                }
                let form = *form.get_or_insert_with(|| {
                    let mut store = |query: Query<'_>| {
                        let root = query.extract(&mut cells);
                        for cell in &mut cells {
                            *cell = cell.map_symbol(|symbol| symbol_map[symbol as usize]);
                        }
                        self.form(&cells, root, root)
                    };
                    let (source, normal) = (view.source(&signature), view.query(&signature));
                    let mut form = store(normal);
                    if source.root != normal.root {
                        form.source = store(source).source;
                    }
                    form
                });
                // All rows of a signature have one again, unless it is a united family.
                let known = own.filter(|_| form.own_slots == 0);
                let own = *own.insert(known.unwrap_or_else(|| self.signature(form, &values)));
                let row = self.row(own, &values);
                for subscription in subscriptions {
                    let stream = streams[from.stream_of(subscription) as usize];
                    let written_with = prefixes[from.prefix_number(subscription) as usize];
                    self.subscription(from.ids().get(subscription), stream, written_with, row);
                }
            }
        }
        self.check_capacity()
    }

    /// The number of a cell whose references are numbers of this builder.
    fn cell(&mut self, cell: Cell) -> u32 {
        let hash = self.hasher.hash_one(cell);
        let (cells, hasher) = (&self.cells, &self.hasher);
        let entry = self.by_cell.entry(
            hash,
            |number| cells[*number as usize] == cell,
            |number| hasher.hash_one(cells[*number as usize]),
        );
        match entry {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(place) => {
                let number = self.cells.len() as u32;
                place.insert(number);
                self.cells.push(cell);
                number
            }
        }
    }

    /// Stores an expression and its normal form without their constants.
    pub(super) fn form(&mut self, cells: &[Cell], source: ExprId, root: ExprId) -> Form {
        let mut numbers = std::mem::take(&mut self.numbers);
        numbers.clear();
        for cell in cells {
            let number = self.cell(cell.map_references(|reference| numbers[reference as usize]));
            numbers.push(number);
        }
        let (mut own, mut query) = (Vec::new(), Query { cells, root });
        if source != root {
            let root = query.extract(&mut own);
            query = Query { cells: &own, root };
        }
        let (root, source) = (numbers[root as usize], numbers[source as usize]);
        self.numbers = numbers;
        let (plain, sensitive, own_slots) = (is_plain(query), depends_on_constants(&query), all_own_slots(&query));
        Form { root, source, plain, sensitive, own_slots }
    }

    /// The [`constant_class`] of all constants as a number, if they tell signatures of one expression apart.
    fn class(&self, form: &Form, values: &[Value]) -> u64 {
        let mut class = 0;
        if form.sensitive {
            for (slot, value) in values.iter().enumerate() {
                class ^= class_bit(self.constant_of(*value), slot);
            }
        }
        class
    }

    /// The signature of an expression with such constants.
    fn signature(&mut self, form: Form, values: &[Value]) -> u32 {
        let Form { root, source, plain, own_slots, .. } = form;
        let (slots, class) = (values.len() as u32, self.class(&form, values));
        let (signatures, hasher) = (&self.signatures, &self.hasher);
        let family = (root, source, slots, class);
        let is_same = |number: &u32| {
            let known = &signatures[*number as usize];
            known.family() == family && known.own.iter().copied().eq(form.own(values))
        };
        let with_own = |hash: u64, value: Value| hasher.hash_one((hash, value));
        let hash = |number: &u32| {
            let known = &signatures[*number as usize];
            known.own.iter().copied().fold(hasher.hash_one(known.family()), with_own)
        };
        match self.by_root.entry(form.own(values).fold(hasher.hash_one(family), with_own), is_same, hash) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(place) => {
                let number = self.signatures.len() as u32;
                place.insert(number);
                let own = form.own(values).collect();
                let differing_own_slots = 0;
                let signature =
                    BuildSignature { root, source, slots, class, own, own_slots, differing_own_slots, plain };
                self.signatures.push(signature);
                number
            }
        }
    }

    fn row(&mut self, signature: u32, values: &[Value]) -> u32 {
        let hash = self.hasher.hash_one((signature, values));
        let (all, rows) = (&self.values, &self.rows);
        let values_of = |row: BuildRow| &all[row.values as usize..row.values as usize + values.len()];
        if let Some(row) = self.by_constants.find(hash, |row| {
            let found = rows[*row as usize];
            found.signature == signature && values_of(found) == values
        }) {
            return *row;
        }
        let row = self.rows.len() as u32;
        self.rows.push(BuildRow { signature, values: self.values.len() as u32 });
        self.values.extend_from_slice(values);
        let (all, rows, signatures, hasher) = (&self.values, &self.rows, &self.signatures, &self.hasher);
        self.by_constants.insert_unique(hash, row, |row| hash_of(*row, all, rows, signatures, hasher));
        row
    }

    fn subscription(&mut self, id: &str, stream: u32, prefixes: u32, row: u32) {
        let number = self.ids.intern(id) as usize;
        if number == self.subscription_rows.len() {
            self.subscription_rows.push(row);
        } else {
            self.subscription_rows[number] = row;
        }
        self.streams.set(number, stream);
        self.prefixes.set(number, prefixes);
    }

    fn check_capacity(&self) -> Result<(), CapacityError> {
        let limits = [
            ("number of rows", self.rows.len(), RowRun::MAX_ROWS),
            ("bytes of string constants", self.strings.byte_count(), u32::MAX as usize),
            ("bytes of subscription ids", self.ids.byte_count(), u32::MAX as usize),
            ("number of constants", self.values.len(), u32::MAX as usize),
            ("number of expression cells", self.cells.len(), u32::MAX as usize),
        ];
        match limits.into_iter().find(|(_, count, limit)| count > limit) {
            Some((what, _, limit)) => Err(CapacityError { what, limit: limit as u64 }),
            None => Ok(()),
        }
    }
}
