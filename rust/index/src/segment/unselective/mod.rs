//! Assigns filters to [unselective groups](UnselectiveGroups), for the warning about filters that the index cannot tell
//! apart. Matching does not use this module.
//!
//! Groups span segments, so a signature is identified here by its *form*: a hash of its expression that is the same in
//! every segment. There are two kinds of group:
//!
//! - Filters that have the same form, are verified row by row, and agree in the constants that are looked up.
//! - Filters whose forms are too rare for columnar evaluation, and that require the same paths and constants. If only
//!   an exclusion can force their evaluation, they must also share an exclusion.

mod derived;

use super::table::MIN_TABLE_ROWS;
use super::{Segment, Signature};
use crate::pattern::{Atom, AtomTest, ComputedValue, Exclusion};
use crate::population::{Member, UnselectiveGroups};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::ir::cells::{CompareOp, ConstantRef, Query};
use sardonyx_query::ir::symbols::SymbolTable as _;
use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, PoisonError};

/// A pseudo-form that stands for all rare forms together.
pub const RARE_FORMS: u64 = 0;
/// A signature with fewer rows has a rare form.
const MIN_COMMON_ROWS: usize = 2 * MIN_TABLE_ROWS;
/// Limits the groups of a row with several lists of constants. A further list that would exceed the limit counts as a
/// single constant, hashed from at most this many members.
const MAX_COMBINATIONS: usize = 32;

/// When the candidates of a signature have to be evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum EvaluationNeed {
    /// Postings and structural joins always decide.
    Never,
    /// Postings decide, unless the document has an excluded path below a repeated element.
    IfExcluded,
    /// Postings only select the candidates.
    Always,
}

/// Maps between forms and the signatures whose candidates may need evaluation. A segment builds this on first use.
#[derive(Debug, Default)]
pub(super) struct FormIndex {
    /// `None`, or beyond the end, for a signature that never needs evaluation.
    by_signature: Vec<Option<(u64, EvaluationNeed)>>,
    /// Sorted pairs of a form and a signature.
    by_form: Vec<(u64, u32)>,
    /// The groups computed so far, by form.
    groups: Mutex<HashMap<u64, Arc<UnselectiveGroups>, FixedState>>,
}

impl FormIndex {
    fn new(segment: &Segment) -> FormIndex {
        let (view, predicates, hasher) = (segment.view(), segment.predicates(), FixedState::default());
        let mut evaluated = vec![EvaluationNeed::Never; view.all_signature_count() as usize];
        for run in [predicates.runs, predicates.range_runs, predicates.always_runs].into_iter().flatten() {
            let run_need = match run.is_conjunctive() {
                _ if run.is_decided() => continue,
                true if predicates.guard_list(predicates.guard(run).list).exclusions.is_empty() => continue,
                true => EvaluationNeed::IfExcluded,
                false => EvaluationNeed::Always,
            };
            evaluated[run.signature as usize] = run_need.max(evaluated[run.signature as usize]);
        }
        if segment.has_groups() {
            let inexact = view.indexed_signatures().filter(|signature| signature.has_inexact_members);
            inexact.for_each(|signature| evaluated[signature.number as usize] = EvaluationNeed::Always);
        }
        let (mut forms, mut cell_hashes) = (FormIndex::default(), Vec::<u64>::new());
        for (number, evaluated) in (0..).zip(evaluated).filter(|(_, evaluated)| *evaluated != EvaluationNeed::Never) {
            // Hash each cell once, bottom-up: signatures share their cells, and children precede their parents.
            let signature = view.signature(number);
            let Query { cells, root } = view.query(&signature);
            for cell in cells.get(cell_hashes.len()..=root as usize).unwrap_or_default() {
                let mut content_hash = 0;
                let unnamed = cell.map_symbol(|symbol| {
                    content_hash = hasher.hash_one(segment.symbols().resolve(symbol));
                    0
                });
                let bare = unnamed.map_references(|child| {
                    content_hash = hasher.hash_one((content_hash, cell_hashes[child as usize]));
                    0
                });
                cell_hashes.push(hasher.hash_one((bare, content_hash)));
            }
            let form = cell_hashes[root as usize];
            forms.by_signature.resize(number as usize, None);
            forms.by_signature.push(Some((form, evaluated)));
            forms.by_form.extend(with_rare_forms((form, evaluated), &signature).map(|form| (form, number)));
        }
        forms.by_form.sort_unstable();
        forms
    }
}

