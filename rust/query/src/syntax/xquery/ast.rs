//! Parsed XQuery expressions.
//!
//! The parser resolves everything that is lexical: prefixes are URIs, variables are slots, functions are numbers, and
//! every way to name the document (`$doc`, `doc("…")`, a leading `/`) is [`Expr::Root`]. So two texts that differ only
//! in white space, prefixes of names or variable names are equal expressions, which is how identical plans are found.
//! A variable of the prolog is replaced by its value.
//! Nesting is bounded by the parser, so recursion over expressions is safe.

pub use crate::ir::cells::{Axis, CompareOp};
use crate::library::number::{parse_decimal, parse_integer};
use crate::library::tuples::Direction;
pub use crate::library::{ArithmeticOp, ExactName, Function, Name, SequenceType};
use crate::library::{Atomic, Text};
use rust_decimal::Decimal;
use std::hash::{Hash, Hasher};

/// Number of a variable: bindings are numbered in the order in which they occur in the text, from 0.
pub type Slot = u32;

/// An `xs:double` that can be a key: compared by its bits.
#[derive(Clone, Copy, Debug)]
pub struct Double(pub f64);

impl PartialEq for Double {
    fn eq(&self, other: &Double) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Double {}

impl Hash for Double {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.to_bits().hash(state);
    }
}

/// A literal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Literal {
    /// `"…"` or `'…'`, references resolved.
    String(Box<str>),
    /// `12`
    Integer(i64),
    /// `1.5`
    Decimal(Decimal),
    /// An integer or a decimal that is too long for the variants above, as written.
    Big(Box<str>),
    /// `1e3`
    Double(Double),
}

impl Literal {
    /// Its value; `None` for a number with too many digits, which the parser refuses.
    pub fn value(&self) -> Option<Atomic<'_>> {
        Some(match self {
            Literal::String(text) => Atomic::String(Text::Borrowed(text)),
            Literal::Integer(value) => Atomic::Integer(*value),
            Literal::Decimal(value) => Atomic::Decimal(*value),
            Literal::Big(text) if text.contains('.') => parse_decimal(text).ok()?,
            Literal::Big(text) => parse_integer(text).ok()?,
            Literal::Double(value) => Atomic::Double(value.0),
        })
    }
}

/// Comparisons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Comparison {
    /// `=`, `!=`, `<`, `<=`, `>`, `>=`: true if any pair of items compares so.
    General(CompareOp),
    /// `eq`, `ne`, `lt`, `le`, `gt`, `ge`: of single values.
    Value(CompareOp),
    /// `is`
    Same,
    /// `<<`
    Before,
    /// `>>`
    After,
}

/// Operators whose right operand is a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TypeOp {
    /// `cast as`, and constructor functions: `xs:date(a)` is `a cast as xs:date?`.
    Cast,
    /// `castable as`
    Castable,
    /// `instance of`
    InstanceOf,
    /// `treat as`
    Treat,
}

/// Operators on node sequences; the result is in document order without duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SetOp {
    /// `union`, `|`
    Union,
    /// `intersect`
    Intersect,
    /// `except`
    Except,
}

/// Node tests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NodeTest {
    /// `node()`
    Node,
    /// `*`: any node of the axis's principal kind.
    Any,
    /// `p:local`, `local`
    Name(Name),
    /// `p:*`: the URI.
    Namespace(Box<str>),
    /// `*:local`
    Local(Box<str>),
    /// `text()`
    Text,
    /// `comment()`
    Comment,
    /// `processing-instruction()`, with its target if one is given.
    ProcessingInstruction(Option<Box<str>>),
    /// `element()`, `element(*)`, `element(name)`
    Element(Option<Name>),
    /// `attribute()`, `attribute(*)`, `attribute(name)`
    Attribute(Option<Name>),
    /// `document-node()`
    Document,
}

/// A step of a path.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// `axis::test[…]…`; `//` is a step `descendant-or-self::node()` of its own.
    Axis {
        /// Axis; never `namespace`.
        axis: Axis,
        /// Node test.
        test: NodeTest,
        /// Predicates, in order.
        predicates: Vec<Expr>,
    },
    /// Any other expression, evaluated for each node before it: `a/string()`, `a/(b|c)[1]`.
    Expr(Expr),
}

/// A path: a start and at least one step. `/a` starts from [`Expr::Root`], `a` from [`Expr::Context`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Path {
    /// Where it starts.
    pub start: Expr,
    /// The steps.
    pub steps: Vec<Step>,
}

/// A clause before `return`, in the order written.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Clause {
    /// `for $slot at $position in sequence`
    For {
        /// The variable.
        slot: Slot,
        /// The variable after `at`.
        position: Option<Slot>,
        /// What it runs over.
        sequence: Expr,
    },
    /// `let $slot := value`
    Let {
        /// The variable.
        slot: Slot,
        /// Its value.
        value: Expr,
    },
    /// `where condition`
    Where(Expr),
    /// `order by …` (`stable` or not: the order of ties is always kept).
    OrderBy(Vec<OrderKey>),
    /// `group by …`; `group by $k := value` is a `let` clause and `group by $k`.
    GroupBy(Grouping),
}

/// What `group by` makes of the variables of its FLWOR expression.
///
/// Behind the clause each of them has a new slot, so that a slot has one meaning. The lists have that slot, and the
/// [`Expr::Variable`] that the variable was before.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grouping {
    /// The keys: each becomes one atomic value, or none.
    pub keys: Vec<(Slot, Expr)>,
    /// The other variables: each becomes the sequence of its values in all tuples of the group.
    pub others: Vec<(Slot, Expr)>,
}

