//! An index of the tuples of a *hot key*, so that a new tuple does not visit all earlier ones.
//!
//! The tuples are the leaves of a tree, in the order of their arrival. Each node has a [`Summary`] of the tuples below
//! it, by which a search passes over those that are outside a window, cannot satisfy a `WHERE`, or wait for nothing.
//! An index is built when it is first searched, and is dropped with the counts of its [frequent](super::frequent) value.

use super::State;
use super::tuple::Tuple;
use super::values::{TupleId, ValueId};
use crate::plan::conditions::{Form, Interval};
use crate::plan::parts::{OperandId, Reading, SourceId};
use crate::plan::population::Population;
use smallvec::SmallVec;

/// How many children a node has.
const FAN_OUT: usize = 8;
/// The values of a tuple with more are not summarised, since that tuple may be in an index for each of them.
const MOST_CELLS: usize = 64;

/// The extremes of some tuples.
#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub(crate) earliest: i64,
    pub(crate) latest: i64,
    /// None of the tuples means anything to a tuple of the other side with an earlier timestamp than the first of these,
    /// or a later timestamp than the second.
    pub(crate) concerns: (i64, i64),
    /// The values that conditions may read, by ascending operand.
    intervals: SmallVec<[(OperandId, Interval); 1]>,
    /// Whether any tuple has more than [`MOST_CELLS`], and so may satisfy any condition.
    has_wide: bool,
}

impl Summary {
    fn empty() -> Summary {
        Summary {
            earliest: i64::MAX,
            latest: i64::MIN,
            concerns: (i64::MAX, i64::MIN),
            intervals: SmallVec::new(),
            has_wide: false,
        }
    }

    fn add_interval(&mut self, operand: OperandId, interval: Interval) {
        match self.intervals.binary_search_by_key(&operand, |(own, _)| *own) {
            Ok(at) => self.intervals[at].1 = self.intervals[at].1.with(interval),
            Err(at) => self.intervals.insert(at, (operand, interval)),
        }
    }

    fn add(&mut self, other: &Summary) {
        (self.earliest, self.latest) = (self.earliest.min(other.earliest), self.latest.max(other.latest));
        self.concerns = (self.concerns.0.min(other.concerns.0), self.concerns.1.max(other.concerns.1));
        self.has_wide |= other.has_wide;
        other.intervals.iter().for_each(|(operand, interval)| self.add_interval(*operand, *interval));
    }

    /// The smallest and the largest gap from one of its tuples to a tuple of another summary.
    pub(crate) fn gaps_to(&self, right: &Summary) -> (i64, i64) {
        (right.earliest.saturating_sub(self.latest), right.latest.saturating_sub(self.earliest))
    }

    /// False only if a form holds for none of its tuples with a tuple of another summary; see [`Form::may_hold`].
    pub(crate) fn may_satisfy(&self, right: &Summary, form: &Form, bounds: &[i64], admits_unknown: bool) -> bool {
        let inputs = form.inputs.iter().map(|input| {
            let all = if input.is_left { &self.intervals } else { &right.intervals };
            all.binary_search_by_key(&input.operand, |(own, _)| *own).map_or(Interval::EMPTY, |at| all[at].1)
        });
        self.has_wide
            || right.has_wide
            || form.may_hold(&inputs.collect::<SmallVec<[Interval; 4]>>(), bounds, admits_unknown)
    }
}

/// What the tuples of an index are searched as. What one search [narrows](KeyIndex::narrow) holds only for its purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Either side of `JOIN` and `FOLLOWED BY`.
    Pairs,
    /// The left sides that wait for the tuples of a source.
    Awaiting(SourceId),
    /// The partners for which the tuples of a source wait.
    AwaitedBy(SourceId),
}

/// The tuples that have one value as one operand.
#[derive(Debug)]
pub(crate) struct KeyIndex {
    pub(super) operand: OperandId,
    purpose: Purpose,
    /// The version of the population that operands and sources are of.
    version: u64,
    /// Each with its serial. Some may have expired.
    pub(super) tuples: Vec<(TupleId, u64)>,
    /// The summaries of the tuples so far, then of each [`FAN_OUT`] of these, and so on up to one.
    levels: Vec<Vec<Summary>>,
}

