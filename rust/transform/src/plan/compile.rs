//! From a query to its plan.

use super::failing::rest;
use super::rewrite::{Meanings, Rewriter, size};
use super::{
    Condition, ConditionId, ConditionKind, Constant, ContentPart, ElementPiece, Loop, Operators, Piece, StartTag,
    StreamId, TextPart,
};
use crate::evaluate::{conditions_of, is_condition, is_selecting};
use crate::program::Program;
use sardonyx_query::syntax::xquery::ast::{
    Axis, Clause, CompareOp, Comparison, ElementConstructor, Expr, Flwor, Function, Literal, Module, NodeName,
    OrderKey, Part, Path, Slot, Step,
};
use std::sync::Arc;

/// Largest `let` that is put where its variable is used.
const MAX_INLINED: usize = 32;

/// Most steps of a path that is interned as it is.
const MAX_PLAIN: usize = 100;

/// A compiled query.
#[derive(Clone, Debug)]
pub struct Compiled {
    /// The template.
    pub piece: Piece,
    /// Whether it has a result only if something that it asks for gives something. All others have a result unless
    /// they give nothing at all.
    pub is_selecting: bool,
    /// What is left of it where the document has nothing that it asks for.
    pub rest: Rest,
}

/// What is left of a query where the document has nothing that it asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// Nothing that fails.
    Safe,
    /// What this condition says fails.
    Fails(ConditionId),
    /// Something that only the query can tell.
    Unknown,
}

/// Compiles a query.
pub fn compile(module: &Module, operators: &mut Operators) -> Compiled {
    let mut compiler = Compiler { operators, meanings: Meanings::default(), chain: Vec::new() };
    let piece =
        compiler.piece(&module.body).unwrap_or_else(|| Piece::Residue(compiler.program(&module.body, module.slots)));
    let is_selecting = is_selecting(&module.body);
    let rest = match rest(&module.body).filter(|_| is_selecting) {
        Some(rest) => compiler.failure(&rest),
        None => Rest::Safe,
    };
    Compiled { piece, is_selecting, rest }
}

/// What a query is compiled with.
pub(super) struct Compiler<'o> {
    pub(super) operators: &'o mut Operators,
    meanings: Meanings,
    /// The streams of the variables in scope, outermost first: a variable's level is its place here.
    chain: Vec<StreamId>,
}

