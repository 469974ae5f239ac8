//! Reading the fields of one document into a record.

use super::cast::Reason;
use super::expressions::{Context, Evaluation, Selected, Worker, within_budget};
use super::{Cell, FieldError, Fields, Kind, Notation, Record, Scalar, nodes};
use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::EvaluateError;
use sardonyx_query::ir::symbols::{DocumentSymbols, SymbolCache};
use sardonyx_query::library::DynamicError;
use sardonyx_transform::transformer::Limits;
use std::ops::Range;

/// An error quotes at most so many characters of a value.
const QUOTED_CHARACTERS: usize = 200;
/// What a value weighs beside its text, in bytes.
const VALUE_BYTES: usize = 32;
/// A worker keeps room for so many items, and a record begins with room for at most so many cells, and bytes of text.
const KEPT: usize = 1024;

/// Why a column is given up.
enum Stop {
    Evaluation(EvaluateError),
    Output,
}

const SPENT: Stop = Stop::Evaluation(EvaluateError::CostLimit { limit: 0 });

/// What a member keeps from one struct to the next.
#[derive(Default)]
struct Kept<'d> {
    evaluation: Option<Box<Evaluation<'d>>>,
    /// The items at the last anchor.
    shared: Option<(NodeId, Vec<Selected>)>,
}

struct Reading<'d> {
    fields: &'d Fields,
    document: &'d Document,
    names: &'d [(SymbolCache, DocumentSymbols)],
    record: Record,
    /// The items of the fields that are being read, the innermost last.
    items: Vec<Selected>,
    /// By field; empty until a member needs it.
    kept: Vec<Kept<'d>>,
    /// The position of the current element in each array of structs around it.
    positions: Vec<usize>,
    /// What the current column has cost, and may cost.
    cost: u64,
    allowance: u64,
    bytes_left: u64,
}

/// The fields of the document that the worker has begun.
pub(super) fn read(fields: &Fields, worker: &mut Worker, document: &Document, limits: Limits) -> Record {
    let (mut cells, text) = (Vec::with_capacity(worker.cells), String::with_capacity(worker.text_bytes));
    cells.resize(fields.columns, Cell::Null);
    let mut reading = Reading {
        fields,
        document,
        names: &worker.names,
        record: Record { cells, text, errors: Vec::new() },
        items: std::mem::take(&mut worker.items),
        kept: Vec::new(),
        positions: Vec::new(),
        cost: 0,
        allowance: 0,
        bytes_left: limits.output_bytes,
    };
    let attempt = |column, allowance| {
        (reading.cost, reading.allowance) = (0, allowance);
        let outcome = reading.column(column, limits.output_bytes);
        (reading.cost, outcome)
    };
    for (column, error) in within_budget(fields.columns, limits.cost, attempt) {
        let kind = if matches!(error, EvaluateError::CostLimit { .. }) { "cost_limit" } else { "dynamic_error" };
        let error = reading.error(column, None, kind, &error.to_string());
        reading.record.errors.push(error);
    }
    let (mut record, mut items) = (reading.record, reading.items);
    drop(reading.kept);
    record.errors.sort_by_key(|error| error.field);
    items.shrink_to(KEPT);
    (worker.items, worker.text_bytes) = (items, (2 * record.text.len()).min(KEPT));
    worker.cells = record.cells.len().min(KEPT);
    record
}

impl<'d> Reading<'d> {
    /// Fills the cell of a column. A column that is given up leaves nothing in the record, and takes no bytes.
    fn column(&mut self, number: usize, output_bytes: u64) -> Result<(), EvaluateError> {
        let Record { cells, text, errors } = &self.record;
        let (cells, text, errors, bytes_left) = (cells.len(), text.len(), errors.len(), self.bytes_left);
        let stop = match self.field(number, Context::ROOT) {
            Ok(cell) => {
                self.record.cells[number] = cell;
                return Ok(());
            }
            Err(stop) => stop,
        };
        self.record.cells.truncate(cells);
        self.record.text.truncate(text);
        self.record.errors.truncate(errors);
        self.bytes_left = bytes_left;
        self.items.clear();
        self.kept.clear();
        self.positions.clear();
        if let Stop::Evaluation(error) = stop {
            return Err(error);
        }
        let reason = format!("the fields exceed {output_bytes} bytes, the limit of one document (output_bytes)");
        let error = self.error(number, None, "cost_limit", &reason);
        self.record.errors.push(error);
        Ok(())
    }

