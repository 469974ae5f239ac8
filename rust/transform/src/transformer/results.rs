//! The outcome of transforming a document, and its expansion from plans to subscriptions.

use crate::error::TransformError;
use crate::segment::{PlanId, Segment, Subscription, SubscriptionNumber};
use sardonyx_index::population::{SnapshotSegment, Tombstones};

/// The output of one plan, which all its subscriptions share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanResult {
    pub plan: PlanId,
    /// The serialised XML.
    pub text: String,
    /// Whether the query has no result on the document. Only subscriptions with `notify_empty` then receive `text`.
    pub is_empty: bool,
}

/// The results and errors of one segment's plans on one document.
///
/// They are stored once for each plan. [`Self::recipients`] and [`Self::failed`] expand them to subscriptions, and must
/// be given the segment that produced them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transformed {
    /// Sorted by plan id.
    pub results: Vec<PlanResult>,
    pub failures: Vec<(PlanId, TransformError)>,
    /// Whether the document violates the DTD, so that the plan ids refer to [`Segment::without_schema`].
    pub(super) violates_schema: bool,
}

impl Transformed {
    /// Lists the subscriptions to notify, each with the index of its result in [`Self::results`].
    pub fn recipients<'p>(
        &'p self,
        entry: &'p SnapshotSegment<Segment>,
        stream: Option<&'p str>,
    ) -> impl Iterator<Item = (SubscriptionNumber, usize)> + 'p {
        self.results.iter().enumerate().flat_map(move |(index, result)| {
            live_subscriptions(self.segment(entry), &entry.removed, result.plan, stream)
                .filter(|id| !result.is_empty || entry.segment.subscription(*id).notify_empty)
                .map(move |id| (id, index))
        })
    }

    /// Lists the subscriptions whose plans failed, each with its error.
    pub fn failed<'p>(
        &'p self,
        entry: &'p SnapshotSegment<Segment>,
        stream: Option<&'p str>,
    ) -> impl Iterator<Item = (&'p Subscription, &'p TransformError)> + 'p {
        self.failures.iter().flat_map(move |(plan, error)| {
            let ids = live_subscriptions(self.segment(entry), &entry.removed, *plan, stream);
            ids.map(move |id| (entry.segment.subscription(id), error))
        })
    }

    /// Returns the segment to which the plan ids refer.
    fn segment<'p>(&self, entry: &'p SnapshotSegment<Segment>) -> &'p Segment {
        if self.violates_schema && relies_on_schema(entry) { entry.segment.without_schema() } else { &entry.segment }
    }
}

pub(super) fn relies_on_schema(entry: &SnapshotSegment<Segment>) -> bool {
    entry.segment.operators().assumed_schema().is_some()
}

/// Lists the subscriptions of a plan that have not been removed, and that read the named stream of documents.
pub(super) fn live_subscriptions<'p>(
    segment: &'p Segment,
    removed: &'p Tombstones,
    plan: PlanId,
    stream: Option<&'p str>,
) -> impl Iterator<Item = SubscriptionNumber> + 'p {
    let subscriptions = segment.plan(plan).subscriptions.iter().copied();
    subscriptions.filter(move |id| {
        !removed.contains(*id) && (!segment.has_named_stream || segment.subscription(*id).reads(stream))
    })
}
