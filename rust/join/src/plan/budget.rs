//! The limits on the work, output and partial matches that one document may cause in all joins together.
//!
//! The cost of a document is not known in advance, and much of the work serves many subscriptions at once. Each piece
//! of work is therefore charged to a *payer*: the part of the plan that needs it. If the budget runs out,
//! `engine/attempts.rs` undoes the document and joins it again without the most expensive payers. A subscription thus
//! gets either all of its notifications, or none and an error that calls it *undecided*.

use super::conditions::{Condition, FormId};
use super::parts::{EdgeId, PatternNodeId, QueryId, SourceId, SourceKind};
use super::population::Population;
use super::query::SubscriptionId;
use super::quiet::classes::QuietId;
use super::totals::groupings::Groupings;
use super::variants::VariantId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A part of the plan that work is charged to. Excluding a payer excludes all subscriptions that depend on it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Payer {
    /// The queries that need a pattern node, or the subscriptions of a table's entry.
    PatternNode(PatternNodeId),
    /// The chains that continue the partial matches of a source.
    Chain(SourceId),
    /// The memory of the partial matches that several steps of a step group share. Once it is excluded, the next
    /// attempt refuses the steps that have such a partial match.
    SharedMatches(SourceId),
    /// The queries whose edges are a subset of these edges.
    Edges(Arc<[EdgeId]>),
    /// Queries whose conditions have this form, family or variant.
    Condition(FormId),
    /// The totals that share their series with this query.
    Totals(QueryId),
    Query(QueryId),
    Subscription(SubscriptionId),
    /// The work that the members of a quiet group or class share. Excluding it excludes no member: each then pays for itself.
    QuietGroup(QuietId),
}

impl Payer {
    /// Returns the payer that stands for all queries that read `source`.
    pub(crate) fn for_source(population: &Population, source: SourceId) -> Payer {
        match population.parts().sources.get(source) {
            Some(pattern) if matches!(pattern.kind, SourceKind::Pattern { .. }) => {
                Payer::PatternNode(pattern.pattern_nodes[0])
            }
            _ => Payer::Chain(source),
        }
    }
}

/// The limit that left a subscription undecided on a document, with the limit's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExceededLimit {
    #[error(
        "the joins of the document cost more than {0} units, the limit (cost_limit): this subscription is undecided, \
         because it is among the most expensive, shares work with joins of its form that are expensive together, or \
         reads the results of such a join. Raise cost_limit, or give those joins a more selective key or a shorter window"
    )]
    Cost(u64),
    #[error(
        "the results of the document's joins take more than {0} bytes, the limit (output_bytes): this subscription is \
         undecided, because its results are among the largest, or it reads such results"
    )]
    Output(u64),
    #[error(
        "the partial matches of join chains would take more than half of {0} bytes, the state limit (state_bytes): \
         this subscription is undecided, because it is among those with the most, or reads the results of one that is"
    )]
    State(u64),
}

impl ExceededLimit {
    /// The setting that was exceeded, with its value.
    pub(crate) fn setting(&self) -> String {
        match self {
            ExceededLimit::Cost(limit) => format!("cost_limit = {limit}"),
            ExceededLimit::Output(limit) => format!("output_bytes = {limit}"),
            ExceededLimit::State(limit) => format!("state_bytes = {limit}"),
        }
    }
}

/// The margin by which a retry multiplies a payer's denied requests, and then its estimated need.
const SAFETY_FACTOR: u64 = 2;
/// From this attempt on, only the payers whose earlier allowance was sufficient take part.
const LAST_ATTEMPT: u32 = 3;
/// Most documents make no more charges than this, and so never touch the hash table of accounts.
const MAX_UNBOOKED_CHARGES: usize = 16;

/// One payer's use of one resource.
#[derive(Clone, Copy, Debug, Default)]
struct Account {
    /// The most that the payer may spend in this attempt. Zero means that the payer is excluded.
    allowance: u64,
    spent: u64,
    denied: u64,
    /// The estimate from the last attempt in which the payer took part.
    estimated_need: u64,
    /// Whether no request was denied in that attempt.
    was_enough: bool,
}

