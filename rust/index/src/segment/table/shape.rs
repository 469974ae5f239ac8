//! Classifies the subexpressions of a signature for columnar evaluation.
//!
//! In `price * ? > 100`, where only the factor differs between rows, `price` and `100` are *uniform*, the factor is a
//! *column*, and the product and the comparison are *varying*. An operation that cannot be applied to columns is
//! *opaque*. This is the binding-time analysis for the partial evaluator in `matcher/columnar/specialise/`.
//!
//! Keep the two in step. An operation that is accepted here but not implemented there still gets the right answer, but
//! from the evaluator, and without a warning unless `row_wise_types.rs` lists it.

use super::anchors::Anchor;
use super::row_wise_types::row_wise_operations;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{
    Axis, Binder, CompareOp, Expr, ExprId, Function, ListId, NONE, PathStart, Query, StepId, Type,
};
use sardonyx_query::library::AtomicType;
use std::collections::BinaryHeap;

/// Larger or deeper expressions are verified row by row.
const MAX_CELLS: usize = 4096;
const MAX_DEPTH: usize = 48;

/// How columnar evaluation obtains the value of a subexpression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvaluationMode {
    /// The value is the same for all rows, so the evaluator computes it once.
    Uniform,
    /// A uniform path of child and attribute steps without predicates, which is followed without the evaluator.
    Steps,
    /// The value depends only on the row, and is in the table's column with this number.
    Column(u32),
    /// The value differs between rows, and is computed from the operands.
    Varying,
    /// The value differs between rows, and the evaluator computes it for each distinct set of its constants.
    Opaque,
}

/// How the items of a subexpression depend on the row. Later variants are supported by fewer operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ItemClass {
    /// The document alone determines the items. Rows differ only in which of the items they select.
    Known,
    /// Numbers, dates or durations that differ between rows.
    Number,
    /// Strings that differ between rows.
    Text,
}

/// How the expression uses a string column, which determines the row order and the need for a dictionary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextUse {
    /// In `=` or `eq`.
    Equated,
    /// In an order comparison.
    Ordered,
    /// In `contains`, `starts-with` or `ends-with`.
    Searched,
}

/// A node of the analysed expression. Only varying nodes have operands.
#[derive(Debug)]
pub(crate) struct Subexpr {
    pub(crate) expr: ExprId,
    pub(crate) mode: EvaluationMode,
    pub(crate) class: ItemClass,
    /// The node's number in [`Shape::standalone`], if the evaluator can compute it from a row's constants: it reads no
    /// variable or position that differs between rows. The root has none, since evaluating it is verification.
    pub(crate) standalone: Option<u32>,
    /// The rank by which conditions are ordered, cheapest first. A table sets it.
    pub(crate) cost: usize,
    /// Identifies the node in its tree. A table sets it.
    pub(crate) number: u32,
    /// Present if the node's result is worth keeping for further context nodes. A table sets it.
    pub(crate) anchor: Option<Anchor>,
    /// In source order, except that a chain of `and` or `or` is flattened and a table sorts it by cost. A path has its
    /// start, if that is an expression, followed by the predicates of all its steps. A hint follows its condition.
    pub(crate) operands: Vec<Subexpr>,
}

impl Subexpr {
    pub(crate) fn is_uniform(&self) -> bool {
        matches!(self.mode, EvaluationMode::Uniform | EvaluationMode::Steps)
    }

    /// Whether neither this node nor any descendant is opaque.
    pub(crate) fn is_complete(&self) -> bool {
        self.mode != EvaluationMode::Opaque && self.operands.iter().all(Subexpr::is_complete)
    }

    /// Whether the items may come from an opaque subexpression, so that there are some for each set of its constants.
    fn has_opaque_items(&self, query: Query<'_>) -> bool {
        query.facts(self.expr).kind() != Type::Boolean
            && (self.mode == EvaluationMode::Opaque
                || self.operands.iter().any(|operand| operand.has_opaque_items(query)))
    }
}

