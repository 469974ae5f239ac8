//! Specialises comparisons and substring tests.
//!
//! A comparison of sequences becomes an `or` over all pairs of items. Numbers are compared in the formula. Formulas
//! have no strings, so a test on a string column is translated here into a comparison of string numbers or dictionary
//! codes, or into an explicit list of rows.

use super::numbers::TypedTerm;
use super::paths::NodeBuffer;
use super::sequences::{RowItem, RowSequence};
use super::{NoFormula, RowFocus, Specialised, Specialiser, catch_dynamic_error};
use crate::matcher::columnar::formula::{
    ALWAYS, ColumnRef, Condition, Conditions, Formula, NEVER, SharedOperator, Term, Unary,
};
use crate::segment::table::{CLUSTERED_ROWS, CodedRows, Column, EvaluationMode, NumericType, Subexpr, TextColumn};
use crate::segment::zones::ZONE_ROWS;
use memchr::memmem::Finder;
use sardonyx_document::NodeId;
use sardonyx_query::ir::cells::{CompareOp, Function, Type};
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{self, Atomic, AtomicType, compare};
use smallvec::SmallVec;

/// A code that more rows have is found through its zones, instead of a list of its rows. Among more than
/// `MAX_COMPARED_CODES` codes, each of which the scan would have to compare, the limit is [`CLUSTERED_ROWS`].
const MAX_LISTED_ROWS: usize = 4 * ZONE_ROWS;
const MAX_COMPARED_CODES: usize = 2;
/// A list with at least one in this many rows of the table becomes a bit set.
const DENSE_LIST_DIVISOR: usize = 4 * ZONE_ROWS;
/// The fewest candidates that justify sharing the comparisons with equal strings.
const MIN_SHARING_CANDIDATES: usize = 128;
/// The fewest candidates that justify a dictionary for a substring test.
const MIN_SEARCHED_CANDIDATES: usize = 256;
/// Fewer candidates must be at least one in this many rows, since one search may read the whole dictionary.
const SEARCHED_SHARE_DIVISOR: usize = 4;
/// The fewest candidates that justify a dictionary for an equality.
const MIN_LOOKED_UP_CANDIDATES: usize = 1024;

fn is_equality(op: CompareOp) -> bool {
    matches!(op, CompareOp::Equal | CompareOp::NotEqual)
}

