//! The facts from a DTD that transformations and the XPush matcher use for optimisation.
//!
//! Documents need not be valid. Code that relies on these facts first checks that the document agrees with them, and
//! has a fallback if it does not. A DTD therefore changes costs, but never answers.

use crate::bytes::{Read, Reader, Writer};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::{Document, NodeKind};
use std::collections::{BTreeMap, BTreeSet};

/// Beyond this depth, the search assumes that there are several paths.
const MAX_LEVELS: u16 = 64;

/// The nesting and the sibling order of elements that a DTD allows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schema {
    pub elements: ElementGraph,
    /// Chains of element names: among the children of one element, an earlier name never comes after a later one.
    pub sibling_order: Vec<Vec<String>>,
}

impl Schema {
    /// Serialises the schema. Released index files hold this encoding, so only append to it.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.length(self.elements.len());
        for (name, children) in self.elements.children.iter().filter(|(name, _)| &***name != DOCUMENT) {
            out.block(name.as_bytes());
            write_texts(&mut out, children.iter().map(|child| &**child));
        }
        out.length(self.sibling_order.len());
        for chain in &self.sibling_order {
            write_texts(&mut out, chain.iter().map(String::as_str));
        }
        out.bytes
    }

    /// Reverses [`Self::encode`].
    ///
    /// # Errors
    /// If the bytes are truncated or malformed.
    pub fn decode(bytes: &[u8]) -> Read<Schema> {
        let mut reader = Reader::new(bytes);
        let elements = reader.list(|reader| Ok((reader.text()?, reader.list(Reader::text)?)))?;
        let texts = |reader: &mut Reader<'_>| reader.list(|reader| Ok(reader.text()?.to_owned()));
        Ok(Schema { elements: ElementGraph::new(elements), sibling_order: reader.list(texts)? })
    }
}

fn write_texts<'t>(out: &mut Writer, texts: impl ExactSizeIterator<Item = &'t str>) {
    out.length(texts.len());
    texts.for_each(|text| out.block(text.as_bytes()));
}

/// The name of the document node in an [`ElementGraph`].
pub const DOCUMENT: &str = "";

/// The allowed children of each element, and of the document node.
///
/// If exactly one path leads from one element down to another, a `//` between them can be replaced by the steps of that
/// path (Diao and Franklin, VLDB 2003, section 4.3).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ElementGraph {
    children: BTreeMap<Box<str>, BTreeSet<Box<str>>>,
}

/// How many paths lead from one element down to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PathCount<'g> {
    None,
    /// Exactly one path, which starts with this child.
    One(&'g str),
    Many,
}

type PathCounts<'g> = HashMap<&'g str, Option<PathCount<'g>>, FixedState>;

