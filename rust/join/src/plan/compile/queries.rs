//! Compiles the blocks and operators of a parsed join into queries over shared parts.
//!
//! Each block is reduced to the pattern nodes that matter, and becomes a `CompiledSide`. An operator joins two sides
//! into a `CompiledStep`. In a chain, the *outputs* of a step (the nodes that its result consists of) become the left
//! side of the next step. `steps.rs` drives these functions.
//!
//! Every part that is acquired here is recorded in `PartReferences`, so that it can be released again.

use super::layouts::SharedPaths;
use super::reflexive::{is_reflexive, mirror_image};
use crate::collections::persistent::IdList;
use crate::plan::conditions::{Condition, ConditionInput, Expression, InputSpec};
use crate::plan::pairs::step_groups::{GroupedStep, StepNumber};
use crate::plan::parts::{
    MentionPaths, NO_PATH, OperandId, Parts, PatternNodeId, PatternNodeKey, QueryId, Reading, SourceId, SourceKind,
};
use crate::plan::patterns::bounds::{Bound, Dimension};
use crate::plan::patterns::graph_minor::{ReducedBlock, ReducedNode, reduce};
use crate::plan::patterns::paths::{PathBounds, PathId, Paths, join_paths};
use crate::plan::patterns::walks::Walk;
use crate::plan::query::{
    MirroredInput, PartReferences, QueryKey, QueryOutput, QuerySide, QuietOperand, STRICTLY_LATER, Total, TotalTest,
    WrittenPath,
};
use crate::plan::streams::root_paths::root_path_of;
use crate::plan::totals::having::{Having, aggregated_values};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::library::references::BARE_REFERENCE_XPATH;
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use sardonyx_query::syntax::xscl::ast::{
    self, Aggregate, JoinQuery, MentionSide, NodeAt, Normal, Operator, OperatorKind, Select,
};
use smallvec::SmallVec;
use std::sync::Arc;

/// A query before it is interned in the population. `Query` describes the fields.
#[derive(Debug)]
pub(crate) struct CompiledStep {
    pub(crate) key: QueryKey,
    pub(crate) left: QuerySide,
    pub(crate) right: QuerySide,
    pub(crate) may_repeat: bool,
    pub(crate) references: PartReferences,
    pub(crate) searched_nodes: IdList,
}

/// The blocks of one subscription, each reduced to its graph minor.
pub(crate) struct ReducedBlocks<'q> {
    pub(crate) query: &'q JoinQuery,
    pub(crate) reduced: Vec<ReducedBlock>,
    /// For each block and node, whether the node is compared or output.
    used: Vec<Vec<bool>>,
    pub(super) stream: Option<&'q Arc<str>>,
}

/// Maps a position in the syntax tree (block and node) to the shared pattern node.
type NodeMap = HashMap<NodeAt, PatternNodeId, FixedState>;

/// One side of an operator: a block, or the partial matches of the previous step.
pub(super) struct CompiledSide {
    pub(super) source: SourceId,
    nodes: NodeMap,
    /// For each threshold, the operand that holds the measure, and the bound.
    bounds: Vec<(OperandId, i64)>,
    /// The previous step, if that is in a step group.
    after: Option<GroupedStep>,
}

impl CompiledSide {
    /// Restricts the partial matches of a step group to those of one step.
    pub(super) fn require_step(
        &mut self,
        query: QueryId,
        number: StepNumber,
        parts: &mut Parts,
        references: &mut PartReferences,
    ) {
        let root = parts.sources[self.source].pattern_nodes[0];
        let operands = [0, 1].map(|number| parts.acquire_operand(root, Reading::Members(number)));
        references.operands.extend(operands);
        self.bounds.extend(operands.into_iter().zip([number.into(), !i64::from(number)]));
        self.after = Some(GroupedStep { query, number });
    }

    fn bounds(&self, is_left: bool) -> impl Iterator<Item = Bound> {
        self.bounds.iter().map(move |&(operand, min)| Bound { dimension: Dimension { is_left, operand }, min })
    }
}

