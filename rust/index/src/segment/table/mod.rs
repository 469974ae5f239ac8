//! Prepares a signature for columnar evaluation (`matcher/columnar/`), as one expression over a table of columns.
//!
//! A slot that has the same value in all rows needs no column. A subexpression that reads only constants, such as
//! `1 - ? div 100` or `xs:date(?)`, is evaluated once for each row and becomes a *derived column*.
//!
//! Some operations, such as matching a regular expression, cannot be applied to a column. For each of them, the table
//! groups the rows by the [constants that it reads](ConstantSets).

mod anchors;
mod constant_sets;
mod dictionary;
mod row_wise_types;
mod series;
mod shape;
mod sieve;

pub(crate) use anchors::Anchor;
pub(crate) use constant_sets::{ConstantSets, SetsPart, SlotSets};
pub(crate) use dictionary::{CodedRows, Dictionary};
pub(crate) use series::{EXACT_INTEGERS, EXACT_KEYS, NumericType, Series};
pub(crate) use shape::{EvaluationMode, ItemClass, Shape, Subexpr, is_search};
pub(crate) use sieve::{FEW_SUBJECTS, MIN_NEEDLES, Sieve};

use super::constants::{ConstantSlice, EncodedConstant, StoredConstant};
use super::predicates::Strings;
use super::zones::{Dimension, ZONE_ROWS};
use super::{SegmentView, Signature};
use constant_sets::MIN_SHARING_ROWS;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::{ConstantRef, Expr, ExprId, Query};
use sardonyx_query::library::{Atomic, Item};
use shape::TextUse;
use smallvec::SmallVec;
use std::sync::OnceLock;

/// Signatures with fewer rows have no table.
pub(crate) const MIN_TABLE_ROWS: usize = 4;
/// Rows are ordered by their constant sets if this many rows share each set on average.
pub(crate) const CLUSTERED_ROWS: usize = ZONE_ROWS * ZONE_ROWS;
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
    pub(crate) fn of_row(&self, row: usize) -> SmallVec<ConstantRef<'a>, 8> {
        (0..self.slots).map(|slot| self.constant(row, slot)).collect()
    }

    #[inline]
    pub(crate) fn constant(&self, row: usize, slot: u32) -> ConstantRef<'a> {
        let value = self.value(row, slot);
        match value.as_string() {
            Some(string) => ConstantRef::String(self.strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        }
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
            return dictionary.strings().get(dictionary.coded.code(constants, row as u32));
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
    root: Subexpr,
    text_uses: Vec<(u32, TextUse)>,
    /// By slot, whether any two rows differ.
    differs: Vec<bool>,
    /// Indexed by [`EvaluationMode::Column`].
    pub(crate) columns: Vec<Column>,
    /// The least and the greatest value of each numeric column.
    pub(crate) bounds: Vec<Option<(f64, f64)>>,
    /// Indexed by [`Subexpr::standalone`], and built on first use.
    sets: Vec<OnceLock<Box<ConstantSets>>>,
    pub(crate) has_opaque_parts: bool,
    /// The rows that lack a value in a derived column, ascending. They must be verified one by one.
    pub(crate) exceptions: Vec<u32>,
}

