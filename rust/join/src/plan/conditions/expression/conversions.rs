//! Where a condition converts the texts of its inputs, and which texts its author expects.

use super::{Expression, Origin};
use crate::plan::conditions::typed::Unit;
use sardonyx_query::ir::cells::{CompareOp, Constant, Expr, ExprId, Function, Type};
use sardonyx_query::library::{AtomicType, Returns};
use sardonyx_query::lint::converter::Converter;
use sardonyx_query::syntax::xscl::ast::Reference;

const TO_DOUBLE: Converter = Converter::Cast(AtomicType::Double);

/// The unreadable texts that a condition provides for. Each variant includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Expected {
    Nothing,
    Empty,
    /// Texts of white space.
    Blank,
    /// Where the conversion gives NaN and no error, the texts that nobody takes for a number or a date.
    Words,
    Anything,
}

/// How an input can be unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Conversion {
    /// It was computed when its document arrived, which may have given an error or NaN.
    Computed { is_typed: bool },
    /// The condition converts its texts. Without a converter, it is known only that a blank text is unreadable.
    Texts { is_typed: bool, converter: Option<Converter>, expected: Expected },
}

/// An input that a subexpression reads through functions on text.
#[derive(Clone, Copy)]
struct Read {
    input: usize,
    /// Whether these functions may change more than white space.
    is_changed: bool,
}

impl Expression {
    /// Each input that is converted, with its conversion.
    pub(crate) fn conversions(&self) -> Vec<(usize, Conversion)> {
        let (mut converted, mut expected) = (Vec::new(), self.expected_by_paths());
        let mut expect = |id: ExprId, texts: Expected| {
            self.tested(id).into_iter().for_each(|input| expected[input] = texts.max(expected[input]));
        };
        self.guard(self.root, &mut expect);
        for expr in (0..self.cells.len() as u32).filter_map(|id| self.query().as_expr(id)) {
            self.guards(expr, &mut expect);
            self.converted(expr, &mut |id, converter, least| {
                converted.extend(self.members(id).filter_map(|id| self.read(id)).map(|read| (read, converter, least)));
            });
        }
        // One reference may be several inputs: its first text, all its texts, and its typed values.
        let expected_of = |input: usize| {
            let same = self.origins.iter().zip(&expected).filter(|(origin, _)| **origin == self.origins[input]);
            same.map(|(_, texts)| *texts).fold(self.expected_if_missing(input), Expected::max)
        };
        let converted = converted.into_iter().map(|(Read { input, is_changed }, converter, least)| {
            let (converter, expected) = (converter.filter(|_| !is_changed), expected_of(input).max(least));
            (input, Conversion::Texts { is_typed: self.is_typed(input), converter, expected })
        });
        let computed = (0..self.origins.len()).filter(|input| self.is_computed(*input));
        let computed = computed.map(|input| (input, Conversion::Computed { is_typed: self.is_typed(input) }));
        converted.chain(computed).filter(|(input, _)| expected_of(*input) != Expected::Anything).collect()
    }

