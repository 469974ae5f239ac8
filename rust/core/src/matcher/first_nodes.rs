//! A few filters, used to read fields out of a document.

use super::results::Failure;
use crate::budget::Budget;
use crate::document::{Document, Locator, NodeKind, Source};
use crate::index::Snapshot;
use crate::population::Segment as _;
use crate::xpath::evaluate::{Evaluator, NodeRef, Value};
use crate::xpath::symbols::{DocumentSymbols, SymbolCache};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// A subscription id, then the last step of a node's path without prefix and position, then the node's string-value.
pub type FirstNode = (String, String, String);

/// Finds the first node that each filter selects, and remembers the names of documents from call to call.
#[derive(Debug, Default)]
pub struct FirstNodes {
    idle: Mutex<Option<Names>>,
}

/// The name tests that the names of earlier documents passed.
#[derive(Debug)]
struct Names {
    snapshot: Weak<Snapshot>,
    /// By segment.
    caches: Vec<SymbolCache>,
    symbols: DocumentSymbols,
}

impl FirstNodes {
    /// The first node of each filter that selects one, sorted by id. Every filter is evaluated, once.
    ///
    /// # Errors
    /// The first filter that fails, or for which `cost_limit` does not suffice.
    pub fn find(
        &self,
        snapshot: &Arc<Snapshot>,
        document: &Document,
        cost_limit: u64,
    ) -> Result<Vec<FirstNode>, Failure> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let known = idle().take().filter(|names| names.snapshot.as_ptr() == Arc::as_ptr(snapshot));
        let mut names = known.unwrap_or_else(|| Names {
            snapshot: Arc::downgrade(snapshot),
            caches: snapshot.segments.iter().map(|_| SymbolCache::default()).collect(),
            symbols: DocumentSymbols::default(),
        });
        let mut cost = Budget::new(cost_limit, 0);
        let (mut found, mut constants) = (Vec::new(), Vec::new());
        for (segment, part) in snapshot.segments.iter().enumerate() {
            let (view, ids) = (part.segment.view(), part.segment.ids());
            names.symbols.fill_cached(document, part.segment.symbols(), &mut names.caches[segment]);
            for subscription in (0..part.segment.subscription_count()).filter(|number| !part.removed.contains(*number))
            {
                let row = view.row_of(subscription);
                let signature = view.signature_of(row);
                view.constants(&signature, row, &mut constants);
                let mut evaluator = Evaluator::new(document, &names.symbols, cost.left());
                let value = evaluator.value(view.source(&signature), &constants, NodeRef::ROOT);
                let value =
                    value.map_err(|error| Failure { segment, subscription, error: error.of_budget(cost_limit) })?;
                cost.charge(evaluator.cost());
                if let Value::Nodes(nodes) = value {
                    found.extend(nodes.first().map(|node| describe(ids.get(subscription), document, *node)));
                }
            }
        }
        *idle() = Some(names);
        found.sort_unstable();
        Ok(found)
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
