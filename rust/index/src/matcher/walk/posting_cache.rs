//! Caches the contents of postings contiguously, in the order in which documents need them.
//!
//! In a segment, a posting points to runs, a run to its guard, and rows to subscriptions. Each of these reads depends
//! on the one before and may miss the CPU cache. So when a document first enters an automaton state, or first matches a
//! constant in that state, the data of the postings that it hits is copied here, and later documents read it
//! sequentially. The candidate runs of a posting are copied only once, although many states may hit it.
//!
//! Routing needs only one match for each target. There, a state or value keeps one *representative* subscription for
//! each [`RouteId`], however many subscriptions it satisfies.

use super::SegmentReader;
use super::flat_runs::FlatRun;
use crate::matcher::bit_set::{BitSet, SparseWord};
use crate::matcher::results::append;
use crate::matcher::routing::{RouteId, TargetTally};
use crate::matcher::structural::joins::PairJoin;
use crate::prefetch::prefetch;
use crate::segment::SegmentView;
use crate::segment::predicates::{FIRST_GUARDS, NO_POSTING, Posting, PredicateIndex, RowRun};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::ops::Range;

/// A part of the rows of `posting`. If `rows` is not 0, a hit satisfies the subscriptions `first..end` without any
/// test, and `rows` counts their rows. Otherwise `first..end` are runs in the cache's `tests` and `candidates`.
#[derive(Clone, Copy, Debug)]
struct PostingPart {
    posting: Posting,
    rows: u32,
    first: u32,
    end: u32,
}

/// One subscription that stands for all subscriptions of its route that a state or value satisfies.
#[derive(Clone, Copy, Debug)]
struct Representative {
    route: RouteId,
    subscription: u32,
    /// The segment's tombstone count at which all those subscriptions were found removed. Snapshots with at least as
    /// many tombstones need not search again.
    exhausted_at: u32,
}

/// The first test of a run, which reads three bits. It decides most runs, since most have one row with one
/// subscription.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuickTest {
    /// The run's inline guards, padded with [`always_hit`].
    guards: [Posting; FIRST_GUARDS],
    /// The guards decide the run unless this posting was hit at several nodes. With [`never_hit`] they always decide,
    /// and with [`always_hit`] they never do.
    branch_point: Posting,
    /// The subscription to report if the guards decide.
    pub(crate) subscription: u32,
}

/// A sentinel posting that every document hits at several nodes. Together with [`never_hit`], it lets a [`QuickTest`]
/// run without special cases.
pub(crate) fn always_hit(posting_count: usize) -> Posting {
    posting_count as Posting
}

fn never_hit(posting_count: usize) -> Posting {
    posting_count as Posting + 1
}

pub(crate) fn count_with_sentinels(posting_count: usize) -> usize {
    posting_count + 2
}

impl QuickTest {
    /// Builds the quick test of a run. Also returns the pair join, if any, that decides the run when its branch has
    /// several nodes.
    #[inline]
    pub(crate) fn new(
        run: &RowRun,
        index: &PredicateIndex<'_>,
        view: &SegmentView<'_>,
    ) -> (QuickTest, Option<PairJoin>) {
        let guard = index.guard(run);
        let subscriptions = view.subscriptions_of_rows(run.rows());
        let list = index.guard_list(guard.list);
        let postings = index.posting_count();
        let mut pair = None;
        let branch_point = match list.branch_points {
            // Rows in several postings need deduplication, which a quick test cannot do.
            _ if run.is_shared() || !list.guards.is_empty() || !list.exclusions.is_empty() => always_hit(postings),
            _ if run.rows().len() > 1 || subscriptions.len() > 1 || !list.checks.is_empty() => always_hit(postings),
            [] if run.is_conjunctive() || run.is_decided() && list.joins.is_empty() => never_hit(postings),
            [branch_point] if run.is_conjunctive() => {
                pair = PairJoin::new(guard, &list);
                *branch_point
            }
            _ => always_hit(postings),
        };
        let guards = guard.first.map(|posting| posting.min(always_hit(postings)));
        (QuickTest { guards, branch_point, subscription: subscriptions.start }, pair)
    }

