//! What the state may have missed because a document met a limit. An absence that such a document could have prevented is
//! undecided. The same structure remembers late documents, which make a pair of `NEXT` uncertain, and
//! [doubts](super::doubts).

use super::found::{Failure, Reason};
use super::values::key_of;
use super::{Arrived, Settings, State};
use crate::plan::budget::{Budget, Excess};
use crate::plan::flows::Read;
use crate::plan::names::{Name, Names};
use crate::plan::parts::Reading;
use crate::plan::population::Population;
use sardonyx_index::bytes;
use sardonyx_index::bytes::{Reader, Writer};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Beyond so many possible losses, new ones name no values and extend the latest one of their subject.
pub(super) const PRECISE: usize = 65_536;

/// The subject of the timestamps that a watermark may have passed because a hold had ended.
const ENDED_HOLD: u64 = 0;

/// The subject of the nodes of a pattern node, whatever their values.
pub fn of_definition(definition: &Name) -> u64 {
    xxh3_64_with_seed(definition, 0)
}

/// The subject of one value of an operand, given by its key.
pub fn of_value(operand: &Name, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, xxh3_64_with_seed(operand, 1))
}

/// The subject of the late documents with one value of an operand, given by its key; or with any value.
pub fn of_late(operand: &Name, key: Option<&[u8]>) -> u64 {
    let any = xxh3_64_with_seed(operand, 3);
    key.map_or(any, |key| xxh3_64_with_seed(key, any))
}

/// The subject of the documents of a derived stream.
pub fn of_stream(stream: &str) -> u64 {
    xxh3_64_with_seed(stream.as_bytes(), 2)
}

/// The state may lack something with a timestamp from `from` to `to`. The same in every population and process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PossibleLoss {
    /// What it may lack: [`of_definition`], [`of_value`], [`of_late`] or [`of_stream`].
    pub subject: u64,
    /// The earliest timestamp.
    pub from: i64,
    /// The latest timestamp.
    pub to: i64,
    /// The last watermark at which the possible loss matters.
    pub until: i64,
    /// Whether the limit was `state_bytes`, and not the budget of a document.
    pub is_state: bool,
}

impl PossibleLoss {
    /// Why a subscription that the possible loss affects is undecided.
    pub fn excess(&self, settings: &Settings) -> Excess {
        if self.is_state { Excess::State(settings.state_bytes as u64) } else { Excess::Cost(settings.cost_limit) }
    }

    /// The same with the timestamps of another, and all between them.
    pub(super) fn spanning(self, other: PossibleLoss) -> PossibleLoss {
        PossibleLoss {
            from: self.from.min(other.from),
            to: self.to.max(other.to),
            until: self.until.max(other.until),
            ..self
        }
    }

    /// Writes the possible loss for [`PossibleLoss::read`].
    pub fn write(&self, writer: &mut Writer) {
        writer.write_u64(self.subject);
        [self.from, self.to, self.until].into_iter().for_each(|time| writer.write_i64(time));
        writer.bytes.push(u8::from(self.is_state));
    }

    /// Reads a possible loss.
    ///
    /// # Errors
    /// If the bytes are cut off.
    pub fn read(reader: &mut Reader<'_>) -> bytes::Read<PossibleLoss> {
        let (subject, from, to, until) =
            (reader.read_u64()?, reader.read_i64()?, reader.read_i64()?, reader.read_i64()?);
        Ok(PossibleLoss { subject, from, to, until, is_state: reader.take(1)?[0] != 0 })
    }
}

/// The possible losses of a state.
#[derive(Debug, Default)]
pub struct PossibleLosses {
    /// By subject and `to`. Those of one subject do not overlap.
    all: BTreeMap<(u64, i64), PossibleLoss>,
    /// Outdated possible losses are looked for once the watermark has passed this time.
    sweep: i64,
}

impl PossibleLosses {
    /// Whether there is no possible loss.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Nothing expires until the watermark has passed this time.
    pub(super) fn sweep(&self) -> i64 {
        self.sweep
    }

    /// All possible losses.
    pub fn iter(&self) -> impl Iterator<Item = PossibleLoss> {
        self.all.values().copied()
    }

    /// A possible loss of a subject at one of some timestamps.
    pub fn find(&self, subject: u64, times: RangeInclusive<i64>) -> Option<PossibleLoss> {
        let (_, loss) = self.all.range((subject, *times.start())..=(subject, i64::MAX)).next()?;
        (!times.is_empty() && loss.from <= *times.end()).then_some(*loss)
    }

    /// Adds a possible loss.
    pub fn insert(&mut self, loss: PossibleLoss) {
        self.insert_within(loss, PRECISE);
    }

    /// Adds a possible loss. Beyond `limit` of them, it extends the previous one of its subject, or else the next.
    pub(super) fn insert_within(&mut self, mut loss: PossibleLoss, limit: usize) {
        if self.all.is_empty() || self.sweep == i64::MAX {
            self.sweep = loss.until;
        }
        if self.all.len() >= limit {
            let before = self.all.range((loss.subject, i64::MIN)..(loss.subject, loss.from)).next_back();
            match (before, self.find(loss.subject, loss.from..=i64::MAX)) {
                (Some((_, before)), _) => loss.from = before.to,
                (None, Some(after)) => loss.to = loss.to.max(after.from),
                (None, None) => {}
            }
        }
        while let Some(other) = self.find(loss.subject, loss.from..=loss.to) {
            self.all.remove(&(other.subject, other.to));
            loss = loss.spanning(other);
        }
        self.all.insert((loss.subject, loss.to), loss);
    }

