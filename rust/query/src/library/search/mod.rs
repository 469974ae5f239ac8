//! `sx:search`: the syntax of a search box, over the text that a reader sees.
//!
//! Nodes become their visible text (`visible`, `html`), and that becomes words with a space around each (`tokens`). A
//! term of a search (`syntax`) is a substring of these words, so the index looks it up as it does any other.

pub mod html;
mod syntax;
#[cfg(test)]
mod tests;
mod tokens;
mod visible;

pub(crate) use syntax::QUOTES;
pub use syntax::{PREFIXES, Search, Term};
pub(crate) use tokens::stem;
pub use visible::{visible_text, visible_text_of};

use super::{Environment, Failure, Item, Meter, Outcome, Text, atomize};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::NodeId;

/// The words that are kept for one document take no more bytes than this.
const KEPT_BYTES: usize = 32 << 20;

/// The words of the nodes of one document that have been searched.
#[derive(Debug, Default)]
pub struct SearchedNodes {
    words: HashMap<NodeId, Text<'static>, FixedState>,
    bytes: usize,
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
        let mut all = String::new();
        for item in items {
            let words = self.words_of(item, environment)?;
            environment.meter.charge(1 + words.len() as u64 / 8)?;
            all.push_str(&words);
        }
        Ok(all.into())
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
        let words: Text<'static> = Text::from(tokens::searched_words(&seen));
        if let Item::Node(id) = item
            && self.bytes < KEPT_BYTES
        {
            self.bytes += 64 + words.len();
            self.words.insert(*id, words.clone());
        }
        Ok(words)
    }
}

/// Whether [words](SearchedNodes::words) satisfy a search with an [option](Search::parse_with).
///
/// # Errors
/// More cost than the limit. `FORG0001` for a malformed search, which parsers do not let through.
pub fn satisfies(words: &str, search: &str, option: &str, meter: &mut Meter) -> Outcome<bool> {
    meter.charge_made(search.len())?;
    let search = Search::parse_with(search, option).map_err(|cause| Failure::dynamic("FORG0001", cause))?;
    meter.charge(search.terms().len() as u64 * (1 + words.len() as u64 / 16))?;
    Ok(search.holds(words))
}
