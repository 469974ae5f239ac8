//! Takes the tuples of one document through the operators, and stores those that later documents may need.
//!
//! Pairs are found at once, and each partial match is queued as a further tuple. Totals only collect their rows, and
//! watches see the tuples in `commit`, because the attempt (`attempts.rs`) may still be undone. In a bucket, the
//! possible partners of a tuple are first fetched from the segments.

use super::Engine;
use crate::ids::TupleId;
use crate::operators::pairs::{BLOCK_COST, JoinOutput, JoinRun, TUPLE_COST};
use crate::operators::partial_match::PartialMatch;
use crate::operators::totals::rows::DocumentRows;
use crate::plan::budget::{Budget, BudgetLimits, Payer};
use crate::plan::population::Population;
use crate::state::StateFull;
use crate::state::admission::ArrivedDocument;
use crate::state::partition::FetchKind;
use crate::state::tuples::deferred::continues_chain;
use crate::state::tuples::tuple::{DocumentId, Tuple};
use std::collections::BTreeSet;

/// Why a document was not joined. None of its tuples was stored.
#[derive(Debug)]
pub(super) enum NotJoined {
    Full(StateFull),
    /// The document may continue the pairs of the deferred tuples with these serials, which must be formed first.
    Unpaired(Vec<u64>),
}

impl Engine {
    /// Joins an admitted document, and stores its tuples. Returns the results, and the rows to add to totals on commit.
    /// Work beyond the budget is skipped, which [`Budget::finish_attempt`] reports. Subscriptions from before
    /// version `since` do not see the tuples.
    pub(super) fn join(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        since: u64,
        budget: &mut Budget,
        counts_only: bool,
        may_defer: bool,
    ) -> Result<(JoinOutput, DocumentRows), NotJoined> {
        let mut rows = DocumentRows::default();
        if arrived.witnesses.is_empty() {
            self.state.record_seen(arrived);
            return Ok((JoinOutput { counts_only, ..JoinOutput::default() }, rows));
        }
        let limit = self.state.settings.state_bytes;
        let needed = self.memory_bytes() + self.estimate_bytes(population, &arrived.id, &arrived.witnesses);
        if needed > limit {
            return Err(NotJoined::Full(StateFull { needed, limit }));
        }
        let document = self.state.add_document(arrived);
        let mut run = self.begin_run(population, budget, counts_only);
        self.pairs.swap_work_lists(&mut run);
        self.create_tuples(&mut run, arrived, since, document, &mut rows);
        let needed = needed + rows.max_bytes();
        let ready = if needed > limit {
            Err(NotJoined::Full(StateFull { needed, limit }))
        } else {
            self.choose_deferred(&mut run, may_defer)
        };
        if let Err(reason) = ready {
            run.waiting.into_iter().for_each(|tuple| self.state.discard(tuple));
            self.state.drop_document_if_unused(document);
            return Err(reason);
        }
        let output = self.join_waiting(&mut run).map_err(NotJoined::Full);
        self.pairs.swap_work_lists(&mut run);
        self.state.drop_document_if_unused(document);
        output.inspect(|_| self.state.record_seen(arrived)).map(|output| (output, rows))
    }

    /// Turns the witnesses of a document into the rows of totals, and into tuples that wait to be joined.
    #[inline]
    fn create_tuples(
        &mut self,
        run: &mut JoinRun<'_>,
        arrived: &ArrivedDocument<'_>,
        since: u64,
        document: DocumentId,
        rows: &mut DocumentRows,
    ) {
        let population = run.population;
        for witness in &arrived.witnesses {
            let cost = TUPLE_COST + witness.bindings.len() as u64;
            if !run.budget.cost.charge(Payer::for_source(population, witness.source), cost) {
                continue;
            }
            let mut tuple = self.state.tuple_from_witness(population, arrived, witness, document, &mut run.budget.cost);
            tuple.since = since;
            rows.add_tuple(population, &self.state, &tuple, run.budget);
            run.waiting.push_back(tuple);
        }
    }

