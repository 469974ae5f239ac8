//! Warns of values that a `WHERE` cannot convert, such as the price `1,50`.
//!
//! A comparison with such a value silently fails. The plan knows which conversions each form applies
//! (`plan/conditions/expression/conversions.rs`), and each new verbatim value is tested against them. Scans of all
//! forms or subscriptions are amortised over the checked values, so that bad data or frequent edits do not slow down
//! joining.

use crate::extract::witnesses::{Witness, WitnessValue};
use crate::plan::conditions::{Conversion, ExpectedTexts, Form};
use crate::plan::parts::{OperandId, QueryId, SourceKind};
use crate::plan::patterns::bounds::Bound;
use crate::plan::patterns::measures::Measure;
use crate::plan::patterns::verbatim::{typed_parts, verbatim_texts};
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::library::iso_time::{IsoTime, Notation};
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{AtomicType, parse_double};
use sardonyx_query::lint::converter::Converter;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

/// After an edit, the forms are scanned again only once one value has been checked for every this many forms.
const FORMS_PER_VALUE: usize = 16;
/// The event time after a warning in which the same conversion gives no further warning: one hour.
const WARNING_INTERVAL_US: i64 = 3_600_000_000;
/// A warning scans all subscriptions, so it is repeated only once one value has been checked for every this many
/// subscriptions.
const SUBSCRIPTIONS_PER_VALUE: usize = 16;
const MAX_TESTED: usize = 1024;

const NOT_A_NUMBER: &str = "NaN";

type OperandConversion = (OperandId, Conversion);

#[derive(Debug)]
struct LastWarning {
    time: i64,
    version: u64,
    /// [`UnreadableValues::checked_count`] at the time of the warning.
    checked_count: usize,
    /// The subscriptions that apply the conversion, but whose blocks have accepted no such value since then.
    unwarned: Vec<Arc<str>>,
    /// How often an unwarned subscription has been tested against a value. Hashing a large witness counts too.
    test_count: usize,
    /// The [`acceptance_hash`] of some values that no unwarned subscription accepts.
    tested: HashSet<u64, FixedState>,
}

/// Checks values as their tuples are created, and collects the warnings for the engine. It is not saved.
#[derive(Debug, Default)]
pub(crate) struct UnreadableValues {
    /// The conversions of all conditions, by the operand of a block that they read.
    conversions: HashMap<OperandId, SmallVec<Conversion, 1>, FixedState>,
    /// The population version that `conversions` was built from.
    version: Option<u64>,
    checked_count: usize,
    /// The value of `checked_count` when `conversions` was built.
    synced_at: usize,
    warned: HashMap<OperandConversion, LastWarning, FixedState>,
    /// The notations of the dates and times that each [`Conversion::Compared`] has had, each with its operand.
    notations: HashMap<[OperandId; 2], SmallVec<(OperandId, Notation), 5>, FixedState>,
    /// The ids of the subscriptions with a pending warning.
    pub(crate) unreported: Vec<Arc<str>>,
}

/// Whether a text is digits with at most one point among them, as most numbers are.
fn is_plain_number(text: &str) -> bool {
    let mut others = text.bytes().filter(|byte| !byte.is_ascii_digit());
    others.next().is_none_or(|first| first == b'.' && text.len() > 1 && others.next().is_none())
}

fn is_unreadable(conversion: Conversion, text: &str) -> bool {
    match conversion {
        Conversion::Compared(_) => false,
        Conversion::Computed { is_typed: false } => text == NOT_A_NUMBER,
        Conversion::Computed { is_typed: true } => {
            typed_parts(text).is_none_or(|(kind, text)| kind.is_numeric() && text == NOT_A_NUMBER)
        }
        Conversion::Texts { is_typed, converter, expected } => {
            let is_text = |(kind, _): &(AtomicType, &str)| matches!(kind, AtomicType::Untyped | AtomicType::String);
            let text = if is_typed { typed_parts(text).filter(is_text).map(|(_, text)| text) } else { Some(text) };
            let Some(text) = text else { return false };
            match converter {
                _ if text.is_empty() => expected < ExpectedTexts::Empty,
                Some(Converter::XPath1 | Converter::Ordered) if is_plain_number(text) => false,
                _ if text.trim().is_empty() => expected < ExpectedTexts::Blank,
                Some(Converter::Ordered) if IsoTime::parse(text).is_some() => false,
                Some(Converter::XPath1 | Converter::Ordered) if expected < ExpectedTexts::Words => {
                    to_number(text).is_nan()
                }
                Some(Converter::Number) if expected < ExpectedTexts::Words => parse_double(text).is_none(),
                Some(converter) => converter.fault(text, Evaluator::without_document(0).document()).is_some(),
                None => false,
            }
        }
    }
}

