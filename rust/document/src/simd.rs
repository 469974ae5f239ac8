//! Byte vectors for the scanner and the index: AVX2, SSE2, NEON and a scalar reference. All unsafe code of the reader is here.
//!
//! A value of a type that implements [`Simd`] proves that the CPU has its instructions. Loads take references to whole
//! blocks, so nothing reads past the input.
#![allow(unsafe_code)]

use std::ops::Range;

/// Bytes in a vector.
pub const LANES: usize = 32;

/// The bytes of one vector.
pub type Block = [u8; LANES];

/// Lane-wise operations. Comparisons give 0xFF for true and 0 for false.
pub trait Simd: Copy {
    /// [`LANES`] bytes in registers.
    type Vector: Copy;

    /// The vector of these bytes.
    fn load(self, block: &Block) -> Self::Vector;
    /// `a == b`
    fn equal(self, a: Self::Vector, b: Self::Vector) -> Self::Vector;
    /// The smaller of two unsigned bytes.
    fn min(self, a: Self::Vector, b: Self::Vector) -> Self::Vector;
    /// `a | b`
    fn or(self, a: Self::Vector, b: Self::Vector) -> Self::Vector;
    /// `a ^ b`
    fn xor(self, a: Self::Vector, b: Self::Vector) -> Self::Vector;
    /// The highest bit of each lane, the first lane lowest.
    fn mask(self, compared: Self::Vector) -> u32;
}

/// Work that is compiled once for each instruction set. `run`, and all it calls with vectors, must be
/// `#[inline(always)]`: only code inlined into [`Backend::run`] is compiled with AVX2.
pub trait Kernel {
    /// The result of the work.
    type Output;

    /// Does the work with one instruction set.
    fn run<S: Simd>(self, simd: S) -> Self::Output;
}

/// An instruction set that this CPU has. The default is the fastest; all give the same results.
#[derive(Clone, Copy, Debug)]
pub struct Backend(InstructionSet);

#[derive(Clone, Copy, Debug)]
enum InstructionSet {
    Scalar,
    #[cfg(target_arch = "x86_64")]
    Sse2,
    #[cfg(target_arch = "x86_64")]
    Avx2(x86::Avx2),
    #[cfg(all(target_arch = "aarch64", target_feature = "neon", target_endian = "little"))]
    Neon,
}

impl Default for Backend {
    fn default() -> Self {
        Self::available().last().unwrap_or(Backend(InstructionSet::Scalar))
    }
}

impl Backend {
    /// All that this CPU has, from the scalar reference to the fastest.
    pub fn available() -> impl Iterator<Item = Backend> {
        let sets = [
            Some(InstructionSet::Scalar),
            #[cfg(target_arch = "x86_64")]
            Some(InstructionSet::Sse2),
            #[cfg(target_arch = "x86_64")]
            x86::Avx2::detect().map(InstructionSet::Avx2),
            #[cfg(all(target_arch = "aarch64", target_feature = "neon", target_endian = "little"))]
            Some(InstructionSet::Neon),
        ];
        sets.into_iter().flatten().map(Backend)
    }

    /// Runs a kernel with this instruction set.
    #[inline]
    pub fn run<K: Kernel>(self, kernel: K) -> K::Output {
        match self.0 {
            InstructionSet::Scalar => run_baseline(kernel, Scalar),
            #[cfg(target_arch = "x86_64")]
            InstructionSet::Sse2 => run_baseline(kernel, x86::Sse2),
            #[cfg(target_arch = "x86_64")]
            // SAFETY: only `detect` makes an `Avx2`, after finding the features that `run` enables.
            InstructionSet::Avx2(simd) => unsafe { simd.run(kernel) },
            #[cfg(all(target_arch = "aarch64", target_feature = "neon", target_endian = "little"))]
            InstructionSet::Neon => run_baseline(kernel, arm::Neon),
        }
    }
}

#[inline(never)]
fn run_baseline<K: Kernel>(kernel: K, simd: impl Simd) -> K::Output {
    kernel.run(simd)
}

#[inline(always)]
fn starts_character(byte: u8) -> bool {
    byte as i8 >= -0x40
}

/// Appends the bytes of a block before the first that `stops` marks, and returns their number. Also stops before a byte
/// outside ASCII, and appends nothing if `out` has no spare capacity for a block.
#[inline(always)]
pub(super) fn push_ascii(simd: impl Simd, out: &mut String, block: &Block, stops: u32) -> usize {
    let (before, len) = (out.len(), (stops | simd.mask(simd.load(block))).trailing_zeros() as usize);
    if before + LANES > out.capacity() {
        super::search::unlikely();
        return 0;
    }
    // SAFETY: the spare capacity holds a block. The bytes that are kept were just written, and are ASCII.
    unsafe {
        let bytes = out.as_mut_vec();
        bytes.as_mut_ptr().add(before).cast::<Block>().write(*block);
        bytes.set_len(before + len);
    }
    len
}

