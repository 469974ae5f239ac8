//! How documents flow from stream to stream through the subscriptions that publish their results.

use super::parts::{SourceId, SourceKind};
use super::population::Population;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The stream that a block reads; None: every stream that is not derived.
pub(super) type Read = Option<Arc<str>>;

/// The flows of one version of a population. They have no cycle.
#[derive(Debug, Default)]
pub(super) struct Flows {
    pub(super) version: u64,
    /// The streams that the readers of a stream publish.
    targets: BTreeMap<Read, BTreeSet<Arc<str>>>,
    /// For each derived stream, the most subscriptions on a way to it.
    depths: BTreeMap<Arc<str>, u32>,
}

impl Flows {
    pub(super) fn new(population: &Population) -> Flows {
        let mut flows = Flows { version: population.version(), ..Flows::default() };
        if !population.publishes() {
            return flows;
        }
        for (_, subscription) in population.subscriptions().iter() {
            let Some(target) = &subscription.publish else { continue };
            let key = &population.queries()[subscription.last_step()].key;
            for read in reads(population, key.left.into_iter().chain([key.right])) {
                flows.targets.entry(read).or_default().insert(target.clone());
            }
        }
        let mut open: BTreeSet<Read> = flows.targets.keys().cloned().collect();
        while let Some(read) = open.pop_first() {
            let depth = flows.depth(&read) + 1;
            for target in flows.targets.get(&read).into_iter().flatten() {
                let known = flows.depths.entry(target.clone()).or_default();
                if *known < depth {
                    *known = depth;
                    open.insert(Some(target.clone()));
                }
            }
        }
        flows
    }

    /// Zero for a stream that is not derived, and else more than the depth of every stream that leads to it.
    pub(super) fn depth(&self, read: &Read) -> u32 {
        read.as_ref().and_then(|stream| self.depths.get(stream)).copied().unwrap_or(0)
    }

    /// The derived streams that the readers of some streams lead to.
    pub(super) fn downstream(&self, reads: impl IntoIterator<Item = Read>) -> BTreeSet<Arc<str>> {
        let (mut open, mut reached): (Vec<Read>, _) = (reads.into_iter().collect(), BTreeSet::new());
        while let Some(read) = open.pop() {
            let targets = self.targets.get(&read).into_iter().flatten();
            open.extend(targets.filter(|target| reached.insert(Arc::clone(target))).cloned().map(Some));
        }
        reached
    }

    /// A stream, and the derived streams that its documents may lead to.
    pub(super) fn with_derived(&self, stream: &str) -> BTreeSet<Arc<str>> {
        let mut streams = self.downstream([None, Some(stream.into())]);
        streams.insert(stream.into());
        streams
    }
}

/// The streams of all blocks that some sources are made of.
pub(super) fn reads(population: &Population, sources: impl IntoIterator<Item = SourceId>) -> SmallVec<[Read; 2]> {
    let (mut open, mut streams): (SmallVec<[SourceId; 4]>, _) = (sources.into_iter().collect(), SmallVec::new());
    while let Some(source) = open.pop() {
        match population.parts().sources.get(source).map(|source| &source.kind) {
            Some(SourceKind::Pattern { stream, .. }) => streams.push(stream.clone()),
            Some(SourceKind::Found(query)) => {
                let key = &population.queries()[*query].key;
                open.extend(key.left.into_iter().chain([key.right]));
            }
            None => {}
        }
    }
    streams
}
