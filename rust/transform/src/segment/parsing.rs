//! Parses a batch of queries in parallel.
//!
//! Compiling a segment is sequential, but parsing is not. Background threads parse chunks of the batch, while the
//! calling thread consumes the results in their original order.

use super::subscription::Registration;
use sardonyx_index::parallel::processors;
use sardonyx_query::lint::refuse_ineffective_except;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::error::XQueryError;
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use std::sync::mpsc::{Receiver, sync_channel};

/// A [`Registration`] whose query has not been parsed yet.
#[derive(Clone, Copy, Debug)]
pub struct UnparsedRegistration<'b> {
    /// The position in the batch, for error messages.
    pub row: u64,
    pub id: &'b str,
    pub query: &'b str,
    /// Pairs of prefix and URI.
    pub namespaces: &'b [(&'b str, &'b str)],
    pub stream: Option<&'b str>,
    pub notify_empty: bool,
}

/// A registration, or the row, id and error of an invalid query.
pub type ParseResult<'b> = Result<Registration, (u64, &'b str, XQueryError)>;

const CHUNK_SIZE: usize = 50;
/// Fewer queries do not repay the start of a thread.
const MIN_QUERIES_PER_THREAD: usize = 250;
/// Bounds the queue of each thread, because a syntax tree takes more memory than the plan that is kept.
const MAX_QUEUED_CHUNKS: usize = 4;

/// Passes `consume` an iterator over the parsed registrations, in input order. Small batches are parsed on the calling
/// thread. `consume` may stop early.
pub fn parse_all<'b, T>(
    unparsed: &[UnparsedRegistration<'b>],
    limits: QueryLimits,
    consume: impl FnOnce(&mut dyn Iterator<Item = ParseResult<'b>>) -> T,
) -> T {
    let thread_count = (processors() - 1).min(unparsed.len() / MIN_QUERIES_PER_THREAD);
    if thread_count == 0 {
        return consume(&mut unparsed.iter().map(|input| parse_one(input, limits)));
    }
    std::thread::scope(|scope| {
        // Chunks are assigned round-robin, so that no thread runs far ahead of the others.
        let receivers: Vec<Receiver<Vec<ParseResult<'b>>>> = (0..thread_count)
            .map(|first_chunk| {
                let (sender, receiver) = sync_channel(MAX_QUEUED_CHUNKS);
                scope.spawn(move || {
                    for chunk in unparsed.chunks(CHUNK_SIZE).skip(first_chunk).step_by(thread_count) {
                        let parsed = chunk.iter().map(|input| parse_one(input, limits)).collect();
                        // The receiver is gone if the consumer stopped early.
                        if sender.send(parsed).is_err() {
                            return;
                        }
                    }
                });
                receiver
            })
            .collect();
        // A closed channel means the end of the input, or a panic, which the scope propagates.
        consume(&mut receivers.iter().cycle().map_while(|receiver| receiver.recv().ok()).flatten())
    })
}

fn parse_one<'b>(input: &UnparsedRegistration<'b>, limits: QueryLimits) -> ParseResult<'b> {
    let context = StaticContext { namespaces: input.namespaces, limits };
    let refusal = |error| (input.row, input.id, error);
    let module = parse(input.query, &context).map_err(refusal)?;
    refuse_ineffective_except(&module, input.query, &context).map_err(refusal)?;
    Ok(Registration {
        id: input.id.into(),
        query: input.query.into(),
        namespaces: input.namespaces.iter().map(|(prefix, uri)| ((*prefix).to_owned(), (*uri).to_owned())).collect(),
        stream: input.stream.map(Into::into),
        notify_empty: input.notify_empty,
        module,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(queries: &[String]) -> Vec<UnparsedRegistration<'_>> {
        let input = queries.iter().map(String::as_str).zip(0..);
        let row = |(query, row)| UnparsedRegistration {
            row,
            id: query,
            query,
            namespaces: &[],
            stream: None,
            notify_empty: false,
        };
        input.map(row).collect()
    }

    /// Every seventh query has a syntax error.
    fn queries(count: usize) -> Vec<String> {
        (0..count).map(|row| if row % 7 == 3 { format!("({row}") } else { format!("//a{row}") }).collect()
    }

    #[test]
    fn in_order() {
        for count in [0, 1, CHUNK_SIZE, CHUNK_SIZE + 1, 5_000] {
            let queries = queries(count);
            let found: Vec<(String, bool)> = parse_all(&rows(&queries), QueryLimits::default(), |parsed| {
                parsed
                    .map(|parsed| match parsed {
                        Ok(registration) => (registration.query.to_string(), true),
                        Err((row, id, _)) => {
                            assert_eq!(queries[row as usize], id);
                            (id.to_owned(), false)
                        }
                    })
                    .collect()
            });
            let expected: Vec<(String, bool)> =
                queries.iter().enumerate().map(|(row, query)| (query.clone(), row % 7 != 3)).collect();
            assert!(found == expected, "{count}");
        }
    }

    #[test]
    fn taking_may_end_early() {
        let queries = queries(5_000);
        let taken = parse_all(&rows(&queries), QueryLimits::default(), |parsed| parsed.take(150).count());
        assert_eq!(taken, 150);
    }
}
