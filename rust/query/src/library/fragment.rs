//! Constructed nodes.

use super::name::ExactName;
use super::value::Text;
use sardonyx_document::{Document, NodeId, NodeKind};
use std::ops::Deref;
use std::rc::Rc;

/// One piece of constructed content.
#[derive(Clone, Debug)]
pub enum Event<'a> {
    /// An element begins: its name and the namespaces it declares.
    Start(ElementName<'a>, &'a [(Box<str>, Box<str>)]),
    /// An attribute of the element that has just begun.
    Attribute(AttributeName<'a>, Text<'a>),
    /// The innermost element ends.
    End,
    /// Text.
    Text(Text<'a>),
    /// A copy of a node of the document: an element, a text, a comment or a processing instruction.
    Copy(NodeId),
    /// A comment.
    Comment(&'a str),
    /// A processing instruction: target and data.
    ProcessingInstruction(&'a str, &'a str),
}

/// Where the name of an element comes from.
#[derive(Clone, Debug)]
pub enum ElementName<'a> {
    /// The query.
    Constant(&'a ExactName),
    /// The value of an expression.
    Computed(Rc<ExactName>),
}

impl Deref for ElementName<'_> {
    type Target = ExactName;

    #[inline]
    fn deref(&self) -> &ExactName {
        match self {
            ElementName::Constant(name) => name,
            ElementName::Computed(name) => name,
        }
    }
}

/// Where the name of an attribute comes from.
#[derive(Clone, Debug)]
pub enum AttributeName<'a> {
    /// A constructor.
    Constructed(&'a ExactName),
    /// The value of an expression.
    Computed(Rc<ExactName>),
    /// A copied attribute of the document.
    Source(NodeId),
}

impl AttributeName<'_> {
    /// Prefix, local part and URI.
    #[inline]
    pub fn parts<'n>(&'n self, document: &'n Document) -> (&'n str, &'n str, &'n str) {
        let ExactName(name) = match self {
            AttributeName::Constructed(name) => *name,
            AttributeName::Computed(name) => &**name,
            AttributeName::Source(node) => {
                let name = document.name(*node);
                return (&name.prefix, &name.local, &name.uri);
            }
        };
        (&name.prefix, &name.local, &name.uri)
    }
}

/// A constructed node on its own.
#[derive(Debug)]
pub struct Fragment<'a> {
    events: Vec<Event<'a>>,
}

impl<'a> Fragment<'a> {
    /// A node made of these events.
    pub fn new(events: Vec<Event<'a>>) -> Fragment<'a> {
        Fragment { events }
    }

    /// What it is made of.
    #[inline]
    pub fn events(&self) -> &[Event<'a>] {
        &self.events
    }

    /// What kind of node it is.
    pub fn kind(&self, document: &Document) -> NodeKind {
        match self.events.first() {
            Some(Event::Start(..) | Event::End) => NodeKind::Element,
            Some(Event::Attribute(..)) => NodeKind::Attribute,
            Some(Event::Comment(_)) => NodeKind::Comment,
            Some(Event::ProcessingInstruction(..)) => NodeKind::ProcessingInstruction,
            Some(Event::Copy(node)) => document.node(*node).kind,
            Some(Event::Text(_)) | None => NodeKind::Text,
        }
    }

    /// Its string-value.
    pub fn text(&self, document: &Document) -> String {
        let mut text = String::new();
        match &self.events[..] {
            [Event::Attribute(_, value)] => text.push_str(value.as_str()),
            [Event::Comment(value) | Event::ProcessingInstruction(_, value)] => text.push_str(value),
            events => {
                for event in events {
                    match event {
                        Event::Text(value) => text.push_str(value.as_str()),
                        Event::Copy(node) if is_text_holder(document, *node) => {
                            text.push_str(document.string_value(*node));
                        }
                        _ => {}
                    }
                }
            }
        }
        text
    }

    /// Whether its typed value is a string rather than untyped.
    pub fn is_string_valued(&self) -> bool {
        matches!(self.events[..], [Event::Comment(_) | Event::ProcessingInstruction(..)])
    }
}

fn is_text_holder(document: &Document, node: NodeId) -> bool {
    matches!(document.node(node).kind, NodeKind::Element | NodeKind::Text)
}
