//! Compiles the syntax tree of a query into a template, and interns the operators that the template uses.
//!
//! The compiler descends the tree, and tries a shared operator for each expression. If no operator fits, the expression
//! becomes a residual. If even that fails, because the canonical form grows too large, the enclosing expression becomes
//! the residual, and finally the whole query. Compilation therefore always succeeds.

use super::Operators;
use super::conditions::{Condition, ConditionId, ConditionKind, Constant};
use super::interned::Interned;
use super::streams::StreamId;
use super::template::{
    AttributePart, ContentPart, ElementTemplate, Loop, LoopConditions, StartTag, StringCall, Template,
};
use crate::analysis::canonical::{Canonicalizer, Substitutions, estimated_size};
use crate::analysis::fallibility::{fallible_skeleton, is_infallible_step};
use crate::analysis::selecting::{binding_predicates, is_non_positional, is_selecting};
use crate::evaluate::Program;
use sardonyx_query::syntax::xquery::ast::{
    Axis, Clause, CompareOp, Comparison, ElementConstructor, Expr, Flwor, Function, Literal, Module, NodeName,
    OrderKey, Part, Path, Slot, Step,
};
use std::sync::Arc;

/// The largest estimated size of a `let` value that is substituted for its variable.
const MAX_INLINED_SIZE: usize = 32;

/// The longest path that is interned directly, without building its canonical form.
const MAX_SIMPLE_STEPS: usize = 100;

/// The template of a query, with the facts that decide when the query must run.
#[derive(Clone, Debug)]
pub(crate) struct CompiledQuery {
    pub(crate) template: Interned<Template>,
    pub(crate) conditions: LoopConditions,
    /// See [`is_selecting`].
    pub(crate) is_selecting: bool,
    pub(crate) skeleton_errors: SkeletonErrors,
}

/// Whether the skeleton of a query can raise an error. Derived filters do not cover such errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SkeletonErrors {
    Impossible,
    /// The skeleton fails on the documents that satisfy this condition.
    When(ConditionId),
    /// The skeleton could not be compiled, so the plan must run on every document.
    Unknown,
}

/// Compiles a query, adding its streams and conditions to `operators`.
pub(crate) fn compile(module: &Module, operators: &mut Operators) -> CompiledQuery {
    let mut compiler = PlanCompiler {
        operators,
        substitutions: Substitutions::default(),
        loop_streams: Vec::new(),
        loop_conditions: Vec::new(),
    };
    let template = compiler.compile_template(&module.body).unwrap_or_else(|| {
        compiler.loop_conditions.clear();
        Template::Residual(compiler.compile_program(&module.body, module.slots))
    });
    let template = compiler.operators.intern_template(template);
    let conditions = LoopConditions::new(&compiler.loop_conditions);
    let is_selecting = is_selecting(&module.body);
    let skeleton_errors = match fallible_skeleton(&module.body).filter(|_| is_selecting) {
        Some(skeleton) => compiler.compile_skeleton(&skeleton),
        None => SkeletonErrors::Impossible,
    };
    CompiledQuery { template, conditions, is_selecting, skeleton_errors }
}

/// The state of compiling one query. Methods that return `None` leave the expression to a residual.
pub(super) struct PlanCompiler<'o> {
    pub(super) operators: &'o mut Operators,
    substitutions: Substitutions,
    /// The streams of the `for` variables in scope, outermost first. A variable's level is its index here.
    loop_streams: Vec<StreamId>,
    /// The conditions of the loops that have been compiled, by their numbers.
    loop_conditions: Vec<Vec<ConditionId>>,
}

