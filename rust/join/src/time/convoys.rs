//! Lets stream sets share their time, so that a document costs nothing for an idle stream set.
//!
//! Stream sets that follow the same streams and have the same [`Position`] stay alike. They form a *convoy*, which moves
//! as one. A convoy of several sets has an agenda of the times at which each set's state expires. A move visits only the
//! sets that are due.
//!
//! Code that treats stream sets differently first calls [`Watermarks::scatter`], which gives each a separate convoy.
//! [`Watermarks::gather`] merges them again, once moving them has cost more than that. Convoys are not saved.

use super::clocks::NEVER;
use super::position::Position;
use super::watermarks::{StreamSetTime, StreamSlot, Watermarks};
use crate::plan::streams::stream_sets::StreamSetId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// Merging is tried after this many steps for each slot, and for each link between a stream set and a slot.
const STEPS_PER_LINK: u64 = 2;

/// State that expires with the settled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Expiring {
    /// The tuples of a root path.
    Tuples(StreamSlot),
    /// The watches, series and quiet periods of a stream set.
    Set(StreamSetId),
}

/// For each kind of state, a time before which none of it expires.
#[derive(Clone, Debug, Default)]
pub(super) struct Agenda {
    times: HashMap<Expiring, i64, FixedState>,
    in_order: BTreeSet<(i64, Expiring)>,
}

impl Agenda {
    fn lower(&mut self, state: Expiring, time: i64) {
        let known = self.times.entry(state).or_insert(i64::MAX);
        if time < *known {
            self.in_order.remove(&(std::mem::replace(known, time), state));
            self.in_order.insert((time, state));
        }
    }

    pub(super) fn pop_before(&mut self, end: i64) -> Option<Expiring> {
        self.in_order.first().filter(|(time, _)| *time < end)?;
        let (_, state) = self.in_order.pop_first()?;
        self.times.remove(&state);
        Some(state)
    }
}

/// The time of one or more stream sets.
#[derive(Clone, Debug)]
pub(super) struct Convoy {
    pub(super) position: Position,
    /// The value that the watermark is about to move to.
    pub(super) target: Option<i64>,
    /// The minimum progress of the inputs that hold these sets, or `i64::MAX`.
    pub(super) hold: i64,
    /// The minimum progress of all their inputs that are behind, or `i64::MAX`.
    pub(super) min_progress: i64,
    /// Whether the convoy is listed in `Watermarks::pending`.
    pub(super) is_pending: bool,
    /// The positions of the stream sets, sorted.
    pub(super) members: SmallVec<u32, 1>,
    /// The stream sets whose results can reach a member.
    pub(super) upstream: Vec<StreamSetId>,
    /// The proxies of the slots that the members name.
    pub(super) proxies: SmallVec<StreamSlot, 2>,
    /// The slots that each move visits: all slots of the members that are not on the agenda.
    pub(super) visited: SmallVec<StreamSlot, 2>,
    /// `None` for a single stream set, which each move visits.
    pub(super) agenda: Option<Box<Agenda>>,
}

impl Convoy {
    pub(super) fn at(position: Position) -> Convoy {
        Convoy {
            position,
            target: None,
            hold: i64::MAX,
            min_progress: i64::MAX,
            is_pending: false,
            members: SmallVec::new(),
            upstream: Vec::new(),
            proxies: SmallVec::new(),
            visited: SmallVec::new(),
            agenda: None,
        }
    }

    /// A convoy with the same time, and no members.
    fn with_same_time(&self) -> Convoy {
        let Convoy { target, hold, min_progress, is_pending, .. } = *self;
        Convoy { target, hold, min_progress, is_pending, ..Convoy::at(self.position.clone()) }
    }

    pub(super) fn clock(&self) -> Option<i64> {
        Some(self.position.clocks.latest).filter(|clock| *clock != NEVER)
    }
}

fn sorted_distinct<T: Ord, C: FromIterator<T>>(items: impl Iterator<Item = T>) -> C {
    items.collect::<BTreeSet<T>>().into_iter().collect()
}

impl Watermarks {
    #[inline]
    pub(super) fn convoy(&self, set: &StreamSetTime) -> &Convoy {
        &self.convoys[set.convoy as usize]
    }

    /// The stream sets that move together with this one, including itself.
    #[inline]
    pub(crate) fn companions(&self, set: &StreamSetTime) -> impl Iterator<Item = &StreamSetTime> {
        self.convoy(set).members.iter().map(|position| &self.sets[*position as usize])
    }

    /// The stream sets of the convoys that follow a stream.
    pub(super) fn following(&self, slot: StreamSlot) -> impl Iterator<Item = &StreamSetTime> {
        let members = self.streams[slot].followers.iter().flat_map(|number| &self.convoys[*number as usize].members);
        members.map(|position| &self.sets[*position as usize])
    }

    /// The origins of a stream set, and the streams in which its root paths have occurred.
    pub(super) fn followed_by(&self, set: &StreamSetTime) -> BTreeSet<StreamSlot> {
        let found = set.origins.iter().flat_map(|origin| &self.streams[*origin].found_in);
        found.chain(&set.origins).copied().collect()
    }

    /// Gives each stream set a separate convoy, whose number is the position of the set.
    pub(super) fn scatter(&mut self) {
        if self.convoys.len() == self.sets.len() {
            return;
        }
        let members = |number: &u32| self.convoys[*number as usize].members.iter().copied();
        self.pending = self.pending.iter().flat_map(members).collect();
        self.moving = self.moving.iter().flat_map(members).collect();
        self.convoys = self.sets.iter().map(|set| self.convoy(set).with_same_time()).collect();
        (0..).zip(&mut self.sets).for_each(|(number, set)| set.convoy = number);
        self.link_convoys();
    }