impl Table {
    /// Analyses a signature that has at least one row.
    pub(crate) fn new(constants: &SignatureConstants<'_>) -> Table {
        let differs_in = |slot| (1..constants.rows).any(|row| constants.value(row, slot) != constants.value(0, slot));
        let differs: Vec<bool> = (0..constants.slots).map(differs_in).collect();
        let mut builder =
            ColumnBuilder { constants, columns: Vec::new(), by_expression: HashMap::default(), exceptions: Vec::new() };
        let Shape { mut root, standalone, text_uses } =
            Shape::new(constants.query, &differs, &mut |expr| builder.column(expr));
        let ColumnBuilder { columns, mut exceptions, .. } = builder;
        exceptions.sort_unstable();
        exceptions.dedup();
        let sets: Vec<OnceLock<Box<ConstantSets>>> = standalone.iter().map(|_| OnceLock::new()).collect();
        if constants.levels() > 0 {
            anchors::group_by_value(constants.query, &differs, &mut root);
        }
        order_by_cost(constants.query, &mut root, &mut 0, &|opaque| {
            let new_sets = || Box::new(ConstantSets::new(constants, &differs, opaque.expr));
            opaque.standalone.map_or(constants.rows, |number| sets[number as usize].get_or_init(new_sets).evaluations())
        });
        anchors::mark(constants.query, &mut root, false, false);
        let bounds_of = |column: &Column| match column {
            Column::Numbers(series, _) => Some(series.bounds(constants)),
            Column::Texts(_) => None,
        };
        let bounds = columns.iter().map(bounds_of).collect();
        Table { has_opaque_parts: !root.is_complete(), root, text_uses, differs, columns, bounds, sets, exceptions }
    }

    pub(crate) fn root(&self) -> &Subexpr {
        &self.root
    }

    /// The constant sets of a subexpression, or `None` unless it is standalone.
    pub(crate) fn sets_of(&self, constants: &SignatureConstants<'_>, subexpr: &Subexpr) -> Option<&ConstantSets> {
        let new_sets = || Box::new(ConstantSets::new(constants, &self.differs, subexpr.expr));
        Some(self.sets[subexpr.standalone? as usize].get_or_init(new_sets))
    }

    /// The most runs of the evaluator that one operation within `subexpr` may need at a node. A costly run
    /// counts twice.
    fn most_evaluations(&self, constants: &SignatureConstants<'_>, subexpr: &Subexpr) -> usize {
        let number = subexpr.standalone.filter(|_| subexpr.mode == EvaluationMode::Opaque);
        if let Some(sets) = number.and_then(|number| self.sets[number as usize].get())
            && let Some(sieve) = &sets.sieve
        {
            let unshared = sieve.most_unshared(constants, sets.part(SetsPart::Needles));
            return subexpr.cost.max(sets.count().min(unshared * sieve.subject_count()));
        }
        if number.is_some() && constant_sets::is_costly(constants.query, subexpr.expr) {
            return 2 * subexpr.cost;
        }
        subexpr.operands.iter().map(|operand| self.most_evaluations(constants, operand)).fold(subexpr.cost, usize::max)
    }

    /// The number under which [`Self::series`] has the codes of the sets that [`Self::sets_of`] has returned.
    pub(crate) fn column_of_sets(&self, subexpr: &Subexpr, part: SetsPart) -> u32 {
        let number = subexpr.standalone.expect("only standalone subexpressions have sets");
        self.columns.len() as u32 + number * SetsPart::BY_NUMBER.len() as u32 + part as u32
    }

    /// A column as numbers. For strings, `is_coded` asks for dictionary codes instead of the segment's string numbers.
    #[inline]
    pub(crate) fn series(&self, constants: &SignatureConstants<'_>, column: u32, is_coded: bool) -> &Series {
        match self.columns.get(column as usize) {
            Some(Column::Numbers(series, _)) => series,
            Some(Column::Texts(texts)) => match &texts.numbers {
                Some(numbers) if !is_coded => numbers,
                _ => &texts.dictionary(constants).coded.codes,
            },
            None => {
                let (number, parts) = (column as usize - self.columns.len(), SetsPart::BY_NUMBER);
                let sets = self.sets[number / parts.len()].get().expect("the sets were built");
                &sets.part(parts[number % parts.len()]).coded.codes
            }
        }
    }

    /// Whether the expression compares a string column by order, which only a dictionary can answer.
    pub(crate) fn needs_dictionary(&self) -> bool {
        self.text_uses.iter().any(|(_, text_use)| *text_use == TextUse::Ordered)
    }

