//! What registering has to say of subscriptions that it accepts.

use super::View;
use crate::index::{MANY_UNINDEXED, Segment, unindexed_warning};
use crate::xpath::ast::{Cell, Query};
use crate::xpath::display::Printer;
use crate::xpath::misleading;
use crate::xpath::symbols::SymbolTable;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use std::hash::BuildHasher;

/// The form of a filter, whichever segment numbers its names.
fn form(query: Query<'_>, symbols: &dyn SymbolTable, cells: &mut Vec<Cell>) -> u64 {
    let hasher = FixedState::default();
    query.extract(cells);
    cells.iter().fold(0, |all, cell| {
        let mut name = 0;
        let bare = cell.map_symbol(|symbol| {
            name = hasher.hash_one(symbols.resolve(symbol));
            0
        });
        // Sums, since segments order equal cells differently.
        hasher.hash_one((bare.map_references(|_| 0), name)).wrapping_add(all)
    })
}

impl Segment {
    /// How many rows of each form are tried one by one.
    fn unindexed_forms(&self) -> &HashMap<u64, usize, FixedState> {
        self.unindexed.get_or_init(|| {
            let (view, mut cells, mut forms) = (self.view(), Vec::new(), HashMap::default());
            for signature in (0..view.signature_count()).map(|number| view.signature(number)) {
                if signature.is_unindexed() {
                    let form = form(view.source(&signature), self.symbols(), &mut cells);
                    *forms.entry(form).or_default() += signature.rows.len();
                }
            }
            forms
        })
    }
}

impl View {
    /// Of the subscriptions with these ids those that most likely mislead their authors, and the first of each form that
    /// many subscriptions have and the index cannot look up; each by its place among the ids, with what to do.
    pub fn warnings<'i>(&self, ids: impl Iterator<Item = &'i str>) -> Vec<(usize, String)> {
        // Signatures of which nothing more is to be said, whatever their constants are: those of most filters.
        let mut settled: HashSet<(usize, u32), FixedState> = HashSet::default();
        let mut reported: HashSet<u64, FixedState> = HashSet::default();
        let (mut found, mut cells, mut constants) = (Vec::new(), Vec::new(), Vec::new());
        for (place, id) in ids.enumerate() {
            let Some((number, subscription)) = self.filters.find(id) else {
                let plans = &self.transformations;
                let warning = plans.find(id).and_then(|(number, own)| plans.segments[number].segment.warning_of(own));
                found.extend(warning.map(|warning| (place, warning.to_owned())));
                continue;
            };
            let segment = &self.filters.segments[number].segment;
            let (view, symbols) = (segment.view(), segment.symbols());
            let row = view.row_of(subscription);
            let signature = view.signature_of(row);
            if settled.contains(&(number, signature.number)) {
                continue;
            }
            if signature.is_unindexed()
                && let form = form(view.source(&signature), symbols, &mut cells)
                && reported.insert(form)
            {
                found.extend(self.unindexed_warning(form).map(|warning| (place, warning)));
            }
            view.constants(&signature, row, &mut constants);
            let root = view.source(&signature).extract(&mut cells);
            let prefixes = segment.prefixes_of(subscription);
            let printer = Printer {
                query: Query { cells: &cells, root },
                constants: &constants,
                symbols,
                prefixes: Some(&prefixes),
            };
            let mut reads_constants = false;
            match misleading::warning(printer, &mut reads_constants) {
                Some(warning) => found.push((place, warning)),
                None if !reads_constants && signature.rows.len() > 1 => {
                    settled.insert((number, signature.number));
                }
                None => {}
            }
        }
        found
    }

    fn unindexed_warning(&self, form: u64) -> Option<String> {
        let count: usize =
            self.filters.segments.iter().filter_map(|part| part.segment.unindexed_forms().get(&form)).sum();
        (count >= MANY_UNINDEXED).then(|| unindexed_warning(count))
    }
}