    /// Merges the convoys that are alike, if enough steps have passed to pay for that. None may have a target.
    #[inline]
    pub(crate) fn gather(&mut self) {
        let links = (self.link_count + self.streams.len()) as u64;
        if self.convoys.len() > 1 && self.steps - self.steps_when_linked > STEPS_PER_LINK * links {
            self.merge_convoys();
        }
    }

    #[cold]
    fn merge_convoys(&mut self) {
        self.steps_when_linked = self.steps;
        let mut known = HashMap::<_, u32, FixedState>::default();
        let mut merged = Vec::new();
        let mut numbers = Vec::new();
        for convoy in &self.convoys {
            let mut followed = self.followed_by(&self.sets[convoy.members[0] as usize]);
            followed.retain(|slot| self.streams[*slot].root_path.is_none());
            numbers.push(*known.entry((followed, convoy.position.clone(), convoy.is_pending)).or_insert_with(|| {
                merged.push(convoy.with_same_time());
                merged.len() as u32 - 1
            }));
        }
        if merged.len() < self.convoys.len() {
            self.convoys = merged;
            self.sets.iter_mut().for_each(|set| set.convoy = numbers[set.convoy as usize]);
            self.pending = sorted_distinct(self.pending.iter().map(|number| numbers[*number as usize]));
            self.link_convoys();
        }
    }

    /// Fills the lists of new convoys and of all slots, given the convoy of each stream set.
    pub(super) fn link_convoys(&mut self) {
        for stream in &mut self.streams {
            stream.readers.clear();
            stream.followers.clear();
        }
        (0..).zip(&self.sets).for_each(|(position, set)| self.convoys[set.convoy as usize].members.push(position));
        self.link_count = 0;
        self.steps_when_linked = self.steps;
        for number in 0..self.convoys.len() {
            self.link_convoy(number);
        }
        let mut proxies = HashMap::<_, StreamSlot, FixedState>::default();
        let is_scattered = self.convoys.len() == self.sets.len();
        for (slot, stream) in self.streams.iter_mut().enumerate() {
            let is_shared = !is_scattered && stream.root_path.is_some();
            stream.proxy = is_shared.then(|| *proxies.entry(stream.readers.clone()).or_insert(slot));
        }
        for slot in 0..self.streams.len() {
            let paths = self.streams[slot].found_paths.iter().map(|path| self.proxy_of(*path));
            self.streams[slot].path_proxies = sorted_distinct(paths);
        }
        for number in 0..self.convoys.len() {
            let named = self.convoys[number].members.iter().flat_map(|position| &self.sets[*position as usize].streams);
            self.convoys[number].proxies = sorted_distinct(named.map(|slot| self.proxy_of(*slot)));
        }
        self.update_all_reader_times();
    }

    fn link_convoy(&mut self, number: usize) {
        let sets = || self.convoys[number].members.iter().map(|position| &self.sets[*position as usize]);
        let followed: Vec<StreamSlot> = sets().flat_map(|set| self.followed_by(set)).collect();
        let mut named: SmallVec<StreamSlot, 2> = sorted_distinct(sets().flat_map(|set| set.streams.iter().copied()));
        let upstream = sorted_distinct(sets().flat_map(|set| set.upstream.iter().copied()));
        self.link_count += followed.len();
        for slot in BTreeSet::from_iter(followed) {
            self.streams[slot].followers.push(number as u32);
        }
        named.iter().for_each(|slot| self.streams[*slot].readers.push(number as u32));
        let agenda = (sets().count() > 1).then(|| {
            let mut agenda = Box::<Agenda>::default();
            let is_path = |slot: &StreamSlot| self.streams[*slot].root_path.is_some();
            let paths = named.iter().copied().filter(is_path).map(Expiring::Tuples);
            paths.chain(sets().map(|set| Expiring::Set(set.id))).for_each(|state| agenda.lower(state, NEVER));
            named.retain(|slot| !is_path(slot));
            agenda
        });
        let convoy = &mut self.convoys[number];
        convoy.upstream = upstream;
        convoy.visited = named;
        convoy.agenda = agenda;
    }

    /// The slot that keeps the times of this slot's readers.
    #[inline]
    pub(super) fn proxy_of(&self, slot: StreamSlot) -> StreamSlot {
        self.streams[slot].proxy.unwrap_or(slot)
    }

    /// Asks for a visit to a stream set once its settled time has passed `time`.
    #[inline]
    pub(crate) fn expect_expiry(&mut self, id: StreamSetId, time: i64) {
        if self.convoys.len() < self.sets.len()
            && let Some(number) = self.set(id).map(|set| set.convoy as usize)
            && let Some(agenda) = &mut self.convoys[number].agenda
        {
            agenda.lower(Expiring::Set(id), time);
        }
    }

    /// Asks for a visit to a slot once the settled times of all its readers have passed `time`.
    #[inline]
    pub(crate) fn expect_tuple_expiry(&mut self, slot: StreamSlot, time: i64) {
        let Some(proxy) = self.streams[slot].proxy else { return };
        let is_passed = time < self.streams[proxy].settled;
        for number in &self.streams[slot].readers {
            let convoy = &mut self.convoys[*number as usize];
            if let Some(agenda) = &mut convoy.agenda
                && (is_passed || convoy.position.settled <= time)
            {
                agenda.lower(Expiring::Tuples(slot), time);
            }
        }
    }
}
