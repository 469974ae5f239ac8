//! The *proof*: a backtracking search for the nodes of two tuples that satisfy a query.
//!
//! Suppose that a query compares both the `sku` and the `qty` of an order's line. Both edges may hold between two
//! tuples, but through different lines. So where a pattern node binds several nodes, one consistent choice must be
//! found. This is the structural part of the paper's conjunctive query (Hong et al., section 4.4).
//!
//! Each pattern node below a root is a variable, whose candidates are its bindings. Variables that are connected by
//! ancestry, an equality or the `WHERE` form a component. Components are solved separately, and their results are
//! combined as a cross product.

use crate::ids::ValueId;
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::conditions::Condition;
use crate::plan::parts::{OperandId, Parts, PatternNodeId};
use crate::plan::query::{Query, QueryOutput, QuerySide};
use crate::state::results::query_result::OutputNodes;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Values;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::Range;

/// The fixed cost of a proof, and the cost of each choice that it keeps, in budget units.
const PROOF_COST: u64 = 20;
const CHOICE_COST: u64 = 10;

/// The constraints that a proof enforces. The caller checks the thresholds of roots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProofChecks {
    /// The thresholds of the blocks, the equalities and the condition.
    All,
    /// All of these, and the condition must not hold for the query's mirrored inputs.
    OneWay,
    /// The thresholds of the blocks and the equalities.
    Blocks,
    Equalities,
}

/// The query to prove, and the distinct pattern nodes whose choices are returned.
#[derive(Clone, Copy)]
pub(super) struct ProofGoal<'q> {
    pub(super) query: &'q Query,
    pub(super) outputs: &'q [QueryOutput],
    pub(super) checks: ProofChecks,
}

struct ProofVariable {
    is_left: bool,
    /// The position of the parent variable, or `None` below the root.
    parent: Option<usize>,
    /// The position among the goal's outputs.
    output: Option<usize>,
    /// Positions among the tuple's bindings, which are sorted by parent.
    candidates: Range<u32>,
    equalities: Vec<VariableEquality>,
    /// For each candidate, whether it passes the query's thresholds. Empty without thresholds.
    passes: Vec<bool>,
}

struct VariableEquality {
    /// The other variable; `None`: the root of the other tuple.
    other: Option<usize>,
    /// The positions in `Proof::columns` of this variable's values, and of the other's.
    columns: [usize; 2],
}

/// The value of one operand for each candidate of a variable, starting at the binding `first`.
struct CandidateValues {
    first: u32,
    values: Vec<Option<ValueId>>,
}

/// The state of one search. `left` is `None` for a query of one block. Methods return `None` when the cost would exceed
/// `cost_limit`.
pub(super) struct Proof<'u> {
    left: Option<&'u Tuple>,
    right: &'u Tuple,
    cost_limit: u64,
    cost: u64,
    /// The charge that exceeded the limit.
    denied: u64,
    variables: Vec<ProofVariable>,
    columns: Vec<CandidateValues>,
    values: &'u Values,
    condition: Option<&'u Condition>,
    /// For each input of the condition, its variable (`None`: a root) and its column.
    inputs: Vec<(Option<usize>, usize)>,
    /// The same for the mirrored inputs. Empty except for [`ProofChecks::OneWay`].
    mirrored_inputs: Vec<(Option<usize>, usize)>,
    chosen: Vec<u32>,
    /// The position of each variable in the search order.
    ranks: Vec<usize>,
    /// For each variable, whether it is an output or an ancestor of one. Those are chosen first, and one choice of the
    /// others is enough. Empty except for a general `HAVING`, which asks for one column at a time.
    affects_output: Vec<bool>,
}

