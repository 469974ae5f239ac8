//! What a query asks of a document, in one form for everybody who looks for queries by documents.
//!
//! `/a/b[c = 1][.//d]/e` asks for three *leaves*, `/a/b/c = 1`, `/a/b//d` and `/a/b/e`, that meet in a *branch*, `/a/b`:
//! they have to be found below the same `b`. A [`Conjunction`] is made of these. Where a query has an `or`, a document
//! satisfies it by one of several conjunctions: its [`Pattern`] is a disjunctive normal form, within bounds. What cannot
//! be said in leaves is left out, and the conjunction is no longer exact: it holds whenever the query
//! does, but the query has to be evaluated where it holds.
//!
//! (Conjunctions with branches are called twigs by Bruno et al., "Holistic twig joins", SIGMOD 2002. That candidates may be
//! too many and never too few is how relational publish/subscribe systems and percolators index predicates.)

mod circuit;
mod derive;
mod parts;
mod value;

pub(crate) use circuit::Circuit;
pub use value::{Value, all_own_slots};

use crate::paths::{LinearPath, implies};
use sardonyx_query::ir::cells::{CompareOp, ConstantRef, ExprId, Function, Query};
use sardonyx_query::ir::display::{Printer, compare_sign, constant_text};
use sardonyx_query::ir::symbols::SymbolTable;

/// The branch that is no branch: the document node, of which there is one.
pub const TOP: usize = 0;

/// What is asked of the value at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AtomTest {
    /// Nothing: a node is there.
    Exists,
    /// Its string-value equals the string constant in this slot.
    StringEqual(u32),
    /// Its number equals the number constant in this slot.
    NumberEqual(u32),
    /// Its string-value or number, as the constant in this slot is one, differs from it.
    Unequal(u32),
    /// Its string-value contains the string constant in this slot.
    Contains(u32),
    /// Its string-value starts with the string constant in this slot.
    StartsWith(u32),
    /// `value op constant`, with an order operator, as numbers.
    Range(CompareOp, u32),
    /// It equals one of the constants in the slots from the first up to the second: strings, or with true numbers.
    OneOf(u32, u32, bool),
}

impl AtomTest {
    /// The tests of which one has to hold: the equalities of a list, or the test itself.
    pub fn alternatives(self) -> impl Iterator<Item = AtomTest> {
        let (slots, are_numbers) = match self {
            AtomTest::OneOf(first, end, are_numbers) => (first..end, are_numbers),
            _ => (0..0, false),
        };
        let own = slots.is_empty().then_some(self);
        own.into_iter().chain(slots.map(if are_numbers { AtomTest::NumberEqual } else { AtomTest::StringEqual }))
    }

    /// Whether one posting says where it holds.
    pub fn is_posting(self) -> bool {
        !matches!(self, AtomTest::Unequal(_) | AtomTest::Range(..) | AtomTest::OneOf(..))
    }

    /// Whether rows are found by their constants.
    pub fn is_looked_up(self) -> bool {
        !matches!(self, AtomTest::Exists | AtomTest::Unequal(_))
    }
}

/// An atomic predicate: a linear path and a test of a value found there.
#[derive(Clone, Debug, PartialEq)]
pub struct Atom {
    /// The path from the document node.
    pub path: LinearPath,
    /// What is computed at such a node and tested; none: the node's own value.
    pub value: Option<Value>,
    /// The test.
    pub test: AtomTest,
}

/// Something that has to hold.
#[derive(Clone, Debug, PartialEq)]
pub struct Leaf {
    /// The path from the document node, and what is asked of the value.
    pub atom: Atom,
    /// The branch below which it lies; its path begins with the branch's.
    pub branch: usize,
    /// Whether it follows from the other leaves, and is there for those who cannot use all of them.
    pub follows: bool,
}

/// Something that must not hold below a node at which a conjunction does. Where a document has it nowhere, it says
/// nothing; where it has it and only one such node, the conjunction is false.
#[derive(Clone, Debug, PartialEq)]
pub struct Exclusion {
    /// What is excluded; its path begins with that of the node.
    pub atom: Atom,
    /// The path of the node.
    pub place: LinearPath,
}

/// A node in which leaves or other branches meet.
#[derive(Clone, Debug, PartialEq)]
pub struct Branch {
    /// Its path from the document node.
    pub path: LinearPath,
    /// The branch below which it lies, one before it; its path begins with that one's.
    pub above: usize,
    /// Its number in the query, the same in all conjunctions.
    pub number: usize,
}

