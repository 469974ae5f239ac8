//! A *projection*: a largest subexpression of a `WHERE` that reads only one side of a pair, and no indexed constant.
//!
//! `string-length(new) > string-length(old) + 5` has two. The index of a hot key evaluates a projection once for each
//! tuple, whatever functions it calls, and summarises the results. So `estimates.rs` needs to understand only the
//! operators that combine the two sides.
//!
//! Without projections, an alarm on a jump in prices that are written with decimal commas takes 30 times the work after
//! 600 payments to one merchant.

use super::Form;
use super::comparisons::hash_of;
use super::estimates::estimated_operands;
use super::expression::Evaluation;
use super::intervals::{Interval, bit};
use super::pruning::{EVALUATION_COST_LIMIT, InputSummaries, MAX_LISTED_VALUES};
use super::text_ranges::TextRange;
use crate::plan::patterns::thresholds::rank_of_number;
use crate::plan::patterns::verbatim::verbatim_texts;
use sardonyx_query::ir::cells::{CompareOp, Expr, ExprId, Function, Type};
use sardonyx_query::library::{Atomic, AtomicType, Item, cast};
use smallvec::SmallVec;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Nothing is known about a longer sequence.
const MAX_ITEMS: usize = 16;

/// The hash of a text or the rank of an ordered value, for finding equal values.
pub(crate) type Fingerprint = i128;
pub(crate) type Fingerprints = SmallVec<Fingerprint, 2>;

/// How a condition uses the items of a projection, which decides how the items are summarised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    /// An operand of `=` or `!=`, which needs fingerprints.
    Equated,
    /// An operand of a comparison that may order texts, which needs their range.
    OrderedAsText,
    Other,
}

#[derive(Debug)]
pub(crate) struct Projection {
    /// Unique in this process.
    pub(crate) id: u64,
    pub(super) root: ExprId,
    /// `None` if the projection reads no input.
    pub(crate) is_left: Option<bool>,
    pub(crate) inputs: Vec<usize>,
    pub(super) usage: Usage,
}

/// The results of projections for the two sets of tuples that are being tested.
pub(crate) trait ProjectedValues {
    /// Returns `None` if the projection has not been evaluated for all the tuples.
    fn summary(&self, form: &Form, projection: &Projection) -> Option<ProjectionSummary>;

    /// Returns false only if no tuple has a fingerprint in the range. Requires that there is a summary.
    fn may_contain(&self, projection: &Projection, range: RangeInclusive<Fingerprint>) -> bool;
}

/// Describes the items that a projection gives for a set of tuples.
#[derive(Clone, Debug)]
pub(crate) struct ProjectionSummary {
    /// A bit for each type. `Double` stands for all numbers but `xs:float`.
    types: u32,
    /// False and true count as 0 and 1.
    pub(super) interval: Interval,
    /// The smallest and the largest hash of a text.
    pub(super) hashes: (Fingerprint, Fingerprint),
    pub(super) texts: Option<TextRange>,
    pub(super) may_fail: bool,
    /// Whether a tuple has no item or several.
    pub(super) is_irregular: bool,
}

impl ProjectionSummary {
    pub(crate) const EMPTY: ProjectionSummary = ProjectionSummary {
        types: 0,
        interval: Interval::EMPTY,
        hashes: (Fingerprint::MAX, Fingerprint::MIN),
        texts: None,
        may_fail: false,
        is_irregular: false,
    };
    pub(crate) const UNKNOWN: ProjectionSummary = {
        let mut summary = Self::EMPTY;
        summary.types = u32::MAX;
        summary
    };

    /// Describes texts of which only the range of hashes is known.
    pub(super) fn of_hashes(hashes: (Fingerprint, Fingerprint)) -> ProjectionSummary {
        ProjectionSummary { types: bit(AtomicType::String), hashes, ..Self::EMPTY }
    }

    pub(crate) fn union(self, other: &ProjectionSummary) -> ProjectionSummary {
        ProjectionSummary {
            types: self.types | other.types,
            interval: self.interval.union(other.interval),
            hashes: (self.hashes.0.min(other.hashes.0), self.hashes.1.max(other.hashes.1)),
            texts: match (self.texts, &other.texts) {
                (Some(a), Some(b)) => Some(a.union(b)),
                (a, b) => a.or_else(|| b.clone()),
            },
            may_fail: self.may_fail || other.may_fail,
            is_irregular: self.is_irregular || other.is_irregular,
        }
    }

    pub(crate) fn text_bytes(&self) -> usize {
        self.texts.as_ref().map_or(0, TextRange::memory_bytes)
    }