/// Adds the notation of an operand to the `seen` ones, and returns whether it is comparable with all that it may meet.
/// An operand that `has_one_side` of the comparison does not meet its own values.
fn add_comparable(
    seen: &mut SmallVec<(OperandId, Notation), 5>,
    new: (OperandId, Notation),
    has_one_side: bool,
) -> bool {
    if !seen.contains(&new) {
        seen.push(new);
    }
    let (operand, notation) = new;
    seen.iter().all(|other| (has_one_side && other.0 == operand) || notation.is_comparable_with(other.1))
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

/// Whether a block of the subscription accepts the node of `value`. The witness also serves blocks with other constants.
fn accepts(
    population: &Population,
    subscription: &Subscription,
    witness: &Witness<'_>,
    value: &WitnessValue<'_>,
) -> bool {
    let binding = |position: u32| &witness.bindings[position as usize];
    let operands = &population.parts().operands;
    let admits = |bound: &Bound| {
        let operand = bound.dimension.operand;
        let mut ancestors = std::iter::successors(Some(value.binding), |at| (*at > 0).then(|| binding(*at).parent));
        let ancestor = ancestors.find(|at| binding(*at).pattern_node == operands[operand].pattern_node);
        let first =
            witness.values.partition_point(|other| (other.operand, other.binding) < (operand, ancestor.unwrap_or(0)));
        witness.values[first..]
            .iter()
            .take_while(|other| other.operand == operand && ancestor.is_none_or(|at| other.binding == at))
            .any(|other| other.value.measure().admits(bound.min))
    };
    subscription.steps.iter().map(|step| &population.queries()[*step].key).any(|key| {
        key.sides().any(|(is_left, source)| source == witness.source && key.bounds_of(is_left).iter().all(admits))
    })
}

/// Hashes everything that [`accepts`] reads of a witness.
fn acceptance_hash(population: &Population, witness: &Witness<'_>, value: &WitnessValue<'_>) -> u64 {
    let (mut hasher, operands) = (FixedState::default().build_hasher(), &population.parts().operands);
    value.binding.hash(&mut hasher);
    witness.bindings.iter().for_each(|binding| (binding.pattern_node, binding.parent).hash(&mut hasher));
    for other in witness.values.iter().filter(|other| operands[other.operand].reading.measure_number().is_some()) {
        (other.operand, other.binding).hash(&mut hasher);
        match other.value.measure() {
            Measure::UpTo(limit) => limit.hash(&mut hasher),
            Measure::Among(set) => set.digest().hash(&mut hasher),
        }
    }
    hasher.finish()
}

impl UnreadableValues {
    /// Checks a verbatim value of a witness with the timestamp `time`.
    pub(crate) fn check(
        &mut self,
        population: &Population,
        witness: &Witness<'_>,
        value: &WitnessValue<'_>,
        time: i64,
    ) {
        self.checked_count += 1;
        if self.version != Some(population.version()) {
            self.sync_with(population);
        }
        let Some(conversions) = self.conversions.get(&value.operand) else { return };
        let found = conversions.iter().copied().filter(|conversion| {
            verbatim_texts(&value.value).any(|text| match conversion {
                Conversion::Compared(operands) => IsoTime::parse(text).is_some_and(|time| {
                    let is_of_block = |operand| self.conversions.contains_key(operand);
                    let has_one_side = operands[0] != operands[1] && operands.iter().all(is_of_block);
                    let seen = self.notations.entry(*operands).or_default();
                    !add_comparable(seen, (value.operand, time.notation), has_one_side)
                }),
                _ => is_unreadable(*conversion, text),
            })
        });
        for conversion in found.collect::<Vec<_>>() {
            let conversion = (value.operand, conversion);
            self.renew_warning(population, conversion, time);
            let Some(last) = self.warned.get_mut(&conversion) else { continue };
            if last.tested.len() == MAX_TESTED {
                last.tested.clear();
            }
            if last.unwarned.is_empty() {
                continue;
            }
            // When telling the subscriptions apart becomes too costly, all are warned.
            let budget = SUBSCRIPTIONS_PER_VALUE * (population.len() + self.checked_count - last.checked_count);
            let warns_all = last.test_count > budget;
            last.test_count += witness.values.len() / SUBSCRIPTIONS_PER_VALUE;
            if !warns_all && !last.tested.insert(acceptance_hash(population, witness, value)) {
                continue;
            }
            last.test_count += last.unwarned.len();
            let affected = last.unwarned.extract_if(.., |id| {
                population
                    .find(id)
                    .is_some_and(|subscription| warns_all || accepts(population, subscription, witness, value))
            });
            self.unreported.extend(affected);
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
        self.warned.retain(|(operand, _), _| self.conversions.contains_key(operand));
        self.notations.retain(|operands, _| operands.iter().any(|operand| self.conversions.contains_key(operand)));
    }

    /// Lists the subscriptions that apply a conversion, if a further warning is due.
    fn renew_warning(&mut self, population: &Population, conversion: OperandConversion, time: i64) {
        if let Some(last) = self.warned.get(&conversion) {
            let is_due = time >= last.time.saturating_add(WARNING_INTERVAL_US);
            let is_paid = self.checked_count - last.checked_count >= population.len() / SUBSCRIPTIONS_PER_VALUE;
            if !is_paid || (!is_due && last.version == population.version()) {
                return;
            }
        }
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
        let converting = population.subscriptions().iter().filter(|(_, subscription)| converts(&subscription.steps));
        let unwarned = converting.map(|(_, subscription)| subscription.id.clone()).collect();
        let (version, checked_count) = (population.version(), self.checked_count);
        self.warned.insert(
            conversion,
            LastWarning { time, version, checked_count, unwarned, test_count: 0, tested: HashSet::default() },
        );
    }
}
