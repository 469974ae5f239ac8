//! The entry points for reading documents, and what is kept between them.

use std::cell::{Cell, OnceCell};
use std::sync::atomic::{AtomicU64, Ordering};

use super::builder::TreeBuilder;
use super::encoding;
use super::error::DocumentError;
use super::json;
use super::limits::Limits;
use super::names::NameCache;
use super::reader::{Reading, Scratch};
use super::simd::Backend;
use super::tree::Document;

/// A document as it was given.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    /// Bytes in whatever encoding they declare.
    Bytes(&'a [u8]),
    /// Text that is decoded already; its encoding declaration is not looked at.
    Text(&'a str),
}

impl Content<'_> {
    /// Its length in bytes.
    pub fn byte_count(&self) -> usize {
        match self {
            Content::Bytes(bytes) => bytes.len(),
            Content::Text(text) => text.len(),
        }
    }
}

static PARSES: AtomicU64 = AtomicU64::new(0);

/// How many times this process has parsed a document, well-formed or not. A batch counts when it ends.
pub fn parse_count() -> u64 {
    PARSES.load(Ordering::Relaxed)
}

/// Reads a document from bytes; the encoding is found as XML 1.0 appendix F says.
///
/// # Errors
/// Whatever is not well-formed, ill-encoded or above a limit, with its position.
pub fn parse(input: &[u8], limits: &Limits) -> Result<Document, DocumentError> {
    Parser::with_cached(limits, |parser| parser.parse(input))
}

/// Reads a document from text; an encoding named in its XML declaration is ignored, since decoding is done.
///
/// # Errors
/// Whatever is not well-formed or above a limit, with its position.
pub fn parse_str(input: &str, limits: &Limits) -> Result<Document, DocumentError> {
    Parser::with_cached(limits, |parser| parser.parse_str(input))
}

/// The buffers of a larger document are not kept for the next one.
const KEPT_BYTES: usize = 1 << 20;

thread_local! {
    static IDLE: Cell<Option<Box<Parser>>> = const { Cell::new(None) };
}

/// A reader that keeps its scratch memory from one document to the next.
#[derive(Debug)]
pub struct Parser {
    limits: Limits,
    names: NameCache,
    scratch: Scratch,
    backend: Backend,
    /// A tree whose allocations the next document takes over.
    recycled: Option<Document>,
    /// While it is lent out: the parses that it has yet to add to [`PARSES`], so that threads seldom meet there.
    uncounted: Option<u64>,
}

impl Parser {
    /// A reader with these limits.
    pub fn new(limits: Limits) -> Self {
        Self::with_backend(limits, Backend::default())
    }

    /// A reader that uses a given instruction set, to compare it with others.
    pub fn with_backend(limits: Limits, backend: Backend) -> Self {
        Parser {
            limits,
            names: NameCache::default(),
            scratch: Scratch::default(),
            backend,
            recycled: None,
            uncounted: None,
        }
    }

    /// Lends out this thread's reader, which knows the names of earlier documents.
    pub fn with_cached<T>(limits: &Limits, work: impl FnOnce(&mut Parser) -> T) -> T {
        // The scanner does not check the length of a predicted name.
        let idle = IDLE.take().filter(|parser| parser.names.longest <= limits.name_bytes);
        let mut parser = idle.unwrap_or_else(|| Box::new(Parser::new(limits.clone())));
        parser.limits.clone_from(limits);
        parser.uncounted = Some(0);
        let result = work(&mut parser);
        PARSES.fetch_add(parser.uncounted.take().unwrap_or(0), Ordering::Relaxed);
        parser.recycled = None;
        IDLE.set(Some(parser));
        result
    }

    /// Takes back a document that is no longer needed, so that the next one need not allocate.
    #[inline]
    pub fn recycle(&mut self, mut document: Document) {
        self.names.take_back(&mut document.names);
        self.recycled = (document.memory_bytes() <= KEPT_BYTES).then_some(document);
    }

    /// The limits it reads with.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Reads a document from bytes, like [`parse`].
    ///
    /// # Errors
    /// As [`parse`].
    pub fn parse(&mut self, input: &[u8]) -> Result<Document, DocumentError> {
        self.check_size(input.len())?;
        let text = encoding::decode(input)?;
        self.read(&text)
    }

    /// Reads a document from text, like [`parse_str`].
    ///
    /// # Errors
    /// As [`parse_str`].
    pub fn parse_str(&mut self, input: &str) -> Result<Document, DocumentError> {
        self.check_size(input.len())?;
        self.read(input.strip_prefix('\u{FEFF}').unwrap_or(input))
    }

    /// Reads a document from bytes or text.
    ///
    /// # Errors
    /// As [`parse`].
    #[inline]
    pub fn parse_content(&mut self, content: Content<'_>) -> Result<Document, DocumentError> {
        match content {
            Content::Bytes(bytes) => self.parse(bytes),
            Content::Text(text) => self.parse_str(text),
        }
    }

    fn check_size(&self, bytes: usize) -> Result<(), DocumentError> {
        if bytes <= self.limits.document_bytes {
            return Ok(());
        }
        let error = DocumentError::limit(0, "document_bytes", self.limits.document_bytes, bytes, "bytes of a document");
        Err(error.locate(""))
    }

    fn read(&mut self, source: &str) -> Result<Document, DocumentError> {
        if source.len() > u32::MAX as usize {
            let (limit, what) = (u32::MAX as usize, "bytes of a decoded document");
            return Err(DocumentError::limit(0, "document_bytes", limit, source.len(), what).locate(source));
        }
        match &mut self.uncounted {
            Some(count) => *count += 1,
            None => _ = PARSES.fetch_add(1, Ordering::Relaxed),
        }
        // Growing a much smaller tree would cost more than allocating.
        let builder = match self.recycled.take().filter(|tree| tree.memory_bytes() >= 2 * source.len()) {
            Some(tree) => TreeBuilder::reusing(tree),
            None => TreeBuilder::new(source.len()),
        };
        let result = if !json::starts(source) {
            let dtd = OnceCell::new();
            let mut reading = Reading::new(source, &self.limits, &mut self.names, &mut self.scratch, &dtd, builder);
            match reading.read(self.backend) {
                Ok(()) => Ok(reading.builder.finish()),
                Err(error) => Err(error.locate(source)),
            }
        } else if self.limits.json_documents {
            json::read(source, &self.limits, &mut self.names, &mut self.scratch.value, builder, self.backend)
                .map_err(|error| error.locate(source))
        } else {
            Err(json::refusal(source).locate(source))
        };
        self.names.finish();
        if source.len().max(self.scratch.value.capacity()) > KEPT_BYTES {
            self.scratch = Scratch::default();
        }
        result
    }
}
