//! Matchers: which subscriptions of a population does a document satisfy?
//!
//! [`Inverted`] is the one to use; [`naive`] evaluates every expression with the exact evaluator and is the oracle of all
//! others. All answer with [`Matches`]; one outside of this crate makes them with [`Answers`].

mod answers;
mod batch;
mod bits;
mod checks;
mod child_texts;
mod circuits;
mod columns;
mod computed;
mod decide;
mod hit_nodes;
mod inverted;
mod joins;
mod leads;
pub mod naive;
pub mod parts;
mod postings;
mod postponed;
mod probes;
mod recent;
mod results;
mod routing;
mod verify;

pub use answers::{Answers, Found};
pub use batch::{DocumentInput, SizeLimit, process_document, process_documents, process_first_documents};
pub use decide::RowCounts;
pub use inverted::{Inverted, InvertedStatistics, Settings, Worker};
pub use results::{Failure, Matches};
pub use routing::{Routing, RoutingWorker};
