//! Saving and loading subscriptions.
//!
//! Filters are used as saved if the file has the current layout and version of Unicode. Otherwise they are compiled
//! again from their text.
//! Transformations and joins are always compiled again. See decision 0050 in `DECISIONS.md`.

mod catalog;
mod export;
mod legacy;
mod legacy_xpath;

use self::catalog::{Context, Entries, Entry};
use self::legacy::Legacy;
use super::{Language, Subscriptions};
use sardonyx_index::IndexFormatError;
use sardonyx_index::build::bulk;
use sardonyx_index::bytes::Read;
use sardonyx_index::schema::Schema;
use sardonyx_index::segment::file::IndexFile;
use sardonyx_index::segment::image::{self, LAYOUT};
use sardonyx_index::segment::mmap::Access;
use sardonyx_join::IndexPlacements;
use sardonyx_query::library::UNICODE_VERSION;
use sardonyx_query::syntax::xpath::parser::{QueryLimits, StaticContext};
use sardonyx_query::syntax::{xquery, xscl};
use sardonyx_transform::Transformations;
use sardonyx_transform::segment::{CompileOptions, Registration, Segment as Plans};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

/// How a file is loaded.
#[derive(Clone, Copy, Debug)]
pub struct Loading {
    /// Whether the filters stay in their file.
    pub access: Access,
    /// Compare the checksum of all bytes. Recompiling always does.
    pub verify: bool,
    /// Compile the filters again even if their layout is current, as a later release will.
    pub recompile: bool,
}

/// The file that subscriptions were loaded from.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The hash that saving returned, in whichever release.
    pub content_hash: u128,
    /// Its format version.
    pub format: u32,
    /// Whether its filters were compiled again instead of mapped.
    pub recompiled: bool,
    /// The text that saving was given.
    pub time_settings: String,
}

impl Subscriptions {
    /// Writes the current state and a broker's `time_settings` to a file, in place; returns the checksum of its
    /// content.
    ///
    /// # Errors
    /// Those of the file system; of kind `FileTooLarge` if it outgrew what one segment can number.
    pub fn save(&self, path: &Path, time_settings: &str) -> std::io::Result<u128> {
        let view = self.view();
        let merged = view.filters.merged();
        let filters = merged.map_err(|error| std::io::Error::new(std::io::ErrorKind::FileTooLarge, error))?;
        filters.image().save(path, &export::catalog(&view, &filters, self.schema(), time_settings)?)
    }

    /// Loads a file of this or an earlier release, without changing it. The limits of `compiling` apply to later
    /// registrations only. If it has no schema, the saved one is used.
    ///
    /// # Errors
    /// If the file cannot be opened, is foreign, damaged or from a newer release, or a subscription does not compile.
    pub fn open(
        path: &Path,
        loading: Loading,
        mut compiling: CompileOptions,
        cost_limit: u64,
    ) -> Result<(Subscriptions, Origin), IndexFormatError> {
        let damaged = |reason| IndexFormatError::damaged(path, reason);
        let refused = |reason| IndexFormatError::new(path, format!("cannot be loaded: {reason}"));
        let file = IndexFile::open(path, loading.access, loading.verify)?;
        let recompiled =
            loading.recompile || file.layout() != LAYOUT || image::unicode_version(&file) != Some(UNICODE_VERSION);
        if recompiled && !loading.verify {
            file.verify()?;
        }
        let time_settings = read_time_settings(&file).map_err(damaged)?;
        let origin = Origin { content_hash: file.content_hash(), format: file.format(), recompiled, time_settings };
        let (others, schema) = read_others(&file).map_err(damaged)?;
        let placements = read_placements(&file).map_err(damaged)?;
        if compiling.schema.is_none() && !schema.is_empty() {
            compiling.schema = Some(Arc::new(Schema::decode(&schema).map_err(damaged)?));
        }
        let mut opened = Subscriptions::new(compiling, cost_limit);
        opened.filters = if recompiled {
            let builder = parse_filters(&read_filters(&file).map_err(damaged)?).map_err(refused)?;
            sardonyx_index::Population::of(builder.freeze())
        } else {
            sardonyx_index::Population::open(file)?
        };
        opened.compile_others(others, placements, cost_limit).map_err(refused)?;
        Ok((opened, origin))
    }

