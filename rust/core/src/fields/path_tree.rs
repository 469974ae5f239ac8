//! The plain paths of the members of one struct, merged into a tree, so that one pass finds the nodes of all of them.
//!
//! No node of a document passes two branches with the same parent, so one lookup finds the branch of a node. A step
//! that would break this rule, such as `*` beside `a`, goes to an overflow branch, which visits the same nodes again.

use super::paths::Step;
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::ir::alternatives::is_several;
use sardonyx_query::ir::symbols::{DocumentSymbols, NO_SYMBOL, NameTest, Symbol, SymbolTable};
use smallvec::SmallVec;

/// A step that one or more paths share.
#[derive(Debug, Default)]
struct Branch {
    /// The next steps, each with the number of its branch.
    children: Vec<(Step, usize)>,
    /// The symbol, kind and branch of each of these steps, by the low bits of the symbol. Symbols are consecutive numbers,
    /// so they need no hash function.
    buckets: Vec<SmallVec<(Symbol, NodeKind, u32), 1>>,
    /// A branch without a step of its own, for the next steps that overlap with one of the `children`.
    overflow: Option<usize>,
    /// The kinds of nodes that the next steps select, as a bit set.
    kinds: u8,
    /// The kinds that they select without a name test.
    unnamed_kinds: u8,
    /// Whether the step has the predicate `[1]`.
    is_first_only: bool,
    /// The fields whose paths end here or below, each with the branch where it ends.
    fields: Vec<(usize, usize)>,
    /// Whether one of these fields is no array.
    leads_to_single: bool,
    /// Whether the path of a field that is no array ends here.
    ends_single: bool,
    ends_array: bool,
}

impl Branch {
    /// Whether several fields expect to read from the same element here.
    fn is_group(&self) -> bool {
        self.leads_to_single && !self.ends_array && self.fields.len() > 1
    }

    fn add_child(&mut self, step: Step, branch: usize) {
        self.kinds |= bit(step.kind);
        self.unnamed_kinds |= if step.symbol.is_none() { bit(step.kind) } else { 0 };
        let mut in_buckets = self.children.len();
        self.children.push((step, branch));
        let size = self.children.len().next_power_of_two();
        if size > self.buckets.len() {
            (self.buckets, in_buckets) = (vec![SmallVec::new(); size], 0);
        }
        for (step, branch) in &self.children[in_buckets..] {
            let symbol = step.symbol.unwrap_or(NO_SYMBOL);
            self.buckets[symbol as usize & (size - 1)].push((symbol, step.kind, *branch as u32));
        }
    }

    /// The number of the next branch that selects a node of this kind and name.
    #[inline]
    fn child(&self, kind: NodeKind, name: usize, names: &DocumentSymbols) -> Option<usize> {
        let find = |symbol: &Symbol| {
            let bucket = &self.buckets[*symbol as usize & (self.buckets.len() - 1)];
            bucket.iter().find(|entry| entry.0 == *symbol && entry.1 == kind).map(|entry| entry.2 as usize)
        };
        if self.unnamed_kinds & bit(kind) != 0 {
            return find(&NO_SYMBOL);
        }
        find(&names.expanded[name]).or_else(|| names.others(name).iter().find_map(find))
    }
}

fn bit(kind: NodeKind) -> u8 {
    1 << kind as u8
}

/// Whether some node may pass the tests of both steps.
fn may_overlap(a: Step, b: Step, symbols: &impl SymbolTable) -> bool {
    a.kind == b.kind
        && a.symbol.zip(b.symbol).is_none_or(|(a, b)| match (symbols.resolve(a), symbols.resolve(b)) {
            (NameTest::Expanded(uri, local), NameTest::Expanded(other_uri, other_local)) => {
                local == other_local && (uri == other_uri || is_several(uri) || is_several(other_uri))
            }
            (NameTest::Expanded(_, a) | NameTest::Local(a), NameTest::Expanded(_, b) | NameTest::Local(b)) => a == b,
            _ => true,
        })
}

/// The nodes that each branch of a tree selects, in document order.
pub(super) type Selections = Vec<Vec<NodeId>>;

/// The outcome of a pass, apart from its selections.
#[derive(Default)]
pub(super) struct Pass {
    pub(super) visits: u64,
    pub(super) has_repeated_group: bool,
}

/// Branch 0 is the struct's own node, and each branch comes after its parent. A tree without paths has no branches.
#[derive(Debug, Default)]
pub(super) struct PathTree(Vec<Branch>);

impl PathTree {
    /// Adds the path of a field, and returns the branch where it ends.
    pub(super) fn add(&mut self, field: usize, is_array: bool, steps: &[Step], symbols: &impl SymbolTable) -> usize {
        self.0.resize_with(self.0.len().max(1), Branch::default);
        let (mut end, mut passed) = (0, Vec::new());
        for step in steps {
            end = self.branch_of(end, *step, symbols);
            passed.push(end);
        }
        for branch in passed {
            self.0[branch].fields.push((field, end));
            self.0[branch].leads_to_single |= !is_array;
        }
        self.0[end].ends_array |= is_array;
        self.0[end].ends_single |= !is_array;
        end
    }

