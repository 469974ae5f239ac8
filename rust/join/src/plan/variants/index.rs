//! Evaluates many variants of a test at once, with the index of filters.
//!
//! The filter `/order/line[cat = ('c3', 'c8')]` tells whether some line of a document passes. For a test on the document
//! element, that is the answer. Otherwise the matching variants are candidates, and if they are many, the crate `index`
//! evaluates their conditions by columns at each node. Results are bitmaps over the variants of a chunk.
//!
//! Without columns, 3,000 subscribers to lines above their own price or weight cost about nine times as much.

use super::{Variant, VariantId};
use crate::collections::number_sets::{WORD_BITS, flip, is_set};
use crate::plan::parts::OperandId;
use crate::plan::patterns::split::build_path;
use crate::plan::population::Population;
use sardonyx_document::{Document, NodeId};
use sardonyx_index::matcher::{Inverted, match_nodes};
use sardonyx_index::statistics::memory::Memory;
use sardonyx_index::{Segment, SegmentBuilder, Snapshot};
use sardonyx_query::ir::cells::{Expr, NONE, PathStart, QueryBuilder, Step};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// Limits the variants that an edit copies, and that a document may have to wait for while they are indexed.
pub(crate) const CHUNK_SIZE: usize = 1 << 14;
/// Fewer variants are evaluated one by one.
pub(crate) const MIN_INDEXED: usize = 8;
/// A chunk is indexed again after this many edits. Until then, its new variants are evaluated one by one.
const MAX_EDITS: usize = 64;
/// The distance between the filters for which [`IndexedVariants::prefixes`] has a bitmap.
const PREFIX_STEP: usize = 128;
const BIT_OPERATIONS_PER_UNIT: usize = 4;

/// The filters of joins have decimal numbers as their names.
#[inline]
pub(crate) fn filter_name(segment: &Segment, filter: u32) -> u32 {
    segment.ids().bytes_of(filter).iter().fold(0, |name, digit| name * 10 + u32::from(digit - b'0'))
}

impl Population {
    /// The steps from the document node to the nodes at which a test is evaluated, without their predicates.
    pub(crate) fn context_steps(&self, id: OperandId) -> Vec<Step> {
        let (operand, nodes) = (&self.parts.operands[id], &self.parts.pattern_nodes);
        let mut steps: Vec<Step> = Vec::new();
        for node in std::iter::successors(nodes.get(operand.pattern_node), |node| nodes.get(node.key.parent?)) {
            let path = self.paths.get(node.key.path);
            let Expr::Path(_, first) = path.query().expr(path.query().root) else { continue };
            let context = self.test_context(id).filter(|_| steps.is_empty());
            let own = path.query().steps(first).take(context.map_or(usize::MAX, |context| context.step_count));
            steps.splice(..0, own.map(|step| Step { predicates: NONE, ..step }));
        }
        steps
    }

    /// Returns the filter for the documents in which a variant holds at some node. Its root is its last cell.
    pub(crate) fn variant_filter(&self, variant: &Variant) -> QueryBuilder {
        let mut steps = self.context_steps(variant.operand);
        let (condition, last) = (self.paths.get(variant.condition), steps.len() - 1);
        let mut builder = QueryBuilder { constants: condition.loosest_constants(), ..condition.builder() };
        steps[last].predicates = builder.list(&[condition.query().root]);
        build_path(&mut builder, PathStart::Root, &steps);
        builder
    }
}

/// One segment of filters, with the translation from its order to the positions of a chunk.
#[derive(Debug)]
struct IndexedVariants {
    snapshot: Arc<Snapshot>,
    matcher: Inverted,
    positions: Vec<u16>,
    /// The bits of the first 0, [`PREFIX_STEP`], ... filters, so that a long range of filters costs two bitmaps.
    prefixes: Vec<Vec<u64>>,
}

impl IndexedVariants {
    fn new(
        population: &Population,
        chunk: &Chunk,
        filter_of: impl Fn(&Variant) -> QueryBuilder,
    ) -> Arc<IndexedVariants> {
        let mut builder = SegmentBuilder::default();
        for (position, id) in (0..).zip(&chunk.variants).filter_map(|(position, id)| Some((position, (*id)?))) {
            let QueryBuilder { cells, constants } = filter_of(&population.parts.variants[id]);
            population.paths.insert_filter(&mut builder, position, None, (cells, constants));
        }
        let segment = builder.freeze();
        let positions: Vec<u16> = (0..segment.ids().len() as u32).map(|at| filter_name(&segment, at) as u16).collect();
        let mut prefixes = vec![vec![0; chunk.word_count()]];
        for step in positions.chunks(PREFIX_STEP) {
            let mut words = prefixes[prefixes.len() - 1].clone();
            flip_all(&mut words, step);
            prefixes.push(words);
        }
        let snapshot = sardonyx_index::Population::of(segment).snapshot();
        Arc::new(IndexedVariants { snapshot, matcher: Inverted::default(), positions, prefixes })
    }