    pub(super) fn has_only(&self, types: &[AtomicType]) -> bool {
        types.iter().fold(self.types, |rest, kind| rest & !bit(*kind)) == 0
    }

    /// The type of all items, if that is a type with intervals.
    pub(super) fn ordered_type(&self) -> Option<AtomicType> {
        use AtomicType::{Date, DateTime, DayTimeDuration, Double, Time, YearMonthDuration};
        let types = [Double, Date, DateTime, Time, DayTimeDuration, YearMonthDuration];
        types.into_iter().find(|kind| self.types == bit(*kind))
    }

    /// Requires that the items are texts, or have this type.
    pub(super) fn read_as(&self, kind: AtomicType) -> Option<Interval> {
        let values = self.interval.read_as(kind)?;
        Some(Interval { has_nan: values.has_nan || self.may_fail || self.is_irregular, ..values })
    }

    /// Returns whether the projection may have the value `truth`, or `None` unless its items are booleans.
    pub(super) fn may_be(&self, truth: bool, admits_unknown: bool) -> Option<bool> {
        let has_value = self.interval.may_compare(CompareOp::Equal, Interval::of(truth.into()));
        (self.has_only(&[AtomicType::Boolean]) && !self.is_irregular)
            .then_some(has_value || (self.may_fail && (admits_unknown || !truth)))
    }
}

impl Projection {
    fn summarise_item(&self, item: &Item<'_>, fingerprints: &mut Fingerprints) -> Option<ProjectionSummary> {
        let Item::Atomic(value) = item else { return None };
        let (mut summary, kind) = (ProjectionSummary::EMPTY, value.atomic_type());
        summary.types = bit(if kind.is_numeric() && kind != AtomicType::Float { AtomicType::Double } else { kind });
        summary.interval = match value {
            Atomic::Boolean(truth) => Interval::of((*truth).into()),
            Atomic::Double(number) => {
                Interval { has_non_integer: number.fract() != 0.0, types: summary.types, ..Interval::of(*number) }
            }
            _ => {
                let Atomic::String(text) = cast(value, AtomicType::String).ok()? else { return None };
                let is_text = matches!(value, Atomic::String(_) | Atomic::Untyped(_));
                if is_text && self.usage == Usage::Equated {
                    summary.hashes = [hash_of(text.as_str()); 2].into();
                    fingerprints.push(summary.hashes.0);
                } else if is_text && self.usage == Usage::OrderedAsText {
                    summary.texts = Some(TextRange::of(text.as_str()));
                }
                Interval::of_text(text.as_str())
            }
        };
        if summary.ordered_type().is_some() && summary.interval.types != summary.types {
            return None;
        }
        if self.usage == Usage::Equated && summary.interval.has_numbers() {
            let ends = [summary.interval.min, summary.interval.max];
            fingerprints.extend(ends.map(|end| Fingerprint::from(rank_of_number(end))));
        }
        Some(summary)
    }

    /// Evaluates the projection on the verbatim `values`, and appends the fingerprints of its items.
    fn summarise(
        &self,
        form: &Form,
        values: &[&str],
        remaining: &mut u64,
        fingerprints: &mut Fingerprints,
    ) -> Option<ProjectionSummary> {
        let mut summarise = |items: &[Item<'_>], may_fail| {
            let start = ProjectionSummary { may_fail, is_irregular: items.len() != 1, ..ProjectionSummary::EMPTY };
            let mut items = (items.len() <= MAX_ITEMS).then(|| items.iter())?;
            items.try_fold(start, |all, item| Some(all.union(&self.summarise_item(item, fingerprints)?)))
        };
        let query = form.expression.query();
        if let (Expr::StringConstant(_), [input]) = (query.expr(self.root), &self.inputs[..]) {
            // The placeholder of a node-set stands for each of its texts.
            let texts =
                verbatim_texts(values[*input]).take(MAX_ITEMS + 1).chain(values[*input].is_empty().then_some(""));
            let items: Vec<_> = texts.map(|text| Item::Atomic(Atomic::String(text.into()))).collect();
            *remaining = remaining.checked_sub(1 + values[*input].len() as u64 / 8)?;
            return summarise(&items, false);
        }
        let mut evaluation = form.expression.start_evaluation(values, remaining).filter(Evaluation::is_decided)?;
        // A comparison may succeed with an item of a sequence whose later items fail.
        let is_single = !query.facts(self.root).kind().is_sequence()
            || matches!(query.expr(self.root), Expr::Cast(..) | Expr::Calculate(..) | Expr::Minus(_))
            || query.call(self.root).is_some_and(|function| function == Function::ParseDateTime);
        match evaluation.items(self.root)? {
            Some(items) => summarise(&items, evaluation.error.is_some()),
            None => is_single.then_some(ProjectionSummary { may_fail: true, ..ProjectionSummary::EMPTY }),
        }
    }