    /// Finds or adds the branch of a step.
    fn branch_of(&mut self, mut parent: usize, step: Step, symbols: &impl SymbolTable) -> usize {
        loop {
            match self.0[parent].children.iter().find(|(known, _)| may_overlap(*known, step, symbols)) {
                Some((known, branch)) if *known == step => return *branch,
                Some(_) => parent = self.overflow_of(parent),
                None => return self.add_branch(parent, step),
            }
        }
    }

    fn overflow_of(&mut self, parent: usize) -> usize {
        let unused = self.0.len();
        let overflow = *self.0[parent].overflow.get_or_insert(unused);
        if overflow == unused {
            self.0.push(Branch::default());
        }
        overflow
    }

    fn add_branch(&mut self, parent: usize, step: Step) -> usize {
        let number = self.0.len();
        self.0[parent].add_child(step, number);
        self.0.push(Branch { is_first_only: step.is_first_only, ..Branch::default() });
        number
    }

    /// Replaces the selections by the nodes that the paths select from the node `from`.
    pub(super) fn select(
        &self,
        document: &Document,
        names: &DocumentSymbols,
        from: NodeId,
        out: &mut Selections,
    ) -> Pass {
        let mut pass = Pass::default();
        out.resize_with(self.0.len(), Vec::new);
        out.iter_mut().for_each(Vec::clear);
        if let Some(root) = self.0.first() {
            out[0].push(from);
            self.descend(root, document, names, from, out, &mut pass);
        }
        pass
    }

    fn descend(
        &self,
        parent: &Branch,
        document: &Document,
        names: &DocumentSymbols,
        from: NodeId,
        out: &mut [Vec<NodeId>],
        pass: &mut Pass,
    ) {
        let (last, mut next) = (document.node(from).last, from + 1);
        let needs_children = parent.kinds & !bit(NodeKind::Attribute) != 0;
        while next <= last {
            let (id, node) = (next, document.node(next));
            (next, pass.visits) = (node.last + 1, pass.visits + 1);
            if parent.kinds & bit(node.kind) == 0 {
                if needs_children {
                    continue;
                }
                break;
            }
            let Some(number) = parent.child(node.kind, node.name as usize, names) else { continue };
            let (branch, selected) = (&self.0[number], &mut out[number]);
            if let Some(previous) = selected.last() {
                if branch.is_first_only && *previous > from {
                    continue;
                }
                pass.has_repeated_group |= branch.is_group();
            }
            selected.push(id);
            if branch.kinds != 0 {
                self.descend(branch, document, names, id, out, pass);
            }
        }
        if let Some(overflow) = parent.overflow {
            self.descend(&self.0[overflow], document, names, from, out, pass);
        }
    }

    /// Keeps, of each repeated group, only the values in the first element that has any.
    pub(super) fn separate_groups(&self, document: &Document, selections: &mut Selections) {
        for (number, group) in self.groups() {
            let first_values = group.fields.iter().filter_map(|(_, end)| selections[*end].first());
            if let Some(last) = end_of_first_element(document, &selections[number], first_values) {
                group.fields.iter().for_each(|(_, end)| selections[*end].retain(|node| *node <= last));
            }
        }
    }

    /// The fields that read from a later element of a repeated group than another field does, each with the branch where
    /// it ends and with an element of that group. Arrays alone may read from all elements.
    pub(super) fn merged_fields(&self, document: &Document, selections: &Selections) -> Vec<(usize, usize, NodeId)> {
        // A field that is no array fails if it selects several nodes.
        let has_value =
            |end: usize| selections[end].len() == 1 || !(selections[end].is_empty() || self.0[end].ends_single);
        let mut merged = Vec::new();
        for (number, group) in self.groups() {
            let fields = || group.fields.iter().filter(|(_, end)| has_value(*end));
            let last =
                end_of_first_element(document, &selections[number], fields().map(|(_, end)| &selections[*end][0]));
            if last.is_some() && fields().count() > 1 && fields().any(|(_, end)| self.0[*end].ends_single) {
                let later = fields().filter(|(_, end)| selections[*end].last() > last.as_ref());
                merged.extend(later.map(|(field, end)| (*field, *end, selections[number][1])));
            }
        }
        merged.sort_by_key(|(field, ..)| *field);
        merged.dedup_by_key(|(field, ..)| *field);
        merged
    }

    fn groups(&self) -> impl Iterator<Item = (usize, &Branch)> {
        self.0.iter().enumerate().filter(|(_, branch)| branch.is_group())
    }
}

/// If there are several elements: the last node inside the first one that holds any of the values.
fn end_of_first_element<'a>(
    document: &Document,
    elements: &[NodeId],
    values: impl Iterator<Item = &'a NodeId>,
) -> Option<NodeId> {
    let first_value = if elements.len() > 1 { values.min()? } else { return None };
    Some(document.node(elements[elements.partition_point(|element| element <= first_value) - 1]).last)
}
