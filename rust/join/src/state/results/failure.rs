//! Failures of single subscriptions, which the runner turns into dead letters. Other subscriptions still get the
//! document.

use super::query_result::{QueryResult, notification_id};
use crate::plan::budget::ExceededLimit;
use sardonyx_transform::error::TransformError;
use std::fmt::Debug;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

#[derive(Clone, Debug, thiserror::Error)]
pub enum FailureReason {
    /// The constructor after `SELECT` raised an error.
    #[error(transparent)]
    Constructor(#[from] TransformError),
    /// The budget excluded the subscription.
    #[error(transparent)]
    Excess(#[from] ExceededLimit),
    /// A deadline has passed, but a limit may have hidden a partner.
    #[error(
        "the subscription is undecided at its deadline, and reports nothing for this document: it or a possible \
         partner met a limit ({}); raise that limit", .0.setting()
    )]
    Undecided(ExceededLimit),
    /// A total has crossed its threshold, but a limit may have hidden a document of its window.
    #[error(
        "the total that this document takes past its threshold may be incomplete, because a document in its window met \
         a limit ({}); raise that limit", .0.setting()
    )]
    Incomplete(ExceededLimit),
    /// A value cannot be added to a sum.
    #[error(transparent)]
    Summand(TransformError),
    /// A dynamic error has made the awaited block of an absence unknown.
    #[error(
        "the join cannot read a value of this possible partner: {0}. The absences that the document could have \
         prevented are marked as uncertain; if such values are expected, test them with `castable as`"
    )]
    UnreadableInBlock(Arc<str>),
    /// A dynamic error has made the `WHERE` of an absence unknown for a possible partner.
    #[error(
        "WHERE cannot compare this possible partner with {left:?}: {error}. The absence is marked as uncertain; if \
         such values are expected, test them with `castable as`"
    )]
    UnreadableInWhere {
        /// The id of the request.
        left: Arc<str>,
        error: Arc<str>,
    },
    /// A document and a possible partner are of one day, and one of them has no time of day.
    #[error(
        "this document has a possible partner on the same day, but one of the two states only the date. The join cannot \
         tell whether they are within its window, so it makes no pair, and marks an open absence as uncertain. Give both \
         a time of day, or read only the dates of both, as the timestamp substring(PATH, 1, 10) does"
    )]
    DateBesideTime,
}

/// The result, deadline or document that a failure is about. Buckets need this to report each failure once.
#[derive(Clone, Debug)]
pub(crate) struct FailureSubject {
    /// Equal in every bucket and batch that finds the same failure. For a result, this is its notification id.
    pub(crate) id: [u8; 16],
    /// The failure is withdrawn if one of these documents turns out to be a duplicate.
    pub(crate) documents: Box<[Arc<str>]>,
}

/// The failure of one subscription on one document or timer.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The position of the document in its batch.
    pub number: u32,
    pub subscription_id: Arc<str>,
    pub error: FailureReason,
    /// The document to blame, if `number` does not identify it, as for a timer.
    pub document_id: Option<Arc<str>>,
    /// The due time, if a timer failed.
    pub(crate) due: Option<i64>,
    pub(crate) subject: Option<FailureSubject>,
}

impl Failure {
    /// Records the result that has failed. The failure of a total is attributed to its last document.
    pub(crate) fn of_result(self, result: &QueryResult) -> Failure {
        let last = result.crossing.as_ref().and_then(|crossing| crossing.documents.last());
        let subject = FailureSubject {
            id: notification_id(&self.subscription_id, result),
            documents: result.documents.iter().map(|document| document.id.clone()).collect(),
        };
        Failure { document_id: last.map(|document| document.id.clone()), subject: Some(subject), ..self }
    }

    /// If a result cannot be built, blames its last document, which its notification would have named.
    pub(crate) fn attribute_to_last_document(&mut self) {
        if let (FailureReason::Constructor(_), Some(subject)) = (&self.error, &self.subject) {
            self.document_id = subject.documents.last().cloned();
        }
    }

    /// Records the document whose values cannot be read. It may be a derived document.
    pub(crate) fn of_document(self, id: &Arc<str>) -> Failure {
        self.with_subject(id, Box::new([id.clone()]))
    }

    /// Records the deadline that has failed. `request` is a result with only the left side.
    pub(crate) fn of_deadline(self, request: &QueryResult, due: i64) -> Failure {
        let roots: Vec<u32> = request.documents.iter().map(|document| document.root).collect();
        let identity = (notification_id("", request), roots, due, self.document_id.clone(), self.error.to_string());
        self.with_subject(identity, Box::default())
    }

    fn with_subject(self, identity: impl Debug, documents: Box<[Arc<str>]>) -> Failure {
        let id = xxh3_128(format!("{:?} {identity:?}", self.subscription_id).as_bytes()).to_le_bytes();
        Failure { subject: Some(FailureSubject { id, documents }), ..self }
    }

    pub(crate) fn new(number: u32, subscription_id: Arc<str>, error: FailureReason) -> Failure {
        Failure { number, subscription_id, error, document_id: None, due: None, subject: None }
    }
}
