//! Forms of queries that many subscriptions have, and that the index cannot look up.

use super::View;
use super::screening::{Screen, Suspect};
use crate::index::{self, MANY_UNINDEXED, Segment, Signature, unindexed_warning};
use crate::xpath::ast::{Cell, Query};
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

struct Unindexed;

impl Screen for Unindexed {
    fn suspects(&mut self, signature: &Signature) -> bool {
        signature.is_unindexed()
    }

    fn stands_out(&mut self, _: &Signature, _: u32) -> bool {
        true
    }
}

impl View {
    /// The first of these ids for each form that many subscriptions have and the index cannot look up.
    pub(super) fn unindexed(&self, ids: &[&str]) -> Vec<(usize, String)> {
        let mut reported: HashSet<u64, FixedState> = HashSet::default();
        let (mut found, mut cells) = (Vec::new(), Vec::new());
        for Suspect { place, segment, subscription } in self.suspects(ids, |_| Unindexed) {
            let view: index::View<'_> = segment.view();
            let signature = view.signature_of(view.row_of(subscription));
            if signature.is_unindexed()
                && let form = form(view.source(&signature), segment.symbols(), &mut cells)
                && reported.insert(form)
            {
                let parts = self.filters.segments.iter();
                let count: usize = parts.filter_map(|part| part.segment.unindexed_forms().get(&form)).sum();
                found.extend((count >= MANY_UNINDEXED).then(|| (place, unindexed_warning(count))));
            }
        }
        found
    }
}
