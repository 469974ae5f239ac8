//! Writes the catalog from compiled subscriptions. Filters are printed here, so that registering keeps no text.

use super::catalog::{Context, FrameWriter};
use crate::subscriptions::{Language, View, ignores_namespaces};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::chars::is_ncname;
use sardonyx_index::bytes::Writer;
use sardonyx_index::schema::Schema;
use sardonyx_index::{Segment, Signature};
use sardonyx_query::ir::cells::{ConstantRef, Query};
use sardonyx_query::ir::display::{constant_text, query_text, xpath1_string};
use std::io;
use std::iter::once;

/// Starts a printed placeholder, which continues with its slot and `"`. No name has a NUL character.
const PLACEHOLDER: &str = "\"\0";

/// The catalog of a view, whose filters are merged into one segment.
pub(super) fn catalog(
    view: &View,
    filters: &Segment,
    schema: Option<&Schema>,
    time_settings: &str,
) -> io::Result<Vec<u8>> {
    let mut catalog = Writer::default();
    let mut frame = FrameWriter::new()?;
    frame.text(schema.map(Schema::encode).unwrap_or_default())?;
    for part in &view.transformations.segments {
        for given in part.live().map(|number| part.segment.subscription(number)) {
            let (namespaces, notify_empty) = (given.namespaces.clone(), given.notify_empty);
            let context = Context { language: Language::XQuery, namespaces, ignore_namespaces: false, notify_empty };
            frame.group(&context, given.stream.as_deref(), &[&given.query], once(&*given.id))?;
        }
    }
    for (_, given) in view.joins.subscriptions().iter() {
        let namespaces = given.namespaces.clone();
        let context = Context { language: Language::Xscl, namespaces, ignore_namespaces: false, notify_empty: false };
        frame.group(&context, given.stream.as_deref(), &[&given.query], once(&*given.id))?;
    }
    frame.finish(&mut catalog)?;

    let frame = FrameWriter::new()?;
    let mut writer = FilterWriter { segment: filters, frame, placeholders: Vec::new(), contexts: HashMap::default() };
    let tables = filters.view();
    (0..tables.signature_count()).try_for_each(|number| writer.signature(&tables.signature(number)))?;
    writer.frame.finish(&mut catalog)?;

    if !view.joins.is_empty() || !time_settings.is_empty() {
        let mut frame = FrameWriter::new()?;
        frame.text(view.joins.index_placements())?;
        frame.finish(&mut catalog)?;
    }
    if !time_settings.is_empty() {
        let mut frame = FrameWriter::new()?;
        frame.text(time_settings)?;
        frame.finish(&mut catalog)?;
    }
    Ok(catalog.bytes)
}

struct Member {
    prefixes: u32,
    stream: u32,
    subscription: u32,
    row: u32,
}

struct FilterWriter<'s> {
    segment: &'s Segment,
    frame: FrameWriter,
    /// By slot.
    placeholders: Vec<String>,
    /// By prefix number, language and `ignore_namespaces`.
    contexts: HashMap<(u32, Language, bool), Context, FixedState>,
}

impl FilterWriter<'_> {
    /// Writes one group for each combination of prefixes and stream in a signature.
    fn signature(&mut self, signature: &Signature) -> io::Result<()> {
        let (segment, tables) = (self.segment, self.segment.view());
        let mut members = Vec::with_capacity(signature.rows.len());
        for row in signature.rows.clone() {
            members.extend(tables.subscriptions_of(row).map(|subscription| Member {
                prefixes: segment.prefix_number(subscription),
                stream: segment.stream_of(subscription),
                subscription,
                row,
            }));
        }
        members.sort_by_key(|member| (member.prefixes, member.stream));
        let missing = self.placeholders.len()..signature.slots as usize;
        self.placeholders.extend(missing.map(|slot| format!("{}{slot}", &PLACEHOLDER[1..])));
        let mut cells = Vec::new();
        let root = tables.source(signature).extract(&mut cells);
        members
            .chunk_by(|a, b| (a.prefixes, a.stream) == (b.prefixes, b.stream))
            .try_for_each(|group| self.group(signature, Query { cells: &cells, root }, group))
    }

    fn group(&mut self, signature: &Signature, query: Query<'_>, members: &[Member]) -> io::Result<()> {
        let (segment, first) = (self.segment, &members[0]);
        let (tables, symbols, ids) = (segment.view(), segment.symbols(), segment.ids());
        let ignore_namespaces = ignores_namespaces(query, symbols);
        let language = Language::of_filter(query);
        let context = self.contexts.entry((first.prefixes, language, ignore_namespaces)).or_insert_with(|| {
            let bound = segment.prefixes_of(first.subscription).into_iter();
            let namespaces = bound.map(|(prefix, uri)| (prefix.to_owned(), uri.to_owned())).collect();
            Context { language, namespaces, ignore_namespaces, notify_empty: false }
        });
        let mut prefixes = context.pairs();
        prefixes.retain(|(prefix, _)| !ignore_namespaces && (prefix.is_empty() || is_ncname(prefix)));
        let stream = first.stream.checked_sub(1).map(|at| &*segment.streams()[at as usize]);
        if language == Language::XPath3 {
            // How its literals are written depends on their cells.
            let mut constants = Vec::new();
            return members.chunk_by(|a, b| a.row == b.row).try_for_each(|members| {
                tables.constants(signature, members[0].row, &mut constants);
                let text = query_text(query, &constants, symbols, Some(&prefixes));
                self.frame.group(context, stream, &[&text], members.iter().map(|member| ids.get(member.subscription)))
            });
        }
        let placeholders: Vec<_> =
            self.placeholders[..signature.slots as usize].iter().map(|text| ConstantRef::String(text)).collect();
        let text = query_text(query, &placeholders, symbols, Some(&prefixes));
        let mut pieces: Vec<&str> = text.split(PLACEHOLDER).collect();
        let mut slots: Vec<u32> = Vec::with_capacity(placeholders.len());
        for piece in &mut pieces[1..] {
            let (slot, rest) = piece.split_once('"').expect("a placeholder ends with a quote");
            slots.push(slot.parse().expect("a placeholder holds its slot"));
            *piece = rest;
        }
        self.frame.group(context, stream, &pieces, members.iter().map(|member| ids.get(member.subscription)))?;
        let mut digits = itoa::Buffer::new();
        for slot in slots {
            for member in members {
                match tables.constant(signature, member.row, slot) {
                    // Integers are common, and print several times faster than floats.
                    ConstantRef::Number(number) if f64::from(number as i32).to_bits() == number.to_bits() => {
                        self.frame.text(digits.format(number as i32))?;
                    }
                    ConstantRef::String(text) => self.frame.text(xpath1_string(text))?,
                    constant => self.frame.text(constant_text(constant))?,
                }
            }
        }
        Ok(())
    }
}
