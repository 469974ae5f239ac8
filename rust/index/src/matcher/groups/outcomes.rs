//! Turns the values of a subject into the *outcome* of each of its tests: the codes of the constants that pass.
//!
//! A subject is read when the first group needs it at a context node. All groups and columns then share its outcomes.
//! If an ancestor determines the subject, such as the header of many records, the nodes below it share them too.

use super::owners::{RepeatedOwner, RepeatedOwners};
use super::values::{BYTES_PER_UNIT, Certainty, SubjectReader, Value};
use crate::matcher::verify::{DOCUMENT_NODE, LazyVerifier};
use crate::pattern::conditions::Test;
use crate::segment::SegmentView;
use crate::segment::constants::{EncodedConstant, StoredConstant};
use crate::segment::groups::{Groups, SubjectRecord, span};
use sardonyx_document::NodeId;
use sardonyx_query::eval::compare_numbers;
use sardonyx_query::eval::tree_axes::Visits;
use sardonyx_query::ir::cells::{CompareOp, ConstantRef};
use sardonyx_query::library::xpath1_number::to_number;
use smallvec::SmallVec;

/// The constants of a test that the values at a node pass.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Outcome {
    #[default]
    Nothing,
    Everything,
    /// The ranks up to and including this one.
    UpTo(u32),
    /// The test's [codes](OutcomeCache::codes).
    Among,
    /// All codes except the test's.
    Except,
}

/// A document, the node that determines the values of a subject there, and the chosen node of its owner.
type ReadingPlace = (u64, Option<NodeId>, Option<u32>);

#[derive(Clone, Debug, Default)]
struct SubjectState {
    read_at: ReadingPlace,
    certainty: Certainty,
    owner_nodes: u32,
    /// The units that the subject has cost in that document.
    spent: u64,
}

/// One worker's outcomes at the current context node.
#[derive(Debug, Default)]
pub(super) struct OutcomeCache {
    document_number: u64,
    subjects: Vec<SubjectState>,
    outcomes: Vec<Outcome>,
    /// For each test, the codes of the constants that the values have found, ascending.
    pub(super) codes: Vec<Vec<u32>>,
}

impl OutcomeCache {
    pub(super) fn begin_document(&mut self, groups: &Groups<'_>) {
        self.document_number += 1;
        self.codes.resize(groups.tests.len(), Vec::new());
        self.subjects.resize(groups.subjects.len(), SubjectState::default());
        self.outcomes.resize(groups.tests.len(), Outcome::Nothing);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.subjects.capacity() * size_of::<SubjectState>()
            + self.outcomes.capacity() * size_of::<Outcome>()
            + self.codes.iter().map(|codes| size_of_val(codes) + codes.capacity() * size_of::<u32>()).sum::<usize>()
    }
}

/// Finds the outcomes of tests at the context nodes of one document, and counts their cost.
pub(super) struct Outcomes<'o, 'a> {
    pub(super) groups: Groups<'a>,
    pub(super) view: &'a SegmentView<'a>,
    pub(super) verifier: &'o mut LazyVerifier<'a>,
    pub(super) cache: &'o mut OutcomeCache,
    pub(super) values: Vec<Value<'a>>,
    pub(super) node: NodeId,
    /// The owners of the pooled subjects that were asked for at the node.
    pub(super) repeated: RepeatedOwners,
    /// The units that one subject may spend at all nodes together.
    pub(super) subject_allowance: u64,
    /// The units that all groups may still spend.
    pub(super) left: u64,
}

impl Outcomes<'_, '_> {
    #[inline]
    pub(super) fn charge(&mut self, units: u64) {
        self.left = self.left.saturating_sub(units);
    }

    /// The outcome of a test at the current node. It has no meaning if the subject is unknown or has failed.
    #[inline]
    pub(super) fn of(&mut self, test: u32) -> (Certainty, Outcome) {
        let subject = self.groups.tests[test as usize].subject as usize;
        let SubjectRecord { anchor_levels, owner_number: number, .. } = self.groups.subjects[subject];
        let owner = self.repeated.iter().find(|owner| owner.number == number).copied();
        let read_at = (self.cache.document_number, self.anchor(anchor_levels), owner.and_then(|owner| owner.chosen));
        if self.cache.subjects[subject].read_at != read_at {
            self.read(subject, read_at);
        }
        let SubjectState { certainty, owner_nodes: node_count, .. } = self.cache.subjects[subject];
        if certainty == Certainty::Pooled && owner.is_none() {
            self.repeated.push(RepeatedOwner { number, node_count, chosen: None });
        }
        (certainty, self.cache.outcomes[test as usize])
    }

    /// The node that determines a subject at the current node. Beyond the document node there is no ancestor, and all
    /// context nodes that lack one have the same values.
    #[inline]
    fn anchor(&self, levels: u32) -> Option<NodeId> {
        let parent = |node: NodeId, _| (node != DOCUMENT_NODE).then(|| self.verifier.document.node(node).parent);
        if levels == u32::MAX { None } else { (0..levels).try_fold(self.node, parent) }
    }

