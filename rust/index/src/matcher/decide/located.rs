//! The candidates that have circuits: which of them are decided where they were found, and which are left to columns.
//!
//! A circuit costs for each row and each node at which it was found. Columns cost for each record, but little for a row.
//! So columns are cheaper where many rows were found in the same few records.

use super::super::circuits::{Row, STEPS_OF_A_UNIT, may_hold};
use super::super::columns::Columns;
use super::super::hit_nodes::DocumentHits;
use super::super::results::append;
use super::{Decider, Kept};
use crate::Signature;
use crate::predicates::Posting;
use crate::predicates::circuits::{GateKind, StoredCircuit};
use std::ops::Range;

/// What columns cost at one record for each gate, in units of the budget, if a text is searched and if none is.
const SEARCHING_GATE: u64 = 64;
const COMPARING_GATE: u64 = 4;
/// So many rows cost a unit more at each record.
const ROWS_OF_A_UNIT: u64 = 8;
/// No circuit decides a row for less.
const LEAST_ROW_COST: u64 = 4;
/// Rows differ, so circuits may cost more than columns would: by what a few rows do, and such a part of all rows.
const TRIAL_ROWS: u64 = 4;
const TRIAL_SHARE: u64 = 64;
/// A row that its circuit does not decide is evaluated on all records, which rarely costs less. So it may take so many
/// first allowances, but no more than such a part of the budget, until half of the budget is spent.
const ALLOWANCES_OF_A_ROW: u64 = 64;
const SHARE_OF_A_ROW: u64 = 64;

/// Rows of signatures, each with the number of its signature.
type Runs = [(u32, Range<u32>)];

/// The candidates of a signature with a circuit.
struct Group<'g, 'a> {
    signature: Signature,
    circuit: StoredCircuit<'a>,
    runs: &'g Runs,
    count: u64,
    /// What columns would cost, if they can judge these rows.
    column_cost: Option<u64>,
    /// Where those of its rows are listed that the postings allow.
    open: Range<usize>,
}

impl<'a> Group<'_, 'a> {
    fn operands(&self, row: u32) -> &'a [Posting] {
        self.circuit.operands(row - self.signature.rows.start)
    }

    /// The postings of its branches, which all rows have in common.
    fn branches(&self) -> impl Iterator<Item = Posting> {
        let operands = self.circuit.operands(0);
        let branches = self.circuit.gates.iter().filter(|gate| gate.kind() == GateKind::Branch);
        branches.map(|gate| operands[gate.argument as usize])
    }
}

impl<'a> Decider<'a> {
    /// Decides candidates by their circuits, and leaves the others in `deferred`, in the order of their rows.
    #[inline(never)]
    pub(super) fn decide_by_circuits(&mut self, deferred: &mut Vec<(u32, Range<u32>)>) {
        let (circuits, view) = (self.segment.circuits(), self.view);
        let (mut groups, mut left) = (Vec::new(), Vec::new());
        for runs in deferred.chunk_by(|a, b| a.0 == b.0) {
            let Some(circuit) = circuits.of(runs[0].0) else {
                left.extend_from_slice(runs);
                continue;
            };
            let count = runs.iter().map(|(_, rows)| rows.len() as u64).sum();
            groups.push(Group {
                signature: view.signature(runs[0].0),
                circuit,
                runs,
                count,
                column_cost: None,
                open: 0..0,
            });
        }
        if groups.is_empty() {
            return;
        }
        self.estimate_columns(&mut groups);
        self.kept.wanted_lists.clear(self.predicates.posting_count());
        let mut open = Vec::new();
        for group in &mut groups {
            if group.column_cost.is_some_and(|cost| cost < LEAST_ROW_COST * group.count) {
                left.extend_from_slice(group.runs);
            } else {
                self.sift(group, &mut open, &mut left);
            }
        }
        if !open.is_empty() {
            self.kept.wanted_lists.find(&self.walker.hit_nodes);
            self.kept.locator.clear();
        }
        for group in &groups {
            let rest = self.locate(group, &open[group.open.clone()]);
            left.extend(rest.iter().map(|row| (group.signature.number, *row..*row + 1)));
        }
        left.sort_by_key(|(_, rows)| rows.start);
        deferred.clear();
        deferred.append(&mut left);
    }

