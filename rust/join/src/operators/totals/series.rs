//! A series: the values of one key in the order of their timestamps, as far as time has passed them.
//!
//! A window is a suffix of a series. A subscription sees only the values whose version is at least its own, which is
//! a suffix as well, except where documents were out of order when it was registered.

use super::distinct::{Distinct, ValueKey};
use super::filtered::SlidingTotals;
use super::moment::Row;
use super::outlook::Outlook;
use super::passed::Passed;
use super::sums::Sums;
use super::table::Table;
use crate::plan::amount::{Amount, Decimal};
use crate::plan::groupings::GroupingKey;
use crate::plan::threshold_tree::{BlockBounds, MOST_BOUNDS, lower_of, reaches};
use sardonyx_query::syntax::xscl::ast::Aggregate;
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
            Aggregate::Sum | Aggregate::Avg | Aggregate::Min | Aggregate::Max => Column::Numbers(Sums::default()),
        }
    }
}

/// What a series has besides its values, if its block has thresholds.
#[derive(Debug)]
struct Filter {
    /// For each value.
    passed: Vec<Passed>,
    spilled_bytes: usize,
    /// All values count under these bounds, and under looser ones.
    weakest: BlockBounds,
    totals: SlidingTotals,
}

impl Filter {
    /// Adds what the value at a position has passed.
    fn push(&mut self, at: usize, passed: Passed) {
        // A series outlasts its subscriptions if others get their numbers. Those see none of the earlier values.
        self.passed.resize_with(at, Passed::unmeasured);
        self.weakest = lower_of(self.weakest, passed.reached());
        self.spilled_bytes += passed.spilled_bytes();
        self.passed.reserve_exact(usize::from(at == 0));
        self.passed.push(passed);
        // Some totals may be those of subscriptions that are gone.
        if at.is_power_of_two() {
            self.totals = SlidingTotals::default();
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
    filter: Option<Box<Filter>>,
    /// If its grouping has columns, this has the values in place of `column`.
    table: Option<Box<Table>>,
    /// Saves searches, and is not saved. It has fewer nodes than the series has values.
    pub(super) outlook: Option<Box<Outlook>>,
}

impl Series {
    pub(super) fn new(aggregate: Aggregate) -> Series {
        Series {
            stamps: Vec::new(),
            stragglers: Vec::new(),
            column: Column::new(aggregate),
            filter: None,
            table: None,
            outlook: None,
        }
    }

    /// An empty series of a grouping.
    pub(super) fn of(key: &GroupingKey) -> Series {
        Series { table: key.columns.as_ref().map(|own| Box::new(Table::new(own))), ..Series::new(key.aggregate) }
    }

    pub(super) fn table(&self) -> Option<&Table> {
        self.table.as_deref()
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

    /// The thresholds that a value has passed; None if its block has none.
    pub(super) fn passed(&self, at: usize) -> Option<&Passed> {
        self.filter.as_ref()?.passed.get(at)
    }

    /// Whether all values are known to count under some bounds.
    pub(super) fn all_pass(&self, bounds: &BlockBounds) -> bool {
        self.filter.as_ref().is_none_or(|filter| reaches(&filter.weakest, bounds))
    }

    /// Exchanges the totals that it remembers, so that they can change while the series is read.
    pub(super) fn swap_totals(&mut self, totals: &mut SlidingTotals) {
        self.filter.iter_mut().for_each(|filter| std::mem::swap(&mut filter.totals, totals));
    }

    /// The value at a position.
    pub(super) fn row(&self, at: usize) -> Row {
        if let Some(table) = &self.table {
            return table.row(at);
        }
        let value = match &self.column {
            Column::Roots => Value::Root,
            Column::Texts(texts) => Value::Text(texts.value(at).clone()),
            Column::Numbers(sums) => Value::Number(sums.value(at)),
        };
        let passed = self.passed(at).cloned().map(Box::new);
        Row { version: self.stamps[at].version, value, column: 0, passed, origin: None }
    }

    /// The values from a position on, each with its timestamp.
    pub(super) fn values_from(&self, start: usize) -> impl Iterator<Item = (i64, Row)> {
        (start..self.len()).map(|at| (self.stamps[at].time, self.row(at)))
    }

    /// Appends a value of the series' aggregate, whose timestamp is not before the last one.
    pub(super) fn push(&mut self, time: i64, row: &Row) {
        let &Row { version, ref value, ref passed, .. } = row;
        if let Some(passed) = passed {
            let (weakest, totals) = ([i64::MAX; MOST_BOUNDS], SlidingTotals::default());
            let new = || Box::new(Filter { passed: Vec::new(), spilled_bytes: 0, weakest, totals });
            self.filter.get_or_insert_with(new).push(self.stamps.len(), (**passed).clone());
        }
        let newest = self.stamps.last().map_or(version, |last| last.newest.max(version));
        // Most keys never get a second value.
        self.stamps.reserve_exact(usize::from(self.stamps.is_empty()));
        self.stamps.push(Stamp { time, version, newest });
        if version < newest {
            self.stragglers.truncate(self.stragglers.partition_point(|(older, _)| *older < version));
            self.stragglers.push((version, self.stamps.len()));
        }
        if let Some(table) = &mut self.table {
            return table.push(time, row);
        }
        match (&mut self.column, value) {
            (Column::Roots, Value::Root) => {}
            (Column::Texts(texts), Value::Text(text)) => texts.push(text.clone()),
            (Column::Numbers(sums), Value::Number(number)) => sums.push(*number),
            _ => unreachable!("a value is read for the aggregate of its series"),
        }
        if let Some(mut outlook) = self.outlook.take() {
            outlook.slack = outlook.slack - self.movement_from(self.len() - 1);
            self.outlook = Some(outlook);
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.outlook = None;
        let mut totals = SlidingTotals::default();
        self.swap_totals(&mut totals);
        totals.truncate(self, length);
        if let Some(filter) = &mut self.filter {
            let gone = filter.passed.drain(length.min(filter.passed.len())..);
            filter.spilled_bytes -= gone.map(|passed| passed.spilled_bytes()).sum::<usize>();
            filter.totals = totals;
        }
        self.stamps.truncate(length);
        self.table.iter_mut().for_each(|table| table.truncate(length));
        self.stragglers.iter_mut().for_each(|(_, end)| *end = length.min(*end));
        match &mut self.column {
            Column::Roots => {}
            Column::Texts(texts) => texts.truncate(length),
            Column::Numbers(sums) => sums.truncate(length),
        }
    }

    /// A copy without the values before a position.
    pub(super) fn suffix(&self, start: usize, key: &GroupingKey) -> Series {
        let mut suffix = Series::of(key);
        self.values_from(start).for_each(|(time, row)| suffix.push(time, &row));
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
        let filter = self.filter.as_ref().map_or(0, |own| {
            size_of::<Filter>()
                + own.passed.capacity() * size_of::<Passed>()
                + own.spilled_bytes
                + own.totals.memory_bytes()
        });
        column
            + filter
            + self.table.as_deref().map_or(0, Table::memory_bytes)
            + self.stamps.capacity() * size_of::<Stamp>()
            + self.stragglers.capacity() * size_of::<(u64, usize)>()
    }
}
