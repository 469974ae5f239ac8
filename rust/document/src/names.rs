//! A cache of names, so that the hot path neither validates nor allocates.
//!
//! An *entry* is a name as written; a *binding* is an entry in one namespace. Both outlive a document, since a stream of
//! messages uses few names. What depends on the document is stamped with the epoch and the namespace scope.

use std::hash::BuildHasher;

use foldhash::fast::RandomState;
use hashbrown::{HashMap, HashTable};

use super::builder::{TreeBuilder, name_bytes};
use super::chars::qname_colon;
use super::json::is_own_name;
use super::search::{Padded, common_prefix, unlikely};
use super::simd::{Block, LANES, Simd};
use super::tree::Name;

/// What a name means as an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// An ordinary name.
    Plain,
    /// `xmlns`.
    DefaultNamespace,
    /// `xmlns:prefix`.
    Namespace,
}

/// Where a name stands; the default namespace applies to elements only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    Element,
    /// Also the target of a processing instruction.
    Attribute,
}

/// How a name follows the one before it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Link {
    /// In the same tag.
    Attribute,
    /// After its start tag.
    Child,
    /// After its end tag.
    Sibling,
}

/// The place of a name in a document, from which the name is predicted. It is a hash that selects a slot of the cache.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context(u32);

impl Context {
    /// The place after the name `before`, which lies directly in the element `outer`. Both are entries.
    #[inline(always)]
    pub(super) fn new(outer: u32, before: u32, link: Link) -> Context {
        // There are three links, so the places in one element stay apart. The prime spreads the elements.
        Context(outer.wrapping_mul(613).wrapping_add(before.wrapping_mul(3)).wrapping_add(link as u32))
    }
}

/// A name in a tag.
pub(super) struct Visit {
    /// Its number in the document.
    pub(super) number: u32,
    pub(super) has_prefix: bool,
}

/// A number that holds in one scope of one document.
#[derive(Clone, Copy, Debug, Default)]
struct Stamped {
    epoch: u32,
    scope: u32,
    value: u32,
}

#[derive(Debug)]
struct Entry {
    /// The first bytes of the name.
    head: Block,
    start: u32,
    len: u32,
    role: Role,
    /// Whether a JSON key that is spelled like this has this name.
    is_own_key: bool,
    /// The entry of the prefix.
    prefix: u32,
    /// The last element that had this name as an attribute.
    seen: u32,
    /// By usage: the number of the name in the document, and the binding that it had last.
    numbers: [Stamped; 2],
    bindings: [u32; 2],
}

#[derive(Debug)]
struct Binding {
    name: Name,
    /// A copy of `name` from a recycled document. Reusing it saves two atomic updates of the reference count.
    spare: Option<Name>,
    /// The [`name_bytes`] of `name`, which saves reading its parts for each document.
    bytes: usize,
    /// A namespace is identified by its first binding.
    namespace: u32,
    /// Its number in the last document that had it.
    number: u32,
}

/// The entry of the empty prefix. It also stands before the first name of a document.
pub(super) const NO_PREFIX: u32 = 0;
const NO_NAMESPACE: u32 = u32::MAX;
const NO_BINDING: u32 = u32::MAX;

const SLOTS: usize = 1 << 13;

/// What an entry or a binding takes besides its text, and what the cache may keep beyond one document.
const ITEM_BYTES: usize = 128;
const KEPT_BYTES: usize = 4 << 20;

/// The names of the documents read so far by one parser.
#[derive(Debug)]
pub(super) struct NameCache {
    text: String,
    entries: Vec<Entry>,
    /// By entry: the namespace that it stands for as a prefix.
    prefixes: Vec<Stamped>,
    /// Guesses of entries, by a [`Context`] or by a weak hash of the name. Each guess is compared with the input, so a
    /// collision only costs time.
    slots: Box<[u16; SLOTS]>,
    table: HashTable<u32>,
    bindings: Vec<Binding>,
    /// The binding of each name of the latest document, except for the empty name.
    lent: Vec<u32>,
    /// By entry and namespace: the bindings of entries that have more than one.
    binding_table: HashMap<(u32, u32), u32, RandomState>,
    namespaces: HashTable<u32>,
    /// Seeded at random, so that names cannot be chosen to collide; nothing depends on the order of the tables.
    hasher: RandomState,
    bytes: usize,
    /// Bytes of the longest entry.
    pub(super) longest: usize,
    /// Changes whenever the numbers of names become invalid.
    epoch: u32,
    /// Number of the element last opened, over all documents.
    element: u32,
}

