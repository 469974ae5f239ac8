//! Transformations as steps and a remainder query.

use super::constructors::{self, constructs, has_reshaping, reshapes};
use super::values::{self, name_of};
use crate::projection::needs;
use sardonyx_query::library::Returns;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::ast::{
    self, Axis, Clause, Expr, Flwor, Function, Module, Name, NodeTest, Part, Path, Slot,
};
use sardonyx_query::syntax::xquery::calls::reads_focus;
use sardonyx_query::syntax::xquery::display::Written;
use std::collections::{BTreeMap, BTreeSet};

/// Further steps of one transformation, and longer ones, are left to its host.
const MOST_STEPS: usize = 8;
const MOST_STEP_BYTES: usize = 1000;
const MOST_CONSTRUCTOR_BYTES: usize = 4000;
/// Levels of nested constructors that have a variant: transformations that differ in one level may share the next.
const LEVELS: usize = 2;
/// Calls of one transformation that are looked at.
const MOST_TRIES: usize = 64;

/// A step of a transformation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The name of the attribute that has its value.
    pub name: String,
    /// `for $v0 in PATH return STEP`, where the path has no predicates.
    pub query: Written,
    /// The line of the elements that have the attribute.
    pub item: String,
    /// The lines that are needed until it has been run, besides those of the remainder query.
    pub needs: Vec<String>,
    /// Whether its value is nodes that it constructs.
    pub constructs: bool,
}

/// The ways to divide a transformation: at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The variant whose steps all give atomic values. Earlier releases know only this one, and must find the same.
    pub atomic: Option<Variant>,
    /// Variants with constructors among their steps, the outermost constructors first.
    pub constructing: Vec<Variant>,
}

/// A transformation in two parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variant {
    /// At least one.
    pub steps: Vec<Step>,
    /// The lines that the remainder query needs when all steps have been run.
    pub needs: Vec<String>,
    /// The remainder query, for this process only.
    pub remainder: Written,
}

/// The steps and the remainder query of a transformation; `None` if it has no steps that would make documents smaller.
pub fn split(module: &Module, limits: QueryLimits) -> Option<Split> {
    let atomic = variant(module, limits, None);
    let levels = if has_inner_reshaping(&module.body) { LEVELS } else { 0 };
    let constructing: Vec<Variant> = (0..levels).map_while(|level| variant(module, limits, Some(level))).collect();
    (atomic.is_some() || !constructing.is_empty()).then_some(Split { atomic, constructing })
}

/// A quick test that most transformations fail: steps are inside FLWOR expressions.
fn has_inner_reshaping(expr: &Expr) -> bool {
    let test = if matches!(expr, Expr::Flwor(_)) { has_reshaping } else { has_inner_reshaping };
    expr.operands_ref().into_iter().any(|(operand, _)| test(operand))
}

/// How many nested constructors are passed over before one becomes a step; `None` where none may become a step.
type Level = Option<usize>;

fn variant(module: &Module, limits: QueryLimits, level: Level) -> Option<Variant> {
    let mut body = module.body.clone();
    let mut finder = Finder {
        slots: module.slots,
        limits,
        items: BTreeMap::new(),
        lets: BTreeMap::new(),
        fixed: BTreeSet::new(),
        found: Vec::new(),
        tries: 0,
    };
    finder.prepare(&mut body);
    finder.around(&mut body, level);
    let found = finder.found;
    if !found.iter().any(|call| call.constructs == level.is_some()) {
        return None;
    }
    let filled = |fill: &dyn Fn(usize) -> Option<Expr>| {
        let mut body = body.clone();
        body.visit(&mut |expr| {
            if let Expr::Variable(slot) = *expr
                && slot >= module.slots
            {
                *expr = fill((slot - module.slots) as usize).unwrap_or(Expr::Sequence(Vec::new()));
            }
        });
        body
    };
    let lines = |fill: &dyn Fn(usize) -> Option<Expr>| {
        needs(&Module { body: without_unused(filled(fill)), second_document: None, ..*module })
    };
    let kept = lines(&|_| None)?;
    let further = |number: usize, expr: &Expr| {
        let all = lines(&|at| (at == number).then(|| expr.clone()))?;
        Some(all.into_iter().filter(|line| !kept.contains(line)).collect::<Vec<_>>())
    };
    let mut steps: Vec<Step> = Vec::new();
    for (number, call) in found.iter().enumerate() {
        let needs = further(number, &call.expr)?;
        if needs.is_empty() {
            continue;
        }
        let [line] = &further(number, &call.attribute())?[..] else { return None };
        let item = line.strip_suffix(&call.name)?.strip_suffix("/@")?.to_owned();
        let step =
            Step { name: call.name.clone(), query: call.query.clone(), item, needs, constructs: call.constructs };
        if !steps.contains(&step) {
            steps.push(step);
        }
    }
    let remainder = filled(&|number| {
        let call = &found[number];
        let (attribute, own) = (call.attribute(), call.expr.clone());
        let read = if call.constructs { constructors::read } else { values::read };
        Some(Expr::If(Box::new(attribute.clone()), Box::new(read(&attribute)), Box::new(own)))
    });
    let remainder = Written::of(&remainder, limits)?;
    steps.iter().any(|step| step.constructs == level.is_some()).then_some(Variant { steps, needs: kept, remainder })
}

