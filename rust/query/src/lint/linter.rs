//! The lints of transformations and joins: those of their cells, and the few that concern a transformation as a whole.

use super::join_conditions::{contradicted_key, misplaced_window};
use super::misleading::{Subject, Usage, pitfalls};
use super::never::Judge;
use super::plain::is_plain;
use super::switches::Switches;
use crate::ir::cells::{self, Constant, ConstantRef, ExprId, NONE, QueryBuilder};
use crate::ir::display::Printer;
use crate::ir::symbols::Symbols;
use crate::library::{AtomicType, ItemType, Returns};
use crate::syntax::xpath::parser::ParsedQuery;
use crate::syntax::xquery::ast::{Expr, Function, Module, Step, TypeOp};
use crate::syntax::xquery::error::{XQueryError, XQueryErrorKind};
use crate::syntax::xquery::except::find_ineffective;
use crate::syntax::xquery::lower::{Hosted, Lowering};
use crate::syntax::xquery::parser::StaticContext;
use crate::syntax::xquery::patterns::UNCHECKED_PATTERN;
use crate::syntax::xscl::ast::{JoinQuery, Select};
use crate::syntax::xscl::error::XsclError;
use crate::syntax::xscl::parser::parse_observed;
use smallvec::SmallVec;
use std::cell::OnceCell;

/// Finds what the author of a transformation or a join should be told at registration. It reuses its memory.
#[derive(Debug, Default)]
pub struct Linter {
    builder: QueryBuilder,
    symbols: Symbols,
    /// The expressions that clauses and constructors consist of.
    roots: Vec<ExprId>,
}

impl Linter {
    /// The warning about a transformation that was parsed from the text `written` with these namespaces.
    pub fn transformation(
        &mut self,
        module: &Module,
        written: &str,
        namespaces: &[(String, String)],
    ) -> Option<String> {
        let document = module.second_document.as_ref().map(|uri| {
            format!(
                "doc({uri:?}) is the published document, like the other paths of this query: no file is read; write its \
                 values into the query instead"
            )
        });
        let boolean = may_be_false(&module.body).then(|| {
            "the result is a boolean, so the subscription is also notified when it is false; register a condition as an \
             xpath3 filter, or write: if (condition) then result else ()"
                .to_owned()
        });
        let prefixes: SmallVec<(&str, &str), 8> = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let all = document.into_iter().chain(boolean).chain(self.module(module, written, &prefixes));
        all.reduce(|first, second| format!("{first}; {second}"))
    }

    /// Parses a join, and gives it with the warning about its `WHERE`, its blocks or its `SELECT`.
    ///
    /// # Errors
    /// If the text is no join, or exceeds the limits.
    pub fn parse_join(
        &mut self,
        written: &str,
        context: &StaticContext<'_>,
    ) -> Result<(JoinQuery, Option<String>), XsclError> {
        let (found, prefixes) = (OnceCell::new(), context.namespaces);
        let join = parse_observed(written, context, &|parsed: ParsedQuery<'_>, symbols: &Symbols| {
            if found.get().is_none()
                && let Some(warning) = first_warning(parsed, &[parsed.root], symbols, Usage::Join, written, prefixes)
            {
                found.get_or_init(|| warning);
            }
        })?;
        if let Select::Construct { module, .. } = &join.select {
            refuse_ineffective_except(module, written, context)?;
        }
        let contradiction = join.operators.iter().find_map(contradicted_key);
        let warning = contradiction.or(found.into_inner()).or_else(|| match &join.select {
            Select::Construct { module, .. } => self.module(module, written, prefixes),
            Select::Roots => None,
        });
        let warning = warning.or_else(|| misplaced_window(&join.operators));
        Ok((join, warning))
    }

    fn module(&mut self, module: &Module, written: &str, prefixes: &[(&str, &str)]) -> Option<String> {
        if module.has_unchecked_pattern {
            return Some(UNCHECKED_PATTERN.to_owned());
        }
        if is_plain(&module.body) {
            debug_assert_eq!(self.lowered(module, written, prefixes), None, "{written} is not plain");
            return None;
        }
        self.lowered(module, written, prefixes)
    }

    /// The warning about the cells of a module.
    fn lowered(&mut self, module: &Module, written: &str, prefixes: &[(&str, &str)]) -> Option<String> {
        self.builder.clear();
        self.roots.clear();
        let body = module.body.unguarded();
        let mut lowering = Lowering::new(&mut self.builder, &mut self.symbols);
        let mut open: SmallVec<(&Expr, bool), 16> = SmallVec::from([(&*body, true)]);
        let mut switches = module.has_switch_or_grouping.then(Switches::default);
        while let Some((expr, is_at_node)) = open.pop() {
            match expr {
                // Lowering would also find out whether it is closed.
                Expr::Flwor(_) => lowering.hosted.push(Hosted { expr, is_at_node }),
                _ => {
                    let root = lowering.focused(is_at_node, expr);
                    self.roots.push(root);
                    if let Some(switches) = &mut switches {
                        switches.add_cell(expr, root);
                    }
                }
            }
            for Hosted { expr, is_at_node } in lowering.hosted.drain(..).rev() {
                if let Some(switches) = &mut switches {
                    switches.add_hosted(expr);
                }
                let operands = expr.operands_ref().into_iter().rev();
                open.extend(operands.map(|(operand, has_focus)| (operand, is_at_node || has_focus)));
            }
        }
        // The root, which comes last, only says in which language the cells are printed.
        let root = self.builder.expr(cells::Expr::Sequence(NONE));
        let parsed = ParsedQuery { root: self.builder.mark_xpath3(root), builder: &self.builder };
        let cell_warning = || first_warning(parsed, &self.roots, &self.symbols, Usage::Result, written, prefixes);
        let tree_warning = |describe: &dyn Fn(Printer<'_>) -> Option<String>| {
            let constants: Vec<ConstantRef<'_>> = parsed.constants().iter().map(Constant::as_ref).collect();
            let printer = Printer {
                query: parsed.query(),
                constants: &constants,
                symbols: &self.symbols,
                prefixes: Some(prefixes),
            };
            describe(printer).map(|warning| Subject { printer, usage: Usage::Result, written }.named(warning))
        };
        cell_warning()
            .or_else(|| switches.and_then(|switches| tree_warning(&|printer| switches.warning(printer, written))))
    }
}

