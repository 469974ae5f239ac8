//! Early projection: removes the nodes that no downstream transformation reads (ONYX, Diao et al., VLDB 2004, section
//! 4.2.2).
//!
//! [`needs()`] finds the paths that a query reads, as in Marian and Siméon, "Projecting XML documents" (VLDB 2003). A
//! [`Projection`] combines the paths of many queries, and writes documents without the other nodes. Each of those
//! queries has the same result on the projected document as on the original.
//!
//! Sites exchange the paths as lines of text:
//!
//! | line | meaning |
//! |---|---|
//! | `/feed/title#` | keep these nodes with their subtrees |
//! | `/feed/entry/@id` | keep only these nodes and their ancestors |
//! | `/feed/entry?/title#` | `?` marks each `entry` as an *item*, which conditions may drop |
//! | `/feed/entry?`, a tab and a condition | the query ignores the items at which the condition is false |
//!
//! An item here is an element that can be dropped as a whole, not an item of an XQuery sequence. Its conditions are
//! XPath 1.0 relative to the element, such as `@lang = "en"`, and also hold wherever the query's predicate would fail.
//! An item is dropped if all its conditions are false, and no other path needs a node inside it. Otherwise it keeps the
//! nodes that any query needs, even a query whose condition is false: on a partial item, that condition could become
//! true.
//!
//! Joins use the same analysis to store only the nodes that their results read (`reads.rs`).

mod needs;
mod paths;
mod project;
mod reads;
pub(crate) mod write;

pub use needs::needs;
pub use project::Projection;
pub use reads::{Read, reads_of_variables};
