//! Detects *symmetric* conditions, such as `x != y` and `abs(p - q) < 5`, which do not change when the two documents
//! are exchanged.
//!
//! Only operators that cannot fail are recognised, provided that the inputs of XPath 3.1 are numbers.

use super::Expression;
use crate::plan::conditions::ConditionInput;
use crate::plan::conditions::typed_comparisons::ConstantType;
use sardonyx_query::ir::cells::{self, CompareOp, Expr, ExprId, Function};
use sardonyx_query::library::ArithmeticOp;
use sardonyx_query::lint::join_conditions::ordered_texts;

/// Spells subexpressions so that the order of commutative operands does not matter. `None` means an unknown operator.
struct Speller<'e> {
    expression: &'e Expression,
    inputs: &'e [ConditionInput],
    is_exchanged: bool,
}

impl Expression {
    /// The literals must not have been taken out yet.
    pub(crate) fn is_symmetric(&self, inputs: &[ConditionInput]) -> bool {
        let has_image = |input: &ConditionInput| inputs.contains(&ConditionInput { is_left: !input.is_left, ..*input });
        let spell = |is_exchanged| Speller { expression: self, inputs, is_exchanged }.spell(self.root);
        inputs.iter().all(has_image) && spell(false).is_some_and(|text| Some(text) == spell(true))
    }

    /// The positions of the inputs that XPath 3.1 reads.
    pub(crate) fn xpath3_inputs(&self) -> impl Iterator<Item = usize> {
        self.variables.iter().map(|variable| variable.input)
    }
}

fn applied(operator: &str, mut operands: Vec<String>, is_commutative: bool) -> String {
    if is_commutative {
        operands.sort_unstable();
    }
    format!("{operator}({})", operands.join(","))
}

impl Speller<'_> {
    fn spell(&self, id: ExprId) -> Option<String> {
        use Function as F;
        let query = self.expression.query();
        match query.expr(id) {
            Expr::And(..) => self.connective("and", id),
            Expr::Or(..) => self.connective("or", id),
            expr @ Expr::Compare(op, a, b) if ordered_texts(query, expr).is_none() => {
                Some(comparison(op, &self.spell(a)?, &self.spell(b)?))
            }
            Expr::General(op, a, b) => Some(comparison(op, &self.spell_number(a)?, &self.spell_number(b)?)),
            Expr::Arithmetic(op, a, b) => {
                let is_commutative = matches!(op, cells::ArithmeticOp::Add | cells::ArithmeticOp::Multiply);
                Some(applied(&format!("{op:?}"), vec![self.spell(a)?, self.spell(b)?], is_commutative))
            }
            Expr::Negate(a) => Some(applied("-", vec![self.spell(a)?], false)),
            Expr::Call(
                function @ (F::Not
                | F::Boolean
                | F::String
                | F::Number
                | F::NormalizeSpace
                | F::Substring
                | F::Translate
                | F::Contains
                | F::StartsWith
                | F::Round
                | F::Floor
                | F::Ceiling),
                list,
            ) => {
                let arguments = query.list(list).map(|argument| self.spell(argument)).collect::<Option<_>>()?;
                Some(applied(function.name(), arguments, false))
            }
            Expr::StringConstant(slot) | Expr::NumberConstant(slot) => self.constant(slot),
            _ => None,
        }
    }

    /// Spells an operand of XPath 3.1.
    fn spell_number(&self, id: ExprId) -> Option<String> {
        let Expression { constants, typed_comparisons, .. } = self.expression;
        let query = self.expression.query();
        let both = |a, b| Some(vec![self.spell_number(a)?, self.spell_number(b)?]);
        match query.expr(id) {
            Expr::Calculate(op @ (ArithmeticOp::Add | ArithmeticOp::Subtract), a, b) => {
                Some(applied(&format!("{op:?}"), both(a, b)?, op == ArithmeticOp::Add))
            }
            Expr::Apply(Function::Abs, list) => {
                let argument = query.list(list).next()?;
                match query.expr(argument) {
                    Expr::Calculate(ArithmeticOp::Subtract, a, b) => Some(applied("distance", both(a, b)?, true)),
                    _ => Some(applied("abs", vec![self.spell_number(argument)?], false)),
                }
            }
            Expr::Literal(kind, slot) => Some(format!("{kind:?} {:?}", constants[slot as usize])),
            Expr::Variable(slot) => match self.expression.variable_input(slot) {
                Some(input) => Some(self.input("items", input)),
                None => {
                    let searched = typed_comparisons.iter().find(|comparison| comparison.slots[2] == slot)?;
                    (searched.constant_type == ConstantType::Number).then(|| format!("${slot}"))
                }
            },
            _ => None,
        }
    }

    /// Spells a chain of `and`, or one of `or`.
    fn connective(&self, name: &str, id: ExprId) -> Option<String> {
        let mut operands = Vec::new();
        let mut open = vec![id];
        while let Some(id) = open.pop() {
            match (name, self.expression.query().expr(id)) {
                ("and", Expr::And(a, b)) | ("or", Expr::Or(a, b)) => open.extend([a, b]),
                _ => operands.push(self.spell(id)?),
            }
        }
        Some(applied(name, operands, true))
    }

    fn constant(&self, slot: u32) -> Option<String> {
        if let Some(comparison) = self.expression.existential_at(slot) {
            return Some(applied("any", vec![self.spell(comparison)?], false));
        }
        let constant = format!("{:?}", self.expression.constants[slot as usize]);
        let Some(input) = self.expression.input_at(slot) else { return Some(constant) };
        let is_scalar = self.expression.scalars.iter().any(|scalar| scalar.slot == slot);
        Some(self.input(if is_scalar { "first" } else { "each" }, input) + &constant)
    }

    fn input(&self, reading: &str, position: usize) -> String {
        let ConditionInput { is_left, operand } = self.inputs[position];
        format!("{reading} {} {operand}", is_left != self.is_exchanged)
    }
}

fn comparison(op: CompareOp, a: &str, b: &str) -> String {
    format!("{op:?}({a},{b})").min(format!("{:?}({b},{a})", op.mirrored()))
}