    /// Flips the bits for disjoint ranges of filters, and returns the cost.
    fn flip_ranges(&self, words: &mut [u64], ranges: &[Range<u32>]) -> u64 {
        let mut operations = words.len();
        for (start, end) in ranges.iter().map(|range| (range.start as usize, range.end as usize)) {
            let (first, last) = (start.div_ceil(PREFIX_STEP), end / PREFIX_STEP);
            if first >= last {
                operations += flip_all(words, &self.positions[start..end]);
                continue;
            }
            for ((word, before), after) in words.iter_mut().zip(&self.prefixes[first]).zip(&self.prefixes[last]) {
                *word ^= before ^ after;
            }
            operations += words.len() + flip_all(words, &self.positions[start..first * PREFIX_STEP]);
            operations += flip_all(words, &self.positions[last * PREFIX_STEP..end]);
        }
        (operations / BIT_OPERATIONS_PER_UNIT) as u64
    }
}

/// Returns the number of positions.
fn flip_all(words: &mut [u64], positions: &[u16]) -> usize {
    positions.iter().for_each(|position| flip(words, usize::from(*position)));
    positions.len()
}

/// The variants of one document, as the filters of a chunk divide them. All other variants hold at no node.
#[derive(Debug)]
pub(crate) struct Candidates {
    /// The variants that hold at some node.
    pub(crate) matched: Vec<u64>,
    /// The positions of the variants that the filters have not decided.
    pub(crate) undecided: Vec<usize>,
}

/// Up to [`CHUNK_SIZE`] variants with consecutive numbers. They are indexed for the first document that needs them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Chunk {
    pub(super) variants: Vec<Option<VariantId>>,
    filters: OnceLock<Arc<IndexedVariants>>,
    conditions: OnceLock<Arc<IndexedVariants>>,
    /// The positions that have changed since `filters` was built.
    edited: Vec<usize>,
}

impl Chunk {
    pub(super) fn memory_bytes(&self) -> usize {
        let indexes = [self.filters.get(), self.conditions.get()].into_iter().flatten();
        size_of_val(&*self.variants) + indexes.map(|index| Memory::of(&index.snapshot).total()).sum::<usize>()
    }

    pub(super) fn assign(&mut self, position: usize, id: Option<VariantId>) {
        self.variants.resize(self.variants.len().max(position + 1), None);
        self.variants[position] = id;
        if self.edited.len() == MAX_EDITS {
            (self.filters, self.conditions, self.edited) = Default::default();
        } else if self.filters.get().is_some() {
            self.edited.push(position);
        }
    }

    pub(crate) fn word_count(&self) -> usize {
        self.variants.len().div_ceil(WORD_BITS)
    }

    /// Matches the filters, and subtracts the cost from `remaining`.
    pub(crate) fn candidates(&self, population: &Population, document: &Document, remaining: &mut u64) -> Candidates {
        let (mut matched, mut undecided) = (vec![0; self.word_count()], self.edited.clone());
        if self.filters.get().is_none() && self.variants.iter().flatten().nth(MIN_INDEXED - 1).is_none() {
            undecided.extend(0..self.variants.len());
        } else {
            let build = || IndexedVariants::new(population, self, |variant| population.variant_filter(variant));
            let index @ IndexedVariants { snapshot, matcher, positions, .. } = &**self.filters.get_or_init(build);
            let mut worker = matcher.worker(snapshot);
            let matches = matcher.match_within(&mut worker, snapshot, document, None, remaining);
            matcher.give_back(worker);
            for (_, ranges) in &matches.segments {
                *remaining = remaining.saturating_sub(index.flip_ranges(&mut matched, ranges));
            }
            undecided
                .extend(matches.failures.iter().map(|failure| usize::from(positions[failure.subscription as usize])));
            undecided.sort_unstable();
            undecided.dedup();
            for position in &undecided {
                if is_set(&matched, *position) {
                    flip(&mut matched, *position);
                }
            }
        }
        undecided.retain(|position| self.variants[*position].is_some());
        Candidates { matched, undecided }
    }

    /// Returns for each node the variants among `matched` that hold there, or `None` if that costs more than `remaining`.
    pub(crate) fn evaluate_by_columns(
        &self,
        population: &Population,
        (document, nodes): (&Document, &[NodeId]),
        matched: &[u64],
        remaining: &mut u64,
    ) -> Option<Vec<Vec<u64>>> {
        let condition = |variant: &Variant| population.paths.get(variant.condition).builder();
        let (index, mut found) =
            (self.conditions.get_or_init(|| IndexedVariants::new(population, self, condition)), Vec::new());
        match_nodes(&index.snapshot.segments[0].segment, document, nodes, remaining, |ranges| {
            let mut words = vec![0; matched.len()];
            let cost = index.flip_ranges(&mut words, ranges);
            words.iter_mut().zip(matched).for_each(|(word, matched)| *word &= matched);
            found.push(words);
            cost
        })?;
        Some(found)
    }
}
