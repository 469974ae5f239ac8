//! Finds the queries whose conditions a pair of tuples may satisfy: each form is evaluated once, and its constants are
//! searched together with the windows and the thresholds of the blocks.

use crate::document::NodeId;
use crate::join::operators::node_choice::{Checks, NodeChoice, Question};
use crate::join::plan::bounds::{Bound, BoundIndex, Dimension, Measures};
use crate::join::plan::budget::{Payer, Purse};
use crate::join::plan::conditions::{Condition, Coordinates, Form, FormId, Input};
use crate::join::plan::parts::QueryId;
use crate::join::plan::population::Population;
use crate::join::plan::query::{Output, Query};
use crate::join::state::key_index::Summary;
use crate::join::state::tuple::Tuple;
use crate::join::state::values::{ValueId, Values};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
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

/// Items that stand for queries with conditions.
#[derive(Debug)]
pub struct ConditionIndex<T> {
    groups: Vec<Group<T>>,
}

/// Queries with one form, which have the same choices of nodes in a pair.
#[derive(Debug)]
struct Group<T> {
    form: FormId,
    /// Any of the queries.
    query: QueryId,
    longest_window: i64,
    /// The least of each bound of their conditions.
    least: Coordinates,
    items: Vec<T>,
    /// The places of the items.
    places: BoundIndex<u32>,
}

impl<T> Default for ConditionIndex<T> {
    fn default() -> ConditionIndex<T> {
        ConditionIndex { groups: Vec::new() }
    }
}

/// The bounds of a query's condition. One more, which always passes, comes first: an index needs at least one.
fn condition_bounds(query: &Query) -> impl Iterator<Item = Bound> {
    let leasts = [0].into_iter().chain(query.key.condition.iter().flat_map(Condition::bounds));
    leasts.zip(0..).map(|(least, number)| Bound { dimension: Dimension::of_condition(number), least })
}

impl<T: Copy> ConditionIndex<T> {
    /// An index of items, each with its query. Those whose query has no condition are never found.
    pub fn new(entries: impl IntoIterator<Item = (T, QueryId)>, population: &Population) -> ConditionIndex<T> {
        let mut numbers = HashMap::<_, usize, FixedState>::default();
        let mut members: Vec<(FormId, Vec<(T, QueryId)>)> = Vec::new();
        for (item, id) in entries {
            let query = &population.queries()[id];
            let Some(form) = query.form else { continue };
            let key = (form, &query.key.edges, &query.left.nodes, &query.right.nodes);
            let number = *numbers.entry(key).or_insert_with(|| {
                members.push((form, Vec::new()));
                members.len() - 1
            });
            members[number].1.push((item, id));
        }
        let groups = members.into_iter().map(|(form, entries)| {
            let queries = || entries.iter().map(|(_, id)| &population.queries()[*id]);
            let points = queries().zip(0..).map(|(query, place)| {
                (place, query.key.reach(), query.key.bounds.iter().copied().chain(condition_bounds(query)))
            });
            let bounds = queries().filter_map(|query| query.key.condition.as_ref()).map(Condition::bounds);
            Group {
                form,
                query: entries[0].1,
                longest_window: queries().map(|query| query.key.reach()).fold(0, i64::max),
                least: bounds.reduce(|a, b| a.iter().zip(b).map(|(a, b)| b.min(*a)).collect()).unwrap_or_default(),
                items: entries.iter().map(|(item, _)| *item).collect(),
                places: BoundIndex::new(points),
            }
        });
        ConditionIndex { groups: groups.collect() }
    }

    /// Whether it has no item.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// What it takes.
    pub fn memory_bytes(&self) -> usize {
        let bytes = |group: &Group<T>| size_of_val(group) + size_of_val(&group.items[..]) + group.places.memory_bytes();
        self.groups.iter().map(bytes).sum()
    }

    /// How many forms it has.
    pub fn len(&self) -> usize {
        self.groups.len()
    }

