//! Prepares a signature for columnar evaluation (`matcher/columnar/`), as one expression over a table of columns.
//!
//! A slot that has the same value in all rows needs no column. A subexpression that reads only constants, such as
//! `1 - ? div 100` or `xs:date(?)`, is evaluated once for each row and becomes a *derived column*.
//!
//! Some slots, such as a regular expression, cannot be evaluated as a column. If those slots have few combinations of
//! values, the rows of each combination form a *variant*, within which the slots are uniform.

mod dictionary;
mod row_wise_types;
mod series;
mod shape;

pub(crate) use dictionary::Dictionary;
pub(crate) use series::{EXACT_INTEGERS, EXACT_KEYS, NumericType, Series};
pub(crate) use shape::{EvaluationMode, ItemClass, Shape, Subexpr, is_search};

use super::constants::{ConstantSlice, EncodedConstant, StoredConstant};
use super::predicates::Strings;
use super::zones::{Dimension, ZONE_ROWS};
use super::{SegmentView, Signature};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use row_wise_types::has_row_wise_types;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::{ConstantRef, Expr, ExprId, Query};
use sardonyx_query::library::{Atomic, Item};
use shape::TextUse;
use smallvec::SmallVec;
use std::sync::OnceLock;

/// Signatures with fewer rows have no table.
pub(crate) const MIN_TABLE_ROWS: usize = 4;
/// A table has at most this many variants, with at least `MIN_VARIANT_ROWS` rows each on average.
const MAX_VARIANTS: usize = 64;
const MIN_VARIANT_ROWS: usize = 8;
/// A derived column is abandoned if more than one row in this many has no usable value.
const ROWS_PER_EXCEPTION: usize = 16;
/// The evaluator's cost limit for one value of a derived column.
const MAX_DERIVATION_COST: u64 = 1000;
/// The limit on the total size of a derived string column.
const MAX_TEXT_BYTES: usize = 1 << 30;
/// A string column is a category if this many rows share each string on average.
const CATEGORY_ROWS: usize = 2 * ZONE_ROWS;

/// The stored expression, constants and zones of one signature, with its rows numbered from 0. A [`Table`] does not
/// copy stored columns, so its methods take this view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SignatureConstants<'a> {
    /// The normal form.
    pub(crate) query: Query<'a>,
    pub(crate) strings: Strings<'a>,
    pub(crate) rows: usize,
    pub(crate) slots: u32,
    /// In column-major order.
    pub(crate) values: ConstantSlice<'a>,
    pub(crate) zones: Option<&'a [f32]>,
}

impl<'a> SignatureConstants<'a> {
    #[inline]
    fn column(&self, slot: u32) -> ConstantSlice<'a> {
        self.values.slice(slot as usize * self.rows..(slot as usize + 1) * self.rows)
    }

    fn value(&self, row: usize, slot: u32) -> StoredConstant {
        self.values.get(slot as usize * self.rows + row)
    }

    /// The constants of a row, by slot.
    pub(crate) fn of_row(&self, row: usize) -> SmallVec<[ConstantRef<'a>; 8]> {
        let constant = |value: StoredConstant| match value.as_string() {
            Some(string) => ConstantRef::String(self.strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        };
        (0..self.slots).map(|slot| constant(self.value(row, slot))).collect()
    }

    /// The number of levels of zones. The highest level has at most [`ZONE_ROWS`] zones.
    #[inline]
    pub(crate) fn levels(&self) -> usize {
        if self.zones.is_some() { (self.rows - 1).ilog(ZONE_ROWS) as usize } else { 0 }
    }
}

#[derive(Debug)]
pub(crate) enum Column {
    /// Numbers, dates or durations.
    Numbers(Series, NumericType),
    Texts(Box<TextColumn>),
}

/// A column of stored or derived strings. Derived strings exist only in the dictionary.
#[derive(Debug)]
pub(crate) struct TextColumn {
    /// For stored constants, their numbers in the segment's string table.
    pub(crate) numbers: Option<Series>,
    /// Whether most blocks hold a single string, so that the zones of `numbers` can answer an equality.
    pub(crate) is_clustered: bool,
    dictionary: OnceLock<Dictionary>,
}

