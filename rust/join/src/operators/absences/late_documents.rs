//! Lets absences use late documents. Other operators ignore such documents.
//!
//! In every runner, a late reply counts for the absences that have not been reported yet. The exception is a reply
//! that is also a request with the same key, such as a heartbeat. If it ended one deadline without opening the next, the
//! silence after it would never be reported. So it leaves the deadline open, and marks the absence (`cases.rs`).
//!
//! If the runner reports frontiers (`time/frontiers.rs`), a late request opens its deadlines, provided that the state
//! still has all replies that may have followed it. The state keeps those replies while an input of requests is unread,
//! and while publishers may be repeating what they could not send during downtime. A backlog thus keeps its absences
//! even if other streams have moved the watermark.

use super::AbsenceOperator;
use super::watches::WatchId;
use crate::ids::{TupleId, ValueId};
use crate::plan::absences::shapes::WatchPlan;
use crate::plan::budget::Budget;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::admission::ArrivedDocument;
use crate::state::tuples::lifecycle::WITHOUT_POSTINGS;
use crate::state::tuples::tuple::{NOT_POSTED, Tuple};
use std::collections::BTreeSet;
use std::ops::Range;

/// Follows the stream sets for which a document was late, if that document has opened its deadlines all the same. Saved
/// states contain it.
const HAS_DEADLINES: StreamSetId = StreamSetId::MAX;

/// An index by value of the watches of late requests. Their tuples have no postings, since other operators would find
/// those.
#[derive(Debug, Default)]
pub(super) struct LateRequests {
    by_value: BTreeSet<(ValueId, WatchId)>,
    /// The serials of the tuples of the latest late document that opens deadlines.
    opening: Range<u64>,
}

impl LateRequests {
    pub(super) fn len(&self) -> usize {
        self.by_value.len()
    }

    pub(super) fn with_value(&self, value: ValueId) -> impl Iterator<Item = WatchId> {
        self.by_value.range((value, 0)..=(value, WatchId::MAX)).map(|(_, watch)| *watch)
    }
}

/// How much of a late document the absences could use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LateUse {
    /// At most the document's replies.
    Replies,
    /// Also its requests, but some join still misses the document.
    Requests,
    /// No join misses the document, so it needs no dead letter.
    All,
}

