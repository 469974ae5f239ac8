//! What the joins of an index are, and why documents do or do not satisfy one: for people, tests and benchmarks.

use crate::errors::{Failed, Fields};
use crate::settings::Payload;
use arrow_array::builder::{Int64Builder, StringBuilder, UInt32Builder};
use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::ArrowError;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};
use sardonyx_document::{Document, Limits};
use sardonyx_join::Population;
use sardonyx_join::buckets::SerialReason;
use sardonyx_join::engine::session::digest_of;
use sardonyx_join::explain::{Explanation, GivenDocument, RequiredDocuments, explain, required_documents};
use sardonyx_join::extract::witnesses::Witness;
use sardonyx_join::plan::diagnostics::outline::Outline;
use sardonyx_join::plan::parts::{PatternNodeId, SourceKind};
use sardonyx_join::plan::query::STRICTLY_LATER;
use sardonyx_query::describe::outline::{Node, Piece};
use sardonyx_query::syntax::xscl::ast::{Formula, OperatorKind};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A document as it is given to be explained: payload, stream, id and timestamp in microseconds.
pub(crate) type Given = (Payload, Option<String>, String, i64);

/// Explains a join, with the documents that it needs or none.
pub(crate) fn explained(
    population: &Population,
    id: &str,
    given: &[Given],
    limits: &Limits,
) -> Result<(Arc<str>, Explanation), Failed> {
    let Some(subscription) = population.find(id) else {
        return Err(Failed::Core(Fields::new("unknown_subscription", "no such join is registered")));
    };
    let RequiredDocuments { blocks, takes_more } = required_documents(population, subscription);
    if !given.is_empty() && (given.len() < blocks || (given.len() > blocks && !takes_more)) {
        let which = if takes_more { " that have to match" } else { "" };
        let message =
            format!("the join has {blocks} blocks{which}; one document for each is needed, not {}", given.len());
        return Err(Failed::Core(Fields::new("invalid_field", message)));
    }
    let documents =
        given.iter().map(|(payload, ..)| payload.parse(limits)).collect::<Result<Vec<Document>, Failed>>()?;
    let candidates: Vec<GivenDocument<'_>> = given
        .iter()
        .zip(&documents)
        .map(|((payload, stream, id, time), document)| GivenDocument {
            document,
            stream: stream.as_deref(),
            id,
            time: *time,
            digest: digest_of(payload.content()),
        })
        .collect();
    Ok((subscription.query.clone(), explain(population, subscription, &candidates)))
}

/// An explanation as a dictionary.
pub(crate) fn explanation_dict<'py>(
    py: Python<'py>,
    query: &str,
    explanation: &Explanation,
) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    dict.set_item("query", query)?;
    dict.set_item("joined", explanation.joined)?;
    dict.set_item("serial", explanation.serial.map(|reason| reason.to_string()))?;
    dict.set_item("serial_in_tables", explanation.serial.is_some_and(|reason| reason != SerialReason::MayBeRead))?;
    let lines = explanation
        .lines
        .iter()
        .map(|line| {
            let entry = PyDict::new(py);
            entry.set_item("text", &line.text)?;
            entry.set_item("held", line.held)?;
            entry.set_item("depth", line.depth)?;
            entry.set_item("reason", &line.reason)?;
            Ok(entry)
        })
        .collect::<PyResult<Vec<_>>>()?;
    dict.set_item("lines", lines)?;
    Ok(dict)
}

/// An outline as a dictionary.
pub(crate) fn outline_dict<'py>(py: Python<'py>, outline: &Outline) -> PyResult<Bound<'py, PyDict>> {
    let operators = outline.operators.iter().map(|kind| match kind {
        OperatorKind::Join => "join",
        OperatorKind::FollowedBy => "followed_by",
        OperatorKind::Next => "next",
        OperatorKind::Absence => "absence",
    });
    let dict = PyDict::new(py);
    dict.set_item("blocks", outline.blocks.iter().map(|(path, _)| &**path).collect::<Vec<_>>())?;
    dict.set_item("streams", outline.blocks.iter().map(|(_, stream)| stream.as_deref()).collect::<Vec<_>>())?;
    dict.set_item("operators", operators.collect::<Vec<_>>())?;
    dict.set_item("window_us", outline.window_us)?;
    dict.set_item("windows_us", &outline.windows_us)?;
    dict.set_item("look_back_us", outline.look_back_us)?;
    dict.set_item("is_reflexive", outline.is_reflexive)?;
    dict.set_item("having", outline.having.as_deref())?;
    dict.set_item("reads_derived", outline.reads_derived)?;
    dict.set_item("origins", &outline.origins)?;
    let node = |node: &Node| (node.block, node.path.clone(), node.names.clone());
    let roots = outline.roots.iter().map(|root| (&root.filter, &root.name, root.is_element));
    dict.set_item("roots", roots.collect::<Vec<_>>())?;
    dict.set_item("keys", outline.keys.iter().map(node).collect::<Vec<_>>())?;
    let condition = PyList::empty(py);
    for piece in &outline.condition {
        match piece {
            Piece::Text(text) => condition.append(text)?,
            Piece::Variable(variable) => condition.append(node(variable))?,
        }
    }
    dict.set_item("condition", condition)?;
    dict.set_item("has_condition", outline.has_condition)?;
    let aggregates = outline.aggregates.iter().map(|(function, value)| (function.name(), value.as_ref().map(node)));
    dict.set_item("aggregates", aggregates.collect::<Vec<_>>())?;
    let comparisons = outline.comparisons.iter().map(|(place, operator, constant)| (*place, *operator, &**constant));
    dict.set_item("comparisons", comparisons.collect::<Vec<_>>())?;
    dict.set_item("formula", outline.formula.as_ref().map(|own| formula(py, own)).transpose()?)?;
    dict.set_item("is_quiet", outline.is_quiet)?;
    dict.set_item("has_constructor", outline.has_constructor)?;
    Ok(dict)
}

