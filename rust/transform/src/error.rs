//! The errors of running a transformation on a document.

use sardonyx_query::library::{DynamicError, Failure};
use std::fmt;
use std::rc::Rc;

/// The reason why one query failed on one document.
///
/// A dynamic error is final. A plan that exceeded a limit may be retried with a larger allowance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransformError {
    /// A dynamic error, as the XQuery recommendation defines it.
    Dynamic {
        /// The standard error code, such as `FORG0001`.
        code: &'static str,
        message: String,
    },
    /// The evaluation needs more than `limit` units. A unit is a visited node, a compared value, 16 bytes of text that
    /// is read or serialised, or 2 bytes of a computed string.
    CostLimit { limit: u64 },
    /// The result is longer than `limit` bytes.
    OutputLimit { limit: u64 },
}

impl TransformError {
    pub fn dynamic(code: &'static str, message: impl Into<String>) -> TransformError {
        TransformError::Dynamic { code, message: message.into() }
    }

    /// Converts a failure of the crate `query`, which does not record the cost limit that applied.
    pub fn of(failure: Failure, limit: u64) -> TransformError {
        match failure {
            Failure::Dynamic(error) => Rc::unwrap_or_clone(error).into(),
            Failure::CostLimit => TransformError::CostLimit { limit },
        }
    }
}

impl From<DynamicError> for TransformError {
    fn from(DynamicError { code, message, .. }: DynamicError) -> TransformError {
        TransformError::Dynamic { code, message }
    }
}

impl fmt::Display for TransformError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TransformError::Dynamic { code, message } => write!(f, "{code}: {message}"),
            TransformError::CostLimit { limit } => {
                write!(f, "evaluating costs more than {limit} units, the limit of one document (cost_limit)")
            }
            TransformError::OutputLimit { limit } => {
                write!(f, "the results of one document take more than {limit} bytes, the limit (output_bytes)")
            }
        }
    }
}

impl std::error::Error for TransformError {}
