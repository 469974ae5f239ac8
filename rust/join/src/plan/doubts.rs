//! A *doubt* is a possible partner of an absence whose block is neither true nor false, because a cast has failed.
//!
//! Such a document has no witness. So each awaited pattern node with a cast has a second filter, which matches only these
//! documents. They are [searched again](crate::extract::doubts), and their keys are [noted](crate::state::doubts).
//! Doubts add no parts to a population, because Spark's checkpoints hold witnesses by the numbers of their parts.

use super::names::{Name, Names};
use super::parts::{DefinitionId, OperandId, SourceId};
use super::population::Population;
use super::query::Query;
use sardonyx_query::ir::cells::{self, Expr, ExprId, Function, NONE, PathStart, QueryBuilder, Step, Type};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use xxhash_rust::xxh3::xxh3_64;

/// Added to the number of a definition to name its filter for doubts.
pub(crate) const DOUBT_FILTER: DefinitionId = 1 << 31;

/// Adds a copy of a condition or path in which every unknown predicate counts as true, and returns its root.
pub fn relaxed(builder: &mut QueryBuilder, id: ExprId) -> ExprId {
    let (facts, expr) = (builder.query(id).facts(id), builder.query(id).expr(id));
    // A number in a predicate is a position, which `or` would turn into a truth value.
    if !facts.can_fail() || matches!(facts.kind(), Type::Number | Type::Any) {
        return id;
    }
    let copy = match expr {
        Expr::And(a, b) => Expr::And(relaxed(builder, a), relaxed(builder, b)),
        Expr::Or(a, b) => Expr::Or(relaxed(builder, a), relaxed(builder, b)),
        Expr::Path(start @ (PathStart::Root | PathStart::Context), first) => {
            let steps: Vec<Step> = builder.query(id).steps(first).collect();
            let mut next = NONE;
            for step in steps.into_iter().rev() {
                let mut predicates: Vec<ExprId> = builder.query(id).list(step.predicates).collect();
                predicates.iter_mut().for_each(|predicate| *predicate = relaxed(builder, *predicate));
                let predicates = builder.list(&predicates);
                next = builder.step(Step { predicates, next, ..step });
            }
            Expr::Path(start, next)
        }
        _ => Expr::Or(id, builder.expr(Expr::Fails(id))),
    };
    builder.expr(copy)
}

/// The predicates of the last step of a path.
pub(crate) fn last_predicates(path: cells::Query<'_>) -> impl Iterator<Item = ExprId> {
    let first = if let Expr::Path(_, first) = path.expr(path.root) { first } else { NONE };
    path.list(path.steps(first).last().map_or(NONE, |step| step.predicates))
}

/// The path of a `WHERE` that a [holder](sardonyx_query::syntax::xscl::ast::Reference::HOLDER) stands for, if that path
/// has a predicate that can fail. Such a predicate drops its node, so the `WHERE` itself sees no error.
pub(crate) fn fallible_reference(holder: cells::Query<'_>) -> Option<ExprId> {
    let Expr::Or(always, reference) = holder.expr(last_predicates(holder).next()?) else { return None };
    let has_fallible_predicate = |id| {
        let filtered = if let Some(Expr::Filter(_, list)) = holder.as_expr(id) { list } else { NONE };
        let predicates = holder.as_step(id).map_or(filtered, |step| step.predicates);
        holder.list(predicates).any(|predicate| holder.facts(predicate).can_fail())
    };
    (holder.call(always) == Some(Function::True) && (always..=reference).any(has_fallible_predicate))
        .then_some(reference)
}

/// Adds the filter for the documents in which an error may hide a node of an absolute path, and returns its root.
pub(super) fn doubt_filter(builder: &mut QueryBuilder, path: ExprId) -> ExprId {
    let mut fails = builder.expr(Expr::Fails(path));
    if let Some(reference) = fallible_reference(builder.query(path)) {
        let reference_fails = builder.expr(Expr::Fails(reference));
        let predicates = builder.list(&[reference_fails]);
        let holders = builder.expr(Expr::Filter(path, predicates));
        fails = builder.expr(Expr::Or(fails, holders));
    }
    let possible = relaxed(builder, path);
    builder.expr(Expr::And(possible, fails))
}

/// A hash of the names of a block's pattern nodes and key operands, in any order. Saved states hold it.
pub(crate) fn block_hash(names: impl Iterator<Item = Name>) -> u64 {
    names.map(|name| xxh3_64(&name)).fold(0, u64::wrapping_add)
}

impl Population {
    /// The absences that await the tuples of a source.
    pub(crate) fn absences_awaiting(&self, source: SourceId) -> impl Iterator<Item = &Query> {
        let timed = self.parts.sources.get(source).into_iter().flat_map(|source| &source.timed);
        let queries = timed.map(|id| &self.queries[*id]);
        queries.filter(move |query| query.key.kind == OperatorKind::Absence && query.key.right == source)
    }

    /// The right operands of a query's equalities.
    pub(crate) fn awaited_key(&self, query: &Query) -> impl Iterator<Item = OperandId> {
        query.key.edges.iter().map(|edge| self.parts.edges[*edge].right)
    }

    /// The [`block_hash`] of the right block of a query.
    pub(crate) fn awaited_block(&self, query: &Query, names: &mut Names<'_>) -> u64 {
        let nodes: Vec<Name> = query.right.nodes.iter().map(|id| names.definition(*id)).collect();
        block_hash(nodes.into_iter().chain(self.awaited_key(query).map(|id| names.operand(id))))
    }

    /// Requests the filters for doubts that a new query needs. Returns the definitions that must be listed again for that.
    pub(super) fn request_doubt_filters(&mut self, query: &Query) -> Vec<DefinitionId> {
        let mut outdated = Vec::new();
        for id in query.right.nodes.iter().copied().filter(|_| query.key.kind == OperatorKind::Absence) {
            let definitions = &self.parts.definitions;
            let mut way = std::iter::successors(definitions.get(id), |node| definitions.get(node.key.parent?));
            if !definitions[id].finds_doubts && way.any(|node| self.paths.get(node.key.path).may_be_unknown()) {
                let definition = &mut self.parts.definitions[id];
                definition.finds_doubts = true;
                outdated.extend(std::mem::take(&mut definition.is_listed).then_some(id));
            }
        }
        outdated
    }
}
