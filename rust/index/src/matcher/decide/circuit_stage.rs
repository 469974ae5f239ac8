//! The circuit stage of the [`Decider`], which chooses between circuits and columnar evaluation for each signature.
//!
//! A circuit's cost grows with the rows and with the hits of each row. The columnar cost grows with the nodes of the
//! filter's branches, but hardly with the rows, so it is lower if many rows hit the same few elements. This stage
//! estimates the columnar cost, runs circuits while they stay below it, and passes the other rows on.
//!
//! Costs are in *units* of the document's [budget](crate::budget), and an *allowance* is the most units that one row
//! may spend. A circuit counts its work in smaller *steps*, of which [`STEPS_PER_UNIT`] make a unit.

use super::circuits::{CircuitRow, STEPS_PER_UNIT};
use super::hit_verdicts::{HitVerdicts, RowBlock};
use super::{Decider, DeciderBuffers};
use crate::matcher::bit_set::set_bits;
use crate::matcher::columnar::ColumnarEvaluator;
use crate::matcher::results::append;
use crate::matcher::structural::hit_nodes::DocumentHits;
use crate::segment::Signature;
use crate::segment::predicates::Posting;
use crate::segment::predicates::circuits::{GateKind, StoredCircuit};
use smallvec::SmallVec;
use std::ops::Range;

/// The estimated columnar cost for each gate and branch node, in units of the budget, if the circuit has a `contains`
/// test.
const SEARCH_GATE_COST: u64 = 256;
/// The same estimate if the circuit also needs the evaluator. Hit bits then accept few rows, so columns pay off sooner.
const EVALUATED_SEARCH_GATE_COST: u64 = 64;
/// The same estimate for a circuit without a `contains` test.
const COMPARE_GATE_COST: u64 = 4;
/// This many rows add one unit to the columnar cost at each branch node.
const ROWS_PER_UNIT: u64 = 8;
/// A lower bound on the cost of running a circuit for one row.
const MIN_ROW_COST: u64 = 1;
/// The usual cost of a row that its hit bits leave undecided, so that its circuit reads the nodes of the hits.
const SURVIVOR_COST: u64 = 16;
/// One in this many candidates is sampled to estimate how many such rows there are.
const SAMPLE_STRIDE: usize = 256;
/// Testing a hit bit costs much less than a step.
const BIT_TESTS_PER_STEP: u64 = 8;
/// Circuits stop when they have spent more than the columnar estimate for the rows done so far. Rows differ in cost, so
/// circuits get a head start: the estimate for `TRIAL_ROWS + rows / TRIAL_DIVISOR` further rows.
const TRIAL_ROWS: u64 = 4;
const TRIAL_DIVISOR: u64 = 64;
/// If a circuit gives up, the row is evaluated on the whole document, which is rarely cheaper. So until half of the
/// budget is spent, a circuit gets this many allowances, but at most the budget divided by `ROW_BUDGET_DIVISOR`.
const ALLOWANCES_PER_ROW: u64 = 64;
const ROW_BUDGET_DIVISOR: u64 = 64;

/// Pairs of a signature number and a range of its rows.
type DeferredRuns = [(u32, Range<u32>)];

/// The candidates of one signature that has a circuit.
struct CircuitGroup<'g, 'a> {
    signature: Signature,
    circuit: StoredCircuit<'a>,
    runs: &'g DeferredRuns,
    count: u64,
    /// The estimated cost of columnar evaluation, or `None` if that cannot take these rows.
    column_cost: Option<u64>,
    /// This group's range in the list of rows that the hit bits leave undecided.
    survivors: Range<usize>,
}

impl<'a> CircuitGroup<'_, 'a> {
    fn operands(&self, row: u32) -> &'a [Posting] {
        self.circuit.operands(row - self.signature.rows.start)
    }

    /// The candidates, counted from the signature's first row.
    fn offsets(&self) -> impl Iterator<Item = u32> {
        self.runs.iter().flat_map(|(_, rows)| rows.clone()).map(|row| row - self.signature.rows.start)
    }

    /// The postings of the circuit's branches, which are the same for all rows.
    fn branches(&self) -> impl Iterator<Item = Posting> {
        let operands = self.circuit.operands(0);
        let branches = self.circuit.gates.iter().filter(|gate| gate.kind() == GateKind::Branch);
        branches.map(|gate| operands[gate.argument as usize])
    }
}

