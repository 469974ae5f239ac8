//! Filters for libxml2, which evaluates PostgreSQL's `xpath()` and is not told a subscription's namespaces.

mod numbers;

use self::numbers::Written;
use crate::ir::alternatives::uris;
use crate::ir::cells::{
    Axis, CompareOp, Constant, Expr, ExprId, Function, ListId, NONE, NodeTest, PathStart, Query, Step, StepId, Type,
};
use crate::ir::display::{UNARY, axis_name, constant_text, precedence};
use crate::ir::symbols::{NameTest, SymbolTable, Symbols, parts};
use crate::syntax::token_tree::{Dialect, Kind, Tokens};
use crate::syntax::xpath::error::XPathError;
use crate::syntax::xpath::parser::{Parser, StaticContext};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// libxml2 refuses a depth of 5,000. Versions before 2.9.11 have no limit, and their stack overflows.
const MOST_DEEP: usize = 4000;

/// A filter without prefixes, as a boolean expression of XPath 1.0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standalone {
    /// The expression.
    pub text: String,
    /// Whether libxml2's rounding or formatting of numbers may change its answer, even for a document whose numbers
    /// have at most 15 digits.
    pub may_round: bool,
}

/// A filter for libxml2; `None` if there is none that it can evaluate.
///
/// # Errors
/// If the text is no filter in XPath 1.0.
pub fn standalone(text: &str, context: &StaticContext<'_>) -> Result<Option<Standalone>, XPathError> {
    let (mut parser, mut symbols) = (Parser::default(), Symbols::default());
    let parsed = parser.parse(text, context, &mut symbols)?;
    let numbers = Tokens::of(text, Dialect::XPath).all.into_iter().filter(|token| token.kind == Kind::Number);
    let spellings = numbers.filter_map(|token| Some((token.text.parse::<f64>().ok()?.to_bits(), token.text))).collect();
    let mut writer =
        Writer { query: parsed.query(), constants: parsed.constants(), symbols: &symbols, spellings, depth: 0 };
    let whole = writer.expression(parsed.root, 0).filter(|_| writer.depth <= MOST_DEEP);
    // Alone, an expression has no position() and no last() in libxml2.
    Ok(whole.map(|whole| Standalone {
        text: format!("boolean(/self::node()[boolean({})])", whole.text),
        may_round: whole.may_round,
    }))
}

/// Whether XPath 1.0 has a function. Its functions have the first numbers.
pub(crate) fn is_of_xpath1(function: Function) -> bool {
    function as u8 <= Function::Round as u8
}

/// Writes the expressions of one filter. `None` means that libxml2 cannot evaluate it.
struct Writer<'a> {
    query: Query<'a>,
    constants: &'a [Constant],
    symbols: &'a Symbols,
    /// How the filter spells each number. libxml2 rounds after each digit, so a long number equals that of a document
    /// only if both are spelt alike.
    spellings: HashMap<u64, &'a str, FixedState>,
    /// Counts `and`, `or`, `|`, `/` and predicates, each of which may take libxml2 one call deeper. The parser bounds
    /// how deep others go.
    depth: usize,
}

