//! A segment of a population of transformations: who asked for what, each different plan once.

use super::candidates::{Candidates, CandidatesBuilder};
use super::forms::Form;
use super::necessary::{NecessaryFilter, Reader, necessary_filters};
use super::plan::{
    Compiled, ConditionId, ConditionKind, Constant, Operators, Piece, Rest, StreamId, compile, is_plain, listed,
};
use super::program::Program;
use super::results::Pool;
use super::walk::PathAutomaton;
use foldhash::fast::FixedState;
use hashbrown::hash_table::Entry;
use hashbrown::{HashMap, HashTable};
use sardonyx_document::Document;
use sardonyx_index::RARE_FORMS;
use sardonyx_index::population::{self, CapacityError, Member, SnapshotSegment, UnselectiveGroups};
use sardonyx_index::schema::Schema;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::lint::Linter;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xquery::ast::{CompareOp, Module};
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use sardonyx_query::syntax::xquery::patterns::UNCHECKED_PATTERN;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// Number of a plan.
pub type PlanId = u32;
/// Prefixes and URIs given with a query.
pub type Namespaces = Arc<[(String, String)]>;
/// Number of a subscription.
pub type SubscriberId = u32;

/// What plans share (VLDB 2003 §4, §5): each strategy everything that those before it share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Strategy {
    /// Nothing: every query as it is, by the exact evaluator. The oracle of the others.
    Naive,
    /// The paths of `for` clauses.
    For,
    /// And those of `where` clauses.
    ForWhere,
    /// And those of `return` clauses.
    ForWhereReturn,
    /// And joins, selections, groups, and whole plans.
    #[default]
    Shared,
}

impl Strategy {
    /// All of them.
    pub const ALL: [Strategy; 5] =
        [Strategy::Naive, Strategy::For, Strategy::ForWhere, Strategy::ForWhereReturn, Strategy::Shared];

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Strategy::Naive => "naive",
            Strategy::For => "F",
            Strategy::ForWhere => "FW",
            Strategy::ForWhereReturn => "FWR",
            Strategy::Shared => "shared",
        }
    }
}

/// A plan, and for whom it is.
#[derive(Debug)]
pub struct Plan {
    /// The template.
    pub piece: Piece,
    /// Whether it has a result only where something that it asks for gives something.
    pub is_selecting: bool,
    /// Whether the template can be written at once.
    pub is_plain: bool,
    /// Streams whose nodes its groups list.
    pub lists: Box<[StreamId]>,
    /// The query, where the strategy evaluates it as it is.
    pub program: Option<Box<Program>>,
    /// The subscriptions.
    pub subscribers: SmallVec<[SubscriberId; 4]>,
    /// How many of them are told of empty results.
    told_empty: u32,
    form: Form,
}

impl Plan {
    /// Whether any subscription is told of empty results.
    pub fn tells_empty(&self) -> bool {
        self.told_empty > 0
    }
}

/// A subscription.
#[derive(Clone, Debug)]
pub struct Subscriber {
    /// Its id.
    pub id: Arc<str>,
    /// The query as given.
    pub query: Arc<str>,
    /// The namespaces given with it.
    pub namespaces: Namespaces,
    /// The stream it reads; none: all.
    pub stream: Option<Arc<str>>,
    /// Whether it is told of empty results.
    pub notify_empty: bool,
    plan: PlanId,
}

impl Subscriber {
    /// Its plan.
    pub fn plan(&self) -> PlanId {
        self.plan
    }

    /// Whether it reads documents of a stream.
    pub fn reads(&self, stream: Option<&str>) -> bool {
        self.stream.as_deref().is_none_or(|own| Some(own) == stream)
    }

    /// Its query, parsed once more.
    pub(super) fn module(&self) -> Module {
        let namespaces: Vec<(&str, &str)> = self.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let limits = QueryLimits::STORED;
        parse(&self.query, &StaticContext { namespaces: &namespaces, limits }).expect("a query that was parsed before")
    }

    /// What it was registered by.
    fn registration(&self) -> Registration {
        Registration {
            id: self.id.clone(),
            query: self.query.clone(),
            namespaces: self.namespaces.clone(),
            stream: self.stream.clone(),
            notify_empty: self.notify_empty,
            module: self.module(),
        }
    }
}

