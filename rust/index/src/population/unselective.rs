//! *Unselective groups*: sets of queries that the index cannot tell apart, so that a document which selects one of them
//! is evaluated against all.
//!
//! This module only stores the groups of a segment. Each query language assigns its queries to groups (filters in
//! `segment/unselective/`), and `subscriptions/unindexed.rs` in the core crate adds up their sizes and warns the user.

/// A segment with more members drops its groups of one. Most groups are of that kind, and keeping one would spend
/// memory to raise a count by only 1.
const MAX_MEMBERS_WITH_SINGLETONS: usize = 4096;

/// The membership of one subscription in one group. `group` and `variant` are hashes that are the same in every
/// segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub group: u64,
    /// Identifies the query within the group. Subscriptions of the same variant share one evaluation.
    pub variant: u64,
    pub subscription: u32,
}

/// The unselective groups of one segment, as a list of members sorted by group and variant.
#[derive(Debug, Default)]
pub struct UnselectiveGroups {
    members: Vec<Member>,
    largest: usize,
}

impl FromIterator<Member> for UnselectiveGroups {
    fn from_iter<I: IntoIterator<Item = Member>>(members: I) -> UnselectiveGroups {
        let mut sorted: Vec<Member> = members.into_iter().collect();
        sorted.sort_unstable();
        let keeps_singles = sorted.len() <= MAX_MEMBERS_WITH_SINGLETONS;
        let groups = || sorted.chunk_by(|a, b| a.group == b.group).filter(|group| keeps_singles || group.len() > 1);
        let largest = groups().map(|group| group.chunk_by(|a, b| a.variant == b.variant).count()).max().unwrap_or(0);
        UnselectiveGroups { members: groups().flatten().copied().collect(), largest }
    }
}

impl UnselectiveGroups {
    /// The number of variants in the largest group.
    pub fn largest(&self) -> usize {
        self.largest
    }

    /// The distinct variants of a group that have a subscription for which `is_counted` holds.
    pub fn variants(&self, group: u64, is_counted: impl Fn(u32) -> bool) -> impl Iterator<Item = u64> {
        let later = &self.members[self.members.partition_point(|member| member.group < group)..];
        let mut rest = &later[..later.partition_point(|member| member.group == group)];
        std::iter::from_fn(move || {
            let at = rest.iter().position(|member| is_counted(member.subscription))?;
            let variant = rest[at].variant;
            // Skip by binary search, since a variant may have very many subscriptions.
            rest = &rest[rest.partition_point(|member| member.variant <= variant)..];
            Some(variant)
        })
    }
}
