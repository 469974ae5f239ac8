//! Represents the value of an XPath expression for all rows of a signature at once.
//!
//! Rows may select different items. Instead of one sequence for each row, there is one list of all possible items, each
//! with the condition under which a row has it. Operations such as "the first item" become operations on those
//! conditions.

use crate::matcher::columnar::formula::{ALWAYS, Condition, Conditions, Formula, NEVER, Term};
use crate::segment::table::NumericType;
use sardonyx_query::ir::cells::CompareOp;
use sardonyx_query::library::{Atomic, Failure, Item, Outcome, Sequence};
use smallvec::SmallVec;

/// A list of earlier conditions is collapsed into one at this length, which keeps formulas both small and shallow.
const MAX_CHAIN: usize = 16;

/// An XPath item whose value may depend on the row.
#[derive(Clone, Debug)]
pub(super) enum RowItem<'d> {
    /// A node or atomic value that does not depend on the row.
    Known(Item<'d>),
    /// A number, date or duration that differs between rows.
    Number(Term, NumericType),
    /// The row's string in the column with this number.
    Text(u32),
}

impl<'d> From<Atomic<'d>> for RowItem<'d> {
    fn from(value: Atomic<'d>) -> RowItem<'d> {
        RowItem::Known(Item::Atomic(value))
    }
}

impl RowItem<'_> {
    /// A count or a position, which is a double in XPath 1.0 and an `xs:integer` in XPath 3.1.
    pub(super) fn count(term: Term, is_xpath1: bool) -> Self {
        RowItem::Number(term, if is_xpath1 { NumericType::Double } else { NumericType::Integer })
    }
}

pub(super) type ConditionalItems<'d> = SmallVec<(Condition, RowItem<'d>), 2>;

/// A sequence for each row. The sequence of a given row consists of the items whose conditions hold for it, in list
/// order.
#[derive(Clone, Debug)]
pub(super) struct RowSequence<'d> {
    pub(super) items: ConditionalItems<'d>,
    /// The rows for which evaluation raises a dynamic error. The items are meaningless for those rows.
    pub(super) fails: Condition,
    /// Whether the items are known to exclude each other, so that each row has at most one.
    pub(super) are_alternatives: bool,
}

