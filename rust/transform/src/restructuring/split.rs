//! Splits a query into steps, which an upstream site can run, and a remainder query.
//!
//! [`StepExtractor`] replaces each step with a hole. The projection analysis then runs with all holes empty, and with
//! one hole filled at a time. The difference is the input that only steps need, and a step without such input saves
//! nothing. Filling each hole with code that reads the step's attribute gives the remainder query.

use super::constructors::{contains_constructor, content_decoder, has_reshaping, reshapes};
use super::values::{atomic_decoder, attribute_name};
use crate::projection::needs;
use sardonyx_query::library::Returns;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::ast::{
    self, Axis, Clause, Expr, Flwor, Function, Module, Name, NodeTest, Part, Path, Slot,
};
use sardonyx_query::syntax::xquery::calls::reads_focus;
use sardonyx_query::syntax::xquery::display::Written;
use std::collections::{BTreeMap, BTreeSet};

/// Steps beyond these limits are left to the site that hosts the subscription.
const MAX_STEPS: usize = 8;
const MAX_STEP_BYTES: usize = 1000;
const MAX_CONSTRUCTOR_BYTES: usize = 4000;
/// The number of nesting levels of constructors that get a variant. Queries that differ at one level may share the
/// next.
const CONSTRUCTOR_LEVELS: usize = 2;
/// The number of expressions that are examined as possible steps of one variant.
const MAX_TRIES: usize = 64;

/// A step, in the form in which it is announced to other sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestructuringStep {
    /// The name of the attribute that carries the value.
    pub name: String,
    /// `for $v0 in PATH return STEP`, where the path has no predicates.
    pub query: Written,
    /// The projection line of the elements that receive the attribute.
    pub item: String,
    /// The projection lines that are needed until the step has run, in addition to those of the remainder query.
    pub needs: Vec<String>,
    /// Whether the value is constructed content, rather than atomic values.
    pub constructs: bool,
}

/// The alternative ways to split a query. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The variant whose steps all return atomic values. Earlier releases know only this variant, and must derive the
    /// same one.
    pub atomic: Option<Variant>,
    /// Variants with constructors among their steps, the outermost constructors first.
    pub constructing: Vec<Variant>,
}

/// One way to split a query into steps and a remainder query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variant {
    /// Never empty.
    pub steps: Vec<RestructuringStep>,
    /// The projection lines that the remainder query needs once all steps have run.
    pub needs: Vec<String>,
    /// The query text and its namespace bindings. The hole of a constructing step is filled with a *placeholder*, an
    /// element that serialisation replaces with the step's value. Placeholders have a random namespace, so the text is
    /// valid only in this process.
    pub remainder: Written,
}

/// Splits a query. Returns `None` if it has no step that would make documents smaller.
pub fn split(module: &Module, limits: QueryLimits) -> Option<Split> {
    let atomic = build_variant(module, limits, None);
    let levels = if has_inner_reshaping(&module.body) { CONSTRUCTOR_LEVELS } else { 0 };
    let constructing: Vec<Variant> =
        (0..levels).map_while(|level| build_variant(module, limits, Some(level))).collect();
    (atomic.is_some() || !constructing.is_empty()).then_some(Split { atomic, constructing })
}

/// Whether a FLWOR expression contains a *reshaping* constructor, whose output may be smaller than a projection of its
/// input (see [`reshapes`]). Steps occur only inside FLWOR expressions, so this cheap test spares most queries the
/// constructing variants.
fn has_inner_reshaping(expr: &Expr) -> bool {
    let test = if matches!(expr, Expr::Flwor(_)) { has_reshaping } else { has_inner_reshaping };
    expr.operands_ref().into_iter().any(|(operand, _)| test(operand))
}

/// The number of nested constructors to skip before one becomes a step. `None` means that no constructor may.
type ConstructorLevel = Option<usize>;

