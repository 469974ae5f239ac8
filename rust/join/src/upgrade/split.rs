//! Splits a path as releases 0.5.0 and 0.6.0 did, into a structure and the tests that all its subscribers must have.
//!
//! `/order/line[shop = 's1'][price > 50][cat = ('c3', 'c8')]` has the structure `/order/line[shop = 's1'][price > ?]` and
//! one test, `cat = ('c3', 'c8')`. The equality stays, because a line has one shop and so matches one such structure. The
//! threshold stays, because its measure is a single number. Any other condition with constants becomes a test.
//!
//! The stable names of restored subscriptions depend on these rules, so nothing here may change.

use crate::plan::patterns::paths::{PathBounds, PathId, Paths};
use crate::plan::patterns::selectivity::{selective_slots, slots_below};
use crate::plan::patterns::split::{SplitPath, TestContext, as_predicate, build_path, context_of, steps_of};
use crate::plan::patterns::thresholds::thresholds_of;
use sardonyx_query::ir::cells::{
    Axis, CompareOp, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, QueryBuilder, Step, Type,
};
use sardonyx_query::ir::semantics::is_positional_list;
use sardonyx_query::syntax::xscl::ast::Reference;
use std::collections::{BTreeMap, BTreeSet};

/// Which conditions become tests. Each level includes those before it, and saved states contain its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SplitLevel {
    /// Lists, negations, alternatives and other conditions without a threshold.
    Lists,
    /// Also a threshold beside other constants, as in `price * 1.19 > 50`.
    Thresholds,
    /// Also equalities.
    Equalities,
}

/// The kinds of conditions that a query allows to be split off a block.
#[derive(Clone, Copy, Debug)]
pub(super) struct SplitRules {
    /// The most thresholds and tests that the query can store for a node.
    pub(super) max_measures: usize,
    /// Whether the thresholds of the structure get measures.
    pub(super) shares_thresholds: bool,
    pub(super) level: SplitLevel,
    /// Whether a condition that few nodes may pass, such as a list, becomes a test.
    pub(super) splits_lists: bool,
}

fn conjuncts(query: Query<'_>, id: ExprId) -> Vec<ExprId> {
    match query.expr(id) {
        Expr::And(a, b) => [conjuncts(query, a), conjuncts(query, b)].concat(),
        _ => vec![id],
    }
}

impl SplitRules {
    /// Whether a node may pass many conditions that differ from this condition only in constants.
    fn is_test(self, condition: Query<'_>, threshold_slots: &[u32]) -> bool {
        let (thresholds, others): (Vec<u32>, Vec<u32>) =
            slots_below(condition, condition.root).into_iter().partition(|slot| threshold_slots.contains(slot));
        if others.is_empty() {
            return false;
        }
        let [required, listed] = [Some(0), None].map(|choice| selective_slots(condition, condition.root, choice));
        // A text may contain the words of many subscribers.
        let searches_text =
            condition.call(condition.root).is_some() && condition.facts(condition.root).kind() == Type::Boolean;
        if others.iter().all(|slot| listed.contains(slot)) {
            self.splits_lists
                && (searches_text || self.level == SplitLevel::Equalities || required.len() < listed.len())
        } else {
            thresholds.is_empty() || self.level >= SplitLevel::Thresholds
        }
    }
}

