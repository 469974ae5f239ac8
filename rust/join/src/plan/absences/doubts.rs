//! Builds the filters that detect *doubts*: possible replies whose block is neither true nor false, because a cast
//! failed.
//!
//! For the block `/ship[xs:date(@on) > …]`, a shipment with an unreadable date has no witness, so its order would be
//! reported as absent. To mark that absence as uncertain, each awaited pattern node with a cast gets a second filter,
//! which matches only such documents. `extract/doubts.rs` finds their keys, and `state/uncertainty/doubts.rs` stores
//! them.
//!
//! Doubts add no parts to a population, because Spark's checkpoints hold witnesses by the ids of their parts.

use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{OperandId, PatternNodeId, Reading, SourceId};
use crate::plan::patterns::bounds::Bound;
use crate::plan::patterns::measures::OMITTED;
use crate::plan::patterns::paths::CompiledPath;
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryKey};
use crate::plan::variants::VariantId;
use sardonyx_query::ir::cells::{self, Expr, ExprId, Function, NONE, PathStart, QueryBuilder, Step, Type};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use xxhash_rust::xxh3::xxh3_64;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Added to the id of a pattern node to name its doubt filter.
pub(crate) const DOUBT_FILTER_BIT: PatternNodeId = 1 << 31;

/// Adds a copy of a condition or path in which every predicate that raises an error counts as true. Returns the copy's
/// root.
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

/// The XSCL parser gives a path in a `WHERE` a *holder*: a pattern node with the predicate `[true() or path]`. Returns
/// that path if it has a predicate that can fail. Such a predicate drops its node, so the `WHERE` itself sees no error.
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
pub(crate) fn doubt_filter(builder: &mut QueryBuilder, path: ExprId) -> ExprId {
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

/// Whether a variant can raise an error. The parser assumes so for every list, but a list of texts cannot.
fn can_fail(condition: &CompiledPath) -> bool {
    let query = condition.query();
    let is_text = |id| match query.expr(id) {
        Expr::Sequence(list) => query.list(list).all(|member| query.facts(member).kind().is_text()),
        _ => query.facts(id).kind().is_text(),
    };
    let is_truth = |id| query.facts(id).kind() == Type::Boolean;
    let fails = |id| match query.as_expr(id).filter(|_| query.facts(id).can_fail()) {
        Some(Expr::General(_, a, b)) => !is_text(a) || !is_text(b),
        Some(Expr::And(a, b) | Expr::Or(a, b)) => !is_truth(a) || !is_truth(b),
        Some(Expr::Call(Function::Not, list)) => !query.list(list).all(is_truth),
        other => other.is_some(),
    };
    condition.may_be_unknown() && (0..=query.root).any(fails)
}

/// Hashes the stable names of a block's pattern nodes and key operands, in any order. Saved states contain this hash.
pub(crate) fn structure_hash<'n>(names: impl Iterator<Item = &'n StableName>) -> u64 {
    names.map(|name| xxh3_64(name)).fold(0, u64::wrapping_add)
}

impl Population {
    /// Returns the absence queries whose right side is `source`.
    pub(crate) fn absences_awaiting(&self, source: SourceId) -> impl Iterator<Item = &Query> {
        let timed = self.parts.sources.get(source).into_iter().flat_map(|source| &source.watching_queries);
        let queries = timed.map(|id| &self.queries[*id]);
        queries.filter(move |query| query.key.kind == OperatorKind::Absence && query.key.right == source)
    }

    /// The right operands of a query's equalities.
    pub(crate) fn awaited_key(&self, query: &Query) -> impl Iterator<Item = OperandId> {
        query.key.edges.iter().map(|edge| self.parts.edges[*edge].right)
    }

    pub(crate) fn awaited_block_hash(&self, query: &Query, names: &mut StableNames<'_>) -> u64 {
        let mut parts: Vec<StableName> = query.right.nodes.iter().map(|id| names.pattern_node(*id)).collect();
        parts.extend(self.awaited_key(query).map(|id| names.operand(id)));
        structure_hash(parts.iter()).wrapping_add(self.variants_hash(query, names))
    }

    /// The part of a right block's hash that stands for its split paths, or zero. Saved states contain it.
    pub(crate) fn variants_hash(&self, query: &Query, names: &mut StableNames<'_>) -> u64 {
        if let Some(number) = self.entry_number(query.key.bounds_of(false)) {
            return xxh3_64(&number.to_le_bytes());
        }
        let hashes = query.right.nodes.iter().filter_map(|id| {
            let text = self.paths.full_text(query.written_path(*id)?.path);
            Some(xxh3_64_with_seed(text.as_bytes(), xxh3_64(&names.pattern_node(*id))))
        });
        hashes.fold(0, u64::wrapping_add)
    }

    /// The variants in the right block of a query.
    pub(crate) fn right_variants(&self, query: &Query) -> impl Iterator<Item = VariantId> {
        query.references.variants.iter().copied().filter(|id| {
            let variant = &self.parts.variants[*id];
            let is_threshold = self.parts.variants.tests[&variant.operand].is_threshold();
            let mut bounds = query.key.bounds_of(false).iter().filter(|bound| bound.min != OMITTED);
            bounds.any(|bound| {
                bound.dimension.operand == variant.operand && (is_threshold || bound.min == variant.bound())
            })
        })
    }

    /// Replaces [`Self::variants_hash`] in a doubt that applies to all variants. It keeps the doubts of blocks with
    /// optional tests apart from those of the block that is only their structure.
    pub(crate) fn any_variant_hash(&self, query: &QueryKey) -> u64 {
        let is_test = |bound: &Bound| matches!(self.parts.operands[bound.dimension.operand].reading, Reading::Test(_));
        query.bounds_of(false).iter().any(is_test).into()
    }

    /// Marks the pattern nodes and variants of a new query that need doubt filters. Returns the pattern nodes
    /// whose filters must be replaced.
    pub(crate) fn request_doubt_filters(&mut self, query: &Query) -> Vec<PatternNodeId> {
        let needs_filter = |id: &VariantId| {
            let variant = &self.parts.variants[*id];
            query.key.kind == OperatorKind::Absence
                && !variant.has_doubt_filter
                && can_fail(self.paths.get(variant.condition))
        };
        let mut outdated: Vec<VariantId> = self.right_variants(query).filter(needs_filter).collect();
        outdated.iter().for_each(|id| self.parts.variants[*id].has_doubt_filter = true);
        let tested: Vec<_> =
            outdated.iter().map(|id| self.parts.operands[self.parts.variants[*id].operand].pattern_node).collect();
        for id in query.right.nodes.iter().copied().filter(|_| query.key.kind == OperatorKind::Absence) {
            let pattern_nodes = &self.parts.pattern_nodes;
            let mut ancestors =
                std::iter::successors(pattern_nodes.get(id), |node| pattern_nodes.get(node.key.parent?));
            if !pattern_nodes[id].has_doubt_filter
                && (tested.contains(&id) || ancestors.any(|node| self.paths.get(node.key.path).may_be_unknown()))
            {
                let pattern_node = &mut self.parts.pattern_nodes[id];
                pattern_node.has_doubt_filter = true;
                outdated.extend(std::mem::take(&mut pattern_node.has_filter).then_some(id));
            }
        }
        outdated
    }
}
