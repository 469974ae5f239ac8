//! What follows `HAVING`: comparisons of aggregates with constants, joined by `and` and `or`.

use super::ast::{Aggregate, Aggregated, Comparison, Formula, Having};
use super::error::{Outcome, XsclError, XsclErrorKind};
use super::lexer::Kind;
use super::operators::{MadeNodes, OpenOperand};
use super::parser::Parser;

const AGGREGATES: &str = "count(), count(distinct v), sum(v), avg(v), min(v) or max(v)";
/// Ends each refusal of something that `HAVING` cannot calculate.
const OTHER_SPELLINGS: &str =
    "For an error rate, a percentile or an outlier, see docs/guides/joins.md#watch-an-error-rate";
/// The most comparisons in one `HAVING`.
const MOST_COMPARISONS: usize = 32;

impl<'t> Parser<'t> {
    /// What follows the keyword `HAVING`, for a window that may be endless.
    pub(super) fn having(&mut self, made: &mut MadeNodes, is_endless: bool) -> Outcome<Having> {
        let mut reading = Reading { aggregates: Vec::new(), comparisons: Vec::new(), made, is_endless };
        let from = self.at;
        let formula = self.disjunction(&mut reading)?;
        let mut text = String::new();
        self.render(from, self.at, &mut text);
        Ok(Having { aggregates: reading.aggregates, comparisons: reading.comparisons, formula, text: text.into() })
    }

    fn disjunction(&mut self, reading: &mut Reading<'_>) -> Outcome<Formula> {
        let mut operands = vec![self.conjunction(reading)?];
        while self.keyword("OR") {
            operands.push(self.conjunction(reading)?);
        }
        Ok(if operands.len() == 1 { operands.remove(0) } else { Formula::Any(operands.into()) })
    }

    fn conjunction(&mut self, reading: &mut Reading<'_>) -> Outcome<Formula> {
        let mut operands = vec![self.primary(reading)?];
        while self.keyword("AND") {
            operands.push(self.primary(reading)?);
        }
        Ok(if operands.len() == 1 { operands.remove(0) } else { Formula::All(operands.into()) })
    }

    /// A comparison, or a condition in parentheses.
    fn primary(&mut self, reading: &mut Reading<'_>) -> Outcome<Formula> {
        if self.kind() == Kind::Open {
            self.at += 1;
            let formula = self.nested(|parser| parser.disjunction(reading))?;
            self.expect(Kind::Close, "and, or, or )")?;
            return Ok(formula);
        }
        let (from, offset) = (self.at, self.offset());
        if reading.comparisons.len() == MOST_COMPARISONS {
            let message = format!("HAVING has more than {MOST_COMPARISONS} comparisons: split the subscription");
            return Err(self.error(XsclErrorKind::Limit, message, offset));
        }
        let (function, value) = self.aggregate()?;
        let value = value.map(|open| self.resolve_operand(open, 0, reading.made)).transpose()?;
        let mut text = String::new();
        self.render(from, self.at, &mut text);
        let (is_below, is_strict) = self.comparison()?;
        if reading.is_endless && function.needs_whole_window(is_below) {
            let message = "this comparison waits until a whole window has been seen, and INF never ends: give a finite \
                           window such as 1 h";
            return Err(self.error(XsclErrorKind::Unsupported, message, offset));
        }
        let aggregate = Aggregated { function, value, text: text.into() }.place_in(&mut reading.aggregates);
        reading.comparisons.push(Comparison { aggregate, is_below, is_strict, threshold: self.threshold()? });
        Ok(Formula::Comparison(reading.comparisons.len() - 1))
    }

