//! An index of the tuples of a hot key, so that a new tuple need not visit all of them.
//!
//! The tuples are the leaves of a tree, roughly in the order of time. Each node has a [`TupleSummary`] of the tuples
//! below it. A search skips the subtrees that lie outside a window, cannot satisfy a `WHERE`, or no longer wait for a
//! partner. An index is built on its first search, and dropped when the key's statistics are rebuilt.

use crate::ids::{TupleId, ValueId};
use crate::plan::conditions::{Form, InputSummaries, TermTable, ValueSummary};
use crate::plan::parts::{OperandId, Reading, SourceId};
use crate::plan::patterns::bounds::{Dimension, Measures};
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Values;
use smallvec::SmallVec;

const FAN_OUT: usize = 8;
/// The values of a larger tuple are not summarised, since that tuple may be in an index for each of its values.
const MAX_CELLS: usize = 64;

/// The ranges of the timestamps and values of a set of tuples.
#[derive(Clone, Debug)]
pub(crate) struct TupleSummary {
    pub(crate) earliest: i64,
    pub(crate) latest: i64,
    count: u32,
    pub(crate) max_version: u64,
    /// The largest measure of each threshold, sorted by operand.
    measures: SmallVec<[(OperandId, i64); 1]>,
    /// The first and last timestamp at which a tuple of the other side can matter to these tuples.
    pub(crate) relevant_times: (i64, i64),
    /// The verbatim values, which conditions may read, sorted by operand.
    values: SmallVec<[(OperandId, ValueSummary); 1]>,
    /// Whether a tuple has more than [`MAX_CELLS`] values, and so may satisfy any condition.
    has_unsummarised: bool,
}

impl TupleSummary {
    fn empty() -> TupleSummary {
        TupleSummary {
            earliest: i64::MAX,
            latest: i64::MIN,
            relevant_times: (i64::MAX, i64::MIN),
            count: 0,
            max_version: 0,
            measures: SmallVec::new(),
            values: SmallVec::new(),
            has_unsummarised: false,
        }
    }

    fn add_values(&mut self, operand: OperandId, values: &ValueSummary) {
        match self.values.binary_search_by_key(&operand, |(stored, _)| *stored) {
            Ok(at) => self.values[at].1.add(values),
            Err(at) => self.values.insert(at, (operand, values.clone())),
        }
    }

    fn add(&mut self, other: &TupleSummary) {
        (self.earliest, self.latest) = (self.earliest.min(other.earliest), self.latest.max(other.latest));
        self.relevant_times =
            (self.relevant_times.0.min(other.relevant_times.0), self.relevant_times.1.max(other.relevant_times.1));
        self.has_unsummarised |= other.has_unsummarised;
        (self.count, self.max_version) = (self.count + other.count, self.max_version.max(other.max_version));
        other.values.iter().for_each(|(operand, values)| self.add_values(*operand, values));
        for (operand, measure) in other.measures.iter().copied() {
            match self.measures.binary_search_by_key(&operand, |(stored, _)| *stored) {
                Ok(at) => self.measures[at].1 = measure.max(self.measures[at].1),
                Err(at) => self.measures.insert(at, (operand, measure)),
            }
        }
    }

    /// Returns the minimum and maximum time from one of these tuples to a tuple of `right`.
    pub(crate) fn gaps_to(&self, right: &TupleSummary) -> (i64, i64) {
        (right.earliest.saturating_sub(self.latest), right.latest.saturating_sub(self.earliest))
    }

    /// Returns the largest measures of the pairs of these tuples with those of `right`, or `None` if they are unknown.
    /// A single pair gives `None` too, since testing it here would only repeat the work of joining it.
    pub(crate) fn measures_with(&self, right: &TupleSummary) -> Option<Measures> {
        if self.has_unsummarised || right.has_unsummarised || self.count.max(right.count) == 1 {
            return None;
        }
        let (mut measures, (min_gap, max_gap)) = (Measures::default(), self.gaps_to(right));
        for (is_left, side) in [(false, right), (true, self)] {
            measures
                .0
                .extend(side.measures.iter().map(|&(operand, measure)| (Dimension { is_left, operand }, measure)));
        }
        measures.add_gaps(min_gap, max_gap);
        Some(measures)
    }
}

