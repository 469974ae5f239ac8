//! The result of a total, and its rendering for a notification.

use super::query_result::ResultDocument;
use crate::plan::patterns::verbatim::verbatim_texts;
use crate::plan::subscription::TotalNames;
use crate::plan::totals::amount::Decimal;
use sardonyx_document::Serializer;
use sardonyx_query::syntax::xscl::ast::Selected;
use smallvec::SmallVec;
use std::sync::Arc;

/// The aggregates of a result. `avg`, `min` and `max` have no value in a window without numbers.
pub(crate) type AggregateValues = SmallVec<Option<Decimal>, 1>;

/// The state of one key at the moment when a `HAVING` condition became true. Subscriptions with the same result share
/// it.
#[derive(Debug)]
pub(crate) struct Crossing {
    /// The values of the keys, as one verbatim value.
    pub(crate) key: Arc<str>,
    pub(crate) totals: AggregateValues,
    /// The key's documents that have entered or left the window at the crossing, by id and then stream.
    pub(crate) documents: Arc<[ResultDocument]>,
}

impl Crossing {
    /// The values of the keys, in the order of the query.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        verbatim_texts(&self.key)
    }

    fn total_text(&self, position: usize) -> String {
        self.totals[position].map(|total| total.to_string()).unwrap_or_default()
    }

    /// Builds the `<result>` element for a subscription without a constructor.
    pub(crate) fn default_xml(&self, names: &TotalNames) -> String {
        let mut serializer = Serializer::default();
        serializer.start("", "result", "");
        for (name, value) in names.keys.iter().zip(self.keys()) {
            serializer.start("", "key", "");
            serializer.attribute("", "name", "", name);
            serializer.text(value);
            serializer.end();
        }
        for position in 0..self.totals.len() {
            serializer.start("", "total", "");
            if let Some(name) = names.aggregates.get(position) {
                serializer.attribute("", "name", "", name);
            }
            serializer.text(&self.total_text(position));
            serializer.end();
        }
        serializer.end();
        serializer.into_text()
    }

    /// Returns the value of each variable of the constructor after `SELECT`.
    pub(crate) fn constructor_values(&self, names: &TotalNames) -> Vec<String> {
        let value = |selected: &Selected| match selected {
            Selected::Key(number) => self.keys().nth(*number).unwrap_or_default().to_owned(),
            Selected::Aggregate(position) => self.total_text(*position),
        };
        names.selected.iter().map(value).collect()
    }
}
