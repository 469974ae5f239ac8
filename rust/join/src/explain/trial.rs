//! What a join answers when the given documents are published to it alone.

use super::totals::crosses;
use super::{GivenDocument, needed, taken_apart};
use crate::engine::Engine;
use crate::engine::outcome::Outcome;
use crate::engine::passing::{Passing, Reach, pass};
use crate::engine::publish::{Message, Wanted, publish};
use crate::operators::totals::Judgement;
use crate::plan::population::Population;
use crate::plan::query::Subscription;
use crate::state::Settings;
use crate::state::admission::UNKNOWN_CONTENT;
use crate::state::found::Failure;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeMap;

/// The answers to some documents.
#[derive(Default)]
pub(super) struct Trial {
    /// See [`explain`](super::explain).
    pub(super) is_joined: bool,
    /// The steps of a total.
    pub(super) judgements: Vec<Judgement>,
    /// The dead letters.
    pub(super) failures: Vec<Failure>,
}

/// Publishes at least one document to a population of one subscription, and lets all time pass.
pub(super) fn trial(alone: &Population, subscription: &Subscription, documents: &[GivenDocument<'_>]) -> Trial {
    let mut engine = Engine::new(Settings {
        lateness_us: i64::MAX,
        grace_us: 0,
        has_clock: false,
        ahead_us: 0,
        ahead_us_by_stream: BTreeMap::new(),
        state_bytes: usize::MAX,
        memory_bytes: usize::MAX,
        results: false,
        cost_limit: alone.cost_limit(),
    });
    let taken = taken_apart(alone, documents);
    let messages = (0..).zip(documents).zip(taken).map(|((number, candidate), witnesses)| Message {
        number,
        stream: candidate.stream,
        id: candidate.id,
        time: candidate.time,
        version: alone.version(),
        arrival: i64::MAX,
        now: candidate.document.now(),
        digest: UNKNOWN_CONTENT,
        witnesses,
    });
    let wanted = Wanted { counts_only: false, output_bytes: u64::MAX };
    let mut outcome = Outcome::default();
    publish(alone, &mut engine, &mut messages.collect::<Vec<_>>(), wanted, &mut outcome);
    let last = &alone.queries()[subscription.last_step()].key;
    if last.total.is_some() {
        let judgements = engine.counting().judgements(alone, subscription);
        return Trial { is_joined: judgements.iter().any(crosses), judgements, failures: outcome.failures };
    }
    let (reach, now) = (Reach::advance(i64::MAX), documents[0].document.now());
    outcome.add(pass(alone, &mut engine, Passing { reach, number: 0, now, limit: usize::MAX, wanted }));
    let own = &documents[..needed(alone, subscription).blocks];
    // Documents may share an id.
    let latest = own.iter().map(|document| document.time).max().unwrap_or_default();
    let time = if last.kind == OperatorKind::Absence { latest.saturating_add(last.window) } else { latest };
    let is_joined = outcome.notifications.iter().any(|(_, notification)| {
        let ids = own.iter().map(|document| document.id);
        notification.time == time && notification.documents.iter().map(|id| &**id).eq(ids)
    });
    Trial { is_joined, judgements: Vec::new(), failures: outcome.failures }
}
