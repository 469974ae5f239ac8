//! Decides where each subscription runs, by which partition key, and since which version.
//!
//! A subscription runs in the hash buckets if all documents of a result share a key, and otherwise in the serial
//! bucket. Stored tuples lie where earlier plans have put them, so each plan inherits the keys, versions and
//! placements of its predecessor. A subscription can move to the serial bucket, but never back.

use super::floors::StreamComponents;
use super::key_plan::KeyPlan;
use super::quiet::{SettledResults, stays_in_bucket};
use super::quiet_names::{NamedMember, QuietNames};
use super::record::{self, NoteKind, PartNames, short_name};
use super::retention::Retention;
use super::segment::{Segment, SegmentWriter};
use super::timelines::SettledEntries;
use super::{Map, Set};
use crate::engine::saved::upgrade::Upgrade;
use crate::plan::identity::meaning::meaning_with;
use crate::plan::identity::placements::Placement;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::{EdgeId, QueryId};
use crate::plan::patterns::paths::SharedThresholds;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::Subscription;
use crate::state::results::reported_absence::AbsenceCodec;
use crate::time::beginnings::{Cohort, cohort_of};
use crate::time::watermarks::Watermarks;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use xxhash_rust::xxh3::xxh3_128;

const MAGIC: &[u8; 8] = b"SDXPLAN5";
/// Format 4 has the same layout, but no placement has optional tests.
const MAGIC_WITHOUT_OPTIONAL_TESTS: &[u8; 8] = b"SDXPLAN4";
/// Format 3 has no placements.
const MAGIC_UNPLACED: &[u8; 8] = b"SDXPLAN3";
/// Format 2 also lacks the names of quiet groups.
const MAGIC_WITHOUT_QUIET: &[u8; 8] = b"SDXPLAN2";
/// The same layout, but the stable names of edges include thresholds.
const MAGIC_AS_WRITTEN: &[u8; 8] = b"SDXPLAN1";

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

/// The saved entry of one subscription in a plan.
#[derive(Default)]
struct PlanEntry {
    since: u64,
    is_serial: bool,
    /// The shortened stable names of the key's edges, for a single `JOIN` or `FOLLOWED BY`.
    key: Vec<u64>,
    /// A hash of the id and the meaning, which finds the entry after a rewording. Zero in plans of release 0.3.0 and
    /// earlier.
    meaning: u128,
    /// See [`NamedMember::names`].
    quiet_names: Vec<u64>,
    placement: Placement,
}

type PlanEntries = BTreeMap<[u8; 16], PlanEntry>;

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
            _ => xxh3_128(
                &[&meaning_with(&mut names, population, subscription)[..], subscription.id.as_bytes()].concat(),
            ),
        };
        let before = former.get(&identity).or_else(|| by_meaning.get(&meaning).copied());
        recognised.insert(subscription.id.clone(), (identity, meaning, before));
    }
    recognised
}

/// The stable names that releases without shared thresholds have stored (`engine/saved/upgrade.rs`).
#[derive(Debug)]
pub(super) struct LegacyNames {
    pub(super) upgrade: Upgrade,
    pub(super) names: PartNames,
    edge_names: Map<EdgeId, u64>,
}

impl LegacyNames {
    fn new(population: &Population) -> Option<LegacyNames> {
        let upgrade = Upgrade::new(population, SharedThresholds::None)?;
        let mut names = StableNames::new(&upgrade.legacy);
        let edge_names = edge_names(&upgrade.legacy, &mut names);
        Some(LegacyNames { names: PartNames::new(upgrade.legacy.parts(), &mut names), edge_names, upgrade })
    }
}

fn edge_names(population: &Population, names: &mut StableNames<'_>) -> Map<EdgeId, u64> {
    population.parts().edges.iter().map(|(id, _)| (id, short_name(names.edge(id)))).collect()
}