/// An operator whose `WHERE` has been compiled. This can fail, so it happens before any part is acquired.
pub(super) struct PreparedOperator<'q> {
    operator: &'q Operator,
    /// With `sx:mentions`, what its equality reads on the left and on the right.
    mentions: Option<[Reading; 2]>,
    /// The expression, and for each of its inputs the node and the value to read there.
    condition: Option<(Expression, Vec<(NodeAt, Reading)>)>,
    /// Whether the condition reads both sides.
    compares_sides: bool,
    /// See [`QueryKey::mirrored_inputs`].
    mirrored: Option<Vec<(NodeAt, Reading)>>,
    /// Whether every partner also matches the left block, with the same key (`reflexive.rs`).
    is_reflexive: bool,
    /// Whether the operator is reflexive without the equalities of earlier steps. Stable names depend on this.
    is_reflexive_as_written: bool,
}

impl<'q> PreparedOperator<'q> {
    /// The values that the equalities read on the left, and those that the condition reads.
    pub(super) fn readings(&self) -> impl Iterator<Item = (NodeAt, Reading)> {
        let compared =
            self.operator.equalities.iter().map(|equality| (equality.left.at, Reading::Text(equality.left.normal)));
        let inputs = self.condition.iter().map(|(_, readings)| readings).chain(&self.mirrored);
        compared.chain(inputs.flatten().copied())
    }

    pub(super) fn new(
        blocks: &ReducedBlocks<'q>,
        number: usize,
        paths: &mut Paths,
        context: &StaticContext<'_>,
    ) -> Result<PreparedOperator<'q>, XPathError> {
        let operator = &blocks.query.operators[number];
        let may_look_back = operator.lower_us.is_some();
        let mut mention = |side: &MentionSide, is_left| {
            let mut intern = |path: &str| paths.intern_as_written(path, context);
            let (path, structured) = (intern(&side.path)?, side.structured.as_deref().map(&mut intern).transpose()?);
            let references = side.references.as_deref().map(&mut intern).transpose()?;
            Ok(Reading::Mention(MentionPaths { is_left, has_texts: side.has_texts, path, structured, references }))
        };
        let mentions =
            operator.mentions.as_ref().map(|[left, right]| Ok([mention(left, true)?, mention(right, false)?]));
        let mentions = mentions.transpose()?;
        let may_be_reflexive = may_look_back && blocks.stream(number) == blocks.stream(number + 1);
        let is_reflexive_after = |earlier| may_be_reflexive && is_reflexive(blocks.query, number, earlier, context);
        let is_reflexive_as_written = is_reflexive_after(&[]);
        let is_reflexive =
            is_reflexive_as_written || (number > 0 && is_reflexive_after(&blocks.query.operators[..number]));
        let mut prepared = PreparedOperator {
            operator,
            mentions,
            condition: None,
            compares_sides: false,
            mirrored: None,
            is_reflexive,
            is_reflexive_as_written,
        };
        let Some((expression, needs)) = operator.condition.as_ref().map(Expression::new) else { return Ok(prepared) };
        let read = |need: &InputSpec| Ok((need.at, Reading::Verbatim(paths.intern_as_written(&need.path, context)?)));
        let readings: Vec<_> = needs.iter().map(read).collect::<Result<_, XPathError>>()?;
        let left_count = needs.iter().filter(|need| usize::from(need.at.block) <= number).count();
        prepared.compares_sides = (1..needs.len()).contains(&left_count);
        if is_reflexive && number > 0 && prepared.compares_sides {
            let mirror = |&(at, reading)| Some((mirror_image(blocks.query, number, at, context)?, reading));
            prepared.mirrored = readings.iter().map(mirror).collect();
        }
        prepared.condition = Some((expression, readings));
        Ok(prepared)
    }
}

