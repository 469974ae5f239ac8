//! The message factory: what constructors make, and its XML text.
//!
//! Content is a list of events, so that a constructed element inside another is its events and a copied node is one
//! event; nothing is copied before the text is written.

use super::error::TransformError;
use super::recording::{is_placeholder, replay};
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use sardonyx_document::{Document, NodeId, NodeKind, Serializer, XML_URI};
use sardonyx_query::library::{Atomic, AttributeName, DynamicError, ElementName, Event, Fragment, Item, Text};
use std::hash::BuildHasher;
use std::rc::Rc;

/// Attributes that are compared one by one.
const FEW: usize = 16;
/// Finding the prefix of an attribute takes time for each namespace of its element.
const MOST_COMPUTED_NAMESPACES: usize = 256;

/// An element under construction.
#[derive(Debug)]
struct Open<'a> {
    attributes: Vec<AttributeName<'a>>,
    /// The places of the attributes by their local parts and URIs, once there are many.
    places: HashTable<usize>,
    /// How many attributes have a computed namespace.
    computed_namespaces: usize,
    /// Whether anything but attributes was added.
    has_content: bool,
}

impl Open<'_> {
    fn has_attribute(&mut self, local: &str, uri: &str, document: &Document) -> bool {
        let name_at = |place: &usize| {
            let (_, local, uri) = self.attributes[*place].parts(document);
            (local, uri)
        };
        // Most elements have a handful of attributes; the others do not make it quadratic.
        if self.attributes.len() < FEW {
            return (0..self.attributes.len()).any(|place| name_at(&place) == (local, uri));
        }
        let state = FixedState::default();
        let hash_at = |place: &usize| state.hash_one(name_at(place));
        for place in self.places.len()..self.attributes.len() {
            self.places.insert_unique(hash_at(&place), place, hash_at);
        }
        self.places.find(state.hash_one((local, uri)), |place| name_at(place) == (local, uri)).is_some()
    }
}

/// Collects content by the rules of XQuery 1.0 §3.7.1.3.
#[derive(Debug)]
pub struct Builder<'a> {
    document: &'a Document,
    events: Vec<Event<'a>>,
    open: Vec<Open<'a>>,
    /// Whether the last item of the current enclosed expression was an atomic value.
    after_atomic: bool,
    /// How many items were added, those without text included.
    items: usize,
}

impl<'a> Builder<'a> {
    /// An empty sequence of content.
    pub fn new(document: &'a Document) -> Builder<'a> {
        Builder { document, events: Vec::new(), open: Vec::new(), after_atomic: false, items: 0 }
    }

    /// What was collected.
    pub fn into_events(self) -> Vec<Event<'a>> {
        self.events
    }

    /// How many events were collected.
    pub fn event_count(&self) -> usize {
        self.events.len()
    }

    /// How many items were added, be they nothing but an empty text.
    pub fn item_count(&self) -> usize {
        self.items
    }

    /// Begins or ends an enclosed expression: atomic values on both sides are not joined by a space.
    pub fn boundary(&mut self) {
        self.after_atomic = false;
    }

    fn content(&mut self, event: Event<'a>) {
        self.items += 1;
        if let Some(open) = self.open.last_mut() {
            open.has_content = true;
        }
        self.events.push(event);
    }

    /// Opens an element.
    pub fn start(&mut self, name: ElementName<'a>, namespaces: &'a [(Box<str>, Box<str>)]) {
        self.boundary();
        self.content(Event::Start(name, namespaces));
        self.open.push(Open {
            attributes: Vec::new(),
            places: HashTable::new(),
            computed_namespaces: 0,
            has_content: false,
        });
    }

    /// Closes the innermost element.
    pub fn end(&mut self) {
        self.open.pop();
        self.events.push(Event::End);
        self.boundary();
    }