impl PlanCompiler<'_> {
    /// Interns the condition that the skeleton `expr` fails on the document.
    fn compile_skeleton(&mut self, expr: &Expr) -> SkeletonErrors {
        let Some(residual) = self.compile_residual(expr) else { return SkeletonErrors::Unknown };
        let base = self.operators.intern_stream(None, &[]);
        let condition = Condition { base, kind: ConditionKind::Fails(residual) };
        SkeletonErrors::When(self.operators.intern_condition(condition))
    }

    fn loop_depth(&self) -> Slot {
        self.loop_streams.len() as Slot
    }

    fn canonicalize(&self, expr: &Expr) -> Option<(Expr, Slot)> {
        Canonicalizer::new(&self.substitutions, self.loop_depth(), Expr::Root).rewrite(expr)
    }

    fn compile_program(&mut self, canonical: &Expr, slots: Slot) -> Arc<Program> {
        Arc::new(Program::residual(canonical, slots, !self.loop_streams.is_empty(), &mut self.operators.symbols))
    }

    fn compile_residual(&mut self, expr: &Expr) -> Option<Arc<Program>> {
        self.canonicalize(expr).map(|(expr, slots)| self.compile_program(&expr, slots))
    }

    /// Recognises a path without predicates, which needs no canonical form. Returns the level of the variable at which
    /// the path starts (`None` for the document), and the steps.
    fn as_simple_path<'e>(&self, expr: &'e Expr) -> Option<(Option<Slot>, &'e [Step])> {
        let (start, steps) = match expr {
            Expr::Path(path) => (&path.start, &path.steps[..]),
            Expr::Variable(_) => (expr, &[][..]),
            _ => return None,
        };
        let level = match start {
            Expr::Root | Expr::Context => None,
            Expr::Variable(slot) => match self.substitutions.get(slot)? {
                Expr::Variable(level) => Some(*level),
                _ => return None,
            },
            _ => return None,
        };
        let is_simple = |step: &Step| matches!(step, Step::Axis { predicates, .. } if predicates.is_empty());
        (steps.len() <= MAX_SIMPLE_STEPS
            && steps.iter().all(is_simple)
            && !(level.is_some() && has_sideways_axis(steps)))
        .then_some((level, steps))
    }

    /// Interns the stream of a path that starts at the variable of `level`, or at the document.
    fn intern_path_from(&mut self, level: Option<Slot>, steps: &[Step]) -> Option<StreamId> {
        let parent = match level {
            Some(level) => Some(*self.loop_streams.get(level as usize)?),
            None => None,
        };
        Some(self.operators.intern_stream(parent, steps))
    }

    fn compile_template(&mut self, expr: &Expr) -> Option<Template> {
        match expr {
            Expr::Element(element) if element.name.expr().is_none() => self.compile_element(element),
            Expr::Sequence(members) => members
                .iter()
                .map(|member| self.compile_template(member))
                .collect::<Option<_>>()
                .map(Template::Sequence),
            Expr::Flwor(flwor) => {
                let depth = self.loop_streams.len();
                let loop_count = self.loop_conditions.len();
                let for_loop = self.try_loop(flwor);
                self.loop_streams.truncate(depth);
                match for_loop {
                    Some(for_loop) => Some(Template::Loop(for_loop)),
                    None => {
                        self.loop_conditions.truncate(loop_count);
                        self.compile_residual(expr).map(Template::Residual)
                    }
                }
            }
            Expr::Path(_) | Expr::Variable(_) => {
                if let Some((level, steps)) = self.as_simple_path(expr) {
                    return self.intern_path_from(level, steps).map(Template::Nodes);
                }
                let (canonical, slots) = self.canonicalize(expr)?;
                Some(match self.try_stream(&canonical) {
                    Some(stream) => Template::Nodes(stream),
                    None => Template::Residual(self.compile_program(&canonical, slots)),
                })
            }
            _ => {
                let (canonical, slots) = self.canonicalize(expr)?;
                let residual = self.compile_program(&canonical, slots);
                Some(match self.try_string_argument(&canonical) {
                    Some(stream) => Template::String(StringCall { stream, residual }),
                    None => Template::Residual(residual),
                })
            }
        }
    }

    /// Interns the argument of a canonical `string(PATH)` as a stream, if the path cannot fail.
    fn try_string_argument(&mut self, expr: &Expr) -> Option<StreamId> {
        let Expr::Call(Function::String, arguments) = expr else { return None };
        match arguments.first()? {
            Expr::Path(path) if !path.steps.iter().all(is_infallible_step) => None,
            argument => self.try_stream(argument),
        }
    }

    fn compile_attribute_part(&mut self, expr: &Expr) -> Option<AttributePart> {
        let (canonical, slots) = self.canonicalize(expr)?;
        if let Some(stream) = self.try_stream(&canonical) {
            return Some(AttributePart::Nodes(stream));
        }
        let residual = self.compile_program(&canonical, slots);
        Some(match self.try_string_argument(&canonical) {
            Some(stream) => AttributePart::String(StringCall { stream, residual }),
            None => AttributePart::Residual(residual),
        })
    }

    fn compile_element(&mut self, element: &ElementConstructor) -> Option<Template> {
        let NodeName::Constant(name) = &element.name else { return None };
        let mut attributes = Vec::with_capacity(element.attributes.len());
        for (name, parts) in &element.attributes {
            let mut value_parts = Vec::with_capacity(parts.len());
            for part in parts {
                value_parts.push(match part {
                    Part::Text(text) => AttributePart::Text(text.clone()),
                    Part::Expr(expr) => self.compile_attribute_part(expr)?,
                });
            }
            attributes.push((name.clone(), value_parts));
        }
        let mut content = Vec::with_capacity(element.content.len());
        for part in &element.content {
            content.push(match part {
                Part::Text(text) => ContentPart::Text(text.clone()),
                Part::Expr(expr) => ContentPart::Template(self.compile_template(expr)?),
            });
        }
        let tag = StartTag { name: name.clone(), namespaces: element.namespaces.clone(), attributes };
        let tag = self.operators.intern_tag(tag);
        Some(Template::Element(ElementTemplate { tag, content: content.into() }))
    }

    /// Interns a canonical expression as a stream, if it is a path of axis steps whose predicates use no variables.
    fn try_stream(&mut self, expr: &Expr) -> Option<StreamId> {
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
            Expr::Variable(level) if !has_sideways_axis(steps) => Some(*self.loop_streams.get(*level as usize)?),
            _ => return None,
        };
        Some(self.operators.intern_stream(parent, steps))
    }

    /// Compiles a FLWOR expression in which each `for` path starts at the previous variable. The caller must remove the
    /// new entries of `loop_streams`, even after a failure.
    fn try_loop(&mut self, flwor: &Flwor) -> Option<Loop> {
        let depth = self.loop_streams.len();
        let mut conditions = Vec::new();
        let mut order: Option<Vec<OrderKey<Program>>> = None;
        for clause in &flwor.clauses {
            if order.is_some() {
                return None;
            }
            match clause {
                Clause::For { slot, position: None, sequence } => {
                    if let Some((level, steps)) = self.as_simple_path(sequence)
                        && level == self.loop_depth().checked_sub(1)
                    {
                        let stream = self.intern_path_from(level, steps)?;
                        self.push_loop_variable(*slot, stream);
                        continue;
                    }
                    let canonicalizer = Canonicalizer::new(&self.substitutions, self.loop_depth(), Expr::Root);
                    let (sequence, _) = canonicalizer.rewrite_sequence(sequence)?;
                    self.compile_for_clause(*slot, sequence, &mut conditions)?;
                }
                Clause::For { .. } | Clause::GroupBy(_) => return None,
                Clause::Let { slot, value } => {
                    let (value, slots) = self.canonicalize(value)?;
                    if slots > self.loop_depth() || estimated_size(&value) > MAX_INLINED_SIZE {
                        return None;
                    }
                    self.substitutions.insert(*slot, value);
                }
                // Before the first `for` clause, the loop has no bindings to test.
                Clause::Where(_) if self.loop_streams.len() == depth => return None,
                Clause::Where(condition) => self.compile_where(condition, &mut conditions)?,
                Clause::OrderBy(keys) => {
                    let mut compiled_keys = Vec::with_capacity(keys.len());
                    for key in keys {
                        let (expr, slots) = self.canonicalize(&key.key)?;
                        compiled_keys.push(key.with(Program::new(&expr, slots, &mut self.operators.symbols)));
                    }
                    order = Some(compiled_keys);
                }
            }
        }
        if self.loop_streams.len() == depth {
            return None;
        }
        let stream = *self.loop_streams.last()?;
        let mut lifted = Vec::with_capacity(conditions.len());
        for condition in conditions {
            let condition = self.lift(condition, stream);
            lifted.extend_from_slice(self.operators.conjuncts(&condition));
        }
        let body = self.compile_template(&flwor.result)?;
        let body = self.operators.intern_template(body);
        let number = self.loop_conditions.len() as u32;
        self.loop_conditions.push(lifted);
        Some(Loop { stream, number, order: order.unwrap_or_default().into(), body })
    }

    /// Compiles a `for` clause over a canonical path. The predicates of the last step become conditions, so that
    /// queries that differ only in those predicates share the stream.
    fn compile_for_clause(&mut self, slot: Slot, sequence: Expr, conditions: &mut Vec<ConditionId>) -> Option<()> {
        let predicate_count = binding_predicates(&sequence).len();
        let (start, mut steps) = match sequence {
            Expr::Path(path) => (path.start, path.steps),
            variable @ Expr::Variable(_) => (variable, Vec::new()),
            _ => return None,
        };
        let innermost = self.loop_depth().checked_sub(1);
        match start {
            Expr::Root if innermost.is_none() => {}
            Expr::Variable(level) if Some(level) == innermost => {}
            _ => return None,
        }
        let mut moved_predicates = Vec::new();
        if predicate_count > 0
            && let Some(Step::Axis { predicates, .. }) = steps.last_mut()
        {
            moved_predicates = std::mem::take(predicates);
        }
        let path = Expr::Path(Box::new(Path { start: start.clone(), steps }));
        let path = match path {
            Expr::Path(path) if path.steps.is_empty() => start,
            path => path,
        };
        let stream = self.try_stream(&path)?;
        let level = self.push_loop_variable(slot, stream);
        for predicate in moved_predicates {
            // The predicate is already canonical, except for its context item, so each variable maps to itself.
            let levels: Substitutions = (0..=level).map(|level| (level, Expr::Variable(level))).collect();
            let context = Expr::Variable(level);
            let (predicate, slots) = Canonicalizer::new(&levels, level + 1, context).rewrite(&predicate)?;
            self.compile_conjuncts(&predicate, slots, conditions);
        }
        Some(())
    }

    /// Brings a `for` variable into scope, and returns its level.
    fn push_loop_variable(&mut self, slot: Slot, stream: StreamId) -> Slot {
        let level = self.loop_depth();
        self.loop_streams.push(stream);
        self.substitutions.insert(slot, Expr::Variable(level));
        level
    }

    /// Appends a condition for each conjunct of a `where` clause.
    fn compile_where(&mut self, condition: &Expr, conditions: &mut Vec<ConditionId>) -> Option<()> {
        if let Expr::And(a, b) = condition {
            self.compile_where(a, conditions)?;
            return self.compile_where(b, conditions);
        }
        if let Some(id) = self.try_string_comparison(condition) {
            conditions.push(id);
            return Some(());
        }
        let (condition, slots) = self.canonicalize(condition)?;
        self.compile_conjuncts(&condition, slots, conditions);
        Some(())
    }

    /// The fast path for the most common condition, `$variable/path = 'text'` with any comparison operator. It skips
    /// the canonical form.
    fn try_string_comparison(&mut self, condition: &Expr) -> Option<ConditionId> {
        let Expr::Compare(Comparison::General(op), a, b) = condition else { return None };
        let (op, path, text) = match (&**a, &**b) {
            (path, Expr::Literal(Literal::String(text))) => (*op, path, text),
            (Expr::Literal(Literal::String(text)), path) => (op.mirrored(), path, text),
            _ => return None,
        };
        let (level, steps) = self.as_simple_path(path)?;
        let base = *self.loop_streams.get(level? as usize)?;
        let stream = self.intern_path_from(level, steps)?;
        let kind = ConditionKind::Compare(stream, op, Constant::String(text.clone()));
        Some(self.operators.intern_condition(Condition { base, kind }))
    }

    fn compile_conjuncts(&mut self, condition: &Expr, slots: Slot, conditions: &mut Vec<ConditionId>) {
        match condition {
            Expr::And(a, b) => {
                self.compile_conjuncts(a, slots, conditions);
                self.compile_conjuncts(b, slots, conditions);
            }
            _ => conditions.push(self.compile_condition(condition, slots)),
        }
    }

    /// Converts a condition on an ancestor of `stream` into a condition on `stream`, one level at a time.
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

    /// Interns a canonical condition. A simple test is based on the stream of the variable that it reads. `and`, `or`
    /// and residuals are based on the innermost stream.
    fn compile_condition(&mut self, expr: &Expr, slots: Slot) -> ConditionId {
        let innermost = self.loop_streams[self.loop_streams.len() - 1];
        let specialized = match expr {
            Expr::And(..) | Expr::Or(..) => {
                let mut members = Vec::new();
                let is_and = matches!(expr, Expr::And(..));
                self.compile_operands(expr, is_and, slots, &mut members);
                let members = members.into_iter().map(|id| self.lift(id, innermost)).collect();
                let kind = if is_and { ConditionKind::And(members) } else { ConditionKind::Or(members) };
                Some((innermost, kind))
            }
            Expr::Call(Function::Not, arguments) => {
                let inner = self.compile_condition(&arguments[0], slots);
                Some((self.operators.condition(inner).base, ConditionKind::Not(inner)))
            }
            Expr::Call(Function::Empty, arguments) => self.try_child_stream(&arguments[0]).map(|(base, stream)| {
                let exists = Condition { base, kind: ConditionKind::Exists(stream) };
                (base, ConditionKind::Not(self.operators.intern_condition(exists)))
            }),
            Expr::Call(Function::Boolean, arguments) => return self.compile_condition(&arguments[0], slots),
            Expr::Call(Function::Exists, arguments) => {
                self.try_child_stream(&arguments[0]).map(|(base, stream)| (base, ConditionKind::Exists(stream)))
            }
            Expr::Path(_) => self.try_child_stream(expr).map(|(base, stream)| (base, ConditionKind::Exists(stream))),
            Expr::Call(function @ (Function::Contains | Function::StartsWith), arguments) => {
                self.try_text_test(*function, &arguments[0], &arguments[1])
            }
            Expr::Compare(Comparison::General(op), a, b) => {
                self.try_comparison(*op, a, b).or_else(|| self.try_comparison(op.mirrored(), b, a))
            }
            _ => None,
        };
        let (base, kind) =
            specialized.unwrap_or_else(|| (innermost, ConditionKind::Residual(self.compile_program(expr, slots))));
        self.operators.intern_condition(Condition { base, kind })
    }

    /// Flattens a chain of `and`, or of `or`, and appends a condition for each operand.
    fn compile_operands(&mut self, expr: &Expr, is_and: bool, slots: Slot, members: &mut Vec<ConditionId>) {
        match expr {
            Expr::And(a, b) if is_and => {
                self.compile_operands(a, is_and, slots, members);
                self.compile_operands(b, is_and, slots, members);
            }
            Expr::Or(a, b) if !is_and => {
                self.compile_operands(a, is_and, slots, members);
                self.compile_operands(b, is_and, slots, members);
            }
            _ => members.push(self.compile_condition(expr, slots)),
        }
    }

    fn try_text_test(&mut self, function: Function, text: &Expr, part: &Expr) -> Option<(StreamId, ConditionKind)> {
        let Expr::Literal(Literal::String(part)) = part else { return None };
        let (nodes, kind): (_, fn(StreamId, Box<str>) -> ConditionKind) = match (function, text) {
            (Function::Contains, Expr::Call(Function::LowerCase, text)) => (&text[0], ConditionKind::LowerCaseContains),
            (Function::Contains, _) => (text, ConditionKind::Contains),
            _ => (text, ConditionKind::StartsWith),
        };
        self.try_child_stream(nodes).map(|(base, stream)| (base, kind(stream, part.clone())))
    }

    fn try_comparison(&mut self, op: CompareOp, a: &Expr, b: &Expr) -> Option<(StreamId, ConditionKind)> {
        if let (Expr::Call(Function::Count, arguments), Expr::Literal(Literal::Integer(number))) = (a, b) {
            let (base, stream) = self.try_child_stream(&arguments[0])?;
            return Some((base, ConditionKind::Count(stream, op, *number)));
        }
        if !matches!(b, Expr::Literal(_)) && (goes_up_and_down(a) || goes_up_and_down(b)) {
            return None;
        }
        let (base, stream) = self.try_child_stream(a)?;
        if let Expr::Literal(literal) = b {
            return Some((base, ConditionKind::Compare(stream, op, Constant::new(literal))));
        }
        let (other_base, other) = self.try_child_stream(b)?;
        (base == other_base).then_some((base, ConditionKind::CompareStreams(stream, op, other)))
    }

    /// Interns a canonical path that starts at a variable. Returns the variable's stream and the path's stream.
    fn try_child_stream(&mut self, expr: &Expr) -> Option<(StreamId, StreamId)> {
        let expr = match expr {
            Expr::Call(Function::Data, arguments) => arguments.first()?,
            expr => expr,
        };
        let stream = self.try_stream(expr)?;
        self.operators.stream(stream).parent.map(|base| (base, stream))
    }
}

/// Whether a step may select all preceding or following nodes or siblings. A stream would store those nodes again for
/// each binding, whereas the evaluator finds them as a slice of one list.
fn has_sideways_axis(steps: &[Step]) -> bool {
    use Axis::{Following, FollowingSibling, Preceding, PrecedingSibling};
    steps.iter().any(|step| {
        matches!(step, Step::Axis { axis: Following | FollowingSibling | Preceding | PrecedingSibling, predicates, .. }
            if predicates.iter().all(is_non_positional))
    })
}

/// Whether a path may lead from many bindings to the same large set of nodes, as `$l/../line/@id` does.
fn goes_up_and_down(expr: &Expr) -> bool {
    let Expr::Path(path) = expr else { return false };
    let is_up =
        |step: &Step| matches!(step, Step::Axis { axis: Axis::Parent | Axis::Ancestor | Axis::AncestorOrSelf, .. });
    let is_down = |step: &Step| matches!(step, Step::Axis { axis: Axis::Child | Axis::Descendant, .. });
    path.steps.iter().skip_while(|step| !is_up(step)).any(is_down)
}

/// Whether an expression certainly uses no variable. Constructs that are rare in predicates give `false`.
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
