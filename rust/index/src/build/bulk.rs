//! Bulk registration: turns the texts of many filters into one [`SegmentBuilder`].
//!
//! The work is a pipeline of two threads. A helper thread parses chunks of filters, while the calling thread inserts
//! them into the builder. The helper runs at low priority, so that it does not slow matching down. Filters that differ
//! from an earlier one only in their literals skip the parser (`templates.rs`).

use super::builder::{InternedForm, SegmentBuilder};
use super::compiler::{Compiler, Dialect};
use super::templates::{TemplateCache, TemplateId};
use crate::population::CapacityError;
use crate::priority::lower_thread_priority;
use crate::segment::labels::bindings_text;
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, ExprId};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use std::sync::mpsc::sync_channel;

/// One subscription of a batch, before parsing.
#[derive(Clone, Copy, Debug)]
pub struct Registration<'a> {
    /// The position in the caller's batch, by which errors are reported. It is not a row of a signature.
    pub row: u64,
    pub id: &'a str,
    /// `None` subscribes to every stream.
    pub stream: Option<&'a str>,
    pub query: &'a str,
    pub dialect: Dialect,
    /// The namespace bindings, options and limits for parsing the query.
    pub context: StaticContext<'a>,
}

/// The number of filters in a chunk. A smaller batch needs no helper thread.
const CHUNK_FILTERS: usize = 1024;
const MAX_QUEUED_CHUNKS: usize = 8;

/// The unit of work that the parser sends to the collector. The cells and constants of all its filters are
/// concatenated, and each [`ParsedFilter`] records where its share ends.
#[derive(Default)]
struct ParsedChunk<'a> {
    cells: Vec<Cell>,
    constants: Vec<Constant>,
    /// The constants of the filters that matched a template.
    literals: Vec<ConstantRef<'a>>,
    filters: Vec<ParsedFilter<'a>>,
}

struct ParsedFilter<'a> {
    id: &'a str,
    stream: Option<&'a str>,
    namespaces: &'a [(&'a str, &'a str)],
    expression: ExpressionSource,
}

/// Where the collector finds the expression and the constants of a filter.
enum ExpressionSource {
    /// The filter was parsed. `source` is its root as written, and `root` that of its normal form. `template` is the
    /// new template that the filter defines, if any.
    Parsed { source: ExprId, root: ExprId, cells_end: usize, constants_end: usize, template: Option<TemplateId> },
    /// The filter matched an earlier template.
    Template { template: TemplateId, literals_end: usize },
}

/// The filled builder, and the batch position and error of each refused filter.
pub type BulkOutcome = (SegmentBuilder, Vec<(u64, XPathError)>);

/// Parses subscriptions into a builder. If several have the same id, the last one wins.
///
/// # Errors
/// If the segment would exceed its capacity. Invalid filters do not fail the call, but are listed in the outcome.
pub fn build<'a>(registrations: impl Iterator<Item = Registration<'a>> + Send) -> Result<BulkOutcome, CapacityError> {
    let count = registrations.size_hint().0;
    let mut parser = ChunkParser {
        registrations,
        compiler: Compiler::default(),
        symbols: Symbols::default(),
        templates: TemplateCache::default(),
        refused: Vec::new(),
    };
    let mut collector = ChunkCollector::default();
    collector.builder.reserve(count);
    let first = parser.parse_chunk();
    collector.collect(&first)?;
    if first.filters.len() + parser.refused.len() == CHUNK_FILTERS {
        let parsed = std::thread::scope(|scope| {
            let (sender, receiver) = sync_channel(MAX_QUEUED_CHUNKS);
            let parsing = scope.spawn(move || {
                lower_thread_priority();
                loop {
                    let before = parser.refused.len();
                    let chunk = parser.parse_chunk();
                    let done = chunk.filters.len() + parser.refused.len() - before < CHUNK_FILTERS;
                    // The receiver is gone if collecting failed.
                    if sender.send(chunk).is_err() || done {
                        return parser;
                    }
                }
            });
            let mut collected = Ok(());
            for chunk in receiver {
                collected = collector.collect(&chunk);
                if collected.is_err() {
                    break;
                }
            }
            let parser = parsing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            collected.map(|()| parser)
        });
        parser = parsed?;
    }
    *collector.builder.symbols() = parser.symbols;
    Ok((collector.builder, parser.refused))
}

