//! Skips the pairs that `QUIET` would suppress, so that a burst on a busy key costs one pair for each document.
//!
//! All pairs of a new tuple with earlier partners have the tuple's time. If one of them is suppressed for its audience,
//! those members of the quiet class are *saturated* for that quiet key: further pairs would notify none of them, and
//! would record the same time again. In a streaming bucket, neither that pair nor its suppressor may be withdrawn later
//! (`buckets/quiet.rs`).
//!
//! Without saturation, one alarm on a warming room costs over 10 times as much after 200 readings of each room.

use super::quiet_classes::passing_blocks;
use super::{JoinRun, PairOperator};
use crate::ids::ValueId;
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::parts::{OperandId, QueryId, Reading};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, QuietOperand};
use crate::plan::quiet::classes::{QuietClass, QuietId, axes};
use crate::plan::quiet::members::{Audience, GroupResult, MemberSubset};
use crate::state::hot_keys::summaries::TupleSummary;
use crate::state::hot_keys::summary_pairs::SummaryPair;
use crate::state::results::query_result::{OutputNodes, QueryResult};
use crate::state::tuples::tuple::Tuple;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

/// A class is saturated for at most so many quiet keys.
const MAX_KEYS: usize = 16;

type KeyValues = SmallVec<[ValueId; 4]>;

/// The parts of a quiet key that differ between the pairs of a new tuple: whether the partner has the value, and its operand.
type VaryingParts = SmallVec<[(bool, OperandId); 2]>;

/// The quiet key of a result, as far as it differs between the pairs of a new tuple.
pub(super) struct PairKey {
    varying: VaryingParts,
    values: KeyValues,
}

impl PairKey {
    /// Returns `None` if the partner is later than the new tuple, because the result then has the partner's timestamp.
    pub(super) fn of(
        population: &Population,
        query: &QueryKey,
        [tuple, partner]: [&Tuple; 2],
        is_left: bool,
        nodes: &OutputNodes,
    ) -> Option<PairKey> {
        let keys = query.quiet.as_deref().filter(|_| partner.time <= tuple.time)?;
        let (mut varying, mut values) = (VaryingParts::new(), KeyValues::new());
        for key in keys.iter().filter(|key| !is_determined(population, query, key, tuple, is_left)) {
            let is_of_partner = query.outputs[key.position].is_left != is_left;
            let owner = if is_of_partner { partner } else { tuple };
            varying.push((is_of_partner, key.operand));
            values.push(owner.value_at(key.operand, nodes[key.position])?);
        }
        Some(PairKey { varying, values })
    }
}

/// The members of a quiet class that are *not* saturated, for each of a few quiet keys.
struct UnsaturatedMembers<'p> {
    /// Any query of the class.
    query: QueryId,
    varying: VaryingParts,
    by_key: Vec<(KeyValues, MemberSubset<'p>)>,
}

impl UnsaturatedMembers<'_> {
    /// Whether each quiet key that the pairs of `tuple` with the `partners` can have is listed, and its members pass `test`.
    fn all_pass(
        &self,
        tuple: &Tuple,
        partners: &TupleSummary,
        mut test: impl FnMut(&MemberSubset<'_>) -> bool,
    ) -> bool {
        let choices = |&(is_of_partner, operand): &(bool, OperandId)| {
            if is_of_partner { partners.listed_values(operand).into() } else { distinct_values(tuple, operand) }
        };
        let choices: SmallVec<[KeyValues; 2]> = self.varying.iter().map(choices).collect();
        let mut possible =
            self.by_key.iter().filter(|(key, _)| key.iter().zip(&choices).all(|(value, all)| all.contains(value)));
        possible.clone().count() == choices.iter().map(KeyValues::len).fold(1, usize::saturating_mul).max(1)
            && possible.all(|(_, members)| test(members))
    }
}

/// Returns no values if there are too many.
fn distinct_values(tuple: &Tuple, operand: OperandId) -> KeyValues {
    let mut values: KeyValues = tuple.cells_of(operand).map(|cell| cell.value).take(MAX_KEYS + 1).collect();
    if values.len() > MAX_KEYS {
        values.clear();
    }
    values.sort_unstable();
    values.dedup();
    values
}

/// The saturated subscriptions of one search for partners.
#[derive(Default)]
pub(super) struct Saturation<'p> {
    classes: HashMap<QuietId, UnsaturatedMembers<'p>, FixedState>,
}

