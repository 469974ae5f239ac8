//! A set of subscriptions that can change while documents are being matched.
//!
//! A population is a short list of immutable segments, each with tombstones for its removed subscriptions. A change
//! never modifies data that a match may be reading. It builds a new snapshot, with an added segment or added
//! tombstones, and swaps it in. Running matches keep the snapshot that they started with. The module is generic,
//! because transformations have another type of segment.
//!
//! Segments are merged as they pile up (`merge_policy.rs`), long merges on a background thread and one at a time. Such
//! a merge reads its starting snapshot while changes continue. It then replaces its inputs in the current snapshot, and
//! replays the removals that happened meanwhile. A merge changes neither the set of subscriptions nor the generation.
//! A registration of many batches may postpone its merges, and merge its segments once at the end.

mod merge_policy;
mod merge_threads;
mod replaced;
mod snapshot;
mod unselective;

pub use merge_threads::{pause_merging, resume_merging};
pub use snapshot::{Generation, SnapshotOf, SnapshotSegment, Tombstones};
pub use unselective::{Member, UnselectiveGroups};

use crate::priority::lower_thread_priority;
use merge_policy::{background_merge, foreground_merge, must_wait, postponed_merge};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, Weak};
use std::time::{Duration, Instant};

/// The subscriptions exceed a limit of a segment, such as the range of its 32-bit offsets.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the population is too large for one index: {what} exceeds {limit}")]
pub struct CapacityError {
    /// The quantity that is too large, as the message names it.
    pub what: &'static str,
    pub limit: u64,
}

/// The operations that a population needs from an immutable segment. Subscriptions are numbered from 0 within the
/// segment.
pub trait PopulationSegment: std::fmt::Debug + Send + Sync + Sized + 'static {
    /// Roughly how many subscriptions can be merged in a millisecond. The merge policy estimates durations from it.
    const MERGED_IN_A_MILLISECOND: usize;

    /// A number that no other segment of this process has.
    fn number(&self) -> u64;

    /// The number of subscriptions, including removed ones.
    fn subscription_count(&self) -> u32;

    fn id(&self, subscription: u32) -> &str;

    /// The number of the subscription with this id, even if it was removed.
    fn find(&self, id: &str) -> Option<u32>;

    /// Builds one segment from the live subscriptions of several.
    ///
    /// # Errors
    /// If they exceed the capacity of a segment.
    fn merge(entries: &[SnapshotSegment<Self>]) -> Result<Self, CapacityError>;
}

/// A thread-safe, copy-on-write set of subscriptions, in segments of type `S`.
///
/// Readers take a [`SnapshotOf`] and keep it while they match. Writers make one [`Change`] at a time. In every
/// snapshot, an id is live in at most one segment.
#[derive(Debug)]
pub struct PopulationOf<S> {
    shared: Arc<PopulationState<S>>,
}

impl<S> Default for PopulationOf<S> {
    fn default() -> Self {
        PopulationOf { shared: Arc::default() }
    }
}

/// The state shared with the background thread. The `writer` lock serialises changes, and is taken before `current`,
/// which is held only to clone or swap the pointer.
#[derive(Debug)]
struct PopulationState<S> {
    current: RwLock<Arc<SnapshotOf<S>>>,
    writer: Mutex<MergeState>,
    /// Notified whenever a merge or the background thread ends.
    merged: Condvar,
    preparation: Preparation<S>,
}

impl<S> Default for PopulationState<S> {
    fn default() -> Self {
        PopulationState {
            current: RwLock::default(),
            writer: Mutex::default(),
            merged: Condvar::new(),
            preparation: Preparation(OnceLock::new()),
        }
    }
}

/// The optional hook set by [`PopulationOf::prepare_by`].
struct Preparation<S>(OnceLock<Box<PrepareFn<S>>>);

type PrepareFn<S> = dyn Fn(&Arc<S>, Duration) + Send + Sync;

