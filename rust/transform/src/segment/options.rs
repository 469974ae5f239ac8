//! The options for compiling a segment, including the strategy for sharing work between plans.

use sardonyx_index::schema::Schema;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use std::sync::Arc;

/// The options with which all queries of a segment are compiled.
#[derive(Clone, Debug, Default)]
pub struct CompileOptions {
    pub strategy: Strategy,
    /// The DTD that documents are expected to follow. Documents that violate it are still transformed correctly.
    pub schema: Option<Arc<Schema>>,
    pub limits: QueryLimits,
}

/// How much work the plans share (Diao and Franklin, sections 3 and 5).
///
/// Each strategy includes the sharing of the strategies before it, and the code relies on that order. All strategies
/// give the same results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Strategy {
    /// The evaluator runs every query on every document. This is the oracle for the other strategies.
    Naive,
    /// The path matcher finds the paths of `for` clauses (PathSharing-F).
    For,
    /// The path matcher also finds the paths of `where` clauses (PathSharing-FW).
    ForWhere,
    /// The path matcher also finds the paths of `return` clauses (PathSharing-FWR).
    ForWhereReturn,
    /// The results of joins, selections and grouping are also cached across plans.
    #[default]
    Shared,
}

impl Strategy {
    pub const ALL: [Strategy; 5] =
        [Strategy::Naive, Strategy::For, Strategy::ForWhere, Strategy::ForWhereReturn, Strategy::Shared];

    /// The name in settings and explanations.
    pub fn name(self) -> &'static str {
        match self {
            Strategy::Naive => "naive",
            Strategy::For => "F",
            Strategy::ForWhere => "FW",
            Strategy::ForWhereReturn => "FWR",
            Strategy::Shared => "shared",
        }
    }
}
