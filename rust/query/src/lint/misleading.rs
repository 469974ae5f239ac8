//! Expressions that are valid but most likely do not mean what their authors think.

mod absolute;
mod comparisons;
mod focus;
mod local_times;
mod operands;
mod pictures;
mod sums;
mod variables;

pub(super) use comparisons::value_named;
pub(super) use operands::is_true_literal;

use super::mistyped::type_error;
use super::never::Judge;
use super::suggestions::no_number;
use super::{Lint, searches};
use crate::ir::cells::{CompareOp, ConstantRef, Expr, ExprId, Function, ListId, Query, Type};
use crate::ir::display::Printer;
use crate::ir::symbols::SymbolTable;
use crate::library::ArithmeticOp;
use crate::library::iso_time::IsoTime;
use crate::library::search::Search;
use crate::library::text::{lower_case, upper_case};
use focus::Focus;
use std::cell::LazyCell;

/// A part of an expression that may mislead; found from the form alone, so once for all filters of a signature.
#[derive(Clone, Copy, Debug)]
pub enum Pitfall {
    /// A call that changes case, and the string that its value is searched for.
    OtherCase(ExprId, ExprId),
    /// A comparison of XPath 1.0, its operand that is a node-set, and `true()` or `false()`.
    Existence(ExprId, ExprId, Function),
    /// A value comparison with a number, and its operand that is a node-set.
    Untyped(ExprId, ExprId),
    /// A comparison, its operand that is a name such as `true` or `null`, and the other operand.
    Keyword(ExprId, ExprId, ExprId),
    /// An order comparison whose first operand is another one.
    Chain(ExprId),
    /// A comparison that is written like the binding of a join, `b->x`.
    Binding(ExprId),
    /// An order comparison of XPath 1.0 with a string.
    OrderOfText(ExprId),
    /// An order comparison of XPath 3.1 between two node-sets.
    OrderOfNodes(ExprId),
    /// Text that must equal a number, and the slot of that number.
    LongNumber(ExprId, u32),
    /// `and` or `or` with a literal as an operand.
    LiteralOperand(ExprId),
    /// The dividend of a remainder, which is text or a double, and its literal divisor.
    CheckDigits(ExprId, ExprId),
    /// Where a sum of doubles meets a decimal, and the argument of that sum.
    RoundedSum(ExprId, ExprId),
    /// A formatting function, and its arguments, of which the picture is a literal.
    Picture(Function, ListId),
    /// The first argument of `sx:contains-words`, and a phrase.
    Phrase(ExprId, ExprId),
    /// A call of `sx:search`.
    Search(ExprId),
    /// A filter that is a literal or `true()`.
    Always,
    /// A path with a predicate in which a path starts from the root.
    Absolute(ExprId),
    /// An expression that takes the hour or the day, and its operand, which may be a time that was converted to UTC.
    LocalTime(ExprId, ExprId),
    /// An operation whose operands never fit.
    Mistyped(ExprId),
}

impl Pitfall {
    /// Whether an expression to which it applies cannot mean what it says. The others guess.
    fn is_certain(self) -> bool {
        use Pitfall::*;
        match self {
            OtherCase(..) | Existence(..) | Untyped(..) | Keyword(..) | Chain(_) | Binding(_) | OrderOfText(_)
            | LongNumber(..) | LiteralOperand(_) | CheckDigits(..) | Mistyped(_) => true,
            OrderOfNodes(_) | RoundedSum(..) | Picture(..) | Phrase(..) | Search(_) | Always | Absolute(_)
            | LocalTime(..) => false,
        }
    }
}

/// What an expression is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// A filter. That it can never match is told apart from its pitfalls.
    Filter,
    /// A typed field, which may be a constant. That it never has a value is told apart as well.
    Field,
    /// A path of a block, or a `WHERE`.
    Join,
    /// A transformation, or the `SELECT` of a join.
    Result,
}

/// An expression with its constants, of which pitfalls may be true.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'s> {
    /// The expression.
    pub printer: Printer<'s>,
    /// What it is used for.
    pub usage: Usage,
    /// The text of its query, for what cells do not keep: long numbers and the names of variables. It may be empty.
    pub written: &'s str,
}

