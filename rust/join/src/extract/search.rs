//! Searches one document for the pattern nodes of all blocks.
//!
//! First, the filter index lists the pattern nodes that occur in the document, which become the *targets*. Then each
//! target's path is evaluated from the nodes of its parent, once for all blocks that share the target. The results go
//! into flat buffers. Finally, those buffers are divided into one witness for each root. Each target has a separate
//! allowance, so an expensive path fails alone. A node is dropped if its tests rule out all queries (`variants.rs`).

use super::doubts::find_doubts;
use super::mentions::{MentionKeys, mention_keys};
use super::searches::{SearchMatches, Searches, for_each_filter};
use super::tasks::Tasks;
use super::texts::{RootTexts, add_texts};
use super::value_text::ValueText;
use super::variants::TestSearch;
use super::witnesses::{Binding, PublishedDocument, Witness, WitnessValue, Witnesses, normalized};
use crate::plan::absences::doubts::DOUBT_FILTER_BIT;
use crate::plan::parts::{MentionPaths, OperandId, PatternNode, PatternNodeId, Reading, SourceKind};
use crate::plan::patterns::bounds::{Dimension, Measures};
use crate::plan::patterns::measures::Measure;
use crate::plan::patterns::paths::{CompiledPath, PathId};
use crate::plan::patterns::thresholds::AncestorMeasures;
use crate::plan::patterns::verbatim::{ERROR_MARK, append_verbatim, typed_text};
use crate::plan::patterns::walks::Walk;
use crate::plan::population::{Population, Worker};
use crate::plan::scratch::{BufferRanges, Scratch, SearchBuffers, SearchTarget};
use crate::plan::streams::root_paths::RootPathList;
use crate::plan::variants::VariantId;
use crate::plan::variants::optional::test_bit;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::{Document, NodeId};
use sardonyx_index::cache_lines::prefetch;
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::ConstantRef;
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::Item;
use sardonyx_query::syntax::xscl::ast::Normal;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// Costs in budget units.
const ROOT_COST: u64 = 50;
const NODE_COST: u64 = 2;
const VALUE_COST: u64 = 25;
/// A root or a value that another witness of the document has read already costs only its memory.
const COPIED_ROOT_COST: u64 = 18;
const COPIED_VALUE_COST: u64 = 7;
/// The fixed cost of evaluating a path.
const PATH_COST: u64 = 10;
pub(super) const COPIED_BYTES_PER_UNIT: usize = 8;
/// With at most this many targets, walking a simple path again is cheaper than caching its nodes.
const FEW_PATTERN_NODES: usize = 16;
/// Stands for the key of a call of `sx:mentions` that has none, at a node that other joins need.
const NO_KEY: Range<usize> = usize::MAX..usize::MAX;

/// Extracts the witnesses of a document. `schedule` searches the targets, and chooses their order and allowances. A
/// filter that exceeds `filter_budget` still makes its pattern node a target. With `texts`, `schedule` is then called again, to
/// serialise the roots.
pub(super) fn search<'d>(
    population: &Population,
    worker: &mut Worker,
    published: PublishedDocument<'d>,
    texts: Option<&mut RootTexts>,
    filter_budget: &mut u64,
    excluded_variants: Option<Arc<BTreeSet<VariantId>>>,
    mut schedule: impl FnMut(&mut dyn Tasks),
) -> Witnesses<'d> {
    let limit = *filter_budget;
    let mut root_paths = RootPathList::new();
    let mut matches = SearchMatches::default();
    let suspects = list_targets(population, worker, published, (&mut root_paths, &mut matches), filter_budget);
    let Scratch { symbols, buffers, measures, .. } = &mut *worker.scratch;
    if buffers.targets.is_empty() && suspects.is_empty() {
        return Witnesses { root_paths, ..Witnesses::default() };
    }
    let document = published.document;
    let (path_cache, read_nodes, verbatim_cache) = Default::default();
    // Tests have a budget of their own, since the filters may have used up theirs.
    let pattern_nodes = buffers.targets.iter().map(|target| &population.parts().pattern_nodes[target.pattern_node]);
    let test_count: usize = pattern_nodes.map(|node| node.test_operands().len().max(1)).sum();
    let searches = Searches { population, published, symbols, matches };
    let mut tests = TestSearch::new(searches, measures, (limit, limit / (2 * test_count as u64 + 1)));
    tests.excluded = excluded_variants;
    let mut search = DocumentSearch {
        population,
        document,
        symbols,
        evaluator: None,
        path_cache,
        read_nodes,
        verbatim_cache,
        tests,
        has_tests: false,
        buffers,
        remaining: 0,
        unfindable_names: Vec::new(),
    };
    schedule(&mut search);
    let mut witnesses = search.witnesses(document);
    if let Some(known) = texts {
        add_texts(population, document, &mut witnesses, (known, &mut search.buffers.xml), schedule);
    }
    witnesses.root_paths = root_paths;
    witnesses.remarks.unfindable_names = std::mem::take(&mut search.unfindable_names);
    search.buffers.clear();
    *filter_budget = filter_budget.saturating_sub(limit - search.tests.remaining);
    *filter_budget = filter_budget.saturating_sub(limit - search.tests.remaining_for_blocks);
    if !suspects.is_empty() {
        witnesses.doubts = find_doubts(population, document, search.symbols, &suspects, filter_budget);
    }
    witnesses
}

