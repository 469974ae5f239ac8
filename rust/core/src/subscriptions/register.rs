//! Registering subscriptions of all languages at once.

use super::Subscriptions;
use super::refusals::misleading_filters;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_index::build::bulk;
use sardonyx_index::population::{self, CapacityError, Merging};
use sardonyx_index::{Compiled, Compiler, Dialect, Segment, SegmentBuilder};
use sardonyx_query::ir::alternatives::IGNORING;
use sardonyx_query::ir::cells::Query;
use sardonyx_query::ir::symbols::SymbolTable;
use sardonyx_query::lint::{Lint, Linter, Severity};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{QueryLimits, StaticContext};
use sardonyx_query::syntax::xquery;
use sardonyx_query::syntax::xquery::error::XQueryError;
use sardonyx_transform::segment::Segment as Plans;
use sardonyx_transform::segment::parsing::{UnparsedRegistration, parse_all};
use std::borrow::Cow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

/// Languages of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Language {
    /// Filters.
    XPath,
    /// Filters in XPath 3.1.
    XPath3,
    /// Transformations.
    XQuery,
    /// Joins.
    Xscl,
}

impl Language {
    /// The language of a filter; none for transformations and joins.
    pub fn dialect(self) -> Option<Dialect> {
        match self {
            Language::XPath => Some(Dialect::XPath),
            Language::XPath3 => Some(Dialect::XPath3),
            Language::XQuery | Language::Xscl => None,
        }
    }

    /// The language that a filter is written in.
    pub(super) fn of_filter(source: Query<'_>) -> Language {
        if source.is_xpath3() { Language::XPath3 } else { Language::XPath }
    }

    /// The language that stands for all whose subscriptions are in one population.
    fn population(self) -> Language {
        if self == Language::XPath3 { Language::XPath } else { self }
    }

    /// Its name in registrations.
    pub fn name(self) -> &'static str {
        match self {
            Language::XPath => "xpath",
            Language::XPath3 => "xpath3",
            Language::XQuery => "xquery",
            Language::Xscl => "xscl",
        }
    }
}

/// A subscription as a caller submits it, before it is parsed.
#[derive(Clone, Copy, Debug)]
pub struct SubscriptionSpec<'a> {
    /// Its number in the batch; they ascend.
    pub row: u64,
    /// Its id; the former subscription of this id is replaced.
    pub id: &'a str,
    /// Its language.
    pub language: Language,
    /// The query.
    pub query: &'a str,
    /// Prefixes and URIs.
    pub namespaces: &'a [(&'a str, &'a str)],
    /// Whether its name tests compare local parts of names only.
    pub ignore_namespaces: bool,
    /// The stream it reads; none: all.
    pub stream: Option<&'a str>,
    /// Whether a transformation is told of empty results.
    pub notify_empty: bool,
}

impl<'a> SubscriptionSpec<'a> {
    /// The bindings with which it is parsed and stored as a transformation or join.
    pub(super) fn bindings(&self) -> Cow<'a, [(&'a str, &'a str)]> {
        if self.ignore_namespaces { [&[IGNORING], self.namespaces].concat().into() } else { self.namespaces.into() }
    }

    /// Compiles it as a filter.
    pub(super) fn compile<'c>(
        &self,
        compiler: &'c mut Compiler,
        limits: QueryLimits,
        symbols: &mut dyn SymbolTable,
    ) -> Result<Compiled<'c>, XPathError> {
        let context = StaticContext { namespaces: self.namespaces, ignore_namespaces: self.ignore_namespaces, limits };
        compiler.compile(self.query, self.language.dialect().unwrap_or_default(), &context, symbols)
    }
}

/// Which valid queries a registration accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// All, and they may be [stored ones](QueryLimits::is_stored).
    Stored,
    /// All.
    Valid,
    /// Those that have no lint, or one of less than this severity.
    Below(Severity),
}

impl Admission {
    /// The warning about a query that it accepts with this lint.
    fn warning(self, lint: Option<Lint>) -> Result<Option<String>, Refusal> {
        match (self, lint) {
            (Admission::Below(bound), Some(lint)) if lint.severity >= bound => Err(Refusal::Misleading(lint.message)),
            (_, lint) => Ok(lint.map(|lint| lint.message)),
        }
    }
}

