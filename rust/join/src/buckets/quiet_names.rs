//! Names the quiet groups of a plan, so that later plans find the timelines that they have stored.
//!
//! An audience is valid only for the members that its group had. So a group inherits a name only if all its earlier
//! members had that name, and no other subscription had it. Otherwise, as when a join is reworded into another group, it
//! gets a new name, and each member converts the entries under its *former* names into separate bursts.

use super::Map;
use crate::plan::query::SubscriptionId;
use crate::plan::quiet::classes::QuietId;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::partition::TimelineReaders;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A quiet group, and whether its members in the serial bucket are meant or the others.
pub(super) type PlacedGroup = (QuietId, bool);

/// A subscription with `QUIET`, while a plan is made.
pub(super) struct NamedMember {
    pub(super) number: SubscriptionId,
    pub(super) identity: [u8; 16],
    pub(super) since: u64,
    pub(super) group: PlacedGroup,
    pub(super) stream_set: StreamSetId,
    /// The names of all groups that it has been in, oldest first.
    pub(super) names: Vec<u64>,
}

#[derive(Debug, Default)]
pub(super) struct QuietNames {
    /// The current name of each group, followed by the former names of its members.
    by_group: Map<PlacedGroup, Vec<u64>>,
    by_name: Map<u64, NameUse>,
}

#[derive(Debug)]
pub(super) struct NameUse {
    pub(super) readers: TimelineReaders,
    pub(super) stream_set: StreamSetId,
}

impl QuietNames {
    /// Names the groups, and appends each new name to the names of its members.
    pub(super) fn assign(members: &mut [NamedMember]) -> QuietNames {
        let mut claims: Map<u64, BTreeSet<PlacedGroup>> = Map::default();
        for member in members.iter() {
            member.names.last().into_iter().for_each(|name| _ = claims.entry(*name).or_default().insert(member.group));
        }
        members.sort_unstable_by_key(|member| (member.group, member.identity));
        let (mut names, mut former_readers) = (QuietNames::default(), BTreeMap::<_, Vec<_>>::new());
        for group in members.chunk_by_mut(|a, b| a.group == b.group) {
            let inherited: BTreeSet<u64> = group.iter().filter_map(|member| member.names.last().copied()).collect();
            let kept = inherited.first().copied().filter(|name| inherited.len() == 1 && claims[name].len() == 1);
            let NamedMember { identity, since, group: placed, stream_set, .. } = group[0];
            // No other group has had this member at this stage of its life.
            let stage = xxh3_64_with_seed(&since.to_le_bytes(), group[0].names.len() as u64);
            let (name, mut former) = (kept.unwrap_or(xxh3_64_with_seed(&identity, stage)), BTreeSet::new());
            for member in group {
                member.names.pop_if(|last| *last == name);
                for earlier in &member.names {
                    former.insert(*earlier);
                    former_readers.entry((*earlier, stream_set)).or_default().push(member.number);
                }
                member.names.push(name);
            }
            names.by_group.insert(placed, [name].into_iter().chain(former).collect());
            names.by_name.insert(name, NameUse { readers: TimelineReaders::Group(placed.0), stream_set });
        }
        for ((name, stream_set), numbers) in former_readers {
            names.by_name.insert(name, NameUse { readers: TimelineReaders::FormerMembers(numbers.into()), stream_set });
        }
        names
    }

    /// The current name of a group, followed by the former names of its members.
    pub(super) fn of_group(&self, group: PlacedGroup) -> &[u64] {
        self.by_group.get(&group).map_or(&[], Vec::as_slice)
    }

    /// Returns `None` if all subscriptions that had the name are gone.
    pub(super) fn use_of(&self, name: u64) -> Option<&NameUse> {
        self.by_name.get(&name)
    }
}
