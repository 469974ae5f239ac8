//! From an expression to its pattern.

use super::parts::{Part, Parts};
use super::value::{Value, is_constant, own_slots};
use super::{Atom, AtomTest, Branch, Conjunction, Exclusion, Leaf, Pattern, TOP, constant_class};
use crate::paths::LinearPath;
use sardonyx_query::ir::cells::{
    Axis, CompareOp, ConstantRef, Expr, ExprId, Function, ListId, NONE, PathStart, Query, StepId,
};
use sardonyx_query::ir::semantics::{Type, static_type};
use smallvec::smallvec;

/// Of more branches nothing is known: each conjunction has a copy of them.
const MAX_BRANCHES: usize = 128;

pub(super) fn derive(query: &Query<'_>, constants: &[ConstantRef<'_>]) -> Pattern {
    let mut deriver = Deriver::new(query, constants);
    let parts = deriver.holds(query.root, Some(&Place::default())).0;
    let count = parts.len();
    let conjunctions = parts.into_iter().enumerate().map(|(number, Part { leaves, mut exclusions, is_exact })| {
        let is_last = number + 1 == count;
        let branches = if is_last { std::mem::take(&mut deriver.branches) } else { deriver.branches.clone() };
        exclusions.retain(|_| is_exact);
        let mut conjunction = Conjunction { leaves, branches, is_exact: is_exact && exclusions.is_empty(), exclusions };
        conjunction.simplify();
        conjunction
    });
    let conjunctions = conjunctions.collect();
    Pattern { conjunctions, has_alternatives: deriver.has_alternatives || count > 1 }
}

/// The conjunctions of a subexpression at the nodes of a path, their branches, and the place of these nodes.
pub(super) fn parts_at(
    query: &Query<'_>,
    constants: &[ConstantRef<'_>],
    expr: ExprId,
    path: &LinearPath,
) -> (Vec<Part>, Vec<Branch>, Place) {
    let mut deriver = Deriver::new(query, constants);
    let mut place = Place { path: path.clone(), branch: TOP };
    if !path.edges.is_empty() {
        deriver.branch(&mut place);
    }
    (deriver.holds(expr, Some(&place)).0, deriver.branches, place)
}

/// The nodes at which an expression is asked for.
#[derive(Clone, Default)]
pub(super) struct Place {
    path: LinearPath,
    /// The last branch on the way to them.
    pub(super) branch: usize,
}

impl Place {
    fn leaf(&self, value: Option<Value>, test: AtomTest) -> Leaf {
        Leaf { atom: Atom { path: self.path.clone(), value, test }, branch: self.branch, follows: false }
    }
}

/// The test of a value that is compared with a constant in this way.
fn value_test(op: CompareOp, constant: Expr) -> Option<AtomTest> {
    match (constant, op) {
        (Expr::StringConstant(slot) | Expr::NumberConstant(slot), CompareOp::NotEqual) => Some(AtomTest::Unequal(slot)),
        (Expr::StringConstant(slot), CompareOp::Equal) => Some(AtomTest::StringEqual(slot)),
        (Expr::NumberConstant(slot), CompareOp::Equal) => Some(AtomTest::NumberEqual(slot)),
        (Expr::NumberConstant(slot), op) => Some(AtomTest::Range(op, slot)),
        _ => None,
    }
}

struct Deriver<'q, 'c> {
    query: &'q Query<'q>,
    constants: &'c [ConstantRef<'c>],
    branches: Vec<Branch>,
    has_alternatives: bool,
}

