//! Evidence that an answer may be wrong: documents that were lost or late, unreadable values, and equal timestamps. It
//! becomes warnings, failures, and marks of uncertainty on notifications.

mod dates;
mod doubts;
pub(crate) mod inherited;
pub(crate) mod lost_measures;
pub(crate) mod missed;
pub(crate) mod possible_losses;
pub(crate) mod ties;
pub(crate) mod unpublished;
pub(crate) mod unreadable;
mod untimed;
