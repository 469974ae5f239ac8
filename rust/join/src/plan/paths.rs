//! The paths of pattern nodes, compiled once each.

use super::scratch::Scratch;
use super::shared::{SharedMap, SharedSlab, SharedSymbols};
use super::threshold_tree::MOST_BOUNDS;
use super::thresholds::{Threshold, thresholds_of};
use super::walks::Walk;
use sardonyx_query::ir::cells::{
    Cell, Constant, ConstantRef, Expr, ExprId, Function, NONE, PathStart, Query, QueryBuilder, Step,
};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{ParsedQuery, Parser, StaticContext};
use smallvec::SmallVec;
use std::sync::{Arc, Mutex, PoisonError};

/// Number of a path.
pub type PathId = u32;

/// Follows the text of a path with thresholds, in which these are zero. Saved states name paths by their text.
const ANY_THRESHOLD: &str = " (any threshold)";
/// The same for the root of a total's block. Joins and totals share no such path, as earlier releases stored them apart.
const ANY_THRESHOLD_OF_TOTAL: &str = " (any threshold of a total)";

/// Which thresholds are parameters of their paths. The others stay in the paths, like other constants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Parameters {
    /// None, as in release 0.2.0 and earlier.
    None,
    /// Those of all queries but totals, as in release 0.3.0.
    ExceptTotals,
    /// Also those in the root path of a total, if that has at most [`MOST_BOUNDS`].
    #[default]
    All,
}

/// A compiled path. Paths that differ only in their thresholds are one.
#[derive(Debug)]
pub struct CompiledPath {
    cells: Box<[Cell]>,
    root: ExprId,
    constants: Box<[Constant]>,
    pub(crate) thresholds: Box<[Threshold]>,
    /// What follows the query in its text.
    suffix: &'static str,
    /// Which operands are in `xpath3`; it follows the suffix wherever a text identifies the path.
    languages: Box<str>,
    pub(crate) walk: Walk,
    /// Its canonical text with the prefixes of [`Paths::prefixes`]: equal paths have equal ones.
    pub text: Arc<str>,
}

impl CompiledPath {
    /// The expression.
    pub fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.root }
    }

    /// Its cells, its root and its constants.
    pub fn parts(&self) -> (&[Cell], ExprId, &[Constant]) {
        (&self.cells, self.root, &self.constants)
    }

    /// Whether it has other constants than its thresholds.
    pub(crate) fn has_own_constants(&self) -> bool {
        self.constants.len() > self.thresholds.len()
    }

    /// Whether its values keep their types, see [`typed_text`](super::whole::typed_text).
    pub(crate) fn is_typed(&self) -> bool {
        matches!(self.query().expr(self.root), Expr::Apply(Function::Data, _))
    }

    /// Whether an operand in `xpath3` can make one of its predicates unknown.
    pub(crate) fn may_be_unknown(&self) -> bool {
        !self.languages.is_empty() && self.query().facts(self.root).can_fail()
    }

    /// Whether it is the root path of totals with different thresholds.
    pub(crate) fn is_shared_by_totals(&self) -> bool {
        self.suffix == ANY_THRESHOLD_OF_TOTAL
    }

    /// Its constants, with thresholds that have these bounds.
    pub fn constants(&self, bounds: &[i64]) -> Vec<ConstantRef<'_>> {
        let mut constants: Vec<ConstantRef<'_>> = self.constants.iter().map(Constant::as_ref).collect();
        for (threshold, bound) in self.thresholds.iter().zip(bounds) {
            constants[threshold.slot as usize] = ConstantRef::Number(threshold.constant(*bound));
        }
        constants
    }
}

/// The bounds of a path's thresholds.
pub type Bounds = SmallVec<[i64; 2]>;

/// Prefixes and their namespaces.
type Bindings = Vec<(Box<str>, Box<str>)>;

