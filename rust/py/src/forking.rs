//! Keeps brokers usable in a forked process, whether Python forks or a server that embeds it.
#![allow(unsafe_code)]

use sardonyx_index::population::{pause_merging, resume_merging};
use std::sync::Once;

extern "C" fn before() {
    pause_merging();
}

extern "C" fn after() {
    resume_merging();
}

/// Makes every fork wait for the running background merges. They never need the GIL, which the forking thread holds.
pub(crate) fn register_handlers() {
    static REGISTERED: Once = Once::new();
    // SAFETY: the handlers do not unwind, and Python never unloads an extension module.
    REGISTERED.call_once(|| _ = unsafe { libc::pthread_atfork(Some(before), Some(after), Some(after)) });
}
