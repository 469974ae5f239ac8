//! Constructed nodes.

use super::name::ExactName;
use super::value::Text;
use sardonyx_document::{Document, NodeId, NodeKind};
use std::ops::{Deref, Range};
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
    /// A copy of an element or of the document node, without some of the nodes inside it.
    PartialCopy(PartialCopy),
    /// A comment.
    Comment(&'a str),
    /// A processing instruction: target and data.
    ProcessingInstruction(&'a str, &'a str),
}

/// The nodes of a subtree that remain after some smaller subtrees have been removed.
#[derive(Clone, Debug)]
pub struct PartialCopy {
    /// The ids of the remaining nodes, in document order. No range is empty, and there is at least one.
    ranges: Rc<[Range<NodeId>]>,
}

impl PartialCopy {
    /// `removed` lists descendants and attributes below `root`, in document order. It may have duplicates.
    pub(super) fn new(document: &Document, root: NodeId, removed: &[NodeId]) -> PartialCopy {
        let mut ranges = Vec::new();
        let mut next_kept = root;
        for &node in removed {
            if node > next_kept {
                ranges.push(next_kept..node);
            }
            next_kept = next_kept.max(document.node(node).last + 1);
        }
        let end = document.node(root).last + 1;
        if next_kept < end {
            ranges.push(next_kept..end);
        }
        PartialCopy { ranges: ranges.into() }
    }

    /// The element or document node that is copied.
    pub fn root(&self) -> NodeId {
        self.ranges[0].start
    }

    /// The remaining nodes in document order, starting with the root.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.ranges.iter().flat_map(Range::clone)
    }

    /// The number of remaining nodes.
    pub(super) fn node_count(&self) -> u64 {
        self.ranges.iter().map(|range| u64::from(range.end - range.start)).sum()
    }

    /// The values of the remaining text nodes.
    pub(super) fn texts<'d>(&self, document: &'d Document) -> impl Iterator<Item = &'d str> {
        let text_nodes = self.nodes().filter(move |node| document.node(*node).kind == NodeKind::Text);
        text_nodes.map(move |node| document.string_value(node))
    }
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
            Some(Event::PartialCopy(copy)) => document.node(copy.root()).kind,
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
                        Event::PartialCopy(copy) => text.extend(copy.texts(document)),
                        _ => {}
                    }
                }
            }
        }
        text
    }

    /// The number of nodes in its partial copies, all of which [`Self::text`] visits.
    pub(super) fn partially_copied_nodes(&self) -> u64 {
        let count = |event: &Event<'_>| if let Event::PartialCopy(copy) = event { copy.node_count() } else { 0 };
        self.events.iter().map(count).sum()
    }

    /// Whether its typed value is a string rather than untyped.
    pub fn is_string_valued(&self) -> bool {
        matches!(self.events[..], [Event::Comment(_) | Event::ProcessingInstruction(..)])
    }
}

fn is_text_holder(document: &Document, node: NodeId) -> bool {
    matches!(document.node(node).kind, NodeKind::Element | NodeKind::Text)
}