    /// Chooses which of the document's tuples are deferred. Fails if earlier deferred tuples must be paired first.
    #[inline]
    fn choose_deferred(&mut self, run: &mut JoinRun<'_>, may_defer: bool) -> Result<(), NotJoined> {
        let sources = &run.population.parts().sources;
        let feeds_chain = |tuple: &Tuple| sources.get(tuple.source).is_some_and(|source| source.chain_uses.may_defer());
        if self.state.deferred.is_empty()
            && self.state.deferred.unstored.is_none()
            && !run.waiting.iter().any(feeds_chain)
        {
            return Ok(());
        }
        let may_defer = may_defer && !self.is_half_full();
        let continued = if self.state.deferred.unstored.is_some() {
            let continued = self.choose_deferred_in_stream(run, may_defer).map_err(NotJoined::Full)?;
            self.fetch_earlier_steps(run.population, &continued).map_err(NotJoined::Full)?;
            continued
        } else {
            self.pair_operator().choose_deferred(run, may_defer)
        };
        if continued.is_empty() { Ok(()) } else { Err(NotJoined::Unpaired(continued)) }
    }

    /// In a streaming bucket, loads the tuples that the choice depends on. The choice is repeated if that finds tuples
    /// of a later step.
    fn choose_deferred_in_stream(&mut self, run: &mut JoinRun<'_>, may_defer: bool) -> Result<Vec<u64>, StateFull> {
        let population = run.population;
        for tuple in &run.waiting {
            if continues_chain(population, tuple) {
                self.fetch(population, tuple, FetchKind::Deferred)?;
            }
            if may_defer
                && population.parts().sources.get(tuple.source).is_some_and(|source| source.chain_uses.may_defer())
            {
                self.fetch(population, tuple, FetchKind::Partners)?;
            }
        }
        let mut continued = self.pair_operator().choose_deferred(run, may_defer);
        if !continued.is_empty()
            && self.state.deferred.lacks_partners()
            && self.fetch_partners_of_deferred(population).is_ok()
        {
            continued = self.pair_operator().choose_deferred(run, may_defer);
        }
        let before = self.state.tuples.count();
        // A tuple that is paired at once needs no room for its continuations.
        let mut deferred = run.waiting.iter().filter(|tuple| run.defers(tuple));
        let has_room = deferred.all(|tuple| self.fetch(population, tuple, FetchKind::Continuations).is_ok());
        drop(deferred);
        if has_room && self.state.tuples.count() == before {
            return Ok(continued);
        }
        Ok(self.pair_operator().choose_deferred(run, has_room))
    }

    /// Loads all tuples that the pairs of the deferred tuples would contain, so that last steps can be tested against
    /// them. Stops when the state is half full.
    fn fetch_partners_of_deferred(&mut self, population: &Population) -> Result<(), StateFull> {
        while !self.is_half_full()
            && let Some(serial) = self.state.deferred.unstored.as_mut().and_then(|pairs| pairs.without_partners.pop())
        {
            let Some(tuple) = self.state.deferred.get(serial).map(|id| self.state.tuples[id].clone()) else { continue };
            let mut fetched = self.fetch(population, &tuple, FetchKind::Partners);
            if continues_chain(population, &tuple) {
                fetched = fetched.and_then(|()| self.fetch(population, &tuple, FetchKind::Deferred));
            }
            if fetched.is_err() {
                self.state.deferred.unstored.iter_mut().for_each(|pairs| pairs.without_partners.push(serial));
                return fetched;
            }
        }
        Ok(())
    }

