//! Finds where a `WHERE` converts text to a number or a date, so that unreadable values can be reported.
//!
//! A comparison with an unreadable value silently fails, and `state/uncertainty/unreadable.rs` warns of that. No
//! warning is due if the author has provided for such values with a *guard*, as in `price != '' and price > 5`. This
//! analysis therefore pairs each conversion with the texts that the condition's guards expect. It never changes an
//! answer.

use super::{Expression, InputOrigin};
use crate::plan::parts::OperandId;

use sardonyx_query::ir::cells::{CompareOp, Constant, Expr, ExprId, Function, Type};
use sardonyx_query::library::{AtomicType, Returns};
use sardonyx_query::lint::converter::Converter;
use sardonyx_query::lint::join_conditions::ordered_texts;
use sardonyx_query::syntax::xscl::ast::Reference;

const TO_DOUBLE: Converter = Converter::Cast(AtomicType::Double);

/// The unreadable texts that a condition provides for. Each variant includes the variants before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ExpectedTexts {
    Nothing,
    Empty,
    /// Texts of white space.
    Blank,
    /// Texts that resemble neither a number nor a date, where the conversion gives NaN and not an error.
    Words,
    Anything,
}

/// How an input of a condition can turn out unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Conversion {
    /// The input was computed during extraction, which may have given an error or NaN.
    Computed { is_typed: bool },
    /// The condition converts the input's texts. If the converter is not known, only blank texts are known to be
    /// unreadable.
    Texts { is_typed: bool, converter: Option<Converter>, expected: ExpectedTexts },
    /// The condition orders the texts of two operands, of which the input is one. Dates and times in different
    /// notations may then have no known order.
    Compared([OperandId; 2]),
}

/// An input that a subexpression reads, possibly through string functions.
#[derive(Clone, Copy)]
struct InputRead {
    input: usize,
    /// Whether these functions may change more than white space.
    is_changed: bool,
}

impl Expression {
    /// Returns the position and the conversion of each input that may be unreadable without a guard.
    pub(crate) fn conversions(&self) -> Vec<(usize, Conversion)> {
        let (mut converted, mut expected) = (Vec::new(), self.expected_by_paths());
        let mut expect = |id: ExprId, texts: ExpectedTexts| {
            self.tested_input(id).into_iter().for_each(|input| expected[input] = texts.max(expected[input]));
        };
        self.visit_truth_guard(self.root, &mut expect);
        for expr in (0..self.cells.len() as u32).filter_map(|id| self.query().as_expr(id)) {
            self.visit_guards(expr, &mut expect);
            self.visit_conversions(expr, &mut |id, converter, tolerated| {
                converted.extend(
                    self.sequence_members(id)
                        .filter_map(|id| self.text_input(id))
                        .map(|read| (read, converter, tolerated)),
                );
            });
        }
        // A guard covers all inputs from the same reference: its first text, all its texts, and its typed values.
        let expected_of = |input: usize| {
            let same = self.origins.iter().zip(&expected).filter(|(origin, _)| **origin == self.origins[input]);
            same.map(|(_, texts)| *texts).fold(self.expected_if_missing(input), ExpectedTexts::max)
        };
        let converted = converted.into_iter().map(|(InputRead { input, is_changed }, converter, tolerated)| {
            let (converter, expected) = (converter.filter(|_| !is_changed), expected_of(input).max(tolerated));
            (input, Conversion::Texts { is_typed: self.is_typed(input), converter, expected })
        });
        let computed = (0..self.origins.len()).filter(|input| self.is_computed(*input));
        let computed = computed.map(|input| (input, Conversion::Computed { is_typed: self.is_typed(input) }));
        converted.chain(computed).filter(|(input, _)| expected_of(*input) != ExpectedTexts::Anything).collect()
    }

    /// The positions of each two inputs whose unchanged texts are ordered against each other.
    pub(crate) fn compared_inputs(&self) -> impl Iterator<Item = [usize; 2]> {
        let query = self.query();
        let unchanged = |id: ExprId| self.text_input(id).filter(|read| !read.is_changed).map(|read| read.input);
        let comparisons =
            (0..self.cells.len() as ExprId).filter_map(move |id| ordered_texts(query, query.as_expr(id)?));
        comparisons.filter_map(move |[a, b]| Some([unchanged(a)?, unchanged(b)?]))
    }

