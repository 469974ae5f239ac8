//! The stored tuples, with their documents, values and expiry. Start at `tuple.rs` and `values.rs`.

pub(crate) mod classes;
pub(crate) mod deferred;
pub(crate) mod documents;
pub(super) mod expiry;
pub(crate) mod lifecycle;
pub(crate) mod measures;
pub(crate) mod shared_texts;
pub(crate) mod step_sets;
pub(crate) mod tuple;
pub(crate) mod twins;
pub(crate) mod values;