/// The partitioning of one population. It is immutable, and routing and all buckets of a batch must use equal plans.
#[derive(Debug)]
pub struct PartitionPlan {
    /// The encoded plan, to pass as `former` to the next [`PartitionPlan::new`].
    pub saved: Vec<u8>,
    /// The subscriptions in the serial bucket.
    pub serial: Vec<(Arc<str>, SerialReason)>,
    /// The subscriptions that have just moved to the serial bucket. [`super::copy_to_serial`] brings their tuples
    /// and seen documents there.
    pub moved: Vec<Arc<str>>,
    pub(super) version: u64,
    /// The last version that release 0.5.0 or earlier has planned, or zero. The joins up to it have no known beginning.
    legacy_version: u64,
    /// The version of the newest subscription in any bucket.
    pub(super) newest_since: u64,
    /// The cohorts whose beginnings all buckets keep.
    pub(super) cohorts: Set<Cohort>,
    pub(super) names: PartNames,
    pub(super) quiet_names: QuietNames,
    pub(super) components: StreamComponents,
    /// The stream sets of the queries that have deadlines.
    pub(super) deadline_sets: Set<StreamSetId>,
    population: Arc<Population>,
    /// Index 0 is for the hash buckets, and 1 for the serial bucket, as in `populations`.
    key_plans: [KeyPlan; 2],
    populations: [OnceLock<Population>; 2],
    legacy: OnceLock<Option<LegacyNames>>,
    absence_codec: OnceLock<AbsenceCodec>,
}

