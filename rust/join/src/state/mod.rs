//! The state that all operators share: what was published and may still join.

pub mod admission;
pub mod classes;
pub mod crossing;
pub mod deferred;
pub(crate) mod doubts;
pub mod expiry;
pub mod found;
pub mod frequent;
pub mod key_index;
pub mod measures;
pub(crate) mod missed;
pub mod partition;
pub mod possible_losses;
pub mod reported;
pub mod slab;
pub mod ties;
pub mod tuple;
pub mod twins;
pub mod unreadable;
pub mod values;

use crate::extract::doubts::Doubt;
use crate::extract::witnesses::{Binding, UnitWitness, Witness};
use crate::plan::budget::{Payer, RemainingBudget};
use crate::plan::flows::{Flows, last_stream};
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::plan::whole::WHOLE;
use crate::time::timers::Timers;
use crate::time::watermarks::{StreamSlot, Watermarks};
use admission::{Identity, Lateness, Seen};
use classes::Classes;
use deferred::Deferred;
use expiry::Expiry;
use foldhash::fast::FixedState;
use frequent::{FREQUENT_BYTES, Frequent};
use hashbrown::{HashMap, HashSet, HashTable};
use missed::Missed;
use partition::Partition;
use possible_losses::PossibleLosses;
use slab::Slab;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::Arc;
use ties::Ties;
use tuple::{Cell, DocumentEntry, DocumentId, Head, NOT_POSTED, Part, Tuple};
use unreadable::UnreadableValues;
use values::{Posting, TupleId, ValueId, Values};

/// Settings of a state.
#[derive(Clone, Debug)]
pub struct Settings {
    /// How far a timestamp may lie behind the largest one seen, in microseconds.
    pub lateness_us: i64,
    /// An absence is uncertain if a document up to so much before its left side would otherwise be a partner.
    pub grace_us: i64,
    /// Whether the runner advances the time of each stream set while no document comes. Otherwise a document fires the
    /// timers of all stream sets.
    pub has_clock: bool,
    /// How far a timestamp may lie ahead of its document's arrival, in microseconds.
    pub ahead_us: i64,
    /// The same for single streams.
    pub ahead_us_by_stream: BTreeMap<String, i64>,
    /// What the state may take, in bytes.
    pub state_bytes: usize,
    /// What remembered decisions may take, in bytes.
    pub memory_bytes: usize,
    /// Whether results are made: tuples keep the XML text of their roots.
    pub results: bool,
    /// The most that the joins of one document may cost, in units of the [`Budget`](crate::plan::budget::Budget).
    pub cost_limit: u64,
}

/// A document taken apart.
#[derive(Debug)]
pub struct Arrived<'a> {
    /// Its stream.
    pub stream: Option<Arc<str>>,
    /// Its id.
    pub id: Arc<str>,
    /// Its timestamp, in microseconds.
    pub time: i64,
    /// The version of the population by which it was taken apart.
    pub version: u64,
    /// A hash of its content.
    pub digest: u64,
    /// The slot of its stream.
    pub slot: StreamSlot,
    /// The joins for which it is late, if there are any.
    pub lateness: Option<Lateness>,
    /// Its tuples.
    pub tuples: Vec<UnitWitness<'a>>,
    /// Its doubts, by block.
    pub doubts: Vec<Doubt>,
}

impl Arrived<'_> {
    /// What a repetition has in common with it.
    pub(crate) fn identity(&self) -> Identity {
        (self.time, self.stream.clone(), self.id.clone())
    }
}

/// The state has no room for a document; nothing of it was kept or joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the state of joins would take {needed} bytes, more than state_bytes = {limit}; shorter windows, or fewer, need less"
)]
pub struct StateFull {
    /// What it would take.
    pub needed: usize,
    /// What it may take.
    pub limit: usize,
}

/// Counters of a state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// Documents that were heard.
    pub documents: u64,
    /// Late ones.
    pub late: u64,
    /// Repetitions.
    pub repetitions: u64,
    /// Tuples that expired.
    pub expired: u64,
    /// Pairs of tuples that had a value in common which an edge compares.
    pub pairs: u64,
    /// Queries that had to be proved on a pair of tuples.
    pub proofs: u64,
}