impl<'u> Proof<'u> {
    /// Returns the query's outputs for all satisfying choices, sorted and distinct, or `None` if `payer` cannot afford
    /// the search.
    pub(super) fn run(
        query: &'u Query,
        parts: &Parts,
        values: &'u Values,
        left: Option<&'u Tuple>,
        right: &'u Tuple,
        budget: &mut ResourceBudget,
        payer: Payer,
    ) -> Option<Vec<OutputNodes>> {
        let goal = ProofGoal { query, outputs: &query.key.outputs, checks: ProofChecks::All };
        Proof::solve(goal, parts, values, left, right, budget, payer)
    }

    /// Like [`Self::run`], with other outputs or fewer constraints.
    pub(super) fn solve(
        goal: ProofGoal<'u>,
        parts: &Parts,
        values: &'u Values,
        left: Option<&'u Tuple>,
        right: &'u Tuple,
        budget: &mut ResourceBudget,
        payer: Payer,
    ) -> Option<Vec<OutputNodes>> {
        let mut proof = Proof {
            left,
            right,
            cost_limit: budget.available_to(&payer),
            cost: 0,
            denied: 0,
            variables: Vec::new(),
            columns: Vec::new(),
            values,
            condition: goal
                .query
                .key
                .condition
                .as_ref()
                .filter(|_| matches!(goal.checks, ProofChecks::All | ProofChecks::OneWay)),
            inputs: Vec::new(),
            mirrored_inputs: Vec::new(),
            chosen: Vec::new(),
            ranks: Vec::new(),
            affects_output: Vec::new(),
        };
        let results = proof.results(goal, parts);
        let is_paid = budget.charge(payer.clone(), proof.cost);
        if results.is_none() {
            budget.charge(payer, proof.denied);
        }
        results.filter(|_| is_paid)
    }

    fn results(&mut self, goal: ProofGoal<'_>, parts: &Parts) -> Option<Vec<OutputNodes>> {
        self.charge(PROOF_COST)?;
        if !self.prepare(goal, parts)? {
            return Some(Vec::new());
        }
        // The condition is checked with the component of the variables that it reads, or at once if it reads only
        // roots.
        let read = self.inputs.iter().find_map(|(variable, _)| *variable);
        if read.is_none() && !self.condition_holds()? {
            return Some(Vec::new());
        }
        self.chosen = vec![0; self.variables.len()];
        self.ranks = vec![0; self.variables.len()];
        if goal.query.key.having().is_some() {
            self.affects_output = self.variables.iter().map(|variable| variable.output.is_some()).collect();
            for (at, variable) in self.variables.iter().enumerate().rev() {
                if let Some(parent) = variable.parent.filter(|_| self.affects_output[at]) {
                    self.affects_output[parent] = true;
                }
            }
        }
        // Each component multiplies the results so far.
        let mut results: Vec<OutputNodes> = vec![self.roots(goal.outputs, parts)];
        for component in self.components() {
            let outputs: Vec<usize> = component.iter().filter_map(|at| self.variables[*at].output).collect();
            let order = self.search_order(&component)?;
            let has_condition = read.is_some_and(|read| component.contains(&read));
            let found = self.backtrack(&order, &component, outputs.is_empty(), has_condition)?;
            if found.is_empty() {
                return Some(Vec::new());
            }
            if outputs.is_empty() {
                continue;
            }
            self.charge((results.len() as u64).saturating_mul(found.len() as u64).saturating_mul(CHOICE_COST))?;
            let mut combined = Vec::with_capacity(results.len() * found.len());
            for result in &results {
                for choice in &found {
                    let mut result = result.clone();
                    outputs.iter().zip(choice).for_each(|(output, node)| result[*output] = *node);
                    combined.push(result);
                }
            }
            results = combined;
        }
        results.sort_unstable();
        results.dedup();
        Some(results)
    }

    fn charge(&mut self, units: u64) -> Option<()> {
        let cost = self.cost.saturating_add(units);
        if cost > self.cost_limit {
            self.denied = units;
            return None;
        }
        self.cost = cost;
        Some(())
    }

