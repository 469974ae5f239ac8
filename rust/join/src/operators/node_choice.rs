//! Which nodes of two tuples satisfy a query: needed where edges alone do not decide, since a value joins only if the
//! nodes that hold it hang together as the patterns say, and satisfy the condition together.

use crate::plan::budget::{Payer, RemainingBudget};
use crate::plan::conditions::Condition;
use crate::plan::parts::{DefinitionId, OperandId, Parts};
use crate::plan::query::{Output, Query, Side};
use crate::state::found::Given;
use crate::state::measures::measure_of;
use crate::state::tuple::Tuple;
use crate::state::values::{ValueId, Values};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::Range;

/// What a proof costs at least, and what one choice of nodes costs that it keeps.
const NODE_CHOICE: u64 = 20;
const CHOICE: u64 = 10;

/// What a choice of nodes has to satisfy. The thresholds of roots are never checked here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checks {
    /// The thresholds of the blocks, the equalities and the condition.
    All,
    /// The thresholds of the blocks and the equalities.
    Blocks,
    /// The equalities.
    Equalities,
}

/// Which choices of a query's nodes are asked for.
#[derive(Clone, Copy)]
pub struct Question<'q> {
    /// The query.
    pub query: &'q Query,
    /// The nodes to be given out, each once.
    pub outputs: &'q [Output],
    /// What they have to satisfy.
    pub checks: Checks,
}

/// A pattern node that has to be given a node.
struct Variable {
    is_left: bool,
    /// The place of its parent among the variables; None: the root.
    parent: Option<usize>,
    /// The place of its node in what is given out.
    output: Option<usize>,
    /// Its candidates: places among its tuple's bindings, which are sorted by the nodes that they hang from.
    candidates: Range<u32>,
    equal: Vec<Equality>,
    /// For each candidate whether it reaches the bounds of the query; empty if there are none.
    passes: Vec<bool>,
}

/// What a variable has to equal.
struct Equality {
    /// The other variable; None: the root of the other tuple.
    other: Option<usize>,
    /// Its own column of values and the other's.
    columns: [usize; 2],
}

/// Values of the candidates of a variable as one operand.
struct Column {
    first: u32,
    values: Vec<Option<ValueId>>,
}

/// Enumerates; `left` is None for a query of one block.
pub struct NodeChoice<'u> {
    left: Option<&'u Tuple>,
    right: &'u Tuple,
    cost_limit: u64,
    cost: u64,
    /// What it would have needed to go on.
    missing: u64,
    variables: Vec<Variable>,
    columns: Vec<Column>,
    values: &'u Values,
    condition: Option<&'u Condition>,
    /// For each input of the condition its variable (None: a root) and its column.
    inputs: Vec<(Option<usize>, usize)>,
    chosen: Vec<u32>,
    /// The place of each variable in the order in which they are chosen.
    ranks: Vec<usize>,
    /// For each variable whether it is given out or above one that is. These are chosen first, and one choice of the others
    /// will do. Empty, except for a total with columns, which asks for one column at a time.
    leads: Vec<bool>,
}

impl<'u> NodeChoice<'u> {
    /// The different choices of nodes that satisfy a query, as it gives them out, in order; None if finding them costs
    /// more than `payer` has left for it.
    pub fn run(
        query: &'u Query,
        parts: &Parts,
        values: &'u Values,
        left: Option<&'u Tuple>,
        right: &'u Tuple,
        remaining: &mut RemainingBudget,
        payer: Payer,
    ) -> Option<Vec<Given>> {
        let question = Question { query, outputs: &query.key.outputs, checks: Checks::All };
        NodeChoice::ask(question, parts, values, left, right, remaining, payer)
    }

