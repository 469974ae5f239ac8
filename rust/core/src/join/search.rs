//! Looks for the nodes of patterns in a document, definition by definition, each with what it may cost.

use super::bounds::measure_text;
use super::parts::{DefinitionId, Reading, SourceKind};
use super::population::{Population, Worker};
use super::witnesses::{Binding, Published, RootText, UnitWitness, Witness, Witnesses, normalized};
use crate::document::{Document, NodeId};
use crate::xpath::ast::ConstantRef;
use crate::xpath::evaluate::{Evaluator, NodeRef, Value};
use crate::xpath::symbols::DocumentSymbols;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::ops::Range;

/// What a root costs, any node, and a value of it.
const ROOT: u64 = 50;
const NODE: u64 = 2;
const VALUE: u64 = 25;
/// What evaluating a path costs, whatever it finds.
const PATH: u64 = 10;
/// So many bytes are copied for what a unit of the budget costs.
const COPIED_BYTES: usize = 8;

/// A definition that a document may have nodes for.
struct Wanted {
    definition: DefinitionId,
    /// The place of the definition that it hangs from.
    parent: Option<usize>,
    /// Its nodes, once they have been looked for.
    found: Option<Found>,
}

/// The nodes of a definition, by the nodes that they hang from.
#[derive(Default)]
struct Found {
    /// Each with the place of the node that it hangs from, among those of that definition.
    nodes: Vec<(u32, NodeId)>,
    /// The XML text of each, if they are roots and it is asked for.
    texts: Vec<RootText>,
    /// The measures of each, one for each threshold of the path.
    measures: Vec<i64>,
}

/// Looks for the definitions that a document may have nodes for; `look` says in which order, and what that may cost, and
/// `filters` what finding out which these are may cost: less makes them more.
pub(super) fn search<'d>(
    population: &Population,
    worker: &mut Worker,
    published: Published<'d>,
    texts: bool,
    filters: &mut u64,
    look: impl FnOnce(&mut Search<'_, 'd>),
) -> Witnesses<'d> {
    let wanted = wanted(population, worker, published, filters);
    if wanted.is_empty() {
        return Witnesses::default();
    }
    let document = published.document;
    let symbols = DocumentSymbols::new(document, population.paths().symbols());
    let evaluator = Evaluator::new(document, &symbols, 0);
    let mut search = Search { population, document, evaluator, remembered: HashMap::default(), wanted, texts, left: 0 };
    look(&mut search);
    search.witnesses()
}

/// The definitions that a document has nodes for or may have, with those that they hang from: by source, parents first.
fn wanted(population: &Population, worker: &mut Worker, published: Published<'_>, filters: &mut u64) -> Vec<Wanted> {
    let parts = population.parts();
    let matches = population.satisfied(worker, published.document, published.stream, filters);
    let snapshot = &worker.snapshot;
    // Filters are named by the numbers of their definitions.
    let definition = |segment: usize, number: u32| -> Option<DefinitionId> {
        let id = snapshot.segments[segment].segment.ids().get(number).parse().ok()?;
        let source = parts.definitions.get(id)?.key.source;
        let SourceKind::Pattern { stream, .. } = &parts.sources[source].kind else { return None };
        (!published.is_derived || stream.is_some()).then_some(id)
    };
    let undecided = matches.failures.iter().map(|failure| (failure.segment, failure.subscription));
    let satisfied = matches.iter().map(|(segment, number)| (segment as usize, number));
    let mut found = Vec::new();
    for id in satisfied.chain(undecided).filter_map(|(segment, number)| definition(segment, number)) {
        let way: Vec<DefinitionId> = std::iter::successors(Some(id), |at| parts.definitions[*at].key.parent).collect();
        let source = parts.definitions[id].key.source;
        found.extend(way.iter().rev().enumerate().map(|(depth, id)| (source, depth, *id)));
    }
    found.sort_unstable();
    found.dedup();
    let places: HashMap<DefinitionId, usize, FixedState> = found.iter().map(|(_, _, id)| *id).zip(0..).collect();
    let place = |id: DefinitionId| parts.definitions[id].key.parent.and_then(|parent| places.get(&parent).copied());
    found.into_iter().map(|(_, _, id)| Wanted { definition: id, parent: place(id), found: None }).collect()
}