/// What is given to register a transformation.
#[derive(Clone, Debug)]
pub struct Registration {
    /// Its id; one that is known already is replaced.
    pub id: Arc<str>,
    /// The query as given.
    pub query: Arc<str>,
    /// The namespaces given with it.
    pub namespaces: Namespaces,
    /// The stream it reads; none: all.
    pub stream: Option<Arc<str>>,
    /// Whether it is told of empty results.
    pub notify_empty: bool,
    /// The query, parsed.
    pub module: Module,
}

/// The constants that a stream's nodes are compared with for equality.
#[derive(Debug, Default)]
pub struct Selection {
    /// By the number of the text.
    pub texts: HashMap<u32, ConditionId, FixedState>,
    /// By the bits of the number.
    pub numbers: HashMap<u64, ConditionId, FixedState>,
}

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// How transformations are compiled.
#[derive(Clone, Debug, Default)]
pub struct Compiling {
    /// What plans share.
    pub strategy: Strategy,
    /// What the DTD says that documents are thought to follow; those that do not are transformed as well.
    pub schema: Option<Arc<Schema>>,
    /// Bounds of queries.
    pub limits: QueryLimits,
}

/// The filters of a query: a document on which it gives something, or fails, satisfies one of them. `None` if that may be
/// any document.
pub fn filters_of(module: &Module, symbols: &mut Symbols) -> Option<Vec<NecessaryFilter>> {
    let compiled = compile(module, &mut Operators::new(None));
    (compiled.rest == Rest::Safe).then(|| necessary_filters(module, Reader::Remote, symbols)).flatten()
}

/// Some transformations, compiled together: their subscribers, their distinct plans, and the operators that these share.
///
/// It is changed only while it is made. [`Transformations`](crate::Transformations) consist of a few segments.
#[derive(Debug)]
pub struct Segment {
    number: u64,
    compiling: Compiling,
    operators: Operators,
    /// Caches of threads that are not at work with it.
    pool: Pool,
    plans: Vec<Plan>,
    /// By template.
    plan_numbers: HashTable<PlanId>,
    subscribers: Vec<Subscriber>,
    by_id: HashTable<SubscriberId>,
    /// Of the few subscriptions that have one.
    warnings: HashMap<SubscriberId, Box<str>, FixedState>,
    hasher: FixedState,
    /// Namespaces and stream of the last registration.
    last: (Namespaces, Option<Arc<str>>),
    /// Filters of the plans, until all are known.
    new_filters: CandidatesBuilder,
    filters: Candidates,
    /// The forms of the filters that are evaluated row by row, with their plans; sorted.
    row_wise: Vec<(PlanId, Form)>,
    /// Plans that are tried on every document; ascending once all are known.
    always: Vec<PlanId>,
    /// By stream.
    selections: Vec<Option<Box<Selection>>>,
    /// Conditions on the whole document that ask whether an expression fails, and the plans that fail then.
    pub(super) failures: BTreeMap<ConditionId, Vec<PlanId>>,
    constants: HashMap<Box<str>, u32, FixedState>,
    automaton: PathAutomaton,
    /// The same for documents that do not agree with the DTD.
    for_others: OnceLock<Arc<Segment>>,
    groups: OnceLock<UnselectiveGroups>,
}

impl Segment {
    /// A segment of these transformations; a later one of the same id replaces an earlier one.
    pub fn new(compiling: Compiling, registrations: impl IntoIterator<Item = Registration>) -> Segment {
        let mut linter = Linter::default();
        let linted = registrations.into_iter().map(|given| {
            let warning = linter.transformation(&given.module, &given.query, &given.namespaces);
            (given, warning.map(Box::from))
        });
        Segment::with_warnings(compiling, linted)
    }

    /// The same for transformations that were registered before, and whose authors have had their warnings.
    /// Only the warning that costs nothing is kept.
    pub fn restored(compiling: Compiling, registrations: impl IntoIterator<Item = Registration>) -> Segment {
        let warned = registrations.into_iter().map(|given| {
            let warning = given.module.has_unchecked_pattern.then(|| UNCHECKED_PATTERN.into());
            (given, warning)
        });
        Segment::with_warnings(compiling, warned)
    }

