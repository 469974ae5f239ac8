//! The keys of the subscriptions that run together: in the hash buckets, or in the serial bucket.

use super::keys::{Keyed, Side};
use super::quiet::key_places;
use super::shard::TIMED;
use super::{Map, Set};
use crate::plan::chains::determining;
use crate::plan::parts::{EdgeId, OperandId, Parts, QueryId, SourceId};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, Subscription};
use crate::plan::trie::SetTrie;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::sync::Arc;

/// Each key costs a copy of a tuple. So once two patterns have this many, a query reuses the key of one with fewer
/// equalities and no shorter window, whose partners are loaded anyway.
const OWN_KEYS: usize = 4;
/// From this many on, it reuses a key whatever its window.
const MOST_KEYS: usize = 32;

/// The operands of some equalities that are left (0) or right (1) of their operator.
fn operands(parts: &Parts, edges: &[EdgeId], role: usize) -> Vec<OperandId> {
    edges.iter().map(|edge| &parts.edges[*edge]).map(|edge| [edge.left, edge.right][role]).collect()
}

#[derive(Debug, Default)]
pub(super) struct Group {
    /// Each subscription with the version since which it runs here.
    pub(super) members: Map<Arc<str>, u64>,
    /// The same for sources: older tuples are garbage.
    pub(super) sources: Map<SourceId, u64>,
    /// Sources of queries with one block.
    pub(super) singles: Set<SourceId>,
    /// Sources of queries for which different tuples can give the same result.
    pub(super) repeating: Set<SourceId>,
    /// Sources whose tuples do not determine the whole key of a chain's next step, which would not find them if deferred.
    pub(super) without_next_key: Set<SourceId>,
    /// The left and right side of the key of each last step.
    pub(super) owners: Map<QueryId, [usize; 2]>,
    /// For each source of queries with deadlines, their longest history.
    pub(super) timed_windows: Map<SourceId, i64>,
    /// The keys of `NEXT` and absence queries, as places among their equalities: for a query's subscriptions (false), and
    /// for the chains that go on with the query (true), which may have different keys.
    pub(super) partitions: Map<(QueryId, bool), Vec<Vec<usize>>>,
    /// Whether a chain partitions such a query by only some of its equalities. A bucket then has whole keys that do not
    /// hash to its number.
    pub(super) has_partial_keys: bool,
    /// Whether a query has the operator `NEXT`, for which several keys can give the same result.
    pub(super) has_next: bool,
    /// Whether a subscription has a quiet period.
    pub(super) has_quiet: bool,
    /// For `JOIN` and `FOLLOWED BY` with a quiet period, the places of the quiet keys that form the partition key.
    pub(super) quiet_places: Map<QueryId, Vec<usize>>,
    pub(super) sides: Vec<Side>,
    side_ids: Map<Vec<OperandId>, usize>,
    /// Sides by their newest operand, which tends to be the least shared.
    by_operand: Map<OperandId, Vec<usize>>,
    /// With the longest window of their queries.
    keys: Vec<(Vec<EdgeId>, i64)>,
    key_ids: SetTrie,
    key_counts: Map<(Option<SourceId>, SourceId), usize>,
    chosen: Map<QueryId, usize>,
}

impl Group {
    /// The key of a query of two blocks: the one that it has, else `inherited`, else a new or reused one.
    pub(super) fn choose(&mut self, id: QueryId, query: &QueryKey, inherited: Option<Vec<EdgeId>>) -> Vec<EdgeId> {
        let number = *self.chosen.entry(id).or_insert_with(|| {
            let count = self.key_counts.entry((query.left, query.right)).or_default();
            let may_reuse = inherited.is_none() && *count >= OWN_KEYS;
            let edges = inherited.unwrap_or_else(|| query.edges.to_vec());
            let subsets = self.key_ids.subsets(&edges, &mut 0).into_iter().map(|key| key as usize);
            let fits = |(key, window): &(Vec<EdgeId>, i64)| {
                *key == edges || (may_reuse && (*window >= query.window || *count >= MOST_KEYS))
            };
            let largest = subsets.filter(|key| fits(&self.keys[*key])).max_by_key(|key| self.keys[*key].0.len());
            largest.unwrap_or_else(|| {
                *count += 1;
                self.key_ids.insert(&edges, self.keys.len() as u32);
                self.keys.push((edges, 0));
                self.keys.len() - 1
            })
        });
        let (edges, window) = &mut self.keys[number];
        *window = query.window.max(*window);
        edges.clone()
    }