/// Splits a path as written. Returns `None` if it has no tests, unless the structure `is_needed` for its thresholds.
pub(super) fn split_path(paths: &mut Paths, written: PathId, rules: SplitRules, is_needed: bool) -> Option<SplitPath> {
    let path = Some(paths.get(written)).filter(|path| !path.text.starts_with(Reference::HOLDER))?;
    let (query, mut builder) = (path.query(), path.builder());
    let (start, mut steps) = steps_of(query)?;
    let mut thresholds = thresholds_of(query, query.root, path.parts().2);
    let shares_thresholds = rules.shares_thresholds && thresholds.len() <= rules.max_measures;
    if thresholds.len() > rules.max_measures && rules.level >= SplitLevel::Thresholds {
        thresholds.clear();
    }
    let threshold_slots: Vec<u32> = thresholds.iter().map(|threshold| threshold.slot).collect();
    // The conditions that read the same names form one test, so `a != 1 and a != 2` has the structure of `a != 3`.
    let mut tests: BTreeMap<(TestContext, String), Vec<ExprId>> = BTreeMap::new();
    let max_tests = rules.max_measures.saturating_sub(thresholds.len());
    for number in 0..steps.len() {
        let Some(context) = context_of(start, &steps, number + 1) else { continue };
        let mut kept: Vec<ExprId> = query.list(steps[number].predicates).collect();
        // A position depends on the predicates before it.
        let fixed = kept.iter().rposition(|id| query.facts(*id).is_positional()).map_or(0, |last| last + 1);
        for id in kept.split_off(fixed).into_iter().flat_map(|id| conjuncts(query, id)) {
            let condition = Query { root: id, ..query };
            let key = rules.is_test(condition, &threshold_slots).then(|| (context, names_in(paths, condition)));
            let predicate = as_predicate(&mut builder, id);
            match key.filter(|key| tests.len() < max_tests || tests.contains_key(key)) {
                Some(key) => tests.entry(key).or_default().push(predicate),
                None => kept.push(predicate),
            }
        }
        steps[number].predicates = builder.list(&kept);
    }
    if tests.is_empty() && !(is_needed && shares_thresholds && !thresholds.is_empty()) {
        return None;
    }
    let names: Vec<String> = tests.keys().map(|(context, names)| format!("{} {names}", context.step_count)).collect();
    let (root, contexts) = (build_path(&mut builder, start, &steps), tests.keys().map(|key| key.0).collect());
    let (structure, bounds) = paths.intern_structure(&builder, root, shares_thresholds, contexts, &names.join(", "));
    // Without a test on `xs:float`, the structure may have more thresholds than the path had.
    (bounds.len() + tests.len() <= rules.max_measures).then_some(())?;
    let conditions = tests.values().map(|conjuncts| {
        let root = builder.chain(conjuncts, Expr::And);
        paths.intern_condition(&builder, root)
    });
    Some(SplitPath { written, structure, bounds, conditions: conditions.collect(), entry_number: None })
}

/// The sorted names that a condition reads, as a text that is the same in every population.
fn names_in(paths: &Paths, condition: Query<'_>) -> String {
    let mut builder = QueryBuilder::default();
    let root = condition.extract(&mut builder.cells);
    let symbols: BTreeSet<u32> = builder.query(root).names().collect();
    let texts = symbols.into_iter().map(|symbol| {
        let step = Step { axis: Axis::Child, test: NodeTest::Name(symbol), predicates: NONE, next: NONE };
        let path = build_path(&mut builder, PathStart::Context, &[step]);
        sardonyx_query::ir::display::query_text(builder.query(path), &[], paths.symbols(), None)
    });
    Vec::from_iter(texts.collect::<BTreeSet<String>>()).join(" ")
}

/// Splits a root that release 0.5.0 has placed in a pattern table: all its predicates become one test.
pub(super) fn split_table_entry(paths: &mut Paths, written: PathId, table: u64, number: i64) -> Option<SplitPath> {
    let (query, mut builder) = (paths.get(written).query(), paths.get(written).builder());
    let (start, steps) = steps_of(query)?;
    let (last, earlier) = steps.split_last()?;
    let predicates: Vec<ExprId> = query.list(last.predicates).collect();
    let is_local = earlier.iter().all(|step| step.predicates == NONE) && !is_positional_list(query, last.predicates);
    let tested = &steps[steps.iter().position(|step| step.predicates != NONE)?..];
    let condition = if is_local {
        builder.chain(&predicates, Expr::And)
    } else if tested.iter().all(|step| !is_positional_list(query, step.predicates))
        && tested[1..].iter().all(|step| matches!(step.axis, Axis::Child | Axis::Attribute))
    {
        let upward = tested.iter().rev().map(|step| Step { axis: Axis::Parent, test: NodeTest::Node, ..*step });
        let mut upward: Vec<Step> = upward.collect();
        upward[0].axis = Axis::SelfAxis;
        build_path(&mut builder, PathStart::Context, &upward)
    } else {
        // count(. | path) = count(path)
        let node = builder.context_node();
        let both = builder.expr(Expr::Union(node, query.root));
        let [with_node, without] = [both, query.root].map(|nodes| builder.call(Function::Count, &[nodes]));
        builder.expr(Expr::Compare(CompareOp::Equal, with_node, without))
    };
    let bare: Vec<Step> = steps.iter().map(|step| Step { predicates: NONE, ..*step }).collect();
    let root = build_path(&mut builder, start, &bare);
    let structure = paths.intern_table(&builder, root, context_of(start, &steps, steps.len())?, table);
    let conditions = vec![paths.intern_condition(&builder, condition)];
    Some(SplitPath { written, structure, bounds: PathBounds::new(), conditions, entry_number: Some(number) })
}
