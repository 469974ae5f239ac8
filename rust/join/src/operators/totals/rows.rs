//! What a document adds to totals. Its rows are read within its budget, and enter the state once that has settled.

use super::Counting;
use super::distinct::ValueKey;
use super::ledger::most_bytes;
use super::moment::{Origin, Row};
use super::passed::Passed;
use super::series::Value;
use crate::operators::node_choice::{Checks, NodeChoice, Question};
use crate::plan::amount::{Decimal, NotDecimal};
use crate::plan::budget::{Budget, Payer, RemainingBudget};
use crate::plan::groupings::{Grouping, Groupings, block_bounds};
use crate::plan::parts::{OperandId, QueryId, Reading};
use crate::plan::population::Population;
use crate::plan::query::Output;
use crate::plan::threshold_tree::{BlockBounds, NO_BOUNDS, reaches};
use crate::plan::whole::whole_texts;
use crate::state::State;
use crate::state::found::{Failure, Reason};
use crate::state::measures::measure_of;
use crate::state::tuple::{Cell, Tuple};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::NodeId;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use sardonyx_transform::error::TransformError;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a row costs, and how many bytes of its key and value are read for one more unit.
const ROW: u64 = 60;
const READ_BYTES: usize = 4;
/// How much of a text that is no number an error repeats.
const SHOWN_CHARACTERS: usize = 60;

/// One cell for each key of a grouping, and one for the value of a column if that has one.
type Choice<'t> = SmallVec<[&'t Cell; 3]>;

/// What one document adds to totals.
#[derive(Debug, Default)]
pub struct Rows {
    time: i64,
    version: u64,
    /// Each with its key.
    rows: Vec<(Arc<Grouping>, String, Row)>,
    /// A value of each grouping that cannot be added, by the grouping's first query and the measures of the value's
    /// root. Of several values, a subscription is told the one with the smallest message, so that buckets with a part of
    /// the document each can agree on it.
    unreadable: BTreeMap<(QueryId, BlockBounds), (Arc<Grouping>, TransformError)>,
    /// The groupings that the budget has left out, by their first queries.
    left_out: BTreeMap<QueryId, Arc<Grouping>>,
}

impl Rows {
    /// Whether the document means nothing to any total.
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.unreadable.is_empty() && self.left_out.is_empty()
    }

    /// At most what the rows add to a state.
    pub(crate) fn most_bytes(&self) -> usize {
        self.rows.iter().map(|(grouping, key, row)| most_bytes(grouping, key, row)).sum()
    }

    /// Adds the rows of one of the document's tuples.
    pub(crate) fn read(&mut self, population: &Population, state: &State, tuple: &Tuple, budget: &mut Budget) {
        let Some(groupings) = Groupings::of(population, tuple.source) else { return };
        (self.time, self.version) = (tuple.time, tuple.version);
        let operands = tuple.cells.chunk_by(|a, b| a.operand == b.operand).map(|cells| cells[0].operand);
        for grouping in operands.flat_map(|operand| groupings.listed_under(operand)) {
            let first = grouping.queries[0];
            if state.is_late_for(tuple, grouping.stream_set) {
                continue;
            }
            if budget.is_left_out(&Payer::Query(first)) {
                self.left_out.insert(first, grouping.clone());
            } else if grouping.thresholds.since() <= tuple.version {
                let measures = if grouping.has_bounds() { measures_of(population, state, tuple) } else { NO_BOUNDS };
                if !reaches(&measures, &grouping.thresholds.loosest()) {
                    continue;
                }
                let payer = Payer::Totals(first);
                'columns: for (column, (kind, value)) in (0..).zip(grouping.key.all_columns()) {
                    for choice in choices(population, state, (grouping, value), tuple, &mut budget.cost) {
                        let bytes: usize = choice.iter().map(|cell| state.values.key(cell.value).len()).sum();
                        if !budget.cost.charge(payer.clone(), ROW + (bytes / READ_BYTES) as u64) {
                            break 'columns;
                        }
                        self.push(state, (grouping, column, kind), tuple, measures, &choice);
                    }
                }
            }
        }
    }

    fn push(
        &mut self,
        state: &State,
        (grouping, column, kind): (&Arc<Grouping>, u8, Aggregate),
        tuple: &Tuple,
        measures: BlockBounds,
        choice: &[&Cell],
    ) {
        let (keys, cell) = (&choice[..grouping.key.keys.len()], choice.get(grouping.key.keys.len()));
        let key: String = keys.iter().map(|cell| state.values.whole(cell.value)).collect();
        let value = match cell {
            None => Value::Root,
            Some(cell) if kind.reads_numbers() => {
                let text = whole_texts(state.values.whole(cell.value)).next().unwrap_or_default();
                let Some(number) = self.number(text, grouping, measures) else { return };
                Value::Number(number)
            }
            Some(cell) => Value::Text(ValueKey::from_slice(state.values.key(cell.value))),
        };
        if state.partition.as_ref().is_some_and(|partition| !partition.has_total(&key)) {
            return;
        }
        let document = &state.documents[tuple.parts[0].document];
        let node = tuple.bindings[cell.map_or(0, |cell| cell.binding as usize)].node;
        let origin = Some(Origin { id: document.id.clone(), stream: document.stream.clone(), node });
        let passed = grouping.has_bounds().then(|| {
            let is_upgraded = state.partition.as_ref().is_some_and(|partition| partition.is_upgraded(tuple));
            Box::new(if is_upgraded { Passed::only(measures) } else { Passed::up_to(measures) })
        });
        self.rows.push((grouping.clone(), key, Row { version: tuple.version, value, column, passed, origin }));
    }

    /// The number in a text of a root with some measures. Any other text is noted as unreadable.
    fn number(&mut self, text: &str, grouping: &Arc<Grouping>, measures: BlockBounds) -> Option<Decimal> {
        let error = match text.parse() {
            Ok(number) => return Some(number),
            Err(why) => not_added(if grouping.havings.is_some() { "HAVING" } else { "sum()" }, text, why),
        };
        let other = self.unreadable.get(&(grouping.queries[0], measures));
        if other.is_none_or(|(_, other)| error.to_string() < other.to_string()) {
            self.unreadable.insert((grouping.queries[0], measures), (grouping.clone(), error));
        }
        None
    }
}

