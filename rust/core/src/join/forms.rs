//! Joins whose blocks cost a document one search each, although they differ only in constants.

use super::parts::DefinitionId;
use super::paths::CompiledPath;
use super::population::Population;
use crate::xpath::ast::{CompareOp, ConstantRef, Expr, Function, Query};
use crate::xpath::display::query_text;
use foldhash::fast::FixedState;
use std::hash::{BuildHasher, Hash, Hasher};

impl Population {
    /// Two hashes that are the same in every population: a form, and a variant of it. A document has to be searched for
    /// each variant of a form, or for a large part of them. `None` if the join has no such constants, or is not there.
    pub fn linear_form(&self, id: &str) -> Option<(u64, u64)> {
        let queries = self.find(id)?.steps.iter().map(|step| &self.queries()[*step]);
        let [mut form, mut variant] = [(); 2].map(|()| FixedState::default().build_hasher());
        let mut is_linear = false;
        for id in queries.flat_map(|query| query.left.nodes.iter().chain(&query.right.nodes)) {
            let definition = &self.parts().definitions[*id];
            if definition.from_root.is_none() {
                continue;
            }
            let path = self.paths().get(definition.key.path);
            let mut constants = path.constants(&[]);
            let is_unindexed = self.is_unindexed(*id);
            let slots = if is_unindexed { (0..constants.len() as u32).collect() } else { unselective(path) };
            if slots.is_empty() {
                continue;
            }
            is_linear = true;
            self.paths().full_text(definition.key.path).hash(&mut variant);
            slots.into_iter().for_each(|slot| constants[slot as usize] = ConstantRef::Number(0.0));
            query_text(path.query(), &constants, self.paths().symbols(), None).hash(&mut form);
        }
        is_linear.then(|| (form.finish(), variant.finish()))
    }

    /// Whether the index tries the filter of a definition on its own.
    fn is_unindexed(&self, definition: DefinitionId) -> bool {
        let filters = self.filters();
        filters.find(&definition.to_string()).is_some_and(|(segment, number)| {
            let view = filters.segments[segment].segment.view();
            view.signature_of(view.row_of(number)).is_unindexed()
        })
    }
}

/// The slots of the constants that most values pass, and that are no thresholds: those of `!=`, of an order, and those
/// under `not`.
fn unselective(path: &CompiledPath) -> Vec<u32> {
    let query = path.query();
    let (mut slots, mut cells) = (Vec::new(), Vec::new());
    for id in 0..query.cells.len() as u32 {
        match query.as_expr(id) {
            Some(Expr::Compare(op, a, b)) if op != CompareOp::Equal => {
                let unsigned =
                    [a, b].map(|side| if let Expr::Negate(number) = query.expr(side) { number } else { side });
                slots.extend(unsigned.into_iter().filter_map(|side| query.cells[side as usize].slot()));
            }
            Some(Expr::Call(Function::Not, _)) => {
                Query { root: id, ..query }.extract(&mut cells);
                slots.extend(cells.iter().filter_map(|cell| cell.slot()));
            }
            _ => {}
        }
    }
    slots.retain(|slot| path.thresholds.iter().all(|threshold| threshold.slot != *slot));
    slots
}
