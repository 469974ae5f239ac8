//! The stage of the [`Decider`] for the rows that are members of groups, and therefore in no posting.

use super::{Decider, DeciderBuffers};
use crate::matcher::results::append;
use crate::matcher::structural::hit_nodes::DocumentHits;
use crate::segment::Signature;
use crate::segment::predicates::NO_POSTING;
use smallvec::SmallVec;

impl Decider<'_> {
    /// Runs the groups whose context paths the document has. Reports the rows that they prove, and defers the rows
    /// that they cannot decide.
    #[inline(never)]
    pub(in crate::matcher) fn decide_groups(&mut self) {
        let groups = self.segment.groups();
        let postings = groups.contexts[..groups.contexts.len() - 1].iter().map(|context| context.posting);
        let is_reached = |(_, posting): &(usize, u32)| *posting == NO_POSTING || self.walker.hit.contains(*posting);
        let contexts: SmallVec<usize, 8> =
            postings.enumerate().filter(is_reached).map(|(context, _)| context).collect();
        if contexts.is_empty() {
            return;
        }
        let DeciderBuffers { hit_lookup, group_matcher, deferred, .. } = &mut *self.buffers;
        let postings = contexts.iter().map(|context| groups.contexts[*context].posting);
        hit_lookup.request_all(postings.filter(|posting| *posting != NO_POSTING));
        hit_lookup.resolve(&self.walker.hit_nodes);
        let hits = DocumentHits { document: self.document, hit_nodes: &self.walker.hit_nodes, hit_lookup };
        group_matcher.run((self.view, groups), &contexts, hits, &mut self.verifier, self.budget);
        hit_lookup.clear(self.predicates.posting_count());
        let found = &group_matcher.found;
        self.decisions.rows.candidates += found.candidates;
        self.decisions.rows.decided += found.candidates - found.unsure.len() as u64;
        self.decisions.satisfied.reserve(found.satisfied.len());
        for row in &found.satisfied {
            append(&mut self.decisions.satisfied, self.view.subscriptions_of(*row));
        }
        let mut signature: Option<Signature> = None;
        for &row in &found.unsure {
            signature.take_if(|signature| !signature.rows.contains(&row));
            let number = signature.get_or_insert_with(|| self.view.signature_of(row)).number;
            match deferred.last_mut() {
                Some((last_number, rows)) if (*last_number, rows.end) == (number, row) => rows.end += 1,
                _ => deferred.push((number, row..row + 1)),
            }
        }
    }
}

impl DeciderBuffers {
    /// Whether a row has passed the columns of a group in the last document.
    pub(in crate::matcher) fn has_passed_group(&self, row: u32) -> bool {
        let found = &self.group_matcher.found;
        found.satisfied.contains(&row) || found.unsure.contains(&row)
    }
}
