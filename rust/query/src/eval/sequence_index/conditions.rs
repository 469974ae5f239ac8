//! Finds the comparisons in the conditions of a loop, and combines their candidates.

use super::order::Hull;
use super::{Comparison, Found, Let, Lets, MERGED, Places, Subject};
use crate::eval::value::{Items, LONG, Long};
use crate::eval::{Context, Evaluation};
use crate::ir::cells::{Binder, CompareOp, Expr, ExprId, Function, NONE};
use crate::library::Outcome;
use smallvec::SmallVec;

/// Larger expressions are taken to have any variable.
const MOST_CELLS: usize = 256;
/// The candidates of an `or` are merged only up to this number, because a scan may end early.
const MOST_MERGED: usize = 64;
/// Bounds the nesting of `or`, and with it the recursion.
const MOST_DEPTH: usize = 3;

/// A condition, and the truth value that it must have. Items for which it has the other value may be left out.
#[derive(Clone, Copy)]
struct Requirement {
    condition: ExprId,
    subject: Subject,
    wanted: bool,
}

type Requirements = SmallVec<Requirement, 8>;

/// The loop whose candidates are sought. See [`Evaluation::candidates`].
struct Search<'s, 'd> {
    items: Long<'s, 'd>,
    lets: &'s [Let],
    is_due: bool,
    context: Context,
}

