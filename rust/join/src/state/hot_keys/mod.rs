//! Statistics and indexes for *hot keys*, the values that so many tuples share that walking their posting lists for
//! each new tuple would take quadratic time.

mod columns;
pub(crate) mod key_index;
pub(crate) mod origin_views;
pub(crate) mod slow_searches;
pub(crate) mod statistics;
pub(crate) mod summaries;
pub(crate) mod summary_pairs;
mod value_scans;
mod value_trees;
