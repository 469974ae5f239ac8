//! The plan for `operators/totals/`: which totals share their series, and indexes of their `HAVING` conditions. Start
//! at `groupings.rs`.

pub(crate) mod amount;
pub(crate) mod block_bounds;
pub(crate) mod groupings;
pub(crate) mod having;
pub(crate) mod having_index;
pub(crate) mod rising_index;