impl<S> std::fmt::Debug for Preparation<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Preparation").field(&self.0.get().is_some()).finish()
    }
}

/// When an added segment is merged with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merging {
    /// As soon as the merge policy asks for it.
    AsDue,
    /// By [`PopulationOf::merge_postponed`], unless another change starts a merge first.
    Postponed,
}

/// The progress of merging, protected by the writer lock.
#[derive(Debug, Default)]
struct MergeState {
    /// The numbers of the segments that the running merge has reserved.
    merging: Vec<u64>,
    /// The numbers of the segments that were added with [`Merging::Postponed`] since the last `merge_postponed`.
    postponed: Vec<u64>,
    /// Whether the background thread exists.
    running: bool,
    /// The number of waiting calls of `compact`, which take precedence over background merges.
    compacting: usize,
    /// The error that stopped the background thread. It blocks additions until a subscription is removed.
    failure: Option<CapacityError>,
}

impl<S: PopulationSegment> PopulationOf<S> {
    /// A population that consists of one segment.
    pub fn of(segment: S) -> PopulationOf<S> {
        let snapshot = SnapshotOf { generation: 1, segments: vec![SnapshotSegment::new(segment)] };
        PopulationOf {
            shared: Arc::new(PopulationState {
                current: RwLock::new(Arc::new(snapshot)),
                ..PopulationState::default()
            }),
        }
    }

    /// Sets a hook that warms caches for each new segment before matches see it. Only the first call has an effect.
    ///
    /// The hook runs on the thread that built the segment, and receives a time limit: the duration of the background
    /// merge, or a quarter of the time that the registration has already taken.
    pub fn prepare_by(&self, prepare: impl Fn(&Arc<S>, Duration) + Send + Sync + 'static) {
        let _ = self.shared.preparation.0.set(Box::new(prepare));
    }

    pub fn snapshot(&self) -> Arc<SnapshotOf<S>> {
        self.shared.snapshot()
    }

    /// Begins a change. Other writers block until it ends, but matching continues.
    pub fn change(&self) -> Change<'_, S> {
        Change::new(&self.shared, self.shared.write())
    }

    /// Begins a change that adds `count` subscriptions. If too many segments have piled up, first waits for the
    /// background thread.
    ///
    /// # Errors
    /// If an earlier merge exceeded the capacity of a segment.
    pub fn growth(&self, count: usize) -> Result<Change<'_, S>, CapacityError> {
        let mut writer = self.shared.write();
        while writer.running && must_wait::<S>(count, self.snapshot().segments.len(), writer.merging.len()) {
            writer = self.shared.wait(writer);
        }
        match &writer.failure {
            Some(failure) => Err(failure.clone()),
            None => Ok(Change::new(&self.shared, writer)),
        }
    }

    /// Adds a segment as one generation, replacing subscriptions with the same ids.
    ///
    /// # Errors
    /// If this or an earlier merge exceeded the capacity of a segment. The population is then unchanged.
    pub fn register(&self, segment: impl Into<S>) -> Result<Generation, CapacityError> {
        let began = Instant::now();
        let segment = segment.into();
        let mut change = self.growth(segment.subscription_count() as usize)?;
        change.add(segment, began)?;
        Ok(change.commit())
    }

    /// Removes subscriptions as one generation, and returns the ids that were not found.
    pub fn unregister<'a>(&self, ids: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        let mut change = self.change();
        let missing = change.remove(ids);
        change.commit();
        missing
    }

    /// Merges all current segments into one without tombstones. Matching and changes continue meanwhile.
    ///
    /// # Errors
    /// If the result would exceed the capacity of a segment. The population is then unchanged.
    pub fn compact(&self) -> Result<Generation, CapacityError> {
        let mut writer = self.shared.write();
        writer.compacting += 1;
        while !writer.merging.is_empty() {
            writer = self.shared.wait(writer);
        }
        writer.compacting -= 1;
        let segments = self.snapshot().segments.clone();
        if segments.len() > 1 || segments.iter().any(|entry| entry.removed.count() > 0) {
            self.shared.merge(writer, segments)?.wait();
        } else {
            drop(writer);
            self.shared.merged.notify_all();
        }
        Ok(self.snapshot().generation)
    }

    /// Merges the segments whose merges were postponed. Matching and changes continue meanwhile.
    ///
    /// With `waits`, the calling thread does that, unless it would first have to wait for another merge. The background
    /// thread does all merges that are still due.
    ///
    /// # Errors
    /// If the result would exceed the capacity of a segment. The population is then unchanged.
    pub fn merge_postponed(&self, waits: bool) -> Result<(), CapacityError> {
        let mut writer = self.shared.write();
        let postponed = std::mem::take(&mut writer.postponed);
        let mut segments = self.snapshot().segments.clone();
        if let Some(from) = postponed_merge(&segments, &postponed).filter(|_| waits && writer.merging.is_empty()) {
            segments.drain(..from);
            self.shared.merge(writer, segments)?.wait();
            writer = self.shared.write();
        }
        self.shared.start_merging(&mut writer);
        Ok(())
    }
}