/// The accounts of one resource (work, output bytes or state bytes) during one attempt.
///
/// In the first attempt, only the sum of all charges is limited. `restart` then gives each payer an allowance, so that
/// one expensive payer cannot starve the others again.
#[derive(Debug)]
pub(crate) struct ResourceBudget {
    limit: u64,
    spent: u64,
    /// The allowance of a payer that earlier attempts have not met.
    default_allowance: u64,
    /// Whether a request has been denied, which makes the attempt fail.
    is_short: bool,
    accounts: HashMap<Payer, Account, FixedState>,
    /// The first charges of the first attempt. They are booked to accounts only if there is a second attempt.
    unbooked: Vec<(Payer, u64)>,
    /// Likewise, the further charges to subscriptions, since one result may have thousands of recipients.
    unbooked_subscriptions: Vec<(SubscriptionId, u64)>,
}

impl ResourceBudget {
    pub(crate) fn new(limit: u64) -> ResourceBudget {
        ResourceBudget {
            limit,
            spent: 0,
            default_allowance: u64::MAX,
            is_short: false,
            accounts: HashMap::default(),
            unbooked: Vec::new(),
            unbooked_subscriptions: Vec::new(),
        }
    }

    /// Charges for work that is about to be done. Returns false if the payer is excluded or the attempt has failed. The
    /// caller then skips the work.
    #[inline]
    pub(crate) fn charge(&mut self, payer: Payer, amount: u64) -> bool {
        let total = self.spent.saturating_add(amount);
        if self.default_allowance < u64::MAX || total > self.limit {
            return self.charge_account(payer, amount);
        }
        if self.unbooked.len() < MAX_UNBOOKED_CHARGES {
            self.unbooked.reserve_exact(MAX_UNBOOKED_CHARGES - self.unbooked.len());
            self.unbooked.push((payer, amount));
        } else if let Payer::Subscription(number) = payer {
            match self.unbooked_subscriptions.last_mut() {
                Some((last, sum)) if *last == number => *sum += amount,
                _ => self.unbooked_subscriptions.push((number, amount)),
            }
        } else {
            return self.charge_account(payer, amount);
        }
        self.spent = total;
        true
    }

    fn charge_account(&mut self, payer: Payer, amount: u64) -> bool {
        let share = self.default_allowance;
        let account = self.accounts.entry(payer).or_insert_with(|| Account { allowance: share, ..Account::default() });
        if account.allowance == 0 {
            return false;
        }
        let (payer_total, total) = (account.spent.saturating_add(amount), self.spent.saturating_add(amount));
        if payer_total <= account.allowance && total <= self.limit {
            (account.spent, self.spent) = (payer_total, total);
            return true;
        }
        account.denied = account.denied.saturating_add(amount);
        self.is_short = true;
        // A denied request costs one unit, so that endless requests exhaust the budget too.
        self.spent = self.spent.saturating_add(1);
        false
    }

    /// Charges for work that has been done already, as far as the payer can afford it. Returns whether all was paid.
    pub(crate) fn spend(&mut self, payer: Payer, amount: u64) -> bool {
        let paid = amount.min(self.available_to(&payer));
        self.charge(payer.clone(), paid) && (paid == amount || self.charge(payer, amount - paid))
    }

    /// Makes this attempt fail, and excludes the payer from all further attempts. Does nothing to an excluded payer.
    pub(crate) fn refuse(&mut self, payer: Payer) {
        let account = self.accounts.entry(payer).or_insert(Account { allowance: 1, ..Account::default() });
        if account.allowance > 0 {
            (account.denied, self.is_short) = (u64::MAX, true);
        }
    }

    pub(crate) fn available_to(&self, payer: &Payer) -> u64 {
        let allowance =
            self.accounts.get(payer).map_or(self.default_allowance, |account| account.allowance - account.spent);
        allowance.min(self.limit.saturating_sub(self.spent))
    }

    pub(crate) fn spent(&self) -> u64 {
        self.spent
    }

    pub(crate) fn is_short(&self) -> bool {
        self.is_short
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.spent > self.limit
    }

