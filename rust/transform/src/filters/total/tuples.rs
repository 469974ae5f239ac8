//! Expresses the *blocking* clauses, `group by` and `order by`, with `for`, `let` and two internal functions.
//!
//! XPath has no tuples, so each `for` variable gets a list with its item in each tuple, and a tuple is a position in
//! those lists. Conditions with constants are *postponed* until after the clause. The clause is then the same for all
//! subscriptions, and the index computes it once:
//!
//! ```text
//! for $l in //line where $l/qty > 5 group by $c := $l/cat
//!
//! let $lines := //line
//! let $leaders := sx:group-leaders(for $l in //line return (data($l/cat), /))
//! for $leader in distinct-values($leaders)
//! let $members := for $p in index-of($leaders, $leader) let $l := $lines[$p] where $l/qty > 5 return $p
//! where exists($members)
//! let $c := data($lines[$leader]/cat), $l := for $p in $members return $lines[$p]
//! ```

use super::syntax::{call, error, evaluating, string};
use super::to_xpath::{Usage, nest};
use super::types::Class;
use super::{MAX_COPIED_NODES, Rewriter};
use crate::analysis::tree::{contains, has_literals};
use crate::filters::collect_conjuncts;
use sardonyx_query::library::{AtomicType, ItemType, Occurrence, SequenceType};
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Function, Grouping, OrderKey, Slot, TypeOp};

/// The tuples that reach a blocking clause.
pub(super) struct Tuples {
    /// The clauses that produce the tuples, without the postponed conditions.
    pub(super) loops: Vec<Clause>,
    /// The `let` clauses that bind the variables of the tuple whose number is in the variable `position`.
    variables: Vec<Clause>,
    position: Slot,
    pub(super) postponed: Vec<Clause>,
}

pub(super) fn for_clause(slot: Slot, sequence: Expr) -> Clause {
    Clause::For { slot, position: None, sequence }
}

pub(super) fn is_for(clause: &Clause) -> bool {
    matches!(clause, Clause::For { .. })
}

