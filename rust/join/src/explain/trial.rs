//! Gets the verdict of an explanation from the real engine, so that it cannot disagree with a real run.
//!
//! The documents are published to a fresh engine with unlimited lateness and memory. Only the limit on work applies.

use super::totals::crosses;
use super::{GivenDocument, extract_all, required_documents};
use crate::engine::Engine;
use crate::engine::firing::{FiringScope, TimerRun, fire_timers};
use crate::engine::outcome::Outcome;
use crate::engine::publish::{ExtractedDocument, OutputOptions, publish};
use crate::operators::totals::inspect::TotalChange;
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use crate::state::results::failure::Failure;
use crate::state::revisions::given_id;
use crate::state::settings::Settings;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Trial {
    /// Whether the first documents, one for each block, give a notification. For a total, whether it crosses at all.
    pub(super) is_joined: bool,
    /// The history of a total.
    pub(super) changes: Vec<TotalChange>,
    pub(super) failures: Vec<Failure>,
}

/// Publishes at least one document to `alone`, a population with only this subscription, and then fires all timers.
pub(super) fn run_trial(alone: &Population, subscription: &Subscription, documents: &[GivenDocument<'_>]) -> Trial {
    let mut engine = Engine::new(Settings {
        lateness_us: i64::MAX,
        hold_timeout_us: 0,
        grace_us: 0,
        ahead_us: 0,
        ahead_us_by_stream: BTreeMap::new(),
        zones_digest: 0,
        state_bytes: usize::MAX,
        cache_bytes: usize::MAX,
        results: false,
        cost_limit: alone.cost_limit(),
    });
    let extracted = extract_all(alone, documents);
    let batch = (0..).zip(documents).zip(extracted).map(|((number, given), witnesses)| ExtractedDocument {
        number,
        stream: given.stream,
        id: given.id,
        time: given.time,
        version: alone.version(),
        is_undated: false,
        arrival: i64::MAX,
        now: given.document.now(),
        digest: given.digest,
        place: 0,
        witnesses,
    });
    let output = OutputOptions { counts_only: false, output_bytes: u64::MAX };
    let mut outcome = Outcome::default();
    publish(alone, &mut engine, &mut batch.collect::<Vec<_>>(), output, &mut outcome);
    let last = &alone.queries()[subscription.last_step()].key;
    if last.total.is_some() {
        let changes = engine.total_operator().trace_changes(alone, subscription);
        return Trial { is_joined: changes.iter().any(crosses), changes, failures: outcome.failures };
    }
    let (scope, now) = (FiringScope::advance(i64::MAX), documents[0].document.now());
    outcome.add(fire_timers(alone, &mut engine, TimerRun { scope, number: 0, now, limit: usize::MAX, output }));
    let required = &documents[..required_documents(alone, subscription).blocks];
    // Documents may share an id, so the notification's time is compared too.
    let latest = required.iter().map(|document| document.time).max().unwrap_or_default();
    let time = if last.kind == OperatorKind::Absence { latest.saturating_add(last.window) } else { latest };
    let is_joined = outcome.notifications.iter().any(|(_, notification)| {
        let ids = required.iter().map(|document| document.id);
        notification.content.time == time && notification.content.documents.iter().map(|id| given_id(id)).eq(ids)
    });
    Trial { is_joined, changes: Vec::new(), failures: outcome.failures }
}
