//! All subscriptions of a broker: filters, transformations and joins under one set of ids.
//!
//! Each language has a population of its own. A [`View`] is the state of all three at one moment; whoever matches keeps
//! the one that it began with, so nobody waits for it. A change is made aside and shown at once: no document ever meets
//! an id twice, or a subscription that is being replaced not at all.

mod decompose;
mod interest;
mod never;
mod refusals;
mod register;
mod relative_paths;
mod saved;
mod screening;
mod searches;
mod streams;
mod unindexed;
mod warnings;

pub use decompose::{Decomposed, decompose};
pub use interest::{Interest, RoutingFilter, deciding_needs, interest_of};
pub use register::{Admission, Language, Refusal, Refused, SubscriptionSpec, panic_message};
pub use saved::{Loading, Origin};
pub use searches::{DerivedFilters, searches};
pub use unindexed::Unindexed;

use sardonyx_index::population::{CapacityError, PopulationSegment};
use sardonyx_index::schema::Schema;
use sardonyx_join::Joins;
use sardonyx_query::ir::alternatives::is_ignoring;
use sardonyx_query::ir::cells::Query;
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::{NameTest, SymbolTable};
use sardonyx_transform::Transformations;
use sardonyx_transform::segment::CompileOptions;
use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

/// The subscriptions of a broker, which may change while documents are matched.
///
/// [`register`](Self::register) and [`unregister`](Self::unregister) change them. To match, take a [`view`](Self::view), and
/// give its three parts to a matcher, to the transformer and to a session of joins.
#[derive(Debug)]
pub struct Subscriptions {
    filters: sardonyx_index::Population,
    transformations: Transformations,
    joins: Joins,
    compiling: CompileOptions,
    /// Held for moments only: to write by those who replace the three states, to read by those who take them.
    together: RwLock<()>,
    /// The forms that [`Self::newly_unindexed`] has warned of.
    reported_forms: Mutex<unindexed::Hashes>,
}

/// All subscriptions at one moment.
#[derive(Clone, Debug)]
pub struct View {
    /// The filters.
    pub filters: Arc<sardonyx_index::Snapshot>,
    /// The transformations.
    pub transformations: Arc<sardonyx_transform::Snapshot>,
    /// The joins.
    pub joins: Arc<sardonyx_join::Population>,
}

/// A subscription as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered<'v> {
    /// Its language.
    pub language: Language,
    /// Its query: filters in their canonical text, others as they were given.
    pub query: Cow<'v, str>,
    /// The prefixes of its query and their URIs.
    pub namespaces: Cow<'v, [(String, String)]>,
    /// Whether its name tests compare local names only.
    pub ignore_namespaces: bool,
    /// The stream it reads; none: all.
    pub stream: Option<&'v str>,
    /// Whether a transformation is told of empty results.
    pub notify_empty: bool,
}

impl Subscriptions {
    /// No subscriptions yet. `cost_limit` is the most that one condition of a join may cost on one document.
    pub fn new(compiling: CompileOptions, cost_limit: u64) -> Subscriptions {
        Subscriptions {
            filters: sardonyx_index::Population::default(),
            transformations: Transformations::default(),
            joins: Joins::new(
                sardonyx_join::Population::new(compiling.limits, cost_limit)
                    .with_sharing(sardonyx_join::Sharing::Conditions),
            ),
            compiling,
            together: RwLock::new(()),
            reported_forms: Mutex::default(),
        }
    }

    /// The current state.
    pub fn view(&self) -> View {
        let _together = self.together.read().unwrap_or_else(PoisonError::into_inner);
        View {
            filters: self.filters.snapshot(),
            transformations: self.transformations.snapshot(),
            joins: self.joins.snapshot(),
        }
    }

    /// What the DTD says that documents are thought to follow.
    pub fn schema(&self) -> Option<&Schema> {
        self.compiling.schema.as_deref()
    }

    /// The filters, to have new segments prepared.
    pub fn filters(&self) -> &sardonyx_index::Population {
        &self.filters
    }

    /// The joins.
    pub fn joins(&self) -> &Joins {
        &self.joins
    }

