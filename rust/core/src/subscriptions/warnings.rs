//! What registering has to say of subscriptions that it accepts.

use super::View;
use super::screening::{Screen, Suspect};
use sardonyx_index::{Segment, Signature};
use sardonyx_query::ir::cells::{Cell, ConstantRef, Expr, Function, Query};
use sardonyx_query::ir::display::Printer;
use sardonyx_query::lint::misleading::{self, Pitfall, Subject, Usage};
use sardonyx_query::syntax::xpath::parser::{QueryLimits, StaticContext};
use sardonyx_query::syntax::xquery;
use sardonyx_query::syntax::xquery::patterns::UNCHECKED_PATTERN;

/// For parsing a registered query again, with the checks of registration.
const CHECKING: QueryLimits = QueryLimits { is_stored: false, ..QueryLimits::STORED };

/// Whether a cell has a pattern, flags or a replacement that is no literal.
fn computes_pattern(query: Query<'_>, id: u32) -> bool {
    match query.as_expr(id) {
        Some(Expr::Apply(Function::Matches | Function::Replace | Function::Tokenize, arguments)) => {
            query.list(arguments).skip(1).any(|argument| !matches!(query.expr(argument), Expr::StringConstant(_)))
        }
        _ => false,
    }
}

/// What may mislead in the rows of one signature.
#[derive(Default)]
struct Pitfalls {
    /// The cells of the filter as it is written; the last is its root.
    cells: Vec<Cell>,
    pitfalls: Vec<Pitfall>,
    computes_pattern: bool,
}

/// The pitfalls of one cell of a segment, but for those that none of its constants can fall into.
fn pitfalls_of(segment: &Segment, query: Query<'_>, id: u32, mut each: impl FnMut(Pitfall)) {
    // Without this, every row that is compared with a number would be looked at.
    misleading::pitfalls(query, segment.symbols(), id, &mut |pitfall| {
        if !matches!(pitfall, Pitfall::LongNumber(..)) || segment.has_long_number() {
            each(pitfall);
        }
    });
}

impl Pitfalls {
    fn of(segment: &Segment, source: Query<'_>) -> Pitfalls {
        let mut cells = Vec::new();
        let root = source.extract(&mut cells);
        let (query, mut pitfalls) = (Query { cells: &cells, root }, Vec::new());
        (0..=root).for_each(|id| pitfalls_of(segment, query, id, |pitfall| pitfalls.push(pitfall)));
        pitfalls.extend(misleading::pitfall_of_filter(query));
        let computes_pattern = (0..=root).any(|id| computes_pattern(query, id));
        Pitfalls { cells, pitfalls, computes_pattern }
    }

    /// Prints the row with these constants.
    fn printer<'p>(
        &'p self,
        segment: &'p Segment,
        constants: &'p [ConstantRef<'p>],
        prefixes: &'p [(&'p str, &'p str)],
    ) -> Printer<'p> {
        let query = Query { cells: &self.cells, root: self.cells.len() as u32 - 1 };
        Printer { query, constants, symbols: segment.symbols(), prefixes: Some(prefixes) }
    }
}

/// Finds the rows of one segment that may mislead.
pub(super) struct Misleading<'v> {
    segment: &'v Segment,
    view: sardonyx_index::SegmentView<'v>,
    /// For the first cells of the segment, whether there is a pitfall in the cell or below it.
    has_pitfall: Vec<bool>,
    /// The signature of the last row, and its pitfalls.
    last: Option<(u32, Pitfalls)>,
    constants: Vec<ConstantRef<'v>>,
}

impl<'v> Misleading<'v> {
    pub(super) fn new(segment: &'v Segment) -> Misleading<'v> {
        Misleading { segment, view: segment.view(), has_pitfall: Vec::new(), last: None, constants: Vec::new() }
    }
}

impl Screen for Misleading<'_> {
    /// Signatures share their cells, and children come before their parents, so each cell is examined once.
    fn suspects(&mut self, signature: &Signature) -> bool {
        let query = self.view.source(signature);
        for id in self.has_pitfall.len() as u32..=query.root {
            let mut has_pitfall = computes_pattern(query, id);
            pitfalls_of(self.segment, query, id, |_| has_pitfall = true);
            query.cells[id as usize].map_references(|child| {
                has_pitfall |= self.has_pitfall[child as usize];
                child
            });
            self.has_pitfall.push(has_pitfall);
        }
        self.has_pitfall[query.root as usize] || misleading::pitfall_of_filter(query).is_some()
    }

    fn stands_out(&mut self, signature: &Signature, row: u32) -> bool {
        self.last.take_if(|(number, _)| *number != signature.number);
        let (_, pitfalls) = self
            .last
            .get_or_insert_with(|| (signature.number, Pitfalls::of(self.segment, self.view.source(signature))));
        self.view.constants(signature, row, &mut self.constants);
        let printer = pitfalls.printer(self.segment, &self.constants, &[]);
        let subject = Subject { printer, usage: Usage::Filter, written: "" };
        pitfalls.computes_pattern || subject.worst(&pitfalls.pitfalls).is_some()
    }
}

impl View {
    /// Of the subscriptions with these ids those that most likely mislead their authors, each by its place among the
    /// ids, with what to write. The index keeps no text of a filter: `written` gives it by that place, or else nothing.
    /// `usage` says what the filters are for.
    pub fn warnings<'w>(&self, ids: &[&str], written: impl Fn(usize) -> &'w str, usage: Usage) -> Vec<(usize, String)> {
        let (mut found, mut constants) = (Vec::new(), Vec::new());
        for Suspect { place, segment, subscription } in self.suspects(ids, Misleading::new) {
            let view = segment.view();
            let row = view.row_of(subscription);
            let signature = view.signature_of(row);
            let pitfalls = Pitfalls::of(segment, view.source(&signature));
            if pitfalls.computes_pattern && self.has_unchecked_pattern(ids[place]) {
                found.push((place, UNCHECKED_PATTERN.to_owned()));
            }
            view.constants(&signature, row, &mut constants);
            let prefixes = segment.prefixes_of(subscription);
            let printer = pitfalls.printer(segment, &constants, &prefixes);
            let lint = Subject { printer, usage, written: written(place) }.worst(&pitfalls.pitfalls);
            found.extend(lint.map(|lint| (place, lint.message)));
        }
        let plans = &self.transformations;
        if !plans.is_empty() || !self.joins.is_empty() {
            for (place, id) in ids.iter().enumerate() {
                let warning = plans.find(id).and_then(|(number, own)| plans.segments[number].segment.warning_of(own));
                let warning = warning.or_else(|| self.joins.find(id)?.warning.as_deref());
                found.extend(warning.map(|warning| (place, warning.to_owned())));
            }
        }
        found.sort_by_key(|(place, _)| *place);
        found
    }

    /// The index keeps no syntax tree of an `xpath3` filter, so its canonical text is parsed.
    fn has_unchecked_pattern(&self, id: &str) -> bool {
        self.get(id).is_some_and(|known| {
            let namespaces: Vec<(&str, &str)> =
                known.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
            let context =
                StaticContext { namespaces: &namespaces, ignore_namespaces: known.ignore_namespaces, limits: CHECKING };
            xquery::filter::module(&known.query, &context).is_ok_and(|module| module.has_unchecked_pattern)
        })
    }
}