/// The second stage of the pipeline, which inserts parsed chunks into the builder.
#[derive(Default)]
struct ChunkCollector {
    builder: SegmentBuilder,
    /// The expression of each template, indexed by [`TemplateId`]. One expression may have several signatures, among
    /// which the constants of a filter choose.
    template_forms: Vec<InternedForm>,
}

impl ChunkCollector {
    fn collect(&mut self, chunk: &ParsedChunk<'_>) -> Result<(), CapacityError> {
        let (mut cells, mut constants, mut literals) = (0, 0, 0);
        let (mut namespaces, mut prefix_number) = (None, 0);
        for filter in &chunk.filters {
            // Consecutive filters usually borrow the same namespace bindings.
            if namespaces.replace(filter.namespaces).is_none_or(|last| !std::ptr::eq(last, filter.namespaces)) {
                prefix_number = self.builder.prefixes.number(bindings_text(filter.namespaces).as_deref());
            }
            match filter.expression {
                ExpressionSource::Parsed { source, root, cells_end, constants_end, template } => {
                    let form = self.builder.intern_form(&chunk.cells[cells..cells_end], source, root);
                    let filter_constants = chunk.constants[constants..constants_end].iter().map(Constant::as_ref);
                    self.builder.insert_form(filter.id, filter.stream, prefix_number, form, filter_constants)?;
                    // Templates are numbered in the order in which they are met.
                    self.template_forms.extend(template.map(|_| form));
                    (cells, constants) = (cells_end, constants_end);
                }
                ExpressionSource::Template { template, literals_end } => {
                    let filter_constants = chunk.literals[literals..literals_end].iter().copied();
                    let form = self.template_forms[template as usize];
                    self.builder.insert_form(filter.id, filter.stream, prefix_number, form, filter_constants)?;
                    literals = literals_end;
                }
            }
        }
        Ok(())
    }
}

/// The first stage of the pipeline. It owns the symbol table until all filters are parsed.
struct ChunkParser<'a, I> {
    registrations: I,
    compiler: Compiler,
    symbols: Symbols,
    templates: TemplateCache<'a>,
    refused: Vec<(u64, XPathError)>,
}

impl<'a, I: Iterator<Item = Registration<'a>>> ChunkParser<'a, I> {
    /// Parses the next [`CHUNK_FILTERS`] filters. Accepted and refused filters add up to fewer only at the end of the
    /// input.
    fn parse_chunk(&mut self) -> ParsedChunk<'a> {
        let mut chunk = ParsedChunk::default();
        for registration in self.registrations.by_ref().take(CHUNK_FILTERS) {
            let Registration { id, stream, query, dialect, context, .. } = registration;
            // The template scanner knows only the literals of XPath 1.0.
            let has_templates = dialect == Dialect::XPath;
            let expression =
                if let Some(template) = has_templates.then(|| self.templates.find(query, &context)).flatten() {
                    chunk.literals.extend_from_slice(&self.templates.literals);
                    ExpressionSource::Template { template, literals_end: chunk.literals.len() }
                } else {
                    match self.compiler.compile(query, dialect, &context, &mut self.symbols) {
                        Ok(compiled) => {
                            chunk.cells.extend_from_slice(&compiled.builder.cells);
                            chunk.constants.extend_from_slice(compiled.constants());
                            // If normalisation read the constants, other literals could give another normal form or an
                            // error.
                            let is_template = has_templates && !compiled.normal.reads_constants;
                            let template =
                                is_template.then(|| self.templates.learn_last_miss(compiled.constants())).flatten();
                            let (source, root) = (compiled.source, compiled.normal.root);
                            ExpressionSource::Parsed {
                                source,
                                root,
                                cells_end: chunk.cells.len(),
                                constants_end: chunk.constants.len(),
                                template,
                            }
                        }
                        Err(error) => {
                            self.refused.push((registration.row, error));
                            continue;
                        }
                    }
                };
            chunk.filters.push(ParsedFilter { id, stream, namespaces: context.namespaces, expression });
        }
        chunk
    }
}
