//! Encodes expressions as cells.

use super::facts::XPATH3;
use super::*;

/// Builds the cells of one expression. Children are added before their parents.
#[derive(Clone, Debug, Default)]
pub struct QueryBuilder {
    /// The cells so far.
    pub cells: Vec<Cell>,
    /// The constants so far; a slot is an index here.
    pub constants: Vec<Constant>,
}

impl NodeTest {
    /// The kind of test and its symbol, as a cell stores them.
    #[inline]
    pub(super) fn encoded(self) -> (u16, u32) {
        match self {
            NodeTest::Node => (TEST_NODE, 0),
            NodeTest::Any => (TEST_ANY, 0),
            NodeTest::Name(symbol) => (TEST_NAME, symbol),
            NodeTest::Text => (TEST_TEXT, 0),
            NodeTest::Comment => (TEST_COMMENT, 0),
            NodeTest::ProcessingInstruction => (TEST_INSTRUCTION, 0),
            NodeTest::ProcessingInstructionNamed(symbol) => (TEST_TARGET, symbol),
        }
    }
}

impl QueryBuilder {
    fn push(&mut self, cell: Cell) -> u32 {
        self.cells.push(cell);
        (self.cells.len() - 1) as u32
    }

    /// Forgets everything, keeping the memory.
    pub fn clear(&mut self) {
        self.cells.clear();
        self.constants.clear();
    }

    /// Adds an expression.
    pub fn expr(&mut self, expr: Expr) -> ExprId {
        let (tag, detail, x, y, z) = match expr {
            Expr::Or(a, b) => (TAG_OR, 0, a, b, 0),
            Expr::And(a, b) => (TAG_AND, 0, a, b, 0),
            Expr::Compare(op, a, b) => (TAG_COMPARE, op as u8, a, b, 0),
            Expr::Arithmetic(op, a, b) => (TAG_ARITHMETIC, op as u8, a, b, 0),
            Expr::Negate(a) => (TAG_NEGATE, 0, a, 0, 0),
            Expr::Union(a, b) => (TAG_UNION, 0, a, b, 0),
            Expr::StringConstant(slot) => (TAG_STRING, 0, slot, 0, 0),
            Expr::NumberConstant(slot) => (TAG_NUMBER, 0, slot, 0, 0),
            Expr::Call(function, arguments) => (TAG_CALL, function as u8, arguments, 0, 0),
            Expr::Path(PathStart::Root, first) => (TAG_PATH, 0, first, 0, 0),
            Expr::Path(PathStart::Context, first) => (TAG_PATH, 1, first, 0, 0),
            Expr::Path(PathStart::Expr(primary), first) => (TAG_PATH, 2, first, primary, 0),
            Expr::Filter(primary, predicates) => (TAG_FILTER, 0, primary, predicates, 0),
            Expr::Literal(kind, slot) => (TAG_LITERAL, kind as u8, slot, 0, 0),
            Expr::Sequence(members) => (TAG_SEQUENCE, 0, members, 0, 0),
            Expr::ContextItem => (TAG_CONTEXT_ITEM, 0, 0, 0, 0),
            Expr::Variable(slot) => (TAG_VARIABLE, 0, slot, 0, 0),
            Expr::Bind(binder, slot, value, body) => (TAG_BIND, binder as u8, value, body, slot),
            Expr::If(a, b, c) => (TAG_IF, 0, a, b, c),
            Expr::General(op, a, b) => (TAG_GENERAL, op as u8, a, b, 0),
            Expr::Value(op, a, b) => (TAG_VALUE, op as u8, a, b, 0),
            Expr::Order(op, a, b) => (TAG_ORDER, op as u8, a, b, 0),
            Expr::Calculate(op, a, b) => (TAG_CALCULATE, op as u8, a, b, 0),
            Expr::Minus(a) => (TAG_MINUS, 0, a, 0, 0),
            Expr::Range(a, b) => (TAG_RANGE, 0, a, b, 0),
            Expr::Intersect(a, b) => (TAG_INTERSECT, 0, a, b, 0),
            Expr::Except(a, b) => (TAG_EXCEPT, 0, a, b, 0),
            Expr::Each(a, b) => (TAG_EACH, 0, a, b, 0),
            Expr::Map(a, b) => (TAG_MAP, 0, a, b, 0),
            Expr::Cast(to, is_optional, a) => (TAG_CAST, to as u8, a, u32::from(is_optional), 0),
            Expr::Castable(to, is_optional, a) => (TAG_CASTABLE, to as u8, a, u32::from(is_optional), 0),
            Expr::InstanceOf(kind, a) => (TAG_INSTANCE_OF, kind.to_u8(), a, 0, 0),
            Expr::Treat(kind, a) => (TAG_TREAT, kind.to_u8(), a, 0, 0),
            Expr::Apply(function, arguments) => (TAG_APPLY, function as u8, arguments, 0, 0),
            Expr::Fails(a) => (TAG_FAILS, 0, a, 0, 0),
            Expr::Host(call) => (TAG_HOST, u8::from(call.is_closed), call.number, call.inputs, 0),
            Expr::Hinted(hint, a) => (TAG_HINTED, 0, hint, a, 0),
            Expr::Key(kind, is_general, a) => (TAG_KEY, kind as u8, a, u32::from(is_general), 0),
        };
        let Facts(extra) = Facts::derive(self.query(NONE), expr);
        self.push(Cell { tag, detail, extra, x, y, z })
    }

