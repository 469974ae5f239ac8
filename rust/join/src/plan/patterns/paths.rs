//! Compiles and interns the XPath expressions of pattern nodes and operands.
//!
//! Paths are compared by canonical text, so prefixes and spelling do not matter. Thresholds are taken out first
//! (`thresholds.rs`): `/order[total > 50]` and `/order[total > 90]` give one path and two different bounds. A path that
//! keeps its thresholds as ordinary constants is compiled *as written*.

use super::selectivity::selective_slots;
use super::split::TestContext;
use super::thresholds::{Threshold, thresholds_in_condition, thresholds_of};
use super::walks::Walk;
use crate::collections::persistent::{SharedMap, SharedSlab, SharedSymbols, map_bytes};
use crate::plan::parts::Reading;
use crate::plan::scratch::Scratch;
use foldhash::fast::FixedState;
use sardonyx_index::SegmentBuilder;
use sardonyx_query::ir::cells::{
    Cell, Constant, ConstantRef, Expr, ExprId, Function, NONE, PathStart, Query, QueryBuilder, Step,
};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::SymbolTable;
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::{ParsedQuery, Parser, StaticContext};
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, PoisonError};

pub type PathId = u32;

/// Follows the text of a path whose thresholds were replaced by zero. It is part of stable names.
const ANY_THRESHOLD: &str = " (any threshold)";
/// The suffix for the root of a total's block. Totals share no such path with other joins, and stable names depend on that.
const ANY_THRESHOLD_OF_TOTAL: &str = " (any threshold of a total)";

/// The suffix for a structure (`split.rs`).
const ANY_VARIANT: &str = " (any variant)";
/// The suffixes for the condition of a variant, and for a condition whose threshold is a parameter.
const CONDITION: &str = " (condition)";
const COMPARISON: &str = " (comparison)";
/// The suffix for the structure of a pattern table (`split.rs`), whose text is the table's id.
const TABLE: &str = " (table)";

/// The root of a total's block with more thresholds than this is interned as written. Stable names depend on it.
const MAX_THRESHOLDS_OF_TOTAL: usize = 3;

/// An immutable, parsed path, whose thresholds are parameters.
#[derive(Debug)]
pub(crate) struct CompiledPath {
    cells: Box<[Cell]>,
    root: ExprId,
    constants: Box<[Constant]>,
    pub(crate) thresholds: Box<[Threshold]>,
    pub(crate) tests: Box<[TestContext]>,
    /// Empty, or one of the constants at the top of this file.
    suffix: &'static str,
    /// Records which operands follow the rules of `xpath3`, and names the tests of a structure. It comes after the suffix
    /// wherever a text identifies the path.
    languages: Box<str>,
    pub(crate) walk: Walk,
    /// The canonical text and the suffix, with the prefixes of [`Paths::prefixes`].
    pub(crate) text: Arc<str>,
}

