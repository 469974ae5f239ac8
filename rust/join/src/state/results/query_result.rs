//! The results that operators produce. `engine/notify.rs` turns each into a notification for every subscription of its
//! query.

use super::crossing::Crossing;
use crate::plan::parts::QueryId;
use crate::plan::patterns::verbatim::{encode_verbatim, verbatim_texts};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, QuietOperand, SubscriptionId};
use crate::plan::quiet::classes::QuietId;
use crate::plan::quiet::members::Audience;
use crate::plan::scratch::RootText;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use blake2::digest::consts::U16;
use blake2::{Blake2b, Digest};
use foldhash::fast::FixedState;
use sardonyx_document::NodeId;
use smallvec::SmallVec;
use std::hash::{BuildHasher, Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A copy of what a result needs from one document, so that the result can outlive the tuple.
#[derive(Clone, Debug)]
pub(crate) struct ResultDocument {
    pub(crate) stream: Option<Arc<str>>,
    pub(crate) id: Arc<str>,
    pub(crate) time: i64,
    pub(crate) root: u32,
    pub(crate) text: Option<RootText>,
}

impl ResultDocument {
    fn identity(&self) -> (i64, u32, &Arc<str>, Option<&Arc<str>>) {
        (self.time, self.root, &self.id, self.stream.as_ref())
    }
}

/// One pair, absence or total that satisfies a query. It applies to the query's subscriptions that were registered in
/// the versions `since..=version`.
#[derive(Clone, Debug)]
pub(crate) struct QueryResult {
    pub(crate) query: u32,
    /// The oldest population version with which one of the documents was extracted.
    pub(crate) version: u64,
    pub(crate) since: u64,
    /// The deadline of an absence or a total.
    pub(crate) due: Option<i64>,
    /// One document for each block that has matched.
    pub(crate) documents: SmallVec<ResultDocument, 2>,
    pub(crate) nodes: OutputNodes,
    /// Set for a total, which has no `documents` and `nodes`.
    pub(crate) crossing: Option<Arc<Crossing>>,
    /// For an absence, the value of each edge, or `None` where only a hash is stored. The keys of a quiet period
    /// follow, except in a total.
    pub(crate) key: Box<[Option<Arc<str>>]>,
    pub(crate) uncertainty: Option<Uncertainty>,
    /// If several tuples begin the same silence: the sorted subscriptions for which this result reports it.
    pub(crate) only_for: Option<Arc<[SubscriptionId]>>,
    /// Set if the result is for an audience in a quiet group. `query` is then any query of that group.
    pub(crate) for_group: Option<Arc<(QuietId, Audience)>>,
}

impl QueryResult {
    pub(crate) fn of_total(
        query: QueryId,
        versions: RangeInclusive<u64>,
        time: i64,
        crossing: Arc<Crossing>,
    ) -> QueryResult {
        QueryResult {
            query,
            version: *versions.end(),
            since: *versions.start(),
            due: Some(time),
            documents: SmallVec::new(),
            nodes: SmallVec::new(),
            crossing: Some(crossing),
            key: Box::default(),
            uncertainty: None,
            only_for: None,
            for_group: None,
        }
    }

    /// Returns the keys of the quiet period as one verbatim value.
    pub(crate) fn quiet_values(&self, population: &Population) -> String {
        let keys = population.queries()[self.query].key.quiet.as_deref().unwrap_or_default();
        match &self.crossing {
            Some(crossing) => encode_verbatim(keys.iter().filter_map(|key| crossing.keys().nth(key.position))),
            None => encode_verbatim(self.key[self.key.len() - keys.len()..].iter().flatten().map(|value| &**value)),
        }
    }

    /// The due time, or else the latest timestamp of the documents.
    pub(crate) fn time(&self) -> i64 {
        self.due.or_else(|| self.documents.iter().map(|document| document.time).max()).unwrap_or_default()
    }

    /// Whether two results of one quiet group give the same notifications, apart from their recipients.
    pub(crate) fn has_same_content(&self, other: &QueryResult) -> bool {
        let (ours, theirs) = (self.named_documents(), other.named_documents());
        self.content() == other.content()
            && (std::ptr::eq(ours, theirs)
                || ours.iter().map(ResultDocument::identity).eq(theirs.iter().map(ResultDocument::identity)))
    }

    /// Equal for results with the same content.
    pub(crate) fn content_hash(&self) -> u64 {
        let mut hasher = FixedState::default().build_hasher();
        self.content().hash(&mut hasher);
        self.documents.iter().for_each(|document| document.identity().hash(&mut hasher));
        hasher.finish()
    }

    fn content(&self) -> impl Eq + Hash {
        let crossing = self.crossing.as_deref().map(|crossing| (&crossing.totals, &crossing.key));
        (self.due, &self.nodes, self.uncertainty, crossing, &self.key)
    }

    pub(crate) fn named_documents(&self) -> &[ResultDocument] {
        self.crossing.as_ref().map_or(&self.documents[..], |crossing| &crossing.documents[..])
    }
}

/// The document node for each output of a query.
pub type OutputNodes = SmallVec<NodeId, 2>;

/// Why a notification may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Uncertainty {
    /// An input had not been read up to the due time, or a late or refused document may have changed the answer.
    UnreadInput,
    /// Equal or nearly equal timestamps have decided the answer.
    Tie,
    /// A possible partner has a value that cannot be cast.
    UnreadableValue,
    /// The window of an absence starts before the first document that its join has received.
    BeforeStart,
}

