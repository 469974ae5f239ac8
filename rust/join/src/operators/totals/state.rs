//! Stores the series of all totals, and moves rows through their life cycle.
//!
//! A new row joins the *moment* of its series and timestamp, which is *open* and has a timer. When the timer fires, the
//! moment is evaluated and its rows are *appended* to the series. If an advance has fired it, the moment is kept until
//! the watermark passes, because an earlier row may still arrive. Such a row *reopens* the later moments. Finally,
//! values that have left all windows are *trimmed*.

use super::losses::LossAliases;
use super::moment::{MOMENT_BYTES, Moment, SeriesRow};
use super::series::Series;
use super::table::ColumnTable;
use crate::collections::slab::Slab;
use crate::collections::time_map::TimeMap;
use crate::plan::population::Population;
use crate::plan::registration::change_log::{LogPosition, QueryChange};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::totals::groupings::{Grouping, GroupingKey, Groupings};
use crate::plan::totals::rising_index::TotalCondition;
use crate::time::timers::{Timer, TimerTask, Timers};
use crate::time::{Announcements, SetExpiries};
use foldhash::fast::{FixedState, RandomState};
use hashbrown::{HashMap, HashTable};
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::RangeInclusive;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) type SeriesId = u32;

/// A series is copied without its expired values once those are a quarter of it, which amortises the copy.
const TRIM_DIVISOR: usize = 4;
/// The size of a series' entry with its share of the hash table and the expiry queue, without its key and values.
const SERIES_BYTES: usize = size_of::<SeriesEntry>() + 56;

#[derive(Debug)]
pub(super) struct GroupingSeries {
    pub(super) grouping: Arc<Grouping>,
    /// By the hash of the key.
    pub(super) series: HashTable<SeriesId>,
}

/// The series of one grouping and key.
#[derive(Debug)]
pub(super) struct SeriesEntry {
    /// The position of the grouping in `TotalState::groups`.
    pub(super) group: u32,
    /// The values of the keys, as one verbatim value.
    pub(super) key: Box<str>,
    pub(super) series: Series,
    pub(super) moments: TimeMap<Moment>,
    /// The series is trimmed once the watermark has passed this time.
    trim_at: i64,
    stream_set: StreamSetId,
}

impl SeriesEntry {
    fn timer(&self, id: SeriesId, time: i64) -> Timer {
        Timer::new(time, TimerTask::Total(id), xxh3_64(self.key.as_bytes()) as u32)
    }

    pub(super) fn set_timer(&self, id: SeriesId, time: i64, timers: &mut Timers) {
        timers.insert(self.stream_set, self.timer(id, time));
    }
}

/// The state that the total operator owns.
///
/// Each series is sorted by time, and all its values precede its moments that are not appended. Every open moment has a
/// timer. Changes cannot be undone, so the engine adds rows only after an attempt has succeeded.
#[derive(Debug, Default)]
pub(crate) struct TotalState {
    pub(super) groups: Slab<GroupingSeries>,
    pub(super) group_ids: HashMap<GroupingKey, u32, FixedState>,
    pub(super) entries: Slab<SeriesEntry>,
    /// The moments without rows at which an advance has reported a departure. They are kept apart because an earlier
    /// row does not reopen them. They only prevent a second report if the departure is evaluated again.
    pub(super) departed: BTreeMap<(SeriesId, i64), Moment>,
    pub(super) expiry: SetExpiries<SeriesId>,
    pub(super) hasher: RandomState,
    /// Set if the state has possible losses from stored data.
    pub(crate) loss_aliases: Option<LossAliases>,
    /// The population version at the last `sync_with`.
    version: u64,
    log_position: LogPosition,
    bytes: usize,
    value_count: usize,
    /// The number of tree nodes visited, for statistics.
    pub(super) searches: u64,
}

