//! Operators, from `or` to `!` (XPath 3.1 §3.4 to §3.8, §3.15).

use super::ast::{ArithmeticOp, CompareOp, Comparison, Double, Expr, Function, Literal, SetOp};
use super::parser::{Parsed, Parser};

/// Operators of two operands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    Or,
    And,
    Compare(Comparison),
    Concatenate,
    Range,
    Arithmetic(ArithmeticOp),
    Combine(SetOp),
}

impl Operator {
    /// How tightly it binds.
    fn precedence(self) -> u8 {
        match self {
            Operator::Or => 1,
            Operator::And => 2,
            Operator::Compare(_) => 3,
            Operator::Concatenate => 4,
            Operator::Range => 5,
            Operator::Arithmetic(ArithmeticOp::Add | ArithmeticOp::Subtract) => 6,
            Operator::Arithmetic(_) => 7,
            Operator::Combine(SetOp::Union) => 8,
            Operator::Combine(_) => 9,
        }
    }

    fn apply(self, a: Expr, b: Expr) -> Expr {
        let (a, b) = (Box::new(a), Box::new(b));
        match self {
            Operator::Or => Expr::Or(a, b),
            Operator::And => Expr::And(a, b),
            Operator::Compare(comparison) => Expr::Compare(comparison, a, b),
            Operator::Concatenate => Expr::Call(Function::Concat, vec![*a, *b]),
            Operator::Range => Expr::Range(a, b),
            Operator::Arithmetic(op) => Expr::Arithmetic(op, a, b),
            Operator::Combine(op) => Expr::Combine(op, a, b),
        }
    }

    /// Whether `a op b op c` is refused.
    fn is_single(self) -> bool {
        matches!(self, Operator::Compare(_) | Operator::Range)
    }
}