/// Refuses a new query whose `except` leaves in the result the nodes that it names. A stored query loads, and reports
/// its refusal in place of each result (`syntax/xquery/redactions.rs`).
///
/// # Errors
/// With the call of `sx:without` that removes these nodes.
pub fn refuse_ineffective_except(
    module: &Module,
    written: &str,
    context: &StaticContext<'_>,
) -> Result<(), XQueryError> {
    let Some(offset) = written.find("except").filter(|_| !context.limits.is_stored) else { return Ok(()) };
    let Some(operands) = find_ineffective(&module.body) else { return Ok(()) };
    let (mut builder, mut symbols) = (QueryBuilder::default(), Symbols::default());
    let mut lowering = Lowering::new(&mut builder, &mut symbols);
    let operands = operands.map(|operand| lowering.focused(true, operand));
    let root = builder.expr(cells::Expr::Sequence(NONE));
    let parsed = ParsedQuery { root: builder.mark_xpath3(root), builder: &builder };
    let constants: Vec<ConstantRef<'_>> = parsed.constants().iter().map(Constant::as_ref).collect();
    let printer =
        Printer { query: parsed.query(), constants: &constants, symbols: &symbols, prefixes: Some(context.namespaces) };
    let [left, right] = operands.map(|operand| printer.text(operand));
    let message = Subject { printer, usage: Usage::Result, written }.named(format!(
        "`except` leaves out only whole items of `{left}`, so the nodes of `{right}` inside these items stay: to remove \
         them, write `sx:without({left}, {right})`"
    ));
    Err(XQueryError::new(XQueryErrorKind::Type, message, written, offset))
}

/// The first warning about any cell, or else about one of some expressions that is of no use in any document.
fn first_warning(
    parsed: ParsedQuery<'_>,
    roots: &[ExprId],
    symbols: &Symbols,
    usage: Usage,
    written: &str,
    prefixes: &[(&str, &str)],
) -> Option<String> {
    let constants: SmallVec<ConstantRef<'_>, 16> = parsed.constants().iter().map(Constant::as_ref).collect();
    let query = parsed.query();
    let printer = Printer { query, constants: &constants, symbols, prefixes: Some(prefixes) };
    let (subject, mut found) = (Subject { printer, usage, written }, None);
    for id in 0..=query.root {
        pitfalls(query, symbols, id, &mut |pitfall| found = found.take().or_else(|| subject.first_warning(&[pitfall])));
    }
    // A result may well be `false()`.
    let mut asking = roots.iter().filter(|root| query.call(**root) != Some(Function::False));
    found.or_else(|| {
        asking.find_map(|root| {
            let reason = Judge::new(printer).verdict_anywhere(*root)?;
            Some(subject.named(format!("no document satisfies `{}`: {reason}", printer.text(*root))))
        })
    })
}

/// Whether the result is a truth value that may be false, once or for each tuple.
fn may_be_false(result: &Expr) -> bool {
    match result {
        Expr::Or(..) | Expr::And(..) | Expr::Compare(..) | Expr::Quantified { .. } => true,
        Expr::Typed(TypeOp::Castable | TypeOp::InstanceOf, ..) => true,
        Expr::Typed(_, _, wanted) => wanted.item == ItemType::Atomic(AtomicType::Boolean),
        Expr::Call(function, _) => function.returns() == Returns::Boolean && *function != Function::True,
        Expr::If(_, yes, no) => may_be_false(yes) || may_be_false(no),
        Expr::Switch(switch) => {
            switch.cases.iter().any(|(_, result)| may_be_false(result)) || may_be_false(&switch.default)
        }
        Expr::Flwor(flwor) => may_be_false(&flwor.result),
        Expr::Map(_, each) => may_be_false(each),
        Expr::Path(path) => matches!(path.steps.last(), Some(Step::Expr(each)) if may_be_false(each)),
        _ => false,
    }
}