/// A call or a constructor that is a step.
struct Call {
    /// As the transformation has it.
    expr: Expr,
    /// The `for` variable that it reads.
    item: Slot,
    name: String,
    query: Written,
    constructs: bool,
}

impl Call {
    /// The path to the attribute with its value.
    fn attribute(&self) -> Expr {
        let name = Name { prefix: "".into(), uri: "".into(), local: self.name.as_str().into() };
        let step = ast::Step::Axis { axis: Axis::Attribute, test: NodeTest::Name(name), predicates: Vec::new() };
        Expr::Path(Box::new(Path { start: Expr::Variable(self.item), steps: vec![step] }))
    }
}

/// Takes the steps out of a transformation, and leaves variables beyond its own in their places.
struct Finder {
    slots: Slot,
    limits: QueryLimits,
    /// For each `for` variable of elements, a path from the document to at least all of them.
    items: BTreeMap<Slot, Vec<ast::Step>>,
    lets: BTreeMap<Slot, Expr>,
    /// Variables whose values must have no steps: other steps read them, or clauses that decide which tuples there are.
    fixed: BTreeSet<Slot>,
    found: Vec<Call>,
    tries: usize,
}

impl Finder {
    fn prepare(&mut self, body: &mut Expr) {
        let mut deciding = BTreeSet::new();
        body.visit(&mut |expr| {
            let Expr::Flwor(flwor) = expr else { return };
            for (at, clause) in flwor.clauses.iter().enumerate() {
                match clause {
                    Clause::Let { slot, value } => drop(self.lets.insert(*slot, value.clone())),
                    Clause::OrderBy(_) if at + 1 == flwor.clauses.len() => {}
                    _ => clause.operands().into_iter().for_each(|operand| operand.add_variables(&mut deciding)),
                }
            }
        });
        self.fixed = self.with_lets(deciding);
    }

    /// These variables, and those that their `let` clauses read.
    fn with_lets(&mut self, mut slots: BTreeSet<Slot>) -> BTreeSet<Slot> {
        let mut open: Vec<Slot> = slots.iter().copied().collect();
        while let Some(slot) = open.pop() {
            let read = self.lets.get(&slot).map(variables).unwrap_or_default();
            open.extend(read.into_iter().filter(|slot| slots.insert(*slot)));
        }
        slots
    }

    /// Looks for FLWOR expressions among those that decide whether there is a notification.
    fn around(&mut self, expr: &mut Expr, level: Level) {
        match expr {
            Expr::Sequence(members) => members.iter_mut().for_each(|member| self.around(member, level)),
            Expr::Element(element) => {
                for part in &mut element.content {
                    if let Part::Expr(expr) = part {
                        self.around(expr, level);
                    }
                }
            }
            Expr::Flwor(flwor) if gives_something(&flwor.result, &self.lets) => self.flwor(flwor, level),
            Expr::Flwor(flwor) => {
                self.bind(flwor);
                self.around(&mut flwor.result, level);
            }
            _ => {}
        }
    }

