//! The subjects of the [possible losses](crate::state::possible_losses) that can make a total incomplete.

use crate::plan::groupings::{Grouping, Groupings};
use crate::plan::names::{Name, Names};
use crate::plan::parts::SourceKind;
use crate::plan::population::Population;
use crate::plan::query::Subscription;
use crate::plan::whole::{whole_texts, whole_value};
use crate::state::possible_losses::{PossibleLoss, PossibleLosses, of_definition, of_stream, of_value};
use crate::state::values::key_of;
use std::ops::RangeInclusive;

/// What the possible losses of one grouping name.
#[derive(Debug, Default)]
pub(super) struct Subjects {
    /// Those that concern all keys.
    general: Vec<u64>,
    /// The names of the key operands.
    keys: Vec<Name>,
}

impl Subjects {
    pub(super) fn of(population: &Population, grouping: &Grouping) -> Subjects {
        let (nodes, mut names) = (grouping.query(population).right.nodes.iter(), Names::new(population));
        let mut general: Vec<u64> = nodes.map(|node| of_definition(&names.definition(*node))).collect();
        general.push(grouping.subject(population));
        if let SourceKind::Pattern { stream: Some(stream), .. } = &population.parts().sources[grouping.key.source].kind
        {
            general.push(of_stream(stream));
        }
        Subjects { general, keys: grouping.key.keys.iter().map(|operand| names.operand(*operand)).collect() }
    }

    /// Those of a total in release 0.3.0, whose names held the thresholds of the block.
    pub(super) fn as_written(population: &Population, total: &Subscription) -> Subjects {
        let mut written = Population::as_written(population.cost_limit());
        let own = written.add(total.registration()).ok().and_then(|()| written.find(&total.id));
        let grouping = own.and_then(|own| Groupings::of_query(&written, own.last_step()));
        grouping.map(|grouping| Subjects::of(&written, grouping)).unwrap_or_default()
    }

    /// A possible loss of the series of a key at one of some timestamps.
    pub(super) fn find(
        &self,
        possible_losses: &PossibleLosses,
        key: &str,
        times: RangeInclusive<i64>,
    ) -> Option<PossibleLoss> {
        let find = |subject: u64| possible_losses.find(subject, times.clone());
        let values = self.keys.iter().zip(whole_texts(key));
        let values = values.map(|(name, text)| find(of_value(name, &key_of(&whole_value([text])))));
        // A document of this key has all of its values.
        self.general.iter().copied().find_map(find).or_else(|| values.reduce(Option::and).flatten())
    }
}

impl Grouping {
    /// The subject of possible losses of all its series.
    pub(crate) fn subject(&self, population: &Population) -> u64 {
        of_definition(&self.name(population))
    }
}
