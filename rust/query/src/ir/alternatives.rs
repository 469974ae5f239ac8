//! Prefixes that stand for several namespaces.
//!
//! Such a prefix is bound to one text that lists its *alternatives*: each is a URI, or the beginning of URIs. The text
//! takes the place of a URI wherever queries are kept, compared and numbered, so that two lists with the same members
//! are one namespace. No document can have it: it holds characters that XML forbids.
//!
//! A test of a name in such a namespace has a number of its own, and so have the same tests in its alternatives. What a
//! document's name passes is found from the latter, however many lists there are.

use super::symbols::{NameTest, Symbol, SymbolTable};
use foldhash::fast::FixedState;
use rpds::HashTrieMapSync;
use smallvec::SmallVec;
use std::borrow::Cow;

/// Ends an alternative that is a whole URI.
const WHOLE: char = '\u{1}';
/// Ends an alternative that is the beginning of URIs.
const BEGINNING: char = '\u{2}';
const ENDS: [char; 2] = [WHOLE, BEGINNING];

/// Stands for any namespace, and for none.
pub const ANY: &str = "\u{2}";

/// As the first binding of a transformation or join, this makes every name test accept any namespace. The option
/// `ignore_namespaces` takes this form so that it is stored and compared wherever the bindings are. No query can write
/// the prefix.
pub const IGNORING: (&str, &str) = (ANY, ANY);

/// Whether bindings begin with [`IGNORING`].
#[inline]
pub fn is_ignoring<S: AsRef<str>>(bindings: &[(S, S)]) -> bool {
    bindings.first().is_some_and(|(prefix, uri)| (prefix.as_ref(), uri.as_ref()) == IGNORING)
}

/// What a prefix is bound to that stands for these URIs; a `*` at the end of one stands for whatever may follow, and an
/// empty one for names in no namespace.
///
/// # Errors
/// If there is none, or one has a character that no document can have there; says so.
pub fn namespace<'u>(uris: impl IntoIterator<Item = &'u str>) -> Result<String, String> {
    let mut alternatives = Vec::new();
    for uri in uris {
        if let Some((_, found)) = sardonyx_document::chars::find_forbidden(uri) {
            return Err(format!("the character {found:?} in {uri:?} is not allowed in XML"));
        }
        alternatives.push(match uri.strip_suffix('*') {
            Some(beginning) => format!("{beginning}{BEGINNING}"),
            None => format!("{uri}{WHOLE}"),
        });
    }
    alternatives.sort_unstable();
    alternatives.dedup();
    match &mut alternatives[..] {
        [] => Err("a prefix must stand for at least one URI".to_owned()),
        // The empty text alone would be no binding.
        [only] if only.ends_with(WHOLE) && only.len() > 1 => Ok(only.trim_end_matches(WHOLE).to_owned()),
        several => Ok(several.concat()),
    }
}

/// Whether a URI of a query stands for several.
pub fn is_several(uri: &str) -> bool {
    uri.ends_with(ENDS)
}

/// Whether a name in the namespace `uri` of a document is in the namespace `wanted` of a query.
#[inline]
pub fn admits(wanted: &str, uri: &str) -> bool {
    if !is_several(wanted) {
        return wanted == uri;
    }
    wanted.split_inclusive(ENDS).any(|alternative| match alternative.strip_suffix(BEGINNING) {
        Some(beginning) => uri.starts_with(beginning),
        None => alternative.strip_suffix(WHOLE) == Some(uri),
    })
}

/// The URIs of a namespace of a query, as [`namespace`] takes them.
pub fn uris(uri: &str) -> Vec<String> {
    if !is_several(uri) {
        return vec![uri.to_owned()];
    }
    let given = uri.split_inclusive(ENDS).map(|alternative| match alternative.strip_suffix(BEGINNING) {
        Some(beginning) => format!("{beginning}*"),
        None => alternative.trim_end_matches(WHOLE).to_owned(),
    });
    given.collect()
}

/// A URI of a query for people: alternatives have `|` between them.
pub fn shown(uri: &str) -> Cow<'_, str> {
    if is_several(uri) { Cow::Owned(uris(uri).join("|")) } else { Cow::Borrowed(uri) }
}

/// The namespace of a query in words.
pub fn in_words(uri: &str) -> String {
    let said = uri.split_inclusive(ENDS).map(|alternative| match alternative.strip_suffix(BEGINNING) {
        Some("") => "any".to_owned(),
        Some(beginning) => format!("one that begins with {beginning}"),
        None if alternative == WHOLE.to_string() => "none".to_owned(),
        None => alternative.trim_end_matches(WHOLE).to_owned(),
    });
    said.collect::<Vec<_>>().join(", or ")
}

/// The tests of a symbol table that are in several namespaces, found from those in one.
#[derive(Clone, Debug, Default)]
pub struct Alternatives {
    /// For a test in one alternative, the same tests in all lists that have it.
    lists: HashTrieMapSync<Symbol, SmallVec<Symbol, 1>, FixedState>,
    /// The alternatives that are beginnings of URIs, as namespaces; sorted.
    beginnings: Vec<Box<str>>,
}

