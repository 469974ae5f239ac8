//! Divides the paths of a subscription into structures and optional tests (`plan/variants/optional.rs`).
//!
//! The division decides under which names the state stores the nodes, so a subscription keeps its *layout* until it is
//! replaced. `choices.rs` chooses the layout of a new subscription, and a restored one may bring a [`BlockSplitter`].

use super::choices::{SkeletonHistory, test_key};
use super::queries::ReducedBlocks;
use crate::plan::patterns::conjuncts::DividedPath;
use crate::plan::patterns::graph_minor::{ReducedBlock, ReducedNode};
use crate::plan::patterns::paths::{CompiledPath, PathBounds, PathId, Paths};
use crate::plan::patterns::split::SplitPath;
use crate::plan::population::{Population, Sharing};
use crate::plan::subscription::{BlockLayout, Choice};
use crate::plan::variants::optional::{TestKey, TestedCondition};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// By the numbers of their block and of their node in it.
pub(crate) type SplitPaths = BTreeMap<(usize, usize), SplitPath>;

/// Divides the blocks of one restored subscription in the way in which its nodes are stored.
pub(crate) trait BlockSplitter: Debug + Send + Sync {
    /// It may reorder the nodes of the blocks.
    fn split(
        &self,
        paths: &mut Paths,
        blocks: &mut ReducedBlocks<'_>,
        context: &StaticContext<'_>,
    ) -> Result<SplitPaths, XPathError>;

    /// The bytes that stand for this splitter in a saved placement.
    fn encode(&self) -> Vec<u8>;
}

impl PartialEq for dyn BlockSplitter {
    fn eq(&self, other: &Self) -> bool {
        self.encode() == other.encode()
    }
}

impl Eq for dyn BlockSplitter {}

/// A path whose conditions have become optional tests of its structure.
#[derive(Debug)]
pub(super) struct OpenPath {
    pub(super) structure: PathId,
    /// The bounds for the thresholds of the structure.
    pub(super) bounds: PathBounds,
    pub(super) conditions: Vec<TestedCondition>,
    /// The path with all its conditions.
    pub(super) written: PathId,
    /// For each parameter of `written`, the position of its condition.
    pub(super) parameters: Vec<usize>,
}

/// The paths of a subscription that are not compiled whole, by the numbers of their block and of their node in it.
///
/// A subscription has only one of the two kinds. `layout` still lacks the numbers that compiling the blocks assigns.
#[derive(Debug, Default)]
pub(super) struct SharedPaths {
    pub(super) open: BTreeMap<(usize, usize), OpenPath>,
    pub(super) split: SplitPaths,
    pub(super) layout: BlockLayout,
}

impl SharedPaths {
    /// The structure of a node, and the bounds for its thresholds.
    pub(super) fn structure(&self, place: (usize, usize)) -> Option<(PathId, PathBounds)> {
        let open = self.open.get(&place).map(|path| (path.structure, path.bounds.clone()));
        open.or_else(|| self.split.get(&place).map(|path| (path.structure, path.bounds.clone())))
    }

    pub(super) fn has_block(&self, number: usize) -> bool {
        self.open.keys().chain(self.split.keys()).any(|(block, _)| *block == number)
    }
}

impl Population {
    /// Divides the blocks as `layout` says or, without a layout, as suits the population.
    pub(super) fn share_blocks(
        &mut self,
        blocks: &mut ReducedBlocks<'_>,
        layout: Option<&BlockLayout>,
        context: &StaticContext<'_>,
    ) -> Result<SharedPaths, XPathError> {
        match (layout, self.sharing) {
            (Some(BlockLayout::Open { choices, .. }), _) => self.open_blocks(blocks, choices, context),
            (None, Sharing::Fields | Sharing::Conditions) => self.open_blocks(blocks, &[], context),
            (Some(layout @ BlockLayout::Split { splitter, .. }), _) => {
                let split = splitter.split(&mut self.paths, blocks, context)?;
                Ok(SharedPaths { split, layout: layout.clone(), ..SharedPaths::default() })
            }
            (Some(BlockLayout::Whole), Sharing::Fields | Sharing::Conditions) => {
                for (_, node) in blocks.shareable_nodes() {
                    self.record_whole_path(blocks, node, context)?;
                }
                Ok(SharedPaths::default())
            }
            (Some(BlockLayout::Whole), _) | (None, Sharing::Thresholds) => Ok(SharedPaths::default()),
        }
    }

