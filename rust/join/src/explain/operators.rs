//! Explains why pairs pass or fail a `WHERE`, a `NEXT` or a `NOT FOLLOWED BY`.
//!
//! The operator is evaluated by nested loops over *choices*, the single matches of a block (`choices.rs`). A *row* has
//! one choice for each block on the left. The rows that pass one operator are the left side of the next.

use super::choices::{BlockChoice, ChoiceRow, ChosenValue};
use super::{Explainer, Line, is_in_time, listed, quoted};
use crate::plan::conditions::Expression;
use crate::plan::parts::OperandId;
use crate::plan::patterns::verbatim::{ERROR_MARK, verbatim_texts};
use crate::plan::query::{STRICTLY_LATER, TwinTest};
use crate::time::{format_duration, format_timestamp};
use sardonyx_query::library::iso_time::IsoTime;
use sardonyx_query::library::xpath1_number;
use sardonyx_query::lint::converter::Converter;
use sardonyx_query::lint::converter::number_advice;
use sardonyx_query::lint::join_conditions::converted_references;
use sardonyx_query::syntax::xscl::ast::{Condition, OperatorKind};
use std::cell::OnceCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The limit on the requests that are shown for an absence, and on the documents for each request.
const MAX_SHOWN: usize = 10;
const PAIR_COST_PER_BLOCK: u64 = 5;

const TWIN_REASON: &str = "it is not later, and matches the left block with the same key";
const TIED_TWIN_REASON: &str = "it is not earlier, and matches the left block with the same key";
const MUTUAL_REASON: &str =
    "each of the two documents would be the other's partner, so they count in the order of their ids";
const OWN_REASON: &str = "a document is never its own partner";

/// A choice for the blocks left of an operator, and a choice for the block right of it.
#[derive(Clone, Copy)]
struct ChoicePair<'p> {
    left: &'p ChoiceRow<'p>,
    right: &'p BlockChoice<'p>,
}

/// Explains the operator of one step, whose right block has the number `step + 1`.
pub(super) struct OperatorExplainer<'o, 'w, 'd> {
    pub(super) explainer: &'o Explainer<'w, 'd>,
    pub(super) step: usize,
    pub(super) condition: Option<&'o Condition>,
}