impl CompiledPath {
    pub(crate) fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.root }
    }

    pub(crate) fn parts(&self) -> (&[Cell], ExprId, &[Constant]) {
        (&self.cells, self.root, &self.constants)
    }

    pub(crate) fn has_predicates(&self) -> bool {
        (0..=self.root).any(|id| self.query().as_step(id).is_some_and(|step| step.predicates != NONE))
    }

    /// Whether the path has constants other than thresholds.
    pub(crate) fn has_unindexed_constants(&self) -> bool {
        self.constants.len() > self.thresholds.len()
    }

    /// Returns the sorted positions of the constants that are neither selective nor thresholds.
    pub(crate) fn unselective_slots(&self) -> Vec<u32> {
        let mut others = selective_slots(self.query(), self.root, Some(FixedState::default().hash_one(&self.text)));
        others.extend(self.thresholds.iter().map(|threshold| threshold.slot));
        others.sort_unstable();
        (0..self.constants.len() as u32).filter(|slot| others.binary_search(slot).is_err()).collect()
    }

    /// Whether this is the structure of a split path.
    pub(crate) fn is_structure(&self) -> bool {
        matches!(self.suffix, ANY_VARIANT | TABLE)
    }

    /// Returns the context of the test whose measure has this reading. Tests are numbered after the thresholds.
    pub(crate) fn context_of(&self, reading: Reading) -> Option<TestContext> {
        let Reading::Members(number) = reading else { return None };
        self.tests.get((number as usize).checked_sub(self.thresholds.len())?).copied()
    }

    pub(crate) fn builder(&self) -> QueryBuilder {
        QueryBuilder { cells: self.cells.to_vec(), constants: self.constants.to_vec() }
    }

    /// Whether the values of the expression are stored with their types (`verbatim.rs`).
    pub(crate) fn is_typed(&self) -> bool {
        matches!(self.query().expr(self.root), Expr::Apply(Function::Data, _))
    }

    /// Whether an `xpath3` operand can raise an error in a predicate.
    pub(crate) fn may_be_unknown(&self) -> bool {
        !self.languages.is_empty() && self.query().facts(self.root).can_fail()
    }

    pub(crate) fn is_shared_by_totals(&self) -> bool {
        self.suffix == ANY_THRESHOLD_OF_TOTAL
    }

    /// Returns the constants for evaluating the path, with its thresholds set to `bounds`.
    pub(crate) fn constants(&self, bounds: &[i64]) -> Vec<ConstantRef<'_>> {
        let mut constants: Vec<ConstantRef<'_>> = self.constants.iter().map(Constant::as_ref).collect();
        for (threshold, bound) in self.thresholds.iter().zip(bounds) {
            constants[threshold.slot as usize] = ConstantRef::Number(threshold.constant(*bound));
        }
        constants
    }

    /// Returns the constants with which the path selects the nodes for all bounds of its thresholds.
    pub(crate) fn loosest_constants(&self) -> Vec<Constant> {
        let mut constants = self.constants.to_vec();
        for threshold in &self.thresholds {
            constants[threshold.slot as usize] = Constant::Number(threshold.loosest_constant());
        }
        constants
    }
}

/// One bound for each threshold of a path.
pub(crate) type PathBounds = SmallVec<i64, 2>;

/// Pairs of prefix and URI.
type NamespaceBindings = Vec<(Box<str>, Box<str>)>;

/// The paths of a population. A `PathId` stays valid while a subscription or a part has it
/// (`registration/unused_paths.rs`).
#[derive(Clone, Debug, Default)]
pub(crate) struct Paths {
    symbols: SharedSymbols,
    compiled: SharedSlab<CompiledPath>,
    by_text: SharedMap<Arc<str>, PathId>,
    /// Saves parsing, since most spellings recur. The key is the number of the namespace context, the suffix and the
    /// text.
    by_spelling: SharedMap<(u32, &'static str, Box<str>), (PathId, PathBounds)>,
    contexts: SharedMap<NamespaceBindings, u32>,
    /// A generated prefix for each namespace URI that subscriptions have declared.
    prefixes: Vec<(String, String)>,
    /// Whether the paths that are interned from now on keep their thresholds as ordinary constants.
    pub(crate) keeps_thresholds: bool,
    has_unindexed_constants: bool,
    /// The paths that were asked for since [`Paths::take_interned`].
    interned: Vec<PathId>,
    scratch_pool: ScratchPool,
}

/// Idle buffers for extraction. They cache symbols of this table, so a clone starts empty.
#[derive(Debug, Default)]
#[allow(clippy::vec_box)] // Every document takes and returns a scratch, and moving it unboxed is measurable.
struct ScratchPool(Mutex<Vec<Box<Scratch>>>);

impl Clone for ScratchPool {
    fn clone(&self) -> ScratchPool {
        ScratchPool::default()
    }
}

impl Paths {
    /// An estimate of the memory of the paths.
    pub(crate) fn memory_bytes(&self) -> usize {
        let path_bytes = |path: &CompiledPath| {
            size_of_val(&*path.cells)
                + path.constants.iter().map(Constant::memory_bytes).sum::<usize>()
                + size_of_val(&*path.thresholds)
                + size_of_val(&*path.tests)
                + path.languages.len()
                + path.text.len()
        };
        self.compiled.memory_bytes(path_bytes) + map_bytes(&self.by_text) + map_bytes(&self.by_spelling)
    }

