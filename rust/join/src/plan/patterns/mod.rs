//! The tree patterns of blocks: their reduction, their compiled paths, their thresholds, and the encoding of their
//! values. Start at `paths.rs`.

pub(crate) mod bounds;
pub(crate) mod conjuncts;
pub(crate) mod graph_minor;
pub(crate) mod measures;
pub(crate) mod paths;
pub(crate) mod selectivity;
pub(crate) mod split;
pub(crate) mod thresholds;
pub(crate) mod verbatim;
pub(crate) mod walks;