impl Parser<'_> {
    /// Operators that bind at least as tightly as `least`, by precedence climbing.
    pub(super) fn binary(&mut self, least: u8) -> Parsed<Expr> {
        self.skip();
        let start = self.at;
        let around = std::mem::replace(&mut self.reach, self.depth);
        let operand = self.unary()?;
        let operand = self.arrows(operand, start)?;
        let mut left = self.typed(operand, start)?;
        loop {
            let before = self.at;
            let Some(operator) = self.operator().filter(|operator| operator.precedence() >= least) else {
                self.at = before;
                self.reach = self.reach.max(around);
                return Ok(left);
            };
            let is_associative = matches!(operator, Operator::Or | Operator::And | Operator::Combine(SetOp::Union));
            if operator == Operator::Concatenate || is_associative {
                left = self.chain(left, start, operator)?;
                continue;
            }
            self.deepen(1)?;
            self.node()?;
            self.skip();
            let right_start = self.at;
            let right = self.nested(|parser| parser.binary(operator.precedence() + 1))?;
            if matches!(
                operator,
                Operator::Combine(_) | Operator::Compare(Comparison::Same | Comparison::Before | Comparison::After)
            ) {
                self.refuse_constructed(&left, start)?;
                self.refuse_constructed(&right, right_start)?;
            }
            left = operator.apply(left, right);
            if operator.is_single() {
                let before = self.at;
                if let Some(next) = self.operator()
                    && next.precedence() == operator.precedence()
                {
                    self.at = before;
                    self.skip();
                    return Err(self.unexpected("an operator that may follow a comparison or a range"));
                }
                self.at = before;
            }
        }
    }

    /// The rest of `first op b op c`, whose depth is not its length. `first` begins at byte `start`.
    fn chain(&mut self, first: Expr, start: usize, operator: Operator) -> Parsed<Expr> {
        let is_union = operator == Operator::Combine(SetOp::Union);
        if is_union {
            self.refuse_constructed(&first, start)?;
        }
        self.deepen(1)?;
        let mut operands = vec![first];
        loop {
            self.node()?;
            self.skip();
            let start = self.at;
            let operand = self.nested(|parser| parser.binary(operator.precedence() + 1))?;
            if is_union {
                self.refuse_constructed(&operand, start)?;
            }
            operands.push(operand);
            let before = self.at;
            if self.operator() != Some(operator) {
                self.at = before;
                break;
            }
        }
        if operator == Operator::Concatenate {
            return Ok(Expr::Call(Function::Concat, operands));
        }
        let further_levels = operands.len().next_power_of_two().trailing_zeros() as usize - 1;
        self.free_levels = self.free_levels.max(further_levels);
        self.deepen(further_levels)?;
        Ok(balanced(operands, operator))
    }

    /// Takes the operator that comes next.
    fn operator(&mut self) -> Option<Operator> {
        self.skip();
        let general = |op| Operator::Compare(Comparison::General(op));
        let value = |op| Operator::Compare(Comparison::Value(op));
        let (operator, length) = match (self.byte(0), self.byte(1)) {
            (b'=', b'>') => return None,
            (b'=', _) => (general(CompareOp::Equal), 1),
            (b'!', b'=') => (general(CompareOp::NotEqual), 2),
            (b'<', b'<') => (Operator::Compare(Comparison::Before), 2),
            (b'>', b'>') => (Operator::Compare(Comparison::After), 2),
            (b'<', b'=') => (general(CompareOp::LessEqual), 2),
            (b'>', b'=') => (general(CompareOp::GreaterEqual), 2),
            (b'<', _) => (general(CompareOp::Less), 1),
            (b'>', _) => (general(CompareOp::Greater), 1),
            (b'+', _) => (Operator::Arithmetic(ArithmeticOp::Add), 1),
            (b'-', _) => (Operator::Arithmetic(ArithmeticOp::Subtract), 1),
            (b'*', _) => (Operator::Arithmetic(ArithmeticOp::Multiply), 1),
            (b'|', b'|') => (Operator::Concatenate, 2),
            (b'|', _) => (Operator::Combine(SetOp::Union), 1),
            _ => {
                let word = self.peek_name();
                let operator = match word {
                    "or" => Operator::Or,
                    "and" => Operator::And,
                    "eq" => value(CompareOp::Equal),
                    "ne" => value(CompareOp::NotEqual),
                    "lt" => value(CompareOp::Less),
                    "le" => value(CompareOp::LessEqual),
                    "gt" => value(CompareOp::Greater),
                    "ge" => value(CompareOp::GreaterEqual),
                    "is" => Operator::Compare(Comparison::Same),
                    "to" => Operator::Range,
                    "div" => Operator::Arithmetic(ArithmeticOp::Divide),
                    "idiv" => Operator::Arithmetic(ArithmeticOp::IntegerDivide),
                    "mod" => Operator::Arithmetic(ArithmeticOp::Modulo),
                    "union" => Operator::Combine(SetOp::Union),
                    "intersect" => Operator::Combine(SetOp::Intersect),
                    "except" => Operator::Combine(SetOp::Except),
                    _ => return None,
                };
                (operator, word.len())
            }
        };
        self.at += length;
        Some(operator)
    }

    fn unary(&mut self) -> Parsed<Expr> {
        let mut negative = false;
        let mut is_signed = false;
        loop {
            self.skip();
            match self.byte(0) {
                b'-' => negative = !negative,
                b'+' => {}
                _ => break,
            }
            self.at += 1;
            is_signed = true;
        }
        let operand = self.path()?;
        let operand = self.mapped(operand)?;
        if !is_signed {
            return Ok(operand);
        }
        Ok(match operand {
            Expr::Literal(Literal::Integer(value)) if negative => Expr::Literal(Literal::Integer(-value)),
            Expr::Literal(Literal::Decimal(value)) if negative => Expr::Literal(Literal::Decimal(-value)),
            Expr::Literal(Literal::Double(value)) if negative => Expr::Literal(Literal::Double(Double(-value.0))),
            Expr::Literal(Literal::Big(text)) if negative => {
                Expr::Literal(Literal::Big(text.strip_prefix('-').map_or_else(|| format!("-{text}").into(), Box::from)))
            }
            number
            @ Expr::Literal(Literal::Integer(_) | Literal::Decimal(_) | Literal::Big(_) | Literal::Double(_)) => number,
            operand => {
                self.deepen(2)?;
                let negated = Expr::Negate(Box::new(operand));
                // A plus sign asks for a number, too.
                if negative { negated } else { Expr::Negate(Box::new(negated)) }
            }
        })
    }

    /// `first ! b ! c`
    fn mapped(&mut self, mut items: Expr) -> Parsed<Expr> {
        loop {
            self.skip();
            if self.byte(0) != b'!' || self.byte(1) == b'=' {
                return Ok(items);
            }
            self.at += 1;
            self.node()?;
            let is_constructed = self.may_construct(&items);
            let reach = std::mem::replace(&mut self.reach, self.depth);
            let each = self.focused(is_constructed, Self::path)?;
            self.reach = self.reach.max(reach);
            self.deepen(1)?;
            items = Expr::Map(Box::new(items), Box::new(each));
        }
    }
}

/// One operand or more as a tree of the least height.
fn balanced(mut operands: Vec<Expr>, operator: Operator) -> Expr {
    if operands.len() == 1 {
        return operands.remove(0);
    }
    let right = operands.split_off(operands.len().div_ceil(2));
    operator.apply(balanced(operands, operator), balanced(right, operator))
}
