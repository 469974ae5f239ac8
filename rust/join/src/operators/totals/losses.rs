//! Checks whether a limit may have kept a document out of a total's window.
//!
//! Such documents are recorded as possible losses, under hashes called *subjects*
//! (`state/uncertainty/possible_losses.rs`). This file computes the subjects that affect a grouping. A hit marks the
//! total as uncertain, and adds a failure that calls it incomplete.

use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::SourceKind;
use crate::plan::patterns::verbatim::{encode_verbatim, verbatim_texts};
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use crate::plan::totals::groupings::{Grouping, Groupings};
use crate::state::tuples::values::value_key;
use crate::state::uncertainty::possible_losses::{PossibleLoss, pattern_node_subject, stream_subject, value_subject};

#[derive(Debug, Default)]
pub(super) struct LossSubjects {
    /// The subjects of the grouping itself, its pattern nodes and its stream.
    for_all_keys: Vec<u64>,
    key_names: Vec<StableName>,
}

impl LossSubjects {
    pub(super) fn of(population: &Population, grouping: &Grouping) -> LossSubjects {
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

    /// Returns the subjects that release 0.3.0 used for a total. Its stable names included the thresholds of the block.
    /// For a general `HAVING`, returns the subject of release 0.4.0, which included the window.
    pub(super) fn as_written(population: &Population, total: &Subscription) -> LossSubjects {
        let key = &population.queries()[total.last_step()].key;
        if let Some(general) = key.total.as_deref().filter(|_| key.having().is_some()) {
            let name = StableNames::new(population).series_of_window(general);
            return LossSubjects { for_all_keys: vec![pattern_node_subject(&name)], key_names: Vec::new() };
        }
        let mut written = Population::as_written(population.cost_limit());
        let registered = written.add(total.registration()).ok().and_then(|()| written.find(&total.id));
        let grouping = registered.and_then(|subscription| Groupings::of_query(&written, subscription.last_step()));
        grouping.map(|grouping| LossSubjects::of(&written, grouping)).unwrap_or_default()
    }

    /// Returns a loss that may affect the series with the verbatim `key`. `find` looks up one subject.
    pub(super) fn find(&self, key: &str, find: impl Fn(u64) -> Option<PossibleLoss>) -> Option<PossibleLoss> {
        let values = self.key_names.iter().zip(verbatim_texts(key));
        let values = values.map(|(name, text)| find(value_subject(name, &value_key(&encode_verbatim([text])))));
        // A lost document of this key has recorded every value of the key, so all must be found.
        self.for_all_keys.iter().copied().find_map(&find).or_else(|| values.reduce(Option::and).flatten())
    }
}

impl Grouping {
    /// The subject that is recorded when the budget excludes the whole grouping.
    pub(super) fn loss_subject(&self, population: &Population) -> u64 {
        pattern_node_subject(&self.stable_name(population))
    }
}
