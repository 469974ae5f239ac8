//! Finds the queries whose conditions a pair of tuples may satisfy: each form is evaluated once, and its constants are
//! searched together with the windows and the thresholds of the blocks.

use super::decisions::PossibleQuery;
use crate::operators::node_choice::{Checks, NodeChoice, Question};
use crate::plan::bounds::{Bound, BoundIndex, Dimension, Measures};
use crate::plan::budget::{Payer, RemainingBudget};
use crate::plan::changes::Changed;
use crate::plan::conditions::{Condition, Coordinates, Form, FormId, Input};
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use crate::plan::query::{Output, Query, QueryKey};
use crate::state::key_index::Summary;
use crate::state::tuple::Tuple;
use crate::state::values::{ValueId, Values};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::NodeId;
use smallvec::SmallVec;

/// What it costs to look at a form, besides evaluating it.
const FORM: u64 = 5;

/// Two tuples, and the values that they have.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'p> {
    /// The tuple left of the operator.
    pub left: &'p Tuple,
    /// The tuple right of it.
    pub right: &'p Tuple,
    /// The values of the state.
    pub values: &'p Values,
}

impl<'p> Pair<'p> {
    fn tuple(&self, is_left: bool) -> &'p Tuple {
        if is_left { self.left } else { self.right }
    }
}

/// Queries with conditions.
#[derive(Clone, Debug, Default)]
pub struct ConditionIndex {
    groups: Vec<Group>,
}

/// Queries with one form, which have the same choices of nodes in a pair.
#[derive(Clone, Debug)]
struct Group {
    form: FormId,
    /// Any of the queries.
    query: QueryId,
    /// No bound of their conditions is smaller than these.
    least: Coordinates,
    count: usize,
    members: BoundIndex<PossibleQuery>,
}

/// The bounds of a query's blocks and condition. One more, which always passes, is between them: an index needs at least one.
fn all_bounds(key: &QueryKey) -> impl Iterator<Item = Bound> {
    let leasts = [0].into_iter().chain(key.condition.iter().flat_map(Condition::bounds));
    let own = leasts.zip(0..).map(|(least, number)| Bound { dimension: Dimension::of_condition(number), least });
    key.bounds.iter().copied().chain(own)
}

/// What the queries of a group have in common.
fn group_key(query: &Query) -> impl Eq + std::hash::Hash + use<'_> {
    (query.form, &query.key.edges, &query.left.nodes, &query.right.nodes)
}

impl Group {
    /// A group of at least one query.
    fn new(members: &[PossibleQuery], population: &Population) -> Group {
        let (first, key) = (members[0].query, |own: &PossibleQuery| &population.queries()[own.query].key);
        let mut group = Group {
            form: population.queries()[first].form.unwrap_or_default(),
            query: first,
            least: key(&members[0]).condition.as_ref().map(Condition::bounds).unwrap_or_default(),
            count: 0,
            members: BoundIndex::new(members.iter().map(|own| (*own, own.window, all_bounds(key(own))))),
        };
        members.iter().for_each(|own| group.count_in(key(own)));
        group
    }

    fn count_in(&mut self, key: &QueryKey) {
        self.count += 1;
        let bounds = key.condition.iter().flat_map(Condition::bounds);
        self.least.iter_mut().zip(bounds).for_each(|(least, own)| *least = own.min(*least));
    }
}

impl ConditionIndex {
    /// An index of queries that have conditions.
    pub fn new(queries: Vec<PossibleQuery>, population: &Population) -> ConditionIndex {
        let mut numbers = HashMap::<_, usize, FixedState>::default();
        let mut groups: Vec<Vec<PossibleQuery>> = Vec::new();
        for own in queries {
            let number = *numbers.entry(group_key(&population.queries()[own.query])).or_insert_with(|| {
                groups.push(Vec::new());
                groups.len() - 1
            });
            groups[number].push(own);
        }
        ConditionIndex { groups: groups.iter().map(|members| Group::new(members, population)).collect() }
    }

    /// Adds a query with a condition. All queries of the index must be in the population.
    pub(super) fn insert(&mut self, own: PossibleQuery, population: &Population) {
        let query = &population.queries()[own.query];
        match self.groups.iter_mut().find(|group| group_key(&population.queries()[group.query]) == group_key(query)) {
            Some(group) => {
                group.members.insert(own, own.window, all_bounds(&query.key));
                group.count_in(&query.key);
            }
            None => self.groups.push(Group::new(&[own], population)),
        }
    }

    /// Removes a query; gives whether it was there.
    pub(super) fn remove(&mut self, Changed { query, key, form, .. }: &Changed) -> bool {
        let remove = |group: &mut Group| {
            Some(group.form) == *form && group.members.remove(|own| own.query == *query, key.reach(), all_bounds(key))
        };
        let Some(place) = self.groups.iter_mut().position(remove) else { return false };
        let group = &mut self.groups[place];
        match group.members.any_item() {
            Some(other) => (group.query, group.count) = (other.query, group.count - 1),
            None => _ = self.groups.remove(place),
        }
        true
    }

    /// No query has a longer window.
    pub(super) fn longest_window(&self) -> i64 {
        self.groups.iter().map(|group| group.members.longest).fold(i64::MIN, i64::max)
    }

    /// Whether it has no query.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// What it takes.
    pub fn memory_bytes(&self) -> usize {
        self.groups.iter().map(|group| size_of_val(group) + group.members.memory_bytes()).sum()
    }

    /// How many forms it has.
    pub fn len(&self) -> usize {
        self.groups.len()
    }

