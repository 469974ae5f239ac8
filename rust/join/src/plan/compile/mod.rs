//! Translates the syntax tree of a subscription into queries over shared parts. Start at `steps.rs`.

pub(super) mod choices;
pub(crate) mod layouts;
pub(crate) mod queries;
mod reflexive;
mod steps;
