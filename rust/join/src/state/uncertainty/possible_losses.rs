//! Records which documents the state may lack, so that their loss does not cause a false absence unnoticed.
//!
//! A document can be lost to the budget or to a full state. A *possible loss* keeps only a span of timestamps and a
//! *subject*: a hash of what is missing, such as one value of an operand, or anything on a derived stream. Before an
//! absence or a total is reported, the operator looks up the subjects that could affect it. A hit makes an absence
//! undecided, and a total incomplete.
//!
//! The same structure remembers late documents, doubts and inherited marks, which make results uncertain. The seeds
//! 0 to 4 keep the kinds of subject apart, and are part of the stored format.

use crate::extract::witnesses::Witness;
use crate::plan::budget::{Budget, ExceededLimit};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::patterns::bounds::Bound;
use crate::plan::population::Population;
use crate::plan::streams::flows::StreamSelector;
use crate::plan::variants::VariantId;
use crate::state::State;
use crate::state::admission::ArrivedDocument;
use crate::state::results::failure::{Failure, FailureReason};
use crate::state::settings::Settings;
use crate::state::tuples::values::value_key;
use sardonyx_index::bytes::{self, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Beyond this number, new losses name no values, and extend an existing loss of their subject.
pub(super) const MAX_PRECISE_LOSSES: usize = 65_536;

/// The subject of the timestamps that a watermark may have passed because a hold had ended.
const ENDED_HOLD: u64 = 0;
/// A flag of a stored loss. A loss without a version affects the subscriptions of all versions.
const HAS_VERSION: u8 = 2;

/// The subject for all matches of a pattern node, whatever their values.
pub(crate) fn pattern_node_subject(pattern_node: &StableName) -> u64 {
    xxh3_64_with_seed(pattern_node, 0)
}

/// The subject for all nodes that one variant accepts.
pub(crate) fn variant_subject(population: &Population, id: VariantId) -> u64 {
    let variant = &population.parts().variants[id];
    let node = StableNames::new(population).pattern_node(population.parts().operands[variant.operand].pattern_node);
    let text = population.paths().full_text(variant.entry.map_or(variant.condition, |(_, written)| written));
    xxh3_64_with_seed(text.as_bytes(), pattern_node_subject(&node))
}

/// The subject for one value of an operand. `key` is the value's stored form.
pub(crate) fn value_subject(operand: &StableName, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, xxh3_64_with_seed(operand, 1))
}

/// Why a possible partner was not joined. The numbers are seeds.
#[derive(Clone, Copy, Debug)]
pub(crate) enum UnjoinedPartner {
    Late = 3,
    /// Its time is refused (`untimed.rs`), or is only a date (`dates.rs`).
    Untimed = 4,
}

impl UnjoinedPartner {
    /// The subject for such documents with one value of an operand or, without `key`, with any value.
    pub(crate) fn subject(self, operand: &StableName, key: Option<&[u8]>) -> u64 {
        let any = xxh3_64_with_seed(operand, self as u64);
        key.map_or(any, |key| xxh3_64_with_seed(key, any))
    }
}

pub(crate) fn stream_subject(stream: &str) -> u64 {
    xxh3_64_with_seed(stream.as_bytes(), 2)
}

/// The state may lack something of `subject` with a timestamp in `from..=to`. Subjects are built from stable names, so
/// a loss means the same in every process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PossibleLoss {
    pub(super) subject: u64,
    pub(super) from: i64,
    pub(super) to: i64,
    /// The last watermark at which the possible loss matters.
    pub(crate) until: i64,
    /// Whether the limit was `state_bytes`, and not the budget of a document.
    pub(super) is_state_limit: bool,
    /// Subscriptions that were registered after this population version would not have got the document anyway.
    pub(super) version: u64,
}

impl PossibleLoss {
    pub(crate) fn exceeded_limit(&self, settings: &Settings) -> ExceededLimit {
        if self.is_state_limit {
            ExceededLimit::State(settings.state_bytes as u64)
        } else {
            ExceededLimit::Cost(settings.cost_limit)
        }
    }

