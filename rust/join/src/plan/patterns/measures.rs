//! *Measures*, by which a stored node tells which queries accept it.
//!
//! A query has an integer *bound* for each constant part of its block, and the node has one measure for all those bounds.
//!
//! | part of the block | bound of a query | measure of a node |
//! |---|---|---|
//! | `total > 50` (`thresholds.rs`) | the rank of 50 | the rank of its total, which admits all bounds up to it |
//! | `cat = ('c3', 'c8')` (`plan/variants/`) | the number of this list | the numbers of the lists with its category |
//! | the previous step of a chain (`plan/pairs/step_groups.rs`) | the number of that step | the steps that it satisfies |
//! | a condition that is left out (`plan/variants/optional.rs`) | [`OMITTED`] | any |

use crate::collections::kd_tree::Corners;
use crate::collections::number_sets::{NumberSet, SetPool, WILDCARD, WORD_BITS, fill};
use crate::collections::point_sets::PointSet;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use smallvec::SmallVec;

/// The bound for a condition that a query has left out. Every measure admits it.
pub(crate) const OMITTED: i64 = WILDCARD;

/// A union of sets is exact for the numbers below this. Only pattern tables (`split.rs`) have other numbers.
const MAX_UNITED_NUMBER: i64 = 1 << 24;

/// The bounds that a node admits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    UpTo(i64),
    Among(NumberSet),
}

impl Measure {
    /// Admits only the queries that have left the condition out.
    pub(crate) const NONE: Measure = Measure::UpTo(OMITTED);
    pub(crate) const ALL: Measure = Measure::UpTo(i64::MAX);

    /// Admits the positions of the set bits, among bounds that are not negative. Returns `None` if no bit is set.
    pub(crate) fn from_words(words: &[u64]) -> Option<Measure> {
        let end = words.iter().rposition(|word| *word != 0)?;
        if words[end] & words[end].wrapping_add(1) == 0 && words[..end].iter().all(|word| *word == u64::MAX) {
            return Some(Measure::UpTo((end * WORD_BITS) as i64 + i64::from(words[end].ilog2())));
        }
        NumberSet::from_words(words).map(Measure::Among)
    }

    /// The largest bound that the measure admits.
    #[inline]
    pub(crate) fn limit(&self) -> i64 {
        match self {
            Measure::UpTo(limit) => *limit,
            Measure::Among(set) => set.last(),
        }
    }

    #[inline]
    pub(crate) fn as_set(&self) -> Option<&NumberSet> {
        if let Measure::Among(set) = self { Some(set) } else { None }
    }

    #[inline]
    pub(crate) fn admits(&self, bound: i64) -> bool {
        self.decide(bound, bound) == Some(true)
    }

    /// Returns whether the measure admits all bounds from `low` to `high` or none, or `None` if that is undecided.
    #[inline]
    pub(crate) fn decide(&self, low: i64, high: i64) -> Option<bool> {
        match self {
            Measure::UpTo(limit) => (high <= *limit || *limit < low).then_some(high <= *limit),
            Measure::Among(set) => set.decide(low, high),
        }
    }

    /// Returns a measure that admits at least the bounds of all `measures`.
    pub(crate) fn union(measures: &[Measure]) -> Measure {
        let limit = measures.iter().map(Measure::limit).fold(i64::MIN, i64::max);
        let first = measures.iter().filter_map(Measure::as_set).map(NumberSet::first).min();
        if first < Some(0) || limit >= MAX_UNITED_NUMBER {
            return Measure::UpTo(limit);
        }
        let mut words = vec![0; limit as usize / WORD_BITS + 1];
        measures.iter().for_each(|measure| measure.add_to(&mut words));
        Measure::from_words(&words).unwrap_or(Measure::NONE)
    }