/// Lists the pattern nodes that may occur in the document, and their ancestors. If there are any, looks up the symbols
/// of the document. Adds the `root_paths` and `searches` that may occur, and returns the pattern nodes whose doubt filters match.
fn list_targets(
    population: &Population,
    worker: &mut Worker,
    published: PublishedDocument<'_>,
    (root_paths, searches): (&mut RootPathList, &mut SearchMatches),
    filter_budget: &mut u64,
) -> BTreeSet<PatternNodeId> {
    let parts = population.parts();
    let matches = population.match_filters(worker, published.document, published.stream, filter_budget);
    let Scratch { symbols, cache, buffers, .. } = &mut *worker.scratch;
    let (snapshot, targets, order) = (&worker.snapshot, &mut buffers.targets, &mut buffers.order);
    let (mut ids, mut suspects) = (SmallVec::<(PatternNodeId, bool), 8>::new(), BTreeSet::new());
    let reads_document = |source| {
        !published.is_derived || matches!(parts.sources[source].kind, SourceKind::Pattern { stream: Some(_), .. })
    };
    for_each_filter(snapshot, &matches, |filter, is_certain| {
        if let Some(root_path) = population.root_paths.of_filter(filter) {
            root_paths.push(root_path);
        } else if !searches.add(population, filter, is_certain) {
            ids.push((filter, is_certain));
        }
    });
    searches.sort();
    if ids.is_empty() {
        return suspects;
    }
    // Among thousands of patterns, each part of the plan is a cache miss. These loads overlap with other work.
    let first_nodes = || ids.iter().take(FEW_PATTERN_NODES).filter_map(|(id, _)| parts.pattern_nodes.get(*id));
    first_nodes().for_each(prefetch);
    symbols.fill_cached(published.document, population.paths().symbols(), cache);
    for pattern_node in first_nodes() {
        pattern_node.key.parent.iter().for_each(|id| prefetch(&parts.pattern_nodes[*id]));
        pattern_node.operands.iter().for_each(|id| prefetch(&parts.operands[*id].reading));
        prefetch(&parts.sources[pattern_node.key.source].totals);
    }
    for (filter, is_certain) in ids.iter().copied() {
        let id = filter & !DOUBT_FILTER_BIT;
        let Some(source) = population.source_of(id) else { continue };
        if !reads_document(source) {
            continue;
        }
        if filter != id {
            suspects.extend(is_certain.then_some(id));
            continue;
        }
        let parent_of = |id: &PatternNodeId| parts.pattern_nodes[*id].key.parent;
        let mut depth = std::iter::successors(Some(id), parent_of).count() as u32;
        for pattern_node in std::iter::successors(Some(id), parent_of) {
            depth -= 1;
            order.push(((source, depth, pattern_node), !is_certain));
        }
    }
    order.sort_unstable();
    order.dedup_by_key(|(key, _)| *key);
    for ((source, depth, pattern_node), is_uncertain) in order.iter().copied() {
        let parent = parts.pattern_nodes[pattern_node].key.parent;
        let parent = parent.and_then(|id| order.binary_search_by_key(&(source, depth - 1, id), |(key, _)| *key).ok());
        targets.push(SearchTarget { source, pattern_node, is_certain: !is_uncertain, parent, found: None });
    }
    order.clear();
    suspects
}

