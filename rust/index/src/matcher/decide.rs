//! From postings to satisfied rows: guards, joins, circuits, columns, verification.

mod located;

use super::bits::BitSet;
use super::checks::Comparison;
use super::circuits::Locator;
use super::columns::Columns;
use super::hit_nodes::{DocumentHits, WantedLists};
use super::joins::{Joiner, Operands, Pair, meet};
use super::leads::{Candidate, Test};
use super::postings::{Index, Walker};
use super::results::append;
use super::routing::Tally;
use super::verify::Verifier;
use crate::budget::Budget;
use crate::predicates::{Guard, GuardList, NO_POSTING, Posting, PredicateIndex, RowRun};
use crate::table::MIN_TABLE_ROWS;
use crate::{Segment, Signature, View};
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_document::Document;
use sardonyx_query::ir::cells::ConstantRef;
use sardonyx_query::ir::symbols::DocumentSymbols;
use smallvec::SmallVec;
use std::ops::Range;

/// What happened to rows, over all documents.
#[derive(Clone, Copy, Debug, Default)]
pub struct RowCounts {
    /// Rows that the shared structures led to.
    pub candidates: u64,
    /// Runs of rows that a guard or a join spared from being looked at; their rows are no candidates.
    pub guarded: u64,
    /// Candidates decided by their access predicate, by it, its guards and their joins, or by the postings of their circuit.
    pub decided: u64,
    /// Rows judged by columns.
    pub columnar: u64,
    /// Rows evaluated one by one.
    pub verified: u64,
}

impl std::ops::AddAssign for RowCounts {
    fn add_assign(&mut self, other: RowCounts) {
        self.candidates += other.candidates;
        self.guarded += other.guarded;
        self.decided += other.decided;
        self.columnar += other.columnar;
        self.verified += other.verified;
    }
}

/// Longer runs go to columns instead of being checked row by row.
const MAX_CHECKED_ROWS: usize = 16;

/// Runs that are judged together; at most 256.
const DECIDE_BATCH: usize = 64;

/// Rows that are verified together.
const VERIFY_BATCH: usize = 64;

/// The runs that a document leads to without a posting that would say where.
fn without_posting<'a>(predicates: &'a PredicateIndex<'a>, walker: &'a Walker) -> impl Iterator<Item = &'a RowRun> {
    let in_range = walker.ranges.iter().flat_map(move |(list, value)| {
        let list = &predicates.ranges[list as usize];
        predicates.satisfied(list, value)
    });
    predicates.always_runs.iter().chain(in_range)
}

/// Whether postings and guards lead from the document that was walked to a row.
pub(super) fn leads_to(index: &Index<'_>, walker: &Walker, row: u32) -> bool {
    let Index { predicates, view, .. } = index;
    let subscription = view.subscriptions_of(row).start;
    let hit = walker.candidates().flat_map(|(_, candidates)| candidates);
    let hit = hit.map(|candidate| &predicates.runs[candidate.run as usize]);
    let is_open = |run: &RowRun| {
        let guard = predicates.guard(run);
        let (test, _) = Test::new(run, predicates, view);
        test.passes(&walker.hit)
            && !matches!(Passage::behind(run, guard, &predicates.list(guard.list), walker), Passage::Closed)
    };
    walker.found.satisfied.iter().any(|subscriptions| subscriptions.contains(&subscription))
        || predicates.waiting(walker.computing.unknown()).any(|run| run.rows().contains(&row))
        || without_posting(predicates, walker).chain(hit).filter(|run| run.rows().contains(&row)).any(is_open)
}

/// What the guards of a run say.
#[derive(Clone, Copy)]
enum Passage {
    /// No row can be satisfied.
    Closed,
    /// Rows may be satisfied.
    Open,
    /// Rows may be satisfied, and joins and checks decide which; so many of the first branches are one node each.
    Joined { unique: usize },
    /// All rows are satisfied.
    Decided,
}

