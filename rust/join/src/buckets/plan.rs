//! Where each subscription runs, by which key, and since when. Stored tuples rely on that, so each plan inherits it.

use super::floors::Components;
use super::group::Group;
use super::quiet::{SettledResults, stays_in_bucket};
use super::record::{self, PartNames, short};
use super::retention::Retention;
use super::segment::{Builder, Segment};
use super::{Map, Set};
use crate::engine::upgrade::Upgrade;
use crate::plan::meaning::meaning_with;
use crate::plan::names::Names;
use crate::plan::parts::{EdgeId, QueryId};
use crate::plan::paths::Parameters;
use crate::plan::population::Population;
use crate::plan::query::Subscription;
use crate::plan::stream_sets::StreamSetId;
use crate::state::reported::AbsenceCodec;
use crate::time::watermarks::Watermarks;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use xxhash_rust::xxh3::xxh3_128;

const MAGIC: &[u8; 8] = b"SDXPLAN2";
/// The same layout, but keys have the names of the population as written.
const AS_WRITTEN: &[u8; 8] = b"SDXPLAN1";

/// Why a join runs in the one serial bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Serial {
    /// A chain without a common key.
    #[error("no compared value is the same in all its blocks")]
    KeyChanges,
    /// The results of one quiet period would be in several buckets.
    #[error("QUIET lacks a key of its last operator, or there is no operator")]
    QuietKey,
    /// It needs the results of another join in the same batch.
    #[error("it reads a stream that a join publishes")]
    ReadsDerived,
    /// Another join needs its results.
    #[error("a join reads the stream that it publishes")]
    IsRead,
    /// Only where subscriptions change. It saves moving the publisher's state when a reader is added.
    #[error("a join that is added later may read the stream that it publishes")]
    MayBeRead,
}

/// The streams that joins publish, and those that they read by name.
struct Streams<'p>(Set<&'p str>, Set<&'p str>);

impl<'p> Streams<'p> {
    fn of(population: &'p Population) -> Streams<'p> {
        let all = || population.subscriptions().iter().map(|(_, subscription)| subscription);
        let read = all().flat_map(|one| &one.reads).map(|stream| &**stream);
        Streams(all().filter_map(|one| one.publish.as_deref()).collect(), read.collect())
    }

    fn reason(&self, population: &Population, subscription: &Subscription, has_key: bool) -> Option<Serial> {
        if !has_key {
            return Some(Serial::KeyChanges);
        }
        let last = &population.queries()[subscription.last_step()].key;
        if !stays_in_bucket(population, last, subscription.total.as_ref().map(|names| names.keys.len())) {
            return Some(Serial::QuietKey);
        }
        if subscription.reads.iter().any(|stream| self.0.contains(&**stream)) {
            return Some(Serial::ReadsDerived);
        }
        Some(if self.1.contains(subscription.publish.as_deref()?) { Serial::IsRead } else { Serial::MayBeRead })
    }
}

/// Why a new plan would not partition a subscription.
pub fn serial_reason(population: &Population, subscription: &Subscription) -> Option<Serial> {
    let has_key =
        subscription.steps.len() == 1 || chain_keys(population, subscription, |_, edge| edge.into()).is_some();
    Streams::of(population).reason(population, subscription, has_key)
}

/// For each step of a chain, one equality for each value that all blocks share; `None` if there is no such value.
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
    for (place, step) in chain.steps.iter().enumerate() {
        for edge in &population.queries()[*step].key.edges {
            let own = equalities.len();
            equalities.push((place, *edge));
            parents.push(own);
            for (is_left, operand) in [(true, parts.edges[*edge].left), (false, parts.edges[*edge].right)] {
                let operand = &parts.operands[operand];
                let variable = (population.origin(place, is_left, operand.definition), operand.reading);
                let (a, b) = (find(&parents, own), find(&parents, *first_use.entry(variable).or_insert(own)));
                parents[a.max(b)] = a.min(b);
            }
        }
    }
    let mut classes: BTreeMap<usize, BTreeMap<usize, EdgeId>> = BTreeMap::new();
    for (number, (place, edge)) in equalities.into_iter().enumerate() {
        let chosen = classes.entry(find(&parents, number)).or_default().entry(place).or_insert(edge);
        if *chosen != edge {
            *chosen = std::cmp::min_by_key(*chosen, edge, |edge| name(chain.steps[place], *edge));
        }
    }
    classes.retain(|_, class| class.len() == chain.steps.len());
    let key = |place| classes.values().map(|class| class[&place]).collect();
    (!classes.is_empty()).then(|| (0..chain.steps.len()).map(key).collect())
}

/// What a saved plan says of a subscription.
struct Entry {
    since: u64,
    is_serial: bool,
    /// The names of the equalities in its key, if it has two blocks and no deadlines.
    key: Vec<u64>,
    /// A hash of its id and meaning, which finds the entry after an edit. Zero in plans of release 0.3.0 and earlier.
    meaning: u128,
}

type Entries = BTreeMap<[u8; 16], Entry>;

/// A population as written, and the names of its parts: those that earlier releases have stored.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) upgrade: Upgrade,
    pub(super) names: PartNames,
    edge_names: Map<EdgeId, u64>,
}