impl Rewriter<'_> {
    pub(super) fn without_blocking_clauses(&mut self, clauses: Vec<Clause>, usage: Usage) -> Vec<Clause> {
        let last_blocking =
            clauses.iter().rposition(|clause| matches!(clause, Clause::GroupBy(_) | Clause::OrderBy(_)));
        let last_grouping = clauses.iter().rposition(|clause| matches!(clause, Clause::GroupBy(_)));
        let (mut output, mut has_blocked, mut may_postpone) = (Vec::new(), false, true);
        for (index, clause) in clauses.into_iter().enumerate() {
            match clause {
                // Like the evaluator, this skips the keys if there is only one tuple.
                Clause::OrderBy(_) if !output.iter().any(is_for) => continue,
                // The order does not matter, so only the errors of the keys remain.
                Clause::OrderBy(keys)
                    if usage == Usage::Counted
                        && last_blocking == Some(index)
                        && self.are_comparable(&keys, &output) =>
                {
                    let checks = keys.into_iter().map(|key| call(Function::ZeroOrOne, [key.key]));

                    output.extend(checks.map(evaluating).map(Clause::Where));
                }
                Clause::OrderBy(keys) => {
                    let tuples = self.list_tuples(&mut output, may_postpone);
                    if self.makes_outline {
                        self.outline_sort(tuples, keys, &mut output);
                    } else {
                        self.sort(tuples, keys, &mut output);
                    }
                }
                Clause::GroupBy(grouping) => {
                    // Postponing a condition can change the order of the groups.
                    let is_unordered = usage == Usage::Counted && last_grouping == Some(index);
                    let tuples = self.list_tuples(&mut output, may_postpone && is_unordered);
                    if self.makes_outline {
                        self.outline_group(tuples, grouping, &mut output);
                    } else {
                        self.group(tuples, grouping, &mut output);
                    }
                }
                _ => {
                    // An empty loop must not hide the error of a condition from before a blocking clause.
                    may_postpone &= !(has_blocked && is_for(&clause));
                    output.push(clause);
                    continue;
                }
            }
            has_blocked = true;
        }
        output
    }

    pub(super) fn declare_all(&mut self, clauses: &[Clause]) {
        for clause in clauses {
            if let Clause::For { slot, sequence: value, .. } | Clause::Let { slot, value } = clause {
                self.declare(*slot, value, is_for(clause));
            }
        }
    }

    fn are_comparable(&mut self, keys: &[OrderKey], earlier: &[Clause]) -> bool {
        self.declare_all(earlier);
        keys.iter().all(|key| self.is_comparable(&key.key))
    }

    /// Whether any two values of a sort key can be compared.
    pub(super) fn is_comparable(&mut self, key: &Expr) -> bool {
        !matches!(self.type_of(key).class, Class::Unknown | Class::Other(AtomicType::Duration))
    }

    /// If the groups differ between queries, passes them through a loop over one string. The index runs a loop once for
    /// each distinct item, and the groups are then the same for all rows in its body.
    fn once_for_each_grouping(&mut self, leaders: Expr, output: &mut Vec<Clause>) -> Expr {
        if !self.differs(&leaders) {
            return leaders;
        }
        let spelled = self.new_slot();
        output.push(for_clause(spelled, call(Function::StringJoin, [leaders, string(" ")])));
        let integer = SequenceType { item: ItemType::Atomic(AtomicType::Integer), occurrence: Occurrence::One };
        Expr::Map(
            Box::new(call(Function::Tokenize, [Expr::Variable(spelled)])),
            Box::new(Expr::Typed(TypeOp::Cast, Box::new(Expr::Context), integer)),
        )
    }

    /// Replaces the clauses from the first `for` on with the lists of their `for` variables.
    fn list_tuples(&mut self, output: &mut Vec<Clause>, may_postpone: bool) -> Tuples {
        let clauses = output.split_off(output.iter().position(is_for).unwrap_or(output.len()));
        let (mut loops, postponed) =
            if may_postpone { postpone_conditions(clauses, self.parameters.is_empty()) } else { (clauses, Vec::new()) };
        let (position, mut variables) = (self.new_slot(), Vec::new());
        for clause in &loops {
            if let Clause::Let { slot, value } = clause {
                variables.push(Clause::Let { slot: *slot, value: self.copy(value) });
                continue;
            }
            for slot in clause.slots() {
                let list = self.new_slot();
                output.push(Clause::Let { slot: list, value: self.nest_copy(&loops, Expr::Variable(slot)) });
                let value = Expr::Filter(Box::new(Expr::Variable(list)), vec![Expr::Variable(position)]);
                variables.push(Clause::Let { slot, value });
            }
        }
        // A single list already has the tuples that pass the conditions, so the keys need not test them again.
        if let (Some(Clause::For { slot, position: None, .. }), Some(Clause::Let { slot: list, value })) =
            (loops.first(), output.last())
            && !loops[1..].iter().any(is_for)
            && !self.differs(value)
        {
            loops[0] = for_clause(*slot, Expr::Variable(*list));
            loops.retain(|clause| !matches!(clause, Clause::Where(_)));
        }
        Tuples { loops, variables, position, postponed }
    }

    pub(super) fn nest_copy(&mut self, clauses: &[Clause], result: Expr) -> Expr {
        let copies = clauses.iter().map(|clause| match clause {
            Clause::For { slot, position, sequence } => {
                Clause::For { slot: *slot, position: *position, sequence: self.copy(sequence) }
            }
            Clause::Let { slot, value } => Clause::Let { slot: *slot, value: self.copy(value) },
            Clause::Where(condition) => Clause::Where(self.copy(condition)),
            blocking => blocking.clone(),
        });
        let nested = nest(copies.collect(), result);
        if self.is_within_limits(&nested) {
            return nested;
        }
        if self.is_screen() {
            // The screen of an outline would miss this error, so the translation of a form is discarded.
            self.copied_nodes = MAX_COPIED_NODES + 1;
        }
        error()
    }

    /// Lists one key of all tuples, in the form that the internal functions take.
    pub(super) fn key_list(&mut self, tuples: &Tuples, key: &Expr) -> Expr {
        let terminated = Expr::Sequence(vec![call(Function::Data, [self.copy(key)]), Expr::Root]);
        self.nest_copy(&tuples.loops, terminated)
    }

    /// Concatenates the values of `result` for the tuples at `positions`.
    fn at_tuples(&mut self, tuples: &Tuples, positions: Expr, result: Expr) -> Expr {
        nest(vec![for_clause(tuples.position, positions)], self.nest_copy(&tuples.variables, result))
    }

    fn sort(&mut self, tuples: Tuples, keys: Vec<OrderKey>, output: &mut Vec<Clause>) {
        let directions: String = keys.iter().map(|key| key.direction().letter()).collect();
        let mut arguments = vec![string(&directions)];
        arguments.extend(keys.iter().map(|key| self.key_list(&tuples, &key.key)));
        output.push(for_clause(tuples.position, Expr::Call(Function::SortedPositions, arguments)));
        output.extend(tuples.variables.into_iter().chain(tuples.postponed));
    }

    fn group(&mut self, mut tuples: Tuples, grouping: Grouping, output: &mut Vec<Clause>) {
        let [leaders, leader, members] = [(); 3].map(|()| self.new_slot());
        let keys = grouping.keys.iter().map(|(_, key)| self.key_list(&tuples, key)).collect();
        let value = self.once_for_each_grouping(Expr::Call(Function::GroupLeaders, keys), output);
        output.push(Clause::Let { slot: leaders, value });
        output.push(for_clause(leader, call(Function::DistinctValues, [Expr::Variable(leaders)])));
        let positions = call(Function::IndexOf, [Expr::Variable(leaders), Expr::Variable(leader)]);
        let may_be_empty = !tuples.postponed.is_empty();
        let remaining = nest(std::mem::take(&mut tuples.postponed), Expr::Variable(tuples.position));
        output.push(Clause::Let { slot: members, value: self.at_tuples(&tuples, positions, remaining) });
        output.extend(may_be_empty.then(|| Clause::Where(call(Function::Exists, [Expr::Variable(members)]))));
        for (slot, key) in grouping.keys {
            let value = self.at_tuples(&tuples, Expr::Variable(leader), call(Function::Data, [key]));
            output.push(Clause::Let { slot, value });
        }
        for (slot, before) in grouping.others {
            output.push(Clause::Let { slot, value: self.at_tuples(&tuples, Expr::Variable(members), before) });
        }
    }
}

