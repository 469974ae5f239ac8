//! Matchers find the subscriptions of a snapshot that a document satisfies.
//!
//! [`Inverted`] is the default. It walks the document (`walk/`), and decides the candidates (`decide/`) with the help
//! of `groups/`, `structural/`, `columnar/` and `verify.rs`. [`Routing`] is a variant that stops at the first match for each
//! target. [`naive`] evaluates every filter, and is the oracle for all other matchers.
//!
//! Every matcher returns [`Matches`]; a matcher in another crate builds them with a [`MatchCollector`].
//! `rust/py/src/matchers.rs` chooses the matcher.

mod alternatives;
mod batch;
mod bit_set;
mod collector;
mod columnar;
mod decide;
mod groups;
mod inverted;
pub mod naive;
mod node_conditions;
pub mod parts;
mod postponed;
mod recent;
mod results;
mod routing;
mod structural;
mod verify;
mod walk;

pub use batch::{DocumentInput, SizeLimit, process_document, process_documents, process_first_documents};
pub use collector::{FoundRow, MatchCollector};
pub use decide::RowCounts;
pub use inverted::{Inverted, InvertedStatistics, Settings, Worker};
pub use node_conditions::match_nodes;
pub use results::{Failure, Matches};
pub use routing::{Routing, RoutingWorker};