    /// Loads the deferred tuples of earlier steps, starting from the `needed` serials. Where the key changes along a
    /// chain, the document's own key has not found them.
    fn fetch_earlier_steps(&mut self, population: &Population, needed: &[u64]) -> Result<(), StateFull> {
        let mut seen = BTreeSet::new();
        while !needed.is_empty() {
            let (serials, before) =
                (self.state.with_earlier_steps(population, needed.to_vec()), self.state.deferred.len());
            for id in
                serials.difference(&seen).filter_map(|serial| self.state.deferred.get(*serial)).collect::<Vec<_>>()
            {
                if continues_chain(population, &self.state.tuples[id]) {
                    self.fetch(population, &self.state.tuples[id].clone(), FetchKind::Deferred)?;
                }
            }
            if self.state.deferred.len() == before {
                break;
            }
            seen = serials;
        }
        Ok(())
    }

    #[inline]
    fn begin_run<'p>(&mut self, population: &'p Population, budget: &'p mut Budget, counts_only: bool) -> JoinRun<'p> {
        self.pairs.decisions.sync_with(population, budget.excluded_queries(), self.state.settings.cache_bytes);
        JoinRun::new(population, budget, JoinOutput { counts_only, ..JoinOutput::default() })
    }

    /// Continues chains with the `NEXT` pairs that timers have produced.
    pub(super) fn join_partial_matches(
        &mut self,
        population: &Population,
        partial_matches: &[PartialMatch],
        budget: &mut Budget,
        counts_only: bool,
    ) -> Result<JoinOutput, StateFull> {
        let mut run = self.begin_run(population, budget, counts_only);
        for partial_match in partial_matches {
            let payer = Payer::Chain(partial_match.key.source);
            if !run.budget.is_excluded(&payer)
                && run.budget.cost.charge(payer, TUPLE_COST + BLOCK_COST * partial_match.roots.len() as u64)
            {
                if partial_match.is_grouped() {
                    run.add_grouped_match(partial_match);
                } else {
                    self.pair_operator().add_partial_match(&mut run, partial_match.clone());
                }
            }
        }
        self.join_waiting(&mut run)
    }

    /// Forms the pairs of one document's deferred tuples, and continues their chains.
    pub(super) fn join_deferred(
        &mut self,
        population: &Population,
        tuples: &[TupleId],
        budget: &mut Budget,
        counts_only: bool,
    ) -> Result<JoinOutput, StateFull> {
        let is_rebuilding = self.state.deferred.unstored.is_some();
        for id in tuples.iter().filter(|_| is_rebuilding) {
            self.fetch(population, &self.state.tuples[*id].clone(), FetchKind::Partners)?;
        }
        let first = self.state.last_serial + 1;
        let mut run = self.begin_run(population, budget, counts_only);
        run.is_rebuilding = is_rebuilding;
        tuples.iter().for_each(|id| self.pair_operator().catch_up(&mut run, *id));
        let output = self.join_waiting(&mut run);
        self.state.deferred.unstored.iter_mut().for_each(|unstored| unstored.extend(first..=self.state.last_serial));
        output
    }

    /// In a bucket, loads the stored tuples that `tuple` needs, or none if they do not all fit. Does nothing elsewhere.
    #[inline]
    fn fetch(&mut self, population: &Population, tuple: &Tuple, fetch: FetchKind) -> Result<(), StateFull> {
        let Some(mut partition) = self.state.partition.take() else { return Ok(()) };
        let room = self.state.settings.state_bytes.saturating_sub(self.operator_bytes());
        let loaded = partition.fetch(population, &mut self.state, tuple, fetch, room);
        for absence in partition.take_absences() {
            self.absences.reported.insert(population, &self.state, absence);
        }
        self.state.partition = Some(partition);
        loaded.map(|loaded| self.replay_loaded(population, loaded))
    }

