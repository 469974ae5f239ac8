//! Lists the open absences and `NEXT` pairs of one subscription, for users who inspect its deadlines.
//!
//! Watches do not know their subscriptions. So this scans all watches, and evaluates each against a temporary shape
//! that has only the subscription's query. Nothing fires.

use super::AbsenceOperator;
use super::packed::FlatTuple;
use super::watches::{Watch, WatchId};
use crate::plan::absences::shapes::{Awaited, Shape, ShapeMember};
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use crate::state::results::query_result::PendingResult;
use std::collections::{BTreeSet, BinaryHeap};
use std::sync::Arc;

impl AbsenceOperator<'_> {
    /// Returns how many results would be reported if no further document came, and the earliest `limit` of them.
    /// Duplicates are removed as they would be on firing.
    pub(crate) fn pending_results(
        &mut self,
        population: &Population,
        subscription: &Subscription,
        limit: usize,
    ) -> (usize, Vec<PendingResult>) {
        let (mut count, mut earliest) = (0, BinaryHeap::new());
        for step in subscription.steps.iter().copied() {
            let query = &population.queries()[step];
            let Some(source) = query.key.left.filter(|_| query.key.has_deadlines()) else { continue };
            let shape = [Arc::new(Shape::new(
                population,
                &[(ShapeMember { query: step, is_intermediate: false }, subscription.since)],
            ))];
            let (mut known, mut silences) = (BTreeSet::new(), BTreeSet::new());
            let awaiting = self.watches.by_id.iter().filter(|(_, watch)| watch.awaited == Awaited::by(&query.key));
            let source_of = |watch: &Watch| {
                self.state
                    .tuples
                    .get(watch.left)
                    .map_or_else(|| FlatTuple::source_of(&watch.packed), |left| left.source)
            };
            let ids: Vec<u32> = awaiting.filter(|(_, watch)| source_of(watch) == source).map(|(id, _)| id).collect();
            for id in ids {
                self.unpack(population, id);
                let watch = &self.watches.by_id[id];
                let is_visible = self.state.tuples[watch.left].since <= subscription.since;
                for (due, elapsed) in
                    self.due_times(population, id, query.key.window).into_iter().filter(|_| is_visible)
                {
                    for due_result in self.evaluate_watch(population, &shape, watch, due, elapsed).results {
                        let roots = [watch.left]
                            .into_iter()
                            .chain(due_result.right)
                            .flat_map(|id| &self.state.tuples[id].roots);
                        let documents = roots.map(|root| self.state.documents[root.document].id.clone()).collect();
                        let pending = PendingResult { due, documents };
                        let is_new = if query.key.reports_silences() && pending.documents.len() == 1 {
                            let key: Vec<_> =
                                due_result.key.iter().map(|value| self.state.values.key(*value).to_vec()).collect();
                            silences.insert((due, key))
                        } else {
                            !query.may_repeat || known.insert((pending.clone(), due_result.nodes))
                        };
                        if is_new {
                            count += 1;
                            earliest.push(pending);
                        }
                        if earliest.len() > limit {
                            earliest.pop();
                        }
                    }
                }
                self.release_unpinned();
            }
        }
        (count, earliest.into_sorted_vec())
    }

    /// Returns `(due, elapsed)` for each time at which a watch may still report a query with this window.
    fn due_times(&self, population: &Population, id: WatchId, window: i64) -> BTreeSet<(i64, i64)> {
        let watch = &self.watches.by_id[id];
        let time = self.state.tuples[watch.left].time;
        if watch.awaited.is_next {
            let waiting = watch.partners.iter().filter(|partner| partner.is_waiting);
            return waiting.map(|partner| self.state.tuples[partner.tuple].time).map(|due| (due, due - time)).collect();
        }
        let planned = (time + self.watches.delay(id)).saturating_add(window);
        let due = self.end_of_window(population, id, window, self.waiting.now(&self.state.watermarks)).max(planned);
        (planned >= watch.due).then_some((due, window)).into_iter().collect()
    }
}
