//! What operators find, before it becomes notifications.

use super::State;
use super::crossing::Crossing;
use super::tuple::Tuple;
use crate::plan::budget::Excess;
use crate::plan::parts::QueryId;
use crate::plan::query::{QueryKey, QuietOperand, SubscriptionId};
use crate::plan::scratch::RootText;
use crate::plan::whole::{whole_texts, whole_value};
use blake2::digest::consts::U16;
use blake2::{Blake2b, Digest};
use sardonyx_document::NodeId;
use sardonyx_transform::error::TransformError;
use smallvec::SmallVec;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A document of something found.
#[derive(Clone, Debug)]
pub struct FoundDocument {
    /// Its stream.
    pub stream: Option<Arc<str>>,
    /// Its id.
    pub id: Arc<str>,
    /// Its timestamp.
    pub time: i64,
    /// The root's node.
    pub root: u32,
    /// The root's XML text.
    pub text: Option<RootText>,
}

/// Nodes that satisfy a query.
#[derive(Clone, Debug)]
pub struct Found {
    /// The query.
    pub query: u32,
    /// The oldest version by which one of the documents was taken apart.
    pub version: u64,
    /// It is for the query's subscriptions that were registered with a version from this one to `version`.
    pub since: u64,
    /// When it became due, unless it is a match of documents.
    pub due: Option<i64>,
    /// A document for each block.
    pub documents: SmallVec<[FoundDocument; 2]>,
    /// The nodes that the query gives out.
    pub nodes: Given,
    /// What a total has found, in place of documents and nodes.
    pub crossing: Option<Arc<Crossing>>,
    /// For an absence, the values that the edges of its query compare. A value that is kept only as a hash is None.
    /// The keys of a quiet period follow, except in a total.
    pub key: Box<[Option<Arc<str>>]>,
    /// Why it may be wrong.
    pub uncertainty: Option<Uncertainty>,
    /// If several witnesses begin the same pause: the sorted subscriptions for which this witness reports that pause.
    pub only_for: Option<Box<[SubscriptionId]>>,
}

impl Found {
    /// What a total has found at a time, for the subscriptions of some versions.
    pub(crate) fn of_total(query: QueryId, versions: RangeInclusive<u64>, time: i64, crossing: Arc<Crossing>) -> Found {
        Found {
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
        }
    }

    /// The values of its query's quiet keys, as one whole value.
    pub(crate) fn quiet_values(&self, keys: &[QuietOperand]) -> String {
        match &self.crossing {
            Some(crossing) => whole_value(keys.iter().filter_map(|key| crossing.keys().nth(key.place))),
            None => whole_value(self.key[self.key.len() - keys.len()..].iter().flatten().map(|value| &**value)),
        }
    }

    /// Its due time, or else the latest timestamp of its documents.
    pub(crate) fn time(&self) -> i64 {
        self.due.or_else(|| self.documents.iter().map(|document| document.time).max()).unwrap_or_default()
    }

    /// The documents that its notifications name.
    pub fn named_documents(&self) -> &[FoundDocument] {
        self.crossing.as_ref().map_or(&self.documents[..], |crossing| &crossing.documents[..])
    }
}

/// The nodes that a query gives out, in its order.
pub type Given = SmallVec<[NodeId; 2]>;

/// Why a notification may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Uncertainty {
    /// It fired although an input had not been read up to its due time.
    UnreadInput,
    /// Equal or nearly equal timestamps have decided it.
    Tie,
    /// A possible partner has a value that cannot be cast.
    UnreadableValue,
}

impl Uncertainty {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Uncertainty::UnreadInput => "unread_input",
            Uncertainty::Tie => "tie",
            Uncertainty::UnreadableValue => "unreadable_value",
        }
    }
}

/// A hash of a subscription and of what it is told of, equal in every process and on every machine.
///
/// BLAKE2b with 128 bits over the subscription's id, and for each block stream, document id and timestamp, then the
/// nodes. Texts come after their length in bytes; a document without stream has the length 2⁶⁴ − 1 for it. Numbers
/// have 8 bytes, little endian. A total has the values of its keys and its timestamp in place of blocks and nodes.
pub fn notification_id(subscription_id: &str, found: &Found) -> [u8; 16] {
    let mut digest = Blake2b::<U16>::new();
    let text = |digest: &mut Blake2b<U16>, text: &str| {
        digest.update((text.len() as u64).to_le_bytes());
        digest.update(text.as_bytes());
    };
    text(&mut digest, subscription_id);
    if let Some((crossing, time)) = found.crossing.as_ref().zip(found.due) {
        crossing.keys().for_each(|key| text(&mut digest, key));
        digest.update(time.to_le_bytes());
    }
    for document in &found.documents {
        match &document.stream {
            Some(stream) => text(&mut digest, stream),
            None => digest.update(u64::MAX.to_le_bytes()),
        }
        text(&mut digest, &document.id);
        digest.update(document.time.to_le_bytes());
    }
    found.nodes.iter().for_each(|node| digest.update(u64::from(*node).to_le_bytes()));
    digest.finalize().into()
}

