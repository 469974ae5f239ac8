//! Takes the predicates of a path apart into *conjuncts*, and builds structures and conditions from them.
//!
//! `/ticket[team = ('a', 'b') and value > 50][urgent]` has three conjuncts. Without them, the path is the *skeleton*
//! `/ticket`. A predicate that cannot be evaluated on its own, such as one before a position, belongs to the skeleton.
//!
//! A saved layout has one choice for each conjunct, so a change to their number or order changes the stored format.

use super::paths::{CompiledPath, PathBounds, PathId, Paths, subexpression};
use super::selectivity::{selective_slots, slots_below};
use super::split::{TestContext, as_predicate, build_path, context_of, steps_of};
use super::thresholds::thresholds_in_condition;
use sardonyx_query::ir::cells::{
    Axis, Constant, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, QueryBuilder, Step, Type,
};
use sardonyx_query::syntax::xscl::ast::Reference;
use smallvec::SmallVec;

/// What a conjunct reads: some names at one step of the path.
///
/// The conditions that subscribers enter into one field of a search form read the same names, whatever their constants
/// and operators are. The names are symbols of one population, so a field is never stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Field {
    pub(crate) context: TestContext,
    pub(crate) names: SmallVec<u32, 2>,
}

/// The constants of a conjunct, apart from its thresholds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Constants {
    None,
    /// A node must have these values, as in `shop = 's1'`, so it passes few conjuncts that differ in them.
    Equalities,
    /// A node needs only one of the values, as in a list, or a text needs to contain them.
    Alternatives,
    /// For example, a negated value or the factor in `price * 1.19 > 50`.
    Other,
}

impl Constants {
    /// `constants` are those of `condition`, which has no cells of other expressions.
    pub(crate) fn of(condition: Query<'_>, constants: &[Constant]) -> Constants {
        let root = condition.root;
        let thresholds = thresholds_in_condition(condition, constants);
        let mut others = slots_below(condition, root);
        others.retain(|slot| thresholds.iter().all(|threshold| threshold.slot != *slot));
        let [required, listed] = [Some(0), None].map(|choice| selective_slots(condition, root, choice));
        let searches_text = condition.call(root).is_some() && condition.facts(root).kind() == Type::Boolean;
        if others.is_empty() {
            Constants::None
        } else if !others.iter().all(|slot| listed.contains(slot)) {
            Constants::Other
        } else if searches_text || required.len() < listed.len() {
            Constants::Alternatives
        } else {
            Constants::Equalities
        }
    }
}

/// How the cost of evaluating a condition at all nodes may grow with the document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cost {
    /// The condition reads only the subtree of its node, or compares other fields with constants, as `../total > 5` does.
    Local,
    /// It computes with an ancestor or with the root, as `contains(.., .)` does.
    Outside,
    /// It has a loop or a step to the side, or it leaves its node inside a nested predicate.
    Unbounded,
}

impl Cost {
    /// `condition` has no cells of other expressions.
    fn of(condition: Query<'_>) -> Cost {
        // The children of a cell come before it.
        let mut costs: Vec<Cost> = Vec::new();
        for id in 0..=condition.root {
            let when_repeated = |inner: u32| match costs.get(inner as usize) {
                Some(Cost::Outside) => Cost::Unbounded,
                _ => Cost::Local,
            };
            let mut cost = match (condition.as_step(id), condition.as_expr(id)) {
                (Some(step), _) => Cost::of_axis(step.axis).max(when_repeated(step.predicates)),
                (_, Some(Expr::Bind(..) | Expr::Range(..))) => Cost::Unbounded,
                (_, Some(Expr::Filter(_, inner) | Expr::Each(_, inner) | Expr::Map(_, inner))) => when_repeated(inner),
                (_, Some(Expr::Path(PathStart::Root, _))) => Cost::Outside,
                _ => Cost::Local,
            };
            condition.cells[id as usize].map_references(|child| {
                cost = cost.max(costs[child as usize]);
                child
            });
            costs.push(cost);
        }
        if compares_fields(condition, &costs, condition.root) { Cost::Local } else { costs[condition.root as usize] }
    }

    fn of_axis(axis: Axis) -> Cost {
        match axis {
            Axis::Parent | Axis::Ancestor | Axis::AncestorOrSelf => Cost::Outside,
            Axis::Following | Axis::FollowingSibling | Axis::Preceding | Axis::PrecedingSibling => Cost::Unbounded,
            _ => Cost::Local,
        }
    }
}