/// Returns the reading that keeps the normalised text of an operand verbatim.
fn verbatim_reading(
    operand: ast::Operand,
    paths: &mut Paths,
    context: &StaticContext<'_>,
) -> Result<Reading, XPathError> {
    let expression = match operand.normal {
        Normal::Exact => ".",
        Normal::Spaces => "normalize-space(.)",
        Normal::Lower => "lower-case(.)",
        Normal::SpacesLower => "lower-case(normalize-space(.))",
        Normal::Constant => "''",
        Normal::Reference => BARE_REFERENCE_XPATH,
    };
    Ok(Reading::Verbatim(paths.intern_as_written(expression, context)?))
}

/// Returns the keys of a total. A total without keys gets one constant key on its root.
fn total_keys(total: &ast::Total) -> impl Iterator<Item = ast::Operand> {
    let constant = ast::Operand { at: NodeAt { block: 0, node: 0 }, normal: Normal::Constant };
    total.keys.iter().map(|key| key.operand).chain(total.keys.is_empty().then_some(constant))
}

/// Returns the nodes and readings of a total's keys, followed by those of its aggregated values.
pub(super) fn total_readings(
    total: &ast::Total,
    paths: &mut Paths,
    context: &StaticContext<'_>,
) -> Result<Vec<(NodeAt, Reading)>, XPathError> {
    let values = aggregated_values(&total.having).into_iter().map(|(kind, value)| (value, kind == Aggregate::Sum));
    let read = |(operand, is_verbatim): (ast::Operand, bool)| {
        Ok((
            operand.at,
            if is_verbatim { verbatim_reading(operand, paths, context)? } else { Reading::Text(operand.normal) },
        ))
    };
    total_keys(total).map(|key| (key, true)).chain(values).map(read).collect()
}

pub(super) fn quiet_readings(
    quiet: &ast::Quiet,
    paths: &mut Paths,
    context: &StaticContext<'_>,
) -> Result<Vec<(ast::Operand, Reading)>, XPathError> {
    quiet.keys.iter().map(|key| Ok((key.operand, verbatim_reading(key.operand, paths, context)?))).collect()
}

impl CompiledStep {
    /// Adds the keys of a quiet period to the last step of a subscription.
    pub(super) fn add_quiet(
        &mut self,
        readings: &[(ast::Operand, Reading)],
        output_nodes: &[NodeAt],
        parts: &mut Parts,
        earlier: &[&QueryKey],
    ) {
        let keys = readings.iter().map(|(key, reading)| {
            let output = output_nodes.iter().position(|at| *at == key.at).expect("the keys are given out");
            let operand =
                acquire_operand(self.key.outputs[output].pattern_node, *reading, parts, earlier, &mut self.references);
            let of_total =
                self.key.total.as_ref().and_then(|total| total.keys.iter().position(|total_key| *total_key == operand));
            QuietOperand { position: of_total.unwrap_or(output), operand, normal: key.normal }
        });
        self.key.quiet = Some(keys.collect());
    }
}

