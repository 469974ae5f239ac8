//! The order of child elements. An array for each name keeps it only if no name returns after another name.

use sardonyx_document::{Document, Node, NodeId, NodeKind};

pub(super) fn child_elements(document: &Document, id: NodeId) -> impl Iterator<Item = NodeId> {
    document.children(id).filter(|child| document.node(*child).kind == NodeKind::Element)
}

/// Compares and numbers the children of elements, in linear time. It holds the state for one document.
#[derive(Debug, Default)]
pub(super) struct Siblings {
    /// By name: the last such element that `may_return` has seen, or 0.
    last_elements: Vec<NodeId>,
    /// By name: the last parent that had such a child, and the first of these children.
    first_children: Vec<(NodeId, NodeId)>,
    /// By node: its position among the child elements of its parent, or 0 if these have not been numbered.
    positions: Vec<u32>,
}

impl Siblings {
    pub(super) fn begin(&mut self, document: &Document) {
        self.last_elements.clear();
        self.last_elements.resize(document.names().len(), 0);
        self.first_children.clear();
        self.positions.clear();
    }

    /// A quick test for all elements in document order. It holds for each element whose name returns after another.
    #[inline(always)]
    pub(super) fn may_return(&mut self, document: &Document, id: NodeId, node: &Node) -> bool {
        let previous = std::mem::replace(&mut self.last_elements[node.name as usize], id);
        previous > node.parent && {
            let Node { parent, last, .. } = *document.node(previous);
            let is_adjacent = last + 1 == id || (last + 2 == id && document.node(id - 1).kind == NodeKind::Text);
            parent != node.parent || !is_adjacent
        }
    }

    /// Visits the children that repeat a name, and returns the children that alternate. An element is scanned only once.
    ///
    /// The alternation begins with the first element whose name returns after another name. All later children are part
    /// of it, since they may belong to the last group, as `fax` does in `name phone name email fax`.
    pub(super) fn scan(&mut self, document: &Document, id: NodeId, mut visit: impl FnMut(NodeId)) -> Vec<NodeId> {
        self.first_children.resize(document.names().len(), (0, 0));
        let (mut previous_name, mut start) = (None, NodeId::MAX);
        for child in child_elements(document, id) {
            let name = document.node(child).name;
            let (parent, first) = &mut self.first_children[name as usize];
            if *parent != id {
                (*parent, *first) = (id, child);
            } else {
                visit(child);
                if previous_name != Some(name) {
                    start = start.min(*first);
                }
            }
            previous_name = Some(name);
        }
        if start == NodeId::MAX {
            return Vec::new();
        }
        child_elements(document, id).filter(|child| *child >= start).collect()
    }

    /// The position of an element among the child elements of its parent, from 1.
    pub(super) fn position(&mut self, document: &Document, id: NodeId) -> u32 {
        self.positions.resize(document.len(), 0);
        if self.positions[id as usize] == 0 {
            for (position, child) in (1..).zip(child_elements(document, document.node(id).parent)) {
                self.positions[child as usize] = position;
            }
        }
        self.positions[id as usize]
    }
}
