//! Specialises the function calls of XPath 1.0 and 3.1.
//!
//! Functions of whole sequences, such as `count`, become formulas over the conditions of the items. Functions of single
//! items are applied to each combination of argument values that a row may have. If the document determines all
//! arguments of a combination, the ordinary function library computes the result.

use super::sequences::{EarlierConditions, RowItem, RowSequence};
use super::{NoFormula, RowFocus, Specialised, Specialiser, catch_dynamic_error};
use crate::matcher::columnar::formula::{ALWAYS, Conditions, Fold, NEVER, Term, Unary};
use crate::segment::table::{NumericType, Subexpr, is_search};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{CompareOp, Function};
use sardonyx_query::library::xpath1_number;
use sardonyx_query::library::{self, Atomic, AtomicType, Item, Sequence};

/// One possible value of an argument. `None` is the empty sequence.
type Argument<'d> = Option<RowItem<'d>>;

fn unary(function: Function) -> Option<Unary> {
    match function {
        Function::Abs => Some(Unary::Abs),
        Function::Floor => Some(Unary::Floor),
        Function::Ceiling => Some(Unary::Ceiling),
        Function::Round => Some(Unary::Round),
        _ => None,
    }
}

impl<'d> Specialiser<'_, 'd> {
    /// Specialises a call. `is_xpath1` selects the implicit conversions of XPath 1.0.
    pub(super) fn call(
        &mut self,
        function: Function,
        is_xpath1: bool,
        arguments: &[Subexpr],
        context: &RowFocus<'d>,
    ) -> Specialised<RowSequence<'d>> {
        use Function as F;
        match (function, arguments) {
            (F::Position, []) => Ok(RowSequence::single(RowItem::count(context.position, is_xpath1), NEVER)),
            (F::Last, []) => Ok(RowSequence::single(RowItem::count(context.size, is_xpath1), NEVER)),
            (F::Count, [items]) => {
                let items = self.values(items, context)?;
                Ok(RowSequence::single(RowItem::count(self.formula.count(items.conditions()), is_xpath1), items.fails))
            }
            (F::Exists | F::Empty, [items]) => {
                let items = self.values(items, context)?;
                let exists = items.exists(self.formula);
                let holds = self.formula.has_value(function == F::Exists, exists);
                Ok(self.booleans(holds, items.fails))
            }
            (F::Head, [items]) => Ok(self.values(items, context)?.first(self.formula)),
            (F::IndexOf, [items, wanted]) => {
                let (items, wanted) = (self.values(items, context)?, self.values(wanted, context)?);
                self.index_of(&items, wanted)
            }
            (F::DistinctValues, [items]) => {
                let items = self.values(items, context)?;
                self.distinct_texts(items)
            }
            (F::Sum, [nodes]) if is_xpath1 => {
                let nodes = self.values(nodes, context)?;
                let mut terms = vec![(ALWAYS, Term::Known(0.0))];
                for (has_node, node) in &nodes.items {
                    terms.push((*has_node, self.xpath1_term(node)?));
                }
                Ok(RowSequence::single(
                    RowItem::Number(self.formula.fold(Fold::Sum, terms), NumericType::Double),
                    nodes.fails,
                ))
            }
            (F::Sum | F::Avg | F::Min | F::Max, [items]) => {
                let items = self.values(items, context)?;
                self.aggregate(function, &items)
            }
            (F::Number, [argument]) if is_xpath1 => self.xpath1_number(argument, context),
            _ => match (unary(function), arguments) {
                (Some(function), [argument]) if is_xpath1 => self.xpath1_function(function, argument, context),
                _ => {
                    let mut values = Vec::with_capacity(arguments.len());
                    for (number, argument) in arguments.iter().enumerate() {
                        values.push(match is_xpath1 {
                            false => self.values(argument, context)?.at_most_one(self.formula),
                            true if function == F::Substring && number > 0 => self.xpath1_number(argument, context)?,
                            true => self.xpath1_string(argument, context)?,
                        });
                    }
                    self.for_arguments(function, is_xpath1, &values, &mut Vec::new())
                }
            },
        }
    }

    /// Specialises a rounding whose precision differs between rows. If columns cannot round to one of the precisions,
    /// the evaluator computes only the call, which has fewer constant sets than the enclosing condition.
    pub(super) fn rounded_to_precisions(
        &mut self,
        function: Function,
        subexpr: &Subexpr,
        context: &RowFocus<'d>,
    ) -> Specialised<RowSequence<'d>> {
        let depth = self.selection.depth();
        match self.call(function, false, &subexpr.operands, context) {
            Err(NoFormula::Opaque) => {
                self.selection.restore(depth);
                let values = self.opaque_values(subexpr, context)?;
                self.note_opaque_errors(subexpr, context)?;
                Ok(values)
            }
            outcome => outcome,
        }
    }

    /// Converts an argument as `string()` does in XPath 1.0.
    fn xpath1_string(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        let mut values = self.xpath1_item(subexpr, context)?;
        for (_, operand) in &mut values.items {
            match operand {
                RowItem::Known(Item::Atomic(Atomic::Double(known))) => {
                    *operand = Atomic::String(xpath1_number::to_string(*known).into()).into();
                }
                RowItem::Known(item) => *operand = Atomic::String(self.atomise(item)?.to_text()).into(),
                RowItem::Number(..) | RowItem::Text(_) => {}
            }
        }
        Ok(values)
    }

    /// Applies a function to each combination of its arguments' alternatives. `chosen` holds the values already fixed
    /// for the first arguments.
    fn for_arguments(
        &mut self,
        function: Function,
        is_xpath1: bool,
        arguments: &[RowSequence<'d>],
        chosen: &mut Vec<Argument<'d>>,
    ) -> Specialised<RowSequence<'d>> {
        /// Bounds the recursion, which has one level for each argument.
        const MAX_ARGUMENTS: usize = 32;
        let Some(next) = arguments.get(chosen.len()) else { return self.apply(function, is_xpath1, chosen) };
        if arguments.len() > MAX_ARGUMENTS {
            return Err(NoFormula::Opaque);
        }
        let exists = if is_xpath1 { ALWAYS } else { next.exists(self.formula) };
        let no_item = (self.formula.not(exists), None);
        let alternatives = next.items.iter().map(|(has_item, operand)| (*has_item, Some(operand.clone())));
        let (mut results, mut fails) = (RowSequence::alternatives(NEVER), Conditions::from([next.fails]));
        for (is_chosen, argument) in alternatives.chain([no_item]).filter(|(is_chosen, _)| *is_chosen != NEVER) {
            self.charge(1)?;
            chosen.push(argument);
            let result = self.for_arguments(function, is_xpath1, arguments, chosen)?;
            chosen.pop();
            results.are_alternatives &= result.is_single();
            results.append(self.formula, is_chosen, result, &mut fails);
        }
        results.fails = self.formula.junction(true, fails);
        Ok(results)
    }

    /// Applies a function to one combination of argument values.
    fn apply(
        &mut self,
        function: Function,
        is_xpath1: bool,
        arguments: &[Argument<'d>],
    ) -> Specialised<RowSequence<'d>> {
        match (arguments, unary(function)) {
            ([Some(number @ RowItem::Number(..))], Some(function)) => return self.function(function, number),
            ([Some(number @ RowItem::Number(..))], _) if function == Function::Number => {
                return self.cast(number, AtomicType::Double);
            }
            ([Some(RowItem::Number(term, numeric_type)), precision @ ..], _)
                if matches!(function, Function::Round | Function::RoundHalfToEven) =>
            {
                return match precision {
                    [] => self.rounded((*term, *numeric_type), 0),
                    [None] => Ok(RowSequence::uniform(None)),
                    [Some(RowItem::Known(Item::Atomic(Atomic::Integer(digits))))] => {
                        self.rounded((*term, *numeric_type), *digits)
                    }
                    _ => Err(NoFormula::Opaque),
                };
            }
            ([Some(RowItem::Text(column)), other] | [other, Some(RowItem::Text(column))], _)
                if is_search(function) || function == Function::Compare =>
            {
                let text = match other {
                    None if function == Function::Compare => return Ok(RowSequence::alternatives(NEVER)),
                    None => Atomic::String("".into()),
                    Some(RowItem::Known(item)) => self.atomise(item)?,
                    Some(_) => return Err(NoFormula::Opaque),
                };
                let Some(text) = text.as_text() else { return Ok(RowSequence::uniform(None)) };
                let is_subject = matches!(arguments[0], Some(RowItem::Text(_)));
                if function == Function::Compare {
                    return self.order_of_texts(*column, is_subject, text);
                }
                let holds = self.search(function, *column, is_subject, text)?;
                return Ok(self.booleans(holds, NEVER));
            }
            _ => {}
        }
        let known = |argument: &Argument<'d>| match argument {
            None => Ok(Sequence::new()),
            Some(RowItem::Known(item)) => Ok(Sequence::from([item.clone()])),
            Some(_) => Err(NoFormula::Opaque),
        };
        let mut arguments = arguments.iter().map(known).collect::<Specialised<Vec<_>>>()?;
        let mut result = catch_dynamic_error(library::call(function, &mut arguments, &mut self.environment()))?;
        if let (true, Some([Item::Atomic(length @ Atomic::Integer(_))])) = (is_xpath1, result.as_deref_mut()) {
            *length = Atomic::Double(length.to_number());
        }
        Ok(RowSequence::uniform(result))
    }

    /// Specialises `compare` between a column and a text. `is_first` means that the column is the first argument.
    fn order_of_texts(&mut self, column: u32, is_first: bool, text: &str) -> Specialised<RowSequence<'d>> {
        let mut orders = RowSequence::alternatives(NEVER);
        for (op, order) in [(CompareOp::Less, -1), (CompareOp::Equal, 0), (CompareOp::Greater, 1)] {
            let order = Atomic::Integer(if is_first { order } else { -order });
            orders.push(self.compare_text(op, column, text)?, order.into());
        }
        Ok(orders)
    }

    /// Specialises `index-of` for a sequence whose items have the same positions in all rows.
    fn index_of(&mut self, items: &RowSequence<'d>, wanted: RowSequence<'d>) -> Specialised<RowSequence<'d>> {
        if items.conditions().any(|has_item| has_item != ALWAYS) {
            return Err(NoFormula::Opaque);
        }
        let wanted = wanted.at_most_one(self.formula);
        let exists = wanted.exists(self.formula);
        let is_empty = self.formula.not(exists);
        let mut positions = RowSequence::sequence(self.formula.junction(true, [items.fails, wanted.fails, is_empty]));
        for (position, (_, item)) in (1..).zip(&items.items) {
            for (has_value, value) in &wanted.items {
                let is_equal = self.compare_items(CompareOp::Equal, false, item, value)?.unwrap_or(NEVER);
                positions.push(self.formula.and(*has_value, is_equal), Atomic::Integer(position).into());
            }
        }
        Ok(positions)
    }

    /// Specialises `distinct-values` on strings: a row keeps an item unless it also selects an earlier equal item.
    fn distinct_texts(&mut self, items: RowSequence<'d>) -> Specialised<RowSequence<'d>> {
        let mut distinct = RowSequence::sequence(items.fails);
        let mut earlier = HashMap::<String, EarlierConditions, FixedState>::default();
        for (has_item, operand) in &items.items {
            let RowItem::Known(item) = operand else { return Err(NoFormula::Opaque) };
            let value = self.atomise(item)?;
            self.charge(library::KEEPING)?;
            let earlier = earlier.entry_ref(value.as_text().ok_or(NoFormula::Opaque)?).or_default();
            distinct.push(earlier.first(self.formula, *has_item), value.into());
        }
        Ok(distinct)
    }
}
