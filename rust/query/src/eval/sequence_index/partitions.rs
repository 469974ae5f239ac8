//! Caches the results of predicates with variables that repeatedly select the same large group of items.
//!
//! `l[cat = $l/cat]` has one result for each category. That *partition* of the sequence is derived once for each value of
//! the predicate's inputs (`repeated`). It is a shared sequence, so its totals, positions and parts are shared in turn.

use super::{Places, Subject};
use crate::eval::derived::Derivation;
use crate::eval::memo::Memoised;
use crate::eval::value::{LONG, Long, NodeRef};
use crate::eval::{Context, Evaluation};
use crate::ir::cells::ExprId;
use crate::library::Outcome;

impl<'d> Evaluation<'_, 'd> {
    /// The items of a whole sequence that pass a predicate, which `collect` makes from their places. `None` if the caller
    /// has to test the `candidates` of its `part`, which may be all of the sequence.
    #[inline(never)]
    pub(in crate::eval) fn partition<T: Memoised<'d>>(
        &mut self,
        part: &Long<'_, 'd>,
        predicate: ExprId,
        candidates: &Places,
        collect: impl FnOnce(Vec<usize>) -> T,
    ) -> Outcome<Option<T>> {
        let whole = part.whole;
        let is_costly = self.nesting > 0 && candidates.range.len() >= LONG && whole.len() >= 2 * LONG;
        if !is_costly || self.query.facts(predicate).is_positional() {
            return Ok(None);
        }
        let mut key = self.key_of(Derivation::Partition, whole, Some(predicate));
        if self.spell_variables(predicate, &mut key).is_none() || !self.parts_add_up(&key, part) {
            return Ok(None);
        }
        self.derived(&key, (whole.len(), false), |run| {
            let conditions = [(predicate, Subject::Context)];
            let candidates = run.candidates(whole.long(), &conditions, &[], false, Context::of(NodeRef::ROOT))?;
            run.passing_places(whole.long(), candidates, (predicate, false), usize::MAX).map(collect)
        })
    }
}
