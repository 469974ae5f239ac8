//! The section of a saved state that holds the totals: for each grouping its name and its series.

use super::distinct::ValueKey;
use super::ledger::{Ledger, SeriesId, moments_of};
use super::moment::{Moment, Origin, Row};
use super::passed::{Passed, read_bounds, write_bounds};
use super::series::Value;
use super::upgrade::EarlierSeries;
use crate::plan::amount::{Amount, Decimal};
use crate::plan::groupings::{Grouping, Groupings};
use crate::plan::having::Columns;
use crate::plan::names::Name;
use crate::plan::population::Population;
use crate::plan::threshold_tree::{Condition, NO_BOUNDS};
use crate::time::timers::Timers;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::Aggregate;
use std::collections::BTreeMap;
use std::sync::Arc;

const APPENDED: u8 = 1;
const PAST: u8 = 2;
const DISORDER: Malformed = Malformed("the values of a total are out of order");

/// What the layout of a series depends on.
#[derive(Clone, Copy)]
pub(super) struct Layout<'c> {
    pub(super) aggregate: Aggregate,
    pub(super) has_bounds: bool,
    pub(super) columns: Option<&'c Columns>,
}

/// The key of a series, its values and its moments, each with its timestamp.
pub(super) type SavedSeries<'r> = (&'r str, Vec<(i64, Row)>, Vec<(i64, Moment)>);

impl Layout<'_> {
    fn of(grouping: &Grouping) -> Layout<'_> {
        Layout {
            aggregate: grouping.key.aggregate,
            has_bounds: grouping.has_bounds(),
            columns: grouping.key.columns.as_deref(),
        }
    }

    /// Writes a row without its origin.
    fn write_value(self, writer: &mut Writer, row: &Row) {
        writer.write_u64(row.version);
        writer.bytes.extend(self.columns.map(|_| row.column));
        match &row.value {
            Value::Root => {}
            Value::Text(text) => writer.block(text),
            Value::Number(number) => number.write(writer),
        }
        if self.has_bounds {
            row.passed.as_deref().unwrap_or(&Passed::unmeasured()).write(writer);
        }
    }

    fn read_value(self, reader: &mut Reader<'_>) -> Read<Row> {
        let version = reader.read_u64()?;
        let (column, aggregate) = match self.columns {
            None => (0, self.aggregate),
            Some(columns) => {
                let column = reader.take(1)?[0];
                (column, columns.kinds().nth(column.into()).ok_or(Malformed("a value of a total is in no column"))?)
            }
        };
        let value = match aggregate {
            Aggregate::Count => Value::Root,
            Aggregate::CountDistinct => Value::Text(ValueKey::from_slice(reader.block()?)),
            Aggregate::Sum | Aggregate::Avg | Aggregate::Min | Aggregate::Max => Value::Number(Decimal::read(reader)?),
        };
        let passed = self.has_bounds.then(|| Passed::read(reader).map(Box::new)).transpose()?;
        Ok(Row { version, value, column, passed, origin: None })
    }

    fn write_moment(self, writer: &mut Writer, moment: &Moment) {
        writer.bytes.push(APPENDED * u8::from(moment.is_appended) + PAST * u8::from(moment.is_past));
        writer.length(moment.rows.len());
        for row in &moment.rows {
            self.write_value(writer, row);
            writer.option(row.origin.as_ref(), write_origin);
        }
        writer.length(moment.reported.len());
        for condition in &moment.reported {
            writer.write_i64(condition.window);
            writer.write_u64(condition.since);
            condition.least.write(writer);
            if self.has_bounds {
                write_bounds(writer, &condition.bounds);
            }
            if self.columns.is_some() {
                writer.write_u64(condition.having);
            }
        }
    }

    fn read_moment(self, reader: &mut Reader<'_>) -> Read<Moment> {
        let flags = reader.take(1)?[0];
        let rows = reader.list(|reader| {
            let row = self.read_value(reader)?;
            Ok(Row { origin: reader.option(read_origin)?, ..row })
        })?;
        let reported = reader.list(|reader| {
            let (window, since, least) = (reader.read_i64()?, reader.read_u64()?, Amount::read(reader)?);
            Ok(Condition {
                window,
                since,
                least,
                bounds: if self.has_bounds { read_bounds(reader)? } else { NO_BOUNDS },
                having: if self.columns.is_some() { reader.read_u64()? } else { 0 },
            })
        })?;
        Ok(Moment { rows, reported, is_appended: flags & APPENDED != 0, is_past: flags & PAST != 0 })
    }

    pub(super) fn read_series<'r>(self, reader: &mut Reader<'r>) -> Read<SavedSeries<'r>> {
        let key = reader.text()?;
        let values = reader.list(|reader| {
            let (time, row) = (reader.read_i64()?, self.read_value(reader)?);
            Ok((time, Row { origin: if self.columns.is_some() { reader.option(read_origin)? } else { None }, ..row }))
        })?;
        Ok((key, values, reader.list(|reader| Ok((reader.read_i64()?, self.read_moment(reader)?)))?))
    }
}

