//! A series: the values of one key in the order of their timestamps, as far as time has passed them.
//!
//! A window is a suffix of a series. A subscription sees only the values whose version is at least its own, which is
//! a suffix as well, except where documents were out of order when it was registered.

use super::distinct::{Distinct, ValueKey};
use super::outlook::Outlook;
use super::sums::Sums;
use crate::join::plan::amount::{Amount, Decimal};
use crate::xscl::ast::Aggregate;
use std::ops::Range;

/// What is aggregated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// A root, for `count()`.
    Root,
    /// A string-value, for `count(distinct v)`.
    Text(ValueKey),
    /// A number, for `sum(v)`.
    Number(Decimal),
}

#[derive(Clone, Copy, Debug)]
struct Stamp {
    time: i64,
    /// The version of the population by which the document was taken apart.
    version: u64,
    /// The largest version up to here.
    newest: u64,
}

/// The values, in the form that their aggregate needs.
#[derive(Debug)]
pub(super) enum Column {
    Roots,
    Texts(Box<Distinct>),
    Numbers(Sums),
}

impl Column {
    fn new(aggregate: Aggregate) -> Column {
        match aggregate {
            Aggregate::Count => Column::Roots,
            Aggregate::CountDistinct => Column::Texts(Box::default()),
            Aggregate::Sum => Column::Numbers(Sums::default()),
        }
    }
}

#[derive(Debug)]
pub(super) struct Series {
    stamps: Vec<Stamp>,
    /// Pairs of a version and a position, both ascending. No value of this version or an older one follows a newer
    /// value from that position on.
    stragglers: Vec<(u64, usize)>,
    column: Column,
    /// Saves searches, and is not saved. It has fewer nodes than the series has values.
    pub(super) outlook: Option<Box<Outlook>>,
}

impl Series {
    pub(super) fn new(aggregate: Aggregate) -> Series {
        Series { stamps: Vec::new(), stragglers: Vec::new(), column: Column::new(aggregate), outlook: None }
    }

    pub(super) fn len(&self) -> usize {
        self.stamps.len()
    }

    pub(super) fn column(&self) -> &Column {
        &self.column
    }

    pub(super) fn time(&self, at: usize) -> Option<i64> {
        self.stamps.get(at).map(|stamp| stamp.time)
    }

    pub(super) fn last_time(&self) -> Option<i64> {
        self.stamps.last().map(|stamp| stamp.time)
    }

    pub(super) fn version(&self, at: usize) -> u64 {
        self.stamps[at].version
    }

    /// Timestamp, version and value from a position on.
    pub(super) fn values_from(&self, start: usize) -> impl Iterator<Item = (i64, u64, Value)> {
        (start..self.len()).map(|at| {
            let value = match &self.column {
                Column::Roots => Value::Root,
                Column::Texts(texts) => Value::Text(texts.value(at).clone()),
                Column::Numbers(sums) => Value::Number(sums.value(at)),
            };
            (self.stamps[at].time, self.stamps[at].version, value)
        })
    }

    /// Appends a value of the series' aggregate, whose timestamp is not before the last one.
    pub(super) fn push(&mut self, time: i64, version: u64, value: Value) {
        let newest = self.stamps.last().map_or(version, |last| last.newest.max(version));
        // Most keys never get a second value.
        self.stamps.reserve_exact(usize::from(self.stamps.is_empty()));
        self.stamps.push(Stamp { time, version, newest });
        if version < newest {
            self.stragglers.truncate(self.stragglers.partition_point(|(older, _)| *older < version));
            self.stragglers.push((version, self.stamps.len()));
        }
        match (&mut self.column, value) {
            (Column::Roots, Value::Root) => {}
            (Column::Texts(texts), Value::Text(text)) => texts.push(text),
            (Column::Numbers(sums), Value::Number(number)) => sums.push(number),
            _ => unreachable!("a value is read for the aggregate of its series"),
        }
        if let Some(mut outlook) = self.outlook.take() {
            outlook.slack = outlook.slack - self.movement_from(self.len() - 1);
            self.outlook = Some(outlook);
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.outlook = None;
        self.stamps.truncate(length);
        self.stragglers.iter_mut().for_each(|(_, end)| *end = length.min(*end));
        match &mut self.column {
            Column::Roots => {}
            Column::Texts(texts) => texts.truncate(length),
            Column::Numbers(sums) => sums.truncate(length),
        }
    }

    /// A copy without the values before a position.
    pub(super) fn suffix(&self, start: usize, aggregate: Aggregate) -> Series {
        let mut suffix = Series::new(aggregate);
        self.values_from(start).for_each(|(time, version, value)| suffix.push(time, version, value));
        suffix
    }

    /// The first position whose timestamp is at least `time`, if that is known to be in `within` or its end.
    pub(super) fn start(&self, time: i64, within: Range<usize>) -> usize {
        within.start + self.stamps[within].partition_point(|stamp| stamp.time < time)
    }

    /// The first position that a subscription of this version sees.
    pub(super) fn first_seen(&self, since: u64) -> usize {
        if self.stamps.first().is_none_or(|first| first.newest >= since) {
            return 0;
        }
        self.stamps.partition_point(|stamp| stamp.newest < since)
    }

    /// A position from which a subscription of this version sees all values.
    pub(super) fn all_seen(&self, since: u64) -> usize {
        let older = &self.stragglers[..self.stragglers.partition_point(|(version, _)| *version < since)];
        older.last().map_or(0, |(_, end)| *end).max(self.first_seen(since))
    }

    /// The aggregate of all values from a position on.
    pub(super) fn total_from(&self, start: usize) -> Amount {
        match &self.column {
            Column::Roots => Amount::of_count(self.len() - start),
            Column::Texts(texts) => Amount::of_count(texts.count_from(start)),
            Column::Numbers(sums) => sums.sum_from(start),
        }
    }

    /// At most how far the values from a position on move a total, up and down together.
    pub(super) fn movement_from(&self, start: usize) -> Amount {
        let Column::Numbers(sums) = &self.column else { return Amount::of_count(self.len() - start) };
        let negative = sums.negative(start..self.len());
        sums.sum_from(start) - negative - negative
    }

    /// What the series takes on the heap.
    pub(super) fn memory_bytes(&self) -> usize {
        let column = match &self.column {
            Column::Roots => 0,
            Column::Texts(texts) => texts.memory_bytes(),
            Column::Numbers(sums) => sums.memory_bytes(),
        };
        column + self.stamps.capacity() * size_of::<Stamp>() + self.stragglers.capacity() * size_of::<(u64, usize)>()
    }
}
