//! Tracks the joins that differ only in constants which no index can share, so that registration can warn of large
//! groups.
//!
//! `unshared.rs` assigns such a join *groups* (hashes of its structure), each with a *variant* (a hash of constants).
//! The crate `index` keeps the same data for each segment. Joins have no segments, so this set is updated with each
//! subscription.

use crate::collections::persistent::SharedMap;
use crate::plan::query::SubscriptionId;
use rpds::RedBlackTreeSetSync;
use sardonyx_index::population::Member;
use std::ops::Bound;

/// The members of all groups, ordered by group, variant and subscription.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnselectiveJoins {
    members: RedBlackTreeSetSync<Member>,
    by_subscription: SharedMap<SubscriptionId, Vec<Member>>,
}

impl UnselectiveJoins {
    /// Sets the groups of a subscription, each with its variant.
    pub(crate) fn insert(&mut self, subscription: SubscriptionId, groups: Vec<(u64, u64)>) {
        self.remove(subscription);
        if !groups.is_empty() {
            let members: Vec<Member> =
                groups.into_iter().map(|(group, variant)| Member { group, variant, subscription }).collect();
            members.iter().for_each(|member| self.members.insert_mut(*member));
            self.by_subscription.insert_mut(subscription, members);
        }
    }

    pub(crate) fn remove(&mut self, subscription: SubscriptionId) {
        if let Some(members) = self.by_subscription.get(&subscription) {
            members.iter().for_each(|member| _ = self.members.remove_mut(member));
            self.by_subscription.remove_mut(&subscription);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_subscription.size()
    }

    pub(crate) fn groups_of(&self, subscription: SubscriptionId) -> impl Iterator<Item = u64> {
        self.by_subscription.get(&subscription).into_iter().flatten().map(|member| member.group)
    }

    /// Returns each variant of `group` that has a subscription for which `is_counted` holds.
    pub(crate) fn variants(
        &self,
        group: u64,
        is_counted: impl Fn(SubscriptionId) -> bool,
    ) -> impl Iterator<Item = u64> {
        let mut start = Bound::Included(Member { group, variant: 0, subscription: 0 });
        std::iter::from_fn(move || {
            let later = self.members.range((start, Bound::Unbounded));
            let found =
                *later.take_while(|member| member.group == group).find(|member| is_counted(member.subscription))?;
            // Skips the rest of this variant, which may have very many subscriptions.
            start = Bound::Excluded(Member { subscription: SubscriptionId::MAX, ..found });
            Some(found.variant)
        })
    }
}
