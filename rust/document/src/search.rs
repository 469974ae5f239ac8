//! Vector searches for classes of bytes.

use super::simd::{Block, Kernel, LANES, Simd, push_until};

/// What follows the text in its last blocks. It is in every [`Class`], so searches end without a length check, and it
/// completes no token.
const PADDING: u8 = b'&';

/// The bytes at which a search stops: `&`, the listed ones, and all up to `through` unless that is 0.
#[derive(Clone, Copy)]
pub(super) struct Class<const N: usize> {
    pub(super) bytes: [u8; N],
    pub(super) through: u8,
}

impl<const N: usize> Class<N> {
    /// One bit for each byte of the block that is in the class.
    #[inline(always)]
    pub(super) fn mask<S: Simd>(self, simd: S, block: &Block) -> u32 {
        let vector = simd.load(block);
        let mut found =
            if self.through >= PADDING { at_most(simd, vector, self.through) } else { is(simd, vector, PADDING) };
        if self.through > 0 && self.through < PADDING {
            found = simd.or(found, at_most(simd, vector, self.through));
        }
        for byte in &self.bytes {
            found = simd.or(found, is(simd, vector, *byte));
        }
        simd.mask(found)
    }
}

#[inline(always)]
fn is<S: Simd>(simd: S, vector: S::Vector, byte: u8) -> S::Vector {
    simd.equal(vector, simd.load(&[byte; LANES]))
}

#[inline(always)]
fn at_most<S: Simd>(simd: S, vector: S::Vector, byte: u8) -> S::Vector {
    simd.equal(vector, simd.min(vector, simd.load(&[byte; LANES])))
}

/// How many bytes at the start of two blocks are equal.
#[inline(always)]
pub(super) fn common_prefix(simd: impl Simd, a: &Block, b: &Block) -> usize {
    simd.mask(simd.equal(simd.load(a), simd.load(b))).trailing_ones() as usize
}

/// Bytes that can be read with one bounds check: a name of one block and the delimiters around it.
const WINDOW: usize = LANES + 8;

pub(super) type Window = [u8; WINDOW];

/// The block that starts `skip` bytes into a window.
#[inline(always)]
pub(super) fn block_in(window: &Window, skip: usize) -> &Block {
    window[skip..].first_chunk().unwrap_or(&[PADDING; LANES])
}

/// A copy of the last bytes of a text, followed by padding.
pub(super) struct Tail([u8; 2 * WINDOW]);

impl Tail {
    #[inline]
    pub(super) fn of(text: &str) -> Tail {
        let mut tail = [PADDING; 2 * WINDOW];
        match text.as_bytes().last_chunk::<WINDOW>() {
            Some(last) => tail[..WINDOW].copy_from_slice(last),
            None => tail[WINDOW - text.len()..WINDOW].copy_from_slice(text.as_bytes()),
        }
        Tail(tail)
    }
}

/// A text with endless padding, in which a block can be read at any offset.
#[derive(Clone, Copy)]
pub(super) struct Padded<'a> {
    pub(super) text: &'a str,
    pub(super) tail: &'a Tail,
}

impl<'a> Padded<'a> {
    #[inline(always)]
    pub(super) fn byte(self, at: usize) -> u8 {
        self.text.as_bytes().get(at).copied().unwrap_or(PADDING)
    }

    #[inline(always)]
    pub(super) fn block(self, at: usize) -> &'a Block {
        block_in(self.window(at), 0)
    }

    #[inline(always)]
    pub(super) fn window(self, at: usize) -> &'a Window {
        // Offsets in documents have 32 bits, so the sum needs no overflow check.
        debug_assert!(u32::try_from(at).is_ok());
        let at = at as u32 as usize;
        if let Some(window) = self.text.as_bytes().get(at..at + WINDOW).and_then(<[u8]>::first_chunk) {
            return window;
        }
        unlikely();
        self.last_window(at)
    }

    #[inline(always)]
    fn last_window(self, at: usize) -> &'a Window {
        let left = self.text.len().saturating_sub(at).min(WINDOW);
        self.tail.0[WINDOW - left..].first_chunk().unwrap_or(&[PADDING; WINDOW])
    }

    /// The first byte of a class from `at` on, and its offset; `&` at the end of the text.
    #[inline(always)]
    pub(super) fn find<const N: usize>(self, simd: impl Simd, mut at: usize, class: Class<N>) -> (usize, u8) {
        let mut block = self.block(at);
        let mut mask = class.mask(simd, block);
        while mask == 0 {
            at += LANES;
            block = self.block(at);
            mask = class.mask(simd, block);
        }
        let lane = mask.trailing_zeros() as usize;
        (at + lane, block[lane % LANES])
    }

    /// As [`Self::find`], and appends the bytes before that one to `out`.
    #[inline(always)]
    pub(super) fn copy<const N: usize>(
        self,
        simd: impl Simd,
        at: usize,
        class: Class<N>,
        out: &mut String,
    ) -> (usize, u8) {
        if let Some(found) = push_until(
            out,
            self.text,
            at as u32,
            #[inline(always)]
            |block| class.mask(simd, block),
        ) {
            return found;
        }
        unlikely();
        let (end, byte) = self.find(simd, at, class);
        out.push_str(&self.text[at..end]);
        (end, byte)
    }
}

/// Tells the compiler that a branch is rarely taken.
#[cold]
#[inline(always)]
pub(super) fn unlikely() {}

/// Finds the offset and value of the first character that XML does not allow.
pub(super) struct Forbidden<'a>(pub(super) Padded<'a>);

impl Kernel for Forbidden<'_> {
    type Output = Option<(usize, char)>;

    #[inline(always)]
    fn run<S: Simd>(self, simd: S) -> Self::Output {
        let text = self.0.text;
        let (blocks, _) = text.as_bytes().as_chunks::<LANES>();
        for (number, block) in blocks.iter().enumerate() {
            let mask = suspects(simd, block);
            if mask != 0
                && let Some(found) = first_forbidden(text, number * LANES, mask)
            {
                return Some(found);
            }
        }
        let at = blocks.len() * LANES;
        first_forbidden(text, at, suspects(simd, block_in(self.0.last_window(at), 0)))
    }
}

/// Control characters other than white space, and the first byte of U+FFFE and U+FFFF. A `str` has no surrogates.
#[inline(always)]
fn suspects(simd: impl Simd, block: &Block) -> u32 {
    let vector = simd.load(block);
    let space = simd.or(simd.or(is(simd, vector, b'\t'), is(simd, vector, b'\n')), is(simd, vector, b'\r'));
    simd.mask(simd.or(simd.xor(at_most(simd, vector, 0x1F), space), is(simd, vector, 0xEF)))
}

#[inline]
fn first_forbidden(text: &str, start: usize, mut suspects: u32) -> Option<(usize, char)> {
    while suspects != 0 {
        let at = start + suspects.trailing_zeros() as usize;
        if let [..0x20, ..] | [0xEF, 0xBF, 0xBE | 0xBF, ..] = text.as_bytes()[at..] {
            return text[at..].chars().next().map(|c| (at, c));
        }
        suspects &= suspects - 1;
    }
    None
}
