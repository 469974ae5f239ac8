//! Why a document does or does not satisfy a subscription.

use super::Index;
use crate::document::{MatchedNode, node_list};
use crate::errors::{Failed, Fields, work};
use crate::settings::Payload;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};
use sardonyx_document::{Document, Locator, Source};
use sardonyx_index::matcher::Inverted;
use sardonyx_index::{CircuitMode, Filter, Segment, Snapshot};
use sardonyx_query::describe::clauses::{Clause, explain_clauses};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::alternatives::shown;
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_transform::transformer::explain;
use sardonyx_transform::transformer::{self, Transformer as _};
use std::borrow::Cow;

/// Nodes shown per clause.
const NODES_SHOWN: usize = 5;

/// The clauses of a filter, and what a document makes of each.
pub(super) fn filter<'py>(
    index: &Index,
    py: Python<'py>,
    subscription_id: &str,
    payload: &Payload,
    stream: Option<&str>,
    arrival_us: Option<i64>,
) -> PyResult<Bound<'py, PyDict>> {
    let explained = work(py, || {
        let snapshot = index.subscriptions.view().filters;
        let document = index.parsers.parse(payload, arrival_us)?;
        let source = payload.source()?;
        explain_filter(&snapshot, &index.matchers.inverted, subscription_id, &document, &source, stream)
    })?;
    explained.to_dict(py)
}

/// The plan of a transformation, and its result for a document if one is given.
pub(super) fn transformation<'py>(
    index: &Index,
    py: Python<'py>,
    subscription_id: &str,
    payload: Option<Payload>,
    stream: Option<&str>,
    arrival_us: Option<i64>,
) -> PyResult<Bound<'py, PyDict>> {
    let (query, strategy, lines, triggers, outcome) = work(py, || {
        let snapshot = index.subscriptions.view().transformations;
        let Some((number, id)) = snapshot.find(subscription_id) else {
            return Err(Failed::Core(Fields::new("unknown_subscription", "no such transformation is registered")));
        };
        let document = payload.map(|payload| index.parsers.parse(&payload, arrival_us)).transpose()?;
        let planned = document.as_ref().map_or(Cow::Borrowed(&*snapshot), |document| snapshot.plans_for(document));
        let part = &planned.segments[number];
        let subscriber = part.segment.subscription(id);
        let outcome = document.map(|document| {
            match transformer::transform_for(part, id, &document, stream, index.transform_limits()) {
                Ok(result) => (result, None),
                Err(error) => (None, Some(error.to_string())),
            }
        });
        let strategy = part.segment.strategy().name();
        let plan = subscriber.plan();
        let lines = explain::explain(part, plan);
        Ok((subscriber.query.clone(), strategy, lines, explain::triggers(&part.segment, plan), outcome))
    })?;
    let dict = PyDict::new(py);
    dict.set_item("query", &*query)?;
    dict.set_item("strategy", strategy)?;
    dict.set_item("triggers", triggers)?;
    let plan = lines
        .iter()
        .map(|line| {
            let entry = PyDict::new(py);
            entry.set_item("operator", line.operator)?;
            entry.set_item("detail", &line.detail)?;
            entry.set_item("depth", line.depth)?;
            entry.set_item("shared_with", line.shared_with)?;
            entry.set_item("why", &line.why)?;
            Ok(entry)
        })
        .collect::<PyResult<Vec<_>>>()?;
    dict.set_item("plan", plan)?;
    let (result, error) = outcome.unwrap_or_default();
    dict.set_item("matched", result.is_some())?;
    dict.set_item("result", result)?;
    dict.set_item("error", error)?;
    Ok(dict)
}

/// The explanation of a filter, ready for Python.
#[derive(Debug)]
struct Explained {
    matched: bool,
    query: String,
    access: Vec<String>,
    evaluation: Option<&'static str>,
    candidate: bool,
    clauses: Vec<(Clause, Vec<MatchedNode>)>,
}

