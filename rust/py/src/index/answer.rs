//! What one document satisfies, as Python's own values. A batch has the same answers in Arrow tables.

use super::hits::DocumentHits;
use super::matching::{Answers, Examined};
use super::{Also, Index};
use crate::fields::FieldReader;
use crate::matchers::Matcher;
use crate::matches::ErrorTable;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyString, PyTuple};
use sardonyx_core::fields::Table;
use sardonyx_core::subscriptions::View;
use sardonyx_index::matcher::DocumentInput;
use sardonyx_join::engine::session::Extraction;

/// The matches, results, hits, errors and fields of a document.
#[derive(Default)]
pub(crate) struct Answer {
    /// In the order of `hits`.
    answers: Answers,
    /// The places in `answers`, sorted by id.
    order: Vec<usize>,
    hits: Option<Box<DocumentHits>>,
    errors: ErrorTable,
    fields: Option<Table>,
}

impl Index {
    /// The answer for a document, and what joins need of it if they are asked and it can be parsed.
    pub(crate) fn answer_one(
        &self,
        view: &View,
        input: DocumentInput<'_>,
        matcher: Matcher,
        sharing: u64,
        also: Also<'_>,
    ) -> (Answer, Option<Extraction>) {
        let Examined { mut outcomes, fields, .. } = self.examine(view, &[input], 1, matcher, sharing, also, None);
        let (mut answer, mut place, mut extract) = (Answer::default(), None, None);
        match outcomes.pop().expect("each document has an outcome") {
            Ok(found) => {
                found.add_errors(0, view, input.stream, &mut answer.errors);
                answer.answers.add_matches(&view.filters, &found.matches);
                answer.answers.add_results(&view.transformations, input.stream, found.transformed);
                (answer.hits, place, extract) = (found.hits, found.place, found.extract);
            }
            Err(error) => answer.errors.add(0, None, &error.into()),
        }
        answer.order.extend(0..answer.answers.ids.len());
        answer.order.sort_unstable_by_key(|at| &answer.answers.ids[*at].0);
        answer.fields = fields.map(|fields| fields.finish(&[place]));
        (answer, extract)
    }
}

impl Answer {
    /// As `Answer` of the stub. The `reader` is the one that has read the fields.
    pub(crate) fn into_python<'py>(
        self,
        py: Python<'py>,
        reader: Option<&FieldReader>,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let Answer { answers: Answers { texts, ids }, order, hits, errors, fields } = self;
        let texts: Vec<_> = texts.iter().map(|text| PyString::new(py, text)).collect();
        let names = PyList::new(py, order.iter().map(|at| &ids[*at].0))?;
        let results = PyList::new(py, order.iter().map(|at| ids[*at].1.map(|text| &texts[text])))?;
        let hits = hits.as_ref().map(|hits| {
            let (rows, mut by_match) = hits.rows();
            (rows, Vec::from_iter(order.iter().map(|at| std::mem::take(&mut by_match[*at]))))
        });
        let fields = reader.zip(fields).map(|(reader, table)| reader.to_python(py, &table)).transpose()?;
        (names, results, hits, errors.letters(std::iter::repeat(None)), fields).into_pyobject(py)
    }
}
