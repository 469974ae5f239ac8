//! The stored formats of the join state and of witnesses, and the conversion of data from earlier releases.

pub(super) mod state;
mod texts;
pub mod upgrade;
pub mod witnesses;