    /// Returns the id of a path and the bounds of its thresholds.
    ///
    /// # Errors
    /// If the text is not an XPath expression that the context admits.
    pub(crate) fn intern(
        &mut self,
        text: &str,
        context: &StaticContext<'_>,
    ) -> Result<(PathId, PathBounds), XPathError> {
        self.intern_with(text, context, if self.keeps_thresholds { "" } else { ANY_THRESHOLD })
    }

    /// As [`Paths::intern`], for the root of a total's block.
    pub(crate) fn intern_root_of_total(
        &mut self,
        text: &str,
        context: &StaticContext<'_>,
    ) -> Result<(PathId, PathBounds), XPathError> {
        self.intern_with(text, context, if self.keeps_thresholds { "" } else { ANY_THRESHOLD_OF_TOTAL })
    }

    /// Interns a path or another expression, and leaves its thresholds in it.
    pub(crate) fn intern_as_written(&mut self, text: &str, context: &StaticContext<'_>) -> Result<PathId, XPathError> {
        Ok(self.intern_with(text, context, "")?.0)
    }

    /// Thresholds become parameters unless `suffix` is empty.
    fn intern_with(
        &mut self,
        text: &str,
        context: &StaticContext<'_>,
        suffix: &'static str,
    ) -> Result<(PathId, PathBounds), XPathError> {
        let namespaces: NamespaceBindings =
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
        if let Some(known) = self.by_spelling.get(&key) {
            self.interned.push(known.0);
            return Ok(known.clone());
        }
        self.scratch_pool = ScratchPool::default();
        let mut parser = Parser::for_joins();
        let root = parser.parse(text, context, &mut self.symbols)?.root;
        let languages = parser.languages();
        let parsed = ParsedQuery { builder: parser.builder(), root };
        let mut thresholds =
            if suffix.is_empty() { Vec::new() } else { thresholds_of(parsed.query(), parsed.root, parsed.constants()) };
        if suffix == ANY_THRESHOLD_OF_TOTAL && thresholds.len() > MAX_THRESHOLDS_OF_TOTAL {
            thresholds.clear();
        }
        let suffix = if thresholds.is_empty() { "" } else { suffix };
        let builder = QueryBuilder { cells: parsed.cells().to_vec(), constants: parsed.constants().to_vec() };
        let interned = self.intern_cells((builder, root), thresholds, Box::default(), suffix, languages);
        self.by_spelling.insert_mut(key, interned.clone());
        Ok(interned)
    }

    fn intern_cells(
        &mut self,
        (QueryBuilder { mut cells, mut constants }, root): (QueryBuilder, ExprId),
        thresholds: Vec<Threshold>,
        tests: Box<[TestContext]>,
        suffix: &'static str,
        languages: String,
    ) -> (PathId, PathBounds) {
        let bounds: PathBounds = thresholds.iter().map(|threshold| threshold.bound(&constants)).collect();
        thresholds.iter().for_each(|threshold| threshold.make_parameter(&mut cells, &mut constants));
        let borrowed: Vec<ConstantRef<'_>> = constants.iter().map(Constant::as_ref).collect();
        let prefixes: Vec<(&str, &str)> = self.prefixes.iter().map(|(prefix, uri)| (&**prefix, &**uri)).collect();
        let text = query_text(Query { cells: &cells, root }, &borrowed, &self.symbols, Some(&prefixes));
        let canonical: Arc<str> = (text + suffix).into();
        let identity = if languages.is_empty() { canonical.clone() } else { format!("{canonical}{languages}").into() };
        let id = self.by_text.get(&identity).copied().unwrap_or_else(|| {
            let id = self.compiled.insert(CompiledPath {
                walk: Walk::of(Query { cells: &cells, root }),
                cells: cells.into(),
                root,
                constants: constants.into(),
                thresholds: thresholds.into(),
                tests,
                suffix,
                languages: languages.into(),
                text: canonical,
            });
            self.has_unindexed_constants |= self.compiled[id].has_unindexed_constants();
            self.by_text.insert_mut(identity, id);
            id
        });
        self.interned.push(id);
        (id, bounds)
    }

    /// The distinct paths that were interned since the last call, whether they were new or not.
    pub(crate) fn take_interned(&mut self) -> Box<[PathId]> {
        let mut ids = std::mem::take(&mut self.interned);
        ids.sort_unstable();
        ids.dedup();
        ids.into()
    }

