//! Finds the results of a pair once for each group of a quiet class, without listing the queries that it satisfies.
//!
//! Each choice of nodes gives measures for all thresholds and constants. These bound the audience of its result.

use super::saturation::PairKey;
use super::{BLOCK_COST, JoinRun, PairOperator, RESULT_COST};
use crate::collections::point_sets::PointSet;
use crate::ids::ValueId;
use crate::operators::proof::{Proof, ProofChecks, ProofGoal};
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::conditions::{Form, VariantEvaluator};
use crate::plan::parts::{OperandId, QueryId};
use crate::plan::patterns::bounds::Measures;
use crate::plan::patterns::measures::{Measure, admitted_points};
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryOutput};
use crate::plan::quiet::classes::{QuietClass, QuietId, axes};
use crate::plan::quiet::members::{Audience, MemberSubset, of_versions};
use crate::state::results::query_result::{OutputNodes, QueryResult};
use crate::state::tuples::tuple::Tuple;
use smallvec::SmallVec;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The cost of testing one choice of nodes, apart from evaluating and searching.
const CHOICE_COST: u64 = 20;
/// Several choices may have the same outputs, so a result is compared with this many before it.
const COMPARED_RESULTS: usize = 8;

/// A new tuple and a stored partner, for the queries of a class.
#[derive(Clone, Copy)]
pub(super) struct ClassPair<'p, 't> {
    pub(super) class: &'p QuietClass,
    /// Any query of the class.
    pub(super) query: &'p Query,
    pub(super) tuple: &'t Tuple,
    pub(super) partner: &'t Tuple,
    pub(super) is_left: bool,
}

impl ClassPair<'_, '_> {
    fn side(&self, is_left: bool) -> &Tuple {
        if is_left == self.is_left { self.tuple } else { self.partner }
    }

    fn gap(&self) -> i64 {
        self.side(false).time.saturating_sub(self.side(true).time)
    }

    fn versions(&self) -> RangeInclusive<u64> {
        self.tuple.since.max(self.partner.since)..=self.tuple.version.min(self.partner.version)
    }

    fn binding_count(&self, node: &QueryOutput) -> usize {
        self.side(node.is_left).binding_range(node.pattern_node).len()
    }
}

/// The members whose window has one of `gaps`, and whose thresholds the `measures` reach.
pub(super) fn passing_blocks(gaps: (i64, i64), versions: &RangeInclusive<u64>, measures: &[Measure]) -> PointSet {
    PointSet::intersection([
        admitted_points(axes::FIRST_BOUND, measures),
        PointSet::range(axes::MIN_GAP, i64::MIN..=gaps.1),
        PointSet::range(axes::WINDOW, gaps.0..=i64::MAX),
        of_versions(versions),
    ])
}

fn node_of(population: &Population, is_left: bool, operand: OperandId) -> QueryOutput {
    QueryOutput { is_left, pattern_node: population.parts().operands[operand].pattern_node }
}

fn evaluator(class: QuietId, budget: &mut ResourceBudget) -> impl VariantEvaluator {
    move |_, form: &Form, values: &[&str]| {
        let allowance = budget.available_to(&Payer::QuietGroup(class));
        let mut rest = allowance;
        let result = form.evaluate(values, &mut rest);
        // If the evaluation used up the allowance, the added unit makes the charge fail.
        budget.spend(Payer::QuietGroup(class), allowance - rest + 1).then_some(result)?
    }
}

