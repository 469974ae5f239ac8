//! The section of a saved state that holds the totals: for each grouping its name and its series.

use super::distinct::ValueKey;
use super::ledger::{Ledger, SeriesId, moments_of};
use super::moment::{Moment, Origin, Row};
use super::series::Value;
use crate::index::bytes::{Malformed, Read, Reader, Writer};
use crate::join::plan::amount::{Amount, Decimal};
use crate::join::plan::groupings::{Grouping, Groupings};
use crate::join::plan::names::Name;
use crate::join::plan::population::Population;
use crate::join::plan::threshold_tree::Condition;
use crate::join::time::timers::Timers;
use crate::xscl::ast::Aggregate;
use std::collections::BTreeMap;
use std::sync::Arc;

const APPENDED: u8 = 1;
const PAST: u8 = 2;
const DISORDER: Malformed = Malformed("the values of a total are out of order");

fn write_value(writer: &mut Writer, value: &Value) {
    match value {
        Value::Root => {}
        Value::Text(text) => writer.block(text),
        Value::Number(number) => number.write(writer),
    }
}

fn read_value(reader: &mut Reader<'_>, aggregate: Aggregate) -> Read<Value> {
    Ok(match aggregate {
        Aggregate::Count => Value::Root,
        Aggregate::CountDistinct => Value::Text(ValueKey::from_slice(reader.block()?)),
        Aggregate::Sum => Value::Number(Decimal::read(reader)?),
    })
}

fn write_moment(writer: &mut Writer, moment: &Moment) {
    writer.bytes.push(APPENDED * u8::from(moment.is_appended) + PAST * u8::from(moment.is_past));
    writer.length(moment.rows.len());
    for row in &moment.rows {
        writer.large(row.version);
        write_value(writer, &row.value);
        writer.option(row.origin.as_ref(), |writer, origin| {
            writer.block(origin.id.as_bytes());
            writer.option(origin.stream.as_deref().map(str::as_bytes), Writer::block);
            writer.small(origin.node);
        });
    }
    writer.length(moment.reported.len());
    for condition in &moment.reported {
        writer.signed(condition.window);
        writer.large(condition.since);
        condition.least.write(writer);
    }
}

fn read_moment(reader: &mut Reader<'_>, aggregate: Aggregate) -> Read<Moment> {
    let flags = reader.take(1)?[0];
    let rows = reader.list(|reader| {
        let (version, value) = (reader.large()?, read_value(reader, aggregate)?);
        let origin = reader.option(|reader| {
            let (id, stream) = (reader.text()?.into(), reader.option(Reader::text)?.map(Arc::from));
            Ok(Origin { id, stream, node: reader.small()? })
        })?;
        Ok(Row { version, value, origin })
    })?;
    let reported = reader.list(|reader| {
        Ok(Condition { window: reader.signed()?, since: reader.large()?, least: Amount::read(reader)? })
    })?;
    Ok(Moment { rows, reported, is_appended: flags & APPENDED != 0, is_past: flags & PAST != 0 })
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
        let entry = &self.entries[id];
        writer.block(entry.key.as_bytes());
        writer.length(entry.series.len());
        for (time, version, value) in entry.series.values_from(0) {
            writer.signed(time);
            writer.large(version);
            write_value(writer, &value);
        }
        writer.length(self.moments.range(moments_of(id)).count());
        for ((_, time), moment) in self.moments.range(moments_of(id)) {
            writer.signed(*time);
            write_moment(writer, moment);
        }
    }

    /// Puts what [`Ledger::save`] wrote into an empty ledger, except the series that no total of the population reads.
    pub(crate) fn restore(
        &mut self,
        population: &Population,
        reader: &mut Reader<'_>,
        timers: &mut Timers,
    ) -> Read<()> {
        let sources = population.parts().sources.iter().filter_map(|(id, _)| Groupings::of(population, id));
        let named = sources.flat_map(Groupings::iter).map(|grouping| (grouping.name(population), grouping));
        let by_name: BTreeMap<Name, &Arc<Grouping>> = named.collect();
        while !reader.is_empty() {
            let (name, mut own) = (reader.take(size_of::<Name>())?, Reader::new(reader.block()?));
            let Some(grouping) = by_name.get(name) else { continue };
            while !own.is_empty() {
                self.read_series(&mut own, grouping, timers)?;
            }
        }
        Ok(())
    }

    fn read_series(&mut self, reader: &mut Reader<'_>, grouping: &Arc<Grouping>, timers: &mut Timers) -> Read<()> {
        let (id, aggregate) = (self.series(grouping, reader.text()?), grouping.key.aggregate);
        for _ in 0..reader.length()? {
            let (time, version, value) = (reader.signed()?, reader.large()?, read_value(reader, aggregate)?);
            if self.entries[id].series.last_time() > Some(time) {
                return Err(DISORDER);
            }
            self.edit(id, |series| series.push(time, version, value));
        }
        for _ in 0..reader.length()? {
            let (time, moment) = (reader.signed()?, read_moment(reader, aggregate)?);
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