    fn aggregate(&mut self) -> Outcome<(Aggregate, Option<OpenOperand<'t>>)> {
        let Some(function) = Aggregate::named(self.text()).filter(|_| self.kind_after() == Kind::Open) else {
            let small = Aggregate::named(&self.text().to_ascii_lowercase()).filter(|_| self.kind_after() == Kind::Open);
            let Some(meant) = small else { return Err(with_other_spellings(self.unexpected(AGGREGATES))) };
            let message = format!("functions have small letters: write {}, not {}", meant.name(), self.text());
            return Err(self.error(XsclErrorKind::Syntax, message, self.offset()));
        };
        self.at += 2;
        let aggregate = if function != Aggregate::Count {
            (function, Some(self.operand().map_err(with_other_spellings)?))
        } else if self.kind() == Kind::Close {
            (Aggregate::Count, None)
        } else if self.keyword("DISTINCT") {
            self.read_word_as_name();
            (Aggregate::CountDistinct, Some(self.operand().map_err(with_other_spellings)?))
        } else {
            let message = "count() counts the roots of the block, and count(distinct v) the different values of v; \
                           write one of the two";
            return Err(with_other_spellings(self.error(XsclErrorKind::Syntax, message, self.offset())));
        };
        self.expect(Kind::Close, ")").map_err(with_other_spellings)?;
        Ok(aggregate)
    }

    /// Whether the comparison is `<` or `<=`, and whether it is `<` or `>`.
    fn comparison(&mut self) -> Outcome<(bool, bool)> {
        if matches!(self.text(), "=" | "!") {
            let message = "HAVING compares by <, <=, > or >=: write count() < 1 for none, and count() >= 5 and \
                           count() <= 5 for exactly five";
            return Err(self.error(XsclErrorKind::Unsupported, message, self.offset()));
        }
        self.refuse_arithmetic()?;
        if !matches!(self.text(), "<" | ">") {
            return Err(self.unexpected("<, <=, > or >="));
        }
        let is_below = self.text() == "<";
        let is_strict = self.kind_after() != Kind::Equal || self.token(self.at + 1).start > self.token(self.at).end;
        self.at += if is_strict { 1 } else { 2 };
        Ok((is_below, is_strict))
    }

    fn refuse_arithmetic(&self) -> Outcome<()> {
        if matches!(self.text(), "+" | "-" | "*" | "/" | "div") {
            let message = "HAVING compares each aggregate with a number, and does not calculate: for values that are more \
                           than 20 apart, pair the documents, as in FOLLOWED BY{a = b WHERE abs(p - q) > 20, 5 min}";
            return Err(with_other_spellings(self.error(XsclErrorKind::Unsupported, message, self.offset())));
        }
        Ok(())
    }

    /// A decimal constant, without the zeros and the sign that do not change its value.
    fn threshold(&mut self) -> Outcome<Box<str>> {
        let is_negative = self.text() == "-";
        self.at += usize::from(is_negative);
        let number = self.text();
        self.expect(Kind::Number, "a decimal number such as 1000 or 99.5").map_err(with_other_spellings)?;
        self.refuse_arithmetic()?;
        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        let (whole, decimals) = (whole.trim_start_matches('0'), decimals.trim_end_matches('0'));
        let sign = if is_negative && !(whole.is_empty() && decimals.is_empty()) { "-" } else { "" };
        let point = if decimals.is_empty() { "" } else { "." };
        Ok([sign, if whole.is_empty() { "0" } else { whole }, point, decimals].concat().into())
    }
}

fn with_other_spellings(mut error: XsclError) -> XsclError {
    error.message = format!("{}. {OTHER_SPELLINGS}", error.message);
    error
}

/// A `HAVING` that is being read.
struct Reading<'m> {
    aggregates: Vec<Aggregated>,
    comparisons: Vec<Comparison>,
    made: &'m mut MadeNodes,
    is_endless: bool,
}

impl Aggregated {
    /// Its place among some aggregates, to which it is added unless they have it.
    pub(super) fn place_in(self, all: &mut Vec<Aggregated>) -> usize {
        all.iter().position(|own| (own.function, own.value) == (self.function, self.value)).unwrap_or_else(|| {
            all.push(self);
            all.len() - 1
        })
    }
}
