//! An index of the tuples of a hot key, so that a new tuple need not visit all of them.
//!
//! The tuples are the leaves of a tree, roughly in the order of time. Each node has a [`TupleSummary`] of the tuples
//! below it. A search skips the subtrees that lie outside a window, cannot satisfy a `WHERE`, or no longer wait for a
//! partner. An index is built on its first search, and dropped when the key's statistics are rebuilt.
//!
//! Without the index, an alarm on a jump in price costs over 50 times as much after 1,000 quotes of one product.

use super::columns::Columns;
use super::summaries::TupleSummary;
use crate::ids::{TupleId, ValueId};
use crate::plan::absences::open_queries::OpenQueries;
use crate::plan::absences::shapes::Awaited;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use smallvec::SmallVec;
use std::ops::Range;

pub(super) const FAN_OUT: usize = 8;
/// The watches with further sets of open queries stay in the index where they are.
const MAX_GROUPS: usize = 256;

/// A node of an index, as a search sees it.
#[derive(Clone, Copy)]
pub(crate) struct IndexNode<'i> {
    pub(crate) summary: &'i TupleSummary,
    /// All leaves of the index.
    pub(super) leaves: &'i [TupleSummary],
    pub(super) columns: &'i Columns,
    pub(super) level: usize,
    pub(super) position: usize,
}

impl IndexNode<'_> {
    /// The node of the tuple at any position of the same index.
    pub(super) fn leaf(&self, position: usize) -> Self {
        IndexNode { summary: &self.leaves[position], level: 0, position, ..*self }
    }

    /// Widens the node's positions to the whole index, but keeps its summary.
    pub(super) fn with_all_positions(&self) -> Self {
        IndexNode { level: self.leaves.len().ilog(FAN_OUT) as usize + 1, position: 0, ..*self }
    }

    /// The positions of the node's tuples.
    pub(super) fn positions(&self) -> Range<usize> {
        let width = FAN_OUT.pow(self.level as u32);
        self.position * width..self.leaves.len().min((self.position + 1) * width)
    }
}

/// A left tuple whose open queries have been listed.
pub(crate) struct Regrouping {
    pub(crate) position: usize,
    pub(crate) open: OpenQueries,
    pub(crate) contested_until: i64,
}

/// The role in which tuples are searched. Each role has a separate index, because [`KeyIndex::narrow`] is valid only
/// for one role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexPurpose {
    /// Either side of `JOIN` and `FOLLOWED BY`.
    Pairs,
    /// The left sides that wait for the tuples of a source.
    Awaiting(Awaited),
    /// The partners for which the tuples of a source wait.
    AwaitedBy(SourceId, Awaited),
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
    columns: Columns,
    /// The left tuples that have moved out of this index, by the queries that they had open at that time.
    pub(crate) groups: Vec<(OpenQueries, KeyIndex)>,
}

impl KeyIndex {
    fn new(operand: OperandId, purpose: IndexPurpose, version: u64) -> KeyIndex {
        let (tuples, columns, groups) = Default::default();
        KeyIndex { operand, purpose, version, tuples, levels: vec![Vec::new()], columns, groups }
    }

    /// Returns `None` if the node has no tuples.
    fn node(&self, level: usize, position: usize) -> Option<IndexNode<'_>> {
        let summary = self.levels[level].get(position).filter(|summary| summary.count > 0)?;
        Some(IndexNode { summary, leaves: &self.levels[0], columns: &self.columns, level, position })
    }

    pub(crate) fn root(&self) -> Option<IndexNode<'_>> {
        self.node(self.levels.len() - 1, 0)
    }

    pub(crate) fn idle_visits(&mut self, position: usize) -> &mut u32 {
        &mut self.levels[0][position].idle_visits
    }

    /// Moves a tuple from the group with the number `origin`, or else from this index, to the group of its open queries.
    pub(crate) fn regroup(
        &mut self,
        origin: Option<usize>,
        Regrouping { position, open, contested_until }: Regrouping,
    ) {
        let target = self.groups.iter().position(|(known, _)| *known == open).unwrap_or(self.groups.len());
        if Some(target) == origin || target == MAX_GROUPS {
            return;
        }
        if target == self.groups.len() {
            self.groups.push((open, KeyIndex::new(self.operand, self.purpose, self.version)));
        }
        let source = if let Some(number) = origin { &mut self.groups[number].1 } else { &mut *self };
        let (tuple, mut summary) = (source.tuples[position], source.levels[0][position].clone());
        source.narrow(position, None);
        (summary.contested_until, summary.idle_visits) = (contested_until, 0);
        self.groups[target].1.push(tuple, summary);
    }

    /// Drops the empty groups, and rebuilds the groups that have lost most of their tuples.
    pub(crate) fn compact_groups(&mut self) {
        self.groups.retain_mut(|(_, group)| {
            let count = group.root().map_or(0, |root| root.summary.count as usize);
            if 2 * count < group.tuples.len() {
                let mut former = std::mem::replace(group, KeyIndex::new(self.operand, self.purpose, self.version));
                let leaves = former.tuples.into_iter().zip(former.levels.swap_remove(0));
                leaves.filter(|(_, summary)| summary.count > 0).for_each(|(tuple, summary)| group.push(tuple, summary));
            }
            count > 0
        });
    }

    fn push(&mut self, tuple: (TupleId, u64), summary: TupleSummary) {
        self.tuples.push(tuple);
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
            None => {
                self.levels[0][position] = TupleSummary::empty();
                self.columns.clear_position(position);
            }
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
        mut test: impl FnMut(IndexNode<'_>) -> bool,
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
        mut test: impl FnMut(IndexNode<'_>) -> bool,
    ) -> (Vec<TupleId>, Option<usize>) {
        let (mut found, mut open) = (Vec::new(), SmallVec::<(usize, usize), 32>::from([(self.levels.len() - 1, 0)]));
        while let Some((level, position)) = open.pop() {
            if !self.node(level, position).is_some_and(|node| node.positions().start < end && test(node)) {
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
        test: &mut impl FnMut(IndexNode<'_>) -> bool,
    ) -> Option<usize> {
        let (node, width) = (self.node(level, position)?, FAN_OUT.pow(level as u32));
        // A node that begins before `from` has passed the test in the search before.
        if (position + 1) * width <= from || (from <= position * width && !test(node)) {
            return None;
        }
        let Some(below) = level.checked_sub(1) else { return Some(position) };
        (position * FAN_OUT..(position + 1) * FAN_OUT).find_map(|child| self.find(below, child, from, test))
    }
}

impl State {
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
            KeyIndex { tuples, ..KeyIndex::new(operand, purpose, version) }
        });
        for (id, serial) in index.tuples.split_off(index.levels[0].len()) {
            if let Some(tuple) = self.tuples.get(id).filter(|tuple| tuple.serial == serial && is_needed(id, tuple)) {
                let is_own_kind = matches!(purpose, IndexPurpose::AwaitedBy(left, _) if left == tuple.source);
                let summarise = if is_own_kind { Self::summary_with_ids } else { Self::summary };
                index.push((id, serial), summarise(self, population, tuple));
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
