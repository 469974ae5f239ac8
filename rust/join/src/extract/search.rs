//! Looks for the nodes of patterns in a document, definition by definition, each with what it may cost.

use super::doubts::doubts;
use super::witnesses::{Binding, Published, RootTexts, UnitWitness, Witness, Witnesses, normalized};
use crate::plan::bounds::measure_text;
use crate::plan::doubts::DOUBT_FILTER;
use crate::plan::parts::{Definition, DefinitionId, Reading, Source, SourceId, SourceKind};
use crate::plan::paths::{CompiledPath, PathId};
use crate::plan::population::{Population, Worker};
use crate::plan::scratch::{Found, Lists, Scratch, Wanted};
use crate::plan::walks::Walk;
use crate::plan::whole::{UNKNOWN, typed_text, whole_value};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::ConstantRef;
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::Item;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::hint::black_box;
use std::ops::Range;

/// What a root costs, any node, and a value of it.
const ROOT: u64 = 50;
const NODE: u64 = 2;
const VALUE: u64 = 25;
/// What evaluating a path costs, whatever it finds.
const PATH: u64 = 10;
/// So many bytes are copied for what a unit of the budget costs.
const COPIED_BYTES: usize = 8;
/// Up to so many definitions walk a path again rather than look it up.
const FEW_DEFINITIONS: usize = 16;

/// Looks for the definitions that a document may have nodes for; `look` says in which order, and what that may cost, and
/// `filters` what finding out which these are may cost: less makes them more. With `texts`, roots get their XML text.
pub(crate) fn search<'d>(
    population: &Population,
    worker: &mut Worker,
    published: Published<'d>,
    texts: Option<&mut RootTexts>,
    filters: &mut u64,
    look: impl FnOnce(&mut Search<'_>),
) -> Witnesses<'d> {
    let suspects = list_wanted(population, worker, published, filters);
    let Scratch { symbols, cache, lists } = &mut *worker.scratch;
    if lists.wanted.is_empty() && suspects.is_empty() {
        return Witnesses::default();
    }
    let document = published.document;
    symbols.fill_cached(document, population.paths().symbols(), cache);
    let remembered = HashMap::default();
    let mut search = Search { population, document, symbols, evaluator: None, remembered, lists, texts, left: 0 };
    look(&mut search);
    let mut witnesses = search.witnesses(document);
    search.lists.clear();
    if !suspects.is_empty() {
        witnesses.doubts = doubts(population, document, search.symbols, &suspects, filters);
    }
    witnesses
}

/// Lists the definitions that a document has nodes for or may have, with those that they hang from. Returns the
/// definitions whose filters for doubts it satisfies.
fn list_wanted(
    population: &Population,
    worker: &mut Worker,
    published: Published<'_>,
    filters: &mut u64,
) -> BTreeSet<DefinitionId> {
    let parts = population.parts();
    let matches = population.satisfied(worker, published.document, published.stream, filters);
    let (snapshot, wanted) = (&worker.snapshot, &mut worker.scratch.lists.wanted);
    // Filters are named by the numbers of their definitions.
    let id_of = |segment: usize, number: u32| {
        let digits = snapshot.segments[segment].segment.ids().bytes_of(number);
        digits.iter().fold(0, |id, digit| id * 10 + DefinitionId::from(digit - b'0'))
    };
    let certain = matches.iter().map(|(segment, number)| (id_of(segment as usize, number), true));
    let undecided = matches.failures.iter().map(|failure| (id_of(failure.segment, failure.subscription), false));
    let ids: SmallVec<[(DefinitionId, bool); 8]> = certain.chain(undecided).collect();
    prefetch(population, ids.iter().take(FEW_DEFINITIONS).map(|(id, _)| *id));
    let mut suspects = BTreeSet::new();
    for (filter, is_certain) in ids {
        let id = filter & !DOUBT_FILTER;
        let Some(source) = parts.definitions.get(id).map(|definition| definition.key.source) else { continue };
        if published.is_derived && !matches!(parts.sources[source].kind, SourceKind::Pattern { stream: Some(_), .. }) {
            continue;
        }
        if filter != id {
            suspects.extend(is_certain.then_some(id));
            continue;
        }
        let first = wanted.len();
        for definition in std::iter::successors(Some(id), |at| parts.definitions[*at].key.parent) {
            wanted.push(Wanted { source, depth: 0, definition, is_certain, parent: None, found: None });
        }
        wanted[first..].reverse();
        wanted[first..].iter_mut().zip(0..).for_each(|(own, depth)| own.depth = depth);
    }
    wanted.sort_unstable_by_key(|own| (own.order(), !own.is_certain));
    wanted.dedup_by_key(|own| own.definition);
    for at in 0..wanted.len() {
        let Wanted { source, depth, definition, .. } = wanted[at];
        if let Some(parent) = parts.definitions[definition].key.parent {
            wanted[at].parent = wanted.binary_search_by_key(&(source, depth - 1, parent), Wanted::order).ok();
        }
    }
    suspects
}