impl TextColumn {
    fn stored(constants: &SignatureConstants<'_>, slot: u32) -> TextColumn {
        let numbers = Series::stored(constants, slot);
        let is_clustered = constants.levels() > 0 && {
            let zones = numbers.zones(constants, 1);
            2 * zones.lows.iter().zip(zones.highs).filter(|(low, high)| low == high).count() > zones.lows.len()
        };
        TextColumn { numbers: Some(numbers), is_clustered, dictionary: OnceLock::new() }
    }

    pub(crate) fn get<'a>(&'a self, constants: &SignatureConstants<'a>, row: usize) -> &'a str {
        let Some(numbers) = &self.numbers else {
            let dictionary = self.dictionary(constants);
            return dictionary.strings().get(dictionary.codes.values(constants).get(row).as_number() as u32);
        };
        constants.strings.get(numbers.values(constants).get(row).as_string().expect("string slots hold strings"))
    }

    /// The dictionary, which is built on first use.
    pub(crate) fn dictionary(&self, constants: &SignatureConstants<'_>) -> &Dictionary {
        self.dictionary.get_or_init(|| {
            assert!(self.numbers.is_some(), "derived strings have their dictionary");
            Dictionary::new(constants, &(0..constants.rows).map(|row| self.get(constants, row)).collect::<Vec<_>>())
        })
    }
}

/// The part of columnar evaluation that does not depend on the document: a signature's [`Shape`] and its columns.
///
/// Tables are not stored. A segment derives one when a document first needs it, and all threads then share it.
#[derive(Debug)]
pub(crate) struct Table {
    shape: Shape,
    /// Indexed by [`EvaluationMode::Column`].
    pub(crate) columns: Vec<Column>,
    /// The first row of each variant.
    pub(crate) variants: Vec<u32>,
    /// The column with each row's variant number, if the rows were divided into variants.
    pub(crate) variant_column: Option<u32>,
    /// The rows that lack a value in a derived column, ascending. They must be verified one by one.
    pub(crate) exceptions: Vec<u32>,
}

impl Table {
    /// Analyses a signature that has at least one row.
    pub(crate) fn new(constants: &SignatureConstants<'_>) -> Table {
        let differs_in = |slot| (1..constants.rows).any(|row| constants.value(row, slot) != constants.value(0, slot));
        let mut differs: Vec<bool> = (0..constants.slots).map(differs_in).collect();
        let mut builder =
            ColumnBuilder { constants, columns: Vec::new(), by_expression: HashMap::default(), exceptions: Vec::new() };
        let mut shape = Shape::new(constants.query, &differs, &mut |expr| builder.column(expr));
        let (mut variants, mut variant_column) = (vec![0], None);
        if let Some((first_rows, numbers)) = find_variants(constants, &shape.opaque_slots) {
            shape.opaque_slots.iter().for_each(|slot| differs[*slot as usize] = false);
            shape = Shape::new(constants.query, &differs, &mut |expr| builder.column(expr));
            (variants, variant_column) = (first_rows, Some(builder.columns.len() as u32));
            builder
                .columns
                .push(Column::Numbers(Series::derived(constants, numbers.into_iter()), NumericType::Integer));
        }
        let ColumnBuilder { columns, mut exceptions, .. } = builder;
        exceptions.sort_unstable();
        exceptions.dedup();
        Table { shape, columns, variants, variant_column, exceptions }
    }

    pub(crate) fn root(&self) -> &Subexpr {
        &self.shape.root
    }

    /// Whether the expression compares a string column by order, which only a dictionary can answer.
    pub(crate) fn needs_dictionary(&self) -> bool {
        self.shape.text_uses.iter().any(|(_, text_use)| *text_use == TextUse::Ordered)
    }

    /// The columns by which `freeze` should order the rows, so that zones decide as many blocks as possible.
    pub(crate) fn dimensions(&self, constants: &SignatureConstants<'_>) -> Vec<Dimension> {
        let mut dimensions = Vec::new();
        for (column, number) in self.columns.iter().zip(0..) {
            let is_used = |text_use| self.shape.text_uses.contains(&(number, text_use));
            let (series, is_category) = match column {
                Column::Numbers(series, _) => (series, self.variant_column == Some(number)),
                Column::Texts(texts) if is_used(TextUse::Ordered) => (&texts.dictionary(constants).codes, false),
                Column::Texts(texts) if is_used(TextUse::Equated) => {
                    (texts.numbers.as_ref().unwrap_or_else(|| &texts.dictionary(constants).codes), true)
                }
                Column::Texts(_) => continue,
            };
            let values = series.values(constants);
            let values: Vec<f64> = (0..constants.rows).map(|row| values.get(row).as_coordinate()).collect();
            if !is_category || self.variant_column == Some(number) || are_categories(&values) {
                dimensions.push(Dimension { values, is_category });
            }
        }
        dimensions
    }

