//! Zone maps: the minimum and maximum of each block of a column, with which a scan skips most blocks.
//!
//! Zones help only if a block holds similar rows. So the rows of a run are ordered like the leaves of a k-d tree
//! (Bentley, CACM 18(9), 1975): they are split at the median of one column, then of the next, down to single blocks.
//! Each block then covers a small box, and few boxes contain the values of a document. The image stores the lowest
//! level of zones, and `table/series.rs` derives the higher levels.

use super::constants::{EncodedConstant, StoredConstant};
use std::ops::Range;

/// The number of rows in a block, and the fan-out between levels of zones.
pub(crate) const ZONE_ROWS: usize = 32;
/// Signatures with fewer rows have no zones.
pub(crate) const MIN_ZONED_ROWS: usize = 4 * ZONE_ROWS;

/// The bounds of each block of one column. They are rounded outwards to `f32`, which halves their size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Zones<'a> {
    pub(crate) lows: &'a [f32],
    pub(crate) highs: &'a [f32],
}

impl<'a> Zones<'a> {
    /// Borrows the zones of one slot. `section` starts at the zones of a signature that has `rows` rows.
    pub(crate) fn of(section: &'a [f32], slot: u32, rows: usize) -> Zones<'a> {
        let blocks = rows.div_ceil(ZONE_ROWS);
        let start = slot as usize * 2 * blocks;
        Zones { lows: &section[start..start + blocks], highs: &section[start + blocks..start + 2 * blocks] }
    }

    /// The tightest `f32` interval that contains `value`.
    #[inline]
    pub(crate) fn around(value: f64) -> (f32, f32) {
        (round_down(value), round_up(value))
    }
}

/// Appends the zones of one column: the least [coordinate](EncodedConstant::as_coordinate) of every block, and then the
/// greatest.
pub(crate) fn write(column: &[StoredConstant], into: &mut Vec<f32>) {
    let blocks = || column.chunks(ZONE_ROWS).map(|block| block.iter().map(|value| value.as_coordinate()));
    into.extend(blocks().map(|block| round_down(block.fold(f64::INFINITY, f64::min))));
    into.extend(blocks().map(|block| round_up(block.fold(f64::NEG_INFINITY, f64::max))));
}

fn round_down(value: f64) -> f32 {
    let rounded = value as f32;
    if f64::from(rounded) > value { rounded.next_down() } else { rounded }
}

fn round_up(value: f64) -> f32 {
    let rounded = value as f32;
    if f64::from(rounded) < value { rounded.next_up() } else { rounded }
}

/// One axis of the k-d tree, with a value for each row of a signature.
#[derive(Debug)]
pub(crate) struct Dimension {
    pub(crate) values: Vec<f64>,
    /// Whether the column has few distinct values and is tested for equality. Rows are split by such dimensions first.
    pub(crate) is_category: bool,
}

/// Puts the rows of a run into k-d tree order. `start` is the run's position in its signature, which determines the
/// block boundaries.
pub(crate) fn arrange(rows: &mut [u32], start: usize, dimensions: &[Dimension]) {
    let mut pending = vec![(start..start + rows.len(), 0)];
    while let Some((positions, next_dimension)) = pending.pop() {
        let Some(middle) = split_point(&positions) else { continue };
        let partition = &mut rows[positions.start - start..positions.end - start];
        let differs = |number: &usize| {
            let values = &dimensions[*number].values;
            partition.iter().any(|row| values[*row as usize] != values[partition[0] as usize])
        };
        let categories = (0..dimensions.len()).filter(|number| dimensions[*number].is_category);
        let in_turn = (next_dimension..next_dimension + dimensions.len()).map(|number| number % dimensions.len());
        let Some(number) = categories.chain(in_turn).find(differs) else { continue };
        let Dimension { values, is_category } = &dimensions[number];
        let order = |a: &u32, b: &u32| values[*a as usize].total_cmp(&values[*b as usize]).then_with(|| a.cmp(b));
        let (_, median, _) = partition.select_nth_unstable_by(middle - positions.start, order);
        let (middle, next_dimension) = if *is_category {
            // Never split a category, so that the other dimensions order all its rows together.
            let median = values[*median as usize];
            let has_less = partition.iter().any(|row| values[*row as usize] < median);
            let is_before = |row: &u32| values[*row as usize] < median || !has_less && values[*row as usize] == median;
            partition.sort_by_key(|row| !is_before(row));
            (positions.start + partition.partition_point(is_before), next_dimension)
        } else {
            (middle, number + 1)
        };
        pending.extend([(positions.start..middle, next_dimension), (middle..positions.end, next_dimension)]);
    }
}

/// The zone boundary nearest to the middle of a range, at the highest level that has a boundary inside the range.
/// Returns `None` within a single block.
fn split_point(positions: &Range<usize>) -> Option<usize> {
    let sizes = (1..=(positions.end - 1).checked_ilog(ZONE_ROWS)?).rev().map(|level| ZONE_ROWS.pow(level));
    let nearest = |size: usize| (positions.start.midpoint(positions.end) + size / 2) / size * size;
    sizes.map(nearest).find(|boundary| positions.start < *boundary && *boundary < positions.end)
}
