//! Derives the [`Pattern`] of a filter, by recursion over its normal form.
//!
//! Each rule returns a [`Dnf`] that holds whenever its expression is true. A rule may always require less, provided
//! that it marks the result as inexact; `Dnf::unknown()` requires nothing, and is the fallback for unknown
//! expressions. A rule must never require more, or the index would miss matches.

use super::computed::{ComputedValue, computed_slots, is_constant};
use super::dnf::{Disjunct, Dnf};
use super::{Atom, AtomTest, Branch, Conjunction, Exclusion, Leaf, Pattern, TOP, constant_class};
use crate::paths::LinearPath;
use sardonyx_query::ir::cells::{
    Axis, CompareOp, ConstantRef, Expr, ExprId, Function, ListId, NONE, PathStart, Query, StepId,
};
use sardonyx_query::ir::semantics::{Type, static_type};
use smallvec::SmallVec;

/// Steps beyond this limit get no branch, because each conjunction holds a copy of all branches.
const MAX_BRANCHES: usize = 128;

pub(super) fn derive(query: &Query<'_>, constants: &[ConstantRef<'_>]) -> Pattern {
    let mut deriver = PatternDeriver::new(query, constants);
    let disjuncts = deriver.holds(query.root, Some(&ContextPath::default())).0;
    let count = disjuncts.len();
    let conjunctions =
        disjuncts.into_iter().enumerate().map(|(number, Disjunct { leaves, mut exclusions, is_exact })| {
            let is_last = number + 1 == count;
            let branches = if is_last { std::mem::take(&mut deriver.branches) } else { deriver.branches.clone() };
            exclusions.retain(|_| is_exact);
            let mut conjunction =
                Conjunction { leaves, branches, is_exact: is_exact && exclusions.is_empty(), exclusions };
            conjunction.simplify();
            conjunction
        });
    let conjunctions = conjunctions.collect();
    Pattern { conjunctions, has_alternatives: deriver.has_alternatives || count > 1 }
}

/// Derives a subexpression at the nodes of `path`, for a circuit. Returns the disjuncts, their branches, and the
/// context that stands for `path`.
pub(super) fn disjuncts_at(
    query: &Query<'_>,
    constants: &[ConstantRef<'_>],
    expr: ExprId,
    path: &LinearPath,
) -> (Vec<Disjunct>, Vec<Branch>, ContextPath) {
    let mut deriver = PatternDeriver::new(query, constants);
    let mut context = ContextPath { path: path.clone(), branch: TOP };
    if !path.edges.is_empty() {
        deriver.add_branch(&mut context);
    }
    (deriver.holds(expr, Some(&context)).0, deriver.branches, context)
}

/// The context nodes of a subexpression, as a path from the document node.
#[derive(Clone, Default)]
pub(super) struct ContextPath {
    path: LinearPath,
    /// The innermost branch on that path.
    pub(super) branch: usize,
}

impl ContextPath {
    fn leaf(&self, value: Option<ComputedValue>, test: AtomTest) -> Leaf {
        Leaf { atom: Atom { path: self.path.clone(), value, test }, branch: self.branch, is_implied: false }
    }
}

/// The atom test for `value op constant`, if there is one.
fn value_test(op: CompareOp, constant: Expr) -> Option<AtomTest> {
    match (constant, op) {
        (Expr::StringConstant(slot) | Expr::NumberConstant(slot), CompareOp::NotEqual) => Some(AtomTest::Unequal(slot)),
        (Expr::StringConstant(slot), CompareOp::Equal) => Some(AtomTest::StringEqual(slot)),
        (Expr::NumberConstant(slot), CompareOp::Equal) => Some(AtomTest::NumberEqual(slot)),
        (Expr::NumberConstant(slot), op) => Some(AtomTest::Range(op, slot)),
        _ => None,
    }
}

/// The state of one derivation. In its methods, `at` is the context of the expression, or `None` if no linear path
/// describes the context exactly.
struct PatternDeriver<'q, 'c> {
    query: &'q Query<'q>,
    constants: &'c [ConstantRef<'c>],
    branches: Vec<Branch>,
    has_alternatives: bool,
}

