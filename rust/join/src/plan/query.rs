//! Queries: the operators of subscriptions, each stored once however many subscriptions have it.
//!
//! The *gap* of a pair is the timestamp of its right tuple minus that of its left tuple. All times are microseconds.

use super::conditions::{Condition, FormId};
use super::pairs::step_groups::{GroupedStep, StepNumber};
use super::parts::{EdgeId, OperandId, Parts, PatternNodeId, Reading, SourceId, SourceKind};
use super::patterns::bounds::{Bound, Dimension};
use super::patterns::paths::{PathId, Paths};
use super::patterns::walks::document_element;
use super::quiet::classes::QuietPlace;
use super::streams::stream_sets::StreamSetId;
use super::totals::having::Having;
use super::variants::VariantId;
use crate::collections::persistent::IdList;
use sardonyx_query::syntax::xscl::ast::{Aggregate, Normal, OperatorKind};
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::sync::Arc;

pub(crate) type SubscriptionId = u32;

/// The minimum gap of a window that excludes its start, as that of `NEXT` does: one microsecond.
pub const STRICTLY_LATER: i64 = 1;

/// Everything that determines the results of a query. Steps with equal keys share one [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QueryKey {
    /// Meaningless for a query of one block.
    pub kind: OperatorKind,
    /// The maximum gap. `i64::MAX` means unlimited.
    pub window: i64,
    /// The lower bound of the window, which may be negative. `JOIN` ignores it.
    pub min_gap: i64,
    /// The lower bound that stable names and explanations state, or 0 if they state none. Unlike `min_gap`, it stays as
    /// written for a step that is reflexive only through the equalities of earlier steps.
    pub(crate) named_min_gap: i64,
    /// Whether this is an absence or a look-back whose blocks select the same nodes and key, like two heartbeats.
    pub(crate) is_reflexive: bool,
    /// Sorted.
    pub edges: Box<[EdgeId]>,
    /// `None` for a query of one block.
    pub left: Option<SourceId>,
    pub right: SourceId,
    pub(crate) outputs: SmallVec<QueryOutput, 2>,
    /// The bounds of the thresholds in both blocks, sorted, which puts the right side first.
    pub(crate) bounds: Box<[Bound]>,
    pub condition: Option<Condition>,
    /// In a reflexive later step of a chain: the inputs that the condition would have if the last two documents were
    /// exchanged. Such a step has no twins, so these decide [`TwinTest::Mutual`].
    pub(crate) mirrored_inputs: Option<Arc<[MirroredInput]>>,
    /// A total has one block, and bounds only on its root.
    pub(crate) total: Option<Arc<Total>>,
    /// The keys of `QUIET`. The period itself belongs to each subscription.
    pub quiet: Option<Arc<[QuietOperand]>>,
    /// The source of the step group that gets the results. Such a query is the last step of no subscription.
    pub(crate) step_group: Option<SourceId>,
    /// The previous step, if that is in a step group.
    pub(crate) after: Option<GroupedStep>,
}

/// Where a value of [`QueryKey::mirrored_inputs`] is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct MirroredInput {
    pub(crate) is_left: bool,
    pub(crate) pattern_node: PatternNodeId,
    pub(crate) operand: OperandId,
}

/// How a query treats a partner that is not later, and also matches the left block (`state/tuples/twins.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TwinRule {
    /// No `WHERE` tells the two roles apart, so such a document is no partner.
    Heartbeats,
    /// `WHERE` decides in a one-sided window. Two documents that would answer each other count in the order of their ids.
    ByIds,
    /// `WHERE` decides alone, in a window that reaches to both sides.
    Ignored,
}

/// The twins that keep a document from being a partner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TwinTest {
    Any,
    /// Only a twin that has the left document as its partner.
    Mutual,
}

