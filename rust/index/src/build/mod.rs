//! Builds segments from the texts of filters.
//!
//! 1. `compiler` parses and normalises a filter. [`bulk`] does so for a batch, with `templates` as a parse cache.
//! 2. `builder` groups the filters into signatures and rows, which `families` and `live_rows` tidy up.
//! 3. `access_plan` chooses how each signature is indexed, and `structural_joins` compiles its branches.
//! 4. `freeze` orders the rows and writes the segment, with the help of `postings` and `circuits`.

mod access_plan;
pub(crate) mod builder;
pub mod bulk;
mod circuits;
pub(crate) mod compiler;
mod families;
mod freeze;
mod live_rows;
mod postings;
mod structural_joins;
mod templates;