impl<'d> Specialiser<'_, 'd> {
    /// The condition under which an XPath 1.0 comparison has the value `wanted`.
    pub(super) fn xpath1_comparison(
        &mut self,
        op: CompareOp,
        a: &Subexpr,
        b: &Subexpr,
        context: &RowFocus<'d>,
        wanted: bool,
    ) -> Specialised<Condition> {
        let kinds = [self.kind(a), self.kind(b)];
        let has_nodes = kinds.contains(&Type::NodeSet);
        if kinds.contains(&Type::Boolean) && (is_equality(op) || has_nodes) {
            let (a, b) = (self.truth_values(a, context)?, self.truth_values(b, context)?);
            return self.any_pair(op, &a, &b, wanted);
        }
        let (op, a, b) = if has_nodes && kinds[0] != Type::NodeSet { (op.mirrored(), b, a) } else { (op, a, b) };
        if let Some(holds) = self.nodes_against_column(op, a, b, context, wanted)? {
            return Ok(holds);
        }
        let mut a = self.values(a, context)?;
        if has_nodes && a.items.is_empty() {
            return Ok(self.formula.and_not((!wanted).into(), a.fails));
        }
        let mut b = self.values(b, context)?;
        if has_nodes && b.fails != NEVER {
            // The other operand is evaluated only if there are nodes.
            let exists = a.exists(self.formula);
            b.fails = self.formula.and(exists, b.fails);
        }
        if !(is_equality(op) && kinds.iter().all(|kind| kind.is_text())) {
            self.convert_to_numbers(&mut a)?;
            self.convert_to_numbers(&mut b)?;
        }
        self.any_pair(op, &a, &b, wanted)
    }

    /// A fast path for the commonest comparison, a simple path against a column, which builds no [`RowSequence`].
    /// Returns `None` for other operands.
    fn nodes_against_column(
        &mut self,
        op: CompareOp,
        path: &Subexpr,
        constant: &Subexpr,
        context: &RowFocus<'d>,
        wanted: bool,
    ) -> Specialised<Option<Condition>> {
        let (EvaluationMode::Steps, EvaluationMode::Column(column)) = (path.mode, constant.mode) else {
            return Ok(None);
        };
        let is_text = match self.table.columns[column as usize] {
            Column::Numbers(_, NumericType::Double) => false,
            Column::Texts(_) if is_equality(op) => true,
            _ => return Ok(None),
        };
        let mut buffer = NodeBuffer::new();
        let Some(nodes) = self.nodes_of_steps(path.expr, context, &mut buffer)? else { return Ok(None) };
        let mut compare = |node: NodeId| -> Specialised<Condition> {
            let text = self.document.string_value(node);
            self.charge_text(text.len())?;
            let holds = if is_text {
                self.compare_text(op, column, text)?
            } else {
                let numbers = Term::Column(ColumnRef { column, is_coded: false });
                self.formula.compare(op.mirrored(), numbers, Term::Known(to_number(text)))
            };
            Ok(self.formula.has_value(wanted, holds))
        };
        if let [node] = nodes {
            return compare(*node).map(Some);
        }
        let conditions: Conditions = nodes.iter().map(|node| compare(*node)).collect::<Result<_, _>>()?;
        Ok(Some(self.formula.junction(wanted, conditions)))
    }

    /// The condition under which a general comparison of XPath 3.1 has the value `wanted`.
    pub(super) fn general_comparison(
        &mut self,
        op: CompareOp,
        a: &Subexpr,
        b: &Subexpr,
        context: &RowFocus<'d>,
        wanted: bool,
    ) -> Specialised<Condition> {
        let (a, b) = (self.values(a, context)?, self.values(b, context)?);
        self.any_pair(op, &a, &b, wanted)
    }

    /// The condition under which `a = (first to last)` has the value `wanted`.
    pub(super) fn range_comparison(
        &mut self,
        [a, first, last]: [&Subexpr; 3],
        context: &RowFocus<'d>,
        wanted: bool,
    ) -> Specialised<Condition> {
        let (first, last) = (self.single_integer(first, context)?, self.single_integer(last, context)?);
        let (values, mut conditions) = (self.values(a, context)?, Conditions::new());
        for (has_item, item) in &values.items {
            let holds = match self.arithmetic_operand(item)? {
                // The item is no number, which is an error unless the range is empty.
                None if wanted => NEVER,
                None => self.formula.compare(CompareOp::Greater, first, last),
                Some((_, NumericType::Float | NumericType::Key(_))) => return Err(NoFormula::Opaque),
                Some(number) => {
                    let value = self.enclosed(number);
                    let whole = self.formula.unary(Unary::Floor, value);
                    let tests = [(first, value), (value, last), (value, whole)]
                        .map(|(low, high)| self.formula.compare(CompareOp::LessEqual, low, high));
                    let is_member = self.formula.junction(false, tests);
                    self.formula.has_value(wanted, is_member)
                }
            };
            conditions.push(self.for_item(wanted, *has_item, holds));
        }
        let holds = self.formula.junction(wanted, conditions);
        Ok(self.formula.and_not(holds, values.fails))
    }

    fn single_integer(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<Term> {
        let values = self.values(subexpr, context)?;
        let (NEVER, [(ALWAYS, item)]) = (values.fails, &values.items[..]) else { return Err(NoFormula::Opaque) };
        match self.arithmetic_operand(item)? {
            Some((term, NumericType::Integer)) => Ok(term),
            _ => Err(NoFormula::Opaque),
        }
    }

    /// If `wanted`, the condition that some pair of items satisfies `op`. Otherwise, the condition that every pair
    /// compares as false.
    pub(super) fn any_pair(
        &mut self,
        op: CompareOp,
        a: &RowSequence<'d>,
        b: &RowSequence<'d>,
        wanted: bool,
    ) -> Specialised<Condition> {
        let mut conditions = Conditions::new();
        for (has_left, left) in &a.items {
            for (has_right, right) in &b.items {
                let holds = self
                    .compare_items(op, true, left, right)?
                    .map_or(NEVER, |holds| self.formula.has_value(wanted, holds));
                if holds != (!wanted).into() {
                    let has_both = self.formula.and(*has_left, *has_right);
                    conditions.push(self.for_item(wanted, has_both, holds));
                }
            }
        }
        let (holds, fails) = (self.formula.junction(wanted, conditions), self.formula.or(a.fails, b.fails));
        Ok(self.formula.and_not(holds, fails))
    }

    pub(super) fn value_comparison(
        &mut self,
        op: CompareOp,
        a: &Subexpr,
        b: &Subexpr,
        context: &RowFocus<'d>,
    ) -> Specialised<RowSequence<'d>> {
        let a = self.values(a, context)?.at_most_one(self.formula);
        let b = self.values(b, context)?.at_most_one(self.formula);
        self.for_pairs(&a, &b, |this, left, right| {
            Ok(this
                .compare_items(op, false, left, right)?
                .map_or(RowSequence::uniform(None), |holds| this.booleans(holds, NEVER)))
        })
    }

    /// The condition for `a op b`, in a general or a value comparison. Returns `None` if comparing the items is an
    /// error.
    pub(super) fn compare_items(
        &mut self,
        op: CompareOp,
        is_general: bool,
        a: &RowItem<'d>,
        b: &RowItem<'d>,
    ) -> Specialised<Option<Condition>> {
        self.charge(1)?;
        Ok(match (a, b) {
            (RowItem::Known(a), RowItem::Known(b)) => {
                let (a, b) = (self.atomise(a)?, self.atomise(b)?);
                let holds = if is_general { compare::general(op, &a, &b) } else { compare::value(op, &a, &b) };
                catch_dynamic_error(holds)?.map(Condition::from)
            }
            (RowItem::Known(_), _) => return self.compare_items(op.mirrored(), is_general, b, a),
            (RowItem::Text(column), RowItem::Known(item)) => match self.atomise(item)?.as_text() {
                Some(text) => Some(self.compare_text(op, *column, text)?),
                None => None,
            },
            (RowItem::Number(term, numeric_type), RowItem::Known(item)) => {
                let value = match (self.atomise(item)?, numeric_type) {
                    (Atomic::Untyped(_), _) if !is_general => None,
                    (text @ Atomic::Untyped(_), NumericType::Key(kind)) => {
                        catch_dynamic_error(library::cast(&text, kind.atomic_type()))?
                    }
                    (text @ Atomic::Untyped(_), _) => catch_dynamic_error(library::cast(&text, AtomicType::Double))?,
                    (Atomic::String(_) | Atomic::Boolean(_), _) => None,
                    (value, _) => Some(value),
                };
                let Some(value) = value else { return Ok(None) };
                let known = self.number(&value)?;
                Some(self.compare_numbers(op, (*term, *numeric_type), known)?)
            }
            (RowItem::Number(a, left), RowItem::Number(b, right)) => {
                Some(self.compare_numbers(op, (*a, *left), (*b, *right))?)
            }
            _ => return Err(NoFormula::Opaque),
        })
    }

    fn compare_numbers(&mut self, op: CompareOp, a: TypedTerm, b: TypedTerm) -> Specialised<Condition> {
        let (a, b) = match (a.1, b.1) {
            (NumericType::Key(left), NumericType::Key(right)) if left == right => (a.0, b.0),
            _ => self.promote(a, b)?.0,
        };
        Ok(self.formula.compare(op, a, b))
    }

    fn texts(&self, column: u32) -> Specialised<&'d TextColumn> {
        if let Column::Texts(texts) = &self.table.columns[column as usize] { Ok(texts) } else { Err(NoFormula::Opaque) }
    }

    /// The condition for `column op text`.
    pub(super) fn compare_text(&mut self, op: CompareOp, column: u32, text: &str) -> Specialised<Condition> {
        let texts = self.texts(column)?;
        if !is_equality(op) {
            let dictionary = texts.dictionary(self.constants);
            self.charge(u64::from(dictionary.strings().len().ilog2()))?;
            let includes_text = matches!(op, CompareOp::LessEqual | CompareOp::Greater);
            let before =
                dictionary.partition_point(|constant| if includes_text { constant <= text } else { constant < text });
            let codes = Term::Column(ColumnRef { column, is_coded: true });
            let is_less = matches!(op, CompareOp::Less | CompareOp::LessEqual);
            if before == 0 || before as usize == dictionary.strings().len() {
                return Ok((is_less == (before > 0)).into());
            }
            let op = if is_less { CompareOp::Less } else { CompareOp::GreaterEqual };
            return Ok(self.formula.compare(op, codes, Term::Known(before.into())));
        }
        let is_equal =
            if texts.numbers.is_some() && (texts.is_clustered || self.candidates.1 < MIN_LOOKED_UP_CANDIDATES) {
                let source = ColumnRef { column, is_coded: false };
                self.constants.strings.find(text).map_or(NEVER, |number| {
                    let build = |formula: &mut Formula| {
                        formula.compare(CompareOp::Equal, Term::Column(source), Term::Known(number.into()))
                    };
                    match self.candidates.1 < MIN_SHARING_CANDIDATES {
                        true => build(self.formula),
                        false => self.formula.shared(SharedOperator::OneOf(source), &[number], build),
                    }
                })
            } else {
                let dictionary = texts.dictionary(self.constants);
                self.one_of_codes(column, &dictionary.coded, dictionary.strings().find(text).as_slice())?
            };
        Ok(self.formula.has_value(op == CompareOp::Equal, is_equal))
    }

    /// The condition that a row has one of the distinct `codes` in a column.
    pub(super) fn one_of_codes(&mut self, column: u32, coded: &CodedRows, codes: &[u32]) -> Specialised<Condition> {
        if codes.is_empty() || codes.len() == coded.code_count() {
            return Ok((!codes.is_empty()).into());
        }
        let (source, table_rows, mut cost) = (ColumnRef { column, is_coded: true }, self.constants.rows, codes.len());
        let condition = self.formula.shared(SharedOperator::OneOf(source), codes, |formula| {
            let max_listed = if codes.len() <= MAX_COMPARED_CODES { MAX_LISTED_ROWS } else { CLUSTERED_ROWS };
            let lists = codes.iter().map(|code| coded.rows(*code)).filter(|rows| rows.len() <= max_listed);
            let (count, rows) = (lists.clone().map(<[u32]>::len).sum::<usize>(), lists.flatten().copied());
            let is_dense = count * DENSE_LIST_DIVISOR >= table_rows;
            cost += if is_dense { (count + table_rows / ZONE_ROWS) / 8 } else { count };
            let listed = if is_dense { formula.one_of_many_rows(rows, table_rows) } else { formula.one_of_rows(rows) };
            let mut conditions = Conditions::from([listed]);
            for code in codes.iter().filter(|code| coded.rows(**code).len() > max_listed) {
                conditions.push(formula.compare(CompareOp::Equal, Term::Column(source), Term::Known((*code).into())));
            }
            formula.junction(true, conditions)
        });
        self.charge(cost as u64)?;
        Ok(condition)
    }

    /// The condition for `contains`, `starts-with` or `ends-with` between a column and a text. `is_subject` means that
    /// the column is the first argument.
    pub(super) fn search(
        &mut self,
        function: Function,
        column: u32,
        is_subject: bool,
        text: &str,
    ) -> Specialised<Condition> {
        // Few candidates repay a dictionary after repeated searches, unless it mostly has the strings of other rows.
        if self.candidates.1 < MIN_SEARCHED_CANDIDATES
            && (self.searched_rows < self.constants.rows.max(MIN_SEARCHED_CANDIDATES)
                || self.constants.rows > SEARCHED_SHARE_DIVISOR * self.candidates.1)
        {
            self.searched_rows += self.candidates.1;
            return self.search_row_by_row(function, column, is_subject, text);
        }
        let dictionary = self.texts(column)?.dictionary(self.constants);
        let (mut codes, needle) = (Vec::new(), text.as_bytes());
        let bytes_read = match (function, is_subject) {
            (_, true) if text.is_empty() => return Ok(true.into()),
            (Function::Contains, true) => {
                let finder = Finder::new(needle);
                dictionary.containing(text, |constant| finder.find(constant).is_some(), &mut codes)
            }
            (Function::StartsWith, true) => {
                let start = dictionary.partition_point(|constant| constant < text);
                let end = dictionary.partition_point(|constant| constant < text || constant.starts_with(text));
                let codes = Term::Column(ColumnRef { column, is_coded: true });
                let from = self.formula.compare(CompareOp::GreaterEqual, codes, Term::Known(start.into()));
                let to = self.formula.compare(CompareOp::Less, codes, Term::Known(end.into()));
                self.charge(2 * u64::from(dictionary.strings().len().ilog2()))?;
                return Ok(if start == end { NEVER } else { self.formula.and(from, to) });
            }
            (_, true) => dictionary.containing(text, |constant| constant.ends_with(needle), &mut codes),
            (Function::Contains, false) => {
                dictionary.contained_in(text, &mut codes);
                4 * text.len()
            }
            (_, false) => dictionary.affixes(text, function == Function::EndsWith, &mut codes),
        };
        self.charge_text(bytes_read)?;
        self.one_of_codes(column, &dictionary.coded, &codes)
    }

    /// Like [`Self::search`] without a dictionary, for few candidates.
    fn search_row_by_row(
        &mut self,
        function: Function,
        column: u32,
        is_subject: bool,
        text: &str,
    ) -> Specialised<Condition> {
        let (texts, mut matching_rows) = (self.texts(column)?, SmallVec::<u32, 64>::new());
        for row in self.candidates.0.iter().cloned().flatten() {
            let constant = texts.get(self.constants, row as usize);
            let (subject, needle) = if is_subject { (constant, text) } else { (text, constant) };
            self.charge_text(if function == Function::Contains { subject.len() / 4 } else { 0 })?;
            let holds = match function {
                Function::Contains => subject.contains(needle),
                Function::StartsWith => subject.starts_with(needle),
                Function::EndsWith => subject.ends_with(needle),
                other => other.misrouted(),
            };
            matching_rows.extend(holds.then_some(row));
        }
        Ok(self.formula.one_of_rows(matching_rows))
    }
}
