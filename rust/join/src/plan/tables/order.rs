//! Sorts the entries of a pattern table so that neighbours tend to select the same nodes. Only speed depends on this.

use sardonyx_query::ir::cells::Constant;
use std::cmp::Ordering;

#[derive(Clone, Debug)]
pub(super) struct ConstantOrder {
    /// The positions of the constants by which paths are compared, most significant first.
    positions: Box<[usize]>,
    /// How many of the first positions tend to end a run wherever their constants change.
    divider_count: usize,
}

impl ConstantOrder {
    /// Chooses the order from the constants of some paths. Constants with few values come first, since they divide a table
    /// into few parts. Texts with many values come last, since a document contains few of them.
    pub(super) fn new(samples: &[&[Constant]]) -> ConstantOrder {
        let rank = |position: usize| {
            let mut values: Vec<&Constant> = samples.iter().map(|constants| &constants[position]).collect();
            values.sort_by(|a, b| compare(a, b));
            values.dedup_by(|a, b| compare(a, b).is_eq());
            let is_rare_text = values.len() > samples.len() / 2 && !values.iter().all(|value| is_quantity(value));
            (is_rare_text, values.len(), position)
        };
        let mut ranks: Vec<_> = (0..samples[0].len()).map(rank).collect();
        ranks.sort_unstable();
        ConstantOrder {
            divider_count: ranks.partition_point(|(is_rare_text, ..)| !is_rare_text).saturating_sub(1),
            positions: ranks.into_iter().map(|(.., position)| position).collect(),
        }
    }

    pub(super) fn dividers(&self) -> &[usize] {
        &self.positions[..self.divider_count]
    }

    pub(super) fn compare(&self, a: &[Constant], b: &[Constant]) -> Ordering {
        let mut orderings =
            self.positions.iter().filter_map(|position| Some(compare(a.get(*position)?, b.get(*position)?)));
        orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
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
