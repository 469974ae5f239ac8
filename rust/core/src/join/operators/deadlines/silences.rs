//! A *silence* is the pause of one key, which an absence reports if both of its blocks select the same nodes and key.
//!
//! Several witnesses with one timestamp begin the same silence. Their timers fire together, and each subscription gets
//! only the notification with the smallest id.

use super::Watching;
use super::watches::WatchId;
use crate::join::operators::fired::{Fired, Silence};
use crate::join::plan::population::Population;
use crate::join::plan::shapes::Awaited;
use crate::join::plan::stream_sets::StreamSetId;
use crate::join::state::found::notification_id;
use crate::join::state::values::ValueId;
use crate::join::time::timers::Timer;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

/// The timers of one due time that have found silences, and the timers that may find the same silences.
#[derive(Debug, Default)]
pub struct Silences {
    fired: SmallVec<[Fired; 1]>,
    /// The values and timestamps whose watches have been looked for, if there were any.
    searched: BTreeSet<(ValueId, i64, Awaited)>,
    waiting: BTreeSet<Timer>,
}

impl Silences {
    /// Adds what a timer has found at its due time.
    pub(crate) fn add(
        &mut self,
        population: &Population,
        watching: &Watching<'_>,
        set: StreamSetId,
        due: i64,
        fired: Fired,
    ) {
        let has_others = watching.state.timers.first_of(set).is_some_and(|timer| timer.due == due);
        for Silence { left, awaited, key, .. } in fired.silences.iter().filter(|_| has_others) {
            let (left, length) = (&watching.state.tuples[*left], |value: &&ValueId| watching.holders(**value));
            let Some(value) = key.iter().min_by_key(length).copied() else { continue };
            if population.timed_readers(left.source).is_none() || self.searched.contains(&(value, left.time, *awaited))
            {
                continue;
            }
            let watches = watching.watches_with(value, left.time, *awaited).map(|id| (id, &watching.watches.all[id]));
            let own = watches.filter(|(_, watch)| (watch.due, watch.stream_set, watch.awaited) == (due, set, *awaited));
            self.waiting.extend(own.filter_map(|(id, watch)| watch.timer(id)));
            if !self.waiting.is_empty() {
                self.searched.insert((value, left.time, *awaited));
            }
        }
        self.fired.push(fired);
    }

    /// Another timer that may find one of the silences so far.
    pub(crate) fn next_timer(&mut self, watching: &Watching<'_>, set: StreamSetId) -> Option<Timer> {
        std::iter::from_fn(|| self.waiting.pop_first()).find_map(|timer| watching.state.timers.first_tie(set, timer))
    }

    /// What the timers have found, with each silence once for each subscription.
    pub(crate) fn finish(mut self, population: &Population, watching: &mut Watching<'_>) -> SmallVec<[Fired; 1]> {
        if self.fired.iter().map(|fired| fired.silences.len()).sum::<usize>() < 2 {
            return self.fired;
        }
        let mut witnesses: BTreeMap<_, SmallVec<[(usize, usize); 1]>> = BTreeMap::new();
        for (number, fired) in self.fired.iter_mut().enumerate() {
            for Silence { place, left, key, .. } in std::mem::take(&mut fired.silences) {
                let silence = (fired.found[place].query, watching.state.tuples[left].time, key);
                witnesses.entry(silence).or_default().push((number, place));
            }
        }
        for ((query, ..), witnesses) in witnesses.into_iter().filter(|(_, witnesses)| witnesses.len() > 1) {
            let query = &population.queries()[query];
            let mut chosen = vec![Vec::new(); witnesses.len()];
            for number in query.subscriptions.iter().copied() {
                let subscription = &population.subscriptions()[number];
                let all = witnesses.iter().map(|(fired, place)| &self.fired[*fired].found[*place]).enumerate();
                let own = all.filter(|(_, found)| (found.since..=found.version).contains(&subscription.since));
                let mut ids: Vec<_> =
                    own.map(|(at, found)| (notification_id(&subscription.id, found), at, found.due)).collect();
                ids.retain(|(id, ..)| {
                    !watching.state.partition.as_ref().is_some_and(|partition| partition.has_told(id))
                });
                ids.sort_unstable();
                ids.first().into_iter().for_each(|(_, at, _)| chosen[*at].push(number));
                if let Some(partition) = &mut watching.state.partition {
                    // A later batch may derive them again.
                    ids.iter()
                        .skip(1)
                        .for_each(|(id, _, due)| partition.tell(*id, query.stream_set, due.unwrap_or_default()));
                }
            }
            for ((fired, place), numbers) in witnesses.into_iter().zip(chosen) {
                self.fired[fired].found[place].only_for = Some(numbers.into());
            }
        }
        self.fired
    }
}

impl Watching<'_> {
    /// Some watches, among them all that await something, and whose left tuple has a value and a timestamp.
    fn watches_with(&self, value: ValueId, time: i64, awaited: Awaited) -> impl Iterator<Item = WatchId> {
        let posted = self
            .state
            .values
            .postings(value)
            .iter()
            .filter(move |own| self.state.heads[own.tuple as usize].time == time);
        let posted = posted.filter_map(move |own| self.watches.find(own.tuple, awaited));
        posted
            .chain(self.watches.packed.with_value(self.state.values.key(value)))
            .chain(self.watches.late.with_value(value))
    }
}