impl Entry {
    fn new(name: &str, start: u32, role: Role, prefix: u32) -> Entry {
        let (len, numbers) = (name.len() as u32, Default::default());
        let is_own_key = prefix == NO_PREFIX && is_own_name(name);
        let head = std::array::from_fn(|at| name.as_bytes().get(at).copied().unwrap_or(0));
        Entry { head, start, len, role, is_own_key, prefix, seen: 0, numbers, bindings: [NO_BINDING; 2] }
    }

    #[inline]
    fn text<'t>(&self, all: &'t str) -> &'t str {
        &all[self.start as usize..][..self.len as usize]
    }
}

impl Default for NameCache {
    fn default() -> Self {
        NameCache {
            text: String::new(),
            entries: vec![Entry::new("", 0, Role::Plain, NO_PREFIX)],
            prefixes: vec![Stamped::default()],
            slots: Box::new([0; SLOTS]),
            table: HashTable::new(),
            bindings: Vec::new(),
            lent: Vec::new(),
            binding_table: HashMap::default(),
            namespaces: HashTable::new(),
            hasher: RandomState::default(),
            bytes: 0,
            longest: 0,
            epoch: 1,
            element: 0,
        }
    }
}

/// The slot of a name that is not empty, from its length and the first and last eight bytes of its head.
#[inline(always)]
fn slot(head: &Block, len: usize) -> usize {
    let word = |at: usize| u64::from_le_bytes(head[at..].first_chunk().copied().unwrap_or_default());
    let unused = 64 - 8 * len.min(8);
    let (first, last) = (word(0) << unused, word(len.clamp(8, LANES) - 8) << unused);
    let mixed = (first.swap_bytes() ^ last.rotate_left(29)).wrapping_add(len as u64);
    (mixed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (64 - SLOTS.ilog2())) as usize
}

impl NameCache {
    /// Keeps the names of a recycled document for later documents. Names that this cache did not lend are dropped.
    pub(super) fn take_back(&mut self, names: &mut Vec<Name>) {
        for (name, binding) in names.drain(1..).zip(&self.lent) {
            if let Some(bound) = self.bindings.get_mut(*binding as usize)
                && bound.name.is_copy_of(&name)
            {
                bound.spare = Some(name);
            }
        }
    }

    /// Ends a document.
    #[inline]
    pub(super) fn finish(&mut self) {
        // No document has enough tags to use up the rest of these counters.
        if self.is_full() || self.epoch.max(self.element) > 1 << 28 {
            *self = NameCache::default();
        }
        self.forget_numbers();
    }

