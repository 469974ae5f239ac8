//! Reading the fields of one document into a row of a table.

mod groups;
mod scalars;

use super::columns::Column;
use super::expressions::{Context, Evaluation, Selected, Worker, within_budget};
use super::omissions::{self, Omission, Omissions};
use super::path_tree::Selections;
use super::rescue::{PathWriter, ReadNodes};
use super::shared_steps::Source;
use super::siblings::Siblings;
use super::survey::{self, Feature, Survey};
use super::{Content, FieldError, Fields, Kind, Misreading, Prefixes, Table, nodes, spelling};
use hashbrown::HashSet;
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::eval::{EvaluateError, NodeRef};
use sardonyx_query::ir::symbols::{DocumentSymbols, SymbolCache};
use sardonyx_query::library::DynamicError;
use sardonyx_transform::transformer::Limits;
use scalars::{Unstored, refused};
use std::collections::BTreeSet;
use std::ops::Range;

/// An error quotes at most so many characters of a value.
const QUOTED_CHARACTERS: usize = 200;
/// The bytes that a value or a null takes in most columns, apart from its text.
const VALUE_BYTES: usize = 8;

/// Why a column is given up.
enum Stop {
    Evaluation(EvaluateError),
    Output,
}

const SPENT: Stop = Stop::Evaluation(EvaluateError::CostLimit { limit: 0 });

/// The state that a member keeps from one struct to the next.
#[derive(Default)]
struct Kept<'d> {
    evaluation: Option<Box<Evaluation<'d>>>,
    /// The items at the last anchor.
    shared: Option<(NodeId, Vec<Selected>)>,
}

/// The memory that a reader reuses from one document to the next.
#[derive(Debug)]
pub(super) struct Scratch {
    /// By path tree.
    selections: Vec<Selections>,
    /// By path tree: the elements that the fields of the current struct have read through their shared steps.
    sources: Vec<Vec<Source>>,
    /// The items of the fields that are being read, the innermost last.
    items: Vec<Selected>,
    /// The position of the current element in each array of structs around it.
    positions: Vec<usize>,
    read: ReadNodes,
    /// The values that did not fit their fields. They are rescued even if they are ignored, or read by another field.
    misfits: Vec<NodeId>,
    /// The elements whose position among their siblings a column shows.
    placed: Vec<NodeId>,
    siblings: Siblings,
    omissions: Omissions,
    /// By field: the spellings that have not been found yet.
    wanted_spellings: Vec<u8>,
}

impl Scratch {
    pub(super) fn new(fields: &Fields) -> Scratch {
        let selections = vec![Selections::new(); fields.trees.len()];
        let wanted = fields.fields.iter().map(|field| fields.rescued.map_or(0, |_| spelling::wanted(&field.kind)));
        Scratch {
            selections,
            sources: vec![Vec::new(); fields.trees.len()],
            items: Vec::new(),
            positions: Vec::new(),
            read: ReadNodes::default(),
            misfits: Vec::new(),
            placed: Vec::new(),
            siblings: Siblings::default(),
            omissions: Omissions::default(),
            wanted_spellings: wanted.collect(),
        }
    }
}

struct Reading<'d> {
    fields: &'d Fields,
    document: &'d Document,
    names: &'d [(SymbolCache, DocumentSymbols)],
    scratch: &'d mut Scratch,
    /// The document's row in the table.
    row: usize,
    errors: &'d mut Vec<FieldError>,
    misreadings: &'d mut BTreeSet<(usize, Misreading)>,
    features: &'d mut HashSet<(usize, Feature)>,
    /// How many values are in their columns, but stay unread because the type has changed their meaning.
    changed_values: usize,
    /// Whether there is mixed content, a struct from an empty element, or an unread blank.
    has_unusual_content: bool,
    /// The result of [`nodes::preserved_space`], once a value needs trimming.
    preserved_space: Option<Vec<bool>>,
    limits: Limits,
    /// By field; empty until a member needs it.
    kept: Vec<Kept<'d>>,
    /// The cost of the current column so far, and its limit.
    cost: u64,
    allowance: u64,
    bytes_left: u64,
}

