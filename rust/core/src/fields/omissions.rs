//! The details of a document that neither a field nor the rescued column shows. Python decides which of them matter.

use super::{Prefixes, nodes};
use hashbrown::HashSet;
use sardonyx_document::{Document, Node, NodeId, NodeKind};
use sardonyx_query::ir::symbols::{DocumentSymbols, NO_SYMBOL, Symbol};

/// In place of the symbol of a name: a text, and any node whose position a column shows.
const TEXT: Symbol = NO_SYMBOL - 1;
const PLACED: Symbol = NO_SYMBOL - 2;
const CACHED_ORDERS: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Omission {
    BlankAttribute,
    Nil,
    Instruction,
    /// The symbols of a parent, of one of its children, and of the next child.
    Order([Symbol; 3]),
}

/// An omission, its node, and the sibling before that node.
pub(super) type Found = (Omission, NodeId, NodeId);

/// Finds each omission once for a reader.
#[derive(Debug, Default)]
pub(super) struct Omissions {
    pub(super) reported: HashSet<Omission>,
    /// The omissions of the current document that are not `reported`, in document order.
    pub(super) found: Vec<Found>,
    /// By node: its symbol, and the symbol and id of its latest child.
    parents: Vec<(Symbol, Symbol, NodeId)>,
    /// Some `reported` orders, which spare most elements a search in that set.
    cache: Vec<(Symbol, Symbol, Symbol)>,
}

impl Omissions {
    pub(super) fn begin(&mut self, document: &Document) {
        self.found.clear();
        self.parents.resize(document.len().max(self.parents.len()), (NO_SYMBOL, NO_SYMBOL, 0));
        self.parents[0].1 = NO_SYMBOL;
        self.cache.resize(CACHED_ORDERS, (0, 0, 0));
    }

    /// Takes the elements, and the texts between them, in document order. `placed` is sorted.
    #[inline(always)]
    pub(super) fn add_child(&mut self, names: &DocumentSymbols, placed: &[NodeId], id: NodeId, node: &Node) {
        let mut symbol = if node.kind == NodeKind::Text { TEXT } else { names.expanded[node.name as usize] };
        if symbol == NO_SYMBOL {
            symbol = names.others(node.name as usize).first().copied().unwrap_or(NO_SYMBOL);
        }
        self.parents[id as usize] = (symbol, NO_SYMBOL, 0);
        if symbol == NO_SYMBOL {
            return; // an element that no path names is rescued
        }
        let second = if !placed.is_empty() && placed.binary_search(&id).is_ok() { PLACED } else { symbol };
        let parent = &mut self.parents[node.parent as usize];
        let (outer, first, previous) = *parent;
        (parent.1, parent.2) = (second, id);
        if first == NO_SYMBOL || first == second {
            return;
        }
        let cached = &mut self.cache[((first << 4) ^ second) as usize % CACHED_ORDERS];
        if *cached != (outer, first, second) {
            match Omission::Order([outer, first, second]) {
                order if self.reported.contains(&order) => *cached = (outer, first, second),
                order => self.found.push((order, id, previous)),
            }
        }
    }

    /// Takes a node without a value that no field has read.
    pub(super) fn add_unread(&mut self, document: &Document, id: NodeId) {
        let omission = of_unread(document, id).filter(|omission| !self.reported.contains(omission));
        self.found.extend(omission.map(|omission| (omission, id, id)));
    }
}

fn of_unread(document: &Document, id: NodeId) -> Option<Omission> {
    let node = document.node(id);
    match node.kind {
        NodeKind::Attribute if nodes::is_marker(document, id) => {
            (!document.is_json() && nodes::is_null_struct(document, node.parent)).then_some(Omission::Nil)
        }
        NodeKind::Attribute => Some(Omission::BlankAttribute),
        NodeKind::ProcessingInstruction if document.is_json() => Some(Omission::Nil),
        NodeKind::ProcessingInstruction if node.parent != 0 => Some(Omission::Instruction),
        _ => None,
    }
}

/// The name of an omission, and an example. The name of an order has its three steps, after tabs.
pub(super) fn describe(document: &Document, prefixes: &Prefixes, (omission, id, previous): Found) -> (String, String) {
    let name = |id: NodeId| prefixes.name_test(document.name(id), document.node(id).kind).concat();
    let step = |(symbol, id)| match symbol {
        TEXT => "text()".to_owned(),
        PLACED | NO_SYMBOL => "*".to_owned(),
        _ => name(id),
    };
    let parent = document.node(id).parent;
    match omission {
        Omission::BlankAttribute => ("blank".into(), format!("{}/@{}", name(parent), name(id))),
        Omission::Nil if document.is_json() => ("null".into(), document.string_value(id).into()),
        Omission::Nil => ("nil".into(), name(parent)),
        Omission::Instruction => ("instruction".into(), name(id)),
        Omission::Order([outer, first, second]) => {
            let steps = [(outer, parent), (first, previous), (second, id)].map(step);
            (format!("order\t{}", steps.join("\t")), String::new())
        }
    }
}
