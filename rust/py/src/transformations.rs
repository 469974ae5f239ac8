//! Results of transformations as Arrow, and single queries.

use crate::document::borrow;
use crate::errors::work;
use crate::settings::{AllLimits, Payload, cost_limit_or_default};
use arrow_array::builder::{LargeStringBuilder, StringBuilder};
use arrow_array::cast::AsArray;
use arrow_array::types::UInt32Type;
use arrow_array::{Array, ArrayRef, DictionaryArray, RecordBatch, StringArray, UInt32Array};
use arrow_schema::ArrowError;
use hashbrown::HashMap;
use pyo3::prelude::*;
use pyo3::types::PyMapping;
use sardonyx_document::{Document, NodeKind, Serializer};
use sardonyx_query::eval::{Evaluator, Focus, Program};
use sardonyx_query::ir::cells::QueryBuilder;
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::library::Item;
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use sardonyx_query::syntax::{xpath, xquery};
use sardonyx_transform::Snapshot;
use sardonyx_transform::error::TransformError;
use sardonyx_transform::evaluate::text_of;
use sardonyx_transform::transformer::Transformed;
use std::sync::Arc;

/// Collects results for Arrow: each different text and id once.
#[derive(Default)]
pub(crate) struct ResultTable {
    documents: Vec<u32>,
    subscribers: Vec<u32>,
    ids: StringBuilder,
    /// By segment and number.
    known: HashMap<(usize, u32), u32>,
    /// The results of a batch may be more than 2 GiB.
    texts: LargeStringBuilder,
    text_count: u32,
    keys: Vec<u32>,
}

impl ResultTable {
    /// Adds the results of one document: what each segment made of it.
    pub(crate) fn add(&mut self, number: u32, snapshot: &Snapshot, stream: Option<&str>, transformed: &[Transformed]) {
        for (segment, (part, transformed)) in snapshot.segments.iter().zip(transformed).enumerate() {
            let mut written: Vec<Option<u32>> = vec![None; transformed.results.len()];
            for (subscriber, at) in transformed.recipients(part, stream) {
                let key = *written[at].get_or_insert_with(|| {
                    self.texts.append_value(&transformed.results[at].text);
                    self.text_count += 1;
                    self.text_count - 1
                });
                let next = self.known.len() as u32;
                let id = *self.known.entry((segment, subscriber)).or_insert_with(|| {
                    self.ids.append_value(&part.segment.subscription(subscriber).id);
                    next
                });
                self.documents.push(number);
                self.subscribers.push(id);
                self.keys.push(key);
            }
        }
    }

    /// Matches of filters and the results, ordered by document: `document`, `subscription_id` and `result`, which is
    /// null for filters.
    pub(crate) fn join(mut self, matches: &RecordBatch) -> Result<RecordBatch, ArrowError> {
        let documents = matches.column(0).as_primitive::<UInt32Type>();
        let ids = matches.column(1).as_dictionary::<UInt32Type>();
        let (names, own_names) = (ids.values().as_string::<i32>(), self.ids.finish());
        let shift = names.len() as u32;
        let bytes = names.value_data().len() + own_names.value_data().len();
        if i32::try_from(bytes).is_err() {
            return Err(ArrowError::OffsetOverflowError(bytes));
        }
        let names: StringArray = names.iter().chain(own_names.iter()).collect();
        let filters = documents.values().iter().zip(ids.keys().values()).map(|(document, id)| (*document, *id, None));
        let transformations = self.documents.iter().zip(&self.subscribers).zip(&self.keys);
        let transformations = transformations.map(|((document, id), key)| (*document, id + shift, Some(*key)));
        let mut rows: Vec<(u32, u32, Option<u32>)> = filters.chain(transformations).collect();
        // A stable sort: filters first, each in its own order.
        rows.sort_by_key(|(document, ..)| *document);
        let column = |value: fn(&(u32, u32, Option<u32>)) -> u32| UInt32Array::from_iter_values(rows.iter().map(value));
        let ids = DictionaryArray::<UInt32Type>::try_new(column(|row| row.1), Arc::new(names))?;
        let results: UInt32Array = rows.iter().map(|row| row.2).collect();
        let results = DictionaryArray::<UInt32Type>::try_new(results, Arc::new(self.texts.finish()))?;
        RecordBatch::try_from_iter_with_nullable([
            ("document", Arc::new(column(|row| row.0)) as ArrayRef, false),
            ("subscription_id", Arc::new(ids), false),
            ("result", Arc::new(results), true),
        ])
    }
}

