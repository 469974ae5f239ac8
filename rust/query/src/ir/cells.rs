//! Expressions as flat arrays of 16-byte cells.
//!
//! A parsed expression is a list of [`Cell`]s and the number of its root. Literals are not in the cells: a cell says
//! `constant number k`, so that expressions that differ only in constants have equal cells and share one *signature*.
//! Cells are plain data: an index stores them in a file and evaluates them in place from a memory map. Children always
//! come before their parents; nothing here recurses on drop.
//!
//! XPath 1.0, XPath 3.1 and XQuery share the cells. Those of 1.0 keep its conversions; where 3.1 means something else,
//! it has a cell of its own. An expression cell also holds its [`Facts`], which follow from those of its children.

mod builder;
mod facts;

pub use crate::library::Function;
pub use builder::QueryBuilder;
pub use facts::{Facts, Type};

pub use crate::library::CompareOp;
use crate::library::key::KeyKind;
use crate::library::{self, AtomicType, SequenceType, numbered};
use bytemuck::{Pod, Zeroable};
use smallvec::SmallVec;
use std::collections::BinaryHeap;
use std::hash::{Hash, Hasher};

/// Number of an expression cell.
pub type ExprId = u32;
/// Number of a step cell.
pub type StepId = u32;
/// Number of a list cell (arguments, predicates).
pub type ListId = u32;
/// The end of a chain of steps or of a list.
pub const NONE: u32 = u32::MAX;

/// One cell; read it through [`Query::expr`], [`Query::step`] and [`Query::list`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Pod, Zeroable)]
#[repr(C)]
pub struct Cell {
    tag: u8,
    detail: u8,
    extra: u16,
    x: u32,
    y: u32,
    z: u32,
}

impl Hash for Cell {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Two words instead of six numbers.
        state.write_u128(bytemuck::cast(*self));
    }
}

impl Cell {
    /// The cell with the number of its name test (if it has one) replaced.
    pub fn map_symbol(mut self, map: impl FnOnce(u32) -> u32) -> Cell {
        if self.tag == TAG_STEP && matches!(self.extra, TEST_NAME | TEST_TARGET) {
            self.x = map(self.x);
        }
        self
    }

    /// The cell with the slot of its constant (if it is one) replaced.
    pub fn map_slot(mut self, map: impl FnOnce(u32) -> u32) -> Cell {
        if matches!(self.tag, TAG_STRING | TAG_NUMBER | TAG_LITERAL) {
            self.x = map(self.x);
        }
        self
    }

    /// The cell with the numbers of the cells it refers to replaced; [`NONE`] stays.
    pub fn map_references(mut self, mut map: impl FnMut(u32) -> u32) -> Cell {
        let mut map = |id: &mut u32| {
            if *id != NONE {
                *id = map(*id);
            }
        };
        match self.tag {
            TAG_STRING | TAG_NUMBER | TAG_LITERAL | TAG_CONTEXT_ITEM | TAG_VARIABLE => {}
            TAG_HOST => map(&mut self.y),
            TAG_NEGATE | TAG_CALL | TAG_SEQUENCE | TAG_MINUS | TAG_CAST | TAG_CASTABLE | TAG_INSTANCE_OF
            | TAG_TREAT | TAG_APPLY | TAG_FAILS | TAG_KEY => map(&mut self.x),
            TAG_IF => {
                map(&mut self.x);
                map(&mut self.y);
                map(&mut self.z);
            }
            TAG_STEP => {
                map(&mut self.y);
                map(&mut self.z);
            }
            TAG_PATH => {
                map(&mut self.x);
                if self.detail == 2 {
                    map(&mut self.y);
                }
            }
            _ => {
                map(&mut self.x);
                map(&mut self.y);
            }
        }
        self
    }

    /// The slot of its constant, if it is one.
    #[inline]
    pub fn slot(self) -> Option<u32> {
        matches!(self.tag, TAG_STRING | TAG_NUMBER | TAG_LITERAL).then_some(self.x)
    }

