//! Records which tuples a chain may defer, and for how long.
//!
//! In `A FOLLOWED BY B FOLLOWED BY C`, the pairs of `A` and `B` need not be formed until a `C` with their key arrives
//! (`state/tuples/deferred.rs`). That works only if a single `A` or `B` determines a value that `C` is compared with,
//! because that value must lead from the `C` to the deferred tuples.

use super::last_steps::{LastStep, determining_operand};
use crate::collections::persistent::Durations;
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use rpds::RedBlackTreeMapSync;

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
    /// The same for each last step. Equal timestamps always count.
    pub(crate) last_look_backs: Durations,
    /// The last steps, each with its number of uses.
    pub(crate) last_steps: RedBlackTreeMapSync<LastStep, u32>,
}

impl Continuations {
    pub(crate) fn has_middle_steps(&self) -> bool {
        !self.middle_look_backs.is_empty()
    }

    pub(crate) fn has_last_steps(&self) -> bool {
        !self.last_steps.is_empty()
    }

    /// Adds or removes one use of `step`. `as_last` is set if it ends its chain.
    fn count(&mut self, step: &QueryKey, as_last: Option<LastStep>, is_added: bool) {
        let Some(last) = as_last else {
            return self.middle_look_backs.update(step.look_back().unwrap_or(-i64::from(step.min_gap > 0)), is_added);
        };
        self.last_look_backs.update(step.look_back().unwrap_or(0), is_added);
        match self.last_steps.get_mut(&last) {
            Some(count) if is_added => *count += 1,
            Some(count) if *count > 1 => *count -= 1,
            Some(_) => _ = self.last_steps.remove_mut(&last),
            None => self.last_steps.insert_mut(last, 1),
        }
    }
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
                    let (earlier, operand) = (keys().take(position + 1).collect::<Vec<_>>(), edge.right);
                    let as_last = is_end.then(|| LastStep::new(parts, &earlier, next, edge.left));
                    parts.operands[operand].continuations.count(next, as_last, is_added);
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
