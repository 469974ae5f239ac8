//! Items, atomic values and sequences over one untyped document.

use super::big::BigNumber;
use super::duration::Duration;
use super::failure::{Failure, Meter, Outcome, not_castable};
use super::fragment::Fragment;
use super::moment::Moment;
use super::number::{decimal_to_double, double_text, float_text, parse_double};
use super::types::AtomicType;
use rust_decimal::Decimal;
use sardonyx_document::{Document, NodeId, NodeKind};
use smallvec::SmallVec;
use std::ops::{Deref, Range};
use std::rc::Rc;

/// What functions need besides their arguments.
#[derive(Debug)]
pub struct Environment<'a, 'm> {
    /// The document of all [`Item::Node`]s.
    pub document: &'a Document,
    /// Counts the work.
    pub meter: &'m mut Meter,
    /// The current time in microseconds since 1970-01-01T00:00:00Z.
    pub now: i64,
}

/// An item of a sequence. Documents have no schema, so what a node's text is worth is decided where it is used.
#[derive(Clone, Debug)]
pub enum Item<'a> {
    /// A node of the document.
    Node(NodeId),
    /// A constructed node.
    Constructed(Rc<Fragment<'a>>),
    /// An atomic value.
    Atomic(Atomic<'a>),
}

/// A sequence.
pub type Sequence<'a> = SmallVec<Item<'a>, 1>;

/// A sequence of one atomic value.
#[inline]
pub fn single(value: Atomic<'_>) -> Sequence<'_> {
    SmallVec::from([Item::Atomic(value)])
}

/// Text of a value: of the document, of the query, or computed.
#[derive(Clone, Debug)]
pub enum Text<'a> {
    /// Somebody else's.
    Borrowed(&'a str),
    /// Computed.
    Shared(Rc<str>),
}

impl<'a> Text<'a> {
    /// The text.
    #[inline]
    pub fn as_str(&self) -> &str {
        match self {
            Text::Borrowed(text) => text,
            Text::Shared(text) => text,
        }
    }

    /// A range of its bytes, copied only if it is a proper part of computed text.
    #[inline]
    pub fn slice(&self, range: Range<usize>) -> Text<'a> {
        match self {
            Text::Borrowed(text) => Text::Borrowed(&text[range]),
            Text::Shared(_) if range.is_empty() => Text::Borrowed(""),
            Text::Shared(text) if range.len() == text.len() => self.clone(),
            Text::Shared(text) => Text::Shared(text[range].into()),
        }
    }
}

impl Deref for Text<'_> {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl From<String> for Text<'_> {
    fn from(text: String) -> Self {
        Text::Shared(text.into())
    }
}

impl<'a> From<&'a str> for Text<'a> {
    #[inline]
    fn from(text: &'a str) -> Self {
        Text::Borrowed(text)
    }
}