    /// The columns by which `freeze` should order the rows, so that zones decide as many blocks as possible.
    pub(crate) fn dimensions(&self, constants: &SignatureConstants<'_>) -> Vec<Dimension> {
        let values_of = |series: &Series| -> Vec<f64> {
            let values = series.values(constants);
            (0..constants.rows).map(|row| values.get(row).as_coordinate()).collect()
        };
        let mut dimensions = Vec::new();
        for (column, number) in self.columns.iter().zip(0..) {
            let is_used = |text_use| self.text_uses.contains(&(number, text_use));
            let is_category = match column {
                Column::Numbers(..) => false,
                Column::Texts(_) if is_used(TextUse::Ordered) => false,
                Column::Texts(_) if is_used(TextUse::Equated) => true,
                Column::Texts(_) => continue,
            };
            let values = values_of(self.series(constants, number, !is_category));
            if !is_category || are_categories(&values) {
                dimensions.push(Dimension { values, is_category });
            }
        }
        let clustered =
            self.sets.iter().filter_map(OnceLock::get).filter(|sets| sets.count() * CLUSTERED_ROWS <= constants.rows);
        dimensions
            .extend(clustered.map(|sets| Dimension { values: values_of(&sets.all.coded.codes), is_category: true }));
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
        let set_bytes = self.sets.iter().filter_map(OnceLock::get).map(|sets| sets.memory_bytes());
        self.columns.iter().map(column_bytes).chain(set_bytes).sum()
    }
}

fn are_categories(values: &[f64]) -> bool {
    let mut distinct = HashSet::<u64, FixedState>::default();
    values.chunk_by(|a, b| a == b).all(|same| {
        distinct.insert(same[0].to_bits());
        distinct.len() * CATEGORY_ROWS <= values.len()
    })
}

/// Sets [`Subexpr::number`] and [`Subexpr::cost`], and sorts the members of each `and` and `or` by cost. The cost is that
/// of the dearest operation: 0 on columns, 1 for a substring search, and the evaluations of an opaque operation.
fn order_by_cost(
    query: Query<'_>,
    subexpr: &mut Subexpr,
    next_number: &mut u32,
    count_sets: &dyn Fn(&Subexpr) -> usize,
) {
    subexpr.number = std::mem::replace(next_number, *next_number + 1);
    subexpr.operands.iter_mut().for_each(|operand| order_by_cost(query, operand, next_number, count_sets));
    let operation_cost = match (subexpr.mode, query.expr(subexpr.expr)) {
        (EvaluationMode::Opaque, _) => count_sets(subexpr),
        (EvaluationMode::Varying, Expr::Call(function, _) | Expr::Apply(function, _)) => is_search(function).into(),
        _ => 0,
    };
    subexpr.cost = subexpr.operands.iter().map(|operand| operand.cost).fold(operation_cost, usize::max);
    if matches!(query.expr(subexpr.expr), Expr::And(..) | Expr::Or(..)) {
        subexpr.operands.sort_by_key(|member| member.cost);
    }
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
            let large = self.indexed_signatures().filter(|signature| signature.rows.len() >= MIN_TABLE_ROWS);
            large.map(|signature| (signature.number, OnceLock::new())).collect()
        });
        let at = tables.binary_search_by_key(&signature.number, |(number, _)| *number).ok()?;
        Some(tables[at].1.get_or_init(|| Box::new(Table::new(&self.table_constants(signature)))))
    }

    /// Whether the evaluator's work can grow with a signature's candidates, because an opaque subexpression has many
    /// sets of constants. A small signature is judged by its expression alone, as if later rows differed in every
    /// constant.
    pub(crate) fn is_row_wise(&self, signature: &Signature) -> bool {
        let rows = signature.rows.len();
        match (rows >= 2 * MIN_SHARING_ROWS).then(|| self.table(signature)).flatten() {
            Some(table) => {
                !constant_sets::are_few(table.most_evaluations(&self.table_constants(signature), &table.root), rows)
            }
            None => !Shape::of_form(self.query(signature), &vec![true; signature.slots as usize]).root.is_complete(),
        }
    }
}