/// The measures of a tuple's root.
fn measures_of(population: &Population, state: &State, tuple: &Tuple) -> BlockBounds {
    let mut measures = NO_BOUNDS;
    for cell in tuple.cells.iter().filter(|cell| cell.binding == 0) {
        if let Some(Reading::Measure(number)) = population.parts().operands.get(cell.operand).map(|own| own.reading) {
            measures[number as usize] = measure_of(cell, &state.values);
        }
    }
    measures
}

fn not_added(reader: &str, text: &str, why: NotDecimal) -> TransformError {
    let shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
    let code = if why == NotDecimal::Syntax { "FORG0001" } else { "FOCA0001" };
    let message = format!(
        "{reader} leaves out the value {shown:?}, which {why}. Exclude such values by a condition in the block, or \
         clean them in a join of one block and add up the stream that it publishes, as in: SELECT <p card=\"{{$c}}\" \
         amount=\"{{translate($v, ',', '')}}\"/> FROM /payment[card->c][amount->v] PUBLISH clean"
    );
    TransformError::dynamic(code, message)
}

/// The choices of nodes for the keys of a grouping and the value of one column in a tuple; none if they cost too much.
fn choices<'t>(
    population: &Population,
    state: &State,
    (grouping, value): (&Grouping, Option<OperandId>),
    tuple: &'t Tuple,
    remaining: &mut RemainingBudget,
) -> SmallVec<[Choice<'t>; 1]> {
    let (query, parts) = (grouping.query(population), population.parts());
    let operands = || grouping.key.keys.iter().copied().chain(value);
    if query.right.nodes.iter().all(|definition| tuple.places(*definition).len() == 1) {
        let only: Option<Choice<'t>> = operands().map(|operand| tuple.cells_of(operand).next()).collect();
        return only.into_iter().collect();
    }
    let payer = Payer::Totals(grouping.queries[0]);
    let is_read = |output: &Output| operands().any(|operand| parts.operands[operand].definition == output.definition);
    let outputs: SmallVec<[Output; 3]> = query.key.outputs.iter().copied().filter(is_read).collect();
    let question = Question { query, outputs: &outputs, checks: Checks::All };
    let chosen = NodeChoice::ask(question, parts, &state.values, None, tuple, remaining, payer).unwrap_or_default();
    let own = operands().filter(|_| !chosen.is_empty()).flat_map(|operand| tuple.cells_of(operand));
    let cells: HashMap<(OperandId, NodeId), &Cell, FixedState> =
        own.map(|cell| ((cell.operand, tuple.bindings[cell.binding as usize].node), cell)).collect();
    let cell = |nodes: &[NodeId], operand: OperandId| {
        let place = outputs.iter().position(|own| own.definition == parts.operands[operand].definition)?;
        cells.get(&(operand, nodes[place])).copied()
    };
    let choice = |nodes: &[NodeId]| operands().map(|operand| cell(nodes, operand)).collect();
    chosen.iter().filter_map(|nodes| -> Option<Choice<'t>> { choice(nodes) }).collect()
}

impl Counting<'_> {
    /// Enters the rows of a document. Gives the subscriptions for which it has a value that cannot be added, as failures
    /// of the document with this number. Rows before the watermark count for later totals, but are not judged.
    pub(crate) fn count(&mut self, population: &Population, rows: Rows, number: u32) -> Vec<Failure> {
        let Rows { time, version, rows, unreadable, left_out, .. } = rows;
        self.totals.renew(population, &mut self.state.timers);
        for (grouping, key, row) in rows {
            let watermark = self.state.watermarks.of(grouping.stream_set);
            let is_past = time < watermark;
            let series = self.totals.series(&grouping, &key);
            if is_past && grouping.havings.is_some() {
                self.totals.add_past(series, time, row, watermark, &mut self.state.timers);
            } else {
                self.totals.add(series, time, row, is_past, &mut self.state.timers);
            }
        }
        for grouping in left_out.values() {
            self.state.note_possible_loss(population, grouping.subject(population), [time; 2], false);
        }
        let (mut failures, mut unreadable) = (Vec::new(), Vec::from_iter(unreadable));
        unreadable.sort_by_cached_key(|((first, _), (_, error))| (*first, error.to_string()));
        for run in unreadable.chunk_by(|(a, _), (b, _)| a.0 == b.0) {
            let (_, (grouping, _)) = &run[0];
            for own in grouping.subscriptions(population).filter(|subscription| subscription.since <= version) {
                let bounds = block_bounds(population, &population.queries()[own.last_step()]);
                let error =
                    run.iter().find(|((_, measures), _)| reaches(measures, &bounds)).map(|(_, (_, error))| error);
                failures
                    .extend(error.map(|error| Failure::new(number, own.id.clone(), Reason::Summand(error.clone()))));
            }
        }
        failures.sort_by(|a, b| a.subscription_id.cmp(&b.subscription_id));
        failures
    }
}
