//! Case variants: the characters that fold to the same one.

use crate::library::text::fold_char;
use smallvec::SmallVec;
use std::sync::LazyLock;

/// No character from this one on has a case.
pub(super) const END_OF_CASES: char = '\u{20000}';

/// Each character outside ASCII that folding changes, after the one it becomes; sorted.
static UNFOLDED: LazyLock<Vec<(char, char)>> = LazyLock::new(|| {
    let pairs = ('\u{80}'..END_OF_CASES).map(|letter| (fold_char(letter), letter));
    let mut changed: Vec<_> = pairs.filter(|(folded, letter)| folded != letter).collect();
    changed.sort_unstable();
    changed
});

/// All characters that fold as this one does, the folded one first.
pub(super) fn variants(letter: char) -> SmallVec<char, 4> {
    let folded = fold_char(letter);
    let mut found = SmallVec::from([folded]);
    match folded {
        'i' => found.extend(['I', '\u{131}']),
        'k' => found.extend(['K', '\u{212a}']),
        's' => found.extend(['S', '\u{17f}']),
        'a'..='z' => found.push(folded.to_ascii_uppercase()),
        '\0'..='\x7f' => {}
        _ => {
            let from = &UNFOLDED[UNFOLDED.partition_point(|pair| pair.0 < folded)..];
            found.extend(from.iter().take_while(|pair| pair.0 == folded).map(|pair| pair.1));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variants_are_the_inverse_of_folding() {
        for letter in '\0'..END_OF_CASES {
            let found = variants(letter);
            assert!(found.contains(&letter), "{letter:?}");
            assert!(found.iter().all(|variant| fold_char(*variant) == found[0]), "{letter:?}");
        }
        assert!((END_OF_CASES..=char::MAX).step_by(7).all(|letter| fold_char(letter) == letter));
    }
}
