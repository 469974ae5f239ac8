//! What is decided once for each set of edges that hold between two tuples, instead of for each pair of tuples.
//!
//! Which queries two tuples satisfy depends on the edges that hold between them, and on which pattern nodes have several
//! nodes in them: their *classes*. Both repeat from pair to pair, so that hundreds of thousands of queries are decided
//! by a look-up. (The paper evaluates a relational query for each template; this goes further, and any template will do.)

use super::conditions::ConditionIndex;
use crate::join::plan::bounds::BoundIndex;
use crate::join::plan::parts::{EdgeId, QueryId};
use crate::join::plan::population::Population;
use crate::join::plan::query::LATER;
use crate::join::state::classes::{ClassId, Classes, SetId};
use crate::join::state::key_index::Summary;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::sync::Arc;

/// The set without edges.
pub const EMPTY: SetId = 0;

/// So many steps of finding the queries of a set are charged as one unit of work.
const STEPS_OF_A_UNIT: u64 = 16;

/// A query that two tuples may satisfy.
#[derive(Clone, Copy, Debug)]
pub struct PossibleQuery {
    /// The largest distance in time between its two sides.
    pub window: i64,
    /// The query.
    pub query: QueryId,
    /// The version since which it is there.
    pub since: u64,
    /// Whether the edges alone do not decide it: which nodes hold them has to be looked at.
    pub needs_nodes: bool,
}

/// The queries that a set of edges leads to, by operator and, within, from the longest window to the shortest.
#[derive(Debug, Default)]
pub struct Decided {
    /// Those whose partners are later.
    pub followed: SmallVec<[PossibleQuery; 1]>,
    /// `JOIN`, and `FOLLOWED BY` that looks back.
    pub joined: Vec<PossibleQuery>,
    /// The same two for queries with bounds, which are in neither list.
    pub bounded: [BoundIndex<PossibleQuery>; 2],
    /// The same two for queries with conditions, which are nowhere else.
    pub conditioned: [ConditionIndex<PossibleQuery>; 2],
    /// The largest `since`.
    pub newest: u64,
    /// Whether each of them is satisfied by any pair within its window and tells subscriptions only, each once.
    pub is_plain: bool,
}

impl Decided {
    /// Whether any of the queries has bounds.
    #[inline]
    pub fn has_bounds(&self) -> bool {
        self.bounded.iter().any(|index| !index.is_empty())
    }

    /// Whether any of the queries has a condition.
    #[inline]
    pub fn has_conditions(&self) -> bool {
        self.conditioned.iter().any(|index| !index.is_empty())
    }

    /// False only if no query holds for any tuples of two summaries, or would but for a tie.
    pub(super) fn may_hold(&self, population: &Population, left: &Summary, right: &Summary) -> bool {
        let (least, most) = left.gaps_to(right);
        let distance = least.max(most.saturating_neg()).max(0);
        [(0, &self.followed[..]), (1, &self.joined[..])].into_iter().any(|(looks_back, plain)| {
            (looks_back == 1 || most >= 0)
                && (plain.first().is_some_and(|longest| longest.window >= distance)
                    || !self.bounded[looks_back].is_empty()
                    || self.conditioned[looks_back].may_hold(population, left, right, distance))
        })
    }

    /// How many queries without bounds hold where the right tuple comes so much later, from the front of either list.
    #[inline]
    pub fn within(&self, after: i64) -> (usize, usize) {
        let apart = after.saturating_abs();
        let longer = |candidates: &[PossibleQuery]| candidates.partition_point(|candidate| candidate.window >= apart);
        (if after > 0 { longer(&self.followed) } else { 0 }, longer(&self.joined))
    }
}

/// How much later the right one of two tuples comes, of which one stands at `time`, and is left or not.
#[inline]
pub fn later(time: i64, is_left: bool, other: i64) -> i64 {
    if is_left { other.saturating_sub(time) } else { time.saturating_sub(other) }
}

/// What was decided.
#[derive(Debug)]
pub struct Decisions {
    sets: Vec<Arc<[EdgeId]>>,
    set_ids: HashMap<Arc<[EdgeId]>, SetId, FixedState>,
    with_edge: HashMap<(SetId, EdgeId), SetId, FixedState>,
    wanted: HashMap<SetId, usize, FixedState>,
    decided: HashMap<(SetId, ClassId, ClassId), Arc<Decided>, FixedState>,
    bytes: usize,
    version: u64,
    /// Queries that nothing leads to at the moment, sorted.
    left_out: Vec<QueryId>,
    /// Units of work that deciding anew has taken.
    pub(crate) work: u64,
    /// How often a pair was decided by what is remembered, and how often not.
    pub hits: u64,
    /// The latter.
    pub misses: u64,
    /// How often everything was forgotten to stay within the limit.
    pub clears: u64,
}

impl Default for Decisions {
    fn default() -> Decisions {
        let mut decisions = Decisions {
            sets: Vec::new(),
            set_ids: HashMap::default(),
            with_edge: HashMap::default(),
            wanted: HashMap::default(),
            decided: HashMap::default(),
            bytes: 0,
            version: 0,
            left_out: Vec::new(),
            work: 0,
            hits: 0,
            misses: 0,
            clears: 0,
        };
        decisions.forget();
        decisions
    }
}

impl Decisions {
    fn forget(&mut self) {
        self.sets = vec![Arc::from([])];
        self.set_ids = HashMap::default();
        self.set_ids.insert(Arc::from([]), EMPTY);
        self.with_edge = HashMap::default();
        self.wanted = HashMap::default();
        self.decided = HashMap::default();
        self.bytes = 0;
    }

