//! The planner of the index: chooses the access predicate, guards, structural join and circuit of each signature.
//!
//! Access predicates are ranked first by their kind of test, as in Tian et al. (section 3.2), but with substring tests
//! in front beside the equalities. Ties are broken by exactness, and then by the estimated share of documents that
//! pass (`selectivity.rs`). The remaining atoms become guards. A plan affects only speed: whatever it leaves undecided is
//! evaluated later.

use super::builder::SegmentBuilder;
use super::groups::GroupPlan;
use super::live_rows::SignatureRows;
use super::selectivity::{LookUps, Selectivities};
use super::structural_joins::JoinProgram;
use crate::parallel::map_chunks;
use crate::paths::LinearPath;
use crate::pattern::access::{AccessPredicate, access_predicates};
use crate::pattern::{Atom, AtomTest, Circuit, ComputedValue, Conjunction, Exclusion, Leaf, Pattern};
use crate::segment::NO_ACCESS;
use crate::segment::computed;
use crate::segment::constants::{EncodedConstant, StoredConstant};
use crate::segment::predicates::joins::Check;
use crate::segment::zones::MIN_ZONED_ROWS;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::ir::cells::{CompareOp, ConstantRef, Query};
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::hash::BuildHasher;

/// The number of rows sampled to estimate a column's distinct constants.
const DISTINCT_SAMPLE: usize = 4096;
/// Fewer rows say nothing about the distribution of a column. Nor do they repay computing a value at every node of a
/// path.
const MIN_SAMPLE: usize = 8;
/// If this many rows share an access constant on average, columnar evaluation is faster than checks.
const MAX_CHECKED_RUN: usize = 4;
/// From this size on, treating half of the rows as single candidates costs more than a columnar scan of all rows.
const MANY_ROWS: usize = 1024;
/// If this many sampled rows share an access constant on average, columnar evaluation is faster than exclusions.
const MIN_LONG_RUN: usize = 256;
/// If the alternatives of an access predicate select one in this many rows, scanning all rows is about as fast.
/// It is much faster if a document has several values.
const SCANNED_DIVISOR: f64 = 64.0;
/// The rows and the alternatives that are sampled to estimate that share.
const SHARE_SAMPLE: (usize, usize) = (512, 16);
/// With this many constants, even a single row repays searching a computed text for all of them at once.
const MANY_CONSTANTS: u32 = 16;
const SIGNATURES_PER_TASK: usize = 2048;

/// The number of rows that could use each computed value, keyed by a hash of its path and expression.
type ComputedDemand = HashMap<u64, usize, FixedState>;

/// How the matcher finds and tests the rows of one signature.
///
/// Atoms refer to constants by slot, so one plan serves all rows. Plans exist only during `freeze`, which turns them
/// into postings.
#[derive(Debug, Default)]
pub(super) struct AccessPlan {
    /// The position of the chosen predicate in [`access_predicates`], or [`NO_ACCESS`].
    pub(super) number: u16,
    /// The atoms under which each row is posted.
    pub(super) atoms: SmallVec<Atom, 1>,
    /// Whether the access predicate is equivalent to the filter.
    pub(super) exact: bool,
    /// See [`Signature::is_looked_up`](crate::Signature::is_looked_up).
    pub(super) is_looked_up: bool,
    pub(super) guards: Vec<Atom>,
    /// Present if the access predicate, the guards and this join together express the whole filter.
    pub(super) join: Option<StructuralJoin>,
    /// If present, the circuit is tried on undecided candidates before columnar evaluation and verification.
    pub(super) circuit: Option<Box<Circuit>>,
    /// The keys in [`ComputedDemand`] of the computed values that the signature could use.
    computed_hashes: Vec<u64>,
}

