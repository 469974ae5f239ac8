//! Early restructuring: an upstream site computes parts of transformations (ONYX, Diao et al., VLDB 2004, section
//! 4.2.2).
//!
//! A *step* is an expression with a large input and a small value, such as `sum($order/line/price)`, that reads only
//! the subtree of one `for` variable. [`split()`] finds the steps of a query. A [`Restructuring`] writes a
//! [projection](crate::projection) that omits the steps' inputs, and carries their values as attributes of the
//! variable's elements. The *remainder query* replaces each step with "the attribute if it exists, or else the step",
//! and so works whichever steps have run.
//!
//! A step may also construct nodes, such as a list for each table. Its value is then a recording, which can only be
//! serialised, so the step must feed directly into the output. Such a step may contain other steps. A query therefore
//! has several [`Variant`]s, each with separate steps and a remainder query.
//!
//! The results equal those on the original document, for three reasons:
//!
//! - Elements keep their positions, names and namespaces, and no projection path can select the added attributes.
//! - No `for` or `where` clause reads a step, and steps occur only in FLWOR expressions that return an item for each
//!   tuple. So if the remainder query has a result or fails on a message, the original query does too. Its routing
//!   query and its derived filters therefore still match.
//! - A document on which a step fails is not restructured.

mod constructors;
mod interest;
mod run;
mod split;
mod values;

pub use interest::deciding_needs;
pub use run::Restructuring;
pub use split::{RestructuringStep, Split, Variant, split};
