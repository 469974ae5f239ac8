//! Queries: what subscriptions ask of pairs of tuples, equal ones once.

use super::bounds::Bound;
use super::conditions::{Condition, FormId};
use super::having::Having;
use super::parts::{DefinitionId, EdgeId, OperandId, Parts, Reading, SourceId};
use super::population::Registration;
use super::shared::Numbers;
use super::stream_sets::StreamSetId;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::parser::StaticContext;
use sardonyx_query::syntax::xscl::ast::{Aggregate, Normal, OperatorKind, Selected};
use sardonyx_query::syntax::xscl::parser::parse;
use sardonyx_transform::evaluate::StandaloneProgram;
use smallvec::SmallVec;
use std::sync::Arc;

/// Number of a subscription.
pub type SubscriptionId = u32;

/// The lower bound of a plain window: the partner is later.
pub const LATER: i64 = 1;

/// What makes two queries the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QueryKey {
    /// The operator; of a query of one block it does not matter.
    pub kind: OperatorKind,
    /// Its window in microseconds; `i64::MAX` has no end.
    pub window: i64,
    /// The smallest gap from the left side to a partner; [`LATER`] in a plain window. `JOIN` has none.
    pub lower: i64,
    /// The lower bound in its stored [name](super::names). Release 0.4.0 kept the bound of a step that is reflexive only
    /// by the equalities of earlier steps.
    pub(crate) named_lower: i64,
    /// Whether it is an absence or a look-back whose blocks select the same nodes and key, like two heartbeats.
    pub is_reflexive: bool,
    /// What must be equal, sorted.
    pub edges: Box<[EdgeId]>,
    /// The source left of the operator; None in a query of one block.
    pub left: Option<SourceId>,
    /// The source right of it.
    pub right: SourceId,
    /// The nodes that are given out.
    pub outputs: SmallVec<[Output; 2]>,
    /// What the thresholds in its blocks ask, sorted.
    pub bounds: Box<[Bound]>,
    /// The `WHERE` of its operator.
    pub condition: Option<Condition>,
    /// What it adds up over its window, if it is a total. A total has one block, and bounds only on its root.
    pub total: Option<Arc<Total>>,
    /// The keys of its subscriptions' quiet periods, if they have any.
    pub quiet: Option<Arc<[QuietOperand]>>,
}

/// The keys of a total, and what it asks.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Total {
    /// The keys, in the order of the text, or one constant if the text has none. They read whole values.
    pub keys: Box<[OperandId]>,
    /// What it asks.
    pub test: Test,
}

/// What follows `HAVING`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub enum Test {
    /// One count or sum rises past a threshold. Such totals share their series across windows and thresholds in blocks.
    Rises {
        /// What is computed.
        aggregate: Aggregate,
        /// Of what; None for [`Aggregate::Count`]. That of a sum reads a whole value.
        value: Option<OperandId>,
        /// Whether the comparison is `>` rather than `>=`.
        is_strict: bool,
        /// The constant, as the shortest decimal of its value.
        threshold: Box<str>,
    },
    /// Any other condition.
    Holds(Arc<Having>),
}

/// A key of a quiet period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct QuietOperand {
    /// The place of its node among the outputs of its query. In a total, its place among the keys.
    pub place: usize,
    /// Reads a whole value.
    pub operand: OperandId,
    /// What is done to the string-value.
    pub normal: Normal,
}

/// What the result of a total calls its parts.
#[derive(Clone, Debug)]
pub struct TotalNames {
    /// The names of the keys.
    pub keys: Box<[Box<str>]>,
    /// The aggregates as they are written; empty if there is only one.
    pub aggregates: Box<[Box<str>]>,
    /// What the variables of the constructor stand for, by slot.
    pub selected: Box<[Selected]>,
}

impl QueryKey {
    /// Whether its answers are known only once time has passed.
    pub fn needs_time(&self) -> bool {
        self.total.is_some() || matches!(self.kind, OperatorKind::Next | OperatorKind::Absence)
    }

    /// The condition of a total, unless that only asks whether a count or sum rises.
    pub(crate) fn having(&self) -> Option<&Arc<Having>> {
        if let Test::Holds(having) = &self.total.as_ref()?.test { Some(having) } else { None }
    }

    /// Whether it has timers: for its operator, or for a quiet period.
    pub fn has_timers(&self) -> bool {
        self.needs_time() || self.quiet.is_some()
    }

