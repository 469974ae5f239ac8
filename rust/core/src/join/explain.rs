//! Why documents do or do not satisfy a join.

use super::buckets::{Serial, serial_reason};
use super::parts::{OperandId, Reading, SourceId, SourceKind};
use super::population::Population;
use super::publish::{Message, Outcome, Wanted, publish};
use super::query::Subscription;
use super::state::{Settings, State};
use super::time::duration;
use super::witnesses::{Published, Witnesses, witnesses};
use crate::document::Document;
use crate::xscl::ast::{Normal, OperatorKind};
use std::collections::{BTreeMap, BTreeSet};

/// A document that might be joined.
#[derive(Debug)]
pub struct GivenDocument<'d> {
    /// The document.
    pub document: &'d Document,
    /// Its stream.
    pub stream: Option<&'d str>,
    /// Its id.
    pub id: &'d str,
    /// Its timestamp, in microseconds.
    pub time: i64,
}

/// A line of an explanation.
#[derive(Clone, Debug)]
pub struct Line {
    /// How deep it lies, from 0.
    pub depth: u32,
    /// What has to hold.
    pub text: String,
    /// Whether it does; None if no documents were given.
    pub held: Option<bool>,
    /// Why, in words.
    pub reason: String,
}

/// An explanation.
#[derive(Debug, Default)]
pub struct Explanation {
    /// Its lines.
    pub lines: Vec<Line>,
    /// Whether the documents are joined, each as the block of its place; None if none were given.
    pub joined: Option<bool>,
    /// Why it cannot be partitioned by key.
    pub serial: Option<Serial>,
}

/// Most characters of a value that are shown.
const SHOWN: usize = 60;

/// Explains a subscription; `documents` has none, or one for each block.
pub fn explain(population: &Population, subscription: &Subscription, documents: &[GivenDocument<'_>]) -> Explanation {
    let serial = serial_reason(population, subscription);
    let mut alone = Population::as_written(population.cost_limit());
    alone.register([subscription.registration()]);
    let joined = (!documents.is_empty()).then(|| is_joined(&alone, documents));
    // Paths that are shared with other thresholds would neither show its own nor count by them.
    let has_bounds = subscription.steps.iter().any(|step| !population.queries()[*step].key.bounds.is_empty());
    let own = alone.find(&subscription.id).filter(|_| has_bounds);
    let (population, subscription) = own.map_or((population, subscription), |own| (&alone, own));
    let work = Work { population, subscription, documents, taken: taken_apart(population, documents) };
    let mut lines = Vec::new();
    let first = &population.queries()[subscription.steps[0]].key;
    for (block, source) in first.left.into_iter().chain([first.right]).enumerate() {
        lines.push(work.block(block, source));
    }
    let mut number = usize::from(first.left.is_some());
    for (place, step) in subscription.steps.iter().enumerate() {
        let key = &population.queries()[*step].key;
        if key.left.is_none() {
            continue;
        }
        if place > 0 {
            number += 1;
            lines.push(work.block(number, key.right));
        }
        lines.push(work.time(place));
        lines.extend(key.edges.iter().map(|edge| work.equality(place, *edge)));
    }
    Explanation { lines, joined, serial }
}

fn taken_apart<'d>(population: &Population, documents: &[GivenDocument<'d>]) -> Vec<Witnesses<'d>> {
    let mut worker = population.worker();
    let taken = documents
        .iter()
        .map(|candidate| {
            let published = Published { document: candidate.document, stream: candidate.stream, is_derived: false };
            witnesses(population, &mut worker, published, false)
        })
        .collect();
    population.give_back(worker);
    taken
}

struct Work<'w, 'd> {
    population: &'w Population,
    subscription: &'w Subscription,
    documents: &'w [GivenDocument<'d>],
    taken: Vec<Witnesses<'d>>,
}

impl Work<'_, '_> {
    fn block(&self, block: usize, source: SourceId) -> Line {
        let SourceKind::Pattern { stream, path } = &self.population.parts().sources[source].kind else {
            return Line { depth: 0, text: String::new(), held: None, reason: String::new() };
        };
        let path = &self.population.paths().get(*path).text;
        let stream = stream.as_deref().unwrap_or("every stream");
        let text = format!("block {}: {path} on {stream}", block + 1);
        let taken = self.taken.get(block);
        let found = taken.map(|taken| taken.tuples.iter().filter(|tuple| tuple.source == source).count());
        let reason = match found {
            None => String::new(),
            Some(0) if taken.is_some_and(|taken| !taken.unsearched.is_empty()) => {
                "searching the document for it exceeds the budget of joins (cost_limit)".into()
            }
            Some(0) => "the document has no such node with a value that is compared, or is of another stream".into(),
            Some(count) => format!("{count} in {:?}", self.documents[block].id),
        };
        Line { depth: 0, text, held: found.map(|count| count > 0), reason }
    }

