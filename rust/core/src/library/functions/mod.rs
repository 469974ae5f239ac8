//! Calls of functions under the rules of XPath 3.1 (Functions and Operators 3.1).

use super::failure::{Failure, Outcome};
use super::function::Function;
use super::value::{Environment, Sequence};

/// Calls a function; it may take items out of the arguments.
///
/// # Errors
/// A dynamic error, or more cost than the limit.
pub fn call<'a>(
    function: Function,
    _arguments: &mut [Sequence<'a>],
    _environment: &mut Environment<'a, '_>,
) -> Outcome<Sequence<'a>> {
    Err(Failure::dynamic("XPST0017", format!("{}() is not available", function.name())))
}
