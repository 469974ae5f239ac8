//! Decides where each subscription runs, by which partition key, and since which version.
//!
//! A subscription runs in the hash buckets if all documents of a result share a key, and otherwise in the serial
//! bucket. Stored tuples lie where earlier plans have put them, so each plan inherits the keys, versions and
//! placements of its predecessor. A subscription can move to the serial bucket, but never back.

use super::conversion::RecordConverter;
use super::floors::StreamComponents;
use super::key_plan::KeyPlan;
use super::quiet::{SettledResults, stays_in_bucket};
use super::quiet_names::{NamedMember, QuietNames};
use super::record::{self, NoteKind, PartNames, short_name};
use super::retention::Retention;
use super::saved_plan::{PlanEntries, PlanEntry, SavedPlan, identity};
use super::segment::{Segment, SegmentWriter};
use super::timelines::SettledEntries;
use super::{Map, Set};
use crate::plan::identity::meaning::{Meaning, meaning_with};
use crate::plan::identity::placements::Placement;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::{EdgeId, QueryId};
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::Subscription;
use crate::state::results::reported_absence::AbsenceCodec;
use crate::time::beginnings::{Cohort, cohort_of};
use sardonyx_index::bytes::{Malformed, Read};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use xxhash_rust::xxh3::xxh3_128;

/// Why a join runs in the one serial bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SerialReason {
    /// A chain without a common key.
    #[error("no compared value is the same in all its blocks")]
    KeyChanges,
    /// The replies to one request would be in several buckets.
    #[error("an absence with sx:mentions has several keys for one request")]
    AlternativeKeys,
    /// The results of one quiet period would be in several buckets.
    #[error("QUIET lacks a key of its last operator, or there is no operator")]
    QuietKey,
    /// The join needs the results of another join in the same batch.
    #[error("it reads a stream that a join publishes")]
    ReadsDerived,
    /// Another join needs the results of this join.
    #[error("a join reads the stream that it publishes")]
    IsRead,
    /// Applies only where subscriptions can change. It saves moving the publisher's state when a reader is added.
    #[error("a join that is added later may read the stream that it publishes")]
    MayBeRead,
}

/// The streams that joins publish (0), and the streams that they read by name (1).
struct StreamUse<'p>(Set<&'p str>, Set<&'p str>);

impl<'p> StreamUse<'p> {
    fn of(population: &'p Population) -> StreamUse<'p> {
        let all = || population.subscriptions().iter().map(|(_, subscription)| subscription);
        let read = all().flat_map(|subscription| &subscription.reads).map(|stream| &**stream);
        StreamUse(all().filter_map(|subscription| subscription.publish.as_deref()).collect(), read.collect())
    }

    fn reason(&self, population: &Population, subscription: &Subscription, has_key: bool) -> Option<SerialReason> {
        if !has_key {
            return Some(SerialReason::KeyChanges);
        }
        let last = &population.queries()[subscription.last_step()].key;
        if last.has_alternative_keys(population.parts()) {
            return Some(SerialReason::AlternativeKeys);
        }
        if !stays_in_bucket(population, last, subscription.total.as_ref().map(|names| names.keys.len())) {
            return Some(SerialReason::QuietKey);
        }
        if subscription.reads.iter().any(|stream| self.0.contains(&**stream)) {
            return Some(SerialReason::ReadsDerived);
        }
        Some(if self.1.contains(subscription.publish.as_deref()?) {
            SerialReason::IsRead
        } else {
            SerialReason::MayBeRead
        })
    }
}

/// Why a new plan would not partition a subscription.
pub(crate) fn serial_reason(population: &Population, subscription: &Subscription) -> Option<SerialReason> {
    let has_key =
        subscription.steps.len() == 1 || chain_keys(population, subscription, |_, edge| edge.into()).is_some();
    StreamUse::of(population).reason(population, subscription, has_key)
}

/// Returns the partition key of each step of a chain: one edge for each value that all blocks share. Returns `None` if
/// there is no such value. `name` chooses among equivalent edges, independently of their ids.
fn chain_keys(
    population: &Population,
    chain: &Subscription,
    name: impl Fn(QueryId, EdgeId) -> u64,
) -> Option<Vec<Vec<EdgeId>>> {
    fn find(parents: &[usize], mut at: usize) -> usize {
        while parents[at] != at {
            at = parents[at];
        }
        at
    }
    let parts = population.parts();
    // Union-find over equalities: two are in one class if they compare the same variable.
    let (mut equalities, mut parents, mut first_use) = (Vec::new(), Vec::new(), Map::default());
    for (position, step) in chain.steps.iter().enumerate() {
        for edge in &population.queries()[*step].key.edges {
            let equality = equalities.len();
            equalities.push((position, *edge));
            parents.push(equality);
            for (is_left, operand) in [(true, parts.edges[*edge].left), (false, parts.edges[*edge].right)] {
                let operand = &parts.operands[operand];
                let variable =
                    (population.origin(&chain.steps[..position], is_left, operand.pattern_node), operand.reading);
                let (a, b) = (find(&parents, equality), find(&parents, *first_use.entry(variable).or_insert(equality)));
                parents[a.max(b)] = a.min(b);
            }
        }
    }
    let mut classes: BTreeMap<usize, BTreeMap<usize, EdgeId>> = BTreeMap::new();
    for (number, (position, edge)) in equalities.into_iter().enumerate() {
        let chosen = classes.entry(find(&parents, number)).or_default().entry(position).or_insert(edge);
        if *chosen != edge {
            *chosen = std::cmp::min_by_key(*chosen, edge, |edge| name(chain.steps[position], *edge));
        }
    }
    classes.retain(|_, class| class.len() == chain.steps.len());
    let key = |position| classes.values().map(|class| class[&position]).collect();
    (!classes.is_empty()).then(|| (0..chain.steps.len()).map(key).collect())
}

/// A subscription's key among the [`PlanEntries`], its [`PlanEntry::meaning`], and its entry in the former plan.
type Recognised<'f> = ([u8; 16], u128, Option<&'f PlanEntry>);

