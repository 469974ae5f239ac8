//! Sorts the entries of a pattern table so that neighbours tend to select the same nodes. Only speed depends on this.

use sardonyx_query::ir::cells::Constant;
use std::cmp::Ordering;

/// The positions of the constants by which paths are compared, most significant first.
#[derive(Clone, Debug)]
pub(super) struct ConstantOrder(Box<[usize]>);

impl ConstantOrder {
    /// Chooses the order from the constants of some paths. Constants with few values come first, since they divide a table
    /// into few parts. Texts with many values come last, since a document contains few of them.
    pub(super) fn new(samples: &[&[Constant]]) -> ConstantOrder {
        let mut positions: Box<[usize]> = (0..samples[0].len()).collect();
        positions.sort_by_cached_key(|position| {
            let mut values: Vec<&Constant> = samples.iter().map(|constants| &constants[*position]).collect();
            values.sort_by(|a, b| compare(a, b));
            values.dedup_by(|a, b| compare(a, b).is_eq());
            (values.len() > samples.len() / 2 && !values.iter().all(|value| is_quantity(value)), values.len())
        });
        ConstantOrder(positions)
    }

    pub(super) fn compare(&self, a: &[Constant], b: &[Constant]) -> Ordering {
        let mut orderings = self.0.iter().filter_map(|position| Some(compare(a.get(*position)?, b.get(*position)?)));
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