/// The elements below which the access predicate and the guards must all hold.
#[derive(Debug, Default)]
pub(super) struct StructuralJoin {
    /// The paths of the branches, ancestors first.
    pub(super) branch_points: Vec<LinearPath>,
    /// The encoded [`JoinProgram`]. Empty if no branch can repeat, or if the nodes of the hits cannot decide the join.
    pub(super) program: Vec<u32>,
    /// Paths whose nodes the program needs, besides those of the access predicate and the guards.
    pub(super) extra_operands: Vec<LinearPath>,
    pub(super) exclusions: Vec<Exclusion>,
    pub(super) checks: Vec<Check>,
}

impl SegmentBuilder {
    /// Plans all signatures in parallel, and returns the plans in signature order. The plan of a grouped or split
    /// signature is empty.
    pub(super) fn access_plans(
        &self,
        rows: &SignatureRows,
        groups: &GroupPlan,
        selectivities: &Selectivities,
    ) -> Vec<AccessPlan> {
        let mut demand = ComputedDemand::default();
        let mut plans: Vec<AccessPlan> = map_chunks(self.signatures.len(), SIGNATURES_PER_TASK, |numbers| {
            let posted_rows =
                |number: usize| if groups.of(number).is_some() { &[] } else { self.indexed_rows(rows, number) };
            numbers.map(|number| self.choose(number, posted_rows(number), &demand, selectivities)).collect()
        });
        for (number, plan) in plans.iter().enumerate() {
            plan.computed_hashes.iter().for_each(|value| *demand.entry(*value).or_default() += rows.rows(number).len());
        }
        // A small signature cannot justify a computed value alone. Plan it again if enough other rows use the same
        // value.
        let is_shared = |number: &usize| {
            rows.rows(*number).len() < MIN_SAMPLE
                && plans[*number].computed_hashes.iter().any(|hash| demand[hash] >= MIN_SAMPLE)
        };
        let replanned: Vec<usize> = (0..plans.len()).filter(is_shared).collect();
        let better: Vec<AccessPlan> = map_chunks(replanned.len(), SIGNATURES_PER_TASK, |positions| {
            replanned[positions]
                .iter()
                .map(|number| self.choose(*number, rows.rows(*number), &demand, selectivities))
                .collect()
        });
        replanned.into_iter().zip(better).for_each(|(number, plan)| plans[number] = plan);
        plans
    }

