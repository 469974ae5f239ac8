//! From what was found to notifications: their names and, if asked for, their XML.

use crate::plan::budget::{Budget, Payer};
use crate::plan::query::{QueryKey, Shape, Subscription};
use crate::state::found::{Found, FoundDocument, Given, Uncertainty};
use sardonyx_document::{Document, Limits, NodeId, Serializer, parse_str};
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::{Atomic, Item};
use sardonyx_transform::construct::{ContentBuilder, write};
use sardonyx_transform::error::TransformError;
use sardonyx_transform::evaluate::Evaluator;
use sardonyx_transform::evaluate::StandaloneProgram;
use smallvec::SmallVec;
use std::sync::Arc;

/// The element around the roots of blocks.
const RESULT: &str = "result";

/// What a notification tells of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Documents that satisfy a query.
    Match,
    /// A partner that did not come in time.
    Absence,
    /// A total that has crossed a threshold.
    Total,
}

impl Kind {
    pub(crate) fn of(found: &Found) -> Kind {
        match (&found.crossing, found.due) {
            (Some(_), _) => Kind::Total,
            (None, Some(_)) => Kind::Absence,
            (None, None) => Kind::Match,
        }
    }

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Match => "match",
            Kind::Absence => "absence",
            Kind::Total => "total",
        }
    }
}

/// The news that documents satisfy a join.
#[derive(Clone, Debug)]
pub struct Notification {
    /// The subscription.
    pub subscription_id: Arc<str>,
    /// The ids of the documents, one for each block.
    pub documents: SmallVec<[Arc<str>; 2]>,
    /// Its stable name.
    pub notification_id: [u8; 16],
    /// The nodes that it is about, by number in their documents.
    pub nodes: Given,
    /// Its result, if results are made; subscriptions that ask the same share it.
    pub result: Option<Arc<str>>,
    /// The latest timestamp of its documents; of an absence, the end of its window.
    pub time: i64,
    /// What it tells of.
    pub kind: Kind,
    /// For an absence the values of its equalities, for a total those of its keys, and for a match those of the keys
    /// of its quiet period, in the order of the query.
    pub key: Box<[Option<Arc<str>>]>,
    /// Why it may be wrong.
    pub uncertainty: Option<Uncertainty>,
}

/// The [`Notification::key`] of what was found for a subscription.
pub(crate) fn key_of(subscription: &Subscription, query: &QueryKey, found: &Found) -> Box<[Option<Arc<str>>]> {
    match (found.crossing.as_ref().zip(subscription.total.as_ref()), &query.quiet) {
        (Some((crossing, names)), _) => crossing.keys().take(names.keys.len()).map(|key| Some(key.into())).collect(),
        (None, Some(keys)) if found.due.is_none() => found.key[found.key.len() - keys.len()..].into(),
        (None, _) => subscription.key_places.iter().map(|place| found.key[*place as usize].clone()).collect(),
    }
}

/// A notification's name as text.
pub fn hexadecimal(id: &[u8; 16]) -> String {
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)] & 0x7f);
    let mut text = String::with_capacity(2 * id.len());
    for byte in id {
        text.push(digit(byte >> 4));
        text.push(digit(byte & 15));
    }
    text
}

/// So many bytes are copied, and read, for what a unit of the budget costs.
const COPIED_BYTES: usize = 8;
pub(crate) const READ_BYTES: usize = 2;

/// Makes the XML of notifications, one after the other.
#[derive(Debug)]
pub struct Results {
    now: i64,
    /// The texts that constructors looked at last, and the document that they are.
    read: Option<(Vec<Arc<str>>, Document)>,
}

impl Results {
    /// Results in which `current-dateTime()` is `now`.
    pub fn at(now: i64) -> Results {
        Results { now, read: None }
    }

