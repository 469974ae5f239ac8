//! Joins within a document: a long sequence that is searched again and again is indexed by the key that is compared.
//!
//! The key is any expression of one item, as `number($b/@k)` in `for $b in //y where number($b/@k) = $a/@k`. The index
//! gives *candidates*: it leaves out only items for which the comparison is false without an error. The condition is then
//! evaluated on the candidates, in their order, so that results and errors are those of a scan.

mod conditions;
mod order;
mod partitions;

use super::derived::Derivation;
use super::value::{Items, Long, NodeRef, Whole};
use super::{Context, Evaluation};
use crate::ir::cells::{CompareOp, ExprId, Type};
use crate::library::{self, Atomic, AtomicType, Failure, Item, Outcome, Sequence, compare, single};
use order::Sorted;
use smallvec::SmallVec;
use std::cell::{OnceCell, RefCell};
use std::ops::Range;
use std::rc::Rc;

/// Cost of a value in an index, and of finding one.
const ENTRY: u64 = 4;
/// Candidates are merged only if they are at most such a part of the items: a scan may end early.
const MERGED: usize = 4;
/// What the other operand may cost for each item that it is compared with.
const OPERAND: u64 = 16;

/// How a condition names the item that it is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// As the context item.
    Context,
    /// As the variable of this slot.
    Variable(u32),
    /// By its position, as in `for $item at $position`. Holds the slots of these two variables.
    Position(u32, u32),
}

/// The slot and the value of a `let` between a loop and its conditions.
pub type Let = (u32, ExprId);
type Lets = SmallVec<Let, 2>;

/// A key, how it names its item, and the `let`s that it reads.
type Keyed<'k> = (ExprId, Subject, &'k [Let]);

/// Places in a sequence, counted from 0; ascending.
#[derive(Debug)]
pub struct Places {
    /// Without a list, the range is the places themselves.
    list: Option<Rc<[u32]>>,
    range: Range<usize>,
    /// Where the sequence begins in the one whose places these two have.
    first: usize,
    /// Whether the conditions hold at all of them.
    is_exact: bool,
}

impl Places {
    pub(super) fn all(range: Range<usize>) -> Places {
        Places::new(None, range)
    }

    fn new(list: Option<Rc<[u32]>>, range: Range<usize>) -> Places {
        Places { list, range, first: 0, is_exact: false }
    }

    #[inline]
    fn place_at(&self, at: usize) -> usize {
        self.list.as_ref().map_or(at, |list| list[at] as usize) - self.first
    }

    /// Themselves, if they are consecutive and need no test.
    pub(super) fn exact(&self) -> Option<Range<usize>> {
        self.is_exact.then(|| self.range.start - self.first..self.range.end - self.first)
    }

    /// Themselves, if they are no more than so many.
    pub(super) fn at_most(self, count: usize) -> Option<Places> {
        (self.range.len() <= count).then_some(self)
    }
}

impl Iterator for Places {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        self.range.next().map(|at| self.place_at(at))
    }
}

impl DoubleEndedIterator for Places {
    fn next_back(&mut self) -> Option<usize> {
        self.range.next_back().map(|at| self.place_at(at))
    }
}

