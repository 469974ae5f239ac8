//! Long searches, such as a list of thousands of names, at a cost that follows the text and not the number of terms.
//!
//! The terms are sorted, and looked up at each word of the text. Each group knows how many of its parts hold in a text
//! without any term, so only the groups above a term that was found are looked at.

use super::{Search, patterns};
use crate::library::{Failure, Meter, Outcome};
use foldhash::fast::{FixedState, RandomState};
use hashbrown::{HashMap, HashSet};
use std::cell::RefCell;
use std::rc::Rc;

/// A thread forgets its compiled searches when their texts have more bytes. They take about ten times as many.
const CACHED_BYTES: usize = 2 << 20;
/// Cost of looking up the terms that begin at one word.
const WORD: u64 = 3;

/// Searches by their text, and the bytes of these.
type Cache = (HashMap<String, Rc<CompiledSearch>, RandomState>, usize);

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
}

/// `OR` or `AND` of some parts.
#[derive(Debug)]
struct Group {
    above: Option<u32>,
    /// It holds if so many of its parts do.
    needed: i32,
    /// So many hold in a text without any term.
    held: i32,
}

#[derive(Debug)]
struct Term {
    pattern: Box<str>,
    group: u32,
    is_wanted: bool,
    /// The last term before it whose pattern its own begins with.
    shorter: Option<u32>,
}

/// A search, ready for many texts.
#[derive(Debug)]
pub(super) struct CompiledSearch {
    /// The first one has the whole search as its only part.
    groups: Vec<Group>,
    /// By pattern.
    terms: Vec<Term>,
    /// The terms that are no substrings. Each is checked in every text.
    checked: Vec<Term>,
    /// A bit for the [`beginning`] of each term, so that most words need no look-up.
    beginnings: [u64; 32],
}

/// A hash of the three bytes behind the space that a pattern or the rest of some words begins with.
fn beginning(text: &str) -> Option<usize> {
    let [_, a, b, c] = *text.as_bytes().first_chunk()?;
    Some((u32::from_le_bytes([a, b, c, 0]).wrapping_mul(0x9e37_79b1) >> 21) as usize)
}

impl CompiledSearch {
    /// The search with this text. Compiling is charged whether or not the thread has done it before, so that no
    /// answer depends on that.
    pub(super) fn of(search: &str, meter: &mut Meter) -> Outcome<Rc<CompiledSearch>> {
        meter.charge_made(search.len())?;
        CACHE.with_borrow_mut(|(known, bytes)| {
            if let Some(compiled) = known.get(search) {
                return Ok(compiled.clone());
            }
            let parsed = Search::parse(search).map_err(|cause| Failure::dynamic("FORG0001", cause))?;
            if *bytes > CACHED_BYTES {
                known.clear();
                *bytes = 0;
            }
            *bytes += search.len();
            Ok(known.entry(search.to_owned()).or_insert(Rc::new(CompiledSearch::new(parsed))).clone())
        })
    }

    fn new(search: Search<'_>) -> CompiledSearch {
        let mut compiled = CompiledSearch {
            groups: vec![Group { above: None, needed: 1, held: 0 }],
            terms: Vec::new(),
            checked: Vec::new(),
            beginnings: [0; 32],
        };
        compiled.add(search, 0, true);
        for term in &compiled.terms {
            match beginning(&term.pattern) {
                Some(hash) => compiled.beginnings[hash / 64] |= 1 << (hash % 64),
                None => compiled.beginnings.fill(u64::MAX),
            }
        }
        let terms = &mut compiled.terms;
        terms.sort_unstable_by(|a, b| a.pattern.cmp(&b.pattern));
        for at in 1..terms.len() {
            let mut before = std::iter::successors(Some(at as u32 - 1), |at| terms[*at as usize].shorter);
            terms[at].shorter = before.find(|other| terms[at].pattern.starts_with(&*terms[*other as usize].pattern));
        }
        compiled
    }

    /// Adds a part of a group, or its opposite.
    fn add(&mut self, search: Search<'_>, group: u32, is_wanted: bool) {
        let (needs_all, parts) = match search {
            Search::Term(term) => return self.add_term(term.pattern, group, is_wanted),
            Search::Near(near) => return self.add_term(near.pattern(), group, is_wanted),
            Search::Not(part) => return self.add(*part, group, !is_wanted),
            Search::All(parts) => (is_wanted, parts),
            Search::Any(parts) => (!is_wanted, parts),
        };
        let needed = if needs_all { parts.len() as i32 } else { 1 };
        let own = self.groups.len();
        self.groups.push(Group { above: Some(group), needed, held: 0 });
        parts.into_iter().for_each(|part| self.add(part, own as u32, is_wanted));
        self.groups[group as usize].held += i32::from(self.groups[own].held >= needed);
    }

    fn add_term(&mut self, pattern: String, group: u32, is_wanted: bool) {
        self.groups[group as usize].held += i32::from(!is_wanted);
        let terms = if patterns::is_checked(&pattern) { &mut self.checked } else { &mut self.terms };
        terms.push(Term { pattern: pattern.into(), group, is_wanted, shorter: None });
    }

    /// Whether some words satisfy it.
    pub(super) fn holds(&self, words: &str, meter: &mut Meter) -> Outcome<bool> {
        let mut found = HashSet::<u32, FixedState>::default();
        // By how much the terms that were found have changed what holds in a group.
        let mut changes = HashMap::<u32, i32, FixedState>::default();
        meter.charge_text(words.len())?;
        // Every pattern begins with a space.
        for rest in memchr::memchr_iter(b' ', words.as_bytes()).map(|at| &words[at..]) {
            meter.charge(WORD)?;
            if beginning(rest).is_some_and(|hash| self.beginnings[hash / 64] >> (hash % 64) & 1 == 0) {
                continue;
            }
            // The last pattern that sorts before the text begins with all patterns that the text begins with.
            let last = (self.terms.partition_point(|term| &*term.pattern <= rest) as u32).checked_sub(1);
            for number in std::iter::successors(last, |at| self.terms[*at as usize].shorter) {
                let term = &self.terms[number as usize];
                meter.charge_text(term.pattern.len())?;
                if rest.starts_with(&*term.pattern) {
                    if !found.insert(number) {
                        break;
                    }
                    self.change(term, &mut changes);
                }
            }
        }
        for term in &self.checked {
            if patterns::is_found(words, &term.pattern, meter)? {
                self.change(term, &mut changes);
            }
        }
        Ok(self.groups[0].held + changes.get(&0).copied().unwrap_or(0) > 0)
    }

    /// Tells the groups above a term that it is there.
    fn change(&self, term: &Term, changes: &mut HashMap<u32, i32, FixedState>) {
        let (mut at, by) = (Some(term.group), if term.is_wanted { 1 } else { -1 });
        while let Some(number) = at {
            let (group, change) = (&self.groups[number as usize], changes.entry(number).or_insert(0));
            let held = group.held + *change >= group.needed;
            *change += by;
            at = group.above.filter(|_| held != (group.held + *change >= group.needed));
        }
    }
}