    /// Finds out what columns would cost for the groups that they can judge.
    fn estimate_columns(&mut self, groups: &mut [Group<'_, 'a>]) {
        let (view, wanted_lists) = (self.view, &mut self.kept.wanted_lists);
        let has_columns = |group: &&mut Group<'_, 'a>| {
            Columns::table_for(view, &group.signature, group.count as usize).is_some()
                && !view.is_row_wise(&group.signature)
        };
        let groups: Vec<&mut Group<'_, 'a>> = groups.iter_mut().filter(has_columns).collect();
        if groups.is_empty() {
            return;
        }
        wanted_lists.clear(self.predicates.posting_count());
        groups.iter().for_each(|group| wanted_lists.want_all(group.branches()));
        wanted_lists.find(&self.walker.hit_nodes);
        let hits = DocumentHits { document: self.document, hit_nodes: &self.walker.hit_nodes, wanted_lists };
        for group in groups {
            let records = group.branches().map(|branch| hits.count(branch)).fold(1, usize::max) as u64;
            let of_a_gate = if group.circuit.searches { SEARCHING_GATE } else { COMPARING_GATE };
            let of_a_record = of_a_gate * group.circuit.gates.len() as u64 + group.count / ROWS_OF_A_UNIT;
            group.column_cost = Some(records * of_a_record);
        }
    }

    /// Lists the rows of a group that the postings allow in `open`, and asks for the nodes of their operands. Rows that need
    /// a value that cost too much are `left` to others.
    fn sift(&mut self, group: &mut Group<'_, 'a>, open: &mut Vec<u32>, left: &mut Vec<(u32, Range<u32>)>) {
        let (walker, gates, start) = (self.walker, group.circuit.gates, open.len());
        for row in group.runs.iter().flat_map(|(_, rows)| rows.clone()) {
            let operands = group.operands(row);
            if !may_hold(gates, 0, operands, &walker.hit) {
                self.out.rows.decided += 1;
            } else if walker.computing.doubts(operands.iter()) {
                left.push((group.signature.number, row..row + 1));
            } else {
                self.kept.wanted_lists.want_all(operands.iter().copied());
                open.push(row);
            }
        }
        // A bit is tested in much less than a step.
        self.budget.charge(group.count * gates.len() as u64 / (8 * STEPS_OF_A_UNIT));
        group.open = start..open.len();
    }

    /// Decides rows of a group, until columns turn out to be cheaper; gives the rows that are left then.
    fn locate<'r>(&mut self, group: &Group<'_, 'a>, rows: &'r [u32]) -> &'r [u32] {
        let (view, signature, before) = (self.view, &group.signature, self.budget.left());
        let (query, evaluates) = (view.query(signature), group.circuit.evaluates());
        let allowed_for_a_row = group.column_cost.map(|cost| cost / rows.len().max(1) as u64 + 1);
        let trial = TRIAL_ROWS + rows.len() as u64 / TRIAL_SHARE;
        for (done, &row) in rows.iter().enumerate() {
            let spent = before - self.budget.left();
            if allowed_for_a_row.is_some_and(|allowed| spent > allowed.saturating_mul(done as u64 + trial)) {
                return &rows[done..];
            }
            if !self.matters(row..row + 1) {
                continue;
            }
            let (share, left) = (self.share_of_a_row(), self.budget.left());
            if share == 0 {
                self.out.undecided.push(row);
                continue;
            }
            if evaluates {
                view.constants(signature, row, &mut self.constants);
            }
            let (gates, operands) = (group.circuit.gates, group.operands(row));
            let own = Row { gates, operands, query, is_plain: signature.plain, constants: &self.constants };
            let Kept { wanted_lists, locator, .. } = &mut *self.kept;
            let hits = DocumentHits { document: self.document, hit_nodes: &self.walker.hit_nodes, wanted_lists };
            match locator.decide(&own, (hits, &self.walker.hit), &mut self.verifier, (&mut *self.budget, share)) {
                Ok((is_satisfied, has_evaluated)) => {
                    self.out.rows.verified += u64::from(has_evaluated);
                    self.out.rows.decided += u64::from(!has_evaluated);
                    if is_satisfied {
                        append(&mut self.out.satisfied, view.subscriptions_of(row));
                    }
                }
                Err(_) if group.column_cost.is_some() => return &rows[done..],
                // It has had its first allowance.
                Err(_) if left - self.budget.left() >= share => {
                    self.out.rows.verified += 1;
                    self.out.undecided.push(row);
                }
                Err(_) => self.pending.push((signature.number, row)),
            }
        }
        &[]
    }

    /// What the circuit of the next row may cost.
    fn share_of_a_row(&self) -> u64 {
        let (allowance, limit) = (self.budget.allowance(), self.budget.limit());
        let more = allowance.saturating_mul(ALLOWANCES_OF_A_ROW).min(limit / SHARE_OF_A_ROW);
        if self.budget.left() > limit / 2 { allowance.max(more) } else { allowance }
    }
}
