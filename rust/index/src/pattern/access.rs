//! Lists the access predicates under which a filter could be indexed.
//!
//! Any leaf that all conjunctions of a pattern share is necessary for the filter, and so is a disjunction of one leaf
//! from each conjunction. `build/access_plan.rs` chooses among these offers. A segment stores only the position of the
//! chosen offer, so the order of the list is part of the stored layout.

use super::{Atom, Conjunction, Leaf, Pattern};
use smallvec::SmallVec;

/// In `(a or b) and (c or d) and ...`, this many of the groups are offered.
const MAX_OFFERED_GROUPS: usize = 3;

/// A non-empty disjunction of atoms, at least one of which holds whenever the filter is true. A row is posted under
/// each of the atoms, and the matcher ignores the row unless a document satisfies one of them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AccessPredicate<'p> {
    pub(crate) atoms: SmallVec<&'p Atom, 1>,
    /// Whether the disjunction is equivalent to the filter, so that a candidate needs no further test.
    pub(crate) exact: bool,
    pub(crate) has_implied_leaves: bool,
}

impl AccessPredicate<'_> {
    /// Estimates selectivity without looking at constants; smaller is better. The least selective atom counts
    /// ([`Atom::rank`]), and an exact predicate ranks before an inexact one of the same kind. Returns the kind of test,
    /// 1 if inexact, and a tie-breaker that favours few atoms and many name tests.
    pub(crate) fn rank(&self) -> (u32, u32, u32) {
        let (kind, names) = self.atoms.iter().map(|atom| atom.rank()).max().unwrap_or((u32::MAX, 0));
        (kind, u32::from(!self.exact), names + 1000 * self.atoms.len() as u32)
    }
}

/// Lists the access predicates of a pattern. If there are none, the filter is a candidate for every document.
pub(crate) fn access_predicates<'p>(pattern: &'p Pattern) -> Vec<AccessPredicate<'p>> {
    let conjunctions = &pattern.conjunctions;
    let access = |leaves: &[&'p Leaf]| {
        let mut atoms = SmallVec::<&'p Atom, 1>::new();
        for leaf in leaves {
            if !atoms.contains(&&leaf.atom) {
                atoms.push(&leaf.atom);
            }
        }
        let decides = |conjunction: &Conjunction| atoms.iter().any(|atom| conjunction.is_decided_by(atom));
        AccessPredicate {
            exact: conjunctions.iter().all(decides),
            has_implied_leaves: leaves.iter().any(|leaf| leaf.is_implied),
            atoms,
        }
    };
    let mut offered: Vec<AccessPredicate<'p>> = pattern.shared().map(|leaf| access(&[leaf])).collect();
    if conjunctions.len() > 1 {
        // Take one leaf from each conjunction, under several preferences: a computed value may be too rare to use, and
        // more filters may share a hint than the condition that implies it. Then take the later ones among equally
        // ranked leaves, which are the other groups of `(a or b) and (c or d)`. Segments store positions in this list,
        // so new offers must go last.
        let preferences = [(true, false, 0), (true, true, 0), (false, false, 0)];
        for (may_be_computed, prefers_hints, skipped) in
            preferences.into_iter().chain((1..MAX_OFFERED_GROUPS).map(|n| (true, false, n)))
        {
            let best = |conjunction: &'p Conjunction| {
                let leaves = || conjunction.leaves.iter().filter(|leaf| may_be_computed || leaf.atom.value.is_none());
                let rank = |leaf: &Leaf| (leaf.atom.rank().0, leaf.is_implied != prefers_hints, leaf.atom.rank());
                let least = leaves().map(rank).min()?;
                leaves().filter(|leaf| rank(leaf) == least).take(skipped + 1).last()
            };
            let predicate = conjunctions.iter().map(best).collect::<Option<Vec<&Leaf>>>().map(|leaves| access(&leaves));
            if let Some(predicate) = predicate.filter(|predicate| !offered.contains(predicate)) {
                offered.push(predicate);
            }
        }
        // The planner ranks equalities and substring tests alike, so also offer the groups that mix them.
        for skipped in (0..MAX_OFFERED_GROUPS).chain([usize::MAX - 1]) {
            let looked_up = |conjunction: &'p Conjunction| {
                conjunction.leaves.iter().filter(|leaf| leaf.atom.rank().0 <= 1).take(skipped + 1).last()
            };
            let Some(leaves) = conjunctions.iter().map(looked_up).collect::<Option<Vec<&Leaf>>>() else { break };
            offered.extend(Some(access(&leaves)).filter(|predicate| !offered.contains(predicate)));
        }
    }
    offered
}