/// The values of a key for all items of a sequence.
#[derive(Debug, Default)]
pub(super) struct Keys<'d> {
    /// Each with the place of its item; ascending.
    values: Vec<(u32, Atomic<'d>)>,
    /// The items whose key fails.
    failing: Vec<u32>,
    /// Whether an item is atomic or its key is not, so that the values are not those of `items/key`.
    is_no_step: bool,
    /// The values as a sequence.
    items: OnceCell<Items<'d>>,
    /// Whether an item has several values, and whether the values are of several types.
    has_several: bool,
    is_mixed: bool,
    /// The domain of the first value that is no text.
    typed: Option<AtomicType>,
    tables: RefCell<Vec<(AtomicType, Rc<Table>)>>,
    /// The values of a domain in ascending order; `None` if some are not of it.
    sorted: RefCell<Vec<(AtomicType, Option<Rc<Sorted<'d>>>)>>,
}

/// Keys as values of one domain.
#[derive(Debug)]
struct Table {
    /// Ascending, and for one hash by place.
    hashes: Vec<u64>,
    places: Rc<[u32]>,
    /// The items for which a comparison in this domain may fail.
    doubtful: Vec<u32>,
}

/// The entries of a table that some values may be equal to, and the doubtful ones.
struct Found {
    table: Rc<Table>,
    equal: SmallVec<Range<usize>, 1>,
    doubtful: Range<usize>,
}

/// A comparison `key op operand`, of which only the key depends on the item.
struct Comparison {
    op: CompareOp,
    is_general: bool,
    /// Whether it compares nodes by document order.
    is_of_nodes: bool,
    key: ExprId,
    operand: ExprId,
    /// What has to be bound before each of the two.
    key_lets: Lets,
    operand_lets: Lets,
}

/// The type that stands for all with which a value compares and shares its hash.
fn domain(value: &Atomic<'_>) -> Option<AtomicType> {
    match value {
        Atomic::Untyped(_) | Atomic::String(_) => Some(AtomicType::String),
        Atomic::Float(_) | Atomic::Duration(_) | Atomic::DayTimeDuration(_) | Atomic::YearMonthDuration(_) => None,
        _ if value.is_numeric() => Some(AtomicType::Double),
        _ => Some(value.atomic_type()),
    }
}

/// A value as a general comparison with one of a domain sees it; `None` if that may fail.
fn within<'d>(value: &Atomic<'d>, wanted: AtomicType) -> Option<Atomic<'d>> {
    match (value, wanted) {
        _ if domain(value) == Some(wanted) => Some(value.clone()),
        (Atomic::Untyped(_), AtomicType::Double) => value.to_double().ok().map(Atomic::Double),
        (Atomic::Untyped(_), _) => library::cast(value, wanted).ok(),
        _ => None,
    }
}

