//! Root paths, which decide the streams that a block without a stream reads.
//!
//! The *root path* of `/order[total > 100][id->a]` is `/order`: the path to the block's root, without any condition. The
//! block reads a stream once that path has occurred in it. So joins that differ only in conditions share a stream set,
//! and no join's time depends on the paths of another.
//!
//! Each root path has one filter in the population's index, which tells extraction that the path occurs.

use crate::collections::persistent::{IdList, SharedMap, SharedSlab};
use crate::plan::parts::SourceId;
use crate::plan::patterns::paths::{PathId, Paths, subexpression};
use crate::plan::patterns::split::{build_path, steps_of};
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use sardonyx_index::SegmentBuilder;
use sardonyx_query::ir::cells::{Axis, ExprId, NONE, NodeTest, PathStart, QueryBuilder, Step};
use sardonyx_query::ir::display::query_text;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A hash of the text of a root path. Saved states and Spark's checkpoints store these hashes.
pub(crate) type RootPath = u64;
pub(crate) type RootPathList = SmallVec<RootPath, 2>;

/// Set in the name of a root path's filter, to tell it from those of pattern nodes and variants.
const FILTER_BIT: u32 = 1 << 29;
/// Keeps the hash of a path apart from the hash of a stream with the same text.
const SEED: u64 = 1;

#[derive(Clone, Debug)]
struct PathFilter {
    root_path: RootPath,
    /// Any path that differs from the root path only in conditions.
    path: PathId,
    block_count: u32,
}

/// The root paths of a population, which registration updates.
#[derive(Clone, Debug, Default)]
pub(crate) struct RootPaths {
    filters: SharedSlab<PathFilter>,
    numbers: SharedMap<RootPath, u32>,
}

impl RootPaths {
    fn filter(&self, name: u32) -> Option<&PathFilter> {
        self.filters.get(name.checked_sub(FILTER_BIT).filter(|number| *number < FILTER_BIT)?)
    }

    /// Returns `None` for the filter of a pattern node or of a variant.
    #[inline]
    pub(crate) fn of_filter(&self, name: u32) -> Option<RootPath> {
        self.filter(name).map(|filter| filter.root_path)
    }

    /// The paths from which the filters are made.
    pub(crate) fn paths(&self) -> impl Iterator<Item = PathId> {
        self.filters.iter().map(|(_, filter)| filter.path)
    }

    /// Adds the filter with this name, if it is that of a root path.
    pub(crate) fn insert_filter(&self, paths: &Paths, builder: &mut SegmentBuilder, name: u32) {
        if let Some(filter) = self.filter(name) {
            let (QueryBuilder { cells, constants }, _) = without_conditions(paths, filter.path);
            paths.insert_filter(builder, name, None, (cells, constants));
        }
    }

    /// Counts a new block or a removed block. Returns the name of a filter that must be added or removed.
    pub(crate) fn count_block(&mut self, root_path: RootPath, path: PathId, is_added: bool) -> Option<u32> {
        let Some(number) = self.numbers.get(&root_path).copied() else {
            let number = self.filters.insert(PathFilter { root_path, path, block_count: 1 });
            self.numbers.insert_mut(root_path, number);
            return Some(number + FILTER_BIT);
        };
        let filter = &mut self.filters[number];
        filter.block_count = if is_added { filter.block_count + 1 } else { filter.block_count - 1 };
        if filter.block_count > 0 {
            return None;
        }
        self.filters.remove(number);
        self.numbers.remove_mut(&root_path);
        Some(number + FILTER_BIT)
    }
}

fn without_conditions(paths: &Paths, id: PathId) -> (QueryBuilder, ExprId) {
    let (_, mut steps) = steps_of(paths.get(id).query()).expect("the root of a block has a path");
    steps.iter_mut().for_each(|step| step.predicates = NONE);
    // `//a[1]` has two steps, whereas `//a` is parsed as one.
    steps.dedup_by(|step, before| {
        let is_joined =
            before.axis == Axis::DescendantOrSelf && before.test == NodeTest::Node && step.axis == Axis::Child;
        if is_joined {
            *before = Step { axis: Axis::Descendant, ..*step };
        }
        is_joined
    });
    let mut builder = QueryBuilder::default();
    let root = build_path(&mut builder, PathStart::Root, &steps);
    subexpression(&builder, root)
}

/// Returns the root path of a block whose root has this path. It is the same in every population and every layout.
pub(crate) fn root_path_of(paths: &Paths, id: PathId) -> RootPath {
    let (builder, root) = without_conditions(paths, id);
    xxh3_64_with_seed(query_text(builder.query(root), &[], paths.symbols(), None).as_bytes(), SEED)
}

impl Population {
    /// The sources of all blocks of a query and of its earlier steps.
    pub(crate) fn block_sources(&self, key: &QueryKey) -> IdList {
        let steps = || std::iter::successors(Some(key), |step| Some(&self.queries[self.previous_step(step)?].key));
        steps().map(|step| step.right).chain(steps().last().and_then(|first| first.left)).collect()
    }

    /// The root paths of those `sources` that name no stream, sorted and distinct.
    pub(crate) fn root_paths_of(&self, sources: impl IntoIterator<Item = SourceId>) -> RootPathList {
        let mut paths: RootPathList =
            sources.into_iter().filter_map(|source| self.parts.sources.get(source)?.root_path).collect();
        paths.sort_unstable();
        paths.dedup();
        paths
    }
}
