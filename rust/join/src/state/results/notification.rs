//! Notifications, as the engine returns them to the runner. `engine/notify.rs` builds them from the results of queries,
//! and quiet periods may hold them in the state.

use super::query_result::{OutputNodes, QueryResult, Uncertainty};
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use crate::plan::subscription::Subscription;
use arrayvec::ArrayString;
use smallvec::SmallVec;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotificationKind {
    /// Documents that satisfy a query.
    Match,
    /// A partner that did not come in time.
    Absence,
    /// A total that has crossed a threshold.
    Total,
}

impl NotificationKind {
    pub(crate) fn of(result: &QueryResult) -> NotificationKind {
        match (&result.crossing, result.due) {
            (Some(_), _) => NotificationKind::Total,
            (None, Some(_)) => NotificationKind::Absence,
            (None, None) => NotificationKind::Match,
        }
    }

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            NotificationKind::Match => "match",
            NotificationKind::Absence => "absence",
            NotificationKind::Total => "total",
        }
    }
}

/// One result for one subscription.
#[derive(Clone, Debug)]
pub struct Notification {
    pub subscription_id: Arc<str>,
    pub notification_id: [u8; 16],
    pub uncertainty: Option<Uncertainty>,
    pub content: Arc<NotificationContent>,
}

/// The documents, time, key and XML of a notification. Recipients of a result share one content if all these are equal.
#[derive(Clone, Debug)]
pub struct NotificationContent {
    /// The ids of the documents: one for each matched block or, for a total, those that caused the crossing.
    pub documents: SmallVec<Arc<str>, 2>,
    /// The output nodes, by their numbers in their documents.
    pub nodes: OutputNodes,
    /// The XML, if results are enabled.
    pub result: Option<Arc<str>>,
    /// The latest timestamp of the documents, or the due time of an absence or a total.
    pub time: i64,
    pub kind: NotificationKind,
    /// For an absence the values of its equalities, for a total those of its keys, and for a match those of the keys of
    /// its quiet period, in the order of the query.
    pub key: Box<[Option<Arc<str>>]>,
}

impl NotificationContent {
    pub(crate) fn of(
        population: &Population,
        subscription: &Subscription,
        found: &QueryResult,
        result: Option<Arc<str>>,
    ) -> NotificationContent {
        NotificationContent {
            documents: found.named_documents().iter().map(|document| document.id.clone()).collect(),
            nodes: found.nodes.clone(),
            result,
            time: found.time(),
            kind: NotificationKind::of(found),
            key: notification_key(subscription, &population.queries()[found.query].key, found),
        }
    }
}

/// Computes [`NotificationContent::key`]. The order is that of the subscription's text, which may differ from that of the
/// shared query.
fn notification_key(subscription: &Subscription, query: &QueryKey, result: &QueryResult) -> Box<[Option<Arc<str>>]> {
    match (result.crossing.as_ref().zip(subscription.total.as_ref()), &query.quiet) {
        (Some((crossing, names)), _) => crossing.keys().take(names.keys.len()).map(|key| Some(key.into())).collect(),
        (None, Some(keys)) if result.due.is_none() => result.key[result.key.len() - keys.len()..].into(),
        (None, _) => subscription.key_positions.iter().map(|position| result.key[*position as usize].clone()).collect(),
    }
}

pub fn hexadecimal(id: &[u8; 16]) -> ArrayString<32> {
    let mut digits = [0; 32];
    for (pair, byte) in digits.as_chunks_mut::<2>().0.iter_mut().zip(id) {
        *pair = [byte >> 4, byte & 15].map(|half| b"0123456789abcdef"[usize::from(half)]);
    }
    ArrayString::from_byte_string(&digits).expect("ASCII digits")
}
