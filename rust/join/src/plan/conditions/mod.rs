//! Conditions on pairs of tuples: the `WHERE` of an operator.
//!
//! What a condition reads of a document, its *inputs*, are operands whose values the tuples keep whole. So a condition
//! is an expression over constants alone, some of which are filled in for each pair (`expression`). Conditions that
//! differ only in constants that can be searched (`comparisons`) have one *form*, which is evaluated once for all.

mod comparisons;
mod expression;
mod intervals;
mod typed;

pub(crate) use expression::{Conversion, Expected, Expression, Need};
pub(crate) use intervals::Interval;

use super::parts::OperandId;
use super::shared::SharedMap;
use comparisons::Test;
use expression::Run;
use sardonyx_query::ir::cells::{Cell, Constant, ExprId};
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use typed::TypedTest;

/// Number of a form.
pub type FormId = u32;

/// The bounds of a condition, or the measures that its form takes of a choice of nodes: it holds exactly where each
/// measure reaches its bound.
pub(crate) type Coordinates = SmallVec<[i64; 4]>;

/// A value that a condition reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Input {
    /// Whether it is of the tuple left of the operator.
    pub is_left: bool,
    /// The operand that has it.
    pub operand: OperandId,
}

/// A condition without its searched constants.
#[derive(Debug)]
pub struct Form {
    /// The canonical text, without the searched constants. Saved states name conditions by it.
    pub(crate) text: Box<str>,
    pub(crate) inputs: Box<[Input]>,
    expression: Expression,
    /// The conjuncts that have a searched constant.
    tests: Box<[Test]>,
    /// The other conjuncts.
    others: Box<[ExprId]>,
}

/// An operand of the outermost `and` of a form.
enum Conjunct<'f> {
    Other(ExprId),
    Test(&'f Test),
    Typed(&'f TypedTest),
}

impl Conjunct<'_> {
    /// Adds its measures, and returns whether it holds with any constant; None if evaluating costs too much.
    #[inline]
    fn add_measures(&self, run: &mut Run<'_>, measures: &mut Coordinates) -> Option<bool> {
        match self {
            Conjunct::Other(id) => run.truth(*id),
            Conjunct::Test(test) => test.add_measures(run, measures),
            Conjunct::Typed(test) => test.add_measures(run, measures),
        }
    }

    fn measure_count(&self) -> usize {
        match self {
            Conjunct::Other(_) => 0,
            Conjunct::Test(test) if !test.is_number() => 4,
            Conjunct::Test(_) | Conjunct::Typed(_) => 2,
        }
    }
}

/// The result of a form for one choice of nodes.
#[derive(Default)]
pub(crate) struct Evaluated {
    /// See [`Form::measures`].
    pub(crate) measures: Option<Coordinates>,
    /// If a conjunct is unknown and none is false: the measures with the unknown conjuncts taken as true, and the error.
    pub(crate) unknown: Option<(Coordinates, Arc<str>)>,
}

impl PartialEq for Form {
    fn eq(&self, other: &Form) -> bool {
        (&self.text, &self.inputs) == (&other.text, &other.inputs)
    }
}

impl Eq for Form {}

impl Hash for Form {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.text, &self.inputs).hash(state);
    }
}

impl Form {
    /// Its measures where its inputs have these whole values; the inner None if it fails whatever the searched constants
    /// are. Takes what that costs from what is `left`; None if that is not enough.
    pub(crate) fn measures(&self, values: &[&str], left: &mut u64) -> Option<Option<Coordinates>> {
        let mut run = self.expression.run(values, left)?;
        let mut measures = Coordinates::new();
        for conjunct in self.conjuncts() {
            if !conjunct.add_measures(&mut run, &mut measures)? {
                return Some(None);
            }
        }
        Some(Some(measures))
    }

    /// As [`Form::measures`], but tells a conjunct that is unknown from one that is false.
    pub(crate) fn evaluate(&self, values: &[&str], left: &mut u64) -> Option<Evaluated> {
        let mut run = self.expression.run(values, left)?;
        let (mut measures, mut possible, mut holds, mut error) = (Coordinates::new(), Coordinates::new(), true, None);
        for conjunct in self.conjuncts() {
            let first = measures.len();
            let passes = conjunct.add_measures(&mut run, &mut measures)?;
            match run.error.take() {
                Some(message) => {
                    error.get_or_insert(message);
                    possible.resize(possible.len() + conjunct.measure_count(), i64::MAX);
                }
                None if passes => possible.extend_from_slice(&measures[first..]),
                None => return Some(Evaluated::default()),
            }
            holds &= passes;
        }
        Some(Evaluated { measures: holds.then_some(measures), unknown: error.map(|error| (possible, error)) })
    }

