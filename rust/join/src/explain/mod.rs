//! Explains to a user why some documents do or do not satisfy a join.
//!
//! The verdict comes from the real engine, which runs the subscription alone on those documents (`trial.rs`). The lines
//! are computed separately, and show what each block, window, equality and condition sees. No live state is read or
//! changed.

mod choices;
mod misses;
mod operators;
mod totals;
mod trial;

use crate::buckets::{SerialReason, serial_reason};
use crate::extract::witnesses::{PublishedDocument, Witnesses, extract_witnesses};
use crate::operators::totals::inspect::TotalChange;
use crate::plan::parts::{OperandId, Reading, SourceId, SourceKind};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, STRICTLY_LATER};
use crate::plan::subscription::Subscription;
use crate::time::format_duration;
use choices::ChoiceRow;
use operators::OperatorExplainer;
use sardonyx_document::Document;
use sardonyx_query::syntax::xscl::ast::{Block, JoinQuery, Normal, OperatorKind, Quiet};
use std::cell::Cell;
use std::collections::BTreeSet;
use totals::total_lines;
use trial::{Trial, run_trial};

#[derive(Debug)]
pub struct GivenDocument<'d> {
    pub document: &'d Document,
    pub stream: Option<&'d str>,
    pub id: &'d str,
    pub time: i64,
    /// A hash of the content, from `digest_of`.
    pub digest: u64,
}

/// One requirement of the join, and whether the documents meet it.
#[derive(Clone, Debug)]
pub struct Line {
    /// The level of indentation, from 0.
    pub depth: u32,
    pub text: String,
    /// `None` if no documents were given, or the requirement was not evaluated.
    pub held: Option<bool>,
    pub reason: String,
}

impl Line {
    fn new(depth: u32, text: String, held: bool, reason: String) -> Line {
        Line { depth, text, held: Some(held), reason }
    }

    fn without_verdict(depth: u32, text: String, reason: &str) -> Line {
        Line { depth, text, held: None, reason: reason.to_owned() }
    }
}

#[derive(Debug, Default)]
pub struct Explanation {
    pub lines: Vec<Line>,
    /// The verdict, or `None` if no documents were given.
    pub joined: Option<bool>,
    /// Why the join cannot be partitioned by key on Spark.
    pub serial: Option<SerialReason>,
}

const MAX_SHOWN_CHARACTERS: usize = 60;

const MAX_LISTED_VALUES: usize = 3;
/// Also limits the listed documents that a total does not count.
const MAX_SHOWN_FAILURES: usize = 10;
/// The budget units for enumerating choices of nodes.
const COST_LIMIT: u64 = 1_000_000;

/// The documents that [`explain`] needs for a subscription.
#[derive(Clone, Copy, Debug)]
pub struct RequiredDocuments {
    /// One document for each block, except the awaited block of an absence.
    pub blocks: usize,
    /// Whether further documents matter: possible partners of `NEXT` and of an absence, or members of a total.
    pub takes_more: bool,
}

pub fn required_documents(population: &Population, subscription: &Subscription) -> RequiredDocuments {
    let keys = || subscription.steps.iter().map(|step| &population.queries()[*step].key);
    let rights = keys().filter(|key| key.left.is_some() && key.kind != OperatorKind::Absence).count();
    RequiredDocuments { blocks: 1 + rights, takes_more: keys().any(|key| key.has_deadlines()) }
}