impl Compiler<'_> {
    /// That an expression, apart from what it asks for, fails on the document.
    fn failure(&mut self, expr: &Expr) -> Rest {
        let Some(residue) = self.residue(expr) else { return Rest::Unknown };
        let base = self.operators.intern_stream(None, &[]);
        let condition = Condition { base, kind: ConditionKind::Fails(residue) };
        Rest::Fails(self.operators.intern_condition(condition))
    }

    fn levels(&self) -> Slot {
        self.chain.len() as Slot
    }

    fn canonical(&self, expr: &Expr) -> Option<(Expr, Slot)> {
        Rewriter::new(&self.meanings, self.levels(), Expr::Root).rewrite(expr)
    }

    fn program(&mut self, canonical: &Expr, slots: Slot) -> Arc<Program> {
        Arc::new(Program::compiled(canonical, slots, !self.chain.is_empty(), &mut self.operators.symbols))
    }

    fn residue(&mut self, expr: &Expr) -> Option<Arc<Program>> {
        self.canonical(expr).map(|(expr, slots)| self.program(&expr, slots))
    }

    /// The level that a path starts from, none for the document, and its steps, if its canonical form says no more.
    fn plain<'e>(&self, expr: &'e Expr) -> Option<(Option<Slot>, &'e [Step])> {
        let (start, steps) = match expr {
            Expr::Path(path) => (&path.start, &path.steps[..]),
            Expr::Variable(_) => (expr, &[][..]),
            _ => return None,
        };
        let level = match start {
            Expr::Root | Expr::Context => None,
            Expr::Variable(slot) => match self.meanings.get(slot)? {
                Expr::Variable(level) => Some(*level),
                _ => return None,
            },
            _ => return None,
        };
        let is_plain = |step: &Step| matches!(step, Step::Axis { predicates, .. } if predicates.is_empty());
        (steps.len() <= MAX_PLAIN && steps.iter().all(is_plain) && !(level.is_some() && looks_beside(steps)))
            .then_some((level, steps))
    }

    /// The stream of steps from a level.
    fn intern(&mut self, level: Option<Slot>, steps: &[Step]) -> Option<StreamId> {
        let parent = match level {
            Some(level) => Some(*self.chain.get(level as usize)?),
            None => None,
        };
        Some(self.operators.intern_stream(parent, steps))
    }

    /// The template of an expression.
    fn piece(&mut self, expr: &Expr) -> Option<Piece> {
        match expr {
            Expr::Element(element) if element.name.expr().is_none() => self.element(element),
            Expr::Sequence(members) => {
                members.iter().map(|member| self.piece(member)).collect::<Option<_>>().map(Piece::Sequence)
            }
            Expr::Flwor(flwor) => {
                let depth = self.chain.len();
                let made = self.try_loop(flwor);
                self.chain.truncate(depth);
                match made {
                    Some(made) => Some(Piece::Loop(Box::new(made))),
                    None => self.residue(expr).map(Piece::Residue),
                }
            }
            Expr::Path(_) | Expr::Variable(_) => {
                if let Some((level, steps)) = self.plain(expr) {
                    return self.intern(level, steps).map(Piece::Nodes);
                }
                let (canonical, slots) = self.canonical(expr)?;
                Some(match self.stream(&canonical) {
                    Some(stream) => Piece::Nodes(stream),
                    None => Piece::Residue(self.program(&canonical, slots)),
                })
            }
            _ => self.residue(expr).map(Piece::Residue),
        }
    }

    fn element(&mut self, element: &ElementConstructor) -> Option<Piece> {
        let NodeName::Constant(name) = &element.name else { return None };
        let mut attributes = Vec::with_capacity(element.attributes.len());
        for (name, parts) in &element.attributes {
            let mut made = Vec::with_capacity(parts.len());
            for part in parts {
                made.push(match part {
                    Part::Text(text) => TextPart::Text(text.clone()),
                    Part::Expr(expr) => {
                        let (canonical, slots) = self.canonical(expr)?;
                        match self.stream(&canonical) {
                            Some(stream) => TextPart::Nodes(stream),
                            None => TextPart::Residue(self.program(&canonical, slots)),
                        }
                    }
                });
            }
            attributes.push((name.clone(), made));
        }
        let mut content = Vec::with_capacity(element.content.len());
        for part in &element.content {
            content.push(match part {
                Part::Text(text) => ContentPart::Text(text.clone()),
                Part::Expr(expr) => ContentPart::Piece(self.piece(expr)?),
            });
        }
        let tag = StartTag { name: name.clone(), namespaces: element.namespaces.clone(), attributes };
        let tag = self.operators.intern_tag(tag);
        Some(Piece::Element(Box::new(ElementPiece { tag, content: content.into() })))
    }

    /// The stream of a canonical expression, if it is one.
    fn stream(&mut self, expr: &Expr) -> Option<StreamId> {
        let (start, steps) = match expr {
            Expr::Path(path) => (&path.start, &path.steps[..]),
            Expr::Variable(_) => (expr, &[][..]),
            _ => return None,
        };
        let streamable = |step: &Step| match step {
            Step::Axis { predicates, .. } => predicates.iter().all(is_closed),
            Step::Expr(_) => false,
        };
        if !steps.iter().all(streamable) {
            return None;
        }
        let parent = match start {
            Expr::Root => None,
            Expr::Variable(level) if !looks_beside(steps) => Some(*self.chain.get(*level as usize)?),
            _ => return None,
        };
        Some(self.operators.intern_stream(parent, steps))
    }

    /// A FLWR expression whose variables run one below the other. Leaves its streams on the chain.
    fn try_loop(&mut self, flwor: &Flwor) -> Option<Loop> {
        let depth = self.chain.len();
        let mut conditions = Vec::new();
        let mut order: Option<Vec<OrderKey<Program>>> = None;
        for clause in &flwor.clauses {
            if order.is_some() {
                return None;
            }
            match clause {
                Clause::For { slot, position: None, sequence } => {
                    if let Some((level, steps)) = self.plain(sequence)
                        && level == self.levels().checked_sub(1)
                    {
                        let stream = self.intern(level, steps)?;
                        self.enter(*slot, stream);
                        continue;
                    }
                    let rewriter = Rewriter::new(&self.meanings, self.levels(), Expr::Root);
                    let (sequence, _) = rewriter.rewrite_sequence(sequence)?;
                    self.bind(*slot, sequence, &mut conditions)?;
                }
                Clause::For { .. } | Clause::GroupBy(_) => return None,
                Clause::Let { slot, value } => {
                    let (value, slots) = self.canonical(value)?;
                    if slots > self.levels() || size(&value) > MAX_INLINED {
                        return None;
                    }
                    self.meanings.insert(*slot, value);
                }
                // Without a variable of its own there is no binding to judge.
                Clause::Where(_) if self.chain.len() == depth => return None,
                Clause::Where(condition) => self.filter(condition, &mut conditions)?,
                Clause::OrderBy(keys) => {
                    let mut made = Vec::with_capacity(keys.len());
                    for key in keys {
                        let (expr, slots) = self.canonical(&key.key)?;
                        made.push(key.with(Program::new(&expr, slots, &mut self.operators.symbols)));
                    }
                    order = Some(made);
                }
            }
        }
        if self.chain.len() == depth {
            return None;
        }
        let stream = *self.chain.last()?;
        let mut lifted = Vec::with_capacity(conditions.len());
        for condition in conditions {
            let condition = self.lift(condition, stream);
            lifted.extend_from_slice(self.operators.conjuncts(&condition));
        }
        let body = self.piece(&flwor.result)?;
        let body = self.operators.intern_body(body);
        Some(Loop { stream, conditions: lifted.into(), order: order.unwrap_or_default().into(), body })
    }

    /// Binds a variable of a `for` clause.
    fn bind(&mut self, slot: Slot, sequence: Expr, conditions: &mut Vec<ConditionId>) -> Option<()> {
        let own = conditions_of(&sequence).len();
        let (start, mut steps) = match sequence {
            Expr::Path(path) => (path.start, path.steps),
            variable @ Expr::Variable(_) => (variable, Vec::new()),
            _ => return None,
        };
        let innermost = self.levels().checked_sub(1);
        match start {
            Expr::Root if innermost.is_none() => {}
            Expr::Variable(level) if Some(level) == innermost => {}
            _ => return None,
        }
        let mut moved = Vec::new();
        if own > 0
            && let Some(Step::Axis { predicates, .. }) = steps.last_mut()
        {
            moved = std::mem::take(predicates);
        }
        let path = Expr::Path(Box::new(Path { start: start.clone(), steps }));
        let path = match path {
            Expr::Path(path) if path.steps.is_empty() => start,
            path => path,
        };
        let stream = self.stream(&path)?;
        let level = self.enter(slot, stream);
        for predicate in moved {
            // Levels mean themselves here: the predicate is canonical but for its context item.
            let levels: Meanings = (0..=level).map(|level| (level, Expr::Variable(level))).collect();
            let context = Expr::Variable(level);
            let (predicate, slots) = Rewriter::new(&levels, level + 1, context).rewrite(&predicate)?;
            self.conjuncts(&predicate, slots, conditions);
        }
        Some(())
    }

    /// Makes a stream that of the innermost variable; gives its level.
    fn enter(&mut self, slot: Slot, stream: StreamId) -> Slot {
        let level = self.levels();
        self.chain.push(stream);
        self.meanings.insert(slot, Expr::Variable(level));
        level
    }

    /// Adds the conditions of a `where` clause.
    fn filter(&mut self, condition: &Expr, conditions: &mut Vec<ConditionId>) -> Option<()> {
        if let Expr::And(a, b) = condition {
            self.filter(a, conditions)?;
            return self.filter(b, conditions);
        }
        if let Some(id) = self.plain_comparison(condition) {
            conditions.push(id);
            return Some(());
        }
        let (condition, slots) = self.canonical(condition)?;
        self.conjuncts(&condition, slots, conditions);
        Some(())
    }

    /// A comparison of a path below a variable with a string, as most conditions are: it needs no canonical form.
    fn plain_comparison(&mut self, condition: &Expr) -> Option<ConditionId> {
        let Expr::Compare(Comparison::General(op), a, b) = condition else { return None };
        let (op, path, text) = match (&**a, &**b) {
            (path, Expr::Literal(Literal::String(text))) => (*op, path, text),
            (Expr::Literal(Literal::String(text)), path) => (op.mirrored(), path, text),
            _ => return None,
        };
        let (level, steps) = self.plain(path)?;
        let base = *self.chain.get(level? as usize)?;
        let stream = self.intern(level, steps)?;
        let kind = ConditionKind::Compare(stream, op, Constant::String(text.clone()));
        Some(self.operators.intern_condition(Condition { base, kind }))
    }

    fn conjuncts(&mut self, condition: &Expr, slots: Slot, conditions: &mut Vec<ConditionId>) {
        match condition {
            Expr::And(a, b) => {
                self.conjuncts(a, slots, conditions);
                self.conjuncts(b, slots, conditions);
            }
            _ => conditions.push(self.condition(condition, slots)),
        }
    }

    /// A condition on an outer variable as one on the innermost.
    fn lift(&mut self, mut id: ConditionId, stream: StreamId) -> ConditionId {
        let base = self.operators.condition(id).base;
        if base == stream {
            return id;
        }
        if let Some(parent) = self.operators.stream(stream).parent {
            id = self.lift(id, parent);
            id = self.operators.intern_condition(Condition { base: stream, kind: ConditionKind::Lifted(id) });
        }
        id
    }

    /// A canonical condition, on the outermost variable that it can be judged by.
    fn condition(&mut self, expr: &Expr, slots: Slot) -> ConditionId {
        let innermost = self.chain[self.chain.len() - 1];
        let made = match expr {
            Expr::And(..) | Expr::Or(..) => {
                let mut members = Vec::new();
                let is_and = matches!(expr, Expr::And(..));
                self.members(expr, is_and, slots, &mut members);
                let members = members.into_iter().map(|id| self.lift(id, innermost)).collect();
                let kind = if is_and { ConditionKind::And(members) } else { ConditionKind::Or(members) };
                Some((innermost, kind))
            }
            Expr::Call(Function::Not, arguments) => {
                let inner = self.condition(&arguments[0], slots);
                Some((self.operators.condition(inner).base, ConditionKind::Not(inner)))
            }
            Expr::Call(Function::Empty, arguments) => self.below(&arguments[0]).map(|(base, stream)| {
                let exists = Condition { base, kind: ConditionKind::Exists(stream) };
                (base, ConditionKind::Not(self.operators.intern_condition(exists)))
            }),
            Expr::Call(Function::Boolean, arguments) => return self.condition(&arguments[0], slots),
            Expr::Call(Function::Exists, arguments) => {
                self.below(&arguments[0]).map(|(base, stream)| (base, ConditionKind::Exists(stream)))
            }
            Expr::Path(_) => self.below(expr).map(|(base, stream)| (base, ConditionKind::Exists(stream))),
            Expr::Call(function @ (Function::Contains | Function::StartsWith), arguments) => {
                self.text_test(*function, &arguments[0], &arguments[1])
            }
            Expr::Compare(Comparison::General(op), a, b) => {
                self.comparison(*op, a, b).or_else(|| self.comparison(op.mirrored(), b, a))
            }
            _ => None,
        };
        let (base, kind) = made.unwrap_or_else(|| (innermost, ConditionKind::Residue(self.program(expr, slots))));
        self.operators.intern_condition(Condition { base, kind })
    }

    fn members(&mut self, expr: &Expr, is_and: bool, slots: Slot, members: &mut Vec<ConditionId>) {
        match expr {
            Expr::And(a, b) if is_and => {
                self.members(a, is_and, slots, members);
                self.members(b, is_and, slots, members);
            }
            Expr::Or(a, b) if !is_and => {
                self.members(a, is_and, slots, members);
                self.members(b, is_and, slots, members);
            }
            _ => members.push(self.condition(expr, slots)),
        }
    }

    fn text_test(&mut self, function: Function, text: &Expr, part: &Expr) -> Option<(StreamId, ConditionKind)> {
        let Expr::Literal(Literal::String(part)) = part else { return None };
        let (nodes, kind): (_, fn(StreamId, Box<str>) -> ConditionKind) = match (function, text) {
            (Function::Contains, Expr::Call(Function::LowerCase, text)) => (&text[0], ConditionKind::LowerCaseContains),
            (Function::Contains, _) => (text, ConditionKind::Contains),
            _ => (text, ConditionKind::StartsWith),
        };
        self.below(nodes).map(|(base, stream)| (base, kind(stream, part.clone())))
    }

    fn comparison(&mut self, op: CompareOp, a: &Expr, b: &Expr) -> Option<(StreamId, ConditionKind)> {
        if let (Expr::Call(Function::Count, arguments), Expr::Literal(Literal::Integer(number))) = (a, b) {
            let (base, stream) = self.below(&arguments[0])?;
            return Some((base, ConditionKind::Count(stream, op, *number)));
        }
        if !matches!(b, Expr::Literal(_)) && (goes_up_and_down(a) || goes_up_and_down(b)) {
            return None;
        }
        let (base, stream) = self.below(a)?;
        if let Expr::Literal(literal) = b {
            return Some((base, ConditionKind::Compare(stream, op, Constant::new(literal))));
        }
        let (other_base, other) = self.below(b)?;
        (base == other_base).then_some((base, ConditionKind::CompareStreams(stream, op, other)))
    }

    /// The stream of a canonical path that starts from a variable, with that variable's stream.
    fn below(&mut self, expr: &Expr) -> Option<(StreamId, StreamId)> {
        let expr = match expr {
            Expr::Call(Function::Data, arguments) => arguments.first()?,
            expr => expr,
        };
        let stream = self.stream(expr)?;
        self.operators.stream(stream).parent.map(|base| (base, stream))
    }
}