    /// Joins the queued tuples and the partial matches that they produce, and then stores them.
    fn join_waiting(&mut self, run: &mut JoinRun<'_>) -> Result<JoinOutput, StateFull> {
        let population = run.population;
        while let Some(tuple) = self.pair_operator().next_waiting(run) {
            let mut fetched = self.fetch(population, &tuple, FetchKind::ForJoining);
            if run.is_rebuilding {
                fetched = fetched.and_then(|()| self.fetch(population, &tuple, FetchKind::Deferred));
            }
            if let Err(full) = fetched {
                run.done
                    .drain(..)
                    .chain([tuple])
                    .chain(run.waiting.drain(..))
                    .for_each(|tuple| self.state.discard(tuple));
                return Err(full);
            }
            self.pair_operator().join(run, &tuple);
            run.done.push(tuple);
        }
        let siblings = run.done.len();
        run.done.drain(..).for_each(|tuple| self.store_if_needed(population, tuple, siblings));
        Ok(std::mem::take(&mut run.output))
    }

    /// Stores a tuple for as long as any query needs it, or discards it. `siblings` is the number of tuples in its run.
    fn store_if_needed(&mut self, population: &Population, tuple: Tuple, siblings: usize) {
        let stored_until = self
            .state
            .partition
            .as_ref()
            .and_then(|partition| partition.needed_for_deadlines_until(&tuple, &self.state.values));
        let until = population.needed_until(&tuple, &self.state.values).max(stored_until);
        let held = (!self.state.deferred.is_empty()).then(|| {
            let watermark = self.state.retained_from(population, tuple.source).max(self.state.horizon);
            self.state.deferred.held_until(population, &tuple, watermark)
        });
        let until = until.max(held.flatten());
        if let Some(watch_plan) = population.has_deadlines().then(|| population.watch_plan(tuple.source)).flatten() {
            let grace = self.state.expiry.grace(&self.state.settings);
            let look_back = watch_plan.look_back(grace).filter(|_| watch_plan.concerns_requests(siblings)).unwrap_or(0);
            let until = until.unwrap_or(i64::MIN).max(tuple.time.saturating_add(look_back));
            let (serial, id) = (tuple.serial, self.state.store_until(population, tuple, until));
            return self.state.uncommitted.push((serial, id));
        }
        match until.filter(|until| self.state.retained_from(population, tuple.source) <= *until) {
            Some(until) if until < self.state.horizon => {
                self.state.counters.expired += 1;
                self.state.discard(tuple);
            }
            Some(until) => _ = self.state.store_until(population, tuple, until),
            None => self.state.discard(tuple),
        }
    }

    /// Makes the attempt final by showing its tuples to the watches.
    pub(super) fn commit(&mut self, population: &Population) {
        if !self.state.uncommitted.is_empty() {
            let mut uncommitted = std::mem::take(&mut self.state.uncommitted);
            if !self.absences.reported.is_empty() {
                let replies = uncommitted.iter().map(|(_, id)| &self.state.tuples[*id]);
                replies.for_each(|reply| self.absences.reported.check_reply(population, &self.state, reply));
            }
            uncommitted.drain(..).for_each(|(_, id)| self.absence_operator().process_tuple(population, id));
            self.state.uncommitted = uncommitted;
            self.absence_operator().release_unpinned();
        }
    }

    /// Rebuilds the series and watches for tuples that a bucket has loaded. Their documents have paid before, so there
    /// is no budget.
    pub(crate) fn replay_loaded(&mut self, population: &Population, mut loaded: Vec<TupleId>) {
        if loaded.is_empty() || !population.has_deadlines() {
            return;
        }
        let limits = BudgetLimits { cost: u64::MAX, output: u64::MAX, state: u64::MAX, room: u64::MAX };
        let mut budget = Budget::new(population, limits, Vec::new());
        loaded.sort_by_key(|id| (self.state.tuples[*id].time, self.state.tuples[*id].serial));
        for id in loaded {
            let mut rows = DocumentRows::default();
            rows.add_tuple(population, &self.state, &self.state.tuples[id], &mut budget);
            if !rows.is_empty() {
                self.total_operator().add_rows(population, rows, 0);
            }
            if !self
                .state
                .partition
                .as_ref()
                .is_some_and(|partition| partition.is_below_floors(&self.state.tuples[id], &self.state.values))
            {
                self.absence_operator().process_tuple(population, id);
            }
        }
        self.absences.watches.forget_twins();
    }
}
