//! Finds which of many string constants a value contains or starts with.
//!
//! The usual method is a [`GramTable`]. A value that resembles many constants at many positions would make it
//! quadratic, so after a step limit the search falls back to an automaton (Aho and Corasick, CACM 18(6), 1975), which
//! is slower but linear.

use super::Strings;
use super::grams::{GramTable, PassingGram};
use aho_corasick::automaton::{Automaton, StateID};
use aho_corasick::nfa::contiguous::NFA;
use aho_corasick::{Anchored, MatchKind};
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use std::sync::OnceLock;

/// Up to this many constants are searched one by one with vector instructions, if the value has at least `LONG_VALUE`
/// bytes.
const FEW_CONSTANTS: usize = 4;
const LONG_VALUE: usize = 64;
/// The automaton takes over after this many comparisons for each byte of the value, plus `STEPS_PER_VALUE`.
const STEPS_PER_BYTE: usize = 4;
const STEPS_PER_VALUE: usize = 256;

/// A fixed set of string constants, compiled for searching. It holds only their numbers, so every call must pass the
/// [`Strings`] that it was built from.
#[derive(Debug)]
#[repr(C)] // most searches read the first fields only
pub struct SubstringSearcher {
    /// The number of the empty string, if that is one of the constants.
    empty: Option<u32>,
    grams: GramTable,
    constants: Vec<u32>,
    /// Built when a value first needs it; `None` if there are too many constants for one automaton.
    automaton: OnceLock<Option<NFA>>,
}

/// The constants already reported for one value. Most values have few, so the first eight need no allocation.
#[derive(Default)]
struct SeenConstants {
    first: [u32; 8],
    count: usize,
    others: Option<HashSet<u32, FixedState>>,
}

impl SeenConstants {
    /// Returns whether the constant is new.
    #[inline]
    fn insert(&mut self, constant: u32) -> bool {
        if self.first[..self.count].contains(&constant) {
            return false;
        }
        let Some(free) = self.first.get_mut(self.count) else {
            return self.others.get_or_insert_default().insert(constant);
        };
        *free = constant;
        self.count += 1;
        true
    }
}

/// A dummy pattern to put before `count` real ones, which keeps the construction of the automaton linear. It is invalid
/// UTF-8, so it never matches.
///
/// The crate `aho-corasick` swaps each match state with an earlier state that is not one. If nearly all states are
/// match states, as for `id1`, `id2` and so on, one state is swapped with all others, and resolving that chain takes
/// quadratic time. The dummy adds enough other states that each is swapped only a few times.
fn spacer(count: usize) -> Option<Vec<u8>> {
    const FEW: usize = 4096;
    const SHARE: usize = 64;
    (count > FEW).then(|| vec![0xFF; count / SHARE])
}

impl SubstringSearcher {
    /// Compiles distinct constants, given by their numbers in `strings`.
    pub fn over(constants: Vec<u32>, strings: Strings<'_>) -> SubstringSearcher {
        let empty = constants.iter().copied().find(|constant| strings.bytes_of(*constant).is_empty());
        SubstringSearcher { empty, grams: GramTable::new(&constants, strings), constants, automaton: OnceLock::new() }
    }

    pub fn memory_bytes(&self) -> usize {
        let automaton = self.automaton.get().and_then(Option::as_ref).map_or(0, NFA::memory_usage);
        automaton + self.grams.memory_bytes() + self.constants.capacity() * size_of::<u32>()
    }

    /// Calls `on_match` for each constant that `value` starts with.
    #[inline(always)]
    pub fn prefixes(&self, value: &[u8], strings: &Strings<'_>, mut on_match: impl FnMut(u32)) {
        self.empty.into_iter().for_each(&mut on_match);
        self.grams.prefixes(value, strings, &mut on_match);
    }

    /// Calls `on_match(constant, at_start)` once for each constant that `value` contains.
    #[inline]
    pub fn scan(&self, value: &[u8], strings: &Strings<'_>, mut on_match: impl FnMut(u32, bool)) {
        if value.len() >= LONG_VALUE && self.constants.len() <= FEW_CONSTANTS {
            return self.scan_for_each(value, strings, &mut on_match);
        }
        let first = self.grams.first_passing(value);
        if first.is_some() || self.empty.is_some() {
            self.scan_from(value, first, strings, on_match);
        }
    }

    #[inline(never)]
    fn scan_from(
        &self,
        value: &[u8],
        first: Option<PassingGram>,
        strings: &Strings<'_>,
        mut on_match: impl FnMut(u32, bool),
    ) {
        let mut seen = SeenConstants::default();
        let mut report_once = |constant: u32, at_start: bool| {
            if seen.insert(constant) {
                on_match(constant, at_start);
            }
        };
        self.empty.into_iter().for_each(|constant| report_once(constant, true));
        let steps = STEPS_PER_VALUE + STEPS_PER_BYTE * value.len();
        if self.grams.occurrences(value, first, strings, steps, &mut report_once).is_none() {
            self.scan_by_automaton(value, strings, &mut report_once);
        }
    }