    fn with_warnings(
        compiling: Compiling,
        registrations: impl Iterator<Item = (Registration, Option<Box<str>>)>,
    ) -> Segment {
        let mut made = Segment {
            number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
            // Queries that are evaluated as they are have nothing from it.
            operators: Operators::new(compiling.schema.clone().filter(|_| compiling.strategy != Strategy::Naive)),
            compiling,
            pool: Pool::default(),
            plans: Vec::new(),
            plan_numbers: HashTable::new(),
            subscribers: Vec::new(),
            by_id: HashTable::new(),
            warnings: HashMap::default(),
            hasher: FixedState::default(),
            last: Default::default(),
            new_filters: CandidatesBuilder::default(),
            filters: Candidates::default(),
            row_wise: Vec::new(),
            always: Vec::new(),
            selections: Vec::new(),
            failures: BTreeMap::new(),
            constants: HashMap::default(),
            automaton: PathAutomaton::default(),
            for_others: OnceLock::new(),
            groups: OnceLock::new(),
        };
        registrations.for_each(|(registration, warning)| made.add(registration, warning));
        made.finish();
        made
    }

    /// What it shares.
    pub fn strategy(&self) -> Strategy {
        self.compiling.strategy
    }

    /// Its operators.
    pub fn operators(&self) -> &Operators {
        &self.operators
    }

    /// The same subscriptions under the same numbers, with plans for documents that do not agree with the DTD. They are
    /// made when the first such document comes.
    pub(super) fn for_others(&self) -> &Arc<Segment> {
        self.for_others.get_or_init(|| {
            let compiling = Compiling { schema: None, ..self.compiling.clone() };
            Arc::new(Segment::restored(compiling, self.subscribers.iter().map(Subscriber::registration)))
        })
    }

    /// Caches of threads that are not at work with it.
    pub(super) fn pool(&self) -> &Pool {
        &self.pool
    }

    /// Number of plans.
    pub fn plan_count(&self) -> usize {
        self.plans.len()
    }

    /// A plan.
    pub fn plan(&self, id: PlanId) -> &Plan {
        &self.plans[id as usize]
    }

    /// A subscription by its number.
    pub fn subscriber(&self, id: SubscriberId) -> &Subscriber {
        &self.subscribers[id as usize]
    }

    /// The [warning](Linter::transformation) about a subscription's query.
    pub fn warning_of(&self, id: SubscriberId) -> Option<&str> {
        self.warnings.get(&id).map(|warning| &**warning)
    }

    /// The unselective groups of a subscription, each with its variant: that of its plan's form, those of its filters,
    /// and that of all plans that are tried on every document. None if it notifies of every document anyway.
    pub fn unselective_groups_of(&self, id: SubscriberId) -> impl Iterator<Item = (u64, u64)> {
        let subscriber = self.subscriber(id);
        let (plan, form) = (subscriber.plan, self.plan(subscriber.plan).form);
        let later = &self.row_wise[self.row_wise.partition_point(|(other, _)| *other < plan)..];
        let of_filters = later.iter().take_while(move |(other, _)| *other == plan).map(|(_, form)| *form);
        let always = self.always.binary_search(&plan).is_ok().then_some(Form { shared: RARE_FORMS, ..form });
        let forms = [form].into_iter().chain(of_filters).chain(always);
        forms.filter(move |_| !subscriber.notify_empty).map(|form| (form.shared, form.own))
    }

    /// Its unselective groups. They are found when first needed, and kept.
    pub fn unselective_groups(&self) -> &UnselectiveGroups {
        let members = |subscription| {
            self.unselective_groups_of(subscription).map(move |(group, variant)| Member {
                group,
                variant,
                subscription,
            })
        };
        self.groups.get_or_init(|| (0..self.subscribers.len() as SubscriberId).flat_map(members).collect())
    }

    /// The path automaton.
    pub fn automaton(&self) -> &PathAutomaton {
        &self.automaton
    }

