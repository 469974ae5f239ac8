//! Fields: values that expressions read from a document, from the tree that matching uses too.
//!
//! [`Fields`] gives typed values for the columns of a table, and [`FirstNodes`] the texts that profiles read.
//!
//! For each struct, one pass finds the nodes of all members with plain paths (`path_tree`); the evaluator finds those
//! of the others. `reading` casts each value and appends it to its column (`columns`). If there is a rescued column, it
//! also marks the nodes that it has read, and then stores the other values there (`rescue`), and the
//! order of `siblings` that no field shows. A `survey` names the documents that a draft should look at.

mod batch;
mod cast;
mod columns;
mod expressions;
mod first_nodes;
mod nodes;
mod notation;
mod omissions;
mod path_tree;
mod paths;
mod reading;
mod rescue;
mod shared_steps;
mod siblings;
mod spelling;
mod survey;
mod usual;

pub use batch::{Batch, Place, Reader, Table};
pub use cast::Scalar;
pub use columns::{Column, Values};
pub use first_nodes::{FirstNode, FirstNodes};
pub use notation::{Cleaning, Content, Notation};
pub use rescue::Prefixes;
pub use spelling::spellings;
pub use survey::Survey;

use expressions::Workers;
use path_tree::PathTree;
use paths::{Anchor, Path};
use sardonyx_index::Snapshot;
use shared_steps::SharedStep;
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
    /// The path and text of each value that no field has read. Its expression selects the nodes to ignore. Only one
    /// column may have this kind, and it is an array.
    Rescued(Prefixes),
}

/// Why a field, or an element of its array, is null although the document may have a value.
#[derive(Clone, Debug)]
pub struct FieldError {
    /// The row of the document.
    pub row: usize,
    /// The number of the field.
    pub field: usize,
    /// The start of the text that could not be cast.
    pub value: Option<String>,
    /// `cast`, `cost_limit` or `dynamic_error`. A [`Survey`] adds entries of the kind `feature`, which are no errors:
    /// their message and value are the hashes of a path and of a fact about it. A rescued column adds entries of the
    /// kind `detail`, with the name and first example of one of the [`spellings`], or with an omission and its path.
    pub kind: &'static str,
    /// What is wrong, with the field's name and the value.
    pub message: String,
}

/// How a field has probably changed the meaning of a value, without an error. A rescued column prevents the
/// first two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Misreading {
    /// A string joins the texts of child elements.
    JoinedTexts,
    /// A number has lost its leading zeros.
    LeadingZeros,
    /// The rescued column has a value that no field has read, as opposed to an empty element, an order of siblings, or
    /// the original text of a value that is also in its column.
    Unread,
    /// The path of a field has found a node, but the value is null, since the node is nil or blank, or does not fit.
    FoundNull,
}

/// How the items of a field are found.
#[derive(Debug)]
struct Plan {
    /// The segment and the subscription.
    place: (usize, u32),
    path: Option<Path>,
    /// Set if the elements of an array may share the value.
    shared_by: Option<Anchor>,
    /// The number of the path tree of the struct around the field.
    tree: usize,
    /// The branch where the path ends, if it is in that tree.
    branch: Option<usize>,
    /// The steps of its path that must lead to the same elements as those of other fields. An array has none.
    shared_steps: Vec<SharedStep>,
    /// The type, if the shortcuts for usual values apply to the items.
    usual_item: Option<Scalar>,
    /// The same, if the field is a single value.
    usual: Option<Scalar>,
    /// Whether the field is 0 or false, rather than null, if its path selects nothing.
    is_zero_if_absent: bool,
}

