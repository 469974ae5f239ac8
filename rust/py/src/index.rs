//! `Index`: a population of subscriptions and its matchers.

mod answer;
mod batch;
pub(crate) mod conversion_errors;
mod explanations;
mod first_nodes;
mod hits;
mod matching;
pub(crate) mod parts;
mod relative_paths;
mod statistics;

pub(crate) use self::answer::Names;
pub(crate) use self::matching::{Also, ROW_SIZE};

use self::batch::Batch;
use self::first_nodes::FirstNodeColumns;
use self::matching::Named;
use self::relative_paths::RelativePathWatch;
use crate::arrivals::Arrivals;
use crate::arrow::{Batches, Chunks, strings, to_pyarrow};
use crate::document::node_list;
use crate::errors::{Failed, malformed, work};
use crate::fields::FieldReader;
use crate::joins_explained::{self, Given, explained, explanation_dict};
use crate::matchers::{Matcher, Matchers};
use crate::memory;
use crate::parsers::Parsers;
use crate::registration::{self, Columns, One};
use crate::settings::{AllLimits, GivenSchema, Payload, cost_limit_or_default, schema, with_schema, xpush_settings};
use crate::trees::{Tree, Trees};
use arrow_array::{Array, StringArray};
use arrow_pyarrow::ToPyArrow;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyDict, PyList, PyMapping, PyTuple};
use sardonyx_core::fields::{FirstNode, FirstNodes};
use sardonyx_core::subscriptions::{self, Loading, Origin, Subscriptions};
use sardonyx_index::matcher::SizeLimit;
use sardonyx_index::population::Merging;
use sardonyx_index::segment::mmap::Access;
use sardonyx_query::ir::alternatives;
use sardonyx_query::library::search::ParsedSearches;
use sardonyx_query::lint::misleading::Usage;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_transform::segment::{CompileOptions, Strategy};
use sardonyx_transform::transformer::{self, Transformer as _};
use std::cell::LazyCell;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// Values with the ids of their subscriptions.
type ById<T> = Vec<(String, T)>;

/// A population of subscriptions; immutable generations behind a mutable handle.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct Index {
    subscriptions: Subscriptions,
    matchers: Matchers,
    limits: AllLimits,
    parsers: Parsers,
    first_nodes: FirstNodes,
    relative_paths: RelativePathWatch,
    searches: ParsedSearches,
    origin: Option<Origin>,
    documents: AtomicU64,
}

/// All subscriptions at one moment, for calls that have to agree.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct View(pub(crate) subscriptions::View);

#[pymethods]
impl View {
    /// How many joins there are.
    #[getter]
    fn joins(&self) -> usize {
        self.0.joins.len()
    }

    /// How many transformations there are.
    #[getter]
    fn transformations(&self) -> usize {
        self.0.transformations.len()
    }
}

/// Does something with a column of subscription ids.
fn with_ids<T>(ids: &Chunks, take: impl FnOnce(&[&str]) -> T) -> Result<T, Failed> {
    let texts = ids.0.iter().map(|chunk| strings(chunk, "subscription_ids")).collect::<PyResult<Vec<_>>>()?;
    Ok(take(&texts.iter().flat_map(|chunk| chunk.iter()).map(Option::unwrap_or_default).collect::<Vec<_>>()))
}

/// Registering this many rows at once frees enough memory to be worth giving back.
const LARGE_BATCH: usize = 10_000;

fn strategy_named(name: &str) -> PyResult<Strategy> {
    Strategy::ALL.into_iter().find(|strategy| strategy.name() == name).ok_or_else(|| {
        let names = Strategy::ALL.map(|strategy| format!("{:?}", strategy.name())).join(", ");
        PyValueError::new_err(format!("strategy is {name:?}; it must be one of {names}"))
    })
}

