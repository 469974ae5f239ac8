//! Translates a filter into a circuit: a tree of `and`, `or` and `not` over atoms.
//!
//! A [`Pattern`](super::Pattern) multiplies alternatives out, so three groups of four words would make 64 conjunctions.
//! It also drops the conditions that it cannot express. A circuit keeps the structure of the filter, so it is no larger
//! than the filter, and it is always exact. A condition that no posting answers stays an expression, which is evaluated
//! only at the nodes that pass the other conditions.

use super::derive::{ContextPath, disjuncts_at};
use super::dnf::Disjunct;
use super::{Atom, AtomTest, Leaf, TOP};
use crate::paths::{Edge, LinearPath, Reach};
use sardonyx_query::ir::cells::{ConstantRef, Expr, ExprId, Function, NONE, PathStart, Query, StepId};
use sardonyx_query::ir::semantics::is_positional_list;

/// A condition on a context node. The context of the whole filter is the document node, and each `Branch` sets a new
/// context for its child.
#[derive(Clone, Debug)]
pub(crate) enum Circuit {
    All(Vec<Circuit>),
    Any(Vec<Circuit>),
    Not(Box<Circuit>),
    /// The atom's posting was hit at a node within reach of the context.
    Leaf(Atom, Reach),
    /// Some node of the path is within reach of the context, and satisfies the child circuit.
    Branch(LinearPath, Reach, Box<Circuit>),
    /// The expression has to be evaluated at the context.
    Evaluated(ExprId),
}

impl Circuit {
    /// Builds the circuit of a filter. Only atoms that pass `is_usable` become leaves.
    pub(crate) fn new(query: &Query<'_>, constants: &[ConstantRef<'_>], is_usable: &dyn Fn(&Atom) -> bool) -> Circuit {
        CircuitBuilder { query, constants, is_usable }.condition(query.root, &LinearPath::default())
    }

    fn children(&self) -> &[Circuit] {
        match self {
            Circuit::All(children) | Circuit::Any(children) => children,
            Circuit::Not(child) | Circuit::Branch(_, _, child) => std::slice::from_ref(child),
            Circuit::Leaf(..) | Circuit::Evaluated(_) => &[],
        }
    }

    /// Whether this circuit or any descendant passes `test`.
    pub(crate) fn has(&self, test: &dyn Fn(&Circuit) -> bool) -> bool {
        test(self) || self.children().iter().any(|child| child.has(test))
    }

    /// Like [`Self::has`], but does not look below a `Not`.
    pub(crate) fn has_positive(&self, test: &dyn Fn(&Circuit) -> bool) -> bool {
        test(self) || !matches!(self, Circuit::Not(_)) && self.children().iter().any(|child| child.has_positive(test))
    }

    /// Whether some repeatable branch has to be tried only at the nodes that contain a hit.
    pub(crate) fn skips_nodes(&self) -> bool {
        self.has(&|child| matches!(child, Circuit::Branch(path, _, below) if !path.is_unique() && below.requires_hit()))
    }

    /// Whether the circuit can hold only at a context that contains a hit.
    fn requires_hit(&self) -> bool {
        match self {
            Circuit::All(children) => children.iter().any(Circuit::requires_hit),
            Circuit::Any(children) => children.iter().all(Circuit::requires_hit),
            Circuit::Leaf(_, reach) => *reach != Reach::DOCUMENT,
            Circuit::Branch(_, reach, below) => *reach != Reach::DOCUMENT && below.requires_hit(),
            Circuit::Not(_) | Circuit::Evaluated(_) => false,
        }
    }

    pub(crate) fn evaluates(&self) -> bool {
        self.has(&|part| matches!(part, Circuit::Evaluated(_)))
    }

    /// Builds a flattened `Any` or `All`. Children that need the evaluator go last, so that cheaper children can decide
    /// first.
    fn connective(is_any: bool, members: impl IntoIterator<Item = Circuit>) -> Circuit {
        let mut children = Vec::new();
        for member in members {
            match (member, is_any) {
                (Circuit::Any(nested), true) | (Circuit::All(nested), false) => children.extend(nested),
                (member, _) => children.push(member),
            }
        }
        children.sort_by_cached_key(Circuit::evaluates);
        match children.len() {
            1 => children.remove(0),
            _ if is_any => Circuit::Any(children),
            _ => Circuit::All(children),
        }
    }

    /// Sets the reach of a leaf or branch whose path starts with `context`.
    ///
    /// The depths of two nodes show whether the remaining steps connect them, unless a gap follows the first step. In
    /// that case, the step before the gap becomes an additional branch.
    fn relative_to(mut self, context: &LinearPath) -> Circuit {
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

struct CircuitBuilder<'w> {
    query: &'w Query<'w>,
    constants: &'w [ConstantRef<'w>],
    is_usable: &'w dyn Fn(&Atom) -> bool,
}