    /// Whether a document that it has missed can make a later notification false, by a [`Having`] or a quiet period.
    pub(crate) fn minds_late_documents(&self) -> bool {
        self.quiet.is_some() || self.having().is_some()
    }

    /// How far back from a due time it reads documents. A [`Having`] asks whether a key was seen before the window.
    pub(crate) fn history(&self) -> i64 {
        if self.having().is_some() { self.window.saturating_mul(2) } else { self.window }
    }

    /// Its sources, each with whether it is left of the operator.
    pub(crate) fn sides(&self) -> impl Iterator<Item = (bool, SourceId)> + use<> {
        self.left.map(|left| (true, left)).into_iter().chain([(false, self.right)])
    }

    /// How much earlier than the left side a partner may be; None if every partner is later.
    pub fn look_back(&self) -> Option<i64> {
        match self.kind {
            OperatorKind::Join => self.left.map(|_| self.window),
            _ => (self.lower <= 0).then_some(-self.lower),
        }
    }

    /// Whether it is a *look-back*: its window begins before the left side, and ends with it.
    pub fn is_look_back(&self) -> bool {
        self.window == 0 && self.lower < 0
    }

    /// Whether a [twin](crate::state::twins) keeps a document with this gap from being a partner.
    pub(crate) fn excludes_twins_at(&self, gap: i64) -> bool {
        gap == 0 || (gap < 0 && !self.is_look_back())
    }

    /// The largest distance in time between the left side and a partner.
    pub fn reach(&self) -> i64 {
        self.window.max(-self.lower)
    }

    /// Whether it reports each pause of a key once, however many documents have begun that pause.
    pub fn reports_pauses(&self) -> bool {
        self.is_reflexive && self.condition.is_none()
    }

    /// The bounds on the tuple left of the operator, or on the other.
    pub fn bounds_of(&self, is_left: bool) -> &[Bound] {
        let (right, left) = self.bounds.split_at(self.bounds.partition_point(|bound| !bound.dimension.is_left));
        if is_left { left } else { right }
    }
}

/// A node that a query gives out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Output {
    /// Whether it is of the tuple left of the operator.
    pub is_left: bool,
    /// Which.
    pub definition: DefinitionId,
}

/// One side of a query.
#[derive(Clone, Debug, Default)]
pub struct Side {
    /// The pattern nodes that it needs, the root first and parents before children.
    pub nodes: Box<[DefinitionId]>,
    /// Slots of those among them that must have exactly one node in a tuple for the edges alone to decide, sorted.
    pub sensitive: Box<[u32]>,
}

/// A query.
#[derive(Clone, Debug)]
pub struct Query {
    /// What it asks.
    pub key: QueryKey,
    /// What it needs left of the operator.
    pub left: Side,
    /// What it needs right of it.
    pub right: Side,
    /// The form of its condition.
    pub form: Option<FormId>,
    /// Whether several pairs of tuples may give the same nodes out.
    pub repeats: bool,
    /// Whether all nodes given out are roots, of which a tuple has exactly one.
    pub gives_roots: bool,
    /// The version since which it is there.
    pub since: u64,
    /// The streams of its blocks, and in a chain of all blocks before them.
    pub stream_set: StreamSetId,
    /// The subscriptions that it is the last step of, sorted.
    pub subscriptions: Numbers,
    /// The source that it is left of another operator.
    pub found: Option<SourceId>,
    /// If it needs time to pass: for each version of its subscriptions, and whether it is an earlier step of their chains,
    /// how many these are. Sorted.
    pub(crate) versions: SmallVec<[(u64, bool, u32); 1]>,
    pub(crate) held: Held,
    /// Definitions that documents have to be searched for.
    pub(crate) wanted: Numbers,
    pub(crate) users: u32,
}

/// The bounds of the thresholds from the path of a pattern's root down to that of one of its nodes.
pub(crate) type Way = SmallVec<[i64; 2]>;

impl Query {
    /// Counts one subscription more or less in [`Query::versions`]; gives whether an entry has appeared or disappeared.
    pub(crate) fn count_version(&mut self, since: u64, is_link: bool, is_added: bool) -> bool {
        let place = self.versions.binary_search_by_key(&(since, is_link), |(since, is_link, _)| (*since, *is_link));
        match place {
            Ok(at) if is_added => self.versions[at].2 += 1,
            Ok(at) if self.versions[at].2 > 1 => self.versions[at].2 -= 1,
            Ok(at) => return self.versions.remove(at).2 > 0,
            Err(at) => self.versions.insert(at, (since, is_link, 1)),
        }
        place.is_err()
    }

