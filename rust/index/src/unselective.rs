//! The [unselective groups](UnselectiveGroups) of filters.
//!
//! Filters are in one group if they have one form, if their candidates are evaluated row by row, and if they agree in
//! the constants by which they are looked up. Filters whose forms are too rare for columns are also in a group with all
//! other such filters that ask for the same paths and constants. Where postings decide such filters, unless a
//! document has what they exclude, they also have to share an exclusion. Forms are hashes that are the same in every
//! segment.

use super::segment::{Segment, Signature};
use super::table::MIN_TABLE_ROWS;
use crate::pattern::{Atom, AtomTest, Exclusion, Value};
use crate::population::{Member, UnselectiveGroups};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::ir::cells::{CompareOp, ConstantRef, Query};
use sardonyx_query::ir::symbols::SymbolTable as _;
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

/// Stands for all rare forms together.
pub const RARE_FORMS: u64 = 0;
/// A signature with fewer rows has a rare form.
const MIN_COMMON_ROWS: usize = 2 * MIN_TABLE_ROWS;
/// A further list that would put a row in more groups counts as one constant, made of so many members at most.
const MAX_COMBINATIONS: usize = 32;

/// When the candidates of a signature have to be evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evaluated {
    /// Postings and their joins decide.
    Never,
    /// Postings decide, unless a document has an excluded path below an element that it repeats.
    IfExcluded,
    /// Postings only lead to the candidates.
    Always,
}

/// The forms of those signatures of a segment whose candidates have to be evaluated.
#[derive(Debug, Default)]
pub(super) struct Forms {
    /// By signature; none where postings and their joins decide.
    of_signature: Vec<Option<(u64, Evaluated)>>,
    /// Forms, each with a signature that has it; ascending.
    in_order: Vec<(u64, u32)>,
    /// The groups of the forms that somebody has asked for.
    groups: Mutex<HashMap<u64, Arc<UnselectiveGroups>, FixedState>>,
}

impl Forms {
    fn new(segment: &Segment) -> Forms {
        let (view, predicates, hasher) = (segment.view(), segment.predicates(), FixedState::default());
        let mut evaluated = vec![Evaluated::Never; view.signature_count() as usize];
        for run in [predicates.runs, predicates.range_runs, predicates.always_runs].into_iter().flatten() {
            let of_run = match run.is_conjunctive() {
                _ if run.is_decided() => continue,
                true if predicates.list(predicates.guard(run).list).exclusions.is_empty() => continue,
                true => Evaluated::IfExcluded,
                false => Evaluated::Always,
            };
            evaluated[run.signature as usize] = of_run.max(evaluated[run.signature as usize]);
        }
        let (mut forms, mut of_cell) = (Forms::default(), Vec::<u64>::new());
        for (number, evaluated) in (0..).zip(evaluated).filter(|(_, evaluated)| *evaluated != Evaluated::Never) {
            // Signatures share their cells, and children come before their parents.
            let signature = view.signature(number);
            let Query { cells, root } = view.query(&signature);
            for cell in cells.get(of_cell.len()..=root as usize).unwrap_or_default() {
                let mut below = 0;
                let unnamed = cell.map_symbol(|symbol| {
                    below = hasher.hash_one(segment.symbols().resolve(symbol));
                    0
                });
                let bare = unnamed.map_references(|child| {
                    below = hasher.hash_one((below, of_cell[child as usize]));
                    0
                });
                of_cell.push(hasher.hash_one((bare, below)));
            }
            let form = of_cell[root as usize];
            forms.of_signature.resize(number as usize, None);
            forms.of_signature.push(Some((form, evaluated)));
            forms.in_order.extend(with_rare_forms((form, evaluated), &signature).map(|form| (form, number)));
        }
        forms.in_order.sort_unstable();
        forms
    }
}

/// The form of a signature if its rows can differ and are always evaluated, and [`RARE_FORMS`] if it is rare.
fn with_rare_forms((form, evaluated): (u64, Evaluated), signature: &Signature) -> impl Iterator<Item = u64> + use<> {
    let rare = (signature.rows.len() < MIN_COMMON_ROWS).then_some(RARE_FORMS);
    (signature.slots > 0 && evaluated == Evaluated::Always).then_some(form).into_iter().chain(rare)
}

