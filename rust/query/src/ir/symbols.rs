//! Name tests as numbers.
//!
//! A subscription population has one table of [`NameTest`]s; expressions carry their numbers ([`Symbol`]). A document
//! has its own distinct names; [`DocumentSymbols`] says, once per document, which tests each of its names passes.

use super::alternatives::{Alternatives, link};
use foldhash::fast::FixedState;
use hashbrown::{Equivalent, HashMap};
use sardonyx_document::{Document, Name, is_same};
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};

/// The number of a name test in a population's table.
pub type Symbol = u32;

/// No such symbol: the document's name occurs in no subscription.
pub const NO_SYMBOL: Symbol = u32::MAX;

/// A test on an expanded name (XPath 1.0 §2.3), or its namespace-blind extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NameTest<'a> {
    /// `prefix:local` or `local`: namespace (a URI, empty for none, or several, see [`alternatives`](super::alternatives))
    /// and local part.
    Expanded(&'a str, &'a str),
    /// A local part in any namespace (subscriptions with `ignore_namespaces`).
    Local(&'a str),
    /// `prefix:*`: any local part in this namespace.
    Namespace(&'a str),
}

impl NameTest<'_> {
    /// Kind number for hashing and storage: 0 expanded, 1 local, 2 namespace.
    #[inline]
    pub fn kind(&self) -> u8 {
        match self {
            NameTest::Expanded(..) => 0,
            NameTest::Local(_) => 1,
            NameTest::Namespace(_) => 2,
        }
    }
}

/// Something that numbers name tests.
pub trait SymbolTable {
    /// The number of a test, if it is in the table.
    fn find(&self, test: NameTest<'_>) -> Option<Symbol>;
    /// Numbers a test that is not in the table.
    fn add(&mut self, test: NameTest<'_>) -> Symbol;
    /// The test behind a number.
    fn resolve(&self, symbol: Symbol) -> NameTest<'_>;
    /// What is known of its tests in several namespaces.
    fn alternatives(&self) -> &Alternatives;
    /// The same, for who adds to it.
    fn alternatives_mut(&mut self) -> &mut Alternatives;

    /// The number of a test, adding it if new.
    fn intern(&mut self, test: NameTest<'_>) -> Symbol {
        if let Some(symbol) = self.find(test) {
            return symbol;
        }
        let symbol = self.add(test);
        link(self, symbol, test);
        symbol
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct OwnedTest {
    kind: u8,
    uri: Box<str>,
    local: Box<str>,
}

impl OwnedTest {
    fn borrow(&self) -> NameTest<'_> {
        match self.kind {
            0 => NameTest::Expanded(&self.uri, &self.local),
            1 => NameTest::Local(&self.local),
            _ => NameTest::Namespace(&self.uri),
        }
    }
}

/// The symbol table used while subscriptions are parsed.
#[derive(Clone, Debug, Default)]
pub struct Symbols {
    tests: Vec<OwnedTest>,
    numbers: HashMap<OwnedTest, Symbol, FixedState>,
    /// Bit set of the kinds that occur.
    kinds: u8,
    alternatives: Alternatives,
}

impl Symbols {
    /// Number of distinct tests.
    pub fn len(&self) -> usize {
        self.tests.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.tests.is_empty()
    }

    /// The memory that the table has allocated for its tests, each of which is in the list and in the map.
    pub fn heap_bytes(&self) -> usize {
        let text_bytes: usize = self.tests.iter().map(|test| test.uri.len() + test.local.len()).sum();
        self.tests.capacity() * size_of::<OwnedTest>() + self.numbers.allocation_size() + 2 * text_bytes
    }
}

/// A borrowed key: looking a test up allocates nothing.
struct Probe<'a>(NameTest<'a>);

impl Hash for Probe<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // As the derived hash of `OwnedTest`.
        let (uri, local) = parts(self.0);
        self.0.kind().hash(state);
        uri.hash(state);
        local.hash(state);
    }
}

impl Equivalent<OwnedTest> for Probe<'_> {
    fn equivalent(&self, key: &OwnedTest) -> bool {
        let (uri, local) = parts(self.0);
        self.0.kind() == key.kind && is_same(local, &key.local) && is_same(uri, &key.uri)
    }
}