impl<'o> OperatorExplainer<'o, '_, '_> {
    /// Appends the lines for `NEXT` and `WHERE`, and returns the extended rows that satisfy the operator.
    pub(super) fn explain_pairs(&self, rows: &[ChoiceRow<'o>], lines: &mut Vec<Line>) -> Vec<ChoiceRow<'o>> {
        let (explainer, block) = (self.explainer, self.step + 1);
        let rights = explainer.choices(block, block);
        let all = rows.iter().flat_map(|left| rights.iter().map(move |right| (left, right)));
        let equal =
            all.take_while(|_| explainer.charge(1)).filter(|(left, right)| self.keys_match(ChoicePair { left, right }));
        let mut pairs: Vec<(&ChoiceRow<'o>, &Rc<BlockChoice<'o>>)> =
            equal.take_while(|_| explainer.charge(PAIR_COST_PER_BLOCK * block as u64)).collect();
        if explainer.query(self.step).key.kind == OperatorKind::Next {
            lines.push(self.keep_next(&mut pairs));
        }
        if let Some(condition) = self.condition {
            let first = pairs.first().copied();
            pairs.retain(|(left, right)| self.condition_holds(ChoicePair { left, right }));
            let text = format!("WHERE {}", condition.text);
            lines.push(match pairs.first().copied().or(first) {
                Some((left, right)) => {
                    Line::new(1, text, !pairs.is_empty(), self.describe_inputs(ChoicePair { left, right }))
                }
                None => Line::without_verdict(1, text, "not evaluated, because no pair of nodes comes this far"),
            });
        }
        let exclusions = pairs.iter().map(|(left, right)| self.exclusion(ChoicePair { left, right }));
        if let Some(Some(reason)) = exclusions.reduce(|first, next| next.and(first)) {
            lines.push(Line::new(1, "a partner".to_owned(), false, reason.to_owned()));
        }
        pairs.retain(|(left, right)| self.is_in_time(ChoicePair { left, right }));
        pairs.into_iter().map(|(left, right)| left.iter().chain([right]).cloned().collect()).collect()
    }

    /// Removes the pairs for which a given document is a nearer partner, and returns the line that says so.
    fn keep_next(&self, pairs: &mut Vec<(&ChoiceRow<'o>, &Rc<BlockChoice<'o>>)>) -> Line {
        let (explainer, text) = (self.explainer, "no partner is nearer".to_owned());
        if pairs.is_empty() {
            return Line::without_verdict(1, text, "not evaluated, because no pair of nodes comes this far");
        }
        let others: Vec<_> =
            (0..explainer.documents.len()).flat_map(|other| explainer.choices(self.step + 1, other)).collect();
        let mut rejection = None;
        pairs.retain(|(left, right)| {
            let pair_gap = self.gap(ChoicePair { left, right });
            let others = others.iter().take_while(|_| explainer.charge(1)).map(|right| ChoicePair { left, right });
            let nearer = others.filter(|other| (1..pair_gap).contains(&self.gap(*other)) && self.keys_match(*other));
            let Some(nearest) = nearer.min_by_key(|other| self.gap(*other)) else { return true };
            rejection.get_or_insert_with(|| {
                let (id, gap) = (explainer.documents[nearest.right.document].id, format_duration(self.gap(nearest)));
                format!("NEXT takes {id:?} for the key {}: its t2 - t1 = {gap}", self.left_key_text(left))
            });
            false
        });
        match rejection.filter(|_| pairs.is_empty()) {
            Some(rejection) => Line::new(1, text, false, rejection),
            None => Line::new(1, text, true, "none of the given documents has the same key in between".to_owned()),
        }
    }

    /// Returns the lines for an absence: for each request, its nearest reply, or why each further document is no reply.
    pub(super) fn explain_absence(&self, text: String, rows: &[ChoiceRow<'o>]) -> Vec<Line> {
        let explainer = self.explainer;
        if rows.is_empty() {
            return vec![Line::without_verdict(
                0,
                text,
                "nothing waits for a partner, because the left side does not match",
            )];
        }
        let rights: Vec<_> =
            (0..explainer.documents.len()).map(|other| explainer.choices(self.step + 1, other)).collect();
        // With `sx:mentions`, a request has a row for each of its keys.
        let (mut positions, mut groups) = (BTreeMap::new(), Vec::<Vec<&ChoiceRow<'_>>>::new());
        for row in rows {
            let position = *positions.entry(self.compared_nodes(row)).or_insert(groups.len());
            groups.resize_with(groups.len().max(position + 1), Vec::new);
            groups[position].push(row);
        }
        if !explainer.query(self.step).key.has_mention(explainer.population.parts()) {
            groups.iter_mut().for_each(|group| group.truncate(1));
        }
        let mut requests: Vec<_> = groups
            .iter()
            .map(|group| (group, group.iter().find_map(|left| self.nearest_partner(left, &rights))))
            .collect();
        requests.sort_by_key(|(_, partner)| partner.is_some());
        let absent = requests.iter().filter(|(_, partner)| partner.is_none()).count();
        let deadline = explainer.time_of(&rows[0]).saturating_add(explainer.query(self.step).key.window);
        let reason = match (absent, requests.len()) {
            (0, _) => "a partner has come".to_owned(),
            (_, 1) => format!("reported once time is past the deadline {}", format_timestamp(deadline)),
            (_, all) => {
                format!("{absent} of {all} are reported once time is past the deadline {}", format_timestamp(deadline))
            }
        };
        let mut lines = vec![Line::new(0, text, absent > 0, reason)];
        let misses = vec![OnceCell::new(); rights.len()];
        for (group, partner) in requests.iter().take(MAX_SHOWN) {
            let text = format!("no partner for the key {}", self.left_key_text(group[0]));
            if let Some(pair) = partner {
                let (id, gap) = (explainer.documents[pair.right.document].id, format_duration(self.gap(*pair)));
                let values =
                    self.condition.map(|_| format!(", and {}", self.describe_inputs(*pair))).unwrap_or_default();
                lines.push(Line::new(1, text, false, format!("{id:?} is its partner: t2 - t1 = {gap}{values}")));
                continue;
            }
            let others = self.step + 1..explainer.documents.len();
            let reason = if others.is_empty() { "no other document is given" } else { "" };
            lines.push(Line::new(1, text, true, reason.to_owned()));
            lines.extend(others.take(MAX_SHOWN).map(|other| {
                let text = format!("{:?} is no partner", explainer.documents[other].id);
                if rights[other].is_empty() {
                    let miss: &String = misses[other].get_or_init(|| explainer.why_no_match(self.step + 1, other));
                    return Line::without_verdict(
                        2,
                        text,
                        &format!("it does not match block {}: {miss}", self.step + 2),
                    );
                }
                Line::without_verdict(2, text, &self.why_no_partner(group, &rights[other]))
            }));
        }
        lines
    }

    /// Returns the nodes that distinguish one request from another.
    fn compared_nodes(&self, row: &ChoiceRow<'_>) -> Vec<u32> {
        let (explainer, key) = (self.explainer, &self.explainer.query(self.step).key);
        let compared = key.edges.iter().map(|edge| explainer.population.parts().edges[*edge].left);
        let inputs = key.condition.iter().flat_map(|condition| &condition.form.inputs).filter(|input| input.is_left);
        let operands = compared.chain(inputs.map(|input| input.operand));
        let nodes = operands.filter_map(|operand| explainer.left_value(self.step, row, operand)).map(|read| read.node);
        row.iter().map(|choice| choice.root).chain(nodes).collect()
    }

    fn nearest_partner<'p>(
        &self,
        left: &'p ChoiceRow<'p>,
        rights: &'p [Vec<Rc<BlockChoice<'p>>>],
    ) -> Option<ChoicePair<'p>> {
        let pairs =
            rights.iter().flatten().take_while(|_| self.explainer.charge(1)).map(|right| ChoicePair { left, right });
        let in_time = pairs.filter(|pair| self.is_in_time(*pair));
        in_time.filter(|pair| self.keys_match(*pair) && self.condition_holds(*pair)).min_by_key(|pair| self.gap(*pair))
    }

    fn why_no_partner(&self, lefts: &[&ChoiceRow<'_>], rights: &[Rc<BlockChoice<'_>>]) -> String {
        let mut pairs = lefts.iter().flat_map(|left| rights.iter().map(|right| ChoicePair { left, right }));
        let Some(pair) = pairs.find(|pair| self.keys_match(*pair)) else {
            let edges = &self.explainer.population.parts().edges;
            let operands = || self.explainer.query(self.step).key.edges.iter().map(|edge| edges[*edge].right);
            let keys = rights.iter().map(|right| key_text(operands().map(|id| self.explainer.right_value(right, id))));
            return format!("it has the key {}", listed(keys));
        };
        let lower = self.explainer.query(self.step).key.min_gap;
        match self.gap(pair) {
            gap if gap <= 0 && lower == STRICTLY_LATER => {
                format!("it is not later: t2 - t1 = {}", format_duration(gap))
            }
            gap if gap < 0 && lower == 0 => format!("it is earlier: t2 - t1 = {}", format_duration(gap)),
            gap if gap < lower => format!("it is before the lower bound: t2 - t1 = {}", format_duration(gap)),
            gap if gap > self.explainer.query(self.step).key.window => {
                format!("it comes after the deadline: t2 - t1 = {}", format_duration(gap))
            }
            _ => match self.exclusion(pair).filter(|reason| *reason != MUTUAL_REASON || self.condition_holds(pair)) {
                Some(reason) => reason.to_owned(),
                None => format!("it fails WHERE: {}", self.describe_inputs(pair)),
            },
        }
    }

    fn gap(&self, pair: ChoicePair<'_>) -> i64 {
        self.explainer.documents[pair.right.document].time.saturating_sub(self.explainer.time_of(pair.left))
    }

    fn is_in_time(&self, pair: ChoicePair<'_>) -> bool {
        is_in_time(&self.explainer.query(self.step).key, self.gap(pair)) && self.exclusion(pair).is_none()
    }

    /// Returns why the right document is no partner, if it also matches the left block with the same key
    /// (`state/tuples/twins.rs`).
    fn exclusion(&self, pair: ChoicePair<'_>) -> Option<&'static str> {
        let (explainer, document) = (self.explainer, pair.right.document);
        let (key, gap) = (&explainer.query(self.step).key, self.gap(pair));
        (key.min_gap <= 0 && gap <= 0).then_some(())?;
        if pair.left.iter().any(|choice| choice.document == document) {
            return Some(OWN_REASON);
        }
        let last = pair.left[self.step].document;
        let id_order = || {
            let [left, right] = [last, document].map(|at| &explainer.documents[at]);
            if left.time < right.time { Ordering::Equal } else { (left.id, left.stream).cmp(&(right.id, right.stream)) }
        };
        let test = key.twin_rule().test(key.is_look_back(), gap, id_order);
        let test = test.filter(|_| !key.has_mention(explainer.population.parts()))?;
        let choices = if self.step == 0 { explainer.choices(0, document) } else { Vec::new() };
        let rows = choices.into_iter().map(|choice| vec![choice]);
        let mut twins = rows.filter(|row| self.keys_match(ChoicePair { left: row, ..pair }));
        if test == TwinTest::Any {
            let reason = if key.is_look_back() { TIED_TWIN_REASON } else { TWIN_REASON };
            return (key.is_reflexive || twins.next().is_some()).then_some(reason);
        }
        let is_mutual = if let Some(inputs) = &key.mirrored_inputs {
            self.holds_for(&Vec::from_iter(inputs.iter().map(|input| self.input(pair, input.is_left, input.operand))))
        } else {
            let replies = explainer.choices(self.step + 1, last);
            twins.any(|twin| {
                let mut reversed = replies.iter().map(|right| ChoicePair { left: &twin, right });
                reversed.any(|other| self.keys_match(other) && self.condition_holds(other))
            })
        };
        is_mutual.then_some(MUTUAL_REASON)
    }

    fn keys_match(&self, pair: ChoicePair<'_>) -> bool {
        let explainer = self.explainer;
        explainer.query(self.step).key.edges.iter().map(|edge| &explainer.population.parts().edges[*edge]).all(|edge| {
            let values = explainer
                .left_value(self.step, pair.left, edge.left)
                .zip(explainer.right_value(pair.right, edge.right));
            values.is_some_and(|(left, right)| left.value == right.value)
        })
    }

    fn left_key_text(&self, row: &ChoiceRow<'_>) -> String {
        let (explainer, edges) = (self.explainer, &self.explainer.population.parts().edges);
        key_text(
            explainer
                .query(self.step)
                .key
                .edges
                .iter()
                .map(|edge| explainer.left_value(self.step, row, edges[*edge].left)),
        )
    }

    /// Returns the verbatim value of each input of the condition.
    fn inputs<'p>(&self, pair: ChoicePair<'p>) -> Vec<&'p str> {
        let inputs = self.explainer.query(self.step).key.condition.iter().flat_map(|condition| &condition.form.inputs);
        inputs.map(|input| self.input(pair, input.is_left, input.operand)).collect()
    }

