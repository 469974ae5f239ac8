//! Filters that no document can satisfy.

use super::View;
use crate::xpath::display::Printer;
use crate::xpath::never::Judge;
use foldhash::fast::FixedState;
use hashbrown::HashSet;

impl View {
    /// Of the filters with these ids those that can never match, each by its place among the ids, and why.
    pub fn never_matching<'i>(&self, ids: impl Iterator<Item = &'i str>) -> Vec<(usize, String)> {
        // Signatures that are sound whatever their constants are: those of most filters.
        let mut sound: HashSet<(usize, u32), FixedState> = HashSet::default();
        let mut found = Vec::new();
        for (place, id) in ids.enumerate() {
            let Some((number, subscription)) = self.filters.find(id) else { continue };
            let segment = &self.filters.segments[number].segment;
            let view = segment.view();
            let row = view.row_of(subscription);
            let signature = view.signature_of(row);
            if sound.contains(&(number, signature.number)) {
                continue;
            }
            let mut constants = Vec::new();
            view.constants(&signature, row, &mut constants);
            let (query, symbols, prefixes) =
                (view.source(&signature), segment.symbols(), segment.prefixes_of(subscription));
            let judge = Judge::new(Printer { query, constants: &constants, symbols, prefixes: Some(&prefixes) });
            match judge.verdict() {
                Some(reason) => found.push((place, reason)),
                None if !judge.looked.get() => {
                    sound.insert((number, signature.number));
                }
                None => {}
            }
        }
        found
    }
}
