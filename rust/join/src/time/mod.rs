//! Event time, and all bookkeeping of slow or failing inputs. `docs/guides/time.md` states the rules for users.
//!
//! A deadline must not fire while a document that could change its result is still unread. Three mechanisms see to
//! that:
//!
//! - A *hold* keeps a watermark at the progress of an input that is behind (`holds.rs`). It serves all operators, and
//!   ends on a timeout or when the state is full.
//! - A *frontier* keeps an absence from firing until the inputs of its replies are read past its deadline
//!   (`frontiers.rs`), even after a hold has ended.
//! - A *pause* is an outage that does not count towards the window of an absence (`pauses.rs`).
//!
//! `reports.rs` updates frontiers and pauses from each report, and `waiting.rs` applies them to timers and gaps.
//!
//! # Why time works as it does
//!
//! - An advance counts from the largest timestamp. If it went to the wall-clock time, a replay of old documents or an
//!   outage would fire all deadlines.
//! - A deadline that opens behind an earlier advance waits for the next advance or the watermark, so an order and its
//!   shipment that were delayed together give no false absence.
//! - A total notifies only after time has passed the crossing, so the order of documents with equal timestamps does not
//!   matter.
//! - Other streams fire no deadline, since their timestamps say nothing of a join's own streams.
//! - A join without a stream waits for all inputs, because its first reply may lie in the backlog of any of them.
//! - A document counts as late if it has nodes for a block's shared pattern. An exact test would have to visit every
//!   query of that pattern.
//! - A derived document of a dated stream is late if an ended hold has delayed it. With a later timestamp, it would
//!   give false pairs that look certain.
//! - If the deadlines of one stream set feed another, the first open one holds the reader's watermark. The buckets on
//!   the executors need a further batch to agree on that deadline.
//! - A plain window includes its start, because a quick reply often has the timestamp of its request.
//! - A Spark stream does not apply `hold_timeout`, because a failing input stops the whole query. If the backlog of an
//!   input is unknown, idle time passes only in empty batches, since an idle stream may have documents in that backlog.
//! - A full bucket on Spark's executors ends no hold, since the buckets must agree on the watermarks.
//! - The service reports progress in event time, because the wall-clock time of the last poll would not hold a stream
//!   whose timestamps are old.
//! - A site's report has a time for each publishing site, and the reader takes the minimum: a minimum at the sender
//!   would never advance in a cycle of links. A silent neighbour leaves the watermark unchanged, because its last
//!   report is wall-clock time, which would not hold a replay of old documents.
//!
//! # Undated documents
//!
//! Their timestamps are in order, so a stream set that has had no other documents applies no `lateness`. It still keeps
//! its state for that long while the state is small, because a first dated document may be slightly behind.
//!
//! An arrival says nothing of how far the dated documents have come. So the first dated document takes the watermark
//! back, and from then on only dated documents move it (`position.rs`). The stream set may then *lag* behind its undated
//! documents (`mixed.rs`), and has two kinds of timer:
//!
//! - The timers of undated documents follow the time of arrival, less `lateness`. They fire as in an advance, and
//!   overtake earlier timers of dated documents (`engine/undated_timers.rs`).
//! - The timers of dated documents fire with the watermark, or when their time has run out since the last dated document
//!   arrived. That is the rule by which a runner's clock treats any idle stream set.
//!
//! A lag keeps all undated documents in the state, so it must end: when no dated document has come for the longest
//! window plus `hold_timeout`, or when the state is full. Arrivals then move the watermark again. The next dated
//! document takes it back, but not into the windows of the freed documents, so no dated partner is missed unseen.
//!
//! # Rejected alternatives
//!
//! - A second watermark for undated documents would need no end of a lag. But a total, a quiet period and a bucket's
//!   records mix both kinds of document, and can expire with only one watermark.
//! - Moving the watermark by the wall clock would make the whole backlog late after an outage.
//! - With one watermark for all streams, a stream with old timestamps is late because of streams that its joins do not
//!   read. Holding that watermark at the slowest input would let one broken feed stop all joins.
//! - After downtime, an undated reply may arrive before its request. Counting that reply would lose a real absence
//!   where keys are reused, so the absence is reported, and marked as uncertain.
//! - Reporting early and retracting later does not work for a mail or a webhook that has been sent.
//! - A state machine and a timer for each subscription would make the cost grow with the number of subscriptions,
//!   instead of the number of distinct patterns.
//! - A join with only a `WHERE` condition would have no key by which to index or partition its state.

pub(crate) mod beginnings;
pub(crate) mod clocks;
mod convoys;
pub(crate) mod event_times;
pub mod forms;
mod found_paths;
pub(crate) mod frontiers;
pub mod holds;
pub(crate) mod mixed;
pub mod pauses;
pub(crate) mod position;
mod queues;
pub(crate) mod reports;
pub(crate) mod timers;
pub(crate) mod timestamp_paths;
pub(crate) mod timestamps;
pub(crate) mod waiting;
pub mod watermarks;

pub use event_times::parse_instant;
pub(crate) use queues::{Announcements, SetExpiries, StreamSetQueues};
pub(crate) use sardonyx_document::timestamps::MOMENTS;
pub use timestamp_paths::TimestampPaths;
pub(crate) use timestamps::format_duration;
pub use timestamps::format_timestamp;
