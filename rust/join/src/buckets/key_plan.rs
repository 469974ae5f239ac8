//! Chooses the partition keys for the subscriptions that run together, either in the hash buckets or in the serial
//! bucket.
//!
//! In this file, a *key* is a partition key: a subset of a query's equalities. Tuples that satisfy the query agree on
//! those values, and so meet in one bucket. More equalities spread the tuples better, but every distinct key costs
//! another copy of each tuple. A `KeySide` (`keys.rs`) has the operands of one side of a key. A *routed* side chooses
//! the buckets of a tuple. Its *roles* say how segments list the tuple: as the left side of a pair (0), as the right
//! side (1), or for a query with deadlines (`DEADLINE_ROLE`).

use super::deadline_windows::DeadlineWindows;
use super::keys::{KeySide, Keyed};
use super::quiet::quiet_key_positions;
use super::shard::DEADLINE_ROLE;
use super::{Map, Set};
use crate::plan::pairs::last_steps::determining_operand;
use crate::plan::pairs::set_trie::SetTrie;
use crate::plan::parts::{EdgeId, OperandId, Parts, QueryId, SourceId};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, TwinRule};
use crate::plan::quiet::classes::QuietId;
use crate::plan::subscription::Subscription;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::sync::Arc;

/// Once two sources have this many keys, a query reuses a key with fewer equalities and no shorter window, whose
/// partners are loaded anyway.
const MAX_EXACT_KEYS: usize = 4;
/// From this many keys on, a query reuses a key whatever its window. It still gets a new key if no key is a subset of
/// its equalities.
const MAX_KEYS: usize = 32;

/// Returns the left (role 0) or right (role 1) operand of each edge.
fn side_operands(parts: &Parts, edges: &[EdgeId], role: usize) -> Vec<OperandId> {
    edges.iter().map(|edge| &parts.edges[*edge]).map(|edge| [edge.left, edge.right][role]).collect()
}

/// The keys of one kind of bucket. `PartitionPlan::new` fills it, and routing and buckets only read it.
#[derive(Debug, Default)]
pub(super) struct KeyPlan {
    /// Each subscription with the version since which it runs here.
    pub(super) members: Map<Arc<str>, u64>,
    /// The oldest such version for each source. Older tuples are garbage.
    pub(super) sources: Map<SourceId, u64>,
    pub(super) single_block_sources: Set<SourceId>,
    /// Sources of queries for which different tuples can give the same result.
    pub(super) repeating_sources: Set<SourceId>,
    /// Sources whose tuples do not determine the whole key of a chain's next step, which would not find them if
    /// deferred.
    pub(super) without_next_key: Set<SourceId>,
    /// For each pair query that is a last step, the positions in `sides` of its left and right key.
    pub(super) result_sides: Map<QueryId, [usize; 2]>,
    /// For each source of queries with deadlines, how far back from a due time they read its tuples.
    pub(super) deadline_windows: Map<SourceId, DeadlineWindows>,
    /// The keys of `NEXT` and absence queries, as positions among their edges. The flag is true where the query is an
    /// earlier step of a chain, and false where it is the last step. A query can have several keys, because each chain
    /// is partitioned by the values that all its blocks share.
    pub(super) partitions: Map<(QueryId, bool), Vec<Vec<usize>>>,
    /// Whether a chain partitions such a query by only some of its equalities. Tuples are then routed by those
    /// equalities but loaded by all, so a bucket also stores tuples under hashes that would choose another bucket.
    pub(super) has_partial_keys: bool,
    /// Whether a query has the operator `NEXT`, for which several keys can give the same result.
    pub(super) has_next: bool,
    pub(super) has_quiet: bool,
    /// The distinct partition keys of the queries in each quiet class.
    pub(super) class_keys: Map<QuietId, Set<Vec<EdgeId>>>,
    /// For pair queries with a quiet period, the positions of the quiet keys that form the partition key.
    pub(super) quiet_positions: Map<QueryId, Vec<usize>>,
    pub(super) sides: Vec<KeySide>,
    side_ids: Map<Vec<OperandId>, usize>,
    /// Sides by their newest operand, which tends to be the least shared.
    by_operand: Map<OperandId, Vec<usize>>,
    /// The edges of each key, with the longest window of its queries.
    keys: Vec<(Vec<EdgeId>, i64)>,
    /// The positions in `keys`, by their edges. Planning has no budget, and ignores the cost of a search.
    key_ids: SetTrie,
    key_counts: Map<(Option<SourceId>, SourceId), usize>,
    /// The position in `keys` for each pair query.
    chosen: Map<QueryId, usize>,
}