    /// The entries of [`Query::versions`]. In a bucket, the subscriptions that run elsewhere have the largest version, and
    /// are left out.
    pub(crate) fn live_versions(&self) -> impl Iterator<Item = (u64, bool)> {
        self.versions.iter().map(|(since, is_link, _)| (*since, *is_link)).filter(|(since, _)| *since < u64::MAX)
    }

    /// Its pattern nodes that have thresholds on their way from the root, with its bounds for these.
    pub(crate) fn ways(&self, parts: &Parts) -> Vec<(DefinitionId, Way)> {
        let mut ways: Vec<(DefinitionId, Way)> = Vec::new();
        for (is_left, side) in [(true, &self.left), (false, &self.right)] {
            let (bounds, first) = (self.key.bounds_of(is_left), ways.len());
            for id in side.nodes.iter().copied().filter(|_| !bounds.is_empty()) {
                let numbered = |bound: &Bound| {
                    let operand = &parts.operands[bound.dimension.operand];
                    let Reading::Measure(number) = operand.reading else { return None };
                    (operand.definition == id).then_some((number, bound.least))
                };
                let mut own: SmallVec<[(u32, i64); 2]> = bounds.iter().filter_map(numbered).collect();
                own.sort_unstable();
                let parent = parts.definitions[id].key.parent;
                let above = ways[first..].iter().filter(|(other, _)| Some(*other) == parent).flat_map(|(_, way)| way);
                let way: Way = above.copied().chain(own.into_iter().map(|(_, least)| least)).collect();
                if !way.is_empty() {
                    ways.push((id, way));
                }
            }
        }
        ways
    }
}

/// The parts that a query uses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Held {
    pub(crate) edges: Vec<EdgeId>,
    pub(crate) operands: Vec<OperandId>,
    pub(crate) definitions: Vec<DefinitionId>,
    pub(crate) sources: Vec<SourceId>,
}

/// What a notification holds.
#[derive(Clone, Debug)]
pub enum Shape {
    /// The roots of the blocks.
    Roots,
    /// A constructed element.
    Constructed {
        /// The constructor; its first variables are the nodes given out.
        constructor: Arc<StandaloneProgram>,
        /// For each node given out the number of its block.
        blocks: Box<[u16]>,
    },
}

/// A join subscription.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// Its id.
    pub id: Arc<str>,
    /// The query as given.
    pub query: Arc<str>,
    /// The namespaces given with it.
    pub namespaces: Arc<[(String, String)]>,
    /// The stream of its blocks that name none.
    pub stream: Option<Arc<str>>,
    /// Its steps, left to right; what the last one finds are its results.
    pub steps: Numbers,
    /// If it is an absence: for each equality in the order of its text, the place among the edges of its last step.
    pub key_places: Box<[u32]>,
    /// What its notifications hold.
    pub shape: Shape,
    /// The names in the result of a total.
    pub total: Option<TotalNames>,
    /// Its quiet period in microseconds, if its last step has the keys of one; `i64::MAX` has no end.
    pub quiet_period: i64,
    /// The stream on which its results are published.
    pub publish: Option<Arc<str>>,
    /// The version since which it is there.
    pub since: u64,
    /// The streams that its blocks name.
    pub reads: Box<[Arc<str>]>,
    /// How it may mislead its author.
    pub warning: Option<Arc<str>>,
}

impl Subscription {
    /// What it asks, as it was given: equal for equal subscriptions.
    pub fn identity(&self) -> Vec<u8> {
        format!("{:?}", (&self.query, &self.namespaces, &self.stream)).into_bytes()
    }

    /// What it was registered by, parsed once more.
    pub(crate) fn registration(&self) -> Registration {
        let namespaces: Vec<(&str, &str)> = self.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let parsed = parse(&self.query, &StaticContext { namespaces: &namespaces, limits: QueryLimits::STORED });
        Registration {
            id: self.id.clone(),
            query: self.query.clone(),
            namespaces: self.namespaces.clone(),
            stream: self.stream.clone(),
            parsed: parsed.expect("a query that was parsed before"),
        }
    }

    /// The number of the query whose results it gets.
    pub fn last_step(&self) -> u32 {
        self.steps[self.steps.len() - 1]
    }
}