/// Calls `each` with the pitfalls of one cell.
pub fn pitfalls(query: Query<'_>, symbols: &dyn SymbolTable, id: u32, each: &mut impl FnMut(Pitfall)) {
    let Some(expr) = query.as_expr(id) else { return };
    if let Some(operand) = local_times::operand(query, id) {
        each(Pitfall::LocalTime(id, operand));
    }
    let is_string = |id: ExprId| matches!(query.expr(id), Expr::StringConstant(_));
    match expr {
        Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b) => {
            let is_equality = matches!(op, CompareOp::Equal | CompareOp::NotEqual);
            if op == CompareOp::Greater && comparisons::ends_with_hyphen(query, symbols, a) {
                each(Pitfall::Binding(id));
            }
            for (own, other) in [(a, b), (b, a)] {
                if is_equality && changes_case(query, own) && is_string(other) {
                    each(Pitfall::OtherCase(own, other));
                }
                comparisons::pitfalls(query, symbols, id, (own, other), each);
            }
        }
        Expr::Order(CompareOp::Equal, a, b) if comparisons::keyword(query, symbols, b).is_some() => {
            each(Pitfall::Keyword(id, b, a));
        }
        Expr::Or(a, b) | Expr::And(a, b) if is_literal(query, a) || is_literal(query, b) => {
            each(Pitfall::LiteralOperand(id));
        }
        Expr::Calculate(ArithmeticOp::Modulo, a, b) if is_literal(query, b) => {
            let is_text = query.facts(a).kind() == Type::NodeSet || query.expr(a) == Expr::ContextItem;
            if is_text || query.call(a) == Some(Function::Number) {
                each(Pitfall::CheckDigits(a, b));
            }
        }
        Expr::Call(function, argument_list) | Expr::Apply(function, argument_list) => {
            let mut arguments = query.list(argument_list);
            let Some((text, sought)) = arguments.next().zip(arguments.next()) else { return };
            match (function, query.expr(sought)) {
                (Function::ContainsWords, Expr::Sequence(list)) => {
                    query.list(list).for_each(|phrase| each(Pitfall::Phrase(text, phrase)));
                }
                (Function::ContainsWords, Expr::StringConstant(_)) => each(Pitfall::Phrase(text, sought)),
                (
                    Function::FormatNumber | Function::FormatDate | Function::FormatTime | Function::FormatDateTime,
                    Expr::StringConstant(_),
                ) => each(Pitfall::Picture(function, argument_list)),
                (Function::Search, _) => each(Pitfall::Search(id)),
                (Function::Contains | Function::StartsWith | Function::EndsWith, Expr::StringConstant(_))
                    if changes_case(query, text) =>
                {
                    each(Pitfall::OtherCase(text, sought));
                }
                _ => {}
            }
        }
        Expr::Path(..) if absolute::has_conditions(query, id) => each(Pitfall::Absolute(id)),
        _ => {}
    }
    if let Some(pitfall) = sums::pitfall(query, id) {
        each(pitfall);
    }
    if type_error(query, id).is_some() {
        each(Pitfall::Mistyped(id));
    }
}

/// The pitfall of a filter as a whole.
pub fn pitfall_of_filter(query: Query<'_>) -> Option<Pitfall> {
    (is_literal(query, query.root) || query.call(query.root) == Some(Function::True)).then_some(Pitfall::Always)
}

impl Subject<'_> {
    /// The lint of the first of these pitfalls that applies; those that are certain come first.
    pub fn worst(self, pitfalls: &[Pitfall]) -> Option<Lint> {
        let has_own_verdict = matches!(self.usage, Usage::Filter | Usage::Field);
        let is_hopeless = LazyCell::new(|| has_own_verdict && Judge::new(self.printer).verdict().is_some());
        let untold = pitfalls.iter().filter(|pitfall| !(matches!(pitfall, Pitfall::OrderOfText(_)) && *is_hopeless));
        let mut first_doubt = None;
        for pitfall in untold {
            if let Some(refusal) = self.refusal(*pitfall) {
                return Some(Lint::wrong(self.named(refusal)));
            }
            first_doubt = first_doubt.or_else(|| self.doubt(*pitfall));
        }
        first_doubt.map(|doubt| Lint::doubtful(self.named(doubt)))
    }

    /// Why an expression cannot mean what it says, if a pitfall applies to it and is certain.
    pub(super) fn refusal(self, pitfall: Pitfall) -> Option<String> {
        match pitfall {
            Pitfall::Search(call) => searches::refusal(self.printer, call),
            _ => pitfall.is_certain().then(|| self.warning(pitfall))?,
        }
    }

    fn doubt(self, pitfall: Pitfall) -> Option<String> {
        if pitfall.is_certain() { None } else { self.warning(pitfall) }
    }

    /// A warning with the author's names of variables.
    pub(super) fn named(self, warning: String) -> String {
        variables::named(warning, self.written)
    }

    fn warning(self, pitfall: Pitfall) -> Option<String> {
        let printer = self.printer;
        match pitfall {
            Pitfall::OtherCase(call, text) => other_case(printer, call, printer.string(text)?),
            Pitfall::Existence(id, nodes, truth) => Some(comparisons::existence(self, id, nodes, truth)),
            Pitfall::Untyped(id, nodes) => Some(comparisons::untyped(printer, id, nodes)),
            // Outside of predicates, the names in a `WHERE` are variables.
            Pitfall::Keyword(id, ..) if self.usage == Usage::Join && focus::of(printer.query, id) == Focus::Outer => {
                None
            }
            Pitfall::Keyword(id, name, other) => comparisons::name_for_value(printer, id, name, other),
            Pitfall::Chain(id) => comparisons::chain(printer, id),
            Pitfall::Binding(_) => (self.usage == Usage::Filter).then(|| {
                "a filter reads `->` as the end of a name and a comparison: a query that binds variables needs the \
                 language \"xscl\""
                    .to_owned()
            }),
            Pitfall::OrderOfText(id) => self.order_of_text(id),
            // Only in a join does the same spelling compare numbers in one operand, and strings in the next.
            Pitfall::OrderOfNodes(id) if self.usage == Usage::Join => comparisons::order_of_nodes(printer, id),
            Pitfall::LongNumber(text, slot) => comparisons::long_number(self, text, slot),
            Pitfall::LiteralOperand(id) => operands::warning(printer, id),
            // Elsewhere, the values that are rounded are reported when they occur.
            Pitfall::CheckDigits(a, b) if self.usage == Usage::Result => check_digits(printer, a, b),
            Pitfall::RoundedSum(id, summands) if self.usage == Usage::Join => sums::warning(printer, id, summands),
            Pitfall::Picture(function, arguments) => pictures::warning(self, function, arguments),
            Pitfall::Phrase(text, phrase) => searches::phrase_warning(printer, text, printer.string(phrase)?),
            Pitfall::Search(call) => searches::warning(printer, call),
            Pitfall::Always if self.usage == Usage::Filter => always(printer),
            Pitfall::OrderOfNodes(_) | Pitfall::CheckDigits(..) | Pitfall::RoundedSum(..) | Pitfall::Always => None,
            Pitfall::Absolute(path) => absolute::warning(printer, path),
            Pitfall::LocalTime(id, operand) => local_times::warning(printer, id, operand),
            Pitfall::Mistyped(id) => {
                Some(format!("`{}` is always an error: {}", printer.text(id), type_error(printer.query, id)?))
            }
        }
    }

    /// `@day > '2026-01-01'` in XPath 1.0.
    fn order_of_text(self, comparison: ExprId) -> Option<String> {
        let (printer, judge) = (self.printer, Judge::new(self.printer));
        let Expr::Compare(op, a, b) = printer.query.expr(comparison) else { return None };
        let (op, other, text) = judge.order_of_text(op, a, b)?;
        let is_in_where = self.usage == Usage::Join && focus::of(printer.query, comparison) == Focus::Outer;
        if is_in_where && IsoTime::parse(text).is_some() {
            return None;
        }
        let reason = no_number(printer, (op, other, ConstantRef::String(text)), text, &[]);
        Some(format!("`{}` is never true: {reason}", printer.text(comparison)))
    }
}

