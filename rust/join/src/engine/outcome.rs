//! What a batch leads to: notifications, derived documents, refusals and warnings.

use super::results::Notification;
use crate::state::StateFull;
use crate::state::admission::Lateness;
use crate::state::found::{Failure, Uncertainty};
use crate::time::{duration, written};
use std::sync::Arc;

/// A result that is a document of a derived stream.
#[derive(Clone, Debug)]
pub struct Derived {
    /// The stream.
    pub stream: Arc<str>,
    /// Its id: that of the notification.
    pub id: String,
    /// Its timestamp.
    pub time: i64,
    /// Its text.
    pub text: Arc<str>,
    /// Whether it is the first that a document or a timer has led to. Those up to the next first share one budget.
    pub is_first: bool,
    /// Why its notification may be false.
    pub uncertainty: Option<Uncertainty>,
}

/// Which joins miss a late document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LateScope {
    /// All joins for which it has a witness.
    AllJoins,
    /// Those that also read a stream which is further ahead.
    SomeJoins,
    /// The document is in time, but a result that it has led to is late for the readers of a derived stream.
    DerivedStream,
}

impl LateScope {
    fn consequence(self) -> &'static str {
        match self {
            LateScope::AllJoins => "the document is late and joins nothing",
            LateScope::SomeJoins => "the document is late for the joins that also read a stream which is further ahead",
            LateScope::DerivedStream => "a result of the document is late for the joins that read its derived stream",
        }
    }
}

impl Refusal {
    /// The refusal of a late document, which may be a derived document.
    pub(crate) fn late(time: i64, lateness: &Lateness, is_derived: bool) -> Refusal {
        let own = if lateness.is_for_all { LateScope::AllJoins } else { LateScope::SomeJoins };
        let scope = if is_derived { LateScope::DerivedStream } else { own };
        Refusal::Late { time, watermark: lateness.watermark, scope }
    }
}

/// Something that the user should know, although the answers follow the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// The document with this id has the stream, id and timestamp of an earlier document, but other content.
    Conflict(Arc<str>),
    /// The document with this id is in time, but other streams are further ahead, and the runner has no clock.
    Lagging(Arc<str>),
    /// Equal timestamps have prevented a pair of the subscription with this id, or decided a step of its chain.
    Tie(Arc<str>),
    /// A possible reply has come after an advance had reported its absence to the subscription with this id.
    BelatedReply(Arc<str>),
    /// The `WHERE` of the subscription with this id has read a date or a time as a number.
    DateAsNumber(Arc<str>),
    /// A document has a value that the `WHERE` of the subscription with this id cannot convert.
    UnreadableValue(Arc<str>),
    /// From the document with this id on, the state is too full to keep the replies that mark absences as ties.
    NearlyFull(Arc<str>),
}

/// Why a document was not heard.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    /// It is late.
    #[error(
        "the timestamp {} is before the watermark {}: {}. If it repeats an earlier document, nothing is lost; \
         otherwise raise JoinSettings.lateness",
        written(*time), written(*watermark), scope.consequence()
    )]
    Late {
        /// Its timestamp.
        time: i64,
        /// The watermark.
        watermark: i64,
        /// Which joins miss what.
        scope: LateScope,
    },
    /// Its timestamp is too far ahead of its arrival.
    #[error(
        "the timestamp {} is more than {} ahead of the document's arrival at {}: it joins nothing. The limit \
         is JoinSettings.ahead, or ahead_by_stream for single streams",
        written(*time), duration(*limit_us), written(*arrival)
    )]
    Ahead {
        /// Its timestamp.
        time: i64,
        /// Its arrival.
        arrival: i64,
        /// The limit of its stream.
        limit_us: i64,
    },
    /// Its timestamp is none of [`MOMENTS`](crate::time::MOMENTS).
    #[error("the timestamp {} is not of the years 1 to 9999: the document joins nothing", written(*.0))]
    NoMoment(i64),
    /// The state is full.
    #[error(transparent)]
    Full(#[from] StateFull),
}

/// What a batch led to.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The notifications, each with the number of the document that completed it.
    pub notifications: Vec<(u32, Notification)>,
    /// Documents of derived streams.
    pub derived: Vec<(u32, Derived)>,
    /// Documents that were not heard.
    pub refused: Vec<(u32, Refusal)>,
    /// Subscriptions that failed.
    pub failures: Vec<Failure>,
    /// What the user should know.
    pub warnings: Vec<Warning>,
    /// Documents that have been seen before.
    pub repetitions: u64,
    /// Pairs and results that were counted only.
    pub pairs: u64,
    /// The latter.
    pub count: u64,
}

impl Outcome {
    /// Adds what the next batch led to.
    #[inline]
    pub fn add(&mut self, mut next: Outcome) {
        fn append<T>(all: &mut Vec<T>, more: &mut Vec<T>) {
            if !more.is_empty() {
                all.append(more);
            }
        }
        append(&mut self.notifications, &mut next.notifications);
        append(&mut self.derived, &mut next.derived);
        append(&mut self.refused, &mut next.refused);
        append(&mut self.failures, &mut next.failures);
        append(&mut self.warnings, &mut next.warnings);
        self.repetitions += next.repetitions;
        self.pairs += next.pairs;
        self.count += next.count;
    }
}
