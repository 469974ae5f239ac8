use super::tokens::{push_marked_words, searched_words};
use super::visible::PART;
use super::*;
use crate::library::tests::Random;

#[test]
fn any_text_is_read_and_any_search_is_parsed_or_refused() {
    let pieces: Vec<&str> =
        "<|>|</|<b|<x|<sup>|</sup>|<script>|</script>|<!--|-->|=|\"|'| | |&|&#|x|;|amp|é|\u{301}|삼|東|、|https://|www.|\
        (|)|-|OR|NOT| or | NEAR/1 |a|a|*|?|+|⁺|1|²|\n|/"
            .split('|')
            .collect();
    let mut random = Random(3);
    let meter = &mut Meter::new(u64::MAX);
    for _ in 0..20_000 {
        let mut text = |most| (0..random.below(most)).map(|_| *random.pick(&pieces)).collect::<String>();
        let (source, written) = (text(14), text(6));
        let Ok(search) = Search::parse(&written) else { continue };
        let located = LocatedText::of_html(&source);
        let spans = located.wanted_spans(&search, meter).unwrap();
        let is_found =
            |span: &std::ops::Range<usize>| located.text().get(span.clone()).is_some_and(|found| !found.is_empty());
        assert!(spans.iter().all(is_found), "{source:?} {written:?}");
        assert!(spans.is_sorted_by(|a, b| a.end < b.start), "{source:?} {written:?}");
        let patterns = |search: &Search<'_>| {
            Vec::from_iter(search.terms().iter().map(|(term, is_wanted)| (term.pattern.clone(), *is_wanted)))
        };
        assert_eq!(
            Search::parse(&search.to_string()).map(|again| patterns(&again)),
            Ok(patterns(&search)),
            "{written:?}"
        );
    }
}

#[test]
fn marked_words_are_those_that_are_searched() {
    let mut random = Random(4);
    for _ in 0..5000 {
        let text = random.text("aZ1 -é\u{301}\u{ad}’東、삼ßø₂", 12);
        let mut marked = String::new();
        push_marked_words(&text, &mut marked, |_, _| {});
        assert_eq!(marked.trim(), searched_words(&text).trim(), "{text:?}");
    }
}

#[test]
fn a_block_with_parts_and_symbols_is_listed_in_three_ways() {
    let words = searched_words(&format!("KRAS{PART}G12C CD4+"));
    assert_eq!(words, format!(" krasg12c cd4  kras g12c cd4  kras{PART}g12c cd4+ "));
}
