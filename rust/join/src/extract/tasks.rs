//! Work on one document that is divided among pattern nodes, so that an expensive part fails alone.

use crate::plan::parts::PatternNodeId;

pub(super) trait Tasks {
    fn len(&self) -> usize;

    /// The pattern node whose subscriptions need a task.
    fn pattern_node(&self, at: usize) -> PatternNodeId;

    /// Whether a task is still to be done, and the earlier task that it needs is complete.
    fn is_ready(&self, at: usize) -> bool;

    /// Runs a task, and returns the cost. If `allowance` is not enough, the partial results are dropped.
    fn run(&mut self, at: usize, allowance: u64) -> u64;
}