impl<'q, 'c> Deriver<'q, 'c> {
    fn new(query: &'q Query<'q>, constants: &'c [ConstantRef<'c>]) -> Self {
        let top = Branch { path: LinearPath::default(), above: TOP, number: TOP };
        Deriver { query, constants, branches: vec![top], has_alternatives: false }
    }

    /// Makes the nodes of a place a branch.
    fn branch(&mut self, place: &mut Place) {
        let number = self.branches.len();
        self.branches.push(Branch { path: place.path.clone(), above: place.branch, number });
        place.branch = number;
    }

    /// Where an expression is true at some node of this place; none if it is not known where exactly it is asked.
    fn holds(&mut self, expr: ExprId, at: Option<&Place>) -> Parts {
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
            _ => Parts::empty(false),
        }
    }

    /// A condition with what follows from it.
    fn hinted(&mut self, hint: ExprId, condition: ExprId, at: Option<&Place>) -> Parts {
        let (mut hints, own) = (self.holds(hint, at), self.holds(condition, at));
        let is_decided = hints.0.len() == 1 && own.0.iter().all(|part| part.is_exact);
        for part in &mut hints.0 {
            part.is_exact = is_decided;
            part.leaves.iter_mut().for_each(|leaf| leaf.follows |= is_decided);
        }
        // The alternatives of a list say more than that the value is there.
        if hints.0.len() > 1 { hints } else { own.and(hints) }
    }

    /// Where a condition is not true: an exclusion, if one posting says where it is.
    fn negated(&mut self, condition: ExprId, at: Option<&Place>) -> Option<Parts> {
        let (place, before) = (at?, self.branches.len());
        let Parts(mut parts) = self.holds(condition, at);
        let branches = self.branches.clone();
        self.branches.truncate(before);
        let Part { leaves, .. } =
            parts.pop().filter(|part| parts.is_empty() && part.is_exact && part.exclusions.is_empty())?;
        let mut inner = Conjunction { leaves, branches, is_exact: true, exclusions: Vec::new() };
        inner.simplify();
        inner.leaves.retain(|leaf| !leaf.follows);
        let atom = inner.leaves.pop().filter(|leaf| inner.leaves.is_empty() && leaf.atom.test.is_posting())?.atom;
        let mut found = Parts::empty(true);
        // Predicates do not pass their errors on. Anything else has to be false, not unknown.
        if self.query.facts(condition).can_fail() && !matches!(self.query.expr(condition), Expr::Path(..)) {
            let is_here = atom.value.is_some() && atom.path.edges == place.path.edges;
            if !is_here || matches!(self.query.expr(condition), Expr::General(..)) {
                return None;
            }
            found.add(&place.leaf(atom.value.clone(), AtomTest::Exists));
        }
        found.0[0].exclusions.push(Exclusion { atom, place: place.path.clone() });
        Some(found)
    }

    /// What has to be there so that an expression is not the empty sequence.
    fn not_empty(&mut self, expr: ExprId, at: Option<&Place>) -> Parts {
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

    /// A general comparison that the normal form has left: of a sequence that is computed with a string, for example.
    fn general(&mut self, op: CompareOp, a: ExprId, b: ExprId, at: Option<&Place>) -> Parts {
        let found = self.not_empty(a, at);
        match (op, self.query.expr(b)) {
            (CompareOp::Equal, Expr::StringConstant(slot)) if static_type(*self.query, a).is_sequence() => {
                self.computed(found, a, AtomTest::StringEqual(slot), at)
            }
            _ => found.and(self.not_empty(b, at)),
        }
    }

    /// Where some node of a node-set passes a test. Whether the leaves say that; else only that there are such nodes.
    fn nodes(&mut self, expr: ExprId, at: Option<&Place>, test: AtomTest) -> (Parts, bool) {
        match self.query.expr(expr) {
            Expr::Path(start, first) => self.path(start, first, at, test),
            Expr::Union(a, b) => {
                let ((a, is_tested), (b, also)) = (self.nodes(a, at, test), self.nodes(b, at, test));
                (a.or(b), is_tested && also)
            }
            Expr::Filter(primary, _) | Expr::Intersect(primary, _) | Expr::Except(primary, _) => {
                let (found, is_tested) = self.nodes(primary, at, test);
                (found.inexact(), is_tested)
            }
            // `id(…)` selects by value; nothing is known about where.
            _ => (Parts::empty(false), false),
        }
    }

    fn path(&mut self, start: PathStart, first: StepId, at: Option<&Place>, test: AtomTest) -> (Parts, bool) {
        let mut place = match (start, at) {
            (PathStart::Root, _) => Place::default(),
            (PathStart::Context, Some(place)) => place.clone(),
            (PathStart::Context, None) => return (Parts::empty(false), false),
            (PathStart::Expr(primary), _) => return (self.nodes(primary, at, AtomTest::Exists).0.inexact(), false),
        };
        let mut found = Parts::empty(true);
        // Where steps begin that the path automaton cannot follow.
        let mut beyond: Option<(Place, StepId)> = None;
        let mut at = first;
        while at != NONE {
            let step = self.query.step(at);
            place.path.push(&step);
            if place.path.truncated && beyond.is_none() {
                beyond = place.path.followed().map(|path| (Place { path, branch: place.branch }, at));
            }
            let has_room = step.predicates == NONE || self.branches.len() < MAX_BRANCHES;
            let is_known = place.path.is_exact() && has_room;
            if is_known && step.predicates != NONE && !place.path.edges.is_empty() {
                self.branch(&mut place);
            }
            for (number, predicate) in self.query.list(step.predicates).enumerate() {
                if let (true, 0, Axis::Child, Expr::NumberConstant(slot)) =
                    (is_known, number, step.axis, self.query.expr(predicate))
                {
                    found.add(&place.leaf(Some(Value::Place(at)), AtomTest::NumberEqual(slot)));
                }
                found = found.and(self.holds(predicate, is_known.then_some(&place)));
                if let Some((place, first)) = &beyond {
                    self.along(predicate, place, (*first, step.next), &mut found);
                }
            }
            at = step.next;
        }
        let is_linear = place.path.is_exact();
        if !is_linear {
            found = found.inexact();
        }
        if place.path.edges.is_empty() {
            return (found, false);
        }
        found.add(&place.leaf(None, if is_linear { test } else { AtomTest::Exists }));
        (found, is_linear)
    }

    /// Adds the values that a predicate compares behind steps that the automaton cannot follow.
    fn along(&self, predicate: ExprId, place: &Place, steps: (StepId, StepId), found: &mut Parts) {
        match self.query.expr(predicate) {
            Expr::And(a, b) => {
                self.along(a, place, steps, found);
                self.along(b, place, steps, found);
            }
            Expr::Compare(op, nodes, value) if op != CompareOp::NotEqual => {
                if let (Expr::Path(PathStart::Context, first), Some(test)) =
                    (self.query.expr(nodes), value_test(op, self.query.expr(value)))
                {
                    found.add(&place.leaf(Some(Value::Along(smallvec![steps, (first, NONE)])), test));
                }
            }
            _ => {}
        }
    }

    fn compare(&mut self, op: CompareOp, a: ExprId, b: ExprId, at: Option<&Place>) -> Parts {
        match (self.is_node_set(a), self.is_node_set(b)) {
            (true, true) => {
                // Some pair of nodes must compare: neither side may be empty.
                let a = self.nodes(a, at, AtomTest::Exists).0;
                a.and(self.nodes(b, at, AtomTest::Exists).0).inexact()
            }
            (true, false) => self.compare_nodes(op, a, b, at),
            (false, true) => self.compare_nodes(op.mirrored(), b, a, at),
            (false, false) => self.compare_values(op, a, b, at),
        }
    }

    /// A node-set against something that is not one.
    fn compare_nodes(&mut self, op: CompareOp, nodes: ExprId, value: ExprId, at: Option<&Place>) -> Parts {
        if static_type(*self.query, value) == Type::Boolean {
            return Parts::empty(false); // an empty node-set counts as false and may well be equal
        }
        let Some(test) = value_test(op, self.query.expr(value)) else {
            return self.nodes(nodes, at, AtomTest::Exists).0.inexact();
        };
        let (found, is_tested) = self.nodes(nodes, at, test);
        if is_tested { found } else { self.computed(found, nodes, test, at) }
    }

    /// Adds the value of an expression at this place, if it is the same for many subscriptions. It decides, and what was
    /// known before follows from it.
    fn computed(&self, mut found: Parts, expr: ExprId, test: AtomTest, at: Option<&Place>) -> Parts {
        let is_shared = own_slots(self.query, expr).is_some() && !matches!(test, AtomTest::Unequal(_));
        let Some(place) = at.filter(|_| is_shared) else { return found.inexact() };
        // A string function looks at the first node of a node-set only.
        let is_exact = !(matches!(test, AtomTest::Contains(_) | AtomTest::StartsWith(_)) && self.is_node_set(expr));
        for part in &mut found.0 {
            part.is_exact = is_exact;
            part.exclusions.clear();
            part.leaves.iter_mut().for_each(|leaf| leaf.follows |= is_exact);
        }
        found.add(&place.leaf(Some(Value::Of(expr)), test));
        found
    }

    /// `string(path) = 'x'`, `normalize-space(path) = 'x'`, `count(path) >= 1` and the like.
    fn compare_values(&mut self, op: CompareOp, a: ExprId, b: ExprId, at: Option<&Place>) -> Parts {
        let (computed, constant, op) = if is_constant(self.query, b) {
            (a, b, op)
        } else if is_constant(self.query, a) {
            (b, a, op.mirrored())
        } else {
            return Parts::empty(false);
        };
        let value = self.query.expr(constant);
        let found = self.argument(op, computed, value, at);
        let test = match (value, static_type(*self.query, computed)) {
            // Truth values and numbers compare with texts in ways of their own.
            (_, Type::Boolean) | (Expr::StringConstant(_), Type::Number) => None,
            _ => value_test(op, value),
        };
        match test {
            Some(test) => self.computed(found, computed, test, at),
            None => found.inexact(),
        }
    }

    /// What has to be there so that a function of a node-set has such a value.
    fn argument(&mut self, op: CompareOp, call: ExprId, value: Expr, at: Option<&Place>) -> Parts {
        let (Expr::Call(function, arguments) | Expr::Apply(function, arguments)) = self.query.expr(call) else {
            // An order key of nothing is not a number.
            return if op == CompareOp::NotEqual { Parts::empty(false) } else { self.not_empty(call, at) };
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
            _ => return Parts::empty(false),
        };
        match self.query.list(arguments).next().filter(|argument| self.is_node_set(*argument)) {
            Some(argument) => self.nodes(argument, at, test).0.inexact(),
            None => Parts::empty(false),
        }
    }

    fn call(&mut self, function: Function, arguments: ListId, at: Option<&Place>) -> Parts {
        let mut list = self.query.list(arguments);
        match (function, list.next(), list.next()) {
            (Function::Boolean, Some(argument), None) => self.holds(argument, at),
            (Function::Not, Some(argument), None) => self.negated(argument, at).unwrap_or_else(|| Parts::empty(false)),
            (Function::Contains | Function::StartsWith, Some(subject), Some(part)) => {
                let Expr::StringConstant(slot) = self.query.expr(part) else { return Parts::empty(false) };
                let is_text = matches!(static_type(*self.query, subject), Type::String | Type::NodeSet);
                if constant_class(self.constants[slot as usize]) == 1 || !is_text {
                    return Parts::empty(false); // everything contains the empty string
                }
                let test =
                    if function == Function::Contains { AtomTest::Contains(slot) } else { AtomTest::StartsWith(slot) };
                let (found, is_tested) = match self.query.expr(subject) {
                    _ if self.is_node_set(subject) => self.nodes(subject, at, test),
                    Expr::Call(Function::String, nodes) | Expr::Apply(Function::String, nodes) if nodes != NONE => {
                        let nodes = self.query.list(nodes).next().unwrap_or(subject);
                        (self.nodes(nodes, at, test).0, false)
                    }
                    _ => (Parts::empty(false), false),
                };
                // Only the first node counts, unless it is the context node itself.
                let is_own = matches!(self.query.expr(subject), Expr::Path(PathStart::Context, first)
                    if self.query.steps(first).all(|step| step.axis == Axis::SelfAxis));
                match is_tested {
                    false => self.computed(found, subject, test, at),
                    true if is_own => found,
                    true if self.is_child_path(subject) => self.first(found, subject, test, at),
                    true => found.inexact(),
                }
            }
            _ => Parts::empty(false),
        }
    }

    /// Adds the value of a path's first node, which decides a string function. What was known before follows from it.
    fn first(&self, mut found: Parts, path: ExprId, test: AtomTest, at: Option<&Place>) -> Parts {
        let Some(place) = at else { return found.inexact() };
        for part in &mut found.0 {
            part.leaves.iter_mut().for_each(|leaf| leaf.follows = true);
        }
        found.add(&place.leaf(Some(Value::First(path)), test));
        found
    }

    /// Whether an expression has nothing but child and attribute steps without predicates.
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
    use super::super::parts::MAX_LEAVES;
    use super::*;
    use sardonyx_query::ir::symbols::Symbols;
    use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};

    /// Of each conjunction whether it is exact, its leaves and its branches.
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
    fn leaves_meet_in_branches() {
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
        // Where there are too many, less is asked for.
        let many = |name: &str| (0..100).map(|number| format!("{name} = {number}")).collect::<Vec<_>>().join(" or ");
        let found = pattern(&format!("/a[{}][{}]/d", many("b"), many("c")));
        assert_eq!((found.len(), found[0].clone()), (100, (false, owned(&["/a/b = 0"]), Vec::new())));
        // Constants that one value is compared with become a list.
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
    fn what_leaves_cannot_say_makes_them_inexact() {
        for text in
            ["/a[1]", "/a[not(b)]", "/a/..", "/a[b = c]", "(/a)[2]", "/a[contains(.//b, 'x')]", "/a//node()[b]/c"]
        {
            let found = pattern(text);
            assert!(!found[0].0 && !found[0].1.is_empty(), "{text}: {found:?}");
        }
    }
}
