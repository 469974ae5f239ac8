//! Makes libxml2 convert text to numbers as the core does.
//!
//! libxml2 reads `7e` and `-` as numbers, does not read `+5`, and misreads the last bits of `1.1e2`. So every conversion
//! of text gets a guard. No guard can mend how libxml2 rounds and formats the numbers that it calculates with, so the
//! expressions for which that matters are told apart.
//!
//! `sardonyx_verifiable` in `postgresql.sql` recognises the guards by their text.

use crate::ir::cells::{ArithmeticOp, CompareOp, Function, Type};
use crate::ir::display::{arithmetic_sign, compare_sign};
use crate::library::xpath1_number::{to_number, to_string};

const HAS_PLUS_SIGN: &str = "starts-with(normalize-space(), '+')";
/// A function that does not exist. Its error makes a filter undecided, where it would otherwise miss a number.
const GIVE_UP: &str = "several-plus-signs()";
/// Bytes of an operand that a guard may repeat; each nesting multiplies them.
const MOST_COPIED: usize = 100_000;
const EXACT_DIGITS: usize = 15;
const COUNT_DIGITS: usize = 8;

/// An expression for libxml2.
pub(super) struct Written {
    pub(super) text: String,
    kind: Type,
    /// Whether it is a small integer, which libxml2 reads, computes with and formats exactly.
    is_count: bool,
    /// Whether it is a number that is the same for every context node, and not NaN.
    is_constant: bool,
    pub(super) may_round: bool,
}

impl Written {
    /// An expression that is as exact as its operands.
    pub(super) fn of<'w>(text: String, kind: Type, operands: impl IntoIterator<Item = &'w Written>) -> Written {
        let may_round = operands.into_iter().any(|operand| operand.may_round);
        Written { text, kind, is_count: false, is_constant: false, may_round }
    }

    pub(super) fn in_parentheses(self) -> Written {
        Written { text: format!("({})", self.text), ..self }
    }

    /// Its text, for a guard that repeats it; `None` if the whole would grow too long.
    fn repeated(&self) -> Option<&str> {
        (self.text.len() <= MOST_COPIED).then_some(&self.text)
    }

    /// The value as one number.
    fn as_number(&self) -> Option<String> {
        Some(match self.kind {
            Type::Number | Type::Boolean => self.text.clone(),
            Type::NodeSet => read(&format!("({})[1][not({})]", self.text, is_malformed("."))),
            _ => read(&format!("substring({}, 1 div not({}))", self.text, is_malformed(self.repeated()?))),
        })
    }

    /// Those of its nodes that are no numbers, although libxml2 may read them.
    fn malformed(&self) -> Option<String> {
        Some(format!("({})[{}]", self.repeated()?, is_malformed(".")))
    }

    /// Its node with a plus sign. XPath 1.0 cannot convert each of several nodes.
    fn signed(&self) -> Option<String> {
        let is_number = format!("translate(., '+', '0') >= 0 and not({})", is_malformed("."));
        Some(format!("({})[{HAS_PLUS_SIGN} and {is_number}][last() = 1 or {GIVE_UP}]", self.repeated()?))
    }
}

/// The number of a well-formed text. A zero in place of a plus sign changes neither mantissa nor exponent. The second
/// zero has no effect, but tells this guard from that of [`with_constant`].
fn read(text: &str) -> String {
    format!("number(translate({text}, '+', '00'))")
}

/// True of every text that [`read`] wrongly takes for a number, and of no number: it has a sign behind a digit or a
/// sign, or lacks the digits of its mantissa or exponent.
fn is_malformed(text: &str) -> String {
    let misplaced_sign = format!("contains(translate({text}, '123456789.-', '00000000000'), '0+')");
    let marks = format!("translate(concat(normalize-space({text}), 'e'), 'E-.', 'e+')");
    format!("{misplaced_sign} or contains({marks}, '++') or contains({marks}, '+e') or contains({marks}, 'ee')")
}

/// A number without a sign.
pub(super) fn literal(text: &str) -> Written {
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let is_count = digits == text.len() && digits <= COUNT_DIGITS;
    Written { text: text.to_owned(), kind: Type::Number, is_count, is_constant: true, may_round: digits > EXACT_DIGITS }
}

/// The number that a string constant is converted to, if it is finite.
pub(super) fn converted(text: &str) -> Option<Written> {
    let number = Some(to_number(text)).filter(|number| number.is_finite())?;
    let plain = text.trim().trim_start_matches(['+', '-']);
    let unsigned = if plain.contains(['e', 'E']) { literal(&to_string(number.abs())) } else { literal(plain) };
    if number.is_sign_negative() { negation(unsigned) } else { Some(unsigned) }
}

pub(super) fn negation(operand: Written) -> Option<Written> {
    Some(Written { text: format!("- {}", operand.as_number()?), kind: Type::Number, ..operand })
}