    /// Whether it or a cell below it may be a constant.
    #[inline]
    pub(crate) fn may_have_constants(self) -> bool {
        matches!(self.tag, TAG_STEP | TAG_LIST) || Facts::of(self).has_constants()
    }

    /// Whether it is an expression without operands that reads nothing of the document.
    #[inline]
    pub(crate) fn is_leaf(self) -> bool {
        self.slot().is_some() || (self.x == NONE && matches!(self.tag, TAG_CALL | TAG_SEQUENCE | TAG_PATH))
    }

    #[inline]
    pub(crate) fn is_host(self) -> bool {
        self.tag == TAG_HOST
    }

    /// Everything that it says apart from its references and its slot, as one word with the highest bit set.
    #[inline]
    pub(crate) fn operator(self) -> u64 {
        let mut present = 0;
        let bare = self.map_slot(|_| 0).map_references(|_| {
            present += 1;
            0
        });
        let (test, next) = if self.tag == TAG_STEP { (self.extra, self.z == NONE) } else { (0, false) };
        let own = [bare.x, bare.y, bare.z].into_iter().filter(|field| *field != NONE).fold(0, |all, field| all | field);
        1 << 63
            | present << 56
            | u64::from(next) << 55
            | u64::from(test) << 48
            | u64::from(self.detail) << 40
            | u64::from(self.tag) << 32
            | u64::from(own)
    }
}

numbered! {
    /// Numeric operators (§3.5).
    ArithmeticOp {
        /// `+`
        Add,
        /// `-`
        Subtract,
        /// `*`
        Multiply,
        /// `div`
        Divide,
        /// `mod`
        Modulo,
    }
}

numbered! {
    /// Axes (§2.2).
    Axis {
        /// `ancestor`
        Ancestor,
        /// `ancestor-or-self`
        AncestorOrSelf,
        /// `attribute`, `@`
        Attribute,
        /// `child`
        Child,
        /// `descendant`
        Descendant,
        /// `descendant-or-self`
        DescendantOrSelf,
        /// `following`
        Following,
        /// `following-sibling`
        FollowingSibling,
        /// `namespace`
        Namespace,
        /// `parent`, `..`
        Parent,
        /// `preceding`
        Preceding,
        /// `preceding-sibling`
        PrecedingSibling,
        /// `self`, `.`
        SelfAxis,
    }
}

numbered! {
    /// The type of a numeric literal of XPath 3.1.
    NumberType {
        /// `xs:integer`
        Integer,
        /// `xs:decimal`
        Decimal,
        /// `xs:double`
        Double,
    }
}

numbered! {
    /// What binds a variable.
    Binder {
        /// `for $v in value return body`
        For,
        /// `let $v := value return body`; that the value fails matters only where the variable is used.
        Let,
        /// `some $v in value satisfies body`
        Some,
        /// `every $v in value satisfies body`
        Every,
    }
}

/// Where a path starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PathStart {
    /// `/…`: the document node.
    Root,
    /// The context node. Where the context item may be something else, paths start from [`Expr::ContextItem`].
    Context,
    /// The nodes of an expression of any type: `(…)[…]/…`.
    Expr(ExprId),
}

/// A node test (§2.3); the number is a [`Symbol`](super::symbols::Symbol).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NodeTest {
    /// `node()`
    Node,
    /// `*`: any node of the axis's principal type.
    Any,
    /// A name test on nodes of the axis's principal type.
    Name(u32),
    /// `text()`
    Text,
    /// `comment()`
    Comment,
    /// `processing-instruction()`
    ProcessingInstruction,
    /// `processing-instruction('target')`; the symbol is the target as an expanded name in no namespace.
    ProcessingInstructionNamed(u32),
}

/// A location step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Step {
    /// Axis.
    pub axis: Axis,
    /// Node test.
    pub test: NodeTest,
    /// Predicates, in order.
    pub predicates: ListId,
    /// The step after this one, or [`NONE`].
    pub next: StepId,
}

