//! Encodes the totals as a section of a saved state (`engine/saved/state.rs`).
//!
//! Each grouping has its stable name, followed by a block with its series. A series has its key, its values and its
//! moments (the rows of recent timestamps). Prefix sums, other indexes and timers are rebuilt on reading.

use super::distinct::ValueKey;
use super::moment::{Moment, RowOrigin, SeriesRow};
use super::row_measures::RowMeasures;
use super::series::SeriesValue;
use super::state::{SeriesId, TotalState};
use crate::collections::number_sets::SetPool;
use crate::plan::identity::stable_names::StableName;
use crate::plan::population::Population;
use crate::plan::totals::amount::{Amount, Decimal};
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::groupings::{Grouping, Groupings};
use crate::plan::totals::having::Columns;
use crate::plan::totals::rising_index::TotalCondition;
use crate::time::timers::Timers;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use sardonyx_query::syntax::xscl::ast::Aggregate;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The bits of a moment's flags.
const APPENDED: u8 = 1;
const PAST: u8 = 2;
const DISORDER: Malformed = Malformed("the values of a total are out of order");

/// The properties of a grouping that decide which fields are encoded. They are not stored, since the grouping's name
/// implies them.
#[derive(Clone, Copy)]
struct SeriesFormat<'c> {
    aggregate: Aggregate,
    columns: Option<&'c Columns>,
}

/// The key of a series, its values and its moments, each with its timestamp.
pub(crate) type SavedSeries<'r> = (&'r str, Vec<(i64, SeriesRow)>, Vec<(i64, Moment)>);

impl SeriesFormat<'_> {
    fn of(grouping: &Grouping) -> SeriesFormat<'_> {
        SeriesFormat { aggregate: grouping.key.aggregate, columns: grouping.key.columns.as_deref() }
    }

    /// Writes a row without its origin.
    fn write_value(self, writer: &mut Writer, row: &SeriesRow) {
        writer.write_u64(row.version);
        writer.bytes.extend(self.columns.map(|_| row.column));
        match &row.value {
            SeriesValue::Root => {}
            SeriesValue::Text(text) => writer.block(text),
            SeriesValue::Number(number) => number.write(writer),
        }
        writer.option(row.measures.as_deref(), |writer, measures| measures.write(writer));
    }

    fn read_value(self, reader: &mut Reader<'_>, sets: &SetPool) -> Read<SeriesRow> {
        let version = reader.read_u64()?;
        let (column, aggregate) = match self.columns {
            None => (0, self.aggregate),
            Some(columns) => {
                let column = reader.take(1)?[0];
                (column, columns.kinds().nth(column.into()).ok_or(Malformed("a value of a total is in no column"))?)
            }
        };
        let value = match aggregate {
            Aggregate::Count => SeriesValue::Root,
            Aggregate::CountDistinct => SeriesValue::Text(ValueKey::from(reader.block()?)),
            Aggregate::Sum | Aggregate::Avg | Aggregate::Min | Aggregate::Max => {
                SeriesValue::Number(Decimal::read(reader)?)
            }
        };
        let measures = reader.option(|reader| RowMeasures::read(reader, sets))?;
        Ok(SeriesRow { version, value, column, measures: measures.map(Box::new), origin: None })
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
            condition.min_total.write(writer);
            writer.length(condition.bounds.as_slice().len());
            condition.bounds.as_slice().iter().for_each(|bound| writer.write_i64(*bound));
            if self.columns.is_some() {
                writer.write_u64(condition.having_digest);
            }
        }
    }

    fn read_moment(self, reader: &mut Reader<'_>, sets: &SetPool) -> Read<Moment> {
        let flags = reader.take(1)?[0];
        let rows = reader.list(|reader| {
            let row = self.read_value(reader, sets)?;
            Ok(SeriesRow { origin: reader.option(read_origin)?, ..row })
        })?;
        let reported = reader.list(|reader| {
            let (window, since, least) = (reader.read_i64()?, reader.read_u64()?, Amount::read(reader)?);
            Ok(TotalCondition {
                window,
                since,
                min_total: least,
                bounds: BlockBounds::new(&reader.list(Reader::read_i64)?),
                having_digest: if self.columns.is_some() { reader.read_u64()? } else { 0 },
            })
        })?;
        Ok(Moment { rows, reported, is_appended: flags & APPENDED != 0, is_past: flags & PAST != 0 })
    }

    fn read_series<'r>(self, reader: &mut Reader<'r>, sets: &SetPool) -> Read<SavedSeries<'r>> {
        let key = reader.text()?;
        let values = reader.list(|reader| {
            let (time, row) = (reader.read_i64()?, self.read_value(reader, sets)?);
            Ok((
                time,
                SeriesRow { origin: if self.columns.is_some() { reader.option(read_origin)? } else { None }, ..row },
            ))
        })?;
        Ok((key, values, reader.list(|reader| Ok((reader.read_i64()?, self.read_moment(reader, sets)?)))?))
    }
}

