//! Sorts the entries of a pattern table so that neighbours tend to select the same nodes. Only speed depends on this.
//!
//! Constants with few values come first, and divide a table into parts. Within a part, one quantity gives about one run.
//! Several quantities with many values are ordered along a Z-order curve. Texts with many values come last.

use crate::plan::patterns::paths::CompiledPath;
use crate::plan::patterns::selectivity::negated_slots;
use sardonyx_query::ir::cells::Constant;
use std::cmp::Ordering;

/// A quantity with more values does not divide the table.
const MAX_DIVIDING_VALUES: usize = 48;
const MAX_CURVE_AXES: usize = 8;
const RANK_BITS: usize = u64::BITS as usize / MAX_CURVE_AXES;
/// The entries for each run if neighbours are unrelated, and if they differ in a text that few documents have.
const ENTRIES_PER_RANDOM_RUN: usize = 4;
const ENTRIES_PER_NEGATED_TEXT: usize = 128;

#[derive(Debug)]
pub(super) struct ConstantOrder {
    /// The positions of the constants that are compared before the curve, and after it.
    dividers: Vec<usize>,
    others: Vec<usize>,
    /// The position and the sorted sample values of each axis of the curve.
    axes: Vec<(usize, Vec<Constant>)>,
    /// The estimated number of parts that the dividers form.
    part_count: usize,
    /// The estimated number of entries for each run that a text with many values ends.
    entries_per_text: usize,
    /// Whether the samples differ in one constant only, so that other samples would give the same order.
    pub(super) is_linear: bool,
}

fn compare_at(positions: &[usize], a: &[Constant], b: &[Constant]) -> Ordering {
    let mut orderings = positions.iter().filter_map(|position| Some(compare(a.get(*position)?, b.get(*position)?)));
    orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}

impl ConstantOrder {
    /// Chooses the order from some paths with the same cells.
    pub(super) fn new(paths: &[&CompiledPath]) -> ConstantOrder {
        let samples: Vec<&[Constant]> = paths.iter().map(|path| path.parts().2).collect();
        let distinct = |positions: &[usize]| {
            let mut sorted = samples.clone();
            sorted.sort_by(|a, b| compare_at(positions, a, b));
            sorted.dedup_by(|a, b| compare_at(positions, a, b).is_eq());
            sorted
        };
        let repeats = |count: usize| count * 8 <= samples.len() * 7;
        let mut counts: Vec<_> =
            (0..samples[0].len()).map(|position| (distinct(&[position]).len(), position)).collect();
        counts.sort_unstable();
        let is_copy = |a: usize, b: usize| samples.iter().all(|sample| compare(&sample[a], &sample[b]).is_eq());
        let is_linear =
            counts.iter().all(|(count, position)| *count == 1 || is_copy(*position, counts[counts.len() - 1].1));
        let has_quantities = |position: usize| samples.iter().all(|constants| is_quantity(&constants[position]));
        let finest = counts.iter().map(|(_, position)| *position).rfind(|position| has_quantities(*position));
        let [mut dividers, mut quantities, mut texts]: [Vec<usize>; 3] = Default::default();
        for (count, position) in counts {
            match (has_quantities(position), repeats(count)) {
                (false, false) => texts.push(position),
                (false, true) => dividers.push(position),
                (true, true) if count <= MAX_DIVIDING_VALUES && Some(position) != finest => dividers.push(position),
                (true, _) => quantities.push(position),
            }
        }
        let mut axes: Vec<usize> = quantities.iter().copied().take(MAX_CURVE_AXES).collect();
        axes.dedup_by(|a, b| is_copy(*a, *b));
        let with_values =
            |axis: &usize| (*axis, distinct(&[*axis]).iter().map(|sample| sample[*axis].clone()).collect());
        let negated = negated_slots(paths[0].query());
        let entries_per_text = texts.iter().map(|position| match negated.contains(&(*position as u32)) {
            true => ENTRIES_PER_NEGATED_TEXT,
            false => ENTRIES_PER_RANDOM_RUN,
        });
        ConstantOrder {
            axes: axes.iter().filter(|_| axes.len() > 1).map(with_values).collect(),
            part_count: match distinct(&dividers).len() {
                count if count <= samples.len() / 2 => count,
                // The fewer samples repeat a part, the more parts they have missed.
                count => (samples.len() * count / 2).checked_div(samples.len() - count).unwrap_or(usize::MAX),
            },
            entries_per_text: entries_per_text.min().unwrap_or(usize::MAX),
            dividers,
            others: [quantities, texts].concat(),
            is_linear,
        }
    }

    /// Estimates the runs of one node in a table with `count` entries.
    pub(super) fn expected_runs(&self, count: usize) -> usize {
        // A boundary crosses all but one dimension of the grid that the entries of a part form.
        let (part_size, dimensions) = (count.div_ceil(self.part_count), self.axes.len() as u32);
        let side = match dimensions {
            0 => part_size,
            2 => part_size.isqrt(),
            _ => (1..part_size).find(|side| side.saturating_pow(dimensions) >= part_size).unwrap_or(1),
        };
        let runs = self.part_count.min(count) * (part_size / side.max(1)) + count / self.entries_per_text;
        runs.min(count.div_ceil(ENTRIES_PER_RANDOM_RUN))
    }

    /// Interleaves the bits of the ranks that the constants have among the samples.
    fn curve_position(&self, constants: &[Constant]) -> u64 {
        let spread = |(number, (position, values)): (usize, &(usize, Vec<Constant>))| {
            let constant = constants.get(*position)?;
            let rank =
                (values.partition_point(|value| compare(value, constant).is_lt()) << RANK_BITS) / (values.len() + 1);
            Some((0..RANK_BITS).map(|bit| (rank as u64 >> bit & 1) << (bit * MAX_CURVE_AXES + number)).sum::<u64>())
        };
        self.axes.iter().enumerate().filter_map(spread).sum()
    }

    /// Returns a function that compares other constants with `constants`.
    pub(super) fn comparison_with(&self, constants: &[Constant]) -> impl Fn(&[Constant]) -> Ordering {
        let position = self.curve_position(constants);
        move |other| {
            compare_at(&self.dividers, other, constants)
                .then_with(|| self.curve_position(other).cmp(&position))
                .then_with(|| compare_at(&self.others, other, constants))
        }
    }
}

/// Whether a constant looks like a number, a date, a time or a duration.
fn is_quantity(constant: &Constant) -> bool {
    let Constant::String(text) = constant else { return true };
    text.trim_start_matches(['-', 'P', 'T']).starts_with(|first: char| first.is_ascii_digit())
}

/// Compares numbers by value. Shorter texts come first, which puts `PT9M` before `PT10M`.
fn compare(a: &Constant, b: &Constant) -> Ordering {
    let [(a_number, a_text), (b_number, b_text)] = [a, b].map(|constant| match constant {
        Constant::Number(number) => (*number, ""),
        Constant::String(text) => (text.parse().unwrap_or(f64::NAN), &**text),
    });
    a_number.total_cmp(&b_number).then((a_text.len(), a_text).cmp(&(b_text.len(), b_text)))
}
