//! The first stage of the decider, which reads only the posting cache: quick tests, and then flat runs.

use super::{DECIDE_BATCH, Decider, GuardVerdict, PairCandidate, QueuedRuns};
use crate::matcher::results::append;
use crate::matcher::structural::checks::BoundCheck;
use crate::matcher::structural::hit_nodes::DocumentHits;
use crate::matcher::walk::flat_runs::{FlatRun, LastStep};
use crate::matcher::walk::posting_cache::{CandidateRun, QuickTest, Shortcut};
use crate::prefetch::prefetch;
use crate::segment::constants::EncodedConstant as _;
use sardonyx_query::ir::cells::ConstantRef;
use std::ops::Range;

impl<'a> Decider<'a> {
    /// Applies the quick tests in `ranges`. The outcomes are unpredictable, so the runs are partitioned without
    /// branches. Most ranges are short, so a batch spans several of them.
    #[inline(never)]
    pub(super) fn apply_quick_tests(
        &mut self,
        (tests, candidates): (&[QuickTest], &[CandidateRun]),
        ranges: &[Range<u32>],
        queued: &mut QueuedRuns<'a>,
    ) {
        let (walker, all_values_known) = (self.walker, self.all_values_known);
        let (mut decided, mut others) = ([0; DECIDE_BATCH], [0; DECIDE_BATCH]);
        let mut numbers = ranges.iter().cloned().flatten();
        loop {
            let (mut count, mut decided_count, mut other_count) = (0, 0, 0);
            while (decided_count | other_count) < DECIDE_BATCH
                && let Some(number) = numbers.next()
            {
                let test = &tests[number as usize];
                let (passes, decides) = (test.passes(&walker.hit), test.decides(&walker.repeated) & all_values_known);
                decided[decided_count] = test.subscription;
                decided_count += usize::from(passes & decides);
                others[other_count] = number;
                other_count += usize::from(passes & !decides);
                count += 1;
            }
            if count == 0 {
                return;
            }
            self.decisions.rows.guarded += (count - decided_count - other_count) as u64;
            for number in &others[..other_count] {
                if let Shortcut::Flat(flat) = candidates[*number as usize].shortcut {
                    prefetch(walker.posting_cache.flat_runs(), flat as usize);
                }
            }
            decided[..decided_count].iter().for_each(|subscription| self.accept_subscription(*subscription));
            for number in &others[..other_count] {
                self.accept_or_queue(&tests[*number as usize], candidates[*number as usize], queued);
            }
        }
    }

    /// Continues with a run that has passed its quick test without a decision.
    #[inline]
    fn accept_or_queue(&mut self, test: &QuickTest, candidate: CandidateRun, queued: &mut QueuedRuns<'a>) {
        let run = &self.predicates.runs[candidate.run as usize];
        if self.tally.is_some() && !self.needs_decision(run.rows()) {
            return;
        }
        let flat_runs = self.walker.posting_cache.flat_runs();
        match candidate.shortcut {
            Shortcut::Pair(pair) if self.all_values_known => {
                let guard = test.first_guard();
                self.buffers.hit_lookup.request_all([candidate.access, guard]);
                queued.pairs.push(PairCandidate { candidate, guard, pair, subscription: test.subscription });
            }
            Shortcut::Flat(number) if self.all_values_known && flat_runs[number as usize].applies(self.walker) => {
                let flat = &flat_runs[number as usize];
                match flat.last_step {
                    LastStep::Check(posting, _, constant) => {
                        prefetch(self.segment.strings().offsets, constant.as_string().unwrap_or(0) as usize);
                        self.buffers.hit_lookup.request_all([posting]);
                        queued.checks.push((run, flat));
                    }
                    LastStep::Deduplicate if !self.buffers.rows_seen.insert(flat.rows.start) => {}
                    _ => self.accept_flat_run(flat),
                }
            }
            _ => queued.others.push((candidate.access, run)),
        }
    }

    #[inline]
    fn accept_flat_run(&mut self, flat: &FlatRun) {
        self.decisions.rows.candidates += flat.rows.len() as u64;
        self.decisions.rows.decided += flat.rows.len() as u64;
        append(&mut self.decisions.satisfied, flat.subscriptions.clone());
    }

    /// Decides the queued flat runs by their checks, after the hit nodes have been resolved. Charges the budget, and
    /// defers a run whose check would cost too much.
    pub(super) fn check_flat_runs(&mut self, queued: &QueuedRuns<'a>) {
        for (run, flat) in &queued.checks {
            let LastStep::Check(posting, op, stored) = flat.last_step else { unreachable!("only checks are queued") };
            if !self.needs_decision(flat.rows.clone()) {
                continue;
            }
            let constant = match stored.as_string() {
                Some(string) => ConstantRef::String(self.segment.strings().get(string)),
                None => ConstantRef::Number(stored.as_number()),
            };
            let mut passes = None;
            if self.budget.allowance() > 0 {
                let (hit_nodes, hit_lookup) = (&self.walker.hit_nodes, &self.buffers.hit_lookup);
                let hits = DocumentHits { document: self.document, hit_nodes, hit_lookup };
                passes = self.buffers.joiner.check(hits, posting, &BoundCheck { operand: 0, op, constant });
                self.budget.charge(self.buffers.joiner.visited_nodes as u64);
            }
            match passes {
                Some(true) => self.accept_flat_run(flat),
                Some(false) => self.decisions.rows.guarded += 1,
                None => self.accept_or_defer(run, GuardVerdict::Deferred, run.rows()),
            }
        }
    }
}