    fn memory_bytes(&self) -> usize {
        let column_bytes = |column: &Column| match column {
            Column::Numbers(series, _) => series.memory_bytes(),
            Column::Texts(texts) => {
                let numbers = texts.numbers.as_ref().map_or(0, Series::memory_bytes);
                numbers + texts.dictionary.get().map_or(0, Dictionary::memory_bytes)
            }
        };
        self.columns.iter().map(column_bytes).sum()
    }
}

fn are_categories(values: &[f64]) -> bool {
    let mut distinct = HashSet::<u64, FixedState>::default();
    values.chunk_by(|a, b| a == b).all(|same| {
        distinct.insert(same[0].to_bits());
        distinct.len() * CATEGORY_ROWS <= values.len()
    })
}

/// Groups the rows by their values in `slots`. Returns the first row of each variant and the variant of each row, or
/// `None` if there are no slots or too many variants.
fn find_variants(constants: &SignatureConstants<'_>, slots: &[u32]) -> Option<(Vec<u32>, Vec<f64>)> {
    let max_variants = if slots.is_empty() { return None } else { MAX_VARIANTS.min(constants.rows / MIN_VARIANT_ROWS) };
    let mut known = HashMap::<SmallVec<[StoredConstant; 4]>, usize, FixedState>::default();
    let (mut first_rows, mut numbers) = (Vec::new(), Vec::new());
    for row in 0..constants.rows {
        let values = slots.iter().map(|slot| constants.value(row, *slot)).collect();
        let number = *known.entry(values).or_insert_with(|| {
            first_rows.push(row as u32);
            first_rows.len() - 1
        });
        numbers.push((number < max_variants).then_some(number as f64)?);
    }
    Some((first_rows, numbers))
}

/// Creates the columns that the analysis of a [`Shape`] requests, once for each expression.
struct ColumnBuilder<'c, 'a> {
    constants: &'c SignatureConstants<'a>,
    columns: Vec<Column>,
    by_expression: HashMap<ExprId, Option<(u32, ItemClass)>, FixedState>,
    exceptions: Vec<u32>,
}

impl ColumnBuilder<'_, '_> {
    /// Finds or creates the column of an expression that reads only constants. Returns its number and class.
    fn column(&mut self, expr: ExprId) -> Option<(u32, ItemClass)> {
        if let Some(known) = self.by_expression.get(&expr) {
            return *known;
        }
        let constants = self.constants;
        let column = match constants.query.expr(expr) {
            Expr::NumberConstant(slot) => Some(Column::Numbers(Series::stored(constants, slot), NumericType::Double)),
            Expr::StringConstant(slot) => Some(Column::Texts(Box::new(TextColumn::stored(constants, slot)))),
            _ => self.derived(expr),
        };
        let entry = column.map(|column| {
            let class = if matches!(column, Column::Texts(_)) { ItemClass::Text } else { ItemClass::Number };
            // Equal columns are merged, so that `(x - 5) * (x - 5)` is recognised as a square.
            let number = self.columns.iter().position(|known| self.are_equal(known, &column)).unwrap_or_else(|| {
                self.columns.push(column);
                self.columns.len() - 1
            });
            (number as u32, class)
        });
        self.by_expression.insert(expr, entry);
        entry
    }

    fn are_equal(&self, a: &Column, b: &Column) -> bool {
        let (Column::Numbers(a, numeric_type), Column::Numbers(b, other)) = (a, b) else { return false };
        let (a, b) = (a.values(self.constants), b.values(self.constants));
        numeric_type == other && (0..self.constants.rows).all(|row| a.get(row) == b.get(row))
    }

