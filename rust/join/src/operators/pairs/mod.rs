//! `JOIN` and `FOLLOWED BY`: what a new tuple pairs with, for all queries at once.
//!
//! Each value of a new tuple leads to the tuples that have the same value where an edge compares them; so each of these
//! collects the set of edges that hold between the two. What a set means is decided once (`decisions`), and a pair costs a
//! look-up. The tuples of frequent values are not even looked at one by one if no query wants them, or only their number
//! is asked for (`lists`).

mod conditions;
pub mod decisions;
mod deferral;
mod lists;
mod ties;
mod twins;

use super::node_choice::NodeChoice;
use crate::extract::witnesses::Binding;
use crate::plan::bounds::Measures;
use crate::plan::budget::{Budget, Payer};
use crate::plan::compile::NO_PATH;
use crate::plan::parts::{EdgeId, QueryId, Source, SourceId};
use crate::plan::population::Population;
use crate::plan::query::{LATER, Query};
use crate::state::State;
use crate::state::classes::SetId;
use crate::state::found::{Found, Given};
use crate::state::tuple::{Cell, DocumentId, NOT_POSTED, Part, Tuple};
use crate::state::values::TupleId;
use conditions::Pair;
use decisions::{Decided, Decisions, EMPTY, PossibleQuery, Scope, later};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use lists::Lists;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;

/// The state that `JOIN` and `FOLLOWED BY` own.
#[derive(Debug, Default)]
pub(crate) struct Pairs {
    pub(crate) decisions: Decisions,
    /// Marks the heads of the tuples that the current search has touched.
    stamp: u32,
    /// By source, how many more tuples of busy keys are deferred before the next sample.
    credits: HashMap<SourceId, u64, FixedState>,
}

/// The [`Pairs`] together with the shared state.
pub(crate) struct Pairing<'s> {
    state: &'s mut State,
    decisions: &'s mut Decisions,
    stamp: &'s mut u32,
    credits: &'s mut HashMap<SourceId, u64, FixedState>,
}

impl Pairs {
    /// Sets them to work on the shared state.
    #[inline]
    pub(crate) fn with<'s>(&'s mut self, state: &'s mut State) -> Pairing<'s> {
        Pairing { state, decisions: &mut self.decisions, stamp: &mut self.stamp, credits: &mut self.credits }
    }
}

type Documents = SmallVec<[DocumentId; 2]>;

/// What is looked at while one document is joined.
pub(crate) struct Joining<'p> {
    pub(crate) population: &'p Population,
    pub(crate) budget: &'p mut Budget,
    pub(crate) joined: Joined,
    /// Tuples that wait for being joined: those of the document, then what was found with them.
    pub(crate) waiting: VecDeque<Tuple>,
    /// Those that have been joined, and are kept once all have.
    pub(crate) done: SmallVec<[Tuple; 2]>,
    /// The sources whose tuples of the document are deferred, sorted.
    deferred: SmallVec<[SourceId; 2]>,
    /// Whether a bucket forms the pairs of deferred tuples. These go only to chains: each result was reported when its
    /// last document came.
    pub(crate) forms_anew: bool,
    /// Whether pairs are only counted, to see if deferring pays off.
    is_sample: bool,
    /// Queries of one block that take part, by source.
    singles: HashMap<SourceId, Arc<[QueryId]>, FixedState>,
    /// What was given out already by queries that may give the same out twice, and whether it was reported.
    given: HashMap<(QueryId, Documents, Given), bool, FixedState>,
}

impl<'p> Joining<'p> {
    pub(crate) fn new(population: &'p Population, budget: &'p mut Budget, joined: Joined) -> Joining<'p> {
        let (waiting, done, deferred, singles, given) = Default::default();
        Joining {
            population,
            budget,
            joined,
            waiting,
            done,
            deferred,
            forms_anew: false,
            is_sample: false,
            singles,
            given,
        }
    }

    /// Whether a new tuple is deferred.
    #[inline]
    pub(crate) fn defers(&self, tuple: &Tuple) -> bool {
        self.deferred.binary_search(&tuple.source).is_ok()
    }
}

