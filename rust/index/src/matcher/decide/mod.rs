//! The second phase of the inverted matcher: decides the candidates that the walk has found.
//!
//! Each stage is more expensive than the one before, and sees only the rows that are still undecided:
//!
//! 1. A [`QuickTest`] reads the hit bits of a run's first guards. A [`FlatRun`] then stands in for stages 2 and 3.
//! 2. The run's guard list adds further guards and exclusions. If each branch has only one node in the document, the
//!    bits decide.
//! 3. Structural joins and checks read the nodes of the hits.
//! 4. Circuits decide filters with `or` and `not`.
//! 5. Columnar evaluation takes the signatures that still have many candidates.
//! 6. Verification evaluates the remaining rows one by one.
//!
//! The members of groups are in no posting. Their columns stand in for stages 1 to 4 (`group_stage.rs`).
//!
//! A run that passes stage 1 without a decision is *queued* for stages 2 and 3. The rows that these leave are
//! *deferred* to stages 4 to 6. A row that exceeds its allowance there is *postponed*, and `matcher/postponed.rs`
//! retries it after all segments.
//!
//! When *routing* (`matcher/routing.rs`), subscriptions are grouped by their destination, the *target*. One match for
//! each target is enough, so the stages skip rows whose targets all have one.
//!
//! Counting each row's satisfied conditions, as percolators do, was rejected: it miscounts a condition that a document
//! satisfies several times.

mod circuit_stage;
mod circuits;
mod group_stage;
mod hit_verdicts;
mod quick_stage;
mod run_order;

use super::bit_set::BitSet;
use super::columnar::{ColumnarEvaluator, CommonResults};
use super::groups::GroupMatcher;
use super::results::append;
use super::routing::TargetTally;
use super::structural::checks::BoundCheck;
use super::structural::hit_nodes::{DocumentHits, HitLookup};
use super::structural::joins::{JoinRunner, PairJoin, RunOperands, run_pair_join};
use super::verify::{DOCUMENT_NODE, LazyVerifier};
use super::walk::flat_runs::FlatRun;
use super::walk::posting_cache::{CandidateRun, QuickTest};
use super::walk::{SegmentReader, Walker};
use crate::budget::Budget;
use crate::segment::predicates::{Guard, GuardList, NO_POSTING, Posting, PredicateIndex, RowRun};
use crate::segment::table::MIN_TABLE_ROWS;
use crate::segment::{Segment, SegmentView, Signature};
use circuits::CircuitRunner;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use run_order::sort_runs;
use sardonyx_document::Document;
use sardonyx_query::ir::cells::ConstantRef;
use sardonyx_query::ir::symbols::DocumentSymbols;
use smallvec::SmallVec;
use std::ops::Range;

/// Counts how rows were decided, for the matcher's statistics.
#[derive(Clone, Copy, Debug, Default)]
pub struct RowCounts {
    /// Rows that the index selected and that no guard rejected.
    pub candidates: u64,
    /// Runs that a guard or a structural join rejected. A run with checks is tested row by row, and counts once for
    /// each rejected row. Rejected rows do not count as candidates.
    pub guarded: u64,
    /// Candidates decided without evaluation, by postings, groups, structural joins or circuits.
    pub decided: u64,
    /// Candidates decided by columnar evaluation.
    pub columnar: u64,
    /// Candidates evaluated one by one, as a whole or in an opaque subexpression with many sets of constants.
    pub verified: u64,
    /// The units of the budget that matching has spent. Routing is not counted.
    pub work: u64,
}

impl std::ops::AddAssign for RowCounts {
    fn add_assign(&mut self, other: RowCounts) {
        self.candidates += other.candidates;
        self.guarded += other.guarded;
        self.decided += other.decided;
        self.columnar += other.columnar;
        self.verified += other.verified;
        self.work += other.work;
    }
}

/// Longer runs go to columnar evaluation instead of being checked row by row.
const MAX_CHECKED_ROWS: usize = 16;

/// The number of runs tested together. It must be a power of two.
const DECIDE_BATCH: usize = 64;

const VERIFY_BATCH: usize = 64;

/// The candidate runs that have no access posting: those without an access predicate, and the satisfied entries of
/// range lists.
fn range_and_always_runs<'a>(
    predicates: &'a PredicateIndex<'a>,
    walker: &'a Walker,
) -> impl Iterator<Item = &'a RowRun> {
    let in_range = walker.ranges.iter().flat_map(move |(list, value)| {
        let list = &predicates.ranges[list as usize];
        predicates.satisfied(list, value)
    });
    predicates.always_runs.iter().chain(in_range)
}

