//! Case folding, and the other kernels against their definitions.

use super::Random;
use crate::library::Text;
use crate::library::text::{fold, lower_case, normalize_space, substring, translate, upper_case};

#[test]
fn case_variants_fold_alike() {
    let mut by_upper = std::collections::HashMap::new();
    for letter in '\0'..'\u{20000}' {
        let (lower, upper) = (letter.to_lowercase().to_string(), letter.to_uppercase().to_string());
        let text = letter.to_string();
        if lower == text && upper == text {
            continue;
        }
        let folded = fold(&text);
        assert_eq!((folded.chars().count(), fold(&folded)), (1, folded.clone()), "{letter:?}");
        for other in [&lower, &upper].into_iter().filter(|other| other.chars().count() == 1) {
            assert_eq!(fold(other), folded, "{letter:?}");
        }
        // XPath's case variants are also those that have the same upper case of several characters.
        assert_eq!(by_upper.entry(upper).or_insert_with(|| folded.clone()), &folded, "{letter:?}");
    }
}

#[test]
fn folding_goes_character_by_character() {
    let mut random = Random(2);
    for _ in 0..2000 {
        let [a, b] = [3, 2].map(|length| random.text("aZ ΣσςİıßK", length));
        assert_eq!(fold(&format!("{a}{b}")), fold(&a) + &fold(&b));
        assert_eq!((lower_case(&a), upper_case(&a)), (a.to_lowercase(), a.to_uppercase()));
    }
}

#[test]
fn kernels_follow_their_definitions() {
    let mut random = Random(3);
    let bounds = [f64::NEG_INFINITY, -1.0, 0.0, 1.0, 2.0, 3.0, 5.0, 7.0, 9.0, 1e300, f64::INFINITY, f64::NAN];
    for round in 0..10_000 {
        let letters = if round % 2 == 0 { "ab \t\n" } else { "ab  \ré\u{a0}𝄞" };
        let [text, from, to] = [7, 4, 4].map(|most| {
            let length = random.below(most);
            random.text(letters, length)
        });
        let (first, end) = (*random.pick(&bounds), *random.pick(&bounds));
        let within = text.chars().zip(1..).filter(|(_, at)| first <= f64::from(*at) && f64::from(*at) < end);
        assert_eq!(text[substring(&text, first, end)], within.map(|(letter, _)| letter).collect::<String>());

        let normal = text.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(normalize_space(Text::Borrowed(&text)).as_str(), normal);
        assert_eq!(normalize_space(text.clone().into()).as_str(), normal);

        let map = |letter| from.chars().position(|known| known == letter).map_or(Some(letter), |at| to.chars().nth(at));
        assert_eq!(translate(&text, &from, &to), text.chars().filter_map(map).collect::<String>());
    }
}

#[test]
fn every_ascii_character_is_translated_at_every_offset() {
    for letter in '\0'..='\x7F' {
        for offset in 0..20 {
            let text = format!("{}{letter}é€", "m".repeat(offset));
            assert_eq!(translate(&text, &format!("{letter}m{letter}"), "#m?é"), text.replace(letter, "#"));
        }
    }
}
