//! Reads the event time that a document states.

use super::event_times::EventTime;
use super::forms::TimeForm;
use sardonyx_document::Document;
use sardonyx_document::timestamps::TimeZone;
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, ExprId, Query};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of characters of a timestamp that a message quotes.
const SHOWN_CHARACTERS: usize = 100;
pub(crate) const DAY_US: i64 = 86_400_000_000;

/// The XPath expressions that find the event time in a document: one for each stream of the setting `timestamps`, and
/// perhaps one for all other documents. The zones of local times are chosen in the same way.
#[derive(Debug, Default)]
pub struct TimestampPaths {
    symbols: Symbols,
    by_stream: BTreeMap<Box<str>, TimestampPath>,
    default_path: Option<TimestampPath>,
    zones: BTreeMap<Box<str>, TimeZone>,
    default_zone: Option<TimeZone>,
}

#[derive(Debug)]
struct TimestampPath {
    text: Box<str>,
    cells: Box<[Cell]>,
    root: ExprId,
    constants: Box<[Constant]>,
}

impl TimestampPaths {
    /// Sets the expression of a stream, or with `None` that of all other documents. Its string value is the timestamp.
    ///
    /// # Errors
    /// If the text is not an XPath 1.0 expression.
    pub fn declare(&mut self, stream: Option<&str>, text: &str, namespaces: &[(&str, &str)]) -> Result<(), XPathError> {
        let mut parser = Parser::default();
        let context = StaticContext { namespaces, ignore_namespaces: false, limits: QueryLimits::default() };
        let parsed = parser.parse(text, &context, &mut self.symbols)?;
        let path = TimestampPath {
            text: text.into(),
            cells: parsed.cells().into(),
            root: parsed.root,
            constants: parsed.constants().into(),
        };
        match stream {
            Some(stream) => self.by_stream.insert(stream.into(), path),
            None => self.default_path.replace(path),
        };
        Ok(())
    }

    /// Sets the zone of a stream's local times, or with `None` that of all other documents.
    pub fn declare_zone(&mut self, stream: Option<&str>, zone: TimeZone) {
        match stream {
            Some(stream) => self.zones.insert(stream.into(), zone),
            None => self.default_zone.replace(zone),
        };
    }

    /// The value for `Settings::zones_digest`.
    pub fn zones_digest(&self) -> u64 {
        let streams = self.zones.keys();
        streams.fold(self.default_zone.is_some().into(), |digest, stream| xxh3_64_with_seed(stream.as_bytes(), digest))
    }

    pub(crate) fn zone_of(&self, stream: Option<&str>) -> Option<&TimeZone> {
        stream.and_then(|stream| self.zones.get(stream)).or(self.default_zone.as_ref())
    }

    /// Returns the time of a document, or `None` if no expression applies to its stream.
    pub(crate) fn read(&self, document: &Document, stream: Option<&str>, cost_limit: u64) -> Option<EventTime> {
        let path = stream.and_then(|stream| self.by_stream.get(stream)).or(self.default_path.as_ref())?;
        let symbols = DocumentSymbols::new(document, &self.symbols);
        Some(path.read(&mut Evaluator::new(document, &symbols, cost_limit), self.zone_of(stream)))
    }
}

impl TimestampPath {
    fn read<'a>(&'a self, evaluator: &mut Evaluator<'a>, zone: Option<&TimeZone>) -> EventTime {
        let constants: Vec<ConstantRef<'_>> = self.constants.iter().map(Constant::as_ref).collect();
        let query = Query { cells: &self.cells, root: self.root };
        let value = match evaluator.value(query, &constants, NodeRef::ROOT) {
            Ok(value) => value,
            Err(error) => return EventTime::unreadable(Some(error.to_string())),
        };
        if matches!(&value, Value::Nodes(nodes) if nodes.is_empty()) {
            return EventTime::missing(format!("{} selects nothing, so the document has no timestamp", self.text));
        }
        let text = evaluator.to_text(&value);
        let mut first = EventTime::parse(&text, zone);
        if let Some(fault) = &mut first.fault {
            *fault = format!("{} gives {:?}, which {fault}", self.text, shown(&text));
            return first;
        }
        let further_nodes = if let Value::Nodes(nodes) = &value { &nodes[1..] } else { &[] };
        let is_other_time = |other: &&str| {
            let other = (*other != &*text).then(|| EventTime::parse(other, zone));
            other.is_some_and(|other| other.form != TimeForm::Unreadable && other.time != first.time)
        };
        let other_time = further_nodes.iter().map(|node| evaluator.string_value(*node)).find(is_other_time);
        first.fault = other_time.map(|other| {
            format!(
                "the document has several event times, so it joins nothing: {path} gives {:?} and {:?}. Make each event \
                 a document with `record` (--record), or write ({path})[1] if you mean the first time",
                shown(&text),
                shown(other),
                path = self.text
            )
        });
        first
    }
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARACTERS).collect()
}
