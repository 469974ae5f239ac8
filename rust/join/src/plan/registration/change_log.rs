//! The log of the latest changes to a population.
//!
//! An engine caches data that it derives from the plan, such as the queries that a set of edges satisfies. After a
//! small edit, the log lets the engine update those caches instead of rebuilding them.

use crate::plan::conditions::FormId;
use crate::plan::parts::QueryId;
use crate::plan::query::{Query, QueryKey};
use rpds::ListSync;
use std::sync::atomic::{AtomicU64, Ordering};

/// A query that gained or lost a subscription. The entry has a copy of the key, because the query may be gone by now
/// and its id reused.
#[derive(Debug)]
pub(crate) struct QueryChange {
    version: u64,
    pub(crate) query: QueryId,
    pub(crate) key: QueryKey,
    pub(crate) form: Option<FormId>,
}

/// The population version up to which a cache has read a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogPosition {
    log_id: u64,
    version: u64,
}

/// All changes since the log was started. Registration appends to it, and copies of a population share the entries.
#[derive(Clone, Debug)]
pub(crate) struct ChangeLog {
    /// Unique within the process, so that a reader notices when the log has been replaced.
    log_id: u64,
    /// Newest first.
    entries: ListSync<QueryChange>,
}

impl Default for ChangeLog {
    fn default() -> ChangeLog {
        static LOGS: AtomicU64 = AtomicU64::new(1);
        ChangeLog { log_id: LOGS.fetch_add(1, Ordering::Relaxed), entries: ListSync::default() }
    }
}

impl ChangeLog {
    /// Appends a change. A log with `limit` entries is first replaced by an empty log, which makes its readers rebuild
    /// their caches.
    pub(super) fn record(&mut self, version: u64, id: QueryId, query: &Query, limit: usize) {
        if self.entries.len() >= limit {
            *self = ChangeLog::default();
        }
        self.entries.push_front_mut(QueryChange { version, query: id, key: query.key.clone(), form: query.form });
    }

    pub(crate) fn position(&self, version: u64) -> LogPosition {
        LogPosition { log_id: self.log_id, version }
    }

    /// Returns the changes between `position` and the current `version`, or `None` if the log does not cover them.
    pub(crate) fn since(&self, position: LogPosition, version: u64) -> Option<impl Iterator<Item = &QueryChange>> {
        let is_known = position.log_id == self.log_id && position.version <= version;
        is_known.then(|| self.entries.iter().take_while(move |entry| entry.version > position.version))
    }
}