/// An atomic value.
#[derive(Clone, Debug)]
pub enum Atomic<'a> {
    /// `xs:untypedAtomic`: the text of a node.
    Untyped(Text<'a>),
    /// `xs:string`
    String(Text<'a>),
    /// `xs:integer`, of at most 64 bits.
    Integer(i64),
    /// `xs:integer`, of more than 64 bits.
    BigInteger(Rc<BigNumber>),
    /// `xs:decimal`, of at most 96 bits and 28 fraction digits.
    Decimal(Decimal),
    /// `xs:decimal`, any other.
    BigDecimal(Rc<BigNumber>),
    /// `xs:double`
    Double(f64),
    /// `xs:float`
    Float(f32),
    /// `xs:boolean`
    Boolean(bool),
    /// `xs:date`, as its first instant.
    Date(Moment),
    /// `xs:time`, as an instant of 1970-01-01.
    Time(Moment),
    /// `xs:dateTime`
    DateTime(Moment),
    /// `xs:duration`
    Duration(Duration),
    /// `xs:dayTimeDuration`: it has no months.
    DayTimeDuration(Duration),
    /// `xs:yearMonthDuration`: it has only months.
    YearMonthDuration(Duration),
}

impl<'a> Atomic<'a> {
    /// Its type.
    #[inline]
    pub fn atomic_type(&self) -> AtomicType {
        match self {
            Atomic::Untyped(_) => AtomicType::Untyped,
            Atomic::String(_) => AtomicType::String,
            Atomic::Integer(_) | Atomic::BigInteger(_) => AtomicType::Integer,
            Atomic::Decimal(_) | Atomic::BigDecimal(_) => AtomicType::Decimal,
            Atomic::Double(_) => AtomicType::Double,
            Atomic::Float(_) => AtomicType::Float,
            Atomic::Boolean(_) => AtomicType::Boolean,
            Atomic::Date(_) => AtomicType::Date,
            Atomic::Time(_) => AtomicType::Time,
            Atomic::DateTime(_) => AtomicType::DateTime,
            Atomic::Duration(_) => AtomicType::Duration,
            Atomic::DayTimeDuration(_) => AtomicType::DayTimeDuration,
            Atomic::YearMonthDuration(_) => AtomicType::YearMonthDuration,
        }
    }

    /// The name of its type with the prefix `xs`, for messages.
    pub fn type_name(&self) -> &'static str {
        self.atomic_type().qualified_name()
    }

    /// Whether it is a number.
    #[inline]
    pub fn is_numeric(&self) -> bool {
        matches!(
            self,
            Atomic::Integer(_)
                | Atomic::BigInteger(_)
                | Atomic::Decimal(_)
                | Atomic::BigDecimal(_)
                | Atomic::Double(_)
                | Atomic::Float(_)
        )
    }

    /// The length of a text, or that of a text which costs as much to read as a big number does to work with.
    #[inline]
    pub fn read_bytes(&self) -> usize {
        match self {
            Atomic::Untyped(text) | Atomic::String(text) => text.len(),
            Atomic::BigInteger(value) | Atomic::BigDecimal(value) => 16 * value.cost() as usize,
            _ => 0,
        }
    }

    /// The value of an integer or a decimal that needs no more than a machine decimal.
    #[inline]
    pub(super) fn as_decimal(&self) -> Option<Decimal> {
        match self {
            Atomic::Integer(value) => Some((*value).into()),
            Atomic::Decimal(value) => Some(*value),
            _ => None,
        }
    }

    /// The value of an integer, or the nearest one of 64 bits: beyond those, positions and counts make no difference.
    pub fn as_position(&self) -> Option<i64> {
        match self {
            Atomic::Integer(value) => Some(*value),
            Atomic::BigInteger(value) => Some(if value.is_negative() { i64::MIN } else { i64::MAX }),
            _ => None,
        }
    }

    /// Whether it is the NaN of `xs:double` or `xs:float`.
    #[inline]
    pub fn is_nan(&self) -> bool {
        matches!(self, Atomic::Double(value) if value.is_nan())
            || matches!(self, Atomic::Float(value) if value.is_nan())
    }

    /// The text, if it is text.
    #[inline]
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Atomic::Untyped(text) | Atomic::String(text) => Some(text.as_str()),
            _ => None,
        }
    }

    /// The duration, if it is of one of the three duration types.
    pub fn as_duration(&self) -> Option<Duration> {
        match self {
            Atomic::Duration(value) | Atomic::DayTimeDuration(value) | Atomic::YearMonthDuration(value) => Some(*value),
            _ => None,
        }
    }

    /// The value cast to `xs:string` (Functions and Operators 3.1, §19.1.2).
    pub fn to_text(&self) -> Text<'a> {
        match self {
            Atomic::Untyped(text) | Atomic::String(text) => text.clone(),
            Atomic::Integer(value) => Text::Shared(itoa::Buffer::new().format(*value).into()),
            Atomic::Decimal(value) => value.normalize().to_string().into(),
            Atomic::BigInteger(value) | Atomic::BigDecimal(value) => value.to_string().into(),
            Atomic::Double(value) => double_text(*value).into(),
            Atomic::Float(value) => float_text(*value).into(),
            Atomic::Boolean(value) => Text::Borrowed(if *value { "true" } else { "false" }),
            Atomic::Date(value) | Atomic::Time(value) | Atomic::DateTime(value) => {
                value.text(self.atomic_type()).into()
            }
            Atomic::YearMonthDuration(Duration::ZERO) => Text::Borrowed("P0M"),
            Atomic::Duration(value) | Atomic::DayTimeDuration(value) | Atomic::YearMonthDuration(value) => {
                value.text().into()
            }
        }
    }

    /// The value as an `xs:double`: numbers promoted, untyped text cast.
    ///
    /// # Errors
    /// `FORG0001` for untyped text that is no number, `XPTY0004` for other types.
    #[inline]
    pub fn to_double(&self) -> Outcome<f64> {
        match self {
            Atomic::Untyped(text) => parse_double(text).ok_or_else(|| not_castable(text, "xs:double")),
            Atomic::Integer(value) => Ok(*value as f64),
            Atomic::Decimal(value) => Ok(decimal_to_double(*value)),
            Atomic::BigInteger(value) | Atomic::BigDecimal(value) => Ok(value.to_double()),
            Atomic::Double(value) => Ok(*value),
            Atomic::Float(value) => Ok(f64::from(*value)),
            other => Err(Failure::dynamic("XPTY0004", format!("a number is needed, not {}", other.type_name()))),
        }
    }

    /// What `fn:number` makes of it: NaN for what is no number.
    #[inline]
    pub fn to_number(&self) -> f64 {
        match self {
            Atomic::Untyped(text) | Atomic::String(text) => parse_double(text).unwrap_or(f64::NAN),
            Atomic::Boolean(value) => f64::from(u8::from(*value)),
            value => value.to_double().unwrap_or(f64::NAN),
        }
    }

    /// Its effective boolean value.
    ///
    /// # Errors
    /// `FORG0006` for dates, times and durations.
    #[inline]
    pub fn truth(&self) -> Outcome<bool> {
        Ok(match self {
            Atomic::Boolean(value) => *value,
            Atomic::Untyped(text) | Atomic::String(text) => !text.is_empty(),
            Atomic::Integer(value) => *value != 0,
            Atomic::Decimal(value) => !value.is_zero(),
            Atomic::BigInteger(_) | Atomic::BigDecimal(_) => true,
            Atomic::Double(value) => *value != 0.0 && !value.is_nan(),
            Atomic::Float(value) => *value != 0.0 && !value.is_nan(),
            _ => {
                return Err(Failure::dynamic("FORG0006", format!("an {} is neither true nor false", self.type_name())));
            }
        })
    }
}

