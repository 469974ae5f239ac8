//! Compiles the branches of a conjunction into structural joins, which test the branching points of Tian et al.
//! (section 3.5).
//!
//! A join maps the nodes of each input to their ancestors at the branch, and intersects the results. For the branch
//! `/a/b`, there are three cases:
//!
//! - A node of `/a/b/c/d` has its `/a/b` exactly two levels up, because each step between them is one element.
//! - For `/a/b//c/d`, where the steps begin with a gap, any ancestor from two levels up may be the `/a/b`.
//! - A later gap gets an intermediate join: `/a/b/c//d` first finds each `/a/b/c` that has a `//d`.
//!
//! If all inputs of a join have gaps, none of them proves that an ancestor matches the path of the branch. The nodes of
//! that path then become an *extra operand*.

use crate::paths::{Edge, LinearPath};
use crate::pattern::{Atom, Conjunction};
use crate::segment::predicates::FIRST_GUARDS;
use crate::segment::predicates::joins::{JoinInput, JoinOperand, JoinRole, join_head};

/// The joins of one conjunction, innermost branch first, as `matcher/structural/joins.rs` runs them.
#[derive(Debug, Default, PartialEq)]
pub(super) struct JoinProgram {
    /// For each join, a [`join_head`] followed by its [`JoinInput`]s.
    pub(super) words: Vec<u32>,
    /// Numbered after the access predicate and the guards.
    pub(super) extra_operands: Vec<LinearPath>,
    first_extra_operand: usize,
    count: usize,
}

impl JoinProgram {
    /// Compiles a conjunction whose leaves are all either `access` or one of `guards`. Returns `None` if it has no
    /// branch, or does not fit the encoding.
    pub(super) fn new(conjunction: &Conjunction, access: &Atom, guards: &[Atom]) -> Option<JoinProgram> {
        let mut program =
            JoinProgram { first_extra_operand: guards.len().max(FIRST_GUARDS) + 1, ..JoinProgram::default() };
        let operand = |atom: &Atom| {
            let guard = || guards.iter().position(|guard| guard == atom).map(|at| at + 1);
            if atom == access { Some(0) } else { guard() }.map(JoinOperand::Posting)
        };
        // The branches compiled so far, each with the number of its join.
        let mut compiled: Vec<(usize, usize)> = Vec::new();
        for (number, branch) in conjunction.branches.iter().enumerate().skip(1).rev() {
            let start = branch.path.edges.len();
            let mut inputs = Vec::new();
            for leaf in conjunction.leaves.iter().filter(|leaf| leaf.branch == number && !leaf.is_implied) {
                inputs.push(program.input(operand(&leaf.atom)?, start, &leaf.atom.path)?);
            }
            for (child, join) in &compiled {
                let child = &conjunction.branches[*child];
                if child.above == number {
                    inputs.push(program.input(JoinOperand::Join(*join), start, &child.path)?);
                }
            }
            let join = program.join(inputs, &branch.path, JoinRole::Branch(branch.above as u32))?;
            compiled.push((number, join));
        }
        (program.count > 0).then_some(program)
    }

    /// Builds the input that maps nodes of `path` to the branch formed by the first `start` edges of that path.
    fn input(&mut self, operand: JoinOperand, start: usize, path: &LinearPath) -> Option<JoinInput> {
        let edges = &path.edges[start..];
        let levels = |edges: &[Edge]| edges.iter().filter(|edge| **edge != Edge::GAP).count();
        match edges.iter().rposition(|edge| *edge == Edge::GAP) {
            None => JoinInput::new(operand, levels(edges), false),
            Some(0) => JoinInput::new(operand, levels(edges), true),
            Some(gap) => {
                let inner = path.prefix(start + gap);
                let input = JoinInput::new(operand, levels(&edges[gap..]), true)?;
                let join = self.join(vec![input], &inner, JoinRole::Intermediate)?;
                self.input(JoinOperand::Join(join), start, &inner)
            }
        }
    }

    /// Appends a join whose results are nodes of `path`, and returns its number.
    fn join(&mut self, mut inputs: Vec<JoinInput>, path: &LinearPath, purpose: JoinRole) -> Option<usize> {
        if inputs.iter().all(|input| input.has_gap()) {
            let known = self.extra_operands.iter().position(|extra| extra == path);
            let extra = known.unwrap_or(self.extra_operands.len());
            if known.is_none() {
                self.extra_operands.push(path.clone());
            }
            inputs.push(JoinInput::new(JoinOperand::Posting(self.first_extra_operand + extra), 0, false)?);
        }
        // Inputs without gaps come first. Within each kind, keep the order of the guards, which puts likely failures
        // first.
        inputs.sort_by_key(|input| match input.operand() {
            JoinOperand::Posting(number) => (input.has_gap(), 0, number),
            JoinOperand::Join(number) => (input.has_gap(), 1, number),
        });
        self.words.push(join_head(inputs.len(), purpose)?);
        self.words.extend(inputs.iter().map(|input| input.word()));
        self.count += 1;
        Some(self.count - 1)
    }
}