    #[inline]
    pub(crate) fn first_guard(&self) -> Posting {
        self.guards[0]
    }

    /// Whether the document hit all inline guards.
    #[inline]
    pub(crate) fn passes(&self, hit: &BitSet) -> bool {
        // Avoid branches: they would be unpredictable, and the next test need not wait for this one.
        self.guards.iter().fold(true, |all, posting| all & hit.contains(*posting))
    }

    /// Whether passing the test proves a match. `repeated` has the branch postings that were hit at several nodes.
    #[inline]
    pub(crate) fn decides(&self, repeated: &BitSet) -> bool {
        !repeated.contains(self.branch_point)
    }
}

/// The data of a run that is read only if its [`QuickTest`] passes without deciding. The guard list is not copied,
/// since most such runs need only their `shortcut`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CandidateRun {
    pub(crate) access: Posting,
    /// An index into [`PredicateIndex::runs`].
    pub(crate) run: u32,
    pub(crate) shortcut: Shortcut,
}

/// A way to decide a run without reading its guard list.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shortcut {
    None,
    Pair(PairJoin),
    /// An index into [`PostingCache::flat_runs`].
    Flat(u32),
}

/// The postings of one state, or of one value in a state, as ranges of the [`PostingCache`]'s arrays.
#[derive(Clone, Debug, Default)]
pub(crate) struct CachedPostings {
    guards: Range<u32>,
    parts: Range<u32>,
    representatives: Range<u32>,
}

/// The runs of a longer posting get no [`FlatRun`]: they are read in sequence anyway, and would fill the cache.
const MAX_FLAT_RUNS: usize = 64;

/// The estimated size of an entry of `copied`, including the table's spare capacity.
const COPIED_BYTES: usize = 2 * size_of::<(Posting, Range<u32>)>();

/// One walker's copies of the postings that its documents have hit.
///
/// The arrays grow until the walker clears them together with the path cache, which invalidates all [`CachedPostings`].
#[derive(Debug, Default)]
pub(crate) struct PostingCache {
    /// Postings that only need their hit bit set: those without runs and, when routing, those with representatives.
    guards: Vec<SparseWord>,
    parts: Vec<PostingPart>,
    representatives: Vec<Representative>,
    /// Scratch space of [`Self::add`]: the routes that already have a representative.
    represented: BitSet,
    /// True when routing with a segment in which nothing reads the hit bits, so that `guards` can be skipped.
    is_unguarded: bool,
    /// The `parts` of the postings whose runs are already in `candidates`.
    copied: HashMap<Posting, Range<u32>, FixedState>,
    /// Parallel to `candidates`.
    tests: Vec<QuickTest>,
    candidates: Vec<CandidateRun>,
    flat_runs: Vec<FlatRun>,
}

impl PostingCache {
    /// Copies the contents of postings that are hit together, and returns the handle to pass to [`Self::hit`].
    pub(crate) fn add(
        &mut self,
        postings: impl IntoIterator<Item = Posting>,
        index: &SegmentReader<'_>,
    ) -> CachedPostings {
        let predicates = &index.predicates;
        let (guards, parts) = (self.guards.len() as u32, self.parts.len() as u32);
        let representatives = self.representatives.len() as u32;
        self.is_unguarded = index.targets.is_some()
            && predicates.guards.is_empty()
            && predicates.guard_lists.is_empty()
            && !index.segment.has_groups()
            && index.segment.circuits().records.is_empty();
        for posting in postings {
            let runs = predicates.runs(posting);
            if runs.is_empty() || index.targets.is_some() && runs.iter().all(RowRun::needs_no_test) {
                SparseWord::append(&mut self.guards, guards as usize, posting);
                self.add_representatives(runs, representatives as usize, index);
            } else if let Some(copied) = self.copied.get(&posting) {
                self.parts.extend_from_within(copied.start as usize..copied.end as usize);
            } else {
                self.add_parts(posting, index);
            }
        }
        self.represented.clear();
        CachedPostings {
            guards: guards..self.guards.len() as u32,
            parts: parts..self.parts.len() as u32,
            representatives: representatives..self.representatives.len() as u32,
        }
    }

