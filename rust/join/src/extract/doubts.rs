//! Finds the *doubts* of a document: the replies that it would contain if its failed casts had succeeded.
//!
//! This runs only after a doubt filter has matched (`plan/absences/doubts.rs`). Each awaited block is evaluated again
//! with *relaxed* paths, in which a predicate that raises an error counts as true. Every choice of nodes that involves
//! an error is a doubt, and makes the absences with its key uncertain.

use super::witnesses::normalized;
use crate::plan::absences::doubts::{fallible_reference, last_predicates, relaxed};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{OperandId, PatternNodeId, Reading, SourceId};
use crate::plan::patterns::thresholds::Threshold;
use crate::plan::population::Population;
use crate::plan::query::Query;
use sardonyx_document::{Document, NodeId};
use sardonyx_index::bytes::{Read, Reader, Writer};
use sardonyx_query::eval::{EvaluateError, Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{self, Constant, ConstantRef, ExprId, QueryBuilder};
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NODE_COST: u64 = 20;
/// A block with more doubts in one document gets a single doubt for all keys.
const MAX_DOUBTS: usize = 256;
const COST_LIMIT_MESSAGE: &str = "finding the value exceeds cost_limit";

/// A choice of nodes that would be a witness of an awaited block, but for a dynamic error.
#[derive(Clone, Debug)]
pub(crate) struct Doubt {
    pub(crate) source: SourceId,
    pub(crate) block_hash: u64,
    /// The compared values, each with the stable name of its operand. Empty means any key.
    pub(crate) key: Vec<(StableName, String)>,
    /// The measures for the block's thresholds, except those that an error has hidden.
    pub(crate) measures: Vec<(OperandId, i64)>,
    /// The message of the error, which quotes the value.
    pub(crate) error: Arc<str>,
}

impl Doubt {
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.write_u32(self.source);
        writer.write_u64(self.block_hash);
        writer.length(self.key.len());
        for (operand, value) in &self.key {
            writer.bytes.extend(operand);
            writer.block(value.as_bytes());
        }
        writer.length(self.measures.len());
        for (operand, measure) in &self.measures {
            writer.write_u32(*operand);
            writer.write_i64(*measure);
        }
        writer.block(self.error.as_bytes());
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<Doubt> {
        let (source, block) = (reader.read_u32()?, reader.read_u64()?);
        let key = reader.list(|reader| {
            let operand: StableName = reader.take(size_of::<StableName>())?.as_chunks().0[0];
            Ok((operand, reader.text()?.to_owned()))
        })?;
        let measures = reader.list(|reader| Ok((reader.read_u32()?, reader.read_i64()?)))?;
        Ok(Doubt { source, block_hash: block, key, measures, error: reader.text()?.into() })
    }
}

/// `suspects` are the pattern nodes and variants whose doubt filters have matched. A block that costs more than
/// `remaining` gets one doubt for all keys.
#[cold]
pub(super) fn find_doubts(
    population: &Population,
    document: &Document,
    symbols: &DocumentSymbols,
    suspects: &BTreeSet<PatternNodeId>,
    remaining: &mut u64,
) -> Vec<Doubt> {
    let parts = population.parts();
    let sources: BTreeSet<SourceId> = suspects.iter().filter_map(|id| population.source_of(*id)).collect();
    let absences = sources.into_iter().flat_map(|source| population.absences_awaiting(source));
    let mut names = StableNames::new(population);
    let blocks: BTreeMap<u64, &Query> = absences
        .filter(|query| {
            query.right.nodes.iter().copied().chain(population.right_variants(query)).any(|id| suspects.contains(&id))
        })
        .map(|query| (population.awaited_block_hash(query, &mut names), query))
        .collect();
    let mut found = Vec::new();
    for (block, query) in blocks {
        let any_key =
            |error| Doubt { source: query.key.right, block_hash: block, key: Vec::new(), measures: Vec::new(), error };
        let Some(choices) = choices(population, document, symbols, query, remaining) else {
            found.push(any_key(COST_LIMIT_MESSAGE.into()));
            continue;
        };
        let first = found.len();
        for choice in choices {
            let Some(error) = choice.iter().find_map(|candidate| candidate.error.clone()) else { continue };
            if found.len() - first == MAX_DOUBTS {
                found.truncate(first);
                found.push(any_key(error));
                break;
            }
            let chosen = |id: OperandId| {
                let position = query.right.nodes.iter().position(|node| *node == parts.operands[id].pattern_node)?;
                Some((&choice[position], parts.operands[id].reading))
            };
            let key = population.awaited_key(query).filter_map(|id| {
                let (candidate, Reading::Text(normal)) = chosen(id)? else { return None };
                Some((names.operand(id), normalized(document.string_value(candidate.node), normal).into_owned()))
            });
            let measures = query.key.bounds_of(false).iter().map(|bound| bound.dimension.operand).filter_map(|id| {
                let (candidate, reading) = chosen(id)?;
                let tests = query.written_path(parts.operands[id].pattern_node).map_or(&[][..], |path| &path.tests);
                let position = match reading {
                    Reading::Measure(number) => number as usize,
                    _ => tests.iter().position(|test| *test == id)?,
                };
                Some((id, (*candidate.measures.get(position)?)?))
            });
            found.push(Doubt { key: key.collect(), measures: measures.collect(), ..any_key(error) });
        }
    }
    found
}

/// A node that the relaxed path selects.
#[derive(Clone)]
struct CandidateNode {
    node: NodeId,
    /// One for each threshold of the path; `None` if the comparison is unknown.
    measures: Vec<Option<i64>>,
    /// `None` if the node matches without any error.
    error: Option<Arc<str>>,
}

/// Returns all ways to choose a candidate for each pattern node of the query's right side. Returns `None` if the
/// budget runs out.
fn choices(
    population: &Population,
    document: &Document,
    symbols: &DocumentSymbols,
    query: &Query,
    remaining: &mut u64,
) -> Option<Vec<Vec<CandidateNode>>> {
    let nodes = &query.right.nodes;
    let mut choices: Vec<Vec<CandidateNode>> = vec![Vec::new()];
    for (id, pattern_node) in nodes.iter().map(|id| (id, &population.parts().pattern_nodes[*id])) {
        let written = query.written_path(*id);
        let path = population.paths().get(written.map_or(pattern_node.key.path, |written| written.path));
        let loosest_constants = path.loosest_constants();
        let constants = if written.is_some_and(|written| !written.tests.is_empty()) {
            loosest_constants.iter().map(Constant::as_ref).collect()
        } else {
            path.constants(&pattern_node.loosest_bounds[pattern_node.loosest_bounds.len() - path.thresholds.len()..])
        };
        let mut builder = QueryBuilder { cells: path.query().cells.to_vec(), constants: Vec::new() };
        let relaxed = relaxed(&mut builder, path.query().root);
        let mut search = PathSearch {
            evaluator: Evaluator::new(document, symbols, 0),
            path: builder.query(path.query().root),
            relaxed,
            constants,
            remaining: &mut *remaining,
        };
        search.evaluator.quote_values();
        let parent = nodes.iter().position(|id| Some(*id) == pattern_node.key.parent);
        for choice in std::mem::take(&mut choices) {
            for candidate in search.candidates(&path.thresholds, parent.map_or(0, |at| choice[at].node))? {
                *search.remaining = search.remaining.checked_sub(NODE_COST * (1 + choice.len() as u64))?;
                choices.push(choice.iter().cloned().chain([candidate]).collect());
            }
        }
    }
    Some(choices)
}

/// Evaluates the path of one pattern node. Its methods return `None` if `remaining` runs out.
struct PathSearch<'s> {
    evaluator: Evaluator<'s>,
    path: cells::Query<'s>,
    /// The root of the [`relaxed`] path, in the same cells.
    relaxed: ExprId,
    constants: Vec<ConstantRef<'s>>,
    remaining: &'s mut u64,
}

