//! Finds the few filters of a registration that deserve a warning, without looking each one up by its id.
//!
//! Most of what can be said of a filter follows from its signature. So a large batch is screened signature by signature,
//! in the order in which the index stores them, and only the rows that stand out are matched with the ids.

use super::View;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::population::{PopulationSegment as _, SnapshotSegment};
use sardonyx_index::{Segment, Signature};

/// Screening a signature or a row costs at most this fraction of looking up an id.
const CHEAPER: usize = 4;

/// Tells the filters of one segment that may deserve a warning from those that certainly do not.
pub(super) trait Screen {
    /// False if no row of the signature stands out, whatever its constants are.
    fn suspects(&mut self, signature: &Signature) -> bool;

    /// Whether a row of a suspected signature stands out. The rows of a signature are asked one after the other.
    fn stands_out(&mut self, signature: &Signature, row: u32) -> bool;
}

/// A filter among some ids.
pub(super) struct Suspect<'v> {
    /// Its place among the ids.
    pub(super) place: usize,
    pub(super) segment: &'v Segment,
    pub(super) subscription: u32,
}

impl View {
    /// The filters with these ids that stand out, and perhaps others, in the order of the ids.
    pub(super) fn suspects<'v, S: Screen>(
        &'v self,
        ids: &[&str],
        screen_of: impl Fn(&'v Segment) -> S,
    ) -> Vec<Suspect<'v>> {
        let mut standing_out: HashMap<&str, (&Segment, u32), FixedState> = HashMap::default();
        let mut unscreened: Vec<&SnapshotSegment<Segment>> = Vec::new();
        for part in &self.filters.segments {
            let segment = &*part.segment;
            match screened(segment, CHEAPER * ids.len(), &screen_of) {
                Some(found) => {
                    let live = found.into_iter().filter(|subscription| !part.removed.contains(*subscription));
                    standing_out.extend(live.map(|subscription| (segment.id(subscription), (segment, subscription))));
                }
                None => unscreened.push(part),
            }
        }
        if standing_out.is_empty() && unscreened.is_empty() {
            return Vec::new();
        }
        let find = |id: &str| {
            let looked_up = || unscreened.iter().rev().find_map(|part| Some((&*part.segment, part.find(id)?)));
            standing_out.get(id).copied().or_else(looked_up)
        };
        let found = ids.iter().enumerate().filter_map(|(place, id)| Some((place, find(id)?)));
        found.map(|(place, (segment, subscription))| Suspect { place, segment, subscription }).collect()
    }
}

/// The subscriptions of a segment that stand out; none if more than `most` signatures or rows would have to be screened.
pub(super) fn screened<'v, S: Screen>(
    segment: &'v Segment,
    most: usize,
    screen_of: impl Fn(&'v Segment) -> S,
) -> Option<Vec<u32>> {
    let view = segment.view();
    if view.signature_count() as usize > most {
        return None;
    }
    let mut screen = screen_of(segment);
    let signatures = (0..view.signature_count()).map(|number| view.signature(number));
    let suspected: Vec<Signature> = signatures.filter(|signature| screen.suspects(signature)).collect();
    if suspected.iter().map(|signature| signature.rows.len()).sum::<usize>() > most {
        return None;
    }
    let mut found = Vec::new();
    for signature in &suspected {
        let rows = signature.rows.clone().filter(|row| screen.stands_out(signature, *row));
        found.extend(rows.flat_map(|row| view.subscriptions_of(row)));
    }
    Some(found)
}
