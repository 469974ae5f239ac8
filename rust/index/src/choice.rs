//! Chooses access predicates: by form first, then by the number of distinct constants.

use super::access::{Access, accesses};
use super::builder::SegmentBuilder;
use super::columns::{Comparand, Value};
use super::computed;
use super::joins::Joins;
use super::parallel::parts;
use super::rows::SignatureRows;
use super::segment::NO_ACCESS;
use super::zones::MIN_ZONED_ROWS;
use crate::paths::LinearPath;
use crate::pattern::{Atom, AtomTest, Circuit, Conjunction, Exclusion, Leaf, Pattern, Value as Computed};
use crate::predicates::joins::Check;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::ir::cells::{CompareOp, ConstantRef, Query};
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::hash::BuildHasher;

/// Rows of one signature looked at to compare the columns' numbers of distinct constants.
const DISTINCT_SAMPLE: usize = 4096;
/// With fewer rows the constants tell nothing about a column, and computing a value at every node of a path costs more
/// than it saves.
const MIN_SAMPLE: usize = 8;
/// Where more rows share the constant of their access predicate, on average, columns compare them faster than checks.
const MAX_CHECKED_RUN: usize = 4;
/// Half of so many rows cost more as candidates than a formula over all of them does.
const MANY_ROWS: usize = 1024;
/// One row with so many constants is worth a search of a computed text for all of them at once.
const MANY_CONSTANTS: u32 = 16;
/// Signatures that a thread takes at a time.
const PART: usize = 2048;

/// How many rows ask for a computed value at a path, by its hash.
type Demand = HashMap<u64, usize, FixedState>;

/// What leads to the rows of one signature.
#[derive(Debug, Default)]
pub(super) struct Choice {
    /// Which of the offered accesses it is, or [`NO_ACCESS`].
    pub(super) number: u16,
    /// The atoms of the access.
    pub(super) atoms: SmallVec<[Atom; 1]>,
    /// Whether they decide alone.
    pub(super) exact: bool,
    /// Whether rows are found by their constants.
    pub(super) is_looked_up: bool,
    /// Other atoms that hold whenever the expression is true.
    pub(super) guards: Vec<Atom>,
    /// How access and guards meet, if together they say all that the expression says.
    pub(super) meeting: Option<Meeting>,
    /// What decides the candidates that access and guards leave open, if not columns or the evaluator.
    pub(super) circuit: Option<Box<Circuit>>,
    /// The computed values that it could use, see [`Demand`].
    asked: Vec<u64>,
}

/// The nodes in which access and guards have to meet.
#[derive(Debug, Default)]
pub(super) struct Meeting {
    /// The paths of the branches; each comes behind the one above it.
    pub(super) anchors: Vec<LinearPath>,
    /// The joins that decide whether they do; empty if it takes more than nodes.
    pub(super) joins: Vec<u32>,
    /// The paths whose nodes joins need besides.
    pub(super) places: Vec<LinearPath>,
    /// What must not hold there.
    pub(super) exclusions: Vec<Exclusion>,
    /// The comparisons that the nodes of guards have to pass.
    pub(super) checks: Vec<Check>,
}

impl SegmentBuilder {
    /// The choices of all signatures, in their order; several threads share the work.
    pub(super) fn choices(&self, rows: &SignatureRows) -> Vec<Choice> {
        let mut demand = Demand::default();
        let mut choices: Vec<Choice> = parts(self.signatures.len(), PART, |numbers| {
            numbers.map(|number| self.choose(number, rows.rows(number), &demand)).collect()
        });
        for (number, choice) in choices.iter().enumerate() {
            choice.asked.iter().for_each(|value| *demand.entry(*value).or_default() += rows.rows(number).len());
        }
        // Small signatures choose again where many of them share a value.
        let is_shared = |number: &usize| {
            rows.rows(*number).len() < MIN_SAMPLE && choices[*number].asked.iter().any(|one| demand[one] >= MIN_SAMPLE)
        };
        let again: Vec<usize> = (0..choices.len()).filter(is_shared).collect();
        let better: Vec<Choice> = parts(again.len(), PART, |places| {
            again[places].iter().map(|number| self.choose(*number, rows.rows(*number), &demand)).collect()
        });
        again.into_iter().zip(better).for_each(|(number, choice)| choices[number] = choice);
        choices
    }