    /// Extends this loss to cover `other` and the time between them.
    pub(super) fn spanning(self, other: PossibleLoss) -> PossibleLoss {
        PossibleLoss {
            from: self.from.min(other.from),
            to: self.to.max(other.to),
            until: self.until.max(other.until),
            version: self.version.max(other.version),
            ..self
        }
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.write_u64(self.subject);
        [self.from, self.to, self.until].into_iter().for_each(|time| writer.write_i64(time));
        writer.bytes.push(u8::from(self.is_state_limit) | HAS_VERSION);
        writer.write_u64(self.version);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> bytes::Read<PossibleLoss> {
        let (subject, from, to, until) =
            (reader.read_u64()?, reader.read_i64()?, reader.read_i64()?, reader.read_i64()?);
        let flags = reader.take(1)?[0];
        let version = if flags & HAS_VERSION == 0 { u64::MAX } else { reader.read_u64()? };
        Ok(PossibleLoss { subject, from, to, until, is_state_limit: flags & 1 != 0, version })
    }
}

/// A set of possible losses, in which overlapping losses of one subject are merged.
#[derive(Debug, Default)]
pub(crate) struct PossibleLosses {
    /// The key is the subject and `to`.
    by_subject: BTreeMap<(u64, i64), PossibleLoss>,
    /// Expired losses are removed once the watermark has passed this time.
    next_sweep: i64,
}

impl PossibleLosses {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_subject.is_empty()
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.by_subject.len()
    }

    pub(super) fn next_sweep(&self) -> i64 {
        self.next_sweep
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = PossibleLoss> {
        self.by_subject.values().copied()
    }

    /// Returns a loss of `subject` that overlaps `times`.
    pub(crate) fn find(&self, subject: u64, times: RangeInclusive<i64>) -> Option<PossibleLoss> {
        self.overlapping(subject, times).next()
    }

    pub(super) fn overlapping(&self, subject: u64, times: RangeInclusive<i64>) -> impl Iterator<Item = PossibleLoss> {
        let later = self.by_subject.range((subject, *times.start())..=(subject, i64::MAX)).map(|(_, loss)| *loss);
        later.take_while(move |loss| !times.is_empty() && loss.from <= *times.end())
    }

    pub(crate) fn insert(&mut self, loss: PossibleLoss) {
        self.insert_within(loss, MAX_PRECISE_LOSSES);
    }

    /// Adds a loss. If there are `limit` losses already, it is merged with the previous loss of its subject, or else
    /// the next.
    pub(crate) fn insert_within(&mut self, loss: PossibleLoss, limit: usize) {
        let mut remainders = self.merge(loss, limit);
        while let Some(remainder) = remainders.pop() {
            remainders.extend(self.merge(remainder, limit));
        }
    }

    /// Stores a loss in place of those that it overlaps. Returns the parts of any of them that have yet to be stored.
    fn merge(&mut self, mut loss: PossibleLoss, limit: usize) -> Vec<PossibleLoss> {
        if self.by_subject.is_empty() || self.next_sweep == i64::MAX {
            self.next_sweep = loss.until;
        }
        if self.by_subject.len() >= limit {
            let before = self.by_subject.range((loss.subject, i64::MIN)..(loss.subject, loss.from)).next_back();
            match (before, self.find(loss.subject, loss.from..=i64::MAX)) {
                (Some((_, before)), _) => loss.from = before.to,
                (None, Some(after)) => loss.to = loss.to.max(after.from),
                (None, None) => {}
            }
        }
        let mut remainders = Vec::new();
        while let Some(other) = self.find(loss.subject, loss.from..=loss.to) {
            self.by_subject.remove(&(other.subject, other.to));
            if other.version == loss.version || self.by_subject.len() >= limit / 4 {
                loss = loss.spanning(other);
            } else {
                // Outside the overlap, the older loss must not affect the subscriptions that were registered since.
                let (older, newer) = if other.version < loss.version { (other, loss) } else { (loss, other) };
                remainders.extend((older.from < newer.from).then(|| PossibleLoss { to: newer.from - 1, ..older }));
                remainders.extend((newer.to < older.to).then(|| PossibleLoss { from: newer.to + 1, ..older }));
                loss = PossibleLoss { until: newer.until.max(older.until), ..newer };
            }
        }
        self.by_subject.insert((loss.subject, loss.to), loss);
        remainders
    }

    /// Removes expired losses. This scans all losses, so it runs only when those of the previous scan have expired.
    pub(crate) fn expire(&mut self, watermark: i64) {
        if !self.by_subject.is_empty() && self.next_sweep < watermark {
            self.by_subject.retain(|_, loss| loss.until >= watermark);
            let finite = self.by_subject.values().map(|loss| loss.until).filter(|until| *until < i64::MAX);
            self.next_sweep = finite.max().unwrap_or(i64::MAX);
        }
    }
}

impl State {
    pub(crate) fn record_possible_loss(
        &mut self,
        population: &Population,
        subject: u64,
        [from, to]: [i64; 2],
        is_state_limit: bool,
    ) {
        if let Some(window) = population.longest_deadline_window() {
            let (until, version) = (to.saturating_add(window), population.version());
            self.possible_losses.insert(PossibleLoss { subject, from, to, until, is_state_limit, version });
        }
    }