impl Step {
    /// Its axis and node test, as one word with the two highest bits set.
    #[inline]
    pub(crate) fn node_test(self) -> u64 {
        let (test, symbol) = self.test.encoded();
        3 << 62 | u64::from(test) << 40 | (self.axis as u64) << 32 | u64::from(symbol)
    }
}

/// An expression that is left to the [`Host`](crate::eval::Host).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HostCall {
    /// Its number there.
    pub number: u32,
    /// Whether it reads no focus and no variable from outside, so that its value may be remembered.
    pub is_closed: bool,
    /// Expressions such as `$rate` and `$line/..` whose values decide its value; [`NONE`] if they are not known. They are
    /// never evaluated.
    pub inputs: ListId,
}

/// An expression cell, decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Expr {
    /// `a or b`, of effective boolean values: a true operand decides, whether the other one fails or not.
    Or(ExprId, ExprId),
    /// `a and b`, likewise with a false operand.
    And(ExprId, ExprId),
    /// `a = b` and the like, of XPath 1.0
    Compare(CompareOp, ExprId, ExprId),
    /// `a + b` and the like, of XPath 1.0
    Arithmetic(ArithmeticOp, ExprId, ExprId),
    /// `-a`, of XPath 1.0
    Negate(ExprId),
    /// `a | b`; operands of any type, which fail unless they are nodes.
    Union(ExprId, ExprId),
    /// A string literal: the slot of its value among the constants.
    StringConstant(u32),
    /// A number literal of XPath 1.0: the slot of its value among the constants.
    NumberConstant(u32),
    /// A function call with the conversions of XPath 1.0, and its argument list. `not`, `boolean`, `true` and `false`
    /// are such calls in every language.
    Call(Function, ListId),
    /// A location path; no first step means `/` alone (start [`PathStart::Root`]).
    Path(PathStart, StepId),
    /// `primary[predicate]…`, of any type.
    Filter(ExprId, ListId),
    /// A numeric literal of XPath 3.1: the slot of its text, a string constant such as `-5`, `5.10` or `1e3`.
    Literal(NumberType, u32),
    /// `(a, b, c)`; [`NONE`] is `()`.
    Sequence(ListId),
    /// `.` where it may be no node of the document.
    ContextItem,
    /// A variable. One that is bound inside of another's scope has the greater slot.
    Variable(u32),
    /// A binder, the slot of its variable, the value and the body.
    Bind(Binder, u32, ExprId, ExprId),
    /// `if (a) then b else c`
    If(ExprId, ExprId, ExprId),
    /// `a = b` and the like, of XPath 3.1
    General(CompareOp, ExprId, ExprId),
    /// `a eq b` and the like
    Value(CompareOp, ExprId, ExprId),
    /// `a is b` (equal), `a << b` (less), `a >> b` (greater)
    Order(CompareOp, ExprId, ExprId),
    /// `a + b` and the like, of XPath 3.1
    Calculate(library::ArithmeticOp, ExprId, ExprId),
    /// `-a`, of XPath 3.1
    Minus(ExprId),
    /// `a to b`
    Range(ExprId, ExprId),
    /// `a intersect b`
    Intersect(ExprId, ExprId),
    /// `a except b`
    Except(ExprId, ExprId),
    /// `a/b`, where `b` is no axis step. `a` may have constructed nodes; `b` reads the item as [`Expr::ContextItem`] then.
    Each(ExprId, ExprId),
    /// `a ! b`
    Map(ExprId, ExprId),
    /// `a cast as T`, or with true `T?`, which is also `T(a)`.
    Cast(AtomicType, bool, ExprId),
    /// `a castable as T`, or with true `T?`
    Castable(AtomicType, bool, ExprId),
    /// `a instance of T`
    InstanceOf(SequenceType, ExprId),
    /// `a treat as T`
    Treat(SequenceType, ExprId),
    /// A function call by the rules of XPath 3.1. Only `position`, `last` and `lang` read the focus: for the others, an
    /// argument that defaults to the context item is written out.
    Apply(Function, ListId),
    /// Whether evaluating an expression strictly raises a dynamic error; for the filters of transformations.
    Fails(ExprId),
    /// What the [`Host`](crate::eval::Host) evaluates: constructors and tuple streams.
    Host(HostCall),
    /// Of normal forms: a hint for the index that is true wherever the expression is, and the expression.
    Hinted(ExprId, ExprId),
    /// Of normal forms: the [order key](library::key) of at most one item in a general (true) or value comparison.
    Key(KeyKind, bool, ExprId),
}

