//! Comparisons of atomic values (XPath 3.1 §3.7). They read a text once, for which the caller is charged.

use super::big::BigNumber;
use super::cast::{cast, to_float};
use super::failure::{Failure, Outcome};
use super::numbered;
use super::value::Atomic;
use foldhash::fast::FixedState;
use std::cmp::Ordering;
use std::hash::BuildHasher;

numbered! {
    /// Comparison operators (XPath 1.0 §3.4).
    CompareOp {
        /// `=`
        Equal,
        /// `!=`
        NotEqual,
        /// `<`
        Less,
        /// `<=`
        LessEqual,
        /// `>`
        Greater,
        /// `>=`
        GreaterEqual,
    }
}

impl CompareOp {
    /// The operator with its operands exchanged: `a < b` is `b > a`.
    #[inline]
    pub fn mirrored(self) -> CompareOp {
        match self {
            CompareOp::Less => CompareOp::Greater,
            CompareOp::LessEqual => CompareOp::GreaterEqual,
            CompareOp::Greater => CompareOp::Less,
            CompareOp::GreaterEqual => CompareOp::LessEqual,
            same => same,
        }
    }
}

/// Whether an order, `None` for values such as NaN that have none, satisfies an operator.
#[inline]
pub fn satisfies(op: CompareOp, order: Option<Ordering>) -> bool {
    match op {
        CompareOp::Equal => order == Some(Ordering::Equal),
        CompareOp::NotEqual => order != Some(Ordering::Equal),
        CompareOp::Less => order == Some(Ordering::Less),
        CompareOp::LessEqual => matches!(order, Some(Ordering::Less | Ordering::Equal)),
        CompareOp::Greater => order == Some(Ordering::Greater),
        CompareOp::GreaterEqual => matches!(order, Some(Ordering::Greater | Ordering::Equal)),
    }
}

/// The order of two numbers after promotion; `None` if one is NaN or is not a number.
pub fn numeric_order(a: &Atomic<'_>, b: &Atomic<'_>) -> Option<Ordering> {
    match (a, b) {
        (Atomic::Integer(a), Atomic::Integer(b)) => Some(a.cmp(b)),
        _ if !a.is_numeric() || !b.is_numeric() => None,
        (Atomic::Double(_), _) | (_, Atomic::Double(_)) => a.to_number().partial_cmp(&b.to_number()),
        (Atomic::Float(_), _) | (_, Atomic::Float(_)) => to_float(a).partial_cmp(&to_float(b)),
        _ => Some(match a.as_decimal().zip(b.as_decimal()) {
            Some((a, b)) => a.cmp(&b),
            None => BigNumber::of(a).order(&BigNumber::of(b)),
        }),
    }
}

fn incomparable(a: &Atomic<'_>, b: &Atomic<'_>) -> Failure {
    Failure::dynamic("XPTY0004", format!("{} can not be compared with {}", a.type_name(), b.type_name()))
}

/// The order of two values; `None` for types that have none in common.
fn common_order(a: &Atomic<'_>, b: &Atomic<'_>) -> Option<Option<Ordering>> {
    Some(Some(match (a, b) {
        (Atomic::Untyped(a) | Atomic::String(a), Atomic::Untyped(b) | Atomic::String(b)) => a.as_str().cmp(b.as_str()),
        (Atomic::Boolean(a), Atomic::Boolean(b)) => a.cmp(b),
        (Atomic::Date(a), Atomic::Date(b))
        | (Atomic::Time(a), Atomic::Time(b))
        | (Atomic::DateTime(a), Atomic::DateTime(b)) => a.instant().cmp(&b.instant()),
        (Atomic::DayTimeDuration(a), Atomic::DayTimeDuration(b)) => a.nanoseconds().cmp(&b.nanoseconds()),
        (Atomic::YearMonthDuration(a), Atomic::YearMonthDuration(b)) => a.months().cmp(&b.months()),
        _ => return (a.is_numeric() && b.is_numeric()).then(|| numeric_order(a, b)),
    }))
}

