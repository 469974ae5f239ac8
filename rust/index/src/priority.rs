//! Lowers the scheduling priority of the threads that build and merge segments, so that matching goes first.

/// At this niceness, a thread gets about a thirtieth of a contended processor, and all of an idle one. A niceness of 10
/// (a tenth) was too little: a time slice lasts milliseconds, and every hundredth match of an article waited for one.
#[cfg(target_os = "linux")]
const NICE: i32 = 15;

/// Lowers the priority of the calling thread, unless it is already that low.
///
/// On Linux, niceness belongs to a thread and is inherited by the threads that it starts (nice(2), "C library/kernel
/// differences"). Elsewhere it belongs to the whole process, so this function does nothing.
pub(crate) fn lower_thread_priority() {
    #[cfg(target_os = "linux")]
    if rustix::process::getpriority_process(None).is_ok_and(|niceness| niceness < NICE) {
        // Only unusual sandboxes refuse this. The thread then keeps its normal priority.
        let _ = rustix::process::setpriority_process(None, NICE);
    }
}