    /// The plans that a document may have something for, each once, in the order of their numbers; but for those that fail
    /// without asking for anything.
    pub(super) fn candidates(&self, document: &Document) -> Vec<PlanId> {
        if self.strategy() == Strategy::Naive {
            return (0..self.plans.len() as PlanId).collect();
        }
        let mut candidates = self.always.clone();
        self.filters.find(document, &mut candidates);
        candidates.sort_unstable();
        candidates.dedup();
        candidates
    }

    /// How many plans are tried on every document.
    pub fn always_count(&self) -> usize {
        self.always.len()
    }

    /// The filters of a plan, one of which a document satisfies if it has something for it; none if every document is
    /// tried.
    pub fn filters_of(&self, plan: PlanId) -> Option<Vec<String>> {
        let is_tried = self.strategy() == Strategy::Naive || self.always.contains(&plan);
        (!is_tried).then(|| self.filters.texts(plan))
    }

    /// The constants that a stream's nodes are compared with for equality.
    #[inline]
    pub(super) fn selection(&self, stream: StreamId) -> Option<&Selection> {
        self.selections.get(stream as usize).and_then(Option::as_deref)
    }

    /// How many constants a stream's nodes are compared with for equality.
    pub(super) fn constants_of(&self, stream: StreamId) -> usize {
        self.selection(stream).map_or(0, |selection| selection.texts.len() + selection.numbers.len())
    }

    /// The number of a text among the constants.
    pub(super) fn constant(&self, text: &str) -> Option<u32> {
        self.constants.get(text).copied()
    }

    fn add(&mut self, registration: Registration, warning: Option<Box<str>>) {
        let Registration { id, query, namespaces, stream, notify_empty, module } = registration;
        let (namespaces, stream) = self.shared(namespaces, stream);
        let compiled = compile(&module, &mut self.operators);
        let plan = self.plan_of(compiled, &module);
        let subscriber = Subscriber { id, query, namespaces, stream, notify_empty, plan };
        let number = self.place(subscriber);
        match warning {
            Some(warning) => self.warnings.insert(number, warning),
            None => self.warnings.remove(&number),
        };
        let plan_entry = &mut self.plans[plan as usize];
        plan_entry.subscribers.push(number);
        if notify_empty {
            plan_entry.told_empty += 1;
            if plan_entry.told_empty == 1 {
                self.always.push(plan);
            }
        }
    }

    /// Puts a subscription where the former one of its id was, or at the end.
    fn place(&mut self, subscriber: Subscriber) -> SubscriberId {
        let (subscribers, hasher) = (&self.subscribers, &self.hasher);
        let is_same = |number: &SubscriberId| subscribers[*number as usize].id == subscriber.id;
        let hash = hasher.hash_one(&*subscriber.id);
        let rehash = |number: &SubscriberId| hasher.hash_one(&*subscribers[*number as usize].id);
        match self.by_id.entry(hash, is_same, rehash) {
            Entry::Occupied(known) => {
                let number = *known.get();
                let former = std::mem::replace(&mut self.subscribers[number as usize], subscriber);
                let plan = &mut self.plans[former.plan as usize];
                plan.subscribers.retain(|other| *other != number);
                plan.told_empty -= u32::from(former.notify_empty);
                number
            }
            Entry::Vacant(vacant) => {
                let number = self.subscribers.len() as SubscriberId;
                vacant.insert(number);
                grow(&mut self.subscribers);
                self.subscribers.push(subscriber);
                number
            }
        }
    }

    /// What most subscriptions that come after each other have in common, once.
    fn shared(&mut self, namespaces: Namespaces, stream: Option<Arc<str>>) -> (Namespaces, Option<Arc<str>>) {
        if self.last.0 != namespaces {
            self.last.0 = namespaces;
        }
        if self.last.1 != stream {
            self.last.1 = stream;
        }
        self.last.clone()
    }