fn build_variant(module: &Module, limits: QueryLimits, level: ConstructorLevel) -> Option<Variant> {
    let mut body = module.body.clone();
    let mut extractor = StepExtractor {
        slots: module.slots,
        limits,
        element_paths: BTreeMap::new(),
        lets: BTreeMap::new(),
        pinned: BTreeSet::new(),
        extracted: Vec::new(),
        tries: 0,
    };
    extractor.pin_deciding_variables(&mut body);
    extractor.search_selecting_parts(&mut body, level);
    let extracted = extractor.extracted;
    if !extracted.iter().any(|extracted_step| extracted_step.constructs == level.is_some()) {
        return None;
    }
    let fill_holes = |fill: &dyn Fn(usize) -> Option<Expr>| {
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
        // `needs` ignores `second_document`, the URI in the query's `doc()` calls, so `None` avoids a clone.
        needs(&Module { body: clear_unused_lets(fill_holes(fill)), second_document: None, ..*module })
    };
    let remainder_lines = lines(&|_| None)?;
    let additional_lines = |number: usize, expr: &Expr| {
        let all = lines(&|index| (index == number).then(|| expr.clone()))?;
        Some(all.into_iter().filter(|line| !remainder_lines.contains(line)).collect::<Vec<_>>())
    };
    let mut steps: Vec<RestructuringStep> = Vec::new();
    for (number, extracted_step) in extracted.iter().enumerate() {
        let needs = additional_lines(number, &extracted_step.expr)?;
        if needs.is_empty() {
            continue;
        }
        let [line] = &additional_lines(number, &extracted_step.attribute())?[..] else { return None };
        let item = line.strip_suffix(&extracted_step.name)?.strip_suffix("/@")?.to_owned();
        let step = RestructuringStep {
            name: extracted_step.name.clone(),
            query: extracted_step.query.clone(),
            item,
            needs,
            constructs: extracted_step.constructs,
        };
        if !steps.contains(&step) {
            steps.push(step);
        }
    }
    let remainder = fill_holes(&|number| {
        let extracted_step = &extracted[number];
        let (attribute, original) = (extracted_step.attribute(), extracted_step.expr.clone());
        let decoder = if extracted_step.constructs { content_decoder } else { atomic_decoder };
        Some(Expr::If(Box::new(attribute.clone()), Box::new(decoder(&attribute)), Box::new(original)))
    });
    // This fails unless the text parses back to the same expression. For example, the decoders may exceed `limits`.
    let remainder = Written::of(&remainder, limits)?;
    steps.iter().any(|step| step.constructs == level.is_some()).then_some(Variant {
        steps,
        needs: remainder_lines,
        remainder,
    })
}

/// A call or constructor that has been replaced with a hole.
struct ExtractedStep {
    /// The expression as it stood in the query.
    expr: Expr,
    /// The `for` variable whose subtree the step reads.
    item: Slot,
    name: String,
    query: Written,
    constructs: bool,
}

impl ExtractedStep {
    /// Returns the path `$item/@name`.
    fn attribute(&self) -> Expr {
        let name = Name { prefix: "".into(), uri: "".into(), local: self.name.as_str().into() };
        let step = ast::Step::Axis { axis: Axis::Attribute, test: NodeTest::Name(name), predicates: Vec::new() };
        Expr::Path(Box::new(Path { start: Expr::Variable(self.item), steps: vec![step] }))
    }
}

/// Replaces the steps of a query with holes. The hole of step `n` is the variable `slots + n`, which the query cannot
/// use.
struct StepExtractor {
    slots: Slot,
    limits: QueryLimits,
    /// For each `for` variable over elements, an absolute path that covers all its bindings.
    element_paths: BTreeMap<Slot, Vec<ast::Step>>,
    lets: BTreeMap<Slot, Expr>,
    /// The variables whose values must contain no steps, because they are read by other steps or by clauses that decide
    /// which tuples exist.
    pinned: BTreeSet<Slot>,
    extracted: Vec<ExtractedStep>,
    tries: usize,
}

impl StepExtractor {
    /// Collects the `let` clauses, and pins the variables that any other clause reads, except a final `order by`.
    fn pin_deciding_variables(&mut self, body: &mut Expr) {
        let mut deciding = BTreeSet::new();
        body.visit(&mut |expr| {
            let Expr::Flwor(flwor) = expr else { return };
            for (index, clause) in flwor.clauses.iter().enumerate() {
                match clause {
                    Clause::Let { slot, value } => drop(self.lets.insert(*slot, value.clone())),
                    Clause::OrderBy(_) if index + 1 == flwor.clauses.len() => {}
                    _ => clause.operands().into_iter().for_each(|operand| operand.add_variables(&mut deciding)),
                }
            }
        });
        self.pinned = self.with_dependencies(deciding);
    }

    /// Adds the variables that the `let` clauses of `slots` read, transitively.
    fn with_dependencies(&mut self, mut slots: BTreeSet<Slot>) -> BTreeSet<Slot> {
        let mut pending: Vec<Slot> = slots.iter().copied().collect();
        while let Some(slot) = pending.pop() {
            let used = self.lets.get(&slot).map(used_variables).unwrap_or_default();
            pending.extend(used.into_iter().filter(|slot| slots.insert(*slot)));
        }
        slots
    }