    /// Plans one signature. The first row stands for all `rows`, since they have the same pattern.
    fn choose(
        &self,
        number: usize,
        rows: &[u32],
        demand: &ComputedDemand,
        selectivities: &Selectivities,
    ) -> AccessPlan {
        let signature = &self.signatures[number];
        let query = Query { cells: &self.cells, root: signature.root };
        let unindexed = AccessPlan { number: NO_ACCESS, ..AccessPlan::default() };
        let Some(first) = rows.first() else { return unindexed };
        let constants: SmallVec<ConstantRef<'_>, 8> =
            (0..signature.slots).map(|slot| self.constant(*first, slot)).collect();
        let pattern = Pattern::new(&query, &constants);
        let hash = |atom: &Atom| {
            let value = computed::standalone_expression(&query, atom.value.as_ref()?, |slot| self.value(*first, slot));
            Some(FixedState::default().hash_one((&atom.path.edges, value)))
        };
        let mut computed_hashes: Vec<u64> =
            pattern.conjunctions.iter().flat_map(Conjunction::atoms).filter_map(hash).collect();
        computed_hashes.sort_unstable();
        computed_hashes.dedup();
        let is_useful = |atom: &Atom| {
            let is_shared = |value| demand.get(&value).is_some_and(|rows| *rows >= MIN_SAMPLE);
            !reads_slots(&query, atom, signature.differing_computed_slots)
                && (rows.len() >= MIN_SAMPLE || hash(atom).is_none_or(is_shared))
        };
        let is_guard = |atom: &Atom| match &atom.value {
            None => true,
            // A value that ignores its context node is looked up at the first node only, so it cannot guard the others.
            Some(ComputedValue::Of(expr)) => !query.facts(*expr).is_closed() && is_useful(atom),
            Some(ComputedValue::First(_)) => is_useful(atom),
            Some(_) => false,
        };
        let is_operand = |atom: &Atom| match atom.value {
            Some(ComputedValue::Of(expr)) if signature.slots >= MANY_CONSTANTS && is_search(atom) => {
                !query.facts(expr).is_closed() && !reads_slots(&query, atom, signature.differing_computed_slots)
            }
            _ => is_guard(atom),
        };
        let circuit = |join: Option<&StructuralJoin>| {
            worthwhile_circuit(&pattern, join, pattern.has_alternatives || signature.is_alternative, || {
                Circuit::new(&query, &constants, &is_operand)
            })
        };
        let mut offered = access_predicates(&pattern);
        let useful = offered.iter().enumerate().filter(|(_, access)| access.atoms.iter().all(|atom| is_useful(atom)));
        let look_ups = LookUps::of(&query, signature.slots);
        let share = |atom: &&Atom| match atom.rank().0 {
            0 | 1 => atom.test.slots().map(|slot| selectivities.share(self, look_ups.at(slot), rows, slot)).sum(),
            _ => 1.0,
        };
        let best = useful.min_by_key(|(_, access)| {
            let (kind, inexact, names) = access.rank();
            // Equalities and substrings rank alike: a substring with many constants is more selective than an equality
            // with few.
            let share: f64 = if offered.len() > 1 { access.atoms.iter().map(share).sum() } else { 1.0 };
            // Positive numbers are ordered like their bits.
            (kind.max(1), inexact, share.to_bits(), kind, access.has_implied_leaves, names)
        });
        let Some((best, _)) = best else { return AccessPlan { computed_hashes, circuit: circuit(None), ..unindexed } };
        // Consider every offer, since a small signature may skip a look-up that it would use with more rows. A constant
        // that all rows share does not tell them apart.
        let is_looked_up = offered.iter().any(|access| {
            let is_selective = self.distinct_constants(access, rows).any(|count| count != 1);
            let is_unshared = access.atoms.iter().any(|atom| has_computed_constants(&query, atom) && !is_useful(atom));
            access.atoms.iter().all(|atom| atom.test.is_looked_up()) && is_selective && !is_unshared
        });
        let AccessPredicate { atoms, exact, .. } = offered.swap_remove(best);
        let mut plan =
            AccessPlan { number: best as u16, exact, is_looked_up, computed_hashes, ..AccessPlan::default() };
        let is_zoned = !exact && prefers_zones(&pattern, &atoms, rows.len());
        match (&atoms[..], &pattern.conjunctions[..]) {
            _ if exact => {}
            _ if is_zoned || self.selects_many_scattered_rows(&atoms, rows) => {
                plan.circuit = if is_zoned { None } else { circuit(None) };
                let path = Some(&atoms[0].path).filter(|path| atoms.len() == 1 && !path.edges.is_empty());
                plan.atoms.extend(path.map(|path| Atom { path: path.clone(), value: None, test: AtomTest::Exists }));
                plan.guards = select_guards(pattern.shared(), &atoms, is_guard);
                return plan;
            }
            ([access], [conjunction])
                if can_join_decide(conjunction, access, is_guard, || self.has_short_runs(access, rows))
                    && !self.exclusions_split_long_runs(conjunction, access, rows) =>
            {
                let (guards, join) = plan_join(conjunction, access);
                (plan.guards, plan.join) = (guards, Some(join));
            }
            _ => plan.guards = select_guards(pattern.shared(), &atoms, is_guard),
        }
        if !exact {
            plan.circuit = circuit(plan.join.as_ref());
        }
        let alternatives = |atom: &Atom| atom.test.alternatives().map(|test| Atom { test, ..atom.clone() }).collect();
        plan.atoms = atoms.into_iter().flat_map(|atom| -> SmallVec<Atom, 1> { alternatives(atom) }).collect();
        plan
    }

    pub(super) fn value(&self, row: u32, slot: u32) -> StoredConstant {
        self.values[(self.rows[row as usize].values + slot) as usize]
    }

