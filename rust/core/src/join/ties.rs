//! Pairs that only equal timestamps have prevented. Each subscription that misses such a pair is warned of once.

use super::bounds::Measures;
use super::budget::{Payer, Purse};
use super::conditions::Pair;
use super::node_choice::NodeChoice;
use super::parts::QueryId;
use super::population::Population;
use super::publish::Warning;
use super::query::LATER;
use super::sets::{Decided, PossibleQuery};
use super::state::State;
use super::tuple::Tuple;
use super::values::TupleId;
use foldhash::fast::FixedState;
use hashbrown::HashSet;

/// So many of the tuples that tie with a new tuple are looked at.
const PROBES: u32 = 8;
/// What looking at one of them may cost. No budget pays for that, so that a warning leaves nothing undecided.
const PROBE_COST: u64 = 100_000;

/// The queries whose answers a tie has decided.
#[derive(Debug, Default)]
pub(super) struct Ties {
    /// The version of the population that the queries are of.
    version: u64,
    known: HashSet<QueryId, FixedState>,
    /// Those of them whose subscriptions have not been warned yet.
    new: HashSet<QueryId, FixedState>,
    probes_left: u32,
}

impl Ties {
    /// Must precede the probes of each new tuple.
    #[inline]
    pub(super) fn begin(&mut self, population: &Population) {
        if self.version != population.version() {
            *self = Ties { version: population.version(), ..Ties::default() };
        }
        self.probes_left = PROBES;
    }

    /// Whether one more tuple that ties may be looked at.
    pub(super) fn may_probe(&mut self) -> bool {
        self.probes_left.checked_sub(1).map(|rest| self.probes_left = rest).is_some()
    }

    /// Notes that a tie has decided an answer of a query.
    pub(super) fn note(&mut self, query: QueryId) {
        if self.known.insert(query) {
            self.new.insert(query);
        }
    }

    /// Adds a warning for each subscription of the queries that were noted since the last call.
    #[inline]
    pub(super) fn warn(&mut self, population: &Population, warnings: &mut Vec<Warning>) {
        if self.new.is_empty() {
            return;
        }
        let (new, all) = (std::mem::take(&mut self.new), population.subscriptions());
        let queries = || new.iter().filter_map(|id| population.queries().get(*id));
        let mut ids: Vec<_> = if queries().any(|query| query.found.is_some()) {
            let affected = all.iter().filter(|(_, own)| own.steps.iter().any(|step| new.contains(step)));
            affected.map(|(_, own)| own.id.clone()).collect()
        } else {
            queries().flat_map(|query| &query.subscriptions).map(|number| all[*number].id.clone()).collect()
        };
        ids.sort_unstable();
        warnings.extend(ids.into_iter().map(Warning::Tie));
    }
}

impl State {
    /// Notes the `FOLLOWED BY` queries that two tuples with one timestamp would satisfy if the right tuple were later.
    #[cold]
    pub(super) fn probe_tied_pair(
        &mut self,
        population: &Population,
        decided: &Decided,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        if !self.ties.may_probe() {
            return;
        }
        let (parts, kept, mut purse) = (population.parts(), &self.tuples[other], Purse::new(PROBE_COST));
        let (left, right) = if is_left { (tuple, kept) } else { (kept, tuple) };
        let (mut possible, mut conditioned) = (decided.followed[..decided.within(LATER).0].to_vec(), Vec::new());
        if decided.has_bounds() {
            decided.bounded[0].find(&Measures::of(right, Some(left), parts, &self.values), LATER, &mut possible);
        }
        let pair = Pair { left, right, values: &self.values };
        decided.conditioned[0].find(population, pair, LATER, &mut purse, &mut conditioned);
        possible
            .extend(conditioned.into_iter().map(|(own, is_certain)| PossibleQuery { needs_nodes: !is_certain, ..own }));
        for PossibleQuery { query: id, since, needs_nodes, .. } in possible {
            let query = &population.queries()[id];
            let mut is_proved = || {
                let choices =
                    NodeChoice::run(query, parts, &self.values, Some(left), right, &mut purse, Payer::Query(id));
                choices.is_some_and(|choices| !choices.is_empty())
            };
            let is_new = query.key.lower == LATER && !self.ties.known.contains(&id);
            if is_new && since <= left.version.min(right.version) && (!needs_nodes || is_proved()) {
                self.ties.note(id);
            }
        }
    }
}