/// How transformations are compiled; `dtd` is what the DTD says that documents follow.
fn compiling(strategy: &str, dtd: Option<GivenSchema>, limits: QueryLimits) -> PyResult<CompileOptions> {
    Ok(CompileOptions { strategy: strategy_named(strategy)?, schema: dtd.map(schema), limits })
}

impl Index {
    fn of(subscriptions: Subscriptions, matchers: Matchers, limits: AllLimits, origin: Option<Origin>) -> Index {
        // New segments are prepared for the matcher that they are for as a rule.
        subscriptions.filters().prepare_by(matchers.inverted.preparation());
        let parsers = Parsers::new(limits.document.clone());
        Index {
            subscriptions,
            matchers,
            limits,
            parsers,
            first_nodes: FirstNodes::default(),
            relative_paths: RelativePathWatch::default(),
            searches: ParsedSearches::default(),
            origin,
            documents: AtomicU64::new(0),
        }
    }

    /// An index with the same limits that has only these joins.
    pub(crate) fn with_only_joins(&self, joins: sardonyx_join::Population) -> PyResult<Index> {
        let cost_limit = joins.cost_limit();
        let subscriptions = Subscriptions::new(compiling("shared", None, self.limits.query)?, cost_limit);
        let index =
            Index::of(subscriptions, Matchers::new(cost_limit, xpush_settings(None)?), self.limits.clone(), None);
        let mut change = index.subscriptions.joins().change();
        change.replace(joins);
        change.publish();
        drop(change);
        Ok(index)
    }
}

#[pymethods]
impl Index {
    #[new]
    #[pyo3(signature = (limits=None, cost_limit=None, xpush=None, strategy="shared", dtd=None))]
    fn new(
        limits: Option<&Bound<'_, PyMapping>>,
        cost_limit: Option<u64>,
        xpush: Option<&Bound<'_, PyMapping>>,
        strategy: &str,
        dtd: Option<GivenSchema>,
    ) -> PyResult<Index> {
        let cost_limit = cost_limit_or_default(cost_limit);
        let limits = AllLimits::read(limits)?;
        let subscriptions = Subscriptions::new(compiling(strategy, dtd, limits.query)?, cost_limit);
        let matchers = Matchers::new(cost_limit, with_schema(xpush_settings(xpush)?, subscriptions.schema()));
        Ok(Index::of(subscriptions, matchers, limits, None))
    }

