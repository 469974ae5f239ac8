//! The merge policy, which balances few segments for matching against few repeated merges for registration.
//!
//! Segments are merged by size, as in a log-structured merge tree (O'Neil et al., Acta Informatica 33, 1996, section
//! 2). A segment is merged with all newer ones once they reach a quarter of its size. Compared with a half, a quarter
//! takes hardly more merges and leaves fewer segments. The registering thread does the merges that are about as large
//! as its registration, and a background thread does the others.

use super::PopulationSegment;
use super::snapshot::SnapshotSegment;

/// Beyond this count, the newest segments are merged whatever their sizes, since a match walks the document once for
/// each segment. At this count, a large registration waits for a running background merge.
///
/// Waiting only at twice the count was rejected. Registration became hardly faster, because the merges are only
/// deferred, and concurrent matching ran at half the speed.
const MAX_SEGMENTS: usize = 6;
/// A segment is merged with the newer ones if it is at most this many times as large as their sum.
const SIZE_RATIO: usize = 4;
/// The registering thread merges up to this multiple of the subscriptions that it adds, clamped to between one and
/// `MAX_MILLISECONDS` milliseconds of work. The background thread yields to matching, so small segments left to it
/// would pile up, slow every match, and finally block registration.
const FOREGROUND_FACTOR: usize = 4;
const MAX_MILLISECONDS: usize = 40;

/// Whether a registration of `count` subscriptions has to wait for the background thread, which is merging `merging` of
/// the `segments`. Small registrations merge their segments among themselves, so they wait only if those pile up.
pub(super) fn must_wait<S: PopulationSegment>(count: usize, segments: usize, merging: usize) -> bool {
    let is_small = count <= S::MERGED_IN_A_MILLISECOND;
    segments.saturating_sub(if is_small { merging } else { 0 }) >= MAX_SEGMENTS
}

/// The first segment to merge at the end of a registration that has added the segments `postponed`. These segments count
/// as one new segment. The merge includes the older segments that are then due and not much larger.
pub(super) fn postponed_merge<S: PopulationSegment>(
    entries: &[SnapshotSegment<S>],
    postponed: &[u64],
) -> Option<usize> {
    let first = entries.iter().position(|entry| postponed.contains(&entry.segment.number()))?;
    let mut live_counts: Vec<usize> = entries.iter().map(|entry| entry.live_count() as usize).collect();
    let added: usize = live_counts.drain(first..).sum();
    live_counts.push(added);
    due_merge(&live_counts, added.saturating_mul(FOREGROUND_FACTOR)).or((first + 1 < entries.len()).then_some(first))
}

/// The first of the trailing segments that the registering thread should merge now, if any.
pub(super) fn foreground_merge<S: PopulationSegment>(live_counts: &[usize]) -> Option<usize> {
    let max_subscriptions = live_counts
        .last()?
        .saturating_mul(FOREGROUND_FACTOR)
        .clamp(S::MERGED_IN_A_MILLISECOND, MAX_MILLISECONDS * S::MERGED_IN_A_MILLISECOND);
    due_merge(live_counts, max_subscriptions)
}

/// The range of segments that the background thread should merge next, if any.
pub(super) fn background_merge<S: PopulationSegment>(entries: &[SnapshotSegment<S>]) -> Option<std::ops::Range<usize>> {
    let live_counts: Vec<usize> = entries.iter().map(|entry| entry.live_count() as usize).collect();
    if let Some(from) = due_merge(&live_counts, usize::MAX) {
        return Some(from..live_counts.len());
    }
    // Rewrite a large segment on its own if most of its subscriptions were removed.
    let wasteful = |entry: &SnapshotSegment<S>| {
        entry.removed.count() as usize > S::MERGED_IN_A_MILLISECOND && entry.removed.count() > entry.live_count()
    };
    entries.iter().position(wasteful).map(|at| at..at + 1)
}

/// The start of the longest suffix that the policy would merge within `max_subscriptions`, if it has at least two
/// segments.
fn due_merge(live_counts: &[usize], max_subscriptions: usize) -> Option<usize> {
    let mut from = live_counts.len().checked_sub(1)?;
    let mut sum = live_counts[from];
    while from > 0
        && (live_counts[from - 1] <= SIZE_RATIO * sum || from >= MAX_SEGMENTS)
        && live_counts[from - 1].saturating_add(sum) <= max_subscriptions
    {
        from -= 1;
        sum += live_counts[from];
    }
    (from + 1 < live_counts.len()).then_some(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_of_like_size_are_merged() {
        assert_eq!(foreground_merge::<crate::Segment>(&[]), None);
        assert_eq!(foreground_merge::<crate::Segment>(&[1]), None);
        assert_eq!(foreground_merge::<crate::Segment>(&[1, 1]), Some(0));
        assert_eq!(foreground_merge::<crate::Segment>(&[100, 3, 2, 1]), Some(1));
        assert_eq!(foreground_merge::<crate::Segment>(&[100, 4, 1]), Some(1));
        assert_eq!(foreground_merge::<crate::Segment>(&[100, 5, 1]), None);
    }

    #[test]
    fn large_merges_are_not_done_at_once() {
        assert_eq!(foreground_merge::<crate::Segment>(&[4000, 1000]), None);
        assert_eq!(due_merge(&[4000, 1000], usize::MAX), Some(0));
        assert_eq!(foreground_merge::<crate::Segment>(&[20_000, 2000, 1000]), Some(1));
        assert_eq!(foreground_merge::<crate::Segment>(&[50_000, 50_000]), None);
        assert_eq!(foreground_merge::<crate::Segment>(&[5000, 400, 300, 200]), Some(1));
    }

    #[test]
    fn only_large_registrations_wait_for_a_long_merge() {
        assert!(must_wait::<crate::Segment>(250_000, MAX_SEGMENTS, MAX_SEGMENTS - 1));
        assert!(!must_wait::<crate::Segment>(250_000, MAX_SEGMENTS - 1, 2));
        assert!(!must_wait::<crate::Segment>(1, 40, 39));
        assert!(must_wait::<crate::Segment>(1, 2 + MAX_SEGMENTS, 2));
    }

    #[test]
    fn there_are_never_many() {
        let falling: Vec<usize> = (0..=MAX_SEGMENTS as u32).rev().map(|power| 10 * 5usize.pow(power)).collect();
        assert_eq!(due_merge(&falling, usize::MAX), Some(MAX_SEGMENTS - 1));
        assert_eq!(due_merge(&falling[1..], usize::MAX), None);
    }

    #[test]
    fn each_subscription_is_merged_rarely() {
        let (mut live_counts, mut merged) = (Vec::new(), 0);
        for _ in 0..100_000 {
            live_counts.push(1);
            if let Some(from) = due_merge(&live_counts, usize::MAX) {
                let sum = live_counts.drain(from..).sum();
                merged += sum;
                live_counts.push(sum);
            }
            assert!(live_counts.len() <= MAX_SEGMENTS);
        }
        assert!(merged < 100_000 * 40, "{merged}");
    }
}