/// Appends the fields of the document that the worker has begun.
pub(super) fn append_row(
    fields: &Fields,
    worker: &Worker,
    scratch: &mut Scratch,
    document: &Document,
    limits: Limits,
    table: &mut Table,
) {
    let (row, earlier_errors) = (table.rows.valid.len(), table.errors.len());
    if fields.rescued.is_some() {
        scratch.read.begin(document);
        scratch.misfits.clear();
        scratch.siblings.begin(document);
        scratch.omissions.begin(document);
    }
    scratch.placed.clear();
    Reading {
        fields,
        document,
        names: &worker.names,
        scratch,
        row,
        errors: &mut table.errors,
        misreadings: &mut table.misreadings,
        features: &mut table.features,
        changed_values: 0,
        has_unusual_content: false,
        preserved_space: None,
        limits,
        kept: Vec::new(),
        cost: 0,
        allowance: 0,
        bytes_left: limits.output_bytes,
    }
    .columns(table.rows.set_struct(row));
    table.errors[earlier_errors..].sort_by_key(|error| error.field);
}

impl<'d> Reading<'d> {
    fn columns(&mut self, columns: &mut [Column]) {
        let (fields, cost_limit) = (self.fields, self.limits.cost);
        // This pass is not charged: it belongs to no single column, and is linear in the document.
        let (selections, _) = self.follow_tree(0, 0);
        let mut failures = within_budget(columns.len(), cost_limit, |number, allowance| {
            let column = &mut columns[number];
            if self.usual_field(number, &selections, column, self.row) || fields.rescued == Some(number) {
                return (0, Ok(()));
            }
            let outcome = self.column(number, allowance, &selections, column);
            (self.cost, outcome)
        });
        if let Some(number) = fields.rescued
            && let Err(error) = self.column(number, cost_limit, &selections, &mut columns[number])
        {
            failures.push((number, error.of_budget(cost_limit)));
        }
        self.scratch.selections[0] = selections;
        for (number, error) in failures {
            match error {
                EvaluateError::CostLimit { .. } => self.report_limit(number, &error.to_string()),
                _ => self.report(number, None, "dynamic_error", &error.to_string()),
            }
        }
    }

    /// Reads a column. One that is given up stays null, takes no bytes, and has read no value.
    #[inline(never)]
    fn column(
        &mut self,
        number: usize,
        allowance: u64,
        selections: &Selections,
        column: &mut Column,
    ) -> Result<(), EvaluateError> {
        let (errors, read, bytes_left) = (self.errors.len(), self.scratch.read.count(), self.bytes_left);
        let (misfits, placed) = (self.scratch.misfits.len(), self.scratch.placed.len());
        (self.cost, self.allowance) = (0, allowance);
        let outcome = match &self.fields.fields[number].kind {
            Kind::Rescued(prefixes) => self.rescue(number, prefixes, selections, column),
            _ => self.field(number, Context::ROOT, selections, column, self.row),
        };
        let Err(stop) = outcome else { return Ok(()) };
        column.resize(self.row);
        // Details stay, since a reader reports each of them only once.
        self.errors.extract_if(errors.., |error| error.kind != "detail").for_each(drop);
        self.scratch.read.truncate(read);
        self.scratch.misfits.truncate(misfits);
        self.scratch.placed.truncate(placed);
        self.bytes_left = bytes_left;
        self.scratch.items.clear();
        self.kept.clear();
        self.scratch.positions.clear();
        if let Stop::Evaluation(error) = stop {
            return Err(error);
        }
        let limit = self.limits.output_bytes;
        self.report_limit(
            number,
            &format!("the fields exceed {limit} bytes, the limit of one document (output_bytes)"),
        );
        Ok(())
    }

    /// Stores the misfits, and the unread values outside the nodes that the column's own expression selects.
    fn rescue(
        &mut self,
        number: usize,
        prefixes: &Prefixes,
        selections: &Selections,
        column: &mut Column,
    ) -> Result<(), Stop> {
        let document = self.document;
        self.select(number, Context::ROOT, selections)?;
        let Scratch { items, read, siblings, placed, omissions, .. } = self.scratch;
        let mut ignored: Vec<_> = items.drain(..).filter_map(|item| item.node()).collect();
        ignored.sort_unstable();
        placed.sort_unstable();
        let (names, may_be_mixed) = (&self.names[0].1, self.has_unusual_content);
        let (mut values, has_unread_blanks) =
            read.unread_values(document, siblings, [&placed[..], &ignored[..]], omissions, names, may_be_mixed);
        self.has_unusual_content |= has_unread_blanks;
        // The row itself shows an empty root element, if the path of some field begins with it.
        if let [root] = values[..]
            && document.node(root).parent == 0
            && nodes::is_empty(document, root)
            && selections.iter().any(|nodes| nodes.first() == Some(&root))
        {
            values.clear();
        }
        self.survey(number, !values.is_empty());
        values.retain(nodes::outside(document, &ignored));
        for (hash, omission, node) in std::mem::take(&mut self.scratch.omissions.found) {
            let is_rescued =
                matches!(omission, Omission::Order(_)) && values.binary_search(&document.node(node).parent).is_ok();
            if !is_rescued && self.scratch.omissions.report(hash) {
                let message = omissions::describe(document, prefixes, omission, node);
                self.errors.push(FieldError { row: self.row, field: number, value: None, kind: "detail", message });
            }
        }
        values.append(&mut self.scratch.misfits);
        if values.is_empty() {
            return Ok(());
        }
        values.sort_unstable();
        values.dedup();
        if values.iter().filter(|value| document.node(**value).kind != NodeKind::Element).count() > self.changed_values
        {
            self.misreadings.insert((number, Misreading::Unread));
        }
        let (mut writer, (elements, first)) =
            (PathWriter::new(document, prefixes), column.set_array(self.row, values.len()));
        for (row, value) in (first..).zip(values) {
            for (member, text) in elements.set_struct(row).iter_mut().zip(writer.entry(value)) {
                self.take_bytes(VALUE_BYTES + text.len())?;
                member.set_text(row, text.as_bytes());
                self.check_spellings(number, text.as_bytes());
            }
        }
        Ok(())
    }