    /// The plan of a compiled query, known or new.
    fn plan_of(&mut self, compiled: Compiled, module: &Module) -> PlanId {
        let Compiled { piece, is_selecting, rest } = compiled;
        let hash = self.hasher.hash_one(&piece);
        if let Some(plan) = self.plan_numbers.find(hash, |plan| self.plans[*plan as usize].piece == piece) {
            return *plan;
        }
        let id = self.plans.len() as PlanId;
        let lists = listed(&piece);
        let symbols = self.new_filters.symbols();
        let filters = (rest != Rest::Unknown).then(|| necessary_filters(module, Reader::Index, symbols)).flatten();
        let form = match &filters {
            Some(filters) => Form::filtered(&module.body, filters, symbols),
            None => Form::always(&module.body),
        };
        if !filters.is_some_and(|filters| self.new_filters.add(id, &filters)) {
            self.always.push(id);
        } else if let Rest::Fails(condition) = rest {
            self.failures.entry(condition).or_default().push(id);
        }
        let as_it_is = self.compiling.strategy == Strategy::Naive;
        grow(&mut self.plans);
        self.plans.push(Plan {
            lists: lists.into(),
            is_plain: is_plain(&piece, &self.operators),
            piece,
            is_selecting,
            program: as_it_is.then(|| Box::new(Program::new(&module.body, module.slots, &mut self.operators.symbols))),
            subscribers: SmallVec::new(),
            told_empty: 0,
            form,
        });
        let (plans, hasher) = (&self.plans, &self.hasher);
        self.plan_numbers.insert_unique(hash, id, |plan| hasher.hash_one(&plans[*plan as usize].piece));
        id
    }

    /// Makes the selections, the path automaton and the filters, once all plans are known.
    fn finish(&mut self) {
        for id in 0..self.operators.conditions().len() {
            let (stream, constant) = match &self.operators.condition(id as u32).kind {
                ConditionKind::Compare(stream, CompareOp::Equal, constant) => (stream, constant),
                _ => continue,
            };
            let at = *stream as usize;
            if self.selections.len() <= at {
                self.selections.resize_with(at + 1, || None);
            }
            let selection = self.selections[at].get_or_insert_with(Box::default);
            // Equal conditions are one: there is one for each constant, whatever queries it comes from.
            let known = match constant {
                Constant::String(text) => {
                    let next = self.constants.len() as u32;
                    let text = *self.constants.entry(text.clone()).or_insert(next);
                    selection.texts.insert(text, id as ConditionId)
                }
                Constant::Number(number) => selection.numbers.insert(number.0.to_bits(), id as ConditionId),
            };
            debug_assert_eq!(known, None, "a constant leads to one condition");
        }
        self.always.sort_unstable();
        self.automaton = PathAutomaton::new(&self.operators);
        self.filters = std::mem::take(&mut self.new_filters).finish();
        self.row_wise = self.filters.row_wise();
    }
}

impl population::PopulationSegment for Segment {
    const MERGED_IN_A_MILLISECOND: usize = 1 << 6;

    fn number(&self) -> u64 {
        self.number
    }

    fn subscription_count(&self) -> u32 {
        self.subscribers.len() as u32
    }

    fn id(&self, subscription: u32) -> &str {
        &self.subscribers[subscription as usize].id
    }

    fn find(&self, id: &str) -> Option<u32> {
        let is_same = |number: &SubscriberId| *self.subscribers[*number as usize].id == *id;
        self.by_id.find(self.hasher.hash_one(id), is_same).copied()
    }

    /// Compiles the queries again: what plans are made of takes less memory than parsed queries would.
    fn merge(parts: &[SnapshotSegment<Segment>]) -> Result<Segment, CapacityError> {
        let compiling = parts.first().map_or_else(Compiling::default, |part| part.segment.compiling.clone());
        let live = parts.iter().flat_map(|part| part.live().map(move |number| (&part.segment, number)));
        let registrations = live.map(|(segment, number)| {
            (segment.subscriber(number).registration(), segment.warnings.get(&number).cloned())
        });
        let merged = Segment::with_warnings(compiling, registrations);
        // Where such documents came before, others will, and nobody waits for a merge.
        if merged.operators.relied_on().is_some() && parts.iter().any(|part| part.segment.for_others.get().is_some()) {
            merged.for_others();
        }
        Ok(merged)
    }
}

/// Makes room for one more, and a quarter more of what is long: doubling would leave much of it empty.
fn grow<T>(list: &mut Vec<T>) {
    if list.len() == list.capacity() {
        list.reserve_exact((list.len() / 4).max(16));
    }
}
