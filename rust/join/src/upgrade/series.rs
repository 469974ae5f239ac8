//! Reads the series of totals that release 0.6.0 and earlier saved.
//!
//! If the root of the block had thresholds or tests, each value had three measures for each root, and each reported
//! condition had three bounds. Otherwise they had none.

use crate::collections::number_sets::SetPool;
use crate::operators::totals::moment::{Moment, RowOrigin, SeriesRow};
use crate::operators::totals::row_measures::RowMeasures;
use crate::operators::totals::saved::SavedSeries;
use crate::operators::totals::series::SeriesValue;
use crate::plan::patterns::measures::Measure;
use crate::plan::population::Population;
use crate::plan::totals::amount::{Amount, Decimal};
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::groupings::Grouping;
use crate::plan::totals::having::Columns;
use crate::plan::totals::rising_index::TotalCondition;
use sardonyx_index::bytes::{Malformed, Read, Reader};
use sardonyx_query::syntax::xscl::ast::Aggregate;
use std::sync::Arc;

pub(super) const PADDED_BOUNDS: usize = 3;
/// The values of the first byte of measures, apart from zero.
const EXACT: u8 = 1;
const WITH_SETS: u8 = 2;
/// The bits of a moment's flags.
const APPENDED: u8 = 1;
const PAST: u8 = 2;

/// The properties of a grouping that decide which fields were encoded.
#[derive(Clone, Copy)]
pub(super) struct PaddedFormat<'c> {
    pub(super) aggregate: Aggregate,
    pub(super) has_measures: bool,
    pub(super) columns: Option<&'c Columns>,
}

impl PaddedFormat<'_> {
    pub(super) fn of<'g>(population: &Population, grouping: &'g Grouping) -> PaddedFormat<'g> {
        let root = &population.parts().pattern_nodes[grouping.any_query(population).right.nodes[0]];
        let path = population.paths().get(root.key.path);
        PaddedFormat {
            aggregate: grouping.key.aggregate,
            has_measures: !path.thresholds.is_empty() || !path.tests.is_empty(),
            columns: grouping.key.columns.as_deref(),
        }
    }

    pub(super) fn read_series<'r>(self, reader: &mut Reader<'r>, sets: &SetPool) -> Read<SavedSeries<'r>> {
        let key = reader.text()?;
        let values =
            reader.list(|reader| Ok((reader.read_i64()?, self.read_row(reader, sets, self.columns.is_some())?)))?;
        Ok((key, values, reader.list(|reader| Ok((reader.read_i64()?, self.read_moment(reader, sets)?)))?))
    }

    fn read_row(self, reader: &mut Reader<'_>, sets: &SetPool, may_have_origin: bool) -> Read<SeriesRow> {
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
            Aggregate::CountDistinct => SeriesValue::Text(reader.block()?.into()),
            Aggregate::Sum | Aggregate::Avg | Aggregate::Min | Aggregate::Max => {
                SeriesValue::Number(Decimal::read(reader)?)
            }
        };
        let measures = if self.has_measures { Some(Box::new(read_measures(reader, sets)?)) } else { None };
        let origin = if may_have_origin { reader.option(read_origin)? } else { None };
        Ok(SeriesRow { version, value, column, measures, origin })
    }

    fn read_moment(self, reader: &mut Reader<'_>, sets: &SetPool) -> Read<Moment> {
        let flags = reader.take(1)?[0];
        let rows = reader.list(|reader| self.read_row(reader, sets, true))?;
        let reported = reader.list(|reader| {
            let (window, since, min_total) = (reader.read_i64()?, reader.read_u64()?, Amount::read(reader)?);
            let count = if self.has_measures { PADDED_BOUNDS } else { 0 };
            let bounds = BlockBounds::new(&(0..count).map(|_| reader.read_i64()).collect::<Read<Vec<_>>>()?);
            let having_digest = if self.columns.is_some() { reader.read_u64()? } else { 0 };
            Ok(TotalCondition { window, since, min_total, bounds, having_digest })
        })?;
        Ok(Moment { rows, reported, is_appended: flags & APPENDED != 0, is_past: flags & PAST != 0 })
    }
}

fn read_measures(reader: &mut Reader<'_>, sets: &SetPool) -> Read<RowMeasures> {
    let kind = reader.take(1)?[0];
    let read = |reader: &mut Reader<'_>| {
        if kind == WITH_SETS { Measure::read(reader, sets) } else { reader.read_i64().map(Measure::UpTo) }
    };
    let per_root = reader.list(|reader| (0..PADDED_BOUNDS).map(|_| read(reader)).collect())?;
    Ok(RowMeasures::new(per_root, kind == EXACT))
}

fn read_origin(reader: &mut Reader<'_>) -> Read<RowOrigin> {
    let (id, stream) = (reader.text()?.into(), reader.option(Reader::text)?.map(Arc::from));
    Ok(RowOrigin { id, stream, node: reader.read_u32()? })
}