fn write_origin(writer: &mut Writer, origin: &Origin) {
    writer.block(origin.id.as_bytes());
    writer.option(origin.stream.as_deref().map(str::as_bytes), Writer::block);
    writer.write_u32(origin.node);
}

fn read_origin(reader: &mut Reader<'_>) -> Read<Origin> {
    let (id, stream) = (reader.text()?.into(), reader.option(Reader::text)?.map(Arc::from));
    Ok(Origin { id, stream, node: reader.read_u32()? })
}

impl Ledger {
    /// The series that the totals of a population read; no bytes if there are none. Equal states give equal bytes.
    pub(crate) fn save(&self, population: &Population) -> Writer {
        let groups = self.groups.iter().filter_map(|(_, group)| {
            Some((Groupings::find(population, &group.grouping.key)?.name(population), &group.series))
        });
        let mut writer = Writer::default();
        for (name, table) in groups.collect::<BTreeMap<_, _>>() {
            let (mut own, mut all) = (Writer::default(), table.iter().copied().collect::<Vec<SeriesId>>());
            all.sort_unstable_by_key(|id| &self.entries[*id].key);
            all.into_iter().for_each(|id| self.write_series(&mut own, id));
            writer.bytes.extend(name);
            writer.block(&own.bytes);
        }
        writer
    }

    fn write_series(&self, writer: &mut Writer, id: SeriesId) {
        let (entry, layout) = (&self.entries[id], Layout::of(self.grouping(id)));
        writer.block(entry.key.as_bytes());
        writer.length(entry.series.len());
        for (time, row) in entry.series.values_from(0) {
            writer.write_i64(time);
            layout.write_value(writer, &row);
            if layout.columns.is_some() {
                writer.option(row.origin.as_ref(), write_origin);
            }
        }
        let moments = self.moments.range(moments_of(id)).chain(self.departed.range(moments_of(id)));
        writer.length(moments.clone().count());
        for ((_, time), moment) in moments {
            writer.write_i64(*time);
            layout.write_moment(writer, moment);
        }
    }

    /// Puts what [`Ledger::save`] wrote into an empty ledger, except the series that no total of the population reads.
    pub(crate) fn restore(
        &mut self,
        population: &Population,
        reader: &mut Reader<'_>,
        mut earlier: EarlierSeries<'_>,
        timers: &mut Timers,
    ) -> Read<()> {
        let sources = population.parts().sources.iter().filter_map(|(id, _)| Groupings::of(population, id));
        let named = sources.flat_map(Groupings::iter).map(|grouping| (grouping.name(population), grouping));
        let by_name: BTreeMap<Name, &Arc<Grouping>> = named.collect();
        while !reader.is_empty() {
            let (name, mut own) = (reader.take(size_of::<Name>())?, Reader::new(reader.block()?));
            let Some(grouping) = by_name.get(name) else {
                earlier.read(name, &mut own)?;
                continue;
            };
            while !own.is_empty() {
                self.add_series(grouping, Layout::of(grouping).read_series(&mut own)?, timers)?;
            }
        }
        earlier.merge(|grouping, series| self.add_series(grouping, series, timers))
    }

    fn add_series(&mut self, grouping: &Arc<Grouping>, saved: SavedSeries<'_>, timers: &mut Timers) -> Read<()> {
        let (key, values, moments) = saved;
        let id = self.series(grouping, key);
        for (time, row) in values {
            if self.entries[id].series.last_time() > Some(time) {
                return Err(DISORDER);
            }
            self.edit(id, |series| series.push(time, &row));
        }
        for (time, moment) in moments {
            if !moment.is_appended && self.entries[id].series.last_time() >= Some(time) {
                return Err(DISORDER);
            }
            if moment.is_open() {
                self.entries[id].set_timer(id, time, timers);
            }
            self.insert(id, time, moment);
        }
        // The subscriptions may have changed, so what they need is decided anew.
        self.trim_after(id, i64::MIN);
        Ok(())
    }
}