    /// Calls `add` with each operand that `expr` converts, the converter, and the texts that `expr` itself tolerates.
    fn visit_conversions(&self, expr: Expr, add: &mut impl FnMut(ExprId, Option<Converter>, ExpectedTexts)) {
        use Function::{Ceiling, Floor, Number, Round};
        let query = self.query();
        let is_number = |id: ExprId| query.facts(id).kind() == Type::Number;
        let mut add_all = |operands: &[ExprId], converter: Converter, tolerated: ExpectedTexts| {
            operands.iter().for_each(|operand| add(*operand, Some(converter), tolerated));
        };
        match expr {
            Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, a, b) if !is_number(a) && !is_number(b) => {}
            // A blank or a word differs from every number.
            Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, a, b) => {
                add_all(&[a, b], Converter::XPath1, ExpectedTexts::Words);
            }
            Expr::Compare(_, a, b) if ordered_texts(query, expr).is_some() => {
                add_all(&[a, b], Converter::Ordered, ExpectedTexts::Nothing);
            }
            Expr::Compare(_, a, b) | Expr::Arithmetic(_, a, b) => {
                add_all(&[a, b], Converter::XPath1, ExpectedTexts::Nothing)
            }
            Expr::Negate(a) => add_all(&[a], Converter::XPath1, ExpectedTexts::Nothing),
            Expr::Call(Number | Round | Floor | Ceiling, list) => {
                add_all(query.list(list).next().as_slice(), Converter::XPath1, ExpectedTexts::Nothing);
            }
            Expr::Calculate(_, a, b) => add_all(&[a, b], TO_DOUBLE, ExpectedTexts::Nothing),
            Expr::Minus(a) => add_all(&[a], TO_DOUBLE, ExpectedTexts::Nothing),
            Expr::Cast(AtomicType::String | AtomicType::Untyped, ..) => {}
            Expr::Cast(to, _, a) => add_all(&[a], Converter::Cast(to), ExpectedTexts::Nothing),
            Expr::Apply(function, list) => {
                if let Some(converter) = Converter::of_function(function) {
                    add_all(query.list(list).next().as_slice(), converter, ExpectedTexts::Nothing);
                }
            }
            Expr::General(_, a, b) => {
                for (operand, other) in [(a, b), (b, a)] {
                    let converter = self.sequence_members(other).find_map(|other| self.converter_beside(other));
                    converter.into_iter().for_each(|converter| add(operand, converter, ExpectedTexts::Nothing));
                }
            }
            _ => {}
        }
    }

    /// Returns the conversion that XPath 3.1 applies to untyped text which is compared with `other`. `None` means no
    /// conversion, and `Some(None)` a conversion to an unknown type.
    fn converter_beside(&self, other: ExprId) -> Option<Option<Converter>> {
        let cast = |to: AtomicType| Some(Some(if to.is_numeric() { TO_DOUBLE } else { Converter::Cast(to) }));
        match self.query().expr(other) {
            Expr::Cast(AtomicType::String | AtomicType::Untyped, ..) => None,
            Expr::Cast(to, ..) => cast(to),
            Expr::Literal(..) | Expr::Minus(_) => cast(AtomicType::Double),
            Expr::Variable(slot) => {
                cast(self.typed_comparisons.iter().find(|test| test.slots[2] == slot)?.constant_type.atomic_type())
            }
            Expr::Apply(Function::ParseDateTime | Function::ParseIetfDate, _) => cast(AtomicType::DateTime),
            Expr::Apply(function, _) if matches!(function.returns(), Returns::Numeric | Returns::Double) => {
                cast(AtomicType::Double)
            }
            Expr::Calculate(_, a, b) => Some(match [a, b].map(|operand| self.converter_beside(operand).flatten()) {
                [None | Some(TO_DOUBLE), Some(TO_DOUBLE)] | [Some(TO_DOUBLE), None] => Some(TO_DOUBLE),
                [moment @ Some(Converter::Cast(AtomicType::Date | AtomicType::DateTime)), Some(added)]
                    if Some(added) != moment =>
                {
                    moment
                }
                _ => None,
            }),
            _ => None,
        }
    }

    /// Calls `expect` with each operand that `expr` guards, and the texts that the guard provides for.
    fn visit_guards(&self, expr: Expr, expect: &mut impl FnMut(ExprId, ExpectedTexts)) {
        use Function::{Boolean, Contains, EndsWith, Matches, Not, StartsWith, StringLength};
        match expr {
            Expr::Compare(op @ (CompareOp::Equal | CompareOp::NotEqual), a, b)
            | Expr::General(op @ (CompareOp::Equal | CompareOp::NotEqual), a, b)
            | Expr::Value(op @ (CompareOp::Equal | CompareOp::NotEqual), a, b) => {
                // `number(p) = number(p)` asks whether `p` is a number.
                if self.tested_input(a) == self.tested_input(b) {
                    expect(a, ExpectedTexts::Anything);
                }
                for (operand, other) in [(a, b), (b, a)] {
                    for literal in self.sequence_members(other).filter_map(|other| self.string_literal(other)) {
                        let texts = match literal.trim() {
                            "" if op == CompareOp::Equal && self.as_input(operand).is_some() => ExpectedTexts::Empty,
                            "" => ExpectedTexts::Blank,
                            _ => ExpectedTexts::Anything,
                        };
                        expect(operand, texts);
                    }
                }
            }
            Expr::Castable(_, _, a) => expect(a, ExpectedTexts::Anything),
            Expr::And(a, b) | Expr::Or(a, b) => {
                [a, b].into_iter().for_each(|operand| self.visit_truth_guard(operand, expect))
            }
            Expr::If(condition, ..) => self.visit_truth_guard(condition, expect),
            Expr::Call(function, list) | Expr::Apply(function, list) => {
                let Some(first) = self.query().list(list).next() else { return };
                match function {
                    Boolean | Not => self.visit_truth_guard(first, expect),
                    StringLength => expect(first, ExpectedTexts::Blank),
                    Contains | StartsWith | EndsWith => expect(first, ExpectedTexts::Words),
                    Matches => expect(first, ExpectedTexts::Anything),
                    _ => {}
                }
            }
            _ => {}
        }
    }

    /// A text that is used as a truth value guards against blanks. A bare input does not, because it only tests for
    /// nodes.
    fn visit_truth_guard(&self, id: ExprId, expect: &mut impl FnMut(ExprId, ExpectedTexts)) {
        if self.as_input(id).is_none() {
            expect(id, ExpectedTexts::Blank);
        }
    }

    /// For each input, expects blank texts if another reference inspects the same nodes, as `due/text()` and
    /// `due[. != '']` do.
    fn expected_by_paths(&self) -> Vec<ExpectedTexts> {
        let looks_into = |origin: &InputOrigin, other: &InputOrigin| {
            let rest = other.path.strip_prefix(&*origin.path).filter(|_| origin.variable == other.variable);
            rest.map(str::trim_start).is_some_and(|rest| {
                ["[", "/text()", "/node()"].iter().any(|start| rest.starts_with(start)) || rest.ends_with(":nil")
            })
        };
        let is_guarded = |origin: &InputOrigin| self.origins.iter().any(|other| looks_into(origin, other));
        self.origins
            .iter()
            .map(|origin| if is_guarded(origin) { ExpectedTexts::Blank } else { ExpectedTexts::Nothing })
            .collect()
    }

    /// The first text of a path is empty if the path has no node. A condition that counts the nodes expects that.
    fn expected_if_missing(&self, input: usize) -> ExpectedTexts {
        let origin = &self.origins[input];
        let is_first_text =
            &*origin.path != Reference::VARIABLE && self.scalars.iter().any(|scalar| scalar.input == input);
        let is_counted = |other: usize| self.origins[other] == *origin && self.is_computed(other);
        if is_first_text && (0..self.origins.len()).any(is_counted) {
            ExpectedTexts::Empty
        } else {
            ExpectedTexts::Nothing
        }
    }

    fn is_typed(&self, input: usize) -> bool {
        self.variables.iter().any(|variable| variable.input == input && variable.is_typed)
    }

    /// Whether extraction evaluates the input to a number or a typed value.
    fn is_computed(&self, input: usize) -> bool {
        let is_number = |slot: u32| matches!(self.constants[slot as usize], Constant::Number(_));
        self.is_typed(input) || self.scalars.iter().any(|scalar| scalar.input == input && is_number(scalar.slot))
    }

    /// The members of a sequence, or else the subexpression itself.
    fn sequence_members(&self, id: ExprId) -> impl Iterator<Item = ExprId> {
        match self.query().expr(id) {
            Expr::Sequence(list) => self.query().list(list).collect(),
            _ => vec![id],
        }
        .into_iter()
    }

    fn string_literal(&self, id: ExprId) -> Option<&str> {
        match (self.query().expr(id), self.literal(id)?) {
            (Expr::StringConstant(_), (_, Constant::String(text))) => Some(text),
            _ => None,
        }
    }

    fn as_input(&self, id: ExprId) -> Option<usize> {
        match self.query().expr(id) {
            Expr::StringConstant(slot) | Expr::NumberConstant(slot) => self.input_at(slot),
            Expr::Variable(slot) => {
                self.variables.iter().find(|variable| variable.slot == slot).map(|variable| variable.input)
            }
            _ => None,
        }
    }

    /// Returns the input whose text a subexpression yields, through functions that keep a blank text blank.
    fn text_input(&self, id: ExprId) -> Option<InputRead> {
        use Function as F;
        let (function, list) = match self.query().expr(id) {
            Expr::Call(function, list) | Expr::Apply(function, list) => (function, list),
            Expr::Cast(AtomicType::String | AtomicType::Untyped, _, operand) => return self.text_input(operand),
            Expr::NumberConstant(_) => return None,
            _ => return self.as_input(id).map(|input| InputRead { input, is_changed: false }),
        };
        let read = || self.text_input(self.query().list(list).next()?);
        match function {
            F::String | F::NormalizeSpace | F::Data => read(),
            F::Translate | F::Substring | F::SubstringBefore | F::SubstringAfter | F::LowerCase | F::UpperCase => {
                read().map(|read| InputRead { is_changed: true, ..read })
            }
            _ => None,
        }
    }

    /// Returns the input that a test of the subexpression guards, such as `p` for `string(number(p))`.
    fn tested_input(&self, id: ExprId) -> Option<usize> {
        use Function::{Number, String};
        match self.query().expr(id) {
            Expr::Call(Number | String, list) | Expr::Apply(Number | String, list) => {
                self.tested_input(self.query().list(list).next()?)
            }
            _ => self.as_input(id).or_else(|| self.text_input(id).map(|read| read.input)),
        }
    }
}
