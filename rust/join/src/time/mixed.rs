//! Stream sets that have both dated and undated documents. `mod.rs` gives the reasons.
//!
//! Such a stream set *lags* while its dated documents hold the watermark behind the undated ones.

use super::watermarks::{StreamSetTime, StreamSlot, Watermarks};
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::ops::Range;

/// How long the joins of a stream set need a document. Endless windows do not count, since they free nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reach {
    /// The longest window or quiet period, plus that of the stream sets upstream.
    longest: i64,
    /// The shortest time from a document to a timer that it sets; `None` if no join has timers.
    shortest_wait: Option<i64>,
}

/// The time of a stream set that lags.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lag {
    /// How far the dated documents were behind the time of arrival, when the last of them came.
    pub(crate) length: i64,
    /// The documents from this timestamp on are undated.
    pub(crate) undated_from: i64,
    /// No timer of a dated document is due after this time.
    pub(crate) dated_until: i64,
    /// The time up to which the undated documents so far fire timers.
    pub(crate) arrived_until: i64,
    /// No timer of an undated document is due before this time.
    pub(crate) search_from: i64,
}

impl Watermarks {
    /// For a restored state that does not tell the kinds of its documents: all but the `dated` streams were undated.
    /// The empty name stands for the documents without a stream.
    pub(crate) fn assume_undated_except(&mut self, dated: &[String]) {
        let is_dated = |name: &str| dated.iter().any(|stream| stream == name);
        let has_dated = is_dated("") || self.clocks().any(|(name, _)| is_dated(name));
        let is_undated = |name: Option<&str>| name.map_or(!has_dated, |name| !is_dated(name));
        for stream in self.streams.iter_mut().filter(|stream| is_undated(stream.name.as_deref())) {
            stream.clocks.assume_undated();
        }
        self.scatter();
        for (convoy, set) in self.convoys.iter_mut().zip(&self.sets) {
            if set.origins.iter().all(|slot| is_undated(self.streams[*slot].name.as_deref())) {
                convoy.position.clocks.assume_undated();
            }
        }
    }

    /// Prepares for a dated document of the stream `slot`, so that no undated document makes it late.
    #[inline]
    pub(crate) fn expect_dated(&mut self, slot: StreamSlot, clock: i64) -> bool {
        let watermark = self.minus_lateness(clock);
        let mut goes_back = false;
        for number in &self.streams[slot].followers {
            goes_back |= self.convoys[*number as usize].position.follow_dated(watermark);
        }
        if goes_back {
            self.update_all_reader_times();
        }
        goes_back
    }

    #[inline]
    pub(crate) fn lag(&self, set: &StreamSetTime) -> Option<Lag> {
        let position = &self.convoy(set).position;
        let clocks = &position.clocks;
        position.is_lagging().then(|| {
            let undated_from = clocks.first_undated.max(clocks.dated + 1);
            Lag {
                length: clocks.dated_arrival.saturating_sub(clocks.dated).max(0),
                undated_from,
                dated_until: clocks.dated.saturating_add(set.reach.longest),
                arrived_until: self.minus_lateness(clocks.undated),
                search_from: undated_from.max(set.searched_until),
            }
        })
    }

    /// The stream sets that lag.
    #[inline]
    pub(crate) fn lagging(&self) -> impl Iterator<Item = (&StreamSetTime, Lag)> {
        let sets = self.mixed.iter().map(|position| &self.sets[*position as usize]);
        sets.filter_map(|set| Some((set, self.lag(set)?)))
    }

    /// Records that no timer of an undated document is due before `time`, or will be.
    pub(crate) fn skip_until(&mut self, id: StreamSetId, time: i64) {
        let position = self.positions[&id];
        self.sets[position as usize].searched_until = time;
    }

