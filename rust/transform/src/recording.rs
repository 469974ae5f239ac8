//! Constructed content that one site makes and another site writes, for [restructuring](crate::restructuring).
//!
//! The XML text of content depends on the namespaces in scope where it is written. So what travels is a *recording* of the
//! calls of the [`Serializer`], which gives the same bytes as the content itself in any place. Its tokens are:
//!
//! | token | says |
//! |---|---|
//! | `5:hello` | a string of five bytes; by itself a text |
//! | `3=` and so many strings | the next tag: prefix, local name and URI, then prefix and URI of each declaration |
//! | `2(` and `)` | an element with tag 2 begins, and ends |
//! | `2@` and a string | an attribute with tag 2 |
//! | `!` and a string, `?` and two strings | a comment, a processing instruction |

use sardonyx_document::{Document, NodeId, NodeKind, Serializer, own_declarations};
use sardonyx_query::library::Event;
use sardonyx_query::syntax::xquery::ast::{ElementConstructor, ExactName, Expr, Name, NodeName, Part};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

/// The name of placeholders. Names in recordings are written unchecked, so no subscription may construct a placeholder:
/// the URI is random, and remainder queries never leave the process.
static PLACEHOLDER: LazyLock<Name> = LazyLock::new(|| Name {
    prefix: "sdx".into(),
    uri: format!("urn:sardonyx:{:x}", RandomState::new().hash_one(0)).into(),
    local: "recording".into(),
});

/// The constructor of an element in whose place the recording in an attribute of the document is written.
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

/// The recording of content; `None` if it is longer than `most_bytes`.
pub(crate) fn record<'a>(document: &'a Document, events: &'a [Event<'a>], most_bytes: usize) -> Option<String> {
    let mut out = Recorder::default();
    for event in events {
        match event {
            Event::Start(name, namespaces) => {
                let name = &name.0;
                let declared = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri));
                out.tag('(', [&name.prefix, &name.local, &name.uri], declared);
            }
            Event::End => out.text.push(')'),
            Event::Attribute(name, value) => {
                out.tag('@', name.parts(document).into(), []);
                out.strings("", &[value.as_str()]);
            }
            Event::Text(text) => out.strings("", &[text.as_str()]),
            Event::Copy(node) => out.copy(document, *node, most_bytes)?,
            Event::Comment(text) => out.strings("!", &[text]),
            Event::ProcessingInstruction(target, data) => out.strings("?", &[target, data]),
        }
        if out.text.len() > most_bytes {
            return None;
        }
    }
    Some(out.text)
}

#[derive(Default)]
struct Recorder<'a> {
    text: String,
    tags: BTreeMap<Vec<&'a str>, usize>,
}

impl<'a> Recorder<'a> {
    /// A missing number is zero.
    fn token(&mut self, number: usize, sign: char) {
        if number > 0 {
            self.text += &number.to_string();
        }
        self.text.push(sign);
    }

    fn strings(&mut self, sign: &str, strings: &[&str]) {
        self.text += sign;
        for string in strings {
            self.token(string.len(), ':');
            self.text += string;
        }
    }

    fn tag(&mut self, sign: char, name: [&'a str; 3], declared: impl IntoIterator<Item = (&'a str, &'a str)>) {
        let declared = declared.into_iter().filter(|(prefix, _)| *prefix != "xml");
        let tag: Vec<&str> = name.into_iter().chain(declared.flat_map(<[&str; 2]>::from)).collect();
        let number = self.tags.get(&tag).copied().unwrap_or(self.tags.len());
        if number == self.tags.len() {
            self.token(tag.len(), '=');
            self.strings("", &tag);
            self.tags.insert(tag, number);
        }
        self.token(number, sign);
    }

    /// The calls that [`Serializer::copy`] makes.
    fn copy(&mut self, document: &'a Document, node: NodeId, most_bytes: usize) -> Option<()> {
        let name = |id| {
            let name = document.name(id);
            [&*name.prefix, &*name.local, &*name.uri]
        };
        let mut ends = Vec::new();
        for id in node..=document.node(node).last {
            match document.node(id).kind {
                NodeKind::Root => {}
                NodeKind::Element => {
                    let declared = if id == node { document.namespaces(id) } else { own_declarations(document, id) };
                    self.tag('(', name(id), declared);
                    ends.push(document.node(id).last);
                }
                NodeKind::Attribute => {
                    self.tag('@', name(id), []);
                    self.strings("", &[document.string_value(id)]);
                }
                NodeKind::Text => self.strings("", &[document.string_value(id)]),
                NodeKind::Comment => self.strings("!", &[document.string_value(id)]),
                NodeKind::ProcessingInstruction => {
                    self.strings("?", &[&document.name(id).local, document.string_value(id)]);
                }
            }
            while ends.pop_if(|end| *end == id).is_some() {
                self.text.push(')');
            }
            if self.text.len() > most_bytes {
                return None;
            }
        }
        Some(())
    }
}

/// Writes a recording, and stops once the serializer has more than `output_limit` bytes; `None` if it is no recording.
pub(super) fn replay<'a>(recording: &'a str, output_limit: u64, out: &mut Serializer<'a>) -> Option<()> {
    let mut rest = Tokens(recording);
    let mut tags: Vec<Vec<&str>> = Vec::new();
    let (mut depth, mut is_in_tag) = (0usize, false);
    while !rest.0.is_empty() {
        if out.byte_count() as u64 > output_limit {
            return Some(());
        }
        let (number, sign) = rest.token()?;
        match sign {
            "=" => tags.push((0..number).map(|_| rest.string()).collect::<Option<_>>()?),
            "(" => {
                let [prefix, local, uri, ref declared @ ..] = tags.get(number)?[..] else { return None };
                out.start_with(prefix, local, uri, declared.as_chunks::<2>().0.iter().map(|pair| (pair[0], pair[1])));
                depth += 1;
            }
            "@" if is_in_tag => {
                let [prefix, local, uri] = tags.get(number)?[..] else { return None };
                out.attribute(prefix, local, uri, rest.string()?);
            }
            ")" => {
                depth = depth.checked_sub(1)?;
                out.end();
            }
            ":" => out.text(rest.take(number)?),
            "!" => out.comment(rest.string()?),
            "?" => out.processing_instruction(rest.string()?, rest.string()?),
            _ => return None,
        }
        is_in_tag = sign == "(" || is_in_tag && matches!(sign, "=" | "@");
    }
    (depth == 0).then_some(())
}

/// What is left of a recording.
struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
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