impl TotalState {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn counts(&self) -> [(&'static str, u64); 3] {
        [
            ("join_state_series", self.entries.count() as u64),
            ("join_state_series_values", self.value_count as u64),
            ("join_threshold_searches", self.searches),
        ]
    }

    /// Returns the timestamp, stream set and verbatim key of each open moment.
    pub(crate) fn open_keys(&self) -> impl Iterator<Item = (i64, StreamSetId, &str)> {
        self.entries.iter().flat_map(|(_, entry)| {
            let open = entry.moments.range(..).filter(|(_, moment)| moment.is_open());
            open.map(|(time, _)| (time, entry.stream_set, &*entry.key))
        })
    }

    pub(super) fn grouping(&self, id: SeriesId) -> &Arc<Grouping> {
        &self.groups[self.entries[id].group].grouping
    }

    /// Adopts the groupings of a new population version, and frees the series and values that no subscription needs.
    pub(crate) fn sync_with(&mut self, population: &Population, timers: &mut Timers) {
        if std::mem::replace(&mut self.version, population.version()) == population.version() {
            return;
        }
        self.loss_aliases.iter_mut().for_each(LossAliases::clear);
        let group_of = |QueryChange { key, .. }: &QueryChange| {
            self.group_ids.get(&GroupingKey::new(key.right, key.total.as_ref()?))
        };
        let mut numbers: Vec<u32> =
            match population.changes_since(std::mem::replace(&mut self.log_position, population.log_position())) {
                Some(changes) => changes.filter_map(group_of).copied().collect(),
                None => self.group_ids.values().copied().collect(),
            };
        numbers.sort_unstable();
        numbers.dedup();
        for number in numbers {
            let group = &mut self.groups[number];
            // The ids in the key may have been reused for a total on another stream.
            let found = Groupings::find(population, &group.grouping.key);
            let Some(grouping) = found.filter(|found| found.stream_set == group.grouping.stream_set) else {
                let mut series_ids: Vec<SeriesId> = group.series.iter().copied().collect();
                series_ids.sort_unstable();
                series_ids.into_iter().for_each(|id| self.remove_series(id, timers));
                continue;
            };
            let former = std::mem::replace(&mut group.grouping, grouping.clone());
            let (before, now) = (&former.thresholds, &grouping.thresholds);
            let is_endless = now.longest_window() == i64::MAX;
            if now.longest_window() < before.longest_window() || (is_endless && now.since() > before.since()) {
                let mut series_ids: Vec<SeriesId> = group.series.iter().copied().collect();
                // The table has a random order, which would decide the ids of later series and the order of their results.
                series_ids.sort_unstable();
                series_ids.into_iter().for_each(|id| self.trim_after(id, i64::MIN));
            }
        }
    }

    pub(super) fn find_or_add_series(&mut self, grouping: &Arc<Grouping>, key: &str) -> SeriesId {
        let TotalState { groups, group_ids, entries, hasher, .. } = self;
        let group = group_ids.get(&grouping.key).copied().unwrap_or_else(|| {
            let number = groups.insert(GroupingSeries { grouping: grouping.clone(), series: HashTable::new() });
            *group_ids.entry(grouping.key.clone()).or_insert(number)
        });
        let (table, hash) = (&mut groups[group].series, hasher.hash_one(key));
        if let Some(known) = table.find(hash, |id| &*entries[*id].key == key) {
            return *known;
        }
        let series = Series::for_grouping(&grouping.key);
        let stream_set = grouping.stream_set;
        let moments = TimeMap::default();
        let id = entries.insert(SeriesEntry { group, key: key.into(), series, moments, trim_at: i64::MAX, stream_set });
        table.insert_unique(hash, id, |id| hasher.hash_one(&*entries[*id].key));
        self.bytes += SERIES_BYTES + key.len() + entries[id].series.memory_bytes();
        id
    }

    fn remove_series(&mut self, id: SeriesId, timers: &mut Timers) {
        let Some(entry) = self.entries.remove(id) else { return };
        for (time, moment) in entry.moments.range(..) {
            self.bytes -= moment.memory_bytes();
            timers.remove(entry.stream_set, entry.timer(id, time));
        }
        self.forget_departed(id, i64::MAX);
        self.expiry.remove(entry.stream_set, (entry.trim_at, id));
        self.bytes -= SERIES_BYTES + entry.key.len() + entry.series.memory_bytes();
        self.value_count -= entry.series.len();
        let group = &mut self.groups[entry.group];
        if let Ok(slot) = group.series.find_entry(self.hasher.hash_one(&*entry.key), |other| *other == id) {
            slot.remove();
        }
        if group.series.is_empty() {
            self.group_ids.remove(&group.grouping.key);
            self.groups.remove(entry.group);
        }
    }

    /// Applies `change` to a series, and updates the counts of bytes and values.
    pub(super) fn edit_series<T>(&mut self, id: SeriesId, change: impl FnOnce(&mut Series) -> T) -> T {
        let series = &mut self.entries[id].series;
        (self.bytes, self.value_count) = (self.bytes - series.memory_bytes(), self.value_count - series.len());
        let result = change(series);
        (self.bytes, self.value_count) = (self.bytes + series.memory_bytes(), self.value_count + series.len());
        result
    }

    /// The caller sets the timer of an open moment.
    pub(super) fn insert_moment(&mut self, id: SeriesId, time: i64, moment: Moment) {
        let has_departed = moment.is_appended && moment.rows.is_empty();
        if has_departed && moment.reported.is_empty() {
            return;
        }
        if !moment.is_open() {
            self.trim_after(id, time);
        }
        self.bytes += moment.memory_bytes();
        if has_departed {
            self.departed.insert((id, time), moment);
        } else {
            self.entries[id].moments.insert(time, moment);
        }
    }

    /// `is_past` says that the watermark has passed `time`, so that the row counts for later totals but triggers none.
    pub(super) fn add_row(&mut self, id: SeriesId, time: i64, row: SeriesRow, is_past: bool, timers: &mut Timers) {
        self.reopen(id, time, timers);
        self.add_to_moment(id, time, row, is_past, timers);
    }

    /// Adds a row behind the watermark for a general `HAVING`. Its arrival is not evaluated, but it changes the
    /// departures from the watermark on.
    pub(super) fn add_past_row(
        &mut self,
        id: SeriesId,
        time: i64,
        row: SeriesRow,
        watermark: i64,
        timers: &mut Timers,
    ) {
        // Only a series with values can have skipped departures.
        let grouping = self.grouping(id);
        let shortest = grouping.having_index.as_ref().map_or(0, |index| index.shortest_window());
        let first_departure =
            time.saturating_add(shortest).max(watermark).min(time.saturating_add(grouping.thresholds.longest_window()));
        let last = if self.entries[id].series.len() > 0 { watermark } else { first_departure };
        self.add_row(id, time, row, true, timers);
        self.ensure_timer(id, watermark..=last, timers);
    }

    /// Makes sure that a series has an open moment within `times`, by opening an empty one at the end if necessary. No
    /// moment from the start of `times` on may be appended.
    pub(super) fn ensure_timer(&mut self, id: SeriesId, times: RangeInclusive<i64>, timers: &mut Timers) {
        let (first, last) = times.into_inner();
        let suffices = |(time, moment): (i64, &Moment)| moment.is_open() || time == last;
        if first <= last && last < i64::MAX && !self.entries[id].moments.range(first..=last).any(suffices) {
            self.entries[id].set_timer(id, last, timers);
            self.insert_moment(id, last, Moment::default());
        }
    }

    fn add_to_moment(&mut self, id: SeriesId, time: i64, row: SeriesRow, is_past: bool, timers: &mut Timers) {
        let Some(moment) = self.entries[id].moments.get_mut(time) else {
            if !is_past {
                self.entries[id].set_timer(id, time, timers);
            }
            return self.insert_moment(id, time, Moment { rows: vec![row], is_past, ..Moment::default() });
        };
        self.bytes += row.memory_bytes();
        moment.rows.push(row);
        if std::mem::take(&mut moment.is_appended) && moment.is_open() {
            self.entries[id].set_timer(id, time, timers);
        }
    }

    /// Takes the values from the timestamp `from` on out of a series, because a new row belongs before them. Moments
    /// that an advance has evaluated get their timers again.
    fn reopen(&mut self, id: SeriesId, from: i64, timers: &mut Timers) {
        let entry = &mut self.entries[id];
        if entry.series.last_time() < Some(from) {
            return;
        }
        let start = entry.series.first_at_or_after(from, 0..entry.series.len());
        // Values without a moment are behind the watermark. A row can still precede them, since the watermark can be
        // set back and buckets load old tuples.
        let passed = entry.series.values_from(start).filter(|(time, ..)| entry.moments.get(*time).is_none());
        let passed: Vec<_> = passed.collect();
        let mut reopened = Vec::new();
        for (time, moment) in entry.moments.range_mut(from..) {
            if !std::mem::take(&mut moment.is_appended) {
                break;
            }
            reopened.extend(moment.is_open().then_some(time));
        }
        reopened.into_iter().for_each(|time| entry.set_timer(id, time, timers));
        self.edit_series(id, |series| series.truncate(start));
        for (time, row) in passed {
            self.add_to_moment(id, time, row, true, timers);
        }
    }

    /// Removes an open moment for evaluation, after appending all earlier rows to the series.
    pub(super) fn take_open_moment(&mut self, id: SeriesId, time: i64) -> Option<Moment> {
        self.entries[id].moments.get(time).filter(|moment| moment.is_open())?;
        self.append_before(id, time);
        let mut moment = self.take_moment(id, time)?;
        if let Some(departed) = self.departed.remove(&(id, time)) {
            self.bytes -= departed.memory_bytes();
            moment.reported = departed.reported;
        }
        Some(moment)
    }

    pub(super) fn moment_after(&self, id: SeriesId, time: i64) -> Option<i64> {
        self.entries[id].moments.range(time + 1..).next().map(|(time, _)| time)
    }

    fn forget_departed(&mut self, id: SeriesId, end: i64) {
        while let Some((&key, moment)) = self.departed.range((id, i64::MIN)..(id, end)).next() {
            self.bytes -= moment.memory_bytes();
            self.departed.remove(&key);
        }
    }

    /// The timestamp of the first value or moment of a series.
    pub(crate) fn first_time(&self, id: SeriesId) -> Option<i64> {
        self.entries[id].series.time(0).or_else(|| self.first_moment(id))
    }

    /// Whether a moment before `time` waits for its timer.
    pub(crate) fn is_open_before(&self, id: SeriesId, time: i64) -> bool {
        let earlier = self.entries[id].moments.range(..time).rev().map(|(_, moment)| moment);
        earlier.take_while(|moment| !moment.is_appended).any(Moment::is_open)
    }

    fn first_moment(&self, id: SeriesId) -> Option<i64> {
        self.entries[id].moments.range(..).next().map(|(time, _)| time)
    }

    fn take_moment(&mut self, id: SeriesId, time: i64) -> Option<Moment> {
        let mut moment = self.entries[id].moments.remove(time)?;
        self.bytes -= moment.memory_bytes();
        moment.normalise();
        Some(moment)
    }

    pub(super) fn append(&mut self, id: SeriesId, time: i64, moment: &Moment) {
        self.edit_series(id, |series| moment.rows.iter().for_each(|row| series.push(time, row)));
        self.trim_when_expired(id);
    }

    /// Finishes an appended moment. Unless `is_final`, the moment is kept together with the conditions that it has
    /// reported.
    pub(super) fn close_moment(
        &mut self,
        id: SeriesId,
        time: i64,
        mut moment: Moment,
        crossed: impl IntoIterator<Item = TotalCondition>,
        is_final: bool,
    ) {
        if !is_final {
            moment.is_appended = true;
            moment.reported.extend(crossed);
            moment.reported.sort_unstable();
            self.insert_moment(id, time, moment);
        }
    }

    /// Appends the moments before `end` that were behind the watermark, and so have no timer.
    fn append_before(&mut self, id: SeriesId, end: i64) {
        let earlier = self.entries[id].moments.range(..end).rev();
        let times: Vec<i64> = earlier.take_while(|(_, moment)| !moment.is_appended).map(|(time, _)| time).collect();
        for time in times.into_iter().rev() {
            let Some(moment) = self.take_moment(id, time) else { continue };
            self.append(id, time, &moment);
            self.close_moment(id, time, moment, [], false);
        }
    }

    /// Schedules a trim for when the watermark passes `time`, unless an earlier trim is scheduled.
    pub(super) fn trim_after(&mut self, id: SeriesId, time: i64) {
        let SeriesEntry { trim_at, stream_set, .. } = &mut self.entries[id];
        if time < *trim_at {
            self.expiry.remove(*stream_set, (std::mem::replace(trim_at, time), id));
            self.expiry.insert(*stream_set, (time, id));
        }
    }

    /// Has a series trimmed once enough of its values have expired.
    pub(super) fn trim_when_expired(&mut self, id: SeriesId) {
        let (series, window) = (&self.entries[id].series, self.grouping(id).history());
        if let Some(time) = series.time(series.len() / TRIM_DIVISOR).filter(|_| window < i64::MAX) {
            self.trim_after(id, time.saturating_add(window));
        }
    }

    pub(crate) fn announced_expiries(&mut self) -> &mut Announcements {
        self.expiry.announced()
    }

    /// Trims the series that are due, but keeps all values that an unfired timer needs.
    pub(crate) fn expire(&mut self, set: StreamSetId, watermark: i64, timers: &mut Timers) {
        if self.expiry.first_before(set, watermark).is_none() {
            return;
        }
        let floor = timers.first_of(set).map_or(watermark, |timer| timer.due.min(watermark));
        while let Some((_, id)) = self.expiry.first_before(set, floor) {
            self.append_before(id, floor);
            self.expiry.remove(set, (std::mem::replace(&mut self.entries[id].trim_at, i64::MAX), id));
            self.trim(id, floor, timers);
        }
    }

    fn trim(&mut self, id: SeriesId, floor: i64, timers: &mut Timers) {
        while let Some(time) = self.first_moment(id).filter(|time| *time < floor) {
            self.take_moment(id, time);
        }
        self.forget_departed(id, floor);
        let (grouping, series) = (self.grouping(id), &self.entries[id].series);
        let expired = series.first_at_or_after(floor.saturating_sub(grouping.history()), 0..series.len());
        let expired = expired.max(series.first_visible(grouping.thresholds.since()));
        let next = self.first_moment(id);
        if expired == series.len() && next.is_none() {
            return self.remove_series(id, timers);
        }
        if expired * TRIM_DIVISOR >= series.len() {
            let suffix = series.suffix(expired, &grouping.key);
            self.edit_series(id, |series| *series = suffix);
        }
        self.trim_after(id, next.unwrap_or(i64::MAX));
        self.trim_when_expired(id);
    }
}

/// An upper bound of the memory for a row that starts a new series and a new moment.
pub(super) fn max_row_bytes(grouping: &Grouping, key: &str, rows: &[SeriesRow]) -> usize {
    let columns = size_of::<Series>() * grouping.key.all_columns().count();
    let table = if grouping.having_index.is_some() { size_of::<ColumnTable>() + columns + MOMENT_BYTES } else { 0 };
    SERIES_BYTES + key.len() + MOMENT_BYTES + 2 * rows.iter().map(SeriesRow::memory_bytes).sum::<usize>() + table
}
