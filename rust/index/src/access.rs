//! Access predicates: what a row is looked up by.
//!
//! An [`Access`] is a disjunction of [`Atom`]s that the shared structures can find, at least one of which holds whenever the
//! expression is true. A pattern offers several; the index uses one of them, so that a row is looked at only if that one
//! held. An access is *exact* when it holds exactly if the expression is true: then it decides alone.

use crate::pattern::{Atom, Conjunction, Leaf, Pattern};
use smallvec::SmallVec;

/// Of so many groups of alternatives, each is offered.
const GROUPS: usize = 3;

/// A disjunction of atoms: at least one holds whenever the expression is true.
#[derive(Clone, Debug, PartialEq)]
pub struct Access<'p> {
    /// The atoms; never empty.
    pub atoms: SmallVec<[&'p Atom; 1]>,
    /// Whether the disjunction alone decides the expression.
    pub exact: bool,
    /// Whether it has leaves that only follow from others.
    pub follows: bool,
}

impl Access<'_> {
    /// Smaller is more selective, as far as the form tells, see [`Atom::rank`]; exact before inexact.
    pub fn rank(&self) -> (u32, u32, u32) {
        let (kind, names) = self.atoms.iter().map(|atom| atom.rank()).max().unwrap_or((u32::MAX, 0));
        (kind, u32::from(!self.exact), names + 1000 * self.atoms.len() as u32)
    }
}

/// The accesses that a pattern offers; none means that the expression has to be evaluated for every document.
pub fn accesses<'p>(pattern: &'p Pattern) -> Vec<Access<'p>> {
    let conjunctions = &pattern.conjunctions;
    let access = |leaves: &[&'p Leaf]| {
        let mut atoms = SmallVec::<[&'p Atom; 1]>::new();
        for leaf in leaves {
            if !atoms.contains(&&leaf.atom) {
                atoms.push(&leaf.atom);
            }
        }
        let decides = |conjunction: &Conjunction| atoms.iter().any(|atom| conjunction.is_decided_by(atom));
        Access { exact: conjunctions.iter().all(decides), follows: leaves.iter().any(|leaf| leaf.follows), atoms }
    };
    let mut offered: Vec<Access<'p>> = pattern.shared().map(|leaf| access(&[leaf])).collect();
    if conjunctions.len() > 1 {
        // One leaf of each. What is computed is not for everybody, and more may share a hint than what it follows from.
        // Then the later ones of equally good leaves, which are the other groups of `(a or b) and (c or d)`. Indexes store
        // the number of an access, so new ones come last.
        let firsts = [(true, false, 0), (true, true, 0), (false, false, 0)];
        for (may_be_computed, prefers_hints, skipped) in firsts.into_iter().chain((1..GROUPS).map(|n| (true, false, n)))
        {
            let best = |conjunction: &'p Conjunction| {
                let leaves = || conjunction.leaves.iter().filter(|leaf| may_be_computed || leaf.atom.value.is_none());
                let rank = |leaf: &Leaf| (leaf.atom.rank().0, leaf.follows != prefers_hints, leaf.atom.rank());
                let least = leaves().map(rank).min()?;
                leaves().filter(|leaf| rank(leaf) == least).take(skipped + 1).last()
            };
            let found = conjunctions.iter().map(best).collect::<Option<Vec<&Leaf>>>().map(|leaves| access(&leaves));
            if let Some(found) = found.filter(|found| !offered.contains(found)) {
                offered.push(found);
            }
        }
    }
    offered
}
