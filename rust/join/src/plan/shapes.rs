//! The `NEXT` and absence queries of a source, grouped so that each group is evaluated once for all of its queries.

use super::bounds::Dimension;
use super::conditions::Form;
use super::flows::{Read, reads};
use super::layout::Layout;
use super::names::{Name, Names};
use super::parts::{OperandId, QueryId, Source, SourceId};
use super::population::Population;
use super::query::{LATER, QueryKey};
use super::shared::Durations;
use super::stream_sets::{StreamSetId, count};
use super::tree::{BOUNDS, LOWER, Point, Tree, VERSION, WINDOW};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::sync::{Arc, OnceLock};

/// A query, for its subscriptions or for the chains that go on with it. A shape has it once for each version with which
/// these were registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    pub(crate) query: QueryId,
    pub(crate) is_link: bool,
}

/// Queries that differ only in their windows, their thresholds and the searched constants of their `WHERE`.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub(crate) left: Layout,
    pub(crate) right: Layout,
    pub(crate) form: Option<Arc<Form>>,
    /// It is the same for all shapes with the same two sources.
    pub(crate) stream_set: StreamSetId,
    /// See [`QueryKey::is_reflexive`].
    pub(crate) is_reflexive: bool,
    /// See [`QueryKey::is_look_back`].
    pub(crate) is_look_back: bool,
    /// After window, version and lower bound, a point has the bounds of the left block, of the right block, and of the condition.
    pub(crate) members: Tree<Member>,
    /// The names of the right side's pattern nodes and key operands, once a possible loss has asked for them.
    names: OnceLock<[Vec<Name>; 2]>,
}

impl Shape {
    /// The shape of some members, each with the version since which it is there.
    pub(crate) fn new(population: &Population, members: &[(Member, u64)]) -> Shape {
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
            Layout::new(parts, if is_left { &query.left } else { &query.right }, [keys, measures, read])
        };
        let points: Vec<i64> =
            members.iter().flat_map(|(member, since)| point_of(population, *member, *since)).collect();
        let items: Vec<Member> = members.iter().map(|(member, _)| *member).collect();
        let members = Tree::new(&items, &points, points.len() / items.len(), Some(VERSION));
        let (left, right, stream_set, is_reflexive) =
            (layout(true), layout(false), query.stream_set, query.key.is_reflexive);
        let is_look_back = query.key.is_look_back();
        Shape { left, right, form, stream_set, is_reflexive, is_look_back, members, names: OnceLock::new() }
    }

    /// The longest window.
    pub(crate) fn longest(&self) -> i64 {
        !self.members.corners().0[WINDOW]
    }

    /// The first axis of the bounds of the condition.
    pub(crate) fn first_constant(&self) -> usize {
        BOUNDS + self.left.measure_count() + self.right.measure_count()
    }

    /// The smallest lower bound.
    pub(crate) fn lowest(&self) -> i64 {
        self.members.corners().0[LOWER]
    }

    /// Whether a member was there at a version.
    pub(crate) fn was_there(&self, version: u64) -> bool {
        self.members.corners().0[VERSION] <= version.cast_signed()
    }

    /// The names of the right side's pattern nodes, and of its key operands.
    pub(crate) fn names(&self, population: &Population) -> &[Vec<Name>; 2] {
        self.names.get_or_init(|| {
            let mut names = Names::new(population);
            let definitions = self.right.definitions().map(|id| names.definition(id)).collect();
            [definitions, self.right.key_operands().map(|id| names.operand(id)).collect()]
        })
    }
}

fn key_operands(population: &Population, key: &QueryKey, is_left: bool) -> Vec<OperandId> {
    let edges = key.edges.iter().map(|edge| &population.parts().edges[*edge]);
    edges.map(|edge| if is_left { edge.left } else { edge.right }).collect()
}

fn point_of(population: &Population, member: Member, since: u64) -> Point {
    let key = &population.queries()[member.query].key;
    let mut point = Point::from_slice(&[!key.window, since.cast_signed(), key.lower]);
    point.extend([true, false].iter().flat_map(|is_left| key.bounds_of(*is_left)).map(|bound| bound.least));
    point.extend(key.condition.iter().flat_map(|condition| condition.bounds()));
    point
}

/// What the queries of a shape have in common, besides their left source.
fn shape_key(key: &QueryKey) -> impl Eq + Hash + use<'_> {
    let dimensions: SmallVec<[Dimension; 4]> = key.bounds.iter().map(|bound| bound.dimension).collect();
    let form = key.condition.as_ref().map(|condition| &condition.form);
    (Awaited::by(key), &key.edges, &key.outputs, dimensions, form, key.is_reflexive, key.is_look_back())
}

/// What a left tuple is watched for: tuples of a source, as partners of one operator.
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

