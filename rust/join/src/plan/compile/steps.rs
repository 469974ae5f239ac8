//! Compiles a subscription into its *steps*: one query for each operator, or one query for a single block.
//!
//! Operators associate to the left, so the partial matches of each step are the left side of the next. Everything that
//! can fail happens before the first query is added, and an error releases the parts that were acquired.

use super::queries::{
    CompiledStep, PreparedOperator, ReducedBlocks, compile_pair, compile_single_block, compile_total,
    partial_match_side, quiet_readings, total_readings,
};
use crate::plan::identity::stable_names::reading_name;
use crate::plan::pairs::step_groups::{ChainOutline, StepGroupId, StepPlace, StepPlacing};
use crate::plan::parts::{PatternNodeId, QueryId, Reading, SourceKind};
use crate::plan::patterns::graph_minor::ReducedBlock;
use crate::plan::patterns::selectivity::selective_slots;
use crate::plan::population::{Population, Sharing};
use crate::plan::query::{PartReferences, QueryKey};
use crate::plan::subscription::BlockLayout;
use blake2::digest::consts::U16;
use blake2::{Blake2b, Digest};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{QueryLimits, StaticContext};
use sardonyx_query::syntax::xscl::ast::{JoinQuery, NodeAt};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Leaves out the conditions that have become tests.
struct WithoutTests;

impl ChainOutline for WithoutTests {
    fn texts<'t>(&self, population: &'t Population, _: &'t ReducedBlock, parts: &PartReferences) -> Vec<&'t str> {
        let structure = |id: &PatternNodeId| &*population.paths.get(population.parts.pattern_nodes[*id].key.path).text;
        parts.pattern_nodes.iter().map(structure).collect()
    }

    /// A condition may be a node of its block, so only the order of the needed nodes counts.
    fn position(&self, at: NodeAt, needed: &[NodeAt]) -> NodeAt {
        let earlier = needed.iter().filter(|other| other.block == at.block && (1..at.node).contains(&other.node));
        if at.node > 0 { NodeAt { node: 1 + earlier.count() as u16, ..at } } else { at }
    }
}

fn words_of(texts: Vec<&str>) -> String {
    let unquoted = texts.into_iter().flat_map(|text| text.split(['\'', '"']).step_by(2)).flat_map(str::chars);
    unquoted.filter(|character| character.is_alphabetic()).collect()
}

