//! Circuits: a query as `and`, `or` and `not` of atoms, each asked of the node at which the query asks for it.
//!
//! A [`Pattern`](super::Pattern) multiplies alternatives out, and drops what it cannot say. A circuit keeps the shape of the
//! query, so it is no larger than the query, and it is always exact: a part that no posting answers stays an expression,
//! which is evaluated at the nodes that the other parts leave.

use super::derive::{Place, parts_at};
use super::parts::Part;
use super::{Atom, AtomTest, Leaf, TOP};
use crate::paths::{Edge, LinearPath};
use crate::predicates::circuits::Reach;
use sardonyx_query::ir::cells::{ConstantRef, Expr, ExprId, Function, NONE, PathStart, Query, StepId};
use sardonyx_query::ir::semantics::is_positional_list;

/// A condition on one node, its context. That of the whole query is the document node.
#[derive(Clone, Debug)]
pub(crate) enum Circuit {
    /// All of them hold.
    All(Vec<Circuit>),
    /// One of them holds.
    Any(Vec<Circuit>),
    /// It does not hold.
    Not(Box<Circuit>),
    /// The atom, which has a posting, holds at a node within reach.
    Leaf(Atom, Reach),
    /// A node of this path is within reach, and is a context at which the circuit holds.
    Branch(LinearPath, Reach, Box<Circuit>),
    /// The expression is true.
    Evaluated(ExprId),
}

impl Circuit {
    /// The circuit of a query. Its leaves are atoms for which `is_usable` holds.
    pub(crate) fn new(query: &Query<'_>, constants: &[ConstantRef<'_>], is_usable: &dyn Fn(&Atom) -> bool) -> Circuit {
        Wiring { query, constants, is_usable }.holds(query.root, &LinearPath::default())
    }

    fn parts(&self) -> &[Circuit] {
        match self {
            Circuit::All(parts) | Circuit::Any(parts) => parts,
            Circuit::Not(part) | Circuit::Branch(_, _, part) => std::slice::from_ref(part),
            Circuit::Leaf(..) | Circuit::Evaluated(_) => &[],
        }
    }

    /// Whether it, or a part of it, passes a test.
    pub(crate) fn has(&self, test: &dyn Fn(&Circuit) -> bool) -> bool {
        test(self) || self.parts().iter().any(|part| part.has(test))
    }

    /// Whether it, or a part of it that is not negated, passes a test.
    pub(crate) fn has_positive(&self, test: &dyn Fn(&Circuit) -> bool) -> bool {
        test(self) || !matches!(self, Circuit::Not(_)) && self.parts().iter().any(|part| part.has_positive(test))
    }

    /// Whether it has a path of which only some nodes need be looked at: those to which postings lead.
    pub(crate) fn skips_nodes(&self) -> bool {
        self.has(&|part| matches!(part, Circuit::Branch(path, _, below) if !path.is_unique() && below.is_located()))
    }

    /// Whether it holds only at contexts to which the nodes of postings lead.
    fn is_located(&self) -> bool {
        match self {
            Circuit::All(parts) => parts.iter().any(Circuit::is_located),
            Circuit::Any(parts) => parts.iter().all(Circuit::is_located),
            Circuit::Leaf(_, reach) => *reach != Reach::DOCUMENT,
            Circuit::Branch(_, reach, below) => *reach != Reach::DOCUMENT && below.is_located(),
            Circuit::Not(_) | Circuit::Evaluated(_) => false,
        }
    }

    /// Whether postings leave a part to be evaluated.
    pub(crate) fn evaluates(&self) -> bool {
        self.has(&|part| matches!(part, Circuit::Evaluated(_)))
    }

    /// `or` or `and` of some circuits; those that evaluate something come last.
    fn joined(is_any: bool, members: impl IntoIterator<Item = Circuit>) -> Circuit {
        let mut parts = Vec::new();
        for member in members {
            match (member, is_any) {
                (Circuit::Any(own), true) | (Circuit::All(own), false) => parts.extend(own),
                (member, _) => parts.push(member),
            }
        }
        parts.sort_by_cached_key(Circuit::evaluates);
        match parts.len() {
            1 => parts.remove(0),
            _ if is_any => Circuit::Any(parts),
            _ => Circuit::All(parts),
        }
    }

    /// A leaf or a branch whose path begins with `context`, as a condition on the nodes of that path.
    ///
    /// The depths of two nodes tell whether steps lead from one to the other, unless a gap follows the first step. Then the
    /// step before the gap becomes a branch.
    fn below(mut self, context: &LinearPath) -> Circuit {
        let start = context.edges.len();
        while let Circuit::Leaf(Atom { path, .. }, reach) | Circuit::Branch(path, reach, _) = &mut self
            && !context.is_unique()
        {
            let gap = path.edges[start..].iter().rposition(|edge| *edge == Edge::GAP);
            let steps = path.edges.len() - start - gap.map_or(0, |gap| gap + 1);
            *reach = Reach::new(steps, gap.is_some());
            let Some(gap @ 1..) = gap else { break };
            let outer = path.prefix(start + gap);
            self = Circuit::Branch(outer, Reach::DOCUMENT, Box::new(self));
        }
        self
    }
}

struct Wiring<'w> {
    query: &'w Query<'w>,
    constants: &'w [ConstantRef<'w>],
    is_usable: &'w dyn Fn(&Atom) -> bool,
}

