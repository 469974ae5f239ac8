//! `sx:search`: the syntax of a search box, over the text that a reader sees.
//!
//! Nodes become their visible text (`visible`, `html`), and that becomes words with a space around each (`tokens`). A
//! term of a search (`syntax`) is a substring of these words, so the index looks it up as it does any other.

mod compiled;
pub mod html;
mod syntax;
#[cfg(test)]
mod tests;
mod tokens;
mod visible;

pub(crate) use syntax::QUOTES;
pub use syntax::{PREFIXES, Search, Term};
pub(crate) use tokens::{loose_pattern, stem};
pub use visible::{visible_text, visible_text_of};

use super::{Environment, Failure, Function, Item, Meter, Outcome, Text, atomize};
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

/// How a search reads its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reading {
    /// Without an option. Punctuation ends no phrase, and a constructed element is HTML if it has a name of HTML.
    Loose,
    /// With [`PREFIXES`]. Punctuation parts the letters of scripts without spaces, and constructed elements are read as
    /// those of a document are.
    Strict,
}

impl Reading {
    /// The reading that the third argument of `sx:search` asks for.
    pub fn of_option(option: &str) -> Reading {
        if option == PREFIXES { Reading::Strict } else { Reading::Loose }
    }

    /// The internal function that gives the words of a text in this reading.
    pub fn function(self) -> Function {
        match self {
            Reading::Loose => Function::SearchedWords,
            Reading::Strict => Function::StrictlySearchedWords,
        }
    }

    /// The reading whose words a function gives, if it gives any.
    pub fn of_function(function: Function) -> Option<Reading> {
        [Reading::Loose, Reading::Strict].into_iter().find(|reading| reading.function() == function)
    }
}

/// The words of the nodes of one document that have been searched, and the long searches that were used.
#[derive(Debug, Default)]
pub struct SearchedNodes {
    words: HashMap<(NodeId, Reading), Text<'static>, FixedState>,
    /// By the address and length of their text, and whether they have prefixes.
    searches: HashMap<(usize, usize, bool), Rc<CompiledSearch>, FixedState>,
    bytes: usize,
    search_bytes: usize,
}

impl SearchedNodes {
    /// The words of some items together. No phrase reaches from one item into the next.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn words<'d>(
        &mut self,
        items: &[Item<'d>],
        reading: Reading,
        environment: &mut Environment<'d, '_>,
    ) -> Outcome<Text<'d>> {
        if let [only] = items {
            return self.words_of(only, reading, environment);
        }
        let mut all = String::new();
        for item in items {
            let words = self.words_of(item, reading, environment)?;
            environment.meter.charge(1 + words.len() as u64 / 8)?;
            all.push_str(&words);
        }
        Ok(all.into())
    }

    /// [`satisfies`] for a search whose text stays where it is as long as this value lives. A long one is read only once.
    pub(crate) fn satisfy(&mut self, words: &str, search: &str, option: &str, meter: &mut Meter) -> Outcome<bool> {
        if search.len() < LONG_SEARCH || !matches!(option, "" | PREFIXES) {
            return satisfies(words, search, option, meter);
        }
        let key = (search.as_ptr().addr(), search.len(), option == PREFIXES);
        if let Some(compiled) = self.searches.get(&key) {
            return compiled.holds(words, meter);
        }
        let compiled = CompiledSearch::of(search, option, meter)?;
        // Words must not crowd out the searches, which cost more to read again.
        if self.search_bytes < KEPT_BYTES {
            self.search_bytes += COMPILED_BYTES * search.len();
            self.searches.insert(key, compiled.clone());
        }
        compiled.holds(words, meter)
    }

    fn words_of<'d>(
        &mut self,
        item: &Item<'d>,
        reading: Reading,
        environment: &mut Environment<'d, '_>,
    ) -> Outcome<Text<'d>> {
        let (document, mut seen) = (environment.document, String::new());
        match item {
            Item::Node(id) => {
                if let Some(words) = self.words.get(&(*id, reading)) {
                    return Ok(words.clone());
                }
                environment.meter.charge(u64::from(document.node(*id).last.saturating_sub(*id)))?;
                environment.meter.charge_made(document.string_value(*id).len())?;
                visible::push_node(document, *id, &mut seen);
            }
            Item::Constructed(fragment) => visible::push_fragment(fragment, reading, environment, &mut seen)?,
            Item::Atomic(_) => {
                let text = atomize(item, environment)?.to_text();
                environment.meter.charge_made(text.len())?;
                html::push_text(&text, &mut seen);
            }
        }
        let words: Text<'static> = Text::from(tokens::searched_words(&seen, reading));
        if let Item::Node(id) = item
            && self.bytes < KEPT_BYTES
        {
            self.bytes += 64 + words.len();
            self.words.insert((*id, reading), words.clone());
        }
        Ok(words)
    }
}

/// Whether [words](SearchedNodes::words) satisfy a search with an [option](Search::parse_with), whose reading they are in.
///
/// # Errors
/// More cost than the limit. `FORG0001` for a malformed search, which parsers do not let through.
pub fn satisfies(words: &str, search: &str, option: &str, meter: &mut Meter) -> Outcome<bool> {
    meter.charge_made(search.len())?;
    let search = Search::parse_with(search, option).map_err(|cause| Failure::dynamic("FORG0001", cause))?;
    meter.charge(search.terms().len() as u64 * (1 + words.len() as u64 / 16))?;
    Ok(search.holds(words))
}
