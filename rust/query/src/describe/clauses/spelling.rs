//! Which of a document's names a misspelt name may mean.

/// No longer name is compared: a hint is worth no more.
const MOST_LETTERS: usize = 64;

/// The number of typing errors between two names, if they are few for names of that length. Case and separators do not
/// count, and names that differ in their digits, as `line1` and `line2` do, are both meant as they are.
pub(super) fn typing_errors(written: &str, name: &str) -> Option<usize> {
    let letters = |name: &str| -> Vec<char> {
        name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).take(MOST_LETTERS + 1).collect()
    };
    let digits = |letters: &[char]| letters.iter().copied().filter(char::is_ascii_digit).collect::<Vec<_>>();
    let (a, b) = (letters(written), letters(name));
    let most = match a.len().max(b.len()) {
        1..=3 => usize::from(a.len() == 3 && b.len() == 3 && a.iter().all(|letter| b.contains(letter))),
        4..=8 => 1,
        9..=MOST_LETTERS => 2,
        _ => return None,
    };
    (a.len().abs_diff(b.len()) <= most && digits(&a) == digits(&b)).then(|| distance(&a, &b)).filter(|own| *own <= most)
}

/// The optimal string alignment distance: insertions, deletions, replacements and swaps of neighbours.
fn distance(a: &[char], b: &[char]) -> usize {
    let (mut earlier, mut last) = (Vec::new(), Vec::from_iter(0..=b.len()));
    for (i, own) in a.iter().enumerate() {
        let mut row = vec![i + 1];
        for (j, other) in b.iter().enumerate() {
            let edited = (last[j] + usize::from(own != other)).min(last[j + 1] + 1).min(row[j] + 1);
            let is_swap = i > 0 && j > 0 && *own == b[j - 1] && a[i - 1] == *other;
            row.push(if is_swap { edited.min(earlier[j - 1] + 1) } else { edited });
        }
        earlier = std::mem::replace(&mut last, row);
    }
    last[b.len()]
}
