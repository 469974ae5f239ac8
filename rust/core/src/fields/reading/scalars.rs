//! Reading one string, number or time: which text of a node is cast, and which nodes then count as read.

use super::{Reading, Stop, start_of};
use crate::fields::cast::Reason;
use crate::fields::columns::Column;
use crate::fields::expressions::Selected;
use crate::fields::siblings::child_elements;
use crate::fields::survey::{self, Survey};
use crate::fields::{Content, FieldError, Kind, Misreading, Notation, Scalar, nodes, spelling, usual};
use sardonyx_document::{Document, NodeId, NodeKind, Serializer};
use std::borrow::Cow;

/// Why a value is not stored.
pub(super) enum Unstored {
    /// It is nil or blank.
    Null,
    /// It does not fit the field.
    Refused(Reason),
    Stopped(Stop),
}

impl From<Stop> for Unstored {
    fn from(stop: Stop) -> Unstored {
        Unstored::Stopped(stop)
    }
}

pub(super) fn refused<T>(reason: &'static str) -> Result<T, Unstored> {
    Err(Unstored::Refused(reason.into()))
}

impl<'d> Reading<'d> {
    /// The shortcut for a node that has a single text in its usual form. Returns whether it has stored the value.
    #[inline(always)]
    pub(super) fn usual_scalar(
        &mut self,
        field: usize,
        scalar: Scalar,
        node: NodeId,
        column: &mut Column,
        row: usize,
    ) -> bool {
        let Some(value) = nodes::only_text(self.document, node) else { return false };
        let mut text = self.document.value_bytes(value);
        let Some(bytes_left) = self.bytes_left.checked_sub(text.len() as u64) else { return false };
        if matches!(scalar, Scalar::String) {
            if is_padded(text) {
                let may_be_nil = value > node + 1 && text[0].is_ascii_whitespace();
                if may_be_nil {
                    return false;
                }
                if self.trims(field, node) {
                    text = text.trim_ascii();
                }
            }
            column.set_text(row, text);
        } else {
            let Some(number) = usual::cast(scalar, text) else { return false };
            column.set_number(row, number.into());
        }
        self.bytes_left = bytes_left;
        self.scratch.read.mark(value);
        if !matches!(scalar, Scalar::Integer(_)) {
            self.check_spellings(field, text);
        }
        true
    }

    /// Whether a field trims the string of this node.
    #[inline(never)]
    fn trims(&mut self, field: usize, node: NodeId) -> bool {
        let document = self.document;
        matches!(&self.fields.fields[field].kind, Kind::Scalar(_, notation) if notation.cleaning.trims)
            && self.preserved_space.get_or_insert_with(|| nodes::preserved_space(document)).get(node as usize)
                != Some(&true)
    }

    /// Reports a stored text if it is the first of its field with some spelling.
    #[inline(always)]
    pub(super) fn check_spellings(&mut self, field: usize, text: &[u8]) {
        let found = spelling::find(self.scratch.wanted_spellings[field], text, &self.fields.fields[field].kind);
        if found != 0 {
            self.report_spellings(field, found, text);
        }
    }

    #[cold]
    fn report_spellings(&mut self, field: usize, found: u8, text: &[u8]) {
        self.scratch.wanted_spellings[field] &= !found;
        for name in spelling::names(found) {
            let value = Some(start_of(&String::from_utf8_lossy(text.trim_ascii())));
            self.errors.push(FieldError { row: self.row, field, value, kind: "detail", message: name.to_owned() });
        }
    }

    /// Stores an item of the field with this number.
    pub(super) fn scalar(
        &mut self,
        number: usize,
        (scalar, notation): (Scalar, &Notation),
        item: &Selected,
        column: &mut Column,
        row: usize,
    ) -> Result<(), Unstored> {
        let text = match (item.node(), item) {
            (Some(node), _) if !notation.content.is_text() => {
                column.set_number(row, self.presence_or_position(notation.content, node).into());
                return Ok(());
            }
            (Some(node), _) => self.text_of(number, scalar, notation.content, node)?,
            (_, Selected::NotANumber) => refused("was computed from a value that is missing or is no number")?,
            _ if notation.content == Content::Xml => refused("is a computed value, but the type xml needs nodes")?,
            _ => item.text(self.document).into(),
        };
        if notation.cleaning.means_null(&text)
            && let Some(node) = item.node()
        {
            self.mark_content(node, notation.content);
            return Err(Unstored::Null);
        }
        self.take_bytes(text.len())?;
        if self.fields.survey == Some(Survey::Exact) && (notation.is_tentative || scalar != Scalar::String) {
            let shape = if notation.is_tentative { survey::tentative_shape } else { survey::shape };
            self.report_feature(number, (0, shape(&text)));
        }
        if scalar == Scalar::String {
            let trims = is_padded(text.as_bytes()) && item.node().is_some_and(|node| self.trims(number, node));
            column.set_text(row, if trims { text.trim_ascii() } else { &text }.as_bytes());
        } else {
            let cast = match item {
                Selected::Typed(_) => scalar.cast(&text, &notation.for_computed()),
                _ => scalar.cast(&text, notation),
            };
            column.set_number(row, cast.map_err(Unstored::Refused)?.ok_or(Unstored::Null)?);
            if self.scratch.wanted_spellings[number] & spelling::NANOSECONDS != 0 && spelling::has_nanoseconds(&text) {
                self.report_spellings(number, spelling::NANOSECONDS, text.as_bytes());
            }
        }
        self.check_spellings(number, text.as_bytes());
        let Some(node) = item.node() else { return Ok(()) };
        let loses_zeros = scalar.is_number() && usual::has_leading_zero(text.trim_ascii_start().as_bytes());
        match (self.fields.rescued, loses_zeros) {
            (Some(_), false) if scalar.changes_meaning(text.trim_ascii(), notation) => {
                for_each_source(self.document, node, notation.content, |id| {
                    self.changed_values += usize::from(nodes::is_value(self.document, id));
                });
            }
            (Some(_), false) => self.mark_content(node, notation.content),
            (None, true) => _ = self.misreadings.insert((number, Misreading::LeadingZeros)),
            _ => {}
        }
        Ok(())
    }

