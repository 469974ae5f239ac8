//! Groups the `NEXT` and absence queries of a source into *shapes*, each of which is evaluated once for all its
//! queries.
//!
//! The queries of a shape differ only in numbers: windows, thresholds and indexed constants. Each query is a point in a
//! k-d tree over those numbers, which `member_tree.rs` searches.

use super::member_tree::{FIRST_BOUND_AXIS, MIN_GAP_AXIS, MemberTree, Point, VERSION_AXIS, WINDOW_AXIS};
use super::row_layout::RowLayout;
use crate::collections::kd_subsets::KdSubset;
use crate::collections::number_sets::NumberSet;
use crate::collections::persistent::{Durations, IdList};
use crate::plan::conditions::{Form, TermTable};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::Reading;
use crate::plan::parts::{OperandId, Parts, QueryId, Source, SourceId};
use crate::plan::patterns::bounds::Dimension;
use crate::plan::patterns::measures::Measure;
use crate::plan::patterns::measures::{OMITTED, Reach};
use crate::plan::population::Population;
use crate::plan::query::{MirroredInput, Query, QueryKey, STRICTLY_LATER, TwinRule};
use crate::plan::streams::flows::{StreamSelector, streams_of};
use crate::plan::streams::stream_sets::{StreamSetId, update_count};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use rpds::RedBlackTreeMapSync;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::{Arc, OnceLock};
use std::sync::{Mutex, PoisonError};
use xxhash_rust::xxh3::xxh3_128;

/// A query in a shape. It occurs once for each version in which subscriptions to it were registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ShapeMember {
    pub(crate) query: QueryId,
    /// Whether the results continue a chain, instead of notifying subscriptions.
    pub(crate) is_intermediate: bool,
}

/// Queries with the same sources, operator, edges, outputs, quiet class, and form or family. A shape is never empty.
/// Registration updates a copy.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub(crate) left: RowLayout,
    pub(crate) right: RowLayout,
    /// With `terms`, this is the form of any member, and only its inputs count.
    pub(crate) form: Option<Arc<Form>>,
    pub(crate) terms: Option<TermTable>,
    /// Equal for all shapes with the same two sources.
    pub(crate) stream_set: StreamSetId,
    /// See [`QueryKey::is_reflexive`].
    pub(crate) is_reflexive: bool,
    /// See [`QueryKey::is_look_back`].
    pub(crate) is_look_back: bool,
    pub(crate) twin_rule: TwinRule,
    /// See [`QueryKey::mirrored_inputs`].
    pub(crate) mirrored_inputs: Option<Arc<[MirroredInput]>>,
    /// The axes are the window, the version and the minimum gap, followed by the bounds of the left block, the right
    /// block and the condition.
    pub(crate) members: MemberTree<ShapeMember>,
    /// The number of members whose condition is not known to be symmetric.
    asymmetric_count: usize,
    stable_names: OnceLock<[Vec<StableName>; 2]>,
    /// The answers of [`Self::drop_implied_sets`] for the current members, by a hash of the sets and their axes.
    implications: Arc<Mutex<HashMap<u128, bool, FixedState>>>,
}

const MAX_IMPLICATIONS: usize = 4096;
/// Trying a shape costs about as much as this many steps of bisecting a set.
const STEPS_PER_SHAPE: usize = 4;

