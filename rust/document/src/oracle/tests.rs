//! The scanner against the oracle.

use super::mutations::Mutations;
use super::{Comparison, tight_limits};
use crate::simd::LANES;
use crate::{Limits, parse_str};

/// `make soak` sets `SDX_TEST_MUTATIONS` to ten million.
#[test]
fn mutated_documents_agree() {
    const ROUND: u64 = 100;
    let count = std::env::var("SDX_TEST_MUTATIONS").map_or(10_000, |count| count.parse().expect("a number"));
    let mut random = Mutations::new(1);
    let mut usual = Comparison::new(Limits::default());
    let mut accepted = 0;
    for round in 0..count / ROUND {
        let mut tight =
            Comparison::new(tight_limits(1 << random.below(8) | 1 << random.below(8), random.below(256) as u8));
        let comparison = if round % 3 == 0 { &mut tight } else { &mut usual };
        for _ in 0..ROUND / 4 {
            let original = random.document();
            comparison.check(&original);
            for _ in 0..4 {
                let mut document = original.clone();
                random.mutate(&mut document);
                accepted += u64::from(comparison.check(&document));
            }
        }
    }
    assert!((count / 20..count / 2).contains(&accepted), "{accepted} of {count} accepted");
}

#[test]
fn every_character_agrees_in_every_lane() {
    let mut comparison = Comparison::new(Limits::default());
    let others = ["é", "😀", "\u{FFFD}", "\u{FFFE}", "\u{FFFF}", "]]>", "\r\n", "&amp;", "&#65;"].map(String::from);
    for probe in ('\0'..='\x7F').map(String::from).chain(others) {
        for lane in 0..=2 * LANES {
            let part = "x".repeat(lane) + &probe;
            for template in [
                "<a>@</a>",
                "<a k='@'/>",
                "<@></@>",
                "<a @=\"\"/>",
                "<a>]@</a>",
                "<r><a k='@'/></r>",
                "<r><a @=''/><a @=''/></r>",
            ] {
                comparison.check(template.replace('@', &part).as_bytes());
            }
        }
    }
}

#[test]
fn every_alignment_and_every_end_agree() {
    let mut comparison = Comparison::new(Limits::default());
    let document = "<p:a xmlns:p='u' k=\"é'\"><b id='1' l='&lt;'/>x&amp;]]\r\n€<![CDATA[y]]><c>&#65;</c><!--z--></p:a>";
    for shift in 0..2 * LANES {
        let buffer = (" ".repeat(shift) + document).into_bytes();
        for end in shift..=buffer.len() {
            // Shifted in the document, and shifted in memory.
            assert_eq!(comparison.check(&buffer[..end]), end == buffer.len());
            assert_eq!(comparison.check(&buffer[shift..end]), end == buffer.len());
        }
    }
}

#[test]
fn names_beyond_the_cache_agree() {
    let names: String = (0..70_000).map(|number| format!("<n{number}/>")).collect();
    let document = format!("<a xmlns='u'>{names}<n69999></n69999></a>");
    for (nodes, is_accepted) in [(Limits::default().nodes, true), (80_000, false)] {
        let mut comparison = Comparison::new(Limits { nodes, ..Limits::default() });
        assert_eq!(comparison.check(document.as_bytes()), is_accepted);
        assert!(comparison.check(b"<n1 xmlns='v'><a/></n1>"));
    }
}

#[test]
fn cached_names_obey_a_lower_limit() {
    assert!(parse_str("<long></long>", &Limits::default()).is_ok());
    let error = parse_str("<long></long>", &Limits { name_bytes: 3, ..Limits::default() }).unwrap_err();
    assert_eq!(error.setting, Some("name_bytes"));
}

/// A scanner that came back after each reference would not finish.
#[test]
fn errors_late_in_a_run_of_text_agree() {
    let run = "x&lt;".repeat(200_000);
    let deep = format!("{}{run}{}", "<a>".repeat(200), "</a>".repeat(200));
    for (document, limits, setting) in [
        (&format!("<a>{run}]]></a>"), Limits::default(), None),
        (&deep, Limits { text_bytes: 399_990, ..Limits::default() }, Some("text_bytes")),
        (&deep, Limits { document_bytes: deep.len(), ..Limits::default() }, Some("document_bytes")),
    ] {
        assert_eq!(parse_str(document, &limits).unwrap_err().setting, setting);
        Comparison::new(limits).check(document.as_bytes());
    }
}
