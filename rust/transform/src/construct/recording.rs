//! A text format for content that one site constructs and another site serialises, used by
//! [restructuring](crate::restructuring).
//!
//! Sending XML would not do, because the XML text of content depends on the namespaces in scope where it is inserted. A
//! *recording* lists the calls of the [`Serializer`] instead, and replaying it gives the right bytes in any place.
//!
//! | token | meaning |
//! |---|---|
//! | `5:hello` | a string of five bytes; a text node unless it is the argument of another token |
//! | `3=` and three strings | defines the next tag: prefix, local name, URI, then prefix and URI of each declaration |
//! | `2(` and `)` | the start and the end of an element with tag 2 |
//! | `2@` and a string | an attribute with tag 2 |
//! | `!` and a string, `?` and two strings | a comment, a processing instruction |

use sardonyx_document::{Document, NodeId, NodeKind, Serializer, own_declarations};
use sardonyx_query::library::Event;
use sardonyx_query::syntax::xquery::ast::{ElementConstructor, ExactName, Expr, Name, NodeName, Part};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

/// The name of placeholder elements. Names in a recording are written unchecked, so a subscription must not be able to
/// construct a placeholder. The URI is therefore random, and remainder queries never leave the process.
static PLACEHOLDER: LazyLock<Name> = LazyLock::new(|| Name {
    prefix: "sdx".into(),
    uri: format!("urn:sardonyx:{:x}", RandomState::new().hash_one(0)).into(),
    local: "recording".into(),
});

/// Returns the constructor of a placeholder: an element that serialisation replaces with the recording in `attribute`.
pub(crate) fn placeholder(attribute: Expr) -> Expr {
    Expr::Element(Box::new(ElementConstructor {
        name: NodeName::Constant(ExactName(PLACEHOLDER.clone())),
        namespaces: vec![(PLACEHOLDER.prefix.clone(), PLACEHOLDER.uri.clone())],
        attributes: Vec::new(),
        content: vec![Part::Expr(attribute)],
    }))
}

pub(super) fn is_placeholder(name: &Name) -> bool {
    !name.uri.is_empty() && *name == *PLACEHOLDER
}

/// Encodes content as a recording. Returns `None` if the recording exceeds `max_bytes`.
pub(crate) fn record<'a>(document: &'a Document, events: &'a [Event<'a>], max_bytes: usize) -> Option<String> {
    let mut recorder = Recorder::default();
    for event in events {
        match event {
            Event::Start(name, namespaces) => {
                let name = &name.0;
                let declared = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri));
                recorder.write_tag('(', [&name.prefix, &name.local, &name.uri], declared);
            }
            Event::End => recorder.text.push(')'),
            Event::Attribute(name, value) => {
                recorder.write_tag('@', name.parts(document).into(), []);
                recorder.write_strings("", &[value.as_str()]);
            }
            Event::Text(text) => recorder.write_strings("", &[text.as_str()]),
            Event::Copy(node) => recorder.copy(document, *node..=document.node(*node).last, max_bytes)?,
            Event::PartialCopy(copy) => recorder.copy(document, copy.nodes(), max_bytes)?,
            Event::Comment(text) => recorder.write_strings("!", &[text]),
            Event::ProcessingInstruction(target, data) => recorder.write_strings("?", &[target, data]),
        }
        if recorder.text.len() > max_bytes {
            return None;
        }
    }
    Some(recorder.text)
}

/// A recording under construction, with the numbers of the tags that it has defined.
#[derive(Default)]
struct Recorder<'a> {
    text: String,
    tags: BTreeMap<Vec<&'a str>, usize>,
}

impl<'a> Recorder<'a> {
    /// Writes a number and a marker. The number 0 is omitted.
    fn token(&mut self, number: usize, marker: char) {
        if number > 0 {
            self.text += &number.to_string();
        }
        self.text.push(marker);
    }

    fn write_strings(&mut self, marker: &str, strings: &[&str]) {
        self.text += marker;
        for string in strings {
            self.token(string.len(), ':');
            self.text += string;
        }
    }

