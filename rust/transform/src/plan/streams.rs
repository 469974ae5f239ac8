//! Node streams: the shared operators for paths (Diao and Franklin, sections 3.1 to 3.3).
//!
//! The path matcher finds only absolute paths. A relative path such as `$item/price` is therefore appended to the path
//! of its variable, and the matches are later joined with the variable's bindings. This file interns streams, and
//! chooses an [`AccessMethod`] for each. `execute/streams.rs` computes their nodes.

use super::Operators;
use crate::analysis::fallibility::is_infallible_step;
use crate::evaluate::Program;
use sardonyx_index::paths::{Edge, EdgeKind, LinearPath};
use sardonyx_query::ir::cells as xpath;
use sardonyx_query::ir::symbols::{NameTest, SymbolTable, Symbols};
use sardonyx_query::syntax::xquery::ast::{Expr, NodeTest, Path, Step};
use std::hash::BuildHasher;
use std::sync::Arc;

pub(crate) type StreamId = u32;
/// Identifies a linear path in the path matcher.
pub(crate) type PathId = u32;

/// The longest relative path of a variable-depth join, which keeps a set of edges in one `u64`.
const MAX_JOIN_EDGES: usize = 62;

/// The way in which the nodes of a stream are computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AccessMethod {
    /// The stream starts at the document, and consists of the matches of this path.
    Absolute(PathId),
    /// Each match of the path belongs to the binding that is this many levels above the match.
    FixedDepthJoin(PathId, u16),
    /// The relative path contains `//`. Each match belongs to all bindings from which these edges lead to the match.
    VariableDepthJoin(PathId, Box<[Edge]>),
    /// The evaluator follows the path from each binding. If a path is given and has no match, the stream is empty.
    Navigation(Option<PathId>),
}

/// A path from a variable or from the document, shared by all queries that contain it.
///
/// Streams form a forest, and are identified by their parent and their steps. The value of a stream on a document is a
/// list of nodes, grouped by the binding of the parent stream from which they were reached.
#[derive(Clone, Debug)]
pub struct Stream {
    /// The stream of the variable at which the path starts, or `None` for the document.
    pub(crate) parent: Option<StreamId>,
    /// The number of ancestor streams.
    pub(crate) level: u32,
    /// The path. If the stream has a parent, the context item stands for the parent's binding.
    pub(crate) expr: Arc<Expr>,
    /// `expr`, compiled for the evaluator.
    pub(crate) program: Program,
    pub(crate) access: AccessMethod,
    /// The equivalent absolute path, if this stream and all its ancestors are linear.
    pub(crate) linear: Option<LinearPath>,
    /// Whether some query reached this stream through the DTD's rewrite of a `//`. Only explanations use this.
    pub(crate) is_rewritten_by_schema: bool,
}

impl Stream {
    pub(super) fn steps(&self) -> &[Step] {
        match &*self.expr {
            Expr::Path(path) => &path.steps,
            _ => &[],
        }
    }

    /// Returns a path that must have a match if the stream has any node.
    pub(crate) fn necessary_path(&self) -> Option<PathId> {
        match self.access {
            AccessMethod::Absolute(path)
            | AccessMethod::FixedDepthJoin(path, _)
            | AccessMethod::VariableDepthJoin(path, _) => Some(path),
            AccessMethod::Navigation(path) => path,
        }
    }
}

impl Operators {
    /// Returns the stream of `steps` below `parent`, adding it if necessary. The steps must be axis steps whose
    /// predicates use no variables.
    pub(crate) fn intern_stream(&mut self, parent: Option<StreamId>, steps: &[Step]) -> StreamId {
        match self.expand_descendant_steps(parent, steps) {
            None => self.intern_steps(parent, steps),
            Some(steps) => {
                let id = self.intern_steps(parent, &steps);
                self.streams[id as usize].is_rewritten_by_schema = true;
                id
            }
        }
    }

