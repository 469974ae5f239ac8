//! Statistics on the posting lists of hot keys.
//!
//! They tell the operators which edges a long list can contribute, and which timestamps it spans. With that, a new
//! tuple can often skip the list or count its results without walking it (`operators/pairs/posting_lists.rs`).

use super::key_index::KeyIndex;
use crate::ids::{TupleId, ValueId};
use crate::plan::parts::{EdgeId, OperandId};
use crate::state::State;
use crate::state::tuples::classes::ClassId;
use crate::state::tuples::tuple::TupleHead;
use crate::state::tuples::values::Posting;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// A value is a hot key while it has at least this many postings.
pub(crate) const HOT_KEY_POSTINGS: usize = 64;
/// A list may have this many groups, or twice the square root of its length. Scanning them then costs about as much as
/// walking one of them.
const MAX_GROUPS: usize = 16;
/// Looking up the postings of one operand costs about as much as walking this many postings.
const LOOKUP_POSTINGS: usize = 16;
/// The size of an entry of [`HotKey::by_operand`], in a half-full tree.
pub(crate) const SORTED_POSTING_BYTES: usize = 20;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PostingGroup {
    pub(crate) operand: OperandId,
    pub(crate) class: ClassId,
    pub(crate) tuple_count: u32,
}

pub(crate) const HOT_KEY_BYTES: usize = size_of::<HotKey>() + 16;

/// The statistics of one hot key, which the state updates with each posting.
///
/// The counts in `groups` are exact. The timestamps and the version are only bounds, because removing a tuple does not
/// tighten them. Everything is rebuilt once more postings have been removed than remain.
#[derive(Debug)]
pub(crate) struct HotKey {
    /// The postings by operand and tuple class, or `None` if there are too many combinations.
    pub(crate) groups: Option<SmallVec<PostingGroup, 2>>,
    /// Without `groups`, all postings in the order of their operands. Many sources then share the list, and a new tuple
    /// usually pairs with few of them.
    by_operand: BTreeSet<(OperandId, TupleId)>,
    pub(crate) earliest: i64,
    pub(crate) latest: i64,
    pub(crate) min_version: u64,
    removed_count: usize,
    /// The length of the list at the last rebuild.
    built_length: usize,
    /// The indexes that operators have built since the last rebuild.
    pub(super) indexes: Vec<KeyIndex>,
}

impl HotKey {
    fn of(postings: &[Posting], heads: &[TupleHead]) -> HotKey {
        let groups = Some(SmallVec::new());
        let mut hot_key = HotKey {
            groups,
            by_operand: BTreeSet::new(),
            earliest: i64::MAX,
            latest: i64::MIN,
            min_version: u64::MAX,
            removed_count: 0,
            built_length: postings.len(),
            indexes: Vec::new(),
        };
        postings
            .iter()
            .for_each(|posting| hot_key.add(posting.operand, &heads[posting.tuple as usize], postings.len()));
        hot_key
    }

    /// Enters the postings that `by_operand` lacks, which are the last of the list. Returns their number.
    fn sort_new_postings(&mut self, postings: &[Posting]) -> usize {
        let new = if self.groups.is_some() { &[] } else { &postings[self.by_operand.len()..] };
        self.by_operand.extend(new.iter().map(|posting| (posting.operand, posting.tuple)));
        new.len()
    }

    fn add(&mut self, operand: OperandId, head: &TupleHead, length: usize) {
        self.earliest = self.earliest.min(head.time);
        self.latest = self.latest.max(head.time);
        self.min_version = self.min_version.min(head.version);
        let Some(groups) = &mut self.groups else { return };
        match groups.iter().position(|group| (group.operand, group.class) == (operand, head.class)) {
            Some(at) => groups[at].tuple_count += 1,
            None if groups.len() < MAX_GROUPS.max(2 * length.isqrt()) => {
                groups.push(PostingGroup { operand, class: head.class, tuple_count: 1 })
            }
            None => self.groups = None,
        }
    }

