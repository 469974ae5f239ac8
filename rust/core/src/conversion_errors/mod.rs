//! Finds the values of a document that filters cannot convert, such as `1,5` where a number is compared.
//!
//! Matching cannot report them: the index never evaluates a subscription whose condition it finds no value for. So this
//! is a pass of its own, for those who ask. It starts from the [conversions](sardonyx_query::lint::conversions) of each
//! filter. Those that convert the same thing at nodes of the same name share a *screen* (`screens`), so a document of
//! readable values costs one conversion for each such node, however many subscriptions there are. Only where a screen
//! finds a suspect are the paths of single subscriptions followed (`follow`), to see whether any of them gets to that value.

mod conditions;
mod follow;
mod screens;

use self::follow::Unread;
use self::screens::Screens;
use crate::subscriptions::View;
use conditions::BlockFilter;
use sardonyx_document::{Document, Locator, NodeId, NodeKind, Source};
use sardonyx_index::Dialect;
use sardonyx_index::build::bulk;
use sardonyx_index::population::{CapacityError, SnapshotSegment, Tombstones};
use sardonyx_join::filter_of;
use sardonyx_query::ir::symbols::{DocumentSymbols, SymbolCache};
use sardonyx_query::library::iso_time::IsoTime;
use sardonyx_query::syntax::xpath::parser::{QueryLimits, StaticContext};
use sardonyx_query::syntax::{xquery, xscl};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// So many values and subscriptions are named for each kind of fault.
const EXAMPLES: usize = 5;
/// Characters shown of a value.
const VALUE_CHARACTERS: usize = 80;

/// One unreadable value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Example {
    /// Its text; a long one is cut and ends in `…`.
    pub value: String,
    /// The node that it is the value of, or that it was computed at.
    pub path: String,
    /// What to write so that it is read.
    pub advice: Option<String>,
}

/// The values of one document that are unreadable at nodes of one name, for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// The name of the nodes: `price` or `@value`.
    pub name: String,
    /// What is wrong, as the predicate of a sentence about one value: `is not an xs:date`.
    pub problem: String,
    /// How many values there are.
    pub count: usize,
    /// The first few different ones.
    pub examples: Vec<Example>,
    /// A few of the subscriptions that read them.
    pub subscription_ids: Vec<String>,
}

/// What was found in one document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The unreadable values, sorted by name.
    pub unreadable: Vec<Unreadable>,
    /// Whether the search gave up, so that there may be more.
    pub is_cut_short: bool,
}

/// What one thread remembers of the names of earlier documents. It serves one [`ConversionChecker`].
#[derive(Debug, Default)]
pub struct Worker(Vec<(SymbolCache, DocumentSymbols)>);

/// The conversions of the filters, and of the conditions in joins, of one moment. Threads may share it.
#[derive(Debug)]
pub struct ConversionChecker {
    filters: Vec<Screens>,
    /// Of the blocks of joins as filters, whose ids are `number:id`.
    blocks: Option<Screens>,
}

impl ConversionChecker {
    /// Analyses all subscriptions, or the one of the id `only`.
    ///
    /// # Errors
    /// If the blocks of the joins are more than a segment can number.
    pub fn new(view: &View, only: Option<&str>) -> Result<ConversionChecker, CapacityError> {
        let parts = view.filters.segments.iter();
        let filters = match only {
            Some(id) => parts.filter_map(|part| Some(Screens::new(part.clone(), Some(part.find(id)?)))).collect(),
            None => parts.map(|part| Screens::new(part.clone(), None)).collect(),
        };
        Ok(ConversionChecker { filters, blocks: blocks(&view.joins, only)? })
    }

    /// Whether no subscription converts any text, so that no document needs to be looked at.
    pub fn is_empty(&self) -> bool {
        self.filters.iter().chain(&self.blocks).all(Screens::is_empty)
    }

    /// The unreadable values of a document; the search costs at most `cost_limit`.
    pub fn find(&self, worker: &mut Worker, document: &Document, stream: Option<&str>, cost_limit: u64) -> Findings {
        let (mut left, mut is_cut_short) = (cost_limit, false);
        let mut groups: BTreeMap<(String, String), Group> = BTreeMap::new();
        let all = self.filters.iter().map(|screens| (screens, false)).chain(self.blocks.iter().map(|it| (it, true)));
        worker.0.resize_with(self.filters.len() + 1, Default::default);
        for ((screens, are_blocks), names) in all.filter(|(screens, _)| !screens.is_empty()).zip(&mut worker.0) {
            is_cut_short |= !screens.search(names, document, stream, &mut left, &mut |id, mut unread| {
                if are_blocks {
                    if id.starts_with(READS_TIMES) && IsoTime::parse(&unread.text).is_some() {
                        return;
                    }
                    unread.fault.advice = unread.fault.advice.map(advice_for_joins);
                }
                let id = id.split_once(':').filter(|_| are_blocks).map_or(id, |(_, own)| own);
                groups
                    .entry((name_of(document, unread.node), unread.fault.problem.clone()))
                    .or_default()
                    .add(id, unread);
            });
        }
        let unreadable = groups.into_iter().map(|((name, problem), group)| group.finish(document, name, problem));
        Findings { unreadable: unreadable.collect(), is_cut_short }
    }
}

