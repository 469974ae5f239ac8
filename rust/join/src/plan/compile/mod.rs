//! Translates the syntax tree of a subscription into queries over shared parts. Start at `steps.rs`.

mod layouts;
pub(super) mod queries;
mod reflexive;
mod steps;
