//! Atomic types and sequence types (XPath 3.1 §2.5).

use super::value::Item;
use sardonyx_document::{Document, NodeKind};
use std::fmt;

macro_rules! atomic_types {
    ($($item:ident = $name:literal,)*) => {
        /// The atomic types. Their numbers are stored in indexes.
        ///
        /// No value has one of the types that are derived from `xs:integer`: a cast to one checks the range, and gives
        /// an `xs:integer`. Only `instance of` and `treat as` could tell the difference, and they refuse these types.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum AtomicType { $(#[doc = concat!("`xs:", $name, "`")] $item),* }

        impl AtomicType {
            /// All of them, by number.
            pub const ALL: &[AtomicType] = &[$(AtomicType::$item),*];

            /// Its name with the prefix `xs`.
            pub fn qualified_name(self) -> &'static str {
                match self { $(AtomicType::$item => concat!("xs:", $name)),* }
            }
        }
    };
}

atomic_types! {
    Untyped = "untypedAtomic",
    String = "string",
    Boolean = "boolean",
    Decimal = "decimal",
    Integer = "integer",
    Double = "double",
    Float = "float",
    Date = "date",
    Time = "time",
    DateTime = "dateTime",
    Duration = "duration",
    DayTimeDuration = "dayTimeDuration",
    YearMonthDuration = "yearMonthDuration",
    Long = "long",
    Int = "int",
    Short = "short",
    Byte = "byte",
    UnsignedLong = "unsignedLong",
    UnsignedInt = "unsignedInt",
    UnsignedShort = "unsignedShort",
    UnsignedByte = "unsignedByte",
    NonNegativeInteger = "nonNegativeInteger",
    PositiveInteger = "positiveInteger",
    NonPositiveInteger = "nonPositiveInteger",
    NegativeInteger = "negativeInteger",
}

impl AtomicType {
    /// Its local name.
    pub fn name(self) -> &'static str {
        &self.qualified_name()["xs:".len()..]
    }

    /// The type of a local name.
    pub fn named(name: &str) -> Option<AtomicType> {
        AtomicType::ALL.iter().copied().find(|known| known.name() == name)
    }

    /// The type of a number.
    ///
    /// # Panics
    /// If no type has it.
    #[inline]
    pub fn from_u8(number: u8) -> AtomicType {
        AtomicType::ALL[usize::from(number)]
    }

    /// Whether its values are numbers.
    #[inline]
    pub fn is_numeric(self) -> bool {
        matches!(self, AtomicType::Decimal | AtomicType::Integer | AtomicType::Double | AtomicType::Float)
            || self.bounds().is_some()
    }

    /// The least and the greatest value of a type that is derived from `xs:integer`; the extremes of `i128` stand for
    /// no bound.
    #[inline]
    pub fn bounds(self) -> Option<(i128, i128)> {
        Some(match self {
            AtomicType::Long => (i64::MIN.into(), i64::MAX.into()),
            AtomicType::Int => (i32::MIN.into(), i32::MAX.into()),
            AtomicType::Short => (i16::MIN.into(), i16::MAX.into()),
            AtomicType::Byte => (i8::MIN.into(), i8::MAX.into()),
            AtomicType::UnsignedLong => (0, u64::MAX.into()),
            AtomicType::UnsignedInt => (0, u32::MAX.into()),
            AtomicType::UnsignedShort => (0, u16::MAX.into()),
            AtomicType::UnsignedByte => (0, u8::MAX.into()),
            AtomicType::NonNegativeInteger => (0, i128::MAX),
            AtomicType::PositiveInteger => (1, i128::MAX),
            AtomicType::NonPositiveInteger => (i128::MIN, 0),
            AtomicType::NegativeInteger => (i128::MIN, -1),
            _ => return None,
        })
    }

    /// Whether it is `other` or derived from it.
    pub fn is_subtype_of(self, other: AtomicType) -> bool {
        use AtomicType::{DayTimeDuration, Decimal, Duration, Integer, YearMonthDuration};
        self == other || matches!((self, other), (Integer, Decimal) | (DayTimeDuration | YearMonthDuration, Duration))
    }
}