/// Explains a subscription. `documents` is empty, or starts with one document for each of the [`required_documents`],
/// in the order of the blocks.
///
/// The verdict is true if those first documents give a notification after all documents are published and time has
/// passed. For a total, any crossing counts.
pub fn explain(population: &Population, subscription: &Subscription, documents: &[GivenDocument<'_>]) -> Explanation {
    let serial = serial_reason(population, subscription);
    let mut alone = Population::as_written(population.cost_limit());
    let mut registration = subscription.registration();
    // No XML is built here, so there is nothing to publish.
    registration.parsed.publish = None;
    alone.register([registration]);
    let isolated = alone.find(&subscription.id);
    let trial_result =
        isolated.filter(|_| !documents.is_empty()).map(|isolated| run_trial(&alone, isolated, documents));
    let joined = trial_result.as_ref().map(|trial_result| trial_result.is_joined);
    let Trial { changes, failures, .. } = trial_result.unwrap_or_default();
    // A shared path neither shows this subscription's conditions nor selects by them, so the isolated population is used.
    let (population, subscription) = isolated.map_or((population, subscription), |isolated| (&alone, isolated));
    let witnesses = extract_all(population, documents);
    let parsed = subscription.registration().parsed;
    let explainer = Explainer {
        population,
        subscription,
        blocks: &parsed.blocks,
        documents,
        witnesses,
        remaining: Cell::new(COST_LIMIT),
    };
    let mut lines = explainer.lines(&parsed, &changes);
    if let Some(Quiet { keys, period_us }) = &parsed.quiet {
        let keys: Vec<&str> = keys.iter().map(|key| &*key.name).collect();
        let by = if keys.is_empty() { String::new() } else { format!(" by {}", keys.join(", ")) };
        let text = format!("QUIET{by} for {}", period_us.map_or("ever".to_owned(), format_duration));
        let reason = "a result is suppressed if another one with its key is at most so much earlier";
        lines.push(Line::without_verdict(0, text, reason));
    }
    lines.extend(failures.iter().take(MAX_SHOWN_FAILURES).map(|failure| {
        let id = failure.document_id.as_deref().unwrap_or(documents[failure.number as usize].id);
        Line::without_verdict(0, format!("dead letter for {id:?}"), &failure.error.to_string())
    }));
    if explainer.remaining.get() == 0 {
        let reason = "the documents have too many combinations of nodes, so the parts above may miss some";
        lines.push(Line::without_verdict(0, "this explanation is cut short".to_owned(), reason));
    }
    Explanation { lines, joined, serial }
}

fn extract_all<'d>(population: &Population, documents: &[GivenDocument<'d>]) -> Vec<Witnesses<'d>> {
    let mut worker = population.worker();
    let witnesses = documents
        .iter()
        .map(|candidate| {
            let published =
                PublishedDocument { document: candidate.document, stream: candidate.stream, is_derived: false };
            extract_witnesses(population, &mut worker, published, None)
        })
        .collect();
    population.return_worker(worker);
    witnesses
}

/// The inputs from which the lines of one explanation are built. `witnesses` corresponds to `documents`.
struct Explainer<'w, 'd> {
    population: &'w Population,
    subscription: &'w Subscription,
    blocks: &'w [Block],
    documents: &'w [GivenDocument<'d>],
    witnesses: Vec<Witnesses<'d>>,
    remaining: Cell<u64>,
}

