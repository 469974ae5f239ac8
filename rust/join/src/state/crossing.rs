//! What the notification of a total says.

use super::found::FoundDocument;
use crate::plan::amount::Decimal;
use crate::plan::query::TotalNames;
use crate::plan::whole::whole_texts;
use sardonyx_document::Serializer;
use sardonyx_query::syntax::xscl::ast::Selected;
use smallvec::SmallVec;
use std::sync::Arc;

/// The aggregates of a result. `avg`, `min` and `max` have no value in a window without numbers.
pub(crate) type Totals = SmallVec<[Option<Decimal>; 1]>;

/// A total that has crossed a threshold.
#[derive(Debug)]
pub struct Crossing {
    /// The values of the keys, as one whole value.
    pub(crate) key: Arc<str>,
    pub(crate) totals: Totals,
    /// The key's documents that have entered or left the window at the crossing, by id and then stream.
    pub(crate) documents: Arc<[FoundDocument]>,
}

impl Crossing {
    /// The values of the keys, in the order of the query.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        whole_texts(&self.key)
    }

    fn total(&self, place: usize) -> String {
        self.totals[place].map(|total| total.to_string()).unwrap_or_default()
    }

    /// The result of a query without a constructor.
    pub(crate) fn result(&self, names: &TotalNames) -> String {
        let mut serializer = Serializer::default();
        serializer.start("", "result", "");
        for (name, value) in names.keys.iter().zip(self.keys()) {
            serializer.start("", "key", "");
            serializer.attribute("", "name", "", name);
            serializer.text(value);
            serializer.end();
        }
        for place in 0..self.totals.len() {
            serializer.start("", "total", "");
            if let Some(name) = names.aggregates.get(place) {
                serializer.attribute("", "name", "", name);
            }
            serializer.text(&self.total(place));
            serializer.end();
        }
        serializer.end();
        serializer.into_text()
    }

    /// The values of the variables of a constructor, by slot.
    pub(crate) fn selected(&self, names: &TotalNames) -> Vec<String> {
        let value = |selected: &Selected| match selected {
            Selected::Key(number) => self.keys().nth(*number).unwrap_or_default().to_owned(),
            Selected::Aggregate(place) => self.total(*place),
        };
        names.selected.iter().map(value).collect()
    }
}
