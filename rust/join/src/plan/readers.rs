//! Which queries read each source.
//!
//! A source's indexes of its queries are built when a document first needs them. From then on, a change of a few
//! subscriptions updates them, and a change of many has them built again.

use super::bounds::{Bound, BoundIndex, Dimension};
use super::changes::Changes;
use super::flows::{patterns, reads};
use super::parts::{AS_FOLLOWER, QueryId, Source, SourceId, SourceKind};
use super::population::Population;
use super::query::QueryKey;
use super::shapes::{Member, TimedReaders};
use super::shared::{Numbers, add_sorted, remove_sorted};
use super::stream_sets::{self, stream_set_id};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::sync::{Arc, OnceLock};

/// Updating an index for one subscription costs about as much as building it for so many.
const UPDATE_COST: usize = 64;

/// The queries that have bounds on the measures of a source.
#[derive(Clone, Debug)]
pub(crate) struct BoundedReaders {
    /// Those of one block.
    pub(crate) singles: BoundIndex<QueryId>,
    /// `JOIN` and `FOLLOWED BY`, each with how long it needs a tuple as its window.
    pub(crate) pairs: BoundIndex<QueryId>,
}

/// The entries of a query in [`BoundedReaders::pairs`] of a source.
fn paired(key: &QueryKey, source: SourceId) -> impl Iterator<Item = (i64, impl Iterator<Item = Bound>)> {
    let is_pair = key.left.is_some() && !key.needs_time();
    let sides =
        key.sides().filter(move |(is_left, own)| is_pair && *own == source && !key.bounds_of(*is_left).is_empty());
    sides.map(|(is_left, _)| {
        let window = if is_left { key.reach() } else { key.look_back().unwrap_or(AS_FOLLOWER) };
        let alone = |bound: &Bound| Bound { dimension: Dimension { is_left: false, ..bound.dimension }, ..*bound };
        (window, key.bounds_of(is_left).iter().map(alone))
    })
}

impl BoundedReaders {
    fn new(population: &Population, source: SourceId) -> BoundedReaders {
        let keys = || population.parts.sources[source].bounded.iter().map(|id| (*id, &population.queries[*id].key));
        let singles = keys().filter(|(_, key)| key.left.is_none()).map(|(id, key)| (id, 0, key.bounds.iter().copied()));
        let pairs = keys().flat_map(|(id, key)| paired(key, source).map(move |(window, bounds)| (id, window, bounds)));
        BoundedReaders { singles: BoundIndex::new(singles), pairs: BoundIndex::new(pairs) }
    }

    fn count_query(&mut self, source: SourceId, id: QueryId, key: &QueryKey, is_added: bool) {
        let count = |index: &mut BoundIndex<QueryId>, window, bounds: &mut dyn Iterator<Item = Bound>| {
            if is_added { index.insert(id, window, bounds) } else { _ = index.remove(|own| *own == id, window, bounds) }
        };
        if key.left.is_none() {
            count(&mut self.singles, 0, &mut key.bounds.iter().copied());
        }
        paired(key, source).for_each(|(window, mut bounds)| count(&mut self.pairs, window, &mut bounds));
    }
}

impl Population {
    /// The `NEXT` and absence queries that read a source; None if there are none.
    pub(crate) fn timed_readers(&self, id: SourceId) -> Option<&TimedReaders> {
        let source = self.parts.sources.get(id).filter(|source| !source.timed.is_empty())?;
        Some(source.by_shapes.get_or_init(|| Arc::new(TimedReaders::new(self, id))))
    }

    /// The queries that have bounds on the measures of a source; None if there are none.
    pub(crate) fn bounded_readers(&self, id: SourceId) -> Option<&BoundedReaders> {
        let source = self.parts.sources.get(id).filter(|source| !source.bounded.is_empty())?;
        Some(source.by_bounds.get_or_init(|| Arc::new(BoundedReaders::new(self, id))))
    }

    /// Up to so many subscriptions are changed by updates.
    fn update_limit(&self) -> usize {
        UPDATE_COST + self.subscriptions.count() / UPDATE_COST
    }

    /// Updates an index of a source, if that has been built.
    fn update<T: Clone>(
        &mut self,
        source: SourceId,
        index: fn(&mut Source) -> &mut OnceLock<Arc<T>>,
        change: impl FnOnce(&mut T, &Population),
    ) {
        if let Some(mut built) = index(&mut self.parts.sources[source]).take()
            && self.edit_count < self.update_limit()
        {
            change(Arc::make_mut(&mut built), self);
            *index(&mut self.parts.sources[source]) = built.into();
        }
    }