impl<'q> ReducedBlocks<'q> {
    pub(crate) fn new(query: &'q JoinQuery, stream: Option<&'q Arc<str>>) -> ReducedBlocks<'q> {
        let mut used: Vec<Vec<bool>> = query.blocks.iter().map(|block| vec![false; block.nodes.len()]).collect();
        for at in query.operators.iter().flat_map(Operator::nodes).chain(outputs(query)) {
            used[usize::from(at.block)][usize::from(at.node)] = true;
        }
        let reduced = query.blocks.iter().zip(&used).map(|(block, used)| reduce(block, used)).collect();
        ReducedBlocks { query, reduced, used, stream }
    }

    pub(super) fn stream(&self, number: usize) -> Option<&str> {
        self.query.blocks[number].stream.as_deref().or(self.stream.map(|stream| &**stream))
    }

    pub(crate) fn has_general_having(&self) -> bool {
        self.query.total.as_ref().is_some_and(|total| total.having.rising_total().is_none())
    }

    /// The nodes whose conditions can be shared, each with the number of its block and its position there. A series
    /// stores only the measures of the root.
    pub(crate) fn shareable_nodes(&self) -> impl Iterator<Item = ((usize, usize), &ReducedNode)> {
        let count = if self.query.total.is_some() { 1 } else { usize::MAX };
        self.reduced.iter().enumerate().flat_map(move |(number, block)| {
            block.nodes.iter().enumerate().take(count).map(move |(position, node)| ((number, position), node))
        })
    }

    /// Interns the path of a node, without the thresholds that can become bounds.
    pub(crate) fn intern_path(
        &self,
        node: &ReducedNode,
        paths: &mut Paths,
        context: &StaticContext<'_>,
    ) -> Result<(PathId, PathBounds), XPathError> {
        match (&self.query.total, node.parent) {
            (None, _) => paths.intern(&node.path, context),
            (Some(total), None) if total.having.rising_total().is_some() => {
                paths.intern_root_of_total(&node.path, context)
            }
            // A series stores only the measures of the root, and for a general `HAVING` only those of a split path.
            (Some(_), _) => Ok((paths.intern_as_written(&node.path, context)?, PathBounds::new())),
        }
    }

    /// Acquires the source, the pattern nodes and the measure operands of the block with this number. `saved` has the
    /// saved numbers of the subscription's layout from this block on, and the numbers that it gets are added to `numbers`.
    pub(super) fn compile_block(
        &self,
        number: usize,
        (shared, saved, numbers): (&SharedPaths, &mut impl Iterator<Item = u32>, &mut Vec<u32>),
        parts: &mut Parts,
        paths: &mut Paths,
        context: &StaticContext<'_>,
        references: &mut PartReferences,
    ) -> Result<CompiledSide, XPathError> {
        let reduced = &self.reduced[number];
        let stream = self.stream(number).map(Arc::from);
        // All paths are parsed before any part is acquired, so that an error leaks no reference. Each entry has the
        // relative path with its bounds, and the absolute path.
        let mut interned: Vec<((PathId, PathBounds), PathId)> = Vec::with_capacity(reduced.nodes.len());
        let mut absolute_paths: Vec<String> = Vec::with_capacity(reduced.nodes.len());
        let is_split = shared.has_block(number);
        for (position, node) in reduced.nodes.iter().enumerate() {
            absolute_paths.push(match node.parent {
                None => node.path.clone(),
                Some(parent) => join_paths(&absolute_paths[usize::from(parent)], &node.path),
            });
            let relative = match shared.structure((number, position)) {
                Some(structure) => structure,
                None => self.intern_path(node, paths, context)?,
            };
            // The nodes of a split block have no single absolute path.
            let from_root = if node.parent.is_none() || is_split {
                relative.0
            } else {
                paths.intern(&absolute_paths[absolute_paths.len() - 1], context)?.0
            };
            interned.push((relative, from_root));
        }
        let (source, is_new) = parts.acquire_source(SourceKind::Pattern { stream, path: interned[0].1 });
        if is_new && self.stream(number).is_none() {
            parts.sources[source].root_path = Some(root_path_of(paths, interned[0].1));
        }
        references.sources.push(source);
        let mut pattern_nodes: Vec<PatternNodeId> = Vec::with_capacity(reduced.nodes.len());
        let mut keys: Vec<PatternNodeKey> = Vec::with_capacity(reduced.nodes.len());
        let mut bounds = Vec::new();
        for (node, ((path, path_bounds), from_root)) in reduced.nodes.iter().zip(interned) {
            let parent = node.parent.map(|parent| pattern_nodes[usize::from(parent)]);
            let mut key = PatternNodeKey { parent, source, path, copy: 0 };
            while keys.contains(&key) {
                key.copy += 1;
            }
            let compiled = paths.get(path);
            let is_document_element = parent.is_none()
                && path_bounds.is_empty()
                && compiled.tests.is_empty()
                && matches!(compiled.walk, Walk::DocumentElement);
            let pattern_node = parts.acquire_pattern_node(key.clone(), Some(from_root), is_document_element);
            for (number, bound) in (0..).zip(&path_bounds) {
                bounds.push((parts.acquire_operand(pattern_node, Reading::Measure(number)), *bound));
            }
            if let Some(open) = shared.open.get(&(number, pattern_nodes.len())) {
                let acquired = parts.acquire_tests(paths, pattern_node, &open.conditions, saved);
                let tests = open.parameters.iter().map(|at| parts.variants[acquired.variants[*at]].operand).collect();
                references.written_paths.push(WrittenPath { pattern_node, path: open.written, tests });
                references.variants.extend(acquired.variants);
                bounds.extend(acquired.bounds);
                numbers.extend(acquired.numbers);
            }
            if let Some(split) = shared.split.get(&(number, pattern_nodes.len())) {
                references.written_paths.push(WrittenPath {
                    pattern_node,
                    path: split.written,
                    tests: SmallVec::new(),
                });
                let entry = split.entry_number.map(|number| (number, split.written));
                for (number, condition) in (path_bounds.len() as u32..).zip(&split.conditions) {
                    let measure = parts.acquire_operand(pattern_node, Reading::Members(number));
                    let variant = parts.variants.acquire(paths, (measure, *condition), saved.next(), entry);
                    numbers.push(parts.variants[variant].number);
                    references.variants.push(variant);
                    bounds.push((measure, parts.variants[variant].bound()));
                }
                bounds.extend(
                    entry.map(|(number, _)| (parts.acquire_operand(pattern_node, Reading::Members(1)), !number)),
                );
            }
            pattern_nodes.push(pattern_node);
            keys.push(key);
        }
        references.pattern_nodes.extend(&pattern_nodes);
        references.operands.extend(bounds.iter().map(|(measure, _)| *measure));
        let known = (0_u16..)
            .zip(&reduced.positions)
            .filter_map(|(node, position)| {
                Some((NodeAt { block: number as u16, node }, pattern_nodes[usize::from((*position)?)]))
            })
            .collect();
        Ok(CompiledSide { source, nodes: known, bounds, after: None })
    }

    /// Returns the nodes that step `number` must output, because later operators or the result read them.
    pub(super) fn needed_after(&self, number: usize) -> Vec<NodeAt> {
        let later = self.query.operators[number + 1..].iter().flat_map(Operator::nodes);
        let mut needed: Vec<NodeAt> = later
            .chain(outputs(self.query))
            .filter(|at| usize::from(at.block) <= number + 1 && self.used[usize::from(at.block)][usize::from(at.node)])
            .collect();
        needed.sort_unstable();
        needed.dedup();
        needed
    }

    /// Returns the nodes that the last step outputs, in order.
    pub(super) fn outputs(&self) -> Vec<NodeAt> {
        outputs(self.query)
    }
}

