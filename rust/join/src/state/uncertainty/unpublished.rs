//! Marks the results that a late document may have changed by way of a derived stream.
//!
//! A late payment is not cleaned and published, so an absence that awaits the cleaned payment may be false. The content
//! of the missing document is unknown. So a possible loss (`possible_losses.rs`) records only its stream and the
//! timestamps that it may have, and makes the results of all keys uncertain.

use super::possible_losses::{MAX_PRECISE_LOSSES, PossibleLoss, stream_subject};
use crate::extract::witnesses::Witness;
use crate::plan::parts::SourceId;
use crate::plan::patterns::bounds::Bound;
use crate::plan::population::Population;
use crate::plan::streams::flows::{last_stream, streams_of};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::Subscription;
use crate::state::State;
use crate::state::admission::ArrivedDocument;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A block whose documents can lead to documents of a derived stream.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PublishingBlock {
    published: Arc<str>,
    /// The stream sets of the steps through which the block's documents pass.
    sets: Vec<StreamSetId>,
    /// How much later than such a document a result may be.
    delay: i64,
    bounds: Box<[Bound]>,
}

impl PublishingBlock {
    fn may_accept(&self, witness: &Witness<'_>) -> bool {
        self.bounds.iter().all(|bound| {
            let mut values = witness.values.iter().filter(|value| value.operand == bound.dimension.operand);
            values.any(|value| value.value.measure().admits(bound.min))
        })
    }
}

/// Caches the publishing blocks of one population version.
#[derive(Debug, Default)]
pub(crate) struct Publishers {
    version: Option<u64>,
    by_source: BTreeMap<SourceId, BTreeSet<PublishingBlock>>,
    /// For each stream, the streams that its readers publish, each with a [`PublishingBlock::delay`].
    by_stream: BTreeMap<Arc<str>, BTreeSet<(Arc<str>, i64)>>,
}

impl Publishers {
    fn new(population: &Population) -> Publishers {
        let mut all = Publishers { version: Some(population.version()), ..Publishers::default() };
        for (_, subscription) in population.subscriptions().iter() {
            let Some(published) = &subscription.publish else { continue };
            let steps: Vec<_> = subscription.steps.iter().map(|step| &population.queries()[*step]).collect();
            for (number, step) in steps.iter().enumerate() {
                let spans = steps[number..].iter().map(|later| later.key.history().max(later.key.max_distance()));
                let delay = spans.fold(0, i64::saturating_add);
                // The left side of a later step is no block, and the reply of an absence causes no result.
                let is_cause = |is_left| if is_left { number == 0 } else { step.key.kind != OperatorKind::Absence };
                for (is_left, source) in step.key.sides().filter(|(is_left, _)| is_cause(*is_left)) {
                    let sets = steps[number..].iter().map(|later| later.stream_set).collect();
                    let bounds = step.key.bounds_of(is_left).into();
                    let block = PublishingBlock { published: published.clone(), sets, delay, bounds };
                    all.by_source.entry(source).or_default().insert(block);
                    if let Some(stream) = last_stream(population, source) {
                        all.by_stream.entry(stream.into()).or_default().insert((published.clone(), delay));
                    }
                }
            }
        }
        all
    }
}

fn unpublished_subject(stream: &str) -> u64 {
    !stream_subject(stream)
}

impl State {
    /// Records the derived streams that may lack a result of a late document.
    pub(crate) fn record_unpublished(&mut self, population: &Population, arrived: &ArrivedDocument<'_>) {
        let Some(late) = arrived.lateness.as_ref().filter(|_| population.publishes() && population.has_deadlines())
        else {
            return;
        };
        if self.publishers.version != Some(population.version()) {
            self.publishers = Publishers::new(population);
        }
        let (from, version, mut open) = (arrived.time, arrived.version, Vec::new());
        for run in arrived.witnesses.chunk_by(|a, b| a.source == b.source) {
            for block in self.publishers.by_source.get(&run[0].source).into_iter().flatten() {
                if block.sets.iter().any(|set| late.sets.contains(set))
                    && run.iter().any(|witness| block.may_accept(witness))
                {
                    open.push((&block.published, from.saturating_add(block.delay)));
                }
            }
        }
        let mut latest = BTreeMap::new();
        while let Some((stream, to)) = open.pop() {
            if latest.get(stream) < Some(&to) {
                latest.insert(stream, to);
                let further = self.publishers.by_stream.get(stream).into_iter().flatten();
                open.extend(further.map(|(published, delay)| (published, to.saturating_add(*delay))));
            }
        }
        for (stream, to) in latest {
            let Some(history) = self.reader_histories.longest(population, stream) else { continue };
            let (subject, until) = (unpublished_subject(stream), to.saturating_add(history));
            let loss = PossibleLoss { subject, from, to, until, is_state_limit: false, version };
            self.possible_losses.insert_within(loss, MAX_PRECISE_LOSSES / 16);
        }
    }

    /// Whether a block behind `source` reads a derived stream that may lack a document within `times`.
    pub(crate) fn may_lack_derived(
        &self,
        population: &Population,
        source: SourceId,
        times: &RangeInclusive<i64>,
    ) -> bool {
        let is_lacking =
            |stream: &Arc<str>| self.possible_losses.find(unpublished_subject(stream), times.clone()).is_some();
        !self.possible_losses.is_empty() && streams_of(population, [source]).iter().flatten().any(is_lacking)
    }

    /// Whether a missing derived document may have changed the total or the quiet period of a notification at `time`.
    #[inline]
    pub(crate) fn has_missed_derived(&self, population: &Population, subscription: &Subscription, time: i64) -> bool {
        if self.possible_losses.is_empty() {
            return false;
        }
        let last = &population.queries()[subscription.last_step()].key;
        let times = time.saturating_sub(population.history_of(subscription))..=time;
        last.is_affected_by_late_documents()
            && last.sides().any(|(_, source)| self.may_lack_derived(population, source, &times))
    }
}
