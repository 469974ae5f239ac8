//! Warns of values that a `WHERE` cannot convert, such as the price `1,50`.
//!
//! A comparison with such a value silently fails. The plan knows which conversions each form applies
//! (`plan/conditions/expression/conversions.rs`), and each new verbatim value is tested against them. Scans of all
//! forms or subscriptions are amortised over the checked values, so that bad data or frequent edits do not slow down
//! joining.

use crate::plan::conditions::{Conversion, ExpectedTexts, Form};
use crate::plan::parts::{OperandId, QueryId, SourceKind};
use crate::plan::patterns::verbatim::{typed_parts, verbatim_texts};
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{AtomicType, parse_double};
use sardonyx_query::lint::converter::Converter;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;

/// After an edit, the forms are scanned again only once one value has been checked for every this many forms.
const FORMS_PER_VALUE: usize = 16;
/// The event time after a warning in which the same conversion gives no further warning: one hour.
const WARNING_INTERVAL_US: i64 = 3_600_000_000;
/// A warning scans all subscriptions, so it is repeated only once one value has been checked for every this many
/// subscriptions.
const SUBSCRIPTIONS_PER_VALUE: usize = 16;

const NOT_A_NUMBER: &str = "NaN";

type OperandConversion = (OperandId, Conversion);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Misreading {
    /// XPath 1.0 reads a date or a time as a number, so the query is at fault.
    DateAsNumber,
    /// Any other text that a conversion cannot read.
    Unreadable,
}

#[derive(Debug)]
struct LastWarning {
    time: i64,
    version: u64,
    /// [`UnreadableValues::checked_count`] at the time of the warning.
    checked_count: usize,
}

/// Checks values as their tuples are created, and collects the warnings for the engine. It is not saved.
#[derive(Debug, Default)]
pub(crate) struct UnreadableValues {
    /// The conversions of all conditions, by the operand of a block that they read.
    conversions: HashMap<OperandId, SmallVec<[Conversion; 1]>, FixedState>,
    /// The population version that `conversions` was built from.
    version: Option<u64>,
    checked_count: usize,
    /// The value of `checked_count` when `conversions` was built.
    synced_at: usize,
    warned: HashMap<(OperandConversion, Misreading), LastWarning, FixedState>,
    /// The pending warnings, each with the id of its subscription.
    pub(crate) unreported: Vec<(Misreading, Arc<str>)>,
}

/// Whether a text begins like `2026-05` or `13:30`.
fn is_date(text: &str) -> bool {
    let digits = |bytes: &[&u8]| bytes.iter().all(|byte| byte.is_ascii_digit());
    match text.trim_start().as_bytes() {
        [a, b, c, d, b'-', e, f, ..] => digits(&[a, b, c, d, e, f]),
        [a, b, b':', c, d, ..] => digits(&[a, b, c, d]),
        _ => false,
    }
}

/// Whether a text is digits with at most one point among them, as most numbers are.
fn is_plain_number(text: &str) -> bool {
    let mut others = text.bytes().filter(|byte| !byte.is_ascii_digit());
    others.next().is_none_or(|first| first == b'.' && text.len() > 1 && others.next().is_none())
}

fn misreading(conversion: Conversion, text: &str) -> Option<Misreading> {
    let is_unreadable = match conversion {
        Conversion::Computed { is_typed: false } => text == NOT_A_NUMBER,
        Conversion::Computed { is_typed: true } => {
            typed_parts(text).is_none_or(|(kind, text)| kind.is_numeric() && text == NOT_A_NUMBER)
        }
        Conversion::Texts { is_typed, converter, expected } => {
            let is_text = |(kind, _): &(AtomicType, &str)| matches!(kind, AtomicType::Untyped | AtomicType::String);
            let text = if is_typed { typed_parts(text).filter(is_text)?.1 } else { text };
            match converter {
                _ if text.is_empty() => expected < ExpectedTexts::Empty,
                Some(Converter::XPath1) if is_plain_number(text) => false,
                _ if text.trim().is_empty() => expected < ExpectedTexts::Blank,
                Some(Converter::XPath1) if is_date(text) => return Some(Misreading::DateAsNumber),
                Some(Converter::XPath1) if expected < ExpectedTexts::Words => to_number(text).is_nan(),
                Some(Converter::Number) if expected < ExpectedTexts::Words => parse_double(text).is_none(),
                Some(converter) => converter.fault(text, Evaluator::without_document(0).document()).is_some(),
                None => false,
            }
        }
    };
    is_unreadable.then_some(Misreading::Unreadable)
}