/// Appends `text` from `start` up to the first byte that `stops` marks in its block, and returns that byte with its
/// offset. Each block is stored while it is searched. Returns `None` and appends nothing if a whole block does not fit
/// into the text or into the capacity of `out`.
#[inline(always)]
pub(super) fn push_until(
    out: &mut String,
    text: &str,
    start: u32,
    stops: impl Fn(&Block) -> u32,
) -> Option<(usize, u8)> {
    let block_at = |at: usize| text.as_bytes().get(at..at + LANES).and_then(<[u8]>::first_chunk::<LANES>);
    let (mut at, mut len) = (start as usize, out.len());
    let mut block = block_at(at).filter(|block| starts_character(block[0]))?;
    while len + LANES <= out.capacity() {
        let mask = stops(block);
        // SAFETY: the block goes into the spare capacity.
        unsafe { out.as_mut_vec().as_mut_ptr().add(len).cast::<Block>().write(*block) };
        if mask != 0 {
            let lane = mask.trailing_zeros() as usize;
            let byte = Some(block[lane]).filter(|byte| starts_character(*byte))?;
            // SAFETY: the added bytes were just written, and lie between two character boundaries of a `str`.
            unsafe { out.as_mut_vec().set_len(len + lane) };
            return Some((at + lane, byte));
        }
        (at, len) = (at + LANES, len + LANES);
        block = block_at(at)?;
    }
    None
}

/// `out.push_str(&text[range])`, with one fixed-size copy instead of a call to `memcpy` if the range is short.
#[inline(always)]
pub(super) fn push_range(out: &mut String, text: &str, range: Range<usize>) {
    let len = range.end.wrapping_sub(range.start);
    if len < LANES
        && out.capacity() - out.len() >= LANES
        && let Some(block) = text.as_bytes().get(range.start..).and_then(<[u8]>::first_chunk::<LANES>)
        && starts_character(block[0])
        && starts_character(block[len])
    {
        // SAFETY: the spare capacity holds a block. The `len` bytes that are kept were just written, and lie between two
        // character boundaries of a `str`, so `out` stays UTF-8.
        unsafe {
            let bytes = out.as_mut_vec();
            let before = bytes.len();
            bytes.as_mut_ptr().add(before).cast::<Block>().write(*block);
            bytes.set_len(before + len);
        }
    } else {
        push_exactly(out, text, range);
    }
}

#[cold]
#[inline(never)]
fn push_exactly(out: &mut String, text: &str, range: Range<usize>) {
    out.push_str(&text[range]);
}

/// Implements the binary operations of [`Simd`], each by applying an operation to the two vectors as `$body` does.
macro_rules! binary {
    ($($name:ident: $function:expr),+; |$operation:ident, $a:ident, $b:ident| $body:expr) => {$(
        #[inline(always)]
        fn $name(self, $a: Self::Vector, $b: Self::Vector) -> Self::Vector {
            let $operation = $function;
            $body
        }
    )+};
}

#[derive(Clone, Copy)]
struct Scalar;

/// Not inlined: unrolled into every kernel, the reference would take longer to compile than all the others.
#[inline(never)]
fn lane_by_lane(a: &Block, b: &Block, operation: impl Fn(u8, u8) -> u8) -> Block {
    std::array::from_fn(|lane| operation(a[lane], b[lane]))
}

impl Simd for Scalar {
    type Vector = Block;

    #[inline(always)]
    fn load(self, block: &Block) -> Block {
        *block
    }

    binary!(equal: |a, b| if a == b { 0xFF } else { 0 }, min: u8::min, or: |a, b| a | b, xor: |a, b| a ^ b;
        |operation, a, b| lane_by_lane(&a, &b, operation));

    #[inline(never)]
    fn mask(self, compared: Block) -> u32 {
        compared.iter().rev().fold(0, |mask, lane| mask << 1 | u32::from(lane >> 7))
    }
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::*;

    use super::{Block, Kernel, Simd};

    #[derive(Clone, Copy)]
    pub(super) struct Sse2;

    // SAFETY, of every block: SSE2 is part of x86-64, and none of these intrinsics accesses memory.
    impl Simd for Sse2 {
        type Vector = [__m128i; 2];

        #[inline(always)]
        fn load(self, block: &Block) -> Self::Vector {
            bytemuck::cast(*block)
        }

        binary!(equal: _mm_cmpeq_epi8, min: _mm_min_epu8, or: _mm_or_si128, xor: _mm_xor_si128;
            |operation, a, b| unsafe { [operation(a[0], b[0]), operation(a[1], b[1])] });