/// What a query found, as the parts of the tuple that its chains go on with. Its values are those of other tuples.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) source: SourceId,
    pub(crate) parts: SmallVec<[Part; 1]>,
    pub(crate) version: u64,
    pub(crate) since: u64,
    /// Whether an unread or late document may have prevented a pair of `NEXT` in it.
    pub(crate) is_uncertain: bool,
    time: i64,
    bindings: Vec<Binding>,
    cells: Vec<Cell>,
}

impl Link {
    pub(crate) fn new(
        (population, state): (&Population, &State),
        query: &Query,
        source: SourceId,
        left: &Tuple,
        right: &Tuple,
        nodes: &Given,
    ) -> Link {
        let (bindings, cells) = found_bindings(population, query, source, left, right, nodes);
        let parts = left.parts.iter().chain(&right.parts).cloned().collect();
        Link {
            source,
            parts,
            version: left.version.min(right.version),
            since: left.since,
            is_uncertain: state.is_uncertain(left),
            time: left.time.max(right.time),
            bindings,
            cells,
        }
    }
}

/// What a unit costs, one on the list of a value that a new one has, and a result, with each block of it.
pub(crate) const TUPLE: u64 = 40;
const POSTING: u64 = 3;
const RESULT: u64 = 60;
pub(crate) const BLOCK: u64 = 10;
/// So many bindings are passed over for what a unit of the budget costs.
const BINDINGS_OF_A_UNIT: usize = 8;