    /// Makes an expression the root of a filter in `xpath3`, which is printed in that language; gives the new root.
    pub fn mark_xpath3(&mut self, root: ExprId) -> ExprId {
        if root as usize + 1 < self.cells.len() {
            self.cells.push(self.cells[root as usize]);
        }
        let root = self.cells.len() - 1;
        self.cells[root].extra |= XPATH3;
        root as ExprId
    }

    /// Adds a string constant.
    pub fn string(&mut self, value: &str) -> ExprId {
        self.constants.push(Constant::String(value.into()));
        self.expr(Expr::StringConstant((self.constants.len() - 1) as u32))
    }

    /// Adds a number constant of XPath 1.0.
    pub fn number(&mut self, value: f64) -> ExprId {
        self.constants.push(Constant::Number(value));
        self.expr(Expr::NumberConstant((self.constants.len() - 1) as u32))
    }

    /// Adds a numeric literal of XPath 3.1. Its text, with or without a minus sign, parses as a literal of that type.
    pub fn literal(&mut self, kind: NumberType, text: &str) -> ExprId {
        self.constants.push(Constant::String(text.into()));
        self.expr(Expr::Literal(kind, (self.constants.len() - 1) as u32))
    }

    /// Adds a call with the conversions of XPath 1.0.
    pub fn call(&mut self, function: Function, arguments: &[ExprId]) -> ExprId {
        let arguments = self.list(arguments);
        self.expr(Expr::Call(function, arguments))
    }

    /// Adds a step; chains are built from their last step backwards.
    pub fn step(&mut self, step: Step) -> StepId {
        let (extra, x) = step.test.encoded();
        self.push(Cell { tag: TAG_STEP, detail: step.axis as u8, extra, x, y: step.predicates, z: step.next })
    }

    /// Adds `.` as a path: the context node.
    pub fn context_node(&mut self) -> ExprId {
        let step = self.step(Step { axis: Axis::SelfAxis, test: NodeTest::Node, predicates: NONE, next: NONE });
        self.expr(Expr::Path(PathStart::Context, step))
    }

    /// Adds a list of expressions.
    pub fn list(&mut self, members: &[ExprId]) -> ListId {
        let cell = |x, y| Cell { tag: TAG_LIST, detail: 0, extra: 0, x, y, z: 0 };
        members.iter().rev().fold(NONE, |next, member| self.push(cell(*member, next)))
    }

    /// Joins one or more operands by an associative operator, as a balanced tree.
    pub fn chain(&mut self, operands: &[ExprId], operator: fn(ExprId, ExprId) -> Expr) -> ExprId {
        if let [only] = operands {
            return *only;
        }
        let (left, right) = operands.split_at(operands.len().div_ceil(2));
        let (a, b) = (self.chain(left, operator), self.chain(right, operator));
        self.expr(operator(a, b))
    }

    /// The finished expression.
    pub fn query(&self, root: ExprId) -> Query<'_> {
        Query { cells: &self.cells, root }
    }
}
