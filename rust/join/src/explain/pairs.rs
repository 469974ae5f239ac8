//! Why pairs pass or fail a `WHERE`, a `NEXT` and a `NOT FOLLOWED BY`.

use super::choices::{Choice, Read, Row};
use super::{Line, Work, is_in_time, listed, quoted};
use crate::plan::conditions::Expression;
use crate::plan::query::LATER;
use crate::plan::whole::{UNKNOWN, whole_texts};
use crate::time::{duration, written};
use sardonyx_query::library::xpath1_number;
use sardonyx_query::lint::converter::number_advice;
use sardonyx_query::lint::join_conditions::numeric_references;
use sardonyx_query::syntax::xscl::ast::{Condition, OperatorKind};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Most left witnesses of an absence that are shown, and most documents for each of them.
const SHOWN: usize = 10;
/// What it costs to keep a pair, for each of its blocks.
const PAIR: u64 = 5;

const TWIN: &str = "it is not later, and matches the left block with the same key";
const TIED_TWIN: &str = "it is not earlier, and matches the left block with the same key";

/// A choice for the blocks left of an operator, and a choice for the block right of it.
#[derive(Clone, Copy)]
struct Pair<'p> {
    left: &'p Row<'p>,
    right: &'p Choice<'p>,
}

/// The operator at a place of the join.
pub(super) struct Operator<'o, 'w, 'd> {
    pub(super) work: &'o Work<'w, 'd>,
    pub(super) place: usize,
    pub(super) condition: Option<&'o Condition>,
}