/// A transaction on a population. It holds the writer lock and edits a private copy of the snapshot. Readers see
/// nothing until the change is published, and dropping it earlier discards the edits.
#[derive(Debug)]
pub struct Change<'p, S: PopulationSegment> {
    shared: &'p Arc<PopulationState<S>>,
    writer: MutexGuard<'p, MergeState>,
    next: Arc<SnapshotOf<S>>,
    has_changed: bool,
    merging: Merging,
}

impl<'p, S: PopulationSegment> Change<'p, S> {
    fn new(shared: &'p Arc<PopulationState<S>>, writer: MutexGuard<'p, MergeState>) -> Change<'p, S> {
        Change { shared, writer, next: shared.snapshot(), has_changed: false, merging: Merging::AsDue }
    }

    #[must_use]
    pub fn with_merging(self, merging: Merging) -> Change<'p, S> {
        Change { merging, ..self }
    }

    /// The snapshot with the edits so far.
    pub fn next(&self) -> &SnapshotOf<S> {
        &self.next
    }

    /// The snapshot to edit. The first call advances its generation.
    fn next_mut(&mut self) -> &mut SnapshotOf<S> {
        // The current snapshot is shared, so the first call copies it.
        let next = Arc::make_mut(&mut self.next);
        next.generation += u64::from(!std::mem::replace(&mut self.has_changed, true));
        next
    }

    /// Adds a segment, replacing subscriptions with the same ids, and does any small merge that is due. `began` is when
    /// the caller started to build the segment.
    ///
    /// # Errors
    /// If the merge exceeds the capacity of a segment. The change must then be dropped.
    pub fn add(&mut self, segment: S, began: Instant) -> Result<(), CapacityError> {
        if segment.subscription_count() == 0 {
            return Ok(());
        }
        self.writer.postponed.extend((self.merging == Merging::Postponed).then(|| segment.number()));
        let next = self.next_mut();
        replaced::remove_replaced(&mut next.segments, &segment);
        next.segments.retain(|entry| entry.live_count() > 0);
        next.segments.push(SnapshotSegment::new(segment));
        let merging = &self.writer.merging;
        // Only the segments after the last reserved one may be merged here.
        let is_being_merged = |entry: &SnapshotSegment<S>| merging.contains(&entry.segment.number());
        let next = Arc::make_mut(&mut self.next);
        let first_free = next.segments.iter().rposition(is_being_merged).map_or(0, |at| at + 1);
        let live: Vec<usize> = next.segments[first_free..].iter().map(|entry| entry.live_count() as usize).collect();
        if let Some(from) = foreground_merge::<S>(&live).filter(|_| self.merging == Merging::AsDue) {
            let merged = S::merge(&next.segments[first_free + from..])?;
            next.segments.truncate(first_free + from);
            next.segments.push(SnapshotSegment::new(merged));
        }
        if let Some(newest) = next.segments.last() {
            self.shared.prepare(&newest.segment, began.elapsed() / 4);
        }
        Ok(())
    }

    /// Removes subscriptions, and returns the ids that were not found.
    pub fn remove<'a>(&mut self, ids: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        let before = self.next.len();
        let mut missing: Vec<&str> = Vec::new();
        let mut found = Vec::new();
        for id in ids {
            match self.next.find(id) {
                Some(location) => found.push(location),
                None => missing.push(id),
            }
        }
        if found.is_empty() || before == 0 {
            return missing;
        }
        let next = self.next_mut();
        for (number, subscription) in found {
            next.segments[number].removed.insert(subscription);
        }
        next.segments.retain(|entry| entry.live_count() > 0);
        self.writer.failure = None;
        missing
    }

    /// Makes the edits visible to readers. This only swaps pointers; [`Self::commit`] does the slower work.
    pub fn publish(&mut self) {
        if self.has_changed {
            let mut current = self.shared.current.write().unwrap_or_else(PoisonError::into_inner);
            std::mem::swap(&mut *current, &mut self.next);
            self.has_changed = false;
        }
    }

    /// Publishes the change if necessary, starts any background merge that is due, and releases the writer lock.
    pub fn commit(mut self) -> Generation {
        self.publish();
        if self.merging == Merging::AsDue {
            self.shared.start_merging(&mut self.writer);
        }
        self.shared.snapshot().generation
        // The previous snapshot is dropped here, where freeing it cannot block readers.
    }
}

