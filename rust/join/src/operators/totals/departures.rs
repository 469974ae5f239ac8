//! Skips the *departures*, the times at which values leave a window, that can make no general `HAVING` true.
//!
//! One search can rule out a whole *stretch* of departures, for many windows (`enclosures.rs`). This matters if a series
//! has many windows, and if an advance has run ahead of a key, because each new document then changes the departures
//! of a whole window.

use super::enclosures::subtree_test;
use super::table::ColumnTable;
use super::transitions::Slide;
use crate::plan::totals::having_index::Subtree;

/// With several windows, the search looks ahead by this many intervals between documents.
const LOOK_AHEAD: i64 = 4;

/// Lowers `end` to the first departure from `start` on that may make a condition true.
struct DepartureSearch<'s> {
    table: &'s ColumnTable,
    start: i64,
    end: i64,
    /// Fewer departures are not tested.
    shortest_stretch: usize,
    visited: u64,
}

impl DepartureSearch<'_> {
    fn visit(&mut self, subtree: Subtree<'_>) {
        let views = subtree.views();
        if views.windows.0 == views.windows.1 {
            return self.visit_window(subtree, views.windows.0);
        }
        self.visited += 1;
        let change = self.table.departure_change(subtree.form(), views, (self.start, self.end - 1));
        if self.start < self.end && change.is_some_and(|change| subtree.may_turn_true(&change)) {
            subtree.parts().for_each(|part| self.visit(part));
        }
    }

    /// Handles conditions with one window. The stretch doubles after a skip, and halves otherwise.
    fn visit_window(&mut self, subtree: Subtree<'_>, window: i64) {
        let (table, roots) = (self.table, self.table.roots());
        let position = |time: i64| roots.first_at_or_after(time.saturating_sub(window), 0..roots.len());
        let departure = |at: usize| roots.time(at).map_or(i64::MAX, |time| time.saturating_add(window));
        let (mut at, stop) = (position(self.start), position(self.end));
        let mut length = if self.shortest_stretch > 1 { self.shortest_stretch } else { LOOK_AHEAD as usize };
        loop {
            length = length.min(stop.saturating_sub(at));
            if length < self.shortest_stretch {
                break;
            }
            let times = (departure(at), departure(at + length - 1));
            let mut test = subtree_test(|views| table.departure_change(subtree.form(), views, times));
            if subtree.search(&mut self.visited, &mut test, &mut |_| true) {
                length /= 2;
            } else {
                (at, length) = (position(times.1 + 1), 2 * length);
            }
        }
        self.end = self.end.min(departure(at));
    }
}

impl Slide<'_> {
    /// Returns a time after the moment that is no later than the next departure which must be evaluated, or `None` if all
    /// values have departed.
    pub(super) fn next_departure(&mut self, table: &ColumnTable) -> Option<i64> {
        let Slide { index, longest, time, until, .. } = *self;
        let (shortest, roots) = (index.shortest_window(), table.roots());
        let mut search =
            DepartureSearch { table, start: time + 1, end: until.max(time + 1), shortest_stretch: 2, visited: 0 };
        if shortest < longest {
            // Some window loses a value all the time, so the search goes on beyond the next documents.
            let previous = roots.first_at_or_after(time, 0..roots.len()).checked_sub(1).and_then(|at| roots.time(at));
            let ahead = previous.map_or(0, |previous| (time - previous).saturating_mul(LOOK_AHEAD));
            (search.end, search.shortest_stretch) = (search.end.max(time.saturating_add(ahead)), 1);
        }
        search.end = self.next_moment.map_or(search.end, |next| next.min(search.end));
        index.roots().for_each(|root| search.visit(root));
        let DepartureSearch { end, visited, .. } = search;
        let first =
            roots.first_at_or_after(end.saturating_sub(index.longest_finite_window()?.min(longest)), 0..roots.len());
        let next = roots.time(first).map(|time| time.saturating_add(shortest).max(end));
        self.searches += visited;
        next
    }
}
