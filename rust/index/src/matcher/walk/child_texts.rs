//! A fast path for computed values that convert the text of a child, such as `lower-case(title)` or
//! `normalize-space(b/@c)`.
//!
//! Most computed values have this form, and one element may have many of them. They bypass the evaluator: a single pass
//! over the element's children finds the nodes for all of them, and a missing child usually costs nothing.

use super::probes::StateSearchers;
use super::text_blocks::PaddedText;
use crate::matcher::bit_set::set_bits;
use crate::paths::{Class, StateId};
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::eval::tree_axes::passes;
use sardonyx_query::ir::cells::{Axis, Expr, Function, NONE, NodeTest, PathStart, Query};
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::text;
use smallvec::SmallVec;
use std::hint::select_unpredictable;

/// Each path of a [`ChildTexts`] has one bit of a `u64`. The spare bit makes [`UNKNOWN`] differ from every set of
/// paths.
pub(super) const MAX_PATHS: usize = 63;
const UNKNOWN: u64 = u64::MAX;

/// Child and attribute steps from the context node.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ChildPath {
    steps: SmallVec<(Axis, NodeTest), 2>,
    /// Whether several nodes are an error, as in XPath 3.1. In XPath 1.0 the first node counts.
    requires_single_node: bool,
}

impl ChildPath {
    /// An upper bound on the memory that the path adds to a [`ChildTexts`].
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<ChildPath>() + self.steps.len() * size_of::<Level>()
    }
}

/// A chain of string functions.
#[derive(Clone, Debug)]
pub(super) struct Conversions {
    /// Innermost first.
    functions: Box<[Function]>,
    kind: ConversionKind,
}

/// The chains that have a fast path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ConversionKind {
    Identity,
    NormalizeSpace,
    LowerCase,
    Other,
}

/// Reusable memory for converted texts.
#[derive(Debug, Default)]
pub(super) struct ConversionBuffers {
    pub(super) text: String,
    bytes: Vec<u8>,
}

/// The text of the node that a [`ChildPath`] selects. It is empty if there is no such node.
#[derive(Clone, Copy)]
pub(super) struct ChildText<'d> {
    pub(super) document: &'d Document,
    node: Option<NodeId>,
    pub(super) text: PaddedText<'d>,
}

impl<'d> ChildText<'d> {
    #[inline]
    pub(super) fn as_str(self) -> &'d str {
        self.node.map_or("", |node| self.document.string_value(node))
    }
}

/// Splits a computed value into a path and its conversions. Returns `None` if the value has another form.
pub(super) fn child_text(query: Query<'_>) -> Option<(ChildPath, Conversions)> {
    let (mut expr, mut functions) = (query.root, Vec::new());
    let mut path = ChildPath { steps: SmallVec::new(), requires_single_node: false };
    loop {
        match query.expr(expr) {
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) => {
                use Function::{Fold, LowerCase, NormalizeSpace, String, UpperCase, Words};
                let mut arguments = query.list(arguments);
                let (argument, None) = (arguments.next(), arguments.next()) else { return None };
                match function {
                    String => {}
                    NormalizeSpace | LowerCase | UpperCase | Fold | Words => functions.insert(0, function),
                    _ => return None,
                }
                path.requires_single_node = matches!(query.expr(expr), Expr::Apply(..));
                match argument {
                    Some(argument) => expr = argument,
                    None => break,
                }
            }
            // A bare path does not qualify, because it yields the values of all its nodes.
            Expr::Path(PathStart::Context, first) if expr != query.root => {
                for step in query.steps(first) {
                    match (step.axis, step.test) {
                        _ if step.predicates != NONE => return None,
                        (Axis::SelfAxis, NodeTest::Node) => {}
                        (Axis::Child | Axis::Attribute, NodeTest::Name(_) | NodeTest::Any)
                        | (Axis::Child, NodeTest::Text) => path.steps.push((step.axis, step.test)),
                        _ => return None,
                    }
                }
                break;
            }
            _ => return None,
        }
    }
    let kind = match functions[..] {
        [] => ConversionKind::Identity,
        [Function::NormalizeSpace] => ConversionKind::NormalizeSpace,
        [Function::LowerCase] => ConversionKind::LowerCase,
        _ => ConversionKind::Other,
    };
    Some((path, Conversions { functions: functions.into(), kind }))
}

