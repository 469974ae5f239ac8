//! A structured description of a join, from which the Python code writes a sentence about a notification.

use crate::plan::population::Population;
use crate::plan::streams::flows::StreamFlows;
use crate::plan::subscription::Subscription;
use sardonyx_query::describe::outline::{self as words, Node, Piece, Root};
use sardonyx_query::syntax::xscl::ast::{Aggregate, Block, Formula, NodeAt, Normal, OperatorKind, Select};

/// The parts of one subscription that a reader cares about. Joining does not use it.
#[derive(Debug)]
pub struct Outline {
    /// For each block, the path of its root and its stream (`None`: every stream).
    pub blocks: Vec<(Box<str>, Option<Box<str>>)>,
    pub roots: Vec<Root>,
    pub operators: Vec<OperatorKind>,
    /// The lower and upper bound of each operator's window. `JOIN` and `NEXT` have no lower bound, and `INF` is `None`.
    pub windows_us: Vec<(Option<i64>, Option<i64>)>,
    /// The window of the last operator or of the total. `None` means unlimited.
    pub window_us: Option<i64>,
    /// Set if the last operator is `PRECEDED BY` or its negation.
    pub look_back_us: Option<i64>,
    /// The text after `HAVING`.
    pub having: Option<Box<str>>,
    pub reads_derived: bool,
    /// The streams from which the streams of the blocks are derived (`None`: every stream).
    pub origins: Vec<Option<String>>,
    /// The left operand of each equality of the last operator, or the keys of the total.
    pub keys: Vec<Node>,
    /// The `WHERE` of the last operator; empty if it has none.
    pub condition: Vec<Piece>,
    /// Whether any operator has a `WHERE`.
    pub has_condition: bool,
    /// The aggregates of a total, each with its operand.
    pub aggregates: Vec<(Aggregate, Option<Node>)>,
    /// The comparisons after `HAVING`: the position of the aggregate, the operator and the constant.
    pub comparisons: Vec<(usize, &'static str, Box<str>)>,
    /// How `and` and `or` combine those comparisons.
    pub formula: Option<Formula>,
    /// Whether the last operator is an absence or a look-back whose blocks select the same nodes and key.
    pub is_reflexive: bool,
    pub is_quiet: bool,
    pub has_constructor: bool,
}

/// Describes a subscription. The query is parsed again, since the population keeps no syntax tree.
pub fn outline(population: &Population, subscription: &Subscription) -> Outline {
    let parsed = subscription.registration().parsed;
    let block = |block: &Block| {
        (block.nodes[0].path.clone(), block.stream.as_deref().or(subscription.stream.as_deref()).map(Box::from))
    };
    let key = &population.queries()[subscription.last_step()].key;
    let (last, total) = (parsed.operators.last(), parsed.total.as_ref());
    let node = |at: NodeAt| words::node(&parsed, at);
    let compared = last.into_iter().flat_map(|operator| &operator.equalities).map(|equality| equality.left);
    let compared = compared.filter(|operand| operand.normal != Normal::Constant);
    let keys = compared.chain(total.into_iter().flat_map(|total| &total.keys).map(|key| key.operand));
    let condition = last.and_then(|operator| operator.condition.as_ref());
    let aggregates = total.into_iter().flat_map(|total| &total.having.aggregates);
    let comparisons = total.into_iter().flat_map(|total| &total.having.comparisons);
    let reads_derived = subscription.reads.iter().any(|stream| population.is_published(stream));
    let flows = if reads_derived { StreamFlows::new(population) } else { StreamFlows::default() };
    let origins = subscription.reads.iter().flat_map(|stream| flows.upstream(stream));
    let origins = origins.map(|origin| origin.map(str::to_owned)).collect();
    Outline {
        roots: parsed.blocks.iter().map(words::root).collect(),
        keys: keys.map(|operand| node(operand.at)).collect(),
        condition: condition.map(|condition| words::condition(&parsed, condition)).unwrap_or_default(),
        has_condition: parsed.operators.iter().any(|operator| operator.condition.is_some()),
        aggregates: aggregates
            .map(|aggregate| (aggregate.function, aggregate.value.map(|operand| node(operand.at))))
            .collect(),
        comparisons: comparisons
            .map(|comparison| (comparison.aggregate, comparison.operator(), comparison.threshold.clone()))
            .collect(),
        formula: total.map(|total| total.having.formula.clone()),
        is_reflexive: key.is_reflexive,
        is_quiet: parsed.quiet.is_some(),
        has_constructor: matches!(parsed.select, Select::Construct { .. }),
        blocks: parsed.blocks.iter().map(block).collect(),
        operators: parsed.operators.iter().map(|operator| operator.kind).collect(),
        windows_us: parsed.operators.iter().map(|operator| (operator.lower_us, operator.window_us)).collect(),
        window_us: (key.window != i64::MAX).then_some(key.window),
        look_back_us: key.look_back().filter(|_| key.is_look_back()),
        having: total.map(|total| total.having.text.clone()),
        reads_derived,
        origins,
    }
}
