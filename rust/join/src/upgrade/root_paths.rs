//! Tells where the root paths of joins without a stream have occurred, which release 0.7.0 and earlier did not record.
//!
//! Their stream sets keep the time that they had. A stream that nothing points to is read from its next root path on.

use crate::engine::Engine;
use crate::plan::population::Population;
use crate::time::watermarks::{StreamSetTime, Watermarks};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Takes the streams from the stored tuples. Totals and quiet periods may have timers without any tuple.
pub(super) fn find_in_state(population: &Population, engine: &mut Engine) {
    let state = &mut engine.state;
    let found = state.tuples.iter().filter_map(|(_, tuple)| {
        let path = population.parts().sources.get(tuple.source)?.root_path?;
        Some((state.documents[tuple.roots[0].document].stream.as_deref(), path))
    });
    state.watermarks.find_paths(found);
    let stored = state.documents.iter().map(|(_, document)| document.stream.clone());
    let streams = stored.chain(state.seen().into_iter().map(|((_, stream, _), _)| stream.clone())).collect();
    let has_timers = |set: &StreamSetTime| engine.absences.waiting.first_due_of(&state.timers, set.id).is_some();
    find_in_only_stream(population, &mut state.watermarks, streams, has_timers);
}

/// If all documents have had one stream, the paths of the `chosen` stream sets have occurred there. `streams` are those
/// of any stored documents.
pub(super) fn find_in_only_stream(
    population: &Population,
    watermarks: &mut Watermarks,
    mut streams: BTreeSet<Option<Arc<str>>>,
    chosen: impl Fn(&StreamSetTime) -> bool,
) {
    streams.extend(watermarks.clocks().map(|(name, _)| Some(name.into())));
    let latest_named = watermarks.clocks().map(|(_, clock)| clock).max();
    if streams.is_empty() || latest_named.is_some_and(|latest| Some(latest) < watermarks.clock()) {
        streams.insert(None);
    }
    if let Some(only) = streams.first().filter(|_| streams.len() == 1 && watermarks.clock().is_some()) {
        let mut sets = population.stream_sets().sorted();
        sets.retain(|(id, _)| watermarks.set(*id).is_some_and(&chosen));
        let paths = sets.iter().flat_map(|(_, set)| &set.root_paths);
        watermarks.find_paths(paths.map(|path| (only.as_deref(), *path)));
    }
}