    fn constant(&self, row: u32, slot: u32) -> ConstantRef<'_> {
        self.constant_of(self.value(row, slot))
    }

    pub(super) fn constant_of(&self, value: StoredConstant) -> ConstantRef<'_> {
        match value.as_string() {
            Some(string) => ConstantRef::String(self.strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        }
    }

    /// Whether `access` is an equality or substring test in which few rows share each constant.
    fn has_short_runs(&self, access: &Atom, rows: &[u32]) -> bool {
        let sample = rows.len().min(DISTINCT_SAMPLE);
        let repeats = if sample < MIN_SAMPLE { 0 } else { sample - self.distinct(access, rows) };
        // Among all pairs of sampled rows, at least `repeats` pairs have the same constant.
        let rows_with_same_constant = 2 * repeats * rows.len() / (sample * sample);
        let is_probe = access.test.is_posting() && access.test.is_looked_up();
        is_probe && 2 * repeats <= sample && rows_with_same_constant < MAX_CHECKED_RUN
    }

    /// Whether one value for each alternative of `access` selects a large share of many rows. The rows are sorted by
    /// the first alternative only, so each would be a separate candidate. That is still cheaper than a scan which searches
    /// a text again.
    fn selects_many_scattered_rows(&self, access: &[&Atom], rows: &[u32]) -> bool {
        let alternatives = || {
            access.iter().flat_map(|atom| atom.test.alternatives().map(move |test| Atom { test, ..(*atom).clone() }))
        };
        // The rows of a merged segment are sorted, so the sample has to be spread.
        let sample = || rows.iter().copied().step_by(rows.len() / SHARE_SAMPLE.0).collect::<Vec<u32>>();
        let share = |atom: Atom| {
            let sample = sample();
            share_of_constant(self.distinct(&atom, &sample), sample.len())
        };
        rows.len() >= MANY_ROWS
            && !access.iter().any(|atom| is_search(atom))
            && alternatives().nth(1).is_some()
            && alternatives().take(SHARE_SAMPLE.1).map(share).sum::<f64>() * SCANNED_DIVISOR >= 1.0
    }

    /// Whether one hit of `access` selects many rows that exclude many different constants. Each would be a separate
    /// run, with a guard list to read for every document.
    fn exclusions_split_long_runs(&self, conjunction: &Conjunction, access: &Atom, rows: &[u32]) -> bool {
        let excluded = conjunction.exclusions.iter().map(|exclusion| self.distinct(&exclusion.atom, rows).max(1));
        !matches!(access.test, AtomTest::Range(..))
            && excluded.fold(1, usize::saturating_mul) >= MIN_LONG_RUN
            && self.distinct(access, rows).max(1) * MIN_LONG_RUN <= rows.len().min(DISTINCT_SAMPLE)
    }

    fn distinct_constants(&self, access: &AccessPredicate, rows: &[u32]) -> impl Iterator<Item = usize> {
        access.atoms.iter().map(move |atom| self.distinct(atom, rows))
    }

    /// Counts the distinct constants of an equality or substring test in a sample of the rows. Returns 0 for other
    /// tests, and for too few rows.
    fn distinct(&self, atom: &Atom, rows: &[u32]) -> usize {
        match atom.test {
            _ if rows.len() < MIN_SAMPLE => 0,
            AtomTest::StringEqual(slot)
            | AtomTest::NumberEqual(slot)
            | AtomTest::Contains(slot)
            | AtomTest::StartsWith(slot)
            | AtomTest::OneOf(slot, ..) => {
                let sample = rows.iter().take(DISTINCT_SAMPLE);
                sample.map(|row| self.value(*row, slot)).collect::<HashSet<StoredConstant, FixedState>>().len()
            }
            _ => 0,
        }
    }
}

/// Estimates the share of the rows that have a given constant, from the number of distinct constants in a sample. The
/// rarer repeats are in the sample, the more constants it has missed.
fn share_of_constant(distinct: usize, sample: usize) -> f64 {
    (sample - distinct + 1) as f64 / (distinct * sample) as f64
}