fn outputs(query: &JoinQuery) -> Vec<NodeAt> {
    if let Some(total) = &query.total {
        let values = aggregated_values(&total.having).into_iter().map(|(_, value)| value);
        return distinct(total_keys(total).chain(values).map(|operand| operand.at));
    }
    let present = query.blocks.len() as u16 - u16::from(query.is_absence());
    let selected = match &query.select {
        Select::Roots => (0..present).map(|block| NodeAt { block, node: 0 }).collect(),
        Select::Construct { variables, .. } => variables.clone(),
    };
    let mut output_nodes = match query.operators.last() {
        // Each choice of the compared nodes is a separate absence.
        Some(last) if query.is_absence() => {
            distinct(selected.into_iter().chain(last.variables().filter(|at| at.block < present)))
        }
        _ => selected,
    };
    for key in query.quiet.iter().flat_map(|quiet| &quiet.keys) {
        if !output_nodes.contains(&key.operand.at) {
            output_nodes.push(key.operand.at);
        }
    }
    output_nodes
}

/// Removes duplicates, and keeps the order.
fn distinct(nodes: impl Iterator<Item = NodeAt>) -> Vec<NodeAt> {
    let mut seen: HashSet<NodeAt, FixedState> = HashSet::default();
    nodes.filter(|at| seen.insert(*at)).collect()
}

