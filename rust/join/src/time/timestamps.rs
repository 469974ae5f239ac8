//! Reads timestamps from documents, and formats times for messages. A timestamp counts microseconds since 1970 in UTC.

use chrono::{DateTime, SecondsFormat};
use sardonyx_document::Document;
use sardonyx_document::timestamps::parse_timestamp;
use sardonyx_query::eval::{Evaluator, NodeRef};
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, ExprId, Query};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use std::collections::BTreeMap;

/// The number of characters of an unreadable timestamp that an error message quotes.
const SHOWN_CHARACTERS: usize = 100;

/// The setting `timestamps`: for each stream, the XPath expression that finds the event time in a document.
#[derive(Debug, Default)]
pub struct TimestampPaths {
    symbols: Symbols,
    by_stream: BTreeMap<Box<str>, TimestampPath>,
}

#[derive(Debug)]
struct TimestampPath {
    text: Box<str>,
    cells: Box<[Cell]>,
    root: ExprId,
    constants: Box<[Constant]>,
}

impl TimestampPaths {
    /// Sets the expression of a stream. Its string value is the timestamp.
    ///
    /// # Errors
    /// If the text is not an XPath 1.0 expression.
    pub fn declare(&mut self, stream: &str, text: &str, namespaces: &[(&str, &str)]) -> Result<(), XPathError> {
        let mut parser = Parser::default();
        let context = StaticContext { namespaces, ignore_namespaces: false, limits: QueryLimits::default() };
        let parsed = parser.parse(text, &context, &mut self.symbols)?;
        let path = TimestampPath {
            text: text.into(),
            cells: parsed.cells().into(),
            root: parsed.root,
            constants: parsed.constants().into(),
        };
        self.by_stream.insert(stream.into(), path);
        Ok(())
    }

    /// Returns the timestamp of a document, or `None` if its stream has no expression.
    ///
    /// # Errors
    /// A message for the user, if the expression fails or its value is not a timestamp.
    pub(crate) fn read(
        &self,
        document: &Document,
        stream: Option<&str>,
        cost_limit: u64,
    ) -> Option<Result<i64, String>> {
        let path = self.by_stream.get(stream?)?;
        let symbols = DocumentSymbols::new(document, &self.symbols);
        let mut evaluator = Evaluator::new(document, &symbols, cost_limit);
        let constants: Vec<ConstantRef<'_>> = path.constants.iter().map(Constant::as_ref).collect();
        let query = Query { cells: &path.cells, root: path.root };
        Some(match evaluator.value(query, &constants, NodeRef::ROOT) {
            Ok(value) => {
                let text = evaluator.to_text(&value);
                parse_timestamp(&text).map_err(|error| {
                    let shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
                    format!("{} gives {shown:?}, which {error}", path.text)
                })
            }
            Err(error) => Err(error.to_string()),
        })
    }
}

/// Formats a timestamp as RFC 3339, or as an offset from 1970 if it is out of range.
pub fn format_timestamp(time: i64) -> String {
    match DateTime::from_timestamp_micros(time) {
        Some(moment) => moment.to_rfc3339_opts(SecondsFormat::AutoSi, true),
        None => format!("1970 + {}", format_duration(time)),
    }
}

/// Formats microseconds, as in `1 h 30 min`.
pub(crate) fn format_duration(time: i64) -> String {
    const UNITS: [(&str, u64); 6] =
        [("d", 86_400_000_000), ("h", 3_600_000_000), ("min", 60_000_000), ("s", 1_000_000), ("ms", 1_000), ("us", 1)];
    let mut rest = time.unsigned_abs();
    let mut parts = Vec::new();
    for (unit, length) in UNITS {
        if rest >= length {
            parts.push(format!("{} {unit}", rest / length));
            rest %= length;
        }
    }
    if parts.is_empty() {
        return "0 s".to_owned();
    }
    format!("{}{}", if time < 0 { "-" } else { "" }, parts.join(" "))
}

/// Returns the timestamp with which a document is joined, and the time to which it raises its stream's clock. `clock`
/// is the largest timestamp so far.
pub(crate) fn effective_times(clock: Option<i64>, time: i64, arrival: i64) -> (i64, i64) {
    if time == arrival {
        // An undated document follows all documents so far, and so is not late just because another thread was quicker.
        let time = time.max(clock.map_or(time, |clock| clock + 1));
        return (time, time);
    }
    // A timestamp in the future must not make present documents late.
    (time, time.min(arrival))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_for_people() {
        for (time, text) in [
            (0, "0 s"),
            (3_600_000_000, "1 h"),
            (604_800_000_000, "7 d"),
            (-5_400_000_001, "-1 h 30 min 1 us"),
            (2_500_000, "2 s 500 ms"),
        ] {
            assert_eq!(format_duration(time), text);
        }
    }
}
