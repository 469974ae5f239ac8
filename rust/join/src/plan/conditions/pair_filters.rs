//! Preselects the conditions of a family with the index of filters, so that a pair need not evaluate every variant.
//!
//! The parser has replaced each reference of a `WHERE` by a numbered name, as in `contains(v1, 'x')`. That is a filter
//! on the *pair document* `<p><v0>…</v0><v1>…</v1></p>`, which has the stored values of the references. The index
//! shares such filters whatever their functions and constants are. The terms still decide the conditions that it finds.
//!
//! Without these filters, 1,000 subscribers with their own word in `WHERE` cost about 15 times as much.

use super::Coordinates;
use super::expression::InputSpec;
use crate::collections::kd_tree::Corners;
use crate::collections::persistent::SharedMap;
use crate::plan::patterns::verbatim::{typed_parts, verbatim_texts};
use sardonyx_document::{Document, Limits, parse_str, push_escaped_text};
use sardonyx_index::matcher::{Inverted, Matches};
use sardonyx_index::{SegmentBuilder, Snapshot};
use sardonyx_query::ir::cells::{Axis, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, QueryBuilder, Step};
use sardonyx_query::library::AtomicType;
use sardonyx_query::lint::join_conditions::ordered_texts;
use sardonyx_query::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use sardonyx_query::syntax::xscl::ast::Reference;
use std::sync::{Arc, OnceLock};

/// The cost of building and matching a pair document, in addition to its bytes and to the work of the index.
const DOCUMENT_COST: u64 = 150;
const PARSED_BYTES_PER_UNIT: usize = 2;
/// Up to this many selected conditions are compared with each bounding box. More are only compared with points.
const MAX_SCANNED: usize = 128;
/// The index is built again after this many conditions have been added or removed.
const MAX_EDITS: usize = 64;
/// An estimate for one condition in the table and in the index, without its text.
const CONDITION_BYTES: usize = 320;

/// The input that has the string-values of a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ReferenceInput {
    position: usize,
    is_typed: bool,
}

impl ReferenceInput {
    /// Returns `None` if the condition reads something else of the reference, such as a sum or a name.
    pub(super) fn of(reference: &Reference, specs: &[InputSpec]) -> Option<ReferenceInput> {
        // The first string-value serves only if the condition reads no further string-values.
        let paths =
            [reference.path.to_string(), format!("data({})", reference.path), format!("string({})", reference.path)];
        let ranked = specs
            .iter()
            .enumerate()
            .filter(|(_, spec)| spec.at == reference.at)
            .map(|(position, spec)| paths.iter().position(|path| *path == spec.path).map(|rank| (rank, position)));
        // `None` is the minimum.
        let (_, position) = ranked.min()??;
        // A predicate can select other nodes in XPath 3.1 than in XPath 1.0, so one input cannot serve both.
        let is_typed = specs[position].is_typed;
        let is_mixed = specs.iter().any(|spec| spec.at == reference.at && spec.is_typed != is_typed);
        (!is_mixed || !reference.path.contains('[')).then_some(ReferenceInput { position, is_typed })
    }
}

/// Returns `None` if a value is an error, or has a type that a node cannot have.
fn pair_document(references: &[ReferenceInput], values: &[&str], remaining: &mut u64) -> Option<Document> {
    let (mut xml, mut digits) = (String::with_capacity(256), itoa::Buffer::new());
    xml.push_str("<p>");
    for (number, input) in references.iter().enumerate() {
        let number = digits.format(number);
        for mut text in verbatim_texts(values[input.position]) {
            if input.is_typed {
                (_, text) = typed_parts(text).filter(|(kind, _)| *kind == AtomicType::Untyped)?;
            }
            xml.extend(["<", Reference::PREFIX, number, ">"]);
            push_escaped_text(text, &mut xml);
            xml.extend(["</", Reference::PREFIX, number, ">"]);
        }
    }
    xml.push_str("</p>");
    *remaining = remaining.checked_sub(DOCUMENT_COST + (xml.len() / PARSED_BYTES_PER_UNIT) as u64)?;
    parse_str(&xml, &Limits::default()).ok()
}

/// Copies a condition into `filter`, with `replacement` for each term that may order dates or times, which a filter
/// cannot do. `filter` must begin with the cells of `condition`.
fn without_times(condition: Query<'_>, filter: &mut QueryBuilder, id: ExprId, replacement: bool) -> ExprId {
    let mut copy = |operand: ExprId, replacement: bool| without_times(condition, filter, operand, replacement);
    let (function, arguments) = match condition.expr(id) {
        Expr::And(a, b) => {
            let both = Expr::And(copy(a, replacement), copy(b, replacement));
            return filter.expr(both);
        }
        Expr::Or(a, b) => {
            let either = Expr::Or(copy(a, replacement), copy(b, replacement));
            return filter.expr(either);
        }
        Expr::Call(Function::Not, list) => {
            (Function::Not, condition.list(list).map(|operand| copy(operand, !replacement)).collect())
        }
        _ if orders_texts(Query { root: id, ..condition }) => {
            (if replacement { Function::True } else { Function::False }, Vec::new())
        }
        _ => return id,
    };
    let arguments = filter.list(&arguments);
    filter.expr(Expr::Call(function, arguments))
}

fn orders_texts(term: Query<'_>) -> bool {
    let mut cells = Vec::new();
    let root = term.extract(&mut cells);
    let term = Query { cells: &cells, root };
    (0..=root).filter_map(|id| term.as_expr(id)).any(|expr| ordered_texts(term, expr).is_some())
}