    /// Removes subscriptions as one change; gives the ids that were not there.
    pub fn unregister<'a>(&self, ids: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        // Always in this order, see `register`.
        let mut joins = self.joins.change();
        let mut filters = self.filters.change();
        let mut transformations = self.transformations.change();
        let missing = transformations.remove(filters.remove(ids));
        let missing = joins.remove(missing);
        self.show(&mut filters, &mut transformations, &mut joins);
        filters.commit();
        transformations.commit();
        missing
    }

    /// Merges all that registrations and removals left in pieces, and waits for it.
    ///
    /// # Errors
    /// If the result would outgrow what one segment can number; nothing is changed then.
    pub fn compact(&self) -> Result<(), CapacityError> {
        self.filters.compact()?;
        self.transformations.compact()?;
        Ok(())
    }

    fn show(
        &self,
        filters: &mut sardonyx_index::population::Change<'_, sardonyx_index::Segment>,
        transformations: &mut sardonyx_index::population::Change<'_, sardonyx_transform::segment::Segment>,
        joins: &mut sardonyx_join::Transaction<'_>,
    ) {
        let _together = self.together.write().unwrap_or_else(PoisonError::into_inner);
        filters.publish();
        transformations.publish();
        joins.publish();
    }
}

impl AsRef<sardonyx_join::Population> for View {
    fn as_ref(&self) -> &sardonyx_join::Population {
        &self.joins
    }
}

impl View {
    /// Number of this state; every change makes a larger one.
    pub fn generation(&self) -> u64 {
        self.filters.generation + self.transformations.generation + self.joins.version()
    }

    /// How many subscriptions there are.
    pub fn len(&self) -> usize {
        self.filters.len() + self.transformations.len() + self.joins.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many different queries have nothing that a document could be looked up by, so that it is tried on each.
    pub fn always_candidates(&self) -> usize {
        let filters = self.filters.segments.iter().map(|part| part.segment.always_row_count() as usize);
        let transformations = self.transformations.segments.iter().map(|part| part.segment.always_count());
        filters.chain(transformations).sum()
    }

    /// Whether an id is registered.
    pub fn contains(&self, id: &str) -> bool {
        self.filters.find(id).is_some() || self.transformations.find(id).is_some() || self.joins.find(id).is_some()
    }

    /// The ids of all subscriptions.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        let joins = self.joins.subscriptions().iter().map(|(_, subscription)| &*subscription.id);
        ids(&self.filters).chain(ids(&self.transformations)).chain(joins)
    }

    /// A subscription.
    pub fn get(&self, id: &str) -> Option<Registered<'_>> {
        if let Some((number, subscription)) = self.transformations.find(id) {
            let subscriber = self.transformations.segments[number].segment.subscription(subscription);
            return Some(Registered {
                language: Language::XQuery,
                query: Cow::Borrowed(&*subscriber.query),
                namespaces: as_given(&subscriber.namespaces),
                ignore_namespaces: is_ignoring(&subscriber.namespaces),
                stream: subscriber.stream.as_deref(),
                notify_empty: subscriber.notify_empty,
            });
        }
        if let Some(subscription) = self.joins.find(id) {
            return Some(Registered {
                language: Language::Xscl,
                query: Cow::Borrowed(&*subscription.query),
                namespaces: as_given(&subscription.namespaces),
                ignore_namespaces: is_ignoring(&subscription.namespaces),
                stream: subscription.stream.as_deref(),
                notify_empty: false,
            });
        }
        let (number, subscription) = self.filters.find(id)?;
        let segment = &self.filters.segments[number].segment;
        let filter = segment.view().filter(subscription);
        let prefixes = segment.prefixes_of(subscription);
        let (query, symbols) = (filter.query(), segment.symbols());
        Some(Registered {
            language: Language::of_filter(query),
            query: Cow::Owned(query_text(query, &filter.constants, symbols, Some(&prefixes))),
            namespaces: prefixes.iter().map(|(prefix, uri)| ((*prefix).to_owned(), (*uri).to_owned())).collect(),
            ignore_namespaces: ignores_namespaces(query, symbols),
            stream: segment.stream_of(subscription).checked_sub(1).map(|at| &*segment.streams()[at as usize]),
            notify_empty: false,
        })
    }
}

/// The stored bindings of a transformation or join, without the one that stands for `ignore_namespaces`.
fn as_given(bindings: &[(String, String)]) -> Cow<'_, [(String, String)]> {
    Cow::Borrowed(&bindings[usize::from(is_ignoring(bindings))..])
}

/// Whether a filter has to be parsed with `ignore_namespaces`; `xpath3` writes such names as `*:name`.
fn ignores_namespaces(source: Query<'_>, symbols: &dyn SymbolTable) -> bool {
    !source.is_xpath3() && source.names().any(|name| matches!(symbols.resolve(name), NameTest::Local(_)))
}

fn ids<S: PopulationSegment>(snapshot: &sardonyx_index::population::SnapshotOf<S>) -> impl Iterator<Item = &str> {
    snapshot.segments.iter().flat_map(|part| part.live().map(|subscription| part.segment.id(subscription)))
}