    fn bind(&mut self, flwor: &Flwor) {
        for clause in &flwor.clauses {
            if let Clause::For { slot, sequence: Expr::Path(path), .. } = clause
                && let Some(steps) = self.way_to_elements(path)
            {
                self.items.insert(*slot, steps);
            }
        }
    }

    /// The steps from the document on, without predicates, if they lead down to elements.
    fn way_to_elements(&self, path: &Path) -> Option<Vec<ast::Step>> {
        let mut steps = match &path.start {
            Expr::Root | Expr::Context => Vec::new(),
            Expr::Variable(slot) => self.items.get(slot)?.clone(),
            _ => return None,
        };
        let mut is_element = false;
        for step in &path.steps {
            let ast::Step::Axis {
                axis: axis @ (Axis::Child | Axis::Descendant | Axis::DescendantOrSelf), test, ..
            } = step
            else {
                return None;
            };
            is_element = *axis != Axis::DescendantOrSelf
                && matches!(test, NodeTest::Name(_) | NodeTest::Any | NodeTest::Local(_) | NodeTest::Namespace(_));
            steps.push(ast::Step::Axis { axis: *axis, test: test.clone(), predicates: Vec::new() });
        }
        is_element.then_some(steps)
    }

    /// From its end on, so that it is known of each `let` whether a step reads it.
    fn flwor(&mut self, flwor: &mut Flwor, level: Level) {
        self.bind(flwor);
        self.inside(&mut flwor.result, level);
        for (from_end, clause) in flwor.clauses.iter_mut().rev().enumerate() {
            match clause {
                Clause::OrderBy(keys) if from_end == 0 => {
                    keys.iter_mut().for_each(|key| self.inside(&mut key.key, None))
                }
                Clause::Let { slot, value } if !self.fixed.contains(slot) => self.inside(value, None),
                _ => {}
            }
        }
    }

    /// Takes the outermost steps out of an expression whose context item is the document.
    fn inside(&mut self, expr: &mut Expr, mut level: Level) {
        match (self.step(expr, level.is_some()), &mut level) {
            (Some(call), Some(above @ 1..)) if call.constructs => *above -= 1,
            (Some(call), _) => {
                let read = self.with_lets(variables(expr));
                self.fixed.extend(read);
                *expr = Expr::Variable(self.slots + self.found.len() as Slot);
                self.found.push(call);
                return;
            }
            (None, _) => {}
        }
        // The operands from this one on go straight into the value.
        let first_written = match expr {
            Expr::Flwor(flwor) => return self.flwor(flwor, level),
            Expr::Sequence(_) => 0,
            Expr::If(..) => 1,
            Expr::Element(element) => {
                let parts = element.attributes.iter().flat_map(|(_, parts)| parts);
                element.name.expr().iter().len() + parts.filter(|part| matches!(part, Part::Expr(_))).count()
            }
            _ => usize::MAX,
        };
        for (at, (operand, is_focused)) in expr.operands().into_iter().enumerate() {
            if !is_focused {
                self.inside(operand, level.filter(|_| at >= first_written));
            }
        }
    }

    fn step(&mut self, expr: &mut Expr, may_construct: bool) -> Option<Call> {
        let is_call = matches!(expr, Expr::Call(function, _) if reduces(*function));
        let is_constructor = may_construct
            && match &*expr {
                Expr::Variable(slot) => self.lets.get(slot).is_some_and(has_reshaping),
                other => reshapes(other),
            };
        if !(is_call || is_constructor) || self.found.len() == MOST_STEPS || self.tries == MOST_TRIES {
            return None;
        }
        self.tries += 1;
        let read = self.with_lets(variables(expr));
        // The step takes along the `let` clauses around it that it reads.
        let mut inner = bound(expr);
        for slot in &read {
            inner.extend(self.lets.get_mut(slot).map(bound).unwrap_or_default());
        }
        let lets = read.difference(&inner).filter_map(|slot| Some((*slot, self.lets.get(slot)?.clone())));
        let clauses: Vec<Clause> = lets.map(|(slot, value)| Clause::Let { slot, value }).collect();
        let mut value = expr.clone();
        if !clauses.is_empty() {
            value = Expr::Flwor(Box::new(Flwor { clauses, result: value }));
        }
        let mut free = read.difference(&inner).filter(|slot| !self.lets.contains_key(slot));
        let (Some(&item), None) = (free.next(), free.next()) else { return None };
        let sequence = Expr::Path(Box::new(Path { start: Expr::Root, steps: self.items.get(&item)?.clone() }));
        if !is_local(&mut value, false) || constructs(&value) != is_constructor {
            return None;
        }
        let clauses = vec![Clause::For { slot: item, position: None, sequence }];
        let mut whole = Expr::Flwor(Box::new(Flwor { clauses, result: value }));
        renumber(&mut whole, item);
        let most_bytes = if is_constructor { MOST_CONSTRUCTOR_BYTES } else { MOST_STEP_BYTES };
        let query = Written::of(&whole, self.limits).filter(|written| written.query.len() <= most_bytes)?;
        Some(Call { expr: expr.clone(), item, name: name_of(&query), query, constructs: is_constructor })
    }
}