/// A value comparison is a general one whose untyped values are strings.
fn compared(value: Atomic<'_>, is_general: bool) -> Atomic<'_> {
    match value {
        Atomic::Untyped(text) if !is_general => Atomic::String(text),
        value => value,
    }
}

/// Which of some ascending places lie in a range.
fn among(places: &[u32], range: &Range<usize>) -> Range<usize> {
    let first = |place: usize| places.partition_point(|other| (*other as usize) < place);
    first(range.start)..first(range.end)
}

impl<'d> Keys<'d> {
    pub(super) fn bytes(&self) -> usize {
        // With a table, and a sorted copy.
        self.values.len() * (2 * size_of::<(u32, Atomic<'_>)>() + 32) + size_of_val(&self.failing[..])
    }

    /// Whether each of `count` items has exactly one value.
    fn has_one_each(&self, count: usize) -> bool {
        !self.has_several && self.values.len() == count
    }

    /// The domain in which a value is compared with the keys, and the value in it.
    fn probe(&self, value: &Atomic<'d>) -> Option<(AtomicType, Atomic<'d>)> {
        let wanted = self.typed.filter(|_| matches!(value, Atomic::Untyped(_))).or_else(|| domain(value))?;
        Some((wanted, within(value, wanted)?))
    }

    /// How many values the items before a place have.
    fn before(&self, place: usize) -> usize {
        self.values.partition_point(|(other, _)| (*other as usize) < place)
    }
}

impl Found {
    fn len(&self) -> usize {
        self.doubtful.len() + self.equal.iter().map(Range::len).sum::<usize>()
    }
}

impl<'d> Evaluation<'_, 'd> {
    /// The values of the operand of a comparison with so many items; `None` if it fails or has more.
    fn operand_values(
        &mut self,
        comparison: &Comparison,
        count: usize,
        context: Context,
    ) -> Outcome<Option<SmallVec<Atomic<'d>, 1>>> {
        let most = if comparison.is_general { count } else { 1 };
        let values = self.attempt(OPERAND * count as u64, |run| {
            match run.items_after(&comparison.operand_lets, comparison.operand, context)? {
                items if items.len() > most => Ok(None),
                items => run.atoms(&items, comparison.is_general).map(Some),
            }
        })?;
        Ok(values.flatten())
    }

    /// The value of an expression that reads some `let`s. The loop binds them anew in each turn.
    fn items_after(&mut self, lets: &[Let], expr: ExprId, context: Context) -> Outcome<Items<'d>> {
        lets.iter().try_for_each(|(slot, value)| self.bind(*slot, *value, context))?;
        self.items(expr, context)
    }

    fn atoms(&mut self, items: &[Item<'d>], is_general: bool) -> Outcome<SmallVec<Atomic<'d>, 1>> {
        self.charge(items.len() as u64)?;
        items.iter().map(|item| self.atom(item).map(|value| compared(value, is_general))).collect()
    }

    /// The places, among so many, outside of which a comparison of `position()` with integers is false.
    fn positions(&mut self, comparison: &Comparison, count: usize, context: Context) -> Outcome<Option<Range<usize>>> {
        let Some(values) = self.operand_values(comparison, count, context)? else { return Ok(None) };
        let (mut least, mut most) = (count + 1, 0);
        for value in values {
            let Atomic::Integer(position) = value else { return Ok(None) };
            let position = position.clamp(0, count as i64 + 1) as usize;
            (least, most) = (least.min(position), most.max(position));
        }
        Ok(match comparison.op {
            CompareOp::Equal => Some(least.saturating_sub(1)..most),
            CompareOp::Less => Some(0..most.saturating_sub(1)),
            CompareOp::LessEqual => Some(0..most),
            CompareOp::Greater => Some(least..count),
            CompareOp::GreaterEqual => Some(least.saturating_sub(1)..count),
            CompareOp::NotEqual => None,
        })
    }

    /// The values of a key, or of the items themselves, once they are worth keeping.
    fn keys(
        &mut self,
        whole: Whole<'_, 'd>,
        key: Option<Keyed<'_>>,
        is_general: bool,
        is_due: bool,
    ) -> Outcome<Option<Rc<Keys<'d>>>> {
        let derivation = if is_general { Derivation::GeneralKeys } else { Derivation::ValueKeys };
        let lets = key.map_or(&[][..], |(.., lets)| lets);
        let exprs = key.map(|(key, ..)| key).into_iter().chain(lets.iter().map(|(_, value)| *value));
        let mut name = self.key_of(derivation, whole, exprs);
        name.extend(lets.iter().map(|(slot, _)| u64::from(*slot)));
        self.derived(&name, (whole.len(), is_due), |run| {
            let mut keys = Keys::default();
            run.nested(whole.len(), false, |run| {
                (0..whole.len()).try_for_each(|place| run.add_key(&mut keys, whole, place, key, is_general))
            })?;
            Ok(Rc::new(keys))
        })
    }

    fn add_key(
        &mut self,
        keys: &mut Keys<'d>,
        whole: Whole<'_, 'd>,
        place: usize,
        key: Option<Keyed<'_>>,
        is_general: bool,
    ) -> Outcome<()> {
        let one = || Items::Own(Sequence::from([whole.item(place)]));
        let items = match (key, whole) {
            (None, Whole::Nodes(all)) if all.nodes[place].is_namespace() => {
                Ok(Items::Own(single(Atomic::String(self.string_of(all.nodes[place])?.into()))))
            }
            (None, _) => Ok(one()),
            (Some((key, Subject::Context, _)), _) => self.at_place(whole, place, (1, 1), |run, at| run.items(key, at)),
            (Some((key, Subject::Variable(slot) | Subject::Position(slot, _), lets)), _) => {
                self.evaluator.bind_items(slot, Ok(one()));
                self.items_after(lets, key, Context::of(NodeRef::ROOT))
            }
        };
        let is_clean = self.evaluator.ignored.take().is_none();
        let items = match items {
            Ok(items) if is_clean && (is_general || items.len() <= 1) => items,
            Err(Failure::CostLimit) => return Err(Failure::CostLimit),
            _ => {
                keys.failing.push(place as u32);
                return Ok(());
            }
        };
        let is_atomic = |item: &Item<'_>| matches!(item, Item::Atomic(_));
        keys.is_no_step |= is_atomic(&whole.item(place)) || !items.iter().all(is_atomic);
        keys.has_several |= items.len() > 1;
        for value in self.atoms(&items, is_general)? {
            self.charge(ENTRY + value.read_bytes() as u64 / 16)?;
            keys.is_mixed |= keys.values.first().is_some_and(|(_, first)| first.atomic_type() != value.atomic_type());
            keys.typed = keys.typed.or_else(|| domain(&value).filter(|domain| *domain != AtomicType::String));
            keys.values.push((place as u32, value));
        }
        Ok(())
    }

    /// Evaluates something with an item of a sequence as the context item.
    pub(super) fn at_place<T>(
        &mut self,
        whole: Whole<'_, 'd>,
        place: usize,
        (position, size): (usize, usize),
        evaluate: impl FnOnce(&mut Self, Context) -> Outcome<T>,
    ) -> Outcome<T> {
        match whole {
            Whole::Nodes(all) => evaluate(self, Context { node: all.nodes[place], position, size }),
            Whole::Items(all) => self.focused(&all.items[place], (position, size), evaluate),
        }
    }

    fn table(&mut self, keys: &Keys<'d>, wanted: AtomicType) -> Outcome<Rc<Table>> {
        if let Some((_, table)) = keys.tables.borrow().iter().find(|(domain, _)| *domain == wanted) {
            return Ok(table.clone());
        }
        let (mut entries, mut doubtful) = (Vec::with_capacity(keys.values.len()), keys.failing.clone());
        for (place, value) in &keys.values {
            self.charge(ENTRY + value.read_bytes() as u64 / 16)?;
            match within(value, wanted) {
                Some(value) => entries.push((compare::hash(&value, false), *place)),
                None => doubtful.push(*place),
            }
        }
        entries.sort_unstable();
        entries.dedup();
        doubtful.sort_unstable();
        doubtful.dedup();
        let (hashes, places): (Vec<u64>, Vec<u32>) = entries.into_iter().unzip();
        let table = Rc::new(Table { hashes, places: places.into(), doubtful });
        keys.tables.borrow_mut().push((wanted, table.clone()));
        Ok(table)
    }

    /// The items within a range whose keys may be equal to some values; `None` unless these are of one domain.
    fn find_equal(&mut self, keys: &Keys<'d>, values: &[Atomic<'d>], range: &Range<usize>) -> Outcome<Option<Found>> {
        let wanted = match values.first() {
            Some(value) => keys.probe(value).map(|(wanted, _)| wanted),
            None => Some(keys.typed.unwrap_or(AtomicType::String)),
        };
        let Some(wanted) = wanted else { return Ok(None) };
        let (table, mut equal) = (self.table(keys, wanted)?, SmallVec::new());
        for value in values {
            self.charge(ENTRY + value.read_bytes() as u64 / 16)?;
            let Some((_, probe)) = keys.probe(value).filter(|(domain, _)| *domain == wanted) else { return Ok(None) };
            if !value.is_nan() {
                let hash = compare::hash(&probe, false);
                let start = table.hashes.partition_point(|other| *other < hash);
                let end = start + table.hashes[start..].partition_point(|other| *other == hash);
                let found = among(&table.places[start..end], range);
                equal.push(start + found.start..start + found.end);
            }
        }
        Ok(Some(Found { doubtful: among(&table.doubtful, range), table, equal }))
    }

    /// The places of what was found, or else all of a range.
    fn places(&mut self, found: Option<Found>, range: Range<usize>) -> Outcome<Places> {
        self.charge(1)?;
        let Some(found) = found else { return Ok(Places::all(range)) };
        let (count, Found { table, equal, doubtful }) = (found.len(), found);
        if let ([one], true) = (&equal[..], doubtful.is_empty()) {
            return Ok(Places::new(Some(table.places.clone()), one.clone()));
        }
        if count > range.len() / MERGED {
            return Ok(Places::all(range));
        }
        self.charge(count as u64)?;
        let mut places = table.doubtful[doubtful].to_vec();
        equal.into_iter().for_each(|entries| places.extend_from_slice(&table.places[entries]));
        places.sort_unstable();
        places.dedup();
        Ok(Places::new(Some(places[..].into()), 0..places.len()))
    }

    /// The places of the items that may be equal to some others.
    #[inline(never)]
    pub(super) fn equal_places(
        &mut self,
        long: Long<'_, 'd>,
        others: &[Item<'d>],
        is_general: bool,
    ) -> Outcome<Places> {
        let found = match self.keys(long.whole, None, is_general, false)? {
            Some(keys) => {
                let values = self.atoms(others, is_general)?;
                self.find_equal(&keys, &values, &long.range)?
            }
            None => None,
        };
        Ok(Places { first: long.range.start, ..self.places(found, long.range)? })
    }

    /// The atomic values of `items/key` for a part of a sequence, as a part of those for all of it.
    #[inline(never)]
    pub(super) fn keys_of_part(
        &mut self,
        Long { whole, range }: Long<'_, 'd>,
        key: ExprId,
    ) -> Outcome<Option<Items<'d>>> {
        let facts = self.query.facts(key);
        if facts.kind() == Type::NodeSet || facts.has_variables() || facts.uses_position() {
            return Ok(None);
        }
        let keys = self.keys(whole, Some((key, Subject::Context, &[])), true, false)?;
        let Some(keys) = keys.filter(|keys| keys.failing.is_empty() && !keys.is_no_step) else { return Ok(None) };
        let values = || keys.values.iter().map(|(_, value)| Item::Atomic(value.clone())).collect();
        let all = keys.items.get_or_init(|| Items::Shared(Items::Own(values()).into_shared()));
        Ok(Some(all.part(keys.before(range.start)..keys.before(range.end))))
    }
}
