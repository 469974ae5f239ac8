//! What postings lead to, side by side in the order in which documents ask for it.
//!
//! In the index a posting leads to its runs, each of these to its guard, and its rows to their subscriptions: places
//! scattered over memory, each known only when the one before has been read. So what a state of the path automaton, or
//! a value in a state, leads to is copied when it is first met, and later documents read it forwards. The candidates of a
//! posting are copied once: many states may lead to it.
//!
//! Where targets are asked for (`routing`), one subscription of each is enough: a state or value then leads to a
//! representative of each lane, however many subscriptions are satisfied by it.

use super::bits::{BitSet, Word};
use super::joins::Pair;
use super::postings::Index;
use super::results::append;
use super::routing::{Lane, Tally};
use crate::View;
use crate::predicates::{FIRST_GUARDS, NO_POSTING, Posting, PredicateIndex, RowRun};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::ops::Range;

/// A posting that decides alone, and the subscriptions that it satisfies.
#[derive(Clone, Copy, Debug)]
struct Settled {
    posting: Posting,
    rows: u32,
    first: u32,
    end: u32,
}

/// A subscription that is satisfied, for all of its lane that a state or value satisfies.
#[derive(Clone, Copy, Debug)]
struct Representative {
    lane: Lane,
    subscription: u32,
    /// With so many subscriptions removed, or more, none of these is left.
    none_since: u32,
}

/// A posting that does not, and its candidates.
#[derive(Clone, Copy, Debug)]
struct Asking {
    posting: Posting,
    first: u32,
    end: u32,
}

/// What is asked first of a run. Most need nothing else: they have one row, and that has one subscription.
#[derive(Clone, Copy, Debug)]
pub(super) struct Test {
    /// Postings that have to be hit.
    guards: [Posting; FIRST_GUARDS],
    /// If they decide unless this posting leads to several nodes: this posting.
    anchor: Posting,
    /// The subscription, if they decide.
    pub(super) subscription: u32,
}

/// Two postings more than there are: one that every document hits and that leads to several nodes, so that [`Test`]s
/// need not ask whether there is anything to ask, and one that none hits.
pub(super) fn always(posting_count: usize) -> Posting {
    posting_count as Posting
}

fn never(posting_count: usize) -> Posting {
    posting_count as Posting + 1
}

/// Number of postings with those two.
pub(super) fn all_postings(posting_count: usize) -> usize {
    posting_count + 2
}

impl Test {
    /// What is asked first of a run, and what decides it if that does not.
    #[inline]
    pub(super) fn new(run: &RowRun, index: &PredicateIndex<'_>, view: &View<'_>) -> (Test, Option<Pair>) {
        let guard = index.guard(run);
        let subscriptions = view.subscriptions_of_rows(run.rows());
        let list = index.list(guard.list);
        let postings = index.posting_count();
        let mut pair = None;
        let anchor = match list.anchors {
            // Rows that stand in several postings are judged once each.
            _ if run.is_shared() || !list.guards.is_empty() || !list.exclusions.is_empty() => always(postings),
            _ if run.rows().len() > 1 || subscriptions.len() > 1 || !list.checks.is_empty() => always(postings),
            [] if run.is_conjunctive() || run.is_decided() && list.joins.is_empty() => never(postings),
            [anchor] if run.is_conjunctive() => {
                pair = Pair::new(guard, &list);
                *anchor
            }
            _ => always(postings),
        };
        let guards = guard.first.map(|posting| posting.min(always(postings)));
        (Test { guards, anchor, subscription: subscriptions.start }, pair)
    }

    /// The first guard.
    #[inline]
    pub(super) fn first_guard(&self) -> Posting {
        self.guards[0]
    }

    /// Whether the document hits what is asked.
    #[inline]
    pub(super) fn passes(&self, hit: &BitSet) -> bool {
        // No branches: which way they go can not be predicted, and what comes next need not wait for it.
        self.guards.iter().fold(true, |all, posting| all & hit.contains(*posting))
    }

    /// Whether that decides, if it does; `repeated` are the postings that lead to several nodes.
    #[inline]
    pub(super) fn decides(&self, repeated: &BitSet) -> bool {
        !repeated.contains(self.anchor)
    }
}

/// A run that a document may lead to. What guards it is not copied: few runs need more than their [`Test`], and most of
/// these a [`Pair`] of access and first guard.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) access: Posting,
    /// Number of the run.
    pub(super) run: u32,
    /// What decides if the test does not.
    pub(super) pair: Option<Pair>,
}

