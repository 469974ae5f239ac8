//! The output of a batch or an advance: notifications, derived documents, dead letters and warnings.

use crate::state::StateFull;
use crate::state::admission::Lateness;
use crate::state::lineage::Sources;
use crate::state::results::failure::Failure;
use crate::state::results::notification::Notification;
use crate::state::results::query_result::Uncertainty;
use crate::time::forms::Ambiguity;
use crate::time::{format_duration, format_timestamp};
use std::sync::Arc;

/// A result that a subscription with `PUBLISH` has turned into a document.
#[derive(Clone, Debug)]
pub struct DerivedDocument {
    pub stream: Arc<str>,
    /// The notification id, in hexadecimal.
    pub id: String,
    pub time: i64,
    pub text: Arc<str>,
    /// Whether this is the first derived document of its document or timer. All up to the next first share one budget.
    pub is_first: bool,
    pub(super) uncertainty: Option<Uncertainty>,
    pub(super) sources: Sources,
}

/// Which joins miss a late document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LateScope {
    /// All joins for which the document has a witness.
    AllJoins,
    /// The joins that also read a stream which is further ahead.
    SomeJoins,
    /// The document is in time, but a result that it has led to is late for the readers of a derived stream.
    DerivedStream,
}

impl LateScope {
    fn consequence(self) -> &'static str {
        match self {
            LateScope::AllJoins => {
                "the document is late and joins nothing, except as the reply to a deadline that is still open"
            }
            LateScope::SomeJoins => "the document is late for the joins that also read a stream which is further ahead",
            LateScope::DerivedStream => "a result of the document is late for the joins that read its derived stream",
        }
    }
}

impl Refusal {
    pub(crate) fn late(time: i64, lateness: &Lateness, is_derived: bool) -> Refusal {
        let direct_scope = if lateness.is_for_all { LateScope::AllJoins } else { LateScope::SomeJoins };
        let scope = if is_derived { LateScope::DerivedStream } else { direct_scope };
        Refusal::Late { time, watermark: lateness.watermark, scope }
    }
}

/// Something that the user should know, although the answers follow the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// Equal timestamps have prevented a pair of the subscription with this id, or decided a step of its chain.
    Tie(Arc<str>),
    /// The work of the subscription with this id grows with the documents of a hot key.
    HotKey(Arc<str>),
    /// A possible reply has come after an advance had reported its absence to the subscription with this id.
    BelatedReply(Arc<str>),
    /// A document has a value that the `WHERE` of the subscription with this id cannot convert.
    UnreadableValue(Arc<str>),
    /// The subscription with this id has published an uncertain result, which may suppress another join's notification.
    UncertainResult(Arc<str>),
    /// From the document with this id on, the state is too full to keep the replies that mark absences as ties.
    NearlyFull(Arc<str>),
    /// The `sx:mentions` of the subscription with this id has read a name that only a whole text can equal.
    UnfindableName(Arc<str>),
}

/// Why joins refused a document. The message becomes a dead letter. A `Failure`, in contrast, affects one subscription.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "the timestamp {} is before the watermark {}: {}. If it repeats an earlier document, nothing is lost; \
         otherwise raise JoinSettings.lateness",
        format_timestamp(*time), format_timestamp(*watermark), scope.consequence()
    )]
    Late { time: i64, watermark: i64, scope: LateScope },
    #[error(
        "the timestamp {} is more than {} ahead of the document's arrival at {}: it joins nothing. The limit \
         is JoinSettings.ahead, or ahead_by_stream for single streams",
        format_timestamp(*time), format_duration(*limit_us), format_timestamp(*arrival)
    )]
    Ahead { time: i64, arrival: i64, limit_us: i64 },
    #[error("the timestamp {} is not of the years 1 to 9999: the document joins nothing", format_timestamp(*.0))]
    OutOfRange(i64),
    #[error("{}", ambiguity.message(*time))]
    Ambiguous { time: i64, ambiguity: Ambiguity },
    #[error(
        "an earlier document has the same stream, id and timestamp, but other join keys: the document joins nothing. \
         Give each document an id of its own, or run the stream's joins on the driver"
    )]
    Revision,
    #[error(transparent)]
    Full(#[from] StateFull),
}

/// A refusal, with the document that its dead letter names.
#[derive(Clone, Debug)]
pub struct RefusedDocument {
    /// The position of the document in its batch.
    pub number: u32,
    pub reason: Refusal,
    /// If a timer's result was refused, the document of that timer.
    pub document_id: Option<Arc<str>>,
}

impl RefusedDocument {
    pub(crate) fn new(number: u32, reason: Refusal) -> RefusedDocument {
        RefusedDocument { number, reason, document_id: None }
    }
}

/// Everything that the engine returns to the runner. The `u32` in each pair is the number, within the batch, of the
/// document that caused the entry.
#[derive(Debug, Default)]
pub struct Outcome {
    pub notifications: Vec<(u32, Notification)>,
    pub derived: Vec<(u32, DerivedDocument)>,
    pub refused: Vec<RefusedDocument>,
    pub failures: Vec<Failure>,
    pub warnings: Vec<Warning>,
    /// The number of duplicates that were skipped.
    pub repetitions: u64,
    /// With `counts_only`, the pairs whose results were counted in bulk.
    pub pairs: u64,
    /// With `counts_only`, the number of results.
    pub count: u64,
}

impl Outcome {
    /// Makes the dead letters name the document of their timer, and not the document that has moved the time.
    #[inline]
    pub(super) fn attribute_to_timer(&mut self, number: u32, document_id: Option<&Arc<str>>, due: i64) {
        for failure in &mut self.failures {
            failure.document_id = failure.document_id.take().or(document_id.cloned());
            (failure.number, failure.due) = (number, Some(due));
        }
        for refused in &mut self.refused {
            refused.document_id = document_id.cloned();
        }
    }

    /// Appends a later outcome.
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