    /// Notes that the queries of some steps have a new subscription of a version, or are about to lose one.
    pub(super) fn count_subscription(&mut self, steps: &[QueryId], since: u64, is_added: bool) {
        self.edit_count += 1;
        self.count_chain(steps, is_added);
        let limit = self.update_limit();
        if self.edit_count >= limit {
            self.changes = Changes::default();
        }
        for (place, id) in steps.iter().copied().enumerate() {
            if self.edit_count < limit {
                self.changes.note(self.version, id, &self.queries[id], 4 * limit);
            }
            let (is_link, key) = (place + 1 < steps.len(), &self.queries[id].key);
            let (left, right) = (key.left, key.right);
            if !key.needs_time() || !self.queries[id].count_version(since, is_link, is_added) {
                continue;
            }
            let member = Member { query: id, is_link };
            match left {
                Some(left) => self.update(
                    left,
                    |source| &mut source.by_shapes,
                    |readers, population| readers.count_member(population, member, since, is_added),
                ),
                None => self.update(
                    right,
                    |source| &mut source.groupings,
                    |groupings, population| groupings.count_condition(population, id, since, is_added),
                ),
            }
        }
    }

    /// Follows a change of the versions of all subscriptions.
    pub(super) fn recount_versions(&mut self) {
        self.changes = Changes::default();
        let timed: Vec<QueryId> =
            self.queries.iter().filter(|(_, own)| own.key.needs_time()).map(|(id, _)| id).collect();
        for id in timed {
            let query = &mut self.queries[id];
            query.versions.clear();
            let source = &mut self.parts.sources[query.key.left.unwrap_or(query.key.right)];
            source.by_shapes.take();
            source.groupings.take();
        }
        let mut versions = Vec::new();
        for (_, subscription) in self.subscriptions.iter() {
            let steps = subscription.steps.iter().enumerate().filter(|(_, id)| self.queries[**id].key.needs_time());
            versions.extend(steps.map(|(place, id)| (*id, subscription.since, place + 1 < subscription.steps.len())));
        }
        versions.sort_unstable();
        versions.into_iter().for_each(|(id, since, is_link)| _ = self.queries[id].count_version(since, is_link, true));
    }

    /// Notes that a query reads the streams of its blocks, or that it does no longer; gives its stream set.
    pub(super) fn count_streams(&mut self, key: &QueryKey, is_added: bool) -> stream_sets::StreamSetId {
        let sides = || key.left.into_iter().chain([key.right]);
        let (streams, sources) = (reads(self, sides()), patterns(self, sides()).map(|(id, _)| id).collect::<Numbers>());
        let earlier = key.left.and_then(|left| match self.parts.sources[left].kind {
            SourceKind::Found(query) => Some(self.queries[query].stream_set),
            SourceKind::Pattern { .. } => None,
        });
        let id = stream_set_id(&streams);
        self.stream_sets.count_query(id, &streams, earlier, key.kind == OperatorKind::Absence, is_added);
        for source in sources {
            stream_sets::count(&mut self.parts.sources[source].stream_sets, &id, is_added);
        }
        id
    }

    /// Notes at its sources that a query reads them, or that it does no longer.
    pub(super) fn count_reader(&mut self, id: QueryId, key: &QueryKey, is_added: bool) {
        let change = if is_added { 1 } else { -1 };
        let list = if is_added { add_sorted } else { remove_sorted };
        let looks_back = key.look_back().is_some() && !key.needs_time();
        self.looking_back = self.looking_back.wrapping_add_signed(isize::from(looks_back) * change as isize);
        if is_added && key.has_timers() {
            let span = if key.needs_time() { key.window.saturating_add(key.look_back().unwrap_or(0)) } else { 0 };
            self.longest_timed = if self.timed == 0 { span } else { self.longest_timed.max(span) };
        }
        let is_watched = key.left.is_some() && key.needs_time();
        self.timed = self.timed.wrapping_add_signed(isize::from(key.has_timers()) * change as isize);
        self.bounded = self.bounded.wrapping_add_signed(isize::from(!key.bounds.is_empty()) * change as isize);
        for (is_left, source) in key.sides() {
            let source: &mut Source = &mut self.parts.sources[source];
            if is_watched {
                list(&mut source.timed, id);
            }
            if key.total.is_some() {
                list(&mut source.totals, id);
            } else if !key.bounds_of(is_left).is_empty() {
                list(&mut source.bounded, id);
            } else if is_watched {
                // Watches keep the tuples that it needs.
            } else if key.left.is_none() {
                list(&mut source.singles, id);
            } else if is_left {
                source.left.count(key.reach(), is_added);
            } else if let Some(look_back) = key.look_back() {
                source.right.count(look_back, is_added);
            } else {
                source.followers = source.followers.wrapping_add_signed(change);
            }
            source.note_windows();
        }
        for source in key.left.filter(|left| *left != key.right).into_iter().chain([key.right]) {
            if is_watched {
                self.update(
                    source,
                    |source| &mut source.by_shapes,
                    |readers, population| readers.count_query(population, source, key, is_added),
                );
            } else if !key.bounds.is_empty() && key.total.is_none() {
                self.update(
                    source,
                    |source| &mut source.by_bounds,
                    |readers, _| readers.count_query(source, id, key, is_added),
                );
            }
        }
    }
}