/// Given an operand of the partial matches of `step`, returns the operand that its value is copied from. Returns `None`
/// for the operand of a block, where values are checked.
fn copied_from(population: &Population, step: QueryId, operand: OperandId) -> Option<OperandId> {
    let (parts, step) = (population.parts(), &population.queries()[step]);
    let (copy, reading) =
        (&parts.pattern_nodes[parts.operands[operand].pattern_node].key, parts.operands[operand].reading);
    step.partial_match_source.filter(|source| *source == copy.source)?;
    let origin = &parts.pattern_nodes[step.key.outputs[copy.path as usize].pattern_node];
    origin.operands.iter().copied().find(|candidate| parts.operands[*candidate].reading == reading)
}

impl UnreadableValues {
    /// Checks a verbatim value of a document with the timestamp `time`.
    pub(crate) fn check(&mut self, population: &Population, operand: OperandId, value: &str, time: i64) {
        self.checked_count += 1;
        if self.version != Some(population.version()) {
            self.sync_with(population);
        }
        let Some(conversions) = self.conversions.get(&operand) else { return };
        let found = conversions.iter().filter_map(|conversion| {
            let found = verbatim_texts(value).find_map(|text| misreading(*conversion, text));
            found.map(|misreading| (*conversion, misreading))
        });
        for (conversion, misreading) in found.collect::<Vec<_>>() {
            self.warn(population, (operand, conversion), misreading, time);
        }
    }

    fn sync_with(&mut self, population: &Population) {
        if self.version.is_some() && self.checked_count - self.synced_at < population.forms().len() / FORMS_PER_VALUE {
            return;
        }
        (self.version, self.synced_at) = (Some(population.version()), self.checked_count);
        self.conversions.clear();
        let (parts, mut seen) = (population.parts(), HashSet::<_, FixedState>::default());
        let mut open: VecDeque<_> = population.forms().iter().flat_map(Form::conversions).collect();
        while let Some((operand, conversion)) = open.pop_front() {
            let source = &parts.sources[parts.pattern_nodes[parts.operands[operand].pattern_node].key.source];
            let origin = |step: &QueryId| Some((copied_from(population, *step, operand)?, conversion));
            match &source.kind {
                _ if !seen.insert((operand, conversion)) => {}
                SourceKind::Pattern { .. } => self.conversions.entry(operand).or_default().push(conversion),
                SourceKind::PartialMatches(step) => open.extend(origin(step)),
                SourceKind::StepGroup { .. } => open.extend(source.grouped_steps.values().filter_map(origin)),
            }
        }
        self.warned.retain(|((operand, _), _), _| self.conversions.contains_key(operand));
    }

    fn warn(&mut self, population: &Population, conversion: OperandConversion, misreading: Misreading, time: i64) {
        if let Some(last) = self.warned.get(&(conversion, misreading)) {
            let is_due = misreading == Misreading::Unreadable && time >= last.time.saturating_add(WARNING_INTERVAL_US);
            let is_paid = self.checked_count - last.checked_count >= population.len() / SUBSCRIPTIONS_PER_VALUE;
            if !is_paid || (!is_due && last.version == population.version()) {
                return;
            }
        }
        let warned = LastWarning { time, version: population.version(), checked_count: self.checked_count };
        self.warned.insert((conversion, misreading), warned);
        // Many subscriptions share a form, which is analysed once.
        let mut forms: HashMap<*const Form, Vec<OperandConversion>, FixedState> = HashMap::default();
        let mut converts = |steps: &[QueryId]| {
            let trace = |operand, step: &QueryId| copied_from(population, *step, operand).unwrap_or(operand);
            steps.iter().filter_map(|id| population.queries()[*id].key.condition.as_ref()).any(|condition| {
                let of_form =
                    forms.entry(Arc::as_ptr(&condition.form)).or_insert_with(|| condition.form.conversions().collect());
                of_form.iter().any(|(operand, applied)| (steps.iter().rfold(*operand, trace), *applied) == conversion)
            })
        };
        let affected = population.subscriptions().iter().filter(|(_, subscription)| converts(&subscription.steps));
        self.unreported.extend(affected.map(|(_, subscription)| (misreading, subscription.id.clone())));
    }
}
