//! Adds and removes subscriptions, and keeps the population's indexes consistent. Start at `edit.rs`.

pub(crate) mod change_log;
mod edit;
pub(crate) mod late_readers;
mod loosest_bounds;
pub(super) mod readers;
pub(crate) mod registry;
mod result_reads;
mod unused_paths;