    /// Sets the bits of the admitted bounds that are not negative. `words` must have a bit for each.
    pub(crate) fn add_to(&self, words: &mut [u64]) {
        match self {
            Measure::UpTo(limit) => fill(words, 0..(limit + 1).max(0) as usize),
            Measure::Among(set) => set.add_to(words),
        }
    }

    /// The points whose coordinate on `axis` the measure admits.
    pub(crate) fn on_axis(&self, axis: usize) -> PointSet {
        match self {
            Measure::UpTo(limit) => PointSet::below(axis, &[*limit]),
            Measure::Among(set) => PointSet::Among { axis: axis as u32, set: set.clone() },
        }
    }

    /// Writes only the digest of a set, which must be in the pool of the state.
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.write_i64(self.limit());
        writer.option(self.as_set(), |writer, set| writer.block(set.digest()));
    }

    pub(crate) fn read(reader: &mut Reader<'_>, sets: &SetPool) -> Read<Measure> {
        let limit = reader.read_i64()?;
        let set = reader.option(|reader| sets.get(reader.block()?).ok_or(Malformed("a set of numbers is missing")))?;
        Ok(set.map_or(Measure::UpTo(limit), Measure::Among))
    }
}

/// The points that `measures` admit, which apply to consecutive axes.
pub(crate) fn admitted_points(first_axis: usize, measures: &[Measure]) -> PointSet {
    PointSet::intersection((first_axis..).zip(measures).map(|(axis, measure)| measure.on_axis(axis)))
}

/// One measure for each axis of a k-d tree of queries. It *reaches* the points that all its measures admit.
///
/// The limits are kept apart from the sets, because most searches have no sets and then compare only integers.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    pub(crate) limits: SmallVec<i64, 8>,
    pub(crate) sets: Vec<(usize, NumberSet)>,
}

impl Clone for Reach {
    /// Copies the limits at once, whereas `SmallVec` would clone them one by one.
    #[inline]
    fn clone(&self) -> Reach {
        let sets = if self.sets.is_empty() { Vec::new() } else { self.sets.clone() };
        Reach { limits: SmallVec::from(&self.limits[..]), sets }
    }
}

impl Reach {
    #[inline]
    pub(crate) fn everything(width: usize) -> Reach {
        Reach { limits: smallvec::from_elem(i64::MAX, width), sets: Vec::new() }
    }

    /// Applies `measures` to consecutive axes that have had no measures so far.
    #[inline]
    pub(crate) fn restrict(&mut self, first_axis: usize, measures: impl IntoIterator<Item = Measure>) {
        for (axis, measure) in (first_axis..).zip(measures) {
            self.limits[axis] = measure.limit();
            if let Measure::Among(set) = measure {
                self.sets.push((axis, set));
            }
        }
    }

    /// Returns false only if no point of a box is reached. The answer for a single point is exact.
    #[inline]
    pub(crate) fn may_reach(&self, corners: Corners<'_>) -> bool {
        self.is_within_limits(corners.0) && self.sets_may_meet(corners)
    }

    /// Returns true only if all points of a box are reached. The answer for a single point is exact.
    pub(crate) fn reaches_all(&self, corners: Corners<'_>) -> bool {
        self.is_within_limits(corners.1) && self.sets_cover(corners)
    }

    #[inline]
    fn is_within_limits(&self, point: &[i64]) -> bool {
        point.iter().zip(&self.limits).all(|(coordinate, limit)| coordinate <= limit)
    }

    /// Like [`Self::may_reach`], without the limits.
    #[inline]
    pub(crate) fn sets_may_meet(&self, (min, max): Corners<'_>) -> bool {
        self.sets.iter().all(|(axis, set)| set.decide(min[*axis], max[*axis]) != Some(false))
    }

    /// Like [`Self::reaches_all`], without the limits.
    #[inline]
    pub(crate) fn sets_cover(&self, (min, max): Corners<'_>) -> bool {
        self.sets.iter().all(|(axis, set)| set.decide(min[*axis], max[*axis]) == Some(true))
    }
}