/// Reads what the search for some definitions will read of the population. Among thousands of patterns each of these
/// loads misses the cache, and here the processor overlaps them.
fn prefetch(population: &Population, ids: impl Iterator<Item = DefinitionId> + Clone) {
    let parts = population.parts();
    let definitions = || ids.clone().filter_map(|id| parts.definitions.get(id));
    for definition in definitions() {
        let Source { definitions, .. } = &parts.sources[definition.key.source];
        black_box((
            definition.operands.len(),
            definition.key.parent.map(|id| parts.definitions[id].key.path),
            definitions.len(),
        ));
    }
    for definition in definitions() {
        let (source, root) =
            (&parts.sources[definition.key.source], definition.key.parent.map(|id| &parts.definitions[id]));
        let path = population.paths().get(root.unwrap_or(definition).key.path);
        black_box((source.totals.len(), path.thresholds.len(), matches!(path.walk, Walk::Evaluated)));
        black_box(definition.operands.first().map(|id| parts.operands[*id].reading));
    }
}

/// What has been found so far.
pub(crate) struct Search<'s> {
    population: &'s Population,
    document: &'s Document,
    symbols: &'s DocumentSymbols,
    /// Made for the first path that cannot be walked.
    evaluator: Option<Evaluator<'s>>,
    /// Nodes by path and the node that it starts from: several definitions may ask for the same.
    remembered: HashMap<(PathId, NodeId), Vec<NodeId>, FixedState>,
    lists: &'s mut Lists,
    /// The texts of roots that are known, if texts are asked for.
    texts: Option<&'s mut RootTexts>,
    /// What is left for the current definition.
    left: u64,
}

impl<'s> Search<'s> {
    /// How many definitions there are to look for.
    pub(crate) fn len(&self) -> usize {
        self.lists.wanted.len()
    }

    /// Which one it is.
    pub(crate) fn definition(&self, at: usize) -> DefinitionId {
        self.lists.wanted[at].definition
    }

    /// Whether a definition has not been found, and what it hangs from has.
    pub(crate) fn is_next(&self, at: usize) -> bool {
        let Wanted { parent, found, .. } = &self.lists.wanted[at];
        found.is_none() && parent.is_none_or(|parent| self.lists.wanted[parent].found.is_some())
    }

    /// Whether all have been found.
    pub(crate) fn is_done(&self) -> bool {
        self.lists.wanted.iter().all(|wanted| wanted.found.is_some())
    }

    /// Looks for the nodes of a definition, if that costs no more than `allowance`; gives what it has cost.
    pub(crate) fn look(&mut self, at: usize, allowance: u64) -> u64 {
        self.left = allowance;
        let (nodes, texts, measures) = (self.lists.nodes.len(), self.lists.texts.len(), self.lists.measures.len());
        let wholes = self.lists.wholes.len();
        let is_found = self.find(at).is_some();
        let lists = &mut *self.lists;
        if is_found {
            let (nodes, measures) = (nodes..lists.nodes.len(), measures..lists.measures.len());
            lists.wanted[at].found =
                Some(Found { nodes, texts: texts..lists.texts.len(), measures, wholes: wholes..lists.wholes.len() });
        } else {
            lists.nodes.truncate(nodes);
            lists.texts.truncate(texts);
            lists.measures.truncate(measures);
            lists.wholes.truncate(wholes);
        }
        allowance - self.left
    }

    /// None if there is not so much left; then all of it is used up.
    fn charge(&mut self, tuples: u64) -> Option<()> {
        let rest = self.left.checked_sub(tuples);
        self.left = rest.unwrap_or(0);
        rest.map(|_| ())
    }

