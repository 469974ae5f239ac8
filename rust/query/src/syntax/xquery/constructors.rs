//! Constructors (XQuery 1.0 §3.7).

use super::ast::{ComputedName, ElementConstructor, ExactName, Expr, Name, NodeName, Part};
use super::error::XQueryErrorKind;
use super::literals::line_ends;
use super::parser::{Parsed, Parser};
use super::patterns::text_of;
use crate::ir::alternatives::is_several;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_document::{XML_URI, XMLNS_URI};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Attributes that are compared one by one.
const FEW: usize = 16;

/// Namespace declarations among the attributes of an element: prefix and URI.
type Declared = Vec<(Box<str>, Box<str>)>;

/// An attribute before its prefix is resolved: prefix, local part, place, value.
type RawAttribute<'t> = (&'t str, &'t str, usize, Vec<Part>);

impl<'t> Parser<'t> {
    /// What begins with `<`.
    pub(super) fn direct_constructor(&mut self) -> Parsed<Expr> {
        self.only_in_xquery("constructors", self.at)?;
        if self.rest().starts_with("<!--") {
            return self.direct_comment();
        }
        if self.byte(1) == b'?' {
            return self.direct_instruction();
        }
        let start = self.at;
        self.at += 1;
        if self.peek_name().is_empty() {
            return Err(self.unexpected("the name of an element"));
        }
        let name = self.qname("the name of an element")?;
        let scope = self.namespaces.len();
        let made = self.element(name, start);
        self.namespaces.truncate(scope);
        made
    }

    fn element(&mut self, name: (&'t str, &'t str), start: usize) -> Parsed<Expr> {
        self.node()?;
        let known = self.declarations();
        self.check_scope(self.namespaces.len() + known.len())?;
        let owned = |text: &str| Cow::Owned(text.to_owned());
        self.namespaces.extend(known.iter().map(|(prefix, uri)| (owned(prefix), owned(uri))));
        let mut declared = Declared::new();
        let attributes = self.attributes(&mut declared)?;
        let element_name = self.made_name(name, true, start + 1)?;
        let mut resolved: Vec<(ExactName, Vec<Part>)> = Vec::with_capacity(attributes.len());
        let mut names: HashSet<Name, FixedState> = HashSet::default();
        for (prefix, local, offset, parts) in attributes {
            let attribute = self.made_name((prefix, local), false, offset)?;
            // Most elements have a handful of attributes; the others do not make it quadratic.
            let is_known = if resolved.len() < FEW {
                resolved.iter().any(|(known, _)| known.0 == attribute)
            } else {
                names.extend(resolved.iter().skip(names.len()).map(|(known, _)| known.0.clone()));
                names.contains(&attribute)
            };
            if is_known && !self.is_scout {
                let message = format!("two attributes are named {local}");
                return Err(self.error_at(XQueryErrorKind::Type, message, offset));
            }
            resolved.push((ExactName(attribute), parts));
        }
        let content = if self.rest().starts_with("/>") {
            self.at += 2;
            Vec::new()
        } else if self.byte(0) == b'>' {
            self.at += 1;
            let content = self.content(start)?;
            let offset = self.at;
            let end = self.qname("the name of the element that ends")?;
            if end != name {
                let shown = |(prefix, local): (&str, &str)| {
                    if prefix.is_empty() { local.to_owned() } else { format!("{prefix}:{local}") }
                };
                let message = format!("</{}> where </{}> is expected", shown(end), shown(name));
                return Err(self.error_at(XQueryErrorKind::Syntax, message, offset));
            }
            self.white_space();
            if self.byte(0) != b'>' {
                return Err(self.unexpected("\">\""));
            }
            self.at += 1;
            content
        } else {
            return Err(self.unexpected("an attribute, \">\" or \"/>\""));
        };
        Ok(Expr::Element(Box::new(ElementConstructor {
            name: NodeName::Constant(ExactName(element_name)),
            namespaces: declared,
            attributes: resolved,
            content,
        })))
    }

