//! The warning about subscriptions whose cost grows with their number: those in a large crowd, over all segments.

use super::View;
use super::screening::{Screen, Suspect};
use crate::index::{self, CrowdKey, Crowds, MANY_UNINDEXED, Segment, Signature, unindexed_warning};
use crate::population::{self, SnapshotSegment};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use std::cell::RefCell;

/// How many queries of a crowd a segment has for live subscriptions whose ids start with `prefix`.
fn count<S: population::Segment>(part: &SnapshotSegment<S>, crowds: &Crowds, crowd: u64, prefix: &str) -> usize {
    crowds.count(crowd, |own| {
        !part.removed.contains(own) && (prefix.is_empty() || part.segment.id(own).starts_with(prefix))
    })
}

/// Tells the forms of filters that may have a large crowd.
struct CrowdedForms<'v> {
    filters: &'v index::Snapshot,
    known: RefCell<HashMap<u64, bool, FixedState>>,
}

impl CrowdedForms<'_> {
    fn contains(&self, form: u64) -> bool {
        if let Some(known) = self.known.borrow().get(&form) {
            return *known;
        }
        let segments = || self.filters.segments.iter().map(|part| &part.segment);
        let mut rows = segments().flat_map(|segment| segment.signatures_of(form)).flat_map(|signature| signature.rows);
        // Most forms are too rare to be worth examining or remembering.
        rows.nth(MANY_UNINDEXED - 1).is_some() && {
            let is_crowded = segments().map(|segment| segment.crowds(form).largest()).sum::<usize>() >= MANY_UNINDEXED;
            self.known.borrow_mut().insert(form, is_crowded);
            is_crowded
        }
    }
}

impl Screen for (&CrowdedForms<'_>, &Segment) {
    fn suspects(&mut self, signature: &Signature) -> bool {
        self.0.contains(self.1.form_of(signature))
    }

    fn stands_out(&mut self, _: &Signature, _: u32) -> bool {
        true
    }
}

impl View {
    /// Of the subscriptions with these ids the first of each form that is in a large crowd, by its place among the ids,
    /// with the warning. Only subscriptions whose ids start with `prefix` count.
    pub fn unindexed(&self, ids: &[&str], prefix: &str) -> Vec<(usize, String)> {
        let found = self.unindexed_filters(ids, prefix);
        found.into_iter().map(|(place, count)| (place, unindexed_warning(count))).collect()
    }

    fn unindexed_filters(&self, ids: &[&str], prefix: &str) -> Vec<(usize, usize)> {
        let forms = CrowdedForms { filters: &self.filters, known: RefCell::default() };
        let mut keys: HashMap<(*const Segment, u32), Option<CrowdKey>, FixedState> = HashMap::default();
        let (mut reported, mut counted): (HashSet<u64, FixedState>, HashSet<u64, FixedState>) = Default::default();
        let mut found = Vec::new();
        for Suspect { place, segment, subscription } in self.suspects(ids, |segment| (&forms, segment)) {
            let view = segment.view();
            let row = view.row_of(subscription);
            let signature = view.signature_of(row);
            let form = segment.form_of(&signature);
            if reported.contains(&form) || !forms.contains(form) {
                continue;
            }
            let key = keys.entry((segment, signature.number)).or_insert_with(|| segment.crowd_key(&signature));
            let crowd = key.as_ref().map(|key| segment.crowd_of(key, &signature, row));
            if let Some(crowd) = crowd.filter(|crowd| counted.insert(*crowd)) {
                let parts = self.filters.segments.iter();
                let count: usize = parts.map(|part| count(part, &part.segment.crowds(form), crowd, prefix)).sum();
                if count >= MANY_UNINDEXED {
                    reported.insert(form);
                    found.push((place, count));
                }
            }
        }
        found
    }
}