/// Finds the groups of the rows of one signature.
#[derive(Debug)]
pub struct UnselectiveKey {
    /// For each way in which a document leads to the rows, a hash of what all rows have in common, and the slots of the
    /// constants that the document then has to have. An `or`, a list and several exclusions give several ways, and a
    /// row is in a group for each.
    ways: Vec<(u64, Vec<u32>)>,
}

impl UnselectiveKey {
    fn new(base: u64, ways: Vec<Vec<u32>>) -> UnselectiveKey {
        UnselectiveKey { ways: ways.into_iter().map(|slots| (base, slots)).collect() }
    }
}

impl Segment {
    fn forms(&self) -> &Forms {
        self.forms.get_or_init(|| Forms::new(self))
    }

    fn form_of(&self, signature: &Signature) -> Option<(u64, Evaluated)> {
        self.forms().of_signature.get(signature.number as usize).copied().flatten()
    }

    /// The forms in whose groups the rows of a signature may be; its own form comes first.
    pub fn forms_of(&self, signature: &Signature) -> impl Iterator<Item = u64> + use<> {
        self.form_of(signature).map(|form| with_rare_forms(form, signature)).into_iter().flatten()
    }

    /// The signatures whose rows may be in the groups of a form.
    pub fn signatures_of(&self, form: u64) -> impl Iterator<Item = Signature> + '_ {
        let in_order = &self.forms().in_order;
        let later = &in_order[in_order.partition_point(|(own, _)| *own < form)..];
        later.iter().take_while(move |(own, _)| *own == form).map(|(_, number)| self.view().signature(*number))
    }

    /// The key of a signature for one of its forms; none if look-ups tell all its rows apart.
    pub fn unselective_key(&self, signature: &Signature, form: u64) -> Option<UnselectiveKey> {
        let (view, mut constants) = (self.view(), Vec::new());
        view.constants(signature, signature.rows.start, &mut constants);
        let (query, pattern) = (view.query(signature), view.pattern(signature, &constants));
        let chosen: Vec<&Atom> = view.access(signature, &pattern).collect();
        // A computed value is looked up only where enough rows share it, together with the constants in it.
        let is_computed = |atom: &Atom| match atom.value {
            Some(Value::Of(expr)) if form == RARE_FORMS || query.facts(expr).has_constants() => chosen.contains(&atom),
            _ => true,
        };
        let mut ways = Vec::new();
        for conjunction in &pattern.conjunctions {
            let atoms = || conjunction.leaves.iter().map(|leaf| &leaf.atom);
            ways.extend(combinations(atoms().filter(|atom| is_selective(atom, atoms()) && is_computed(atom))));
        }
        ways.sort_unstable();
        ways.dedup();
        if form == RARE_FORMS {
            let shared = pattern.shared().map(|leaf| &leaf.atom);
            let key = UnselectiveKey::new(self.hash_of_paths(shared.chain(chosen.iter().copied())), ways);
            return Some(match self.form_of(signature) {
                Some((_, Evaluated::IfExcluded)) => self.for_each_exclusion(&key, &pattern.first().exclusions),
                _ => key,
            });
        }
        let looked_up: HashSet<u32, FixedState> = ways.iter().flatten().copied().collect();
        (looked_up.len() < signature.slots as usize).then(|| UnselectiveKey::new(form, ways))
    }

    /// The key of rows that are evaluated only if a document also has one of some exclusions, below a repeated element.
    fn for_each_exclusion(&self, key: &UnselectiveKey, exclusions: &[Exclusion]) -> UnselectiveKey {
        let mut ways = Vec::new();
        for Exclusion { atom, .. } in exclusions.iter().filter(|exclusion| !exclusion.place.is_unique()) {
            let path = self.hash_of_paths(std::iter::once(atom));
            ways.extend(key.ways.iter().map(|(base, slots)| {
                let slots = slots.iter().copied().chain(slots_of(atom.test));
                (FixedState::default().hash_one((base, path)), slots.collect())
            }));
        }
        UnselectiveKey { ways }
    }

    /// A hash of the paths of atoms, in any order.
    fn hash_of_paths<'p>(&self, atoms: impl Iterator<Item = &'p Atom>) -> u64 {
        let hasher = FixedState::default();
        let of_path = |atom: &Atom| {
            atom.path.edges.iter().fold(0_u64, |hash, edge| {
                hasher.hash_one((hash, edge.kind(), edge.symbol().map(|symbol| self.symbols().resolve(symbol))))
            })
        };
        let mut paths: Vec<u64> = atoms.map(of_path).collect();
        paths.sort_unstable();
        paths.dedup();
        hasher.hash_one(paths)
    }

    /// A hash of the constants in some slots of a row, and of `start`.
    fn hash_of_slots(&self, start: u64, signature: &Signature, row: u32, slots: impl Iterator<Item = u32>) -> u64 {
        let (view, hasher) = (self.view(), FixedState::default());
        slots.fold(start, |hash, slot| match view.constant(signature, row, slot) {
            ConstantRef::String(text) => hasher.hash_one((hash, text)),
            ConstantRef::Number(number) => hasher.hash_one((hash, number.to_bits())),
        })
    }

    /// The groups of a row, if it is evaluated row by row.
    pub fn unselective_groups_of(
        &self,
        key: &UnselectiveKey,
        signature: &Signature,
        row: u32,
    ) -> impl Iterator<Item = u64> {
        key.ways.iter().map(move |(base, slots)| self.hash_of_slots(*base, signature, row, slots.iter().copied()))
    }

    /// The groups of a form. They are found when first needed, and kept.
    pub fn unselective_groups(&self, form: u64) -> Arc<UnselectiveGroups> {
        let known = || self.forms().groups.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(groups) = known().get(&form) {
            return groups.clone();
        }
        let (view, mut members) = (self.view(), Vec::new());
        for signature in self.signatures_of(form) {
            let key =
                self.unselective_key(&signature, form).filter(|_| form == RARE_FORMS || view.is_row_wise(&signature));
            let (Some(key), Some((own_form, _))) = (key, self.form_of(&signature)) else { continue };
            for row in signature.rows.clone() {
                let variant = self.hash_of_slots(own_form, &signature, row, 0..signature.slots);
                for group in self.unselective_groups_of(&key, &signature, row) {
                    members.extend(view.subscriptions_of(row).map(|subscription| Member {
                        group,
                        variant,
                        subscription,
                    }));
                }
            }
        }
        let groups = Arc::new(UnselectiveGroups::from_iter(members));
        known().insert(form, groups.clone());
        groups
    }
}