/// What has been found so far.
pub(super) struct Search<'s, 'd> {
    population: &'s Population,
    document: &'d Document,
    evaluator: Evaluator<'s>,
    /// Nodes by path and the node that it starts from: several definitions may ask for the same.
    remembered: HashMap<(u32, NodeRef), Vec<NodeRef>, FixedState>,
    wanted: Vec<Wanted>,
    /// Whether the text of roots is asked for.
    texts: bool,
    /// What is left for the current definition.
    left: u64,
}

impl<'s, 'd> Search<'s, 'd> {
    /// How many definitions there are to look for.
    pub(super) fn len(&self) -> usize {
        self.wanted.len()
    }

    /// Which one it is.
    pub(super) fn definition(&self, at: usize) -> DefinitionId {
        self.wanted[at].definition
    }

    /// Whether a definition has not been found, and what it hangs from has.
    pub(super) fn is_next(&self, at: usize) -> bool {
        let Wanted { parent, found, .. } = &self.wanted[at];
        found.is_none() && parent.is_none_or(|parent| self.wanted[parent].found.is_some())
    }

    /// Whether all have been found.
    pub(super) fn is_done(&self) -> bool {
        self.wanted.iter().all(|wanted| wanted.found.is_some())
    }

    /// Looks for the nodes of a definition, if that costs no more than `allowance`; gives what it has cost.
    pub(super) fn look(&mut self, at: usize, allowance: u64) -> u64 {
        self.left = allowance;
        self.wanted[at].found = self.find(at);
        allowance - self.left
    }

    /// None if there is not so much left; then all of it is used up.
    fn charge(&mut self, tuples: u64) -> Option<()> {
        let rest = self.left.checked_sub(tuples);
        self.left = rest.unwrap_or(0);
        rest.map(|_| ())
    }

    fn find(&mut self, at: usize) -> Option<Found> {
        self.charge(PATH)?;
        let population = self.population;
        let Wanted { definition, parent, .. } = self.wanted[at];
        let definition = &population.parts().definitions[definition];
        let path = population.paths().get(definition.key.path);
        let constants = path.constants(&definition.loosest[definition.loosest.len() - path.thresholds.len()..]);
        let above = parent.map_or(1, |parent| self.wanted[parent].nodes().len());
        let mut found = Found::default();
        for place in 0..above {
            let from = parent.map_or(NodeRef::ROOT, |parent| NodeRef::tree(self.wanted[parent].nodes()[place].1));
            let nodes = self.nodes(definition.key.path, &constants, from)?;
            for node in nodes.into_iter().filter(|node| !node.is_namespace()).map(NodeRef::id) {
                let values = definition.operands.len();
                let bytes = self.document.string_value(node).len() * values;
                self.charge(NODE + VALUE * values as u64 + (bytes / COPIED_BYTES) as u64)?;
                found.nodes.push((place as u32, node));
                for threshold in &path.thresholds {
                    let measure =
                        threshold.measure(&mut self.evaluator, path.query(), &constants, node, &mut self.left);
                    found.measures.push(measure?);
                }
                if parent.is_none() {
                    self.charge(ROOT)?;
                }
                if parent.is_none() && self.texts {
                    let text = RootText::new(self.document, node);
                    self.charge((text.xml.len() / COPIED_BYTES) as u64)?;
                    found.texts.push(text);
                }
            }
        }
        Some(found)
    }

