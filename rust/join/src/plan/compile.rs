//! From a parsed join to queries over shared parts.

use super::bounds::{Bound, Dimension};
use super::conditions::{Condition, Expression, Input, Need};
use super::having::{Having, values_of};
use super::parts::{DefinitionId, DefinitionKey, OperandId, Parts, Reading, SourceId, SourceKind};
use super::paths::{Bounds, PathId, Paths, join};
use super::query::{Held, LATER, Output, QueryKey, QuietOperand, Side, Test, Total};
use super::reduce::{Reduced, reduce};
use super::reflexive::is_reflexive;
use super::shared::Numbers;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use sardonyx_query::syntax::xscl::ast;
use sardonyx_query::syntax::xscl::ast::{Aggregate, JoinQuery, NodeAt, Normal, Operator, OperatorKind, Select};
use smallvec::SmallVec;
use std::sync::Arc;

/// The path of the root of what a query found.
pub(crate) const NO_PATH: u32 = u32::MAX;

/// A step before it is known whether another query is the same.
#[derive(Debug)]
pub(crate) struct Compiled {
    pub(crate) key: QueryKey,
    pub(crate) left: Side,
    pub(crate) right: Side,
    pub(crate) repeats: bool,
    pub(crate) held: Held,
    /// Definitions that documents have to be searched for.
    pub(crate) wanted: Numbers,
}

/// The blocks of one subscription, reduced.
pub(crate) struct Blocks<'q> {
    query: &'q JoinQuery,
    reduced: Vec<Reduced>,
    used: Vec<Vec<bool>>,
    stream: Option<&'q Arc<str>>,
}

/// Where the nodes left of an operator are found: their definitions, by block and pattern node.
pub(crate) type Known = HashMap<NodeAt, DefinitionId, FixedState>;

/// A side of an operator while it is made: its source, and the definitions of its nodes.
pub(crate) struct Tuple {
    pub(crate) source: SourceId,
    pub(crate) known: Known,
    /// The measures that its thresholds read, and their bounds.
    bounds: Vec<(OperandId, i64)>,
}

impl Tuple {
    fn bounds(&self, is_left: bool) -> impl Iterator<Item = Bound> {
        self.bounds.iter().map(move |&(operand, least)| Bound { dimension: Dimension { is_left, operand }, least })
    }
}

/// An operator with its condition compiled, before its nodes have definitions.
pub(crate) struct Prepared<'q> {
    operator: &'q Operator,
    /// The expression of its condition, and what that reads of which nodes.
    condition: Option<(Expression, Vec<(NodeAt, Reading)>)>,
    /// Whether each partner would also match the block left of the operator, with the same key.
    is_reflexive: bool,
    /// Whether that follows from the operator's own equalities alone.
    is_reflexive_as_written: bool,
}

impl<'q> Prepared<'q> {
    /// The operator with a number among those of a query.
    pub(crate) fn new(
        blocks: &Blocks<'q>,
        number: usize,
        paths: &mut Paths,
        context: &StaticContext<'_>,
    ) -> Result<Prepared<'q>, XPathError> {
        let operator = &blocks.query.operators[number];
        let may_look_back = operator.kind == OperatorKind::Absence || operator.lower_us.is_some();
        let may_be_reflexive = may_look_back && blocks.stream(number) == blocks.stream(number + 1);
        let given = |earlier| may_be_reflexive && is_reflexive(blocks.query, number, earlier, context);
        let is_reflexive_as_written = given(&[]);
        let is_reflexive = is_reflexive_as_written || (number > 0 && given(&blocks.query.operators[..number]));
        let Some((expression, needs)) = operator.condition.as_ref().map(Expression::new) else {
            return Ok(Prepared { operator, condition: None, is_reflexive, is_reflexive_as_written });
        };
        let read = |need: &Need| Ok((need.at, Reading::Whole(paths.intern_as_written(&need.path, context)?)));
        let readings = needs.iter().map(read).collect::<Result<_, XPathError>>()?;
        Ok(Prepared { operator, condition: Some((expression, readings)), is_reflexive, is_reflexive_as_written })
    }
}

/// The whole value of an operand.
fn whole(operand: ast::Operand, paths: &mut Paths, context: &StaticContext<'_>) -> Result<Reading, XPathError> {
    let expression = match operand.normal {
        Normal::Exact => ".",
        Normal::Spaces => "normalize-space(.)",
        Normal::Lower => "lower-case(.)",
        Normal::SpacesLower => "lower-case(normalize-space(.))",
        Normal::Constant => "''",
    };
    Ok(Reading::Whole(paths.intern_as_written(expression, context)?))
}