/// Returns the measures of the optional tests at a node of the target `parent`, and at that node's ancestors. `node` is a
/// position in `SearchBuffers::nodes`.
fn ancestor_measures(population: &Population, buffers: &SearchBuffers, parent: Option<usize>, node: usize) -> Measures {
    let mut measures = Measures::default();
    let mut next = parent.map(|target| (&buffers.targets[target], node));
    while let Some((target @ SearchTarget { found: Some(found), .. }, node)) = next {
        // The measures of the optional tests are the last of each node.
        let width = found.measures.len() / found.nodes.len();
        let end = found.measures.start + (node - found.nodes.start + 1) * width;
        let operands = population.parts().pattern_nodes[target.pattern_node].test_operands();
        for (operand, measure) in operands.iter().zip(&buffers.measures[end - operands.len()..end]) {
            measures.0.push((Dimension { is_left: false, operand: *operand }, measure.clone()));
        }
        let above = target.parent.map(|above| &buffers.targets[above]);
        next = above.map(|above| (above, above.nodes().start + buffers.nodes[node].0 as usize));
    }
    measures
}

/// The search of one document. A target has either all of its results in the buffers, or none.
struct DocumentSearch<'s> {
    population: &'s Population,
    document: &'s Document,
    symbols: &'s DocumentSymbols,
    /// Created for the first path that cannot be walked.
    evaluator: Option<Evaluator<'s>>,
    /// Selected nodes by path and context node, since several pattern nodes may have the same path. Without this cache,
    /// an order whose 1,000 lines each match one subscriber's product takes nine times the work.
    path_cache: HashMap<(PathId, NodeId), Vec<NodeId>, FixedState>,
    /// With many targets: the nodes that have been bound, and the verbatim values by expression and node.
    read_nodes: HashSet<NodeId, FixedState>,
    verbatim_cache: HashMap<(PathId, NodeId), Range<usize>, FixedState>,
    tests: TestSearch<'s>,
    /// Whether any target has a test.
    has_tests: bool,
    buffers: &'s mut SearchBuffers,
    /// The rest of the current target's allowance.
    remaining: u64,
    /// See [`Remarks::unfindable_names`](super::witnesses::Remarks::unfindable_names).
    unfindable_names: Vec<PatternNodeId>,
}

/// Each task searches for one target.
impl Tasks for DocumentSearch<'_> {
    fn len(&self) -> usize {
        self.buffers.targets.len()
    }

    fn pattern_node(&self, at: usize) -> PatternNodeId {
        self.buffers.targets[at].pattern_node
    }

    fn is_ready(&self, at: usize) -> bool {
        let SearchTarget { parent, found, .. } = &self.buffers.targets[at];
        found.is_none() && parent.is_none_or(|parent| self.buffers.targets[parent].found.is_some())
    }

    fn run(&mut self, at: usize, allowance: u64) -> u64 {
        self.remaining = allowance;
        let (nodes, measures) = (self.buffers.nodes.len(), self.buffers.measures.len());
        let verbatim_values = self.buffers.verbatim_values.len();
        let is_found = self.find(at).is_some();
        let buffers = &mut *self.buffers;
        if is_found {
            let (nodes, measures) = (nodes..buffers.nodes.len(), measures..buffers.measures.len());
            let verbatim_values = verbatim_values..buffers.verbatim_values.len();
            buffers.targets[at].found = Some(BufferRanges { nodes, measures, verbatim_values });
        } else {
            buffers.nodes.truncate(nodes);
            buffers.measures.truncate(measures);
            // Their text stays, because `verbatim_cache` may refer to it.
            buffers.verbatim_values.truncate(verbatim_values);
        }
        allowance - self.remaining
    }
}

impl<'s> DocumentSearch<'s> {
    /// Returns the measures of each test of a pattern node, for all nodes in the buffer `selected`.
    fn measure_tests(&mut self, pattern_node: &PatternNode, path: &CompiledPath) -> Vec<Vec<Option<Measure>>> {
        let operands = &self.population.parts().operands;
        let readings = (path.thresholds.len() as u32..).map(Reading::Members);
        let ids =
            readings.map_while(|reading| pattern_node.operands.iter().find(|id| operands[**id].reading == reading));
        path.tests
            .iter()
            .zip(ids)
            .map(|(context, id)| self.tests.measures(*id, *context, &self.buffers.selected))
            .collect()
    }

