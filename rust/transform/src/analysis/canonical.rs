//! Puts expressions into a canonical form, so that equivalent parts of different queries compare equal.
//!
//! Free variables are replaced by given expressions, which inlines small `let` clauses. Local variables are renumbered
//! in order of appearance, and the context item is made explicit.

use super::selecting::binding_predicates;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::syntax::xquery::ast::{
    Axis, Clause, ElementConstructor, Expr, Flwor, Function, Grouping, Literal, NodeTest, Part, Path, Slot, Step,
    Switch,
};
use sardonyx_query::syntax::xquery::calls::reads_focus;

/// Maps each free variable to the canonical expression that replaces it.
pub(crate) type Substitutions = HashMap<Slot, Expr, FixedState>;

/// Bounds the size of a canonical expression, which inlining can make much larger than the original.
const MAX_NODES: usize = 2_000;

/// Builds the canonical copy of one expression.
#[derive(Debug)]
pub(crate) struct Canonicalizer<'m> {
    substitutions: &'m Substitutions,
    /// Maps the variables that the expression binds to their new slots.
    local_slots: HashMap<Slot, Slot, FixedState>,
    next_slot: Slot,
    node_count: usize,
    /// The number of enclosing predicates and steps, each of which changes the context item.
    focus_depth: usize,
    /// Replaces the context item where `focus_depth` is 0.
    context: Expr,
}