    /// Records the loss of a value at a binding of a witness, for the queries that accept this node.
    fn record_lost_value(
        &mut self,
        population: &Population,
        place: (&Witness<'_>, u32),
        subject: u64,
        times: [i64; 2],
        is_state_limit: bool,
    ) {
        let until = times[1].saturating_add(population.longest_deadline_window().unwrap_or(0));
        let with_thresholds = !is_state_limit && self.possible_losses.len() < MAX_PRECISE_LOSSES / 16;
        let subject = self.derive_subject(population, place, subject, until, with_thresholds);
        self.record_possible_loss(population, subject, times, is_state_limit);
    }

    /// Returns a loss of `subject` within `times` that affects a block with these bounds.
    pub(crate) fn find_loss(
        &self,
        population: &Population,
        subject: u64,
        bounds: &[Bound],
        times: &RangeInclusive<i64>,
    ) -> Option<PossibleLoss> {
        let mut subjects = self.lost_measures.subjects(population, subject, bounds);
        subjects.find_map(|subject| self.possible_losses.find(subject, times.clone()))
    }

    fn record_loss_downstream(
        &mut self,
        population: &Population,
        reads: &[StreamSelector],
        times: [i64; 2],
        is_state_limit: bool,
    ) {
        for stream in self.flows(population).downstream(reads.iter().cloned()) {
            self.record_possible_loss(population, stream_subject(&stream), times, is_state_limit);
        }
    }

    /// Records the values of a document for which the state has no room, and the loss of the results that it would have
    /// published.
    pub(crate) fn record_refused(&mut self, population: &Population, arrived: &ArrivedDocument<'_>) {
        if !population.has_deadlines() {
            return;
        }
        let (parts, mut names) = (population.parts(), StableNames::new(population));
        let is_timed = |source| parts.sources.get(source).is_some_and(|source| source.has_deadlines());
        for tuple in arrived.witnesses.iter().filter(|tuple| is_timed(tuple.source)) {
            let mut is_precise = !tuple.values.is_empty();
            for value in &tuple.values {
                if self.possible_losses.len() >= MAX_PRECISE_LOSSES {
                    is_precise = false;
                    break;
                }
                if parts.operands.get(value.operand).is_some_and(|operand| operand.reading.measure_number().is_none()) {
                    let subject = value_subject(&names.operand(value.operand), &value_key(&value.value));
                    self.record_lost_value(population, (tuple, value.binding), subject, [arrived.time; 2], true);
                }
            }
            if !is_precise {
                let root = names.pattern_node(parts.sources[tuple.source].pattern_nodes[0]);
                self.record_possible_loss(population, pattern_node_subject(&root), [arrived.time; 2], true);
            }
        }
        self.record_loss_downstream(
            population,
            &[None, arrived.stream.clone()],
            [arrived.time, arrived.time.max(self.max_tuple_time)],
            true,
        );
    }

    /// Records that time passes up to `clock` although an input is behind, or the state has no room for its late
    /// documents.
    pub(crate) fn record_ended_hold(&mut self, population: &Population, clock: i64) {
        let latest = self.watermarks.clock().map_or(clock, |known| known.max(clock));
        self.record_possible_loss(population, ENDED_HOLD, [i64::MIN, latest], true);
    }

    /// Whether the end of a hold may have made a timestamp late.
    pub(crate) fn is_behind_ended_hold(&self, time: i64) -> bool {
        self.possible_losses.find(ENDED_HOLD, time..=time).is_some()
    }

    /// Records the keys with which a late document would have been a partner of `NEXT` or, after an ended hold, a
    /// reply.
    pub(crate) fn record_late_partner(&mut self, population: &Population, arrived: &ArrivedDocument<'_>) {
        let is_after_hold = self.is_behind_ended_hold(arrived.time);
        let is_awaited =
            |source| population.watch_plan(source).is_some_and(|readers| is_after_hold || readers.has_next());
        let awaited = arrived.witnesses.iter().filter(|witness| is_awaited(witness.source));
        self.record_partner_keys(population, awaited, UnjoinedPartner::Late, [arrived.time; 2]);
    }

    /// Records the keys with which some witnesses would have been the right side of a query within `times`.
    pub(super) fn record_partner_keys<'w>(
        &mut self,
        population: &Population,
        witnesses: impl Iterator<Item = &'w Witness<'w>>,
        cause: UnjoinedPartner,
        times: [i64; 2],
    ) {
        let is_key =
            |operand| population.parts().operands.get(operand).is_some_and(|operand| !operand.as_right.is_empty());
        let mut names = StableNames::new(population);
        for witness in witnesses {
            for value in witness.values.iter().filter(|value| is_key(value.operand)) {
                let name = names.operand(value.operand);
                if self.possible_losses.by_subject.len() < MAX_PRECISE_LOSSES / 2 {
                    let subject = cause.subject(&name, Some(&value_key(&value.value)));
                    self.record_lost_value(population, (witness, value.binding), subject, times, false);
                } else {
                    self.record_possible_loss(population, cause.subject(&name, None), times, false);
                }
            }
        }
    }

