//! Builds constructed content and serialises it: the message factory of Diao and Franklin (section 2.1).
//!
//! Content is a flat list of events. A nested element is a range of that list, and a copy of a document's node is a
//! single event, so no subtree is copied before [`write()`] produces the XML text.
//! Templates of only elements, text and copied children bypass this module (`execute/direct.rs`).

pub(crate) mod recording;

use crate::error::TransformError;
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use recording::{is_placeholder, replay};
use sardonyx_document::{Document, NodeId, NodeKind, Serializer, XML_URI};
use sardonyx_query::library::{Atomic, AttributeName, DynamicError, ElementName, Event, Fragment, Item, Text};
use std::hash::BuildHasher;
use std::rc::Rc;

/// With fewer attributes, duplicates are found by a scan.
const MIN_HASHED_ATTRIBUTES: usize = 16;
/// Limited because finding the prefix of an attribute takes time for each namespace of its element.
const MAX_COMPUTED_NAMESPACES: usize = 256;

/// The state that is needed to validate the attributes of an element that has not ended yet.
#[derive(Debug)]
struct OpenElement<'a> {
    attributes: Vec<AttributeName<'a>>,
    /// Positions in `attributes`, hashed by local name and URI. Filled only once there are many attributes.
    attribute_index: HashTable<usize>,
    /// How often a computed attribute had another namespace than the attribute before it.
    computed_namespaces: usize,
    /// Whether a child was added, after which attributes are an error.
    has_content: bool,
}

impl OpenElement<'_> {
    fn has_attribute(&mut self, local: &str, uri: &str, document: &Document) -> bool {
        let name_at = |index: &usize| {
            let (_, local, uri) = self.attributes[*index].parts(document);
            (local, uri)
        };
        // A scan is fastest for the usual few attributes. The hash table avoids quadratic time for many.
        if self.attributes.len() < MIN_HASHED_ATTRIBUTES {
            return (0..self.attributes.len()).any(|index| name_at(&index) == (local, uri));
        }
        let hasher = FixedState::default();
        let hash_at = |index: &usize| hasher.hash_one(name_at(index));
        for index in self.attribute_index.len()..self.attributes.len() {
            self.attribute_index.insert_unique(hash_at(&index), index, hash_at);
        }
        self.attribute_index.find(hasher.hash_one((local, uri)), |index| name_at(index) == (local, uri)).is_some()
    }
}

/// Collects the content of one result as events, by the rules of XQuery 1.0, section 3.7.1.3.
///
/// The builder separates adjacent atomic values with a space, drops empty text, and rejects late or duplicate
/// attributes. Callers must balance `start` and `end`, and call `boundary` around each enclosed expression.
#[derive(Debug)]
pub struct ContentBuilder<'a> {
    document: &'a Document,
    events: Vec<Event<'a>>,
    open_elements: Vec<OpenElement<'a>>,
    /// Whether the last item of the current enclosed expression was an atomic value.
    after_atomic: bool,
    item_count: usize,
}

impl<'a> ContentBuilder<'a> {
    pub fn new(document: &'a Document) -> ContentBuilder<'a> {
        ContentBuilder { document, events: Vec::new(), open_elements: Vec::new(), after_atomic: false, item_count: 0 }
    }

    pub fn into_events(self) -> Vec<Event<'a>> {
        self.events
    }

    pub(crate) fn event_count(&self) -> usize {
        self.events.len()
    }

    /// A counter that grows with every added item, even an empty string. Callers use it to detect an empty sequence.
    pub(crate) fn item_count(&self) -> usize {
        self.item_count
    }

    /// Marks the start or end of an enclosed expression. No space separates atomic values across a boundary.
    pub(crate) fn boundary(&mut self) {
        self.after_atomic = false;
    }

    fn push_content(&mut self, event: Event<'a>) {
        self.item_count += 1;
        if let Some(element) = self.open_elements.last_mut() {
            element.has_content = true;
        }
        self.events.push(event);
    }

    /// Opens an element.
    pub(crate) fn start(&mut self, name: ElementName<'a>, namespaces: &'a [(Box<str>, Box<str>)]) {
        self.boundary();
        self.push_content(Event::Start(name, namespaces));
        self.open_elements.push(OpenElement {
            attributes: Vec::new(),
            attribute_index: HashTable::new(),
            computed_namespaces: 0,
            has_content: false,
        });
    }

    /// Closes the innermost element.
    pub(crate) fn end(&mut self) {
        self.open_elements.pop();
        self.events.push(Event::End);
        self.boundary();
    }

    /// Adds an attribute to the innermost element.
    ///
    /// # Errors
    /// `XQTY0024` after other content, `XQDY0025` for a duplicate name, and `XPDY0130` for too many namespaces.
    pub(crate) fn attribute(&mut self, name: AttributeName<'a>, value: Text<'a>) -> Result<(), DynamicError> {
        self.boundary();
        let document = self.document;
        let (_, local, uri) = name.parts(document);
        // The white space of a constructed `xml:id` is normalised.
        let is_padded = |text: &str| text.starts_with(' ') || text.ends_with(' ') || text.contains("  ");
        let value = match name {
            AttributeName::Constructed(_) | AttributeName::Computed(_)
                if local == "id" && uri == XML_URI && is_padded(value.as_str()) =>
            {
                value.as_str().split_ascii_whitespace().collect::<Vec<_>>().join(" ").into()
            }
            _ => value,
        };
        if let Some(element) = self.open_elements.last_mut() {
            if element.has_content {
                let message = format!("the attribute {local} comes after other content of its element");
                return Err(DynamicError::new("XQTY0024", message));
            }
            if element.has_attribute(local, uri, document) {
                return Err(DynamicError::new("XQDY0025", format!("two attributes are named {local}")));
            }
            let is_new = |other: &AttributeName<'a>| other.parts(document).2 != uri;
            if matches!(name, AttributeName::Computed(_))
                && !uri.is_empty()
                && element.attributes.last().is_none_or(is_new)
            {
                element.computed_namespaces += 1;
                if element.computed_namespaces > MAX_COMPUTED_NAMESPACES {
                    let message = format!(
                        "the computed attributes of one element change their namespace more than \
                         {MAX_COMPUTED_NAMESPACES} times: make elements of them"
                    );
                    return Err(DynamicError::new("XPDY0130", message));
                }
            }
            element.attributes.push(name.clone());
        }
        self.item_count += 1;
        self.events.push(Event::Attribute(name, value));
        Ok(())
    }

