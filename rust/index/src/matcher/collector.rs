//! Lets a matcher in another crate, such as XPush, report rows and get [`Matches`].
//!
//! The collector does the work that all matchers share: it verifies candidates within the budget, maps rows to
//! subscriptions, and drops the subscriptions that were removed or read another stream.

use super::postponed;
use super::results::{Matches, append};
use super::verify::{DOCUMENT_NODE, Verifier};
use crate::Snapshot;
use crate::budget::Budget;
use sardonyx_document::Document;
use sardonyx_query::ir::symbols::DocumentSymbols;

/// A row that a matcher reports. Any row that it does not report counts as not satisfied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundRow {
    Satisfied(u32),
    /// The row may be satisfied, and has to be verified.
    Candidate(u32),
}

/// Accumulates the matches of one document. Call [`Self::add`] for each segment, and then [`Self::finish`].
#[derive(Debug)]
pub struct MatchCollector<'a> {
    snapshot: &'a Snapshot,
    document: &'a Document,
    stream: Option<&'a str>,
    budget: Budget,
    /// The segment and row of each candidate that exceeded its first allowance.
    postponed_rows: Vec<(usize, u32)>,
    matches: Matches,
}

impl<'a> MatchCollector<'a> {
    /// `cost_limit` bounds all verifications together.
    pub fn new(
        snapshot: &'a Snapshot,
        document: &'a Document,
        stream: Option<&'a str>,
        cost_limit: u64,
    ) -> MatchCollector<'a> {
        let budget = postponed::budget(cost_limit, snapshot);
        MatchCollector { snapshot, document, stream, budget, postponed_rows: Vec::new(), matches: Matches::default() }
    }

    /// Adds the rows found in one segment, each of which must occur only once. `symbols` maps the document's names to
    /// that segment's symbols.
    pub fn add(&mut self, segment: usize, symbols: &DocumentSymbols, found: impl Iterator<Item = FoundRow>) {
        let view = self.snapshot.segments[segment].segment.view();
        let mut verifier = Verifier::new(self.document, symbols);
        let (mut constants, mut satisfied) = (Vec::new(), Vec::new());
        for found in found {
            let row = match found {
                FoundRow::Satisfied(row) => row,
                FoundRow::Candidate(row) => {
                    let signature = view.signature_of(row);
                    view.constants(&signature, row, &mut constants);
                    match verifier.verify(
                        view.query(&signature),
                        signature.plain,
                        &constants,
                        DOCUMENT_NODE,
                        &mut self.budget,
                    ) {
                        Ok(true) => row,
                        Ok(false) => continue,
                        Err(_) => {
                            self.postponed_rows.push((segment, row));
                            continue;
                        }
                    }
                }
            };
            append(&mut satisfied, view.subscriptions_of(row));
        }
        self.matches.add(self.snapshot, segment, self.stream, satisfied);
    }

    /// Retries the postponed rows with the remaining budget, and returns all matches.
    pub fn finish(mut self) -> Matches {
        postponed::decide(
            self.postponed_rows,
            self.budget,
            self.snapshot,
            self.document,
            self.stream,
            &mut self.matches,
        );
        self.matches
    }
}