    fn field(&mut self, number: usize, context: Context) -> Result<Cell, Stop> {
        let first = self.items.len();
        let cell = match self.select(number, context)? {
            Some(error) => self.refuse(number, None, "dynamic_error", &format!("{}: {}", error.code, error.message)),
            None => self.cell(number, first..self.items.len()),
        };
        self.items.truncate(first);
        cell
    }

    /// Appends the items of a field. Gives the dynamic error, if one has left out any.
    fn select(&mut self, number: usize, context: Context) -> Result<Option<DynamicError>, Stop> {
        let expression = &self.fields.expressions[number];
        let Some(anchor) = expression.shared_by.and_then(|anchor| anchor.node(self.document, context.node)) else {
            return self.evaluate(number, context);
        };
        if let Some((_, items)) = self.kept(number).shared.take().filter(|(known, _)| *known == anchor) {
            self.items.extend_from_slice(&items);
            let cost = 1 + items.len() as u64;
            self.kept(number).shared = Some((anchor, items));
            return self.charge(cost).map(|()| None);
        }
        let first = self.items.len();
        let error = self.evaluate(number, context)?;
        if error.is_none() {
            self.kept(number).shared = Some((anchor, self.items[first..].to_vec()));
        }
        Ok(error)
    }

    fn evaluate(&mut self, number: usize, context: Context) -> Result<Option<DynamicError>, Stop> {
        let (fields, document) = (self.fields, self.document);
        let expression = &fields.expressions[number];
        let names = &self.names[expression.place.0].1;
        if let Some(path) = &expression.path {
            self.charge(1)?;
            if let Some(from) = path.anchor.node(document, context.node) {
                let visits = path.follow(document, names, from, &mut self.items);
                self.charge(visits)?;
            }
            return Ok(None);
        }
        let mut evaluation = (self.kept.get_mut(number).and_then(|kept| kept.evaluation.take()))
            .unwrap_or_else(|| Box::new(Evaluation::new(&fields.snapshot, expression.place, document, names)));
        if number >= fields.columns {
            evaluation.evaluator.repeat_one_query();
        }
        let first = self.items.len();
        let outcome = evaluation.select(context, self.allowance.saturating_sub(self.cost), &mut self.items);
        self.cost += evaluation.evaluator.cost();
        outcome.map_err(Stop::Evaluation)?;
        let error = evaluation.evaluator.ignored_error().cloned();
        if number >= fields.columns {
            self.kept(number).evaluation = Some(evaluation);
        }
        // The evaluator does not charge for copies of the nodes that it remembers.
        self.charge((self.items.len() - first) as u64).map(|()| error)
    }