/// What the items of a sequence type are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ItemType {
    /// `item()`
    Item,
    /// `node()`
    Node,
    /// `document-node()`
    Document,
    /// `element()`
    Element,
    /// `attribute()`
    Attribute,
    /// `text()`
    Text,
    /// `comment()`
    Comment,
    /// `processing-instruction()`
    ProcessingInstruction,
    /// `xs:anyAtomicType`
    AnyAtomic,
    /// `xs:numeric`
    Numeric,
    /// An atomic type.
    Atomic(AtomicType),
    /// `empty-sequence()`, whatever the occurrence.
    Empty,
}

/// The item types but the atomic ones, by number.
const GENERAL_TYPES: [(ItemType, &str); 11] = [
    (ItemType::Item, "item()"),
    (ItemType::Node, "node()"),
    (ItemType::Document, "document-node()"),
    (ItemType::Element, "element()"),
    (ItemType::Attribute, "attribute()"),
    (ItemType::Text, "text()"),
    (ItemType::Comment, "comment()"),
    (ItemType::ProcessingInstruction, "processing-instruction()"),
    (ItemType::AnyAtomic, "xs:anyAtomicType"),
    (ItemType::Numeric, "xs:numeric"),
    (ItemType::Empty, "empty-sequence()"),
];
/// The number of the first atomic type among item types.
const FIRST_ATOMIC: u8 = 16;

impl ItemType {
    fn number(self) -> u8 {
        match self {
            ItemType::Atomic(atomic) => FIRST_ATOMIC + atomic as u8,
            _ => GENERAL_TYPES.iter().take_while(|(known, _)| *known != self).count() as u8,
        }
    }

    fn admits(self, item: &Item<'_>, document: &Document) -> bool {
        let kind = match item {
            Item::Node(node) => document.node(*node).kind,
            Item::Constructed(fragment) => fragment.kind(document),
            Item::Atomic(value) => {
                return match self {
                    ItemType::Item | ItemType::AnyAtomic => true,
                    ItemType::Numeric => value.is_numeric(),
                    ItemType::Atomic(wanted) => value.atomic_type().is_subtype_of(wanted),
                    _ => false,
                };
            }
        };
        matches!(
            (self, kind),
            (ItemType::Item | ItemType::Node, _)
                | (ItemType::Document, NodeKind::Root)
                | (ItemType::Element, NodeKind::Element)
                | (ItemType::Attribute, NodeKind::Attribute)
                | (ItemType::Text, NodeKind::Text)
                | (ItemType::Comment, NodeKind::Comment)
                | (ItemType::ProcessingInstruction, NodeKind::ProcessingInstruction)
        )
    }
}

/// How many items a sequence type admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Occurrence {
    /// Exactly one.
    One,
    /// `?`
    Optional,
    /// `*`
    Any,
    /// `+`
    Several,
}

/// A sequence type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SequenceType {
    /// What the items are.
    pub item: ItemType,
    /// How many there are.
    pub occurrence: Occurrence,
}

impl SequenceType {
    /// Its number, which is stored in indexes.
    pub fn to_u8(self) -> u8 {
        self.item.number() << 2 | self.occurrence as u8
    }

    /// The type of a number.
    ///
    /// # Panics
    /// If no type has it.
    pub fn from_u8(number: u8) -> SequenceType {
        let item = match (number >> 2).checked_sub(FIRST_ATOMIC) {
            Some(atomic) => ItemType::Atomic(AtomicType::from_u8(atomic)),
            None => GENERAL_TYPES[usize::from(number >> 2)].0,
        };
        let occurrences = [Occurrence::One, Occurrence::Optional, Occurrence::Any, Occurrence::Several];
        SequenceType { item, occurrence: occurrences[usize::from(number & 3)] }
    }
}

impl fmt::Display for SequenceType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.item {
            ItemType::Atomic(atomic) => atomic.qualified_name(),
            general => GENERAL_TYPES[usize::from(general.number())].1,
        })?;
        if self.item == ItemType::Empty { Ok(()) } else { f.write_str(["", "?", "*", "+"][self.occurrence as usize]) }
    }
}

/// `instance of`. The caller is charged for the items.
pub fn is_instance(value: &[Item<'_>], wanted: SequenceType, document: &Document) -> bool {
    let is_counted = match wanted.occurrence {
        _ if wanted.item == ItemType::Empty => value.is_empty(),
        Occurrence::One => value.len() == 1,
        Occurrence::Optional => value.len() <= 1,
        Occurrence::Any => true,
        Occurrence::Several => !value.is_empty(),
    };
    is_counted && value.iter().all(|item| wanted.item.admits(item, document))
}
