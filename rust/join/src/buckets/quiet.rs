//! Stores the bursts of quiet periods (`operators/quiet/`) in the segments of a bucket. `timelines.rs` stores the log.
//!
//! All results of one quiet key must meet in one bucket, so the quiet keys must determine the partition key. A segment
//! has a *note* (a record that is not a tuple) for each result. It carries the marks of the result's documents, because
//! any of them may turn out to be a duplicate (`marks.rs`). A second note has the notification, and is dropped once
//! that is due. Alarms load the notes of a key, as they load its tuples.
//!
//! After its batch, a result can no longer be withdrawn, so merging segments leaves one note for each burst of results.
//! A result is also *certain* if this bucket is the home of its new documents. Only certain results let a join skip the
//! pairs that they suppress.

use super::Set;
use super::alarms::{PartitionKey, alarm_record};
use super::marks::Marks;
use super::plan::PartitionPlan;
use super::record::{self, NoteKind};
use super::retention::Retention;
use super::segment::SegmentWriter;
use super::shard::{Shard, index_key};
use crate::operators::quiet::burst::{Burst, NewQuietResult, QuietKey};
use crate::plan::parts::{EdgeId, Reading};
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use crate::state::partition::{Partition, StoredEntry};
use sardonyx_index::bytes::Reader;
use sardonyx_query::syntax::xscl::ast::Normal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The role under which a segment lists the results of a key.
pub(super) const RESULT_ROLE: usize = 5;

/// For each of `edges` that is not constant, returns the position of the quiet key with the same value. Returns `None`
/// if an edge has no such key.
pub(super) fn quiet_key_positions(population: &Population, query: &QueryKey, edges: &[EdgeId]) -> Option<Vec<usize>> {
    let (parts, keys) = (population.parts(), query.quiet.as_deref()?);
    let position = |edge: &EdgeId| {
        let sides = [(true, parts.edges[*edge].left), (false, parts.edges[*edge].right)];
        keys.iter().position(|key| {
            let output = query.outputs[key.position];
            sides.iter().any(|(is_left, operand)| {
                let operand = &parts.operands[*operand];
                (*is_left, operand.pattern_node) == (output.is_left, output.pattern_node)
                    && operand.reading == Reading::Text(key.normal)
            })
        })
    };
    let varies = |edge: &&EdgeId| parts.operands[parts.edges[**edge].left].reading != Reading::Text(Normal::Constant);
    edges.iter().filter(varies).map(position).collect()
}

/// Whether results with equal quiet keys always have equal partition keys. `group_keys` is the number of keys of a
/// total.
pub(super) fn stays_in_bucket(population: &Population, query: &QueryKey, group_keys: Option<usize>) -> bool {
    match (&query.quiet, group_keys) {
        (None, _) => true,
        (Some(keys), Some(count)) => keys.len() == count,
        (Some(_), None) => query.left.is_some() && quiet_key_positions(population, query, &query.edges).is_some(),
    }
}

fn read_burst(note: &[u8]) -> Burst {
    Burst::read(&mut Reader::new(record::content(note))).expect("a record of a verified segment")
}

/// Returns the watermark to compare a note's expiry with, or `i64::MAX` if its subscription is gone.
pub(super) fn result_needed_from(plan: &PartitionPlan, retention: &Retention, note: &[u8]) -> i64 {
    let owner = read_burst(note).owner;
    let is_member =
        [false, true].iter().any(|is_serial| plan.key_plan(*is_serial).members.get(&owner.id) == Some(&owner.since));
    if is_member { retention.set_cutoff(owner.set) } else { i64::MAX }
}

/// Copies the note of a result for the serial bucket, if its subscription has `moved` there.
pub(super) fn copy_result_to_serial(
    note: &[u8],
    keys: &[u64],
    moved: &Set<&str>,
    watermark: i64,
    builder: &mut SegmentWriter,
) {
    let result = read_burst(note);
    if moved.contains(&*result.owner.id) {
        builder.add(keys.iter().copied(), note);
        if result.held.is_some() {
            let (keys, record) = alarm_record(result.start.max(watermark), Some(result.key as u64), None);
            builder.add(keys, &record);
        }
    }
}

/// Returns the expiry of a burst's note. It stays below `i64::MAX`, or an endless period would outlast its
/// subscription.
fn last_watermark(burst: &Burst) -> i64 {
    burst.until().min(i64::MAX - 1)
}

/// Collects, during a merge, the results that can no longer be withdrawn.
#[derive(Debug, Default)]
pub(super) struct SettledResults(Vec<Burst>);