impl<S: PopulationSegment> PopulationState<S> {
    fn snapshot(&self) -> Arc<SnapshotOf<S>> {
        // A poisoned lock still holds a complete snapshot, since the pointer is replaced in one assignment.
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn write(&self) -> MutexGuard<'_, MergeState> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(&self, writer: MutexGuard<'a, MergeState>) -> MutexGuard<'a, MergeState> {
        self.merged.wait(writer).unwrap_or_else(PoisonError::into_inner)
    }

    fn publish(&self, snapshot: SnapshotOf<S>) {
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        let former = std::mem::replace(&mut *current, Arc::new(snapshot));
        // Freeing the previous snapshot can be slow, so release the lock first.
        drop(current);
        drop(former);
    }

    fn prepare(&self, segment: &Arc<S>, time_limit: Duration) {
        if let Some(prepare) = self.preparation.0.get() {
            prepare(segment, time_limit);
        }
    }

    /// Merges segments of the current snapshot and publishes the result. The writer lock is released while the new
    /// segment is built. Returns the replaced segments.
    fn merge(
        &self,
        mut writer: MutexGuard<'_, MergeState>,
        entries: Vec<SnapshotSegment<S>>,
    ) -> Result<RetiredSegments<S>, CapacityError> {
        writer.merging = entries.iter().map(|entry| entry.segment.number()).collect();
        drop(writer);
        let reserved = MergeReservation(self);
        let began = Instant::now();
        let mut merged = SnapshotSegment::new(S::merge(&entries)?);
        self.prepare(&merged.segment, began.elapsed());
        let writer = self.write();
        let mut next = (*self.snapshot()).clone();
        let mut at = None;
        for entry in &entries {
            let number = next.segments.iter().position(|current| current.segment.number() == entry.segment.number());
            // A segment that has left the snapshot has lost all its subscriptions.
            let current = number.map(|number| next.segments.remove(number));
            at = at.or(number);
            let removed_meanwhile = entry
                .live()
                .filter(|subscription| current.as_ref().is_none_or(|current| current.removed.contains(*subscription)));
            removed_meanwhile.for_each(|subscription| {
                merged.remove(entry.segment.id(subscription));
            });
        }
        if let Some(at) = at.filter(|_| merged.live_count() > 0) {
            next.segments.insert(at, merged);
        }
        self.publish(next);
        drop(writer);
        drop(reserved);
        Ok(RetiredSegments(entries))
    }

    /// Starts the background thread if a merge is due and none is running.
    fn start_merging(self: &Arc<Self>, writer: &mut MergeState) {
        if writer.running || !writer.merging.is_empty() || background_merge(&self.snapshot().segments).is_none() {
            return;
        }
        let shared = Arc::downgrade(self);
        // A failure to spawn is harmless, since the next change tries again.
        writer.running = merge_threads::spawn(move || merge_all_due(&shared));
    }

    /// Records the end of the background thread, and wakes the waiting writers.
    fn stop_merging(&self, mut writer: MutexGuard<'_, MergeState>, failure: Option<CapacityError>) {
        writer.running = false;
        writer.failure = failure;
        drop(writer);
        self.merged.notify_all();
    }
}

