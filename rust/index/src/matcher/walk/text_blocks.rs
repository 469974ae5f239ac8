//! Fast paths of `lower-case` and `normalize-space`, which read a node's text in blocks of a fixed size.
//!
//! Most values are short, and a loop over their bytes ends at a place that the CPU cannot predict. A block may extend
//! into the text of later nodes, so that most values take a few vector instructions and no loop. The loops over a block
//! have no early exit, which lets the compiler vectorise them.

const BLOCK: usize = 32;

/// A block, and the first byte of the next one.
type Block = [u8; BLOCK + 1];

/// The slice from `BLOCK - n` on starts with `n` ones.
static PREFIX_MASKS: [[u8; BLOCK]; 2] = [[1; BLOCK], [0; BLOCK]];

/// A UTF-8 text, followed by any number of bytes that may be read but do not belong to it.
#[derive(Clone, Copy)]
pub(super) struct PaddedText<'a> {
    pub(super) padded: &'a [u8],
    pub(super) length: usize,
}

impl<'a> PaddedText<'a> {
    #[inline]
    pub(super) fn bytes(self) -> &'a [u8] {
        &self.padded[..self.length]
    }

    /// Whether `test(offset, block)` holds for all blocks of the text.
    #[inline(always)]
    fn all_blocks(self, mut test: impl FnMut(usize, &Block) -> bool) -> bool {
        let mut at = 0;
        while at < self.length {
            let (rest, mut filled) = (&self.padded[at..], None);
            if !test(at, rest.first_chunk().unwrap_or_else(|| filled.insert(fill_block(rest)))) {
                return false;
            }
            at += BLOCK;
        }
        true
    }

    /// Whether `normalize-space` is certain to leave the text unchanged.
    #[inline(never)]
    pub(super) fn is_normalized(self) -> bool {
        let (Some(first), Some(last)) = (self.bytes().first(), self.bytes().last()) else { return true };
        *first != b' '
            && *last != b' '
            && self.all_blocks(|at, block| {
                let inside = &PREFIX_MASKS.as_flattened()[BLOCK - (self.length - at).min(BLOCK)..][..BLOCK];
                let is_irregular = |byte: u8, next: u8| (byte < b' ') | ((byte == b' ') & (next == b' '));
                (0..BLOCK).fold(0, |any, at| any | u8::from(is_irregular(block[at], block[at + 1])) & inside[at]) == 0
            })
    }

    /// The text in lower case, or `None` if it may have a capital letter outside ASCII.
    #[inline(never)]
    pub(super) fn lower_case(self, buffer: &mut Vec<u8>) -> Option<&[u8]> {
        if buffer.len() < self.length + BLOCK {
            buffer.resize(self.length + BLOCK, 0);
        }
        let output = &mut buffer[..];
        let is_complete = self.all_blocks(|at, block| {
            let lower: [u8; BLOCK] = std::array::from_fn(|at| block[at].to_ascii_lowercase());
            output[at..][..BLOCK].copy_from_slice(&lower);
            lower.iter().fold(true, |all, byte| all & byte.is_ascii()) || !may_have_other_capital(block)
        });
        is_complete.then(|| &output[..self.length])
    }
}

#[cold]
fn fill_block(bytes: &[u8]) -> Block {
    let mut block = [0; BLOCK + 1];
    block[..bytes.len()].copy_from_slice(bytes);
    block
}

/// Whether a character of the block lies outside these ranges, whose only capitals are A to Z: up to U+00BF,
/// the small letters U+00DF to U+00FF, the punctuation and signs U+2000 to U+20FF, and CJK from U+3000 to U+9FFF.
#[inline(never)]
fn may_have_other_capital(block: &Block) -> bool {
    let is_caseless = |byte: u8, next: u8| {
        (byte < 0xC3) | (byte == 0xC3) & (next >= 0x9F) | (byte == 0xE2) & (next < 0x84) | (0xE3..=0xE9).contains(&byte)
    };
    (0..BLOCK).fold(0, |any, at| any | u8::from(!is_caseless(block[at], block[at + 1]))) != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_capital_letter_is_left_unchanged() {
        let mut buffer = Vec::new();
        for letter in ('\0'..='\u{1FFFF}').filter(|letter| letter.to_lowercase().ne([*letter])) {
            for before in [0, BLOCK - 1, BLOCK] {
                let text = format!("{}{letter}", "A".repeat(before));
                let lower = PaddedText { padded: text.as_bytes(), length: text.len() }.lower_case(&mut buffer);
                assert_eq!(lower, letter.is_ascii().then_some(text.to_lowercase().as_bytes()), "{text}");
            }
        }
    }

    #[test]
    fn the_position_in_a_block_and_the_padding_do_not_matter() {
        let mut buffer = Vec::new();
        for before in 0..2 * BLOCK + 2 {
            for end in ["", " ", " b", "  b", "\tb", "\n", "ß–中Z"] {
                for padding in [String::new(), "  \n".repeat(BLOCK)] {
                    let text = "A".repeat(before) + end;
                    let whole = format!("{text}{padding}");
                    let padded = PaddedText { padded: whole.as_bytes(), length: text.len() };
                    let normal = text.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
                    assert_eq!(padded.is_normalized(), text == normal, "{text:?}");
                    assert_eq!(padded.lower_case(&mut buffer), Some(text.to_lowercase().as_bytes()));
                }
            }
        }
    }
}
