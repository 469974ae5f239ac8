//! Sorts the deferred candidates by row.

use crate::matcher::bit_set::set_bits;
use crate::segment::SegmentView;
use std::ops::Range;

/// A bitmap is faster than comparisons from this many runs on, if it has no more words than there are runs.
const MIN_BITMAP_RUNS: usize = 256;
/// It loses the signature numbers, so signatures must have this many runs on average to repay finding them again.
const MIN_SIGNATURE_RUNS: usize = 8;

/// Sorts disjoint runs, each a signature number with a range of its rows. Adjacent runs of a signature may be merged.
#[inline]
pub(super) fn sort_runs(view: &SegmentView<'_>, runs: &mut Vec<(u32, Range<u32>)>) {
    let words = view.all_row_count().div_ceil(u64::BITS) as usize;
    if runs.len() < MIN_BITMAP_RUNS.max(words) || runs.len() < MIN_SIGNATURE_RUNS * view.all_signature_count() as usize
    {
        runs.sort_unstable_by_key(|(_, rows)| rows.start);
    } else {
        sort_by_bitmap(view, runs);
    }
}

#[inline(never)]
fn sort_by_bitmap(view: &SegmentView<'_>, runs: &mut Vec<(u32, Range<u32>)>) {
    let mut words = vec![0_u64; view.all_row_count() as usize / 64 + 1];
    for (_, Range { mut start, end }) in runs.drain(..) {
        while start < end {
            let count = (end - start).min(64 - start % 64);
            words[start as usize / 64] |= u64::MAX >> (64 - count) << (start % 64);
            start += count;
        }
    }
    // Keep the bits that differ from their predecessors: the starts and ends of the merged runs.
    let mut carry = 0;
    for word in &mut words {
        (*word, carry) = (*word ^ (*word << 1 | carry), *word >> 63);
    }
    let mut edges = words.iter().zip(0..).flat_map(|(word, at)| set_bits(*word).map(move |bit| 64 * at + bit));
    let mut signature = view.signature_of(0);
    while let Some((mut start, end)) = edges.next().zip(edges.next()) {
        while start < end {
            if start >= signature.rows.end {
                signature = view.signature_of(start);
            }
            let rows = start..end.min(signature.rows.end);
            start = rows.end;
            runs.push((signature.number, rows));
        }
    }
}