    /// Removes the other paths, whose ids are then reused, and forgets all spellings.
    pub(crate) fn retain(&mut self, is_used: impl Fn(PathId) -> bool) {
        for (identity, id) in self.by_text.clone().iter().filter(|(_, id)| !is_used(**id)) {
            self.by_text.remove_mut(identity);
            self.compiled.remove(*id);
        }
        self.by_spelling = SharedMap::default();
        self.scratch_pool = ScratchPool::default();
    }

    /// Interns the structure at `root`, and returns the bounds of its thresholds. `names` identifies its tests.
    pub(crate) fn intern_structure(
        &mut self,
        builder: &QueryBuilder,
        root: ExprId,
        shares_thresholds: bool,
        tests: Box<[TestContext]>,
        names: &str,
    ) -> (PathId, PathBounds) {
        let (builder, root) = subexpression(builder, root);
        let mut thresholds = thresholds_of(builder.query(root), root, &builder.constants);
        thresholds.retain(|_| shares_thresholds);
        let label = format!("{} ({} thresholds; {names})", languages_of(builder.query(root)), thresholds.len());
        self.intern_cells((builder, root), thresholds, tests, ANY_VARIANT, label)
    }

    pub(crate) fn intern_condition(&mut self, builder: &QueryBuilder, root: ExprId) -> PathId {
        let (builder, root) = subexpression(builder, root);
        let languages = languages_of(builder.query(root));
        self.intern_cells((builder, root), Vec::new(), Box::default(), CONDITION, languages).0
    }

    /// Interns the structure at `root` for optional tests, and returns the bounds of its thresholds.
    ///
    /// Unless it `is_separate`, this is the path of a subscriber who has written only the structure. But the parser
    /// identifies operands in `xpath3` by their positions in the text, so a structure with such an operand is separate.
    pub(super) fn intern_open_structure(
        &mut self,
        builder: &QueryBuilder,
        root: ExprId,
        is_separate: bool,
    ) -> (PathId, PathBounds) {
        let (builder, root) = subexpression(builder, root);
        if is_separate || !languages_of(builder.query(root)).is_empty() {
            let label = if is_separate { "separate" } else { "" };
            return self.intern_structure(&builder, root, true, Box::default(), label);
        }
        let thresholds = thresholds_of(builder.query(root), root, &builder.constants);
        let suffix = if thresholds.is_empty() { "" } else { ANY_THRESHOLD };
        self.intern_cells((builder, root), thresholds, Box::default(), suffix, String::new())
    }

    /// Like [`Self::intern_condition`], but the thresholds of the condition become parameters.
    pub(super) fn intern_comparison(&mut self, builder: &QueryBuilder, root: ExprId) -> PathId {
        let (builder, root) = subexpression(builder, root);
        let languages = languages_of(builder.query(root));
        let thresholds = thresholds_in_condition(builder.query(root), &builder.constants);
        let suffix = if thresholds.is_empty() { CONDITION } else { COMPARISON };
        self.intern_cells((builder, root), thresholds, Box::default(), suffix, languages).0
    }

    /// The text of a subexpression with all its constants replaced by zero, which is the same in every population.
    pub(super) fn text_without_constants(&self, builder: &QueryBuilder, root: ExprId) -> String {
        let (builder, root) = subexpression(builder, root);
        let zero = |constant: &Constant| match constant {
            Constant::Number(_) => ConstantRef::Number(0.0),
            Constant::String(_) => ConstantRef::String("0"),
        };
        query_text(builder.query(root), &Vec::from_iter(builder.constants.iter().map(zero)), &self.symbols, None)
    }

    /// Interns the structure of a pattern table, whose stable name is the number `table`.
    pub(crate) fn intern_table(
        &mut self,
        builder: &QueryBuilder,
        root: ExprId,
        test: TestContext,
        table: u64,
    ) -> PathId {
        self.intern_cells(subexpression(builder, root), Vec::new(), [test].into(), TABLE, table.to_string()).0
    }

