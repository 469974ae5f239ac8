//! Finds the [doubts](crate::plan::doubts) of a document: the keys that it would have if its failed casts had passed.

use super::witnesses::normalized;
use crate::plan::doubts::{fallible_reference, last_predicates, relaxed};
use crate::plan::names::{Name, Names};
use crate::plan::parts::{Definition, DefinitionId, OperandId, Reading, SourceId};
use crate::plan::population::Population;
use crate::plan::query::Query;
use sardonyx_document::{Document, NodeId};
use sardonyx_index::bytes::{Read, Reader, Writer};
use sardonyx_query::eval::{EvaluateError, Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{self, ConstantRef, ExprId, QueryBuilder};
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a node costs in a choice of nodes.
const NODE: u64 = 20;
/// A block with more doubts in one document gets a single doubt for all keys.
const MOST_DOUBTS: usize = 256;
const UNLOCATED: &str = "finding the value exceeds cost_limit";

/// A choice of nodes that would be a witness of an awaited block, but for a dynamic error.
#[derive(Clone, Debug)]
pub struct Doubt {
    pub(crate) source: SourceId,
    /// The [hash](crate::plan::doubts::block_hash) of the block.
    pub(crate) block: u64,
    /// The values that the equalities compare, each with the name of its operand. Empty if it may have any key.
    pub(crate) key: Vec<(Name, String)>,
    /// Its measures for the thresholds of the block, except those that are unknown.
    pub(crate) measures: Vec<(OperandId, i64)>,
    /// The message of the error, which quotes the value.
    pub(crate) error: Arc<str>,
}

impl Doubt {
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.write_u32(self.source);
        writer.write_u64(self.block);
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
            let operand: Name = reader.take(size_of::<Name>())?.as_chunks().0[0];
            Ok((operand, reader.text()?.to_owned()))
        })?;
        let measures = reader.list(|reader| Ok((reader.read_u32()?, reader.read_i64()?)))?;
        Ok(Doubt { source, block, key, measures, error: reader.text()?.into() })
    }
}

/// The doubts of a document that satisfies the doubt filters of the `suspects`. Takes what that costs from what is `left`.
#[cold]
pub(super) fn doubts(
    population: &Population,
    document: &Document,
    symbols: &DocumentSymbols,
    suspects: &BTreeSet<DefinitionId>,
    left: &mut u64,
) -> Vec<Doubt> {
    let parts = population.parts();
    let sources: BTreeSet<SourceId> = suspects.iter().map(|id| parts.definitions[*id].key.source).collect();
    let absences = sources.into_iter().flat_map(|source| population.absences_awaiting(source));
    let mut names = Names::new(population);
    let blocks: BTreeMap<u64, &Query> = absences
        .filter(|query| query.right.nodes.iter().any(|id| suspects.contains(id)))
        .map(|query| (population.awaited_block(query, &mut names), query))
        .collect();
    let mut found = Vec::new();
    for (block, query) in blocks {
        let any_key = |error| Doubt { source: query.key.right, block, key: Vec::new(), measures: Vec::new(), error };
        let Some(choices) = choices(population, document, symbols, &query.right.nodes, left) else {
            found.push(any_key(UNLOCATED.into()));
            continue;
        };
        let first = found.len();
        for choice in choices {
            let Some(error) = choice.iter().find_map(|candidate| candidate.error.clone()) else { continue };
            if found.len() - first == MOST_DOUBTS {
                found.truncate(first);
                found.push(any_key(error));
                break;
            }
            let chosen = |id: OperandId| {
                let place = query.right.nodes.iter().position(|node| *node == parts.operands[id].definition)?;
                Some((&choice[place], parts.operands[id].reading))
            };
            let key = population.awaited_key(query).filter_map(|id| {
                let (candidate, Reading::Text(normal)) = chosen(id)? else { return None };
                Some((names.operand(id), normalized(document.string_value(candidate.node), normal).into_owned()))
            });
            let measures = query.key.bounds_of(false).iter().map(|bound| bound.dimension.operand).filter_map(|id| {
                let (candidate, Reading::Measure(number)) = chosen(id)? else { return None };
                Some((id, candidate.measures[number as usize]?))
            });
            found.push(Doubt { key: key.collect(), measures: measures.collect(), ..any_key(error) });
        }
    }
    found
}