/// The typed value of an item; without a schema text is untyped.
///
/// # Errors
/// More cost than the limit, for a constructed node or a big number.
#[inline]
pub fn atomize<'a>(item: &Item<'a>, environment: &mut Environment<'a, '_>) -> Outcome<Atomic<'a>> {
    let document = environment.document;
    Ok(match item {
        Item::Atomic(value @ (Atomic::BigInteger(number) | Atomic::BigDecimal(number))) => {
            environment.meter.charge(number.cost())?;
            value.clone()
        }
        Item::Atomic(value) => value.clone(),
        Item::Node(node) => {
            let text = Text::Borrowed(document.string_value(*node));
            match document.node(*node).kind {
                NodeKind::Comment | NodeKind::ProcessingInstruction => Atomic::String(text),
                _ => Atomic::Untyped(text),
            }
        }
        Item::Constructed(fragment) => {
            environment.meter.charge(fragment.partially_copied_nodes())?;
            let text = fragment.text(document);
            environment.meter.charge_text(text.len() + fragment.events().len())?;
            if fragment.is_string_valued() { Atomic::String(text.into()) } else { Atomic::Untyped(text.into()) }
        }
    })
}

/// The effective boolean value of a sequence (XPath 3.1 §2.4.3).
///
/// # Errors
/// `FORG0006` for several atomic values, and for a date, a time or a duration.
#[inline]
pub fn effective_boolean(value: &[Item<'_>]) -> Outcome<bool> {
    match value {
        [] => Ok(false),
        [Item::Node(_) | Item::Constructed(_), ..] => Ok(true),
        [Item::Atomic(value)] => value.truth(),
        [Item::Atomic(_), ..] => {
            Err(Failure::dynamic("FORG0006", "a sequence of several atomic values is neither true nor false"))
        }
    }
}
