//! Comparisons by `<` and `>` with the items of a long sequence, answered from its sorted keys.
//!
//! The keys that satisfy such a comparison are at one end of the sorted list. Their number is a rank. Their *hull* is the
//! shortest range of places that contains all their items. A search for any such item succeeds at the start of the hull.
//! If the items are about in the order of the key, as in a log or a table of rates, the hull has few other items.

use super::{Comparison, ENTRY, Keyed, Keys, OPERAND, Subject, within};
use crate::eval::derived::Derivation;
use crate::eval::value::{Long, NodeRef, Whole};
use crate::eval::{Context, Evaluation};
use crate::ir::cells::{Axis, CompareOp, Expr, ExprId, NONE, NodeTest, PathStart};
use crate::library::{Atomic, AtomicType, Item, Outcome, compare};
use std::cmp::Ordering;
use std::ops::Range;
use std::rc::Rc;

/// About the cost of computing and sorting the key of one item.
const SORTING: usize = 32;

/// The keys of a sequence in one domain, without NaN.
#[derive(Debug)]
pub(super) struct Sorted<'d> {
    /// Ascending.
    values: Vec<Atomic<'d>>,
    /// The hulls of the 1, 2, ... least values, and of the greatest.
    least: Vec<Range<u32>>,
    greatest: Vec<Range<u32>>,
}

/// The places in a whole sequence outside of which a requirement is not met, and raises no error.
pub(super) struct Hull {
    pub(super) places: Range<usize>,
    /// Whether the requirement is met at all of these places.
    pub(super) is_exact: bool,
}

impl Hull {
    pub(super) fn within(&self, range: &Range<usize>) -> Range<usize> {
        let start = self.places.start.clamp(range.start, range.end);
        start..self.places.end.clamp(start, range.end)
    }
}

fn is_less(op: CompareOp) -> bool {
    matches!(op, CompareOp::Less | CompareOp::LessEqual)
}

fn growing_hulls(places: impl Iterator<Item = u32>) -> Vec<Range<u32>> {
    let (mut start, mut end) = (u32::MAX, 0);
    let extend = |place: u32| {
        (start, end) = (start.min(place), end.max(place + 1));
        start..end
    };
    places.map(extend).collect()
}

