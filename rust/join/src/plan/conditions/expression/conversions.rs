//! Where a condition converts the texts of its inputs.

use super::Expression;
use sardonyx_query::ir::cells::{CompareOp, Expr, ExprId, Function, Type};
use sardonyx_query::library::AtomicType;
use sardonyx_query::lint::converter::Converter;

const TO_DOUBLE: Converter = Converter::Cast(AtomicType::Double);

impl Expression {
    /// Each input that is converted, with its converter; None for a typed input. An input that the condition tests with
    /// `castable` or against a string is left out, since its author expects other texts.
    pub(crate) fn conversions(&self) -> Vec<(usize, Option<Converter>)> {
        let query = self.query();
        let variable =
            |id: ExprId| if let Expr::Variable(slot) = query.expr(id) { self.untyped_input(slot) } else { None };
        let text = |id: ExprId| match query.expr(id) {
            Expr::StringConstant(slot) => self.input_at(slot).map(|(input, _)| input),
            _ => None,
        };
        let like = |id: ExprId| match query.expr(id) {
            Expr::Cast(to, ..) if !to.is_numeric() => Some(Converter::Cast(to)),
            Expr::Cast(..) | Expr::Literal(..) => Some(TO_DOUBLE),
            _ => None,
        };
        let is_number = |id: ExprId| query.facts(id).kind() == Type::Number;
        let (mut found, mut tested) = (Vec::new(), Vec::new());
        for expr in (0..self.cells.len() as u32).filter_map(|id| query.as_expr(id)) {
            if let Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, a, b)
            | Expr::General(CompareOp::Equal | CompareOp::NotEqual, a, b) = expr
            {
                let is_string = |id| matches!(query.expr(id), Expr::StringConstant(_)) && self.literal(id).is_some();
                let own = [(a, b), (b, a)].into_iter().filter(|(_, other)| is_string(*other));
                tested.extend(own.filter_map(|(own, _)| text(own).or_else(|| variable(own))));
            }
            let mut add = |input: Option<usize>, converter: Option<Converter>| found.extend(input.zip(converter));
            match expr {
                Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, a, b) if !is_number(a) && !is_number(b) => {}
                Expr::Compare(_, a, b) | Expr::Arithmetic(_, a, b) => {
                    [a, b].into_iter().for_each(|side| add(text(side), Some(Converter::XPath1)));
                }
                Expr::Call(Function::Number | Function::Round | Function::Floor | Function::Ceiling, list) => {
                    add(query.list(list).next().and_then(text), Some(Converter::XPath1));
                }
                Expr::General(_, a, b) => [(a, b), (b, a)].into_iter().for_each(|(a, b)| add(variable(a), like(b))),
                Expr::Calculate(_, a, b) => [a, b].into_iter().for_each(|side| add(variable(side), Some(TO_DOUBLE))),
                Expr::Minus(a) => add(variable(a), Some(TO_DOUBLE)),
                Expr::Cast(to, _, a) => add(variable(a), Some(Converter::Cast(to))),
                Expr::Apply(function, list) => {
                    add(query.list(list).next().and_then(variable), Converter::of_function(function));
                }
                Expr::Castable(_, _, a) => tested.extend(variable(a)),
                _ => {}
            }
        }
        let converted = found.into_iter().filter(|(input, _)| !tested.contains(input));
        let typed = self.variables.iter().filter(|own| own.is_typed).map(|own| (own.input, None));
        converted.map(|(input, converter)| (input, Some(converter))).chain(typed).collect()
    }
}