/// A constant of an expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Constant {
    /// A string literal.
    String(Box<str>),
    /// A number literal.
    Number(f64),
}

/// A borrowed constant, as evaluation takes them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ConstantRef<'a> {
    /// A string literal.
    String(&'a str),
    /// A number literal.
    Number(f64),
}

impl Constant {
    /// The memory of the constant, including its text.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Constant::String(text) => size_of::<Constant>() + text.len(),
            Constant::Number(_) => size_of::<Constant>(),
        }
    }

    /// Borrows.
    #[inline]
    pub fn as_ref(&self) -> ConstantRef<'_> {
        match self {
            Constant::String(value) => ConstantRef::String(value),
            Constant::Number(value) => ConstantRef::Number(*value),
        }
    }
}

/// An expression without its constants: borrowed cells, and the one that is its root.
///
/// A cell names a constant by its slot, and a name test by its [symbol](super::symbols). So whoever evaluates or prints a
/// query also needs its constants and its table of symbols, and `/a[b = 1]` and `/a[b = 2]` are one query.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// The cells.
    pub cells: &'a [Cell],
    /// The whole expression.
    pub root: ExprId,
}

const TAG_OR: u8 = 0;
const TAG_AND: u8 = 1;
const TAG_COMPARE: u8 = 2;
const TAG_ARITHMETIC: u8 = 3;
const TAG_NEGATE: u8 = 4;
const TAG_UNION: u8 = 5;
const TAG_STRING: u8 = 6;
const TAG_NUMBER: u8 = 7;
const TAG_CALL: u8 = 8;
const TAG_PATH: u8 = 9;
const TAG_FILTER: u8 = 10;
const TAG_STEP: u8 = 11;
const TAG_LIST: u8 = 12;
const TAG_LITERAL: u8 = 13;
const TAG_SEQUENCE: u8 = 14;
const TAG_CONTEXT_ITEM: u8 = 15;
const TAG_VARIABLE: u8 = 16;
const TAG_BIND: u8 = 17;
const TAG_IF: u8 = 18;
const TAG_GENERAL: u8 = 19;
const TAG_VALUE: u8 = 20;
const TAG_ORDER: u8 = 21;
const TAG_CALCULATE: u8 = 22;
const TAG_MINUS: u8 = 23;
const TAG_RANGE: u8 = 24;
const TAG_INTERSECT: u8 = 25;
const TAG_EXCEPT: u8 = 26;
const TAG_EACH: u8 = 27;
const TAG_MAP: u8 = 28;
const TAG_CAST: u8 = 29;
const TAG_CASTABLE: u8 = 30;
const TAG_INSTANCE_OF: u8 = 31;
const TAG_TREAT: u8 = 32;
const TAG_APPLY: u8 = 33;
const TAG_FAILS: u8 = 34;
const TAG_HOST: u8 = 35;
const TAG_HINTED: u8 = 36;
const TAG_KEY: u8 = 37;

const TEST_NODE: u16 = 0;
const TEST_ANY: u16 = 1;
const TEST_NAME: u16 = 2;
const TEST_TEXT: u16 = 3;
const TEST_COMMENT: u16 = 4;
const TEST_INSTRUCTION: u16 = 5;
const TEST_TARGET: u16 = 6;

impl<'a> Query<'a> {
    /// The symbols of all its name tests.
    pub fn names(&self) -> impl Iterator<Item = u32> {
        (0..self.cells.len() as u32).filter_map(|id| match self.as_step(id)?.test {
            NodeTest::Name(symbol) => Some(symbol),
            _ => None,
        })
    }

    /// An expression cell.
    ///
    /// # Panics
    /// If the cell is not an expression (a damaged index).
    #[inline]
    pub fn expr(&self, id: ExprId) -> Expr {
        self.inlined_expr(id)
    }