impl Plan {
    /// A plan outside any path tree; `None` if the snapshot lacks the field's expression.
    fn new(snapshot: &Snapshot, field: &Field, is_member: bool, survey: Option<Survey>) -> Option<Plan> {
        let mut parts = snapshot.segments.iter().enumerate();
        let place = parts.find_map(|(segment, part)| Some((segment, part.find(&field.name)?)))?;
        let (query, constants) = expressions::source(snapshot, place);
        let path = Path::of(query, &constants);
        let anchor = path.as_ref().map(|path| path.anchor);
        let anchor = anchor.or(query.facts(query.root).is_closed().then_some(Anchor::Root));
        let shared_by = anchor.filter(|anchor| is_member && *anchor != Anchor::Above(0));
        let (usual_item, is_zero_if_absent) = match &field.kind {
            Kind::Scalar(_, notation) if !notation.is_usual() => {
                (None, matches!(notation.content, Content::Presence | Content::Position))
            }
            // A draft leaves room for four more digits, so the survey must see the numbers that use this room.
            Kind::Scalar(Scalar::Decimal(precision, scale), _) if survey == Some(Survey::Exact) => {
                (Some(Scalar::Decimal(precision.saturating_sub(4), *scale)), false)
            }
            Kind::Scalar(scalar, _) => (Some(*scalar), false),
            _ => (None, false),
        };
        let usual = usual_item.filter(|_| !field.is_array);
        Some(Plan {
            place,
            path,
            shared_by,
            tree: 0,
            branch: None,
            shared_steps: Vec::new(),
            usual_item,
            usual,
            is_zero_if_absent,
        })
    }
}

/// Reads typed fields from documents; to be shared between threads.
#[derive(Debug)]
pub struct Fields {
    snapshot: Arc<Snapshot>,
    fields: Vec<Field>,
    columns: usize,
    /// By field.
    plans: Vec<Plan>,
    /// The tree of the columns, and then one for each struct.
    trees: Vec<PathTree>,
    /// By tree: its fields that have shared steps.
    sharing_fields: Vec<Vec<usize>>,
    /// The number of the rescued column.
    rescued: Option<usize>,
    /// Which documents are searched for features, if any.
    pub survey: Option<Survey>,
    workers: Workers,
}

impl Fields {
    /// The first fields are the `columns`, and the others members of structs. The expression of each field is the filter
    /// of its name in `snapshot`; `None` if one is missing.
    pub fn new(snapshot: Arc<Snapshot>, fields: Vec<Field>, columns: usize, survey: Option<Survey>) -> Option<Fields> {
        let plan = |(number, field)| Plan::new(&snapshot, field, number >= columns, survey);
        let plans = fields.iter().enumerate().map(plan).collect::<Option<_>>()?;
        let rescued = fields.iter().position(|field| matches!(field.kind, Kind::Rescued(_)));
        let mut planned = Fields {
            snapshot,
            fields,
            columns,
            plans,
            trees: Vec::new(),
            sharing_fields: Vec::new(),
            rescued,
            survey,
            workers: Workers::default(),
        };
        planned.add_trees(0..columns);
        Some(planned)
    }

    /// Adds the path tree of the columns or of a struct's members, and then the trees of the structs among them.
    fn add_trees(&mut self, members: Range<usize>) {
        let mut tree = PathTree::default();
        for number in members.clone().filter(|number| Some(*number) != self.rescued) {
            let (plan, symbols) = (&mut self.plans[number], self.snapshot.segments[0].segment.symbols());
            let starts_here = |anchor| anchor == Anchor::Above(0) || (anchor == Anchor::Root && number < self.columns);
            let path = plan.path.as_ref().filter(|path| plan.place.0 == 0 && starts_here(path.anchor));
            plan.branch = path.map(|path| tree.add(number, self.fields[number].is_array, &path.steps, symbols));
            plan.tree = self.trees.len();
        }
        self.trees.push(tree);
        self.add_shared_steps(members.clone());
        for number in members {
            if let Kind::Struct(inner) = &self.fields[number].kind {
                self.add_trees(inner.clone());
            }
        }
    }

    fn add_shared_steps(&mut self, members: Range<usize>) {
        let is_single = |number: &usize| !self.fields[*number].is_array && self.plans[*number].place.0 == 0;
        let mut singles: Vec<_> = members.filter(is_single).collect();
        let plans = singles.iter().map(|number| &self.plans[*number]);
        let places: Vec<_> = plans.map(|plan| (plan.place, plan.branch.is_some())).collect();
        for (number, steps) in singles.iter().zip(shared_steps::find(&self.snapshot, &places)) {
            self.plans[*number].shared_steps = steps;
        }
        singles.retain(|number| self.plans[*number].branch.is_some() && !self.plans[*number].shared_steps.is_empty());
        self.sharing_fields.push(singles);
    }

    /// All fields, by their numbers.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }
}
