//! Release 0.3.0 saved a series for each threshold in a block. These merge into the series that the thresholds share,
//! in which each of their values counts only under the bounds that it was saved for.

use super::moment::{Moment, Row};
use super::passed::Passed;
use super::saved::{Layout, SavedSeries};
use crate::plan::groupings::{Grouping, GroupingKey, Groupings, block_bounds};
use crate::plan::names::Name;
use crate::plan::population::Population;
use crate::plan::threshold_tree::BlockBounds;
use sardonyx_index::bytes::{Read, Reader};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What several series have at one timestamp.
#[derive(Default)]
struct Merged {
    /// With the rows of all series, and what these have reported.
    moment: Moment,
    /// Whether any series has a moment, whether any lacks the rows of its moment, and whether any moment is to be judged.
    has_moment: bool,
    is_waiting: bool,
    is_judged: bool,
}

/// The series of one grouping by their keys.
type MergedSeries = BTreeMap<String, BTreeMap<i64, Merged>>;

/// Collects such series while a state is read.
#[derive(Default)]
pub(crate) struct EarlierSeries<'p> {
    /// By the name that the series were saved under.
    targets: BTreeMap<Name, (&'p Arc<Grouping>, BlockBounds)>,
    merged: BTreeMap<&'p GroupingKey, (&'p Arc<Grouping>, MergedSeries)>,
}

impl<'p> EarlierSeries<'p> {
    /// For the totals of a population.
    pub(crate) fn of(population: &'p Population) -> EarlierSeries<'p> {
        let shared = population.subscriptions().iter().filter_map(|(_, own)| {
            Some((own, Groupings::of_query(population, own.last_step()).filter(|grouping| grouping.has_bounds())?))
        });
        let (shared, mut written) = (Vec::from_iter(shared), Population::as_written(population.cost_limit()));
        shared.iter().for_each(|(own, _)| _ = written.add(own.registration()));
        let targets = shared.into_iter().filter_map(|(own, grouping)| {
            let name = Groupings::of_query(&written, written.find(&own.id)?.last_step())?.name(&written);
            Some((name, (grouping, block_bounds(population, &population.queries()[own.last_step()]))))
        });
        EarlierSeries { targets: targets.collect(), merged: BTreeMap::new() }
    }

    /// Reads the series that were saved under a name, unless no total needs them.
    pub(super) fn read(&mut self, name: &[u8], reader: &mut Reader<'_>) -> Read<()> {
        let Some(&(grouping, bounds)) = self.targets.get(name) else { return Ok(()) };
        let layout = Layout { aggregate: grouping.key.aggregate, has_bounds: false, columns: None };
        let (_, all) = self.merged.entry(&grouping.key).or_insert_with(|| (grouping, BTreeMap::new()));
        let bounded = |row: Row| Row { passed: Some(Box::new(Passed::only(bounds))), ..row };
        while !reader.is_empty() {
            let (key, values, moments) = layout.read_series(reader)?;
            let (series, moments) = (all.entry(key.to_owned()).or_default(), BTreeMap::from_iter(moments));
            for (time, row) in values.into_iter().filter(|(time, _)| !moments.contains_key(time)) {
                series.entry(time).or_default().moment.rows.push(bounded(row));
            }
            for (time, mut moment) in moments {
                let merged = series.entry(time).or_default();
                merged.has_moment = true;
                merged.is_waiting |= !moment.is_appended;
                merged.is_judged |= !moment.is_past;
                moment.reported.iter_mut().for_each(|condition| condition.bounds = bounds);
                merged.moment.reported.append(&mut moment.reported);
                merged.moment.rows.extend(moment.rows.into_iter().map(bounded));
            }
        }
        Ok(())
    }

    /// Gives `add` each merged series.
    pub(super) fn merge(self, mut add: impl FnMut(&Arc<Grouping>, SavedSeries<'_>) -> Read<()>) -> Read<()> {
        for (grouping, all) in self.merged.into_values() {
            for (key, series) in all {
                let (mut values, mut moments, mut is_appended) = (Vec::new(), Vec::new(), true);
                for (time, Merged { mut moment, has_moment, is_waiting, is_judged }) in series {
                    // A series has no value after a moment that waits.
                    is_appended &= !is_waiting;
                    moment.normalise();
                    moment.reported.sort_unstable();
                    if is_appended {
                        values.extend(moment.rows.iter().map(|row| (time, row.clone())));
                    }
                    if has_moment || !is_appended {
                        moments.push((time, Moment { is_appended, is_past: !is_judged, ..moment }));
                    }
                }
                add(grouping, (&key, values, moments))?;
            }
        }
        Ok(())
    }
}
