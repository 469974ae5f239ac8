//! From the rows that a matcher finds to its [`Matches`]: what matchers outside of this crate stand on.

use super::postponed;
use super::results::{Matches, append};
use super::verify::Verifier;
use crate::Snapshot;
use crate::budget::Budget;
use sardonyx_document::Document;
use sardonyx_query::ir::symbols::DocumentSymbols;

/// What a matcher says of a row of a segment; of the others it says that the document does not satisfy them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// The document satisfies it.
    Satisfied(u32),
    /// The document may satisfy it: it is verified.
    Candidate(u32),
}

/// The answers to one document, while a matcher finds them segment by segment.
#[derive(Debug)]
pub struct Answers<'a> {
    snapshot: &'a Snapshot,
    document: &'a Document,
    stream: Option<&'a str>,
    budget: Budget,
    /// Segments and rows that cost more than one evaluation may at first.
    put_off: Vec<(usize, u32)>,
    matches: Matches,
}

impl<'a> Answers<'a> {
    /// Nothing found yet; `cost_limit` bounds all verifications together.
    pub fn new(
        snapshot: &'a Snapshot,
        document: &'a Document,
        stream: Option<&'a str>,
        cost_limit: u64,
    ) -> Answers<'a> {
        let budget = postponed::budget(cost_limit, snapshot);
        Answers { snapshot, document, stream, budget, put_off: Vec::new(), matches: Matches::default() }
    }

    /// Takes what was found in a segment, each row once; `symbols` are the document's names there, see
    /// [`resolve`](super::resolve).
    pub fn add(&mut self, segment: usize, symbols: &DocumentSymbols, found: impl Iterator<Item = Found>) {
        let view = self.snapshot.segments[segment].segment.view();
        let mut verifier = Verifier::new(self.document, symbols);
        let (mut constants, mut satisfied) = (Vec::new(), Vec::new());
        for found in found {
            let row = match found {
                Found::Satisfied(row) => row,
                Found::Candidate(row) => {
                    let signature = view.signature_of(row);
                    view.constants(&signature, row, &mut constants);
                    match verifier.verify(view.query(&signature), signature.plain, &constants, 0, &mut self.budget) {
                        Ok(true) => row,
                        Ok(false) => continue,
                        Err(_) => {
                            self.put_off.push((segment, row));
                            continue;
                        }
                    }
                }
            };
            append(&mut satisfied, view.subscriptions_of(row));
        }
        self.matches.add(self.snapshot, segment, self.stream, satisfied);
    }

    /// The answers, when all segments were asked.
    pub fn finish(mut self) -> Matches {
        postponed::decide(self.put_off, self.budget, self.snapshot, self.document, self.stream, &mut self.matches);
        self.matches
    }
}
