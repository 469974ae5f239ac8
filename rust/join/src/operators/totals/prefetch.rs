//! The stages of `engine/prefetch.rs` that read the state of totals.

use super::state::{SeriesEntry, SeriesId, TotalState};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::totals::groupings::Grouping;
use sardonyx_index::cache_lines::{prefetch, prefetch_text};
use std::hash::BuildHasher;

impl TotalState {
    /// Loads the series that these groupings and keys probably lead to, for adding a row.
    pub(crate) fn prefetch_arrivals(&self, keys: &[(&Grouping, &str)]) {
        let groups = keys.iter().filter_map(|(grouping, key)| Some((*self.group_ids.get(&grouping.key)?, *key)));
        let groups: Vec<_> = groups.inspect(|(group, _)| self.groups.prefetch(*group)).collect();
        let series = groups
            .into_iter()
            .filter_map(|(group, key)| self.groups[group].series.find(self.hasher.hash_one(key), |_| true));
        self.prefetch_entries(&series.copied().collect::<Vec<_>>());
    }

    /// Loads the series whose timers are about to fire, with their first moments, and returns their groupings.
    pub(crate) fn prefetch_firing(&self, ids: &[SeriesId]) -> Vec<&Grouping> {
        let entries = self.prefetch_entries(ids);
        let moments = || entries.iter().filter_map(|entry| entry.moments.range(..).next());
        moments().for_each(|(_, moment)| prefetch(&*moment.rows));
        let groupings: Vec<&Grouping> = ids.iter().map(|id| &**self.grouping(*id)).collect();
        groupings.iter().for_each(|grouping| prefetch(*grouping));
        let origins = moments().filter_map(|(_, moment)| moment.rows.first()?.origin.as_ref());
        origins.for_each(|origin| prefetch_text(&origin.id));
        groupings
    }

    /// Loads up to `count` series that are trimmed when the watermark of a stream set moves here.
    pub(crate) fn prefetch_trimmed(&self, set: StreamSetId, watermark: i64, count: usize) {
        let due = self.expiry.queue(set).into_iter().flatten().take(count).take_while(|(time, _)| *time < watermark);
        let ids: Vec<SeriesId> = due.map(|(_, id)| *id).collect();
        self.prefetch_entries(&ids);
        ids.iter().for_each(|id| prefetch(&**self.grouping(*id)));
    }

    fn prefetch_entries(&self, ids: &[SeriesId]) -> Vec<&SeriesEntry> {
        ids.iter().for_each(|id| self.entries.prefetch(*id));
        let entries: Vec<&SeriesEntry> = ids.iter().map(|id| &self.entries[*id]).collect();
        for entry in &entries {
            prefetch(&*entry.key);
            entry.moments.prefetch_ends();
            entry.series.prefetch();
            self.groups.prefetch(entry.group);
        }
        entries
    }
}
