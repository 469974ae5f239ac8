//! Documents: from the bytes of XML or JSON to a flat, read-only tree. Every other crate reads documents in this form.
//!
//! A [`Document`] is an array of [`Node`]s in document order. A node's id is its pre-order number, an element's
//! attributes come right after it, and everything inside it is the id range up to its last descendant. So "is inside"
//! and "comes before" are comparisons of integers.
//!
//! [`parse`] reads bytes in any encoding, [`parse_str`] text; [`Parser`] does the same and keeps its scratch memory
//! between documents. All refuse input that is malformed or exceeds the [`Limits`]. With [`Limits::json_documents`], JSON
//! is read into the same tree. [`Parsed`] keeps a tree for later questions, [`Splitter`] cuts a large file into record
//! documents, and [`serialize()`] writes nodes as XML again. [`timestamps`] reads the event times that documents carry.
#![deny(unsafe_code)]

mod attributes;
mod builder;
mod canonical;
pub mod chars;
mod declaration;
mod dtd;
mod elements;
mod encoding;
mod entities;
mod error;
mod excerpt;
mod expansion;
mod extents;
mod json;
mod limits;
mod location;
mod markup;
mod names;
#[cfg(any(test, fuzzing, debug_assertions))]
pub mod oracle;
mod parsed;
mod parser;
mod reader;
mod scanner;
mod scopes;
mod search;
mod serialize;
pub mod simd;
mod splitter;
pub mod timestamps;
mod tokens;
mod tree;
mod wrappers;

pub use builder::TreeBuilder;
pub use canonical::canonical;
pub use encoding::{container_format, decode};
pub use entities::Entities;
pub use error::{DocumentError, DocumentErrorKind};
pub use extents::{Extents, Source};
pub use json::{JSON_ROOT, JsonLayout, is_json, json_strings};
pub use limits::{Doctype, Limits};
pub use location::{Locator, NodePaths, position_of};
pub use parsed::Parsed;
pub use parser::{Content, Parser, parse, parse_count, parse_str};
pub use scopes::Scope;
pub use serialize::own_declarations;
pub use serialize::{Serializer, push_escaped_attribute, push_escaped_text, serialize};
pub use simd::Backend;
pub use splitter::{Record, Selection, Sibling, Splitter, SplitterError, SplitterErrorKind, Trimmed};
pub use tree::is_same;
pub use tree::{Document, Name, NameParts, Node, NodeId, NodeKind, XML_URI, XMLNS_URI};