/// Whether an expression only tests paths of parent, child and attribute steps, or compares such paths with constants.
fn compares_fields(condition: Query<'_>, costs: &[Cost], id: ExprId) -> bool {
    let holds = |operand| compares_fields(condition, costs, operand);
    let is_constant = |operand| condition.facts(operand).is_closed() && costs[operand as usize] == Cost::Local;
    let is_plain =
        |step: Step| step.predicates == NONE && matches!(step.axis, Axis::Parent | Axis::Child | Axis::Attribute);
    match condition.expr(id) {
        Expr::And(a, b) | Expr::Or(a, b) => holds(a) && holds(b),
        Expr::Call(Function::Not | Function::Boolean, arguments) => condition.list(arguments).all(holds),
        Expr::Compare(_, a, b) | Expr::General(_, a, b) | Expr::Value(_, a, b) => {
            (is_constant(b) && holds(a)) || (is_constant(a) && holds(b))
        }
        Expr::Cast(_, _, operand) => holds(operand),
        Expr::Path(PathStart::Context | PathStart::Root, first) => condition.steps(first).all(is_plain),
        _ => false,
    }
}

/// Whether `condition`, which has no cells of other expressions, reads only the subtree of its node.
fn reads_only_subtree(condition: Query<'_>) -> bool {
    (0..=condition.root).all(|id| {
        condition.as_step(id).is_none_or(|step| Cost::of_axis(step.axis) == Cost::Local)
            && !matches!(condition.as_expr(id), Some(Expr::Path(PathStart::Root, _)))
            && !condition.call(id).is_some_and(Function::reads_surroundings)
    })
}

/// One operand of `and` in a predicate, or a whole predicate.
#[derive(Clone, Debug)]
pub(crate) struct Conjunct {
    id: ExprId,
    pub(crate) field: Field,
    pub(crate) constants: Constants,
    /// Whether it is the only equality on its field. Otherwise the field is a repeated element, and a node may match many
    /// structures.
    pub(crate) is_sole_equality: bool,
    pub(crate) cost: Cost,
    /// Whether its node is an element, and it reads nothing outside that element.
    pub(crate) is_self_contained: bool,
    /// Whether it is self-contained, and looks for words, substrings or patterns anywhere in a text.
    pub(crate) is_search: bool,
    /// Whether a document must have one of its constants.
    pub(crate) is_selective: bool,
    /// The bound of its threshold, if it has exactly one.
    pub(crate) bound: Option<i64>,
    /// The positions of its thresholds among the parameters of the path.
    pub(crate) parameters: SmallVec<usize, 1>,
}

/// A path whose conjuncts have been taken out of its steps.
///
/// The expressions of the steps and of the conjuncts are all in `builder`. If the path had its thresholds as parameters,
/// they are zero there, and only [`Conjunct::bound`] has the subscriber's constant.
#[derive(Debug)]
pub(crate) struct DividedPath {
    builder: QueryBuilder,
    start: PathStart,
    /// The steps of the skeleton.
    steps: Vec<Step>,
    pub(crate) conjuncts: Vec<Conjunct>,
}

/// Appends the conditions that must all hold for `id` to hold. `not(a or b)` gives `not(a)` and `not(b)`.
fn collect_conjuncts(builder: &mut QueryBuilder, id: ExprId, found: &mut Vec<ExprId>) {
    let query = builder.query(id);
    let operands = match query.expr(id) {
        Expr::And(a, b) => Some([a, b]),
        Expr::Call(Function::Not, list) => {
            let negated = query.list(list).next().map(|negated| query.expr(negated));
            match negated {
                Some(Expr::Or(a, b)) => Some([a, b].map(|operand| builder.call(Function::Not, &[operand]))),
                _ => None,
            }
        }
        _ => None,
    };
    match operands {
        Some(operands) => operands.into_iter().for_each(|operand| collect_conjuncts(builder, operand, found)),
        None => found.push(as_predicate(builder, id)),
    }
}

fn mark_sole_equalities(conjuncts: &mut [Conjunct]) {
    let mut equalities = Vec::from_iter(conjuncts.iter_mut().filter(|each| each.constants == Constants::Equalities));
    equalities.sort_unstable_by(|one, other| one.field.cmp(&other.field));
    for of_field in equalities.chunk_by_mut(|one, other| one.field == other.field) {
        if let [only] = of_field {
            only.is_sole_equality = true;
        }
    }
}