    /// Lets arrivals move the watermark of each lagging stream set whose last dated document came longer ago than its
    /// longest window plus `timeout`. Without a timeout, no stream set lags any longer.
    #[inline]
    pub(crate) fn end_lags(&mut self, population: &Population, timeout: Option<i64>) {
        self.measure_windows(population);
        let has_ended = |position: &u32| {
            let set = &self.sets[*position as usize];
            let own = &self.convoy(set).position;
            let silence = own.clocks.undated.saturating_sub(own.clocks.dated_arrival);
            let patience = timeout.map(|timeout| timeout.max(self.lateness).saturating_add(set.reach.longest));
            own.is_lagging() && patience.is_none_or(|patience| silence > patience)
        };
        for position in self.mixed.iter().copied().filter(has_ended).collect::<Vec<_>>() {
            self.scatter();
            let convoy = &mut self.convoys[position as usize];
            convoy.position.follow_arrivals(self.sets[position as usize].reach.longest);
            if !std::mem::replace(&mut convoy.is_pending, true) {
                self.pending.push(position);
            }
        }
    }

    /// Updates the [`Reach`] of all stream sets, if any of them has both kinds of document.
    #[inline]
    pub(crate) fn measure_windows(&mut self, population: &Population) {
        if !self.mixed.is_empty() && self.measured_version != Some(population.version()) {
            self.measure_all_windows(population);
        }
    }

    pub(super) fn measure_all_windows(&mut self, population: &Population) {
        let mut reaches = vec![Reach::default(); self.sets.len()];
        let finite = |length: i64| if length == i64::MAX { 0 } else { length };
        for (_, query) in population.queries().iter() {
            let Some(position) = self.positions.get(&query.stream_set) else { continue };
            let (reach, key) = (&mut reaches[*position as usize], &query.key);
            let periods = query.subscriptions.iter().filter(|_| key.quiet.is_some());
            let period = periods.map(|number| finite(population.subscriptions()[*number].quiet_period)).max();
            let window = finite(key.history()).max(finite(key.look_back().unwrap_or(0)));
            reach.longest = reach.longest.max(window.saturating_add(period.unwrap_or(0)));
            if key.has_timers() {
                let wait = if key.total.is_none() && key.kind == OperatorKind::Absence { key.window } else { 0 };
                reach.shortest_wait = Some(reach.shortest_wait.map_or(wait, |known| known.min(wait)));
            }
        }
        for (set, reach) in self.sets.iter_mut().zip(&reaches) {
            let upstream = set.upstream.iter().map(|id| reaches[self.positions[id] as usize].longest);
            set.reach = Reach { longest: upstream.fold(reach.longest, i64::saturating_add), ..*reach };
        }
        self.measured_version = Some(population.version());
    }

    /// The times that arrivals had settled before a dated document took the watermark of a stream set back.
    pub(crate) fn passed(&self, id: StreamSetId) -> Range<i64> {
        self.set(id).map_or(0..0, |set| self.convoy(set).position.passed.clone())
    }

    /// Makes a document late if one of its timers could be due in the [passed](Self::passed) times. A bucket derives
    /// its timers anew in each batch, and could not tell that timer from those that have fired.
    pub(crate) fn refuse_passed_times(&mut self, population: &Population) {
        self.refuses_passed = self.convoys.iter().any(|convoy| convoy.position.watermark < convoy.position.passed.end);
        if self.refuses_passed {
            self.measure_all_windows(population);
        }
    }

    /// The watermark by which a document with this timestamp is judged.
    #[inline]
    pub(crate) fn watermark_for(&self, id: StreamSetId, time: i64) -> i64 {
        let Some(set @ StreamSetTime { reach, .. }) = self.set(id) else { return i64::MIN };
        let position = &self.convoy(set).position;
        let is_refused = self.refuses_passed
            && !position.passed.is_empty()
            && position.passed.start <= time.saturating_add(reach.longest);
        let passed = reach.shortest_wait.filter(|_| is_refused).map(|wait| position.passed.end.saturating_sub(wait));
        passed.map_or(position.watermark, |passed| passed.max(position.watermark))
    }
}