    fn tuple(&self, is_left: bool) -> &'u Tuple {
        if is_left { self.left.unwrap_or(self.right) } else { self.right }
    }

    /// Returns the outputs with the roots filled in, and 0 for the nodes that are yet to be chosen.
    fn roots(&self, outputs: &[QueryOutput], parts: &Parts) -> OutputNodes {
        let root = |is_left: bool| self.tuple(is_left).bindings[0].node;
        outputs
            .iter()
            .map(|output| match parts.pattern_nodes[output.pattern_node].key.parent {
                None => root(output.is_left),
                Some(_) => 0,
            })
            .collect()
    }

    /// Creates the variables and their constraints. Returns false if a variable has no candidate, or an equality
    /// between the roots fails.
    fn prepare(&mut self, goal: ProofGoal<'_>, parts: &Parts) -> Option<bool> {
        let (ProofGoal { query, checks, .. }, values) = (goal, self.values);
        let mut variable_positions: HashMap<(bool, PatternNodeId), usize, FixedState> = HashMap::default();
        let mut outputs: HashMap<(bool, PatternNodeId), usize, FixedState> = HashMap::default();
        for (at, output) in goal.outputs.iter().enumerate() {
            outputs.entry((output.is_left, output.pattern_node)).or_insert(at);
        }
        let sides: [(bool, &QuerySide); 2] = [(true, &query.left), (false, &query.right)];
        for (is_left, side) in sides {
            for pattern_node in side.nodes.iter().skip(1) {
                let parent = parts.pattern_nodes[*pattern_node].key.parent;
                let parent = parent.and_then(|parent| variable_positions.get(&(is_left, parent)).copied());
                let candidates = self.tuple(is_left).binding_range(*pattern_node);
                // Pays for scanning the earlier bindings, at eight for a unit.
                self.charge(1 + u64::from(candidates.end) / 8)?;
                if candidates.is_empty() {
                    return Some(false);
                }
                let output = outputs.get(&(is_left, *pattern_node)).copied();
                variable_positions.insert((is_left, *pattern_node), self.variables.len());
                self.variables.push(ProofVariable {
                    is_left,
                    parent,
                    output,
                    candidates,
                    equalities: Vec::new(),
                    passes: Vec::new(),
                });
            }
        }
        for bound in query.key.bounds.iter().filter(|_| checks != ProofChecks::Equalities) {
            let (is_left, operand) = (bound.dimension.is_left, bound.dimension.operand);
            // The bounds of roots have been checked when the query was found.
            let Some(at) = variable_positions.get(&(is_left, parts.operands[operand].pattern_node)) else { continue };
            let (tuple, candidates) = (self.tuple(is_left), self.variables[*at].candidates.clone());
            self.charge(2 + 2 * candidates.len() as u64)?;
            let mut passes = vec![false; candidates.len()];
            for cell in tuple.cells_of(operand).filter(|cell| candidates.contains(&cell.binding)) {
                let position = (cell.binding - candidates.start) as usize;
                let has_passed = self.variables[*at].passes.get(position).is_none_or(|passed| *passed);
                passes[position] = has_passed && values.measure(cell.value).admits(bound.min);
            }
            self.variables[*at].passes = passes;
        }
        for input in self.condition.into_iter().flat_map(|condition| &condition.form.inputs) {
            let variable =
                variable_positions.get(&(input.is_left, parts.operands[input.operand].pattern_node)).copied();
            let column = self.add_column(input.is_left, variable, input.operand)?;
            self.inputs.push((variable, column));
        }
        for input in query.key.mirrored_inputs.as_deref().filter(|_| checks == ProofChecks::OneWay).unwrap_or_default()
        {
            let variable = variable_positions.get(&(input.is_left, input.pattern_node)).copied();
            let column = self.add_column(input.is_left, variable, input.operand)?;
            self.mirrored_inputs.push((variable, column));
        }
        for edge in &query.key.edges {
            let edge = &parts.edges[*edge];
            let position = |is_left: bool, operand: u32| {
                variable_positions.get(&(is_left, parts.operands[operand].pattern_node)).copied()
            };
            let (left, right) = (position(true, edge.left), position(false, edge.right));
            let columns = [self.add_column(true, left, edge.left)?, self.add_column(false, right, edge.right)?];
            if let Some(at) = left {
                self.variables[at].equalities.push(VariableEquality { other: right, columns });
            }
            if let Some(at) = right {
                self.variables[at].equalities.push(VariableEquality { other: left, columns: [columns[1], columns[0]] });
            }
            if left.is_none() && right.is_none() {
                let [left, right] = columns.map(|column| self.value(column, 0));
                if left.is_none() || left != right {
                    return Some(false);
                }
            }
        }
        Some(true)
    }

    /// Collects the values of a variable's candidates, or of the root, and returns the position of the new column.
    fn add_column(&mut self, is_left: bool, variable: Option<usize>, operand: OperandId) -> Option<usize> {
        let positions = variable.map_or(0..1, |at| self.variables[at].candidates.clone());
        self.charge(2 + positions.len() as u64)?;
        let mut values = vec![None; positions.len()];
        for cell in self.tuple(is_left).cells_of(operand) {
            if let Some(value) = cell.binding.checked_sub(positions.start).and_then(|at| values.get_mut(at as usize)) {
                *value = Some(cell.value);
            }
        }
        self.columns.push(CandidateValues { first: positions.start, values });
        Some(self.columns.len() - 1)
    }

    fn value(&self, column: usize, position: u32) -> Option<ValueId> {
        let CandidateValues { first, values } = &self.columns[column];
        values[(position - first) as usize]
    }

    /// Finds the connected components of the variables, by union-find.
    fn components(&self) -> Vec<Vec<usize>> {
        let mut group: Vec<usize> = (0..self.variables.len()).collect();
        fn top(group: &mut [usize], mut at: usize) -> usize {
            while group[at] != at {
                group[at] = group[group[at]];
                at = group[at];
            }
            at
        }
        for (number, variable) in self.variables.iter().enumerate() {
            let others =
                variable.parent.into_iter().chain(variable.equalities.iter().filter_map(|equality| equality.other));
            for other in others {
                let (a, b) = (top(&mut group, number), top(&mut group, other));
                group[a.max(b)] = a.min(b);
            }
        }
        let read: Vec<usize> = self.inputs.iter().filter_map(|(variable, _)| *variable).collect();
        for pair in read.windows(2) {
            let (a, b) = (top(&mut group, pair[0]), top(&mut group, pair[1]));
            group[a.max(b)] = a.min(b);
        }
        let mut components: Vec<Vec<usize>> = vec![Vec::new(); self.variables.len()];
        for number in 0..self.variables.len() {
            components[top(&mut group, number)].push(number);
        }
        components.retain(|component| !component.is_empty());
        components
    }

    /// Orders the variables of a component. Parents precede children. Among the rest, variables with more constraints
    /// on chosen variables come first, and then those with fewer candidates.
    fn search_order(&mut self, component: &[usize]) -> Option<Vec<usize>> {
        let mut order: Vec<usize> = Vec::with_capacity(component.len());
        let mut rest: Vec<usize> = component.to_vec();
        component.iter().for_each(|at| self.ranks[*at] = usize::MAX);
        while !rest.is_empty() {
            self.charge(rest.len() as u64)?;
            let is_chosen = |at: usize| self.ranks[at] != usize::MAX;
            let ready = |at: &usize| self.variables[*at].parent.is_none_or(is_chosen);
            let priority = |at: usize| {
                let variable = &self.variables[at];
                let compared = variable.equalities.iter().filter(|equality| equality.other.is_none_or(is_chosen));
                let has_parent = usize::from(variable.parent.is_some());
                (
                    self.affects_output.get(at).copied(),
                    compared.count() + has_parent,
                    std::cmp::Reverse(variable.candidates.len()),
                )
            };
            let next = (0..rest.len())
                .filter(|position| ready(&rest[*position]))
                .max_by_key(|position| priority(rest[*position]));
            // Parents precede children, so some variable is always ready.
            let next = rest.remove(next.unwrap_or(0));
            self.ranks[next] = order.len();
            order.push(next);
        }
        Some(order)
    }

    /// Returns the distinct choices for the output variables of a component.
    fn backtrack(
        &mut self,
        order: &[usize],
        component: &[usize],
        first_only: bool,
        has_condition: bool,
    ) -> Option<BTreeSet<OutputNodes>> {
        let mut found: BTreeSet<OutputNodes> = BTreeSet::new();
        // The stack of untried candidates, for each chosen variable and the next.
        let mut open = vec![self.candidates(order[0])];
        while let Some(rest) = open.last_mut() {
            let Some(position) = rest.next() else {
                open.pop();
                continue;
            };
            let at = order[open.len() - 1];
            self.charge(1 + self.variables[at].equalities.len() as u64 / 4)?;
            if !self.fits(at, position) {
                continue;
            }
            self.chosen[at] = position;
            if let Some(next) = order.get(open.len()) {
                open.push(self.candidates(*next));
                continue;
            }
            if has_condition && !self.condition_holds()? {
                continue;
            }
            self.charge(CHOICE_COST)?;
            let outputs = component.iter().filter(|at| self.variables[**at].output.is_some());
            let node = |at: &usize| self.tuple(self.variables[*at].is_left).bindings[self.chosen[*at] as usize].node;
            found.insert(outputs.map(node).collect());
            if first_only {
                break;
            }
            if !self.affects_output.is_empty() {
                open.truncate(order.partition_point(|at| self.affects_output[*at]));
            }
        }
        Some(found)
    }

    fn condition_holds(&mut self) -> Option<bool> {
        Some(self.holds_for_inputs(false)? && (self.mirrored_inputs.is_empty() || !self.holds_for_inputs(true)?))
    }

    fn holds_for_inputs(&mut self, are_mirrored: bool) -> Option<bool> {
        let Some(condition) = self.condition else { return Some(true) };
        let values = self.values;
        let inputs = if are_mirrored { &self.mirrored_inputs } else { &self.inputs };
        let read = inputs.iter().map(|(variable, column)| {
            self.value(*column, variable.map_or(0, |at| self.chosen[at])).map(|value| values.verbatim(value))
        });
        let Some(read) = read.collect::<Option<SmallVec<&str, 4>>>() else { return Some(false) };
        let mut remaining = self.cost_limit - self.cost;
        let holds = condition.holds(&read, &mut remaining);
        self.cost = self.cost_limit - remaining;
        // If the evaluation ran out of budget, one extra unit makes the charge fail.
        self.charge(u64::from(holds.is_none()))?;
        holds
    }

    /// Returns the candidates below the node that is chosen for the variable's parent.
    fn candidates(&self, at: usize) -> Range<u32> {
        let ProofVariable { parent, candidates, is_left, .. } = &self.variables[at];
        let Some(parent) = parent else { return candidates.clone() };
        let above = self.chosen[*parent];
        let bindings = &self.tuple(*is_left).bindings[candidates.start as usize..candidates.end as usize];
        let position = |is_before: &dyn Fn(u32) -> bool| {
            candidates.start + bindings.partition_point(|binding| is_before(binding.parent)) as u32
        };
        position(&|parent| parent < above)..position(&|parent| parent <= above)
    }

    /// Whether a candidate passes its thresholds, and its equalities with the variables chosen so far.
    fn fits(&self, at: usize, position: u32) -> bool {
        let ProofVariable { candidates, equalities: equal, passes, .. } = &self.variables[at];
        if passes.get((position - candidates.start) as usize) == Some(&false) {
            return false;
        }
        equal.iter().all(|VariableEquality { other, columns }| {
            let other_position = match other {
                None => 0,
                Some(other) if self.ranks[*other] < self.ranks[at] => self.chosen[*other],
                Some(_) => return true,
            };
            let value = self.value(columns[0], position);
            value.is_some() && value == self.value(columns[1], other_position)
        })
    }
}