    /// Reports the features of the document, if the survey asks for them. `number` is that of the rescued column.
    fn survey(&mut self, number: usize, has_unread_values: bool) {
        let Some(survey) = self.fields.survey else { return };
        let is_unusual = survey == Survey::Exact && self.has_unusual_content;
        if has_unread_values || !self.scratch.misfits.is_empty() || is_unusual {
            let mut misfits = self.scratch.misfits.clone();
            misfits.sort_unstable();
            survey::features(self.document, &misfits, |feature| self.report_feature(number, feature));
        }
    }

    fn report_feature(&mut self, field: usize, feature @ (path, fact): Feature) {
        if self.features.insert((field, feature)) {
            let (message, value) = (path.to_string(), Some(fact.to_string()));
            self.errors.push(FieldError { row: self.row, field, value, kind: "feature", message });
        }
    }

    /// The selections of a path tree from a node, and the number of nodes visited. The caller puts the selections back
    /// into the scratch memory.
    fn follow_tree(&mut self, number: usize, from: NodeId) -> (Selections, u64) {
        let (tree, mut selections) = (&self.fields.trees[number], std::mem::take(&mut self.scratch.selections[number]));
        let pass = tree.select(self.document, &self.names[0].1, from, &mut selections);
        if pass.has_repeated_group && self.fields.rescued.is_some() {
            tree.separate_groups(self.document, &mut selections);
        } else if pass.has_repeated_group {
            self.refuse_merged(&tree.merged_fields(self.document, &selections), &mut selections);
        }
        self.scratch.sources[number].clear();
        let mut visits = pass.visits;
        for field in &self.fields.sharing_fields[number] {
            visits += self.add_sources_in_tree(*field, &selections);
        }
        (selections, visits)
    }

    /// Stores a struct with these members.
    #[inline(never)]
    fn members(
        &mut self,
        members: Range<usize>,
        context: Context,
        column: &mut Column,
        row: usize,
    ) -> Result<(), Stop> {
        let plans = &self.fields.plans[members.clone()];
        let (selections, visits) = self.follow_tree(plans[0].tree, context.node);
        self.charge(visits + plans.len() as u64)?;
        self.take_bytes(VALUE_BYTES * plans.len())?;
        for (number, column) in members.zip(column.set_struct(row)) {
            if !self.usual_field(number, &selections, column, row) {
                self.field(number, context, &selections, column, row)?;
            }
        }
        self.scratch.selections[plans[0].tree] = selections;
        Ok(())
    }

    /// The shortcut for a field whose plain path selects nothing, or one usual value. Returns whether the field is done.
    #[inline(always)]
    fn usual_field(&mut self, number: usize, selections: &Selections, column: &mut Column, row: usize) -> bool {
        let plan = &self.fields.plans[number];
        match (plan.branch.map(|branch| &selections[branch][..]), plan.usual) {
            (Some([]), _) => {
                if plan.is_zero_if_absent {
                    column.set_number(row, 0);
                }
                true
            }
            (Some([node]), Some(scalar)) => self.usual_scalar(number, scalar, *node, column, row),
            _ => false,
        }
    }

    #[inline(never)]
    fn field(
        &mut self,
        number: usize,
        context: Context,
        selections: &Selections,
        column: &mut Column,
        row: usize,
    ) -> Result<(), Stop> {
        let first = self.scratch.items.len();
        let outcome = match self.select(number, context, selections)? {
            Some(error) => self.refuse(number, None, "dynamic_error", &format!("{}: {}", error.code, error.message)),
            None => {
                self.check_sources(number, first)?;
                self.store(number, first..self.scratch.items.len(), column, row)
            }
        };
        self.scratch.items.truncate(first);
        outcome
    }