    /// Divides the runs of a posting into those that a hit satisfies, and candidates. Routing has only candidates here.
    fn add_parts(&mut self, posting: Posting, index: &SegmentReader<'_>) {
        let SegmentReader { predicates, view, .. } = index;
        let (runs, begin, first) = (predicates.runs(posting), self.parts.len(), self.candidates.len() as u32);
        for (run, number) in runs.iter().zip(predicates.run_numbers(posting)) {
            if run.needs_no_test() && index.targets.is_none() {
                let Range { start: first, end } = view.subscriptions_of_rows(run.rows());
                let rows = run.rows().len() as u32;
                match self.parts[begin..].last_mut() {
                    Some(last) if last.end == first => (last.rows, last.end) = (last.rows + rows, end),
                    _ => self.parts.push(PostingPart { posting, rows, first, end }),
                }
                continue;
            }
            let (test, pair) = QuickTest::new(run, predicates, view);
            let mut shortcut = pair.map_or(Shortcut::None, Shortcut::Pair);
            if test.branch_point == always_hit(predicates.posting_count())
                && runs.len() <= MAX_FLAT_RUNS
                && let Some(flat) = FlatRun::new(posting, run, index, never_hit(predicates.posting_count()))
            {
                shortcut = Shortcut::Flat(self.flat_runs.len() as u32);
                self.flat_runs.push(flat);
            }
            self.tests.push(test);
            self.candidates.push(CandidateRun { access: posting, run: number, shortcut });
        }
        if self.candidates.len() as u32 > first {
            self.parts.push(PostingPart { posting, rows: 0, first, end: self.candidates.len() as u32 });
            self.copied.insert(posting, begin as u32..self.parts.len() as u32);
        }
    }

    /// Adds a representative for each route in `runs` that has none in `representatives[first..]`.
    fn add_representatives(&mut self, runs: &[RowRun], first: usize, index: &SegmentReader<'_>) {
        let Some(targets) = index.targets else { return };
        self.represented.reserve(targets.route_count());
        for subscription in runs.iter().flat_map(|run| index.view.subscriptions_of_rows(run.rows())) {
            if self.representatives.len() - first == targets.route_count() {
                break;
            }
            let route = targets.route_of(subscription);
            if self.represented.insert(route) {
                self.representatives.push(Representative { route, subscription, exhausted_at: u32::MAX });
            }
        }
    }

    /// Reports the representatives that a walk has reached to the routing tally.
    pub(crate) fn report_targets(
        &mut self,
        found: &WalkOutput,
        index: &SegmentReader<'_>,
        tally: &mut TargetTally<'_>,
    ) {
        for CachedPostings { guards, representatives, .. } in &found.represented {
            let words = &self.guards[guards.start as usize..guards.end as usize];
            for representative in
                &mut self.representatives[representatives.start as usize..representatives.end as usize]
            {
                if !tally.is_open(representative.route)
                    || tally.satisfied(representative.subscription)
                    || tally.removed() >= representative.exhausted_at
                {
                    continue;
                }
                // The representative was removed, so look for a live subscription to replace it.
                let live = satisfied_by(words, index).find(|other| tally.is_live(representative.route, *other));
                match live {
                    Some(live) => {
                        representative.subscription = live;
                        tally.satisfied(live);
                    }
                    None => representative.exhausted_at = tally.removed(),
                }
            }
        }
        for subscription in satisfied_by(&found.carried, index) {
            tally.satisfied(subscription);
        }
    }

    /// Copies the represented postings that the current document has hit into `found`, before the cache is cleared.
    pub(crate) fn carry_over(&self, found: &mut WalkOutput) {
        for CachedPostings { guards, .. } in found.represented.drain(..) {
            found.carried.extend_from_slice(&self.guards[guards.start as usize..guards.end as usize]);
        }
    }

