//! Early restructuring: an upstream site computes parts of transformations (ONYX, Diao et al., VLDB 2004, section
//! 4.2.2).
//!
//! A *step* (of a transformation, not of a path) is an expression with a large input and a small value, such as
//! `sum($order/line/price)`, that reads only the subtree of one `for` variable. [`split()`] finds the steps of a query.
//! A [`Restructuring`] writes a [projection](crate::projection) that omits the steps' inputs, and carries their values
//! as attributes of the variable's elements. The *remainder query* replaces each step with "the attribute if it exists,
//! or else the step", and so works whichever steps have run.
//!
//! A step may also construct nodes, such as a summary element for each order. Its value is then a *recording*, a list
//! of serializer calls, which can only be serialised, so the step must feed directly into the output. Such a step may
//! contain other steps. A query therefore has several [`Variant`]s, each with separate steps and a remainder query: one
//! with only atomic steps, and one for each of the outer levels of constructors. The routing code of the Python package
//! chooses among them.
//!
//! [`deciding_needs`] serves a site that has only a projection for other queries, and must tell whether a query has a
//! result. It lists what the projection must keep for a result on it to imply a result on the whole document.
//!
//! An attribute holds exactly the value of its step, so the remainder query computes the original result. Three rules
//! ensure that restructuring changes nothing else:
//!
//! - Elements keep their positions, names and namespaces, and no projection path can select the added attributes.
//! - No `for` or `where` clause reads a step, and steps occur only in FLWOR expressions that return an item for each
//!   tuple. So if the remainder query has a result or fails on a restructured document, the original query does too,
//!   on that same document. Derived filters match wherever their query has a result or fails, so the document still
//!   matches the filters by which sites forward it and choose candidate plans.
//! - A document on which a step fails is not restructured.

mod constructors;
mod interest;
mod run;
mod split;
mod values;

pub use interest::deciding_needs;
pub use run::Restructuring;
pub use split::{RestructuringStep, Split, Variant, split};
