//! Fork-join helpers for building segments.
//!
//! The calling thread always takes part in the work. Helper threads run at low priority, so that they do not slow
//! matching down.

use crate::priority::lower_thread_priority;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::ScopedJoinHandle;

/// The number of processors available to this process. It is cached because the query reads files, which takes longer
/// than registering a subscription.
pub fn processors() -> usize {
    static COUNT: OnceLock<usize> = OnceLock::new();
    *COUNT.get_or_init(|| std::thread::available_parallelism().map_or(1, usize::from))
}

fn join<T>(handle: ScopedJoinHandle<'_, T>) -> T {
    handle.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs two independent tasks. With `in_parallel`, the second one runs on a helper thread.
pub(crate) fn run_both<A, B: Send>(
    in_parallel: bool,
    foreground: impl FnOnce() -> A,
    background: impl FnOnce() -> B + Send,
) -> (A, B) {
    if !in_parallel {
        return (foreground(), background());
    }
    std::thread::scope(|scope| {
        let background = scope.spawn(|| {
            lower_thread_priority();
            background()
        });
        let foreground = foreground();
        (foreground, join(background))
    })
}

/// Calls `work` on chunks of `0..count`, and concatenates the results in order. Threads claim one chunk at a time, so a
/// thread that gets little CPU time holds up little work.
pub(crate) fn map_chunks<T: Send>(
    count: usize,
    chunk_size: usize,
    work: impl Fn(Range<usize>) -> Vec<T> + Sync,
) -> Vec<T> {
    let helpers = if count < 2 * chunk_size { 0 } else { processors().min(count / chunk_size) - 1 };
    if helpers == 0 {
        return work(0..count);
    }
    let next = AtomicUsize::new(0);
    let take_chunks = || {
        let starts = std::iter::repeat_with(|| next.fetch_add(chunk_size, Ordering::Relaxed));
        let starts = starts.take_while(|start| *start < count);
        starts.map(|start| (start, work(start..count.min(start + chunk_size)))).collect::<Vec<_>>()
    };
    let mut finished = std::thread::scope(|scope| {
        let help = || {
            lower_thread_priority();
            take_chunks()
        };
        let handles: Vec<_> = (0..helpers).map(|_| scope.spawn(help)).collect();
        let mut finished = take_chunks();
        finished.extend(handles.into_iter().flat_map(join));
        finished
    });
    finished.sort_unstable_by_key(|(start, _)| *start);
    finished.into_iter().flat_map(|(_, results)| results).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_in_order() {
        for count in [0, 1, 9, 10, 20, 21, 1000] {
            assert_eq!(map_chunks(count, 10, |numbers| numbers.collect()), (0..count).collect::<Vec<_>>());
        }
        for in_parallel in [false, true] {
            assert_eq!(run_both(in_parallel, || 1, || 2), (1, 2));
        }
    }
}