    fn choose(&self, number: usize, rows: &[u32], demand: &Demand) -> Choice {
        let signature = &self.signatures[number];
        let query = Query { cells: &self.cells, root: signature.root };
        let nothing = Choice { number: NO_ACCESS, ..Choice::default() };
        let Some(first) = rows.first() else { return nothing };
        let constants: SmallVec<[ConstantRef<'_>; 8]> =
            (0..signature.slots).map(|slot| self.constant(*first, slot)).collect();
        let pattern = Pattern::new(&query, &constants);
        let hash = |atom: &Atom| {
            let value = computed::spelled(&query, atom.value.as_ref()?, |slot| self.value(*first, slot));
            Some(FixedState::default().hash_one((&atom.path.edges, value)))
        };
        let mut asked: Vec<u64> = pattern.conjunctions.iter().flat_map(Conjunction::atoms).filter_map(hash).collect();
        asked.sort_unstable();
        asked.dedup();
        let is_useful = |atom: &Atom| {
            let is_shared = |value| demand.get(&value).is_some_and(|rows| *rows >= MIN_SAMPLE);
            !reads_slots(&query, atom, signature.differing_own_slots)
                && (rows.len() >= MIN_SAMPLE || hash(atom).is_none_or(is_shared))
        };
        let is_guard = |atom: &Atom| match &atom.value {
            None => true,
            // What is the same at all nodes is looked up at the first one only.
            Some(Computed::Of(expr)) => !query.facts(*expr).is_closed() && is_useful(atom),
            Some(Computed::First(_)) => is_useful(atom),
            Some(_) => false,
        };
        let is_operand = |atom: &Atom| match atom.value {
            Some(Computed::Of(expr)) if signature.slots >= MANY_CONSTANTS && is_search(atom) => {
                !query.facts(expr).is_closed() && !reads_slots(&query, atom, signature.differing_own_slots)
            }
            _ => is_guard(atom),
        };
        let circuit =
            |meeting: Option<&Meeting>| circuit(&pattern, meeting, || Circuit::new(&query, &constants, &is_operand));
        let mut offered = accesses(&pattern);
        let useful = offered.iter().enumerate().filter(|(_, access)| access.atoms.iter().all(|atom| is_useful(atom)));
        let best = useful.min_by_key(|(_, access)| {
            let (kind, inexact, names) = access.rank();
            // An equality with few constants selects less than a substring with many.
            (kind.max(1), inexact, Reverse(self.selectivity(access, rows)), kind, access.follows, names)
        });
        let Some((best, _)) = best else { return Choice { asked, circuit: circuit(None), ..nothing } };
        // Few rows are verified where many would be looked up, and one constant for all rows selects none of them.
        let is_looked_up = offered.iter().any(|access| {
            let is_selective = self.distinct_constants(access, rows).any(|count| count != 1);
            let is_alone = access.atoms.iter().any(|atom| has_own_constants(&query, atom) && !is_useful(atom));
            access.atoms.iter().all(|atom| atom.test.is_looked_up()) && is_selective && !is_alone
        });
        let Access { atoms, exact, .. } = offered.swap_remove(best);
        let mut choice = Choice { number: best as u16, exact, is_looked_up, asked, ..Choice::default() };
        match (&atoms[..], &pattern.conjunctions[..]) {
            _ if exact => {}
            _ if is_left_to_zones(&pattern, &atoms, rows.len()) => {
                let path = Some(&atoms[0].path).filter(|path| atoms.len() == 1 && !path.edges.is_empty());
                choice.atoms.extend(path.map(|path| Atom { path: path.clone(), value: None, test: AtomTest::Exists }));
                choice.guards = guards(pattern.shared(), &atoms, is_guard);
                return choice;
            }
            ([access], [conjunction])
                if is_located(conjunction, access, is_guard, || self.has_short_runs(access, rows)) =>
            {
                let (guards, meeting) = meeting(conjunction, access);
                (choice.guards, choice.meeting) = (guards, Some(meeting));
            }
            _ => choice.guards = guards(pattern.shared(), &atoms, is_guard),
        }
        if !exact {
            choice.circuit = circuit(choice.meeting.as_ref());
        }
        let alternatives = |atom: &Atom| atom.test.alternatives().map(|test| Atom { test, ..atom.clone() }).collect();
        choice.atoms = atoms.into_iter().flat_map(|atom| -> SmallVec<[Atom; 1]> { alternatives(atom) }).collect();
        choice
    }

    pub(super) fn value(&self, row: u32, slot: u32) -> Value {
        self.values[(self.rows[row as usize].values + slot) as usize]
    }

    fn constant(&self, row: u32, slot: u32) -> ConstantRef<'_> {
        self.constant_of(self.value(row, slot))
    }

    pub(super) fn constant_of(&self, value: Value) -> ConstantRef<'_> {
        match value.as_string() {
            Some(string) => ConstantRef::String(self.strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        }
    }

    /// Whether an equality or substring leads to few rows for each constant.
    fn has_short_runs(&self, access: &Atom, rows: &[u32]) -> bool {
        let sample = rows.len().min(DISTINCT_SAMPLE);
        let repeats = if sample < MIN_SAMPLE { 0 } else { sample - self.distinct(access, rows) };
        // Of the sample's pairs of rows, at least `repeats` have the same constant.
        let others_of_a_row = 2 * repeats * rows.len() / (sample * sample);
        let is_probe = access.test.is_posting() && access.test.is_looked_up();
        is_probe && 2 * repeats <= sample && others_of_a_row < MAX_CHECKED_RUN
    }