impl Shape {
    /// Builds a shape from members and their versions.
    pub(crate) fn new(population: &Population, members: &[(ShapeMember, u64)]) -> Shape {
        let (parts, query) = (population.parts(), &population.queries()[members[0].0.query]);
        let form = query.key.condition.as_ref().map(|condition| condition.form.clone());
        let layout = |is_left: bool| {
            let keys = key_operands(population, &query.key, is_left);
            let measures = query.key.bounds_of(is_left).iter().map(|bound| bound.dimension.operand).collect();
            let read = form
                .iter()
                .flat_map(|form| &form.inputs)
                .filter(|input| input.is_left == is_left)
                .map(|input| input.operand)
                .collect();
            RowLayout::new(parts, if is_left { &query.left } else { &query.right }, [keys, measures, read])
        };
        let points: Vec<i64> =
            members.iter().flat_map(|(member, since)| point_of(population, *member, *since)).collect();
        let items: Vec<ShapeMember> = members.iter().map(|(member, _)| *member).collect();
        let members = MemberTree::new(&items, &points, points.len() / items.len(), Some(VERSION_AXIS));
        let (left, right, stream_set, is_reflexive) =
            (layout(true), layout(false), query.stream_set, query.key.is_reflexive);
        let is_look_back = query.key.is_look_back();
        let terms = query.key.condition.as_ref().and_then(TermTable::for_family_of);
        let mut shape = Shape {
            left,
            right,
            form,
            terms,
            stream_set,
            is_reflexive,
            is_look_back,
            twin_rule: query.key.twin_rule(),
            mirrored_inputs: query.key.mirrored_inputs.clone(),
            members,
            asymmetric_count: 0,
            stable_names: OnceLock::new(),
            implications: Arc::default(),
        };
        items.into_iter().for_each(|member| shape.count_condition(population, member, true));
        shape
    }

    fn count_condition(&mut self, population: &Population, member: ShapeMember, is_added: bool) {
        let Some(condition) = &population.queries()[member.query].key.condition else { return };
        if let Some(terms) = &mut self.terms {
            terms.count(condition, is_added);
        }
        if !condition.is_symmetric {
            self.asymmetric_count = if is_added { self.asymmetric_count + 1 } else { self.asymmetric_count - 1 };
        }
    }

    /// Whether two documents of one source and one timestamp always answer each other or neither does, so that only
    /// the order of their ids can make one the partner.
    pub(crate) fn is_always_mutual(&self) -> bool {
        self.twin_rule == TwinRule::ByIds
            && self.is_reflexive
            && self.asymmetric_count == 0
            && self.left.mention_position.is_none()
    }

    /// Removes the sets of a right row that admit all members which the sets of the left row admit.
    ///
    /// If subscribers repeat their list in both blocks, each search would otherwise confirm this member by member. For
    /// 3,000 subscribers to unshipped lines of their categories, that costs about 25 times as much.
    pub(crate) fn drop_implied_sets(&self, left: &Reach, Reach { limits, sets }: &mut Reach) {
        let mut known = self.implications.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= MAX_IMPLICATIONS {
            known.clear();
        }
        let is_implied = |right: &mut (usize, NumberSet)| {
            let mut key = Vec::new();
            left.sets
                .iter()
                .chain([&*right])
                .for_each(|(axis, set)| key.extend(axis.to_le_bytes().iter().chain(set.digest())));
            let (axis, set) = (right.0, &right.1);
            *known.entry(xxh3_128(&key)).or_insert_with(|| {
                !KdSubset::all(&self.members).any(|corners| {
                    left.sets_may_meet(corners) && set.decide(corners.0[axis], corners.1[axis]) != Some(true)
                })
            })
        };
        sets.extract_if(.., is_implied).for_each(|(axis, _)| limits[axis] = i64::MAX);
    }

    pub(crate) fn max_window(&self) -> i64 {
        !self.members.corners().0[WINDOW_AXIS]
    }

    pub(crate) fn first_condition_axis(&self) -> usize {
        FIRST_BOUND_AXIS + self.left.measure_count() + self.right.measure_count()
    }

    pub(crate) fn min_gap(&self) -> i64 {
        self.members.corners().0[MIN_GAP_AXIS]
    }

    /// Whether any member was registered in `version` or earlier.
    pub(crate) fn existed_at(&self, version: u64) -> bool {
        self.members.corners().0[VERSION_AXIS] <= version.cast_signed()
    }

    /// Returns the stable names of the right side's pattern nodes and of its key operands, for looking up possible
    /// losses.
    pub(crate) fn stable_names(&self, population: &Population) -> &[Vec<StableName>; 2] {
        self.stable_names.get_or_init(|| {
            let mut names = StableNames::new(population);
            let pattern_nodes = self.right.pattern_nodes().map(|id| names.pattern_node(id)).collect();
            [pattern_nodes, self.right.key_operands().map(|id| names.operand(id)).collect()]
        })
    }
}