    /// Forgets what the watermark has passed, from time to time.
    pub(crate) fn expire(&mut self, watermark: i64) {
        if !self.all.is_empty() && self.sweep < watermark {
            self.all.retain(|_, loss| loss.until >= watermark);
            let finite = self.all.values().map(|loss| loss.until).filter(|until| *until < i64::MAX);
            self.sweep = finite.max().unwrap_or(i64::MAX);
        }
    }
}

impl State {
    pub(crate) fn note_possible_loss(
        &mut self,
        population: &Population,
        subject: u64,
        [from, to]: [i64; 2],
        is_state: bool,
    ) {
        if let Some(window) = population.longest_timed_window() {
            self.possible_losses.insert(PossibleLoss { subject, from, to, until: to.saturating_add(window), is_state });
        }
    }

    fn note_loss_downstream(&mut self, population: &Population, reads: &[Read], times: [i64; 2], is_state: bool) {
        for stream in self.flows(population).downstream(reads.iter().cloned()) {
            self.note_possible_loss(population, of_stream(&stream), times, is_state);
        }
    }

    /// Notes what a document had for which the state has no room, and that the results which it would have completed are
    /// missing.
    pub(crate) fn note_refused(&mut self, population: &Population, arrived: &Arrived<'_>) {
        if !population.has_deadlines() {
            return;
        }
        let (parts, mut names) = (population.parts(), Names::new(population));
        let is_timed = |source| parts.sources.get(source).is_some_and(|source| source.needs_time());
        for tuple in arrived.tuples.iter().filter(|tuple| is_timed(tuple.source)) {
            if self.possible_losses.all.len() >= PRECISE || tuple.values.is_empty() {
                let root = names.definition(parts.sources[tuple.source].definitions[0]);
                self.note_possible_loss(population, of_definition(&root), [arrived.time; 2], true);
                continue;
            }
            for value in &tuple.values {
                if parts.operands.get(value.operand).is_some_and(|own| !matches!(own.reading, Reading::Measure(_))) {
                    let subject = of_value(&names.operand(value.operand), &key_of(&value.value));
                    self.note_possible_loss(population, subject, [arrived.time; 2], true);
                }
            }
        }
        self.note_loss_downstream(
            population,
            &[None, arrived.stream.clone()],
            [arrived.time, arrived.time.max(self.newest)],
            true,
        );
    }

    /// Notes that time passes up to a document's clock although an input is behind.
    pub(crate) fn note_ended_hold(&mut self, population: &Population, clock: i64) {
        let latest = self.watermarks.clock().map_or(clock, |known| known.max(clock));
        self.note_possible_loss(population, ENDED_HOLD, [i64::MIN, latest], true);
    }

    /// Whether the end of a hold may have made a timestamp late.
    pub(crate) fn is_behind_ended_hold(&self, time: i64) -> bool {
        self.possible_losses.find(ENDED_HOLD, time..=time).is_some()
    }

    /// Notes the keys with which a late document would have been a partner of `NEXT` or, after a hold, of an absence.
    pub(crate) fn note_late_partner(&mut self, population: &Population, arrived: &Arrived<'_>) {
        let is_after_hold = self.is_behind_ended_hold(arrived.time);
        let is_awaited =
            |source| population.timed_readers(source).is_some_and(|readers| is_after_hold || readers.has_next());
        let is_key = |operand| population.parts().operands.get(operand).is_some_and(|own| !own.as_right.is_empty());
        let mut names = Names::new(population);
        let values = arrived.tuples.iter().filter(|tuple| is_awaited(tuple.source)).flat_map(|tuple| &tuple.values);
        for value in values.filter(|value| is_key(value.operand)) {
            let key = (self.possible_losses.all.len() < PRECISE / 2).then(|| key_of(&value.value));
            self.note_possible_loss(
                population,
                of_late(&names.operand(value.operand), key.as_deref()),
                [arrived.time; 2],
                false,
            );
        }
    }

    /// Notes the pattern nodes that a budget has left out.
    pub(crate) fn note_left_out(&mut self, population: &Population, budget: &Budget, time: i64) {
        for definition in budget.definitions_left_out() {
            let source = population.parts().definitions.get(definition).map(|definition| definition.key.source);
            if source.is_some_and(|source| population.parts().sources[source].needs_time()) {
                self.note_possible_loss(
                    population,
                    of_definition(&Names::new(population).definition(definition)),
                    [time; 2],
                    false,
                );
            }
        }
    }

    /// Notes that the streams of undecided subscriptions may lack results.
    pub(crate) fn note_missing_results(&mut self, population: &Population, failures: &[Failure], time: i64) {
        // For each stream the latest timestamp that a missing result may have, and whether the state was full.
        let mut streams: BTreeMap<&Arc<str>, (i64, bool)> = BTreeMap::new();
        for failure in failures.iter().filter(|_| population.publishes()) {
            let Some(subscription) = population.find(&failure.subscription_id) else { continue };
            let last = &population.queries()[subscription.last_step()].key;
            let (excess, to) = match &failure.error {
                Reason::Undecided(excess) => (excess, time),
                Reason::Excess(excess) if last.kind == OperatorKind::Absence => {
                    (excess, time.max(self.newest).saturating_add(last.window))
                }
                Reason::Excess(excess) => (excess, time.max(self.newest)),
                Reason::Result(_)
                | Reason::Incomplete(_)
                | Reason::Summand(_)
                | Reason::UnreadableInBlock(_)
                | Reason::UnreadableInWhere { .. } => continue,
            };
            if let Some(stream) = &subscription.publish {
                let known = streams.entry(stream).or_insert((to, matches!(excess, Excess::State(_))));
                known.0 = known.0.max(to);
            }
        }
        for (stream, (to, is_state)) in streams {
            self.note_possible_loss(population, of_stream(stream), [time, to], is_state);
            self.note_loss_downstream(population, &[Some(stream.clone())], [time, to], is_state);
        }
    }
}