fn is_literal(query: Query<'_>, id: ExprId) -> bool {
    query.cells[id as usize].slot().is_some()
}

fn changes_case(query: Query<'_>, id: ExprId) -> bool {
    matches!(query.call(id), Some(Function::LowerCase | Function::UpperCase))
}

/// `contains(lower-case(.), 'Python')`
fn other_case(printer: Printer<'_>, call: ExprId, text: &str) -> Option<String> {
    let is_lower = printer.query.call(call) == Some(Function::LowerCase);
    let changed = if is_lower { lower_case(text) } else { upper_case(text) };
    (changed != text).then(|| format!("`{}` never has {text:?}: write {changed:?}", printer.text(call)))
}

/// Whether the context item of an expression is known to be a node, or the `number` of one.
fn is_at_text(query: Query<'_>, id: ExprId) -> bool {
    match focus::of(query, id) {
        Focus::Outer => false,
        Focus::Step => true,
        Focus::Items(items) => {
            let last = if let Expr::Each(_, each) | Expr::Map(_, each) = query.expr(items) { each } else { items };
            query.facts(last).kind() == Type::NodeSet || query.call(last) == Some(Function::Number)
        }
    }
}

/// `iban mod 97`, as ISO 7064 checks digits.
fn check_digits(printer: Printer<'_>, dividend: ExprId, divisor: ExprId) -> Option<String> {
    let slot = printer.query.cells[divisor as usize].slot()?;
    let is_rounded = || printer.query.expr(dividend) != Expr::ContextItem || is_at_text(printer.query, dividend);
    (printer.constants[slot as usize] == ConstantRef::String("97") && is_rounded()).then(|| {
        let inner = match printer.query.expr(dividend) {
            Expr::Apply(Function::Number, list) => printer.query.list(list).next(),
            _ => None,
        };
        format!(
            "`mod 97` takes text as a double, which rounds beyond 15 digits, as those of an IBAN: write \
             `xs:integer({}) mod 97`",
            printer.text(inner.unwrap_or(dividend))
        )
    })
}

/// `"python"`, `true()`, `1`
fn always(printer: Printer<'_>) -> Option<String> {
    let written = printer.text(printer.query.root);
    if let Some(text) = printer.string(printer.query.root) {
        let advice = Search::parse(text).map(|_| format!(": to search, write `sx:search(/, {written})`"));
        let advice = advice.unwrap_or_default();
        return (!text.is_empty())
            .then(|| format!("`{written}` is a string, which is true for every document{advice}"));
    }
    let is_true = written.parse::<f64>().map_or(written.contains("true"), |number| number.abs() > 0.0);
    is_true.then(|| format!("`{written}` is true for every document: if you want them all, write `/*`"))
}
