//! Makes libxml2 convert text to numbers as XPath 1.0 does.
//!
//! libxml2 reads `1e3`, `7e` and `-` as numbers; in XPath 1.0 they are NaN. So every conversion of text gets a guard. No
//! guard can mend how libxml2 rounds and formats numbers, so the expressions for which that matters are told apart.

use crate::ir::cells::{ArithmeticOp, CompareOp, Function, Type};
use crate::ir::display::{arithmetic_sign, compare_sign};

/// True of every node that only libxml2 takes for a number, and of no number.
const MISREAD: &str = "contains(., 'e') or contains(., 'E') or normalize-space() = '-'";
/// Bytes of a node-set that `!=` and `sum()` may repeat; each nesting doubles them.
const MOST_COPIED: usize = 100_000;
const EXACT_DIGITS: usize = 15;
const COUNT_DIGITS: usize = 8;

/// An expression for libxml2.
pub(super) struct Written {
    pub(super) text: String,
    kind: Type,
    /// Whether it is a small integer, which libxml2 reads, computes with and formats exactly.
    is_count: bool,
    pub(super) may_round: bool,
}

impl Written {
    /// An expression that is as exact as its operands.
    pub(super) fn of<'w>(text: String, kind: Type, operands: impl IntoIterator<Item = &'w Written>) -> Written {
        Written { text, kind, is_count: false, may_round: operands.into_iter().any(|operand| operand.may_round) }
    }

    pub(super) fn in_parentheses(self) -> Written {
        Written { text: format!("({})", self.text), ..self }
    }

    /// The value as one number. Text loses its exponent's letter, and a lone minus sign is cut off.
    fn as_number(&self) -> String {
        if matches!(self.kind, Type::Number | Type::Boolean) {
            return self.text.clone();
        }
        let marked = format!("concat('|', normalize-space(translate({}, 'eE|', 'xxx')), '||-|')", self.text);
        format!("number(translate(substring-before({marked}, '|-|'), '|', ''))")
    }

    /// Those of its nodes that only libxml2 takes for numbers; `None` if the text would grow too long.
    fn misread(&self) -> Option<String> {
        (self.text.len() <= MOST_COPIED).then(|| format!("({})[{MISREAD}]", self.text))
    }
}

/// A number without a sign.
pub(super) fn literal(text: &str) -> Written {
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let is_count = digits == text.len() && digits <= COUNT_DIGITS;
    Written { text: text.to_owned(), kind: Type::Number, is_count, may_round: digits > EXACT_DIGITS }
}

pub(super) fn negation(operand: Written) -> Written {
    Written { text: format!("- {}", operand.as_number()), kind: Type::Number, ..operand }
}

/// libxml2 may misread the last bit of a fraction such as 1.14. That does not change the order of numbers, but it does
/// change the results of arithmetic.
pub(super) fn arithmetic(op: ArithmeticOp, a: &Written, b: &Written) -> Written {
    let is_exact = a.is_count && b.is_count;
    Written {
        text: format!("{}{}{}", a.as_number(), arithmetic_sign(op), b.as_number()),
        kind: Type::Number,
        is_count: is_exact && matches!(op, ArithmeticOp::Add | ArithmeticOp::Subtract | ArithmeticOp::Modulo),
        may_round: a.may_round || b.may_round || !is_exact,
    }
}

pub(super) fn comparison(op: CompareOp, a: &Written, b: &Written) -> Option<Written> {
    let (sign, has) = (compare_sign(op), |kind| a.kind == kind || b.kind == kind);
    let compares_numbers = match op {
        CompareOp::Equal | CompareOp::NotEqual => has(Type::Number) && !has(Type::Boolean),
        _ => !(has(Type::NodeSet) && has(Type::Boolean)),
    };
    let side = |side: &Written| match side.kind {
        _ if !compares_numbers => side.text.clone(),
        Type::NodeSet => format!("({})[not({MISREAD})]", side.text),
        _ => side.as_number(),
    };
    let text = format!("{}{sign}{}", side(a), side(b));
    // NaN is unequal to every number, and satisfies no other comparison.
    let text = match [a, b].into_iter().find(|side| side.kind == Type::NodeSet) {
        Some(nodes) if compares_numbers && op == CompareOp::NotEqual => format!("({text} or {})", nodes.misread()?),
        _ => text,
    };
    Some(Written::of(text, Type::Boolean, [a, b]))
}

/// A call whose result has the type `kind`. libxml2 writes numbers with 15 digits, and with exponents from 1e9 on.
pub(super) fn call(function: Function, mut arguments: Vec<Written>, kind: Type) -> Option<Written> {
    use Function::{
        Ceiling, Contains, Count, Floor, Id, Lang, Last, Number, Position, Round, StartsWith, StringLength, Substring,
        Sum,
    };
    if function == Sum {
        let nodes = arguments.first()?;
        let text = format!("(sum({}) + 0 div not({}))", nodes.text, nodes.misread()?);
        return Some(Written { text, kind, is_count: false, may_round: true });
    }
    if function == Number && arguments.is_empty() {
        arguments.push(Written::of(".".to_owned(), Type::NodeSet, []));
    }
    let (others, numbers) = arguments.split_at(match function {
        Number | Floor | Ceiling | Round => 0,
        Substring => 1,
        _ => arguments.len(),
    });
    let reads_text = kind == Type::String || matches!(function, Id | StringLength | StartsWith | Contains | Lang);
    let formats = reads_text && others.iter().any(|argument| argument.kind == Type::Number && !argument.is_count);
    let texts: Vec<String> =
        others.iter().map(|argument| argument.text.clone()).chain(numbers.iter().map(Written::as_number)).collect();
    let written = Written::of(format!("{}({})", function.name(), texts.join(", ")), kind, &arguments);
    let is_count = matches!(function, Last | Position | Count | StringLength);
    Some(Written { is_count, may_round: written.may_round || formats, ..written })
}