impl<'p> Saturation<'p> {
    /// Returns `None` if no member of the class is saturated for the key.
    pub(super) fn unsaturated(&self, class: QuietId, key: &PairKey) -> Option<&MemberSubset<'p>> {
        self.classes.get(&class)?.by_key.iter().find(|(values, _)| *values == key.values).map(|(_, members)| members)
    }

    /// Whether the `pairs` of a new tuple with some earlier partners can satisfy only saturated members of a class.
    pub(super) fn covers_class(
        &self,
        population: &Population,
        id: QuietId,
        (tuple, partners): (&Tuple, &TupleSummary),
        pairs: SummaryPair<'_>,
        budget: &mut ResourceBudget,
    ) -> bool {
        let Some(unsaturated) = self.classes.get(&id) else { return false };
        let (class, condition) =
            (population.quiet_groups.class(id), &population.queries()[unsaturated.query].key.condition);
        let side = |is_left| if is_left { pairs.left } else { pairs.right };
        let measures: SmallVec<[_; 4]> =
            class.dimensions.iter().map(|dimension| side(dimension.is_left).max_measure(dimension.operand)).collect();
        let versions = partners.min_since.max(tuple.since)..=partners.max_version.min(tuple.version);
        let passing = passing_blocks(pairs.left.gaps_to(pairs.right), &versions, &measures);
        let (axis, mut steps, mut cost) = (class.first_condition_axis(), 0, 0);
        let is_out_of_reach = |members: &MemberSubset<'_>| {
            !members.any(|(min, max)| {
                steps += 1;
                passing.decide((min, max)) != Some(false)
                    && condition.as_ref().is_none_or(|condition| {
                        let corners = (&min[axis..], &max[axis..]);
                        pairs.may_satisfy_box((&condition.form, class.terms.as_ref()), corners, false, &mut cost)
                    })
            })
        };
        let is_covered = unsaturated.all_pass(tuple, partners, is_out_of_reach);
        budget.spend(Payer::QuietGroup(id), steps + cost);
        is_covered
    }
}

/// Whether a quiet key has the same value in all pairs of a tuple, because the tuple has it or an equal value.
fn is_determined(population: &Population, query: &QueryKey, key: &QuietOperand, tuple: &Tuple, is_left: bool) -> bool {
    let (parts, output) = (population.parts(), query.outputs[key.position]);
    let is_single = |operand: OperandId| tuple.cells_of(operand).count() == 1;
    if output.is_left == is_left {
        return is_single(key.operand);
    }
    query.edges.iter().map(|edge| &parts.edges[*edge]).any(|edge| {
        let (of_tuple, of_partner) = if is_left { (edge.left, edge.right) } else { (edge.right, edge.left) };
        let compared = &parts.operands[of_partner];
        (compared.pattern_node, compared.reading) == (output.pattern_node, Reading::Text(key.normal))
            && is_single(of_tuple)
    })
}

impl PairOperator<'_> {
    /// Whether a streaming bucket may withdraw the pairs with this partner, which then cannot stand for other pairs.
    pub(super) fn may_withdraw(&self, partner: &Tuple) -> bool {
        let mut documents = partner.roots.iter().map(|root| &self.state.documents[root.document]);
        self.state.streaming_partition().is_some_and(|bucket| documents.any(|entry| bucket.may_withdraw(&entry.id)))
    }

    /// Saturates the audience of a new result for its quiet key, if the result is suppressed.
    pub(super) fn saturate_audience<'p>(
        &self,
        run: &mut JoinRun<'p>,
        class: &'p QuietClass,
        key: &PairKey,
        result: &QueryResult,
    ) {
        let Some((group, audience)) = result.for_group.as_deref() else { return };
        if !self.is_suppressed(run, result, *group, audience) {
            return;
        }
        let new = || UnsaturatedMembers { query: result.query, varying: key.varying.clone(), by_key: Vec::new() };
        let by_key = &mut run.saturation.classes.entry(class.id).or_insert_with(new).by_key;
        let position = by_key.iter().position(|(values, _)| *values == key.values).unwrap_or(by_key.len());
        if position == by_key.len() && position < MAX_KEYS {
            by_key.push((key.values.clone(), class.all_members(run.population)));
        }
        let Some((_, members)) = by_key.get_mut(position) else { return };
        let (coordinate, mut cost) = (i64::from(*group), 0);
        members.remove(&mut |corners| {
            cost += 1;
            audience.decide_within(axes::GROUP, coordinate..=coordinate, corners)
        });
        run.budget.cost.spend(Payer::QuietGroup(class.id), cost);
    }

    /// Whether a result can give its audience in a group neither a notification nor a dead letter.
    fn is_suppressed(&self, run: &mut JoinRun<'_>, result: &QueryResult, id: QuietId, audience: &Audience) -> bool {
        let (population, time, mut cost) = (run.population, result.time(), 0);
        let Some(group) = population.quiet_groups.get(id) else { return true };
        if group.may_fail(self.state.settings.results) {
            return false;
        }
        let values = &result.quiet_values(population);
        let result = GroupResult { group: id, members: group.tree(population), values, time, audience };
        let is_suppressed = match self.state.streaming_partition() {
            Some(bucket) => bucket.is_suppressed(result, &mut cost),
            None => self.quiet.is_suppressed(population, result, &mut cost),
        };
        run.budget.cost.charge(Payer::QuietGroup(id), cost);
        is_suppressed
    }
}