/// The analysed expression of a signature. It is valid for rows that differ only in the slots given to [`Shape::new`].
#[derive(Debug)]
pub(crate) struct Shape {
    pub(crate) root: Subexpr,
    /// The number of each expression that has a [standalone](Subexpr::standalone) node.
    pub(crate) standalone: HashMap<ExprId, u32, FixedState>,
    /// Pairs of a string column's number and one of its uses.
    pub(crate) text_uses: Vec<(u32, TextUse)>,
}

/// Creates the column of an expression that reads only constants. Returns its number and class, or `None` if that is
/// impossible.
pub(crate) type MakeColumn<'m> = &'m mut dyn FnMut(ExprId) -> Option<(u32, ItemClass)>;

impl Shape {
    /// Analyses an expression whose rows differ in the slots for which `differs` is true.
    pub(crate) fn new(query: Query<'_>, differs: &[bool], column: MakeColumn<'_>) -> Shape {
        let mut analysis = ShapeAnalysis {
            query,
            differs,
            column,
            reads: HashMap::default(),
            variables: [None; u64::BITS as usize],
            texts: Vec::new(),
            standalone: HashMap::default(),
            text_uses: Vec::new(),
            subexprs_left: 0,
            row_wise: Vec::new(),
        };
        let mut root = analysis.find_dependencies().and_then(|()| analysis.root());
        analysis.row_wise = root.as_ref().map(|root| row_wise_operations(query, root)).unwrap_or_default();
        if !analysis.row_wise.is_empty() {
            root = analysis.root();
        }
        let root = root.unwrap_or_else(|| leaf(query.root, EvaluationMode::Opaque, ItemClass::Known));
        Shape {
            root: Subexpr { standalone: None, ..root },
            standalone: analysis.standalone,
            text_uses: analysis.text_uses,
        }
    }

    /// Like [`Self::new`], but without any rows: every requested column is assumed to be possible.
    pub(crate) fn of_form(query: Query<'_>, differs: &[bool]) -> Shape {
        let is_text = |expr| {
            query.facts(expr).kind() == Type::String || matches!(query.expr(expr), Expr::Cast(AtomicType::String, ..))
        };
        Shape::new(query, differs, &mut |expr| {
            Some((0, if is_text(expr) { ItemClass::Text } else { ItemClass::Number }))
        })
    }
}

/// Whether a function reads only its arguments, each of which has at most one item.
pub(super) fn takes_single_items(function: Function) -> bool {
    use Function as F;
    let is_date_function = (F::DateTime as u8..=F::ParseDateTime as u8).contains(&(function as u8));
    is_date_function
        || is_string_function(function)
        || matches!(function, F::Number | F::Abs | F::Floor | F::Ceiling | F::Round | F::RoundHalfToEven)
        || matches!(function, F::Name | F::LocalName | F::NamespaceUri | F::Tokenize | F::Compare)
}

/// Whether a string function gives the same result in XPath 1.0 and 3.1, once its arguments are converted.
fn is_string_function(function: Function) -> bool {
    use Function as F;
    is_search(function)
        || matches!(function, F::String | F::Concat | F::Substring | F::SubstringBefore | F::SubstringAfter)
        || matches!(function, F::StringLength | F::NormalizeSpace | F::Translate | F::Matches | F::Replace)
        || matches!(function, F::LowerCase | F::UpperCase | F::Fold | F::Words)
}

pub(crate) fn is_search(function: Function) -> bool {
    matches!(function, Function::Contains | Function::StartsWith | Function::EndsWith)
}

/// Whether an expression is a path of child and attribute steps without predicates.
pub(super) fn is_steps(query: Query<'_>, expr: ExprId) -> bool {
    let Expr::Path(PathStart::Context | PathStart::Root, first) = query.expr(expr) else { return false };
    let is_simple_axis = |axis| matches!(axis, Axis::Child | Axis::Attribute | Axis::SelfAxis);
    query.steps(first).all(|step| step.predicates == NONE && is_simple_axis(step.axis))
}