impl PartitionPlan {
    /// Plans a population as the successor of `former`. `may_change` says that subscriptions can change later. Without
    /// a former plan, `lost_plans` bounds the number of earlier plans, whose tuples become garbage.
    ///
    /// # Errors
    /// If `former` is not a saved plan.
    pub fn new(
        population: Arc<Population>,
        former: Option<&[u8]>,
        may_change: bool,
        lost_plans: u64,
    ) -> Read<PartitionPlan> {
        let has_legacy_names = former.is_some_and(|saved| saved.starts_with(MAGIC_AS_WRITTEN));
        let (former_version, legacy_version, former) =
            former.map(decode).transpose()?.unwrap_or((lost_plans + 1, 0, PlanEntries::new()));
        let recognised = recognise(&population, &former, may_change);
        let placement = |number| Some(recognised[&population.subscriptions()[number].id].2?.placement.clone());
        let population = population.with_placements(placement).map_or(population, Arc::new);
        let next_version = former_version.max(population.version()) + 1;
        let mut version = former_version.max(population.version() + 1);
        let mut names = StableNames::new(&population);
        let edge_names = edge_names(&population, &mut names);
        let legacy = OnceLock::new();
        let legacy_name = |query: QueryId, edge: EdgeId| match legacy.get_or_init(|| LegacyNames::new(&population)) {
            Some(legacy) => legacy.edge_names[&legacy.upgrade.edge(query, edge)],
            None => edge_names[&edge],
        };
        let streams = StreamUse::of(&population);
        let (mut serial, mut moved, mut placed) = (Vec::new(), Vec::new(), Vec::new());
        let (mut quiet_members, mut cohorts) = (Vec::new(), Set::default());
        for (number, subscription) in population.subscriptions().iter() {
            let (identity, meaning, before) = recognised[&subscription.id];
            let is_chain = subscription.steps.len() > 1;
            let name = |query, edge| {
                if population.is_placed(subscription) { edge_names[&edge] } else { legacy_name(query, edge) }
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
                    let name = |edge: EdgeId| {
                        if has_legacy_names { legacy_name(subscription.last_step(), edge) } else { edge_names[&edge] }
                    };
                    let edges = last.edges.iter().copied().filter(|edge| entry.key.contains(&name(*edge)));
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
        Ok(PartitionPlan {
            saved: encode(version, legacy_version, &entries),
            serial,
            moved,
            version,
            legacy_version,
            newest_since: entries.values().map(|entry| entry.since).max().unwrap_or(0),
            cohorts,
            names: PartNames::new(population.parts(), &mut names),
            quiet_names,
            components: StreamComponents::new(&population),
            deadline_sets: timed_sets,
            population: population.clone(),
            key_plans,
            populations: Default::default(),
            legacy,
            absence_codec: OnceLock::new(),
        })
    }

    /// The subscriptions with their inherited placements. Documents must be extracted with this population.
    pub fn population(&self) -> &Population {
        &self.population
    }

    /// Restores watermarks from the `clock` and `watermarks` of a batch summary. Release 0.3.0 and earlier stored only
    /// the clock.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn watermarks(&self, lateness: i64, clock: Option<i64>, saved: Option<&[u8]>) -> Read<Watermarks> {
        Watermarks::restore(lateness, clock, saved, self.population.stream_sets(), self.legacy_version)
    }

    /// Returns `None` if the population has no thresholds.
    pub(super) fn legacy(&self) -> Option<&LegacyNames> {
        self.legacy.get_or_init(|| LegacyNames::new(&self.population)).as_ref()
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

fn identity(subscription: &Subscription) -> [u8; 16] {
    let mut writer = Writer::default();
    writer.block(subscription.id.as_bytes());
    writer.block(subscription.query.as_bytes());
    writer.option(subscription.stream.as_deref().map(str::as_bytes), Writer::block);
    for (prefix, uri) in subscription.namespaces.iter() {
        writer.block(prefix.as_bytes());
        writer.block(uri.as_bytes());
    }
    xxh3_128(&writer.bytes).to_le_bytes()
}

fn encode(version: u64, legacy_version: u64, entries: &PlanEntries) -> Vec<u8> {
    let mut writer = Writer { bytes: MAGIC.to_vec() };
    writer.write_u64(version);
    writer.length(entries.len());
    for (identity, entry) in entries {
        writer.bytes.extend(identity);
        writer.write_u64(entry.since);
        writer.bytes.push(u8::from(entry.is_serial));
        writer.length(entry.key.len());
        entry.key.iter().for_each(|name| writer.write_u64(*name));
    }
    entries.values().for_each(|entry| writer.bytes.extend(entry.meaning.to_le_bytes()));
    for entry in entries.values() {
        writer.length(entry.quiet_names.len());
        entry.quiet_names.iter().for_each(|name| writer.write_u64(*name));
    }
    writer.write_u64(legacy_version);
    entries.values().for_each(|entry| writer.block(&entry.placement.encode(&[])));
    writer.bytes
}

fn decode(bytes: &[u8]) -> Read<(u64, u64, PlanEntries)> {
    const FOREIGN: Malformed = Malformed("the saved join plan is damaged, or from a newer release of Sardonyx");
    let mut reader = Reader::new(
        [MAGIC, MAGIC_WITHOUT_OPTIONAL_TESTS, MAGIC_UNPLACED, MAGIC_WITHOUT_QUIET, MAGIC_AS_WRITTEN]
            .iter()
            .find_map(|magic| bytes.strip_prefix(*magic))
            .ok_or(FOREIGN)?,
    );
    let version = reader.read_u64()?;
    let mut entries = reader.list(|reader| {
        let identity: [u8; 16] = reader.take(16)?.try_into().map_err(|_| FOREIGN)?;
        let (since, is_serial) = (reader.read_u64()?, reader.take(1)?[0] != 0);
        Ok((identity, PlanEntry { since, is_serial, key: reader.list(Reader::read_u64)?, ..PlanEntry::default() }))
    })?;
    if !reader.is_empty() {
        for (_, entry) in &mut entries {
            entry.meaning = u128::from_le_bytes(reader.take(16)?.try_into().map_err(|_| FOREIGN)?);
        }
    }
    let has_placements = bytes.starts_with(MAGIC) || bytes.starts_with(MAGIC_WITHOUT_OPTIONAL_TESTS);
    for (_, entry) in entries.iter_mut().filter(|_| has_placements || bytes.starts_with(MAGIC_UNPLACED)) {
        entry.quiet_names = reader.list(Reader::read_u64)?;
    }
    let legacy_version = if reader.is_empty() { version } else { reader.read_u64()? };
    for (_, entry) in entries.iter_mut().filter(|_| has_placements) {
        entry.placement = Placement::decode(reader.block()?)?.0;
    }
    Ok((version, legacy_version, entries.into_iter().collect()))
}