impl CircuitBuilder<'_> {
    /// The circuit for "`expr` is true at a node of the path `context`".
    fn condition(&self, expr: ExprId, context: &LinearPath) -> Circuit {
        let circuit = match self.query.expr(expr) {
            Expr::And(..) => Some(self.junction(false, expr, context)),
            Expr::Or(..) => Some(self.junction(true, expr, context)),
            Expr::Call(Function::Boolean, arguments) => {
                self.query.list(arguments).next().map(|operand| self.condition(operand, context))
            }
            Expr::Call(Function::Not, arguments) => {
                // An operand that raises an error is neither true nor false, so `Not` would be wrong. Paths are safe,
                // because predicates do not propagate errors.
                let is_known = |operand: &ExprId| {
                    !self.query.facts(*operand).can_fail()
                        || matches!(self.query.expr(*operand), Expr::Path(PathStart::Root | PathStart::Context, _))
                };
                let operand = self.query.list(arguments).next().filter(is_known);
                operand.map(|operand| Circuit::Not(Box::new(self.condition(operand, context))))
            }
            Expr::Path(PathStart::Context, first) => self.path(expr, first, context),
            Expr::Path(PathStart::Root, first) if context.edges.is_empty() => self.path(expr, first, context),
            _ => None,
        };
        circuit.unwrap_or_else(|| self.by_pattern(expr, context))
    }

    /// The circuit of a chain of `or` (`is_any`) or of `and`.
    fn junction(&self, is_any: bool, expr: ExprId, context: &LinearPath) -> Circuit {
        let (mut stack, mut members) = (vec![expr], Vec::new());
        while let Some(expr) = stack.pop() {
            match (self.query.expr(expr), is_any) {
                (Expr::Or(a, b), true) | (Expr::And(a, b), false) => stack.extend([b, a]),
                _ => members.push(self.condition(expr, context)),
            }
        }
        Circuit::connective(is_any, members)
    }

    /// The circuit for "the path selects a node". Returns `None` if the automaton cannot follow the path, or a
    /// predicate is positional.
    fn path(&self, expr: ExprId, first: StepId, context: &LinearPath) -> Option<Circuit> {
        // For each step with predicates, `stops` has the length of the path so far and the predicates.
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
        let (mut current_path, mut members) = (path.clone(), Vec::new());
        for (length, predicates) in stops.into_iter().rev() {
            if length < current_path.edges.len() {
                let outer = path.prefix(length);
                members = vec![
                    CircuitBuilder::branch(std::mem::replace(&mut current_path, outer), members)
                        .relative_to(&current_path),
                ];
            }
            members.extend(self.query.list(predicates).map(|predicate| self.condition(predicate, &current_path)));
        }
        let whole = match current_path.edges.len() > context.edges.len() {
            true => CircuitBuilder::branch(current_path, members).relative_to(context),
            false => Circuit::connective(false, members),
        };
        let is_useless = whole.evaluates() && !whole.has(&|child| matches!(child, Circuit::Leaf(..)));
        Some(if is_useless { Circuit::Evaluated(expr) } else { whole })
    }

    /// The circuit for "some node of `path` satisfies all `members`".
    fn branch(path: LinearPath, members: Vec<Circuit>) -> Circuit {
        if members.is_empty() {
            return Circuit::Leaf(Atom { path, value: None, test: AtomTest::Exists }, Reach::DOCUMENT);
        }
        Circuit::Branch(path, Reach::DOCUMENT, Box::new(Circuit::connective(false, members)))
    }

    /// Translates any other expression, such as a comparison, through its pattern. If the atoms are exact, they replace
    /// the expression. Otherwise the expression is evaluated, after the most selective atom of each alternative has
    /// been tested.
    fn by_pattern(&self, expr: ExprId, context: &LinearPath) -> Circuit {
        let (disjuncts, branches, ContextPath { branch: context_branch, .. }) =
            disjuncts_at(self.query, self.constants, expr, context);
        let is_usable =
            |leaf: &&Leaf| leaf.atom.test.alternatives().all(AtomTest::is_posting) && (self.is_usable)(&leaf.atom);
        let leaf_circuit = |leaf: &Leaf| {
            let mut branch = leaf.branch;
            while branch > context_branch {
                branch = branches[branch].above;
            }
            let leaves = leaf.atom.test.alternatives().map(|test| {
                let leaf = Circuit::Leaf(Atom { test, ..leaf.atom.clone() }, Reach::DOCUMENT);
                // An absolute path does not depend on the context.
                if branch == context_branch { leaf.relative_to(context) } else { leaf }
            });
            Circuit::connective(true, leaves)
        };
        let exact_circuit = |disjunct: &Disjunct| {
            let leaves = || disjunct.leaves.iter().filter(|leaf| !leaf.is_implied);
            let are_independent =
                leaves().count() == 1 || leaves().all(|leaf| leaf.branch == context_branch || leaf.branch == TOP);
            let decide = disjunct.is_exact
                && disjunct.exclusions.is_empty()
                && are_independent
                && leaves().all(|leaf| is_usable(&leaf));
            decide.then(|| Circuit::connective(false, leaves().map(leaf_circuit)))
        };
        if let Some(alternatives) = disjuncts.iter().map(exact_circuit).collect::<Option<Vec<Circuit>>>() {
            return Circuit::connective(true, alternatives);
        }
        let needed = |disjunct: &Disjunct| {
            let constants = disjunct.leaves.iter().filter(|leaf| leaf.atom.test.is_looked_up()).filter(is_usable);
            constants.min_by_key(|leaf| leaf.atom.rank()).map(leaf_circuit)
        };
        let needed =
            disjuncts.iter().map(needed).collect::<Option<Vec<Circuit>>>().map(|any| Circuit::connective(true, any));
        Circuit::connective(false, needed.into_iter().chain([Circuit::Evaluated(expr)]))
    }
}
