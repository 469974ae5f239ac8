//! Releasing the GIL, and taking it back without falling asleep.
//!
//! A thread that finds the GIL taken sleeps, and waking it takes many times as long as matching a small document. A
//! thread that calls the core in a loop, however, keeps the GIL for only a few microseconds between its calls. So a
//! thread that returns from the core first spins while another one has only just returned. This is a hint for
//! scheduling: the GIL alone excludes threads from each other.

use pyo3::Python;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// For so many nanoseconds after its return, a thread is expected to release the GIL soon.
const BRIEF_NS: u64 = 20_000;
/// The last thread that returned from the core has released the GIL.
const RELEASED: u64 = 0;
/// A thread is about to take the GIL.
const CLAIMED: u64 = u64::MAX;

/// When a thread last returned from the core with the GIL, or [`RELEASED`], or [`CLAIMED`].
static TAKEN_AT: AtomicU64 = AtomicU64::new(RELEASED);

fn now_ns() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_nanos() as u64 + 1
}

/// Does work without the GIL.
pub(crate) fn released<T: Send>(py: Python<'_>, work: impl FnOnce() -> T + Send) -> T {
    let result = py.detach(|| {
        TAKEN_AT.store(RELEASED, Ordering::Relaxed);
        let result = work();
        wait_briefly();
        result
    });
    TAKEN_AT.store(now_ns(), Ordering::Relaxed);
    result
}

/// Spins until the GIL is probably free, for [`BRIEF_NS`] at most.
fn wait_briefly() {
    let mut began = None;
    loop {
        let taken_at = TAKEN_AT.load(Ordering::Relaxed);
        if taken_at == RELEASED {
            if TAKEN_AT.compare_exchange(RELEASED, CLAIMED, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
                return;
            }
            continue;
        }
        let now = now_ns();
        if now >= taken_at.min(*began.get_or_insert(now)) + BRIEF_NS {
            return;
        }
        std::hint::spin_loop();
    }
}