impl Pairing<'_> {
    /// Makes a tuple of a link, if the state has room for it.
    pub(crate) fn add_link(&mut self, run: &mut Joining<'_>, link: Link) {
        let Link { source, parts, version, since, is_uncertain, time, bindings, cells } = link;
        let made = Tuple { since, ..self.state.found_unit(source, parts, version, time, bindings, cells) };
        let bytes = made.kept_bytes() + run.population.watch_bytes(source);
        if run.budget.state.charge(Payer::Chain(source), bytes as u64) {
            self.state.uncertain.extend(is_uncertain.then_some(made.serial));
            run.waiting.push_back(made);
        } else {
            self.state.discard(made);
        }
    }

    /// Finds what a new tuple satisfies alone, and with the kept tuples.
    #[inline]
    pub(crate) fn join(&mut self, run: &mut Joining<'_>, tuple: &Tuple) {
        if self.state.partition.as_ref().is_none_or(|partition| partition.is_home()) {
            self.single(run, tuple);
        }
        if run.population.parts().sources.get(tuple.source).is_some_and(Source::may_pair) {
            if run.defers(tuple) {
                self.state.defer(run.population, tuple);
                self.decisions.scope = Scope::Subscriptions;
            } else if run.forms_anew {
                self.decisions.scope = Scope::Chains;
            }
            self.pairs(run, tuple, false);
            if run.population.looks_back() || tuple.time <= self.state.newest {
                self.pairs(run, tuple, true);
            }
            self.decisions.scope = Scope::All;
        }
    }

    /// Queries of one block.
    fn single(&mut self, run: &mut Joining<'_>, tuple: &Tuple) {
        let population = run.population;
        let Some(source) = population.parts().sources.get(tuple.source) else { return };
        let mut bounded = Vec::new();
        if let Some(readers) = population.bounded_readers(tuple.source).filter(|own| !own.singles.is_empty()) {
            readers.singles.find(&Measures::of(tuple, None, population.parts(), &self.state.values), 0, &mut bounded);
            bounded.retain(|id| !run.budget.is_left_out(&Payer::Query(*id)));
        }
        if source.singles.is_empty() && bounded.is_empty() {
            return;
        }
        let all = source.singles.iter().copied();
        let singles = run.singles.entry(tuple.source);
        let singles = singles.or_insert_with(|| all.filter(|id| !run.budget.is_left_out(&Payer::Query(*id))).collect());
        for id in singles.clone().iter().chain(&bounded) {
            let query = &population.queries()[*id];
            if query.since > tuple.version || self.state.is_late_for(tuple, query.stream_set) {
                continue;
            }
            let (remaining, payer) = (&mut run.budget.cost, Payer::Query(*id));
            let results = NodeChoice::run(query, population.parts(), &self.state.values, None, tuple, remaining, payer);
            results.into_iter().flatten().for_each(|nodes| self.give(run, *id, None, tuple, nodes, true));
        }
    }

    /// Joins a tuple with those in the state, left or right of them.
    fn pairs(&mut self, run: &mut Joining<'_>, tuple: &Tuple, is_left: bool) {
        let payer = Payer::reader(run.population, tuple.source);
        *self.stamp = self.stamp.wrapping_add(1);
        if *self.stamp == 0 {
            self.state.heads.iter_mut().for_each(|head| head.stamp = 0);
            *self.stamp = 1;
        }
        let lists = self.lists(run, tuple, is_left, &payer);
        if lists.is_empty() {
            return;
        }
        let touched = self.touch(run, &lists, &payer);
        self.complete(run, lists, &touched, &payer);
        self.state.counters.pairs += touched.len() as u64;
        let mut last: Option<((SetId, u32), Arc<Decided>)> = None;
        let mut probed = None;
        self.state.ties.begin(run.population);
        for other in touched.iter().copied() {
            if run.budget.cost.is_spent() {
                return;
            }
            let head = self.state.heads[other as usize];
            let is_formed_elsewhere =
                self.decisions.scope == Scope::Chains && !self.state.deferred.forms(tuple, &self.state.tuples[other]);
            if is_formed_elsewhere || self.is_same_document(head.name, other, tuple) {
                continue;
            }
            let key = (head.edges, head.class);
            if last.as_ref().is_none_or(|(known, _)| *known != key) {
                let (left, right) = if is_left { (tuple.class, head.class) } else { (head.class, tuple.class) };
                let decided = self.decisions.decide(run.population, &self.state.classes, head.edges, left, right);
                if !self.pay_for_decisions(run, &payer) {
                    return;
                }
                last = Some((key, decided));
            }
            let Some((_, decided)) = &last else { continue };
            // Without thresholds and conditions, the tied tuples of one class and version have the same answer.
            if tuple.time == head.time
                && (probed.replace((key, head.version)) != Some((key, head.version)) || !decided.is_plain)
            {
                self.probe_tied_pair(run.population, decided, tuple, other, is_left);
            }
            if decided.has_bounds() {
                self.bounded_pairs(run, decided, tuple, other, is_left);
            }
            if decided.has_conditions() {
                self.conditioned_pairs(run, decided, tuple, other, is_left);
            }
            let (followed, joined) = decided.within(later(tuple.time, is_left, head.time));
            if followed + joined == 0 {
                continue;
            }
            let version = head.version.min(tuple.version);
            if run.joined.counts_only
                && decided.is_plain
                && decided.newest <= version
                && self.state.late_documents.is_empty()
            {
                run.joined.pairs += 1;
                run.joined.count += (followed + joined) as u64;
                continue;
            }
            for candidate in decided.followed[..followed].iter().chain(&decided.joined[..joined]) {
                if candidate.since <= version {
                    self.pair(run, candidate, tuple, other, is_left);
                }
            }
        }
    }

    /// The queries with bounds on a pair of tuples that have all their edges.
    fn bounded_pairs(
        &mut self,
        run: &mut Joining<'_>,
        decided: &Decided,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        let kept = &self.state.tuples[other];
        let (left, right) = if is_left { (tuple, kept) } else { (kept, tuple) };
        let (after, version) = (right.time.saturating_sub(left.time), kept.version.min(tuple.version));
        let measures = Measures::of(right, Some(left), run.population.parts(), &self.state.values);
        let ([followed, joined], mut found) = (&decided.bounded, Vec::new());
        let mut visited = joined.find(&measures, after.saturating_abs(), &mut found);
        if after > 0 {
            visited += followed.find(&measures, after, &mut found);
        }
        // Each query that is found pays for itself.
        let search = visited.saturating_sub(found.len() as u64);
        if run.budget.cost.charge(Payer::reader(run.population, tuple.source), search) {
            for candidate in found.iter().filter(|candidate| candidate.since <= version) {
                self.pair(run, candidate, tuple, other, is_left);
            }
        }
    }

    /// The queries with conditions on a pair of tuples that have all their edges.
    fn conditioned_pairs(
        &mut self,
        run: &mut Joining<'_>,
        decided: &Decided,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        let kept = &self.state.tuples[other];
        let (left, right) = if is_left { (tuple, kept) } else { (kept, tuple) };
        let (after, version) = (right.time.saturating_sub(left.time), kept.version.min(tuple.version));
        let (pair, remaining) = (Pair { left, right, values: &self.state.values }, &mut run.budget.cost);
        let ([followed, joined], mut found) = (&decided.conditioned, Vec::new());
        joined.find(run.population, pair, after.saturating_abs(), remaining, &mut found);
        if after > 0 {
            followed.find(run.population, pair, after, remaining, &mut found);
        }
        for (candidate, is_certain) in found.into_iter().filter(|(candidate, _)| candidate.since <= version) {
            self.pair(run, &PossibleQuery { needs_nodes: !is_certain, ..candidate }, tuple, other, is_left);
        }
    }

    /// Charges what has been decided anew; false if that was too much.
    pub(crate) fn pay_for_decisions(&mut self, run: &mut Joining<'_>, payer: &Payer) -> bool {
        let work = std::mem::take(&mut self.decisions.work);
        work == 0 || run.budget.cost.charge(payer.clone(), work)
    }

    /// The tuples on the lists that are walked, each with the set of the edges of these in its head.
    fn touch(&mut self, run: &mut Joining<'_>, lists: &Lists<'_>, payer: &Payer) -> SmallVec<[TupleId; 8]> {
        let mut touched = SmallVec::new();
        for id in lists.indexed.iter().copied() {
            let head = &mut self.state.heads[id as usize];
            if std::mem::replace(&mut head.stamp, *self.stamp) != *self.stamp {
                head.edges = EMPTY;
                touched.push(id);
            }
        }
        for list in &lists.walked {
            let is_paid = run.budget.cost.charge(list.payer.clone(), POSTING * list.length as u64);
            if !is_paid || !self.pay_for_decisions(run, payer) {
                continue;
            }
            // Neighbours in a list mostly have the same operand and the same edges so far.
            let mut edge: (u32, Option<EdgeId>) = (u32::MAX, None);
            let mut added: (SetId, EdgeId, SetId) = (EMPTY, EdgeId::MAX, EMPTY);
            for posting in self.state.values.postings(list.value) {
                if posting.operand != edge.0 {
                    edge = (posting.operand, list.partners.get(&posting.operand).copied());
                }
                let Some(edge) = edge.1 else { continue };
                let head = &mut self.state.heads[posting.tuple as usize];
                if head.stamp != *self.stamp {
                    head.stamp = *self.stamp;
                    head.edges = EMPTY;
                    touched.push(posting.tuple);
                }
                if (added.0, added.1) != (head.edges, edge) {
                    added = (head.edges, edge, self.decisions.with(head.edges, edge));
                }
                head.edges = added.2;
            }
        }
        touched
    }

    /// Whether a tuple in the state has a document in common with another tuple.
    fn is_same_document(&self, name: u64, other: TupleId, tuple: &Tuple) -> bool {
        if name != 0 && tuple.parts.iter().all(|part| part.name != name) {
            return false;
        }
        let named = |document: DocumentId| {
            let entry = &self.state.documents[document];
            (&entry.stream, &entry.id)
        };
        let others = &self.state.tuples[other].parts;
        tuple.parts.iter().any(|part| others.iter().any(|other| named(part.document) == named(other.document)))
    }

    /// A query on a pair of tuples that have all its edges.
    fn pair(&mut self, run: &mut Joining<'_>, candidate: &PossibleQuery, tuple: &Tuple, other: TupleId, is_left: bool) {
        let population = run.population;
        let query = &population.queries()[candidate.query];
        let kept = &self.state.tuples[other];
        let (left, right) = if is_left { (tuple, kept) } else { (kept, tuple) };
        if self.state.is_late_for(left, query.stream_set) || self.state.is_late_for(right, query.stream_set) {
            return;
        }
        if query.key.lower != LATER {
            let gap = right.time.saturating_sub(left.time);
            if !(query.key.lower..=query.key.window).contains(&gap) || (gap == 0 && query.key.is_reflexive) {
                return;
            }
            if query.key.excludes_twins_at(gap)
                && let Some(results) = self.without_twins(run, candidate.query, left, right)
            {
                let reports = self.state.partition.as_ref().is_none_or(|partition| partition.reports(candidate.query));
                for nodes in results {
                    self.give(run, candidate.query, Some((other, is_left)), tuple, nodes, reports);
                }
                return;
            }
        }
        let is_own = self
            .state
            .partition
            .as_mut()
            .is_none_or(|partition| partition.owns(candidate.query, [left, right], &self.state.values));
        if !is_own && query.found.is_none() {
            return;
        }
        let (remaining, payer) = (&mut run.budget.cost, Payer::Query(candidate.query));
        if candidate.needs_nodes {
            self.state.counters.proofs += 1;
            let results =
                NodeChoice::run(query, population.parts(), &self.state.values, Some(left), right, remaining, payer);
            results.into_iter().flatten().for_each(|nodes| {
                self.give(run, candidate.query, Some((other, is_left)), tuple, nodes, is_own);
            });
            return;
        }
        let search = searching([left, right], query.key.outputs.len());
        // Mostly it is next to nothing.
        if (search < RESULT || remaining.charge(payer, search))
            && let Some(nodes) = direct(query, left, right)
        {
            self.give(run, candidate.query, Some((other, is_left)), tuple, nodes, is_own);
        }
    }

    /// Gives nodes that satisfy a query to the chains that go on with them and, if `reports`, to its subscriptions.
    fn give(
        &mut self,
        run: &mut Joining<'_>,
        id: QueryId,
        other: Option<(TupleId, bool)>,
        tuple: &Tuple,
        nodes: Given,
        mut reports: bool,
    ) {
        let population = run.population;
        let query = &population.queries()[id];
        let sides: [Option<&Tuple>; 2] = match other {
            None => [None, Some(tuple)],
            Some((other, true)) => [Some(tuple), self.state.tuples.get(other)],
            Some((other, false)) => [self.state.tuples.get(other), Some(tuple)],
        };
        let tuples = || sides.into_iter().flatten();
        let blocks = tuples().map(|tuple| tuple.parts.len() as u64).sum::<u64>();
        if !run.budget.cost.charge(Payer::Query(id), RESULT + BLOCK * blocks) {
            return;
        }
        if run.is_sample {
            run.joined.count += 1;
            return;
        }
        let mut found = query.found.filter(|_| self.decisions.scope != Scope::Subscriptions);
        reports &= self.decisions.scope != Scope::Chains;
        if query.repeats || (blocks > 2 && self.state.deferred.may_repeat()) {
            let documents = tuples().flat_map(|tuple| tuple.parts.iter().map(|part| part.document)).collect();
            match run.given.entry((id, documents, nodes.clone())) {
                Entry::Vacant(entry) => _ = entry.insert(reports),
                Entry::Occupied(mut entry) => (found, reports) = (None, reports && !entry.insert(true)),
            }
        }
        if reports && !query.subscriptions.is_empty() {
            let publishes = |number: &u32| population.subscriptions()[*number].publish.is_some();
            if run.joined.counts_only && query.key.quiet.is_none() && !query.subscriptions.iter().any(publishes) {
                run.joined.count += 1;
            } else {
                let mut found = self.state.found(id, sides, nodes.clone());
                if query.key.quiet.is_some() {
                    found.key = self.state.quiet_keys(&query.key, sides, &nodes);
                }
                run.joined.found.push(found);
            }
        }
        if let (Some(source), [Some(left), Some(right)]) = (found, sides) {
            let payer = Payer::Chain(source);
            if run.budget.is_left_out(&payer) {
                return;
            }
            let search = searching(tuples(), population.parts().sources[source].definitions.len());
            if run.budget.cost.charge(payer, TUPLE + BLOCK * blocks + search) {
                self.add_link(run, Link::new((population, self.state), query, source, left, right, &nodes));
            }
        }
    }
}