    /// The namespaces that the attributes which come next declare: they hold for all expressions in these, wherever
    /// they stand. So the attributes are read twice, first for the declarations alone.
    fn declarations(&self) -> Declared {
        let mut declared = Declared::new();
        if self.has_declarations && !self.is_scout {
            let mut scout = self.scout();
            // What is wrong with the attributes is told when they are read for good.
            let _ = scout.attributes(&mut declared);
        }
        declared
    }

    fn white_space(&mut self) -> bool {
        let start = self.at;
        while matches!(self.byte(0), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        self.at > start
    }

    /// The attributes of a start tag; its namespace declarations are added to `declared`.
    fn attributes(&mut self, declared: &mut Declared) -> Parsed<Vec<RawAttribute<'t>>> {
        let mut attributes: Vec<RawAttribute<'t>> = Vec::new();
        loop {
            let spaced = self.white_space();
            if matches!(self.byte(0), b'>' | b'/') {
                return Ok(attributes);
            }
            if !spaced {
                return Err(self.unexpected("white space, \">\" or \"/>\""));
            }
            self.node()?;
            self.check_scope(attributes.len().max(declared.len()))?;
            let offset = self.at;
            let (prefix, local) = self.qname("an attribute, \">\" or \"/>\"")?;
            self.white_space();
            if self.byte(0) != b'=' {
                return Err(self.unexpected("\"=\""));
            }
            self.at += 1;
            self.white_space();
            let parts = self.attribute_value()?;
            let declares = if prefix == "xmlns" {
                Some(local)
            } else if prefix.is_empty() && local == "xmlns" {
                Some("")
            } else {
                None
            };
            let Some(declares) = declares else {
                attributes.push((prefix, local, offset, parts));
                continue;
            };
            let uri: Box<str> = match &parts[..] {
                [] => "".into(),
                [Part::Text(uri)] => uri.clone(),
                _ => {
                    let message = "a namespace declaration must be literal";
                    return Err(self.error_at(XQueryErrorKind::Syntax, message, offset));
                }
            };
            let wrong = match declares {
                "xmlns" => Some("the prefix xmlns can not be declared"),
                "xml" if *uri != *XML_URI => Some("the prefix xml can not be bound to another namespace"),
                other if other != "xml" && *uri == *XML_URI => Some("the XML namespace has the prefix xml alone"),
                _ if *uri == *XMLNS_URI => Some("the namespace of namespace declarations can not be declared"),
                other if !other.is_empty() && uri.is_empty() => Some("a prefix can not be unbound"),
                other if declared.iter().any(|(known, _)| **known == *other) => Some("a prefix is declared twice"),
                _ => None,
            };
            if let Some(message) = wrong {
                return Err(self.error_at(XQueryErrorKind::Syntax, message, offset));
            }
            declared.push((declares.into(), uri));
        }
    }

    fn attribute_value(&mut self) -> Parsed<Vec<Part>> {
        let quote = self.byte(0);
        if !matches!(quote, b'"' | b'\'') {
            return Err(self.unexpected("a quoted value"));
        }
        let start = self.at;
        self.at += 1;
        let mut parts = Vec::new();
        let mut text = String::new();
        loop {
            let rest = self.rest();
            let special =
                |byte: &u8| matches!(byte, b'&' | b'{' | b'}' | b'<' | b'\t' | b'\n' | b'\r') || *byte == quote;
            let Some(stop) = rest.as_bytes().iter().position(special) else {
                return Err(self.error_at(XQueryErrorKind::Syntax, "this value does not end", start));
            };
            text.push_str(&rest[..stop]);
            self.at += stop;
            match (self.byte(0), self.byte(1)) {
                (b'&', _) => text.push(self.reference()?),
                (b'{', b'{') | (b'}', b'}') => {
                    text.push(self.byte(0) as char);
                    self.at += 2;
                }
                (b'{', _) => {
                    if !text.is_empty() {
                        parts.push(Part::Text(std::mem::take(&mut text).into()));
                    }
                    parts.push(Part::Expr(self.enclosed()?));
                }
                (b'}', _) => return Err(self.syntax("a single } in a value; write }}")),
                (b'<', _) => return Err(self.syntax("a < in a value; write &lt;")),
                (b'\r', b'\n') => {
                    text.push(' ');
                    self.at += 2;
                }
                (b'\t' | b'\n' | b'\r', _) => {
                    text.push(' ');
                    self.at += 1;
                }
                (_, next) if next == quote => {
                    text.push(quote as char);
                    self.at += 2;
                }
                _ => {
                    self.at += 1;
                    if !text.is_empty() {
                        parts.push(Part::Text(text.into()));
                    }
                    return Ok(parts);
                }
            }
        }
    }