/// A join has the functions of `xpath3`, and needs no other language for them.
fn advice_for_joins(advice: String) -> String {
    advice.replace(" in the language `xpath3`", "").replace("the language `xpath3`", "`xs:double(…)`")
}

/// Begins the id of a filter with [`BlockFilter::reads_times`].
const READS_TIMES: &str = "t";

/// Each block of each join as a filter, and so is each conversion in a `WHERE`.
fn blocks(joins: &sardonyx_join::Population, only: Option<&str>) -> Result<Option<Screens>, CapacityError> {
    let limits = QueryLimits::STORED;
    let wanted: Vec<_> = match only {
        Some(id) => joins.find(id).into_iter().collect(),
        None => joins.subscriptions().iter().map(|(_, join)| join).collect(),
    };
    let (mut bindings, mut filters) = (Vec::new(), Vec::new());
    for join in wanted {
        let namespaces: Vec<(&str, &str)> = join.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let parsed =
            xscl::parser::parse(&join.query, &xquery::parser::StaticContext { namespaces: &namespaces, limits });
        let Ok(query) = parsed else { continue };
        let wheres = query.operators.iter().filter_map(|operator| operator.condition.as_ref());
        let conversions = wheres.flat_map(|condition| conditions::filters(condition, &query.blocks));
        let of_blocks = query.blocks.iter().map(filter_of).enumerate();
        let of_blocks = of_blocks.map(|(block, query)| BlockFilter { block, query, reads_times: false });
        for (number, filter) in of_blocks.chain(conversions).enumerate() {
            let stream = query.blocks[filter.block].stream.as_deref().or(join.stream.as_deref()).map(str::to_owned);
            let prefix = if filter.reads_times { READS_TIMES } else { "" };
            filters.push((format!("{prefix}{number}:{}", join.id), filter.query, stream, bindings.len()));
        }
        bindings.push(namespaces);
    }
    if filters.is_empty() {
        return Ok(None);
    }
    let registrations = (0..).zip(&filters).map(|(row, (id, query, stream, number))| {
        let context = StaticContext { namespaces: &bindings[*number], ignore_namespaces: false, limits };
        bulk::Registration { row, id, stream: stream.as_deref(), query, dialect: Dialect::Block, context }
    });
    let segment = Arc::new(bulk::build(registrations)?.0.freeze());
    Ok(Some(Screens::new(SnapshotSegment { segment, removed: Tombstones::default() }, None)))
}

/// What people call a node: an attribute by its own name, anything else by that of its element.
fn name_of(document: &Document, node: NodeId) -> String {
    match document.node(node).kind {
        NodeKind::Root => "/".to_owned(),
        NodeKind::Element => document.name(node).qualified(),
        NodeKind::Attribute => format!("@{}", document.name(node).qualified()),
        _ => name_of(document, document.node(node).parent),
    }
}

/// The values of an [`Unreadable`] while they are found; several subscriptions may find the same one.
#[derive(Default)]
struct Group {
    /// The advice for each node and value.
    values: BTreeMap<(NodeId, String), Option<String>>,
    subscription_ids: BTreeSet<String>,
}

impl Group {
    fn add(&mut self, subscription_id: &str, unread: Unread<'_>) {
        let text = unread.text.trim_matches([' ', '\t', '\r', '\n']);
        let mut value: String = text.chars().take(VALUE_CHARACTERS).collect();
        if value.len() < text.len() {
            value.push('…');
        }
        self.values.insert((unread.node, value), unread.fault.advice);
        if self.subscription_ids.len() < EXAMPLES {
            self.subscription_ids.insert(subscription_id.to_owned());
        }
    }

    fn finish(self, document: &Document, name: String, problem: String) -> Unreadable {
        let (count, source) = (self.values.len(), Source::from(""));
        let mut locator = Locator::new(document, &source);
        let mut examples: Vec<Example> = Vec::new();
        for ((node, value), advice) in self.values {
            if examples.len() < EXAMPLES && examples.iter().all(|known| known.value != value) {
                examples.push(Example { value, path: locator.path(node), advice });
            }
        }
        Unreadable { name, problem, count, examples, subscription_ids: self.subscription_ids.into_iter().collect() }
    }
}