    /// Records the pattern nodes that the budget has excluded.
    pub(crate) fn record_excluded(&mut self, population: &Population, budget: &Budget, time: i64) {
        for excluded in budget.excluded_pattern_nodes() {
            let source = population.source_of(excluded);
            if source.is_some_and(|source| population.parts().sources[source].has_deadlines()) {
                let subject = match population.parts().variants.get(excluded) {
                    Some(_) => variant_subject(population, excluded),
                    None => pattern_node_subject(&StableNames::new(population).pattern_node(excluded)),
                };
                self.record_possible_loss(population, subject, [time; 2], false);
            }
        }
    }

    /// Records that the streams which undecided subscriptions publish may lack results.
    pub(crate) fn record_missing_results(&mut self, population: &Population, failures: &[Failure], time: i64) {
        // For each stream the latest timestamp that a missing result may have, and whether the state was full.
        let mut streams: BTreeMap<&Arc<str>, (i64, bool)> = BTreeMap::new();
        for failure in failures.iter().filter(|_| population.publishes()) {
            let Some(subscription) = population.find(&failure.subscription_id) else { continue };
            let last = &population.queries()[subscription.last_step()].key;
            let (excess, to) = match &failure.error {
                FailureReason::Undecided(excess) => (excess, time),
                FailureReason::Excess(excess) if last.kind == OperatorKind::Absence => {
                    (excess, time.max(self.max_tuple_time).saturating_add(last.window))
                }
                FailureReason::Excess(excess) => (excess, time.max(self.max_tuple_time)),
                FailureReason::Constructor(_)
                | FailureReason::Incomplete(_)
                | FailureReason::Summand(_)
                | FailureReason::DateBesideTime
                | FailureReason::UnreadableInBlock(_)
                | FailureReason::UnreadableInWhere { .. } => continue,
            };
            if let Some(stream) = &subscription.publish {
                let known = streams.entry(stream).or_insert((to, matches!(excess, ExceededLimit::State(_))));
                known.0 = known.0.max(to);
            }
        }
        for (stream, (to, is_state_limit)) in streams {
            self.record_possible_loss(population, stream_subject(stream), [time, to], is_state_limit);
            self.record_loss_downstream(population, &[Some(stream.clone())], [time, to], is_state_limit);
        }
    }
}
