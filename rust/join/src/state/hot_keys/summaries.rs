//! Describes the tuples below a node of a hot key's index (`key_index.rs`).

use crate::ids::ValueId;
use crate::plan::conditions::ValueSummary;
use crate::plan::parts::{OperandId, Reading};
use crate::plan::patterns::bounds::{Dimension, Measures};
use crate::plan::patterns::measures::Measure;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use smallvec::SmallVec;
use std::sync::Arc;

/// The values of a larger tuple are not summarised, since that tuple may be in an index for each of its values.
const MAX_CELLS: usize = 64;

/// The ranges of the timestamps and values of a set of tuples.
#[derive(Clone, Debug)]
pub(crate) struct TupleSummary {
    pub(crate) earliest: i64,
    pub(crate) latest: i64,
    pub(super) count: u32,
    pub(crate) min_since: u64,
    pub(crate) max_version: u64,
    /// For each threshold and test, a measure that admits the bounds of all these tuples, sorted by operand.
    pub(crate) measures: SmallVec<(OperandId, Measure), 1>,
    /// The first and last timestamp at which a tuple of the other side can matter to these tuples.
    pub(crate) relevant_times: (i64, i64),
    /// The verbatim values, which conditions may read, sorted by operand.
    pub(super) values: SmallVec<(OperandId, ValueSummary), 1>,
    /// Whether a tuple has more than [`MAX_CELLS`] values, and so may satisfy any condition.
    pub(super) has_unsummarised: bool,
    /// For watches of `NEXT` in a group: up to this timestamp, a right tuple may replace a partner.
    pub(crate) contested_until: i64,
    /// The smallest and the largest document id, if [`State::summary_with_ids`] has summarised the tuples.
    pub(crate) ids: Option<[Arc<str>; 2]>,
    /// For a single left tuple, the visits that have not changed its watch.
    pub(super) idle_visits: u32,
}

impl TupleSummary {
    pub(super) fn empty() -> TupleSummary {
        TupleSummary {
            earliest: i64::MAX,
            latest: i64::MIN,
            relevant_times: (i64::MAX, i64::MIN),
            count: 0,
            min_since: u64::MAX,
            max_version: 0,
            measures: SmallVec::new(),
            values: SmallVec::new(),
            has_unsummarised: false,
            contested_until: i64::MIN,
            ids: None,
            idle_visits: 0,
        }
    }

    pub(super) fn add_values(&mut self, operand: OperandId, values: &ValueSummary) {
        match self.values.binary_search_by_key(&operand, |(stored, _)| *stored) {
            Ok(at) => self.values[at].1.add(values),
            Err(at) => self.values.insert(at, (operand, values.clone())),
        }
    }

    pub(super) fn add(&mut self, other: &TupleSummary) {
        self.contested_until = self.contested_until.max(other.contested_until);
        (self.earliest, self.latest) = (self.earliest.min(other.earliest), self.latest.max(other.latest));
        self.relevant_times =
            (self.relevant_times.0.min(other.relevant_times.0), self.relevant_times.1.max(other.relevant_times.1));
        self.min_since = self.min_since.min(other.min_since);
        self.has_unsummarised |= other.has_unsummarised;
        (self.count, self.max_version) = (self.count + other.count, self.max_version.max(other.max_version));
        if let Some([first, last]) = &other.ids {
            let [min, max] = self.ids.get_or_insert_with(|| [first.clone(), last.clone()]);
            if first < min {
                min.clone_from(first);
            }
            if last > max {
                max.clone_from(last);
            }
        }
        other.values.iter().for_each(|(operand, values)| self.add_values(*operand, values));
        for (operand, measure) in other.measures.iter().cloned() {
            match self.measures.binary_search_by_key(&operand, |(stored, _)| *stored) {
                Ok(at) => widen(&mut self.measures[at].1, measure),
                Err(at) => self.measures.insert(at, (operand, measure)),
            }
        }
    }