pub(super) fn leaf(expr: ExprId, mode: EvaluationMode, class: ItemClass) -> Subexpr {
    Subexpr { expr, mode, class, standalone: None, cost: 0, number: 0, anchor: None, operands: Vec::new() }
}

/// The distinct cells of an expression, parents first. Returns `None` beyond [`MAX_CELLS`].
pub(super) fn cells_of(query: Query<'_>, root: ExprId) -> Option<Vec<u32>> {
    let (mut pending, mut ids) = (BinaryHeap::from([root]), Vec::new());
    while let Some(id) = pending.pop().filter(|_| ids.len() <= MAX_CELLS) {
        if ids.last() != Some(&id) {
            ids.push(id);
            query.cells[id as usize].map_references(|child| {
                pending.push(child);
                child
            });
        }
    }
    (ids.len() <= MAX_CELLS).then_some(ids)
}

/// The operands of an expression, if all of them have its focus and its variables.
pub(super) fn operands_in_focus(query: Query<'_>, expr: ExprId) -> Option<Vec<ExprId>> {
    match query.expr(expr) {
        Expr::Path(..) | Expr::Filter(..) | Expr::Each(..) | Expr::Map(..) | Expr::Bind(..) | Expr::Host(_) => None,
        Expr::Call(_, list) | Expr::Apply(_, list) | Expr::Sequence(list) => Some(query.list(list).collect()),
        _ => {
            let mut operands = Vec::new();
            query.cells[expr as usize].map_references(|operand| {
                operands.push(operand);
                operand
            });
            Some(operands)
        }
    }
}

/// Whether a cell itself reads the document or its time of arrival.
pub(super) fn reads_document(query: Query<'_>, id: u32) -> bool {
    match query.as_expr(id) {
        Some(Expr::Call(function, _) | Expr::Apply(function, _)) => function == Function::Id || function.uses_now(),
        expr => matches!(expr, Some(Expr::Path(..))),
    }
}

/// Whether an operation on opaque operands is cheaper for the evaluator as a whole. That is so if it reads no further
/// constants, or would have to combine the items of all sets of one operand with the items of another.
fn extends_opaque(query: Query<'_>, expr: ExprId, operands: &[Subexpr]) -> bool {
    use Expr as E;
    let operation = query.expr(expr);
    let combines_items =
        matches!(operation, E::Compare(..) | E::General(..) | E::Value(..) | E::Call(..) | E::Apply(..))
            || matches!(operation, E::Arithmetic(..) | E::Calculate(..) | E::Cast(..) | E::Key(..));
    // A loop over opaque items would run its body for the items of all sets.
    if let (E::Bind(..) | E::Each(..) | E::Map(..) | E::Filter(..), [items, bodies @ ..]) = (operation, operands) {
        return items.mode == EvaluationMode::Opaque && bodies.iter().all(Subexpr::is_uniform);
    }
    combines_items
        && match operands.iter().filter(|operand| operand.has_opaque_items(query)).count() {
            0 => false,
            1 => operands.iter().all(|operand| operand.is_uniform() || operand.mode == EvaluationMode::Opaque),
            _ => true,
        }
}

/// The inputs that a cell and its descendants read.
#[derive(Clone, Copy, Default)]
struct Dependencies {
    differing_slots: bool,
    document: bool,
    /// A bit set of variable slots.
    variables: u64,
}

#[derive(Clone, Copy)]
struct Scope {
    depth: usize,
    /// Whether rows differ in the context position and size.
    position_varies: bool,
}