    /// Calls `add` with each operand that a cell converts, its converter, and the texts that the cell provides for.
    fn converted(&self, expr: Expr, add: &mut impl FnMut(ExprId, Option<Converter>, Expected)) {
        use Function::{Ceiling, Floor, Number, Round};
        let query = self.query();
        let is_number = |id: ExprId| query.facts(id).kind() == Type::Number;
        let mut all = |operands: &[ExprId], converter: Converter, least: Expected| {
            operands.iter().for_each(|operand| add(*operand, Some(converter), least));
        };
        match expr {
            Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, a, b) if !is_number(a) && !is_number(b) => {}
            // A blank or a word differs from every number.
            Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, a, b) => {
                all(&[a, b], Converter::XPath1, Expected::Words);
            }
            Expr::Compare(_, a, b) | Expr::Arithmetic(_, a, b) => all(&[a, b], Converter::XPath1, Expected::Nothing),
            Expr::Negate(a) => all(&[a], Converter::XPath1, Expected::Nothing),
            Expr::Call(Number | Round | Floor | Ceiling, list) => {
                all(query.list(list).next().as_slice(), Converter::XPath1, Expected::Nothing);
            }
            Expr::Calculate(_, a, b) => all(&[a, b], TO_DOUBLE, Expected::Nothing),
            Expr::Minus(a) => all(&[a], TO_DOUBLE, Expected::Nothing),
            Expr::Cast(AtomicType::String | AtomicType::Untyped, ..) => {}
            Expr::Cast(to, _, a) => all(&[a], Converter::Cast(to), Expected::Nothing),
            Expr::Apply(function, list) => {
                if let Some(converter) = Converter::of_function(function) {
                    all(query.list(list).next().as_slice(), converter, Expected::Nothing);
                }
            }
            Expr::General(_, a, b) => {
                for (own, other) in [(a, b), (b, a)] {
                    let converter = self.members(other).find_map(|other| self.converter_beside(other));
                    converter.into_iter().for_each(|converter| add(own, converter, Expected::Nothing));
                }
            }
            _ => {}
        }
    }

    /// The converter of a text that is compared with an operand, if any; the inner None if the operand's type is unknown.
    fn converter_beside(&self, other: ExprId) -> Option<Option<Converter>> {
        let cast = |to: AtomicType| Some(Some(if to.is_numeric() { TO_DOUBLE } else { Converter::Cast(to) }));
        match self.query().expr(other) {
            Expr::Cast(AtomicType::String | AtomicType::Untyped, ..) => None,
            Expr::Cast(to, ..) => cast(to),
            Expr::Literal(..) | Expr::Minus(_) => cast(AtomicType::Double),
            Expr::Variable(slot) => cast(match self.typed_tests.iter().find(|test| test.slots[2] == slot)?.unit {
                Unit::Number => AtomicType::Double,
                Unit::Duration => AtomicType::DayTimeDuration,
                Unit::Date => AtomicType::Date,
                Unit::DateTime => AtomicType::DateTime,
            }),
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

    /// Calls `expect` with each operand that a cell tests as a text, and what its author therefore provides for.
    fn guards(&self, expr: Expr, expect: &mut impl FnMut(ExprId, Expected)) {
        use Function::{Boolean, Contains, EndsWith, Matches, Not, StartsWith, StringLength};
        match expr {
            Expr::Compare(op @ (CompareOp::Equal | CompareOp::NotEqual), a, b)
            | Expr::General(op @ (CompareOp::Equal | CompareOp::NotEqual), a, b)
            | Expr::Value(op @ (CompareOp::Equal | CompareOp::NotEqual), a, b) => {
                // `number(p) = number(p)` asks whether `p` is a number.
                if self.tested(a) == self.tested(b) {
                    expect(a, Expected::Anything);
                }
                for (own, other) in [(a, b), (b, a)] {
                    for literal in self.members(other).filter_map(|other| self.string_literal(other)) {
                        let texts = match literal.trim() {
                            "" if op == CompareOp::Equal && self.input(own).is_some() => Expected::Empty,
                            "" => Expected::Blank,
                            _ => Expected::Anything,
                        };
                        expect(own, texts);
                    }
                }
            }
            Expr::Castable(_, _, a) => expect(a, Expected::Anything),
            Expr::And(a, b) | Expr::Or(a, b) => [a, b].into_iter().for_each(|operand| self.guard(operand, expect)),
            Expr::If(condition, ..) => self.guard(condition, expect),
            Expr::Call(function, list) | Expr::Apply(function, list) => {
                let Some(first) = self.query().list(list).next() else { return };
                match function {
                    Boolean | Not => self.guard(first, expect),
                    StringLength => expect(first, Expected::Blank),
                    Contains | StartsWith | EndsWith => expect(first, Expected::Words),
                    Matches => expect(first, Expected::Anything),
                    _ => {}
                }
            }
            _ => {}
        }
    }

    /// The same for a subexpression where a truth value is expected. An input alone asks for nodes there, not for text.
    fn guard(&self, id: ExprId, expect: &mut impl FnMut(ExprId, Expected)) {
        if self.input(id).is_none() {
            expect(id, Expected::Blank);
        }
    }

    /// For each input, blank texts if another reference looks into its nodes, as `due/text()` and `due[. != '']` do.
    fn expected_by_paths(&self) -> Vec<Expected> {
        let looks_into = |own: &Origin, other: &Origin| {
            let rest = other.path.strip_prefix(&*own.path).filter(|_| own.variable == other.variable);
            rest.map(str::trim_start).is_some_and(|rest| {
                ["[", "/text()", "/node()"].iter().any(|start| rest.starts_with(start)) || rest.ends_with(":nil")
            })
        };
        let is_guarded = |own: &Origin| self.origins.iter().any(|other| looks_into(own, other));
        self.origins.iter().map(|own| if is_guarded(own) { Expected::Blank } else { Expected::Nothing }).collect()
    }

    /// The first text of a path is empty if the path has no node. A condition that counts the nodes expects that.
    fn expected_if_missing(&self, input: usize) -> Expected {
        let own = &self.origins[input];
        let is_first_text =
            &*own.path != Reference::VARIABLE && self.scalars.iter().any(|filled| filled.input == input);
        let is_counted = |other: usize| self.origins[other] == *own && self.is_computed(other);
        if is_first_text && (0..self.origins.len()).any(is_counted) { Expected::Empty } else { Expected::Nothing }
    }

    fn is_typed(&self, input: usize) -> bool {
        self.variables.iter().any(|own| own.input == input && own.is_typed)
    }

    /// Whether an input is typed or a number.
    fn is_computed(&self, input: usize) -> bool {
        let is_number = |slot: u32| matches!(self.constants[slot as usize], Constant::Number(_));
        self.is_typed(input) || self.scalars.iter().any(|own| own.input == input && is_number(own.slot))
    }

    /// The members of a sequence, or else the subexpression itself.
    fn members(&self, id: ExprId) -> impl Iterator<Item = ExprId> {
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

    /// The input that a subexpression is.
    fn input(&self, id: ExprId) -> Option<usize> {
        match self.query().expr(id) {
            Expr::StringConstant(slot) | Expr::NumberConstant(slot) => self.input_at(slot).map(|(input, _)| input),
            Expr::Variable(slot) => self.variables.iter().find(|own| own.slot == slot).map(|own| own.input),
            _ => None,
        }
    }

    /// The input whose texts a subexpression gives, such that a blank one stays blank.
    fn read(&self, id: ExprId) -> Option<Read> {
        use Function as F;
        let (function, list) = match self.query().expr(id) {
            Expr::Call(function, list) | Expr::Apply(function, list) => (function, list),
            Expr::Cast(AtomicType::String | AtomicType::Untyped, _, operand) => return self.read(operand),
            Expr::NumberConstant(_) => return None,
            _ => return self.input(id).map(|input| Read { input, is_changed: false }),
        };
        let read = || self.read(self.query().list(list).next()?);
        match function {
            F::String | F::NormalizeSpace | F::Data => read(),
            F::Translate | F::Substring | F::SubstringBefore | F::SubstringAfter | F::LowerCase | F::UpperCase => {
                read().map(|read| Read { is_changed: true, ..read })
            }
            _ => None,
        }
    }

    /// The input that a test of a subexpression tells about, as that of `string(number(p))` does about `p`.
    fn tested(&self, id: ExprId) -> Option<usize> {
        use Function::{Number, String};
        match self.query().expr(id) {
            Expr::Call(Number | String, list) | Expr::Apply(Number | String, list) => {
                self.tested(self.query().list(list).next()?)
            }
            _ => self.input(id).or_else(|| self.read(id).map(|read| read.input)),
        }
    }
}