    /// [`Self::expr`] for the evaluator's main dispatches, where the compiler merges this `match` with the caller's.
    #[inline(always)]
    pub(crate) fn inlined_expr(&self, id: ExprId) -> Expr {
        let cell = &self.cells[id as usize];
        match cell.tag {
            TAG_OR => Expr::Or(cell.x, cell.y),
            TAG_AND => Expr::And(cell.x, cell.y),
            TAG_COMPARE => Expr::Compare(CompareOp::from_u8(cell.detail), cell.x, cell.y),
            TAG_ARITHMETIC => Expr::Arithmetic(ArithmeticOp::from_u8(cell.detail), cell.x, cell.y),
            TAG_NEGATE => Expr::Negate(cell.x),
            TAG_UNION => Expr::Union(cell.x, cell.y),
            TAG_STRING => Expr::StringConstant(cell.x),
            TAG_NUMBER => Expr::NumberConstant(cell.x),
            TAG_CALL => Expr::Call(Function::from_u8(cell.detail), cell.x),
            TAG_PATH => Expr::Path(
                match cell.detail {
                    0 => PathStart::Root,
                    1 => PathStart::Context,
                    _ => PathStart::Expr(cell.y),
                },
                cell.x,
            ),
            TAG_FILTER => Expr::Filter(cell.x, cell.y),
            TAG_LITERAL => Expr::Literal(NumberType::from_u8(cell.detail), cell.x),
            TAG_SEQUENCE => Expr::Sequence(cell.x),
            TAG_CONTEXT_ITEM => Expr::ContextItem,
            TAG_VARIABLE => Expr::Variable(cell.x),
            TAG_BIND => Expr::Bind(Binder::from_u8(cell.detail), cell.z, cell.x, cell.y),
            TAG_IF => Expr::If(cell.x, cell.y, cell.z),
            TAG_GENERAL => Expr::General(CompareOp::from_u8(cell.detail), cell.x, cell.y),
            TAG_VALUE => Expr::Value(CompareOp::from_u8(cell.detail), cell.x, cell.y),
            TAG_ORDER => Expr::Order(CompareOp::from_u8(cell.detail), cell.x, cell.y),
            TAG_CALCULATE => Expr::Calculate(library::ArithmeticOp::from_u8(cell.detail), cell.x, cell.y),
            TAG_MINUS => Expr::Minus(cell.x),
            TAG_RANGE => Expr::Range(cell.x, cell.y),
            TAG_INTERSECT => Expr::Intersect(cell.x, cell.y),
            TAG_EXCEPT => Expr::Except(cell.x, cell.y),
            TAG_EACH => Expr::Each(cell.x, cell.y),
            TAG_MAP => Expr::Map(cell.x, cell.y),
            TAG_CAST => Expr::Cast(AtomicType::from_u8(cell.detail), cell.y == 1, cell.x),
            TAG_CASTABLE => Expr::Castable(AtomicType::from_u8(cell.detail), cell.y == 1, cell.x),
            TAG_INSTANCE_OF => Expr::InstanceOf(SequenceType::from_u8(cell.detail), cell.x),
            TAG_TREAT => Expr::Treat(SequenceType::from_u8(cell.detail), cell.x),
            TAG_APPLY => Expr::Apply(Function::from_u8(cell.detail), cell.x),
            TAG_FAILS => Expr::Fails(cell.x),
            TAG_HOST => Expr::Host(HostCall { number: cell.x, is_closed: cell.detail == 1, inputs: cell.y }),
            TAG_HINTED => Expr::Hinted(cell.x, cell.y),
            TAG_KEY => Expr::Key(KeyKind::from_u8(cell.detail), cell.y == 1, cell.x),
            tag => panic!("cell {id} has tag {tag}, not an expression"),
        }
    }

    /// The slot of an expression that is a variable. This is faster than decoding the cell with [`Self::expr`].
    #[inline]
    pub(crate) fn variable(&self, id: ExprId) -> Option<u32> {
        let cell = &self.cells[id as usize];
        (cell.tag == TAG_VARIABLE).then_some(cell.x)
    }