impl Writer<'_> {
    /// An expression, in parentheses if it binds less tightly than `least`.
    fn expression(&mut self, id: ExprId, least: u8) -> Option<Written> {
        let expr = self.query.expr(id);
        let own = precedence(expr);
        let written = match expr {
            Expr::Or(a, b) => self.chain(a, " or ", b, own, Type::Boolean)?,
            Expr::And(a, b) => self.chain(a, " and ", b, own, Type::Boolean)?,
            Expr::Union(a, b) => self.chain(a, " | ", b, own, Type::NodeSet)?,
            Expr::Compare(op, a, b) => {
                let is_order = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
                let converts = is_order && self.query.facts(a).kind() == Type::NodeSet;
                let number = self.string(b).filter(|_| converts).and_then(numbers::converted);
                numbers::comparison(op, &self.expression(a, own)?, &number.or_else(|| self.expression(b, own + 1))?)?
            }
            Expr::Arithmetic(op, a, b) => {
                numbers::arithmetic(op, &self.expression(a, own)?, &self.expression(b, own + 1)?)?
            }
            Expr::Negate(a) => numbers::negation(self.expression(a, UNARY)?)?,
            Expr::StringConstant(slot) | Expr::NumberConstant(slot) => self.constant(&self.constants[slot as usize])?,
            Expr::Call(function, list) if is_of_xpath1(function) => {
                let arguments =
                    self.query.list(list).map(|argument| self.expression(argument, 0)).collect::<Option<_>>()?;
                numbers::call(function, arguments, self.query.facts(id).kind())?
            }
            Expr::Path(start, first) => self.path(start, first)?,
            Expr::Filter(primary, predicates) => {
                let mut written = self.primary(primary)?;
                self.predicates(predicates, &mut written)?;
                written
            }
            _ => return None,
        };
        Some(if own < least { written.in_parentheses() } else { written })
    }

    fn chain(&mut self, a: ExprId, sign: &str, b: ExprId, least: u8, kind: Type) -> Option<Written> {
        self.depth += 1;
        let (a, b) = (self.expression(a, least)?, self.expression(b, least)?);
        Some(Written::of(format!("{}{sign}{}", a.text, b.text), kind, [&a, &b]))
    }

    fn string(&self, id: ExprId) -> Option<&str> {
        let Expr::StringConstant(slot) = self.query.expr(id) else { return None };
        if let Constant::String(text) = &self.constants[slot as usize] { Some(text) } else { None }
    }

    fn constant(&self, constant: &Constant) -> Option<Written> {
        let Constant::Number(value) = *constant else {
            return Some(Written::of(constant_text(constant.as_ref()), Type::String, []));
        };
        let number = match self.spellings.get(&value.abs().to_bits()) {
            Some(spelling) => numbers::literal(spelling),
            None => numbers::literal(&constant_text(Constant::Number(value.abs()).as_ref())),
        };
        if value.is_sign_negative() { numbers::negation(number) } else { Some(number) }
    }

    /// What predicates or steps are applied to.
    fn primary(&mut self, id: ExprId) -> Option<Written> {
        let written = self.expression(id, 0)?;
        Some(if matches!(self.query.expr(id), Expr::Call(..) | Expr::Filter(..)) {
            written
        } else {
            written.in_parentheses()
        })
    }

    fn path(&mut self, start: PathStart, first: StepId) -> Option<Written> {
        let mut written = match start {
            // `/ or a` would read `or` as a step.
            PathStart::Root if first == NONE => Written::of("(/)".to_owned(), Type::NodeSet, []),
            PathStart::Root | PathStart::Context => Written::of(String::new(), Type::NodeSet, []),
            PathStart::Expr(primary) => self.primary(primary)?,
        };
        for (number, step) in self.query.steps(first).enumerate() {
            if number > 0 || start != PathStart::Context {
                self.depth += 1;
                written.text.push('/');
            }
            written.text += &self.step(step)?;
            self.predicates(step.predicates, &mut written)?;
        }
        Some(written)
    }

    fn predicates(&mut self, list: ListId, written: &mut Written) -> Option<()> {
        for predicate in self.query.list(list) {
            self.depth += 1;
            let predicate = self.expression(predicate, 0)?;
            written.text += &format!("[{}]", predicate.text);
            written.may_round |= predicate.may_round;
        }
        Some(())
    }

    /// The axis and the node test of a step.
    fn step(&mut self, step: Step) -> Option<String> {
        let test = match step.test {
            NodeTest::Node => "node()".to_owned(),
            NodeTest::Any => "*".to_owned(),
            NodeTest::Name(symbol) => self.name_test(self.symbols.resolve(symbol))?,
            NodeTest::Text => "text()".to_owned(),
            NodeTest::Comment => "comment()".to_owned(),
            NodeTest::ProcessingInstruction => "processing-instruction()".to_owned(),
            NodeTest::ProcessingInstructionNamed(symbol) => {
                let target = Constant::String(parts(self.symbols.resolve(symbol)).1.into());
                format!("processing-instruction({})", constant_text(target.as_ref()))
            }
        };
        Some(match step.axis {
            Axis::Child => test,
            Axis::Attribute => format!("@{test}"),
            axis => format!("{}::{test}", axis_name(axis)),
        })
    }

    /// A name test with its URIs in place of a prefix.
    fn name_test(&mut self, test: NameTest<'_>) -> Option<String> {
        let (local, namespace) = match test {
            // libxml2 takes only letters of ASCII behind the first slash.
            NameTest::Expanded("", local) if local.is_ascii() => return Some(local.to_owned()),
            NameTest::Expanded(namespace, local) => (Some(local), Some(namespace)),
            NameTest::Local(local) => (Some(local), None),
            NameTest::Namespace(namespace) => (None, Some(namespace)),
        };
        let mut conditions: Vec<String> = local.iter().map(|local| format!("local-name()=\"{local}\"")).collect();
        self.depth += conditions.len();
        if let Some(namespace) = namespace {
            if namespace.contains('"') {
                return None;
            }
            let test = |uri: &String| match uri.strip_suffix('*') {
                Some(beginning) => format!("starts-with(namespace-uri(), \"{beginning}\")"),
                None => format!("namespace-uri()=\"{uri}\""),
            };
            let tests: Vec<String> = uris(namespace).iter().map(test).collect();
            self.depth += tests.len();
            conditions.push(if tests.len() == 1 { tests.concat() } else { format!("({})", tests.join(" or ")) });
        }
        Some(format!("*[{}]", conditions.join(" and ")))
    }
}
