//! Opens the plans, segments and times that the buckets of any release have stored.
//!
//! | plan | releases | how it differs from the next format |
//! |---|---|---|
//! | 1 | 0.2.0 | the stable names of edges include thresholds |
//! | 2 | 0.3.0 to 0.5.0 | no names of quiet groups, and in release 0.3.0 no meanings |
//! | 3 | 0.5.0 | no placements |
//! | 4 | 0.6.0 | no placement has optional tests |
//! | 5 | 0.7.0 | a plain window excludes its start (`windows.rs`) |

use super::layouts::read_split_layout;
use super::records::{LegacyNames, LegacyRecords};
use super::root_paths::find_in_only_stream;
use super::times::{complete_watermarks, convert_bucket_watermarks, is_former};
use super::windows::{renamed_parts, with_current_meanings};
use crate::buckets::plan::edge_names;
use crate::buckets::saved_plan::{self, PlanEntry, SavedPlan, identity, read_hash};
use crate::buckets::segment;
use crate::buckets::{FiredUntil, FiringProgress, PartitionPlan, Segment, SharedBytes};
use crate::plan::identity::placements::Placement;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::population::Population;
use crate::time::watermarks::Watermarks;
use sardonyx_index::bytes::{Malformed, Read, Reader};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The segments of release 0.2.0 have the current layout, and the records that `records.rs` converts.
const SEGMENT_AS_WRITTEN: &[u8; 8] = b"SDXSEGM1";

/// Plans a population as the successor of the plan `former`. `may_change` says that subscriptions can change later.
/// Without a former plan, `lost_plans` bounds the number of earlier plans, whose tuples become garbage.
///
/// # Errors
/// If `former` is not a saved plan.
pub fn partition_plan(
    population: Arc<Population>,
    former: Option<&[u8]>,
    may_change: bool,
    lost_plans: u64,
) -> Read<PartitionPlan> {
    let former = former.map_or_else(|| Ok(SavedPlan::empty(lost_plans)), |saved| read_plan(&population, saved))?;
    let last_with_former_names = former.last_with_former_names;
    let mut plan = PartitionPlan::new(population, former, may_change, Arc::new(LegacyRecords::default()))?;
    if last_with_former_names > 0 {
        let renamed = renamed_parts(plan.population());
        plan.names.add_aliases(&renamed, last_with_former_names);
    }
    Ok(plan)
}

fn read_plan(population: &Population, saved: &[u8]) -> Read<SavedPlan> {
    const FOREIGN: Malformed = Malformed("the saved join plan is damaged, or from a newer release of Sardonyx");
    let (magic, content) = saved.split_first_chunk().ok_or(FOREIGN)?;
    let reader = &mut Reader::new(content);
    let plan = match magic {
        saved_plan::MAGIC => return SavedPlan::read(reader, read_split_layout),
        b"SDXPLAN5" | b"SDXPLAN4" => SavedPlan::read(reader, read_split_layout),
        b"SDXPLAN3" => read_unplaced_plan(reader, true),
        b"SDXPLAN2" => read_unplaced_plan(reader, false),
        b"SDXPLAN1" => read_unplaced_plan(reader, false).map(|plan| with_current_keys(population, plan)),
        _ => Err(FOREIGN),
    };
    Ok(with_current_meanings(population, plan?))
}

fn read_unplaced_plan(reader: &mut Reader<'_>, has_quiet_names: bool) -> Read<SavedPlan> {
    let (version, mut entries) = (reader.read_u64()?, reader.list(PlanEntry::read_start)?);
    if !reader.is_empty() {
        for (_, entry) in &mut entries {
            entry.meaning = u128::from_le_bytes(read_hash(reader)?);
        }
    }
    for (_, entry) in entries.iter_mut().filter(|_| has_quiet_names) {
        entry.quiet_names = reader.list(Reader::read_u64)?;
    }
    let last_without_beginning = if reader.is_empty() { version } else { reader.read_u64()? };
    Ok(SavedPlan {
        version,
        last_without_beginning,
        last_with_former_names: version,
        entries: entries.into_iter().collect(),
    })
}

/// Renames the edges in the keys of a plan of format 1.
fn with_current_keys(population: &Population, mut plan: SavedPlan) -> SavedPlan {
    let unplaced = population.with_placements(|_| Some(Placement::default()));
    let population = unplaced.as_ref().unwrap_or(population);
    let Some(legacy) = LegacyNames::new(population) else { return plan };
    let current = edge_names(population, &mut StableNames::new(population));
    for (_, subscription) in population.subscriptions().iter() {
        let Some(entry) = plan.entries.get_mut(&identity(subscription)) else { continue };
        let query = subscription.last_step();
        for name in &mut entry.key {
            let edge = population.queries()[query].key.edges.iter().find(|edge| legacy.edge(query, **edge) == *name);
            *name = edge.map_or(*name, |edge| current[edge]);
        }
    }
    plan
}

/// Reads only the magic string and the footer of a segment. Its methods trust the content, so compare
/// [`Segment::checksum`] after a transfer.
///
/// # Errors
/// If the bytes have another format.
pub fn segment(bytes: SharedBytes) -> Read<Segment> {
    let is_as_written = (*bytes).as_ref().starts_with(SEGMENT_AS_WRITTEN);
    Segment::new(bytes, if is_as_written { SEGMENT_AS_WRITTEN } else { segment::MAGIC })
}

/// Restores watermarks from the `clock`, the `saved` watermarks and the `fired` progress of a batch summary.
///
/// # Errors
/// If the bytes are malformed.
pub fn watermarks(
    plan: &PartitionPlan,
    lateness: i64,
    clock: Option<i64>,
    saved: &[u8],
    fired: Option<&FiringProgress>,
) -> Read<Watermarks> {
    let saved = complete_watermarks(plan.population(), clock, saved.into(), plan.last_without_beginning)?;
    let lacks_root_paths = is_former(&saved)?;
    let saved = convert_bucket_watermarks(saved, clock, lateness, |set| Some(fired?.of(set)?.done))?;
    let mut watermarks = Watermarks::restore(lateness, clock, &saved, plan.population().stream_sets())?;
    if lacks_root_paths {
        find_in_only_stream(plan.population(), &mut watermarks, BTreeSet::new(), |_| true);
    }
    Ok(watermarks)
}

/// Gives each stream set the progress of its family, whose members had one time up to release 0.7.0.
pub fn with_family_members(plan: &PartitionPlan, mut progress: FiringProgress) -> FiringProgress {
    let sets = plan.population().stream_sets().sorted().into_iter().filter(|(id, _)| progress.of(*id).is_none());
    let mut members: Vec<_> = sets.filter_map(|(id, set)| Some((id, progress.of(set.family)?))).collect();
    progress.sets.append(&mut members);
    progress.sets.sort_unstable_by_key(|(id, _)| *id);
    progress
}

/// Completes the progress of release 0.3.0 and earlier, in which `done` and `certain` stood for all stream sets.
pub fn firing_progress(plan: &PartitionPlan, progress: FiringProgress, done: i64, certain: i64) -> FiringProgress {
    let until = FiredUntil { done, certain, rung: i64::MIN };
    let sets = plan.population().stream_sets().sorted().into_iter().map(|(id, _)| (id, until));
    FiringProgress { sets: sets.collect(), ..progress }
}
