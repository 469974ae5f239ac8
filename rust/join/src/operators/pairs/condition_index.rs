//! Finds the queries with a `WHERE` that a pair of tuples satisfies.
//!
//! Queries are grouped by form. Each form is evaluated once for the pair, which gives measures. One search of a
//! `BoundIndex` then compares those with the constants of all queries, together with their windows and the thresholds
//! of their blocks. A family is one group too, whose terms are evaluated as the search needs them.

use super::decisions::CandidateQuery;
use crate::collections::kd_tree::Corners;
use crate::ids::ValueId;
use crate::operators::proof::{Proof, ProofChecks, ProofGoal};
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::conditions::{Condition, ConditionInput, Coordinates, Form, FormId, TermTable};
use crate::plan::parts::QueryId;
use crate::plan::patterns::bounds::{Bound, BoundIndex, Dimension, Measures};
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryKey, QueryOutput};
use crate::plan::registration::change_log::QueryChange;
use crate::state::State;
use crate::state::hot_keys::summary_pairs::SummaryPair;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Values;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::NodeId;
use sardonyx_index::cache_lines::prefetch;
use smallvec::SmallVec;

/// The cost of visiting a form, in addition to evaluating it.
const FORM_COST: u64 = 5;
/// Fewer pairs are tested only for all queries of a form together.
const MIN_REFINED_PAIRS: usize = 9;

#[derive(Clone, Copy, Debug)]
pub(super) struct TuplePair<'p> {
    pub(super) left: &'p Tuple,
    pub(super) right: &'p Tuple,
    values: &'p Values,
}

impl<'p> TuplePair<'p> {
    pub(super) fn new(state: &'p State, left: &'p Tuple, right: &'p Tuple) -> TuplePair<'p> {
        TuplePair { left, right, values: &state.values }
    }

    fn tuple(&self, is_left: bool) -> &'p Tuple {
        if is_left { self.left } else { self.right }
    }
}

/// The queries with conditions in one cached decision (`decisions.rs`), which updates the index after registrations.
#[derive(Clone, Debug, Default)]
pub(super) struct ConditionIndex {
    groups: Vec<FormGroup>,
}

/// Queries with the same form or family, edges and pattern nodes, which therefore have the same choices of nodes in a pair. A
/// group is never empty.
#[derive(Clone, Debug)]
struct FormGroup {
    form: FormId,
    any_query: QueryId,
    terms: Option<TermTable>,
    /// Lower limits of the bounds of all conditions. They are not raised when a query is removed.
    min_bounds: Coordinates,
    count: usize,
    members: BoundIndex<CandidateQuery>,
}

/// Returns the bounds of a query's blocks and condition. A dummy bound of 0, which always passes, lies between them,
/// because the index needs at least one bound.
fn all_bounds(key: &QueryKey) -> impl Iterator<Item = Bound> {
    let minimums = [0].into_iter().chain(key.condition.iter().flat_map(Condition::coordinates));
    let condition_bounds =
        minimums.zip(0..).map(|(min, number)| Bound { dimension: Dimension::of_condition(number), min });
    key.bounds.iter().copied().chain(key.gap_bounds()).chain(condition_bounds)
}

fn group_key(query: &Query) -> impl Eq + std::hash::Hash + use<'_> {
    (query.form, &query.key.edges, &query.left.nodes, &query.right.nodes)
}

impl FormGroup {
    fn new(members: &[CandidateQuery], population: &Population) -> FormGroup {
        let (first, key) = (members[0].query, |member: &CandidateQuery| &population.queries()[member.query].key);
        let mut group = FormGroup {
            form: population.queries()[first].form.unwrap_or_default(),
            any_query: first,
            terms: key(&members[0]).condition.as_ref().and_then(TermTable::for_family_of),
            min_bounds: key(&members[0]).condition.as_ref().map(Condition::coordinates).unwrap_or_default(),
            count: 0,
            members: BoundIndex::new(members.iter().map(|member| (*member, member.window, all_bounds(key(member))))),
        };
        members.iter().for_each(|member| group.add_bounds(key(member)));
        group
    }

