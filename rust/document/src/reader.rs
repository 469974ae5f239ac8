//! From text to tree: the rules for each token. Those for tags are in `elements`, the hot loop is in `scanner`.

use std::cell::OnceCell;

use super::attributes::RawAttribute;
use super::builder::TreeBuilder;
use super::chars::{is_blank, push_normalised};
use super::declaration;
use super::dtd::{self, Dtd};
use super::error::DocumentError;
use super::expansion::{Expansion, reference_character, unusable};
use super::limits::Limits;
use super::markup::{check_comment, split_instruction};
use super::names::NameCache;
use super::scanner::Scan;
use super::search::{Forbidden, Padded, Tail, unlikely};
use super::simd::Backend;
use super::tokens::{self, CDATA_END, NO_MARKUP, Token};

/// Buffers that are kept from one document to the next.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    pub(super) attributes: Vec<RawAttribute>,
    /// Names (in the document) of the prefixed attributes of one element.
    pub(super) prefixed: Vec<u32>,
    pub(super) value: String,
}

/// The limits that the scanner checks at each token, ready to compare.
pub(super) struct Bounds {
    pub(super) depth: usize,
    pub(super) attributes: usize,
    pub(super) name_bytes: usize,
    pub(super) text_bytes: usize,
    pub(super) nested_text_bytes: usize,
    /// The limit on nodes, less one for each byte of the source. Below it, the loop for short texts may add nodes
    /// without a check.
    few_nodes: usize,
    /// Whether the document may be large enough to reach a limit on text, values or nodes.
    pub(super) is_tight: bool,
}

/// A text that is being read: the document, or the replacement text of an entity in content.
pub(super) struct Frame<'a> {
    pub(super) text: &'a str,
    /// Where the next token starts.
    pub(super) at: usize,
    /// In an entity: its name and the offset of the reference.
    pub(super) entity: Option<(&'a str, usize)>,
    /// Elements open outside.
    pub(super) depth: usize,
}

impl Frame<'_> {
    /// Whether a part of this text has line ends to normalise; in entities that is done already.
    fn has_cr(&self, part: &str) -> bool {
        self.entity.is_none() && memchr::memchr(b'\r', part.as_bytes()).is_some()
    }

    /// Offset in the document of a place in this text.
    #[inline]
    pub(super) fn place(&self, at: usize) -> usize {
        self.entity.map_or(at, |(_, reference)| reference)
    }
}

/// One document being read.
pub(super) struct Reading<'a, 'p> {
    source: &'a str,
    pub(super) limits: &'p Limits,
    pub(super) names: &'p mut NameCache,
    pub(super) scratch: &'p mut Scratch,
    pub(super) bounds: Bounds,
    pub(super) dtd: &'a OnceCell<Dtd>,
    /// The DTD, if it declares attributes.
    pub(super) attribute_dtd: Option<&'a Dtd>,
    pub(super) expansion: Expansion,
    pub(super) builder: TreeBuilder,
    /// Texts that the one being read was referred to from, the document first.
    outer: Vec<Frame<'a>>,
    pub(super) frame: Frame<'a>,
    pub(super) root_seen: bool,
    /// False once the scanner has seen an error ahead.
    pub(super) is_scanning: bool,
    /// Whether the scanner builds an element before it has seen the whole tag.
    pub(super) expects_plain_tags: bool,
}

impl<'a, 'p> Reading<'a, 'p> {
    #[inline]
    pub(super) fn new(
        source: &'a str,
        limits: &'p Limits,
        names: &'p mut NameCache,
        scratch: &'p mut Scratch,
        dtd: &'a OnceCell<Dtd>,
        builder: TreeBuilder,
    ) -> Self {
        let Limits { attributes, name_bytes, text_bytes, nodes, .. } = *limits;
        let (depth, nested_text_bytes) = (limits.depth.min(u16::MAX as usize - 1), limits.nested_text_bytes());
        let is_tight = source.len() > text_bytes || source.len().saturating_mul(depth) > nested_text_bytes;
        let few_nodes = nodes.saturating_sub(source.len());
        Reading {
            source,
            limits,
            names,
            scratch,
            bounds: Bounds { depth, attributes, name_bytes, text_bytes, nested_text_bytes, few_nodes, is_tight },
            dtd,
            attribute_dtd: None,
            expansion: Expansion::new(limits, source.len()),
            builder,
            outer: Vec::new(),
            frame: Frame { text: source, at: 0, entity: None, depth: 0 },
            root_seen: false,
            // Where even the document node is too many, the first token is an error.
            is_scanning: nodes > 0,
            expects_plain_tags: true,
        }
    }

