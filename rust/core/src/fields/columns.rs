//! Growing columns, laid out so that Arrow can take over their buffers.
//!
//! Nulls are never written one by one. A value is set at its row, and the rows that were skipped become null.

use super::{Field, Kind, Scalar};
use std::ops::Range;

/// The values of a field, or the elements of its arrays.
#[derive(Debug)]
pub struct Column {
    /// For each row, whether it is not null.
    pub valid: Vec<bool>,
    /// An entry for each row, including null rows.
    pub values: Values,
}

/// The buffers of a column. Offsets begin with 0, and then have the end of each row.
#[derive(Debug)]
pub enum Values {
    /// Integers, truth values, days or microseconds since 1970, or the bits of doubles. Each fits the field's type.
    Words(Vec<i64>),
    /// Decimals in units of their last digit.
    Decimals(Vec<i128>),
    /// Offsets, and the UTF-8 of all rows.
    Texts(Vec<i64>, Vec<u8>),
    /// Offsets, and the elements of all rows.
    Arrays(Vec<i64>, Box<Column>),
    /// A column for each member.
    Structs(Vec<Column>),
}

impl Column {
    fn new(values: Values) -> Column {
        Column { valid: Vec::new(), values }
    }

    /// An empty column of structs whose members are some of the fields.
    pub(super) fn of_structs(fields: &[Field], members: Range<usize>) -> Column {
        let texts = || Column::new(Values::Texts(vec![0], Vec::new()));
        let columns = fields[members].iter().map(|field| {
            let column = match &field.kind {
                Kind::Scalar(Scalar::String, _) => texts(),
                Kind::Scalar(Scalar::Decimal(..), _) => Column::new(Values::Decimals(Vec::new())),
                Kind::Scalar(..) => Column::new(Values::Words(Vec::new())),
                Kind::Struct(members) => Column::of_structs(fields, members.clone()),
                Kind::Rescued(_) => Column::new(Values::Structs(vec![texts(), texts()])),
            };
            if field.is_array { Column::new(Values::Arrays(vec![0], Box::new(column))) } else { column }
        });
        Column::new(Values::Structs(columns.collect()))
    }

    /// Adds a row that is not null. The caller appends its value to the buffers.
    #[inline(always)]
    fn begin(&mut self, row: usize) -> &mut Values {
        if self.valid.len() != row {
            self.resize(row);
        }
        self.valid.push(true);
        &mut self.values
    }

    #[inline(always)]
    pub(super) fn set_number(&mut self, row: usize, number: i128) {
        match self.begin(row) {
            Values::Words(words) => words.push(number as i64),
            Values::Decimals(decimals) => decimals.push(number),
            _ => unreachable!("the column holds no numbers"),
        }
    }

    #[inline(always)]
    pub(super) fn set_text(&mut self, row: usize, text: &[u8]) {
        let Values::Texts(offsets, bytes) = self.begin(row) else { unreachable!("the column holds no texts") };
        bytes.extend_from_slice(text);
        offsets.push(bytes.len() as i64);
    }

    /// Sets an array of `size` nulls. Returns the column of the elements, and the row of the first one.
    pub(super) fn set_array(&mut self, row: usize, size: usize) -> (&mut Column, usize) {
        let Values::Arrays(offsets, elements) = self.begin(row) else { unreachable!("the column holds no arrays") };
        let first = offsets[row] as usize;
        offsets.push((first + size) as i64);
        (elements, first)
    }

    /// Sets a struct of nulls. Returns the columns of the members, in which it has the same row.
    #[inline]
    pub(super) fn set_struct(&mut self, row: usize) -> &mut [Column] {
        self.valid.resize(row, false);
        let Values::Structs(members) = self.begin(row) else { unreachable!("the column holds no structs") };
        members
    }

    /// Drops the rows from `rows` on, or adds nulls up to there. The columns inside get their exact lengths too.
    pub(super) fn resize(&mut self, rows: usize) {
        let resize_offsets = |offsets: &mut Vec<i64>| {
            offsets.resize(rows + 1, offsets[offsets.len() - 1]);
            offsets[rows] as usize
        };
        self.valid.resize(rows, false);
        match &mut self.values {
            Values::Words(words) => words.resize(rows, 0),
            Values::Decimals(decimals) => decimals.resize(rows, 0),
            Values::Texts(offsets, bytes) => bytes.truncate(resize_offsets(offsets)),
            Values::Arrays(offsets, elements) => elements.resize(resize_offsets(offsets)),
            Values::Structs(members) => members.iter_mut().for_each(|member| member.resize(rows)),
        }
    }

    /// Appends rows of another column of the same field. Both must have exact lengths, see [`Self::resize`].
    pub(super) fn append(&mut self, source: &Column, rows: Range<usize>) {
        let append_offsets = |offsets: &mut Vec<i64>, added: &[i64]| {
            let shift = offsets[offsets.len() - 1] - added[rows.start];
            offsets.extend(added[rows.start + 1..rows.end + 1].iter().map(|end| end + shift));
            added[rows.start] as usize..added[rows.end] as usize
        };
        self.valid.extend_from_slice(&source.valid[rows.clone()]);
        match (&mut self.values, &source.values) {
            (Values::Words(words), Values::Words(added)) => words.extend_from_slice(&added[rows]),
            (Values::Decimals(decimals), Values::Decimals(added)) => decimals.extend_from_slice(&added[rows]),
            (Values::Texts(offsets, bytes), Values::Texts(added_offsets, added)) => {
                bytes.extend_from_slice(&added[append_offsets(offsets, added_offsets)]);
            }
            (Values::Arrays(offsets, elements), Values::Arrays(added_offsets, added)) => {
                elements.append(added, append_offsets(offsets, added_offsets));
            }
            (Values::Structs(members), Values::Structs(added)) => {
                members.iter_mut().zip(added).for_each(|(member, added)| member.append(added, rows.clone()));
            }
            _ => unreachable!("the columns have different types"),
        }
    }
}