    pub(crate) fn text(&mut self, text: Text<'a>) {
        self.boundary();
        self.item_count += 1;
        if !text.as_str().is_empty() {
            self.push_content(Event::Text(text));
        }
    }

    pub(crate) fn comment(&mut self, text: &'a str) {
        self.boundary();
        self.push_content(Event::Comment(text));
    }

    pub(crate) fn processing_instruction(&mut self, target: &'a str, data: &'a str) {
        self.boundary();
        self.push_content(Event::ProcessingInstruction(target, data));
    }

    pub(crate) fn atomic(&mut self, value: &Atomic<'a>) {
        let text = value.to_text();
        self.item_count += 1;
        if self.after_atomic {
            self.push_content(Event::Text(Text::Borrowed(" ")));
        }
        if !text.as_str().is_empty() {
            self.push_content(Event::Text(text));
        }
        self.after_atomic = true;
    }

    /// Adds a copy of a node, or of its children if it is the document node. An attribute can fail as in
    /// [`Self::attribute`].
    pub(crate) fn node(&mut self, node: NodeId) -> Result<(), DynamicError> {
        self.boundary();
        match self.document.node(node).kind {
            NodeKind::Attribute => {
                let value = Text::Borrowed(self.document.string_value(node));
                self.attribute(AttributeName::Source(node), value)?;
            }
            NodeKind::Root => {
                for child in self.document.children(node) {
                    self.push_content(Event::Copy(child));
                }
            }
            _ => self.push_content(Event::Copy(node)),
        }
        Ok(())
    }

    /// Adds an item of any kind. An attribute can fail as in [`Self::attribute`].
    pub(crate) fn item(&mut self, item: &Item<'a>) -> Result<(), DynamicError> {
        match item {
            Item::Atomic(value) => self.atomic(value),
            Item::Node(node) => self.node(*node)?,
            Item::Constructed(fragment) => {
                self.boundary();
                self.item_count += 1;
                match fragment.events() {
                    [Event::Attribute(name, value)] => self.attribute(name.clone(), value.clone())?,
                    // A document without children adds no content, so attributes may still follow.
                    [Event::PartialCopy(copy)] if copy.nodes().eq([0]) => {}
                    events => {
                        if let Some(element) = self.open_elements.last_mut() {
                            element.has_content |= !events.is_empty();
                        }
                        self.events.extend_from_slice(events);
                    }
                }
            }
        }
        Ok(())
    }
}

/// Serialises content as XML, replacing each placeholder with its recording.
///
/// # Errors
/// `SENR0001` for an attribute outside any element, `FODC0006` for a malformed recording, or more than `output_limit`
/// bytes of output.
pub fn write<'a>(
    document: &'a Document,
    events: &'a [Event<'a>],
    output_limit: u64,
    serializer: &mut Serializer<'a>,
) -> Result<(), TransformError> {
    let mut depth = 0usize;
    serializer.limit(output_limit);
    let mut events = events.iter();
    while let Some(event) = events.next() {
        check_output_limit(serializer, output_limit)?;
        match event {
            Event::Start(name, _) if is_placeholder(&name.0) => {
                let replayed = match (events.next(), events.next()) {
                    (Some(Event::Attribute(_, value)), Some(Event::End)) => {
                        replay(value.as_str(), output_limit, serializer)
                    }
                    _ => None,
                };
                let message = "the content that another site has constructed cannot be read";
                replayed.ok_or_else(|| TransformError::dynamic("FODC0006", message.to_owned()))?;
            }
            Event::Start(name, namespaces) => {
                let name = &name.0;
                let declared = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri));
                serializer.start_with(&name.prefix, &name.local, &name.uri, declared);
                depth += 1;
            }
            Event::End => {
                serializer.end();
                depth -= 1;
            }
            Event::Attribute(name, value) => {
                let (prefix, local, uri) = name.parts(document);
                if depth == 0 {
                    let message = format!("the attribute {local} belongs to no element of the result");
                    return Err(TransformError::dynamic("SENR0001", message));
                }
                serializer.attribute(prefix, local, uri, value.as_str());
            }
            Event::Text(text) => serializer.text(text.as_str()),
            Event::Copy(node) => serializer.copy(document, *node),
            Event::PartialCopy(copy) => serializer.copy_nodes(document, copy.nodes()),
            Event::Comment(text) => serializer.comment(text),
            Event::ProcessingInstruction(target, data) => serializer.processing_instruction(target, data),
        }
    }
    check_output_limit(serializer, output_limit)
}

pub(crate) fn check_output_limit(serializer: &Serializer<'_>, limit: u64) -> Result<(), TransformError> {
    if serializer.byte_count() as u64 > limit { Err(TransformError::OutputLimit { limit }) } else { Ok(()) }
}

pub(crate) fn constructed_item(events: Vec<Event<'_>>) -> Item<'_> {
    Item::Constructed(Rc::new(Fragment::new(events)))
}
