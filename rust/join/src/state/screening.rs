//! Finds the stream sets by which the form of a document's time is judged (`time/forms.rs`).

use super::State;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::time::forms::{Ambiguity, TimeForm};
use smallvec::SmallVec;

pub(crate) type StreamSetIds = SmallVec<StreamSetId, 4>;

/// The stream sets that read some sources, sorted.
#[inline]
pub(crate) fn sets_reading(population: &Population, sources: impl Iterator<Item = SourceId>) -> StreamSetIds {
    let sources = sources.filter_map(|id| population.parts().sources.get(id));
    let mut sets: StreamSetIds = sources.flat_map(|source| source.stream_sets.keys().copied()).collect();
    if sets.len() > 1 {
        sets.sort_unstable();
        sets.dedup();
    }
    sets
}

impl State {
    /// The second pass over a batch, for a document with witnesses for `sets`.
    ///
    /// Without any, the time decides no pair. But it would move the watermarks, so it is judged by all stream sets that
    /// follow its stream. Such a document is dropped without a dead letter.
    pub(crate) fn admit_time(
        &mut self,
        sets: &[StreamSetId],
        stream: Option<&str>,
        form: TimeForm,
        time: i64,
    ) -> Option<Ambiguity> {
        let watermarks = &mut self.watermarks;
        if !sets.is_empty() {
            return watermarks.forms.admit(sets, form, time);
        }
        let slot = watermarks.register_stream(stream);
        if watermarks.forms.suits_all(form) {
            return None;
        }
        watermarks.forms.ambiguity(&watermarks.followers(slot).collect::<StreamSetIds>(), form)
    }
}
