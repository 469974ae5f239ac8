//! Turns the tuples of a document into *rows*: the keys and values that it adds to totals.
//!
//! Series cannot be undone, so there are two phases. The rows are collected during an attempt, within the document's
//! budget, and are added to the state after the attempt has succeeded.

use super::TotalOperator;
use super::distinct::ValueKey;
use super::moment::{RowOrigin, SeriesRow};
use super::row_measures::{RootMeasures, RowMeasures};
use super::series::SeriesValue;
use super::state::max_row_bytes;
use crate::operators::proof::{Proof, ProofChecks, ProofGoal};
use crate::plan::budget::{Budget, Payer, ResourceBudget};
use crate::plan::parts::{OperandId, QueryId};
use crate::plan::patterns::measures::{Measure, OMITTED};
use crate::plan::patterns::verbatim::verbatim_texts;
use crate::plan::population::Population;
use crate::plan::query::QueryOutput;
use crate::plan::totals::amount::{Decimal, DecimalError};
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::groupings::{Grouping, Groupings, block_bounds};
use crate::state::State;
use crate::state::results::failure::{Failure, FailureReason};
use crate::state::tuples::tuple::{Tuple, TupleCell};
use crate::state::uncertainty::inherited::total_carrier;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::NodeId;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use sardonyx_transform::error::TransformError;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const ROW_COST: u64 = 60;
/// The cost of a row that follows a row of the same series, and so needs no key, series, moment or timer.
const FURTHER_ROW_COST: u64 = 20;
const READ_BYTES_PER_UNIT: usize = 4;
/// The number of characters of an unreadable number that an error message quotes.
const SHOWN_CHARACTERS: usize = 60;

/// The cells of one row: one for each key, followed by the aggregated value unless the column is a count.
type RowCells<'t> = SmallVec<&'t TupleCell, 3>;

type SeriesRows = SmallVec<SeriesRow, 1>;

/// The rows of one document that wait for the end of the attempt. A grouping is identified by its first query.
#[derive(Debug, Default)]
pub(crate) struct DocumentRows {
    time: i64,
    /// The document is new to the subscriptions of the versions `since..=version`.
    since: u64,
    version: u64,
    /// The grouping and the verbatim key of a series, with consecutive rows for it.
    rows: Vec<(Arc<Grouping>, String, SeriesRows)>,
    /// The errors for values that are not numbers, by grouping and root measures. A subscription gets the smallest
    /// message, so that buckets which each see part of the document agree.
    unreadable: BTreeMap<(QueryId, RootMeasures), (Arc<Grouping>, TransformError)>,
    /// The groupings that the budget has excluded.
    excluded: BTreeMap<QueryId, Arc<Grouping>>,
}

