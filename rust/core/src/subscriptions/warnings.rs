//! What registering has to say of subscriptions that it accepts.

use super::View;
use crate::index::{MANY_UNINDEXED, Segment, unindexed_warning};
use crate::transform::expression_warning;
use crate::xpath::ast::{Cell, Expr, Function, Query};
use crate::xpath::display::Printer;
use crate::xpath::misleading;
use crate::xpath::parser::{QueryLimits, StaticContext};
use crate::xpath::symbols::SymbolTable;
use crate::xquery::patterns::UNCHECKED_PATTERN;
use crate::xscl::ast::Select;
use crate::{xquery, xscl};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use std::hash::BuildHasher;

/// The form of a filter, whichever segment numbers its names.
fn form(query: Query<'_>, symbols: &dyn SymbolTable, cells: &mut Vec<Cell>) -> u64 {
    let hasher = FixedState::default();
    query.extract(cells);
    cells.iter().fold(0, |all, cell| {
        let mut name = 0;
        let bare = cell.map_symbol(|symbol| {
            name = hasher.hash_one(symbols.resolve(symbol));
            0
        });
        // Sums, since segments order equal cells differently.
        hasher.hash_one((bare.map_references(|_| 0), name)).wrapping_add(all)
    })
}

/// For parsing a registered query again, with the checks of registration.
const CHECKING: QueryLimits = QueryLimits { is_stored: false, ..QueryLimits::STORED };

/// Whether a filter has a pattern, flags or a replacement that is no literal.
fn computes_pattern(query: Query<'_>) -> bool {
    (0..query.cells.len() as u32).any(|id| match query.as_expr(id) {
        Some(Expr::Apply(Function::Matches | Function::Replace | Function::Tokenize, arguments)) => {
            query.list(arguments).skip(1).any(|argument| !matches!(query.expr(argument), Expr::StringConstant(_)))
        }
        _ => false,
    })
}

impl Segment {
    /// How many rows of each form are tried one by one.
    fn unindexed_forms(&self) -> &HashMap<u64, usize, FixedState> {
        self.unindexed.get_or_init(|| {
            let (view, mut cells, mut forms) = (self.view(), Vec::new(), HashMap::default());
            for signature in (0..view.signature_count()).map(|number| view.signature(number)) {
                if signature.is_unindexed() {
                    let form = form(view.source(&signature), self.symbols(), &mut cells);
                    *forms.entry(form).or_default() += signature.rows.len();
                }
            }
            forms
        })
    }
}

impl View {
    /// Of the subscriptions with these ids those that most likely mislead their authors, and the first of each form that
    /// many subscriptions have and the index cannot look up; each by its place among the ids, with what to do.
    pub fn warnings<'i>(&self, ids: impl Iterator<Item = &'i str>) -> Vec<(usize, String)> {
        // Signatures of which nothing more is to be said, whatever their constants are: those of most filters.
        let mut settled: HashSet<(usize, u32), FixedState> = HashSet::default();
        let mut reported: HashSet<u64, FixedState> = HashSet::default();
        let (mut found, mut cells, mut constants) = (Vec::new(), Vec::new(), Vec::new());
        for (place, id) in ids.enumerate() {
            let Some((number, subscription)) = self.filters.find(id) else {
                let plans = &self.transformations;
                let warning = plans.find(id).and_then(|(number, own)| plans.segments[number].segment.warning_of(own));
                found.extend(warning.map(|warning| (place, warning.to_owned())));
                found.extend(self.join_warning(id).map(|warning| (place, warning)));
                continue;
            };
            let segment = &self.filters.segments[number].segment;
            let (view, symbols) = (segment.view(), segment.symbols());
            let row = view.row_of(subscription);
            let signature = view.signature_of(row);
            if settled.contains(&(number, signature.number)) {
                continue;
            }
            if signature.is_unindexed()
                && let form = form(view.source(&signature), symbols, &mut cells)
                && reported.insert(form)
            {
                found.extend(self.unindexed_warning(form).map(|warning| (place, warning)));
            }
            view.constants(&signature, row, &mut constants);
            let root = view.source(&signature).extract(&mut cells);
            let prefixes = segment.prefixes_of(subscription);
            let printer = Printer {
                query: Query { cells: &cells, root },
                constants: &constants,
                symbols,
                prefixes: Some(&prefixes),
            };
            let mut reads_constants = computes_pattern(printer.query);
            if reads_constants && self.has_unchecked_pattern(id) {
                found.push((place, UNCHECKED_PATTERN.to_owned()));
            }
            match misleading::warning(printer, &mut reads_constants) {
                Some(warning) => found.push((place, warning)),
                None if !reads_constants && signature.rows.len() > 1 => {
                    settled.insert((number, signature.number));
                }
                None => {}
            }
        }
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

    fn join_warning(&self, id: &str) -> Option<String> {
        // Most joins are not worth parsing again.
        let words = ["matches", "replace", "tokenize", "mod"];
        let join = self.joins.find(id).filter(|join| words.iter().any(|word| join.query.contains(word)))?;
        let namespaces: Vec<(&str, &str)> = join.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let context = xquery::parser::StaticContext { namespaces: &namespaces, limits: CHECKING };
        match xscl::parser::parse(&join.query, &context).ok()?.select {
            Select::Construct { module, .. } => expression_warning(&module),
            Select::Roots => None,
        }
    }

    fn unindexed_warning(&self, form: u64) -> Option<String> {
        let count: usize =
            self.filters.segments.iter().filter_map(|part| part.segment.unindexed_forms().get(&form)).sum();
        (count >= MANY_UNINDEXED).then(|| unindexed_warning(count))
    }
}
