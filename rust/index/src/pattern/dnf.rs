//! `and` and `or` on disjunctive normal forms of bounded size.
//!
//! Multiplying alternatives out can take exponential space. When a result would be too large, these operations drop
//! leaves and mark the result as inexact. That is safe, because a weaker condition is still necessary for the filter.

use super::{AtomTest, Exclusion, Leaf};

/// The limit on the leaves of all disjuncts together. Simplification later tests every pair of leaves for implication.
pub(super) const MAX_LEAVES: usize = 128;

/// A conjunction under construction. The deriver holds the branches, which all disjuncts share.
#[derive(Clone, Debug)]
pub(super) struct Disjunct {
    pub(super) leaves: Vec<Leaf>,
    pub(super) exclusions: Vec<Exclusion>,
    /// Whether the leaves and exclusions together are sufficient for the expression.
    pub(super) is_exact: bool,
}

/// A pattern under construction, which has at least one disjunct.
pub(super) struct Dnf(pub(super) Vec<Disjunct>);

impl Dnf {
    /// A form without requirements. It means "always true" if `is_exact`, and "unknown" otherwise.
    pub(super) fn unconstrained(is_exact: bool) -> Dnf {
        Dnf(vec![Disjunct { leaves: Vec::new(), exclusions: Vec::new(), is_exact }])
    }

    /// The form of an expression about which nothing is known: every document may satisfy it.
    pub(super) fn unknown() -> Dnf {
        Dnf::unconstrained(false)
    }

    /// Counts leaves and exclusions, which share [`MAX_LEAVES`].
    pub(super) fn leaf_count(&self) -> usize {
        self.0.iter().map(|disjunct| disjunct.leaves.len() + disjunct.exclusions.len()).sum()
    }

    pub(super) fn inexact(mut self) -> Dnf {
        self.0.iter_mut().for_each(|disjunct| disjunct.is_exact = false);
        self
    }

    /// Adds a leaf to every disjunct. If there is no room, the disjuncts become inexact instead.
    pub(super) fn add(&mut self, leaf: &Leaf) {
        let has_room = self.leaf_count() + self.0.len() <= MAX_LEAVES;
        for disjunct in &mut self.0 {
            disjunct.is_exact &= has_room;
            disjunct.leaves.extend(has_room.then(|| leaf.clone()));
        }
    }

    /// The rank of the least selective disjunct, each judged by the kind of test in its best leaf. Smaller is more
    /// selective.
    pub(super) fn rank(&self) -> u32 {
        let best_rank =
            |disjunct: &Disjunct| disjunct.leaves.iter().map(|leaf| leaf.atom.rank().0).min().unwrap_or(u32::MAX);
        self.0.iter().map(best_rank).max().unwrap_or(u32::MAX)
    }

    /// The disjunction. An oversized result is shrunk in stages: equalities merge into lists, then each disjunct keeps
    /// only its best leaf, and finally all requirements are dropped. Once a list exists, further equalities join it
    /// whatever the size.
    pub(super) fn or(mut self, other: Dnf) -> Dnf {
        self.0.extend(other.0);
        if self.0.iter().any(|disjunct| disjunct.leaves.is_empty()) {
            let is_always =
                |disjunct: &Disjunct| disjunct.leaves.is_empty() && disjunct.exclusions.is_empty() && disjunct.is_exact;
            return Dnf::unconstrained(self.0.iter().any(is_always));
        }
        let is_list =
            |disjunct: &Disjunct| disjunct.leaves.iter().any(|leaf| matches!(leaf.atom.test, AtomTest::OneOf(..)));
        if self.leaf_count() > MAX_LEAVES || self.0.iter().any(is_list) {
            self.0.dedup_by(|later, earlier| earlier.absorb(later));
        }
        if self.leaf_count() > MAX_LEAVES {
            self = self.inexact();
            for disjunct in &mut self.0 {
                disjunct.leaves.sort_by_key(|leaf| (leaf.atom.value.is_some(), leaf.atom.rank()));
                disjunct.leaves.truncate(1);
                disjunct.exclusions.clear();
            }
        }
        if self.0.len() > MAX_LEAVES { Dnf::unknown() } else { self }
    }

    /// The conjunction, which pairs each disjunct with each disjunct of `other`.
    pub(super) fn and(mut self, other: Dnf) -> Dnf {
        let count = self.leaf_count() * other.0.len() + other.leaf_count() * self.0.len();
        if count > MAX_LEAVES {
            // Either operand alone is still necessary, so keep the more selective one.
            return if self.rank() <= other.rank() { self.inexact() } else { other.inexact() };
        }
        if let [other] = &other.0[..] {
            for disjunct in &mut self.0 {
                disjunct.leaves.extend_from_slice(&other.leaves);
                disjunct.exclusions.extend_from_slice(&other.exclusions);
                disjunct.is_exact &= other.is_exact;
            }
            return self;
        }
        let both = |a: &Disjunct, b: &Disjunct| Disjunct {
            leaves: a.leaves.iter().chain(&b.leaves).cloned().collect(),
            exclusions: a.exclusions.iter().chain(&b.exclusions).cloned().collect(),
            is_exact: a.is_exact && b.is_exact,
        };
        Dnf(self.0.iter().flat_map(|a| other.0.iter().map(move |b| both(a, b))).collect())
    }
}

/// Merges two equalities or lists into one list, if they have the same type and adjacent slots.
fn merge_equalities(a: AtomTest, b: AtomTest) -> Option<AtomTest> {
    let slots = |test| match test {
        AtomTest::StringEqual(slot) => Some((slot, slot + 1, false)),
        AtomTest::NumberEqual(slot) => Some((slot, slot + 1, true)),
        AtomTest::OneOf(first, end, are_numbers) => Some((first, end, are_numbers)),
        _ => None,
    };
    let ((first, middle, are_numbers), (next, end, next_are_numbers)) = (slots(a)?, slots(b)?);
    (middle == next && are_numbers == next_are_numbers).then_some(AtomTest::OneOf(first, end, are_numbers))
}

impl Disjunct {
    /// Merges `other` into this disjunct if the two differ only in the constants of equalities. Returns whether it did.
    fn absorb(&mut self, other: &Disjunct) -> bool {
        let pairs = || self.leaves.iter().zip(&other.leaves);
        let is_alike = |(a, b): (&Leaf, &Leaf)| {
            (&a.atom.path, &a.atom.value, a.branch, a.is_implied)
                == (&b.atom.path, &b.atom.value, b.branch, b.is_implied)
                && (a.atom.test == b.atom.test || merge_equalities(a.atom.test, b.atom.test).is_some())
        };
        let differing = pairs().filter(|(a, b)| a.atom.test != b.atom.test && !a.is_implied).count();
        if self.leaves.len() != other.leaves.len() || self.exclusions != other.exclusions || !pairs().all(is_alike) {
            return false;
        }
        // Two lists would also admit mixed pairs: `a = 1 and b = 1 or a = 2 and b = 2` would accept `a = 1 and b = 2`.
        // Leaves that the other leaves imply add no condition, so they do not count.
        self.is_exact &= other.is_exact && differing <= 1;
        for (leaf, other) in self.leaves.iter_mut().zip(&other.leaves) {
            leaf.atom.test = merge_equalities(leaf.atom.test, other.atom.test).unwrap_or(leaf.atom.test);
        }
        true
    }
}