/// URI and local part of a test; the part it does not look at is empty.
pub fn parts<'a>(test: NameTest<'a>) -> (&'a str, &'a str) {
    match test {
        NameTest::Expanded(uri, local) => (uri, local),
        NameTest::Local(local) => ("", local),
        NameTest::Namespace(uri) => (uri, ""),
    }
}

impl SymbolTable for Symbols {
    fn find(&self, test: NameTest<'_>) -> Option<Symbol> {
        // Every name of a document is looked up as all kinds, and most tables have one.
        if self.kinds & 1 << test.kind() == 0 {
            return None;
        }
        self.numbers.get(&Probe(test)).copied()
    }

    fn add(&mut self, test: NameTest<'_>) -> Symbol {
        let (uri, local) = parts(test);
        let key = OwnedTest { kind: test.kind(), uri: uri.into(), local: local.into() };
        let symbol = self.tests.len() as Symbol;
        self.kinds |= 1 << key.kind;
        self.tests.push(key.clone());
        self.numbers.insert(key, symbol);
        symbol
    }

    fn resolve(&self, symbol: Symbol) -> NameTest<'_> {
        self.tests[symbol as usize].borrow()
    }

    fn alternatives(&self) -> &Alternatives {
        &self.alternatives
    }

    fn alternatives_mut(&mut self) -> &mut Alternatives {
        &mut self.alternatives
    }
}

/// For each name of one document (by its number in [`Document::names`]), the tests of one population that it passes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DocumentSymbols {
    /// Number of the test of the expanded name, or [`NO_SYMBOL`].
    pub expanded: Vec<Symbol>,
    /// Numbers of the other tests, name after name: of local parts, whole namespaces and several namespaces.
    others: Vec<Symbol>,
    /// Where the others of each name end.
    ends: Vec<u32>,
}

impl DocumentSymbols {
    /// Looks up every name of a document.
    pub fn new(document: &Document, table: &impl SymbolTable) -> Self {
        let mut symbols = DocumentSymbols::default();
        symbols.fill(document, table);
        symbols
    }

    /// As [`Self::new`], reusing the memory of an earlier document.
    pub fn fill(&mut self, document: &Document, table: &impl SymbolTable) {
        self.clear();
        self.extend(document.names(), table);
    }

    /// As [`Self::fill`], without looking up names that earlier documents had. A cache serves one unchanging table.
    pub fn fill_cached(&mut self, document: &Document, table: &impl SymbolTable, cache: &mut SymbolCache) {
        let names = document.names();
        if names.len() > CACHED_NAMES {
            return self.fill(document, table);
        }
        self.others.clear();
        self.expanded.resize(names.len(), NO_SYMBOL);
        self.ends.resize(names.len(), 0);
        for (name, (expanded, end)) in names.iter().zip(self.expanded.iter_mut().zip(&mut self.ends)) {
            let known = match cache.names.get(&name.address()) {
                Some(known) => known,
                None => cache.insert(name, table),
            };
            known.others.iter().for_each(|symbol| self.others.push(*symbol));
            (*expanded, *end) = (known.expanded, self.others.len() as u32);
        }
    }

    #[inline]
    fn clear(&mut self) {
        self.expanded.clear();
        self.others.clear();
        self.ends.clear();
    }

