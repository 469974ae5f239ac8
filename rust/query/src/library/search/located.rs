//! Where the terms of a search are in the text that a reader sees.

use super::Search;
use super::patterns::{self, occurrences};
use super::tokens::{parts, push_marked_words};
use super::visible::{self, BREAK, PART};
use crate::library::{Meter, Outcome};
use sardonyx_document::{Document, NodeId};
use std::ops::Range;

/// A visible text with its words.
#[derive(Debug)]
pub struct LocatedText {
    /// One line for each block, with single spaces.
    text: String,
    /// Its [marked words](push_marked_words).
    words: String,
    /// Their [`patterns::joined_starts`].
    joined: Vec<usize>,
    /// Where each word, part or run of symbols begins in `words`, and its bytes in `text`.
    places: Vec<(usize, Range<usize>)>,
    /// A bit for the [`Beginning`] of each word and part. Their number is a power of two, and follows the text's length.
    beginnings: Box<[u64]>,
}

/// A hash of the first bytes of a word, by which most terms are known not to be in a text; none for a shorter term.
#[derive(Clone, Copy, Debug)]
pub(super) struct Beginning(Option<u16>);

impl Beginning {
    fn of(letters: impl Iterator<Item = u8>) -> Beginning {
        let (count, bytes) =
            letters.take(4).fold((0, 0_u32), |(count, bytes), byte| (count + 1, bytes << 8 | u32::from(byte)));
        Beginning((count == 4).then_some((bytes.wrapping_mul(0x9e37_79b1) >> 19) as u16))
    }

    pub(super) fn of_pattern(pattern: &str) -> Beginning {
        Beginning::of(patterns::beginning(pattern).bytes())
    }
}

/// The text around an occurrence.
#[derive(Debug, PartialEq, Eq)]
pub struct Passage {
    /// One line. An ellipsis shows where it is cut.
    pub text: String,
    /// The bytes of the occurrence.
    pub span: Range<usize>,
}

impl LocatedText {
    /// What a reader sees of a node.
    pub fn of_node(document: &Document, node: NodeId) -> LocatedText {
        let mut seen = String::new();
        visible::push_node(document, node, &mut seen);
        LocatedText::of_seen(seen)
    }

    /// What a reader sees of a text that may be HTML.
    pub fn of_html(text: &str) -> LocatedText {
        let mut seen = String::new();
        super::html::push_text(text, &mut seen);
        LocatedText::of_seen(seen)
    }

    /// A text that has no markup, and stays as it is. No phrase spans its lines.
    pub fn of_plain(text: &str) -> LocatedText {
        LocatedText { text: text.to_owned(), ..LocatedText::of_lines(&text.replace(PART, " ")) }
    }

    fn of_seen(seen: String) -> LocatedText {
        LocatedText::of_lines(&visible::lines(&visible::with_parts(seen)))
    }

    fn of_lines(lines: &str) -> LocatedText {
        let mut words = String::with_capacity(lines.len() + 2);
        let mut places = Vec::with_capacity(lines.len() / 6);
        let mut marks = lines.match_indices(PART).map(|(at, _)| at).peekable();
        let mut removed = 0;
        parts(&lines.replace('\n', BREAK), |offset, part| {
            push_marked_words(part, &mut words, |at, span| {
                while marks.next_if(|mark| *mark < offset + span.start).is_some() {
                    removed += PART.len_utf8();
                }
                places.push((at, offset + span.start - removed..offset + span.end - removed));
            });
        });
        let length = (words.len() / 4).next_power_of_two().min(128);
        let mut beginnings = vec![0_u64; length].into_boxed_slice();
        let bytes = words.as_bytes();
        for start in memchr::memchr2_iter(b' ', PART as u8, bytes) {
            if let Beginning(Some(hash)) =
                Beginning::of(bytes[start + 1..].iter().copied().filter(|byte| *byte != PART as u8))
            {
                beginnings[(usize::from(hash) / 64) & (length - 1)] |= 1 << (hash % 64);
            }
        }
        LocatedText {
            text: lines.replace(PART, ""),
            joined: patterns::joined_starts(&words),
            words,
            places,
            beginnings,
        }
    }