    /// `{…}`
    fn enclosed(&mut self) -> Parsed<Expr> {
        self.at += 1;
        if self.take("}") {
            return Ok(Expr::Sequence(Vec::new()));
        }
        let expr = self.expression()?;
        self.expect("}")?;
        Ok(expr)
    }

    /// Content up to and with `</`.
    fn content(&mut self, start: usize) -> Parsed<Vec<Part>> {
        let mut parts = Vec::new();
        let mut text = String::new();
        // Whether the text so far is white space as written.
        let mut is_blank = true;
        loop {
            let rest = self.rest();
            let special = |byte: &u8| matches!(byte, b'&' | b'{' | b'}' | b'<' | b'\r');
            let Some(stop) = rest.as_bytes().iter().position(special) else {
                return Err(self.error_at(XQueryErrorKind::Syntax, "this element does not end", start));
            };
            is_blank &= rest[..stop].bytes().all(|byte| matches!(byte, b' ' | b'\t' | b'\n'));
            text.push_str(&rest[..stop]);
            self.at += stop;
            match (self.byte(0), self.byte(1)) {
                (b'&', _) => {
                    text.push(self.reference()?);
                    is_blank = false;
                    continue;
                }
                (b'{', b'{') | (b'}', b'}') => {
                    text.push(self.byte(0) as char);
                    self.at += 2;
                    is_blank = false;
                    continue;
                }
                (b'\r', next) => {
                    text.push('\n');
                    self.at += if next == b'\n' { 2 } else { 1 };
                    continue;
                }
                (b'}', _) => return Err(self.syntax("a single } in content; write }}")),
                _ => {}
            }
            if let Some(inside) = self.rest().strip_prefix("<![CDATA[") {
                let Some(length) = inside.find("]]>") else {
                    return Err(self.syntax("this CDATA section does not end"));
                };
                text.push_str(&line_ends(&inside[..length]));
                self.at += 9 + length + 3;
                is_blank = false;
                continue;
            }
            if !text.is_empty() && (!is_blank || self.preserve_space) {
                parts.push(Part::Text(std::mem::take(&mut text).into()));
            }
            text.clear();
            is_blank = true;
            self.node()?;
            if self.rest().starts_with("</") {
                self.at += 2;
                return Ok(parts);
            }
            parts.push(Part::Expr(if self.byte(0) == b'{' {
                self.enclosed()?
            } else {
                self.nested(Self::direct_constructor)?
            }));
        }
    }

    fn direct_comment(&mut self) -> Parsed<Expr> {
        let inside = &self.rest()[4..];
        let Some(length) = inside.find("--") else { return Err(self.syntax("this comment does not end")) };
        if !inside[length..].starts_with("-->") {
            self.at += 4 + length;
            return Err(self.syntax("-- in a comment"));
        }
        self.at += 4 + length + 3;
        Ok(Expr::Comment((*line_ends(&inside[..length])).into()))
    }

    fn direct_instruction(&mut self) -> Parsed<Expr> {
        let start = self.at;
        self.at += 2;
        let target = self.ncname("the target of a processing instruction")?;
        if target.eq_ignore_ascii_case("xml") {
            let message = "a processing instruction can not have the target xml";
            return Err(self.error_at(XQueryErrorKind::Syntax, message, start));
        }
        let spaced = self.white_space();
        let Some(length) = self.rest().find("?>") else {
            return Err(self.error_at(XQueryErrorKind::Syntax, "this processing instruction does not end", start));
        };
        if !spaced && length > 0 {
            return Err(self.unexpected("white space or \"?>\""));
        }
        let data = line_ends(&self.rest()[..length]);
        self.at += length + 2;
        Ok(Expr::ProcessingInstruction(target.into(), (*data).into()))
    }