    /// Evaluates an expression for each row. Returns `None` unless nearly all rows give a single value of a common
    /// type. The other rows become exceptions, and hold a filler value.
    fn derived(&mut self, expr: ExprId) -> Option<Column> {
        let constants = self.constants;
        let (mut numbers, mut texts, mut exceptions) = (Vec::new(), Vec::new(), Vec::new());
        let (mut common_type, mut has_texts, mut bytes) = (None, false, 0);
        for row in 0..constants.rows {
            let mut evaluator = Evaluator::without_document(MAX_DERIVATION_COST);
            let items = evaluator.items_at(constants.query, expr, &constants.of_row(row), &Item::Node(0));
            let value = match items.ok().flatten().as_deref() {
                Some([Item::Atomic(value)]) => Some(value.clone()),
                _ => None,
            };
            if let (Some(Atomic::String(text)), None) = (&value, common_type) {
                (has_texts, bytes) = (true, bytes + text.len());
                texts.resize(row, "".into());
                texts.push(text.clone());
                (bytes <= MAX_TEXT_BYTES).then_some(())?;
                continue;
            }
            let typed = value.as_ref().and_then(NumericType::of).filter(|_| !has_texts);
            let typed = typed.filter(|(number, numeric_type)| !number.is_nan() && numeric_type.is_precise(*number));
            let unified =
                typed.and_then(|(number, numeric_type)| match (common_type.unwrap_or(numeric_type), numeric_type) {
                    (NumericType::Integer, NumericType::Decimal) | (NumericType::Decimal, NumericType::Integer) => {
                        Some((number, NumericType::Decimal))
                    }
                    (known, _) => (known == numeric_type).then_some((number, numeric_type)),
                });
            if let Some((number, numeric_type)) = unified {
                common_type = Some(numeric_type);
                numbers.resize(row, number);
                numbers.push(number);
            } else {
                exceptions.push(row as u32);
                (exceptions.len() * ROWS_PER_EXCEPTION <= constants.rows).then_some(())?;
            }
        }
        self.exceptions.extend(exceptions);
        if let Some(numeric_type) = common_type {
            numbers.resize(constants.rows, *numbers.last()?);
            return Some(Column::Numbers(Series::derived(constants, numbers.into_iter()), numeric_type));
        }
        texts.resize(constants.rows, "".into());
        let dictionary = Dictionary::new(constants, &texts.iter().map(|text| text.as_str()).collect::<Vec<_>>());
        Some(Column::Texts(Box::new(TextColumn { numbers: None, is_clustered: false, dictionary: dictionary.into() })))
    }
}

/// The lazily built tables of a segment, sorted by signature number and shared by all threads.
#[derive(Debug, Default)]
pub(crate) struct TableCache(OnceLock<Vec<(u32, OnceLock<Box<Table>>)>>);

impl TableCache {
    pub(crate) fn memory_bytes(&self) -> usize {
        let tables = self.0.get().into_iter().flatten().filter_map(|(_, table)| table.get());
        tables.map(|table| table.memory_bytes()).sum()
    }
}

impl<'a> SegmentView<'a> {
    /// The table of a signature, built on first use. Returns `None` for fewer than [`MIN_TABLE_ROWS`] rows.
    pub(crate) fn table(&self, signature: &Signature) -> Option<&'a Table> {
        let tables = self.tables.0.get_or_init(|| {
            let is_large = |number: &u32| self.signature(*number).rows.len() >= MIN_TABLE_ROWS;
            (0..self.signature_count()).filter(is_large).map(|number| (number, OnceLock::new())).collect()
        });
        let at = tables.binary_search_by_key(&signature.number, |(number, _)| *number).ok()?;
        Some(tables[at].1.get_or_init(|| Box::new(Table::new(&self.table_constants(signature)))))
    }

    /// Whether a signature's candidates are verified one by one however many there are, because its rows differ in
    /// constants that columnar evaluation cannot handle. A small signature is judged by its expression alone, as if
    /// later rows differed in every constant.
    pub(crate) fn is_row_wise(&self, signature: &Signature) -> bool {
        let query = self.query(signature);
        let is_row_wise = |root: &Subexpr| !root.is_complete() || has_row_wise_types(query, root);
        match (signature.rows.len() >= 2 * MIN_VARIANT_ROWS).then(|| self.table(signature)).flatten() {
            Some(table) => is_row_wise(table.root()),
            None => is_row_wise(&Shape::of_form(query, &vec![true; signature.slots as usize]).root),
        }
    }
}