    /// Whether it holds more than it may keep.
    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.bytes > KEPT_BYTES
    }

    /// To be called when names were removed from the document.
    #[inline]
    pub(super) fn forget_numbers(&mut self) {
        self.epoch += 1;
    }

    /// Guesses the entry that stands in a context, from the last time.
    #[inline(always)]
    pub(super) fn predict(&self, context: Context) -> u32 {
        self.slots[context.0 as usize % SLOTS].into()
    }

    /// Corrects a prediction.
    #[inline(always)]
    pub(super) fn learn(&mut self, context: Context, entry: u32) {
        self.slots[context.0 as usize % SLOTS] = u16::try_from(entry).unwrap_or_default();
    }

    /// As [`Self::entry`], for `len` bytes of the input.
    #[inline(always)]
    pub(super) fn find(&mut self, simd: impl Simd, input: Padded<'_>, at: usize, len: usize) -> Option<u32> {
        if len == 0 {
            return None;
        }
        let slot = slot(input.block(at), len);
        let guess = u32::from(self.slots[slot]);
        if self.expect(simd, input, at, guess) == Some(at + len) {
            return Some(guess);
        }
        self.fill_slot(slot, &input.text[at..at + len])
    }

    #[cold]
    fn fill_slot(&mut self, slot: usize, name: &str) -> Option<u32> {
        let entry = self.entry(name)?;
        self.slots[slot] = u16::try_from(entry).unwrap_or_default();
        Some(entry)
    }

    /// The length of an entry's name, if its head holds all of it and a block starts with it.
    #[inline(always)]
    pub(super) fn starts(&self, simd: impl Simd, block: &Block, entry: u32) -> Option<usize> {
        let Entry { head, len, .. } = self.entries.get(entry as usize)?;
        (common_prefix(simd, head, block) >= *len as usize).then_some(*len as usize)
    }

    /// The offset after an entry's name, if the input continues with it at `at`.
    #[inline(always)]
    pub(super) fn expect(&self, simd: impl Simd, input: Padded<'_>, at: usize, entry: u32) -> Option<usize> {
        match self.starts(simd, input.block(at), entry) {
            Some(len) => Some(at + len),
            None => self.expect_long(input.text, at, entry),
        }
    }

    #[cold]
    fn expect_long(&self, text: &str, at: usize, entry: u32) -> Option<usize> {
        let name = self.text(entry).as_bytes();
        text.as_bytes()[at..].starts_with(name).then_some(at + name.len())
    }

    /// The entry of a qualified name; `None` if the text is not one.
    pub(super) fn entry(&mut self, name: &str) -> Option<u32> {
        let hash = self.hasher.hash_one(name);
        if let Some(at) = self.table.find(hash, |at| self.text(*at) == name) {
            return Some(*at);
        }
        self.add(name, hash)
    }

    #[cold]
    fn add(&mut self, name: &str, hash: u64) -> Option<u32> {
        let colon = qname_colon(name)?;
        let role = match (name, colon) {
            ("xmlns", _) => Role::DefaultNamespace,
            (_, Some(5)) if name.starts_with("xmlns") => Role::Namespace,
            _ => Role::Plain,
        };
        let prefix = colon.map_or(Some(NO_PREFIX), |colon| self.entry(&name[..colon]))?;
        let at = self.entries.len() as u32;
        self.entries.push(Entry::new(name, u32::try_from(self.text.len()).ok()?, role, prefix));
        self.text.push_str(name);
        self.longest = self.longest.max(name.len());
        self.prefixes.resize(self.prefixes.len().max(prefix as usize + 1), Stamped::default());
        self.bytes += ITEM_BYTES + name.len();
        self.table.insert_unique(hash, at, |at| self.hasher.hash_one(self.entries[*at as usize].text(&self.text)));
        Some(at)
    }

    /// The name as written.
    #[inline]
    pub(super) fn text(&self, at: u32) -> &str {
        self.entries[at as usize].text(&self.text)
    }

    /// The prefix, empty if none.
    #[inline]
    pub(super) fn prefix(&self, at: u32) -> &str {
        self.text(self.entries[at as usize].prefix)
    }

    /// The local part.
    #[inline]
    pub(super) fn local(&self, at: u32) -> &str {
        &self.text(at)[self.prefix(at).len() + usize::from(self.has_prefix(at))..]
    }

    /// Whether the name has a prefix.
    #[inline]
    pub(super) fn has_prefix(&self, at: u32) -> bool {
        self.entries[at as usize].prefix != NO_PREFIX
    }

    /// Whether a JSON key that is spelled like the name needs no escapes.
    #[inline]
    pub(super) fn is_own_key(&self, at: u32) -> bool {
        self.entries[at as usize].is_own_key
    }

    /// What the name means as an attribute.
    #[inline]
    pub(super) fn role(&self, at: u32) -> Role {
        self.entries[at as usize].role
    }

    /// Begins a tag, in which no name is marked yet.
    #[inline]
    pub(super) fn next_element(&mut self) {
        self.element += 1;
    }

    /// Marks the name as an attribute of the tag; false if the tag had it already.
    #[inline]
    pub(super) fn mark(&mut self, at: u32) -> bool {
        std::mem::replace(&mut self.entries[at as usize].seen, self.element) != self.element
    }

    /// Whether the tag has this attribute.
    pub(super) fn is_marked(&self, at: u32) -> bool {
        self.entries[at as usize].seen == self.element
    }

    /// The number of a name in the document, to which it is added if new; `None` if its prefix is not declared.
    #[inline(always)]
    pub(super) fn number(&mut self, at: u32, usage: Usage, scope: u32, builder: &mut TreeBuilder) -> Option<u32> {
        match self.valid(self.entries[at as usize].numbers[usage as usize], scope) {
            Some(number) => Some(number),
            None => self.resolve(at, usage, scope, builder),
        }
    }

    /// All that the scanner needs of a name in a tag, with one lookup; marks an attribute. `None` if the name is reserved
    /// for namespaces, is a duplicate attribute or has an undeclared prefix.
    #[inline(always)]
    pub(super) fn visit(&mut self, at: u32, usage: Usage, builder: &mut TreeBuilder) -> Option<Visit> {
        let entry = &mut self.entries[at as usize];
        if entry.role != Role::Plain
            || (usage == Usage::Attribute && std::mem::replace(&mut entry.seen, self.element) == self.element)
        {
            return None;
        }
        let (has_prefix, stamped) = (entry.prefix != NO_PREFIX, entry.numbers[usage as usize]);
        let number = match self.valid(stamped, builder.scope()) {
            Some(number) => number,
            None => {
                unlikely();
                self.resolve(at, usage, builder.scope(), builder)?
            }
        };
        Some(Visit { number, has_prefix })
    }

    #[inline(always)]
    fn valid(&self, stamped: Stamped, scope: u32) -> Option<u32> {
        (stamped.epoch == self.epoch && stamped.scope == scope).then_some(stamped.value)
    }

    #[inline(never)]
    fn resolve(&mut self, at: u32, usage: Usage, scope: u32, builder: &mut TreeBuilder) -> Option<u32> {
        let entry = &self.entries[at as usize];
        let (prefix, mut binding) = (entry.prefix, entry.bindings[usage as usize]);
        let namespace = if prefix == NO_PREFIX && usage == Usage::Attribute {
            NO_NAMESPACE
        } else {
            match self.valid(self.prefixes[prefix as usize], scope) {
                Some(namespace) => namespace,
                None => self.resolve_prefix(at, scope, builder)?,
            }
        };
        if self.bindings.get(binding as usize).is_none_or(|last| last.namespace != namespace) {
            binding = self.binding(at, namespace);
        }
        let bound = &mut self.bindings[binding as usize];
        if builder.names().get(bound.number as usize).is_none_or(|name| !name.is_copy_of(&bound.name)) {
            bound.number = builder.push_name(bound.bytes, bound.spare.take().unwrap_or_else(|| bound.name.clone()));
            self.lent.truncate(bound.number as usize - 1);
            self.lent.push(binding);
        }
        let entry = &mut self.entries[at as usize];
        entry.bindings[usage as usize] = binding;
        entry.numbers[usage as usize] = Stamped { epoch: self.epoch, scope, value: bound.number };
        Some(bound.number)
    }

    /// The namespace of an entry's prefix in a scope.
    #[cold]
    fn resolve_prefix(&mut self, at: u32, scope: u32, builder: &TreeBuilder) -> Option<u32> {
        let uri = builder.resolve(scope, self.prefix(at))?;
        let prefix = self.entries[at as usize].prefix;
        let value = match self.bindings.get(self.prefixes[prefix as usize].value as usize) {
            _ if uri.is_empty() => NO_NAMESPACE,
            Some(last) if *last.name.uri == *uri => last.namespace,
            _ => self.namespace(at, uri),
        };
        self.prefixes[prefix as usize] = Stamped { epoch: self.epoch, scope, value };
        Some(value)
    }

    /// The namespace of a URI. If it is new, the entry gets its first binding.
    fn namespace(&mut self, at: u32, uri: &str) -> u32 {
        let hash = self.hasher.hash_one(uri);
        if let Some(known) = self.namespaces.find(hash, |first| *self.bindings[*first as usize].name.uri == *uri) {
            return *known;
        }
        let first = self.bind(at, self.bindings.len() as u32, Name::new(self.prefix(at), self.local(at), uri));
        let rehash = |first: &u32| self.hasher.hash_one(&*self.bindings[*first as usize].name.uri);
        self.namespaces.insert_unique(hash, first, rehash);
        first
    }

    #[cold]
    fn binding(&mut self, at: u32, namespace: u32) -> u32 {
        if let Some(known) = self.binding_table.get(&(at, namespace)) {
            return *known;
        }
        let only = self.entries[at as usize].bindings[0];
        if self.bindings.get(only as usize).is_some_and(|only| only.namespace == namespace) {
            return only;
        }
        let uri = self.bindings.get(namespace as usize).map_or("", |first| &first.name.uri);
        self.bind(at, namespace, Name::new(self.prefix(at), self.local(at), uri))
    }

    fn bind(&mut self, at: u32, namespace: u32, name: Name) -> u32 {
        let binding = self.bindings.len() as u32;
        self.bytes += ITEM_BYTES + self.text(at).len() + name.uri.len();
        self.bindings.push(Binding { bytes: name_bytes(&name), name, spare: None, namespace, number: 0 });
        let last = &mut self.entries[at as usize].bindings;
        match self.bindings.get(last[0] as usize) {
            None => *last = [binding; 2],
            Some(other) => self.binding_table.extend([((at, other.namespace), last[0]), ((at, namespace), binding)]),
        }
        binding
    }
}

#[cfg(test)]
mod tests {
    use std::cell::OnceCell;

    use super::*;
    use crate::reader::{Reading, Scratch};
    use crate::{Backend, Limits};

    #[test]
    fn cancelled_elements_do_not_fill_the_cache_without_bound() {
        let children: String = (0..5000).map(|number| format!("<n{number} xmlns=''/>")).collect();
        let source = format!("<a xmlns='{}'>{children}</a>", "u".repeat(4000));
        let (limits, dtd) = (Limits::default(), OnceCell::new());
        let (mut names, mut scratch) = (NameCache::default(), Scratch::default());
        let mut reading = Reading::new(&source, &limits, &mut names, &mut scratch, &dtd, TreeBuilder::default());
        reading.read(Backend::default()).expect("well-formed");
        assert!(names.bytes < 2 * KEPT_BYTES, "{} bytes", names.bytes);
        names.finish();
        assert_eq!(names.bytes, 0);
    }
}