/// Finds each subscription in the former plan, by its text or else by its meaning.
fn recognise<'f>(population: &Population, former: &'f PlanEntries, may_change: bool) -> Map<Arc<str>, Recognised<'f>> {
    let by_meaning: Map<u128, &PlanEntry> = former.values().map(|entry| (entry.meaning, entry)).collect();
    let (mut names, mut recognised) = (StableNames::new(population), Map::default());
    for (_, subscription) in population.subscriptions().iter() {
        let identity = identity(subscription);
        // The meaning of a placed subscription takes a compilation, which each worker would repeat.
        let meaning = match former.get(&identity) {
            Some(entry) if entry.placement != Placement::default() => entry.meaning,
            None if !may_change && former.is_empty() => 0,
            _ => entry_meaning(meaning_with(&mut names, population, subscription), subscription),
        };
        let before = former.get(&identity).or_else(|| by_meaning.get(&meaning).copied());
        recognised.insert(subscription.id.clone(), (identity, meaning, before));
    }
    recognised
}

/// Computes [`PlanEntry::meaning`].
pub(crate) fn entry_meaning(meaning: Meaning, subscription: &Subscription) -> u128 {
    xxh3_128(&[&meaning[..], subscription.id.as_bytes()].concat())
}

pub(crate) fn edge_names(population: &Population, names: &mut StableNames<'_>) -> Map<EdgeId, u64> {
    population.parts().edges.iter().map(|(id, _)| (id, short_name(names.edge(id)))).collect()
}

/// The partitioning of one population. It is immutable, and routing and all buckets of a batch must use equal plans.
#[derive(Debug)]
pub struct PartitionPlan {
    /// The encoded plan, from which the next plan inherits.
    pub saved: Vec<u8>,
    /// The subscriptions in the serial bucket.
    pub serial: Vec<(Arc<str>, SerialReason)>,
    /// The subscriptions that have just moved to the serial bucket. [`super::copy_to_serial`] brings their tuples
    /// and seen documents there.
    pub moved: Vec<Arc<str>>,
    pub(super) version: u64,
    /// See [`SavedPlan::last_without_beginning`].
    pub(crate) last_without_beginning: u64,
    /// The version of the newest subscription in any bucket.
    pub(super) newest_since: u64,
    /// The cohorts whose beginnings all buckets keep.
    pub(super) cohorts: Set<Cohort>,
    pub(crate) names: PartNames,
    pub(super) quiet_names: QuietNames,
    pub(super) components: StreamComponents,
    /// The stream sets of the queries that have deadlines.
    pub(super) deadline_sets: Set<StreamSetId>,
    population: Arc<Population>,
    /// Index 0 is for the hash buckets, and 1 for the serial bucket, as in `populations`.
    key_plans: [KeyPlan; 2],
    populations: [OnceLock<Population>; 2],
    pub(super) converter: Arc<dyn RecordConverter>,
    absence_codec: OnceLock<AbsenceCodec>,
}

