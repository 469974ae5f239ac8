//! Restores totals from release 0.3.0, which saved a separate series for each threshold in a block.
//!
//! Those series are merged into the one series that the thresholds now share. The true measures were not stored, so
//! each value is marked to count only for exactly the bounds that it was saved for.

use super::moment::{Moment, SeriesRow};
use super::row_measures::RowMeasures;
use super::saved::{SavedSeries, SeriesFormat};
use crate::plan::identity::stable_names::StableName;
use crate::plan::patterns::bounds::BlockBounds;
use crate::plan::population::Population;
use crate::plan::totals::groupings::{Grouping, GroupingKey, Groupings, block_bounds};
use sardonyx_index::bytes::{Read, Reader};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The content of all old series of one key at one timestamp.
#[derive(Default)]
struct MergedMoment {
    /// The rows and the reported conditions of all series.
    moment: Moment,
    /// Whether any series had a moment here, and not only appended values.
    has_moment: bool,
    /// Whether any of those moments was not appended yet.
    is_waiting: bool,
    /// Whether any of those moments was created ahead of the watermark.
    is_evaluated: bool,
}

/// The merged series of one grouping, by key and timestamp.
type MergedSeries = BTreeMap<String, BTreeMap<i64, MergedMoment>>;

/// Collects the old series while a saved state is read.
#[derive(Default)]
pub(crate) struct LegacySeries<'p> {
    /// The current grouping and bounds for each old stable name.
    targets: BTreeMap<StableName, (&'p Arc<Grouping>, BlockBounds)>,
    merged: BTreeMap<&'p GroupingKey, (&'p Arc<Grouping>, MergedSeries)>,
}

impl<'p> LegacySeries<'p> {
    /// Recovers the old names by compiling the totals with their thresholds left in the paths.
    pub(crate) fn of(population: &'p Population) -> LegacySeries<'p> {
        let shared = population.subscriptions().iter().filter_map(|(_, subscription)| {
            Some((
                subscription,
                Groupings::of_query(population, subscription.last_step()).filter(|grouping| grouping.has_bounds())?,
            ))
        });
        let (shared, mut written) = (Vec::from_iter(shared), Population::as_written(population.cost_limit()));
        shared.iter().for_each(|(subscription, _)| _ = written.add(subscription.registration()));
        let targets = shared.into_iter().filter_map(|(subscription, grouping)| {
            let name =
                Groupings::of_query(&written, written.find(&subscription.id)?.last_step())?.stable_name(&written);
            Some((name, (grouping, block_bounds(population, &population.queries()[subscription.last_step()]))))
        });
        LegacySeries { targets: targets.collect(), merged: BTreeMap::new() }
    }

    /// Reads the series that were saved under `name`, unless no total needs them.
    pub(super) fn read(&mut self, name: &[u8], reader: &mut Reader<'_>) -> Read<()> {
        let Some(&(grouping, bounds)) = self.targets.get(name) else { return Ok(()) };
        let format = SeriesFormat { aggregate: grouping.key.aggregate, has_bounds: false, columns: None };
        let (_, by_key) = self.merged.entry(&grouping.key).or_insert_with(|| (grouping, BTreeMap::new()));
        let bounded = |row: SeriesRow| SeriesRow { measures: Some(Box::new(RowMeasures::exactly(bounds))), ..row };
        while !reader.is_empty() {
            let (key, values, moments) = format.read_series(reader)?;
            let (series, moments) = (by_key.entry(key.to_owned()).or_default(), BTreeMap::from_iter(moments));
            for (time, row) in values.into_iter().filter(|(time, _)| !moments.contains_key(time)) {
                series.entry(time).or_default().moment.rows.push(bounded(row));
            }
            for (time, mut moment) in moments {
                let merged = series.entry(time).or_default();
                merged.has_moment = true;
                merged.is_waiting |= !moment.is_appended;
                merged.is_evaluated |= !moment.is_past;
                moment.reported.iter_mut().for_each(|condition| condition.bounds = bounds);
                merged.moment.reported.append(&mut moment.reported);
                merged.moment.rows.extend(moment.rows.into_iter().map(bounded));
            }
        }
        Ok(())
    }

    /// Calls `add` with each merged series.
    pub(super) fn merge(self, mut add: impl FnMut(&Arc<Grouping>, SavedSeries<'_>) -> Read<()>) -> Read<()> {
        for (grouping, by_key) in self.merged.into_values() {
            for (key, series) in by_key {
                let (mut values, mut moments, mut is_appended) = (Vec::new(), Vec::new(), true);
                for (time, MergedMoment { mut moment, has_moment, is_waiting, is_evaluated }) in series {
                    // No value may be appended after a moment that still waits.
                    is_appended &= !is_waiting;
                    moment.normalise();
                    moment.reported.sort_unstable();
                    if is_appended {
                        values.extend(moment.rows.iter().map(|row| (time, row.clone())));
                    }
                    if has_moment || !is_appended {
                        moments.push((time, Moment { is_appended, is_past: !is_evaluated, ..moment }));
                    }
                }
                add(grouping, (&key, values, moments))?;
            }
        }
        Ok(())
    }
}