    fn count_terms(&mut self, key: &QueryKey, is_added: bool) {
        if let Some((terms, condition)) = self.terms.as_mut().zip(key.condition.as_ref()) {
            terms.count(condition, is_added);
        }
    }

    fn add_bounds(&mut self, key: &QueryKey) {
        self.count_terms(key, true);
        self.count += 1;
        let bounds = key.condition.iter().flat_map(Condition::coordinates);
        self.min_bounds.iter_mut().zip(bounds).for_each(|(min, bound)| *min = bound.min(*min));
    }
}

impl ConditionIndex {
    /// Starts loading the first groups.
    pub(super) fn prefetch(&self) {
        prefetch(&*self.groups);
    }

    pub(super) fn any_query(&self) -> Option<QueryId> {
        self.groups.first().map(|group| group.any_query)
    }

    pub(super) fn new(queries: Vec<CandidateQuery>, population: &Population) -> ConditionIndex {
        let mut numbers = HashMap::<_, usize, FixedState>::default();
        let mut groups: Vec<Vec<CandidateQuery>> = Vec::new();
        for candidate in queries {
            let number = *numbers.entry(group_key(&population.queries()[candidate.query])).or_insert_with(|| {
                groups.push(Vec::new());
                groups.len() - 1
            });
            groups[number].push(candidate);
        }
        ConditionIndex { groups: groups.iter().map(|members| FormGroup::new(members, population)).collect() }
    }

    /// Adds a query with a condition. All queries of the index must be in the population.
    pub(super) fn insert(&mut self, candidate: CandidateQuery, population: &Population) {
        let query = &population.queries()[candidate.query];
        match self.groups.iter_mut().find(|group| group_key(&population.queries()[group.any_query]) == group_key(query))
        {
            Some(group) => {
                group.members.insert(candidate, candidate.window, all_bounds(&query.key));
                group.add_bounds(&query.key);
            }
            None => self.groups.push(FormGroup::new(&[candidate], population)),
        }
    }

    /// Removes a query, and returns whether it was present.
    pub(super) fn remove(&mut self, QueryChange { query, key, form, .. }: &QueryChange) -> bool {
        let remove = |group: &mut FormGroup| {
            Some(group.form) == *form
                && group.members.remove(|member| member.query == *query, key.max_distance(), all_bounds(key))
        };
        let Some(position) = self.groups.iter_mut().position(remove) else { return false };
        let group = &mut self.groups[position];
        group.count_terms(key, false);
        match group.members.any_item() {
            Some(other) => (group.any_query, group.count) = (other.query, group.count - 1),
            None => _ = self.groups.remove(position),
        }
        true
    }

    pub(super) fn longest_window(&self) -> i64 {
        self.groups.iter().map(|group| group.members.max_window).fold(i64::MIN, i64::max)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.groups
            .iter()
            .map(|group| {
                size_of_val(group)
                    + group.members.memory_bytes()
                    + group.terms.as_ref().map_or(0, TermTable::memory_bytes)
            })
            .sum()
    }

    /// Returns false only if no query with a window of at least `gap` holds for any pair from the two summaries.
    pub(super) fn may_hold(
        &self,
        population: &Population,
        pairs: SummaryPair<'_>,
        gap: i64,
        budget: &mut ResourceBudget,
    ) -> bool {
        self.groups.iter().filter(|group| group.members.max_window >= gap).any(|group| {
            let Some(condition) = &population.queries()[group.any_query].key.condition else { return true };
            let mut measures = pairs.left.measures_with(pairs.right);
            let passes_blocks = measures.as_mut().is_none_or(|measures| {
                measures.set_condition(std::iter::repeat_n(i64::MAX, 1 + group.min_bounds.len()));
                group.members.has_any(measures, gap)
            });
            let (may_hold, cost) = if passes_blocks && !budget.is_exhausted() {
                pairs.may_satisfy(&condition.form, group.terms.as_ref(), &group.min_bounds, false)
            } else {
                (false, 1)
            };
            // The pairs may fall between the constants of the queries, or pass different parts of different queries.
            let (is_refined, mut refinement_cost) = (group.count > 1 && pairs.count() >= MIN_REFINED_PAIRS, 0);
            let may_hold = may_hold
                && measures.filter(|_| is_refined).is_none_or(|measures| {
                    group.members.has_any_where(&measures, gap, |(min, max)| {
                        let corners = [min, max].map(|corner| &corner[corner.len() - group.min_bounds.len()..]);
                        pairs.may_satisfy_box(
                            (&condition.form, group.terms.as_ref()),
                            corners.into(),
                            false,
                            &mut refinement_cost,
                        )
                    })
                });
            if may_hold {
                pairs.enter_for(|| group.any_query);
            }
            budget.spend(Payer::Condition(group.form), cost + refinement_cost) && may_hold
        })
    }