impl Alternatives {
    /// Whether no test is in several namespaces.
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty() && self.beginnings.is_empty()
    }

    /// The beginnings of a document's URI that any query names, as namespaces.
    pub(super) fn beginnings_of(&self, uri: &str) -> Vec<&str> {
        let mut found = Vec::new();
        // What lies between a beginning and the URI in order, begins with it, too.
        let mut bound = uri;
        let mut before = self.beginnings.len();
        loop {
            let known = &self.beginnings[..before];
            let at = known.partition_point(|beginning| beginning.trim_end_matches(BEGINNING) <= bound);
            let Some(last) = at.checked_sub(1) else { return found };
            let beginning = known[last].trim_end_matches(BEGINNING);
            if uri.starts_with(beginning) {
                found.push(&*known[last]);
            }
            before = last;
            let same = beginning.char_indices().zip(uri.chars()).find(|((_, a), b)| a != b);
            bound = &uri[..same.map_or(beginning.len(), |((at, _), _)| at)];
        }
    }

    /// Appends the tests that a name passes because it passes this one.
    pub(super) fn extend(&self, passed: Symbol, into: &mut Vec<Symbol>) {
        into.extend(self.lists.get(&passed).into_iter().flatten());
    }
}

/// Makes a new test known to those in its alternatives, if it has several namespaces.
pub(super) fn link(table: &mut (impl SymbolTable + ?Sized), symbol: Symbol, test: NameTest<'_>) {
    let (NameTest::Expanded(uri, _) | NameTest::Namespace(uri)) = test else { return };
    if !is_several(uri) {
        return;
    }
    if uri.ends_with(BEGINNING) && uri.split_inclusive(ENDS).nth(1).is_none() {
        let beginnings = &mut table.alternatives_mut().beginnings;
        // By what they begin with: the mark behind it comes before all other characters.
        if let Err(at) = beginnings.binary_search_by(|known| (**known).cmp(uri)) {
            beginnings.insert(at, uri.into());
        }
        return;
    }
    for alternative in uri.split_inclusive(ENDS) {
        let alternative = alternative.trim_end_matches(WHOLE);
        let member = table.intern(match test {
            NameTest::Expanded(_, local) => NameTest::Expanded(alternative, local),
            _ => NameTest::Namespace(alternative),
        });
        let known = table.alternatives_mut();
        let mut lists = known.lists.get(&member).cloned().unwrap_or_default();
        lists.push(symbol);
        known.lists.insert_mut(member, lists);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ir::symbols::Symbols;

    #[test]
    fn lists_with_the_same_members_are_one_namespace() {
        assert_eq!(namespace(["urn:a"]).as_deref(), Ok("urn:a"));
        assert_eq!(namespace(["urn:a", "urn:a"]).as_deref(), Ok("urn:a"));
        assert_eq!(namespace(["urn:b", "urn:a"]), namespace(["urn:a", "urn:b", "urn:a"]));
        assert_ne!(namespace(["urn:a*"]), namespace(["urn:a"]));
        assert_eq!(namespace([]), Err("a prefix must stand for at least one URI".into()));
        assert!(namespace(["urn:a\u{1}urn:b\u{1}"]).unwrap_err().contains("not allowed in XML"));
        assert_eq!(shown(&namespace(["urn:b*", "urn:a"]).unwrap()), "urn:a|urn:b*");
    }

    #[test]
    fn namespaces_have_words() {
        for (uris, words) in [
            (&["urn:a"][..], "urn:a"),
            (&["urn:b*", "urn:a"], "urn:a, or one that begins with urn:b"),
            (&["", "urn:b"], "none, or urn:b"),
            (&[""], "none"),
            (&["*"], "any"),
        ] {
            assert_eq!(in_words(&namespace(uris.iter().copied()).unwrap()), words);
        }
    }

    #[test]
    fn a_namespace_admits_its_alternatives() {
        let admitted = |uris: &[&str], uri| admits(&namespace(uris.iter().copied()).unwrap(), uri);
        assert!(admitted(&["urn:a", "urn:b"], "urn:b") && !admitted(&["urn:a", "urn:b"], "urn:bb"));
        assert!(admitted(&["urn:a", "urn:b*"], "urn:bb") && admitted(&["urn:b*"], "urn:b"));
        assert!(admitted(&["", "urn:a"], "") && !admitted(&["urn:*"], ""));
        assert!(admitted(&[""], "") && !admitted(&[""], "urn:a"));
        assert!(admitted(&["*"], "") && admitted(&["*"], "urn:a"));
        assert!(admitted(&["urn:a*b"], "urn:a*b") && !admitted(&["urn:a*b"], "urn:acb"));
    }

    #[test]
    fn beginnings_are_found() {
        let mut symbols = Symbols::default();
        for uri in ["urn:a*", "urn:a:1*", "urn:a:2*", "urn:ab*", "urn:a:1:x*", "*", "urn:é*", "urn:b*", "urn:a!*"] {
            symbols.intern(NameTest::Expanded(&namespace([uri]).unwrap(), "x"));
        }
        let found = |uri| {
            let mut found: Vec<String> =
                symbols.alternatives().beginnings_of(uri).into_iter().map(|uri| shown(uri).into_owned()).collect();
            found.sort();
            found
        };
        assert_eq!(found("urn:a:1:y"), ["*", "urn:a*", "urn:a:1*"]);
        assert_eq!(found("urn:a:1"), ["*", "urn:a*", "urn:a:1*"]);
        assert_eq!(found("urn:abc"), ["*", "urn:a*", "urn:ab*"]);
        assert_eq!(found("urn:éa"), ["*", "urn:é*"]);
        assert_eq!(found("urn:zz"), ["*"]);
        assert_eq!(found(""), ["*"]);
    }
}
