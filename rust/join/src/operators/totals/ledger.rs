//! The series and moments of a state: how rows enter them, and when they leave.

use super::moment::{MOMENT_BYTES, Moment, Row};
use super::series::Series;
use super::subjects::Subjects;
use super::table::Table;
use crate::plan::changes::{Changed, Stamp};
use crate::plan::groupings::{Grouping, GroupingKey, Groupings};
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::plan::threshold_tree::Condition;
use crate::state::slab::Slab;
use crate::time::Queues;
use crate::time::timers::{Task, Timer, Timers};
use foldhash::fast::{FixedState, RandomState};
use hashbrown::{HashMap, HashTable};
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::RangeInclusive;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

pub(super) type SeriesId = u32;

/// A series is copied without its expired values once they are one part in so many.
const EXPIRED_SHARE: usize = 4;
/// What a series takes besides its key and its values: its entry, and its places in a table and in the expiry order.
pub(super) const SERIES_BYTES: usize = size_of::<Entry>() + 56;

/// The series of one grouping.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) grouping: Arc<Grouping>,
    /// By the hash of the key.
    pub(super) series: HashTable<SeriesId>,
}

/// The series of one grouping and key.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) group: u32,
    /// The values of the key operands, as one whole value.
    pub(super) key: Box<str>,
    pub(super) series: Series,
    /// The series is trimmed once the watermark has passed this time.
    until: i64,
    stream_set: StreamSetId,
}

impl Entry {
    fn timer(&self, id: SeriesId, time: i64) -> Timer {
        Timer::new(time, Task::Total(id), xxh3_64(self.key.as_bytes()) as u32)
    }

    /// Has the moment at a timestamp judged once time has passed it.
    pub(super) fn set_timer(&self, id: SeriesId, time: i64, timers: &mut Timers) {
        timers.insert(self.stream_set, self.timer(id, time));
    }
}

/// What a state keeps for totals.
#[derive(Debug, Default)]
pub struct Ledger {
    pub(super) groups: Slab<Group>,
    group_ids: HashMap<GroupingKey, u32, FixedState>,
    pub(super) entries: Slab<Entry>,
    pub(super) moments: BTreeMap<(SeriesId, i64), Moment>,
    /// The moments without rows at which an advance has reported something. They are kept apart, since a row before them
    /// does not open them again: they only prevent a second report if their departure is judged once more.
    pub(super) departed: BTreeMap<(SeriesId, i64), Moment>,
    expiry: Queues<(i64, SeriesId)>,
    hasher: RandomState,
    /// By query, once there has been a possible loss.
    pub(super) written_subjects: HashMap<QueryId, Subjects, FixedState>,
    /// The version of the population that the groups are of.
    pub(super) version: u64,
    stamp: Stamp,
    bytes: usize,
    values: usize,
    /// How many ranges of windows were compared with thresholds.
    pub(super) searches: u64,
}

pub(super) fn moments_of(id: SeriesId) -> RangeInclusive<(SeriesId, i64)> {
    (id, i64::MIN)..=(id, i64::MAX)
}