impl Conjunct {
    /// `path` is the path that `builder` was copied from, and `bounds` are those of its parameters.
    fn new(
        builder: &QueryBuilder,
        id: ExprId,
        (context, step): (TestContext, Step),
        path: &CompiledPath,
        bounds: &[i64],
    ) -> Conjunct {
        let (own, root) = subexpression(builder, id);
        let condition = own.query(root);
        let thresholds = thresholds_in_condition(condition, &own.constants);
        let slots_in_path = slots_below(builder.query(id), id);
        let parameter_of = |slot: &u32| path.thresholds.iter().position(|threshold| threshold.slot == *slot);
        let bound = match &thresholds[..] {
            [only] => Some(match parameter_of(&slots_in_path[only.slot as usize]) {
                Some(position) => bounds[position],
                None => only.bound(&own.constants),
            }),
            _ => None,
        };
        let constants = Constants::of(condition, &own.constants);
        let mut names: SmallVec<u32, 2> = condition.names().collect();
        names.sort_unstable();
        names.dedup();
        let parameters = slots_in_path.iter().filter_map(parameter_of).collect();
        let field = Field { context, names };
        let cost = Cost::of(condition);
        let is_element = matches!(step.axis, Axis::Child | Axis::Descendant)
            && matches!(step.test, NodeTest::Name(_) | NodeTest::Any);
        let is_self_contained = is_element && cost == Cost::Local && reads_only_subtree(condition);
        let searches = |function| {
            matches!(function, Function::Search | Function::ContainsWords | Function::Contains | Function::Matches)
        };
        let is_search = is_self_contained && (0..=root).filter_map(|id| condition.call(id)).any(searches);
        let is_selective = !selective_slots(condition, root, None).is_empty();
        Conjunct {
            id,
            field,
            constants,
            is_sole_equality: false,
            cost,
            is_self_contained,
            is_search,
            is_selective,
            bound,
            parameters,
        }
    }
}

impl DividedPath {
    /// Divides a path whose parameters have these `bounds`. Returns `None` if it has no conjuncts.
    pub(crate) fn new(path: &CompiledPath, bounds: &[i64]) -> Option<DividedPath> {
        if !path.has_predicates() || path.text.starts_with(Reference::HOLDER) {
            return None;
        }
        let query = path.query();
        let (start, mut steps) = steps_of(query)?;
        let mut builder = path.builder();
        let mut conjuncts = Vec::new();
        for number in 0..steps.len() {
            let Some(context) = context_of(start, &steps, number + 1) else { continue };
            let predicates: Vec<ExprId> = query.list(steps[number].predicates).collect();
            // A position depends on the predicates before it.
            let last_position = predicates.iter().rposition(|id| query.facts(*id).is_positional());
            let (fixed, movable) = predicates.split_at(last_position.map_or(0, |last| last + 1));
            let mut ids = Vec::new();
            movable.iter().for_each(|predicate| collect_conjuncts(&mut builder, *predicate, &mut ids));
            conjuncts
                .extend(ids.into_iter().map(|id| Conjunct::new(&builder, id, (context, steps[number]), path, bounds)));
            steps[number].predicates = builder.list(fixed);
        }
        mark_sole_equalities(&mut conjuncts);
        (!conjuncts.is_empty()).then_some(DividedPath { builder, start, steps, conjuncts })
    }

    pub(crate) fn intern_skeleton(&mut self, paths: &mut Paths) -> PathId {
        self.intern_structure(paths, &[], false).0
    }

    /// Interns the skeleton with the conjuncts at the positions `kept`, and returns the bounds of their thresholds. The
    /// result does not depend on the order in which the conjuncts were written.
    pub(crate) fn intern_structure(
        &mut self,
        paths: &mut Paths,
        kept: &[usize],
        is_separate: bool,
    ) -> (PathId, PathBounds) {
        let mut kept: Vec<&Conjunct> = kept.iter().map(|position| &self.conjuncts[*position]).collect();
        kept.sort_by_cached_key(|conjunct| paths.text_without_constants(&self.builder, conjunct.id));
        let mut steps = self.steps.clone();
        kept.sort_by_key(|conjunct| conjunct.field.context.step_count);
        for of_step in kept.chunk_by(|one, other| one.field.context.step_count == other.field.context.step_count) {
            let step = &mut steps[of_step[0].field.context.step_count - 1];
            let fixed = self.builder.query(of_step[0].id).list(step.predicates);
            let predicates: Vec<ExprId> = fixed.chain(of_step.iter().map(|conjunct| conjunct.id)).collect();
            step.predicates = self.builder.list(&predicates);
        }
        let root = build_path(&mut self.builder, self.start, &steps);
        paths.intern_open_structure(&self.builder, root, is_separate)
    }

    /// Interns the condition that all conjuncts at these positions hold.
    pub(crate) fn intern_conjunction(&mut self, paths: &mut Paths, positions: &[usize]) -> PathId {
        let ids: Vec<ExprId> = positions.iter().map(|position| self.conjuncts[*position].id).collect();
        let root = self.builder.chain(&ids, Expr::And);
        paths.intern_condition(&self.builder, root)
    }

    /// Interns one conjunct with its threshold as a parameter.
    pub(crate) fn intern_comparison(&self, paths: &mut Paths, position: usize) -> PathId {
        paths.intern_comparison(&self.builder, self.conjuncts[position].id)
    }
}