/// The result of one query on one document, by the exact evaluator.
#[pyfunction]
#[pyo3(signature = (query, payload, namespaces=None, limits=None, cost_limit=None))]
pub(crate) fn evaluate_xquery(
    py: Python<'_>,
    query: &str,
    payload: Payload,
    namespaces: Option<&Bound<'_, PyMapping>>,
    limits: Option<&Bound<'_, PyMapping>>,
    cost_limit: Option<u64>,
) -> PyResult<String> {
    let pairs = crate::document::namespaces(namespaces)?;
    let limits = AllLimits::read(limits)?;
    work(py, || {
        let module = parse(query, &StaticContext { namespaces: &borrow(&pairs), limits: limits.query })?;
        let document = payload.parse(&limits.document)?;
        Ok(text_of(&module, &document, cost_limit_or_default(cost_limit))?)
    })
}

/// The items of an `xpath3` expression on one document, evaluated strictly: the type and the text of each.
#[pyfunction]
#[pyo3(signature = (query, payload, namespaces=None, arrival_us=None, cost_limit=None))]
pub(crate) fn evaluate_xpath3(
    py: Python<'_>,
    query: &str,
    payload: Payload,
    namespaces: Option<&Bound<'_, PyMapping>>,
    arrival_us: Option<i64>,
    cost_limit: Option<u64>,
) -> PyResult<Vec<(&'static str, String)>> {
    let pairs = crate::document::namespaces(namespaces)?;
    let limits = AllLimits::read(None)?;
    work(py, || {
        let context = xpath::parser::StaticContext { namespaces: &borrow(&pairs), ..Default::default() };
        let (mut symbols, mut builder) = (Symbols::default(), QueryBuilder::default());
        let root = xquery::filter::parse(query, &context, &mut symbols, &mut builder)?;
        let mut document = payload.parse(&limits.document)?;
        document.set_now(arrival_us.unwrap_or(document.now()));
        let (symbols, limit) = (DocumentSymbols::new(&document, &symbols), cost_limit_or_default(cost_limit));
        let program =
            Program { query: builder.query(root), constants: &builder.constants, host: None, is_repeated: false };
        let items = Evaluator::new(&document, &symbols, limit).sequence(program, &Focus::node(0));
        let items = items.map_err(|failure| TransformError::of(failure, limit))?;
        Ok(items.iter().map(|item| described(item, &document)).collect())
    })
}

fn described(item: &Item<'_>, document: &Document) -> (&'static str, String) {
    let node = match item {
        Item::Atomic(value) => return (value.type_name(), value.to_text().to_string()),
        Item::Constructed(fragment) => return ("node()", fragment.text(document)),
        Item::Node(node) => *node,
    };
    let mut xml = Serializer::default();
    let kind = match document.node(node).kind {
        NodeKind::Attribute => return ("attribute()", document.string_value(node).to_owned()),
        NodeKind::Root => "document-node()",
        NodeKind::Element => "element()",
        NodeKind::Text => "text()",
        NodeKind::Comment => "comment()",
        NodeKind::ProcessingInstruction => "processing-instruction()",
    };
    match node {
        0 => document.children(node).for_each(|child| xml.copy(document, child)),
        _ => xml.copy(document, node),
    }
    (kind, xml.into_text())
}