    fn time(&self, place: usize) -> Line {
        let key = &self.population.queries()[self.subscription.steps[place]].key;
        let window = if key.window == i64::MAX { "INF".to_owned() } else { duration(key.window) };
        let text = format!("{} within {window}", key.kind.name());
        if self.documents.is_empty() {
            return Line { depth: 0, text, held: None, reason: String::new() };
        }
        let before = self.documents[..=place].iter().map(|candidate| candidate.time).max().unwrap_or_default();
        let apart = self.documents[place + 1].time.saturating_sub(before);
        let (held, wanted) = match key.kind {
            OperatorKind::Join => (apart.saturating_abs() <= key.window, "|t1 - t2| <= T"),
            _ => (apart > 0 && apart <= key.window, "0 < t2 - t1 <= T"),
        };
        Line { depth: 0, text, held: Some(held), reason: format!("{wanted}; t2 - t1 = {}", duration(apart)) }
    }

    fn equality(&self, place: usize, edge: u32) -> Line {
        let edge = &self.population.parts().edges[edge];
        let sides =
            [(true, edge.left), (false, edge.right)].map(|(is_left, operand)| self.side(place, is_left, operand));
        let [left, right] = &sides;
        let text = format!("{} = {}", left.0, right.0);
        if self.documents.is_empty() {
            return Line { depth: 1, text, held: None, reason: String::new() };
        }
        let shared = left.1.intersection(&right.1).next();
        let reason = match shared {
            Some(value) => format!("both have {:?}", shortened(value)),
            None => {
                let some = |values: &BTreeSet<String>| {
                    let shown: Vec<String> =
                        values.iter().take(3).map(|value| format!("{:?}", shortened(value))).collect();
                    if shown.is_empty() { "nothing".into() } else { shown.join(", ") }
                };
                format!("left has {}, right has {}", some(&left.1), some(&right.1))
            }
        };
        Line { depth: 1, text, held: Some(shared.is_some()), reason }
    }

    /// An operand as text, and its values in the document of its block.
    fn side(&self, place: usize, is_left: bool, operand: OperandId) -> (String, BTreeSet<String>) {
        let parts = self.population.parts();
        let reading = parts.operands[operand].reading;
        let (block, definition) = self.population.origin(place, is_left, parts.operands[operand].definition);
        let path = parts.definitions[definition].from_root.map_or("?", |path| &self.population.paths().get(path).text);
        let text = match reading {
            Reading::Text(Normal::Exact) | Reading::Measure(_) | Reading::Whole(_) => path.to_owned(),
            Reading::Text(Normal::Spaces) => format!("normalize-space({path})"),
            Reading::Text(Normal::Lower) => format!("lower-case({path})"),
            Reading::Text(Normal::SpacesLower) => format!("lower-case(normalize-space({path}))"),
        };
        let own = parts.definitions[definition].operands.iter().find(|id| parts.operands[**id].reading == reading);
        let tuples = self.taken.get(block).into_iter().flat_map(|taken| &taken.tuples);
        let values = tuples.flat_map(|tuple| &tuple.values).filter(|value| Some(&value.operand) == own);
        (format!("block {} {text}", block + 1), values.map(|value| value.value.clone().into_owned()).collect())
    }
}

/// Whether the documents are joined when they are published by themselves, to a population of one subscription.
fn is_joined(alone: &Population, documents: &[GivenDocument<'_>]) -> bool {
    let mut state = State::new(Settings {
        lateness_us: i64::MAX,
        ahead_us: 0,
        ahead_us_by_stream: BTreeMap::new(),
        state_bytes: usize::MAX,
        memory_bytes: usize::MAX,
        results: false,
        cost_limit: alone.cost_limit(),
    });
    let taken = taken_apart(alone, documents);
    let messages = (0..).zip(documents).zip(taken).map(|((number, candidate), witnesses)| Message {
        number,
        stream: candidate.stream,
        id: candidate.id,
        time: candidate.time,
        version: alone.version(),
        arrival: i64::MAX,
        now: candidate.document.now(),
        witnesses,
    });
    let (wanted, mut outcome) = (Wanted { counts_only: false, output_bytes: u64::MAX }, Outcome::default());
    publish(alone, &mut state, &mut messages.collect::<Vec<_>>(), wanted, &mut outcome);
    outcome.notifications.iter().any(|(_, notification)| {
        notification.documents.iter().map(|id| &**id).eq(documents.iter().map(|candidate| candidate.id))
    })
}

fn shortened(value: &str) -> String {
    let mut shown: String = value.chars().take(SHOWN).collect();
    if shown.len() < value.len() {
        shown.push('…');
    }
    shown
}