impl<'d> Evaluation<'_, 'd> {
    /// The `let`s that an expression reads, in their order. Returns `None` unless every other variable that the expression
    /// or these `let`s read passes the test of its slot. The next charge pays for the search.
    fn lets_of(&mut self, expr: ExprId, lets: &[Let], is_allowed: impl Fn(u32) -> bool) -> Option<Lets> {
        let (mut open, mut read) = (SmallVec::<u32, 16>::from([expr]), SmallVec::<usize, 4>::new());
        for _ in 0..MOST_CELLS {
            let Some(id) = open.pop() else { return Some(read.into_iter().map(|at| lets[at]).collect()) };
            self.evaluator.meter.cost = self.evaluator.meter.cost.saturating_add(1);
            match self.query.as_expr(id) {
                Some(_) if !self.query.facts(id).has_variables() => {}
                Some(Expr::Variable(slot)) if is_allowed(slot) => {}
                Some(Expr::Variable(slot)) => {
                    let at = lets.binary_search_by_key(&slot, |(own, _)| *own).ok()?;
                    if let Err(place) = read.binary_search(&at) {
                        read.insert(place, at);
                        open.push(lets[at].1);
                    }
                }
                Some(Expr::Host(_)) => return None,
                _ => {
                    self.query.cells[id as usize].map_references(|child| {
                        open.push(child);
                        child
                    });
                }
            }
        }
        None
    }

    /// Splits a condition into a key, which depends on the subject, and an operand, which does not.
    pub(super) fn comparison(&mut self, condition: ExprId, subject: Subject, lets: &[Let]) -> Option<Comparison> {
        let (op, a, b, is_general) = match self.query.expr(condition) {
            Expr::General(op, a, b) => (op, a, b, true),
            Expr::Value(op, a, b) | Expr::Order(op, a, b) => (op, a, b, false),
            _ => return None,
        };
        let query = self.query;
        let is_of_nodes = matches!(query.expr(condition), Expr::Order(..));
        let has_focus = |expr| query.facts(expr).uses_context() || query.facts(expr).uses_position();
        let has_variables = |expr| query.facts(expr).has_variables();
        [(op, a, b), (op.mirrored(), b, a)].into_iter().find_map(|(op, key, operand)| {
            let (key_lets, operand_lets) = match subject {
                Subject::Context if has_focus(key) && !has_variables(key) && !has_focus(operand) => {
                    (Lets::new(), Lets::new())
                }
                Subject::Variable(slot) if has_variables(key) && !has_focus(key) => {
                    let own = self.lets_of(key, lets, |other| other == slot);
                    let own = own.filter(|own| !own.iter().any(|(_, value)| has_focus(*value)))?;
                    (own, self.lets_of(operand, lets, |other| other < slot)?)
                }
                Subject::Position(item, position) if query.expr(key) == Expr::Variable(position) && !is_of_nodes => {
                    (Lets::new(), self.lets_of(operand, lets, |other| other < item)?)
                }
                _ => return None,
            };
            Some(Comparison { op, is_general, is_of_nodes, key, operand, key_lets, operand_lets })
        })
    }

    /// The condition without which the body of a loop adds nothing to its value, and the `let`s before it.
    /// `is_tried`: only errors matter.
    fn guard(&self, binder: Binder, mut slot: u32, mut body: ExprId, is_tried: bool) -> Option<(Requirement, Lets)> {
        let (subject, mut lets) = (Subject::Variable(slot), Lets::new());
        let is_empty = |branch| self.query.expr(branch) == Expr::Sequence(NONE);
        let (condition, wanted) = loop {
            match self.query.expr(body) {
                Expr::Bind(inner, own, value, rest)
                    if own > slot
                        && (inner == Binder::Let || (inner == binder && !self.query.facts(value).can_fail())) =>
                {
                    lets.extend((inner == Binder::Let).then_some((own, value)));
                    (slot, body) = (own, rest);
                }
                Expr::If(condition, yes, no) if binder == Binder::For && (is_empty(yes) || is_empty(no)) => {
                    break (condition, is_empty(no));
                }
                _ if binder != Binder::For || is_tried => break (body, binder != Binder::Every),
                _ => return None,
            }
        };
        Some((Requirement { condition, subject, wanted }, lets))
    }

    #[inline(never)]
    fn search_loop(
        &mut self,
        items: Long<'_, 'd>,
        guard: Requirement,
        lets: &[Let],
        context: Context,
    ) -> Outcome<Places> {
        self.search_all(&Search { items, lets, is_due: false, context }, SmallVec::from([guard]), 0)
    }

    /// The places of the items for which the body of a loop has to be evaluated.
    #[inline]
    pub(in crate::eval) fn turns(
        &mut self,
        items: &Items<'d>,
        (binder, slot, body): (Binder, u32, ExprId),
        is_tried: bool,
        context: Context,
    ) -> Outcome<Places> {
        if let Some(long) = items.long()
            && let Some((guard, lets)) = self.guard(binder, slot, body, is_tried)
        {
            return self.search_loop(long, guard, &lets, context);
        }
        Ok(Places::all(0..items.len()))
    }

    /// The places of the items for which none of some conditions is known to be false. `is_due`: an item costs
    /// more than its entry in an index.
    #[inline(never)]
    pub(in crate::eval) fn candidates(
        &mut self,
        items: Long<'_, 'd>,
        conditions: &[(ExprId, Subject)],
        lets: &[Let],
        is_due: bool,
        context: Context,
    ) -> Outcome<Places> {
        let required = conditions.iter().map(|&(condition, subject)| Requirement { condition, subject, wanted: true });
        self.search_all(&Search { items, lets, is_due, context }, required.collect(), 0)
    }

    /// The candidates for all of some requirements. Positions and orders narrow the range, in which the most selective
    /// equality or `or` is then looked up.
    fn search_all(&mut self, search: &Search<'_, 'd>, mut open: Requirements, depth: usize) -> Outcome<Places> {
        let (Long { whole, mut range }, context, query) = (search.items.clone(), search.context, self.query);
        let (first, count, mut is_exact) = (range.start, range.len(), !open.is_empty());
        let mut equalities = SmallVec::<(Comparison, Requirement), 2>::new();
        let mut alternatives = SmallVec::<[Requirement; 2], 1>::new();
        while let Some(required @ Requirement { condition, subject, wanted }) = open.pop() {
            self.charge(1)?;
            let part = |condition| Requirement { condition, ..required };
            match (self.query.expr(condition), wanted) {
                (Expr::And(a, b), true) | (Expr::Or(a, b), false) => {
                    open.extend([part(b), part(a)]);
                    continue;
                }
                (Expr::Call(Function::Not, arguments), _) => {
                    open.push(Requirement { wanted: !wanted, ..part(self.argument(arguments, 0)) });
                    continue;
                }
                (Expr::And(a, b) | Expr::Or(a, b), _) if depth < MOST_DEPTH => alternatives.push([part(a), part(b)]),
                _ => {}
            }
            let is_position =
                |key| matches!(subject, Subject::Position(..)) || query.call(key) == Some(Function::Position);
            let hull = match self.comparison(condition, subject, search.lets) {
                None => None,
                Some(comparison) if comparison.is_of_nodes && !wanted => None,
                Some(comparison) if comparison.is_of_nodes => self.node_hull(whole, &comparison, subject, context)?,
                Some(comparison) if is_position(comparison.key) => {
                    let places = self.positions(&comparison, count, context)?.filter(|_| wanted);
                    let is_exact = comparison.op != CompareOp::Equal;
                    places.map(|places| Hull { places: first + places.start..first + places.end, is_exact })
                }
                Some(comparison) if self.query.facts(comparison.key).uses_position() => None,
                Some(comparison) => match (comparison.op, wanted) {
                    (CompareOp::Equal, true) | (CompareOp::NotEqual, false) => {
                        equalities.push((comparison, required));
                        None
                    }
                    (CompareOp::Equal | CompareOp::NotEqual, _) => None,
                    _ => self.key_hull(whole, &comparison, (subject, wanted), context)?,
                },
            };
            is_exact &= hull.as_ref().is_some_and(|hull| hull.is_exact);
            range = hull.map_or(range.clone(), |hull| hull.within(&range));
        }
        let mut best: Option<Found> = None;
        for (comparison, Requirement { subject, wanted, .. }) in equalities {
            let key = (comparison.key, subject, &comparison.key_lets[..]);
            if best.as_ref().is_none_or(|best| best.len() > 1)
                && let Some(keys) = self.keys(whole, Some(key), comparison.is_general, search.is_due)?
                && let Some(values) = self.operand_values(&comparison, count, context)?
                // `!=` is also false if either side is empty.
                && (wanted || (keys.has_one_each(whole.len()) && values.len() == 1))
                && let Some(found) = self.find_equal(&keys, &values, &range)?
                && best.as_ref().is_none_or(|best| found.len() < best.len())
            {
                best = Some(found);
            }
        }
        let mut places = self.places(best, range)?;
        for pair in alternatives {
            if places.range.len() >= LONG
                && let Some(merged) = self.search_either(search, pair, depth + 1)?
                && merged.len() < places.range.len()
            {
                places = Places::new(Some(merged[..].into()), 0..merged.len());
            }
        }
        Ok(Places { first, is_exact, ..places })
    }

    /// The candidates for either of two requirements, as places in the whole sequence; `None` if they are many.
    fn search_either(
        &mut self,
        search: &Search<'_, 'd>,
        pair: [Requirement; 2],
        depth: usize,
    ) -> Outcome<Option<Vec<u32>>> {
        let (mut merged, range) = (Vec::new(), &search.items.range);
        for required in pair {
            let places = self.search_all(search, SmallVec::from([required]), depth)?;
            let Some(places) = places.at_most(MOST_MERGED.min(range.len() / MERGED)) else { return Ok(None) };
            merged.extend(places.map(|place| (range.start + place) as u32));
        }
        self.charge(merged.len() as u64)?;
        merged.sort_unstable();
        merged.dedup();
        Ok(Some(merged))
    }
}