fn key_operands(population: &Population, key: &QueryKey, is_left: bool) -> Vec<OperandId> {
    let edges = key.edges.iter().map(|edge| &population.parts().edges[*edge]);
    edges.map(|edge| if is_left { edge.left } else { edge.right }).collect()
}

fn point_of(population: &Population, member: ShapeMember, since: u64) -> Point {
    let key = &population.queries()[member.query].key;
    let mut point = Point::from([!key.window, since.cast_signed(), key.min_gap]);
    point.extend([true, false].iter().flat_map(|is_left| key.bounds_of(*is_left)).map(|bound| bound.min));
    point.extend(key.condition.iter().flat_map(|condition| condition.coordinates()));
    point
}

/// What the queries of a shape have in common, besides their left source.
fn shape_key(query @ Query { key, form, .. }: &Query) -> impl Eq + Hash + use<'_> {
    let dimensions: SmallVec<Dimension, 4> = key.bounds.iter().map(|bound| bound.dimension).collect();

    (
        Awaited::by(key),
        &key.edges,
        &key.outputs,
        dimensions,
        form,
        key.is_reflexive,
        key.is_look_back(),
        key.twin_rule(),
        &key.mirrored_inputs,
        query.quiet_class(),
    )
}

/// What a watch waits for: the tuples of a right source, as partners of `NEXT` or as replies to an absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Awaited {
    pub(crate) source: SourceId,
    pub(crate) is_next: bool,
}

impl Awaited {
    pub(crate) fn by(key: &QueryKey) -> Awaited {
        Awaited { source: key.right, is_next: key.kind == OperatorKind::Next }
    }
}

fn change_count<K: Ord + Clone>(counts: &mut RedBlackTreeMapSync<K, usize>, key: K, change: isize) {
    match counts.get(&key).map_or(0, |count| *count).wrapping_add_signed(change) {
        0 => _ = counts.remove_mut(&key),
        count => counts.insert_mut(key, count),
    }
}

/// Everything that a new tuple needs to know about the `NEXT` and absence queries that read its source, on either side.
/// `registration/readers.rs` keeps it current.
#[derive(Clone, Debug, Default)]
pub(crate) struct WatchPlan {
    /// The queries that read the source on their left. A tuple opens one watch for each entry.
    pub(crate) shapes: BTreeMap<Awaited, SmallVec<Arc<Shape>, 1>>,
    /// Each query is listed under its first bound on the source's root that stands for a variant or a step. These are the
    /// replies that the queries of each such operand and bound await, with their counts.
    awaited_by_bound: BTreeMap<OperandId, RedBlackTreeMapSync<(i64, Awaited), usize>>,
    /// The same for the queries that have no such bound.
    always_awaited: RedBlackTreeMapSync<Awaited, usize>,
    /// The distinct lists of key operands with their numbers of queries: at 0 for the right side, and at 1 for the
    /// left.
    pub(crate) keys: [BTreeMap<IdList, u32>; 2],
    /// The streams of the requests that this source's tuples can answer, with their counts.
    pub(crate) request_streams: BTreeMap<StreamSelector, u32>,
    pub(crate) max_window: i64,
    windows: Durations,
    /// How much earlier than its request a reply may be. `None` if no absence cares about earlier documents.
    look_back: Option<i64>,
    look_backs: Durations,
    /// The number of absences whose window includes its start, and that no earlier document can answer or mark.
    tie_count: usize,
    next_count: usize,
    /// The number of these queries that are also in `Source::bounded_queries`.
    bounded_count: usize,
}

