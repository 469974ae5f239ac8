//! Joins that cost a document one search each, or a pair one evaluation each, although they differ only in constants.

use super::conditions::Form;
use super::parts::{Definition, DefinitionId, Reading, SourceKind};
use super::paths::CompiledPath;
use super::population::Population;
use super::query::{QueryKey, Subscription};
use foldhash::fast::FixedState;
use sardonyx_query::ir::cells::{CompareOp, Constant, ConstantRef, Expr, Function, Query};
use sardonyx_query::ir::display::query_text;
use std::hash::{BuildHasher, Hash, Hasher};

impl Population {
    /// The hashes of a join's group and of its variant. A document has to be searched for each variant of an unselective group, or
    /// for a large part of them. `None` if the join has no such constants.
    pub(crate) fn linear_form(&self, subscription: &Subscription) -> Option<(u64, u64)> {
        let queries = subscription.steps.iter().map(|step| &self.queries()[*step]);
        let [mut group, mut variant] = [(); 2].map(|()| FixedState::default().build_hasher());
        let mut is_linear = false;
        for id in queries.flat_map(|query| query.left.nodes.iter().chain(&query.right.nodes)) {
            let definition = &self.parts().definitions[*id];
            let SourceKind::Pattern { stream, .. } = &self.parts().sources[definition.key.source].kind else {
                continue;
            };
            if !self.way_to(definition).any(CompiledPath::has_own_constants) {
                continue;
            }
            if let Some(of_filter) = definition.is_listed.then(|| self.group_of_filter(*id)).flatten() {
                of_filter.hash(&mut group);
            } else if !unselective(self.paths().get(definition.key.path)).is_empty() {
                self.way_to(definition).for_each(|path| self.selective_text(path).hash(&mut group));
            } else {
                continue;
            }
            is_linear = true;
            stream.hash(&mut group);
            id.hash(&mut variant);
        }
        for (query, form) in self.linear_conditions(subscription) {
            is_linear = true;
            (&query.edges, form.signature()).hash(&mut group);
            self.expressions(form).for_each(|expression| expression.parts().0.hash(&mut group));
            form.hash(&mut variant);
        }
        let last = &self.queries()[subscription.last_step()].key;
        if let Some((total, having)) = last.total.as_ref().zip(last.having()) {
            // Each window has series of its own.
            if !std::mem::replace(&mut is_linear, true) {
                (&total.keys, &having.columns.values).hash(&mut group);
            }
            last.window.hash(&mut variant);
        }
        is_linear.then(|| (group.finish(), variant.finish()))
    }

    /// Whether a join is a total that shares its series only with totals of the same window and block.
    pub(crate) fn has_own_series(&self, subscription: &Subscription) -> bool {
        self.queries()[subscription.last_step()].key.having().is_some()
    }

    /// Whether a `WHERE` of a join has constants that are not searched.
    pub fn has_linear_condition(&self, subscription: &Subscription) -> bool {
        self.linear_conditions(subscription).next().is_some()
    }

    /// The steps of a join whose conditions have constants that are not searched.
    fn linear_conditions<'p>(
        &'p self,
        subscription: &'p Subscription,
    ) -> impl Iterator<Item = (&'p QueryKey, &'p Form)> {
        let keys = subscription.steps.iter().map(|step| &self.queries()[*step].key);
        let forms = keys.filter_map(|key| Some((key, &*key.condition.as_ref()?.form)));
        forms
            .filter(|(_, form)| form.has_own_constants() || self.expressions(form).any(CompiledPath::has_own_constants))
    }

    /// What a condition evaluates at the nodes of its variables.
    fn expressions<'p>(&'p self, form: &'p Form) -> impl Iterator<Item = &'p CompiledPath> {
        form.inputs.iter().filter_map(|input| match self.parts().operands[input.operand].reading {
            Reading::Whole(expression) => Some(self.paths().get(expression)),
            _ => None,
        })
    }

    /// The paths of a definition and of those that it hangs from.
    fn way_to<'p>(&'p self, definition: &'p Definition) -> impl Iterator<Item = &'p CompiledPath> {
        let way = std::iter::successors(Some(definition), |at| self.parts().definitions.get(at.key.parent?));
        way.map(|at| self.paths().get(at.key.path))
    }

    /// The group of a definition's filter, if the index evaluates that row by row.
    fn group_of_filter(&self, definition: DefinitionId) -> Option<u64> {
        let filters = self.filters();
        let (number, own) = filters.find(&definition.to_string())?;
        let segment = &filters.segments[number].segment;
        let row = segment.view().row_of(own);
        let signature = segment.view().signature_of(row);
        let key = segment.row_wise_key(&signature)?;
        segment.unselective_groups_of(&key, &signature, row).next()
    }

    /// The text of a path with zero for its [`unselective`] constants.
    fn selective_text(&self, path: &CompiledPath) -> String {
        let mut constants = path.constants(&[]);
        unselective(path).into_iter().for_each(|slot| constants[slot as usize] = ConstantRef::Number(0.0));
        query_text(path.query(), &constants, self.paths().symbols(), None)
    }
}

/// The slots of the constants that most values pass, and that are no thresholds: the operands of `!=` and of an order, the
/// numbers inside of these, and all constants under `not`.
fn unselective(path: &CompiledPath) -> Vec<u32> {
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