    /// Descends through the expressions that decide whether the query has a result. Steps are extracted only from FLWOR
    /// expressions that return an item for each tuple.
    fn search_selecting_parts(&mut self, expr: &mut Expr, level: ConstructorLevel) {
        match expr {
            Expr::Sequence(members) => members.iter_mut().for_each(|member| self.search_selecting_parts(member, level)),
            Expr::Element(element) => {
                for part in &mut element.content {
                    if let Part::Expr(expr) = part {
                        self.search_selecting_parts(expr, level);
                    }
                }
            }
            Expr::Flwor(flwor) if is_never_empty(&flwor.result, &self.lets) || copies_each_binding(flwor) => {
                self.extract_from_flwor(flwor, level);
            }
            Expr::Flwor(flwor) => {
                self.record_element_paths(flwor);
                self.search_selecting_parts(&mut flwor.result, level);
            }
            _ => {}
        }
    }

    fn record_element_paths(&mut self, flwor: &Flwor) {
        for clause in &flwor.clauses {
            if let Clause::For { slot, sequence: Expr::Path(path), .. } = clause
                && let Some(steps) = self.absolute_element_path(path)
            {
                self.element_paths.insert(*slot, steps);
            }
        }
    }

    /// Returns a path as absolute steps without predicates, if it leads only downwards and ends at elements.
    fn absolute_element_path(&self, path: &Path) -> Option<Vec<ast::Step>> {
        let mut steps = match &path.start {
            Expr::Root | Expr::Context => Vec::new(),
            Expr::Variable(slot) => self.element_paths.get(slot)?.clone(),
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

    /// Visits the clauses backwards, so that a `let` is pinned by the steps that read it before it is visited.
    fn extract_from_flwor(&mut self, flwor: &mut Flwor, level: ConstructorLevel) {
        self.record_element_paths(flwor);
        self.extract_from_expr(&mut flwor.result, level);
        for (from_end, clause) in flwor.clauses.iter_mut().rev().enumerate() {
            match clause {
                Clause::OrderBy(keys) if from_end == 0 => {
                    keys.iter_mut().for_each(|key| self.extract_from_expr(&mut key.key, None))
                }
                Clause::Let { slot, value } if !self.pinned.contains(slot) => self.extract_from_expr(value, None),
                _ => {}
            }
        }
    }

    /// Extracts the outermost steps of an expression whose context item is the document.
    fn extract_from_expr(&mut self, expr: &mut Expr, mut level: ConstructorLevel) {
        match (self.try_step(expr, level.is_some()), &mut level) {
            (Some(extracted_step), Some(levels_to_skip @ 1..)) if extracted_step.constructs => *levels_to_skip -= 1,
            (Some(extracted_step), _) => {
                let used = self.with_dependencies(used_variables(expr));
                self.pinned.extend(used);
                *expr = Expr::Variable(self.slots + self.extracted.len() as Slot);
                self.extracted.push(extracted_step);
                return;
            }
            (None, _) => {}
        }
        // The operands from this index on feed directly into the output, so only they may be constructing steps.
        let first_output_operand = match expr {
            Expr::Flwor(flwor) => return self.extract_from_flwor(flwor, level),
            Expr::Sequence(_) => 0,
            Expr::If(..) => 1,
            Expr::Element(element) => {
                let parts = element.attributes.iter().flat_map(|(_, parts)| parts);
                element.name.expr().iter().len() + parts.filter(|part| matches!(part, Part::Expr(_))).count()
            }
            _ => usize::MAX,
        };
        for (index, (operand, is_focused)) in expr.operands().into_iter().enumerate() {
            if !is_focused {
                self.extract_from_expr(operand, level.filter(|_| index >= first_output_operand));
            }
        }
    }

    /// Builds the step for a reducing call or a reshaping constructor that reads only the subtree of one `for`
    /// variable.
    fn try_step(&mut self, expr: &mut Expr, may_construct: bool) -> Option<ExtractedStep> {
        let is_call = matches!(expr, Expr::Call(function, _) if is_reducing(*function));
        let is_constructor = may_construct
            && match &*expr {
                Expr::Variable(slot) => self.lets.get(slot).is_some_and(has_reshaping),
                other => reshapes(other),
            };
        if !(is_call || is_constructor) || self.extracted.len() == MAX_STEPS || self.tries == MAX_TRIES {
            return None;
        }
        self.tries += 1;
        let used = self.with_dependencies(used_variables(expr));
        // The step gets a copy of each enclosing `let` clause that it reads.
        let mut inner = bound_variables(expr);
        for slot in &used {
            inner.extend(self.lets.get_mut(slot).map(bound_variables).unwrap_or_default());
        }
        let lets = used.difference(&inner).filter_map(|slot| Some((*slot, self.lets.get(slot)?.clone())));
        let clauses: Vec<Clause> = lets.map(|(slot, value)| Clause::Let { slot, value }).collect();
        let mut value = expr.clone();
        if !clauses.is_empty() {
            value = Expr::Flwor(Box::new(Flwor { clauses, result: value }));
        }
        let mut free = used.difference(&inner).filter(|slot| !self.lets.contains_key(slot));
        let (Some(&item), None) = (free.next(), free.next()) else { return None };
        let sequence = Expr::Path(Box::new(Path { start: Expr::Root, steps: self.element_paths.get(&item)?.clone() }));
        if !is_local(&mut value, false) || contains_constructor(&value) != is_constructor {
            return None;
        }
        let clauses = vec![Clause::For { slot: item, position: None, sequence }];
        let mut step_query = Expr::Flwor(Box::new(Flwor { clauses, result: value }));
        renumber(&mut step_query, item);
        let max_bytes = if is_constructor { MAX_CONSTRUCTOR_BYTES } else { MAX_STEP_BYTES };
        let query = Written::of(&step_query, self.limits).filter(|written| written.query.len() <= max_bytes)?;
        Some(ExtractedStep {
            expr: expr.clone(),
            item,
            name: attribute_name(&query),
            query,
            constructs: is_constructor,
        })
    }
}

/// Whether an expression returns an item or fails, on every document.
pub(super) fn is_never_empty(expr: &Expr, lets: &BTreeMap<Slot, Expr>) -> bool {
    let never_empty = |expr| is_never_empty(expr, lets);
    match expr {
        Expr::Element(_) | Expr::Literal(_) => true,
        Expr::Call(Function::Count | Function::StringLength, _) => true,
        Expr::Call(Function::Sum, arguments) => arguments.len() == 1,
        Expr::Call(function, _) => {
            matches!(function.returns(), Returns::Boolean | Returns::String | Returns::Double)
        }
        Expr::Variable(slot) => lets.get(slot).is_some_and(|value| is_never_empty(value, &BTreeMap::new())),
        Expr::Sequence(members) => members.iter().any(never_empty),
        Expr::If(_, a, b) | Expr::Arithmetic(_, a, b) => never_empty(a) && never_empty(b),
        Expr::Switch(switch) => {
            switch.cases.iter().all(|(_, result)| never_empty(result)) && never_empty(&switch.default)
        }
        _ => false,
    }
}

/// Whether a FLWOR expression returns `sx:without` of one of its `for` variables, and removes only
/// nodes below that variable. Such a call returns an item for each tuple, or fails.
fn copies_each_binding(flwor: &Flwor) -> bool {
    let Expr::Call(Function::Without, arguments) = &flwor.result else { return false };
    let [Expr::Variable(original), removed, ..] = &arguments[..] else { return false };
    flwor.clauses.iter().any(|clause| matches!(clause, Clause::For { slot, .. } if slot == original))
        && is_below(removed, &arguments[0])
}

/// Whether an expression selects only descendants and attributes below `origin`, a variable or the context item.
fn is_below(expr: &Expr, origin: &Expr) -> bool {
    let stays_inside = |step: &ast::Step| match step {
        ast::Step::Axis { axis, .. } => {
            matches!(axis, Axis::Attribute | Axis::Child | Axis::Descendant | Axis::DescendantOrSelf | Axis::SelfAxis)
        }
        ast::Step::Expr(inner) => is_below(inner, &Expr::Context),
    };
    let may_stay_in_place =
        |step: &ast::Step| matches!(step, ast::Step::Axis { axis: Axis::DescendantOrSelf | Axis::SelfAxis, .. });
    match expr {
        Expr::Path(path) => {
            path.start == *origin && path.steps.iter().all(stays_inside) && !path.steps.iter().all(may_stay_in_place)
        }
        Expr::Combine(_, a, b) => is_below(a, origin) && is_below(b, origin),
        Expr::Sequence(members) => members.iter().all(|member| is_below(member, origin)),
        Expr::Filter(primary, _) => is_below(primary, origin),
        _ => false,
    }
}

/// Whether a function returns atomic values that are usually much smaller than its arguments.
fn is_reducing(function: Function) -> bool {
    use Function::*;
    matches!(
        function,
        Count | Sum | Avg | Min | Max | DistinctValues | StringLength | Substring | SubstringBefore | SubstringAfter
    ) || matches!(function, Exists | Empty | Contains | ContainsWords | Search | StartsWith | EndsWith | Matches)
}

/// Whether an expression reads only the subtrees of its variables, and not the clock.
fn is_local(expr: &mut Expr, is_focused: bool) -> bool {
    let leads_down = |step: &ast::Step| match step {
        ast::Step::Axis { axis, .. } => {
            matches!(axis, Axis::Attribute | Axis::Child | Axis::Descendant | Axis::DescendantOrSelf | Axis::SelfAxis)
        }
        ast::Step::Expr(_) => true,
    };
    let is_node_local = match expr {
        Expr::Root | Expr::Call(Function::Root | Function::Id | Function::Lang, _) => false,
        Expr::Context => is_focused,
        Expr::Call(function, arguments) => {
            !function.uses_now() && (is_focused || !reads_focus(*function, arguments.len()))
        }
        Expr::Path(path) => path.steps.iter().all(leads_down),
        _ => true,
    };
    is_node_local
        && expr.operands().into_iter().all(|(operand, changes_focus)| is_local(operand, is_focused || changes_focus))
}

fn used_variables(expr: &Expr) -> BTreeSet<Slot> {
    let mut slots = BTreeSet::new();
    expr.add_variables(&mut slots);
    slots
}

/// Returns the variables that an expression binds directly, without those of its operands.
fn declared_slots(expr: &mut Expr) -> Vec<&mut Slot> {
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

/// Returns the variables that are bound anywhere in an expression.
fn bound_variables(expr: &mut Expr) -> BTreeSet<Slot> {
    let mut slots = BTreeSet::new();
    expr.visit(&mut |expr| slots.extend(declared_slots(expr).into_iter().map(|slot| *slot)));
    slots
}

/// Renumbers the variables consecutively, with `first` as 0, so that equal steps of different queries have the same
/// text.
fn renumber(expr: &mut Expr, first: Slot) {
    let slots = std::iter::once(first).chain(bound_variables(expr).into_iter().filter(|slot| *slot != first));
    let numbers: BTreeMap<Slot, Slot> = slots.zip(0..).collect();
    expr.visit(&mut |expr| match expr {
        Expr::Variable(slot) => *slot = numbers[slot],
        _ => declared_slots(expr).into_iter().for_each(|slot| *slot = numbers[slot]),
    });
}

/// Replaces the value of each unused `let` with the empty sequence, so that the projection analysis ignores it.
pub(super) fn clear_unused_lets(mut body: Expr) -> Expr {
    let empty_sequence = Expr::Sequence(Vec::new());
    loop {
        let (used, mut is_changed) = (used_variables(&body), false);
        body.visit(&mut |expr| {
            let Expr::Flwor(flwor) = expr else { return };
            for clause in &mut flwor.clauses {
                if let Clause::Let { slot, value } = clause
                    && !used.contains(slot)
                {
                    is_changed |= std::mem::replace(value, empty_sequence.clone()) != empty_sequence;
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

    fn atomic_variant(query: &str) -> Option<Variant> {
        split(&parse(query, &StaticContext::default()).unwrap(), QueryLimits::default())?.atomic
    }

    #[test]
    fn steps_and_what_is_left() {
        let found = atomic_variant("for $o in /a/o where $o/@k = 'x' return <r n='{count($o/l)}'>{$o/c}</r>").unwrap();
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
            // These calls decide whether there is a result.
            ("for $o in /o let $n := count($o/l) where $n > 1 return <r>{$n}</r>", &[]),
            ("for $o in /o return max($o/p)", &[]),
            ("for $o in /o return if (count($o/l) > 1) then <r/> else ()", &[]),
            // These calls read more than the subtree of one element.
            ("for $o in /a/o return count($o/../l)", &[]),
            ("for $o in /a/o return count($o/l[. = /a/k])", &[]),
            ("for $o at $i in /a/o return count($o/l[$i])", &[]),
            ("for $o in /a/o return count($o/l[. > current-date()])", &[]),
            ("for $k in /a/@k return string-length($k)", &[]),
        ];
        for (query, expected) in cases {
            let steps = atomic_variant(query).map(|found| found.steps).unwrap_or_default();
            assert_eq!(steps.iter().map(|step| &step.query.query).collect::<Vec<_>>(), *expected, "{query}");
        }
    }
}