/// Acquires a source of partial matches: an artificial root with one child for each output.
pub(super) fn partial_match_side(
    kind: SourceKind,
    output_nodes: &[NodeAt],
    parts: &mut Parts,
    references: &mut PartReferences,
) -> CompiledSide {
    let (source, _) = parts.acquire_source(kind);
    references.sources.push(source);
    let root = parts.acquire_pattern_node(PatternNodeKey { parent: None, source, path: NO_PATH, copy: 0 }, None, false);
    references.pattern_nodes.push(root);
    let mut known = NodeMap::default();
    for (position, at) in output_nodes.iter().enumerate() {
        let key = PatternNodeKey { parent: Some(root), source, path: position as u32, copy: 0 };
        let pattern_node = parts.acquire_pattern_node(key, None, false);
        references.pattern_nodes.push(pattern_node);
        known.insert(*at, pattern_node);
    }
    CompiledSide { source, nodes: known, bounds: Vec::new(), after: None }
}

/// Acquires an operand. A partial match copies its values from earlier tuples, so for such a node the operand is also
/// acquired in each earlier step, back to the block.
fn acquire_operand(
    pattern_node: PatternNodeId,
    reading: Reading,
    parts: &mut Parts,
    earlier: &[&QueryKey],
    references: &mut PartReferences,
) -> OperandId {
    let operand = parts.acquire_operand(pattern_node, reading);
    references.operands.push(operand);
    let key = &parts.pattern_nodes[pattern_node].key;
    if let Some((previous, earlier)) = earlier.split_last()
        && !matches!(parts.sources[key.source].kind, SourceKind::Pattern { .. })
    {
        acquire_operand(previous.outputs[key.path as usize].pattern_node, reading, parts, earlier, references);
    }
    operand
}

