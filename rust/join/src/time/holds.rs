//! Holds: an input that is behind keeps the watermarks of its streams at its *progress*, the time up to which it has
//! been read.
//!
//! Its backlog is then not late, and no deadline fires before the backlog is read. The runner reports the progress, and
//! `watermarks.rs` caps its targets by it. A hold *ends* on the runner's timeout or when the state is full. The input
//! is then still known to be behind, so results past its progress are marked as uncertain.

use super::watermarks::{ALL_STREAMS, StreamSetTime, Watermarks};
use crate::plan::streams::flows::StreamSelector;
use crate::plan::streams::stream_sets::StreamSetId;

/// A runner's report on an input that is not caught up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Progress {
    /// The stream that the input carries; `None` if it may carry any stream.
    pub stream: StreamSelector,
    /// The input's unread documents have at least this timestamp, minus `lateness`.
    pub time: i64,
    /// Whether the input holds the watermark. If not, results that fire past its progress are uncertain.
    pub holds: bool,
}

impl Watermarks {
    /// Replaces the progress of the inputs that are not caught up, and returns whether it has changed. No watermark
    /// moves before the next document.
    pub(crate) fn report_progress(&mut self, mut progress: Vec<Progress>) -> bool {
        progress.sort_unstable();
        progress.dedup();
        let is_changed = progress != self.progress;
        if is_changed {
            self.former_hold = self.former_hold.min(self.min_hold());
            self.progress = progress;
            self.apply_progress();
        }
        is_changed
    }

    pub(super) fn apply_progress(&mut self) {
        // For each stream, the minimum progress of the inputs that hold, and of all inputs. `of_any` is for inputs that
        // may carry any stream.
        let (mut least, mut of_any) = (vec![[i64::MAX; 2]; self.streams.len()], [i64::MAX; 2]);
        for Progress { stream, time, holds } in &self.progress {
            let lower = |[hold, read]: [i64; 2]| [if *holds { hold.min(*time) } else { hold }, read.min(*time)];
            least[ALL_STREAMS] = lower(least[ALL_STREAMS]);
            match stream.as_ref().map(|name| self.slots.get(name)) {
                None => of_any = lower(of_any),
                Some(Some(slot)) => least[*slot] = lower(least[*slot]),
                Some(None) => {}
            }
        }
        for (number, convoy) in (0..).zip(&mut self.convoys) {
            let inputs = self.sets[convoy.members[0] as usize].origins.iter().map(|slot| least[*slot]);
            [convoy.hold, convoy.min_progress] =
                inputs.fold(of_any, |all, progress| [all[0].min(progress[0]), all[1].min(progress[1])]);
            let is_behind = convoy.position.watermark < convoy.position.goal(self.lateness, i64::MAX);
            if is_behind && !std::mem::replace(&mut convoy.is_pending, true) {
                self.pending.push(number);
            }
        }
    }

    /// The minimum progress of the inputs that hold any watermark, or `i64::MAX`.
    pub(crate) fn min_hold(&self) -> i64 {
        self.progress.iter().filter(|input| input.holds).map(|input| input.time).fold(i64::MAX, i64::min)
    }

    /// Lets no input hold a watermark until the next report.
    pub(crate) fn end_holds(&mut self) {
        let progress = self.progress.iter().map(|input| Progress { holds: false, ..input.clone() }).collect();
        self.report_progress(progress);
    }

    /// The time from which holds prevent the timers of a stream set from firing.
    #[inline]
    pub(crate) fn held_at(&self, set: &StreamSetTime) -> i64 {
        let hold = self.convoy(set).hold;
        if hold == i64::MAX { hold } else { hold.saturating_sub(self.lateness_of(set)) }
    }

    /// Whether the input of a stream set that is furthest behind does not hold its watermark.
    pub(crate) fn has_lost_hold(&self, id: StreamSetId) -> bool {
        self.set(id).is_some_and(|set| self.convoy(set).min_progress < self.convoy(set).hold)
    }

    /// Whether any input is behind, and holds no watermark.
    #[inline]
    pub(crate) fn has_ended_hold(&self) -> bool {
        self.progress.iter().any(|input| !input.holds)
    }

    /// Whether an input of a stream set may still have a document with a timestamp up to `time`.
    pub(crate) fn is_unread(&self, id: StreamSetId, time: i64) -> bool {
        !self.progress.is_empty()
            && self.set(id).is_some_and(|set| {
                let progress = self.convoy(set).min_progress;
                progress < i64::MAX && progress.saturating_sub(self.lateness_of(set)) <= time
            })
    }
}