/// Whether the last walk selected a row, and the row's guards do not reject it. Used for explanations.
pub(super) fn is_candidate(index: &SegmentReader<'_>, walker: &Walker, row: u32) -> bool {
    let SegmentReader { predicates, view, .. } = index;
    let subscription = view.subscriptions_of(row).start;
    let hit = walker.candidates().flat_map(|(_, candidates)| candidates);
    let hit = hit.map(|candidate| &predicates.runs[candidate.run as usize]);
    let passes_guards = |run: &RowRun| {
        let guard = predicates.guard(run);
        let (test, _) = QuickTest::new(run, predicates, view);
        test.passes(&walker.hit)
            && !matches!(
                GuardVerdict::of_guard_list(run, guard, &predicates.guard_list(guard.list), walker),
                GuardVerdict::Rejected
            )
    };
    walker.found.satisfied.iter().any(|subscriptions| subscriptions.contains(&subscription))
        || predicates.runs_at(walker.computed_state.unknown()).any(|run| run.rows().contains(&row))
        || range_and_always_runs(predicates, walker)
            .chain(hit)
            .filter(|run| run.rows().contains(&row))
            .any(passes_guards)
}

/// The outcome of a run's guards, which applies to all its rows.
#[derive(Clone, Copy)]
enum GuardVerdict {
    /// No row of the run is satisfied.
    Rejected,
    /// The rows need a circuit or evaluation.
    Deferred,
    /// Structural joins and checks can decide the rows. The first `unique` branches have only one node each.
    NeedsJoin { unique: usize },
    /// Every row of the run is satisfied.
    Satisfied,
}

impl GuardVerdict {
    /// Tests the guard list of a run that has passed its [`QuickTest`].
    #[inline]
    fn of_guard_list(run: &RowRun, guard: &Guard, list: &GuardList<'_>, walker: &Walker) -> GuardVerdict {
        let without_join = if run.is_decided() { GuardVerdict::Satisfied } else { GuardVerdict::Deferred };
        if !list.guards.iter().all(|posting| walker.hit.contains(*posting)) {
            return GuardVerdict::Rejected;
        }
        if walker.computed_state.is_any_unknown(guard.first.iter().chain(list.guards).chain(list.exclusions)) {
            return GuardVerdict::Deferred;
        }
        let mut excluded =
            list.exclusions.as_chunks::<2>().0.iter().filter(|pair| walker.hit.contains(pair[0])).peekable();
        if excluded.peek().is_some() {
            // If the context has several nodes, one of them may be free of the excluded atom.
            let is_rejected = excluded.any(|pair| pair[1] == NO_POSTING || !walker.repeated.contains(pair[1]));
            return if is_rejected { GuardVerdict::Rejected } else { GuardVerdict::Deferred };
        }
        let unique =
            list.branch_points.iter().take_while(|branch_point| !walker.repeated.contains(**branch_point)).count();
        if !list.checks.is_empty() {
            let can_join = unique == list.branch_points.len() || !list.joins.is_empty();
            let is_checked = can_join && run.rows().len() <= MAX_CHECKED_ROWS;
            return if is_checked { GuardVerdict::NeedsJoin { unique } } else { GuardVerdict::Deferred };
        }
        if run.is_conjunctive() && unique == list.branch_points.len() {
            return GuardVerdict::Satisfied;
        }
        if list.joins.is_empty() { without_join } else { GuardVerdict::NeedsJoin { unique } }
    }
}

/// The memory that one worker's [`Decider`]s reuse from document to document.
#[derive(Debug, Default)]
pub(super) struct DeciderBuffers {
    joiner: JoinRunner,
    circuit_runner: CircuitRunner,
    group_matcher: GroupMatcher,
    hit_lookup: HitLookup,
    rows_seen: BitSet,
    columnar_evaluator: ColumnarEvaluator,
    /// The signature and rows of the candidates that guards and joins left undecided, collected so that each signature
    /// is evaluated once.
    deferred: Vec<(u32, Range<u32>)>,
}

impl DeciderBuffers {
    pub(super) fn memory_bytes(&self) -> usize {
        self.rows_seen.memory_bytes()
            + self.joiner.memory_bytes()
            + self.circuit_runner.memory_bytes()
            + self.group_matcher.memory_bytes()
            + self.hit_lookup.memory_bytes()
            + self.columnar_evaluator.memory_bytes()
    }
}

