//! What is known of an expression without evaluating it.

use super::{Binder, Cell, Expr, ExprId, Function, ListId, NONE, PathStart, Query};
use crate::library::Returns;

/// The four types of XPath 1.0 (§1), and what else expressions of 3.1 give.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Type {
    /// Nodes in document order, each once.
    NodeSet,
    /// One string.
    String,
    /// One `xs:double`.
    Number,
    /// One truth value.
    Boolean,
    /// A sequence without numbers.
    NotNumeric,
    /// Any sequence.
    Any,
}

impl Type {
    /// The name as the recommendation writes it.
    pub fn name(self) -> &'static str {
        match self {
            Type::NodeSet => "node-set",
            Type::String => "string",
            Type::Number => "number",
            Type::Boolean => "boolean",
            Type::NotNumeric | Type::Any => "sequence",
        }
    }

    /// Whether it is none of the four types of XPath 1.0.
    #[inline]
    pub fn is_sequence(self) -> bool {
        matches!(self, Type::NotNumeric | Type::Any)
    }

    /// Whether its values are compared as text.
    #[inline]
    pub fn is_text(self) -> bool {
        matches!(self, Type::NodeSet | Type::String)
    }

    /// The type of any number of such items.
    fn repeated(self) -> Type {
        if matches!(self, Type::Number | Type::Any) { Type::Any } else { Type::NotNumeric }
    }

    fn or(self, other: Type) -> Type {
        match (self.repeated(), other.repeated()) {
            _ if self == other => self,
            (Type::NotNumeric, Type::NotNumeric) => Type::NotNumeric,
            _ => Type::Any,
        }
    }
}

/// The type of an expression and what it depends on, in the bits of its cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Facts(pub(super) u16);

const TYPE: u16 = 7;
const CONTEXT: u16 = 1 << 3;
const POSITION: u16 = 1 << 4;
const CONSTANTS: u16 = 1 << 5;
const FALLIBLE: u16 = 1 << 6;
pub(super) const XPATH3: u16 = 1 << 7;
const INHERITED: u16 = CONTEXT | POSITION | CONSTANTS | FALLIBLE;
/// The high byte is a lower bound of the slots of the free variables, or this if there are none.
const NO_VARIABLE: u16 = 0xFF;

impl Facts {
    const NOTHING: Facts = Facts(NO_VARIABLE << 8);

    #[inline]
    pub(super) fn of(cell: Cell) -> Facts {
        Facts(cell.extra)
    }

    /// The static type.
    #[inline]
    pub fn kind(self) -> Type {
        match self.0 & TYPE {
            0 => Type::NodeSet,
            1 => Type::String,
            2 => Type::Number,
            3 => Type::Boolean,
            4 => Type::NotNumeric,
            _ => Type::Any,
        }
    }

    /// Whether it reads the context item outside of the predicates and steps in it.
    #[inline]
    pub fn uses_context(self) -> bool {
        self.0 & CONTEXT != 0
    }

    /// Whether it calls `position()` or `last()` in its own context.
    #[inline]
    pub fn uses_position(self) -> bool {
        self.0 & POSITION != 0
    }

    /// Whether, as a predicate, it looks at the context position or size: it may be a number, or asks for them.
    #[inline]
    pub fn is_positional(self) -> bool {
        self.uses_position() || matches!(self.kind(), Type::Number | Type::Any)
    }

    /// Whether it has constants, in which the rows of a signature may differ.
    #[inline]
    pub fn has_constants(self) -> bool {
        self.0 & CONSTANTS != 0
    }

    /// Whether it may have free variables.
    #[inline]
    pub fn has_variables(self) -> bool {
        self.0 >> 8 != NO_VARIABLE
    }

    /// Whether it has the same value wherever in a document it is evaluated.
    #[inline]
    pub fn is_closed(self) -> bool {
        self.0 & (CONTEXT | POSITION) == 0 && !self.has_variables()
    }