/// The keys of a total. One without keys has a constant key on its root.
fn total_keys(total: &ast::Total) -> impl Iterator<Item = ast::Operand> {
    let constant = ast::Operand { at: NodeAt { block: 0, node: 0 }, normal: Normal::Constant };
    total.keys.iter().map(|key| key.operand).chain(total.keys.is_empty().then_some(constant))
}

/// What a total reads of which nodes: its keys, then the values that it aggregates.
pub(crate) fn total_readings(
    total: &ast::Total,
    paths: &mut Paths,
    context: &StaticContext<'_>,
) -> Result<Vec<(NodeAt, Reading)>, XPathError> {
    let values = values_of(&total.having).into_iter().map(|(kind, value)| (value, kind == Aggregate::Sum));
    let read = |(operand, is_whole): (ast::Operand, bool)| {
        Ok((operand.at, if is_whole { whole(operand, paths, context)? } else { Reading::Text(operand.normal) }))
    };
    total_keys(total).map(|key| (key, true)).chain(values).map(read).collect()
}

/// What a quiet period reads of the node of each of its keys.
pub(crate) fn quiet_readings(
    quiet: &ast::Quiet,
    paths: &mut Paths,
    context: &StaticContext<'_>,
) -> Result<Vec<(ast::Operand, Reading)>, XPathError> {
    quiet.keys.iter().map(|key| Ok((key.operand, whole(key.operand, paths, context)?))).collect()
}

impl Compiled {
    /// Gives a last step the keys of a quiet period. Its outputs are the `given` nodes.
    pub(crate) fn add_quiet(
        &mut self,
        readings: &[(ast::Operand, Reading)],
        given: &[NodeAt],
        parts: &mut Parts,
        outputs_of: &dyn Fn(u32) -> Vec<Output>,
    ) {
        let keys = readings.iter().map(|(key, reading)| {
            let output = given.iter().position(|at| *at == key.at).expect("the keys are given out");
            let operand = operand(self.key.outputs[output].definition, *reading, parts, outputs_of, &mut self.held);
            let of_total = self.key.total.as_ref().and_then(|total| total.keys.iter().position(|own| *own == operand));
            QuietOperand { place: of_total.unwrap_or(output), operand, normal: key.normal }
        });
        self.key.quiet = Some(keys.collect());
    }
}

