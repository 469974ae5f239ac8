//! Values that a `WHERE` cannot read. A comparison with such a value does not hold, so its subscription is warned.

use crate::plan::conditions::{Conversion, Expected, Form};
use crate::plan::parts::{OperandId, QueryId, SourceKind};
use crate::plan::population::Population;
use crate::plan::whole::{typed_parts, whole_texts};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{AtomicType, parse_double};
use sardonyx_query::lint::converter::Converter;
use smallvec::SmallVec;
use std::sync::Arc;

/// After an edit, there must have been one value for so many forms before the forms are read again.
const FORMS_OF_A_VALUE: usize = 16;
/// After a warning, the same conversion gives no other for so long, by the timestamps of the documents.
const PAUSE_US: i64 = 3_600_000_000;
/// Finding the subscriptions reads all of them, so between two warnings there must have been one value for so many.
const SUBSCRIPTIONS_OF_A_VALUE: usize = 16;

/// The text of NaN in a whole value.
const NOT_A_NUMBER: &str = "NaN";

/// An operand, and how a condition converts its values.
type Converted = (OperandId, Conversion);

/// What is wrong with a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Misreading {
    /// XPath 1.0 reads a date or a time as a number, so the query is at fault.
    DateAsNumber,
    /// Any other text that a conversion cannot read.
    Unreadable,
}

/// The last warning about one conversion.
#[derive(Debug)]
struct Warned {
    time: i64,
    version: u64,
    /// [`UnreadableValues::values`] at that time.
    values: usize,
}

/// Finds the subscriptions that are warned of such values.
#[derive(Debug, Default)]
pub(crate) struct UnreadableValues {
    /// The conversions of all conditions, by the operand of a block that they read.
    conversions: HashMap<OperandId, SmallVec<[Conversion; 1]>, FixedState>,
    /// The version of the population that these are of.
    version: Option<u64>,
    /// How many values have been checked: in all, and before that version was read.
    values: usize,
    followed_at: usize,
    warned: HashMap<(Converted, Misreading), Warned, FixedState>,
    /// The subscriptions that have yet to be warned.
    pub(crate) new: Vec<(Misreading, Arc<str>)>,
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
                _ if text.is_empty() => expected < Expected::Empty,
                Some(Converter::XPath1) if is_plain_number(text) => false,
                _ if text.trim().is_empty() => expected < Expected::Blank,
                Some(Converter::XPath1) if is_date(text) => return Some(Misreading::DateAsNumber),
                Some(Converter::XPath1) if expected < Expected::Words => to_number(text).is_nan(),
                Some(Converter::Number) if expected < Expected::Words => parse_double(text).is_none(),
                Some(converter) => converter.fault(text, Evaluator::without_document(0).document()).is_some(),
                None => false,
            }
        }
    };
    is_unreadable.then_some(Misreading::Unreadable)
}

/// The conversions of a form. If a chain has passed a node on, they name the operand of that node's block.
fn conversions_of(population: &Population, form: &Form) -> impl Iterator<Item = Converted> {
    let parts = population.parts();
    form.conversions().filter_map(move |(operand, conversion)| {
        let (mut definition, reading) = (parts.operands[operand].definition, parts.operands[operand].reading);
        while let SourceKind::Found(query) = parts.sources[parts.definitions[definition].key.source].kind {
            let place = parts.definitions[definition].key.path as usize;
            definition = population.queries()[query].key.outputs[place].definition;
        }
        let mut operands = parts.definitions[definition].operands.iter().copied();
        Some((operands.find(|own| parts.operands[*own].reading == reading)?, conversion))
    })
}

impl UnreadableValues {
    /// Checks a [whole](crate::plan::whole) value of a document with a timestamp.
    pub(super) fn check(&mut self, population: &Population, operand: OperandId, value: &str, time: i64) {
        self.values += 1;
        if self.version != Some(population.version()) {
            self.follow(population);
        }
        let Some(conversions) = self.conversions.get(&operand) else { return };
        let found = conversions.iter().filter_map(|own| {
            whole_texts(value).find_map(|text| misreading(*own, text)).map(|misreading| (*own, misreading))
        });
        for (conversion, misreading) in found.collect::<Vec<_>>() {
            self.warn(population, (operand, conversion), misreading, time);
        }
    }

    fn follow(&mut self, population: &Population) {
        if self.version.is_some() && self.values - self.followed_at < population.forms().len() / FORMS_OF_A_VALUE {
            return;
        }
        (self.version, self.followed_at) = (Some(population.version()), self.values);
        self.conversions.clear();
        for (operand, conversion) in population.forms().iter().flat_map(|form| conversions_of(population, form)) {
            let known = self.conversions.entry(operand).or_default();
            known.extend((!known.contains(&conversion)).then_some(conversion));
        }
        self.warned.retain(|((operand, _), _), _| self.conversions.contains_key(operand));
    }

    fn warn(&mut self, population: &Population, conversion: Converted, misreading: Misreading, time: i64) {
        if let Some(last) = self.warned.get(&(conversion, misreading)) {
            let is_due = misreading == Misreading::Unreadable && time >= last.time.saturating_add(PAUSE_US);
            let is_paid = self.values - last.values >= population.len() / SUBSCRIPTIONS_OF_A_VALUE;
            if !is_paid || (!is_due && last.version == population.version()) {
                return;
            }
        }
        let warned = Warned { time, version: population.version(), values: self.values };
        self.warned.insert((conversion, misreading), warned);
        // Many subscriptions share a form, which is read once.
        let mut forms: HashMap<*const Form, bool, FixedState> = HashMap::default();
        let mut converts = |id: &QueryId| {
            population.queries()[*id].key.condition.as_ref().is_some_and(|own| {
                let read = || conversions_of(population, &own.form).any(|own| own == conversion);
                *forms.entry(Arc::as_ptr(&own.form)).or_insert_with(read)
            })
        };
        let affected = population.subscriptions().iter().filter(|(_, own)| own.steps.iter().any(&mut converts));
        self.new.extend(affected.map(|(_, own)| (misreading, own.id.clone())));
    }
}
