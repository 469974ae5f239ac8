//! The stored formats of the join state and of witnesses.

pub(crate) mod restore;
pub(crate) mod state;
mod texts;
pub mod witnesses;
