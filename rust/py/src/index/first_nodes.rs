//! The first node of each filter, for the documents of a batch.

use super::Index;
use crate::arrow::Row;
use arrow_array::Array;
use arrow_array::builder::ArrayBuilder;
use arrow_array::builder::LargeStringBuilder;
use arrow_data::ArrayData;
use arrow_pyarrow::PyArrowType;
use sardonyx_index::matcher::process_document;
use std::collections::BTreeMap;

/// A filter's id, and for each document the step and the string-value of the first node.
pub(super) type FirstNodeColumns = (String, PyArrowType<ArrayData>, PyArrowType<ArrayData>);

impl Index {
    /// The filters that select a node in any document, sorted. A document that cannot be read has only nulls, and so
    /// has a document on which a filter fails.
    pub(super) fn first_node_columns(&self, rows: &[Row<'_>]) -> Vec<FirstNodeColumns> {
        let snapshot = self.subscriptions.view().filters;
        let mut columns: BTreeMap<String, [LargeStringBuilder; 2]> = BTreeMap::new();
        for (number, row) in rows.iter().enumerate() {
            let Row::Present(input) = row else { continue };
            let found = process_document(input, &self.limits.document, |document| {
                self.first_nodes.find(&snapshot, document, self.cost_limit())
            });
            let Ok(Ok(found)) = found else { continue };
            for (id, step, value) in found {
                for (column, text) in columns.entry(id).or_default().iter_mut().zip([step, value]) {
                    column.append_nulls(number - column.len());
                    column.append_value(text);
                }
            }
        }
        let finish = |mut column: LargeStringBuilder| {
            column.append_nulls(rows.len() - column.len());
            PyArrowType(column.finish().into_data())
        };
        columns.into_iter().map(|(id, [steps, values])| (id, finish(steps), finish(values))).collect()
    }
}