    /// Evaluates the projection for each choice of nodes in one tuple, and adds the cost to `inputs`.
    pub(crate) fn evaluate(&self, form: &Form, inputs: &mut InputSummaries<'_>) -> (ProjectionSummary, Fingerprints) {
        let (choices, mut fingerprints) = (inputs.choice_count(&self.inputs), Fingerprints::new());
        if !(1..=MAX_LISTED_VALUES).contains(&choices) {
            return (ProjectionSummary::UNKNOWN, fingerprints);
        }
        let mut remaining = EVALUATION_COST_LIMIT;
        let summary = (0..choices)
            .filter_map(|choice| inputs.choose(&self.inputs, choice))
            .try_fold(ProjectionSummary::EMPTY, |all, values| {
                Some(all.union(&self.summarise(form, &values, &mut remaining, &mut fingerprints)?))
            });
        inputs.cost += EVALUATION_COST_LIMIT - remaining;
        (summary.unwrap_or(ProjectionSummary::UNKNOWN), fingerprints)
    }
}

impl Form {
    /// The projections that tell more than the summaries of the inputs do.
    pub(super) fn projections(&self) -> &[Projection] {
        self.projections.get_or_init(|| {
            let mut found = Vec::new();
            self.find_projections(self.expression.query().root, Usage::Other, &mut found);
            found.into()
        })
    }

    fn find_projections(&self, root: ExprId, usage: Usage, found: &mut Vec<Projection>) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let query = self.expression.query();
        if self.reads_both_sides(root) || self.reads_indexed_constant(root) {
            let operands = estimated_operands(&self.expression, root);
            let usage = match query.expr(root) {
                Expr::Compare(op, ..) | Expr::General(op, ..) | Expr::Value(op, ..)
                    if matches!(op, CompareOp::Equal | CompareOp::NotEqual) =>
                {
                    Usage::Equated
                }
                Expr::General(..) | Expr::Value(..) | Expr::Apply(Function::Compare, _)
                    if operands.iter().all(|operand| self.may_be_text(*operand)) =>
                {
                    Usage::OrderedAsText
                }
                _ => Usage::Other,
            };
            return operands.into_iter().for_each(|operand| self.find_projections(operand, usage, found));
        }
        let uncast = if let Expr::Cast(_, _, operand) = query.expr(root) { operand } else { root };
        let is_plain = query.cells[uncast as usize].slot().is_some() || matches!(query.expr(uncast), Expr::Variable(_));
        if usage != Usage::Other || !is_plain {
            let inputs = self.expression.inputs_below(root);
            let is_left = inputs.first().map(|input| self.inputs[*input].is_left);
            found.push(Projection { id: NEXT_ID.fetch_add(1, Relaxed), root, is_left, inputs, usage });
        }
    }

    /// Whether a subexpression is a projection that may give texts.
    fn may_be_text(&self, root: ExprId) -> bool {
        let query = self.expression.query();
        let has_text_type = match query.expr(root) {
            Expr::Cast(to, ..) => matches!(to, AtomicType::String | AtomicType::Untyped),
            Expr::Literal(..) | Expr::Calculate(..) | Expr::Minus(_) => false,
            _ => !matches!(query.facts(root).kind(), Type::Number | Type::Boolean),
        };
        has_text_type && !self.reads_both_sides(root) && !self.reads_indexed_constant(root)
    }

    fn reads_both_sides(&self, root: ExprId) -> bool {
        let inputs = self.expression.inputs_below(root);
        inputs.iter().any(|input| self.inputs[*input].is_left != self.inputs[inputs[0]].is_left)
    }

    fn reads_indexed_constant(&self, root: ExprId) -> bool {
        match self.expression.query().expr(root) {
            Expr::NumberConstant(slot) | Expr::StringConstant(slot) => {
                self.comparisons.iter().any(|comparison| comparison.slot == slot)
            }
            Expr::Variable(slot) => self.expression.typed_comparisons.iter().any(|typed| typed.slots[2] == slot),
            _ => estimated_operands(&self.expression, root).iter().any(|operand| self.reads_indexed_constant(*operand)),
        }
    }
}