    /// The key that a query of two blocks has got.
    pub(super) fn key_of(&self, id: QueryId) -> Option<&[EdgeId]> {
        self.chosen.get(&id).map(|number| &self.keys[*number].0[..])
    }

    /// Adds a subscription with the key of each of its steps.
    pub(super) fn add(
        &mut self,
        population: &Population,
        subscription: &Subscription,
        since: u64,
        keys: &[Vec<EdgeId>],
    ) {
        self.members.insert(subscription.id.clone(), since);
        let (parts, last) = (population.parts(), subscription.last_step());
        for (step, edges) in subscription.steps.iter().zip(keys) {
            let query = &population.queries()[*step].key;
            self.has_quiet |= query.quiet.is_some();
            let needs_twins = query.kind == OperatorKind::FollowedBy && query.lower <= 0;
            for source in query.left.into_iter().chain([query.right]) {
                self.sources.entry(source).and_modify(|known| *known = since.min(*known)).or_insert(since);
                if query.needs_time() {
                    let longest = self.timed_windows.entry(source).or_insert(0);
                    *longest = query.history().max(*longest);
                }
                if query.left.is_some() && (needs_twins || population.queries()[last].repeats) {
                    self.repeating.insert(source);
                }
            }
            if let Some(total) = &query.total {
                let side = self.side(parts, total.keys.to_vec());
                (side.is_routed, side.roles[TIMED]) = (true, true);
            } else if query.left.is_none() {
                self.singles.insert(query.right);
            } else if query.needs_time() {
                self.add_timed(parts, (*step, *step != last), query, edges);
            } else {
                let sides = [0, 1].map(|role| self.side_id(parts, operands(parts, edges, role)));
                for (role, id) in sides.into_iter().enumerate() {
                    let side = &mut self.sides[id];
                    (side.is_routed, side.roles[role]) = (true, true);
                }
                self.sides[sides[0]].needs_twins |= needs_twins;
                if *step == last {
                    self.owners.insert(last, sides);
                    self.quiet_places.extend(key_places(population, query, edges).map(|places| (last, places)));
                }
            }
        }
    }

    /// Notes which values of each block are the key of a chain's next step, in the serial bucket.
    pub(super) fn add_next_keys(&mut self, population: &Population, chain: &Subscription) {
        let (parts, steps) = (population.parts(), chain.steps.iter().map(|step| &population.queries()[*step].key));
        for (step, next) in steps.clone().zip(steps.skip(1)).filter(|(step, _)| !step.needs_time()) {
            for (is_left, source) in step.sides() {
                let wanted = operands(parts, &next.edges, 0).into_iter();
                match wanted.map(|operand| determining(parts, step, is_left, operand)).collect() {
                    Some(own) => self.side(parts, own).is_next_key = true,
                    None => _ = self.without_next_key.insert(source),
                }
            }
        }
    }

    /// Adds a `NEXT` or an absence. Its tuples are routed by the equalities of `key`, and loaded by all of its equalities.
    fn add_timed(&mut self, parts: &Parts, member: (QueryId, bool), query: &QueryKey, key: &[EdgeId]) {
        let places: Vec<usize> = key.iter().filter_map(|edge| query.edges.iter().position(|own| own == edge)).collect();
        self.has_partial_keys |= places.len() < query.edges.len();
        self.has_next |= query.kind == OperatorKind::Next;
        let known = self.partitions.entry(member).or_default();
        if !known.contains(&places) {
            known.push(places);
            for role in 0..2 {
                self.side(parts, operands(parts, key, role)).is_routed = true;
                self.side(parts, operands(parts, &query.edges, role)).roles[TIMED] = true;
            }
        }
    }

    fn side(&mut self, parts: &Parts, operands: Vec<OperandId>) -> &mut Side {
        let id = self.side_id(parts, operands);
        &mut self.sides[id]
    }

    fn side_id(&mut self, parts: &Parts, mut operands: Vec<OperandId>) -> usize {
        operands.sort_unstable();
        *self.side_ids.entry(operands).or_insert_with_key(|operands| {
            self.by_operand.entry(operands[operands.len() - 1]).or_default().push(self.sides.len());
            self.sides.push(Side::new(parts, operands.clone()));
            self.sides.len() - 1
        })
    }

    /// The sides under which a tuple may have keys.
    pub(super) fn sides_of<'a>(&'a self, tuple: &'a impl Keyed) -> impl Iterator<Item = &'a Side> {
        tuple.operands().filter_map(|operand| self.by_operand.get(&operand)).flatten().map(|id| &self.sides[*id])
    }
}