    #[staticmethod]
    #[pyo3(signature = (
        path, verify=true, cost_limit=None, limits=None, xpush=None, strategy="shared", dtd=None, recompile=false,
        mapped=true
    ))]
    #[allow(clippy::too_many_arguments)] // they are Python's, all but one with a default
    fn load(
        py: Python<'_>,
        path: PathBuf,
        verify: bool,
        cost_limit: Option<u64>,
        limits: Option<&Bound<'_, PyMapping>>,
        xpush: Option<&Bound<'_, PyMapping>>,
        strategy: &str,
        dtd: Option<GivenSchema>,
        recompile: bool,
        mapped: bool,
    ) -> PyResult<Index> {
        let limits = AllLimits::read(limits)?;
        let xpush = xpush_settings(xpush)?;
        let compiling = compiling(strategy, dtd, limits.query)?;
        work(py, || {
            let cost_limit = cost_limit_or_default(cost_limit);
            let access = if mapped { Access::Mapped } else { Access::Copied };
            let (subscriptions, origin) =
                Subscriptions::open(&path, Loading { access, verify, recompile }, compiling, cost_limit)?;
            let matchers = Matchers::new(cost_limit, with_schema(xpush, subscriptions.schema()));
            Ok(Index::of(subscriptions, matchers, limits, Some(origin)))
        })
    }

    #[getter]
    fn matched_documents(&self) -> u64 {
        self.documents.load(std::sync::atomic::Ordering::Relaxed)
    }

    #[getter]
    fn generation(&self) -> u64 {
        self.subscriptions.view().generation()
    }

    #[getter]
    fn always_candidates(&self) -> usize {
        self.subscriptions.view().always_candidates()
    }

    #[getter]
    fn joins(&self) -> usize {
        self.subscriptions.view().joins.len()
    }

    #[getter]
    fn separate_join_patterns(&self) -> usize {
        self.subscriptions.view().joins.separate_pattern_count()
    }

    fn join_placements(&self) -> Vec<u8> {
        self.subscriptions.view().joins.save_placements()
    }

    fn placed_joins(&self, py: Python<'_>, placements: &[u8]) -> PyResult<Index> {
        let joins = self.subscriptions.view().joins;
        let placed = work(py, || sardonyx_join::upgrade::placed(&joins, placements).map_err(malformed))?;
        self.with_only_joins(placed.unwrap_or_else(|| (*joins).clone()))
    }

    fn place_joins(&self, py: Python<'_>, placements: &[u8]) -> PyResult<()> {
        work(py, || {
            let mut change = self.subscriptions.joins().change();
            if let Some(placed) = sardonyx_join::upgrade::placed(change.next(), placements).map_err(malformed)? {
                change.replace(placed);
                change.publish();
            }
            Ok(())
        })
    }

    fn without_sharing(&self) -> PyResult<Index> {
        let joins = self.subscriptions.view().joins;
        self.with_only_joins((*joins).clone().with_sharing(sardonyx_join::Sharing::Thresholds))
    }

    #[getter]
    fn has_deadlines(&self) -> bool {
        self.subscriptions.view().joins.has_deadlines()
    }

    #[getter]
    fn content_hash(&self) -> Option<String> {
        self.origin.as_ref().map(|origin| format!("{:032x}", origin.content_hash))
    }

    #[getter]
    fn file_format(&self) -> Option<u32> {
        self.origin.as_ref().map(|origin| origin.format)
    }

    #[getter]
    fn recompiled(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| origin.recompiled)
    }

    #[getter]
    fn time_settings(&self) -> &str {
        self.origin.as_ref().map_or("", |origin| origin.time_settings.as_str())
    }

    fn __len__(&self) -> usize {
        self.subscriptions.view().len()
    }

    fn __contains__(&self, subscription_id: &str) -> bool {
        self.subscriptions.view().contains(subscription_id)
    }

    #[pyo3(signature = (table, stored=false, keep_state=false, postpone_merges=false, refuses=None))]
    fn register<'py>(
        &self,
        py: Python<'py>,
        table: Batches,
        stored: bool,
        keep_state: bool,
        postpone_merges: bool,
        refuses: Option<&str>,
    ) -> PyResult<Bound<'py, PyList>> {
        let admission = registration::admission(stored, refuses.filter(|_| !self.limits.allows_misleading_queries))?;
        let Batches(batches) = table;
        let merging = if postpone_merges { Merging::Postponed } else { Merging::AsDue };
        let refused = work(py, || {
            let columns = batches.iter().map(Columns::new).collect::<PyResult<Vec<_>>>()?;
            let mut limits = self.limits.query;
            limits.is_stored = stored;
            let refused =
                registration::register(&self.subscriptions, &columns, limits, admission, keep_state, merging)?;
            if columns.iter().map(|columns| columns.ids.len()).sum::<usize>() >= LARGE_BATCH {
                memory::give_back();
            }
            Ok(refused)
        })?;
        let rows = refused
            .iter()
            .map(|(row, id, fields)| Ok((*row, id, fields.to_dict(py)?)))
            .collect::<PyResult<Vec<_>>>()?;
        PyList::new(py, rows)
    }

    #[pyo3(signature = (
        subscription_id, query, namespaces=None, ignore_namespaces=false, stream=None, language=None, notify_empty=false,
        warnings=None, keep_state=false, refuses=None
    ))]
    #[allow(clippy::too_many_arguments)] // the fields of a subscription
    fn register_one<'py>(
        &self,
        py: Python<'py>,
        subscription_id: &str,
        query: &str,
        namespaces: Option<&str>,
        ignore_namespaces: bool,
        stream: Option<&str>,
        language: Option<&str>,
        notify_empty: bool,
        warnings: Option<&Bound<'py, PyList>>,
        keep_state: bool,
        refuses: Option<&str>,
    ) -> PyResult<Option<Bound<'py, PyDict>>> {
        let admission = registration::admission(false, refuses.filter(|_| !self.limits.allows_misleading_queries))?;
        let row = One { subscription_id, query, namespaces, ignore_namespaces, stream, language, notify_empty };
        let warns = warnings.is_some();
        let (refused, found) = work(py, || {
            let refused = registration::register(
                &self.subscriptions,
                &[Columns::one(&row)],
                self.limits.query,
                admission,
                keep_state,
                Merging::AsDue,
            )?;
            let mut found = Vec::new();
            if warns && refused.is_empty() {
                let (view, ids) = (self.subscriptions.view(), [subscription_id]);
                found.extend(view.never_matching(&ids).into_iter().map(|(_, reason)| (true, reason)));
                found.extend(
                    view.warnings(&ids, |_| query, Usage::Filter).into_iter().map(|(_, reason)| (false, reason)),
                );
                found.extend(self.subscriptions.newly_unindexed(subscription_id).map(|reason| (false, reason)));
            }
            Ok((refused, found))
        })?;
        if let Some(warnings) = warnings {
            found.into_iter().try_for_each(|warning| warnings.append(warning))?;
        }
        refused.first().map(|(_, _, fields)| fields.to_dict(py)).transpose()
    }

    fn unregister(&self, py: Python<'_>, subscription_ids: Vec<String>) -> PyResult<Vec<String>> {
        work(py, || {
            let missing = self.subscriptions.unregister(subscription_ids.iter().map(String::as_str));
            Ok(missing.into_iter().map(str::to_owned).collect())
        })
    }

    fn get<'py>(&self, py: Python<'py>, subscription_id: &str) -> PyResult<Option<Bound<'py, PyDict>>> {
        let view = self.subscriptions.view();
        let Some(known) = view.get(subscription_id) else { return Ok(None) };
        let dict = PyDict::new(py);
        dict.set_item("query", &*known.query)?;
        dict.set_item("language", known.language.name())?;
        let namespaces = PyDict::new(py);
        for (prefix, namespace) in &*known.namespaces {
            match &alternatives::uris(namespace)[..] {
                [uri] if uri.is_empty() == namespace.is_empty() => namespaces.set_item(prefix, uri)?,
                uris => namespaces.set_item(prefix, uris)?,
            }
        }
        dict.set_item("namespaces", (!known.namespaces.is_empty()).then_some(namespaces))?;
        dict.set_item("stream", known.stream)?;
        dict.set_item("ignore_namespaces", known.ignore_namespaces)?;
        dict.set_item("notify_empty", known.notify_empty)?;
        Ok(Some(dict))
    }

    fn never_matching(&self, py: Python<'_>, subscription_ids: Chunks) -> PyResult<Vec<(usize, String)>> {
        work(py, || with_ids(&subscription_ids, |ids| self.subscriptions.view().never_matching(ids)))
    }

    #[pyo3(signature = (subscription_ids, queries=None, are_fields=false))]
    fn warnings(
        &self,
        py: Python<'_>,
        subscription_ids: Chunks,
        queries: Option<Chunks>,
        are_fields: bool,
    ) -> PyResult<Vec<(usize, String)>> {
        work(py, || {
            // Most batches have no warning, and their queries are not read again.
            let texts = LazyCell::new(|| {
                let chunks = queries.iter().flat_map(|queries| &queries.0);
                chunks.map(|chunk| strings(chunk, "queries")).collect::<PyResult<Vec<_>>>().unwrap_or_default()
            });
            let rows = LazyCell::new(|| texts.iter().flat_map(|chunk| chunk.iter()).collect::<Vec<_>>());
            let written = |row: usize| rows.get(row).copied().flatten().unwrap_or_default();
            let usage = if are_fields { Usage::Field } else { Usage::Filter };
            with_ids(&subscription_ids, |ids| self.subscriptions.view().warnings(ids, written, usage))
        })
    }

    fn watch_relative_paths(&self, py: Python<'_>, subscription_ids: Chunks) -> PyResult<()> {
        work(py, || with_ids(&subscription_ids, |ids| self.relative_paths.add(&self.subscriptions.view(), ids)))
    }

    fn watch_relative_paths_of(&self, subscription_id: &str) {
        self.relative_paths.add(&self.subscriptions.view(), &[subscription_id]);
    }

    #[getter]
    fn watches_relative_paths(&self) -> bool {
        self.relative_paths.is_active()
    }

    fn take_misplaced_paths(&self) -> Option<(Vec<String>, (String, String))> {
        let misplaced = self.relative_paths.take_misplaced(&self.subscriptions.view())?;
        Some((misplaced.subscription_ids, misplaced.example))
    }

    #[pyo3(signature = (subscription_ids, prefix=""))]
    fn unindexed(&self, py: Python<'_>, subscription_ids: Chunks, prefix: &str) -> PyResult<Vec<(usize, u64, String)>> {
        let found = work(py, || with_ids(&subscription_ids, |ids| self.subscriptions.view().unindexed(ids, prefix)))?;
        Ok(found.into_iter().map(|unindexed| (unindexed.place, unindexed.form, unindexed.warning)).collect())
    }

    fn published_stream(&self, py: Python<'_>, subscription_id: &str) -> PyResult<Option<String>> {
        work(py, || {
            let view = self.subscriptions.view();
            Ok(view.joins.find(subscription_id).and_then(|join| join.publish.as_deref().map(str::to_owned)))
        })
    }

    fn input_streams(&self, py: Python<'_>) -> PyResult<Vec<(String, usize)>> {
        work(py, || {
            let view = self.subscriptions.view();
            Ok(view.input_streams().into_iter().map(|(name, count)| (name.to_owned(), count)).collect())
        })
    }

    fn has_quiet_period(&self, subscription_id: &str) -> bool {
        let joins = &self.subscriptions.view().joins;
        joins.find(subscription_id).is_some_and(|join| joins.queries()[join.last_step()].key.quiet.is_some())
    }

    fn join_extent(&self, py: Python<'_>, subscription_id: &str) -> PyResult<Option<(Vec<String>, Option<i64>)>> {
        work(py, || {
            let view = self.subscriptions.view();
            Ok(view.joins.find(subscription_id).map(|join| {
                let window = view.joins.extent_of(join);
                (join.reads.iter().map(ToString::to_string).collect(), (window != i64::MAX).then_some(window))
            }))
        })
    }

    fn join_outline<'py>(&self, py: Python<'py>, subscription_id: &str) -> PyResult<Option<Bound<'py, PyDict>>> {
        let found = work(py, || {
            let view = self.subscriptions.view();
            Ok(view
                .joins
                .find(subscription_id)
                .map(|join| sardonyx_join::plan::diagnostics::outline::outline(&view.joins, join)))
        })?;
        found.map(|outline| crate::joins_explained::outline_dict(py, &outline)).transpose()
    }

    fn join_meaning(&self, py: Python<'_>, subscription_id: &str) -> PyResult<Option<Vec<u8>>> {
        work(py, || {
            let view = self.subscriptions.view();
            let join = view.joins.find(subscription_id);
            Ok(join.map(|join| sardonyx_join::plan::identity::meaning::meaning(&view.joins, join).to_vec()))
        })
    }

    fn last_block_stream(&self, py: Python<'_>, subscription_id: &str) -> PyResult<Option<String>> {
        work(py, || {
            let view = self.subscriptions.view();
            Ok(view.joins.find(subscription_id).and_then(|join| view.joins.last_block_stream(join)).map(str::to_owned))
        })
    }

    fn ids(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let ids = work(py, || Ok(self.subscriptions.view().ids().map(Some).collect::<StringArray>()))?;
        to_pyarrow(py, &ids)
    }

    fn end_postponing(&self, py: Python<'_>, wait: bool) -> PyResult<()> {
        work(py, || {
            self.subscriptions.end_postponing(wait)?;
            memory::give_back();
            Ok(())
        })
    }

    fn compact(&self, py: Python<'_>) -> PyResult<()> {
        work(py, || {
            self.subscriptions.compact()?;
            memory::give_back();
            Ok(())
        })
    }

    #[pyo3(signature = (payload, stream=None, matcher="inverted", arrival_us=None))]
    fn r#match(
        &self,
        py: Python<'_>,
        payload: Payload,
        stream: Option<&str>,
        matcher: &str,
        arrival_us: Option<i64>,
    ) -> PyResult<Vec<String>> {
        let matcher = Matcher::named(matcher)?;
        let answers =
            work(py, || self.answers(&self.subscriptions.view(), &payload, stream, arrival_us, Some(matcher), 1))?;
        Ok(answers.ids.into_iter().map(|(id, _)| id).collect())
    }

    #[pyo3(signature = (payload, stream=None, arrival_us=None))]
    fn transform<'py>(
        &self,
        py: Python<'py>,
        payload: Payload,
        stream: Option<&str>,
        arrival_us: Option<i64>,
    ) -> PyResult<Named<'py>> {
        Ok(work(py, || self.answers(&self.subscriptions.view(), &payload, stream, arrival_us, None, 1))?.named(py))
    }

    #[pyo3(signature = (payload, stream, matcher, view, arrival_us=None, sharing=1))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn results<'py>(
        &self,
        py: Python<'py>,
        payload: Payload,
        stream: Option<&str>,
        matcher: &str,
        view: &View,
        arrival_us: Option<i64>,
        sharing: u64,
    ) -> PyResult<Named<'py>> {
        let matcher = Matcher::named(matcher)?;
        Ok(work(py, || self.answers(&view.0, &payload, stream, arrival_us, Some(matcher), sharing))?.named(py))
    }

    #[allow(clippy::too_many_arguments)] // they are Python's
    fn answer<'py>(
        &self,
        py: Python<'py>,
        payload: Payload,
        stream: Option<&str>,
        arrival_us: Option<i64>,
        names: Option<Names<'py>>,
        matcher: &str,
        hits: bool,
        fields: Option<&FieldReader>,
        view: &View,
        sharing: u64,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let matcher = Matcher::named(matcher)?;
        let also = Also { routing: None, fields, checker: None, joins: None, hits };
        let input = payload.input(stream, arrival_us);
        let answer = work(py, || Ok(self.answer_one(&view.0, input, matcher, sharing, also).0))?;
        let (matches, letters, fields) = answer.into_python(py, names.as_ref(), fields)?;
        (matches, letters, fields, py.None()).into_pyobject(py)
    }

    #[pyo3(signature = (payload, stream=None, matcher="inverted", node_limit=1000, arrival_us=None))]
    fn match_nodes<'py>(
        &self,
        py: Python<'py>,
        payload: Payload,
        stream: Option<&str>,
        matcher: &str,
        node_limit: usize,
        arrival_us: Option<i64>,
    ) -> PyResult<Bound<'py, PyList>> {
        let matcher = Matcher::named(matcher)?;
        let mut found = work(py, || {
            let view = self.subscriptions.view();
            let snapshot = &view.filters;
            let document = self.parsers.parse(&payload, arrival_us)?;
            let source = payload.source()?;
            let matches = self.match_one(snapshot, &document, stream, matcher, 1)?;
            let mut found = self.selected_nodes(snapshot, &document, &source, &matches, node_limit)?;
            let answers = self.transform_one(&view.transformations, &document, stream, 1)?;
            found.extend(answers.ids.into_iter().map(|(id, _)| (id, Vec::new(), 0)));
            Ok(found)
        })?;
        found.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let rows = found
            .iter()
            .map(|(id, nodes, omitted)| Ok((id, node_list(py, nodes)?, omitted)))
            .collect::<PyResult<Vec<_>>>()?;
        PyList::new(py, rows)
    }

    fn first_nodes(&self, py: Python<'_>, payload: Payload) -> PyResult<Vec<FirstNode>> {
        work(py, || {
            let snapshot = self.subscriptions.view().filters;
            self.parsers.ask(&payload, None, |document| {
                let found = self.first_nodes.find(&snapshot, document, self.cost_limit());
                found.map_err(|failure| matching::failed(&snapshot, &failure))
            })
        })
    }

    fn first_nodes_batch(&self, py: Python<'_>, payloads: Chunks, trees: Trees) -> PyResult<Vec<FirstNodeColumns>> {
        let batch = Batch::new(payloads, None, None, Some(trees));
        work(py, || batch.read(|rows| Ok(self.first_node_columns(rows))))
    }

    fn view(&self) -> View {
        View(self.subscriptions.view())
    }

    #[pyo3(signature = (
        payloads, streams=None, threads=1, matcher="inverted", view=None, sharing=1, routing=None, arrivals_us=None,
        trees=None, fields=None, size_limit=None, checker=None, hits=false
    ))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn match_batch<'py>(
        &self,
        py: Python<'py>,
        payloads: Chunks,
        streams: Option<Chunks>,
        threads: usize,
        matcher: &str,
        view: Option<&View>,
        sharing: u64,
        routing: Option<&Index>,
        arrivals_us: Option<Arrivals>,
        trees: Option<Trees>,
        fields: Option<&FieldReader>,
        size_limit: Option<usize>,
        checker: Option<&conversion_errors::ConversionChecker>,
        hits: bool,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let also = Also { routing, fields, checker, joins: None, hits };
        let matcher = Matcher::named(matcher)?;
        let batch = Batch::new(payloads, streams, arrivals_us, trees);
        let size_limit = size_limit.map(SizeLimit::new);
        let (tables, rows, _, unreadable) = work(py, || {
            let view = view.map_or_else(|| self.subscriptions.view(), |view| view.0.clone());
            batch.read(|rows| self.match_inputs(&view, rows, threads, matcher, sharing, also, size_limit.as_ref()))
        })?;
        let mut tables = tables.iter().map(|table| table.to_pyarrow(py)).collect::<PyResult<Vec<_>>>()?;
        if checker.is_some() {
            tables.push(unreadable.into_pyobject(py)?);
        }
        if let Some(size_limit) = size_limit {
            tables.push((rows, size_limit.size()).into_pyobject(py)?.into_any());
        }
        PyTuple::new(py, tables)
    }

    #[pyo3(signature = (payloads, streams=None, threads=1, trees=None, keep_trees=false))]
    fn route_batch<'py>(
        &self,
        py: Python<'py>,
        payloads: Chunks,
        streams: Option<Chunks>,
        threads: usize,
        trees: Option<Trees>,
        keep_trees: bool,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let batch = Batch::new(payloads, streams, None, trees);
        let (matches, errors, kept) = work(py, || {
            let snapshot = self.subscriptions.view().filters;
            batch.read(|rows| self.route_inputs(&snapshot, rows, threads, keep_trees))
        })?;
        let mut answer = vec![matches.to_pyarrow(py)?, errors.to_pyarrow(py)?];
        if keep_trees {
            let kept = kept.into_iter().map(|(row, parsed)| (row, Tree(Arc::new(parsed))));
            answer.push(kept.into_py_dict(py)?.into_any());
        }
        PyTuple::new(py, answer)
    }

    #[pyo3(signature = (subscription_id, payload, stream=None, arrival_us=None))]
    fn explain<'py>(
        &self,
        py: Python<'py>,
        subscription_id: &str,
        payload: Payload,
        stream: Option<&str>,
        arrival_us: Option<i64>,
    ) -> PyResult<Bound<'py, PyDict>> {
        explanations::filter(self, py, subscription_id, &payload, stream, arrival_us)
    }

    #[pyo3(signature = (subscription_id, documents))]
    fn explain_join<'py>(
        &self,
        py: Python<'py>,
        subscription_id: &str,
        documents: Vec<Given>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let (query, explanation) = work(py, || {
            explained(&self.subscriptions.view().joins, subscription_id, &documents, &self.limits.document)
        })?;
        explanation_dict(py, &query, &explanation)
    }

    fn join_queries<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        joins_explained::queries(py, &self.subscriptions.view().joins)
    }

    #[pyo3(signature = (subscription_id, payload=None, stream=None, arrival_us=None))]
    fn explain_transformation<'py>(
        &self,
        py: Python<'py>,
        subscription_id: &str,
        payload: Option<Payload>,
        stream: Option<&str>,
        arrival_us: Option<i64>,
    ) -> PyResult<Bound<'py, PyDict>> {
        explanations::transformation(self, py, subscription_id, payload, stream, arrival_us)
    }

    #[pyo3(signature = (payload, stream=None, arrival_us=None))]
    fn transformation_groups<'py>(
        &self,
        py: Python<'py>,
        payload: Payload,
        stream: Option<&str>,
        arrival_us: Option<i64>,
    ) -> PyResult<(ById<Bound<'py, PyAny>>, ById<String>)> {
        let found = work(py, || {
            let document = self.parsers.parse(&payload, arrival_us)?;
            Ok(self.subscriptions.view().transformations.groups(&document, stream, self.transform_limits()))
        })?;
        let (mut named, mut failed) = (Vec::new(), Vec::new());
        for (ids, outcome) in found {
            match outcome {
                Ok(groups) => {
                    // One object for all, however many subscribers there are.
                    let groups = groups.into_pyobject(py)?;
                    named.extend(ids.into_iter().map(|id| (id, groups.clone())));
                }
                Err(error) => failed.extend(ids.into_iter().map(|id| (id, error.to_string()))),
            }
        }
        named.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        failed.sort_unstable();
        Ok((named, failed))
    }

    #[pyo3(signature = (documents, passes=1))]
    fn profile_transformations<'py>(
        &self,
        py: Python<'py>,
        documents: Vec<Py<crate::document::Document>>,
        passes: usize,
    ) -> PyResult<Bound<'py, PyDict>> {
        statistics::profile(self, py, &documents, passes)
    }

    #[pyo3(signature = (path, time_settings=""))]
    fn save(&self, py: Python<'_>, path: PathBuf, time_settings: &str) -> PyResult<String> {
        let checksum = work(py, || Ok(self.subscriptions.save(&path, time_settings)?))?;
        Ok(format!("{checksum:032x}"))
    }

    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        statistics::counters(self, py)
    }

    fn groups<'py>(&self, py: Python<'py>, limit: usize) -> PyResult<Bound<'py, PyList>> {
        statistics::groups(self, py, limit)
    }
}

impl Index {
    /// Its subscriptions.
    pub(crate) fn subscriptions(&self) -> &Subscriptions {
        &self.subscriptions
    }

    /// The most bytes of results of one document.
    pub(crate) fn output_bytes(&self) -> u64 {
        self.limits.output_bytes as u64
    }

    fn transform_limits(&self) -> transformer::Limits {
        transformer::Limits { cost: self.cost_limit(), output_bytes: self.output_bytes() }
    }

    /// Bounds of documents.
    pub(crate) fn document_limits(&self) -> &sardonyx_document::Limits {
        &self.limits.document
    }

    /// The most that the filters of one document may cost, and its transformations.
    fn cost_limit(&self) -> u64 {
        self.matchers.cost_limit()
    }
}