impl PairOperator<'_> {
    /// Emits the results of a pair for a class. Returns false if its queries must be checked one by one instead.
    pub(super) fn pair_for_class<'p>(&self, run: &mut JoinRun<'p>, pair: ClassPair<'p, '_>) -> bool {
        let (population, ClassPair { class, query, .. }) = (run.population, pair);
        let (left, right, payer) = (pair.side(true), pair.side(false), Payer::QuietGroup(class.id));
        if !self.state.shares_quiet_class(class) || run.budget.is_excluded(&payer) {
            return false;
        }
        if pair.gap() <= 0 {
            if self.excludes_tie(query, left, right) {
                return true;
            }
            let has_twins = || {
                let of_run = run.done.iter().chain(&run.waiting);
                query.key.mirrored_inputs.is_some() || !self.twins_of(population, of_run, query, right, true).is_empty()
            };
            if self.twin_test(query, left, right).is_some() && has_twins() {
                return false;
            }
        }
        if [left, right].iter().any(|tuple| self.state.is_late_for(tuple, query.stream_set)) {
            return true;
        }
        let Some(outputs) = nodes_to_choose(population, pair) else { return false };
        let is_single = |is_left, pattern_node| pair.binding_count(&QueryOutput { is_left, pattern_node }) == 1;
        let mut sides = [(true, &query.left), (false, &query.right)].into_iter();
        if sides.all(|(is_left, side)| side.nodes.iter().all(|id| is_single(is_left, *id))) {
            let bindings = outputs.iter().filter_map(|node| pair.side(node.is_left).binding(node.pattern_node));
            self.emit_choice(run, pair, &outputs, &bindings.map(|binding| binding.node).collect());
        } else if self.may_pass_blocks(population, pair) {
            let (goal, budget) =
                (ProofGoal { query, outputs: &outputs, checks: ProofChecks::Equalities }, &mut run.budget.cost);
            let choices = Proof::solve(goal, population.parts(), &self.state.values, Some(left), right, budget, payer);
            for choice in choices.iter().flatten() {
                self.emit_choice(run, pair, &outputs, choice);
            }
        }
        true
    }

    /// Whether a member admits the gap and the largest measures of a pair.
    fn may_pass_blocks(&self, population: &Population, pair: ClassPair<'_, '_>) -> bool {
        let all = Measures::of(pair.side(false), Some(pair.side(true)), population.parts(), &self.state.values);
        let measures: Option<Vec<_>> =
            pair.class.dimensions.iter().map(|dimension| all.get(*dimension).cloned()).collect();
        measures.is_some_and(|measures| {
            let passing = passing_blocks((pair.gap(), pair.gap()), &pair.versions(), &measures);
            pair.class.all_members(population).any(|corners| passing.decide(corners) != Some(false))
        })
    }

    /// Emits the result of one choice of nodes for `outputs`, to each group that is not saturated.
    fn emit_choice<'p>(
        &self,
        run: &mut JoinRun<'p>,
        pair: ClassPair<'p, '_>,
        outputs: &[QueryOutput],
        choice: &OutputNodes,
    ) {
        let (population, key) = (run.population, &pair.query.key);
        let value_of = |is_left, operand| {
            let position = outputs.iter().position(|node| *node == node_of(population, is_left, operand))?;
            pair.side(is_left).value_at(operand, choice[position])
        };
        let (nodes, sides) =
            (OutputNodes::from(&choice[..key.outputs.len()]), [true, false].map(|side| Some(pair.side(side))));
        let quiet_key = PairKey::of(population, key, [pair.tuple, pair.partner], pair.is_left, &nodes);
        let all = pair.class.all_members(population);
        let members = quiet_key.as_ref().and_then(|key| run.saturation.unsaturated(pair.class.id, key)).unwrap_or(&all);
        let audiences = self.find_audiences(population, pair, members, value_of, &mut run.budget.cost);
        for (query, for_group) in audiences.into_iter().flatten() {
            let blocks = (pair.tuple.roots.len() + pair.partner.roots.len()) as u64;
            if !run.budget.cost.charge(Payer::QuietGroup(for_group.0), RESULT_COST + BLOCK_COST * blocks) {
                continue;
            }
            let result = QueryResult {
                key: self.state.quiet_keys(key, sides, &nodes),
                for_group: Some(Arc::new(for_group)),
                ..self.state.query_result(query, sides, nodes.clone())
            };
            let is_redundant = |earlier: &QueryResult| {
                earlier.for_group.as_deref().zip(result.for_group.as_deref()).is_some_and(|(known, new)| {
                    known.0 == new.0 && earlier.has_same_content(&result) && known.1.includes(&new.1)
                })
            };
            if run.output.results.iter().rev().take(COMPARED_RESULTS).any(is_redundant) {
                continue;
            }
            if let Some(quiet_key) = quiet_key.as_ref().filter(|_| !self.may_withdraw(pair.partner)) {
                self.saturate_audience(run, pair.class, quiet_key, &result);
            }
            run.output.results.push(result);
        }
    }

    /// Returns a query and the audience for each group in which one of `members` gets the result of a choice. `value_of`
    /// reads an operand of the left or right side at the chosen node. Returns `None` if no constants can be satisfied.
    fn find_audiences(
        &self,
        population: &Population,
        pair: ClassPair<'_, '_>,
        members: &MemberSubset<'_>,
        value_of: impl Fn(bool, OperandId) -> Option<ValueId>,
        budget: &mut ResourceBudget,
    ) -> Option<Vec<(QueryId, (QuietId, Audience))>> {
        let (class, key, values) = (pair.class, &pair.query.key, &self.state.values);
        let (payer, mut cost) = (Payer::QuietGroup(class.id), 0);
        (!members.is_empty() && budget.charge(payer.clone(), CHOICE_COST)).then_some(())?;
        let measures = class.dimensions.iter().map(|dimension| value_of(dimension.is_left, dimension.operand));
        let measures: SmallVec<Measure, 4> =
            measures.map(|value| Some(values.measure(value?))).collect::<Option<_>>()?;
        let (mut passing, mut test) = (passing_blocks((pair.gap(), pair.gap()), &pair.versions(), &measures), None);
        if let Some(condition) = &key.condition {
            let inputs = condition
                .form
                .inputs
                .iter()
                .map(|input| Some(values.verbatim(value_of(input.is_left, input.operand)?)));
            let inputs: SmallVec<&str, 4> = inputs.collect::<Option<_>>()?;
            if let Some(terms) = &class.terms {
                cost += test.insert(terms.test(&inputs)).preselect(budget.available_to(&payer));
            } else {
                let measures = evaluator(class.id, budget)(0, &condition.form, &inputs)?.measures?;
                passing = PointSet::intersection([PointSet::below(class.first_condition_axis(), &measures), passing]);
            }
        }
        let groups = population.find_quiet_groups(members, |corners| {
            cost += 1;
            passing.decide(corners) != Some(false)
                && test
                    .as_ref()
                    .is_none_or(|test| test.decide(corners, false, &mut evaluator(class.id, budget)) != Some(false))
        });
        budget.spend(payer, cost).then_some(())?;
        let audiences = groups.into_iter().filter_map(|(group, query)| {
            let tree = population.quiet_groups.get(group)?.tree(population);
            let terms = test.as_ref().map(|test| test.satisfied(tree.corners(), &mut evaluator(class.id, budget)));
            let points = PointSet::intersection([passing.clone()].into_iter().chain(terms));
            Some((query, (group, Audience::new(tree, pair.versions(), &points)?)))
        });
        Some(audiences.collect())
    }
}

/// Returns the outputs of the queries, followed by the other nodes that `WHERE` and the thresholds read. Returns `None` if
/// trying all combinations of the added nodes would cost more than a proof for each query.
fn nodes_to_choose(population: &Population, pair: ClassPair<'_, '_>) -> Option<SmallVec<QueryOutput, 8>> {
    let mut nodes = SmallVec::<_, 8>::from(&pair.query.key.outputs[..]);
    for input in pair.query.key.condition.iter().flat_map(|condition| &condition.form.inputs) {
        let node = node_of(population, input.is_left, input.operand);
        nodes.extend((!nodes.contains(&node)).then_some(node));
    }
    for dimension in pair.class.dimensions.iter() {
        let node = node_of(population, dimension.is_left, dimension.operand);
        nodes.extend((!nodes.contains(&node)).then_some(node));
    }
    let counts = nodes[pair.query.key.outputs.len()..].iter().map(|node| pair.binding_count(node));
    (counts.fold(1, usize::saturating_mul) <= pair.class.query_count).then_some(nodes)
}