struct ShapeAnalysis<'a, 'm> {
    query: Query<'a>,
    differs: &'a [bool],
    column: MakeColumn<'m>,
    reads: HashMap<u32, Dependencies, FixedState>,
    /// By variable slot, the class of each variable in scope whose value differs between rows.
    variables: [Option<ItemClass>; u64::BITS as usize],
    /// The string columns whose use has not been recorded yet, in order of appearance.
    texts: Vec<u32>,
    standalone: HashMap<ExprId, u32, FixedState>,
    text_uses: Vec<(u32, TextUse)>,
    subexprs_left: usize,
    /// The operations that are opaque because of their operand types.
    row_wise: Vec<ExprId>,
}

impl ShapeAnalysis<'_, '_> {
    fn root(&mut self) -> Option<Subexpr> {
        self.subexprs_left = 4 * MAX_CELLS;
        self.texts.clear();
        self.condition(self.query.root, Scope { depth: 0, position_varies: false })
    }

    /// Fills `reads` bottom-up. Returns `None` if the expression cannot be analysed.
    fn find_dependencies(&mut self) -> Option<()> {
        let query = self.query;
        for id in cells_of(query, query.root)?.into_iter().rev() {
            let cell = query.cells[id as usize];
            let differing_slots = cell.slot().is_some_and(|slot| self.differs[slot as usize]);
            let mut reads = Dependencies { differing_slots, document: reads_document(query, id), variables: 0 };
            match query.as_expr(id) {
                Some(Expr::Host(_)) => return None,
                Some(Expr::Variable(slot) | Expr::Bind(_, slot, ..)) => reads.variables = 1_u64.checked_shl(slot)?,
                None if query.as_step(id).is_some_and(|step| step.axis == Axis::Namespace) => return None,
                _ => {}
            }
            cell.map_references(|child| {
                let child_reads = self.reads[&child];
                reads.differing_slots |= child_reads.differing_slots;
                reads.document |= child_reads.document;
                reads.variables |= child_reads.variables;
                child
            });
            self.reads.insert(id, reads);
        }
        Some(())
    }

    /// Chooses the first mode that fits: uniform, column or varying, and otherwise opaque.
    fn analyse(&mut self, expr: ExprId, scope: Scope) -> Subexpr {
        let (facts, reads) = (self.query.facts(expr), self.reads[&expr]);
        let is_read = |slot: usize| reads.variables >> slot & 1 == 1 && self.variables[slot].is_some();
        let has_varying_variables = reads.variables != 0 && (0..self.variables.len()).any(is_read);
        let is_standalone = !(has_varying_variables || scope.position_varies && facts.uses_position());
        if is_standalone && !reads.differing_slots {
            return leaf(
                expr,
                if is_steps(self.query, expr) { EvaluationMode::Steps } else { EvaluationMode::Uniform },
                ItemClass::Known,
            );
        }
        let is_column = facts.is_closed() && !reads.document && !matches!(self.query.expr(expr), Expr::Sequence(_));
        self.subexprs_left = self.subexprs_left.saturating_sub(1);
        let subexpr = if is_column {
            (self.column)(expr).map(|(column, class)| {
                self.texts.extend((class == ItemClass::Text).then_some(column));
                leaf(expr, EvaluationMode::Column(column), class)
            })
        } else if scope.depth < MAX_DEPTH && self.subexprs_left > 0 && !self.row_wise.contains(&expr) {
            self.varying(expr, Scope { depth: scope.depth + 1, ..scope })
        } else {
            None
        };
        let subexpr = subexpr.unwrap_or_else(|| leaf(expr, EvaluationMode::Opaque, ItemClass::Known));
        let next_number = self.standalone.len() as u32;
        let standalone = is_standalone.then(|| *self.standalone.entry(subexpr.expr).or_insert(next_number));
        Subexpr { standalone, ..subexpr }
    }

    /// Analyses an operand, and accepts it only if its class is at most `class`.
    fn at_most(&mut self, class: ItemClass, expr: ExprId, scope: Scope) -> Option<Subexpr> {
        Some(self.analyse(expr, scope)).filter(|subexpr| subexpr.class <= class)
    }