impl PathSearch<'_> {
    fn pay_for<T>(&mut self, result: Result<T, EvaluateError>) -> Option<T> {
        *self.remaining = self.remaining.saturating_sub(self.evaluator.cost());
        result.ok()
    }

    /// The nodes of a path, in document order.
    fn nodes(&mut self, path: ExprId, from: NodeId) -> Option<Vec<NodeId>> {
        self.evaluator.allow(*self.remaining);
        let value = self.evaluator.evaluate_expr(self.path, path, &self.constants, NodeRef::tree(from), 1, 1);
        let Value::Nodes(nodes) = self.pay_for(value)? else { return Some(Vec::new()) };
        Some(nodes.into_iter().filter(|node| !node.is_namespace()).map(NodeRef::id).collect())
    }

    /// Evaluates `exprs` at a node, and returns the first error message, or `Some(None)` if there is no error.
    fn error(&mut self, exprs: impl IntoIterator<Item = ExprId>, node: NodeId) -> Option<Option<Arc<str>>> {
        for expr in exprs {
            self.evaluator.allow(*self.remaining);
            let error = self.evaluator.error_at(self.path, expr, &self.constants, NodeRef::tree(node));
            if let Some(error) = self.pay_for(error)? {
                return Some(Some(error.message.as_str().into()));
            }
        }
        Some(None)
    }

    fn candidates(&mut self, thresholds: &[Threshold], from: NodeId) -> Option<Vec<CandidateNode>> {
        let path = self.path;
        let (certain, path_error) = (self.nodes(path.root, from)?, self.error([path.root], from)?);
        let mut candidates = Vec::new();
        for node in self.nodes(self.relaxed, from)? {
            let mut measures = Vec::new();
            for threshold in thresholds {
                measures.push(threshold.known_measure(
                    &mut self.evaluator,
                    path,
                    &self.constants,
                    node,
                    self.remaining,
                )?);
            }
            let error = if certain.binary_search(&node).is_err() || measures.contains(&None) {
                // The first error of the whole path may be that of another node.
                self.error(last_predicates(path), node)?.or_else(|| path_error.clone())
            } else {
                self.error(fallible_reference(path), node)?
            };
            candidates.push(CandidateNode { node, measures, error });
        }
        Some(candidates)
    }
}