/// All pairs of some left tuples with some right tuples.
#[derive(Clone, Copy)]
pub(crate) struct SummaryPair<'s> {
    pub(crate) left: &'s TupleSummary,
    pub(crate) right: &'s TupleSummary,
    pub(crate) values: &'s Values,
}

impl SummaryPair<'_> {
    /// Returns false only if all conditions of a form, or of its family's `terms`, fail for every pair; see
    /// [`Form::may_hold`]. The number is the cost of the test.
    pub(crate) fn may_satisfy(
        self,
        form: &Form,
        terms: Option<&TermTable>,
        bounds: &[i64],
        admits_unknown: bool,
    ) -> (bool, u64) {
        if self.left.has_unsummarised || self.right.has_unsummarised {
            return (true, 0);
        }
        let summaries = form.inputs.iter().map(|input| {
            let values = if input.is_left { &self.left.values } else { &self.right.values };
            values.binary_search_by_key(&input.operand, |(operand, _)| *operand).ok().map(|at| &values[at].1)
        });
        let Some(summaries) = summaries.collect() else { return (false, 0) };
        let (verbatim, pair_count) =
            (&|id| self.values.try_verbatim(id), self.left.count.max(self.right.count) as usize);
        let mut inputs = InputSummaries { summaries, verbatim, pair_count, admits_unknown, cost: 0 };
        let may_hold = match terms {
            Some(terms) => terms.may_hold(&mut inputs, bounds),
            None => form.may_hold(&mut inputs, bounds),
        };
        (may_hold, inputs.cost)
    }
}

/// The role in which tuples are searched. Each role has a separate index, because [`KeyIndex::narrow`] is valid only
/// for one role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexPurpose {
    /// Either side of `JOIN` and `FOLLOWED BY`.
    Pairs,
    /// The left sides that wait for the tuples of a source.
    Awaiting(SourceId),
    /// The partners for which the tuples of a source wait.
    AwaitedBy(SourceId),
}

/// The index of the tuples that have one value under one operand. The state appends new tuples, which are summarised
/// before the next search. Expired tuples are cleared when a search meets them.
#[derive(Debug)]
pub(crate) struct KeyIndex {
    pub(super) operand: OperandId,
    purpose: IndexPurpose,
    /// The population version that the ids of operands and sources belong to.
    version: u64,
    /// The id and serial of each tuple.
    pub(super) tuples: Vec<(TupleId, u64)>,
    /// Level 0 has a summary for each tuple. Each further level combines [`FAN_OUT`] summaries, up to a single root.
    levels: Vec<Vec<TupleSummary>>,
}

impl KeyIndex {
    fn push(&mut self, summary: TupleSummary) {
        let mut position = self.levels[0].len();
        for level in &mut self.levels[1..] {
            position /= FAN_OUT;
            level.resize(position + 1, TupleSummary::empty());
            level[position].add(&summary);
        }
        self.levels[0].push(summary);
        if self.levels[self.levels.len() - 1].len() > 1 {
            self.levels.push(vec![TupleSummary::empty()]);
            self.summarise(self.levels.len() - 1, 0);
        }
    }

    fn summarise(&mut self, level: usize, position: usize) {
        let mut summary = TupleSummary::empty();
        self.levels[level - 1].iter().skip(position * FAN_OUT).take(FAN_OUT).for_each(|child| summary.add(child));
        self.levels[level][position] = summary;
    }

    /// Narrows the relevant times of the tuple at `position`. With `None`, searches no longer find the tuple.
    pub(crate) fn narrow(&mut self, mut position: usize, relevant_times: Option<(i64, i64)>) {
        let known = self.levels[0][position].relevant_times;
        match relevant_times.map(|(from, until)| (from.max(known.0), until.min(known.1))) {
            Some(relevant_times) if relevant_times == known => return,
            Some(relevant_times) => self.levels[0][position].relevant_times = relevant_times,
            None => self.levels[0][position] = TupleSummary::empty(),
        }
        for level in 1..self.levels.len() {
            position /= FAN_OUT;
            self.summarise(level, position);
        }
    }

    /// Returns the position and id of the first tuple from `from` on whose summary passes `test`. A test that passes a
    /// summary must also pass its ancestors.
    pub(crate) fn next_match(
        &mut self,
        state: &State,
        mut from: usize,
        mut test: impl FnMut(&TupleSummary) -> bool,
    ) -> Option<(usize, TupleId)> {
        loop {
            let position = self.find(self.levels.len() - 1, 0, from, &mut test)?;
            if let Some(id) = self.live_tuple(state, position) {
                return Some((position, id));
            }
            from = position + 1;
        }
    }