impl Passage {
    /// Where the first guards have said nothing against it.
    #[inline]
    fn behind(run: &RowRun, guard: &Guard, list: &GuardList<'_>, walker: &Walker) -> Passage {
        let open = if run.is_decided() { Passage::Decided } else { Passage::Open };
        if !list.guards.iter().all(|posting| walker.hit.contains(*posting)) {
            return Passage::Closed;
        }
        if walker.computing.doubts(guard.first.iter().chain(list.guards).chain(list.exclusions)) {
            return Passage::Open;
        }
        let mut excluded = list.exclusions.chunks_exact(2).filter(|pair| walker.hit.contains(pair[0])).peekable();
        if excluded.peek().is_some() {
            // Of several nodes, one may be free of what is excluded.
            let is_closed = excluded.any(|pair| pair[1] == NO_POSTING || !walker.repeated.contains(pair[1]));
            return if is_closed { Passage::Closed } else { Passage::Open };
        }
        let unique = list.anchors.iter().take_while(|anchor| !walker.repeated.contains(**anchor)).count();
        if !list.checks.is_empty() {
            let can_join = unique == list.anchors.len() || !list.joins.is_empty();
            let is_checked = can_join && run.rows().len() <= MAX_CHECKED_ROWS;
            return if is_checked { Passage::Joined { unique } } else { Passage::Open };
        }
        if run.is_conjunctive() && unique == list.anchors.len() {
            return Passage::Decided;
        }
        if list.joins.is_empty() { open } else { Passage::Joined { unique } }
    }
}

/// What is kept between documents.
#[derive(Debug, Default)]
pub(super) struct Kept {
    joiner: Joiner,
    locator: Locator,
    wanted_lists: WantedLists,
    rows_seen: BitSet,
    columns: Columns,
    /// Candidates that wait for the others of their signature: signature and rows.
    deferred: Vec<(u32, Range<u32>)>,
}

impl Kept {
    /// Bytes in use.
    pub(super) fn memory_bytes(&self) -> usize {
        self.rows_seen.memory_bytes()
            + self.joiner.memory_bytes()
            + self.locator.memory_bytes()
            + self.wanted_lists.memory_bytes()
            + self.columns.memory_bytes()
    }
}

/// A candidate that its [`Pair`] decides.
#[derive(Clone, Copy)]
struct Paired {
    candidate: Candidate,
    guard: Posting,
    pair: Pair,
    subscription: u32,
}

/// Candidates that are not decided by what is asked first. They wait, so that little else is read while tests are.
///
/// Most documents have few, and then allocate nothing: each allocation brings other memory into the processor's caches.
#[derive(Default)]
struct Waiting<'a> {
    pairs: SmallVec<[Paired; 16]>,
    others: SmallVec<[(Posting, &'a RowRun); 32]>,
}

/// What came out.
#[derive(Default)]
pub(super) struct Decisions {
    /// Subscriptions.
    pub(super) satisfied: Vec<Range<u32>>,
    /// Rows that need more than one evaluation may cost at first.
    pub(super) undecided: Vec<u32>,
    pub(super) rows: RowCounts,
}

/// Decides the candidates of one document in one segment.
pub(super) struct Decider<'a> {
    segment: &'a Segment,
    view: &'a View<'a>,
    predicates: &'a PredicateIndex<'a>,
    /// What the document hits.
    walker: &'a Walker,
    /// Whether all computed values are known.
    is_sure: bool,
    document: &'a Document,
    kept: &'a mut Kept,
    verifier: Verifier<'a>,
    budget: &'a mut Budget,
    /// Rows to be verified: signature and row.
    pending: Vec<(u32, u32)>,
    batch: Vec<(Signature, u32)>,
    constants: Vec<ConstantRef<'a>>,
    /// Where one subscription of each target is enough: which targets are still open.
    tally: Option<Tally<'a>>,
    out: Decisions,
}