    /// Starts the next attempt with a new limit, and returns the payers that it excludes. Payers are admitted, cheapest
    /// first, until their estimated needs fill three quarters of the limit.
    fn restart(&mut self, limit: u64, is_last: bool) -> Vec<Payer> {
        let subscriptions = std::mem::take(&mut self.unbooked_subscriptions).into_iter();
        let subscriptions = subscriptions.map(|(number, amount)| (Payer::Subscription(number), amount));
        for (payer, amount) in self.unbooked.drain(..).chain(subscriptions) {
            self.accounts.entry(payer).or_insert(Account { allowance: u64::MAX, ..Account::default() }).spent += amount;
        }
        for account in self.accounts.values_mut().filter(|account| account.allowance > 0) {
            account.estimated_need = account.spent.saturating_add(account.denied.saturating_mul(SAFETY_FACTOR));
            account.was_enough = account.denied == 0;
        }
        let mut accounts: Vec<(&Payer, &mut Account)> = self.accounts.iter_mut().collect();
        accounts.sort_unstable_by(|(a, of_a), (b, of_b)| {
            of_a.estimated_need.cmp(&of_b.estimated_need).then_with(|| a.cmp(b))
        });
        self.default_allowance = (limit / (accounts.len() as u64 + 1)).max(1);
        let (mut planned, mut excluded) = (0_u64, Vec::new());
        for (payer, account) in accounts {
            let with_payer = planned.saturating_add(account.estimated_need);
            let allowance = account.estimated_need.saturating_mul(SAFETY_FACTOR).saturating_add(self.default_allowance);
            (account.allowance, account.spent, account.denied) = (allowance, 0, 0);
            if with_payer <= limit / 4 * 3 && (account.was_enough || !is_last) {
                planned = with_payer;
            } else {
                account.allowance = 0;
                excluded.push(payer.clone());
            }
        }
        (self.limit, self.spent, self.is_short) = (limit, 0, false);
        excluded
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct BudgetLimits {
    /// Units of work in all attempts.
    pub(crate) cost: u64,
    /// Bytes of notifications and their results.
    pub(crate) output: u64,
    /// The setting `state_bytes`, for error messages.
    pub(crate) state: u64,
    /// The bytes that new partial matches may take.
    pub(crate) room: u64,
}

/// The budget of one document or timer, including the documents that its results publish on derived streams.
///
/// Operators charge the three resources as they work, and the engine calls `finish_attempt` after each attempt. An
/// attempt may use half of the remaining work, so all attempts together stay within the limit. Only the
/// exclusion of a quiet group renews the budget, at most twice.
#[derive(Debug)]
pub(crate) struct Budget {
    /// One unit stands for about 10 ns of work, or for 8 bytes of temporary memory.
    pub(crate) cost: ResourceBudget,
    /// Bytes of notifications and their results.
    pub(crate) output: ResourceBudget,
    /// Bytes of new partial matches.
    pub(crate) state: ResourceBudget,
    /// The work that remains for matching derived documents against the filters of pattern nodes.
    pub(crate) filter_cost: u64,
    limits: BudgetLimits,
    /// The work that this attempt and all later attempts may do together.
    remaining_cost: u64,
    attempt: u32,
    /// The value of `remaining_cost` before the first attempt.
    full_cost: u64,
    /// The quiet groups and classes whose members pay for themselves in all further attempts.
    dissolved: Vec<QuietId>,
    /// The pattern nodes that extraction could not afford. They are excluded from every attempt.
    unsearched: Vec<PatternNodeId>,
    excluded: HashMap<Payer, ExceededLimit, FixedState>,
    /// The queries in `excluded`, sorted.
    excluded_queries: Vec<QueryId>,
    /// The variants in `excluded`, if there are any.
    pub(crate) excluded_variants: Option<Arc<BTreeSet<VariantId>>>,
}

/// The memory for a budget's first charges, which the engine lends to one budget after another.
#[derive(Debug, Default)]
pub(crate) struct ChargeBuffers([Vec<(Payer, u64)>; 2]);

impl Budget {
    /// Borrows the buffers before the first charge, or returns them after the last attempt.
    #[inline]
    pub(crate) fn swap_buffers(&mut self, buffers: &mut ChargeBuffers) {
        for (resource, buffer) in [&mut self.cost, &mut self.output].into_iter().zip(&mut buffers.0) {
            resource.unbooked.clear();
            std::mem::swap(&mut resource.unbooked, buffer);
        }
    }

    #[inline]
    pub(crate) fn new(population: &Population, limits: BudgetLimits, unsearched: Vec<PatternNodeId>) -> Budget {
        let mut budget = Budget {
            // The other half is reserved for further attempts.
            cost: ResourceBudget::new(limits.cost / 2),
            output: ResourceBudget::new(limits.output),
            state: ResourceBudget::new(limits.room),
            filter_cost: limits.cost / 2,
            limits,
            remaining_cost: limits.cost,
            attempt: 1,
            full_cost: limits.cost,
            dissolved: Vec::new(),
            unsearched,
            excluded: HashMap::default(),
            excluded_queries: Vec::new(),
            excluded_variants: None,
        };
        if !budget.unsearched.is_empty() {
            budget.exclude(population, Vec::new());
        }
        budget
    }

    pub(crate) fn raise_cost_limit(&mut self, cost: u64) {
        if cost > self.remaining_cost {
            (self.full_cost, self.remaining_cost, self.cost.limit) = (cost, cost, cost / 2);
        }
    }

    /// Returns true if no request was denied. Otherwise starts the next attempt, without the most expensive payers.
    pub(crate) fn finish_attempt(&mut self, population: &Population) -> bool {
        if !self.cost.is_short && !self.output.is_short && !self.state.is_short {
            return true;
        }
        let BudgetLimits { cost, output, state, room } = self.limits;
        self.remaining_cost = self.remaining_cost.saturating_sub(self.cost.spent);
        self.filter_cost = self.remaining_cost / 2;
        self.attempt += 1;
        let is_last = self.attempt >= LAST_ATTEMPT;
        let resources = [
            (&mut self.cost, self.remaining_cost / 2, ExceededLimit::Cost(cost)),
            (&mut self.output, output, ExceededLimit::Output(output)),
            (&mut self.state, room, ExceededLimit::State(state)),
        ];
        let mut excluded = Vec::new();
        for (resource, limit, excess) in resources {
            excluded.extend(resource.restart(limit, is_last).into_iter().map(|payer| (payer, excess)));
        }
        let new_group = |(payer, _): &(Payer, _)| match payer {
            Payer::QuietGroup(id) if !self.is_excluded(payer) => Some(*id),
            _ => None,
        };
        let groups: Vec<_> = excluded.iter().filter_map(new_group).collect();
        if groups.is_empty() {
            self.exclude(population, excluded);
        } else {
            self.dissolve(population, groups);
        }
        false
    }

    /// Starts again with the whole budget, so that no subscription is undecided because sharing was tried first. The
    /// second call dissolves all quiet groups, and so is the last.
    fn dissolve(&mut self, population: &Population, groups: Vec<QuietId>) {
        let dissolved = if self.dissolved.is_empty() { groups } else { population.quiet_groups.ids().collect() };
        let (full_cost, unsearched) = (self.full_cost, std::mem::take(&mut self.unsearched));
        *self = Budget { dissolved, unsearched, ..Budget::new(population, self.limits, Vec::new()) };
        self.raise_cost_limit(full_cost);
        self.exclude(population, Vec::new());
    }

    /// Sets the excluded payers, and adds the queries and subscriptions that depend on them.
    fn exclude(&mut self, population: &Population, payers: Vec<(Payer, ExceededLimit)>) {
        let cost_exceeded = ExceededLimit::Cost(self.limits.cost);
        let unsearched = self.unsearched.iter().map(|id| (Payer::PatternNode(*id), cost_exceeded));
        let dissolved = self.dissolved.iter().map(|id| (Payer::QuietGroup(*id), cost_exceeded));
        self.excluded = unsearched.chain(dissolved).chain(payers).collect();
        exclude_dependent_queries(population, &mut self.excluded);
        exclude_dependent_subscriptions(population, &mut self.excluded);
        exclude_shared_quiet_work(population, &mut self.excluded);
        let query = |payer: &Payer| if let Payer::Query(id) = payer { Some(*id) } else { None };
        self.excluded_queries = self.excluded.keys().filter_map(query).collect();
        self.excluded_queries.sort_unstable();
        let variants = self.excluded_pattern_nodes().filter(|id| population.parts().variants.get(*id).is_some());
        self.excluded_variants = Some(BTreeSet::from_iter(variants)).filter(|ids| !ids.is_empty()).map(Arc::new);
        for resource in [&mut self.cost, &mut self.output, &mut self.state] {
            for (payer, account) in &mut resource.accounts {
                if self.excluded.contains_key(payer) {
                    account.allowance = 0;
                }
            }
        }
    }

    pub(crate) fn has_exclusions(&self) -> bool {
        !self.excluded.is_empty()
    }

    pub(crate) fn is_excluded(&self, payer: &Payer) -> bool {
        !self.excluded.is_empty() && self.excluded.contains_key(payer)
    }

    pub(crate) fn excluded_pattern_nodes(&self) -> impl Iterator<Item = PatternNodeId> {
        self.excluded.keys().filter_map(|payer| if let Payer::PatternNode(id) = payer { Some(*id) } else { None })
    }

    /// Sorted by id.
    pub(crate) fn excluded_queries(&self) -> &[QueryId] {
        &self.excluded_queries
    }

    /// Returns the ids of the excluded subscriptions in order, each with the limit that excluded it.
    pub(crate) fn undecided(&self, population: &Population) -> Vec<(Arc<str>, ExceededLimit)> {
        let id = |(payer, excess): (&Payer, &ExceededLimit)| match payer {
            Payer::Subscription(number) => Some((population.subscriptions()[*number].id.clone(), *excess)),
            _ => None,
        };
        let mut undecided: Vec<(Arc<str>, ExceededLimit)> = self.excluded.iter().filter_map(id).collect();
        undecided.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        undecided
    }
}

/// Excludes the quiet groups that have an excluded member, and the classes that have an excluded group.
fn exclude_shared_quiet_work(population: &Population, excluded: &mut HashMap<Payer, ExceededLimit, FixedState>) {
    let shared = excluded.iter().filter_map(|(payer, excess)| {
        let id = match payer {
            Payer::Subscription(number) => population.subscriptions()[*number].quiet_group?,
            Payer::QuietGroup(id) => *id,
            _ => return None,
        };
        Some([id, population.quiet_groups.get(id)?.class()].map(|id| (Payer::QuietGroup(id), *excess)))
    });
    let shared: Vec<_> = shared.flatten().collect();
    excluded.extend(shared);
}

fn exclude_dependent_queries(population: &Population, excluded: &mut HashMap<Payer, ExceededLimit, FixedState>) {
    let edges = |(payer, excess): (&Payer, &ExceededLimit)| match payer {
        Payer::Edges(edges) => Some((edges.clone(), *excess)),
        _ => None,
    };
    let edges: Vec<(Arc<[EdgeId]>, ExceededLimit)> = excluded.iter().filter_map(edges).collect();
    for (edges, excess) in edges {
        let queries = population.trie().subsets(&edges, &mut 0);
        excluded.extend(queries.into_iter().map(|query| (Payer::Query(query), excess)));
    }
    for (id, query) in population.queries().iter() {
        if let Some(excess) = excluded.get(&Payer::Totals(id)).copied() {
            excluded.extend(
                Groupings::queries_sharing_series(population, id).iter().map(|total| (Payer::Query(*total), excess)),
            );
        }
        let nodes = query.left.nodes.iter().chain(&query.right.nodes).chain(&query.references.variants);
        let nodes = nodes.copied().map(Payer::PatternNode);
        let forms = query.form.into_iter().chain(query.key.condition.iter().flat_map(Condition::variants));
        let mut needed = nodes.chain(query.key.left.map(Payer::Chain)).chain(forms.map(Payer::Condition));
        if let Some(excess) = needed.find_map(|payer| excluded.get(&payer).copied()) {
            excluded.entry(Payer::Query(id)).or_insert(excess);
        }
    }
}

/// Excludes the subscriptions with an excluded step and, transitively, the readers of the streams that they publish.
fn exclude_dependent_subscriptions(population: &Population, excluded: &mut HashMap<Payer, ExceededLimit, FixedState>) {
    // The derived streams that will lack documents.
    let mut streams: HashMap<&str, ExceededLimit, FixedState> = HashMap::default();
    loop {
        let before = streams.len();
        for (number, subscription) in population.subscriptions().iter() {
            let subscription_payer = Payer::Subscription(number);
            let steps = subscription.steps.iter().map(|step| Payer::Query(*step));
            let mut parts = steps.chain([subscription_payer.clone()]);
            let step = parts.find_map(|payer| excluded.get(&payer).copied());
            let read = || subscription.reads.iter().find_map(|stream| streams.get(&**stream).copied());
            if let Some(excess) = step.or_else(read) {
                excluded.insert(subscription_payer, excess);
                streams.extend(subscription.publish.as_deref().map(|stream| (stream, excess)));
            }
        }
        if streams.len() == before {
            return;
        }
    }
}