    fn presence_or_position(&mut self, content: Content, node: NodeId) -> u32 {
        self.mark_element(node);
        if content == Content::Presence {
            return 1;
        }
        self.scratch.placed.push(node);
        self.scratch.siblings.position(self.document, node)
    }

    /// Marks the nodes that the content of a node is made of. XML and the whole text also keep the order of elements.
    fn mark_content(&mut self, node: NodeId, content: Content) {
        let document = self.document;
        for_each_source(document, node, content, |id| self.scratch.read.mark(id));
        if matches!(content, Content::Xml | Content::All) {
            self.scratch.placed.extend(node + 1..=document.node(node).last);
        }
        self.has_unusual_content |= content == Content::Xml || child_elements(document, node).next().is_some();
    }

    fn text_of(
        &mut self,
        number: usize,
        scalar: Scalar,
        content: Content,
        node: NodeId,
    ) -> Result<Cow<'d, str>, Unstored> {
        let document = self.document;
        let size = u64::from(document.node(node).last - node);
        if content == Content::Xml {
            self.charge(size + document.scope_count(node) as u64)?;
            let mut serializer = Serializer::default();
            serializer.limit(self.bytes_left);
            serializer.copy(document, node);
            return Ok(serializer.into_text().into());
        }
        if nodes::is_null(document, node) {
            return Err(Unstored::Null);
        }
        if size > 0 && nodes::only_text(document, node).is_none() {
            if content == Content::Own {
                self.charge(nodes::own_nodes(document, node).count() as u64)?;
                return nodes::own_text(document, node).ok_or(Unstored::Null);
            }
            if content == Content::Single {
                self.check_single_text(number, scalar, node)?;
            }
        }
        // The nodes inside will be marked as read.
        self.charge(self.fields.rescued.map_or(0, |_| size))?;
        Ok(document.string_value(node).into())
    }

    /// Checks that the string-value of an element is one value, rather than the texts of its children.
    fn check_single_text(&mut self, number: usize, scalar: Scalar, node: NodeId) -> Result<(), Unstored> {
        let (document, is_rescuing) = (self.document, self.fields.rescued.is_some());
        if nodes::is_json_container(document, node) {
            return refused(
                "is the text of a JSON object or array; select one of its members, or make the field a struct",
            );
        }
        if scalar == Scalar::String && !is_rescuing {
            if nodes::looks_like_record(document, node) {
                self.misreadings.insert((number, Misreading::JoinedTexts));
            }
            return Ok(());
        }
        let (spread, visits) = nodes::spread(document, node);
        self.charge(visits)?;
        match spread {
            nodes::Spread::Own => Ok(()),
            nodes::Spread::Nested if !is_rescuing => Ok(()),
            _ => refused("is the text of several elements; select one of them, or make the field a struct"),
        }
    }

    /// Leaves an item that does not fit its field to the rescued column. Returns whether that column will show it.
    #[cold]
    pub(super) fn rescue_misfit(&mut self, number: usize, item: &Selected) -> Result<bool, Stop> {
        let (Kind::Scalar(_, notation), Some(node), Some(_)) =
            (&self.fields.fields[number].kind, item.node(), self.fields.rescued)
        else {
            return Ok(false);
        };
        let (document, before) = (self.document, self.scratch.misfits.len());
        self.charge((document.node(node).last - node).into())?;
        for_each_source(document, node, notation.content, |id| {
            self.scratch.misfits.extend(nodes::is_value(document, id).then_some(id))
        });
        let added = self.scratch.misfits.len() - before;
        self.take_bytes(added * size_of::<NodeId>()).map(|()| added > 0)
    }
}

/// Whether a text may begin or end with white space.
#[inline(always)]
fn is_padded(text: &[u8]) -> bool {
    text.first().zip(text.last()).is_some_and(|(first, last)| *first.min(last) <= b' ')
}

/// Visits a node, and the nodes inside it that this content is made of.
fn for_each_source(document: &Document, node: NodeId, content: Content, mut visit: impl FnMut(NodeId)) {
    let inside = node + 1..=document.node(node).last;
    let is_text = |id: &NodeId| document.node(*id).kind == NodeKind::Text;
    visit(node);
    match content {
        Content::Xml => inside.for_each(visit),
        Content::Own => document.children(node).filter(is_text).for_each(visit),
        Content::Single | Content::All => inside.filter(is_text).for_each(visit),
        Content::Presence | Content::Position | Content::PositionOrNull => {}
    }
}
