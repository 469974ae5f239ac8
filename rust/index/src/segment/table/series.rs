//! Numeric columns with a hierarchy of zones.
//!
//! Columnar evaluation computes only with doubles. A [`Series`] holds one double for each row, and a [`NumericType`]
//! says which XPath type those doubles represent. Dates, times and durations are represented by their *order keys*,
//! which count half milliseconds.

use super::SignatureConstants;
use crate::segment::constants::{ConstantSlice, EncodedConstant, StoredConstant};
use crate::segment::zones::{self, ZONE_ROWS, Zones};
use sardonyx_query::library::Atomic;
use sardonyx_query::library::key::{self, KeyKind};

/// Integers below this limit are exact as doubles.
pub(crate) const EXACT_INTEGERS: u64 = 1 << 53;
/// Order keys below this limit can be added several times without rounding. The limit lies beyond the year 9999.
pub(crate) const EXACT_KEYS: f64 = (1_u64 << 49) as f64;
/// The [read cost](Atomic::read_bytes) of a number of 120 to 270 digits. Such numbers are well within the range of
/// doubles.
const MAX_BIG_BYTES: usize = 4096;

/// The XPath type of a value that is represented by a double.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NumericType {
    /// An `xs:integer`, which a column holds exactly.
    Integer,
    /// An `xs:decimal` or `xs:integer`, as the nearest double.
    Decimal,
    Float,
    Double,
    /// A date, a time or an `xs:dayTimeDuration`, as its order key.
    Key(KeyKind),
}

impl NumericType {
    /// Converts a value to a double and its type, or returns `None` if no double can represent it. An odd order key
    /// stands for a time between two milliseconds.
    pub(crate) fn of(value: &Atomic<'_>) -> Option<(f64, NumericType)> {
        let kind = match value {
            Atomic::Integer(integer) if integer.unsigned_abs() < EXACT_INTEGERS => {
                return Some((*integer as f64, NumericType::Integer));
            }
            Atomic::Integer(_) | Atomic::Decimal(_) => return Some((value.to_number(), NumericType::Decimal)),
            Atomic::BigInteger(_) | Atomic::BigDecimal(_) if value.read_bytes() <= MAX_BIG_BYTES => {
                return Some((value.to_number(), NumericType::Decimal));
            }
            Atomic::Float(float) => return Some((f64::from(*float), NumericType::Float)),
            Atomic::Double(double) => return Some((*double, NumericType::Double)),
            Atomic::Date(_) => KeyKind::Date,
            Atomic::Time(_) => KeyKind::Time,
            Atomic::DateTime(_) => KeyKind::DateTime,
            Atomic::DayTimeDuration(_) => KeyKind::DayTime,
            _ => return None,
        };
        let key = key::of_value(value, kind, false);
        (key.abs() < EXACT_KEYS).then_some((key, NumericType::Key(kind)))
    }

    /// Whether `number` is the exact value or the nearest double. Only an odd order key is neither.
    pub(crate) fn is_precise(self, number: f64) -> bool {
        !matches!(self, NumericType::Key(_)) || number % 2.0 == 0.0
    }
}

/// One number for each row of a signature. The series either refers to the stored column `slot`, in which strings count
/// as their numbers, or owns `derived` values.
#[derive(Debug)]
pub(crate) struct Series {
    slot: Option<u32>,
    derived: Vec<StoredConstant>,
    /// The zones of each level from 1, laid out as by [`zones::write`]. Level 1 of a stored column is in the image
    /// instead.
    zones: Vec<Vec<f32>>,
}

impl Series {
    pub(super) fn stored(constants: &SignatureConstants<'_>, slot: u32) -> Series {
        Series { slot: Some(slot), derived: Vec::new(), zones: vec![Vec::new()] }.with_upper_zones(constants)
    }

    /// Creates a series that owns its values, none of which may be NaN.
    pub(super) fn derived(constants: &SignatureConstants<'_>, values: impl Iterator<Item = f64>) -> Series {
        // Unlike stored constants, derived values keep the sign of zero.
        let derived: Vec<StoredConstant> = values.map(bytemuck::cast).collect();
        let mut lowest = Vec::new();
        if constants.levels() > 0 {
            zones::write(&derived, &mut lowest);
        }
        Series { slot: None, derived, zones: vec![lowest] }.with_upper_zones(constants)
    }

    fn with_upper_zones(mut self, constants: &SignatureConstants<'_>) -> Series {
        for level in 1..constants.levels() {
            let Zones { lows, highs } = self.zones(constants, level);
            let lows = lows.chunks(ZONE_ROWS).map(|block| block.iter().copied().fold(f32::INFINITY, f32::min));
            let highs = highs.chunks(ZONE_ROWS).map(|block| block.iter().copied().fold(f32::NEG_INFINITY, f32::max));
            let next_level = lows.chain(highs).collect();
            self.zones.push(next_level);
        }
        self
    }

    #[inline]
    pub(crate) fn values<'a>(&'a self, constants: &SignatureConstants<'a>) -> ConstantSlice<'a> {
        self.slot.map_or(ConstantSlice::Wide(&self.derived), |slot| constants.column(slot))
    }

    /// The zones of a level from 1 to [`SignatureConstants::levels`]. Each zone covers [`ZONE_ROWS`] zones or rows of
    /// the level below.
    #[inline]
    pub(crate) fn zones<'a>(&'a self, constants: &SignatureConstants<'a>, level: usize) -> Zones<'a> {
        match (self.slot, constants.zones) {
            (Some(slot), Some(section)) if level == 1 => Zones::of(section, slot, constants.rows),
            _ => {
                let bounds = &self.zones[level - 1];
                let (lows, highs) = bounds.split_at(bounds.len() / 2);
                Zones { lows, highs }
            }
        }
    }

    /// The least and the greatest value of a series of numbers.
    pub(super) fn bounds(&self, constants: &SignatureConstants<'_>) -> (f64, f64) {
        let values = self.values(constants);
        let numbers = (0..constants.rows).map(|row| values.get(row).as_number());
        numbers.fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), number| (low.min(number), high.max(number)))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.derived[..]) + self.zones.iter().map(|zones| size_of_val(&zones[..])).sum::<usize>()
    }
}