/// libxml2 may misread the last bit of a fraction such as 1.14. That does not change the order of numbers, but it does
/// change the results of arithmetic.
pub(super) fn arithmetic(op: ArithmeticOp, a: &Written, b: &Written) -> Option<Written> {
    let is_exact = a.is_count && b.is_count;
    Some(Written {
        text: format!("{}{}{}", a.as_number()?, arithmetic_sign(op), b.as_number()?),
        kind: Type::Number,
        is_count: is_exact && matches!(op, ArithmeticOp::Add | ArithmeticOp::Subtract | ArithmeticOp::Modulo),
        is_constant: false,
        may_round: a.may_round || b.may_round || !is_exact,
    })
}

pub(super) fn comparison(op: CompareOp, a: &Written, b: &Written) -> Option<Written> {
    let (sign, has) = (compare_sign(op), |kind| a.kind == kind || b.kind == kind);
    let compares_numbers = match op {
        CompareOp::Equal | CompareOp::NotEqual => has(Type::Number) && !has(Type::Boolean),
        _ => !(has(Type::NodeSet) && has(Type::Boolean)),
    };
    let text = match (a.kind, b.kind) {
        _ if !compares_numbers => format!("{}{sign}{}", a.text, b.text),
        (Type::NodeSet, _) if b.is_constant => with_constant(op, &a.text, &b.text),
        (_, Type::NodeSet) if a.is_constant => with_constant(op.mirrored(), &b.text, &a.text),
        (Type::NodeSet, _) => with_nodes(op, a, b)?,
        (_, Type::NodeSet) => with_nodes(op.mirrored(), b, a)?,
        _ => format!("{}{sign}{}", a.as_number()?, b.as_number()?),
    };
    Some(Written::of(text, Type::Boolean, [a, b]))
}

/// Compares each node by itself. One with an exponent equals the constant if libxml2 prints both alike, with 15 digits.
fn with_constant(op: CompareOp, nodes: &str, constant: &str) -> String {
    let number = "number(translate(., '+', '0'))";
    let is_equal = format!("contains(translate(., 'E', 'e'), 'e') and string({number}) = string({constant})");
    let holds = match op {
        CompareOp::Less | CompareOp::Greater => format!("{number}{}{constant} and not({is_equal})", compare_sign(op)),
        CompareOp::NotEqual => format!("({number} = {constant} or {is_equal})"),
        _ => format!("({number}{}{constant} or {is_equal})", compare_sign(op)),
    };
    let negation = if op == CompareOp::NotEqual { "not" } else { "" };
    format!("boolean(({nodes})[{negation}({holds} and not({}))])", is_malformed("."))
}

/// Compares nodes with what depends on the context, so that it cannot stand in their predicate.
fn with_nodes(op: CompareOp, nodes: &Written, other: &Written) -> Option<String> {
    let readings = |side: &Written| {
        let unsigned = format!("({})[not({HAS_PLUS_SIGN} or {})]", side.repeated()?, is_malformed("."));
        Some(if side.kind == Type::NodeSet { vec![unsigned, read(&side.signed()?)] } else { vec![side.as_number()?] })
    };
    let (left, right, sign) = (readings(nodes)?, readings(other)?, compare_sign(op));
    if op == CompareOp::NotEqual {
        // NaN is unequal to every number, and satisfies no other comparison.
        let (number, malformed) = (&right[0], nodes.malformed()?);
        let has_sign = format!("({})[{HAS_PLUS_SIGN}]", nodes.text);
        let signed =
            format!("{has_sign}[not(translate(., '+', '0') >= 0)] or {has_sign} and {}{sign}{number}", left[1]);
        return Some(format!("({}{sign}{number} or {malformed} or {signed})", left[0]));
    }
    let pairs = left.iter().flat_map(|left| right.iter().map(move |right| format!("{left}{sign}{right}")));
    Some(format!("({})", pairs.collect::<Vec<_>>().join(" or ")))
}

/// A call whose result has the type `kind`. libxml2 writes numbers with 15 digits, and with exponents from 1e9 on.
pub(super) fn call(function: Function, mut arguments: Vec<Written>, kind: Type) -> Option<Written> {
    use Function::{
        Ceiling, Contains, Count, Floor, Id, Lang, Last, Number, Position, Round, StartsWith, StringLength, Substring,
        Sum,
    };
    if function == Sum {
        let nodes = arguments.first()?;
        let unsigned = format!("sum(({})[not({HAS_PLUS_SIGN} and translate(., '+', '0') >= 0)])", nodes.repeated()?);
        let signed = read(&format!("concat('0', normalize-space({}))", nodes.signed()?));
        let text = format!("({unsigned} + {signed} + 0 div not({}))", nodes.malformed()?);
        return Some(Written { text, kind, is_count: false, is_constant: false, may_round: true });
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
    let unchanged = others.iter().map(|argument| Some(argument.text.clone()));
    let texts: Vec<String> = unchanged.chain(numbers.iter().map(Written::as_number)).collect::<Option<_>>()?;
    let written = Written::of(format!("{}({})", function.name(), texts.join(", ")), kind, &arguments);
    let is_count = matches!(function, Last | Position | Count | StringLength);
    Some(Written { is_count, may_round: written.may_round || formats, ..written })
}