/// A candidate with a single subscription, whose only structural join connects its access posting with one guard
/// ([`PairJoin`]).
#[derive(Clone, Copy)]
struct PairCandidate {
    candidate: CandidateRun,
    guard: Posting,
    pair: PairJoin,
    subscription: u32,
}

/// Runs that passed their [`QuickTest`] but need more. They are queued so that the loop over the quick tests reads
/// little other memory.
///
/// Most documents have few such runs, which are held inline: an allocation would pull more memory into the CPU cache.
#[derive(Default)]
struct QueuedRuns<'a> {
    pairs: SmallVec<PairCandidate, 16>,
    checks: SmallVec<(&'a RowRun, &'a FlatRun), 32>,
    others: SmallVec<(Posting, &'a RowRun), 32>,
}

/// The result for one document and one segment.
#[derive(Default)]
pub(super) struct Decisions {
    /// Ranges of subscriptions, not yet filtered by tombstones and streams.
    pub(super) satisfied: Vec<Range<u32>>,
    /// Rows to retry with a larger allowance.
    pub(super) postponed: Vec<u32>,
    pub(super) rows: RowCounts,
}

/// Runs the stages for one document and one segment. It reads a finished [`Walker`], charges the document's budget, and
/// reports each satisfied row once.
pub(super) struct Decider<'a> {
    segment: &'a Segment,
    view: &'a SegmentView<'a>,
    predicates: &'a PredicateIndex<'a>,
    walker: &'a Walker,
    /// False if a computed value exceeded its share of the budget. Some hit bits are then only assumed, and cannot
    /// prove a match.
    all_values_known: bool,
    document: &'a Document,
    buffers: &'a mut DeciderBuffers,
    verifier: LazyVerifier<'a>,
    budget: &'a mut Budget,
    /// The signature and row of each candidate that awaits verification.
    to_verify: Vec<(u32, u32)>,
    batch: Vec<(Signature, u32)>,
    constants: Vec<ConstantRef<'a>>,
    /// Present when routing, where one match for each target is enough.
    tally: Option<TargetTally<'a>>,
    decisions: Decisions,
}

