//! Hands results to the quiet periods (`operators/quiet/`). In a bucket, the earlier results of the same key are first
//! loaded from the segments, and the new result is queued for storing.

use super::Engine;
use crate::operators::quiet::burst::{Burst, NewQuietResult, RELEASED};
use crate::plan::population::Population;
use sardonyx_index::bytes::Reader;

impl Engine {
    /// Adds the result of a successful attempt to its quiet period.
    pub(super) fn add_quiet_result(&mut self, population: &Population, (result, documents): NewQuietResult) {
        self.quiet.sync_with(population, &mut self.state.timers);
        self.load_quiet_results(population, result.key as u64);
        // With an endless period, a bucket need not store further results once the first is behind the watermark.
        let is_needless =
            result.owner.period == i64::MAX
                && self.quiet.latest(result.key, result.start).zip(self.state.partition.as_ref()).is_some_and(
                    |(first, partition)| partition.shortest_open_window(result.owner.set, first.start) > 0,
                );
        if let Some(unstored) = self.quiet.unstored.as_mut().filter(|_| !is_needless) {
            unstored.push((result.clone(), documents));
        }
        self.quiet.merge(result, &mut self.state.timers);
    }

    /// In a bucket, loads the results that earlier batches have stored under `key`, the low 64 bits of a `QuietKey`.
    /// Results that have fired already only suppress others.
    pub(crate) fn load_quiet_results(&mut self, population: &Population, key: u64) {
        let Some(partition) = &mut self.state.partition else { return };
        for bytes in partition.stored_results(key) {
            let mut burst = Burst::read(&mut Reader::new(&bytes)).expect("a record of a verified segment");
            if partition.has_fired(&burst.id, burst.owner.set, burst.start) {
                (burst.id, burst.held) = (RELEASED, None);
            }
            if burst.owner.is_registered_in(population) {
                self.quiet.merge(burst, &mut self.state.timers);
            }
        }
    }
}
