//! Crowds: queries that an index cannot tell apart, so that a document which leads to one is evaluated for each.
//!
//! Each language decides which crowds a query is in. `subscriptions/unindexed.rs` counts them and warns.

/// In a segment with more members, crowds of one member are forgotten. Most members are such, and keeping them would
/// take memory for a count that is larger by one.
const MAX_WITH_SINGLES: usize = 4096;

/// A subscription in a crowd. Its hashes are the same in every segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The hash of the crowd.
    pub crowd: u64,
    /// A hash of what tells its query from the others of the crowd. Subscriptions of one variant are evaluated once.
    pub variant: u64,
    /// Its number in the segment.
    pub subscription: u32,
}

/// Crowds of one segment.
#[derive(Debug, Default)]
pub struct Crowds {
    /// Ascending.
    members: Vec<Member>,
    largest: usize,
}

impl FromIterator<Member> for Crowds {
    fn from_iter<I: IntoIterator<Item = Member>>(members: I) -> Crowds {
        let mut all: Vec<Member> = members.into_iter().collect();
        all.sort_unstable();
        let keeps_singles = all.len() <= MAX_WITH_SINGLES;
        let crowds = || all.chunk_by(|a, b| a.crowd == b.crowd).filter(|crowd| keeps_singles || crowd.len() > 1);
        let largest = crowds().map(|crowd| crowd.chunk_by(|a, b| a.variant == b.variant).count()).max().unwrap_or(0);
        Crowds { members: crowds().flatten().copied().collect(), largest }
    }
}

impl Crowds {
    /// How many variants the largest crowd has.
    pub fn largest(&self) -> usize {
        self.largest
    }

    /// The variants of a crowd that have a subscription that `counts`.
    pub fn variants(&self, crowd: u64, counts: impl Fn(u32) -> bool) -> impl Iterator<Item = u64> {
        let later = &self.members[self.members.partition_point(|member| member.crowd < crowd)..];
        let mut rest = &later[..later.partition_point(|member| member.crowd == crowd)];
        std::iter::from_fn(move || {
            let at = rest.iter().position(|member| counts(member.subscription))?;
            let variant = rest[at].variant;
            // A variant may have very many subscriptions.
            rest = &rest[rest.partition_point(|member| member.variant <= variant)..];
            Some(variant)
        })
    }
}
