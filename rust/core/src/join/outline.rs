//! What a join asks, in parts from which a sentence about one of its notifications can be made.

use super::population::Population;
use super::query::Subscription;
use crate::xscl::ast::{Block, OperatorKind};

/// The parts of a join.
#[derive(Debug)]
pub struct Outline {
    /// For each block the path of its root, and the stream that it reads (None: every stream).
    pub blocks: Vec<(Box<str>, Option<Box<str>>)>,
    /// The operators between them.
    pub operators: Vec<OperatorKind>,
    /// The window of the last operator or of the total, in microseconds; None: unlimited.
    pub window_us: Option<i64>,
    /// What follows `HAVING`.
    pub having: Option<Box<str>>,
    /// Whether it reads a stream that a join publishes.
    pub reads_derived: bool,
}

/// The outline of a subscription.
pub fn outline(population: &Population, subscription: &Subscription) -> Outline {
    let parsed = subscription.registration().parsed;
    let block = |block: &Block| {
        (block.nodes[0].path.clone(), block.stream.as_deref().or(subscription.stream.as_deref()).map(Box::from))
    };
    let window = population.queries()[subscription.last_step()].key.window;
    Outline {
        blocks: parsed.blocks.iter().map(block).collect(),
        operators: parsed.operators.iter().map(|operator| operator.kind).collect(),
        window_us: (window != i64::MAX).then_some(window),
        having: parsed.total.map(|total| total.text),
        reads_derived: subscription.reads.iter().any(|stream| population.is_published(stream)),
    }
}