    /// Appends the items of a field. Gives the dynamic error, if one has left out any.
    fn select(
        &mut self,
        number: usize,
        context: Context,
        selections: &Selections,
    ) -> Result<Option<DynamicError>, Stop> {
        let plan = &self.fields.plans[number];
        if let Some(nodes) = plan.branch.map(|branch| &selections[branch]) {
            self.scratch.items.extend(nodes.iter().map(|node| Selected::Node(NodeRef::tree(*node))));
            return self.charge(nodes.len() as u64).map(|()| None);
        }
        let Some(anchor) = plan.shared_by.and_then(|anchor| anchor.node(self.document, context.node)) else {
            return self.evaluate(number, context);
        };
        if let Some((_, items)) = self.kept(number).shared.take().filter(|(known, _)| *known == anchor) {
            self.scratch.items.extend_from_slice(&items);
            let cost = 1 + items.len() as u64;
            self.kept(number).shared = Some((anchor, items));
            return self.charge(cost).map(|()| None);
        }
        let first = self.scratch.items.len();
        let error = self.evaluate(number, context)?;
        if error.is_none() {
            self.kept(number).shared = Some((anchor, self.scratch.items[first..].to_vec()));
        }
        Ok(error)
    }

    fn evaluate(&mut self, number: usize, context: Context) -> Result<Option<DynamicError>, Stop> {
        let (fields, document) = (self.fields, self.document);
        let plan = &fields.plans[number];
        let names = &self.names[plan.place.0].1;
        if let Some(path) = &plan.path {
            self.charge(1)?;
            if let Some(from) = path.anchor.node(document, context.node) {
                let visits = path.follow(document, names, from, &mut self.scratch.items);
                self.charge(visits)?;
            }
            return Ok(None);
        }
        let mut evaluation = (self.kept.get_mut(number).and_then(|kept| kept.evaluation.take()))
            .unwrap_or_else(|| Box::new(Evaluation::new(&fields.snapshot, plan.place, document, names)));
        if number >= fields.columns {
            evaluation.evaluator.repeat_one_query();
        }
        let first = self.scratch.items.len();
        let outcome = evaluation.select(context, self.allowance.saturating_sub(self.cost), &mut self.scratch.items);
        self.cost += evaluation.evaluator.cost();
        outcome.map_err(Stop::Evaluation)?;
        let error = evaluation.evaluator.ignored_error().cloned();
        if number >= fields.columns {
            self.kept(number).evaluation = Some(evaluation);
        }
        // The evaluator does not charge for copies of the nodes that it remembers.
        self.charge((self.scratch.items.len() - first) as u64).map(|()| error)
    }