impl<'q> Blocks<'q> {
    /// Reduces the blocks of a query to the nodes that it compares or gives out.
    pub(crate) fn new(query: &'q JoinQuery, stream: Option<&'q Arc<str>>) -> Blocks<'q> {
        let mut used: Vec<Vec<bool>> = query.blocks.iter().map(|block| vec![false; block.nodes.len()]).collect();
        for at in query.operators.iter().flat_map(Operator::nodes).chain(outputs(query)) {
            used[usize::from(at.block)][usize::from(at.node)] = true;
        }
        let reduced = query.blocks.iter().zip(&used).map(|(block, used)| reduce(block, used)).collect();
        Blocks { query, reduced, used, stream }
    }

    /// The stream that a block reads.
    fn stream(&self, number: usize) -> Option<&str> {
        self.query.blocks[number].stream.as_deref().or(self.stream.map(|stream| &**stream))
    }

    /// The source of a block and the definitions of its nodes.
    pub(crate) fn tuple(
        &self,
        number: usize,
        parts: &mut Parts,
        paths: &mut Paths,
        context: &StaticContext<'_>,
        held: &mut Held,
    ) -> Result<Tuple, XPathError> {
        let reduced = &self.reduced[number];
        let stream = self.stream(number).map(Arc::from);
        // Parsed before anything is counted: what fails leaves nothing behind.
        let mut interned: Vec<((PathId, Bounds), PathId)> = Vec::with_capacity(reduced.nodes.len());
        let mut whole: Vec<String> = Vec::with_capacity(reduced.nodes.len());
        for node in &reduced.nodes {
            whole.push(match node.parent {
                None => node.path.clone(),
                Some(parent) => join(&whole[usize::from(parent)], &node.path),
            });
            let own = match (&self.query.total, node.parent) {
                (None, _) => paths.intern(&node.path, context)?,
                (Some(total), None) if total.having.rising_total().is_some() => {
                    paths.intern_root_of_total(&node.path, context)?
                }
                // A value of a series has only the measures of its root, and one of a table has none.
                (Some(_), _) => (paths.intern_as_written(&node.path, context)?, Bounds::new()),
            };
            let from_root =
                if node.parent.is_none() { own.0 } else { paths.intern(&whole[whole.len() - 1], context)?.0 };
            interned.push((own, from_root));
        }
        let (source, _) = parts.source(SourceKind::Pattern { stream, path: interned[0].1 });
        held.sources.push(source);
        let mut definitions: Vec<DefinitionId> = Vec::with_capacity(reduced.nodes.len());
        let mut keys: Vec<DefinitionKey> = Vec::with_capacity(reduced.nodes.len());
        let mut bounds = Vec::new();
        for (node, ((path, own), from_root)) in reduced.nodes.iter().zip(interned) {
            let parent = node.parent.map(|parent| definitions[usize::from(parent)]);
            let mut key = DefinitionKey { parent, source, path, copy: 0 };
            while keys.contains(&key) {
                key.copy += 1;
            }
            let definition = parts.definition(key.clone(), Some(from_root));
            for (number, bound) in (0..).zip(&own) {
                let measure = parts.operand(definition, Reading::Measure(number));
                held.operands.push(measure);
                bounds.push((measure, *bound));
            }
            definitions.push(definition);
            keys.push(key);
        }
        held.definitions.extend(&definitions);
        let known = (0_u16..)
            .zip(&reduced.places)
            .filter_map(|(node, place)| {
                Some((NodeAt { block: number as u16, node }, definitions[usize::from((*place)?)]))
            })
            .collect();
        Ok(Tuple { source, known, bounds })
    }

    /// The nodes left of operator `number + 1` that are looked at later: what step `number` has to give out.
    pub(crate) fn needed_after(&self, number: usize) -> Vec<NodeAt> {
        let later = self.query.operators[number + 1..].iter().flat_map(Operator::nodes);
        let mut needed: Vec<NodeAt> = later
            .chain(outputs(self.query))
            .filter(|at| usize::from(at.block) <= number + 1 && self.used[usize::from(at.block)][usize::from(at.node)])
            .collect();
        needed.sort_unstable();
        needed.dedup();
        needed
    }

    /// The nodes that the whole query gives out, in order.
    pub(crate) fn outputs(&self) -> Vec<NodeAt> {
        outputs(self.query)
    }
}

fn outputs(query: &JoinQuery) -> Vec<NodeAt> {
    if let Some(total) = &query.total {
        let values = values_of(&total.having).into_iter().map(|(_, value)| value);
        return distinct(total_keys(total).chain(values).map(|operand| operand.at));
    }
    let present = query.blocks.len() as u16 - u16::from(query.is_absence());
    let selected = match &query.select {
        Select::Roots => (0..present).map(|block| NodeAt { block, node: 0 }).collect(),
        Select::Construct { variables, .. } => variables.clone(),
    };
    let mut given = match query.operators.last() {
        // Each choice of the compared nodes is absent by itself.
        Some(last) if query.is_absence() => {
            distinct(selected.into_iter().chain(last.variables().filter(|at| at.block < present)))
        }
        _ => selected,
    };
    for key in query.quiet.iter().flat_map(|quiet| &quiet.keys) {
        if !given.contains(&key.operand.at) {
            given.push(key.operand.at);
        }
    }
    given
}

/// Nodes in their order, each once.
fn distinct(nodes: impl Iterator<Item = NodeAt>) -> Vec<NodeAt> {
    let mut seen: HashSet<NodeAt, FixedState> = HashSet::default();
    nodes.filter(|at| seen.insert(*at)).collect()
}

/// What an operator left of another gives out, as a source; `given` are its nodes in the order of its outputs.
pub(crate) fn found(query: u32, given: &[NodeAt], parts: &mut Parts, held: &mut Held) -> Tuple {
    let (source, _) = parts.source(SourceKind::Found(query));
    held.sources.push(source);
    let root = parts.definition(DefinitionKey { parent: None, source, path: NO_PATH, copy: 0 }, None);
    held.definitions.push(root);
    let mut known = Known::default();
    for (place, at) in given.iter().enumerate() {
        let key = DefinitionKey { parent: Some(root), source, path: place as u32, copy: 0 };
        let definition = parts.definition(key, None);
        held.definitions.push(definition);
        known.insert(*at, definition);
    }
    Tuple { source, known, bounds: Vec::new() }
}