    #[inline(never)]
    fn read(&mut self, subject: usize, read_at: ReadingPlace) {
        let Groups { subjects, subject_cells, subject_constants, .. } = self.groups;
        let state = &self.cache.subjects[subject];
        let spent = if state.read_at.0 == read_at.0 { state.spent } else { 0 };
        let allowance = self.subject_allowance.saturating_sub(spent).min(self.left);
        let stored_constants = &subject_constants[span(subjects, subject, |subject| subject.first_constant)];
        let constants: SmallVec<ConstantRef<'_>, 4> =
            stored_constants.iter().map(|constant| self.view.decode(*constant)).collect();
        self.values.clear();
        let mut reader = SubjectReader {
            document: self.verifier.document,
            symbols: self.verifier.symbols,
            verifier: self.verifier,
            cells: subject_cells,
            constants: &constants,
            allowance: Visits::new(allowance),
            values: &mut self.values,
        };
        let (mut certainty, owner_nodes) = reader.read(&subjects[subject], self.node, read_at.2);
        let mut left = reader.allowance.left();
        for test in span(subjects, subject, |subject| subject.first_test) {
            let kind = self.groups.tests[test].test.get();
            let cost = self.values.iter().map(|value| self.cost_of(kind, value)).sum::<usize>() as u64;
            if certainty == Certainty::Unknown || cost > left {
                certainty = Certainty::Unknown;
                break;
            }
            self.cache.outcomes[test] = self.outcome(test, kind);
            left = left.saturating_sub(cost + self.cache.codes[test].len() as u64);
        }
        self.charge(allowance - left);
        self.cache.subjects[subject] =
            SubjectState { read_at, certainty, owner_nodes, spent: spent + allowance - left };
    }

    fn cost_of(&self, test: Test, value: &Value<'_>) -> usize {
        match (test, value) {
            (Test::Text(_) | Test::StartsWith, Value::Text(text)) => {
                1 + text.len().min(self.view.longest_string()) / BYTES_PER_UNIT
            }
            (_, Value::Text(text)) => 1 + text.len() / BYTES_PER_UNIT,
            (_, Value::Number(_)) => 1,
        }
    }

    /// Compares the current values with the constants of a test.
    fn outcome(&mut self, test: usize, kind: Test) -> Outcome {
        let codes = &mut self.cache.codes[test];
        codes.clear();
        if self.values.is_empty() {
            return Outcome::Nothing;
        }
        let dictionary = self.groups.dictionary(test);
        let strings = self.view.strings();
        let numbers = self.values.iter().map(|value| match value {
            Value::Number(number) => *number,
            Value::Text(text) => to_number(text),
        });
        let texts =
            self.values.iter().filter_map(|value| if let Value::Text(text) = value { Some(&**text) } else { None });
        let mut has_other_value = false;
        match kind {
            Test::Truth => return Outcome::Everything,
            Test::Number(op) if kind.order().is_some() => {
                // `min` and `max` ignore NaN, which passes no order comparison.
                let best = numbers.fold(f64::NAN, if is_upper_bound(op) { f64::min } else { f64::max });
                return passing_ranks(dictionary, |constant| compare_numbers(op, best, constant.as_number()));
            }
            Test::Text(op) if kind.order().is_some() => {
                let best = if is_upper_bound(op) { texts.min() } else { texts.max() }.unwrap_or_default();
                return passing_ranks(dictionary, |constant| {
                    let order = best.as_bytes().cmp(strings.bytes_of(constant.as_string().unwrap_or_default()));
                    compare_numbers(op, f64::from(order as i8), 0.0)
                });
            }
            Test::Number(_) => {
                for number in numbers {
                    let at = dictionary.partition_point(|constant| constant.as_number() < number);
                    let is_known = dictionary.get(at).is_some_and(|constant| constant.as_number() == number);
                    codes.extend(is_known.then_some(at as u32));
                    has_other_value |= !is_known;
                }
            }
            Test::Text(_) => {
                for code in texts.map(|text| self.view.find_string(text)) {
                    codes.extend(code);
                    has_other_value |= code.is_none();
                }
            }
            Test::Contains | Test::StartsWith => {
                let searcher = self.groups.searcher(test, strings);
                for text in texts.map(str::as_bytes) {
                    if kind == Test::Contains {
                        searcher.scan(text, &strings, |constant, _| codes.push(constant));
                    } else {
                        searcher.prefixes(text, &strings, |constant| codes.push(constant));
                    }
                    // Many texts may each contain many constants, so the list is kept free of repetitions.
                    if codes.len() > 2 * dictionary.len() {
                        sort_distinct(codes);
                    }
                }
            }
        }
        sort_distinct(codes);
        match kind.is_unequal() {
            // Of two different values, at least one differs from any constant.
            true if has_other_value || codes.len() > 1 => Outcome::Everything,
            true => Outcome::Except,
            false if codes.is_empty() => Outcome::Nothing,
            false => Outcome::Among,
        }
    }
}

fn is_upper_bound(op: CompareOp) -> bool {
    matches!(op, CompareOp::Less | CompareOp::LessEqual)
}

/// The outcome of an order comparison, whose dictionary begins with the constants that pass.
fn passing_ranks(dictionary: &[StoredConstant], passes: impl Fn(&StoredConstant) -> bool) -> Outcome {
    match dictionary.partition_point(passes) {
        0 => Outcome::Nothing,
        count if count == dictionary.len() => Outcome::Everything,
        count => Outcome::UpTo(count as u32 - 1),
    }
}

fn sort_distinct(codes: &mut Vec<u32>) {
    codes.sort_unstable();
    codes.dedup();
}