    /// Returns the last `limit` tuples before the position `end` whose summaries pass `test`, last first, and the position
    /// at which to continue if the limit was reached.
    pub(crate) fn last_matches(
        &mut self,
        state: &State,
        end: usize,
        limit: usize,
        mut test: impl FnMut(&TupleSummary) -> bool,
    ) -> (Vec<TupleId>, Option<usize>) {
        let (mut found, mut open) =
            (Vec::new(), SmallVec::<[(usize, usize); 32]>::from_elem((self.levels.len() - 1, 0), 1));
        while let Some((level, position)) = open.pop() {
            let summary = self.levels[level].get(position).filter(|_| position * FAN_OUT.pow(level as u32) < end);
            if !summary.is_some_and(|summary| summary.count > 0 && test(summary)) {
                continue;
            }
            if let Some(below) = level.checked_sub(1) {
                open.extend((position * FAN_OUT..(position + 1) * FAN_OUT).map(|child| (below, child)));
            } else if let Some(id) = self.live_tuple(state, position) {
                found.push(id);
                if found.len() == limit {
                    return (found, Some(position));
                }
            }
        }
        (found, None)
    }

    /// Returns the tuple at a position, or clears the position if the tuple has expired.
    fn live_tuple(&mut self, state: &State, position: usize) -> Option<TupleId> {
        let (id, serial) = self.tuples[position];
        if state.tuples.get(id).is_some_and(|tuple| tuple.serial == serial) {
            return Some(id);
        }
        self.narrow(position, None);
        None
    }

    fn find(
        &self,
        level: usize,
        position: usize,
        from: usize,
        test: &mut impl FnMut(&TupleSummary) -> bool,
    ) -> Option<usize> {
        let (summary, width) = (self.levels[level].get(position)?, FAN_OUT.pow(level as u32));
        // A node that begins before `from` has passed the test in the search before.
        if (position + 1) * width <= from
            || summary.earliest > summary.latest
            || (from <= position * width && !test(summary))
        {
            return None;
        }
        let Some(below) = level.checked_sub(1) else { return Some(position) };
        (position * FAN_OUT..(position + 1) * FAN_OUT).find_map(|child| self.find(below, child, from, test))
    }
}

impl State {
    pub(crate) fn summary(&self, population: &Population, tuple: &Tuple) -> TupleSummary {
        let mut summary = TupleSummary {
            earliest: tuple.time,
            latest: tuple.time,
            count: 1,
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

    /// Takes the index of a hot key out of the state, and builds or updates it with the new tuples for which
    /// `is_needed` holds. No tuple may be stored or removed before [`State::return_index`].
    pub(crate) fn take_index(
        &mut self,
        population: &Population,
        (value, operand): (ValueId, OperandId),
        purpose: IndexPurpose,
        is_needed: impl Fn(TupleId, &Tuple) -> bool,
    ) -> KeyIndex {
        let version = population.version();
        let known = self.hot_keys.get_mut(&value).and_then(|hot_key| {
            hot_key.indexes.retain(|index| index.version == version);
            let position =
                hot_key.indexes.iter().position(|index| (index.operand, index.purpose) == (operand, purpose))?;
            Some(hot_key.indexes.swap_remove(position))
        });
        let mut index = known.unwrap_or_else(|| {
            let postings = self.values.postings(value).iter().filter(|posting| posting.operand == operand);
            let mut tuples: Vec<_> =
                postings.map(|posting| (posting.tuple, self.tuples[posting.tuple].serial)).collect();
            tuples.sort_unstable_by_key(|(id, serial)| (self.heads[*id as usize].time, *serial));
            KeyIndex { operand, purpose, version, tuples, levels: vec![Vec::new()] }
        });
        for (id, serial) in index.tuples.split_off(index.levels[0].len()) {
            if let Some(tuple) = self.tuples.get(id).filter(|tuple| tuple.serial == serial && is_needed(id, tuple)) {
                index.tuples.push((id, serial));
                index.push(self.summary(population, tuple));
            }
        }
        index
    }

    pub(crate) fn return_index(&mut self, value: ValueId, index: KeyIndex) {
        if let Some(hot_key) = self.hot_keys.get_mut(&value) {
            hot_key.indexes.push(index);
        }
    }
}
