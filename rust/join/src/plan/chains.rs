//! What must be known of chains to [defer](crate::state::deferred) their partial matches.

use super::parts::{OperandId, Parts};
use super::population::Population;
use super::query::QueryKey;
use super::shared::Durations;

/// The steps of chains that pair the tuples of a source at once, and pass these pairs on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Feeds {
    /// For each step: how long after a tuple's timestamp the chain may use a pair with that tuple.
    pub(crate) spans: Durations,
    /// For each step: how long after a pair's timestamp the chain may use that pair.
    pub(crate) lifetimes: Durations,
    /// How many steps must pass their pairs on at once: the next step has a deadline, or a key that a tuple does not determine.
    eager_steps: u32,
}

impl Feeds {
    /// Whether there is any step, and all of them can wait.
    pub(crate) fn may_wait(&self) -> bool {
        self.eager_steps == 0 && !self.spans.is_empty()
    }
}

/// The later steps of chains that have an operand in their right block, and compare it with partial matches.
#[derive(Clone, Debug, Default)]
pub(crate) struct Continuations {
    /// For each step: how much earlier than a partial match a tuple may be, and still pair or tie with it.
    pub(crate) look_backs: Durations,
    /// How many of the steps end their chains.
    pub(crate) ends: u32,
}

/// If one side's tuple determines an operand of a step's pairs: the operand of that tuple which has the value.
pub(crate) fn determining(parts: &Parts, step: &QueryKey, is_left: bool, operand: OperandId) -> Option<OperandId> {
    let operand = &parts.operands[operand];
    let output = step.outputs[parts.definitions[operand.definition].key.path as usize];
    let mut origins = parts.definitions[output.definition].operands.iter().copied();
    let origin = origins.find(|own| parts.operands[*own].reading == operand.reading)?;
    if output.is_left == is_left {
        return Some(origin);
    }
    let edges = step.edges.iter().map(|edge| &parts.edges[*edge]);
    let mut ends = edges.map(|edge| if is_left { (edge.left, edge.right) } else { (edge.right, edge.left) });
    ends.find(|(_, other)| *other == origin).map(|(own, _)| own)
}

impl Population {
    /// Notes the steps of a new chain at their sources and operands, or those of a removed chain.
    pub(super) fn count_chain(&mut self, steps: &[u32], is_added: bool) {
        let (parts, change) = (&mut self.parts, if is_added { 1 } else { -1 });
        let keys = || steps.iter().map(|step| &self.queries[*step].key);
        for (place, (step, next)) in keys().zip(keys().skip(1)).enumerate().filter(|(_, (step, _))| !step.needs_time())
        {
            let later = keys().skip(place + 1).take_while(|key| !key.needs_time());
            let (lifetime, is_end) =
                (later.map(QueryKey::reach).fold(0, i64::saturating_add), place + 2 == steps.len());
            for (is_left, source) in step.sides() {
                let mut edges = next.edges.iter().map(|edge| &parts.edges[*edge]).filter(|_| !next.needs_time());
                if let Some(operand) =
                    edges.find(|edge| determining(parts, step, is_left, edge.left).is_some()).map(|edge| edge.right)
                {
                    let continuations = &mut parts.operands[operand].continuations;
                    // A tie matters only at the last step, which is never deferred, and so would not be probed later.
                    continuations.look_backs.count(next.look_back().unwrap_or(-i64::from(!is_end)), is_added);
                    continuations.ends = continuations.ends.wrapping_add_signed(change * i32::from(is_end));
                } else {
                    let feeds = &mut parts.sources[source].feeds;
                    feeds.eager_steps = feeds.eager_steps.wrapping_add_signed(change);
                }
                if !next.needs_time() {
                    let own = if is_left { step.reach() } else { step.look_back().unwrap_or(0) };
                    let feeds = &mut parts.sources[source].feeds;
                    feeds.spans.count(own.saturating_add(lifetime), is_added);
                    feeds.lifetimes.count(lifetime, is_added);
                }
            }
        }
    }
}