/// Yields the signature's form if it has constants and is always evaluated, and then [`RARE_FORMS`] if it has few rows.
fn with_rare_forms(
    (form, evaluated): (u64, EvaluationNeed),
    signature: &Signature,
) -> impl Iterator<Item = u64> + use<> {
    let rare = (signature.rows.len() < MIN_COMMON_ROWS).then_some(RARE_FORMS);
    (signature.slots > 0 && evaluated == EvaluationNeed::Always).then_some(form).into_iter().chain(rare)
}

/// The recipe for hashing a row of one signature to its unselective groups.
#[derive(Debug)]
pub struct UnselectiveKey {
    /// One entry for each way in which a document can make the row a candidate: a hash that all rows share, and the
    /// slots whose constants the document must contain. An `or`, a list or several exclusions give several entries, and
    /// the row is in one group for each.
    alternatives: Vec<(u64, Vec<u32>)>,
}

impl UnselectiveKey {
    fn new(base: u64, alternatives: Vec<Vec<u32>>) -> UnselectiveKey {
        UnselectiveKey { alternatives: alternatives.into_iter().map(|slots| (base, slots)).collect() }
    }
}

impl Segment {
    fn forms(&self) -> &FormIndex {
        self.forms.get_or_init(|| FormIndex::new(self))
    }

    fn form_of(&self, signature: &Signature) -> Option<(u64, EvaluationNeed)> {
        self.forms().by_signature.get(signature.number as usize).copied().flatten()
    }

    /// The forms under which a signature's rows are grouped. [`RARE_FORMS`], if present, comes last.
    pub fn forms_of(&self, signature: &Signature) -> impl Iterator<Item = u64> + use<> {
        self.form_of(signature).map(|form| with_rare_forms(form, signature)).into_iter().flatten()
    }