    fn open_blocks(
        &mut self,
        blocks: &mut ReducedBlocks<'_>,
        saved: &[Choice],
        context: &StaticContext<'_>,
    ) -> Result<SharedPaths, XPathError> {
        let is_sorted = blocks.sort_branches(&mut self.paths, CompiledPath::has_predicates, context)?;
        let is_restored = !saved.is_empty();
        let mut saved = saved.iter().copied();
        let mut shared = SharedPaths::default();
        let mut all_choices = Vec::new();
        for (place, node) in blocks.shareable_nodes() {
            let Some((mut path, skeleton)) = self.divide(node, context)? else { continue };
            if blocks.has_general_having()
                && !is_restored
                && self.claim_whole_block(node, &mut path, skeleton, context)?
            {
                self.record_whole_path(blocks, node, context)?;
                continue;
            }
            let choices = self.choose(blocks, &path, skeleton, &mut saved);
            let open = self.open_path(blocks, node, &mut path, &choices, context)?;
            shared.open.extend(open.map(|open| (place, open)));
            all_choices.extend(choices);
        }
        if !shared.open.is_empty() {
            shared.layout = BlockLayout::Open { choices: all_choices, numbers: Vec::new() };
        } else if is_sorted {
            // The parts must get the ids that the layout `Whole` gives them.
            *blocks = ReducedBlocks::new(blocks.query, blocks.stream);
        }
        Ok(shared)
    }

    /// Returns the conjuncts and the skeleton of a node. A node without conjuncts is only recorded in its history.
    fn divide(
        &mut self,
        node: &ReducedNode,
        context: &StaticContext<'_>,
    ) -> Result<Option<(DividedPath, PathId)>, XPathError> {
        let (whole, bounds) = self.paths.intern(&node.path, context)?;
        let Some(mut path) = DividedPath::new(self.paths.get(whole), &bounds) else {
            if !self.histories.get(&whole).is_some_and(SkeletonHistory::requires_nothing) {
                self.edit_history(whole, |history, _| history.add_unconditional());
            }
            return Ok(None);
        };
        let skeleton = path.intern_skeleton(&mut self.paths);
        Ok(Some((path, skeleton)))
    }

    fn edit_history<T>(&mut self, skeleton: PathId, edit: impl FnOnce(&mut SkeletonHistory, &mut Paths) -> T) -> T {
        if !self.histories.contains_key(&skeleton) {
            self.histories.insert_mut(skeleton, SkeletonHistory::default());
        }
        edit(self.histories.get_mut(&skeleton).expect("the history was just inserted"), &mut self.paths)
    }

    fn choose(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        path: &DividedPath,
        skeleton: PathId,
        saved: &mut impl Iterator<Item = Choice>,
    ) -> Vec<Choice> {
        let rules = (self.sharing, blocks.has_general_having());
        self.edit_history(skeleton, |history, paths| history.add(paths, path, rules, saved))
    }

    /// Records a path that keeps all its conjuncts, so that later choices take it into account.
    fn record_whole_path(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        node: &ReducedNode,
        context: &StaticContext<'_>,
    ) -> Result<(), XPathError> {
        if let Some((mut path, skeleton)) = self.divide(node, context)? {
            self.choose(blocks, &path, skeleton, &mut std::iter::repeat(Choice::Structure));
            if blocks.has_general_having() {
                self.claim_whole_block(node, &mut path, skeleton, context)?;
            }
        }
        Ok(())
    }

    /// Whether a block is the first that a general `HAVING` has with its skeleton and its required equalities. Such totals
    /// often agree on their block, and are faster on a series without measures.
    fn claim_whole_block(
        &mut self,
        node: &ReducedNode,
        path: &mut DividedPath,
        skeleton: PathId,
        context: &StaticContext<'_>,
    ) -> Result<bool, XPathError> {
        let written = self.paths.intern_as_written(&node.path, context)?;
        let required = self.edit_history(skeleton, |history, _| history.required_equalities(path));
        let (structure, _) = path.intern_structure(&mut self.paths, &required, false);
        if !self.whole_blocks.contains_key(&structure) {
            self.whole_blocks.insert_mut(structure, written);
        }
        Ok(self.whole_blocks[&structure] == written)
    }