    /// Reads the whole document into the builder.
    pub(super) fn read(&mut self, backend: Backend) -> Result<(), DocumentError> {
        let input = Padded { text: self.source, tail: &Tail::of(self.source) };
        if let Some((at, c)) = backend.run(Forbidden(input)) {
            let message = format!("the character U+{:04X} is not allowed in XML", c as u32);
            return Err(DocumentError::malformed(at, message));
        }
        if self.source.starts_with('\u{FEFF}') {
            return Err(DocumentError::malformed(0, "U+FEFF found outside the document element"));
        }
        if let Some(len) = declaration::usual(self.source.as_bytes()) {
            self.frame.at = len;
            self.check_nodes(0)?;
        }
        loop {
            if self.is_scanning && self.frame.entity.is_none() {
                backend.run(Scan(self, &input))?;
            }
            let offset = self.frame.place(self.frame.at);
            if self.frame.at < self.frame.text.len() {
                self.token(offset)?;
            } else if self.leave(offset)? {
                return Ok(());
            }
            self.check_nodes(offset)?;
        }
    }

    fn token(&mut self, offset: usize) -> Result<(), DocumentError> {
        let Frame { text, at, .. } = self.frame;
        let (token, len) = tokens::next(&text[at..]).map_err(|message| DocumentError::malformed(offset, message))?;
        self.frame.at += len;
        match token {
            Token::Start { inside, is_empty } => self.start(inside, at, offset, is_empty),
            Token::Unclosed => Err(self.unclosed(at, offset)),
            Token::End(name) => self.end(name, offset),
            Token::Text(text) => self.text(text, offset),
            Token::Reference(body) => self.reference(body, offset),
            Token::CData(inside) => self.cdata(inside, offset),
            Token::Comment(inside) => self.comment(inside, at, offset),
            Token::Instruction(inside) => self.instruction(inside, offset),
            Token::Doctype => self.doctype(at, offset),
        }
    }

    #[inline(always)]
    pub(super) fn check_nodes(&mut self, offset: usize) -> Result<(), DocumentError> {
        if self.builder.node_count() <= self.bounds.few_nodes {
            return Ok(());
        }
        unlikely();
        self.bounds.is_tight = true;
        let (limit, given) = (self.limits.nodes, self.builder.node_count());
        if given > limit {
            return Err(DocumentError::limit(offset, "nodes", limit, given, "nodes and names of a document"));
        }
        Ok(())
    }

    fn doctype(&mut self, at: usize, offset: usize) -> Result<(), DocumentError> {
        if self.root_seen {
            return Err(DocumentError::malformed(offset, NO_MARKUP));
        }
        let standalone = declaration::parse(self.source)?.standalone;
        let (dtd, end) = dtd::parse(self.source, at, standalone, self.limits, &mut self.expansion)?;
        if self.dtd.set(dtd).is_err() {
            return Err(DocumentError::malformed(offset, "a second document type declaration found"));
        }
        self.attribute_dtd = self.dtd.get().filter(|dtd| dtd.has_attributes());
        self.expects_plain_tags = self.attribute_dtd.is_none();
        // The entities and default attributes of an internal subset can make the text longer than the document.
        self.bounds.is_tight |= self.source[at..end].contains('[');
        self.frame.at = end;
        Ok(())
    }

    fn cdata(&mut self, inside: &str, offset: usize) -> Result<(), DocumentError> {
        if self.builder.depth() == 0 {
            return Err(DocumentError::malformed(offset, "a CDATA section found outside the document element"));
        }
        self.push_text(inside, offset)
    }

    fn text(&mut self, text: &str, offset: usize) -> Result<(), DocumentError> {
        if self.builder.depth() == 0 {
            if is_blank(text) {
                return Ok(());
            }
            let at = text.find(|c: char| !c.is_ascii() || !is_blank(c.encode_utf8(&mut [0; 4]))).unwrap_or(0);
            let message = "text found outside the document element";
            return Err(DocumentError::malformed(offset + at, message));
        }
        if let Some(at) = CDATA_END.find(text.as_bytes()) {
            let message = "']]>' found in text, ']]&gt;' expected";
            return Err(DocumentError::malformed(self.frame.entity.map_or(offset + at, |_| offset), message));
        }
        self.push_text(text, offset)
    }

    /// Adds text with its line ends normalised.
    fn push_text(&mut self, text: &str, offset: usize) -> Result<(), DocumentError> {
        if self.frame.has_cr(text) {
            self.scratch.value.clear();
            push_normalised(&mut self.scratch.value, text);
            self.builder.text(&self.scratch.value, offset);
        } else {
            self.builder.text(text, offset);
        }
        self.check_text(offset)
    }

    fn check_text(&self, offset: usize) -> Result<(), DocumentError> {
        let given = self.builder.open_text_bytes();
        if given > self.limits.text_bytes {
            let limit = self.limits.text_bytes;
            return Err(DocumentError::limit(offset, "text_bytes", limit, given, "bytes of one text node"));
        }
        self.check_content(offset)
    }

