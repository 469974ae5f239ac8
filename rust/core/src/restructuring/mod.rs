//! Early restructuring (ONYX, Diao et al., VLDB 2004, section 4.2.2): a site on the way runs steps of transformations.
//!
//! A *step* is a call that makes little of much, such as `sum($order/line/price)`, and reads only inside the element of one
//! `for` variable. [`split`] finds the steps of a transformation. A [`Restructuring`] writes a
//! [projection](crate::projection) without what the steps read, and with their values as attributes of those elements.
//! The *remainder query* is the transformation with each step replaced by "its attribute if that is there, else the step
//! itself", so one remainder query serves whichever steps have been run.
//!
//! Results are those of the whole document, because:
//!
//! - Elements keep their places, names and namespaces, and no line of the projection can see the attributes.
//! - No `for` or `where` clause has a step, and steps are only in FLWOR expressions that give something for each tuple.
//!   So wherever the remainder query gives something or fails, the transformation itself does on the same message: its
//!   routing query still holds there, and an index of transformations still finds it.
//! - A document on which a step fails is not restructured.

mod run;
mod split;
mod values;

pub use run::Restructuring;
pub use split::{Split, Step, split};
