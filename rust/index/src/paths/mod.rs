//! Matches all linear paths of a segment in one pass over a document.
//!
//! The paths form a trie, which is the NFA of YFilter (Diao et al., "Path Sharing and Predicate Evaluation for
//! High-Performance XML Filtering", TODS 2003, section 3). It has a node for each distinct path prefix, and `//` is a
//! node that loops on every element. A DFA is built over it lazily, only for the paths that occur in documents (Green
//! et al., "Processing XML Streams with Deterministic Automata", ICDT 2003).
//!
//! A [`TrieBuilder`] collects [`LinearPath`]s and freezes into a [`FlatTrie`], whose arrays a [`Trie`] borrows. A
//! [`PathCache`] is one thread's DFA, and reads a [`Class`] of equivalent names for each document node. Patterns use
//! two more facts about paths: `implies` tests whether one path guarantees another, and a `Reach` is the number of
//! levels that some steps descend.

mod lazy_dfa;
mod linear;
mod reach;
mod trie;

pub use lazy_dfa::{Class, DEAD, PathCache, StateId};
pub(crate) use linear::implies;
pub use linear::{Edge, EdgeKind, LinearPath};
pub(crate) use reach::Reach;
pub(crate) use trie::PathSuffix;
pub use trie::{FlatTrie, Trie, TrieBuilder, TrieNode};
