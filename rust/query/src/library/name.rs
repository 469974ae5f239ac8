//! Qualified names, as queries write them.

use super::failure::{Failure, Outcome, quoted};
use super::text::trim;
use sardonyx_document::chars::is_ncname;
use sardonyx_document::{XML_URI, XMLNS_URI};
use std::hash::{Hash, Hasher};

/// A resolved name.
#[derive(Clone, Debug)]
pub struct Name {
    /// Prefix as written, empty if none; only constructors look at it.
    pub prefix: Box<str>,
    /// Namespace URI, empty for none.
    pub uri: Box<str>,
    /// Local part.
    pub local: Box<str>,
}

/// A name whose prefix counts: what constructors write.
#[derive(Clone, Debug)]
pub struct ExactName(pub Name);

impl ExactName {
    /// The name of an element or attribute that a text stands for: `local`, `prefix:local` or `Q{uri}local`.
    /// `namespaces` are prefixes with their URIs, sorted; the empty prefix is that of names without one.
    ///
    /// # Errors
    /// `XQDY0074` for a text that is no name or has an unknown prefix, `XQDY0044` and `XQDY0096` for reserved names.
    pub fn computed(text: &str, is_element: bool, namespaces: &[(Box<str>, Box<str>)]) -> Outcome<ExactName> {
        let text = trim(text);
        let invalid = |fault: &str| Failure::dynamic("XQDY0074", format!("the computed name {} {fault}", quoted(text)));
        let bound = |prefix: &str| {
            namespaces.binary_search_by(|(known, _)| (**known).cmp(prefix)).ok().map(|at| namespaces[at].1.clone())
        };
        let (prefix, uri, local): (&str, Box<str>, &str) =
            match (text.strip_prefix("Q{").and_then(|rest| rest.split_once('}')), text.split_once(':')) {
                (Some((uri, local)), _) if !uri.contains('{') => {
                    let uri = uri.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
                    (if uri == XML_URI { "xml" } else { "" }, uri.into(), local)
                }
                (None, Some((prefix, local))) if is_ncname(prefix) => {
                    let unbound = || invalid("has a prefix that the query does not bind to one namespace");
                    (prefix, bound(prefix).ok_or_else(unbound)?, local)
                }
                _ => ("", bound("").unwrap_or_default(), text),
            };
        if !is_ncname(local) {
            return Err(invalid("is no XML name"));
        }
        let is_declaration =
            prefix == "xmlns" || *uri == *XMLNS_URI || (!is_element && uri.is_empty() && local == "xmlns");
        if is_declaration || (prefix == "xml") != (*uri == *XML_URI) {
            let code = if is_element { "XQDY0096" } else { "XQDY0044" };
            return Err(Failure::dynamic(code, format!("the computed name {} is reserved", quoted(text))));
        }
        Ok(ExactName(Name { prefix: prefix.into(), uri, local: local.into() }))
    }
}

/// Whether `name` and `other` are one expanded name.
fn same(name: &Name, other: &Name) -> bool {
    name.local == other.local && name.uri == other.uri
}

impl PartialEq for Name {
    fn eq(&self, other: &Name) -> bool {
        same(self, other)
    }
}

impl Eq for Name {}

impl Hash for Name {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.uri.hash(state);
        self.local.hash(state);
    }
}

impl PartialEq for ExactName {
    fn eq(&self, other: &ExactName) -> bool {
        same(&self.0, &other.0) && self.0.prefix == other.0.prefix
    }
}

impl Eq for ExactName {}

impl Hash for ExactName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
        self.0.prefix.hash(state);
    }
}
