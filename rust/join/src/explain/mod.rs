//! Why documents do or do not satisfy a join.
//!
//! The verdict comes from publishing the documents to the join alone. The lines say what each part of the join sees.

mod choices;
mod misses;
mod pairs;
mod totals;
mod trial;

use crate::buckets::{Serial, serial_reason};
use crate::extract::witnesses::{Published, Witnesses, witnesses};
use crate::operators::totals::Judgement;
use crate::plan::parts::{OperandId, Reading, SourceId, SourceKind};
use crate::plan::population::Population;
use crate::plan::query::{LATER, QueryKey, Subscription};
use crate::time::duration;
use choices::Row;
use pairs::Operator;
use sardonyx_document::Document;
use sardonyx_query::syntax::xscl::ast::{Block, JoinQuery, Normal, OperatorKind, Quiet};
use std::cell::Cell;
use std::collections::BTreeSet;
use trial::{Trial, trial};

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
    /// Whether it does; None if no documents were given, or it was not evaluated.
    pub held: Option<bool>,
    /// Why, in words.
    pub reason: String,
}

impl Line {
    fn new(depth: u32, text: String, held: bool, reason: String) -> Line {
        Line { depth, text, held: Some(held), reason }
    }

    fn unjudged(depth: u32, text: String, reason: &str) -> Line {
        Line { depth, text, held: None, reason: reason.to_owned() }
    }
}

/// An explanation.
#[derive(Debug, Default)]
pub struct Explanation {
    /// Its lines.
    pub lines: Vec<Line>,
    /// Whether the documents are joined, see [`explain`]; None if none were given.
    pub joined: Option<bool>,
    /// Why it cannot be partitioned by key.
    pub serial: Option<Serial>,
}

/// Most characters of a value that are shown.
const SHOWN: usize = 60;

/// Most values of a list that are shown.
const LISTED: usize = 3;
/// Most dead letters that are shown, and most documents that a total does not count.
const FAILURES: usize = 10;
/// Most units of work for the lines that look at choices of nodes.
const WORK: u64 = 1_000_000;

/// The documents that explaining a subscription takes.
#[derive(Clone, Copy, Debug)]
pub struct Needed {
    /// How many: one for each block that is not absent.
    pub blocks: usize,
    /// Whether further documents matter: possible partners of `NEXT` and of an absence, or members of a total.
    pub takes_more: bool,
}

/// The documents that explaining a subscription takes.
pub fn needed(population: &Population, subscription: &Subscription) -> Needed {
    let keys = || subscription.steps.iter().map(|step| &population.queries()[*step].key);
    let rights = keys().filter(|key| key.left.is_some() && key.kind != OperatorKind::Absence).count();
    Needed { blocks: 1 + rights, takes_more: keys().any(|key| key.needs_time()) }
}