    pub(super) fn values_of(&self, operand: OperandId) -> Option<&ValueSummary> {
        self.values.binary_search_by_key(&operand, |(stored, _)| *stored).ok().map(|at| &self.values[at].1)
    }

    /// The distinct verbatim values under an operand, or nothing if they are unknown.
    pub(crate) fn listed_values(&self, operand: OperandId) -> &[ValueId] {
        self.values_of(operand).filter(|_| !self.has_unsummarised).map_or(&[], |values| &values.listed)
    }

    /// An upper bound of the measures under an operand.
    pub(crate) fn max_measure(&self, operand: OperandId) -> Measure {
        match self.measures.binary_search_by_key(&operand, |(stored, _)| *stored) {
            _ if self.has_unsummarised => Measure::ALL,
            Ok(at) => self.measures[at].1.clone(),
            Err(_) => Measure::NONE,
        }
    }

    /// Returns the minimum and maximum time from one of these tuples to a tuple of `right`.
    pub(crate) fn gaps_to(&self, right: &TupleSummary) -> (i64, i64) {
        (right.earliest.saturating_sub(self.latest), right.latest.saturating_sub(self.earliest))
    }

    /// Returns the largest measures of the pairs of these tuples with the tuples of `right`, or `None` if they are unknown.
    /// A single pair gives `None` too, since testing it here would only repeat the work of joining it.
    pub(crate) fn measures_with(&self, right: &TupleSummary) -> Option<Measures> {
        if self.has_unsummarised || right.has_unsummarised || self.count.max(right.count) == 1 {
            return None;
        }
        let (mut measures, (min_gap, max_gap)) = (Measures::default(), self.gaps_to(right));
        for (is_left, side) in [(false, right), (true, self)] {
            measures.0.extend(
                side.measures.iter().cloned().map(|(operand, measure)| (Dimension { is_left, operand }, measure)),
            );
        }
        measures.add_gaps(min_gap, max_gap);
        Some(measures)
    }
}

/// Sets that are not sparse would rule out few queries, so only their limits are kept.
fn widen(known: &mut Measure, other: Measure) {
    let is_sparse = |measure: &Measure| measure.as_set().map_or(measure.limit() < 64, |set| set.is_sparse());
    if *known != other {
        *known = if known.as_set().or(other.as_set()).is_some() && is_sparse(known) && is_sparse(&other) {
            Measure::union(&[known.clone(), other])
        } else {
            Measure::UpTo(known.limit().max(other.limit()))
        };
    }
}

impl State {
    /// Like [`Self::summary`], for a tuple of one document.
    pub(crate) fn summary_with_ids(&self, population: &Population, tuple: &Tuple) -> TupleSummary {
        let id = &self.documents[tuple.roots[0].document].id;
        TupleSummary { ids: Some([id.clone(), id.clone()]), ..self.summary(population, tuple) }
    }

    pub(crate) fn summary(&self, population: &Population, tuple: &Tuple) -> TupleSummary {
        let mut summary = TupleSummary {
            earliest: tuple.time,
            latest: tuple.time,
            count: 1,
            min_since: tuple.since,
            max_version: tuple.version,
            relevant_times: (i64::MIN, i64::MAX),
            ..TupleSummary::empty()
        };
        summary.has_unsummarised = tuple.cells.len() > MAX_CELLS;
        if summary.has_unsummarised {
            return summary;
        }
        for cell in &tuple.cells {
            let reading = population.parts().operands.get(cell.operand).map(|operand| operand.reading);
            if let Some(Reading::Verbatim(path)) = reading {
                let (value, is_typed) = (self.values.verbatim(cell.value), population.paths().get(path).is_typed());
                summary.add_values(cell.operand, &ValueSummary::of(cell.value, value, is_typed));
            }
        }
        let measures = Measures::of(tuple, None, population.parts(), &self.values).0;
        summary.measures.extend(measures.into_iter().map(|(dimension, measure)| (dimension.operand, measure)));
        summary
    }
}