    /// The same for other nodes than the query gives out, or for a part of what it asks.
    pub fn ask(
        question: Question<'u>,
        parts: &Parts,
        values: &'u Values,
        left: Option<&'u Tuple>,
        right: &'u Tuple,
        remaining: &mut RemainingBudget,
        payer: Payer,
    ) -> Option<Vec<Given>> {
        let mut node_choice = NodeChoice {
            left,
            right,
            cost_limit: remaining.left(&payer),
            cost: 0,
            missing: 0,
            variables: Vec::new(),
            columns: Vec::new(),
            values,
            condition: question.query.key.condition.as_ref().filter(|_| question.checks == Checks::All),
            inputs: Vec::new(),
            chosen: Vec::new(),
            ranks: Vec::new(),
            leads: Vec::new(),
        };
        let results = node_choice.results(question, parts);
        let is_paid = remaining.charge(payer.clone(), node_choice.cost);
        if results.is_none() {
            remaining.charge(payer, node_choice.missing);
        }
        results.filter(|_| is_paid)
    }

    fn results(&mut self, question: Question<'_>, parts: &Parts) -> Option<Vec<Given>> {
        self.charge(NODE_CHOICE)?;
        if !self.prepare(question, parts)? {
            return Some(Vec::new());
        }
        // The condition is checked with the group of the variables that it reads, or at once if it reads roots alone.
        let read = self.inputs.iter().find_map(|(variable, _)| *variable);
        if read.is_none() && !self.holds()? {
            return Some(Vec::new());
        }
        self.chosen = vec![0; self.variables.len()];
        self.ranks = vec![0; self.variables.len()];
        if question.query.key.having().is_some() {
            self.leads = self.variables.iter().map(|variable| variable.output.is_some()).collect();
            for (at, variable) in self.variables.iter().enumerate().rev() {
                if let Some(parent) = variable.parent.filter(|_| self.leads[at]) {
                    self.leads[parent] = true;
                }
            }
        }
        // Variables that neither hang together nor are compared are chosen on their own.
        let mut results: Vec<Given> = vec![self.roots(question.outputs, parts)];
        for component in self.components() {
            let outputs: Vec<usize> = component.iter().filter_map(|at| self.variables[*at].output).collect();
            let order = self.order(&component)?;
            let has_condition = read.is_some_and(|read| component.contains(&read));
            let found = self.choose(&order, &component, outputs.is_empty(), has_condition)?;
            if found.is_empty() {
                return Some(Vec::new());
            }
            if outputs.is_empty() {
                continue;
            }
            self.charge((results.len() as u64).saturating_mul(found.len() as u64).saturating_mul(CHOICE))?;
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

    fn charge(&mut self, tuples: u64) -> Option<()> {
        let cost = self.cost.saturating_add(tuples);
        if cost > self.cost_limit {
            self.missing = tuples;
            return None;
        }
        self.cost = cost;
        Some(())
    }

    fn tuple(&self, is_left: bool) -> &'u Tuple {
        if is_left { self.left.unwrap_or(self.right) } else { self.right }
    }

    /// The nodes given out, roots filled in.
    fn roots(&self, outputs: &[Output], parts: &Parts) -> Given {
        let root = |is_left: bool| self.tuple(is_left).bindings[0].node;
        outputs
            .iter()
            .map(|output| match parts.definitions[output.definition].key.parent {
                None => root(output.is_left),
                Some(_) => 0,
            })
            .collect()
    }

    /// Makes the variables; false if one has no node at all.
    fn prepare(&mut self, question: Question<'_>, parts: &Parts) -> Option<bool> {
        let (Question { query, checks, .. }, values) = (question, self.values);
        let mut numbers: HashMap<(bool, DefinitionId), usize, FixedState> = HashMap::default();
        let mut outputs: HashMap<(bool, DefinitionId), usize, FixedState> = HashMap::default();
        for (at, output) in question.outputs.iter().enumerate() {
            outputs.entry((output.is_left, output.definition)).or_insert(at);
        }
        let sides: [(bool, &Side); 2] = [(true, &query.left), (false, &query.right)];
        for (is_left, side) in sides {
            for definition in side.nodes.iter().skip(1) {
                let parent = parts.definitions[*definition].key.parent;
                let parent = parent.and_then(|parent| numbers.get(&(is_left, parent)).copied());
                let candidates = self.tuple(is_left).places(*definition);
                // Nodes are passed that are before them.
                self.charge(1 + u64::from(candidates.end) / 8)?;
                if candidates.is_empty() {
                    return Some(false);
                }
                let output = outputs.get(&(is_left, *definition)).copied();
                numbers.insert((is_left, *definition), self.variables.len());
                self.variables.push(Variable {
                    is_left,
                    parent,
                    output,
                    candidates,
                    equal: Vec::new(),
                    passes: Vec::new(),
                });
            }
        }
        for bound in query.key.bounds.iter().filter(|_| checks != Checks::Equalities) {
            let (is_left, operand) = (bound.dimension.is_left, bound.dimension.operand);
            // The bounds of roots have been checked when the query was found.
            let Some(at) = numbers.get(&(is_left, parts.operands[operand].definition)) else { continue };
            let (tuple, candidates) = (self.tuple(is_left), self.variables[*at].candidates.clone());
            self.charge(2 + 2 * candidates.len() as u64)?;
            let mut passes = vec![false; candidates.len()];
            for cell in tuple.cells_of(operand).filter(|cell| candidates.contains(&cell.binding)) {
                let place = (cell.binding - candidates.start) as usize;
                let has_passed = self.variables[*at].passes.get(place).is_none_or(|passed| *passed);
                passes[place] = has_passed && measure_of(cell, values) >= bound.least;
            }
            self.variables[*at].passes = passes;
        }
        for input in self.condition.into_iter().flat_map(|condition| &condition.form.inputs) {
            let variable = numbers.get(&(input.is_left, parts.operands[input.operand].definition)).copied();
            let column = self.column(input.is_left, variable, input.operand)?;
            self.inputs.push((variable, column));
        }
        for edge in &query.key.edges {
            let edge = &parts.edges[*edge];
            let place =
                |is_left: bool, operand: u32| numbers.get(&(is_left, parts.operands[operand].definition)).copied();
            let (left, right) = (place(true, edge.left), place(false, edge.right));
            let columns = [self.column(true, left, edge.left)?, self.column(false, right, edge.right)?];
            if let Some(at) = left {
                self.variables[at].equal.push(Equality { other: right, columns });
            }
            if let Some(at) = right {
                self.variables[at].equal.push(Equality { other: left, columns: [columns[1], columns[0]] });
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

    /// Looks up the values of a variable's candidates, or of the root.
    fn column(&mut self, is_left: bool, variable: Option<usize>, operand: OperandId) -> Option<usize> {
        let places = variable.map_or(0..1, |at| self.variables[at].candidates.clone());
        self.charge(2 + places.len() as u64)?;
        let mut values = vec![None; places.len()];
        for cell in self.tuple(is_left).cells_of(operand) {
            if let Some(value) = cell.binding.checked_sub(places.start).and_then(|at| values.get_mut(at as usize)) {
                *value = Some(cell.value);
            }
        }
        self.columns.push(Column { first: places.start, values });
        Some(self.columns.len() - 1)
    }

    fn value(&self, column: usize, place: u32) -> Option<ValueId> {
        let Column { first, values } = &self.columns[column];
        values[(place - first) as usize]
    }

    /// Groups of variables that hang together.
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
            let others = variable.parent.into_iter().chain(variable.equal.iter().filter_map(|equality| equality.other));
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

    /// The order in which a group's variables are chosen: parents before children, and those first that are compared
    /// with chosen ones.
    fn order(&mut self, component: &[usize]) -> Option<Vec<usize>> {
        let mut order: Vec<usize> = Vec::with_capacity(component.len());
        let mut rest: Vec<usize> = component.to_vec();
        component.iter().for_each(|at| self.ranks[*at] = usize::MAX);
        while !rest.is_empty() {
            self.charge(rest.len() as u64)?;
            let is_chosen = |at: usize| self.ranks[at] != usize::MAX;
            let ready = |at: &usize| self.variables[*at].parent.is_none_or(is_chosen);
            let ties = |at: usize| {
                let variable = &self.variables[at];
                let compared = variable.equal.iter().filter(|equality| equality.other.is_none_or(is_chosen));
                let hangs = usize::from(variable.parent.is_some());
                (self.leads.get(at).copied(), compared.count() + hangs, std::cmp::Reverse(variable.candidates.len()))
            };
            let next = (0..rest.len()).filter(|place| ready(&rest[*place])).max_by_key(|place| ties(rest[*place]));
            // Parents come before children, so that there is always one that is ready.
            let next = rest.remove(next.unwrap_or(0));
            self.ranks[next] = order.len();
            order.push(next);
        }
        Some(order)
    }

    /// The different choices for the variables of a group that are given out; the first one will do for `any`.
    fn choose(
        &mut self,
        order: &[usize],
        component: &[usize],
        any: bool,
        has_condition: bool,
    ) -> Option<BTreeSet<Given>> {
        let mut found: BTreeSet<Given> = BTreeSet::new();
        // The candidates that are left, of as many variables as have been chosen and the next.
        let mut open = vec![self.candidates(order[0])];
        while let Some(rest) = open.last_mut() {
            let Some(place) = rest.next() else {
                open.pop();
                continue;
            };
            let at = order[open.len() - 1];
            self.charge(1 + self.variables[at].equal.len() as u64 / 4)?;
            if !self.fits(at, place) {
                continue;
            }
            self.chosen[at] = place;
            if let Some(next) = order.get(open.len()) {
                open.push(self.candidates(*next));
                continue;
            }
            if has_condition && !self.holds()? {
                continue;
            }
            self.charge(CHOICE)?;
            let given = component.iter().filter(|at| self.variables[**at].output.is_some());
            let node = |at: &usize| self.tuple(self.variables[*at].is_left).bindings[self.chosen[*at] as usize].node;
            found.insert(given.map(node).collect());
            if any {
                break;
            }
            if !self.leads.is_empty() {
                open.truncate(order.partition_point(|at| self.leads[*at]));
            }
        }
        Some(found)
    }

    /// Whether the chosen nodes satisfy the condition, if there is one.
    fn holds(&mut self) -> Option<bool> {
        let Some(condition) = self.condition else { return Some(true) };
        let values = self.values;
        let read = self.inputs.iter().map(|(variable, column)| {
            self.value(*column, variable.map_or(0, |at| self.chosen[at])).map(|value| values.whole(value))
        });
        let Some(read) = read.collect::<Option<SmallVec<[&str; 4]>>>() else { return Some(false) };
        let mut left = self.cost_limit - self.cost;
        let holds = condition.holds(&read, &mut left);
        self.cost = self.cost_limit - left;
        // Where that was not enough, this asks for more.
        self.charge(u64::from(holds.is_none()))?;
        holds
    }

    /// The candidates that hang from what is chosen.
    fn candidates(&self, at: usize) -> Range<u32> {
        let Variable { parent, candidates, is_left, .. } = &self.variables[at];
        let Some(parent) = parent else { return candidates.clone() };
        let above = self.chosen[*parent];
        let bindings = &self.tuple(*is_left).bindings[candidates.start as usize..candidates.end as usize];
        let place = |is_before: &dyn Fn(u32) -> bool| {
            candidates.start + bindings.partition_point(|binding| is_before(binding.parent)) as u32
        };
        place(&|parent| parent < above)..place(&|parent| parent <= above)
    }

    /// Whether a node reaches its bounds and equals what is chosen.
    fn fits(&self, at: usize, place: u32) -> bool {
        let Variable { candidates, equal, passes, .. } = &self.variables[at];
        if passes.get((place - candidates.start) as usize) == Some(&false) {
            return false;
        }
        equal.iter().all(|Equality { other, columns }| {
            let other_place = match other {
                None => 0,
                Some(other) if self.ranks[*other] < self.ranks[at] => self.chosen[*other],
                Some(_) => return true,
            };
            let value = self.value(columns[0], place);
            value.is_some() && value == self.value(columns[1], other_place)
        })
    }
}
