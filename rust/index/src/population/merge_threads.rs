//! The threads of background merges, in all populations of the process.
//!
//! A forked process inherits their locks and reservations, but not the threads. So a fork first lets them end.

use std::cell::Cell;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};

struct MergeThreads {
    handles: Vec<JoinHandle<()>>,
    is_paused: bool,
}

static THREADS: Mutex<MergeThreads> = Mutex::new(MergeThreads { handles: Vec::new(), is_paused: false });

thread_local! {
    /// The pausing thread holds the lock, so that a fork cannot copy it while another thread has it.
    static HELD: Cell<Option<MutexGuard<'static, MergeThreads>>> = const { Cell::new(None) };
}

fn threads() -> MutexGuard<'static, MergeThreads> {
    THREADS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether a thread was started.
pub(super) fn spawn(merge: impl FnOnce() + Send + 'static) -> bool {
    let mut threads = threads();
    if threads.is_paused {
        return false;
    }
    threads.handles.retain(|handle| !handle.is_finished());
    let spawned = Builder::new().name("sardonyx-merge".to_owned()).spawn(merge);
    spawned.map(|handle| threads.handles.push(handle)).is_ok()
}

pub(super) fn is_paused() -> bool {
    threads().is_paused
}

/// Waits until each thread has finished its current merge and has ended. None starts until [`resume_merging`].
pub fn pause_merging() {
    let handles = {
        let mut threads = threads();
        threads.is_paused = true;
        std::mem::take(&mut threads.handles)
    };
    for handle in handles {
        // A thread that has panicked has released its population too.
        let _ = handle.join();
    }
    HELD.set(Some(threads()));
}

/// Lets the next change of each population start the merges that are due. The thread that has paused must call it.
pub fn resume_merging() {
    if let Some(mut threads) = HELD.take() {
        threads.is_paused = false;
    }
}