    /// Adds a filter that has the symbols of these paths, and its last cell as its root.
    pub(crate) fn insert_filter(
        &self,
        builder: &mut SegmentBuilder,
        name: u32,
        stream: Option<&str>,
        (mut cells, constants): (Vec<Cell>, Vec<Constant>),
    ) {
        for cell in &mut cells {
            *cell = cell.map_symbol(|symbol| builder.symbols().intern(self.symbols.resolve(symbol)));
        }
        let inserted = builder.insert(&name.to_string(), stream, &cells, cells.len() as u32 - 1, &constants);
        inserted.expect("as many pattern nodes as one index can number");
    }

    pub(crate) fn take_scratch(&self) -> Box<Scratch> {
        self.scratch_pool.0.lock().unwrap_or_else(PoisonError::into_inner).pop().unwrap_or_default()
    }

    pub(crate) fn return_scratch(&self, scratch: Box<Scratch>) {
        self.scratch_pool.0.lock().unwrap_or_else(PoisonError::into_inner).push(scratch);
    }

    pub(crate) fn has_unindexed_constants(&self) -> bool {
        self.has_unindexed_constants
    }

    pub(crate) fn get(&self, id: PathId) -> &CompiledPath {
        &self.compiled[id]
    }

    /// The name tests of all paths.
    pub(crate) fn symbols(&self) -> &SharedSymbols {
        &self.symbols
    }

    /// Returns the text of a path with URIs in place of prefixes, which is the same in every population.
    pub(crate) fn full_text(&self, id: PathId) -> String {
        let path = self.get(id);
        if path.suffix == TABLE {
            return format!("{}{TABLE}", path.languages);
        }
        query_text(path.query(), &path.constants(&[]), &self.symbols, None) + path.suffix + &path.languages
    }

    /// Concatenates `paths` into one absolute path, with their thresholds set to `bounds`. The root of the result is
    /// its last cell.
    pub(crate) fn concatenate(&self, paths: &[PathId], mut bounds: &[i64]) -> (Vec<Cell>, Vec<Constant>) {
        let mut builder = QueryBuilder::default();
        let mut steps: Vec<Step> = Vec::new();
        for path in paths.iter().map(|id| self.get(*id)) {
            let (cells, slots) = (builder.cells.len() as u32, builder.constants.len() as u32);
            let moved = |cell: &Cell| cell.map_references(|id| id + cells).map_slot(|slot| slot + slots);
            builder.cells.extend(path.cells.iter().map(moved));
            builder.constants.extend_from_slice(&path.constants);
            let (path_bounds, rest) = bounds.split_at(path.thresholds.len());
            bounds = rest;
            for (threshold, bound) in path.thresholds.iter().zip(path_bounds) {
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
}

/// Appends the text of the relative path `below` to the path `above`.
pub(crate) fn join_paths(above: &str, below: &str) -> String {
    match below.strip_prefix('.') {
        Some(rest) if rest.starts_with('/') => format!("{above}{rest}"),
        _ => format!("{above}/{below}"),
    }
}

/// Copies a subexpression with only its own cells and constants.
pub(crate) fn subexpression(builder: &QueryBuilder, root: ExprId) -> (QueryBuilder, ExprId) {
    let QueryBuilder { mut cells, mut constants } = QueryBuilder::default();
    let root = builder.query(root).extract(&mut cells);
    for cell in &mut cells {
        *cell = cell.map_slot(|slot| {
            constants.push(builder.constants[slot as usize].clone());
            constants.len() as u32 - 1
        });
    }
    (QueryBuilder { cells, constants }, root)
}

/// The counterpart of `Parser::languages` for an expression that was not parsed: the XPath version of each operation.
fn languages_of(query: Query<'_>) -> String {
    let versions = (0..=query.root).filter_map(|id| match query.as_expr(id)? {
        Expr::StringConstant(_) | Expr::NumberConstant(_) | Expr::Literal(..) | Expr::Path(..) => None,
        Expr::And(..) | Expr::Or(..) | Expr::Union(..) | Expr::Filter(..) => None,
        Expr::Compare(..) | Expr::Arithmetic(..) | Expr::Negate(_) | Expr::Call(..) => Some('1'),
        _ => Some('3'),
    });
    Some(versions.collect::<String>()).filter(|versions| versions.contains('3')).unwrap_or_default()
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
        assert_eq!(join_paths("/r", text), "/r//n0:x[@k = \"v\"]/text()");
        assert_eq!(join_paths("/r", "@k"), "/r/@k");
    }
}