impl<'a> Decider<'a> {
    /// Decides candidates by their circuits, and leaves in `deferred`, sorted by row, those that columnar evaluation
    /// should try. If a circuit gives up and columnar evaluation cannot take the row, the row is postponed or added to
    /// `to_verify`.
    #[inline(never)]
    pub(super) fn decide_by_circuits(&mut self, deferred: &mut Vec<(u32, Range<u32>)>) {
        let (circuits, view) = (self.segment.circuits(), self.view);
        let (mut groups, mut remaining) = (Vec::new(), Vec::new());
        for runs in deferred.chunk_by(|a, b| a.0 == b.0) {
            let Some(circuit) = circuits.of(runs[0].0) else {
                remaining.extend_from_slice(runs);
                continue;
            };
            let count = runs.iter().map(|(_, rows)| rows.len() as u64).sum();
            groups.push(CircuitGroup {
                signature: view.signature(runs[0].0),
                circuit,
                runs,
                count,
                column_cost: None,
                survivors: 0..0,
            });
        }
        if groups.is_empty() {
            return;
        }
        self.estimate_columnar_costs(&mut groups);
        self.buffers.hit_lookup.clear(self.predicates.posting_count());
        let mut survivors = Vec::new();
        for group in &mut groups {
            if group
                .column_cost
                .is_some_and(|cost| cost < MIN_ROW_COST * group.count || cost < self.survivor_cost(group))
            {
                remaining.extend_from_slice(group.runs);
            } else {
                self.filter_by_hits(group, &mut survivors, &mut remaining);
            }
        }
        if !survivors.is_empty() {
            self.buffers.hit_lookup.resolve(&self.walker.hit_nodes);
            self.buffers.circuit_runner.clear();
        }
        for group in &groups {
            let rest = self.run_circuits(group, &survivors[group.survivors.clone()]);
            remaining.extend(rest.iter().map(|row| (group.signature.number, *row..*row + 1)));
        }
        remaining.sort_by_key(|(_, rows)| rows.start);
        deferred.clear();
        deferred.append(&mut remaining);
    }

    /// Sets `column_cost` for each group that has enough candidates for columnar evaluation.
    fn estimate_columnar_costs(&mut self, groups: &mut [CircuitGroup<'_, 'a>]) {
        let (view, hit_lookup) = (self.view, &mut self.buffers.hit_lookup);
        let has_columns = |group: &&mut CircuitGroup<'_, 'a>| {
            ColumnarEvaluator::table_for(view, &group.signature, group.count as usize).is_some()
        };
        let groups: Vec<&mut CircuitGroup<'_, 'a>> = groups.iter_mut().filter(has_columns).collect();
        if groups.is_empty() {
            return;
        }
        hit_lookup.clear(self.predicates.posting_count());
        groups.iter().for_each(|group| hit_lookup.request_all(group.branches()));
        hit_lookup.resolve(&self.walker.hit_nodes);
        let hits = DocumentHits { document: self.document, hit_nodes: &self.walker.hit_nodes, hit_lookup };
        for group in groups {
            let branch_nodes = group.branches().map(|branch| hits.count(branch)).fold(1, usize::max) as u64;
            let gate_cost = match group.circuit.searches {
                true if group.circuit.evaluates() => EVALUATED_SEARCH_GATE_COST,
                true => SEARCH_GATE_COST,
                false => COMPARE_GATE_COST,
            };
            let node_cost = gate_cost * group.circuit.gates.len() as u64 + group.count / ROWS_PER_UNIT;
            group.column_cost = Some(branch_nodes * node_cost);
        }
    }

    fn hit_verdicts(&self, group: &CircuitGroup<'_, 'a>, rows: &[u32]) -> HitVerdicts {
        RowBlock { circuit: group.circuit, rows, hit: &self.walker.hit, are_hits_certain: self.all_values_known }
            .verdicts()
    }

    /// Estimates the cost of the rows that the hit bits leave undecided. Returns 0 for few candidates.
    fn survivor_cost(&self, group: &CircuitGroup<'_, 'a>) -> u64 {
        let sample = group.offsets().step_by(SAMPLE_STRIDE).skip(1).map(|row| self.hit_verdicts(group, &[row]));
        SURVIVOR_COST * (SAMPLE_STRIDE * sample.filter(|row| row.possible != row.somewhere).count()) as u64
    }

