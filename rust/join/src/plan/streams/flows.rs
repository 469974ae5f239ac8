//! How documents flow between streams, and which streams lie behind a source.
//!
//! A subscription with `PUBLISH` turns its results into the documents of a *derived* stream. A delay or loss on one
//! stream therefore affects all streams downstream of it.

use super::root_paths::RootPath;
use super::stream_sets::stream_id;
use crate::plan::parts::{SourceId, SourceKind};
use crate::plan::population::Population;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The stream that a block reads. `None` means every stream that is not derived.
pub type StreamSelector = Option<Arc<str>>;

/// What gives the tuples of a block their time: its stream or, if it names none, its root path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Origin<'p> {
    Stream(&'p str),
    Path(RootPath),
}

impl Origin<'_> {
    pub(crate) fn id(self) -> u64 {
        match self {
            Origin::Stream(name) => stream_id(Some(name)),
            Origin::Path(path) => path,
        }
    }
}

/// The graph of streams for one version of a population. Registration refuses cycles.
#[derive(Debug, Default)]
pub(crate) struct StreamFlows {
    pub(crate) version: u64,
    /// For each stream, the streams that its readers publish.
    targets: BTreeMap<StreamSelector, BTreeSet<Arc<str>>>,
}

impl StreamFlows {
    pub(crate) fn new(population: &Population) -> StreamFlows {
        let mut flows = StreamFlows { version: population.version(), ..StreamFlows::default() };
        if !population.publishes() {
            return flows;
        }
        for (_, set) in population.stream_sets().sorted().into_iter().filter(|(_, set)| !set.publishes.is_empty()) {
            for stream in set.streams.iter() {
                flows.targets.entry(stream.clone()).or_default().extend(set.publishes.keys().cloned());
            }
        }
        flows
    }

    /// Returns the streams that are derived, directly or indirectly, from `streams`.
    pub(crate) fn downstream(&self, streams: impl IntoIterator<Item = StreamSelector>) -> BTreeSet<Arc<str>> {
        let (mut open, mut reached): (Vec<StreamSelector>, _) = (streams.into_iter().collect(), BTreeSet::new());
        while let Some(stream) = open.pop() {
            let targets = self.targets.get(&stream).into_iter().flatten();
            open.extend(targets.filter(|target| reached.insert(Arc::clone(target))).cloned().map(Some));
        }
        reached
    }

    /// Returns the streams from which `stream` is derived, directly or indirectly. `None` stands for every stream.
    pub(crate) fn upstream(&self, stream: &str) -> BTreeSet<Option<&str>> {
        let (mut open, mut reached) = (vec![stream], BTreeSet::new());
        while let Some(stream) = open.pop() {
            for (origin, _) in self.targets.iter().filter(|(_, targets)| targets.contains(stream)) {
                if reached.insert(origin.as_deref()) {
                    open.extend(origin.as_deref());
                }
            }
        }
        reached
    }

    /// A stream, and the derived streams that its documents may lead to.
    pub(crate) fn with_derived(&self, stream: &str) -> BTreeSet<Arc<str>> {
        let mut streams = self.downstream([None, Some(stream.into())]);
        streams.insert(stream.into());
        streams
    }
}

impl Population {
    /// Returns the named streams in which an extra document can suppress a notification: as the partner of an absence
    /// or of `NEXT`, through a quiet period or a general `HAVING`, or through a result that reaches such a stream.
    /// Scans all queries.
    pub(crate) fn suppressing_streams(&self) -> BTreeSet<Arc<str>> {
        let mut sources = BTreeSet::new();
        for key in self.queries().iter().map(|(_, query)| &query.key) {
            if key.quiet.is_some() || key.having().is_some() {
                sources.extend(key.sides().map(|(_, source)| source));
            } else if matches!(key.kind, OperatorKind::Absence | OperatorKind::Next) {
                sources.insert(key.right);
            }
        }
        let mut streams: BTreeSet<_> = streams_of(self, sources).into_iter().flatten().collect();
        let flows = StreamFlows::new(self);
        for stream in flows.targets.keys().flatten() {
            if !flows.downstream([Some(stream.clone())]).is_disjoint(&streams) {
                streams.insert(stream.clone());
            }
        }
        streams
    }
}

/// Returns the stream of every block behind `sources`, last block first.
pub(crate) fn streams_of(
    population: &Population,
    sources: impl IntoIterator<Item = SourceId>,
) -> SmallVec<StreamSelector, 2> {
    let (mut open, mut found) = (SmallVec::<SourceId, 4>::from_iter(sources), SmallVec::new());
    while let Some(source) = open.pop() {
        match population.parts().sources.get(source).map(|source| &source.kind) {
            Some(SourceKind::Pattern { stream, .. }) => found.push(stream.clone()),
            Some(SourceKind::PartialMatches(query)) => {
                open.extend(population.queries()[*query].key.sides().map(|(_, source)| source));
            }
            Some(SourceKind::StepGroup { streams, .. }) => found.extend(streams.iter().cloned()),
            None => {}
        }
    }
    found
}

/// Returns the origin of a source's last block. The source's tuples expire with the slowest reader of that origin.
#[inline]
pub(crate) fn last_origin(population: &Population, id: SourceId) -> Option<Origin<'_>> {
    let source = population.parts().sources.get(id)?;
    let step = match &source.kind {
        SourceKind::Pattern { stream: Some(name), .. } => return Some(Origin::Stream(name)),
        SourceKind::Pattern { stream: None, .. } => return source.root_path.map(Origin::Path),
        SourceKind::PartialMatches(query) => query,
        SourceKind::StepGroup { .. } => source.grouped_steps.first()?.1,
    };
    last_origin(population, population.queries()[*step].key.right)
}

/// Returns the stream of a source's last block.
#[inline]
pub(crate) fn last_stream(population: &Population, source: SourceId) -> Option<&str> {
    match &population.parts().sources.get(source)?.kind {
        SourceKind::Pattern { stream, .. } => stream.as_deref(),
        SourceKind::PartialMatches(query) => last_stream(population, population.queries()[*query].key.right),
        SourceKind::StepGroup { streams, .. } => streams[0].as_deref(),
    }
}
