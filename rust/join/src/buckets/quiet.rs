//! [Quiet periods](crate::engine::quiet) in a bucket.
//!
//! All results of one key must meet in one bucket, so the keys of a quiet period must determine the partition key. A
//! segment has a note of each result, with the marks of its documents, because any of them may turn out void. A second
//! note has its notification, and is dropped once that is due. Alarms load the notes of a key, as they load its tuples.
//! After their batch, results cannot turn out void any more, so merging segments leaves one note of each burst.

use super::Set;
use super::alarms::{Key, alarm};
use super::marks::Marks;
use super::plan::Plan;
use super::record::{self, Kind};
use super::retention::Retention;
use super::segment::Builder;
use super::shard::{Shard, index_key};
use crate::engine::quiet::{Burst, Unstored};
use crate::plan::parts::{EdgeId, Reading};
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use sardonyx_index::bytes::Reader;
use sardonyx_query::syntax::xscl::ast::Normal;

/// The role under which a segment lists the results of a key.
const RESULTS: usize = 5;

/// For each of some equalities of a query, the place of the quiet key that has its value; None if one has no such key.
pub(super) fn key_places(population: &Population, query: &QueryKey, edges: &[EdgeId]) -> Option<Vec<usize>> {
    let (parts, keys) = (population.parts(), query.quiet.as_deref()?);
    let place = |edge: &EdgeId| {
        let sides = [(true, parts.edges[*edge].left), (false, parts.edges[*edge].right)];
        keys.iter().position(|key| {
            let output = query.outputs[key.place];
            sides.iter().any(|(is_left, operand)| {
                let operand = &parts.operands[*operand];
                (*is_left, operand.definition) == (output.is_left, output.definition)
                    && operand.reading == Reading::Text(key.normal)
            })
        })
    };
    let varies = |edge: &&EdgeId| parts.operands[parts.edges[**edge].left].reading != Reading::Text(Normal::Constant);
    edges.iter().filter(varies).map(place).collect()
}

/// Whether the results of a query with equal quiet keys have equal partition keys. `group_keys` counts those of a total.
pub(super) fn stays_in_bucket(population: &Population, query: &QueryKey, group_keys: Option<usize>) -> bool {
    match (&query.quiet, group_keys) {
        (None, _) => true,
        (Some(keys), Some(count)) => keys.len() == count,
        (Some(_), None) => query.left.is_some() && key_places(population, query, &query.edges).is_some(),
    }
}

fn read(note: &[u8]) -> Burst {
    Burst::read(&mut Reader::new(record::content(note))).expect("a record of a verified segment")
}

/// The watermark from which the note of a result is needed; none is, if its subscription is gone.
pub(super) fn needed_from(plan: &Plan, retention: &Retention, note: &[u8]) -> i64 {
    let owner = read(note).owner;
    let is_member =
        [false, true].iter().any(|is_serial| plan.group(*is_serial).members.get(&owner.id) == Some(&owner.since));
    if is_member { retention.of_set(owner.set) } else { i64::MAX }
}

/// Copies the note of a result for the serial bucket, if its subscription has `moved` there.
pub(super) fn carry(note: &[u8], keys: &[u64], moved: &Set<&str>, watermark: i64, builder: &mut Builder) {
    let result = read(note);
    if moved.contains(&*result.owner.id) {
        builder.add(keys.iter().copied(), note);
        if result.held.is_some() {
            let (keys, record) = alarm(result.start.max(watermark), Some(result.key as u64), None);
            builder.add(keys, &record);
        }
    }
}

/// The last watermark that needs the note of a burst. One that ends at the largest time would outlast its subscription.
fn last_watermark(burst: &Burst) -> i64 {
    burst.until().min(i64::MAX - 1)
}

/// The results in some segments that cannot turn out void any more.
#[derive(Debug, Default)]
pub(super) struct SettledResults(Vec<Burst>);

impl SettledResults {
    /// Takes a record if it is the note of such a result, without a notification. Gives whether it has.
    pub(super) fn take(&mut self, retention: &Retention, note: &[u8]) -> bool {
        let Some(latest) = retention.latest_batch().filter(|_| record::kind(note) == Some(Kind::Result)) else {
            return false;
        };
        let mut reader = Reader::new(record::content(note));
        let burst = Burst::read(&mut reader).expect("a record of a verified segment");
        let is_settled = burst.held.is_none() && reader.read_u64().ok() != Some(latest);
        self.0.extend(is_settled.then_some(burst));
        is_settled
    }

    /// Adds one note for each burst.
    pub(super) fn flush(mut self, builder: &mut Builder) {
        self.0.sort_unstable_by_key(|own| (own.key, own.start, own.id));
        self.0.dedup_by(|next, kept| {
            let continues = next.key == kept.key && next.start <= kept.until();
            if continues {
                kept.end = kept.end.max(next.end);
            }
            continues
        });
        for burst in self.0 {
            let note = record::note(Kind::Result, last_watermark(&burst), |writer| burst.write(writer, false));
            builder.add([index_key(Some(burst.key as u64), RESULTS)], &note);
        }
    }
}

/// What one batch knows of the results in its bucket.
#[derive(Debug, Default)]
pub(super) struct Results {
    loaded: Set<u64>,
    /// The new notes, each with its key and its marks.
    new: Vec<(u64, Marks, Vec<u8>)>,
}

impl Shard {
    /// The results that earlier batches have stored for a key, unless they are loaded.
    pub(super) fn load_results(&mut self, key: u64) -> Vec<Vec<u8>> {
        self.alarms.load([Some(key)]);
        if !self.results.loaded.insert(key) {
            return Vec::new();
        }
        self.notes(Kind::Result, index_key(Some(key), RESULTS)).map(|note| record::content(note).to_vec()).collect()
    }

    /// Those among some keys that may be keys of quiet periods.
    pub(super) fn quiet_keys(&self, keys: &[Key]) -> Vec<u64> {
        let has_results = |key: &u64| self.notes(Kind::Result, index_key(Some(*key), RESULTS)).next().is_some();
        keys.iter()
            .copied()
            .flatten()
            .filter(|key| self.plan.group(self.is_serial()).has_quiet && has_results(key))
            .collect()
    }

    /// Makes notes of new results. Each ends with the tentative mark of its `batch`.
    pub(super) fn store_results(&mut self, results: impl Iterator<Item = Unstored>, batch: u64) {
        for (result, documents) in results {
            let mut marks = self.origins.marks(documents.iter().map(|id| &**id));
            marks.extend(self.alarms.tentative.map(|(mark, _)| mark));
            for (is_held, until) in [(false, last_watermark(&result)), (true, result.start)] {
                let note = record::note(Kind::Result, until, |writer| {
                    result.write(writer, is_held);
                    writer.write_u64(batch);
                });
                self.results.new.push((result.key as u64, marks.clone(), note));
            }
        }
    }

    /// Adds the notes of the new results.
    pub(super) fn flush_results(&self, builder: &mut Builder) {
        for (key, marks, note) in &self.results.new {
            builder.add([index_key(Some(*key), RESULTS)].into_iter().chain(marks.iter().copied()), note);
        }
    }
}