    /// The XML of a notification; None if it is more than there is left for `payer`.
    ///
    /// # Errors
    /// If a constructor fails.
    pub fn make(
        &mut self,
        subscription: &Subscription,
        found: &Found,
        budget: &mut Budget,
        payer: &Payer,
    ) -> Result<Option<String>, TransformError> {
        let texts = || found.documents.iter().filter_map(|document| document.text.as_ref());
        let mut is_paid = |length: usize| {
            budget.output.charge(payer.clone(), length as u64)
                && budget.cost.charge(payer.clone(), (length / COPIED_BYTES) as u64)
        };
        match (&subscription.shape, found.crossing.as_ref().zip(subscription.total.as_ref())) {
            (Shape::Roots, Some((crossing, names))) => {
                Ok(Some(crossing.result(names)).filter(|out| is_paid(out.len())))
            }
            (Shape::Constructed { constructor, .. }, Some((crossing, names))) => {
                let Some(document) = self.read(found, budget, payer)? else { return Ok(None) };
                let values =
                    crossing.selected(names).into_iter().map(|text| Item::Atomic(Atomic::Untyped(text.into())));
                constructed(constructor, document, values, budget, payer)
            }
            (Shape::Roots, None) => {
                let length = texts().map(|text| text.xml.len()).sum::<usize>() + 2 * RESULT.len() + 5;
                if !is_paid(length) {
                    return Ok(None);
                }
                let mut out = String::with_capacity(length);
                out.extend(["<", RESULT, ">"]);
                texts().for_each(|text| out.push_str(text.content()));
                out.extend(["</", RESULT, ">"]);
                Ok(Some(out))
            }
            (Shape::Constructed { constructor, blocks }, None) => {
                let Some(document) = self.read(found, budget, payer)? else { return Ok(None) };
                let roots: SmallVec<[NodeId; 4]> = document.children(document.root_element()).collect();
                let nodes = found.nodes.iter().zip(blocks).map(|(node, block)| {
                    let block = usize::from(*block);
                    let FoundDocument { root, text, .. } = found.documents.get(block)?;
                    // What is wrapped comes first in the element around it.
                    let wrapping = u32::from(text.as_ref().is_some_and(|text| text.is_wrapped));
                    let node = (roots.get(block)? + wrapping).checked_add(node.checked_sub(*root)?)?;
                    ((node as usize) < document.len()).then_some(node)
                });
                // A restored state may lack the text, or be damaged if its format has no checksum.
                let nodes = nodes.collect::<Option<Vec<NodeId>>>().ok_or_else(|| {
                    TransformError::dynamic(
                        "SDXJ0001",
                        "the restored join state lacks a node of this result".to_owned(),
                    )
                })?;
                constructed(constructor, document, nodes.into_iter().map(Item::Node), budget, payer)
            }
        }
    }

    /// What is kept of the documents as one; the last one is kept for those who ask for it again.
    fn read(&mut self, found: &Found, budget: &mut Budget, payer: &Payer) -> Result<Option<&Document>, TransformError> {
        let texts = || found.documents.iter().filter_map(|document| document.text.as_ref()).map(|text| &text.xml);
        let is_read = |(read, _): &(Vec<Arc<str>>, Document)| {
            read.len() == texts().count() && read.iter().zip(texts()).all(|(read, text)| Arc::ptr_eq(read, text))
        };
        if !self.read.as_ref().is_some_and(is_read) {
            let length: usize = texts().map(|text| text.len()).sum();
            if !budget.cost.charge(payer.clone(), (length / READ_BYTES) as u64) {
                return Ok(None);
            }
            let mut source = String::with_capacity(length + 7);
            source.push_str("<r>");
            texts().for_each(|text| source.push_str(text));
            source.push_str("</r>");
            let mut document = parse_str(&source, &own_limits()).map_err(|error| {
                TransformError::dynamic("SDXJ0001", format!("what is kept of a document can not be read: {error}"))
            })?;
            document.set_now(self.now);
            self.read = Some((texts().cloned().collect(), document));
        }
        Ok(self.read.as_ref().map(|(_, document)| document))
    }
}

/// Limits of documents that are made here, of documents that were within theirs.
pub(crate) fn own_limits() -> Limits {
    Limits {
        document_bytes: usize::MAX,
        depth: usize::from(u16::MAX) - 1,
        attributes: usize::MAX,
        name_bytes: usize::MAX,
        text_bytes: usize::MAX,
        nodes: u32::MAX as usize - 1,
        ..Limits::default()
    }
}

fn constructed(
    constructor: &StandaloneProgram,
    document: &Document,
    variables: impl Iterator<Item = Item<'static>>,
    budget: &mut Budget,
    payer: &Payer,
) -> Result<Option<String>, TransformError> {
    let symbols = DocumentSymbols::new(document, &constructor.symbols);
    let mut evaluator = Evaluator::new(document, &symbols, budget.cost.left(payer));
    for (slot, item) in (0..).zip(variables) {
        evaluator.bind_item(slot, item);
    }
    let mut builder = ContentBuilder::new(document);
    let emitted = evaluator.emit(&constructor.program, &mut builder);
    let events = builder.into_events();
    let mut serializer = Serializer::default();
    let output_limit = budget.output.left(payer);
    let written = emitted.and_then(|_| write(document, &events, output_limit, &mut serializer));
    let length = serializer.byte_count();
    let is_paid = budget.cost.spend(payer.clone(), evaluator.cost() + (length / COPIED_BYTES) as u64)
        && budget.output.charge(payer.clone(), length as u64);
    match written {
        Ok(()) => Ok(is_paid.then(|| serializer.into_text())),
        Err(error @ TransformError::Dynamic { .. }) => Err(error),
        Err(_) => Ok(None),
    }
}
