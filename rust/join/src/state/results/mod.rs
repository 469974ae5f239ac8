//! The results and failures that all operators produce, and the notifications that are made from them.

pub(crate) mod crossing;
pub mod failure;
pub mod notification;
pub mod query_result;
pub(crate) mod reported_absence;