impl AbsenceOperator<'_> {
    /// Stores the requests and replies of a document that is late for all joins. The engine shows them to the watches
    /// when it commits.
    pub(crate) fn accept_late(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        budget: &mut Budget,
        has_room: bool,
    ) -> LateUse {
        let opens = self.may_open_late(population, arrived) && has_room;
        let first = self.state.last_serial + 1;
        // A bucket derives its watches again in each batch, so it must store the reply in any case.
        let is_posted = !opens && (has_room || self.state.partition.is_some());
        self.store_late(population, arrived, budget, opens, is_posted);
        if opens {
            self.watches.late.opening = first..self.state.last_serial + 1;
            self.record_opened(first);
        }
        if self.serves_late(population, arrived, opens) {
            LateUse::All
        } else if opens {
            LateUse::Requests
        } else {
            LateUse::Replies
        }
    }

    /// Lets absences use a document that other joins have accepted, and whose tuples have the serials from `first` on.
    /// Returns whether no join misses the document.
    pub(crate) fn accept_partly_late(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        first: u64,
    ) -> bool {
        let opens = self.may_open_late(population, arrived);
        if opens {
            self.watches.late.opening = first..self.state.last_serial + 1;
            self.record_opened(first);
        }
        self.serves_late(population, arrived, opens)
    }

    /// Records that the late document whose tuples have the serials from `first` on opens its deadlines.
    pub(crate) fn record_opened(&mut self, first: u64) {
        let mut tuples = self.state.uncommitted.iter().map(|(_, id)| &self.state.tuples[*id]);
        if let Some(tuple) = tuples.find(|tuple| tuple.serial >= first && tuple.roots.len() == 1)
            && let Some(sets) = self.state.late_documents.get_mut(&tuple.roots[0].document)
        {
            sets.push(HAS_DEADLINES);
        }
    }

    /// Whether a reply that is not earlier was too late to open deadlines like that of `request`. No late document continues a chain.
    #[inline]
    pub(super) fn cannot_renew(&self, request: &Tuple, reply: &Tuple, set: StreamSetId) -> bool {
        self.state.is_late_for(reply, set)
            && request.time <= reply.time
            && (request.roots.len() > 1 || !self.state.is_late_for(reply, HAS_DEADLINES))
    }

    /// Whether a late document has a request, and the state has all replies that may have followed it.
    fn may_open_late(&self, population: &Population, arrived: &ArrivedDocument<'_>) -> bool {
        let mut watch_plans = arrived.witnesses.iter().filter_map(|witness| population.watch_plan(witness.source));
        self.waiting.frontiers.is_used
            && watch_plans.any(WatchPlan::opens_absences)
            && self.waiting.frontiers.has_replies_after(arrived.stream.as_deref(), arrived.time)
    }

    /// Whether all joins for which a document is late are absences that can use the document all the same.
    fn serves_late(&self, population: &Population, arrived: &ArrivedDocument<'_>, opens: bool) -> bool {
        let is_expected = self.waiting.frontiers.expects(arrived.stream.as_deref().unwrap_or_default(), arrived.time);
        let late = arrived.lateness.as_ref().map_or(&[][..], |late| &late.sets);
        let is_served = |id: SourceId| {
            let Some(source) = population.parts().sources.get(id) else { return true };
            !late.iter().any(|set| source.stream_sets.contains_key(set))
                || population.watch_plan(id).is_some_and(|watch_plan| {
                    watch_plan.are_only_absences(source)
                        && (opens || !watch_plan.opens_absences())
                        && (is_expected || watch_plan.request_streams.is_empty())
                })
        };
        self.waiting.frontiers.is_used
            && !arrived.witnesses.is_empty()
            && arrived.witnesses.iter().all(|witness| is_served(witness.source))
    }

    /// Stores the replies of a late document, and also its requests if it `opens` deadlines. If `is_posted`, the
    /// requests that arrive later and look back find these replies too.
    pub(crate) fn store_late(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        budget: &mut Budget,
        opens: bool,
        is_posted: bool,
    ) {
        let document = self.state.add_document(arrived);
        // A request that opens no deadline may still be the twin of a reply.
        let needs_requests = opens || arrived.witnesses.len() > 1;
        let is_needed = |watch_plan: &&WatchPlan| {
            watch_plan.concerns_requests(arrived.witnesses.len()) || (needs_requests && watch_plan.opens_absences())
        };
        for witness in &arrived.witnesses {
            if let Some(watch_plan) = population.watch_plan(witness.source).filter(is_needed) {
                let look_back = watch_plan.look_back(self.state.expiry.grace(&self.state.settings)).unwrap_or(0);
                let until = if is_posted { arrived.time.saturating_add(look_back) } else { WITHOUT_POSTINGS };
                let tuple = self.state.tuple_from_witness(population, arrived, witness, document, &mut budget.cost);
                let (serial, id) = (tuple.serial, self.state.store_until(population, tuple, until));
                self.state.uncommitted.push((serial, id));
            }
        }
        self.state.drop_document_if_unused(document);
    }

    /// Opens the watches of a late request that has been accepted, and shows them the kept replies.
    pub(super) fn watch_late(&mut self, population: &Population, watch_plan: &WatchPlan, id: TupleId) {
        if !self.watches.late.opening.contains(&self.state.tuples[id].serial) {
            return;
        }
        for (awaited, shapes) in watch_plan.shapes.iter().filter(|(awaited, _)| !awaited.is_next) {
            if !self.state.is_late_for(&self.state.tuples[id], shapes[0].stream_set) {
                continue;
            }
            self.open_watch(id, *awaited, shapes);
            if let Some(watch) = self.watches.find(id, *awaited) {
                self.index_late_watch(watch);
            }
        }
        let times = self.state.tuples[id].time.saturating_add(self.shortest_gap(watch_plan))..=i64::MAX;
        for reply in self.kept_replies(id, &self.rarest_operands(watch_plan, id, true), times) {
            self.offer_to_watches(population, id, reply);
        }
    }

    /// Lets replies find a watch whose request has no postings.
    pub(super) fn index_late_watch(&mut self, id: WatchId) {
        let cells = &self.state.tuples[self.watches.by_id[id].left].cells;
        if cells.iter().all(|cell| cell.posting == NOT_POSTED) {
            self.watches.late.by_value.extend(cells.iter().map(|cell| (cell.value, id)));
        }
    }

    pub(super) fn unindex_late_watch(&mut self, id: WatchId, request: TupleId) {
        if !self.watches.late.by_value.is_empty() {
            self.state.tuples[request]
                .cells
                .iter()
                .for_each(|cell| _ = self.watches.late.by_value.remove(&(cell.value, id)));
        }
    }

    /// The watch must not be packed.
    pub(super) fn has_late_request(&self, id: WatchId) -> bool {
        let first = self.state.tuples[self.watches.by_id[id].left].cells.first();
        first.is_some_and(|cell| self.watches.late.by_value.contains(&(cell.value, id)))
    }

    /// Returns the watched late requests that share a value of `operands` with a reply.
    pub(super) fn late_requests(&self, reply: TupleId, operands: &[OperandId]) -> BTreeSet<TupleId> {
        let cells = operands.iter().flat_map(|operand| self.state.tuples[reply].cells_of(*operand));
        let watches = cells.flat_map(|cell| self.watches.late.with_value(cell.value));
        watches.map(|watch| self.watches.by_id[watch].left).collect()
    }
}
