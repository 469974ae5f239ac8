//! Specialises a subexpression that has an [`Anchor`] only once for each node of that anchor.

use super::paths::NodeBuffer;
use super::sequences::RowSequence;
use super::{RowFocus, Specialised, Specialiser};
use crate::matcher::columnar::formula::{Condition, NEVER};
use crate::segment::table::{Anchor, Subexpr};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::NodeId;
use sardonyx_query::ir::cells::ExprId;
use sardonyx_query::library::Item;

/// The results are dropped when they exceed this size.
const MAX_BYTES: usize = 8 << 20;

/// The number of a subexpression, its anchor node, the wanted truth value if any, and whether errors are collected.
type ReuseKey = (u32, NodeId, Option<bool>, bool);

#[derive(Default)]
pub(super) struct ReusedResults<'d> {
    /// Each result with the condition under which strict evaluation raises an error.
    conditions: HashMap<ReuseKey, (Condition, Condition), FixedState>,
    values: HashMap<ReuseKey, (RowSequence<'d>, Condition), FixedState>,
    first_nodes: HashMap<&'d str, NodeId, FixedState>,
    bytes: usize,
}

impl ReusedResults<'_> {
    fn make_room(&mut self, bytes: usize) {
        if self.bytes > MAX_BYTES {
            *self = ReusedResults::default();
        }
        self.bytes += size_of::<ReuseKey>() + bytes;
    }
}

impl<'d> Specialiser<'_, 'd> {
    #[inline]
    pub(super) fn reuse_key(
        &mut self,
        subexpr: &Subexpr,
        context: &RowFocus<'d>,
        wanted: Option<bool>,
    ) -> Option<ReuseKey> {
        let node = match (subexpr.anchor?, &context.item) {
            (Anchor::Document, Item::Node(_)) => 0,
            (Anchor::Parent, Item::Node(node @ 1..)) => self.document.node(*node).parent,
            (Anchor::Context, Item::Node(node)) => *node,
            (Anchor::Value(path), _) => self.first_equal_node(path, context)?,
            _ => return None,
        };
        Some((subexpr.number, node, wanted, self.errors.is_some()))
    }

    /// The node of an [`Anchor::Value`]. If the cost limit is reached, the next charge reports that.
    #[inline(never)]
    fn first_equal_node(&mut self, path: ExprId, context: &RowFocus<'d>) -> Option<NodeId> {
        let &[node] = self.nodes_of_steps(path, context, &mut NodeBuffer::new()).ok()?? else { return None };
        let text = self.document.string_value(node);
        self.charge_text(text.len()).ok()?;
        Some(*self.reused.first_nodes.entry(text).or_insert(node))
    }

    #[inline(never)]
    pub(super) fn reused_condition(
        &mut self,
        key: ReuseKey,
        build: impl FnOnce(&mut Self) -> Specialised<Condition>,
    ) -> Specialised<Condition> {
        if let Some(&(holds, fails)) = self.reused.conditions.get(&key) {
            self.is_divisible = false;
            self.note_error(fails);
            return self.charge(1).map(|()| holds);
        }
        let (holds, fails) = self.build_reusable(build)?;
        if let Some(fails) = fails {
            self.reused.make_room(2 * size_of::<Condition>());
            self.reused.conditions.insert(key, (holds, fails));
        }
        Ok(holds)
    }

    #[inline(never)]
    pub(super) fn reused_values(
        &mut self,
        key: ReuseKey,
        build: impl FnOnce(&mut Self) -> Specialised<RowSequence<'d>>,
    ) -> Specialised<RowSequence<'d>> {
        if let Some((values, fails)) = self.reused.values.get(&key).cloned() {
            self.note_error(fails);
            return self.charge(1 + 4 * values.items.len() as u64).map(|()| values);
        }
        let (values, fails) = self.build_reusable(build)?;
        if let Some(fails) = fails {
            self.reused.make_room(values.memory_bytes());
            self.reused.values.insert(key, (values.clone(), fails));
        }
        Ok(values)
    }

    /// Runs `build` without the premises, which will differ at the next use. Also returns the condition of the errors
    /// that it has collected, or `None` if the result cannot be reused.
    fn build_reusable<T>(
        &mut self,
        build: impl FnOnce(&mut Self) -> Specialised<T>,
    ) -> Specialised<(T, Option<Condition>)> {
        let (outer_errors, unresolved) = (self.errors.as_mut().map(std::mem::take), self.opaque.unresolved);
        let outer = (std::mem::take(&mut self.selection), std::mem::take(&mut self.strict_depth));
        let result = build(self);
        (self.selection, self.strict_depth) = outer;
        let errors = std::mem::replace(&mut self.errors, outer_errors);
        let fails = errors.map_or(NEVER, |errors| self.formula.junction(true, errors));
        self.note_error(fails);
        Ok((result?, (self.opaque.unresolved == unresolved).then_some(fails)))
    }
}
