//! The steps that the paths of one struct share, such as `tx` in `//tx/amount` and `//tx/fee`. Fields with a shared
//! step must read from the same element. A path tree checks this among its own paths; this module covers the others.

use super::expressions;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_index::Snapshot;
use sardonyx_query::ir::cells::{Axis, Cell, ConstantRef, Expr, ExprId, NodeTest, PathStart, Query};
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::iter::successors;

/// A step to elements in the path of a field.
#[derive(Clone, Copy, Debug)]
pub(super) struct SharedStep {
    test: NodeTest,
    /// Equal for steps with the same test and predicates.
    step: usize,
    /// Equal if the paths are also the same up to the step.
    prefix: usize,
    /// How many levels the field's node is below the element, at least.
    levels: usize,
    /// Whether no `//` follows, so that `levels` is exact.
    is_exact: bool,
    /// The test and the number of the first later step that has predicates.
    lookup: Option<(NodeTest, usize)>,
}

/// The element through which a field has read its value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    step: SharedStep,
    pub(super) element: NodeId,
}

impl SharedStep {
    /// The element of this step above a field's node, and the number of nodes visited. Of nested candidates, it is the
    /// outermost.
    pub(super) fn source(self, document: &Document, names: &DocumentSymbols, node: NodeId) -> (Option<Source>, u64) {
        let passes = |id: &NodeId| match (document.node(*id), self.test) {
            (node, _) if node.kind != NodeKind::Element => false,
            (node, NodeTest::Name(symbol)) => names.passes(node.name, symbol),
            _ => true,
        };
        let mut visits = 0;
        let upwards = successors(Some(node), |id| (*id != 0).then(|| document.node(*id).parent));
        let mut candidates = upwards.inspect(|_| visits += 1).skip(self.levels);
        let element = if self.is_exact { candidates.next() } else { candidates.filter(passes).last() };
        (element.map(|element| Source { step: self, element }), visits)
    }
}

impl Source {
    /// Whether the two fields name the same element, but have read from different elements.
    pub(super) fn conflicts_with(&self, other: &Source, document: &Document) -> bool {
        let covers = |outer: &Source, inner: &Source| {
            !outer.step.is_exact && (outer.element..=document.node(outer.element).last).contains(&inner.element)
        };
        // Different prefixes, as in `//tx` and `/r/tx`, name the same element if they lead to the same parent.
        let are_siblings = || document.node(self.element).parent == document.node(other.element).parent;
        // `Param[@name = 'a']` and `Param[@name = 'b']` each identify their element, in whichever group it is.
        let lookups = self.step.lookup.zip(other.step.lookup);
        let are_lookups =
            lookups.is_some_and(|((test, step), (other_test, other))| test == other_test && step != other);
        self.step.step == other.step.step
            && !are_lookups
            && self.element != other.element
            && (self.step.prefix == other.step.prefix || are_siblings())
            && !(covers(self, other) || covers(other, self))
    }

    /// Whether the two conflict with the same sources.
    pub(super) fn is_like(&self, other: &Source) -> bool {
        let key = |source: &Source| (source.element, source.step.prefix, source.step.is_exact, source.step.lookup);
        key(self) == key(other)
    }
}

/// An expression in a form that can be compared with the expressions of other queries.
type Comparable<'a> = (Vec<Cell>, Vec<ConstantRef<'a>>);

fn comparable<'a>(query: Query<'_>, constants: &[ConstantRef<'a>], root: ExprId) -> Comparable<'a> {
    let mut cells = Vec::new();
    Query { root, ..query }.extract(&mut cells);
    let used = cells.iter().filter_map(|cell| cell.slot()).map(|slot| constants[slot as usize]).collect();
    (cells.into_iter().map(|cell| cell.map_slot(|_| 0)).collect(), used)
}

/// The position of a value in a list of distinct values. A new value is appended.
fn intern<T: PartialEq>(known: &mut Vec<T>, value: T) -> usize {
    known.iter().position(|other| *other == value).unwrap_or_else(|| {
        known.push(value);
        known.len() - 1
    })
}

/// For each field, the steps that it shares with another field, unless the path tree has both. A field is given as the
/// place of its expression in the first segment, and whether it is in the path tree.
pub(super) fn find(snapshot: &Snapshot, fields: &[((usize, u32), bool)]) -> Vec<Vec<SharedStep>> {
    if fields.iter().all(|(_, is_in_tree)| *is_in_tree) {
        return vec![Vec::new(); fields.len()];
    }
    let (mut starts, mut steps, mut prefixes) = (Vec::new(), Vec::new(), HashMap::new());
    let mut steps_of = |place| {
        let (query, constants) = expressions::source(snapshot, place);
        let mut found: Vec<SharedStep> = Vec::new();
        let Expr::Path(start, first) = query.expr(query.root) else { return found };
        let mut is_at_root = start == PathStart::Root;
        let primary = if let PathStart::Expr(id) = start { Some(comparable(query, &constants, id)) } else { None };
        let start = intern(&mut starts, (is_at_root, primary));
        let mut prefix = None;
        for written in query.steps(first) {
            let predicates = query.list(written.predicates).map(|predicate| comparable(query, &constants, predicate));
            let step = intern(&mut steps, (written.test, predicates.collect::<Vec<_>>()));
            let unused = prefixes.len();
            let longer = *prefixes.entry((start, prefix, written.axis, step)).or_insert(unused);
            prefix = Some(longer);
            let is_below_root = std::mem::take(&mut is_at_root);
            let (levels, is_exact) = match written.axis {
                Axis::Child | Axis::Attribute => (1, true),
                Axis::SelfAxis => (0, true),
                Axis::Descendant => (1, false),
                Axis::DescendantOrSelf => (0, false),
                // The path may leave the elements of its earlier steps.
                _ => {
                    found.clear();
                    continue;
                }
            };
            let lookup = query.list(written.predicates).next().map(|_| (written.test, step));
            for earlier in &mut found {
                earlier.levels += levels;
                earlier.is_exact &= is_exact;
                earlier.lookup = earlier.lookup.or(lookup);
            }
            let may_repeat = written.axis == Axis::Descendant || (written.axis == Axis::Child && !is_below_root);
            if may_repeat && matches!(written.test, NodeTest::Name(_) | NodeTest::Any) {
                let test = written.test;
                found.push(SharedStep { test, step, prefix: longer, levels: 0, is_exact: true, lookup: None });
            }
        }
        found
    };
    let mut by_field: Vec<_> = fields.iter().map(|(place, _)| steps_of(*place)).collect();
    // By step: the number of its uses, and whether a path outside the tree has it.
    let mut uses = vec![(0, false); steps.len()];
    for (found, (_, is_in_tree)) in by_field.iter().zip(fields) {
        for shared in found {
            uses[shared.step].0 += 1;
            uses[shared.step].1 |= !is_in_tree;
        }
    }
    by_field.iter_mut().for_each(|found| found.retain(|shared| matches!(uses[shared.step], (2.., true))));
    by_field
}
