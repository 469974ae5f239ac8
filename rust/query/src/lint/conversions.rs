//! The places where a filter converts text of a document to a number, a date or another type.

use super::converter::Converter;
use crate::ir::cells::{
    ArithmeticOp, Axis, Binder, CompareOp, Expr, ExprId, NodeTest, PathStart, Query, Step, StepId, Type,
};
use crate::library::{self, AtomicType, Function, Returns};
use smallvec::SmallVec;

/// One move on the way from the document node to the context of a [`Conversion`].
#[derive(Clone, Copy, Debug)]
pub enum Hop {
    /// Back to the document node.
    Root,
    /// A step with so many of its predicates.
    Step(Step, usize),
    /// To the items of an expression.
    Select(ExprId),
    /// Stays only where a condition is true, or only where it is not.
    Guard(ExprId, bool),
    /// Binds a variable, by its slot, to the value of an expression or to each of its items.
    Bind(Binder, u32, ExprId),
}

/// What is known of context items without following the hops to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Origin {
    /// The document node.
    Root,
    /// Attributes that pass a test.
    Attributes(NodeTest),
    /// Other nodes that pass a test.
    Nodes(NodeTest),
    /// Any items.
    Unknown,
}

/// A conversion of text, and the conditions under which its outcome matters to the filter.
#[derive(Clone, Debug)]
pub struct Conversion {
    /// The way from the document node to its context.
    pub hops: Vec<Hop>,
    /// What is known of its context without following the hops.
    pub origin: Origin,
    /// What is converted; `None` for the context item.
    pub operand: Option<ExprId>,
    /// How the text is converted.
    pub converter: Converter,
}

/// What a comparison or a function makes of the items of an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Items {
    /// Nodes or strings.
    Text,
    /// Values of a type; all numbers count as `xs:double`.
    Typed(AtomicType),
    Unknown,
}

const NUMBERS: Items = Items::Typed(AtomicType::Double);

/// So many of the conditions beside an expression guard it, which keeps the work linear in the size of a query. With
/// fewer guards a value may be reported that makes no difference, but none is missed.
const MOST_GUARDS: usize = 16;

/// The conversions of a filter as it is written, always in the same order. Only the one of the number `followed` has hops.
pub fn find_conversions(query: Query<'_>, followed: Option<usize>) -> Vec<Conversion> {
    let mut walk =
        Walk { query, followed, hops: Vec::new(), origin: Origin::Root, variables: Vec::new(), found: Vec::new() };
    if walk.reads(query.root) {
        walk.visit(query.root);
    }
    walk.found
}

struct Walk<'q> {
    query: Query<'q>,
    followed: Option<usize>,
    /// The way to the context of the expression that is being visited.
    hops: Vec<Hop>,
    origin: Origin,
    /// By slot.
    variables: Vec<(Items, Origin)>,
    found: Vec<Conversion>,
}