    /// The `{…}` that gives a name, up to the `{` of the content.
    fn computed_name(&mut self, is_element: bool) -> Parsed<NodeName> {
        let start = self.at;
        self.expect("{")?;
        let value = self.expression()?;
        self.expect("}")?;
        self.skip();
        if self.byte(0) != b'{' {
            return Err(self.unexpected("\"{\""));
        }
        self.made_name(("", ""), is_element, start)?;
        let in_scope: BTreeMap<&str, &str> = self.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let is_usable =
            |(prefix, uri): &(&str, &str)| !uri.is_empty() && !is_several(uri) && (is_element || !prefix.is_empty());
        let usable = in_scope.into_iter().filter(is_usable);
        let namespaces: Vec<(Box<str>, Box<str>)> = usable.map(|(prefix, uri)| (prefix.into(), uri.into())).collect();
        // Each name has a copy of them, so they count towards the size of the query.
        for _ in 0..namespaces.iter().map(|(prefix, uri)| 1 + (prefix.len() + uri.len()) / 64).sum::<usize>() {
            self.node()?;
        }
        let constant = text_of(&value).and_then(|text| ExactName::computed(text, is_element, &namespaces).ok());
        Ok(constant
            .map_or_else(|| NodeName::Computed(Box::new(ComputedName { value, namespaces })), NodeName::Constant))
    }

    /// `element name {…}` and the like, if one comes next.
    pub(super) fn computed_constructor(&mut self) -> Parsed<Option<Expr>> {
        let start = self.at;
        let word = self.peek_name();
        if !matches!(
            word,
            "element"
                | "attribute"
                | "text"
                | "comment"
                | "document"
                | "processing-instruction"
                | "ordered"
                | "unordered"
                | "validate"
                | "namespace"
                | "map"
                | "array"
        ) {
            return Ok(None);
        }
        self.at += word.len();
        self.skip();
        let offset = self.at;
        let name = if self.peek_name().is_empty() { None } else { Some(self.qname("a name")?) };
        self.skip();
        let is_braced = self.byte(0) == b'{';
        if is_braced && !matches!(word, "map" | "array") {
            self.only_in_xquery(&format!("{word} {{…}}"), start)?;
        }
        match (word, name) {
            _ if !is_braced => {
                self.at = start;
                return Ok(None);
            }
            ("element" | "attribute", _) => {
                let is_element = word == "element";
                if name == Some(("", "xmlns")) && !is_element {
                    let message = "an attribute can not be named xmlns";
                    return Err(self.error_at(XQueryErrorKind::Type, message, offset));
                }
                let name = match name {
                    Some(name) => NodeName::Constant(ExactName(self.made_name(name, is_element, offset)?)),
                    None => self.computed_name(is_element)?,
                };
                let content = self.nested(Self::enclosed)?;
                self.node()?;
                return Ok(Some(if is_element {
                    // It is what `<name>{…}</name>` is.
                    Expr::Element(Box::new(ElementConstructor {
                        name,
                        namespaces: Vec::new(),
                        attributes: Vec::new(),
                        content: vec![Part::Expr(content)],
                    }))
                } else {
                    Expr::ComputedAttribute(name, Box::new(content))
                }));
            }
            ("text", None) => {
                let content = self.nested(Self::enclosed)?;
                self.node()?;
                return Ok(Some(Expr::ComputedText(Box::new(content))));
            }
            // Any order will do, the document's too.
            ("ordered" | "unordered", None) => return self.nested(Self::enclosed).map(Some),
            ("comment" | "document" | "map" | "array", None)
            | ("validate", None | Some(("", "lax" | "strict")))
            | ("processing-instruction" | "namespace", _) => {
                return Err(self.unsupported(&format!("{word} {{…}}"), start));
            }
            _ => {}
        }
        self.at = start;
        Ok(None)
    }
}
