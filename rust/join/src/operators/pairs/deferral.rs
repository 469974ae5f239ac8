//! Which tuples are [deferred](crate::state::deferred), and how their pairs are formed later.

use super::decisions::{EMPTY, Scope};
use super::{Joined, Joining, Pairing, RESULT};
use crate::plan::budget::{Budget, Limits, Payer};
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::state::State;
use crate::state::deferred::keys_of;
use crate::state::tuple::Tuple;
use crate::state::values::{Posting, TupleId, ValueId};
use smallvec::SmallVec;

/// Deferring pays off for a tuple that has so many pairs.
const BUSY: usize = 8;
/// The most that counting pairs may cost for one document.
const SAMPLE_COST: u64 = 4_000_000;
/// For one document, so many postings are read to see which operands have its values.
const MOST_POSTINGS: usize = 4_000_000;

impl State {
    /// The postings of a value, unless they are counted by operand.
    fn uncounted_postings(&self, value: ValueId) -> &[Posting] {
        if self.frequent.get(&value).is_some_and(|own| own.groups.is_some()) {
            &[]
        } else {
            self.values.postings(value)
        }
    }

    /// The operands as which kept tuples have a value, each with a timestamp that none of these tuples exceeds.
    fn operands_with(&self, value: ValueId) -> impl Iterator<Item = (OperandId, i64)> {
        let counted = self.frequent.get(&value).and_then(|own| Some((own.groups.as_ref()?, own.latest)));
        let groups =
            counted.into_iter().flat_map(|(groups, latest)| groups.iter().map(move |own| (own.operand, latest)));
        let postings = self.uncounted_postings(value);
        groups.chain(postings.iter().map(|posting| (posting.operand, self.heads[posting.tuple as usize].time)))
    }

    /// Whether a kept tuple may continue a pair of a new tuple.
    fn may_be_continued(&self, population: &Population, tuple: &Tuple) -> bool {
        keys_of(population, tuple).flat_map(|value| self.operands_with(value)).any(|(operand, time)| {
            let look_back =
                population.parts().operands.get(operand).and_then(|own| own.continuations.look_backs.longest());
            look_back.is_some_and(|look_back| time >= tuple.time.saturating_sub(look_back))
        })
    }
}

impl Pairing<'_> {
    /// Chooses the sources whose new tuples are deferred, if any `may_defer`. Gives the values of the deferred tuples
    /// that must be paired before the document is joined.
    pub(crate) fn choose_deferred(&mut self, run: &mut Joining<'_>, may_defer: bool) -> Vec<ValueId> {
        let population = run.population;
        let may_wait =
            |source| may_defer && population.parts().sources.get(source).is_some_and(|own| own.feeds.may_wait());
        let (mut wanted, mut refused) = (SmallVec::<[SourceId; 2]>::new(), SmallVec::<[SourceId; 2]>::new());
        let (mut samples, mut postings) = (None, 0);
        for tuple in run.waiting.iter().filter(|tuple| may_wait(tuple.source)) {
            postings +=
                keys_of(population, tuple).map(|value| self.state.uncounted_postings(value).len()).sum::<usize>();
            let mut continued = self.state.deferred.continued_by(population, tuple).peekable();
            let continues = continued.peek().is_some();
            if postings > MOST_POSTINGS
                || continued.any(|(_, is_end)| is_end)
                || self.state.may_be_continued(population, tuple)
            {
                refused.push(tuple.source);
                continue;
            }
            drop(continued);
            if continues || (self.is_busy(population, tuple) && self.has_many_pairs(population, tuple, &mut samples)) {
                wanted.push(tuple.source);
            }
        }
        if let Some(partition) = self.state.partition.as_ref().filter(|_| !wanted.is_empty()) {
            let unfit = run.waiting.iter().filter(|tuple| !partition.may_defer(tuple, &self.state.values));
            refused.extend(unfit.map(|tuple| tuple.source));
        }
        run.deferred.clear();
        if let Some(source) = run.waiting.iter().map(|tuple| tuple.source).find(|source| may_wait(*source)) {
            self.pay_for_decisions(run, &Payer::reader(population, source));
            refused.sort_unstable();
            wanted.retain(|source| refused.binary_search(source).is_err());
            wanted.sort_unstable();
            wanted.dedup();
            run.deferred = wanted;
        }
        let joined = run.waiting.iter().filter(|tuple| !self.state.deferred.is_empty() && !run.defers(tuple));
        joined.flat_map(|tuple| self.state.deferred.continued_by(population, tuple)).map(|(value, _)| value).collect()
    }

    /// Whether a tuple of a busy key is taken to have many pairs. A sample with n pairs vouches for the next n such tuples of
    /// its source. So sampling costs little for each tuple, and the deferred tuples are never more than the pairs saved.
    fn has_many_pairs(&mut self, population: &Population, tuple: &Tuple, budget: &mut Option<Budget>) -> bool {
        if let Some(credit) = self.credits.get_mut(&tuple.source).filter(|credit| **credit > 0) {
            *credit -= 1;
            return true;
        }
        let limits = Limits { cost: SAMPLE_COST, output: 0, state: 0, room: 0 };
        let budget = budget.get_or_insert_with(|| Budget::new(population, limits, Vec::new()));
        let mut sample = Joining::new(population, budget, Joined::default());
        sample.is_sample = true;
        self.pair_for_chains(&mut sample, tuple);
        let pairs = sample.joined.count;
        // A list that is too long for the budget is not walked at all.
        let pairs = if budget.cost.is_short() { pairs.max(SAMPLE_COST / RESULT / 4) } else { pairs };
        if pairs >= BUSY as u64 {
            self.credits.insert(tuple.source, pairs);
        }
        pairs >= BUSY as u64
    }

    /// Whether the key of a new tuple has many tuples, or if each of its pairs may go to many steps.
    fn is_busy(&mut self, population: &Population, tuple: &Tuple) -> bool {
        // The edges that it has with any kept tuple, and those on long lists.
        let (mut all, mut busy) = (EMPTY, EMPTY);
        for cell in &tuple.cells {
            let Some(own) = population.parts().operands.get(cell.operand).filter(|own| own.is_joined()) else {
                continue;
            };
            let (is_long, mut before) = (self.state.values.postings(cell.value).len() >= BUSY, None);
            for (other, _) in self.state.operands_with(cell.value).filter(|(own, _)| before.replace(*own) != Some(*own))
            {
                for edge in own.as_left.get(&other).into_iter().chain(own.as_right.get(&other)) {
                    all = self.decisions.with(all, *edge);
                    busy = if is_long { self.decisions.with(busy, *edge) } else { busy };
                }
            }
        }
        self.decisions.scope = Scope::Chains;
        let mut steps =
            |set| if set == EMPTY { 0 } else { self.decisions.wanted(population, &self.state.classes, set) };
        let is_busy = steps(busy) > 0 || steps(all) >= BUSY;
        self.decisions.scope = Scope::All;
        is_busy
    }

    /// Passes the pairs of a deferred tuple with the tuples before it on to chains.
    pub(crate) fn catch_up(&mut self, run: &mut Joining<'_>, id: TupleId) {
        let tuple = self.state.tuples[id].clone();
        self.pair_for_chains(run, &tuple);
    }

    fn pair_for_chains(&mut self, run: &mut Joining<'_>, tuple: &Tuple) {
        self.decisions.scope = Scope::Chains;
        self.pairs(run, tuple, false);
        self.pairs(run, tuple, true);
        self.decisions.scope = Scope::All;
    }
}
