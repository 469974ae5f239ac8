//! A variant of the inverted matcher that finds which targets want a document, and stops at the first match for each.
//!
//! A *target* is a destination that many subscriptions share: a link to another site, or a partition of a population.
//! Its name is the part of a subscription id before the first line feed. A target is *open* until one of its
//! subscriptions matches.
//!
//! The walk reports one representative subscription instead of all (`walk/posting_cache.rs`), and the decider skips
//! candidates whose targets are closed. The cost of a document therefore hardly depends on how many subscriptions it
//! satisfies. ONYX (Diao, Rizvi and Franklin, VLDB 2004) explains why brokers route by content.

use super::inverted::{Inverted, Settings, Worker};
use super::postponed::{self, VerdictSink};
use super::results::{Failure, Matches, append};
use crate::Snapshot;
use crate::population::{PopulationSegment as _, Tombstones};
use crate::segment::alternatives::Origins;
use crate::segment::{ANY_STREAM, Segment};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::Document;
use sardonyx_query::eval::EvaluateError;
use std::ops::Range;
use std::sync::Arc;

const TARGET_SEPARATOR: u8 = b'\n';

/// Identifies a *route* in a segment: the subscriptions of one target that read the same stream, and are thus
/// interchangeable.
pub(crate) type RouteId = u32;

/// The targets and routes of a segment, derived once from its subscription ids and shared by all workers.
#[derive(Debug, Default)]
pub(crate) struct SegmentTargets {
    names: Vec<Box<[u8]>>,
    /// The target and the stream of each route.
    routes: Vec<(u32, u32)>,
    /// Indexed by subscription or entry.
    route_of: Vec<RouteId>,
}

impl SegmentTargets {
    fn new(segment: &Segment) -> SegmentTargets {
        let ids = segment.ids();
        let mut targets = SegmentTargets::default();
        let mut numbers: HashMap<&[u8], u32, FixedState> = HashMap::default();
        let mut routes: HashMap<(u32, u32), RouteId, FixedState> = HashMap::default();
        for subscription in 0..segment.subscription_count() {
            let id = ids.bytes_of(subscription);
            let name = &id[..id.iter().position(|byte| *byte == TARGET_SEPARATOR).unwrap_or(id.len())];
            let target = *numbers.entry(name).or_insert_with(|| {
                targets.names.push(name.into());
                targets.names.len() as u32 - 1
            });
            let route = (target, segment.stream_of(subscription));
            targets.route_of.push(*routes.entry(route).or_insert_with(|| {
                targets.routes.push(route);
                targets.routes.len() as RouteId - 1
            }));
        }
        for origin in segment.origins().of_entries {
            targets.route_of.push(targets.route_of(*origin));
        }
        targets
    }

    #[inline]
    pub(crate) fn route_count(&self) -> usize {
        self.routes.len()
    }

    #[inline]
    pub(crate) fn route_of(&self, subscription: u32) -> RouteId {
        self.route_of[subscription as usize]
    }
}

/// The targets of a segment, and the number of each among all targets of the snapshot.
type NumberedTargets = (Arc<SegmentTargets>, Vec<u32>);

/// The routing matcher, which threads share. It has a separate pool of caches, because its cached postings hold
/// representatives.
#[derive(Debug, Default)]
pub struct Routing(Inverted);

/// One thread's caches and target numbers for one snapshot. Return it with [`Routing::give_back`].
#[derive(Debug)]
pub struct RoutingWorker {
    caches: Worker,
    targets: Vec<NumberedTargets>,
    target_count: usize,
}

impl Routing {
    pub fn new(settings: Settings) -> Routing {
        Routing(Inverted::new(settings))
    }

    /// Takes caches from the pool, and numbers the targets across the segments of the snapshot.
    pub fn worker(&self, snapshot: &Snapshot) -> RoutingWorker {
        let mut numbers: HashMap<Box<[u8]>, u32, FixedState> = HashMap::default();
        let mut targets = Vec::new();
        for (entry, segment_targets) in snapshot.segments.iter().zip(self.0.targets(snapshot)) {
            let segment_targets = segment_targets.get_or_init(|| Arc::new(SegmentTargets::new(&entry.segment))).clone();
            let target_numbers = segment_targets.names.iter().map(|name| {
                let next = numbers.len() as u32;
                *numbers.entry(name.clone()).or_insert(next)
            });
            let target_numbers = target_numbers.collect();
            targets.push((segment_targets, target_numbers));
        }
        RoutingWorker { caches: self.0.worker(snapshot), targets, target_count: numbers.len() }
    }

    pub fn give_back(&self, worker: RoutingWorker) {
        self.0.give_back(worker.caches);
    }

    /// Returns one satisfied subscription for each target that has any. Each other target has at most one failure,
    /// which means that it may want the document.
    pub fn route(
        &self,
        worker: &mut RoutingWorker,
        snapshot: &Snapshot,
        document: &Document,
        stream: Option<&str>,
    ) -> Matches {
        let RoutingWorker { caches, targets, target_count } = worker;
        let mut budget = postponed::budget(self.0.settings().cost_limit, snapshot);
        let mut progress = RoutingProgress {
            targets,
            closed: vec![false; *target_count],
            open_count: *target_count,
            found: Vec::new(),
            failures: Vec::new(),
        };
        let mut postponed_rows = Vec::new();
        for (number, (entry, (_, segment_cache))) in
            snapshot.segments.iter().zip(&mut caches.segment_caches).enumerate()
        {
            let tally = progress.tally(snapshot, number, stream);
            let postponed = segment_cache.route(&entry.segment, &targets[number].0, document, &mut budget, tally);
            postponed_rows.extend(postponed.into_iter().map(|row| (number, row)));
            if progress.open_count == 0 {
                break;
            }
        }
        postponed::decide(postponed_rows, budget, snapshot, document, stream, &mut progress);
        progress.matches()
    }
}