    /// False if no term with this beginning occurs.
    pub(super) fn may_have(&self, Beginning(hash): Beginning) -> bool {
        let mask = self.beginnings.len() - 1;
        hash.is_none_or(|hash| self.beginnings[(usize::from(hash) / 64) & mask] >> (hash % 64) & 1 == 1)
    }

    /// The visible text.
    pub fn text(&self) -> &str {
        &self.text
    }

    fn in_text(&self, span: &Range<usize>) -> Range<usize> {
        let place = |at: usize| &self.places[self.places.partition_point(|(start, _)| *start <= at) - 1].1;
        place(span.start).start..place(span.end - 1).end
    }

    /// The bytes of each occurrence of the pattern of a term, ascending.
    pub(super) fn spans(&self, pattern: &str, meter: &mut Meter) -> Outcome<Vec<Range<usize>>> {
        Ok(occurrences(&self.words, &self.joined, pattern, meter)?.iter().map(|span| self.in_text(span)).collect())
    }

    /// For each pattern of both sides, the bytes of its occurrences that have a partner.
    pub(super) fn near_spans(
        &self,
        patterns: [Vec<&str>; 2],
        distance: u32,
        meter: &mut Meter,
    ) -> Outcome<Vec<Vec<Range<usize>>>> {
        let [left, right] =
            patterns.each_ref().map(|side| patterns::side(&self.words, &self.joined, side.iter().copied(), meter));
        let sides = patterns::with_partners(&self.words, [left?, right?], distance, meter)?;
        let mut spans = vec![Vec::new(); patterns[0].len() + patterns[1].len()];
        for (side, first) in sides.iter().zip([0, patterns[0].len()]) {
            for occurrence in side {
                spans[first + occurrence.term].push(self.in_text(&occurrence.span));
            }
        }
        Ok(spans)
    }

    /// The bytes that are wanted terms of a search, ascending and apart. The text need not satisfy the search.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn wanted_spans(&self, search: &Search<'_>, meter: &mut Meter) -> Outcome<Vec<Range<usize>>> {
        let mut spans = match search {
            Search::Term(term) => self.spans(&term.pattern, meter)?,
            Search::Near(near) => {
                let patterns = near.sides.each_ref().map(|side| side.iter().map(|term| &*term.pattern).collect());
                self.near_spans(patterns, near.distance, meter)?.concat()
            }
            Search::Not(_) => Vec::new(),
            Search::All(parts) | Search::Any(parts) => {
                parts.iter().map(|part| self.wanted_spans(part, meter)).collect::<Outcome<Vec<_>>>()?.concat()
            }
        };
        spans.sort_by_key(|span| span.start);
        spans.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        Ok(spans)
    }
}

impl Passage {
    /// A hit has the words among so many characters on each side of its term.
    pub const AROUND: usize = 90;

    /// Some bytes of a visible text, with the whole words among the `around` characters on each side, within their line.
    pub fn of(text: &str, span: Range<usize>, around: usize) -> Passage {
        let (before, after) = (&text[..span.start], &text[span.end..]);
        let (opening, before) = match before
            .char_indices()
            .rev()
            .enumerate()
            .find(|(count, (_, found))| *found == '\n' || *count == around)
        {
            None => ("", before),
            Some((_, (at, '\n'))) => ("", &before[at + 1..]),
            Some((_, (at, _))) => ("… ", before[at..].split_once(' ').map_or(&before[at..], |(_, words)| words)),
        };
        let (after, closing) =
            match after.char_indices().enumerate().find(|(count, (_, found))| *found == '\n' || *count == around) {
                None => (after, ""),
                Some((_, (at, '\n'))) => (&after[..at], ""),
                Some((_, (at, ' '))) => (&after[..at], " …"),
                Some((_, (at, _))) => (after[..at].rsplit_once(' ').map_or(&after[..at], |(words, _)| words), " …"),
            };
        let start = opening.len() + before.len();
        Passage {
            text: [opening, before, &text[span.clone()], after, closing].concat(),
            span: start..start + span.len(),
        }
    }
}
