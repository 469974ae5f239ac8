//! Skipping to where a match may begin, by searching for its required literals in any case.

use super::case::variants;
use super::literals::{Extent, Required};
use crate::library::{Meter, Outcome};
use smallvec::SmallVec;

/// Of a literal so many bytes are searched for.
const MOST_BYTES: usize = 8;
/// Literals that begin with the same so many bytes are searched for as one.
const SHARED_BYTES: usize = 4;
/// So many positions are tested at once.
const BLOCK: usize = 32;

/// The first bytes of a literal. In each, the bits in which case variants differ are set.
#[derive(Debug)]
struct Needle {
    bytes: [u8; MOST_BYTES],
    varying: [u8; MOST_BYTES],
    length: usize,
}

impl Needle {
    /// Variants of another length in UTF-8 than the folded character, such as the Kelvin sign, are added to `missed`.
    fn new(literal: &str, missed: &mut Vec<char>) -> Needle {
        let mut needle = Needle { bytes: [0; MOST_BYTES], varying: [0; MOST_BYTES], length: 0 };
        for letter in literal.chars() {
            let place = needle.length..needle.length + letter.len_utf8();
            if place.end > MOST_BYTES {
                break;
            }
            letter.encode_utf8(&mut needle.bytes[place.clone()]);
            for variant in variants(letter) {
                if variant.len_utf8() == place.len() {
                    for (at, byte) in place.clone().zip(variant.encode_utf8(&mut [0; 4]).bytes()) {
                        needle.varying[at] |= needle.bytes[at] ^ byte;
                        needle.bytes[at] |= byte;
                    }
                } else if !missed.contains(&variant) {
                    missed.push(variant);
                }
            }
            needle.length = place.end;
        }
        needle
    }

    #[inline]
    fn admits(&self, place: usize, byte: u8) -> bool {
        byte | self.varying[place] == self.bytes[place]
    }

    /// Where it may next begin, from `at` on.
    fn find(&self, text: &[u8], mut at: usize) -> Option<usize> {
        let is_at = |at: &usize| (0..self.length).all(|place| self.admits(place, text[at + place]));
        let (middle, last) = (self.length / 2, self.length - 1);
        let blocks = |place: usize| text.get(at + place..).unwrap_or_default().as_chunks::<BLOCK>().0;
        let [x, y, z] = [0, middle, last].map(|place| (self.varying[place], self.bytes[place]));
        for ((a, b), c) in blocks(0).iter().zip(blocks(middle)).zip(blocks(last)) {
            // Zero where all three bytes are admitted; without branches, so that it is vectorised.
            let differences: [u8; BLOCK] =
                std::array::from_fn(|at| ((a[at] | x.0) ^ x.1) | ((b[at] | y.0) ^ y.1) | ((c[at] | z.0) ^ z.1));
            if differences.iter().fold(false, |any, difference| any | (*difference == 0))
                && let Some(found) = (at..at + BLOCK).filter(|place| differences[place - at] == 0).find(is_at)
            {
                return Some(found);
            }
            at += BLOCK;
        }
        (at..text.len().saturating_sub(last)).find(is_at)
    }
}

#[derive(Debug)]
pub(super) struct Prefilter {
    needles: Box<[Needle]>,
    /// Characters that the needles would overlook.
    missed: Box<[char]>,
    before: Extent,
}

/// A prefilter at work on one text.
pub(super) struct Scan<'s> {
    prefilter: &'s Prefilter,
    text: &'s str,
    /// For each needle, where it was last found and from where it was searched for; `usize::MAX` if it was not found.
    found: SmallVec<Option<(usize, usize)>, 2>,
}

impl Prefilter {
    pub fn new(mut required: Required) -> Prefilter {
        // The literals are sorted: of those that begin alike, the first is cut to what they share.
        required.literals.dedup_by(|later, earlier| {
            let shared =
                earlier.chars().zip(later.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
            if shared >= SHARED_BYTES {
                earlier.truncate(shared);
            }
            shared >= SHARED_BYTES
        });
        let mut missed = Vec::new();
        let needles = required.literals.iter().map(|literal| Needle::new(literal, &mut missed)).collect();
        Prefilter { needles, missed: missed.into(), before: required.before }
    }

    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.needles) + size_of_val(&*self.missed)
    }

    /// `None` for a text in which it could overlook a match.
    pub fn scan<'s>(&'s self, text: &'s str, meter: &mut Meter) -> Outcome<Option<Scan<'s>>> {
        let bytes = text.as_bytes();
        for missed in &self.missed {
            meter.charge_text(text.len())?;
            let mut buffer = [0; 4];
            let missed = missed.encode_utf8(&mut buffer).as_bytes();
            if memchr::memchr_iter(missed[missed.len() - 1], bytes).any(|at| bytes[..=at].ends_with(missed)) {
                return Ok(None);
            }
        }
        Ok(Some(Scan { prefilter: self, text, found: smallvec::from_elem(None, self.needles.len()) }))
    }
}

impl Scan<'_> {
    /// The first and last position at which matches may begin that have the next literal from `from` on; no match begins
    /// between `from` and the first. `None` if there is no more match.
    pub fn next(&mut self, from: usize, meter: &mut Meter) -> Outcome<Option<(usize, usize)>> {
        let mut literal = usize::MAX;
        for (needle, found) in self.prefilter.needles.iter().zip(&mut self.found) {
            let at = match *found {
                Some((at, searched)) if (searched..=at).contains(&from) => at,
                _ => {
                    let at = needle.find(self.text.as_bytes(), from).unwrap_or(usize::MAX);
                    meter.charge_text(at.min(self.text.len()) - from)?;
                    *found = Some((at, from));
                    at
                }
            };
            literal = literal.min(at);
        }
        if literal == usize::MAX {
            return Ok(None);
        }
        // The bits that vary may have admitted a byte within a character.
        let end = (from..=literal).rev().find(|at| self.text.is_char_boundary(*at)).unwrap_or(from);
        let before = self.prefilter.before;
        let may_precede = |(_, letter): &(usize, char)| !letter.is_ascii() || before.ascii >> *letter as u32 & 1 != 0;
        let preceding = self.text[from..end].char_indices().rev().take(before.length).take_while(may_precede);
        let first = preceding.last().map_or(end, |(at, _)| from + at);
        meter.charge((self.found.len() + (end - first) / 4) as u64)?;
        Ok(Some((first, literal)))
    }
}
