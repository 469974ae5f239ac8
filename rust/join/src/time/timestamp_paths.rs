//! Reads the event time that a document states.

use crate::extract::witnesses::Zone;
use sardonyx_document::Document;
use sardonyx_document::timestamps::{MOMENTS, TimeError, TimeZone, parse_event_time, parse_timestamp};
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, ExprId, Query};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use std::collections::BTreeMap;

/// The number of characters of a timestamp that a message quotes.
const SHOWN_CHARACTERS: usize = 100;
pub(crate) const DAY_US: i64 = 86_400_000_000;

/// The XPath expressions that find the event time in a document: one for each stream of the setting `timestamps`, and
/// perhaps one for all other documents.
#[derive(Debug, Default)]
pub struct TimestampPaths {
    symbols: Symbols,
    by_stream: BTreeMap<Box<str>, TimestampPath>,
    default_path: Option<TimestampPath>,
}

#[derive(Debug)]
struct TimestampPath {
    text: Box<str>,
    cells: Box<[Cell]>,
    root: ExprId,
    constants: Box<[Constant]>,
    /// The zone of times that state none, in place of UTC.
    time_zone: Option<TimeZone>,
}

/// The event time that a document states.
#[derive(Debug)]
pub(crate) struct StatedTime {
    pub(crate) time: i64,
    pub(crate) zone: Zone,
    /// If the expression has selected different times: a phrase with the expression and two of them.
    pub(crate) several_times: Option<Box<str>>,
}

impl TimestampPaths {
    /// Sets the expression of a stream, or with `None` that of all other documents. Its string value is the timestamp.
    ///
    /// # Errors
    /// If the text is not an XPath 1.0 expression.
    pub fn declare(
        &mut self,
        stream: Option<&str>,
        text: &str,
        namespaces: &[(&str, &str)],
        time_zone: Option<TimeZone>,
    ) -> Result<(), XPathError> {
        let mut parser = Parser::default();
        let context = StaticContext { namespaces, ignore_namespaces: false, limits: QueryLimits::default() };
        let parsed = parser.parse(text, &context, &mut self.symbols)?;
        let path = TimestampPath {
            text: text.into(),
            cells: parsed.cells().into(),
            root: parsed.root,
            constants: parsed.constants().into(),
            time_zone,
        };
        match stream {
            Some(stream) => self.by_stream.insert(stream.into(), path),
            None => self.default_path.replace(path),
        };
        Ok(())
    }

    fn path_of(&self, stream: Option<&str>) -> Option<&TimestampPath> {
        stream.and_then(|stream| self.by_stream.get(stream)).or(self.default_path.as_ref())
    }

    /// The text of the expression that applies to a stream.
    pub(crate) fn text_of(&self, stream: Option<&str>) -> Option<&str> {
        self.path_of(stream).map(|path| &*path.text)
    }

    /// Returns the time of a document, or `None` if no expression applies to its stream.
    ///
    /// # Errors
    /// A message for the user, if the expression fails or its value is not a timestamp.
    pub(crate) fn read(
        &self,
        document: &Document,
        stream: Option<&str>,
        cost_limit: u64,
    ) -> Option<Result<StatedTime, String>> {
        let path = self.path_of(stream)?;
        let symbols = DocumentSymbols::new(document, &self.symbols);
        Some(path.read(&mut Evaluator::new(document, &symbols, cost_limit)))
    }
}

impl TimestampPath {
    fn read<'a>(&'a self, evaluator: &mut Evaluator<'a>) -> Result<StatedTime, String> {
        let constants: Vec<ConstantRef<'_>> = self.constants.iter().map(Constant::as_ref).collect();
        let query = Query { cells: &self.cells, root: self.root };
        let value = evaluator.value(query, &constants, NodeRef::ROOT).map_err(|error| error.to_string())?;
        let text = evaluator.to_text(&value);
        let (time, zone) =
            self.parse(&text).map_err(|reason| format!("{} gives {:?}, which {reason}", self.text, shown(&text)))?;
        let further_nodes = if let Value::Nodes(nodes) = &value { &nodes[1..] } else { &[] };
        let is_other_time = |other: &&str| {
            *other != &*text
                && self.parse(other).map_or_else(|_| parse_timestamp(other).is_ok(), |(other, _)| other != time)
        };
        let other_time = further_nodes.iter().map(|node| evaluator.string_value(*node)).find(is_other_time);
        let several_times =
            other_time.map(|other| format!("{} gives {:?} and {:?}", self.text, shown(&text), shown(other)).into());
        Ok(StatedTime { time, zone, several_times })
    }

    /// Reads a text as an instant. The error is the reason, as a predicate about the text.
    fn parse(&self, text: &str) -> Result<(i64, Zone), String> {
        let written = parse_event_time(text).map_err(|error| error.to_string())?;
        let is_date = written.local % DAY_US == 0;
        match (written.zone, &self.time_zone) {
            (Some(_), _) => Ok((written.instant(), Zone::Known)),
            (None, None) => Ok((written.local, if is_date { Zone::Irrelevant } else { Zone::Assumed })),
            (None, Some(time_zone)) => {
                let time = written.local - time_zone.offset_of(written.local, written.is_date).map_err(|error| error.to_string())?;
                if MOMENTS.contains(&time) { Ok((time, Zone::Known)) } else { Err(TimeError::OutOfRange.to_string()) }
            }
        }
    }
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARACTERS).collect()
}