impl<'m> Canonicalizer<'m> {
    /// The slots below `levels` are reserved for enclosing variables, and `context` replaces the context item.
    pub(crate) fn new(substitutions: &'m Substitutions, levels: Slot, context: Expr) -> Canonicalizer<'m> {
        Canonicalizer {
            substitutions,
            local_slots: HashMap::default(),
            next_slot: levels,
            node_count: 0,
            focus_depth: 0,
            context,
        }
    }

    /// Returns the canonical expression and the number of slots that it needs. Returns `None` if the expression grows
    /// too large, or has a free variable without a substitution.
    pub(crate) fn rewrite(mut self, expr: &Expr) -> Option<(Expr, Slot)> {
        let rewritten = self.rewrite_expr(expr)?;
        Some((rewritten, self.next_slot))
    }

    /// Like [`Self::rewrite`], for the sequence of a `for` clause.
    pub(crate) fn rewrite_sequence(mut self, sequence: &Expr) -> Option<(Expr, Slot)> {
        let rewritten = self.rewrite_for_source(sequence)?;
        Some((rewritten, self.next_slot))
    }

    fn rewrite_all(&mut self, members: &[Expr]) -> Option<Vec<Expr>> {
        members.iter().map(|member| self.rewrite_expr(member)).collect()
    }

    fn rewrite_in_new_focus(&mut self, members: &[Expr]) -> Option<Vec<Expr>> {
        self.focus_depth += 1;
        let rewritten = self.rewrite_all(members);
        self.focus_depth -= 1;
        rewritten
    }

    fn rewrite_boxed(&mut self, expr: &Expr) -> Option<Box<Expr>> {
        self.rewrite_expr(expr).map(Box::new)
    }

    fn allocate_slot(&mut self, slot: Slot) -> Slot {
        let new_slot = self.next_slot;
        self.next_slot += 1;
        self.local_slots.insert(slot, new_slot);
        new_slot
    }

    fn rewrite_bindings(&mut self, bindings: &[(Slot, Expr)]) -> Option<Vec<(Slot, Expr)>> {
        bindings
            .iter()
            .map(|(slot, value)| self.rewrite_expr(value).map(|value| (self.allocate_slot(*slot), value)))
            .collect()
    }

    fn rewrite_expr(&mut self, expr: &Expr) -> Option<Expr> {
        self.node_count += 1;
        if self.node_count > MAX_NODES {
            return None;
        }
        Some(match expr {
            Expr::Context if self.focus_depth == 0 => self.context.clone(),
            Expr::Literal(_) | Expr::Root | Expr::Context | Expr::Comment(_) | Expr::ProcessingInstruction(..) => {
                expr.clone()
            }
            Expr::Variable(slot) => match (self.local_slots.get(slot), self.substitutions.get(slot)) {
                (Some(new_slot), _) => Expr::Variable(*new_slot),
                (None, Some(substitute)) => {
                    self.node_count += estimated_size(substitute);
                    substitute.clone()
                }
                (None, None) => return None,
            },
            Expr::Sequence(members) => Expr::Sequence(self.rewrite_all(members)?),
            Expr::Flwor(flwor) => Expr::Flwor(Box::new(self.rewrite_flwor(flwor)?)),
            Expr::Quantified { every, bindings, satisfies } => Expr::Quantified {
                every: *every,
                bindings: self.rewrite_bindings(bindings)?,
                satisfies: self.rewrite_boxed(satisfies)?,
            },
            Expr::If(condition, then_branch, else_branch) => Expr::If(
                self.rewrite_boxed(condition)?,
                self.rewrite_boxed(then_branch)?,
                self.rewrite_boxed(else_branch)?,
            ),
            Expr::Switch(switch) => {
                let operand = self.rewrite_expr(&switch.operand)?;
                let cases = switch
                    .cases
                    .iter()
                    .map(|(values, result)| Some((self.rewrite_all(values)?, self.rewrite_expr(result)?)));
                let cases = cases.collect::<Option<_>>()?;
                Expr::Switch(Box::new(Switch { operand, cases, default: self.rewrite_expr(&switch.default)? }))
            }
            Expr::Or(a, b) => Expr::Or(self.rewrite_boxed(a)?, self.rewrite_boxed(b)?),
            Expr::And(a, b) => Expr::And(self.rewrite_boxed(a)?, self.rewrite_boxed(b)?),
            Expr::Compare(comparison, a, b) => {
                Expr::Compare(*comparison, self.rewrite_boxed(a)?, self.rewrite_boxed(b)?)
            }
            Expr::Arithmetic(op, a, b) => Expr::Arithmetic(*op, self.rewrite_boxed(a)?, self.rewrite_boxed(b)?),
            Expr::Negate(a) => Expr::Negate(self.rewrite_boxed(a)?),
            Expr::Range(a, b) => Expr::Range(self.rewrite_boxed(a)?, self.rewrite_boxed(b)?),
            Expr::Combine(op, a, b) => Expr::Combine(*op, self.rewrite_boxed(a)?, self.rewrite_boxed(b)?),
            Expr::Path(path) => self.rewrite_path(path)?,
            Expr::Filter(primary, predicates) => {
                Expr::Filter(self.rewrite_boxed(primary)?, self.rewrite_in_new_focus(predicates)?)
            }
            Expr::Call(function, arguments) => {
                let arguments = self.rewrite_all(arguments)?;
                if self.focus_depth == 0 && reads_focus(*function, arguments.len()) {
                    self.explicit_context(*function, arguments)
                } else {
                    Expr::Call(*function, arguments)
                }
            }
            Expr::Map(items, mapping) => Expr::Map(
                self.rewrite_boxed(items)?,
                Box::new(self.rewrite_in_new_focus(std::slice::from_ref(mapping))?.pop()?),
            ),
            Expr::Typed(op, operand, sequence_type) => Expr::Typed(*op, self.rewrite_boxed(operand)?, *sequence_type),
            Expr::Element(element) => Expr::Element(Box::new(self.rewrite_element(element)?)),
            Expr::ComputedAttribute(name, content) => {
                Expr::ComputedAttribute(name.try_map(|name| self.rewrite_expr(name))?, self.rewrite_boxed(content)?)
            }
            Expr::ComputedText(content) => Expr::ComputedText(self.rewrite_boxed(content)?),
        })
    }

    /// Rewrites a call that reads the outermost focus, which consists of the single item `context`.
    fn explicit_context(&self, function: Function, arguments: Vec<Expr>) -> Expr {
        match function {
            Function::Position | Function::Last => Expr::Literal(Literal::Integer(1)),
            _ if arguments.is_empty() => Expr::Call(function, vec![self.context.clone()]),
            _ => Expr::Map(Box::new(self.context.clone()), Box::new(Expr::Call(function, arguments))),
        }
    }

    /// Rewrites the sequence of a `for` clause. If inlining a variable brought predicates into the last step, a
    /// `self::node()` step is appended, so that they are not taken for the clause's [`binding_predicates`].
    /// Those act like a `where` clause, so another condition that rejects the tuple would suppress their errors.
    fn rewrite_for_source(&mut self, sequence: &Expr) -> Option<Expr> {
        let mut rewritten = self.rewrite_expr(sequence)?;
        if binding_predicates(&rewritten).len() != binding_predicates(sequence).len()
            && let Expr::Path(path) = &mut rewritten
        {
            path.steps.push(Step::Axis { axis: Axis::SelfAxis, test: NodeTest::Node, predicates: Vec::new() });
        }
        Some(rewritten)
    }

    fn rewrite_path(&mut self, path: &Path) -> Option<Expr> {
        let mut start = self.rewrite_expr(&path.start)?;
        let mut steps = Vec::with_capacity(path.steps.len());
        // If the start was a variable that stands for a path, concatenate the two paths.
        if let Expr::Path(inner) = start {
            start = inner.start;
            steps = inner.steps;
        }
        for step in &path.steps {
            steps.push(match step {
                Step::Axis { axis, test, predicates } => {
                    Step::Axis { axis: *axis, test: test.clone(), predicates: self.rewrite_in_new_focus(predicates)? }
                }
                Step::Expr(expr) => Step::Expr(self.rewrite_in_new_focus(std::slice::from_ref(expr))?.pop()?),
            });
        }
        Some(Expr::Path(Box::new(Path { start, steps })))
    }

    fn rewrite_flwor(&mut self, flwor: &Flwor) -> Option<Flwor> {
        let mut clauses = Vec::with_capacity(flwor.clauses.len());
        for clause in &flwor.clauses {
            clauses.push(match clause {
                Clause::For { slot, position, sequence } => {
                    let sequence = self.rewrite_for_source(sequence)?;
                    let slot = self.allocate_slot(*slot);
                    Clause::For { slot, position: position.map(|position| self.allocate_slot(position)), sequence }
                }
                Clause::Let { slot, value } => {
                    let value = self.rewrite_expr(value)?;
                    Clause::Let { slot: self.allocate_slot(*slot), value }
                }
                Clause::Where(condition) => Clause::Where(self.rewrite_expr(condition)?),
                Clause::OrderBy(keys) => Clause::OrderBy(
                    keys.iter()
                        .map(|key| self.rewrite_expr(&key.key).map(|rewritten| key.with(rewritten)))
                        .collect::<Option<_>>()?,
                ),
                Clause::GroupBy(Grouping { keys, others }) => Clause::GroupBy(Grouping {
                    keys: self.rewrite_bindings(keys)?,
                    others: self.rewrite_bindings(others)?,
                }),
            });
        }
        Some(Flwor { clauses, result: self.rewrite_expr(&flwor.result)? })
    }

    fn rewrite_parts(&mut self, parts: &[Part]) -> Option<Vec<Part>> {
        parts
            .iter()
            .map(|part| match part {
                Part::Text(text) => Some(Part::Text(text.clone())),
                Part::Expr(expr) => self.rewrite_expr(expr).map(Part::Expr),
            })
            .collect()
    }

    fn rewrite_element(&mut self, element: &ElementConstructor) -> Option<ElementConstructor> {
        let mut attributes = Vec::with_capacity(element.attributes.len());
        for (name, parts) in &element.attributes {
            attributes.push((name.clone(), self.rewrite_parts(parts)?));
        }
        Some(ElementConstructor {
            name: element.name.try_map(|name| self.rewrite_expr(name))?,
            namespaces: element.namespaces.clone(),
            attributes,
            content: self.rewrite_parts(&element.content)?,
        })
    }
}

/// Estimates the number of syntax nodes. Constructs that should not be inlined count as very large.
pub(crate) fn estimated_size(expr: &Expr) -> usize {
    match expr {
        Expr::Literal(_) | Expr::Root | Expr::Context | Expr::Variable(_) => 1,
        Expr::Path(path) => {
            estimated_size(&path.start)
                + path
                    .steps
                    .iter()
                    .map(|step| match step {
                        Step::Axis { predicates, .. } => 1 + predicates.iter().map(estimated_size).sum::<usize>(),
                        Step::Expr(expr) => 1 + estimated_size(expr),
                    })
                    .sum::<usize>()
        }
        Expr::Compare(_, a, b) | Expr::And(a, b) | Expr::Or(a, b) => 1 + estimated_size(a) + estimated_size(b),
        Expr::Call(_, arguments) => 1 + arguments.iter().map(estimated_size).sum::<usize>(),
        Expr::Typed(_, operand, _) => 1 + estimated_size(operand),
        _ => 1_000,
    }
}
