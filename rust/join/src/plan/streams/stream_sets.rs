//! Stream sets: the streams that one query reads. Each stream set has its own watermark, so that a slow stream delays
//! only the joins that read it.
//!
//! A block without a stream contributes its root path (`root_paths.rs`). The stream sets that differ only in root paths
//! are a *family*. Where stored data has the id of a family, it applies to all members.
//!
//! The population also records how results flow between stream sets: from one step of a chain to the next, and from the
//! publisher of a stream to its readers. `time/watermarks.rs` uses these flows to fire timers upstream first.

use super::flows::{Origin, StreamSelector};
use super::root_paths::RootPathList;
use crate::collections::persistent::SharedMap;
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A hash of the names and root paths of a stream set. Saved states, Spark's checkpoints and the log of advances store
/// these hashes.
pub type StreamSetId = u64;

/// A hash of the name of a stream (`None`: every stream). Spark's checkpoints store these hashes.
pub(crate) fn stream_id(stream: Option<&str>) -> u64 {
    stream.map_or(0, |name| xxh3_64(name.as_bytes()))
}

/// Hashes a set of streams. Their order and repetitions do not matter.
fn family_id(streams: &[StreamSelector]) -> StreamSetId {
    let ids: std::collections::BTreeSet<u64> = streams.iter().map(|stream| stream_id(stream.as_deref())).collect();
    ids.into_iter().fold(0, |hash, id| xxh3_64_with_seed(&id.to_le_bytes(), hash))
}

/// A set of streams, which exists as long as a query reads exactly these streams.
#[derive(Clone, Debug)]
pub(crate) struct StreamSet {
    /// Sorted and distinct.
    pub(crate) streams: Arc<[StreamSelector]>,
    /// The root paths of the blocks without a stream, sorted and distinct.
    pub(crate) root_paths: RootPathList,
    /// Without root paths, this is the id of the stream set itself.
    pub(crate) family: StreamSetId,
    query_count: u32,
    absence_count: u32,
    /// The other stream sets whose results these queries continue as chains, each with the number of such queries.
    pub(crate) earlier_steps: BTreeMap<StreamSetId, u32>,
    /// The streams that the subscriptions of these queries publish, each with the number of such subscriptions.
    pub(crate) publishes: BTreeMap<Arc<str>, u32>,
}

impl StreamSet {
    /// The named streams and the root paths.
    pub(crate) fn origins(&self) -> impl Iterator<Item = Origin<'_>> {
        let named = self.streams.iter().filter_map(|stream| stream.as_deref().map(Origin::Stream));
        named.chain(self.root_paths.iter().copied().map(Origin::Path))
    }
}

/// The stream sets of a population, which registration updates.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamSets {
    by_id: SharedMap<StreamSetId, StreamSet>,
    /// The XOR of the hashes of all sets and flows, so that each can be added and removed separately.
    fingerprint: u64,
}

/// Increments or decrements a count. Returns whether the key has appeared or disappeared.
pub(crate) fn update_count<K: Ord + Clone>(counts: &mut BTreeMap<K, u32>, key: &K, is_added: bool) -> bool {
    let count = counts.entry(key.clone()).or_default();
    *count = if is_added { *count + 1 } else { *count - 1 };
    if *count == 0 { counts.remove(key).is_some() } else { is_added && *count == 1 }
}

impl StreamSets {
    /// Equal for populations with the same stream sets and the same flows between them; zero without queries.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    pub(crate) fn has_absences(&self, id: StreamSetId) -> bool {
        self.by_id.get(&id).is_some_and(|set| set.absence_count > 0)
    }

    pub(crate) fn family_of(&self, id: StreamSetId) -> StreamSetId {
        self.by_id.get(&id).map_or(id, |set| set.family)
    }

    /// Returns the stream sets that a stored id stands for, sorted: the set with that id, or the members of that family.
    pub(crate) fn named_by(&self, id: StreamSetId) -> Vec<StreamSetId> {
        if self.by_id.contains_key(&id) {
            return vec![id];
        }
        self.sorted().into_iter().filter(|(_, set)| set.family == id).map(|(member, _)| member).collect()
    }

    /// All stream sets, by ascending id.
    pub(crate) fn sorted(&self) -> Vec<(StreamSetId, &StreamSet)> {
        let mut sets: Vec<_> = self.by_id.iter().map(|(id, set)| (*id, set)).collect();
        sets.sort_unstable_by_key(|(id, _)| *id);
        sets
    }

    /// Counts a new query, or a removed query, and returns the id of its stream set. In a chain, `earlier` is the set of
    /// the step before.
    pub(crate) fn count_query(
        &mut self,
        streams: &[StreamSelector],
        root_paths: RootPathList,
        earlier: Option<StreamSetId>,
        is_absence: bool,
        is_added: bool,
    ) -> StreamSetId {
        let family = family_id(streams);
        let id = root_paths.iter().fold(family, |hash, path| xxh3_64_with_seed(&path.to_le_bytes(), hash));
        if !self.by_id.contains_key(&id) {
            let mut streams = streams.to_vec();
            streams.sort_unstable();
            streams.dedup();
            let set = StreamSet {
                streams: streams.into(),
                root_paths,
                family,
                query_count: 0,
                absence_count: 0,
                earlier_steps: BTreeMap::new(),
                publishes: BTreeMap::new(),
            };
            self.by_id.insert_mut(id, set);
            self.fingerprint ^= id;
        }
        let Some(set) = self.by_id.get_mut(&id) else { return id };
        set.query_count = if is_added { set.query_count + 1 } else { set.query_count - 1 };
        if is_absence {
            set.absence_count = if is_added { set.absence_count + 1 } else { set.absence_count - 1 };
        }
        if let Some(earlier) = earlier.filter(|earlier| *earlier != id)
            && update_count(&mut set.earlier_steps, &earlier, is_added)
        {
            self.fingerprint ^= xxh3_64_with_seed(&earlier.to_be_bytes(), id);
        }
        if set.query_count == 0 {
            self.by_id.remove_mut(&id);
            self.fingerprint ^= id;
        }
        id
    }

    /// Counts a new subscription, or a removed subscription, that publishes a stream. Its queries must be counted.
    pub(crate) fn count_publisher(&mut self, id: StreamSetId, stream: &Arc<str>, is_added: bool) {
        if self.by_id.get_mut(&id).is_some_and(|set| update_count(&mut set.publishes, stream, is_added)) {
            self.fingerprint ^= xxh3_64_with_seed(stream.as_bytes(), id);
        }
    }
}