impl SettledResults {
    /// Takes a record if it is a result from before the latest batch, without a notification. Returns whether it did.
    pub(super) fn take(&mut self, retention: &Retention, note: &[u8]) -> bool {
        let Some(latest) = retention.latest_batch().filter(|_| record::kind(note) == Some(NoteKind::QuietResult))
        else {
            return false;
        };
        let mut reader = Reader::new(record::content(note));
        let burst = Burst::read(&mut reader).expect("a record of a verified segment");
        let is_settled = burst.held.is_none() && reader.read_u64().ok() != Some(latest);
        self.0.extend(is_settled.then_some(burst));
        is_settled
    }

    /// Merges the results into bursts, and writes one note for each.
    pub(super) fn flush(mut self, builder: &mut SegmentWriter) {
        self.0.sort_unstable_by_key(|burst| (burst.key, burst.start, burst.id));
        self.0.dedup_by(|next, kept| {
            let continues = next.key == kept.key && next.start <= kept.until();
            if continues {
                kept.end = kept.end.max(next.end);
            }
            continues
        });
        for burst in self.0 {
            let note = record::note(NoteKind::QuietResult, last_watermark(&burst), |writer| burst.write(writer, false));
            builder.add([index_key(Some(burst.key as u64), RESULT_ROLE)], &note);
        }
    }
}

/// The quiet keys that one batch has loaded, and the notes that it is going to write.
#[derive(Debug, Default)]
pub(super) struct StoredResults {
    loaded: Set<u64>,
    /// The new notes, each with its key and its marks.
    pub(super) new_notes: Vec<(u64, Marks, Vec<u8>)>,
    /// The [`Burst::until`] of the certain results of the loaded keys, by key and start.
    certain: BTreeMap<(QuietKey, i64), i64>,
}

impl Shard {
    pub(super) fn result_notes(&self, key: u64) -> impl Iterator<Item = &[u8]> {
        self.notes(NoteKind::QuietResult, index_key(Some(key), RESULT_ROLE))
    }

    /// May miss a suppressor if bursts overlap, which only costs time.
    pub(super) fn has_certain_suppressor(&self, key: QuietKey, time: i64) -> bool {
        if self.results.loaded.contains(&(key as u64)) {
            let last = self.results.certain.range((key, i64::MIN)..(key, time)).next_back();
            return last.is_some_and(|(_, until)| time <= *until);
        }
        let mut bursts = self.result_notes(key as u64).map(read_burst);
        bursts.any(|burst| burst.key == key && burst.start < time && time <= burst.until())
    }

    /// The results that earlier batches have stored for a key, unless they are loaded.
    pub(super) fn load_results(&mut self, key: u64) -> (Vec<Vec<u8>>, Vec<StoredEntry>) {
        self.alarms.mark_loaded([Some(key)]);
        if !self.results.loaded.insert(key) {
            return Default::default();
        }
        let bursts = self.result_notes(key).map(read_burst);
        let certain: Vec<_> = bursts.map(|burst| ((burst.key, burst.start), burst.until())).collect();
        self.results.certain.extend(certain);
        (self.result_notes(key).map(|note| record::content(note).to_vec()).collect(), self.stored_entries(key))
    }

    /// Returns those of `keys` that have stored results.
    pub(super) fn quiet_keys(&self, keys: &[PartitionKey]) -> Vec<u64> {
        keys.iter()
            .copied()
            .flatten()
            .filter(|key| self.plan.key_plan(self.is_serial()).has_quiet && self.has_stored_results(*key))
            .collect()
    }

    /// Returns the marks of a new result with these documents, and whether it is certain.
    pub(super) fn marks_of_result(&self, documents: &[Arc<str>]) -> (Marks, bool) {
        let mut marks = self.document_marks.marks(documents.iter().map(|id| &**id));
        marks.extend(self.alarms.tentative.map(|(mark, _)| mark));
        (marks, !documents.is_empty() && !documents.iter().any(|id| self.may_withdraw(id)))
    }

    /// Queues the notes of each new result. They end with `batch`, the tentative mark that identifies this batch.
    pub(super) fn store_results(&mut self, results: impl Iterator<Item = NewQuietResult>, batch: u64) {
        for (result, documents) in results {
            let (marks, is_certain) = self.marks_of_result(&documents);
            if is_certain {
                self.results.certain.entry((result.key, result.start)).or_insert(result.until());
            }
            let held = (!self.has_certain_suppressor(result.key, result.start)).then_some((true, result.start));
            for (is_held, until) in [(false, last_watermark(&result))].into_iter().chain(held) {
                let note = record::note(NoteKind::QuietResult, until, |writer| {
                    result.write(writer, is_held);
                    writer.write_u64(batch);
                });
                self.results.new_notes.push((result.key as u64, marks.clone(), note));
            }
        }
    }

    pub(super) fn flush_results(&self, builder: &mut SegmentWriter) {
        for (key, marks, note) in &self.results.new_notes {
            builder.add([index_key(Some(*key), RESULT_ROLE)].into_iter().chain(marks.iter().copied()), note);
        }
    }
}
