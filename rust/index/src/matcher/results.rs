//! The result of matching one document, which is the same type for all matchers.
//!
//! Matchers decide rows without regard to tombstones and streams. Both are applied here, when subscriptions are added
//! to the result.

use super::postponed::VerdictSink;
use crate::Snapshot;
use crate::segment::ANY_STREAM;
use sardonyx_query::eval::EvaluateError;
use smallvec::SmallVec;
use std::ops::Range;

/// A subscription that could not be decided for a document, for example because the budget ran out.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The position of the segment in the snapshot.
    pub segment: usize,
    pub subscription: u32,
    pub error: EvaluateError,
}

/// The subscriptions that a document satisfies, as ranges of subscription numbers in the segments of one snapshot.
///
/// Each subscription occurs at most once. The order follows the layout of the index, and has no meaning.
#[derive(Clone, Debug, Default)]
pub struct Matches {
    /// Pairs of a segment's position and its satisfied subscriptions. A segment may occur several times, but never
    /// without subscriptions.
    pub segments: SmallVec<(u32, Vec<Range<u32>>), 1>,
    pub failures: Vec<Failure>,
}

impl Matches {
    /// The number of satisfied subscriptions.
    pub fn len(&self) -> usize {
        self.segments.iter().flat_map(|(_, ranges)| ranges).map(|range| range.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Yields the segment position and the number of each satisfied subscription.
    pub fn iter(&self) -> impl Iterator<Item = (u32, u32)> + '_ {
        self.segments.iter().flat_map(|(segment, ranges)| {
            ranges.iter().cloned().flatten().map(move |subscription| (*segment, subscription))
        })
    }

    /// Counts the undecided subscriptions as satisfied, for callers that must not miss a match.
    pub fn with_failures(mut self) -> Matches {
        for Failure { segment, subscription, .. } in self.failures.drain(..) {
            let single = subscription..subscription + 1;
            self.segments.push((segment as u32, vec![single]));
        }
        self
    }

    /// Adds satisfied subscriptions of a segment, except those that were removed or read another stream.
    pub(super) fn add(
        &mut self,
        snapshot: &Snapshot,
        segment: usize,
        stream: Option<&str>,
        mut satisfied: Vec<Range<u32>>,
    ) {
        let entry = &snapshot.segments[segment];
        let all_streams = entry.segment.streams().is_empty();
        if entry.removed.count() > 0 || !all_streams {
            let stream_number = stream.and_then(|name| entry.segment.stream_number(name)).unwrap_or(ANY_STREAM);
            let unfiltered = std::mem::take(&mut satisfied);
            for subscriptions in unfiltered {
                entry.segment.visit_readers(subscriptions, stream_number, |subscription| {
                    if !entry.removed.contains(subscription) {
                        append(&mut satisfied, subscription..subscription + 1);
                    }
                });
            }
        }
        if !satisfied.is_empty() {
            self.segments.push((segment as u32, satisfied));
        }
    }
}

impl VerdictSink for Matches {
    /// Whether any of the subscriptions is live and reads the stream.
    fn is_needed(
        &mut self,
        snapshot: &Snapshot,
        segment: usize,
        stream: Option<&str>,
        subscriptions: Range<u32>,
    ) -> bool {
        let mut live = Matches::default();
        live.add(snapshot, segment, stream, vec![subscriptions]);
        !live.is_empty()
    }

    fn report_match(&mut self, snapshot: &Snapshot, segment: usize, stream: Option<&str>, subscriptions: Range<u32>) {
        self.add(snapshot, segment, stream, vec![subscriptions]);
    }

    /// Adds a failure for each live subscription of a row that reads the stream.
    fn report_failure(
        &mut self,
        snapshot: &Snapshot,
        segment: usize,
        stream: Option<&str>,
        subscriptions: Range<u32>,
        error: &EvaluateError,
    ) {
        let mut live = Matches::default();
        live.add(snapshot, segment, stream, vec![subscriptions]);
        self.failures.extend(live.iter().map(|(_, subscription)| Failure { segment, subscription, error: *error }));
    }
}

/// Appends a range, merging it with the last range if they are adjacent.
#[inline]
pub(super) fn append(ranges: &mut Vec<Range<u32>>, next: Range<u32>) {
    match ranges.last_mut() {
        Some(last) if last.end == next.start => last.end = next.end,
        _ => ranges.push(next),
    }
}
