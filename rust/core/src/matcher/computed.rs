//! Values that are computed at the nodes of a path, once for all subscriptions that compare them.

use super::bits::BitSet;
use super::postings::{Index, Walker};
use super::probes::{Probe, SharedPatterns};
use crate::budget::Budget;
use crate::document::NodeId;
use crate::index::Finding;
use crate::paths::{StateId, TrieNode};
use crate::predicates::{NO_POSTING, Posting, PredicateIndex, flags};
use crate::xpath::evaluate::{Computed, EvaluateError, Evaluator};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};

/// The parts of a budget that one value may cost at all nodes together, and that all of them may. Where they cost more,
/// those who wait for them are evaluated one by one.
const SHARE_OF_ONE: u64 = 16;
const SHARE_OF_ALL: u64 = 4;
/// Bytes of text that are looked up for what a unit of the evaluator costs.
const BYTES_OF_A_UNIT: u64 = 16;

/// What values are computed with.
pub(super) struct Source<'a, 'b> {
    pub(super) evaluator: Evaluator<'a>,
    pub(super) budget: &'b mut Budget,
}

/// What is known of the values of one document.
#[derive(Debug, Default)]
pub(super) struct Computing {
    /// What each value has cost, and all of them.
    costs: HashMap<u32, u64, FixedState>,
    cost: u64,
    /// By value and parent: how many nodes were counted.
    counts: HashMap<(u32, NodeId), u32, FixedState>,
    /// The states and names for which values that depend on the name alone were looked up.
    pub(super) names: HashSet<(StateId, u32), FixedState>,
    /// Where values would have been computed that cost too much.
    unknown: Vec<TrieNode>,
    /// The postings of these: whether they hold is not known.
    doubted: BitSet,
}

impl Computing {
    pub(super) fn clear(&mut self) {
        self.costs.clear();
        self.cost = 0;
        self.counts.clear();
        self.names.clear();
        if !self.unknown.is_empty() {
            self.unknown.clear();
            self.doubted.clear();
        }
    }

    /// What a value may still cost.
    fn allowance(&self, number: u32, budget: &Budget) -> u64 {
        let own = budget.limit() / SHARE_OF_ONE;
        let all = budget.limit() / SHARE_OF_ALL;
        let spent = self.costs.get(&number).copied().unwrap_or(0);
        own.saturating_sub(spent).min(all.saturating_sub(self.cost)).min(budget.left())
    }

    fn charge(&mut self, number: u32, cost: u64, budget: &mut Budget) {
        *self.costs.entry(number).or_insert(0) += cost;
        self.cost += cost;
        budget.charge(cost);
    }

    /// Ends a walk: postings that are not known count as hit, so that no guard closes because of them.
    pub(super) fn finish(&mut self, predicates: &PredicateIndex<'_>, hit: &mut BitSet) {
        if self.unknown.is_empty() {
            return;
        }
        self.unknown.sort_unstable();
        self.unknown.dedup();
        self.doubted.reserve(predicates.posting_count());
        for posting in predicates.postings_at(&self.unknown) {
            self.doubted.insert(posting);
            hit.insert(posting);
        }
    }

    /// Where values were asked for that cost too much, in order: whoever waits for these has to be verified.
    pub(super) fn unknown(&self) -> &[TrieNode] {
        &self.unknown
    }

    /// Whether one of some postings is not known.
    #[inline]
    pub(super) fn doubts<'p>(&self, mut postings: impl Iterator<Item = &'p Posting>) -> bool {
        !self.unknown.is_empty() && postings.any(|posting| *posting != NO_POSTING && self.doubted.contains(*posting))
    }
}

impl Walker {
    /// Computes the values that are asked for at a node in this state, and looks them up.
    #[cold]
    pub(super) fn compute<'a, 's>(
        &mut self,
        index: &Index<'a>,
        state: StateId,
        node: NodeId,
        source: &mut Source<'a, '_>,
        patterns: &impl SharedPatterns<'s>,
    ) {
        for at in 0..self.paths.attached(state).computed.len() {
            let number = self.paths.attached(state).computed[at];
            let class = self.paths.computed_class(number);
            let state = self.step(index, state, class);
            let finding = index.computed.finding(number);
            if finding == Finding::Once && self.paths.attached(state).stamp == self.document_number {
                continue;
            }
            if finding == Finding::ByName
                && self.paths.attached(state).flags & (flags::PLACES | flags::VALUE_PLACES) == 0
                && !self.computing.names.insert((state, source.evaluator.document().node(node).name))
            {
                continue;
            }
            let probe = |value, number| Probe { state, node, last: None, value, number };
            if finding == Finding::Counted {
                let parent = source.evaluator.document().node(node).parent;
                let count = self.computing.counts.entry((number, parent)).or_insert(0);
                *count += 1;
                let place = f64::from(*count);
                self.arrive(state, node);
                self.look_up(index, &probe("", Some(place)), patterns);
                continue;
            }
            let allowance = self.computing.allowance(number, source.budget);
            let (query, constants) = index.computed.get(number, &index.strings);
            source.evaluator.allow(allowance);
            let (value, mut cost) = match allowance {
                0 => (Err(EvaluateError::CostLimit { limit: 0 }), 0),
                _ => (source.evaluator.computed(query, query.root, &constants, node), source.evaluator.cost()),
            };
            match &value {
                // A value that ends in a dynamic error does not even exist.
                Ok(None) => {}
                Ok(Some(Computed::Number(number))) => {
                    self.arrive(state, node);
                    self.look_up(index, &probe("", Some(*number)), patterns);
                }
                Ok(Some(Computed::Texts(texts))) => {
                    self.arrive(state, node);
                    for text in texts {
                        self.look_up(index, &probe(text, None), patterns);
                        cost += 1 + text.len() as u64 / BYTES_OF_A_UNIT;
                    }
                }
                Err(_) => self.computing.unknown.extend_from_slice(self.paths.nodes(state)),
            }
            self.computing.charge(number, cost, source.budget);
        }
    }
}
