//! A parse cache for bulk registration: filters that differ only in their literals are parsed once.
//!
//! Large batches usually come from a few *templates*. A fast scan splits a filter's text into its literals and the
//! surrounding text. If the surrounding text was seen before, the literals are the constants of the new filter, and
//! parsing is skipped.
//!
//! This is sound because the scan delimits literals exactly as the lexer does, so the two filters have the same other
//! tokens. A filter becomes a template only if it parsed without error, its constants are exactly its literals, and its
//! normal form does not depend on their values.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Constant, ConstantRef};
use sardonyx_query::syntax::xpath::parser::StaticContext;

pub(super) type TemplateId = u32;

/// The most static contexts (namespaces and options) that are cached. Filters with further contexts are always parsed.
const MAX_CONTEXTS: usize = 16;
/// After this many misses, the cache turns itself off if it has fewer hits than misses.
const TRIAL_MISSES: u32 = 4096;

/// An integer with this many digits is exact as a double.
const EXACT_DIGITS: usize = 15;

const STRING_MARKER: u8 = 1;
const NUMBER_MARKER: u8 = 2;

struct Template {
    id: TemplateId,
    /// For each literal, whether the parser folded a minus sign into its constant.
    negated: Box<[bool]>,
}

/// The templates of one batch. Call [`Self::find`] for each filter; after a miss, parse the filter and call
/// [`Self::learn_last_miss`].
#[derive(Default)]
pub(super) struct TemplateCache<'a> {
    contexts: Vec<StaticContext<'a>>,
    known: HashMap<Box<[u8]>, Template, FixedState>,
    /// The last text with a marker in place of each literal, and the number of its context. Empty if that text cannot
    /// be cached.
    key: Vec<u8>,
    /// The literals of the last text. After a hit, these are its constants.
    pub(super) literals: Vec<ConstantRef<'a>>,
    hits: u32,
    misses: u32,
}

impl<'a> TemplateCache<'a> {
    /// Looks up the template of a text. On a hit, the filter's constants are left in [`Self::literals`].
    pub(super) fn find(&mut self, text: &'a str, context: &StaticContext<'a>) -> Option<TemplateId> {
        self.key.clear();
        let rarely_hits = self.misses > TRIAL_MISSES && self.hits < self.misses;
        if rarely_hits || text.len() > context.limits.length_bytes {
            return None;
        }
        let number = self.contexts.iter().position(|known| known == context).or_else(|| {
            let has_room = self.contexts.len() < MAX_CONTEXTS;
            has_room.then(|| self.contexts.push(*context));
            has_room.then(|| self.contexts.len() - 1)
        })?;
        if !self.split(text) {
            self.key.clear();
            return None;
        }
        self.key.push(number as u8);
        let Some(template) = self.known.get(&*self.key) else {
            self.misses += 1;
            return None;
        };
        self.hits += 1;
        for (literal, _) in self.literals.iter_mut().zip(&template.negated).filter(|(_, negated)| **negated) {
            if let ConstantRef::Number(number) = literal {
                *number = -*number;
            }
        }
        Some(template.id)
    }

    /// Makes the text of the last miss a template, provided that the parsed `constants` are its literals.
    pub(super) fn learn_last_miss(&mut self, constants: &[Constant]) -> Option<TemplateId> {
        if self.key.is_empty() || constants.len() != self.literals.len() {
            return None;
        }
        let mut negated = Vec::with_capacity(constants.len());
        for (literal, constant) in self.literals.iter().zip(constants) {
            negated.push(match (*literal, constant.as_ref()) {
                (ConstantRef::String(a), ConstantRef::String(b)) if a == b => false,
                // Zero is refused, since its value does not show whether the text negates it.
                (ConstantRef::Number(a), ConstantRef::Number(b)) if a == b && a != 0.0 => false,
                (ConstantRef::Number(a), ConstantRef::Number(b)) if a == -b && a != 0.0 => true,
                _ => return None,
            });
        }
        let id = self.known.len() as TemplateId;
        self.known.insert(self.key.as_slice().into(), Template { id, negated: negated.into() });
        Some(id)
    }

    /// Fills `key` and `literals` from a text. Returns false for an unclosed string, or a marker byte outside a string.
    fn split(&mut self, text: &'a str) -> bool {
        self.literals.clear();
        let bytes = text.as_bytes();
        let byte = |at: usize| bytes.get(at).copied().unwrap_or(0);
        let digits = |mut at: usize| {
            while byte(at).is_ascii_digit() {
                at += 1;
            }
            at
        };
        // The text between two literals is copied in one piece, starting at `copied`.
        let (mut at, mut copied) = (0, 0);
        while at < bytes.len() {
            let start = at;
            let kind = match bytes[at] {
                first if STARTS_NAME[usize::from(first)] => {
                    at += bytes[at..].iter().take_while(|byte| CONTINUES_NAME[usize::from(**byte)]).count();
                    continue;
                }
                quote @ (b'"' | b'\'') => {
                    let Some(length) = memchr::memchr(quote, &bytes[at + 1..]) else { return false };
                    self.literals.push(ConstantRef::String(&text[at + 1..at + 1 + length]));
                    at += length + 2;
                    STRING_MARKER
                }
                first if first.is_ascii_digit() || (first == b'.' && byte(at + 1).is_ascii_digit()) => {
                    at = digits(at);
                    let is_whole = byte(at) != b'.';
                    if !is_whole {
                        at = digits(at + 1);
                    }
                    self.literals.push(ConstantRef::Number(if is_whole && at - start <= EXACT_DIGITS {
                        bytes[start..at].iter().fold(0, |total, digit| 10 * total + i64::from(digit - b'0')) as f64
                    } else {
                        text[start..at].parse().unwrap_or(f64::NAN)
                    }));
                    NUMBER_MARKER
                }
                STRING_MARKER | NUMBER_MARKER => return false,
                other => {
                    at += if other == b'.' && byte(at + 1) == b'.' { 2 } else { 1 };
                    continue;
                }
            };
            self.key.extend_from_slice(&bytes[copied..start]);
            self.key.push(kind);
            copied = at;
        }
        self.key.extend_from_slice(&bytes[copied..]);
        true
    }
}

const STARTS_NAME: [bool; 256] = name_bytes(true);
const CONTINUES_NAME: [bool; 256] = name_bytes(false);

/// A table of the bytes that may start a name (`is_first`) or continue one.
const fn name_bytes(is_first: bool) -> [bool; 256] {
    let (mut allowed, mut byte) = ([true; 256], 0_u8);
    while byte < 0x80 {
        let is_later = byte.is_ascii_digit() || byte == b'-' || byte == b'.';
        allowed[byte as usize] = byte.is_ascii_alphabetic() || byte == b'_' || (is_later && !is_first);
        byte += 1;
    }
    allowed
}