impl ElementGraph {
    /// Builds the graph from each element's allowed children. Names have no namespace. An element that no other element
    /// contains may be the document element.
    pub fn new<'n>(elements: impl IntoIterator<Item = (&'n str, Vec<&'n str>)>) -> ElementGraph {
        let mut children: BTreeMap<Box<str>, BTreeSet<Box<str>>> = BTreeMap::new();
        let mut inner: HashSet<&str, FixedState> = HashSet::default();
        for (name, allowed_children) in elements {
            inner.extend(allowed_children.iter().filter(|child| **child != name));
            for child in &allowed_children {
                children.entry((*child).into()).or_default();
            }
            children.entry(name.into()).or_default().extend(allowed_children.into_iter().map(Into::into));
        }
        let outermost = children.keys().filter(|name| !inner.contains(&***name)).cloned().collect();
        children.insert(DOCUMENT.into(), outermost);
        ElementGraph { children }
    }

    /// The number of elements, without the document node.
    pub fn len(&self) -> usize {
        self.children.len().saturating_sub(1)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// If exactly one path leads from `from` down to `to`, returns its elements, without `from` and with `to`.
    pub fn only_way(&self, from: &str, to: &str) -> Option<Vec<&str>> {
        let mut known = PathCounts::default();
        self.count_paths(from, to, &mut known, 0);
        let mut path = Vec::new();
        let mut at = from;
        loop {
            let Some(Some(PathCount::One(next))) = known.get(at) else { return None };
            path.push(*next);
            if *next == to {
                return Some(path);
            }
            at = next;
        }
    }

    /// A depth-first search, memoised in `known`. An entry of `None` marks an element whose search is in progress.
    fn count_paths<'g>(&'g self, from: &str, to: &str, known: &mut PathCounts<'g>, depth: u16) -> PathCount<'g> {
        let Some((from, children)) = self.children.get_key_value(from) else { return PathCount::None };
        match known.get(&**from) {
            Some(Some(count)) => return *count,
            // A cycle: if it reaches the target at all, it does so by many paths.
            Some(None) => return if self.reaches(from, to) { PathCount::Many } else { PathCount::None },
            None => {}
        }
        if depth > MAX_LEVELS {
            return PathCount::Many;
        }
        known.insert(from, None);
        let mut found = PathCount::None;
        for child in children {
            let below = if **child == *to { PathCount::One(child) } else { PathCount::None };
            for count in [below, self.count_paths(child, to, known, depth + 1)] {
                found = match (found, count) {
                    (PathCount::None, PathCount::One(_)) => PathCount::One(child),
                    (found, PathCount::None) => found,
                    _ => PathCount::Many,
                };
            }
        }
        known.insert(from, Some(found));
        found
    }

    fn reaches(&self, from: &str, to: &str) -> bool {
        let mut stack = vec![from];
        let mut seen: HashSet<&str, FixedState> = HashSet::default();
        while let Some(name) = stack.pop() {
            for child in self.children.get(name).into_iter().flatten() {
                if **child == *to {
                    return true;
                }
                if seen.insert(child) {
                    stack.push(child);
                }
            }
        }
        false
    }

    /// Whether the graph allows every element of the document below its parent.
    pub fn agrees_with(&self, document: &Document) -> bool {
        let names = document.names();
        let mut checked: HashSet<(u32, u32), FixedState> = HashSet::default();
        document.nodes().iter().skip(1).filter(|node| node.kind == NodeKind::Element).all(|node| {
            let (parent, inner) = (document.node(node.parent), &names[node.name as usize]);
            let is_outermost = parent.kind == NodeKind::Root;
            if !is_outermost && !checked.insert((parent.name, node.name)) {
                return true;
            }
            // The parent's namespace was checked when the parent was visited.
            let outer = if is_outermost { DOCUMENT } else { &names[parent.name as usize].local };
            inner.uri.is_empty() && self.children.get(outer).is_some_and(|children| children.contains(&*inner.local))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph() -> ElementGraph {
        ElementGraph::new([
            ("bib", vec!["book"]),
            ("book", vec!["title", "author", "price", "section"]),
            ("author", vec!["last", "first"]),
            ("section", vec!["title", "section", "figure"]),
            ("figure", vec!["title"]),
            ("title", vec![]),
        ])
    }

    #[test]
    fn only_unique_paths_are_found() {
        let graph = graph();
        assert_eq!(graph.only_way("bib", "last"), Some(vec!["book", "author", "last"]));
        assert_eq!(graph.only_way("book", "price"), Some(vec!["price"]));
        assert_eq!(graph.only_way("book", "title"), None);
        assert_eq!(graph.only_way(DOCUMENT, "author"), Some(vec!["bib", "book", "author"]));
        assert_eq!(graph.only_way(DOCUMENT, "bib"), Some(vec!["bib"]));
        assert_eq!(graph.only_way("section", "title"), None);
        assert_eq!(graph.only_way("section", "section"), None);
        assert_eq!(graph.only_way("figure", "title"), Some(vec!["title"]));
        assert_eq!(graph.only_way("title", "book"), None);
        assert_eq!(graph.only_way("unknown", "book"), None);
    }

    #[test]
    fn agreement() {
        let parse =
            |text| sardonyx_document::parse_str(text, &sardonyx_document::Limits::default()).expect("well-formed");
        assert!(graph().agrees_with(&parse("<bib><book><author><last/></author></book></bib>")));
        assert!(!graph().agrees_with(&parse("<bib><last/></bib>")));
        assert!(!graph().agrees_with(&parse("<bib><book xmlns='urn:x'/></bib>")));
        assert!(!graph().agrees_with(&parse("<bib><book><other><last/></other></book></bib>")));
        assert!(!graph().agrees_with(&parse("<book/>")));
        assert!(!graph().agrees_with(&parse("<other/>")));
    }

    #[test]
    fn bytes() {
        let schema = Schema { elements: graph(), sibling_order: vec![vec!["title".to_owned(), "author".to_owned()]] };
        let bytes = schema.encode();
        assert_eq!(Schema::decode(&bytes), Ok(schema));
        assert!(Schema::decode(&bytes[..bytes.len() - 1]).is_err());
    }
}