/// Whether steps may lead to all nodes before or behind a node. A stream would list these for each binding, while the
/// evaluator finds them as a part of one list.
fn looks_beside(steps: &[Step]) -> bool {
    use Axis::{Following, FollowingSibling, Preceding, PrecedingSibling};
    steps.iter().any(|step| {
        matches!(step, Step::Axis { axis: Following | FollowingSibling | Preceding | PrecedingSibling, predicates, .. }
            if predicates.iter().all(is_condition))
    })
}

/// Whether a path may lead many bindings to the same many nodes, as `$l/../line/@id` does.
fn goes_up_and_down(expr: &Expr) -> bool {
    let Expr::Path(path) = expr else { return false };
    let is_up =
        |step: &Step| matches!(step, Step::Axis { axis: Axis::Parent | Axis::Ancestor | Axis::AncestorOrSelf, .. });
    let is_down = |step: &Step| matches!(step, Step::Axis { axis: Axis::Child | Axis::Descendant, .. });
    path.steps.iter().skip_while(|step| !is_up(step)).any(is_down)
}

/// Whether an expression mentions no variable; only what predicates are mostly made of is looked into.
fn is_closed(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(_) | Expr::Root | Expr::Context => true,
        Expr::Path(path) => {
            is_closed(&path.start)
                && path.steps.iter().all(|step| match step {
                    Step::Axis { predicates, .. } => predicates.iter().all(is_closed),
                    Step::Expr(expr) => is_closed(expr),
                })
        }
        Expr::Compare(_, a, b)
        | Expr::And(a, b)
        | Expr::Or(a, b)
        | Expr::Arithmetic(_, a, b)
        | Expr::Combine(_, a, b)
        | Expr::Map(a, b)
        | Expr::Range(a, b) => is_closed(a) && is_closed(b),
        Expr::Negate(a) | Expr::Typed(_, a, _) => is_closed(a),
        Expr::Call(_, members) | Expr::Sequence(members) => members.iter().all(is_closed),
        Expr::Filter(primary, predicates) => is_closed(primary) && predicates.iter().all(is_closed),
        _ => false,
    }
}