    /// The signatures whose rows are grouped under a form.
    pub fn signatures_of(&self, form: u64) -> impl Iterator<Item = Signature> + '_ {
        let by_form = &self.forms().by_form;
        let later = &by_form[by_form.partition_point(|(entry_form, _)| *entry_form < form)..];
        later
            .iter()
            .take_while(move |(entry_form, _)| *entry_form == form)
            .map(|(_, number)| self.view().signature(*number))
    }

    /// Builds the key of a signature for one of its forms. Returns `None` if look-ups tell all its rows apart.
    pub fn unselective_key(&self, signature: &Signature, form: u64) -> Option<UnselectiveKey> {
        let (view, mut constants) = (self.view(), Vec::new());
        view.constants(signature, signature.rows.start, &mut constants);
        let (query, pattern) = (view.query(signature), view.pattern(signature, &constants));
        let chosen: Vec<&Atom> = view.access(signature, &pattern).collect();
        // A computed value is looked up only if enough rows share it, including the constants inside it.
        let is_computed = |atom: &Atom| match atom.value {
            Some(ComputedValue::Of(expr)) if form == RARE_FORMS || query.facts(expr).has_constants() => {
                chosen.contains(&atom)
            }
            _ => true,
        };
        let mut alternatives = Vec::new();
        for conjunction in &pattern.conjunctions {
            let atoms = || conjunction.leaves.iter().map(|leaf| &leaf.atom);
            alternatives.extend(combinations(atoms().filter(|atom| is_selective(atom, atoms()) && is_computed(atom))));
        }
        alternatives.sort_unstable();
        alternatives.dedup();
        if form == RARE_FORMS {
            let shared = pattern.shared().map(|leaf| &leaf.atom);
            let key = UnselectiveKey::new(self.hash_of_paths(shared.chain(chosen.iter().copied())), alternatives);
            return Some(match self.form_of(signature) {
                Some((_, EvaluationNeed::IfExcluded)) => self.for_each_exclusion(&key, &pattern.first().exclusions),
                _ => key,
            });
        }
        let looked_up: HashSet<u32, FixedState> = alternatives.iter().flatten().copied().collect();
        (looked_up.len() < signature.slots as usize).then(|| UnselectiveKey::new(form, alternatives))
    }

    /// Refines `key` for rows that are evaluated only if the document also hits an exclusion below a repeated element.
    fn for_each_exclusion(&self, key: &UnselectiveKey, exclusions: &[Exclusion]) -> UnselectiveKey {
        let mut alternatives = Vec::new();
        for Exclusion { atom, .. } in exclusions.iter().filter(|exclusion| !exclusion.context.is_unique()) {
            let path = self.hash_of_paths(std::iter::once(atom));
            alternatives.extend(key.alternatives.iter().map(|(base, slots)| {
                let slots = slots.iter().copied().chain(atom.test.slots());
                (FixedState::default().hash_one((base, path)), slots.collect())
            }));
        }
        UnselectiveKey { alternatives }
    }

    /// Hashes the set of the atoms' paths by their names, so that the hash is the same in every segment.
    fn hash_of_paths<'p>(&self, atoms: impl Iterator<Item = &'p Atom>) -> u64 {
        let hasher = FixedState::default();
        let path_hash = |atom: &Atom| {
            atom.path.edges.iter().fold(0_u64, |hash, edge| {
                hasher.hash_one((hash, edge.kind(), edge.symbol().map(|symbol| self.symbols().resolve(symbol))))
            })
        };
        let mut paths: Vec<u64> = atoms.map(path_hash).collect();
        paths.sort_unstable();
        paths.dedup();
        hasher.hash_one(paths)
    }

    /// Extends the hash `start` with a row's constants in `slots`.
    fn hash_of_slots(&self, start: u64, signature: &Signature, row: u32, slots: impl Iterator<Item = u32>) -> u64 {
        let (view, hasher) = (self.view(), FixedState::default());
        slots.fold(start, |hash, slot| match view.constant(signature, row, slot) {
            ConstantRef::String(text) => hasher.hash_one((hash, text)),
            ConstantRef::Number(number) => hasher.hash_one((hash, number.to_bits())),
        })
    }

    /// The hashes of the groups to which a row belongs if it is verified row by row.
    pub fn unselective_groups_of(
        &self,
        key: &UnselectiveKey,
        signature: &Signature,
        row: u32,
    ) -> impl Iterator<Item = u64> {
        key.alternatives
            .iter()
            .map(move |(base, slots)| self.hash_of_slots(*base, signature, row, slots.iter().copied()))
    }

    /// The segment's groups for one form, which are computed on first use and cached.
    pub fn unselective_groups(&self, form: u64) -> Arc<UnselectiveGroups> {
        let cache = || self.forms().groups.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(groups) = cache().get(&form) {
            return groups.clone();
        }
        let (view, mut members) = (self.view(), Vec::new());
        for signature in self.signatures_of(form) {
            let key =
                self.unselective_key(&signature, form).filter(|_| form == RARE_FORMS || view.is_row_wise(&signature));
            let (Some(key), Some((signature_form, _))) = (key, self.form_of(&signature)) else { continue };
            for row in signature.rows.clone() {
                for number in view.subscriptions_of(row) {
                    // All alternatives of a filter are one variant.
                    let (subscription, written, written_row) = self.written_row(&signature, row, number);
                    let variant = self.hash_of_slots(signature_form, &written, written_row, 0..written.slots);
                    let groups = self.unselective_groups_of(&key, &signature, row);
                    members.extend(groups.map(|group| Member { group, variant, subscription }));
                }
            }
        }
        let groups = Arc::new(UnselectiveGroups::from_iter(members));
        cache().insert(form, groups.clone());
        groups
    }
}

/// Whether looking up an atom selects few rows. An order comparison selects all rows on one side of the document's
/// value, so it counts only if one of `others` bounds the same value from the opposite side.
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

/// Lists the slots that a conjunction of atoms tests, once for each choice of one member from each list of constants.
fn combinations<'p>(atoms: impl Iterator<Item = &'p Atom>) -> Vec<Vec<u32>> {
    let mut alternatives: Vec<Vec<u32>> = vec![Vec::new()];
    for slots in atoms.map(|atom| atom.test.slots()) {
        if slots.len() > 1 && (alternatives.len() == 1 || alternatives.len() * slots.len() <= MAX_COMBINATIONS) {
            let extended = |alternative: &[u32], slot: u32| [alternative, &[slot]].concat();
            alternatives = alternatives
                .iter()
                .flat_map(|alternative| slots.clone().map(move |slot| extended(alternative, slot)))
                .collect();
        } else {
            alternatives.iter_mut().for_each(|alternative| alternative.extend(slots.clone().take(MAX_COMBINATIONS)));
        }
    }
    alternatives
}
