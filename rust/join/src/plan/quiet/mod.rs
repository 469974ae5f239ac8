//! Groups the subscriptions with `QUIET` that can share the times of their results (`operators/quiet/log.rs`).

mod constructors;
pub(crate) mod groups;