/// Explains a subscription; `documents` has none, or those that are [`needed`]. They are joined if the first of them,
/// each as the block of its place, give a notification once all are published and time has passed; a total has to
/// cross its threshold.
pub fn explain(population: &Population, subscription: &Subscription, documents: &[GivenDocument<'_>]) -> Explanation {
    let serial = serial_reason(population, subscription);
    let mut alone = Population::as_written(population.cost_limit());
    let mut registration = subscription.registration();
    // Results are not made here, so there is nothing to publish.
    registration.parsed.publish = None;
    alone.register([registration]);
    // Paths that are shared with other thresholds would neither show its own nor count by them.
    let has_bounds = subscription.steps.iter().any(|step| !population.queries()[*step].key.bounds.is_empty());
    let own = alone.find(&subscription.id);
    let tried = own.filter(|_| !documents.is_empty()).map(|own| trial(&alone, own, documents));
    let joined = tried.as_ref().map(|tried| tried.is_joined);
    let Trial { judgements, failures, .. } = tried.unwrap_or_default();
    let (population, subscription) = own.filter(|_| has_bounds).map_or((population, subscription), |own| (&alone, own));
    let taken = taken_apart(population, documents);
    let parsed = subscription.registration().parsed;
    let work = Work { population, subscription, blocks: &parsed.blocks, documents, taken, left: Cell::new(WORK) };
    let mut lines = work.lines(&parsed, &judgements);
    if let Some(Quiet { keys, period_us }) = &parsed.quiet {
        let keys: Vec<&str> = keys.iter().map(|key| &*key.name).collect();
        let by = if keys.is_empty() { String::new() } else { format!(" by {}", keys.join(", ")) };
        let text = format!("QUIET{by} for {}", period_us.map_or("ever".to_owned(), duration));
        let reason = "a result is suppressed if another one with its key is at most so much earlier";
        lines.push(Line::unjudged(0, text, reason));
    }
    lines.extend(failures.iter().take(FAILURES).map(|failure| {
        let id = failure.document_id.as_deref().unwrap_or(documents[failure.number as usize].id);
        Line::unjudged(0, format!("dead letter for {id:?}"), &failure.error.to_string())
    }));
    if work.left.get() == 0 {
        let reason = "the documents have too many combinations of nodes, so the parts above may miss some";
        lines.push(Line::unjudged(0, "this explanation is cut short".to_owned(), reason));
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
    blocks: &'w [Block],
    documents: &'w [GivenDocument<'d>],
    taken: Vec<Witnesses<'d>>,
    /// The work that is left for looking at choices of nodes.
    left: Cell<u64>,
}

impl Work<'_, '_> {
    fn lines(&self, parsed: &JoinQuery, judgements: &[Judgement]) -> Vec<Line> {
        let (first, is_given) = (&self.query(0).key, !self.documents.is_empty());
        if let Some(total) = &parsed.total {
            let keys: Vec<&str> = total.keys.iter().map(|key| &*key.name).collect();
            let by = if keys.is_empty() { String::new() } else { format!(" by {}", keys.join(", ")) };
            let text = format!("GROUP{by} within {} HAVING {}", self.window(0), total.having.text);
            let own = if is_given { totals::lines(text, total, judgements) } else { vec![Line::unjudged(0, text, "")] };
            let is_counted = |at: &usize| {
                self.roots(*at, first.right) > 0 && (!self.choices(0, *at).is_empty() || self.left.get() == 0)
            };
            let (counted, others): (Vec<usize>, Vec<usize>) = (0..self.documents.len()).partition(is_counted);
            let misses = (others.into_iter().take(FAILURES))
                .map(|at| Line::unjudged(1, format!("{:?} is not counted", self.documents[at].id), &self.miss(0, at)));
            return [vec![self.block_anywhere(0, first.right, counted.len())], misses.collect(), own].concat();
        }
        let mut lines = vec![self.block(0, first.left.unwrap_or(first.right))];
        let has_rows = is_given
            && (parsed.operators.iter().zip(0..)).any(|(own, place)| {
                own.condition.is_some() || own.lower_us.is_some() || self.query(place).key.needs_time()
            });
        let mut rows: Vec<Row<'_>> =
            if has_rows { self.choices(0, 0).into_iter().map(|choice| vec![choice]).collect() } else { Vec::new() };
        for (place, parsed) in parsed.operators.iter().enumerate() {
            let key = &self.query(place).key;
            let operator = Operator { work: self, place, condition: parsed.condition.as_ref() };
            if key.kind == OperatorKind::Absence && is_given {
                let found = (0..self.documents.len()).filter(|at| self.roots(*at, key.right) > 0).count();
                lines.push(Line { held: None, ..self.block_anywhere(place + 1, key.right, found) });
                let condition = operator.condition.map(|own| format!(" WHERE {}", own.text)).unwrap_or_default();
                let text = self.operator_text(place) + &condition;
                lines.extend(operator.explain_absence(text, &rows));
                break;
            }
            lines.extend([self.block(place + 1, key.right), self.time(place)]);
            lines.extend(self.same_document(place));
            let has_key = parsed.equalities[0].left.normal != Normal::Constant;
            lines.extend(key.edges.iter().filter(|_| has_key).map(|edge| self.equality(place, *edge)));
            if has_rows {
                rows = operator.explain_pairs(&rows, &mut lines);
            } else {
                lines.extend(operator.condition.map(|own| Line::unjudged(1, format!("WHERE {}", own.text), "")));
            }
        }
        lines
    }

    fn block_text(&self, block: usize, source: SourceId) -> String {
        let SourceKind::Pattern { stream, path } = &self.population.parts().sources[source].kind else {
            return String::new();
        };
        let path = &self.population.paths().get(*path).text;
        format!("block {}: {path} on {}", block + 1, stream.as_deref().unwrap_or("every stream"))
    }

    /// How many roots of a block a document has.
    fn roots(&self, document: usize, source: SourceId) -> usize {
        self.taken[document].tuples.iter().filter(|tuple| tuple.source == source).count()
    }

    /// A block that any of the documents may match, and that `found` of them do.
    fn block_anywhere(&self, block: usize, source: SourceId, found: usize) -> Line {
        let text = self.block_text(block, source);
        if self.documents.is_empty() {
            return Line::unjudged(0, text, "");
        }
        Line::new(0, text, found > 0, format!("in {found} of {} given documents", self.documents.len()))
    }

    /// A block in the document of its place.
    fn block(&self, block: usize, source: SourceId) -> Line {
        let text = self.block_text(block, source);
        let found = (block < self.documents.len()).then(|| self.roots(block, source));
        let reason = match found {
            None => String::new(),
            Some(0) => self.miss(block, block),
            Some(count) => format!("{count} in {:?}", self.documents[block].id),
        };
        Line { depth: 0, text, held: found.map(|count| count > 0), reason }
    }

    fn window(&self, place: usize) -> String {
        let QueryKey { lower, window, .. } = self.query(place).key;
        let upper = if window == i64::MAX { "INF".to_owned() } else { duration(window) };
        if lower == LATER { upper } else { format!("{} TO {upper}", duration(lower)) }
    }

    /// The operator at a place, with its window.
    fn operator_text(&self, place: usize) -> String {
        let key = &self.query(place).key;
        if key.is_look_back() {
            format!("{} within {}", key.kind.name().replace("FOLLOWED", "PRECEDED"), duration(-key.lower))
        } else {
            format!("{} within {}", key.kind.name(), self.window(place))
        }
    }

    fn time(&self, place: usize) -> Line {
        let key = &self.query(place).key;
        let text = self.operator_text(place);
        if self.documents.is_empty() {
            return Line { depth: 0, text, held: None, reason: String::new() };
        }
        let before = self.documents[..=place].iter().map(|candidate| candidate.time).max().unwrap_or_default();
        let apart = self.documents[place + 1].time.saturating_sub(before);
        let wanted = match (key.kind, key.lower) {
            (OperatorKind::Join, _) => "|t1 - t2| <= T".to_owned(),
            _ if key.is_look_back() => "-T <= t2 - t1 <= 0".to_owned(),
            (_, LATER) => "0 < t2 - t1 <= T".to_owned(),
            (_, lower) => format!("{} <= t2 - t1 <= T", duration(lower)),
        };
        Line::new(0, text, is_in_time(key, apart), format!("{wanted}; t2 - t1 = {}", duration(apart)))
    }

    /// A line if the document right of `JOIN` or `FOLLOWED BY` has the stream and id of one left of it.
    fn same_document(&self, place: usize) -> Option<Line> {
        let right = self.documents.get(place + 1).filter(|_| !self.query(place).key.needs_time())?;
        self.documents[..=place].iter().find(|left| (left.stream, left.id) == (right.stream, right.id))?;
        let reason = format!("both are {:?}, and documents with the same stream and id never join", right.id);
        Some(Line::new(1, "different documents".to_owned(), false, reason))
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
            Some(value) => format!("both have {}", quoted(value)),
            None => {
                let some = |values: &BTreeSet<String>| listed(values.iter().map(|value| quoted(value)));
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
            Reading::Text(Normal::Exact | Normal::Constant) | Reading::Measure(_) | Reading::Whole(_) => {
                path.to_owned()
            }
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

/// Whether a right document that comes `gap` later than the left side is within the window of an operator.
fn is_in_time(key: &QueryKey, gap: i64) -> bool {
    if key.kind == OperatorKind::Join {
        gap.saturating_abs() <= key.window
    } else {
        (key.lower..=key.window).contains(&gap)
    }
}

/// The beginning of a value, in quotation marks.
fn quoted(value: &str) -> String {
    let mut shown: String = value.chars().take(SHOWN).collect();
    if shown.len() < value.len() {
        shown.push('…');
    }
    format!("{shown:?}")
}

/// The first few items.
fn listed(mut items: impl Iterator<Item = String>) -> String {
    let shown: Vec<String> = items.by_ref().take(LISTED).collect();
    let more = if items.next().is_some() { ", …" } else { "" };
    if shown.is_empty() { "nothing".into() } else { shown.join(", ") + more }
}