/// The place of a comparison, or `and` or `or` with a list of its operands.
fn formula<'py>(py: Python<'py>, own: &Formula) -> PyResult<Bound<'py, PyAny>> {
    let (word, operands) = match own {
        Formula::Comparison(place) => return place.into_bound_py_any(py),
        Formula::All(operands) => ("and", operands),
        Formula::Any(operands) => ("or", operands),
    };
    (word, operands.iter().map(|own| formula(py, own)).collect::<PyResult<Vec<_>>>()?).into_bound_py_any(py)
}

/// The distinct queries of two blocks: what `sardonyx.relational.joins.reference` evaluates.
pub(crate) fn queries<'py>(py: Python<'py>, population: &Population) -> PyResult<Bound<'py, PyList>> {
    let population = population.without_bounds();
    let parts = population.parts();
    let list = PyList::empty(py);
    for (id, query) in population.queries().iter() {
        let key = &query.key;
        let is_pattern = |source: u32| matches!(parts.sources[source].kind, SourceKind::Pattern { .. });
        if !is_pattern(key.right) || !key.left.is_some_and(is_pattern) {
            continue;
        }
        let nodes = |side: &[PatternNodeId]| -> Vec<(u32, i64)> {
            let place = |id: &u32| side.iter().position(|other| other == id).map_or(-1, |at| at as i64);
            side.iter()
                .map(|id| (*id, parts.pattern_nodes[*id].key.parent.map_or(-1, |parent| place(&parent))))
                .collect()
        };
        let place = |side: &[PatternNodeId], operand: u32| {
            let definition = parts.operands[operand].pattern_node;
            side.iter().position(|other| *other == definition).unwrap_or_default()
        };
        let equalities: Vec<(usize, u32, usize, u32)> = key
            .edges
            .iter()
            .map(|edge| &parts.edges[*edge])
            .map(|edge| {
                (place(&query.left.nodes, edge.left), edge.left, place(&query.right.nodes, edge.right), edge.right)
            })
            .collect();
        let dict = PyDict::new(py);
        dict.set_item("query", id)?;
        dict.set_item("template", 0)?;
        dict.set_item("operator", key.kind.name())?;
        dict.set_item("has_condition", key.condition.is_some())?;
        dict.set_item("is_quiet", key.quiet.is_some())?;
        dict.set_item("has_lower_bound", !(0..=STRICTLY_LATER).contains(&key.min_gap))?;
        dict.set_item("includes_start", key.min_gap == 0)?;
        dict.set_item("window_us", (key.window < i64::MAX).then_some(key.window))?;
        dict.set_item("left", nodes(&query.left.nodes))?;
        dict.set_item("right", nodes(&query.right.nodes))?;
        dict.set_item("equalities", equalities)?;
        let names = query.subscriptions.iter().map(|number| &*population.subscriptions()[*number].id);
        dict.set_item("subscriptions", names.collect::<Vec<_>>())?;
        list.append(dict)?;
    }
    Ok(list)
}

/// Witnesses as the paper's tables RbinW and RdocW: `document`, `definition`, `parent` (a node; -1 for roots), `node`;
/// and `document`, `node`, `operand`, `value`.
pub(crate) fn tables<'m>(
    documents: impl Iterator<Item = (u32, &'m [Witness<'m>])>,
) -> Result<[RecordBatch; 2], ArrowError> {
    let mut bindings: BTreeSet<(u32, u32, i64, u32)> = BTreeSet::new();
    let mut values: BTreeSet<(u32, u32, u32, &str)> = BTreeSet::new();
    for (number, units) in documents {
        for unit in units {
            for (place, binding) in (0_u32..).zip(&unit.bindings) {
                let parent = if place == 0 { -1 } else { i64::from(unit.bindings[binding.parent as usize].node) };
                bindings.insert((number, binding.pattern_node, parent, binding.node));
            }
            for value in &unit.values {
                values.insert((number, unit.bindings[value.binding as usize].node, value.operand, &value.value));
            }
        }
    }
    let mut columns = [UInt32Builder::new(), UInt32Builder::new(), UInt32Builder::new()];
    let mut parents = Int64Builder::new();
    for (document, definition, parent, node) in bindings {
        [document, definition, node].iter().zip(&mut columns).for_each(|(value, column)| column.append_value(*value));
        parents.append_value(parent);
    }
    let [mut a, mut b, mut c] = columns;
    let first: Vec<(&str, ArrayRef)> = vec![
        ("document", Arc::new(a.finish())),
        ("definition", Arc::new(b.finish())),
        ("parent", Arc::new(parents.finish())),
        ("node", Arc::new(c.finish())),
    ];
    let mut columns = [UInt32Builder::new(), UInt32Builder::new(), UInt32Builder::new()];
    let mut texts = StringBuilder::new();
    for (document, node, operand, value) in values {
        [document, node, operand].iter().zip(&mut columns).for_each(|(value, column)| column.append_value(*value));
        texts.append_value(value);
    }
    let [mut a, mut b, mut c] = columns;
    let second: Vec<(&str, ArrayRef)> = vec![
        ("document", Arc::new(a.finish())),
        ("node", Arc::new(b.finish())),
        ("operand", Arc::new(c.finish())),
        ("value", Arc::new(texts.finish())),
    ];
    Ok([RecordBatch::try_from_iter(first)?, RecordBatch::try_from_iter(second)?])
}
