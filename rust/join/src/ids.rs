//! The ids of items in the join state. They are defined here because `time/`, which lies below `state/`, stores them
//! too.

/// Identifies an interned value in the join state.
pub(crate) type ValueId = u32;
/// Identifies a stored tuple.
pub(crate) type TupleId = u32;
