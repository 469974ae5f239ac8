//! The entry points for reading documents, and what is kept between them.

use std::cell::{Cell, OnceCell};

use super::builder::TreeBuilder;
use super::encoding;
use super::error::DocumentError;
use super::limits::Limits;
use super::names::NameCache;
use super::reader::{Reading, Scratch};
use super::simd::Backend;
use super::tree::Document;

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
}

impl Parser {
    /// A reader with these limits.
    pub fn new(limits: Limits) -> Self {
        Self::with_backend(limits, Backend::default())
    }

    /// A reader that uses a given instruction set, to compare it with others.
    pub fn with_backend(limits: Limits, backend: Backend) -> Self {
        Parser { limits, names: NameCache::default(), scratch: Scratch::default(), backend, recycled: None }
    }

    /// Lends out this thread's reader, which knows the names of earlier documents.
    pub fn with_cached<T>(limits: &Limits, work: impl FnOnce(&mut Parser) -> T) -> T {
        // The scanner does not check the length of a predicted name.
        let idle = IDLE.take().filter(|parser| parser.names.longest <= limits.name_bytes);
        let mut parser = idle.unwrap_or_else(|| Box::new(Parser::new(limits.clone())));
        parser.limits.clone_from(limits);
        let result = work(&mut parser);
        parser.recycled = None;
        IDLE.set(Some(parser));
        result
    }

    /// Takes back a document that is no longer needed, so that the next one need not allocate.
    #[inline]
    pub fn recycle(&mut self, document: Document) {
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
        // Growing a much smaller tree would cost more than allocating.
        let builder = match self.recycled.take().filter(|tree| tree.memory_bytes() >= 2 * source.len()) {
            Some(tree) => TreeBuilder::reusing(tree),
            None => TreeBuilder::new(source.len()),
        };
        self.scratch.open.clear();
        let dtd = OnceCell::new();
        let mut reading = Reading::new(source, &self.limits, &mut self.names, &mut self.scratch, &dtd, builder);
        let result = match reading.read(self.backend) {
            Ok(()) => Ok(reading.builder.finish()),
            Err(error) => Err(error.locate(source)),
        };
        self.names.finish();
        if source.len().max(self.scratch.value.capacity()) > KEPT_BYTES {
            self.scratch = Scratch::default();
        }
        result
    }
}