/// Whether an expression gives an item or fails, whatever the document.
pub(super) fn gives_something(expr: &Expr, lets: &BTreeMap<Slot, Expr>) -> bool {
    let gives = |expr| gives_something(expr, lets);
    match expr {
        Expr::Element(_) | Expr::Literal(_) => true,
        Expr::Call(Function::Count | Function::StringLength, _) => true,
        Expr::Call(Function::Sum, arguments) => arguments.len() == 1,
        Expr::Call(function, _) => {
            matches!(function.returns(), Returns::Boolean | Returns::String | Returns::Double)
        }
        Expr::Variable(slot) => lets.get(slot).is_some_and(|value| gives_something(value, &BTreeMap::new())),
        Expr::Sequence(members) => members.iter().any(gives),
        Expr::If(_, a, b) | Expr::Arithmetic(_, a, b) => gives(a) && gives(b),
        Expr::Switch(switch) => switch.cases.iter().all(|(_, result)| gives(result)) && gives(&switch.default),
        _ => false,
    }
}

/// Whether a function gives atomic values that are mostly much smaller than its arguments.
fn reduces(function: Function) -> bool {
    use Function::*;
    matches!(
        function,
        Count | Sum | Avg | Min | Max | DistinctValues | StringLength | Substring | SubstringBefore | SubstringAfter
    ) || matches!(function, Exists | Empty | Contains | ContainsWords | Search | StartsWith | EndsWith | Matches)
}

/// Whether an expression reads nothing but what is inside the nodes of its variables.
fn is_local(expr: &mut Expr, is_focused: bool) -> bool {
    let leads_down = |step: &ast::Step| match step {
        ast::Step::Axis { axis, .. } => {
            matches!(axis, Axis::Attribute | Axis::Child | Axis::Descendant | Axis::DescendantOrSelf | Axis::SelfAxis)
        }
        ast::Step::Expr(_) => true,
    };
    let itself = match expr {
        Expr::Root | Expr::Call(Function::Root | Function::Id | Function::Lang, _) => false,
        Expr::Context => is_focused,
        Expr::Call(function, arguments) => {
            !function.uses_now() && (is_focused || !reads_focus(*function, arguments.len()))
        }
        Expr::Path(path) => path.steps.iter().all(leads_down),
        _ => true,
    };
    itself && expr.operands().into_iter().all(|(operand, has_own)| is_local(operand, is_focused || has_own))
}

/// The variables that an expression reads.
fn variables(expr: &Expr) -> BTreeSet<Slot> {
    let mut slots = BTreeSet::new();
    expr.add_variables(&mut slots);
    slots
}

/// The variables that an expression binds itself, not those inside its operands.
fn bindings(expr: &mut Expr) -> Vec<&mut Slot> {
    let mut slots = Vec::new();
    match expr {
        Expr::Quantified { bindings, .. } => slots.extend(bindings.iter_mut().map(|(slot, _)| slot)),
        Expr::Flwor(flwor) => {
            for clause in &mut flwor.clauses {
                match clause {
                    Clause::For { slot, position, .. } => slots.extend(std::iter::once(slot).chain(position)),
                    Clause::Let { slot, .. } => slots.push(slot),
                    Clause::GroupBy(grouping) => {
                        slots.extend(grouping.keys.iter_mut().chain(&mut grouping.others).map(|(slot, _)| slot));
                    }
                    Clause::Where(_) | Clause::OrderBy(_) => {}
                }
            }
        }
        _ => {}
    }
    slots
}

