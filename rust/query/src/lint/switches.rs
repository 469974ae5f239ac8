//! Cases of `switch` that are never taken, because their type cannot be compared with that of the operand.

use super::mistyped::sample;
use crate::ir::cells::{CompareOp, ExprId};
use crate::ir::display::Printer;
use crate::library::{Atomic, compare};
use crate::syntax::xquery::ast::{Clause, Expr, Slot, Switch};
use std::collections::BTreeMap;

/// The `switch` expressions of one query, with the cells and variables that determine the types of their operands.
#[derive(Default)]
pub(super) struct Switches<'e> {
    switches: Vec<&'e Switch>,
    /// The cell of each operand of a clause or a `switch`.
    cells: BTreeMap<*const Expr, ExprId>,
    /// The expression from which each variable takes its items.
    variables: BTreeMap<Slot, &'e Expr>,
}

impl<'e> Switches<'e> {
    /// Records the cell to which an expression was lowered.
    pub(super) fn add_cell(&mut self, expr: &'e Expr, cell: ExprId) {
        self.cells.insert(expr, cell);
    }

    /// Records an expression that was not lowered to cells.
    pub(super) fn add_hosted(&mut self, expr: &'e Expr) {
        match expr {
            Expr::Switch(switch) => self.switches.push(switch),
            Expr::Flwor(flwor) => {
                for clause in &flwor.clauses {
                    match clause {
                        Clause::For { slot, sequence: value, .. } | Clause::Let { slot, value } => {
                            self.variables.insert(*slot, value);
                        }
                        Clause::GroupBy(grouping) => {
                            self.variables.extend(grouping.keys.iter().map(|(slot, key)| (*slot, key)));
                        }
                        Clause::Where(_) | Clause::OrderBy(_) => {}
                    }
                }
            }
            _ => {}
        }
    }

    /// The warning about the first case that is never taken. `written` is the text of the query.
    pub(super) fn warning(&self, printer: Printer<'_>, written: &str) -> Option<String> {
        self.switches.iter().find_map(|switch| {
            let (operand, operand_value) = self.typed_cell(printer, &switch.operand)?;
            switch.cases.iter().flat_map(|(values, _)| values).find_map(|case| {
                let (case, case_value) = self.typed_cell(printer, case)?;
                compare::value(CompareOp::Equal, &operand_value, &case_value).err()?;
                let variable = operand_variable(written).filter(|_| matches!(switch.operand, Expr::Variable(_)));
                let operand = variable.map_or_else(|| printer.text(operand), str::to_owned);
                let case = printer.text(case);
                let advice = match operand_value.as_text() {
                    Some(_) if case_value.is_numeric() => format!("write `switch (number({operand}))`"),
                    Some(_) => format!("write `switch ({}({operand}))`", case_value.type_name()),
                    None => "give the case that type".to_owned(),
                };
                let kind = if operand_value.as_text().is_some() { "a string" } else { operand_value.type_name() };
                Some(format!("`case {case}` is never taken, because switch compares `{operand}` as {kind}: {advice}"))
            })
        })
    }

    /// The cell of an expression and a value of its type, if that is known.
    fn typed_cell(&self, printer: Printer<'_>, expr: &'e Expr) -> Option<(ExprId, Atomic<'static>)> {
        let cell = |expr: &Expr| self.cells.get(&std::ptr::from_ref(expr)).copied();
        let mut source = expr;
        while let Expr::Variable(slot) = source {
            source = self.variables.get(slot)?;
        }
        Some((cell(expr)?, sample(printer.query, cell(source)?)?))
    }
}

/// The variable that is the operand of every `switch` in the text of a query. Cells do not keep its name.
fn operand_variable(written: &str) -> Option<&str> {
    let opened = written.split("switch").skip(1).filter_map(|rest| rest.trim_start().strip_prefix('('));
    let mut operands = opened.filter_map(|rest| Some(rest.split_once(')')?.0.trim()));
    let first = operands.next().filter(|first| first.starts_with('$') && !first.contains('('))?;
    operands.all(|other| other == first).then_some(first)
}