/// The operand of a definition; of what a query found, also those of the nodes that it was found with.
pub(crate) fn operand(
    definition: DefinitionId,
    reading: Reading,
    parts: &mut Parts,
    outputs_of: &dyn Fn(u32) -> Vec<Output>,
    held: &mut Held,
) -> OperandId {
    let operand = parts.operand(definition, reading);
    held.operands.push(operand);
    let key = parts.definitions[definition].key.clone();
    if let SourceKind::Found(query) = parts.sources[key.source].kind {
        let origin = outputs_of(query)[key.path as usize];
        self::operand(origin.definition, reading, parts, outputs_of, held);
    }
    operand
}

/// A query of one operator.
pub(crate) fn pair(
    Prepared { operator, condition, is_reflexive, is_reflexive_as_written }: Prepared<'_>,
    left: &Tuple,
    right: &Tuple,
    given: &[NodeAt],
    parts: &mut Parts,
    outputs_of: &dyn Fn(u32) -> Vec<Output>,
    mut held: Held,
) -> Compiled {
    let mut wanted = Numbers::new();
    for equality in &operator.equalities {
        let sides = [(left, equality.left), (right, equality.right)];
        let [a, b] = sides.map(|(tuple, side)| {
            let definition = tuple.known[&side.at];
            wanted.push(definition);
            operand(definition, Reading::Text(side.normal), parts, outputs_of, &mut held)
        });
        held.edges.push(parts.edge(a, b));
    }
    let output = |at: &NodeAt| match left.known.get(at) {
        Some(definition) => Output { is_left: true, definition: *definition },
        None => Output { is_left: false, definition: right.known[at] },
    };
    let read: Vec<Output> = condition.iter().flat_map(|(_, readings)| readings).map(|(at, _)| output(at)).collect();
    wanted.extend(read.iter().map(|node| node.definition));
    let condition = condition.map(|(expression, readings)| {
        let inputs = read.iter().zip(readings).map(|(node, (_, reading))| Input {
            is_left: node.is_left,
            operand: operand(node.definition, reading, parts, outputs_of, &mut held),
        });
        Condition::new(expression, inputs.collect())
    });
    let mut edges = held.edges.clone();
    edges.sort_unstable();
    edges.dedup();
    let compared = |is_left: bool| -> Vec<DefinitionId> {
        let edges = edges.iter().map(|edge| &parts.edges[*edge]);
        edges.map(|edge| parts.operands[if is_left { edge.left } else { edge.right }].definition).collect()
    };
    let outputs: SmallVec<[Output; 2]> = given.iter().map(output).collect();
    wanted.extend(
        outputs.iter().map(|output| output.definition).filter(|id| parts.definitions[*id].key.parent.is_some()),
    );
    let sides = [(true, left), (false, right)].map(|(is_left, tuple)| {
        // Like a node that is given out, one that the condition reads has to be chosen.
        let given = outputs.iter().chain(&read).filter(|node| node.is_left == is_left).map(|node| node.definition);
        side(tuple, &compared(is_left), &given.collect::<Vec<_>>(), parts)
    });
    let repeats = [(true, left), (false, right)]
        .iter()
        .any(|(is_left, tuple)| !tells_apart(tuple.source, *is_left, &outputs, parts));
    let [left_side, right_side] = sides;
    let mut bounds: Box<[Bound]> = left.bounds(true).chain(right.bounds(false)).collect();
    bounds.sort_unstable();
    let is_look_back = operator.window_us == Some(0) && operator.lower_us.is_some_and(|lower| lower < 0);
    let lower = |is_reflexive: bool| {
        operator.lower_us.filter(|lower| *lower > 0 || is_look_back || !is_reflexive).unwrap_or(LATER)
    };
    let key = QueryKey {
        kind: operator.kind,
        window: operator.window_us.unwrap_or(i64::MAX),
        lower: lower(is_reflexive),
        named_lower: lower(is_reflexive_as_written),
        is_reflexive: is_reflexive && (is_look_back || operator.kind == OperatorKind::Absence),
        edges: edges.into(),
        left: Some(left.source),
        right: right.source,
        outputs,
        bounds,
        condition,
        total: None,
        quiet: None,
    };
    Compiled { key, left: left_side, right: right_side, repeats, held, wanted }
}

