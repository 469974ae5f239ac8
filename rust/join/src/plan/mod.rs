//! Compiles all subscriptions into shared queries, and indexes those queries for the operators.
//!
//! The files of this folder define the data model: a `Population` has subscriptions, a subscription has one query for
//! each of its operators, and queries share their `Parts`. The subfolders build and index that model, one subject each.
//! `budget.rs` is here because extraction and the operators both charge their work to parts of the plan. Nothing else
//! here depends on the documents that have been published.

pub(crate) mod absences;
pub mod budget;
pub(crate) mod compile;
pub(crate) mod conditions;
pub mod diagnostics;
pub mod identity;
pub(crate) mod pairs;
pub mod parts;
pub mod patterns;
pub(crate) mod population;
pub mod query;
pub(crate) mod quiet;
pub(crate) mod registration;
pub(crate) mod scratch;
pub(crate) mod streams;
pub(crate) mod subscription;
pub(crate) mod totals;
pub(crate) mod variants;
