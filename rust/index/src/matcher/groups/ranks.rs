//! Compares the ranks of a term with a limit, 32 members in one instruction.
//!
//! The ranks are stored byte by byte, the most significant bytes of all members first. Those bytes decide nearly all
//! members, so the further bytes are read only for a block in which a pending member ties with the limit.

use crate::segment::groups::{BLOCK_MEMBERS, RankWidth};
use sardonyx_document::simd::{Block, Kernel, LANES, Simd};

/// Clears the pending bit of each position whose rank is at most `limit` or, with `is_negated`, greater.
pub(super) struct RankScan<'s> {
    /// The planes of `positions` bytes each, followed by at least one block of other bytes.
    pub(super) planes: &'s [u8],
    pub(super) positions: usize,
    pub(super) width: RankWidth,
    pub(super) limit: u32,
    pub(super) is_negated: bool,
    pub(super) pending: &'s mut [u64],
}

/// The bits of the bytes of a block that are at most `limit`, and of those that equal it.
#[inline(always)]
fn compare<S: Simd>(simd: S, block: &[u8], limit: S::Vector) -> (u64, u64) {
    let halves: &[Block; 2] = bytemuck::from_bytes(&block[..BLOCK_MEMBERS]);
    let low = simd.load(&halves[0]);
    let high = simd.load(&halves[1]);
    let at_most = u64::from(simd.mask(simd.equal(simd.min(low, limit), low)))
        | u64::from(simd.mask(simd.equal(simd.min(high, limit), high))) << LANES;
    let equal = u64::from(simd.mask(simd.equal(low, limit))) | u64::from(simd.mask(simd.equal(high, limit))) << LANES;
    (at_most, equal)
}

impl Kernel for RankScan<'_> {
    type Output = ();

    #[inline(always)]
    fn run<S: Simd>(self, simd: S) {
        let limits = self.width.bytes(self.limit);
        let plane_count = self.width.planes();
        let first_limit = simd.load(&[limits[0]; LANES]);
        let inversion = if self.is_negated { 0 } else { u64::MAX };
        for (number, (block, pending)) in
            self.planes.as_chunks::<BLOCK_MEMBERS>().0.iter().zip(self.pending).enumerate()
        {
            let (mut at_most, mut tied) = compare(simd, block, first_limit);
            let mut plane = 1;
            while plane < plane_count && tied & *pending != 0 {
                let block = &self.planes[plane * self.positions + number * BLOCK_MEMBERS..];
                let (next_at_most, next_tied) = compare(simd, block, simd.load(&[limits[plane]; LANES]));
                at_most &= !tied | next_at_most;
                tied &= next_tied;
                plane += 1;
            }
            *pending &= at_most ^ inversion;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sardonyx_document::Backend;

    #[test]
    fn every_instruction_set_compares_ranks_of_every_width() {
        let positions = 150;
        for length in [2, 3, 256, 257, 65_536, 65_537, 1 << 24, (1 << 24) + 1] {
            let width = RankWidth::of_dictionary(length as usize);
            for limit in [0, 1, length / 3, length - 2] {
                // Half of the ranks lie next to the limit, so that they tie with it in their first bytes.
                let rank =
                    |at: u32| if at.is_multiple_of(2) { limit + length + at / 2 % 5 - 2 } else { at * 7_654_321 } % length;
                let plane = |plane: usize| (0..positions).map(move |at| width.bytes(rank(at))[plane]);
                let planes: Vec<u8> = (0..width.planes()).flat_map(plane).chain([0; BLOCK_MEMBERS]).collect();
                for backend in Backend::available() {
                    let mut pending = [u64::MAX; 3];
                    let positions = positions as usize;
                    backend.run(RankScan {
                        planes: &planes,
                        positions,
                        width,
                        limit,
                        is_negated: false,
                        pending: &mut pending,
                    });
                    for at in 0..positions {
                        let has_passed = pending[at / BLOCK_MEMBERS] >> (at % BLOCK_MEMBERS) & 1 == 0;
                        assert_eq!(has_passed, rank(at as u32) <= limit, "{backend:?}: {at}, {limit} of {length}");
                    }
                }
            }
        }
    }
}