    /// Adds the nodes of a definition to the lists; None if that costs too much.
    fn find(&mut self, at: usize) -> Option<()> {
        self.charge(PATH)?;
        let (population, document, symbols) = (self.population, self.document, self.symbols);
        let Wanted { definition, parent, is_certain, .. } = self.lists.wanted[at];
        let definition = &population.parts().definitions[definition];
        let path = population.paths().get(definition.key.path);
        let is_known = is_certain && parent.is_none() && matches!(path.walk, Walk::DocumentElement);
        let is_evaluated = !is_known && !matches!(path.walk, Walk::Steps(_));
        let constants = if is_evaluated || !path.thresholds.is_empty() {
            path.constants(&definition.loosest[definition.loosest.len() - path.thresholds.len()..])
        } else {
            Vec::new()
        };
        let above = parent.map_or(0..1, |parent| self.lists.wanted[parent].nodes());
        for (place, from) in (0..).zip(above) {
            self.lists.selected.clear();
            if is_known {
                self.lists.selected.push(document.root_element());
            } else {
                self.select(definition, path, &constants, parent.map_or(0, |_| self.lists.nodes[from].1))?;
            }
            for at in 0..self.lists.selected.len() {
                let (node, values) = (self.lists.selected[at], definition.operands.len());
                let bytes = document.string_value(node).len() * values;
                self.charge(NODE + VALUE * values as u64 + (bytes / COPIED_BYTES) as u64)?;
                self.lists.nodes.push((place, node));
                for threshold in &path.thresholds {
                    let evaluator = self.evaluator.get_or_insert_with(|| Evaluator::new(document, symbols, 0));
                    let measure = threshold.measure(evaluator, path.query(), &constants, node, &mut self.left);
                    self.lists.measures.push(measure?);
                }
                for operand in &definition.operands {
                    if let Reading::Whole(expression) = population.parts().operands[*operand].reading {
                        let value = self.whole(population.paths().get(expression), node)?;
                        self.lists.wholes.push(value);
                    }
                }
                if parent.is_none() {
                    self.charge(ROOT)?;
                    let is_shown = population.parts().sources[definition.key.source].shows_roots();
                    if let Some(known) = self.texts.as_mut().filter(|_| is_shown) {
                        let text = known.get(document, node, &mut self.lists.xml);
                        self.charge((text.xml.len() / COPIED_BYTES) as u64)?;
                        self.lists.texts.push(text);
                    }
                }
            }
        }
        Some(())
    }