    /// Returns the edges that can hold with the tuples of this list, or `None` if there may be many. `partners` has the edges
    /// of the new tuple's operand, by their other end.
    pub(crate) fn edges(&self, partners: &HashMap<OperandId, EdgeId, FixedState>) -> Option<SmallVec<EdgeId, 2>> {
        let Some(groups) = &self.groups else {
            let mut edges: SmallVec<_, _> =
                (partners.len() <= MAX_GROUPS).then(|| partners.values().copied().collect())?;
            edges.sort_unstable();
            return Some(edges);
        };
        let mut edges: SmallVec<EdgeId, 2> =
            groups.iter().filter_map(|group| partners.get(&group.operand).copied()).collect();
        edges.sort_unstable();
        edges.dedup();
        Some(edges)
    }

    /// Like [`Self::edges`], but returns the operands at the other end.
    pub(crate) fn operands(&self, partners: &HashMap<OperandId, EdgeId, FixedState>) -> Option<SmallVec<OperandId, 2>> {
        let all = self.groups.as_ref()?.iter().map(|group| group.operand);
        let mut operands: SmallVec<OperandId, 2> = all.filter(|operand| partners.contains_key(operand)).collect();
        operands.sort_unstable();
        operands.dedup();
        Some(operands)
    }

    fn remove(&mut self, operand: OperandId, class: ClassId) {
        self.removed_count += 1;
        let Some(groups) = &mut self.groups else { return };
        let Some(at) = groups.iter().position(|group| (group.operand, group.class) == (operand, class)) else { return };
        groups[at].tuple_count -= 1;
        if groups[at].tuple_count == 0 {
            groups.swap_remove(at);
        }
    }
}

impl State {
    /// Returns a superset of a value's postings under `operands`, which must be distinct.
    #[inline]
    pub(crate) fn postings_under<'o>(
        &self,
        value: ValueId,
        operands: impl ExactSizeIterator<Item = &'o OperandId>,
    ) -> Cow<'_, [Posting]> {
        let postings = self.values.postings(value);
        if postings.len() < HOT_KEY_POSTINGS.max(LOOKUP_POSTINGS * operands.len()) {
            return postings.into();
        }
        let Some(hot_key) = self.hot_keys.get(&value).filter(|hot_key| hot_key.groups.is_none()) else {
            return postings.into();
        };
        let entries = operands.flat_map(|operand| {
            hot_key.by_operand.range((*operand, 0)..).take_while(move |(other, _)| other == operand)
        });
        entries.map(|&(operand, tuple)| Posting { operand, tuple }).collect()
    }

    /// `tuple` is the id and serial of the tuple whose posting was just added.
    pub(crate) fn on_posting_added(
        &mut self,
        value: ValueId,
        operand: OperandId,
        head: &TupleHead,
        tuple: (TupleId, u64),
    ) {
        let postings = self.values.postings(value);
        if postings.len() < HOT_KEY_POSTINGS {
            return;
        }
        match self.hot_keys.get_mut(&value) {
            Some(hot_key) if hot_key.groups.is_none() && postings.len() >= 2 * hot_key.built_length => {
                self.sorted_posting_count -= hot_key.by_operand.len();
                *hot_key = HotKey::of(postings, &self.heads);
                self.sorted_posting_count += hot_key.sort_new_postings(postings);
            }
            Some(hot_key) => {
                hot_key.add(operand, head, postings.len());
                self.sorted_posting_count += hot_key.sort_new_postings(postings);
                hot_key
                    .indexes
                    .iter_mut()
                    .filter(|index| index.operand == operand)
                    .for_each(|index| index.tuples.push(tuple));
            }
            None => {
                let hot_key = self.hot_keys.entry(value).or_insert(HotKey::of(postings, &self.heads));
                self.sorted_posting_count += hot_key.sort_new_postings(postings);
            }
        }
    }

    pub(crate) fn on_posting_removed(&mut self, value: ValueId, Posting { operand, tuple }: Posting, class: ClassId) {
        let Some(hot_key) = self.hot_keys.get_mut(&value) else { return };
        let postings = self.values.postings(value);
        self.sorted_posting_count -= hot_key.by_operand.len();
        if postings.len() < HOT_KEY_POSTINGS {
            self.hot_keys.remove(&value);
            return;
        }
        hot_key.remove(operand, class);
        hot_key.by_operand.remove(&(operand, tuple));
        if hot_key.removed_count > postings.len() {
            *hot_key = HotKey::of(postings, &self.heads);
            hot_key.sort_new_postings(postings);
        }
        self.sorted_posting_count += hot_key.by_operand.len();
    }
}
