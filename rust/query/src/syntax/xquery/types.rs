//! Sequence types and the operators that take them (XPath 3.1 §2.5.4, §3.14).

use super::ast::{Expr, NodeTest, TypeOp};
use super::error::XQueryErrorKind;
use super::parser::{Dialect, Parsed, Parser, XS_URI};
use crate::ir::cells::Axis;
use crate::library::{Atomic, AtomicType, Failure, ItemType, Occurrence, SequenceType, cast};

/// The operators, those that bind most tightly first; each occurs at most once behind an operand.
const OPERATORS: [(&str, &str, TypeOp); 4] = [
    ("cast", "as", TypeOp::Cast),
    ("castable", "as", TypeOp::Castable),
    ("treat", "as", TypeOp::Treat),
    ("instance", "of", TypeOp::InstanceOf),
];

/// Atomic types of XML Schema that are not in the subset.
const OTHER_TYPES: &str = "\
    ENTITIES ENTITY ID IDREF IDREFS NCName NMTOKEN NMTOKENS NOTATION Name QName anyURI base64Binary dateTimeStamp error \
    gDay gMonth gMonthDay gYear gYearMonth hexBinary language normalizedString numeric token";

/// Whether a local name in the namespace `xs` is that of a type outside the subset.
pub(super) fn is_other_type(local: &str) -> bool {
    OTHER_TYPES.split(' ').any(|other| other == local)
}

impl Parser<'_> {
    /// An operand that began at `start`, with the operators on types that follow it.
    pub(super) fn typed(&mut self, mut operand: Expr, start: usize) -> Parsed<Expr> {
        self.skip();
        if !matches!(self.byte(0), b'c' | b't' | b'i') {
            return Ok(operand);
        }
        for (first, second, op) in OPERATORS {
            if !self.keyword(first) {
                continue;
            }
            self.expect_keyword(second)?;
            self.skip();
            let wanted = match op {
                TypeOp::Cast | TypeOp::Castable => self.single_type()?,
                TypeOp::Treat | TypeOp::InstanceOf => self.sequence_type()?,
            };
            self.node()?;
            self.deepen(1)?;
            operand = self.type_operation(op, operand, wanted, start)?;
        }
        Ok(operand)
    }

    /// The operation; in a filter, a cast of a constant that fails is refused, since it would never match.
    pub(super) fn type_operation(&self, op: TypeOp, operand: Expr, wanted: SequenceType, start: usize) -> Parsed<Expr> {
        let made = Expr::Typed(op, Box::new(operand), wanted);
        if self.dialect == Dialect::XPath3
            && let Some(Err(Failure::Dynamic(error))) = constant(&made)
        {
            let message = format!("this cast always fails: {} ({})", error.message, error.code);
            return Err(self.error_at(XQueryErrorKind::Type, message, start));
        }
        Ok(made)
    }

    /// What may be cast to: an atomic type, perhaps with `?`.
    fn single_type(&mut self) -> Parsed<SequenceType> {
        let start = self.at;
        let item = self.named_type()?;
        match item {
            ItemType::Atomic(_) => {}
            ItemType::Numeric => return Err(self.unsupported("casts to xs:numeric", start)),
            _ => return Err(self.error_at(XQueryErrorKind::Type, "nothing can be cast to xs:anyAtomicType", start)),
        }
        Ok(SequenceType { item, occurrence: if self.take("?") { Occurrence::Optional } else { Occurrence::One } })
    }

    fn sequence_type(&mut self) -> Parsed<SequenceType> {
        let start = self.at;
        let item = self.item_type()?;
        if matches!(item, ItemType::Atomic(kind) if kind.bounds().is_some()) {
            return Err(self.unsupported("derived integer types in instance of and treat as", start));
        }
        let occurrence = match item {
            ItemType::Empty => Occurrence::One,
            _ if self.take("?") => Occurrence::Optional,
            _ if self.take("*") => Occurrence::Any,
            _ if self.take("+") => Occurrence::Several,
            _ => Occurrence::One,
        };
        Ok(SequenceType { item, occurrence })
    }

    fn item_type(&mut self) -> Parsed<ItemType> {
        self.skip();
        let start = self.at;
        if self.take("(") {
            let item = self.nested(Self::item_type)?;
            if item == ItemType::Empty {
                return Err(self.error_at(XQueryErrorKind::Syntax, "empty-sequence() is no item type", start));
            }
            self.expect(")")?;
            return Ok(item);
        }
        let word = self.peek_name();
        self.at += word.len();
        if word.is_empty() || !self.take("(") {
            self.at = start;
            return self.named_type();
        }
        match word {
            "item" | "empty-sequence" => {
                self.expect(")")?;
                return Ok(if word == "item" { ItemType::Item } else { ItemType::Empty });
            }
            "function" | "map" | "array" => return Err(self.unsupported(&format!("the type {word}()"), start)),
            _ => self.at = start,
        }
        Ok(match self.node_test(Axis::Child)? {
            NodeTest::Node => ItemType::Node,
            NodeTest::Document => ItemType::Document,
            NodeTest::Element(None) => ItemType::Element,
            NodeTest::Attribute(None) => ItemType::Attribute,
            NodeTest::Text => ItemType::Text,
            NodeTest::Comment => ItemType::Comment,
            NodeTest::ProcessingInstruction(None) => ItemType::ProcessingInstruction,
            _ => return Err(self.unsupported(&format!("{word}() with a name as a type"), start)),
        })
    }

    fn named_type(&mut self) -> Parsed<ItemType> {
        let start = self.at;
        let name = self.expanded_name("a type", true)?;
        if self.is_scout {
            return Ok(ItemType::Atomic(AtomicType::String));
        }
        let local = if *name.uri == *XS_URI { &*name.local } else { "" };
        match local {
            "anyAtomicType" => Ok(ItemType::AnyAtomic),
            "numeric" => Ok(ItemType::Numeric),
            _ if is_other_type(local) => Err(self.unsupported(&format!("the type xs:{local}"), start)),
            _ => AtomicType::named(local).map(ItemType::Atomic).ok_or_else(|| {
                let message = format!("there is no atomic type {}", &self.text[start..self.at]);
                self.error_at(XQueryErrorKind::Type, message, start)
            }),
        }
    }
}

/// The value of a literal, or of casts of one.
fn constant(expr: &Expr) -> Option<Result<Atomic<'_>, Failure>> {
    Some(Ok(match expr {
        Expr::Literal(literal) => literal.value()?,
        Expr::Typed(TypeOp::Cast, operand, SequenceType { item: ItemType::Atomic(wanted), .. }) => {
            return Some(constant(operand)?.and_then(|value| cast(&value, *wanted)));
        }
        _ => return None,
    }))
}