/// The state of all targets while one document is routed.
struct RoutingProgress<'a> {
    targets: &'a [NumberedTargets],
    /// Indexed by the target's number in the snapshot.
    closed: Vec<bool>,
    open_count: usize,
    /// The segment and the subscription that closed each target.
    found: Vec<(u32, u32)>,
    failures: Vec<Failure>,
}

impl RoutingProgress<'_> {
    fn tally<'t>(&'t mut self, snapshot: &'t Snapshot, segment: usize, stream: Option<&str>) -> TargetTally<'t> {
        let entry = &snapshot.segments[segment];
        let (targets, numbers) = &self.targets[segment];
        TargetTally {
            segment: segment as u32,
            targets,
            numbers,
            removed: &entry.removed,
            origins: entry.segment.origins(),
            stream: stream.and_then(|name| entry.segment.stream_number(name)).unwrap_or(ANY_STREAM),
            closed: &mut self.closed,
            open_count: &mut self.open_count,
            found: &mut self.found,
        }
    }

    fn matches(mut self) -> Matches {
        self.found.sort_unstable();
        let mut matches = Matches { failures: self.failures, ..Matches::default() };
        for segment_matches in self.found.chunk_by(|(a, _), (b, _)| a == b) {
            let mut ranges = Vec::new();
            segment_matches.iter().for_each(|(_, subscription)| append(&mut ranges, *subscription..*subscription + 1));
            matches.segments.push((segment_matches[0].0, ranges));
        }
        matches
    }
}

/// A view of the [`RoutingProgress`] for one segment, through which the walk and the decider report matches and find
/// out which rows to skip.
pub(crate) struct TargetTally<'a> {
    segment: u32,
    targets: &'a SegmentTargets,
    numbers: &'a [u32],
    removed: &'a Tombstones,
    /// The methods accept an entry in place of its origin.
    origins: Origins<'a>,
    /// The number of the document's stream in this segment.
    stream: u32,
    closed: &'a mut [bool],
    open_count: &'a mut usize,
    found: &'a mut Vec<(u32, u32)>,
}

impl TargetTally<'_> {
    /// Whether all targets of the snapshot are closed.
    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        *self.open_count == 0
    }

    /// Whether a route reads the document's stream, and its target is still open.
    #[inline]
    pub(crate) fn is_open(&self, route: RouteId) -> bool {
        let (target, stream) = self.targets.routes[route as usize];
        (stream == ANY_STREAM || stream == self.stream) && !self.closed[self.numbers[target as usize] as usize]
    }

    /// The segment's tombstone count.
    pub(crate) fn removed(&self) -> u32 {
        self.removed.count()
    }

    #[inline]
    fn is_removed(&self, subscription: u32) -> bool {
        self.removed.contains(self.origins.of(subscription))
    }

    /// Whether a subscription belongs to the route and was not removed.
    pub(crate) fn is_live(&self, route: RouteId, subscription: u32) -> bool {
        self.targets.route_of(subscription) == route && !self.is_removed(subscription)
    }

    /// Whether any of the subscriptions is live and on an open route.
    pub(crate) fn is_any_open(&self, mut subscriptions: Range<u32>) -> bool {
        !self.is_closed()
            && subscriptions
                .any(|subscription| self.is_open(self.targets.route_of(subscription)) && !self.is_removed(subscription))
    }

    /// Reports a satisfied subscription. Returns whether that closed its target.
    pub(crate) fn satisfied(&mut self, subscription: u32) -> bool {
        let route = self.targets.route_of(subscription);
        let decides = self.is_open(route) && !self.is_removed(subscription);
        if decides {
            let (target, _) = self.targets.routes[route as usize];
            self.close(target);
            self.found.push((self.segment, self.origins.of(subscription)));
        }
        decides
    }

    pub(crate) fn all_satisfied(&mut self, subscriptions: Range<u32>) {
        for subscription in subscriptions {
            if self.is_closed() {
                break;
            }
            self.satisfied(subscription);
        }
    }

    fn close(&mut self, target: u32) {
        self.closed[self.numbers[target as usize] as usize] = true;
        *self.open_count -= 1;
    }
}

impl VerdictSink for RoutingProgress<'_> {
    fn is_needed(
        &mut self,
        snapshot: &Snapshot,
        segment: usize,
        stream: Option<&str>,
        subscriptions: Range<u32>,
    ) -> bool {
        self.tally(snapshot, segment, stream).is_any_open(subscriptions)
    }

    fn report_match(&mut self, snapshot: &Snapshot, segment: usize, stream: Option<&str>, subscriptions: Range<u32>) {
        self.tally(snapshot, segment, stream).all_satisfied(subscriptions);
    }

    fn report_failure(
        &mut self,
        snapshot: &Snapshot,
        segment: usize,
        stream: Option<&str>,
        subscriptions: Range<u32>,
        error: &EvaluateError,
    ) {
        for subscription in subscriptions {
            // A failure also closes the target, which may want the document.
            let mut tally = self.tally(snapshot, segment, stream);
            if tally.satisfied(subscription) {
                self.found.pop();
                self.failures.push(Failure { segment, subscription, error: *error });
            }
        }
    }
}
