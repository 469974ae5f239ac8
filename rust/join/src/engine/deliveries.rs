//! Lists who gets which result, and sorts that list into the order of notifications.
//!
//! The order is that of the subscription ids, and for one subscription that of the documents and nodes. One result may
//! have thousands of recipients, so recipients and results are each ranked once, and the list is sorted by rank.

use crate::plan::budget::{Budget, Payer};
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::subscription::{ResultClass, Subscription};
use crate::state::results::query_result::QueryResult;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::ops::Range;

/// The bytes of a text that one sort key holds. Its last byte says how many there are.
const KEY_BYTES: usize = 7;

/// A subscription that gets the results of a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recipient<'p> {
    pub(super) number: SubscriptionId,
    pub(super) subscription: &'p Subscription,
    /// The first of several subscriptions whose notifications have the same XML.
    pub(super) shares_with: Option<SubscriptionId>,
}

/// The positions of a recipient and of a result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    pub(super) recipient: u32,
    pub(super) result: u32,
}

/// The notifications that one list of results leads to.
#[derive(Debug, Default)]
pub(super) struct Deliveries<'p> {
    /// The recipients of one query are adjacent.
    pub(super) recipients: SmallVec<Recipient<'p>, 2>,
    pub(super) list: SmallVec<Delivery, 2>,
}

impl<'p> Deliveries<'p> {
    /// Adds the subscriptions of a query that the budget has not excluded, and returns their positions.
    pub(super) fn add_recipients(
        &mut self,
        population: &'p Population,
        query: QueryId,
        budget: &Budget,
    ) -> Range<usize> {
        let start = self.recipients.len();
        let numbers = &population.queries()[query].subscriptions;
        self.recipients.reserve(numbers.len());
        for number in numbers.iter().copied().filter(|number| !budget.is_excluded(&Payer::Subscription(*number))) {
            let subscription = &population.subscriptions()[number];
            self.recipients.push(Recipient { number, subscription, shares_with: None });
        }
        if self.recipients.len() > start + 1 {
            find_shared_results(&mut self.recipients[start..]);
        }
        start..self.recipients.len()
    }

    pub(super) fn sort(&mut self, results: &[QueryResult]) {
        if self.list.len() < 2 {
            return;
        }
        let ids = Vec::from_iter(self.recipients.iter().map(|recipient| recipient.subscription.id.as_bytes()));
        let recipient_order = order_of_texts(&ids);
        let result_order = order_of_results(results);
        let recipient_ranks = ranks_of(&recipient_order);
        let result_ranks = ranks_of(&result_order);
        let ranks = |delivery: &Delivery| {
            u64::from(recipient_ranks[delivery.recipient as usize]) << 32
                | u64::from(result_ranks[delivery.result as usize])
        };
        let mut keys = Vec::from_iter(self.list.iter().map(ranks));
        keys.sort_unstable();
        for (delivery, key) in self.list.iter_mut().zip(keys) {
            delivery.recipient = recipient_order[(key >> 32) as usize];
            delivery.result = result_order[key as u32 as usize];
        }
    }
}

fn find_shared_results(recipients: &mut [Recipient<'_>]) {
    let mut firsts: HashMap<ResultClass, usize, FixedState> = HashMap::default();
    for at in 0..recipients.len() {
        let first = *firsts.entry(recipients[at].subscription.result_class).or_insert(at);
        if first != at {
            let number = recipients[first].number;
            recipients[first].shares_with = Some(number);
            recipients[at].shares_with = Some(number);
        }
    }
}

/// Returns the positions of the results, sorted by their documents and nodes within each query.
fn order_of_results(results: &[QueryResult]) -> Vec<u32> {
    fn documents(result: &QueryResult) -> impl Iterator<Item = (&str, i64)> {
        result.documents.iter().map(|document| (&*document.id, document.time))
    }
    let mut order = Vec::from_iter(0..results.len() as u32);
    order.sort_by(|a, b| {
        let (a, b) = (&results[*a as usize], &results[*b as usize]);
        a.query.cmp(&b.query).then_with(|| documents(a).cmp(documents(b))).then_with(|| a.nodes.cmp(&b.nodes))
    });
    order
}

/// Returns the positions of the texts in ascending order.
///
/// Texts are sorted by a number made of their first bytes. Texts that begin alike are then sorted by their next bytes, so
/// a long common prefix is read once for each text, and not in each comparison.
fn order_of_texts(texts: &[&[u8]]) -> Vec<u32> {
    let mut keyed = Vec::from_iter((0..texts.len() as u32).map(|position| (0, position)));
    let mut unsorted = vec![(0..texts.len(), 0)];
    while let Some((range, offset)) = unsorted.pop() {
        let mut start = range.start;
        let run = &mut keyed[range];
        for (key, position) in run.iter_mut() {
            *key = sort_key(&texts[*position as usize][offset..]);
        }
        run.sort_unstable_by_key(|(key, _)| *key);
        for tied in run.chunk_by(|a, b| a.0 == b.0) {
            let may_continue = tied[0].0 & 0xff == KEY_BYTES as u64;
            if tied.len() > 1 && may_continue {
                unsorted.push((start..start + tied.len(), offset + KEY_BYTES));
            }
            start += tied.len();
        }
    }
    keyed.into_iter().map(|(_, position)| position).collect()
}

fn sort_key(text: &[u8]) -> u64 {
    let first = &text[..text.len().min(KEY_BYTES)];
    let bytes = first.iter().fold(0, |key, byte| key << 8 | u64::from(*byte));
    (bytes << (8 * (KEY_BYTES - first.len()))) << 8 | first.len() as u64
}

/// Inverts a permutation.
fn ranks_of(order: &[u32]) -> Vec<u32> {
    let mut ranks = vec![0; order.len()];
    for (rank, position) in (0..).zip(order) {
        ranks[*position as usize] = rank;
    }
    ranks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_ordered_by_all_their_bytes() {
        let mut texts = Vec::new();
        for length in [0, 6, 7, 8, 14, 40] {
            for ending in ["", "\0", "\0\0", "a", "a\0", "ab", "é", "10", "9"] {
                texts.push("x".repeat(length) + ending);
            }
        }
        texts.extend(texts.clone());
        texts.reverse();
        let order = order_of_texts(&Vec::from_iter(texts.iter().map(String::as_bytes)));
        let found = Vec::from_iter(order.into_iter().map(|position| texts[position as usize].clone()));
        texts.sort();
        assert_eq!(found, texts);
    }
}
