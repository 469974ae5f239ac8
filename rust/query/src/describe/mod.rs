//! Descriptions for people: why a filter holds of a document or not ([`clauses`], [`clause_outline`]), the parts of a
//! join ([`outline`]), and what any query mentions ([`summary`]).

pub mod clause_outline;
pub mod clauses;
pub mod outline;
pub mod summary;