/// The `NEXT` and absence queries that read a source.
#[derive(Clone, Debug, Default)]
pub struct TimedReaders {
    /// Those that have it left of their operator.
    pub(crate) shapes: BTreeMap<Awaited, Vec<Arc<Shape>>>,
    /// The different sets of operands that are a key of its tuples: right of an operator, and left of one. Counted.
    pub(crate) keys: [BTreeMap<Vec<OperandId>, u32>; 2],
    /// The streams of the left sides of the absences that await it, counted.
    pub(crate) requests: BTreeMap<Read, u32>,
    /// The longest window.
    pub longest: i64,
    windows: Durations,
    /// How far the windows of the absences reach back; None if no earlier document matters to any of them.
    look_back: Option<i64>,
    look_backs: Durations,
    /// How many are a `NEXT`.
    nexts: usize,
    /// How many of the source's queries with bounds are among them.
    bounded: usize,
}

impl TimedReaders {
    pub(crate) fn new(population: &Population, source: SourceId) -> TimedReaders {
        let mut readers = TimedReaders::default();
        let mut numbers: HashMap<_, usize, FixedState> = HashMap::default();
        let mut groups: Vec<Vec<(Member, u64)>> = Vec::new();
        for id in population.parts().sources[source].timed.iter().copied() {
            let query = &population.queries()[id];
            readers.count_query(population, source, &query.key, true);
            if query.key.left == Some(source) {
                let number = *numbers.entry(shape_key(&query.key)).or_insert_with(|| {
                    groups.push(Vec::new());
                    groups.len() - 1
                });
                groups[number]
                    .extend(query.live_versions().map(|(since, is_link)| (Member { query: id, is_link }, since)));
            }
        }
        for members in groups.iter().filter(|members| !members.is_empty()) {
            let awaited = Awaited::by(&population.queries()[members[0].0.query].key);
            readers.shapes.entry(awaited).or_default().push(Arc::new(Shape::new(population, members)));
        }
        readers
    }

    /// Counts a new query of the source, or a removed query.
    pub(super) fn count_query(&mut self, population: &Population, source: SourceId, key: &QueryKey, is_added: bool) {
        let (change, is_absence) = (if is_added { 1 } else { -1 }, key.kind == OperatorKind::Absence);
        self.windows.count(key.window, is_added);
        if is_absence && (!key.is_reflexive || key.is_look_back()) && key.lower <= LATER {
            self.look_backs.count(key.look_back().unwrap_or(0), is_added);
        }
        (self.longest, self.look_back) = (self.windows.longest().unwrap_or(0), self.look_backs.longest());
        self.nexts = self.nexts.wrapping_add_signed(change * isize::from(!is_absence));
        let mut is_bounded = false;
        for (is_left, _) in key.sides().filter(|(_, own)| *own == source) {
            count(&mut self.keys[usize::from(is_left)], &key_operands(population, key, is_left), is_added);
            is_bounded |= !key.bounds_of(is_left).is_empty();
        }
        self.bounded = self.bounded.wrapping_add_signed(change * isize::from(is_bounded));
        if key.right == source && is_absence {
            reads(population, key.left).iter().for_each(|read| _ = count(&mut self.requests, read, is_added));
        }
    }

    /// Adds a member to its shape, or removes it. The queries of all members must be in the population.
    pub(super) fn count_member(&mut self, population: &Population, member: Member, since: u64, is_added: bool) {
        let key_of = |member: Member| &population.queries()[member.query].key;
        let (awaited, own) = (Awaited::by(key_of(member)), shape_key(key_of(member)));
        let shapes = self.shapes.entry(awaited).or_default();
        let point = point_of(population, member, since);
        match shapes.iter_mut().find(|shape| shape_key(key_of(shape.members.any_item())) == own) {
            Some(shape) if is_added => Arc::make_mut(shape).members.insert(member, &point),
            Some(shape) => _ = Arc::make_mut(shape).members.remove(&|other| *other == member, &point),
            None => shapes.extend(is_added.then(|| Arc::new(Shape::new(population, &[(member, since)])))),
        }
        shapes.retain(|shape| !shape.members.is_empty());
        if shapes.is_empty() {
            self.shapes.remove(&awaited);
        }
    }

    /// Whether any is a `NEXT`.
    pub(crate) fn has_next(&self) -> bool {
        self.nexts > 0
    }

    /// How much earlier than a request a reply may be, and still answer the request or make its absence uncertain.
    pub(crate) fn look_back(&self, grace: i64) -> Option<i64> {
        self.look_back.map(|own| own.max(grace))
    }

    /// Whether a tuple of the source is a reply, or may be the twin of one among so many tuples of its document.
    pub(crate) fn concerns_requests(&self, tuples: usize) -> bool {
        !self.requests.is_empty() || (self.look_back.is_some() && tuples > 1)
    }

    /// Whether the tuples of the source are requests: left sides of absences.
    pub(crate) fn opens_absences(&self) -> bool {
        self.shapes.keys().any(|awaited| !awaited.is_next)
    }

    /// Whether no query but absences reads their source.
    pub(crate) fn are_only_absences(&self, source: &Source) -> bool {
        let is_paired = !source.left.is_empty() || !source.right.is_empty() || source.followers > 0;
        let has_others = !source.singles.is_empty() || !source.totals.is_empty() || source.bounded.len() > self.bounded;
        !self.has_next() && !is_paired && !has_others
    }
}
