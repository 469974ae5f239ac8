//! Fields: values that expressions read from a document, from the tree that matching uses too.
//!
//! [`Fields`] gives typed values for the columns of a table, and [`FirstNodes`] the texts that profiles read.

mod cast;
mod expressions;
mod first_nodes;
mod nodes;
mod notation;
mod paths;
mod reading;

pub use cast::Scalar;
pub use expressions::Worker;
pub use first_nodes::{FirstNode, FirstNodes};
pub use notation::{Notation, TimeZone};

use expressions::Workers;
use paths::{Anchor, Path};
use sardonyx_document::Document;
use sardonyx_index::Snapshot;
use sardonyx_transform::transformer::Limits;
use std::ops::Range;
use std::sync::Arc;

/// A column of a table, or a member of a struct in one.
#[derive(Clone, Debug)]
pub struct Field {
    /// Its name after those of the structs around it, as in `lines.amount`. It is the id of its expression in the index.
    pub name: String,
    /// What each item of the expression's value becomes.
    pub kind: Kind,
    /// Whether it is an array of all items.
    pub is_array: bool,
}

/// The type of a field, or of the elements of its array.
#[derive(Clone, Debug)]
pub enum Kind {
    /// A value that is cast from a text in some notation.
    Scalar(Scalar, Notation),
    /// Members, whose expressions are evaluated at the item. The range has their numbers among all fields.
    Struct(Range<usize>),
}

/// The value of a field. Ranges and numbers are places in its [`Record`].
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    /// It is missing, or could not be cast.
    Null,
    /// A string.
    Text(Range<usize>),
    /// A truth value.
    Boolean(bool),
    /// An integer, a decimal in units of its last digit, or days or microseconds since 1970. It fits its type.
    Whole(i128),
    /// A floating-point number that fits its type.
    Floating(f64),
    /// The cells of the elements of an array.
    Array(Range<usize>),
    /// The cell of the first member of a struct, which the others follow.
    Struct(usize),
}

/// Why a field, or an element of its array, is null although the document may have a value.
#[derive(Clone, Debug)]
pub struct FieldError {
    /// The number of the field.
    pub field: usize,
    /// The start of the text that could not be cast.
    pub value: Option<String>,
    /// `cast`, `cost_limit` or `dynamic_error`.
    pub kind: &'static str,
    /// What is wrong, with the field's name and the value.
    pub message: String,
}

/// The fields of one document.
#[derive(Debug)]
pub struct Record {
    /// A value for each column, and then the values inside these.
    pub cells: Vec<Cell>,
    /// The strings of all cells.
    pub text: String,
    /// In the order of the fields.
    pub errors: Vec<FieldError>,
}

/// How the items of a field are found.
#[derive(Debug)]
struct Expression {
    /// The segment and the subscription.
    place: (usize, u32),
    path: Option<Path>,
    /// Set if the elements of an array may share the value.
    shared_by: Option<Anchor>,
}

/// Reads typed fields from documents; to be shared between threads.
#[derive(Debug)]
pub struct Fields {
    snapshot: Arc<Snapshot>,
    fields: Vec<Field>,
    columns: usize,
    /// By field.
    expressions: Vec<Expression>,
    workers: Workers,
}

impl Fields {
    /// The first fields are the `columns`, and the others members of structs. The expression of each field is the filter
    /// of its name in `snapshot`; `None` if one is missing.
    pub fn new(snapshot: Arc<Snapshot>, fields: Vec<Field>, columns: usize) -> Option<Fields> {
        let expression = |(number, field): (usize, &Field)| {
            let mut parts = snapshot.segments.iter().enumerate();
            let place = parts.find_map(|(segment, part)| Some((segment, part.find(&field.name)?)))?;
            let view = snapshot.segments[place.0].segment.view();
            let query = view.source(&view.signature_of(view.row_of(place.1)));
            let path = Path::of(query);
            let anchor = path.as_ref().map(|path| path.anchor);
            let anchor = anchor.or(query.facts(query.root).is_closed().then_some(Anchor::Root));
            let shared_by = anchor.filter(|anchor| number >= columns && *anchor != Anchor::Above(0));
            Some(Expression { place, path, shared_by })
        };
        let expressions = fields.iter().enumerate().map(expression).collect::<Option<_>>()?;
        Some(Fields { snapshot, fields, columns, expressions, workers: Workers::default() })
    }

    /// All fields, by their numbers.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// What one thread needs; return it with [`Fields::give_back`].
    pub fn worker(&self) -> Worker {
        self.workers.take(&self.snapshot)
    }

    /// Keeps a worker for later calls.
    pub fn give_back(&self, worker: Worker) {
        self.workers.give_back(worker);
    }

    /// The fields of a document. `limits` bound the cost and the size of all fields together.
    pub fn read(&self, worker: &mut Worker, document: &Document, limits: Limits) -> Record {
        worker.begin(&self.snapshot, document);
        reading::read(self, worker, document, limits)
    }
}