impl KeyIndex {
    fn push(&mut self, summary: Summary) {
        let mut place = self.levels[0].len();
        for level in &mut self.levels[1..] {
            place /= FAN_OUT;
            level.resize(place + 1, Summary::empty());
            level[place].add(&summary);
        }
        self.levels[0].push(summary);
        if self.levels[self.levels.len() - 1].len() > 1 {
            self.levels.push(vec![Summary::empty()]);
            self.summarise(self.levels.len() - 1, 0);
        }
    }

    fn summarise(&mut self, level: usize, place: usize) {
        let mut summary = Summary::empty();
        self.levels[level - 1].iter().skip(place * FAN_OUT).take(FAN_OUT).for_each(|child| summary.add(child));
        self.levels[level][place] = summary;
    }

    /// Narrows [`Summary::concerns`] for the tuple at a place; None: the tuple means nothing to any other.
    pub(crate) fn narrow(&mut self, mut place: usize, concerns: Option<(i64, i64)>) {
        let known = self.levels[0][place].concerns;
        match concerns.map(|(from, until)| (from.max(known.0), until.min(known.1))) {
            Some(concerns) if concerns == known => return,
            Some(concerns) => self.levels[0][place].concerns = concerns,
            None => self.levels[0][place] = Summary::empty(),
        }
        for level in 1..self.levels.len() {
            place /= FAN_OUT;
            self.summarise(level, place);
        }
    }

    /// The first tuple from a place on whose summary passes a test, with its place. If the test passes a summary, it
    /// must also pass the summaries above that.
    pub(crate) fn next(
        &mut self,
        state: &State,
        mut from: usize,
        mut test: impl FnMut(&Summary) -> bool,
    ) -> Option<(usize, TupleId)> {
        loop {
            let place = self.find(self.levels.len() - 1, 0, from, &mut test)?;
            let (id, serial) = self.tuples[place];
            if state.tuples.get(id).is_some_and(|tuple| tuple.serial == serial) {
                return Some((place, id));
            }
            self.narrow(place, None);
            from = place + 1;
        }
    }

    fn find(&self, level: usize, place: usize, from: usize, test: &mut impl FnMut(&Summary) -> bool) -> Option<usize> {
        let (summary, width) = (self.levels[level].get(place)?, FAN_OUT.pow(level as u32));
        // A node that begins before `from` has passed the test in the search before.
        if (place + 1) * width <= from || summary.earliest > summary.latest || (from <= place * width && !test(summary))
        {
            return None;
        }
        let Some(below) = level.checked_sub(1) else { return Some(place) };
        (place * FAN_OUT..(place + 1) * FAN_OUT).find_map(|child| self.find(below, child, from, test))
    }
}

impl State {
    /// The summary of one tuple.
    pub(crate) fn summary(&self, population: &Population, tuple: &Tuple) -> Summary {
        let mut summary =
            Summary { earliest: tuple.time, latest: tuple.time, concerns: (i64::MIN, i64::MAX), ..Summary::empty() };
        summary.has_wide = tuple.cells.len() > MOST_CELLS;
        for cell in if summary.has_wide { &[] } else { &tuple.cells[..] } {
            if population.parts().operands.get(cell.operand).is_some_and(|own| matches!(own.reading, Reading::Whole(_)))
            {
                summary.add_interval(cell.operand, Interval::of_whole(self.values.whole(cell.value), cell.value));
            }
        }
        summary
    }

    /// Takes out the index of a frequent value, up to date. No tuple may come or go before [`State::return_index`].
    /// New tuples enter the index only if they are needed.
    pub(crate) fn take_index(
        &mut self,
        population: &Population,
        (value, operand): (ValueId, OperandId),
        purpose: Purpose,
        is_needed: impl Fn(TupleId, &Tuple) -> bool,
    ) -> KeyIndex {
        let version = population.version();
        let known = self.frequent.get_mut(&value).and_then(|frequent| {
            frequent.indexes.retain(|index| index.version == version);
            let place =
                frequent.indexes.iter().position(|index| (index.operand, index.purpose) == (operand, purpose))?;
            Some(frequent.indexes.swap_remove(place))
        });
        let mut index = known.unwrap_or_else(|| {
            let own = self.values.postings(value).iter().filter(|posting| posting.operand == operand);
            let mut tuples: Vec<_> = own.map(|posting| (posting.tuple, self.tuples[posting.tuple].serial)).collect();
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

    /// Puts back what [`State::take_index`] gave.
    pub(crate) fn return_index(&mut self, value: ValueId, index: KeyIndex) {
        if let Some(frequent) = self.frequent.get_mut(&value) {
            frequent.indexes.push(index);
        }
    }
}