    /// The tree's spans are 32 bits wide. And whatever looks at the string-values of all elements must come to an end.
    pub(super) fn check_content(&self, offset: usize) -> Result<(), DocumentError> {
        let (text, values) = self.builder.content_bytes();
        let (given, limit) = (text.max(values), u32::MAX as usize);
        if given > limit {
            return Err(DocumentError::limit(offset, "document_bytes", limit, given, "bytes of a document's text"));
        }
        let (given, limit) = (self.builder.nested_text_bytes() as usize, self.limits.nested_text_bytes());
        if given > limit {
            let what = "bytes of text, counted for each element around it";
            return Err(DocumentError::limit(offset, "document_bytes", limit, given, what));
        }
        Ok(())
    }

    fn reference(&mut self, body: &str, offset: usize) -> Result<(), DocumentError> {
        if self.builder.depth() == 0 {
            let message = format!("the reference '&{body};' found outside the document element");
            return Err(DocumentError::malformed(offset, message));
        }
        if let Some(c) = reference_character(body, offset)? {
            self.builder.text(c.encode_utf8(&mut [0; 4]), offset);
            return self.check_text(offset);
        }
        let Some((name, text)) = self.dtd.get().and_then(|dtd| dtd.internal(body)) else {
            return Err(unusable(self.dtd.get(), body, offset));
        };
        let open = self.outer.iter().chain([&self.frame]).filter_map(|frame| frame.entity);
        if open.clone().any(|(open, _)| open == name) {
            return Err(DocumentError::malformed(offset, format!("the entity '&{name};' contains itself")));
        }
        self.expansion.check_depth(open.count(), offset)?;
        self.expansion.spend(text.len(), offset)?;
        let rest = text.trim_start_matches('\u{FEFF}');
        if rest.len() < text.len() {
            self.push_text(&text[..text.len() - rest.len()], offset)?;
        }
        let frame = Frame { text: rest, at: 0, entity: Some((name, offset)), depth: self.builder.depth() };
        self.outer.push(std::mem::replace(&mut self.frame, frame));
        Ok(())
    }

    fn comment(&mut self, inside: &str, at: usize, offset: usize) -> Result<(), DocumentError> {
        check_comment(inside)
            .map_err(|(inner, message)| DocumentError::malformed(self.frame.place(at + 4 + inner), message))?;
        self.check_leaf(inside, offset, "bytes of one comment")?;
        let mut buffer = std::mem::take(&mut self.scratch.value);
        self.builder.comment(self.normalised(inside, &mut buffer), offset);
        self.scratch.value = buffer;
        Ok(())
    }

    /// A processing instruction, or the XML declaration.
    fn instruction(&mut self, inside: &str, offset: usize) -> Result<(), DocumentError> {
        if offset == 0 && declaration::parse(self.source)?.len > 0 {
            return Ok(());
        }
        let (target, data) = split_instruction(inside).map_err(|message| DocumentError::malformed(offset, message))?;
        let target = self.name(target, offset)?;
        self.check_leaf(inside, offset, "bytes of one processing instruction")?;
        let mut buffer = std::mem::take(&mut self.scratch.value);
        let data = self.normalised(data, &mut buffer);
        let target = self.attribute_name(target, self.builder.scope(), offset)?;
        self.builder.processing_instruction(target, data, offset);
        self.scratch.value = buffer;
        Ok(())
    }

    fn check_leaf(&self, inside: &str, offset: usize, what: &str) -> Result<(), DocumentError> {
        if inside.len() > self.limits.text_bytes {
            return Err(DocumentError::limit(offset, "text_bytes", self.limits.text_bytes, inside.len(), what));
        }
        Ok(())
    }

    fn normalised<'t>(&self, text: &'t str, buffer: &'t mut String) -> &'t str {
        if !self.frame.has_cr(text) {
            return text;
        }
        buffer.clear();
        push_normalised(buffer, text);
        buffer
    }

    /// Ends an entity, or the document: then true.
    fn leave(&mut self, offset: usize) -> Result<bool, DocumentError> {
        if self.builder.depth() > self.frame.depth {
            let name = self.names.text(self.builder.open_tag());
            let message = match self.frame.entity {
                None => format!("the document ends inside the element '{name}', '</{name}>' expected"),
                Some((entity, _)) => format!("the entity '&{entity};' ends inside the element '{name}'"),
            };
            return Err(DocumentError::malformed(offset, message));
        }
        if let Some(outer) = self.outer.pop() {
            self.frame = outer;
            return Ok(false);
        }
        if !self.root_seen {
            return Err(DocumentError::malformed(offset, "the document has no element, one document element expected"));
        }
        Ok(true)
    }
}