impl Conversions {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.functions.is_empty()
    }

    /// Whether the converted text is certain to be longer than `length` bytes. Reads only the start of the text.
    #[inline]
    pub(super) fn exceeds(&self, text: &[u8], length: usize) -> bool {
        text.len() > 2 * length
            && self.kind == ConversionKind::NormalizeSpace
            && text[..text.len().min(4 * length + 64)].iter().filter(|byte| **byte > b' ').nth(length).is_some()
    }

    /// Converts the text of a child. Also returns the child's node if the text is known to be unchanged.
    #[inline(always)]
    pub(super) fn apply_to_child<'t>(
        &self,
        child: ChildText<'t>,
        buffers: &'t mut ConversionBuffers,
    ) -> (&'t [u8], Option<NodeId>) {
        let converted = match self.kind {
            ConversionKind::Identity => return (child.text.bytes(), child.node),
            ConversionKind::NormalizeSpace if child.text.is_normalized() => return (child.text.bytes(), child.node),
            ConversionKind::LowerCase => child.text.lower_case(&mut buffers.bytes),
            _ => None,
        };
        (converted.unwrap_or_else(|| self.apply(child.as_str(), &mut buffers.text).as_bytes()), None)
    }

    /// Converts a text. The result borrows from `text` or from `buffer`.
    #[inline(never)]
    pub(super) fn apply<'t>(&self, text: &'t str, buffer: &'t mut String) -> &'t str {
        match self.functions[..] {
            [] => text,
            [function] => convert(function, text, buffer),
            _ => self.apply_all(text, buffer),
        }
    }

    #[inline(never)]
    fn apply_all<'t>(&self, text: &str, buffer: &'t mut String) -> &'t str {
        *buffer =
            self.functions.iter().fold(text.to_owned(), |text, function| convert(*function, &text, buffer).to_owned());
        buffer
    }
}

#[inline(always)]
fn convert<'t>(function: Function, text: &'t str, buffer: &'t mut String) -> &'t str {
    buffer.clear();
    match function {
        Function::NormalizeSpace => {
            if let Some(range) = text::normalize_space_into(text, buffer) {
                return &text[range];
            }
        }
        Function::LowerCase => text::push_lower_case(buffer, text),
        Function::UpperCase => *buffer = text::upper_case(text),
        Function::Fold => *buffer = text::fold(text),
        Function::Words => *buffer = text::words(text),
        other => other.misrouted(),
    }
    buffer
}

/// One computed value of a [`ChildPath`]: how to convert the text, and in which automaton state to look it up.
#[derive(Debug)]
pub(super) struct TextLookup {
    /// The number of the computed value.
    pub(super) number: u32,
    pub(super) state: StateId,
    pub(super) conversions: Conversions,
    /// Whether the value can hit a posting even if the path selects no node.
    pub(super) reads_missing: bool,
    /// `flags` and `searches` are copied from the state, since most values need nothing else of it.
    pub(super) flags: u8,
    pub(super) searches: StateSearchers,
}

/// Up to [`MAX_PATHS`] paths to follow from each node of one automaton state, with their look-ups.
///
/// For each node, the walker calls [`Self::reach`] and then [`Self::read`]. Every `u64` here is a bit set over `paths`.
#[derive(Debug, Default)]
pub(super) struct ChildTexts {
    paths: Vec<(ChildPath, Vec<TextLookup>)>,
    /// The first steps of all paths, then their second steps, and so on.
    levels: Vec<Level>,
    /// The paths without steps.
    self_paths: u64,
    single_node_paths: u64,
    paths_read_if_missing: u64,
}

/// The steps that the paths of a [`ChildTexts`] have at one position.
#[derive(Debug, Default)]
struct Level {
    /// For each name class, the paths whose step accepts it, or [`UNKNOWN`] until first needed.
    by_class: Vec<u64>,
    /// The paths whose step is on the child axis.
    child_paths: u64,
    ending_paths: u64,
    /// The bit set of the node kinds that any of the steps accepts.
    kinds: u8,
}

/// A document with the automaton's input class for each of its names.
#[derive(Clone, Copy)]
pub(super) struct ClassifiedDocument<'a> {
    pub(super) document: &'a Document,
    pub(super) symbols: &'a DocumentSymbols,
    pub(super) element_classes: &'a [Class],
    /// The entry for the empty name is the class of text nodes.
    pub(super) attribute_classes: &'a [Class],
}

/// The result of [`ChildTexts::reach`] for one context node. `nodes[n]` is valid if bit `n` of `found` is set.
#[derive(Debug)]
pub(super) struct ReachedNodes {
    nodes: [NodeId; MAX_PATHS],
    found: u64,
    /// The paths that require a single node but select several.
    failed: u64,
    /// The number of visited nodes, to be charged to the budget.
    pub(super) visited: u64,
    /// The growth of `by_class`, to be charged to the path cache.
    pub(super) added_bytes: usize,
}

impl Default for ReachedNodes {
    fn default() -> ReachedNodes {
        ReachedNodes { nodes: [0; MAX_PATHS], found: 0, failed: 0, visited: 0, added_bytes: 0 }
    }
}

impl ChildTexts {
    pub(super) fn has_room(&self, path: &ChildPath) -> bool {
        self.paths.len() < MAX_PATHS || self.paths.iter().any(|(known, _)| known == path)
    }