/// Why a subscription is refused.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    /// It is no filter.
    #[error(transparent)]
    XPath(#[from] XPathError),
    /// It is no transformation or join.
    #[error(transparent)]
    XQuery(#[from] XQueryError),
    /// It is a join that can not be registered.
    #[error(transparent)]
    Join(#[from] sardonyx_join::RegisterError),
    /// It is valid, but cannot mean what it says.
    #[error("{0}")]
    Misleading(String),
    /// The core panicked at it.
    #[error("internal error of the core, please report it: {0}")]
    Internal(String),
}

/// Subscriptions that were refused, by their numbers in the batch.
pub type Refused = Vec<(u64, Refusal)>;

type Rows<'g, 'a> = Vec<&'g SubscriptionSpec<'a>>;

impl Subscriptions {
    /// Registers subscriptions as one change; of several with one id the last that is accepted wins. Gives those that
    /// were refused.
    ///
    /// # Errors
    /// If a population outgrew what one segment can number; nothing is changed then.
    pub fn register(&self, given: &[SubscriptionSpec<'_>]) -> Result<Refused, CapacityError> {
        self.register_with(given, Admission::Valid, false, Merging::AsDue)
    }

    /// As [`Self::register`], with a choice of what is accepted.
    /// With `keep_state`, a join that means the same as the join that it replaces keeps that state. After
    /// registrations with [`Merging::Postponed`], call [`Self::end_postponing`].
    ///
    /// # Errors
    /// As [`Self::register`].
    pub fn register_with(
        &self,
        given: &[SubscriptionSpec<'_>],
        admission: Admission,
        keep_state: bool,
        merging: Merging,
    ) -> Result<Refused, CapacityError> {
        let limits = QueryLimits { is_stored: admission == Admission::Stored, ..self.compiling.limits };
        let began = Instant::now();
        let of =
            |language| -> Rows<'_, '_> { given.iter().filter(|row| row.language.population() == language).collect() };
        let mut refused: Refused = Vec::new();
        let filters =
            unless_it_panics(of(Language::XPath), &mut refused, |rows| admitted_filters(rows, limits, admission))?;
        let plans =
            unless_it_panics(of(Language::XQuery), &mut refused, |rows| Ok(self.plans_of(rows, limits, admission)))?;
        // Joins first, which take long to add; then always in this order, so that nobody waits for each other.
        let mut joins = self.joins().change();
        let own = of(Language::Xscl);
        if !own.is_empty() {
            let current = joins.next().clone();
            let next = unless_it_panics(own, &mut refused, |rows| {
                let mut next = current.clone();
                let refused = self.add_joins(&mut next, rows, limits, admission, keep_state);
                Ok((next, refused))
            })?;
            joins.replace(next);
        }
        let mut kept_filters = added(&self.filters, filters, merging, began)?;
        let mut kept_plans = added(&self.transformations, plans, merging, began)?;
        // Each id leaves the languages that it had before.
        if !kept_filters.next().is_empty() {
            kept_filters.remove(elsewhere(Language::XPath, given, &refused));
        }
        if !kept_plans.next().is_empty() {
            kept_plans.remove(elsewhere(Language::XQuery, given, &refused));
        }
        if !joins.next().is_empty() {
            joins.remove(elsewhere(Language::Xscl, given, &refused));
        }
        joins.finish_edits();
        self.show(&mut kept_filters, &mut kept_plans, &mut joins);
        kept_filters.commit();
        kept_plans.commit();
        refused.sort_by_key(|(row, _)| *row);
        Ok(refused)
    }

    /// Merges the segments that registrations have left unmerged: in this thread if `waits` and no other merge is
    /// running, and otherwise in the background.
    ///
    /// # Errors
    /// If the result would outgrow what one segment can number; nothing is changed then.
    pub fn end_postponing(&self, waits: bool) -> Result<(), CapacityError> {
        self.filters.merge_postponed(waits)?;
        self.transformations.merge_postponed(waits)
    }

    fn plans_of(&self, rows: &[&SubscriptionSpec<'_>], limits: QueryLimits, admission: Admission) -> (Plans, Refused) {
        let bindings: Vec<_> = rows.iter().map(|row| row.bindings()).collect();
        let unparsed: Vec<UnparsedRegistration<'_>> = rows
            .iter()
            .zip(&bindings)
            .map(|(row, namespaces)| UnparsedRegistration {
                row: row.row,
                id: row.id,
                query: row.query,
                namespaces,
                stream: row.stream,
                notify_empty: row.notify_empty,
            })
            .collect();
        let (mut refused, mut linter) = (Vec::new(), Linter::default());
        // What was parsed takes more memory than what is kept of it, so it is never all there.
        let plans = parse_all(&unparsed, limits, |parsed| {
            let accepted = parsed.zip(rows).filter_map(|(parsed, row)| {
                let linted = parsed.map_err(|(.., error)| Refusal::from(error)).and_then(|own| {
                    let warning = admission.warning(linter.transformation(&own.module, &own.query, &own.namespaces))?;
                    Ok((own, warning.map(Box::from)))
                });
                linted.map_err(|refusal| refused.push((row.row, refusal))).ok()
            });
            Plans::with_warnings(self.compiling.clone(), accepted)
        });
        (plans, refused)
    }

    fn add_joins(
        &self,
        next: &mut sardonyx_join::Population,
        rows: &[&SubscriptionSpec<'_>],
        limits: QueryLimits,
        admission: Admission,
        keep_state: bool,
    ) -> Refused {
        let (mut refused, mut linter): (Refused, _) = (Vec::new(), Linter::default());
        for row in rows {
            let bindings = row.bindings();
            let context = xquery::parser::StaticContext { namespaces: &bindings, limits };
            let outcome = linter.parse_join(row.query, &context).map_err(Refusal::from).and_then(|(parsed, lint)| {
                let warning = admission.warning(lint)?;
                let namespaces = bindings.iter().map(|(prefix, uri)| ((*prefix).to_owned(), (*uri).to_owned()));
                let join = sardonyx_join::Registration {
                    id: Arc::from(row.id),
                    query: Arc::from(row.query),
                    namespaces: namespaces.collect(),
                    stream: row.stream.map(Arc::from),
                    parsed,
                };
                if keep_state { next.add_or_reword(join) } else { next.add(join) }?;
                let warning = next.empty_window_warning(row.id).or(warning).or_else(|| next.hot_key_warning(row.id));
                if keep_state || warning.is_some() {
                    next.set_warning(row.id, warning.map(Arc::from));
                }
                Ok(())
            });
            if let Err(refusal) = outcome {
                refused.push((row.row, refusal));
            }
        }
        refused
    }
}

/// The segment of the filters that are accepted. Lints read a segment, so it is built again if they refuse any.
fn admitted_filters(
    rows: &[&SubscriptionSpec<'_>],
    limits: QueryLimits,
    admission: Admission,
) -> Result<(Segment, Refused), CapacityError> {
    let (segment, invalid) = filters_of(rows, limits)?;
    let Admission::Below(bound) = admission else { return Ok((segment, invalid)) };
    let misleading = misleading_filters(&segment, rows, limits, bound);
    if misleading.is_empty() {
        return Ok((segment, invalid));
    }
    drop(segment);
    let is_left = |row: &&SubscriptionSpec<'_>| misleading.binary_search_by_key(&row.row, |(row, _)| *row).is_err();
    let (segment, mut refused) = filters_of(&rows.iter().copied().filter(is_left).collect::<Vec<_>>(), limits)?;
    refused.extend(misleading);
    Ok((segment, refused))
}

fn filters_of(rows: &[&SubscriptionSpec<'_>], limits: QueryLimits) -> Result<(Segment, Refused), CapacityError> {
    let registrations = rows.iter().map(|row| {
        let context = StaticContext { namespaces: row.namespaces, ignore_namespaces: row.ignore_namespaces, limits };
        let dialect = row.language.dialect().unwrap_or_default();
        bulk::Registration { row: row.row, id: row.id, stream: row.stream, query: row.query, dialect, context }
    });
    let (builder, errors): (SegmentBuilder, _) = bulk::build(registrations)?;
    Ok((builder.freeze(), errors.into_iter().map(|(row, error)| (row, error.into())).collect()))
}

/// Makes something of subscriptions. If that panics, those at fault are refused, and it is made of the others: no
/// subscription may take others with it.
fn unless_it_panics<'g, 'a, T, E>(
    rows: Rows<'g, 'a>,
    refused: &mut Refused,
    make: impl Fn(&[&'g SubscriptionSpec<'a>]) -> Result<(T, Refused), E>,
) -> Result<T, E> {
    let attempt = |rows: &[&'g SubscriptionSpec<'a>]| catch_unwind(AssertUnwindSafe(|| make(rows)));
    let (made, errors) = attempt(&rows).unwrap_or_else(|_| {
        let mut sound = Vec::with_capacity(rows.len());
        for row in rows {
            match attempt(&[row]) {
                Ok(_) => sound.push(row),
                Err(panic) => refused.push((row.row, Refusal::Internal(panic_message(&*panic)))),
            }
        }
        make(&sound)
    })?;
    refused.extend(errors);
    Ok(made)
}

/// The message of a panic.
pub fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let owned = panic.downcast_ref::<String>().cloned();
    owned.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
}

/// A change of a population by which a segment is added, if there is anything in it.
fn added<S: population::PopulationSegment>(
    population: &population::PopulationOf<S>,
    segment: S,
    merging: Merging,
    began: Instant,
) -> Result<population::Change<'_, S>, CapacityError> {
    if segment.subscription_count() == 0 {
        return Ok(population.change().with_merging(merging));
    }
    let mut change = population.growth(segment.subscription_count() as usize)?.with_merging(merging);
    change.add(segment, began)?;
    Ok(change)
}

/// The ids that were accepted last in another language.
fn elsewhere<'a>(language: Language, given: &[SubscriptionSpec<'a>], refused: &Refused) -> Vec<&'a str> {
    if given.iter().all(|row| row.language.population() == language) {
        return Vec::new();
    }
    let refused: HashSet<u64, FixedState> = refused.iter().map(|(row, _)| *row).collect();
    let accepted = given.iter().filter(|row| !refused.contains(&row.row));
    let last: HashMap<&str, Language, FixedState> = accepted.map(|row| (row.id, row.language.population())).collect();
    #[allow(clippy::iter_over_hash_type)] // what is removed together has no order
    last.into_iter().filter(|(_, own)| *own != language).map(|(id, _)| id).collect()
}