/// All paths of a population. They stay when nothing uses them any more.
#[derive(Clone, Debug, Default)]
pub struct Paths {
    symbols: SharedSymbols,
    compiled: SharedSlab<CompiledPath>,
    by_text: SharedMap<Arc<str>, PathId>,
    /// As written, together with its namespaces and the suffix for its parameters: most are met many times.
    as_written: SharedMap<(u32, &'static str, Box<str>), (PathId, Bounds)>,
    contexts: SharedMap<Bindings, u32>,
    /// A prefix for each namespace that subscriptions have named.
    prefixes: Vec<(String, String)>,
    parameters: Parameters,
    has_own_constants: bool,
    idle: IdleScratch,
}

/// Scratch memory that waits for a thread. It remembers symbols, so a copy of the paths starts without any.
#[derive(Debug, Default)]
#[allow(clippy::vec_box)] // a single document takes one and gives it back, and feels what that copies
struct IdleScratch(Mutex<Vec<Box<Scratch>>>);

impl Clone for IdleScratch {
    fn clone(&self) -> IdleScratch {
        IdleScratch::default()
    }
}

impl Paths {
    /// Paths that have these thresholds as parameters.
    pub(crate) fn with_parameters(parameters: Parameters) -> Paths {
        Paths { parameters, ..Paths::default() }
    }

    /// The number of a path, and the bounds of its thresholds.
    ///
    /// # Errors
    /// If it is no XPath 1.0 expression that the context admits.
    pub fn intern(&mut self, text: &str, context: &StaticContext<'_>) -> Result<(PathId, Bounds), XPathError> {
        self.intern_with(text, context, if self.parameters == Parameters::None { "" } else { ANY_THRESHOLD })
    }

    /// As [`Paths::intern`], for the root of a total's block.
    pub(crate) fn intern_root_of_total(
        &mut self,
        text: &str,
        context: &StaticContext<'_>,
    ) -> Result<(PathId, Bounds), XPathError> {
        self.intern_with(text, context, if self.parameters == Parameters::All { ANY_THRESHOLD_OF_TOTAL } else { "" })
    }

    /// The number of a path or of another expression, whose thresholds stay in it like other constants.
    pub(crate) fn intern_as_written(&mut self, text: &str, context: &StaticContext<'_>) -> Result<PathId, XPathError> {
        Ok(self.intern_with(text, context, "")?.0)
    }

    /// Thresholds become parameters if there is a `suffix` for them.
    fn intern_with(
        &mut self,
        text: &str,
        context: &StaticContext<'_>,
        suffix: &'static str,
    ) -> Result<(PathId, Bounds), XPathError> {
        let namespaces: Bindings =
            context.namespaces.iter().map(|(prefix, uri)| ((*prefix).into(), (*uri).into())).collect();
        let known = self.contexts.get(&namespaces).copied();
        let context_number = known.unwrap_or(self.contexts.size() as u32);
        if known.is_none() {
            self.contexts.insert_mut(namespaces, context_number);
            for (_, uri) in context.namespaces {
                if self.prefixes.iter().all(|(_, other)| other != uri) {
                    self.prefixes.push((format!("n{}", self.prefixes.len()), (*uri).into()));
                }
            }
        }
        let key = (context_number, suffix, Box::from(text));
        if let Some(known) = self.as_written.get(&key) {
            return Ok(known.clone());
        }
        self.idle = IdleScratch::default();
        let mut parser = Parser::for_joins();
        let root = parser.parse(text, context, &mut self.symbols)?.root;
        let languages = parser.languages();
        let parsed = ParsedQuery { builder: parser.builder(), root };
        let mut thresholds =
            if suffix.is_empty() { Vec::new() } else { thresholds_of(parsed.query(), parsed.root, parsed.constants()) };
        if suffix == ANY_THRESHOLD_OF_TOTAL && thresholds.len() > MOST_BOUNDS {
            thresholds.clear();
        }
        let suffix = if thresholds.is_empty() { "" } else { suffix };
        let bounds: Bounds = thresholds.iter().map(|threshold| threshold.bound(parsed.constants())).collect();
        let (mut cells, mut constants) = (parsed.cells().to_vec(), parsed.constants().to_vec());
        thresholds.iter().for_each(|threshold| threshold.make_parameter(&mut cells, &mut constants));
        let borrowed: Vec<ConstantRef<'_>> = constants.iter().map(Constant::as_ref).collect();
        let prefixes: Vec<(&str, &str)> = self.prefixes.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let text = query_text(Query { cells: &cells, root }, &borrowed, &self.symbols, Some(&prefixes));
        let canonical: Arc<str> = (text + suffix).into();
        let identity = if languages.is_empty() { canonical.clone() } else { format!("{canonical}{languages}").into() };
        let id = self.by_text.get(&identity).copied().unwrap_or_else(|| {
            let id = self.compiled.insert(CompiledPath {
                cells: cells.into(),
                root: parsed.root,
                constants: constants.into(),
                thresholds: thresholds.into(),
                suffix,
                languages: languages.into(),
                walk: Walk::of(parsed.query()),
                text: canonical,
            });
            self.has_own_constants |= self.compiled[id].has_own_constants();
            self.by_text.insert_mut(identity, id);
            id
        });
        self.as_written.insert_mut(key, (id, bounds.clone()));
        Ok((id, bounds))
    }