#[derive(Debug)]
struct FilterIndex {
    /// Sorted. The name of a filter is the position of its condition here.
    conditions: Vec<Coordinates>,
    snapshot: Arc<Snapshot>,
    matcher: Inverted,
}

impl FilterIndex {
    fn matches(&self, document: &Document, remaining: &mut u64) -> Matches {
        let mut worker = self.matcher.worker(&self.snapshot);
        let matches = self.matcher.match_within(&mut worker, &self.snapshot, document, None, remaining);
        self.matcher.give_back(worker);
        matches
    }
}

/// The conditions of one [`TermTable`](super::TermTable) as filters.
#[derive(Clone, Debug, Default)]
pub(super) struct PairFilters {
    /// The text of each condition and its number of queries, by its coordinates.
    texts: SharedMap<Coordinates, (Arc<str>, u32)>,
    /// Built for the first pair that needs it.
    index: OnceLock<Option<Arc<FilterIndex>>>,
    /// The conditions that have been added or removed since then. They are always selected.
    edited: Vec<Coordinates>,
    bytes: usize,
}

impl PairFilters {
    pub(super) fn count(&mut self, coordinates: Coordinates, text: &Arc<str>, is_added: bool) {
        match self.texts.get_mut(&coordinates) {
            Some((_, count)) if is_added => return *count += 1,
            Some((_, count)) if *count > 1 => return *count -= 1,
            Some((known, _)) => {
                self.bytes -= CONDITION_BYTES + known.len();
                self.texts.remove_mut(&coordinates);
            }
            None => {
                self.bytes += CONDITION_BYTES + text.len();
                self.texts.insert_mut(coordinates.clone(), (text.clone(), 1));
            }
        }
        if self.edited.len() == MAX_EDITS {
            (self.index, self.edited) = Default::default();
        } else if self.index.get().is_some() {
            self.edited.push(coordinates);
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    fn main_index(&self) -> Option<&FilterIndex> {
        self.index.get_or_init(|| self.build(self.texts.keys().cloned().collect())).as_deref()
    }

    fn build(&self, mut conditions: Vec<Coordinates>) -> Option<Arc<FilterIndex>> {
        conditions.sort_unstable();
        let (mut segment, mut parser) = (SegmentBuilder::default(), Parser::for_joins());
        let context = StaticContext { limits: QueryLimits::STORED, ..StaticContext::default() };
        for (number, coordinates) in conditions.iter().enumerate() {
            let parsed = parser.parse(&self.texts[coordinates].0, &context, segment.symbols()).ok()?;
            let mut filter = QueryBuilder { cells: parsed.cells().to_vec(), constants: parsed.constants().to_vec() };
            let relaxed = without_times(parsed.query(), &mut filter, parsed.root, true);
            let arguments = filter.list(&[relaxed]);
            let truth = filter.expr(Expr::Call(Function::Boolean, arguments));
            let predicates = filter.list(&[truth]);
            let step = filter.step(Step { axis: Axis::Child, test: NodeTest::Any, predicates, next: NONE });
            let root = filter.expr(Expr::Path(PathStart::Root, step));
            let mut cells = Vec::new();
            let root = filter.query(root).extract(&mut cells);
            segment.insert(&number.to_string(), None, &cells, root, &filter.constants).ok()?;
        }
        let snapshot = sardonyx_index::Population::of(segment.freeze()).snapshot();
        Some(Arc::new(FilterIndex { conditions, snapshot, matcher: Inverted::default() }))
    }

    /// Returns a superset of the conditions that are true for a pair, or `None` if that is not known. Subtracts the
    /// cost from `remaining`.
    pub(super) fn select(
        &self,
        references: &[ReferenceInput],
        values: &[&str],
        remaining: &mut u64,
    ) -> Option<Selection<'_>> {
        let document = pair_document(references, values, remaining)?;
        let index @ FilterIndex { conditions, snapshot, .. } = self.main_index()?;
        let matches = index.matches(&document, remaining);
        let undecided = matches.failures.iter().map(|failure| failure.subscription);
        let mut selected: Vec<&[i64]> = self.edited.iter().map(|coordinates| &coordinates[..]).collect();
        for filter in matches.iter().map(|(_, filter)| filter).chain(undecided) {
            let name = std::str::from_utf8(snapshot.segments[0].segment.ids().bytes_of(filter)).ok()?;
            selected.push(&conditions[name.parse::<usize>().ok()?]);
            // With more selected conditions, evaluating the variants is cheaper.
            (selected.len() <= MAX_SCANNED.max(conditions.len() / 4)).then_some(())?;
        }
        *remaining = remaining.saturating_sub(selected.len() as u64);
        selected.sort_unstable();
        Some(Selection(selected))
    }
}

/// The coordinates of some conditions, sorted.
pub(super) struct Selection<'s>(Vec<&'s [i64]>);

impl Selection<'_> {
    /// Returns false only if no selected condition lies in the box.
    pub(super) fn may_meet(&self, (min, max): Corners<'_>) -> bool {
        let from = &self.0[self.0.partition_point(|point| *point < min)..];
        let between = &from[..from.partition_point(|point| *point <= max)];
        between.len() > MAX_SCANNED || between.iter().any(|point| super::reach(point, min) && super::reach(max, point))
    }
}
