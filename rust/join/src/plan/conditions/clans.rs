//! A *clan*: the families that differ only in the sources from which they read their inputs.
//!
//! If blocks differ in an unindexed constant, each family may have a single condition, and one pair of documents gives
//! a pair of tuples for each. The filters of the whole clan (`pair_filters.rs`) rule out all these pairs at once.

use super::pair_filters::{PairFilters, ReferenceInput};
use super::{Condition, FormId, ResultCache};
use crate::collections::persistent::SharedMap;
use foldhash::fast::FixedState;
use std::hash::BuildHasher;

/// The most that the filters of a clan may cost, since a single condition pays for them.
const MAX_FILTER_COST: u64 = 100_000;

/// Families whose structures have the same hash may share a clan, because its filters need not be similar.
type ClanKey = (u64, Box<[ReferenceInput]>);

#[derive(Clone, Debug, Default)]
pub(crate) struct Clans {
    ids: SharedMap<ClanKey, u32>,
    filters: SharedMap<u32, PairFilters>,
    last_id: u32,
}

impl Clans {
    /// Adds a condition with the form `form` to its clan, or removes it. Returns the clan, if it can have one.
    pub(super) fn count(&mut self, condition: &Condition, form: FormId, is_added: bool) -> Option<u32> {
        let split = condition.split.as_ref()?;
        let (text, family) = (split.filter.as_ref()?, &split.family);
        let key = (FixedState::default().hash_one((&family.formula, &family.layouts)), family.references.clone()?);
        let id = self.ids.get(&key).copied().unwrap_or_else(|| {
            self.last_id = self.last_id.wrapping_add(1);
            self.ids.insert_mut(key.clone(), self.last_id);
            self.filters.insert_mut(self.last_id, PairFilters::default());
            self.last_id
        });
        let filters = self.filters.get_mut(&id)?;
        filters.count([form.into()].into_iter().chain(condition.bounds()).collect(), text, is_added);
        if filters.is_empty() {
            self.ids.remove_mut(&key);
            self.filters.remove_mut(&id);
        }
        Some(id)
    }

    /// Returns true only if no condition in the clan of `condition` is true for these inputs. Subtracts the cost from
    /// `remaining`. `is_costly` says that the caller would otherwise search many conditions.
    pub(crate) fn rule_out(
        &self,
        condition: &Condition,
        values: &[&str],
        is_costly: bool,
        cache: &ResultCache,
        remaining: &mut u64,
    ) -> bool {
        let Some(split) = &condition.split else { return false };
        let Some((clan, references)) = split.clan.zip(split.family.references.as_ref()) else { return false };
        cache.test_if_frequent(clan, values, is_costly, || {
            let allowance = MAX_FILTER_COST.min(*remaining / 2);
            let (filters, mut rest) = (&self.filters[&clan], allowance);
            let is_ruled_out = filters.has_match(references, values, &mut rest) == Some(false);
            *remaining -= allowance - rest;
            is_ruled_out
        })
    }
}