impl PartitionPlan {
    /// Plans a population as the successor of `former`. `may_change` says that subscriptions can change later.
    ///
    /// # Errors
    /// If `former` does not fit its subscriptions.
    pub(crate) fn new(
        population: Arc<Population>,
        former: SavedPlan,
        may_change: bool,
        converter: Arc<dyn RecordConverter>,
    ) -> Read<PartitionPlan> {
        let SavedPlan { version: former_version, last_without_beginning, last_with_former_names, entries: former } =
            former;
        let recognised = recognise(&population, &former, may_change);
        let placement = |number| Some(recognised[&population.subscriptions()[number].id].2?.placement.clone());
        let population = population.with_placements(placement).map_or(population, Arc::new);
        let next_version = former_version.max(population.version()) + 1;
        let mut version = former_version.max(population.version() + 1);
        let mut names = StableNames::new(&population);
        let edge_names = edge_names(&population, &mut names);
        let streams = StreamUse::of(&population);
        let (mut serial, mut moved, mut placed) = (Vec::new(), Vec::new(), Vec::new());
        let (mut quiet_members, mut cohorts) = (Vec::new(), Set::default());
        for (number, subscription) in population.subscriptions().iter() {
            let (identity, meaning, before) = recognised[&subscription.id];
            let is_chain = subscription.steps.len() > 1;
            let name = |query, edge| {
                let is_unplaced = !population.is_placed(subscription);
                is_unplaced.then(|| converter.key_name(&population, query, edge)).flatten().unwrap_or(edge_names[&edge])
            };
            let chain = is_chain.then(|| chain_keys(&population, subscription, name)).flatten();
            let reason = streams.reason(&population, subscription, !is_chain || chain.is_some());
            let reason = reason.filter(|reason| may_change || *reason != SerialReason::MayBeRead);
            // A reader stays with its state when its publisher is gone.
            let reason = reason.or(before.filter(|entry| entry.is_serial).map(|_| SerialReason::ReadsDerived));
            serial.extend(reason.map(|reason| (subscription.id.clone(), reason)));
            let last = &population.queries()[subscription.last_step()].key;
            // The key is inherited only within the same kind of bucket, since tuples that move are indexed again.
            let inherited = before.filter(|entry| entry.is_serial == reason.is_some());
            if before.is_none() {
                version = next_version;
            } else if inherited.is_none() {
                moved.push(subscription.id.clone());
            }
            let since = before.map(|entry| entry.since);
            quiet_members.extend(subscription.quiet_group.map(|group| NamedMember {
                number,
                identity,
                since: since.unwrap_or(next_version),
                group: (group, reason.is_some()),
                stream_set: population.queries()[subscription.last_step()].stream_set,
                names: before.map(|entry| entry.quiet_names.clone()).unwrap_or_default(),
            }));
            placed.push((inherited, last, subscription, identity, meaning, reason.is_some(), chain, since));
        }
        placed.sort_by_key(|(inherited, last, ..)| (inherited.is_none(), last.edges.len()));
        let (mut key_plans, mut entries) = (<[KeyPlan; 2]>::default(), PlanEntries::new());
        for (inherited, last, subscription, identity, meaning, is_serial, chain, since) in placed {
            let key_plan = &mut key_plans[usize::from(is_serial)];
            let mut key = Vec::new();
            let keys = if subscription.steps.len() == 1 && last.left.is_some() && !last.has_deadlines() {
                let named = |entry: &PlanEntry| -> Read<Vec<EdgeId>> {
                    let edges = last.edges.iter().copied().filter(|edge| entry.key.contains(&edge_names[edge]));
                    Some(edges.collect::<Vec<_>>())
                        .filter(|edges| edges.len() == entry.key.len())
                        .ok_or(Malformed("the saved join plan has a key that its subscription lacks"))
                };
                let edges = key_plan.choose_key(subscription.last_step(), last, inherited.map(named).transpose()?);
                key.extend(edges.iter().map(|edge| edge_names[edge]));
                key.sort_unstable();
                vec![edges]
            } else {
                let all = subscription.steps.iter().map(|step| population.queries()[*step].key.edges.to_vec());
                if is_serial {
                    key_plan.add_next_keys(&population, subscription);
                }
                chain.filter(|_| !is_serial).unwrap_or_else(|| all.collect())
            };
            let since = since.unwrap_or(version);
            cohorts.extend(cohort_of(&population, subscription).map(|(set, _)| (set, since)));
            key_plan.add(&population, subscription, since, &keys);
            let placement = population.placement(subscription);
            entries.insert(identity, PlanEntry { since, is_serial, key, meaning, quiet_names: Vec::new(), placement });
        }
        let quiet_names = QuietNames::assign(&mut quiet_members);
        for member in quiet_members {
            entries.entry(member.identity).and_modify(|entry| entry.quiet_names = member.names);
        }
        let queries = population.queries().iter().map(|(_, query)| query);
        let timed_sets = queries.filter(|query| query.key.has_timers()).map(|query| query.stream_set).collect();
        let saved = SavedPlan { version, last_without_beginning, last_with_former_names, entries };
        Ok(PartitionPlan {
            saved: saved.encode(),
            serial,
            moved,
            version,
            last_without_beginning,
            newest_since: saved.entries.values().map(|entry| entry.since).max().unwrap_or(0),
            cohorts,
            names: PartNames::new(population.parts(), &mut names),
            quiet_names,
            components: StreamComponents::new(&population),
            deadline_sets: timed_sets,
            population: population.clone(),
            key_plans,
            populations: Default::default(),
            converter,
            absence_codec: OnceLock::new(),
        })
    }