impl<'d> RowSequence<'d> {
    /// An empty sequence, to which any items may be added.
    pub(super) fn sequence(fails: Condition) -> RowSequence<'d> {
        RowSequence { items: ConditionalItems::new(), fails, are_alternatives: false }
    }

    /// An empty sequence, to which only mutually exclusive items may be added.
    pub(super) fn alternatives(fails: Condition) -> RowSequence<'d> {
        RowSequence { items: ConditionalItems::new(), fails, are_alternatives: true }
    }

    pub(super) fn single(operand: RowItem<'d>, fails: Condition) -> RowSequence<'d> {
        RowSequence { items: SmallVec::from([(ALWAYS, operand)]), fails, are_alternatives: true }
    }

    /// The same sequence for all rows. `None` stands for a dynamic error.
    pub(super) fn uniform(items: Option<Sequence<'d>>) -> RowSequence<'d> {
        let mut values = RowSequence::sequence(items.is_none().into());
        match items {
            Some(mut items) if items.len() == 1 => values.push(ALWAYS, RowItem::Known(items.swap_remove(0))),
            Some(items) => values.items.extend(items.into_iter().map(|item| (ALWAYS, RowItem::Known(item)))),
            None => {}
        }
        values
    }

    /// Converts the value of a uniform subexpression back to an ordinary sequence.
    pub(super) fn into_uniform(self) -> Outcome<Sequence<'d>> {
        if self.fails != NEVER {
            return Err(Failure::dynamic("FOER0000", "the value of a variable is an error"));
        }
        let known = |(_, operand)| if let RowItem::Known(item) = operand { Some(item) } else { None };
        Ok(self.items.into_iter().filter_map(known).collect())
    }

    #[inline]
    pub(super) fn push(&mut self, condition: Condition, operand: RowItem<'d>) {
        if condition != NEVER {
            self.items.push((condition, operand));
        }
    }

    /// Appends the items of `other` for the rows that satisfy `condition`, and adds its errors for those rows to
    /// `fails`.
    pub(super) fn append(
        &mut self,
        formula: &mut Formula,
        condition: Condition,
        other: RowSequence<'d>,
        fails: &mut Conditions,
    ) {
        fails.push(formula.and(condition, other.fails));
        for (has_item, operand) in other.items {
            self.push(formula.and(condition, has_item), operand);
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let text_bytes = self.items.iter().map(|(_, operand)| match operand {
            RowItem::Known(Item::Atomic(value)) => value.read_bytes(),
            _ => 0,
        });
        size_of_val(self) + size_of_val(&self.items[..]) + text_bytes.sum::<usize>()
    }

    pub(super) fn conditions(&self) -> impl Iterator<Item = Condition> + Clone {
        self.items.iter().map(|(condition, _)| *condition)
    }

    /// The condition that a row's sequence is not empty.
    pub(super) fn exists(&self, formula: &mut Formula) -> Condition {
        formula.junction(true, self.conditions())
    }

    /// Whether every row is known to have at most one item.
    pub(super) fn is_single(&self) -> bool {
        self.are_alternatives || self.items.len() <= 1
    }

    /// Makes the rows with several items fail, as XPath 3.1 requires for a single operand.
    pub(super) fn at_most_one(mut self, formula: &mut Formula) -> RowSequence<'d> {
        if !self.is_single() {
            let count = formula.count(self.conditions());
            let several = formula.compare(CompareOp::Greater, count, Term::Known(1.0));
            self.fails = formula.or(self.fails, several);
        }
        if self.fails == ALWAYS {
            self.items.clear();
        }
        RowSequence { are_alternatives: true, ..self }
    }

    /// Keeps the first item of each row.
    pub(super) fn first(self, formula: &mut Formula) -> RowSequence<'d> {
        if self.is_single() {
            return self;
        }
        let (mut first, mut earlier) = (RowSequence::alternatives(self.fails), EarlierConditions::default());
        for (condition, operand) in self.items {
            first.push(earlier.first(formula, condition), operand);
            if condition == ALWAYS {
                break;
            }
        }
        first
    }

    /// Keeps the item that determines each row's effective boolean value. A row fails if it has several items and the
    /// first is atomic.
    pub(super) fn boolean_item(self, formula: &mut Formula) -> RowSequence<'d> {
        if self.is_single() {
            return self;
        }
        let count = formula.count(self.conditions());
        let several = formula.compare(CompareOp::Greater, count, Term::Known(1.0));
        let mut first = self.first(formula);
        let is_node = |operand: &RowItem<'_>| matches!(operand, RowItem::Known(Item::Node(_) | Item::Constructed(_)));
        let atomic = first.items.iter().filter(|(_, operand)| !is_node(operand)).map(|(has_item, _)| *has_item);
        let is_atomic = formula.junction(true, atomic);
        let fails = formula.and(several, is_atomic);
        first.fails = formula.or(first.fails, fails);
        first
    }

    /// Adds a default item for the rows whose sequence is empty.
    pub(super) fn or_else(mut self, formula: &mut Formula, operand: RowItem<'d>) -> RowSequence<'d> {
        self.are_alternatives = self.is_single();
        let exists = self.exists(formula);
        self.push(formula.not(exists), operand);
        self
    }
}

/// The conditions of the items seen so far, for finding each row's first item.
#[derive(Default)]
pub(super) struct EarlierConditions(Conditions);

impl EarlierConditions {
    /// Records the next item's condition, and returns the condition that this item is a row's first.
    pub(super) fn first(&mut self, formula: &mut Formula, condition: Condition) -> Condition {
        let any = formula.junction(true, self.0.iter().copied());
        if self.0.len() == MAX_CHAIN {
            self.0 = SmallVec::from([any]);
        }
        self.0.push(condition);
        formula.and_not(condition, any)
    }
}