    /// The value of an expression at a node, as a whole value.
    fn whole(&mut self, expression: &'s CompiledPath, node: NodeId) -> Option<String> {
        let (document, symbols) = (self.document, self.symbols);
        if &*expression.text == "." {
            return Some(whole_value([document.string_value(node)]));
        }
        let evaluator = self.evaluator.get_or_insert_with(|| Evaluator::new(document, symbols, 0));
        evaluator.allow(self.left);
        if expression.is_typed() {
            let (query, constants) = (expression.query(), expression.constants(&[]));
            evaluator.quote_values();
            let items = evaluator.items_at(query, query.root, &constants, &Item::Node(node));
            let cost = evaluator.cost();
            let text =
                |item: &Item<'_>| if let Item::Atomic(value) = item { typed_text(value) } else { UNKNOWN.into() };
            let texts: Vec<String> = match items {
                Ok(Some(items)) => items.iter().map(text).collect(),
                Ok(None) => vec![[UNKNOWN, evaluator.ignored_error().map_or("", |error| &error.message)].concat()],
                Err(_) => return self.charge(u64::MAX).and(None),
            };
            return self.paid_whole(cost, &texts);
        }
        let value = evaluator.value(expression.query(), &expression.constants(&[]), NodeRef::tree(node));
        let cost = evaluator.cost();
        let texts: Vec<Cow<'_, str>> = match value {
            Ok(Value::Nodes(nodes)) => nodes.into_iter().map(|node| evaluator.string_value(node).into()).collect(),
            // Unlike XPath's text, this one keeps infinities and the sign of zero.
            Ok(Value::Number(number)) => vec![format!("{number:?}").into()],
            Ok(other) => vec![other.to_text().unwrap_or_default().into()],
            Err(_) => return self.charge(u64::MAX).and(None),
        };
        self.paid_whole(cost, &texts)
    }

    /// The whole value of some texts, whose evaluation had a cost.
    fn paid_whole(&mut self, cost: u64, texts: &[impl AsRef<str>]) -> Option<String> {
        let texts = texts.iter().map(AsRef::as_ref);
        self.charge(cost + texts.clone().map(|text| 1 + (text.len() / COPIED_BYTES) as u64).sum::<u64>())?;
        Some(whole_value(texts))
    }

    /// Fills `selected` with the nodes that the path of a definition selects from a node.
    fn select(
        &mut self,
        definition: &Definition,
        path: &'s CompiledPath,
        constants: &[ConstantRef<'s>],
        from: NodeId,
    ) -> Option<()> {
        self.charge(PATH)?;
        let (document, symbols, key) = (self.document, self.symbols, (definition.key.path, from));
        // Definitions with one path may differ in its thresholds. Two definitions are mostly a root and its child.
        let few = if matches!(path.walk, Walk::Steps(_)) { FEW_DEFINITIONS } else { 2 };
        let shares = self.len() > few && path.thresholds.is_empty();
        if shares && let Some(known) = self.remembered.get(&key) {
            self.lists.selected.extend_from_slice(known);
            return self.charge(self.lists.selected.len() as u64);
        }
        if let Walk::Steps(steps) = &path.walk {
            let visited = steps.select(document, symbols, from, &mut self.lists.selected);
            self.charge(visited)?;
        } else {
            let evaluator = self.evaluator.get_or_insert_with(|| Evaluator::new(document, symbols, 0));
            evaluator.allow(self.left);
            let value = evaluator.value(path.query(), constants, NodeRef::tree(from));
            let cost = evaluator.cost();
            self.charge(cost)?;
            if let Value::Nodes(nodes) = value.ok()? {
                self.lists.selected.extend(nodes.into_iter().filter(|node| !node.is_namespace()).map(NodeRef::id));
            }
        }
        if shares {
            self.charge(self.lists.selected.len() as u64)?;
            self.remembered.insert(key, self.lists.selected.clone());
        }
        Some(())
    }

    /// The tuples of all roots that were found; their values borrow from the document, which outlives the search.
    fn witnesses<'d>(&self, document: &'d Document) -> Witnesses<'d> {
        let wanted = &self.lists.wanted;
        let unsearched = wanted.iter().filter(|own| own.found.is_none()).map(|own| own.definition).collect();
        let roots = wanted.iter().filter(|own| own.parent.is_none()).map(|own| own.nodes().len());
        let mut tuples = Vec::with_capacity(roots.sum());
        let mut first = 0;
        for source in wanted.chunk_by(|_, next| next.parent.is_some()) {
            // How far the nodes of each definition have come.
            let mut ends: SmallVec<[usize; 8]> = SmallVec::from_elem(0, source.len());
            for root in 0..source[0].nodes().len() {
                tuples.push(self.tuple(document, source, first, root, &mut ends));
            }
            first += source.len();
        }
        Witnesses { tuples, unsearched, doubts: Vec::new() }
    }

    /// The tuple of a root; `first` is the place of the root's definition.
    fn tuple<'d>(
        &self,
        document: &'d Document,
        source: &[Wanted],
        first: usize,
        root: usize,
        ends: &mut [usize],
    ) -> UnitWitness<'d> {
        let parts = self.population.parts();
        let (mut bindings, mut values) = (SmallVec::new(), Vec::with_capacity(source.len()));
        // Of each definition its nodes that hang from this root, and where their bindings begin.
        let mut ranges: SmallVec<[(Range<usize>, usize); 8]> = SmallVec::new();
        for (own, end) in source.iter().zip(ends) {
            let nodes = &self.lists.nodes[own.nodes()];
            let above = own.parent.map(|parent| ranges[parent - first].clone());
            let count = match &above {
                None => 1,
                Some((above, _)) => nodes[*end..].iter().take_while(|(at, _)| (*at as usize) < above.end).count(),
            };
            let (range, start) = (*end..*end + count, bindings.len());
            *end += count;
            for (parent, node) in &nodes[range.clone()] {
                let parent = above.as_ref().map_or(0, |(above, start)| start + *parent as usize - above.start) as u32;
                bindings.push(Binding { definition: own.definition, parent, node: *node });
            }
            let measures = own.found.as_ref().map_or(&[][..], |found| &self.lists.measures[found.measures.clone()]);
            let wholes = own.found.as_ref().map_or(&[][..], |found| &self.lists.wholes[found.wholes.clone()]);
            let mut wholes_before = 0;
            for operand in &parts.definitions[own.definition].operands {
                let reading = parts.operands[*operand].reading;
                for (binding, at) in (start as u32..).zip(range.clone()) {
                    let value = match reading {
                        Reading::Text(normal) => normalized(document.string_value(nodes[at].1), normal),
                        Reading::Measure(number) => {
                            measure_text(measures[at * (measures.len() / nodes.len()) + number as usize]).into()
                        }
                        Reading::Whole(_) => wholes[at * (wholes.len() / nodes.len()) + wholes_before].clone().into(),
                    };
                    values.push(Witness { operand: *operand, binding, value });
                }
                wholes_before += usize::from(matches!(reading, Reading::Whole(_)));
            }
            ranges.push((range, start));
        }
        values.sort_by_key(|witness| witness.operand);
        let text = source[0].found.as_ref().and_then(|found| self.lists.texts[found.texts.clone()].get(root)).cloned();
        UnitWitness { source: source[0].source, bindings, values, text }
    }
}

impl Wanted {
    fn order(&self) -> (SourceId, u32, DefinitionId) {
        (self.source, self.depth, self.definition)
    }

    /// The places of its nodes in the lists.
    fn nodes(&self) -> Range<usize> {
        self.found.as_ref().map_or(0..0, |found| found.nodes.clone())
    }
}