/// Compiles any operator with two sides: `JOIN`, `FOLLOWED BY`, `NEXT` or an absence.
pub(super) fn compile_pair(
    prepared: PreparedOperator<'_>,
    left: &CompiledSide,
    right: &CompiledSide,
    output_nodes: &[NodeAt],
    parts: &mut Parts,
    earlier: &[&QueryKey],
    mut references: PartReferences,
) -> CompiledStep {
    let PreparedOperator { operator, mentions, condition, compares_sides, mirrored, is_reflexive, .. } = prepared;
    let mut searched_nodes = IdList::new();
    for equality in &operator.equalities {
        let readings = mentions.unwrap_or([equality.left, equality.right].map(|side| Reading::Text(side.normal)));
        let sides = [(left, equality.left, readings[0]), (right, equality.right, readings[1])];
        let [a, b] = sides.map(|(compiled_side, side, reading)| {
            let pattern_node = compiled_side.nodes[&side.at];
            searched_nodes.push(pattern_node);
            acquire_operand(pattern_node, reading, parts, earlier, &mut references)
        });
        references.edges.push(parts.acquire_edge(a, b));
    }
    let output = |at: &NodeAt| match left.nodes.get(at) {
        Some(pattern_node) => QueryOutput { is_left: true, pattern_node: *pattern_node },
        None => QueryOutput { is_left: false, pattern_node: right.nodes[at] },
    };
    let read: Vec<QueryOutput> =
        condition.iter().flat_map(|(_, readings)| readings).map(|(at, _)| output(at)).collect();
    searched_nodes.extend(read.iter().map(|node| node.pattern_node));
    let condition = condition.zip(operator.condition.as_ref()).map(|((expression, readings), parsed)| {
        let inputs = read.iter().zip(readings).map(|(node, (_, reading))| ConditionInput {
            is_left: node.is_left,
            operand: acquire_operand(node.pattern_node, reading, parts, earlier, &mut references),
        });
        Condition::new(parsed, expression, inputs.collect())
    });
    let mut mirrored_input = |(at, reading)| {
        let QueryOutput { is_left, pattern_node } = output(&at);
        let operand = acquire_operand(pattern_node, reading, parts, earlier, &mut references);
        MirroredInput { is_left, pattern_node, operand }
    };
    let mirrored_inputs = mirrored.map(|readings| readings.into_iter().map(&mut mirrored_input).collect());
    let mut edges = references.edges.clone();
    edges.sort_unstable();
    edges.dedup();
    let compared = |is_left: bool| -> Vec<PatternNodeId> {
        let edges = edges.iter().map(|edge| &parts.edges[*edge]);
        edges.map(|edge| parts.operands[if is_left { edge.left } else { edge.right }].pattern_node).collect()
    };
    let outputs: SmallVec<QueryOutput, 2> = output_nodes.iter().map(output).collect();
    searched_nodes.extend(
        outputs.iter().map(|output| output.pattern_node).filter(|id| parts.pattern_nodes[*id].key.parent.is_some()),
    );
    let sides = [(true, left), (false, right)].map(|(is_left, compiled_side)| {
        // A node that the condition reads must be chosen, just as an output must.
        let output_nodes =
            outputs.iter().chain(&read).filter(|node| node.is_left == is_left).map(|node| node.pattern_node);
        required_nodes(compiled_side, &compared(is_left), &output_nodes.collect::<Vec<_>>(), parts)
    });
    let may_repeat = [(true, left), (false, right)]
        .iter()
        .any(|(is_left, compiled_side)| !outputs_identify_tuple(compiled_side.source, *is_left, &outputs, parts));
    let [left_side, right_side] = sides;
    let mut bounds: Box<[Bound]> = left.bounds(true).chain(right.bounds(false)).collect();
    bounds.sort_unstable();
    let is_look_back = operator.window_us == Some(0) && operator.lower_us.is_some_and(|lower| lower < 0);
    // Among heartbeats, only a later document is a partner, whatever the window admits.
    let lower = |is_reflexive: bool| {
        operator.lower_us.filter(|lower| *lower > STRICTLY_LATER || is_look_back || compares_sides || !is_reflexive)
    };
    let key = QueryKey {
        kind: operator.kind,
        window: operator.window_us.unwrap_or(i64::MAX),
        min_gap: lower(is_reflexive).unwrap_or(STRICTLY_LATER),
        named_min_gap: lower(prepared.is_reflexive_as_written).unwrap_or(0),
        is_reflexive: is_reflexive && (is_look_back || operator.kind == OperatorKind::Absence),
        edges: edges.into(),
        left: Some(left.source),
        right: right.source,
        outputs,
        bounds,
        condition,
        mirrored_inputs,
        total: None,
        quiet: None,
        step_group: None,
        after: left.after,
    };
    CompiledStep { key, left: left_side, right: right_side, may_repeat, references, searched_nodes }
}

/// Compiles a total, given its [`total_readings`].
pub(super) fn compile_total(
    total: &ast::Total,
    readings: &[(NodeAt, Reading)],
    compiled_side: &CompiledSide,
    output_nodes: &[NodeAt],
    parts: &mut Parts,
    mut references: PartReferences,
) -> CompiledStep {
    let operands: Vec<OperandId> =
        readings.iter().map(|(at, reading)| parts.acquire_operand(compiled_side.nodes[at], *reading)).collect();
    references.operands.extend(&operands);
    let (keys, values) = operands.split_at(total_keys(total).count());
    let mut compiled = compile_single_block(compiled_side, output_nodes, parts, references);
    compiled.key.window = total.window_us.unwrap_or(i64::MAX);
    let test = match total.having.rising_total() {
        Some(comparison) => TotalTest::Rising {
            aggregate: total.having.aggregates[0].function,
            value: values.first().copied(),
            is_strict: comparison.is_strict,
            threshold: comparison.threshold.clone(),
        },
        None => TotalTest::General(Arc::new(Having::new(&total.having, compiled.key.window, values))),
    };
    compiled.key.total = Some(Arc::new(Total { keys: keys.into(), test }));
    compiled
}