    fn input<'p>(&self, pair: ChoicePair<'p>, is_left: bool, operand: OperandId) -> &'p str {
        let read = if is_left {
            self.explainer.left_value(self.step, pair.left, operand)
        } else {
            self.explainer.right_value(pair.right, operand)
        };
        read.map_or("", |read| read.value)
    }

    fn condition_holds(&self, pair: ChoicePair<'_>) -> bool {
        self.holds_for(&self.inputs(pair))
    }

    fn holds_for(&self, inputs: &[&str]) -> bool {
        let Some(condition) = &self.explainer.query(self.step).key.condition else { return true };
        let mut remaining = self.explainer.remaining.get();
        let holds = condition.holds(inputs, &mut remaining);
        self.explainer.remaining.set(remaining);
        holds == Some(true)
    }

    /// Formats the inputs of the condition, with advice for texts that are not numbers.
    fn describe_inputs(&self, pair: ChoicePair<'_>) -> String {
        let specs = self.condition.map(|condition| Expression::new(condition).1).unwrap_or_default();
        let [numeric, ordered] = [Converter::XPath1, Converter::Ordered].map(|converter| {
            self.condition.map(|condition| converted_references(condition, converter)).unwrap_or_default()
        });
        let shown = specs.iter().zip(self.inputs(pair)).map(|(spec, value)| {
            let name = spec.text.strip_prefix("string(").and_then(|rest| rest.strip_suffix(')')).unwrap_or(&spec.text);
            let [is_numeric, is_ordered] =
                [&numeric, &ordered].map(|references| references.iter().any(|reference| &*reference.text == name));
            let needs_number = |text: &str| is_numeric || (is_ordered && IsoTime::parse(text).is_none());
            let text = |text: &str| match text.parse() {
                _ if spec.is_typed && text.starts_with(ERROR_MARK) => {
                    "an error, since a value cannot be read".to_owned()
                }
                _ if spec.is_typed => quoted(&text[1..]),
                Ok(number) if spec.is_number => xpath1_number::to_string(number),
                _ if needs_number(text) && xpath1_number::to_number(text).is_nan() => {
                    let advice = number_advice(text).map(|advice| format!(": {}", advice.replace('…', name)));
                    format!("{} (is no number{})", quoted(text), advice.unwrap_or_default())
                }
                _ => quoted(text),
            };
            format!("{} = {}", spec.text, listed(verbatim_texts(value).map(text)))
        });
        shown.collect::<Vec<_>>().join("; ")
    }
}

/// The values that the equalities of an operator compare on one side.
fn key_text<'r>(reads: impl Iterator<Item = Option<ChosenValue<'r>>>) -> String {
    let values: Vec<String> = reads.flatten().map(|read| quoted(read.value)).collect();
    if let [only] = &values[..] { only.clone() } else { format!("({})", values.join(", ")) }
}
