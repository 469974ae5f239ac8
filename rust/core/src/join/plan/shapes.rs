//! The `NEXT` and absence queries of a source, grouped so that each group is evaluated once for all of its queries.

use super::bounds::Dimension;
use super::conditions::Form;
use super::flows::{Read, reads};
use super::layout::Layout;
use super::names::{Name, Names};
use super::parts::{OperandId, QueryId, Source, SourceId};
use super::population::Population;
use super::query::{LATER, QueryKey};
use super::stream_sets::StreamSetId;
use super::tree::{BOUNDS, LOWER, Tree, VERSION, WINDOW};
use crate::xscl::ast::OperatorKind;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// A query, for its subscriptions or for the chains that go on with it. A shape has it once for each version with which
/// these were registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    pub(crate) query: QueryId,
    pub(crate) is_link: bool,
}

/// Queries that differ only in their windows, their thresholds and the searched constants of their `WHERE`.
#[derive(Debug)]
pub(crate) struct Shape {
    pub(crate) left: Layout,
    pub(crate) right: Layout,
    pub(crate) form: Option<Arc<Form>>,
    /// It is the same for all shapes with the same two sources.
    pub(crate) stream_set: StreamSetId,
    /// See [`QueryKey::is_reflexive`].
    pub(crate) is_reflexive: bool,
    /// After window, version and lower bound, a point has the bounds of the left block, of the right block, and of the condition.
    pub(crate) members: Tree<Member>,
    /// The names of the right side's pattern nodes and key operands, once a doubt has asked for them.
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
        let mut points = Vec::new();
        for (member, since) in members {
            let key = &population.queries()[member.query].key;
            points.extend([!key.window, since.cast_signed(), key.lower]);
            points.extend([true, false].iter().flat_map(|is_left| key.bounds_of(*is_left)).map(|bound| bound.least));
            points.extend(key.condition.iter().flat_map(|condition| condition.bounds()));
        }
        let members = Tree::new(members.iter().map(|(member, _)| *member).collect(), points);
        let (left, right, stream_set, is_reflexive) =
            (layout(true), layout(false), query.stream_set, query.key.is_reflexive);
        Shape { left, right, form, stream_set, is_reflexive, members, names: OnceLock::new() }
    }

    /// The longest window.
    pub(crate) fn longest(&self) -> i64 {
        !self.members.corners(0).0[WINDOW]
    }

    /// The first axis of the bounds of the condition.
    pub(crate) fn first_constant(&self) -> usize {
        BOUNDS + self.left.measure_count() + self.right.measure_count()
    }

    /// The smallest lower bound.
    pub(crate) fn lowest(&self) -> i64 {
        self.members.corners(0).0[LOWER]
    }

    /// Whether a member was there at a version.
    pub(crate) fn was_there(&self, version: u64) -> bool {
        self.members.corners(0).0[VERSION] <= version.cast_signed()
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

/// The queries that chains go on with, each with the versions of these chains.
fn chain_versions(population: &Population) -> BTreeSet<(QueryId, u64)> {
    let chains = population.subscriptions().iter().map(|(_, own)| (&own.steps[..own.steps.len() - 1], own.since));
    chains.flat_map(|(steps, since)| steps.iter().map(move |step| (*step, since))).collect()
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
#[derive(Debug, Default)]
pub struct TimedReaders {
    /// Those that have it left of their operator.
    pub(crate) shapes: BTreeMap<Awaited, Vec<Shape>>,
    /// The different sets of operands that are a key of its tuples: right of an operator, and left of one.
    pub(crate) keys: [BTreeSet<Vec<OperandId>>; 2],
    /// The streams of the left sides of the absences that await it.
    pub(crate) requests: BTreeSet<Read>,
    /// The longest window.
    pub longest: i64,
    /// How far the windows of the absences reach back; None if no earlier document matters to any of them.
    look_back: Option<i64>,
    /// Whether any is a `NEXT`.
    pub(crate) has_next: bool,
    /// How many of the source's queries with bounds are among them.
    bounded: usize,
}

impl TimedReaders {
    pub(crate) fn new(population: &Population, source: SourceId) -> TimedReaders {
        let bounded = population.parts().sources[source].bounded.iter().map(|id| &population.queries()[*id].key);
        let bounded = bounded.filter(|key| key.left.is_some() && key.needs_time()).count();
        let mut readers = TimedReaders { bounded, ..TimedReaders::default() };
        let mut numbers: HashMap<_, usize, FixedState> = HashMap::default();
        let mut groups: Vec<Vec<(Member, u64)>> = Vec::new();
        let chains = LazyCell::new(|| chain_versions(population));
        for id in population.parts().sources[source].timed.iter().copied() {
            let query = &population.queries()[id];
            let key = &query.key;
            readers.longest = readers.longest.max(key.window);
            readers.has_next |= key.kind == OperatorKind::Next;
            if key.kind == OperatorKind::Absence && !key.is_reflexive && key.lower <= LATER {
                readers.look_back = readers.look_back.max(Some(key.look_back().unwrap_or(0)));
            }
            let dimensions: Vec<Dimension> = key.bounds.iter().map(|bound| bound.dimension).collect();
            let form = key.condition.as_ref().map(|condition| &condition.form);
            let shape = (key.left, Awaited::by(key), &key.edges, &key.outputs, dimensions, form, key.is_reflexive);
            let number = *numbers.entry(shape).or_insert_with(|| {
                for (is_left, _) in
                    [(false, Some(key.right)), (true, key.left)].iter().filter(|of| of.1 == Some(source))
                {
                    readers.keys[usize::from(*is_left)].insert(key_operands(population, key, *is_left));
                }
                if key.right == source && key.kind == OperatorKind::Absence {
                    readers.requests.extend(reads(population, key.left));
                }
                groups.push(Vec::new());
                groups.len() - 1
            });
            if key.left == Some(source) {
                let all = query.subscriptions.iter().map(|number| population.subscriptions()[*number].since);
                let versions: BTreeSet<u64> = all.collect();
                groups[number].extend(versions.into_iter().map(|since| (Member { query: id, is_link: false }, since)));
                let links = query.found.into_iter().flat_map(|_| chains.range((id, 0)..=(id, u64::MAX)));
                groups[number].extend(links.map(|(_, since)| (Member { query: id, is_link: true }, *since)));
            }
        }
        // In a bucket, the subscriptions that run elsewhere have the largest version.
        groups.iter_mut().for_each(|members| members.retain(|(_, since)| *since < u64::MAX));
        for members in groups.iter().filter(|members| !members.is_empty()) {
            let awaited = Awaited::by(&population.queries()[members[0].0.query].key);
            readers.shapes.entry(awaited).or_default().push(Shape::new(population, members));
        }
        readers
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
        !self.has_next && !is_paired && !has_others
    }
}