impl Wiring<'_> {
    /// Whether an expression is true at a node of a path.
    fn holds(&self, expr: ExprId, context: &LinearPath) -> Circuit {
        let wired = match self.query.expr(expr) {
            Expr::And(..) => Some(self.junction(false, expr, context)),
            Expr::Or(..) => Some(self.junction(true, expr, context)),
            Expr::Call(Function::Boolean, arguments) => {
                self.query.list(arguments).next().map(|operand| self.holds(operand, context))
            }
            Expr::Call(Function::Not, arguments) => {
                // What ends in an error is neither true nor false. Predicates do not pass their errors on.
                let is_known = |operand: &ExprId| {
                    !self.query.facts(*operand).can_fail()
                        || matches!(self.query.expr(*operand), Expr::Path(PathStart::Root | PathStart::Context, _))
                };
                let operand = self.query.list(arguments).next().filter(is_known);
                operand.map(|operand| Circuit::Not(Box::new(self.holds(operand, context))))
            }
            Expr::Path(PathStart::Context, first) => self.path(expr, first, context),
            Expr::Path(PathStart::Root, first) if context.edges.is_empty() => self.path(expr, first, context),
            _ => None,
        };
        wired.unwrap_or_else(|| self.by_pattern(expr, context))
    }

    /// A chain of `or`, or of `and`.
    fn junction(&self, is_any: bool, expr: ExprId, context: &LinearPath) -> Circuit {
        let (mut open, mut members) = (vec![expr], Vec::new());
        while let Some(expr) = open.pop() {
            match (self.query.expr(expr), is_any) {
                (Expr::Or(a, b), true) | (Expr::And(a, b), false) => open.extend([b, a]),
                _ => members.push(self.holds(expr, context)),
            }
        }
        Circuit::joined(is_any, members)
    }

    /// Whether a path has nodes; `None` if the automaton cannot follow it, or if its predicates count positions.
    fn path(&self, expr: ExprId, first: StepId, context: &LinearPath) -> Option<Circuit> {
        // Each stop is the beginning of the path up to a step with predicates, and these.
        let (mut path, mut stops) = (context.clone(), Vec::new());
        for step in self.query.steps(first) {
            path.push(&step);
            if step.predicates != NONE {
                if !path.is_exact() || is_positional_list(*self.query, step.predicates) {
                    return None;
                }
                stops.push((path.edges.len(), step.predicates));
            }
        }
        if !path.is_exact() {
            return None;
        }
        let (mut at, mut members) = (path.clone(), Vec::new());
        for (length, predicates) in stops.into_iter().rev() {
            if length < at.edges.len() {
                let outer = path.prefix(length);
                members = vec![Wiring::branch(std::mem::replace(&mut at, outer), members).below(&at)];
            }
            members.extend(self.query.list(predicates).map(|predicate| self.holds(predicate, &at)));
        }
        let whole = match at.edges.len() > context.edges.len() {
            true => Wiring::branch(at, members).below(context),
            false => Circuit::joined(false, members),
        };
        let is_of_no_use = whole.evaluates() && !whole.has(&|part| matches!(part, Circuit::Leaf(..)));
        Some(if is_of_no_use { Circuit::Evaluated(expr) } else { whole })
    }

    /// A node of a path at which some circuits hold.
    fn branch(path: LinearPath, members: Vec<Circuit>) -> Circuit {
        if members.is_empty() {
            return Circuit::Leaf(Atom { path, value: None, test: AtomTest::Exists }, Reach::DOCUMENT);
        }
        Circuit::Branch(path, Reach::DOCUMENT, Box::new(Circuit::joined(false, members)))
    }

    /// A comparison, or anything else that is no connective: its atoms if they decide it, else the expression, together with
    /// the constants that it needs.
    fn by_pattern(&self, expr: ExprId, context: &LinearPath) -> Circuit {
        let (parts, branches, Place { branch: own, .. }) = parts_at(self.query, self.constants, expr, context);
        let is_usable =
            |leaf: &&Leaf| leaf.atom.test.alternatives().all(AtomTest::is_posting) && (self.is_usable)(&leaf.atom);
        let wired = |leaf: &Leaf| {
            let mut branch = leaf.branch;
            while branch > own {
                branch = branches[branch].above;
            }
            let leaves = leaf.atom.test.alternatives().map(|test| {
                let leaf = Circuit::Leaf(Atom { test, ..leaf.atom.clone() }, Reach::DOCUMENT);
                // A path from the root does not begin at the context.
                if branch == own { leaf.below(context) } else { leaf }
            });
            Circuit::joined(true, leaves)
        };
        let exactly = |part: &Part| {
            let leaves = || part.leaves.iter().filter(|leaf| !leaf.follows);
            let are_apart = leaves().count() == 1 || leaves().all(|leaf| leaf.branch == own || leaf.branch == TOP);
            let decide =
                part.is_exact && part.exclusions.is_empty() && are_apart && leaves().all(|leaf| is_usable(&leaf));
            decide.then(|| Circuit::joined(false, leaves().map(wired)))
        };
        if let Some(alternatives) = parts.iter().map(exactly).collect::<Option<Vec<Circuit>>>() {
            return Circuit::joined(true, alternatives);
        }
        let needed = |part: &Part| {
            let constants = part.leaves.iter().filter(|leaf| leaf.atom.test.is_looked_up()).filter(is_usable);
            constants.min_by_key(|leaf| leaf.atom.rank()).map(wired)
        };
        let needed = parts.iter().map(needed).collect::<Option<Vec<Circuit>>>().map(|any| Circuit::joined(true, any));
        Circuit::joined(false, needed.into_iter().chain([Circuit::Evaluated(expr)]))
    }
}