    fn nodes(&mut self, path: u32, constants: &[ConstantRef<'s>], from: NodeRef) -> Option<Vec<NodeRef>> {
        self.charge(PATH)?;
        // Definitions with one path may differ in its thresholds.
        let shares = self.wanted.len() > 1 && self.population.paths().get(path).thresholds.is_empty();
        if shares && let Some(known) = self.remembered.get(&(path, from)) {
            let known = known.clone();
            self.charge(known.len() as u64)?;
            return Some(known);
        }
        let query = self.population.paths().get(path).query();
        self.evaluator.allow(self.left);
        let value = self.evaluator.value(query, constants, from);
        self.charge(self.evaluator.cost())?;
        let nodes = match value.ok()? {
            Value::Nodes(nodes) => nodes,
            _ => Vec::new(),
        };
        if shares {
            self.charge(nodes.len() as u64)?;
            self.remembered.insert((path, from), nodes.clone());
        }
        Some(nodes)
    }

    /// The tuples of all roots that were found.
    fn witnesses(self) -> Witnesses<'d> {
        let unsearched = self.wanted.iter().filter(|wanted| wanted.found.is_none());
        let unsearched = unsearched.map(|wanted| wanted.definition).collect();
        let mut tuples = Vec::new();
        let mut first = 0;
        for source in self.wanted.chunk_by(|_, next| next.parent.is_some()) {
            // How far the nodes of each definition have come.
            let mut ends = vec![0; source.len()];
            for root in 0..source[0].nodes().len() {
                tuples.push(self.tuple(source, first, root, &mut ends));
            }
            first += source.len();
        }
        Witnesses { tuples, unsearched }
    }

    /// The tuple of a root; `first` is the place of the root's definition.
    fn tuple(&self, source: &[Wanted], first: usize, root: usize, ends: &mut [usize]) -> UnitWitness<'d> {
        let parts = self.population.parts();
        let (mut bindings, mut values) = (Vec::new(), Vec::new());
        // Of each definition its nodes that hang from this root, and where their bindings begin.
        let mut ranges: Vec<(Range<usize>, usize)> = Vec::with_capacity(source.len());
        for (own, end) in source.iter().zip(ends) {
            let above = own.parent.map(|parent| ranges[parent - first].clone());
            let rest = own.nodes()[*end..].iter();
            let count = match &above {
                None => 1,
                Some((above, _)) => rest.take_while(|(parent, _)| (*parent as usize) < above.end).count(),
            };
            let (range, start) = (*end..*end + count, bindings.len());
            *end += count;
            bindings.extend(own.nodes()[range.clone()].iter().map(|(parent, node)| Binding {
                definition: own.definition,
                parent: above.as_ref().map_or(0, |(above, start)| start + *parent as usize - above.start) as u32,
                node: *node,
            }));
            let definition = &parts.definitions[own.definition];
            for operand in &definition.operands {
                let value = |at: usize, node: NodeId| match parts.operands[*operand].reading {
                    Reading::Text(normal) => normalized(self.document.string_value(node), normal),
                    Reading::Measure(number) => {
                        let measures = own.found.as_ref().map_or(&[][..], |found| &found.measures);
                        measure_text(measures[at * (measures.len() / own.nodes().len()) + number as usize]).into()
                    }
                };
                let nodes = bindings[start..].iter().zip(start as u32..).zip(range.clone());
                values.extend(nodes.map(|((binding, place), at)| Witness {
                    operand: *operand,
                    binding: place,
                    value: value(at, binding.node),
                }));
            }
            ranges.push((range, start));
        }
        values.sort_by_key(|witness| witness.operand);
        let texts = source[0].found.as_ref().map(|found| &found.texts);
        let text = texts.and_then(|texts| texts.get(root).cloned());
        let source = parts.definitions[source[0].definition].key.source;
        UnitWitness { source, bindings, values, text }
    }
}

impl Wanted {
    fn nodes(&self) -> &[(u32, NodeId)] {
        self.found.as_ref().map_or(&[], |found| &found.nodes)
    }
}