/// Whether an atom searches a computed text, such as the words of a node, which verification would compute again.
fn is_search(atom: &Atom) -> bool {
    matches!((&atom.value, atom.test), (Some(ComputedValue::Of(_)), AtomTest::Contains(_)))
}

/// Builds the circuit of a filter that its access predicate does not decide, if the circuit repays storing operands for
/// each row. It does if it skips elements without any hit, or saves several alternatives from searching a text again.
fn worthwhile_circuit(
    pattern: &Pattern,
    join: Option<&StructuralJoin>,
    has_alternatives: bool,
    build_circuit: impl FnOnce() -> Circuit,
) -> Option<Box<Circuit>> {
    let is_left_open = match join {
        Some(join) => join.exclusions.iter().any(|exclusion| !exclusion.context.is_unique()),
        None => has_alternatives || pattern.first().atoms().any(is_search),
    };
    let searches = |part: &Circuit| matches!(part, Circuit::Leaf(atom, _) if is_search(atom));
    // An excluded word rules out no row. If every row must then be evaluated anyway, columnar evaluation is faster.
    let saves_searches =
        |circuit: &Circuit| if circuit.evaluates() { circuit.has_positive(&searches) } else { circuit.has(&searches) };
    let is_worthwhile =
        |circuit: &Circuit| circuit.skips_nodes() || pattern.has_alternatives && saves_searches(circuit);
    is_left_open.then(build_circuit).filter(is_worthwhile).map(Box::new)
}

/// Whether an atom tests a computed value that contains constants, which other rows may not share.
fn has_computed_constants(query: &Query<'_>, atom: &Atom) -> bool {
    matches!(atom.value, Some(ComputedValue::Of(expr)) if query.facts(expr).has_constants())
}

/// Whether an atom tests a computed value that reads a slot of the bit set `slots`.
fn reads_slots(query: &Query<'_>, atom: &Atom, slots: u64) -> bool {
    let is_read = |slot: u32| slots.checked_shr(slot).is_some_and(|bits| bits & 1 == 1);
    let cells = atom.value.as_ref().filter(|_| slots != 0).map(|value| value.cells(query));
    cells.is_some_and(|cells| cells.iter().filter_map(|cell| cell.slot()).any(is_read))
}

/// Whether the rows should form one run that is searched by its zones, instead of being posted under an inexact access
/// predicate. An order comparison would select half of the rows, each as a separate run.
fn prefers_zones(pattern: &Pattern, access: &[&Atom], rows: usize) -> bool {
    let is_range = |atom: &Atom| matches!(atom.test, AtomTest::Range(..));
    match (access, &pattern.conjunctions[..]) {
        ([atom], [conjunction]) if rows >= MIN_ZONED_ROWS && is_box(conjunction, atom) => true,
        ([atom], _) => rows >= MANY_ROWS && is_range(atom),
        _ => rows >= MANY_ROWS && access.iter().any(|atom| is_range(atom) || !atom.test.is_looked_up()),
    }
}

/// Whether `access` is one of several order comparisons at the same branch, as in a time period or a bounding box.
fn is_box(conjunction: &Conjunction, access: &Atom) -> bool {
    let ranges = || conjunction.leaves.iter().filter(|leaf| matches!(leaf.atom.test, AtomTest::Range(..)));
    let access_leaf = ranges().find(|leaf| leaf.atom == *access && !access.path.edges.is_empty());
    access_leaf.is_some_and(|access_leaf| ranges().filter(|leaf| leaf.branch == access_leaf.branch).count() > 1)
}

/// Turns a `!=` or order comparison of a node's value into a check on the join operand `operand`. Returns `None` for
/// all other atoms.
fn check(atom: &Atom, operand: usize) -> Option<Check> {
    match atom.test {
        _ if atom.value.is_some() => None,
        AtomTest::Unequal(slot) => Check::new(operand, CompareOp::NotEqual, slot),
        AtomTest::Range(op, slot) => Check::new(operand, op, slot),
        _ => None,
    }
}

