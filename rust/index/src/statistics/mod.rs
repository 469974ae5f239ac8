//! Read-only reports on a snapshot, for `Broker.stats()` and `sardonyx index info`.

pub mod groups;
pub mod memory;