    /// Returns `None`, and uses up the allowance, if it is less than `units`.
    fn charge(&mut self, units: u64) -> Option<()> {
        let rest = self.remaining.checked_sub(units);
        self.remaining = rest.unwrap_or(0);
        rest.map(|_| ())
    }

    /// Appends the nodes, measures and verbatim values of a target. Returns `None` if the allowance runs out.
    fn find(&mut self, at: usize) -> Option<()> {
        self.charge(PATH_COST)?;
        let (population, document, symbols) = (self.population, self.document, self.symbols);
        let SearchTarget { pattern_node: id, parent, is_certain, .. } = self.buffers.targets[at];
        let pattern_node = &population.parts().pattern_nodes[id];
        let path =
            (!(is_certain && pattern_node.is_document_element)).then(|| population.paths().get(pattern_node.key.path));
        let searched =
            path.filter(|path| !(is_certain && parent.is_none() && matches!(path.walk, Walk::DocumentElement)));
        let is_evaluated = searched.is_some_and(|path| !matches!(path.walk, Walk::Steps(_)));
        let constants = path.filter(|path| is_evaluated || !path.thresholds.is_empty()).map_or_else(Vec::new, |path| {
            path.constants(&pattern_node.loosest_bounds[pattern_node.loosest_bounds.len() - path.thresholds.len()..])
        });
        let tested = path.filter(|path| !path.tests.is_empty());
        self.has_tests |= tested.is_some() || !pattern_node.test_operands().is_empty();
        let has_many_targets = self.len() > FEW_PATTERN_NODES;
        // Only these operands copy the text of the node.
        let reads_text = |id: &&OperandId| match population.parts().operands[**id].reading {
            Reading::Text(normal) => normal != Normal::Constant,
            Reading::Measure(_) | Reading::Members(_) | Reading::Test(_) | Reading::Mention(_) => false,
            Reading::Verbatim(expression) => &*population.paths().get(expression).text == ".",
        };
        let values = pattern_node.operands.len();
        let mentions: SmallVec<MentionPaths, 1> = population.parts().mentions_at(pattern_node).collect();
        let counts_texts = has_many_targets || !mentions.is_empty();
        let text_values = if counts_texts { pattern_node.operands.iter().filter(reads_text).count() } else { values };
        let mut known = AncestorMeasures::default();
        let above = parent.map_or(0..1, |parent| self.buffers.targets[parent].nodes());
        for (position, from) in (0..).zip(above) {
            self.buffers.selected.clear();
            if let Some(path) = searched {
                self.select(pattern_node, path, &constants, parent.map_or(0, |_| self.buffers.nodes[from].1))?;
            } else {
                self.buffers.selected.push(document.root_element());
            }
            let keys = if mentions.is_empty() { Vec::new() } else { self.select_for_each_key(id, &mentions)? };
            let mut tests = tested.map_or_else(Vec::new, |path| self.measure_tests(pattern_node, path));
            let above = || ancestor_measures(population, self.buffers, parent, from);
            let mut optional = self.tests.measures_of_optional_tests(pattern_node, &self.buffers.selected, above);
            for at in 0..self.buffers.selected.len() {
                let passed = optional.iter().enumerate().filter(|(_, measures)| measures[at].is_some());
                let passed = passed.fold(0, |bits, (position, _)| bits | test_bit(position));
                if tests.iter().any(|measures| measures[at].is_none()) || !pattern_node.may_accept(passed) {
                    continue;
                }
                let node = self.buffers.selected[at];
                let bytes = document.string_value(node).len() * text_values;
                let is_copy = has_many_targets && !self.read_nodes.insert(node);
                let (root_cost, value_cost) =
                    if is_copy { (COPIED_ROOT_COST, COPIED_VALUE_COST) } else { (ROOT_COST, VALUE_COST) };
                self.charge(NODE_COST + value_cost * values as u64 + (bytes / COPIED_BYTES_PER_UNIT) as u64)?;
                self.buffers.nodes.push((position, node));
                if let Some(path) = path {
                    for threshold in &path.thresholds {
                        let evaluator = self.evaluator.get_or_insert_with(|| Evaluator::new(document, symbols, 0));
                        let measure = threshold.measure(
                            evaluator,
                            path.query(),
                            &constants,
                            node,
                            &mut known,
                            &mut self.remaining,
                        );
                        self.buffers.measures.push(Measure::UpTo(measure?));
                    }
                    self.buffers.measures.extend(tests.iter_mut().filter_map(|measures| measures[at].take()));
                }
                let measures = optional.iter_mut().map(|measures| measures[at].take().unwrap_or(Measure::NONE));
                self.buffers.measures.extend(measures);
                let mut next_key = at * mentions.len();
                for operand in &pattern_node.operands {
                    let value = match population.parts().operands[*operand].reading {
                        Reading::Verbatim(expression) if is_copy => self.cached_verbatim_value(expression, node)?,
                        Reading::Verbatim(expression) => {
                            self.verbatim_value(population.paths().get(expression), node)?
                        }
                        Reading::Mention(_) => {
                            next_key += 1;
                            keys[next_key - 1].clone()
                        }
                        _ => continue,
                    };
                    self.buffers.verbatim_values.push(value);
                }
                if parent.is_none() {
                    self.charge(root_cost)?;
                }
            }
        }
        Some(())
    }