/// What a value of a unit costs.
const VALUE: u64 = 20;
/// What a value takes at most besides its text: its entry, a posting, a cell.
pub(crate) const VALUE_BYTES: usize = 128;
/// There is always room to note so many tuples of a document.
const RECENT: usize = 1024;
/// A tuple that is kept until this time is in no postings, so that no other tuple finds it.
pub(crate) const UNSEEN: i64 = i64::MIN + 1;

/// The tuples, timers and watermarks of all joins.
///
/// A tuple expires when the watermark of the slowest reader of its stream has passed its longest window, unless a watch
/// still needs the tuple.
#[derive(Debug)]
pub struct State {
    pub(crate) settings: Settings,
    pub(crate) documents: Slab<DocumentEntry>,
    pub(crate) tuples: Slab<Tuple>,
    pub(crate) heads: Vec<Head>,
    pub(crate) values: Values,
    /// What is counted of values that many tuples have.
    pub(crate) frequent: HashMap<ValueId, Frequent, FixedState>,
    pub(crate) classes: Classes,
    pub(crate) newest: i64,
    /// While a document is joined: a watermark that follows at once, and before which nothing is joined until then.
    pub(crate) horizon: i64,
    pub(crate) counters: Counters,
    pub(crate) timers: Timers,
    pub(crate) flows: Arc<Flows>,
    pub(crate) deferred: Deferred,
    /// The serials of the tuples that [are uncertain](State::is_uncertain).
    pub(crate) uncertain: HashSet<u64, FixedState>,
    pub(crate) possible_losses: PossibleLosses,
    /// The late documents that make quiet periods and conditions on windows uncertain.
    pub(crate) missed: Missed,
    pub(crate) ties: Ties,
    pub(crate) unreadable: UnreadableValues,
    pub(crate) watermarks: Watermarks,
    pub(crate) expiry: Expiry,
    pub(crate) seen: Seen,
    /// The kept documents that were late for some stream sets, each with these stream sets, sorted.
    pub(crate) late_documents: HashMap<DocumentId, SmallVec<[StreamSetId; 2]>, FixedState>,
    /// The tuples of the documents that have come with several while any key was hot. Some may have expired.
    pub(crate) siblings: HashMap<DocumentId, Vec<TupleId>, FixedState>,
    /// The documents by the hash of their names.
    names: HashTable<DocumentId>,
    /// Set if this is one of several buckets.
    pub(crate) partition: Option<Box<dyn Partition>>,
    pub(crate) serial: u64,
    unit_bytes: usize,
    /// What is taken of these by what chains have found.
    pub(crate) found_bytes: usize,
    /// The tuples that were kept since [`State::begin`], and that watches have yet to see; by ascending serial.
    pub(crate) fresh: Vec<(u64, TupleId)>,
    /// All tuples that were kept since [`State::begin`]. Some may have expired.
    recent: Vec<TupleId>,
}

/// A state as it was, to go back to.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    /// The serial of the last tuple before it.
    pub(crate) serial: u64,
    counters: Counters,
}

impl State {
    /// An empty state.
    pub fn new(settings: Settings) -> State {
        State {
            watermarks: Watermarks::new(settings.lateness_us),
            settings,
            documents: Slab::default(),
            tuples: Slab::default(),
            heads: Vec::new(),
            values: Values::default(),
            frequent: HashMap::default(),
            classes: Classes::default(),
            newest: i64::MIN,
            horizon: i64::MIN,
            counters: Counters::default(),
            timers: Timers::default(),
            flows: Arc::default(),
            deferred: Deferred::default(),
            uncertain: HashSet::default(),
            possible_losses: PossibleLosses::default(),
            missed: Missed::default(),
            ties: Ties::default(),
            unreadable: UnreadableValues::default(),
            expiry: Expiry::default(),
            seen: Seen::default(),
            late_documents: HashMap::default(),
            siblings: HashMap::default(),
            names: HashTable::new(),
            partition: None,
            serial: 0,
            unit_bytes: 0,
            found_bytes: 0,
            fresh: Vec::new(),
            recent: Vec::new(),
        }
    }

    /// The flows of a population; they are remembered for its version.
    pub(crate) fn flows(&mut self, population: &Population) -> Arc<Flows> {
        if self.flows.version != population.version() {
            self.flows = Arc::new(Flows::new(population));
        }
        self.flows.clone()
    }

