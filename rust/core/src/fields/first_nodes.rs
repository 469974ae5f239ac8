//! The first node of each of a few filters, as profiles read them.

use super::expressions::{Context, Evaluation, Selected, Workers, within_budget};
use sardonyx_document::{Document, Locator, NodeKind, Source};
use sardonyx_index::Snapshot;
use sardonyx_index::matcher::Failure;
use sardonyx_index::population::PopulationSegment as _;
use sardonyx_query::eval::NodeRef;
use std::sync::Arc;

/// A subscription id, then the last step of a node's path without prefix and position, then the node's string-value.
pub type FirstNode = (String, String, String);

/// Finds the first node that each filter selects, and remembers the names of documents from call to call.
#[derive(Debug, Default)]
pub struct FirstNodes(Workers);

impl FirstNodes {
    /// The first node of each filter that selects one, sorted by id. Every filter is evaluated.
    ///
    /// # Errors
    /// The first filter that fails, or for which `cost_limit` does not suffice.
    pub fn find(
        &self,
        snapshot: &Arc<Snapshot>,
        document: &Document,
        cost_limit: u64,
    ) -> Result<Vec<FirstNode>, Failure> {
        let (mut worker, mut found) = (self.0.take(snapshot), Vec::new());
        worker.begin(snapshot, document);
        let mut places = Vec::new();
        for (segment, part) in snapshot.segments.iter().enumerate() {
            let live = (0..part.segment.subscription_count()).filter(|number| !part.removed.contains(*number));
            places.extend(live.map(|subscription| (segment, subscription)));
        }
        let failures = within_budget(places.len(), cost_limit, |number, allowance| {
            let (segment, subscription) = places[number];
            let mut evaluation = Evaluation::new(snapshot, places[number], document, &worker.names[segment].1);
            let mut items = Vec::new();
            let outcome = evaluation.select(Context::ROOT, allowance, &mut items);
            if let [Selected::Node(node), ..] = items[..] {
                found.push(describe(snapshot.segments[segment].segment.ids().get(subscription), document, node));
            }
            (evaluation.evaluator.cost(), outcome)
        });
        self.0.give_back(worker);
        found.sort_unstable();
        failures.first().map_or(Ok(found), |&(number, error)| {
            Err(Failure { segment: places[number].0, subscription: places[number].1, error })
        })
    }
}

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