    /// Whether evaluating it strictly may raise a dynamic error.
    #[inline]
    pub fn can_fail(self) -> bool {
        self.0 & FALLIBLE != 0
    }

    pub(super) fn is_xpath3(self) -> bool {
        self.0 & XPATH3 != 0
    }

    fn typed(self, kind: Type) -> Facts {
        Facts(self.0 & !TYPE | kind as u16)
    }

    fn with(self, flag: u16, is_set: bool) -> Facts {
        Facts(self.0 | if is_set { flag } else { 0 })
    }

    fn and(self, other: Facts) -> Facts {
        Facts((self.0 | other.0) & INHERITED | (self.0 >> 8).min(other.0 >> 8) << 8)
    }

    /// Of an expression whose effective boolean value is taken.
    fn as_condition(self) -> Facts {
        self.with(FALLIBLE, self.kind().is_sequence())
    }

    /// Of an expression that has to give nodes.
    fn as_nodes(self) -> Facts {
        self.with(FALLIBLE, self.kind() != Type::NodeSet)
    }

    /// Of an expression that is given a focus of its own.
    fn focused(self) -> Facts {
        Facts(self.0 & !(CONTEXT | POSITION))
    }

    /// The facts of an expression whose children are cells of `query`.
    pub(super) fn derive(query: Query<'_>, expr: Expr) -> Facts {
        let of = |id: ExprId| query.facts(id);
        let all = |list: ListId| query.list(list).fold(Facts::NOTHING, |all, member| all.and(of(member)));
        let predicates = |list: ListId| {
            query.list(list).fold(Facts::NOTHING, |all, member| all.and(of(member).as_condition().focused()))
        };
        let failing = |a: ExprId, b: ExprId, kind: Type| of(a).and(of(b)).with(FALLIBLE, true).typed(kind);
        let constant = Facts::NOTHING.with(CONSTANTS, true);
        match expr {
            Expr::Or(a, b) | Expr::And(a, b) => of(a).as_condition().and(of(b).as_condition()).typed(Type::Boolean),
            Expr::Compare(_, a, b) => of(a).and(of(b)).typed(Type::Boolean),
            Expr::Arithmetic(_, a, b) => of(a).and(of(b)).typed(Type::Number),
            Expr::Negate(a) => Facts::NOTHING.and(of(a)).typed(Type::Number),
            Expr::Union(a, b) | Expr::Intersect(a, b) | Expr::Except(a, b) => {
                of(a).as_nodes().and(of(b).as_nodes()).typed(Type::NodeSet)
            }
            Expr::StringConstant(_) => constant.typed(Type::String),
            Expr::NumberConstant(_) => constant.typed(Type::Number),
            Expr::Literal(..) => constant.typed(Type::Any),
            Expr::Call(function, arguments) => {
                let is_condition = matches!(function, Function::Not | Function::Boolean);
                let fails = is_condition && query.list(arguments).any(|member| of(member).kind().is_sequence());
                let defaults = arguments == NONE
                    && !matches!(function, Function::True | Function::False | Function::Position | Function::Last);
                let kind = match function.returns() {
                    Returns::Boolean => Type::Boolean,
                    Returns::String => Type::String,
                    _ if function == Function::Id => Type::NodeSet,
                    _ if function == Function::NamespaceUri => Type::String,
                    _ => Type::Number,
                };
                let fails = fails || matches!(function, Function::Matches | Function::Replace);
                all(arguments).reading(function).with(CONTEXT, defaults).with(FALLIBLE, fails).typed(kind)
            }
            Expr::Apply(function, arguments) => {
                let kind = match function.returns() {
                    Returns::Boolean => Type::Boolean,
                    Returns::String => Type::String,
                    Returns::Double => Type::Number,
                    Returns::Nodes => Type::NodeSet,
                    Returns::NotNumeric => Type::NotNumeric,
                    Returns::Numeric | Returns::Any => Type::Any,
                };
                all(arguments).reading(function).with(FALLIBLE, function.can_fail()).typed(kind)
            }
            Expr::Path(start, first) => {
                let start = match start {
                    PathStart::Root => Facts::NOTHING,
                    PathStart::Context => Facts::NOTHING.with(CONTEXT, true),
                    PathStart::Expr(primary) => Facts::NOTHING.and(of(primary).as_nodes()),
                };
                query.steps(first).fold(start, |all, step| all.and(predicates(step.predicates))).typed(Type::NodeSet)
            }
            Expr::Filter(primary, list) => of(primary).and(predicates(list)).typed(match of(primary).kind() {
                Type::NodeSet => Type::NodeSet,
                other => other.repeated(),
            }),
            Expr::Sequence(members) => {
                let kind = query.list(members).fold(Type::NotNumeric, |kind, member| kind.or(of(member).kind()));
                all(members).typed(if members == NONE { Type::NodeSet } else { kind })
            }
            Expr::ContextItem => Facts::NOTHING.with(CONTEXT, true).typed(Type::Any),
            Expr::Variable(slot) => {
                // The value of a `let` may have failed.
                Facts((slot.min(u32::from(NO_VARIABLE) - 1) as u16) << 8 | FALLIBLE).typed(Type::Any)
            }
            Expr::Bind(binder, slot, value, body) => {
                let mut inner = of(body);
                if u32::from(inner.0 >> 8) >= slot {
                    inner.0 |= NO_VARIABLE << 8;
                }
                match binder {
                    Binder::For => of(value).and(inner).typed(inner.kind().repeated()),
                    Binder::Let => of(value).and(inner).typed(inner.kind()),
                    Binder::Some | Binder::Every => of(value).and(inner.as_condition()).typed(Type::Boolean),
                }
            }
            Expr::If(a, b, c) => of(a).as_condition().and(of(b)).and(of(c)).typed(of(b).kind().or(of(c).kind())),
            Expr::General(_, a, b) => {
                let are_texts = of(a).kind().is_text() && of(b).kind().is_text();
                of(a).and(of(b)).with(FALLIBLE, !are_texts).typed(Type::Boolean)
            }
            Expr::Value(_, a, b) | Expr::Order(_, a, b) => failing(a, b, Type::NotNumeric),
            Expr::Calculate(_, a, b) | Expr::Range(a, b) => failing(a, b, Type::Any),
            Expr::Minus(a) | Expr::Treat(_, a) => failing(a, a, Type::Any),
            Expr::Each(a, b) => {
                let are_nodes = of(b).kind() == Type::NodeSet;
                let facts = of(a).as_nodes().and(of(b).focused()).with(FALLIBLE, of(b).kind().is_sequence());
                facts.typed(if are_nodes { Type::NodeSet } else { of(b).kind().repeated() })
            }
            Expr::Map(a, b) => of(a).and(of(b).focused()).typed(of(b).kind().repeated()),
            Expr::Cast(to, _, a) => failing(a, a, if to.is_numeric() { Type::Any } else { Type::NotNumeric }),
            Expr::Castable(_, _, a) | Expr::InstanceOf(_, a) => Facts::NOTHING.and(of(a)).typed(Type::Boolean),
            Expr::Fails(a) => Facts(Facts::NOTHING.and(of(a)).0 & !FALLIBLE).typed(Type::Boolean),
            Expr::Host(call) if call.is_closed => Facts::NOTHING.with(FALLIBLE, true).typed(Type::Any),
            Expr::Host(_) => Facts(INHERITED).typed(Type::Any),
            Expr::Hinted(hint, a) => of(hint).and(of(a).as_condition()).typed(Type::Boolean),
            Expr::Key(_, _, a) => Facts::NOTHING.and(of(a)).typed(Type::Number),
        }
    }

    /// With what a function reads of the focus, whatever its arguments.
    fn reading(self, function: Function) -> Facts {
        self.with(POSITION, matches!(function, Function::Position | Function::Last))
            .with(CONTEXT, function == Function::Lang)
    }
}
