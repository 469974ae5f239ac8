//! Moves the first subscriptions of a bulk registration into the pattern table that later subscriptions have opened.
//!
//! The first paths of a structure get separate sources, and each source costs a tuple for each root. A subscription of the
//! current version has no state yet, so it can simply be compiled again.

use crate::plan::parts::SourceKind;
use crate::plan::patterns::paths::CompiledPath;
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use crate::plan::tables::placement::Placement;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use std::sync::Arc;

/// The subscriptions are moved when a table has this many entries.
const ENTRY_COUNT: usize = 8;
const MAX_UNPLACED: usize = 1024;

fn cell_count(path: &CompiledPath) -> usize {
    path.parts().0.len()
}

impl Population {
    /// Must be called after a subscription has been added.
    pub(super) fn revisit_unplaced(&mut self, id: Arc<str>) {
        if self.table_planner.is_none() || !self.paths.has_unindexed_constants() {
            return;
        }
        let Some(added) = self.find(&id) else { return };
        let is_placed = !added.table_places.is_empty();
        if added.table_places.iter().any(|place| self.tables.len_of(place.table) == ENTRY_COUNT) {
            let size = self.roots(added).map(cell_count).sum();
            self.place_again(size);
        } else if !is_placed && self.unplaced.len() < MAX_UNPLACED && self.roots(added).any(CompiledPath::suits_table) {
            let size = self.roots(added).map(cell_count).sum();
            self.unplaced.push((id, size));
        }
    }

    fn roots(&self, subscription: &Subscription) -> impl Iterator<Item = &CompiledPath> {
        let sides = subscription.steps.iter().flat_map(|step| self.queries[*step].key.sides());
        sides.filter_map(|(_, source)| match self.parts.sources[source].kind {
            SourceKind::Pattern { path, .. } => Some(self.paths.get(path)),
            _ => None,
        })
    }

    /// Takes the subscriptions whose root paths have `size` cells, and so probably have the structure of the table.
    ///
    /// All subscriptions are removed first, since a block that has a source stays out of tables. Removing them in reverse
    /// gives them their former numbers again.
    fn place_again(&mut self, size: usize) {
        let mut removed = Vec::new();
        let similar: Vec<_> = self.unplaced.extract_if(.., |(_, other)| *other == size).collect();
        for (id, _) in similar.into_iter().rev() {
            removed.extend(self.find(&id).cloned());
            self.remove(&id);
        }
        let limits = std::mem::replace(&mut self.limits, QueryLimits::STORED);
        for subscription in removed.into_iter().rev() {
            self.insert(subscription.registration(), &Placement::Automatic, None)
                .expect("a query that was compiled before");
            self.set_warning(&subscription.id, subscription.warning);
        }
        self.limits = limits;
    }
}