/// One key of `order by`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OrderKey<K = Expr> {
    /// The key.
    pub key: K,
    /// `descending`
    pub descending: bool,
    /// `empty greatest` (the default is least).
    pub empty_greatest: bool,
}

impl<K> OrderKey<K> {
    /// Its modifiers.
    pub fn direction(&self) -> Direction {
        Direction { descending: self.descending, empty_greatest: self.empty_greatest }
    }
}

impl OrderKey {
    /// The same order by another form of the key.
    pub fn with<K>(&self, key: K) -> OrderKey<K> {
        OrderKey { key, descending: self.descending, empty_greatest: self.empty_greatest }
    }
}

/// A FLWOR expression.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Flwor {
    /// Clauses; the first is `for` or `let`.
    pub clauses: Vec<Clause>,
    /// `return`
    pub result: Expr,
}

/// A part of an attribute's value or of an element's content.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    /// Literal text, references resolved; boundary white space is gone.
    Text(Box<str>),
    /// `{…}`, or in content a nested direct constructor.
    Expr(Expr),
}

/// `switch (operand) case … return … default return …`
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Switch {
    /// What is compared with the cases.
    pub operand: Expr,
    /// For each `return` but the last: the values of its cases, at least one, and its result.
    pub cases: Vec<(Vec<Expr>, Expr)>,
    /// The result if no case matches.
    pub default: Expr,
}

/// The name of a constructed element or attribute.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NodeName<E = Expr> {
    /// A name, or a literal in braces.
    Constant(ExactName),
    /// `{…}`
    Computed(Box<ComputedName<E>>),
}

/// A name that is the value of an expression.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ComputedName<E = Expr> {
    /// The expression.
    pub value: E,
    /// The prefixes that the name may have, with their URIs, as [`ExactName::computed`] takes them.
    pub namespaces: Vec<(Box<str>, Box<str>)>,
}

impl NodeName {
    /// The expression of a computed name.
    pub fn expr(&self) -> Option<&Expr> {
        if let NodeName::Computed(name) = self { Some(&name.value) } else { None }
    }

    /// The same name with another form of its expression, if `convert` gives one.
    pub fn try_map<'n, E>(&'n self, convert: impl FnOnce(&'n Expr) -> Option<E>) -> Option<NodeName<E>> {
        Some(match self {
            NodeName::Constant(name) => NodeName::Constant(name.clone()),
            NodeName::Computed(name) => {
                let value = convert(&name.value)?;
                NodeName::Computed(Box::new(ComputedName { value, namespaces: name.namespaces.clone() }))
            }
        })
    }
}

/// `<name …>…</name>`, `element name {…}` or `element {…} {…}`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ElementConstructor {
    /// Its name.
    pub name: NodeName,
    /// Namespace declarations among its attributes: prefix (empty for the default) and URI (empty to undeclare).
    pub namespaces: Vec<(Box<str>, Box<str>)>,
    /// Other attributes, in the order written.
    pub attributes: Vec<(ExactName, Vec<Part>)>,
    /// Content.
    pub content: Vec<Part>,
}

/// An expression.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Expr {
    /// A literal.
    Literal(Literal),
    /// `a, b, c`; `()` has no members.
    Sequence(Vec<Expr>),
    /// A variable.
    Variable(Slot),
    /// The document node: `/`, `$doc`, `doc("…")`, `document("…")`.
    Root,
    /// `.`
    Context,
    /// FLWOR
    Flwor(Box<Flwor>),
    /// `some` and `every`
    Quantified {
        /// `every`
        every: bool,
        /// Variables and what they run over.
        bindings: Vec<(Slot, Expr)>,
        /// `satisfies`
        satisfies: Box<Expr>,
    },
    /// `if (condition) then yes else no`
    If(Box<Expr>, Box<Expr>, Box<Expr>),
    /// `switch`
    Switch(Box<Switch>),
    /// `or`
    Or(Box<Expr>, Box<Expr>),
    /// `and`
    And(Box<Expr>, Box<Expr>),
    /// Comparisons
    Compare(Comparison, Box<Expr>, Box<Expr>),
    /// Arithmetic
    Arithmetic(ArithmeticOp, Box<Expr>, Box<Expr>),
    /// `-a`
    Negate(Box<Expr>),
    /// `a to b`
    Range(Box<Expr>, Box<Expr>),
    /// `union`, `intersect`, `except`
    Combine(SetOp, Box<Expr>, Box<Expr>),
    /// `a ! b`
    Map(Box<Expr>, Box<Expr>),
    /// `a cast as type` and the like; the type of a cast is one atomic type, perhaps optional.
    Typed(TypeOp, Box<Expr>, SequenceType),
    /// A path.
    Path(Box<Path>),
    /// `primary[predicate]…`
    Filter(Box<Expr>, Vec<Expr>),
    /// A function call, also `a => f()` and `a || b`; the parser has checked the number of arguments.
    Call(Function, Vec<Expr>),
    /// An element constructor.
    Element(Box<ElementConstructor>),
    /// `attribute name {…}` or `attribute {…} {…}`
    ComputedAttribute(NodeName, Box<Expr>),
    /// `text {…}`
    ComputedText(Box<Expr>),
    /// `<!--…-->`
    Comment(Box<str>),
    /// `<?target data?>`
    ProcessingInstruction(Box<str>, Box<str>),
}

/// A parsed query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Module {
    /// The expression.
    pub body: Expr,
    /// How many variables it binds.
    pub slots: Slot,
    /// The URI in its calls of `doc()`, if it also reads the context document: they are the same document.
    pub second_document: Option<Box<str>>,
    /// Whether the check of its computed patterns was cut short.
    pub has_unchecked_pattern: bool,
    /// Whether it may have `switch` or `group by`; most queries have neither, and need not be searched for them.
    pub has_switch_or_grouping: bool,
}
