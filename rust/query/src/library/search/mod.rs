//! `sx:search`: the syntax of a search box, over the text that a reader sees.
//!
//! Nodes become their visible text (`visible`, `html`), and that becomes words with a space around each (`tokens`).
//! `lexer` and `parser` read a search into a tree of terms (`syntax`). Most terms are substrings of the words
//! (`patterns`), so the index looks them up as it does any other. `located` finds where they are.

mod ambiguities;
mod compiled;
mod hits;
pub mod html;
mod lexer;
mod located;
mod parser;
pub(crate) mod patterns;
mod syntax;
#[cfg(test)]
mod tests;
mod tokens;
pub mod upgrade;
mod visible;

pub use hits::{Hit, HitFinder, ParsedSearches};
pub(crate) use lexer::{QUOTES, is_only_a_word};
pub use located::{LocatedText, Passage};
pub use parser::{Parsed, parse};
pub use syntax::{Near, Search, Term};
pub(crate) use tokens::PUNCTUATION;
pub use visible::visible_text;

use super::{Environment, Failure, Item, Meter, Outcome, Text, atomize};
use compiled::CompiledSearch;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::NodeId;
use std::rc::Rc;

/// The words that are kept for one document take no more bytes than this.
const KEPT_BYTES: usize = 32 << 20;
/// A search of so many bytes is compiled. The terms of a shorter one are found faster one by one.
const LONG_SEARCH: usize = 256;
/// A compiled search takes about so many bytes for each byte of its text.
const COMPILED_BYTES: usize = 10;

/// The words of the nodes of one document that have been searched, and the long searches that were used.
#[derive(Debug, Default)]
pub struct SearchedNodes {
    words: HashMap<NodeId, Text<'static>, FixedState>,
    /// The last several nodes that were searched together, and their words. Each term of a search asks for them.
    together: Option<(Vec<NodeId>, Text<'static>)>,
    /// By the address and length of their text.
    searches: HashMap<(usize, usize), Rc<CompiledSearch>, FixedState>,
    bytes: usize,
    search_bytes: usize,
}

impl SearchedNodes {
    /// The words of some items together. No phrase reaches from one item into the next.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn words<'d>(&mut self, items: &[Item<'d>], environment: &mut Environment<'d, '_>) -> Outcome<Text<'d>> {
        if let [only] = items {
            return self.words_of(only, environment);
        }
        let nodes = || items.iter().map(|item| if let Item::Node(id) = item { Some(*id) } else { None });
        if let Some((_, words)) =
            self.together.as_ref().filter(|(known, _)| nodes().eq(known.iter().copied().map(Some)))
        {
            environment.meter.charge(items.len() as u64)?;
            return Ok(words.clone());
        }
        let mut all = String::new();
        for item in items {
            let words = self.words_of(item, environment)?;
            environment.meter.charge(1 + words.len() as u64 / 8)?;
            all.push_str(&words);
        }
        let all: Text<'static> = all.into();
        self.together = nodes().collect::<Option<_>>().map(|nodes| (nodes, all.clone()));
        Ok(all)
    }

    /// [`satisfies`] for a search whose text stays where it is as long as this value lives. A long one is read only once.
    pub(crate) fn satisfy(&mut self, words: &str, search: &str, meter: &mut Meter) -> Outcome<bool> {
        if search.len() < LONG_SEARCH {
            return satisfies(words, search, meter);
        }
        let key = (search.as_ptr().addr(), search.len());
        if let Some(compiled) = self.searches.get(&key) {
            return compiled.holds(words, meter);
        }
        let compiled = CompiledSearch::of(search, meter)?;
        // Words must not crowd out the searches, which cost more to read again.
        if self.search_bytes < KEPT_BYTES {
            self.search_bytes += COMPILED_BYTES * search.len();
            self.searches.insert(key, compiled.clone());
        }
        compiled.holds(words, meter)
    }

    fn words_of<'d>(&mut self, item: &Item<'d>, environment: &mut Environment<'d, '_>) -> Outcome<Text<'d>> {
        let (document, mut seen) = (environment.document, String::new());
        match item {
            Item::Node(id) => {
                if let Some(words) = self.words.get(id) {
                    return Ok(words.clone());
                }
                environment.meter.charge(u64::from(document.node(*id).last.saturating_sub(*id)))?;
                environment.meter.charge_made(document.string_value(*id).len())?;
                visible::push_node(document, *id, &mut seen);
            }
            Item::Constructed(fragment) => visible::push_fragment(fragment, environment, &mut seen)?,
            Item::Atomic(_) => {
                let text = atomize(item, environment)?.to_text();
                environment.meter.charge_made(text.len())?;
                html::push_text(&text, &mut seen);
            }
        }
        let words: Text<'static> = Text::from(tokens::searched_words(&visible::with_parts(seen)));
        if let Item::Node(id) = item
            && self.bytes < KEPT_BYTES
        {
            self.bytes += 64 + words.len();
            self.words.insert(*id, words.clone());
        }
        Ok(words)
    }
}

/// Whether [words](SearchedNodes::words) satisfy a search.
///
/// # Errors
/// More cost than the limit. `FORG0001` for a malformed search, which parsers do not let through.
pub fn satisfies(words: &str, search: &str, meter: &mut Meter) -> Outcome<bool> {
    meter.charge_made(search.len())?;
    let search = Search::parse(search).map_err(|cause| Failure::dynamic("FORG0001", cause))?;
    search.holds(words, meter)
}
