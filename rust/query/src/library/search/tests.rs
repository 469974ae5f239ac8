use super::tokens::{located_words, searched_words};
use super::*;
use crate::library::tests::Random;

#[test]
fn any_text_is_read_and_any_search_is_parsed_or_refused() {
    let pieces: Vec<&str> =
        "<|>|</|<b|<x|<script>|</script>|<!--|-->|=|\"|'| |&|&#|x|;|amp|é|\u{301}|삼|東|https://|www.|\
        (|)|-|OR|NOT|a|*|1|²|\n|/"
            .split('|')
            .collect();
    let mut random = Random(3);
    for _ in 0..20_000 {
        let mut text = |most| (0..random.below(most)).map(|_| *random.pick(&pieces)).collect::<String>();
        let (seen, search) = (visible_text(&text(14)), text(5));
        let Ok(search) = Search::parse_with(&search, PREFIXES) else { continue };
        let spans = search.spans(&seen);
        assert!(spans.iter().all(|span| seen.get(span.clone()).is_some_and(|found| !found.is_empty())), "{seen:?}");
        assert!(spans.is_sorted_by(|a, b| a.end < b.start), "{seen:?}");
    }
}

#[test]
fn located_words_are_those_that_are_searched() {
    let mut random = Random(4);
    for _ in 0..5000 {
        let text = random.text("aZ1 -é\u{301}\u{ad}’東삼ßø₂", 12);
        assert_eq!(located_words(&text).0.trim(), searched_words(&text, Reading::Loose).trim(), "{text:?}");
    }
}