/// The body of the background thread, which merges until nothing is due, the population is dropped or merging pauses.
fn merge_all_due<S: PopulationSegment>(shared: &Weak<PopulationState<S>>) {
    lower_thread_priority();
    let mut retired = RetiredSegments(Vec::new());
    while let Some(shared) = shared.upgrade() {
        let _panic = PanicGuard(&shared);
        let mut writer = shared.write();
        while !writer.merging.is_empty() || writer.compacting > 0 {
            writer = shared.wait(writer);
        }
        let segments = shared.snapshot().segments.clone();
        let Some(chosen) = background_merge(&segments) else {
            shared.stop_merging(writer, None);
            break;
        };
        let entries = segments[chosen].to_vec();
        drop(segments);
        match shared.merge(writer, entries) {
            Ok(merged) => retired.add(merged),
            Err(failure) => {
                shared.stop_merging(shared.write(), Some(failure));
                break;
            }
        }
        if merge_threads::is_paused() {
            shared.stop_merging(shared.write(), None);
            break;
        }
    }
    retired.wait();
}

/// Releases the reserved segments when a merge ends, also by an error or a panic.
struct MergeReservation<'a, S: PopulationSegment>(&'a PopulationState<S>);

impl<S: PopulationSegment> Drop for MergeReservation<'_, S> {
    fn drop(&mut self) {
        self.0.write().merging.clear();
        self.0.merged.notify_all();
    }
}

/// Marks the background thread as stopped if it panics, so that writers do not wait for ever and merging can restart.
struct PanicGuard<'a, S: PopulationSegment>(&'a PopulationState<S>);

impl<S: PopulationSegment> Drop for PanicGuard<'_, S> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.stop_merging(self.0.write(), None);
        }
    }
}

/// Segments that a merge has replaced. The merging thread holds them until running matches have finished, so that no
/// match pays for freeing them.
struct RetiredSegments<S>(Vec<SnapshotSegment<S>>);

impl<S> RetiredSegments<S> {
    fn add(&mut self, more: RetiredSegments<S>) {
        self.0.extend(more.0);
        self.free_unused();
    }

    fn free_unused(&mut self) {
        self.0.retain(|entry| Arc::strong_count(&entry.segment) > 1);
    }

    /// Frees the segments as their readers finish, and gives up after about 100 ms.
    fn wait(mut self) {
        for _ in 0..100 {
            self.free_unused();
            if self.0.is_empty() {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::builder::SegmentBuilder;

    #[test]
    fn retired_segments_outlive_their_readers() {
        let entry = || SnapshotSegment::new(SegmentBuilder::default().freeze());
        let (read, unread) = (entry(), entry());
        let reader = read.clone();
        let mut retired = RetiredSegments(Vec::new());
        retired.add(RetiredSegments(vec![read, unread]));
        assert_eq!(retired.0.len(), 1);
        assert_eq!(retired.0[0].segment.number(), reader.segment.number());
        drop(reader);
        retired.free_unused();
        assert!(retired.0.is_empty());
    }
}
