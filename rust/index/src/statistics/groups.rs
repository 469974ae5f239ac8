//! Lists the largest signatures of a snapshot, for users who inspect an index. Their reports call a signature a
//! *group*.

use crate::Snapshot;
use crate::segment::{Segment, Signature};
use sardonyx_query::ir::display::query_text;
use std::cmp::Reverse;

/// The size of one signature in one segment, with its first row as an example.
#[derive(Clone, Debug)]
pub struct SignatureSummary {
    pub rows: u32,
    /// Includes removed subscriptions.
    pub subscriptions: u32,
    /// The number of constants in each row.
    pub constants: u32,
    /// The filter of the first row.
    pub query: String,
    /// The access atoms of the first row. Empty if the row is a candidate for every document.
    pub access: Vec<String>,
}

/// Summarises the `limit` signatures with the most rows, largest first. A signature that occurs in several segments is
/// listed once for each.
pub fn largest_groups(snapshot: &Snapshot, limit: usize) -> Vec<SignatureSummary> {
    let mut signatures: Vec<(&Segment, Signature)> = Vec::new();
    for entry in &snapshot.segments {
        let view = entry.segment.view();
        signatures.extend((0..view.signature_count()).map(|number| (&*entry.segment, view.signature(number))));
    }
    signatures.sort_by_key(|(_, signature)| Reverse(signature.rows.len()));
    signatures.truncate(limit);
    signatures.into_iter().map(|(segment, signature)| summarise(segment, &signature)).collect()
}

fn summarise(segment: &Segment, signature: &Signature) -> SignatureSummary {
    let view = segment.view();
    let mut constants = Vec::new();
    view.constants(signature, signature.rows.start, &mut constants);
    SignatureSummary {
        rows: signature.rows.len() as u32,
        subscriptions: view.subscriptions_of_rows(signature.rows.clone()).len() as u32,
        constants: signature.slots,
        query: query_text(view.source(signature), &constants, segment.symbols(), None),
        access: segment.access_texts(view.subscriptions_of(signature.rows.start).start),
    }
}