/// Leaves that have to hold together.
#[derive(Clone, Debug, PartialEq)]
pub struct Conjunction {
    /// What has to hold.
    pub leaves: Vec<Leaf>,
    /// Where leaves meet, [`TOP`] first; each comes behind the one above it.
    pub branches: Vec<Branch>,
    /// Whether the query holds wherever the leaves do; else they are only necessary.
    pub is_exact: bool,
    /// What must not hold, if that is all that the leaves lack to be exact.
    pub exclusions: Vec<Exclusion>,
}

/// The conjunctions of a query: where it holds, one of them does.
#[derive(Clone, Debug, PartialEq)]
pub struct Pattern {
    /// At least one.
    pub conjunctions: Vec<Conjunction>,
    /// Whether the query has an `or`, even if the conjunctions do not show it.
    pub has_alternatives: bool,
}

/// Whether a slot's constant changes the pattern of a query: an empty string is contained in everything, also where there
/// is no node; a count of zero nodes is satisfied by none. Rows that differ here must not share a plan.
pub fn constant_class(constant: ConstantRef<'_>) -> u64 {
    match constant {
        ConstantRef::String(value) => u64::from(value.is_empty()),
        ConstantRef::Number(value) => u64::from(value >= 1.0),
    }
}

/// Whether the slots of this expression have to be told apart by [`constant_class`].
pub fn depends_on_constants(query: &Query<'_>) -> bool {
    (0..query.cells.len() as u32).any(|id| {
        query.call(id).is_some_and(|function| {
            matches!(
                function,
                Function::Contains
                    | Function::StartsWith
                    | Function::String
                    | Function::NormalizeSpace
                    | Function::Count
            )
        })
    })
}

impl Pattern {
    /// The pattern of an expression.
    pub fn new(query: &Query<'_>, constants: &[ConstantRef<'_>]) -> Pattern {
        derive::derive(query, constants)
    }

    /// The conjunction that stands for all: the first one.
    pub fn first(&self) -> &Conjunction {
        &self.conjunctions[0]
    }

    /// Of the first conjunction, the leaves that all others ask for of the same nodes.
    pub fn shared(&self) -> impl Iterator<Item = &Leaf> {
        let (first, others) = (self.first(), &self.conjunctions[1..]);
        let branch = |conjunction: &Conjunction, leaf: &Leaf| conjunction.branches[leaf.branch].number;
        first.leaves.iter().filter(move |leaf| {
            others.iter().all(|other| {
                let is_same = |known: &Leaf| known.atom == leaf.atom && branch(other, known) == branch(first, leaf);
                other.leaves.iter().any(is_same)
            })
        })
    }

    /// The pattern of something of which nothing is known.
    pub fn unknown() -> Pattern {
        let top = Branch { path: LinearPath::default(), above: TOP, number: TOP };
        let nothing = Conjunction { leaves: Vec::new(), branches: vec![top], is_exact: false, exclusions: Vec::new() };
        Pattern { conjunctions: vec![nothing], has_alternatives: false }
    }
}

impl Conjunction {
    /// The atoms of its leaves and exclusions.
    pub fn atoms(&self) -> impl Iterator<Item = &Atom> {
        self.leaves.iter().map(|leaf| &leaf.atom).chain(self.exclusions.iter().map(|exclusion| &exclusion.atom))
    }

    /// Whether an atom decides it: nothing else is asked for.
    pub fn is_decided_by(&self, atom: &Atom) -> bool {
        let is_looked_up = !matches!(atom.test, AtomTest::Unequal(_));
        self.is_exact && is_looked_up && self.leaves.iter().all(|leaf| leaf.follows || leaf.atom == *atom)
    }

    /// The same for those who cannot compute values or look up lists: what has one only has to be there.
    pub fn without_computed(mut self) -> Conjunction {
        let is_beyond = |atom: &Atom| atom.value.is_some() || matches!(atom.test, AtomTest::OneOf(..));
        self.exclusions.clear();
        if self.leaves.iter().any(|leaf| is_beyond(&leaf.atom)) {
            self.is_exact = false;
            self.leaves.retain(|leaf| leaf.atom.value.is_none() || !leaf.atom.path.edges.is_empty());
            for leaf in &mut self.leaves {
                if is_beyond(&leaf.atom) {
                    (leaf.atom.value, leaf.atom.test) = (None, AtomTest::Exists);
                }
                leaf.follows = false;
            }
            self.simplify();
        }
        self
    }