impl Population {
    /// How the steps of a new chain are placed.
    pub(crate) fn step_placing(&self) -> StepPlacing<'static> {
        match self.sharing {
            Sharing::Thresholds => StepPlacing::Fixed(&[]),
            Sharing::Fields | Sharing::Conditions => StepPlacing::Grouped(&WithoutTests),
        }
    }

    /// The context for the paths of a subscription. The parser has checked each path against the limits, but
    /// concatenated paths may be longer.
    pub(crate) fn path_context<'n>(&self, namespaces: &'n [(&'n str, &'n str)]) -> StaticContext<'n> {
        let limits = QueryLimits { length_bytes: usize::MAX, cells: usize::MAX, ..self.limits };
        StaticContext { namespaces, ignore_namespaces: false, limits }
    }

    /// Interns a step as a member of a group.
    fn acquire_grouped_step(&mut self, mut step: CompiledStep, place: StepPlace) -> QueryId {
        let (source, _) = self.parts.acquire_source(self.group_source(&step.key, place.group));
        step.references.sources.push(source);
        step.key.step_group = Some(source);
        let query = self.acquire_query(step);
        if self.queries[query].ref_count == 1 {
            // A saved number is taken if two subscriptions have shared a step that they now read differently.
            let steps = &mut self.parts.sources[source].grouped_steps;
            let next = steps.last().map_or(0, |(last, _)| last.saturating_add(1));
            let number = if steps.contains_key(&place.number) { next } else { place.number };
            steps.insert_mut(number, query);
            self.queries[query].step_number = number;
        }
        query
    }

    /// Returns the selective constants of a block as texts, except for those in its tests.
    fn selective_constants(&self, block: &PartReferences) -> BTreeSet<String> {
        let mut texts = BTreeSet::new();
        for id in &block.pattern_nodes {
            let path = self.paths.get(self.parts.pattern_nodes[*id].key.path);
            if path.has_unindexed_constants() {
                let (_, root, constants) = path.parts();
                let slots = selective_slots(path.query(), root, None);
                texts.extend(slots.into_iter().map(|slot| format!("{:?}", constants[slot as usize])));
            }
        }
        texts
    }

    /// Hashes the common structure of a step group's steps. Their partial matches must have the same streams, outputs
    /// and values, which are those that `later_readings` need. The operators and the words of the paths only keep
    /// unrelated chains from sharing a payer.
    ///
    /// `words` and `constants` have the words and the selective constants of each block. A constant that the next block
    /// repeats, such as a customer, divides the group. Otherwise that block's tuples would meet the partial matches of
    /// all customers.
    fn step_structure(
        &self,
        blocks: &ReducedBlocks<'_>,
        outline: &dyn ChainOutline,
        (words, constants): (&[String], &[BTreeSet<String>]),
        step: usize,
        later_readings: impl Iterator<Item = (NodeAt, Reading)>,
    ) -> StepGroupId {
        let streams: Vec<_> = (0..step + 2).map(|block| blocks.stream(block)).collect();
        let copied = later_readings.filter(|(at, _)| usize::from(at.block) < streams.len());
        let needed = blocks.needed_after(step);
        let renumbered = |at: NodeAt| outline.position(at, &needed);
        let outputs: Vec<NodeAt> = needed.iter().copied().map(renumbered).collect();
        let values: BTreeSet<_> =
            copied.map(|(at, reading)| (renumbered(at), reading_name(&self.paths, reading))).collect();
        let kinds: Vec<_> = blocks.query.operators.iter().map(|operator| operator.kind).collect();
        let words = words[..streams.len()].concat();
        let (earlier, next) = (&constants[..step + 2], &constants[step + 2]);
        let repeated: Vec<&String> = earlier.iter().flat_map(|block| block.intersection(next)).collect();
        let text = format!("{:?}", (streams, outputs, values, kinds, words, repeated));
        StepGroupId::from_le_bytes(Blake2b::<U16>::digest(text).into())
    }

    /// Acquires the queries of a subscription, and calls `on_step` with the parts of each. Blocks are first reduced to
    /// the nodes that the join reads (`patterns/graph_minor.rs`). A *reading* says which value to extract at such a
    /// node. Also returns the layout of the blocks. A missing `layout` is chosen automatically.
    pub(crate) fn compile_steps(
        &mut self,
        parsed: &JoinQuery,
        stream: Option<&Arc<str>>,
        namespaces: &Arc<[(String, String)]>,
        layout: Option<&BlockLayout>,
        step_placing: StepPlacing<'_>,
        on_step: &mut dyn FnMut(&PartReferences),
    ) -> Result<(Vec<QueryId>, BlockLayout), XPathError> {
        let borrowed: Vec<(&str, &str)> = namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let context = self.path_context(&borrowed);
        let mut blocks = ReducedBlocks::new(parsed, stream);
        let operators =
            (0..parsed.operators.len()).map(|number| PreparedOperator::new(&blocks, number, &mut self.paths, &context));
        let operators = operators.collect::<Result<Vec<_>, _>>()?;
        let readings =
            parsed.total.as_ref().map(|total| total_readings(total, &mut self.paths, &context)).transpose()?;
        let quiet = parsed.quiet.as_ref().map(|quiet| quiet_readings(quiet, &mut self.paths, &context)).transpose()?;
        let shared = self.share_blocks(&mut blocks, layout, &context)?;
        let mut saved_numbers = layout.and_then(BlockLayout::numbers).unwrap_or_default().iter().copied();
        let mut numbers = Vec::new();
        let mut references: Vec<PartReferences> = Vec::new();
        let mut sides = Vec::new();
        for number in 0..parsed.blocks.len() {
            let mut block_references = PartReferences::default();
            match blocks.compile_block(
                number,
                (&shared, &mut saved_numbers, &mut numbers),
                &mut self.parts,
                &mut self.paths,
                &context,
                &mut block_references,
            ) {
                Ok(side) => sides.push(side),
                Err(error) => {
                    // The failing block has acquired nothing.
                    references.iter().for_each(|references| self.release_parts(references));
                    return Err(error);
                }
            }
            references.push(block_references);
        }
        let layout = shared.layout.with_numbers(numbers);
        let outline = match step_placing {
            StepPlacing::Grouped(outline) if operators.len() > 1 => Some(outline),
            _ => None,
        };
        let (mut words, mut constants) = (Vec::new(), Vec::new());
        if let Some(outline) = outline {
            for (block, parts) in blocks.reduced.iter().zip(&references) {
                words.push(words_of(outline.texts(self, block, parts)));
                constants.push(self.selective_constants(parts));
            }
        }
        let mut references = references.into_iter();
        let mut sides = sides.into_iter();
        let (Some(mut left), Some(mut step_references)) = (sides.next(), references.next()) else {
            return Ok((Vec::new(), layout));
        };
        let mut steps = Vec::new();
        if parsed.operators.is_empty() {
            let output_nodes = blocks.outputs();
            let mut compiled = match parsed.total.as_ref().zip(readings) {
                Some((total, readings)) => {
                    compile_total(total, &readings, &left, &output_nodes, &mut self.parts, step_references)
                }
                None => compile_single_block(&left, &output_nodes, &self.parts, step_references),
            };
            if let Some(readings) = &quiet {
                compiled.add_quiet(readings, &output_nodes, &mut self.parts, &[]);
            }
            on_step(&compiled.references);
            steps.push(self.acquire_query(compiled));
            return Ok((steps, layout));
        }
        let structure = |number: usize| {
            let keys = quiet.iter().flatten().map(|(key, reading)| (key.at, *reading));
            Some(self.step_structure(
                &blocks,
                outline?,
                (&words, &constants),
                number,
                operators[number + 1..].iter().flat_map(PreparedOperator::readings).chain(keys),
            ))
        };
        let structures: Vec<_> = (0..operators.len() - 1).filter_map(structure).collect();
        for (number, (operator, (right, right_references))) in
            operators.into_iter().zip(sides.zip(references)).enumerate()
        {
            let is_last = number + 1 == parsed.operators.len();
            let output_nodes: Vec<NodeAt> = if is_last { blocks.outputs() } else { blocks.needed_after(number) };
            step_references.sources.extend(right_references.sources);
            step_references.pattern_nodes.extend(right_references.pattern_nodes);
            step_references.operands.extend(right_references.operands);
            step_references.variants.extend(right_references.variants);
            step_references.written_paths = right_references.written_paths;
            let earlier: Vec<&QueryKey> = steps.iter().map(|step| &self.queries[*step].key).collect();
            let mut compiled = compile_pair(
                operator,
                &left,
                &right,
                &output_nodes,
                &mut self.parts,
                &earlier,
                std::mem::take(&mut step_references),
            );
            if let Some(readings) = quiet.as_ref().filter(|_| is_last) {
                compiled.add_quiet(readings, &output_nodes, &mut self.parts, &earlier);
            }
            on_step(&compiled.references);
            let step_place = match step_placing {
                StepPlacing::Fixed(fixed) => fixed.iter().copied().find(|fixed| fixed.step == number && !is_last),
                StepPlacing::Grouped(_) => {
                    structures.get(number).and_then(|structure| self.place_step(number, &compiled.key, *structure))
                }
            };
            let query = match step_place {
                Some(step_place) => self.acquire_grouped_step(compiled, step_place),
                None => self.acquire_query(compiled),
            };
            steps.push(query);
            if !is_last {
                let group = self.queries[query].key.step_group;
                let kind =
                    group.map_or(SourceKind::PartialMatches(query), |group| self.parts.sources[group].kind.clone());
                left = partial_match_side(kind, &output_nodes, &mut self.parts, &mut step_references);
                if group.is_some() {
                    left.require_step(query, self.queries[query].step_number, &mut self.parts, &mut step_references);
                }
                self.queries[query].partial_match_source = Some(left.source);
            }
        }
        Ok((steps, layout))
    }
}