    /// Appends each query with a window of at least `gap` that the pair may satisfy, given that its edges hold. The
    /// flag says whether that is certain, or else needs [`Proof::run`]. A form that cannot pay adds nothing, and the
    /// budget records the failure.
    pub(super) fn find(
        &self,
        population: &Population,
        pair: TuplePair<'_>,
        gap: i64,
        budget: &mut ResourceBudget,
        found: &mut Vec<(CandidateQuery, bool)>,
    ) {
        if self.is_empty() {
            return;
        }
        let measures = Measures::of(pair.right, Some(pair.left), population.parts(), pair.values);
        let mut search = ConditionSearch { population, pair, gap, measures, budget, found: Vec::new() };
        for group in self.groups.iter().filter(|group| group.members.max_window >= gap) {
            if search.budget.is_exhausted() {
                return;
            }
            search.found.clear();
            if let Some(is_certain) = search.search_group(group) {
                found.extend(search.found.iter().map(|candidate| (*candidate, is_certain)));
            }
        }
    }
}

/// The lookup of one pair.
struct ConditionSearch<'s> {
    population: &'s Population,
    pair: TuplePair<'s>,
    gap: i64,
    measures: Measures,
    budget: &'s mut ResourceBudget,
    /// The queries found in the current group.
    found: Vec<CandidateQuery>,
}

