//! Detects joins that differ only in constants and still cannot share their work, so that registration can warn.
//!
//! For example, `/order[status != 'a']` and `/order[status != 'b']` are different patterns, and most orders match both.
//! The cost of a document is then *linear* in the number of such joins. Joins that differ only in such constants form
//! an *unselective group*, and each distinct choice of constants is a *variant*.

use crate::plan::conditions::{Condition, Form};
use crate::plan::parts::{PatternNode, PatternNodeId, Reading, SourceKind};
use crate::plan::patterns::paths::CompiledPath;
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use crate::plan::subscription::Subscription;
use foldhash::fast::FixedState;
use sardonyx_query::ir::cells::{CompareOp, Constant, ConstantRef, Expr, Function, Query};
use sardonyx_query::ir::display::query_text;
use std::hash::{BuildHasher, Hash, Hasher};

impl Population {
    /// Returns the hashes of a join's group and variant, or `None` if all its constants are indexed or selective.
    pub(crate) fn unselective_group_and_variant(&self, subscription: &Subscription) -> Option<(u64, u64)> {
        let queries = subscription.steps.iter().map(|step| &self.queries()[*step]);
        let [mut group, mut variant] = [(); 2].map(|()| FixedState::default().build_hasher());
        let mut is_linear = false;
        for id in queries.flat_map(|query| query.left.nodes.iter().chain(&query.right.nodes)) {
            let pattern_node = &self.parts().pattern_nodes[*id];
            let SourceKind::Pattern { stream, .. } = &self.parts().sources[pattern_node.key.source].kind else {
                continue;
            };
            if !self.paths_to_root(pattern_node).any(CompiledPath::has_unindexed_constants) {
                continue;
            }
            if let Some(of_filter) = pattern_node.has_filter.then(|| self.group_of_filter(*id)).flatten() {
                of_filter.hash(&mut group);
            } else if !unselective_slots(self.paths().get(pattern_node.key.path)).is_empty() {
                self.paths_to_root(pattern_node).for_each(|path| self.selective_text(path).hash(&mut group));
            } else {
                continue;
            }
            is_linear = true;
            stream.hash(&mut group);
            id.hash(&mut variant);
        }
        for (query, condition) in self.linear_conditions(subscription) {
            let form = &condition.form;
            is_linear = true;
            (&query.edges, form.signature()).hash(&mut group);
            self.expressions(form).for_each(|expression| expression.parts().0.hash(&mut group));
            condition.hash_unindexed(&mut variant);
        }
        is_linear.then(|| (group.finish(), variant.finish()))
    }

    /// Whether a `WHERE` of the join has constants that are not indexed, and so costs an evaluation for every pair.
    pub fn has_linear_condition(&self, subscription: &Subscription) -> bool {
        self.linear_conditions(subscription).next().is_some()
    }

    fn linear_conditions<'p>(
        &'p self,
        subscription: &'p Subscription,
    ) -> impl Iterator<Item = (&'p QueryKey, &'p Condition)> {
        let keys = subscription.steps.iter().map(|step| &self.queries()[*step].key);
        keys.filter_map(|key| Some((key, key.condition.as_ref()?))).filter(|(_, condition)| {
            condition.has_unindexed_constants()
                || self.expressions(&condition.form).any(CompiledPath::has_unindexed_constants)
        })
    }

    /// Returns the expressions that extraction evaluates for the inputs of a form.
    fn expressions<'p>(&'p self, form: &'p Form) -> impl Iterator<Item = &'p CompiledPath> {
        form.inputs.iter().filter_map(|input| match self.parts().operands[input.operand].reading {
            Reading::Verbatim(expression) => Some(self.paths().get(expression)),
            _ => None,
        })
    }

    fn paths_to_root<'p>(&'p self, pattern_node: &'p PatternNode) -> impl Iterator<Item = &'p CompiledPath> {
        let ancestors =
            std::iter::successors(Some(pattern_node), |node| self.parts().pattern_nodes.get(node.key.parent?));
        ancestors.map(|node| self.paths().get(node.key.path))
    }

    /// Returns the unselective group that the crate `index` assigns to a pattern node's filter, if it evaluates that
    /// filter row by row.
    fn group_of_filter(&self, pattern_node: PatternNodeId) -> Option<u64> {
        let filters = self.filters();
        let (number, filter) = filters.find(&pattern_node.to_string())?;
        let segment = &filters.segments[number].segment;
        let row = segment.view().row_of(filter);
        let signature = segment.view().signature_of(row);
        let key = segment.row_wise_key(&signature)?;
        segment.unselective_groups_of(&key, &signature, row).next()
    }

    /// Returns the text of a path with zero in place of its unselective constants.
    fn selective_text(&self, path: &CompiledPath) -> String {
        let mut constants = path.constants(&[]);
        unselective_slots(path).into_iter().for_each(|slot| constants[slot as usize] = ConstantRef::Number(0.0));
        query_text(path.query(), &constants, self.paths().symbols(), None)
    }
}

/// Returns the positions of the constants that most values pass, other than thresholds. These are the operands of `!=`,
/// `<` and the like, the numbers inside such operands, and all constants under `not`.
fn unselective_slots(path: &CompiledPath) -> Vec<u32> {
    let (query, constants) = (path.query(), path.parts().2);
    let slots_below = |root: u32| {
        let mut cells = Vec::new();
        Query { root, ..query }.extract(&mut cells);
        cells.into_iter().filter_map(|cell| cell.slot())
    };
    let mut slots = Vec::new();
    for id in 0..query.cells.len() as u32 {
        match query.as_expr(id) {
            Some(Expr::General(op, ..) | Expr::Value(op, ..)) if op != CompareOp::Equal => {
                slots.extend(slots_below(id))
            }
            Some(Expr::Compare(op, a, b)) if op != CompareOp::Equal => {
                slots.extend([a, b].into_iter().filter_map(|side| query.cells[side as usize].slot()));
                slots.extend(slots_below(id).filter(|slot| matches!(constants[*slot as usize], Constant::Number(_))));
            }
            Some(Expr::Call(Function::Not, _)) => slots.extend(slots_below(id)),
            _ => {}
        }
    }
    slots.retain(|slot| path.thresholds.iter().all(|threshold| threshold.slot != *slot));
    slots
}