    /// Applies the choices to the path of a node. Returns `None` if the path stays as it is.
    fn open_path(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        node: &ReducedNode,
        path: &mut DividedPath,
        choices: &[Choice],
        context: &StaticContext<'_>,
    ) -> Result<Option<OpenPath>, XPathError> {
        let mut chosen = path.conjuncts.iter().zip(choices);
        let needs_constants =
            chosen.any(|(conjunct, choice)| !conjunct.parameters.is_empty() && *choice != Choice::Threshold);
        if choices == [Choice::Structure] && !needs_constants {
            return Ok(None);
        }
        let whole = self.paths.intern(&node.path, context)?.0;
        let mut written = whole;
        if needs_constants {
            written = self.paths.intern_as_written(&node.path, context)?;
            *path = DividedPath::new(self.paths.get(written), &[]).expect("the same conjuncts with other constants");
        }
        let mut kept = Vec::new();
        // Conjuncts with the same key form one condition, so `a != 1 and a != 2` is a variant beside `a != 3`.
        let mut tests: Vec<(TestKey, Vec<usize>)> = Vec::new();
        for (position, choice) in choices.iter().enumerate() {
            match test_key(&mut self.paths, path, position, *choice) {
                None => kept.push(position),
                Some(key) => match tests.iter_mut().find(|(known, _)| *known == key) {
                    Some((_, positions)) => positions.push(position),
                    None => tests.push((key, vec![position])),
                },
            }
        }
        // A general `HAVING` evaluates a series either with measures or without, so the two must not share a source.
        let is_separate = blocks.has_general_having() && (needs_constants || !tests.is_empty());
        let (structure, bounds) = path.intern_structure(&mut self.paths, &kept, is_separate);
        if tests.is_empty() && structure == blocks.intern_path(node, &mut self.paths, context)?.0 {
            return Ok(None);
        }
        let mut parameters = vec![0; self.paths.get(written).thresholds.len()];
        let mut conditions = Vec::new();
        for (key, positions) in tests {
            let conjuncts = positions.iter().map(|position| &path.conjuncts[*position]);
            for parameter in conjuncts.clone().flat_map(|conjunct| &conjunct.parameters) {
                parameters[*parameter] = conditions.len();
            }
            let bound = key.comparison.and(conjuncts.filter_map(|conjunct| conjunct.bound).max());
            let condition = key.comparison.unwrap_or_else(|| path.intern_conjunction(&mut self.paths, &positions));
            conditions.push(TestedCondition { key, condition, bound });
        }
        Ok(Some(OpenPath { structure, bounds, conditions, written, parameters }))
    }
}

impl ReducedBlocks<'_> {
    /// Sorts the branches of each block in which a branch `has_conditions`, so that a saved layout fits every wording of
    /// the same join. Returns whether there was such a block.
    pub(crate) fn sort_branches(
        &mut self,
        paths: &mut Paths,
        has_conditions: fn(&CompiledPath) -> bool,
        context: &StaticContext<'_>,
    ) -> Result<bool, XPathError> {
        let mut is_sorted = false;
        for block in self.reduced.iter_mut().filter(|block| block.nodes.len() > 2 && self.query.total.is_none()) {
            let branches = block.nodes[1..].iter().map(|node| Ok(paths.intern(&node.path, context)?.0));
            let branches = branches.collect::<Result<Vec<PathId>, XPathError>>()?;
            if branches.iter().any(|path| has_conditions(paths.get(*path))) {
                sort_nodes(paths, block, branches);
                is_sorted = true;
            }
        }
        Ok(is_sorted)
    }
}

/// `branches` are the paths of the nodes below the root.
fn sort_nodes(paths: &Paths, block: &mut ReducedBlock, branches: Vec<PathId>) {
    let mut keys: Vec<Vec<String>> = vec![Vec::new()];
    for (node, path) in block.nodes[1..].iter().zip(branches) {
        keys.push([&keys[node.parent.map_or(0, usize::from)][..], &[paths.full_text(path)]].concat());
    }
    let mut sorted: Vec<_> = (0_u16..).zip(std::mem::take(&mut block.nodes)).collect();
    sorted.sort_by_key(|(former, _)| &keys[usize::from(*former)]);
    let moved: BTreeMap<u16, u16> = sorted.iter().map(|(former, _)| *former).zip(0..).collect();
    block.nodes = sorted.into_iter().map(|(_, node)| node).collect();
    for position in block.nodes.iter_mut().map(|node| &mut node.parent).chain(&mut block.positions).flatten() {
        *position = moved[position];
    }
}