/// Why a subscription failed on a document.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Reason {
    /// A constructor gave up.
    #[error(transparent)]
    Result(#[from] TransformError),
    /// There was no budget for it.
    #[error(transparent)]
    Excess(#[from] Excess),
    /// A deadline has passed, but a limit may have hidden a partner.
    #[error(
        "the subscription is undecided at its deadline, and reports nothing for this document: it or a possible \
         partner met a limit ({}); raise that limit", .0.setting()
    )]
    Undecided(Excess),
    /// A total has crossed its threshold, but a limit may have hidden a document of its window.
    #[error(
        "the total that this document takes past its threshold may be incomplete, because a document in its window met \
         a limit ({}); raise that limit", .0.setting()
    )]
    Incomplete(Excess),
    /// A value cannot be added to a sum.
    #[error(transparent)]
    Summand(TransformError),
    /// A dynamic error has made the awaited block of an absence unknown.
    #[error(
        "the join cannot read a value of this possible partner: {0}. The absences that the document could have \
         prevented are marked as uncertain; if such values are expected, test them with `castable as`"
    )]
    UnreadableInBlock(Arc<str>),
    /// A dynamic error has made the `WHERE` of an absence unknown for a possible partner.
    #[error(
        "WHERE cannot compare this possible partner with {left:?}: {error}. The absence is marked as uncertain; if \
         such values are expected, test them with `castable as`"
    )]
    UnreadableInWhere {
        /// The id of the document that waited.
        left: Arc<str>,
        /// The message of the error.
        error: Arc<str>,
    },
}

/// A subscription that failed on a document.
#[derive(Clone, Debug)]
pub struct Failure {
    /// Number of the document in the batch.
    pub number: u32,
    /// The subscription.
    pub subscription_id: Arc<str>,
    /// Why.
    pub error: Reason,
    /// If a timer failed, the id of the document that it was about.
    pub document_id: Option<Arc<str>>,
    /// The due time of that timer.
    pub(crate) due: Option<i64>,
}

impl Failure {
    /// Names the last document of what was found, if that is a total.
    pub(crate) fn of_total(self, found: &Found) -> Failure {
        let last = found.crossing.as_ref().and_then(|crossing| crossing.documents.last());
        Failure { document_id: last.map(|document| document.id.clone()), ..self }
    }

    /// The failure of a subscription on the document with a number.
    pub fn new(number: u32, subscription_id: Arc<str>, error: Reason) -> Failure {
        Failure { number, subscription_id, error, document_id: None, due: None }
    }
}

/// Something that a subscription waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pending {
    /// Its due time.
    pub due: i64,
    /// The ids of its documents.
    pub documents: Vec<Arc<str>>,
}

impl State {
    /// Whether a tuple is a partial match that an unread or late document may have prevented.
    #[inline]
    pub(crate) fn is_uncertain(&self, tuple: &Tuple) -> bool {
        !self.uncertain.is_empty() && self.uncertain.contains(&tuple.serial)
    }

    /// The values of the keys of a quiet period, for some nodes that its query gives out.
    pub(crate) fn quiet_keys(
        &self,
        query: &QueryKey,
        sides: [Option<&Tuple>; 2],
        nodes: &Given,
    ) -> Box<[Option<Arc<str>>]> {
        let Some(keys) = &query.quiet else { return Box::default() };
        let value = |key: &QuietOperand| {
            let tuple = sides[usize::from(!query.outputs[key.place].is_left)]?;
            let value = tuple.value_at(key.operand, nodes[key.place])?;
            whole_texts(self.values.whole(value)).next().map(Arc::from)
        };
        keys.iter().map(value).collect()
    }

    /// Nodes of one or two tuples that satisfy a query, as a result for its subscriptions.
    pub(crate) fn found(&self, query: QueryId, sides: [Option<&Tuple>; 2], nodes: Given) -> Found {
        let tuples = || sides.into_iter().flatten();
        let documents = tuples().flat_map(|tuple| &tuple.parts).map(|part| {
            let entry = &self.documents[part.document];
            let (stream, id, text) = (entry.stream.clone(), entry.id.clone(), part.text.clone());
            FoundDocument { stream, id, time: entry.time, root: part.root, text }
        });
        let version = tuples().map(|tuple| tuple.version).min().unwrap_or(0);
        let since = tuples().map(|tuple| tuple.since).max().unwrap_or(0);
        let (documents, key) = (documents.collect(), Box::default());
        Found {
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
        }
    }
}