/// Where the things are that a state, or a value in a state, leads to.
#[derive(Clone, Debug, Default)]
pub(super) struct LeadRanges {
    guards: Range<u32>,
    settled: Range<u32>,
    asking: Range<u32>,
    representatives: Range<u32>,
}

/// What noting down takes that the candidates of a posting were copied, with room to grow.
const COPIED_BYTES: usize = 2 * size_of::<(Posting, Asking)>();

/// What postings lead to.
#[derive(Debug, Default)]
pub(super) struct Leads {
    /// Postings that only guard others; with representatives also those that decide alone.
    guards: Vec<Word>,
    settled: Vec<Settled>,
    representatives: Vec<Representative>,
    /// Lanes that have one already.
    represented: BitSet,
    /// Whether nothing depends on which postings are hit.
    is_unguarded: bool,
    asking: Vec<Asking>,
    /// The postings whose candidates are there.
    copied: HashMap<Posting, Asking, FixedState>,
    /// For each candidate.
    tests: Vec<Test>,
    candidates: Vec<Candidate>,
}

impl Leads {
    /// Copies what some postings lead to.
    pub(super) fn add(&mut self, postings: impl IntoIterator<Item = Posting>, index: &Index<'_>) -> LeadRanges {
        let Index { predicates, view, .. } = index;
        let (guards, settled, asking) = (self.guards.len() as u32, self.settled.len() as u32, self.asking.len() as u32);
        let representatives = self.representatives.len() as u32;
        self.is_unguarded = index.targets.is_some()
            && predicates.guards.is_empty()
            && predicates.anchors.is_empty()
            && index.segment.circuits().records.is_empty();
        for posting in postings {
            let (numbers, runs) = (predicates.run_numbers(posting), predicates.runs(posting));
            if runs.is_empty() {
                Word::append(&mut self.guards, guards as usize, posting);
                continue;
            }
            if !runs.iter().all(RowRun::is_settled) {
                let Leads { asking, copied, tests, candidates, .. } = self;
                asking.push(*copied.entry(posting).or_insert_with(|| {
                    let first = candidates.len() as u32;
                    for (run, number) in runs.iter().zip(numbers) {
                        let (test, pair) = Test::new(run, predicates, view);
                        tests.push(test);
                        candidates.push(Candidate { access: posting, run: number, pair });
                    }
                    Asking { posting, first, end: candidates.len() as u32 }
                }));
                continue;
            }
            if index.targets.is_some() {
                Word::append(&mut self.guards, guards as usize, posting);
                self.represent(runs, representatives as usize, index);
                continue;
            }
            let begin = self.settled.len();
            for run in runs {
                let Range { start: first, end } = view.subscriptions_of_rows(run.rows());
                let rows = run.rows().len() as u32;
                match self.settled[begin..].last_mut() {
                    Some(last) if last.end == first => (last.rows, last.end) = (last.rows + rows, end),
                    _ => self.settled.push(Settled { posting, rows, first, end }),
                }
            }
        }
        self.represented.clear();
        LeadRanges {
            guards: guards..self.guards.len() as u32,
            settled: settled..self.settled.len() as u32,
            asking: asking..self.asking.len() as u32,
            representatives: representatives..self.representatives.len() as u32,
        }
    }

    /// Adds representatives of the lanes that satisfied runs have and that had none since `first`.
    fn represent(&mut self, runs: &[RowRun], first: usize, index: &Index<'_>) {
        let Some(targets) = index.targets else { return };
        self.represented.reserve(targets.lane_count());
        for subscription in runs.iter().flat_map(|run| index.view.subscriptions_of_rows(run.rows())) {
            if self.representatives.len() - first == targets.lane_count() {
                break;
            }
            let lane = targets.lane_of(subscription);
            if self.represented.insert(lane) {
                self.representatives.push(Representative { lane, subscription, none_since: u32::MAX });
            }
        }
    }

