//! Subscriptions before and after they are compiled into a segment.

use super::PlanId;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::ast::Module;
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use std::sync::Arc;

/// The namespace bindings of a query, as pairs of prefix and URI.
pub type Namespaces = Arc<[(String, String)]>;
/// The position of a subscription in its segment.
pub type SubscriptionNumber = u32;

/// A parsed subscription, ready to be compiled into a segment.
#[derive(Clone, Debug)]
pub struct Registration {
    /// A later registration with the same id replaces this one.
    pub id: Arc<str>,
    /// The original text of the query.
    pub query: Arc<str>,
    pub namespaces: Namespaces,
    /// The named stream of documents to read, or `None` for all. It is unrelated to node streams.
    pub stream: Option<Arc<str>>,
    /// Whether to notify even if the query has no result.
    pub notify_empty: bool,
    /// The syntax tree of `query`.
    pub module: Module,
}

/// A subscription as a segment stores it: its [`Registration`], with a plan in place of the syntax tree.
#[derive(Clone, Debug)]
pub struct Subscription {
    pub id: Arc<str>,
    pub query: Arc<str>,
    pub namespaces: Namespaces,
    pub stream: Option<Arc<str>>,
    pub notify_empty: bool,
    pub(super) plan: PlanId,
}

impl Subscription {
    pub fn plan(&self) -> PlanId {
        self.plan
    }

    /// Whether the subscription receives the named stream of documents.
    pub fn reads(&self, stream: Option<&str>) -> bool {
        self.stream.as_deref().is_none_or(|name| Some(name) == stream)
    }

    /// Parses the query again, since syntax trees are too large to keep.
    pub(crate) fn module(&self) -> Module {
        let namespaces: Vec<(&str, &str)> = self.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let limits = QueryLimits::STORED;
        parse(&self.query, &StaticContext { namespaces: &namespaces, limits }).expect("a query that was parsed before")
    }

    /// Rebuilds the registration, to compile the subscription into another segment.
    pub(super) fn registration(&self) -> Registration {
        Registration {
            id: self.id.clone(),
            query: self.query.clone(),
            namespaces: self.namespaces.clone(),
            stream: self.stream.clone(),
            notify_empty: self.notify_empty,
            module: self.module(),
        }
    }
}