/// What it costs to look for so many definitions among the bindings of tuples.
fn searching<'u>(tuples: impl IntoIterator<Item = &'u Tuple>, definitions: usize) -> u64 {
    let bindings: usize = tuples.into_iter().map(|tuple| tuple.bindings.len()).sum();
    (bindings * definitions / BINDINGS_OF_A_UNIT) as u64
}

/// The nodes that a query gives out of tuples in which each of its pattern nodes has one node; None if one has none.
fn direct(query: &Query, left: &Tuple, right: &Tuple) -> Option<Given> {
    let node = |tuple: &Tuple, definition| tuple.binding(definition).map(|binding| binding.node);
    let outputs = query.key.outputs.iter();
    outputs.map(|output| node(if output.is_left { left } else { right }, output.definition)).collect()
}

/// What a query found, as bindings and values of a tuple.
fn found_bindings(
    population: &Population,
    query: &Query,
    source: u32,
    left: &Tuple,
    right: &Tuple,
    nodes: &Given,
) -> (Vec<Binding>, Vec<Cell>) {
    let parts = population.parts();
    let mut bindings = Vec::new();
    let mut cells = Vec::new();
    for definition in &parts.sources[source].definitions {
        let key = &parts.definitions[*definition].key;
        if key.path == NO_PATH {
            bindings.push(Binding { definition: *definition, parent: 0, node: 0 });
            continue;
        }
        let place = key.path as usize;
        let (output, node) = (query.key.outputs[place], nodes[place]);
        let tuple = if output.is_left { left } else { right };
        let is_bound = |binding: &Binding| binding.definition == output.definition && binding.node == node;
        let Some(bound) = tuple.bindings.iter().position(is_bound) else { continue };
        for operand in &parts.definitions[*definition].operands {
            let reading = parts.operands[*operand].reading;
            let origin = parts.definitions[output.definition].operands.iter();
            let origin = origin.copied().find(|other| parts.operands[*other].reading == reading);
            let value = origin.and_then(|origin| tuple.value(origin, bound as u32));
            if let Some(value) = value {
                let binding = bindings.len() as u32;
                cells.push(Cell { operand: *operand, binding, value, place: NOT_POSTED });
            }
        }
        bindings.push(Binding { definition: *definition, parent: 0, node });
    }
    (bindings, cells)
}

/// What a document joins with.
#[derive(Debug, Default)]
pub struct Joined {
    /// Whether results are only counted, where they need no more.
    pub counts_only: bool,
    /// Pairs of tuples that satisfy a query, as far as they were counted.
    pub pairs: u64,
    /// Results that were counted: different ones for each different query.
    pub count: u64,
    /// Results that were not only counted.
    pub found: Vec<Found>,
}
