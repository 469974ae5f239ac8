//! The lints of transformations and joins: those of their cells, and the few that concern a transformation as a whole.

use super::constant::{Outcome, outcome};
use super::join_conditions::{contradicted_key, misplaced_window};
use super::misleading::{Pitfall, Subject, Usage, pitfalls};
use super::never::Judge;
use super::plain::is_plain;
use super::switches::Switches;
use super::{Lint, Severity};
use crate::ir::cells::{self, Constant, ConstantRef, ExprId, NONE, Query, QueryBuilder};
use crate::ir::display::Printer;
use crate::ir::symbols::{SymbolTable, Symbols};
use crate::library::{AtomicType, ItemType, Returns};
use crate::syntax::xpath::parser::ParsedQuery;
use crate::syntax::xquery::ast::{Clause, Expr, Function, Module, Step, TypeOp};
use crate::syntax::xquery::error::{XQueryError, XQueryErrorKind};
use crate::syntax::xquery::except::find_ineffective;
use crate::syntax::xquery::lower::{Hosted, Lowering};
use crate::syntax::xquery::parser::StaticContext;
use crate::syntax::xquery::patterns::UNCHECKED_PATTERN;
use crate::syntax::xscl::ast::{JoinQuery, Select};
use crate::syntax::xscl::error::XsclError;
use crate::syntax::xscl::parser::parse_observed;
use smallvec::SmallVec;
use std::cell::RefCell;

/// Finds what the author of a transformation or a join should be told at registration. It reuses its memory.
#[derive(Debug, Default)]
pub struct Linter {
    builder: QueryBuilder,
    symbols: Symbols,
    /// The expressions that clauses and constructors consist of.
    roots: Vec<ExprId>,
    /// Those of them without which there is no result.
    required: Vec<ExprId>,
}

impl Linter {
    /// The lint of a transformation that was parsed from the text `written` with these namespaces.
    pub fn transformation(&mut self, module: &Module, written: &str, namespaces: &[(String, String)]) -> Option<Lint> {
        let document = module.second_document.as_ref().map(|uri| {
            format!(
                "doc({uri:?}) is the published document, like the other paths of this query: no file is read; write its \
                 values into the query instead"
            )
        });
        let boolean = may_be_false(&module.body).then(|| {
            "the result is a boolean, so the subscription is also notified when it is false; register a condition as an \
             xpath3 filter, or write `if (condition) then result else ()`, or `string(condition)` to deliver both \
             values"
                .to_owned()
        });
        let prefixes: SmallVec<(&str, &str), 8> = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let all = document.map(Lint::doubtful).into_iter().chain(boolean.map(Lint::wrong));
        all.chain(self.module(module, written, &prefixes)).reduce(|first, second| Lint {
            severity: first.severity.max(second.severity),
            message: format!("{}; {}", first.message, second.message),
        })
    }

    /// Parses a join, and gives it with the lint of its `WHERE`, its blocks or its `SELECT`.
    ///
    /// # Errors
    /// If the text is no join, or exceeds the limits.
    pub fn parse_join(
        &mut self,
        written: &str,
        context: &StaticContext<'_>,
    ) -> Result<(JoinQuery, Option<Lint>), XsclError> {
        let (found, prefixes) = (RefCell::new(None), context.namespaces);
        let join = parse_observed(written, context, &|parsed: ParsedQuery<'_>, symbols: &Symbols| {
            let lint = with_subject(parsed, symbols, Usage::Join, written, prefixes, |subject| {
                lint_of_cells(subject, &[parsed.root], &[parsed.root])
            });
            found.replace_with(|earlier| Lint::worst(earlier.take().into_iter().chain(lint)));
        })?;
        if let Select::Construct { module, .. } = &join.select {
            refuse_ineffective_except(module, written, context)?;
        }
        let contradiction = join.operators.iter().find_map(contradicted_key);
        let contradiction = contradiction.map(|message| Lint { severity: Severity::Useless, message });
        let of_result = match &join.select {
            Select::Construct { module, .. } => self.module(module, written, prefixes),
            Select::Roots => None,
        };
        let of_window = misplaced_window(&join.operators).map(Lint::doubtful);
        let lint = Lint::worst([contradiction, found.into_inner(), of_result, of_window].into_iter().flatten());
        // In a chain, an absence whose partner never comes leaves the other operators at work.
        let most = if join.operators.len() > 1 { Severity::Wrong } else { Severity::Useless };
        Ok((join, lint.map(|lint| Lint { severity: lint.severity.min(most), ..lint })))
    }

    fn module(&mut self, module: &Module, written: &str, prefixes: &[(&str, &str)]) -> Option<Lint> {
        let of_pattern = module.has_unchecked_pattern.then(|| Lint::doubtful(UNCHECKED_PATTERN.to_owned()));
        if is_plain(&module.body) {
            debug_assert_eq!(self.lowered(module, written, prefixes), None, "{written} is not plain");
            return of_pattern;
        }
        Lint::worst(of_pattern.into_iter().chain(self.lowered(module, written, prefixes)))
    }

    /// The lint of the cells of a module.
    fn lowered(&mut self, module: &Module, written: &str, prefixes: &[(&str, &str)]) -> Option<Lint> {
        self.builder.clear();
        self.roots.clear();
        self.required.clear();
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
                    self.required.extend(is_required(&body, expr).then_some(root));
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
        with_subject(parsed, &self.symbols, Usage::Result, written, prefixes, |subject| {
            let of_switch = || Some(Lint::doubtful(subject.named(switches?.warning(subject.printer, written)?)));
            lint_of_cells(subject, &self.roots, &self.required).or_else(of_switch)
        })
    }
}