impl Walk<'_> {
    /// Runs something that adds hops, and takes them back.
    fn scoped<T>(&mut self, run: impl FnOnce(&mut Self) -> T) -> T {
        let (length, origin) = (self.hops.len(), self.origin);
        let value = run(self);
        self.hops.truncate(length);
        self.origin = origin;
        value
    }

    fn visit(&mut self, expr: ExprId) {
        for (operand, converter) in self.conversions(expr) {
            self.scoped(|walk| walk.add(operand, converter));
        }
        match self.query.expr(expr) {
            Expr::And(..) => self.conjunction(&self.operands(expr, false)),
            Expr::Or(..) => {
                let operands = self.operands(expr, true);
                for &operand in &operands {
                    let others = operands.iter().filter(|other| **other != operand);
                    self.guarded(operand, others.take(MOST_GUARDS).map(|other| (*other, false)));
                }
            }
            Expr::If(condition, yes, no) => {
                self.visit(condition);
                self.guarded(yes, [(condition, true)]);
                self.guarded(no, [(condition, false)]);
            }
            Expr::Path(start, first) => self.scoped(|walk| walk.path(start, first, true)),
            Expr::Filter(primary, predicates) => {
                self.visit(primary);
                let conjuncts = self.conjuncts(self.query.list(predicates));
                self.scoped(|walk| {
                    walk.enter(primary);
                    walk.conjunction(&conjuncts);
                });
            }
            Expr::Each(items, each) | Expr::Map(items, each) => {
                self.visit(items);
                self.scoped(|walk| {
                    walk.enter(items);
                    walk.visit(each);
                });
            }
            Expr::Bind(binder, slot, value, body) => {
                self.visit(value);
                self.declare(slot, value);
                self.scoped(|walk| {
                    walk.hops.push(Hop::Bind(binder, slot, value));
                    walk.visit(body);
                });
            }
            Expr::Call(_, members) | Expr::Apply(_, members) | Expr::Sequence(members) => {
                self.query.list(members).for_each(|member| self.visit(member));
            }
            _ => {
                self.query.cells[expr as usize].map_references(|operand| {
                    self.visit(operand);
                    operand
                });
            }
        }
    }

    /// Visits an expression that matters only where some conditions are true, or are not.
    fn guarded(&mut self, expr: ExprId, guards: impl IntoIterator<Item = (ExprId, bool)>) {
        if self.reads(expr) {
            self.scoped(|walk| {
                guards.into_iter().for_each(|(guard, wanted)| walk.guard(guard, wanted));
                walk.visit(expr);
            });
        }
    }

    fn guard(&mut self, condition: ExprId, wanted: bool) {
        if !self.query.facts(condition).uses_position() {
            self.hops.push(Hop::Guard(condition, wanted));
        }
    }

    /// Visits conditions that must all hold. Each matters only where those of the others hold that choose what is read,
    /// as `@name = 'FAR'` does for `@value < 1`.
    fn conjunction(&mut self, conjuncts: &[ExprId]) {
        let choosing: Vec<usize> = (0..conjuncts.len()).filter(|at| self.chooses(conjuncts[*at])).collect();
        for (at, &conjunct) in conjuncts.iter().enumerate() {
            let mut guards = Vec::new();
            if self.reads(conjunct) {
                let is_choosing = choosing.binary_search(&at).is_ok();
                for &other in choosing.iter().filter(|other| **other != at).take(MOST_GUARDS) {
                    // Two unreadable values must not hide each other.
                    if other < at || !is_choosing || !self.reads(conjuncts[other]) {
                        guards.push((conjuncts[other], true));
                    }
                }
            }
            self.guarded(conjunct, guards);
        }
    }

    /// Whether a condition chooses what other conditions read: it converts nothing, or asks for one value.
    fn chooses(&mut self, condition: ExprId) -> bool {
        match self.query.expr(condition) {
            _ if self.query.facts(condition).is_positional() => false,
            Expr::Compare(CompareOp::Equal, ..) | Expr::General(CompareOp::Equal, ..) => true,
            _ => !self.reads(condition),
        }
    }

    /// The operands of a chain of `or`, or else of `and`, from left to right.
    fn operands(&self, expr: ExprId, is_or: bool) -> Vec<ExprId> {
        let (mut found, mut open) = (Vec::new(), vec![expr]);
        while let Some(next) = open.pop() {
            match (self.query.expr(next), is_or) {
                (Expr::Or(a, b), true) | (Expr::And(a, b), false) => open.extend([b, a]),
                _ => found.push(next),
            }
        }
        found
    }

    fn conjuncts(&self, predicates: impl IntoIterator<Item = ExprId>) -> Vec<ExprId> {
        predicates.into_iter().flat_map(|predicate| self.operands(predicate, false)).collect()
    }

    /// Moves the context along a path; with `visits`, the conversions inside of the path are added on the way.
    fn path(&mut self, start: PathStart, first: StepId, visits: bool) {
        match start {
            PathStart::Root => {
                self.hops.push(Hop::Root);
                self.origin = Origin::Root;
            }
            PathStart::Context => {}
            PathStart::Expr(primary) => {
                if visits {
                    self.visit(primary);
                }
                self.enter(primary);
            }
        }
        for step in self.query.steps(first) {
            self.origin = match (step.axis, step.test) {
                (Axis::SelfAxis, NodeTest::Node) => self.origin,
                (Axis::Attribute, test) => Origin::Attributes(test),
                (_, test) => Origin::Nodes(test),
            };
            // Predicates can be taken one by one only between those that count positions.
            let predicates: Vec<ExprId> = self.query.list(step.predicates).collect();
            let mut applied = 0;
            loop {
                let counting = (applied..predicates.len()).find(|at| self.query.facts(predicates[*at]).is_positional());
                let conjuncts =
                    self.conjuncts(predicates[applied..counting.map_or(predicates.len(), |at| at + 1)].to_vec());
                self.hops.push(Hop::Step(step, applied));
                if visits {
                    self.conjunction(&conjuncts);
                }
                let Some(at) = counting else {
                    for conjunct in conjuncts {
                        if self.chooses(conjunct) {
                            self.guard(conjunct, true);
                        }
                    }
                    break;
                };
                self.hops.pop();
                applied = at + 1;
            }
        }
    }

    /// Moves the context to the items of an expression.
    fn enter(&mut self, expr: ExprId) {
        let origin = match self.query.expr(expr) {
            Expr::Path(start, first) => return self.path(start, first, false),
            Expr::ContextItem => return,
            Expr::Variable(slot) => self.variable(slot).1,
            Expr::Filter(primary, _) => self.origin_of(primary),
            _ => Origin::Unknown,
        };
        self.hops.push(Hop::Select(expr));
        self.origin = origin;
    }

    fn origin_of(&mut self, expr: ExprId) -> Origin {
        self.scoped(|walk| {
            walk.enter(expr);
            walk.origin
        })
    }

    fn declare(&mut self, slot: u32, value: ExprId) {
        let known = (self.items(value), self.origin_of(value));
        self.variables.resize(self.variables.len().max(slot as usize + 1), (Items::Unknown, Origin::Unknown));
        self.variables[slot as usize] = known;
    }

    fn variable(&self, slot: u32) -> (Items, Origin) {
        self.variables.get(slot as usize).copied().unwrap_or((Items::Unknown, Origin::Unknown))
    }

    fn add(&mut self, mut operand: Option<ExprId>, converter: Converter) {
        match operand.map(|expr| (expr, self.query.expr(expr))) {
            Some((expr, Expr::Path(..) | Expr::Variable(_) | Expr::Filter(..) | Expr::ContextItem)) => {
                self.enter(expr);
                operand = None;
            }
            Some((expr, _)) if self.query.facts(expr).has_variables() => self.origin = Origin::Unknown,
            _ => {}
        }
        let hops = if self.followed == Some(self.found.len()) { self.hops.clone() } else { Vec::new() };
        self.found.push(Conversion { hops, origin: self.origin, operand, converter });
    }

    /// Whether an expression or any part of it converts text.
    fn reads(&mut self, expr: ExprId) -> bool {
        let mut open: SmallVec<u32, 16> = SmallVec::from([expr]);
        while let Some(id) = open.pop() {
            match self.query.as_expr(id) {
                Some(Expr::Bind(_, slot, value, _)) => {
                    let items = self.items(value);
                    self.variables.resize(self.variables.len().max(slot as usize + 1), (items, Origin::Unknown));
                    self.variables[slot as usize].0 = items;
                }
                Some(_) if !self.conversions(id).is_empty() => return true,
                _ => {}
            }
            self.query.cells[id as usize].map_references(|part| {
                open.push(part);
                part
            });
        }
        false
    }

    /// The operands that an expression itself converts; `None` stands for the context item.
    fn conversions(&self, expr: ExprId) -> SmallVec<(Option<ExprId>, Converter), 2> {
        const DOUBLE: Converter = Converter::Cast(AtomicType::Double);
        let kind = |operand| self.query.facts(operand).kind();
        let mut found = SmallVec::new();
        let mut convert = |operand: ExprId, converter: Converter| {
            let is_constant = self.query.cells[operand as usize].slot().is_some();
            if !is_constant && self.items(operand) == Items::Text && !self.query.facts(operand).uses_position() {
                found.push((Some(operand), converter));
            }
        };
        match self.query.expr(expr) {
            Expr::Compare(op, a, b) => {
                let is_order = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
                for (own, other) in [(a, b), (b, a)] {
                    if kind(other) == Type::Number || (is_order && kind(other) != Type::Boolean) {
                        convert(own, Converter::XPath1);
                    }
                }
            }
            Expr::Arithmetic(_, a, b) => [a, b].into_iter().for_each(|operand| convert(operand, Converter::XPath1)),
            Expr::Negate(a) => convert(a, Converter::XPath1),
            Expr::Call(
                Function::Number | Function::Sum | Function::Floor | Function::Ceiling | Function::Round,
                list,
            ) => match self.query.list(list).next() {
                Some(argument) => convert(argument, Converter::XPath1),
                None => return SmallVec::from([(None, Converter::XPath1)]),
            },
            Expr::General(_, a, b) => {
                for (own, other) in [(a, b), (b, a)] {
                    if let Items::Typed(wanted) = self.items(other) {
                        convert(own, Converter::Cast(wanted));
                    }
                }
            }
            Expr::Calculate(_, a, b) => [a, b].into_iter().for_each(|operand| convert(operand, DOUBLE)),
            Expr::Minus(a) => convert(a, DOUBLE),
            Expr::Range(a, b) => [a, b].into_iter().for_each(|end| convert(end, Converter::Cast(AtomicType::Integer))),
            Expr::Cast(AtomicType::String | AtomicType::Untyped, ..) => {}
            Expr::Cast(wanted, _, a) => convert(a, Converter::Cast(wanted)),
            Expr::Apply(function, list) => {
                if let Some((argument, converter)) = self.query.list(list).next().zip(Converter::of_function(function))
                {
                    convert(argument, converter);
                }
            }
            _ => {}
        }
        for operand in self.exact_operands(expr) {
            convert(self.inside_number(operand), Converter::AllDigits);
        }
        found
    }

    /// The operands of which every digit matters: a dividend in whole numbers, and what must equal a number.
    fn exact_operands(&self, expr: ExprId) -> SmallVec<ExprId, 2> {
        use CompareOp::{Equal, NotEqual};
        use library::ArithmeticOp::{IntegerDivide, Modulo};
        match self.query.expr(expr) {
            Expr::Arithmetic(ArithmeticOp::Modulo, a, _) | Expr::Calculate(Modulo | IntegerDivide, a, _) => {
                SmallVec::from([a])
            }
            Expr::Compare(Equal | NotEqual, a, b) | Expr::General(Equal | NotEqual, a, b) => {
                let sides = [(a, b), (b, a)].into_iter();
                sides.filter(|(_, other)| self.items(*other) == NUMBERS).map(|(own, _)| own).collect()
            }
            _ => SmallVec::new(),
        }
    }

    /// `a` for `number(a)` and `xs:double(a)`; otherwise the expression itself.
    fn inside_number(&self, expr: ExprId) -> ExprId {
        match self.query.expr(expr) {
            Expr::Call(Function::Number, list) | Expr::Apply(Function::Number, list) => {
                self.query.list(list).next().unwrap_or(expr)
            }
            Expr::Cast(AtomicType::Double, _, inner) => inner,
            _ => expr,
        }
    }

    fn items(&self, expr: ExprId) -> Items {
        use AtomicType::{Boolean, Date, DateTime, DayTimeDuration, Double, String, Time, Untyped};
        use Function as F;
        let common = |a: Items, b: Items| if a == b { a } else { Items::Unknown };
        match (self.query.facts(expr).kind(), self.query.expr(expr)) {
            (Type::NodeSet | Type::String, _) | (_, Expr::ContextItem | Expr::Cast(String | Untyped, ..)) => {
                Items::Text
            }
            (Type::Number, _) | (_, Expr::Literal(..) | Expr::Range(..) | Expr::Minus(_)) => NUMBERS,
            (Type::Boolean, _) => Items::Typed(Boolean),
            (_, Expr::Cast(to, ..)) => Items::Typed(if to.is_numeric() { Double } else { to }),
            (_, Expr::Variable(slot)) => self.variable(slot).0,
            (_, Expr::Each(_, inner) | Expr::Map(_, inner) | Expr::Filter(inner, _)) => self.items(inner),
            (_, Expr::If(_, yes, no)) => common(self.items(yes), self.items(no)),
            (_, Expr::Sequence(members)) => {
                self.query.list(members).map(|member| self.items(member)).reduce(common).unwrap_or(Items::Unknown)
            }
            (_, Expr::Calculate(_, a, b)) => match (self.items(a), self.items(b)) {
                (Items::Text | NUMBERS, Items::Text | NUMBERS) => NUMBERS,
                (Items::Typed(Date | DateTime | Time), Items::Typed(Date | DateTime | Time)) => {
                    Items::Typed(DayTimeDuration)
                }
                (moment @ Items::Typed(Date | DateTime | Time), _) => moment,
                _ => Items::Unknown,
            },
            (_, Expr::Apply(function, list)) => {
                let argument = || self.query.list(list).next().map_or(Items::Unknown, |first| self.items(first));
                match function {
                    _ if function.returns() == Returns::Numeric => NUMBERS,
                    F::Tokenize => Items::Text,
                    F::CurrentDate | F::AdjustDateToTimezone => Items::Typed(Date),
                    F::CurrentTime | F::AdjustTimeToTimezone => Items::Typed(Time),
                    F::CurrentDateTime | F::DateTime | F::AdjustDateTimeToTimezone => Items::Typed(DateTime),
                    F::ParseIetfDate | F::ParseDateTime => Items::Typed(DateTime),
                    F::Data | F::DistinctValues | F::Head | F::Tail | F::Reverse | F::Subsequence => argument(),
                    F::ZeroOrOne | F::OneOrMore | F::ExactlyOne => argument(),
                    F::Sum | F::Avg | F::Min | F::Max => match argument() {
                        Items::Text => NUMBERS,
                        other => other,
                    },
                    _ => Items::Unknown,
                }
            }
            _ => Items::Unknown,
        }
    }
}