    /// The subscriptions with their inherited placements. Documents must be extracted with this population.
    pub fn population(&self) -> &Population {
        &self.population
    }

    pub(super) fn absence_codec(&self) -> &AbsenceCodec {
        self.absence_codec.get_or_init(|| AbsenceCodec::new(&self.population))
    }

    pub(super) fn key_plan(&self, is_serial: bool) -> &KeyPlan {
        &self.key_plans[usize::from(is_serial)]
    }

    /// Returns the population for one kind of bucket. Subscriptions that run elsewhere get the version `u64::MAX`, and
    /// so see no tuple.
    pub(super) fn population_of(&self, is_serial: bool) -> &Population {
        self.populations[usize::from(is_serial)].get_or_init(|| {
            let (mut population, members) = ((*self.population).clone(), &self.key_plan(is_serial).members);
            population.adopt_versions(self.version - 1, |subscription| {
                Some(members.get(&subscription.id).copied().unwrap_or(u64::MAX))
            });
            population
        })
    }

    /// Merges segments of one bucket. Drops the records that have expired, have lost their subscriptions or have a
    /// `void` mark. Returns `None` if nothing is left.
    pub fn merge(&self, is_serial: bool, retention: &Retention, void: &[u64], segments: &[Segment]) -> Option<Vec<u8>> {
        let (mut builder, mut results) = (SegmentWriter::default(), SettledResults::default());
        let mut entries = SettledEntries::default();
        for segment in segments {
            for (record, keys) in segment.records(void) {
                if record::is_live(self, is_serial, retention.cutoff(self, record, &keys), record)
                    && !results.take(retention, record)
                    && !entries.take(self, retention, record)
                {
                    builder.add_copy(keys, record, std::slice::from_ref(segment));
                }
            }
        }
        results.flush(&mut builder);
        entries.flush(self, is_serial, retention, &mut builder);
        builder.finish()
    }

    /// Estimates from a sample the share of a segment's bytes that [`Self::merge`] would keep.
    pub fn live_share(&self, is_serial: bool, retention: &Retention, segment: &Segment) -> f64 {
        let is_live = |record: &&[u8]| record::is_live(self, is_serial, retention.cutoff(self, record, &[]), record);
        let sample = || segment.sample().filter(|record| record::kind(record) != Some(NoteKind::Set));
        sample().filter(is_live).map(<[u8]>::len).sum::<usize>() as f64
            / sample().map(<[u8]>::len).sum::<usize>().max(1) as f64
    }
}
