//! Results of transformations as Arrow, and single queries.

use crate::document::borrow;
use crate::errors::work;
use crate::settings::{AllLimits, Payload, cost_limit_or_default};
use arrow_array::builder::{LargeStringBuilder, StringBuilder};
use arrow_array::cast::AsArray;
use arrow_array::types::UInt32Type;
use arrow_array::{Array, ArrayRef, DictionaryArray, RecordBatch, UInt32Array};
use arrow_schema::ArrowError;
use hashbrown::HashMap;
use pyo3::prelude::*;
use pyo3::types::PyMapping;
use sardonyx_document::{Document, NodeKind, Serializer};
use sardonyx_index::cache_lines::prefetch;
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

/// The ids are scattered in memory, so each is loaded this many ids ahead.
const PREFETCH_DISTANCE: usize = 16;

/// Collects the results of transformations for Arrow.
///
/// Each distinct id and text gets a number, and is copied only once, when the sizes of the columns are known.
#[derive(Default)]
pub(crate) struct ResultTable<'s> {
    rows: Vec<ResultRow>,
    ids: Vec<&'s Arc<str>>,
    /// The positions in `ids`, by segment and subscription number.
    id_numbers: HashMap<(u32, u32), u32>,
    texts: Vec<String>,
}

#[derive(Clone, Copy)]
struct ResultRow {
    document: u32,
    id: u32,
    /// `None` for the match of a filter.
    text: Option<u32>,
}

impl<'s> ResultTable<'s> {
    /// Adds the results of one document, which has an entry in `by_segment` for each segment.
    pub(crate) fn add(
        &mut self,
        document: u32,
        snapshot: &'s Snapshot,
        stream: Option<&str>,
        by_segment: Vec<Transformed>,
    ) {
        for ((segment, part), mut transformed) in (0..).zip(&snapshot.segments).zip(by_segment) {
            let recipients = Vec::from_iter(transformed.recipients(part, stream));
            self.rows.reserve(recipients.len());
            self.id_numbers.reserve(recipients.len());
            for of_one_result in recipients.chunk_by(|a, b| a.1 == b.1) {
                let text = Some(self.texts.len() as u32);
                self.texts.push(std::mem::take(&mut transformed.results[of_one_result[0].1].text));
                for (subscriber, _) in of_one_result {
                    let id = *self.id_numbers.entry((segment, *subscriber)).or_insert_with(|| {
                        self.ids.push(&part.segment.subscription(*subscriber).id);
                        self.ids.len() as u32 - 1
                    });
                    self.rows.push(ResultRow { document, id, text });
                }
            }
        }
    }

    /// Matches of filters and the results, ordered by document: `document`, `subscription_id` and `result`, which is
    /// null for filters.
    pub(crate) fn join(self, matches: &RecordBatch) -> Result<RecordBatch, ArrowError> {
        let documents = matches.column(0).as_primitive::<UInt32Type>();
        let filter_ids = matches.column(1).as_dictionary::<UInt32Type>();
        let filter_names = filter_ids.values().as_string::<i32>();
        let bytes = filter_names.value_data().len() + self.ids.iter().map(|id| id.len()).sum::<usize>();
        if i32::try_from(bytes).is_err() {
            return Err(ArrowError::OffsetOverflowError(bytes));
        }
        let mut names = StringBuilder::with_capacity(filter_names.len() + self.ids.len(), bytes);
        names.append_array(filter_names)?;
        for (position, id) in self.ids.iter().enumerate() {
            self.ids.get(position + PREFETCH_DISTANCE).inspect(|later| prefetch(later.as_bytes()));
            names.append_value(id);
        }
        // The results of a batch may be more than 2 GiB.
        let mut texts = LargeStringBuilder::with_capacity(self.texts.len(), self.texts.iter().map(String::len).sum());
        self.texts.into_iter().for_each(|text| texts.append_value(text));

        let filters = documents.values().iter().zip(filter_ids.keys().values());
        let filters = filters.map(|(document, id)| ResultRow { document: *document, id: *id, text: None });
        let results = self.rows.into_iter().map(|row| ResultRow { id: row.id + filter_names.len() as u32, ..row });
        let mut rows = Vec::from_iter(filters.chain(results));
        // A stable sort: filters first, each in its own order.
        rows.sort_by_key(|row| row.document);
        let documents = UInt32Array::from_iter_values(rows.iter().map(|row| row.document));
        let ids = UInt32Array::from_iter_values(rows.iter().map(|row| row.id));
        let results = UInt32Array::from_iter(rows.iter().map(|row| row.text));
        RecordBatch::try_from_iter_with_nullable([
            ("document", Arc::new(documents) as ArrayRef, false),
            ("subscription_id", Arc::new(DictionaryArray::try_new(ids, Arc::new(names.finish()))?), false),
            ("result", Arc::new(DictionaryArray::try_new(results, Arc::new(texts.finish()))?), true),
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