impl Written {
    fn new(population: &Population) -> Option<Written> {
        let upgrade = Upgrade::new(population, Parameters::None)?;
        let mut names = Names::new(&upgrade.written);
        let edge_names = edge_names(&upgrade.written, &mut names);
        Some(Written { names: PartNames::new(upgrade.written.parts(), &mut names), edge_names, upgrade })
    }
}

fn edge_names(population: &Population, names: &mut Names<'_>) -> Map<EdgeId, u64> {
    population.parts().edges.iter().map(|(id, _)| (id, short(names.edge(id)))).collect()
}

/// How the joins of one population are partitioned.
#[derive(Debug)]
pub struct Plan {
    /// For [`Plan::new`], with this population or a later one.
    pub saved: Vec<u8>,
    /// The subscriptions in the serial bucket.
    pub serial: Vec<(Arc<str>, Serial)>,
    /// Those that were partitioned in the former plan. The serial bucket needs their tuples, see [`super::carry`].
    pub moved: Vec<Arc<str>>,
    pub(super) version: u64,
    pub(super) names: PartNames,
    pub(super) components: Components,
    /// The stream sets of the queries that have deadlines.
    pub(super) timed_sets: Set<StreamSetId>,
    population: Arc<Population>,
    groups: [Group; 2],
    populations: [OnceLock<Population>; 2],
    written: OnceLock<Option<Written>>,
    absence_codec: OnceLock<AbsenceCodec>,
}

impl Plan {
    /// Plans a population as the successor of a `former` plan. `may_change`: it may get a successor itself.
    /// `lost`: at most how many plans came before, if there is no former one; their tuples become garbage.
    ///
    /// # Errors
    /// If `former` is not a saved plan.
    pub fn new(population: Arc<Population>, former: Option<&[u8]>, may_change: bool, lost: u64) -> Read<Plan> {
        let has_written_names = former.is_some_and(|saved| saved.starts_with(AS_WRITTEN));
        let (former_version, former) = former.map(decode).transpose()?.unwrap_or((lost + 1, Entries::new()));
        let next_version = former_version.max(population.version()) + 1;
        let mut version = former_version.max(population.version() + 1);
        let mut names = Names::new(&population);
        let edge_names = edge_names(&population, &mut names);
        let written = OnceLock::new();
        let written_name = |query: QueryId, edge: EdgeId| match written.get_or_init(|| Written::new(&population)) {
            Some(written) => written.edge_names[&written.upgrade.edge(query, edge)],
            None => edge_names[&edge],
        };
        let streams = Streams::of(&population);
        let by_meaning: Map<u128, &Entry> = former.values().map(|entry| (entry.meaning, entry)).collect();
        let (mut serial, mut moved, mut placed) = (Vec::new(), Vec::new(), Vec::new());
        for (_, subscription) in population.subscriptions().iter() {
            let identity = identity(subscription);
            let meaning = meaning_with(&mut names, &population, subscription);
            let meaning = xxh3_128(&[&meaning[..], subscription.id.as_bytes()].concat());
            let before = former.get(&identity).or_else(|| by_meaning.get(&meaning).copied());
            let is_chain = subscription.steps.len() > 1;
            let chain = is_chain.then(|| chain_keys(&population, subscription, written_name)).flatten();
            let reason = streams.reason(&population, subscription, !is_chain || chain.is_some());
            let reason = reason.filter(|reason| may_change || *reason != Serial::MayBeRead);
            // A reader stays with its state when its publisher is gone.
            let reason = reason.or(before.filter(|entry| entry.is_serial).map(|_| Serial::ReadsDerived));
            serial.extend(reason.map(|reason| (subscription.id.clone(), reason)));
            let last = &population.queries()[subscription.last_step()].key;
            // The key is inherited only with the place: tuples that move are indexed anew.
            let inherited = before.filter(|entry| entry.is_serial == reason.is_some());
            if before.is_none() {
                version = next_version;
            } else if inherited.is_none() && (last.left.is_some() || last.has_timers()) {
                moved.push(subscription.id.clone());
            }
            let since = before.map(|entry| entry.since);
            placed.push((inherited, last, subscription, identity, meaning, reason.is_some(), chain, since));
        }
        placed.sort_by_key(|(inherited, last, ..)| (inherited.is_none(), last.edges.len()));
        let (mut groups, mut entries) = (<[Group; 2]>::default(), Entries::new());
        for (inherited, last, subscription, identity, meaning, is_serial, chain, since) in placed {
            let group = &mut groups[usize::from(is_serial)];
            let mut key = Vec::new();
            let keys = if subscription.steps.len() == 1 && last.left.is_some() && !last.needs_time() {
                let named = |entry: &Entry| -> Read<Vec<EdgeId>> {
                    let name = |edge: EdgeId| {
                        if has_written_names { written_name(subscription.last_step(), edge) } else { edge_names[&edge] }
                    };
                    let edges = last.edges.iter().copied().filter(|edge| entry.key.contains(&name(*edge)));
                    Some(edges.collect::<Vec<_>>())
                        .filter(|edges| edges.len() == entry.key.len())
                        .ok_or(Malformed("the saved join plan has a key that its subscription lacks"))
                };
                let edges = group.choose(subscription.last_step(), last, inherited.map(named).transpose()?);
                key.extend(edges.iter().map(|edge| edge_names[edge]));
                key.sort_unstable();
                vec![edges]
            } else {
                let all = subscription.steps.iter().map(|step| population.queries()[*step].key.edges.to_vec());
                if is_serial {
                    group.add_next_keys(&population, subscription);
                }
                chain.filter(|_| !is_serial).unwrap_or_else(|| all.collect())
            };
            let since = since.unwrap_or(version);
            group.add(&population, subscription, since, &keys);
            entries.insert(identity, Entry { since, is_serial, key, meaning });
        }
        let queries = population.queries().iter().map(|(_, query)| query);
        let timed_sets = queries.filter(|query| query.key.has_timers()).map(|query| query.stream_set).collect();
        Ok(Plan {
            saved: encode(version, &entries),
            serial,
            moved,
            version,
            names: PartNames::new(population.parts(), &mut names),
            components: Components::new(&population),
            timed_sets,
            population: population.clone(),
            groups,
            populations: Default::default(),
            written,
            absence_codec: OnceLock::new(),
        })
    }

