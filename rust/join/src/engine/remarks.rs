//! Turns the doubts that arise while documents are read into warnings, each of which is given once.
//!
//! These doubts need no join state. So they are also found where documents are extracted apart from the engine, as on
//! the executors of Spark.

use super::outcome::Warning;
use crate::plan::parts::PatternNodeId;
use crate::plan::population::Population;
use std::collections::BTreeMap;

/// Remembers which warnings one session has given.
#[derive(Debug, Default)]
pub(super) struct RemarkLog {
    /// For each pattern node with an unfindable name, the version of the population whose joins have been warned.
    warned_versions: BTreeMap<PatternNodeId, u64>,
}

impl RemarkLog {
    /// Adds a warning for each join that reads the names of `sx:mentions` at a pattern node, unless it has had one.
    pub(super) fn add_unfindable_name(
        &mut self,
        population: &Population,
        pattern_node: PatternNodeId,
        warnings: &mut Vec<Warning>,
    ) {
        let warned_version = self.warned_versions.get(&pattern_node).copied();
        if warned_version.is_some_and(|version| version >= population.version()) {
            return;
        }
        self.warned_versions.insert(pattern_node, population.version());
        let parts = population.parts();
        for (_, query) in population.queries().iter().filter(|(_, query)| query.key.has_mention(parts)) {
            let edge = &parts.edges[query.key.edges[0]];
            if [edge.left, edge.right].iter().any(|operand| parts.operands[*operand].pattern_node == pattern_node) {
                let subscriptions = query.subscriptions.iter().map(|number| &population.subscriptions()[*number]);
                let unwarned = subscriptions.filter(|subscription| Some(subscription.since) > warned_version);
                warnings.extend(unwarned.map(|subscription| Warning::UnfindableName(subscription.id.clone())));
            }
        }
    }
}