    /// Adds a look-up. All look-ups must be added before the first call of [`Self::reach`], which caches sets of paths.
    pub(super) fn add(&mut self, path: ChildPath, lookup: TextLookup) {
        let number = self.paths.iter().position(|(known, _)| *known == path).unwrap_or(self.paths.len());
        self.levels.resize_with(self.levels.len().max(path.steps.len()), Level::default);
        for (at, (level, step)) in self.levels.iter_mut().zip(&path.steps).enumerate() {
            level.child_paths |= u64::from(step.0 == Axis::Child) << number;
            level.ending_paths |= u64::from(at + 1 == path.steps.len()) << number;
            level.kinds |= match step {
                (Axis::Attribute, _) => 1 << NodeKind::Attribute as u8,
                (_, NodeTest::Text) => 1 << NodeKind::Text as u8,
                _ => 1 << NodeKind::Element as u8,
            };
        }
        self.self_paths |= u64::from(path.steps.is_empty()) << number;
        self.single_node_paths |= u64::from(path.requires_single_node) << number;
        self.paths_read_if_missing |= u64::from(lookup.reads_missing) << number;
        if number == self.paths.len() {
            self.paths.push((path, Vec::new()));
        }
        // The same order for all paths makes the branches of the conversions predictable.
        let lookups = &mut self.paths[number].1;
        lookups.insert(lookups.partition_point(|known| known.conversions.kind <= lookup.conversions.kind), lookup);
    }

    pub(super) fn lookups(&self) -> impl Iterator<Item = &TextLookup> {
        self.paths.iter().flat_map(|(_, lookups)| lookups)
    }

    /// Finds the node of each path, in one pass over the nodes below `from`.
    #[inline]
    pub(super) fn reach(&mut self, tree: &ClassifiedDocument<'_>, from: NodeId, reached: &mut ReachedNodes) {
        (reached.found, reached.failed, reached.visited, reached.added_bytes) = (self.self_paths, 0, 0, 0);
        set_bits(self.self_paths).for_each(|number| reached.nodes[number as usize] = from);
        self.descend(tree, from, 0, !(u64::MAX << self.paths.len() | self.self_paths), reached);
    }

    /// Follows the `pending` paths together from their step number `step` on, depth-first and in document order.
    fn descend(
        &mut self,
        tree: &ClassifiedDocument<'_>,
        from: NodeId,
        step: usize,
        mut pending: u64,
        reached: &mut ReachedNodes,
    ) {
        let Some(&Level { child_paths, ending_paths, kinds, .. }) = self.levels.get(step) else { return };
        let nodes = &tree.document.nodes()[..=tree.document.node(from).last as usize];
        let mut at = from + 1;
        while pending != 0
            && let Some(node) = nodes.get(at as usize)
        {
            pending &= select_unpredictable(node.kind == NodeKind::Attribute, u64::MAX, child_paths);
            reached.visited += u64::from(pending != 0);
            if kinds >> node.kind as u8 & 1 != 0 {
                let classes =
                    if node.kind == NodeKind::Element { tree.element_classes } else { tree.attribute_classes };
                let class = classes[node.name as usize] as usize;
                let accepted = pending
                    & match self.levels[step].by_class.get(class) {
                        Some(paths) if *paths != UNKNOWN => *paths,
                        _ => self.classify(tree, step, class, at, &mut reached.added_bytes),
                    };
                if accepted != 0 {
                    let ended = accepted & ending_paths;
                    set_bits(ended).for_each(|number| reached.nodes[number as usize] = at);
                    reached.failed |= reached.found & ended;
                    reached.found |= ended;
                    if accepted != ended {
                        self.descend(tree, at, step + 1, accepted & !ended, reached);
                    }
                    pending &= !(reached.found & !self.single_node_paths | reached.failed);
                }
            }
            at = node.last + 1;
        }
    }

    /// Computes and caches the paths whose step number `step` accepts `node`, and hence every node of its class.
    #[cold]
    fn classify(
        &mut self,
        tree: &ClassifiedDocument<'_>,
        step: usize,
        class: usize,
        node: NodeId,
        added_bytes: &mut usize,
    ) -> u64 {
        let accepts = |path: &ChildPath| {
            path.steps
                .get(step)
                .is_some_and(|(axis, test)| passes(tree.symbols, tree.document.node(node), *axis, *test))
        };
        let paths = self.paths.iter().enumerate().map(|(number, (path, _))| u64::from(accepts(path)) << number).sum();
        let by_class = &mut self.levels[step].by_class;
        if by_class.len() <= class {
            *added_bytes += (class + 1 - by_class.len()) * size_of::<u64>();
            by_class.resize(class + 1, UNKNOWN);
        }
        by_class[class] = paths;
        paths
    }

    /// Calls `read` with each look-up that can hit a posting, and with its unconverted text.
    #[inline]
    pub(super) fn read<'d>(
        &self,
        document: &'d Document,
        reached: &ReachedNodes,
        mut read: impl FnMut(&TextLookup, ChildText<'d>),
    ) {
        for number in set_bits((reached.found | self.paths_read_if_missing) & !reached.failed) {
            let is_found = reached.found >> number & 1 != 0;
            let node = is_found.then_some(reached.nodes[number as usize]);
            let (padded, length) = node.map_or((&[][..], 0), |node| document.padded_value(node));
            let child = ChildText { document, node, text: PaddedText { padded, length } };
            for lookup in self.paths[number as usize].1.iter().filter(|lookup| is_found || lookup.reads_missing) {
                read(lookup, child);
            }
        }
    }
}