    /// Forgets what is of another version of the population or of other queries left out, and everything if it takes more
    /// than `limit` bytes. Numbers of sets from before are void after it.
    pub fn renew(&mut self, version: u64, left_out: &[QueryId], limit: usize) {
        if self.version != version || self.left_out != left_out {
            self.version = version;
            self.left_out = left_out.to_vec();
            self.forget();
        } else if self.bytes > limit {
            self.clears += 1;
            self.forget();
        }
    }

    /// The set with one more edge.
    #[inline]
    pub fn with(&mut self, set: SetId, edge: EdgeId) -> SetId {
        match self.with_edge.get(&(set, edge)) {
            Some(known) => *known,
            None => self.add(set, edge),
        }
    }

    fn add(&mut self, set: SetId, edge: EdgeId) -> SetId {
        let mut edges = self.sets[set as usize].to_vec();
        self.work += 20 + edges.len() as u64;
        let larger = match edges.binary_search(&edge) {
            Ok(_) => set,
            Err(place) => {
                edges.insert(place, edge);
                let edges: Arc<[EdgeId]> = edges.into();
                match self.set_ids.get(&edges) {
                    Some(known) => *known,
                    None => {
                        let id = self.sets.len() as SetId;
                        self.bytes += edges.len() * size_of::<EdgeId>() + 96;
                        self.sets.push(edges.clone());
                        self.set_ids.insert(edges, id);
                        id
                    }
                }
            }
        };
        self.bytes += 16;
        self.with_edge.insert((set, edge), larger);
        larger
    }

    /// The edges of a set.
    pub(crate) fn edges(&self, set: SetId) -> Arc<[EdgeId]> {
        self.sets[set as usize].clone()
    }

    /// The queries that a set of edges leads to.
    fn queries(&mut self, population: &Population, set: SetId) -> Vec<QueryId> {
        let mut steps = 0;
        let mut queries = population.trie().subsets(&self.sets[set as usize], &mut steps);
        // It is remembered for other documents, so this one does not pay for all of it.
        self.work += steps / STEPS_OF_A_UNIT;
        queries.retain(|query| self.left_out.binary_search(query).is_err());
        queries
    }

    /// How many queries a set of edges leads to.
    pub fn wanted(&mut self, population: &Population, set: SetId) -> usize {
        if let Some(known) = self.wanted.get(&set) {
            return *known;
        }
        let count = self.queries(population, set).len();
        self.bytes += 16;
        self.wanted.insert(set, count);
        count
    }

    /// The queries that a set of edges leads to between tuples of two classes.
    pub fn decide(
        &mut self,
        population: &Population,
        classes: &Classes,
        set: SetId,
        left: ClassId,
        right: ClassId,
    ) -> Arc<Decided> {
        if let Some(known) = self.decided.get(&(set, left, right)) {
            self.hits += 1;
            return known.clone();
        }
        self.misses += 1;
        let (left_slots, right_slots) = (classes.irregular(left), classes.irregular(right));
        let mut decided = Decided { is_plain: true, ..Decided::default() };
        let (mut bounded, mut conditioned) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
        for id in self.queries(population, set) {
            let query = &population.queries()[id];
            let needs_nodes = share(&query.left.sensitive, left_slots) || share(&query.right.sensitive, right_slots);
            let candidate = PossibleQuery { window: query.key.reach(), query: id, since: query.since, needs_nodes };
            decided.newest = decided.newest.max(query.since);
            let publishes =
                || query.subscriptions.iter().any(|number| population.subscriptions()[*number].publish.is_some());
            decided.is_plain &=
                !needs_nodes && query.gives_roots && !query.repeats && query.found.is_none() && !publishes();
            decided.is_plain &=
                query.key.lower == LATER && query.key.condition.is_none() && query.key.bounds.is_empty();
            // The trie has no query that waits for time to pass.
            let looks_back = query.key.look_back().is_some();
            if query.key.condition.is_some() {
                conditioned[usize::from(looks_back)].push((candidate, id));
            } else if !query.key.bounds.is_empty() {
                bounded[usize::from(looks_back)].push((candidate, candidate.window, query.key.bounds.iter().copied()));
            } else if looks_back {
                decided.joined.push(candidate);
            } else {
                decided.followed.push(candidate);
            }
        }
        let order = |candidate: &PossibleQuery| (std::cmp::Reverse(candidate.window), candidate.query);
        decided.followed.sort_unstable_by_key(order);
        decided.joined.sort_unstable_by_key(order);
        self.bytes += (decided.followed.len() + decided.joined.len()) * size_of::<PossibleQuery>() + 160;
        decided.bounded = bounded.map(BoundIndex::new);
        self.bytes += decided.bounded.iter().map(BoundIndex::memory_bytes).sum::<usize>();
        decided.conditioned = conditioned.map(|entries| ConditionIndex::new(entries, population));
        self.bytes += decided.conditioned.iter().map(ConditionIndex::memory_bytes).sum::<usize>();
        let decided = Arc::new(decided);
        self.decided.insert((set, left, right), decided.clone());
        decided
    }

    /// How many sets and decisions are remembered.
    pub fn counts(&self) -> (usize, usize) {
        (self.sets.len(), self.decided.len())
    }

    /// What is remembered takes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }
}

/// Whether two sorted lists have a member in common.
fn share(a: &[u32], b: &[u32]) -> bool {
    !b.is_empty() && a.iter().any(|slot| b.binary_search(slot).is_ok())
}