    /// Leaves out what says nothing new: leaves that others cannot do without, and branches in which nothing meets.
    fn simplify(&mut self) {
        self.drop_implied();
        self.contract();
    }

    /// Drops leaves that only have to exist where another leaf below the same branch cannot do without them.
    fn drop_implied(&mut self) {
        let mut at = 0;
        while at < self.leaves.len() {
            let leaf = &self.leaves[at];
            let own = self.branches[leaf.branch].path.edges.len();
            let implying = |(other, known): &(usize, &Leaf)| {
                *other != at
                    && self.lies_below(known.branch, leaf.branch)
                    && implies(&known.atom.path.edges[own..], &leaf.atom.path.edges[own..])
            };
            let implied = leaf.atom.value.is_none() && leaf.atom.test == AtomTest::Exists;
            let mut known = self.leaves.iter().enumerate().filter(|_| implied).filter(implying).map(|(_, leaf)| leaf);
            // Values that are computed are not for everybody.
            match known.next() {
                Some(first) if first.atom.value.is_none() || known.any(|leaf| leaf.atom.value.is_none()) => {
                    self.leaves.remove(at);
                    continue;
                }
                Some(_) => self.leaves[at].follows = true,
                None => {}
            }
            at += 1;
        }
    }

    fn lies_below(&self, mut branch: usize, above: usize) -> bool {
        // Branches come behind those above them.
        while branch > above {
            branch = self.branches[branch].above;
        }
        branch == above
    }

    /// Keeps the branches that more than one way leads to; what is the only one goes to the branch above. Leaves that
    /// follow from others need not meet them.
    fn contract(&mut self) {
        let mut ways = vec![0_usize; self.branches.len()];
        for leaf in self.leaves.iter().filter(|leaf| !leaf.follows) {
            ways[leaf.branch] += 1;
        }
        // For each branch, the one that takes its place.
        for number in (1..self.branches.len()).rev() {
            let above = self.branches[number].above;
            ways[above] += usize::from(ways[number] > 0);
        }
        let mut places = vec![TOP; self.branches.len()];
        let mut kept = 0;
        for number in 0..self.branches.len() {
            let above = places[self.branches[number].above];
            if number == TOP || ways[number] > 1 {
                self.branches.swap(kept, number);
                self.branches[kept].above = above;
                places[number] = kept;
                kept += 1;
            } else {
                places[number] = above;
            }
        }
        self.branches.truncate(kept);
        for leaf in &mut self.leaves {
            leaf.branch = places[leaf.branch];
        }
    }
}

impl Atom {
    /// Smaller is more selective, as far as the form tells: equality, then string functions, then ranges, then existence;
    /// then the path with more names.
    pub fn rank(&self) -> (u32, u32) {
        let kind = match self.test {
            AtomTest::StringEqual(_) | AtomTest::NumberEqual(_) | AtomTest::OneOf(..) => 0,
            AtomTest::StartsWith(_) | AtomTest::Contains(_) => 1,
            AtomTest::Range(..) => 2,
            AtomTest::Exists | AtomTest::Unequal(_) => 3,
        };
        (kind, 1000 - self.path.named_count().min(1000) as u32)
    }

    /// The atom of a query as text, for explanations.
    pub fn text(&self, query: Query<'_>, symbols: &dyn SymbolTable, constants: &[ConstantRef<'_>]) -> String {
        let mut path = self.path.text(symbols);
        if let Some(value) = &self.value {
            let cells = value.cells(&query);
            let query = Query { cells: &cells, root: cells.len() as ExprId - 1 };
            let value = Printer { query, constants, symbols, prefixes: None }.text(query.root);
            path = if path.is_empty() { value } else { format!("{path}/({value})") };
        }
        let constant = |slot: u32| constant_text(constants[slot as usize]);
        match self.test {
            AtomTest::Exists => format!("{path} exists"),
            AtomTest::StringEqual(slot) | AtomTest::NumberEqual(slot) => format!("{path} = {}", constant(slot)),
            AtomTest::Unequal(slot) => format!("{path} != {}", constant(slot)),
            AtomTest::Contains(slot) => format!("contains({path}, {})", constant(slot)),
            AtomTest::StartsWith(slot) => format!("starts-with({path}, {})", constant(slot)),
            AtomTest::Range(op, slot) => format!("{path}{}{}", compare_sign(op), constant(slot)),
            AtomTest::OneOf(first, end, _) => format!("{path} = ({}, … {})", constant(first), constant(end - 1)),
        }
    }
}