impl KeyPlan {
    /// Returns the key of a pair query: the key that it has already, or else the key `inherited` from the previous
    /// plan, or else a new or reused key.
    pub(super) fn choose_key(&mut self, id: QueryId, query: &QueryKey, inherited: Option<Vec<EdgeId>>) -> Vec<EdgeId> {
        let number = *self.chosen.entry(id).or_insert_with(|| {
            let count = self.key_counts.entry((query.left, query.right)).or_default();
            let may_reuse = inherited.is_none() && *count >= MAX_EXACT_KEYS;
            let edges = inherited.unwrap_or_else(|| query.edges.to_vec());
            let subsets = self.key_ids.subsets(&edges, &mut 0).into_iter().map(|key| key as usize);
            let fits = |(key, window): &(Vec<EdgeId>, i64)| {
                *key == edges || (may_reuse && (*window >= query.window || *count >= MAX_KEYS))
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
            if let Some(class) = population.queries()[*step].quiet_class() {
                self.class_keys.entry(class).or_default().insert(edges.clone());
            }
            let needs_twins = population.queries()[*step].may_have_twins;
            for (is_left, source) in query.sides() {
                self.sources.entry(source).and_modify(|known| *known = since.min(*known)).or_insert(since);
                if query.has_deadlines() {
                    self.deadline_windows.entry(source).or_default().add(*step, query, is_left);
                }
                if query.left.is_some() && (needs_twins || population.queries()[last].may_repeat) {
                    self.repeating_sources.insert(source);
                }
            }
            if let Some(total) = &query.total {
                let side = self.side(parts, total.keys.to_vec());
                (side.is_routed, side.roles[DEADLINE_ROLE]) = (true, true);
            } else if query.left.is_none() {
                self.single_block_sources.insert(query.right);
            } else if query.has_deadlines() {
                self.add_watching_query(parts, (*step, *step != last), query, edges);
            } else {
                let sides = [0, 1].map(|role| self.side_id(parts, side_operands(parts, edges, role)));
                for (role, id) in sides.into_iter().enumerate() {
                    let side = &mut self.sides[id];
                    (side.is_routed, side.roles[role]) = (true, true);
                }
                self.sides[sides[0]].needs_twins[0] |= needs_twins;
                self.sides[sides[1]].needs_twins[1] |= needs_twins && query.twin_rule() == TwinRule::ByIds;
                if *step == last {
                    self.result_sides.insert(last, sides);
                    self.quiet_positions
                        .extend(quiet_key_positions(population, query, edges).map(|positions| (last, positions)));
                }
            }
        }
    }

    /// Notes which values of each block are the key of a chain's next step, in the serial bucket.
    pub(super) fn add_next_keys(&mut self, population: &Population, chain: &Subscription) {
        let (parts, steps) = (population.parts(), chain.steps.iter().map(|step| &population.queries()[*step].key));
        for (step, next) in steps.clone().zip(steps.skip(1)).filter(|(step, _)| !step.has_deadlines()) {
            for (is_left, source) in step.sides() {
                let wanted = side_operands(parts, &next.edges, 0).into_iter();
                match wanted.map(|operand| determining_operand(parts, step, is_left, operand)).collect() {
                    Some(key_operands) => self.side(parts, key_operands).is_next_key = true,
                    None => _ = self.without_next_key.insert(source),
                }
            }
        }
    }

    /// Adds a `NEXT` or an absence. Its tuples are routed by the equalities of `key`, and loaded by all of its
    /// equalities.
    fn add_watching_query(&mut self, parts: &Parts, step: (QueryId, bool), query: &QueryKey, key: &[EdgeId]) {
        let positions: Vec<usize> =
            key.iter().filter_map(|edge| query.edges.iter().position(|other| other == edge)).collect();
        self.has_partial_keys |= positions.len() < query.edges.len();
        self.has_next |= query.kind == OperatorKind::Next;
        let known = self.partitions.entry(step).or_default();
        if !known.contains(&positions) {
            known.push(positions);
            self.side(parts, side_operands(parts, &query.edges, 0)).is_wide |= query.has_alternative_keys(parts);
            for role in 0..2 {
                self.side(parts, side_operands(parts, key, role)).is_routed = true;
                self.side(parts, side_operands(parts, &query.edges, role)).roles[DEADLINE_ROLE] = true;
            }
        }
    }

    fn side(&mut self, parts: &Parts, operands: Vec<OperandId>) -> &mut KeySide {
        let id = self.side_id(parts, operands);
        &mut self.sides[id]
    }

    fn side_id(&mut self, parts: &Parts, mut operands: Vec<OperandId>) -> usize {
        operands.sort_unstable();
        *self.side_ids.entry(operands).or_insert_with_key(|operands| {
            self.by_operand.entry(operands[operands.len() - 1]).or_default().push(self.sides.len());
            self.sides.push(KeySide::new(parts, operands.clone()));
            self.sides.len() - 1
        })
    }

    /// The sides under which a tuple may have keys.
    pub(super) fn sides_of<'a>(&'a self, tuple: &'a impl Keyed) -> impl Iterator<Item = &'a KeySide> {
        tuple.operands().filter_map(|operand| self.by_operand.get(&operand)).flatten().map(|id| &self.sides[*id])
    }
}
