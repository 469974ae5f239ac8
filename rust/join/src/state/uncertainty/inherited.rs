//! Passes the uncertainty of a derived document on to the pairs, absences and totals that use the document.
//!
//! The marks are stored as possible losses (`possible_losses.rs`), so they are saved and expire in the same way. A
//! subject is a hash of the uncertainty and of a *carrier*: the document, or a key of a total that counts it.
//!
//! A notification that such a document suppresses cannot be marked, so the publishing subscription gets a warning.

use super::possible_losses::{MAX_PRECISE_LOSSES, PossibleLoss, stream_subject, value_subject};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::population::Population;
use crate::plan::streams::flows::{last_stream, streams_of};
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::groupings::block_bounds;
use crate::state::State;
use crate::state::results::query_result::{QueryResult, Uncertainty};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Beyond this number of possible losses, the carrier is the whole stream. More results are then marked, never fewer.
const MAX_PRECISE_MARKS: usize = MAX_PRECISE_LOSSES / 8;
/// A subject that is stored as long as any mark is, so that results usually need no look-up of their own.
const ANY_MARK: u64 = 1;
/// The carrier of a total hashes at least this many bounds. Saved states contain that hash.
const MIN_HASHED_BOUNDS: usize = 3;
/// A result that inherits several uncertainties gets the first.
const PRECEDENCE: [Uncertainty; 4] =
    [Uncertainty::UnreadInput, Uncertainty::UnreadableValue, Uncertainty::Tie, Uncertainty::BeforeStart];

fn mark_subject(carrier: u64, uncertainty: Uncertainty) -> u64 {
    xxh3_64_with_seed(uncertainty.name().as_bytes(), carrier)
}

pub(crate) fn document_carrier(stream: &str, id: &str) -> u64 {
    xxh3_64_with_seed(id.as_bytes(), stream_subject(stream))
}

/// The carrier for one verbatim key of the totals that have this series, and these bounds in their block.
pub(crate) fn total_carrier(series: &StableName, key: &str, bounds: &BlockBounds) -> u64 {
    (0..bounds.as_slice().len().max(MIN_HASHED_BOUNDS))
        .map(|number| bounds.get(number))
        .fold(value_subject(series, key.as_bytes()), |hash, bound| xxh3_64_with_seed(&bound.to_le_bytes(), hash))
}

/// Caches the longest [`Population::history_of`] among the readers of each named stream, and
/// [`Population::suppressing_streams`].
#[derive(Debug, Default)]
pub(crate) struct ReaderHistories {
    version: Option<u64>,
    by_stream: BTreeMap<Arc<str>, i64>,
    suppressing: BTreeSet<Arc<str>>,
}

impl ReaderHistories {
    /// Returns `None` if no subscription names the stream.
    pub(super) fn longest(&mut self, population: &Population, stream: &str) -> Option<i64> {
        self.sync_with(population);
        self.by_stream.get(stream).copied()
    }

    fn sync_with(&mut self, population: &Population) {
        if self.version != Some(population.version()) {
            self.version = Some(population.version());
            self.suppressing = population.suppressing_streams();
            self.by_stream.clear();
            for (_, subscription) in population.subscriptions().iter() {
                let sources = population.queries()[subscription.last_step()].key.sides().map(|(_, source)| source);
                for name in streams_of(population, sources).into_iter().flatten() {
                    let longest = self.by_stream.entry(name).or_default();
                    *longest = population.history_of(subscription).max(*longest);
                }
            }
        }
    }
}

impl State {
    /// Whether a document of a derived stream can suppress a notification.
    #[cold]
    pub(crate) fn can_suppress(&mut self, population: &Population, stream: &str) -> bool {
        self.reader_histories.sync_with(population);
        self.reader_histories.suppressing.contains(stream)
    }

    /// Marks a carrier of the derived document with this stream and timestamp, for as long as a result can use it.
    #[cold]
    pub(crate) fn record_uncertain(
        &mut self,
        population: &Population,
        stream: &str,
        time: i64,
        carrier: u64,
        uncertainty: Uncertainty,
    ) {
        let Some(history) = self.reader_histories.longest(population, stream) else { return };
        let carrier = if self.possible_losses.len() < MAX_PRECISE_MARKS { carrier } else { stream_subject(stream) };
        let (subject, until) = (mark_subject(carrier, uncertainty), time.saturating_add(history));
        let mark = PossibleLoss { subject, from: time, to: time, until, is_state_limit: false, version: u64::MAX };
        self.possible_losses.insert_within(mark, MAX_PRECISE_MARKS);
        self.possible_losses.insert(PossibleLoss { subject: ANY_MARK, from: i64::MIN, ..mark });
    }

    /// Gives each result that has no uncertainty of its own that of its derived documents.
    pub(crate) fn with_inherited_uncertainty<'r>(
        &self,
        population: &Population,
        results: &'r [QueryResult],
    ) -> Cow<'r, [QueryResult]> {
        let mut marked = Cow::Borrowed(results);
        if self.possible_losses.is_empty() || self.possible_losses.find(ANY_MARK, i64::MIN..=i64::MAX).is_none() {
            return marked;
        }
        let mut names = StableNames::new(population);
        for (position, result) in results.iter().enumerate().filter(|(_, result)| result.uncertainty.is_none()) {
            if let Some(uncertainty) = self.inherited_by(population, &mut names, result) {
                marked.to_mut()[position].uncertainty = Some(uncertainty);
            }
        }
        marked
    }

    fn inherited_by(
        &self,
        population: &Population,
        names: &mut StableNames<'_>,
        result: &QueryResult,
    ) -> Option<Uncertainty> {
        let query = &population.queries()[result.query];
        if let Some((crossing, total)) = result.crossing.as_deref().zip(query.key.total.as_deref()) {
            let stream = last_stream(population, query.key.right)?;
            let carrier = total_carrier(&names.series(total), &crossing.key, &block_bounds(population, query));
            let times = result.time().saturating_sub(query.key.history())..=result.time();
            return PRECEDENCE.into_iter().find(|uncertainty| self.is_marked(stream, carrier, *uncertainty, &times));
        }
        PRECEDENCE.into_iter().find(|uncertainty| {
            result.documents.iter().any(|document| {
                let Some(stream) = document.stream.as_deref() else { return false };
                let times = document.time..=document.time;
                self.is_marked(stream, document_carrier(stream, &document.id), *uncertainty, &times)
            })
        })
    }

    fn is_marked(&self, stream: &str, carrier: u64, uncertainty: Uncertainty, times: &RangeInclusive<i64>) -> bool {
        [carrier, stream_subject(stream)]
            .into_iter()
            .any(|carrier| self.possible_losses.find(mark_subject(carrier, uncertainty), times.clone()).is_some())
    }
}