pub(super) fn compile_single_block(
    compiled_side: &CompiledSide,
    output_nodes: &[NodeAt],
    parts: &Parts,
    references: PartReferences,
) -> CompiledStep {
    let outputs: SmallVec<QueryOutput, 2> =
        output_nodes.iter().map(|at| QueryOutput { is_left: false, pattern_node: compiled_side.nodes[at] }).collect();
    let pattern_nodes: Vec<PatternNodeId> = outputs.iter().map(|output| output.pattern_node).collect();
    let root = parts.sources[compiled_side.source].pattern_nodes[0];
    let searched_nodes = pattern_nodes.iter().copied().chain([root]).collect();
    let may_repeat = !outputs_identify_tuple(compiled_side.source, false, &outputs, parts);
    let right = required_nodes(compiled_side, &[], &pattern_nodes, parts);
    let mut bounds: Box<[Bound]> = compiled_side.bounds(false).collect();
    bounds.sort_unstable();
    let key = QueryKey {
        kind: OperatorKind::Join,
        window: 0,
        min_gap: STRICTLY_LATER,
        named_min_gap: 0,
        is_reflexive: false,
        edges: [].into(),
        left: None,
        right: compiled_side.source,
        outputs,
        bounds,
        condition: None,
        mirrored_inputs: None,
        total: None,
        quiet: None,
        step_group: None,
        after: None,
    };
    CompiledStep { key, left: QuerySide::default(), right, may_repeat, references, searched_nodes }
}

/// Collects the compared and output nodes of one side with their ancestors, and finds those that need a proof if they
/// bind several nodes.
fn required_nodes(
    compiled_side: &CompiledSide,
    compared: &[PatternNodeId],
    output_nodes: &[PatternNodeId],
    parts: &Parts,
) -> QuerySide {
    let mut nodes: Vec<PatternNodeId> = Vec::new();
    let mut sensitive: Vec<u32> = Vec::new();
    for id in compared.iter().chain(output_nodes) {
        let mut ancestors = vec![*id];
        while let Some(parent) = parts.pattern_nodes[ancestors[ancestors.len() - 1]].key.parent {
            ancestors.push(parent);
        }
        // Ancestors are sensitive, because two variables may have to lie below the same node.
        sensitive.extend(ancestors[1..].iter().map(|above| parts.pattern_nodes[*above].slot));
        ancestors.reverse();
        nodes.extend(ancestors);
    }
    nodes.push(parts.sources[compiled_side.source].pattern_nodes[0]);
    let depth = |id: &PatternNodeId| std::iter::successors(Some(*id), |at| parts.pattern_nodes[*at].key.parent).count();
    nodes.sort_unstable_by_key(|id| (depth(id), *id));
    nodes.dedup();
    sensitive.extend(output_nodes.iter().map(|id| parts.pattern_nodes[*id].slot));
    // The largest measure of several nodes does not tell which of them passes.
    let measured = compiled_side.bounds.iter().map(|(operand, _)| parts.operands[*operand].pattern_node);
    sensitive.extend(measured.map(|id| parts.pattern_nodes[id].slot));
    for id in compared {
        if compared.iter().filter(|other| *other == id).count() > 1 {
            sensitive.push(parts.pattern_nodes[*id].slot);
        }
    }
    sensitive.sort_unstable();
    sensitive.dedup();
    QuerySide { nodes: nodes.into(), sensitive_slots: sensitive.into() }
}

/// Whether two tuples of one document and source always differ in their outputs, and so cannot give the same result.
fn outputs_identify_tuple(source: SourceId, is_left: bool, outputs: &[QueryOutput], parts: &Parts) -> bool {
    let is_output =
        |id: &PatternNodeId| outputs.iter().any(|output| output.is_left == is_left && output.pattern_node == *id);
    let pattern_nodes = &parts.sources[source].pattern_nodes;
    match parts.sources[source].kind {
        SourceKind::Pattern { .. } => is_output(&pattern_nodes[0]),
        SourceKind::PartialMatches(_) | SourceKind::StepGroup { .. } => pattern_nodes[1..].iter().all(is_output),
    }
}