    /// False only if no query with a window of at least `gap` holds for any tuples of two summaries.
    pub(super) fn may_hold(&self, population: &Population, left: &Summary, right: &Summary, gap: i64) -> bool {
        self.groups.iter().filter(|group| group.longest_window >= gap).any(|group| {
            let condition = population.queries()[group.query].key.condition.as_ref();
            condition.is_none_or(|condition| left.may_satisfy(right, &condition.form, &group.least))
        })
    }

    /// Adds, each once, the items whose window is at least `gap` and whose query a pair may satisfy, given that the
    /// pair has the query's edges. With each item comes whether that is certain; if not, [`NodeChoice::run`] decides.
    /// A form that cannot pay adds nothing, and the purse remembers it.
    pub fn find(
        &self,
        population: &Population,
        pair: Pair<'_>,
        gap: i64,
        purse: &mut Purse,
        found: &mut Vec<(T, bool)>,
    ) {
        if self.is_empty() {
            return;
        }
        let measures = Measures::of(pair.right, Some(pair.left), population.parts(), pair.values);
        let mut search = Search { population, pair, gap, measures, purse, places: Vec::new() };
        for group in self.groups.iter().filter(|group| group.longest_window >= gap) {
            if search.purse.is_spent() {
                return;
            }
            search.places.clear();
            if let Some(is_certain) = search.group(group) {
                found.extend(search.places.iter().map(|place| (group.items[*place as usize], is_certain)));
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
    purse: &'s mut Purse,
    /// What was found in the current group.
    places: Vec<u32>,
}

impl Search<'_> {
    /// Finds the places of a group's items, and says whether they are certain; None if nothing is to be found.
    fn group<T>(&mut self, group: &Group<T>) -> Option<bool> {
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
        Some(!self.places.is_empty() && sides.all(|(tuple, side)| side.nodes.iter().all(|id| is_single(tuple, *id))))
    }

    /// Looks up each choice of the nodes that a form reads, as far as it satisfies the equalities.
    fn choices<T>(&mut self, group: &Group<T>, query: &Query, form: &Form) -> Option<()> {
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
        let choices = NodeChoice::ask(question, parts, pair.values, Some(pair.left), pair.right, self.purse, payer)?;
        let mut seen: HashSet<SmallVec<[ValueId; 4]>, FixedState> = HashSet::default();
        let mut places: HashSet<u32, FixedState> = HashSet::default();
        for nodes in choices {
            let ids = columns.iter().map(|(place, by_node)| by_node.get(&nodes[*place]).copied());
            let Some(ids) = ids.collect::<Option<SmallVec<_>>>() else { continue };
            let values: SmallVec<[&str; 4]> = ids.iter().map(|id| pair.values.whole(*id)).collect();
            if !seen.insert(ids) {
                continue;
            }
            self.choice(group, form, &values)?;
            // The queries pay for themselves only once, however often they are found.
            let repeated = self.places.drain(..).filter(|place| !places.insert(*place)).count();
            self.purse.charge(Payer::Condition(group.form), repeated as u64).then_some(())?;
            if places.len() == group.items.len() {
                break;
            }
        }
        self.places.extend(places);
        self.places.sort_unstable();
        Some(())
    }

    /// Adds the places of the items that the values of one choice pass; None if that costs too much.
    fn choice<T>(&mut self, group: &Group<T>, form: &Form, values: &[&str]) -> Option<()> {
        let payer = Payer::Condition(group.form);
        let allowance = self.purse.left(&payer);
        let mut left = allowance;
        let measured = form.measures(values, &mut left);
        // Where the allowance was not enough, this asks for more.
        let mut cost = (allowance - left).saturating_add(FORM);
        if let Some(Some(measures)) = &measured {
            self.measures.set_condition([0].into_iter().chain(measures.iter().copied()));
            let visited = group.places.find(&self.measures, self.gap, &mut self.places);
            // Each query that is found pays for itself.
            cost += visited.saturating_sub(self.places.len() as u64);
        }
        (self.purse.spend(payer, cost) && measured.is_some()).then_some(())
    }
}