impl<'o> Operator<'o, '_, '_> {
    /// Adds the lines of the condition and of `NEXT` for the document of its right block. Gives the rows that go on.
    pub(super) fn explain_pairs(&self, rows: &[Row<'o>], lines: &mut Vec<Line>) -> Vec<Row<'o>> {
        let (work, block) = (self.work, self.place + 1);
        let rights = work.choices(block, block);
        let all = rows.iter().flat_map(|left| rights.iter().map(move |right| (left, right)));
        let equal = all.take_while(|_| work.charge(1)).filter(|(left, right)| self.has_keys(Pair { left, right }));
        let mut pairs: Vec<(&Row<'o>, &Rc<Choice<'o>>)> =
            equal.take_while(|_| work.charge(PAIR * block as u64)).collect();
        if work.query(self.place).key.kind == OperatorKind::Next {
            lines.push(self.keep_next(&mut pairs));
        }
        if let Some(condition) = self.condition {
            let first = pairs.first().copied();
            pairs.retain(|(left, right)| self.holds(Pair { left, right }));
            let text = format!("WHERE {}", condition.text);
            lines.push(match pairs.first().copied().or(first) {
                Some((left, right)) => Line::new(1, text, !pairs.is_empty(), self.values(Pair { left, right })),
                None => Line::unjudged(1, text, "not evaluated, because no pair of nodes comes this far"),
            });
        }
        if !pairs.is_empty() && pairs.iter().all(|(left, right)| self.has_twin(Pair { left, right })) {
            lines.push(Line::new(1, "a partner".to_owned(), false, self.twin_reason()));
        }
        pairs.retain(|(left, right)| self.is_in_time(Pair { left, right }));
        pairs.into_iter().map(|(left, right)| left.iter().chain([right]).cloned().collect()).collect()
    }

    /// Keeps the pairs between which no given document has a witness with their keys.
    fn keep_next(&self, pairs: &mut Vec<(&Row<'o>, &Rc<Choice<'o>>)>) -> Line {
        let (work, text) = (self.work, "no partner is nearer".to_owned());
        if pairs.is_empty() {
            return Line::unjudged(1, text, "not evaluated, because no pair of nodes comes this far");
        }
        let others: Vec<_> = (0..work.documents.len()).flat_map(|other| work.choices(self.place + 1, other)).collect();
        let mut taken = None;
        pairs.retain(|(left, right)| {
            let own = self.gap(Pair { left, right });
            let others = others.iter().take_while(|_| work.charge(1)).map(|right| Pair { left, right });
            let nearer = others.filter(|other| (1..own).contains(&self.gap(*other)) && self.has_keys(*other));
            let Some(nearest) = nearer.min_by_key(|other| self.gap(*other)) else { return true };
            taken.get_or_insert_with(|| {
                let (id, gap) = (work.documents[nearest.right.document].id, duration(self.gap(nearest)));
                format!("NEXT takes {id:?} for the key {}: its t2 - t1 = {gap}", self.keys(left))
            });
            false
        });
        match taken.filter(|_| pairs.is_empty()) {
            Some(taken) => Line::new(1, text, false, taken),
            None => Line::new(1, text, true, "none of the given documents has the same key in between".to_owned()),
        }
    }

    /// The lines of an absence, for which the documents behind those of its left blocks are possible partners.
    pub(super) fn explain_absence(&self, text: String, rows: &[Row<'o>]) -> Vec<Line> {
        let work = self.work;
        if rows.is_empty() {
            return vec![Line::unjudged(0, text, "nothing waits for a partner, because the left side does not match")];
        }
        let rights: Vec<_> = (0..work.documents.len()).map(|other| work.choices(self.place + 1, other)).collect();
        let mut seen = BTreeSet::new();
        let witnesses = rows.iter().filter(|row| seen.insert(self.compared_nodes(row)));
        let mut judged: Vec<_> = witnesses.map(|left| (left, self.nearest_partner(left, &rights))).collect();
        judged.sort_by_key(|(_, partner)| partner.is_some());
        let absent = judged.iter().filter(|(_, partner)| partner.is_none()).count();
        let deadline = work.time_of(&rows[0]).saturating_add(work.query(self.place).key.window);
        let reason = match (absent, judged.len()) {
            (0, _) => "a partner has come".to_owned(),
            (_, 1) => format!("reported once time is past the deadline {}", written(deadline)),
            (_, all) => format!("{absent} of {all} are reported once time is past the deadline {}", written(deadline)),
        };
        let mut lines = vec![Line::new(0, text, absent > 0, reason)];
        let misses = vec![OnceCell::new(); rights.len()];
        for (left, partner) in judged.iter().take(SHOWN) {
            let text = format!("no partner for the key {}", self.keys(left));
            if let Some(pair) = partner {
                let (id, gap) = (work.documents[pair.right.document].id, duration(self.gap(*pair)));
                let values = self.condition.map(|_| format!(", and {}", self.values(*pair))).unwrap_or_default();
                lines.push(Line::new(1, text, false, format!("{id:?} is its partner: t2 - t1 = {gap}{values}")));
                continue;
            }
            let others = self.place + 1..work.documents.len();
            let reason = if others.is_empty() { "no other document is given" } else { "" };
            lines.push(Line::new(1, text, true, reason.to_owned()));
            lines.extend(others.take(SHOWN).map(|other| {
                let text = format!("{:?} is no partner", work.documents[other].id);
                if rights[other].is_empty() {
                    let miss: &String = misses[other].get_or_init(|| work.miss(self.place + 1, other));
                    return Line::unjudged(2, text, &format!("it does not match block {}: {miss}", self.place + 2));
                }
                Line::unjudged(2, text, &self.objection(left, &rights[other]))
            }));
        }
        lines
    }

    /// The nodes that tell one left witness of an absence from another.
    fn compared_nodes(&self, row: &Row<'_>) -> Vec<u32> {
        let (work, key) = (self.work, &self.work.query(self.place).key);
        let compared = key.edges.iter().map(|edge| work.population.parts().edges[*edge].left);
        let inputs = key.condition.iter().flat_map(|condition| &condition.form.inputs).filter(|input| input.is_left);
        let operands = compared.chain(inputs.map(|input| input.operand));
        let nodes = operands.filter_map(|operand| work.read_left(self.place, row, operand)).map(|read| read.node);
        row.iter().map(|choice| choice.root).chain(nodes).collect()
    }

    fn nearest_partner<'p>(&self, left: &'p Row<'p>, rights: &'p [Vec<Rc<Choice<'p>>>]) -> Option<Pair<'p>> {
        let pairs = rights.iter().flatten().take_while(|_| self.work.charge(1)).map(|right| Pair { left, right });
        let in_time = pairs.filter(|pair| self.is_in_time(*pair));
        in_time.filter(|pair| self.has_keys(*pair) && self.holds(*pair)).min_by_key(|pair| self.gap(*pair))
    }

    /// Why none of the choices of one document is a partner.
    fn objection(&self, left: &Row<'_>, rights: &[Rc<Choice<'_>>]) -> String {
        let pairs = || rights.iter().map(|right| Pair { left, right });
        let Some(pair) = pairs().find(|pair| self.has_keys(*pair)) else {
            let edges = &self.work.population.parts().edges;
            let operands = || self.work.query(self.place).key.edges.iter().map(|edge| edges[*edge].right);
            let keys = rights.iter().map(|right| key_text(operands().map(|id| self.work.read(right, id))));
            return format!("it has the key {}", listed(keys));
        };
        let lower = self.work.query(self.place).key.lower;
        match self.gap(pair) {
            gap if gap <= 0 && lower == LATER => format!("it is not later: t2 - t1 = {}", duration(gap)),
            gap if gap < lower => format!("it is before the lower bound: t2 - t1 = {}", duration(gap)),
            _ if self.has_twin(pair) => self.twin_reason(),
            gap if gap > self.work.query(self.place).key.window => {
                format!("it comes after the deadline: t2 - t1 = {}", duration(gap))
            }
            _ => format!("it fails WHERE: {}", self.values(pair)),
        }
    }

    fn twin_reason(&self) -> String {
        if self.work.query(self.place).key.is_look_back() { TIED_TWIN } else { TWIN }.to_owned()
    }

    fn gap(&self, pair: Pair<'_>) -> i64 {
        self.work.documents[pair.right.document].time.saturating_sub(self.work.time_of(pair.left))
    }

    fn is_in_time(&self, pair: Pair<'_>) -> bool {
        is_in_time(&self.work.query(self.place).key, self.gap(pair)) && !self.has_twin(pair)
    }

    /// Whether the right document is no partner because it is left of the operator too, with the same key.
    fn has_twin(&self, pair: Pair<'_>) -> bool {
        let (work, document) = (self.work, pair.right.document);
        let is_twin = |own: &Rc<Choice<'_>>| self.has_keys(Pair { left: &[own.clone()].into_iter().collect(), ..pair });
        let (key, gap) = (&work.query(self.place).key, self.gap(pair));
        let matches_left = || key.is_reflexive || (self.place == 0 && work.choices(0, document).iter().any(is_twin));
        key.lower <= 0
            && gap <= 0
            && (pair.left.iter().any(|own| own.document == document) || (key.excludes_twins_at(gap) && matches_left()))
    }

    fn has_keys(&self, pair: Pair<'_>) -> bool {
        let work = self.work;
        work.query(self.place).key.edges.iter().map(|edge| &work.population.parts().edges[*edge]).all(|edge| {
            let values = work.read_left(self.place, pair.left, edge.left).zip(work.read(pair.right, edge.right));
            values.is_some_and(|(left, right)| left.value == right.value)
        })
    }

    /// The values of a row that the equalities compare.
    fn keys(&self, row: &Row<'_>) -> String {
        let (work, edges) = (self.work, &self.work.population.parts().edges);
        key_text(work.query(self.place).key.edges.iter().map(|edge| work.read_left(self.place, row, edges[*edge].left)))
    }

    /// The whole values of the condition's inputs.
    fn inputs<'p>(&self, pair: Pair<'p>) -> Vec<&'p str> {
        let inputs = self.work.query(self.place).key.condition.iter().flat_map(|condition| &condition.form.inputs);
        let reads = inputs.map(|input| {
            if input.is_left {
                self.work.read_left(self.place, pair.left, input.operand)
            } else {
                self.work.read(pair.right, input.operand)
            }
        });
        reads.map(|read| read.map_or("", |read| read.value)).collect()
    }

    fn holds(&self, pair: Pair<'_>) -> bool {
        let Some(condition) = &self.work.query(self.place).key.condition else { return true };
        let mut left = self.work.left.get();
        let holds = condition.holds(&self.inputs(pair), &mut left);
        self.work.left.set(left);
        holds == Some(true)
    }

    /// What the condition sees of a pair.
    fn values(&self, pair: Pair<'_>) -> String {
        let needs = self.condition.map(|condition| Expression::new(condition).1).unwrap_or_default();
        let numeric = self.condition.map(numeric_references).unwrap_or_default();
        let shown = needs.iter().zip(self.inputs(pair)).map(|(need, value)| {
            let name = need.text.strip_prefix("string(").and_then(|rest| rest.strip_suffix(')')).unwrap_or(&need.text);
            let is_converted = numeric.iter().any(|reference| &*reference.text == name);
            let text = |text: &str| match text.parse() {
                _ if need.is_typed && text.starts_with(UNKNOWN) => "an error, since a value cannot be read".to_owned(),
                _ if need.is_typed => quoted(&text[1..]),
                Ok(number) if need.is_number => xpath1_number::to_string(number),
                _ if is_converted && xpath1_number::to_number(text).is_nan() => {
                    let advice = number_advice(text).map(|advice| format!(": {}", advice.replace('…', name)));
                    format!("{} (is no number{})", quoted(text), advice.unwrap_or_default())
                }
                _ => quoted(text),
            };
            format!("{} = {}", need.text, listed(whole_texts(value).map(text)))
        });
        shown.collect::<Vec<_>>().join("; ")
    }
}

/// The values that the equalities of an operator compare on one side.
fn key_text<'r>(reads: impl Iterator<Item = Option<Read<'r>>>) -> String {
    let values: Vec<String> = reads.flatten().map(|read| quoted(read.value)).collect();
    if let [only] = &values[..] { only.clone() } else { format!("({})", values.join(", ")) }
}
