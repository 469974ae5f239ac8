//! The details of a document that neither a field nor the rescued column shows. Python decides which of them matter.

use super::survey::{mix, mix_text};
use super::{Prefixes, nodes};
use hashbrown::HashSet;
use sardonyx_document::{Document, Node, NodeId, NodeKind};
use sardonyx_query::ir::symbols::{DocumentSymbols, NO_SYMBOL, Symbol};
use std::iter::successors;

/// The symbol that stands for the name of a text.
const TEXT: Symbol = NO_SYMBOL - 1;
const CACHE_BITS: u32 = 9;
/// A reader reports no further omissions. Python keeps fewer, and tells the user that it has stopped.
const MOST_OMISSIONS: usize = 120_000;
/// A longer path is cut in the description of an omission.
const PATH_CHARACTERS: usize = 500;

#[derive(Clone, Copy, Debug)]
pub(super) enum Omission {
    BlankAttribute,
    Nil,
    Instruction,
    /// The node follows this sibling, and no column shows the position of at least one of the two.
    Order(NodeId),
}

/// A hash that is equal for equal omissions at one path, the omission, and its node.
pub(super) type Found = (u64, Omission, NodeId);

/// The place of a node in its document. The id 0 stands for no node.
#[derive(Clone, Copy, Debug, Default)]
struct Links {
    /// The hash of the node's path.
    path: u64,
    previous_sibling: NodeId,
    last_child: NodeId,
    /// The last child whose position no column shows.
    last_unplaced: NodeId,
}

/// Finds each omission once for each path and reader.
#[derive(Debug, Default)]
pub(super) struct Omissions {
    reported: HashSet<u64>,
    /// The omissions of the current document that are not `reported`.
    pub(super) found: Vec<Found>,
    /// By node.
    links: Vec<Links>,
    /// Some `reported` hashes, which spare most elements a search in that set.
    cache: Vec<u64>,
}

impl Omissions {
    pub(super) fn begin(&mut self, document: &Document) {
        self.found.clear();
        self.links.resize(document.len().max(self.links.len()), Links::default());
        self.links[0] = Links::default();
        self.cache.resize(1 << CACHE_BITS, 0);
    }

    /// Takes the elements that are not ignored, and the texts between them, in document order. `placed` is sorted.
    #[inline(always)]
    pub(super) fn add_child(
        &mut self,
        document: &Document,
        names: &DocumentSymbols,
        placed: &[NodeId],
        id: NodeId,
        node: &Node,
    ) {
        let mut symbol = if node.kind == NodeKind::Text { TEXT } else { names.expanded[node.name as usize] };
        if symbol == NO_SYMBOL {
            symbol = names.others(node.name as usize).first().copied().unwrap_or(NO_SYMBOL);
        }
        let parent = &mut self.links[node.parent as usize];
        let (path, previous_sibling, unplaced) =
            (mix(parent.path, symbol.into()), parent.last_child, parent.last_unplaced);
        if symbol == NO_SYMBOL {
            // An element that no path names is rescued, so only its descendants can have omissions.
            self.links[id as usize] = Links { path: mix_text(path, &document.name(id).local), ..Links::default() };
            return;
        }
        let is_placed = document.is_json() || (!placed.is_empty() && placed.binary_search(&id).is_ok());
        (parent.last_child, parent.last_unplaced) = (id, if is_placed { unplaced } else { id });
        self.links[id as usize] = Links { path, previous_sibling, ..Links::default() };
        // Each node is compared with the last unplaced sibling, and an unplaced node also with the siblings since then.
        let mut earlier = if is_placed { unplaced } else { previous_sibling };
        while earlier != 0 && earlier >= unplaced {
            let sibling = self.links[earlier as usize];
            if sibling.path != path {
                self.add(mix(sibling.path, path), Omission::Order(earlier), id);
            }
            earlier = sibling.previous_sibling;
        }
    }

    /// Takes a node without a value that no field has read, and that is not ignored.
    pub(super) fn add_unread(&mut self, document: &Document, id: NodeId) {
        let (node, name) = (document.node(id), document.name(id));
        let (omission, step) = match node.kind {
            NodeKind::Attribute if !nodes::is_marker(document, id) => (Omission::BlankAttribute, &*name.local),
            NodeKind::Attribute if &*name.local == "nil" && nodes::is_null(document, node.parent) => {
                (Omission::Nil, "")
            }
            NodeKind::ProcessingInstruction if document.is_json() => (Omission::Nil, document.string_value(id)),
            NodeKind::ProcessingInstruction if node.parent != 0 => (Omission::Instruction, &*name.local),
            _ => return,
        };
        let start = mix(self.links[node.parent as usize].path, node.kind as u64);
        self.add(mix_text(mix_text(start, &name.uri), step), omission, id);
    }

    #[inline(always)]
    fn add(&mut self, hash: u64, omission: Omission, id: NodeId) {
        let cached = &mut self.cache[(hash >> (u64::BITS - CACHE_BITS)) as usize];
        if *cached == hash || self.reported.contains(&hash) {
            *cached = hash;
        } else {
            self.found.push((hash, omission, id));
        }
    }

    /// Returns whether the omission with this hash is still to be reported, and notes that it is.
    pub(super) fn report(&mut self, hash: u64) -> bool {
        self.reported.len() < MOST_OMISSIONS && self.reported.insert(hash)
    }
}

/// The name of an omission and its path, separated by a tab. An order has the parent's path and the two siblings.
pub(super) fn describe(document: &Document, prefixes: &Prefixes, omission: Omission, id: NodeId) -> String {
    let step = |id: NodeId| match document.node(id).kind {
        NodeKind::Text => "text()".to_owned(),
        NodeKind::ProcessingInstruction if document.is_json() => document.string_value(id).replace('\0', " "),
        NodeKind::Attribute => format!("@{}", prefixes.name_test(document.name(id), NodeKind::Attribute).concat()),
        kind => prefixes.name_test(document.name(id), kind).concat(),
    };
    let path = |id: NodeId| -> String {
        let upwards: Vec<_> =
            successors(Some(id), |id| Some(document.node(*id).parent).filter(|it| *it != 0)).collect();
        let characters = |id: NodeId| format!("/{}", step(id)).chars().collect::<Vec<_>>();
        upwards.into_iter().rev().flat_map(characters).take(PATH_CHARACTERS).collect()
    };
    let parent = document.node(id).parent;
    match omission {
        Omission::BlankAttribute => format!("blank\t{}", path(id)),
        Omission::Nil if document.is_json() => format!("null\t{}", path(id)),
        Omission::Nil => format!("nil\t{}", path(parent)),
        Omission::Instruction => format!("instruction\t<?{}?>", document.name(id).local),
        Omission::Order(earlier) => format!("order\t{}\t{}\t{}", path(parent), step(earlier), step(id)),
    }
}