/// Whether a transformation has no result unless an expression selects something, or holds.
fn is_required(body: &Expr, expr: &Expr) -> bool {
    match body {
        Expr::Flwor(flwor) => flwor.clauses.iter().any(|clause| {
            matches!(clause, Clause::For { sequence: own, .. } | Clause::Where(own) if std::ptr::eq(own, expr))
        }),
        Expr::Path(_) | Expr::Filter(..) => std::ptr::eq(body, expr),
        _ => false,
    }
}

/// Why a filter cannot mean what it says. `source` is the filter as it is written, and `written` is its text.
pub fn lint_of_filter(
    source: ParsedQuery<'_>,
    symbols: &dyn SymbolTable,
    written: &str,
    prefixes: &[(&str, &str)],
) -> Option<Lint> {
    let mut cells = Vec::new();
    let root = source.query().extract(&mut cells);
    let constants: Vec<ConstantRef<'_>> = source.constants().iter().map(Constant::as_ref).collect();
    let printer =
        Printer { query: Query { cells: &cells, root }, constants: &constants, symbols, prefixes: Some(prefixes) };
    if let Some(reason) = (Judge { accepts_false: true, ..Judge::new(printer) }).verdict() {
        return Some(Lint { severity: Severity::Useless, message: format!("the query can never match: {reason}") });
    }
    let subject = Subject { printer, usage: Usage::Filter, written };
    let lint = subject.worst(&all_pitfalls(printer)).filter(|lint| lint.severity > Severity::Doubtful)?;
    Some(lint.of_whole(|| outcome(subject, root) != Outcome::Open))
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

fn with_subject<T>(
    parsed: ParsedQuery<'_>,
    symbols: &Symbols,
    usage: Usage,
    written: &str,
    prefixes: &[(&str, &str)],
    judge: impl FnOnce(Subject<'_>) -> T,
) -> T {
    let constants: SmallVec<ConstantRef<'_>, 16> = parsed.constants().iter().map(Constant::as_ref).collect();
    let printer = Printer { query: parsed.query(), constants: &constants, symbols, prefixes: Some(prefixes) };
    judge(Subject { printer, usage, written })
}

fn all_pitfalls(printer: Printer<'_>) -> SmallVec<Pitfall, 8> {
    let mut found = SmallVec::new();
    for id in 0..=printer.query.root {
        pitfalls(printer.query, printer.symbols, id, &mut |pitfall| found.push(pitfall));
    }
    found
}

/// The lint of any cell, or of one of some expressions that is of no use in any document. Without the `required` ones
/// among them, the query has no result.
fn lint_of_cells(subject: Subject<'_>, roots: &[ExprId], required: &[ExprId]) -> Option<Lint> {
    let printer = subject.printer;
    let judge =
        |accepts_false| Judge { orders_dates: subject.usage == Usage::Join, accepts_false, ..Judge::new(printer) };
    let is_never = |root: &ExprId| judge(true).verdict_anywhere(*root).is_some();
    // A result may well be `false()`.
    let asking = roots.iter().filter(|root| printer.query.call(**root) != Some(Function::False));
    let hopeless = asking.filter_map(|root| {
        let reason = judge(false).verdict_anywhere(*root)?;
        let message = subject.named(format!("no document satisfies `{}`: {reason}", printer.text(*root)));
        Some(if is_never(root) { Lint::wrong(message) } else { Lint::doubtful(message) })
    });
    let lint = Lint::worst(subject.worst(&all_pitfalls(printer)).into_iter().chain(hopeless))?;
    Some(lint.of_whole(|| required.iter().any(|root| is_never(root) || outcome(subject, *root).is_never())))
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