    fn kept(&mut self, number: usize) -> &mut Kept<'d> {
        self.kept.resize_with(self.fields.fields.len(), Kept::default);
        &mut self.kept[number]
    }

    /// Stores the value of a field, which has some of [`Scratch::items`].
    fn store(&mut self, number: usize, items: Range<usize>, column: &mut Column, row: usize) -> Result<(), Stop> {
        let (field, size) = (&self.fields.fields[number], items.len());
        let plan = &self.fields.plans[number];
        match size {
            0 => {
                if plan.is_zero_if_absent {
                    column.set_number(row, 0);
                }
                Ok(())
            }
            _ if field.is_array => {
                // An array of elements with different names, such as `*`, shows their order.
                if plan.path.as_ref().and_then(|path| path.steps.last()).is_none_or(|step| step.symbol.is_none()) {
                    self.scratch.placed.extend(self.scratch.items[items.clone()].iter().filter_map(Selected::node));
                }
                self.take_bytes(VALUE_BYTES * size)?;
                let (elements, first) = column.set_array(row, size);
                for (position, (item, row)) in (1..).zip(items.zip(first..)) {
                    self.scratch.positions.extend(matches!(field.kind, Kind::Struct(_)).then_some(position));
                    self.store_item(number, item, (position, size), elements, row)?;
                    self.scratch.positions.pop_if(|_| matches!(field.kind, Kind::Struct(_)));
                }
                Ok(())
            }
            // The rescued column gets the further nodes of a plain path.
            _ if size == 1 || (self.fields.rescued.is_some() && plan.path.is_some()) || plan.is_zero_if_absent => {
                self.store_item(number, items.start, (1, 1), column, row)
            }
            _ => {
                let [first, second] =
                    [0, 1].map(|at| start_of(self.scratch.items[items.start + at].text(self.document)));
                let remedy = match &field.kind {
                    Kind::Scalar(_, notation) if notation.content == Content::Xml => {
                        "use the type array<xml>".to_owned()
                    }
                    Kind::Scalar(scalar, _) => format!("use the type array<{scalar}>"),
                    _ => "write each in place of path".to_owned(),
                };
                let reason = format!(
                    "there are {size} values, beginning with {first:?} and {second:?}; {remedy}, or select one value, as \
                     in (path)[1]"
                );
                self.refuse(number, Some(first), "cast", &reason)
            }
        }
    }

    /// Stores one item, which has a `position` among `size` items.
    fn store_item(
        &mut self,
        number: usize,
        item: usize,
        (position, size): (usize, usize),
        column: &mut Column,
        row: usize,
    ) -> Result<(), Stop> {
        // Each item is stored once, so any placeholder will do.
        let item = std::mem::replace(&mut self.scratch.items[item], Selected::NotANumber);
        // A struct, or a place in an array, shows that an element exists even if it is empty. But once an array is
        // exploded, an only element without values looks like no element.
        let is_only_element = size == 1 && self.fields.fields[number].is_array;
        let outcome = match (&self.fields.fields[number].kind, item.node()) {
            (Kind::Scalar(..), Some(node))
                if self.fields.plans[number]
                    .usual_item
                    .is_some_and(|scalar| self.usual_scalar(number, scalar, node, column, row)) =>
            {
                Ok(())
            }
            (Kind::Scalar(scalar, notation), _) => self.scalar(number, (*scalar, notation), &item, column, row),
            (Kind::Struct(_), Some(node)) if nodes::is_null_struct(self.document, node) => Err(Unstored::Null),
            (Kind::Struct(members), Some(node)) => {
                let matters = is_only_element || self.fields.survey == Some(Survey::Exact);
                let is_empty = matters && nodes::is_empty(self.document, node);
                self.has_unusual_content |= is_empty;
                if !(is_empty && is_only_element) {
                    self.mark_element(node);
                }
                return self.members(members.clone(), Context { node, position, size }, column, row);
            }
            _ => refused("is a computed value, but the path of a struct must select nodes"),
        };
        if outcome.is_err() && item.node().is_some() {
            self.misreadings.insert((number, Misreading::FoundNull));
        }
        match outcome {
            Ok(()) => Ok(()),
            Err(Unstored::Null) => {
                if let Some(node) = item.node().filter(|node| size > 1 || nodes::is_null(self.document, *node)) {
                    self.mark_element(node);
                }
                Ok(())
            }
            Err(Unstored::Stopped(stop)) => Err(stop),
            Err(Unstored::Refused(_)) if self.rescue_misfit(number, &item)? => Ok(()),
            Err(Unstored::Refused(reason)) => {
                let value = start_of(item.text(self.document));
                let reason = format!("{value:?} {reason}");
                self.refuse(number, Some(value), "cast", &reason)
            }
        }
    }

    /// Notes that the row shows that an element exists. A text or attribute is not read by that.
    fn mark_element(&mut self, node: NodeId) {
        if self.document.node(node).kind == NodeKind::Element {
            self.scratch.read.mark(node);
        }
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
    fn refuse(&mut self, field: usize, value: Option<String>, kind: &'static str, reason: &str) -> Result<(), Stop> {
        // A column has one error at most, unless it holds many values.
        if field >= self.fields.columns || self.fields.fields[field].is_array {
            self.take_bytes(reason.len())?;
        }
        self.report(field, value, kind, reason);
        Ok(())
    }

    /// Reports a column that exceeds a limit of one document.
    fn report_limit(&mut self, column: usize, reason: &str) {
        let advice = "; if the file is a dump of many records, name their element with --record, or the option record";
        let advice = if self.fields.fields[column].is_array { advice } else { "" };
        self.report(column, None, "cost_limit", &format!("{reason}{advice}"));
    }

    fn report(&mut self, field: usize, value: Option<String>, kind: &'static str, reason: &str) {
        let positions: Vec<String> = self.scratch.positions.iter().map(usize::to_string).collect();
        let place = if positions.is_empty() { String::new() } else { format!(" in element {}", positions.join(".")) };
        let message = format!("field {:?}{place}: {reason}", self.fields.fields[field].name);
        self.errors.push(FieldError { row: self.row, field, value, kind, message });
    }
}

/// A text as errors quote it.
fn start_of(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