    /// What is known of an expression without evaluating it.
    #[inline]
    pub fn facts(&self, id: ExprId) -> Facts {
        Facts::of(self.cells[id as usize])
    }

    /// Whether it is a filter that was written in `xpath3`, see [`QueryBuilder::mark_xpath3`].
    #[inline]
    pub fn is_xpath3(&self) -> bool {
        self.facts(self.root).is_xpath3()
    }

    /// A step cell.
    ///
    /// # Panics
    /// If the cell is not a step (a damaged index).
    #[inline]
    pub fn step(&self, id: StepId) -> Step {
        let cell = &self.cells[id as usize];
        assert_eq!(cell.tag, TAG_STEP, "cell {id} is not a step");
        let test = match cell.extra {
            TEST_NODE => NodeTest::Node,
            TEST_ANY => NodeTest::Any,
            TEST_NAME => NodeTest::Name(cell.x),
            TEST_TEXT => NodeTest::Text,
            TEST_COMMENT => NodeTest::Comment,
            TEST_INSTRUCTION => NodeTest::ProcessingInstruction,
            _ => NodeTest::ProcessingInstructionNamed(cell.x),
        };
        Step { axis: Axis::from_u8(cell.detail), test, predicates: cell.y, next: cell.z }
    }

    /// The steps from `first` on.
    pub fn steps(&self, first: StepId) -> impl Iterator<Item = Step> + use<'a> {
        let query = *self;
        let mut at = first;
        std::iter::from_fn(move || {
            (at != NONE).then(|| {
                let step = query.step(at);
                at = step.next;
                step
            })
        })
    }

    /// Copies the cells that the expression consists of, in their order, into `into`, which is emptied before, and
    /// numbers them from 0 there; returns the root.
    pub fn extract(&self, into: &mut Vec<Cell>) -> ExprId {
        // Greatest first, so that a cell which several others share is followed once.
        let mut open = BinaryHeap::from([self.root]);
        let mut ids = SmallVec::<u32, 64>::new();
        while let Some(id) = open.pop() {
            if ids.last() != Some(&id) {
                ids.push(id);
                self.cells[id as usize].map_references(|reference| {
                    open.push(reference);
                    reference
                });
            }
        }
        ids.reverse();
        into.clear();
        into.extend(ids.iter().map(|id| {
            self.cells[*id as usize].map_references(|reference| ids.partition_point(|known| *known < reference) as u32)
        }));
        // Children come before their parents.
        into.len() as ExprId - 1
    }

    /// A cell as an expression, if it is one.
    #[inline]
    pub fn as_expr(&self, id: u32) -> Option<Expr> {
        (!matches!(self.cells[id as usize].tag, TAG_STEP | TAG_LIST)).then(|| self.expr(id))
    }

    /// A cell as a step, if it is one.
    #[inline]
    pub fn as_step(&self, id: u32) -> Option<Step> {
        (self.cells[id as usize].tag == TAG_STEP).then(|| self.step(id))
    }

    /// Whether a cell is a filter expression or a path that starts from an expression.
    pub fn is_filter(&self, id: u32) -> bool {
        let cell = &self.cells[id as usize];
        cell.tag == TAG_FILTER || (cell.tag == TAG_PATH && cell.detail == 2)
    }

    /// The function a cell calls, if it is a call by the rules of any language.
    #[inline]
    pub fn call(&self, id: ExprId) -> Option<Function> {
        let cell = &self.cells[id as usize];
        matches!(cell.tag, TAG_CALL | TAG_APPLY).then(|| Function::from_u8(cell.detail))
    }

    /// The members of a list.
    pub fn list(&self, first: ListId) -> impl Iterator<Item = ExprId> + use<'a> {
        let cells = self.cells;
        let mut at = first;
        std::iter::from_fn(move || {
            (at != NONE).then(|| {
                let cell = &cells[at as usize];
                at = cell.y;
                cell.x
            })
        })
    }
}