    /// Greater for an access that leads to fewer rows: one with few atoms, whose constants seem to be drawn from many; 0 if
    /// that is not known.
    fn selectivity(&self, access: &Access, rows: &[u32]) -> u64 {
        let sample = rows.len().min(DISTINCT_SAMPLE);
        // The rarer repeats are in a sample, the more constants it has missed.
        let share = |distinct: usize| (sample - distinct + 1) as f64 / (distinct * sample) as f64;
        (sample as f64 / self.distinct_constants(access, rows).map(share).sum::<f64>()) as u64
    }

    /// The [distinct constants](Self::distinct) of each atom.
    fn distinct_constants(&self, access: &Access, rows: &[u32]) -> impl Iterator<Item = usize> {
        access.atoms.iter().map(move |atom| self.distinct(atom, rows))
    }

    /// Distinct constants of an equality or substring among some of the rows; 0 for anything else.
    fn distinct(&self, atom: &Atom, rows: &[u32]) -> usize {
        match atom.test {
            _ if rows.len() < MIN_SAMPLE => 0,
            AtomTest::StringEqual(slot)
            | AtomTest::NumberEqual(slot)
            | AtomTest::Contains(slot)
            | AtomTest::StartsWith(slot)
            | AtomTest::OneOf(slot, ..) => {
                let sample = rows.iter().take(DISTINCT_SAMPLE);
                sample.map(|row| self.value(*row, slot)).collect::<HashSet<Value, FixedState>>().len()
            }
            _ => 0,
        }
    }
}

/// Whether an atom searches a computed text, such as the words of a node, which verifying would compute again.
fn is_search(atom: &Atom) -> bool {
    matches!((&atom.value, atom.test), (Some(Computed::Of(_)), AtomTest::Contains(_)))
}

/// The circuit of a pattern that no access decides, if it is worth its operands: the candidates would otherwise be
/// evaluated on records in which nothing was found, or several alternatives would search a text again.
fn circuit(pattern: &Pattern, meeting: Option<&Meeting>, wire: impl FnOnce() -> Circuit) -> Option<Box<Circuit>> {
    let is_left_open = match meeting {
        Some(meeting) => meeting.exclusions.iter().any(|exclusion| !exclusion.place.is_unique()),
        None => pattern.has_alternatives || pattern.first().atoms().any(is_search),
    };
    let searches = |part: &Circuit| matches!(part, Circuit::Leaf(atom, _) if is_search(atom));
    // An excluded word rules out no row. If each is then evaluated, columns are faster.
    let saves_searches =
        |circuit: &Circuit| if circuit.evaluates() { circuit.has_positive(&searches) } else { circuit.has(&searches) };
    let is_of_use = |circuit: &Circuit| circuit.skips_nodes() || pattern.has_alternatives && saves_searches(circuit);
    is_left_open.then(wire).filter(is_of_use).map(Box::new)
}

/// Whether an atom tests a computed value with constants in it, which other rows need not share.
fn has_own_constants(query: &Query<'_>, atom: &Atom) -> bool {
    matches!(atom.value, Some(Computed::Of(expr)) if query.facts(expr).has_constants())
}

/// Whether an atom tests a computed value that reads one of some slots, given as bits.
fn reads_slots(query: &Query<'_>, atom: &Atom, slots: u64) -> bool {
    let is_read = |slot: u32| slots.checked_shr(slot).is_some_and(|bits| bits & 1 == 1);
    let cells = atom.value.as_ref().filter(|_| slots != 0).map(|value| value.cells(query));
    cells.is_some_and(|cells| cells.iter().filter_map(|cell| cell.slot()).any(is_read))
}

/// Whether rows are better found by the zones of their columns, as one run, than by an access that does not decide them.
/// An order comparison leaves half of the rows, each in a run of its own.
fn is_left_to_zones(pattern: &Pattern, access: &[&Atom], rows: usize) -> bool {
    let is_range = |atom: &Atom| matches!(atom.test, AtomTest::Range(..));
    match (access, &pattern.conjunctions[..]) {
        ([atom], [conjunction]) if rows >= MIN_ZONED_ROWS && is_box(conjunction, atom) => true,
        ([atom], _) => rows >= MANY_ROWS && is_range(atom),
        _ => rows >= MANY_ROWS && access.iter().any(|atom| is_range(atom) || !atom.test.is_looked_up()),
    }
}