impl DocumentRows {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.unreadable.is_empty() && self.excluded.is_empty()
    }

    pub(crate) fn max_bytes(&self) -> usize {
        self.rows.iter().map(|(grouping, key, rows)| max_row_bytes(grouping, key, rows)).sum()
    }

    /// Returns the carriers (`state/uncertainty/inherited.rs`) of the totals and keys for which these rows count.
    pub(crate) fn carriers(&self, population: &Population) -> BTreeSet<u64> {
        let mut carriers = BTreeSet::new();
        for run in self.rows.chunk_by(|a, b| Arc::ptr_eq(&a.0, &b.0)) {
            let grouping = &run[0].0;
            let series = grouping.stable_name(population);
            let all_bounds: BTreeSet<BlockBounds> = if grouping.has_bounds() {
                grouping.queries.iter().map(|id| block_bounds(population, &population.queries()[*id])).collect()
            } else {
                BTreeSet::from([BlockBounds::default()])
            };
            for (key, row) in run.iter().flat_map(|(_, key, rows)| rows.iter().map(move |row| (key, row))) {
                let passed = all_bounds
                    .iter()
                    .filter(|bounds| row.measures.as_ref().is_none_or(|measures| measures.passes(bounds)));
                carriers.extend(passed.map(|bounds| total_carrier(&series, key, bounds)));
            }
        }
        carriers
    }

    pub(crate) fn add_tuple(&mut self, population: &Population, state: &State, tuple: &Tuple, budget: &mut Budget) {
        let Some(groupings) = Groupings::of_source(population, tuple.source) else { return };
        (self.time, self.since, self.version) = (tuple.time, tuple.since, tuple.version);
        let operands = tuple.cells.chunk_by(|a, b| a.operand == b.operand).map(|cells| cells[0].operand);
        for grouping in operands.flat_map(|operand| groupings.listed_under(operand)) {
            let first = grouping.queries[0];
            if state.is_late_for(tuple, grouping.stream_set) {
                continue;
            }
            if budget.is_excluded(&Payer::Query(first)) {
                self.excluded.insert(first, grouping.clone());
            } else if grouping.thresholds.since() <= tuple.version {
                let measures = root_measures(population, state, tuple, grouping.thresholds.strictest());
                if !measures.reach(grouping.thresholds.loosest()) {
                    continue;
                }
                let payer = Payer::Totals(first);
                'columns: for (column, (kind, value)) in (0..).zip(grouping.key.all_columns()) {
                    for choice in choices(population, state, (grouping, value), tuple, &mut budget.cost) {
                        let bytes: usize = choice.iter().map(|cell| state.values.key(cell.value).len()).sum();
                        let cost =
                            if self.is_last_series(state, grouping, &choice) { FURTHER_ROW_COST } else { ROW_COST };
                        if !budget.cost.charge(payer.clone(), cost + (bytes / READ_BYTES_PER_UNIT) as u64) {
                            break 'columns;
                        }
                        self.push(state, (grouping, column, kind), tuple, &measures, &choice);
                    }
                }
            }
        }
    }

    /// Whether the keys of `choice` lead to the series of the last row.
    fn is_last_series(&self, state: &State, grouping: &Arc<Grouping>, choice: &[&TupleCell]) -> bool {
        self.rows.last().is_some_and(|(last, key, _)| {
            let mut texts = choice[..grouping.key.keys.len()].iter().map(|cell| state.values.verbatim(cell.value));
            Arc::ptr_eq(last, grouping) && texts.try_fold(&key[..], |rest, text| rest.strip_prefix(text)) == Some("")
        })
    }

    fn push(
        &mut self,
        state: &State,
        (grouping, column, kind): (&Arc<Grouping>, u8, Aggregate),
        tuple: &Tuple,
        measures: &RootMeasures,
        choice: &[&TupleCell],
    ) {
        let (keys, cell) = (&choice[..grouping.key.keys.len()], choice.get(grouping.key.keys.len()));
        let value = match cell {
            None => SeriesValue::Root,
            Some(cell) if kind.reads_numbers() => {
                let text = verbatim_texts(state.values.verbatim(cell.value)).next().unwrap_or_default();
                let Some(number) = self.parse_number(text, grouping, measures) else { return };
                SeriesValue::Number(number)
            }
            Some(cell) => SeriesValue::Text(ValueKey::from(state.values.key(cell.value))),
        };
        if !self.is_last_series(state, grouping, choice) {
            let key: String = keys.iter().map(|cell| state.values.verbatim(cell.value)).collect();
            if state.partition.as_ref().is_some_and(|partition| !partition.owns_total(&key)) {
                return;
            }
            self.rows.push((grouping.clone(), key, SeriesRows::new()));
        }
        let document = &state.documents[tuple.roots[0].document];
        let node = tuple.bindings[cell.map_or(0, |cell| cell.binding as usize)].node;
        let origin = Some(RowOrigin { id: document.id.clone(), stream: document.stream.clone(), node });
        let row_measures = grouping.has_bounds().then(|| {
            let is_exact = state.partition.as_ref().is_some_and(|partition| partition.has_bounds_as_measures(tuple));
            Box::new(if is_exact {
                RowMeasures::exactly(&measures.limits())
            } else {
                RowMeasures::up_to(measures.clone())
            })
        });
        if let Some((_, _, rows)) = self.rows.last_mut() {
            rows.push(SeriesRow { version: tuple.version, value, column, measures: row_measures, origin });
        }
    }

    /// Returns `None`, and records an error, if the text is not a decimal.
    fn parse_number(&mut self, text: &str, grouping: &Arc<Grouping>, measures: &RootMeasures) -> Option<Decimal> {
        let error = match text.parse() {
            Ok(number) => return Some(number),
            Err(why) => {
                unreadable_number_error(if grouping.having_index.is_some() { "HAVING" } else { "sum()" }, text, why)
            }
        };
        let other = self.unreadable.get(&(grouping.queries[0], measures.clone()));
        if other.is_none_or(|(_, other)| error.to_string() < other.to_string()) {
            self.unreadable.insert((grouping.queries[0], measures.clone()), (grouping.clone(), error));
        }
        None
    }
}

/// Returns the measures for which some total has a bound in `strictest`. The root may have further tests for other joins.
fn root_measures(population: &Population, state: &State, tuple: &Tuple, strictest: &BlockBounds) -> RootMeasures {
    if strictest.is_empty() {
        return RootMeasures::default();
    }
    let mut measures: SmallVec<Measure, 8> = smallvec::from_elem(Measure::NONE, strictest.as_slice().len());
    for cell in tuple.cells.iter().filter(|cell| cell.binding == 0) {
        let number = population.parts().operands.get(cell.operand).and_then(|operand| operand.reading.measure_number());
        if let Some(number) = number.filter(|number| strictest.get(*number as usize) != OMITTED) {
            measures[number as usize] = state.values.measure(cell.value);
        }
    }
    measures.into_iter().collect()
}