    fn write_tag(&mut self, marker: char, name: [&'a str; 3], declared: impl IntoIterator<Item = (&'a str, &'a str)>) {
        let declared = declared.into_iter().filter(|(prefix, _)| *prefix != "xml");
        let tag: Vec<&str> = name.into_iter().chain(declared.flat_map(<[&str; 2]>::from)).collect();
        let number = self.tags.get(&tag).copied().unwrap_or(self.tags.len());
        if number == self.tags.len() {
            self.token(tag.len(), '=');
            self.write_strings("", &tag);
            self.tags.insert(tag, number);
        }
        self.token(number, marker);
    }

    /// Records the calls that [`Serializer::copy_nodes`] would make.
    fn copy(&mut self, document: &'a Document, nodes: impl Iterator<Item = NodeId>, max_bytes: usize) -> Option<()> {
        let name = |id| {
            let name = document.name(id);
            [&*name.prefix, &*name.local, &*name.uri]
        };
        let mut open_element_ends: Vec<NodeId> = Vec::new();
        for id in nodes {
            while open_element_ends.pop_if(|end| *end < id).is_some() {
                self.text.push(')');
            }
            match document.node(id).kind {
                NodeKind::Root => {}
                NodeKind::Element => {
                    let is_outermost = open_element_ends.is_empty();
                    let declared = if is_outermost { document.namespaces(id) } else { own_declarations(document, id) };
                    self.write_tag('(', name(id), declared);
                    open_element_ends.push(document.node(id).last);
                }
                NodeKind::Attribute => {
                    self.write_tag('@', name(id), []);
                    self.write_strings("", &[document.string_value(id)]);
                }
                NodeKind::Text => self.write_strings("", &[document.string_value(id)]),
                NodeKind::Comment => self.write_strings("!", &[document.string_value(id)]),
                NodeKind::ProcessingInstruction => {
                    self.write_strings("?", &[&document.name(id).local, document.string_value(id)]);
                }
            }
            if self.text.len() > max_bytes {
                return None;
            }
        }
        self.text.extend(open_element_ends.iter().map(|_| ')'));
        Some(())
    }
}

/// Replays a recording, and stops once the serializer exceeds `output_limit`. Returns `None` if the recording is
/// malformed.
pub(super) fn replay<'a>(recording: &'a str, output_limit: u64, out: &mut Serializer<'a>) -> Option<()> {
    let mut reader = TokenReader(recording);
    let mut tags: Vec<Vec<&str>> = Vec::new();
    let (mut depth, mut is_in_tag) = (0usize, false);
    while !reader.0.is_empty() {
        if out.byte_count() as u64 > output_limit {
            return Some(());
        }
        let (number, marker) = reader.token()?;
        match marker {
            "=" => tags.push((0..number).map(|_| reader.string()).collect::<Option<_>>()?),
            "(" => {
                let [prefix, local, uri, ref declared @ ..] = tags.get(number)?[..] else { return None };
                out.start_with(prefix, local, uri, declared.as_chunks::<2>().0.iter().map(|pair| (pair[0], pair[1])));
                depth += 1;
            }
            "@" if is_in_tag => {
                let [prefix, local, uri] = tags.get(number)?[..] else { return None };
                out.attribute(prefix, local, uri, reader.string()?);
            }
            ")" => {
                depth = depth.checked_sub(1)?;
                out.end();
            }
            ":" => out.text(reader.take(number)?),
            "!" => out.comment(reader.string()?),
            "?" => out.processing_instruction(reader.string()?, reader.string()?),
            _ => return None,
        }
        is_in_tag = marker == "(" || is_in_tag && matches!(marker, "=" | "@");
    }
    (depth == 0).then_some(())
}

/// The unread part of a recording.
struct TokenReader<'a>(&'a str);

impl<'a> TokenReader<'a> {
    fn take(&mut self, bytes: usize) -> Option<&'a str> {
        let (taken, rest) = self.0.split_at_checked(bytes)?;
        self.0 = rest;
        Some(taken)
    }

    fn token(&mut self) -> Option<(usize, &'a str)> {
        let digits = self.take(self.0.bytes().take_while(u8::is_ascii_digit).count())?;
        Some((if digits.is_empty() { 0 } else { digits.parse().ok()? }, self.take(1)?))
    }

    fn string(&mut self) -> Option<&'a str> {
        let (bytes, ":") = self.token()? else { return None };
        self.take(bytes)
    }
}
