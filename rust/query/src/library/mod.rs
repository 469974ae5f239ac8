//! Values, types, operators and functions of XPath 1.0 and 3.1, shared by filters and transformations.
//!
//! Nothing here knows expressions: the evaluator passes values. Documents have no schema, the only collation is the
//! codepoint one, and the implicit time zone is UTC. Work that grows with the input is charged to a [`Meter`].

mod arithmetic;
mod big;
mod cast;
pub mod compare;
mod duration;
mod failure;
pub(crate) mod format;
mod fragment;
mod function;
pub(crate) mod function_groups;
mod functions;
pub mod iso_time;
pub mod key;
pub mod mentions;
mod moment;
mod name;
pub mod number;
mod numbered;
pub mod references;
pub mod regex;
pub mod search;
#[cfg(test)]
mod tests;
pub mod text;
pub mod tuples;
mod types;
mod value;
mod words;
pub mod xpath1_number;

pub use arithmetic::{ArithmeticOp, arithmetic, negate, unary_plus};
pub use big::{BigNumber, MOST_DIGITS};
pub use cast::{cast, parse_boolean};
pub use compare::CompareOp;
pub use duration::Duration;
pub use failure::{DynamicError, Failure, KEEPING, Meter, Outcome, Overflow};
pub use fragment::{AttributeName, ElementName, Event, Fragment, PartialCopy};
pub use function::{CODEPOINT_COLLATION, Function, Returns};
pub use functions::call;
pub(crate) use functions::subsequence;
pub use moment::Moment;
pub use name::{ExactName, Name};
pub use number::{parse_double, parse_integer};
pub(crate) use numbered::numbered;
pub use types::{AtomicType, ItemType, Occurrence, SequenceType, is_instance};
pub use value::{Atomic, Environment, Item, Sequence, Text, atomize, effective_boolean, single};
pub use words::UNICODE_VERSION;
