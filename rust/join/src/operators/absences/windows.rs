//! Measures the window of a watch: the gap to a partner, and the end, both without pauses (`time/pauses.rs`).
//!
//! A timer is set as if no further pause came. If it then fires too early, it is set again, and its watch remembers the
//! delay. So a pause may be announced late, and still no window is skipped or reported twice.

use super::packed::FlatTuple;
use super::watches::WatchId;
use super::{AbsenceOperator, AbsenceState};
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use crate::time::beginnings::cohort_of;

impl AbsenceState {
    /// Whether the window of an absence with this due time starts before its subscription began (`time/beginnings.rs`).
    /// Due times are compared, because a notification that a quiet period has held no longer has its request.
    pub(crate) fn looks_back_before_beginning(
        &self,
        population: &Population,
        state: &State,
        subscription: &Subscription,
        due: i64,
    ) -> bool {
        let began =
            cohort_of(population, subscription).map_or(i64::MIN, |cohort| state.watermarks.beginnings.of(cohort));
        if began == i64::MIN {
            return false;
        }
        let (query, pauses) = (&population.queries()[subscription.last_step()], &self.waiting.pauses);
        let last_affected_request = began.saturating_sub(query.key.min_gap + 1);
        if pauses.has_only_dated(&state.watermarks, query.stream_set) {
            return due <= last_affected_request.saturating_add(query.key.window);
        }
        due <= pauses.of_source(population, query.key.right).end_after(last_affected_request, query.key.window, due)
    }
}

impl AbsenceOperator<'_> {
    /// Returns the time from a left tuple to a later right tuple. For an absence with an undated reply, this excludes
    /// pauses and the time that the reply may have waited in an input. Those are known only when the tuples first meet,
    /// so the watch stores the difference as the partner's credit.
    ///
    /// The gap is 0 if the right tuple may really be the earlier one, so that a look-back accepts it. Tuples of one
    /// source keep their order, or each could be the predecessor of the other.
    #[inline]
    pub(super) fn gap(&self, population: &Population, is_next: bool, left: &Tuple, right: &Tuple) -> i64 {
        if is_next || self.waiting.has_plain_gaps() {
            return right.time - left.time;
        }
        let stream = self.stream_of(right);
        if left.time < right.time
            && left.source != right.source
            && self.waiting.may_precede(stream, self.stream_of(left), left.time)
        {
            return 0;
        }
        self.waiting.reply_gap(population, right.source, stream, left.time, right.time)
    }

    fn left_time(&self, id: WatchId) -> i64 {
        let watch = &self.watches.by_id[id];
        self.state.tuples.get(watch.left).map_or_else(|| FlatTuple::from_packed(&watch.packed).time(), |left| left.time)
    }

    /// Returns the end of a watch's `window`, assuming that lasting pauses end at `now`.
    pub(super) fn end_of_window(&self, population: &Population, id: WatchId, window: i64, now: i64) -> i64 {
        self.waiting.pauses.of_source(population, self.watches.by_id[id].awaited.source).end_after(
            self.left_time(id),
            window,
            now,
        )
    }

    /// Returns the earliest due time, after postponing absences by the pauses so far.
    pub(crate) fn next_due(&self, population: &Population) -> Option<i64> {
        self.waiting.next_due(&self.state.timers, |id, due| {
            let window = due.saturating_sub(self.left_time(id) + self.watches.delay(id));
            self.end_of_window(population, id, window, self.waiting.now(&self.state.watermarks))
        })
    }
}
