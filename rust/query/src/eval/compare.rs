//! Comparisons (§3.4), linear in the sizes of the node-sets compared.

use super::derived::Derivation;
use super::value::{Long, NodeRef, Nodes};
use super::{Context, Evaluation};
use crate::ir::cells::{CompareOp, ExprId};
use crate::ir::semantics::Type;
use crate::library::compare::satisfies;
use crate::library::iso_time::order_of_times;
use crate::library::xpath1_number::to_number;
use crate::library::{Atomic, Item, Outcome, Text};
use hashbrown::HashSet;
use std::rc::Rc;

type Truth = Outcome<bool>;

fn equality(op: CompareOp) -> bool {
    matches!(op, CompareOp::Equal | CompareOp::NotEqual)
}

/// Compares numbers; NaN is unequal to everything and in no order.
#[inline]
pub fn compare_numbers(op: CompareOp, a: f64, b: f64) -> bool {
    satisfies(op, a.partial_cmp(&b))
}

fn compare_booleans(op: CompareOp, a: bool, b: bool) -> bool {
    compare_numbers(op, f64::from(u8::from(a)), f64::from(u8::from(b)))
}

impl<'d> Evaluation<'_, 'd> {
    pub(super) fn compare(&mut self, op: CompareOp, a: ExprId, b: ExprId, context: Context) -> Truth {
        match (self.type_of(a), self.type_of(b)) {
            (Type::Boolean, Type::NodeSet) | (Type::NodeSet, Type::Boolean) => {
                Ok(compare_booleans(op, self.boolean(a, context)?, self.boolean(b, context)?))
            }
            (Type::NodeSet, Type::NodeSet) => {
                let left = self.nodes(a, context)?;
                if left.is_empty() {
                    return Ok(false);
                }
                let right = self.nodes(b, context)?;
                self.compare_sets(op, &left, &right)
            }
            (Type::NodeSet, _) => self.compare_set(op, a, b, context),
            (_, Type::NodeSet) => self.compare_set(op.mirrored(), b, a, context),
            (Type::Boolean, _) | (_, Type::Boolean) if equality(op) => {
                Ok(compare_booleans(op, self.boolean(a, context)?, self.boolean(b, context)?))
            }
            (Type::String, Type::String) if equality(op) => {
                let (left, right) = (self.string(a, context)?, self.string(b, context)?);
                self.charge_text(left.len().min(right.len()))?;
                Ok((*left == *right) == (op == CompareOp::Equal))
            }
            (Type::String, Type::String) if self.evaluator.orders_times => {
                match self.number(a, context)?.partial_cmp(&self.number(b, context)?) {
                    None => Ok(satisfies(op, order_of_times(&self.string(a, context)?, &self.string(b, context)?)?)),
                    order => Ok(satisfies(op, order)),
                }
            }
            _ => Ok(compare_numbers(op, self.number(a, context)?, self.number(b, context)?)),
        }
    }

    /// A node-set against a string or a number.
    fn compare_set(&mut self, op: CompareOp, set: ExprId, other: ExprId, context: Context) -> Truth {
        let nodes = self.nodes(set, context)?;
        if nodes.is_empty() {
            return Ok(false);
        }
        if self.type_of(other) == Type::String && equality(op) {
            let text = self.string(other, context)?;
            return self.compare_texts(op, &nodes, &text);
        }
        let number = self.number(other, context)?;
        // The extremes of a part in the middle are not shared, and a scan of it may end early.
        let reaches_an_end = |long: Long<'_, 'd>| long.range.start == 0 || long.range.end == long.whole.len();
        if !equality(op) && nodes.long().is_some_and(reaches_an_end) && self.nesting > 0 {
            let is_less = matches!(op, CompareOp::Less | CompareOp::LessEqual);
            let extreme = self.number_range(&nodes)?.map(|(least, most)| if is_less { least } else { most });
            return Ok(extreme.is_some_and(|extreme| compare_numbers(op, extreme, number)));
        }
        if op == CompareOp::Equal
            && self.nesting > 0
            && let Some(numbers) = self.sorted_numbers(&nodes)?
        {
            return Ok(numbers.get(numbers.partition_point(|other| *other < number)) == Some(&number));
        }
        for &node in nodes.iter() {
            if compare_numbers(op, self.number_of(node)?, number) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The numbers of a long shared node-set in ascending order, without NaN, once they are worth keeping.
    #[inline]
    fn sorted_numbers(&mut self, nodes: &Nodes<'d>) -> Outcome<Option<Rc<[f64]>>> {
        let Some(whole) = nodes.whole() else { return Ok(None) };
        self.derived_from(Derivation::SortedNumbers, whole, None, |run| {
            run.charge(nodes.len() as u64 * u64::from(nodes.len().ilog2()) / 4)?;
            let mut numbers = nodes.iter().map(|node| run.number_of(*node)).collect::<Outcome<Vec<f64>>>()?;
            numbers.retain(|number| !number.is_nan());
            numbers.sort_unstable_by(f64::total_cmp);
            Ok(numbers.into())
        })
    }

    /// Whether some node is equal, or unequal, to a string.
    #[inline]
    pub(super) fn compare_texts(&mut self, op: CompareOp, nodes: &Nodes<'d>, text: &Text<'d>) -> Truth {
        if let (CompareOp::Equal, Some(long)) = (op, nodes.long()) {
            let places = self.equal_places(long, &[Item::Atomic(Atomic::String(text.clone()))], true)?;
            return self.any_text(op, places.map(|place| nodes[place]), text);
        }
        self.any_text(op, nodes.iter().copied(), text)
    }

    pub(super) fn any_text(&mut self, op: CompareOp, nodes: impl Iterator<Item = NodeRef>, text: &str) -> Truth {
        for node in nodes {
            let value = self.string_of(node)?;
            let same_length = value.len() == text.len();
            self.charge_text(if same_length { text.len() } else { 0 })?;
            if (same_length && value == text) == (op == CompareOp::Equal) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Two node-sets, of which the left one is not empty.
    pub(super) fn compare_sets(&mut self, op: CompareOp, left: &Nodes<'d>, right: &Nodes<'d>) -> Truth {
        if right.is_empty() {
            return Ok(false);
        }
        match op {
            CompareOp::Equal => self.share_a_string(left, right),
            CompareOp::NotEqual => {
                // Two nodes differ unless every string-value on both sides is one and the same.
                let first = self.string_of(left[0])?;
                for &node in left.iter().chain(right.iter()) {
                    let value = self.string_of(node)?;
                    self.charge_text(if value.len() == first.len() { value.len() } else { 0 })?;
                    if value != first {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            _ => {
                let (Some((left_least, left_most)), Some((right_least, right_most))) =
                    (self.number_range(left)?, self.number_range(right)?)
                else {
                    return Ok(false);
                };
                Ok(match op {
                    CompareOp::Less | CompareOp::LessEqual => compare_numbers(op, left_least, right_most),
                    _ => compare_numbers(op, left_most, right_least),
                })
            }
        }
    }

    fn share_a_string(&mut self, left: &Nodes<'d>, right: &Nodes<'d>) -> Truth {
        if left.len().min(right.len()) == 1 {
            let (one, many) = if left.len() == 1 { (left[0], right) } else { (right[0], left) };
            if !matches!(many, Nodes::Shared(_)) || many.len() == 1 {
                let text = Text::Borrowed(self.string_of(one)?);
                return self.compare_texts(CompareOp::Equal, many, &text);
            }
        }
        // Hash the side that is hashed already, else the smaller one.
        let shared = |nodes: &Nodes<'_>| matches!(nodes, Nodes::Shared(_));
        let hash_right = shared(right) || (!shared(left) && right.len() <= left.len());
        let (hashed, probing) = if hash_right { (right, left) } else { (left, right) };
        if let Nodes::Shared(closed) = hashed {
            if closed.strings.get().is_none() {
                let strings = self.distinct_strings(hashed)?;
                let _ = closed.strings.set(strings);
            }
            if let Some(strings) = closed.strings.get() {
                return self.any_in(probing, strings);
            }
        }
        let strings = self.distinct_strings(hashed)?;
        self.any_in(probing, &strings)
    }

    fn any_in(&mut self, nodes: &[NodeRef], strings: &HashSet<&'d str, foldhash::fast::FixedState>) -> Truth {
        for &node in nodes {
            let value = self.string_of(node)?;
            self.charge_text(value.len())?;
            if strings.contains(value) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn distinct_strings(&mut self, nodes: &[NodeRef]) -> Outcome<HashSet<&'d str, foldhash::fast::FixedState>> {
        let mut strings = HashSet::with_capacity_and_hasher(nodes.len(), foldhash::fast::FixedState::default());
        for &node in nodes {
            let value = self.string_of(node)?;
            self.charge_text(value.len())?;
            strings.insert(value);
        }
        Ok(strings)
    }

    fn number_range(&mut self, nodes: &Nodes<'d>) -> Outcome<Option<(f64, f64)>> {
        if let Nodes::Shared(closed) = nodes
            && let Some(range) = closed.range.get()
        {
            return Ok(*range);
        }
        if let (Some(part), None) = (nodes.long(), nodes.whole())
            && let Some((least, most)) = self.running_extremes(part)?
        {
            return Ok((!least.is_nan()).then_some((least, most)));
        }
        let mut range = None;
        for &node in nodes.iter() {
            let number = self.number_of(node)?;
            if !number.is_nan() {
                let (least, most) = range.unwrap_or((number, number));
                range = Some((number.min(least), number.max(most)));
            }
        }
        if let Nodes::Shared(closed) = nodes {
            let _ = closed.range.set(range);
        }
        Ok(range)
    }

    pub(super) fn number_of(&mut self, node: NodeRef) -> Outcome<f64> {
        let text = self.string_of(node)?;
        self.charge_text(text.len())?;
        Ok(to_number(text))
    }
}
