//! Which searches of releases up to 0.7.0 have got another meaning.

use super::lexer::Operators;
use super::parser::read;
use super::patterns::{is_checked, specials};
use super::tokens::is_unspaced;
use super::{Search, Term};

/// How the meaning of a search has changed, if it has. `has_option` says whether its call has a third argument.
pub fn change(text: &str, has_option: bool) -> Option<String> {
    let search = Search::parse(text).ok()?;
    if read(text, &[], Operators::Capitals).is_ok_and(|former| former.search != search) {
        return Some(format!("it now means `{search}`"));
    }
    search.terms().into_iter().find_map(|(Term { written, pattern, .. }, _)| {
        let words = || pattern.split_ascii_whitespace();
        if is_checked(pattern) || (!has_option && specials(written).next().is_some()) {
            Some(format!("the wildcards or symbols of `{written}` were ignored"))
        } else if !has_option && words().zip(words().skip(1)).any(|(word, _)| is_unspaced(word)) {
            Some(format!("punctuation now ends the phrase `{written}`"))
        } else {
            None
        }
    })
}
