//! Translates the syntax tree of a subscription into queries over shared parts. Start at `steps.rs`.

pub(super) mod choices;
mod former_layouts;
mod layouts;
pub(super) mod queries;
mod reflexive;
mod steps;