impl<'d> Evaluation<'_, 'd> {
    /// How many items pass a predicate such as `number(price) > $limit`, if the sorted keys can answer that.
    pub(in crate::eval) fn rank(&mut self, whole: Whole<'_, 'd>, predicate: ExprId) -> Outcome<Option<usize>> {
        let Some(comparison) = self.ordering(predicate) else { return Ok(None) };
        let keys = self.keys(whole, Some((comparison.key, Subject::Context, &[])), comparison.is_general, false)?;
        let Some(keys) = keys.filter(|keys| !keys.has_several) else { return Ok(None) };
        let values = self.operand_values(&comparison, whole.len(), Context::of(NodeRef::ROOT))?;
        let Some([value]) = values.as_deref() else { return Ok(None) };
        Ok(self.count_satisfying(&keys, comparison.op, value)?.map(|(count, _)| count))
    }

    /// Whether [`Self::rank`] may answer for a predicate.
    pub(in crate::eval) fn is_ranking(&mut self, predicate: ExprId) -> bool {
        self.ordering(predicate).is_some()
    }

    fn ordering(&mut self, predicate: ExprId) -> Option<Comparison> {
        let facts = self.query.facts(predicate);
        let comparison = self.comparison(predicate, Subject::Context, &[])?;
        let is_order = !matches!(comparison.op, CompareOp::Equal | CompareOp::NotEqual) && !comparison.is_of_nodes;
        (is_order && facts.has_variables() && !facts.uses_position()).then_some(comparison)
    }

    /// The hull of the items for which a comparison has the `wanted` truth value.
    pub(super) fn key_hull(
        &mut self,
        whole: Whole<'_, 'd>,
        comparison: &Comparison,
        (subject, wanted): (Subject, bool),
        context: Context,
    ) -> Outcome<Option<Hull>> {
        let key = (comparison.key, subject, &comparison.key_lets[..]);
        if !self.query.facts(comparison.operand).is_closed()
            && let Some(keys) = self.keys_to_sort(whole, Some(key), comparison.is_general)?
            && let Some([value]) = self.operand_values(comparison, whole.len(), context)?.as_deref()
        {
            return self.hull(&keys, whole.len(), (comparison.op, wanted), value);
        }
        Ok(None)
    }

    /// The places among some items outside of which the general comparison `item op value` is false.
    #[inline(never)]
    pub(in crate::eval) fn ordered_places(
        &mut self,
        long: Long<'_, 'd>,
        op: CompareOp,
        value: &Atomic<'d>,
    ) -> Outcome<Range<usize>> {
        if self.nesting > 0
            && !matches!(op, CompareOp::Equal | CompareOp::NotEqual)
            && let Some(keys) = self.keys_to_sort(long.whole, None, true)?
            && let Some(hull) = self.hull(&keys, long.whole.len(), (op, true), value)?
        {
            let places = hull.within(&long.range);
            return Ok(places.start - long.range.start..places.end - long.range.start);
        }
        Ok(0..long.range.len())
    }

    /// The hull of a comparison such as `. << $line`, if the items are nodes in document order.
    pub(super) fn node_hull(
        &mut self,
        whole: Whole<'_, 'd>,
        comparison: &Comparison,
        subject: Subject,
        context: Context,
    ) -> Outcome<Option<Hull>> {
        let is_subject = match self.query.expr(comparison.key) {
            Expr::Variable(slot) => subject == Subject::Variable(slot),
            Expr::Path(PathStart::Context, first) => self
                .query
                .steps(first)
                .all(|step| (step.axis, step.test, step.predicates) == (Axis::SelfAxis, NodeTest::Node, NONE)),
            key => key == Expr::ContextItem,
        };
        if !is_subject || !whole.is_in_document_order() {
            return Ok(None);
        }
        let operand = self.attempt(OPERAND * whole.len() as u64, |run| {
            run.items_after(&comparison.operand_lets, comparison.operand, context)
        })?;
        let Some(&[Item::Node(node)]) = operand.as_deref() else { return Ok(None) };
        self.charge(ENTRY)?;
        let [before, up_to] = [node, node + 1].map(|end| match whole {
            Whole::Nodes(all) => all.nodes.partition_point(|other| other.id() < end),
            Whole::Items(all) => all.items.partition_point(|other| matches!(other, Item::Node(id) if *id < end)),
        });
        let places = match comparison.op {
            CompareOp::Less => 0..before,
            CompareOp::Equal => before..up_to,
            CompareOp::Greater => up_to..whole.len(),
            _ => return Ok(None),
        };
        Ok(Some(Hull { places, is_exact: true }))
    }

    /// Returns the keys once the work since their first request exceeds the cost of sorting them.
    fn keys_to_sort(
        &mut self,
        whole: Whole<'_, 'd>,
        key: Option<Keyed<'_>>,
        is_general: bool,
    ) -> Outcome<Option<Rc<Keys<'d>>>> {
        let name = self.key_of(Derivation::SortingIsDue, whole, key.map(|(key, ..)| key));
        match self.derived(&name, (SORTING * whole.len(), false), |_| Ok(true))? {
            Some(_) => self.keys(whole, key, is_general, true),
            None => Ok(None),
        }
    }

    /// The hull of the items, among `size`, for which `key op value` has the `wanted` truth value.
    fn hull(
        &mut self,
        keys: &Keys<'d>,
        size: usize,
        (op, wanted): (CompareOp, bool),
        value: &Atomic<'d>,
    ) -> Outcome<Option<Hull>> {
        let Some((satisfying, sorted)) = self.count_satisfying(keys, op, value)? else { return Ok(None) };
        // The comparison is also false for a missing key and for NaN, which are not in the sorted list.
        if !wanted && (keys.has_several || sorted.values.len() < size) {
            return Ok(None);
        }
        let count = if wanted { satisfying } else { size - satisfying };
        let hulls = if is_less(op) == wanted { &sorted.least } else { &sorted.greatest };
        let places = hulls[..count].last().map_or(0..0, |hull| hull.start as usize..hull.end as usize);
        Ok(Some(Hull { is_exact: !keys.has_several && places.len() == count, places }))
    }

    /// How many keys satisfy `key op value`, with the sorted keys; `None` if a comparison may fail.
    fn count_satisfying(
        &mut self,
        keys: &Keys<'d>,
        op: CompareOp,
        value: &Atomic<'d>,
    ) -> Outcome<Option<(usize, Rc<Sorted<'d>>)>> {
        let Some((wanted, probe)) = keys.probe(value).filter(|_| keys.failing.is_empty() && !keys.is_mixed) else {
            return Ok(None);
        };
        let Some(sorted) = self.sorted(keys, wanted)? else { return Ok(None) };
        self.charge(ENTRY * (2 + probe.read_bytes() as u64 / 4))?;
        let holds = |key: &Atomic<'_>| matches!(compare::general(op, key, &probe), Ok(true));
        let count = match is_less(op) {
            true => sorted.values.partition_point(holds),
            false => sorted.values.len() - sorted.values.partition_point(|key| !holds(key)),
        };
        Ok(Some((count, sorted)))
    }

    fn sorted(&mut self, keys: &Keys<'d>, wanted: AtomicType) -> Outcome<Option<Rc<Sorted<'d>>>> {
        if let Some((_, sorted)) = keys.sorted.borrow().iter().find(|(domain, _)| *domain == wanted) {
            return Ok(sorted.clone());
        }
        let read: usize = keys.values.iter().map(|(_, value)| 1 + value.read_bytes() / 16).sum();
        self.charge(read as u64 * (1 + u64::from(keys.values.len().max(1).ilog2())))?;
        let entries: Option<Vec<_>> =
            keys.values.iter().map(|(place, value)| Some((*place, within(value, wanted)?))).collect();
        let sorted = entries.map(|mut entries| {
            entries.retain(|(_, value)| !value.is_nan());
            entries.sort_unstable_by(|a, b| compare::order(&a.1, &b.1).ok().flatten().unwrap_or(Ordering::Equal));
            let (places, values): (Vec<u32>, _) = entries.into_iter().unzip();
            let least = growing_hulls(places.iter().copied());
            Rc::new(Sorted { values, least, greatest: growing_hulls(places.into_iter().rev()) })
        });
        keys.sorted.borrow_mut().push((wanted, sorted.clone()));
        Ok(sorted)
    }
}
