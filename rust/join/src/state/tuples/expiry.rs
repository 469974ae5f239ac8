//! The order in which tuples expire. The state adds each stored tuple, and `engine/expiry.rs` removes those that a
//! watermark has passed.

use crate::collections::min_queue::MinQueue;
use crate::ids::TupleId;
use crate::state::settings::Settings;
use crate::time::watermarks::StreamSlot;

/// The last watermark at which a tuple is needed, the tuple, and its serial.
pub(crate) type ExpiryEntry = (i64, TupleId, u64);

/// A queue of tuples for each stream, indexed by the stream's slot. A tuple that never expires is not listed. An
/// entry may outlive its tuple, whose id is then reused, so callers must compare the serial.
#[derive(Debug, Default)]
pub(crate) struct ExpiryQueues {
    pub(crate) queues: Vec<MinQueue<ExpiryEntry>>,
    /// The first time of each queue in which it may have changed, until the engine takes it (`time/convoys.rs`).
    pub(crate) announced: Vec<(StreamSlot, i64)>,
    /// Whether the state is too full to keep replies that could only make an absence uncertain.
    pub(crate) is_nearly_full: bool,
}

impl ExpiryQueues {
    /// How long a reply is kept in case its request follows just after it, which makes the absence uncertain.
    pub(crate) fn grace(&self, settings: &Settings) -> i64 {
        if self.is_nearly_full { 0 } else { settings.grace_us }
    }

    pub(crate) fn push(&mut self, slot: StreamSlot, until: i64, tuple: TupleId, serial: u64) {
        if self.queues.len() <= slot {
            self.queues.resize_with(slot + 1, MinQueue::default);
        }
        if self.queues[slot].first().is_none_or(|(first, ..)| until < *first) {
            self.announced.push((slot, until));
        }
        self.queues[slot].push((until, tuple, serial));
    }

    /// Removes a tuple that `watermark` has passed, and returns its id and serial. Otherwise announces the next.
    pub(crate) fn pop(&mut self, slot: StreamSlot, watermark: i64) -> Option<(TupleId, u64)> {
        let queue = self.queues.get_mut(slot)?;
        let due = queue.pop_if(|(until, ..)| *until < watermark);
        if due.is_none() {
            self.announced.extend(queue.first().map(|(until, ..)| (slot, *until)));
        }
        due.map(|(_, tuple, serial)| (tuple, serial))
    }

    /// Removes the entries of the tuples after `last_serial`, when an attempt is undone.
    pub(crate) fn truncate(&mut self, last_serial: u64) {
        self.queues.iter_mut().for_each(|queue| queue.retain(|(_, _, serial)| *serial <= last_serial));
    }

    /// The serial of each tuple, with the last watermark at which the tuple is needed.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, i64)> {
        self.queues.iter().flat_map(MinQueue::iter).map(|(until, _, serial)| (*serial, *until))
    }
}