/// Explains one subscription on one document; `source` is what it was made from.
fn explain_filter(
    snapshot: &Snapshot,
    inverted: &Inverted,
    subscription_id: &str,
    document: &Document,
    source: &Source<'_>,
    stream: Option<&str>,
) -> Result<Explained, Failed> {
    let Some((number, subscription)) = snapshot.find(subscription_id) else {
        return Err(Fields::new("unknown_subscription", format!("there is no subscription {subscription_id:?}")).into());
    };
    let segment = &snapshot.segments[number].segment;
    let filter = segment.view().filter(subscription);
    let query = filter.query();
    let Filter { constants, .. } = &filter;
    let symbols = DocumentSymbols::new(document, segment.symbols());
    let cost_limit = inverted.settings().cost_limit;
    let mut evaluator = Evaluator::new(document, &symbols, cost_limit);
    let prefixes = segment.prefixes_of(subscription);
    let (held, clauses) = explain_clauses(&mut evaluator, query, constants, segment.symbols(), Some(&prefixes))?;
    let access = segment.access_texts(subscription);
    let wanted = segment.stream_of(subscription);
    let stream_matched =
        wanted == sardonyx_index::ANY_STREAM || stream.and_then(|name| segment.stream_number(name)) == Some(wanted);
    let mut locator = Locator::new(document, source);
    Ok(Explained {
        matched: held && stream_matched,
        query: query_text(query, constants, segment.symbols(), Some(&prefixes)),
        access: access.into_iter().map(|text| with_prefixes(text, &prefixes)).collect(),
        evaluation: evaluation(segment, subscription),
        candidate: segment
            .indexed_rows(subscription)
            .iter()
            .any(|(_, row)| inverted.is_candidate(segment, document, *row)),
        clauses: clauses
            .into_iter()
            .map(|clause| {
                let shown = clause.nodes.iter().take(NODES_SHOWN);
                let nodes = shown.map(|node| MatchedNode::new(document, *node, &mut locator)).collect();
                (clause, nodes)
            })
            .collect(),
    })
}

/// How the candidates of a subscription are decided, unless that is the usual way.
fn evaluation(segment: &Segment, subscription: u32) -> Option<&'static str> {
    let mut ways = segment.indexed_rows(subscription).into_iter().map(|(signature, _)| {
        match (signature.is_grouped, segment.circuit_mode(&signature)) {
            (true, _) if signature.has_inexact_members => {
                Some("evaluated only if it passes the conditions that it shares with others")
            }
            (true, _) => Some("decided condition by condition, together with other filters"),
            (_, Some(CircuitMode::Decides)) => Some("decided by where the index finds its conditions"),
            (_, Some(CircuitMode::Evaluates)) => Some("evaluated only where the index finds its conditions"),
            (_, None) => None,
        }
    });
    let first = ways.next()?;
    if ways.all(|way| way == first) { first } else { Some("decided separately for each alternative") }
}

/// What the index looks a filter up by names namespaces in full, as many subscriptions may share it.
fn with_prefixes(text: String, prefixes: &[(&str, &str)]) -> String {
    prefixes.iter().fold(text, |text, (prefix, uri)| {
        let written = if prefix.is_empty() { String::new() } else { format!("{prefix}:") };
        text.replace(&format!("Q{{{}}}", shown(uri)), &written)
    })
}

impl Explained {
    /// As a dictionary.
    fn to_dict<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let dict = PyDict::new(py);
        dict.set_item("matched", self.matched)?;
        dict.set_item("query", &self.query)?;
        dict.set_item("access", &self.access)?;
        dict.set_item("evaluation", self.evaluation)?;
        dict.set_item("candidate", self.candidate)?;
        let clauses = PyList::empty(py);
        for (clause, nodes) in &self.clauses {
            let entry = PyDict::new(py);
            entry.set_item("clause", &clause.text)?;
            entry.set_item("held", clause.held)?;
            entry.set_item("depth", clause.depth)?;
            entry.set_item("nodes", node_list(py, nodes)?)?;
            entry.set_item("reason", &clause.reason)?;
            clauses.append(entry)?;
        }
        dict.set_item("clauses", clauses)?;
        dict.set_item("causes", self.clauses.iter().flat_map(|(clause, _)| &clause.causes).collect::<Vec<_>>())?;
        Ok(dict)
    }
}