impl Explainer<'_, '_> {
    fn lines(&self, parsed: &JoinQuery, changes: &[TotalChange]) -> Vec<Line> {
        let (first, is_given) = (&self.query(0).key, !self.documents.is_empty());
        if let Some(total) = &parsed.total {
            let keys: Vec<&str> = total.keys.iter().map(|key| &*key.name).collect();
            let by = if keys.is_empty() { String::new() } else { format!(" by {}", keys.join(", ")) };
            let text = format!("GROUP{by} within {} HAVING {}", self.window_text(0), total.having.text);
            let history =
                if is_given { total_lines(text, total, changes) } else { vec![Line::without_verdict(0, text, "")] };
            let is_counted = |at: &usize| {
                self.root_count(*at, first.right) > 0 && (!self.choices(0, *at).is_empty() || self.remaining.get() == 0)
            };
            let (counted, others): (Vec<usize>, Vec<usize>) = (0..self.documents.len()).partition(is_counted);
            let misses = (others.into_iter().take(MAX_SHOWN_FAILURES)).map(|at| {
                Line::without_verdict(
                    1,
                    format!("{:?} is not counted", self.documents[at].id),
                    &self.why_no_match(0, at),
                )
            });
            return [vec![self.any_document_line(0, first.right, counted.len())], misses.collect(), history].concat();
        }
        let mut lines = vec![self.block_line(0, first.left.unwrap_or(first.right))];
        let has_rows = is_given
            && (parsed.operators.iter().zip(0..)).any(|(operator, step)| {
                let key = &self.query(step).key;
                let is_tied =
                    || self.documents.iter().take(step + 1).any(|left| left.time == self.documents[step + 1].time);
                operator.condition.is_some()
                    || key.has_lower_bound()
                    || key.has_deadlines()
                    || (key.min_gap == 0 && is_tied())
            });
        let mut rows: Vec<ChoiceRow<'_>> =
            if has_rows { self.choices(0, 0).into_iter().map(|choice| vec![choice]).collect() } else { Vec::new() };
        for (step, parsed) in parsed.operators.iter().enumerate() {
            let key = &self.query(step).key;
            let operator = OperatorExplainer { explainer: self, step, condition: parsed.condition.as_ref() };
            if key.kind == OperatorKind::Absence && is_given {
                let found = (0..self.documents.len()).filter(|at| self.root_count(*at, key.right) > 0).count();
                lines.push(Line { held: None, ..self.any_document_line(step + 1, key.right, found) });
                let condition =
                    operator.condition.map(|condition| format!(" WHERE {}", condition.text)).unwrap_or_default();
                let text = self.operator_text(step) + &condition;
                lines.extend(operator.explain_absence(text, &rows));
                break;
            }
            lines.extend([self.block_line(step + 1, key.right), self.window_line(step)]);
            lines.extend(self.same_document_line(step));
            let has_key = parsed.equalities[0].left.normal != Normal::Constant;
            lines.extend(key.edges.iter().filter(|_| has_key).map(|edge| self.equality_line(step, *edge)));
            if has_rows {
                rows = operator.explain_pairs(&rows, &mut lines);
            } else {
                lines.extend(
                    operator
                        .condition
                        .map(|condition| Line::without_verdict(1, format!("WHERE {}", condition.text), "")),
                );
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

    fn root_count(&self, document: usize, source: SourceId) -> usize {
        self.witnesses[document].tuples.iter().filter(|tuple| tuple.source == source).count()
    }

    /// The line for a block that any document may match, and that `found` documents do.
    fn any_document_line(&self, block: usize, source: SourceId, found: usize) -> Line {
        let text = self.block_text(block, source);
        if self.documents.is_empty() {
            return Line::without_verdict(0, text, "");
        }
        Line::new(0, text, found > 0, format!("in {found} of {} given documents", self.documents.len()))
    }

    /// The line for a block that the document at the same position must match.
    fn block_line(&self, block: usize, source: SourceId) -> Line {
        let text = self.block_text(block, source);
        let found = (block < self.documents.len()).then(|| self.root_count(block, source));
        let reason = match found {
            None => String::new(),
            Some(0) => self.why_no_match(block, block),
            Some(count) => format!("{count} in {:?}", self.documents[block].id),
        };
        Line { depth: 0, text, held: found.map(|count| count > 0), reason }
    }

    fn window_text(&self, step: usize) -> String {
        let QueryKey { named_min_gap: lower, window, .. } = self.query(step).key;
        let upper = if window == i64::MAX { "INF".to_owned() } else { format_duration(window) };
        if lower == 0 { upper } else { format!("{} TO {upper}", format_duration(lower)) }
    }

    fn operator_text(&self, step: usize) -> String {
        let key = &self.query(step).key;
        if key.is_look_back() {
            format!("{} within {}", key.kind.name().replace("FOLLOWED", "PRECEDED"), format_duration(-key.min_gap))
        } else {
            format!("{} within {}", key.kind.name(), self.window_text(step))
        }
    }

    fn window_line(&self, step: usize) -> Line {
        let key = &self.query(step).key;
        let text = self.operator_text(step);
        if self.documents.is_empty() {
            return Line { depth: 0, text, held: None, reason: String::new() };
        }
        let before = self.documents[..=step].iter().map(|candidate| candidate.time).max().unwrap_or_default();
        let gap = self.documents[step + 1].time.saturating_sub(before);
        let wanted = match (key.kind, key.min_gap) {
            (OperatorKind::Join, _) => "|t1 - t2| <= T".to_owned(),
            _ if key.is_look_back() => "-T <= t2 - t1 <= 0".to_owned(),
            (_, 0) => "0 <= t2 - t1 <= T".to_owned(),
            (_, STRICTLY_LATER) => "0 < t2 - t1 <= T".to_owned(),
            (_, lower) => format!("{} <= t2 - t1 <= T", format_duration(lower)),
        };
        Line::new(0, text, is_in_time(key, gap), format!("{wanted}; t2 - t1 = {}", format_duration(gap)))
    }

    /// Returns a line if the right document of `JOIN` or `FOLLOWED BY` is a copy of a left document.
    fn same_document_line(&self, step: usize) -> Option<Line> {
        let right = self.documents.get(step + 1).filter(|_| !self.query(step).key.has_deadlines())?;
        let identity = (right.stream, right.id, right.digest);
        self.documents[..=step].iter().find(|left| (left.stream, left.id, left.digest) == identity)?;
        let reason = format!(
            "both are {:?}, with the same stream and content, and a document never pairs with itself",
            right.id
        );
        Some(Line::new(1, "different documents".to_owned(), false, reason))
    }

    fn equality_line(&self, step: usize, edge: u32) -> Line {
        let edge = &self.population.parts().edges[edge];
        let sides = [(true, edge.left), (false, edge.right)]
            .map(|(is_left, operand)| self.describe_operand(step, is_left, operand));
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

    /// Returns the text of an operand, and its values in the document of its block.
    fn describe_operand(&self, step: usize, is_left: bool, operand: OperandId) -> (String, BTreeSet<String>) {
        let parts = self.population.parts();
        let reading = parts.operands[operand].reading;
        let (block, pattern_node) =
            self.population.origin(&self.subscription.steps[..step], is_left, parts.operands[operand].pattern_node);
        let path =
            parts.pattern_nodes[pattern_node].absolute_path.map_or("?", |path| &self.population.paths().get(path).text);
        let text = match reading {
            Reading::Text(Normal::Exact | Normal::Constant)
            | Reading::Measure(_)
            | Reading::Verbatim(_)
            | Reading::Members(_)
            | Reading::Test(_) => path.to_owned(),
            Reading::Mention(paths) => {
                let path = &self.population.paths().get(paths.path).text;
                format!(
                    "the {} in {}",
                    if paths.has_texts { "words" } else { "names" },
                    path.replace("self::node()/", "")
                )
            }
            Reading::Text(Normal::Spaces) => format!("normalize-space({path})"),
            Reading::Text(Normal::Lower) => format!("lower-case({path})"),
            Reading::Text(Normal::SpacesLower) => format!("lower-case(normalize-space({path}))"),
            Reading::Text(Normal::Reference) => format!("sx:reference({path})"),
        };
        let block_operand =
            parts.pattern_nodes[pattern_node].operands.iter().find(|id| parts.operands[**id].reading == reading);
        let tuples = self.witnesses.get(block).into_iter().flat_map(|witnesses| &witnesses.tuples);
        let values = tuples.flat_map(|tuple| &tuple.values).filter(|value| Some(&value.operand) == block_operand);
        (format!("block {} {text}", block + 1), values.map(|value| value.value.to_string()).collect())
    }
}

/// Whether a right document that comes `gap` later than the left side is within the window of an operator.
fn is_in_time(key: &QueryKey, gap: i64) -> bool {
    if key.kind == OperatorKind::Join {
        gap.saturating_abs() <= key.window
    } else {
        (key.min_gap..=key.window).contains(&gap)
    }
}

/// The beginning of a value, in quotation marks.
fn quoted(value: &str) -> String {
    let mut shown: String = value.chars().take(MAX_SHOWN_CHARACTERS).collect();
    if shown.len() < value.len() {
        shown.push('…');
    }
    format!("{shown:?}")
}

/// Joins the first few items with commas.
fn listed(mut items: impl Iterator<Item = String>) -> String {
    let shown: Vec<String> = items.by_ref().take(MAX_LISTED_VALUES).collect();
    let more = if items.next().is_some() { ", …" } else { "" };
    if shown.is_empty() { "nothing".into() } else { shown.join(", ") + more }
}
