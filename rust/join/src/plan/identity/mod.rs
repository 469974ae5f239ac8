//! Hashes that recognise a part or a subscription in another population, so that state survives restarts and edits.

pub mod meaning;
pub(crate) mod placements;
pub(crate) mod stable_names;
