//! Restores the totals of release 0.6.0 and earlier, and names the possible losses of their totals.
//!
//! Release 0.3.0 saved a separate series for each threshold in a block. Those series are merged into the one series that
//! the thresholds now share. The true measures were not stored, so each value is marked to count only for exactly the
//! bounds that it was saved for.
//!
//! Release 0.4.0 saved a separate series for each window of a general `HAVING`. These series have the same rows, as far
//! as their windows and versions reach, so the series with the most rows of a timestamp has all.

use super::series::PaddedFormat;
use crate::collections::number_sets::SetPool;
use crate::engine::Engine;
use crate::operators::totals::losses::LossSubjects;
use crate::operators::totals::moment::{Moment, SeriesRow};
use crate::operators::totals::row_measures::RowMeasures;
use crate::operators::totals::saved::{SavedSeries, groupings_by_name};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::groupings::{Grouping, GroupingKey, Groupings, block_bounds};
use sardonyx_index::bytes::{Read, Reader};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Reads the section with the totals. `has_separate_thresholds` says that release 0.3.0 has saved it.
pub(super) fn restore(
    engine: &mut Engine,
    population: &Population,
    reader: &mut Reader<'_>,
    has_separate_thresholds: bool,
) -> Read<()> {
    let (by_name, state) = (groupings_by_name(population), &mut engine.state);
    let mut legacy = if has_separate_thresholds { LegacySeries::of(population) } else { LegacySeries::default() };
    while !reader.is_empty() {
        let (name, mut block) = (reader.take(size_of::<StableName>())?, Reader::new(reader.block()?));
        let Some(grouping) = by_name.get(name) else {
            legacy.read(population, name, &mut block)?;
            continue;
        };
        let format = PaddedFormat::of(population, grouping);
        while !block.is_empty() {
            engine.totals.add_series(
                grouping,
                format.read_series(&mut block, &state.values.sets)?,
                &mut state.timers,
            )?;
        }
    }
    legacy.merge(|grouping, series| engine.totals.add_series(grouping, series, &mut state.timers))
}

/// Returns the subjects that release 0.3.0 used for a total. Its stable names included the thresholds of the block.
/// For a general `HAVING`, returns the subject of release 0.4.0, which included the window.
pub(super) fn loss_subjects(population: &Population, total: &Subscription) -> LossSubjects {
    let key = &population.queries()[total.last_step()].key;
    if let Some(general) = key.total.as_deref().filter(|_| key.having().is_some()) {
        let name = StableNames::new(population).series_of_window(general);
        return LossSubjects::of_name(&name);
    }
    let mut written = Population::as_written(population.cost_limit());
    let registered = written.add(total.registration()).ok().and_then(|()| written.find(&total.id));
    let grouping = registered.and_then(|subscription| Groupings::of_query(&written, subscription.last_step()));
    grouping.map(|grouping| LossSubjects::of(&written, grouping)).unwrap_or_default()
}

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

impl MergedMoment {
    /// Takes over the flags and the reported conditions of an old moment.
    fn add_progress(&mut self, moment: &mut Moment) {
        self.has_moment = true;
        self.is_waiting |= !moment.is_appended;
        self.is_evaluated |= !moment.is_past;
        self.moment.reported.append(&mut moment.reported);
    }
}

/// The merged series of one grouping, by key and timestamp.
type MergedSeries = BTreeMap<String, BTreeMap<i64, MergedMoment>>;

/// Collects the old series while a saved state is read.
#[derive(Default)]
struct LegacySeries<'p> {
    /// The current grouping and bounds for each old stable name.
    targets: BTreeMap<StableName, (&'p Arc<Grouping>, BlockBounds)>,
    /// The grouping for the old name of each window, once an unknown name has been met.
    windows: Option<BTreeMap<StableName, &'p Arc<Grouping>>>,
    merged: BTreeMap<&'p GroupingKey, (&'p Arc<Grouping>, MergedSeries)>,
}

impl<'p> LegacySeries<'p> {
    /// Recovers the old names by compiling the totals with their thresholds left in the paths.
    fn of(population: &'p Population) -> LegacySeries<'p> {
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
        LegacySeries { targets: targets.collect(), ..LegacySeries::default() }
    }

    fn read_window(&mut self, population: &'p Population, name: &[u8], reader: &mut Reader<'_>) -> Read<()> {
        let windows = self.windows.get_or_insert_with(|| {
            let (mut names, general) = (
                StableNames::new(population),
                population.queries().iter().filter(|(_, query)| query.key.having().is_some()),
            );
            general
                .filter_map(|(id, query)| {
                    Some((names.series_of_window(query.key.total.as_ref()?), Groupings::of_query(population, id)?))
                })
                .collect()
        });
        let Some(&grouping) = windows.get(name) else { return Ok(()) };
        let (_, by_key) = self.merged.entry(&grouping.key).or_insert_with(|| (grouping, BTreeMap::new()));
        while !reader.is_empty() {
            let (key, values, moments) =
                PaddedFormat::of(population, grouping).read_series(reader, &SetPool::default())?;
            let series = by_key.entry(key.to_owned()).or_default();
            for run in values.chunk_by(|a, b| a.0 == b.0) {
                let rows = &mut series.entry(run[0].0).or_default().moment.rows;
                if run.len() > rows.len() {
                    *rows = run.iter().map(|(_, row)| row.clone()).collect();
                }
            }
            for (time, mut moment) in moments {
                let merged = series.entry(time).or_default();
                merged.add_progress(&mut moment);
                if moment.rows.len() >= merged.moment.rows.len() {
                    merged.moment.rows = moment.rows;
                }
            }
        }
        Ok(())
    }

    /// Reads the series that were saved under `name`, unless no total needs them.
    fn read(&mut self, population: &'p Population, name: &[u8], reader: &mut Reader<'_>) -> Read<()> {
        let Some((grouping, bounds)) = self.targets.get(name).cloned() else {
            return self.read_window(population, name, reader);
        };
        let format = PaddedFormat { aggregate: grouping.key.aggregate, has_measures: false, columns: None };
        let (_, by_key) = self.merged.entry(&grouping.key).or_insert_with(|| (grouping, BTreeMap::new()));
        let bounded = |row: SeriesRow| SeriesRow { measures: Some(Box::new(RowMeasures::exactly(&bounds))), ..row };
        while !reader.is_empty() {
            let (key, values, moments) = format.read_series(reader, &SetPool::default())?;
            let (series, moments) = (by_key.entry(key.to_owned()).or_default(), BTreeMap::from_iter(moments));
            for (time, row) in values.into_iter().filter(|(time, _)| !moments.contains_key(time)) {
                series.entry(time).or_default().moment.rows.push(bounded(row));
            }
            for (time, mut moment) in moments {
                let merged = series.entry(time).or_default();

                moment.reported.iter_mut().for_each(|condition| condition.bounds = bounds.clone());
                merged.add_progress(&mut moment);
                merged.moment.rows.extend(moment.rows.into_iter().map(bounded));
            }
        }
        Ok(())
    }

    /// Calls `add` with each merged series.
    fn merge(self, mut add: impl FnMut(&Arc<Grouping>, SavedSeries<'_>) -> Read<()>) -> Read<()> {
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