    /// Decides rows by their hit bits. Appends the others to `survivors`, and requests the hit nodes of their operands.
    /// Rows that depend on an unknown computed value go to `remaining` instead.
    fn filter_by_hits(
        &mut self,
        group: &mut CircuitGroup<'_, 'a>,
        survivors: &mut Vec<u32>,
        remaining: &mut Vec<(u32, Range<u32>)>,
    ) {
        let (walker, gates, start) = (self.walker, group.circuit.gates, survivors.len());
        let offsets: SmallVec<u32, { RowBlock::ROWS }> = group.offsets().collect();
        for block in offsets.chunks(RowBlock::ROWS) {
            let HitVerdicts { possible, somewhere: satisfied, .. } = self.hit_verdicts(group, block);
            let rows_of = |bits| set_bits(bits).map(|bit| group.signature.rows.start + block[bit as usize]);
            rows_of(satisfied).for_each(|row| append(&mut self.decisions.satisfied, self.view.subscriptions_of(row)));
            let undecided = possible & !satisfied;
            self.decisions.rows.decided += block.len() as u64 - u64::from(undecided.count_ones());
            for row in rows_of(undecided) {
                if walker.computed_state.is_any_unknown(group.operands(row).iter()) {
                    remaining.push((group.signature.number, row..row + 1));
                } else {
                    self.buffers.hit_lookup.request_all(group.operands(row).iter().copied());
                    survivors.push(row);
                }
            }
        }
        self.budget.charge(group.count * gates.len() as u64 / (BIT_TESTS_PER_STEP * STEPS_PER_UNIT));
        group.survivors = start..survivors.len();
    }

    /// Runs the circuit for each row, until columnar evaluation proves cheaper. Returns the rows that are left at that
    /// point.
    fn run_circuits<'r>(&mut self, group: &CircuitGroup<'_, 'a>, rows: &'r [u32]) -> &'r [u32] {
        let (view, signature, before) = (self.view, &group.signature, self.budget.left());
        let (query, evaluates) = (view.query(signature), group.circuit.evaluates());
        let column_cost_per_row = group.column_cost.map(|cost| cost / rows.len().max(1) as u64 + 1);
        let trial = TRIAL_ROWS + rows.len() as u64 / TRIAL_DIVISOR;
        for (done, &row) in rows.iter().enumerate() {
            let spent = before - self.budget.left();
            if column_cost_per_row.is_some_and(|allowed| spent > allowed.saturating_mul(done as u64 + trial)) {
                return &rows[done..];
            }
            if !self.needs_decision(row..row + 1) {
                continue;
            }
            let (allowance, budget_before_row) = (self.row_allowance(), self.budget.left());
            if allowance == 0 {
                self.decisions.postponed.push(row);
                continue;
            }
            if evaluates {
                view.constants(signature, row, &mut self.constants);
            }
            let (gates, operands) = (group.circuit.gates, group.operands(row));
            let circuit_row =
                CircuitRow { gates, operands, query, is_plain: signature.plain, constants: &self.constants };
            let DeciderBuffers { hit_lookup, circuit_runner, .. } = &mut *self.buffers;
            let hits = DocumentHits { document: self.document, hit_nodes: &self.walker.hit_nodes, hit_lookup };
            match circuit_runner.decide(
                &circuit_row,
                (hits, &self.walker.hit),
                &mut self.verifier,
                (&mut *self.budget, allowance),
            ) {
                Ok((is_satisfied, has_evaluated)) => {
                    self.decisions.rows.verified += u64::from(has_evaluated);
                    self.decisions.rows.decided += u64::from(!has_evaluated);
                    if is_satisfied {
                        append(&mut self.decisions.satisfied, view.subscriptions_of(row));
                    }
                }
                // The circuit gave up, so columnar evaluation takes this row and all later ones.
                Err(_) if group.column_cost.is_some() => return &rows[done..],
                // The row has spent its allowance, so it waits for a later round of the budget, which allows more.
                Err(_) if budget_before_row - self.budget.left() >= allowance => {
                    self.decisions.rows.verified += 1;
                    self.decisions.postponed.push(row);
                }
                // Some allowance is left, so another limit ended the search, usually the step limit.
                Err(_) => self.to_verify.push((signature.number, row)),
            }
        }
        &[]
    }

    fn row_allowance(&self) -> u64 {
        let (allowance, limit) = (self.budget.allowance(), self.budget.limit());
        let raised = allowance.saturating_mul(ALLOWANCES_PER_ROW).min(limit / ROW_BUDGET_DIVISOR);
        if self.budget.left() > limit / 2 { allowance.max(raised) } else { allowance }
    }
}