    /// Repeats each node in the buffer `selected` for each of its keys. Returns, for each repetition and each of the
    /// `mentions`, the range of a key in `SearchBuffers::verbatim_text`.
    #[inline(never)]
    fn select_for_each_key(&mut self, id: PatternNodeId, mentions: &[MentionPaths]) -> Option<Vec<Range<usize>>> {
        let (document, symbols, parts) = (self.document, self.symbols, self.population.parts());
        // Other joins need a node even if it has no key: they may compare it, output it or read below it.
        let min_count = usize::from(!parts.has_only_mentions(&parts.pattern_nodes[id]));
        let mut ranges = Vec::new();
        for node in self.buffers.selected.split_off(0) {
            let mut columns = SmallVec::<Vec<Range<usize>>, 1>::new();
            for paths in mentions {
                let evaluator = self.evaluator.get_or_insert_with(|| Evaluator::new(document, symbols, 0));
                let read = mention_keys(self.population.paths(), *paths, evaluator, node, &mut self.remaining);
                let MentionKeys { keys, has_unfindable_name } = read.or_else(|| self.charge(u64::MAX).and(None))?;
                if has_unfindable_name && !self.unfindable_names.contains(&id) {
                    self.unfindable_names.push(id);
                }
                let text = &mut self.buffers.verbatim_text;
                let append = |key: &String| {
                    text.push_str(key);
                    text.len() - key.len()..text.len()
                };
                columns.push(keys.iter().map(append).collect());
            }
            let count = columns.iter().map(Vec::len).fold(min_count, usize::max);
            for row in 0..count {
                ranges.extend(columns.iter().map(|keys| keys.get(row).or(keys.last()).cloned().unwrap_or(NO_KEY)));
                self.buffers.selected.push(node);
            }
        }
        Some(ranges)
    }

    fn cached_verbatim_value(&mut self, expression: PathId, node: NodeId) -> Option<Range<usize>> {
        let value = match self.verbatim_cache.get(&(expression, node)) {
            Some(known) => known.clone(),
            None => {
                let value = self.verbatim_value(self.population.paths().get(expression), node)?;
                self.verbatim_cache.insert((expression, node), value.clone());
                self.charge(VALUE_COST)?;
                value
            }
        };
        self.charge(1 + (value.len() / COPIED_BYTES_PER_UNIT) as u64).map(|()| value)
    }