    fn compile_others(
        &mut self,
        others: Entries,
        mut placements: IndexPlacements,
        cost_limit: u64,
    ) -> Result<(), String> {
        let limits = QueryLimits::STORED;
        let mut plans = Vec::new();
        // In the file's order: logged witnesses refer to parts of joins by the numbers that this order gives them.
        let mut joins =
            sardonyx_join::Population::new(limits, cost_limit).with_sharing(sardonyx_join::Sharing::Conditions);
        for Entry { id, query, stream, context } in others.entries {
            let context = &others.contexts[context];
            let parsing = xquery::parser::StaticContext { namespaces: &context.pairs(), limits };
            let (namespaces, notify_empty) = (context.namespaces.clone(), context.notify_empty);
            match context.language {
                Language::XQuery => {
                    let module = xquery::parser::parse(&query, &parsing).map_err(|error| refusal(&id, error))?;
                    plans.push(Registration { id, query, namespaces, stream, notify_empty, module });
                }
                Language::Xscl => {
                    let parsed = xscl::parser::parse(&query, &parsing).map_err(|error| refusal(&id, error))?;
                    let registration =
                        sardonyx_join::Registration { id: id.clone(), query, namespaces, stream, parsed };
                    joins.add_saved(registration, &mut placements).map_err(|error| refusal(&id, error))?;
                }
                Language::XPath | Language::XPath3 => {
                    return Err(refusal(&id, "it is a filter among transformations and joins"));
                }
            }
        }
        if !plans.is_empty() {
            self.transformations = Transformations::of(Plans::new(self.compiling.clone(), plans));
        }
        joins.finish_edits();
        self.joins = sardonyx_join::Joins::new(joins.with_limits(self.compiling.limits));
        Ok(())
    }
}

fn read_others(file: &IndexFile) -> Read<(Entries, Vec<u8>)> {
    match Legacy::new(file.format(), file.bytes()) {
        Some(legacy) => legacy.others(),
        None => catalog::others(file.catalog()?),
    }
}

fn read_placements(file: &IndexFile) -> Read<IndexPlacements> {
    if Legacy::new(file.format(), file.bytes()).is_some() {
        return Ok(IndexPlacements::default());
    }
    catalog::placements(file.catalog()?)
}

fn read_time_settings(file: &IndexFile) -> Read<String> {
    if Legacy::new(file.format(), file.bytes()).is_some() {
        return Ok(String::new());
    }
    catalog::time_settings(file.catalog()?)
}

fn read_filters(file: &IndexFile) -> Read<Entries> {
    match Legacy::new(file.format(), file.bytes()) {
        Some(legacy) => legacy.filters(),
        None => catalog::filters(file.catalog()?),
    }
}

fn parse_filters(filters: &Entries) -> Result<sardonyx_index::SegmentBuilder, String> {
    let namespaces: Vec<_> = filters.contexts.iter().map(Context::pairs).collect();
    let registrations = filters.entries.iter().enumerate().map(|(row, entry)| bulk::Registration {
        row: row as u64,
        id: &entry.id,
        stream: entry.stream.as_deref(),
        query: &entry.query,
        dialect: filters.contexts[entry.context].language.dialect().unwrap_or_default(),
        context: StaticContext {
            namespaces: &namespaces[entry.context],
            ignore_namespaces: filters.contexts[entry.context].ignore_namespaces,
            limits: QueryLimits::STORED,
        },
    });
    let (builder, refused) = bulk::build(registrations).map_err(|error| error.to_string())?;
    match refused.first() {
        Some((row, error)) => Err(refusal(&filters.entries[*row as usize].id, error)),
        None => Ok(builder),
    }
}

fn refusal(id: &str, error: impl Display) -> String {
    format!("subscription {id:?} does not compile: {error}")
}