impl<'a> Decider<'a> {
    #[inline]
    pub(super) fn new(
        index: &'a SegmentReader<'a>,
        walker: &'a Walker,
        document: &'a Document,
        symbols: &'a DocumentSymbols,
        buffers: &'a mut DeciderBuffers,
        budget: &'a mut Budget,
        satisfied: Vec<Range<u32>>,
    ) -> Decider<'a> {
        buffers.joiner.clear();
        buffers.deferred.clear();
        buffers.hit_lookup.clear(index.predicates.posting_count());
        Decider {
            segment: index.segment,
            view: &index.view,
            predicates: &index.predicates,
            walker,
            all_values_known: walker.computed_state.unknown().is_empty(),
            document,
            buffers,
            verifier: LazyVerifier::new(document, symbols),
            budget,
            to_verify: Vec::new(),
            batch: Vec::new(),
            constants: Vec::new(),
            tally: None,
            decisions: Decisions { satisfied, ..Decisions::default() },
        }
    }

    /// Switches to routing: matches go to `tally`, and rows whose targets already have a match are skipped.
    pub(super) fn for_targets(self, tally: TargetTally<'a>) -> Decider<'a> {
        Decider { tally: Some(tally), ..self }
    }

    /// When routing, moves the matches so far into the tally.
    #[inline]
    fn update_tally(&mut self) {
        if let Some(tally) = &mut self.tally {
            self.decisions.satisfied.drain(..).for_each(|satisfied| tally.all_satisfied(satisfied));
        }
    }

    /// Whether the rows still have to be decided. Only routing ever skips rows.
    #[inline]
    fn needs_decision(&mut self, rows: Range<u32>) -> bool {
        self.update_tally();
        self.tally.as_ref().is_none_or(|tally| tally.is_any_open(self.view.subscriptions_of_rows(rows)))
    }

    /// Runs all stages on all candidates of the walk.
    pub(super) fn run_all(&mut self) -> Decisions {
        let (walker, predicates, view) = (self.walker, self.predicates, self.view);
        self.buffers.rows_seen.reserve(view.all_row_count() as usize);
        // The walk has already accepted the rows that need nothing but the hit of their posting.
        self.decisions.rows.candidates += walker.found.rows;
        self.decisions.rows.decided += walker.found.rows;
        if self.segment.has_groups() {
            self.decide_groups();
        }
        let mut queued = QueuedRuns::default();
        // Adjacent entries of a range list are usually adjacent rows, so collect them and look up their subscriptions
        // once.
        let mut accepted = 0..0;
        for run in range_and_always_runs(predicates, walker) {
            if run.needs_no_test() && self.tally.is_none() {
                if accepted.end != run.row {
                    self.accept_rows(std::mem::replace(&mut accepted, run.rows()));
                }
                accepted.end = run.rows().end;
                continue;
            }
            let (test, _) = QuickTest::new(run, predicates, view);
            if !test.passes(&walker.hit) {
                self.decisions.rows.guarded += 1;
            } else if test.decides(&walker.repeated) && self.all_values_known {
                self.accept_subscription(test.subscription);
            } else {
                queued.others.push((NO_POSTING, run));
            }
        }
        self.accept_rows(accepted);
        if !walker.found.candidates.is_empty() {
            self.apply_quick_tests(walker.posting_cache.all_candidates(), &walker.found.candidates, &mut queued);
        }
        let (tests, candidates) = &walker.carried;
        if !tests.is_empty() {
            self.apply_quick_tests((tests, candidates), std::slice::from_ref(&(0..tests.len() as u32)), &mut queued);
        }
        if queued.others.len() + queued.pairs.len() + queued.checks.len() > 0 {
            self.decide_queued_runs(&queued);
        }
        if !self.buffers.deferred.is_empty() {
            self.evaluate_deferred();
        }
        self.verify_unknown_values();
        self.buffers.rows_seen.clear();
        self.update_tally();
        if self.tally.is_some() {
            let postponed = std::mem::take(&mut self.decisions.postponed);
            self.decisions.postponed =
                postponed.into_iter().filter(|row| self.needs_decision(*row..*row + 1)).collect();
        }
        std::mem::take(&mut self.decisions)
    }

    /// Verifies the rows posted under a computed value that is unknown, unless they are already satisfied or postponed.
    fn verify_unknown_values(&mut self) {
        let unknown = self.walker.computed_state.unknown();
        if unknown.is_empty() {
            return;
        }
        let mut dependent_rows: Vec<(u32, u32)> = Vec::new();
        for run in self.predicates.runs_at(unknown) {
            dependent_rows.extend(run.rows().map(|row| (run.signature, row)));
        }
        dependent_rows.sort_unstable();
        dependent_rows.dedup();
        let satisfied: HashSet<u32, FixedState> = self.decisions.satisfied.iter().cloned().flatten().collect();
        let postponed: HashSet<u32, FixedState> = self.decisions.postponed.iter().copied().collect();
        dependent_rows.retain(|(_, row)| {
            !postponed.contains(row) && !satisfied.contains(&self.view.subscriptions_of(*row).start)
        });
        self.decisions.rows.candidates += dependent_rows.len() as u64;
        self.to_verify = dependent_rows;
        self.verify_rows();
    }

    /// Reports rows that their access predicate alone satisfies.
    #[inline]
    fn accept_rows(&mut self, rows: Range<u32>) {
        if !rows.is_empty() {
            self.decisions.rows.candidates += rows.len() as u64;
            self.decisions.rows.decided += rows.len() as u64;
            append(&mut self.decisions.satisfied, self.view.subscriptions_of_rows(rows));
        }
    }

    /// Reports a satisfied row that has a single subscription.
    #[inline]
    fn accept_subscription(&mut self, subscription: u32) {
        self.decisions.rows.candidates += 1;
        self.decisions.rows.decided += 1;
        append(&mut self.decisions.satisfied, subscription..subscription + 1);
    }

    /// Tests the guard lists of the queued runs. Then resolves the hit nodes for all of them in one pass, and runs
    /// their joins.
    fn decide_queued_runs(&mut self, queued: &QueuedRuns<'a>) {
        let QueuedRuns { pairs, checks, others } = queued;
        let predicates = self.predicates;
        let mut joined = SmallVec::<(&RowRun, RunOperands<'_>), 24>::new();
        let mut guards = SmallVec::<&Guard, DECIDE_BATCH>::new();
        let mut lists = SmallVec::<GuardList<'_>, DECIDE_BATCH>::new();
        for others in others.chunks(DECIDE_BATCH) {
            // Read all guards and then all lists, so that the cache misses overlap.
            guards.extend(others.iter().map(|(_, run)| predicates.guard(run)));
            lists.extend(guards.iter().map(|guard| predicates.guard_list(guard.list)));
            for ((&(access, run), &guard), list) in others.iter().zip(&guards).zip(&lists) {
                match GuardVerdict::of_guard_list(run, guard, list, self.walker) {
                    GuardVerdict::NeedsJoin { unique } => {
                        let operands = RunOperands { access, guard, list: *list, unique };
                        self.buffers.hit_lookup.request_all(operands.needed_postings());
                        joined.push((run, operands));
                    }
                    verdict => self.apply_verdict(run, verdict),
                }
            }
            guards.clear();
            lists.clear();
        }
        if pairs.len() + checks.len() + joined.len() > 0 {
            self.buffers.hit_lookup.resolve(&self.walker.hit_nodes);
        }
        self.check_flat_runs(queued);
        for &PairCandidate { candidate, guard, pair, subscription } in pairs {
            if self.tally.is_some() && !self.needs_decision(predicates.runs[candidate.run as usize].rows()) {
                continue;
            }
            let hits = DocumentHits {
                document: self.document,
                hit_nodes: &self.walker.hit_nodes,
                hit_lookup: &self.buffers.hit_lookup,
            };
            match run_pair_join(hits, candidate.access, guard, pair) {
                Some(true) => self.accept_subscription(subscription),
                Some(false) => self.decisions.rows.guarded += 1,
                None => {
                    let run = &predicates.runs[candidate.run as usize];
                    let guard = predicates.guard(run);
                    let list = predicates.guard_list(guard.list);
                    joined.push((run, RunOperands { access: candidate.access, guard, list, unique: 0 }));
                }
            }
        }
        for (run, operands) in &joined {
            if !self.needs_decision(run.rows()) {
                continue;
            }
            if operands.list.checks.is_empty() {
                let verdict = self.join(operands, &[]);
                self.apply_verdict(run, verdict);
            } else {
                self.check(run, operands);
            }
        }
    }

    /// Decides each row of a run by its checks and joins. Rows with checks are in only one posting, so they cannot be
    /// reported twice.
    fn check(&mut self, run: &RowRun, operands: &RunOperands<'_>) {
        let (view, signature) = (self.view, self.view.signature(run.signature));
        let mut comparisons = SmallVec::<BoundCheck<'_>, 4>::new();
        for row in run.rows() {
            comparisons.clear();
            for check in operands.list.checks {
                let constant = view.constant(&signature, row, check.slot());
                comparisons.push(BoundCheck { operand: check.operand(), op: check.op(), constant });
            }
            match self.join(operands, &comparisons) {
                GuardVerdict::Rejected => self.decisions.rows.guarded += 1,
                verdict => self.accept_or_defer(run, verdict, row..row + 1),
            }
        }
    }

    /// Runs structural joins and checks, and charges the budget. The verdict is `Deferred` if they would cost too
    /// much.
    fn join(&mut self, operands: &RunOperands<'_>, comparisons: &[BoundCheck<'_>]) -> GuardVerdict {
        if self.budget.allowance() == 0 {
            return GuardVerdict::Deferred;
        }
        let DeciderBuffers { hit_lookup, joiner, .. } = &mut *self.buffers;
        let hits = DocumentHits { document: self.document, hit_nodes: &self.walker.hit_nodes, hit_lookup };
        let decided = joiner.decide(hits, operands, comparisons);
        self.budget.charge(joiner.visited_nodes as u64);
        match decided {
            Some(true) => GuardVerdict::Satisfied,
            Some(false) => GuardVerdict::Rejected,
            None => GuardVerdict::Deferred,
        }
    }

    /// Rejects, accepts or defers all rows of a run.
    fn apply_verdict(&mut self, run: &RowRun, verdict: GuardVerdict) {
        if matches!(verdict, GuardVerdict::Rejected) {
            self.decisions.rows.guarded += 1;
        } else if !self.needs_decision(run.rows()) {
            // Every target of the run already has a match.
        } else if run.is_shared() {
            // A row that is in several postings must be decided only once.
            for row in run.rows() {
                if self.buffers.rows_seen.insert(row) {
                    self.accept_or_defer(run, verdict, row..row + 1);
                }
            }
        } else {
            self.accept_or_defer(run, verdict, run.rows());
        }
    }

    /// Reports the rows if the verdict is `Satisfied`, and otherwise defers them.
    fn accept_or_defer(&mut self, run: &RowRun, verdict: GuardVerdict, rows: Range<u32>) {
        self.decisions.rows.candidates += rows.len() as u64;
        if matches!(verdict, GuardVerdict::Satisfied) {
            self.decisions.rows.decided += rows.len() as u64;
            append(&mut self.decisions.satisfied, self.view.subscriptions_of_rows(rows));
        } else {
            match self.buffers.deferred.last_mut() {
                Some((signature, last)) if (*signature, last.end) == (run.signature, rows.start) => last.end = rows.end,
                _ => self.buffers.deferred.push((run.signature, rows)),
            }
        }
    }

    /// Decides the deferred candidates, grouped by signature: by a circuit if there is one, by columnar evaluation if
    /// they are many, and otherwise by verification.
    fn evaluate_deferred(&mut self) {
        let (view, mut deferred) = (self.view, std::mem::take(&mut self.buffers.deferred));
        sort_runs(view, &mut deferred);
        if !self.segment.circuits().records.is_empty() {
            self.decide_by_circuits(&mut deferred);
        }
        let mut common = CommonResults::default();
        for group in deferred.chunk_by(|a, b| a.0 == b.0) {
            let (number, rows) = (group[0].0, group.iter().map(|(_, rows)| rows.clone()));
            let count: usize = rows.clone().map(|rows| rows.len()).sum();
            if self.tally.is_some() && !rows.clone().any(|rows| self.needs_decision(rows)) {
                continue;
            }
            common.has_later_signatures = deferred.last().is_some_and(|(last, _)| *last != number);
            let (to_verify, satisfied) = (&mut self.to_verify, &mut self.decisions.satisfied);
            let (columnar, evaluator) = (&mut self.decisions.rows.columnar, &mut self.verifier.evaluator);
            *columnar += count as u64;
            // Rejected rows are never reported, so `false` means that the rows need verification.
            let mut report = |rows: Range<u32>, is_proven: bool| {
                if is_proven {
                    return append(satisfied, view.subscriptions_of_rows(rows));
                }
                *columnar -= rows.len() as u64;
                to_verify.extend(rows.map(|row| (number, row)));
            };
            let tried_singly = (count >= MIN_TABLE_ROWS).then(|| {
                let (signature, evaluator) = ((view, &view.signature(number)), (evaluator, &mut common));
                self.buffers.columnar_evaluator.evaluate(signature, rows.clone(), evaluator, self.budget, &mut report)
            });
            match tried_singly.flatten() {
                Some(tried_singly) => {
                    self.decisions.rows.columnar -= tried_singly as u64;
                    self.decisions.rows.verified += tried_singly as u64;
                }
                None => rows.for_each(|rows| report(rows, false)),
            }
            if self.to_verify.len() >= VERIFY_BATCH {
                self.verify_rows();
            }
        }
        self.verify_rows();
        self.buffers.deferred = deferred;
    }

    /// Verifies the rows of `to_verify`, and empties that list. Their data is scattered over the segment, so each batch
    /// first reads all signatures and then all constants, which overlaps the cache misses.
    fn verify_rows(&mut self) {
        let view = self.view;
        if self.tally.is_some() {
            let mut to_verify = std::mem::take(&mut self.to_verify);
            to_verify.retain(|(_, row)| self.needs_decision(*row..*row + 1));
            self.to_verify = to_verify;
        }
        for to_verify in self.to_verify.chunks(VERIFY_BATCH) {
            self.decisions.rows.verified += to_verify.len() as u64;
            self.batch.clear();
            self.batch.extend(to_verify.iter().map(|(signature, row)| (view.signature(*signature), *row)));
            self.constants.clear();
            let mut forms = SmallVec::<_, VERIFY_BATCH>::new();
            for (signature, row) in &self.batch {
                let (query, slots) = view.cheaper_form(signature);
                forms.push((query, slots));
                self.constants.extend((0..slots).map(|slot| view.constant(signature, *row, slot)));
            }
            let mut constants = &self.constants[..];
            for ((signature, row), (query, slots)) in self.batch.iter().zip(forms) {
                let (row_constants, others) = constants.split_at(slots as usize);
                constants = others;
                match self.verifier.verify(query, signature.plain, row_constants, DOCUMENT_NODE, self.budget) {
                    Ok(true) => append(&mut self.decisions.satisfied, view.subscriptions_of(*row)),
                    Ok(false) => {}
                    Err(_) => self.decisions.postponed.push(*row),
                }
            }
        }
        self.to_verify.clear();
    }
}