/// Whether the best access is one of several order comparisons at one branch, as for a period or an area.
fn is_box(conjunction: &Conjunction, access: &Atom) -> bool {
    let ranges = || conjunction.leaves.iter().filter(|leaf| matches!(leaf.atom.test, AtomTest::Range(..)));
    let own = ranges().find(|leaf| leaf.atom == *access && !access.path.edges.is_empty());
    own.is_some_and(|own| ranges().filter(|leaf| leaf.branch == own.branch).count() > 1)
}

/// The check that compares the nodes of an atom's path, as the operand of this number; `None` if a posting says where the
/// atom holds, or if no check does.
fn check(atom: &Atom, operand: usize) -> Option<Check> {
    match atom.test {
        _ if atom.value.is_some() => None,
        AtomTest::Unequal(slot) => Check::new(operand, CompareOp::NotEqual, slot),
        AtomTest::Range(op, slot) => Check::new(operand, op, slot),
        _ => None,
    }
}

/// Whether access, guards and checks say all that a conjunction says, if their nodes meet and nothing is excluded.
fn is_located(
    conjunction: &Conjunction,
    access: &Atom,
    is_guard: impl Fn(&Atom) -> bool,
    allows_checks: impl Fn() -> bool,
) -> bool {
    let is_known = |leaf: &Leaf| match leaf.atom.test {
        _ if leaf.follows && leaf.atom != *access => true,
        // Of an order comparison only the best value is known.
        AtomTest::Range(..) if leaf.atom == *access => is_guard(access),
        _ if check(&leaf.atom, conjunction.leaves.len()).is_some() => allows_checks(),
        test => test.is_posting() && is_guard(&leaf.atom),
    };
    (conjunction.is_exact || !conjunction.exclusions.is_empty())
        && conjunction.leaves.iter().all(is_known)
        && conjunction.exclusions.iter().all(|exclusion| is_guard(&exclusion.atom))
}

/// What fails most often comes first: it is asked without looking at a list.
fn sort(guards: &mut [Atom]) {
    guards.sort_by_key(|atom| {
        (atom.test == AtomTest::Exists || !atom.test.is_posting(), Reverse(atom.path.named_count()))
    });
}

/// The leaves of a conjunction besides the access, and how they meet.
fn meeting(conjunction: &Conjunction, access: &Atom) -> (Vec<Atom>, Meeting) {
    let mut guards: Vec<Atom> = Vec::new();
    for leaf in conjunction.leaves.iter().filter(|leaf| !leaf.follows) {
        if leaf.atom != *access && !guards.contains(&leaf.atom) {
            guards.push(leaf.atom.clone());
        }
    }
    sort(&mut guards);
    let anchors = conjunction.branches[1..].iter().map(|branch| branch.path.clone()).collect();
    let mut meeting = Meeting { anchors, exclusions: conjunction.exclusions.clone(), ..Meeting::default() };
    // Of an order comparison as the access predicate the nodes are not known.
    let is_joined = !meeting.anchors.iter().all(LinearPath::is_unique) && !matches!(access.test, AtomTest::Range(..));
    if let Some(joins) = is_joined.then(|| Joins::new(conjunction, access, &guards)).flatten() {
        (meeting.joins, meeting.places) = (joins.words, joins.places);
    }
    for (at, guard) in guards.iter_mut().enumerate() {
        if let Some(check) = check(guard, at + 1) {
            meeting.checks.push(check);
            guard.test = AtomTest::Exists;
        }
    }
    (guards, meeting)
}

/// Of some leaves those that say something new and cost one bit to test: equalities and string functions first, then paths
/// that have to exist.
fn guards<'l>(leaves: impl Iterator<Item = &'l Leaf>, chosen: &[&Atom], is_guard: impl Fn(&Atom) -> bool) -> Vec<Atom> {
    let is_computed = chosen.iter().any(|atom| atom.value.is_some());
    let leaves = leaves.filter(|leaf| !(leaf.follows && (is_computed || leaf.atom.value.is_some())));
    let mut asked: Vec<Atom> = leaves.map(|leaf| &leaf.atom).filter(|atom| is_guard(atom)).cloned().collect();
    for atom in asked.iter_mut().filter(|atom| matches!(atom.test, AtomTest::Unequal(_) | AtomTest::OneOf(..))) {
        atom.test = AtomTest::Exists;
    }
    sort(&mut asked);
    let mut guards: Vec<Atom> = Vec::new();
    for atom in asked {
        let implied = |known: &Atom| known.path.edges.starts_with(&atom.path.edges);
        let useful = match atom.test {
            AtomTest::Range(..) => false,
            AtomTest::Exists if atom.value.is_some() => false,
            AtomTest::Exists => !chosen.iter().all(|known| implied(known)) && !guards.iter().any(implied),
            _ => !chosen.contains(&&atom) && !guards.contains(&atom),
        };
        if useful {
            guards.push(atom);
        }
    }
    guards
}
