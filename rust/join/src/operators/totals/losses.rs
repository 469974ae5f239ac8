//! Checks whether a limit may have kept a document out of a total's window.
//!
//! Such documents are recorded as possible losses, under hashes called *subjects*
//! (`state/uncertainty/possible_losses.rs`). This file computes the subjects that affect a grouping. A hit marks the
//! total as uncertain, and adds a failure that calls it incomplete.

use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{QueryId, SourceKind};
use crate::plan::patterns::verbatim::{encode_verbatim, verbatim_texts};
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use crate::plan::totals::groupings::Grouping;
use crate::state::tuples::values::value_key;
use crate::state::uncertainty::possible_losses::{PossibleLoss, pattern_node_subject, stream_subject, value_subject};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct LossSubjects {
    /// The subjects of the grouping itself, its pattern nodes and its stream.
    for_all_keys: Vec<u64>,
    key_names: Vec<StableName>,
}

impl LossSubjects {
    pub(crate) fn of(population: &Population, grouping: &Grouping) -> LossSubjects {
        let (nodes, mut names) = (grouping.any_query(population).right.nodes.iter(), StableNames::new(population));
        let mut for_all_keys: Vec<u64> = nodes.map(|node| pattern_node_subject(&names.pattern_node(*node))).collect();
        for_all_keys.push(grouping.loss_subject(population));
        if let SourceKind::Pattern { stream: Some(stream), .. } = &population.parts().sources[grouping.key.source].kind
        {
            for_all_keys.push(stream_subject(stream));
        }
        LossSubjects {
            for_all_keys,
            key_names: grouping.key.keys.iter().map(|operand| names.operand(*operand)).collect(),
        }
    }

    /// One subject, which affects all keys.
    pub(crate) fn of_name(name: &StableName) -> LossSubjects {
        LossSubjects { for_all_keys: vec![pattern_node_subject(name)], key_names: Vec::new() }
    }

    /// Returns a loss that may affect the series with the verbatim `key`. `find` looks up one subject.
    pub(super) fn find(&self, key: &str, find: impl Fn(u64) -> Option<PossibleLoss>) -> Option<PossibleLoss> {
        let values = self.key_names.iter().zip(verbatim_texts(key));
        let values = values.map(|(name, text)| find(value_subject(name, &value_key(&encode_verbatim([text])))));
        // A lost document of this key has recorded every value of the key, so all must be found.
        self.for_all_keys.iter().copied().find_map(&find).or_else(|| values.reduce(Option::and).flatten())
    }
}

/// Computes further subjects under which the stored losses of a total may be recorded.
pub(crate) type AliasRule = fn(&Population, &Subscription) -> LossSubjects;

/// Caches an [`AliasRule`] for the queries of one population version. A subject is a hash that includes the lost key,
/// so stored losses cannot be renamed.
#[derive(Debug)]
pub(crate) struct LossAliases {
    rule: AliasRule,
    by_query: BTreeMap<QueryId, LossSubjects>,
}

impl LossAliases {
    pub(crate) fn new(rule: AliasRule) -> LossAliases {
        LossAliases { rule, by_query: BTreeMap::new() }
    }

    pub(super) fn of(&mut self, population: &Population, total: &Subscription) -> &LossSubjects {
        self.by_query.entry(total.last_step()).or_insert_with(|| (self.rule)(population, total))
    }

    pub(super) fn clear(&mut self) {
        self.by_query.clear();
    }
}

impl Grouping {
    /// The subject that is recorded when the budget excludes the whole grouping.
    pub(super) fn loss_subject(&self, population: &Population) -> u64 {
        pattern_node_subject(&self.stable_name(population))
    }
}