impl TwinRule {
    /// Returns the test for a pair with this gap. `id_order` compares the id of the left document with that of the right.
    pub(crate) fn test(self, is_look_back: bool, gap: i64, id_order: impl FnOnce() -> Ordering) -> Option<TwinTest> {
        match self {
            _ if gap > 0 || (gap < 0 && is_look_back) => None,
            TwinRule::Ignored => None,
            TwinRule::ByIds if gap == 0 => {
                let wrong_order = if is_look_back { Ordering::Less } else { Ordering::Greater };
                (id_order() == wrong_order).then_some(TwinTest::Mutual)
            }
            TwinRule::ByIds | TwinRule::Heartbeats => Some(TwinTest::Any),
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Total {
    /// Verbatim operands in the order of the query text, or one constant if the text has no key.
    pub(crate) keys: Box<[OperandId]>,
    pub(crate) test: TotalTest,
}

/// The condition after `HAVING`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum TotalTest {
    /// One count or sum rises past a threshold. Such totals share their series across windows and thresholds in blocks.
    Rising {
        aggregate: Aggregate,
        /// `None` for [`Aggregate::Count`]. The operand of a sum is verbatim.
        value: Option<OperandId>,
        /// Whether the comparison is `>` rather than `>=`.
        is_strict: bool,
        /// The constant, as the shortest decimal of its value.
        threshold: Box<str>,
    },
    /// Any other condition.
    General(Arc<Having>),
}

/// A key of a quiet period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct QuietOperand {
    /// The position of the key's node among the query's outputs or, in a total, among the total's keys.
    pub(crate) position: usize,
    /// A verbatim operand.
    pub(crate) operand: OperandId,
    pub(crate) normal: Normal,
}

impl QueryKey {
    /// Whether `sx:mentions` is the key. Its sides are read differently, so a partner has no twins.
    pub(crate) fn has_mention(&self, parts: &Parts) -> bool {
        self.edges.first().is_some_and(|edge| parts.operands[parts.edges[*edge].left].is_mention())
    }

    /// Whether this is an absence with `sx:mentions`, which a partner under any key of the request answers.
    pub(crate) fn has_alternative_keys(&self, parts: &Parts) -> bool {
        self.kind == OperatorKind::Absence && self.has_mention(parts)
    }

    /// Whether the operator's results are known only after time has passed.
    pub(crate) fn has_deadlines(&self) -> bool {
        self.total.is_some() || matches!(self.kind, OperatorKind::Next | OperatorKind::Absence)
    }

    /// The condition of a total with a general `HAVING`.
    pub(crate) fn having(&self) -> Option<&Arc<Having>> {
        if let TotalTest::General(having) = &self.total.as_ref()?.test { Some(having) } else { None }
    }

    pub(crate) fn has_timers(&self) -> bool {
        self.has_deadlines() || self.quiet.is_some()
    }

    /// Whether ignoring a late document can make a later notification false, through a total or a quiet period. Even
    /// a rising total may then cross its threshold at a wrong time, or a second time.
    pub(crate) fn is_affected_by_late_documents(&self) -> bool {
        self.quiet.is_some() || self.total.is_some()
    }

    /// How far back from a due time the query reads documents. A [`Having`] also asks whether a key was seen before the
    /// window.
    pub(crate) fn history(&self) -> i64 {
        if self.having().is_some() { self.window.saturating_mul(2) } else { self.window }
    }

    /// Returns `(is_left, source)` for each side.
    pub(crate) fn sides(&self) -> impl Iterator<Item = (bool, SourceId)> + use<> {
        self.left.map(|left| (true, left)).into_iter().chain([(false, self.right)])
    }

    /// How much earlier than the left side a partner may be; `None` if no partner is earlier.
    pub(crate) fn look_back(&self) -> Option<i64> {
        match self.kind {
            OperatorKind::Join => self.left.map(|_| self.window),
            _ => (self.min_gap < 0).then_some(-self.min_gap),
        }
    }

    /// Whether this is a *look-back* (`PRECEDED BY`), whose window ends at the left tuple.
    pub(crate) fn is_look_back(&self) -> bool {
        self.window == 0 && self.min_gap < 0
    }

    pub(crate) fn twin_rule(&self) -> TwinRule {
        let inputs = self.condition.as_ref().map_or(&[][..], |condition| &condition.form.inputs);
        if !inputs.iter().any(|input| input.is_left) || inputs.iter().all(|input| input.is_left) {
            TwinRule::Heartbeats
        } else if self.min_gap < 0 && self.window > 0 {
            TwinRule::Ignored
        } else {
            TwinRule::ByIds
        }
    }