    /// False only if no query with a window of at least `gap` holds for any tuples of two summaries.
    pub(super) fn may_hold(&self, population: &Population, left: &Summary, right: &Summary, gap: i64) -> bool {
        self.groups.iter().filter(|group| group.members.longest >= gap).any(|group| {
            let condition = population.queries()[group.query].key.condition.as_ref();
            condition.is_none_or(|condition| left.may_satisfy(right, &condition.form, &group.least, false))
        })
    }

    /// Adds, each once, the queries whose window is at least `gap` and which a pair may satisfy, given that the
    /// pair has their edges. With each query comes whether that is certain; if not, [`NodeChoice::run`] decides.
    /// A form that cannot pay adds nothing, and the remaining remembers it.
    pub fn find(
        &self,
        population: &Population,
        pair: Pair<'_>,
        gap: i64,
        remaining: &mut RemainingBudget,
        found: &mut Vec<(PossibleQuery, bool)>,
    ) {
        if self.is_empty() {
            return;
        }
        let measures = Measures::of(pair.right, Some(pair.left), population.parts(), pair.values);
        let mut search = Search { population, pair, gap, measures, remaining, found: Vec::new() };
        for group in self.groups.iter().filter(|group| group.members.longest >= gap) {
            if search.remaining.is_spent() {
                return;
            }
            search.found.clear();
            if let Some(is_certain) = search.group(group) {
                found.extend(search.found.iter().map(|own| (*own, is_certain)));
            }
        }
    }
}

/// One pair being looked up.
struct Search<'s> {
    population: &'s Population,
    pair: Pair<'s>,
    gap: i64,
    measures: Measures,
    remaining: &'s mut RemainingBudget,
    /// What was found in the current group.
    found: Vec<PossibleQuery>,
}

impl Search<'_> {
    /// Finds the queries of a group, and says whether they are certain; None if nothing is to be found.
    fn group(&mut self, group: &Group) -> Option<bool> {
        let (pair, query) = (self.pair, &self.population.queries()[group.query]);
        let form = &*query.key.condition.as_ref()?.form;
        let (mut values, mut has_choice) = (SmallVec::<[&str; 4]>::new(), false);
        for input in &form.inputs {
            let mut cells = pair.tuple(input.is_left).cells_of(input.operand);
            values.push(pair.values.whole(cells.next()?.value));
            has_choice |= cells.next().is_some();
        }
        if has_choice {
            return self.choices(group, query, form).map(|()| false);
        }
        self.choice(group, form, &values)?;
        let mut sides = [(pair.left, &query.left), (pair.right, &query.right)].into_iter();
        let is_single = |tuple: &Tuple, id| tuple.places(id).len() == 1;
        Some(!self.found.is_empty() && sides.all(|(tuple, side)| side.nodes.iter().all(|id| is_single(tuple, *id))))
    }

    /// Looks up each choice of the nodes that a form reads, as far as it satisfies the equalities.
    fn choices(&mut self, group: &Group, query: &Query, form: &Form) -> Option<()> {
        let (pair, parts) = (self.pair, self.population.parts());
        let mut outputs: Vec<Output> = Vec::new();
        let mut columns = Vec::new();
        for Input { is_left, operand } in form.inputs.iter().copied() {
            let output = Output { is_left, definition: parts.operands[operand].definition };
            let place = outputs.iter().position(|known| *known == output).unwrap_or(outputs.len());
            if place == outputs.len() {
                outputs.push(output);
            }
            let tuple = pair.tuple(is_left);
            let cells = tuple.cells_of(operand).map(|cell| (tuple.bindings[cell.binding as usize].node, cell.value));
            columns.push((place, cells.collect::<HashMap<NodeId, ValueId, FixedState>>()));
        }
        let question = Question { query, outputs: &outputs, checks: Checks::Equalities };
        let payer = Payer::Condition(group.form);
        let choices =
            NodeChoice::ask(question, parts, pair.values, Some(pair.left), pair.right, self.remaining, payer)?;
        let mut seen: HashSet<SmallVec<[ValueId; 4]>, FixedState> = HashSet::default();
        let mut all: HashMap<QueryId, PossibleQuery, FixedState> = HashMap::default();
        for nodes in choices {
            let ids = columns.iter().map(|(place, by_node)| by_node.get(&nodes[*place]).copied());
            let Some(ids) = ids.collect::<Option<SmallVec<_>>>() else { continue };
            let values: SmallVec<[&str; 4]> = ids.iter().map(|id| pair.values.whole(*id)).collect();
            if !seen.insert(ids) {
                continue;
            }
            self.choice(group, form, &values)?;
            // The queries pay for themselves only once, however often they are found.
            let repeated = self.found.drain(..).filter(|own| all.insert(own.query, *own).is_some()).count();
            self.remaining.charge(Payer::Condition(group.form), repeated as u64).then_some(())?;
            if all.len() == group.count {
                break;
            }
        }
        self.found.extend(all.into_values());
        self.found.sort_unstable_by_key(|own| own.query);
        Some(())
    }

    /// Adds the queries that the values of one choice pass; None if that costs too much.
    fn choice(&mut self, group: &Group, form: &Form, values: &[&str]) -> Option<()> {
        let payer = Payer::Condition(group.form);
        let allowance = self.remaining.left(&payer);
        let mut left = allowance;
        let measured = form.measures(values, &mut left);
        // Where the allowance was not enough, this asks for more.
        let mut cost = (allowance - left).saturating_add(FORM);
        if let Some(Some(measures)) = &measured {
            self.measures.set_condition([0].into_iter().chain(measures.iter().copied()));
            let visited = group.members.find(&self.measures, self.gap, &mut self.found);
            // Each query that is found pays for itself.
            cost += visited.saturating_sub(self.found.len() as u64);
        }
        (self.remaining.spend(payer, cost) && measured.is_some()).then_some(())
    }
}