fn unreadable_number_error(reader: &str, text: &str, why: DecimalError) -> TransformError {
    let shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
    let code = if why == DecimalError::Syntax { "FORG0001" } else { "FOCA0001" };
    let message = format!(
        "{reader} leaves out the value {shown:?}, which {why}. Exclude such values by a condition in the block, or \
         clean them in a join of one block and add up the stream that it publishes, as in: SELECT <p card=\"{{$c}}\" \
         amount=\"{{translate($v, ',', '')}}\"/> FROM /payment[card->c][amount->v] PUBLISH clean"
    );
    TransformError::dynamic(code, message)
}

/// Returns the cells for each choice of nodes for a grouping's keys and one column. A proof enumerates them if a
/// variable binds several nodes. Returns nothing if the budget runs out.
fn choices<'t>(
    population: &Population,
    state: &State,
    (grouping, value): (&Grouping, Option<OperandId>),
    tuple: &'t Tuple,
    budget: &mut ResourceBudget,
) -> SmallVec<RowCells<'t>, 1> {
    let (query, parts) = (grouping.any_query(population), population.parts());
    let operands = || grouping.key.keys.iter().copied().chain(value);
    if query.right.nodes.iter().all(|pattern_node| tuple.binding_range(*pattern_node).len() == 1) {
        let only: Option<RowCells<'t>> = operands().map(|operand| tuple.cells_of(operand).next()).collect();
        return only.into_iter().collect();
    }
    let payer = Payer::Totals(grouping.queries[0]);
    let is_read =
        |output: &QueryOutput| operands().any(|operand| parts.operands[operand].pattern_node == output.pattern_node);
    let outputs: SmallVec<QueryOutput, 3> = query.key.outputs.iter().copied().filter(is_read).collect();
    let goal = ProofGoal { query, outputs: &outputs, checks: ProofChecks::All };
    let chosen = Proof::solve(goal, parts, &state.values, None, tuple, budget, payer).unwrap_or_default();
    let read_cells = operands().filter(|_| !chosen.is_empty()).flat_map(|operand| tuple.cells_of(operand));
    let cells: HashMap<(OperandId, NodeId), &TupleCell, FixedState> =
        read_cells.map(|cell| ((cell.operand, tuple.bindings[cell.binding as usize].node), cell)).collect();
    let cell = |nodes: &[NodeId], operand: OperandId| {
        let position = outputs.iter().position(|output| output.pattern_node == parts.operands[operand].pattern_node)?;
        cells.get(&(operand, nodes[position])).copied()
    };
    let choice = |nodes: &[NodeId]| operands().map(|operand| cell(nodes, operand)).collect();
    chosen.iter().filter_map(|nodes| -> Option<RowCells<'t>> { choice(nodes) }).collect()
}

impl TotalOperator<'_> {
    /// Adds the rows of the document with `number` to their moments. Returns a failure for each subscription that would
    /// have counted an unreadable value. Rows behind the watermark count for later totals, but trigger none.
    pub(crate) fn add_rows(&mut self, population: &Population, rows: DocumentRows, number: u32) -> Vec<Failure> {
        let DocumentRows { time, since, version, rows, unreadable, excluded, .. } = rows;
        self.totals.sync_with(population, &mut self.state.timers);
        for (grouping, key, series_rows) in rows {
            let watermark = self.state.watermarks.settled(grouping.stream_set);
            let is_past = time < watermark;
            let series = self.totals.find_or_add_series(&grouping, &key);
            for row in series_rows {
                if is_past && grouping.having_index.is_some() {
                    self.totals.add_past_row(series, time, row, watermark, &mut self.state.timers);
                } else {
                    self.totals.add_row(series, time, row, is_past, &mut self.state.timers);
                }
            }
        }
        for grouping in excluded.values() {
            self.state.record_possible_loss(population, grouping.loss_subject(population), [time; 2], false);
        }
        let (mut failures, mut unreadable) = (Vec::new(), Vec::from_iter(unreadable));
        unreadable.sort_by_cached_key(|((first, _), (_, error))| (*first, error.to_string()));
        for run in unreadable.chunk_by(|(a, _), (b, _)| a.0 == b.0) {
            let (_, (grouping, _)) = &run[0];
            for subscription in grouping
                .subscriptions(population)
                .filter(|subscription| (since..=version).contains(&subscription.since))
            {
                let bounds = block_bounds(population, &population.queries()[subscription.last_step()]);
                let error = run.iter().find(|((_, measures), _)| measures.admit(&bounds)).map(|(_, (_, error))| error);
                failures.extend(
                    error.map(|error| {
                        Failure::new(number, subscription.id.clone(), FailureReason::Summand(error.clone()))
                    }),
                );
            }
        }
        failures.sort_by(|a, b| a.subscription_id.cmp(&b.subscription_id));
        failures
    }
}