    /// Prefetches the entries that [`Self::hit`] will read.
    #[inline]
    pub(crate) fn prefetch(&self, cached: &CachedPostings) {
        prefetch(&self.guards, cached.guards.start as usize);
        prefetch(&self.parts, cached.parts.start as usize);
    }

    /// Sets the hit bits of the postings. Each posting that is hit for the first time adds its matches or candidates to
    /// `found`.
    #[inline(always)]
    pub(crate) fn hit(&self, cached: &CachedPostings, hit: &mut BitSet, found: &mut WalkOutput) {
        if !self.is_unguarded {
            for word in &self.guards[cached.guards.start as usize..cached.guards.end as usize] {
                hit.insert_word(*word);
            }
        }
        if !cached.representatives.is_empty() {
            found.represented.push(cached.clone());
        }
        // The parts of a posting are adjacent, and the first of them already sets its hit bit.
        let mut new_posting = NO_POSTING;
        for part in &self.parts[cached.parts.start as usize..cached.parts.end as usize] {
            if part.posting != new_posting && !hit.insert(part.posting) {
                continue;
            }
            new_posting = part.posting;
            if part.rows > 0 {
                found.rows += u64::from(part.rows);
                append(&mut found.satisfied, part.first..part.end);
            } else {
                prefetch(&self.tests, part.first as usize);
                prefetch(&self.candidates, part.first as usize);
                append(&mut found.candidates, part.first..part.end);
            }
        }
    }

    #[inline]
    pub(crate) fn candidates(&self, numbers: Range<u32>) -> (&[QuickTest], &[CandidateRun]) {
        let numbers = numbers.start as usize..numbers.end as usize;
        (&self.tests[numbers.clone()], &self.candidates[numbers])
    }

    #[inline]
    pub(crate) fn all_candidates(&self) -> (&[QuickTest], &[CandidateRun]) {
        (&self.tests, &self.candidates)
    }

    #[inline]
    pub(crate) fn flat_runs(&self) -> &[FlatRun] {
        &self.flat_runs
    }

    pub(crate) fn clear(&mut self) {
        self.flat_runs.clear();
        self.guards.clear();
        self.parts.clear();
        self.representatives.clear();
        self.copied.clear();
        self.tests.clear();
        self.candidates.clear();
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.guards.len() * size_of::<SparseWord>()
            + self.parts.len() * size_of::<PostingPart>()
            + self.representatives.len() * size_of::<Representative>()
            + self.flat_runs.len() * size_of::<FlatRun>()
            + self.copied.len() * COPIED_BYTES
            + self.candidates.len() * (size_of::<QuickTest>() + size_of::<CandidateRun>())
    }
}

/// The matches and candidates that the walk of one document has collected.
#[derive(Debug, Default)]
pub(crate) struct WalkOutput {
    /// Subscriptions that need no further test; `rows` counts their rows.
    pub(crate) satisfied: Vec<Range<u32>>,
    pub(crate) rows: u64,
    /// Ranges to pass to [`PostingCache::candidates`].
    pub(crate) candidates: Vec<Range<u32>>,
    /// When routing, the hits that have representatives. `carried` has their postings from before the cache was
    /// cleared.
    represented: Vec<CachedPostings>,
    carried: Vec<SparseWord>,
}

impl WalkOutput {
    /// Starts a new document, with room for `expected` ranges of subscriptions.
    pub(crate) fn clear(&mut self, expected: usize) {
        self.satisfied = Vec::with_capacity(expected);
        self.rows = 0;
        self.candidates.clear();
        self.represented.clear();
        self.carried.clear();
    }
}

/// All subscriptions of the given postings, whose runs must need no test.
fn satisfied_by<'a>(words: &'a [SparseWord], index: &'a SegmentReader<'_>) -> impl Iterator<Item = u32> + 'a {
    let postings = words.iter().flat_map(|word| word.members());
    let runs = postings.flat_map(|posting| index.predicates.runs(posting));
    runs.flat_map(|run| index.view.subscriptions_of_rows(run.rows()))
}