    fn conjuncts(&self) -> impl Iterator<Item = Conjunct<'_>> {
        let others = self.others.iter().copied().map(Conjunct::Other);
        others
            .chain(self.tests.iter().map(Conjunct::Test))
            .chain(self.expression.typed_tests.iter().map(Conjunct::Typed))
    }

    /// The operands whose values it may be unable to read, each with its conversion.
    pub(crate) fn conversions(&self) -> impl Iterator<Item = (OperandId, Conversion)> {
        self.expression.conversions().into_iter().map(|(input, own)| (self.inputs[input].operand, own))
    }

    /// Whether it has constants that are not searched.
    pub(crate) fn has_own_constants(&self) -> bool {
        self.expression.literals() > self.tests.len() + self.expression.typed_tests.len()
    }

    /// What it has in common with the forms that differ from it in constants.
    pub(crate) fn signature(&self) -> &[Cell] {
        self.expression.cells()
    }
}

/// The forms of a population, each once, with its number and how many queries have it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forms {
    known: SharedMap<Arc<Form>, (FormId, u32)>,
    next: FormId,
}

impl Forms {
    pub(crate) fn len(&self) -> usize {
        self.known.size()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Form> {
        self.known.keys().map(|form| &**form)
    }

    /// The number of a condition's form, one more user counted. The condition shares the form from now on.
    pub(crate) fn acquire(&mut self, condition: &mut Condition) -> FormId {
        let (id, users) = match self.known.get_key_value(&condition.form) {
            Some((form, counted)) => {
                condition.form = form.clone();
                *counted
            }
            None => {
                self.next = self.next.wrapping_add(1);
                (self.next, 0)
            }
        };
        self.known.insert_mut(condition.form.clone(), (id, users + 1));
        id
    }

    /// One user less of a condition's form.
    pub(crate) fn release(&mut self, condition: &Condition) {
        match self.known.get(&condition.form).copied() {
            Some((id, users)) if users > 1 => self.known.insert_mut(condition.form.clone(), (id, users - 1)),
            _ => _ = self.known.remove_mut(&condition.form),
        }
    }
}

/// A searched constant.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Searched {
    /// The bits of a number.
    Number(u64),
    String(Box<str>),
    /// The constant of a [typed test](typed).
    Millionths(i64),
}

/// The condition of a query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Condition {
    /// What it has in common with conditions that differ in their searched constants.
    pub form: Arc<Form>,
    /// These constants, one for each test of the form, then one for each of its typed tests.
    pub(crate) searched: Box<[Searched]>,
}

impl Condition {
    /// The condition of an expression; `inputs` has one input for each of the expression's needs.
    pub(crate) fn new(mut expression: Expression, inputs: Box<[Input]>) -> Condition {
        let (mut tests, mut others, mut searched) = (Vec::new(), Vec::new(), Vec::new());
        for conjunct in expression.conjuncts() {
            let Some(test) = Test::of(&expression, conjunct) else {
                others.extend(expression.typed_tests.iter().all(|own| own.conjunct != conjunct).then_some(conjunct));
                continue;
            };
            searched.push(match expression.take_literal(test.slot) {
                Constant::Number(number) => Searched::Number(number.to_bits()),
                Constant::String(text) => Searched::String(text),
            });
            tests.push(test);
        }
        searched.extend(expression.millionths.drain(..).map(Searched::Millionths));
        let form =
            Form { text: expression.text().into(), inputs, expression, tests: tests.into(), others: others.into() };
        Condition { form: Arc::new(form), searched: searched.into() }
    }

    /// Its bounds; none if it has no searched constant.
    pub(crate) fn bounds(&self) -> Coordinates {
        let mut bounds = Coordinates::new();
        self.searched.iter().for_each(|constant| constant.add_bounds(&mut bounds));
        bounds
    }

    /// Whether it holds where its inputs have these whole values; costs as [`Form::measures`].
    pub(crate) fn holds(&self, values: &[&str], left: &mut u64) -> Option<bool> {
        let reach =
            |measures: Coordinates| measures.iter().zip(self.bounds()).all(|(measure, bound)| *measure >= bound);
        Some(self.form.measures(values, left)?.is_some_and(reach))
    }
}