impl Uncertainty {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Uncertainty::UnreadInput => "unread_input",
            Uncertainty::Tie => "tie",
            Uncertainty::UnreadableValue => "unreadable_value",
            Uncertainty::BeforeStart => "before_start",
        }
    }
}

/// Returns the id of a notification, which is the same in every process and must not change between releases.
///
/// It is a 128-bit BLAKE2b hash of the subscription's id, then the stream, document id and timestamp of each block, and
/// then the output nodes. A text follows its length in bytes, and a missing stream has the length 2⁶⁴ − 1. Numbers take
/// 8 bytes, little endian. A total has its key values and its timestamp in place of blocks and nodes.
pub(crate) fn notification_id(subscription_id: &str, result: &QueryResult) -> [u8; 16] {
    let mut digest = id_digest(subscription_id);
    write_id_suffix(result, |bytes| digest.update(bytes));
    digest.finalize().into()
}

/// Like [`notification_id`], given the bytes of [`write_id_suffix`].
pub(crate) fn notification_id_of(subscription_id: &str, suffix: &[u8]) -> [u8; 16] {
    id_digest(subscription_id).chain_update(suffix).finalize().into()
}

fn id_digest(subscription_id: &str) -> Blake2b<U16> {
    Blake2b::new().chain_update((subscription_id.len() as u64).to_le_bytes()).chain_update(subscription_id)
}

/// Writes the part of a notification id's input that follows the subscription's id.
pub(crate) fn write_id_suffix<W: FnMut(&[u8])>(result: &QueryResult, mut write: W) {
    let text = |write: &mut W, text: &str| {
        write(&(text.len() as u64).to_le_bytes());
        write(text.as_bytes());
    };
    if let Some((crossing, time)) = result.crossing.as_ref().zip(result.due) {
        crossing.keys().for_each(|key| text(&mut write, key));
        write(&time.to_le_bytes());
    }
    for document in &result.documents {
        match &document.stream {
            Some(stream) => text(&mut write, stream),
            None => write(&u64::MAX.to_le_bytes()),
        }
        text(&mut write, &document.id);
        write(&document.time.to_le_bytes());
    }
    result.nodes.iter().for_each(|node| write(&u64::from(*node).to_le_bytes()));
}

/// An open deadline of a subscription with the ids of its documents, for showing to the user.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PendingResult {
    pub due: i64,
    pub documents: Vec<Arc<str>>,
}

impl State {
    /// Whether a tuple is a partial match that an unread or late document may have prevented.
    #[inline]
    pub(crate) fn is_uncertain(&self, tuple: &Tuple) -> bool {
        !self.uncertain.is_empty() && self.uncertain.contains(&tuple.serial)
    }

    /// Reads the keys of the query's quiet period at the output `nodes`. `sides` has the left and the right tuple.
    pub(crate) fn quiet_keys(
        &self,
        query: &QueryKey,
        sides: [Option<&Tuple>; 2],
        nodes: &OutputNodes,
    ) -> Box<[Option<Arc<str>>]> {
        let Some(keys) = &query.quiet else { return Box::default() };
        let value = |key: &QuietOperand| {
            let tuple = sides[usize::from(!query.outputs[key.position].is_left)]?;
            let value = tuple.value_at(key.operand, nodes[key.position])?;
            verbatim_texts(self.values.verbatim(value)).next().map(Arc::from)
        };
        keys.iter().map(value).collect()
    }

    /// Builds a result from the left and the right tuple, either of which may be missing.
    pub(crate) fn query_result(&self, query: QueryId, sides: [Option<&Tuple>; 2], nodes: OutputNodes) -> QueryResult {
        let tuples = || sides.into_iter().flatten();
        let documents = tuples().flat_map(|tuple| &tuple.roots).map(|root| {
            let entry = &self.documents[root.document];
            let (stream, id, text) = (entry.stream.clone(), entry.id.clone(), root.text.clone());
            ResultDocument { stream, id, time: entry.time, root: root.root, text }
        });
        let version = tuples().map(|tuple| tuple.version).min().unwrap_or(0);
        let since = tuples().map(|tuple| tuple.since).max().unwrap_or(0);
        let (documents, key) = (documents.collect(), Box::default());
        QueryResult {
            query,
            version,
            since,
            due: None,
            documents,
            nodes,
            crossing: None,
            key,
            uncertainty: tuples().any(|tuple| self.is_uncertain(tuple)).then_some(Uncertainty::UnreadInput),
            only_for: None,
            for_group: None,
        }
    }
}