    fn scan_for_each(&self, value: &[u8], strings: &Strings<'_>, on_match: &mut dyn FnMut(u32, bool)) {
        for constant in &self.constants {
            if let Some(at) = memchr::memmem::find(value, strings.bytes_of(*constant)) {
                on_match(*constant, at == 0);
            }
        }
    }

    #[cold]
    fn scan_by_automaton(&self, value: &[u8], strings: &Strings<'_>, on_match: &mut dyn FnMut(u32, bool)) {
        let automaton = self.automaton.get_or_init(|| {
            let spacer = spacer(self.constants.len());
            let texts = self.constants.iter().map(|constant| strings.bytes_of(*constant));
            let texts = spacer.iter().map(|spacer| &spacer[..]).chain(texts);
            NFA::builder().match_kind(MatchKind::Standard).prefilter(false).build(texts).ok()
        });
        let Some((automaton, mut state)) =
            automaton.as_ref().and_then(|automaton| Some((automaton, automaton.start_state(Anchored::No).ok()?)))
        else {
            return self.scan_for_each(value, strings, on_match);
        };
        let spacers = automaton.patterns_len() - self.constants.len();
        let mut seen: HashSet<u32, FixedState> = HashSet::default();
        let mut report_matches = |state: StateID, end: usize| {
            // The longest match comes first, and the others are its suffixes. If it was seen before, so were they.
            for number in 0..automaton.match_len(state) {
                let pattern = automaton.match_pattern(state, number);
                if !seen.insert(pattern.as_u32()) {
                    break;
                }
                on_match(self.constants[pattern.as_usize() - spacers], automaton.pattern_len(pattern) == end);
            }
        };
        if automaton.is_match(state) {
            report_matches(state, 0);
        }
        for (at, byte) in value.iter().enumerate() {
            state = automaton.next_state(Anchored::No, state, *byte);
            if automaton.is_match(state) {
                report_matches(state, at + 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::predicates::StringPool;

    /// Asserts that every search method agrees with `str::find`.
    fn check(texts: &[String], values: &[String]) {
        let mut pool = StringPool::default();
        let mut constants: Vec<u32> = texts.iter().map(|text| pool.intern(text)).collect();
        constants.sort_unstable();
        constants.dedup();
        let (bytes, offsets, slots) = pool.freeze();
        let strings = Strings { bytes: &bytes, offsets: &offsets, slots: &slots };
        let searcher = SubstringSearcher::over(constants.clone(), strings);
        for value in values {
            let expected: Vec<(u32, bool)> = constants
                .iter()
                .filter_map(|constant| value.find(strings.get(*constant)).map(|at| (*constant, at == 0)))
                .collect();
            let (mut found, mut prefixes) = ([Vec::new(), Vec::new(), Vec::new()], Vec::new());
            let bytes = value.as_bytes();
            searcher.scan(bytes, &strings, |constant, at_start| found[0].push((constant, at_start)));
            searcher.scan_for_each(bytes, &strings, &mut |constant, at_start| found[1].push((constant, at_start)));
            searcher.scan_by_automaton(bytes, &strings, &mut |constant, at_start| found[2].push((constant, at_start)));
            for mut found in found {
                found.sort_unstable();
                assert_eq!(found, expected, "{value}");
            }
            searcher.prefixes(bytes, &strings, |constant| prefixes.push((constant, true)));
            prefixes.sort_unstable();
            assert!(prefixes.iter().eq(expected.iter().filter(|(_, at_start)| *at_start)), "{value}");
        }
    }

    #[test]
    fn each_constant_in_a_value_is_found_once() {
        let mut seed = 1u64;
        let mut texts = |count: usize, longest: u64| -> Vec<String> {
            let mut below = |end: u64| {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (seed >> 33) % end
            };
            let letters = ['a', 'a', 'a', 'b', '\0', 'é'];
            (0..count).map(|_| (0..=below(longest)).map(|_| letters[below(6) as usize]).collect()).collect()
        };
        for count in [1, 4, 30, 600, 12_000] {
            check(&texts(count, 14), &[texts(100, 12), texts(30, 150), vec![String::new()]].concat());
        }
    }

    #[test]
    fn values_that_resemble_many_constants_everywhere() {
        let texts: Vec<String> = (0..200).flat_map(|count| ["a".repeat(count), "a".repeat(count) + "b"]).collect();
        check(&texts[1..], &["a".repeat(3000), "a".repeat(150) + "b", "b".to_owned() + &"a".repeat(500) + "b"]);
    }

    #[test]
    fn many_constants_of_which_each_begins_others() {
        let mut pool = StringPool::default();
        let constants: Vec<u32> = (0..200_000).map(|number| pool.intern(&format!("id{number}"))).collect();
        let (bytes, offsets, slots) = pool.freeze();
        let strings = Strings { bytes: &bytes, offsets: &offsets, slots: &slots };
        let searcher = SubstringSearcher::over(constants.clone(), strings);
        let mut found = Vec::new();
        searcher.scan(b"an id1234", &strings, |constant, at_start| found.push((constant, at_start)));
        searcher.scan_by_automaton(b"an id1234", &strings, &mut |constant, at_start| found.push((constant, at_start)));
        found.sort_unstable();
        assert_eq!(found, [1, 1, 12, 12, 123, 123, 1234, 1234].map(|number| (constants[number], false)));
    }
}