fn write_origin(writer: &mut Writer, origin: &RowOrigin) {
    writer.block(origin.id.as_bytes());
    writer.option(origin.stream.as_deref().map(str::as_bytes), Writer::block);
    writer.write_u32(origin.node);
}

fn read_origin(reader: &mut Reader<'_>) -> Read<RowOrigin> {
    let (id, stream) = (reader.text()?.into(), reader.option(Reader::text)?.map(Arc::from));
    Ok(RowOrigin { id, stream, node: reader.read_u32()? })
}

pub(crate) fn groupings_by_name(population: &Population) -> BTreeMap<StableName, &Arc<Grouping>> {
    let sources = population.parts().sources.iter().filter_map(|(id, _)| Groupings::of_source(population, id));
    sources.flat_map(Groupings::iter).map(|grouping| (grouping.stable_name(population), grouping)).collect()
}

impl TotalState {
    /// Encodes the series that the population still reads. Everything is sorted, so equal states give equal bytes.
    pub(crate) fn save(&self, population: &Population) -> Writer {
        let groups = self.groups.iter().filter_map(|(_, group)| {
            Some((Groupings::find(population, &group.grouping.key)?.stable_name(population), &group.series))
        });
        let mut writer = Writer::default();
        for (name, table) in groups.collect::<BTreeMap<_, _>>() {
            let (mut block, mut series_ids) = (Writer::default(), table.iter().copied().collect::<Vec<SeriesId>>());
            series_ids.sort_unstable_by_key(|id| &self.entries[*id].key);
            series_ids.into_iter().for_each(|id| self.write_series(&mut block, id));
            writer.bytes.extend(name);
            writer.block(&block.bytes);
        }
        writer
    }

    fn write_series(&self, writer: &mut Writer, id: SeriesId) {
        let (entry, format) = (&self.entries[id], SeriesFormat::of(self.grouping(id)));
        writer.block(entry.key.as_bytes());
        writer.length(entry.series.len());
        for (time, row) in entry.series.values_from(0) {
            writer.write_i64(time);
            format.write_value(writer, &row);
            if format.columns.is_some() {
                writer.option(row.origin.as_ref(), write_origin);
            }
        }
        let departed = self.departed.range((id, i64::MIN)..=(id, i64::MAX));
        let moments = entry.moments.range(..).chain(departed.map(|((_, time), moment)| (*time, moment)));
        writer.length(moments.clone().count());
        for (time, moment) in moments {
            writer.write_i64(time);
            format.write_moment(writer, moment);
        }
    }

    /// Decodes [`Self::save`] into an empty state. The series of unknown groupings are dropped.
    pub(crate) fn restore(
        &mut self,
        population: &Population,
        reader: &mut Reader<'_>,
        sets: &SetPool,
        timers: &mut Timers,
    ) -> Read<()> {
        let by_name = groupings_by_name(population);
        while !reader.is_empty() {
            let (name, mut block) = (reader.take(size_of::<StableName>())?, Reader::new(reader.block()?));
            let Some(grouping) = by_name.get(name) else { continue };
            while !block.is_empty() {
                self.add_series(grouping, SeriesFormat::of(grouping).read_series(&mut block, sets)?, timers)?;
            }
        }
        Ok(())
    }

    pub(crate) fn add_series(
        &mut self,
        grouping: &Arc<Grouping>,
        saved: SavedSeries<'_>,
        timers: &mut Timers,
    ) -> Read<()> {
        let (key, values, moments) = saved;
        let id = self.find_or_add_series(grouping, key);
        for (time, row) in values {
            if self.entries[id].series.last_time() > Some(time) {
                return Err(DISORDER);
            }
            self.edit_series(id, |series| series.push(time, &row));
        }
        for (time, moment) in moments {
            if !moment.is_appended && self.entries[id].series.last_time() >= Some(time) {
                return Err(DISORDER);
            }
            if moment.is_open() {
                self.entries[id].set_timer(id, time, timers);
            }
            self.insert_moment(id, time, moment);
        }
        // The subscriptions may have changed, so the series is trimmed at the next opportunity.
        self.trim_after(id, i64::MIN);
        Ok(())
    }
}
