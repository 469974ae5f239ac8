//! Records which tuples a chain may defer, and for how long.
//!
//! In `A FOLLOWED BY B FOLLOWED BY C`, the pairs of `A` and `B` need not be formed until a `C` with their key arrives
//! (`state/tuples/deferred.rs`). That works only if a single `A` or `B` determines a value that `C` is compared with,
//! because that value must lead from the `C` to the deferred tuples.

use crate::collections::persistent::Durations;
use crate::plan::parts::{OperandId, Parts};
use crate::plan::population::Population;
use crate::plan::query::QueryKey;

/// Describes the `JOIN` and `FOLLOWED BY` steps that read one source and pass their pairs to a further step.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChainUses {
    /// For each step: how long after a tuple's timestamp the chain may use a pair with that tuple.
    pub(crate) spans: Durations,
    /// For each step: how long after a pair's timestamp the chain may use that pair.
    pub(crate) lifetimes: Durations,
    /// The number of steps that cannot defer, because the next step has a deadline or a key that the tuple does not
    /// determine.
    eager_steps: u32,
}

impl ChainUses {
    pub(crate) fn may_defer(&self) -> bool {
        self.eager_steps == 0 && !self.spans.is_empty()
    }
}

/// Describes the later steps of chains that compare one operand of their right block with partial matches.
#[derive(Clone, Debug, Default)]
pub(crate) struct Continuations {
    /// For each step that does not end its chain: how much earlier than a partial match a tuple may be, and still pair
    /// with it. A look-back of 0 includes equal timestamps, and -1 excludes them.
    pub(crate) middle_look_backs: Durations,
    /// The same for each last step. Equal timestamps always count, because their tie would not be probed later.
    pub(crate) last_look_backs: Durations,
}

impl Continuations {
    pub(crate) fn has_middle_steps(&self) -> bool {
        !self.middle_look_backs.is_empty()
    }

    pub(crate) fn has_last_steps(&self) -> bool {
        !self.last_look_backs.is_empty()
    }

    /// Adds or removes one use of `step`.
    fn count(&mut self, step: &QueryKey, is_last: bool, is_added: bool) {
        if is_last {
            self.last_look_backs.update(step.look_back().unwrap_or(0), is_added);
        } else {
            self.middle_look_backs.update(step.look_back().unwrap_or(-1), is_added);
        }
    }
}

/// Given an operand of the partial matches of `step`, returns the operand of the left or right tuple that always has
/// the same value. That is either the original operand, or an operand that `step` equates with it.
pub(crate) fn determining_operand(
    parts: &Parts,
    step: &QueryKey,
    is_left: bool,
    operand: OperandId,
) -> Option<OperandId> {
    let operand = &parts.operands[operand];
    let output = step.outputs[parts.pattern_nodes[operand.pattern_node].key.path as usize];
    let mut candidates = parts.pattern_nodes[output.pattern_node].operands.iter().copied();
    let original = candidates.find(|candidate| parts.operands[*candidate].reading == operand.reading)?;
    if output.is_left == is_left {
        return Some(original);
    }
    let edges = step.edges.iter().map(|edge| &parts.edges[*edge]);
    let mut ends = edges.map(|edge| if is_left { (edge.left, edge.right) } else { (edge.right, edge.left) });
    ends.find(|(_, other)| *other == original).map(|(near_end, _)| near_end)
}

impl Population {
    /// Updates `ChainUses` and `Continuations` for a subscription that is added or removed.
    pub(crate) fn count_chain(&mut self, steps: &[u32], is_added: bool) {
        let (parts, change) = (&mut self.parts, if is_added { 1 } else { -1 });
        let keys = || steps.iter().map(|step| &self.queries[*step].key);
        for (position, (step, next)) in
            keys().zip(keys().skip(1)).enumerate().filter(|(_, (step, _))| !step.has_deadlines())
        {
            let later = keys().skip(position + 1).take_while(|key| !key.has_deadlines());
            let (lifetime, is_end) =
                (later.map(QueryKey::max_distance).fold(0, i64::saturating_add), position + 2 == steps.len());
            for (is_left, source) in step.sides() {
                let mut edges = next.edges.iter().map(|edge| &parts.edges[*edge]).filter(|_| !next.has_deadlines());
                if let Some(edge) = edges.find(|edge| determining_operand(parts, step, is_left, edge.left).is_some()) {
                    parts.operands[edge.right].continuations.count(next, is_end, is_added);
                } else {
                    let feeds = &mut parts.sources[source].chain_uses;
                    feeds.eager_steps = feeds.eager_steps.wrapping_add_signed(change);
                }
                if !next.has_deadlines() {
                    let step_span = if is_left { step.max_distance() } else { step.look_back().unwrap_or(0) };
                    let feeds = &mut parts.sources[source].chain_uses;
                    feeds.spans.update(step_span.saturating_add(lifetime), is_added);
                    feeds.lifetimes.update(lifetime, is_added);
                }
            }
        }
    }
}
