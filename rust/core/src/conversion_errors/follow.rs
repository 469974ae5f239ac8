//! Evaluates conversions on one document, within one budget.

use sardonyx_document::NodeId;
use sardonyx_query::eval::{EvaluateError, Evaluator, NodeRef};
use sardonyx_query::ir::cells::{Binder, ConstantRef, ExprId, Query};
use sardonyx_query::library::{Atomic, Item, Sequence, Text, effective_boolean};
use sardonyx_query::lint::conversions::Hop;
use sardonyx_query::lint::converter::{Converter, Fault};

/// A context item, and the node that it is or was computed at.
pub(super) type Located<'d> = (Item<'d>, NodeId);
type Outcome<T> = Result<T, EvaluateError>;

/// A value that a conversion cannot read.
#[derive(Clone, Debug)]
pub(super) struct Unread<'d> {
    pub(super) node: NodeId,
    pub(super) text: Text<'d>,
    pub(super) fault: Fault,
}

pub(super) fn located<'d>(node: NodeId) -> Located<'d> {
    (Item::Node(node), node)
}

/// Evaluates parts of one filter.
pub(super) struct Follower<'f, 'd> {
    pub(super) evaluator: &'f mut Evaluator<'d>,
    /// What evaluations on the document may still cost.
    pub(super) left: &'f mut u64,
    pub(super) query: Query<'d>,
    pub(super) constants: &'f [ConstantRef<'d>],
}

impl<'d> Follower<'_, 'd> {
    fn charge(&mut self, cost: u64) -> Outcome<()> {
        *self.left = self.left.saturating_sub(cost);
        if *self.left == 0 { Err(EvaluateError::CostLimit { limit: self.evaluator.cost_limit() }) } else { Ok(()) }
    }

    /// The value of an expression; it is empty if the expression fails.
    fn items(&mut self, expr: ExprId, item: &Item<'d>) -> Outcome<Sequence<'d>> {
        self.evaluator.allow(*self.left);
        let items = self.evaluator.items_at(self.query, expr, self.constants, item);
        self.charge(self.evaluator.cost())?;
        match items {
            // Matching reports that as a dead letter.
            Err(EvaluateError::Overflow(_)) => Ok(Sequence::new()),
            items => Ok(items?.unwrap_or_default()),
        }
    }

    fn select(&mut self, expr: ExprId, contexts: &[Located<'d>]) -> Outcome<Vec<Located<'d>>> {
        let mut found = Vec::new();
        for (context, node) in contexts {
            found.extend(self.items(expr, context)?.into_iter().map(|item| match item {
                Item::Node(own) => located(own),
                other => (other, *node),
            }));
        }
        Ok(found)
    }

    /// Adds the unreadable values that are found by following hops from some contexts, and converting an operand there.
    pub(super) fn read(
        &mut self,
        hops: &[Hop],
        mut contexts: Vec<Located<'d>>,
        (operand, converter): (Option<ExprId>, Converter),
        found: &mut Vec<Unread<'d>>,
    ) -> Outcome<()> {
        for (at, hop) in hops.iter().enumerate() {
            contexts = match *hop {
                _ if contexts.is_empty() => return Ok(()),
                Hop::Root => vec![located(0)],
                Hop::Select(expr) => self.select(expr, &contexts)?,
                Hop::Step(step, predicates) => {
                    let nodes = contexts.iter().filter(|(item, _)| matches!(item, Item::Node(_)));
                    let mut nodes: Vec<NodeRef> = nodes.map(|(_, node)| NodeRef::tree(*node)).collect();
                    nodes.sort_unstable();
                    nodes.dedup();
                    self.evaluator.allow(*self.left);
                    let next = self.evaluator.step_nodes(self.query, self.constants, &nodes, step, predicates);
                    self.charge(self.evaluator.cost())?;
                    next?.into_iter().filter(|node| !node.is_namespace()).map(|node| located(node.id())).collect()
                }
                Hop::Guard(condition, wanted) => {
                    let mut kept = Vec::new();
                    for context in contexts {
                        if (effective_boolean(&self.items(condition, &context.0)?) == Ok(true)) == wanted {
                            kept.push(context);
                        }
                    }
                    kept
                }
                Hop::Bind(binder, slot, value) => {
                    for context in contexts {
                        let items = self.items(value, &context.0)?;
                        let values = match binder {
                            Binder::Let => vec![items],
                            _ => items.into_iter().map(|item| Sequence::from([item])).collect(),
                        };
                        for value in values {
                            self.evaluator.bind(slot, Ok(value));
                            self.read(&hops[at + 1..], vec![context.clone()], (operand, converter), found)?;
                        }
                    }
                    return Ok(());
                }
            };
        }
        if let Some(operand) = operand {
            contexts = self.select(operand, &contexts)?;
        }
        let document = self.evaluator.document();
        for (item, node) in contexts {
            let text = match item {
                Item::Node(node) => Text::Borrowed(document.string_value(node)),
                Item::Atomic(Atomic::String(text) | Atomic::Untyped(text)) => text,
                _ => continue,
            };
            self.charge(1 + text.len() as u64 / 16)?;
            if let Some(fault) = converter.fault(&text, document) {
                self.charge(FAULT)?;
                found.push(Unread { node, text, fault });
            }
        }
        Ok(())
    }
}

/// The cost of describing and keeping an unreadable value, so that the budget bounds memory too.
const FAULT: u64 = 64;