    /// Returns false only if no twin can keep two tuples from being a pair of `FOLLOWED BY`.
    pub(super) fn may_have_twins(&self, parts: &Parts, paths: &Paths) -> bool {
        let block = |source: SourceId| match &parts.sources[source].kind {
            SourceKind::Pattern { stream, path } => {
                Some((stream.as_deref(), document_element(paths.get(*path).query())))
            }
            _ => None,
        };
        let Some((left, right)) = self.left.and_then(block).zip(block(self.right)) else { return false };
        self.kind == OperatorKind::FollowedBy
            && self.min_gap <= 0
            && self.twin_rule() != TwinRule::Ignored
            && !self.has_mention(parts)
            && left.0.zip(right.0).is_none_or(|(left_stream, right_stream)| left_stream == right_stream)
            && left.1.zip(right.1).is_none_or(|(left_name, right_name)| left_name == right_name)
    }

    /// The largest distance in time between the left side and a partner.
    pub(crate) fn max_distance(&self) -> i64 {
        self.window.max(-self.min_gap)
    }

    /// Whether the query reports each silence of a key once, however many documents with one timestamp began that
    /// silence.
    pub(crate) fn reports_silences(&self) -> bool {
        self.is_reflexive && self.condition.is_none()
    }

    /// Whether the window begins elsewhere than at the left tuple, or just after it.
    pub(crate) fn has_lower_bound(&self) -> bool {
        !(0..=STRICTLY_LATER).contains(&self.min_gap)
    }

    /// The two ends of a window with a lower bound, as bounds on the gap of a pair.
    pub(crate) fn gap_bounds(&self) -> impl Iterator<Item = Bound> + use<> {
        let ends = [(Dimension::GAP, self.min_gap), (Dimension::COMPLEMENTED_GAP, !self.window)];
        let bounds = ends.map(|(dimension, min)| Bound { dimension, min });
        self.has_lower_bound().then_some(bounds).into_iter().flatten()
    }

    pub(crate) fn bounds_of(&self, is_left: bool) -> &[Bound] {
        let (right, left) = self.bounds.split_at(self.bounds.partition_point(|bound| !bound.dimension.is_left));
        if is_left { left } else { right }
    }
}

/// A pattern node whose document node is part of a query's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct QueryOutput {
    pub(crate) is_left: bool,
    pub(crate) pattern_node: PatternNodeId,
}

/// The pattern nodes that a query needs from one of its sources.
#[derive(Clone, Debug, Default)]
pub struct QuerySide {
    /// The root comes first, and parents precede their children.
    pub nodes: Box<[PatternNodeId]>,
    /// The slots of the pattern nodes that make a proof necessary if they bind several nodes, sorted. Otherwise the
    /// edges alone decide the query.
    pub(crate) sensitive_slots: Box<[u32]>,
}

/// One operator, total or single block, with the subscriptions that use it.
///
/// The key and the sides never change. Registration updates the other fields, and removes the query when no
/// subscription has it as a step.
#[derive(Clone, Debug)]
pub struct Query {
    pub key: QueryKey,
    pub left: QuerySide,
    pub right: QuerySide,
    /// The family of the condition or, if it has none, its form.
    pub(crate) form: Option<FormId>,
    pub(super) quiet_place: Option<Arc<QuietPlace>>,
    /// Whether different pairs of tuples can have the same outputs, so that results must be deduplicated.
    pub(crate) may_repeat: bool,
    pub(crate) outputs_only_roots: bool,
    /// See [`QueryKey::may_have_twins`].
    pub(crate) may_have_twins: bool,
    /// The population version that introduced the query.
    pub(crate) since: u64,
    /// The streams of the query's blocks, including those of earlier steps.
    pub(crate) stream_set: StreamSetId,
    /// The subscriptions whose last step this is, sorted.
    pub subscriptions: IdList,
    /// Set if a chain continues with the results.
    pub(crate) partial_match_source: Option<SourceId>,
    /// The number of the query in its step group, if it has one.
    pub(crate) step_number: StepNumber,
    /// For a query with deadlines, its subscriptions as sorted `(since, is_intermediate, count)`. `is_intermediate`
    /// means that the query is not their last step.
    pub(super) versions: SmallVec<(u64, bool, u32), 1>,
    pub(crate) references: PartReferences,
    /// The pattern nodes that extraction must search for.
    pub(super) searched_nodes: IdList,
    pub(super) ref_count: u32,
}