    /// The population that was planned.
    pub fn population(&self) -> &Population {
        &self.population
    }

    /// The watermarks of a bucket with a largest timestamp and the bytes of [`Summary::watermarks`](super::Summary).
    /// Release 0.3.0 and earlier stored only that timestamp.
    ///
    /// # Errors
    /// For other bytes.
    pub fn watermarks(&self, lateness: i64, clock: Option<i64>, saved: Option<&[u8]>) -> Read<Watermarks> {
        Watermarks::restore(lateness, clock, saved, self.population.stream_sets())
    }

    /// The population as written; None if it has no thresholds.
    pub(super) fn written(&self) -> Option<&Written> {
        self.written.get_or_init(|| Written::new(&self.population)).as_ref()
    }

    pub(super) fn absence_codec(&self) -> &AbsenceCodec {
        self.absence_codec.get_or_init(|| AbsenceCodec::new(&self.population))
    }

    pub(super) fn group(&self, is_serial: bool) -> &Group {
        &self.groups[usize::from(is_serial)]
    }

    /// The population as a bucket sees it: subscriptions that run elsewhere are newer than every tuple.
    pub(super) fn population_of(&self, is_serial: bool) -> &Population {
        self.populations[usize::from(is_serial)].get_or_init(|| {
            let (mut population, members) = ((*self.population).clone(), &self.group(is_serial).members);
            population.adopt(self.version - 1, |one| Some(members.get(&one.id).copied().unwrap_or(u64::MAX)));
            population
        })
    }

    /// Merges segments of one bucket, without what has expired, has lost its subscriptions or has a `void` mark; `None`
    /// if nothing is left.
    pub fn merge(&self, is_serial: bool, retention: &Retention, void: &[u64], segments: &[Segment]) -> Option<Vec<u8>> {
        let (mut builder, mut results) = (Builder::default(), SettledResults::default());
        for segment in segments {
            for (record, keys) in segment.records(void) {
                if record::is_live(self, is_serial, retention.of(self, record, &keys), record)
                    && !results.take(retention, record)
                {
                    builder.add(keys, record);
                }
            }
        }
        results.flush(&mut builder);
        builder.finish()
    }

    /// The share of a segment's bytes that [`Plan::merge`] would keep, estimated from a sample.
    pub fn live_share(&self, is_serial: bool, retention: &Retention, segment: &Segment) -> f64 {
        let is_live = |record: &&[u8]| record::is_live(self, is_serial, retention.of(self, record, &[]), record);
        let live = segment.sample().filter(is_live);
        live.map(<[u8]>::len).sum::<usize>() as f64 / segment.sample().map(<[u8]>::len).sum::<usize>().max(1) as f64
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

fn encode(version: u64, entries: &Entries) -> Vec<u8> {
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
    writer.bytes
}

fn decode(bytes: &[u8]) -> Read<(u64, Entries)> {
    const FOREIGN: Malformed = Malformed("the saved join plan is damaged, or from a newer release of Sardonyx");
    let mut reader = Reader::new(bytes.strip_prefix(MAGIC).or_else(|| bytes.strip_prefix(AS_WRITTEN)).ok_or(FOREIGN)?);
    let version = reader.read_u64()?;
    let mut entries = reader.list(|reader| {
        let identity: [u8; 16] = reader.take(16)?.try_into().map_err(|_| FOREIGN)?;
        let (since, is_serial) = (reader.read_u64()?, reader.take(1)?[0] != 0);
        Ok((identity, Entry { since, is_serial, key: reader.list(Reader::read_u64)?, meaning: 0 }))
    })?;
    if !reader.is_empty() {
        for (_, entry) in &mut entries {
            entry.meaning = u128::from_le_bytes(reader.take(16)?.try_into().map_err(|_| FOREIGN)?);
        }
    }
    Ok((version, entries.into_iter().collect()))
}