impl WatchPlan {
    pub(crate) fn new(population: &Population, source: SourceId) -> WatchPlan {
        let mut watch_plan = WatchPlan::default();
        let mut group_positions: HashMap<_, usize, FixedState> = HashMap::default();
        let mut groups: Vec<Vec<(ShapeMember, u64)>> = Vec::new();
        for id in population.parts().sources[source].watching_queries.iter().copied() {
            let query = &population.queries()[id];
            watch_plan.count_query(population, source, &query.key, true);
            if query.key.left == Some(source) {
                let number = *group_positions.entry(shape_key(query)).or_insert_with(|| {
                    groups.push(Vec::new());
                    groups.len() - 1
                });
                groups[number].extend(
                    query
                        .live_versions()
                        .map(|(since, is_intermediate)| (ShapeMember { query: id, is_intermediate }, since)),
                );
            }
        }
        for members in groups.iter().filter(|members| !members.is_empty()) {
            let awaited = Awaited::by(&population.queries()[members[0].0.query].key);
            watch_plan.shapes.entry(awaited).or_default().push(Arc::new(Shape::new(population, members)));
        }
        watch_plan
    }

    /// Updates everything except `shapes` for a query that is added or removed.
    pub(crate) fn count_query(&mut self, population: &Population, source: SourceId, key: &QueryKey, is_added: bool) {
        let (change, is_absence) = (if is_added { 1 } else { -1 }, key.kind == OperatorKind::Absence);
        self.windows.update(key.window, is_added);
        if is_absence && (!key.is_reflexive || key.min_gap < 0) && key.min_gap <= STRICTLY_LATER {
            self.look_backs.update(key.look_back().unwrap_or(0), is_added);
        } else if is_absence && key.min_gap == 0 {
            self.tie_count = self.tie_count.wrapping_add_signed(change);
        }
        (self.max_window, self.look_back) = (self.windows.longest().unwrap_or(0), self.look_backs.longest());
        self.next_count = self.next_count.wrapping_add_signed(change * isize::from(!is_absence));
        if key.left == Some(source) {
            self.count_awaited(population.parts(), source, key, change);
        }
        let mut is_bounded = false;
        for (is_left, _) in key.sides().filter(|(_, side_source)| *side_source == source) {
            let keys = &mut self.keys[usize::from(is_left)];
            let operands = IdList::from(&key_operands(population, key, is_left)[..]);
            let count = keys.entry(operands.clone()).or_default();
            *count = count.wrapping_add_signed(change as i32);
            if *count == 0 {
                keys.remove(&operands);
            }
            is_bounded |= !key.bounds_of(is_left).is_empty();
        }
        self.bounded_count = self.bounded_count.wrapping_add_signed(change * isize::from(is_bounded));
        if key.right == source && is_absence {
            streams_of(population, key.left)
                .iter()
                .for_each(|read| _ = update_count(&mut self.request_streams, read, is_added));
        }
    }

    fn count_awaited(&mut self, parts: &Parts, source: SourceId, key: &QueryKey, change: isize) {
        let numbered = key.bounds_of(true).iter().filter_map(|bound| {
            let id = bound.dimension.operand;
            let number = match parts.operands[id].reading {
                Reading::Members(number) => number,
                Reading::Test(number) if bound.min != OMITTED && !parts.variants.tests[&id].is_threshold() => number,
                _ => return None,
            };
            (parts.operands[id].pattern_node == parts.sources[source].pattern_nodes[0]).then_some((number, bound))
        });
        let Some((_, bound)) = numbered.min() else {
            return change_count(&mut self.always_awaited, Awaited::by(key), change);
        };
        let listed = self.awaited_by_bound.entry(bound.dimension.operand).or_default();
        change_count(listed, (bound.min, Awaited::by(key)), change);
        if listed.is_empty() {
            self.awaited_by_bound.remove(&bound.dimension.operand);
        }
    }

