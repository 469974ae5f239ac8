//! Compiles queries into templates over shared operators (Diao and Franklin, sections 3 and 5).
//!
//! Each path of a `for`, `where` or `return` clause becomes a stream, whose parent is the stream of the variable at
//! which the path starts. Each `where` clause becomes conditions, and the output becomes a template that refers to
//! streams and conditions by id. [`Operators`] interns both, so equal operators get the same id in every query.

pub(crate) mod compile;
pub(crate) mod conditions;
pub(crate) mod interned;
mod memory;
mod schema_rewrite;
pub(crate) mod streams;
pub(crate) mod template;
pub(crate) mod unions;

use conditions::{Condition, ConditionId};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};
use interned::{Interned, intern};
use sardonyx_index::paths::LinearPath;
use sardonyx_index::schema::Schema;
use sardonyx_query::ir::symbols::Symbols;
use schema_rewrite::UniquePathCache;
use std::sync::Arc;
use streams::{PathId, Stream, StreamId};
use template::{StartTag, Template};

/// The streams, conditions and template nodes that the plans of one segment share.
///
/// Each operator is stored once, and its id is its position here. The plan compiler only appends, and nothing changes
/// after the segment is built. The operators' values for a document are cached in a worker, under the same ids.
#[derive(Debug, Default)]
pub struct Operators {
    /// The name tests of all paths and programs.
    pub(crate) symbols: Symbols,
    paths: Vec<LinearPath>,
    path_ids: HashMap<Vec<sardonyx_index::paths::Edge>, PathId, FixedState>,
    streams: Vec<Stream>,
    /// Hashed by parent and steps. The table stores only ids, so a look-up copies nothing.
    stream_ids: HashTable<StreamId>,
    conditions: Vec<Condition>,
    condition_ids: HashTable<ConditionId>,
    hasher: FixedState,
    /// The templates of plans, and the bodies of loops.
    templates: HashTable<Interned<Template>>,
    tags: HashTable<Interned<StartTag>>,
    schema: Option<Arc<Schema>>,
    /// Caches, for `a//b`, the chain of elements from `a` to `b` if the DTD allows exactly one.
    unique_paths: UniquePathCache,
    /// Whether any path was rewritten with the help of `schema`.
    relies_on_schema: bool,
}

impl Operators {
    /// Creates an empty set of operators. `schema` is the DTD that documents are expected to follow.
    pub(crate) fn new(schema: Option<Arc<Schema>>) -> Operators {
        Operators { schema, ..Operators::default() }
    }

    /// Returns the DTD if a path was rewritten with it. The operators are then valid only for conforming documents.
    /// Other documents are still accepted, and run on `Segment::without_schema` instead.
    pub(crate) fn assumed_schema(&self) -> Option<&Schema> {
        self.schema.as_deref().filter(|_| self.relies_on_schema)
    }

    #[inline]
    pub(crate) fn stream(&self, id: StreamId) -> &Stream {
        &self.streams[id as usize]
    }

    fn intern_template(&mut self, template: Template) -> Interned<Template> {
        intern(&mut self.templates, &self.hasher, template)
    }

    fn intern_tag(&mut self, tag: StartTag) -> Interned<StartTag> {
        intern(&mut self.tags, &self.hasher, tag)
    }

    pub fn streams(&self) -> &[Stream] {
        &self.streams
    }

    #[inline]
    pub(crate) fn condition(&self, id: ConditionId) -> &Condition {
        &self.conditions[id as usize]
    }

    pub fn conditions(&self) -> &[Condition] {
        &self.conditions
    }

    /// The absolute paths that the path matcher must find, indexed by [`PathId`].
    pub fn paths(&self) -> &[LinearPath] {
        &self.paths
    }
}
