//! Groups the subscriptions with `QUIET` that can share the times of their results (`operators/quiet/log.rs`).

pub(crate) mod classes;
mod constructors;
pub(crate) mod groups;
pub(crate) mod members;
pub(crate) mod merging;
