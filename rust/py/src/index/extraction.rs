//! A few filters used to read fields out of a document.

use super::Index;
use crate::errors::{Failed, Fields};
use crate::settings::Payload;
use sardonyx_core::budget::Budget;
use sardonyx_core::document::{Document, Locator, NodeKind, Source};
use sardonyx_core::population::Segment as _;
use sardonyx_core::xpath::evaluate::{Evaluator, NodeRef, Value};
use sardonyx_core::xpath::symbols::DocumentSymbols;

/// A subscription id, then the last step of a node's path without prefix and position, then the node's string-value.
pub(super) type FirstNode = (String, String, String);

fn describe(id: &str, document: &Document, node: NodeRef) -> FirstNode {
    if let Some(number) = node.namespace_number() {
        let (prefix, uri) = document.namespaces(node.id())[number];
        return (id.to_owned(), prefix.to_owned(), uri.to_owned());
    }
    let step = if document.node(node.id()).kind == NodeKind::Element {
        document.name(node.id()).local.to_string()
    } else {
        let path = Locator::new(document, &Source::from("")).path(node.id());
        path.rsplit(['/', ':']).next().and_then(|step| step.split('[').next()).unwrap_or_default().to_owned()
    };
    (id.to_owned(), step, document.string_value(node.id()).to_owned())
}

impl Index {
    /// The first node of each filter that selects one, sorted by id. Every filter is evaluated, once.
    pub(super) fn extract(&self, payload: &Payload) -> Result<Vec<FirstNode>, Failed> {
        let document = self.parsers.parse(payload, None)?;
        let mut cost = Budget::new(self.cost_limit(), 0);
        let mut found = Vec::new();
        for part in &self.subscriptions.view().filters.segments {
            let (view, ids) = (part.segment.view(), part.segment.ids());
            let symbols = DocumentSymbols::new(&document, part.segment.symbols());
            for number in (0..part.segment.subscription_count()).filter(|number| !part.removed.contains(*number)) {
                let (filter, id) = (view.filter(number), ids.get(number));
                let mut evaluator = Evaluator::new(&document, &symbols, cost.left());
                let value = evaluator.value(filter.query(), &filter.constants, NodeRef::ROOT).map_err(|error| {
                    let fields = Fields::from(error.of_budget(cost.limit()));
                    Fields { message: format!("subscription {id:?}: {}", fields.message), ..fields }
                })?;
                cost.charge(evaluator.cost());
                if let Value::Nodes(nodes) = value {
                    found.extend(nodes.first().map(|node| describe(id, &document, *node)));
                }
            }
        }
        found.sort_unstable();
        Ok(found)
    }
}
