//! Removes the paths of subscriptions that are gone.
//!
//! A subscription records every path that compiling it has interned, including the paths in the keys of its parts. A
//! shared part may also keep a path that only its first subscriber has written. All other paths are unused. They are
//! looked for once as many subscriptions have gone as remain, so the search costs a constant for each removal.

use crate::plan::patterns::paths::PathId;
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::HashSet;

impl Population {
    pub(super) fn remove_unused_paths_if_due(&mut self) {
        if self.discarded_count <= self.len() {
            return;
        }
        self.discarded_count = 0;
        let mut used: HashSet<PathId, FixedState> = self.paths_of_parts().collect();
        used.extend(self.subscriptions.iter().flat_map(|(_, subscription)| &subscription.paths));
        for (skeleton, _) in self.histories.clone().iter().filter(|(skeleton, _)| !used.contains(*skeleton)) {
            self.histories.remove_mut(skeleton);
        }
        for (structure, _) in self.whole_blocks.clone().iter().filter(|(structure, _)| !used.contains(*structure)) {
            self.whole_blocks.remove_mut(structure);
        }
        used.extend(self.histories.values().flat_map(|history| history.paths()));
        used.extend(self.whole_blocks.values());
        self.paths.retain(|id| used.contains(&id));
    }

    /// The paths that parts keep outside their keys.
    fn paths_of_parts(&self) -> impl Iterator<Item = PathId> {
        let absolute = self.parts.pattern_nodes.iter().filter_map(|(_, node)| node.absolute_path);
        let written = self.queries.iter().flat_map(|(_, query)| &query.references.written_paths);
        absolute
            .chain(written.map(|written| written.path))
            .chain(self.parts.variants.paths())
            .chain(self.root_paths.paths())
    }
}
