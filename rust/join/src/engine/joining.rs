//! Takes a document, or what a timer has found, through all operators.

use super::Engine;
use crate::operators::pairs::{BLOCK, Joined, Joining, Link, TUPLE};
use crate::operators::totals::Rows;
use crate::plan::budget::{Budget, Limits, Payer};
use crate::plan::population::Population;
use crate::state::deferred::continues;
use crate::state::partition::Fetch;
use crate::state::tuple::Tuple;
use crate::state::values::{TupleId, ValueId};
use crate::state::{Arrived, StateFull};
use std::collections::BTreeSet;

/// Why a document was not joined. Nothing of it was kept.
#[derive(Debug)]
pub enum NotJoined {
    /// It has no room in the state.
    Full(StateFull),
    /// It may continue the pairs of the deferred tuples with these values, which must be formed first.
    Unpaired(Vec<ValueId>),
}

impl Engine {
    /// Joins a document with the state, and keeps what may join with later ones. Also gives what the document adds to
    /// totals, which counts only once it cannot be undone any more.
    ///
    /// The document must have been admitted. What is beyond the budget is left out, and [`Budget::settle`] tells of it.
    ///
    /// # Errors
    /// See [`NotJoined`].
    pub fn join(
        &mut self,
        population: &Population,
        arrived: &Arrived<'_>,
        budget: &mut Budget,
        counts_only: bool,
        may_defer: bool,
    ) -> Result<(Joined, Rows), NotJoined> {
        let mut rows = Rows::default();
        if arrived.tuples.is_empty() {
            self.state.note(arrived);
            return Ok((Joined { counts_only, ..Joined::default() }, rows));
        }
        let limit = self.state.settings.state_bytes;
        let needed = self.memory_bytes() + self.estimate(population, &arrived.id, &arrived.tuples);
        if needed > limit {
            return Err(NotJoined::Full(StateFull { needed, limit }));
        }
        let document = self.state.enter(arrived);
        let mut run = self.begin_joining(population, budget, counts_only);
        for witness in &arrived.tuples {
            let payer = Payer::reader(population, witness.source);
            if run.budget.cost.charge(payer, TUPLE + witness.bindings.len() as u64) {
                let tuple = self.state.tuple(population, arrived, witness, document, &mut run.budget.cost);
                rows.read(population, &self.state, &tuple, run.budget);
                run.waiting.push_back(tuple);
            }
        }
        let needed = needed + rows.most_bytes();
        let ready = if needed > limit {
            Err(NotJoined::Full(StateFull { needed, limit }))
        } else {
            self.choose_deferred(&mut run, may_defer)
        };
        if let Err(reason) = ready {
            run.waiting.into_iter().for_each(|tuple| self.state.discard(tuple));
            self.state.leave(document);
            return Err(reason);
        }
        let joined = self.join_waiting(run).map_err(NotJoined::Full);
        self.state.leave(document);
        joined.inspect(|_| self.state.note(arrived)).map(|joined| (joined, rows))
    }

    /// Chooses which tuples of a document are deferred, if any `may_defer`. Fails if the document must wait for the pairs
    /// of earlier deferred tuples.
    #[inline]
    fn choose_deferred(&mut self, run: &mut Joining<'_>, may_defer: bool) -> Result<(), NotJoined> {
        let may_defer = may_defer && !self.is_half_full();
        let continued = if self.state.deferred.unstored.is_some() {
            let continued = self.choose_deferred_in_stream(run, may_defer).map_err(NotJoined::Full)?;
            self.fetch_earlier_steps(run.population, &continued).map_err(NotJoined::Full)?;
            continued
        } else {
            self.pairing().choose_deferred(run, may_defer)
        };
        if continued.is_empty() { Ok(()) } else { Err(NotJoined::Unpaired(continued)) }
    }