/// Whether looking up an atom leaves few rows. A threshold leaves all rows on one side of the document's value, unless
/// one of the `others` bounds that value from the opposite side.
fn is_selective<'p>(atom: &Atom, mut others: impl Iterator<Item = &'p Atom>) -> bool {
    let is_upper = |op| matches!(op, CompareOp::Less | CompareOp::LessEqual);
    match atom.test {
        AtomTest::Range(op, _) => others.any(|other| {
            let is_opposite = matches!(other.test, AtomTest::Range(other, _) if is_upper(other) != is_upper(op));
            is_opposite && other.path == atom.path && other.value == atom.value
        }),
        test => test.is_looked_up(),
    }
}

/// The slots of atoms that hold together, for each choice of one member from each list.
fn combinations<'p>(atoms: impl Iterator<Item = &'p Atom>) -> Vec<Vec<u32>> {
    let mut ways: Vec<Vec<u32>> = vec![Vec::new()];
    for slots in atoms.map(|atom| slots_of(atom.test)) {
        if slots.len() > 1 && (ways.len() == 1 || ways.len() * slots.len() <= MAX_COMBINATIONS) {
            let with = |way: &[u32], slot: u32| [way, &[slot]].concat();
            ways = ways.iter().flat_map(|way| slots.clone().map(move |slot| with(way, slot))).collect();
        } else {
            ways.iter_mut().for_each(|way| way.extend(slots.clone().take(MAX_COMBINATIONS)));
        }
    }
    ways
}

fn slots_of(test: AtomTest) -> Range<u32> {
    match test {
        AtomTest::Exists => 0..0,
        AtomTest::OneOf(first, end, _) => first..end,
        AtomTest::StringEqual(slot)
        | AtomTest::NumberEqual(slot)
        | AtomTest::Unequal(slot)
        | AtomTest::Contains(slot)
        | AtomTest::StartsWith(slot)
        | AtomTest::Range(_, slot) => slot..slot + 1,
    }
}