impl ConditionSearch<'_> {
    /// Fills `found`, and returns whether those queries hold without a proof. Returns `None` if an input is missing or the budget runs out.
    fn search_group(&mut self, group: &FormGroup) -> Option<bool> {
        let (pair, query) = (self.pair, &self.population.queries()[group.any_query]);
        let condition = query.key.condition.as_ref()?;
        let form = &*condition.form;
        let (mut values, mut has_choice) = (SmallVec::<&str, 4>::new(), false);
        for input in &form.inputs {
            let mut cells = pair.tuple(input.is_left).cells_of(input.operand);
            values.push(pair.values.verbatim(cells.next()?.value));
            has_choice |= cells.next().is_some();
        }
        if has_choice {
            return self.search_choices(group, query, form).map(|()| false);
        }
        self.search_values(group, form, &values)?;
        let mut sides = [(pair.left, &query.left), (pair.right, &query.right)].into_iter();
        let is_single = |tuple: &Tuple, id| tuple.binding_range(id).len() == 1;
        Some(!self.found.is_empty() && sides.all(|(tuple, side)| side.nodes.iter().all(|id| is_single(tuple, *id))))
    }

    /// Handles inputs with several nodes, by evaluating the form for each distinct choice that satisfies the
    /// equalities.
    fn search_choices(&mut self, group: &FormGroup, query: &Query, form: &Form) -> Option<()> {
        let (pair, parts) = (self.pair, self.population.parts());
        let mut outputs: Vec<QueryOutput> = Vec::new();
        let mut columns = Vec::new();
        for ConditionInput { is_left, operand } in form.inputs.iter().copied() {
            let output = QueryOutput { is_left, pattern_node: parts.operands[operand].pattern_node };
            let position = outputs.iter().position(|known| *known == output).unwrap_or(outputs.len());
            if position == outputs.len() {
                outputs.push(output);
            }
            let tuple = pair.tuple(is_left);
            let cells = tuple.cells_of(operand).map(|cell| (tuple.bindings[cell.binding as usize].node, cell.value));
            columns.push((position, cells.collect::<HashMap<NodeId, ValueId, FixedState>>()));
        }
        let goal = ProofGoal { query, outputs: &outputs, checks: ProofChecks::Equalities };
        let payer = Payer::Condition(group.form);
        let choices = Proof::solve(goal, parts, pair.values, Some(pair.left), pair.right, self.budget, payer)?;
        let mut seen: HashSet<SmallVec<ValueId, 4>, FixedState> = HashSet::default();
        let mut by_query: HashMap<QueryId, CandidateQuery, FixedState> = HashMap::default();
        for nodes in choices {
            let ids = columns.iter().map(|(position, by_node)| by_node.get(&nodes[*position]).copied());
            let Some(ids) = ids.collect::<Option<SmallVec<_, _>>>() else { continue };
            let values: SmallVec<&str, 4> = ids.iter().map(|id| pair.values.verbatim(*id)).collect();
            if !seen.insert(ids) {
                continue;
            }
            self.search_values(group, form, &values)?;
            // A query pays for itself only once, so the form pays for finding it again.
            let repeated =
                self.found.drain(..).filter(|candidate| by_query.insert(candidate.query, *candidate).is_some()).count();
            self.budget.charge(Payer::Condition(group.form), repeated as u64).then_some(())?;
            if by_query.len() == group.count {
                break;
            }
        }
        self.found.extend(by_query.into_values());
        self.found.sort_unstable_by_key(|candidate| candidate.query);
        Some(())
    }

    /// Like [`Self::search_values`], for a family. Each variant pays for its own evaluation.
    fn search_terms(&mut self, group: &FormGroup, terms: &TermTable, values: &[&str]) -> Option<()> {
        let (mut test, mut steps) = (terms.test(values), 0_u64);
        let filter_cost = test.preselect(self.budget.available_to(&Payer::Condition(group.form)));
        let mut evaluate = |variant, form: &Form, values: &[&str]| {
            let allowance = self.budget.available_to(&Payer::Condition(variant));
            let mut rest = allowance;
            let result = form.evaluate(values, &mut rest);
            self.budget
                .spend(Payer::Condition(variant), (allowance - rest).saturating_add(FORM_COST))
                .then_some(result)?
        };
        let may_hold = |corners: Corners<'_>| {
            steps += 1;
            test.decide(corners, false, &mut evaluate) != Some(false)
        };
        self.measures.set_condition(std::iter::repeat_n(i64::MAX, 1 + terms.width()));
        let visited = group.members.find_where(&self.measures, self.gap, may_hold, &mut self.found);
        let cost = filter_cost + visited.max(steps).saturating_sub(self.found.len() as u64);
        self.budget.spend(Payer::Condition(group.form), cost).then_some(())
    }

    /// Evaluates the form on `values`, and appends the satisfied queries. Returns `None` if the budget runs out.
    fn search_values(&mut self, group: &FormGroup, form: &Form, values: &[&str]) -> Option<()> {
        if let Some(terms) = &group.terms {
            return self.search_terms(group, terms, values);
        }
        let payer = Payer::Condition(group.form);
        let allowance = self.budget.available_to(&payer);
        let mut rest = allowance;
        let measured = form.measures(values, &mut rest);
        // If the evaluation used up the allowance, the added cost makes the charge fail.
        let mut cost = (allowance - rest).saturating_add(FORM_COST);
        if let Some(Some(measures)) = &measured {
            self.measures.set_condition([0].into_iter().chain(measures.iter().copied()));
            let visited = group.members.find(&self.measures, self.gap, &mut self.found);
            // Each query that is found pays for itself.
            cost += visited.saturating_sub(self.found.len() as u64);
        }
        (self.budget.spend(payer, cost) && measured.is_some()).then_some(())
    }
}