    fn intern_steps(&mut self, parent: Option<StreamId>, steps: &[Step]) -> StreamId {
        let hash = self.hasher.hash_one((parent, steps));
        let streams = &self.streams;
        let is_same = |id: &StreamId| {
            let stream = &streams[*id as usize];
            stream.parent == parent && stream.steps() == steps
        };
        if let Some(id) = self.stream_ids.find(hash, is_same) {
            return *id;
        }
        let start = if parent.is_none() { Expr::Root } else { Expr::Context };
        let expr = if steps.is_empty() { start } else { Expr::Path(Box::new(Path { start, steps: steps.to_vec() })) };
        let mut relative = LinearPath::default();
        let mut is_exact = true;
        for step in steps {
            is_exact &= push_linear_step(&mut relative, step, &mut self.symbols);
        }
        is_exact &= relative.is_exact() && !relative.edges.is_empty();
        let base = match parent {
            None => Some(LinearPath::default()),
            Some(parent) => self.stream(parent).linear.clone(),
        };
        let absolute = base.map(|mut base| {
            base.edges.extend(relative.edges.iter().copied());
            base
        });
        let path = match &absolute {
            // An empty path matches every document, so the path matcher has nothing to find.
            Some(absolute) if !absolute.edges.is_empty() => Some(self.intern_path(absolute)),
            _ => None,
        };
        let access = match (path, parent) {
            (Some(path), None) if is_exact => AccessMethod::Absolute(path),
            (Some(path), Some(_)) if is_exact => {
                let steps = relative.edges.iter().filter(|edge| edge.kind() != EdgeKind::Gap).count();
                if steps == relative.edges.len() {
                    AccessMethod::FixedDepthJoin(path, steps as u16)
                } else if relative.edges.len() <= MAX_JOIN_EDGES {
                    AccessMethod::VariableDepthJoin(path, relative.edges.as_slice().into())
                } else {
                    AccessMethod::Navigation(Some(path))
                }
            }
            (path, _) => AccessMethod::Navigation(path),
        };
        let id = self.streams.len() as StreamId;
        self.streams.push(Stream {
            parent,
            level: parent.map_or(0, |parent| self.streams[parent as usize].level + 1),
            program: Program::compile(&expr, 0, parent.is_some(), &mut self.symbols),
            expr: Arc::new(expr),
            access,
            linear: absolute.filter(|_| is_exact),
            is_rewritten_by_schema: false,
        });
        let (streams, hasher) = (&self.streams, &self.hasher);
        self.stream_ids.insert_unique(hash, id, |id| {
            let stream = &streams[*id as usize];
            hasher.hash_one((stream.parent, stream.steps()))
        });
        id
    }

    fn intern_path(&mut self, path: &LinearPath) -> PathId {
        if let Some(id) = self.path_ids.get(&path.edges[..]) {
            return *id;
        }
        let id = self.paths.len() as PathId;
        self.path_ids.insert(path.edges.to_vec(), id);
        self.paths.push(path.clone());
        id
    }
}

/// Appends a step to a linear path. Returns `false` if the step or its predicates had to be dropped.
fn push_linear_step(path: &mut LinearPath, step: &Step, symbols: &mut Symbols) -> bool {
    let Step::Axis { axis, test, predicates } = step else {
        path.truncated = true;
        return false;
    };
    let Some(test) = xpath_node_test(*axis, test, symbols) else {
        path.truncated = true;
        return false;
    };
    path.push(&xpath::Step { axis: *axis, test, predicates: xpath::NONE, next: xpath::NONE });
    // A predicate can fail even if the later steps select nothing, so those steps must not be required.
    path.truncated |= !is_infallible_step(step);
    predicates.is_empty()
}

/// Converts an XQuery node test into an XPath 1.0 test. Returns `None` for an unsupported test, and for a test that no
/// node of the axis can pass.
pub(crate) fn xpath_node_test(axis: xpath::Axis, test: &NodeTest, symbols: &mut Symbols) -> Option<xpath::NodeTest> {
    let mut name = |test: NameTest<'_>| Some(xpath::NodeTest::Name(symbols.intern(test)));
    let element_axis = axis != xpath::Axis::Attribute;
    match test {
        NodeTest::Node => Some(xpath::NodeTest::Node),
        NodeTest::Any => Some(xpath::NodeTest::Any),
        NodeTest::Name(tested_name) => name(NameTest::Expanded(&tested_name.uri, &tested_name.local)),
        NodeTest::Local(local) => name(NameTest::Local(local)),
        NodeTest::Namespace(uri) => name(NameTest::Namespace(uri)),
        NodeTest::Text => Some(xpath::NodeTest::Text),
        NodeTest::Element(None) if element_axis => Some(xpath::NodeTest::Any),
        NodeTest::Element(Some(tested_name)) if element_axis => {
            name(NameTest::Expanded(&tested_name.uri, &tested_name.local))
        }
        _ => None,
    }
}