    #[inline(never)] // keeps the code of the usual search compact
    fn verbatim_value(&mut self, expression: &'s CompiledPath, node: NodeId) -> Option<Range<usize>> {
        let (document, symbols) = (self.document, self.symbols);
        if &*expression.text == "." {
            return Some(self.store_verbatim([document.string_value(node)]));
        }
        let evaluator = self.evaluator.get_or_insert_with(|| Evaluator::new(document, symbols, 0));
        evaluator.allow(self.remaining);
        if expression.is_typed() {
            let (query, constants) = (expression.query(), expression.constants(&[]));
            evaluator.quote_values();
            let items = evaluator.items_at(query, query.root, &constants, &Item::Node(node));
            let cost = evaluator.cost();
            let text =
                |item: &Item<'_>| if let Item::Atomic(value) = item { typed_text(value) } else { ERROR_MARK.into() };
            let texts: Vec<String> = match items {
                Ok(Some(items)) => items.iter().map(text).collect(),
                Ok(None) => vec![[ERROR_MARK, evaluator.ignored_error().map_or("", |error| &error.message)].concat()],
                Err(_) => return self.charge(u64::MAX).and(None),
            };
            return self.encode_and_charge(cost, &texts);
        }
        let value = evaluator.value(expression.query(), &expression.constants(&[]), NodeRef::tree(node));
        let cost = evaluator.cost();
        let texts: Vec<Cow<'_, str>> = match value {
            Ok(Value::Nodes(nodes)) => nodes.into_iter().map(|node| evaluator.string_value(node).into()).collect(),
            // Unlike XPath's notation, Rust's preserves infinities and the sign of zero when it is parsed again.
            Ok(Value::Number(number)) => vec![format!("{number:?}").into()],
            Ok(other) => vec![other.to_text().unwrap_or_default().into()],
            Err(_) => return self.charge(u64::MAX).and(None),
        };
        self.encode_and_charge(cost, &texts)
    }

    fn encode_and_charge(&mut self, cost: u64, texts: &[impl AsRef<str>]) -> Option<Range<usize>> {
        let texts = texts.iter().map(AsRef::as_ref);
        self.charge(cost + texts.clone().map(|text| 1 + (text.len() / COPIED_BYTES_PER_UNIT) as u64).sum::<u64>())?;
        Some(self.store_verbatim(texts))
    }

    /// Encodes a verbatim value, and returns its range of `SearchBuffers::verbatim_text`.
    fn store_verbatim<'t>(&mut self, texts: impl IntoIterator<Item = &'t str>) -> Range<usize> {
        let start = self.buffers.verbatim_text.len();
        append_verbatim(texts, &mut self.buffers.verbatim_text);
        start..self.buffers.verbatim_text.len()
    }

    /// Fills the buffer `selected` with the nodes that `path` selects from the node `from`.
    fn select(
        &mut self,
        pattern_node: &PatternNode,
        path: &'s CompiledPath,
        constants: &[ConstantRef<'s>],
        from: NodeId,
    ) -> Option<()> {
        let key = (pattern_node.key.path, from);
        // A path with thresholds is not cached, since its pattern nodes may have different bounds. Two targets are
        // usually a root and its child, which share nothing.
        let few = if matches!(path.walk, Walk::Steps(_)) { FEW_PATTERN_NODES } else { 2 };
        let uses_cache = self.len() > few && path.thresholds.is_empty();
        if uses_cache && let Some(known) = self.path_cache.get(&key) {
            self.buffers.selected.extend_from_slice(known);
            return self.charge(NODE_COST + self.buffers.selected.len() as u64);
        }
        self.evaluate_path(path, constants, from)?;
        if uses_cache {
            self.charge(self.buffers.selected.len() as u64)?;
            self.path_cache.insert(key, self.buffers.selected.clone());
        }
        Some(())
    }

    /// Like [`Self::select`], without the cache.
    #[inline]
    fn evaluate_path(&mut self, path: &'s CompiledPath, constants: &[ConstantRef<'s>], from: NodeId) -> Option<()> {
        let (document, symbols) = (self.document, self.symbols);
        self.charge(PATH_COST)?;
        if let Walk::Steps(steps) = &path.walk {
            let visited = steps.select(document, symbols, from, &mut self.buffers.selected);
            self.charge(visited)?;
        } else {
            let evaluator = self.evaluator.get_or_insert_with(|| Evaluator::new(document, symbols, 0));
            evaluator.allow(self.remaining);
            let value = evaluator.value(path.query(), constants, NodeRef::tree(from));
            let cost = evaluator.cost();
            self.charge(cost)?;
            if let Value::Nodes(nodes) = value.ok()? {
                self.buffers.selected.extend(nodes.into_iter().filter(|node| !node.is_namespace()).map(NodeRef::id));
            }
        }
        Some(())
    }

    /// Builds one witness for each root, beginning with the first that some query accepts. The values borrow from the
    /// document, which outlives the search.
    fn witnesses<'d>(&mut self, document: &'d Document) -> Witnesses<'d> {
        let mut ranges = std::mem::take(&mut self.buffers.root_ranges);
        let targets = &self.buffers.targets;
        let mut unsearched = Vec::from_iter(self.tests.undecided_variants());
        unsearched.extend(targets.iter().filter(|target| target.found.is_none()).map(|target| target.pattern_node));
        let roots = targets.iter().filter(|target| target.parent.is_none()).map(|target| target.nodes().len());
        let mut tuples = Vec::with_capacity(roots.sum());
        let mut first = 0;
        for source_targets in targets.chunk_by(|_, next| next.parent.is_some()) {
            ranges.clear();
            ranges.resize(source_targets.len(), (0..0, 0));
            // Filters know no tests, so a match does not show that a searched pattern node occurs.
            let occurs = !self.has_tests
                || source_targets.iter().any(|target| {
                    self.population.parts().pattern_nodes[target.pattern_node].search_count > 0
                        && !target.nodes().is_empty()
                });
            let mut blocks = self.population.accepting_blocks(source_targets[0].source);
            for _ in (0..source_targets[0].nodes().len()).filter(|_| occurs) {
                let witness = self.witness(document, source_targets, first, &mut ranges);
                if blocks.is_none_or(|blocks| self.tests.may_reach(blocks, &witness.measures(self.population.parts())))
                {
                    tuples.push(witness);
                    // Joins need the document now, so checking its further roots would only cost time.
                    blocks = None;
                }
            }
            first += source_targets.len();
        }
        self.buffers.root_ranges = ranges;
        Witnesses { tuples, unsearched, ..Witnesses::default() }
    }

    /// Builds the witness of the next root. `targets` are those of its source, and begin at position `first` among all
    /// targets. `ranges` moves on from the previous root; see `SearchBuffers::root_ranges`.
    fn witness<'d>(
        &self,
        document: &'d Document,
        targets: &[SearchTarget],
        first: usize,
        ranges: &mut [(Range<usize>, usize)],
    ) -> Witness<'d> {
        let parts = self.population.parts();
        let (mut bindings, mut values) = (SmallVec::new(), Vec::with_capacity(targets.len() - 1));
        for (position, target) in targets.iter().enumerate() {
            let end = ranges[position].0.end;
            let nodes = &self.buffers.nodes[target.nodes()];
            let above = target.parent.map(|parent| ranges[parent - first].clone());
            let count = match &above {
                None => 1,
                Some((above, _)) => nodes[end..].iter().take_while(|(at, _)| (*at as usize) < above.end).count(),
            };
            let (range, start) = (end..end + count, bindings.len());
            for (parent, node) in &nodes[range.clone()] {
                let parent = above.as_ref().map_or(0, |(above, start)| start + *parent as usize - above.start) as u32;
                bindings.push(Binding { pattern_node: target.pattern_node, parent, node: *node });
            }
            let Some(found) = &target.found else {
                ranges[position] = (range, start);
                continue;
            };
            let mut verbatim_index = 0;
            for operand in &parts.pattern_nodes[target.pattern_node].operands {
                let reading = parts.operands[*operand].reading;
                for (binding, at) in (start as u32..).zip(range.clone()) {
                    let value = match reading {
                        Reading::Text(normal) => normalized(document.string_value(nodes[at].1), normal).into(),
                        Reading::Measure(number) | Reading::Members(number) | Reading::Test(number) => {
                            let width = found.measures.len() / nodes.len();
                            let measures = &self.buffers.measures[found.measures.start + at * width..][..width];
                            ValueText::of_measure(measures.get(number as usize).unwrap_or(&Measure::ALL))
                        }
                        Reading::Verbatim(_) | Reading::Mention(_) => {
                            let verbatim_values = &self.buffers.verbatim_values[found.verbatim_values.clone()];
                            let range = &verbatim_values[at * (verbatim_values.len() / nodes.len()) + verbatim_index];
                            if *range == NO_KEY {
                                continue;
                            }
                            ValueText::copy_of(&self.buffers.verbatim_text[range.clone()])
                        }
                    };
                    values.push(WitnessValue { operand: *operand, binding, value });
                }
                verbatim_index += usize::from(matches!(reading, Reading::Verbatim(_) | Reading::Mention(_)));
            }
            ranges[position] = (range, start);
        }
        values.sort_by_key(|witness| witness.operand);
        Witness { source: targets[0].source, bindings, values, text: None }
    }
}

impl SearchTarget {
    /// The target's range of `SearchBuffers::nodes`.
    fn nodes(&self) -> Range<usize> {
        self.found.as_ref().map_or(0..0, |found| found.nodes.clone())
    }
}