    fn kept(&mut self, number: usize) -> &mut Kept<'d> {
        self.kept.resize_with(self.fields.fields.len(), Kept::default);
        &mut self.kept[number]
    }

    /// The value of a field with some of [`Self::items`].
    fn cell(&mut self, number: usize, items: Range<usize>) -> Result<Cell, Stop> {
        let (field, size) = (&self.fields.fields[number], items.len());
        match size {
            0 => Ok(Cell::Null),
            _ if field.is_array => {
                let cells = self.add_cells(size)?;
                for (position, (item, cell)) in (1..).zip(items.zip(cells.clone())) {
                    self.positions.extend(matches!(field.kind, Kind::Struct(_)).then_some(position));
                    self.record.cells[cell] = self.value(number, item, position, size)?;
                    self.positions.pop_if(|_| matches!(field.kind, Kind::Struct(_)));
                }
                Ok(Cell::Array(cells))
            }
            1 => self.value(number, items.start, 1, 1),
            _ => {
                let [first, second] = [0, 1].map(|at| start_of(self.items[items.start + at].text(self.document)));
                let remedy = match field.kind {
                    Kind::Scalar(scalar, _) => format!("use the type array<{scalar}>"),
                    Kind::Struct(_) => "write each in place of path".to_owned(),
                };
                let reason = format!(
                    "there are {size} values, beginning with {first:?} and {second:?}; {remedy}, or select one value, as \
                     in (path)[1]"
                );
                self.refuse(number, Some(first), "cast", &reason)
            }
        }
    }

    /// The value of one item, which has a `position` among `size` items.
    fn value(&mut self, number: usize, item: usize, position: usize, size: usize) -> Result<Cell, Stop> {
        let node = self.items[item].node();
        if node.is_some_and(|node| nodes::is_null(self.document, node)) {
            return Ok(Cell::Null);
        }
        let cast = match (&self.fields.fields[number].kind, node) {
            (Kind::Scalar(scalar, notation), _) => self.scalar(*scalar, notation, item)?,
            (Kind::Struct(_), None) => Err("is a computed value, but the path of a struct must select nodes".into()),
            (Kind::Struct(members), Some(node)) => {
                let cells = self.add_cells(members.len())?;
                for (member, cell) in members.clone().zip(cells.clone()) {
                    self.record.cells[cell] = self.field(member, Context { node, position, size })?;
                }
                Ok(Cell::Struct(cells.start))
            }
        };
        cast.or_else(|reason| {
            let value = start_of(self.items[item].text(self.document));
            let reason = format!("{value:?} {reason}");
            self.refuse(number, Some(value), "cast", &reason)
        })
    }

    fn scalar(&mut self, scalar: Scalar, notation: &Notation, item: usize) -> Result<Result<Cell, Reason>, Stop> {
        let document = self.document;
        self.take_bytes(self.items[item].text(document).len())?;
        if let Some(node) = self.items[item].node().filter(|node| document.node(*node).last > *node) {
            if nodes::is_json_container(document, node) {
                let reason =
                    "is the text of a JSON object or array; select one of its members, or make the field a struct";
                return Ok(Err(reason.into()));
            }
            if scalar != Scalar::String && document.node(node).last > node + 1 {
                let (is_joined, visits) = nodes::joins_texts(document, node);
                self.charge(visits)?;
                if is_joined {
                    return Ok(Err(
                        "is the text of several elements; select one of them, or make the field a struct".into()
                    ));
                }
            }
        }
        let text = self.items[item].text(document);
        Ok(match self.items[item] {
            Selected::NotANumber => Err("was computed from a value that is missing or is no number".into()),
            Selected::Typed(_) => scalar.cast(text, &notation.for_computed(), &mut self.record.text),
            _ => scalar.cast(text, notation, &mut self.record.text),
        })
    }

    /// Appends nulls to the record.
    fn add_cells(&mut self, count: usize) -> Result<Range<usize>, Stop> {
        self.take_bytes(VALUE_BYTES * count)?;
        let cells = self.record.cells.len()..self.record.cells.len() + count;
        self.record.cells.resize(cells.end, Cell::Null);
        Ok(cells)
    }

    fn charge(&mut self, cost: u64) -> Result<(), Stop> {
        self.cost += cost;
        if self.cost > self.allowance { Err(SPENT) } else { Ok(()) }
    }

    fn take_bytes(&mut self, bytes: usize) -> Result<(), Stop> {
        self.bytes_left = self.bytes_left.checked_sub(bytes as u64).ok_or(Stop::Output)?;
        Ok(())
    }

    /// Reports why a value is null.
    #[cold]
    fn refuse(&mut self, field: usize, value: Option<String>, kind: &'static str, reason: &str) -> Result<Cell, Stop> {
        // A column has one error at most, unless it holds many values.
        if field >= self.fields.columns || self.fields.fields[field].is_array {
            self.take_bytes(reason.len())?;
        }
        let error = self.error(field, value, kind, reason);
        self.record.errors.push(error);
        Ok(Cell::Null)
    }

    fn error(&self, field: usize, value: Option<String>, kind: &'static str, reason: &str) -> FieldError {
        let positions: Vec<String> = self.positions.iter().map(usize::to_string).collect();
        let place = if positions.is_empty() { String::new() } else { format!(" in element {}", positions.join(".")) };
        FieldError {
            field,
            value,
            kind,
            message: format!("field {:?}{place}: {reason}", self.fields.fields[field].name),
        }
    }
}

/// A text as errors quote it.
fn start_of(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