impl<'a> Decider<'a> {
    #[inline]
    pub(super) fn new(
        index: &'a Index<'a>,
        walker: &'a Walker,
        document: &'a Document,
        symbols: &'a DocumentSymbols,
        kept: &'a mut Kept,
        budget: &'a mut Budget,
        satisfied: Vec<Range<u32>>,
    ) -> Decider<'a> {
        kept.joiner.clear();
        kept.deferred.clear();
        kept.wanted_lists.clear(index.predicates.posting_count());
        Decider {
            segment: index.segment,
            view: &index.view,
            predicates: &index.predicates,
            walker,
            is_sure: walker.computing.unknown().is_empty(),
            document,
            kept,
            verifier: Verifier::new(document, symbols),
            budget,
            pending: Vec::new(),
            batch: Vec::new(),
            constants: Vec::new(),
            tally: None,
            out: Decisions { satisfied, ..Decisions::default() },
        }
    }

    /// Leaves out whatever leads to targets that are decided.
    pub(super) fn for_targets(self, tally: Tally<'a>) -> Decider<'a> {
        Decider { tally: Some(tally), ..self }
    }

    /// Tells the targets, if they are asked for, of what is satisfied so far.
    #[inline]
    fn tell(&mut self) {
        if let Some(tally) = &mut self.tally {
            self.out.satisfied.drain(..).for_each(|satisfied| tally.all_satisfied(satisfied));
        }
    }

    /// Whether it matters if rows are satisfied.
    #[inline]
    fn matters(&mut self, rows: Range<u32>) -> bool {
        self.tell();
        self.tally.as_ref().is_none_or(|tally| tally.is_any_open(self.view.subscriptions_of_rows(rows)))
    }

    /// Decides all runs that the document leads to.
    pub(super) fn run_all(&mut self) -> Decisions {
        let (walker, predicates, view) = (self.walker, self.predicates, self.view);
        self.kept.rows_seen.reserve(view.row_count() as usize);
        self.out.rows.candidates += walker.found.rows;
        self.out.rows.decided += walker.found.rows;
        let mut waiting = Waiting::default();
        // Neighbours in a range list are mostly neighbouring rows, whose subscriptions are looked up once.
        let mut settled = 0..0;
        for run in without_posting(predicates, walker) {
            if run.is_settled() && self.tally.is_none() {
                if settled.end != run.row {
                    self.settle(std::mem::replace(&mut settled, run.rows()));
                }
                settled.end = run.rows().end;
                continue;
            }
            let (test, _) = Test::new(run, predicates, view);
            if !test.passes(&walker.hit) {
                self.out.rows.guarded += 1;
            } else if test.decides(&walker.repeated) && self.is_sure {
                self.decided(test.subscription);
            } else {
                waiting.others.push((NO_POSTING, run));
            }
        }
        self.settle(settled);
        for (tests, candidates) in walker.candidates() {
            for (tests, candidates) in tests.chunks(DECIDE_BATCH).zip(candidates.chunks(DECIDE_BATCH)) {
                self.decide_runs(tests, candidates, &mut waiting);
            }
        }
        if waiting.others.len() + waiting.pairs.len() > 0 {
            self.decide_others(&waiting);
        }
        if !self.kept.deferred.is_empty() {
            self.judge_deferred();
        }
        self.verify_waiting();
        self.kept.rows_seen.clear();
        self.tell();
        if self.tally.is_some() {
            let undecided = std::mem::take(&mut self.out.undecided);
            self.out.undecided = undecided.into_iter().filter(|row| self.matters(*row..*row + 1)).collect();
        }
        std::mem::take(&mut self.out)
    }

    /// Verifies the rows that wait for a value that cost too much, unless another one has satisfied them.
    fn verify_waiting(&mut self) {
        let unknown = self.walker.computing.unknown();
        if unknown.is_empty() {
            return;
        }
        let mut waiting: Vec<(u32, u32)> = Vec::new();
        for run in self.predicates.waiting(unknown) {
            waiting.extend(run.rows().map(|row| (run.signature, row)));
        }
        waiting.sort_unstable();
        waiting.dedup();
        let satisfied: HashSet<u32, FixedState> = self.out.satisfied.iter().cloned().flatten().collect();
        let undecided: HashSet<u32, FixedState> = self.out.undecided.iter().copied().collect();
        waiting.retain(|(_, row)| {
            !undecided.contains(row) && !satisfied.contains(&self.view.subscriptions_of(*row).start)
        });
        self.out.rows.candidates += waiting.len() as u64;
        self.pending = waiting;
        self.verify_pending();
    }

    /// Decides some runs, at most [`DECIDE_BATCH`]. What their first guards say can not be predicted, so they are sorted
    /// by it without branches.
    fn decide_runs(&mut self, tests: &[Test], candidates: &[Candidate], waiting: &mut Waiting<'a>) {
        let (mut decided, mut others) = ([0u8; DECIDE_BATCH], [0u8; DECIDE_BATCH]);
        let (mut decided_count, mut other_count) = (0, 0);
        for (at, test) in tests.iter().enumerate() {
            let passes = test.passes(&self.walker.hit);
            let decides = test.decides(&self.walker.repeated) & self.is_sure;
            decided[decided_count] = at as u8;
            decided_count += usize::from(passes & decides);
            others[other_count] = at as u8;
            other_count += usize::from(passes & !decides);
        }
        self.out.rows.guarded += (tests.len() - decided_count - other_count) as u64;
        self.out.rows.candidates += decided_count as u64;
        self.out.rows.decided += decided_count as u64;
        for at in &decided[..decided_count] {
            let subscription = tests[*at as usize].subscription;
            append(&mut self.out.satisfied, subscription..subscription + 1);
        }
        let runs = self.predicates.runs;
        for at in &others[..other_count] {
            let (test, candidate) = (&tests[*at as usize], candidates[*at as usize]);
            if self.tally.is_some() && !self.matters(runs[candidate.run as usize].rows()) {
                continue;
            }
            match candidate.pair.filter(|_| self.is_sure) {
                Some(pair) => {
                    let guard = test.first_guard();
                    self.kept.wanted_lists.want_all([candidate.access, guard]);
                    waiting.pairs.push(Paired { candidate, guard, pair, subscription: test.subscription });
                }
                None => waiting.others.push((candidate.access, &runs[candidate.run as usize])),
            }
        }
    }

    /// Rows are satisfied by their access predicate alone.
    #[inline]
    fn settle(&mut self, rows: Range<u32>) {
        if !rows.is_empty() {
            self.out.rows.candidates += rows.len() as u64;
            self.out.rows.decided += rows.len() as u64;
            append(&mut self.out.satisfied, self.view.subscriptions_of_rows(rows));
        }
    }

    /// A row with one subscription is satisfied.
    #[inline]
    fn decided(&mut self, subscription: u32) {
        self.out.rows.candidates += 1;
        self.out.rows.decided += 1;
        append(&mut self.out.satisfied, subscription..subscription + 1);
    }

    /// Decides the runs that what is asked first does not decide.
    fn decide_others(&mut self, Waiting { pairs, others }: &Waiting<'a>) {
        let predicates = self.predicates;
        let mut joined = SmallVec::<[(&RowRun, Operands<'_>); 24]>::new();
        let mut guards = SmallVec::<[&Guard; DECIDE_BATCH]>::new();
        let mut lists = SmallVec::<[GuardList<'_>; DECIDE_BATCH]>::new();
        for others in others.chunks(DECIDE_BATCH) {
            // One part of all of them before the next part of any, as in `verify_pending`.
            guards.extend(others.iter().map(|(_, run)| predicates.guard(run)));
            lists.extend(guards.iter().map(|guard| predicates.list(guard.list)));
            for ((&(access, run), &guard), list) in others.iter().zip(&guards).zip(&lists) {
                match Passage::behind(run, guard, list, self.walker) {
                    Passage::Joined { unique } => {
                        let operands = Operands { access, guard, list: *list, unique };
                        self.kept.wanted_lists.want_all(operands.wanted());
                        joined.push((run, operands));
                    }
                    passage => self.decide_run(run, passage),
                }
            }
            guards.clear();
            lists.clear();
        }
        if pairs.len() + joined.len() > 0 {
            self.kept.wanted_lists.find(&self.walker.hit_nodes);
        }
        for &Paired { candidate, guard, pair, subscription } in pairs {
            if self.tally.is_some() && !self.matters(predicates.runs[candidate.run as usize].rows()) {
                continue;
            }
            let hits = DocumentHits {
                document: self.document,
                hit_nodes: &self.walker.hit_nodes,
                wanted_lists: &self.kept.wanted_lists,
            };
            match meet(hits, candidate.access, guard, pair) {
                Some(true) => self.decided(subscription),
                Some(false) => self.out.rows.guarded += 1,
                None => {
                    let run = &predicates.runs[candidate.run as usize];
                    let guard = predicates.guard(run);
                    let list = predicates.list(guard.list);
                    joined.push((run, Operands { access: candidate.access, guard, list, unique: 0 }));
                }
            }
        }
        for (run, operands) in &joined {
            if !self.matters(run.rows()) {
                continue;
            }
            if operands.list.checks.is_empty() {
                let passage = self.join(operands, &[]);
                self.decide_run(run, passage);
            } else {
                self.check(run, operands);
            }
        }
    }

    /// Decides the rows of a run by their checks and joins. Such rows stand in one posting only.
    fn check(&mut self, run: &RowRun, operands: &Operands<'_>) {
        let (view, signature) = (self.view, self.view.signature(run.signature));
        let mut comparisons = SmallVec::<[Comparison<'_>; 4]>::new();
        for row in run.rows() {
            comparisons.clear();
            for check in operands.list.checks {
                let constant = view.constant(&signature, row, check.slot());
                comparisons.push(Comparison { operand: check.operand(), op: check.op(), constant });
            }
            match self.join(operands, &comparisons) {
                Passage::Closed => self.out.rows.guarded += 1,
                passage => self.decide(run, passage, row..row + 1),
            }
        }
    }

    /// What joins and comparisons say, as far as the budget goes.
    fn join(&mut self, operands: &Operands<'_>, comparisons: &[Comparison<'_>]) -> Passage {
        if self.budget.allowance() == 0 {
            return Passage::Open;
        }
        let Kept { wanted_lists, joiner, .. } = &mut *self.kept;
        let hits = DocumentHits { document: self.document, hit_nodes: &self.walker.hit_nodes, wanted_lists };
        let decided = joiner.decide(hits, operands, comparisons);
        self.budget.charge(joiner.looked_at as u64);
        match decided {
            Some(true) => Passage::Decided,
            Some(false) => Passage::Closed,
            None => Passage::Open,
        }
    }

    fn decide_run(&mut self, run: &RowRun, passage: Passage) {
        if matches!(passage, Passage::Closed) {
            self.out.rows.guarded += 1;
        } else if !self.matters(run.rows()) {
            // All its targets are decided.
        } else if run.is_shared() {
            // Rows in several postings are judged once each.
            for row in run.rows() {
                if self.kept.rows_seen.insert(row) {
                    self.decide(run, passage, row..row + 1);
                }
            }
        } else {
            self.decide(run, passage, run.rows());
        }
    }

    fn decide(&mut self, run: &RowRun, passage: Passage, rows: Range<u32>) {
        self.out.rows.candidates += rows.len() as u64;
        if matches!(passage, Passage::Decided) {
            self.out.rows.decided += rows.len() as u64;
            append(&mut self.out.satisfied, self.view.subscriptions_of_rows(rows));
        } else {
            match self.kept.deferred.last_mut() {
                Some((signature, last)) if (*signature, last.end) == (run.signature, rows.start) => last.end = rows.end,
                _ => self.kept.deferred.push((run.signature, rows)),
            }
        }
    }

    /// Judges the candidates that nothing has decided: by their circuit, if they have one; else those of one signature
    /// together by columns, if they are many, and the rest one by one.
    fn judge_deferred(&mut self) {
        let (view, mut deferred) = (self.view, std::mem::take(&mut self.kept.deferred));
        deferred.sort_unstable_by_key(|(_, rows)| rows.start);
        if !self.segment.circuits().records.is_empty() {
            self.decide_by_circuits(&mut deferred);
        }
        for group in deferred.chunk_by(|a, b| a.0 == b.0) {
            let (number, rows) = (group[0].0, group.iter().map(|(_, rows)| rows.clone()));
            let count: usize = rows.clone().map(|rows| rows.len()).sum();
            if self.tally.is_some() && !rows.clone().any(|rows| self.matters(rows)) {
                continue;
            }
            let (pending, satisfied) = (&mut self.pending, &mut self.out.satisfied);
            let (columnar, evaluator) = (&mut self.out.rows.columnar, &mut self.verifier.evaluator);
            *columnar += count as u64;
            let mut found = |rows: Range<u32>, is_satisfied: bool| {
                if is_satisfied {
                    return append(satisfied, view.subscriptions_of_rows(rows));
                }
                *columnar -= rows.len() as u64;
                pending.extend(rows.map(|row| (number, row)));
            };
            if count < MIN_TABLE_ROWS
                || !self.kept.columns.judge(
                    (view, &view.signature(number)),
                    rows.clone(),
                    evaluator,
                    self.budget,
                    &mut found,
                )
            {
                rows.for_each(|rows| found(rows, false));
            }
            if self.pending.len() >= VERIFY_BATCH {
                self.verify_pending();
            }
        }
        self.verify_pending();
        self.kept.deferred = deferred;
    }

    /// Verifies the pending rows. What it reads of the index is scattered over memory, so it reads the same part of
    /// all rows before the next part of any: the processor then waits for many lines at a time, not for one.
    fn verify_pending(&mut self) {
        let view = self.view;
        if self.tally.is_some() {
            let mut pending = std::mem::take(&mut self.pending);
            pending.retain(|(_, row)| self.matters(*row..*row + 1));
            self.pending = pending;
        }
        for pending in self.pending.chunks(VERIFY_BATCH) {
            self.out.rows.verified += pending.len() as u64;
            self.batch.clear();
            self.batch.extend(pending.iter().map(|(signature, row)| (view.signature(*signature), *row)));
            self.constants.clear();
            for (signature, row) in &self.batch {
                self.constants.extend((0..signature.slots).map(|slot| view.constant(signature, *row, slot)));
            }
            let mut constants = &self.constants[..];
            for (signature, row) in &self.batch {
                let (own, others) = constants.split_at(signature.slots as usize);
                constants = others;
                match self.verifier.verify(view.query(signature), signature.plain, own, 0, self.budget) {
                    Ok(true) => append(&mut self.out.satisfied, view.subscriptions_of(*row)),
                    Ok(false) => {}
                    Err(_) => self.out.undecided.push(*row),
                }
            }
        }
        self.pending.clear();
    }
}