impl<'q, 'c> PatternDeriver<'q, 'c> {
    fn new(query: &'q Query<'q>, constants: &'c [ConstantRef<'c>]) -> Self {
        let top = Branch { path: LinearPath::default(), above: TOP, number: TOP };
        PatternDeriver { query, constants, branches: vec![top], has_alternatives: false }
    }

    /// Makes the context a branch, so that the leaves derived from it must hold below the same node.
    fn add_branch(&mut self, context: &mut ContextPath) {
        let number = self.branches.len();
        self.branches.push(Branch { path: context.path.clone(), above: context.branch, number });
        context.branch = number;
    }

    /// The requirements for `expr` to be true at some context node.
    fn holds(&mut self, expr: ExprId, at: Option<&ContextPath>) -> Dnf {
        match self.query.expr(expr) {
            Expr::And(a, b) => {
                let a = self.holds(a, at);
                a.and(self.holds(b, at))
            }
            Expr::Or(a, b) => {
                self.has_alternatives = true;
                let a = self.holds(a, at);
                a.or(self.holds(b, at))
            }
            Expr::Compare(op, a, b) => self.compare(op, a, b, at),
            Expr::Union(..) | Expr::Path(..) | Expr::Filter(..) => self.nodes(expr, at, AtomTest::Exists).0,
            Expr::Call(function, arguments) => self.call(function, arguments, at),
            Expr::Hinted(hint, condition) => self.hinted(hint, condition, at),
            Expr::General(op, a, b) => self.general(op, a, b, at),
            Expr::Value(_, a, b) | Expr::Order(_, a, b) => {
                let a = self.not_empty(a, at);
                a.and(self.not_empty(b, at))
            }
            _ => Dnf::unknown(),
        }
    }

    /// Derives a condition together with its hint: a weaker, indexable condition that normalisation has attached.
    fn hinted(&mut self, hint: ExprId, condition: ExprId, at: Option<&ContextPath>) -> Dnf {
        let (mut hints, condition_dnf) = (self.holds(hint, at), self.holds(condition, at));
        let is_decided = hints.0.len() == 1 && condition_dnf.0.iter().all(|disjunct| disjunct.is_exact);
        for disjunct in &mut hints.0 {
            disjunct.is_exact = is_decided;
            disjunct.leaves.iter_mut().for_each(|leaf| leaf.is_implied |= is_decided);
        }
        // A hint with alternatives lists values, which is more selective than the existence that the condition
        // requires.
        if hints.0.len() > 1 { hints } else { condition_dnf.and(hints) }
    }

    /// Derives `not(condition)` as an exclusion. Returns `None` unless the condition is equivalent to a single posting.
    fn negated(&mut self, condition: ExprId, at: Option<&ContextPath>) -> Option<Dnf> {
        let (context, before) = (at?, self.branches.len());
        let Dnf(mut disjuncts) = self.holds(condition, at);
        let branches = self.branches.clone();
        self.branches.truncate(before);
        let Disjunct { leaves, .. } = disjuncts
            .pop()
            .filter(|disjunct| disjuncts.is_empty() && disjunct.is_exact && disjunct.exclusions.is_empty())?;
        let mut inner = Conjunction { leaves, branches, is_exact: true, exclusions: Vec::new() };
        inner.simplify();
        inner.leaves.retain(|leaf| !leaf.is_implied);
        let atom = inner.leaves.pop().filter(|leaf| inner.leaves.is_empty() && leaf.atom.test.is_posting())?.atom;
        let mut dnf = Dnf::unconstrained(true);
        // A path is safe, because predicates do not propagate errors. Any other condition must be false and not an
        // error, so its computed value has to exist.
        if self.query.facts(condition).can_fail() && !matches!(self.query.expr(condition), Expr::Path(..)) {
            let is_here = atom.value.is_some() && atom.path.edges == context.path.edges;
            if !is_here || matches!(self.query.expr(condition), Expr::General(..)) {
                return None;
            }
            dnf.add(&context.leaf(atom.value.clone(), AtomTest::Exists));
        }
        dnf.0[0].exclusions.push(Exclusion { atom, context: context.path.clone() });
        Some(dnf)
    }

    /// The requirements for `expr` not to be the empty sequence.
    fn not_empty(&mut self, expr: ExprId, at: Option<&ContextPath>) -> Dnf {
        match self.query.expr(expr) {
            Expr::Cast(_, _, a) | Expr::Minus(a) | Expr::Each(a, _) | Expr::Map(a, _) | Expr::Key(_, _, a) => {
                self.not_empty(a, at)
            }
            Expr::Calculate(_, a, b) => {
                let a = self.not_empty(a, at);
                a.and(self.not_empty(b, at))
            }
            _ => self.nodes(expr, at, AtomTest::Exists).0.inexact(),
        }
    }

    /// Derives a general comparison that normalisation has kept, such as that of a computed sequence with a string.
    fn general(&mut self, op: CompareOp, a: ExprId, b: ExprId, at: Option<&ContextPath>) -> Dnf {
        let dnf = self.not_empty(a, at);
        match (op, self.query.expr(b)) {
            (CompareOp::Equal, Expr::StringConstant(slot)) if static_type(*self.query, a).is_sequence() => {
                self.add_computed(dnf, a, AtomTest::StringEqual(slot), at)
            }
            _ => dnf.and(self.not_empty(b, at)),
        }
    }

    /// The requirements for some node of a node-set to pass `test`. The flag is true if the leaves include the test,
    /// and false if they only require nodes to exist.
    fn nodes(&mut self, expr: ExprId, at: Option<&ContextPath>, test: AtomTest) -> (Dnf, bool) {
        match self.query.expr(expr) {
            Expr::Path(start, first) => self.path(start, first, at, test),
            Expr::Union(a, b) => {
                let ((a, is_tested), (b, is_b_tested)) = (self.nodes(a, at, test), self.nodes(b, at, test));
                (a.or(b), is_tested && is_b_tested)
            }
            Expr::Filter(primary, _) | Expr::Intersect(primary, _) | Expr::Except(primary, _) => {
                let (dnf, is_tested) = self.nodes(primary, at, test);
                (dnf.inexact(), is_tested)
            }
            // `id(…)` selects by value, so the path of its nodes is unknown.
            _ => (Dnf::unknown(), false),
        }
    }

    /// Like [`Self::nodes`], for a location path. Each step with predicates becomes a branch.
    fn path(&mut self, start: PathStart, first: StepId, at: Option<&ContextPath>, test: AtomTest) -> (Dnf, bool) {
        let mut context = match (start, at) {
            (PathStart::Root, _) => ContextPath::default(),
            (PathStart::Context, Some(context)) => context.clone(),
            (PathStart::Context, None) => return (Dnf::unknown(), false),
            (PathStart::Expr(primary), _) => return (self.nodes(primary, at, AtomTest::Exists).0.inexact(), false),
        };
        let mut dnf = Dnf::unconstrained(true);
        // The first step that the automaton cannot follow, and the context before it.
        let mut truncation: Option<(ContextPath, StepId)> = None;
        let mut at = first;
        while at != NONE {
            let step = self.query.step(at);
            context.path.push(&step);
            if context.path.truncated && truncation.is_none() {
                truncation = context.path.followed().map(|path| (ContextPath { path, branch: context.branch }, at));
            }
            let has_room = step.predicates == NONE || self.branches.len() < MAX_BRANCHES;
            let is_known = context.path.is_exact() && has_room;
            if is_known && step.predicates != NONE && !context.path.edges.is_empty() {
                self.add_branch(&mut context);
            }
            for (number, predicate) in self.query.list(step.predicates).enumerate() {
                if let (true, 0, Axis::Child, Expr::NumberConstant(slot)) =
                    (is_known, number, step.axis, self.query.expr(predicate))
                {
                    dnf.add(&context.leaf(Some(ComputedValue::Position(at)), AtomTest::NumberEqual(slot)));
                }
                dnf = dnf.and(self.holds(predicate, is_known.then_some(&context)));
                if let Some((context, first)) = &truncation {
                    self.add_values_along(predicate, context, (*first, step.next), &mut dnf);
                }
            }
            at = step.next;
        }
        let is_linear = context.path.is_exact();
        if !is_linear {
            dnf = dnf.inexact();
        }
        if context.path.edges.is_empty() {
            return (dnf, false);
        }
        dnf.add(&context.leaf(None, if is_linear { test } else { AtomTest::Exists }));
        (dnf, is_linear)
    }

    /// Indexes the comparisons in a predicate that lies beyond the truncation of its path, as [`ComputedValue::Along`].
    fn add_values_along(&self, predicate: ExprId, context: &ContextPath, steps: (StepId, StepId), dnf: &mut Dnf) {
        match self.query.expr(predicate) {
            Expr::And(a, b) => {
                self.add_values_along(a, context, steps, dnf);
                self.add_values_along(b, context, steps, dnf);
            }
            Expr::Compare(op, nodes, value) if op != CompareOp::NotEqual => {
                if let (Expr::Path(PathStart::Context, first), Some(test)) =
                    (self.query.expr(nodes), value_test(op, self.query.expr(value)))
                {
                    dnf.add(&context.leaf(Some(ComputedValue::Along(SmallVec::from([steps, (first, NONE)]))), test));
                }
            }
            _ => {}
        }
    }

    fn compare(&mut self, op: CompareOp, a: ExprId, b: ExprId, at: Option<&ContextPath>) -> Dnf {
        match (self.is_node_set(a), self.is_node_set(b)) {
            (true, true) => {
                // The comparison needs a pair of nodes, so neither side may be empty.
                let a = self.nodes(a, at, AtomTest::Exists).0;
                a.and(self.nodes(b, at, AtomTest::Exists).0).inexact()
            }
            (true, false) => self.compare_nodes(op, a, b, at),
            (false, true) => self.compare_nodes(op.mirrored(), b, a, at),
            (false, false) => self.compare_values(op, a, b, at),
        }
    }

    /// Derives the comparison of a node-set with a value of another type.
    fn compare_nodes(&mut self, op: CompareOp, nodes: ExprId, value: ExprId, at: Option<&ContextPath>) -> Dnf {
        if static_type(*self.query, value) == Type::Boolean {
            return Dnf::unknown(); // an empty node-set counts as false and may well be equal
        }
        let Some(test) = value_test(op, self.query.expr(value)) else {
            return self.nodes(nodes, at, AtomTest::Exists).0.inexact();
        };
        let (dnf, is_tested) = self.nodes(nodes, at, test);
        if is_tested { dnf } else { self.add_computed(dnf, nodes, test, at) }
    }

    /// Adds a leaf that tests `expr` as a computed value, if subscriptions can share that value. When the new leaf is
    /// exact, the earlier leaves are marked as implied.
    fn add_computed(&self, mut dnf: Dnf, expr: ExprId, test: AtomTest, at: Option<&ContextPath>) -> Dnf {
        let is_shared = computed_slots(self.query, expr).is_some() && !matches!(test, AtomTest::Unequal(_));
        let Some(context) = at.filter(|_| is_shared) else { return dnf.inexact() };
        // A string function looks at the first node of a node-set only.
        let is_exact = !(matches!(test, AtomTest::Contains(_) | AtomTest::StartsWith(_)) && self.is_node_set(expr));
        for disjunct in &mut dnf.0 {
            disjunct.is_exact = is_exact;
            disjunct.exclusions.clear();
            disjunct.leaves.iter_mut().for_each(|leaf| leaf.is_implied |= is_exact);
        }
        dnf.add(&context.leaf(Some(ComputedValue::Of(expr)), test));
        dnf
    }

    /// Derives a comparison without node-set operands, such as `normalize-space(path) = 'x'` or `count(path) >= 1`.
    fn compare_values(&mut self, op: CompareOp, a: ExprId, b: ExprId, at: Option<&ContextPath>) -> Dnf {
        let (computed, constant, op) = if is_constant(self.query, b) {
            (a, b, op)
        } else if is_constant(self.query, a) {
            (b, a, op.mirrored())
        } else {
            return Dnf::unknown();
        };
        let value = self.query.expr(constant);
        let dnf = self.argument_requirements(op, computed, value, at);
        let test = match (value, static_type(*self.query, computed)) {
            // Booleans, and numbers compared with strings, need conversions that no atom test performs.
            (_, Type::Boolean) | (Expr::StringConstant(_), Type::Number) => None,
            _ => value_test(op, value),
        };
        match test {
            Some(test) => self.add_computed(dnf, computed, test, at),
            None => dnf.inexact(),
        }
    }

    /// The requirements on the node-set argument of `call` for `call op value` to be true.
    fn argument_requirements(&mut self, op: CompareOp, call: ExprId, value: Expr, at: Option<&ContextPath>) -> Dnf {
        let (Expr::Call(function, arguments) | Expr::Apply(function, arguments)) = self.query.expr(call) else {
            // The order key of an empty sequence is NaN, which passes only `!=`.
            return if op == CompareOp::NotEqual { Dnf::unknown() } else { self.not_empty(call, at) };
        };
        let test = match (function, value) {
            (Function::String | Function::NormalizeSpace, Expr::StringConstant(slot))
                if op == CompareOp::Equal && constant_class(self.constants[slot as usize]) == 0 =>
            {
                if function == Function::String { AtomTest::StringEqual(slot) } else { AtomTest::Exists }
            }
            (Function::Count, Expr::NumberConstant(slot))
                if matches!(op, CompareOp::Equal | CompareOp::Greater | CompareOp::GreaterEqual)
                    && constant_class(self.constants[slot as usize]) == 1 =>
            {
                AtomTest::Exists
            }
            _ => return Dnf::unknown(),
        };
        match self.query.list(arguments).next().filter(|argument| self.is_node_set(*argument)) {
            Some(argument) => self.nodes(argument, at, test).0.inexact(),
            None => Dnf::unknown(),
        }
    }

    fn call(&mut self, function: Function, arguments: ListId, at: Option<&ContextPath>) -> Dnf {
        let mut list = self.query.list(arguments);
        match (function, list.next(), list.next()) {
            (Function::Boolean, Some(argument), None) => self.holds(argument, at),
            (Function::Not, Some(argument), None) => self.negated(argument, at).unwrap_or_else(Dnf::unknown),
            (Function::Contains | Function::StartsWith, Some(subject), Some(needle)) => {
                let Expr::StringConstant(slot) = self.query.expr(needle) else { return Dnf::unknown() };
                let is_text = matches!(static_type(*self.query, subject), Type::String | Type::NodeSet);
                if constant_class(self.constants[slot as usize]) == 1 || !is_text {
                    return Dnf::unknown(); // everything contains the empty string
                }
                let test =
                    if function == Function::Contains { AtomTest::Contains(slot) } else { AtomTest::StartsWith(slot) };
                let (dnf, is_tested) = match self.query.expr(subject) {
                    _ if self.is_node_set(subject) => self.nodes(subject, at, test),
                    Expr::Call(Function::String, nodes) | Expr::Apply(Function::String, nodes) if nodes != NONE => {
                        let nodes = self.query.list(nodes).next().unwrap_or(subject);
                        (self.nodes(nodes, at, test).0, false)
                    }
                    _ => (Dnf::unknown(), false),
                };
                // The function reads only the first node, while a leaf accepts any node. The two agree for the context
                // node itself.
                let is_context_node = matches!(self.query.expr(subject), Expr::Path(PathStart::Context, first)
                    if self.query.steps(first).all(|step| step.axis == Axis::SelfAxis));
                match is_tested {
                    false => self.add_computed(dnf, subject, test, at),
                    true if is_context_node => dnf,
                    true if self.is_child_path(subject) => self.add_first_value(dnf, subject, test, at),
                    true => dnf.inexact(),
                }
            }
            _ => Dnf::unknown(),
        }
    }

    /// Adds a leaf that tests the first node of `path`, which makes a substring test exact. The earlier leaves are
    /// marked as implied.
    fn add_first_value(&self, mut dnf: Dnf, path: ExprId, test: AtomTest, at: Option<&ContextPath>) -> Dnf {
        let Some(context) = at else { return dnf.inexact() };
        for disjunct in &mut dnf.0 {
            disjunct.leaves.iter_mut().for_each(|leaf| leaf.is_implied = true);
        }
        dnf.add(&context.leaf(Some(ComputedValue::First(path)), test));
        dnf
    }

    /// Whether `expr` is a relative path of child and attribute steps without predicates.
    fn is_child_path(&self, expr: ExprId) -> bool {
        let Expr::Path(PathStart::Context, first) = self.query.expr(expr) else { return false };
        self.query
            .steps(first)
            .all(|step| step.predicates == NONE && matches!(step.axis, Axis::Child | Axis::Attribute))
    }

    fn is_node_set(&self, expr: ExprId) -> bool {
        static_type(*self.query, expr) == Type::NodeSet
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pattern::dnf::MAX_LEAVES;
    use sardonyx_query::ir::symbols::Symbols;
    use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};

    /// Returns the exactness, the leaves and the branches of each conjunction.
    fn pattern(text: &str) -> Vec<(bool, Vec<String>, Vec<String>)> {
        let mut symbols = Symbols::default();
        let mut parser = Parser::default();
        let parsed = parser.parse(text, &StaticContext::default(), &mut symbols).unwrap();
        let constants: Vec<_> = parsed.constants().iter().map(|constant| constant.as_ref()).collect();
        let query = parsed.query();
        let shown = |conjunction: &Conjunction| {
            let leaves = conjunction.leaves.iter().map(|leaf| leaf.atom.text(query, &symbols, &constants)).collect();
            let branches = conjunction.branches[1..].iter().map(|branch| branch.path.text(&symbols)).collect();
            (conjunction.is_exact, leaves, branches)
        };
        Pattern::new(&query, &constants).conjunctions.iter().map(shown).collect()
    }

    fn owned(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn leaves_are_grouped_by_branch() {
        let cases: [(&str, &[&str], &[&str]); 18] = [
            ("/a/b", &["/a/b exists"], &[]),
            ("/a/b[c]", &["/a/b/c exists"], &[]),
            ("/a/b[c = 1]/d", &["/a/b/c = 1", "/a/b/d exists"], &["/a/b"]),
            ("/a/b[c and .//d]", &["/a/b/c exists", "/a/b//d exists"], &["/a/b"]),
            ("//a[@k = 'x']/b[c]/d", &["//a/@k = \"x\"", "//a/b/c exists", "//a/b/d exists"], &["//a", "//a/b"]),
            ("/a[b[c]/d]/e", &["/a/b/c exists", "/a/b/d exists", "/a/e exists"], &["/a", "/a/b"]),
            ("/a[b > 2]", &["/a/b > 2"], &[]),
            ("/a and /b = 1", &["/a exists", "/b = 1"], &[]),
            ("/a/b[c = 1]/c", &["/a/b/c = 1"], &[]),
            ("/a/b[*]/c/d", &["/a/b/c/d exists"], &[]),
            ("/a/b[.//*/d]/c//e/d", &["/a/b/c//e/d exists"], &[]),
            ("/a/b[c]/*", &["/a/b/c exists"], &[]),
            ("/r[a/b = 1]/a[c]/b", &["/r/a/b = 1", "/r/a/c exists", "/r/a/b exists"], &["/r", "/r/a"]),
            ("/a/b[. = 'x']/c", &["/a/b = \"x\"", "/a/b/c exists"], &["/a/b"]),
            ("/a[b != 1]", &["/a/b != 1"], &[]),
            ("/a[contains(., 'x')]/b", &["contains(/a, \"x\")", "/a/b exists"], &["/a"]),
            ("/a[normalize-space(b) = 'x']", &["/a/b exists", "/a/(normalize-space(b)) = \"x\""], &[]),
            ("/", &[], &[]),
        ];
        for (text, leaves, branches) in cases {
            assert_eq!(pattern(text), [(true, owned(leaves), owned(branches))], "{text}");
        }
    }

    #[test]
    fn alternatives_are_conjunctions() {
        let both = [
            (true, owned(&["/a/b = 1", "/a/d exists"]), owned(&["/a"])),
            (true, owned(&["/a/c exists", "/a/d exists"]), owned(&["/a"])),
        ];
        assert_eq!(pattern("/a[b = 1 or c]/d"), both);
        assert_eq!(pattern("/a[b or not(c)]"), [(false, owned(&["/a exists"]), Vec::new())]);
        // With too many alternatives, the pattern requires less.
        let many = |name: &str| (0..100).map(|number| format!("{name} = {number}")).collect::<Vec<_>>().join(" or ");
        let found = pattern(&format!("/a[{}][{}]/d", many("b"), many("c")));
        assert_eq!((found.len(), found[0].clone()), (100, (false, owned(&["/a/b = 0"]), Vec::new())));
        // Equalities on the same value collapse into a list.
        let lists = ["/a/b = (0, … 99)", "/a/c = (0, … 99)"].map(|list| (true, owned(&[list]), Vec::new()));
        assert_eq!(pattern(&format!("/a[{} or {}]", many("b"), many("c"))), lists);
        let names: Vec<String> = (0..200).map(|number| format!("b{number}")).collect();
        assert_eq!(pattern(&format!("/a[{}]", names.join(" or "))), [(false, owned(&["/a exists"]), Vec::new())]);
    }

    #[test]
    fn large_expressions_have_moderate_patterns() {
        for step in ["/a", "/a[b]", "/a[b = 1 or c]", "//a[.//b and c]"] {
            let found = pattern(&step.repeat(5_000));
            let size: usize = found.iter().map(|(_, leaves, branches)| leaves.len() + branches.len()).sum();
            assert!(!found[0].0 && !found[0].1.is_empty() && size <= MAX_LEAVES + MAX_BRANCHES, "{step}: {size}");
        }
    }

    #[test]
    fn dropped_conditions_make_a_pattern_inexact() {
        for text in
            ["/a[1]", "/a[not(b)]", "/a/..", "/a[b = c]", "(/a)[2]", "/a[contains(.//b, 'x')]", "/a//node()[b]/c"]
        {
            let found = pattern(text);
            assert!(!found[0].0 && !found[0].1.is_empty(), "{text}: {found:?}");
        }
    }
}