    /// Scratch memory for searching documents for these paths.
    pub(crate) fn scratch(&self) -> Box<Scratch> {
        self.idle.0.lock().unwrap_or_else(PoisonError::into_inner).pop().unwrap_or_default()
    }

    /// Takes it back.
    pub(crate) fn give_back(&self, scratch: Box<Scratch>) {
        self.idle.0.lock().unwrap_or_else(PoisonError::into_inner).push(scratch);
    }

    /// Whether any path has other constants than its thresholds.
    pub(crate) fn has_own_constants(&self) -> bool {
        self.has_own_constants
    }

    /// A path.
    pub fn get(&self, id: PathId) -> &CompiledPath {
        &self.compiled[id]
    }

    /// The name tests of all paths.
    pub fn symbols(&self) -> &SharedSymbols {
        &self.symbols
    }

    /// A path's text with namespaces in place of prefixes: the same in every population.
    pub fn full_text(&self, id: PathId) -> String {
        let path = self.get(id);
        query_text(path.query(), &path.constants(&[]), &self.symbols, None) + path.suffix + &path.languages
    }

    /// One path of several, each of which starts from the nodes of the one before, and the first from the document.
    /// `bounds` are those of all their thresholds. Its root is its last cell.
    pub(crate) fn joined(&self, paths: &[PathId], mut bounds: &[i64]) -> (Vec<Cell>, Vec<Constant>) {
        let mut builder = QueryBuilder::default();
        let mut steps: Vec<Step> = Vec::new();
        for path in paths.iter().map(|id| self.get(*id)) {
            let (cells, slots) = (builder.cells.len() as u32, builder.constants.len() as u32);
            let moved = |cell: &Cell| cell.map_references(|id| id + cells).map_slot(|slot| slot + slots);
            builder.cells.extend(path.cells.iter().map(moved));
            builder.constants.extend_from_slice(&path.constants);
            let (own, rest) = bounds.split_at(path.thresholds.len());
            bounds = rest;
            for (threshold, bound) in path.thresholds.iter().zip(own) {
                builder.constants[(slots + threshold.slot) as usize] = Constant::Number(threshold.constant(*bound));
            }
            let query = builder.query(path.root + cells);
            let Expr::Path(_, first) = query.expr(query.root) else { unreachable!("a pattern node has a path") };
            steps.extend(query.steps(first));
        }
        let first = steps.into_iter().rev().fold(NONE, |next, step| builder.step(Step { next, ..step }));
        let root = builder.expr(Expr::Path(PathStart::Root, first));
        let mut cells = Vec::new();
        builder.query(root).extract(&mut cells);
        (cells, builder.constants)
    }

    /// The prefixes in canonical texts, and their namespaces.
    pub fn prefixes(&self) -> &[(String, String)] {
        &self.prefixes
    }
}

/// The path from where `above` starts to where `below` leads, which starts from the nodes of `above`.
pub fn join(above: &str, below: &str) -> String {
    match below.strip_prefix('.') {
        Some(rest) if rest.starts_with('/') => format!("{above}{rest}"),
        _ => format!("{above}/{below}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_paths_are_one_whatever_their_prefixes() {
        let mut paths = Paths::default();
        let context = |namespaces| StaticContext { namespaces, ..StaticContext::default() };
        let a = paths.intern(".//a:x[@k = 'v']/text()", &context(&[("a", "urn:a")])).unwrap().0;
        let b = paths.intern("descendant::b:x [ @k='v' ]/text()", &context(&[("b", "urn:a")])).unwrap().0;
        let c = paths.intern(".//b:x[@k = 'v']/text()", &context(&[("b", "urn:b")])).unwrap().0;
        assert_eq!((a == b, a == c), (true, false));
        let text = &paths.get(a).text;
        assert_eq!(&**text, ".//n0:x[@k = \"v\"]/text()");
        assert_eq!(join("/r", text), "/r//n0:x[@k = \"v\"]/text()");
        assert_eq!(join("/r", "@k"), "/r/@k");
    }
}