/// The order of two values as `order by`, `min`, `max` and value comparisons see it: untyped text is a string.
///
/// # Errors
/// `XPTY0004` for types that do not compare.
pub fn order(a: &Atomic<'_>, b: &Atomic<'_>) -> Outcome<Option<Ordering>> {
    common_order(a, b).ok_or_else(|| incomparable(a, b))
}

/// A general comparison of two values: untyped text becomes what it is compared with, strings among themselves.
///
/// # Errors
/// `FORG0001` for untyped text that is not of the other's type, `XPTY0004` for types that do not compare.
pub fn general(op: CompareOp, a: &Atomic<'_>, b: &Atomic<'_>) -> Outcome<bool> {
    match (a, b) {
        (Atomic::Untyped(_), other) | (other, Atomic::Untyped(_)) if other.is_numeric() => {
            Ok(satisfies(op, a.to_double()?.partial_cmp(&b.to_double()?)))
        }
        (Atomic::Untyped(_), _) if b.as_text().is_none() => value(op, &cast(a, b.atomic_type())?, b),
        (_, Atomic::Untyped(_)) if a.as_text().is_none() => value(op, a, &cast(b, a.atomic_type())?),
        _ => value(op, a, b),
    }
}

/// A value comparison of two values: untyped text is a string.
///
/// # Errors
/// `XPTY0004` for types that do not compare.
pub fn value(op: CompareOp, a: &Atomic<'_>, b: &Atomic<'_>) -> Outcome<bool> {
    match (common_order(a, b), a.as_duration().zip(b.as_duration())) {
        (Some(order), _) => Ok(satisfies(op, order)),
        // Durations of any types are equal or not.
        (None, Some((a, b))) if matches!(op, CompareOp::Equal | CompareOp::NotEqual) => {
            Ok((a == b) == (op == CompareOp::Equal))
        }
        _ => Err(incomparable(a, b)),
    }
}

/// Whether `a eq b`; values of types that do not compare differ.
pub fn is_equal(a: &Atomic<'_>, b: &Atomic<'_>) -> bool {
    match a.as_duration().zip(b.as_duration()) {
        Some((a, b)) => a == b,
        None => common_order(a, b) == Some(Some(Ordering::Equal)),
    }
}

/// Whether two values are one for `distinct-values` and `deep-equal`: equal, or both NaN.
pub fn is_same(a: &Atomic<'_>, b: &Atomic<'_>) -> bool {
    is_equal(a, b) || (a.is_nan() && b.is_nan())
}

/// A hash that the [same](is_same) values share. With floats about, numbers may be the same that differ as doubles.
pub(crate) fn hash(value: &Atomic<'_>, has_floats: bool) -> u64 {
    let state = FixedState::default();
    match value {
        Atomic::Untyped(text) | Atomic::String(text) => state.hash_one(text.as_str()),
        Atomic::Date(moment) | Atomic::Time(moment) | Atomic::DateTime(moment) => state.hash_one(moment.instant()),
        Atomic::Duration(value) | Atomic::DayTimeDuration(value) | Atomic::YearMonthDuration(value) => {
            state.hash_one(value)
        }
        _ if value.is_nan() => 0,
        // Adding zero turns negative zero into zero.
        _ if has_floats => state.hash_one((to_float(value) + 0.0).to_bits()),
        _ => state.hash_one((value.to_number() + 0.0).to_bits()),
    }
}

/// A hash that lists of the [same](is_same) values share; `has_floats` says whether any of the lists has an `xs:float`.
pub fn hash_of_all(values: &[Option<Atomic<'_>>], has_floats: bool) -> u64 {
    let hashes = values.iter().map(|value| value.as_ref().map(|value| hash(value, has_floats)));
    hashes.fold(0, |all, next| FixedState::default().hash_one((all, next)))
}