    /// Adds an attribute.
    ///
    /// # Errors
    /// `XQTY0024` after other content, `XQDY0025` for a second one of the same name.
    pub fn attribute(&mut self, name: AttributeName<'a>, value: Text<'a>) -> Result<(), DynamicError> {
        self.boundary();
        let document = self.document;
        let (_, local, uri) = name.parts(document);
        // A constructed xml:id is a name without white space around it.
        let is_padded = |text: &str| text.starts_with(' ') || text.ends_with(' ') || text.contains("  ");
        let value = match name {
            AttributeName::Constructed(_) | AttributeName::Computed(_)
                if local == "id" && uri == XML_URI && is_padded(value.as_str()) =>
            {
                value.as_str().split_ascii_whitespace().collect::<Vec<_>>().join(" ").into()
            }
            _ => value,
        };
        if let Some(open) = self.open.last_mut() {
            if open.has_content {
                let message = format!("the attribute {local} comes after other content of its element");
                return Err(DynamicError::new("XQTY0024", message));
            }
            if open.has_attribute(local, uri, document) {
                return Err(DynamicError::new("XQDY0025", format!("two attributes are named {local}")));
            }
            let is_new = |other: &AttributeName<'a>| other.parts(document).2 != uri;
            if matches!(name, AttributeName::Computed(_))
                && !uri.is_empty()
                && open.attributes.last().is_none_or(is_new)
            {
                open.computed_namespaces += 1;
                if open.computed_namespaces > MOST_COMPUTED_NAMESPACES {
                    let message = format!(
                        "the computed attributes of one element change their namespace more than \
                         {MOST_COMPUTED_NAMESPACES} times: make elements of them"
                    );
                    return Err(DynamicError::new("XPDY0130", message));
                }
            }
            open.attributes.push(name.clone());
        }
        self.items += 1;
        self.events.push(Event::Attribute(name, value));
        Ok(())
    }

    /// Adds literal or computed text.
    pub fn text(&mut self, text: Text<'a>) {
        self.boundary();
        self.items += 1;
        if !text.as_str().is_empty() {
            self.content(Event::Text(text));
        }
    }

    /// Adds a comment.
    pub fn comment(&mut self, text: &'a str) {
        self.boundary();
        self.content(Event::Comment(text));
    }

    /// Adds a processing instruction.
    pub fn processing_instruction(&mut self, target: &'a str, data: &'a str) {
        self.boundary();
        self.content(Event::ProcessingInstruction(target, data));
    }

    /// Adds an atomic value: neighbours are joined by one space.
    pub fn atomic(&mut self, value: &Atomic<'a>) {
        let text = value.to_text();
        self.items += 1;
        if self.after_atomic {
            self.content(Event::Text(Text::Borrowed(" ")));
        }
        if !text.as_str().is_empty() {
            self.content(Event::Text(text));
        }
        self.after_atomic = true;
    }

    /// Adds a copy of a node of the document.
    ///
    /// # Errors
    /// Those of [`Self::attribute`], for attributes.
    pub fn node(&mut self, node: NodeId) -> Result<(), DynamicError> {
        self.boundary();
        match self.document.node(node).kind {
            NodeKind::Attribute => {
                let value = Text::Borrowed(self.document.string_value(node));
                self.attribute(AttributeName::Source(node), value)?;
            }
            NodeKind::Root => {
                for child in self.document.children(node) {
                    self.content(Event::Copy(child));
                }
            }
            _ => self.content(Event::Copy(node)),
        }
        Ok(())
    }

    /// Adds an item.
    ///
    /// # Errors
    /// Those of [`Self::attribute`], for attributes.
    pub fn item(&mut self, item: &Item<'a>) -> Result<(), DynamicError> {
        match item {
            Item::Atomic(value) => self.atomic(value),
            Item::Node(node) => self.node(*node)?,
            Item::Constructed(fragment) => {
                self.boundary();
                self.items += 1;
                match fragment.events() {
                    [Event::Attribute(name, value)] => self.attribute(name.clone(), value.clone())?,
                    events => {
                        if let Some(open) = self.open.last_mut() {
                            open.has_content |= !events.is_empty();
                        }
                        self.events.extend_from_slice(events);
                    }
                }
            }
        }
        Ok(())
    }
}

/// The XML text of a sequence of content, of up to so many bytes.
///
/// # Errors
/// `SENR0001` for an attribute that belongs to no element; more text than that.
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
        check_output(serializer, output_limit)?;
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
            Event::Comment(text) => serializer.comment(text),
            Event::ProcessingInstruction(target, data) => serializer.processing_instruction(target, data),
        }
    }
    check_output(serializer, output_limit)
}

/// Refuses results that are too long.
///
/// # Errors
/// If more than the limit was written.
pub fn check_output(serializer: &Serializer<'_>, limit: u64) -> Result<(), TransformError> {
    if serializer.byte_count() as u64 > limit { Err(TransformError::OutputLimit { limit }) } else { Ok(()) }
}

/// A constructed node as an item.
pub fn constructed(events: Vec<Event<'_>>) -> Item<'_> {
    Item::Constructed(Rc::new(Fragment::new(events)))
}
