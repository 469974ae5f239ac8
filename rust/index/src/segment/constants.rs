//! The encoding of the constants in a signature's columns.
//!
//! A number is stored as a float. A string is stored as its number in the segment's string table, inside a NaN bit
//! pattern; numeric constants are never NaN, so those patterns are free. A constant takes eight bytes, or four if all
//! constants of the signature fit without loss.

use bytemuck::{Pod, Zeroable};
use std::ops::Range;

/// A constant in eight bytes: an `f64`, or a tagged string number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Pod, Zeroable)]
#[repr(transparent)]
pub struct StoredConstant(u64);

const STRING_TAG: u64 = 0xFFFF << 48;

/// A constant in four bytes: an `f32`, or a tagged string number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Pod, Zeroable)]
#[repr(transparent)]
pub(crate) struct NarrowConstant(u32);

const NARROW_STRING_TAG: u32 = 0xFFC0_0000;

/// Decodes constants of either width, so that a loop over a column is written once.
pub trait EncodedConstant: Copy + PartialEq {
    /// Encodes a string number, or returns `None` if it is too large for this width.
    fn string(number: u32) -> Option<Self>;

    /// The string number, or `None` for a numeric constant.
    fn as_string(self) -> Option<u32>;

    /// The numeric value, or NaN for a string.
    fn as_number(self) -> f64;

    /// The value by which zones order the constant: its numeric value, or its string number.
    #[inline]
    fn as_coordinate(self) -> f64 {
        self.as_string().map_or_else(|| self.as_number(), f64::from)
    }
}

impl StoredConstant {
    pub fn string(number: u32) -> StoredConstant {
        StoredConstant(STRING_TAG | u64::from(number))
    }

    /// Encodes a number. Negative zero becomes zero, so that equal numbers have equal bits.
    pub fn number(number: f64) -> StoredConstant {
        StoredConstant((number + 0.0).to_bits())
    }
}

impl EncodedConstant for StoredConstant {
    #[inline]
    fn string(number: u32) -> Option<StoredConstant> {
        Some(StoredConstant::string(number))
    }

    #[inline]
    fn as_string(self) -> Option<u32> {
        (self.0 >> 48 == 0xFFFF).then_some(self.0 as u32)
    }

    #[inline]
    fn as_number(self) -> f64 {
        f64::from_bits(self.0)
    }
}

impl NarrowConstant {
    fn of(value: StoredConstant) -> Option<NarrowConstant> {
        match value.as_string() {
            Some(number) => NarrowConstant::string(number),
            None => {
                let number = value.as_number() as f32;
                (f64::from(number) == value.as_number()).then_some(NarrowConstant(number.to_bits()))
            }
        }
    }

    fn widen(self) -> StoredConstant {
        self.as_string().map_or_else(|| StoredConstant::number(self.as_number()), StoredConstant::string)
    }
}

impl EncodedConstant for NarrowConstant {
    #[inline]
    fn string(number: u32) -> Option<NarrowConstant> {
        (number < !NARROW_STRING_TAG).then_some(NarrowConstant(NARROW_STRING_TAG | number))
    }

    #[inline]
    fn as_string(self) -> Option<u32> {
        (self.0 >= NARROW_STRING_TAG).then_some(self.0 & !NARROW_STRING_TAG)
    }

    #[inline]
    fn as_number(self) -> f64 {
        f64::from(f32::from_bits(self.0))
    }
}

/// Borrowed constants, all of the same width.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ConstantSlice<'a> {
    Wide(&'a [StoredConstant]),
    Narrow(&'a [NarrowConstant]),
}

impl<'a> ConstantSlice<'a> {
    /// Borrows `count` constants that [`write()`] put at the start of `words`.
    #[inline]
    pub(crate) fn read(words: &'a [u64], is_narrow: bool, count: usize) -> ConstantSlice<'a> {
        if is_narrow {
            ConstantSlice::Narrow(&bytemuck::cast_slice(&words[..count.div_ceil(2)])[..count])
        } else {
            ConstantSlice::Wide(bytemuck::cast_slice(&words[..count]))
        }
    }

    #[inline]
    pub(crate) fn slice(self, range: Range<usize>) -> ConstantSlice<'a> {
        match self {
            ConstantSlice::Wide(values) => ConstantSlice::Wide(&values[range]),
            ConstantSlice::Narrow(narrow_values) => ConstantSlice::Narrow(&narrow_values[range]),
        }
    }

    #[inline]
    pub(crate) fn get(self, at: usize) -> StoredConstant {
        match self {
            ConstantSlice::Wide(values) => values[at],
            ConstantSlice::Narrow(narrow_values) => narrow_values[at].widen(),
        }
    }
}

/// Appends the constants of one signature, in the narrow encoding if all of them fit. Returns whether they did.
pub(crate) fn write(values: &[StoredConstant], into: &mut Vec<u64>) -> bool {
    let start = into.len();
    let all_fit = values.chunks(2).all(|pair| {
        let narrow = |at: usize| pair.get(at).map_or(Some(NarrowConstant(0)), |value| NarrowConstant::of(*value));
        let (Some(first), Some(second)) = (narrow(0), narrow(1)) else { return false };
        into.push(bytemuck::cast([first, second]));
        true
    });
    if !all_fit {
        into.truncate(start);
        into.extend_from_slice(bytemuck::cast_slice(values));
    }
    all_fit
}

#[cfg(test)]
mod tests {
    use super::*;

    fn constants(values: &[StoredConstant]) -> (bool, Vec<StoredConstant>, usize) {
        let mut words = Vec::new();
        let is_narrow = write(values, &mut words);
        let read = ConstantSlice::read(&words, is_narrow, values.len());
        (is_narrow, (0..values.len()).map(|at| read.get(at)).collect(), words.len())
    }

    #[test]
    fn constants_that_fit_are_narrow() {
        let fitting = [
            StoredConstant::number(0.0),
            StoredConstant::number(-0.0),
            StoredConstant::number(-2.5),
            StoredConstant::number(f64::from(f32::MAX)),
            StoredConstant::number(f64::from(f32::MIN_POSITIVE / 2.0)),
            StoredConstant::number(f64::INFINITY),
            StoredConstant::number(f64::NEG_INFINITY),
            StoredConstant::string(0),
            StoredConstant::string(!NARROW_STRING_TAG - 1),
        ];
        for count in 0..=fitting.len() {
            assert_eq!(constants(&fitting[..count]), (true, fitting[..count].to_vec(), count.div_ceil(2)));
        }
    }

    #[test]
    fn constants_that_do_not_fit_stay_wide() {
        let others = [0.1, 16_777_217.0, f64::MAX, f64::MIN_POSITIVE, 1e-46].map(StoredConstant::number);
        for value in
            others.into_iter().chain([StoredConstant::string(!NARROW_STRING_TAG), StoredConstant::string(u32::MAX)])
        {
            let values = [StoredConstant::number(1.0), StoredConstant::string(7), value];
            assert_eq!(constants(&values), (false, values.to_vec(), 3));
        }
    }
}