/// The bounds of all thresholds from the root of a block down to one pattern node.
pub(crate) type AncestorBounds = SmallVec<i64, 2>;

impl Query {
    /// Whether the rule about heartbeats may prevent a pair with equal timestamps.
    pub(crate) fn may_lose_ties(&self) -> bool {
        let key = &self.key;
        key.kind == OperatorKind::FollowedBy
            && key.named_min_gap <= 0
            && key.twin_rule() == TwinRule::Heartbeats
            && (key.min_gap == STRICTLY_LATER || key.is_reflexive || self.may_have_twins)
    }

    /// The path with its tests, for a pattern node of the right block that has only a structure.
    pub(crate) fn written_path(&self, id: PatternNodeId) -> Option<&WrittenPath> {
        self.references.written_paths.iter().find(|written| written.pattern_node == id)
    }

    /// Adds a subscription to [`Query::versions`] or removes it. Returns whether an entry has appeared or disappeared.
    pub(super) fn count_version(&mut self, since: u64, is_intermediate: bool, is_added: bool) -> bool {
        let position = self
            .versions
            .binary_search_by_key(&(since, is_intermediate), |(since, is_intermediate, _)| (*since, *is_intermediate));
        match position {
            Ok(at) if is_added => self.versions[at].2 += 1,
            Ok(at) if self.versions[at].2 > 1 => self.versions[at].2 -= 1,
            Ok(at) => return self.versions.remove(at).2 > 0,
            Err(at) => self.versions.insert(at, (since, is_intermediate, 1)),
        }
        position.is_err()
    }

    /// Returns `(since, is_intermediate)` for the subscriptions that run here. A bucket gives the others the version
    /// `u64::MAX`.
    pub(crate) fn live_versions(&self) -> impl Iterator<Item = (u64, bool)> {
        self.versions
            .iter()
            .map(|(since, is_intermediate, _)| (*since, *is_intermediate))
            .filter(|(since, _)| *since < u64::MAX)
    }

    /// Returns this query's bounds for each pattern node that has thresholds on itself or an ancestor.
    pub(super) fn ancestor_bounds(&self, parts: &Parts) -> Vec<(PatternNodeId, AncestorBounds)> {
        let mut by_node: Vec<(PatternNodeId, AncestorBounds)> = Vec::new();
        for (is_left, side) in [(true, &self.left), (false, &self.right)] {
            let (bounds, first) = (self.key.bounds_of(is_left), by_node.len());
            for id in side.nodes.iter().copied().filter(|_| !bounds.is_empty()) {
                let numbered = |bound: &Bound| {
                    let operand = &parts.operands[bound.dimension.operand];
                    let Reading::Measure(number) = operand.reading else { return None };
                    (operand.pattern_node == id).then_some((number, bound.min))
                };
                let mut local_bounds: SmallVec<(u32, i64), 2> = bounds.iter().filter_map(numbered).collect();
                local_bounds.sort_unstable();
                let parent = parts.pattern_nodes[id].key.parent;
                let above = by_node[first..]
                    .iter()
                    .filter(|(other, _)| Some(*other) == parent)
                    .flat_map(|(_, node_bounds)| node_bounds);
                let node_bounds: AncestorBounds =
                    above.copied().chain(local_bounds.into_iter().map(|(_, least)| least)).collect();
                if !node_bounds.is_empty() {
                    by_node.push((id, node_bounds));
                }
            }
        }
        by_node
    }
}

/// The references that a query holds on shared parts, which are released with the query.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartReferences {
    pub(crate) edges: Vec<EdgeId>,
    pub(super) operands: Vec<OperandId>,
    pub(crate) pattern_nodes: Vec<PatternNodeId>,
    pub(crate) sources: Vec<SourceId>,
    pub(crate) variants: Vec<VariantId>,
    /// Those of the right block.
    pub(crate) written_paths: Vec<WrittenPath>,
}

/// The path that a subscriber has written for a pattern node which has only its structure.
#[derive(Clone, Debug)]
pub(crate) struct WrittenPath {
    pub(crate) pattern_node: PatternNodeId,
    pub(crate) path: PathId,
    /// The optional test for each threshold of `path`. If this is empty, any thresholds are those of the structure.
    pub(crate) tests: SmallVec<OperandId, 2>,
}