    /// Analyses an operand whose effective boolean value is taken.
    fn condition(&mut self, expr: ExprId, scope: Scope) -> Option<Subexpr> {
        self.at_most(ItemClass::Number, expr, scope)
    }

    /// Analyses an operation whose operands differ between rows. Returns `None` if columnar evaluation does not support
    /// it.
    fn varying(&mut self, expr: ExprId, scope: Scope) -> Option<Subexpr> {
        let query = self.query;
        let first_text = self.texts.len();
        let widest =
            |subexprs: &[Subexpr]| subexprs.iter().map(|subexpr| subexpr.class).max().unwrap_or(ItemClass::Known);
        let with_widest_class = |subexprs: Vec<Subexpr>| (widest(&subexprs), subexprs);
        let (class, operands) = match query.expr(expr) {
            Expr::Hinted(hint, condition) => {
                let condition = self.condition(condition, scope)?;
                // A hint is worth testing only if it saves evaluations.
                let hint = if condition.is_complete() { None } else { self.condition(hint, scope) };
                match hint.filter(Subexpr::is_complete) {
                    Some(hint) => (ItemClass::Known, vec![condition, hint]),
                    None if query.facts(condition.expr).kind() == Type::Boolean => return Some(condition),
                    None => (ItemClass::Known, vec![condition]),
                }
            }
            Expr::Fails(operand) => (ItemClass::Known, vec![self.analyse(operand, scope)]),
            Expr::And(..) | Expr::Or(..) => (ItemClass::Known, self.junction(expr, scope)?),
            Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b) => {
                if let (Expr::General(CompareOp::Equal, ..), Expr::Range(first, last)) =
                    (query.expr(expr), query.expr(b))
                    && query.facts(b).is_closed()
                {
                    let operands = [a, first, last].map(|operand| self.at_most(ItemClass::Number, operand, scope));
                    let operands: Vec<Subexpr> = operands.into_iter().collect::<Option<_>>()?;
                    return Some(Subexpr { operands, ..leaf(expr, EvaluationMode::Varying, ItemClass::Known) });
                }
                let subexprs = vec![self.analyse(a, scope), self.analyse(b, scope)];
                let kinds = [a, b].map(|operand| query.facts(operand).kind());
                let is_equality = matches!(op, CompareOp::Equal | CompareOp::NotEqual);
                let is_xpath1 = matches!(query.expr(expr), Expr::Compare(..));
                let are_texts = !is_xpath1 || is_equality && kinds.iter().all(|kind| kind.is_text());
                let has_known = subexprs.iter().any(|subexpr| subexpr.class == ItemClass::Known);
                if widest(&subexprs) == ItemClass::Text && !(are_texts && has_known)
                    || is_xpath1 && kinds.iter().any(|kind| kind.is_sequence())
                {
                    return None;
                }
                if op != CompareOp::NotEqual {
                    self.record_text_use(
                        first_text,
                        &subexprs,
                        if is_equality { TextUse::Equated } else { TextUse::Ordered },
                    );
                }
                (ItemClass::Known, subexprs)
            }
            Expr::Arithmetic(_, a, b) | Expr::Calculate(_, a, b) => with_widest_class(vec![
                self.at_most(ItemClass::Number, a, scope)?,
                self.at_most(ItemClass::Number, b, scope)?,
            ]),
            Expr::Negate(a)
            | Expr::Minus(a)
            | Expr::Key(_, _, a)
            | Expr::Cast(AtomicType::Integer | AtomicType::Decimal | AtomicType::Float | AtomicType::Double, _, a) => {
                with_widest_class(vec![self.at_most(ItemClass::Number, a, scope)?])
            }
            Expr::Cast(_, _, a) => with_widest_class(vec![self.at_most(ItemClass::Known, a, scope)?]),
            Expr::Union(a, b) | Expr::Intersect(a, b) | Expr::Except(a, b) => with_widest_class(vec![
                self.at_most(ItemClass::Known, a, scope)?,
                self.at_most(ItemClass::Known, b, scope)?,
            ]),
            Expr::Sequence(members) => {
                with_widest_class(query.list(members).map(|member| self.analyse(member, scope)).collect())
            }
            Expr::If(condition, yes, no) => {
                let subexprs =
                    vec![self.condition(condition, scope)?, self.analyse(yes, scope), self.analyse(no, scope)];
                (widest(&subexprs[1..]), subexprs)
            }
            Expr::Path(start, first) => (ItemClass::Known, self.path(start, first, scope)?),
            Expr::Filter(primary, predicates) => {
                let mut subexprs = vec![self.at_most(ItemClass::Known, primary, scope)?];
                let position_varies = !subexprs[0].is_uniform();
                self.predicates(predicates, Scope { position_varies, ..scope }, &mut subexprs)?;
                (ItemClass::Known, subexprs)
            }
            Expr::Each(a, b) | Expr::Map(a, b) => {
                let items = self.at_most(ItemClass::Known, a, scope)?;
                let mapped = self.analyse(b, Scope { position_varies: !items.is_uniform(), ..scope });
                (mapped.class, vec![items, mapped])
            }
            Expr::Variable(slot) => (self.variables[slot as usize]?, Vec::new()),
            Expr::Bind(binder, slot, value, body) => {
                let value = self.analyse(value, scope);
                // A loop over known items binds each item in the evaluator, so its variable is uniform.
                let is_known = if binder == Binder::Let { value.is_uniform() } else { value.class == ItemClass::Known };
                let outer = std::mem::replace(&mut self.variables[slot as usize], (!is_known).then_some(value.class));
                let body = self.analyse(body, scope);
                self.variables[slot as usize] = outer;
                match binder {
                    Binder::For | Binder::Let => (body.class, vec![value, body]),
                    Binder::Some | Binder::Every if body.class == ItemClass::Text => return None,
                    Binder::Some | Binder::Every => (ItemClass::Known, vec![value, body]),
                }
            }
            call @ (Expr::Call(function, arguments) | Expr::Apply(function, arguments)) => {
                let mut subexprs: Vec<Subexpr> =
                    query.list(arguments).map(|argument| self.analyse(argument, scope)).collect();
                // A column is rounded once for each distinct precision, instead of evaluating each pair of constants.
                if let (Function::Round | Function::RoundHalfToEven, [number, precision]) =
                    (function, &mut subexprs[..])
                    && number.class == ItemClass::Number
                    && matches!(precision.mode, EvaluationMode::Column(_))
                {
                    (precision.mode, precision.class) = (EvaluationMode::Opaque, ItemClass::Known);
                }
                let class = self.call(function, matches!(call, Expr::Call(..)), &subexprs)?;
                if is_search(function) {
                    self.record_text_use(first_text, &subexprs, TextUse::Searched);
                } else if function == Function::Compare {
                    self.record_text_use(first_text, &subexprs, TextUse::Ordered);
                }
                (class, subexprs)
            }
            _ => return None,
        };
        (!extends_opaque(query, expr, &operands))
            .then(|| Subexpr { operands, ..leaf(expr, EvaluationMode::Varying, class) })
    }

    /// The class of a call's result, or `None` if the call is opaque. `is_xpath1` selects the conversions of XPath 1.0.
    fn call(&self, function: Function, is_xpath1: bool, arguments: &[Subexpr]) -> Option<ItemClass> {
        use Function as F;
        let widest = arguments.iter().map(|subexpr| subexpr.class).max().unwrap_or(ItemClass::Known);
        let is_sequence = |subexpr: &Subexpr| self.query.facts(subexpr.expr).kind().is_sequence();
        let is_text = |subexpr: &Subexpr| !is_xpath1 || self.query.facts(subexpr.expr).kind().is_text();
        match (function, arguments) {
            (F::Not | F::Boolean, [_]) => (widest != ItemClass::Text).then_some(ItemClass::Known),
            _ if is_xpath1 && arguments.iter().any(is_sequence) => None,
            (F::Position | F::Last, []) | (F::Count, [_]) => Some(ItemClass::Number),
            (F::Exists | F::Empty, [_]) => Some(ItemClass::Known),
            (F::Head, [_]) => Some(widest),
            (F::Sum | F::Avg | F::Min | F::Max, [_]) => (widest != ItemClass::Text).then_some(ItemClass::Number),
            (F::Number | F::Abs | F::Floor | F::Ceiling | F::Round, [_]) => {
                (widest != ItemClass::Text).then_some(widest)
            }
            (F::Round | F::RoundHalfToEven, [_, precision @ ..]) if widest == ItemClass::Number => {
                precision.iter().all(|subexpr| subexpr.class == ItemClass::Known).then_some(widest)
            }
            (F::DistinctValues, [_]) => (widest == ItemClass::Known).then_some(ItemClass::Known),
            (F::IndexOf, [items, wanted]) => {
                let is_list = matches!(self.query.expr(items.expr), Expr::Sequence(_));
                (items.is_uniform() || is_list && wanted.is_uniform()).then_some(ItemClass::Known)
            }
            (_, [a, b]) if (is_search(function) || function == F::Compare) && widest == ItemClass::Text => {
                (a.class.min(b.class) == ItemClass::Known && is_text(a) && is_text(b)).then_some(ItemClass::Known)
            }
            _ if is_xpath1 => (widest == ItemClass::Known && is_string_function(function)).then_some(ItemClass::Known),
            _ => (widest == ItemClass::Known && takes_single_items(function)).then_some(ItemClass::Known),
        }
    }

    /// Records `text_use` for the columns in `texts[first..]`, if any operand is a string that differs between rows.
    fn record_text_use(&mut self, first: usize, operands: &[Subexpr], text_use: TextUse) {
        if operands.iter().any(|subexpr| subexpr.class == ItemClass::Text) {
            self.text_uses.extend(self.texts.drain(first..).map(|column| (column, text_use)));
        }
    }

    /// Analyses the members of a chain of `and`, or of `or`.
    fn junction(&mut self, expr: ExprId, scope: Scope) -> Option<Vec<Subexpr>> {
        let is_or = matches!(self.query.expr(expr), Expr::Or(..));
        let (mut pending, mut members) = (vec![expr], Vec::new());
        while let Some(expr) = pending.pop() {
            match (self.query.expr(expr), is_or) {
                (Expr::Or(a, b), true) | (Expr::And(a, b), false) if members.len() < MAX_CELLS => {
                    pending.extend([b, a])
                }
                _ => members.push(self.condition(expr, scope)?),
            }
        }
        Some(members)
    }

    fn path(&mut self, start: PathStart, first: StepId, scope: Scope) -> Option<Vec<Subexpr>> {
        let mut subexprs = Vec::new();
        if let PathStart::Expr(primary) = start {
            subexprs.push(self.at_most(ItemClass::Known, primary, scope)?);
        }
        for step in self.query.steps(first) {
            self.predicates(step.predicates, Scope { position_varies: false, ..scope }, &mut subexprs)?;
        }
        Some(subexprs)
    }

    /// Analyses a list of predicates. After a predicate that differs between rows, the context positions differ too.
    fn predicates(&mut self, predicates: ListId, mut scope: Scope, subexprs: &mut Vec<Subexpr>) -> Option<()> {
        for predicate in self.query.list(predicates) {
            let subexpr = self.condition(predicate, scope)?;
            scope.position_varies |= !subexpr.is_uniform();
            subexprs.push(subexpr);
        }
        Some(())
    }
}