    /// The choice in a bucket of a stream, which first loads the tuples that the choice depends on.
    fn choose_deferred_in_stream(&mut self, run: &mut Joining<'_>, may_defer: bool) -> Result<Vec<ValueId>, StateFull> {
        let population = run.population;
        for tuple in &run.waiting {
            if continues(population, tuple).is_some() {
                self.fetch(population, tuple, Fetch::Deferred)?;
            }
            if may_defer && population.parts().sources.get(tuple.source).is_some_and(|own| own.feeds.may_wait()) {
                self.fetch(population, tuple, Fetch::Partners)?;
            }
        }
        let continued = self.pairing().choose_deferred(run, may_defer);
        let before = self.state.tuples.count();
        // A tuple that is paired at once needs no room for its continuations.
        let mut deferred = run.waiting.iter().filter(|tuple| run.defers(tuple));
        let has_room = deferred.all(|tuple| self.fetch(population, tuple, Fetch::Continuations).is_ok());
        drop(deferred);
        if has_room && self.state.tuples.count() == before {
            return Ok(continued);
        }
        Ok(self.pairing().choose_deferred(run, has_room))
    }

    /// Loads the deferred tuples whose pairs the deferred tuples with some values continue, back to the first step. Where
    /// the key changes along a chain, the document's own key has not found them.
    fn fetch_earlier_steps(&mut self, population: &Population, values: &[ValueId]) -> Result<(), StateFull> {
        let mut seen = BTreeSet::new();
        while !values.is_empty() {
            let (serials, before) = (self.state.deferred_with(population, values.to_vec()), self.state.deferred.len());
            for id in serials.difference(&seen).filter_map(|own| self.state.deferred.get(*own)).collect::<Vec<_>>() {
                if continues(population, &self.state.tuples[id]).is_some() {
                    self.fetch(population, &self.state.tuples[id].clone(), Fetch::Deferred)?;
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
    fn begin_joining<'p>(
        &mut self,
        population: &'p Population,
        budget: &'p mut Budget,
        counts_only: bool,
    ) -> Joining<'p> {
        self.pairs.decisions.renew(population, budget.queries_left_out(), self.state.settings.memory_bytes);
        Joining::new(population, budget, Joined { counts_only, ..Joined::default() })
    }

    /// Lets chains go on with what timers found, as [`Engine::join`] does with what a document found.
    pub(crate) fn join_links(
        &mut self,
        population: &Population,
        links: &[Link],
        budget: &mut Budget,
        counts_only: bool,
    ) -> Result<Joined, StateFull> {
        let mut run = self.begin_joining(population, budget, counts_only);
        for link in links {
            let payer = Payer::Chain(link.source);
            if !run.budget.is_left_out(&payer) && run.budget.cost.charge(payer, TUPLE + BLOCK * link.parts.len() as u64)
            {
                self.pairing().add_link(&mut run, link.clone());
            }
        }
        self.join_waiting(run)
    }

    /// Forms the pairs of the deferred tuples of one document, and lets chains go on with them.
    pub(crate) fn join_deferred(
        &mut self,
        population: &Population,
        tuples: &[TupleId],
        budget: &mut Budget,
        counts_only: bool,
    ) -> Result<Joined, StateFull> {
        let forms_anew = self.state.deferred.unstored.is_some();
        for id in tuples.iter().filter(|_| forms_anew) {
            self.fetch(population, &self.state.tuples[*id].clone(), Fetch::Partners)?;
        }
        let first = self.state.serial + 1;
        let mut run = self.begin_joining(population, budget, counts_only);
        run.forms_anew = forms_anew;
        tuples.iter().for_each(|id| self.pairing().catch_up(&mut run, *id));
        let joined = self.join_waiting(run);
        self.state.deferred.unstored.iter_mut().for_each(|unstored| unstored.extend(first..=self.state.serial));
        joined
    }

    /// In a bucket, loads stored tuples for a tuple, or none if there is no room for all.
    fn fetch(&mut self, population: &Population, tuple: &Tuple, fetch: Fetch) -> Result<(), StateFull> {
        let Some(mut partition) = self.state.partition.take() else { return Ok(()) };
        let room = self.state.settings.state_bytes.saturating_sub(self.operator_bytes());
        let loaded = partition.fetch(population, &mut self.state, tuple, fetch, room);
        for absence in partition.take_absences() {
            self.deadlines.reported.insert(population, &self.state, absence);
        }
        self.state.partition = Some(partition);
        loaded.map(|loaded| self.recall(population, loaded))
    }

    /// Joins the tuples that wait, and what chains find with them, and keeps them.
    pub(crate) fn join_waiting(&mut self, mut run: Joining<'_>) -> Result<Joined, StateFull> {
        let population = run.population;
        while let Some(tuple) = run.waiting.pop_front() {
            let mut fetched = self.fetch(population, &tuple, Fetch::ForJoining);
            if run.forms_anew {
                fetched = fetched.and_then(|()| self.fetch(population, &tuple, Fetch::Deferred));
            }
            if let Err(full) = fetched {
                run.done.into_iter().chain([tuple]).chain(run.waiting).for_each(|tuple| self.state.discard(tuple));
                return Err(full);
            }
            self.pairing().join(&mut run, &tuple);
            run.done.push(tuple);
        }
        let siblings = run.done.len();
        run.done.into_iter().for_each(|tuple| self.keep(population, tuple, siblings));
        Ok(run.joined)
    }

    /// Keeps a tuple as long as something may join with it. Its document has so many tuples.
    pub(crate) fn keep(&mut self, population: &Population, tuple: Tuple, siblings: usize) {
        let stored_until = self.state.partition.as_ref().and_then(|partition| partition.timed_until(&tuple));
        let until = population.needed_until(&tuple, &self.state.values).max(stored_until);
        let held = (!self.state.deferred.is_empty()).then(|| {
            let watermark = self.state.retained_from(population, tuple.source).max(self.state.horizon);
            self.state.deferred.held_until(population, &tuple, watermark)
        });
        let until = until.max(held.flatten());
        if let Some(readers) = population.has_deadlines().then(|| population.timed_readers(tuple.source)).flatten() {
            let grace = self.state.expiry.grace(&self.state.settings);
            let look_back = readers.look_back(grace).filter(|_| readers.concerns_requests(siblings)).unwrap_or(0);
            let until = until.unwrap_or(i64::MIN).max(tuple.time.saturating_add(look_back));
            let (serial, id) = (tuple.serial, self.state.keep_until(population, tuple, until));
            return self.state.fresh.push((serial, id));
        }
        match until.filter(|until| self.state.retained_from(population, tuple.source) <= *until) {
            Some(until) if until < self.state.horizon => {
                self.state.counters.expired += 1;
                self.state.discard(tuple);
            }
            Some(until) => _ = self.state.keep_until(population, tuple, until),
            None => self.state.discard(tuple),
        }
    }

    /// Ends what [`State::begin`] began: it cannot be undone any more.
    pub(crate) fn commit(&mut self, population: &Population) {
        if !self.state.fresh.is_empty() {
            let mut fresh = std::mem::take(&mut self.state.fresh);
            if !self.deadlines.reported.is_empty() {
                let replies = fresh.iter().map(|(_, id)| &self.state.tuples[*id]);
                replies.for_each(|reply| self.deadlines.reported.check(population, &self.state, reply));
            }
            fresh.drain(..).for_each(|(_, id)| self.watching().watch(population, id));
            self.state.fresh = fresh;
            self.watching().release_unpinned();
        }
    }

    /// Shows tuples that were loaded to the operators with deadlines.
    pub(crate) fn recall(&mut self, population: &Population, mut loaded: Vec<TupleId>) {
        if loaded.is_empty() || !population.has_deadlines() {
            return;
        }
        let limits = Limits { cost: u64::MAX, output: u64::MAX, state: u64::MAX, room: u64::MAX };
        let mut budget = Budget::new(population, limits, Vec::new());
        loaded.sort_by_key(|id| self.state.tuples[*id].time);
        for id in loaded {
            let mut rows = Rows::default();
            rows.read(population, &self.state, &self.state.tuples[id], &mut budget);
            if !rows.is_empty() {
                self.counting().count(population, rows, 0);
            }
            if !self
                .state
                .partition
                .as_ref()
                .is_some_and(|partition| partition.is_settled(&self.state.tuples[id], &self.state.values))
            {
                self.watching().watch(population, id);
            }
        }
    }
}