    /// Adds a member to its shape, or removes it. The queries of all members must be in the population.
    pub(crate) fn count_member(&mut self, population: &Population, member: ShapeMember, since: u64, is_added: bool) {
        let query_of = |member: ShapeMember| &population.queries()[member.query];
        let (awaited, member_key) = (Awaited::by(&query_of(member).key), shape_key(query_of(member)));
        let shapes = self.shapes.entry(awaited).or_default();
        let point = point_of(population, member, since);
        match shapes
            .iter_mut()
            .find(|shape| shape_key(query_of(shape.members.any_item())) == member_key)
            .map(Arc::make_mut)
        {
            Some(shape) if is_added => {
                shape.members.insert(member, &point);
                shape.implications = Arc::default();
                shape.count_condition(population, member, true);
            }
            Some(shape) => {
                if shape.members.remove(&|other| *other == member, &point) {
                    shape.count_condition(population, member, false);
                }
            }
            None => shapes.extend(is_added.then(|| Arc::new(Shape::new(population, &[(member, since)])))),
        }
        shapes.retain(|shape| !shape.members.is_empty());
        if shapes.is_empty() {
            self.shapes.remove(&awaited);
        }
    }

    /// Lists the replies that a left tuple may await, if that is quicker than trying all shapes. `measure_of` reads its measures.
    ///
    /// If 1,000 subscribers each await their own replies to a few watched products, that saves nine tenths of the work.
    #[inline]
    pub(crate) fn awaited_with(&self, measure_of: impl Fn(OperandId) -> Option<Measure>) -> Option<BTreeSet<Awaited>> {
        if self.awaited_by_bound.is_empty() || self.shapes.len() <= 1 {
            return None;
        }
        let mut awaited = BTreeSet::from_iter(self.always_awaited.keys().copied());
        for (operand, listed) in &self.awaited_by_bound {
            self.add_awaited(listed, &measure_of(*operand)?, &mut awaited)?;
        }
        Some(awaited)
    }

    /// Adds the replies whose bounds a measure admits. Returns `None` if that takes too long.
    fn add_awaited(
        &self,
        listed: &RedBlackTreeMapSync<(i64, Awaited), usize>,
        measure: &Measure,
        awaited: &mut BTreeSet<Awaited>,
    ) -> Option<()> {
        let mut ranges = vec![(listed.first()?.0.0, listed.last()?.0.0)];
        for _ in 0..STEPS_PER_SHAPE * self.shapes.len() {
            let Some((low, high)) = ranges.pop() else { return Some(()) };
            match measure.decide(low, high) {
                Some(true) => {
                    let entries = listed.range((low, Awaited { source: 0, is_next: false })..);
                    let mut entries = entries.map_while(|((bound, awaited), _)| (*bound <= high).then_some(*awaited));
                    awaited.extend(entries.by_ref().take(self.shapes.len()));
                    entries.next().is_none().then_some(())?;
                }
                Some(false) => {}
                None => {
                    let middle = low + (high - low) / 2;
                    ranges.extend([(low, middle), (middle + 1, high)]);
                }
            }
        }
        None
    }

    pub(crate) fn has_next(&self) -> bool {
        self.next_count > 0
    }

    /// How much earlier than a request a reply may be, and still answer the request or make its absence uncertain.
    pub(crate) fn look_back(&self, grace: i64) -> Option<i64> {
        self.look_back.map(|look_back| look_back.max(grace)).or((self.tie_count > 0).then_some(0))
    }

    /// Whether a tuple of this source is a reply or, given the number of `tuples` in its document, may be the twin of a
    /// reply (`state/tuples/twins.rs`).
    pub(crate) fn concerns_requests(&self, tuples: usize) -> bool {
        !self.request_streams.is_empty() || (self.look_back(0).is_some() && tuples > 1)
    }

    /// Whether the tuples of the source are requests: left sides of absences.
    pub(crate) fn opens_absences(&self) -> bool {
        self.shapes.keys().any(|awaited| !awaited.is_next)
    }

    /// Whether absences are the only queries that read `source`.
    pub(crate) fn are_only_absences(&self, source: &Source) -> bool {
        let is_paired =
            !source.left_windows.is_empty() || !source.right_look_backs.is_empty() || source.follower_count > 0;
        let has_others = !source.single_block_queries.is_empty()
            || !source.totals.is_empty()
            || source.bounded_queries.len() > self.bounded_count;
        !self.has_next() && !is_paired && !has_others
    }
}