/// Separates the conditions that may differ between subscriptions from the other clauses. All `where` clauses after
/// the first such condition follow it, so that they cannot hide its errors.
fn postpone_conditions(clauses: Vec<Clause>, literals_differ: bool) -> (Vec<Clause>, Vec<Clause>) {
    let loop_slots: Vec<Slot> = clauses.iter().filter(|clause| is_for(clause)).flat_map(Clause::slots).collect();
    let is_other_variable = |expr: &Expr| matches!(expr, Expr::Variable(slot) if !loop_slots.contains(slot));
    let may_differ =
        |condition: &&Expr| literals_differ && has_literals(condition) || contains(condition, &is_other_variable);
    let where_all = |conditions: Vec<&Expr>| {
        conditions.into_iter().cloned().reduce(|a, b| Expr::And(Box::new(a), Box::new(b))).map(Clause::Where)
    };
    let (mut kept, mut postponed) = (Vec::new(), Vec::new());
    for clause in clauses {
        match &clause {
            Clause::Where(condition) if postponed.is_empty() => {
                let mut conjuncts = Vec::new();
                collect_conjuncts(condition, &mut conjuncts);
                let (differing, common) = conjuncts.into_iter().partition(may_differ);
                kept.extend(where_all(common));
                postponed.extend(where_all(differing));
            }
            Clause::Where(_) => postponed.push(clause),
            _ => kept.push(clause),
        }
    }
    (kept, postponed)
}