        #[inline(always)]
        fn mask(self, [low, high]: Self::Vector) -> u32 {
            unsafe { _mm_movemask_epi8(low) as u32 | (_mm_movemask_epi8(high) as u32) << 16 }
        }
    }

    #[derive(Clone, Copy, Debug)]
    pub(super) struct Avx2(());

    impl Avx2 {
        pub(super) fn detect() -> Option<Avx2> {
            let has_bmi = is_x86_feature_detected!("bmi1") && is_x86_feature_detected!("bmi2");
            (has_bmi && is_x86_feature_detected!("avx2")).then_some(Avx2(()))
        }

        #[target_feature(enable = "avx2,bmi1,bmi2")]
        pub(super) fn run<K: Kernel>(self, kernel: K) -> K::Output {
            kernel.run(self)
        }
    }

    // SAFETY, of every block: `self` proves that the CPU has AVX2, and none of these intrinsics accesses memory.
    impl Simd for Avx2 {
        type Vector = __m256i;

        #[inline(always)]
        fn load(self, block: &Block) -> __m256i {
            bytemuck::cast(*block)
        }

        binary!(equal: _mm256_cmpeq_epi8, min: _mm256_min_epu8, or: _mm256_or_si256, xor: _mm256_xor_si256;
            |operation, a, b| unsafe { operation(a, b) });

        #[inline(always)]
        fn mask(self, compared: __m256i) -> u32 {
            unsafe { _mm256_movemask_epi8(compared) as u32 }
        }
    }
}

#[cfg(all(target_arch = "aarch64", target_feature = "neon", target_endian = "little"))]
mod arm {
    use std::arch::aarch64::*;

    use super::{Block, Simd};

    #[derive(Clone, Copy)]
    pub(super) struct Neon;

    // SAFETY, of every block: the target has NEON. Only `load` accesses memory, the two halves of its block.
    impl Simd for Neon {
        type Vector = [uint8x16_t; 2];

        #[inline(always)]
        fn load(self, block: &Block) -> Self::Vector {
            unsafe { [vld1q_u8(block.as_ptr()), vld1q_u8(block[16..].as_ptr())] }
        }

        binary!(equal: vceqq_u8, min: vminq_u8, or: vorrq_u8, xor: veorq_u8;
            |operation, a, b| unsafe { [operation(a[0], b[0]), operation(a[1], b[1])] });

        /// NEON has no movemask: each lane keeps its own bit, and three pairwise additions sum groups of eight.
        #[inline(always)]
        fn mask(self, [low, high]: Self::Vector) -> u32 {
            unsafe {
                let bits = vreinterpretq_u8_u64(vdupq_n_u64(0x8040_2010_0804_0201));
                let (low, high) = (vtstq_u8(low, vdupq_n_u8(0x80)), vtstq_u8(high, vdupq_n_u8(0x80)));
                let pairs = vpaddq_u8(vandq_u8(low, bits), vandq_u8(high, bits));
                let fours = vpaddq_u8(pairs, pairs);
                vgetq_lane_u32::<0>(vreinterpretq_u32_u8(vpaddq_u8(fours, fours)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_pushed_whatever_the_spare_capacity() {
        let text = "aé€😀".repeat(8);
        for (start, end) in (0..=text.len()).flat_map(|start| (start..=text.len()).map(move |end| (start, end))) {
            let Some(expected) = text.get(start..end) else { continue };
            for capacity in [1, LANES, LANES + 1, 4 * LANES] {
                let mut out = String::with_capacity(capacity) + "x";
                push_range(&mut out, &text, start..end);
                assert_eq!(out, format!("x{expected}"));
            }
        }
    }

    #[test]
    fn blocks_are_pushed_only_up_to_a_character_boundary() {
        let text = format!("{}é<{}", "a".repeat(40), "b".repeat(40));
        let until = |stop: u8| move |block: &Block| Scalar.mask(Scalar.equal(*block, [stop; LANES]));
        for (start, stop, capacity, expected) in
            [(0, b'<', 64, &text[..42]), (0, b'<', 63, ""), (41, b'<', 64, ""), (0, 0xA9, 64, ""), (0, b'?', 256, "")]
        {
            let mut out = String::with_capacity(capacity);
            assert_eq!(push_until(&mut out, &text, start, until(stop)).is_none(), expected.is_empty());
            assert_eq!(out, expected);
        }
        let mut out = String::with_capacity(LANES);
        let block = text.as_bytes()[37..].first_chunk().expect("long enough");
        assert_eq!([(); 2].map(|()| push_ascii(Scalar, &mut out, block, 0)), [3, 0]);
        assert_eq!(out, "aaa");
    }

    #[test]
    #[should_panic(expected = "char boundary")]
    fn half_a_character_is_not_pushed() {
        push_range(&mut String::with_capacity(LANES), &"é".repeat(LANES), 0..3);
    }
}