/// All variables that are bound in an expression.
fn bound(expr: &mut Expr) -> BTreeSet<Slot> {
    let mut slots = BTreeSet::new();
    expr.visit(&mut |expr| slots.extend(bindings(expr).into_iter().map(|slot| *slot)));
    slots
}

/// Numbers the variables without gaps, `first` as 0, so that equal steps of different queries are equal.
fn renumber(expr: &mut Expr, first: Slot) {
    let slots = std::iter::once(first).chain(bound(expr).into_iter().filter(|slot| *slot != first));
    let numbers: BTreeMap<Slot, Slot> = slots.zip(0..).collect();
    expr.visit(&mut |expr| match expr {
        Expr::Variable(slot) => *slot = numbers[slot],
        _ => bindings(expr).into_iter().for_each(|slot| *slot = numbers[slot]),
    });
}

/// An expression in which the `let` variables that nothing reads are empty.
pub(super) fn without_unused(mut body: Expr) -> Expr {
    let nothing = Expr::Sequence(Vec::new());
    loop {
        let (read, mut is_changed) = (variables(&body), false);
        body.visit(&mut |expr| {
            let Expr::Flwor(flwor) = expr else { return };
            for clause in &mut flwor.clauses {
                if let Clause::Let { slot, value } = clause
                    && !read.contains(slot)
                {
                    is_changed |= std::mem::replace(value, nothing.clone()) != nothing;
                }
            }
        });
        if !is_changed {
            return body;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};

    fn of(query: &str) -> Option<Variant> {
        split(&parse(query, &StaticContext::default()).unwrap(), QueryLimits::default())?.atomic
    }

    #[test]
    fn steps_and_what_is_left() {
        let found = of("for $o in /a/o where $o/@k = 'x' return <r n='{count($o/l)}'>{$o/c}</r>").unwrap();
        assert_eq!(found.needs, ["/a/o?", "/a/o?/c#", "/a/o?/@k", "/a/o?\t@k = \"x\""]);
        let [step] = &found.steps[..] else { panic!("{found:?}") };
        assert_eq!((&*step.query.query, &*step.item), ("for $v0 in /a/o return count($v0/l)", "/a/o?"));
        assert_eq!(step.needs, ["/a/o?/l"]);
    }

    #[test]
    fn steps_of_queries() {
        let cases: &[(&str, &[&str])] = &[
            ("<r>{for $o in /o[k = 1] return sum($o/p) * 2}</r>", &["for $v0 in /o return sum($v0/p)"]),
            (
                "for $a in /a, $o in $a/o let $l := $o/l let $s := <s>{count($l)}</s> return $s",
                &["for $v0 in /a/o return let $v1 := $v0/l return count($v1)"],
            ),
            (
                "for $o in /o return <r>{for $p in $o/p return substring($p, 1, 9)}</r>",
                &["for $v0 in /o/p return substring($v0, 1, 9)"],
            ),
            // They decide whether there is a result.
            ("for $o in /o let $n := count($o/l) where $n > 1 return <r>{$n}</r>", &[]),
            ("for $o in /o return max($o/p)", &[]),
            ("for $o in /o return if (count($o/l) > 1) then <r/> else ()", &[]),
            // They read more than one element.
            ("for $o in /a/o return count($o/../l)", &[]),
            ("for $o in /a/o return count($o/l[. = /a/k])", &[]),
            ("for $o at $i in /a/o return count($o/l[$i])", &[]),
            ("for $o in /a/o return count($o/l[. > current-date()])", &[]),
            ("for $k in /a/@k return string-length($k)", &[]),
        ];
        for (query, expected) in cases {
            let steps = of(query).map(|found| found.steps).unwrap_or_default();
            assert_eq!(steps.iter().map(|step| &step.query.query).collect::<Vec<_>>(), *expected, "{query}");
        }
    }
}