/// A total, which reads its block as [`total_readings`] says and gives these nodes out.
pub(crate) fn total(
    total: &ast::Total,
    readings: &[(NodeAt, Reading)],
    tuple: &Tuple,
    given: &[NodeAt],
    parts: &mut Parts,
    mut held: Held,
) -> Compiled {
    let operands: Vec<OperandId> =
        readings.iter().map(|(at, reading)| parts.operand(tuple.known[at], *reading)).collect();
    held.operands.extend(&operands);
    let (keys, values) = operands.split_at(total_keys(total).count());
    let mut compiled = single(tuple, given, parts, held);
    compiled.key.window = total.window_us.unwrap_or(i64::MAX);
    let test = match total.having.rising_total() {
        Some(comparison) => Test::Rises {
            aggregate: total.having.aggregates[0].function,
            value: values.first().copied(),
            is_strict: comparison.is_strict,
            threshold: comparison.threshold.clone(),
        },
        None => Test::Holds(Arc::new(Having::new(&total.having, compiled.key.window, values))),
    };
    compiled.key.total = Some(Arc::new(Total { keys: keys.into(), test }));
    compiled
}

/// A query of one block.
pub(crate) fn single(tuple: &Tuple, given: &[NodeAt], parts: &Parts, held: Held) -> Compiled {
    let outputs: SmallVec<[Output; 2]> =
        given.iter().map(|at| Output { is_left: false, definition: tuple.known[at] }).collect();
    let definitions: Vec<DefinitionId> = outputs.iter().map(|output| output.definition).collect();
    let root = parts.sources[tuple.source].definitions[0];
    let wanted = definitions.iter().copied().chain([root]).collect();
    let repeats = !tells_apart(tuple.source, false, &outputs, parts);
    let right = side(tuple, &[], &definitions, parts);
    let mut bounds: Box<[Bound]> = tuple.bounds(false).collect();
    bounds.sort_unstable();
    let key = QueryKey {
        kind: OperatorKind::Join,
        window: 0,
        lower: LATER,
        named_lower: LATER,
        is_reflexive: false,
        edges: [].into(),
        left: None,
        right: tuple.source,
        outputs,
        bounds,
        condition: None,
        total: None,
        quiet: None,
    };
    Compiled { key, left: Side::default(), right, repeats, held, wanted }
}

/// The nodes that a query needs of a source.
fn side(tuple: &Tuple, compared: &[DefinitionId], given: &[DefinitionId], parts: &Parts) -> Side {
    let mut nodes: Vec<DefinitionId> = Vec::new();
    let mut sensitive: Vec<u32> = Vec::new();
    for id in compared.iter().chain(given) {
        let mut way = vec![*id];
        while let Some(parent) = parts.definitions[way[way.len() - 1]].key.parent {
            way.push(parent);
        }
        // Between the root and the node: others may hang from it too.
        sensitive.extend(way[1..].iter().map(|above| parts.definitions[*above].slot));
        way.reverse();
        nodes.extend(way);
    }
    nodes.push(parts.sources[tuple.source].definitions[0]);
    let depth = |id: &DefinitionId| std::iter::successors(Some(*id), |at| parts.definitions[*at].key.parent).count();
    nodes.sort_unstable_by_key(|id| (depth(id), *id));
    nodes.dedup();
    sensitive.extend(given.iter().map(|id| parts.definitions[*id].slot));
    // The largest measure of several nodes does not tell which of them passes.
    let measured = tuple.bounds.iter().map(|(operand, _)| parts.operands[*operand].definition);
    sensitive.extend(measured.map(|id| parts.definitions[id].slot));
    for id in compared {
        if compared.iter().filter(|other| *other == id).count() > 1 {
            sensitive.push(parts.definitions[*id].slot);
        }
    }
    sensitive.sort_unstable();
    sensitive.dedup();
    Side { nodes: nodes.into(), sensitive: sensitive.into() }
}

/// Whether different tuples of a source always differ in the nodes given out (or in their documents).
fn tells_apart(source: SourceId, is_left: bool, outputs: &[Output], parts: &Parts) -> bool {
    let given = |id: &DefinitionId| outputs.iter().any(|output| output.is_left == is_left && output.definition == *id);
    let definitions = &parts.sources[source].definitions;
    match parts.sources[source].kind {
        SourceKind::Pattern { .. } => given(&definitions[0]),
        SourceKind::Found(_) => definitions[1..].iter().all(given),
    }
}