/// A node that a path selects if its unknown predicates count as true.
#[derive(Clone)]
struct Candidate {
    node: NodeId,
    /// One for each threshold of the path; None if the comparison is unknown.
    measures: Vec<Option<i64>>,
    /// The error that makes it doubtful.
    error: Option<Arc<str>>,
}

/// All ways to choose a candidate for each pattern node, parents first; None if that costs more than is `left`.
fn choices(
    population: &Population,
    document: &Document,
    symbols: &DocumentSymbols,
    nodes: &[DefinitionId],
    left: &mut u64,
) -> Option<Vec<Vec<Candidate>>> {
    let mut choices: Vec<Vec<Candidate>> = vec![Vec::new()];
    for definition in nodes.iter().map(|id| &population.parts().definitions[*id]) {
        let path = population.paths().get(definition.key.path);
        let mut builder = QueryBuilder { cells: path.query().cells.to_vec(), constants: Vec::new() };
        let relaxed = relaxed(&mut builder, path.query().root);
        let mut search = PathSearch {
            evaluator: Evaluator::new(document, symbols, 0),
            path: builder.query(path.query().root),
            relaxed,
            constants: path.constants(&definition.loosest[definition.loosest.len() - path.thresholds.len()..]),
            left: &mut *left,
        };
        search.evaluator.quote_values();
        let parent = nodes.iter().position(|id| Some(*id) == definition.key.parent);
        for choice in std::mem::take(&mut choices) {
            for candidate in search.candidates(population, definition, parent.map_or(0, |at| choice[at].node))? {
                *search.left = search.left.checked_sub(NODE * (1 + choice.len() as u64))?;
                choices.push(choice.iter().cloned().chain([candidate]).collect());
            }
        }
    }
    Some(choices)
}

/// Evaluates the path of one pattern node. Its methods return None if they cost more than is `left`.
struct PathSearch<'s> {
    evaluator: Evaluator<'s>,
    path: cells::Query<'s>,
    /// The root of the [`relaxed`] path, in the same cells.
    relaxed: ExprId,
    constants: Vec<ConstantRef<'s>>,
    left: &'s mut u64,
}

impl PathSearch<'_> {
    fn paid<T>(&mut self, result: Result<T, EvaluateError>) -> Option<T> {
        *self.left = self.left.saturating_sub(self.evaluator.cost());
        result.ok()
    }

    /// The nodes of a path, in document order.
    fn nodes(&mut self, path: ExprId, from: NodeId) -> Option<Vec<NodeId>> {
        self.evaluator.allow(*self.left);
        let value = self.evaluator.evaluate_expr(self.path, path, &self.constants, NodeRef::tree(from), 1, 1);
        let Value::Nodes(nodes) = self.paid(value)? else { return Some(Vec::new()) };
        Some(nodes.into_iter().filter(|node| !node.is_namespace()).map(NodeRef::id).collect())
    }

    /// The message of the first error in some expressions at a node.
    fn error(&mut self, exprs: impl IntoIterator<Item = ExprId>, node: NodeId) -> Option<Option<Arc<str>>> {
        for expr in exprs {
            self.evaluator.allow(*self.left);
            let error = self.evaluator.error_at(self.path, expr, &self.constants, NodeRef::tree(node));
            if let Some(error) = self.paid(error)? {
                return Some(Some(error.message.as_str().into()));
            }
        }
        Some(None)
    }

    fn candidates(&mut self, population: &Population, definition: &Definition, from: NodeId) -> Option<Vec<Candidate>> {
        let (path, thresholds) = (self.path, &population.paths().get(definition.key.path).thresholds);
        let (certain, path_error) = (self.nodes(path.root, from)?, self.error([path.root], from)?);
        let mut candidates = Vec::new();
        for node in self.nodes(self.relaxed, from)? {
            let mut measures = Vec::new();
            for threshold in thresholds {
                measures.push(threshold.known_measure(&mut self.evaluator, path, &self.constants, node, self.left)?);
            }
            let error = if certain.binary_search(&node).is_err() || measures.contains(&None) {
                // The first error of the whole path may be that of another node.
                self.error(last_predicates(path), node)?.or_else(|| path_error.clone())
            } else {
                self.error(fallible_reference(path), node)?
            };
            candidates.push(Candidate { node, measures, error });
        }
        Some(candidates)
    }
}