    /// Counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// What the tuples and the timers take, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.tuple_bytes() + self.timers.memory_bytes() + self.missed.memory_bytes()
    }

    /// What the tuples take with their documents and values.
    pub(crate) fn tuple_bytes(&self) -> usize {
        self.unit_bytes
            + self.values.memory_bytes()
            + self.frequent.len() * FREQUENT_BYTES
            + self.deferred.memory_bytes()
    }

    /// Begins something that can be undone as long as the watermark does not move.
    pub fn begin(&mut self) -> Mark {
        self.seen.begin();
        self.recent.clear();
        self.recent.shrink_to(RECENT);
        Mark { serial: self.serial, counters: self.counters }
    }

    /// Whether a kept tuple is one that watches may refer to, because it will not be undone.
    pub(crate) fn is_settled(&self, id: TupleId) -> bool {
        self.fresh.binary_search(&(self.tuples[id].serial, id)).is_err()
    }

    /// Undoes what was heard since then. The undone tuples stay in [`Expiry`] until they are due or truncated.
    pub fn undo(&mut self, mark: Mark) {
        self.fresh.clear();
        while let Some(id) = self.recent.pop() {
            if self.tuples.get(id).is_some_and(|tuple| tuple.serial > mark.serial) {
                self.expire(id);
            }
        }
        self.seen.undo();
        self.counters = mark.counters;
    }

    /// A document's timestamp, and how far it moves the clock.
    pub(crate) fn stamped(&self, time: i64, arrival: i64) -> (i64, i64) {
        stamped(self.watermarks.clock(), time, arrival)
    }

    /// A tuple of another state.
    #[allow(clippy::too_many_arguments)] // what a unit is
    pub(crate) fn restored(
        &mut self,
        population: &Population,
        source: SourceId,
        version: u64,
        time: i64,
        parts: SmallVec<[Part; 1]>,
        bindings: Vec<Binding>,
        mut cells: Vec<Cell>,
    ) -> Tuple {
        cells.sort_unstable_by_key(|cell| (cell.operand, cell.value, cell.binding));
        self.serial += 1;
        Tuple {
            source,
            class: self.classes.acquire((source, irregular(population, &bindings))),
            version,
            since: 0,
            time,
            serial: self.serial,
            parts,
            bindings: bindings.into(),
            cells: cells.into(),
        }
    }

    /// Makes a tuple of what was found in a document, with as many values as can be paid for. It is not looked at by others
    /// before [`State::keep_until`].
    pub(crate) fn tuple(
        &mut self,
        population: &Population,
        arrived: &Arrived<'_>,
        witness: &UnitWitness<'_>,
        document: DocumentId,
        remaining: &mut RemainingBudget,
    ) -> Tuple {
        let mut is_paid = |witness: &&Witness<'_>| {
            let operand = population.parts().operands.get(witness.operand);
            operand.is_some_and(|operand| remaining.charge(Payer::Definition(operand.definition), VALUE))
        };
        let mut cells = Vec::with_capacity(witness.values.len());
        for Witness { operand, binding, value } in witness.values.iter().filter(&mut is_paid) {
            if value.starts_with(WHOLE) {
                self.unreadable.check(population, *operand, value, arrived.time);
            }
            let value = self.values.acquire(value);
            cells.push(Cell { operand: *operand, binding: *binding, value, place: NOT_POSTED });
        }
        cells.sort_unstable_by_key(|cell| (cell.operand, cell.value, cell.binding));
        let part = Part {
            document,
            root: witness.bindings[0].node,
            text: witness.text.clone(),
            name: self.documents[document].name,
        };
        self.serial += 1;
        Tuple {
            source: witness.source,
            class: self.classes.acquire((witness.source, irregular(population, &witness.bindings))),
            version: arrived.version,
            since: 0,
            time: arrived.time,
            serial: self.serial,
            parts: SmallVec::from_elem(part, 1),
            bindings: witness.bindings.as_slice().into(),
            cells: cells.into(),
        }
    }

    /// Makes a tuple of what a query found.
    pub(crate) fn found_unit(
        &mut self,
        source: SourceId,
        parts: SmallVec<[Part; 1]>,
        version: u64,
        time: i64,
        bindings: Vec<Binding>,
        mut cells: Vec<Cell>,
    ) -> Tuple {
        cells.iter().for_each(|cell| self.values.share(cell.value));
        cells.sort_unstable_by_key(|cell| (cell.operand, cell.value, cell.binding));
        self.serial += 1;
        Tuple {
            source,
            class: self.classes.acquire((source, [].into())),
            version,
            since: 0,
            time,
            serial: self.serial,
            parts,
            bindings: bindings.into(),
            cells: cells.into(),
        }
    }

    /// Lets go of a tuple that is not kept.
    pub(crate) fn discard(&mut self, tuple: Tuple) {
        if !self.deferred.is_empty() {
            self.deferred.remove(&tuple);
        }
        if !self.uncertain.is_empty() {
            self.uncertain.remove(&tuple.serial);
        }
        tuple.cells.iter().for_each(|cell| self.values.release(cell.value));
        self.classes.release(tuple.class);
    }

    /// The watermark of the slowest reader of a source's stream.
    pub(crate) fn retained_from(&self, population: &Population, source: SourceId) -> i64 {
        self.watermarks.slowest_reader(self.watermarks.slot(last_stream(population, source))).unwrap_or(i64::MIN)
    }

    /// Keeps a tuple until the watermark passes a time.
    pub(crate) fn keep_until(&mut self, population: &Population, mut tuple: Tuple, until: i64) -> TupleId {
        let parts = population.parts();
        let (bytes, serial, time) = (tuple.kept_bytes(), tuple.serial, tuple.time);
        self.found_bytes += tuple.found_bytes();
        let head = Head {
            time,
            version: tuple.version,
            class: tuple.class,
            stamp: 0,
            edges: 0,
            name: if tuple.parts.len() == 1 { tuple.parts[0].name } else { 0 },
        };
        tuple.parts.iter().for_each(|part| self.documents[part.document].tuples += 1);
        // The number that it will have is needed for its postings.
        let mut cells = std::mem::take(&mut tuple.cells);
        let id = self.tuples.insert(tuple);
        if self.heads.len() <= id as usize {
            self.heads.resize(id as usize + 1, Head::default());
        }
        self.heads[id as usize] = head;
        let mut before = None;
        for cell in &mut cells {
            let is_first = before != Some((cell.operand, cell.value)) && until != UNSEEN;
            before = Some((cell.operand, cell.value));
            if is_first && parts.operands.get(cell.operand).is_some_and(|operand| operand.is_joined()) {
                cell.place = self.values.post(cell.value, Posting { operand: cell.operand, tuple: id });
                self.posted(cell.value, cell.operand, &head, (id, serial));
            }
        }
        self.tuples[id].cells = cells;
        if let [part] = &self.tuples[id].parts[..]
            && !self.siblings.is_empty()
            && let Some(siblings) = self.siblings.get_mut(&part.document)
        {
            siblings.push(id);
        }
        if !self.deferred.is_empty() {
            self.deferred.keep(serial, id);
        }
        self.recent.push(id);
        self.unit_bytes += bytes;
        self.newest = self.newest.max(time);
        if until < i64::MAX {
            self.expiry.push(self.watermarks.slot(last_stream(population, self.tuples[id].source)), until, id, serial);
        }
        id
    }

    /// Lets go of a tuple that is kept.
    pub(crate) fn expire(&mut self, id: TupleId) {
        let Some(mut tuple) = self.tuples.remove(id) else { return };
        self.unit_bytes -= tuple.kept_bytes();
        self.found_bytes -= tuple.found_bytes();
        for at in 0..tuple.cells.len() {
            let Cell { operand, place, value, .. } = tuple.cells[at];
            if place == NOT_POSTED {
                continue;
            }
            let moved = self.values.withdraw(value, place);
            self.withdrawn(value, operand, tuple.class);
            let Some(moved) = moved else { continue };
            let cells = if moved.tuple == id { &mut tuple.cells } else { &mut self.tuples[moved.tuple].cells };
            let from = cells.partition_point(|cell| (cell.operand, cell.value) < (moved.operand, value));
            cells[from].place = place;
        }
        for part in &tuple.parts {
            self.forget_part(part.document);
        }
        self.discard(tuple);
    }

    fn forget_part(&mut self, document: DocumentId) {
        let entry = &mut self.documents[document];
        entry.tuples -= 1;
        if entry.tuples == 0 {
            self.remove(document);
        }
    }

    fn remove(&mut self, document: DocumentId) {
        let Some(entry) = self.documents.remove(document) else { return };
        self.unit_bytes -= entry.memory_bytes();
        if !self.siblings.is_empty() {
            self.siblings.remove(&document);
        }
        if !self.late_documents.is_empty() {
            self.late_documents.remove(&document);
        }
        if let Ok(place) = self.names.find_entry(entry.name, |other| *other == document) {
            place.remove();
        }
    }

    /// Whether tuples are kept of another document of the same stream and id as one of a tuple, or of the same document.
    pub(crate) fn is_kept_under_its_name(&self, tuple: &Tuple) -> bool {
        tuple.parts.iter().any(|part| {
            let own = &self.documents[part.document];
            let is_named =
                |other: &DocumentEntry| other.tuples > 0 && (&other.stream, &other.id) == (&own.stream, &own.id);
            self.names.find(part.name, |other| is_named(&self.documents[*other])).is_some()
        })
    }

    /// Puts down a document that has tuples.
    pub(crate) fn enter(&mut self, arrived: &Arrived<'_>) -> DocumentId {
        let document = self.enter_named(arrived.stream.clone(), arrived.id.clone(), arrived.time);
        if arrived.tuples.len() > 1 && !self.frequent.is_empty() {
            self.siblings.insert(document, Vec::new());
        }
        if let Some(lateness) = &arrived.lateness {
            self.late_documents.insert(document, lateness.sets.clone());
        }
        document
    }

    /// The number of a document, which is entered if it is not there.
    pub(crate) fn find_or_enter(&mut self, stream: Option<&str>, id: &str, time: i64) -> DocumentId {
        let is_it = |entry: &DocumentEntry| (entry.time, entry.stream.as_deref(), &*entry.id) == (time, stream, id);
        let known = self.names.find(name_hash(stream, id), |other| is_it(&self.documents[*other])).copied();
        known.unwrap_or_else(|| self.enter_named(stream.map(Arc::from), id.into(), time))
    }

    /// Puts down a document by its names.
    pub(crate) fn enter_named(&mut self, stream: Option<Arc<str>>, id: Arc<str>, time: i64) -> DocumentId {
        let hash = name_hash(stream.as_deref(), &id);
        let entry = DocumentEntry { stream, id, time, name: hash, tuples: 0 };
        self.unit_bytes += entry.memory_bytes();
        let number = self.documents.insert(entry);
        let documents = &self.documents;
        self.names.insert_unique(hash, number, |other| documents[*other].name);
        number
    }

    /// Lets go of a document none of whose tuples was kept.
    pub(crate) fn leave(&mut self, document: DocumentId) {
        if self.documents[document].tuples == 0 {
            self.remove(document);
        }
    }
}

/// A document's timestamp, and how far it moves a clock.
pub(crate) fn stamped(clock: Option<i64>, time: i64, arrival: i64) -> (i64, i64) {
    if time == arrival {
        // It happens as it arrives, and is not late because another one was quicker.
        let time = time.max(clock.map_or(time, |clock| clock + 1));
        return (time, time);
    }
    // What lies ahead makes nothing late that happens now.
    (time, time.min(arrival))
}

/// A hash of a document's stream and id; never zero.
pub(crate) fn name_hash(stream: Option<&str>, id: &str) -> u64 {
    FixedState::with_seed(0).hash_one((stream, id)).max(1)
}

/// Slots of definitions that have several nodes.
fn irregular(population: &Population, bindings: &[Binding]) -> Box<[u32]> {
    let mut slots: Vec<u32> = bindings
        .windows(2)
        .filter(|pair| pair[0].definition == pair[1].definition)
        .filter(|pair| population.parts().definitions.get(pair[0].definition).is_some())
        .map(|pair| population.parts().definitions[pair[0].definition].slot)
        .collect();
    slots.sort_unstable();
    slots.dedup();
    slots.into()
}