    /// Tells which targets want the document by what it was led to.
    pub(super) fn tell(&mut self, found: &Found, index: &Index<'_>, tally: &mut Tally<'_>) {
        for LeadRanges { guards, representatives, .. } in &found.represented {
            let words = &self.guards[guards.start as usize..guards.end as usize];
            for one in &mut self.representatives[representatives.start as usize..representatives.end as usize] {
                if !tally.is_open(one.lane) || tally.satisfied(one.subscription) || tally.removed() >= one.none_since {
                    continue;
                }
                // It was removed: another one takes its place, if there is one.
                let live = satisfied_by(words, index).find(|other| tally.is_live(one.lane, *other));
                match live {
                    Some(live) => {
                        one.subscription = live;
                        tally.satisfied(live);
                    }
                    None => one.none_since = tally.removed(),
                }
            }
        }
        for subscription in satisfied_by(&found.carried, index) {
            tally.satisfied(subscription);
        }
    }

    /// What documents are led to before everything is forgotten.
    pub(super) fn carry(&self, found: &mut Found) {
        for LeadRanges { guards, .. } in found.represented.drain(..) {
            found.carried.extend_from_slice(&self.guards[guards.start as usize..guards.end as usize]);
        }
    }

    /// A document hits these postings; what they lead to is found if they are new in `hit`.
    #[inline]
    pub(super) fn hit(&self, lead_ranges: &LeadRanges, hit: &mut BitSet, found: &mut Found) {
        if !self.is_unguarded {
            for word in &self.guards[lead_ranges.guards.start as usize..lead_ranges.guards.end as usize] {
                hit.insert_word(*word);
            }
        }
        if !lead_ranges.representatives.is_empty() {
            found.represented.push(lead_ranges.clone());
        }
        let mut once = Once { last: NO_POSTING, new: false };
        for settled in &self.settled[lead_ranges.settled.start as usize..lead_ranges.settled.end as usize] {
            if once.is_new(settled.posting, hit) {
                found.rows += u64::from(settled.rows);
                append(&mut found.satisfied, settled.first..settled.end);
            }
        }
        for asking in &self.asking[lead_ranges.asking.start as usize..lead_ranges.asking.end as usize] {
            if hit.insert(asking.posting) {
                append(&mut found.candidates, asking.first..asking.end);
            }
        }
    }

    /// Candidates by number, with what is asked of them first.
    #[inline]
    pub(super) fn candidates(&self, numbers: Range<u32>) -> (&[Test], &[Candidate]) {
        let numbers = numbers.start as usize..numbers.end as usize;
        (&self.tests[numbers.clone()], &self.candidates[numbers])
    }

    /// Forgets everything.
    pub(super) fn clear(&mut self) {
        self.guards.clear();
        self.settled.clear();
        self.representatives.clear();
        self.asking.clear();
        self.copied.clear();
        self.tests.clear();
        self.candidates.clear();
    }

    /// Bytes in use.
    pub(super) fn memory_bytes(&self) -> usize {
        self.guards.len() * size_of::<Word>()
            + self.settled.len() * size_of::<Settled>()
            + self.representatives.len() * size_of::<Representative>()
            + self.asking.len() * size_of::<Asking>()
            + self.copied.len() * COPIED_BYTES
            + self.candidates.len() * (size_of::<Test>() + size_of::<Candidate>())
    }
}

/// What a document leads to.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Subscriptions that are satisfied without further questions, and how many rows they have.
    pub(super) satisfied: Vec<Range<u32>>,
    pub(super) rows: u64,
    /// Numbers of candidates.
    pub(super) candidates: Vec<Range<u32>>,
    /// Where targets are asked for: what has representatives, and what had some before the cache was cleared.
    represented: Vec<LeadRanges>,
    carried: Vec<Word>,
}

impl Found {
    /// Forgets the document before; about so many ranges of subscriptions are `expected`.
    pub(super) fn clear(&mut self, expected: usize) {
        self.satisfied = Vec::with_capacity(expected);
        self.rows = 0;
        self.candidates.clear();
        self.represented.clear();
        self.carried.clear();
    }
}

/// The subscriptions that postings satisfy alone.
fn satisfied_by<'a>(words: &'a [Word], index: &'a Index<'_>) -> impl Iterator<Item = u32> + 'a {
    let postings = words.iter().flat_map(|word| word.members());
    let runs = postings.flat_map(|posting| index.predicates.runs(posting));
    runs.flat_map(|run| index.view.subscriptions_of_rows(run.rows()))
}

/// The posting that came last, so that those of several parts are asked for once.
struct Once {
    last: Posting,
    new: bool,
}

impl Once {
    #[inline]
    fn is_new(&mut self, posting: Posting, hit: &mut BitSet) -> bool {
        if posting != self.last {
            *self = Once { last: posting, new: hit.insert(posting) };
        }
        self.new
    }
}
