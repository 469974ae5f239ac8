//! The stored formats of the join state, of its log of changes, and of witnesses.

pub(crate) mod log;
pub(crate) mod replay;
pub(crate) mod restore;
pub(crate) mod state;
mod texts;
pub mod witnesses;