/// Whether every leaf and exclusion can be the access predicate, a guard or a check, and nothing else is needed to
/// decide the conjunction.
fn can_join_decide(
    conjunction: &Conjunction,
    access: &Atom,
    is_guard: impl Fn(&Atom) -> bool,
    allows_checks: impl Fn() -> bool,
) -> bool {
    let is_known = |leaf: &Leaf| match leaf.atom.test {
        _ if leaf.is_implied && leaf.atom != *access => true,
        // The walk keeps only the extreme value for an order comparison.
        AtomTest::Range(..) if leaf.atom == *access => is_guard(access),
        _ if check(&leaf.atom, conjunction.leaves.len()).is_some() => allows_checks(),
        test => test.is_posting() && is_guard(&leaf.atom),
    };
    (conjunction.is_exact || !conjunction.exclusions.is_empty())
        && conjunction.leaves.iter().all(is_known)
        && conjunction.exclusions.iter().all(|exclusion| is_guard(&exclusion.atom))
}

/// Puts the guards that fail most often first, since the first guards are tested without reading a guard list.
fn sort_guards(guards: &mut [Atom]) {
    guards.sort_by_key(|atom| {
        (atom.test == AtomTest::Exists || !atom.test.is_posting(), Reverse(atom.path.named_count()))
    });
}

/// Turns the leaves other than `access` into guards and checks, and compiles the join that connects them.
fn plan_join(conjunction: &Conjunction, access: &Atom) -> (Vec<Atom>, StructuralJoin) {
    let mut guards: Vec<Atom> = Vec::new();
    for leaf in conjunction.leaves.iter().filter(|leaf| !leaf.is_implied) {
        if leaf.atom != *access && !guards.contains(&leaf.atom) {
            guards.push(leaf.atom.clone());
        }
    }
    sort_guards(&mut guards);
    let branch_points = conjunction.branches[1..].iter().map(|branch| branch.path.clone()).collect();
    let mut join =
        StructuralJoin { branch_points, exclusions: conjunction.exclusions.clone(), ..StructuralJoin::default() };
    // The walk does not record which nodes satisfy an order comparison, so such an access predicate cannot be joined.
    let is_joined =
        !join.branch_points.iter().all(LinearPath::is_unique) && !matches!(access.test, AtomTest::Range(..));
    if let Some(program) = is_joined.then(|| JoinProgram::new(conjunction, access, &guards)).flatten() {
        (join.program, join.extra_operands) = (program.words, program.extra_operands);
    }
    for (at, guard) in guards.iter_mut().enumerate() {
        if let Some(check) = check(guard, at + 1) {
            join.checks.push(check);
            guard.test = AtomTest::Exists;
        }
    }
    (guards, join)
}

/// Selects guards for a plan without a structural join: the leaves that one bit can test, and that neither the `chosen`
/// access atoms nor earlier guards imply. Equalities and substring tests come before existence tests.
fn select_guards<'l>(
    leaves: impl Iterator<Item = &'l Leaf>,
    chosen: &[&Atom],
    is_guard: impl Fn(&Atom) -> bool,
) -> Vec<Atom> {
    let is_computed = chosen.iter().any(|atom| atom.value.is_some());
    let leaves = leaves.filter(|leaf| !(leaf.is_implied && (is_computed || leaf.atom.value.is_some())));
    let mut usable: Vec<Atom> = leaves.map(|leaf| &leaf.atom).filter(|atom| is_guard(atom)).cloned().collect();
    for atom in usable.iter_mut().filter(|atom| matches!(atom.test, AtomTest::Unequal(_) | AtomTest::OneOf(..))) {
        atom.test = AtomTest::Exists;
    }
    sort_guards(&mut usable);
    let mut guards: Vec<Atom> = Vec::new();
    for atom in usable {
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
