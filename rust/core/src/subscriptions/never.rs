//! Filters that no document can satisfy.

use super::View;
use super::screening::{Screen, Suspect};
use sardonyx_index::{Segment, Signature};
use sardonyx_query::ir::cells::ConstantRef;
use sardonyx_query::ir::display::Printer;
use sardonyx_query::lint::never::Judge;

/// Judges the rows of one segment.
pub(super) struct Hopeless<'v> {
    segment: &'v Segment,
    view: sardonyx_index::SegmentView<'v>,
    constants: Vec<ConstantRef<'v>>,
}

impl<'v> Hopeless<'v> {
    pub(super) fn new(segment: &'v Segment) -> Hopeless<'v> {
        Hopeless { segment, view: segment.view(), constants: Vec::new() }
    }

    /// Why a row can never match, if that is known, and whether the answer depends on the constants.
    fn verdict(&mut self, signature: &Signature, row: u32, prefixes: &[(&str, &str)]) -> (Option<String>, bool) {
        self.view.constants(signature, row, &mut self.constants);
        let (query, symbols) = (self.view.source(signature), self.segment.symbols());
        let judge = Judge::new(Printer { query, constants: &self.constants, symbols, prefixes: Some(prefixes) });
        (judge.verdict(), judge.looked.get())
    }
}

impl Screen for Hopeless<'_> {
    fn suspects(&mut self, signature: &Signature) -> bool {
        self.verdict(signature, signature.rows.start, &[]) != (None, false)
    }

    fn stands_out(&mut self, signature: &Signature, row: u32) -> bool {
        self.verdict(signature, row, &[]).0.is_some()
    }
}

impl View {
    /// Of the filters with these ids those that can never match, each by its place among the ids, and why.
    pub fn never_matching(&self, ids: &[&str]) -> Vec<(usize, String)> {
        let reason = |Suspect { place, segment, subscription }| {
            let mut hopeless = Hopeless::new(segment);
            let row = hopeless.view.row_of(subscription);
            let signature = hopeless.view.signature_of(row);
            Some((place, hopeless.verdict(&signature, row, &segment.prefixes_of(subscription)).0?))
        };
        self.suspects(ids, Hopeless::new).into_iter().filter_map(reason).collect()
    }
}