    fn extend(&mut self, names: &[Name], table: &impl SymbolTable) {
        let has_alternatives = !table.alternatives().is_empty();
        // Names that follow one another mostly share a namespace.
        let (mut last, mut beginnings) = (None, Vec::new());
        let mut found = Vec::new();
        for name in names {
            let (uri, local) = (&*name.uri, &*name.local);
            let expanded = table.find(NameTest::Expanded(uri, local));
            let namespace = table.find(NameTest::Namespace(uri));
            self.expanded.push(expanded.unwrap_or(NO_SYMBOL));
            self.others.extend(table.find(NameTest::Local(local)));
            self.others.extend(namespace);
            if has_alternatives {
                if last.is_none_or(|last| !is_same(last, uri)) {
                    (last, beginnings) = (Some(uri), table.alternatives().beginnings_of(uri));
                }
                let tests =
                    beginnings.iter().flat_map(|uri| [NameTest::Expanded(uri, local), NameTest::Namespace(uri)]);
                found.clear();
                found.extend(tests.filter_map(|test| table.find(test)));
                for at in 0..found.len() {
                    table.alternatives().extend(found[at], &mut found);
                }
                for passed in [expanded, namespace].into_iter().flatten() {
                    table.alternatives().extend(passed, &mut found);
                }
                // A list may have the URI and its beginning.
                found.sort_unstable();
                found.dedup();
                self.others.extend_from_slice(&found);
            }
            self.ends.push(self.others.len() as u32);
        }
    }

    /// The tests that a name passes besides that of its expanded name.
    #[inline]
    pub fn others(&self, name: usize) -> &[Symbol] {
        let start = name.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.others[start as usize..self.ends[name] as usize]
    }

    /// Whether a name passes this test only by its expanded name. (Tests of other kinds have numbers of their own, so
    /// this is false only where the document has names that pass such tests.)
    #[inline]
    pub fn is_expanded_only(&self, symbol: Symbol) -> bool {
        !self.others.contains(&symbol)
    }

    /// Whether the document name number `name` passes the test `symbol`.
    #[inline(always)]
    #[allow(clippy::manual_contains, reason = "`contains` is tuned for long slices, and is too large to inline")]
    pub fn passes(&self, name: u32, symbol: Symbol) -> bool {
        let name = name as usize;
        self.expanded[name] == symbol
            || (!self.others.is_empty() && self.others(name).iter().any(|other| *other == symbol))
    }
}

/// Documents with more names bypass the cache.
const CACHED_NAMES: usize = 2048;
/// What a cache may hold before it starts afresh, and what a name takes in it besides its text.
const CACHE_BYTES: usize = 1 << 20;
const CACHED_NAME_BYTES: usize = 128;

/// The tests that names pass, by the address of the name: a parser gives the same [`Name`] to all its documents.
#[derive(Debug, Default)]
pub struct SymbolCache {
    names: HashMap<usize, CachedName, FixedState>,
    bytes: usize,
}

#[derive(Debug)]
struct CachedName {
    /// Keeps the address from being given to another name.
    _name: Name,
    expanded: Symbol,
    others: SmallVec<Symbol, 2>,
}

impl SymbolCache {
    /// Approximate bytes in use.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    #[cold]
    fn insert(&mut self, name: &Name, table: &impl SymbolTable) -> &CachedName {
        let mut found = DocumentSymbols::default();
        found.extend(std::slice::from_ref(name), table);
        let (expanded, others) = (found.expanded[0], found.others(0));
        if self.bytes > CACHE_BYTES {
            *self = SymbolCache::default();
        }
        self.bytes += CACHED_NAME_BYTES + name.prefix.len() + name.local.len() + name.uri.len() + size_of_val(others);
        self.names.entry(name.address()).or_insert(CachedName { _name: name.clone(), expanded, others: others.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sardonyx_document::{Limits, Parser};

    #[test]
    fn cached_symbols_equal_those_looked_up() {
        let mut table = Symbols::default();
        for test in [NameTest::Expanded("u1", "a"), NameTest::Local("b2"), NameTest::Namespace("u2")] {
            table.intern(test);
        }
        let (mut symbols, mut cache) = (DocumentSymbols::default(), SymbolCache::default());
        // Each parser frees its names, and together they overflow the cache.
        for round in 0..2000 {
            let mut parser = Parser::new(Limits::default());
            for number in round..round + 5 {
                let text = format!("<a xmlns='u{}' a=''><b{}/></a>", number % 3, number % 4);
                let document = parser.parse_str(&text).expect("well-formed");
                symbols.fill_cached(&document, &table, &mut cache);
                assert_eq!(symbols, DocumentSymbols::new(&document, &table), "{text}");
            }
        }
        assert!(cache.names.len() <= CACHE_BYTES / CACHED_NAME_BYTES);
    }
}
