//! Rewrites of filters: [`normalise`] keeps the meaning, and [`weaken`] gives a simpler filter that the original implies.
//!
//! [`conditions`], [`libxml2`] and [`lookups`] give text.

pub mod conditions;
pub mod libxml2;
pub mod lookups;
pub mod normalise;
pub mod weaken;