impl Ledger {
    /// What the series and moments take.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Sizes and counters, by name.
    pub fn counts(&self) -> [(&'static str, u64); 3] {
        [
            ("join_state_series", self.entries.count() as u64),
            ("join_state_series_values", self.values as u64),
            ("join_threshold_searches", self.searches),
        ]
    }

    /// The timestamps that wait for time to pass, each with its stream set and its keys as one whole value.
    pub fn open_keys(&self) -> impl Iterator<Item = (i64, StreamSetId, &str)> {
        let open = self.moments.iter().filter(|(_, moment)| moment.is_open());
        open.map(|((id, time), _)| (*time, self.entries[*id].stream_set, &*self.entries[*id].key))
    }

    pub(super) fn grouping(&self, id: SeriesId) -> &Arc<Grouping> {
        &self.groups[self.entries[id].group].grouping
    }

    /// Follows a change of the population: forgets what no subscription needs any more.
    pub(crate) fn renew(&mut self, population: &Population, timers: &mut Timers) {
        if std::mem::replace(&mut self.version, population.version()) == population.version() {
            return;
        }
        self.written_subjects = HashMap::default();
        let group_of =
            |Changed { key, .. }: &Changed| self.group_ids.get(&GroupingKey::new(key.right, key.total.as_ref()?));
        let mut numbers: Vec<u32> =
            match population.changes_since(std::mem::replace(&mut self.stamp, population.stamp())) {
                Some(changes) => changes.filter_map(group_of).copied().collect(),
                None => self.group_ids.values().copied().collect(),
            };
        numbers.sort_unstable();
        numbers.dedup();
        for number in numbers {
            let group = &mut self.groups[number];
            // The numbers in the key may have been given to the total of another stream.
            let found = Groupings::find(population, &group.grouping.key);
            let Some(grouping) = found.filter(|found| found.stream_set == group.grouping.stream_set) else {
                let all: Vec<SeriesId> = group.series.iter().copied().collect();
                all.into_iter().for_each(|id| self.remove(id, timers));
                continue;
            };
            let former = std::mem::replace(&mut group.grouping, grouping.clone());
            let (before, now) = (&former.thresholds, &grouping.thresholds);
            let is_endless = now.longest_window() == i64::MAX;
            if now.longest_window() < before.longest_window() || (is_endless && now.since() > before.since()) {
                let all: Vec<SeriesId> = group.series.iter().copied().collect();
                all.into_iter().for_each(|id| self.trim_after(id, i64::MIN));
            }
        }
    }

    /// The series of a grouping and key, which is made if there is none.
    pub(super) fn series(&mut self, grouping: &Arc<Grouping>, key: &str) -> SeriesId {
        let Ledger { groups, group_ids, entries, hasher, .. } = self;
        let group = group_ids.get(&grouping.key).copied().unwrap_or_else(|| {
            let number = groups.insert(Group { grouping: grouping.clone(), series: HashTable::new() });
            *group_ids.entry(grouping.key.clone()).or_insert(number)
        });
        let (table, hash) = (&mut groups[group].series, hasher.hash_one(key));
        if let Some(known) = table.find(hash, |id| &*entries[*id].key == key) {
            return *known;
        }
        let series = Series::of(&grouping.key);
        let stream_set = grouping.stream_set;
        let id = entries.insert(Entry { group, key: key.into(), series, until: i64::MAX, stream_set });
        table.insert_unique(hash, id, |id| hasher.hash_one(&*entries[*id].key));
        self.bytes += SERIES_BYTES + key.len() + entries[id].series.memory_bytes();
        id
    }

    fn remove(&mut self, id: SeriesId, timers: &mut Timers) {
        let Some(entry) = self.entries.remove(id) else { return };
        while let Some(time) = self.first_moment(id) {
            self.take_moment(id, time);
            timers.remove(entry.stream_set, entry.timer(id, time));
        }
        self.forget_departed(id, i64::MAX);
        self.expiry.remove(entry.stream_set, (entry.until, id));
        self.bytes -= SERIES_BYTES + entry.key.len() + entry.series.memory_bytes();
        self.values -= entry.series.len();
        let group = &mut self.groups[entry.group];
        if let Ok(place) = group.series.find_entry(self.hasher.hash_one(&*entry.key), |other| *other == id) {
            place.remove();
        }
        if group.series.is_empty() {
            self.group_ids.remove(&group.grouping.key);
            self.groups.remove(entry.group);
        }
    }

    /// Changes the values of a series.
    pub(super) fn edit(&mut self, id: SeriesId, change: impl FnOnce(&mut Series)) {
        let series = &mut self.entries[id].series;
        (self.bytes, self.values) = (self.bytes - series.memory_bytes(), self.values - series.len());
        change(series);
        (self.bytes, self.values) = (self.bytes + series.memory_bytes(), self.values + series.len());
    }

    /// Enters a moment; an open one needs a timer too.
    pub(super) fn insert(&mut self, id: SeriesId, time: i64, moment: Moment) {
        let has_departed = moment.is_appended && moment.rows.is_empty();
        if has_departed && moment.reported.is_empty() {
            return;
        }
        if !moment.is_open() {
            self.trim_after(id, time);
        }
        self.bytes += moment.memory_bytes();
        let moments = if has_departed { &mut self.departed } else { &mut self.moments };
        moments.insert((id, time), moment);
    }

    /// Adds a row to the moment of its timestamp. `is_past`: the watermark has passed that.
    pub(super) fn add(&mut self, id: SeriesId, time: i64, row: Row, is_past: bool, timers: &mut Timers) {
        self.reopen(id, time, timers);
        self.add_to_moment(id, time, row, is_past, timers);
    }

    /// Adds a row of a table whose timestamp a watermark has passed. The row is not judged, but it changes the departures
    /// from that watermark on.
    pub(super) fn add_past(&mut self, id: SeriesId, time: i64, row: Row, watermark: i64, timers: &mut Timers) {
        // Only a series with values can have skipped departures.
        let window = self.grouping(id).thresholds.longest_window();
        let last = if self.entries[id].series.len() > 0 { watermark } else { time.saturating_add(window) };
        self.add(id, time, row, true, timers);
        self.wake(id, watermark..=last, timers);
    }

    /// Sees to it that a series has an open moment at one of some timestamps, and opens one at the last if it has none.
    /// No moment from the first of them on is appended.
    pub(super) fn wake(&mut self, id: SeriesId, times: RangeInclusive<i64>, timers: &mut Timers) {
        let (first, last) = times.into_inner();
        let suffices = |((_, time), moment): (&(SeriesId, i64), &Moment)| moment.is_open() || *time == last;
        if first <= last && last < i64::MAX && !self.moments.range((id, first)..=(id, last)).any(suffices) {
            self.entries[id].set_timer(id, last, timers);
            self.insert(id, last, Moment::default());
        }
    }

    fn add_to_moment(&mut self, id: SeriesId, time: i64, row: Row, is_past: bool, timers: &mut Timers) {
        let Some(moment) = self.moments.get_mut(&(id, time)) else {
            if !is_past {
                self.entries[id].set_timer(id, time, timers);
            }
            return self.insert(id, time, Moment { rows: vec![row], is_past, ..Moment::default() });
        };
        self.bytes += row.memory_bytes();
        moment.rows.push(row);
        if std::mem::take(&mut moment.is_appended) && moment.is_open() {
            self.entries[id].set_timer(id, time, timers);
        }
    }

    /// Takes the values from a timestamp on back out of a series, because a row belongs before them. What an advance has
    /// judged of them is judged again.
    fn reopen(&mut self, id: SeriesId, from: i64, timers: &mut Timers) {
        let entry = &self.entries[id];
        if entry.series.last_time() < Some(from) {
            return;
        }
        let start = entry.series.start(from, 0..entry.series.len());
        // The watermark has passed the values that have no moment. Still it can be set back, and buckets load old tuples.
        let passed = entry.series.values_from(start).filter(|(time, ..)| !self.moments.contains_key(&(id, *time)));
        let passed: Vec<_> = passed.collect();
        for ((_, time), moment) in self.moments.range_mut((id, from)..=(id, i64::MAX)) {
            if !std::mem::take(&mut moment.is_appended) {
                break;
            }
            if moment.is_open() {
                entry.set_timer(id, *time, timers);
            }
        }
        self.edit(id, |series| series.truncate(start));
        for (time, row) in passed {
            self.add_to_moment(id, time, row, true, timers);
        }
    }

    /// Takes out the open moment of a timer, for being judged. The series then has all rows before it.
    pub(super) fn take(&mut self, id: SeriesId, time: i64) -> Option<Moment> {
        self.moments.get(&(id, time)).filter(|moment| moment.is_open())?;
        self.append_before(id, time);
        let mut moment = self.take_moment(id, time)?;
        if let Some(departed) = self.departed.remove(&(id, time)) {
            self.bytes -= departed.memory_bytes();
            moment.reported = departed.reported;
        }
        Some(moment)
    }

    /// The timestamp of the first moment after a time.
    pub(super) fn moment_after(&self, id: SeriesId, time: i64) -> Option<i64> {
        self.moments.range((id, time + 1)..=(id, i64::MAX)).next().map(|((_, time), _)| *time)
    }

    /// Forgets what departures before a time have reported.
    fn forget_departed(&mut self, id: SeriesId, end: i64) {
        while let Some((&key, moment)) = self.departed.range((id, i64::MIN)..(id, end)).next() {
            self.bytes -= moment.memory_bytes();
            self.departed.remove(&key);
        }
    }

    fn first_moment(&self, id: SeriesId) -> Option<i64> {
        self.moments.range(moments_of(id)).next().map(|((_, time), _)| *time)
    }

    fn take_moment(&mut self, id: SeriesId, time: i64) -> Option<Moment> {
        let mut moment = self.moments.remove(&(id, time))?;
        self.bytes -= moment.memory_bytes();
        moment.normalise();
        Some(moment)
    }

    /// Appends the rows of a moment to its series.
    pub(super) fn append(&mut self, id: SeriesId, time: i64, moment: &Moment) {
        self.edit(id, |series| moment.rows.iter().for_each(|row| series.push(time, row)));
        self.trim_when_expired(id);
    }

    /// Ends a moment that was judged and appended. Unless that `is_final`, the moment is kept with what it reported.
    pub(super) fn close(
        &mut self,
        id: SeriesId,
        time: i64,
        mut moment: Moment,
        crossed: impl IntoIterator<Item = Condition>,
        is_final: bool,
    ) {
        if !is_final {
            moment.is_appended = true;
            moment.reported.extend(crossed);
            moment.reported.sort_unstable();
            self.insert(id, time, moment);
        }
    }

    /// Appends the moments before a timestamp that have no timer.
    fn append_before(&mut self, id: SeriesId, end: i64) {
        let earlier = self.moments.range((id, i64::MIN)..(id, end)).rev();
        let times: Vec<i64> = earlier.take_while(|(_, moment)| !moment.is_appended).map(|(key, _)| key.1).collect();
        for time in times.into_iter().rev() {
            let Some(moment) = self.take_moment(id, time) else { continue };
            self.append(id, time, &moment);
            self.close(id, time, moment, [], false);
        }
    }

    /// Has a series trimmed once the watermark has passed a time, unless that happens earlier anyway.
    pub(super) fn trim_after(&mut self, id: SeriesId, time: i64) {
        let Entry { until, stream_set, .. } = &mut self.entries[id];
        if time < *until {
            self.expiry.remove(*stream_set, (std::mem::replace(until, time), id));
            self.expiry.insert(*stream_set, (time, id));
        }
    }

    /// Has a series trimmed once enough of its values have expired.
    fn trim_when_expired(&mut self, id: SeriesId) {
        let (series, window) = (&self.entries[id].series, self.grouping(id).history());
        if let Some(time) = series.time(series.len() / EXPIRED_SHARE).filter(|_| window < i64::MAX) {
            self.trim_after(id, time.saturating_add(window));
        }
    }

    /// Forgets what no total of a stream set can need at its watermark or later.
    pub(crate) fn expire(&mut self, set: StreamSetId, watermark: i64, timers: &mut Timers) {
        if self.expiry.first(set).is_none_or(|(until, _)| until >= watermark) {
            return;
        }
        let floor = timers.first_of(set).map_or(watermark, |timer| timer.due.min(watermark));
        while let Some((_, id)) = self.expiry.first(set).filter(|(until, _)| *until < floor) {
            self.append_before(id, floor);
            self.expiry.remove(set, (std::mem::replace(&mut self.entries[id].until, i64::MAX), id));
            self.trim(id, floor, timers);
        }
    }

    fn trim(&mut self, id: SeriesId, floor: i64, timers: &mut Timers) {
        while let Some(time) = self.first_moment(id).filter(|time| *time < floor) {
            self.take_moment(id, time);
        }
        self.forget_departed(id, floor);
        let (grouping, series) = (self.grouping(id), &self.entries[id].series);
        let expired = series.start(floor.saturating_sub(grouping.history()), 0..series.len());
        let expired = expired.max(series.first_seen(grouping.thresholds.since()));
        let next = self.first_moment(id);
        if expired == series.len() && next.is_none() {
            return self.remove(id, timers);
        }
        if expired * EXPIRED_SHARE >= series.len() {
            let suffix = series.suffix(expired, &grouping.key);
            self.edit(id, |series| *series = suffix);
        }
        self.trim_after(id, next.unwrap_or(i64::MAX));
        self.trim_when_expired(id);
    }
}

/// At most what a row adds to a state, if it begins a series and a moment.
pub(super) fn most_bytes(grouping: &Grouping, key: &str, row: &Row) -> usize {
    let table = if grouping.havings.is_some() { size_of::<Table>() + size_of::<Series>() + MOMENT_BYTES } else { 0 };
    SERIES_BYTES + key.len() + MOMENT_BYTES + 2 * row.memory_bytes() + table
}
